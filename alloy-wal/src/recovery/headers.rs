//! Finds the segments of a directory by their headers. A header that is lost is restored from its
//! summary in the next segment or in the cursors. A file that cannot be read is set aside.

use std::collections::VecDeque;
use std::sync::Arc;

use super::{DAMAGED_SUFFIX, NEW_SUFFIX, Recovery, SPARE_PREFIX};
use crate::cursors::{CURSORS, NOTES};
use crate::handle::OPEN_SEGMENTS_MAX;
use crate::segment::{Extent, HEADER_BLOCK, Segment, SegmentHeader, file_name, file_number};
use crate::segment_reader::{SegmentReader, Step};
use crate::storage::{SegmentFile, Storage, file::LOCK};
use crate::{Error, Position, Result};

/// The number of bytes that are read at once in the search for anything but zeros.
const SEARCH_BYTES: usize = 64 << 10;

/// A file with the name of a segment.
pub(super) struct Candidate {
    number: u64,
    /// The header, if it is intact and has the number of the file. A file that was reused keeps the
    /// header of an earlier segment until the new one reaches the device.
    header: Option<SegmentHeader>,
}

/// Reads the headers of all segments, oldest first. It changes nothing, so that a directory that is
/// refused stays as it is.
pub(super) fn read_headers(
    storage: &dyn Storage,
    names: &[String],
    log_id: &mut Option<u64>,
) -> Result<Vec<Candidate>> {
    let mut numbers: Vec<u64> = names.iter().filter_map(|name| file_number(name)).collect();
    numbers.sort_unstable();
    let mut candidates = Vec::new();
    for number in numbers {
        let name = file_name(number);
        let mut block = vec![0; HEADER_BLOCK as usize];
        let read = open(storage, &name)?.read_at(&mut block, 0);
        block.truncate(read.map_err(|error| Error::io("read", &name, error))?);
        let header = SegmentHeader::decode(&block, &name)?;
        if let Some(header) = header {
            let expected = *log_id.get_or_insert(header.log_id);
            if header.log_id != expected {
                return Err(Error::Foreign {
                    name,
                    found: header.log_id,
                    expected,
                });
            }
        }
        candidates.push(Candidate {
            number,
            header: header.filter(|header| header.number == number),
        });
    }
    Ok(candidates)
}

/// Removes the files that were never completed, and reports those of other programs.
pub(super) fn tidy(storage: &dyn Storage, names: &[String], report: &mut Recovery) -> Result<()> {
    for name in names {
        let is_ours = file_number(name).is_some()
            || [LOCK, CURSORS, NOTES].contains(&name.as_str())
            || name.starts_with(SPARE_PREFIX)
            || name.ends_with(DAMAGED_SUFFIX);
        if name.ends_with(NEW_SUFFIX) {
            remove(storage, name)?;
        } else if !is_ours {
            report.foreign_files.push(name.clone());
        }
    }
    Ok(())
}

/// Returns the segments, oldest first, each with its latest possible end. Removes those whose
/// records are repeated in newer ones. `summaries` are the headers that the cursors know.
pub(super) fn open_segments(
    storage: &Arc<dyn Storage>,
    names: &[String],
    candidates: &[Candidate],
    mut summaries: Vec<SegmentHeader>,
    report: &mut Recovery,
) -> Result<VecDeque<Segment>> {
    let headers = candidates.iter().filter_map(|candidate| candidate.header);
    summaries.extend(headers.filter_map(|header| header.previous?.header()));
    let mut segments = VecDeque::new();
    let mut limit = Position::MAX;
    for candidate in candidates.iter().rev() {
        let name = file_name(candidate.number);
        let header = match candidate.header {
            Some(header) => Some(header),
            None => restore(&**storage, candidate.number, &summaries, report)?,
        };
        let Some(header) = header else {
            set_aside(&**storage, names, &name, report)?;
            continue;
        };
        if header.base >= limit {
            remove(&**storage, &name)?;
            continue;
        }
        let segment = open_segment(&**storage, header, limit)?;
        if segments.len() >= OPEN_SEGMENTS_MAX {
            segment.file.close(storage, &name);
        }
        segments.push_front(segment);
        limit = header.base;
    }
    report.restored_segments.sort();
    report.unreadable_segments.sort();
    Ok(segments)
}

fn open_segment(storage: &dyn Storage, header: SegmentHeader, end: Position) -> Result<Segment> {
    let name = file_name(header.number);
    let file = open(storage, &name)?;
    let bytes = file
        .bytes()
        .map_err(|error| Error::io("measure", &name, error))?;
    Ok(Segment::new(header, file, bytes, Extent { end, bytes }))
}

/// Writes the header of a segment again, if there is a summary of it and the file has a frame that
/// fits it. A frame is valid only with the salt of its segment, so no other file is overwritten.
fn restore(
    storage: &dyn Storage,
    number: u64,
    summaries: &[SegmentHeader],
    report: &mut Recovery,
) -> Result<Option<SegmentHeader>> {
    for &header in summaries.iter().filter(|header| header.number == number) {
        let segment = open_segment(storage, header, Position::MAX)?;
        let start = segment.find(header.base);
        let mut reader = SegmentReader::new(&segment, start, segment.file_bytes(), false);
        if matches!(reader.step()?, Step::End) {
            continue;
        }
        let written = segment.file.write_at(&header.encode(), 0);
        written
            .and_then(|()| segment.file.sync())
            .map_err(|error| Error::io("restore the header of", &segment.name, error))?;
        report.restored_segments.push(segment.name.clone());
        return Ok(Some(header));
    }
    Ok(None)
}

/// Gives a file without a header a name that the log ignores. Only a file of zeros is removed:
/// nothing tells a header that never reached the device from one that was lost later.
fn set_aside(
    storage: &dyn Storage,
    names: &[String],
    name: &str,
    report: &mut Recovery,
) -> Result<()> {
    if is_blank(storage, name)? {
        return remove(storage, name);
    }
    let mut kept = format!("{name}{DAMAGED_SUFFIX}");
    while names.contains(&kept) {
        kept.push_str(DAMAGED_SUFFIX);
    }
    storage
        .rename(name, &kept)
        .map_err(|error| Error::io("rename", name, error))?;
    report.unreadable_segments.push(kept);
    Ok(())
}

/// Returns true if the file has nothing but zeros.
pub(crate) fn is_blank(storage: &dyn Storage, name: &str) -> Result<bool> {
    let file = open(storage, name)?;
    let mut buffer = vec![0; SEARCH_BYTES];
    let mut offset = 0;
    loop {
        let read = file.read_at(&mut buffer, offset);
        let count = read.map_err(|error| Error::io("read", name, error))?;
        if count == 0 {
            return Ok(true);
        }
        if buffer[..count].iter().any(|&byte| byte != 0) {
            return Ok(false);
        }
        offset += count as u64;
    }
}

fn open(storage: &dyn Storage, name: &str) -> Result<Box<dyn SegmentFile>> {
    storage
        .open(name)
        .map_err(|error| Error::io("open", name, error))
}

fn remove(storage: &dyn Storage, name: &str) -> Result<()> {
    storage
        .remove(name)
        .map_err(|error| Error::io("remove", name, error))
}
