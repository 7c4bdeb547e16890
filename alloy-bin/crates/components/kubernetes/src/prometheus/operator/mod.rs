//! The shared implementation of `prometheus.operator.*`, which scrape the targets of monitors from
//! a Kubernetes API.
//!
//! | file | purpose |
//! | --- | --- |
//! | `arguments.rs` | the arguments of the components |
//! | `monitor.rs` | the monitor resources, and label selectors |
//! | `fields.rs` | reading the fields of a resource, and finding unused ones |
//! | `generate.rs` | an endpoint of a monitor -> a scrape configuration, as in the Prometheus operator |
//! | `probe.rs`, `scrape_config.rs` | the same for a Probe and a ScrapeConfig |
//! | `fleets.rs` | the discoveries of a ScrapeConfig for Consul, Nomad and clouds |
//! | `credentials.rs` | the TLS settings, proxies and credentials of that configuration |
//! | `secrets.rs` | the Secrets and ConfigMaps that monitors refer to |
//! | `job.rs` | a scrape configuration -> a job that finds targets |
//! | `finding.rs`, `places.rs` | where a job finds targets, and how these places are watched |
//! | `state.rs` | the known monitors and their jobs |
//! | `matching.rs` | the targets of each job; passes a changed object to the jobs that select it |
//! | `no_targets.rs` | the reason why a job has no targets |
//! | `component.rs` | the component: watches for changes, and passes them to the scraper |

mod arguments;
mod component;
mod credentials;
mod fields;
mod finding;
mod fleets;
mod generate;
mod job;
mod matching;
mod monitor;
mod no_targets;
mod places;
mod probe;
mod scrape_config;
mod secrets;
mod state;

pub(super) use component::Operator;
pub(crate) use fields::Fields;
pub(crate) use job::relabeling_rules;
pub(crate) use monitor::Selector as LabelSelector;
pub(super) use monitor::{Kind, Monitors};

#[cfg(test)]
mod tests;
