//! Writes the series of a prepared request with new samples, as a snappy block.
//!
//! ```text
//! series: | tag, length | part | part | ... | tag, length, tag | value | tag, time | exemplars |
//! ```
//!
//! A copy goes on as long as the series from which it comes has the same parts. The lowest bytes of most values are zero, and
//! the highest are those of the value before. So the copy of the last part goes on into the value, and the copy of the time
//! begins in it.

use std::ops::Range;

use bytes::Bytes;

use super::PreparedRequest;
use super::block::{Block, Word};
use super::parts::{LAST, Numbers};
use super::texts::Texts;
use crate::points::{Extras, Samples};
use crate::proto::write_v1::{sample, time_series, write_request};
use crate::proto::write_v2;
use crate::protobuf::tag::{delimited, fixed64, varint};
use crate::protobuf::varint_len;
use crate::remote_write::put_point;

/// The bytes of a sample with a usual time: those before its value, the value, and the time with its tag. Unlike other
/// encoders, this one writes the value 0, so that these samples have the same length.
const START: Word = Word {
    bits: u64::from_le_bytes([
        delimited(time_series::SAMPLES),
        16,
        fixed64(sample::VALUE),
        0,
        0,
        0,
        0,
        0,
    ]),
    length: 3,
};
const VALUE_BYTES: usize = 8;
const TIME_BYTES: usize = 7;
const SAMPLE_BYTES: usize = START.length + VALUE_BYTES + TIME_BYTES;
const _: () =
    assert!(time_series::SAMPLES == write_v2::time_series::SAMPLES && SAMPLE_BYTES == 2 + 16);
/// The room for a compressed series with long labels that other series have too. Most take half of it.
const SERIES_BYTES: usize = 48;
/// The number of earlier series in which one with the same length and the same first part is looked for.
const BEGINNINGS: usize = 128;

/// Returns the compressed request. `None`: the samples do not fit its series.
pub(super) fn write(request: &PreparedRequest, samples: &Samples<'_>) -> Option<Bytes> {
    match &request.common.parts.numbers {
        Numbers::Short(numbers) => write_series(request, numbers, samples),
        Numbers::Long(numbers) => write_series(request, numbers, samples),
    }
}

fn write_series<N: Copy + Into<u32>>(
    request: &PreparedRequest,
    numbers: &[N],
    samples: &Samples<'_>,
) -> Option<Bytes> {
    let (parts, head) = (&request.common.parts, &request.head);
    let stays = samples.staying(parts.series)?;
    let extras = samples.extras(head.symbols)?;
    let capacity =
        parts.texts.bytes() + 2 * samples.extras.len() + SERIES_BYTES * samples.points.len();
    let number = if head.symbols > 0 {
        write_v2::request::TIMESERIES
    } else {
        write_request::TIMESERIES
    };
    let mut writer = Writer {
        block: Block::after(&head.block, capacity),
        tag: delimited(number),
        numbers,
        texts: [&parts.texts, &request.own],
        parts: Vec::with_capacity(parts.texts.len() + request.own.len()),
        beginnings: [Beginning::default(); BEGINNINGS],
        sample_starts: vec![0; numbers.len()],
        series: Beginning::default(),
        sample: None,
    };
    for texts in writer.texts {
        writer.parts.extend(texts.lengths().map(|length| Part {
            length,
            index: 0,
            position: 0,
        }));
    }
    writer.block.literal(&extras.symbols);
    let (mut of_samples, mut points) =
        (extras.iter().peekable(), samples.points.iter().enumerate());
    let mut start = 0;
    for stays in stays {
        let (end, label_bytes) = writer.measure(start);
        if stays {
            let (index, point) = points.next()?;
            let mut extras = of_samples.next_if(|extras| extras.index == index);
            let apart = match &mut extras {
                Some(extras) if head.symbols == 0 => extras.take_exemplars_of_histogram(),
                _ => &[],
            };
            writer.put_series(start..end, label_bytes, *point, extras);
            if !apart.is_empty() {
                writer.put_exemplars_apart(start..end, label_bytes, apart);
            }
        }
        start = end;
    }
    of_samples
        .next()
        .map_or_else(|| writer.block.finish(), |_| None)
}

/// The state of a request that is being written. An *index* is one in `numbers`, and a *position* one in the uncompressed block.
struct Writer<'a, N> {
    block: Block,
    /// The tag of a series.
    tag: u8,
    numbers: &'a [N],
    /// The texts of the parts: those that similar requests share, and the request's own.
    texts: [&'a Texts; 2],
    parts: Vec<Part>,
    /// Earlier series, by a hash of their length and their first part.
    beginnings: [Beginning; BEGINNINGS],
    /// The number of bytes after each part that a later sample can copy: [`START`] and the value's low zeros. It is 0 if no
    /// sample with a usual time follows the part.
    sample_starts: Vec<u8>,
    /// The last series.
    series: Beginning,
    /// The last sample with a usual time.
    sample: Option<Sample>,
}

#[derive(Clone, Copy)]
struct Part {
    length: u32,
    /// The index and the position from which the part is copied next time. The position is 0 until the part is written.
    index: u32,
    position: u32,
}

/// The beginning of a series in the block. The default has the length 0, which no series has.
#[derive(Clone, Copy, Default)]
struct Beginning {
    index: u32,
    position: u32,
    length: u32,
}

#[derive(Clone, Copy)]
struct Sample {
    position: usize,
    time_ms: i64,
    value: u64,
}

impl<'a, N: Copy + Into<u32>> Writer<'a, N> {
    #[inline(always)]
    fn number(&self, index: usize) -> u32 {
        self.numbers[index].into()
    }

    /// Returns the end of the series that begins at this index, and the length of its labels.
    #[inline(always)]
    fn measure(&self, start: usize) -> (usize, usize) {
        let (mut end, mut bytes) = (start, 0);
        loop {
            let number = self.number(end);
            (end, bytes) = (end + 1, bytes + self.parts[part(number)].length as usize);
            if number & LAST != 0 {
                return (end, bytes);
            }
        }
    }

    #[inline(always)]
    fn put_series(
        &mut self,
        indices: Range<usize>,
        label_bytes: usize,
        point: (i64, f64),
        extras: Option<Extras<'a>>,
    ) {
        let (has_sample, mut unusual) = (
            extras.is_none_or(|extras| !extras.has_histogram),
            Vec::new(),
        );
        if has_sample && !is_usual(point.0) {
            put_point(&mut unusual, point.0, point.1);
        }
        let is_usual = has_sample && unusual.is_empty();
        let sample_bytes = if is_usual {
            SAMPLE_BYTES
        } else {
            unusual.len()
        };
        let length = label_bytes + sample_bytes + extras.map_or(0, |extras| extras.fields.len());
        let (mut index, mut source) = (indices.start, None);
        if let Some(like) = self.put_length(index, length) {
            (index, source) = self.continue_copy(index, like);
        }
        while index < indices.end {
            (index, source) = self.put_parts(index);
        }
        if is_usual {
            self.put_sample(
                index - 1,
                source.map_or(0, |source| self.sample_starts[source].into()),
                point,
            );
        } else {
            self.block.literal(&unusual);
        }
        if let Some(extras) = extras {
            self.block.literal(extras.fields);
        }
    }

    /// Writes the labels of the last series again, with the exemplars of its histogram. `remote_write.rs` has the reason.
    #[cold]
    fn put_exemplars_apart(&mut self, indices: Range<usize>, label_bytes: usize, exemplars: &[u8]) {
        let length = (label_bytes + exemplars.len()) as u64;
        self.block
            .word(tagged_varint(self.tag, length, varint_len(length)));
        for index in indices {
            let written = self.parts[part(self.number(index))];
            self.block
                .copy(written.position as usize, written.length as usize);
        }
        self.block.literal(exemplars);
    }

    /// Writes the tag and the length of the series at this index. Returns the index of the series that they are copied from.
    #[inline(always)]
    fn put_length(&mut self, index: usize, length: usize) -> Option<usize> {
        let own = Beginning {
            index: index as u32,
            position: self.block.position() as u32,
            length: length as u32,
        };
        let slot = (part(self.number(index)) * 37 + length) % BEGINNINGS;
        let (last, like) = (
            std::mem::replace(&mut self.series, own),
            std::mem::replace(&mut self.beginnings[slot], own),
        );
        let length_bytes = varint_len(length as u64);
        if like.length == own.length && self.number(like.index as usize) == self.number(index) {
            self.block.copy(like.position as usize, 1 + length_bytes);
            return Some(like.index as usize);
        }
        let word = tagged_varint(self.tag, length as u64, length_bytes);
        let equal = if last.length == own.length {
            word.length
        } else {
            usize::from(last.length > 0)
        };
        let equal = if self.block.gains_by_copy(last.position as usize, equal) {
            equal
        } else {
            0
        };
        self.block.copy(last.position as usize, equal);
        self.block.word(word.part(equal, word.length));
        None
    }

    /// Writes the part at this index, and those that have followed it before. Returns the next index, and the one from which
    /// the last of them is copied.
    #[inline(always)]
    fn put_parts(&mut self, index: usize) -> (usize, Option<usize>) {
        let (part, position) = (part(self.number(index)), self.block.position() as u32);
        let before = self.parts[part];
        self.parts[part] = Part {
            index: index as u32,
            position,
            ..before
        };
        if before.position == 0 {
            self.put_text(part);
            return (index + 1, None);
        }
        self.block
            .copy(before.position as usize, before.length as usize);
        let source = before.index as usize;
        if (self.number(index) | self.number(source)) & LAST != 0 {
            return (index + 1, Some(source));
        }
        self.continue_copy(index + 1, source + 1)
    }

    /// Continues the last copy as long as the parts from these indices on are equal. Returns the same as `put_parts`.
    #[inline(always)]
    fn continue_copy(&mut self, mut index: usize, mut source: usize) -> (usize, Option<usize>) {
        let mut bytes = 0;
        while let number = self.number(index)
            && number == self.number(source)
        {
            (index, source, bytes) = (
                index + 1,
                source + 1,
                bytes + self.parts[part(number)].length as usize,
            );
            if number & LAST != 0 {
                break;
            }
        }
        self.block.continue_copy(bytes);
        (index, Some(source - 1))
    }

    /// Writes the first occurrence of a part.
    fn put_text(&mut self, part: usize) {
        let [common, own] = self.texts;
        let (text, repeats) = part
            .checked_sub(common.len())
            .map_or_else(|| common.get(part), |number| own.get(number));
        let (mut done, mut at) = (0, 0);
        for repeat in repeats {
            at += usize::from(repeat.after);
            let (start, from) = (
                at,
                self.parts[part - usize::from(repeat.back)].position as usize,
            );
            at += usize::from(repeat.length);
            // The series with the other part may have ended.
            if from > 0 {
                self.block.literal(&text[done..start]);
                self.block
                    .copy(from + usize::from(repeat.offset), at - start);
                done = at;
            }
        }
        self.block.literal(&text[done..]);
    }

    /// Writes a sample after the part at this index. The last copy would go on with `copied` bytes of [`START`] and zeros.
    #[inline(always)]
    fn put_sample(&mut self, index: usize, copied: usize, (time_ms, value): (i64, f64)) {
        let own = Sample {
            position: self.block.position(),
            time_ms,
            value: value.to_bits(),
        };
        let low_zeros = |bits: u64| bits.trailing_zeros() as usize / 8;
        let start = START.length + low_zeros(own.value);
        self.sample_starts[index] = start as u8;
        let last = self.sample.replace(own);
        let start = match last {
            _ if copied > 0 => {
                self.block.continue_copy(start.min(copied));
                start.min(copied)
            }
            Some(last) => {
                let equal = START.length + low_zeros(last.value ^ own.value);
                self.block.copy(last.position, equal);
                equal
            }
            None => {
                self.block.word(START);
                START.length
            }
        };
        let (value, start) = (
            Word {
                bits: own.value,
                length: VALUE_BYTES,
            },
            start - START.length,
        );
        if let Some(last) = last.filter(|last| last.time_ms == time_ms) {
            let end =
                start.max(VALUE_BYTES - (last.value ^ own.value).leading_zeros() as usize / 8);
            self.block.word(value.part(start, end));
            self.block.copy(
                last.position + START.length + end,
                VALUE_BYTES - end + TIME_BYTES,
            );
        } else {
            self.block.word(value.part(start, VALUE_BYTES));
            self.block.word(tagged_varint(
                varint(sample::TIMESTAMP),
                time_ms as u64,
                TIME_BYTES - 1,
            ));
        }
    }
}

fn part(number: u32) -> usize {
    number as usize >> 1
}

/// True if the time takes as many bytes as those of today, which holds from 1971 to 2109.
fn is_usual(time_ms: i64) -> bool {
    (1 << 35..1 << 42).contains(&time_ms)
}

/// Encodes a tag, and a number that takes `bytes` bytes as a varint.
#[inline(always)]
fn tagged_varint(tag: u8, number: u64, bytes: usize) -> Word {
    let byte = |at: usize| {
        (number >> (7 * at) & 0x7f | if at + 1 < bytes { 0x80 } else { 0 }) << (8 * (at + 1))
    };
    Word {
        bits: (0..bytes)
            .map(byte)
            .fold(tag.into(), |bits, byte| bits | byte),
        length: 1 + bytes,
    }
}
