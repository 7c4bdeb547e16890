//! Test tools for users who implement the traits or build on the protocol cores: a seeded network in virtual time, and
//! conformance suites.
//!
//! | file | purpose |
//! | --- | --- |
//! | `network.rs` | [`Network`]: many nodes with latency, loss, partitions, pauses and crashes, in one thread |
//! | `options.rs` | how the network behaves |
//! | `simulated.rs` | one node of the network, and the delivery of its packets and messages |
//! | `shared_views.rs` | equal views share their members, so that 10,000 nodes fit into memory |
//! | `clock.rs` | a node's clock, which may run faster or slower than the true time |
//! | `worker.rs` | the work of a simulated node: it counts for each key, so that every lost step is visible |
//! | `bytes.rs` | functions that pass arbitrary bytes to the decoders, for fuzzers |
//! | `conformance.rs` | one function per trait that tests each line of its contract |

mod bytes;
mod clock;
mod conformance;
mod network;
mod options;
mod shared_views;
mod simulated;
mod worker;

#[cfg(feature = "tokio")]
pub use bytes::decode_link;
pub use bytes::{envelope, fuzzed_node};
pub use conformance::{check_membership, check_sharder, check_state_store, check_transport};
pub use network::Network;
pub use options::NetworkOptions;
pub use worker::Started;

// The crate's own tests drive these parts directly.
pub use crate::handover::StepLimits;
#[cfg(feature = "tokio")]
pub use crate::membership::net::Udp;
#[cfg(feature = "wal")]
pub use crate::pipeline::outbox::{Checkpoint, Recovery};
