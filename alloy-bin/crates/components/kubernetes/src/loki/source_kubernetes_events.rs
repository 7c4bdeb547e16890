//! `loki.source.kubernetes_events`: reads the events of a Kubernetes cluster as log lines. Each
//! event is read once, and the namespaces are shared among the cluster's members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use self::lines::Shape;
use super::reach::reach;
use alloy_component::readers::{Event, Names, Reader, ReaderMetrics, Readers};
use alloy_component::{Component, Context, ExportType, Fanout, LogsReceiver};
use alloy_config::{Body, ConversionError, Decode, FromValue, Value};
use alloy_formats::telemetry::{Page, write_metrics};
use alloy_kube_client::{Access, Api, Change, Selection, Watcher};
use alloy_ownership::{Shard, Sharing, Turn};

mod lines;

/// The arguments of `loki.source.kubernetes_events`.
#[derive(Clone)]
pub struct Arguments {
    forward_to: Vec<LogsReceiver>,
    shape: Shape,
    /// The namespaces to read. If the set is empty, all namespaces are read together.
    namespaces: BTreeSet<String>,
    access: Access,
    sharing: Sharing,
}

/// The format of a line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Format {
    #[default]
    Logfmt,
    Json,
}

impl FromValue for Format {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        ConversionError::one_of(value, &[("logfmt", Format::Logfmt), ("json", Format::Json)])
    }
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        let format: Format = body.optional("log_format", Format::default());
        let job = body.optional("job_name", "loki.source.kubernetes_events".to_owned());
        if job.is_empty() {
            body.error_at("job_name", "must not be empty");
        }
        let namespaces: Vec<String> = body.optional("namespaces", Vec::new());
        Arguments {
            forward_to: body.required("forward_to"),
            shape: Shape {
                is_json: format == Format::Json,
                job,
            },
            namespaces: namespaces.into_iter().collect(),
            access: body.block("client").unwrap_or_default(),
            sharing: body.block("clustering").unwrap_or_default(),
        }
    }
}

/// The component `loki.source.kubernetes_events`.
pub struct SourceKubernetesEvents {
    context: Context,
    metrics: Arc<ReaderMetrics>,
    arguments: watch::Sender<Arc<Arguments>>,
}

#[async_trait]
impl Component for SourceKubernetesEvents {
    const NAME: &'static str = "loki.source.kubernetes_events";
    const EXPORTS: &'static [ExportType] = &[];
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        Api::shared(&arguments.access)?;
        let arguments = watch::Sender::new(Arc::new(arguments));
        Ok(SourceKubernetesEvents {
            context,
            metrics: Arc::default(),
            arguments,
        })
    }

    async fn run(&self, stop: CancellationToken) {
        let mut arguments = self.arguments.subscribe();
        while !stop.is_cancelled() {
            let now = arguments.borrow_and_update().clone();
            if let Some(api) = reach(&now.access, &self.context.health, &mut arguments, &stop).await
            {
                Driver::new(self, now, api).run(&mut arguments, &stop).await;
            }
        }
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        Api::shared(&arguments.access)?;
        self.arguments.send_replace(Arc::new(arguments));
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        write_metrics! { page,
            /// Events that were forwarded.
            counter("loki_source_kubernetes_events_lines_total") = self.metrics.lines,
        }
    }
}

/// The time for which an event waits for others, and the most events in a batch. Each batch costs a write to the WAL.
const GATHERING: Duration = Duration::from_millis(50);
const BATCH_EVENTS: usize = 1000;

/// The version up to which the receivers have accepted all events of a namespace.
type Position = u64;

struct Driver {
    arguments: Arc<Arguments>,
    api: Arc<Api>,
    shard: Shard,
    namespaces: BTreeMap<u64, String>,
    readers: Readers<Position>,
    /// The times up to which Grafana Alloy has read events, in microseconds.
    read_by_alloy: BTreeMap<String, i64>,
}

impl Driver {
    fn new(component: &SourceKubernetesEvents, arguments: Arc<Arguments>, api: Arc<Api>) -> Self {
        let SourceKubernetesEvents {
            context, metrics, ..
        } = component;
        let fanout = Fanout::new(arguments.forward_to.clone());
        let mut readers = Readers::new(
            context,
            "namespaces",
            arguments.sharing,
            fanout,
            metrics.clone(),
        );
        // Another member may read a namespace for days and then leave it to this one.
        readers.keep(
            arguments
                .namespaces
                .iter()
                .cloned()
                .chain([String::new()])
                .collect(),
        );
        let names = arguments.namespaces.iter().cloned();
        let all = arguments.namespaces.is_empty().then(String::new);
        let key = |name: &String| twox_hash::XxHash64::oneshot(0, name.as_bytes());
        let shard = context.ownership.shard(&context.id, arguments.sharing);
        readers.report_refusals_to(shard.keeper());
        Driver {
            shard,
            namespaces: names.chain(all).map(|name| (key(&name), name)).collect(),
            arguments,
            api,
            readers,
            read_by_alloy: alloy_tailing::alloy_times(&context.storage),
        }
    }

    async fn run(
        mut self,
        arguments: &mut watch::Receiver<Arc<Arguments>>,
        stop: &CancellationToken,
    ) {
        self.shard.set_keys(
            self.namespaces
                .iter()
                .map(|(key, name)| (*key, title(name)))
                .collect(),
        );
        loop {
            tokio::select! {
                () = stop.cancelled() => break,
                _ = arguments.changed() => {
                    arguments.mark_changed();
                    break;
                }
                turn = self.shard.next() => match turn {
                    Turn::Start { key, state, .. } => self.start(key, state.as_ref()),
                    Turn::Stop { key } => if !self.readers.stop(key) {
                        self.shard.stopped(key, None);
                    },
                    // This source never asks other members to try a namespace, so there is nothing
                    // to do.
                    Turn::Try { .. } => {}
                },
                (key, event) = self.readers.next() => tell(&self.shard, key, event),
            }
        }
        self.readers
            .finish(|key, event| tell(&self.shard, key, event))
            .await;
    }

    fn start(&mut self, key: u64, state: Option<&Bytes>) {
        let Some(namespace) = self.namespaces.get(&key).cloned() else {
            self.shard.stopped(key, state.cloned());
            return;
        };
        let inherited =
            state.and_then(|state| Some(Position::from_le_bytes(state[..].try_into().ok()?)));
        let position = inherited.or_else(|| self.readers.position(&namespace).copied());
        let names = Names {
            saved: namespace.clone(),
            title: title(&namespace),
        };
        let name_in_alloy = match namespace.as_str() {
            "" => "events".to_owned(),
            namespace => format!("events-{namespace}"),
        };
        let known_until_us = self.read_by_alloy.get(&name_in_alloy).copied();
        let selection = Selection {
            namespace,
            ..Selection::default()
        };
        let version = position.map(|position| position.to_string().into());
        self.readers.start(key, names, |reader| {
            let watcher = Watcher::new(self.api.clone(), selection, version);
            let shape = self.arguments.shape.clone();
            Follower {
                reader,
                watcher,
                shape,
                position,
                known_until_us,
                listed: Vec::new(),
            }
            .run()
        });
    }
}

/// Returns the name of a namespace for people.
fn title(namespace: &str) -> String {
    if namespace.is_empty() {
        "all namespaces".to_owned()
    } else {
        namespace.to_owned()
    }
}

/// Tells the other members of the cluster which events the receivers have.
fn tell(shard: &Shard, key: u64, event: Event<Position>) {
    let state = |position: Position| Bytes::copy_from_slice(&position.to_le_bytes());
    match event {
        Event::Progress(position) => shard.update_state(key, state(position)),
        Event::Ended(position) => shard.stopped(key, position.map(state)),
        Event::Trouble(_) => {}
    }
}

/// Reads the events of one namespace, or of all namespaces.
struct Follower {
    reader: Reader<Position>,
    watcher: Watcher<lines::Event>,
    shape: Shape,
    position: Option<Position>,
    /// The time of the last event that Grafana Alloy has sent. It counts while there is no position.
    known_until_us: Option<i64>,
    /// The new events of a list that is not complete yet. They have to be sorted, because a list is
    /// not in chronological order.
    listed: Vec<(lines::Event, Position)>,
}

impl Follower {
    async fn run(mut self) -> Option<Position> {
        let stop = self.reader.stop.clone();
        loop {
            let (events, other) = tokio::select! {
                () = stop.cancelled() => break,
                changes = self.next_changes() => changes,
            };
            let handle = async {
                if let Some((_, position)) = events.last() {
                    self.deliver(events.iter().map(|(event, _)| event)).await;
                    self.advance(*position).await;
                }
                if let Some(change) = other {
                    self.handle(change).await;
                }
            };
            // Events that are not accepted before the task stops are read again later.
            tokio::select! {
                biased;
                () = handle => {}
                () = stop.cancelled() => break,
            }
        }
        self.position
    }

    /// Returns the events that come together, and the change of another kind that has ended them.
    async fn next_changes(
        &mut self,
    ) -> (Vec<(lines::Event, Position)>, Option<Change<lines::Event>>) {
        let mut events = Vec::new();
        let mut next = Some(self.watcher.next().await);
        let deadline = Instant::now() + GATHERING;
        while events.len() < BATCH_EVENTS
            && let Some(Change::Applied(event, version)) =
                next.take_if(|change| matches!(change, Change::Applied(..)))
        {
            events.push((event, number(&version)));
            next = timeout_at(deadline, self.watcher.next()).await.ok();
        }
        (events, next)
    }

    async fn handle(&mut self, change: Change<lines::Event>) {
        match change {
            Change::Page {
                is_first,
                items,
                complete,
            } => {
                if is_first {
                    self.listed.clear();
                }
                let behind = self.position.unwrap_or(0);
                let until_us = self.known_until_us.filter(|_| self.position.is_none());
                let items = items
                    .into_iter()
                    .filter(|(event, _)| {
                        until_us.is_none_or(|until| event.time_ns() / 1000 > until)
                    })
                    .map(|(event, version)| (event, number(&version)));
                self.listed
                    .extend(items.filter(|(_, version)| *version > behind));
                let Some(version) = complete else { return };
                let mut events = std::mem::take(&mut self.listed);
                events.sort_by_key(|(_, version)| *version);
                let version = number(&version);
                if version < behind {
                    tracing::warn!(component_id = %self.reader.component, version, behind,
                        "the API server's resource version has gone back, as after a restore from a backup; events may be missing");
                }
                self.deliver(events.iter().map(|(event, _)| event)).await;
                self.advance(version).await;
            }
            Change::Applied(event, version) => {
                self.deliver([&event]).await;
                self.advance(number(&version)).await;
            }
            // Expired events are deleted, which needs no line.
            Change::Deleted(_, version) | Change::Reached(version) => {
                self.advance(number(&version)).await
            }
            Change::Trouble(error) => self.reader.tell(Some(error)).await,
        }
    }

    async fn deliver<'e>(&self, events: impl IntoIterator<Item = &'e lines::Event>) {
        let batch = lines::batch(&self.shape, &self.reader.component, self.reader.key, events);
        if !batch.is_empty() {
            // `run` drops this future when the reader has to stop, so the batch is always accepted here.
            self.reader.deliver(&batch).await;
        }
    }

    async fn advance(&mut self, position: Position) {
        self.position = Some(position);
        self.reader.progress(position).await;
    }
}

/// Returns a version as a number. Versions are increasing numbers: the API guarantees this since
/// 1.35, and it was always the case before.
fn number(version: &str) -> Position {
    version.parse().unwrap_or(0)
}
