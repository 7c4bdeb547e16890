//! The loops that look for targets repeatedly, and the lookups that several components use.
//!
//! | file | what |
//! | --- | --- |
//! | `refreshed.rs` | the common part of all components that discover targets repeatedly |
//! | `listing.rs` | the same targets for components that scrape them directly |
//! | `pauses.rs` | the wait between two looks of both, which is short after a failure |
//! | `dns.rs`, `http.rs` | one look at DNS records, and at a URL |
//! | `kept_client.rs` | an HTTP client that is kept until its options change |
//! | `groups.rs` | lists of target groups in JSON and YAML |

#[cfg(feature = "dns")]
pub mod dns;
pub mod groups;
pub mod http;
mod kept_client;
mod listing;
mod pauses;
mod refreshed;

pub use kept_client::KeptClient;
pub use listing::Listing;
pub use refreshed::{Discover, DiscoveryMetrics, Looked, Outcome, Refreshed};
