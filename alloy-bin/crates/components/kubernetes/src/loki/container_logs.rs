//! Reads the logs of containers through the Kubernetes API. Each line is read once, and the containers are shared
//! among the cluster's members.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::follow::Follower;
use self::position::Position;
use self::silence::Silence;
use self::targets::{Container, Containers};
use super::reach::reach;
use alloy_component::readers::{Event, Names, ReaderMetrics, Readers};
use alloy_component::{Context, Fanout, LogsReceiver, TargetList, long_work};
use alloy_config::{Body, Decode};
use alloy_formats::telemetry::{Labels, LogBatch, Page};
use alloy_kube_client::{Access, Api};
use alloy_ownership::{Inherited, KeyChanges, LogShard, OwnPositions, Shard, Sharing, Turn};
use alloy_system::finished;
use alloy_tailing::alloy_times;

mod follow;
mod position;
mod silence;
mod status;
mod targets;

/// The number of containers whose logs may be opened at the same time.
const BEGINS: usize = 16;
/// The interval at which the shard is told which logs cannot be read.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// The containers, and the receivers of their lines.
#[derive(Clone)]
pub struct Arguments {
    pub(super) targets: TargetList,
    pub(super) forward_to: Vec<LogsReceiver>,
    pub(super) access: Access,
    pub(super) sharing: Sharing,
    /// True if lines keep the labels of discovery for the next component.
    pub(super) keeps_discovered_labels: bool,
    /// The time from which on logs without a position are read; `None` means all their lines.
    pub(super) since_ns: Option<i64>,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        Arguments {
            targets: body.required("targets"),
            forward_to: body.required("forward_to"),
            access: body.block("client").unwrap_or_default(),
            sharing: body.block("clustering").unwrap_or_default(),
            keeps_discovered_labels: false,
            since_ns: None,
        }
    }
}

/// The logs of a component's containers.
pub(super) struct ContainerLogs {
    context: Context,
    metrics: Arc<ReaderMetrics>,
    arguments: watch::Sender<Arc<Arguments>>,
}

impl ContainerLogs {
    /// Prepares to read logs. Fails if the API's address is not known.
    pub(super) fn new(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        Api::shared(&arguments.access)?;
        let arguments = watch::Sender::new(Arc::new(arguments));
        Ok(ContainerLogs {
            context,
            metrics: Arc::default(),
            arguments,
        })
    }

    /// Reads the logs until `stop`.
    pub(super) async fn run(&self, stop: CancellationToken) {
        let mut arguments = self.arguments.subscribe();
        while !stop.is_cancelled() {
            let now = arguments.borrow_and_update().clone();
            if let Some(api) = reach(&now.access, &self.context.health, &mut arguments, &stop).await
            {
                // This returns early if the arguments change the API, the receivers, or the sharing
                // of containers.
                Driver::new(self, now, api).run(&mut arguments, &stop).await;
            }
        }
    }

    /// Takes new arguments.
    pub(super) fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        Api::shared(&arguments.access)?;
        self.arguments.send_replace(Arc::new(arguments));
        Ok(())
    }

    /// Writes the metrics.
    pub(super) fn collect(&self, page: &mut Page) {
        let names = [
            "loki_source_kubernetes_lines_total",
            "loki_source_kubernetes_unreadable_lines_total",
            "loki_source_kubernetes_refusals_total",
            "loki_source_kubernetes_containers",
        ];
        self.metrics.collect(page, names);
    }
}

struct Driver {
    arguments: Arc<Arguments>,
    api: Arc<Api>,
    shard: LogShard,
    fanout: Fanout<LogBatch>,
    containers: Containers,
    followed: HashMap<u64, Followed>,
    readers: Readers<Position>,
    begins: Arc<Semaphore>,
    /// Tests whether this member can read a log: one that its owner cannot read, or one that another member reads for
    /// this one.
    tries: JoinSet<(u64, bool)>,
    trying: HashSet<u64>,
}

/// A container whose log is being read.
struct Followed {
    container: Container,
    /// The labels for the lines that are read from now on.
    labels: watch::Sender<Labels>,
    stop: CancellationToken,
}

impl Driver {
    fn new(component: &ContainerLogs, arguments: Arc<Arguments>, api: Arc<Api>) -> Self {
        let ContainerLogs {
            context, metrics, ..
        } = component;
        let (sources, sharing) = ("container logs", arguments.sharing);
        let fanout = Fanout::new(arguments.forward_to.clone());
        let mut shard = context
            .ownership
            .shard_of_logs(&context.id, sharing, &context.storage);
        let mut readers = Readers::new(context, sources, sharing, fanout.clone(), metrics.clone());
        readers.take_over(|| positions_of_alloy(alloy_times(&context.storage)));
        shard.restore(|| own_positions(&readers));
        readers.report_refusals_to(shard.shard().keeper());
        Driver {
            shard,
            readers,
            fanout,
            containers: Containers::new(context.id.clone()),
            arguments,
            api,
            followed: HashMap::new(),
            begins: Arc::new(Semaphore::new(BEGINS)),
            tries: JoinSet::new(),
            trying: HashSet::new(),
        }
    }

    async fn run(
        mut self,
        arguments: &mut watch::Receiver<Arc<Arguments>>,
        stop: &CancellationToken,
    ) {
        long_work(|| self.update_containers());
        let mut report_at = Instant::now() + REPORT_INTERVAL;
        loop {
            tokio::select! {
                () = stop.cancelled() => break,
                _ = arguments.changed() => {
                    let new = arguments.borrow().clone();
                    let fanout = Fanout::new(new.forward_to.clone());
                    let old = &self.arguments;
                    if new.sharing != old.sharing || new.access != old.access || !fanout.leads_to(&self.fanout) {
                        arguments.mark_changed();
                        break;
                    }
                    arguments.mark_unchanged();
                    self.arguments = new;
                    long_work(|| self.update_containers());
                }
                turn = self.shard.next() => self.handle_turn(turn),
                () = tokio::time::sleep_until(report_at), if self.shard.shares_positions() => {
                    report_at = Instant::now() + REPORT_INTERVAL;
                    let lent = self.shard.report_unreadable(self.readers.unreadable());
                    lent.into_iter().for_each(|key| self.try_container(key));
                }
                Some(tried) = self.tries.join_next() => {
                    let (key, can_read) = finished(tried);
                    self.trying.remove(&key);
                    if can_read {
                        self.shard.shard().can(key);
                    }
                }
                (key, event) = self.readers.next() => {
                    note_progress(self.shard.shard(), key, &event);
                    if let Event::Ended(position) = event {
                        self.followed.remove(&key);
                        self.shard.shard().end_period(key, position.map(|position| position.encode(0)));
                    }
                }
            }
        }
        let Driver { readers, shard, .. } = self;
        let handle = |key, event| {
            note_progress(shard.shard(), key, &event);
            if let Event::Ended(position) = event {
                shard
                    .shard()
                    .stopped_for_good(key, position.map(|position: Position| position.encode(0)));
            }
        };
        readers.finish(handle).await;
        shard.close().await;
    }

    fn update_containers(&mut self) {
        let mut changes = KeyChanges::default();
        for key in self.containers.update(&self.arguments) {
            let Some(container) = self.containers.container(key) else {
                changes.remove(key);
                continue;
            };
            changes.add(key, container.title().into(), None);
            if let Some(followed) = self.followed.get(&key) {
                followed.labels.send_replace(container.labels);
            }
        }
        self.shard.update_keys(changes);
    }

    fn handle_turn(&mut self, turn: Turn) {
        match turn {
            Turn::Start { key, state, .. } => self.start(key, state.as_ref()),
            Turn::Stop { key } => self.stop(key),
            Turn::Try { key } => self.try_container(key),
        }
    }

    fn stop(&self, key: u64) {
        let Some(followed) = self.followed.get(&key) else {
            self.shard.shard().end_period(key, None);
            return;
        };
        if self.containers.contains(key) {
            followed.stop.cancel();
            return;
        }
        let (container, stop) = (followed.container.clone(), followed.stop.clone());
        let (api, begins) = (self.api.clone(), self.begins.clone());
        alloy_system::spawn(async move {
            follow::linger(&container, &api, &begins).await;
            stop.cancel();
        });
    }

    fn try_container(&mut self, key: u64) {
        let Some(container) = self
            .containers
            .container(key)
            .filter(|_| self.trying.insert(key))
        else {
            return;
        };
        let (api, begins) = (self.api.clone(), self.begins.clone());
        self.tries.spawn(alloy_system::inherit(async move {
            (key, follow::can_read(&container, &api, &begins).await)
        }));
    }

    fn start(&mut self, key: u64, state: Option<&Bytes>) {
        let Some(container) = self.containers.container(key) else {
            // The container was removed from the targets after the turn was created.
            self.shard.shard().end_period(key, state.cloned());
            return;
        };
        let inherited = state.map(Inherited::decode).unwrap_or_default();
        let batches: Vec<(Position, u32)> = inherited
            .batches
            .iter()
            .filter_map(|batch| Position::decode(batch))
            .collect();
        let accepted_position = inherited.custody.as_deref().and_then(Position::decode);
        let first = batches
            .first()
            .copied()
            .or(accepted_position)
            .map(|(position, _)| position);
        let names = Names {
            saved: format!("{key:016x}"),
            title: container.title(),
        };
        let saved = || self.readers.position(&names.saved).copied();
        let beginning = || self.arguments.since_ns.map(Position::at);
        let position = first.or_else(saved).or_else(beginning);
        let from_ns = position
            .filter(|position| position.nth > 0)
            .map_or(i64::MIN, |position| position.max_ns);
        let period = self
            .shard
            .begin_period(key, state, from_ns)
            .map(|period| period.id);
        if let (None, Some(position)) = (first, position) {
            // The next owner begins here too, even if no line comes until then.
            note_progress(self.shard.shard(), key, &Event::Progress(position));
        }
        let (labels, mine) = watch::channel(container.labels.clone());
        self.readers.start(key, names, |reader| {
            let followed = Followed {
                container: container.clone(),
                labels,
                stop: reader.stop.clone(),
            };
            self.followed.insert(key, followed);
            let follower = Follower {
                reader,
                api: self.api.clone(),
                container,
                labels: mine,
                begins: self.begins.clone(),
                period,
                position,
                repeats: batches.into_iter().map(|(_, lines)| lines).collect(),
                sequence: 0,
                silence: Silence::default(),
            };
            follower.run()
        });
    }
}

/// Returns the positions that Grafana Alloy has left. It saves microseconds, under the name
/// `NAMESPACE/POD:CONTAINER:UID`.
fn positions_of_alloy(times: BTreeMap<String, i64>) -> Vec<(String, Position)> {
    let position = |(name, time_us): (String, i64)| {
        let parts: Vec<&str> = name.splitn(4, ['/', ':']).collect();
        let key = targets::key_of(parts.try_into().ok()?);
        Some((
            format!("{key:016x}"),
            Position::at(time_us.checked_mul(1000)?),
        ))
    };
    times.into_iter().filter_map(position).collect()
}

/// Returns the saved positions as positions for the cluster.
fn own_positions(readers: &Readers<Position>) -> OwnPositions {
    let mut own = OwnPositions::default();
    for (key, position) in readers.positions() {
        if let Ok(key) = u64::from_str_radix(key, 16) {
            own.add(key, &position.encode(0), position.max_ns);
        }
    }
    own
}

/// Tells the other members of the cluster which lines the receivers have.
fn note_progress(shard: &Shard, key: u64, event: &Event<Position>) {
    if let Event::Progress(position) = event {
        shard.note_custody(key, position.encode(0), position.max_ns, None);
    }
}

#[cfg(test)]
mod tests;
