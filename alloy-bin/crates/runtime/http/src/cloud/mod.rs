//! Tokens of Azure and Google Cloud. `oauth2.rs` keeps and renews them.
//!
//! | file | content |
//! | --- | --- |
//! | `identity.rs` | the identity of a client, in either cloud |
//! | `azure.rs`, `google.rs` | the arguments, and the ways to get a token |
//! | `servers.rs` | requests to token servers and metadata services |
//! | `environment.rs` | variables and files |
//!
//! No metadata service has a built-in address: one is asked only if a variable names it.

mod azure;
mod environment;
mod google;
mod identity;
mod servers;

pub use identity::Identity;
pub(super) use servers::Servers;
