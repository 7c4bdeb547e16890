//! Targets from the APIs of fleets outside Kubernetes, for `discovery.*` and for ScrapeConfig resources.
//!
//! | file | content |
//! | --- | --- |
//! | `fleet.rs` | the trait [`Source`], and its connection to the shell of discovery |
//! | `client.rs` | requests: timeouts, rate limits, and the limit of connections |
//! | `reply.rs` | a reply, and its JSON |
//! | `path.rs` | the path and the query of a request |
//! | `labels.rs` | JSON -> the labels of a target |
//! | `consul/`, `nomad.rs`, `azure.rs`, `gce.rs`, `swarm.rs` | the arguments, requests and labels of each API |
//!
//! The crate is compiled for size, and reads JSON without derived types for the same reason.
#![forbid(unsafe_code)]

mod azure;
mod client;
mod consul;
mod fleet;
mod gce;
mod labels;
mod nomad;
mod path;
mod reply;
mod swarm;

pub use azure::read_azure;
pub use client::Client;
pub use consul::{read_consul, read_consul_agent};
pub use fleet::{Arguments, Fleet, Kind, Source};
pub use gce::read_gce;
pub use nomad::read_nomad;
pub use path::{of_segments, with_query};
pub use reply::Reply;
pub use swarm::read_swarm;
