//! The agent is ready, and takes its share of the keys, when it has a configuration that it may run and its discovery has
//! answered. Readiness also waits until its receivers have tried to open their ports.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use alloy_server::{State, ports_tried};
use alloy_system::spawn;
use tokio::sync::watch;

use crate::service_manager::ServiceManager;

/// The longest time that a member of a cluster waits for the first answer of its discovery. During an outage of the
/// discovery, a rolling restart replaces one member in this time, and the remaining ones collect its share.
const DISCOVERY_PATIENCE: Duration = Duration::from_secs(5 * 60);
/// The longest wait for the ports of receivers. The lookup of a host name can hang.
const PORT_PATIENCE: Duration = Duration::from_secs(10);

/// Makes the agent ready, and not ready for as long as a staged rollout suspends it. Returns when the graph is gone.
pub(crate) async fn follow(
    state: Arc<State>,
    manager: Arc<ServiceManager>,
    mut is_suspended: watch::Receiver<bool>,
    log_start: impl Fn() + Sync,
) {
    let (ownership, mut watchdog) = (&state.ownership, None);
    loop {
        let working = async {
            if ownership.has_cluster() {
                // The service manager must not give up on the start before the agent does.
                let patience_us = (2 * DISCOVERY_PATIENCE).as_micros();
                manager.tell(&format!("EXTEND_TIMEOUT_USEC={patience_us}"));
            }
            ownership.wait_for_discovery(DISCOVERY_PATIENCE).await;
            ownership.activate().await;
            ownership.wait_while_alone().await;
            _ = tokio::time::timeout(PORT_PATIENCE, ports_tried()).await;
            state.ready.store(true, Ordering::Relaxed);
            manager.tell("READY=1");
            watchdog.get_or_insert_with(|| spawn(manager.clone().watchdog()));
            log_start();
            std::future::pending().await
        };
        tokio::select! {
            () = working => {}
            _ = is_suspended.wait_for(|is_suspended| *is_suspended) => {}
        }
        state.ready.store(false, Ordering::Relaxed);
        ownership.give_up_share().await;
        let resuming = is_suspended.wait_for(|is_suspended| !is_suspended);
        if resuming.await.is_err() {
            return;
        }
    }
}
