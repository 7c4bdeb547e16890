//! The interface of components, and the services that the agent offers them.
//!
//! | file | content |
//! | --- | --- |
//! | `component.rs` | the trait `Component`, its `Context` and `Registration` |
//! | `consumer.rs` | the trait `Consumer`: how a batch passes from one component to the next |
//! | `values.rs` | receivers as values of a configuration |
//! | `target.rs`, `targets.rs` | targets, and targets as values of a configuration |
//! | `tap.rs`, `watcher.rs` | live debugging: batches that pass a receiver are shown to watchers |
//! | `polled.rs` | components that read a value repeatedly and export it |
//! | `current.rs` | a value that is replaced while others use it |
//! | `lanes.rs` | a value for each target that sends batches |
//! | `clock.rs` | the current time |
//! | `changes.rs` | events of components, which the graph handles |
//! | `enrichment.rs` | labels of targets that are added to data, and the receiver that adds them |
//! | `files/` | globs, and the files that match them |
//! | `http_client/` | the HTTP client: credentials, TLS, proxies |
//! | `ownership/` | which member of the cluster owns a target or a file |
//! | `readers.rs`, `positions.rs` | the tasks that read a component's sources, and their saved positions |
//! | `tasks.rs` | the results of tasks |
//! | `storage.rs`, `open_files.rs` | the folder of `--storage.path`, and the limit of open files |
//! | `relabel/` | rules that rewrite labels |
#![forbid(unsafe_code)]

mod changes;
mod clock;
mod component;
mod consumer;
mod current;
mod enrichment;
pub mod files;
pub mod http_client;
mod lanes;
pub mod open_files;
pub mod ownership;
mod polled;
pub mod positions;
pub mod readers;
pub mod relabel;
pub mod storage;
mod tap;
mod target;
mod targets;
mod tasks;
mod values;
mod watcher;

pub use changes::{Changes, News};
pub use clock::{UniqueTimes, now_ns, now_s};
pub use component::{Component, Context, Exports, Health, Refusal, Registration, Removal, Running};
pub use consumer::{
    ConsumeError, Consumer, Fanout, LogsReceiver, MetricsReceiver, OtelConsumer, ProfilesReceiver, Unfinished,
};
pub use current::Current;
pub use enrichment::{Enriched, Enrichment, Labelled};
pub use lanes::Lanes;
pub use polled::{Polled, Source, positive, text_value};
pub use tap::Outlet;
pub use target::Target;
pub use targets::{MadeOf, SharedTarget, target_values};
pub use tasks::{finished, join};
pub use values::{ExportType, export, has_receiver, watch};
pub use watcher::{ITEMS_MAX, Item, TEXT_MAX, Watched, Watcher};
