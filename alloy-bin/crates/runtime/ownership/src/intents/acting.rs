//! A file that this node reads: its periods, and the batches that may be in transit.

use std::collections::BTreeMap;

use alloy_cluster::handovers::Version;
use bytes::Bytes;

use super::BATCHES_MAX;
use super::state::{Lineage, OwnershipPeriod, StateRef};

/// A file that this node reads.
#[derive(Debug)]
pub(super) struct Acting {
    /// The periods, oldest first; the last is the current one.
    pub(super) periods: Vec<OwnershipPeriod>,
    /// The position after all accepted lines.
    pub(super) accepted_position: Option<Bytes>,
    pub(super) accepted_ns: i64,
    /// Announced batches by sequence number. Numbers are missing only where nothing is left to deliver.
    pub(super) batches: BTreeMap<u64, Batch>,
    /// All lines up to this time are delivered.
    pub(super) delivered_ns: i64,
    /// The time of the last inherited batch's first line, until that batch is accepted here.
    pub(super) repeats_to: Option<i64>,
    pub(super) endpoints: BTreeMap<usize, Endpoint>,
    pub(super) lineage: Lineage,
    /// The newest version of the state that is in this node's file.
    pub(super) saved: Version,
}

#[derive(Debug)]
pub(super) struct Batch {
    pub(super) base_ns: i64,
    pub(super) bytes: Bytes,
    /// The first version of the state that contains the batch.
    pub(super) since: Option<Version>,
}

impl Batch {
    /// Creates a batch that no version of the state contains yet.
    pub(super) fn new(base_ns: i64, bytes: Bytes) -> Self {
        Batch {
            base_ns,
            bytes,
            since: None,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Endpoint {
    /// The number of records in the endpoint's log that are not delivered.
    pub(super) outstanding: u64,
    /// All batches before the one with this time are delivered.
    pub(super) reached_ns: Option<i64>,
}

impl Acting {
    pub(super) fn id(&self) -> u64 {
        self.periods.last().map_or(0, |period| period.id)
    }

    /// Announces a batch if it is the next one and there is room. Returns true if it was not announced before.
    pub(super) fn announce(&mut self, sequence: u64, base_ns: i64, bytes: &Bytes) -> bool {
        if let Some(batch) = self.batches.get(&sequence) {
            if batch.base_ns == base_ns {
                return false;
            }
            self.handle_changed_file(sequence, base_ns);
            if self.batches.contains_key(&sequence) {
                return true;
            }
            self.repeats_to = None;
        }
        if !self.is_next(sequence) || self.batches.len() >= BATCHES_MAX {
            return false;
        }
        self.batches
            .insert(sequence, Batch::new(base_ns, bytes.clone()));
        true
    }

    /// Handles a batch that has another time than was announced for its number: the file has changed since then.
    fn handle_changed_file(&mut self, sequence: u64, base_ns: i64) {
        let announced = self.batches.split_off(&sequence);
        // The node that had read the old lines may still have them in its log.
        if let Some(period) = self.periods.last_mut() {
            period.from_ns = period.from_ns.max(base_ns - 1);
        }
        // If that node had read the new file too, its batches from this one on are still repeated.
        let repeated = announced
            .into_values()
            .skip_while(|batch| batch.base_ns != base_ns);
        for (new_sequence, batch) in (sequence..).zip(repeated) {
            self.batches.insert(new_sequence, batch);
        }
    }

    /// Returns true if this batch can be announced without skipping one that still has to be delivered.
    fn is_next(&self, sequence: u64) -> bool {
        let Some((&last_sequence, last_batch)) = self.batches.last_key_value() else {
            return true;
        };
        if sequence <= last_sequence {
            return false;
        }
        if sequence == last_sequence + 1 {
            return true;
        }
        // The batches in between are announced when there is room. But some batches never become a record, so nothing
        // is skipped once all lines before are delivered.
        last_batch.base_ns <= self.delivered_ns
    }

    /// Removes batches that all endpoints have. While records wait, the last one stays: the next begins there.
    pub(super) fn tidy(&mut self) {
        let Some(delivered_ns) = self.delivered_everywhere_ns() else {
            return;
        };
        self.delivered_ns = self.delivered_ns.max(delivered_ns);
        let keeps_last = self.has_outstanding_records();
        while let Some((_, first)) = self.batches.first_key_value() {
            if first.base_ns > delivered_ns {
                break;
            }
            self.lineage.delivered_ns = self.lineage.delivered_ns.max(first.base_ns);
            if keeps_last && self.batches.len() == 1 {
                break;
            }
            self.batches.pop_first();
        }
    }

    /// Returns the time up to which all endpoints have all lines, or `None` if it is not known.
    fn delivered_everywhere_ns(&self) -> Option<i64> {
        if !self.has_outstanding_records() {
            // Inherited batches that are not accepted yet are still being offered to other endpoints.
            if self.repeats_to.is_some() {
                return None;
            }
            return Some(self.accepted_ns);
        }
        let mut slowest_ns = i64::MAX;
        for endpoint in self.endpoints.values() {
            if endpoint.outstanding > 0 {
                slowest_ns = slowest_ns.min(endpoint.reached_ns?);
            }
        }
        Some(slowest_ns - 1)
    }

    fn has_outstanding_records(&self) -> bool {
        self.endpoints
            .values()
            .any(|endpoint| endpoint.outstanding > 0)
    }

    pub(super) fn encode(&self) -> Bytes {
        let state = StateRef {
            is_settled: self.repeats_to.is_none(),
            periods: &self.periods,
            accepted_position: self.accepted_position.as_deref().unwrap_or_default(),
            accepted_ns: self.accepted_ns,
            batches: self
                .batches
                .values()
                .map(|batch| (batch.base_ns, &batch.bytes[..])),
            lineage: &self.lineage,
        };
        state.encode()
    }
}
