//! The log of a component that keeps data for a while before it passes it on, such as traces until they are decided.
//!
//! Records are released in their order: one that is still needed keeps those behind it. After a restart the component
//! reads all of them again.

use std::any::Any;
use std::collections::VecDeque;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use alloy_wal::{Item, Position};
use anyhow::Context as _;
use bytes::Bytes;

use super::endpoint_log::{EndpointLog, Segments, first_group};
use super::flusher::Round;
use super::open_logs;
use crate::{Error, LogLimits, Piece};
use alloy_formats::telemetry::Page;

/// The longest time that an orderly end waits for the disk.
const CLOSE_PATIENCE: Duration = Duration::from_secs(1);

/// A log of records that a component reads only after a restart.
pub struct Journal {
    endpoint_log: Arc<EndpointLog>,
    /// The records that are not released: the position after each, and whether it is still needed.
    kept: Mutex<VecDeque<(Position, Weak<dyn Any + Send + Sync>)>>,
}

/// Records that are on their way to the disk.
pub struct Staged {
    /// The position after the last record.
    pub end: Position,
    /// The records are kept as long as a clone of this exists.
    pub hold: Arc<dyn Any + Send + Sync>,
    round: Arc<Round>,
}

/// A record that was found in the log.
pub struct StoredRecord {
    /// The content. The field `lane` tells its kind, as the component has set it.
    pub piece: Piece,
    /// The position after the record.
    pub end: Position,
    /// The record is kept as long as a clone of this exists.
    pub hold: Arc<dyn Any + Send + Sync>,
}

impl Journal {
    /// The largest size of a piece, in bytes. A record has to fit into half a segment of 16 MiB.
    pub const PIECE_BYTES_MAX: usize = (8 << 20) - 1024;

    /// Opens or creates the log in a directory, and passes the records that were not released to `found`, in their
    /// order. `name` is the name in messages.
    pub fn open(
        directory: &Path,
        name: &str,
        mut found: impl FnMut(StoredRecord),
    ) -> anyhow::Result<Self> {
        let endpoint_log = Arc::new(EndpointLog::open(
            directory,
            name,
            &LogLimits::default(),
            None,
            Segments::Plain,
        )?);
        super::open_logs::note(directory, Arc::downgrade(&endpoint_log));
        open_logs::note(directory, Arc::downgrade(&endpoint_log));
        let journal = Journal {
            endpoint_log,
            kept: Mutex::default(),
        };
        let mut position = journal.endpoint_log.next_to_send(0);
        loop {
            let of = || format!("cannot read the WAL {}", directory.display());
            let items = journal.endpoint_log.read_now(position).with_context(of)?;
            let Some(last) = items.last() else {
                return Ok(journal);
            };
            position = last.next();
            for item in items {
                let end = item.next();
                match item {
                    Item::Record(record) => match Piece::decode(&record.payload) {
                        Some((piece, _)) => {
                            // A slice would keep the whole segment of the log in memory.
                            let piece = Piece {
                                body: Bytes::copy_from_slice(&piece.body),
                                ..piece
                            };
                            found(StoredRecord {
                                piece,
                                end,
                                hold: journal.keep(end),
                            });
                        }
                        None => journal.endpoint_log.undecodable(
                            record.position,
                            1,
                            "a record was written by another version; dropped",
                        ),
                    },
                    Item::Gap(gap) => journal.endpoint_log.lost(gap),
                }
            }
        }
    }

    /// Reads some of the records that [`Journal::open`] has found again, from the one with this `end` on, and may wait for
    /// the disk. The result has the `end` of each. A record that can no longer be read has no piece.
    pub fn read_again(&self, end: Position) -> anyhow::Result<Vec<(Position, Option<Piece>)>> {
        let mut pieces = Vec::new();
        for item in self.endpoint_log.read_now(end - 1)? {
            let piece = match &item {
                Item::Record(record) => Piece::decode(&record.payload).map(|(piece, _)| Piece {
                    body: Bytes::copy_from_slice(&piece.body),
                    ..piece
                }),
                Item::Gap(_) => None,
            };
            pieces.push((item.next(), piece));
        }
        Ok(pieces)
    }

    /// Puts the pieces into the log without waiting for the disk. They are not safe before [`Journal::written`]
    /// returns. After an error, none of them is needed.
    pub fn stage(&self, pieces: &[Piece]) -> Result<Staged, Error> {
        // Locked until the records are in the list: the list has the order of the log.
        let mut kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
        let hold: Arc<dyn Any + Send + Sync> = Arc::new(());
        let mut rest = pieces;
        loop {
            let (group, behind) =
                rest.split_at(first_group(rest, Journal::PIECE_BYTES_MAX).min(rest.len()));
            let (end, round) = self.endpoint_log.append(group)?;
            // Positions of records that the disk did not take are used again.
            while kept
                .back()
                .is_some_and(|(last, _)| *last > end - group.len() as u64)
            {
                kept.pop_back();
            }
            kept.push_back((end, Arc::downgrade(&hold)));
            rest = behind;
            if rest.is_empty() {
                return Ok(Staged { end, hold, round });
            }
        }
    }

    /// Waits until the records are in the log's file. After an error they are not in the log.
    pub async fn written(&self, staged: &Staged) -> Result<(), Error> {
        self.endpoint_log.written(staged.end, &staged.round).await
    }

    /// Releases the first records, up to the first one that is still needed.
    pub fn release(&self) {
        let mut kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
        let mut end = None;
        while let Some((next, hold)) = kept.front()
            && hold.strong_count() == 0
            && *next <= self.endpoint_log.written_end()
        {
            end = Some(*next);
            kept.pop_front();
        }
        if let Some(end) = end {
            self.endpoint_log.acknowledge_all(0..end);
        }
    }

    fn keep(&self, end: Position) -> Arc<dyn Any + Send + Sync> {
        let hold: Arc<dyn Any + Send + Sync> = Arc::new(());
        let mut kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
        kept.push_back((end, Arc::downgrade(&hold)));
        hold
    }

    /// Waits until everything that was written before the call is synced to the device.
    pub async fn durable(&self) {
        self.endpoint_log.durable().await;
    }

    /// Releases what is no longer needed, and ends the work on the log. It can be opened again afterwards.
    pub async fn close(&self) {
        let last = self
            .kept
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .back()
            .map(|(end, _)| *end);
        if let Some(last) = last.and_then(|end| end.checked_sub(1)) {
            // The last records may still be on their way to the disk.
            let _ =
                tokio::time::timeout(CLOSE_PATIENCE, self.endpoint_log.written_behind(last)).await;
        }
        self.release();
        self.endpoint_log.close().await;
    }

    /// Returns the reason why the log cannot be written, or `None` if it can.
    pub fn trouble(&self) -> Option<String> {
        self.endpoint_log.disk_trouble().borrow().clone()
    }

    /// Writes the metrics of the log.
    pub fn collect(&self, page: &mut Page) {
        self.endpoint_log
            .collect(self.endpoint_log.state(), page, &[]);
    }
}
