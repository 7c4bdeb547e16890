//! Requests that are signed for AWS, and the keys for it.
//!
//! | file | content |
//! | --- | --- |
//! | `options.rs` | the arguments: the block `sigv4`, and those of `discovery.ec2` |
//! | `signature.rs` | Signature Version 4 |
//! | `signer.rs` | keeps the keys until they expire |
//! | `sources.rs` | the places where keys are found, in their order |
//! | `servers.rs` | temporary keys from STS, from a container's credentials server, and from instance metadata |
//! | `profiles.rs` | the shared files `~/.aws/credentials` and `~/.aws/config` |
//!
//! No server has a built-in address but STS: instance metadata is read only if a variable names it.

mod options;
mod profiles;
mod servers;
mod signature;
mod signer;
mod sources;

pub use options::AwsOptions;
pub(super) use signer::Signer;
#[cfg(test)]
pub(super) use sources::Variables;

#[cfg(test)]
mod tests;
