//! Stores records in a log, and counts those that it refuses.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use alloy_ownership::lock;
use alloy_wal::{Limit, Position, Wal};

use super::{EndpointLog, now_ms};
use crate::metrics::add;
use crate::wal::account::{LOG_FULL, LOG_FULL_LOST};
use crate::wal::flusher::Round;
use crate::{Error, Piece, WhenFull};
use alloy_component::Attempt;
use alloy_system::storage_watch;

/// The time for which the log has to take all data before a refusal is forgotten: a full log refuses and
/// accepts data in turns.
const REFUSAL_MEMORY: Duration = Duration::from_secs(10);
/// The time for which staged records wait for a sync that is running.
const WRITE_PATIENCE: Duration = Duration::from_millis(50);
/// The size from which a batch is written without waiting for those of other tasks. It has some 1,500 samples.
const LARGE_BYTES: usize = 32 << 10;
/// The part of a log's limit that is its reserve, which has at least one segment. Of 4 GiB these are 64 MiB.
const RESERVE_PART: u64 = 64;
/// The error text of a log that has failed.
const FAILED: &str = "the folder of the WAL is gone; the agent must be started again";
/// The error text of a log that is closed.
const CLOSED: &str = "the WAL is closed";
/// The error text of a log whose write does not return.
const HANGS: &str = "a write to the disk does not return";

/// The way in which a log treats pieces whose write hangs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WhenHanging {
    Wait,
    /// The log refuses the pieces, and never sends them.
    Refuse,
}

impl EndpointLog {
    /// Stages the pieces and waits until they are in the file. Pieces that do not fit into one
    /// batch of the log are stored group by group: if a group after the first is refused, its items
    /// are counted and lost, since the source cannot take back a part.
    pub(crate) async fn accept(&self, pieces: &[Piece]) -> Result<(), Error> {
        self.accept_or(WhenHanging::Wait, pieces).await
    }

    /// Does the same as [`EndpointLog::accept`], with a choice for a disk that hangs.
    pub(crate) async fn accept_or(
        &self,
        when_hanging: WhenHanging,
        pieces: &[Piece],
    ) -> Result<(), Error> {
        let may_refuse = when_hanging == WhenHanging::Refuse;
        let mut rest = pieces;
        while !rest.is_empty() {
            let (group, behind) = rest.split_at(first_group(rest, self.batch_bytes));
            let accepted = async {
                if may_refuse && self.is_hanging() {
                    return Err(Error::Full(HANGS.to_owned()));
                }
                let stamp_ms = self.stamp_ms();
                let (positions, round) =
                    self.append_quietly(|round| self.stage(group, round, stamp_ms))?;
                if group.iter().map(|piece| piece.body.len()).sum::<usize>() >= LARGE_BYTES {
                    self.writer.unpark();
                }
                let mut staged = Staged {
                    log: self,
                    end: positions.end,
                    items: items(group),
                };
                let gives_up =
                    || may_refuse && storage_watch::hangs() && self.abandon(&positions, &round);
                self.written_unless(positions.end, &round, gives_up)
                    .await
                    .inspect_err(|_| staged.items = 0)
            };
            if let Err(error) = accepted.await {
                self.refused(items(rest), &error);
                return if rest.len() == pieces.len() {
                    Err(error)
                } else {
                    Ok(())
                };
            }
            add(&self.metrics.accepted_items, items(group));
            self.refusal.send_if_modified(|refusal| {
                refusal
                    .take_if(|(last, _)| last.elapsed() > REFUSAL_MEMORY)
                    .is_some()
            });
            let newest_ms = group
                .iter()
                .map(|piece| piece.newest_ms)
                .max()
                .unwrap_or(i64::MIN);
            self.metrics
                .newest_accepted_ms
                .fetch_max(newest_ms, Ordering::Relaxed);
            rest = behind;
        }
        Ok(())
    }

    pub(crate) fn count_accepted(&self, items: u64) {
        add(&self.metrics.accepted_items, items);
        self.account.store(items);
    }

    /// Stores one record for each entry in a copy, and waits until they are in the file. An entry without a piece becomes
    /// an empty record. The items count only when the copy is adopted.
    pub(crate) async fn accept_copied(
        &self,
        entries: &[Option<(u64, Piece)>],
    ) -> Result<(), Error> {
        let mut last = None;
        for entry in entries {
            let (end, round) = match entry {
                Some((stamp_ms, piece)) => {
                    self.append_at(std::slice::from_ref(piece), *stamp_ms)?
                }
                None => self.append_with(|_| self.wal.append(&[&[]], now_ms()))?,
            };
            // After a withdrawal the positions would differ from those of the original.
            if last.is_some_and(|(_, earlier)| !Arc::ptr_eq(&earlier, &round)) {
                return Err(Error::Full("the disk cannot be written".to_owned()));
            }
            last = Some((end, round));
        }
        match last {
            Some((end, round)) => self.written(end, &round).await,
            None => Ok(()),
        }
    }

    /// Returns an error if the pieces would take space of the reserve. That space is for batches that another
    /// destination has taken already.
    pub(crate) fn lack_of_reserve(&self, pieces: &[Piece]) -> Option<Error> {
        let max_bytes = self.wal.max_bytes();
        let segment_bytes = self.wal.options().segment_bytes;
        let reserve_bytes = segment_bytes.max(max_bytes / RESERVE_PART);
        let bytes: u64 = pieces.iter().map(|piece| piece.body.len() as u64).sum();
        if pieces.is_empty() || self.wal.room_bytes() >= bytes + reserve_bytes {
            return None;
        }
        // A log without a backlog takes all that fits: the batch may be larger than the log, or bases fill it.
        let backlog_bytes = self.wal.cursor(self.consumer).unwrap_or_default().lag_bytes;
        if backlog_bytes < segment_bytes / 2 {
            return None;
        }
        let full = alloy_wal::Error::Full {
            limit: Limit::Disk,
            bytes: max_bytes,
        };
        Some(Error::Full(full.to_string()))
    }

    pub(crate) fn set_when_full(&self, when_full: WhenFull) {
        self.is_optional
            .store(when_full == WhenFull::Drop, Ordering::Relaxed);
    }

    /// Returns true if data that the log refuses is dropped, and no source waits for the log.
    pub(crate) fn is_optional(&self) -> bool {
        self.is_optional.load(Ordering::Relaxed)
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.ended.is_cancelled()
    }

    /// Returns true if the disk can be written, and the log has freed space or delivered its backlog since it last refused data.
    pub(crate) fn has_room(&self) -> bool {
        let refused = *lock(&self.at_refusal);
        // A log with little traffic may free no segment for days, and is never empty.
        let is_full = refused.is_some_and(|then| {
            then.released == self.wal.watermarks().released && self.next_to_send(0) < then.written
        });
        !is_full && self.flusher.trouble().is_none()
    }

    /// Counts the refused items. They are lost if nobody offers them again.
    pub(crate) fn refused(&self, items: u64, error: &Error) {
        add(&self.metrics.refused_items, items);
        *lock(&self.at_refusal) = Some(self.wal.watermarks());
        self.refusal.send_if_modified(|refusal| {
            refusal
                .replace((Instant::now(), error.to_string()))
                .is_none()
        });
        // If the log is closed, the component's successor gets the batch.
        if !self.is_closed() {
            let is_lost = self.is_optional() || Attempt::current() == Attempt::Last;
            self.account.turn_away(
                if is_lost { &LOG_FULL_LOST } else { &LOG_FULL },
                items,
                error,
            );
        }
    }

    /// Stages the pieces. Returns the position after the last one, and the round that knows whether
    /// they are withdrawn.
    pub(crate) fn append(&self, pieces: &[Piece]) -> Result<(Position, Arc<Round>), Error> {
        self.append_at(pieces, self.stamp_ms())
    }

    fn append_at(&self, pieces: &[Piece], stamp_ms: u64) -> Result<(Position, Arc<Round>), Error> {
        self.append_with(|round| self.stage(pieces, round, stamp_ms))
    }

    fn append_with(
        &self,
        stage: impl FnOnce(&Arc<Round>) -> alloy_wal::Result<Range<Position>>,
    ) -> Result<(Position, Arc<Round>), Error> {
        let (positions, round) = self.append_quietly(stage)?;
        self.writer.unpark();
        Ok((positions.end, round))
    }

    /// Stages records without waking the log's thread. [`written`](EndpointLog::written) wakes it.
    fn append_quietly(
        &self,
        stage: impl FnOnce(&Arc<Round>) -> alloy_wal::Result<Range<Position>>,
    ) -> Result<(Range<Position>, Arc<Round>), Error> {
        if self.ended.is_cancelled() {
            return Err(Error::Failed(CLOSED.to_owned()));
        }
        let staged = self.flusher.stage(stage);
        match staged
            .inspect_err(|_| self.make_room())
            .map_err(Error::Full)?
        {
            (Ok(positions), round) => Ok((positions, round)),
            (Err(error), _) if error.is_full() => {
                self.make_room();
                // The log's thread may rest, and has to free the segments.
                self.writer.unpark();
                Err(Error::Full(error.to_string()))
            }
            (Err(error), _) => Err(Error::Failed(error.to_string())),
        }
    }

    /// Waits until all records before `end` are in the file. Records that were staged after the
    /// thread's last write are refused, since they are only in memory. Records that the disk did
    /// not take in time are refused too.
    pub(crate) async fn written(&self, end: Position, round: &Round) -> Result<(), Error> {
        self.written_unless(end, round, || false).await
    }

    /// Does the same as [`EndpointLog::written`], and asks `gives_up` again and again while the write is late.
    async fn written_unless(
        &self,
        end: Position,
        round: &Round,
        gives_up: impl Fn() -> bool,
    ) -> Result<(), Error> {
        let written = tokio::select! {
            biased;
            () = round.ended() => Ok(()),
            reached = self.reached(end, |watermarks| watermarks.written) => match reached {
                true => Ok(()),
                false => Err(Error::Failed(FAILED.to_owned())),
            },
            () = self.urge_write(end, gives_up) => Err(Error::Full(HANGS.to_owned())),
            () = self.ended.cancelled() => match self.wal.watermarks().written {
                written if written >= end => Ok(()),
                _ => Err(Error::Failed(CLOSED.to_owned())),
            },
        };
        // This check comes last: after a withdrawal, the positions may belong to other records.
        round
            .refusal(end)
            .map_or(written, |reason| Err(Error::Full(reason)))
    }

    /// Wakes the log's thread, unless the records before `end` are in the file.
    fn wake_writer(&self, end: Position) {
        if self.written_end() < end {
            self.writer.unpark();
        }
    }

    /// Has the staged records written: by the log's thread, or by another one while that waits for a sync.
    /// Returns only if `gives_up` says so.
    async fn urge_write(&self, end: Position, gives_up: impl Fn() -> bool) {
        // The other tasks that are ready stage their records first, so that one write serves all.
        tokio::task::yield_now().await;
        self.wake_writer(end);
        loop {
            tokio::time::sleep(WRITE_PATIENCE).await;
            if gives_up() {
                return;
            }
            let Ok(turn) = self.late_write.clone().try_lock_owned() else {
                continue;
            };
            if self.flusher.is_syncing() {
                let wal = self.wal.clone();
                // The log's thread finds and reports the faults of the disk.
                tokio::task::spawn_blocking(move || drop((wal.write(), turn)));
            }
        }
    }
}

/// Enters items in the account when it is dropped: staged records are written even if their sender stops waiting.
struct Staged<'a> {
    log: &'a EndpointLog,
    end: Position,
    items: u64,
}

impl Drop for Staged<'_> {
    fn drop(&mut self) {
        self.log.account.store(self.items);
        self.log.wake_writer(self.end);
    }
}

/// Returns the number of items in the pieces.
pub(crate) fn items(pieces: &[Piece]) -> u64 {
    pieces.iter().map(|piece| u64::from(piece.items)).sum()
}

/// Number of pieces that go into the next batch: as many as fit, and at least one.
pub(crate) fn first_group(pieces: &[Piece], batch_bytes: usize) -> usize {
    let mut bytes = 0;
    let fits = |piece: &&Piece| {
        bytes += piece.body.len();
        bytes <= batch_bytes
    };
    pieces.iter().take_while(fits).count().max(1)
}
