//! Opens the files of a directory as an ordered list of segments: removes a torn tail, skips
//! damaged records, and reports both.
//!
//! Only records after the last known durable position are read, so the time to open a log depends
//! on this tail and not on the whole log. Three rules:
//! - A segment begins at the position in its header; records of an older segment from there on are
//!   superseded. (After a failed sync the log writes the affected records again, into a new
//!   segment.)
//! - From the durable position on, an incomplete batch is erased, so that a batch is kept as a
//!   whole or not at all.
//! - The surviving records are synced, and nothing is appended to their segment: the next write
//!   opens a new one.
//!
//! The extent of the log does not depend on which segments are left. It begins at the lowest
//! cursor, and ends no earlier than any file says that it was durable. Each position in between
//! that no segment holds is damaged ([`missing`]).

mod headers;

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

pub(crate) use self::headers::is_blank;
use crate::consumer::Consumers;
use crate::cursors::{Contents, CursorFile, Found, Hint, NOTES, Saved};
use crate::frame::{ALIGNMENT, FRAME_HEADER, Kind};
use crate::segment::{Extent, HEADER_BLOCK, IndexEntry, Segment, SegmentHeader, file_number};
use crate::segment_reader::{SegmentReader, Step};
use crate::storage::{SegmentFile, Storage};
use crate::{Error, Options, Position, Result};

/// The prefix of the file names of prepared segments.
pub(crate) const SPARE_PREFIX: &str = "spare-";
/// The suffix of the file name of a segment that is not complete yet.
pub(crate) const NEW_SUFFIX: &str = ".new";
/// The name of a segment's file until it has its header.
pub(crate) const SEGMENT_NEW: &str = "segment.new";
/// The suffix that the file name of an unreadable segment gets, so that a human can examine the
/// file.
pub(crate) const DAMAGED_SUFFIX: &str = ".damaged";

/// The number of bytes written at once when the tail is written again.
const REPEAT_BYTES: usize = 1 << 20;

/// The report of opening a log. Every value that differs from the default is worth a line in the
/// program's log.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Recovery {
    /// The positions that the log holds, including gaps.
    pub positions: Range<Position>,
    /// The number of segments.
    pub segments: u64,
    /// The bytes of segments that were read to find the end.
    pub scanned_bytes: u64,
    /// The missing positions that were once durable, or that lie before a surviving record, in
    /// order. Damage inside of older segments is found only when they are read.
    pub damaged: Vec<Range<Position>>,
    /// The number of records that were removed because their batch was incomplete. They were never
    /// durable: a crash interrupted their write.
    pub cut_records: u64,
    /// The segments whose header was unreadable, and was restored from another file.
    pub restored_segments: Vec<String>,
    /// The segments whose header was unreadable and could not be restored. They are kept under a
    /// name that ends in `.damaged` until somebody removes them.
    pub unreadable_segments: Vec<String>,
    /// True if `CURSORS` was unreadable, or missing although there were segments. All consumers are
    /// then lost, and consumers created from now on start at the oldest record, even if they ask
    /// for the newest.
    pub cursors_lost: bool,
    /// Files that do not belong to the log. They are not changed.
    pub foreign_files: Vec<String>,
}

/// A prepared segment file.
pub(crate) struct Spare {
    pub(crate) name: String,
    pub(crate) file: Box<dyn SegmentFile>,
}

/// Everything that a log needs to continue after recovery.
pub(crate) struct Recovered {
    pub(crate) log_id: u64,
    pub(crate) segments: VecDeque<Segment>,
    /// The end of the log, all of which is durable.
    pub(crate) end: Hint,
    pub(crate) next_number: u64,
    pub(crate) spares: Vec<Spare>,
    pub(crate) consumers: Consumers,
    pub(crate) cursor_file: CursorFile,
    pub(crate) notes: Option<CursorFile>,
    pub(crate) dropped_below: Position,
    pub(crate) report: Recovery,
}

/// A frame found in the tail.
struct Seen {
    position: Position,
    offset: u64,
    end: u64,
    kind: Kind,
}

/// The result of reading one segment of the tail.
#[derive(Default)]
struct Tail {
    frames: Vec<Seen>,
    durable: Position,
}

pub(crate) fn recover(shared: &Arc<dyn Storage>, options: &Options) -> Result<Recovered> {
    let storage = &**shared;
    let mut report = Recovery::default();
    let names = storage
        .list()
        .map_err(|error| Error::io("list", storage.location(), error))?;
    let (saved, cursor_file) = match CursorFile::find(storage, &names)? {
        Found::Saved(saved, file) => (Some(*saved), Some(file)),
        Found::Damaged => {
            report.cursors_lost = true;
            (None, None)
        }
        Found::Missing => (None, None),
    };
    let last_notes = Contents::read(storage, &names, NOTES)?;
    let noted = last_notes.as_ref().and_then(|notes| notes.newest.clone());
    let noted = noted.map(|(noted, _)| noted);

    let mut log_id = saved.as_ref().map(|saved| saved.log_id);
    let candidates = headers::read_headers(storage, &names, &mut log_id)?;
    report.cursors_lost |= saved.is_none() && (!candidates.is_empty() || noted.is_some());
    let log_id = log_id.or(noted.as_ref().map(|noted| noted.log_id));
    let log_id = log_id.unwrap_or_else(|| storage.salt());
    let noted = noted.filter(|noted| noted.log_id == log_id);
    let mut saved = Saved {
        log_id,
        ..saved.unwrap_or_default()
    };
    let known = Known::of(&names, &saved, noted.as_ref());

    headers::tidy(storage, &names, &mut report)?;
    let mut segments =
        headers::open_segments(shared, &names, &candidates, known.summaries, &mut report)?;
    let claims = segments.iter().map(|segment| segment.header.durable);
    let durable = claims.fold(known.durable, Position::max);
    let next = repair_tail(storage, &mut segments, saved.hint, durable, &mut report)?;
    let spares = find_spares(storage, &names, options)?;

    // Everything below `next` is durable now, and no position from `next` on has been assigned.
    let has_new_notes = noted.is_some_and(|noted| saved.add_notes(&noted, next));
    let consumers = Consumers::restore(saved.consumers.clone());
    let first_stored = segments.front().map_or(next, Segment::base);
    // The notes alone may be from long before the last release.
    let released = saved.released.filter(|_| !report.cursors_lost);
    let first_needed = consumers.lowest().or(released);
    let begin = first_needed.map_or(first_stored, |needed| needed.min(first_stored));
    report.positions = begin..next;
    report.segments = segments.len() as u64;
    report.damaged.extend(missing(&segments, begin..next));
    report.damaged.sort_by_key(|range| range.start);

    saved.released = Some(begin);
    saved.newest = segments.back().map(|last| last.header.summary());
    // IMPORTANT: the evidence for this end may be gone at the next opening, such as the header of a
    // segment that was trimmed. The log would then cut records, and use their positions again.
    let has_new_end = next > saved.hint.durable;
    saved.hint = end_hint(&segments, next, known.next_number - 1);
    let cursor_file = match cursor_file {
        Some(mut file) => {
            if has_new_notes || has_new_end {
                file.save(storage, saved.clone())?;
            }
            file
        }
        None => CursorFile::create(storage, saved.clone())?,
    };
    let notes = CursorFile::begin_notes(storage, last_notes, &saved)?;
    Ok(Recovered {
        log_id,
        segments,
        end: saved.hint,
        next_number: known.next_number,
        spares,
        consumers,
        cursor_file,
        notes,
        dropped_below: saved.dropped_below,
        report,
    })
}

/// The facts about the segments that the cursors, the notes and the names of the files give.
struct Known {
    /// Every record below this was durable.
    durable: Position,
    /// The headers of the segments that were the newest when the cursors were saved and noted.
    summaries: Vec<SegmentHeader>,
    /// A number above all known ones, so that no hint, summary or damaged file is mistaken for a
    /// new segment.
    next_number: u64,
}

impl Known {
    fn of(names: &[String], saved: &Saved, noted: Option<&Saved>) -> Known {
        // Only saved cursors are never ahead of the durable log.
        let mut durable = Consumers::restore(saved.consumers.clone()).acknowledged_end();
        let mut summaries = Vec::new();
        let mut numbers: Vec<u64> = names
            .iter()
            .filter_map(|name| file_number(name.trim_end_matches(DAMAGED_SUFFIX)))
            .collect();
        for cursors in [Some(saved), noted].into_iter().flatten() {
            durable = durable.max(cursors.hint.durable);
            numbers.push(cursors.hint.segment);
            summaries.extend(cursors.newest.and_then(|newest| newest.header()));
        }
        numbers.extend(summaries.iter().map(|header| header.number));
        Known {
            durable,
            summaries,
            next_number: numbers.into_iter().max().unwrap_or(0) + 1,
        }
    }
}

/// Returns the place at which the next recovery begins to scan. If no segment ends there, the hint
/// has no offset, and only keeps the numbers up to `last_number` from being used again.
fn end_hint(segments: &VecDeque<Segment>, next: Position, last_number: u64) -> Hint {
    let last = segments.back().filter(|last| last.extent().end == next);
    Hint {
        durable: next,
        segment: last.map_or(last_number, |last| last.header.number),
        offset: last.map_or(0, |last| last.extent().bytes),
    }
}

/// Returns the positions of the log that lie before, between or after its segments.
fn missing(segments: &VecDeque<Segment>, positions: Range<Position>) -> Vec<Range<Position>> {
    let mut missing = Vec::new();
    let mut end = positions.start;
    for segment in segments {
        missing.push(end..segment.base());
        end = segment.extent().end;
    }
    missing.push(end..positions.end);
    missing.retain(|range| !range.is_empty());
    missing
}

/// Reads from the last durable position to the end, repairs the damage, and returns the end of the
/// log.
fn repair_tail(
    storage: &dyn Storage,
    segments: &mut VecDeque<Segment>,
    hint: Hint,
    mut durable: Position,
    report: &mut Recovery,
) -> Result<Position> {
    // Read each segment that may hold records that are not known to be durable, and always the last
    // one.
    let first = segments
        .partition_point(|segment| segment.extent().end <= durable)
        .min(segments.len().saturating_sub(1));
    let mut tails = Vec::new();
    for segment in segments.iter().skip(first) {
        let start = hinted(segment, hint).unwrap_or_else(|| segment.find(segment.base()));
        let tail = walk(segment, start)?;
        report.scanned_bytes += segment.file_bytes().saturating_sub(start.offset);
        durable = durable.max(tail.durable);
        tails.push((start, tail));
    }
    for (segment, (start, tail)) in segments.iter().skip(first).zip(tails) {
        settle(segment, start, &tail, durable, report)?;
    }
    trim(storage, segments, first, durable)?;
    let end = segments.back().map_or(0, |last| last.extent().end);
    Ok(end.max(durable))
}

/// Returns the end of the durable records according to the hint, if the hint refers to this segment
/// and is plausible.
fn hinted(segment: &Segment, hint: Hint) -> Option<IndexEntry> {
    // A hint at the beginning of a segment saves nothing, and may be from a lost one of that number.
    let right = segment.header.number == hint.segment
        && (segment.base() + 1..=segment.extent().end).contains(&hint.durable)
        && (HEADER_BLOCK..=segment.file_bytes()).contains(&hint.offset)
        && hint.offset.is_multiple_of(ALIGNMENT as u64);
    let entry = IndexEntry {
        position: hint.durable,
        offset: hint.offset,
        stamp_ms: segment.header.created_ms,
    };
    right.then_some(entry)
}

/// Erases torn batches, makes the remaining records durable, and sets the end of the segment.
fn settle(
    segment: &Segment,
    start: IndexEntry,
    tail: &Tail,
    durable: Position,
    report: &mut Recovery,
) -> Result<()> {
    let erased = erase_torn(segment, tail, durable)?;
    report.cut_records += erased.len() as u64;
    let (mut end, mut bytes) = (start.position, start.offset);
    for kept in tail
        .frames
        .iter()
        .filter(|seen| !erased.contains(&seen.offset))
    {
        if kept.position > end {
            segment.count_damage(&(end..kept.position));
            report.damaged.push(end..kept.position);
        }
        (end, bytes) = (kept.position + 1, kept.end);
    }
    segment.set_extent(Extent { end, bytes });
    let fresh = tail.frames.iter().find(|seen| seen.position >= durable);
    let fresh_offset = fresh.map_or(bytes, |seen| seen.offset.min(bytes));
    // The header of a segment without durable records is as uncertain as they are.
    let has_durable = segment.base() < durable;
    let uncertain = if has_durable { fresh_offset } else { 0 };
    make_durable(segment, uncertain..bytes)
}

/// Removes segments without records from the end of the log, and frees the unused part of the last
/// one that was read. A single remaining segment stays, because its header holds the beginning of
/// the log. A segment that ends before `durable` stays whole, because its rest has damaged records.
fn trim(
    storage: &dyn Storage,
    segments: &mut VecDeque<Segment>,
    first: usize,
    durable: Position,
) -> Result<()> {
    let is_complete = |last: &&Segment| last.extent().end >= durable;
    while segments.len() > 1
        && segments
            .back()
            .filter(is_complete)
            .is_some_and(|last| last.extent().end == last.base())
    {
        let Some(empty) = segments.pop_back() else {
            break;
        };
        storage
            .remove(&empty.name)
            .map_err(|error| Error::io("remove", &empty.name, error))?;
    }
    let walked = segments.len() > first;
    if let Some(last) = segments
        .back()
        .filter(is_complete)
        .filter(|last| walked && last.file_bytes() > last.extent().bytes)
    {
        last.shorten()?;
    }
    storage
        .sync_directory()
        .map_err(|error| Error::io("sync", storage.location(), error))
}

/// Syncs a segment of the tail. Records that are not known to be durable are written again first.
/// If the last process died after a failed sync, the operating system counts their bytes as clean,
/// and a sync alone would return `Ok` without writing them.
fn make_durable(segment: &Segment, range: Range<u64>) -> Result<()> {
    let mut buffer = vec![0; (range.end - range.start).min(REPEAT_BYTES as u64) as usize];
    let mut offset = range.start;
    while offset < range.end {
        let wanted = (range.end - offset).min(REPEAT_BYTES as u64) as usize;
        let read = segment.file.read_at(&mut buffer[..wanted], offset);
        let count = read.map_err(|error| Error::io("read", &segment.name, error))?;
        if count == 0 {
            break;
        }
        let written = segment.file.write_at(&buffer[..count], offset);
        written.map_err(|error| Error::io("write to", &segment.name, error))?;
        offset += count as u64;
    }
    segment
        .file
        .sync()
        .map_err(|error| Error::io("sync", &segment.name, error))
}

/// Reads all frames of this segment from `start` on.
fn walk(segment: &Segment, start: IndexEntry) -> Result<Tail> {
    let limit = segment.extent().end;
    let mut tail = Tail::default();
    let mut reader = SegmentReader::new(segment, start, segment.file_bytes(), false);
    loop {
        match reader.step()? {
            Step::Frame(offset, header) if header.kind == Kind::Mark => {
                let payload = reader.payload(offset, &header);
                let durable = payload
                    .first_chunk()
                    .map_or(0, |bytes| Position::from_le_bytes(*bytes));
                tail.durable = tail.durable.max(durable);
            }
            Step::Frame(offset, header) => {
                let position = reader.position(&header);
                if position >= limit {
                    return Ok(tail);
                }
                let end = offset + header.frame_bytes() as u64;
                segment.note(IndexEntry {
                    position,
                    offset,
                    stamp_ms: segment.stamp(header.delta_ms),
                });
                tail.frames.push(Seen {
                    position,
                    offset,
                    end,
                    kind: header.kind,
                });
            }
            Step::Damage(_) => {}
            Step::End => return Ok(tail),
        }
    }
}

/// Overwrites the headers of frames from `durable` on whose batch is incomplete. Returns the
/// offsets of these frames.
fn erase_torn(
    segment: &Segment,
    tail: &Tail,
    durable: Position,
) -> Result<std::collections::HashSet<u64>> {
    let mut torn = Vec::new();
    let mut open: Vec<&Seen> = Vec::new();
    for seen in &tail.frames {
        let follows = open
            .last()
            .is_some_and(|last| last.position + 1 == seen.position);
        let starts = matches!(seen.kind, Kind::Single | Kind::First);
        if starts || !follows {
            torn.append(&mut open);
        }
        match (starts, seen.kind.ends_batch()) {
            (true, true) => {}
            (true, false) => open.push(seen),
            (false, _) if !follows => torn.push(seen),
            (false, true) => open.clear(),
            (false, false) => open.push(seen),
        }
    }
    torn.append(&mut open);
    torn.retain(|seen| seen.position >= durable);
    for seen in &torn {
        let erased = segment.file.write_at(&[0; FRAME_HEADER], seen.offset);
        erased.map_err(|error| Error::io("erase a torn batch in", &segment.name, error))?;
    }
    Ok(torn.into_iter().map(|seen| seen.offset).collect())
}

/// Keeps the prepared files that are usable, and removes the others.
fn find_spares(storage: &dyn Storage, names: &[String], options: &Options) -> Result<Vec<Spare>> {
    let mut spares = Vec::new();
    for name in names.iter().filter(|name| name.starts_with(SPARE_PREFIX)) {
        let file = storage
            .open(name)
            .map_err(|error| Error::io("open", name, error))?;
        let bytes = file
            .bytes()
            .map_err(|error| Error::io("measure", name, error))?;
        // A spare may have been a segment whose name did not survive. IMPORTANT: its old header
        // must not become valid again under its old number, which is free again.
        let wipe = || {
            file.write_at(&[0; HEADER_BLOCK as usize], 0)
                .and_then(|()| file.sync())
        };
        if bytes == options.segment_bytes && spares.len() < options.spares && wipe().is_ok() {
            spares.push(Spare {
                name: name.clone(),
                file,
            });
        } else {
            storage
                .remove(name)
                .map_err(|error| Error::io("remove", name, error))?;
        }
    }
    Ok(spares)
}
