//! Access to the files that describe the machine, and helpers that turn tables of files and metrics
//! into samples.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::{Arc, Mutex};

use super::arguments::Arguments;
pub(super) use crate::metric::{Metric, counter, gauge, scaled};
use alloy_formats::telemetry::Page;
use alloy_system::Condition;

/// The settings of the exporter, and its state between two scrapes.
pub(super) struct Host {
    /// The paths of the files, and the selected metrics.
    pub(super) arguments: Arguments,
    /// The highest time seen so far for each processor and mode.
    pub(super) spent: Mutex<BTreeMap<String, Vec<f64>>>,
    /// Mount points that do not respond.
    pub(super) stuck: Arc<Mutex<BTreeSet<String>>>,
    /// The collectors that failed in the last scrape.
    pub(super) failing: Mutex<BTreeMap<&'static str, Condition>>,
}

impl Host {
    pub(super) fn proc(&self, file: &str) -> PathBuf {
        self.arguments.procfs_path.join(file)
    }

    pub(super) fn sys(&self, file: &str) -> PathBuf {
        self.arguments.sysfs_path.join(file)
    }

    /// Returns the path of a host's file; `path` is absolute on the host.
    pub(super) fn root(&self, path: &str) -> PathBuf {
        self.arguments
            .rootfs_path
            .join(path.trim_start_matches('/'))
    }
}

/// Writes a sample of a metric whose name depends on the content of files.
pub(super) fn named(
    page: &mut Page,
    kind: &'static str,
    name: &str,
    help: impl Into<Cow<'static, str>>,
    labels: &[(&str, &str)],
    value: f64,
) {
    page.sample((name, ""), (kind, help), labels, value);
}

/// Writes a sample for each file of the folder that exists and contains a number.
pub(super) fn files(
    page: &mut Page,
    folder: &Path,
    labels: &[(&str, &str)],
    table: &[(&str, Metric)],
) {
    for (file, metric) in table {
        if let Some(value) = read_number(&folder.join(file)) {
            metric.put(page, labels, value);
        }
    }
}

/// Does the same as [`files`] for metrics whose help is derived from their names. The table has the
/// file, the end of the name, and the factor.
pub(super) fn properties(
    page: &mut Page,
    folder: &Path,
    labels: &[(&str, &str)],
    (prefix, help): (&str, fn(&str) -> String),
    table: &[(&str, &str, f64)],
) {
    for (file, name, factor) in table {
        if let Some(value) = read_number(&folder.join(file)) {
            let kind = if name.ends_with("_total") {
                "counter"
            } else {
                "gauge"
            };
            named(
                page,
                kind,
                &format!("{prefix}{name}"),
                help(name),
                labels,
                scaled(value, *factor),
            );
        }
    }
}

/// Writes a sample for each column.
pub(super) fn columns<'t>(
    page: &mut Page,
    fields: impl IntoIterator<Item = &'t str>,
    labels: &[(&str, &str)],
    table: &[Metric],
) -> io::Result<()> {
    for (field, metric) in fields.into_iter().zip(table) {
        metric.put(page, labels, parse(field)?);
    }
    Ok(())
}

/// Reads a file as text. Each sequence of invalid bytes, which some batteries have in their names,
/// becomes one U+FFFD.
pub(super) fn read(path: &Path) -> io::Result<String> {
    let mut text = String::new();
    for chunk in std::fs::read(path)?.utf8_chunks() {
        let goes_on = chunk.valid().is_empty() && text.ends_with('\u{fffd}');
        text += chunk.valid();
        if !goes_on && !chunk.invalid().is_empty() {
            text.push('\u{fffd}');
        }
    }
    Ok(text)
}

/// Reads a small file as text, without the line break at its end.
pub(super) fn text(path: &Path) -> io::Result<String> {
    Ok(read(path)?.trim().to_owned())
}

/// Returns the number in a file, decimal or `0x`. Drivers have many ways to report that there is no
/// value at the moment, so anything else is `None`.
pub(super) fn read_number(path: &Path) -> Option<f64> {
    let text = text(path).ok()?;
    match text.strip_prefix("0x") {
        Some(hex) => u64::from_str_radix(hex, 16).ok().map(|value| value as f64),
        None => text.parse().ok(),
    }
}

/// Returns the number in a file that must contain one.
pub(super) fn required(path: &Path) -> io::Result<f64> {
    parse(&text(path)?)
}

pub(super) fn parse<T: FromStr>(text: &str) -> io::Result<T> {
    text.parse().map_err(|_| malformed(text))
}

pub(super) fn hex(text: &str) -> io::Result<f64> {
    u64::from_str_radix(text, 16)
        .map(|value| value as f64)
        .map_err(|_| malformed(text))
}

pub(super) fn malformed(text: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("unexpected: {text:?}"))
}

/// Returns the error for a machine that has nothing to measure.
pub(super) fn nothing() -> io::Error {
    io::ErrorKind::NotFound.into()
}

/// Returns the subfolders whose names begin with the prefix, sorted by name: the rest of the name,
/// and the path.
pub(super) fn folders(folder: &Path, prefix: &str) -> io::Result<BTreeMap<String, PathBuf>> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if let Some(rest) = name.strip_prefix(prefix)
            && entry.path().is_dir()
        {
            found.insert(rest.to_owned(), entry.path());
        }
    }
    Ok(found)
}

/// Returns only the numbered subfolders, such as `cpu0` and `cpu1` but not `cpufreq`. Returns none
/// if the folder does not exist.
pub(super) fn numbered(folder: &Path, prefix: &str) -> io::Result<BTreeMap<String, PathBuf>> {
    let mut found = match folders(folder, prefix) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => BTreeMap::new(),
        found => found?,
    };
    found.retain(|number, _| number.starts_with(|c: char| c.is_ascii_digit()));
    Ok(found)
}

/// Parses a list of ranges: `0-2,5` -> 0, 1, 2, 5.
pub(super) fn ranges(text: &str) -> io::Result<Vec<u32>> {
    let mut all = Vec::new();
    for part in text.split(',').filter(|part| !part.is_empty()) {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        all.extend(parse::<u32>(first)?..=parse::<u32>(last)?);
    }
    Ok(all)
}
