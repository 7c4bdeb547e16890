//! Delivery in a cluster: order across members, shared files, and the WALs of members that leave.
//!
//! | file | content |
//! | --- | --- |
//! | `logs.rs` | the logs of one endpoint: its own, and those that it has adopted from members that have left |
//! | `order.rs` | the order of a lane's records across members and logs |
//! | `leaving.rs`, `parcel.rs` | a leaving member hands its logs to members that stay; the format for that |
//! | `clearance.rs` | the question whether this node has to send the lines of a shared file |
//! | `owner_fence.rs` | the answer to that question, from the ownership module |
//! | `file_order.rs` | reports the records of a shared file in their order |

pub(crate) mod clearance;
pub(crate) mod file_order;
pub(crate) mod leaving;
pub(crate) mod logs;
pub(crate) mod order;
pub(crate) mod owner_fence;
pub(crate) mod parcel;
