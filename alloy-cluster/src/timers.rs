//! A queue of deadlines, which returns due items in the order of their deadlines.

use std::collections::BTreeMap;
use std::time::Instant;

/// Items with a deadline. Items with the same deadline are returned in the order in which they were
/// added.
pub(crate) struct Timers<T> {
    items: BTreeMap<(Instant, u64), T>,
    sequence: u64,
}

impl<T> Timers<T> {
    pub(crate) fn new() -> Self {
        Timers {
            items: BTreeMap::new(),
            sequence: 0,
        }
    }

    pub(crate) fn push(&mut self, at: Instant, what: T) {
        self.sequence += 1;
        self.items.insert((at, self.sequence), what);
    }

    pub(crate) fn next(&self) -> Option<Instant> {
        self.items.first_key_value().map(|((at, _), _)| *at)
    }

    pub(crate) fn pop_due(&mut self, now: Instant) -> Option<T> {
        if self.next()? > now {
            return None;
        }
        self.items.pop_first().map(|(_, what)| what)
    }
}
