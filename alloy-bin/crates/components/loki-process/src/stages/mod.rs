//! The pipelines of `loki.process`: they process batches of lines with the same stages as Promtail
//! and Alloy.
//!
//! | file | content |
//! | --- | --- |
//! | `pipeline.rs`, `run.rs` | the list of stages, and the processing of a batch |
//! | `census.rs` | the names of the stages, and the lines that each has taken and dropped |
//! | `trace.rs` | the effect of each stage on each line |
//! | `line.rs` | the state of a line: text, time, labels, and extracted values |
//! | `label_sets.rs` | label sets that are created once for all lines of a batch that have them |
//! | `cri.rs`, `docker.rs` | the formats of container runtimes, without a copy of the text |
//! | `json.rs`, `logfmt.rs`, `regex.rs`, `pattern.rs` | text -> extracted values |
//! | `groups.rs` | regular expressions whose groups may have the same name |
//! | `group_search.rs` | the groups of an expression that begins or ends with `.*` |
//! | `json_node.rs` | a JSON value whose texts are slices of the line |
//! | `searches.rs` | the things that each stage looks for in a line, and the counts of the results |
//! | `geoip.rs` | an address -> its place and network |
//! | `jmespath.rs` | the functions of JMESPath expressions |
//! | `timestamp.rs` | extracted text -> the line's time |
//! | `carried.rs` | the state of a stream between two batches |
//! | `equal_times.rs` | separates lines with the same time |
//! | `labels.rs` | extracted values -> labels, metadata, tenant |
//! | `replace.rs`, `template.rs`, `pack.rs` | extracted values -> text |
//! | `truncate.rs`, `decolorize.rs`, `luhn.rs` | parts of the text are removed |
//! | `edit.rs` | applies the stages that change a line by itself |
//! | `metrics.rs` | lines -> the agent's own metrics |
//! | `selector.rs` | LogQL stream selectors and line filters |
//! | `drop.rs`, `limit.rs`, `sampling.rs` | the lines that are dropped or delayed |
//! | `join.rs` | several lines -> one |
//! | `split_json.rs` | one line -> several |
//!
//! The result for a stream does not depend on how its lines are cut into batches. Lines are joined
//! within one batch: if the last lines may continue, the pipeline reports them, and the source offers
//! them again together with the next ones (docs/decisions/0010). Times, and the first line of a very
//! long block, are carried from batch to batch. After a restart, sources restore them by showing the
//! lines before their first batch (`Pipeline::remember`). Only `limit` depends on when lines are read.
//!
//! Invariant: the stages use no runtime, no file and no clock: the batch contains the time at which
//! it was accepted.

mod carried;
pub(crate) mod census;
mod cri;
mod decolorize;
mod docker;
mod drop;
mod edit;
mod equal_times;
mod geoip;
mod group_search;
mod groups;
mod jmespath;
mod join;
mod json;
mod json_node;
mod label_sets;
mod labels;
mod limit;
mod line;
mod logfmt;
mod luhn;
mod metrics;
mod pack;
mod pattern;
mod pipeline;
mod regex;
mod replace;
mod run;
mod sampling;
pub(crate) mod searches;
mod selector;
mod split_json;
mod template;
mod timestamp;
pub(crate) mod trace;
mod truncate;

pub use cri::Cri;
pub use drop::Drop;
pub use geoip::{GeoDatabase, GeoIp, GeoKind};
pub use join::Multiline;
pub use json::Json;
pub use labels::{LabelSource, Mapping, label_name};
pub use limit::Limit;
pub use logfmt::Logfmt;
pub use luhn::Luhn;
pub use metrics::{CounterAction, GaugeAction, Measure, Measured, Metric, SERIES_MAX, Series};
pub use pack::Pack;
pub use pattern::Pattern;
pub use pipeline::{Match, Misread, Outcome, Pipeline, Stage, Tenant};
pub use regex::Regex;
pub use replace::Replace;
pub use sampling::Sampling;
pub use selector::Selector;
pub use template::Template;
pub use timestamp::{OnDuplicate, OnFailure, Timestamp};
pub use truncate::{CutPlace, CutRule};

#[cfg(test)]
mod tests;
