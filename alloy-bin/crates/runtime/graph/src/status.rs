//! The metrics of the graph: the results of loading, and the health of the components.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use async_trait::async_trait;

use alloy_formats::telemetry::{Collect, Histogram, Page, metrics, write_metrics};

use alloy_ownership::{Stage, Status as RolloutStatus};
use alloy_server::progress::Progress;

use super::check::Original;
use super::imports::Contents;
use super::load;
use super::reloading::Trigger;
use super::running::Graph;
use super::snapshot::Snapshot;

metrics! {
    /// The results of loading configurations.
    pub(super) struct Status {
        last: Mutex<Last>,
        /// Loads of the configuration that ended with an error.
        failures: AtomicU64 = counter("alloy_config_load_failures_total"),
        /// Above 0 while the agent loads a configuration or passes on changed exports.
        evaluating: AtomicUsize = gauge("alloy_component_controller_evaluating"),
        /// Time to compute a component's arguments and apply them.
        evaluations: Histogram = histogram("alloy_component_evaluation_seconds"),
        /// Time spent in evaluations that took longer than a minute.
        slow: Mutex<Duration> = counter("alloy_component_evaluation_slow_seconds"),
        /// Time between the change of a component and the evaluation of those that refer to it.
        waits: Histogram = histogram("alloy_component_dependencies_wait_seconds"),
    }
}

/// The duration from which an evaluation is slow, as in Alloy.
const SLOW: Duration = Duration::from_secs(60);

#[derive(Default)]
struct Last {
    /// SHA-256 of the running configuration.
    hash: String,
    is_success: bool,
    /// True between the reading of the files and the result.
    is_undecided: bool,
    /// The errors of the last load, if it failed.
    errors: Option<String>,
    success: Duration,
    files: BTreeMap<PathBuf, String>,
    /// The name without folders, and the SHA-256, of each text that was read last.
    texts: Vec<(String, String)>,
    rollout: Option<RolloutStatus>,
}

impl Default for Status {
    fn default() -> Self {
        Status {
            last: Mutex::default(),
            failures: AtomicU64::new(0),
            evaluating: AtomicUsize::new(0),
            evaluations: Histogram::new(Histogram::SECONDS),
            slow: Mutex::default(),
            waits: Histogram::new(Histogram::SECONDS),
        }
    }
}

impl Status {
    /// Notes that a configuration was read from these files.
    pub(super) fn attempted(&self, original: &Arc<Original>, contents: &Contents) {
        let texts = Snapshot::of(original, contents)
            .texts()
            .map(load::named_hash)
            .collect();
        let files = contents.files(original);
        let mut last = self.lock();
        (last.files, last.texts, last.is_undecided) = (files, texts, true);
    }

    /// Notes that the files that were read last are loaded, refused, or in a rollout.
    pub(super) fn decided(&self) {
        self.lock().is_undecided = false;
    }

    /// Notes that the files are valid, although they are not loaded yet.
    pub(super) fn checked(&self) {
        let mut last = self.lock();
        (last.is_success, last.errors) = (true, None);
    }

    pub(super) fn set_rollout(&self, rollout: RolloutStatus) {
        self.lock().rollout = Some(rollout);
    }

    /// Adds the state of the configuration.
    pub(super) fn add_to(&self, progress: &mut Progress) {
        let last = self.lock();
        let stage = last.rollout.as_ref().map(|rollout| rollout.stage);
        progress.files.clone_from(&last.texts);
        progress.is_loading = last.is_undecided || stage.is_some_and(Stage::is_open);
        progress.has_refused = last.errors.is_some() || stage == Some(Stage::Refused);
    }

    pub(super) fn succeeded(&self, hash: String) {
        let mut last = self.lock();
        last.hash = hash;
        last.is_success = true;
        last.errors = None;
        last.success = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
    }

    pub(super) fn failed(&self, errors: &str) {
        self.failures.fetch_add(1, Ordering::Relaxed);
        self.keep_errors(errors.to_owned());
    }

    /// Notes the errors of the files, without counting another failure.
    pub(super) fn keep_errors(&self, errors: String) {
        let mut last = self.lock();
        last.is_success = false;
        last.errors = Some(errors);
    }

    /// Returns the errors of the last load, if it failed.
    pub(super) fn refused(&self) -> Option<String> {
        self.lock().errors.clone()
    }

    pub(super) fn hash(&self) -> String {
        self.lock().hash.clone()
    }

    pub(super) fn files(&self) -> BTreeMap<PathBuf, String> {
        self.lock().files.clone()
    }

    /// Counts an evaluation as running until the result is dropped.
    pub(super) fn evaluating(&self) -> Evaluating<'_> {
        self.evaluating.fetch_add(1, Ordering::Relaxed);
        Evaluating(self)
    }

    /// Records the duration of the evaluation of one node.
    pub(super) fn evaluation(&self, took: Duration) {
        self.evaluations.observe(took);
        if took > SLOW {
            *self.slow.lock().expect("no code panics while holding it") += took;
        }
    }

    /// Records the time between a change and the evaluation of the nodes that depend on it.
    pub(super) fn waited(&self, took: Duration) {
        self.waits.observe(took);
    }

    fn lock(&self) -> MutexGuard<'_, Last> {
        self.last.lock().expect("no code panics while holding it")
    }
}

/// A running evaluation.
pub(super) struct Evaluating<'a>(&'a Status);

impl Drop for Evaluating<'_> {
    fn drop(&mut self) {
        self.0.evaluating.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Collect for Graph {
    fn collect(&self, page: &mut Page) {
        self.status().collect(page);
        let live_components = self.live_components();
        let trouble = live_components
            .iter()
            .filter(|live| live.context.health.trouble().is_some())
            .count();
        let last = self.status().lock();
        let rollout = last.rollout.as_ref();
        let is_refused = rollout.is_some_and(|rollout| rollout.stage == Stage::Refused);
        if let Some(rollout) = rollout {
            write_metrics! { page,
                /// The stage of the newest configuration in a staged rollout, with the reason if it is refused.
                gauge("alloy_config_rollout_info", stage = rollout.stage.name(), version = &*rollout.version, reason = &*rollout.reason) = 1.0,
            }
        }
        write_metrics! { page,
            /// Always 1. The label sha256 identifies the configuration that runs.
            gauge("alloy_config_hash", sha256 = &*last.hash, cluster_name = self.cluster_name()) = 1.0,
            /// 1 if the newest configuration was accepted, otherwise 0.
            gauge("alloy_config_last_load_successful") = last.is_success && !is_refused,
            /// Unix time at which a configuration was last accepted.
            gauge("alloy_config_last_load_success_timestamp_seconds") = last.success,
            /// Components that are healthy, and those that are not.
            gauge("alloy_component_controller_running_components", health_type = ["healthy", "unhealthy"]) =
                [live_components.len() - trouble, trouble],
        }
        drop(last);
        live_components.iter().for_each(|live| live.collect(page));
    }
}

#[async_trait]
impl alloy_server::Reload for Graph {
    async fn reload(&self) -> Result<(), String> {
        Graph::reload(self).await
    }

    async fn reload_or_force(&self, version: Option<String>) -> Result<String, String> {
        self.request(version.map_or(Trigger::Asked, Trigger::Forced))
            .await
    }
}
