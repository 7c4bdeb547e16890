//! Balance by load: a member whose keys cost more than its share offers some of them to other members. There is no
//! coordinator. This module does no I/O. `protocol.md` is part of the public page `ownership`.
//!
//! | file | purpose |
//! | --- | --- |
//! | `cost.rs` | [`Cost`]: the smoothed cost of one key, and its noise |
//! | `workload.rs` | [`Workload`]: the keys of one member, as its balancer sees them |
//! | `balancer.rs` | [`Balancer`]: the gossip of loads, and the time at which keys move |
//! | `plan.rs` | the choice of the keys and of their receivers |
//! | `wire.rs` | the byte format of the messages |

mod balancer;
mod cost;
mod plan;
mod wire;
mod workload;

pub use balancer::{Balancer, MemberLoad};
pub(crate) use cost::Cost;
pub use workload::{KeyCost, Load, Workload};
