//! A list of byte strings, and the ranges in which each repeats an earlier one. Labels share their names, and values share
//! words. A request has these as copies, too.

use std::ops::Range;

/// The number of bytes that are looked up at once, and the most slots of the table for that.
const HASHED: usize = 4;
const SLOTS_MAX: usize = 1 << 13;
/// A shorter copy takes as much room as its bytes, because the literal after it needs a new tag.
const REPEAT_MIN: usize = 5;

/// A list of byte strings.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Texts {
    bytes: Box<[u8]>,
    /// The end of each text in `bytes`, and the end of its entries in `repeats`.
    ends: Box<[(u32, u32)]>,
    repeats: Box<[Repeat]>,
}

/// Bytes of a text that also stand in an earlier text, or earlier in the same one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Repeat {
    /// The number of bytes between the repeat before and this one.
    pub(super) after: u16,
    pub(super) length: u16,
    /// The number of texts by which the other one is earlier, and the offset in it.
    pub(super) back: u16,
    pub(super) offset: u16,
}

impl Repeat {
    /// Returns a repeat of no bytes, or `None` if a number is too large for it.
    fn empty(after: usize, back: usize, offset: usize) -> Option<Repeat> {
        Some(Repeat {
            after: after.try_into().ok()?,
            length: 0,
            back: back.try_into().ok()?,
            offset: offset.try_into().ok()?,
        })
    }

    /// Extends the repeat over the common start of two slices. Returns `None` if that is too short to be worth a copy.
    ///
    /// A long comparison always gives a repeat. Otherwise the search would compare the same bytes again from each position.
    fn extended(self, earlier: &[u8], own: &[u8]) -> Option<Repeat> {
        let own = &own[..own.len().min(u16::MAX.into())];
        let pairs = earlier.iter().zip(own);
        let length = pairs.take_while(|(earlier, own)| earlier == own).count();
        (length >= REPEAT_MIN).then_some(Repeat {
            length: length as u16,
            ..self
        })
    }
}

impl Texts {
    /// Creates a list of the texts in `bytes` that have these ends.
    pub(super) fn new(bytes: &[u8], ends: &[usize]) -> Self {
        let slots = (bytes.len() / 2).next_power_of_two().clamp(2, SLOTS_MAX);
        let mut search = Search {
            bytes,
            ends,
            known: vec![(0, 0); slots],
            repeats: Vec::new(),
        };
        let ends = (0..ends.len())
            .map(|number| (ends[number] as u32, search.add(number) as u32))
            .collect();
        Texts {
            bytes: bytes.into(),
            ends,
            repeats: search.repeats.as_slice().into(),
        }
    }

    /// Returns the size on the heap.
    pub(super) fn bytes(&self) -> usize {
        self.bytes.len() + size_of_val(&*self.ends) + size_of_val(&*self.repeats)
    }

    pub(super) fn len(&self) -> usize {
        self.ends.len()
    }

    pub(super) fn lengths(&self) -> impl Iterator<Item = u32> {
        let mut start = 0;
        self.ends
            .iter()
            .map(move |(end, _)| end - std::mem::replace(&mut start, *end))
    }

    /// Returns a text and its repeats.
    #[inline]
    pub(super) fn get(&self, number: usize) -> (&[u8], &[Repeat]) {
        let (start, end) = (
            number
                .checked_sub(1)
                .map_or((0, 0), |before| self.ends[before]),
            self.ends[number],
        );
        (
            &self.bytes[start.0 as usize..end.0 as usize],
            &self.repeats[start.1 as usize..end.1 as usize],
        )
    }
}

/// The search for repeats.
struct Search<'a> {
    bytes: &'a [u8],
    ends: &'a [usize],
    /// The last position of four bytes with this hash, and the number of their text.
    known: Vec<(u32, u32)>,
    repeats: Vec<Repeat>,
}

impl Search<'_> {
    /// Adds the repeats of a text, and returns the number of all repeats.
    fn add(&mut self, number: usize) -> usize {
        let Range {
            start: mut done,
            end,
        } = self.range(number);
        let mut at = done;
        while let Some(next) = self.bytes[at..end].first_chunk::<HASHED>() {
            let slot = u32::from_le_bytes(*next).wrapping_mul(0x9e37_79b1)
                >> (32 - self.known.len().ilog2());
            let (from, other) =
                std::mem::replace(&mut self.known[slot as usize], (at as u32, number as u32));
            let (from, other) = (from as usize, other as usize);
            let repeat = if from < at && self.bytes[from..].starts_with(next) {
                let source = self.range(other);
                let earlier = &self.bytes[from..source.end.max(from)];
                Repeat::empty(at - done, number - other, from - source.start)
                    .and_then(|repeat| repeat.extended(earlier, &self.bytes[at..end]))
            } else {
                None
            };
            match repeat {
                Some(repeat) => {
                    self.repeats.push(repeat);
                    at += usize::from(repeat.length);
                    done = at;
                }
                None => at += 1,
            }
        }
        self.repeats.len()
    }

    fn range(&self, number: usize) -> Range<usize> {
        number.checked_sub(1).map_or(0, |before| self.ends[before])..self.ends[number]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeat_that_is_too_long_is_cut_and_not_searched_again() {
        let texts = Texts::new(&vec![b'a'; 66_000], &[66_000]);
        let (_, repeats) = texts.get(0);
        let found: Vec<_> = repeats.iter().map(|one| (one.after, one.length)).collect();
        assert_eq!(found, [(1, 65_535), (0, 464)]);
    }
}
