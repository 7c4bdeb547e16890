//! A read-only view of a log for tools, whether the log is open or not.
//!
//! Invariant: this module calls no method of the storage that writes, and takes no lock. An open
//! log continues to change meanwhile, so different parts of the result may show different moments:
//! the newest segment may grow, and the oldest may be freed.

use std::ops::{ControlFlow, Range};
use std::path::Path;
use std::sync::Arc;

use crate::cursors::{CURSORS, CURSORS_NEW, Contents, NOTES, NOTES_NEW, Saved};
use crate::frame::Kind;
use crate::recovery::{DAMAGED_SUFFIX, NEW_SUFFIX, SPARE_PREFIX, is_blank};
use crate::segment::{Extent, HEADER_BLOCK, Segment, SegmentHeader, file_number};
use crate::segment_reader::{SegmentReader, Step};
use crate::storage::{Storage, file::FileStorage, file::LOCK};
use crate::{Error, Gap, GapReason, Item, Position, Record, Result};

/// The contents of a log's directory, read once when the directory is opened.
pub struct Inspection {
    storage: Arc<dyn Storage>,
    /// The id of the log, if any file contains it.
    pub log_id: Option<u64>,
    /// The result of reading the file of cursors.
    pub cursors: CursorsState,
    /// Everything below this was durable when the cursors were last saved.
    pub durable: Position,
    /// Everything below this was dropped by a limit or released.
    pub dropped_below: Position,
    /// All consumers, as they were last saved or noted.
    pub consumers: Vec<ConsumerEntry>,
    /// All files that have the name of a segment, oldest first.
    pub segments: Vec<SegmentEntry>,
    /// The names and sizes of the prepared segments, in bytes.
    pub spares: Vec<(String, u64)>,
    /// Files that do not belong to the log, or that remain from an unreadable or incomplete
    /// segment.
    pub others: Vec<String>,
}

impl std::fmt::Debug for Inspection {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Inspection")
            .field("log_id", &self.log_id)
            .field("cursors", &self.cursors)
            .field("durable", &self.durable)
            .field("consumers", &self.consumers)
            .field("segments", &self.segments)
            .finish_non_exhaustive()
    }
}

/// The result of reading the file of cursors.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CursorsState {
    /// The file was read.
    Saved,
    /// There is no file: the log is new, or all consumers are lost.
    Missing,
    /// There is a file, but no part of it is intact.
    Damaged,
}

/// A consumer as it was last saved or noted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerEntry {
    /// The consumer's name.
    pub name: String,
    /// Every record below this is acknowledged.
    pub acknowledged: Position,
    /// The acknowledged ranges after `acknowledged`.
    pub ahead: Vec<Range<Position>>,
    /// The number of records that the consumer has lost to a limit.
    pub dropped: u64,
}

/// A segment as its header describes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SegmentEntry {
    /// The name of the segment's file.
    pub name: String,
    /// The segment number in the file name.
    pub number: u64,
    /// The length of the file in bytes.
    pub file_bytes: u64,
    /// The first position of the segment; 0 if the header is not readable.
    pub begins: Position,
    /// The first position of the next readable segment; `None` if there is no next one.
    pub ends: Option<Position>,
    /// The stamp of the first record.
    pub created_ms: u64,
    /// The state of the segment.
    pub state: SegmentState,
}

/// The state of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum SegmentState {
    /// The segment belongs to the log.
    Good,
    /// A newer segment holds the same records; opening the log removes this one.
    Superseded,
    /// The header of the segment is not readable. Opening the log restores it, or sets the file aside.
    Unreadable,
    /// The file has only zeros, as after a crash before its header was written.
    Empty,
    /// The segment belongs to another log.
    Foreign,
    /// A newer version of this crate wrote the segment.
    Newer,
}

/// The result of reading a whole segment.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SegmentReport {
    /// The positions from the beginning of the segment to its end.
    pub positions: Range<Position>,
    /// The number of intact records.
    pub records: u64,
    /// The payload of the intact records in bytes.
    pub payload_bytes: u64,
    /// The bytes of all frames, including damaged ones.
    pub frame_bytes: u64,
    /// The positions that are not readable.
    pub damaged: Vec<Range<Position>>,
    /// The stamps of the first and the last intact record.
    pub stamps_ms: Option<[u64; 2]>,
    /// True if the log freed the segment while it was being read. Missing records are then not
    /// damage.
    pub freed: bool,
}

impl Inspection {
    /// Reads the contents of a directory.
    ///
    /// # Errors
    /// [`Error::Io`]. A problem with a single file is not an error; the entry of the file shows it.
    /// The only exception is a file of cursors from a newer version.
    pub fn open(directory: impl AsRef<Path>) -> Result<Inspection> {
        Inspection::on(Arc::new(FileStorage::open_read_only(directory)?))
    }

    /// Reads the contents of a storage that the caller provides.
    ///
    /// # Errors
    /// The errors of [`Inspection::open`].
    pub fn on(storage: Arc<dyn Storage>) -> Result<Inspection> {
        let names = storage
            .list()
            .map_err(|error| Error::io("list", storage.location(), error))?;
        let contents = Contents::read(&*storage, &names, CURSORS)?;
        let cursors = match &contents {
            None => CursorsState::Missing,
            Some(Contents { newest: None, .. }) => CursorsState::Damaged,
            Some(_) => CursorsState::Saved,
        };
        let saved = contents.and_then(|contents| contents.newest);
        let log_id = saved.as_ref().map(|(saved, _)| saved.log_id);
        let mut saved = saved.map_or_else(Saved::default, |(saved, _)| saved);
        if let Ok(Some(Contents {
            newest: Some((notes, _)),
            ..
        })) = Contents::read(&*storage, &names, NOTES)
        {
            saved.add_notes(&notes, Position::MAX);
        }
        let consumers = saved.consumers.into_iter().map(|state| ConsumerEntry {
            name: state.name,
            acknowledged: state.acknowledged,
            ahead: state
                .ahead
                .into_iter()
                .map(|(start, end)| start..end)
                .collect(),
            dropped: state.dropped,
        });
        let mut inspection = Inspection {
            log_id,
            cursors,
            durable: saved.hint.durable,
            dropped_below: saved.dropped_below,
            consumers: consumers.collect(),
            segments: Vec::new(),
            spares: Vec::new(),
            others: Vec::new(),
            storage,
        };
        inspection.look_at_files(names)?;
        Ok(inspection)
    }

    fn look_at_files(&mut self, mut names: Vec<String>) -> Result<()> {
        names.sort_unstable();
        for name in names {
            if let Some(number) = file_number(&name) {
                self.segments.extend(self.entry(name, number)?);
            } else if name.starts_with(SPARE_PREFIX) {
                let bytes = self.storage.open(&name).and_then(|file| file.bytes());
                self.spares.push((name, bytes.unwrap_or(0)));
            } else if ![LOCK, CURSORS, CURSORS_NEW, NOTES, NOTES_NEW].contains(&name.as_str())
                || name.ends_with(DAMAGED_SUFFIX)
                || name.ends_with(NEW_SUFFIX)
            {
                self.others.push(name);
            }
        }
        let good = |entry: &&SegmentEntry| entry.state == SegmentState::Good;
        if self.log_id.is_none() {
            let first = self.segments.iter().find(good);
            let header = first
                .map(|entry| self.header(&entry.name))
                .transpose()?
                .flatten();
            self.log_id = header.map(|header| header.log_id);
        }
        let mut limit = None;
        for entry in self
            .segments
            .iter_mut()
            .rev()
            .filter(|entry| entry.state == SegmentState::Good)
        {
            if limit.is_some_and(|limit| entry.begins >= limit) {
                entry.state = SegmentState::Superseded;
                continue;
            }
            entry.ends = limit;
            limit = Some(entry.begins);
        }
        Ok(())
    }

    /// Returns the entry of a segment, from its header. Returns `None` if the file was removed
    /// meanwhile.
    fn entry(&self, name: String, number: u64) -> Result<Option<SegmentEntry>> {
        let gone = |error: &Error| matches!(error, Error::Io { source, .. } if source.kind() == std::io::ErrorKind::NotFound);
        let file_bytes = match self.storage.open(&name).and_then(|file| file.bytes()) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(Error::io("measure", name, error)),
        };
        let unreadable = |state| SegmentEntry {
            name: name.clone(),
            number,
            file_bytes,
            begins: 0,
            ends: None,
            created_ms: 0,
            state,
        };
        Ok(Some(match self.header(&name) {
            Err(Error::NewerVersion { .. }) => unreadable(SegmentState::Newer),
            Err(error) if gone(&error) => return Ok(None),
            Err(error) => return Err(error),
            Ok(None) if is_blank(&*self.storage, &name)? => unreadable(SegmentState::Empty),
            Ok(None) => unreadable(SegmentState::Unreadable),
            Ok(Some(header)) => {
                let foreign = self.log_id.is_some_and(|id| id != header.log_id);
                let state = match (foreign, header.number == number) {
                    (true, _) => SegmentState::Foreign,
                    (false, true) => SegmentState::Good,
                    // A recycled file under its new name, whose own header is missing.
                    (false, false) => SegmentState::Unreadable,
                };
                SegmentEntry {
                    begins: header.base,
                    created_ms: header.created_ms,
                    ..unreadable(state)
                }
            }
        }))
    }

    fn header_block(&self, name: &str) -> Result<Vec<u8>> {
        let mut block = vec![0; HEADER_BLOCK as usize];
        let read = self
            .storage
            .open(name)
            .and_then(|file| file.read_at(&mut block, 0));
        let count = read.map_err(|error| Error::io("read", name, error))?;
        block.truncate(count);
        Ok(block)
    }

    fn header(&self, name: &str) -> Result<Option<SegmentHeader>> {
        SegmentHeader::decode(&self.header_block(name)?, name)
    }

    /// Reads a segment from beginning to end, checks every frame, and passes each record and each
    /// gap to `visit` until it breaks. After the last intact frame of the newest segment follows
    /// its unused part, which may contain a write torn by a crash: that is not damage.
    ///
    /// # Errors
    /// [`Error::Io`], also if the device cannot read: that does not count as damage.
    pub fn read(
        &self,
        entry: &SegmentEntry,
        visit: &mut dyn FnMut(Item) -> ControlFlow<()>,
    ) -> Result<SegmentReport> {
        let mut report = SegmentReport {
            positions: entry.begins..entry.begins,
            ..SegmentReport::default()
        };
        let file = self
            .storage
            .open(&entry.name)
            .map_err(|error| Error::io("open", &entry.name, error))?;
        let Some(header) = self
            .header(&entry.name)?
            .filter(|header| header.number == entry.number)
        else {
            report.freed = entry.state == SegmentState::Good;
            return Ok(report);
        };
        let limit = entry.ends.unwrap_or(Position::MAX);
        let bytes = file
            .bytes()
            .map_err(|error| Error::io("measure", &entry.name, error))?;
        let segment = Segment::new(header, file, bytes, Extent { end: limit, bytes });
        let mut reader = SegmentReader::new(&segment, segment.find(header.base), bytes, false);
        loop {
            let (item, end) = match reader.step()? {
                Step::Frame(_, header) if header.kind == Kind::Mark => continue,
                Step::Frame(offset, header) => {
                    let (position, stamp_ms) =
                        (reader.position(&header), segment.stamp(header.delta_ms));
                    if position >= limit {
                        break;
                    }
                    report.records += 1;
                    report.payload_bytes += header.length as u64;
                    let first = report.stamps_ms.map_or(stamp_ms, |[first, _]| first);
                    report.stamps_ms = Some([first, stamp_ms]);
                    report.frame_bytes = offset + header.frame_bytes() as u64 - HEADER_BLOCK;
                    let payload = reader.payload(offset, &header);
                    (
                        Item::Record(Record {
                            position,
                            stamp_ms,
                            payload,
                        }),
                        position + 1,
                    )
                }
                Step::Damage(positions) => {
                    let positions = positions.start..positions.end.min(limit);
                    report.damaged.push(positions.clone());
                    let end = positions.end;
                    (
                        Item::Gap(Gap {
                            positions,
                            reason: GapReason::Damaged,
                        }),
                        end,
                    )
                }
                Step::End => break,
            };
            report.positions.end = end;
            if visit(item).is_break() {
                return Ok(report);
            }
        }
        if let Some(limit) = entry.ends.filter(|&limit| report.positions.end < limit) {
            let positions = report.positions.end..limit;
            report.damaged.push(positions.clone());
            report.positions.end = limit;
            let _ = visit(Item::Gap(Gap {
                positions,
                reason: GapReason::Damaged,
            }));
        }
        if !report.damaged.is_empty() {
            // The file may have become another segment while it was being read.
            let now = self.header(&entry.name).ok().flatten();
            report.freed = now.is_none_or(|now| now.salt != header.salt);
        }
        Ok(report)
    }
}
