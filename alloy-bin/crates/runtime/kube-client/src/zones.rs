//! The zones of nodes: that of the agent's own node, and those of discovered targets.

use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::Context;
use serde::Deserialize;

use crate::{Access, Api, Meta};

/// The label of a target that has the zone of its node.
pub const TARGET_ZONE_LABEL: &str = "__meta_kubernetes_zone";
/// The well-known label of a node.
const NODE_LABEL: &str = "topology.kubernetes.io/zone";

static DISCOVERS_ZONES: AtomicBool = AtomicBool::new(false);

/// Makes all discovery that starts from now on watch the nodes, and give [`TARGET_ZONE_LABEL`] to the targets on them.
pub fn discover_zones() {
    DISCOVERS_ZONES.store(true, Ordering::Relaxed);
}

/// Asks the API for the zone of a node. The error says why it is not known.
pub async fn zone_of_node(access: &Access, name: &str) -> anyhow::Result<String> {
    #[derive(Deserialize)]
    struct Node {
        metadata: Meta,
    }
    let path = format!("/api/v1/nodes/{}", alloy_http::escape(name));
    let node: Node = Api::shared(access)?.get(&path).await?;
    let zone =
        zone(&node.metadata).with_context(|| format!("the node has no label {NODE_LABEL}"))?;
    Ok(zone.to_owned())
}

pub(crate) fn discovers_zones() -> bool {
    DISCOVERS_ZONES.load(Ordering::Relaxed)
}

pub(crate) fn zone(node: &Meta) -> Option<&str> {
    node.labels
        .get(NODE_LABEL)
        .map(|zone| &**zone)
        .filter(|zone| !zone.is_empty())
}
