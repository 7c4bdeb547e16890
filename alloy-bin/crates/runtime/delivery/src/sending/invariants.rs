//! Checks the invariants of `mod.rs` at each request of a lane. Only a build with debug assertions keeps any state here.

use std::collections::HashSet;
use std::sync::{Arc, Mutex, OnceLock};

use alloy_wal::Position;
use bytes::Bytes;

use super::delivery::Delivery;
use super::lane::Pending;
use crate::settings::policy::Protocol;
use alloy_formats::telemetry::is_shared_lane;
use alloy_formats::{LineList, SeriesKey, SeriesList};
use alloy_ownership::lock;

/// The records of one lane that the checks need.
#[derive(Default)]
pub(super) struct Invariants(Mutex<State>);

#[derive(Default)]
struct State {
    /// The number of records that have entered the lane.
    entered: u64,
    /// The records of all requests that are under way. Those that are not also in an [`UnderWay`] have ended.
    under_way: Vec<Arc<Record>>,
    /// The records that were taken in requests side by side, while an earlier one may be undelivered.
    taken: Vec<Arc<Record>>,
}

/// A record or a part of one. Its series are read only if another one could have them too.
struct Record {
    number: u64,
    position: Position,
    protocol: Protocol,
    body: Bytes,
    series: OnceLock<HashSet<u64>>,
}

/// A request. It is under way until this is dropped.
pub(super) struct UnderWay {
    _records: Vec<Arc<Record>>,
}

impl Invariants {
    /// Returns the number of a record that enters the lane.
    pub(super) fn next_number(&self) -> u64 {
        if !cfg!(debug_assertions) {
            return 0;
        }
        let mut state = lock(&self.0);
        state.entered += 1;
        state.entered
    }

    /// Checks a request that begins (1, 2, 3).
    pub(super) fn begin(&self, batch: &[Pending], delivery: &Delivery) -> Option<UnderWay> {
        if !cfg!(debug_assertions) {
            return None;
        }
        let has_one_tenant = batch
            .iter()
            .all(|one| one.piece.tenant == batch[0].piece.tenant);
        assert!(has_one_tenant, "a request has several tenants");
        check_order(batch.iter());
        let records = Vec::from_iter(Record::all(batch, delivery));
        let under_way = &mut lock(&self.0).under_way;
        under_way.retain(|record| Arc::strong_count(record) > 1);
        for record in &records {
            if let Some(other) = under_way.iter().find(|other| other.shares_series(record)) {
                let (one, other) = (record.position, other.position);
                panic!(
                    "a series or stream of the records {other} and {one} is in two requests at a time"
                );
            }
        }
        under_way.extend(records.iter().cloned());
        Some(UnderWay { _records: records })
    }

    /// Checks whole records that are about to be sent (4). `oldest` is the lane's oldest undelivered record.
    pub(super) fn check_not_overtaken(
        &self,
        batch: &[Pending],
        oldest: &Pending,
        delivery: &Delivery,
    ) {
        if !cfg!(debug_assertions) {
            return;
        }
        let taken = &mut lock(&self.0).taken;
        taken.retain(|later| later.number > oldest.number);
        for record in Record::all(batch, delivery) {
            let overtakes =
                |later: &&Arc<Record>| later.number > record.number && later.shares_series(&record);
            if let Some(later) = taken.iter().find(overtakes) {
                let (one, later) = (record.position, later.position);
                panic!("the record {later} has overtaken a series of the record {one}");
            }
        }
    }

    /// Notes whole records that the endpoint has taken beside others.
    pub(super) fn note_taken(&self, batch: &[Pending], delivery: &Delivery) {
        if cfg!(debug_assertions) {
            lock(&self.0).taken.extend(Record::all(batch, delivery));
        }
    }
}

/// Checks that records are in the order in which they have entered their lane (2).
pub(super) fn check_order<'p>(records: impl Iterator<Item = &'p Pending>) {
    debug_assert!(
        records.map(|pending| pending.number).is_sorted(),
        "the records of a lane are out of their order"
    );
}

/// Checks the records that are left when others were acknowledged (5). `acknowledged` has the lane key and the number of each.
pub(super) fn check_acknowledged<'p>(
    acknowledged: &[(u64, u64)],
    mut left: impl Iterator<Item = &'p Pending>,
) {
    let is_passed = |pending: &Pending| {
        let passes =
            |(key, number): &(u64, u64)| *key == pending.piece.lane && *number > pending.number;
        is_shared_lane(pending.piece.lane) && acknowledged.iter().any(passes)
    };
    debug_assert!(
        !left.any(is_passed),
        "a record of a shared target is acknowledged before an earlier one"
    );
}

impl Record {
    /// Returns the records that have content, unless they are spans, which need no order.
    fn all(batch: &[Pending], delivery: &Delivery) -> impl Iterator<Item = Arc<Record>> {
        let has_order =
            delivery.options.policy.has_series || delivery.options.policy.requests_max.is_none();
        let unsent = batch.iter().filter(move |one| has_order && !one.is_sent());
        unsent.map(|pending| {
            Arc::new(Record {
                number: pending.number,
                position: pending.record,
                protocol: delivery.protocol,
                body: pending.piece.body.clone(),
                series: OnceLock::new(),
            })
        })
    }

    fn shares_series(&self, other: &Record) -> bool {
        !self.series().is_disjoint(other.series())
    }

    fn series(&self) -> &HashSet<u64> {
        let read = || match self.protocol {
            Protocol::RemoteWrite => Some(
                SeriesList::read(&self.body)?
                    .keys()
                    .map(SeriesKey::labels)
                    .collect(),
            ),
            Protocol::Loki => Some(
                LineList::read(&self.body)?
                    .keys()
                    .iter()
                    .map(|(stream, _)| *stream)
                    .collect(),
            ),
            #[cfg(feature = "otelcol")]
            Protocol::Otlp => {
                let keys = alloy_otlp_core::ItemList::read(&self.body)?.keys();
                Some(keys.iter().map(|key| key.series).collect())
            }
            _ => None,
        };
        self.series.get_or_init(|| read().unwrap_or_default())
    }
}
