//! Prepares requests that differ in a few bytes of their labels only, such as those of targets that run the same program.
//! Their common parts are kept once.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::elements::{Element, read_element};
use super::preparing::Preparing;
use super::{Common, Plain, PreparedRequest, TIME_BYTES, VALUE_BYTES};
use crate::SharedValues;
use crate::protobuf::put_varint;
use crate::wire::varint;

/// Requests are similar if their differences take at most this part of one.
const DIFFERENT_PART: usize = 4;
/// Equal bytes between two different ones that are kept with them, because a new range takes as many.
const EQUAL_MAX: usize = 2;

/// The requests to which later ones may be similar.
///
/// ```
/// use alloy_formats::telemetry::{Labels, SampleBatch};
/// use alloy_formats::{RemoteWriteEncoder, SimilarRequests, compress};
///
/// let similar = SimilarRequests::default();
/// let prepared = ["node-1", "node-2"].map(|instance| {
///     let mut batch = SampleBatch::new(0);
///     for name in ["requests_total", "errors_total", "up"] {
///         batch.push([("__name__", name), ("instance", instance)], 1_700_000_000_000, 1.0);
///     }
///     let mut plain = Vec::new();
///     RemoteWriteEncoder::new(&Labels::new::<&str, &str>([])).encode(batch.iter(), &mut plain);
///     similar.prepare(&compress(&plain)).expect("one sample for each series")
/// });
/// assert!(prepared[1].bytes() < similar.bytes());
/// ```
#[derive(Debug, Default)]
pub struct SimilarRequests {
    /// Found by the positions of their values.
    known: Mutex<SharedValues<Common>>,
    /// The bytes of all that requests have in common.
    bytes: Arc<AtomicUsize>,
}

/// A part of [`SimilarRequests::bytes`], until it is dropped.
#[derive(Debug)]
pub(super) struct Counted {
    all: Arc<AtomicUsize>,
    bytes: usize,
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.all.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl SimilarRequests {
    /// Does the same as [`PreparedRequest::new`].
    pub fn prepare(&self, body: &[u8]) -> Option<PreparedRequest> {
        let plain = Plain::read(body)?;
        let key = (plain.bytes.len(), plain.has_one_time, &plain.values);
        let known = self.known().get(&key);
        if let Some(common) = known
            && let Some(differences) = common.differences(&plain)
        {
            return Some(PreparedRequest { common, differences });
        }
        let mut common = Preparing::new(&plain).all()?;
        let bytes = common.bytes();
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        common.counted = Some(Counted { all: self.bytes.clone(), bytes });
        let common = Arc::new(common);
        self.known().insert(&key, &common);
        Some(PreparedRequest { common, differences: Box::default() })
    }

    /// Returns the number of bytes that the requests have in common, and that none of them counts.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    fn known(&self) -> MutexGuard<'_, SharedValues<Common>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Common {
    /// Returns the differences between these elements and those of a request whose values are at the same positions. `None`:
    /// the request is not similar.
    fn differences(&self, plain: &Plain) -> Option<Box<[u8]>> {
        let hole = if plain.has_one_time { VALUE_BYTES } else { VALUE_BYTES + TIME_BYTES };
        let time_at = self.time_at.map_or(usize::MAX, |at| at as usize);
        let mut differences = Differences::default();
        let (mut at, mut plain_at) = (0, 0);
        for index in 0..=self.samples.len() {
            let end = self.range(index, at).end;
            while at < end {
                let (element, tag_bytes) = read_element(&self.elements[at..])?;
                at += tag_bytes;
                match element {
                    Element::Literal { length } => {
                        // Each request gets its own time.
                        if at != time_at {
                            let own = plain.bytes.get(plain_at..plain_at + length)?;
                            differences.note(at, &self.elements[at..at + length], own);
                        }
                        at += length;
                        plain_at += length;
                    }
                    Element::Copy { distance, length } => {
                        let copied = plain.bytes.get(plain_at.checked_sub(distance)?..)?.get(..length)?;
                        if copied != plain.bytes.get(plain_at..plain_at + length)? {
                            return None;
                        }
                        plain_at += length;
                    }
                }
            }
            if let Some(value_at) = plain.values.get(index) {
                if plain_at != *value_at {
                    return None;
                }
                plain_at += hole;
            }
        }
        let is_similar = plain_at == plain.bytes.len()
            && plain.values.len() == self.samples.len()
            && differences.packed.len() * DIFFERENT_PART <= self.elements.len();
        is_similar.then(|| differences.packed.into())
    }
}

/// The ranges in which two sequences of elements differ. Each is packed as the number of equal bytes before it, the number
/// of its own bytes, and these.
#[derive(Default)]
struct Differences {
    packed: Vec<u8>,
    /// The end of the last range.
    end: usize,
}

impl Differences {
    /// Adds the bytes that `own` has instead of `common`, which is at `at`.
    fn note(&mut self, at: usize, common: &[u8], own: &[u8]) {
        let mut index = 0;
        let differs = |index: usize| common[index] != own[index];
        while let Some(start) = (index..own.len()).find(|index| differs(*index)) {
            let mut end = start + 1;
            while let Some(next) = (end..own.len().min(end + EQUAL_MAX + 1)).find(|index| differs(*index)) {
                end = next + 1;
            }
            put_varint(&mut self.packed, (at + start - self.end) as u64);
            put_varint(&mut self.packed, (end - start) as u64);
            self.packed.extend_from_slice(&own[start..end]);
            (self.end, index) = (at + end, end);
        }
    }
}

/// Returns the elements of a request that has these differences from `common`.
pub(super) fn with_differences(common: &[u8], mut differences: &[u8]) -> Vec<u8> {
    let mut elements = common.to_vec();
    let mut end = 0;
    while let (Ok(equal), Ok(length)) = (varint(&mut differences), varint(&mut differences)) {
        let start = end + equal as usize;
        end = start + length as usize;
        let (own, rest) = differences.split_at(length as usize);
        elements[start..end].copy_from_slice(own);
        differences = rest;
    }
    elements
}
