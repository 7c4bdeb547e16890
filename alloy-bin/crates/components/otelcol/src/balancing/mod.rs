//! Several endpoints that share the data of `otelcol.exporter.loadbalancing`.
//!
//! | file | purpose |
//! | --- | --- |
//! | `slots.rs` | which endpoint gets which data |
//! | `resolver.rs` | the endpoints: from the configuration, DNS or a Kubernetes API |
//! | `service.rs` | the endpoints of a Kubernetes service |

mod resolver;
#[cfg(feature = "kubernetes")]
mod service;
mod slots;

pub(crate) use resolver::Resolver;
pub(crate) use slots::{OfSignal, Routing, SLOTS, Slots};
