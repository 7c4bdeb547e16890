//! [`Requests`]: the requests that an [`Outbox`](super::Outbox) has in flight. A key is in one of them at a time.
//!
//! Keys that have failed are retried apart from the others, in one request at a time, after a back-off. If retries keep
//! failing, each has half the keys of the last, so that a key which fails any request ends up alone.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::time::{Duration, Instant};

use alloy_wal::Position;

use super::logs::Logs;
use super::queue::{Counts, Queue, Turn};
use super::reader::Reader;
use super::record::Outgoing;
use super::reply::{KeyResult, Reply};
use super::sources::Sources;
use crate::dispatch::dispatcher::{Dispatcher, LogName, Progress};
use crate::sharding::Key;
use crate::timeouts::ANSWER_TIMEOUT;

/// The pause after the first failed request.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
/// The longest back-off. It doubles from a tick up to this time.
const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// The failures of a key after which its retries are halved. Most failures pass by themselves. A timeout halves them at once.
const FAILURES_BEFORE_SPLIT: u32 = 3;
/// The most reads of a log for one request, so that a backlog does not keep other work waiting.
const READS_MAX: usize = 16;

/// Records for the destination. A request without records only tests whether the destination answers.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Request {
    /// The number with which the answer is reported. A request is given up when the next one is returned.
    pub id: u64,
    /// The records. Those of one key are in their order.
    pub records: Vec<Outgoing>,
}

/// The size and the number of the requests to a sink.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct SinkOptions {
    /// The most requests at the same time. Default 8.
    pub parallel_requests: NonZeroUsize,
    /// The most records in a request. Default 1,000.
    pub request_records: NonZeroUsize,
    /// The most bytes of content in a request. A larger record has a request of its own. Default 1 MiB.
    pub request_bytes: usize,
    /// The time after which a request is cancelled and retried. Default 30 s.
    pub timeout: Duration,
}

impl Default for SinkOptions {
    fn default() -> Self {
        SinkOptions {
            parallel_requests: NonZeroUsize::new(8).expect("not zero"),
            request_records: NonZeroUsize::new(1000).expect("not zero"),
            request_bytes: 1 << 20,
            timeout: Duration::from_secs(30),
        }
    }
}

impl SinkOptions {
    /// Returns the options of a bare outbox, whose caller has one request in flight.
    pub(crate) fn one_at_a_time() -> Self {
        SinkOptions {
            parallel_requests: NonZeroUsize::MIN,
            request_records: NonZeroUsize::new(256).expect("not zero"),
            ..SinkOptions::default()
        }
    }
}

/// The parts of an outbox that requests work with.
pub(super) struct Parts<'a> {
    pub(super) now: Instant,
    pub(super) logs: &'a Logs,
    pub(super) dispatcher: &'a mut Dispatcher,
    pub(super) sources: &'a mut Sources,
}

/// The sending of all logs.
#[derive(Default)]
pub(super) struct Requests {
    pub(super) options: SinkOptions,
    pub(super) wants_probe: bool,
    pub(super) last_error: Option<String>,
    readers: BTreeMap<LogName, Reader>,
    /// The logs that are paused when their requests have ended.
    pausing: BTreeSet<LogName>,
    queue: Queue,
    last_id: u64,
    in_flight: BTreeMap<u64, InFlight>,
    keys_in_flight: BTreeSet<Key>,
    retry: Retry,
}

struct InFlight {
    /// The number of records of each key. A probe has none.
    counts: Vec<(Turn, usize)>,
    began: Instant,
    is_urgent: bool,
}

/// The next request for keys that have failed.
#[derive(Default)]
struct Retry {
    backoff: Duration,
    at: Option<Instant>,
    keys_max: Option<usize>,
}

/// A request that is being filled.
#[derive(Default)]
struct Batch {
    counts: Vec<(Turn, usize)>,
    records: Vec<(LogName, Position, Outgoing)>,
    bytes: usize,
}

impl InFlight {
    fn has_log(&self, log: LogName) -> bool {
        self.counts.iter().any(|(turn, _)| turn.log == log)
    }

    /// Returns the earlier failures of the key that has the fewest.
    fn failures(&self) -> u32 {
        self.counts.first().map_or(0, |(turn, _)| turn.failures)
    }
}

impl Requests {
    pub(super) fn progress(&self) -> Progress {
        let counts = self.counts();
        Progress {
            answers: counts.stored + counts.refused,
            is_failing: self.is_failing(),
            is_unwritable: false,
        }
    }

    pub(super) fn counts(&self) -> Counts {
        self.queue.counts
    }

    pub(super) fn failing_keys(&self) -> impl Iterator<Item = Key> {
        let retried = self.retry_in_flight().into_iter();
        let retried = retried.flat_map(|request| &request.counts);
        let retried = retried.map(|(turn, _)| turn.key);
        retried.chain(self.queue.failed_turns().map(|turn| turn.key))
    }

    pub(super) fn has_key_in_flight(&self, key: Key) -> bool {
        self.keys_in_flight.contains(&key)
    }

    #[cfg(feature = "tokio")]
    pub(super) fn keys_of(&self, id: u64) -> impl Iterator<Item = Key> {
        let request = self.in_flight.get(&id).into_iter();
        request.flat_map(|request| request.counts.iter().map(|(turn, _)| turn.key))
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = u64> {
        self.in_flight.keys().copied()
    }

    pub(super) fn resume(&mut self, name: LogName, logs: &Logs) {
        let reader = Reader::new(name, logs.sent(name).clone(), logs.folder.window());
        self.readers.insert(name, reader);
    }

    pub(super) fn pause(&mut self, log: LogName, is_urgent: bool, dispatcher: &mut Dispatcher) {
        self.readers.remove(&log);
        self.pausing.insert(log);
        for request in self.in_flight.values_mut() {
            request.is_urgent |= is_urgent && request.has_log(log);
        }
        self.complete_pauses(dispatcher);
    }

    pub(super) fn poll(&mut self, parts: &mut Parts<'_>) -> Option<Request> {
        let now = parts.now;
        while let Some((id, _)) = self
            .in_flight
            .iter()
            .find(|(_, request)| request.is_urgent && now >= request.began + ANSWER_TIMEOUT)
        {
            self.handle_reply(parts, *id, KeyResult::Retry.into());
        }
        if self.in_flight.len() >= self.options.parallel_requests.get() {
            return None;
        }
        if std::mem::take(&mut self.wants_probe) {
            return Some(self.begin(now, Batch::default()));
        }
        self.read(parts);
        let mut batch = Batch::default();
        if self.retry_in_flight().is_none() && self.retry.at.is_none_or(|at| now >= at) {
            let turns = self.choose(self.queue.failed_turns(), self.retry.keys_max);
            batch = self.fill(parts, turns);
        }
        if batch.counts.is_empty() {
            let turns = self.choose(self.queue.first_turns(), None);
            batch = self.fill(parts, turns);
        }
        (!batch.counts.is_empty()).then(|| self.begin(now, batch))
    }

    pub(super) fn handle_reply(&mut self, parts: &mut Parts<'_>, id: u64, mut reply: Reply) {
        let Some(request) = self.in_flight.remove(&id) else {
            return;
        };
        if request.counts.is_empty() {
            return parts
                .dispatcher
                .handle_probed(parts.now, reply.result(0) != KeyResult::Retry);
        }
        self.last_error = reply.error.take().or(self.last_error.take());
        let mut advanced_logs = BTreeSet::new();
        for &(turn, count) in &request.counts {
            self.keys_in_flight.remove(&turn.key);
            match reply.result(turn.key) {
                KeyResult::Retry => {
                    self.queue.end_turn(turn, turn.failures.saturating_add(1));
                    continue;
                }
                KeyResult::Stored => self.queue.counts.stored += count as u64,
                KeyResult::Refused => self.queue.counts.refused += count as u64,
            }
            let last = self.queue.header(turn, count - 1).expect("it was sent");
            parts.sources.handle_delivered(last);
            self.queue.finish(parts.logs.sent(turn.log), turn, count);
            self.queue.end_turn(turn, 0);
            advanced_logs.insert(turn.log);
        }
        if advanced_logs.is_empty() {
            self.retry
                .back_off(parts.now, &request, self.options.timeout);
        } else if request.failures() > 0 || !self.is_failing() {
            self.retry = Retry::default();
        }
        for log in advanced_logs {
            // The only cost of a failure is a request that is repeated after a crash.
            let _ = parts.logs.sent(log).wal.note_cursors();
        }
        self.complete_pauses(parts.dispatcher);
    }

    fn retry_in_flight(&self) -> Option<&InFlight> {
        self.in_flight
            .values()
            .find(|request| request.failures() > 0)
    }

    fn is_failing(&self) -> bool {
        self.failing_keys().next().is_some()
    }

    /// Reads ahead for two rounds of requests. While keys fail, it reads on, so that their records hide no others.
    fn read(&mut self, parts: &mut Parts<'_>) {
        let round = self
            .options
            .request_records
            .saturating_mul(self.options.parallel_requests);
        let is_failing = self.is_failing();
        for _ in 0..READS_MAX {
            let is_starved = is_failing && self.queue.first_turns().next().is_none();
            let has_enough = self.queue.has_enough(round.get().saturating_mul(2)) && !is_starved;
            if has_enough || self.queue.is_full() {
                return;
            }
            let mut has_read = false;
            // Adopted logs come first, because other members may wait for them.
            for reader in self.readers.values_mut().rev() {
                has_read |= reader.read(parts.now, parts.dispatcher, &mut self.queue);
            }
            if !has_read {
                return;
            }
        }
    }

    /// Returns the first keys that may get a request now.
    fn choose(&self, turns: impl Iterator<Item = Turn>, keys_max: Option<usize>) -> Vec<Turn> {
        let free = turns
            .filter(|turn| !self.has_key_in_flight(turn.key) && !self.pausing.contains(&turn.log));
        free.take(keys_max.unwrap_or(self.options.request_records.get()))
            .collect()
    }

    fn fill(&mut self, parts: &Parts<'_>, turns: Vec<Turn>) -> Batch {
        let mut batch = Batch::default();
        for turn in turns {
            let count = self.add_records(parts, turn, &mut batch);
            if count > 0 {
                self.queue.begin_turn(turn);
                batch.counts.push((turn, count));
            } else if self.queue.header(turn, 0).is_none() {
                self.queue.begin_turn(turn);
                self.queue.end_turn(turn, 0);
            } else if !batch.counts.is_empty() {
                break;
            }
        }
        batch
    }

    /// Adds the first records of a key, as far as they fit, and drops those that are not sent. Returns the added ones.
    fn add_records(&mut self, parts: &Parts<'_>, turn: Turn, batch: &mut Batch) -> usize {
        let log = parts.logs.sent(turn.log);
        let mut count = 0;
        while batch.records.len() < self.options.request_records.get()
            && let Some(header) = self.queue.header(turn, count)
        {
            let may_send = parts.sources.may_send(parts.now, header, count);
            let loaded = if may_send {
                self.queue.load(log, turn, count)
            } else {
                Ok(None)
            };
            match loaded {
                Ok(Some((position, record))) => {
                    batch.bytes += record.bytes.len();
                    if batch.bytes > self.options.request_bytes && !batch.records.is_empty() {
                        break;
                    }
                    batch.records.push((turn.log, position, record));
                    count += 1;
                }
                Ok(None) if count == 0 => {
                    self.queue.counts.lost += u64::from(may_send);
                    self.queue.counts.discarded += u64::from(!may_send);
                    self.queue.finish(log, turn, 1);
                }
                // The key's next turn begins with this record.
                Ok(None) | Err(_) => break,
            }
        }
        count
    }

    fn begin(&mut self, now: Instant, mut batch: Batch) -> Request {
        self.last_id += 1;
        self.keys_in_flight
            .extend(batch.counts.iter().map(|(turn, _)| turn.key));
        let request = InFlight {
            counts: batch.counts,
            began: now,
            is_urgent: false,
        };
        self.in_flight.insert(self.last_id, request);
        batch
            .records
            .sort_by_key(|(log, position, _)| (*log == LogName::Own, *log, *position));
        let records = batch
            .records
            .into_iter()
            .map(|(.., record)| record)
            .collect();
        Request {
            id: self.last_id,
            records,
        }
    }

    fn complete_pauses(&mut self, dispatcher: &mut Dispatcher) {
        self.pausing.retain(|log| {
            let is_busy = self.in_flight.values().any(|request| request.has_log(*log));
            if !is_busy {
                self.queue.forget(*log);
                dispatcher.handle_paused(*log);
            }
            is_busy
        });
    }
}

impl Retry {
    fn back_off(&mut self, now: Instant, failed: &InFlight, timeout: Duration) {
        if failed.failures() > 0 || self.at.is_none() {
            self.backoff = (self.backoff * 2).clamp(BACKOFF_MIN, BACKOFF_MAX);
            self.at = Some(now + self.backoff);
        }
        if failed.failures() >= FAILURES_BEFORE_SPLIT || now - failed.began >= timeout {
            self.keys_max = Some(failed.counts.len().div_ceil(2));
        }
    }
}
