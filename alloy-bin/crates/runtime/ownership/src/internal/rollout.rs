//! The protocol of a staged rollout, without I/O and without a coordinator.
//!
//! Each member announces one [`Status`], and decides from the statuses in its view. So nothing has to be sent again,
//! and a member that dies takes only its own status with it.
//!
//! ```text
//! Observing ──► Waiting ──► Trying ──► Passed ──► Accepted     all work is covered by trials that have passed
//!     └────────────┴───────────┴──────────┴─────► Refused      the trial fails here, or another member says so
//!                                                    └─► Forced   from any stage: an operator, or another member says so
//! ```
//!
//! The waiting member with the most work tries first. Its trial says nothing about components that have no data there,
//! so members with such work try next, at the same time. Only then do all follow.

use std::cmp::Reverse;
use std::time::{Duration, Instant};

use super::announcement::{Stage, Status};

/// The time for which a member waits before a trial. Its status reaches the others in less.
const SETTLE: Duration = Duration::from_secs(3);

/// A step that the member has to take before it polls again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Load the new version, and report the result of its trial to [`Rollout::handle_verdict`].
    Try,
    /// Load the last good version again.
    GoBack,
    /// Load the new version unless it runs, save it as the last good one, and call [`Rollout::handle_accepted`]. If it
    /// cannot be loaded, call [`Rollout::handle_files`] with `None`.
    Accept,
}

/// One member's part in rollouts.
#[derive(Debug)]
pub struct Rollout {
    me: String,
    good: String,
    /// The status for the good version. A member that has only started with it has none, because it proves nothing.
    proof: Option<Status>,
    /// The status for the version in the member's files, if that is another one.
    new: Option<Status>,
    waiting_since: Option<Instant>,
    /// True if another version than the good one runs.
    is_on_trial: bool,
}

/// The combined statuses of all members for one version, as one member sees them.
#[derive(Default)]
struct Tally<'a> {
    is_forced: bool,
    refusal: Option<&'a str>,
    is_accepted: bool,
    /// The work that trials have covered, if one has passed.
    covered: Option<u64>,
    /// The work of the other members that wait.
    waiting: u64,
    /// The work of the other members that try, if there are any.
    trying: Option<u64>,
    /// The work of those waiting members that go before this one, if there are any.
    waiting_before: Option<u64>,
    /// The work of those trying members that go before this one, if there are any.
    trying_before: Option<u64>,
}

impl Rollout {
    /// Creates the protocol for a member that runs the version `good`.
    pub fn new(me: &str, good: &str) -> Self {
        Rollout {
            me: me.to_owned(),
            good: good.to_owned(),
            proof: None,
            new: None,
            waiting_since: None,
            is_on_trial: false,
        }
    }

    /// Returns the last good version.
    pub fn good(&self) -> &str {
        &self.good
    }

    /// Returns the status that the member has to announce.
    pub fn status(&self) -> Option<&Status> {
        self.new.as_ref().or(self.proof.as_ref())
    }

    /// Handles the version that the member's files have now. `None` stands for files that cannot be loaded.
    pub fn handle_files(&mut self, version: Option<&str>) {
        if self.new.as_ref().map(|new| new.version.as_str()) != version {
            let version = version.filter(|version| *version != self.good);
            self.new = version.map(|version| Status::new(Stage::Observing, version));
        }
    }

    /// Handles the news that the member knows what is normal, and which components have data.
    pub fn handle_observed(&mut self, now: Instant, work: u64) {
        if let Some(new) = self.new_in(Stage::Observing) {
            new.stage = Stage::Waiting;
            new.work = work;
            self.waiting_since = Some(now);
        }
    }

    /// Handles the end of the trial on this member.
    pub fn handle_verdict(&mut self, verdict: Result<(), String>) {
        let verdict = verdict.map_err(|reason| format!("{}: {reason}", self.me));
        match (self.new_in(Stage::Trying), verdict) {
            (Some(new), Ok(())) => new.stage = Stage::Passed,
            (Some(new), Err(reason)) => new.refuse(&reason),
            (None, _) => {}
        }
    }

    /// Handles a refusal that the member has saved before a restart.
    pub fn handle_saved_refusal(&mut self, version: &str, reason: &str) {
        if let Some(new) = self.new.as_mut().filter(|new| new.version == version) {
            new.refuse(reason);
        }
    }

    /// Handles an operator's order to run a version. Returns false if the member's files have another one.
    pub fn handle_force(&mut self, version: &str) -> bool {
        let forced = Some(Status::new(Stage::Forced, version));
        match &self.new {
            Some(new) if new.version == version => self.new = forced,
            None if self.good == version => self.proof = forced,
            _ => return false,
        }
        true
    }

    /// Handles the end of [`Action::Accept`].
    pub fn handle_accepted(&mut self) {
        if let Some(new) = self.new.take() {
            self.good.clone_from(&new.version);
            self.proof = Some(new);
            self.is_on_trial = false;
        }
    }

    /// Decides from the statuses of the members, and returns the next step. Call it at least once a second.
    pub fn poll_action(&mut self, now: Instant, members: &[(String, Status)]) -> Option<Action> {
        let stage_before = self.new.as_ref().map(|new| new.stage);
        // A trial of an earlier version ends before anything else begins.
        if self.is_on_trial && matches!(stage_before, None | Some(Stage::Observing)) {
            return self.go_back();
        }
        match self.decide(now, members)? {
            Stage::Accepted | Stage::Forced => Some(Action::Accept),
            Stage::Trying if !self.is_on_trial => {
                self.is_on_trial = true;
                Some(Action::Try)
            }
            Stage::Trying | Stage::Passed => None,
            Stage::Observing | Stage::Waiting | Stage::Refused => self.go_back(),
        }
    }

    fn go_back(&mut self) -> Option<Action> {
        std::mem::take(&mut self.is_on_trial).then_some(Action::GoBack)
    }

    /// Moves the new version to its next stage, and returns that.
    fn decide(&mut self, now: Instant, members: &[(String, Status)]) -> Option<Stage> {
        let new = self.new.as_mut()?;
        let tally = Tally::of(&self.me, new, members);
        let has_settled = self
            .waiting_since
            .is_some_and(|since| now >= since + SETTLE);
        if tally.is_forced {
            *new = Status::new(Stage::Forced, &new.version);
        } else if !new.stage.is_open() {
            // Only an operator changes a decision.
        } else if let Some(reason) = tally.refusal {
            new.refuse(reason);
        } else if let Some(covered) = tally.allows_to_follow(new) {
            new.stage = Stage::Accepted;
            new.work = covered;
        } else if new.stage == Stage::Trying && covers(tally.trying_before, new.work) {
            // Two members have begun without seeing each other.
            new.stage = Stage::Waiting;
            self.waiting_since = Some(now);
        } else if new.stage == Stage::Waiting && has_settled && tally.needs_trial(new.work) {
            new.stage = Stage::Trying;
        }
        Some(new.stage)
    }

    fn new_in(&mut self, stage: Stage) -> Option<&mut Status> {
        self.new.as_mut().filter(|new| new.stage == stage)
    }
}

impl<'a> Tally<'a> {
    fn of(me: &str, own: &Status, members: &'a [(String, Status)]) -> Self {
        let mut tally = Tally {
            covered: (own.stage == Stage::Passed).then_some(own.work),
            ..Tally::default()
        };
        for (name, status) in members {
            if name == me || status.version != own.version {
                continue;
            }
            let is_before = place(name, status) < place(me, own);
            match status.stage {
                Stage::Observing => {}
                Stage::Waiting => {
                    tally.waiting |= status.work;
                    if is_before {
                        add(&mut tally.waiting_before, status.work);
                    }
                }
                Stage::Trying => {
                    add(&mut tally.trying, status.work);
                    if is_before {
                        add(&mut tally.trying_before, status.work);
                    }
                }
                Stage::Passed => add(&mut tally.covered, status.work),
                Stage::Accepted => {
                    tally.is_accepted = true;
                    add(&mut tally.covered, status.work);
                }
                Stage::Refused => tally.refusal = tally.refusal.or(Some(&status.reason)),
                Stage::Forced => tally.is_forced = true,
            }
        }
        tally
    }

    /// Returns the covered work if no further trial is needed before this member follows.
    fn allows_to_follow(&self, own: &Status) -> Option<u64> {
        let is_decided = self.is_accepted
            || (own.stage != Stage::Observing
                && self.trying.is_none()
                && covers(self.covered, self.waiting));
        self.covered
            .filter(|_| is_decided && covers(self.covered, own.work))
    }

    /// True if a waiting member with this work has to try.
    fn needs_trial(&self, work: u64) -> bool {
        let Some(covered) = self.covered else {
            return self.trying.is_none() && self.waiting_before.is_none();
        };
        let by_others = self.trying.unwrap_or(0) | self.waiting_before.unwrap_or(0);
        !covers(Some(covered | by_others), work)
    }
}

/// Returns a member's place in the order of trials: more work comes first.
fn place<'a>(name: &'a str, status: &Status) -> (Reverse<u32>, &'a str) {
    (Reverse(status.work.count_ones()), name)
}

fn add(all: &mut Option<u64>, work: u64) {
    *all.get_or_insert(0) |= work;
}

fn covers(all: Option<u64>, work: u64) -> bool {
    all.is_some_and(|all| work & !all == 0)
}

#[cfg(test)]
mod tests;
