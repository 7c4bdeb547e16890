//! Finds equal values, so that their users share one of them.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::{Arc, Weak};

/// Values that several users share. A value is forgotten with its last user.
#[derive(Debug)]
pub struct SharedValues<V> {
    /// The values by the hashes of their keys.
    values: HashMap<u64, Weak<V>>,
    hasher: RandomState,
    /// The number of values when the unused ones were last removed.
    kept: usize,
}

impl<V> Default for SharedValues<V> {
    fn default() -> Self {
        SharedValues {
            values: HashMap::new(),
            hasher: RandomState::new(),
            kept: 0,
        }
    }
}

impl<V> SharedValues<V> {
    /// Returns the value whose key has the same hash. Other keys may have this hash, too, so the caller compares the value.
    pub fn get(&self, key: &impl Hash) -> Option<Arc<V>> {
        self.values.get(&self.hasher.hash_one(key))?.upgrade()
    }

    /// Adds a value, or replaces the one whose key has the same hash.
    pub fn insert(&mut self, key: &impl Hash, value: &Arc<V>) {
        if self.values.len() > 2 * self.kept + 64 {
            self.values.retain(|_, value| value.strong_count() > 0);
            self.kept = self.values.len();
        }
        self.values
            .insert(self.hasher.hash_one(key), Arc::downgrade(value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_without_users_are_forgotten() {
        let mut values = SharedValues::default();
        let kept = Arc::new(0);
        values.insert(&0, &kept);
        (1..1000).for_each(|number| values.insert(&number, &Arc::new(number)));
        assert!(
            values
                .get(&0)
                .is_some_and(|found| Arc::ptr_eq(&found, &kept))
        );
        assert_eq!(values.get(&1), None);
        assert!(values.values.len() < 200, "{} values", values.values.len());
    }
}
