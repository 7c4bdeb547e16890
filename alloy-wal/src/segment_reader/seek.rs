//! Finds a record between two entries of the sparse index, without reading the frames before it.
//!
//! The mean size of the frames between the entries gives an estimate of the offset. A frame is intact only at its own offset
//! in its own segment, so the first one after any offset tells its position. A wrong estimate costs only time.

use std::ops::Range;

use super::{SegmentReader, WINDOW_BYTES};
use crate::frame::{self, ALIGNMENT, FRAME_HEADER, Kind};
use crate::segment::{INDEX_STEP, IndexEntry};
use crate::{Position, Read, Result};

/// The distance before the estimate at which the first search begins. It doubles with each attempt. Copying and checking so many
/// bytes takes less time than one more system call.
const MARGIN_BYTES: u64 = 1 << 10;
/// The number of estimates. After the last one, the reader goes on from the nearest frame that it has found.
const ATTEMPTS: u32 = 6;

impl SegmentReader<'_> {
    /// Moves to a frame at or shortly before `from`, and makes the window as large as the records that `limit` allows.
    pub(super) fn seek(&mut self, from: Position, limit: Read) -> Result<()> {
        let (mut high, mut high_offset) = match self.segment.find_after(from) {
            Some(entry) => (entry.position, entry.offset),
            None => (self.segment.extent().end, self.end),
        };
        for attempt in 0..ATTEMPTS {
            if !(self.expected..high).contains(&from) || high_offset <= self.offset {
                break;
            }
            let (records, bytes) = (high - self.expected, high_offset - self.offset);
            let (mean, margin) = (bytes.div_ceil(records), MARGIN_BYTES << attempt);
            self.window_bytes = (2 * margin + wanted_bytes(limit, mean)).min(WINDOW_BYTES);
            let distance = bytes.saturating_mul(from - self.expected) / records;
            if distance <= margin {
                break;
            }
            let start = (self.offset + distance - margin).next_multiple_of(ALIGNMENT as u64);
            let end = start + (margin + 2 * mean).min(INDEX_STEP);
            match self.first_record_in(start..end.min(high_offset), records)? {
                Some(found) if found.position <= from => {
                    self.segment.note(found);
                    (self.expected, self.offset) = (found.position, found.offset);
                }
                Some(found) => (high, high_offset) = (found.position, found.offset),
                None => high_offset = start,
            }
        }
        Ok(())
    }

    /// Returns the first intact record that begins at one of these offsets, at most `ahead` positions after the expected one.
    fn first_record_in(&mut self, offsets: Range<u64>, ahead: u64) -> Result<Option<IndexEntry>> {
        let mut offset = offsets.start;
        while offset < offsets.end
            && let Some(start) = self.fetch(offset, FRAME_HEADER as u64)?
        {
            let is_record = |index: &usize| {
                let (bytes, salt) = (&self.window[start + index..], self.segment.header.salt);
                frame::peek(bytes, salt, offset + *index as u64).is_some_and(|header| {
                    header.kind != Kind::Mark
                        && self.position(&header).wrapping_sub(self.expected) <= ahead
                })
            };
            let loaded = self.window.len() - start - FRAME_HEADER + 1;
            let count = loaded.min((offsets.end - offset) as usize);
            let Some(index) = (0..count).step_by(ALIGNMENT).find(is_record) else {
                offset += count.next_multiple_of(ALIGNMENT) as u64;
                continue;
            };
            offset += index as u64;
            if let Some(header) = self.frame_at(offset, ahead)? {
                return Ok(Some(IndexEntry {
                    position: self.position(&header),
                    offset,
                    stamp_ms: self.segment.stamp(header.delta_ms),
                }));
            }
            offset += ALIGNMENT as u64;
        }
        Ok(None)
    }
}

/// Estimates the bytes of the frames that one read returns.
fn wanted_bytes(limit: Read, mean: u64) -> u64 {
    let items = limit.items as u64;
    let by_bytes = (limit.bytes as u64).saturating_add(items.saturating_mul(FRAME_HEADER as u64));
    mean.saturating_mul(items)
        .min(by_bytes)
        .clamp(mean.min(WINDOW_BYTES), WINDOW_BYTES)
}
