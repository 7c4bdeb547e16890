//! Finds the lines of a page in the target's groups of series, and collects their samples.

use std::collections::HashSet;

use super::line::Line;
use crate::group::Group;
use alloy_formats::ByHash;
use alloy_formats::telemetry::Extras;

/// The most groups with whose next lines a line is compared. With more, an index of all lines takes less time.
const COMPARED_GROUPS_MAX: usize = 24;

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
        let of_page = group
            .ended
            .iter()
            .map(|place| *place as usize)
            .filter(|place| *place < group.lines.series);
        of_page.for_each(|place| states[place] = State::Ended);
        FoundSamples {
            states,
            points: vec![(0, 0.0); group.len()],
            extras: Vec::new(),
        }
    }
}

/// The search for lines on one page.
pub(super) struct KnownLines<'a> {
    pub(super) groups: &'a [Group],
    pub(super) found: Vec<FoundSamples>,
    /// The lines that have to be read as new ones.
    excluded: &'a HashSet<Position>,
    /// The indices of each group's next series and next dropped line. Lines mostly keep their order from page to page.
    next: Vec<[usize; 2]>,
    /// The group, and the entry in its `next`, at which the last line was found.
    last: (usize, usize),
    /// All lines by their hashes. It is made when a line is not the next one of any group.
    index: Option<ByHash<(u32, u32)>>,
}

impl<'a> KnownLines<'a> {
    pub(super) fn new(groups: &'a [Group], excluded: &'a HashSet<Position>) -> Self {
        let found = groups.iter().map(FoundSamples::none).collect();
        let next = groups.iter().map(|group| [0, group.lines.series]).collect();
        KnownLines {
            groups,
            found,
            excluded,
            next,
            last: (0, 0),
            index: None,
        }
    }

    /// Returns true if any line can be found.
    pub(super) fn has_lines(&self) -> bool {
        self.groups
            .iter()
            .any(|group| !group.is_retired && !group.lines.all.is_empty())
    }

    /// Returns the position of the line with this text.
    #[inline(always)]
    pub(super) fn find(&mut self, line: Line) -> Option<Position> {
        let (number, kind) = self.last;
        let at = *self.next.get(number)?.get(kind)?;
        if self.is_at(line, (number, at)) {
            self.next[number][kind] = at + 1;
            return Some((number, at));
        }
        self.find_elsewhere(line)
    }

    #[cold]
    fn find_elsewhere(&mut self, line: Line) -> Option<Position> {
        let (number, at) = self.next_of_a_group(line).or_else(|| self.look_up(line))?;
        self.last = (number, usize::from(at >= self.groups[number].lines.series));
        self.next[number][self.last.1] = at + 1;
        Some((number, at))
    }

    /// Compares the line with the next ones of each group, unless the index is faster.
    fn next_of_a_group(&mut self, line: Line) -> Option<Position> {
        if self.index.is_some() || self.groups.len() > COMPARED_GROUPS_MAX {
            return None;
        }
        (0..self.groups.len()).find_map(|number| {
            let series = &mut self.next[number][0];
            *series += self.found[number].states[*series..]
                .iter()
                .take_while(|state| **state == State::Ended)
                .count();
            self.next[number]
                .map(|at| (number, at))
                .into_iter()
                .find(|position| self.is_at(line, *position))
        })
    }

    #[inline(always)]
    fn is_at(&self, line: Line, position @ (number, at): Position) -> bool {
        self.groups[number]
            .lines
            .all
            .get(at)
            .is_some_and(|known| known.id() == line.id())
            && self.can_find(position)
    }

    fn look_up(&mut self, line: Line) -> Option<Position> {
        if self.index.is_none() {
            let current = || {
                self.groups
                    .iter()
                    .enumerate()
                    .filter(|(_, group)| !group.is_retired)
            };
            let mut index = ByHash::default();
            index.reserve(current().map(|(_, group)| group.lines.all.len()).sum());
            for (number, group) in current() {
                let lines = group
                    .lines
                    .all
                    .iter()
                    .enumerate()
                    .filter(|(at, _)| self.can_find((number, *at)));
                index.extend(lines.map(|(at, line)| (line.id(), (number as u32, at as u32))));
            }
            self.index = Some(index);
        }
        let (group, at) = self.index.as_ref()?.get(&line.id())?;
        Some((*group as usize, *at as usize))
    }

    #[inline(always)]
    fn can_find(&self, position @ (number, at): Position) -> bool {
        let group = &self.groups[number];
        !group.is_retired
            && !group.lines.all[at].is_repeated()
            && self.found[number].states[at] != State::Ended
            && (self.excluded.is_empty() || !self.excluded.contains(&position))
    }
}
