//! Compresses a piece of a Loki push so that its streams can be merged with those of other pieces without compressing
//! their lines again. The result is an ordinary snappy block, with a *section* for each stream:
//!
//! ```text
//! | literal: tag and length of the stream, its labels, the first bytes of its lines | the other bytes, compressed alone |
//! ```
//! No copy refers to the literal, so it can be replaced. Its length has four bytes, which marks the section: an encoder
//! that compresses 64 KiB at a time needs two at most.

use std::collections::HashMap;

use bytes::Bytes;

use super::line_list::{DISORDER_MS, time_ms};
use super::protobuf::put_varint;
use super::snappy::{compress, decompress, decompressed_len};
use super::wire::{Fields, varint};
use crate::proto::loki::{push_request, stream_adapter};
use crate::protobuf::tag::delimited;

const STREAM: u8 = delimited(push_request::STREAMS);
/// The tags of literals whose lengths have four and two bytes.
const MARK: u8 = 63 << 2;
const LITERAL: u8 = 61 << 2;
/// The bytes of the lines in the literal. They include the time of the first line.
const FIRST_BYTES: usize = 32;
/// The least average size of the streams of a piece that gets sections. Smaller ones compress much better together.
const STREAM_BYTES_MIN: usize = 16 << 10;
/// The most by which the time of a line in a section differs from that of the first one.
const SPREAD_MS: i64 = DISORDER_MS / 4;

/// The lines of one stream in one block.
struct Section<'a> {
    /// The whole field of the labels.
    labels: &'a [u8],
    /// The first bytes of the lines, and the snappy elements for the others.
    first: &'a [u8],
    elements: &'a [u8],
    /// The size of the lines without compression.
    bytes: usize,
}

/// Compresses a piece of a push request for [`join_streams`](crate::join_streams).
pub fn compress_streams(plain: &[u8]) -> Vec<u8> {
    let is_large = plain.len() >= Fields::of(plain).count() * STREAM_BYTES_MIN;
    let block = is_large.then(|| with_sections(plain)).flatten();
    block.unwrap_or_else(|| compress(plain))
}

/// Joins the blocks to a request that names each stream once. Returns `None` if they have to be decompressed: much of
/// them has no sections, or the lines of a stream may need sorting.
pub(super) fn join_sections(blocks: &[Bytes]) -> Option<Bytes> {
    let (mut all_bytes, mut other_bytes) = (0, 0);
    for block in blocks {
        let bytes = decompressed_len(block)?;
        all_bytes += bytes;
        other_bytes += if has_sections(block) { 0 } else { bytes };
    }
    if other_bytes >= all_bytes / 4 {
        return None;
    }
    let convert = |block: &Bytes| match has_sections(block) {
        true => Some(block.clone()),
        false => with_sections(&decompress(block)?).map(Bytes::from),
    };
    let blocks: Vec<Bytes> = blocks.iter().map(convert).collect::<Option<_>>()?;
    let mut numbers = HashMap::new();
    let mut streams: Vec<Vec<Section<'_>>> = Vec::new();
    for block in &blocks {
        for section in sections(block)? {
            let number = *numbers.entry(section.labels).or_insert(streams.len());
            streams.resize_with(streams.len().max(number + 1), Vec::new);
            streams[number].push(section);
        }
    }
    let is_in_order = streams.iter().all(|stream| is_in_order(stream));
    is_in_order.then(|| request(&streams)).flatten()
}

/// Returns a block with sections. `None`: the piece has other fields, or the times of a stream are far apart.
fn with_sections(plain: &[u8]) -> Option<Vec<u8>> {
    let mut block = Vec::new();
    put_varint(&mut block, plain.len() as u64);
    for stream in Fields::whole(plain) {
        let stream = stream.filter(|stream| stream.number == push_request::STREAMS)?;
        let content = stream.content()?;
        let mut fields = Fields::whole(content);
        let labels = fields.next()?;
        let labels = labels.filter(|field| field.number == stream_adapter::LABELS)?;
        let lines = &content[labels.whole.len()..];
        let (first, others) = lines.split_at(lines.len().min(FIRST_BYTES));
        let first_ms = first_time_ms(first)?;
        for line in fields {
            let line = line.filter(|field| field.number == stream_adapter::ENTRIES)?;
            if time_ms(line.content()?).abs_diff(first_ms) > SPREAD_MS as u64 {
                return None;
            }
        }
        let literal = &stream.whole[..stream.whole.len() - others.len()];
        block.push(MARK);
        block.extend_from_slice(&u32::try_from(literal.len() - 1).ok()?.to_le_bytes());
        block.extend_from_slice(literal);
        let compressed = compress(others);
        let mut elements = compressed.as_slice();
        varint(&mut elements).ok()?;
        block.reserve_exact(elements.len());
        block.extend_from_slice(elements);
    }
    Some(block)
}

fn has_sections(mut block: &[u8]) -> bool {
    varint(&mut block).is_ok() && block.first() == Some(&MARK)
}

/// Reads the sections of a block. `None`: it is damaged.
fn sections(mut block: &[u8]) -> Option<Vec<Section<'_>>> {
    let mut bytes_left = usize::try_from(varint(&mut block).ok()?).ok()?;
    let mut sections = Vec::new();
    while bytes_left > 0 {
        let (length, rest) = block.strip_prefix(&[MARK])?.split_first_chunk()?;
        let (literal, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize + 1)?;
        let mut content = literal.strip_prefix(&[STREAM])?;
        let content_bytes = usize::try_from(varint(&mut content).ok()?).ok()?;
        let (labels, first) = content.split_at(Fields::whole(content).next()??.whole.len());
        let other_bytes = content_bytes.checked_sub(content.len())?;
        bytes_left = bytes_left
            .checked_sub(literal.len())?
            .checked_sub(other_bytes)?;
        let elements;
        (elements, block) = match bytes_left {
            0 => (rest, &[][..]),
            _ => rest.split_at_checked(elements_len(rest, other_bytes)?)?,
        };
        sections.push(Section {
            labels,
            first,
            elements,
            bytes: first.len() + other_bytes,
        });
    }
    Some(sections)
}

/// Returns the length of the first snappy elements, which stand for this number of bytes.
fn elements_len(elements: &[u8], mut plain_bytes: usize) -> Option<usize> {
    let mut at = 0;
    while plain_bytes > 0 {
        let tag = *elements.get(at)?;
        let high = usize::from(tag >> 2);
        let (length, operand_bytes) = match tag & 3 {
            0 if high < 60 => (high + 1, high + 1),
            0 => {
                let digits = elements.get(at + 1..at + 1 + high - 59)?;
                let add = |length: usize, digit: &u8| length << 8 | usize::from(*digit);
                let length = digits.iter().rev().fold(0, add) + 1;
                (length, digits.len() + length)
            }
            1 => ((high & 7) + 4, 1),
            2 => (high + 1, 2),
            _ => (high + 1, 4),
        };
        plain_bytes = plain_bytes.checked_sub(length)?;
        at += 1 + operand_bytes;
    }
    Some(at)
}

/// Returns the time of the line that begins with these bytes.
fn first_time_ms(first: &[u8]) -> Option<i64> {
    let mut entry = first.get(1..)?;
    varint(&mut entry).ok()?;
    Some(time_ms(entry))
}

/// Returns true if no line of the stream can be so much older than an earlier one that they have to be sorted.
fn is_in_order(stream: &[Section<'_>]) -> bool {
    let mut newest_ms = i64::MIN;
    stream.iter().all(|section| {
        first_time_ms(section.first).is_some_and(|time_ms| {
            newest_ms = newest_ms.max(time_ms);
            newest_ms.saturating_sub(time_ms) <= DISORDER_MS - 2 * SPREAD_MS
        })
    })
}

/// Writes a block in which each stream has the lines of its sections. `None`: it would be too large.
fn request(streams: &[Vec<Section<'_>>]) -> Option<Bytes> {
    let mut heads = Vec::with_capacity(streams.len());
    let (mut plain_bytes, mut block_bytes) = (0, 5);
    for stream in streams {
        let lines: usize = stream.iter().map(|section| section.bytes).sum();
        let mut head = vec![STREAM];
        put_varint(&mut head, (stream[0].labels.len() + lines) as u64);
        head.extend_from_slice(stream[0].labels);
        let size = |section: &Section<'_>| 3 + FIRST_BYTES + section.elements.len();
        plain_bytes += head.len() + lines;
        block_bytes += 3 + head.len() + stream.iter().map(size).sum::<usize>();
        heads.push(head);
    }
    let mut block = Vec::with_capacity(block_bytes);
    put_varint(&mut block, u32::try_from(plain_bytes).ok()?.into());
    for (head, stream) in heads.iter().zip(streams) {
        put_literals(&mut block, head);
        for section in stream {
            put_literals(&mut block, section.first);
            block.extend_from_slice(section.elements);
        }
    }
    Some(block.into())
}

fn put_literals(block: &mut Vec<u8>, bytes: &[u8]) {
    for literal in bytes.chunks(1 << 16) {
        block.push(LITERAL);
        block.extend_from_slice(&((literal.len() - 1) as u16).to_le_bytes());
        block.extend_from_slice(literal);
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::telemetry::{Labels, LogBatch, LogEntry, LogStream};
    use crate::{LineList, LokiPushEncoder, join, join_streams};

    /// A stream's name, the second of its first line, and its number of lines, of which ten have the same second.
    type Stream = (u8, i64, i64);

    fn piece(streams: &[Stream]) -> Vec<u8> {
        let stream = |&(name, second, lines): &Stream| {
            let entry = |line: i64| {
                let noise = twox_hash::XxHash64::oneshot(name.into(), &line.to_le_bytes());
                let words = (0..noise % 12).map(|word| format!("{:x}", noise.wrapping_mul(word)));
                let text = format!("{{a=\"{name}\"}} {}", String::from_iter(words));
                LogEntry::new(second * 1_000_000_000 + line * 100_000_000, text)
            };
            LogStream {
                labels: Labels::new([("a", name.to_string())]),
                entries: (0..lines).map(entry).collect(),
            }
        };
        let batch = LogBatch {
            streams: streams.iter().map(stream).collect(),
            ..LogBatch::default()
        };
        let mut plain = Vec::new();
        LokiPushEncoder::new(&Labels::new::<&str, &str>([])).encode(&batch, &mut plain);
        plain
    }

    /// Checks that the request is that of ordinary blocks. Returns true if the lines were not compressed again.
    fn check(pieces: &[Vec<Stream>]) -> bool {
        let pieces = Vec::from_iter(pieces.iter().map(|streams| piece(streams)));
        let [blocks, ordinary] = [compress_streams, compress]
            .map(|compress| Vec::from_iter(pieces.iter().map(|one| Bytes::from(compress(one)))));
        assert!(decompress(&join(&blocks).unwrap()) == Some(pieces.concat()));
        let joined = join_streams(&blocks).unwrap();
        assert!(decompress(&joined) == decompress(&join_streams(&ordinary).unwrap()));
        assert!(LineList::read(&joined).is_some());
        join_sections(&blocks).is_some()
    }

    #[test]
    fn large_streams_are_compressed_once_unless_they_may_need_sorting() {
        let (large, later) = ((1, 1000, 900), (1, 1100, 900));
        assert!(check(&[vec![large], vec![later]]));
        assert!(check(&[vec![large, (2, 0, 1)], vec![(2, 1, 9), later]]));
        assert!(check(&[vec![large], vec![(1, 1090, 2)], vec![later]]));
        assert!(!check(&[vec![(1, 1000, 9)], vec![(1, 1001, 9)]]));
        assert!(!check(&[vec![large], vec![(1, 400, 900)]]));
        assert!(!check(&[vec![(1, 0, 7000)], vec![(1, 0, 900)]]));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn sections_change_no_request(
            pieces in vec(vec((0..3_u8, 0..700_i64, prop_oneof![1..4_i64, 300..1700_i64]), 1..4), 1..5)
        ) {
            check(&pieces);
        }

        #[test]
        fn a_damaged_block_causes_no_panic(at in 0..80_usize, byte: u8, cut in 0..40_000_usize) {
            let mut block = compress_streams(&piece(&[(1, 0, 400), (2, 0, 400)]));
            prop_assert!(has_sections(&block));
            block[at] = byte;
            block.truncate(block.len().saturating_sub(cut));
            join_sections(&[block.into()]);
        }
    }
}
