//! Compresses a remote-write request of known series once, and then only writes new samples into it. Most requests
//! have the series of an earlier one.
//!
//! A snappy block is a sequence of elements: literals, and copies of earlier bytes. Here no copy refers to the bytes
//! of a value, so the elements between two values are the same whatever the values are. The elements of a value are
//! written anew for each request:
//!
//! ```text
//! plain:   labels of series 1 | value | time, labels of series 2 | value | time, ...
//! block:   elements           | new   | elements                 | new   | elements
//! ```
//!
//! All samples of a request mostly have the same time. Then only the first one is a literal, and the others copy it.
//! Otherwise the time is written anew with the value.

mod elements;
mod preparing;
mod similar;

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use self::elements::{
    COPY_MAX, NEAR_MAX, copy_bytes, copy_length, literal_tag, put_copy, put_literal, read_copy,
};
use self::preparing::Preparing;
pub use self::similar::SimilarRequests;
use self::similar::{Counted, with_differences};
use crate::proto::write_v1::{sample, time_series};
use crate::protobuf::tag::{delimited, varint};
use crate::protobuf::{put_bytes, put_varint, varint_len};
use crate::remote_write::put_point;
use crate::snappy::decompress;
use crate::split::series_field;
use crate::wire::Fields;

/// The bytes of a value.
const VALUE_BYTES: usize = 8;
/// The tag and the bytes of a time between the years 1971 and 2109. Requests with other times cannot be prepared.
const TIME_BYTES: usize = 7;

/// A compressed request (1.0 or 2.0) with one sample for each series, which can be replaced.
#[derive(Debug, Clone)]
pub struct PreparedRequest {
    common: Arc<Common>,
    /// The bytes of the elements that are not those of `common`; empty if there are none.
    differences: Box<[u8]>,
}

/// The parts that a request shares with similar ones.
#[derive(Debug)]
struct Common {
    /// The elements between the values.
    elements: Box<[u8]>,
    samples: Box<[Place]>,
    /// The end of the elements before the first value.
    first_end: u32,
    /// The position of the only literal with the common time, or `None` if each sample has its own.
    time_at: Option<u32>,
    plain_bytes: u32,
    /// Set if [`SimilarRequests`] counts these bytes.
    counted: Option<Counted>,
}

/// An uncompressed request with the value 1 for all samples.
struct Plain {
    bytes: Vec<u8>,
    /// The positions of the values.
    values: Vec<usize>,
    has_one_time: bool,
}

/// The place of a sample.
#[derive(Debug, Clone, Copy)]
struct Place {
    /// The length of the elements between the value before and this one.
    length: u16,
    /// The distance to the value before, or 0 if no copy reaches it.
    distance: u16,
    last: Last,
}

/// The last element before a value. The value continues it if it can, because a new element takes more bytes.
#[derive(Debug, Clone, Copy)]
enum Last {
    /// A literal of this length.
    Literal(u8),
    /// A copy of `bytes` bytes. It ends at the value of an earlier sample, `back` samples before.
    Copy { bytes: u8, back: u16 },
    /// An element that cannot be continued.
    Other,
}

impl PreparedRequest {
    /// Prepares a compressed request. `None`: a series does not have exactly one sample, or a time is out of range.
    ///
    /// ```
    /// use alloy_formats::telemetry::{Labels, SampleBatch};
    /// use alloy_formats::{PreparedRequest, RemoteWriteEncoder, compress};
    ///
    /// let mut batch = SampleBatch::new(0);
    /// batch.push([("__name__", "up"), ("job", "node")], 1_700_000_000_000, 1.0);
    /// let mut plain = Vec::new();
    /// RemoteWriteEncoder::new(&Labels::new::<&str, &str>([])).encode(batch.iter(), &mut plain);
    /// let prepared = PreparedRequest::new(&compress(&plain)).expect("one sample for each series");
    /// let body = prepared.with_points(&[(1_700_000_015_000, 0.0)]).expect("as many points");
    /// # assert!(!body.is_empty());
    /// ```
    pub fn new(body: &[u8]) -> Option<Self> {
        Some(PreparedRequest {
            common: Arc::new(Preparing::new(&Plain::read(body)?).all()?),
            differences: Box::default(),
        })
    }

    /// Returns the number of bytes that this takes in memory, without those that [`SimilarRequests`] counts.
    pub fn bytes(&self) -> usize {
        let common = if self.common.counted.is_none() { self.common.bytes() } else { 0 };
        size_of::<Self>() + self.differences.len() + common
    }

    /// Returns the compressed request with these times and values. `None`: there are more or fewer points than
    /// series, or the request was prepared for a common time and they have different ones.
    pub fn with_points(&self, points: &[(i64, f64)]) -> Option<Bytes> {
        self.common.with_points(with_differences(&self.common.elements, &self.differences), points)
    }
}

impl Plain {
    /// Decompresses a request. `None`: a series does not have exactly one sample, or a time is out of range.
    fn read(body: &[u8]) -> Option<Self> {
        let series_number = series_field(body);
        let (mut plain, mut values, mut times) = (Vec::new(), Vec::new(), Vec::new());
        let mut series = Vec::new();
        for field in Fields::whole(&decompress(body)?) {
            let field = field?;
            if field.number != series_number {
                plain.extend_from_slice(field.whole);
                continue;
            }
            series.clear();
            let mut value_at = None;
            for part in Fields::whole(field.content()?) {
                let part = part?;
                if part.number != time_series::SAMPLES {
                    series.extend_from_slice(part.whole);
                    continue;
                }
                let time =
                    Fields::of(part.content()?).flatten().find(|(number, _)| *number == sample::TIMESTAMP);
                let time = time.and_then(|(_, time)| time.integer().ok())? as i64;
                if value_at.replace(series.len() + 3).is_some() || !is_usual(time) {
                    return None;
                }
                times.push(time);
                // The value 0 would be left out, so another one stands in for all.
                put_point(&mut series, time, 1.0);
            }
            let value_at = value_at?;
            let start = plain.len() + 1 + varint_len(series.len() as u64);
            put_bytes(&mut plain, delimited(series_number), &series);
            values.push(start + value_at);
        }
        let has_one_time = times.windows(2).all(|pair| pair[0] == pair[1]);
        Some(Plain { bytes: plain, values, has_one_time })
    }
}

impl Common {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.elements.len() + size_of_val::<[Place]>(&self.samples)
    }

    /// Returns the range of the elements before the value with this index, which follow those that end at `start`. The last
    /// ones follow all values.
    fn range(&self, index: usize, start: usize) -> Range<usize> {
        let end = match self.samples.get(index) {
            None => self.elements.len(),
            Some(_) if index == 0 => self.first_end as usize,
            Some(place) => start + usize::from(place.length),
        };
        start..end
    }

    /// Returns the request with these points. `elements` are those of the request itself.
    fn with_points(&self, mut elements: Vec<u8>, points: &[(i64, f64)]) -> Option<Bytes> {
        let fits = points.len() == self.samples.len()
            && match self.time_at {
                Some(_) => points.iter().all(|(time, _)| *time == points[0].0 && is_usual(*time)),
                None => points.iter().all(|(time, _)| is_usual(*time)),
            };
        if !fits {
            return None;
        }
        if let Some(at) = self.time_at {
            elements[at as usize..][..TIME_BYTES].copy_from_slice(&time_bytes(points[0].0));
        }
        let mut out = Vec::with_capacity(8 + elements.len() + points.len() * (VALUE_BYTES + 1));
        put_varint(&mut out, self.plain_bytes.into());
        // The number of bytes at the end of the value before that the next copy includes.
        let (mut start, mut pending) = (0, 0);
        for (index, (time, _)) in points.iter().enumerate() {
            let place = &self.samples[index];
            let range = self.range(index, start);
            let before = &elements[range.clone()];
            let longer = self.put_elements(&mut out, before, range.start, index, pending);
            start = range.end;
            let next = if self.time_at.is_some() { self.first_copy(index + 1, start) } else { None };
            pending = put_value(&mut out, place, before, longer, next, &points[..=index]);
            if self.time_at.is_none() {
                match index.checked_sub(1).filter(|_| place.distance > 0) {
                    Some(before) if points[before].0 == *time => {
                        put_copy(&mut out, place.distance.into(), TIME_BYTES);
                    }
                    _ => put_literal(&mut out, &time_bytes(*time)),
                }
            }
        }
        let range = self.range(points.len(), start);
        self.put_elements(&mut out, &elements[range], start, points.len(), pending);
        Some(out.into())
    }

    /// Writes the elements before the value with this index, which begin at `start`. The first one also copies `pending`
    /// bytes before it. Returns by how many bytes the last element is longer because of that.
    fn put_elements(
        &self,
        out: &mut Vec<u8>,
        elements: &[u8],
        start: usize,
        index: usize,
        pending: usize,
    ) -> usize {
        if pending > 0
            && let Some(length) = self.first_copy(index, start)
        {
            let distance = usize::from(self.samples[index - 1].distance);
            put_copy(out, distance, length + pending);
            let rest = &elements[copy_bytes(distance, length)..];
            out.extend_from_slice(rest);
            return if rest.is_empty() { pending } else { 0 };
        }
        out.extend_from_slice(elements);
        0
    }

    /// Returns the length of the first element before the value with this index, which is at `start`, if it copies what
    /// follows the value before. This is so for all but the first two values if the samples have a common time.
    fn first_copy(&self, index: usize, start: usize) -> Option<usize> {
        index.checked_sub(2)?;
        self.elements.get(start).map(|tag| copy_length(*tag))
    }
}

/// True if the time takes as many bytes as those of today.
fn is_usual(time_ms: i64) -> bool {
    (1 << 35..1 << 42).contains(&time_ms)
}

/// The tag and the six bytes of a time.
fn time_bytes(time_ms: i64) -> [u8; TIME_BYTES] {
    const TAG: u8 = varint(sample::TIMESTAMP);
    let mut bytes = [TAG; TIME_BYTES];
    for (index, byte) in bytes[1..].iter_mut().enumerate() {
        let goes_on = if index < TIME_BYTES - 2 { 0x80 } else { 0 };
        *byte = (time_ms >> (7 * index)) as u8 & 0x7f | goes_on;
    }
    bytes
}

/// Writes the elements of the last value. Bytes that it has in common with an earlier one are copied. `before`: the usual
/// elements before the value; `longer`: the last of them has so many bytes more than usual; `next`: the length of the copy that follows. Returns how many bytes at the
/// end of the value are left to that copy.
fn put_value(
    out: &mut Vec<u8>,
    place: &Place,
    before: &[u8],
    longer: usize,
    next: Option<usize>,
    points: &[(i64, f64)],
) -> usize {
    /// From this number of equal bytes on, a copy and a shorter literal take less than one literal.
    const SHARED_MIN: usize = 4;
    let index = points.len() - 1;
    let bytes = points[index].1.to_le_bytes();
    let distance = usize::from(place.distance);
    // The bytes are in ascending order, so the first ones are the lowest.
    let differing = |back: usize| points[index].1.to_bits() ^ points[index - back].1.to_bits();
    let change = if distance > 0 { differing(1) } else { u64::MAX };
    let (first, last) = (change.trailing_zeros() as usize / 8, change.leading_zeros() as usize / 8);
    let pending =
        if next.is_some_and(|length| length + last <= COPY_MAX) && last < VALUE_BYTES { last } else { 0 };
    if let Last::Copy { bytes: copy, back } = place.last {
        let first = differing(back.into()).trailing_zeros() as usize / 8;
        let (distance, length) = read_copy(&before[before.len() - usize::from(copy)..]);
        let length = length + longer;
        if first > 0 && length + first <= COPY_MAX {
            out.truncate(out.len() - copy_bytes(distance, length));
            put_copy(out, distance, length + first);
            let pending = pending.min(VALUE_BYTES - first);
            put_literal(out, &bytes[first..VALUE_BYTES - pending]);
            return pending;
        }
    }
    if first == VALUE_BYTES {
        put_copy(out, distance, first);
        return 0;
    }
    if first >= SHARED_MIN && distance <= NEAR_MAX {
        put_copy(out, distance, first);
        put_literal(out, &bytes[first..VALUE_BYTES - pending]);
    } else {
        extend_literal(out, place, &bytes[..VALUE_BYTES - pending]);
    }
    pending
}

/// Adds the bytes to the literal at the end of `out`, if there is one.
fn extend_literal(out: &mut Vec<u8>, place: &Place, bytes: &[u8]) {
    let Last::Literal(length) = place.last else { return put_literal(out, bytes) };
    let length = usize::from(length);
    let tag_at = out.len() - length - 1;
    out[tag_at] = literal_tag(length + bytes.len());
    out.extend_from_slice(bytes);
}

#[cfg(test)]
mod tests;
