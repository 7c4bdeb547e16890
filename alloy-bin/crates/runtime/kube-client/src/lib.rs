//! Access to a Kubernetes API. Components that use the same objects share one list and watch.
//!
//! | file | purpose |
//! | --- | --- |
//! | `access.rs` | the server's address and the credentials: from the pod, a kubeconfig file, or the configuration |
//! | `kubeconfig.rs` | a kubeconfig file -> options of an HTTP client |
//! | `api.rs` | requests; the connections and stores that components share |
//! | `contents.rs` | the data in Secrets and ConfigMaps |
//! | `list_request.rs` | the ways to ask for a list, and the pause before it |
//! | `list_reply.rs`, `list_decoder.rs` | a reply of any size -> pages of objects |
//! | `object.rs` | the metadata of objects, and their URLs |
//! | `watcher.rs` | list and watch as one endless sequence of changes |
//! | `store.rs` | the objects of one selection, kept up to date by a watcher |
//! | `stored.rs` | one object in a store, in little memory |
//! | `zones.rs` | the zones of nodes |
//! | `targets/` | objects -> targets, as in Prometheus' discovery |
//!
//! Objects are decoded to structs that contain only the fields that are used. Changes in other
//! fields are ignored.
#![forbid(unsafe_code)]

mod access;
mod api;
mod contents;
mod kubeconfig;
mod list_decoder;
mod list_reply;
mod list_request;
mod object;
mod store;
mod stored;
mod targets;
mod watcher;
mod zones;

pub use access::Access;
pub use api::{Api, Lines, Problem};
pub use contents::{Contents, DataKind};
pub use object::{Meta, Object, Selection, null_is_empty};
pub use store::{Store, Tally};
pub use targets::{
    Attach, Container, ContainerStatus, GroupChanges, Namespace, Namespaces, Node, Pod, PodSpec,
    PodStatus, Role, Selector, Sources, Stores, TargetGroups, Wanted, namespace_of, sanitized,
    targets_of_pod_list,
};
pub use watcher::{Backoff, Change, Watcher};
pub use zones::{TARGET_ZONE_LABEL, discover_zones, zone_of_node};

#[cfg(test)]
mod tests;
