//! The zone of this member and the labels that name the zones of targets, from the flags and from Kubernetes.

use alloy_ownership::{ClusterFlags, ZoneLabels};

use crate::cli::RunFlags;

/// Returns the labels that name the zones of targets. With `--cluster.kubernetes-zones`, this also sets the member's zone,
/// unless it has one.
pub(crate) async fn set_up(
    cluster: &mut ClusterFlags,
    flags: &RunFlags,
) -> anyhow::Result<ZoneLabels> {
    if !cluster.enabled {
        return Ok(ZoneLabels::default());
    }
    let mut labels = flags.zone_labels.clone();
    if flags.kubernetes_zones {
        labels.push(kubernetes::set_up(&mut cluster.zone).await?);
    } else if cluster.zone.is_empty() && labels.iter().any(|label| !label.is_empty()) {
        tracing::warn!(
            "this member has no zone, so it gets no targets of zones with members; set --cluster.zone"
        );
    }
    Ok(ZoneLabels::new(labels))
}

#[cfg(feature = "kubernetes")]
mod kubernetes {
    use std::time::Duration;

    use alloy_kube_client::{Access, Problem, TARGET_ZONE_LABEL, discover_zones, zone_of_node};
    use anyhow::Context;

    /// The variable with the name of the pod's node.
    const NODE: &str = "K8S_NODE_NAME";
    /// The longest time that the start waits for the API, and the pause between two attempts. The network of a new pod can
    /// take seconds to work.
    const PATIENCE: Duration = Duration::from_secs(15);
    const PAUSE: Duration = Duration::from_secs(1);

    /// Fills in an empty zone, and returns the label that discovery gives to targets. A failing API does not keep the agent
    /// from starting.
    pub(super) async fn set_up(zone: &mut String) -> anyhow::Result<String> {
        discover_zones();
        if zone.is_empty() {
            let node = std::env::var(NODE).ok().filter(|node| !node.is_empty()).with_context(|| {
                format!("--cluster.kubernetes-zones needs the variable {NODE} with the pod's spec.nodeName, or --cluster.zone")
            })?;
            match ask(&node).await {
                Ok(found) => {
                    tracing::info!(node, zone = found, "this member is in the zone of its node");
                    *zone = found;
                }
                Err(error) => tracing::warn!(
                    node,
                    error = format!("{error:#}"),
                    "the zone of this member's node is unknown, so it gets no targets of zones with members until it restarts"
                ),
            }
        }
        Ok(TARGET_ZONE_LABEL.to_owned())
    }

    async fn ask(node: &str) -> anyhow::Result<String> {
        let mut last_error = anyhow::anyhow!("the API server does not answer");
        let attempts = async {
            loop {
                match zone_of_node(&Access::default(), node).await {
                    Err(error) if may_pass(&error) => last_error = error,
                    result => return result,
                }
                tokio::time::sleep(PAUSE).await;
            }
        };
        let result = tokio::time::timeout(PATIENCE, Box::pin(attempts)).await;
        result.unwrap_or(Err(last_error))
    }

    fn may_pass(error: &anyhow::Error) -> bool {
        matches!(
            error.downcast_ref(),
            Some(
                Problem::NoAnswer(_)
                    | Problem::Status {
                        code: 429 | 500..,
                        ..
                    }
            )
        )
    }
}

#[cfg(not(feature = "kubernetes"))]
mod kubernetes {
    pub(super) async fn set_up(_zone: &mut String) -> anyhow::Result<String> {
        anyhow::bail!(
            "--cluster.kubernetes-zones: this agent was built without the feature \"kubernetes\""
        )
    }
}
