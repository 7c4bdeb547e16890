//! [`Logs`]: the logs of an [`Outbox`](super::Outbox), and the actions that read or change them.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use alloy_wal::{Item, Position, Read, Start};
use bytes::Bytes;

use super::folder::{LogFolder, Place};
use super::record::{Header, Kind};
use crate::dispatch::dispatcher::{Copied, CopyName, CopySize, LogName, OpenLog, RecordHead};

/// The name of the consumer that stands for the destination.
const CONSUMER: &str = "destination";

/// The open logs of a folder.
pub(super) struct Logs {
    pub(super) folder: Box<dyn LogFolder>,
    open: BTreeMap<Place, OpenLog>,
    /// The copies whose adoption has failed, as on a full disk. It is tried again, unless their owners return.
    pub(super) unadopted: Vec<CopyName>,
}

impl Logs {
    pub(super) fn new(folder: Box<dyn LogFolder>) -> Self {
        Logs {
            folder,
            open: BTreeMap::new(),
            unadopted: Vec::new(),
        }
    }

    pub(super) fn find(&self, place: Place) -> Option<&OpenLog> {
        self.open.get(&place)
    }

    /// Returns a log for which the dispatcher has an action.
    pub(super) fn sent(&self, name: LogName) -> &OpenLog {
        self.find(name.into())
            .expect("a log is open until the dispatcher has it removed")
    }

    pub(super) fn open(&mut self, place: Place) -> io::Result<OpenLog> {
        if let Some(log) = self.open.get(&place) {
            return Ok(log.clone());
        }
        let wal = self.folder.open(place)?;
        let consumer = wal
            .consumer(CONSUMER, Start::Oldest)
            .map_err(io::Error::other)?;
        let log = OpenLog { wal, consumer };
        self.open.insert(place, log.clone());
        Ok(log)
    }

    pub(super) fn store(
        &mut self,
        copy: CopyName,
        records: &[Copied],
        delivered: Vec<Range<Position>>,
        now_ms: u64,
    ) -> io::Result<CopySize> {
        let log = self.open(Place::Copy(copy))?;
        for record in records {
            let appended = match record {
                Copied::Record { stamp_ms, bytes } => log.wal.append(&[bytes], *stamp_ms),
                Copied::LeftOut | Copied::Gone => log.wal.append(&[&[]], now_ms),
            };
            appended.map_err(io::Error::other)?;
        }
        log.wal.write().map_err(io::Error::other)?;
        acknowledge_all(&log, delivered);
        Ok(log.size())
    }

    pub(super) fn adopt(&mut self, copy: CopyName) -> Option<OpenLog> {
        self.try_adopt(copy)
            .inspect_err(|_| self.unadopted.push(copy))
            .ok()
    }

    fn try_adopt(&mut self, copy: CopyName) -> io::Result<OpenLog> {
        if self.folder.list()?.contains(&Place::Adopted(copy)) {
            return self.open(Place::Adopted(copy));
        }
        let log = self.open(Place::Copy(copy))?;
        self.open.remove(&Place::Copy(copy));
        log.wal.sync().map_err(io::Error::other)?;
        log.wal.save_cursors().map_err(io::Error::other)?;
        drop(log);
        self.folder.adopt(copy)?;
        self.open(Place::Adopted(copy))
    }

    pub(super) fn remove(&mut self, place: Place) -> io::Result<()> {
        self.open.remove(&place);
        self.folder.remove(place)
    }

    /// Deletes a copy whose adoption has failed before or after its renaming.
    pub(super) fn remove_unadopted(&mut self, copy: CopyName) {
        // It is in one of these places. The next start finds a log that could not be deleted.
        _ = self.remove(Place::Copy(copy));
        _ = self.remove(Place::Adopted(copy));
    }

    /// Frees the delivered records of the logs of other members.
    pub(super) fn free(&self) {
        for (_, log) in self.open.iter().filter(|(place, _)| **place != Place::Own) {
            // A disk that fails is reported by the own log, and the next call tries again.
            let _ = log.wal.release(0);
        }
    }
}

pub(super) fn acknowledge(log: &OpenLog, positions: Range<Position>) {
    log.wal
        .acknowledge(log.consumer, positions)
        .expect("the positions are written, and within the window");
}

/// Acknowledges records that another member has delivered. Those beyond the window are sent a second time.
pub(super) fn acknowledge_all(log: &OpenLog, ranges: Vec<Range<Position>>) {
    for range in ranges {
        let _ = log.wal.acknowledge(log.consumer, range);
    }
    let _ = log.wal.note_cursors();
}

/// Returns the heads of some records, and the position after them.
pub(super) fn read_heads(
    log: &OpenLog,
    from: Position,
) -> alloy_wal::Result<(Vec<RecordHead>, Position)> {
    let mut heads = Vec::new();
    let mut next = from;
    for item in log.wal.read(from, Read::default())? {
        next = item.next();
        if let Item::Record(record) = item {
            heads.extend(Header::decode(&record.payload).map(|(header, _)| header.head(&record)));
        }
    }
    Ok((heads, next))
}

/// Returns an entry for each of the next positions. The result is empty if the disk cannot be read.
pub(super) fn read_copied(log: &OpenLog, from: Position) -> Vec<Copied> {
    let mut copied = Vec::new();
    for item in log.wal.read(from, Read::default()).unwrap_or_default() {
        let Item::Record(record) = item else {
            Copied::fill_gap(&mut copied, item.next() - from);
            break;
        };
        // No other member sends such a record, but a leaving member hands over its position.
        let is_replayed = Header::decode(&record.payload)
            .is_some_and(|(header, _)| header.kind == Kind::Replayed);
        copied.push(
            match log.is_delivered(record.position) || record.payload.is_empty() {
                true => Copied::Gone,
                false => Copied::Record {
                    stamp_ms: record.stamp_ms,
                    bytes: if is_replayed {
                        Bytes::new()
                    } else {
                        record.payload
                    },
                },
            },
        );
    }
    copied
}
