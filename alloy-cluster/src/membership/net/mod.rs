//! A running node: sockets, name lookups, and the driver that joins them with the protocol.
//!
//! | file | content |
//! | --- | --- |
//! | `cluster.rs` | the handle to a running node, and `bind` |
//! | `builder.rs` | the choices for starting a node |
//! | `address.rs` | the address that a node tells the others |
//! | `driver.rs` | the sockets and the clock around the membership protocol |
//! | `transport.rs` | the trait `Transport` |
//! | `udp.rs` | a transport over UDP |
//! | `link.rs` | TCP streams between peers |
//! | `link_seal.rs` | encryption of links |
//! | `pulse.rs`, `driver/pauses.rs` | a driver on its own thread follows the pauses of the caller's work |
//! | `place.rs` | where members are found |
//! | `dns.rs` | lookup of SRV records |
//! | `findings.rs` | the faults that checks have found |
//! | `counters.rs` | counters that the handle, the driver and the links share |

#[cfg(feature = "tokio")]
mod address;
#[cfg(feature = "tokio")]
mod builder;
#[cfg(feature = "tokio")]
mod cluster;
#[cfg(feature = "tokio")]
mod counters;
#[cfg(feature = "dns")]
mod dns;
#[cfg(feature = "tokio")]
mod driver;
#[cfg(feature = "tokio")]
mod findings;
#[cfg(feature = "tokio")]
mod link;
#[cfg(feature = "tokio")]
mod link_seal;
#[cfg(feature = "tokio")]
mod place;
#[cfg(feature = "tokio")]
mod pulse;
mod transport;
#[cfg(feature = "tokio")]
#[cfg_attr(not(feature = "testing"), allow(unreachable_pub))]
mod udp;

pub use self::transport::Transport;
#[cfg(all(feature = "tokio", feature = "testing"))]
pub use self::udp::Udp;
#[cfg(feature = "tokio")]
pub use self::{
    address::interface_address,
    builder::ClusterBuilder,
    cluster::{Cluster, ClusterConfig, LinkListen, bind, bind_with},
    counters::{Stats, Traffic},
    driver::Driver,
    link::Incoming,
    pulse::Pulse,
};
