//! The components that use a Kubernetes API.
//!
//! | module | purpose |
//! | --- | --- |
//! | `kubernetes` | the objects of the API, listed and watched once for all components, and converted to targets |
//! | `discovery` | `discovery.kubernetes` |
//! | `loki` | `loki.source.kubernetes`, `loki.source.kubernetes_events` |
//! | `prometheus` | `prometheus.operator.*` |
//! | `remote` | `remote.kubernetes.*` |
#![forbid(unsafe_code)]

pub mod discovery;
pub mod kubernetes;
pub mod loki;
pub mod prometheus;
pub mod remote;
