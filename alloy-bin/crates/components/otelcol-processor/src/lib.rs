//! The components `otelcol.processor...` that need no part of a receiver or an exporter.
//!
//! | file | purpose |
//! | --- | --- |
//! | `processor_NAME.rs` | the component `otelcol.processor.NAME` |
//! | `processing.rs` | processors that handle each message on its own |
//! | `matching.rs`, `attribute_value.rs` | the blocks `include` and `exclude`; values of attributes in configurations |
//! | `ottl.rs` | processors that execute OTTL |
//! | `awaited.rs` | values that data waits for |
//! | `detection/` | attributes of the machine |
//! | `pods/`, `kubernetes_access.rs` | attributes of pods |
#![forbid(unsafe_code)]

mod attribute_value;
mod awaited;
mod detection;
#[cfg(feature = "kubernetes")]
mod kubernetes_access;
mod matching;
mod ottl;
#[cfg(feature = "kubernetes")]
mod pods;
mod processing;
pub mod processor_attributes;
pub mod processor_batch;
pub mod processor_filter;
pub mod processor_groupbyattrs;
#[cfg(feature = "kubernetes")]
pub mod processor_k8sattributes;
pub mod processor_memory_limiter;
pub mod processor_probabilistic_sampler;
pub mod processor_resourcedetection;
pub mod processor_transform;

pub use processing::{Process, Processor};
