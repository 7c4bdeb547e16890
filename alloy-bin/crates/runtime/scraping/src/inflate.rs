//! Decompresses gzip pages. If the compressed page contains its length, which is nearly always
//! true, this is done in one step.
//!
//! One step costs about half as much as decompression as a stream. The length cannot be trusted: it
//! is at the end, and it is only the length of the last member if there are several. If the result
//! does not match the length, the page is decompressed as a stream, which also gives a clear error
//! text.

use std::sync::{Mutex, MutexGuard, PoisonError};

use anyhow::Context;
use bytes::Bytes;
use libdeflater::Decompressor;
use memmap2::MmapMut;

use super::fetch::TooLarge;
use alloy_formats::{Compression, UnpackError, unpack_within};

/// Buffers that are kept between two pages, so that the next page uses warm memory.
struct Buffers {
    inflater: Decompressor,
    page: Vec<u8>,
}

/// Maximum size of the buffer that is kept. The memory of a larger page is freed at once.
const KEPT_BYTES_MAX: usize = 3 << 20;

/// The most buffers that are kept. There are only as many as pages were read at the same time.
const KEPT_MAX: usize = 16;

fn kept() -> MutexGuard<'static, Vec<Buffers>> {
    static KEPT: Mutex<Vec<Buffers>> = Mutex::new(Vec::new());
    KEPT.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Decompresses a page of less than `limit` bytes and passes it to `read`.
pub(super) fn with_inflated<R>(
    packed: &[u8],
    limit: usize,
    read: impl FnOnce(&[u8]) -> R,
) -> anyhow::Result<R> {
    with_inflated_within(packed, limit, &mut |_| true, read)
}

/// Does the same, and asks `may_grow_to` before the page takes more memory. A refusal ends the work with an error.
pub(super) fn with_inflated_within<R>(
    packed: &[u8],
    limit: usize,
    may_grow_to: &mut dyn FnMut(usize) -> bool,
    read: impl FnOnce(&[u8]) -> R,
) -> anyhow::Result<R> {
    let last = kept().pop();
    let mut buffers = last.unwrap_or_else(|| Buffers { inflater: Decompressor::new(), page: Vec::new() });
    let Buffers { inflater, page } = &mut buffers;
    let result = match at_once(inflater, packed, limit, may_grow_to, page) {
        Some(mut page) => Ok(read(page.bytes())),
        None => {
            *page = Vec::new();
            stream(packed, limit, may_grow_to).map(|page| read(&page))
        }
    };
    let mut kept = kept();
    if kept.len() < KEPT_MAX {
        kept.push(buffers);
    }
    result
}

/// The memory of a decompressed page.
enum Page<'a> {
    Kept(&'a mut [u8]),
    Mapped(MmapMut),
}

impl<'a> Page<'a> {
    /// Returns memory of this length, which is the beginning of `kept` unless it is large.
    fn new(length: usize, kept: &'a mut Vec<u8>) -> Option<Self> {
        if length > KEPT_BYTES_MAX {
            let map = MmapMut::map_anon(length).ok()?;
            // A fault for each 4 KiB takes a quarter as long as decompressing. Without huge pages, the memory works all the same.
            #[cfg(target_os = "linux")]
            let _ = map.advise(memmap2::Advice::HugePage);
            return Some(Page::Mapped(map));
        }
        if kept.len() < length {
            // New memory has zeros already, and the last page need not be copied.
            *kept = vec![0; length];
        }
        Some(Page::Kept(&mut kept[..length]))
    }

    fn bytes(&mut self) -> &mut [u8] {
        match self {
            Page::Kept(bytes) => bytes,
            Page::Mapped(map) => map,
        }
    }
}

/// Decompresses the page, into `kept` if it is not large. `None`: it has to be decompressed as a stream.
fn at_once<'a>(
    inflater: &mut Decompressor,
    packed: &[u8],
    limit: usize,
    may_grow_to: &mut dyn FnMut(usize) -> bool,
    kept: &'a mut Vec<u8>,
) -> Option<Page<'a>> {
    /// The beginning of a header without flags (magic number, deflate): only a time and two hints
    /// are between these bytes and the data.
    const PLAIN_HEADER: [u8; 4] = [0x1f, 0x8b, 8, 0];
    const HEADER_BYTES: usize = 10;
    /// The highest compression ratio of deflate. A page that claims more is not trusted.
    const RATIO_MAX: usize = 1032;
    let (rest, length) = packed.split_last_chunk::<4>()?;
    let (rest, checksum) = rest.split_last_chunk::<4>()?;
    let deflated = rest.get(HEADER_BYTES..).filter(|_| rest.starts_with(&PLAIN_HEADER))?;
    let length = u32::from_le_bytes(*length) as usize;
    if length >= limit || length > deflated.len().saturating_mul(RATIO_MAX) || !may_grow_to(length) {
        return None;
    }
    let mut page = Page::new(length, kept)?;
    let unpacked = inflater.deflate_decompress(deflated, page.bytes()).ok()?;
    (unpacked == length && crc32fast::hash(page.bytes()) == u32::from_le_bytes(*checksum)).then_some(page)
}

fn stream(packed: &[u8], limit: usize, may_grow_to: &mut dyn FnMut(usize) -> bool) -> anyhow::Result<Bytes> {
    match unpack_within(
        Bytes::copy_from_slice(packed),
        Compression::Gzip,
        limit.saturating_sub(1),
        may_grow_to,
    ) {
        Ok(page) => Ok(page),
        Err(UnpackError::Broken(error)) => Err(error).context("the page is not valid gzip"),
        Err(_) => Err(TooLarge(limit).into()),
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
        with_inflated(packed, limit, <[u8]>::to_vec)
    }

    fn goes_at_once(packed: &[u8]) -> bool {
        at_once(&mut Decompressor::new(), packed, usize::MAX, &mut |_| true, &mut Vec::new()).is_some()
    }

    #[test]
    fn a_small_answer_that_unpacks_to_much_is_refused() {
        let mut bomb = pack(GzBuilder::new(), &vec![b'#'; 1 << 20]);
        assert_eq!(unpack(&bomb, (1 << 20) + 1).expect("within the limit").len(), 1 << 20);
        assert!(unpack(&bomb, 1 << 20).expect_err("as large as the limit").is::<TooLarge>());
        let promise = bomb.len() - 4;
        bomb[promise..].copy_from_slice(&7u32.to_le_bytes());
        assert!(unpack(&bomb, 1 << 19).expect_err("over the limit, and says otherwise").is::<TooLarge>());
        bomb[promise..].copy_from_slice(&u32::MAX.to_le_bytes());
        assert!(unpack(&bomb, usize::MAX).is_err(), "nobody believes in 4 GiB");
        assert!(unpack(b"no gzip", 100).is_err());
    }

    #[test]
    fn a_large_page_is_not_kept() {
        let page = b"a 1\n".repeat(KEPT_BYTES_MAX / 4 + 1);
        let (packed, mut kept) = (pack(GzBuilder::new(), &page), Vec::new());
        let unpacked = at_once(&mut Decompressor::new(), &packed, usize::MAX, &mut |_| true, &mut kept);
        assert!(unpacked.expect("one member").bytes() == page);
        assert_eq!(kept.capacity(), 0);
    }

    #[test]
    fn whatever_gzip_allows_is_unpacked() {
        let (first, second) = (b"a 1\n".repeat(9), b"b 2\n".repeat(9));
        let plain = pack(GzBuilder::new(), &first);
        let named = pack(GzBuilder::new().filename("n").comment("c").extra("x"), &first);
        let members = [plain.clone(), pack(GzBuilder::new(), &second)].concat();
        assert!(goes_at_once(&plain) && !goes_at_once(&named) && !goes_at_once(&members));
        assert_eq!(unpack(&plain, 100).expect("one member"), first);
        assert_eq!(unpack(&named, 100).expect("a header with everything"), first);
        assert_eq!(unpack(&members, 100).expect("two members"), [first, second].concat());
        assert_eq!(unpack(&pack(GzBuilder::new(), b""), 100).expect("nothing"), b"");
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
            assert!(unpack(&packed[..length], 1000).is_err(), "cut to {length} bytes");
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
