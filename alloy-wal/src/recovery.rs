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

use std::collections::VecDeque;
use std::ops::Range;

use crate::consumer::Consumers;
use crate::cursors::{
    CURSORS, CURSORS_NEW, Contents, CursorFile, Found, Hint, NOTES, NOTES_NEW, Saved,
};
use crate::frame::{ALIGNMENT, FRAME_HEADER, Kind};
use crate::segment::{
    Extent, HEADER_BLOCK, IndexEntry, Segment, SegmentHeader, file_name, file_number,
};
use crate::segment_reader::{SegmentReader, Step};
use crate::storage::{SegmentFile, Storage, file::LOCK};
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
    /// The missing positions that were once durable, or that lie between surviving records.
    pub damaged: Vec<Range<Position>>,
    /// The number of records that were removed because their batch was incomplete. They were never
    /// durable: a crash interrupted their write.
    pub cut_records: u64,
    /// The segments whose header was unreadable. They are kept under a name that ends in `.damaged`
    /// until somebody removes them.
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
    pub(crate) next: Position,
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
    damage: Vec<Range<Position>>,
    durable: Position,
}

pub(crate) fn recover(storage: &dyn Storage, options: &Options) -> Result<Recovered> {
    let mut report = Recovery::default();
    let names = storage
        .list()
        .map_err(|error| Error::io("list", storage.location(), error))?;
    let (saved, cursor_file) = match CursorFile::find(storage, &names)? {
        Found::Saved(saved, file) => (Some(saved), Some(file)),
        Found::Damaged => {
            report.cursors_lost = true;
            (None, None)
        }
        Found::Missing => (None, None),
    };
    let mut log_id = saved.as_ref().map(|saved| saved.log_id);
    let found = find_segments(storage, &names, &mut log_id, &mut report)?;
    report.cursors_lost |= saved.is_none() && !found.is_empty();
    // Choose a number above all known ones, so that neither a saved hint nor a quarantined file is
    // mistaken for a new segment.
    let numbers = names
        .iter()
        .filter_map(|name| file_number(name.trim_end_matches(DAMAGED_SUFFIX)));
    let hinted = saved.as_ref().map_or(0, |saved| saved.hint.segment);
    let next_number = numbers.max().unwrap_or(0).max(hinted) + 1;
    let mut segments = supersede(storage, found)?;

    let mut saved = saved.unwrap_or_default();
    let log_id = log_id.unwrap_or_else(|| storage.salt());
    let newest_claim = segments
        .iter()
        .map(|segment| segment.header.durable)
        .max()
        .unwrap_or(0);
    let acknowledged = Consumers::restore(saved.consumers.clone()).acknowledged_end();
    let durable = saved.hint.durable.max(newest_claim).max(acknowledged);
    let end = repair_tail(storage, &mut segments, saved.hint, durable, &mut report)?;
    let next = end.max(durable);
    if end < next && !segments.is_empty() {
        report.damaged.push(end..next);
    }
    report.segments = segments.len() as u64;
    report.positions = segments.front().map_or(next, Segment::base)..next;

    let spares = find_spares(storage, &names, options)?;
    let mut cursor_file = match cursor_file {
        Some(file) => file,
        None => CursorFile::create(
            storage,
            Saved {
                log_id,
                hint: Hint {
                    durable: next,
                    ..saved.hint
                },
                ..saved.clone()
            },
        )?,
    };
    // Everything below `next` is durable now, and no position from `next` on has been assigned.
    let last_notes = Contents::read(storage, &names, NOTES)?;
    let noted = last_notes.as_ref().and_then(|notes| notes.newest.as_ref());
    if noted.is_some_and(|(noted, _)| saved.add_notes(noted, next)) {
        cursor_file.save(storage, saved.clone())?;
    }
    let notes = CursorFile::begin_notes(
        storage,
        last_notes,
        &Saved {
            log_id,
            ..saved.clone()
        },
    )?;
    let consumers = Consumers::restore(saved.consumers);
    Ok(Recovered {
        log_id,
        segments,
        next,
        next_number,
        spares,
        consumers,
        cursor_file,
        notes,
        dropped_below: saved.dropped_below,
        report,
    })
}

type Candidate = (SegmentHeader, Box<dyn SegmentFile>);

/// Opens every segment with a readable header, oldest first.
fn find_segments(
    storage: &dyn Storage,
    names: &[String],
    log_id: &mut Option<u64>,
    report: &mut Recovery,
) -> Result<Vec<Candidate>> {
    let mut numbered = Vec::new();
    for name in names {
        match file_number(name) {
            Some(number) => numbered.push((number, name)),
            None if name == CURSORS_NEW || name == NOTES_NEW || name.ends_with(NEW_SUFFIX) => {
                storage
                    .remove(name)
                    .map_err(|error| Error::io("remove", name, error))?;
            }
            None if [LOCK, CURSORS, NOTES].contains(&name.as_str())
                || name.starts_with(SPARE_PREFIX)
                || name.ends_with(DAMAGED_SUFFIX) => {}
            None => report.foreign_files.push(name.clone()),
        }
    }
    numbered.sort_unstable();
    let mut found: Vec<Candidate> = Vec::new();
    for (number, name) in numbered {
        let file = storage
            .open(name)
            .map_err(|error| Error::io("open", name, error))?;
        let mut block = vec![0; HEADER_BLOCK as usize];
        let count = file
            .read_at(&mut block, 0)
            .map_err(|error| Error::io("read", name, error))?;
        block.truncate(count);
        match SegmentHeader::decode(&block, name)? {
            Some(header) if *log_id.get_or_insert(header.log_id) != header.log_id => {
                let expected = log_id.unwrap_or_default();
                return Err(Error::Foreign {
                    name: name.clone(),
                    found: header.log_id,
                    expected,
                });
            }
            Some(header) if header.number == number => found.push((header, file)),
            // A prepared or recycled file under its new name, whose header never reached the
            // device: no record in it was durable.
            Some(_) => storage
                .remove(name)
                .map_err(|error| Error::io("remove", name, error))?,
            None if block.iter().all(|&byte| byte == 0) => {
                storage
                    .remove(name)
                    .map_err(|error| Error::io("remove", name, error))?;
            }
            None => {
                let kept = format!("{name}{DAMAGED_SUFFIX}");
                storage
                    .rename(name, &kept)
                    .map_err(|error| Error::io("rename", name, error))?;
                report.unreadable_segments.push(kept);
            }
        }
    }
    Ok(found)
}

/// Removes segments whose records are repeated in newer ones, and sets the latest possible end of
/// the others.
fn supersede(storage: &dyn Storage, found: Vec<Candidate>) -> Result<VecDeque<Segment>> {
    let mut segments = VecDeque::new();
    let mut limit = Position::MAX;
    for (header, file) in found.into_iter().rev() {
        let name = file_name(header.number);
        if header.base >= limit {
            storage
                .remove(&name)
                .map_err(|error| Error::io("remove", name, error))?;
            continue;
        }
        let bytes = file
            .bytes()
            .map_err(|error| Error::io("measure", &name, error))?;
        segments.push_front(Segment::new(
            header,
            file,
            bytes,
            Extent { end: limit, bytes },
        ));
        limit = header.base;
    }
    Ok(segments)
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
    trim(storage, segments, first)?;
    let mut end = segments.front().map_or(0, Segment::base);
    for segment in segments.iter() {
        if segment.base() > end {
            report.damaged.push(end..segment.base());
        }
        end = segment.extent().end;
    }
    Ok(end)
}

/// Returns the end of the durable records according to the hint, if the hint refers to this segment
/// and is plausible.
fn hinted(segment: &Segment, hint: Hint) -> Option<IndexEntry> {
    let right = segment.header.number == hint.segment
        && (segment.base()..=segment.extent().end).contains(&hint.durable)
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
    let kept = tail
        .frames
        .iter()
        .rev()
        .find(|seen| !erased.contains(&seen.offset));
    let (end, bytes) = kept.map_or((start.position, start.offset), |seen| {
        (seen.position + 1, seen.end)
    });
    for range in tail.damage.iter().filter(|range| range.end <= end) {
        segment.count_damage(range);
        report.damaged.push(range.clone());
    }
    segment.set_extent(Extent { end, bytes });
    let fresh = tail.frames.iter().find(|seen| seen.position >= durable);
    make_durable(segment, fresh.map_or(bytes, |seen| seen.offset)..bytes)
}

/// Removes segments without records from the end of the log, and frees the unused part of the last
/// one that was read. A single remaining segment stays, because its header holds the beginning of
/// the log.
fn trim(storage: &dyn Storage, segments: &mut VecDeque<Segment>, first: usize) -> Result<()> {
    while segments.len() > 1
        && segments
            .back()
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
    let mut buffer = vec![0; REPEAT_BYTES];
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
            Step::Damage(positions) => tail.damage.push(positions.start..positions.end.min(limit)),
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
