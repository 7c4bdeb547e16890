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
use super::label_float::write_float;
use super::page_item::{
    AllItems, Item, LabelPair, NORMAL_NAN, PagePart, PageSink, Series, Statement,
};
use super::protobuf::put_bytes;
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
    parse_protobuf_into(body, histograms, &mut AllItems(sink))
}

/// Does the same as [`parse_protobuf`], but skips the labels of the series that `sink` recognizes.
pub fn parse_protobuf_into<'b>(
    body: &'b [u8],
    histograms: Histograms,
    sink: &mut dyn PageSink<'b>,
) -> Result<(), ProtobufError> {
    ProtobufParser::new(histograms)
        .parse(
            PagePart {
                bytes: body,
                is_last: true,
            },
            sink,
        )
        .map(drop)
}

/// Reads one page part by part. The sink gets the same items as from [`parse_protobuf_into`].
#[derive(Debug)]
pub struct ProtobufParser {
    histograms: Histograms,
    /// The number of bytes that were read from earlier parts.
    bytes: usize,
}

impl ProtobufParser {
    /// Creates a parser that is at the beginning of a page.
    pub fn new(histograms: Histograms) -> Self {
        ProtobufParser {
            histograms,
            bytes: 0,
        }
    }

    /// Reads the complete families of the next part, and returns their number of bytes.
    pub fn parse<'b>(
        &mut self,
        part: PagePart<'b>,
        sink: &mut dyn PageSink<'b>,
    ) -> Result<usize, ProtobufError> {
        let (body, mut names, mut read) = (part.bytes, Names::default(), 0);
        while read < body.len() {
            let mut rest = &body[read..];
            let family = delimited_message(&mut rest);
            if family.is_err() && !part.is_last {
                break;
            }
            let given = family
                .and_then(|family| Family::read(family)?.give(self.histograms, &mut names, sink));
            given.map_err(|(place, expected)| {
                // An empty `place` may lie outside the page. Then the beginning of the family stands for it.
                let at = (place.as_ptr() as usize).wrapping_sub(body.as_ptr() as usize);
                let at = if (read..=body.len()).contains(&at) {
                    at
                } else {
                    read
                };
                ProtobufError {
                    at: self.bytes + at,
                    expected,
                }
            })?;
            read = body.len() - rest.len();
        }
        self.bytes += read;
        Ok(read)
    }
}

/// Reused buffers for names and label values that are not on the page and have to be composed.
#[derive(Default)]
struct Names {
    count: String,
    sum: String,
    bucket: String,
    value: String,
    /// The bytes that stand for a series: the name of its family, its encoded labels, its suffix and its bound.
    series: Vec<u8>,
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
        let mut family = Family {
            message,
            name: "",
            help: "",
            unit: "",
            metric_type: MetricType::Counter,
        };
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
        Ok(family)
    }

    fn give(
        &self,
        histograms: Histograms,
        names: &mut Names,
        sink: &mut dyn PageSink<'b>,
    ) -> Result<(), Fault<'b>> {
        let mut labels = Vec::new();
        let mut is_first = true;
        for field in Fields::of(self.message) {
            let (metric_family::METRIC, field) = field? else {
                continue;
            };
            if std::mem::take(&mut is_first) {
                self.give_metadata(names, sink);
            }
            let message = field.bytes()?;
            names.series.clear();
            put_bytes(&mut names.series, 0, self.name.as_bytes());
            let metric = Metric::read(message, self.metric_type, &mut names.series)?;
            let (timestamp_ms, labels) = (metric.timestamp_ms, &mut labels);
            let mut giver = Giver {
                family: self,
                names,
                timestamp_ms,
                unread: Some(message),
                value: metric.value,
                created_ms: None,
                labels,
                sink,
            };
            match self.metric_type {
                MetricType::Summary => giver.summary(metric.value)?,
                MetricType::Histogram | MetricType::GaugeHistogram => {
                    giver.histogram(metric.value, histograms)?
                }
                _ => giver.simple(metric.value)?,
            }
        }
        Ok(())
    }

    fn give_metadata(&self, names: &mut Names, sink: &mut dyn PageSink<'b>) {
        for (name, suffix) in [
            (&mut names.count, "_count"),
            (&mut names.sum, "_sum"),
            (&mut names.bucket, "_bucket"),
        ] {
            name.clear();
            name.push_str(self.name);
            name.push_str(suffix);
        }
        sink.item(Item::Metadata(self.name, Statement::Type(self.metric_type)));
        sink.item(Item::Metadata(
            self.name,
            Statement::Help(Cow::Borrowed(self.help)),
        ));
        sink.item(Item::Metadata(self.name, Statement::Unit(self.unit)));
    }
}

struct Metric<'b> {
    timestamp_ms: Option<i64>,
    /// The message that matches the family's type, or an empty slice if it is missing.
    value: &'b [u8],
}

impl<'b> Metric<'b> {
    /// Reads a metric, and appends its labels to `series` without decoding them.
    fn read(
        message: &'b [u8],
        metric_type: MetricType,
        series: &mut Vec<u8>,
    ) -> Result<Self, Fault<'b>> {
        let value_field = match metric_type {
            MetricType::Gauge => metric::GAUGE,
            MetricType::Counter => metric::COUNTER,
            MetricType::Summary => metric::SUMMARY,
            MetricType::Histogram | MetricType::GaugeHistogram => metric::HISTOGRAM,
            _ => metric::UNTYPED,
        };
        let mut metric = Metric {
            timestamp_ms: None,
            value: &[],
        };
        for field in Fields::of(message) {
            let (number, field) = field?;
            match number {
                metric::LABEL => put_bytes(series, 0, field.bytes()?),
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
struct Giver<'f, 'b> {
    family: &'f Family<'b>,
    names: &'f mut Names,
    timestamp_ms: Option<i64>,
    /// The metric's message, until its labels are needed.
    unread: Option<&'b [u8]>,
    /// See [`Metric::value`].
    value: &'b [u8],
    /// The time of creation, which is read with the labels.
    created_ms: Option<i64>,
    labels: &'f mut Vec<LabelPair<'b>>,
    sink: &'f mut dyn PageSink<'b>,
}

impl<'b> Giver<'_, 'b> {
    /// Reads a gauge, a counter or an untyped value.
    fn simple(&mut self, message: &'b [u8]) -> Result<(), Fault<'b>> {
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
        self.sample(Name::Family, None, value, extras)
    }

    fn summary(&mut self, message: &'b [u8]) -> Result<(), Fault<'b>> {
        let (mut count, mut sum) = (0, 0.0);
        for field in Fields::of(message) {
            match field? {
                (summary::SAMPLE_COUNT, field) => count = field.integer()?,
                (summary::SAMPLE_SUM, field) => sum = field.double()?,
                _ => {}
            }
        }
        self.sample(Name::Count, None, count as f64, None)?;
        self.sample(Name::Sum, None, sum, None)?;
        for field in Fields::of(message) {
            let (summary::QUANTILE, field) = field? else {
                continue;
            };
            let (mut quantile, mut value) = (0.0, 0.0);
            for field in Fields::of(field.bytes()?) {
                match field? {
                    (quantile::QUANTILE, field) => quantile = field.double()?,
                    (quantile::VALUE, field) => value = field.double()?,
                    _ => {}
                }
            }
            self.sample(Name::Family, Some(("quantile", quantile)), value, None)?;
        }
        Ok(())
    }

    fn histogram(&mut self, message: &'b [u8], histograms: Histograms) -> Result<(), Fault<'b>> {
        let is_gauge = self.family.metric_type == MetricType::GaugeHistogram;
        let histogram = Histogram::read(message, is_gauge)?;
        let (mut is_native, mut is_classic) = (false, true);
        if histograms != Histograms::Classic && histogram.is_native {
            (is_native, is_classic) = (
                true,
                histograms == Histograms::Both && histogram.buckets > 0,
            );
        }
        if is_native {
            let extras = histogram.native_extras(message)?;
            self.sample(Name::Family, None, histogram.sum, Some(Box::new(extras)))?;
        }
        if !is_classic {
            return Ok(());
        }
        let count = histogram.count();
        self.sample(Name::Count, None, count, None)?;
        self.sample(Name::Sum, None, histogram.sum, None)?;
        let mut has_infinity = false;
        for bucket in Histogram::buckets(message) {
            let bucket = bucket?;
            has_infinity |= bucket.upper_bound == f64::INFINITY;
            let extras = bucket.exemplar.map(exemplar).transpose()?;
            let extras = extras.map(|exemplar| with_exemplars(vec![exemplar]));
            self.sample(
                Name::Bucket,
                Some(("le", bucket.upper_bound)),
                bucket.count,
                extras,
            )?;
        }
        if !has_infinity {
            self.sample(Name::Bucket, Some(("le", f64::INFINITY)), count, None)?;
        }
        Ok(())
    }

    /// Passes on a sample. `bound` is the name and the value of an additional label.
    fn sample(
        &mut self,
        name: Name,
        bound: Option<(&'static str, f64)>,
        value: f64,
        extras: Option<Box<Extras>>,
    ) -> Result<(), Fault<'b>> {
        let (value, timestamp_ms) = (
            if value.is_nan() { NORMAL_NAN } else { value },
            self.timestamp_ms,
        );
        let length = self.names.series.len();
        self.names.series.extend([1, name as u8]);
        bound
            .iter()
            .for_each(|(_, bound)| self.names.series.extend(bound.to_le_bytes()));
        let is_known = self.sink.recognize(&self.names.series);
        self.names.series.truncate(length);
        if is_known {
            self.sink.point(value, timestamp_ms, extras);
            return Ok(());
        }
        self.read_labels()?;
        if let Some((label, number)) = bound {
            // The value is written into a reused buffer.
            let mut text = std::mem::take(&mut self.names.value);
            text.clear();
            write_float(&mut text, number);
            self.labels.push((Cow::Borrowed(label), Cow::Owned(text)));
        }
        let name = match name {
            Name::Family => self.family.name,
            Name::Count => &self.names.count,
            Name::Sum => &self.names.sum,
            Name::Bucket => &self.names.bucket,
        };
        // Protobuf has no syntax that restricts names, so each name has to be checked.
        let (labels, has_quoted_names, text) = (self.labels.as_slice(), true, self.family.name);
        self.sink.item(Item::Series(Series {
            name,
            labels,
            value,
            timestamp_ms,
            created_ms: self.created_ms,
            extras,
            has_quoted_names,
            text,
        }));
        if let Some((_, Cow::Owned(text))) = self.labels.pop_if(|_| bound.is_some()) {
            self.names.value = text;
        }
        Ok(())
    }

    fn read_labels(&mut self) -> Result<(), Fault<'b>> {
        let Some(message) = self.unread.take() else {
            return Ok(());
        };
        self.created_ms = created_ms(self.value, self.family.metric_type);
        self.labels.clear();
        for field in Fields::of(message) {
            if let (metric::LABEL, field) = field? {
                self.labels.push(label(field.bytes()?)?);
            }
        }
        Ok(())
    }
}

#[derive(Clone, Copy)]
enum Name {
    Family,
    Count,
    Sum,
    Bucket,
}

/// Returns the time of creation in a counter, a summary or a histogram, unless it is missing or damaged.
fn created_ms(message: &[u8], metric_type: MetricType) -> Option<i64> {
    let wanted = match metric_type {
        MetricType::Counter => counter::CREATED_TIMESTAMP,
        MetricType::Summary => summary::CREATED_TIMESTAMP,
        MetricType::Histogram => crate::proto::exposition::histogram::CREATED_TIMESTAMP,
        _ => return None,
    };
    let mut fields = Fields::of(message).map_while(Result::ok);
    let (_, field) = fields.find(|(number, _)| *number == wanted)?;
    timestamp(field).ok()
}

fn with_exemplars(exemplars: Vec<Exemplar>) -> Box<Extras> {
    Box::new(Extras {
        histogram: None,
        exemplars,
    })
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
    Ok(Exemplar {
        labels: Labels::new(labels),
        value,
        timestamp_ms,
    })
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
    Ok(seconds
        .saturating_mul(1000)
        .saturating_add(nanos / 1_000_000))
}

#[cfg(test)]
mod tests;
