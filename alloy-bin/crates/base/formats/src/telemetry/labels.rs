//! A label set in one packed, sorted allocation. Each pair is stored as follows:
//!
//! ```text
//! 0x0a, varint length of the pair, 0x0a, varint length, name, 0x12, varint length, value
//! ```
//!
//! This format takes three or four bytes more per label than the lengths alone. In return, it is
//! the format that most receivers of metrics expect (the labels of a series in protobuf), so
//! encoders only copy it: each label is encoded once on its way.

use std::fmt;
use std::sync::Arc;

use crate::proto::write_v1::{label, time_series};
use crate::protobuf::tag::delimited;
use crate::remote_write::put_label;
use crate::wire::varint;

/// An owned label set. It is sorted by name, and contains no duplicate names and no empty values.
/// Clones, hashes and comparisons are cheap.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Labels(Arc<[u8]>);

impl Labels {
    /// Creates a set from pairs in any order. If a name occurs several times, the last value is
    /// used. An empty value means that the label does not exist.
    pub fn new<N: AsRef<str>, V: AsRef<str>>(pairs: impl IntoIterator<Item = (N, V)>) -> Self {
        let mut owned: Vec<(N, V)> = pairs.into_iter().collect();
        owned.sort_by(|a, b| a.0.as_ref().cmp(b.0.as_ref()));
        // A short pair has three tags and three lengths.
        let bytes = owned
            .iter()
            .map(|(name, value)| 6 + name.as_ref().len() + value.as_ref().len());
        let mut packed = Vec::with_capacity(bytes.sum());
        for (index, (name, value)) in owned.iter().enumerate() {
            let repeated = owned
                .get(index + 1)
                .is_some_and(|next| next.0.as_ref() == name.as_ref());
            if !repeated && !value.as_ref().is_empty() {
                push_pair(&mut packed, name.as_ref(), value.as_ref());
            }
        }
        Labels(packed.into())
    }

    /// Borrows the set.
    pub fn as_ref(&self) -> LabelsRef<'_> {
        LabelsRef(&self.0)
    }

    /// Returns the address of the set in memory, which is the same for all clones. No two different
    /// sets have the same address at the same time.
    pub fn address(&self) -> usize {
        self.0.as_ptr() as usize
    }

    /// Returns the pairs, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.as_ref().iter()
    }

    /// Returns the value of the label with this name.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.as_ref().get(name)
    }
}

impl fmt::Debug for Labels {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.as_ref(), formatter)
    }
}

/// A borrowed label set in packed form.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct LabelsRef<'a>(&'a [u8]);

impl<'a> LabelsRef<'a> {
    /// Wraps a set that was packed by [`push_pair`], sorted by name.
    pub(crate) fn from_packed(packed: &'a [u8]) -> Self {
        LabelsRef(packed)
    }

    /// Returns the whole set in packed form.
    pub fn packed(self) -> &'a [u8] {
        self.0
    }

    /// Returns each label's name together with the packed pair, sorted by name.
    pub fn packed_pairs(self) -> impl Iterator<Item = (&'a [u8], &'a [u8])> {
        let mut rest = self.0;
        std::iter::from_fn(move || {
            let pair = rest;
            let (name, _) = take_pair(&mut rest)?;
            Some((name, &pair[..pair.len() - rest.len()]))
        })
    }

    /// Returns the pairs, sorted by name.
    pub fn iter(self) -> impl Iterator<Item = (&'a str, &'a str)> {
        let mut rest = self.0;
        std::iter::from_fn(move || {
            take_pair(&mut rest).map(|(name, value)| (text(name), text(value)))
        })
    }

    /// Returns the pairs as bytes. Encoders that only copy them do not have to validate UTF-8
    /// again.
    pub fn iter_bytes(self) -> impl Iterator<Item = (&'a [u8], &'a [u8])> {
        let mut rest = self.0;
        std::iter::from_fn(move || take_pair(&mut rest))
    }

    /// Returns the value of the label with this name.
    pub fn get(self, name: &str) -> Option<&'a str> {
        self.iter_bytes()
            .find(|(other, _)| *other == name.as_bytes())
            .map(|(_, value)| text(value))
    }

    /// Returns a hash of the whole set, which is the same on every machine.
    pub fn fingerprint(self) -> u64 {
        twox_hash::XxHash3_64::oneshot(self.0)
    }

    /// Returns an owned copy.
    pub fn to_owned(self) -> Labels {
        Labels(self.0.into())
    }
}

/// Formats the set as Prometheus does: `{a="1", b="2"}`.
impl fmt::Display for LabelsRef<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("{")?;
        for (index, (name, value)) in self.iter().enumerate() {
            let comma = if index == 0 { "" } else { ", " };
            write!(formatter, "{comma}{name}={value:?}")?;
        }
        formatter.write_str("}")
    }
}

impl fmt::Debug for LabelsRef<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, formatter)
    }
}

/// A label name that is already encoded, for use with many values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LabelName(Box<[u8]>);

impl LabelName {
    /// Encodes the name.
    pub fn new(name: &str) -> Self {
        let mut packed = vec![NAME];
        push_length(&mut packed, name.len());
        packed.extend_from_slice(name.as_bytes());
        LabelName(packed.into())
    }

    /// Appends a pair in packed form.
    pub(super) fn push_pair(&self, packed: &mut Vec<u8>, value: &str) {
        packed.push(PAIR);
        push_length(
            packed,
            self.0.len() + 1 + length_len(value.len()) + value.len(),
        );
        packed.extend_from_slice(&self.0);
        packed.push(VALUE);
        push_length(packed, value.len());
        packed.extend_from_slice(value.as_bytes());
    }
}

/// The bytes before a pair, its name and its value: the protobuf tags of the fields 1, 1 and 2.
const PAIR: u8 = delimited(time_series::LABELS);
const NAME: u8 = delimited(label::NAME);
const VALUE: u8 = delimited(label::VALUE);

/// Appends a pair in packed form.
pub(super) fn push_pair(packed: &mut Vec<u8>, name: &str, value: &str) {
    put_label(packed, name.as_bytes(), value.as_bytes());
}

fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).expect("only UTF-8 is packed")
}

/// Returns the number of bytes that [`push_length`] writes.
fn length_len(length: usize) -> usize {
    (usize::BITS - (length | 1).leading_zeros()).div_ceil(7) as usize
}

fn push_length(packed: &mut Vec<u8>, mut length: usize) {
    while length >= 0x80 {
        packed.push(length as u8 | 0x80);
        length >>= 7;
    }
    packed.push(length as u8);
}

/// Removes the next pair from `rest` and returns its name and value. Only data that this file has
/// packed is ever read.
#[inline]
fn take_pair<'a>(rest: &mut &'a [u8]) -> Option<(&'a [u8], &'a [u8])> {
    if rest.is_empty() {
        return None;
    }
    take_length(rest);
    Some((take_bytes(rest), take_bytes(rest)))
}

#[inline]
fn take_bytes<'a>(rest: &mut &'a [u8]) -> &'a [u8] {
    let length = take_length(rest);
    let (bytes, tail) = rest.split_at(length);
    *rest = tail;
    bytes
}

/// Removes a tag and the length after it.
#[inline]
fn take_length(rest: &mut &[u8]) -> usize {
    *rest = &rest[1..];
    varint(rest).expect("a length ends") as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_sorted_without_doubles_and_without_empty_values() {
        let long = "v".repeat(300);
        let labels = Labels::new([("b", "1"), ("a", long.as_str()), ("c", ""), ("b", "2")]);
        assert_eq!(
            labels.iter().collect::<Vec<_>>(),
            [("a", long.as_str()), ("b", "2")]
        );
        assert_eq!(labels.get("b"), Some("2"));
        assert_eq!(labels.get("c"), None);
    }

    #[test]
    fn a_prepared_name_gives_the_same_bytes() {
        for length in [0, 1, 100, 127, 128, 16_000, 17_000] {
            let (name, value) = ("n".repeat(length.max(1)), "v".repeat(length));
            let (mut at_once, mut prepared) = (Vec::new(), Vec::new());
            push_pair(&mut at_once, &name, &value);
            LabelName::new(&name).push_pair(&mut prepared, &value);
            assert!(at_once == prepared, "{length}");
            let set = LabelsRef::from_packed(&at_once);
            assert_eq!(
                set.iter().collect::<Vec<_>>(),
                [(name.as_str(), value.as_str())]
            );
            assert_eq!(
                set.packed_pairs().collect::<Vec<_>>(),
                [(name.as_bytes(), at_once.as_slice())]
            );
        }
    }
}
