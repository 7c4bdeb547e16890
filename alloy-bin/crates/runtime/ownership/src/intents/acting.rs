//! A file that this node reads: its periods, and the batches that may be in transit.

use std::collections::BTreeMap;

use alloy_cluster::Version;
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
            // The file has changed since the batch was announced. The node that had read the old lines may still have
            // them in its log.
            let announced = self.batches.split_off(&sequence).into_values();
            if let Some(period) = self.periods.last_mut() {
                period.from_ns = period.from_ns.max(base_ns - 1);
            }
            // If that node had read the new file too, its batches from this one on are still repeated.
            self.batches
                .extend((sequence..).zip(announced.skip_while(|batch| batch.base_ns != base_ns)));
            if self.batches.contains_key(&sequence) {
                return true;
            }
            self.repeats_to = None;
        }
        // A later batch would skip those in between, which are announced when there is room. Some batches never
        // become a record: nothing is skipped once all lines before are delivered.
        let is_next = self.batches.last_key_value().is_none_or(|(last, batch)| {
            *last + 1 == sequence || *last < sequence && batch.base_ns <= self.delivered_ns
        });
        let is_new = is_next && self.batches.len() < BATCHES_MAX;
        if is_new {
            self.batches.insert(
                sequence,
                Batch {
                    base_ns,
                    bytes: bytes.clone(),
                    since: None,
                },
            );
        }
        is_new
    }

    /// Removes batches that all endpoints have. While records wait, the last one stays: the next begins there.
    pub(super) fn tidy(&mut self) {
        let mut waiting = self
            .endpoints
            .values()
            .filter(|endpoint| endpoint.outstanding > 0)
            .peekable();
        let delivered_ns = if waiting.peek().is_some() {
            waiting
                .map(|endpoint| endpoint.reached_ns)
                .min()
                .flatten()
                .map(|reached_ns| reached_ns - 1)
        } else {
            // Inherited batches that are not accepted yet are still being offered to other endpoints.
            self.repeats_to.is_none().then_some(self.accepted_ns)
        };
        let is_waiting = self
            .endpoints
            .values()
            .any(|endpoint| endpoint.outstanding > 0);
        let Some(delivered_ns) = delivered_ns else {
            return;
        };
        self.delivered_ns = self.delivered_ns.max(delivered_ns);
        while let Some(first) = self.batches.first_entry()
            && first.get().base_ns <= delivered_ns
        {
            self.lineage.delivered_ns = self.lineage.delivered_ns.max(first.get().base_ns);
            if is_waiting && self.batches.len() == 1 {
                break;
            }
            self.batches.pop_first();
        }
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
