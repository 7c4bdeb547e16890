//! Reads the frames of one segment through a window, and skips damaged ones.

mod seek;

use crate::sync::Mutex;
use std::io;
use std::ops::Range;

use bytes::{Bytes, BytesMut};

use crate::frame::{self, ALIGNMENT, FRAME_HEADER, Header, Kind};
use crate::segment::{IndexEntry, Segment, lock};
use crate::storage::SegmentFile;
use crate::{Error, Position, Read, Result};

/// The number of bytes read at once. Reads of 1 MiB come within a third of the speed of memory;
/// larger ones gain nothing.
const WINDOW_BYTES: u64 = 1 << 20;
/// The factor by which the windows of a reader grow, if it has begun with a smaller one.
const WINDOW_GROWTH: u64 = 4;

/// The number of readers whose place in the middle of a segment is remembered. Each keeps its
/// current window and the ones before it: 3 MiB, and more only if records are larger than a window.
const RESUMES_MAX: usize = 8;
/// The number of windows kept for reuse: the records of one read usually lie in two windows.
const USED_MAX: usize = 2;

/// The number of bytes that are compared with zero at once.
const ZEROS_BYTES: usize = 4096;
static ZEROS: [u8; ZEROS_BYTES] = [0; ZEROS_BYTES];

/// The result of one step through a segment.
#[derive(Debug)]
pub(crate) enum Step {
    /// An intact frame that begins at this offset.
    Frame(u64, Header),
    /// Positions whose frames are not readable; reading continues after them.
    Damage(Range<Position>),
    /// The end: there are no more intact frames.
    End,
}

/// The place where a reader stopped in the middle of a segment, with the bytes that it had read.
/// The next read continues there.
struct Resume {
    segment: u64,
    position: Position,
    offset: u64,
    window: Bytes,
    window_offset: u64,
    window_bytes: u64,
    used: Vec<Bytes>,
}

/// The places where the last readers stopped, one entry for each concurrent reader.
#[derive(Default)]
pub(crate) struct Resumes(Mutex<Vec<Resume>>);

impl Resumes {
    /// Discards the entries of a segment.
    pub(crate) fn forget(&self, segment: u64) {
        lock(&self.0).retain(|left| left.segment != segment);
    }

    /// Discards the entry of a reader that continues here with the records in memory. Otherwise one that is
    /// almost as fast as the writer, and reads from the disk and from memory in turns, would fill the list with
    /// windows that nobody needs.
    pub(crate) fn leave_disk(&self, position: Position) {
        lock(&self.0).retain(|left| left.position != position);
    }

    pub(crate) fn clear(&self) {
        lock(&self.0).clear();
    }

    #[cfg(test)]
    pub(crate) fn count(&self) -> usize {
        lock(&self.0).len()
    }

    fn take(&self, segment: u64, from: Position) -> Option<Resume> {
        let mut all = lock(&self.0);
        let at = all
            .iter()
            .position(|left| left.segment == segment && left.position == from)?;
        Some(all.remove(at))
    }

    fn put(&self, left: Resume) {
        let mut all = lock(&self.0);
        if all.len() == RESUMES_MAX {
            all.remove(0);
        }
        all.push(left);
    }
}

/// An iterator over the frames of a segment.
pub(crate) struct SegmentReader<'a> {
    segment: &'a Segment,
    /// The offset at which the search for frames ends.
    end: u64,
    /// The offset at which the next frame is expected; `expected` is its position.
    offset: u64,
    expected: Position,
    /// True if windows may be mapped.
    map: bool,
    window: Bytes,
    window_offset: u64,
    /// The size of the next window.
    window_bytes: u64,
    /// The previous windows. They are reused as soon as no caller holds a record of them.
    used: Vec<Bytes>,
    /// True if bytes that the device cannot read count as zeros, which are never a frame.
    over_unreadable: bool,
}

impl<'a> SegmentReader<'a> {
    /// Creates a reader that begins at a known frame.
    pub(crate) fn new(
        segment: &'a Segment,
        start: IndexEntry,
        end: u64,
        map: bool,
    ) -> SegmentReader<'a> {
        SegmentReader {
            segment,
            end,
            offset: start.offset,
            expected: start.position,
            map,
            window: Bytes::new(),
            window_offset: 0,
            window_bytes: WINDOW_BYTES,
            used: Vec::new(),
            over_unreadable: false,
        }
    }

    /// Creates a reader like `new`, but one that treats bytes that the device cannot read as
    /// damage.
    pub(crate) fn over_unreadable(
        segment: &'a Segment,
        from: Position,
        end: u64,
    ) -> SegmentReader<'a> {
        SegmentReader {
            over_unreadable: true,
            ..SegmentReader::new(segment, segment.find(from), end, false)
        }
    }

    /// Creates a reader that begins at `from`, or at a known frame before it. It takes over the
    /// state of a reader that stopped there.
    pub(crate) fn resume(
        segment: &'a Segment,
        from: Position,
        limit: Read,
        map: bool,
        resumes: &Resumes,
    ) -> Result<SegmentReader<'a>> {
        let end = segment.extent().bytes;
        let Some(left) = resumes.take(segment.header.number, from) else {
            let mut reader = SegmentReader::new(segment, segment.find(from), end, map);
            reader.seek(from, limit)?;
            return Ok(reader);
        };
        let here = IndexEntry {
            position: left.position,
            offset: left.offset,
            stamp_ms: 0,
        };
        let reader = SegmentReader::new(segment, here, end, map);
        // A mapped window of a file that was shortened meanwhile must not be touched.
        let window_end = left.window_offset + left.window.len() as u64;
        if segment.file.bytes().is_ok_and(|bytes| bytes < window_end) {
            return Ok(reader);
        }
        Ok(SegmentReader {
            window: left.window,
            window_offset: left.window_offset,
            window_bytes: left.window_bytes,
            used: left.used,
            ..reader
        })
    }

    /// Saves the state of this reader for the next one, which will begin with the record at this
    /// offset.
    pub(crate) fn leave(self, position: Position, offset: u64, resumes: &Resumes) {
        if self.over_unreadable {
            return;
        }
        let SegmentReader {
            segment,
            window,
            window_offset,
            window_bytes,
            used,
            ..
        } = self;
        resumes.put(Resume {
            segment: segment.header.number,
            position,
            offset,
            window,
            window_offset,
            window_bytes,
            used,
        });
    }

    /// Returns the next frame, or the damage or end found in its place.
    pub(crate) fn step(&mut self) -> Result<Step> {
        let before = self.expected;
        if let Some(header) = self.frame_at(self.offset, 0)? {
            return Ok(self.accept(header));
        }
        let mut offset = self.offset + ALIGNMENT as u64;
        while let Some(candidate) = self.candidate(offset)? {
            offset = candidate;
            let most = (offset - self.offset) / FRAME_HEADER as u64;
            if let Some(header) = self.frame_at(offset, most)? {
                let found = self.position(&header);
                self.offset = offset;
                if found == before {
                    // Only a mark was lost, and a mark is not a record.
                    return Ok(self.accept(header));
                }
                self.expected = found;
                return Ok(Step::Damage(before..found));
            }
            offset += ALIGNMENT as u64;
        }
        Ok(Step::End)
    }

    /// Returns the payload of the frame that `step` has just returned.
    pub(crate) fn payload(&self, offset: u64, header: &Header) -> Bytes {
        let start = (offset - self.window_offset) as usize + FRAME_HEADER;
        self.window.slice(start..start + header.length)
    }

    pub(crate) fn position(&self, header: &Header) -> Position {
        self.segment.base() + u64::from(header.ordinal)
    }

    /// Returns the next offset from `offset` on at which the length and kind are not all zero. The
    /// unused rest of a segment is mostly zeros, and every opening of a log searches it once.
    fn candidate(&mut self, mut offset: u64) -> Result<Option<u64>> {
        while let Some(start) = self.fetch(offset, FRAME_HEADER as u64)? {
            let rest = &self.window[start..];
            // Check whole blocks first: they are compared with vector instructions, five times as
            // fast as word by word. In a damaged part this runs for each word, so the comparison
            // must end at the first difference.
            let blocks = rest.as_chunks::<ZEROS_BYTES>().0.iter();
            let empty = blocks.take_while(|block| **block == ZEROS).count();
            if empty > 0 {
                offset += (empty * ZEROS_BYTES) as u64;
                continue;
            }
            let words = rest.as_chunks::<ALIGNMENT>().0.iter();
            let zeros = words.take_while(|word| word[4..] == [0; 4]).count();
            if zeros == 0 {
                return Ok(Some(offset));
            }
            offset += (zeros * ALIGNMENT) as u64;
        }
        Ok(None)
    }

    fn accept(&mut self, header: Header) -> Step {
        let at = self.offset;
        self.offset += header.frame_bytes() as u64;
        self.expected = self.segment.base() + u64::from(header.next_ordinal());
        Step::Frame(at, header)
    }

    /// Returns the intact frame at `offset`, if its position is at most `ahead` after the expected
    /// one.
    fn frame_at(&mut self, offset: u64, ahead: u64) -> Result<Option<Header>> {
        let salt = self.segment.header.salt;
        let Some(start) = self.fetch(offset, FRAME_HEADER as u64)? else {
            return Ok(None);
        };
        let Some(header) = frame::peek(&self.window[start..], salt, offset) else {
            return Ok(None);
        };
        let position = self.position(&header);
        if position < self.expected || position - self.expected > ahead {
            return Ok(None);
        }
        if header.kind == Kind::Mark && header.length != 8 {
            return Ok(None);
        }
        let Some(start) = self.fetch(offset, (FRAME_HEADER + header.length) as u64)? else {
            return Ok(None);
        };
        Ok(frame::open(&self.window[start..], salt, offset))
    }

    /// Makes sure that `count` bytes at `offset` are in the window, and returns their index in it.
    /// Returns `None` if they are beyond the end.
    fn fetch(&mut self, offset: u64, count: u64) -> Result<Option<usize>> {
        if offset.checked_add(count).is_none_or(|end| end > self.end) {
            return Ok(None);
        }
        let inside = |window: &Bytes, window_offset: u64| {
            offset >= window_offset && offset + count <= window_offset + window.len() as u64
        };
        if !inside(&self.window, self.window_offset) {
            let range = offset..(offset + count.max(self.window_bytes)).min(self.end);
            let before = std::mem::take(&mut self.window);
            if !before.is_empty() {
                self.used.push(before);
            }
            let loaded = self.load(range);
            self.window = loaded.map_err(|error| Error::io("read", &self.segment.name, error))?;
            self.window_offset = offset;
            self.window_bytes = (WINDOW_GROWTH * self.window_bytes).min(WINDOW_BYTES);
        }
        // The file may be shorter than expected; the missing bytes then count as damage.
        Ok(
            inside(&self.window, self.window_offset)
                .then(|| (offset - self.window_offset) as usize),
        )
    }

    /// Reads a window. It reuses the memory of an earlier window if no caller still holds a record
    /// of it, because fresh memory costs a page fault for every 4 KiB.
    fn load(&mut self, range: Range<u64>) -> io::Result<Bytes> {
        if self.map
            && let Some(window) = self.segment.file.window(range.clone())
        {
            self.used.clear();
            return Ok(window);
        }
        let length = (range.end - range.start) as usize;
        let free = self.used.iter().position(Bytes::is_unique);
        let used = free.and_then(|at| self.used.swap_remove(at).try_into_mut().ok());
        self.used.truncate(USED_MAX);
        let mut buffer = match used {
            Some(used) if used.capacity() >= length => used,
            _ => BytesMut::zeroed(length),
        };
        buffer.resize(length, 0);
        let count = match self.segment.file.read_at(&mut buffer, range.start) {
            Err(_) if self.over_unreadable => self.read_blocks(&mut buffer, range.start),
            read => read?,
        };
        buffer.truncate(count);
        Ok(buffer.freeze())
    }

    /// Reads block by block after a read of the whole range has failed. Blocks that still cannot be
    /// read are filled with zeros.
    fn read_blocks(&self, buffer: &mut [u8], offset: u64) -> usize {
        let mut end = 0;
        for (index, block) in buffer.chunks_mut(ZEROS_BYTES).enumerate() {
            let at = index * ZEROS_BYTES;
            match self.segment.file.read_at(block, offset + at as u64) {
                Ok(count) => {
                    block[count..].fill(0);
                    end = at + count;
                }
                Err(_) => {
                    block.fill(0);
                    end = at + block.len();
                }
            }
        }
        end
    }
}
