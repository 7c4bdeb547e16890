//! Staged rollouts: connects the protocol ([`Rollout`]) with the files, the graph, the judge of trials, and the other
//! members.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use alloy_ownership::{Beginning, Rollout, Stage, Status, Verdict};
use alloy_system::{Condition, Fault};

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
/// The pause after a version could not be loaded.
const RETRY_WAIT: Duration = Duration::from_secs(15);

const IN_PROGRESS: Fault = Fault::notice(
    "Rollout in progress",
    "a new configuration is tried before the cluster accepts it",
    "Wait for the result with `alloy doctor --wait=5m`.",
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
    /// The versions that the member may have to load, by their names.
    versions: BTreeMap<String, Version>,
    /// The version of the files that were read last, if they are valid.
    files: Option<String>,
    running: Option<String>,
    /// The version that could not be loaded, and the time of the next attempt.
    failed: Option<(String, Instant)>,
    /// The version and the notes in the saved file.
    saved: Option<(Option<String>, Notes)>,
    shown: Option<Status>,
    problem: Condition,
    not_saved: Condition,
}

/// The texts of a version, with the values that are computed from them.
struct Version {
    shared_work: Option<u64>,
    unset_variables: u64,
    snapshot: Arc<Snapshot>,
}

impl Staging {
    /// Decides with which version the member starts, and loads it. Call it before the components start.
    pub(super) async fn start(graph: &Arc<Inner>, trial_time: Option<Duration>) -> Self {
        let me = graph.ownership().me();
        let built = graph.snapshot().expect("the graph is built");
        let first = built.version();
        let (storage, path) = (graph.storage().to_owned(), graph.path().to_owned());
        // A damaged file has been reported at the start.
        let saved = blocking(move || Snapshot::read_saved(&storage, &path).ok()?).await;
        let saved = saved.filter(|(saved, notes)| notes.is_own || saved.version() == first);
        let (saved, notes) = saved.unzip();
        let saved_name = saved.as_ref().map(Snapshot::version);
        let mut staging = Staging {
            rollout: Rollout::new(&me, &first, saved_name.as_deref()),
            trial_time,
            versions: BTreeMap::new(),
            files: None,
            running: Some(first.clone()),
            failed: None,
            saved: None,
            shown: None,
            problem: Condition::default(),
            not_saved: Condition::default(),
        };
        for snapshot in saved.into_iter().chain([built]) {
            staging.add(graph, snapshot).await;
        }
        let files = graph.read_or_refuse().await;
        staging.handle_files(graph, files).await;
        // The earlier versions come after the files, which may be outdated and are no revert.
        let notes = notes.unwrap_or_default();
        staging.rollout.handle_saved(notes.earlier, notes.refusal);
        wait_for_running_members(graph).await;
        if staging.step(graph).await.is_err() {
            // The saved version cannot be loaded, which the graph has logged. The member goes on as if it had none.
            staging.rollout = Rollout::new(&me, staging.files.as_ref().unwrap_or(&first), None);
            staging.follow_files();
            let _logged = staging.step(graph).await;
        }
        staging
    }

    /// Returns the time until the next call of [`Staging::step`].
    pub(super) fn pause(&self) -> Duration {
        match self.status().stage.is_open() {
            true => POLL_BUSY,
            false => POLL_IDLE,
        }
    }

    /// Handles the files that were just read; `None` if they are invalid.
    pub(super) async fn handle_files(&mut self, graph: &Arc<Inner>, files: Option<Snapshot>) {
        self.files = match files {
            Some(files) => Some(self.add(graph, files).await),
            None => None,
        };
        self.follow_files();
    }

    /// Handles an operator's order to run the version that was just read.
    pub(super) fn force(&mut self, version: &str) {
        self.rollout.handle_force(version);
    }

    /// Handles an operator's request to load the version that was just read, which may be refused.
    pub(super) fn retry(&mut self) {
        self.rollout.handle_retry();
    }

    /// Returns the status of the version in the files.
    pub(super) fn status(&self) -> &Status {
        self.rollout.status()
    }

    /// Takes the steps that are due. The error is that of a version that cannot be loaded.
    pub(super) async fn step(&mut self, graph: &Arc<Inner>) -> Result<(), String> {
        let members = graph.ownership().rollout_statuses();
        self.judge(graph, &members);
        self.rollout
            .handle_members(now(), &members, self.beginning());
        self.follow_files();
        // The others are told first, so that all load a version at the same time.
        self.show(graph, &members).await;
        let errors = graph.status().refused().filter(|_| self.files.is_none());
        let result = self.load(graph).await;
        if let Some(errors) = errors {
            // The files are still invalid.
            graph.status().keep_errors(errors);
        }
        if let Err(error) = &result {
            // The rest quotes the configuration, which does not belong into metrics and events.
            let reason = error.lines().next().unwrap_or_default().to_owned();
            // The files have passed their check, so the cause may be a server or a file that is away for a moment.
            self.rollout.handle_verdict(Verdict::Doubtful(reason));
        }
        self.save(graph).await;
        result
    }

    /// Keeps the texts of a version, and returns its name.
    async fn add(&mut self, graph: &Arc<Inner>, snapshot: Snapshot) -> String {
        let graph = graph.clone();
        let (name, version) = blocking(move || {
            let name = snapshot.version();
            let version = Version {
                shared_work: shared_work::hash(&snapshot, graph.registrations()),
                unset_variables: snapshot.unset_variables(),
                snapshot: Arc::new(snapshot),
            };
            (name, version)
        })
        .await;
        self.versions.insert(name.clone(), version);
        name
    }

    /// Gives the protocol the newest files, and drops the texts that it no longer needs.
    fn follow_files(&mut self) {
        let name = self.files.as_deref();
        let files = name.map(|name| (name, self.versions[name].unset_variables));
        self.rollout.handle_files(files);
        let in_use = [name, self.running.as_deref()];
        self.versions
            .retain(|known, _| in_use.contains(&Some(known)) || self.rollout.needs(known));
    }

    fn beginning(&self) -> Beginning {
        let status = self.status();
        let shared_work = |name: &String| self.versions[name].shared_work;
        match status.accepted.as_ref().map(shared_work) == Some(shared_work(&status.version)) {
            true => Beginning::One,
            false => Beginning::All,
        }
    }

    /// Tells the protocol what the components have done since the last load.
    fn judge(&mut self, graph: &Inner, members: &[(String, Status)]) {
        let Status { stage, reason, .. } = self.status().clone();
        let monitor = graph.monitor();
        let normal = monitor.normal();
        let runs_wanted = self.running.as_deref() == self.rollout.wanted();
        if stage == Stage::Observing {
            // A trial is repeated only after each component has shown whether it works with the accepted version.
            let is_due = reason.is_empty() && normal.has_settled(now());
            let is_back = runs_wanted || self.failed.is_some();
            if is_back && (is_due || normal.has_observed()) {
                self.rollout.handle_work(normal.work(now()));
            }
        } else if stage.is_on_trial() && runs_wanted {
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
        let Some(wanted) = self.rollout.wanted().map(str::to_owned) else {
            self.failed = None;
            graph.set_suspended(true);
            // A component that is removed ends the series of its targets, so other members take these first.
            if self.running.is_some() && graph.ownership().has_no_share() {
                graph.unload().await?;
                self.running = None;
            }
            return Ok(());
        };
        self.failed.take_if(|(version, _)| *version != wanted);
        if self.failed.as_ref().is_some_and(|(_, at)| now() < *at) {
            return Ok(());
        }
        if self.running.as_ref() != Some(&wanted) {
            let purpose = match self.status().stage {
                Stage::Trying | Stage::Passed => Purpose::Change,
                Stage::Forced => Purpose::Intended,
                _ => Purpose::Return,
            };
            let snapshot = &self.versions[&wanted].snapshot;
            if let Err(error) = graph.load_snapshot(snapshot, purpose).await {
                self.failed = Some((wanted, now() + RETRY_WAIT));
                return Err(error);
            }
        }
        (self.running, self.failed) = (Some(wanted), None);
        graph.set_suspended(false);
        Ok(())
    }

    /// Shows the status to the other members, and in the events, the metrics and the list of problems.
    async fn show(&mut self, graph: &Inner, members: &[(String, Status)]) {
        let status = self.status().clone();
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
            Stage::Accepted => (
                "info",
                "a configuration is accepted, and is the last good one",
            ),
            Stage::Forced => ("info", "a configuration is accepted without a trial"),
        };
        tracing::info!(detail, "{what}");
        graph.ownership().note_change(level, what, detail);
    }

    /// Updates the entry in the list of problems, and returns its text.
    fn list(&self, status: &Status, members: &[(String, Status)]) -> String {
        let Status {
            version, reason, ..
        } = status;
        let awaited = self.rollout.awaited(members);
        let running = match &status.accepted {
            Some(accepted) => format!("Version {accepted} runs"),
            None => "This member has no other version, so it is not ready".to_owned(),
        };
        let mut detail = format!("version {version}");
        let mut fault = &IN_PROGRESS;
        if status.stage == Stage::Refused {
            detail += &format!(
                " is refused on {reason}. {running}. If the effect is intended, run `alloy reload --force={version}`"
            );
            fault = &REFUSED;
        } else if status.accepted.is_none() {
            detail += &format!(" waits for a trial on another member. {running}");
        } else if let Some(first) = awaited.first() {
            detail += &format!(
                " waits at most five minutes for members with other files ({}), such as {first}",
                awaited.len()
            );
        } else if !reason.is_empty() {
            detail += &format!(" is tried again after a fault on {reason}");
        }
        self.problem
            .set(fault, status.is_pending().then_some(&detail));
        detail
    }

    /// Saves the accepted version, unless the file has it. Without one, it removes the file.
    async fn save(&mut self, graph: &Inner) {
        let Status {
            stage,
            version,
            reason,
            accepted,
            ..
        } = self.status().clone();
        let notes = Notes {
            refusal: (stage == Stage::Refused).then_some((version, reason)),
            earlier: self.rollout.earlier().to_vec(),
            files: Vec::from_iter(graph.status().files()),
            is_own: true,
        };
        let wanted = Some((accepted.clone(), notes.clone()));
        // A version that does not load is not a good one.
        if self.saved == wanted || self.failed.is_some() {
            return;
        }
        let storage = graph.storage().to_owned();
        let Some(snapshot) = accepted.map(|name| self.versions[&name].snapshot.clone()) else {
            self.saved = wanted;
            return blocking(move || Snapshot::remove_saved(&storage)).await;
        };
        let result = blocking(move || snapshot.save(&storage, notes)).await;
        if result.is_ok() {
            self.saved = wanted;
        }
        self.not_saved.set(&NOT_SAVED, result.err());
    }
}

/// Waits until a member that runs a version is in the view, or the time for that is over.
async fn wait_for_running_members(graph: &Inner) {
    let deadline = now() + JOIN_PATIENCE;
    while graph.ownership().has_cluster() && now() < deadline {
        let members = graph.ownership().rollout_statuses();
        if members.iter().any(|(_, status)| status.accepted.is_some()) {
            return;
        }
        tokio::time::sleep(POLL_BUSY).await;
    }
}
