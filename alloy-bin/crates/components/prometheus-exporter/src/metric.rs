//! Metrics as constants, for tables that turn files into samples.

use alloy_formats::telemetry::Page;
use alloy_go_compat::float::shortest;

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

/// Writes a histogram from its bounds and cumulative counts. `totals` has its sum and its count.
pub(crate) fn put_buckets(
    page: &mut Page,
    (name, help): (&str, &str),
    labels: &[(&str, &str)],
    buckets: impl IntoIterator<Item = (f64, f64)>,
    totals: (f64, f64),
) {
    let finite = buckets
        .into_iter()
        .filter(|(bound, _)| *bound < f64::INFINITY);
    let all = finite.chain([(f64::INFINITY, totals.1)]);
    put_parts(
        page,
        (name, "histogram", help),
        labels,
        ("_bucket", "le"),
        all,
        totals,
    );
}

/// Writes a summary from its quantiles and their values. `totals` has its sum and its count.
pub(crate) fn put_quantiles(
    page: &mut Page,
    (name, help): (&str, &str),
    labels: &[(&str, &str)],
    quantiles: impl IntoIterator<Item = (f64, f64)>,
    totals: (f64, f64),
) {
    put_parts(
        page,
        (name, "summary", help),
        labels,
        ("", "quantile"),
        quantiles,
        totals,
    );
}

fn put_parts(
    page: &mut Page,
    (name, kind, help): (&str, &'static str, &str),
    labels: &[(&str, &str)],
    (suffix, label): (&str, &str),
    parts: impl IntoIterator<Item = (f64, f64)>,
    (sum, count): (f64, f64),
) {
    for (bound, value) in parts {
        let bound = shortest(bound);
        let labels = [labels, &[(label, &bound)]].concat();
        page.put((name, suffix), (kind, help), &labels, value);
    }
    page.put((name, "_sum"), (kind, help), labels, sum);
    page.put((name, "_count"), (kind, help), labels, count);
}
