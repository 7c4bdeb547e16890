//! The protobuf messages that endpoints receive.
//!
//! The field numbers come from `prompb/remote.proto` and `prompb/types.proto` of Prometheus, and
//! from `push.proto` (`logproto`) of Loki. The messages are written independently of the encoders,
//! so that a test compares two implementations of the specification.

/// Prometheus `prometheus.WriteRequest`, remote-write 1.0.
#[derive(Clone, PartialEq, prost::Message)]
pub struct WriteRequest {
    /// The series, each with its samples.
    #[prost(message, repeated, tag = "1")]
    pub timeseries: Vec<TimeSeries>,
    /// The metadata of metric families.
    #[prost(message, repeated, tag = "3")]
    pub metadata: Vec<MetricMetadata>,
}

/// Prometheus `io.prometheus.write.v2.Request`, remote-write 2.0.
#[derive(Clone, PartialEq, prost::Message)]
pub struct WriteRequest2 {
    /// The table of all texts; the first one is empty.
    #[prost(string, repeated, tag = "4")]
    pub symbols: Vec<String>,
    /// The series, each with its samples.
    #[prost(message, repeated, tag = "5")]
    pub timeseries: Vec<TimeSeries2>,
}

/// Prometheus `io.prometheus.write.v2.TimeSeries`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct TimeSeries2 {
    /// The labels as name, value, name, value: indexes into the table of symbols.
    #[prost(uint32, repeated, tag = "1")]
    pub labels_refs: Vec<u32>,
    /// The samples, sorted by time.
    #[prost(message, repeated, tag = "2")]
    pub samples: Vec<Sample>,
    /// The native histograms. A series has either these or samples.
    #[prost(message, repeated, tag = "3")]
    pub histograms: Vec<Histogram>,
    /// Exemplars of the series.
    #[prost(message, repeated, tag = "4")]
    pub exemplars: Vec<Exemplar2>,
    /// The metadata of the series' metric family.
    #[prost(message, optional, tag = "5")]
    pub metadata: Option<Metadata2>,
    /// The creation time in milliseconds since the Unix epoch; 0 means unknown.
    #[prost(int64, tag = "6")]
    pub created_timestamp: i64,
}

/// Prometheus `io.prometheus.write.v2.Exemplar`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Exemplar2 {
    /// The labels that identify the observation, such as a trace ID, as indexes into the table of
    /// symbols.
    #[prost(uint32, repeated, tag = "1")]
    pub labels_refs: Vec<u32>,
    /// The observed value.
    #[prost(double, tag = "2")]
    pub value: f64,
    /// The time in milliseconds since the Unix epoch.
    #[prost(int64, tag = "3")]
    pub timestamp: i64,
}

/// Prometheus `io.prometheus.write.v2.Metadata`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Metadata2 {
    /// The type of the metric.
    #[prost(int32, tag = "1")]
    pub r#type: i32,
    /// The help text, as an index into the table of symbols.
    #[prost(uint32, tag = "3")]
    pub help_ref: u32,
    /// The unit of the values, as an index into the table of symbols.
    #[prost(uint32, tag = "4")]
    pub unit_ref: u32,
}

impl WriteRequest2 {
    /// Replaces the references by texts, which gives a request as in version 1.0, without metadata.
    /// `Err` names a rule that the request breaks.
    pub fn resolved(&self) -> Result<WriteRequest, String> {
        if self.symbols.first().is_none_or(|first| !first.is_empty()) {
            return Err("the first symbol is not the empty text".to_owned());
        }
        let text = |reference: &u32| {
            let text = self.symbols.get(*reference as usize);
            text.cloned()
                .ok_or_else(|| format!("there is no symbol {reference}"))
        };
        let labels = |references: &[u32]| -> Result<Vec<Label>, String> {
            let pairs = references.chunks(2).map(|pair| match pair {
                [name, value] => Ok(Label {
                    name: text(name)?,
                    value: text(value)?,
                }),
                _ => Err("a label has no value".to_owned()),
            });
            pairs.collect()
        };
        let series = self.timeseries.iter().map(|series| {
            if let Some(metadata) = &series.metadata {
                text(&metadata.help_ref)?;
                text(&metadata.unit_ref)?;
            }
            let exemplars = series.exemplars.iter().map(|exemplar| {
                let Exemplar2 {
                    labels_refs,
                    value,
                    timestamp,
                } = exemplar;
                Ok(Exemplar {
                    labels: labels(labels_refs)?,
                    value: *value,
                    timestamp: *timestamp,
                })
            });
            Ok(TimeSeries {
                labels: labels(&series.labels_refs)?,
                samples: series.samples.clone(),
                exemplars: exemplars.collect::<Result<_, String>>()?,
                histograms: series.histograms.clone(),
            })
        });
        Ok(WriteRequest {
            timeseries: series.collect::<Result<_, String>>()?,
            metadata: Vec::new(),
        })
    }
}

/// Prometheus `prometheus.TimeSeries`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct TimeSeries {
    /// The labels, sorted by name.
    #[prost(message, repeated, tag = "1")]
    pub labels: Vec<Label>,
    /// The samples, sorted by time.
    #[prost(message, repeated, tag = "2")]
    pub samples: Vec<Sample>,
    /// Exemplars of the series.
    #[prost(message, repeated, tag = "3")]
    pub exemplars: Vec<Exemplar>,
    /// The native histograms. A series has either these or samples.
    #[prost(message, repeated, tag = "4")]
    pub histograms: Vec<Histogram>,
}

/// Prometheus `prometheus.Exemplar`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Exemplar {
    /// The labels that identify the observation, such as a trace ID.
    #[prost(message, repeated, tag = "1")]
    pub labels: Vec<Label>,
    /// The observed value.
    #[prost(double, tag = "2")]
    pub value: f64,
    /// The time in milliseconds since the Unix epoch.
    #[prost(int64, tag = "3")]
    pub timestamp: i64,
}

/// Prometheus `prometheus.Histogram`. Each `oneof` is written as two optional fields, which are
/// encoded in the same way.
#[derive(Clone, PartialEq, prost::Message)]
#[expect(missing_docs, reason = "the names are those of the specification")]
pub struct Histogram {
    #[prost(uint64, optional, tag = "1")]
    pub count_int: Option<u64>,
    #[prost(double, optional, tag = "2")]
    pub count_float: Option<f64>,
    #[prost(double, tag = "3")]
    pub sum: f64,
    #[prost(sint32, tag = "4")]
    pub schema: i32,
    #[prost(double, tag = "5")]
    pub zero_threshold: f64,
    #[prost(uint64, optional, tag = "6")]
    pub zero_count_int: Option<u64>,
    #[prost(double, optional, tag = "7")]
    pub zero_count_float: Option<f64>,
    #[prost(message, repeated, tag = "8")]
    pub negative_spans: Vec<BucketSpan>,
    #[prost(sint64, repeated, tag = "9")]
    pub negative_deltas: Vec<i64>,
    #[prost(double, repeated, tag = "10")]
    pub negative_counts: Vec<f64>,
    #[prost(message, repeated, tag = "11")]
    pub positive_spans: Vec<BucketSpan>,
    #[prost(sint64, repeated, tag = "12")]
    pub positive_deltas: Vec<i64>,
    #[prost(double, repeated, tag = "13")]
    pub positive_counts: Vec<f64>,
    #[prost(int32, tag = "14")]
    pub reset_hint: i32,
    #[prost(int64, tag = "15")]
    pub timestamp: i64,
    #[prost(double, repeated, tag = "16")]
    pub custom_values: Vec<f64>,
}

/// Prometheus `prometheus.BucketSpan`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct BucketSpan {
    /// Number of buckets left out before this span.
    #[prost(sint32, tag = "1")]
    pub offset: i32,
    /// Number of buckets in this span.
    #[prost(uint32, tag = "2")]
    pub length: u32,
}

/// Prometheus `prometheus.MetricMetadata`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct MetricMetadata {
    /// The type of the metric.
    #[prost(int32, tag = "1")]
    pub r#type: i32,
    /// The name of the metric family.
    #[prost(string, tag = "2")]
    pub metric_family_name: String,
    /// The help text.
    #[prost(string, tag = "4")]
    pub help: String,
    /// The unit of the values.
    #[prost(string, tag = "5")]
    pub unit: String,
}

/// Prometheus `prometheus.Label`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Label {
    /// The name of the label.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The value of the label.
    #[prost(string, tag = "2")]
    pub value: String,
}

/// Prometheus `prometheus.Sample`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Sample {
    /// The value. Tests compare its exact bits.
    #[prost(double, tag = "1")]
    pub value: f64,
    /// The time in milliseconds since the Unix epoch.
    #[prost(int64, tag = "2")]
    pub timestamp: i64,
}

/// Loki `logproto.PushRequest`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PushRequest {
    /// The streams, each with its lines.
    #[prost(message, repeated, tag = "1")]
    pub streams: Vec<StreamAdapter>,
}

/// Loki `logproto.StreamAdapter`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct StreamAdapter {
    /// The labels in the syntax of a query: `{a="b", c="d"}`.
    #[prost(string, tag = "1")]
    pub labels: String,
    /// The entries, sorted by time.
    #[prost(message, repeated, tag = "2")]
    pub entries: Vec<EntryAdapter>,
    /// The hash of the labels, which the server computes.
    #[prost(uint64, tag = "3")]
    pub hash: u64,
}

/// Loki `logproto.EntryAdapter`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct EntryAdapter {
    /// The time of the line.
    #[prost(message, optional, tag = "1")]
    pub timestamp: Option<Timestamp>,
    /// The text of the line.
    #[prost(string, tag = "2")]
    pub line: String,
    /// The metadata of this line only.
    #[prost(message, repeated, tag = "3")]
    pub structured_metadata: Vec<LabelPairAdapter>,
}

/// Loki `logproto.LabelPairAdapter`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct LabelPairAdapter {
    /// The name of the label.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The value of the label.
    #[prost(string, tag = "2")]
    pub value: String,
}

/// `google.protobuf.Timestamp`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Timestamp {
    /// The seconds since the Unix epoch.
    #[prost(int64, tag = "1")]
    pub seconds: i64,
    /// The nanoseconds after the second: 0 to 999 999 999.
    #[prost(int32, tag = "2")]
    pub nanos: i32,
}
