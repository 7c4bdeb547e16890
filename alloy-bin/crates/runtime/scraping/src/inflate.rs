//! Decompresses gzip pages: usual ones in one step, which is faster, and large ones in parts, so that they are never in memory
//! as a whole.
//!
//! The length of a page stands at its end, and cannot be trusted: it is only the length of the last member if there are
//! several. If the result does not match the length, the page is decompressed in parts, which also gives a clear error text.

use std::io::Read as _;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Context;
use flate2::bufread::MultiGzDecoder;
use libdeflater::Decompressor;

use super::fetch::TooLarge;
use alloy_formats::PagePart;

/// Takes a part of a page, and returns the number of bytes that it has read. The next part begins with the others.
pub(super) type Take<'a> = dyn FnMut(PagePart<'_>) -> anyhow::Result<usize> + 'a;

/// Buffers that are kept between two pages, so that the next page uses warm memory.
struct Buffers {
    inflater: Decompressor,
    page: Vec<u8>,
}

/// The time after which unused buffers are freed. Pages are rarely read at the same time, except after a start.
const IDLE: Duration = Duration::from_secs(5);

/// The largest page that is decompressed in one step, and the largest buffer that is kept. Tests have short pages.
pub(super) const WHOLE_BYTES_MAX: usize = if cfg!(test) { 200 } else { 3 << 20 };
/// The usual size of a part, which fits into the processor's L2 cache.
const PART_BYTES: usize = if cfg!(test) { 50 } else { 256 << 10 };

/// The most buffers that are kept. There are only as many as pages were read at the same time.
const KEPT_MAX: usize = 16;

/// Returns the buffers, each with the time of its last use.
fn kept() -> MutexGuard<'static, Vec<(Buffers, Instant)>> {
    static KEPT: Mutex<Vec<(Buffers, Instant)>> = Mutex::new(Vec::new());
    KEPT.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the length that a compressed page states.
pub(super) fn stated_length(packed: &[u8]) -> usize {
    packed
        .last_chunk()
        .map_or(0, |length| u32::from_le_bytes(*length) as usize)
}

/// Decompresses a page of less than `limit` bytes, and passes it to `take`.
pub(super) fn inflate(packed: &[u8], limit: usize, take: &mut Take<'_>) -> anyhow::Result<()> {
    let last = kept().pop().map(|(buffers, _)| buffers);
    let mut buffers = last.unwrap_or_else(|| Buffers {
        inflater: Decompressor::new(),
        page: Vec::new(),
    });
    let result = match buffers.at_once(packed, limit) {
        Some(bytes) => take(PagePart {
            bytes,
            is_last: true,
        })
        .map(drop),
        None => buffers.in_parts(packed, limit, take),
    };
    if buffers.page.len() > WHOLE_BYTES_MAX {
        buffers.page = Vec::new();
    }
    let (mut kept, now) = (kept(), Instant::now());
    kept.retain(|(_, used)| now - *used < IDLE);
    if kept.len() < KEPT_MAX {
        kept.push((buffers, now));
    }
    result
}

impl Buffers {
    /// Returns the whole page. `None`: it has to be decompressed in parts.
    fn at_once(&mut self, packed: &[u8], limit: usize) -> Option<&[u8]> {
        /// The beginning of a header without flags (magic number, deflate): only a time and two hints
        /// are between these bytes and the data.
        const PLAIN_HEADER: [u8; 4] = [0x1f, 0x8b, 8, 0];
        const HEADER_BYTES: usize = 10;
        let length = Some(stated_length(packed))
            .filter(|length| *length < limit && *length <= WHOLE_BYTES_MAX)?;
        let (rest, checksum) = packed.split_last_chunk::<4>()?.0.split_last_chunk::<4>()?;
        let deflated = rest
            .get(HEADER_BYTES..)
            .filter(|_| rest.starts_with(&PLAIN_HEADER))?;
        if self.page.len() < length {
            // New memory has zeros already, and the last page need not be copied.
            self.page = vec![0; length];
        }
        let page = &mut self.page[..length];
        let unpacked = self.inflater.deflate_decompress(deflated, page).ok()?;
        (unpacked == length && crc32fast::hash(page) == u32::from_le_bytes(*checksum))
            .then_some(page)
    }

    fn in_parts(&mut self, packed: &[u8], limit: usize, take: &mut Take<'_>) -> anyhow::Result<()> {
        let (mut decoder, mut page_bytes, mut filled) = (MultiGzDecoder::new(packed), 0, 0);
        loop {
            // A very long line is offered again with twice the bytes, so the time stays linear.
            let end = PART_BYTES.max(2 * filled);
            self.page.resize(self.page.len().max(end), 0);
            let mut is_last = false;
            while filled < end && !is_last {
                let bytes = decoder
                    .read(&mut self.page[filled..end])
                    .context("the page is not valid gzip")?;
                (filled, page_bytes, is_last) = (filled + bytes, page_bytes + bytes, bytes == 0);
            }
            anyhow::ensure!(page_bytes < limit, TooLarge(limit));
            let read = take(PagePart {
                bytes: &self.page[..filled],
                is_last,
            })?;
            if is_last {
                return Ok(());
            }
            self.page.copy_within(read..filled, 0);
            filled -= read;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use flate2::{Compression, GzBuilder};
    use proptest::prelude::*;

    use super::*;

    fn pack(builder: GzBuilder, page: &[u8]) -> Vec<u8> {
        let mut packer = builder.write(Vec::new(), Compression::default());
        packer.write_all(page).expect("memory");
        packer.finish().expect("memory")
    }

    fn unpack(packed: &[u8], limit: usize) -> anyhow::Result<Vec<u8>> {
        let mut page = Vec::new();
        let mut take = |part: PagePart<'_>| {
            let line_end = part
                .bytes
                .iter()
                .rposition(|byte| *byte == b'\n')
                .filter(|_| !part.is_last);
            let read = line_end.map_or(if part.is_last { part.bytes.len() } else { 0 }, |end| {
                end + 1
            });
            page.extend_from_slice(&part.bytes[..read]);
            Ok(read)
        };
        inflate(packed, limit, &mut take).map(|()| page)
    }

    fn goes_at_once(packed: &[u8]) -> bool {
        Buffers {
            inflater: Decompressor::new(),
            page: Vec::new(),
        }
        .at_once(packed, usize::MAX)
        .is_some()
    }

    #[test]
    fn a_small_answer_that_unpacks_to_much_is_refused() {
        let mut bomb = pack(GzBuilder::new(), &vec![b'#'; 1 << 20]);
        assert_eq!(
            unpack(&bomb, (1 << 20) + 1)
                .expect("within the limit")
                .len(),
            1 << 20
        );
        assert!(
            unpack(&bomb, 1 << 20)
                .expect_err("as large as the limit")
                .is::<TooLarge>()
        );
        let promise = bomb.len() - 4;
        bomb[promise..].copy_from_slice(&7u32.to_le_bytes());
        assert!(
            unpack(&bomb, 1 << 19)
                .expect_err("over the limit, and says otherwise")
                .is::<TooLarge>()
        );
        bomb[promise..].copy_from_slice(&u32::MAX.to_le_bytes());
        assert!(
            unpack(&bomb, usize::MAX).is_err(),
            "nobody believes in 4 GiB"
        );
        assert!(unpack(b"no gzip", 100).is_err());
    }

    #[test]
    fn a_large_page_is_never_in_memory_as_a_whole() {
        let (page, mut longest) = (b"a 1\n".repeat(WHOLE_BYTES_MAX), 0);
        let mut take = |part: PagePart<'_>| {
            longest = longest.max(part.bytes.len());
            Ok(part.bytes.len().saturating_sub(3))
        };
        inflate(&pack(GzBuilder::new(), &page), usize::MAX, &mut take).expect("valid");
        assert_eq!(longest, PART_BYTES);
    }

    #[test]
    fn whatever_gzip_allows_is_unpacked() {
        let (first, second) = (b"a 1\n".repeat(9), b"b 2\n".repeat(9));
        let plain = pack(GzBuilder::new(), &first);
        let named = pack(
            GzBuilder::new().filename("n").comment("c").extra("x"),
            &first,
        );
        let members = [plain.clone(), pack(GzBuilder::new(), &second)].concat();
        assert!(goes_at_once(&plain) && !goes_at_once(&named) && !goes_at_once(&members));
        assert_eq!(unpack(&plain, 100).expect("one member"), first);
        assert_eq!(
            unpack(&named, 100).expect("a header with everything"),
            first
        );
        assert_eq!(
            unpack(&members, 100).expect("two members"),
            [first, second].concat()
        );
        assert_eq!(
            unpack(&pack(GzBuilder::new(), b""), 100).expect("nothing"),
            b""
        );
    }

    #[test]
    fn a_flipped_bit_is_never_taken_for_a_page() {
        let page = b"a 1\nb{x=\"1\"} 2\n".repeat(3);
        let packed = pack(GzBuilder::new(), &page);
        // The time and the two hints of the header have no effect.
        for bit in (0..packed.len() * 8).filter(|bit| !(32..80).contains(bit)) {
            let mut broken = packed.clone();
            broken[bit / 8] ^= 1 << (bit % 8);
            if let Ok(unpacked) = unpack(&broken, 1000) {
                assert!(unpacked == page, "bit {bit}");
            }
        }
        for length in 0..packed.len() {
            assert!(
                unpack(&packed[..length], 1000).is_err(),
                "cut to {length} bytes"
            );
        }
    }

    proptest! {
        #[test]
        fn any_page_comes_back(page in prop::collection::vec(any::<u8>(), 0..3000), shorter in 0usize..3000) {
            let packed = pack(GzBuilder::new(), &page);
            prop_assert_eq!(unpack(&packed, 3001).expect("valid"), page.as_slice());
            // No data of an earlier, longer page may appear in the result.
            let end = shorter.min(page.len());
            prop_assert_eq!(unpack(&pack(GzBuilder::new(), &page[..end]), 3001).expect("valid"), &page[..end]);
        }
    }
}
