//! [`Discovered`]: a target as references to the objects that it comes from. Its labels would take several KiB, so they
//! are computed when somebody reads them.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::endpoints::{set_address, set_endpoint};
use super::labels::Labels;
use super::objects::{EndpointSlice, Endpoints, Ingress, Namespace, Node, Pod, Service};
use super::roles::{
    set_container_id, set_container_target, set_ingress_path, set_kubelet, set_pod,
    set_service_port,
};
use crate::Meta;
use crate::stored::Stored;
use crate::zones::{TARGET_ZONE_LABEL, zone};

/// One target.
pub(super) struct Discovered {
    pub(super) objects: Arc<Objects>,
    pub(super) part: Part,
}

/// An object of the kind that the role names.
#[derive(Clone)]
pub(super) enum Subject {
    Pod(Stored<Pod>),
    Node(Arc<Node>),
    Service(Arc<Service>),
    Ingress(Arc<Ingress>),
    Endpoints(Arc<Endpoints>),
    Slice(Arc<EndpointSlice>),
}

/// A subject with the related objects whose labels are wanted.
#[derive(Clone)]
pub(super) struct Objects {
    pub(super) subject: Subject,
    pub(super) namespace: Option<Arc<Namespace>>,
    pub(super) service: Option<Arc<Service>>,
    pub(super) pod: Option<Stored<Pod>>,
    pub(super) node: Option<Arc<Node>>,
    /// The node whose zone the target gets.
    pub(super) zone: Option<Arc<Node>>,
}

/// The part of the objects that a target stands for, as indexes in their lists.
#[derive(Clone, Copy)]
pub(super) enum Part {
    Container {
        container: u32,
        port: Option<u32>,
    },
    Kubelet,
    ServicePort(u32),
    Path {
        rule: u32,
        path: u32,
    },
    /// An address of a subset of endpoints, or of an endpoint in a slice.
    Address {
        entry: u32,
        address: u32,
        port: u32,
    },
}

impl Discovered {
    /// Returns the labels that Prometheus gives the target.
    pub(super) fn labels(&self) -> Labels {
        let mut all = Labels::new();
        let labels = &mut all;
        let pod = self.objects.pod.as_ref().map(Stored::read);
        let pod = pod.as_deref();
        self.objects.set_metadata(labels, pod);
        match (&self.objects.subject, self.part, pod) {
            (subject, Part::Container { container, port }, Some(pod)) => {
                set_container_target(labels, pod, container, port);
                if matches!(subject, Subject::Pod(_)) {
                    set_container_id(labels, pod, container);
                }
            }
            (Subject::Node(node), Part::Kubelet, _) => set_kubelet(labels, node),
            (Subject::Service(service), Part::ServicePort(port), _) => {
                set_service_port(labels, service, port)
            }
            (Subject::Ingress(ingress), Part::Path { rule, path }, _) => {
                set_ingress_path(labels, ingress, rule, path)
            }
            (
                Subject::Endpoints(endpoints),
                Part::Address {
                    entry,
                    address,
                    port,
                },
                _,
            ) => {
                set_address(
                    labels,
                    &endpoints.subsets[entry as usize],
                    address,
                    port,
                    pod,
                );
            }
            (
                Subject::Slice(slice),
                Part::Address {
                    entry,
                    address,
                    port,
                },
                _,
            ) => {
                let endpoint = &slice.endpoints[entry as usize];
                set_endpoint(labels, endpoint, address, &slice.ports[port as usize], pod);
            }
            _ => unreachable!("`join.rs` gives each subject only its own kinds of parts"),
        }
        all
    }
}

impl Objects {
    /// Returns the labels by which a monitor selects the subject. For endpoints, these are the labels of their service.
    pub(super) fn selector_labels(&self) -> BTreeMap<Box<str>, Box<str>> {
        match (&self.subject, &self.service) {
            (Subject::Pod(pod), _) => Arc::unwrap_or_clone(pod.read()).metadata.labels,
            (Subject::Node(node), _) => node.metadata.labels.clone(),
            (Subject::Ingress(ingress), _) => ingress.metadata.labels.clone(),
            (Subject::Service(service), _) | (_, Some(service)) => service.metadata.labels.clone(),
            (Subject::Endpoints(_) | Subject::Slice(_), None) => BTreeMap::new(),
        }
    }

    /// Sets the labels that do not depend on the part.
    fn set_metadata(&self, labels: &mut Labels, pod: Option<&Pod>) {
        let mut set_subject = |role: &str, meta: &Meta| {
            labels.set_meta(role, meta);
            labels.set("namespace", &meta.namespace);
        };
        match &self.subject {
            Subject::Pod(_) => {
                labels.set("namespace", pod.map_or("", |pod| &pod.metadata.namespace))
            }
            Subject::Node(node) => labels.set_meta("node", &node.metadata),
            Subject::Service(service) => set_subject("service", &service.metadata),
            Subject::Ingress(ingress) => set_subject("ingress", &ingress.metadata),
            Subject::Endpoints(endpoints) => set_subject("endpoints", &endpoints.metadata),
            Subject::Slice(slice) => {
                set_subject("endpointslice", &slice.metadata);
                labels.set("endpointslice_address_type", &slice.address_type);
            }
        }
        if let Some(namespace) = &self.namespace {
            labels.set_described("namespace", &namespace.metadata);
        }
        if let Some(node) = &self.node {
            labels.set_meta("node", &node.metadata);
        }
        if let Some(pod) = pod {
            set_pod(labels, pod);
        }
        if let Some(service) = &self.service {
            labels.set_meta("service", &service.metadata);
        }
        if let Some(zone) = self.zone.as_ref().and_then(|node| zone(&node.metadata)) {
            labels.set_plain(TARGET_ZONE_LABEL, zone);
        }
    }
}
