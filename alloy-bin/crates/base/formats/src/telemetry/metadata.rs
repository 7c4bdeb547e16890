//! The metadata of a family of metrics.

/// Type, help and unit of a family.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Metadata {
    /// The name of the family. The family of `a_bucket`, `a_sum` and `a_count` is `a`.
    pub family: String,
    /// A human-readable description of the metric.
    pub help: String,
    /// The unit of the values.
    pub unit: String,
    /// The type of the metric.
    pub metric_type: MetricType,
    /// True if only the conversion to OTLP may use this, because nobody has asked remote write to send it.
    pub is_internal: bool,
}

/// The type of a metric. The numbers are those of remote write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum MetricType {
    /// The type is unknown.
    #[default]
    Unknown = 0,
    /// A value that only increases, or restarts at zero.
    Counter = 1,
    /// A value that can increase and decrease.
    Gauge = 2,
    /// Counts of observations in buckets.
    Histogram = 3,
    /// Counts in buckets that can decrease.
    GaugeHistogram = 4,
    /// Quantiles of observations.
    Summary = 5,
    /// Labels with information; the value is always 1.
    Info = 6,
    /// One of several possible states.
    StateSet = 7,
}
