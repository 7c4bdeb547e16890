//! Membership by SWIM: a layer around the `foca` crate, without I/O. `protocol.md` has the messages and the invariants, and is
//! part of the public page `membership`.
//!
//! # Files
//! | file | purpose |
//! | --- | --- |
//! | `protocol.rs` | [`Swim`]: takes times and packets, returns packets, messages, events and deadlines |
//! | `types.rs` | the configuration of a node, and its counters |
//! | `duties.rs` | what a node sends on its own: heartbeats, probes, accusations, attempts to reach lost nodes |
//! | `receive.rs` | incoming packets and states of peers, and news about this node's own name |
//! | `roster.rs` | the members and their attributes as a view, and the changes between two views |
//! | `runtime.rs` | the configuration and the output of foca |
//! | `screen.rs` | checks a packet before foca sees it, and finds news about this node's own name |
//! | `strangers.rs` | nodes that cannot be members, because they speak another version or belong to another cluster |
//! | `suspicion.rs` | the suspected members, which are asked again until their time is over |
//! | `watch.rs` | each node sends heartbeats to two others, so that the detection time has a limit |
//! | `isolation.rs` | a node that hears no other member takes over no keys for a while |
//! | `renewal.rs` | the lease: a node notices that it was stalled or is cut off |
//! | `known.rs` | the last state that foca received for each name, because most incoming states are not new |
//! | `by_name.rs` | a compact set with one value for each name |
//! | `attributes.rs` | the attributes of the members, spread as numbered broadcasts |
//! | `sync.rs` | the full state as a stream message |

mod attributes;
mod by_name;
mod duties;
mod isolation;
mod known;
mod protocol;
mod receive;
#[cfg(test)]
#[path = "../../../tests/unit/recorded_packets.rs"]
mod recorded;
mod renewal;
mod roster;
mod runtime;
mod screen;
mod strangers;
mod suspicion;
mod sync;
mod types;
#[cfg(feature = "testing")]
#[path = "../../testing/warm_start.rs"]
mod warm;
mod watch;

pub use protocol::Swim;
pub(crate) use protocol::check_metadata;
pub use types::{Refused, SwimConfig, SwimStats};
#[cfg(feature = "testing")]
pub(crate) use warm::Everybody;
