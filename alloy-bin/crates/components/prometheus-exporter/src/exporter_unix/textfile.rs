//! The collector for metrics in `*.prom` files, which other programs write.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use super::host::{Host, gauge};
use alloy_component::Target;
use alloy_component::files::{Glob, find};
use alloy_formats::telemetry::{MetricType, Page};
use alloy_formats::{Item, Statement, TextFormat, parse_text};
use alloy_system::{Fault, set_fault};

const LEFT_OUT: Fault = Fault::error(
    "File unreadable",
    "a file with metrics is left out",
    "Correct the file, or let the agent's user read it.",
);

pub(super) fn textfile(host: &Host, page: &mut Page) -> io::Result<()> {
    let mtime = gauge(
        "node_textfile_mtime_seconds",
        "Unix time at which the file was last changed.",
    );
    let (mut is_wrong, mut left_out) = (false, None);
    if let Some(directory) = &host.arguments.textfile_directory {
        for path in paths(directory, &mut is_wrong) {
            let name = path.to_string_lossy();
            match take(&path, page) {
                Ok(changed) => mtime.put(page, &[("file", &name)], changed),
                Err(error) => {
                    left_out = Some(format!("{name}: {error:#}"));
                    is_wrong = true;
                }
            }
        }
    }
    let folder = || {
        host.arguments
            .textfile_directory
            .as_ref()
            .map(|folder| format!("cannot read the folder {folder}"))
    };
    set_fault(&LEFT_OUT, left_out.or_else(folder).filter(|_| is_wrong));
    gauge(
        "node_textfile_scrape_error",
        "1 if a file was left out because of an error.",
    )
    .put(page, &[], f64::from(is_wrong));
    Ok(())
}

/// Returns the `*.prom` files. The directory may be a glob for several directories.
fn paths(directory: &str, is_wrong: &mut bool) -> Vec<PathBuf> {
    let pattern = format!("{}/*.prom", directory.trim_end_matches('/'));
    *is_wrong = !directory.contains(['*', '?', '[', '{']) && std::fs::read_dir(directory).is_err();
    let Ok(glob) = Glob::new(Target(BTreeMap::from([("__path__".to_owned(), pattern)]))) else {
        *is_wrong = true;
        return Vec::new();
    };
    find(&[glob], Duration::ZERO)
        .iter()
        .filter_map(|target| target.get("__path__").map(PathBuf::from))
        .collect()
}

/// A sample that is ready to be written to the page.
struct Sample {
    family: String,
    suffix: &'static str,
    labels: Vec<(String, String)>,
    value: f64,
}

/// Writes all samples of a file to the page, or none if there is an error. Returns the time at
/// which the file was changed.
fn take(path: &Path, page: &mut Page) -> anyhow::Result<f64> {
    let body = std::fs::read(path)?;
    anyhow::ensure!(
        body.trim_ascii().is_empty() || body.ends_with(b"\n"),
        "its last line has no end"
    );
    let mut kinds: BTreeMap<String, &'static str> = BTreeMap::new();
    let mut helps: BTreeMap<String, String> = BTreeMap::new();
    let mut samples = Vec::new();
    let mut has_timestamps = false;
    parse_text(&body, TextFormat::Prometheus, &mut |item| match item {
        Item::Metadata(name, Statement::Type(kind)) => {
            kinds.insert(name.to_owned(), type_name(kind));
        }
        Item::Metadata(name, Statement::Help(help)) => {
            helps.insert(name.to_owned(), help.into_owned());
        }
        Item::Metadata(..) => {}
        Item::Series(series) => {
            has_timestamps |= series.timestamp_ms.is_some();
            let is_whole =
                |base: &&str| matches!(kinds.get(*base), Some(&("histogram" | "summary")));
            let part = ["_bucket", "_sum", "_count"]
                .into_iter()
                .find_map(|suffix| {
                    Some((series.name.strip_suffix(suffix).filter(is_whole)?, suffix))
                });
            let (family, suffix) = part.unwrap_or((series.name, ""));
            let labels = series
                .labels
                .iter()
                .map(|(name, value)| (name.to_string(), value.to_string()))
                .collect();
            samples.push(Sample {
                family: family.to_owned(),
                suffix,
                labels,
                value: series.value,
            });
        }
    })?;
    anyhow::ensure!(
        !has_timestamps,
        "it has timestamps, which a file cannot keep"
    );
    if let Some(wrong) = samples
        .iter()
        .find(|sample| !Page::is_valid(&sample.family, &sample.labels))
    {
        anyhow::bail!(
            "{} has a label twice, or a name that is not valid",
            wrong.family
        );
    }
    add_last_buckets(&mut samples, &kinds);
    for sample in samples {
        let kind = kinds.get(&sample.family).copied().unwrap_or("untyped");
        let help: Cow<'static, str> = match helps.get(&sample.family) {
            Some(help) => help.clone().into(),
            None => format!("From the file {}.", path.display()).into(),
        };
        let labels: Vec<_> = sample
            .labels
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
            .collect();
        page.sample(
            (&sample.family, sample.suffix),
            (kind, help),
            &labels,
            sample.value,
        );
    }
    let changed = std::fs::metadata(path)?.modified()?;
    Ok(changed
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_secs() as f64)
}

/// Adds the bucket `+Inf` to each histogram that has none, as node_exporter does.
fn add_last_buckets(samples: &mut Vec<Sample>, kinds: &BTreeMap<String, &'static str>) {
    let series = |sample: &Sample| {
        let labels = sample
            .labels
            .iter()
            .filter(|(name, _)| name != "le")
            .cloned();
        (sample.family.clone(), labels.collect::<BTreeSet<_>>())
    };
    let is_infinite =
        |(name, value): &(String, String)| name == "le" && value.parse() == Ok(f64::INFINITY);
    let complete: BTreeSet<_> = samples
        .iter()
        .filter(|sample| sample.labels.iter().any(is_infinite))
        .map(series)
        .collect();
    let counts = samples.iter().filter(|sample| {
        sample.suffix == "_count" && kinds.get(&sample.family) == Some(&"histogram")
    });
    let missing = counts
        .filter(|count| !complete.contains(&series(count)))
        .map(|count| {
            let labels = count
                .labels
                .iter()
                .cloned()
                .chain([("le".to_owned(), "+Inf".to_owned())])
                .collect();
            Sample {
                family: count.family.clone(),
                suffix: "_bucket",
                labels,
                value: count.value,
            }
        });
    let missing: Vec<Sample> = missing.collect();
    samples.extend(missing);
}

fn type_name(kind: MetricType) -> &'static str {
    match kind {
        MetricType::Counter => "counter",
        MetricType::Gauge => "gauge",
        MetricType::Histogram => "histogram",
        MetricType::Summary => "summary",
        _ => "untyped",
    }
}
