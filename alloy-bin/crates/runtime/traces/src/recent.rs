//! The IDs of the last traces with the same decision.

use std::collections::{HashMap, VecDeque};

use crate::TraceId;

/// The IDs that were added or found last. When there are too many, the one that was not needed for the longest time
/// is forgotten.
#[derive(Debug)]
pub(crate) struct RecentIds {
    max: usize,
    /// The IDs, each with the number of its last use.
    last_use: HashMap<TraceId, u64>,
    /// The uses in their order. Only the last use of an ID counts.
    uses: VecDeque<(u64, TraceId)>,
    next: u64,
}

impl RecentIds {
    pub(crate) fn new(max: usize) -> Self {
        RecentIds {
            max,
            last_use: HashMap::new(),
            uses: VecDeque::new(),
            next: 0,
        }
    }

    /// Changes the largest number of IDs.
    pub(crate) fn set_max(&mut self, max: usize) {
        self.max = max;
        self.shrink();
    }

    /// Adds an ID.
    pub(crate) fn add(&mut self, id: TraceId) {
        if self.max == 0 {
            return;
        }
        self.next += 1;
        self.last_use.insert(id, self.next);
        self.uses.push_back((self.next, id));
        self.shrink();
    }

    /// Returns true if the ID is known. It is then one of the last that were used.
    pub(crate) fn finds(&mut self, id: TraceId) -> bool {
        let is_known = self.last_use.contains_key(&id);
        if is_known {
            self.add(id);
        }
        is_known
    }

    /// Forgets an ID.
    pub(crate) fn remove(&mut self, id: TraceId) {
        self.last_use.remove(&id);
    }

    /// Returns all IDs, the one that was used last at the end.
    pub(crate) fn iter(&self) -> impl Iterator<Item = TraceId> {
        self.uses
            .iter()
            .filter(|(number, id)| self.last_use.get(id) == Some(number))
            .map(|(_, id)| *id)
    }

    /// Removes and returns the IDs for which `is_wanted` returns true.
    pub(crate) fn take(&mut self, is_wanted: impl Fn(TraceId) -> bool) -> Vec<TraceId> {
        let ids: Vec<TraceId> = self
            .last_use
            .keys()
            .copied()
            .filter(|id| is_wanted(*id))
            .collect();
        ids.iter().for_each(|id| {
            self.last_use.remove(id);
        });
        ids
    }

    fn shrink(&mut self) {
        while self.last_use.len() > self.max {
            let Some((number, id)) = self.uses.pop_front() else {
                return;
            };
            if self.last_use.get(&id) == Some(&number) {
                self.last_use.remove(&id);
            }
        }
        // Uses that no longer count take at most as much room as those that do.
        if self.uses.len() > 2 * self.last_use.len() + 16 {
            let last_use = &self.last_use;
            self.uses
                .retain(|(number, id)| last_use.get(id) == Some(number));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: u8) -> TraceId {
        TraceId::of(&[number])
    }

    #[test]
    fn the_one_that_was_not_needed_is_forgotten() {
        let mut recent = RecentIds::new(2);
        recent.add(id(1));
        recent.add(id(2));
        assert!(recent.finds(id(1)));
        recent.add(id(3));
        assert_eq!(
            [1, 2, 3].map(|number| recent.finds(id(number))),
            [true, false, true]
        );
        recent.set_max(1);
        assert_eq!([1, 3].map(|number| recent.finds(id(number))), [false, true]);
        assert_eq!(recent.take(|found| found == id(3)), [id(3)]);
        assert!(!recent.finds(id(3)));
    }

    #[test]
    fn many_uses_of_the_same_ids_take_no_more_room() {
        let mut recent = RecentIds::new(10);
        (0..10).for_each(|number| recent.add(id(number)));
        for _ in 0..10_000 {
            assert!(recent.finds(id(3)));
            assert!(recent.finds(id(4)));
        }
        assert!(recent.uses.len() <= 40, "{}", recent.uses.len());
        recent.add(id(11));
        assert!(!recent.finds(id(0)), "it is the oldest");
        assert!(recent.finds(id(3)) && recent.finds(id(1)));
    }
}
