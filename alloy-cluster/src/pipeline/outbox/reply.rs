//! [`Reply`]: the result of a request, for all its keys or for each one.

use std::collections::BTreeMap;
use std::fmt::Display;

use crate::sharding::Key;

/// The result for the records that one key has in a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum KeyResult {
    /// The destination has the records.
    Stored,
    /// The records are sent again after a back-off. Later records of the key wait for them, and other keys go on.
    Retry,
    /// The destination will never take the records. They are dropped and counted.
    Refused,
}

/// The result of a request. A sink may also return a `Result`, a `bool` or a [`KeyResult`] for the whole request: `Ok` and
/// `true` mean stored, and `Err` and `false` mean retry.
///
/// ```
/// use alloy_cluster::delivery::{KeyResult, Reply};
///
/// let reply = Reply::from(KeyResult::Stored).with_key(7, KeyResult::Retry).with_error("table 7 is locked");
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub struct Reply {
    others: KeyResult,
    by_key: BTreeMap<Key, KeyResult>,
    pub(crate) error: Option<String>,
}

impl Reply {
    /// Gives one key another result.
    pub fn with_key(mut self, key: Key, result: KeyResult) -> Self {
        self.by_key.insert(key, result);
        self
    }

    /// Adds the reason of a failure, for [`DeliveryStatus::last_error`](crate::dispatch::dispatcher::DeliveryStatus::last_error).
    pub fn with_error(mut self, error: impl Display) -> Self {
        self.error = Some(error.to_string());
        self
    }

    pub(super) fn result(&self, key: Key) -> KeyResult {
        self.by_key.get(&key).copied().unwrap_or(self.others)
    }
}

impl From<KeyResult> for Reply {
    fn from(others: KeyResult) -> Self {
        Reply {
            others,
            by_key: BTreeMap::new(),
            error: None,
        }
    }
}

impl From<bool> for Reply {
    fn from(is_stored: bool) -> Self {
        Reply::from(if is_stored {
            KeyResult::Stored
        } else {
            KeyResult::Retry
        })
    }
}

impl<E: Display> From<Result<(), E>> for Reply {
    fn from(result: Result<(), E>) -> Self {
        match result {
            Ok(()) => KeyResult::Stored.into(),
            Err(error) => Reply::from(KeyResult::Retry).with_error(error),
        }
    }
}
