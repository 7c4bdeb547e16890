//! Components of the namespace `discovery`.

#[cfg(feature = "dns")]
pub mod dns;
pub mod ec2;
pub mod file;
pub mod http;
pub mod process;
pub mod relabel;

// Released paths of items that another crate defines.
pub use alloy_scraping::discovery::{
    Discover, DiscoveryMetrics as Figures, Listing, Looked, Outcome, Refreshed,
};
