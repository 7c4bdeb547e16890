//! Writes a snappy block from literals and copies. Neighbours are joined if they continue each other.

use bytes::Bytes;

use crate::protobuf::put_varint;
use crate::wire::varint;

/// The farthest distance of a copy that takes three bytes. Others take five. Most encoders have none of these, because
/// they compress 64 KiB at a time, but all decoders know them.
const DISTANCE_MAX: usize = u16::MAX as usize;
/// The farthest distance and the lengths of a copy that takes two bytes.
const NEAR_MAX: usize = 2047;
const NEAR_LENGTHS: std::ops::RangeInclusive<usize> = 4..=11;
/// The longest copy and the longest literal with one byte for their length.
const COPY_MAX: usize = 64;
const LITERAL_MAX: usize = 60;
/// Fewer bytes than this take less room as a literal than as a copy.
const COPY_MIN: usize = 4;
/// The room for the length with which a block begins.
const PREFIX_BYTES: usize = 5;

/// A block that is being written.
pub(super) struct Block {
    out: Vec<u8>,
    /// The number of uncompressed bytes.
    plain_bytes: usize,
    /// The distance and the length of a copy that is not written yet, because it may go on.
    distance: usize,
    copied: usize,
    /// The length of the last element, if that is a literal with one byte for its length. Otherwise 0.
    literal: usize,
}

/// Up to eight bytes, the first one lowest. They are written faster than a slice.
#[derive(Clone, Copy)]
pub(super) struct Word {
    pub(super) bits: u64,
    pub(super) length: usize,
}

impl Block {
    /// Begins a block with the content of another one, which may be empty.
    pub(super) fn after(mut block: &[u8], capacity: usize) -> Self {
        let plain_bytes = varint(&mut block).unwrap_or(0) as usize;
        let mut out = Vec::with_capacity(PREFIX_BYTES + block.len() + capacity);
        out.resize(PREFIX_BYTES, 0);
        out.extend_from_slice(block);
        Block {
            out,
            plain_bytes,
            distance: 0,
            copied: 0,
            literal: 0,
        }
    }

    /// Returns the position of the next uncompressed byte.
    #[inline(always)]
    pub(super) fn position(&self) -> usize {
        self.plain_bytes
    }

    /// Appends the `length` bytes that stand at the position `from`.
    #[inline(always)]
    pub(super) fn copy(&mut self, from: usize, length: usize) {
        let distance = self.plain_bytes - from;
        if distance != self.distance {
            self.end_copy();
            self.distance = distance;
        }
        self.continue_copy(length);
    }

    /// Appends the bytes that follow those of the last copy. Nothing else was appended since.
    #[inline(always)]
    pub(super) fn continue_copy(&mut self, length: usize) {
        self.copied += length;
        self.plain_bytes += length;
    }

    /// Returns true if a copy of these bytes is shorter than a literal.
    #[inline(always)]
    pub(super) fn gains_by_copy(&self, from: usize, length: usize) -> bool {
        length >= COPY_MIN || self.copied > 0 && self.plain_bytes - from == self.distance
    }

    /// Appends a literal.
    #[inline(always)]
    pub(super) fn word(&mut self, word: Word) {
        if word.length > 0 {
            self.begin_literal(word.length);
            self.put(word);
        }
    }

    /// Appends a literal.
    #[inline]
    pub(super) fn literal(&mut self, bytes: &[u8]) {
        if !bytes.is_empty() {
            self.begin_literal(bytes.len());
            self.out.extend_from_slice(bytes);
        }
    }

    /// Returns the block. `None`: it is longer than the format allows.
    pub(super) fn finish(mut self) -> Option<Bytes> {
        self.end_copy();
        let mut prefix = Vec::new();
        put_varint(&mut prefix, u32::try_from(self.plain_bytes).ok()?.into());
        let start = PREFIX_BYTES - prefix.len();
        self.out[start..PREFIX_BYTES].copy_from_slice(&prefix);
        Some(Bytes::from(self.out).slice(start..))
    }

    /// Writes the tag of a literal, or adds the length to the tag of the last one.
    #[inline(always)]
    fn begin_literal(&mut self, length: usize) {
        self.end_copy();
        self.plain_bytes += length;
        let tag = |length: usize| ((length - 1) << 2) as u8;
        if self.literal > 0 && self.literal + length <= LITERAL_MAX {
            let tag_at = self.out.len() - self.literal - 1;
            self.literal += length;
            self.out[tag_at] = tag(self.literal);
        } else if length <= LITERAL_MAX {
            self.literal = length;
            self.out.push(tag(length));
        } else {
            let word = Word {
                bits: length as u64 - 1,
                length: (length - 1).ilog2() as usize / 8 + 1,
            };
            self.literal = 0;
            self.out.push(tag(LITERAL_MAX + word.length));
            self.put(word);
        }
    }

    #[inline(always)]
    fn end_copy(&mut self) {
        let (mut left, distance) = (std::mem::take(&mut self.copied), self.distance as u64);
        if left == 0 {
            return;
        }
        self.literal = 0;
        let (kind, bytes) = if self.distance <= DISTANCE_MAX {
            (2, 3)
        } else {
            (3, 5)
        };
        let far = |length: usize| Word {
            bits: distance << 8 | (length as u64 - 1) << 2 | kind,
            length: bytes,
        };
        while left > COPY_MAX {
            self.put(far(COPY_MAX));
            left -= COPY_MAX;
        }
        let is_near = self.distance <= NEAR_MAX && NEAR_LENGTHS.contains(&left);
        let near = || Word {
            bits: (distance & 0xff) << 8 | distance >> 8 << 5 | (left as u64 - 4) << 2 | 1,
            length: 2,
        };
        self.put(if is_near { near() } else { far(left) });
    }

    #[inline(always)]
    fn put(&mut self, word: Word) {
        let end = self.out.len() + word.length;
        self.out.extend_from_slice(&word.bits.to_le_bytes());
        self.out.truncate(end);
    }
}

impl Word {
    /// Returns the bytes from `start` to `end`.
    #[inline(always)]
    pub(super) fn part(self, start: usize, end: usize) -> Word {
        Word {
            bits: self.bits.unbounded_shr(8 * start as u32),
            length: end - start,
        }
    }
}
