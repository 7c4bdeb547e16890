//! The components that use the API of a Docker engine, or of Podman, which serves the same API.
//!
//! | module | purpose |
//! | --- | --- |
//! | `discovery` | `discovery.docker` |
//! | `loki` | `loki.source.docker` |
#![forbid(unsafe_code)]

pub mod discovery;
pub mod loki;

#[cfg(test)]
mod testing;
