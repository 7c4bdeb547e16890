//! `loki.source.podlogs`: reads the logs of the pods that PodLogs resources select, like `loki.source.kubernetes`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::podlogs::{PodLogs, Selected, targets};
use super::container_logs::{self, ContainerLogs};
use crate::prometheus::operator::LabelSelector;
use alloy_component::{Component, Context, ExportType, Health, LogsReceiver, Target};
use alloy_config::{Body, Decode};
use alloy_formats::telemetry::{Page, write_metrics};
use alloy_kube_client::{
    Access, Api, Attach, Namespace, Namespaces, Role, Selection, Selector, Sources, Store, Wanted,
};
use alloy_ownership::Sharing;

mod podlogs;

/// The time during which changes are collected before they are processed together.
const COLLECT: Duration = Duration::from_millis(500);
/// The interval at which the health is updated.
const HEALTH_EVERY: Duration = Duration::from_secs(1);

/// The arguments of `loki.source.podlogs`.
#[derive(Clone)]
pub struct Arguments {
    forward_to: Vec<LogsReceiver>,
    access: Access,
    sharing: Sharing,
    /// The selector for PodLogs, in the syntax of the API.
    selector: String,
    /// The selector for the namespaces of PodLogs.
    namespaces: LabelSelector,
    /// The node whose pods are read; `None` means all nodes.
    node: Option<String>,
    keeps_discovered_labels: bool,
    tails_from_end: bool,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        let selector: Option<LabelSelector> = body.block("selector");
        let node: Option<NodeFilter> = body.block("node_filter");
        Arguments {
            forward_to: body.required("forward_to"),
            access: body.block("client").unwrap_or_default(),
            sharing: body.block("clustering").unwrap_or_default(),
            selector: selector
                .map(|selector| selector.to_string())
                .unwrap_or_default(),
            namespaces: body.block("namespace_selector").unwrap_or_default(),
            node: node.and_then(|node| node.0),
            keeps_discovered_labels: body.optional("preserve_discovered_labels", false),
            tails_from_end: body.optional("tail_from_end", false),
        }
    }
}

/// A `node_filter` block: the name of the node, if the filter is enabled.
struct NodeFilter(Option<String>);

impl Decode for NodeFilter {
    fn decode(body: &mut Body<'_>) -> Self {
        let is_enabled = body.optional("enabled", false);
        let name = body.optional("node_name", String::new());
        let name = Some(name)
            .filter(|name| !name.is_empty())
            .or_else(|| std::env::var("NODE_NAME").ok());
        NodeFilter(name.filter(|name| is_enabled && !name.is_empty()))
    }
}

/// The component `loki.source.podlogs`.
pub struct SourcePodlogs {
    id: Arc<str>,
    health: Health,
    /// The component that reads the logs, with its own health.
    source: ContainerLogs,
    source_health: Health,
    /// The start of the component, from which on lines are read if `tail_from_end` is set.
    since_ns: i64,
    arguments: watch::Sender<Arc<Arguments>>,
    selected: AtomicUsize,
}

#[async_trait]
impl Component for SourcePodlogs {
    const NAME: &'static str = "loki.source.podlogs";
    const EXPORTS: &'static [ExportType] = &[];
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let (id, health, source_health) = (
            context.id.clone(),
            context.health.clone(),
            Health::default(),
        );
        health.discovering();
        let since_ns = jiff::Timestamp::now().as_nanosecond() as i64;
        let context = Context {
            health: source_health.clone(),
            ..context
        };
        let source = ContainerLogs::new(of_source(&arguments, Vec::new(), since_ns), context)?;
        let arguments = watch::Sender::new(Arc::new(arguments));
        let selected = AtomicUsize::new(0);
        Ok(SourcePodlogs {
            id,
            health,
            source,
            source_health,
            since_ns,
            arguments,
            selected,
        })
    }

    async fn run(&self, stop: CancellationToken) {
        tokio::join!(self.source.run(stop.clone()), self.find(stop));
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        Api::shared(&arguments.access)?;
        self.arguments.send_replace(Arc::new(arguments));
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        self.source.collect(page);
        write_metrics! { page,
            /// PodLogs resources that are selected.
            gauge("alloy_podlogs_resources") = self.selected,
        }
    }
}

fn of_source(
    arguments: &Arguments,
    targets: Vec<Target>,
    since_ns: i64,
) -> container_logs::Arguments {
    container_logs::Arguments {
        targets,
        forward_to: arguments.forward_to.clone(),
        access: arguments.access.clone(),
        sharing: arguments.sharing,
        keeps_discovered_labels: arguments.keeps_discovered_labels,
        since_ns: arguments.tails_from_end.then_some(since_ns),
    }
}

/// The objects that determine the containers.
struct Watched {
    podlogs: Arc<Store<PodLogs>>,
    namespaces: Arc<Store<Namespace>>,
    pods: Sources,
}

impl Watched {
    fn new(arguments: &Arguments, id: &str) -> anyhow::Result<Self> {
        let api = Api::shared(&arguments.access)?;
        let field = arguments
            .node
            .as_ref()
            .map(|node| format!("spec.nodeName={node}"));
        let selector = |field| Selector {
            role: Role::Pod,
            label: String::new(),
            field,
        };
        let wanted = Wanted {
            access: arguments.access.clone(),
            role: Role::Pod,
            namespaces: Namespaces::default(),
            selectors: field.into_iter().map(selector).collect(),
            attach: Attach {
                node: false,
                namespace: true,
            },
            // Members of a cluster must know the same containers to share them.
            all_nodes: arguments.node.is_some() || arguments.sharing == Sharing::Clustered,
        };
        let selection = Selection {
            labels: arguments.selector.clone(),
            ..Selection::default()
        };
        Ok(Watched {
            podlogs: api.store(selection),
            namespaces: api.store(Selection::default()),
            pods: Sources::new(&Arc::new(wanted), id)?,
        })
    }

    fn are_complete(&self) -> bool {
        self.podlogs.is_complete() && self.namespaces.is_complete() && self.pods.are_complete()
    }

    fn have_answered(&self) -> bool {
        self.podlogs.has_answered() && self.namespaces.has_answered() && self.pods.have_answered()
    }

    /// Returns the number of resources in these namespaces, and the containers that they select.
    fn select(&self, namespaces: &LabelSelector) -> (usize, Selected) {
        let is_wanted = |podlogs: &PodLogs| {
            let namespace = self.namespaces.get(&podlogs.metadata.namespace);
            namespace.is_some_and(|namespace| namespaces.selects(&namespace.metadata.labels))
        };
        let all = self.podlogs.all();
        let wanted: Vec<&PodLogs> = all
            .iter()
            .map(|(_, podlogs)| &**podlogs)
            .filter(|podlogs| is_wanted(podlogs))
            .collect();
        (wanted.len(), targets(&wanted, &self.pods, &self.namespaces))
    }

    fn troubles(&self) -> Vec<String> {
        let podlogs = self
            .podlogs
            .trouble()
            .map(|trouble| format!("podlogs: {trouble}"));
        podlogs.into_iter().chain(self.pods.troubles()).collect()
    }

    /// Returns a number that changes whenever the containers may have changed.
    fn generation(&self) -> u64 {
        self.podlogs.generation() + self.namespaces.generation() + self.pods.number()
    }
}

impl SourcePodlogs {
    /// Follows the resources, and tells the source which containers it reads.
    async fn find(&self, stop: CancellationToken) {
        let mut arguments = self.arguments.subscribe();
        let mut shown = BTreeSet::new();
        let mut targets = Vec::new();
        loop {
            let now = arguments.borrow_and_update().clone();
            // Other receivers take effect at once. The containers stay until the new ones are known.
            self.hand_over(&now, &targets);
            let watched = match Watched::new(&now, &self.id) {
                Ok(watched) => watched,
                Err(error) => {
                    // The address was found when the arguments were set, but is no longer available.
                    self.health.unhealthy(format!("{error:#}"));
                    tokio::select! {
                        () = stop.cancelled() => return,
                        _ = arguments.changed() => continue,
                        () = tokio::time::sleep(HEALTH_EVERY) => continue,
                    }
                }
            };
            let (mut seen, mut problems, mut look_at) = (None, Vec::new(), Instant::now());
            loop {
                tokio::select! {
                    () = stop.cancelled() => return,
                    _ = arguments.changed() => break,
                    () = tokio::time::sleep_until(look_at) => look_at = Instant::now() + COLLECT,
                }
                let (have_answered, generation) = (watched.have_answered(), watched.generation());
                if watched.are_complete() && seen != Some(generation) {
                    seen = Some(generation);
                    let (count, found) = watched.select(&now.namespaces);
                    self.selected.store(count, Relaxed);
                    if found.targets != targets {
                        targets = found.targets;
                        self.hand_over(&now, &targets);
                    }
                    problems = found.problems;
                    for problem in problems.iter().filter(|problem| !shown.contains(*problem)) {
                        tracing::warn!(
                            component_id = &*self.id,
                            problem,
                            "a PodLogs resource cannot be followed; the others are"
                        );
                    }
                    shown = problems.iter().cloned().collect();
                }
                self.tell_health(watched.troubles(), &problems);
                if have_answered {
                    self.health.discovered(COLLECT);
                }
            }
        }
    }

    fn hand_over(&self, arguments: &Arguments, targets: &[Target]) {
        let arguments = of_source(arguments, targets.to_vec(), self.since_ns);
        if let Err(error) = self.source.update(arguments) {
            self.health.unhealthy(format!("{error:#}"));
        }
    }

    fn tell_health(&self, troubles: Vec<String>, problems: &[String]) {
        let stale = (!troubles.is_empty())
            .then(|| format!("pods may be out of date: {}", troubles.join("; ")));
        let first = problems
            .first()
            .map(|first| format!("{} problems with PodLogs: {first}", problems.len()));
        let all: Vec<String> = [self.source_health.trouble(), stale, first]
            .into_iter()
            .flatten()
            .collect();
        if all.is_empty() {
            self.health.ok()
        } else {
            self.health.unhealthy(all.join("; "))
        }
    }
}

#[cfg(test)]
mod tests;
