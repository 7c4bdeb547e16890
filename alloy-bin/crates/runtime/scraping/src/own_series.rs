//! The series that the agent writes for each scrape, such as `up`.

use super::settings::Settings;
use super::spec::Spec;
use alloy_formats::telemetry::SampleBatch;

impl Settings {
    /// The names of the series that the agent writes for each scrape.
    pub(super) fn own_series(&self) -> impl Iterator<Item = &'static str> + use<> {
        let extra = if self.extra_metrics { EXTRA_SERIES.as_slice() } else { &[] };
        OWN_SERIES.iter().chain(extra).copied()
    }
}

/// The series that the agent writes for each scrape, in addition to the series of the page.
const OWN_SERIES: [&str; 5] = [
    "scrape_duration_seconds",
    "scrape_samples_post_metric_relabeling",
    "scrape_samples_scraped",
    "scrape_series_added",
    "up",
];

/// The additional series that the agent writes with `extra_metrics`.
const EXTRA_SERIES: [&str; 3] = ["scrape_body_size_bytes", "scrape_sample_limit", "scrape_timeout_seconds"];

/// The fingerprints of the series that the agent writes for each scrape of the target.
pub(super) fn own_fingerprints(spec: &Spec, settings: &Settings) -> Vec<u64> {
    let mut own = SampleBatch::default();
    settings.own_series().for_each(|name| spec.labels.push_own(&mut own, name, 0, 0.0));
    own.iter().map(|sample| sample.labels.fingerprint()).collect()
}
