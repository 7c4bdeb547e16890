//! The metrics of the graph: the results of loading, and the health of the components.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use async_trait::async_trait;

use alloy_formats::telemetry::{Collect, Histogram, Page, metrics, write_metrics};

use super::running::Graph;

metrics! {
    /// The results of loading configurations.
    pub(super) struct Status {
        last: Mutex<Last>,
        /// Configuration load failures.
        failures: AtomicU64 = counter("alloy_config_load_failures_total"),
        /// Tracks if the controller is currently in the middle of a graph evaluation.
        evaluating: AtomicUsize = gauge("alloy_component_controller_evaluating"),
        /// Time spent performing component evaluation.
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
    /// The errors of the last load, if it failed.
    errors: Option<String>,
    success: Duration,
    files: BTreeMap<PathBuf, String>,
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
    pub(super) fn attempted(&self, files: BTreeMap<PathBuf, String>) {
        self.lock().files = files;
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
        let mut last = self.lock();
        last.is_success = false;
        last.errors = Some(errors.to_owned());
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
        write_metrics! { page,
            /// Hash of the currently active config file.
            gauge("alloy_config_hash", sha256 = &*last.hash, cluster_name = self.cluster_name()) = 1.0,
            /// Config loaded successfully.
            gauge("alloy_config_last_load_successful") = last.is_success,
            /// Timestamp of the last successful configuration load.
            gauge("alloy_config_last_load_success_timestamp_seconds") = last.success,
            /// Number of running components by health.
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
}
