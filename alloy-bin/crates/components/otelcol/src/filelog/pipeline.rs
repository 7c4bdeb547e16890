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
        self.last_joining().is_some()
    }

    /// Returns a run that passes the entries behind the last operator to `output`.
    pub(super) fn run<'t, 'o>(&'t self, output: &'o mut dyn FnMut(&Entry<'_>)) -> Run<'t, 'o> {
        Run {
            pipeline: self,
            operators: &self.operators,
            groups: BTreeMap::new(),
            output: Some(output),
        }
    }

    /// Returns a run that only finds out which entries are unfinished. The same entries come again.
    pub(super) fn trial(&self) -> Run<'_, '_> {
        Run {
            pipeline: self,
            operators: &self.operators[..self.last_joining().map_or(0, |at| at + 1)],
            groups: BTreeMap::new(),
            output: None,
        }
    }

    fn last_joining(&self) -> Option<usize> {
        self.operators.iter().rposition(|operator| {
            matches!(
                operator.operation,
                Operation::Container(..) | Operation::Recombine(_)
            )
        })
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

/// The way of the entries of one batch. They pass one by one, so the next one can use the memory of the last.
pub(super) struct Run<'t, 'o> {
    pipeline: &'t Pipeline,
    /// The first operators of the pipeline, as far as this run needs them.
    operators: &'t [Operator],
    /// The unfinished groups of each operator that joins entries.
    groups: BTreeMap<usize, (&'t Recombine, Vec<Group<'t>>)>,
    /// The taker of the entries behind the last operator. A trial has none.
    output: Option<&'o mut dyn FnMut(&Entry<'_>)>,
}

impl<'t> Run<'t, '_> {
    /// Passes an entry to the operator `at`.
    pub(super) fn push(&mut self, at: usize, mut entry: Entry<'t>) {
        let pipeline = self.pipeline;
        let Some(operator) = self.operators.get(at) else {
            return self.output.iter_mut().for_each(|output| output(&entry));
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
                let (before, own) = recombine.push(groups, source, is_match, entry);
                if let Some(before) = before {
                    self.send(&pipeline.outputs[at], before);
                }
                if let Some(own) = own {
                    self.send(&pipeline.outputs[at], own);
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

    fn send(&mut self, outputs: &[usize], entry: Entry<'t>) {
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
        if self.output.is_none() {
            return;
        }
        let operator = &self.pipeline.operators[at];
        let is_first = self.pipeline.failures[at].fetch_add(1, Relaxed) == 0;
        if is_first && matches!(operator.on_error, OnError::Send | OnError::Drop) {
            tracing::warn!(operator = operator.id, on_error = ?operator.on_error, error,
                "an operator has failed for an entry; further failures are only counted");
        }
    }

    /// Returns the first line that later lines may continue.
    pub(super) fn unfinished(&self) -> Option<Unfinished> {
        let open = self.groups.values().flat_map(|(recombine, groups)| {
            groups.iter().map(|group| Unfinished {
                from: group.from(),
                wait: recombine.wait,
            })
        });
        open.map(Some).fold(None, Unfinished::both)
    }

    /// Finishes all groups.
    pub(super) fn finish(mut self) {
        // Operators only have outputs behind them, so a finished operator gets no further entries.
        while let Some((at, (recombine, groups))) = self.groups.pop_first() {
            for group in groups {
                self.send(&self.pipeline.outputs[at], group.finish(recombine));
            }
        }
    }
}
