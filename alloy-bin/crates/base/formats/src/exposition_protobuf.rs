//! Parser for Prometheus' protobuf exposition. It returns items that borrow from the page.
//!
//! A page is a sequence of families, each preceded by its length.
//!
//! Source: `metrics.proto` of <https://github.com/prometheus/client_model>. The parser follows
//! Prometheus: a timestamp of zero means no timestamp; a histogram with spans, or with a zero
//! bucket that is not empty, is native; a classic histogram gets a bucket `+Inf` if it has none.
//! Only exemplars and native histograms need allocations.

mod histogram;

use std::borrow::Cow;

use self::histogram::Histogram;
use super::exposition::is_unit_of;
use super::label_float::write_float;
use super::page_item::{Item, LabelPair, NORMAL_NAN, Series, Statement};
use super::wire::{Fault, Field, Fields, delimited_message};
use crate::proto::exposition::{
    counter, exemplar, label_pair, metric, metric_family, metric_type, quantile, summary,
};
use crate::proto::timestamp;
use crate::telemetry::{Exemplar, Extras, Labels, MetricType};

/// The form in which a histogram is read if it has both the classic and the native form.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Histograms {
    /// One counter for each bucket.
    #[default]
    Classic,
    /// One native sample. If the histogram has no native form, it is read as `Classic`.
    Native,
    /// One native sample, if the histogram has the native form, and also the counters of the
    /// classic form.
    Both,
}

/// The reason why a page was refused, and the position of the error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("byte {at}: expected {expected}")]
pub struct ProtobufError {
    /// The byte offset of the invalid message, counted from 0.
    pub at: usize,
    /// A description of the value that the parser expected.
    pub expected: &'static str,
}

/// Passes everything on the page to `sink`, in order.
///
/// A page is valid or invalid as a whole: after an error, the caller should discard everything that
/// `sink` has received. The cost is linear in the size of the page.
pub fn parse_protobuf<'b>(
    body: &'b [u8],
    histograms: Histograms,
    sink: &mut impl FnMut(Item<'_, 'b>),
) -> Result<(), ProtobufError> {
    let mut rest = body;
    let mut names = Names::default();
    while !rest.is_empty() {
        let read = delimited_message(&mut rest)
            .and_then(|family| Family::read(family)?.give(histograms, &mut names, sink));
        read.map_err(|(place, expected)| {
            // `place` is always a slice of the page.
            let at = (place.as_ptr() as usize).saturating_sub(body.as_ptr() as usize).min(body.len());
            ProtobufError { at, expected }
        })?;
    }
    Ok(())
}

/// Reused buffers for names and label values that are not on the page and have to be composed.
#[derive(Default)]
struct Names {
    count: String,
    sum: String,
    bucket: String,
    value: String,
}

struct Family<'b> {
    message: &'b [u8],
    name: &'b str,
    help: &'b str,
    unit: &'b str,
    metric_type: MetricType,
}

impl<'b> Family<'b> {
    /// Reads the fields that apply to all metrics of the family. They may follow the metrics in the
    /// message.
    fn read(message: &'b [u8]) -> Result<Self, Fault<'b>> {
        let mut family = Family { message, name: "", help: "", unit: "", metric_type: MetricType::Counter };
        for field in Fields::of(message) {
            let (number, field) = field?;
            match number {
                metric_family::NAME => family.name = field.text()?,
                metric_family::HELP => family.help = field.text()?,
                metric_family::TYPE => {
                    family.metric_type = match field.integer()? {
                        metric_type::COUNTER => MetricType::Counter,
                        metric_type::GAUGE => MetricType::Gauge,
                        metric_type::SUMMARY => MetricType::Summary,
                        metric_type::UNTYPED => MetricType::Unknown,
                        metric_type::HISTOGRAM => MetricType::Histogram,
                        metric_type::GAUGE_HISTOGRAM => MetricType::GaugeHistogram,
                        _ => return Err((message, "a metric type")),
                    }
                }
                metric_family::UNIT => family.unit = field.text()?,
                _ => {}
            }
        }
        if family.name.is_empty() {
            return Err((message, "a family with a name"));
        }
        let counted =
            family.name.strip_suffix("_total").filter(|_| family.metric_type == MetricType::Counter);
        if !is_unit_of(family.unit, counted.unwrap_or(family.name)) {
            return Err((message, "a unit that the name ends with"));
        }
        Ok(family)
    }

    fn give(
        &self,
        histograms: Histograms,
        names: &mut Names,
        sink: &mut impl FnMut(Item<'_, 'b>),
    ) -> Result<(), Fault<'b>> {
        let mut labels = Vec::new();
        let mut is_first = true;
        for field in Fields::of(self.message) {
            let (metric_family::METRIC, field) = field? else { continue };
            if std::mem::take(&mut is_first) {
                self.give_metadata(names, sink);
            }
            let metric = Metric::read(field.bytes()?, self.metric_type, &mut labels)?;
            let mut giver = Giver { family: self, names, timestamp_ms: metric.timestamp_ms, sink };
            match self.metric_type {
                MetricType::Summary => giver.summary(metric.value, &mut labels)?,
                MetricType::Histogram | MetricType::GaugeHistogram => {
                    giver.histogram(metric.value, histograms, &mut labels)?;
                }
                _ => giver.simple(metric.value, &labels)?,
            }
        }
        Ok(())
    }

    fn give_metadata(&self, names: &mut Names, sink: &mut impl FnMut(Item<'_, 'b>)) {
        for (name, suffix) in
            [(&mut names.count, "_count"), (&mut names.sum, "_sum"), (&mut names.bucket, "_bucket")]
        {
            name.clear();
            name.push_str(self.name);
            name.push_str(suffix);
        }
        sink(Item::Metadata(self.name, Statement::Type(self.metric_type)));
        sink(Item::Metadata(self.name, Statement::Help(Cow::Borrowed(self.help))));
        sink(Item::Metadata(self.name, Statement::Unit(self.unit)));
    }
}

struct Metric<'b> {
    timestamp_ms: Option<i64>,
    /// The message that matches the family's type, or an empty slice if it is missing.
    value: &'b [u8],
}

impl<'b> Metric<'b> {
    fn read(
        message: &'b [u8],
        metric_type: MetricType,
        labels: &mut Vec<LabelPair<'b>>,
    ) -> Result<Self, Fault<'b>> {
        labels.clear();
        let value_field = match metric_type {
            MetricType::Gauge => metric::GAUGE,
            MetricType::Counter => metric::COUNTER,
            MetricType::Summary => metric::SUMMARY,
            MetricType::Histogram | MetricType::GaugeHistogram => metric::HISTOGRAM,
            _ => metric::UNTYPED,
        };
        let mut metric = Metric { timestamp_ms: None, value: &[] };
        for field in Fields::of(message) {
            let (number, field) = field?;
            match number {
                metric::LABEL => labels.push(label(field.bytes()?)?),
                metric::TIMESTAMP_MS => {
                    metric.timestamp_ms = Some(field.integer()? as i64).filter(|at| *at != 0)
                }
                number if number == value_field => metric.value = field.bytes()?,
                _ => {}
            }
        }
        Ok(metric)
    }
}

/// Passes the samples of one metric to the sink.
struct Giver<'f, 'b, S> {
    family: &'f Family<'b>,
    names: &'f mut Names,
    timestamp_ms: Option<i64>,
    sink: &'f mut S,
}

impl<'b, S: FnMut(Item<'_, 'b>)> Giver<'_, 'b, S> {
    /// Reads a gauge, a counter or an untyped value.
    fn simple(&mut self, message: &'b [u8], labels: &[LabelPair<'b>]) -> Result<(), Fault<'b>> {
        let mut value = 0.0;
        let mut extras = None;
        for field in Fields::of(message) {
            match field? {
                (counter::VALUE, field) => value = field.double()?,
                (counter::EXEMPLAR, field) if self.family.metric_type == MetricType::Counter => {
                    extras = Some(with_exemplars(vec![exemplar(field.bytes()?)?]));
                }
                _ => {}
            }
        }
        self.sample(Name::Family, labels, value, extras);
        Ok(())
    }

    fn summary(&mut self, message: &'b [u8], labels: &mut Vec<LabelPair<'b>>) -> Result<(), Fault<'b>> {
        let (mut count, mut sum) = (0, 0.0);
        for field in Fields::of(message) {
            match field? {
                (summary::SAMPLE_COUNT, field) => count = field.integer()?,
                (summary::SAMPLE_SUM, field) => sum = field.double()?,
                _ => {}
            }
        }
        self.sample(Name::Count, labels, count as f64, None);
        self.sample(Name::Sum, labels, sum, None);
        for field in Fields::of(message) {
            let (summary::QUANTILE, field) = field? else { continue };
            let (mut quantile, mut value) = (0.0, 0.0);
            for field in Fields::of(field.bytes()?) {
                match field? {
                    (quantile::QUANTILE, field) => quantile = field.double()?,
                    (quantile::VALUE, field) => value = field.double()?,
                    _ => {}
                }
            }
            self.labelled(Name::Family, labels, ("quantile", quantile), value, None);
        }
        Ok(())
    }

    fn histogram(
        &mut self,
        message: &'b [u8],
        histograms: Histograms,
        labels: &mut Vec<LabelPair<'b>>,
    ) -> Result<(), Fault<'b>> {
        let is_gauge = self.family.metric_type == MetricType::GaugeHistogram;
        let histogram = Histogram::read(message, is_gauge)?;
        let (mut is_native, mut is_classic) = (false, true);
        if histograms != Histograms::Classic && histogram.is_native {
            (is_native, is_classic) = (true, histograms == Histograms::Both && histogram.buckets > 0);
        }
        if is_native {
            let extras = histogram.native_extras(message)?;
            self.sample(Name::Family, labels, histogram.sum, Some(Box::new(extras)));
        }
        if !is_classic {
            return Ok(());
        }
        let count = histogram.count();
        self.sample(Name::Count, labels, count, None);
        self.sample(Name::Sum, labels, histogram.sum, None);
        let mut has_infinity = false;
        for bucket in Histogram::buckets(message) {
            let bucket = bucket?;
            has_infinity |= bucket.upper_bound == f64::INFINITY;
            let extras = bucket.exemplar.map(exemplar).transpose()?;
            let extras = extras.map(|exemplar| with_exemplars(vec![exemplar]));
            self.labelled(Name::Bucket, labels, ("le", bucket.upper_bound), bucket.count, extras);
        }
        if !has_infinity {
            self.labelled(Name::Bucket, labels, ("le", f64::INFINITY), count, None);
        }
        Ok(())
    }

    /// Passes on a sample with one additional label. The label's value is written into a reused
    /// buffer.
    fn labelled(
        &mut self,
        name: Name,
        labels: &mut Vec<LabelPair<'b>>,
        (label, number): (&'static str, f64),
        value: f64,
        extras: Option<Box<Extras>>,
    ) {
        let mut text = std::mem::take(&mut self.names.value);
        text.clear();
        write_float(&mut text, number);
        labels.push((Cow::Borrowed(label), Cow::Owned(text)));
        self.sample(name, labels, value, extras);
        if let Some((_, Cow::Owned(text))) = labels.pop() {
            self.names.value = text;
        }
    }

    fn sample(&mut self, name: Name, labels: &[LabelPair<'b>], value: f64, extras: Option<Box<Extras>>) {
        let name = match name {
            Name::Family => self.family.name,
            Name::Count => &self.names.count,
            Name::Sum => &self.names.sum,
            Name::Bucket => &self.names.bucket,
        };
        let value = if value.is_nan() { NORMAL_NAN } else { value };
        let (timestamp_ms, text) = (self.timestamp_ms, self.family.name);
        // Protobuf has no syntax that restricts names, so each name has to be checked.
        (self.sink)(Item::Series(Series {
            name,
            labels,
            value,
            timestamp_ms,
            extras,
            has_quoted_names: true,
            text,
        }));
    }
}

#[derive(Clone, Copy)]
enum Name {
    Family,
    Count,
    Sum,
    Bucket,
}

fn with_exemplars(exemplars: Vec<Exemplar>) -> Box<Extras> {
    Box::new(Extras { histogram: None, exemplars })
}

fn label(message: &[u8]) -> Result<LabelPair<'_>, Fault<'_>> {
    let (mut name, mut value) = ("", "");
    for field in Fields::of(message) {
        match field? {
            (label_pair::NAME, field) => name = field.text()?,
            (label_pair::VALUE, field) => value = field.text()?,
            _ => {}
        }
    }
    if name.is_empty() {
        Err((message, "a label with a name"))
    } else {
        Ok((Cow::Borrowed(name), Cow::Borrowed(value)))
    }
}

fn exemplar(message: &[u8]) -> Result<Exemplar, Fault<'_>> {
    let (mut labels, mut value, mut timestamp_ms) = (Vec::new(), 0.0, None);
    for field in Fields::of(message) {
        match field? {
            (exemplar::LABEL, field) => labels.push(label(field.bytes()?)?),
            (exemplar::VALUE, field) => value = field.double()?,
            (exemplar::TIMESTAMP, field) => timestamp_ms = Some(timestamp(field)?),
            _ => {}
        }
    }
    Ok(Exemplar { labels: Labels::new(labels), value, timestamp_ms })
}

/// Reads `google.protobuf.Timestamp` and returns milliseconds.
fn timestamp(field: Field<'_>) -> Result<i64, Fault<'_>> {
    let (mut seconds, mut nanos) = (0i64, 0i64);
    for field in Fields::of(field.bytes()?) {
        match field? {
            (timestamp::SECONDS, field) => seconds = field.integer()? as i64,
            (timestamp::NANOS, field) => nanos = field.integer()? as i64,
            _ => {}
        }
    }
    Ok(seconds.saturating_mul(1000).saturating_add(nanos / 1_000_000))
}

#[cfg(test)]
mod tests;
