//! `loki.source.podlogs`: reads the logs of the pods that PodLogs resources select, like `loki.source.kubernetes`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::podlogs::{PodLogs, Resource, offer};
use super::container_logs::{self, ContainerLogs};
use crate::prometheus::operator::LabelSelector;
use alloy_component::{
    Component, Context, ExportType, Health, LogsReceiver, TargetList, long_work,
};
use alloy_config::{Body, Decode};
use alloy_formats::telemetry::{Page, write_metrics};
use alloy_kube_client::{
    Access, Api, Attach, Namespace, Namespaces, Role, Selection, Selector, Sources, Store,
    TargetGroups, Wanted,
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
        let source = ContainerLogs::new(
            of_source(&arguments, TargetList::default(), since_ns),
            context,
        )?;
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
    targets: TargetList,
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
    pods: TargetGroups,
    /// The selected resources by key, or `None` until all objects are known.
    resources: Option<BTreeMap<Box<str>, Resource>>,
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
            pods: TargetGroups::new(Arc::new(Sources::new(&Arc::new(wanted), id)?)),
            resources: None,
        })
    }

    fn have_answered(&self) -> bool {
        self.podlogs.has_answered()
            && self.namespaces.has_answered()
            && self.pods.sources().have_answered()
    }

    /// Applies the events since the last call. Returns the containers of the resources in these namespaces if they have
    /// changed, and all objects are known.
    fn update(&mut self, namespaces: &LabelSelector) -> Option<TargetList> {
        let changes = self.pods.update().filter(|_| self.podlogs.is_complete())?;
        let mut has_changed = self.resources.is_none();
        let mut before = self.resources.take().unwrap_or_default();
        let (mut kept, mut new) = (BTreeMap::new(), BTreeMap::new());
        for (key, podlogs) in self.podlogs.all() {
            let namespace = self.namespaces.get(&podlogs.metadata.namespace);
            if !namespace.is_some_and(|namespace| namespaces.selects(&namespace.metadata.labels)) {
                continue;
            }
            match before.remove(&key).filter(|old| old.is_of(&podlogs)) {
                Some(old) => kept.insert(key, old),
                None => new.insert(key, Resource::new(podlogs)),
            };
        }
        has_changed |= !before.is_empty() || !new.is_empty();
        has_changed |= offer(&mut kept, changes.keys.iter(), &self.pods, &self.namespaces);
        offer(&mut new, self.pods.keys(), &self.pods, &self.namespaces);
        kept.append(&mut new);
        self.resources = Some(kept);
        has_changed.then(|| self.resources().flat_map(Resource::targets).collect())
    }

    fn resources(&self) -> impl Iterator<Item = &Resource> {
        self.resources.iter().flat_map(BTreeMap::values)
    }

    fn troubles(&self) -> Vec<String> {
        let podlogs = self
            .podlogs
            .trouble()
            .map(|trouble| format!("podlogs: {trouble}"));
        podlogs
            .into_iter()
            .chain(self.pods.sources().troubles())
            .collect()
    }
}

impl SourcePodlogs {
    /// Follows the resources, and tells the source which containers it reads.
    async fn find(&self, stop: CancellationToken) {
        let mut arguments = self.arguments.subscribe();
        let mut shown = BTreeSet::new();
        let mut targets = TargetList::default();
        loop {
            let now = arguments.borrow_and_update().clone();
            // Other receivers take effect at once. The containers stay until the new ones are known.
            self.hand_over(&now, &targets);
            let mut watched = match Watched::new(&now, &self.id) {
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
            let (mut problems, mut look_at) = (Vec::new(), Instant::now());
            let mut changes = watched.pods.sources().api.changes();
            loop {
                tokio::select! {
                    () = stop.cancelled() => return,
                    _ = arguments.changed() => break,
                    () = tokio::time::sleep_until(look_at) => look_at = Instant::now() + COLLECT,
                }
                let have_answered = watched.have_answered();
                let has_news = changes.borrow_and_update().has_changed();
                if (has_news || watched.resources.is_none())
                    && let Some(found) = long_work(|| watched.update(&now.namespaces))
                {
                    self.selected.store(watched.resources().count(), Relaxed);
                    targets = found;
                    self.hand_over(&now, &targets);
                    problems = watched.resources().filter_map(Resource::problem).collect();
                    for problem in problems.iter().filter(|problem| !shown.contains(*problem)) {
                        tracing::warn!(
                            component_id = &*self.id,
                            problem,
                            "a PodLogs resource cannot be followed; the others are"
                        );
                    }
                    shown = problems.iter().cloned().collect();
                }
                self.tell_health(&watched, &problems);
                if have_answered {
                    self.health.discovered(COLLECT);
                }
            }
        }
    }

    fn hand_over(&self, arguments: &Arguments, targets: &TargetList) {
        let arguments = of_source(arguments, targets.clone(), self.since_ns);
        if let Err(error) = self.source.update(arguments) {
            self.health.unhealthy(format!("{error:#}"));
        }
    }

    fn tell_health(&self, watched: &Watched, problems: &[String]) {
        let troubles = watched.troubles();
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
        } else if watched.podlogs.trouble().is_some() || watched.pods.sources().fail_altogether() {
            self.health.unhealthy(all.join("; "))
        } else {
            self.health.unhealthy_in_part(all.join("; "))
        }
    }
}

#[cfg(test)]
mod tests;
