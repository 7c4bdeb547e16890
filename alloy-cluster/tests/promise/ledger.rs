//! [`Ledger`]: a sink with transactions, which stores each row of a feed exactly once by the numbers of its record.
//!
//! | feed | the sink skips a record | and has at the end |
//! | --- | --- | --- |
//! | replayed | below the key's next sequence | all rows, once and in order, whatever the faults are |
//! | copied | whose sequence it has | each row that has arrived, once |
//! | with positions | up to the key's highest position | all rows, once and in order, whatever the faults are |
//!
//! No two starts of a feed have the same epoch, so epoch and sequence tell a repeated request from a row that is read again.

use std::collections::{BTreeMap, BTreeSet};

use alloy_cluster::Key;
use alloy_cluster::delivery::Outgoing;

use super::history::{Item, REPLAYED};
use super::schedule::SOURCES_END;

/// The feeds whose records are numbered.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct Ledger {
    feeds: BTreeMap<Key, Feed>,
    tables: BTreeMap<Key, Table>,
    violations: Vec<String>,
}

/// A feed whose records have positions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct Table {
    /// The first row that the source still has.
    pub(crate) first_row: u64,
    pub(crate) mark: Option<u64>,
    /// The number of new rows that a sink would have skipped if its mark were the sequence.
    pub(crate) rows_with_old_sequences: u64,
    highest_sequence: Option<u64>,
    stored: Vec<u64>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct Feed {
    /// The first row of each start, by its epoch.
    starts: BTreeMap<u64, u64>,
    arrived: BTreeSet<u64>,
    sequences: BTreeSet<u64>,
    stored: Vec<u64>,
}

impl Ledger {
    /// Notes that a job has started at this row, from a state of the epoch `before`.
    pub(crate) fn start(&mut self, first: Item, before: u64, epoch: u64) {
        let starts = &mut self.feeds.entry(first.key).or_default().starts;
        if starts.insert(epoch, first.number).is_some() || epoch <= before {
            self.violations.push(format!(
                "Epoch: {first:?} starts in {epoch}, which is not new"
            ));
        }
    }

    pub(crate) fn table(&mut self, key: Key) -> &mut Table {
        self.tables.entry(key).or_default()
    }

    pub(crate) fn receive(&mut self, record: &Outgoing) {
        if let Some(table) = self.tables.get_mut(&record.key)
            && record.position > table.mark
        {
            let sequence = Some(record.sequence);
            table.mark = record.position;
            table.rows_with_old_sequences += u64::from(sequence <= table.highest_sequence);
            table.highest_sequence = table.highest_sequence.max(sequence);
            table
                .stored
                .push(Item::decode(record.key, &record.bytes).number);
        }
        let Some(feed) = self.feeds.get_mut(&record.key) else {
            return;
        };
        let row = Item::decode(record.key, &record.bytes).number;
        let first = feed.starts.get(&record.epoch);
        if first.is_none_or(|first| row < *first) {
            self.violations
                .push(format!("Epoch: no job has appended {record:?}"));
        }
        feed.arrived.insert(row);
        let is_new = match record.key >= REPLAYED {
            true => feed.sequences.last() < Some(&record.sequence),
            false => !feed.sequences.contains(&record.sequence),
        };
        if is_new {
            feed.sequences.insert(record.sequence);
            feed.stored.push(row);
        }
    }

    pub(crate) fn violations(&self) -> Vec<String> {
        let mut violations = self.violations.clone();
        for (&key, feed) in &self.feeds {
            let mut stored = feed.stored.clone();
            let expected: Vec<u64> = if key >= REPLAYED {
                (0..=Item::latest(key, SOURCES_END).unwrap().number).collect()
            } else {
                stored.sort_unstable();
                feed.arrived.iter().copied().collect()
            };
            if stored != expected {
                violations.push(format!("NotOnce: feed {key} has the rows {stored:?}"));
            }
        }
        for (&key, Table { stored, .. }) in &self.tables {
            let last = Item::latest(key, SOURCES_END).unwrap().number;
            if !stored.iter().copied().eq(0..=last) {
                violations.push(format!("NotOnce: table {key} has the rows {stored:?}"));
            }
        }
        violations
    }
}
