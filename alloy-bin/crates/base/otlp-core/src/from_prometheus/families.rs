//! Names of series -> families of metrics and their types.

use std::collections::HashMap;

use super::super::attributes::AnyValue;
use super::super::build::{MetricKind, NewMetric};
use super::points::Point;
use alloy_formats::telemetry::{CUSTOM_BUCKETS_SCHEMA, Metadata, MetricType, STALE_NAN, Sample};

/// The type that the data points of a family have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Shape {
    Gauge,
    Sum { is_monotonic: bool },
    Histogram,
    Exponential,
    Summary,
}

/// The part of a data point that a sample contains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Value,
    /// A bucket or a quantile.
    Part,
    Sum,
    Count,
    /// The time from which on a counter counts, in seconds.
    Created,
}

/// The metadata of a batch, by family.
pub(super) struct FamilyMetadata<'b>(HashMap<&'b str, &'b Metadata>);

/// The family to which a sample belongs.
pub(super) struct SampleFamily<'b> {
    pub(super) name: &'b str,
    pub(super) shape: Shape,
    pub(super) role: Role,
    metadata: Option<&'b Metadata>,
}

/// The series that a scrape adds, with their descriptions and units.
const OWN: [(&str, &str, &str); 5] = [
    ("up", "1 if the target could be scraped, otherwise 0", ""),
    (
        "scrape_duration_seconds",
        "Time from the request until the page was read",
        "s",
    ),
    ("scrape_samples_scraped", "Samples on the target's page", ""),
    (
        "scrape_series_added",
        "Series that the previous scrape did not have",
        "",
    ),
    (
        "scrape_samples_post_metric_relabeling",
        "Samples that the relabeling rules of the scrape have kept",
        "",
    ),
];

impl<'b> FamilyMetadata<'b> {
    pub(super) fn of(metadata: &'b [Metadata]) -> Self {
        FamilyMetadata(
            metadata
                .iter()
                .map(|metadata| (metadata.family.as_str(), metadata))
                .collect(),
        )
    }

    /// Returns the family of a sample with this name.
    pub(super) fn family(&self, name: &'b str, sample: &Sample<'_>) -> SampleFamily<'b> {
        use Role::{Count, Created, Part, Sum, Value};
        let own = self.0.get(name).copied();
        if let Some(histogram) = sample.histogram() {
            let is_custom = histogram.schema == CUSTOM_BUCKETS_SCHEMA;
            let shape = if is_custom {
                Shape::Histogram
            } else {
                Shape::Exponential
            };
            return SampleFamily {
                name,
                shape,
                role: Value,
                metadata: own,
            };
        }
        let plain = |name, metadata: Option<&'b Metadata>| {
            let shape = match metadata.map(|metadata| metadata.metric_type) {
                Some(MetricType::Counter) => Shape::Sum { is_monotonic: true },
                Some(MetricType::Info | MetricType::StateSet) => Shape::Sum {
                    is_monotonic: false,
                },
                _ => Shape::Gauge,
            };
            SampleFamily {
                name,
                shape,
                role: Value,
                metadata,
            }
        };
        if let Some(metadata) = own {
            return match metadata.metric_type {
                MetricType::Summary => SampleFamily {
                    name,
                    shape: Shape::Summary,
                    role: Part,
                    metadata: own,
                },
                // The end of a native histogram is marked with a plain sample.
                MetricType::Histogram if sample.value.to_bits() == STALE_NAN.to_bits() => {
                    SampleFamily {
                        name,
                        shape: Shape::Exponential,
                        role: Value,
                        metadata: own,
                    }
                }
                _ => plain(name, own),
            };
        }
        for (suffix, role) in [
            ("_bucket", Part),
            ("_sum", Sum),
            ("_count", Count),
            ("_created", Created),
            ("_total", Value),
            ("_info", Value),
        ] {
            let Some(family) = name.strip_suffix(suffix) else {
                continue;
            };
            let metadata = self.0.get(family).copied();
            return match (metadata.map(|metadata| metadata.metric_type), role) {
                (Some(MetricType::Histogram), Part | Sum | Count | Created) => SampleFamily {
                    name: family,
                    shape: Shape::Histogram,
                    role,
                    metadata,
                },
                (Some(MetricType::Summary), Sum | Count | Created) => SampleFamily {
                    name: family,
                    shape: Shape::Summary,
                    role,
                    metadata,
                },
                // A counter keeps the end of its name.
                (Some(MetricType::Counter), Value) => plain(name, metadata),
                (Some(MetricType::Info), Value) => plain(family, metadata),
                _ => plain(name, None),
            };
        }
        plain(name, None)
    }
}

impl<'b> SampleFamily<'b> {
    /// Returns true unless the sample lacks the bound that its role needs.
    pub(super) fn fits(&self, sample: &Sample<'_>) -> bool {
        self.role != Role::Part || self.shape.bound_of(sample).is_some()
    }

    /// Returns a family of its own for a sample with this name. Buckets, counts and sums are counters.
    pub(super) fn alone(&self, name: &'b str) -> SampleFamily<'b> {
        let shape = match (self.shape, self.role) {
            (Shape::Summary, Role::Part) | (_, Role::Value | Role::Created) => Shape::Gauge,
            _ => Shape::Sum { is_monotonic: true },
        };
        SampleFamily {
            name,
            shape,
            role: Role::Value,
            metadata: None,
        }
    }
}

impl Shape {
    /// Returns the upper bound of a bucket or a quantile, if it is valid.
    pub(super) fn bound_of(self, sample: &Sample<'_>) -> Option<f64> {
        let bound: f64 = sample.labels.get(self.bound())?.parse().ok()?;
        let is_valid = match self {
            Shape::Summary => (0.0..=1.0).contains(&bound),
            _ => !bound.is_nan(),
        };
        is_valid.then_some(bound)
    }

    /// Returns the label that distinguishes the parts of a data point, or an empty string.
    pub(super) fn bound(self) -> &'static str {
        match self {
            Shape::Histogram => "le",
            Shape::Summary => "quantile",
            Shape::Gauge | Shape::Sum { .. } | Shape::Exponential => "",
        }
    }

    fn kind(self) -> MetricKind {
        match self {
            Shape::Gauge => MetricKind::Gauge,
            Shape::Sum { is_monotonic } => MetricKind::Sum {
                is_monotonic,
                is_delta: false,
            },
            Shape::Histogram => MetricKind::Histogram { is_delta: false },
            Shape::Exponential => MetricKind::ExponentialHistogram { is_delta: false },
            Shape::Summary => MetricKind::Summary,
        }
    }
}

/// A family with its data points.
pub(super) struct Family<'b> {
    name: &'b str,
    shape: Shape,
    metadata: Option<&'b Metadata>,
    points: Vec<Point<'b>>,
    /// The places of the points, by their series and their times.
    places: HashMap<(u64, i64), usize>,
}

impl<'b> Family<'b> {
    pub(super) fn new(found: &SampleFamily<'b>) -> Self {
        let SampleFamily {
            name,
            shape,
            metadata,
            ..
        } = *found;
        Family {
            name,
            shape,
            metadata,
            points: Vec::new(),
            places: HashMap::new(),
        }
    }

    /// Returns the data point of a series at a time, or a new one.
    pub(super) fn point(
        &mut self,
        key: (u64, i64),
        new: impl FnOnce() -> Point<'b>,
    ) -> &mut Point<'b> {
        let place = *self.places.entry(key).or_insert_with(|| {
            self.points.push(new());
            self.points.len() - 1
        });
        &mut self.points[place]
    }

    /// Removes the points that lack an important part, and returns their samples.
    pub(super) fn take_incomplete(&mut self) -> Vec<Sample<'b>> {
        let incomplete = self.points.extract_if(.., |point| point.is_incomplete());
        // Only histograms and summaries are incomplete, and these get no further samples.
        incomplete.flat_map(Point::into_parts).collect()
    }

    /// Returns the metric if it has a complete data point.
    pub(super) fn finish(&self, dropped: &mut u64) -> Option<NewMetric<'_>> {
        let points: Vec<_> = self.points.iter().filter_map(Point::finish).collect();
        *dropped += (self.points.len() - points.len()) as u64;
        if points.is_empty() {
            return None;
        }
        let own = OWN.iter().find(|(name, ..)| *name == self.name);
        let (description, unit) = match (own, self.metadata) {
            (Some((_, description, unit)), _) => (*description, *unit),
            (None, Some(metadata)) => (metadata.help.as_str(), ucum(&metadata.unit)),
            (None, None) => ("", ""),
        };
        let type_name = match self.metadata.map(|metadata| metadata.metric_type) {
            _ if own.is_some() => "gauge",
            _ if matches!(self.shape, Shape::Histogram | Shape::Exponential) => "histogram",
            _ if self.shape == (Shape::Sum { is_monotonic: true }) => "counter",
            None | Some(MetricType::Unknown) => "unknown",
            Some(MetricType::Counter) => "counter",
            Some(MetricType::Gauge) => "gauge",
            Some(MetricType::Histogram) => "histogram",
            Some(MetricType::GaugeHistogram) => "gaugehistogram",
            Some(MetricType::Summary) => "summary",
            Some(MetricType::Info) => "info",
            Some(MetricType::StateSet) => "stateset",
        };
        let metadata = vec![("prometheus.type", AnyValue::text(type_name))];
        Some(NewMetric {
            name: self.name,
            description,
            unit,
            metadata,
            kind: self.shape.kind(),
            points,
        })
    }
}

/// The units of Prometheus in the notation of OpenTelemetry.
const UNITS: [(&str, &str); 26] = [
    ("days", "d"),
    ("hours", "h"),
    ("minutes", "min"),
    ("seconds", "s"),
    ("milliseconds", "ms"),
    ("microseconds", "us"),
    ("nanoseconds", "ns"),
    ("bytes", "By"),
    ("kibibytes", "KiBy"),
    ("mebibytes", "MiBy"),
    ("gibibytes", "GiBy"),
    ("tibibytes", "TiBy"),
    ("kilobytes", "KBy"),
    ("megabytes", "MBy"),
    ("gigabytes", "GBy"),
    ("terabytes", "TBy"),
    ("meters", "m"),
    ("volts", "V"),
    ("amperes", "A"),
    ("joules", "J"),
    ("watts", "W"),
    ("grams", "g"),
    ("celsius", "Cel"),
    ("hertz", "Hz"),
    ("ratio", "1"),
    ("percent", "%"),
];

fn ucum(unit: &str) -> &str {
    UNITS
        .iter()
        .find(|(name, _)| *name == unit)
        .map_or(unit, |(_, ucum)| ucum)
}
