//! Requests that are signed for AWS, and the keys for it.
//!
//! | file | content |
//! | --- | --- |
//! | `options.rs` | the arguments: the block `sigv4`, and those of `discovery.ec2` |
//! | `signature.rs` | Signature Version 4, by `reqsign` |
//! | `signer.rs` | keeps the keys until they expire |
//! | `sources.rs` | the places where keys are found, in their order |
//! | `access.rs` | the variables, files and servers that `reqsign` may use |
//!
//! A container's credentials server and instance metadata are asked only if a variable names them.

mod access;
mod options;
mod signature;
mod signer;
mod sources;

#[cfg(test)]
pub(super) use access::Variables;
pub use options::AwsOptions;
pub(super) use signer::Signer;

#[cfg(test)]
mod tests;
