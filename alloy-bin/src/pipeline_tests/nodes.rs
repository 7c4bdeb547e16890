//! The components of a configuration, and their connections. The graph's own code expands modules and evaluates
//! expressions. Each receiver is replaced by one that only collects batches, so that components can run one after the other.

use std::sync::{Arc, Mutex, PoisonError};

use alloy_component::{
    ConsumeError, Consumer, LogsReceiver, MetricsReceiver, OtelConsumer, Registration, Target,
};
use alloy_config::syntax::{Diagnostics, Sources};
use alloy_config::{FromValue, Value, did_you_mean, references};
use alloy_formats::telemetry::{LogBatch, OtlpBatch, SampleBatch};
use alloy_graph::{Redirect, Site, Visitor, check_with};
use anyhow::{anyhow, bail};
use async_trait::async_trait;

use super::execution::Batch;
use super::record::Kind;
use super::test_file::{Data, Input, Setting};
use crate::components::registrations;
use crate::offline::{Argument, BoundBlock, Builder, Built, stdlib, unset_variables};

/// The blocks and attributes that only say how to reach a server. A test needs no value for them.
const CONNECTION: [&str; 16] = [
    "authorization",
    "azuread",
    "basic_auth",
    "bearer_token",
    "bearer_token_file",
    "google_iam",
    "headers",
    "http_headers",
    "no_proxy",
    "oauth2",
    "proxy_connect_header",
    "proxy_url",
    "sigv4",
    "tenant_id",
    "tls_config",
    "url",
];

/// All components. Each comes after those that it refers to.
pub(super) struct Nodes {
    pub(super) all: Vec<Node>,
    pub(super) sources: Sources,
    /// The batches that components have sent, each with the index of its receiver.
    sent: Sent,
    /// The reasons why values may be unknown.
    gaps: Vec<String>,
}

type Sent = Arc<Mutex<Vec<(usize, Batch)>>>;

/// One component.
pub(super) struct Node {
    pub(super) id: String,
    pub(super) registration: Registration,
    pub(super) block: BoundBlock,
    /// The kind of data that it takes, and the value with which others send it.
    pub(super) receiver: Option<(Kind, Value)>,
    /// The list of targets that it exports.
    targets: Option<Arc<Vec<Value>>>,
    /// The nodes from which it gets data or targets.
    pub(super) senders: Vec<usize>,
    /// The component, if it had to be built for its exports.
    pub(super) built: Option<Built>,
}

impl Nodes {
    /// Reads the configuration, with the targets and exports of the inputs.
    pub(super) fn load(
        builder: &Builder,
        setting: &Setting,
        inputs: &[Input],
    ) -> anyhow::Result<Self> {
        let nodes = Nodes {
            all: Vec::new(),
            sources: Sources::default(),
            sent: Sent::default(),
            gaps: Vec::new(),
        };
        let mut loader = Loader {
            builder,
            setting,
            inputs,
            nodes,
        };
        let stdlib = stdlib(&setting.hostname, setting.env.clone());
        let checkup = check_with(&setting.config, &registrations(), stdlib, Some(&mut loader));
        checkup
            .result()
            .map_err(|errors| anyhow!("the configuration is invalid\n{errors}"))?;
        let mut nodes = loader.nodes;
        nodes.sources = checkup.sources;
        let remedy = setting.env.as_ref().map_or("", |_| ": add it to `env`");
        for name in unset_variables() {
            nodes
                .gaps
                .push(format!("the variable {name} is not set{remedy}"));
        }
        Ok(nodes)
    }

    /// Returns the index of a component.
    pub(super) fn find(&self, id: &str) -> anyhow::Result<usize> {
        if let Some(index) = self.all.iter().position(|node| node.id == id) {
            return Ok(index);
        }
        let ids = || self.all.iter().map(|node| node.id.as_str());
        let is_related = |other: &&str| {
            other.starts_with(&format!("{id}/"))
                || other.ends_with(&format!("/{id}"))
                || id.starts_with(&format!("{other}."))
        };
        let related: Vec<&str> = ids().filter(is_related).collect();
        let hint = match did_you_mean(id, ids()) {
            _ if !related.is_empty() => format!("; there are {}", related.join(", ")),
            Some(hint) => format!("; {hint}"),
            None => self.gaps(),
        };
        bail!("the configuration has no component {id:?}{hint}")
    }

    /// Refuses a component whose result depends on a value that is not known.
    pub(super) fn check_known(&self, index: usize) -> anyhow::Result<()> {
        let node = &self.all[index];
        match node.block.arguments().into_iter().find(is_missing) {
            Some(argument) => Err(self.unknown(index, &argument)),
            None => Ok(()),
        }
    }

    /// Returns the error for an argument whose value is not known.
    pub(super) fn unknown(&self, index: usize, argument: &Argument) -> anyhow::Error {
        let (id, name) = (&self.all[index].id, &argument.name);
        let place = self.sources.location(argument.span);
        anyhow!(
            "{id} cannot run: `{name}` ({place}) has no known value{}",
            self.gaps()
        )
    }

    /// Returns the nodes whose receivers are in a list.
    pub(super) fn receivers_in(&self, list: &Value) -> Vec<usize> {
        let Value::Array(elements) = list else {
            return Vec::new();
        };
        let find = |element: &Value| {
            let is_it = |node: &Node| {
                node.receiver
                    .as_ref()
                    .is_some_and(|(_, own)| own == element)
            };
            self.all.iter().position(is_it)
        };
        let capsules = elements
            .iter()
            .filter(|element| matches!(element, Value::Capsule(_)));
        capsules.filter_map(find).collect()
    }

    /// Returns for each node whether data or targets can flow from it to this one.
    pub(super) fn upstream(&self, index: usize) -> Vec<bool> {
        let mut is_upstream = vec![false; self.all.len()];
        let mut open = self.all[index].senders.clone();
        while let Some(sender) = open.pop() {
            if !std::mem::replace(&mut is_upstream[sender], true) {
                open.extend(&self.all[sender].senders);
            }
        }
        is_upstream
    }

    /// Returns the batches that were sent since the last call.
    pub(super) fn take_sent(&self) -> Vec<(usize, Batch)> {
        std::mem::take(&mut self.sent.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn gaps(&self) -> String {
        self.gaps.iter().map(|gap| format!("\n  {gap}")).collect()
    }
}

impl Node {
    /// Returns the argument with the targets that the component is given.
    pub(super) fn targets_argument(&self) -> Option<Argument> {
        targets_argument(&self.block)
    }

    /// Returns true if a test can give targets to the component.
    pub(super) fn takes_targets(&self) -> bool {
        self.targets.is_some() || self.targets_argument().is_some()
    }
}

fn targets_argument(block: &BoundBlock) -> Option<Argument> {
    block.arguments().into_iter().find(|argument| {
        argument.inside.is_empty() && ["targets", "path_targets"].contains(&argument.name.as_str())
    })
}

/// True if a test needs the value of an argument, and it is not known.
fn is_missing(argument: &Argument) -> bool {
    let mut names = argument.inside.iter().chain([&argument.name]);
    argument.value.has_unknown() && !names.any(|name| CONNECTION.contains(&name.as_str()))
}

struct Loader<'a> {
    builder: &'a Builder,
    setting: &'a Setting,
    inputs: &'a [Input],
    nodes: Nodes,
}

impl Visitor for Loader<'_> {
    fn component(
        &mut self,
        site: Site<'_>,
        registration: Registration,
        diagnostics: &mut Diagnostics,
    ) -> Option<Value> {
        let mut node = Node {
            id: site.id.to_owned(),
            registration,
            block: BoundBlock::new(site),
            receiver: None,
            targets: None,
            senders: self.sources_of_targets(site),
            built: None,
        };
        self.setting.paths.apply(&mut node.block);
        for argument in node.block.arguments() {
            for receiver in self.nodes.receivers_in(&argument.value) {
                let index = self.nodes.all.len();
                self.nodes.all[receiver].senders.push(index);
            }
        }
        let mut exports = self.stand_in(&mut node);
        let given = self.given(site.id).filter_map(|data| match data {
            Data::Exports(exports) => Some(exports.clone()),
            _ => None,
        });
        let given: Vec<(String, Value)> = given.flatten().collect();
        if given.is_empty() {
            match self.build_for_exports(&node) {
                Ok(built) => node.built = built,
                Err(found) => diagnostics.extend(found),
            }
        }
        if let Some(Value::Object(real)) = node
            .built
            .as_ref()
            .map(|built| built.context.exports.value())
        {
            exports = real
                .iter()
                .map(|(name, value)| (name.to_owned(), value.clone()))
                .collect();
        }
        for (name, value) in &mut exports {
            if let Some((_, given)) = given.iter().find(|(other, _)| other == name) {
                *value = given.clone();
            }
            match value {
                Value::Array(targets) => node.targets = Some(targets.clone()),
                Value::Unknown("anything") => {
                    let gap = format!(
                        "{} has no {name} here: give it an input with `exports`",
                        site.id
                    );
                    self.nodes.gaps.push(gap);
                }
                _ => {}
            }
        }
        self.nodes.all.push(node);
        Some(Value::object(exports))
    }

    fn settings(&mut self, _site: Site<'_>, _diagnostics: &mut Diagnostics) {}

    fn import(&mut self, site: Site<'_>) -> Option<Redirect> {
        self.setting.paths.redirect(site)
    }

    fn unread(&mut self, site: Site<'_>) {
        let gap = format!("the module {} is not read: `map` can name a copy", site.id);
        self.nodes.gaps.push(gap);
    }
}

impl Loader<'_> {
    fn given(&self, id: &str) -> impl Iterator<Item = &Data> {
        let inputs = self.inputs.iter().filter(move |input| input.to == id);
        inputs.map(|input| &input.data)
    }

    /// Gives a component the targets of the test, and returns the exports that it has without being built.
    fn stand_in(&self, node: &mut Node) -> Vec<(String, Value)> {
        let mut given: Option<Vec<&Target>> = None;
        for data in self.given(&node.id) {
            if let Data::Targets(targets) = data {
                given.get_or_insert_default().extend(targets);
            }
        }
        let given = given.map(|targets| Value::array(targets.into_iter().map(Value::from)));
        let argument = node.targets_argument();
        if let (Some(targets), Some(argument)) = (&given, &argument) {
            node.block.replace(argument.span, targets.clone());
        }
        // No file is searched, so each pattern of `local.file_match` stands for one.
        let patterns = argument.filter(|argument| argument.name == "path_targets");
        let found = given.or(patterns.map(|patterns| patterns.value));
        let mut exports = Vec::new();
        for (name, placeholder) in node.registration.exports {
            let mut value = placeholder();
            if let Some((kind, receiver)) = self.collector(&value) {
                value = receiver.clone();
                node.receiver = Some((kind, receiver));
            } else if *name == "targets" {
                value = found.clone().unwrap_or_else(|| Value::array([]));
            }
            exports.push(((*name).to_owned(), value));
        }
        exports
    }

    /// Builds the components from whose exports other arguments are computed, if they can run here.
    fn build_for_exports(&self, node: &Node) -> Result<Option<Built>, Diagnostics> {
        let is_built = match (node.registration.name, node.block.value("filename")) {
            ("discovery.relabel", _) => true,
            ("local.file", Some(Value::String(path))) => std::path::Path::new(&*path).is_file(),
            _ => false,
        };
        if !is_built || node.block.arguments().iter().any(is_missing) {
            return Ok(None);
        }
        self.builder
            .build(&node.id, node.registration, &node.block)
            .map(Some)
    }

    /// Returns a receiver for the next node that takes the same data as a placeholder.
    fn collector(&self, placeholder: &Value) -> Option<(Kind, Value)> {
        let collector = Arc::new(Collector {
            index: self.nodes.all.len(),
            sent: self.nodes.sent.clone(),
        });
        if LogsReceiver::from_value(placeholder).is_ok() {
            Some((Kind::Line, Value::from(collector as LogsReceiver)))
        } else if MetricsReceiver::from_value(placeholder).is_ok() {
            Some((Kind::Sample, Value::from(collector as MetricsReceiver)))
        } else if OtelConsumer::from_value(placeholder).is_ok() {
            Some((Kind::Otlp, Value::from(collector as OtelConsumer)))
        } else {
            None
        }
    }

    /// Returns the nodes whose lists of targets a block refers to, also through the arguments and exports of modules.
    fn sources_of_targets(&self, site: Site<'_>) -> Vec<usize> {
        let mut sources = Vec::new();
        for reference in references(&site.block.statements) {
            let path: Vec<&str> = reference.path.iter().map(String::as_str).collect();
            let Some((parts, exports)) = site.scope.resolve(&path) else {
                continue;
            };
            let value = path[parts..]
                .iter()
                .try_fold(exports, |value, name| match value {
                    Value::Object(fields) => fields.get(name),
                    _ => None,
                });
            if let Some(Value::Array(list)) = value {
                let has_list = |node: &Node| {
                    node.targets
                        .as_ref()
                        .is_some_and(|own| Arc::ptr_eq(own, list))
                };
                sources.extend(self.nodes.all.iter().rposition(has_list));
            }
        }
        sources
    }
}

/// The receiver of one node. It takes every batch at once.
struct Collector {
    index: usize,
    sent: Sent,
}

impl Collector {
    fn take(&self, batch: Batch) -> Result<(), ConsumeError> {
        let mut sent = self.sent.lock().unwrap_or_else(PoisonError::into_inner);
        sent.push((self.index, batch));
        Ok(())
    }
}

#[async_trait]
impl Consumer<LogBatch> for Collector {
    async fn consume(&self, batch: &LogBatch) -> Result<(), ConsumeError> {
        self.take(Batch::Lines(batch.clone()))
    }
}

#[async_trait]
impl Consumer<SampleBatch> for Collector {
    async fn consume(&self, batch: &SampleBatch) -> Result<(), ConsumeError> {
        self.take(Batch::Samples(batch.clone()))
    }
}

#[async_trait]
impl Consumer<OtlpBatch> for Collector {
    async fn consume(&self, batch: &OtlpBatch) -> Result<(), ConsumeError> {
        self.take(Batch::Otlp(batch.clone()))
    }
}
