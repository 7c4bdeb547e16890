//! `discovery.kubernetes`: converts the objects of a Kubernetes API to targets, with Prometheus'
//! labels.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use async_trait::async_trait;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::rounds::{PAUSE_MAX, next_round, pause};
use alloy_component::{
    Component, Context, ExportType, Exports, Health, TargetList, export, long_work,
};
use alloy_config::Value;
use alloy_formats::telemetry::{Page, write_metrics};
use alloy_kube_client::{Api, Sources, Tally, TargetGroups, Wanted};

/// Changes are collected for a tenth of the pause, and then processed together.
const COLLECT_DIVISOR: u32 = 10;

/// The component `discovery.kubernetes`.
pub struct Kubernetes {
    id: Arc<str>,
    exports: Exports,
    health: Health,
    arguments: watch::Sender<Arc<Wanted>>,
    sources: Mutex<Option<Arc<Sources>>>,
    targets: AtomicUsize,
}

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
            sources: Mutex::default(),
            targets: AtomicUsize::new(0),
        })
    }

    async fn run(&self, stop: CancellationToken) {
        let mut arguments = self.arguments.subscribe();
        let mut soonest = Instant::now();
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
            *self.sources() = Some(sources.clone());
            let mut groups = TargetGroups::new(sources.clone());
            let mut changes = sources.api.changes();
            changes.mark_changed();
            loop {
                tokio::select! {
                    () = stop.cancelled() => return,
                    _ = arguments.changed() => break,
                    _ = changes.changed() => {}
                }
                let pause = pause(self.targets.load(Relaxed).max(groups.keys().len()));
                tokio::select! {
                    () = stop.cancelled() => return,
                    _ = arguments.changed() => break,
                    () = tokio::time::sleep_until(soonest.max(Instant::now() + pause / COLLECT_DIVISOR)) => {}
                }
                changes.mark_unchanged();
                if self.look(&mut groups) {
                    soonest = next_round(pause);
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
            /// Targets that the component exports.
            gauge("prometheus_sd_discovered_targets") = self.targets,
        }
        let Some(sources) = self.sources().clone() else {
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
                /// Objects that were added, changed or deleted, by their kind.
                counter("prometheus_sd_kubernetes_events_total", role = role, event = ["add", "update", "delete"]) =
                    [added, updated, deleted],
            }
        }
    }
}

impl Kubernetes {
    /// Exports the current targets if they have changed. Returns true if they have.
    fn look(&self, groups: &mut TargetGroups) -> bool {
        let sources = groups.sources();
        let troubles = sources.troubles();
        let reason = || format!("targets may be out of date: {}", troubles.join("; "));
        if troubles.is_empty() {
            self.health.ok();
        } else if sources.fail_altogether() {
            self.health.unhealthy(reason());
        } else {
            self.health.unhealthy_in_part(reason());
        }
        let have_answered = sources.have_answered();
        // The previous targets stay until all objects are known.
        let has_changed = long_work(|| self.export(groups));
        if have_answered {
            self.health.discovered(PAUSE_MAX);
        }
        has_changed
    }

    fn export(&self, groups: &mut TargetGroups) -> bool {
        let has_changed = groups
            .update()
            .is_some_and(|changes| changes.has_other_targets);
        if has_changed {
            let targets: TargetList = groups.targets().collect();
            self.targets.store(targets.count(), Relaxed);
            self.exports.set("targets", targets.into());
        }
        has_changed
    }

    fn sources(&self) -> MutexGuard<'_, Option<Arc<Sources>>> {
        // The data is consistent after every step, so a poisoned lock can be used.
        self.sources.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
