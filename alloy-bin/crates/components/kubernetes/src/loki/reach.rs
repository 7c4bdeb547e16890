//! Finds the Kubernetes API that a source's arguments name.

use std::sync::Arc;

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use alloy_component::Health;
use alloy_kube_client::{Access, Api};

/// Returns the connections to the API. If the address of the API can't be determined, the component
/// becomes unhealthy, and the function returns `None` when the arguments change or the component
/// stops.
pub(super) async fn reach<A>(
    access: &Access,
    health: &Health,
    arguments: &mut watch::Receiver<A>,
    stop: &CancellationToken,
) -> Option<Arc<Api>> {
    match Api::shared(access) {
        Ok(api) => Some(api),
        Err(error) => {
            health.unhealthy(format!("{error:#}"));
            tokio::select! {
                () = stop.cancelled() => {}
                _ = arguments.changed() => {}
            }
            None
        }
    }
}
