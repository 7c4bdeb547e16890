//! Components of the namespace `discovery`.
//!
//! | file | what |
//! | --- | --- |
//! | `refreshed.rs` | the common part of all components that discover targets repeatedly |
//! | `kept_client.rs` | an HTTP client that is kept until its options change |
//! | `listing.rs` | the same targets for components that scrape them directly |
//! | `groups.rs` | lists of target groups in JSON and YAML |

#[cfg(feature = "dns")]
pub mod dns;
pub mod ec2;
pub mod file;
pub mod http;
pub mod process;
pub mod relabel;

mod groups;
mod kept_client;
mod listing;
mod refreshed;

pub use listing::Listing;
pub use refreshed::{Discover, Figures, Looked, Outcome, Refreshed};
