//! Released functions of [`Sources`] that compute whole lists of targets. The agent uses `groups.rs` instead.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::discovered::{Discovered, Subject};
use super::groups::namespace_of;
use super::join::Join;
use super::objects::{EndpointSlice, Endpoints, Ingress, Node, Pod, Service};
use super::{Role, Sources};
use crate::stored::Stored;
use alloy_component::Target;

impl Sources {
    /// Returns one target for each container port, and one for each container without ports. A pod
    /// without an IP address has no targets yet.
    pub fn pod(&self, pod: &Pod) -> Vec<Target> {
        self.targets_of(&Subject::Pod(Stored::Whole(Arc::new(pod.clone()))))
    }

    /// Returns one target for the node's kubelet.
    pub fn node(&self, node: &Node) -> Vec<Target> {
        self.targets_of(&Subject::Node(Arc::new(node.clone())))
    }

    /// Returns one target for each port, with the service's name as host.
    pub fn service(&self, service: &Service) -> Vec<Target> {
        self.targets_of(&Subject::Service(Arc::new(service.clone())))
    }

    /// Returns one target for each path of each rule.
    pub fn ingress(&self, ingress: &Ingress) -> Vec<Target> {
        self.targets_of(&Subject::Ingress(Arc::new(ingress.clone())))
    }

    /// Returns one target for each address and port, and one for each container port of the same
    /// pods that is not an endpoint.
    pub fn endpoints(&self, endpoints: &Endpoints) -> Vec<Target> {
        self.targets_of(&Subject::Endpoints(Arc::new(endpoints.clone())))
    }

    /// Returns the targets of an endpoint slice, in the same way as `endpoints`.
    pub fn slice(&self, slice: &EndpointSlice) -> Vec<Target> {
        self.targets_of(&Subject::Slice(Arc::new(slice.clone())))
    }

    /// Returns a number that changes whenever the labels of targets may change because of other
    /// objects than their own.
    pub fn others(&self) -> u64 {
        let mut others = self.namespaces.generation() + self.zones.generation();
        match self.wanted.role {
            Role::Endpoints | Role::EndpointSlice => {
                others +=
                    self.pods.generation() + self.services.generation() + self.nodes.generation();
            }
            Role::Pod => others += self.nodes.generation(),
            Role::Node | Role::Service | Role::Ingress => {}
        }
        others
    }

    /// Returns the targets whose object is wanted; for endpoints, their service counts. `is_wanted`
    /// decides by namespace and labels.
    pub fn select(
        &self,
        is_wanted: impl Fn(&str, &BTreeMap<Box<str>, Box<str>>) -> bool,
    ) -> Vec<Target> {
        let mut targets = Vec::new();
        for key in self.subject_keys() {
            let Some(subject) = self.subject(&key) else {
                continue;
            };
            let found = Join::new(self, &subject).targets;
            if found.first().is_some_and(|first| {
                is_wanted(namespace_of(&key), &first.objects.selector_labels())
            }) {
                targets.extend(found.iter().map(decoded));
            }
        }
        targets
    }

    /// Returns a number that changes whenever targets may have changed, and that differs between
    /// instances.
    pub fn number(&self) -> u64 {
        let own =
            self.endpoints.generation() + self.slices.generation() + self.ingresses.generation();
        let shared = self.pods.generation() + self.nodes.generation() + self.services.generation();
        (own + shared + self.zones.generation() + self.namespaces.generation())
            .wrapping_add(self.number << 32)
    }

    fn targets_of(&self, subject: &Subject) -> Vec<Target> {
        Join::new(self, subject)
            .targets
            .iter()
            .map(decoded)
            .collect()
    }
}

fn decoded(target: &Discovered) -> Target {
    Target::from_pairs(target.labels().pairs())
}
