//! The released items that the agent itself no longer uses.

use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::time::Instant;

use alloy_cluster::handovers::{Backlog, BacklogStatus};
use bytes::Bytes;

use crate::backlogs::{Destination, file_in};
use crate::files::log_shard::{BegunPeriod, LogShard};
use crate::files::periods::OwnerFence;
use crate::member::shard::Shard;
use crate::service::Ownership;

impl Ownership {
    /// Returns the destination with this name, or `None` without a cluster. The backlogs of other members are kept in a
    /// file in `folder`, which is read here.
    pub fn destination(&self, name: &str, folder: PathBuf) -> Option<Destination> {
        self.destinations()
            .open_destination("", &[name], file_in(&folder, name))
    }

    /// The released name of [`Ownership::owner_fence`].
    pub fn tenures(&self) -> OwnerFence {
        self.owner_fence()
    }
}

/// These methods are for programs that index their logs themselves.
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
            if backlogs.changes() == self.saved_changes().load(Ordering::Relaxed) {
                return;
            }
            (backlogs.changes(), backlogs.save(Instant::now()))
        };
        if self.write_state(saved).await {
            self.saved_changes().store(changes, Ordering::Relaxed);
        }
    }
}

impl Shard {
    /// The released name of [`Shard::begin_period`].
    pub fn begin_tenure(
        &self,
        key: u64,
        state: Option<&Bytes>,
        from_ns: i64,
        now_ns: i64,
    ) -> Option<u64> {
        self.begin_period(key, state, from_ns, now_ns)
    }

    /// The released name of [`Shard::end_period`].
    pub fn end_tenure(&self, key: u64, position: Option<Bytes>) {
        self.end_period(key, position);
    }
}

impl LogShard {
    /// The released name of [`LogShard::begin_period`].
    pub fn begin_tenure(
        &self,
        key: u64,
        state: Option<&Bytes>,
        from_ns: i64,
    ) -> Option<BegunPeriod> {
        self.begin_period(key, state, from_ns)
    }
}
