//! The way of a record through one component: the effect of each of its rules or stages.

use std::collections::BTreeSet;
use std::fmt;

use alloy_config::syntax::Span;
use alloy_config::syntax::ast::Block;
use alloy_process::traced::{Effect as StageEffect, LineState, LineTrace};
use alloy_relabel::Rules;

use super::nodes::{Node, Nodes};
use super::record::{Clock, Pairs, Record, quote};

/// One record in one component.
pub(super) struct Journey {
    pub(super) component: String,
    /// The index of the endpoint, in a sink.
    pub(super) endpoint: Option<usize>,
    pub(super) input: Record,
    pub(super) steps: Vec<Step>,
    /// `None` if the record is dropped, or joined to another.
    pub(super) output: Option<Record>,
}

/// A rule, a stage or a statement, and its effect on a record.
pub(super) struct Step {
    /// The step's name and position.
    pub(super) title: String,
    pub(super) effect: Effect,
}

pub(super) enum Effect {
    /// The record continues. The list may be empty.
    Changes(Vec<Change>),
    /// The record enters a `stage.match`.
    Selected,
    /// The record does not enter a `stage.match`.
    NotSelected,
    /// The record ends here, as this text says.
    Ends(String),
}

/// A part of a record with another value. `None` means that it is missing.
pub(super) struct Change {
    pub(super) part: String,
    old: Option<String>,
    new: Option<String>,
}

/// Returns the parts that differ.
pub(super) fn changes(before: &Pairs, after: &Pairs) -> Vec<Change> {
    let parts: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
    let change = |part: &String| Change {
        part: part.clone(),
        old: before.get(part).cloned(),
        new: after.get(part).cloned(),
    };
    parts
        .into_iter()
        .map(change)
        .filter(|change| change.old != change.new)
        .collect()
}

impl fmt::Display for Change {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let part = &self.part;
        match (&self.old, &self.new) {
            (Some(old), Some(new)) => write!(out, "changes {part} from {old} to {new}"),
            (None, Some(new)) => write!(out, "sets {part} to {new}"),
            (_, None) => write!(out, "removes {part}"),
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let effect = match &self.effect {
            Effect::Changes(changes) if changes.is_empty() => "changes nothing".to_owned(),
            Effect::Changes(changes) => {
                let changes: Vec<String> = changes.iter().map(Change::to_string).collect();
                changes.join(", ")
            }
            Effect::Selected => "selects it".to_owned(),
            Effect::NotSelected => "does not select it".to_owned(),
            Effect::Ends(how) => how.clone(),
        };
        write!(out, "{} {effect}", self.title)
    }
}

/// A component in the text of the configuration.
pub(super) struct Site<'a> {
    nodes: &'a Nodes,
    node: &'a Node,
}

impl<'a> Site<'a> {
    pub(super) fn of(nodes: &'a Nodes, index: usize) -> Self {
        Site {
            nodes,
            node: &nodes.all[index],
        }
    }

    /// Returns the blocks of this name in the component's block.
    pub(super) fn blocks(&self, name: &str) -> Vec<&'a Block> {
        blocks(&self.node.block.block, name)
    }

    /// Returns a name with a position, as `NAME (FILE:LINE)`.
    pub(super) fn title(&self, name: &str, span: Span) -> String {
        let place = self.nodes.sources.location(span);
        format!("{name} ({}:{})", place.file, place.line)
    }

    /// Returns a journey without steps, on which the record stays as it is.
    pub(super) fn begin(&self, input: &Record, endpoint: Option<usize>) -> Journey {
        Journey {
            component: self.node.id.clone(),
            endpoint,
            input: input.clone(),
            steps: Vec::new(),
            output: Some(input.clone()),
        }
    }

    /// Applies the component's rules, or those of an endpoint, one by one. `external` are labels that are added before.
    pub(super) fn of_rules(
        &self,
        rules: &Rules,
        records: &[Record],
        external: &Pairs,
        endpoint: Option<usize>,
    ) -> Vec<Journey> {
        let header = self.node.block.block.header();
        let rule_blocks = match endpoint {
            Some(index) => blocks(self.blocks("endpoint")[index], "write_relabel_config"),
            None => self.blocks("rule"),
        };
        let mut journeys = Vec::new();
        for input in records {
            let (mut journey, mut record) = (self.begin(input, endpoint), input.clone());
            record.labels = external.clone();
            record.labels.extend(input.labels.clone());
            if record != *input {
                journey.steps.push(Step {
                    title: self.title("external_labels", header),
                    effect: Effect::Changes(changes(&input.parts(), &record.parts())),
                });
            }
            let explained = rules.explain(&record.labels);
            for step in &explained.steps {
                let literal = |value: &String| (!value.is_empty()).then(|| quote(value));
                let change = |(name, old, new): &(String, String, String)| Change {
                    part: format!("label {name}"),
                    old: literal(old),
                    new: literal(new),
                };
                let span = rule_blocks
                    .get(step.number - 1)
                    .map_or(header, |rule| rule.span);
                journey.steps.push(Step {
                    title: self.title(&format!("rule {}", step.number), span),
                    effect: match step.drops {
                        true => Effect::Ends(format!("drops it: {}", step.rule)),
                        false => Effect::Changes(step.changes.iter().map(change).collect()),
                    },
                });
            }
            journey.output = explained.result.map(|labels| {
                record.labels = labels;
                record
            });
            journeys.push(journey);
        }
        journeys
    }

    /// Gives the effects that `loki.process` has recorded the names and positions of its stages.
    pub(super) fn of_stages(&self, traces: &[LineTrace], clock: Clock) -> Vec<Journey> {
        let mut titles = Vec::new();
        self.stage_titles(&self.node.block.block, &mut titles);
        let record = |state: &LineState| Record::line(&state.labels, &state.entry, clock);
        let parts = |state: &LineState| {
            let mut parts = record(state).parts();
            for (name, value) in &state.extracted {
                parts.insert(format!("extracted {name}"), quote(value));
            }
            parts
        };
        let mut journeys = Vec::new();
        for trace in traces {
            let mut journey = self.begin(&record(&trace.input), None);
            let mut before = parts(&trace.input);
            for (number, effect) in &trace.stages {
                let effect = match effect {
                    StageEffect::Passed(state) => {
                        let earlier = std::mem::replace(&mut before, parts(state));
                        Effect::Changes(changes(&earlier, &before))
                    }
                    StageEffect::Selected => Effect::Selected,
                    StageEffect::NotSelected => Effect::NotSelected,
                    StageEffect::Dropped(reason) => Effect::Ends(format!("drops it ({reason})")),
                    StageEffect::Joined => Effect::Ends("joins it to an earlier line".to_owned()),
                };
                let title = titles.get(*number).cloned().unwrap_or_default();
                journey.steps.push(Step { title, effect });
            }
            journey.output = trace.output.as_ref().map(record);
            journeys.push(journey);
        }
        journeys
    }

    /// Returns the changes that `loki.write` makes to the labels of lines. A line is recognized by its text and time.
    pub(super) fn of_sink(
        &self,
        arrived: &[Record],
        sent: &[Record],
        endpoint: usize,
    ) -> Vec<Journey> {
        let title = self.title("the request", self.node.block.block.header());
        let (mut arrived, mut sent) = (Vec::from_iter(arrived), Vec::from_iter(sent));
        for records in [&mut arrived, &mut sent] {
            records.sort_by_key(|record| (&record.value, record.time_ns));
        }
        let same = arrived
            .into_iter()
            .zip(sent)
            .filter(|(input, output)| input.value == output.value);
        let journey = |(input, output): (&Record, &Record)| {
            let mut journey = self.begin(input, Some(endpoint));
            if input != output {
                let effect = Effect::Changes(changes(&input.parts(), &output.parts()));
                journey.steps.push(Step {
                    title: title.clone(),
                    effect,
                });
                journey.output = Some(output.clone());
            }
            journey
        };
        same.map(journey).collect()
    }

    fn stage_titles(&self, block: &Block, titles: &mut Vec<String>) {
        for stage in block
            .blocks()
            .filter(|stage| stage.full_name().starts_with("stage."))
        {
            titles.push(self.title(&stage.full_name(), stage.span));
            self.stage_titles(stage, titles);
        }
    }
}

fn blocks<'a>(block: &'a Block, name: &str) -> Vec<&'a Block> {
    block
        .blocks()
        .filter(|inner| inner.full_name() == name)
        .collect()
}
