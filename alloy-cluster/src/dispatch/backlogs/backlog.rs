//! [`Backlog`]: the undelivered data of one member.

use crate::sharding::Key;

/// The most keys in a backlog. They take 8 MB in a report, a quarter of the largest message.
pub(super) const KEYS_MAX: usize = 500_000;

/// The undelivered data of one member: for each key, the time of its oldest record.
///
/// Times have any unit, and must grow from one owner of a key to the next. A time may be earlier than that of the
/// oldest record, but has to become exact when the member holds that record. Otherwise two members can wait for each
/// other. The default is the backlog of a member that keeps up.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Backlog {
    /// Sorted by key.
    pub(super) oldest: Vec<(Key, u64)>,
    pub(super) records: u64,
    pub(super) delivered: u64,
}

impl Backlog {
    /// Creates a backlog. If a key has several times, the earliest counts. Of more than 500,000 keys, the others are
    /// left out, and their order is not kept.
    ///
    /// `records` is the number of undelivered records, which is only shown to people. `delivered` is any number that
    /// changes when the member delivers its oldest record.
    pub fn new(oldest: impl IntoIterator<Item = (Key, u64)>, records: u64, delivered: u64) -> Self {
        let mut oldest: Vec<_> = oldest.into_iter().collect();
        oldest.sort_unstable();
        oldest.dedup_by_key(|(key, _)| *key);
        oldest.truncate(KEYS_MAX);
        Backlog {
            oldest,
            records,
            delivered,
        }
    }

    /// Returns true if the backlog has a record of the key that is older than `time`.
    pub fn precedes(&self, key: Key, time: u64) -> bool {
        self.oldest_of(key).is_some_and(|oldest| oldest < time)
    }

    pub(crate) fn oldest_of(&self, key: Key) -> Option<u64> {
        let found = self.oldest.binary_search_by_key(&key, |(key, _)| *key);
        Some(self.oldest[found.ok()?].1)
    }

    /// Returns the keys, each with the time of its oldest record.
    pub fn keys(&self) -> impl Iterator<Item = (Key, u64)> {
        self.oldest.iter().copied()
    }

    /// Returns the number of undelivered records.
    pub fn records(&self) -> u64 {
        self.records
    }

    pub(super) fn is_empty(&self) -> bool {
        self.records == 0 && self.oldest.is_empty()
    }
}
