//! Reusable memory of chunks. Fresh memory costs a page fault for every 4 KiB, which is more than
//! copying a record into it.

use bytes::BytesMut;

use crate::staging::{CHUNK_BYTES, Entry, Part, SMALL_CHUNK_BYTES};

/// Buffers and lists of entries for reuse.
pub(crate) struct Pool {
    /// The capacity of new buffers: half of what is written between two trims, within limits.
    chunk_bytes: usize,
    /// The number of bytes that were written since the last trim.
    written: usize,
    buffers: Vec<BytesMut>,
    lists: Vec<Vec<Entry>>,
    bytes: usize,
    /// The smallest number of unused buffers since the last trim.
    unused: usize,
}

impl Default for Pool {
    fn default() -> Self {
        Pool {
            chunk_bytes: SMALL_CHUNK_BYTES,
            written: 0,
            buffers: Vec::new(),
            lists: Vec::new(),
            bytes: 0,
            unused: 0,
        }
    }
}

impl Pool {
    /// Notes the number of bytes that were written.
    pub(crate) fn wrote(&mut self, bytes: usize) {
        self.written = self.written.saturating_add(bytes);
        self.chunk_bytes = self.chunk_bytes.max(chunk_bytes(self.written));
    }

    /// Returns the bytes kept for reuse.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Takes over the memory of a part that no reader uses any more, unless the pool would then
    /// exceed `limit` bytes.
    pub(crate) fn put(&mut self, part: Part, limit: usize) {
        let Part {
            bytes,
            entries: mut list,
            ..
        } = part;
        let list_bytes = list.capacity() * size_of::<Entry>();
        if self.bytes + list_bytes <= limit {
            list.clear();
            self.bytes += list_bytes;
            self.lists.push(list);
        }
        if self.bytes + self.chunk_bytes > limit {
            return;
        }
        // The parts of one chunk share its memory, which becomes free with the last of them.
        let Ok(mut buffer) = bytes.try_into_mut() else {
            return;
        };
        buffer.clear();
        if buffer.try_reclaim(self.chunk_bytes) && buffer.capacity() <= 2 * self.chunk_bytes {
            self.bytes += buffer.capacity();
            self.buffers.push(buffer);
        }
    }

    /// Returns an empty buffer with at least this capacity.
    pub(crate) fn buffer(&mut self, bytes: usize) -> BytesMut {
        let needed = bytes.max(self.chunk_bytes);
        // Larger records get their own buffers, which are not reused.
        while let Some(buffer) = self.buffers.pop_if(|_| bytes <= self.chunk_bytes) {
            self.bytes = self.bytes.saturating_sub(buffer.capacity());
            self.unused = self.unused.min(self.buffers.len());
            // Others are from a time of smaller writes.
            if buffer.capacity() >= needed {
                return buffer;
            }
        }
        BytesMut::with_capacity(needed)
    }

    /// Returns an empty list.
    pub(crate) fn list(&mut self) -> Vec<Entry> {
        let list = self.lists.pop().unwrap_or_default();
        self.bytes = self
            .bytes
            .saturating_sub(list.capacity() * size_of::<Entry>());
        list
    }

    /// Frees the memory that was not needed since the last call.
    pub(crate) fn trim(&mut self) {
        let unused = std::mem::take(&mut self.unused).min(self.buffers.len());
        for buffer in self.buffers.drain(..unused) {
            self.bytes = self.bytes.saturating_sub(buffer.capacity());
        }
        if self.buffers.is_empty() {
            self.lists.clear();
            self.bytes = 0;
        }
        self.unused = self.buffers.len();
        self.chunk_bytes = chunk_bytes(std::mem::take(&mut self.written)).max(self.chunk_bytes / 2);
    }
}

/// Returns the capacity of buffers if so many bytes are written between two trims.
fn chunk_bytes(written: usize) -> usize {
    (written / 2)
        .min(CHUNK_BYTES)
        .next_power_of_two()
        .max(SMALL_CHUNK_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(buffer: BytesMut) -> Part {
        Part {
            first: 0,
            bytes: buffer.freeze(),
            entries: Vec::new(),
        }
    }

    #[test]
    fn a_buffer_comes_back_when_its_last_reader_is_gone() {
        let mut pool = Pool::default();
        let mut buffer = pool.buffer(100);
        buffer.resize(1000, 1);
        let address = buffer.as_ptr();
        let front = buffer.split_to(600);
        let (front, rear) = (part(front), part(buffer));
        let reader = rear.bytes.slice(10..20);
        pool.put(front, usize::MAX);
        pool.put(rear, usize::MAX);
        assert_eq!(pool.bytes(), 0, "somebody still reads it");
        assert_eq!(reader, [1; 10][..]);

        let mut buffer = pool.buffer(100);
        buffer.resize(1000, 2);
        let same = buffer.as_ptr();
        let front = buffer.split_to(600);
        pool.put(part(front), usize::MAX);
        assert_eq!(pool.bytes(), 0);
        pool.put(part(buffer), usize::MAX);
        assert!(pool.bytes() >= SMALL_CHUNK_BYTES);
        let again = pool.buffer(100);
        assert_eq!((again.as_ptr(), again.len()), (same, 0));
        assert_ne!(address, same);
    }

    #[test]
    fn what_is_not_needed_goes_at_the_second_trim() {
        let mut pool = Pool::default();
        let buffers = [pool.buffer(1), pool.buffer(1)];
        buffers
            .into_iter()
            .for_each(|buffer| pool.put(part(buffer), usize::MAX));
        pool.trim();
        let used = pool.buffer(1);
        pool.put(part(used), usize::MAX);
        pool.trim();
        assert_eq!(
            pool.bytes(),
            SMALL_CHUNK_BYTES,
            "one was in use, one was not"
        );
        pool.trim();
        assert_eq!(pool.bytes(), 0);
    }

    #[test]
    fn buffers_grow_and_shrink_with_what_is_written() {
        let mut pool = Pool::default();
        let small = pool.buffer(1);
        assert_eq!(small.capacity(), SMALL_CHUNK_BYTES);
        pool.put(part(small), usize::MAX);
        (0..6).for_each(|_| pool.wrote(SMALL_CHUNK_BYTES));
        let large = pool.buffer(1);
        assert_eq!((large.capacity(), pool.bytes()), (4 * SMALL_CHUNK_BYTES, 0));
        for half in [4, 2, 1, 1] {
            assert_eq!(pool.buffer(1).capacity(), half * SMALL_CHUNK_BYTES);
            pool.trim();
            pool.trim();
        }
        pool.put(part(large), usize::MAX);
        assert_eq!(pool.bytes(), 0, "it is too large for the writes of today");
    }

    #[test]
    fn the_limit_holds() {
        let mut pool = Pool::default();
        let buffers = [pool.buffer(1), pool.buffer(1), pool.buffer(1)];
        buffers
            .into_iter()
            .for_each(|buffer| pool.put(part(buffer), 2 * SMALL_CHUNK_BYTES));
        assert_eq!(pool.bytes(), 2 * SMALL_CHUNK_BYTES);
    }
}
