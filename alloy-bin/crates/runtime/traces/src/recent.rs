//! The IDs of the last traces with the same decision.

use std::collections::VecDeque;
use std::hash::{BuildHasher as _, RandomState};

use hashbrown::HashTable;

use crate::TraceId;

/// The most IDs. There can be twice as many uses, and their numbers have 32 bits.
const IDS_MAX: usize = 1 << 30;

/// The IDs that were added or found last. When there are too many, the one that was not needed for the longest time
/// is forgotten.
#[derive(Debug)]
pub(crate) struct RecentIds {
    max: usize,
    /// The number of the last use of each ID. The ID itself is only in `uses`, which saves more than half of the memory.
    last_uses: HashTable<u32>,
    uses: Uses,
}

/// The uses in their order. Only the last use of an ID counts.
#[derive(Debug, Default)]
struct Uses {
    ids: VecDeque<TraceId>,
    /// The number of the first use. The numbers wrap around.
    first: u32,
    hasher: RandomState,
}

impl RecentIds {
    pub(crate) fn new(max: usize) -> Self {
        RecentIds {
            max: max.min(IDS_MAX),
            last_uses: HashTable::new(),
            uses: Uses::default(),
        }
    }

    /// Changes the largest number of IDs.
    pub(crate) fn set_max(&mut self, max: usize) {
        self.max = max.min(IDS_MAX);
        self.shrink();
    }

    /// Adds an ID.
    pub(crate) fn add(&mut self, id: TraceId) {
        if self.max == 0 {
            return;
        }
        self.push(id);
        self.shrink();
    }

    /// Returns true if the ID is known. It is then one of the last that were used.
    pub(crate) fn finds(&mut self, id: TraceId) -> bool {
        let is_known = self.last_use(id).is_some();
        if is_known {
            self.add(id);
        }
        is_known
    }

    /// Forgets an ID.
    pub(crate) fn remove(&mut self, id: TraceId) {
        let is_its = |number: &u32| self.uses.id(*number) == id;
        if let Ok(entry) = self.last_uses.find_entry(self.uses.hash(id), is_its) {
            entry.remove();
        }
    }

    /// Returns all IDs, the one that was used last at the end.
    pub(crate) fn iter(&self) -> impl Iterator<Item = TraceId> {
        let uses = self.uses.ids.iter().copied().enumerate();
        uses.filter(|(index, id)| self.last_use(*id) == Some(self.uses.number(*index)))
            .map(|(_, id)| id)
    }

    /// Removes and returns the IDs for which `is_wanted` returns true.
    pub(crate) fn take(&mut self, is_wanted: impl Fn(TraceId) -> bool) -> Vec<TraceId> {
        let uses = &self.uses;
        let taken = self
            .last_uses
            .extract_if(|number| is_wanted(uses.id(*number)));
        taken.map(|number| uses.id(number)).collect()
    }

    fn last_use(&self, id: TraceId) -> Option<u32> {
        let is_its = |number: &u32| self.uses.id(*number) == id;
        self.last_uses.find(self.uses.hash(id), is_its).copied()
    }

    fn push(&mut self, id: TraceId) {
        let number = self.uses.number(self.uses.ids.len());
        self.uses.ids.push_back(id);
        let uses = &self.uses;
        let is_its = |number: &u32| uses.id(*number) == id;
        let hash = |number: &u32| uses.hash(uses.id(*number));
        let entry = self.last_uses.entry(uses.hash(id), is_its, hash);
        entry.insert(number);
    }

    fn shrink(&mut self) {
        while self.last_uses.len() > self.max {
            let first = self.uses.first;
            let hash = self.uses.hash(self.uses.id(first));
            if let Ok(entry) = self.last_uses.find_entry(hash, |number| *number == first) {
                entry.remove();
            }
            self.uses.ids.pop_front();
            self.uses.first = first.wrapping_add(1);
        }
        // Uses that no longer count take at most as much room as those that do.
        if self.uses.ids.len() > 2 * self.last_uses.len() + 16 {
            let ids: Vec<TraceId> = self.iter().collect();
            self.uses.ids.clear();
            self.last_uses.clear();
            ids.into_iter().for_each(|id| self.push(id));
        }
    }
}

impl Uses {
    fn number(&self, index: usize) -> u32 {
        self.first.wrapping_add(index as u32)
    }

    fn id(&self, number: u32) -> TraceId {
        self.ids[number.wrapping_sub(self.first) as usize]
    }

    fn hash(&self, id: TraceId) -> u64 {
        self.hasher.hash_one(id)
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
        assert!(recent.uses.ids.len() <= 40, "{}", recent.uses.ids.len());
        recent.add(id(11));
        assert!(!recent.finds(id(0)), "it is the oldest");
        assert!(recent.finds(id(3)) && recent.finds(id(1)));
    }

    #[test]
    fn the_ids_are_those_of_a_plain_list_also_when_the_numbers_wrap_around() {
        let (mut recent, mut list) = (RecentIds::new(20), Vec::new());
        recent.uses.first = u32::MAX - 30;
        let mut random = 1_u32;
        for step in 0..5000 {
            random = random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            let [kind, number, ..] = random.to_be_bytes();
            let id = id(number % 40);
            let was_known = list.contains(&id);
            list.retain(|other| *other != id);
            match kind % 8 {
                0 => recent.remove(id),
                1 => assert_eq!(recent.take(|other| other == id) == [id], was_known),
                2..5 => {
                    assert_eq!(recent.finds(id), was_known, "step {step}");
                    list.extend(was_known.then_some(id));
                }
                _ => {
                    recent.add(id);
                    list.push(id);
                }
            }
            list.drain(..list.len().saturating_sub(20));
            assert_eq!(Vec::from_iter(recent.iter()), list, "step {step}");
        }
    }
}
