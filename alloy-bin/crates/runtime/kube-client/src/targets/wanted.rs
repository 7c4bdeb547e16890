//! The configuration of the wanted targets.

use crate::Access;

/// The configuration of the wanted targets.
#[derive(Debug, Clone, PartialEq)]
pub struct Wanted {
    /// The access to the API server.
    pub access: Access,
    /// The kind of objects that become targets.
    pub role: Role,
    /// The namespaces in which objects are discovered.
    pub namespaces: Namespaces,
    /// Selectors that limit the objects.
    pub selectors: Vec<Selector>,
    /// Additional labels with the metadata of related objects.
    pub attach: Attach,
    /// True if an agent also discovers the objects on other nodes, in clusters with one agent on
    /// each node.
    pub all_nodes: bool,
}

/// The kind of objects that become targets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Role {
    /// Nodes; the targets are their kubelets.
    Node,
    /// Pods; the targets are the ports of their containers.
    #[default]
    Pod,
    /// Services; the targets are their ports.
    Service,
    /// Endpoints; the targets are the addresses behind services.
    Endpoints,
    /// Endpoint slices, the newer form of endpoints.
    EndpointSlice,
    /// Ingresses; the targets are the paths of their hosts.
    Ingress,
}

/// The namespaces in which objects are discovered. By default, these are all namespaces.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Namespaces {
    /// True if the agent's own namespace is included.
    pub own: bool,
    /// The names of further namespaces.
    pub names: Vec<String>,
}

/// A selector that limits the objects of one kind.
#[derive(Debug, Clone, PartialEq)]
pub struct Selector {
    /// The kind of objects.
    pub role: Role,
    /// The label selector, in the syntax of the API.
    pub label: String,
    /// The field selector, in the syntax of the API.
    pub field: String,
}

/// The related objects whose metadata is added to targets as labels.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Attach {
    /// Add labels of the node.
    pub node: bool,
    /// Add labels of the namespace.
    pub namespace: bool,
}

impl Wanted {
    /// Returns the kinds of objects for which selectors are allowed: those that are read.
    pub(crate) fn selectable(&self) -> Vec<Role> {
        let mut roles = self.role.selectable().to_vec();
        if self.attach.node && !roles.contains(&Role::Node) {
            roles.push(Role::Node);
        }
        roles
    }

    /// Returns the label selector and the field selector for objects of one kind. Objects must match
    /// all selectors of their kind.
    pub(crate) fn selection_of(&self, role: Role) -> (String, String) {
        let joined = |part: fn(&Selector) -> &str| {
            let parts = self
                .selectors
                .iter()
                .filter(|selector| selector.role == role)
                .map(part);
            parts
                .filter(|part| !part.is_empty())
                .collect::<Vec<_>>()
                .join(",")
        };
        (
            joined(|selector| &selector.label),
            joined(|selector| &selector.field),
        )
    }
}

impl Role {
    /// The roles and their names in the configuration.
    pub const NAMES: [(&str, Role); 6] = [
        ("node", Role::Node),
        ("pod", Role::Pod),
        ("service", Role::Service),
        ("endpoints", Role::Endpoints),
        ("endpointslice", Role::EndpointSlice),
        ("ingress", Role::Ingress),
    ];

    /// Returns the role's name in the configuration.
    pub fn name(self) -> &'static str {
        Self::NAMES
            .iter()
            .find(|(_, role)| *role == self)
            .map_or("", |(name, _)| name)
    }

    /// Returns the kinds of objects that are always read for this role.
    pub(crate) fn selectable(self) -> &'static [Role] {
        match self {
            Role::Node => &[Role::Node],
            Role::Pod => &[Role::Pod],
            Role::Service => &[Role::Service],
            Role::Endpoints => &[Role::Pod, Role::Service, Role::Endpoints],
            Role::EndpointSlice => &[Role::Pod, Role::Service, Role::EndpointSlice],
            Role::Ingress => &[Role::Ingress],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_match_all_selectors_of_their_kind() {
        let selector = |role, label: &str, field: &str| Selector {
            role,
            label: label.to_owned(),
            field: field.to_owned(),
        };
        let wanted = Wanted {
            access: Access::at("http://127.0.0.1:1"),
            role: Role::Pod,
            namespaces: Namespaces::default(),
            selectors: vec![
                selector(Role::Pod, "", "spec.nodeName=a"),
                selector(Role::Node, "zone=1", ""),
                selector(Role::Pod, "app=x", "status.phase=Running"),
            ],
            attach: Attach {
                node: true,
                namespace: false,
            },
            all_nodes: false,
        };
        let of = |role| wanted.selection_of(role);
        assert_eq!(
            of(Role::Pod),
            (
                "app=x".to_owned(),
                "spec.nodeName=a,status.phase=Running".to_owned()
            )
        );
        assert_eq!(of(Role::Node), ("zone=1".to_owned(), String::new()));
        assert_eq!(of(Role::Service), (String::new(), String::new()));
        assert_eq!(wanted.selectable(), [Role::Pod, Role::Node]);
    }
}
