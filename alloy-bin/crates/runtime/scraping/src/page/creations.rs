//! The times at which a page says that its new series were created. Text has them in series with the suffix `_created`, and
//! protobuf in a field of each metric. They are read before relabeling, which often drops those series.

use super::line::hash;
use alloy_formats::{ByHash, Series};

/// The endings of the names in a counter, a histogram or a summary.
const SUFFIXES: [&str; 4] = ["_total", "_bucket", "_count", "_sum"];

/// The new series and the times of creation on one page. A metric is a name without its suffix, and the labels without `le`.
#[derive(Default)]
pub(super) struct Creations {
    by_metric_ms: ByHash<i64>,
    /// The fingerprint and the metric of each new series.
    series: Vec<(u64, u64)>,
}

impl Creations {
    /// Notes the time of creation if the sample is or has one.
    pub(super) fn note_time(&mut self, series: &Series<'_, '_>) {
        if let Some(stem) = series.name.strip_suffix("_created") {
            let created_ms = (series.value * 1000.0) as i64;
            self.by_metric_ms.insert(metric(stem, series), created_ms);
        } else if let Some(created_ms) = series.created_ms {
            self.by_metric_ms
                .insert(metric(stem(series.name), series), created_ms);
        }
    }

    /// Notes a series that has this fingerprint after relabeling.
    pub(super) fn note_series(&mut self, series: &Series<'_, '_>, fingerprint: u64) {
        self.series
            .push((fingerprint, metric(stem(series.name), series)));
    }

    /// Returns the times by the fingerprints of the series that have one.
    pub(super) fn finish(self) -> ByHash<i64> {
        let time_of = |(series, metric)| Some((series, *self.by_metric_ms.get(&metric)?));
        self.series.into_iter().filter_map(time_of).collect()
    }
}

fn stem(name: &str) -> &str {
    let stem = SUFFIXES.iter().find_map(|end| name.strip_suffix(end));
    stem.unwrap_or(name)
}

/// Returns a hash that does not depend on the order of the labels.
fn metric(stem: &str, series: &Series<'_, '_>) -> u64 {
    let labels = series.labels.iter().filter(|(name, _)| name != "le");
    let pairs = labels.map(|(name, value)| {
        let pair = [name, value].map(|text| hash(text.as_bytes()).to_le_bytes());
        hash(pair.as_flattened())
    });
    pairs.fold(hash(stem.as_bytes()), u64::wrapping_add)
}
