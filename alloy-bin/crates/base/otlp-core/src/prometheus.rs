//! Converts OTLP metrics to Prometheus samples, one resource at a time.
//!
//! | file | purpose |
//! | --- | --- |
//! | `prometheus/cumulative.rs` | the same totals of deltas in a message of OTLP |
//! | `prometheus/series.rs` | attributes of a resource, a scope and a point -> labels of a series |
//! | `prometheus/layout.rs` | the same for points that have the same attributes as the one before |
//! | `prometheus/names.rs` | names of metrics, labels and units |
//! | `prometheus/exponential.rs` | exponential histograms -> native histograms |
//! | `prometheus/exemplars.rs` | exemplars of points |
//! | `prometheus/deltas.rs` | deltas -> totals |
//! | `prometheus/outline.rs` | only the points, and whether their series are those of the last message |
//!
//! Source: "Prometheus and OpenMetrics Compatibility", section "OTLP Metric points to Prometheus",
//! in the OpenTelemetry specification.

mod cumulative;
mod deltas;
mod exemplars;
mod exponential;
mod layout;
mod names;
mod outline;
mod series;

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Instant;

use self::deltas::{Explicit, Total, WRITER_LABEL};
use self::exemplars::exemplars;
use self::exponential::{Buckets, Exponential};
use self::layout::{BoundTexts, Layout};
use self::names::{Kind, metric_name, unit_name};
use self::series::{Label, add_label, labels};
use super::value::{all, attributes, fields, last, text};
use alloy_formats::proto::otlp::{
    data_point, data_point_flags, exponential_point, histogram_point, metric, metric_data,
    number_point, resource, resource_items, scope, scope_items, summary_point, temporality,
    value_at_quantile,
};
use alloy_formats::telemetry::{
    Exemplar, Extras, Metadata, MetricType, NativeHistogram, STALE_NAN, SampleBatch,
};
use alloy_formats::wire::{Field, unzigzag};

pub use self::cumulative::{Cumulated, cumulate_otlp, has_otlp_deltas};
pub use self::deltas::{Additions, Deltas, Writer, time_of_zero};
pub(super) use self::names::label_name;
pub use self::outline::ResourcePoints;
pub use self::series::Resource;

/// Options for the names and labels of the series, and for additional series.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PrometheusOptions {
    /// Create `target_info` with the resource's attributes.
    pub target_info: bool,
    /// Create `otel_scope_info` with the scope's attributes.
    pub scope_info: bool,
    /// Add labels that identify the scope.
    pub scope_labels: bool,
    /// Add units and `_total` to the names of metrics.
    pub suffixes: bool,
    /// Add the resource's attributes as labels to every series.
    pub resource_labels: bool,
    /// Also add the attributes that `job` and `instance` consist of to `target_info`.
    pub keep_identifying: bool,
    /// Make one native histogram with custom buckets of a histogram with explicit bounds.
    pub custom_buckets: bool,
}

/// The result of translating a resource's metrics.
#[derive(Debug, Default)]
pub struct Translated {
    /// The samples, in the lane of the resource.
    pub samples: SampleBatch,
    /// The changes to the totals of deltas. Commit them once the receivers have accepted the
    /// samples.
    pub additions: Additions,
    /// The number of points that Prometheus can't represent.
    pub dropped: u64,
    /// The reason for the first dropped point.
    pub reason: &'static str,
}

/// The limit for the labels and names of all series of one resource. Without it, a point with many
/// buckets and large attributes could take any amount of memory.
const BYTES_MAX: usize = 128 << 20;

impl Resource<'_> {
    /// Translates all metrics of the resource. `deltas` holds the totals so far.
    pub fn translate(
        &self,
        options: PrometheusOptions,
        deltas: &Deltas,
        now: Instant,
    ) -> Translated {
        self.translate_as(Writer::Single, options, deltas, now)
    }

    /// Does the same as [`Resource::translate`] for a writer that may share the series with others.
    pub fn translate_as(
        &self,
        writer: Writer,
        options: PrometheusOptions,
        deltas: &Deltas,
        now: Instant,
    ) -> Translated {
        let samples = SampleBatch::new(self.lane);
        let out = Translated {
            samples,
            ..Translated::default()
        };
        let bounds = BoundTexts::default();
        let mut translation = Translation {
            has_custom_buckets: options.custom_buckets,
            writer,
            deltas,
            now,
            out,
            bytes: 0,
            latest_ms: 0,
            bounds,
        };
        let mut latest_ms = 0;
        for scope_metrics in all(self.metrics, resource_items::SCOPES) {
            let scope = last(scope_metrics, scope_items::SCOPE);
            let base = self.base(options, scope);
            let mut layout = Layout::new(&base);
            translation.latest_ms = 0;
            for metric in all(scope_metrics, scope_items::ITEMS) {
                translation.metric(metric, &mut layout, options.suffixes);
            }
            if options.scope_info && translation.latest_ms > 0 {
                let base = self.scope_identity(scope);
                let labels = labels(&base, attributes(scope, scope::ATTRIBUTES));
                translation.info("otel_scope_info", "Instrumentation scope metadata", &labels);
            }
            latest_ms = latest_ms.max(translation.latest_ms);
        }
        if options.target_info && latest_ms > 0 && self.has_target_info() {
            translation.latest_ms = latest_ms;
            let all = attributes(self.attributes, resource::ATTRIBUTES);
            let labels = match options.keep_identifying {
                true => labels(&self.identity, all),
                false => labels(&self.identity, self.described()),
            };
            translation.info("target_info", "Target metadata", &labels);
        }
        translation.out
    }
}

struct Translation<'a> {
    has_custom_buckets: bool,
    writer: Writer,
    deltas: &'a Deltas,
    now: Instant,
    out: Translated,
    bytes: usize,
    /// The latest timestamp of the scope's points.
    latest_ms: i64,
    bounds: BoundTexts,
}

/// The data that all points of a metric share.
struct Metric<'m> {
    /// The number of the metric's data field, which determines its type.
    data: u64,
    family: &'m str,
    /// The names of the series of a histogram or summary, which end with `_sum`, `_count` and `_bucket`.
    parts: [String; 3],
    kind: Kind,
    is_delta: bool,
}

/// The data that points of all types have.
struct Point<'p> {
    bytes: &'p [u8],
    labels: &'p [Label<'p>],
    /// The key of the stream, if the point is a delta.
    stream: Option<u64>,
    start_ns: u64,
    time_ns: u64,
    /// The value of a gauge or a sum.
    value: Option<f64>,
    is_stale: bool,
    exemplars: Vec<Exemplar>,
}

impl Translation<'_> {
    fn metric<'m>(&mut self, metric: &'m [u8], layout: &mut Layout<'m>, suffixes: bool) {
        let [name, help, unit] = [metric::NAME, metric::DESCRIPTION, metric::UNIT]
            .map(|number| text(last(metric, number)));
        let Some((data, points)) = fields(metric)
            .filter_map(|(number, field)| match field {
                Field::Bytes(data)
                    if matches!(
                        number,
                        metric::GAUGE
                            | metric::SUM
                            | metric::HISTOGRAM
                            | metric::EXPONENTIAL_HISTOGRAM
                            | metric::SUMMARY
                    ) =>
                {
                    Some((number, data))
                }
                _ => None,
            })
            .last()
        else {
            return;
        };
        let (mut temporality, mut is_monotonic) = (0, false);
        for (number, field) in fields(points) {
            match (number, field) {
                (metric_data::AGGREGATION_TEMPORALITY, Field::Varint(value)) => temporality = value,
                (metric_data::IS_MONOTONIC, Field::Varint(value)) => is_monotonic = value != 0,
                _ => {}
            }
        }
        let (kind, metric_type) = match data {
            metric::GAUGE => (Kind::Gauge, MetricType::Gauge),
            metric::SUM if is_monotonic => (Kind::Counter, MetricType::Counter),
            metric::SUM => (Kind::Other, MetricType::Gauge),
            metric::SUMMARY => (Kind::Other, MetricType::Summary),
            _ => (Kind::Other, MetricType::Histogram),
        };
        let is_delta = matches!(
            data,
            metric::SUM | metric::HISTOGRAM | metric::EXPONENTIAL_HISTOGRAM
        ) && temporality == temporality::DELTA;
        let family = metric_name(name, unit, kind, suffixes);
        let fault = match &family {
            None => Some("nothing is left of a metric's name"),
            _ if is_delta && data == metric::SUM && !is_monotonic => {
                Some("deltas of a sum that may fall can't be added up: nobody knows where it began")
            }
            _ if matches!(
                data,
                metric::SUM | metric::HISTOGRAM | metric::EXPONENTIAL_HISTOGRAM
            ) && !is_delta
                && temporality != temporality::CUMULATIVE =>
            {
                Some("a metric has no temporality")
            }
            _ => None,
        };
        let family = family.as_deref().unwrap_or_default();
        let has_parts = matches!(data, metric::HISTOGRAM | metric::SUMMARY);
        let part = |suffix| {
            if has_parts {
                format!("{family}{suffix}")
            } else {
                String::new()
            }
        };
        let metric = Metric {
            data,
            family,
            parts: ["_sum", "_count", "_bucket"].map(part),
            kind,
            is_delta,
        };
        let before = self.out.samples.len();
        for point in all(points, metric_data::DATA_POINTS) {
            let done = fault.map_or_else(|| self.point(&metric, point, layout), Err);
            if let Err(reason) = done {
                self.out.dropped += 1;
                if self.out.reason.is_empty() {
                    self.out.reason = reason;
                }
            }
        }
        if self.out.samples.len() > before {
            let (family, help, unit) = (metric.family.to_owned(), help.to_owned(), unit_name(unit));
            self.out.samples.add_metadata(Metadata {
                family,
                help,
                unit,
                metric_type,
                is_internal: false,
            });
        }
    }

    fn point<'m>(
        &mut self,
        metric: &Metric<'_>,
        bytes: &'m [u8],
        layout: &mut Layout<'m>,
    ) -> Result<(), &'static str> {
        let (attributes_at, exemplars_at, flags_at) = match metric.data {
            metric::HISTOGRAM => (
                histogram_point::ATTRIBUTES,
                histogram_point::EXEMPLARS,
                histogram_point::FLAGS,
            ),
            metric::EXPONENTIAL_HISTOGRAM => (
                exponential_point::ATTRIBUTES,
                exponential_point::EXEMPLARS,
                exponential_point::FLAGS,
            ),
            // A summary has its attributes and flags in the same fields.
            _ => (
                number_point::ATTRIBUTES,
                number_point::EXEMPLARS,
                number_point::FLAGS,
            ),
        };
        let (mut time_ns, mut value, mut is_stale, mut has_exemplars) = (0, None, false, false);
        let mut start_ns = 0;
        layout.begin();
        for (number, field) in fields(bytes) {
            match field {
                Field::Fixed64(time) if number == data_point::START_TIME_UNIX_NANO => {
                    start_ns = time
                }
                Field::Fixed64(time) if number == data_point::TIME_UNIX_NANO => time_ns = time,
                Field::Fixed64(bits) if number == number_point::AS_DOUBLE => {
                    value = Some(f64::from_bits(bits))
                }
                Field::Fixed64(bits) if number == number_point::AS_INT => {
                    value = Some(bits as i64 as f64)
                }
                Field::Varint(flags) if number == flags_at => {
                    is_stale = flags & data_point_flags::NO_RECORDED_VALUE != 0
                }
                Field::Bytes(pair) if number == attributes_at => layout.add(pair),
                Field::Bytes(_) if number == exemplars_at => has_exemplars = true,
                _ => {}
            }
        }
        if time_ns == 0 {
            return Err("a point has no time");
        }
        has_exemplars &= !is_stale
            && (metric.kind == Kind::Counter
                || matches!(
                    metric.data,
                    metric::HISTOGRAM | metric::EXPONENTIAL_HISTOGRAM
                ));
        let exemplars = if has_exemplars {
            exemplars(bytes, exemplars_at)
        } else {
            Vec::new()
        };
        let mut labels = layout.labels();
        let stream = metric.is_delta.then(|| {
            let mut hasher = DefaultHasher::new();
            (metric.family, &labels).hash(&mut hasher);
            hasher.finish()
        });
        let deltas = self.deltas;
        if let Some(writer) = stream.and_then(|key| deltas.label(&self.out.additions, key, time_ns))
        {
            add_label(&mut labels, WRITER_LABEL, writer);
        }
        let point = Point {
            bytes,
            labels: &labels,
            stream,
            start_ns,
            time_ns,
            value,
            is_stale,
            exemplars,
        };
        match metric.data {
            metric::HISTOGRAM => self.explicit(metric, point)?,
            metric::EXPONENTIAL_HISTOGRAM => self.exponential(metric, point)?,
            metric::SUMMARY => self.summary(metric, &point)?,
            _ => self.number(metric, point)?,
        }
        self.latest_ms = self.latest_ms.max(milliseconds(time_ns));
        Ok(())
    }

    fn number(&mut self, metric: &Metric<'_>, point: Point<'_>) -> Result<(), &'static str> {
        let value = if point.is_stale {
            Some(STALE_NAN)
        } else {
            point.value
        };
        let mut value = value.ok_or("a point has no value")?;
        self.room(1, point.labels)?;
        if let Some(Total::Sum(total)) = self.total(metric, &point, || Total::Sum(value))? {
            value = total;
        }
        self.push(&point, metric.family, None, value);
        self.add(point.exemplars, None);
        Ok(())
    }

    fn explicit(&mut self, metric: &Metric<'_>, point: Point<'_>) -> Result<(), &'static str> {
        let mut histogram = Explicit::read(point.bytes)?;
        self.room(histogram.bounds.len() + 3, point.labels)?;
        if let Some(Total::Explicit(total)) =
            self.total(metric, &point, || Total::Explicit(histogram.clone()))?
        {
            histogram = total;
        }
        self.push_explicit(metric, point, &histogram);
        Ok(())
    }

    fn push_explicit(&mut self, metric: &Metric<'_>, mut point: Point<'_>, histogram: &Explicit) {
        if self.has_custom_buckets && point.is_stale {
            return self.push(&point, metric.family, None, STALE_NAN);
        }
        // Counts that contradict each other have no native form, and become the classic series.
        if self.has_custom_buckets
            && let Some(native) = histogram.native()
        {
            self.push(&point, metric.family, None, native.sum);
            return self.add(point.exemplars, Some(native));
        }
        let value = |value: f64| if point.is_stale { STALE_NAN } else { value };
        let [sum, count, bucket] = &metric.parts;
        if let Some(total) = histogram.sum {
            self.push(&point, sum, None, value(total));
        }
        self.push(&point, count, None, value(histogram.count as f64));
        let (mut below, mut exemplars) = (0_u64, std::mem::take(&mut point.exemplars));
        let mut texts = std::mem::take(&mut self.bounds);
        let bounds = histogram
            .bounds
            .iter()
            .filter(|bound| **bound < f64::INFINITY);
        for ((bound, text), count) in bounds
            .zip(texts.of(&histogram.bounds))
            .zip(&histogram.counts)
        {
            below = below.saturating_add(*count);
            self.push(&point, bucket, Some(("le", text)), value(below as f64));
            let above =
                exemplars.split_off(exemplars.partition_point(|exemplar| exemplar.value <= *bound));
            self.add(std::mem::replace(&mut exemplars, above), None);
        }
        self.bounds = texts;
        self.push(
            &point,
            bucket,
            Some(("le", "+Inf")),
            value(histogram.count as f64),
        );
        self.add(exemplars, None);
    }

    fn exponential(&mut self, metric: &Metric<'_>, point: Point<'_>) -> Result<(), &'static str> {
        let histogram = Exponential::read(point.bytes);
        self.room(1, point.labels)?;
        if point.is_stale {
            self.total(metric, &point, || {
                unreachable!("nothing is added to what ends")
            })?;
            // The end of a native histogram is marked with a plain sample, too.
            self.push(&point, metric.family, None, STALE_NAN);
            return Ok(());
        }
        let mut native = histogram.native()?;
        if let Some(Total::Exponential(total)) =
            self.total(metric, &point, || Total::Exponential(histogram))?
        {
            native = total.native()?;
        }
        self.push(&point, metric.family, None, native.sum);
        self.add(point.exemplars, Some(native));
        Ok(())
    }

    fn summary(&mut self, metric: &Metric<'_>, point: &Point<'_>) -> Result<(), &'static str> {
        let (mut count, mut sum) = (0, 0.0);
        for (number, field) in fields(point.bytes) {
            match (number, field) {
                (data_point::COUNT, Field::Fixed64(value)) => count = value,
                (data_point::SUM, Field::Fixed64(bits)) => sum = f64::from_bits(bits),
                _ => {}
            }
        }
        self.room(
            all(point.bytes, summary_point::QUANTILE_VALUES).count() + 2,
            point.labels,
        )?;
        let value = |value: f64| if point.is_stale { STALE_NAN } else { value };
        self.push(point, &metric.parts[0], None, value(sum));
        self.push(point, &metric.parts[1], None, value(count as f64));
        for quantile in all(point.bytes, summary_point::QUANTILE_VALUES) {
            let mut pair = [0.0; 2];
            for (number, field) in fields(quantile) {
                match (number, field) {
                    (value_at_quantile::QUANTILE, Field::Fixed64(bits)) => {
                        pair[0] = f64::from_bits(bits)
                    }
                    (value_at_quantile::VALUE, Field::Fixed64(bits)) => {
                        pair[1] = f64::from_bits(bits)
                    }
                    _ => {}
                }
            }
            self.push(
                point,
                metric.family,
                Some(("quantile", &pair[0].to_string())),
                value(pair[1]),
            );
        }
        Ok(())
    }

    /// Adds a delta to its stream and returns the new total. Returns `None` if the metric is not a
    /// delta, or if the stream ends.
    fn total(
        &mut self,
        metric: &Metric<'_>,
        point: &Point<'_>,
        delta: impl FnOnce() -> Total,
    ) -> Result<Option<Total>, &'static str> {
        let Some(key) = point.stream else {
            return Ok(None);
        };
        let additions = &mut self.out.additions;
        if point.is_stale {
            Deltas::end(additions, key);
            return Ok(None);
        }
        let place = (key, point.start_ns..point.time_ns);
        let (total, zero_ns) =
            self.deltas
                .add(additions, place, delta(), (self.writer, self.now))?;
        if let Some(zero_ns) = zero_ns {
            self.push_zero(metric, point, &total, zero_ns);
        }
        Ok(Some(total))
    }

    /// Adds samples with the value zero at this time. Readers then count the first delta,
    /// whatever an earlier total has left in the series.
    fn push_zero(&mut self, metric: &Metric<'_>, point: &Point<'_>, total: &Total, time_ns: u64) {
        let point = Point {
            time_ns,
            exemplars: Vec::new(),
            ..*point
        };
        match total.zero() {
            Total::Sum(zero) => self.push(&point, metric.family, None, zero),
            Total::Explicit(zero) => self.push_explicit(metric, point, &zero),
            Total::Exponential(zero) => {
                if let Ok(native) = zero.native() {
                    self.push(&point, metric.family, None, native.sum);
                    self.add(Vec::new(), Some(native));
                }
            }
        }
    }

    /// Reserves memory for this number of series with these labels, or returns an error if the
    /// limit is reached.
    fn room(&mut self, series: usize, labels: &[Label<'_>]) -> Result<(), &'static str> {
        /// The size of a series without its labels: name, `le`, time and value.
        const BESIDE: usize = 100;
        let one: usize = labels
            .iter()
            .map(|(name, value)| name.len() + value.len() + 8)
            .sum();
        let bytes = self
            .bytes
            .saturating_add(series.saturating_mul(one + BESIDE));
        if bytes > BYTES_MAX {
            return Err(
                "the message becomes too many series with too long labels: send smaller ones",
            );
        }
        self.bytes = bytes;
        Ok(())
    }

    fn info(&mut self, name: &str, help: &str, labels: &[Label<'_>]) {
        let time_ns = self.latest_ms as u64 * 1_000_000;
        let (value, is_stale, exemplars) = (None, false, Vec::new());
        let point = Point {
            bytes: &[],
            labels,
            stream: None,
            start_ns: 0,
            time_ns,
            value,
            is_stale,
            exemplars,
        };
        self.push(&point, name, None, 1.0);
        let (family, help, metric_type) = (name.to_owned(), help.to_owned(), MetricType::Gauge);
        self.out.samples.add_metadata(Metadata {
            family,
            help,
            unit: String::new(),
            metric_type,
            is_internal: false,
        });
    }

    /// Adds a sample of the point. The name of the additional label `more` must sort after
    /// `__name__`; `more` replaces a label of the point with the same name.
    fn push(&mut self, point: &Point<'_>, name: &str, more: Option<(&str, &str)>, value: f64) {
        let labels = point.labels;
        let place = |wanted: &str| labels.partition_point(|(name, _)| **name < *wanted);
        let name_at = place("__name__");
        let more_at = more.map_or(labels.len(), |(name, _)| place(name));
        let part = |range: std::ops::Range<usize>| {
            let own = labels[range]
                .iter()
                .map(|(name, value)| (&**name, &**value));
            own.filter(move |(name, _)| more.is_none_or(|(more, _)| more != *name))
        };
        let pairs = part(0..name_at)
            .chain([("__name__", name)])
            .chain(part(name_at..more_at));
        let pairs = pairs.chain(more).chain(part(more_at..labels.len()));
        self.out
            .samples
            .push(pairs, milliseconds(point.time_ns), value);
    }

    /// Adds exemplars and a histogram to the last sample.
    fn add(&mut self, mut exemplars: Vec<Exemplar>, histogram: Option<NativeHistogram>) {
        if !exemplars.is_empty() || histogram.is_some() {
            exemplars.sort_by_key(|exemplar| exemplar.timestamp_ms);
            self.out.samples.add_extras(Extras {
                histogram,
                exemplars,
            });
        }
    }
}

impl Explicit {
    /// Reads a data point. An error is the reason why it is no histogram.
    fn read(point: &[u8]) -> Result<Self, &'static str> {
        let mut histogram = Explicit::default();
        for (number, field) in fields(point) {
            match (number, field) {
                (data_point::COUNT, Field::Fixed64(count)) => histogram.count = count,
                (data_point::SUM, Field::Fixed64(bits)) => {
                    histogram.sum = Some(f64::from_bits(bits))
                }
                (histogram_point::BUCKET_COUNTS, field) => {
                    fixed64s(field, |count| histogram.counts.push(count))
                }
                (histogram_point::EXPLICIT_BOUNDS, field) => {
                    fixed64s(field, |bits| histogram.bounds.push(f64::from_bits(bits)))
                }
                _ => {}
            }
        }
        let buckets = histogram.bounds.len() + 1;
        if histogram.counts.len() != buckets && !(histogram.counts.is_empty() && buckets == 1) {
            return Err("the buckets of a histogram are not one more than its bounds");
        }
        if !histogram.bounds.is_sorted_by(|one, other| one < other)
            || histogram.bounds.first().is_some_and(|it| it.is_nan())
        {
            return Err("the bounds of a histogram do not grow");
        }
        Ok(histogram)
    }
}

impl Exponential {
    /// Reads a data point.
    fn read(point: &[u8]) -> Self {
        let mut histogram = Exponential::default();
        for (number, field) in fields(point) {
            match (number, field) {
                (data_point::COUNT, Field::Fixed64(count)) => histogram.count = count,
                (data_point::SUM, Field::Fixed64(bits)) => {
                    histogram.sum = Some(f64::from_bits(bits))
                }
                (exponential_point::SCALE, Field::Varint(scale)) => {
                    histogram.scale = unzigzag(scale)
                }
                (exponential_point::ZERO_COUNT, Field::Fixed64(count)) => {
                    histogram.zero_count = count
                }
                (exponential_point::POSITIVE, Field::Bytes(inside)) => {
                    histogram.buckets[0] = Buckets::read(inside)
                }
                (exponential_point::NEGATIVE, Field::Bytes(inside)) => {
                    histogram.buckets[1] = Buckets::read(inside)
                }
                (exponential_point::ZERO_THRESHOLD, Field::Fixed64(bits)) => {
                    histogram.zero_threshold = f64::from_bits(bits)
                }
                _ => {}
            }
        }
        histogram
    }

    /// Returns the histogram if its buckets can be added to others.
    fn checked(self) -> Result<Self, &'static str> {
        self.native().map(|_| self)
    }
}

fn milliseconds(time_ns: u64) -> i64 {
    (time_ns / 1_000_000) as i64
}

fn fixed64s(field: Field<'_>, mut each: impl FnMut(u64)) {
    match field {
        Field::Fixed64(one) => each(one),
        Field::Bytes(packed) => packed
            .as_chunks::<8>()
            .0
            .iter()
            .for_each(|one| each(u64::from_le_bytes(*one))),
        _ => {}
    }
}

#[cfg(test)]
mod tests;
