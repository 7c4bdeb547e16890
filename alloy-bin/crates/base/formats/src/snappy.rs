//! Compresses a piece to one snappy block, and joins many blocks to one request body.
//!
//! A raw block consists of the uncompressed length as a varint, followed by elements. An element is
//! a literal or a copy from a relative position, so it has the same meaning after other elements.
//! Therefore blocks are joined by removing their lengths and writing the sum in front. The result
//! decodes to the concatenation. Format:
//! <https://github.com/google/snappy/blob/main/format_description.txt>.

use bytes::Bytes;
use snap::raw::Encoder;

use super::protobuf::put_varint;
use super::spares::Spares;

/// The maximum length of the prefix: a length has at most 32 bits, so it needs at most five bytes.
const PREFIX_BYTES_MAX: usize = 5;

/// The encoder's table, and a buffer for its worst case, 7/6 of the uncompressed length. The table is too large to be moved.
/// Without reuse, allocating them would take a quarter of the time to compress a small piece.
static SCRATCH: Spares<(Box<Encoder>, Vec<u8>)> = Spares::new();
/// The largest buffer that is kept. Pieces of 2,000 series with long labels have about 1
/// MiB.
const SCRATCH_BYTES_MAX: usize = 2 << 20;

/// Compresses data to one raw block.
///
/// # Panics
/// Panics if `plain` has more than 4 GiB, which the format does not support. The limit for batches
/// is far lower.
pub fn compress(plain: &[u8]) -> Vec<u8> {
    let new = || (Box::new(Encoder::new()), Vec::new());
    SCRATCH.with(new, |(encoder, room)| {
        let most = snap::raw::max_compress_len(plain.len());
        if room.len() < most {
            room.resize(most, 0);
        }
        let length = encoder
            .compress(plain, room)
            .expect("a batch is limited far below 4 GiB");
        let block = room[..length].to_vec();
        room.truncate(SCRATCH_BYTES_MAX);
        room.shrink_to(SCRATCH_BYTES_MAX);
        block
    })
}

/// Decompresses a block. Returns `None` if it is invalid.
pub fn decompress(block: &[u8]) -> Option<Vec<u8>> {
    snap::raw::Decoder::new().decompress_vec(block).ok()
}

/// Returns the uncompressed length that the block claims, without checking it. Returns `None` if
/// the block has no valid length.
pub fn decompressed_len(block: &[u8]) -> Option<usize> {
    snap::raw::decompress_len(block).ok()
}

/// Returns the first uncompressed byte. A block begins with a literal, which contains that byte
/// unchanged.
pub(super) fn first_byte(block: &[u8]) -> Option<u8> {
    let (_, prefix_bytes) = read_prefix(block).ok()?;
    let tag = block.get(prefix_bytes)?;
    // A literal's length minus one is in the tag if it is less than 60. Tags from 60 on give the
    // number of bytes after the tag that contain it.
    let length_bytes = usize::from(tag >> 2).saturating_sub(59);
    let first = block.get(prefix_bytes + 1 + length_bytes)?;
    (tag & 3 == 0).then_some(*first)
}

/// Joins several blocks to one; see [`Splice`].
pub fn join(blocks: &[Bytes]) -> Result<Bytes, SpliceError> {
    let mut splice = Splice::new();
    for block in blocks {
        splice.push(block.clone())?;
    }
    Ok(splice.to_bytes())
}

/// Raw blocks that are being joined to one. Nothing is copied until [`Splice::to_bytes`] is called.
#[derive(Debug, Clone, Default)]
pub struct Splice {
    plain_bytes: u32,
    elements_bytes: usize,
    elements: Vec<Bytes>,
}

impl Splice {
    /// Returns a splice without blocks.
    pub fn new() -> Self {
        Splice::default()
    }

    /// Adds a block. After an error the splice is unchanged.
    pub fn push(&mut self, block: Bytes) -> Result<(), SpliceError> {
        let (plain_bytes, prefix_bytes) = read_prefix(&block)?;
        if (plain_bytes == 0) != (block.len() == prefix_bytes) {
            return Err(SpliceError::Length);
        }
        self.plain_bytes = self
            .plain_bytes
            .checked_add(plain_bytes)
            .ok_or(SpliceError::TooLarge)?;
        self.elements_bytes += block.len() - prefix_bytes;
        self.elements.push(block.slice(prefix_bytes..));
        Ok(())
    }

    /// Returns the joined block as one buffer.
    pub fn to_bytes(&self) -> Bytes {
        let mut joined = Vec::with_capacity(PREFIX_BYTES_MAX + self.elements_bytes);
        put_varint(&mut joined, self.plain_bytes.into());
        for elements in &self.elements {
            joined.extend_from_slice(elements);
        }
        joined.into()
    }
}

/// The reason why blocks can't be joined.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SpliceError {
    /// The block does not begin with a length of at most 32 bits. It is damaged or not a raw block;
    /// leave it out.
    #[error("the block does not begin with a length")]
    Prefix,
    /// The block's length and content contradict each other: one of them is empty and the other is
    /// not. The block is damaged; leave it out.
    #[error("the block's length does not fit its content")]
    Length,
    /// The pieces have different compressions. Each of them can be sent alone.
    #[error("the pieces are compressed in different ways")]
    Mixed,
    /// The joined block would decompress to more than 4 GiB. Send the blocks so far, and begin a
    /// new request.
    #[error("the blocks together exceed 4 GiB")]
    TooLarge,
    /// A block does not contain a message that can be joined. It is damaged; leave it out.
    #[error("a block is no message of its protocol")]
    Message,
}

/// Returns the uncompressed length, and the length of the prefix that contains it.
fn read_prefix(block: &[u8]) -> Result<(u32, usize), SpliceError> {
    let mut value = 0u64;
    for (index, byte) in block.iter().take(PREFIX_BYTES_MAX).enumerate() {
        value |= u64::from(byte & 0x7f) << (7 * index);
        if byte & 0x80 == 0 {
            let value = u32::try_from(value).map_err(|_| SpliceError::Prefix)?;
            return Ok((value, index + 1));
        }
    }
    Err(SpliceError::Prefix)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn splice(pieces: &[Vec<u8>]) -> Splice {
        let mut splice = Splice::new();
        for piece in pieces {
            splice.push(compress(piece).into()).unwrap();
        }
        splice
    }

    fn check(pieces: &[Vec<u8>]) {
        let splice = splice(pieces);
        let body = splice.to_bytes();
        let plain = pieces.concat();
        assert!(snap::raw::Decoder::new().decompress_vec(&body).unwrap() == plain);
        for piece in pieces {
            assert_eq!(first_byte(&compress(piece)), piece.first().copied());
        }
    }

    #[test]
    fn joined_blocks_decode_to_the_concatenation() {
        let text: Vec<u8> = (0..40_000)
            .flat_map(|n: u32| format!("series_{} ", n % 977).into_bytes())
            .collect();
        assert!(text.len() > 4 * 65_536);
        check(&[]);
        check(&[vec![]]);
        check(&[vec![], vec![1], vec![]]);
        check(&[text.clone(), vec![], text.clone()]);
        check(&[vec![0; 65_536], vec![0; 65_537], text]);
    }

    #[test]
    fn what_is_no_block_is_refused_and_changes_nothing() {
        let check = |block: &'static [u8], expected: SpliceError| {
            let mut splice = splice(&[b"before".to_vec()]);
            assert_eq!(splice.push(Bytes::from_static(block)), Err(expected));
            assert_eq!(
                snap::raw::Decoder::new()
                    .decompress_vec(&splice.to_bytes())
                    .unwrap(),
                b"before"
            );
        };
        check(b"", SpliceError::Prefix);
        check(b"\x80", SpliceError::Prefix);
        check(b"\xff\xff\xff\xff\xff", SpliceError::Prefix);
        check(b"\xff\xff\xff\xff\x1f", SpliceError::Prefix);
        check(b"\x05", SpliceError::Length);
        check(b"\x00\x00a", SpliceError::Length);
        check(b"\xff\xff\xff\xff\x0f\x00", SpliceError::TooLarge);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn random_pieces_survive(
            pieces in prop::collection::vec(
                (prop::collection::vec(any::<u8>(), 0..40), 0usize..3_000).prop_map(|(unit, times)| unit.repeat(times)),
                0..8,
            )
        ) {
            check(&pieces);
        }
    }
}
