//! The released methods of [`Destination`], for programs that index their logs themselves.

use std::sync::atomic::Ordering;
use std::time::Instant;

use alloy_cluster::{Backlog, BacklogStatus, Backlogs};

use super::Destination;
use alloy_cluster::timeouts::CONFIRM_TIMEOUT;

impl Destination {
    /// Follows the view, and does the work that is due. The endpoint calls this several times a second, and tells
    /// whether its last request was taken.
    pub fn tick(&self, is_delivering: bool) {
        self.change_backlogs(|backlogs, now| backlogs.set_delivering(now, is_delivering));
    }

    /// Sets this member's backlog.
    pub fn set_backlog(&self, backlog: Backlog) {
        self.change_backlogs(|backlogs, now| backlogs.set_own(now, backlog));
    }

    /// Waits until the other members know this member's backlog, for at most a second.
    pub async fn announce(&self) {
        self.change_backlogs(Backlogs::announce);
        let confirmed = async {
            loop {
                let received = self.core.received.notified();
                if self.dispatcher().backlogs().is_announced() {
                    return;
                }
                received.await;
            }
        };
        // A member that has not confirmed gets the report again later.
        let _ = tokio::time::timeout(CONFIRM_TIMEOUT, confirmed).await;
    }

    /// Returns false while a member that has just started waits for the reports of the other members.
    pub fn is_ready(&self) -> bool {
        self.dispatcher().backlogs().is_ready()
    }

    /// Returns true if no other member is known to have an older record of this lane.
    pub fn may_send(&self, lane: u64, stamp_ms: u64) -> bool {
        self.dispatcher().backlogs().may_send(lane, stamp_ms)
    }

    /// Returns the other members that have a backlog.
    pub fn statuses(&self) -> Vec<BacklogStatus> {
        self.dispatcher().backlogs().statuses().collect()
    }

    /// Writes the backlogs of the other members to the file if they have changed.
    pub async fn save(&self) {
        let (changes, saved) = {
            let dispatcher = self.dispatcher();
            let backlogs = dispatcher.backlogs();
            if backlogs.changes() == self.core.saved.load(Ordering::Relaxed) {
                return;
            }
            (backlogs.changes(), backlogs.save(Instant::now()))
        };
        if self.write_state(saved).await {
            self.core.saved.store(changes, Ordering::Relaxed);
        }
    }

    fn change_backlogs(&self, change: impl FnOnce(&mut Backlogs, Instant)) {
        let lease = self.ownership.network().map(|peers| peers.cluster.lease());
        self.ownership.dispatch(&self.core, |dispatcher, now| {
            if let Some(lease) = &lease {
                dispatcher.backlogs_mut().set_lease(now, lease);
            }
            change(dispatcher.backlogs_mut(), now);
        });
    }
}
