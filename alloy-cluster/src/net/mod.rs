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
pub(crate) mod address;
#[cfg(feature = "tokio")]
pub(crate) mod builder;
#[cfg(feature = "tokio")]
pub(crate) mod cluster;
#[cfg(feature = "tokio")]
pub(crate) mod counters;
#[cfg(feature = "dns")]
pub(crate) mod dns;
#[cfg(feature = "tokio")]
pub(crate) mod driver;
#[cfg(feature = "tokio")]
pub(crate) mod findings;
#[cfg(feature = "tokio")]
pub(crate) mod link;
#[cfg(feature = "tokio")]
pub(crate) mod link_seal;
#[cfg(feature = "tokio")]
pub(crate) mod place;
#[cfg(feature = "tokio")]
pub(crate) mod pulse;
pub(crate) mod transport;
#[cfg(feature = "tokio")]
pub(crate) mod udp;
