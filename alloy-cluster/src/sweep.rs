//! [`Sweep`]: visits a sorted set of keys in parts, so that the work of one step does not grow with the set.

use crate::sharding::Key;

/// The place at which a pass over the keys continues. The keys may change between two parts.
#[derive(Default)]
pub(crate) struct Sweep {
    next: Key,
}

impl Sweep {
    /// Returns the next part, with at most `max` keys. `keys_from` returns the keys from a given one on, in their order.
    pub(crate) fn take<'a, I: Iterator<Item = &'a Key>>(
        &mut self,
        max: usize,
        keys_from: impl FnOnce(Key) -> I,
    ) -> Vec<Key> {
        let mut keys = keys_from(self.next).copied();
        let part = keys.by_ref().take(max).collect();
        self.next = keys.next().unwrap_or(0);
        part
    }

    /// Returns true if the last part has not ended a pass.
    pub(crate) fn is_midway(&self) -> bool {
        self.next != 0
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_pass_has_each_key_once_and_then_begins_again() {
        let keys = BTreeSet::from([0, 3, 4, 9, Key::MAX]);
        let mut sweep = Sweep::default();
        let mut next = || (sweep.take(2, |from| keys.range(from..)), sweep.is_midway());
        assert_eq!(next(), (vec![0, 3], true));
        assert_eq!(next(), (vec![4, 9], true));
        assert_eq!(next(), (vec![Key::MAX], false));
        assert_eq!(next(), (vec![0, 3], true));
    }
}
