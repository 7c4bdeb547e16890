//! The order of the labels of a series and of its target: computed once for all series with the
//! same label names.
//!
//! The series of a metric family mostly have the same names in the same order, and follow each
//! other on the page. So most series only need a comparison of their names with those of the last
//! few shapes; no sorting, renaming or allocation is needed.

use std::borrow::Cow;

use super::policy::LabelPolicy;
use super::target_labels::TargetLabels;
use alloy_formats::telemetry::{LabelName, Labels, SampleBatch};
use alloy_formats::{LabelPair, Series};

/// The shapes that were used last.
pub(super) struct Shapes<'a> {
    target: &'a TargetLabels,
    policy: LabelPolicy,
    recent: Vec<Shape>,
    /// The index of the shape that was found last: the next series mostly has the same shape.
    last: usize,
}

/// Maximum number of remembered shapes: as many as a histogram or a summary needs, including the
/// labelled series beside it. Most comparisons end at the first name.
const RECENT_MAX: usize = 8;

/// The sources of a series' labels, in the order of the labels.
pub(super) struct Shape {
    /// The names on the page, each with a flag that is true if its value is not empty. An empty
    /// value means that the label does not exist.
    names: Vec<(Box<str>, bool)>,
    parts: Vec<Part>,
}

enum Part {
    /// The metric's name.
    Metric(LabelName),
    /// The label with this index on the page.
    Page(LabelName, usize),
    /// Consecutive labels of the target.
    Target(Labels),
}

/// The error for a label name that a series would have twice.
pub(super) struct Twice(pub(super) String);

impl<'a> Shapes<'a> {
    pub(super) fn new(target: &'a TargetLabels, policy: LabelPolicy) -> Self {
        Shapes {
            target,
            policy,
            recent: Vec::new(),
            last: 0,
        }
    }

    /// Finds or creates the shape of a series with these labels.
    pub(super) fn of(&mut self, labels: &[LabelPair<'_>]) -> Result<&Shape, Twice> {
        let fits = |shape: &Shape| shape.fits(labels);
        if !self.recent.get(self.last).is_some_and(fits) {
            self.last = match self.recent.iter().position(fits) {
                Some(found) => found,
                None => self.add(labels)?,
            };
        }
        Ok(&self.recent[self.last])
    }

    fn add(&mut self, labels: &[LabelPair<'_>]) -> Result<usize, Twice> {
        let shape = Shape::new(labels, self.target, self.policy)?;
        if self.recent.len() < RECENT_MAX {
            self.recent.push(shape);
            return Ok(self.recent.len() - 1);
        }
        let oldest = (self.last + 1) % RECENT_MAX;
        self.recent[oldest] = shape;
        Ok(oldest)
    }
}

impl Shape {
    fn fits(&self, labels: &[LabelPair<'_>]) -> bool {
        self.names.len() == labels.len()
            && self
                .names
                .iter()
                .zip(labels)
                .all(|((name, has_value), (other, value))| {
                    *has_value != value.is_empty() && **name == **other
                })
    }

    /// Sorts the labels of the target and the non-empty labels of the page. If both have a label,
    /// the policy decides: either the page's label is renamed, or the target's label is left out,
    /// even if the page's label is empty.
    fn new(
        labels: &[LabelPair<'_>],
        target: &TargetLabels,
        policy: LabelPolicy,
    ) -> Result<Self, Twice> {
        enum Source<'t> {
            Metric,
            Page(usize),
            Target(&'t str),
        }
        let mut sources = vec![(Cow::Borrowed("__name__"), Source::Metric)];
        let of_page = labels
            .iter()
            .enumerate()
            .filter(|(_, (_, value))| !value.is_empty());
        let (mut conflicting, free): (Vec<_>, Vec<_>) = of_page
            .map(|(index, (name, _))| (name.clone(), Source::Page(index)))
            .partition(|(name, _)| policy == LabelPolicy::Target && target.has(name));
        sources.extend(free);
        let is_on_page = |name: &str| labels.iter().any(|(other, _)| other == name);
        let of_target = target
            .iter()
            .filter(|(name, _)| policy == LabelPolicy::Target || !is_on_page(name));
        sources.extend(of_target.map(|(name, value)| (Cow::Borrowed(name), Source::Target(value))));
        // This is the algorithm of Prometheus: the shortest name is renamed first, and each name
        // gets prefixes until it is unused.
        conflicting.sort_by(|(a, _), (b, _)| (a.len(), a).cmp(&(b.len(), b)));
        if let Some(pair) = conflicting.windows(2).find(|pair| pair[0].0 == pair[1].0) {
            return Err(Twice(pair[0].0.to_string()));
        }
        for (name, source) in conflicting {
            let mut renamed = format!("exported_{name}");
            while sources.iter().any(|(other, _)| *other == renamed) {
                renamed.insert_str(0, "exported_");
            }
            sources.push((Cow::Owned(renamed), source));
        }
        sources.sort_by(|a, b| a.0.cmp(&b.0));
        if let Some(pair) = sources.windows(2).find(|pair| pair[0].0 == pair[1].0) {
            return Err(Twice(pair[0].0.to_string()));
        }
        let (mut parts, mut run) = (Vec::new(), Vec::new());
        for (name, source) in &sources {
            if let Source::Target(value) = source {
                run.push((name.as_ref(), *value));
                continue;
            }
            flush(&mut run, &mut parts);
            parts.push(match source {
                Source::Page(index) => Part::Page(LabelName::new(name), *index),
                _ => Part::Metric(LabelName::new(name)),
            });
        }
        flush(&mut run, &mut parts);
        let names = labels
            .iter()
            .map(|(name, value)| (name.as_ref().into(), !value.is_empty()))
            .collect();
        Ok(Shape { names, parts })
    }

    /// Adds the labels of a series with this shape to the batch.
    pub(super) fn push(&self, series: &Series<'_, '_>, batch: &mut SampleBatch) {
        for part in &self.parts {
            match part {
                Part::Metric(name) => batch.push_label(name, series.name),
                Part::Page(name, index) => batch.push_label(name, &series.labels[*index].1),
                Part::Target(labels) => batch.push_labels(labels.as_ref()),
            }
        }
    }
}

/// Moves the collected labels of the target into one part.
fn flush(run: &mut Vec<(&str, &str)>, parts: &mut Vec<Part>) {
    if !run.is_empty() {
        parts.push(Part::Target(Labels::new(run.drain(..))));
    }
}
