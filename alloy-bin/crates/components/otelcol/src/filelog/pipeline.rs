//! The way of entries through the operators.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::entry::Entry;
use super::operation::{Next, Operation};
use super::operators::{OnError, Operator};
use super::recombine::{Group, Recombine};
use alloy_component::Unfinished;

/// The operators, in their order.
#[derive(Debug, Default)]
pub(super) struct Pipeline {
    operators: Vec<Operator>,
    /// The indices of the operators behind each operator; the number of operators stands for the end.
    outputs: Vec<Vec<usize>>,
    /// The number of entries that an operator could not handle.
    failures: Vec<AtomicU64>,
}

impl Pipeline {
    /// Connects the operators. The error is human-readable.
    pub(super) fn new(mut operators: Vec<Operator>) -> Result<Self, String> {
        name(&mut operators);
        let mut outputs = Vec::new();
        for (at, operator) in operators.iter().enumerate() {
            let mut next = indices(&operators, at, &operator.output)?;
            if next.is_empty() {
                next.push(at + 1);
            }
            outputs.push(next);
            for route in operator.routes() {
                indices(&operators, at, &route.output)?;
            }
        }
        let failures = operators.iter().map(|_| AtomicU64::new(0)).collect();
        Ok(Pipeline {
            operators,
            outputs,
            failures,
        })
    }

    /// Returns true if an operator joins entries.
    pub(super) fn joins(&self) -> bool {
        let joins = |operator: &Operator| {
            matches!(
                operator.operation,
                Operation::Container(..) | Operation::Recombine(_)
            )
        };
        self.operators.iter().any(joins)
    }

    /// Returns the entries behind the last operator.
    pub(super) fn run(&self, entries: Vec<Entry>) -> Vec<Entry> {
        let mut run = Run {
            pipeline: self,
            groups: BTreeMap::new(),
            done: Vec::new(),
            is_trial: false,
        };
        entries.into_iter().for_each(|entry| run.push(0, entry));
        run.finish()
    }

    /// Returns the first line that later lines may continue.
    pub(super) fn unfinished(&self, entries: Vec<Entry>) -> Option<Unfinished> {
        let mut run = Run {
            pipeline: self,
            groups: BTreeMap::new(),
            done: Vec::new(),
            is_trial: true,
        };
        entries.into_iter().for_each(|entry| run.push(0, entry));
        let open = run
            .groups
            .values()
            .flat_map(|(recombine, groups)| groups.iter().map(|group| (*recombine, group)));
        let one = |(recombine, group): (&Recombine, &Group)| Unfinished {
            from: group.from(),
            wait: recombine.wait,
        };
        open.map(one).map(Some).fold(None, Unfinished::both)
    }

    /// Returns the number of entries that each operator could not handle.
    pub(super) fn failures(&self) -> impl Iterator<Item = (&str, u64)> {
        let counts = self.failures.iter().map(|count| count.load(Relaxed));
        self.operators
            .iter()
            .map(|operator| operator.id.as_str())
            .zip(counts)
    }
}

/// Gives operators without an ID that of their type, with a number from the second on.
fn name(operators: &mut [Operator]) {
    let mut seen: BTreeMap<String, usize> = BTreeMap::new();
    for operator in operators
        .iter_mut()
        .filter(|operator| operator.id.is_empty())
    {
        let count = seen.entry(operator.kind.clone()).or_default();
        operator.id = if *count == 0 {
            operator.kind.clone()
        } else {
            format!("{}{count}", operator.kind)
        };
        *count += 1;
    }
}

/// Returns the operators with these IDs. They must stand behind the operator `at`, so that no entry goes in a circle.
fn indices(operators: &[Operator], at: usize, ids: &[String]) -> Result<Vec<usize>, String> {
    let index = |id: &String| match operators.iter().position(|operator| operator.id == *id) {
        Some(index) if index > at => Ok(index),
        Some(_) => Err(format!(
            "the operator {id:?} must stand behind {:?}, which has it as an output",
            operators[at].id
        )),
        None => Err(format!(
            "the operator {id:?} does not exist; {:?} has it as an output",
            operators[at].id
        )),
    };
    ids.iter().map(index).collect()
}

struct Run<'p> {
    pipeline: &'p Pipeline,
    /// The unfinished groups of each operator that joins entries.
    groups: BTreeMap<usize, (&'p Recombine, Vec<Group>)>,
    done: Vec<Entry>,
    /// True if the same entries come again.
    is_trial: bool,
}

impl<'p> Run<'p> {
    /// Passes an entry to the operator `at`.
    fn push(&mut self, at: usize, mut entry: Entry) {
        let pipeline = self.pipeline;
        let Some(operator) = pipeline.operators.get(at) else {
            return self.done.push(entry);
        };
        let applied = match operator
            .condition
            .as_ref()
            .map(|condition| condition.holds(&entry))
        {
            Some(Ok(false)) => Ok(Next::On),
            Some(Err(error)) => Err(error),
            Some(Ok(true)) | None => operator.operation.apply(&mut entry),
        };
        match applied {
            Ok(Next::On) => self.send(&pipeline.outputs[at], entry),
            Ok(Next::Dropped) => {}
            Ok(Next::Route(route)) => {
                let outputs = indices(&pipeline.operators, at, &route.output).unwrap_or_default();
                self.send(&outputs, entry);
            }
            Ok(Next::Join(recombine, source, is_match)) => {
                let (_, groups) = self
                    .groups
                    .entry(at)
                    .or_insert_with(|| (recombine, Vec::new()));
                for complete in recombine.push(groups, source, is_match, entry) {
                    self.send(&pipeline.outputs[at], complete);
                }
            }
            Err(error) => {
                self.report(at, &error);
                if matches!(operator.on_error, OnError::Send | OnError::SendQuiet) {
                    self.send(&pipeline.outputs[at], entry);
                }
            }
        }
    }

    fn send(&mut self, outputs: &[usize], entry: Entry) {
        let Some((last, others)) = outputs.split_last() else {
            return;
        };
        others
            .iter()
            .for_each(|next| self.push(*next, entry.clone()));
        self.push(*last, entry);
    }

    /// Counts a failure. Only the first one of an operator is logged, or its lines could fill the log.
    fn report(&self, at: usize, error: &str) {
        if self.is_trial {
            return;
        }
        let operator = &self.pipeline.operators[at];
        let is_first = self.pipeline.failures[at].fetch_add(1, Relaxed) == 0;
        if is_first && matches!(operator.on_error, OnError::Send | OnError::Drop) {
            tracing::warn!(operator = operator.id, on_error = ?operator.on_error, error,
                "an operator has failed for an entry; further failures are only counted");
        }
    }

    /// Finishes all groups, and returns the entries behind the last operator.
    fn finish(mut self) -> Vec<Entry> {
        // Operators only have outputs behind them, so a finished operator gets no further entries.
        while let Some((at, (recombine, groups))) = self.groups.pop_first() {
            for group in groups {
                self.send(&self.pipeline.outputs[at], group.finish(recombine));
            }
        }
        self.done
    }
}
