//! The protocol of a staged rollout, without I/O, timers or a coordinator.
//!
//! Each member announces one [`Status`]: the cluster's last [`Decision`] as it knows it, and the stage of the version in
//! its own files. The highest decision in a view holds for all members.
//!
//! ```text
//! Observing ──► Waiting ──► Trying ──► Passed ──► Accepted     all members have passed
//!     ▲                        ├──────────┴─────► Refused      a member has found a fault of the change
//!     └────────────────────────┘                               a member has found a fault that may be an outage
//! any stage ────────────────────────────────────► Forced       a revert, or an operator's order
//! ```
//!
//! A trial runs only while all members have the same files. The member with the most work tries first, and then all
//! others. If the versions divide shared work differently, all members try at once.

use std::cmp::Reverse;

use super::announcement::{Decision, Stage, Status};

/// The number of earlier versions that load without a trial. Helm keeps as many revisions.
const EARLIER_MAX: usize = 10;

/// The steps by which a decision raises the generation. Of two decisions that members take without knowing of each
/// other, going back outranks accepting, and an order outranks both.
const ACCEPT: u64 = 1;
const GO_BACK: u64 = 2;
const FORCE: u64 = 3;

/// The result of a trial on one member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// The trial has found no fault.
    Passed,
    /// The trial has found a fault that an outage could have caused, too. It counts if it occurs in a second trial.
    Doubtful(String),
    /// The trial has found a fault that only the change can have caused.
    Failed(String),
}

/// The members that load a version at the beginning of its trial.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Beginning {
    /// One member tries first.
    One,
    /// All members try at once, because two versions would both collect the same targets, or neither would.
    All,
}

/// One member's part in rollouts.
#[derive(Debug)]
pub struct Rollout {
    me: String,
    decision: Decision,
    /// The versions that were accepted before, the oldest first.
    earlier: Vec<String>,
    /// The version in the member's files, if they are valid. It stays while it is on trial.
    files: Option<String>,
    /// The stage of that version, unless it is the accepted one.
    stage: Stage,
    work: u64,
    /// The reason for a refusal, or for the repetition of a trial.
    reason: String,
}

impl Rollout {
    /// Creates the protocol for a member that has started with `version`, at a time in seconds since the Unix epoch.
    pub fn new(me: &str, version: &str, started_s: u64) -> Self {
        Rollout {
            me: me.to_owned(),
            decision: Decision {
                generation: 0,
                founded_s: Reverse(started_s),
                version: version.to_owned(),
                is_forced: false,
            },
            earlier: Vec::new(),
            files: None,
            stage: Stage::Observing,
            work: 0,
            reason: String::new(),
        }
    }

    /// Returns the last decision.
    pub fn decision(&self) -> &Decision {
        &self.decision
    }

    /// Returns the versions that were accepted before, the oldest first.
    pub fn earlier(&self) -> &[String] {
        &self.earlier
    }

    /// Returns the version that the member has to run.
    pub fn wanted(&self) -> &str {
        let tried = self.new_version().filter(|_| self.stage.is_on_trial());
        tried.unwrap_or(&self.decision.version)
    }

    /// Returns the status that the member has to announce.
    pub fn status(&self) -> Status {
        let (stage, work) = match self.new_version() {
            Some(_) => (self.stage, self.work),
            None if self.decision.is_forced => (Stage::Forced, 0),
            // An older member follows without a trial if the work of an accepted version covers its own.
            None if self.decision.generation > 0 => (Stage::Accepted, u64::MAX),
            None => (Stage::Accepted, 0),
        };
        Status {
            stage,
            version: self.new_version().unwrap_or(self.wanted()).to_owned(),
            work,
            reason: self.reason.clone(),
            decision: Some(self.decision.clone()),
        }
    }

    /// Returns the members whose files have another version than those of this member.
    pub fn awaited<'a>(&self, members: &'a [(String, Status)]) -> Vec<&'a str> {
        let version = self.status().version;
        let others = self
            .others(members)
            .filter(|(_, status)| status.decision.is_some() && status.version != version);
        others.map(|(name, _)| name.as_str()).collect()
    }

    /// Returns the work of the other members on which the new version runs.
    pub fn work_of_others(&self, members: &[(String, Status)]) -> u64 {
        let mut work = 0;
        for (_, status) in self.peers(members) {
            if status.stage.is_on_trial() {
                work |= status.work;
            }
        }
        work
    }

    /// Handles the versions that were accepted before this member started.
    pub fn handle_earlier(&mut self, versions: Vec<String>) {
        versions.into_iter().for_each(|one| self.remember(one));
    }

    /// Handles the version that the member's files have now. `None` stands for files that cannot be loaded. Returns false
    /// if a trial has to end first, which only a revert interrupts; then call this again later.
    pub fn handle_files(&mut self, version: Option<&str>) -> bool {
        if self.files.as_deref() == version {
            return true;
        }
        let has_run = |version| version == self.decision.version || self.is_earlier(version);
        if self.stage.is_on_trial() && !version.is_some_and(has_run) {
            return false;
        }
        // The first files of a member may be outdated, so they are no revert.
        let is_change = self.files.is_some();
        self.files = version.map(str::to_owned);
        self.begin();
        if is_change && self.is_revert() {
            self.accept(FORCE);
        }
        true
    }

    /// Handles a refusal that the member has saved before a restart.
    pub fn handle_saved_refusal(&mut self, version: &str, reason: &str) {
        if self.new_version() == Some(version) {
            self.stage = Stage::Refused;
            self.reason = Status::cut(reason);
        }
    }

    /// Handles the components that pass data on. The first call tells that the accepted version has been observed.
    pub fn handle_work(&mut self, work: u64) {
        if self.stage == Stage::Observing {
            (self.stage, self.work) = (Stage::Waiting, work);
        } else if self.stage.is_on_trial() {
            // The work of waiting members stays as it is, so that all agree on their order.
            self.work = work;
        }
    }

    /// Handles the result of the trial on this member.
    pub fn handle_verdict(&mut self, verdict: Verdict) {
        if !self.stage.is_on_trial() {
            return;
        }
        let (stage, reason) = match verdict {
            Verdict::Passed => return self.stage = Stage::Passed,
            Verdict::Doubtful(reason) if self.reason.is_empty() => (Stage::Observing, reason),
            Verdict::Doubtful(reason) | Verdict::Failed(reason) => (Stage::Refused, reason),
        };
        self.go_back(stage, &format!("{}: {reason}", self.me));
    }

    /// Handles an operator's order to try a refused version again.
    pub fn handle_retry(&mut self) {
        if self.stage == Stage::Refused {
            self.go_back(Stage::Observing, "");
        }
    }

    /// Handles an operator's order to run the version in the member's files.
    pub fn handle_force(&mut self, version: &str) {
        self.files = Some(version.to_owned());
        self.accept(FORCE);
    }

    /// Takes the decision of the running members at the start, even if this member's clock says that it is older.
    pub fn handle_running(&mut self, members: &[(String, Status)]) {
        if let Some(decision) = self.highest(members) {
            self.adopt(decision.clone());
        }
    }

    /// Decides from the statuses of the members. Call it whenever they or this member's status may have changed.
    pub fn handle_members(&mut self, members: &[(String, Status)], beginning: Beginning) {
        if let Some(decision) = self.highest(members).filter(|it| **it > self.decision) {
            self.adopt(decision.clone());
        }
        if self.new_version().is_none() {
            return;
        }
        let peers: Vec<_> = self.peers(members).collect();
        for (_, status) in &peers {
            if status.stage == Stage::Refused && self.stage != Stage::Refused {
                self.refuse(&status.reason);
            } else if self.reason.is_empty() {
                self.reason.clone_from(&status.reason);
            }
        }
        if !self.awaited(members).is_empty() {
            if self.stage.is_on_trial() {
                self.stage = Stage::Observing;
            }
        } else if !self.follow_older(members) && self.stage.is_open() {
            self.advance(members, beginning);
        }
    }

    /// Follows the decision of a member of an older version, which would not follow this one. Returns false without one.
    fn follow_older(&mut self, members: &[(String, Status)]) -> bool {
        for (_, status) in self.others(members) {
            if status.decision.is_some() || self.files.as_ref() != Some(&status.version) {
                continue;
            }
            match status.stage {
                Stage::Forced => self.accept(FORCE),
                Stage::Accepted if self.stage.is_open() => self.accept(ACCEPT),
                Stage::Refused if self.stage.is_open() => {
                    self.go_back(Stage::Refused, &status.reason)
                }
                _ => continue,
            }
            return true;
        }
        false
    }

    /// Takes the next step of a trial. All members have the same files.
    fn advance(&mut self, members: &[(String, Status)], beginning: Beginning) {
        let own = (Reverse(self.work.count_ones()), &self.me);
        let (mut are_ready, mut have_passed, mut is_first) = (true, true, true);
        let (mut is_tried, mut has_one_passed) = (false, false);
        for (name, status) in self.others(members) {
            let is_current = status.decision.as_ref() == Some(&self.decision);
            if status.decision.is_some() {
                are_ready &= is_current && status.stage != Stage::Observing;
                have_passed &= is_current && status.stage == Stage::Passed;
                is_first &= own < (Reverse(status.work.count_ones()), name);
            }
            if is_current
                || status.decision.is_none() && self.files.as_ref() == Some(&status.version)
            {
                is_tried |= status.stage.is_on_trial();
                has_one_passed |= status.stage == Stage::Passed;
            }
        }
        are_ready &= self.stage == Stage::Waiting;
        let may_try = match beginning {
            Beginning::One => has_one_passed || are_ready && is_first && !is_tried,
            Beginning::All => is_tried || are_ready,
        };
        if self.stage == Stage::Passed && have_passed {
            self.accept(ACCEPT);
        } else if may_try && !self.stage.is_on_trial() {
            self.stage = Stage::Trying;
        }
    }

    fn accept(&mut self, step: u64) {
        if let Some(version) = self.files.clone() {
            self.adopt(Decision {
                generation: self.decision.generation.saturating_add(step),
                version,
                is_forced: step == FORCE,
                ..self.decision
            });
        }
    }

    /// Ends the trial on all members.
    fn go_back(&mut self, stage: Stage, reason: &str) {
        self.decision.generation = self.decision.generation.saturating_add(GO_BACK);
        (self.stage, self.reason) = (stage, Status::cut(reason));
    }

    fn refuse(&mut self, reason: &str) {
        (self.stage, self.reason) = (Stage::Refused, reason.to_owned());
        // The other side of a split may have accepted the version.
        self.earlier.retain(|one| Some(one) != self.files.as_ref());
    }

    fn adopt(&mut self, decision: Decision) {
        let before = std::mem::replace(&mut self.decision, decision);
        // A member's first version was never the cluster's if the cluster had another founder.
        let has_run = before.founded_s == self.decision.founded_s && self.decision.generation > 0;
        if has_run && before.version != self.decision.version {
            self.remember(before.version);
        }
        self.begin();
    }

    fn remember(&mut self, version: String) {
        self.earlier.retain(|one| *one != version);
        self.earlier.push(version);
        if self.earlier.len() > EARLIER_MAX {
            self.earlier.remove(0);
        }
    }

    fn begin(&mut self) {
        (self.stage, self.work) = (Stage::Observing, 0);
        self.reason.clear();
    }

    fn is_revert(&self) -> bool {
        self.new_version()
            .is_some_and(|version| self.is_earlier(version))
    }

    fn is_earlier(&self, version: &str) -> bool {
        self.earlier.iter().any(|one| one == version)
    }

    /// Returns the version in the member's files, unless it is the accepted one.
    fn new_version(&self) -> Option<&str> {
        let files = self.files.as_deref();
        files.filter(|version| *version != self.decision.version)
    }

    fn highest<'a>(&self, members: &'a [(String, Status)]) -> Option<&'a Decision> {
        let others = self.others(members);
        others
            .filter_map(|(_, status)| status.decision.as_ref())
            .max()
    }

    /// Returns the other members with the same decision and the same files.
    fn peers<'a>(
        &self,
        members: &'a [(String, Status)],
    ) -> impl Iterator<Item = &'a (String, Status)> + use<'a> {
        let (decision, files) = (Some(self.decision.clone()), self.files.clone());
        self.others(members).filter(move |(_, status)| {
            status.decision == decision && files.as_ref() == Some(&status.version)
        })
    }

    fn others<'a>(
        &self,
        members: &'a [(String, Status)],
    ) -> impl Iterator<Item = &'a (String, Status)> + use<'a> {
        let me = self.me.clone();
        members.iter().filter(move |(name, _)| *name != me)
    }
}

#[cfg(test)]
mod tests;
