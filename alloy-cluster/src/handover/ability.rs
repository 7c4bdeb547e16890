//! A member that cannot work at all, for example because its disk refuses data. Its keys go to the next members in
//! rank, and come back once it has worked for a while.
//!
//! ```text
//!            a failure             failures for 3 s, and another member is able
//!   Able  ------------->  Failing  ---------------------------------------------->  Unable: owns no keys
//!    ^                       |     <----------------------------------------------    |
//!    |                       |       another member is failing, and none is able      |
//!    |                       | 10 s of success                                        | 10 s to 5 min of success
//!    +<----------------------+<-------------------------------------------------------+
//! ```
//! The members tell each other every change. So a fault that they all share leaves them all failing, in whatever order it has
//! reached them, and each has its usual keys. The last able member becomes failing only when its failures span 3 s, because
//! that gives keys back to members that cannot work.
//!
//! A member that ends its work on the group but stays in the cluster is `Retired`, from any of these states and for good.

use std::time::{Duration, Instant};

/// Time for which failures have to last before the keys move. Members that share the fault report it in this time.
const FAILING_MAX: Duration = Duration::from_secs(3);
/// Time without a failure after which a member is able again. It doubles with each relapse, up to the second value.
const RECOVERY_MIN: Duration = Duration::from_secs(10);
const RECOVERY_MAX: Duration = Duration::from_secs(300);
/// Time after a recovery in which another fault counts as a relapse.
const RELAPSE_WITHIN: Duration = Duration::from_secs(600);

/// The ability of a member to work on keys, from the best to the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) enum Ability {
    #[default]
    Able = 0,
    Failing = 1,
    Unable = 2,
    Retired = 3,
}

/// The failures of this node. They decide on its next ability.
#[derive(Default)]
pub(super) struct Failures {
    failing_since: Option<Instant>,
    working_since: Option<Instant>,
    /// The time of success that ends the current or the last period as unable.
    recovery: Duration,
    recovered_at: Option<Instant>,
}

impl Failures {
    /// Returns true from a failure until the recovery.
    pub(super) fn is_failing(&self) -> bool {
        self.failing_since.is_some()
    }

    /// Returns the time at which this node has last got its keys back.
    pub(super) fn recovered_at(&self) -> Option<Instant> {
        self.recovered_at
    }

    /// Notes a failure, and returns the ability after it. `best_other` is the best ability among the other members.
    pub(super) fn fail(
        &mut self,
        now: Instant,
        ability: Ability,
        best_other: Option<Ability>,
    ) -> Ability {
        self.working_since = None;
        let has_lasted = now >= *self.failing_since.get_or_insert(now) + FAILING_MAX;
        match (ability, best_other) {
            (Ability::Able, Some(Ability::Unable)) if !has_lasted => Ability::Able,
            (Ability::Able, _) | (Ability::Unable, Some(Ability::Failing)) => Ability::Failing,
            (Ability::Failing, Some(Ability::Able)) if has_lasted => {
                let is_relapse = self
                    .recovered_at
                    .is_some_and(|at| now < at + RELAPSE_WITHIN);
                self.recovery = if is_relapse {
                    (self.recovery * 2).min(RECOVERY_MAX)
                } else {
                    RECOVERY_MIN
                };
                Ability::Unable
            }
            _ => ability,
        }
    }

    /// Notes a success, and returns the ability after it.
    pub(super) fn succeed(
        &mut self,
        now: Instant,
        ability: Ability,
        best_other: Option<Ability>,
    ) -> Ability {
        let needed = match (ability, best_other) {
            _ if !self.is_failing() => return ability,
            (Ability::Retired, _) => return ability,
            (Ability::Unable, Some(Ability::Failing)) => return Ability::Failing,
            (Ability::Able | Ability::Failing, _) => RECOVERY_MIN,
            (Ability::Unable, _) => self.recovery,
        };
        if now < *self.working_since.get_or_insert(now) + needed {
            return ability;
        }
        if ability == Ability::Unable {
            self.recovered_at = Some(now);
        }
        self.failing_since = None;
        Ability::Able
    }
}
