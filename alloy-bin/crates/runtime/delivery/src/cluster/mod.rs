//! Delivery in a cluster. The library's `Dispatcher` makes the decisions about order, copies and adopted logs; this folder
//! carries them out on the agent's logs.
//!
//! | file | content |
//! | --- | --- |
//! | `link.rs` | the dispatcher of an endpoint |
//! | `dispatching.rs` | the task that gives it its inputs, and starts its actions |
//! | `gate.rs`, `reading.rs` | the records of a log as the dispatcher sees them |
//! | `logs.rs` | the logs of one endpoint: its own, adopted ones, and copies |
//! | `laggards.rs`, `pacing.rs` | the backlogs that a backlog of samples must not leave far behind, and the wait for them |
//! | `record_batch.rs` | the format of records between members |
//! | `status.rs` | metrics, problems and log lines |
//! | `leaving.rs` | the last work of a member that leaves |
//! | `clearance.rs` | the question whether this node has to send the lines of a shared file |
//! | `owner_fence.rs` | the answer to that question, from the ownership module |
//! | `file_order.rs` | reports the records of a shared file in their order |

pub(crate) mod clearance;
pub(crate) mod dispatching;
pub(crate) mod file_order;
pub(crate) mod gate;
mod laggards;
pub(crate) mod leaving;
pub(crate) mod link;
pub(crate) mod logs;
pub(crate) mod owner_fence;
pub(crate) mod pacing;
pub(crate) mod reading;
pub(crate) mod record_batch;
pub(crate) mod status;
