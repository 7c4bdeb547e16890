//! The detector `kubernetes_node`: the name and the ID of the node on which the agent runs.

use serde::Deserialize;

use super::{Detected, Wanted};
use crate::kubernetes_access::kubernetes_access;
use alloy_config::{Body, Decode};
use alloy_kube_client::{Access, Api, Meta};
use alloy_otlp_core::AnyValue;

/// The arguments of the detector.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct KubernetesNode {
    access: Access,
    variable: String,
    wanted: Wanted,
}

#[derive(Deserialize)]
struct Node {
    metadata: Meta,
}

impl Decode for KubernetesNode {
    fn decode(body: &mut Body<'_>) -> Self {
        let why = "the current context of the file is used; leave it out";
        alloy_config::only(body, "context", String::new(), why);
        KubernetesNode {
            access: kubernetes_access(body),
            variable: body.optional("node_from_env_var", "K8S_NODE_NAME".to_owned()),
            wanted: Wanted::read(body, &[("k8s.node.name", true), ("k8s.node.uid", true)]),
        }
    }
}

impl KubernetesNode {
    /// Checks that the node's name and the API's address are known.
    pub(crate) fn check(&self) -> Result<(), String> {
        self.node()?;
        Api::shared(&self.access)
            .map(drop)
            .map_err(|error| format!("{error:#}"))
    }

    fn node(&self) -> Result<String, String> {
        std::env::var(&self.variable).ok().filter(|name| !name.is_empty()).ok_or_else(|| {
            format!(
                "the environment variable {} does not name the node; set it in the pod from the field spec.nodeName",
                self.variable
            )
        })
    }

    /// Asks the API. The error says why there is no answer.
    pub(crate) async fn detect(&self) -> Result<Detected, String> {
        let name = self.node()?;
        let api = Api::shared(&self.access).map_err(|error| format!("{error:#}"))?;
        let node: Node = api
            .get(&format!("/api/v1/nodes/{}", alloy_http::escape(&name)))
            .await
            .map_err(|problem| format!("the node {name:?}: {problem}"))?;
        let mut detected = Detected::with_schema();
        for (attribute, text) in [
            ("k8s.node.name", &node.metadata.name),
            ("k8s.node.uid", &node.metadata.uid),
        ] {
            if self.wanted.has(attribute) && !text.is_empty() {
                detected.add(attribute, AnyValue::text(text));
            }
        }
        Ok(detected)
    }
}
