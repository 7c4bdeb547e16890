//! The protocol of a staged rollout, without I/O or a coordinator.
//!
//! A member runs only versions that its own files have had. It announces one [`Status`], and its verdict about a version
//! binds only the members whose files have that version.
//!
//! ```text
//! Observing ──► Waiting ──► Trying ──► Passed ──► Accepted     all members have passed
//!     ▲                        ├──────────┴─────► Refused      a member has found a fault of the change
//!     └────────────────────────┘                               a member has found a fault that may be an outage
//! any stage ────────────────────────────────────► Forced       a revert, or an operator's order
//! ```
//!
//! The member with the most work tries first, and then all others. If the versions divide shared work differently, all
//! members try at once. A refusal ends with the process that has found it, because its cause may be in that process.

use std::cmp::Reverse;
use std::time::{Duration, Instant};

use super::announcement::{Stage, Status};

/// The number of earlier versions that load without a trial. Helm keeps as many revisions.
const EARLIER_MAX: usize = 10;
/// The longest wait for other members to have the same files. A kubelet brings files within two minutes.
const FILES_PATIENCE: Duration = Duration::from_secs(300);
/// The time in which a refusal takes back a version that a member runs without a trial. It covers the wait for files, and
/// the trials of the others. Later, one outdated member must not be able to stop a whole cluster.
const PROVISIONAL_TIME: Duration = Duration::from_secs(900);

/// The name and the status of a member.
type Member = (String, Status);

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
    /// The status that the member announces. Its version stays while it is on trial, even if the files change.
    own: Status,
    /// The versions that were accepted before, the oldest first.
    earlier: Vec<String>,
    /// True if the files have changed to one of these. The first files of a member may be outdated, so they are no revert.
    is_revert: bool,
    /// True until the member has decided whether it starts with its files.
    is_starting: bool,
    provisional: Option<Provisional>,
    /// True if the member has started with its version while others ran another one. A return to it needs a trial.
    is_ahead: bool,
    /// The time since which the member waits for others to have its files.
    awaiting_since: Option<Instant>,
}

/// The state of a member that has started with its files, which other members may still refuse.
#[derive(Debug)]
struct Provisional {
    until: Instant,
    saved: Option<String>,
}

impl Rollout {
    /// Creates the protocol for a member whose first configuration has the version `first`. If that is not the saved version,
    /// the member runs it unless the other members tell otherwise.
    pub fn new(me: &str, first: &str, saved: Option<&str>) -> Self {
        let mut rollout = Rollout {
            me: me.to_owned(),
            own: Status {
                accepted: saved.map(str::to_owned),
                ..Status::default()
            },
            earlier: Vec::new(),
            is_revert: false,
            is_starting: saved != Some(first),
            provisional: None,
            is_ahead: false,
            awaiting_since: None,
        };
        rollout.turn_to(first);
        rollout
    }

    /// Returns the status that the member has to announce.
    pub fn status(&self) -> &Status {
        &self.own
    }

    /// Returns the versions that were accepted before, the oldest first.
    pub fn earlier(&self) -> &[String] {
        &self.earlier
    }

    /// Returns the version that the member has to run. Without one, it must not be ready.
    pub fn wanted(&self) -> Option<&str> {
        match self.own.stage.is_on_trial() {
            true => Some(&self.own.version),
            false => self.own.accepted.as_deref(),
        }
    }

    /// True if the member may still have to load this version.
    pub fn needs(&self, version: &str) -> bool {
        let saved = self.provisional.as_ref().and_then(|it| it.saved.as_deref());
        self.own.version == version || self.own.has_accepted(version) || saved == Some(version)
    }

    /// Returns the members that have the same accepted version as this one, and other files.
    pub fn awaited<'a>(&self, members: &'a [Member]) -> Vec<&'a str> {
        let mut names = Vec::new();
        for (name, status) in self.others(members) {
            let is_alike = status.accepted == self.own.accepted;
            if is_alike && status.version != self.own.version && self.own.stage.is_open() {
                names.push(name.as_str());
            }
        }
        names
    }

    /// Returns the work of the other members on which the new version runs.
    pub fn work_of_others(&self, members: &[Member]) -> u64 {
        let peers = self.peers(members).into_iter();
        let trying = peers.filter(|(_, status)| status.stage.is_on_trial());
        trying.fold(0, |work, (_, status)| work | status.work)
    }

    /// Handles what the member has saved before its start: the earlier versions, and a refused version with the reason. One
    /// more failed trial refuses that version again.
    pub fn handle_saved(&mut self, earlier: Vec<String>, refusal: Option<(String, String)>) {
        earlier.into_iter().for_each(|one| self.remember(one));
        if let Some((version, reason)) = refusal
            && self.own.is_pending()
            && self.own.version == version
        {
            self.own.reason = Status::cut(&reason);
        }
    }

    /// Handles the version that the member's files have now, with [its unset variables](Status::unset_variables). `None`
    /// stands for invalid files. Only a revert interrupts a trial, so call this again at each step.
    pub fn handle_files(&mut self, files: Option<(&str, u64)>) {
        let Some((version, unset_variables)) = files else {
            if let Some(accepted) = self.own.accepted.clone()
                && self.own.is_pending()
                && !self.own.stage.is_on_trial()
            {
                self.turn_to(&accepted);
            }
            return;
        };
        let is_revert = self.earlier.iter().any(|one| one == version);
        if self.own.version != version {
            if self.own.stage.is_on_trial() && !is_revert && !self.own.has_accepted(version) {
                return;
            }
            self.provisional = None;
            self.turn_to(version);
            self.is_revert = is_revert;
        }
        self.own.unset_variables = unset_variables;
    }

    /// Handles the components that pass data on. The first call tells that the accepted version has been observed.
    pub fn handle_work(&mut self, work: u64) {
        if self.own.stage == Stage::Observing && self.own.accepted.is_some() {
            (self.own.stage, self.own.work) = (Stage::Waiting, work);
        } else if self.own.stage.is_on_trial() {
            // The work of waiting members stays as it is, so that all agree on their order.
            self.own.work = work;
        }
    }

    /// Handles the result of the trial on this member.
    pub fn handle_verdict(&mut self, verdict: Verdict) {
        if !self.own.stage.is_on_trial() {
            return;
        }
        let (stage, reason) = match verdict {
            Verdict::Passed => return self.own.stage = Stage::Passed,
            Verdict::Doubtful(reason) if self.own.reason.is_empty() => (Stage::Observing, reason),
            Verdict::Doubtful(reason) | Verdict::Failed(reason) => (Stage::Refused, reason),
        };
        let reason = format!("{}: {reason}", self.me);
        self.begin_round(self.own.round.saturating_add(1), &reason);
        self.own.stage = stage;
    }

    /// Handles an operator's order to try a refused version again.
    pub fn handle_retry(&mut self) {
        self.is_starting |= self.own.accepted.is_none();
        if self.own.stage == Stage::Refused {
            self.begin_round(self.own.round.saturating_add(1), "");
        }
    }

    /// Handles an operator's order to run the version in the member's files.
    pub fn handle_force(&mut self, version: &str) {
        self.turn_to(version);
        self.accept(Stage::Forced);
    }

    /// Decides from the statuses of the members. Call it whenever they or this member's status may have changed.
    pub fn handle_members(&mut self, now: Instant, members: &[Member], beginning: Beginning) {
        let peers = self.peers(members);
        let refusal = self.refusal(&peers);
        self.provisional.take_if(|it| now >= it.until);
        if let Some(provisional) = self.provisional.take_if(|_| refusal.is_some()) {
            (self.own.accepted, self.is_ahead) = (provisional.saved, false);
            self.begin_round(0, "");
        }
        if self.own.is_pending() {
            self.follow_rounds(&peers);
        }
        let awaits_files = self.wait_for_files(now, members);
        let may_revert = self.is_revert && (beginning == Beginning::One || !awaits_files);
        if !self.own.is_pending() {
            // No verdict takes back an accepted version.
        } else if may_revert || peers.iter().any(|(_, it)| it.stage == Stage::Forced) {
            self.accept(Stage::Forced);
        } else if self.own.is_refused_by(&self.me) {
            // Only a new round or a new process ends this refusal.
        } else if let Some(reason) = refusal {
            (self.own.stage, self.own.reason) = (Stage::Refused, reason.to_owned());
        } else if peers
            .iter()
            .any(|(_, it)| it.stage == Stage::Accepted && it.work != 0)
        {
            // A member without work has merely started with the version, which proves nothing.
            self.accept(Stage::Accepted);
        } else if self.may_start_with_files(now, members) {
            self.start_with_files(now, members);
        } else if self.own.stage == Stage::Refused || awaits_files && self.own.stage.is_on_trial() {
            self.own.stage = Stage::Observing;
        } else if self.own.accepted.is_some() && !awaits_files {
            self.advance(&peers, beginning);
        }
        self.is_starting = false;
    }

    /// Returns the reason of a member that has found a fault in the newest round.
    fn refusal<'a>(&self, peers: &[&'a Member]) -> Option<&'a str> {
        let rounds = peers.iter().map(|(_, status)| status.round);
        let newest = rounds.fold(self.own.round, u64::max);
        let finder = peers
            .iter()
            .find(|(name, status)| status.is_refused_by(name) && status.round == newest);
        finder.map(|(_, status)| status.reason.as_str())
    }

    /// Joins the newest round, and learns why it has begun.
    fn follow_rounds(&mut self, peers: &[&Member]) {
        for (_, status) in peers {
            if status.round > self.own.round {
                self.begin_round(status.round, &status.reason);
            } else if status.round == self.own.round && self.own.reason.is_empty() {
                self.own.reason.clone_from(&status.reason);
            }
        }
    }

    /// True if a member that runs nothing yet has no trial to wait for.
    fn may_start_with_files(&self, now: Instant, members: &[Member]) -> bool {
        let is_in_use = |version| self.others(members).any(|(_, it)| it.has_accepted(version));
        let may_start = match &self.own.accepted {
            Some(saved) => self.is_starting && !is_in_use(saved),
            None => self.is_starting || is_in_use(&self.own.version) || self.has_waited(now),
        };
        let peers = self.peers(members);
        let has_one_passed = peers.iter().any(|(_, it)| it.stage == Stage::Passed);
        may_start && !self.is_disputed(members) || has_one_passed && self.own.accepted.is_none()
    }

    /// True if a member that runs another version has this member's files, and has not accepted them.
    fn is_disputed(&self, members: &[Member]) -> bool {
        let mut peers = self.peers(members).into_iter();
        peers.any(|(_, status)| status.is_pending() && status.accepted.is_some())
    }

    fn start_with_files(&mut self, now: Instant, members: &[Member]) {
        let saved = self.own.accepted.clone();
        self.accept(Stage::Accepted);
        self.own.work = 0;
        let runs_another = |it: &Status| it.accepted.is_some() && it.accepted != self.own.accepted;
        let is_ahead = self.others(members).any(|(_, it)| runs_another(it));
        self.is_ahead = is_ahead;
        let until = now + PROVISIONAL_TIME;
        self.provisional = Some(Provisional { until, saved });
    }

    /// Returns true as long as this member has to wait for others to have its files. Without an accepted version it needs
    /// one that can try them: the member that has refused them may only be restarting.
    fn wait_for_files(&mut self, now: Instant, members: &[Member]) -> bool {
        let is_waiting = match self.own.accepted {
            Some(_) => !self.awaited(members).is_empty(),
            None => !self.is_disputed(members),
        };
        self.awaiting_since = is_waiting.then(|| self.awaiting_since.unwrap_or(now));
        is_waiting && !self.has_waited(now)
    }

    fn has_waited(&self, now: Instant) -> bool {
        self.awaiting_since
            .is_some_and(|since| now >= since + FILES_PATIENCE)
    }

    /// Takes the next step of a trial.
    fn advance(&mut self, peers: &[&Member], beginning: Beginning) {
        let own = (Reverse(self.own.work.count_ones()), &self.me);
        let mut are_ready = self.own.stage == Stage::Waiting;
        let mut have_passed = self.own.stage == Stage::Passed;
        let (mut is_first, mut is_tried, mut has_one_passed) = (true, false, false);
        for (name, status) in peers {
            let is_current = status.round == self.own.round;
            is_tried |= is_current && status.stage.is_on_trial();
            has_one_passed |= is_current && status.stage == Stage::Passed;
            if status.is_pending() && status.accepted.is_some() {
                are_ready &= is_current && status.stage != Stage::Observing;
                have_passed &= is_current && status.stage == Stage::Passed;
                is_first &= own < (Reverse(status.work.count_ones()), name);
            }
        }
        let may_try = match beginning {
            Beginning::One => has_one_passed || are_ready && is_first && !is_tried,
            Beginning::All => is_tried || are_ready,
        };
        if have_passed {
            self.accept(Stage::Accepted);
        } else if may_try && !self.own.stage.is_on_trial() {
            self.own.stage = Stage::Trying;
        }
    }

    /// Forgets all verdicts, and deals with this version from now on.
    fn turn_to(&mut self, version: &str) {
        version.clone_into(&mut self.own.version);
        (self.awaiting_since, self.is_revert) = (None, false);
        self.begin_round(0, "");
        if self.own.has_accepted(version) {
            self.own.stage = Stage::Accepted;
        }
    }

    fn begin_round(&mut self, round: u64, reason: &str) {
        (self.own.stage, self.own.work) = (Stage::Observing, 0);
        (self.own.round, self.own.reason) = (round, Status::cut(reason));
    }

    fn accept(&mut self, stage: Stage) {
        let before = self.own.accepted.replace(self.own.version.clone());
        if let Some(before) = before.filter(|it| !self.is_ahead && *it != self.own.version) {
            self.remember(before);
        }
        self.begin_round(0, "");
        // The bits tell the others that this member has not merely started with the version.
        (self.own.stage, self.own.work) = (stage, u64::MAX);
        (self.provisional, self.is_ahead, self.is_revert) = (None, false, false);
    }

    fn remember(&mut self, version: String) {
        self.earlier.retain(|one| *one != version);
        self.earlier.push(version);
        if self.earlier.len() > EARLIER_MAX {
            self.earlier.remove(0);
        }
    }

    /// Returns the other members with the same files. A member that would stop for a refusal leaves out those that lack one
    /// of its variables. Otherwise they would refuse a good version, and their replacements would never get ready.
    fn peers<'a>(&self, members: &'a [Member]) -> Vec<&'a Member> {
        let would_stop = self.own.accepted.is_none() || self.provisional.is_some();
        let is_peer = |status: &Status| {
            let lacks_variable = status.unset_variables & !self.own.unset_variables != 0;
            status.version == self.own.version && !(would_stop && lacks_variable)
        };
        self.others(members).filter(|(_, it)| is_peer(it)).collect()
    }

    fn others<'a>(&self, members: &'a [Member]) -> impl Iterator<Item = &'a Member> {
        members.iter().filter(|(name, _)| *name != self.me)
    }
}

#[cfg(test)]
#[path = "../../tests/unit/rollout.rs"]
mod tests;
