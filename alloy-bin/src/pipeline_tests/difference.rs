//! The difference between the expected records and those that have arrived, with the steps that have caused it.
//!
//! An expected record says nothing about the input from which it should come. So it is compared with the most similar
//! record that has arrived unexpectedly, or that was dropped.

use std::collections::{BTreeMap, BTreeSet};

use super::journey::{Effect, Journey, Step, changes};
use super::record::{Kind, NAME, Record};

/// The most missing records that are shown, and the most unexpected ones.
const SHOWN_MAX: usize = 20;
/// The share of words that two records must have in common to count as versions of one.
const SIMILARITY_MIN: f64 = 0.25;

/// The records that are on only one side. Their order does not matter, but their number does.
pub(super) struct Difference {
    missing: Vec<Record>,
    unexpected: Vec<Record>,
}

impl Difference {
    pub(super) fn new(expected: &[Record], arrived: &[Record]) -> Self {
        Difference {
            missing: without(expected, arrived),
            unexpected: without(arrived, expected),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.missing.is_empty() && self.unexpected.is_empty()
    }

    /// Returns the diff. The causes stand below their records.
    pub(super) fn explain(self, journeys: &[&Journey]) -> String {
        let mut unexpected: Vec<(Record, Words)> = Vec::new();
        for record in self.unexpected {
            let words = Words::of(&record);
            unexpected.push((record, words));
        }
        let mut ended: Vec<(&Journey, Words)> = Vec::new();
        for journey in journeys.iter().filter(|journey| journey.output.is_none()) {
            ended.push((journey, Words::of(&journey.input)));
        }
        let mut lines = Vec::new();
        for expected in self.missing.iter().take(SHOWN_MAX) {
            lines.push(format!("- {expected}"));
            let words = Words::of(expected);
            let changed = words.closest(unexpected.iter().map(|(_, words)| Some(words)));
            // Series of one target have most words in common, so only the name tells them apart.
            let is_other_metric = |input: &Record| {
                input.kind == Kind::Sample
                    && expected.kind == Kind::Sample
                    && input.labels.get(NAME) != expected.labels.get(NAME)
            };
            let dropped = words.closest(
                ended
                    .iter()
                    .map(|(journey, words)| (!is_other_metric(&journey.input)).then_some(words)),
            );
            let as_good = |similarity: f64| dropped.is_none_or(|(_, other)| similarity >= other);
            match (changed, dropped) {
                (Some((index, similarity)), _)
                    if similarity >= SIMILARITY_MIN && as_good(similarity) =>
                {
                    let (arrived, _) = unexpected.remove(index);
                    lines.push(format!("+ {arrived}"));
                    lines.extend(causes_of_change(expected, &arrived, journeys));
                }
                (_, Some((index, _))) => lines.extend(cause_of_loss(expected, ended[index].0)),
                _ => lines.push("    no rule or stage has dropped anything like it".to_owned()),
            }
        }
        lines.extend(more("-", self.missing.len()));
        for (arrived, _) in unexpected.iter().take(SHOWN_MAX) {
            lines.push(format!("+ {arrived}"));
            let history = history(arrived, journeys);
            if !history.is_empty() {
                lines.push(format!("    it passes {}", components(&history)));
            }
        }
        lines.extend(more("+", unexpected.len()));
        lines.iter().map(|line| format!("  {line}\n")).collect()
    }
}

/// Returns the records of `all` that `others` do not have as often.
fn without(all: &[Record], others: &[Record]) -> Vec<Record> {
    let mut counts = BTreeMap::<&Record, usize>::new();
    for record in others {
        *counts.entry(record).or_default() += 1;
    }
    let mut rest = Vec::new();
    for record in all {
        match counts.get_mut(record) {
            Some(count @ 1..) => *count -= 1,
            _ => rest.push(record.clone()),
        }
    }
    rest
}

fn more(sign: &str, all: usize) -> Option<String> {
    (all > SHOWN_MAX).then(|| format!("{sign} ... and {} more", all - SHOWN_MAX))
}

/// Returns the journeys that have made a record, from the first component to the last.
fn history<'a>(record: &Record, mut journeys: &[&'a Journey]) -> Vec<&'a Journey> {
    let (mut history, mut record) = (Vec::<&Journey>::new(), record);
    loop {
        let last = history.last().map(|journey| &journey.component);
        let has_made_it = |journey: &&Journey| {
            journey.output.as_ref() == Some(record) && Some(&journey.component) != last
        };
        let Some(index) = journeys.iter().rposition(has_made_it) else {
            history.reverse();
            return history;
        };
        history.push(journeys[index]);
        (record, journeys) = (&journeys[index].input, &journeys[..index]);
    }
}

/// Names the steps that have touched the parts in which two records differ. For a part that none has touched, it names
/// those without an effect, because one of them should probably have set it.
fn causes_of_change(expected: &Record, arrived: &Record, journeys: &[&Journey]) -> Vec<String> {
    let differing = changes(&expected.parts(), &arrived.parts());
    // An extracted value often has the name of the label that is made of it.
    let name = |part: &str| part.rsplit(' ').next().unwrap_or_default().to_owned();
    let mut untouched: BTreeSet<&str> = differing.iter().map(|one| one.part.as_str()).collect();
    let (mut causes, mut idle) = (Vec::new(), Vec::new());
    let history = history(arrived, journeys);
    for journey in &history {
        for step in &journey.steps {
            let made = match &step.effect {
                Effect::Changes(made) => &made[..],
                Effect::NotSelected => &[],
                Effect::Selected | Effect::Ends(_) => continue,
            };
            if made.is_empty() {
                idle.push(cause(journey, step));
            } else if made.iter().any(|one| {
                differing
                    .iter()
                    .any(|other| name(&one.part) == name(&other.part))
            }) {
                causes.push(cause(journey, step));
            }
            untouched.retain(|part| made.iter().all(|change| change.part != *part));
        }
    }
    if !untouched.is_empty() && !history.is_empty() {
        let (parts, components) = (Vec::from_iter(untouched).join(", "), components(&history));
        causes.push(format!("    nothing changes {parts} in {components}"));
        causes.extend(idle);
    }
    causes
}

fn cause_of_loss(expected: &Record, journey: &Journey) -> Vec<String> {
    let mut lines = Vec::new();
    if journey.input != *expected {
        lines.push(format!(
            "    the closest that is dropped: {}",
            journey.input
        ));
    }
    lines.extend(journey.steps.last().map(|step| cause(journey, step)));
    lines
}

fn components(history: &[&Journey]) -> String {
    let ids: Vec<&str> = history.iter().map(|one| one.component.as_str()).collect();
    ids.join(", ")
}

fn cause(journey: &Journey, step: &Step) -> String {
    format!("    {}: {step}", journey.component)
}

/// The words in the text of a record.
struct Words(BTreeSet<String>);

impl Words {
    fn of(record: &Record) -> Self {
        let text = record.to_string();
        let words = text.split(|character: char| !character.is_alphanumeric());
        Words(
            words
                .filter(|word| !word.is_empty())
                .map(str::to_owned)
                .collect(),
        )
    }

    /// Returns the index of the first most similar candidate, and the share of words that it has in common with these.
    fn closest<'a>(
        &self,
        candidates: impl Iterator<Item = Option<&'a Words>>,
    ) -> Option<(usize, f64)> {
        let mut closest = None;
        for (index, other) in candidates.enumerate() {
            let Some(other) = other else { continue };
            let common = self.0.intersection(&other.0).count();
            let similarity = common as f64 / (self.0.len() + other.0.len() - common).max(1) as f64;
            if similarity > closest.map_or(0.0, |(_, best)| best) {
                closest = Some((index, similarity));
            }
        }
        closest
    }
}
