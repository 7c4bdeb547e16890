//! [`History`]: the numbered sources, the strict receiver, and all that happens to their items.
//!
//! | source | items | the receiver |
//! | --- | --- | --- |
//! | a target | one for each slot; a slot that is over cannot be scraped | refuses an item that is not its newest, as Prometheus |
//! | a target that ends | its last item is the end marker; then the members remove its key, one after the other | the same |
//! | a feed | numbered rows, which the next owner reads from the last progress | stores every row that comes |
//! | a feed that is replayed | the same, from the last delivered row | the same |
//! | a shared file | a feed whose rows get a time when they are read | stores a row once for each of its times, as Loki |
//! | a sender | numbered items, pushed to one process | stores every item that comes |

use std::collections::{BTreeMap, BTreeSet};

use alloy_cluster::Key;
use alloy_cluster::delivery::Outgoing;
use bytes::{Buf, Bytes};

use super::ledger::Ledger;
use super::world::offset_ms;

/// Milliseconds since the beginning of a simulation.
pub(crate) type Ms = u64;
/// The number of a process. A member gets a new one with each start.
pub(crate) type Process = usize;

/// The keys below `TARGETS` are targets, those from there to `KEYS` feeds, and all others senders.
pub(crate) const TARGETS: Key = 18;
pub(crate) const KEYS: Key = 24;
/// The first feed that is replayed.
pub(crate) const REPLAYED: Key = 22;
/// The interval of a target's slots, and that of the items of a feed or a sender.
pub(crate) const SLOT_MS: Ms = 5000;
pub(crate) const ROW_MS: Ms = 2000;

/// An item of a source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Item {
    pub(crate) key: Key,
    pub(crate) number: u64,
}

/// A step of an item.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Step {
    pub(crate) at: Ms,
    pub(crate) by: Process,
}

/// The steps of one item.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct Life {
    pub(crate) accepted: Vec<Step>,
    pub(crate) stored: Vec<Step>,
}

/// All items of a simulation.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct History {
    pub(crate) items: BTreeMap<Item, Life>,
    /// The end marker of each target that ends.
    pub(crate) markers: Vec<Item>,
    /// The time of the last items that are judged.
    pub(crate) sources_end: Ms,
    /// The number of each key's newest stored item.
    pub(crate) newest: BTreeMap<Key, u64>,
    /// The steps that have raised these numbers.
    pub(crate) advances: BTreeMap<Item, Step>,
    /// The first rows of the feeds that have started in the current step.
    pub(crate) starts: Vec<Item>,
    pub(crate) ledger: Ledger,
    /// The stored lines of files, with their times.
    lines: BTreeSet<(Item, i64)>,
    /// The number of items that the receiver has refused.
    pub(crate) refused: u64,
    /// The number of records that members have reported as lost.
    pub(crate) reported_lost: u64,
}

impl Item {
    pub(crate) fn is_of_target(self) -> bool {
        self.key < TARGETS
    }

    pub(crate) fn is_of_feed(self) -> bool {
        (TARGETS..KEYS).contains(&self.key)
    }

    /// Returns the time from which a target or a feed has this item.
    pub(crate) fn due(self) -> Ms {
        let interval = if self.is_of_target() { SLOT_MS } else { ROW_MS };
        self.number * interval + offset_ms(self.key)
    }

    /// Returns the newest item of a target or a feed.
    pub(crate) fn latest(key: Key, now: Ms) -> Option<Item> {
        let first = Item { key, number: 0 };
        let interval = Item { key, number: 1 }.due() - first.due();
        let number = now.checked_sub(first.due())? / interval;
        Some(Item { key, number })
    }

    pub(crate) fn encode(self) -> Bytes {
        Bytes::copy_from_slice(&self.number.to_le_bytes())
    }

    pub(crate) fn decode(key: Key, mut bytes: &[u8]) -> Item {
        let number = bytes.get_u64_le();
        Item { key, number }
    }
}

impl History {
    /// Returns the newest item of a target or a feed, unless the source has ended before.
    pub(crate) fn latest(&self, key: Key, now: Ms) -> Option<Item> {
        let latest = Item::latest(key, now)?;
        let has_ended = self.marker(key).is_some_and(|marker| marker < latest);
        (!has_ended).then_some(latest)
    }

    pub(crate) fn marker(&self, key: Key) -> Option<Item> {
        self.markers.iter().copied().find(|item| item.key == key)
    }

    pub(crate) fn accept(&mut self, item: Item, step: Step) {
        self.items.entry(item).or_default().accepted.push(step);
    }

    /// Gives a record to the receiver. That of a line has its time after its number.
    pub(crate) fn receive(&mut self, outgoing: &Outgoing, step: Step) {
        let (key, mut record) = (outgoing.key, &outgoing.bytes[..]);
        let number = record.get_u64_le();
        let item = Item { key, number };
        self.ledger.receive(outgoing);
        if item.is_of_feed()
            && let Ok(time) = record.try_get_i64_le()
            && !self.lines.insert((item, time))
        {
            self.refused += 1;
            return;
        }
        if item.is_of_target() && self.newest.get(&key) >= Some(&number) {
            self.refused += 1;
            return;
        }
        self.store(item, step);
    }

    pub(crate) fn store(&mut self, item: Item, step: Step) {
        if self.newest.get(&item.key) < Some(&item.number) {
            self.newest.insert(item.key, item.number);
            self.advances.insert(item, step);
        }
        self.items.entry(item).or_default().stored.push(step);
    }

    /// Returns the step with which a later item of the key was stored before this one.
    pub(crate) fn overtaking(&self, item: Item) -> Option<Step> {
        let (next, step) = self.advances.range(item..).next()?;
        (next.key == item.key && *next != item).then_some(*step)
    }

    /// Returns the accepted items that the receiver lacks and would still take.
    pub(crate) fn pending(&self) -> impl Iterator<Item = Item> {
        let unstored = self.items.iter().filter(|(_, life)| life.stored.is_empty());
        unstored
            .map(|(item, _)| *item)
            .filter(|item| !item.is_of_target() || self.newest.get(&item.key) < Some(&item.number))
    }
}
