//! Records in memory: staged ones that are waiting to be written, and recently written ones.
//!
//! A record is copied once, in `append`, to the place of its future frame. The space before it is
//! for the header, which is filled in when the segment and the offset are known. Written chunks
//! become frozen [`Part`]s. They are the fast path of readers, and they are written elsewhere if a
//! sync fails.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};

use crate::frame::{ALIGNMENT, FRAME_HEADER, Kind, frame_bytes};
use crate::pool::Pool;
use crate::{Item, Options, Position, Record};

/// The length of the mark that begins each write: a header and the durable watermark.
pub(crate) const MARK_BYTES: usize = FRAME_HEADER + 8;
/// The largest capacity of a usual chunk in bytes. A chunk is written with one `pwrite`; larger chunks were
/// not faster.
pub(crate) const CHUNK_BYTES: usize = 1 << 20;
/// The smallest capacity of a chunk. Chunks have room for several writes, and stay in memory until their records are read.
pub(crate) const SMALL_CHUNK_BYTES: usize = CHUNK_BYTES / 8;

/// The location of one record in its chunk.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Entry {
    /// The offset of the frame from the start of the chunk.
    pub(crate) offset: u32,
    /// The length of the payload in bytes.
    pub(crate) length: u32,
    pub(crate) kind: Kind,
    pub(crate) stamp_ms: u64,
}

impl Entry {
    /// Returns the end of the frame in the chunk.
    pub(crate) fn frame_end(&self) -> usize {
        self.offset as usize + frame_bytes(self.length as usize)
    }
}

/// Whole batches that are written together.
pub(crate) struct Chunk {
    pub(crate) first: Position,
    pub(crate) buffer: BytesMut,
    pub(crate) entries: Vec<Entry>,
    /// The smallest and the largest stamp.
    pub(crate) stamps: [u64; 2],
}

impl Chunk {
    /// Returns true if the chunk begins with room for a mark. Only the rear part of a split chunk
    /// has none.
    pub(crate) fn has_mark(&self) -> bool {
        self.entries.first().is_some_and(|entry| entry.offset > 0)
    }

    pub(crate) fn end(&self) -> Position {
        self.first + self.entries.len() as u64
    }

    /// Keeps the first `count` records and returns the rest.
    pub(crate) fn split_off(&mut self, count: usize) -> Option<Chunk> {
        let cut = self.entries.get(count)?.offset;
        let mut entries = self.entries.split_off(count);
        entries.iter_mut().for_each(|entry| entry.offset -= cut);
        let buffer = self.buffer.split_off(cut as usize);
        Some(Chunk {
            first: self.end(),
            buffer,
            entries,
            stamps: self.stamps,
        })
    }

    pub(crate) fn freeze(self) -> Part {
        Part {
            first: self.first,
            bytes: self.buffer.freeze(),
            entries: self.entries,
        }
    }
}

/// Written records that are still in memory.
#[derive(Clone)]
pub(crate) struct Part {
    pub(crate) first: Position,
    pub(crate) bytes: Bytes,
    pub(crate) entries: Vec<Entry>,
}

impl Part {
    pub(crate) fn end(&self) -> Position {
        self.first + self.entries.len() as u64
    }

    fn memory(&self) -> usize {
        self.bytes.len() + self.entries.len() * size_of::<Entry>()
    }

    pub(crate) fn payload(&self, entry: &Entry) -> Bytes {
        let start = entry.offset as usize + FRAME_HEADER;
        self.bytes.slice(start..start + entry.length as usize)
    }
}

/// Appended records that are not yet written.
#[derive(Default)]
pub(crate) struct Staging {
    chunks: VecDeque<Chunk>,
    /// The capacity left over from the last write.
    room: BytesMut,
    /// True if there was a write since the last trim.
    has_written: bool,
    bytes: usize,
    /// Reusable memory for chunks.
    pub(crate) pool: Pool,
}

impl Staging {
    /// Returns the bytes of all staged frames.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the bytes that the batch adds, including a mark if it begins a new chunk.
    pub(crate) fn cost(&self, batch_bytes: usize) -> usize {
        let opens = self
            .chunks
            .back()
            .is_none_or(|chunk| !fits(chunk, batch_bytes));
        batch_bytes + if opens { MARK_BYTES } else { 0 }
    }

    /// Copies the batch to the end of the staging area. `first` is its first position, and
    /// `batch_bytes` the total length of its frames.
    pub(crate) fn push(
        &mut self,
        first: Position,
        batch: &[&[u8]],
        batch_bytes: usize,
        stamp_ms: u64,
    ) {
        if self
            .chunks
            .back()
            .is_none_or(|chunk| !fits(chunk, batch_bytes))
        {
            self.open_chunk(first, MARK_BYTES + batch_bytes);
        }
        let Some(chunk) = self.chunks.back_mut() else {
            return;
        };
        if chunk.entries.is_empty() {
            // The list stays in memory until the next sync, and often gets no further batch.
            chunk.entries.reserve_exact(batch.len());
        }
        for (index, payload) in batch.iter().enumerate() {
            let offset = chunk.buffer.len();
            chunk.buffer.extend_from_slice(&[0; FRAME_HEADER]);
            chunk.buffer.extend_from_slice(payload);
            let padding = offset + frame_bytes(payload.len()) - chunk.buffer.len();
            if padding > 0 {
                chunk.buffer.extend_from_slice(&[0; ALIGNMENT][..padding]);
            }
            chunk.entries.push(Entry {
                offset: offset as u32,
                length: payload.len() as u32,
                kind: Kind::of(index, batch.len()),
                stamp_ms,
            });
        }
        let [least, most] = chunk.stamps;
        chunk.stamps = [least.min(stamp_ms), most.max(stamp_ms)];
        self.bytes += batch_bytes;
    }

    fn open_chunk(&mut self, first: Position, needed: usize) {
        let mut buffer = std::mem::take(&mut self.room);
        if buffer.capacity() < needed {
            buffer = self.pool.buffer(needed);
        }
        buffer.resize(MARK_BYTES, 0);
        self.bytes += MARK_BYTES;
        let entries = self.pool.list();
        self.chunks.push_back(Chunk {
            first,
            buffer,
            entries,
            stamps: [u64::MAX, 0],
        });
    }

    /// Removes and returns all staged chunks.
    pub(crate) fn take(&mut self) -> VecDeque<Chunk> {
        if let Some(last) = self.chunks.back_mut() {
            // The remaining capacity shares the allocation, so that a small write does not hold the
            // memory of a whole chunk alone.
            let filled = last.buffer.split();
            self.room = std::mem::replace(&mut last.buffer, filled);
            self.has_written = true;
            self.pool.wrote(self.bytes);
        }
        self.bytes = 0;
        std::mem::take(&mut self.chunks)
    }

    /// Frees the memory that was not needed since the last call. The capacity left over from the last write
    /// belongs to it: it keeps its whole chunk in memory, also after the records in it are gone.
    ///
    /// NOTE: While `recent` has these records, the chunk stays anyway. Without its capacity, each rare write would keep another one.
    pub(crate) fn trim(&mut self, recent: &Recent) {
        if !std::mem::take(&mut self.has_written) && recent.parts.is_empty() {
            self.room = BytesMut::new();
        }
        self.pool.trim();
    }

    /// Puts back chunks that could not be written, before those that were staged meanwhile.
    pub(crate) fn put_back(&mut self, mut chunks: VecDeque<Chunk>) {
        self.bytes += chunks.iter().map(|chunk| chunk.buffer.len()).sum::<usize>();
        chunks.append(&mut self.chunks);
        self.chunks = chunks;
    }

    /// Discards the staged records from `end` on.
    pub(crate) fn truncate(&mut self, end: Position) {
        self.chunks.retain(|chunk| chunk.first < end);
        if let Some(last) = self.chunks.back_mut() {
            last.split_off((end - last.first) as usize);
        }
        self.bytes = self.chunks.iter().map(|chunk| chunk.buffer.len()).sum();
    }

    /// Returns the sizes of the staged batches. The first batch of each chunk includes the mark.
    pub(crate) fn batch_sizes(&self) -> impl Iterator<Item = u64> + '_ {
        self.chunks.iter().flat_map(|chunk| {
            let mut start = 0;
            chunk
                .entries
                .iter()
                .filter(|entry| entry.kind.ends_batch())
                .map(move |entry| {
                    let size = entry.frame_end() - start;
                    start = entry.frame_end();
                    size as u64
                })
        })
    }
}

/// Returns true if the batch fits into the chunk's allocation. This is never true for a chunk that
/// was put back, because it is full.
fn fits(chunk: &Chunk, batch_bytes: usize) -> bool {
    chunk.buffer.capacity() - chunk.buffer.len() >= batch_bytes
}

/// Written records in memory: all that are not durable, and as many durable ones as the cache may
/// hold.
#[derive(Default)]
pub(crate) struct Recent {
    parts: VecDeque<Part>,
    memory: usize,
    /// The bytes of the parts that are not durable. Each write asks for them, so they are not summed there.
    unsynced_bytes: usize,
}

impl Recent {
    pub(crate) fn push(&mut self, part: Part) {
        self.unsynced_bytes += part.bytes.len();
        self.memory += part.memory();
        self.parts.push_back(part);
    }

    pub(crate) fn memory(&self) -> usize {
        self.memory
    }

    pub(crate) fn unsynced_bytes(&self) -> usize {
        self.unsynced_bytes
    }

    /// Notes that the records before `durable` are durable.
    pub(crate) fn handle_synced(&mut self, durable: Position) {
        self.unsynced_bytes = self.unsynced(durable).map(|part| part.bytes.len()).sum();
    }

    /// Discards the oldest durable parts that exceed the size of the cache, and those that every
    /// consumer has acknowledged: `passed` is the end of these. Their memory is kept for new chunks,
    /// as long as the total is no more than these parts may use anyway.
    pub(crate) fn shrink(
        &mut self,
        durable: Position,
        passed: Position,
        options: &Options,
        pool: &mut Pool,
    ) {
        let most = options.cache_bytes + options.unsynced_bytes_max() as usize;
        let is_unneeded = |part: &Part, memory| {
            part.end() <= durable && (memory > options.cache_bytes || part.end() <= passed)
        };
        while self
            .parts
            .front()
            .is_some_and(|part| is_unneeded(part, self.memory))
        {
            let Some(part) = self.parts.pop_front() else {
                return;
            };
            self.memory -= part.memory();
            pool.put(part, most.saturating_sub(self.memory));
        }
    }

    /// Returns the parts that are not durable.
    pub(crate) fn unsynced(&self, durable: Position) -> impl Iterator<Item = &Part> {
        self.parts
            .range(self.parts.partition_point(|part| part.end() <= durable)..)
    }

    /// Returns the stamp of a record, if it is in memory.
    pub(crate) fn stamp(&self, position: Position) -> Option<u64> {
        let (part, index) = self.locate(position)?;
        Some(self.parts[part].entries[index].stamp_ms)
    }

    fn locate(&self, position: Position) -> Option<(usize, usize)> {
        let part = self.parts.partition_point(|part| part.end() <= position);
        let index = position.checked_sub(self.parts.get(part)?.first)?;
        Some((part, index as usize))
    }

    /// Appends the records from `from` on to `items`, as long as `take` accepts the size of the
    /// next one. Returns false if `from` is not in memory.
    pub(crate) fn read(
        &self,
        from: Position,
        items: &mut Vec<Item>,
        mut take: impl FnMut(usize) -> bool,
    ) -> bool {
        let Some((first_part, first_index)) = self.locate(from) else {
            return false;
        };
        let mut next = from;
        let mut index = first_index;
        for part in self.parts.range(first_part..) {
            if part.first + index as u64 != next {
                return true;
            }
            for entry in &part.entries[index..] {
                if !take(entry.length as usize) {
                    return true;
                }
                let payload = part.payload(entry);
                items.push(Item::Record(Record {
                    position: next,
                    stamp_ms: entry.stamp_ms,
                    payload,
                }));
                next += 1;
            }
            index = 0;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(staging: &mut Staging) {
        staging.push(0, &[&[7; 100]], frame_bytes(100), 0);
        assert_eq!(staging.take().len(), 1);
    }

    #[test]
    fn the_unsynced_bytes_are_those_of_the_parts_after_the_last_sync() {
        let (mut staging, mut recent) = (Staging::default(), Recent::default());
        for first in 0..3 {
            staging.push(first, &[&[7; 100]], frame_bytes(100), 0);
            let chunk = staging.take().pop_front().expect("one is staged");
            recent.push(chunk.freeze());
        }
        let part_bytes = MARK_BYTES + frame_bytes(100);
        assert_eq!(recent.unsynced_bytes(), 3 * part_bytes);
        for (durable, parts) in [(0, 3), (2, 1), (3, 0)] {
            recent.handle_synced(durable);
            assert_eq!(recent.unsynced_bytes(), parts * part_bytes);
        }
    }

    #[test]
    fn the_rest_of_a_chunk_is_kept_until_a_while_without_writes() {
        let mut staging = Staging::default();
        write(&mut staging);
        staging.trim(&Recent::default());
        let room = staging.room.capacity();
        assert!((1..CHUNK_BYTES).contains(&room), "{room}");
        write(&mut staging);
        assert!(staging.room.capacity() < room, "the next write uses it");
        staging.trim(&Recent::default());
        staging.trim(&Recent::default());
        assert_eq!(staging.room.capacity(), 0);
        write(&mut staging);
    }
}
