//! The renewal of the node's [`Lease`]: the node notices that it was stalled, or that it hears nobody. If the others
//! may have taken over its keys meanwhile, it counts an interruption in its view, and its handovers claim the keys again.

use std::sync::Arc;
use std::time::{Duration, Instant};

use rand::seq::IteratorRandom;

use super::isolation::OTHERS_MIN;
use super::protocol::Swim;
use super::watch::{heartbeat_patience, silence_max};
use crate::membership::{Lease, Phase, View};
use crate::timeouts::ABSENCE_TIMEOUT;

/// Longest time that a node counts as cut off from several members. They rarely die together.
const CUT_OFF_MAX: Duration = Duration::from_secs(15 * 60);
/// Number of members that a node asks at each check while it hears nobody. It makes four checks before it counts as cut
/// off, so it misses a living half of the cluster in one of 65,000 cases.
const SOUGHT_MEMBERS: usize = 4;

pub(super) struct Renewal {
    renewed: Instant,
    resumed: Option<Instant>,
    interrupted_at: Option<Instant>,
    has_met_members: bool,
    cut_off: Option<CutOff>,
}

struct CutOff {
    since: Instant,
    /// The number of members that became silent.
    others: usize,
}

impl Renewal {
    pub(super) fn new(now: Instant) -> Self {
        Renewal {
            renewed: now,
            resumed: None,
            interrupted_at: None,
            has_met_members: false,
            cut_off: None,
        }
    }
}

impl Swim {
    /// Returns the node's lease, as of the last call of a `handle_*` function.
    pub fn lease(&self) -> Lease {
        let cut_off = self
            .renewal
            .cut_off
            .as_ref()
            .map(|CutOff { since, others }| {
                *since
                    ..*since
                        + if *others < OTHERS_MIN {
                            ABSENCE_TIMEOUT
                        } else {
                            CUT_OFF_MAX
                        }
            });
        // A stall of 1.5 watch intervals plus the suspicion time is tolerated. Half an interval is the margin.
        let duration = self.timing.watch_interval + self.timing.suspicion;
        Lease {
            rejoins: self.stats.rejoins,
            renewed: self.renewal.renewed,
            duration: (self.view.members().len() > 1).then_some(duration),
            stall_min: self.timing.watch_interval,
            resumed: self.renewal.resumed,
            interruptions: self.view.interruptions,
            interrupted_at: self.renewal.interrupted_at,
            has_met_members: self.renewal.has_met_members,
            heard: self.isolation.heard,
            cut_off,
            has_lost_several: self
                .renewal
                .cut_off
                .as_ref()
                .is_some_and(|cut_off| cut_off.others >= OTHERS_MIN),
        }
    }

    /// Notes that the node runs. This comes first in every function that handles input.
    pub(super) fn renew_lease(&mut self, now: Instant) {
        let lease = self.lease();
        if now >= lease.renewed + lease.stall_min {
            self.renewal.resumed = Some(now);
        }
        self.renewal.renewed = now.max(lease.renewed);
        if lease.is_expired(now) {
            self.interrupt();
        }
    }

    /// Asks further members for a sign of life if nobody is heard. Only two members send heartbeats to this node, and
    /// both may have failed, for example with their zone.
    pub(super) fn seek_contact(&mut self, now: Instant) {
        let patience = heartbeat_patience(self.timing.watch_interval);
        if self.renewal.cut_off.is_some() || now <= self.isolation.heard + patience {
            return;
        }
        let members = self.foca.iter_members().map(foca::Member::id);
        let unwatched = members.filter(|identity| !self.watch.is_watched(identity));
        for identity in unwatched.cloned().sample(&mut self.random, SOUGHT_MEMBERS) {
            self.send_watch(&identity);
        }
    }

    /// Notes that the node is cut off if all members are silent. The time of a stall does not count as silence.
    pub(super) fn check_contact(&mut self, now: Instant) {
        let heard = self
            .renewal
            .resumed
            .map_or(self.isolation.heard, |at| at.max(self.isolation.heard));
        if self.renewal.cut_off.is_some() || now <= heard + silence_max(self.timing.watch_interval)
        {
            return;
        }
        let others = self
            .view
            .members()
            .iter()
            .filter(|member| member.node.name != self.mine.name);
        let others = others
            .filter(|member| member.phase != Phase::Leaving)
            .count();
        self.renewal.cut_off = (others > 0).then_some(CutOff { since: now, others });
    }

    /// Notes that a member is heard. A node that was cut off remains so until it has a member in its view.
    pub(super) fn regain_contact(&mut self) {
        self.renewal.has_met_members |= self.view.members().len() > 1;
        // Of two members, neither has more reason than the other to doubt its keys.
        if self.view.members().len() > 1
            && let Some(cut_off) = self.renewal.cut_off.take()
            && cut_off.others >= OTHERS_MIN
        {
            self.interrupt();
        }
    }

    pub(crate) fn interrupt(&mut self) {
        self.renewal.interrupted_at = Some(self.renewal.renewed);
        let View {
            epoch,
            interruptions,
            content,
        } = View::clone(&self.view);
        self.view = Arc::new(View {
            epoch: epoch + 1,
            interruptions: interruptions + 1,
            content,
        });
    }
}
