//! The operator `recombine`: joins entries with those that follow. Only entries of the same batch are joined.
//! If later lines may continue the last ones, the source offers those again, together with the later ones.

use std::borrow::Cow;
use std::time::Duration;

use super::entry::{Entry, Field};
use super::expression::Expression;
use alloy_otlp_core::JsonValue;

/// The arguments of the operator.
#[derive(Debug, Clone)]
pub(super) struct Recombine {
    pub(super) boundary: Boundary,
    pub(super) field: Field,
    pub(super) separator: String,
    pub(super) source: Field,
    /// True if the joined entry has the other fields of the last entry instead of the first.
    pub(super) keeps_newest: bool,
    pub(super) max_entries: usize,
    pub(super) max_unmatched_entries: usize,
    pub(super) max_bytes: usize,
    /// The longest time to wait for more entries.
    pub(super) wait: Duration,
}

/// The entry that the condition finds.
#[derive(Debug, Clone)]
pub(super) enum Boundary {
    First(Expression),
    Last(Expression),
    /// The last one, which the operator `container` knows.
    Known,
}

/// Entries that are joined.
#[derive(Debug)]
pub(super) struct Group<'t> {
    source: Cow<'t, str>,
    entry: Entry<'t>,
    text: Cow<'t, str>,
    count: usize,
    has_match: bool,
}

impl Recombine {
    /// Returns the source of an entry, and whether the condition holds.
    pub(super) fn place<'t>(&self, entry: &Entry<'t>) -> Result<(Cow<'t, str>, bool), String> {
        let source = self.source.text(entry);
        let is_match = match &self.boundary {
            Boundary::First(condition) | Boundary::Last(condition) => condition.holds(entry)?,
            Boundary::Known => false,
        };
        Ok((source.unwrap_or_default(), is_match))
    }

    /// Adds an entry to the group of its source. Returns the group before it and its own group, if they are complete.
    pub(super) fn push<'t>(
        &'t self,
        groups: &mut Vec<Group<'t>>,
        source: Cow<'t, str>,
        is_match: bool,
        entry: Entry<'t>,
    ) -> (Option<Entry<'t>>, Option<Entry<'t>>) {
        let mut index = groups.iter().position(|group| group.source == source);
        let starts = matches!(self.boundary, Boundary::First(_)) && is_match;
        let before = index
            .take_if(|_| starts)
            .map(|at| groups.remove(at).finish(self));
        let text = match self.field.get(&entry).as_deref() {
            Some(JsonValue::String(text)) => text.clone(),
            Some(JsonValue::Null) | None => Cow::Borrowed(""),
            Some(other) => super::entry::text_of(other).into(),
        };
        let at = match index {
            Some(at) => {
                let group = &mut groups[at];
                if !group.text.is_empty() {
                    group.text.to_mut().push_str(&self.separator);
                }
                group.text.to_mut().push_str(&text);
                group.count += 1;
                group.has_match |= is_match;
                if self.keeps_newest {
                    let from = group.entry.from;
                    group.entry = Entry { from, ..entry };
                }
                at
            }
            None => {
                groups.push(Group {
                    source,
                    entry,
                    text,
                    count: 1,
                    has_match: is_match,
                });
                groups.len() - 1
            }
        };
        let group = &groups[at];
        let is_full = |count: usize, max: usize| max > 0 && count >= max;
        let ends = !matches!(self.boundary, Boundary::First(_)) && is_match;
        let is_complete = ends
            || self.max_bytes > 0 && group.text.len() > self.max_bytes
            || is_full(group.count, self.max_entries)
            || !group.has_match && is_full(group.count, self.max_unmatched_entries);
        (before, is_complete.then(|| groups.remove(at).finish(self)))
    }
}

impl<'t> Group<'t> {
    /// Returns the index of the first line that is part of the group.
    pub(super) fn from(&self) -> usize {
        self.entry.from
    }

    /// Returns the joined entry.
    pub(super) fn finish(mut self, recombine: &'t Recombine) -> Entry<'t> {
        // A text can replace any field but a whole map, which the arguments do not allow.
        let _ = recombine
            .field
            .set(&mut self.entry, JsonValue::String(self.text));
        self.entry
    }
}
