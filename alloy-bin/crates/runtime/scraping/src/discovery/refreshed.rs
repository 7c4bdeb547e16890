//! The common part of components that discover targets repeatedly: it keeps the last good targets
//! and exports only changes.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::pauses::Pauses;
use alloy_component::{
    Component, Context, ExportType, Exports, Health, SharedTarget, Target, TargetList, export,
    long_work, replace_targets,
};
use alloy_config::{Decode, Value};
use alloy_formats::telemetry::{Histogram, Page, write_metrics};

/// A way to discover targets.
///
/// # Contract
/// 1. A look returns every place that exists; a place that is missing in the result is gone, and so
///    are its targets.
/// 2. A look has its own time limit, and ends by itself. It may be dropped at any time.
#[async_trait]
pub trait Discover: Default + Send + Sync + 'static {
    /// The name of the component, such as `discovery.dns`.
    const NAME: &'static str;

    /// True if each place is read by itself, as a file is. Otherwise they are parts of one server's answer, and a part that has
    /// not failed may still be out of date.
    const HAS_SEPARATE_PLACES: bool = false;

    /// The arguments of the block.
    type Arguments: Decode + Send + Sync + 'static;

    /// The time from the end of one look to the start of the next. After a failure, it is at most 15 s, or what the server asks for.
    fn interval(arguments: &Self::Arguments) -> Duration;

    /// Looks for targets while the component is created, if this is quick and always possible; it
    /// may block.
    fn first_look(&self, _arguments: &Self::Arguments) -> Option<Looked> {
        None
    }

    /// Looks for targets.
    async fn look(&self, arguments: &Arc<Self::Arguments>) -> Looked;

    /// Waits until the next look is due. A discovery that is told of changes returns early.
    async fn pause(&self, arguments: &Self::Arguments) {
        tokio::time::sleep(Self::interval(arguments)).await;
    }

    /// Writes the component's own metrics.
    fn collect(&self, _page: &mut Page, _metrics: &DiscoveryMetrics) {}
}

/// The results of a look by place: the name of a file, a URL, or a name to look up.
pub type Looked = BTreeMap<String, Outcome>;

/// The result for one place.
#[derive(Debug)]
pub enum Outcome {
    /// The targets that were found.
    Targets(Vec<Target>),
    /// Nothing has changed since the last look, whether that succeeded or failed.
    Unchanged,
    /// The place cannot be read; the targets that were last found there are kept.
    Failed(String),
}

/// The metrics that all ways of discovery have.
#[derive(Debug)]
pub struct DiscoveryMetrics {
    /// Number of places that were examined.
    pub looks: AtomicU64,
    /// Number of places that could not be read.
    pub failures: AtomicU64,
    targets: AtomicUsize,
    seconds: Histogram,
}

/// The last result for one place.
#[derive(Default)]
struct PlaceResult {
    /// The targets as they are exported, sorted and without duplicates. The values are shared with
    /// the export.
    targets: Vec<SharedTarget>,
    trouble: Option<String>,
    has_answered: bool,
}

/// The component for a way to discover targets.
pub struct Refreshed<D: Discover> {
    arguments: watch::Sender<Arc<D::Arguments>>,
    results: Results,
    discover: D,
}

/// The part of the component that is compiled once for all ways of discovery.
struct Results {
    id: Arc<str>,
    exports: Exports,
    health: Health,
    known: Mutex<BTreeMap<String, PlaceResult>>,
    has_separate_places: bool,
    metrics: DiscoveryMetrics,
}

#[async_trait]
impl<D: Discover> Component for Refreshed<D> {
    const NAME: &str = D::NAME;
    const EXPORTS: &[ExportType] = &[("targets", export::targets)];
    type Arguments = D::Arguments;

    fn build(arguments: D::Arguments, context: Context) -> anyhow::Result<Self> {
        let refreshed = Refreshed {
            arguments: watch::Sender::new(Arc::new(arguments)),
            results: Results {
                has_separate_places: D::HAS_SEPARATE_PLACES,
                ..Results::new(context)
            },
            discover: D::default(),
        };
        let first = refreshed.discover.first_look(&refreshed.arguments.borrow());
        if let Some(first) = first {
            refreshed.handle_look(first);
        }
        Ok(refreshed)
    }

    async fn run(&self, stop: CancellationToken) {
        let (mut arguments, mut pauses) = (self.arguments.subscribe(), Pauses::default());
        loop {
            let now = arguments.borrow_and_update().clone();
            let started = Instant::now();
            tokio::select! {
                () = stop.cancelled() => return,
                looked = pauses.attempt(self.discover.look(&now)) => {
                    pauses.handle_look(&looked);
                    self.handle_look(looked);
                }
            }
            self.results.metrics.seconds.observe(started.elapsed());
            tokio::select! {
                () = stop.cancelled() => return,
                _ = arguments.changed() => {}
                () = pauses.wait(self.discover.pause(&now)) => {}
            }
        }
    }

    fn update(&self, arguments: D::Arguments) -> anyhow::Result<()> {
        self.arguments.send_replace(Arc::new(arguments));
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        let mechanism = D::NAME.trim_start_matches("discovery.");
        self.results.collect(page, mechanism);
        self.discover.collect(page, &self.results.metrics);
    }
}

impl<D: Discover> Refreshed<D> {
    fn handle_look(&self, looked: Looked) {
        let interval = D::interval(&self.arguments.borrow());
        self.results.handle_look(looked, interval);
    }
}

impl Results {
    fn new(context: Context) -> Self {
        let Context {
            id,
            exports,
            health,
            ..
        } = context;
        exports.set("targets", Value::array([]));
        health.discovering();
        let metrics = DiscoveryMetrics {
            looks: AtomicU64::new(0),
            failures: AtomicU64::new(0),
            targets: AtomicUsize::new(0),
            seconds: Histogram::new(Histogram::SECONDS),
        };
        Results {
            has_separate_places: false,
            id,
            exports,
            health,
            known: Mutex::default(),
            metrics,
        }
    }

    fn collect(&self, page: &mut Page, mechanism: &'static str) {
        write_metrics! { page,
            /// Times that a source of targets could not be read.
            counter("prometheus_sd_refresh_failures_total", mechanism = mechanism) = self.metrics.failures,
            /// Time to read the sources of targets once.
            histogram("prometheus_sd_refresh_duration_seconds", mechanism = mechanism) = self.metrics.seconds,
            /// Targets that the component exports.
            gauge("prometheus_sd_discovered_targets") = self.metrics.targets,
        }
    }

    fn handle_look(&self, looked: Looked, interval: Duration) {
        // A poisoned lock can be used, because the data is consistent after every step.
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        let places = known.len();
        known.retain(|place, _| looked.contains_key(place));
        let mut has_changed = known.len() != places;
        for (place, outcome) in looked {
            if !matches!(outcome, Outcome::Unchanged) {
                self.metrics.looks.fetch_add(1, Relaxed);
            }
            let before = known.entry(place.clone()).or_default();
            match outcome {
                Outcome::Unchanged => {}
                Outcome::Targets(targets) => {
                    before.has_answered = true;
                    has_changed |= long_work(|| replace_targets(&mut before.targets, targets));
                    if before.trouble.take().is_some() {
                        tracing::info!(
                            component_id = &*self.id,
                            place,
                            "targets can be read again"
                        );
                    }
                }
                Outcome::Failed(error) => {
                    self.metrics.failures.fetch_add(1, Relaxed);
                    if before.trouble.as_ref() != Some(&error) {
                        tracing::error!(
                            component_id = &*self.id,
                            place,
                            error,
                            "cannot read targets, keeping the last good ones"
                        );
                    }
                    before.trouble = Some(error);
                }
            }
        }
        let troubles = known
            .iter()
            .filter_map(|(place, known)| Some(format!("{place}: {}", known.trouble.as_ref()?)));
        let troubles: Vec<String> = troubles.collect();
        if troubles.is_empty() {
            self.health.ok();
        } else if self.has_separate_places && troubles.len() < known.len() {
            self.health.unhealthy_in_part(troubles.join("; "));
        } else {
            self.health.unhealthy(troubles.join("; "));
        }
        if has_changed {
            // No target is found in two places, because each target has a label with its origin.
            let targets: TargetList = known.values().flat_map(|known| &known.targets).collect();
            self.metrics.targets.store(targets.count(), Relaxed);
            self.exports.set("targets", targets.into());
        }
        // The other members stand in for the targets of a place that only this one cannot read.
        let answered = known.values().filter(|known| known.has_answered).count();
        if answered == known.len() || self.has_separate_places && answered > 0 {
            self.health.discovered(interval);
        }
    }
}

#[cfg(test)]
mod tests {
    use alloy_component::Removal;

    use super::*;

    /// Checks the health after a first look in which these places are good or bad.
    async fn check(has_separate_places: bool, are_good: &[bool], fails_altogether: bool) {
        let flags = alloy_ownership::ClusterFlags::default();
        let joined = alloy_ownership::start(alloy_ownership::StartOptions::new(
            &flags,
            "host",
            ([127, 0, 0, 1], 4711).into(),
        ))
        .await;
        let mut results = Results::new(Context {
            id: "id".into(),
            storage: "unused".into(),
            ownership: joined.unwrap().ownership,
            exports: Exports::new("id".into(), Arc::default()),
            health: Health::default(),
            removal: Removal::default(),
        });
        results.has_separate_places = has_separate_places;
        let outcomes = are_good.iter().map(|is_good| match is_good {
            true => Outcome::Targets(Vec::new()),
            false => Outcome::Failed("bad".to_owned()),
        });
        let places = (0..).map(|index: u32| index.to_string());
        results.handle_look(places.zip(outcomes).collect(), Duration::from_secs(5));
        let health = &results.health;
        assert_eq!(health.trouble().is_some(), are_good.contains(&false));
        assert_eq!(health.fails_altogether(), fails_altogether, "{are_good:?}");
        assert_eq!(health.is_discovering(), fails_altogether, "{are_good:?}");
    }

    #[tokio::test]
    async fn only_a_look_without_any_good_place_fails_altogether() {
        check(true, &[], false).await;
        check(true, &[true], false).await;
        check(true, &[true, false], false).await;
        check(true, &[false], true).await;
        check(true, &[false, false], true).await;
    }

    #[tokio::test]
    async fn a_server_fails_altogether_with_any_of_its_parts() {
        check(false, &[true, true], false).await;
        check(false, &[true, false], true).await;
    }
}
