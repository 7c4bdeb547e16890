//! The WAL of an endpoint: its records, its thread, its disk space and its owner.
//!
//! | file | content |
//! | --- | --- |
//! | `endpoint_log.rs` | the log of one endpoint |
//! | `bases.rs` | the series that many records have, and how long the log keeps them |
//! | `prepared_bases.rs` | the bases that a sender needs again and again while it is behind |
//! | `refused.rs` | keeps the data that was given up |
//! | `set_aside.rs` | the log of tenants that keep failing, and of refused data that is sent again |
//! | `copies.rs` | finds the copy of a damaged base |
//! | `flusher.rs` | the thread that writes, syncs and cleans up the log, also while the disk is full |
//! | `record.rs`, `framing.rs` | one record of the log: a small header and a ready-to-send piece of a request body |
//! | `reassignment.rs` | which endpoint gets the log of an endpoint that was removed |
//! | `renaming.rs` | which new component gets the log of a component that was removed |
//! | `journal.rs` | the log of a component that keeps data for a while before it passes it on |
//! | `open_logs.rs`, `unowned.rs` | the logs that are open, and the logs on disk that belong to no endpoint |
//! | `predecessor.rs` | the WALs that Grafana Alloy or Prometheus has left |
//! | `stored.rs` | reads the bodies in a log for tools, without opening it |
//! | `budget.rs` | the disk space that all logs may use together |
//! | `account.rs`, `backlog.rs` | the items of a log in its component's account; a backlog as a problem |

pub(crate) mod account;
pub(crate) mod backlog;
pub(crate) mod bases;
pub(crate) mod budget;
pub(crate) mod copies;
pub(crate) mod endpoint_log;
pub(crate) mod flusher;
pub(crate) mod framing;
pub(crate) mod journal;
pub(crate) mod open_logs;
mod predecessor;
pub(crate) mod prepared_bases;
pub(crate) mod reassignment;
pub(crate) mod record;
pub(crate) mod refused;
pub(crate) mod renaming;
pub(crate) mod set_aside;
pub(crate) mod stored;
pub(crate) mod unowned;
