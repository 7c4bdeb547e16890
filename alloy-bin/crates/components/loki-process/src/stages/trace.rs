//! The effect of each stage on each line. A run records the line before each step and at the end, so the effect of a step
//! is the next record of the same line.

use std::collections::BTreeMap;

use super::line::Line;
use super::pipeline::Step;
use super::{Outcome, Pipeline};
use alloy_formats::telemetry::{Labels, LogEntry};

/// The way of one line through the stages.
#[derive(Debug)]
pub struct LineTrace {
    /// The line as it was received.
    pub input: LineState,
    /// The stages that the line has reached, with their effects. The blocks of stages are counted from 0 in the order of
    /// the text, including those inside `stage.match`.
    pub stages: Vec<(usize, Effect)>,
    /// The line as it is forwarded.
    pub output: Option<LineState>,
}

/// The effect of a stage on a line.
#[derive(Debug)]
pub enum Effect {
    /// The line continues in this state.
    Passed(LineState),
    /// The line enters this `stage.match`.
    Selected,
    /// The line does not enter this `stage.match`.
    NotSelected,
    /// The line is dropped for this reason.
    Dropped(String),
    /// The line becomes a part of an earlier one.
    Joined,
}

/// A line between two stages.
#[derive(Debug, Clone)]
pub struct LineState {
    /// The labels.
    pub labels: Labels,
    /// The time, the text and the metadata.
    pub entry: LogEntry,
    /// The extracted values that have a text.
    pub extracted: BTreeMap<String, String>,
}

/// A line before a step.
pub(crate) struct Seen {
    from: usize,
    step: usize,
    state: LineState,
    /// The reason, if the step drops the line.
    pub(super) dropped: Option<String>,
}

impl Seen {
    pub(super) fn new(line: &Line<'_>, step: usize) -> Self {
        let value = |name: &str| Some((name.to_owned(), line.extracted.text(name)?.into_owned()));
        let state = LineState {
            labels: line.labels.clone(),
            entry: LogEntry {
                timestamp_ns: line.timestamp_ns,
                line: line.text.clone(),
                metadata: line.metadata.clone(),
            },
            extracted: line.extracted.names().filter_map(value).collect(),
        };
        Seen {
            from: line.from,
            step,
            state,
            dropped: None,
        }
    }
}

/// Returns a trace for each line of a batch.
pub(crate) fn traces(pipeline: &Pipeline, seen: Vec<Seen>, outcome: &Outcome) -> Vec<LineTrace> {
    let mut by_line = BTreeMap::<usize, Vec<Seen>>::new();
    for one in seen {
        // Of a line that was split, only the first part is followed.
        let steps = by_line.entry(one.from).or_default();
        if steps
            .last()
            .is_none_or(|last| last.step < one.step && last.dropped.is_none())
        {
            steps.push(one);
        }
    }
    let mut outputs = BTreeMap::new();
    let mut origins = outcome.from.iter();
    for stream in &outcome.batch.streams {
        for (entry, from) in stream.entries.iter().zip(&mut origins) {
            let state = LineState {
                labels: stream.labels.clone(),
                entry: entry.clone(),
                extracted: BTreeMap::new(),
            };
            outputs.entry(*from).or_insert(state);
        }
    }
    let numbers = pipeline.census.of_steps();
    let mut traces = Vec::new();
    for (from, seen) in by_line {
        let mut stages: Vec<(usize, Effect)> = Vec::new();
        for (index, before) in seen.iter().enumerate() {
            let Some(number) = numbers.get(before.step) else {
                break;
            };
            let is_match = matches!(pipeline.steps[before.step], Step::Select { .. });
            let effect = match (&before.dropped, seen.get(index + 1)) {
                (Some(reason), _) => Effect::Dropped(reason.clone()),
                (None, None) => Effect::Joined,
                (None, Some(after)) if is_match && after.step > before.step + 1 => {
                    Effect::NotSelected
                }
                (None, Some(_)) if is_match => Effect::Selected,
                (None, Some(after)) => Effect::Passed(after.state.clone()),
            };
            // Of the steps of one stage, the last one has its result.
            stages.pop_if(|(last, _)| last == number);
            stages.push((*number, effect));
        }
        traces.push(LineTrace {
            input: seen[0].state.clone(),
            stages,
            output: outputs.remove(&from),
        });
    }
    traces
}
