//! A member that cannot work at all, for example because its disk refuses data. Its keys go to the next members in
//! rank, and come back once it has worked for a while.
//!
//! ```text
//!            a failure             failures for 3 s, and another member is able
//!   Able  ------------->  Failing  ---------------------------------------------->  Unable: owns no keys
//!    ^                       | 10 s of success                                        | 10 s to 5 min of success
//!    +<----------------------+<-------------------------------------------------------+
//! ```
//! The members tell each other every change. So a fault that they all share leaves them all failing, and moves nothing.
//!
//! A member that ends its work on the group but stays in the cluster is `Retired`, from any of these states and for good.

use std::time::{Duration, Instant};

use super::machine::Handover;
use crate::Phase;

/// Time for which failures have to last before the keys move. Members that share the fault report it in this time.
const FAILING_MAX: Duration = Duration::from_secs(3);
/// Time without a failure after which a member is able again. It doubles with each relapse, up to the second value.
const RECOVERY_MIN: Duration = Duration::from_secs(10);
const RECOVERY_MAX: Duration = Duration::from_secs(300);
/// Time after a recovery in which another fault counts as a relapse.
const RELAPSE_WITHIN: Duration = Duration::from_secs(600);

/// The ability of a member to work on keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Ability {
    #[default]
    Able = 0,
    Failing = 1,
    Unable = 2,
    Retired = 3,
}

impl Ability {
    /// Returns the ability if it makes the rank skip the member.
    pub(super) fn as_obstacle(self) -> Option<Ability> {
        matches!(self, Ability::Unable | Ability::Retired).then_some(self)
    }
}

/// The failures of this node.
#[derive(Default)]
pub(super) struct Failures {
    pub(super) ability: Ability,
    failing_since: Option<Instant>,
    working_since: Option<Instant>,
    /// The time of success that ends the current or the last period as unable.
    recovery: Duration,
    recovered_at: Option<Instant>,
}

impl Handover {
    /// Reports a failure that concerns all keys of this node, such as a full disk. If failures span 3 s and another
    /// member has none, the keys move to the next members in rank. For a single key, see
    /// [`report_unable`](Handover::report_unable).
    ///
    /// While [`is_failing`](Handover::is_failing) is true, test the cause about once a second, and report each result
    /// here or to [`report_success`](Handover::report_success).
    pub fn report_failure(&mut self, now: Instant) {
        self.failures.working_since = None;
        let since = *self.failures.failing_since.get_or_insert(now);
        match self.failures.ability {
            Ability::Able => self.set_ability(now, Ability::Failing),
            Ability::Failing if now >= since + FAILING_MAX && self.is_another_able() => {
                let failures = &mut self.failures;
                let is_relapse = failures
                    .recovered_at
                    .is_some_and(|at| now < at + RELAPSE_WITHIN);
                failures.recovery = if is_relapse {
                    (failures.recovery * 2).min(RECOVERY_MAX)
                } else {
                    RECOVERY_MIN
                };
                self.set_ability(now, Ability::Unable);
            }
            Ability::Failing | Ability::Unable | Ability::Retired => {}
        }
    }

    /// Reports that this node could work again. Its keys come back after 10 s without a failure. That time doubles, up
    /// to 5 minutes, whenever they have to move again within 10 minutes.
    pub fn report_success(&mut self, now: Instant) {
        let failures = &mut self.failures;
        let needed = match failures.ability {
            Ability::Able | Ability::Retired => return,
            Ability::Failing => RECOVERY_MIN,
            Ability::Unable => failures.recovery,
        };
        if now >= *failures.working_since.get_or_insert(now) + needed {
            if failures.ability == Ability::Unable {
                failures.recovered_at = Some(now);
            }
            failures.failing_since = None;
            self.set_ability(now, Ability::Able);
        }
    }

    /// Returns true from a [failure](Handover::report_failure) until this node has recovered.
    pub fn is_failing(&self) -> bool {
        self.failures.ability != Ability::Able
    }

    /// Hands all keys over like a leaving node, while this node stays active for its other groups. The handover has to
    /// be driven as long as the node is a member, because it tells the others to skip this node.
    pub fn retire(&mut self, now: Instant) {
        if !self.is_retired() {
            self.restart.is_loading = false;
            self.set_ability(now, Ability::Retired);
        }
    }

    pub(super) fn is_retired(&self) -> bool {
        self.failures.ability == Ability::Retired
    }

    /// Returns true if another member works on the keys of this group, or is about to, and would take those of this node.
    pub(crate) fn has_heirs(&self) -> bool {
        if self.is_retired() && !self.eligibility.is_enabled {
            // Older members do not skip this node. They take its keys when it leaves.
            return false;
        }
        self.view.members().iter().any(|member| {
            let peer = self.key_sets.peers.get(&member.node.name);
            let is_retired = peer.is_some_and(|peer| peer.ability == Ability::Retired);
            member.node.name != self.me && member.phase != Phase::Leaving && !is_retired
        })
    }

    fn set_ability(&mut self, now: Instant, ability: Ability) {
        let before = std::mem::replace(&mut self.failures.ability, ability);
        for name in self.others() {
            self.ask_for_summary(&name);
        }
        if before.as_obstacle() != ability.as_obstacle() {
            self.place_all(now);
        }
    }
}
