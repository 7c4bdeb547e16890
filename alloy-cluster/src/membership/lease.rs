//! [`Lease`]: what a node knows about its own stalls and about its contact with the other members.

use std::ops::Range;
use std::time::{Duration, Instant};

use super::contact::{Contact, VIEW_RECOVERY};

/// The evidence that the other members have not replaced this node. The membership protocol renews the lease several
/// times per watch interval, so it expires during a stall, before any task of the process runs again.
///
/// Get a new one from [`Swim::lease`](crate::membership::Swim::lease) or `Cluster::lease` for each check.
/// [`Handover::may_act`](crate::Handover::may_act) tells whether it allows work on a key.
#[derive(Debug, Clone)]
pub struct Lease {
    /// The time at which the protocol ran last.
    pub(crate) renewed: Instant,
    /// The time after `renewed` from which on the others may have declared this node down. `None` without other
    /// members.
    pub(crate) duration: Option<Duration>,
    /// The shortest time without a renewal that counts as a stall.
    pub(crate) stall_min: Duration,
    /// The end of the last stall.
    pub(crate) resumed: Option<Instant>,
    /// The number of times that the others may have taken over this node's keys.
    pub(crate) interruptions: u64,
    /// The time of the last interruption.
    pub(crate) interrupted_at: Option<Instant>,
    /// The number of times that this node has learned that the others had declared it down.
    pub(crate) rejoins: u64,
    pub(crate) has_met_members: bool,
    /// The time at which the last packet of another member arrived.
    pub(crate) heard: Instant,
    /// The time for which this node counts as cut off, unless it hears a member.
    pub(crate) cut_off: Option<Range<Instant>>,
    /// True if the node is cut off from two or more members.
    pub(crate) has_lost_several: bool,
}

impl Lease {
    /// Returns the state of this node's contact with the other members.
    #[doc(hidden)]
    pub fn contact(&self, now: Instant) -> Contact {
        let is_recovering = self
            .interrupted_at
            .is_some_and(|at| now < at + VIEW_RECOVERY);
        match self.cut_off_since(now) {
            Some(_) => Contact::CutOff,
            None if !self.has_met_members => Contact::Starting,
            None if is_recovering || self.is_expired(now) => Contact::Stalled,
            None => Contact::Connected,
        }
    }

    /// Returns true if this node was stalled at some time between `since` and `now`, for a watch interval or longer. A
    /// timeout that expired in that time says nothing about the other side.
    pub fn was_stalled(&self, since: Instant, now: Instant) -> bool {
        now >= self.renewed + self.stall_min || self.resumed.is_some_and(|resumed| resumed > since)
    }

    /// Returns the time since which this node is cut off: it had other members, and hears none of them. Their keys may
    /// run here although they are alive, and what fails here may work for them.
    ///
    /// If the silence lasts, the others are assumed to be dead: after 15 minutes, or after one minute if there was only
    /// one other member.
    pub fn cut_off_since(&self, now: Instant) -> Option<Instant> {
        self.cut_off
            .as_ref()
            .filter(|time| now < time.end)
            .map(|time| time.start)
    }

    /// Returns true if this node is [cut off](Lease::cut_off_since) from two or more members. They rarely die together,
    /// so they have probably taken over its keys.
    pub fn is_cut_off_from_several(&self, now: Instant) -> bool {
        self.has_lost_several && self.cut_off_since(now).is_some()
    }

    /// Returns true if this node has heard another member at `time` or later, or has no other member. Within 2.5 watch
    /// intervals after `time`, this becomes true or the node is [cut off](Lease::cut_off_since).
    pub fn has_contact_after(&self, time: Instant) -> bool {
        self.duration.is_none() || self.heard >= time
    }

    pub(crate) fn is_expired(&self, now: Instant) -> bool {
        self.duration
            .is_some_and(|duration| now >= self.renewed + duration)
    }
}
