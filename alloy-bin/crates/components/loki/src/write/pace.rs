//! Lets the sources of one stream advance evenly in time while they read old lines, as at the first reading of files.
//! Loki discards a line that is more than an hour behind the newest one of its stream.
//!
//! Time is counted in steps of ten minutes. A source waits while another one with a common stream is more than one step
//! behind it, and is catching up. The source that is furthest behind never waits.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

use alloy_formats::telemetry::{LogBatch, LogStream};

const SECOND_NS: i64 = 1_000_000_000;
const STEP_NS: i64 = 600 * SECOND_NS;
/// The age from which lines are old.
const OLD_NS: i64 = 3 * STEP_NS;
/// The wait of a source with its first old lines, during which the other sources of its streams appear.
const GATHERING: Duration = Duration::from_secs(1);
/// A source is catching up for this time after each progress of [`PROGRESS_NS`] in its lines. So a source whose clock is
/// only wrong does not stop the others.
const PATIENCE: Duration = Duration::from_secs(5);
const PROGRESS_NS: i64 = 30 * SECOND_NS;
/// The time after which a source without progress is forgotten.
const MEMORY: Duration = Duration::from_secs(60);
/// The most sources that others wait for.
const SOURCES_MAX: usize = 1024;
/// The interval at which a waiting source checks whether another one has stopped.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The sources that read old lines, by their lanes.
#[derive(Default)]
pub(super) struct Pace {
    sources: Mutex<HashMap<u64, Source>>,
    advanced: Notify,
}

struct Source {
    streams: HashSet<u64>,
    /// The time of its next lines.
    time_ns: i64,
    /// True while it offers a batch.
    is_present: bool,
    /// The time of the lines at its last progress, and the moment of that.
    progress_ns: i64,
    progressed: Instant,
}

/// The passage of one batch.
pub(super) struct Turn<'p> {
    pace: &'p Pace,
    lane: u64,
    streams: HashSet<u64>,
}

impl Pace {
    /// Begins the passage of a batch. `streams` returns the keys of its streams that other sources may have too.
    /// Returns `None` if the batch has nothing to wait for.
    pub(super) async fn begin(
        &self,
        batch: &LogBatch,
        now_ns: i64,
        streams: impl FnOnce() -> HashSet<u64>,
    ) -> Option<Turn<'_>> {
        let time_ns = first_ns(batch)?;
        let is_old = time_ns < now_ns - OLD_NS;
        if !is_old && self.forget(batch.lane) {
            return None;
        }
        let turn = Turn {
            pace: self,
            lane: batch.lane,
            streams: streams(),
        };
        if turn.streams.is_empty() {
            return None;
        }
        if is_old && self.enter(&turn, time_ns) {
            tokio::time::sleep(GATHERING).await;
        }
        Some(turn)
    }

    /// Forgets this source, and those that have stopped. Returns true if none is left.
    fn forget(&self, lane: u64) -> bool {
        let mut sources = self.lock();
        sources.retain(|other, source| *other != lane && !source.has_stopped());
        sources.is_empty()
    }

    /// Notes that the source offers a batch. Returns true if it is new.
    fn enter(&self, turn: &Turn<'_>, time_ns: i64) -> bool {
        let mut sources = self.lock();
        if let Some(source) = sources.get_mut(&turn.lane) {
            source.streams.clone_from(&turn.streams);
            source.time_ns = time_ns;
            source.is_present = true;
            return false;
        }
        sources.retain(|_, source| !source.has_stopped());
        if sources.len() >= SOURCES_MAX {
            return false;
        }
        let source = Source {
            streams: turn.streams.clone(),
            time_ns,
            is_present: true,
            progress_ns: i64::MIN,
            progressed: Instant::now(),
        };
        sources.insert(turn.lane, source);
        true
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<u64, Source>> {
        self.sources.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Source {
    fn has_stopped(&self) -> bool {
        !self.is_present && self.progressed.elapsed() >= MEMORY
    }
}

impl Turn<'_> {
    /// Returns true if another source with a common stream is catching up.
    pub(super) fn has_company(&self) -> bool {
        self.has_other(|_| true)
    }

    /// Waits until these lines may be stored.
    pub(super) async fn wait_for(&self, lines: &LogBatch) {
        let time_ns = first_ns(lines).unwrap_or(i64::MIN);
        self.advance(time_ns);
        let is_behind = |other: &Source| other.time_ns / STEP_NS + 1 < time_ns / STEP_NS;
        loop {
            let advanced = self.pace.advanced.notified();
            if !self.has_other(is_behind) {
                return;
            }
            // An error means that the time is over.
            let _ = tokio::time::timeout(CHECK_INTERVAL, advanced).await;
        }
    }

    /// Notes that these lines are stored.
    pub(super) fn stored(&self, lines: &LogBatch) {
        let last = lines
            .streams
            .iter()
            .filter_map(|stream| stream.entries.last());
        if let Some(time_ns) = last.map(|entry| entry.timestamp_ns).max() {
            self.advance(time_ns);
        }
    }

    fn advance(&self, time_ns: i64) {
        if let Some(source) = self.pace.lock().get_mut(&self.lane) {
            source.time_ns = time_ns;
            if time_ns.saturating_sub(source.progress_ns) >= PROGRESS_NS {
                source.progress_ns = time_ns;
                source.progressed = Instant::now();
            }
            self.pace.advanced.notify_waiters();
        }
    }

    fn has_other(&self, holds: impl Fn(&Source) -> bool) -> bool {
        self.pace.lock().iter().any(|(lane, other)| {
            *lane != self.lane
                && holds(other)
                && (other.is_present || other.progressed.elapsed() < PATIENCE)
                && !other.streams.is_disjoint(&self.streams)
        })
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        if let Some(source) = self.pace.lock().get_mut(&self.lane) {
            source.is_present = false;
        }
    }
}

/// Splits a batch into its steps of time. The lines of a stream keep their order.
pub(super) fn steps(batch: &LogBatch) -> Vec<LogBatch> {
    let mut steps: BTreeMap<i64, Vec<LogStream>> = BTreeMap::new();
    for stream in &batch.streams {
        let mut rest = stream.entries.as_slice();
        while let Some(first) = rest.first() {
            let step = first.timestamp_ns / STEP_NS;
            let later = rest
                .iter()
                .position(|entry| entry.timestamp_ns / STEP_NS > step);
            let (entries, later) = rest.split_at(later.unwrap_or(rest.len()));
            steps.entry(step).or_default().push(LogStream {
                labels: stream.labels.clone(),
                entries: entries.to_vec(),
            });
            rest = later;
        }
    }
    let batches = steps
        .into_values()
        .map(|streams| batch.with_streams(streams));
    batches.collect()
}

/// Returns the time at which the lines of a batch begin.
fn first_ns(batch: &LogBatch) -> Option<i64> {
    let first = batch
        .streams
        .iter()
        .filter_map(|stream| stream.entries.first());
    first.map(|entry| entry.timestamp_ns).min()
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloy_formats::telemetry::{Labels, LogEntry};

    const NOW_NS: i64 = 1000 * STEP_NS;

    fn batch(lane: u64, times_ns: impl Iterator<Item = i64>) -> LogBatch {
        let streams = vec![LogStream {
            labels: Labels::new([("a", "b")]),
            entries: times_ns.map(|time| LogEntry::new(time, "x")).collect(),
        }];
        LogBatch {
            streams,
            lane,
            ..LogBatch::default()
        }
    }

    async fn offer(pace: &Pace, batch: &LogBatch, stream: u64, stored: &Mutex<Vec<i64>>) {
        let turn = pace.begin(batch, NOW_NS, || HashSet::from([stream])).await;
        for step in steps(batch) {
            if let Some(turn) = &turn {
                turn.wait_for(&step).await;
                turn.stored(&step);
            }
            let times = step.streams[0]
                .entries
                .iter()
                .map(|entry| entry.timestamp_ns);
            stored.lock().unwrap().extend(times);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn files_with_different_rates_and_a_live_one_advance_evenly() {
        let (pace, stored) = (Pace::default(), Mutex::default());
        let read = async |lane: u64, block_minutes: i64| {
            tokio::time::sleep(Duration::from_millis(50 * lane)).await;
            let times = (0..600).map(|minute| NOW_NS - (600 - minute) * 60 * SECOND_NS);
            for block in Vec::from_iter(times).chunks(block_minutes as usize) {
                offer(&pace, &batch(lane, block.iter().copied()), 7, &stored).await;
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        let live = async {
            tokio::time::sleep(Duration::from_millis(200)).await;
            offer(&pace, &batch(9, [NOW_NS].into_iter()), 7, &stored).await;
        };
        tokio::join!(read(0, 600), read(1, 150), read(2, 7), live);
        let stored = stored.into_inner().unwrap();
        assert_eq!(stored.len(), 1801);
        let mut newest_ns = i64::MIN;
        for time_ns in stored {
            newest_ns = newest_ns.max(time_ns);
            assert!(newest_ns - time_ns < 5 * STEP_NS, "{newest_ns} {time_ns}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn nobody_waits_for_another_stream_or_for_a_wrong_clock() {
        let (pace, stored) = (Pace::default(), Mutex::default());
        let late = async {
            for tenth in 0..=i64::MAX {
                let time_ns = NOW_NS - 20 * STEP_NS + tenth * SECOND_NS / 10;
                offer(&pace, &batch(1, [time_ns].into_iter()), 7, &stored).await;
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        let live = async {
            let batch = batch(2, [NOW_NS].into_iter());
            tokio::time::sleep(2 * GATHERING).await;
            let began = Instant::now();
            offer(&pace, &batch, 8, &stored).await;
            assert_eq!(began.elapsed(), Duration::ZERO);
            offer(&pace, &batch, 7, &stored).await;
            assert!(began.elapsed() <= PATIENCE);
        };
        tokio::select! {
            () = late => {}
            () = live => {}
        }
    }
}
