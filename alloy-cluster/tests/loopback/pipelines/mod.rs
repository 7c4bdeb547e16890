//! Tests of pipelines that come from the builder.
//!
//! | file | content |
//! | --- | --- |
//! | `world.rs` | tables, a destination, and members that relay between them |
//! | `starts.rs` | restarts, shared nodes, and unknown progress |
//! | `stored.rs` | the folder of an earlier release |
//! | `losses.rs` | lost disks, and the status |
//! | `positions.rs` | sources that change, and failures of jobs |
//! | `failing_jobs.rs` | members whose jobs keep failing |
//! | `single_keys.rs` | the report on one key, changes of one item, and the back-off of a job |
//! | `own_parts.rs` | a list of members, a sharder, and logs of the program |
//! | `sinks.rs` | results by key, parallel requests, and keys that fail |
#![allow(clippy::unwrap_used)]

mod failing_jobs;
mod losses;
mod own_parts;
mod positions;
mod single_keys;
mod sinks;
mod starts;
mod stored;
pub(crate) mod world;
