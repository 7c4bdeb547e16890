//! [`Unit`]: the series that are only of use together, such as the buckets, the sum and the count of one histogram.

use std::hash::{DefaultHasher, Hash, Hasher as _};

use crate::plan::name;
use alloy_formats::telemetry::LabelsRef;

/// The endings of the names in a histogram or a summary. Other metrics that differ only in them are joined without harm.
const ENDINGS: [&str; 6] = ["_bucket", "_sum", "_count", "_gsum", "_gcount", "_created"];

/// The metric of a series whose labels are not known.
pub(crate) const UNKNOWN_METRIC: u32 = 0;

/// The hashes of a series' metric, and of the labels that the series of its unit share.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Unit {
    pub(crate) metric: u32,
    pub(crate) labels: u32,
}

impl Unit {
    pub(crate) fn of(series: LabelsRef<'_>) -> Self {
        let mut hasher = DefaultHasher::new();
        for (label, value) in series.iter_bytes() {
            if !matches!(label, b"__name__" | b"le" | b"quantile") {
                (label, value).hash(&mut hasher);
            }
        }
        Unit {
            metric: metric_of(name(series)),
            labels: hasher.finish() as u32,
        }
    }
}

/// Returns the hash of the metric that has a series with this name.
fn metric_of(name: &str) -> u32 {
    let stem = ENDINGS.iter().find_map(|ending| name.strip_suffix(ending));
    crc32fast::hash(stem.unwrap_or(name).as_bytes()).max(UNKNOWN_METRIC + 1)
}
