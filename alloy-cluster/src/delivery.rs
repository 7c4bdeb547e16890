//! Ownership joined with a write-ahead log: each key's records reach a destination in their order, whichever member has
//! appended them, and whichever member dies.
//!
//! | type | use |
//! | --- | --- |
//! | [`Pipeline`] | runs a job for each key that this member owns, and a sink for the records. Begin here |
//! | [`Outbox`] | a lower layer: the logs and their delivery, for programs without tokio |
//! | [`Dispatcher`] | the lowest layer: the decisions alone, for programs with their own records and requests |
//!
//! ```text
//!   member a                                         member b
//!   job --> own log --> gate --> destination         copy of a's log (only while a is behind)
//!              |          ^                            | a is gone
//!              |          | reports: oldest record     v
//!              +----------|----- batches --------->  adopted log --> gate --> destination
//! ```
//!
//! The gate holds a record while another member [has an older one](crate::handovers#the-backlogs) of the same key. A pipeline
//! [with positions](PipelineBuilder::with_positions) makes no copies, because the next owner reads the records again.
//!
#![doc = include_str!("dispatch/dispatcher/protocol.md")]

pub use crate::dispatch::dispatcher::{
    Action, Admission, Announcement, Copied, CopyName, CopySize, DeliveryOptions, DeliveryStatus,
    Dispatcher, Flow, HandedOver, Inability, LogName, LogSettings, OpenLog, Progress, RecordHead,
    Scope,
};
#[doc(hidden)]
pub use crate::dispatch::{backlogs::marks::Slot, dispatcher::Order};
pub use crate::pipeline::outbox::{
    Directory, KeyEvent, KeyResult, LogFolder, Outbox, Outgoing, Place, Reply, Request,
    SinkOptions, Syncer,
};
#[cfg(feature = "tokio")]
pub use crate::pipeline::runner::{AppendError, Ending, Output, Pipeline, PipelineBuilder};
