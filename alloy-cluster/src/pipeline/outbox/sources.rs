//! [`Sources`]: the keys of an outbox whose records are numbered.
//!
//! The state of a source that is replayed moves only when the destination has its records. Each start of its job goes back
//! to that high-water mark, and the records of earlier starts are dropped. So no failure of a disk can leave a gap.

use std::collections::{BTreeMap, VecDeque};
use std::time::Instant;

use alloy_wal::Position;
use bytes::Bytes;

use super::checkpoint::Checkpoint;
use super::epochs::Epochs;
use super::key_progress::KeyEvent;
use super::record::{Header, Kind};
use crate::dispatch::dispatcher::OpenLog;
use crate::sharding::Key;
use crate::sweep::Sweep;
use crate::timeouts::{ANSWER_TIMEOUT, FLUSH_TIMEOUT, TICK};

/// The most keys that are checked for lost records in a tick. So each of 100,000 keys is checked every 10 s.
const CHECKED_KEYS_MAX: usize = 1024;

/// The way in which the undelivered records of a key survive the failure of its owner.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Recovery {
    /// Another member has a copy of them.
    Copy,
    /// The next owner reads them again.
    Replay,
    /// The next owner reads them again, from a position that it gets from the sink or the source.
    Positions,
}

#[derive(Default)]
pub(super) struct Sources {
    running: BTreeMap<Key, Source>,
    /// The replayed keys that stop, each with the time at which it gets no further request.
    stopping: BTreeMap<Key, Instant>,
    epochs: Epochs,
    checked_at: Option<Instant>,
    checks: Sweep,
    pub(super) events: VecDeque<KeyEvent>,
    /// The replayed keys whose jobs have to start again, because the log has lost records of them.
    pub(super) rewinds: Vec<Key>,
}

struct Source {
    recovery: Recovery,
    checkpoint: Checkpoint,
    next_sequence: u64,
    undelivered: VecDeque<Batch>,
}

/// The end of one append to a replayed source.
struct Batch {
    end: Position,
    next_sequence: u64,
    progress: Bytes,
}

impl Sources {
    pub(super) fn start(
        &mut self,
        key: Key,
        mut checkpoint: Checkpoint,
        recovery: Recovery,
        stamp_ms: u64,
        offset: u64,
    ) {
        // The saved epoch can be from a clock that was ahead.
        let earliest = stamp_ms.max(checkpoint.epoch + 1);
        checkpoint.epoch = self.epochs.next(key, earliest, offset);
        checkpoint.delivered = checkpoint.delivered.max(checkpoint.sequence);
        if recovery == Recovery::Positions {
            // IMPORTANT: The job need not begin at the progress, so its first records must not be skipped as delivered.
            checkpoint.sequence = checkpoint.delivered;
        }
        self.events
            .push_back(KeyEvent::Progress(key, checkpoint.encode()));
        let source = Source {
            recovery,
            next_sequence: checkpoint.sequence,
            checkpoint,
            undelivered: VecDeque::new(),
        };
        self.running.insert(key, source);
    }

    /// Returns the header of the key's next record.
    pub(super) fn header(&self, key: Key) -> Header {
        let Some(source) = self.running.get(&key) else {
            return Header::new(Kind::Shared, key);
        };
        let kind = match source.recovery {
            Recovery::Copy => Kind::Shared,
            Recovery::Replay | Recovery::Positions => Kind::Replayed,
        };
        Header {
            epoch: source.checkpoint.epoch,
            sequence: source.next_sequence,
            ..Header::new(kind, key)
        }
    }

    /// Returns the sequences of the records that the next start of the key would read again, while it runs.
    #[cfg(feature = "tokio")]
    pub(super) fn undelivered(&self, key: Key) -> Option<std::ops::Range<u64>> {
        let source = self.running.get(&key)?;
        let end = source.next_sequence;
        Some(match source.recovery {
            Recovery::Copy => end..end,
            _ => source.checkpoint.delivered.min(end)..end,
        })
    }

    /// Notes appended records. Returns the key's state for the time when they are copied.
    pub(super) fn handle_appended(
        &mut self,
        key: Key,
        count: usize,
        end: Position,
        progress: Option<Bytes>,
    ) -> Option<Bytes> {
        let Some(source) = self.running.get_mut(&key) else {
            return progress;
        };
        source.next_sequence += count as u64;
        let batch = Batch {
            end,
            next_sequence: source.next_sequence,
            progress: progress?,
        };
        if source.recovery == Recovery::Copy {
            source.pass(batch);
            return Some(source.checkpoint.encode());
        }
        match source.undelivered.back_mut() {
            Some(last) if count == 0 => last.progress = batch.progress,
            _ => source.undelivered.push_back(batch),
        }
        if source.pass_delivered() {
            self.events
                .push_back(KeyEvent::Progress(key, source.checkpoint.encode()));
        }
        None
    }

    /// Returns true if the record may be sent after `before` records of its key in the same request.
    pub(super) fn may_send(&self, now: Instant, header: Header, before: usize) -> bool {
        if header.kind != Kind::Replayed {
            return true;
        }
        let Some(Source { checkpoint, .. }) = self.running.get(&header.key) else {
            return false;
        };
        let until = self.stopping.get(&header.key);
        header.epoch == checkpoint.epoch
            && header.sequence == checkpoint.delivered + before as u64
            && until.is_none_or(|until| now < *until)
    }

    /// Notes the last record of a key in a request that the destination has answered.
    pub(super) fn handle_delivered(&mut self, header: Header) {
        if let Some(source) = self.running.get_mut(&header.key)
            && header.kind == Kind::Replayed
            && header.epoch == source.checkpoint.epoch
        {
            source.checkpoint.delivered = header.sequence + 1;
            source.pass_delivered();
            self.events
                .push_back(KeyEvent::Progress(header.key, source.checkpoint.encode()));
        }
    }

    /// Ends the work on a key. Returns true if it is replayed: then [`KeyEvent::Stopped`] comes from here.
    pub(super) fn stop(&mut self, now: Instant, key: Key) -> bool {
        let is_replayed = self.header(key).kind == Kind::Replayed;
        if is_replayed {
            self.stopping.insert(key, now + FLUSH_TIMEOUT);
        } else {
            self.forget(key);
        }
        is_replayed
    }

    pub(super) fn forget(&mut self, key: Key) {
        self.running.remove(&key);
        self.stopping.remove(&key);
    }

    /// Completes stops, and finds the keys whose records have left the log without an answer.
    pub(super) fn advance(
        &mut self,
        now: Instant,
        stamp_ms: u64,
        own: &OpenLog,
        is_in_flight: impl Fn(Key) -> bool,
    ) {
        self.stopping.retain(|key, until| {
            let is_awaited = now < *until || is_in_flight(*key) && now < *until + ANSWER_TIMEOUT;
            let is_done = !is_awaited || self.running[key].undelivered.is_empty();
            if is_done {
                self.running.remove(key);
                self.events.push_back(KeyEvent::Stopped(*key));
            }
            !is_done
        });
        if self.checked_at.is_some_and(|at| now < at + TICK) {
            return;
        }
        self.checked_at = Some(now);
        self.epochs.forget_before(stamp_ms);
        let keys_from = |from| self.running.range(from..).map(|(key, _)| key);
        for key in self.checks.take(CHECKED_KEYS_MAX, keys_from) {
            let source = self.running.get_mut(&key).expect("it was just found");
            let oldest = source.undelivered.front();
            if oldest.is_some_and(|batch| own.is_delivered(batch.end - 1)) {
                source.undelivered.clear();
                self.rewinds.push(key);
            }
        }
    }
}

impl Source {
    fn pass(&mut self, batch: Batch) {
        self.checkpoint.sequence = batch.next_sequence;
        self.checkpoint.progress = Some(batch.progress);
    }

    /// Moves the progress past the batches that are delivered whole. Returns true if there are some.
    fn pass_delivered(&mut self) -> bool {
        let delivered = self.checkpoint.delivered;
        let is_whole = |batch: &Batch| batch.next_sequence <= delivered;
        let count = self.undelivered.partition_point(is_whole);
        let Some(last) = self.undelivered.drain(..count).next_back() else {
            return false;
        };
        self.pass(last);
        true
    }
}
