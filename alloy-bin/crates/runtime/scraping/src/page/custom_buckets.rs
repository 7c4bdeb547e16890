//! Converts the classic histograms of a page to native ones with custom buckets.
//!
//! The series of a family may come in any order, so its histograms are passed on when the family ends. A histogram whose
//! counts contradict each other has no native form, and keeps its classic series.

use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt::Write as _;

use crate::policy::CustomBuckets;
use alloy_formats::telemetry::{Exemplar, Extras, MetricType, NativeHistogram};
use alloy_formats::{Item, LabelPair, PageSink, Series, Statement};

/// A sink that converts histograms on their way to another one.
pub(super) struct Converter<'s, S> {
    mode: CustomBuckets,
    next: &'s mut S,
    /// The name of the current family, if it has histograms.
    family: Option<String>,
    histograms: Vec<Classic>,
    /// The place of each histogram, by its key.
    places: HashMap<String, usize>,
    /// The key of the last series.
    key: String,
}

/// The series of one histogram.
#[derive(Default)]
struct Classic {
    /// A text for the name and the labels, which no line of a page has.
    key: String,
    labels: Vec<LabelPair<'static>>,
    has_quoted_names: bool,
    timestamp_ms: Option<i64>,
    created_ms: Option<i64>,
    /// The bounds, each with the number of observations up to it.
    buckets: Vec<(f64, f64)>,
    count: Option<f64>,
    sum: Option<f64>,
    exemplars: Vec<Exemplar>,
    /// True if the page has a native histogram with the same labels.
    is_native: bool,
}

/// The meaning of a series in its histogram.
#[derive(Clone, Copy, PartialEq)]
enum Part {
    Bucket(f64),
    Count,
    Sum,
    Native,
}

impl<'s, S: for<'b> PageSink<'b>> Converter<'s, S> {
    pub(super) fn new(mode: CustomBuckets, next: &'s mut S) -> Self {
        Converter {
            mode,
            next,
            family: None,
            histograms: Vec::new(),
            places: HashMap::new(),
            key: String::new(),
        }
    }

    /// Passes on the histograms of the current family.
    pub(super) fn end_family(&mut self) {
        let Some(family) = self.family.take() else {
            return;
        };
        self.places.clear();
        for mut classic in self
            .histograms
            .drain(..)
            .filter(|classic| !classic.is_native)
        {
            match classic.native() {
                Some(native) => {
                    let (sum, exemplars) = (native.sum, std::mem::take(&mut classic.exemplars));
                    let extras = Box::new(Extras {
                        histogram: Some(native),
                        exemplars,
                    });
                    classic.pass(
                        self.next,
                        (&family, &classic.key, &classic.labels),
                        sum,
                        Some(extras),
                    );
                }
                None if self.mode == CustomBuckets::Instead => {
                    classic.pass_parts(self.next, &family)
                }
                None => {}
            }
        }
    }

    /// Adds a series to its histogram. Returns `None` if it belongs to none.
    fn gather(&mut self, series: &Series<'_, '_>) -> Option<Part> {
        let family = self.family.as_deref()?;
        let bound = || {
            series
                .labels
                .iter()
                .find(|(name, _)| name == "le")?
                .1
                .parse()
                .ok()
        };
        let part = match series.name.strip_prefix(family)? {
            "_bucket" => Part::Bucket(bound().filter(|bound: &f64| !bound.is_nan())?),
            "_count" => Part::Count,
            "_sum" => Part::Sum,
            "" if series.extras.as_ref()?.histogram.is_some() => Part::Native,
            _ => return None,
        };
        let mut labels: Vec<_> = series
            .labels
            .iter()
            .filter(|(name, _)| name != "le")
            .collect();
        labels.sort_unstable();
        self.key.clear();
        self.key.extend(["# ", family]);
        for (name, value) in &labels {
            // The quotes and their escapes keep texts apart, whatever they contain.
            let _ = write!(self.key, " {name:?}={value:?}");
        }
        let place = self.places.get(&self.key).copied().unwrap_or_else(|| {
            let owned = |text: &str| Cow::Owned(text.to_owned());
            self.places.insert(self.key.clone(), self.histograms.len());
            self.histograms.push(Classic {
                key: self.key.clone(),
                labels: labels
                    .iter()
                    .map(|(name, value)| (owned(name), owned(value)))
                    .collect(),
                timestamp_ms: series.timestamp_ms,
                ..Classic::default()
            });
            self.histograms.len() - 1
        });
        self.histograms[place].add(part, series);
        Some(part)
    }
}

impl<'b, S: for<'c> PageSink<'c>> PageSink<'b> for Converter<'_, S> {
    fn item(&mut self, item: Item<'_, 'b>) {
        match &item {
            Item::Metadata(family, Statement::Type(metric_type)) => {
                self.end_family();
                self.family = (*metric_type == MetricType::Histogram).then(|| (*family).to_owned());
            }
            Item::Metadata(..) => {}
            Item::Series(series) => {
                let is_classic = self.gather(series).is_some_and(|part| part != Part::Native);
                if is_classic && self.mode == CustomBuckets::Instead {
                    return;
                }
            }
        }
        self.next.item(item);
    }

    fn knows_series(&self) -> bool {
        self.next.knows_series()
    }

    fn recognize(&mut self, series: &[u8]) -> bool {
        // The next sink is always asked, because that tells it which series follows.
        self.next.recognize(series) && self.family.is_none()
    }

    fn point(&mut self, value: f64, timestamp_ms: Option<i64>, extras: Option<Box<Extras>>) {
        self.next.point(value, timestamp_ms, extras);
    }
}

impl Classic {
    fn add(&mut self, part: Part, series: &Series<'_, '_>) {
        match part {
            Part::Bucket(bound) => self.buckets.push((bound, series.value)),
            Part::Count => self.count = Some(series.value),
            Part::Sum => self.sum = Some(series.value),
            Part::Native => self.is_native = true,
        }
        self.has_quoted_names |= series.has_quoted_names;
        self.created_ms = self.created_ms.or(series.created_ms);
        self.exemplars.extend(
            series
                .extras
                .iter()
                .flat_map(|extras| extras.exemplars.iter().cloned()),
        );
    }

    /// Returns the native form. As in Prometheus, the last bucket stands for a missing count.
    fn native(&mut self) -> Option<NativeHistogram> {
        self.buckets.sort_by(|one, other| one.0.total_cmp(&other.0));
        self.buckets.dedup_by_key(|(bound, _)| *bound);
        let count = self
            .count
            .or(self.buckets.last().map(|(_, count)| *count))?;
        let finite = match self.buckets.split_last() {
            Some(((f64::INFINITY, all), finite)) => (*all == count).then_some(finite)?,
            _ => &self.buckets,
        };
        NativeHistogram::of_classic(finite.iter().copied(), count, self.sum.unwrap_or_default())
    }

    /// Passes on the classic series.
    fn pass_parts(&self, next: &mut impl for<'b> PageSink<'b>, family: &str) {
        for (number, count) in &self.buckets {
            let mut bound = String::new();
            alloy_formats::write_label_float(&mut bound, *number);
            let key = format!("le={bound}{}", self.key);
            let labels = [&self.labels[..], &[("le".into(), bound.into())]].concat();
            self.pass(
                next,
                (&format!("{family}_bucket"), &key, &labels),
                *count,
                None,
            );
        }
        for (suffix, value) in [("_sum", self.sum), ("_count", self.count)] {
            if let Some(value) = value {
                let (name, key) = (format!("{family}{suffix}"), format!("{suffix}{}", self.key));
                self.pass(next, (&name, &key, &self.labels), value, None);
            }
        }
    }

    /// Passes on a sample of the series with this name, key and labels.
    fn pass(
        &self,
        next: &mut impl for<'b> PageSink<'b>,
        (name, key, labels): (&str, &str, &[LabelPair<'_>]),
        value: f64,
        extras: Option<Box<Extras>>,
    ) {
        if next.recognize(key.as_bytes()) {
            return next.point(value, self.timestamp_ms, extras);
        }
        next.item(Item::Series(Series {
            name,
            labels,
            value,
            timestamp_ms: self.timestamp_ms,
            created_ms: self.created_ms,
            extras,
            has_quoted_names: self.has_quoted_names,
            text: key,
        }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloy_formats::telemetry::HistogramCounts;
    use alloy_formats::{TextFormat, parse_text};

    /// Prints each sample.
    struct Printed(Vec<String>);

    impl<'b> PageSink<'b> for Printed {
        fn item(&mut self, item: Item<'_, 'b>) {
            let Item::Series(series) = item else { return };
            let labels = series
                .labels
                .iter()
                .map(|(name, value)| format!(" {name}={value}"));
            let mut text = format!(
                "{}{} {}",
                series.name,
                String::from_iter(labels),
                series.value
            );
            if let Some(histogram) = series.extras.and_then(|extras| extras.histogram) {
                let counts = match histogram.counts {
                    HistogramCounts::Integer {
                        count, positive, ..
                    } => format!("{count} by differences {positive:?}"),
                    HistogramCounts::Float {
                        count, positive, ..
                    } => format!("{count} in {positive:?}"),
                };
                text += &format!(" {:?} {counts}", histogram.custom_values);
            }
            self.0.push(text);
        }
    }

    fn check(mode: CustomBuckets, page: &str, expected: &[&str]) {
        let (page, mut printed) = (
            format!("# TYPE h histogram;{page};").replace(';', "\n"),
            Printed(Vec::new()),
        );
        let mut converter = Converter::new(mode, &mut printed);
        parse_text(page.as_bytes(), TextFormat::Prometheus, &mut |item| {
            converter.item(item)
        })
        .unwrap();
        converter.end_family();
        assert_eq!(printed.0, expected, "{page}");
    }

    #[test]
    fn only_sound_histograms_become_native_ones() {
        let instead = |page, expected| check(CustomBuckets::Instead, page, expected);
        let sound =
            r#"h_bucket{le="1"} 2;h_bucket{le="0.5"} 2;h_bucket{le="+Inf"} 5;h_sum 9;h_count 5"#;
        instead(sound, &["h 9 [0.5, 1.0] 5 by differences [2, -2, 3]"]);
        let mixed = r#"h_bucket{a="1",b="2",le="1"} 1;h_bucket{a="2",le="1"} 0.5;h_count{b="2",a="1"} 1;h_other 7"#;
        instead(
            mixed,
            &[
                "h_other 7",
                "h a=1 b=2 0 [1.0] 1 by differences [1, -1]",
                "h a=2 0 [1.0] 0.5 in [0.5, 0.0]",
            ],
        );
        instead(
            r#"h_bucket{le="+Inf"} 3;h_count 4"#,
            &["h_bucket le=+Inf 3", "h_count 4"],
        );
        instead(
            r#"h_bucket{le="1"} 3;h_bucket{le="2"} 2"#,
            &["h_bucket le=1.0 3", "h_bucket le=2.0 2"],
        );
        instead(
            "h_count 0;# TYPE s summary;s_count 1",
            &["h 0 [] 0 by differences [0]", "s_count 1"],
        );
        check(
            CustomBuckets::Beside,
            "h_count 2",
            &["h_count 2", "h 0 [] 2 by differences [2]"],
        );
    }
}
