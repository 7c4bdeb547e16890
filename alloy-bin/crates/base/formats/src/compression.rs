//! Decompresses message bodies within a size limit: a body that grows beyond it is refused before
//! it takes the memory.

use std::io::{self, Read};

use bytes::Bytes;
use flate2::bufread::{DeflateDecoder, MultiGzDecoder, ZlibDecoder};

/// The compression of a body, as `Content-Encoding` and `grpc-encoding` name it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compression {
    /// No compression.
    None,
    /// RFC 1952, with any number of members.
    Gzip,
    /// RFC 1950, which is the meaning of the name, or RFC 1951, which some clients send.
    Deflate,
    /// RFC 8878, with any number of frames.
    Zstd,
    /// A raw block, or the framed format.
    Snappy,
}

impl Compression {
    /// Returns the compression with this name, or `None` if the name is unknown.
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "" | "identity" | "none" => Some(Compression::None),
            "gzip" | "x-gzip" => Some(Compression::Gzip),
            "deflate" | "zlib" => Some(Compression::Deflate),
            "zstd" => Some(Compression::Zstd),
            "snappy" | "x-snappy-framed" => Some(Compression::Snappy),
            _ => None,
        }
    }
}

/// The reason why a body could not be decompressed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum UnpackError {
    /// The decompressed body is longer than the limit.
    #[error("the message has more than {0} bytes when it is unpacked")]
    TooLong(usize),
    /// The body is not compressed in the way that its encoding claims.
    #[error("the message is not compressed as it says: {0}")]
    Broken(#[from] io::Error),
}

/// The largest window that a zstd frame may ask us to keep: 8 MiB, which every decoder should
/// support.
const ZSTD_WINDOW_LOG_MAX: u32 = 23;
/// The first bytes of snappy's framed format.
const SNAPPY_FRAMES: &[u8] = b"\xff\x06\x00\x00sNaPpY";

/// Decompresses the body. The result has at most `bytes_max` bytes.
pub fn unpack(
    body: Bytes,
    compression: Compression,
    bytes_max: usize,
) -> Result<Bytes, UnpackError> {
    unpack_within(body, compression, bytes_max, &mut |_| true)
}

/// Decompresses the body, and asks `may_grow_to` before the result takes more memory. A refusal ends the work with
/// [`UnpackError::TooLong`].
pub fn unpack_within(
    body: Bytes,
    compression: Compression,
    bytes_max: usize,
    may_grow_to: &mut dyn FnMut(usize) -> bool,
) -> Result<Bytes, UnpackError> {
    let mut read = |decoder: &mut dyn Read| read(decoder, body.len(), bytes_max, may_grow_to);
    match compression {
        Compression::None if body.len() > bytes_max => Err(UnpackError::TooLong(bytes_max)),
        Compression::None => Ok(body),
        // An empty stream of frames may have no frame at all.
        Compression::Snappy if body.is_empty() => Ok(body),
        Compression::Gzip => read(&mut MultiGzDecoder::new(&body[..])),
        // In RFC 1950 the first byte names method 8, and the first two bytes are a multiple of 31.
        Compression::Deflate => match body.first_chunk::<2>() {
            Some(head) if head[0] & 15 == 8 && u16::from_be_bytes(*head).is_multiple_of(31) => {
                read(&mut ZlibDecoder::new(&body[..]))
            }
            _ => read(&mut DeflateDecoder::new(&body[..])),
        },
        Compression::Zstd => {
            let mut decoder = zstd::Decoder::with_buffer(&body[..])?;
            decoder.window_log_max(ZSTD_WINDOW_LOG_MAX)?;
            read(&mut decoder)
        }
        Compression::Snappy if body.starts_with(SNAPPY_FRAMES) => {
            read(&mut snap::read::FrameDecoder::new(body.as_ref()))
        }
        Compression::Snappy => match snap::raw::decompress_len(&body) {
            Ok(length) if length > bytes_max || !may_grow_to(length) => {
                Err(UnpackError::TooLong(bytes_max))
            }
            _ => {
                let plain = snap::raw::Decoder::new().decompress_vec(&body);
                Ok(plain.map_err(io::Error::from)?.into())
            }
        },
    }
}

fn read(
    decoder: &mut dyn Read,
    packed_bytes: usize,
    bytes_max: usize,
    may_grow_to: &mut dyn FnMut(usize) -> bool,
) -> Result<Bytes, UnpackError> {
    let mut plain = Vec::new();
    // A guess that is large enough for most messages; the buffer grows if the message is longer.
    let mut room = (packed_bytes * 4).max(4 << 10);
    loop {
        room = room.min(bytes_max.saturating_add(1));
        if plain.len() > bytes_max || !may_grow_to(room) {
            return Err(UnpackError::TooLong(bytes_max));
        }
        let more = room - plain.len();
        plain.reserve_exact(more);
        if decoder.take(more as u64).read_to_end(&mut plain)? < more {
            return Ok(plain.into());
        }
        room = room.saturating_mul(2);
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    /// Returns the text in every encoding that a client may use.
    fn packed(text: &[u8]) -> Vec<(Compression, Vec<u8>)> {
        let level = flate2::Compression::fast();
        let mut gzip = flate2::write::GzEncoder::new(Vec::new(), level);
        let mut zlib = flate2::write::ZlibEncoder::new(Vec::new(), level);
        let mut deflate = flate2::write::DeflateEncoder::new(Vec::new(), level);
        let mut frames = snap::write::FrameEncoder::new(Vec::new());
        gzip.write_all(text).unwrap();
        zlib.write_all(text).unwrap();
        deflate.write_all(text).unwrap();
        frames.write_all(text).unwrap();
        vec![
            (Compression::None, text.to_vec()),
            (Compression::Gzip, gzip.finish().unwrap()),
            (Compression::Deflate, zlib.finish().unwrap()),
            (Compression::Deflate, deflate.finish().unwrap()),
            (Compression::Zstd, zstd::encode_all(text, 1).unwrap()),
            (Compression::Snappy, frames.into_inner().unwrap()),
            (
                Compression::Snappy,
                snap::raw::Encoder::new().compress_vec(text).unwrap(),
            ),
        ]
    }

    #[test]
    fn what_was_packed_is_unpacked_up_to_the_limit_and_not_a_byte_further() {
        let text = vec![b'x'; 100_000];
        for (compression, body) in packed(&text) {
            let body = Bytes::from(body);
            assert_eq!(
                unpack(body.clone(), compression, text.len()).unwrap(),
                text,
                "{compression:?}"
            );
            let error = unpack(body, compression, text.len() - 1).unwrap_err();
            assert!(
                matches!(error, UnpackError::TooLong(99_999)),
                "{compression:?}: {error}"
            );
        }
    }

    #[test]
    fn memory_is_asked_for_before_it_is_used() {
        for (compression, body) in packed(&vec![b'x'; 100_000]).into_iter().skip(1) {
            let within = |room| {
                unpack_within(body.clone().into(), compression, 1 << 20, &mut |bytes| {
                    bytes <= room
                })
            };
            assert!(
                within(99_999).is_err() && within(200_000).is_ok(),
                "{compression:?}"
            );
        }
    }

    #[test]
    fn members_and_frames_behind_one_another_are_one_message() {
        for (compression, body) in
            packed(b"one")
                .into_iter()
                .zip(packed(b"two"))
                .filter_map(|(one, two)| {
                    let joins = matches!(one.0, Compression::Gzip | Compression::Zstd)
                        || one.1.starts_with(SNAPPY_FRAMES);
                    joins.then(|| (one.0, [one.1, two.1].concat()))
                })
        {
            assert_eq!(
                unpack(body.into(), compression, 100).unwrap(),
                &b"onetwo"[..],
                "{compression:?}"
            );
        }
    }

    #[test]
    fn what_is_cut_off_or_something_else_is_refused() {
        for (compression, body) in packed(&b"0123456789".repeat(10)) {
            if compression != Compression::None {
                let cut = Bytes::from(body).slice(..12);
                assert!(unpack(cut, compression, 1000).is_err(), "{compression:?}");
                assert!(
                    unpack(Bytes::from_static(&[0xff; 40]), compression, 1000).is_err(),
                    "{compression:?}"
                );
            }
        }
    }
}
