//! Forwards messages that their sender cannot repeat, because its protocol has no answers.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use alloy_component::{Attempt, ConsumeError, Fanout, Health};
use alloy_system::{Reason, discard};

/// The time for which a stopping component waits for receivers whose reserve is full, too.
const STOP_PATIENCE: Duration = Duration::from_secs(3);

const NO_ROOM_AT_STOP: Reason = Reason::lost(
    "no_room_at_stop",
    "the receivers had no room for messages while the component stopped",
    "Give the WAL of the endpoint more room, or restart the agent after the endpoint is back.",
);

/// Repeats a batch until the receivers take it, or the component stops.
pub struct Forwarder {
    stopping: CancellationToken,
    /// Set when a stopping component has waited for room in vain.
    has_given_up: AtomicBool,
    health: Health,
}

impl Forwarder {
    /// Creates a forwarder that reports refusals to `health`.
    pub fn new(health: Health) -> Self {
        Forwarder {
            stopping: CancellationToken::new(),
            has_given_up: AtomicBool::new(false),
            health,
        }
    }

    /// Notes that the component stops. From now on, a refused batch goes into the reserve of the receivers.
    pub fn begin_stop(&self) {
        self.stopping.cancel();
    }

    /// Returns false if the lines are lost.
    pub async fn deliver<B: Sync + 'static>(
        &self,
        batch: &B,
        items: usize,
        next: &Fanout<B>,
    ) -> bool {
        let (was_refused, refusal) = (AtomicBool::new(false), Notify::new());
        let refused = |error: &ConsumeError| {
            was_refused.store(true, Relaxed);
            self.health.unhealthy(error.to_string());
            if self.stopping.is_cancelled() {
                refusal.notify_one();
            }
        };
        tokio::select! {
            biased;
            () = refusal.notified() => {}
            () = next.deliver(batch, refused) => {
                if was_refused.load(Relaxed) {
                    self.health.ok();
                }
                return true;
            }
        }
        let patience = if self.has_given_up.load(Relaxed) {
            Duration::ZERO
        } else {
            STOP_PATIENCE
        };
        let into_reserve = Attempt::Committed.scope(next.complete(batch));
        let is_taken = matches!(
            tokio::time::timeout(patience, into_reserve).await,
            Ok(Ok(()))
        );
        if !is_taken {
            self.has_given_up.store(true, Relaxed);
            discard(
                &NO_ROOM_AT_STOP,
                items as u64,
                format_args!("the reserve of a WAL is full, too"),
            );
        }
        is_taken
    }
}
