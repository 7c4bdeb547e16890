//! The command `alloy tools prometheus.remote_write`: shows the series in the write-ahead log of an endpoint, with the
//! subcommands and flags of Alloy.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use alloy_formats::telemetry::Labels;
use alloy_formats::with_points;
use alloy_wal::Inspection;
use anyhow::{Context, bail};
use clap::Subcommand;

use super::table::table;
use crate::tools::stored::samples_of;
use alloy_relabel::Selector;

/// The most series of a report. Each takes about 400 bytes.
const SERIES_MAX: usize = 10_000_000;

#[derive(Debug, Subcommand)]
pub(super) enum Report {
    /// Prints the number of series and samples, in all and for each target.
    #[command(name = "wal-stats")]
    Wal {
        /// The folder of a WAL, or that of a component with one endpoint.
        directory: PathBuf,
    },
    /// Prints the number of series of each metric of one target.
    #[command(name = "target-stats")]
    Target {
        /// The target's label `job`.
        #[arg(short, long)]
        job: String,
        /// The target's label `instance`.
        #[arg(short, long)]
        instance: String,
        /// The folder of a WAL, or that of a component with one endpoint.
        directory: PathBuf,
    },
    /// Prints the number and the times of the samples of each series.
    #[command(name = "sample-stats")]
    Samples {
        /// Show only the series that match, such as up{job=~"node.*"}.
        #[arg(short, long, default_value = "{}")]
        selector: Selector,
        /// The folder of a WAL, or that of a component with one endpoint.
        directory: PathBuf,
    },
}

/// The samples of one series.
struct Samples {
    count: u64,
    oldest_ms: i64,
    newest_ms: i64,
}

type Series = HashMap<Labels, Samples>;

pub(super) fn run(report: &Report) -> anyhow::Result<ExitCode> {
    let text = match report {
        Report::Wal { directory } => targets(&read(directory, |_| true)?),
        Report::Target {
            job,
            instance,
            directory,
        } => metrics(&read(directory, |labels| {
            target(labels) == (job.as_str(), instance.as_str())
        })?),
        Report::Samples {
            selector,
            directory,
        } => samples(&read(directory, |labels| {
            selector.matches(labels.as_ref())
        })?),
    };
    super::print(text.as_bytes())
}

fn target(labels: &Labels) -> (&str, &str) {
    (
        labels.get("job").unwrap_or_default(),
        labels.get("instance").unwrap_or_default(),
    )
}

fn targets(series: &Series) -> String {
    let mut targets = BTreeMap::<_, (u64, u64)>::new();
    for (labels, samples) in series {
        let counts = targets.entry(target(labels)).or_default();
        *counts = (counts.0 + 1, counts.1 + samples.count);
    }
    let rows = targets.iter().map(|((job, instance), (series, samples))| {
        vec![
            (*job).to_owned(),
            (*instance).to_owned(),
            series.to_string(),
            samples.to_string(),
        ]
    });
    format!(
        "Oldest Sample: {}\nNewest Sample: {}\nTotal Series:  {}\nTotal Samples: {}\n\n{}",
        series
            .values()
            .map(|samples| samples.oldest_ms)
            .min()
            .map_or("none".to_owned(), time),
        series
            .values()
            .map(|samples| samples.newest_ms)
            .max()
            .map_or("none".to_owned(), time),
        series.len(),
        series.values().map(|samples| samples.count).sum::<u64>(),
        table(
            &["job", "instance", ">series", ">samples"],
            &rows.collect::<Vec<_>>()
        ),
    )
}

fn metrics(series: &Series) -> String {
    let mut metrics = BTreeMap::<&str, u64>::new();
    for labels in series.keys() {
        *metrics
            .entry(labels.get("__name__").unwrap_or_default())
            .or_default() += 1;
    }
    let mut metrics: Vec<_> = metrics.into_iter().collect();
    metrics.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    let rows = metrics
        .iter()
        .map(|(name, count)| vec![(*name).to_owned(), count.to_string()]);
    table(&["metric", ">series"], &rows.collect::<Vec<_>>())
}

fn samples(series: &Series) -> String {
    let row = |(labels, samples): (&Labels, &Samples)| {
        let Samples {
            count,
            oldest_ms,
            newest_ms,
        } = *samples;
        vec![
            labels.as_ref().to_string(),
            time(oldest_ms),
            time(newest_ms),
            count.to_string(),
        ]
    };
    let mut rows: Vec<_> = series.iter().map(row).collect();
    rows.sort();
    table(&["series", "oldest", "newest", ">samples"], &rows)
}

fn time(ms: i64) -> String {
    jiff::Timestamp::from_millisecond(ms)
        .map_or_else(|_| format!("{ms} ms"), |time| format!("{time:.3}"))
}

/// Reads the wanted series of a log.
fn read(directory: &Path, is_wanted: impl Fn(&Labels) -> bool) -> anyhow::Result<Series> {
    let (mut series, mut foreign, mut is_cut) = (Series::new(), 0, false);
    let unreadable = alloy_delivery::read_bodies(&open(directory)?, with_points, |body| {
        let Some(batches) = samples_of(body) else {
            return foreign += 1;
        };
        for sample in batches.iter().flat_map(|batch| batch.iter()) {
            let (labels, at_ms) = (sample.labels.to_owned(), sample.timestamp_ms);
            is_cut |= series.len() >= SERIES_MAX;
            if !is_cut && is_wanted(&labels) {
                let known = series.entry(labels).or_insert(Samples {
                    count: 0,
                    oldest_ms: at_ms,
                    newest_ms: at_ms,
                });
                known.count += 1;
                (known.oldest_ms, known.newest_ms) =
                    (known.oldest_ms.min(at_ms), known.newest_ms.max(at_ms));
            }
        }
    })?;
    if is_cut {
        bail!(
            "the WAL has more than {SERIES_MAX} series; select some with target-stats or sample-stats"
        );
    }
    if unreadable + foreign > 0 {
        eprintln!(
            "note: {} records are left out: they are damaged, freed in part, or no remote write",
            unreadable + foreign
        );
    }
    Ok(series)
}

/// Opens the log in a folder. As in Alloy, the folder of a component or its `wal` may be named, too.
fn open(directory: &Path) -> anyhow::Result<Inspection> {
    let has_log =
        |folder: &Path| Inspection::open(folder).is_ok_and(|log| !log.segments.is_empty());
    let shown = directory.display();
    let mut logs = vec![directory.to_owned()];
    if !has_log(directory) {
        let wal = directory.join("wal");
        let entries = std::fs::read_dir(if wal.is_dir() { &wal } else { directory });
        let entries = entries.with_context(|| format!("cannot look at {shown}"))?;
        logs = entries
            .flatten()
            .map(|entry| entry.path())
            .filter(|folder| has_log(folder))
            .collect();
        logs.sort();
    }
    match &logs[..] {
        [] => bail!(
            "there is no WAL of this agent in {shown}; name STORAGE/prometheus.remote_write.LABEL"
        ),
        [log] => Inspection::open(log).with_context(|| format!("cannot look at {}", log.display())),
        several => {
            let names: Vec<_> = several
                .iter()
                .map(|log| log.display().to_string())
                .collect();
            bail!(
                "each endpoint has its own WAL; name one of {}",
                names.join(", ")
            )
        }
    }
}
