//! The interface of components, and the services that the agent offers them.
//!
//! | file | content |
//! | --- | --- |
//! | `component.rs` | the trait `Component`, its `Context` and `Registration` |
//! | `consumer.rs` | the trait `Consumer`: how a batch passes from one component to the next |
//! | `fanout.rs` | the receivers of one `forward_to` |
//! | `branches.rs`, `attempt.rs` | all destinations take a batch, or none; what a refusal would cause |
//! | `arrivals.rs` | the items of a batch that are left after all filters |
//! | `one_writer.rs` | pushed data goes to the members that own its series |
//! | `writer_name.rs` | the name of this agent in the labels of its totals |
//! | `values.rs` | receivers as values of a configuration |
//! | `target.rs`, `targets.rs` | targets, and targets as values of a configuration |
//! | `target_list.rs` | a list of targets as an argument or an export |
//! | `derived.rs` | a result for each target of a list, computed only for those that are new |
//! | `packed_target.rs` | the targets of files and other polled lists, in little memory |
//! | `pairs.rs` | functions for the borrowed labels of a target |
//! | `series_path.rs` | the rules between a receiver of metrics and an endpoint |
//! | `long_work.rs` | computations that must not delay other tasks |
//! | `tap.rs`, `watcher.rs` | live debugging: batches that pass a receiver are shown to watchers |
//! | `stage_counts.rs` | the items that each stage or rule has taken and dropped |
//! | `polled.rs` | components that read a value repeatedly and export it |
//! | `current.rs` | a value that is replaced while others use it |
//! | `changes.rs` | events of components, which the graph handles |
//! | `enrichment.rs` | labels of targets that are added to data, and the receiver that adds them |
//! | `files/` | globs, and the files that match them |
//! | `log_source/` | the contract of a source of logs, and the queue that keeps it |
//! | `readers.rs`, `positions.rs` | the tasks that read a component's sources, and their saved positions |
#![forbid(unsafe_code)]

mod arrivals;
mod attempt;
mod branches;
mod changes;
mod component;
mod consumer;
mod current;
mod derived;
mod enrichment;
mod fanout;
pub mod files;
pub mod log_source;
mod long_work;
mod one_writer;
mod packed_target;
mod pairs;
mod polled;
pub mod positions;
pub mod readers;
mod series_path;
mod stage_counts;
mod tap;
mod target;
mod target_list;
mod targets;
mod values;
mod watcher;
mod writer_name;

pub use attempt::Attempt;
pub use branches::Branches;
pub use changes::{Changes, News};
pub use component::{Component, Context, Exports, Health, Refusal, Registration, Removal, Running};
pub use consumer::{
    ConsumeError, Consumer, LogsReceiver, MetricsReceiver, OtelConsumer, ProfilesReceiver,
    Unfinished, discard_otlp,
};
pub use current::Current;
pub use derived::Derived;
pub use enrichment::{Enriched, Enrichment, Labelled};
pub use fanout::Fanout;
pub use long_work::{long_work, release_cache_after_long_work};
pub use one_writer::{LocalWriter, OneWriter, Share, SharingCounts};
pub use packed_target::replace_targets;
pub use pairs::{label, read_label_set};
pub use polled::{Polled, Source, text_value};
pub use series_path::SeriesPath;
pub use stage_counts::StageCounts;
pub use tap::{Outlet, set_otlp_printer};
pub use target::Target;
pub use target_list::TargetList;
pub use targets::{MadeOf, SharedTarget};
pub use values::{ExportType, export, has_receiver, watch};
pub use watcher::{Counted, ITEMS_MAX, Item, TEXT_MAX, Watched, Watcher};
pub use writer_name::WriterName;
