//! The components that use a Kubernetes API.
//!
//! | module | purpose |
//! | --- | --- |
//! | `discovery` | `discovery.kubernetes` |
//! | `loki` | `loki.source.kubernetes`, `loki.source.kubernetes_events` |
//! | `prometheus` | `prometheus.operator.*` |
//! | `remote` | `remote.kubernetes.*` |
//! | `rounds` | the times at which discovery passes its changes on |
#![forbid(unsafe_code)]

pub mod discovery;
pub mod loki;
pub mod prometheus;
pub mod remote;
mod rounds;

// The released path of items that another crate defines.
pub use alloy_kube_client as kubernetes;
