//! The members of a cluster. A [`View`] lists them, and [`Swim`] is the protocol without sockets.
//!
//! A node that no longer hears any other node takes over no keys for [`Timing::isolation_patience`]. With a [`Hint`] of
//! the last view, the same protection applies after a restart.
//!
#![doc = include_str!("swim/protocol.md")]

// | file | content |
// | --- | --- |
// | `swim/` | the protocol, without I/O |
// | `net/` | the sockets, and the driver that joins them with the protocol |
// | `wire/` | the byte formats |
// | `node.rs` | the identity of a member |
// | `view.rs` | the members, as one node sees them at one moment |
// | `interface.rs` | the trait `Membership`, and a cluster of one |
// | `list.rs` | members from a list of the program |
// | `config.rs` | the times of the failure detector |
// | `contact.rs` | whether a node is starting, connected, stalled or cut off |
// | `lease.rs` | what a node knows about its own stalls and its contact with the others |
// | `hint.rs` | the members of the last view, saved for the next start |
// | `event.rs` | events for logs and people |
// | `problem.rs` | faults between two members that a person has to correct |

mod config;
pub(crate) mod contact;
mod event;
pub(crate) mod hint;
mod interface;
mod lease;
mod list;
pub(crate) mod net;
pub(crate) mod node;
mod problem;
pub(crate) mod swim;
pub(crate) mod view;
pub(crate) mod wire;

pub use self::config::Timing;
#[doc(hidden)]
pub use self::contact::Contact;
pub use self::event::ClusterEvent;
pub use self::hint::Hint;
pub use self::interface::{Membership, Solo};
pub use self::lease::Lease;
pub use self::list::MemberList;
pub use self::node::{Node, NodeName};
pub use self::problem::{PeerProblem, ProblemKind};
pub use self::swim::{Refused, Swim, SwimConfig, SwimStats};
pub use self::view::{Member, Phase, View};
