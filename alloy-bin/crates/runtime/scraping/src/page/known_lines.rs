//! Finds the lines of a page in the target's groups of series, and collects their samples.

use std::collections::HashSet;

use super::line::Line;
use crate::group::Group;
use alloy_formats::ByHash;
use alloy_formats::telemetry::Extras;

/// The index of a group, and that of a line in it.
pub(super) type Position = (usize, usize);

/// The samples that a page has of one group.
pub(crate) struct FoundSamples {
    /// The state of each line.
    pub(crate) states: Vec<State>,
    /// The time and value for each place.
    pub(crate) points: Vec<(i64, f64)>,
    pub(crate) extras: Vec<(u32, Extras)>,
}

/// The state of a group's line on a page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    /// The page does not have it, as far as it was read.
    Missing,
    /// The page has it.
    Found,
    /// The series of the line has ended on an earlier page.
    Ended,
}

impl FoundSamples {
    /// Returns the samples of a page without any line.
    pub(crate) fn none(group: &Group) -> Self {
        let mut states = vec![State::Missing; group.lines.all.len()];
        let of_page =
            group.ended.iter().map(|place| *place as usize).filter(|place| *place < group.lines.series);
        of_page.for_each(|place| states[place] = State::Ended);
        FoundSamples { states, points: vec![(0, 0.0); group.len()], extras: Vec::new() }
    }
}

/// The search for lines on one page.
pub(super) struct KnownLines<'a> {
    pub(super) groups: &'a [Group],
    pub(super) found: Vec<FoundSamples>,
    /// The lines that have to be read as new ones.
    excluded: &'a HashSet<Position>,
    /// The line after the one that was found last, which mostly is the next one.
    next: Position,
    /// All lines by their hashes. It is made when a line is not the expected one.
    index: Option<ByHash<(u32, u32)>>,
}

impl<'a> KnownLines<'a> {
    pub(super) fn new(groups: &'a [Group], excluded: &'a HashSet<Position>) -> Self {
        let found = groups.iter().map(FoundSamples::none).collect();
        KnownLines { groups, found, excluded, next: (0, 0), index: None }
    }

    /// Returns true if any line can be found.
    pub(super) fn has_lines(&self) -> bool {
        self.groups.iter().any(|group| !group.is_retired && !group.lines.all.is_empty())
    }

    /// Returns the position of the line with this text.
    #[inline]
    pub(super) fn find(&mut self, line: Line) -> Option<Position> {
        let expected = self.groups.get(self.next.0)?.lines.all.get(self.next.1);
        let position = match expected {
            Some(expected) if expected.id() == line.id() && self.can_find(self.next) => self.next,
            _ => self.look_up(line)?,
        };
        self.next = (position.0, position.1 + 1);
        Some(position)
    }

    fn look_up(&mut self, line: Line) -> Option<Position> {
        if self.index.is_none() {
            let current = || self.groups.iter().enumerate().filter(|(_, group)| !group.is_retired);
            let mut index = ByHash::default();
            index.reserve(current().map(|(_, group)| group.lines.all.len()).sum());
            for (number, group) in current() {
                let lines = group.lines.all.iter().enumerate().filter(|(at, _)| self.can_find((number, *at)));
                index.extend(lines.map(|(at, line)| (line.id(), (number as u32, at as u32))));
            }
            self.index = Some(index);
        }
        let (group, at) = self.index.as_ref()?.get(&line.id())?;
        Some((*group as usize, *at as usize))
    }

    #[inline]
    fn can_find(&self, position @ (number, at): Position) -> bool {
        let group = &self.groups[number];
        !group.is_retired
            && !group.lines.all[at].is_repeated()
            && self.found[number].states[at] != State::Ended
            && (self.excluded.is_empty() || !self.excluded.contains(&position))
    }
}
