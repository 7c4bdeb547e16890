//! [`Epochs`]: the numbers of the starts of jobs. The sides of a split can start a key from one state at the same time, and
//! cannot ask each other. So each member uses only its own millisecond of every second, its *offset*.

use std::collections::BTreeMap;

use crate::sharding::Key;

/// The number of offsets. An epoch is less than a second after its start.
const OFFSETS: u64 = 1000;

/// The epochs that this process has given out.
#[derive(Default)]
pub(super) struct Epochs {
    /// The last epoch of each key, until the clock has passed it. The key can come back with the state of another member.
    ahead: BTreeMap<Key, u64>,
}

impl Epochs {
    /// Returns a new epoch of the key that has this offset, and is not before `earliest`.
    pub(super) fn next(&mut self, key: Key, earliest: u64, offset: u64) -> u64 {
        let last = self.ahead.entry(key).or_default();
        let earliest = earliest.max(*last + 1);
        *last = earliest + (OFFSETS + offset - earliest % OFFSETS) % OFFSETS;
        *last
    }

    /// Forgets the epochs that no later start can get.
    pub(super) fn forget_before(&mut self, stamp_ms: u64) {
        self.ahead.retain(|_, epoch| *epoch >= stamp_ms);
    }
}

/// Returns the offset of the last of these members, which are in the order of their names. It follows from the member's
/// incarnation, and is the next free one if an earlier member has that. So members that know each other get different ones.
pub(super) fn offset(incarnations: impl Iterator<Item = u64>) -> u64 {
    let mut is_taken = [false; OFFSETS as usize];
    let mut offset = 0;
    for incarnation in incarnations {
        let wanted = incarnation % OFFSETS;
        let mut offsets = (wanted..OFFSETS).chain(0..wanted);
        let free = offsets.find(|offset| !is_taken[*offset as usize]);
        offset = free.unwrap_or(wanted);
        is_taken[offset as usize] = true;
    }
    offset
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_that_know_each_other_have_different_offsets() {
        let incarnations = [5999, 7999, 3000, 1020];
        let of_member = |index: usize| offset(incarnations[..=index].iter().copied());
        assert_eq!([0, 1, 2, 3].map(of_member), [999, 0, 1, 20]);
    }

    #[test]
    fn an_epoch_has_its_offset_and_is_less_than_a_second_late() {
        let first = |earliest| Epochs::default().next(1, earliest, 20);
        assert_eq!([5000, 5020, 5021].map(first), [5020, 5020, 6020]);
    }

    #[test]
    fn a_key_that_starts_twice_from_one_state_gets_two_epochs_and_delays_no_other_key() {
        let mut epochs = Epochs::default();
        assert_eq!(epochs.next(1, 5000, 20), 5020);
        epochs.forget_before(5020);
        assert_eq!(epochs.next(1, 5020, 20), 6020);
        assert_eq!(epochs.next(2, 5020, 20), 5020);
        epochs.forget_before(6021);
        assert!(epochs.ahead.is_empty());
    }
}
