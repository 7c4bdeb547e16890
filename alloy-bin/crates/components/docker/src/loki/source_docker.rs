//! `loki.source.docker`: reads the logs of containers through the API of their engine, each line
//! once.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use serde::Deserialize;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use self::containers::{Container, Streams, containers, key};
use self::follow::Follower;
use self::position::{Position, Saved};
use alloy_component::readers::{Event, Names, ReaderMetrics, Readers};
use alloy_component::{Component, Context, ExportType, Fanout, LogsReceiver, Target};
use alloy_config::{Body, Decode};
use alloy_docker_client::{Access, Engine};
use alloy_formats::telemetry::{LogBatch, Page};
use alloy_http::HttpClientOptions;
use alloy_ownership::Sharing;
use alloy_relabel::Rules;
use alloy_system::with_asked_pause;
use alloy_tailing::alloy_times;

mod containers;
mod follow;
mod lines;
mod pieces;
mod position;
mod repeats;
mod resume;
mod stream;

/// The interval at which the engine is asked which containers exist. The positions of those are
/// kept, also while they are stopped.
const LIST_EVERY: Duration = Duration::from_secs(3600);
/// The time within which the engine has to list the containers.
const LIST_PATIENCE: Duration = Duration::from_secs(30);
/// The number of requests at the same time, without those whose answer is being read.
const REQUESTS: usize = 16;

/// The arguments of `loki.source.docker`.
#[derive(Clone)]
pub struct Arguments {
    access: Access,
    targets: Vec<Target>,
    forward_to: Vec<LogsReceiver>,
    /// Labels that replace those of the targets.
    labels: BTreeMap<String, String>,
    rules: Rules,
    refresh_interval: Duration,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        let http: HttpClientOptions = body.block("http_client_config").unwrap_or_default();
        let rules: Option<Arc<Rules>> = body.optional("relabel_rules", None);
        let refresh_interval = body.optional("refresh_interval", Duration::from_secs(60));
        if refresh_interval.is_zero() {
            body.error_at("refresh_interval", "must be above zero");
        }
        Arguments {
            access: Access::read(body, http),
            targets: body.required("targets"),
            forward_to: body.required("forward_to"),
            labels: body.optional("labels", BTreeMap::new()),
            rules: rules.map(|rules| Rules::clone(&rules)).unwrap_or_default(),
            refresh_interval,
        }
    }
}

/// The component `loki.source.docker`.
pub struct SourceDocker {
    context: Context,
    metrics: Arc<ReaderMetrics>,
    arguments: watch::Sender<Arc<Arguments>>,
}

#[async_trait]
impl Component for SourceDocker {
    const NAME: &'static str = "loki.source.docker";
    const EXPORTS: &'static [ExportType] = &[];
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let arguments = watch::Sender::new(Arc::new(arguments));
        Ok(SourceDocker {
            context,
            metrics: Arc::default(),
            arguments,
        })
    }

    async fn run(&self, stop: CancellationToken) {
        let mut arguments = self.arguments.subscribe();
        while !stop.is_cancelled() {
            let now = arguments.borrow_and_update().clone();
            // This returns early if the arguments change the engine or the receivers.
            Driver::new(self, now).run(&mut arguments, &stop).await;
        }
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        self.arguments.send_replace(Arc::new(arguments));
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        let names = [
            "loki_source_docker_target_entries_total",
            "loki_source_docker_target_parsing_errors_total",
            "loki_source_docker_refusals_total",
            "loki_source_docker_containers",
        ];
        self.metrics.collect(page, names);
    }
}

/// A container whose log is being read.
struct Running {
    /// Cancelled when the container is no longer among the targets.
    gone: CancellationToken,
    /// The labels for the lines that are read from now on.
    labels: watch::Sender<Streams>,
}

struct Driver {
    component: Arc<str>,
    arguments: Arc<Arguments>,
    engine: Arc<Engine>,
    fanout: Fanout<LogBatch>,
    containers: BTreeMap<u64, Container>,
    running: HashMap<u64, Running>,
    readers: Readers<Saved>,
    requests: Arc<Semaphore>,
}

impl Driver {
    fn new(component: &SourceDocker, arguments: Arc<Arguments>) -> Self {
        let SourceDocker {
            context, metrics, ..
        } = component;
        let fanout = Fanout::new(arguments.forward_to.clone());
        let (sources, sharing) = ("container logs", Sharing::Alone);
        let mut readers = Readers::new(context, sources, sharing, fanout.clone(), metrics.clone());
        readers.take_over(|| {
            let saved = |(id, time_s)| {
                let (position, labels) = (Position::before_second(time_s), None);
                (id, Saved { position, labels })
            };
            alloy_times(&context.storage)
                .into_iter()
                .map(saved)
                .collect()
        });
        Driver {
            readers,
            component: context.id.clone(),
            engine: Arc::new(Engine::new(&arguments.access)),
            fanout,
            containers: containers(&arguments, &context.id),
            arguments,
            running: HashMap::new(),
            requests: Arc::new(Semaphore::new(REQUESTS)),
        }
    }

    async fn run(
        mut self,
        arguments: &mut watch::Receiver<Arc<Arguments>>,
        stop: &CancellationToken,
    ) {
        self.start_followers();
        self.finish_former_targets();
        let (sender, mut existing) = mpsc::channel(1);
        // The task ends when the set is dropped.
        let mut listing = JoinSet::new();
        listing.spawn(alloy_system::essential(list(self.engine.clone(), sender)));
        loop {
            tokio::select! {
                () = stop.cancelled() => break,
                _ = arguments.changed() => {
                    let new = arguments.borrow().clone();
                    if !self.can_apply(&new) {
                        arguments.mark_changed();
                        break;
                    }
                    self.set_containers(new);
                }
                (key, event) = self.readers.next() => if let Event::Ended(_) = event {
                    self.running.remove(&key);
                    // The container may have come back among the targets in the meantime.
                    self.start_followers();
                },
                Some(ids) = existing.recv() => self.readers.keep(ids),
            }
        }
        self.readers.finish(|_, _| ()).await;
    }

    /// True if the followers can go on with these arguments.
    fn can_apply(&self, new: &Arguments) -> bool {
        let old = &self.arguments;
        new.access == old.access
            && new.refresh_interval == old.refresh_interval
            && Fanout::new(new.forward_to.clone()).leads_to(&self.fanout)
    }

    fn set_containers(&mut self, arguments: Arc<Arguments>) {
        self.containers = containers(&arguments, &self.component);
        self.arguments = arguments;
        for (key, running) in &self.running {
            match self.containers.get(key) {
                Some(container) => _ = running.labels.send_replace(container.labels.clone()),
                None => running.gone.cancel(),
            }
        }
        self.start_followers();
    }

    fn start_followers(&mut self) {
        let new = self
            .containers
            .iter()
            .filter(|(key, _)| !self.running.contains_key(key));
        let new: Vec<Container> = new.map(|(_, container)| container.clone()).collect();
        for container in new {
            self.start_follower(container, CancellationToken::new());
        }
    }

    /// Reads the last lines of containers that were targets when the component stopped, and have ended since.
    fn finish_former_targets(&mut self) {
        let former = self
            .readers
            .positions()
            .filter(|(id, _)| !self.running.contains_key(&key(id)));
        let former = former.filter_map(|(id, saved)| {
            Some(Container {
                id: id.to_owned(),
                name: id.to_owned(),
                labels: saved.labels.clone()?,
            })
        });
        for container in former.collect::<Vec<_>>() {
            let gone = CancellationToken::new();
            gone.cancel();
            self.start_follower(container, gone);
        }
    }

    fn start_follower(
        &mut self,
        Container { id, name, labels }: Container,
        gone: CancellationToken,
    ) {
        let (labels, mine) = watch::channel(labels);
        self.running.insert(
            key(&id),
            Running {
                gone: gone.clone(),
                labels,
            },
        );
        let position = self.readers.position(&id).map(|saved| saved.position);
        let names = Names {
            saved: id.clone(),
            title: name.clone(),
        };
        self.readers.start(key(&id), names, |reader| {
            let follower = Follower {
                reader,
                engine: self.engine.clone(),
                id,
                name,
                labels: mine,
                requests: self.requests.clone(),
                gone,
                silence: self.arguments.refresh_interval,
                position,
                has_delivered: false,
                read_run: None,
                is_damaged: false,
                unended: None,
            };
            follower.run()
        });
    }
}

/// A container in the engine's list.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Listed {
    id: String,
}

/// Asks the engine again and again which containers exist. If it does not answer, the followers report it.
async fn list(engine: Arc<Engine>, existing: mpsc::Sender<Vec<String>>) {
    loop {
        let request = engine.get::<Vec<Listed>>("/containers/json?all=1", LIST_PATIENCE);
        let (listed, asked) = with_asked_pause(std::pin::pin!(request)).await;
        if let Ok(listed) = listed {
            let ids = listed.into_iter().map(|container| container.id).collect();
            // The receiver exists as long as this task.
            let _ = existing.send(ids).await;
        }
        tokio::time::sleep(LIST_EVERY.max(asked)).await;
    }
}
