//! Remembers the records of each source's last batch, so that the series of its next batch are not encoded again.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use super::arguments::Message;
use super::record::Record;
use alloy_formats::SimilarRequests;
use alloy_formats::telemetry::{ByGroup, Lanes, Metadata};
use alloy_system::memory::StatePool;

/// Maximum size of all records of an endpoint. The series of further sources are encoded each time. A series takes
/// 30 to 130 bytes, or almost none if another target has the same series apart from the target's labels.
const BYTES_MAX: usize = 256 << 20;

/// The records of the last batch of each source.
#[derive(Default)]
pub(super) struct LastRecords {
    state: Mutex<State>,
    pub(super) similar: SimilarRequests,
}

#[derive(Default)]
struct State {
    sources: Lanes<Source>,
    /// The size of all records, without what they have in common.
    bytes: usize,
}

/// The records of one source.
#[derive(Default)]
pub(super) struct Source {
    /// The records of its groups of series.
    pub(super) groups: ByGroup<GroupRecords>,
    /// The records of its last batch without groups.
    pub(super) plain: PlainRecords,
}

/// The records of a batch by their fingerprints. `None`: the batch before did not have these series.
pub(super) type PlainRecords = HashMap<u128, Option<Record>>;

/// The records of one group of series, and what they were made for.
pub(super) struct GroupRecords {
    pub(super) records: Vec<Record>,
    pub(super) places: usize,
    pub(super) message: Message,
    /// The metadata in the records, if the batch had it apart from its labels.
    pub(super) metadata: Option<Arc<Vec<Metadata>>>,
}

impl LastRecords {
    /// Removes and returns the records of a source. Meanwhile another batch of the source finds none.
    pub(super) fn take(&self, source: u64) -> Option<Source> {
        let mut state = self.lock();
        let taken = state.sources.remove(source)?;
        state.bytes -= taken.bytes();
        Some(taken)
    }

    /// Returns true if the records of another source can be kept.
    pub(super) fn has_room(&self) -> bool {
        // This is a cache, so it has a limit of its own, and never takes the room of state.
        let bytes_max = BYTES_MAX.min(StatePool::shared().bytes() / 2);
        self.lock().bytes + self.similar.bytes() < bytes_max
    }

    /// Keeps the records of a source for its next batch.
    pub(super) fn put(&self, source: u64, records: Source, now: Instant) {
        let mut state = self.lock();
        state.bytes += records.bytes();
        let removed = state.sources.insert(source, records, now);
        state.bytes -= removed.iter().map(Source::bytes).sum::<usize>();
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Source {
    fn bytes(&self) -> usize {
        self.groups
            .values()
            .flat_map(|group| &group.records)
            .chain(self.plain.values().flatten())
            .map(Record::bytes)
            .sum()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::record::Places;
    use super::*;

    const MEMORY: Duration = Duration::from_secs(900);

    #[test]
    fn records_are_forgotten_when_their_target_sends_nothing() {
        let (last, start) = (LastRecords::default(), Instant::now());
        // The request has one series with an empty sample.
        let record = || {
            Record::new(
                5,
                Places::Run(0..1),
                last.similar.prepare_plain(b"\x0a\x02\x12\0").unwrap(),
            )
        };
        let source = || Source {
            plain: [(5, Some(record()))].into(),
            ..Source::default()
        };
        last.put(1, source(), start);
        last.put(2, source(), start + Duration::from_secs(1));
        last.put(3, Source::default(), start + MEMORY);
        assert_eq!(
            [1, 2].map(|source| last.take(source).is_some()),
            [false, true]
        );
        assert_eq!(last.lock().bytes, 0);
    }
}
