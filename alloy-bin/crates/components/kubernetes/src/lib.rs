//! The components that use a Kubernetes API.
//!
//! | module | purpose |
//! | --- | --- |
//! | `discovery` | `discovery.kubernetes`, `discovery.kubelet` |
//! | `loki` | `loki.source.kubernetes`, `loki.source.kubernetes_events`, `loki.rules.kubernetes` |
//! | `mimir` | `mimir.rules.kubernetes` |
//! | `prometheus` | `prometheus.operator.*` |
//! | `remote` | `remote.kubernetes.*` |
//! | `rounds` | the times at which discovery passes its changes on |
//! | `rules` | the copying of PrometheusRule resources to a ruler |
#![forbid(unsafe_code)]

pub mod discovery;
#[cfg(test)]
mod failing_parts;
pub mod loki;
pub mod mimir;
pub mod prometheus;
pub mod remote;
mod rounds;
mod rules;
