//! [`Gate`]: the records of one log that the caller has read and not delivered. A record that may not be sent yet stays
//! on the disk, and the records behind it go on.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

use alloy_wal::Position;

use super::types::{Flow, OpenLog, RecordHead};
use crate::dispatch::backlogs::marks::Slot;

/// The most late records that are being sent. Fresh records share the caller's memory and requests with them.
const LATE_MAX: usize = 256;
/// The number of released records from which no further late one is looked at.
const RELEASED_MAX: usize = 8192;

/// The place of a record among those of its key.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Order {
    /// No other log is known to have an older record that is still useful.
    Next,
    /// The record is behind the key's high-water mark. The destination may refuse it, and nothing waits for it.
    Late,
    /// Another member has delivered the same slot. The caller acknowledges the record without a request.
    Duplicate,
}

/// A record that the caller has read.
#[derive(Clone, Copy)]
pub(super) struct Entry {
    pub(super) head: RecordHead,
    pub(super) slot: Option<Slot>,
}

/// The records that are read. The window of the log limits their number.
#[derive(Default)]
pub(super) struct Gate {
    /// The records that are being sent in their order.
    sent: VecDeque<Entry>,
    /// The records that wait for other logs. No queue is empty.
    held: HashMap<Flow, VecDeque<Entry>>,
    /// The late records and duplicates that are not released yet.
    late: BTreeMap<Position, Entry>,
    late_sent: Vec<Position>,
    last_read: Option<RecordHead>,
    /// The number of acknowledged records at the last call of `take_delivered`.
    acknowledged: u64,
}

impl Gate {
    /// Returns true if the record may be sent, and holds it otherwise. Without an order it waits for another log.
    pub(super) fn passes(&mut self, entry: Entry, order: Option<Order>) -> bool {
        self.last_read = Some(entry.head);
        match order {
            Some(Order::Next) if !self.held.contains_key(&entry.head.flow) => {
                self.sent.push_back(entry);
                return true;
            }
            Some(Order::Next) | None => self
                .held
                .entry(entry.head.flow)
                .or_default()
                .push_back(entry),
            Some(_) => _ = self.late.insert(entry.head.position, entry),
        }
        false
    }

    /// Returns the held records that need not wait any longer, in the order of the log.
    pub(super) fn release(
        &mut self,
        log: &OpenLog,
        order_of: impl Fn(&Entry) -> Option<Order>,
    ) -> Vec<(Position, Order)> {
        let mut released = Vec::new();
        self.held.retain(|_, held| {
            while let Some(order) = held.front().and_then(&order_of)
                && let Some(entry) = held.pop_front()
            {
                if order == Order::Next {
                    self.sent.push_back(entry);
                    released.push((entry.head.position, order));
                } else {
                    self.late.insert(entry.head.position, entry);
                }
            }
            !held.is_empty()
        });
        self.late_sent
            .retain(|position| !log.is_delivered(*position));
        while self.late_sent.len() < LATE_MAX
            && released.len() < RELEASED_MAX
            && let Some((position, entry)) = self.late.pop_first()
        {
            if order_of(&entry) == Some(Order::Duplicate) {
                released.push((position, Order::Duplicate));
            } else {
                self.late_sent.push(position);
                released.push((position, Order::Late));
            }
        }
        released.sort_unstable();
        released
    }

    /// Removes the records that were sent in their order and are acknowledged now.
    pub(super) fn take_delivered(&mut self, log: &OpenLog, mut take: impl FnMut(&Entry)) {
        let cursor = log.cursor();
        let acknowledged = cursor.acknowledged + cursor.ahead;
        if std::mem::replace(&mut self.acknowledged, acknowledged) == acknowledged {
            return;
        }
        self.sent.retain(|entry| {
            let position = entry.head.position;
            let is_delivered =
                position < cursor.acknowledged || cursor.ahead > 0 && log.is_delivered(position);
            if is_delivered {
                take(entry);
            }
            !is_delivered
        });
    }

    /// Stops reporting the sent records at these positions, which have turned out to be late. The log has to be read again.
    pub(super) fn forget_sent(&mut self, late: &BTreeSet<Position>) {
        self.sent
            .retain(|entry| !late.contains(&entry.head.position));
    }

    pub(super) fn sent(&self) -> impl Iterator<Item = &Entry> {
        self.sent.iter()
    }

    pub(super) fn last_read(&self) -> Option<RecordHead> {
        self.last_read
    }

    /// Returns the stamp of each flow's first record that is not late.
    pub(super) fn oldest_stamps(&self) -> HashMap<Flow, u64> {
        let mut stamps = HashMap::new();
        for entry in self
            .sent()
            .chain(self.held.values().filter_map(VecDeque::front))
        {
            stamps.entry(entry.head.flow).or_insert(entry.head.stamp_ms);
        }
        stamps
    }

    /// Returns true if `release` has records to look at.
    pub(super) fn is_holding(&self) -> bool {
        !self.held.is_empty() || !self.late.is_empty()
    }

    pub(super) fn held_records(&self) -> u64 {
        self.held.values().map(|held| held.len() as u64).sum()
    }

    /// Panics if the records of a flow are out of their order, or one is also late.
    #[cfg(feature = "testing")]
    pub(super) fn check_invariants(&self) {
        let mut last = HashMap::new();
        for Entry { head, .. } in self.sent().chain(self.held.values().flatten()) {
            assert!(
                last.insert(head.flow, head.position) < Some(head.position),
                "{head:?} is overtaken"
            );
            assert!(
                !self.late.contains_key(&head.position),
                "{head:?} is also late"
            );
        }
    }
}
