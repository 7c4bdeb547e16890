//! [`Doubt`]: a member that may be on the smaller side of a split goes on collecting, but sends nothing for a while.
//!
//! A member holds its records only if they could overtake a backlog on the other side. So a first start, or the death
//! of most members, delays nothing while the destination is healthy.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::backlogs::standing::SPLIT_PATIENCE;
use crate::{Lease, NodeName, Phase, View};

/// The time in which a member finds the others when its network is back. It tries to reach them every 2 s.
const RECONNECT_PATIENCE: Duration = Duration::from_millis(2500);
/// The time after its start at which a member that has found no other asks whether the destination answers.
const LONE_PROBE_DELAY: Duration = Duration::from_millis(250);
/// The longest time between two losses of members that are taken for one event.
const LOSS_MEMORY: Duration = Duration::from_secs(10);
/// The fewest members whose loss is taken for a split. A single one is more likely dead.
const LOST_MIN: usize = 2;

/// The state of a member that may be separated from others.
pub(super) struct Doubt {
    started: Instant,
    has_met_members: bool,
    expects_members: bool,
    /// The members that have vanished lately without leaving, with the time of that.
    lost: BTreeMap<NodeName, Instant>,
    /// True if a member has vanished since the last call of `advance`.
    has_new_loss: bool,
    /// The beginning of a state in which the lost members are more than those in the view.
    minority_since: Option<Instant>,
    /// The beginning of a silence of all members, and whether they were several.
    cut_off: Option<(Instant, bool)>,
    hold: Hold,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Hold {
    None,
    Holding {
        since: Instant,
    },
    /// Some members are back, and the others are expected until this time.
    Meeting {
        until: Instant,
    },
    /// The members did not come, although the destination was within reach.
    Over {
        at: Instant,
    },
}

/// The signs that there are backlogs in the cluster.
pub(super) struct Signs {
    /// True if a member has reported a backlog, a log has a copy, or a probe has just failed.
    pub(super) has_backlogs: bool,
    /// The time since which this member's requests fail.
    pub(super) failing_since: Option<Instant>,
    /// The time since which the destination answers this member's probes.
    pub(super) reached_since: Option<Instant>,
}

impl Doubt {
    pub(super) fn new(now: Instant) -> Self {
        Doubt {
            started: now,
            has_met_members: false,
            expects_members: false,
            lost: BTreeMap::new(),
            has_new_loss: false,
            minority_since: None,
            cut_off: None,
            hold: Hold::None,
        }
    }

    pub(super) fn is_holding(&self) -> bool {
        matches!(self.hold, Hold::Holding { .. } | Hold::Meeting { .. })
    }

    pub(super) fn is_cut_off(&self) -> bool {
        self.cut_off.is_some()
    }

    /// Returns true if this member has started and found no other. An outage that ends before its first request has
    /// left backlogs, too, and only a probe shows it.
    pub(super) fn has_started_alone(&self, now: Instant) -> bool {
        self.expects_members && !self.has_met_members && now >= self.started + LONE_PROBE_DELAY
    }

    /// Returns true if there may be members that this one does not hear.
    pub(super) fn is_separated(&self, now: Instant, wait: Duration) -> bool {
        self.separated_until(now, wait).is_some()
    }

    pub(super) fn follow_view(&mut self, now: Instant, before: &View, view: &View) {
        self.has_met_members |= view.members().len() > 1;
        self.lost.retain(|name, _| view.member(name).is_none());
        for member in before.members() {
            if member.phase != Phase::Leaving && view.member(&member.node.name).is_none() {
                self.lost.insert(member.node.name.clone(), now);
                self.has_new_loss = true;
            }
        }
        self.count_sides(now, view);
    }

    pub(super) fn set_contact(&mut self, now: Instant, lease: &Lease, expects_members: bool) {
        let is_from_several = lease.is_cut_off_from_several(now);
        self.cut_off = lease
            .cut_off_since(now)
            .map(|since| (since, is_from_several));
        self.expects_members = expects_members;
    }

    /// Begins or ends the hold, which lasts at most `wait`. Returns true if reports have to be exchanged before
    /// anything more is sent.
    pub(super) fn advance(
        &mut self,
        now: Instant,
        view: &View,
        signs: &Signs,
        wait: Duration,
    ) -> bool {
        let memory = match self.minority_since.is_some() || self.is_holding() {
            true => SPLIT_PATIENCE,
            false => LOSS_MEMORY,
        };
        if self.lost.values().all(|at| now >= *at + memory) {
            self.lost.clear();
        }
        self.count_sides(now, view);
        let has_new_loss = std::mem::take(&mut self.has_new_loss);
        let Some(least_until) = self.separated_until(now, wait) else {
            // The other side of a split vanishes from the view one by one, over several seconds. Only the answers of
            // the remaining members show that this is not the smaller side.
            return self.meet(now) || has_new_loss && signs.has_backlogs;
        };
        match self.hold {
            Hold::Meeting { .. } => self.hold = Hold::Holding { since: now },
            Hold::None if signs.has_backlogs || signs.failing_since.is_some() => {
                self.hold = Hold::Holding { since: now };
            }
            Hold::Over { at } if signs.failing_since.is_some_and(|since| since > at) => {
                self.hold = Hold::Holding { since: now };
            }
            Hold::Holding { since } => {
                // While the destination is out of reach, too, it is the network of this member that fails.
                let reached = signs.reached_since;
                let is_alone = reached.is_some_and(|reached| now >= reached + RECONNECT_PATIENCE);
                if is_alone && now >= least_until || now >= since + wait {
                    self.hold = Hold::Over { at: now };
                }
            }
            Hold::None | Hold::Over { .. } => {}
        }
        false
    }

    /// Ends the hold when all lost members are back, or have had the time for that. Returns true if it ends.
    fn meet(&mut self, now: Instant) -> bool {
        let was_holding = self.is_holding();
        let until = match self.hold {
            Hold::Meeting { until } => until,
            _ => now + 2 * RECONNECT_PATIENCE,
        };
        let is_waiting = was_holding && !self.lost.is_empty() && now < until;
        self.hold = if is_waiting {
            Hold::Meeting { until }
        } else {
            Hold::None
        };
        was_holding && !is_waiting
    }

    /// Returns the time until which a hold lasts at least, or `None` if this member is not separated from others.
    fn separated_until(&self, now: Instant, wait: Duration) -> Option<Instant> {
        let patience = SPLIT_PATIENCE.min(wait);
        let is_lone_starter = self.expects_members && !self.has_met_members;
        let at_start =
            Some(self.started + patience).filter(|until| is_lone_starter && now < *until);
        let cut_off = self
            .cut_off
            .map(|(since, is_from_several)| match is_from_several {
                true => since + patience,
                false => since,
            });
        let minority = self.minority_since.map(|since| since + patience);
        // A member that is cut off loses its view later, which must not prolong the hold.
        cut_off.or(minority).or(at_start)
    }

    fn count_sides(&mut self, now: Instant, view: &View) {
        let present = view.members();
        // Of two equal sides, the one with the lowest name goes on.
        let has_lowest_name =
            self.lost.keys().next() > present.first().map(|first| &first.node.name);
        let is_minority = self.lost.len() >= LOST_MIN
            && (self.lost.len() > present.len()
                || self.lost.len() == present.len() && !has_lowest_name);
        self.minority_since = is_minority.then(|| self.minority_since.unwrap_or(now));
    }
}
