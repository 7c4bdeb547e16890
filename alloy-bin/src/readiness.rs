//! The agent is ready, and takes its share of the keys, when it has a configuration that it may run and its discovery has
//! answered.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use alloy_server::State;
use alloy_system::spawn;
use tokio::sync::watch;

use crate::service_manager::ServiceManager;

/// The longest time that a member of a cluster waits for the first answer of its discovery. During an outage of the
/// discovery, a rolling restart replaces one member in this time, and the remaining ones collect its share.
const DISCOVERY_PATIENCE: Duration = Duration::from_secs(5 * 60);

/// The parts that learn when the agent is ready, and the values for the line in the log.
pub(crate) struct Readiness {
    pub(crate) state: Arc<State>,
    pub(crate) manager: Arc<ServiceManager>,
    pub(crate) address: SocketAddr,
    pub(crate) config: PathBuf,
}

impl Readiness {
    /// Makes the agent ready, and not ready for as long as a staged rollout suspends it. Returns when the graph is gone.
    pub(crate) async fn follow(self, mut is_suspended: watch::Receiver<bool>) {
        let mut watchdog = None;
        loop {
            let working = async {
                self.become_ready().await;
                watchdog.get_or_insert_with(|| spawn(self.manager.clone().watchdog()));
                std::future::pending().await
            };
            tokio::select! {
                () = working => {}
                _ = is_suspended.wait_for(|is_suspended| *is_suspended) => {}
            }
            self.state.ready.store(false, Ordering::Relaxed);
            self.state.ownership.give_up_share().await;
            let resuming = is_suspended.wait_for(|is_suspended| !is_suspended);
            if resuming.await.is_err() {
                return;
            }
        }
    }

    async fn become_ready(&self) {
        let ownership = &self.state.ownership;
        if ownership.has_cluster() {
            // The service manager must not give up on the start before the agent does.
            self.manager.tell(&format!(
                "EXTEND_TIMEOUT_USEC={}",
                (2 * DISCOVERY_PATIENCE).as_micros()
            ));
        }
        ownership.wait_for_discovery(DISCOVERY_PATIENCE).await;
        ownership.activate().await;
        self.state.ready.store(true, Ordering::Relaxed);
        self.manager.tell("READY=1");
        tracing::info!(address = %self.address, node = ownership.me(), config = %self.config.display(), "the agent is running");
    }
}
