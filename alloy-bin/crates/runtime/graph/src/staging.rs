//! Staged rollouts: connects the protocol ([`Rollout`]) with the files, the graph, the comparison with what was
//! normal, and the other members.

use std::sync::Arc;
use std::time::Duration;

use alloy_config::hide_passwords;
use alloy_ownership::internal::{Action, Rollout, Stage, Status};
use alloy_system::{Condition, Fault};

use super::live::blocking;
use super::monitor::now;
use super::normal::Purpose;
use super::running::Inner;
use super::snapshot::{Refusal, Snapshot};

/// The interval at which a member with a new version looks at the others.
pub(super) const POLL_EVERY: Duration = Duration::from_millis(500);

const IN_PROGRESS: Fault = Fault::notice(
    "Rollout in progress",
    "a new configuration is tried before all members load it",
    "Wait for the result with `alloy doctor --wait=5m`.",
);
const REFUSED: Fault = Fault::error(
    "Rollout refused",
    "a new configuration has failed its trial; the last good one runs",
    "Correct the configuration. If the effect is intended, run `alloy reload --force=VERSION`.",
);
const NOT_SAVED: Fault = Fault::warning(
    "Configuration not saved",
    "cannot save the last good configuration, so a restart may load another one",
    "Check the volume of --storage.path.",
);

/// The staged rollouts of one member.
pub(super) struct Staging {
    rollout: Rollout,
    good: Arc<Snapshot>,
    /// The files that were read last, if they are valid.
    newest: Option<Arc<Snapshot>>,
    trial_time: Option<Duration>,
    /// The refusal from before the start, until the files are read.
    earlier_refusal: Option<Refusal>,
    /// The version and the refusal in the saved file.
    saved: Option<(String, Option<Refusal>)>,
    shown: Option<Status>,
    problem: Condition,
    not_saved: Condition,
}

impl Staging {
    /// Creates the rollouts of a member that has started with `good`.
    pub(super) fn new(
        me: &str,
        good: Snapshot,
        earlier_refusal: Option<Refusal>,
        trial_time: Option<Duration>,
    ) -> Self {
        Staging {
            rollout: Rollout::new(me, &good.version()),
            good: Arc::new(good),
            newest: None,
            trial_time,
            earlier_refusal,
            saved: None,
            shown: None,
            problem: Condition::default(),
            not_saved: Condition::default(),
        }
    }

    /// True while the member has a version that it may still have to load.
    pub(super) fn is_busy(&self) -> bool {
        let status = self.rollout.status();
        status.is_some_and(|status| status.stage.is_open() || status.stage == Stage::Refused)
    }

    /// Handles the files that were just read; `None` if they are invalid.
    pub(super) fn handle_files(&mut self, files: Option<Snapshot>) {
        let version = files.as_ref().map(Snapshot::version);
        self.rollout.handle_files(version.as_deref());
        if let Some((version, reason)) = self.earlier_refusal.take() {
            self.rollout.handle_saved_refusal(&version, &reason);
        }
        self.newest = files.map(Arc::new);
    }

    /// Handles an operator's order to run the version that was just read.
    pub(super) fn force(&mut self, version: &str) {
        self.rollout.handle_force(version);
    }

    /// Returns the version that is not loaded because of the rollout, with its status.
    pub(super) fn pending(&self) -> Option<&Status> {
        self.rollout.status().filter(|_| self.is_busy())
    }

    /// Takes the steps that are due. The error is that of a version that cannot be loaded.
    pub(super) async fn step(&mut self, graph: &Arc<Inner>) -> Result<(), String> {
        self.judge(graph);
        let mut result = Ok(());
        loop {
            let members = graph.ownership().rollout_statuses();
            let action = self.rollout.poll_action(now(), &members);
            // The others learn of a trial before it begins, and of an accepted version after it is loaded.
            if action != Some(Action::Accept) {
                self.show(graph).await;
            }
            match action {
                Some(action) => result = result.and(self.act(graph, action).await),
                None => break,
            }
        }
        self.save(graph).await;
        result
    }

    /// Tells the protocol what the comparison with the normal values has found.
    fn judge(&mut self, graph: &Inner) {
        let monitor = graph.monitor();
        let normal = monitor.normal();
        match self.rollout.status().map(|status| status.stage) {
            Some(Stage::Observing) if normal.has_observed() => {
                self.rollout.handle_observed(now(), normal.work(now()));
            }
            Some(Stage::Trying) => {
                if let Some(verdict) = normal.verdict(now(), self.trial_time) {
                    let verdict = verdict.map_err(|reason| hide_passwords(&reason).into_owned());
                    self.rollout.handle_verdict(verdict);
                }
            }
            _ => {}
        }
    }

    async fn act(&mut self, graph: &Arc<Inner>, action: Action) -> Result<(), String> {
        let stage = self.rollout.status().map(|status| status.stage);
        let (Some(newest), Action::Try | Action::Accept) = (self.newest.clone(), action) else {
            return graph.load_snapshot(&self.good, Purpose::Return).await;
        };
        let purpose = match stage {
            Some(Stage::Forced) => Purpose::Intended,
            _ => Purpose::Change,
        };
        let result = graph.load_snapshot(&newest, purpose).await;
        match (action, &result) {
            (Action::Accept, Ok(())) => {
                self.good = newest;
                self.rollout.handle_accepted();
            }
            (Action::Accept, Err(_)) => self.handle_files(None),
            (_, Ok(())) => {}
            (_, Err(error)) => {
                // The rest quotes the configuration, which the other members need not get.
                let headline = error.lines().next().unwrap_or_default();
                let reason = hide_passwords(headline).into_owned();
                self.rollout.handle_verdict(Err(reason));
            }
        }
        result
    }

    /// Shows a new status to the other members, and in the events, the metrics and the list of problems.
    async fn show(&mut self, graph: &Inner) {
        let status = self.rollout.status().cloned();
        if status == self.shown {
            return;
        }
        self.shown.clone_from(&status);
        graph.status().set_rollout(status.clone());
        graph.ownership().announce_rollout(status.clone()).await;
        let Some(Status {
            stage,
            version,
            reason,
            ..
        }) = status
        else {
            self.problem.clear();
            return;
        };
        let mut detail = format!("version {version}");
        if stage == Stage::Refused {
            detail += &format!(", on {reason}");
            self.problem.raise(&REFUSED, &detail);
        } else {
            self.problem
                .set(&IN_PROGRESS, stage.is_open().then_some(&detail));
        }
        let (level, what) = match stage {
            Stage::Observing | Stage::Waiting => return,
            Stage::Trying => ("info", "a new configuration is tried here"),
            Stage::Passed => ("info", "a new configuration has passed its trial here"),
            Stage::Refused => ("error", "a new configuration is refused"),
            Stage::Accepted => ("info", "a configuration is the last good one"),
            Stage::Forced => ("info", "a configuration is forced"),
        };
        tracing::info!(version, "{what}");
        graph.ownership().note_change(level, what, detail);
    }

    /// Saves the good version and a refusal, unless the file has them.
    async fn save(&mut self, graph: &Inner) {
        let refused = self
            .rollout
            .status()
            .filter(|status| status.stage == Stage::Refused);
        let refusal = refused.map(|status| (status.version.clone(), status.reason.clone()));
        let wanted = Some((self.rollout.good().to_owned(), refusal.clone()));
        if self.saved == wanted {
            return;
        }
        let (good, storage) = (self.good.clone(), graph.storage().to_owned());
        let result = blocking(move || good.save(&storage, refusal.as_ref())).await;
        if result.is_ok() {
            self.saved = wanted;
        }
        self.not_saved.set(&NOT_SAVED, result.err());
    }
}
