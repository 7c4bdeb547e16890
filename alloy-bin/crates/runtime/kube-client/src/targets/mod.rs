//! Converts Kubernetes objects to targets, as in Prometheus' discovery.
//!
//! | file | purpose |
//! | --- | --- |
//! | `wanted.rs`, `arguments.rs` | the configuration: which targets are wanted |
//! | `sources.rs` | the objects that targets are derived from: which of them are watched, and how they are found |
//! | `roles.rs` | pods, nodes, services and ingresses -> targets |
//! | `endpoints.rs` | endpoints and endpoint slices -> targets |
//! | `objects.rs` | the objects, with the fields that are used for labels |
//! | `labels.rs` | building the labels of a target |

mod arguments;
mod endpoints;
mod labels;
mod objects;
mod roles;
mod sources;
mod wanted;

pub use labels::sanitized;
pub use objects::{Container, ContainerStatus, Namespace, Node, Pod, PodSpec, PodStatus};
pub use sources::{Sources, Stores};
pub use wanted::{Attach, Namespaces, Role, Selector, Wanted};
