//! Targets from Consul.
//!
//! | file | content |
//! | --- | --- |
//! | `catalog.rs` | the instances of a datacenter |
//! | `query.rs` | one query that is repeated, and blocks if it can |
//! | `agent.rs` | the instances that are registered with one agent |
//! | `settings.rs` | the arguments and labels that both have |

mod agent;
mod catalog;
mod query;
mod settings;

pub use self::{agent::read_consul_agent, catalog::read_consul};
