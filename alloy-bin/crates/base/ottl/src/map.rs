//! Maps: attributes, objects, and the cache of a context. They keep their order and the bytes of
//! entries that nothing has changed.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};

use alloy_formats::utf8;
use alloy_formats::wire::{self, WholeField};

use crate::value::Value;

/// The number of entries up to which a search of the list is faster than an index.
const SEARCHED_MAX: usize = 64;
/// The number of searches of a long list that cost as much as building its index.
const SEARCHES_MAX: u8 = 16;

/// A list of keys with values. A key that was received twice stays there twice; the first one counts.
#[derive(Debug, Clone, Default)]
pub(crate) struct Map<'b> {
    entries: Vec<Entry<'b>>,
    index: Index,
    is_changed: bool,
}

/// The place of each key in a long list. It is built after some searches, so many searches take linear time together.
#[derive(Debug, Default)]
struct Index {
    searches: AtomicU8,
    #[allow(
        clippy::box_collection,
        reason = "each value has the size of a map, and few maps have an index"
    )]
    places: OnceLock<Box<HashMap<Box<str>, usize>>>,
}

impl Clone for Index {
    fn clone(&self) -> Self {
        Index::default()
    }
}

/// A key with its value.
#[derive(Debug, Clone)]
pub(crate) struct Entry<'b> {
    pub(crate) key: Cow<'b, str>,
    pub(crate) value: Value<'b>,
    /// The field that contained the entry, unless it was changed.
    pub(crate) received: Option<WholeField<'b>>,
}

impl<'b> Map<'b> {
    /// Adds an entry that was received.
    pub(crate) fn push_received(&mut self, field: WholeField<'b>) {
        let pair = field.content().unwrap_or_default();
        self.push_entry(Entry {
            key: key_of(pair).into(),
            value: value_of(pair),
            received: Some(field),
        });
    }

    /// Adds an entry without a look at the others.
    pub(crate) fn push(&mut self, key: impl Into<Cow<'b, str>>, value: Value<'b>) {
        self.push_entry(Entry {
            key: key.into(),
            value,
            received: None,
        });
    }

    fn push_entry(&mut self, entry: Entry<'b>) {
        if let Some(places) = self.index.places.get_mut() {
            places
                .entry((*entry.key).into())
                .or_insert(self.entries.len());
        }
        self.entries.push(entry);
    }

    /// Returns the place of the first entry with this key.
    fn place(&self, key: &str) -> Option<usize> {
        let Index { searches, places } = &self.index;
        if self.len() <= SEARCHED_MAX
            || places.get().is_none() && searches.fetch_add(1, Relaxed) < SEARCHES_MAX
        {
            return self.entries.iter().position(|entry| entry.key == key);
        }
        let all = self
            .entries
            .iter()
            .enumerate()
            .rev()
            .map(|(at, entry)| ((*entry.key).into(), at));
        places
            .get_or_init(|| Box::new(all.collect()))
            .get(key)
            .copied()
    }

    /// Returns the entries in their order.
    pub(crate) fn entries(&self) -> &[Entry<'b>] {
        &self.entries
    }

    /// Returns keys and values in their order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &Value<'b>)> {
        self.entries.iter().map(|entry| (&*entry.key, &entry.value))
    }

    /// Returns the number of entries.
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// True if there are no entries.
    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the value of a key.
    pub(crate) fn get(&self, key: &str) -> Option<&Value<'b>> {
        self.place(key).map(|at| &self.entries[at].value)
    }

    /// Returns the value of a key, to change it. A missing key gets an empty value.
    pub(crate) fn at(&mut self, key: &str) -> &mut Value<'b> {
        let at = self.place(key).unwrap_or_else(|| {
            self.push(key.to_owned(), Value::Nil);
            self.entries.len() - 1
        });
        self.change(at)
    }

    /// Sets the value of a key.
    pub(crate) fn set(&mut self, key: &str, value: Value<'b>) {
        *self.at(key) = value;
    }

    /// Sets the entries of another map for which `is_wanted` returns true. It is told whether this map has the key.
    pub(crate) fn merge(&mut self, other: Map<'b>, is_wanted: impl Fn(bool) -> bool) {
        self.entries.reserve(other.len());
        for Entry { key, value, .. } in other.entries {
            match self.place(&key) {
                place if !is_wanted(place.is_some()) => {}
                Some(at) => *self.change(at) = value,
                None => {
                    self.push(key, value);
                    self.is_changed = true;
                }
            }
        }
    }

    fn change(&mut self, at: usize) -> &mut Value<'b> {
        self.is_changed = true;
        self.entries[at].received = None;
        &mut self.entries[at].value
    }

    /// Keeps the entries for which `is_wanted` returns true.
    pub(crate) fn retain(&mut self, mut is_wanted: impl FnMut(&str) -> bool) {
        let before = self.len();
        self.entries.retain(|entry| is_wanted(&entry.key));
        if self.len() < before {
            (self.index, self.is_changed) = (Index::default(), true);
        }
    }

    /// Replaces the values for which `change` returns another one.
    pub(crate) fn update<E>(
        &mut self,
        mut change: impl FnMut(&Value<'b>) -> Result<Option<Value<'b>>, E>,
    ) -> Result<(), E> {
        for entry in &mut self.entries {
            if let Some(value) = change(&entry.value)? {
                (entry.value, entry.received, self.is_changed) = (value, None, true);
            }
        }
        Ok(())
    }

    /// True if an entry was added, changed or removed.
    pub(crate) fn is_changed(&self) -> bool {
        self.is_changed
    }

    /// Returns a map that does not borrow from a message.
    pub(crate) fn into_owned<'n>(self) -> Map<'n> {
        let owned = |entry: Entry<'_>| Entry {
            key: entry.key.into_owned().into(),
            value: entry.value.into_owned(),
            received: None,
        };
        Map {
            entries: self.entries.into_iter().map(owned).collect(),
            index: self.index,
            is_changed: self.is_changed,
        }
    }

    /// Returns a map that borrows from this one.
    pub(crate) fn borrowed<'n>(&'n self) -> Map<'n> {
        let entry = |entry: &'n Entry<'b>| Entry {
            key: Cow::Borrowed(&*entry.key),
            value: entry.value.borrowed(),
            received: None,
        };
        Map {
            entries: self.entries.iter().map(entry).collect(),
            index: Index::default(),
            is_changed: false,
        }
    }
}

impl<'b> FromIterator<(Cow<'b, str>, Value<'b>)> for Map<'b> {
    fn from_iter<I: IntoIterator<Item = (Cow<'b, str>, Value<'b>)>>(pairs: I) -> Self {
        let entry = |(key, value)| Entry {
            key,
            value,
            received: None,
        };
        Map {
            entries: pairs.into_iter().map(entry).collect(),
            ..Map::default()
        }
    }
}

/// Returns the key of a `KeyValue` message.
pub(crate) fn key_of(pair: &[u8]) -> &str {
    utf8::checked(wire::pair(pair).0).unwrap_or_default()
}

/// Returns the value of a `KeyValue` message.
pub(crate) fn value_of(pair: &[u8]) -> Value<'_> {
    Value::read(wire::pair(pair).1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_map_gets_an_index_that_follows_its_changes() {
        let number = |map: &Map<'_>, key: &str| match map.get(key) {
            Some(Value::Int(number)) => Some(*number),
            _ => None,
        };
        let mut map = Map::default();
        (0..1000).for_each(|at| map.set(&at.to_string(), Value::Int(at)));
        assert!(map.index.places.get().is_some());
        map.push("7", Value::Int(-1));
        map.set("999", Value::Int(-2));
        assert_eq!(
            (map.len(), number(&map, "7"), number(&map, "999")),
            (1001, Some(7), Some(-2))
        );
        map.retain(|key| key != "0");
        (1..999).for_each(|at| assert_eq!(number(&map, &at.to_string()), Some(at)));
        assert_eq!(number(&map, "0"), None);
    }
}
