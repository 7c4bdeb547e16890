//! Reads records by position: recent ones from memory, others from the segments. Missing records
//! become gaps.

use std::ops::Range;
use std::sync::Arc;

use crate::frame::Kind;
use crate::log::{Log, State};
use crate::segment::{INDEX_STEP, IndexEntry, Segment};
use crate::segment_reader::{SegmentReader, Step};
use crate::storage::SegmentFile;
use crate::{Gap, GapReason, Item, Position, Read, Record, Result};

/// Collects items until the caller's limit.
struct Collected {
    items: Vec<Item>,
    limit: Read,
    bytes: usize,
    next: Position,
}

impl Collected {
    /// Returns true if the limit allows one more record of this size. The first record is always
    /// allowed.
    fn wants(&mut self, length: usize) -> bool {
        let wanted = wants(&self.limit, self.items.len(), self.bytes, length);
        self.bytes += if wanted { length } else { 0 };
        wanted
    }

    fn gap(&mut self, positions: Range<Position>, reason: GapReason) {
        if let Some(Item::Gap(last)) = self.items.last_mut()
            && last.reason == reason
            && last.positions.end == positions.start
        {
            last.positions.end = positions.end;
        } else {
            self.items.push(Item::Gap(Gap {
                positions: positions.clone(),
                reason,
            }));
        }
        self.next = positions.end;
    }
}

/// Returns true if `limit` allows one more record of `length` bytes after `items` items with
/// `bytes` bytes in total. The first item is always allowed.
pub(crate) fn wants(limit: &Read, items: usize, bytes: usize, length: usize) -> bool {
    items == 0 || (items < limit.items && bytes + length <= limit.bytes)
}

/// The place from which a reader continues.
enum Source {
    /// No further source: the end is reached, or the records in memory were enough.
    Nothing,
    /// A segment to be read up to this position. The flag is true if the segment may be mapped.
    Segment(Arc<Segment>, Position, bool),
}

/// The treatment of bytes that the device cannot read.
#[derive(Debug, Clone, Copy)]
enum Unreadable {
    Error,
    Gap,
}

impl Log {
    /// Reads like [`read`](crate::Wal::read), but reports blocks that the device cannot read as
    /// gaps, and not as an error.
    ///
    /// `read` never gives up records because of an outage that may be temporary, so a permanently
    /// lost sector makes every `read` of it fail. The log has no clock to distinguish the two
    /// cases: the caller decides when `read` has failed for long enough.
    ///
    /// # Errors
    /// The errors of `read` that are not caused by reading.
    pub fn read_over_unreadable(&self, from: Position, limit: Read) -> Result<Vec<Item>> {
        self.collect(from, limit, Unreadable::Gap)
    }

    /// Reads like [`read`](crate::Wal::read), but never waits for the disk. Returns `None` if the next record is no longer in
    /// memory.
    ///
    /// # Errors
    /// The log is closed.
    ///
    /// ```
    /// use alloy_wal::{Log, Options, Read, Wal};
    ///
    /// # let directory = tempfile::tempdir()?;
    /// let log = Log::open(directory.path(), Options::default())?;
    /// log.append(&[b"new"], 0)?;
    /// log.write()?;
    /// assert_eq!(log.read_recent(0, Read::default())?.map(|items| items.len()), Some(1));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn read_recent(&self, from: Position, limit: Read) -> Result<Option<Vec<Item>>> {
        let mut collected = Collected {
            items: Vec::new(),
            limit,
            bytes: 0,
            next: from,
        };
        let source = {
            let state = self.lock();
            state.check_not_closed()?;
            state.next_source(&mut collected, false)
        };
        if let Source::Segment(..) = source {
            return Ok(None);
        }
        self.resumes.leave_disk(from);
        Ok(Some(collected.items))
    }

    pub(crate) fn read_items(&self, from: Position, limit: Read) -> Result<Vec<Item>> {
        self.collect(from, limit, Unreadable::Error)
    }

    fn collect(&self, from: Position, limit: Read, unreadable: Unreadable) -> Result<Vec<Item>> {
        let mut collected = Collected {
            items: Vec::new(),
            limit,
            bytes: 0,
            next: from,
        };
        loop {
            let source = {
                let state = self.lock();
                state.check_not_closed()?;
                state.next_source(&mut collected, self.options.map)
            };
            let Source::Segment(segment, end, map) = source else {
                self.resumes.leave_disk(from);
                return Ok(collected.items);
            };
            let before = collected.next;
            if !self.read_segment(&segment, end, map, unreadable, &mut collected)?
                || collected.next == before
            {
                // Another log may have written over the segment since this one was closed.
                self.lock().check_not_closed()?;
                return Ok(collected.items);
            }
        }
    }

    /// Reads up to `end`. Returns false if the caller's limit was reached first.
    fn read_segment(
        &self,
        segment: &Segment,
        end: Position,
        map: bool,
        unreadable: Unreadable,
        collected: &mut Collected,
    ) -> Result<bool> {
        let (from, limit) = (collected.next, collected.limit);
        let mut reader = match unreadable {
            Unreadable::Error => SegmentReader::resume(segment, from, limit, map, &self.resumes)?,
            Unreadable::Gap => {
                SegmentReader::over_unreadable(segment, from, segment.extent().bytes)
            }
        };
        let mut noted = 0;
        while collected.next < end {
            match reader.step()? {
                Step::Frame(_, header) if header.kind == Kind::Mark => {}
                Step::Frame(offset, header) => {
                    let position = reader.position(&header);
                    if position < collected.next {
                        // The next reader of a record near this one begins here.
                        if offset >= noted + INDEX_STEP {
                            segment.note(IndexEntry {
                                position,
                                offset,
                                stamp_ms: segment.stamp(header.delta_ms),
                            });
                            noted = offset;
                        }
                        continue;
                    }
                    if position >= end {
                        return Ok(true);
                    }
                    if !collected.wants(header.length) {
                        reader.leave(position, offset, &self.resumes);
                        return Ok(false);
                    }
                    let stamp_ms = segment.stamp(header.delta_ms);
                    let entry = IndexEntry {
                        position,
                        offset,
                        stamp_ms,
                    };
                    if position == from {
                        segment.note_read(entry);
                    }
                    segment.note(entry);
                    let payload = reader.payload(offset, &header);
                    collected.items.push(Item::Record(Record {
                        position,
                        stamp_ms,
                        payload,
                    }));
                    collected.next = position + 1;
                    // The next frame may be beyond the window, and need not be read to know that it is not wanted.
                    if collected.items.len() >= limit.items && collected.next < end {
                        let after = offset + header.frame_bytes() as u64;
                        reader.leave(collected.next, after, &self.resumes);
                        return Ok(false);
                    }
                }
                Step::Damage(positions) => {
                    self.damaged(segment, positions.start..positions.end.min(end), collected);
                }
                Step::End => self.damaged(segment, collected.next..end, collected),
            }
        }
        Ok(true)
    }

    fn damaged(&self, segment: &Segment, positions: Range<Position>, collected: &mut Collected) {
        let mut state = self.lock();
        // A segment that was freed during the read has lost its file, which is not damage.
        state.add_freed(collected);
        let positions = positions.start.max(collected.next)..positions.end;
        if positions.is_empty() {
            return;
        }
        state.stats.damaged_records += segment.count_damage(&positions);
        collected.gap(positions, GapReason::Damaged);
    }
}

impl State {
    /// Adds the gaps before the beginning of the log.
    fn add_freed(&self, collected: &mut Collected) {
        let released = self.watermarks.released;
        if collected.next < self.dropped_below.min(released) {
            collected.gap(
                collected.next..self.dropped_below.min(released),
                GapReason::Dropped,
            );
        }
        if collected.next < released {
            collected.gap(collected.next..released, GapReason::Released);
        }
    }

    /// Adds the records that are in memory and the gaps of missing records, and returns the segment
    /// from which to read the rest.
    fn next_source(&self, collected: &mut Collected, map: bool) -> Source {
        self.add_freed(collected);
        let next = collected.next;
        if next >= self.watermarks.written || collected.items.len() >= collected.limit.items.max(1)
        {
            return Source::Nothing;
        }
        let mut items = std::mem::take(&mut collected.items);
        let (limit, mut bytes, mut count) = (collected.limit, collected.bytes, items.len());
        let found = self.recent.read(next, &mut items, |length| {
            let wanted = wants(&limit, count, bytes, length);
            bytes += length;
            count += 1;
            wanted
        });
        collected.items = items;
        if found {
            return Source::Nothing;
        }
        // Some records of this segment may be in memory; the next call takes them from there.
        let Some(segment) = self.segment_at(next) else {
            collected.gap(next..self.watermarks.written, GapReason::Damaged);
            return Source::Nothing;
        };
        if segment.base() > next {
            collected.gap(next..segment.base(), GapReason::Damaged);
        }
        if segment.file.is_mapped() {
            // IMPORTANT: after a failed sync, the kernel may discard pages that are not durable. Their
            // records are in memory.
            return Source::Segment(
                segment.clone(),
                segment.extent().end.min(self.watermarks.durable),
                true,
            );
        }
        let sealed = map
            && self
                .active
                .as_ref()
                .is_none_or(|active| !Arc::ptr_eq(active, segment));
        Source::Segment(
            segment.clone(),
            segment.extent().end.min(self.watermarks.written),
            sealed,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Options, Wal};

    #[test]
    fn only_durable_records_before_the_end_leave_the_cache_and_they_can_still_be_read() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let log = Log::open(directory.path(), Options::default()).expect("opens");
        for _ in 0..2 {
            log.append(&[b"durable"], 0).expect("has room");
            log.sync().expect("syncs");
        }
        log.append(&[b"written"], 0).expect("has room");
        log.write().expect("writes");
        let is_cached =
            |position| matches!(log.read_recent(position, Read::default()), Ok(Some(_)));
        log.uncache(1);
        assert_eq!([0, 1, 2].map(is_cached), [false, true, true]);
        log.uncache(3);
        assert_eq!([0, 1, 2].map(is_cached), [false, false, true]);
        assert_eq!(log.read(0, Read::default()).expect("reads").len(), 3);
    }

    #[test]
    fn a_reader_that_continues_in_memory_keeps_no_window() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let options = Options {
            segment_bytes: 1 << 20,
            max_bytes: 8 << 20,
            cache_bytes: 0,
            ..Options::default()
        };
        let log = Log::open(directory.path(), options).expect("opens");
        log.append(&[b"1", b"2"], 0).expect("has room");
        log.sync().expect("syncs");
        log.append(&[b"3"], 0).expect("has room");
        log.write().expect("writes");
        let limit = Read {
            items: 2,
            ..Read::default()
        };
        assert_eq!(
            log.read_recent(0, limit).expect("is open"),
            None,
            "not in memory"
        );
        assert_eq!(log.read(0, limit).expect("reads").len(), 2);
        assert_eq!(
            log.resumes.count(),
            1,
            "the next record is on the disk, too"
        );
        assert_eq!(
            log.read_recent(2, limit)
                .expect("is open")
                .expect("in memory")
                .len(),
            1
        );
        assert_eq!(log.resumes.count(), 0);
    }
}
