//! The logs of a member that leaves, or that may run no configuration: it sends what it can, and hands the rest to members that stay.

use std::time::Duration;

use tokio::time::Instant;

use super::dispatching::Dispatching;
use super::link::Link;
use super::logs::Logs;
use alloy_cluster::delivery::Dispatcher;
use alloy_cluster::timeouts::{CONFIRM_TIMEOUT, RETRY_INTERVAL};
use alloy_ownership::Destination;

/// The interval at which a member that leaves looks whether its records get fewer.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);
/// The time for the hand-over if the other components have used up the deadline.
const HAND_OVER_TIME_MIN: Duration = Duration::from_secs(3);
/// The time for the hand-over of a member that may run no configuration. A component has 20 s to stop.
pub(crate) const SUSPENSION_TIME: Duration = Duration::from_secs(12);

/// The end of the logs of one endpoint.
pub(crate) struct Leaving<'a> {
    pub(crate) logs: &'a Logs,
    pub(crate) link: &'a Link,
    pub(crate) destination: &'a Destination,
    pub(crate) deadline: Instant,
    /// True if the member stays in the cluster without these logs.
    pub(crate) does_member_stay: bool,
}

impl Leaving<'_> {
    /// Sends the records, or hands them over. The dispatcher has to run meanwhile.
    pub(crate) async fn run(&self, patience: Duration) {
        self.send(patience).await;
        self.hand_over().await;
    }

    /// Hands over the records of logs that have just been opened. The dispatcher has to run meanwhile.
    pub(crate) async fn run_unsent(&self) {
        // The reports of the others tell who can take records, and which ones a holder has adopted already.
        let is_informed = |dispatcher: &Dispatcher| dispatcher.backlogs().is_ready();
        self.link.wait_until(self.deadline, &is_informed).await;
        self.hand_over().await;
    }

    /// Ends the dispatcher's tasks. The others then wait no longer for a member that stays.
    pub(crate) async fn finish(&self, dispatching: Dispatching) {
        dispatching.finish(self.deadline).await;
        if self.does_member_stay {
            self.logs.withdraw(self.destination);
        }
    }

    async fn hand_over(&self) {
        let link = self.link;
        if !self.destination.staying_members().is_empty() {
            let dissolving = self.logs.own.set_aside().dissolve();
            // The hand-over needs the other half, also for the records of healthy tenants.
            let time = self.deadline.saturating_duration_since(Instant::now()) / 2;
            // The records that are left count as undelivered.
            let _ = tokio::time::timeout(time.max(HAND_OVER_TIME_MIN), dissolving).await;
        }
        let before = self.logs.state().lag_records;
        link.input(|dispatcher, _| dispatcher.hand_over());
        let deadline = self.deadline.max(Instant::now() + HAND_OVER_TIME_MIN);
        let is_over = |dispatcher: &Dispatcher| {
            dispatcher.is_paused() && (dispatcher.is_empty() || !dispatcher.has_heirs())
        };
        let reason = loop {
            link.wait_until(deadline, &is_over).await;
            if link.lock().is_empty() || Instant::now() >= deadline {
                break link.lock().status().lack_of_copy;
            }
            if self.destination.staying_members().is_empty() {
                break Some("no member with this endpoint stays".to_owned());
            }
            // A member that stays has closed its logs, as during a reload, and may open them again.
            tokio::time::sleep_until(deadline.min(Instant::now() + RETRY_INTERVAL)).await;
        };
        self.log_result(before, reason);
        link.announce().await;
        let is_done = |dispatcher: &Dispatcher| {
            dispatcher.is_saved() && !(dispatcher.is_empty() && dispatcher.has_copies_elsewhere())
        };
        link.wait_until(Instant::now() + CONFIRM_TIMEOUT, &is_done)
            .await;
    }

    /// Waits while the logs are sent. If another member can take them, this ends when the endpoint fails, and after
    /// `patience` or half of the time at the latest. Otherwise it ends when nothing was delivered for `patience`.
    async fn send(&self, patience: Duration) {
        let began = Instant::now();
        let hand_over_at = began + patience.min(self.deadline.saturating_duration_since(began) / 2);
        let mut records = self.logs.state().lag_records;
        let mut give_up_at = began + patience;
        while records > 0 {
            self.logs.flush(PROGRESS_INTERVAL).await;
            let now = Instant::now();
            let left = self.logs.state().lag_records;
            if left < records {
                give_up_at = give_up_at.max(self.deadline.min(now + patience));
            }
            records = left;
            let is_over = match self.destination.staying_members().is_empty() {
                true => now >= give_up_at.min(self.deadline.max(began + HAND_OVER_TIME_MIN)),
                false => now >= hand_over_at || self.logs.own.endpoint_status().is_away(),
            };
            if is_over {
                return;
            }
        }
    }

    fn log_result(&self, before: u64, reason: Option<String>) {
        let endpoint = self.logs.own.name();
        let left = self.logs.state().lag_records;
        if left < before {
            let records = before - left;
            tracing::info!(
                endpoint,
                records,
                "handed undelivered data to another member"
            );
        }
        if left > 0 {
            let reason = reason.as_deref().unwrap_or(match self.does_member_stay {
                true => "the time for the hand-over is over",
                false => "the time is over (--cluster.leave-timeout)",
            });
            tracing::warn!(
                endpoint,
                records = left,
                reason,
                "no other member has taken the undelivered data"
            );
        }
    }
}
