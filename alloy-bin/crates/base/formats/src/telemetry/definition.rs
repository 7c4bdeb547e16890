//! The definition of the agent's own metrics. [`metrics!`] defines those that a struct counts, and
//! [`write_metrics!`] those that are computed when the page is written. Both have the same syntax:
//! the doc comment is the help text, and `counter`, `gauge` or `histogram` has the name and the labels.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use super::{Histogram, Page};

/// Defines a struct whose fields are metrics, and implements [`Collect`](super::Collect) for it. A
/// field without `=` is no metric. `and FUNCTION` after the struct names a function that writes more.
///
/// A label has one value, one value for each element of an array, or the keys of a map.
///
/// ```
/// # use std::collections::BTreeMap;
/// # use std::sync::{Mutex, atomic::AtomicU64};
/// alloy_formats::telemetry::metrics! {
///     #[derive(Default)]
///     struct SourceMetrics {
///         /// Lines that were forwarded.
///         lines: AtomicU64 = counter("source_lines_total", transport = "tcp"),
///         /// Open connections.
///         connections: [AtomicU64; 2] = gauge("source_connections", state = ["idle", "busy"]),
///         /// Lines that were dropped.
///         dropped: Mutex<BTreeMap<String, u64>> = counter("source_dropped_lines_total", reason),
///     }
/// }
/// ```
#[macro_export]
macro_rules! metrics {
    ($(#[$attribute:meta])* $visibility:vis struct $name:ident {
        $($(#[doc = $help:literal])* $access:vis $field:ident: $type:ty $(= $kind:ident $arguments:tt)?,)*
    } $(and $more:path)?) => {
        $(#[$attribute])*
        $visibility struct $name {
            $($(#[doc = $help])* $access $field: $type,)*
        }

        impl $crate::telemetry::Collect for $name {
            fn collect(&self, page: &mut $crate::telemetry::Page) {
                $($crate::metrics!(@field page, self.$field, [$($help)*] $($kind $arguments)?);)*
                $($more(self, page);)?
            }
        }
    };
    (@field $page:ident, $value:expr, [$($help:literal)*]) => {};
    (@field $page:ident, $value:expr, [$($help:literal)+] $kind:ident $arguments:tt) => {
        $crate::write_metrics!($page, $(#[doc = $help])+ $kind $arguments = $value,)
    };
}

/// Writes metrics whose values are computed now, or are counted by another crate.
///
/// ```
/// # let (page, cache) = (&mut alloy_formats::telemetry::Page::default(), vec![1]);
/// alloy_formats::telemetry::write_metrics! { page,
///     /// Entries in the cache.
///     gauge("source_cache_size") = cache.len(),
/// }
/// ```
#[macro_export]
macro_rules! write_metrics {
    (@values) => { &[] };
    (@values $value:expr) => { $crate::telemetry::LabelValues::values(&$value) };
    ($page:expr, $(
        $(#[doc = $help:literal])+ $kind:ident($name:expr $(, $label:ident $(= $values:expr)?)*) = $value:expr,
    )+) => {{$(
        $crate::telemetry::MetricValue::write(
            &$value,
            $page,
            $crate::telemetry::Metric::$kind($name, concat!($($help),+).trim_start()),
            &[$((stringify!($label), $crate::write_metrics!(@values $($values)?))),*],
        );
    )+}};
}

/// The name, the help text and the type of a metric.
#[derive(Debug, Clone, Copy)]
pub struct Metric<'a> {
    name: &'a str,
    help: &'static str,
    kind: &'static str,
}

impl<'a> Metric<'a> {
    /// Describes a counter.
    pub fn counter(name: &'a str, help: &'static str) -> Self {
        Metric {
            name,
            help,
            kind: "counter",
        }
    }

    /// Describes a gauge.
    pub fn gauge(name: &'a str, help: &'static str) -> Self {
        Metric {
            name,
            help,
            kind: "gauge",
        }
    }

    /// Describes a histogram.
    pub fn histogram(name: &'a str, help: &'static str) -> Self {
        Metric {
            name,
            help,
            kind: "histogram",
        }
    }
}

/// The name of a label and its values. A label is open until it has exactly one value; each array
/// or map fills in the first open label.
type Label<'a> = (&'a str, &'a [&'a str]);

/// One value of a label, or an array of values.
pub trait LabelValues {
    /// Returns the values.
    fn values(&self) -> &[&str];
}

impl LabelValues for &str {
    fn values(&self) -> &[&str] {
        std::slice::from_ref(self)
    }
}

impl<const N: usize> LabelValues for [&str; N] {
    fn values(&self) -> &[&str] {
        self
    }
}

/// The value of a metric: a number, a histogram, or several of them.
pub trait MetricValue {
    /// Writes the series to the page.
    fn write(&self, page: &mut Page, metric: Metric<'_>, labels: &[Label<'_>]);
}

macro_rules! numbers {
    ($($type:ty: |$value:ident| $number:expr,)*) => {$(
        impl MetricValue for $type {
            fn write(&self, page: &mut Page, metric: Metric<'_>, labels: &[Label<'_>]) {
                let $value = self;
                page.sample((metric.name, ""), (metric.kind, metric.help), &pairs(labels), $number);
            }
        }
    )*};
}

numbers! {
    f64: |value| *value,
    u64: |value| *value as f64,
    usize: |value| *value as f64,
    bool: |value| f64::from(*value),
    Duration: |value| value.as_secs_f64(),
    AtomicU64: |value| value.load(Relaxed) as f64,
    AtomicUsize: |value| value.load(Relaxed) as f64,
    AtomicBool: |value| f64::from(value.load(Relaxed)),
}

impl MetricValue for Histogram {
    fn write(&self, page: &mut Page, metric: Metric<'_>, labels: &[Label<'_>]) {
        page.histogram(metric.name, metric.help, &pairs(labels), self);
    }
}

impl<T: MetricValue> MetricValue for &T {
    fn write(&self, page: &mut Page, metric: Metric<'_>, labels: &[Label<'_>]) {
        T::write(self, page, metric, labels);
    }
}

impl<T: MetricValue> MetricValue for Option<T> {
    fn write(&self, page: &mut Page, metric: Metric<'_>, labels: &[Label<'_>]) {
        if let Some(value) = self {
            value.write(page, metric, labels);
        }
    }
}

impl<T: MetricValue> MetricValue for Mutex<T> {
    fn write(&self, page: &mut Page, metric: Metric<'_>, labels: &[Label<'_>]) {
        self.lock()
            .unwrap_or_else(PoisonError::into_inner)
            .write(page, metric, labels);
    }
}

impl<T: MetricValue, const N: usize> MetricValue for [T; N] {
    fn write(&self, page: &mut Page, metric: Metric<'_>, labels: &[Label<'_>]) {
        let open = first_open(labels);
        let (name, texts) = labels[open];
        assert_eq!(
            texts.len(),
            N,
            "the label {name} of {} needs a value for each element",
            metric.name
        );
        let mut labels = labels.to_vec();
        for (value, text) in self.iter().zip(texts) {
            labels[open].1 = text.values();
            value.write(page, metric, &labels);
        }
    }
}

impl<K: Display, T: MetricValue> MetricValue for BTreeMap<K, T> {
    fn write(&self, page: &mut Page, metric: Metric<'_>, labels: &[Label<'_>]) {
        let open = first_open(labels);
        for (key, value) in self {
            let key = key.to_string();
            let texts = [key.as_str()];
            let mut labels = labels.to_vec();
            labels[open].1 = &texts;
            value.write(page, metric, &labels);
        }
    }
}

fn first_open(labels: &[Label<'_>]) -> usize {
    labels
        .iter()
        .position(|(_, values)| values.len() != 1)
        .expect("an array or a map is defined with a label")
}

fn pairs<'a>(labels: &[Label<'a>]) -> Vec<(&'a str, &'a str)> {
    labels
        .iter()
        .map(|(name, values)| (*name, values[0]))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::telemetry::Collect;

    metrics! {
        #[derive(Default)]
        struct Example {
            /// Lines that
            /// came.
            lines: AtomicU64 = counter("a", transport = "tcp"),
            /// A field that is no metric.
            cache: Vec<u8>,
            /// Open.
            open: [[u64; 2]; 2] = gauge("b", way = ["in", "out"], fixed = "x", state = ["idle", "busy"]),
            /// Dropped.
            dropped: Mutex<BTreeMap<u16, Duration>> = counter("c_seconds_total", status),
        }
    }

    #[test]
    fn each_definition_gives_its_name_help_type_and_labels() {
        let example = Example {
            lines: 7.into(),
            open: [[1, 2], [3, 4]],
            ..Example::default()
        };
        example
            .dropped
            .lock()
            .unwrap()
            .insert(503, Duration::from_millis(1500));
        let mut page = Page::default();
        example.collect(&mut page);
        write_metrics! { &mut page,
            /// Empty.
            gauge("d") = example.cache.is_empty(),
            /// Absent.
            gauge("e") = example.cache.first().map(|_| 1.0),
        }
        assert_eq!(
            page.render(),
            r#"# HELP a Lines that came.
# TYPE a counter
a{transport="tcp"} 7
# HELP b Open.
# TYPE b gauge
b{way="in",fixed="x",state="idle"} 1
b{way="in",fixed="x",state="busy"} 2
b{way="out",fixed="x",state="idle"} 3
b{way="out",fixed="x",state="busy"} 4
# HELP c_seconds_total Dropped.
# TYPE c_seconds_total counter
c_seconds_total{status="503"} 1.5
# HELP d Empty.
# TYPE d gauge
d 1
"#
        );
    }
}
