//! The page that the next owner of a target gets, to find the series that end: its compression, its format, and its bytes.
//!
//! IMPORTANT: members with different versions read each other's pages. Earlier ones send the page as it was scraped.

use std::io::Read as _;

use flate2::read::GzEncoder;

use super::body::Body;
use alloy_formats::{Format, TextFormat, compress, decompress};

const FORMATS: [Format; 3] = [
    Format::Text(TextFormat::Prometheus),
    Format::Text(TextFormat::OpenMetrics),
    Format::Protobuf,
];
const GZIP: u8 = 0;
const SNAPPY: u8 = 1;
/// Any number of zstd frames. Only the copies for a crash and pages with the state of a reducer have them.
const ZSTD: u8 = 2;
/// The first bytes of a page in Prometheus text that consists of zstd frames.
pub(super) const ZSTD_HEAD: [u8; 2] = [ZSTD, 0];

/// The beginning of a zstd frame that decoders skip (RFC 8878, section 3.1.2). If it is the first frame, it has the state of
/// the target's reducer.
const SKIPPABLE: [u8; 4] = 0x184D_2A50_u32.to_le_bytes();

/// Returns the first bytes of a page that has the state of a reducer. The zstd frames of the series follow.
pub(super) fn head_with_state(state: &[u8]) -> Vec<u8> {
    let length = (state.len() as u32).to_le_bytes();
    [&ZSTD_HEAD[..], &SKIPPABLE, &length, state].concat()
}

/// Returns the state of a reducer that a page has.
pub(super) fn state(handed: &[u8]) -> Option<&[u8]> {
    let frame = handed.strip_prefix(&ZSTD_HEAD)?.strip_prefix(&SKIPPABLE)?;
    let (length, rest) = frame.split_first_chunk()?;
    rest.get(..u32::from_le_bytes(*length) as usize)
}

/// Compresses a page in Prometheus text: with snappy, which is fast, or else with gzip. `None`: it has `bytes_max` bytes or more even so.
pub(super) fn pack(page: &[u8], bytes_max: usize) -> Option<Vec<u8>> {
    let (mut packing, mut bytes) = (SNAPPY, compress(page));
    if bytes.len() >= bytes_max {
        (packing, bytes) = (GZIP, Vec::new());
        GzEncoder::new(page, flate2::Compression::fast())
            .read_to_end(&mut bytes)
            .expect("memory can be read");
    }
    (bytes.len() < bytes_max).then(|| [&[packing, 0], bytes.as_slice()].concat())
}

/// Passes the page and its format to `read`. `None`: the data is damaged.
pub(super) fn unpack<R>(
    handed: &[u8],
    read: impl FnOnce(&mut Body<'_>, Format) -> Option<R>,
) -> Option<R> {
    let [packing, format, bytes @ ..] = handed else {
        return None;
    };
    let format = *FORMATS.get(usize::from(*format))?;
    match *packing {
        // No limit is needed: the page was within the limit when it was received.
        GZIP => read(&mut Body::gzip(bytes, usize::MAX), format),
        SNAPPY => read(&mut Body::plain(&decompress(bytes)?), format),
        ZSTD => read(&mut Body::plain(&zstd::decode_all(bytes).ok()?), format),
        _ => None,
    }
}
