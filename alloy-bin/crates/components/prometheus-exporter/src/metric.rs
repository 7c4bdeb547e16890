//! Metrics as constants, for tables that turn files into samples.

use alloy_formats::telemetry::Page;

/// A metric: its name, type and help, and the factor that converts a file's value to the metric's unit.
#[derive(Clone, Copy)]
pub(crate) struct Metric {
    name: &'static str,
    kind: &'static str,
    help: &'static str,
    factor: f64,
}

pub(crate) const fn counter(name: &'static str, help: &'static str) -> Metric {
    Metric {
        name,
        kind: "counter",
        help,
        factor: 1.0,
    }
}

pub(crate) const fn gauge(name: &'static str, help: &'static str) -> Metric {
    Metric {
        name,
        kind: "gauge",
        help,
        factor: 1.0,
    }
}

impl Metric {
    /// Sets the factor, for files that use another unit.
    pub(crate) const fn times(self, factor: f64) -> Self {
        Metric { factor, ..self }
    }

    pub(crate) fn put(&self, page: &mut Page, labels: &[(&str, &str)], value: f64) {
        page.sample(
            (self.name, ""),
            (self.kind, self.help),
            labels,
            scaled(value, self.factor),
        );
    }
}

/// Scales a value. Division avoids rounding errors: 49925 / 1000 is 49.925, but 49925 * 0.001 is
/// 49.925000000000004.
pub(crate) fn scaled(value: f64, factor: f64) -> f64 {
    if factor < 1.0 {
        value / (1.0 / factor).round()
    } else {
        value * factor
    }
}
