//! Compresses everything but the samples of a request.

use std::ops::Range;

use super::elements::{COPY_MAX, DISTANCE_MAX, LITERAL_MAX, copy_bytes, put_copy, put_literal};
use super::{Common, Last, Place, Plain, TIME_BYTES, VALUE_BYTES};

/// The number of bytes that are looked up at once, and the largest table for that.
const HASHED: usize = 4;
const TABLE_MAX: usize = 1 << 18;

/// The work of compressing everything but the values.
pub(super) struct Preparing<'p> {
    plain: &'p [u8],
    /// The positions of the values in `plain`.
    values: &'p [usize],
    has_one_time: bool,
    /// The last position of four bytes with this hash, counted from 1.
    known: Vec<u32>,
    out: Vec<u8>,
    time_at: Option<u32>,
}

impl<'p> Preparing<'p> {
    pub(super) fn new(plain: &'p Plain) -> Self {
        let Plain { bytes: plain, values, has_one_time } = plain;
        let known = vec![0; (plain.len() / HASHED).next_power_of_two().clamp(1 << 10, TABLE_MAX)];
        Preparing { plain, values, has_one_time: *has_one_time, known, out: Vec::new(), time_at: None }
    }

    pub(super) fn all(mut self) -> Option<Common> {
        let mut samples = Vec::with_capacity(self.values.len());
        let (mut first_end, mut start) = (0, 0);
        for (index, value) in self.values.iter().copied().enumerate() {
            let (literal, copied) = self.part(index)?;
            let distance = index.checked_sub(1).map_or(0, |before| value - self.values[before]);
            let last = match copied {
                _ if (1..=LITERAL_MAX - VALUE_BYTES).contains(&literal) => Last::Literal(literal as u8),
                Some(copied) if literal == 0 => self.last_copy(index, copied),
                _ => Last::Other,
            };
            let end = self.out.len();
            if index == 0 {
                // These elements are long in version 2.0: all texts of the request come before its series.
                (first_end, start) = (u32::try_from(end).ok()?, end);
            }
            samples.push(Place {
                length: u16::try_from(end - start).ok()?,
                distance: if distance <= DISTANCE_MAX { distance as u16 } else { 0 },
                last,
            });
            start = end;
        }
        self.part(self.values.len())?;
        Some(Common {
            elements: self.out.into(),
            samples: samples.into(),
            first_end,
            time_at: if self.has_one_time { Some(self.time_at?) } else { None },
            plain_bytes: u32::try_from(self.plain.len()).ok()?,
            counted: None,
        })
    }

    /// Describes the copy that ends at the value with this index.
    fn last_copy(&self, index: usize, (distance, length): (usize, usize)) -> Last {
        let parts = length.div_ceil(COPY_MAX);
        let of_last_part = length - length * (parts - 1) / parts;
        let from = self.values.binary_search(&(self.values[index] - distance)).ok();
        match from.map(|from| (u16::try_from(index - from), u16::try_from(distance))) {
            Some((Ok(back), Ok(distance))) => {
                Last::Copy { bytes: copy_bytes(distance.into(), of_last_part) as u8, back }
            }
            _ => Last::Other,
        }
    }

    /// The bytes before the value with this index, from the value before on.
    fn range(&self, index: usize) -> Range<usize> {
        let hole = if self.has_one_time { VALUE_BYTES } else { VALUE_BYTES + TIME_BYTES };
        let start = index.checked_sub(1).map_or(0, |before| self.values[before] + hole);
        start..self.values.get(index).copied().unwrap_or(self.plain.len())
    }

    /// The bytes before the value with this index that are the same in each request.
    fn constant(&self, index: usize) -> Range<usize> {
        let range = self.range(index);
        let time = if self.has_one_time && index > 0 { TIME_BYTES } else { 0 };
        range.start + time..range.end
    }

    /// Compresses the bytes before a value. Returns the length of the literal at their end, and the distance and
    /// the length of the last copy.
    fn part(&mut self, index: usize) -> Option<(usize, Option<(usize, usize)>)> {
        let (Range { start, end }, constant) = (self.range(index), self.constant(index));
        let mut at = constant.start;
        let mut last_copy = None;
        if self.has_one_time && index == 1 {
            self.time_at = Some(u32::try_from(self.out.len() + 1).ok()?);
            put_literal(&mut self.out, &self.plain[start..at]);
        } else if self.has_one_time && index > 1 {
            let distance = start - self.range(index - 1).start;
            if distance > DISTANCE_MAX {
                return None;
            }
            at += self.equal(at - distance, at, self.constant(index - 1).end, end);
            put_copy(&mut self.out, distance, at - start);
            last_copy = Some((distance, at - start));
            self.note(constant.start..at, end);
        }
        let mut literal = at;
        while at + HASHED <= end {
            let slot = self.slot(at);
            let of_table = (self.known[slot] as usize).checked_sub(1);
            let again = last_copy.map(|(distance, _)| at - distance);
            let best = [of_table, again]
                .into_iter()
                .flatten()
                .map(|from| (self.copied(from, at, index), at - from))
                .max_by_key(|(length, _)| *length);
            match best.filter(|(length, distance)| *length > copy_bytes(*distance, *length) + 1) {
                Some((length, distance)) => {
                    put_literal(&mut self.out, &self.plain[literal..at]);
                    put_copy(&mut self.out, distance, length);
                    self.note(at..at + length, end);
                    at += length;
                    (literal, last_copy) = (at, Some((distance, length)));
                }
                None => {
                    self.known[slot] = at as u32 + 1;
                    at += 1;
                }
            }
        }
        put_literal(&mut self.out, &self.plain[literal..end]);
        Some((end - literal, last_copy))
    }

    /// Returns how many bytes at `at`, which is before the value with this index, can be copied from `from`.
    fn copied(&self, from: usize, at: usize, index: usize) -> usize {
        let end = self.range(index).end;
        // A copy within the same bytes may overlap itself.
        let from_index = self.values.partition_point(|value| *value <= from);
        let constant = self.constant(from_index);
        let from_end = if from_index == index { end } else { constant.end };
        if constant.contains(&from) { self.equal(from, at, from_end, end) } else { 0 }
    }

    fn equal(&self, from: usize, at: usize, from_end: usize, end: usize) -> usize {
        let (from, at) = (&self.plain[from..from_end], &self.plain[at..end]);
        from.iter().zip(at).take_while(|(from, at)| from == at).count()
    }

    /// Notes the positions, for later copies.
    fn note(&mut self, range: Range<usize>, end: usize) {
        for at in range.start..range.end.min((end + 1).saturating_sub(HASHED)) {
            let slot = self.slot(at);
            self.known[slot] = at as u32 + 1;
        }
    }

    /// The place of the next four bytes in the table.
    fn slot(&self, at: usize) -> usize {
        let bytes = self.plain[at..].first_chunk().copied().map_or(0, u32::from_le_bytes);
        (bytes.wrapping_mul(0x9e37_79b1) >> (32 - self.known.len().ilog2())) as usize
    }
}
