//! The results of one probe. A probe that is broken off keeps those that it has set.

use std::collections::BTreeMap;

use alloy_formats::telemetry::Page;

/// The name of a gauge, and its help.
pub(super) type Gauge = (&'static str, &'static str);

pub(super) const SUCCESS: Gauge = (
    "probe_success",
    "1 if the probe has passed, 0 if it has failed.",
);
pub(super) const DURATION: Gauge = (
    "probe_duration_seconds",
    "Seconds that the whole probe has taken.",
);
pub(super) const FAILED_DUE_TO_REGEX: Gauge = (
    "probe_failed_due_to_regex",
    "1 if a regular expression has made the probe fail.",
);

type Labels = Vec<(&'static str, String)>;

/// The gauges of a probe by name and labels.
#[derive(Default)]
pub(super) struct ProbeMetrics(BTreeMap<(Gauge, Labels), f64>);

impl ProbeMetrics {
    /// Sets a gauge without labels.
    pub(super) fn set(&mut self, gauge: Gauge, value: f64) {
        self.labelled(gauge, &[], value);
    }

    /// Sets a gauge with labels.
    pub(super) fn labelled(&mut self, gauge: Gauge, labels: &[(&'static str, &str)], value: f64) {
        self.0.insert(key(gauge, labels), value);
    }

    /// Adds to the duration of a phase.
    pub(super) fn phase(&mut self, gauge: Gauge, phase: &'static str, seconds: f64) {
        *self.0.entry(key(gauge, &[("phase", phase)])).or_default() += seconds;
    }

    /// Shows the phases of a probe with the duration 0, so that every series is always there.
    pub(super) fn phases(&mut self, gauge: Gauge, phases: &[&'static str]) {
        for phase in phases {
            self.phase(gauge, phase, 0.0);
        }
    }

    /// Removes a gauge without labels.
    pub(super) fn remove(&mut self, gauge: Gauge) {
        self.0.remove(&key(gauge, &[]));
    }

    /// Adds the gauges of `other`.
    pub(super) fn extend(&mut self, other: &ProbeMetrics) {
        self.0
            .extend(other.0.iter().map(|(key, value)| (key.clone(), *value)));
    }

    /// Returns the page with all gauges.
    pub(super) fn render(&self) -> String {
        let mut page = Page::default();
        for (((name, help), labels), value) in &self.0 {
            let labels: Vec<_> = labels
                .iter()
                .map(|(name, value)| (*name, value.as_str()))
                .collect();
            page.gauge(name, help, &labels, *value);
        }
        page.render()
    }
}

fn key(gauge: Gauge, labels: &[(&'static str, &str)]) -> (Gauge, Labels) {
    (
        gauge,
        labels
            .iter()
            .map(|(name, value)| (*name, (*value).to_owned()))
            .collect(),
    )
}
