//! The in-memory model: the data that components exchange.
//!
//! | file | purpose |
//! | --- | --- |
//! | `labels.rs` | a label set in one packed, sorted allocation |
//! | `samples.rs` | a batch of samples: one scrape of one target, with exemplars if there are any |
//! | `lane.rs` | the lanes of series that move between the members of a cluster |
//! | `lanes.rs` | a value for each target that sends batches |
//! | `known_series.rs` | samples whose series are known from an earlier batch |
//! | `partition.rs` | some of these series as groups of their own |
//! | `native_histogram.rs` | a sample that is a whole histogram |
//! | `metadata.rs` | type, help and unit of a family of metrics |
//! | `logs.rs` | a batch of log lines, grouped by stream |
//! | `profiles.rs` | a batch of profiles |
//! | `request_headers.rs` | the headers of the request that has brought a message |
//! | `otlp.rs` | an OTLP message as it was received |
//! | `work.rs` | spans of the agent's own work, for traces |
//! | `metrics.rs` | the agent's own metrics, collected on request |
//! | `definition.rs` | the macros that define these metrics |
//!
//! Invariant: this module uses no wire formats, no files and no async runtime.

mod definition;
mod known_series;
mod labels;
mod lane;
mod lanes;
mod logs;
mod metadata;
mod metrics;
mod native_histogram;
mod otlp;
mod partition;
mod profiles;
mod request_headers;
mod samples;
mod work;

pub use crate::{metrics, write_metrics};
pub use definition::{LabelValues, Metric, MetricValue};
pub use known_series::{ByGroup, KnownSamples, Place, ReadParts, ReadSeries, SeriesId};
pub use labels::{LabelName, Labels, LabelsRef};
pub use lane::{is_pushed_lane, pushed_lane, salted_lane};
pub use lane::{is_shared_lane, lane_key, shared_lane};
pub use lanes::Lanes;
pub use logs::{LogBatch, LogEntry, LogStream, Origin, TENANT_LABEL};
pub use metadata::{Metadata, MetricType};
pub use metrics::{Collect, Histogram, Page};
pub use native_histogram::{
    CUSTOM_BUCKETS_SCHEMA, HistogramCounts, NativeHistogram, ResetHint, Span,
};
pub use otlp::{Dropped, OtlpBatch, Signal};
pub use partition::Partition;
pub use profiles::{Profile, ProfileBatch, ProfileContent};
pub use request_headers::RequestHeaders;
pub use samples::AHEAD_MS_MAX;
pub use samples::{Exemplar, Extras, STALE_NAN, Sample, SampleBatch};
pub use work::{Work, WorkDone, note_work, random, take_work};
