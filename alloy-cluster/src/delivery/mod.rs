//! Ownership joined with a write-ahead log: each key's records reach a destination in their order, whichever member has
//! appended them, and whichever member dies.
//!
//! | type | use |
//! | --- | --- |
//! | [`Pipeline`] | runs a job for each key that this member owns, and a sink for the records. Begin here |
//! | [`Outbox`] | the logs and their delivery, for programs without tokio |
//! | [`Dispatcher`] | the decisions alone, for programs with their own records and requests |
//!
//! ```text
//!   member a                                         member b
//!   job --> own log --> gate --> destination         copy of a's log (only while a is behind)
//!              |          ^                            | a is gone
//!              |          | reports: oldest record     v
//!              +----------|----- parcels --------->  adopted log --> gate --> destination
//! ```
//!
//! | file | content |
//! | --- | --- |
//! | `dispatcher.rs`, `types.rs`, `context.rs` | the dispatcher, its inputs and actions, and the state that its parts share |
//! | `dispatcher/admission.rs`, `sent_log.rs`, `gate.rs`, `index.rs`, `reports.rs` | the order: when a log is sent, which records wait, and what the others are told |
//! | `stamps.rs` | the clock by which records are ordered |
//! | `copier.rs`, `stream.rs` | the owner's side of a copy |
//! | `copies.rs` | the holder's side of a copy |
//! | `health.rs` | a member that cannot store or deliver in time |
//! | `parcel.rs`, `saved.rs` | the byte formats of messages and of the saved state |
//! | `outbox.rs`, `folder.rs`, `logs.rs`, `record.rs` | the outbox and its logs |
//! | `reader.rs`, `queue.rs`, `requests.rs`, `reply.rs` | the way of its records to the sink |
//! | `key_progress.rs`, `sources.rs`, `checkpoint.rs`, `unknown.rs` | the progress of keys, and the numbers of their records |
//! | `missing.rs`, `departure.rs` | the records that are gone with other members, and the end of an outbox |
//! | `pipeline.rs`, `pipeline/` | the outbox and a worker, with tokio |

mod checkpoint;
mod context;
mod copier;
mod copies;
mod departure;
mod dispatcher;
mod folder;
mod gate;
mod health;
mod index;
mod key_progress;
mod logs;
mod missing;
mod outbox;
mod parcel;
#[cfg(feature = "tokio")]
mod pipeline;
mod queue;
mod reader;
mod record;
mod reply;
mod reports;
mod requests;
mod saved;
mod sent_log;
mod sources;
mod stamps;
mod stream;
mod types;
mod unknown;

pub use dispatcher::Dispatcher;
pub use folder::{Directory, LogFolder, Place};
pub use health::Progress;
pub use key_progress::KeyEvent;
pub use outbox::{Outbox, Syncer};
#[cfg(feature = "tokio")]
pub use pipeline::{AppendError, Ending, Output, Pipeline, PipelineBuilder};
pub use record::Outgoing;
pub use reply::{KeyResult, Reply};
pub use reports::Announcement;
pub use requests::{Request, SinkOptions};
pub use types::{
    Action, Admission, Copied, CopyName, CopySize, DeliveryOptions, DeliveryStatus, Flow,
    HandedOver, Inability, LogName, LogSettings, OpenLog, RecordHead, Scope,
};
#[doc(hidden)]
pub use {crate::backlogs::marks::Slot, checkpoint::Checkpoint, gate::Order, sources::Recovery};
