//! [`Lags`]: the times at which the undelivered records of each key were appended.

use std::collections::{HashMap, VecDeque};
use std::time::Instant;

use alloy_wal::Position;

use crate::dispatch::dispatcher::OpenLog;
use crate::sharding::Key;

/// The most appends that are told apart for a key. Further ones count as part of the last, so they seem older than they are.
const APPENDS_MAX: usize = 64;

/// The appends to the own log since this process has started.
pub(crate) struct Lags {
    log: OpenLog,
    by_key: HashMap<Key, VecDeque<Append>>,
}

struct Append {
    /// The position of the last record. The records of a key are delivered in their order.
    last: Position,
    at: Instant,
}

impl Lags {
    pub(super) fn new(log: OpenLog) -> Self {
        Lags {
            log,
            by_key: HashMap::new(),
        }
    }

    /// Notes that the last record of the log was just appended for this key.
    pub(crate) fn handle_appended(&mut self, now: Instant, key: Key) {
        let last = self.log.wal.watermarks().staged - 1;
        let appends = self.by_key.entry(key).or_default();
        drop_delivered(appends, &self.log);
        if appends.len() < APPENDS_MAX {
            appends.push_back(Append { last, at: now });
        } else {
            appends[APPENDS_MAX - 1].last = last;
        }
    }

    /// Returns the time of the key's oldest append that is not delivered whole.
    pub(crate) fn oldest(&mut self, key: Key) -> Option<Instant> {
        let appends = self.by_key.get_mut(&key)?;
        drop_delivered(appends, &self.log);
        appends.front().map(|append| append.at)
    }

    /// Forgets the keys whose records all precede the first undelivered one of the log.
    pub(crate) fn forget_delivered(&mut self) {
        let first = self.log.next_undelivered(0);
        self.by_key
            .retain(|_, appends| appends.back().is_some_and(|append| append.last >= first));
    }
}

fn drop_delivered(appends: &mut VecDeque<Append>, log: &OpenLog) {
    while appends
        .front()
        .is_some_and(|append| log.is_delivered(append.last))
    {
        appends.pop_front();
    }
}
