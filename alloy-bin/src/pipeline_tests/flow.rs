//! Passes the input of a test through the components, senders before their receivers, and keeps what each has got.

mod previews;

use alloy_component::Target;
use alloy_config::FromValue;
use alloy_system::Flow as ItemFlow;
use anyhow::{Context as _, bail, ensure};

use super::execution::{Batch, execute, passed_on};
use super::journey::{self, Journey};
use super::nodes::Nodes;
use super::record::{Clock, Kind, Pairs, Record};
use super::statements;
use super::test_file::{Data, Expectation, Input, Setting};
use super::vocabulary::Vocabulary;
use crate::offline::Builder;

/// The receiving components that run in tests, because they need no network and no storage.
const RUNNING: [&str; 21] = [
    "loki.enrich",
    "loki.process",
    "loki.relabel",
    "loki.secretfilter",
    "otelcol.connector.host_info",
    "otelcol.connector.servicegraph",
    "otelcol.connector.spanlogs",
    "otelcol.connector.spanmetrics",
    "otelcol.exporter.loki",
    "otelcol.exporter.prometheus",
    "otelcol.processor.attributes",
    "otelcol.processor.batch",
    "otelcol.processor.deltatocumulative",
    "otelcol.processor.filter",
    "otelcol.processor.groupbyattrs",
    "otelcol.processor.probabilistic_sampler",
    "otelcol.processor.transform",
    "otelcol.receiver.loki",
    "otelcol.receiver.prometheus",
    "prometheus.enrich",
    "prometheus.relabel",
];
/// The components that depend on the machine and drop nothing. Data passes them unchanged.
const SKIPPED: [&str; 3] = [
    "otelcol.processor.k8sattributes",
    "otelcol.processor.memory_limiter",
    "otelcol.processor.resourcedetection",
];

/// The amount of knowledge that a run keeps.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Detail {
    /// The records at each component.
    Results,
    /// Also the effect of each rule, stage and statement, which takes longer.
    Journeys,
}

/// One run of a test.
pub(super) struct Flow {
    nodes: Nodes,
    clock: Clock,
    hostname: String,
    detail: Detail,
    visits: Vec<Visit>,
    /// The journeys in the order in which they were made, each with its node.
    journeys: Vec<(usize, Journey)>,
    notes: Vec<String>,
}

/// The events at one node.
#[derive(Default)]
struct Visit {
    waiting: Vec<Batch>,
    arrived: Vec<Record>,
    /// The number of records that it has passed on, if it passes records on.
    passed: Option<usize>,
    /// The records that a sink would send, for each endpoint.
    endpoints: Option<Vec<Vec<Record>>>,
    /// The reason why it could not work on its data.
    failure: Option<String>,
    /// The state of a scraping component that has had pages.
    pages: Option<alloy_prometheus::scrape::Preview>,
}

impl Flow {
    pub(super) fn run(
        builder: &Builder,
        setting: &Setting,
        inputs: &[Input],
        detail: Detail,
    ) -> anyhow::Result<Flow> {
        let _stopped = StoppedClock::at(setting.clock);
        let nodes = Nodes::load(builder, setting, inputs)?;
        let mut flow = Flow {
            visits: nodes.all.iter().map(|_| Visit::default()).collect(),
            nodes,
            clock: setting.clock,
            hostname: setting.hostname.clone(),
            detail,
            journeys: Vec::new(),
            notes: Vec::new(),
        };
        flow.follow_targets();
        for input in inputs {
            flow.give(input).with_context(|| input.place.clone())?;
        }
        flow.write_sums()?;
        for index in (0..flow.visits.len()).rev() {
            let batches = std::mem::take(&mut flow.visits[index].waiting);
            let records = batches
                .iter()
                .flat_map(|batch| batch.records(setting.clock));
            flow.visits[index].arrived.extend(records);
            if !batches.is_empty()
                && let Err(error) = flow.visit(builder, index, &batches)
            {
                flow.visits[index].failure = Some(format!("{error:#}"));
            }
        }
        Ok(flow)
    }

    /// Returns the records that an expectation is about.
    pub(super) fn arrived(&self, expectation: &Expectation) -> anyhow::Result<Vec<Record>> {
        let index = self.nodes.find(&expectation.at)?;
        let (node, visit, kind) = (
            &self.nodes.all[index],
            &self.visits[index],
            expectation.kind,
        );
        let is_sink = ["loki.write", "prometheus.remote_write"].contains(&node.registration.name);
        let endpoints = node
            .block
            .block
            .blocks()
            .filter(|block| block.full_name() == "endpoint");
        let has_endpoint = |number| is_sink && number < endpoints.count();
        ensure!(
            expectation.endpoint.is_none_or(has_endpoint),
            "{} has no such endpoint",
            node.id
        );
        let mut records = if kind == Kind::Target {
            self.targets(index)?
                .into_iter()
                .map(|target| Record::target(target.0))
                .collect()
        } else {
            let takes_it = node.receiver.as_ref().is_some_and(|(own, _)| *own == kind);
            ensure!(takes_it, "{} receives no {}", node.id, kind.key());
            let mut needed = self.nodes.upstream(index);
            needed[index] = is_sink;
            let mut before = self
                .visits
                .iter()
                .zip(needed)
                .filter(|(_, is_needed)| *is_needed);
            if let Some(failure) = before.find_map(|(visit, _)| visit.failure.as_ref()) {
                bail!("{failure}");
            }
            match &visit.endpoints {
                Some(all) => all
                    .get(expectation.endpoint.unwrap_or(0))
                    .cloned()
                    .unwrap_or_default(),
                None => visit.arrived.clone(),
            }
        };
        if let Some(selector) = &expectation.select {
            records.retain(|record| selector.matches(record.selectable().as_ref()));
        }
        // The order of series depends on hashes.
        if kind == Kind::Sample {
            records.sort();
        }
        Ok(records)
    }

    /// Returns the journeys that can end in the records of an expectation, in their order.
    pub(super) fn journeys_to(&self, expectation: &Expectation) -> Vec<&Journey> {
        let Ok(at) = self.nodes.find(&expectation.at) else {
            return Vec::new();
        };
        let (is_upstream, endpoint) = (self.nodes.upstream(at), expectation.endpoint.unwrap_or(0));
        let leads_there = |(index, journey): &&(usize, Journey)| {
            is_upstream[*index] || (*index == at && journey.endpoint == Some(endpoint))
        };
        self.journeys
            .iter()
            .filter(leads_there)
            .map(|(_, journey)| journey)
            .collect()
    }

    /// Returns the words of the configuration, and of all targets and records in the run.
    pub(super) fn vocabulary(&self) -> Vocabulary {
        let (mut vocabulary, sources) = (Vocabulary::default(), &self.nodes.sources);
        sources
            .ids()
            .for_each(|id| vocabulary.add(sources.text(id)));
        for (index, visit) in self.visits.iter().enumerate() {
            let targets = self.targets(index).unwrap_or_default().into_iter();
            let targets: Vec<Record> = targets.map(|one| Record::target(one.0)).collect();
            let sent = visit.endpoints.iter().flatten().flatten();
            for record in visit.arrived.iter().chain(sent).chain(&targets) {
                vocabulary.add(&record.to_string());
            }
        }
        vocabulary
    }

    /// Returns true if an input gives lines to a source without the labels of its targets.
    pub(super) fn lacks_labels_of_targets(&self, input: &Input) -> bool {
        let is_lines =
            matches!(&input.data, Data::Batches(all) if matches!(all[..], [Batch::Lines(_)]));
        let targets = self
            .nodes
            .find(&input.to)
            .and_then(|index| self.source_targets(index));
        let has_labels = |target: &Target| target.0.keys().any(|name| !name.starts_with("__"));
        is_lines && targets.is_ok_and(|all| all.iter().any(has_labels))
    }

    /// Returns all journeys, in their order.
    pub(super) fn journeys(&self) -> impl Iterator<Item = &Journey> {
        self.journeys.iter().map(|(_, journey)| journey)
    }

    /// Returns the components at which data has ended, with the records that they have got or would send.
    pub(super) fn ends(&self) -> Vec<(&str, &[Record])> {
        let mut ends = Vec::new();
        for (node, visit) in self.nodes.all.iter().zip(&self.visits).rev() {
            let sent = visit.endpoints.as_ref().and_then(|all| all.first());
            if visit.passed.is_none() && node.receiver.is_some() && !visit.arrived.is_empty() {
                ends.push((node.id.as_str(), &sent.unwrap_or(&visit.arrived)[..]));
            }
        }
        ends
    }

    /// Returns the numbers of records at each component that has had some, and says if it does not lead to `at`.
    pub(super) fn summary(&self, at: &str) -> Vec<String> {
        let Ok(at) = self.nodes.find(at) else {
            return Vec::new();
        };
        let is_upstream = self.nodes.upstream(at);
        let has_targets = |index: &usize| self.nodes.all[*index].built.is_some();
        let (of_targets, of_data): (Vec<usize>, Vec<usize>) =
            (0..self.visits.len()).partition(has_targets);
        let relevant = of_targets.into_iter().filter(|index| is_upstream[*index]);
        let mut lines = Vec::new();
        for index in relevant.chain(of_data.into_iter().rev()) {
            let (id, visit) = (&self.nodes.all[index].id, &self.visits[index]);
            let (Some(passed), arrived) = (visit.passed, visit.arrived.len()) else {
                continue;
            };
            let elsewhere = match is_upstream[index] || index == at {
                true => String::new(),
                false => format!("; it does not lead to {}", self.nodes.all[at].id),
            };
            lines.push(format!("{id}: {arrived} in, {passed} out{elsewhere}"));
        }
        lines
    }

    /// Returns remarks on the run, and the reasons why components could not work.
    pub(super) fn notes(&self) -> Vec<&str> {
        let notes = self.notes.iter().map(String::as_str);
        notes.chain(self.failures()).collect()
    }

    pub(super) fn failures(&self) -> impl Iterator<Item = &str> {
        self.visits
            .iter()
            .filter_map(|visit| visit.failure.as_deref())
    }

    fn targets(&self, index: usize) -> anyhow::Result<Vec<Target>> {
        let node = &self.nodes.all[index];
        let argument = node.targets_argument();
        let argument = argument.with_context(|| format!("{} receives no targets", node.id))?;
        Vec::<Target>::from_value(&argument.value).map_err(|_| self.nodes.unknown(index, &argument))
    }

    /// Notes the work of each `discovery.relabel`, which has run while the configuration was read.
    fn follow_targets(&mut self) {
        for (index, node) in self.nodes.all.iter().enumerate() {
            let built = node.built.as_ref();
            let Some((targets, rules)) = built.and_then(|built| built.running.relabeled()) else {
                continue;
            };
            let visit = &mut self.visits[index];
            visit.arrived = targets
                .iter()
                .map(|one| Record::target(one.target().0))
                .collect();
            if self.detail == Detail::Journeys {
                let site = journey::Site::of(&self.nodes, index);
                let journeys = site.of_rules(&rules, &visit.arrived, &Pairs::new(), None);
                visit.passed = Some(journeys.iter().filter(|one| one.output.is_some()).count());
                self.journeys
                    .extend(journeys.into_iter().map(|one| (index, one)));
            }
        }
    }

    fn give(&mut self, input: &Input) -> anyhow::Result<()> {
        let index = self.nodes.find(&input.to)?;
        let node = &self.nodes.all[index];
        match &input.data {
            // Targets and exports were given while the configuration was read.
            Data::Targets(_) => ensure!(node.takes_targets(), "{} has no targets", node.id),
            Data::Exports(given) => {
                for (name, _) in given {
                    let mut exports = node.registration.exports.iter();
                    let is_value = exports
                        .any(|(own, value)| own == name && value().type_name() == "anything");
                    ensure!(
                        is_value,
                        "{} has no export {name:?} that a test can set",
                        node.id
                    );
                }
            }
            Data::Page(page, select) => self.scrape(index, page, select.as_ref())?,
            Data::LinesOfTargets(lines, select) => self.read_targets(index, lines, select)?,
            Data::Batches(batches) => {
                for batch in batches {
                    match &self.nodes.all[index].receiver {
                        Some((kind, _)) if *kind == batch.kind() => {
                            self.visits[index].waiting.push(batch.clone())
                        }
                        Some((kind, _)) => bail!(
                            "{} receives {}, not {}",
                            input.to,
                            kind.key(),
                            batch.kind().key()
                        ),
                        None => self.forward(index, batch)?,
                    }
                }
            }
        }
        Ok(())
    }

    /// Sends a batch to the receivers that the block of a node names for it.
    fn forward(&mut self, index: usize, batch: &Batch) -> anyhow::Result<()> {
        let node = &self.nodes.all[index];
        let arguments = node.block.arguments();
        let has_output = node
            .block
            .block
            .blocks()
            .any(|block| block.full_name() == "output");
        let wanted = if has_output {
            batch.signal()
        } else {
            "forward_to"
        };
        let list = arguments.iter().find(|argument| argument.name == wanted);
        ensure!(
            has_output || list.is_some(),
            "{} neither receives nor sends data",
            node.id
        );
        let mut receivers = Vec::new();
        if let Some(list) = list {
            if list.value.has_unknown() {
                return Err(self.nodes.unknown(index, list));
            }
            receivers = self.nodes.receivers_in(&list.value);
        }
        let passed = if receivers.is_empty() {
            0
        } else {
            batch.records(self.clock).len()
        };
        *self.visits[index].passed.get_or_insert(0) += passed;
        for receiver in receivers {
            let kind = self.nodes.all[receiver]
                .receiver
                .as_ref()
                .map(|(kind, _)| *kind);
            ensure!(
                kind == Some(batch.kind()),
                "{} sends no {}",
                node.id,
                batch.kind().key()
            );
            self.visits[receiver].waiting.push(batch.clone());
        }
        if node.receiver.is_none() {
            self.visits[index].arrived.extend(batch.records(self.clock));
        }
        Ok(())
    }

    /// Lets a node work on the batches that have arrived.
    fn visit(&mut self, builder: &Builder, index: usize, batches: &[Batch]) -> anyhow::Result<()> {
        let node = &self.nodes.all[index];
        let (id, name) = (&node.id, node.registration.name);
        match name {
            "loki.write" => self.write_lines(index, batches),
            "prometheus.remote_write" => self.write_samples(index, batches),
            _ if RUNNING.contains(&name) => self.run_component(builder, index, batches),
            _ if SKIPPED.contains(&name) => {
                self.notes.push(format!(
                    "{id} does not run in tests; data passes it unchanged"
                ));
                batches
                    .iter()
                    .try_for_each(|batch| self.forward(index, batch))
            }
            _ => match node.registration.flow() {
                ItemFlow::Stores | ItemFlow::FiltersAndStores | ItemFlow::Ends => Ok(()),
                _ => bail!(
                    "{id} cannot run in tests, because it needs storage or the network; give the input to the component after it"
                ),
            },
        }
    }

    fn run_component(
        &mut self,
        builder: &Builder,
        index: usize,
        batches: &[Batch],
    ) -> anyhow::Result<()> {
        self.nodes.check_known(index)?;
        let node = &self.nodes.all[index];
        let mut block = node.block.clone();
        if node.registration.name == "otelcol.processor.batch" {
            // No other sender will come, and the items are the same without a wait.
            block.set("timeout", "0s".into());
        }
        let execution = execute(builder, &self.nodes, (index, &block), batches)?;
        if self.detail == Detail::Journeys {
            let site = journey::Site::of(&self.nodes, index);
            let arrived = &self.visits[index].arrived;
            let journeys = match &execution.rules {
                Some(rules) => site.of_rules(rules, arrived, &Pairs::new(), None),
                None if node.registration.name == "loki.process" => {
                    site.of_stages(&execution.traces, self.clock)
                }
                None => {
                    statements::journeys(builder, &self.nodes, (index, &block), batches, self.clock)
                }
            };
            self.journeys
                .extend(journeys.into_iter().map(|one| (index, one)));
        }
        let problems = execution.problems.iter();
        self.notes
            .extend(problems.map(|problem| format!("{}: {problem}", node.id)));
        self.visits[index].passed = Some(passed_on(&execution.sent, self.clock).len());
        for (receiver, batch) in execution.sent {
            self.visits[receiver].waiting.push(batch);
        }
        Ok(())
    }
}

/// Keeps the clocks of all components stopped while it lives.
struct StoppedClock;

impl StoppedClock {
    fn at(clock: Clock) -> Self {
        alloy_system::fix_clock(clock.ns() as u64);
        alloy_ottl::fix_clock(clock.ns());
        StoppedClock
    }
}

impl Drop for StoppedClock {
    fn drop(&mut self) {
        alloy_system::fix_clock(0);
        alloy_ottl::fix_clock(0);
    }
}
