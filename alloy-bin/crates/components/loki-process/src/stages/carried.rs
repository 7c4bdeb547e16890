//! The state that a stage carries from one batch of a stream to the next, so that the result does not depend on where
//! a batch ends. A batch that is refused takes its changes back.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::line::Line;
use alloy_formats::telemetry::Labels;

/// The number of streams whose last time is kept at least. The most is twice as many: 8 MiB.
const TIMES_MIN: usize = 50_000;

/// The number of streams whose first line is kept at least. Few streams are inside a block of more than `max_lines`.
const HEADS_MIN: usize = 128;

/// One stream of one source at one step. Files that share a stream have separate lanes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Place {
    pub(super) lane: u64,
    pub(super) step: usize,
    /// The fingerprint of the labels.
    pub(super) stream: u64,
}

/// The state of all streams between batches.
pub(super) struct Carried {
    times: Recent<i64>,
    heads: Recent<Line<'static>>,
}

/// New values of some places. `None` removes a value.
#[derive(Debug, Default)]
pub(super) struct Updates {
    pub(super) times: Vec<(Place, Option<i64>)>,
    pub(super) heads: Vec<(Place, Option<Line<'static>>)>,
}

impl Default for Carried {
    fn default() -> Self {
        Carried {
            times: Recent::new(TIMES_MIN),
            heads: Recent::new(HEADS_MIN),
        }
    }
}

impl Carried {
    /// Applies the updates, and returns those that undo them.
    pub(super) fn apply(&mut self, updates: &Updates) -> Updates {
        Updates {
            times: self.times.apply(&updates.times),
            heads: self.heads.apply(&updates.heads),
        }
    }
}

/// Locks the state. After a panic a stream may have an older time, which does no harm.
pub(super) fn lock(carried: &Mutex<Carried>) -> MutexGuard<'_, Carried> {
    carried.lock().unwrap_or_else(PoisonError::into_inner)
}

/// One step's knowledge of the lines before a batch.
#[derive(Clone, Copy)]
pub(super) struct Earlier<'p> {
    /// `None` if the batch does not follow the previous one of its lane.
    pub(super) carried: Option<&'p Mutex<Carried>>,
    pub(super) lane: u64,
    pub(super) step: usize,
}

impl Earlier<'_> {
    pub(super) fn place(&self, labels: &Labels) -> Place {
        Place {
            lane: self.lane,
            step: self.step,
            stream: labels.as_ref().fingerprint(),
        }
    }

    /// Returns the time of the stream's previous line.
    pub(super) fn time(&self, labels: &Labels) -> Option<i64> {
        lock(self.carried?).times.get(&self.place(labels)).copied()
    }

    /// Returns the first line of a multiline block that has reached `max_lines`, and may go on.
    pub(super) fn head(&self, labels: &Labels) -> Option<Line<'static>> {
        lock(self.carried?).heads.get(&self.place(labels)).cloned()
    }
}

/// A map that forgets the places that were not changed for the longest time.
struct Recent<V> {
    young: HashMap<Place, V>,
    /// These are discarded when `young` is full.
    old: HashMap<Place, V>,
    young_max: usize,
}

impl<V: Clone> Recent<V> {
    fn new(young_max: usize) -> Self {
        Recent {
            young: HashMap::new(),
            old: HashMap::new(),
            young_max,
        }
    }

    fn get(&self, place: &Place) -> Option<&V> {
        self.young.get(place).or_else(|| self.old.get(place))
    }

    fn apply(&mut self, updates: &[(Place, Option<V>)]) -> Vec<(Place, Option<V>)> {
        let mut undo = Vec::with_capacity(updates.len());
        for (place, value) in updates {
            let before = self.young.remove(place).or_else(|| self.old.remove(place));
            undo.push((*place, before));
            let Some(value) = value else { continue };
            if self.young.len() >= self.young_max {
                self.old = std::mem::take(&mut self.young);
            }
            self.young.insert(*place, value.clone());
        }
        undo
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_places_that_changed_last_are_kept_within_the_limit() {
        let place = |stream| Place {
            lane: 1,
            step: 2,
            stream,
        };
        let mut recent = Recent::new(4);
        for stream in 1..100 {
            recent.apply(&[(place(0), Some(stream)), (place(stream), Some(stream))]);
            assert!(recent.young.len() + recent.old.len() <= 8);
        }
        let kept = [0, 1, 97].map(|stream| recent.get(&place(stream)).copied());
        assert_eq!(kept, [Some(99), None, Some(97)]);
    }
}
