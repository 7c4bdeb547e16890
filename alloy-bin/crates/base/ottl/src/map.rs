//! Maps: attributes, objects, and the cache of a context. They keep their order and the bytes of
//! entries that nothing has changed.

use std::borrow::Cow;

use alloy_formats::wire::{self, WholeField};

use crate::value::Value;

/// A list of keys with values. A key that was received twice stays there twice; the first one counts.
#[derive(Debug, Clone, Default)]
pub(crate) struct Map<'b> {
    entries: Vec<Entry<'b>>,
    is_changed: bool,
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
        self.entries.push(Entry { key: key_of(pair).into(), value: value_of(pair), received: Some(field) });
    }

    /// Adds an entry without a look at the others.
    pub(crate) fn push(&mut self, key: impl Into<Cow<'b, str>>, value: Value<'b>) {
        self.entries.push(Entry { key: key.into(), value, received: None });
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
        self.entries.iter().find(|entry| entry.key == key).map(|entry| &entry.value)
    }

    /// Returns the value of a key, to change it. A missing key gets an empty value.
    pub(crate) fn at(&mut self, key: &str) -> &mut Value<'b> {
        self.is_changed = true;
        let at = self.entries.iter().position(|entry| entry.key == key).unwrap_or_else(|| {
            self.push(key.to_owned(), Value::Nil);
            self.entries.len() - 1
        });
        self.entries[at].received = None;
        &mut self.entries[at].value
    }

    /// Sets the value of a key.
    pub(crate) fn set(&mut self, key: &str, value: Value<'b>) {
        *self.at(key) = value;
    }

    /// Keeps the entries for which `is_wanted` returns true.
    pub(crate) fn retain(&mut self, mut is_wanted: impl FnMut(&str) -> bool) {
        let before = self.len();
        self.entries.retain(|entry| is_wanted(&entry.key));
        self.is_changed |= self.len() < before;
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
        Map { entries: self.entries.into_iter().map(owned).collect(), is_changed: self.is_changed }
    }

    /// Returns a map that borrows from this one.
    pub(crate) fn borrowed<'n>(&'n self) -> Map<'n> {
        let entry = |entry: &'n Entry<'b>| Entry {
            key: Cow::Borrowed(&*entry.key),
            value: entry.value.borrowed(),
            received: None,
        };
        Map { entries: self.entries.iter().map(entry).collect(), is_changed: false }
    }
}

impl<'b> FromIterator<(Cow<'b, str>, Value<'b>)> for Map<'b> {
    fn from_iter<I: IntoIterator<Item = (Cow<'b, str>, Value<'b>)>>(pairs: I) -> Self {
        let mut map = Map::default();
        pairs.into_iter().for_each(|(key, value)| map.push(key, value));
        map
    }
}

/// Returns the key of a `KeyValue` message.
pub(crate) fn key_of(pair: &[u8]) -> &str {
    std::str::from_utf8(wire::pair(pair).0).unwrap_or_default()
}

/// Returns the value of a `KeyValue` message.
pub(crate) fn value_of(pair: &[u8]) -> Value<'_> {
    Value::read(wire::pair(pair).1)
}
