//! `discovery.kubernetes`: converts the objects of a Kubernetes API to targets, with Prometheus'
//! labels.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use alloy_component::Target;
use alloy_component::{Component, Context, ExportType, Exports, Health, export, target_values};
use alloy_config::Value;
use alloy_formats::telemetry::{Page, write_metrics};
use alloy_kube_client::{Api, Object, Role, Sources, Tally, Wanted};

/// The pause between two exports of 5,000 targets or more, as in Prometheus. It limits how often the rest of the agent has
/// to handle new targets while pods constantly come and go.
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// Fewer targets are less work, so their pause is shorter: the log of a short job must be opened before its pod is deleted.
const PAUSE_PER_TARGET: Duration = Duration::from_millis(1);
const PAUSE_MIN: Duration = Duration::from_millis(200);
/// Changes are collected for a tenth of the pause, and then processed together.
const COLLECT_DIVISOR: u32 = 10;

/// The component `discovery.kubernetes`.
pub struct Kubernetes {
    id: Arc<str>,
    exports: Exports,
    health: Health,
    arguments: watch::Sender<Arc<Wanted>>,
    known: Mutex<LastEvaluation>,
    targets: AtomicUsize,
}

/// The results of the last evaluation.
#[derive(Default)]
struct LastEvaluation {
    sources: Option<Arc<Sources>>,
    /// The generation of the other objects that were used for `groups`, such as namespaces and
    /// nodes.
    others: Option<u64>,
    /// The objects by key, each with its exported targets, which are sorted.
    groups: BTreeMap<Box<str>, Group>,
}

type Group = (Arc<dyn Any + Send + Sync>, Vec<Value>);

#[async_trait]
impl Component for Kubernetes {
    const NAME: &'static str = "discovery.kubernetes";
    const EXPORTS: &'static [ExportType] = &[("targets", export::targets)];
    type Arguments = Wanted;

    fn build(arguments: Wanted, context: Context) -> anyhow::Result<Self> {
        let Context {
            id,
            exports,
            health,
            ..
        } = context;
        // No request is sent before `run`, but the server's address must be known.
        Api::shared(&arguments.access)?;
        exports.set("targets", Value::array([]));
        health.discovering();
        Ok(Kubernetes {
            id,
            exports,
            health,
            arguments: watch::Sender::new(Arc::new(arguments)),
            known: Mutex::default(),
            targets: AtomicUsize::new(0),
        })
    }

    async fn run(&self, stop: CancellationToken) {
        let mut arguments = self.arguments.subscribe();
        let mut exported = None;
        loop {
            let now = arguments.borrow_and_update().clone();
            let sources = match Sources::new(&now, &self.id) {
                Ok(sources) => Arc::new(sources),
                Err(error) => {
                    // The address was found when the arguments were set, but is no longer
                    // available.
                    self.health.unhealthy(format!("{error:#}"));
                    tokio::select! {
                        () = stop.cancelled() => return,
                        _ = arguments.changed() => continue,
                        () = tokio::time::sleep(PAUSE_MAX) => continue,
                    }
                }
            };
            // The old sources are dropped only now, so that watches which both need continue.
            (self.lock().others, self.lock().sources) = (None, Some(sources.clone()));
            let mut changes = sources.api.changes();
            changes.mark_changed();
            loop {
                tokio::select! {
                    () = stop.cancelled() => return,
                    _ = arguments.changed() => break,
                    _ = changes.changed() => {}
                }
                let pause = pause(self.targets.load(Relaxed).max(self.lock().groups.len()));
                let at = exported.map_or(Instant::now(), |last| last + pause);
                tokio::select! {
                    () = stop.cancelled() => return,
                    _ = arguments.changed() => break,
                    () = tokio::time::sleep_until(at.max(Instant::now() + pause / COLLECT_DIVISOR)) => {}
                }
                changes.mark_unchanged();
                if self.look(&sources) {
                    exported = Some(Instant::now());
                }
            }
        }
    }

    fn update(&self, arguments: Wanted) -> anyhow::Result<()> {
        Api::shared(&arguments.access)?;
        self.arguments.send_if_modified(|before| {
            let is_other = **before != arguments;
            if is_other {
                *before = Arc::new(arguments);
            }
            is_other
        });
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        write_metrics! { page,
            /// Current number of discovered targets.
            gauge("prometheus_sd_discovered_targets") = self.targets,
        }
        let Some(sources) = self.lock().sources.clone() else {
            return;
        };
        for (
            role,
            Tally {
                added,
                updated,
                deleted,
            },
        ) in sources.tallies()
        {
            write_metrics! { page,
                /// The number of Kubernetes events handled.
                counter("prometheus_sd_kubernetes_events_total", role = role, event = ["add", "update", "delete"]) =
                    [added, updated, deleted],
            }
        }
    }
}

impl Kubernetes {
    /// Exports the current targets if they have changed. Returns true if they have.
    fn look(&self, sources: &Sources) -> bool {
        let troubles = sources.troubles();
        if troubles.is_empty() {
            self.health.ok();
        } else {
            self.health.unhealthy(format!(
                "targets may be out of date: {}",
                troubles.join("; ")
            ));
        }
        let have_answered = sources.have_answered();
        // The previous targets stay until all objects are known.
        let has_changed = sources.are_complete() && self.export(sources);
        if have_answered {
            self.health.discovered(PAUSE_MAX);
        }
        has_changed
    }

    fn export(&self, sources: &Sources) -> bool {
        let mut known = self.lock();
        let others = sources.others();
        if known.others != Some(others) {
            known.others = Some(others);
            // All targets are created again, but targets that turn out equal keep their old value.
            known
                .groups
                .values_mut()
                .for_each(|group| group.0 = Arc::new(()));
        }
        let has_changed = match sources.wanted.role {
            Role::Pod => known.update(sources.pods.all(), |pod| sources.pod(pod)),
            Role::Node => known.update(sources.nodes.all(), |node| sources.node(node)),
            Role::Service => {
                known.update(sources.services.all(), |service| sources.service(service))
            }
            Role::Endpoints => known.update(sources.endpoints.all(), |endpoints| {
                sources.endpoints(endpoints)
            }),
            Role::EndpointSlice => known.update(sources.slices.all(), |slice| sources.slice(slice)),
            Role::Ingress => {
                known.update(sources.ingresses.all(), |ingress| sources.ingress(ingress))
            }
        };
        if has_changed {
            let targets: Vec<Value> = known
                .groups
                .values()
                .flat_map(|(_, targets)| targets)
                .cloned()
                .collect();
            self.targets.store(targets.len(), Relaxed);
            self.exports.set("targets", Value::array(targets));
        }
        has_changed
    }

    fn lock(&self) -> MutexGuard<'_, LastEvaluation> {
        // The data is consistent after every step, so a poisoned lock can be used.
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the minimum time between two exports of so many targets.
fn pause(targets: usize) -> Duration {
    let targets = u32::try_from(targets).unwrap_or(u32::MAX);
    (PAUSE_PER_TARGET * targets).clamp(PAUSE_MIN, PAUSE_MAX)
}

impl LastEvaluation {
    /// Creates the targets of new and changed objects. Returns true if the targets have changed.
    fn update<T: Object>(
        &mut self,
        objects: Vec<(Box<str>, Arc<T>)>,
        make: impl Fn(&T) -> Vec<Target>,
    ) -> bool {
        let keys: BTreeSet<&str> = objects.iter().map(|(key, _)| &**key).collect();
        let mut has_changed = false;
        self.groups.retain(|key, (_, targets)| {
            let stays = keys.contains(&**key);
            has_changed |= !stays && !targets.is_empty();
            stays
        });
        for (key, object) in objects {
            let old = self.groups.get(&key);
            let place = |any: &Arc<dyn Any + Send + Sync>| Arc::as_ptr(any).addr();
            if old.is_some_and(|(made_of, _)| place(made_of) == Arc::as_ptr(&object).addr()) {
                continue;
            }
            let mut targets = make(&object);
            targets.sort_unstable();
            let before = old.map_or(&[][..], |(_, targets)| targets);
            let targets = target_values(&targets, before);
            has_changed |= targets != before;
            self.groups.insert(key, (object, targets));
        }
        has_changed
    }
}
