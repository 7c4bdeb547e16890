//! Converts Kubernetes objects to targets, as in Prometheus' discovery.
//!
//! | file | purpose |
//! | --- | --- |
//! | `wanted.rs`, `arguments.rs` | the configuration: which targets are wanted |
//! | `sources.rs` | the objects that targets are derived from: which of them are watched, and how they are found |
//! | `groups.rs` | the targets of each object, updated when it or a related object changes |
//! | `join.rs` | an object -> its targets, each with its related objects |
//! | `discovered.rs` | one such target |
//! | `roles.rs` | the labels of pods, nodes, services and ingresses |
//! | `endpoints.rs` | the labels of endpoints and endpoint slices |
//! | `objects.rs` | the objects, with the fields that are used for labels |
//! | `packed_pod.rs` | the compact form of a pod |
//! | `pod_list.rs` | the targets of the pods that a kubelet lists |
//! | `labels.rs` | building the labels of a target |

mod arguments;
mod discovered;
mod endpoints;
mod groups;
mod join;
mod labels;
mod objects;
mod packed_pod;
mod pod_list;
mod roles;
mod sources;
mod wanted;

pub use groups::{GroupChanges, TargetGroups, namespace_of};
pub use labels::sanitized;
pub use objects::{Container, ContainerStatus, Namespace, Node, Pod, PodSpec, PodStatus};
pub use pod_list::targets_of_pod_list;
pub use sources::{Sources, Stores};
pub use wanted::{Attach, Namespaces, Role, Selector, Wanted};
