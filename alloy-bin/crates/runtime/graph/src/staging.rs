//! Staged rollouts: connects the protocol ([`Rollout`]) with the files, the graph, the judge of trials, and the other
//! members.

use std::sync::Arc;
use std::time::{Duration, Instant};

use alloy_config::hide_passwords;
use alloy_ownership::internal::{Beginning, Rollout, Stage, Status, Verdict};
use alloy_system::{Condition, Fault, now_s};

use super::live::blocking;
use super::monitor::now;
use super::normal::{Purpose, TrialLength};
use super::running::Inner;
use super::shared_work;
use super::snapshot::{Notes, Snapshot};

/// The intervals at which a member looks at the others, in a rollout and otherwise. Members load a version so far apart.
const POLL_BUSY: Duration = Duration::from_millis(50);
const POLL_IDLE: Duration = Duration::from_millis(250);
/// The longest time for which a starting member looks for running ones. The cluster waits 3 s for them, so this
/// hardly delays a start.
const JOIN_PATIENCE: Duration = Duration::from_millis(2500);
/// The pause after the cluster's version could not be fetched or loaded.
const RETRY_WAIT: Duration = Duration::from_secs(15);
/// The time in which all members usually get new files. A kubelet takes up to two minutes.
const FILES_PATIENCE: Duration = Duration::from_secs(300);

const IN_PROGRESS: Fault = Fault::notice(
    "Rollout in progress",
    "a new configuration is tried before the cluster accepts it",
    "Wait for the result with `alloy doctor --wait=5m`.",
);
const BLOCKED: Fault = Fault::warning(
    "Rollout blocked",
    "the members have had different files for five minutes",
    "Give all members the same files, or load this member's on all with `alloy reload --force`. If the files are meant to differ, remove --config.staged-rollout: with it, all members run the same ones.",
);
const REFUSED: Fault = Fault::error(
    "Rollout refused",
    "a new configuration has failed its trial",
    "Correct or revert the configuration. If the cause is gone, `alloy reload` repeats the trial.",
);
const NOT_SAVED: Fault = Fault::warning(
    "Configuration not saved",
    "cannot save the last good configuration, so a restart may load another one",
    "Check the volume of --storage.path.",
);

/// The staged rollouts of one member.
pub(super) struct Staging {
    rollout: Rollout,
    trial_time: Option<Duration>,
    /// The newest accepted version whose texts this member has.
    accepted: Version,
    /// The files that were read last, if they are valid.
    files: Option<Version>,
    /// The files that the protocol deals with. They are older ones until their trial has ended.
    candidate: Option<Version>,
    running: String,
    /// The version that could not be fetched or loaded, and the time of the next attempt.
    failed: Option<(String, Instant)>,
    /// The time since which other members have other files.
    blocked_since: Option<Instant>,
    /// The version and the notes in the saved file.
    saved: Option<(String, Notes)>,
    shown: Option<Status>,
    problem: Condition,
    not_saved: Condition,
}

/// The texts of a version, with the hashes that are computed from them.
#[derive(Clone)]
struct Version {
    name: String,
    shared_work: Option<u64>,
    snapshot: Arc<Snapshot>,
}

impl Version {
    async fn of(snapshot: Snapshot, graph: &Arc<Inner>) -> Self {
        let graph = graph.clone();
        blocking(move || Version {
            name: snapshot.version(),
            shared_work: shared_work::hash(&snapshot, graph.registrations()),
            snapshot: Arc::new(snapshot),
        })
        .await
    }
}

impl Staging {
    /// Loads the version of the running members, if there are any, and reads the files. Call it before the components
    /// start. `notes` were saved with the configuration from which they were built.
    pub(super) async fn start(
        graph: &Arc<Inner>,
        notes: Notes,
        trial_time: Option<Duration>,
    ) -> Self {
        let first = graph.snapshot().expect("the graph is built");
        let first = Version::of(first, graph).await;
        let mut staging = Staging {
            rollout: Rollout::new(&graph.ownership().me(), &first.name, now_s()),
            trial_time,
            running: first.name.clone(),
            accepted: first,
            files: None,
            candidate: None,
            failed: None,
            blocked_since: None,
            saved: None,
            shown: None,
            problem: Condition::default(),
            not_saved: Condition::default(),
        };
        let files = graph.read_or_refuse().await;
        staging.handle_files(graph, files).await;
        staging.rollout.handle_earlier(notes.earlier);
        if let Some((version, reason)) = notes.refusal {
            staging.rollout.handle_saved_refusal(&version, &reason);
        }
        if let Some(members) = running_members(graph).await {
            staging.rollout.handle_running(&members);
        }
        // The graph logs a version that cannot be loaded.
        let _ = staging.step(graph).await;
        staging
    }

    /// Returns the time until the next call of [`Staging::step`].
    pub(super) fn pause(&self) -> Duration {
        match self.rollout.status().stage.is_open() {
            true => POLL_BUSY,
            false => POLL_IDLE,
        }
    }

    /// Handles the files that were just read; `None` if they are invalid.
    pub(super) async fn handle_files(&mut self, graph: &Arc<Inner>, files: Option<Snapshot>) {
        self.files = match files {
            Some(files) => Some(Version::of(files, graph).await),
            None => None,
        };
        self.follow_files();
    }

    /// Handles an operator's order to run the version that was just read.
    pub(super) fn force(&mut self, version: &str) {
        self.rollout.handle_force(version);
        self.follow_files();
    }

    /// Handles an operator's request to load the version that was just read, which may be refused.
    pub(super) fn retry(&mut self) {
        self.rollout.handle_retry();
    }

    /// Returns the status of the version in the files, unless it is accepted.
    pub(super) fn pending(&self) -> Option<Status> {
        let status = self.rollout.status();
        (status.version != self.rollout.decision().version).then_some(status)
    }

    /// Takes the steps that are due. The error is that of a version that cannot be loaded.
    pub(super) async fn step(&mut self, graph: &Arc<Inner>) -> Result<(), String> {
        let members = graph.ownership().rollout_statuses();
        self.judge(graph, &members);
        let beginning = match &self.candidate {
            Some(files) if files.shared_work != self.accepted.shared_work => Beginning::All,
            _ => Beginning::One,
        };
        self.rollout.handle_members(&members, beginning);
        self.follow_files();
        // The others are told first, so that all load a version at the same time.
        self.show(graph, &members).await;
        let result = self.load(graph).await;
        if let Err(error) = &result {
            // The rest quotes the configuration, which does not belong into metrics and events.
            let headline = error.lines().next().unwrap_or_default();
            let reason = hide_passwords(headline).into_owned();
            // The files have passed their check, so the cause may be a server or a file that is away for a moment.
            self.rollout.handle_verdict(Verdict::Doubtful(reason));
        }
        self.save(graph).await;
        result
    }

    /// Gives the protocol the newest files, and keeps the texts of a version that it has accepted.
    fn follow_files(&mut self) {
        let before = self.candidate.clone();
        let name = self.files.as_ref().map(|files| files.name.as_str());
        if self.rollout.handle_files(name) {
            self.candidate.clone_from(&self.files);
        }
        let mut known = before.iter().chain(&self.candidate);
        if let Some(accepted) = known.find(|one| one.name == self.rollout.decision().version) {
            self.accepted = accepted.clone();
        }
    }

    /// Tells the protocol what the components have done since the last load.
    fn judge(&mut self, graph: &Inner, members: &[(String, Status)]) {
        let Some(Status { stage, reason, .. }) = self.pending() else {
            return;
        };
        let monitor = graph.monitor();
        let normal = monitor.normal();
        if stage == Stage::Observing {
            // A trial is repeated only after each component has shown whether it works with the accepted version.
            let is_due = reason.is_empty() && normal.has_settled(now());
            let is_back = self.running == self.rollout.wanted() || self.failed.is_some();
            if is_back && (is_due || normal.has_observed()) {
                self.rollout.handle_work(normal.work(now()));
            }
        } else if stage.is_on_trial() && self.running == self.rollout.wanted() {
            self.rollout.handle_work(normal.work(now()));
            let do_others_wait = members.iter().any(|(_, it)| it.stage == Stage::Waiting);
            let length = match self.trial_time {
                Some(time) => TrialLength::Fixed(time),
                None if do_others_wait => TrialLength::Short,
                None => TrialLength::Full,
            };
            let elsewhere = self.rollout.work_of_others(members);
            if let Some(verdict) = normal.verdict(now(), length, elsewhere) {
                self.rollout.handle_verdict(verdict);
            }
        }
    }

    /// Loads the version that has to run, unless it does.
    async fn load(&mut self, graph: &Arc<Inner>) -> Result<(), String> {
        let wanted = self.rollout.wanted().to_owned();
        let decision = self.rollout.decision().clone();
        self.failed.take_if(|(version, _)| *version != wanted);
        if self.failed.as_ref().is_some_and(|(_, at)| now() < *at) {
            return Ok(());
        }
        if self.accepted.name != wanted && decision.version == wanted {
            return Ok(());
        }
        let is_replaced = self.rollout.earlier().contains(&self.running);
        let (version, purpose) = match &self.candidate {
            _ if self.running == wanted => return Ok(()),
            Some(files) if decision.version != wanted => (files, Purpose::Change),
            _ if decision.is_forced && is_replaced => (&self.accepted, Purpose::Intended),
            _ => (&self.accepted, Purpose::Return),
        };
        let errors = graph.status().refused().filter(|_| self.files.is_none());
        let result = graph.load_snapshot(&version.snapshot, purpose).await;
        if let Some(errors) = errors {
            // The files are still invalid.
            graph.status().keep_errors(errors);
        }
        match result {
            Ok(()) => (self.running, self.failed) = (wanted, None),
            Err(_) => self.failed = Some((wanted, now() + RETRY_WAIT)),
        }
        result
    }

    /// Shows the status to the other members, and in the events, the metrics and the list of problems.
    async fn show(&mut self, graph: &Inner, members: &[(String, Status)]) {
        let status = self.rollout.status();
        let detail = self.list(&status, members);
        let before = self.shown.replace(status.clone());
        if before.as_ref() == Some(&status) {
            return;
        }
        graph.status().set_rollout(status.clone());
        graph.ownership().announce_rollout(status.clone()).await;
        let is_news = match before {
            Some(before) => (before.stage, &before.version) != (status.stage, &status.version),
            None => status.stage == Stage::Refused,
        };
        let (level, what) = match status.stage {
            _ if !is_news => return,
            Stage::Observing if !status.reason.is_empty() => ("info", "a trial is repeated"),
            Stage::Observing | Stage::Waiting => return,
            Stage::Trying => ("info", "a new configuration is tried here"),
            Stage::Passed => ("info", "a new configuration has passed its trial here"),
            Stage::Refused => ("error", "a new configuration is refused"),
            Stage::Accepted => ("info", "a configuration is the last good one"),
            Stage::Forced => ("info", "a configuration is accepted without a trial"),
        };
        tracing::info!(detail, "{what}");
        graph.ownership().note_change(level, what, detail);
    }

    /// Updates the entry in the list of problems, and returns its text.
    fn list(&mut self, status: &Status, members: &[(String, Status)]) -> String {
        let Status {
            version, reason, ..
        } = status;
        let mut awaited = self.rollout.awaited(members);
        awaited.retain(|_| status.stage.is_open());
        let since = self.blocked_since.unwrap_or_else(now);
        self.blocked_since = (!awaited.is_empty()).then_some(since);
        let mut detail = format!("version {version}");
        let mut fault = &IN_PROGRESS;
        if status.stage == Stage::Refused {
            let accepted = &self.rollout.decision().version;
            detail += &format!(
                " is refused on {reason}. Version {accepted} runs. If the effect is intended, run `alloy reload --force={version}`"
            );
            fault = &REFUSED;
        } else if let Some(first) = awaited.first() {
            detail += &format!(
                " waits for members with other files ({}), such as {first}",
                awaited.len()
            );
            if now() >= since + FILES_PATIENCE {
                fault = &BLOCKED;
            }
        } else if !reason.is_empty() {
            detail += &format!(" is tried again after a fault on {reason}");
        }
        self.problem.set(fault, self.pending().map(|_| &detail));
        detail
    }

    /// Saves the accepted version, unless the file has it.
    async fn save(&mut self, graph: &Inner) {
        let refused = self.pending().filter(|it| it.stage == Stage::Refused);
        let notes = Notes {
            refusal: refused.map(|status| (status.version, status.reason)),
            earlier: self.rollout.earlier().to_vec(),
            files: graph.status().files(),
        };
        let wanted = Some((self.accepted.name.clone(), notes.clone()));
        // A version that does not load is not a good one.
        if self.saved == wanted || self.failed.is_some() {
            return;
        }
        let (snapshot, storage) = (self.accepted.snapshot.clone(), graph.storage().to_owned());
        let result = blocking(move || snapshot.save(&storage, &notes)).await;
        if result.is_ok() {
            self.saved = wanted;
        }
        self.not_saved.set(&NOT_SAVED, result.err());
    }
}

/// Waits until a member that knows the cluster's version is in the view. Returns `None` if there is none.
async fn running_members(graph: &Inner) -> Option<Vec<(String, Status)>> {
    let deadline = now() + JOIN_PATIENCE;
    while graph.ownership().has_cluster() && now() < deadline {
        let members = graph.ownership().rollout_statuses();
        if members.iter().any(|(_, status)| status.decision.is_some()) {
            return Some(members);
        }
        tokio::time::sleep(POLL_BUSY).await;
    }
    None
}
