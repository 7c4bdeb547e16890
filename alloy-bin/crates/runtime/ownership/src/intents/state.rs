//! The state of a shared file, as members send it to each other and save it.
//!
//! ```text
//! | 2 | settled (u8) | n (u8) | period (u64) | from (i64) ... | time of the last accepted line (i64) |
//! | position after that line (u8 + bytes) | n (u16) | time of the first line (i64) | batch (u8 + bytes) ...
//! | key (u64) | source (u64) | delivered (i64) | n (u8) | former key (u64) ... | n (u8) | until (i64) | labels ...
//! ```
//! The batches may be in transit, oldest first; all lines before the first of them are delivered. `from` is the time
//! after which lines belong to that period or a later one. It never decreases from one period to the next.
//!
//! The last line is the [`Lineage`]. Members below version 3 of the protocol neither write nor read it.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use alloy_formats::telemetry::Labels;

/// The first byte of a state: the version of its format.
const VERSION: u8 = 2;
/// The most former keys that a state names. Records under older ones are sent when nobody answers for them.
const FORMER_KEYS_MAX: usize = 8;
/// The most label sets in a state, and the most bytes of one. With 20 KiB of batches, a state stays below 64 KiB.
const LABEL_SETS_MAX: usize = 4;
const LABELS_BYTES_MAX: usize = 8 << 10;

/// One period of ownership.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct OwnershipPeriod {
    /// The period's number; later periods have larger numbers.
    pub(crate) id: u64,
    /// Lines with a later time are delivered in this period or a later one.
    pub(super) from_ns: i64,
}

/// A decoded state.
#[derive(Debug, Default)]
pub(crate) struct State {
    /// The periods, oldest first.
    pub(crate) periods: Vec<OwnershipPeriod>,
    /// The position after all accepted lines.
    pub(crate) accepted_position: Option<Bytes>,
    pub(crate) accepted_ns: i64,
    pub(crate) batches: Vec<(i64, Bytes)>,
    pub(crate) lineage: Option<Lineage>,
}

/// The part of a state with which a file continues under other labels, and so under another key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Lineage {
    /// The key under which the state was written.
    pub(crate) key: u64,
    /// The hash of the file's path. All keys of one file share it.
    pub(crate) source: u64,
    /// The time of the first line of the last batch that all endpoints have.
    pub(crate) delivered_ns: i64,
    /// The keys under which the file was read before, oldest first.
    pub(crate) former_keys: Vec<u64>,
    /// The labels of the batches up to each time. The last entry has the labels of new batches.
    pub(crate) labels: Vec<(i64, Labels)>,
}

impl State {
    pub(crate) fn decode(mut state: Bytes) -> Option<Self> {
        if state.try_get_u8().ok()? != VERSION {
            return None;
        }
        state.try_get_u8().ok()?;
        let periods = take_periods(&mut state)?;
        let accepted_ns = state.try_get_i64_le().ok()?;
        let accepted_position = Some(take_bytes(&mut state)?).filter(|bytes| !bytes.is_empty());
        let mut batches = Vec::new();
        for _ in 0..state.try_get_u16_le().ok()? {
            batches.push((state.try_get_i64_le().ok()?, take_bytes(&mut state)?));
        }
        Some(State {
            periods,
            accepted_position,
            accepted_ns,
            batches,
            lineage: Lineage::decode(state),
        })
    }

    /// Returns true if the state says where to continue. That of a file which nobody could open does not.
    pub(crate) fn has_position(&self) -> bool {
        self.accepted_position.is_some() || !self.batches.is_empty()
    }

    /// Returns the number of the last period, or 0 if there was none.
    pub(crate) fn last_period(&self) -> u64 {
        self.periods.last().map_or(0, |period| period.id)
    }

    /// Returns the times of the last batch that is delivered and of the last that is announced.
    pub(crate) fn progress(&self) -> Option<Progress> {
        let delivered_ns = self.lineage.as_ref()?.delivered_ns;
        Some(Progress {
            delivered_ns,
            announced_ns: self.batches.last().map_or(delivered_ns, |batch| batch.0),
        })
    }

    /// Returns true if continuing from this state repeats fewer lines than from the other: the other is an earlier
    /// copy of this one, or more lines were delivered under this one.
    /// Batches that the other one repeats with their times do not count.
    pub(crate) fn is_further_than(&self, other: &State) -> bool {
        let (Some(own), Some(others)) = (self.progress(), other.progress()) else {
            return false;
        };
        if self.has_period(other.last_period()) {
            return own > others;
        }
        let has_common_period = other
            .periods
            .iter()
            .any(|period| self.has_period(period.id));
        let is_repeated = other
            .batches
            .iter()
            .any(|(base_ns, _)| *base_ns == own.delivered_ns);
        // A state without a common period may have begun at the start of the file, and give late times to early lines.
        // IMPORTANT: a larger offset proves nothing. A truncated file can get the same first bytes again, and the rest of
        // its rotated copy would be lost.
        let first_periods = self.periods.first().zip(other.periods.first());
        let has_begun_earlier = first_periods.is_some_and(|(own, others)| own.id < others.id);
        (has_common_period || has_begun_earlier)
            && own.delivered_ns > others.delivered_ns
            && !is_repeated
    }

    /// Returns the position at which the next owner begins.
    pub(crate) fn first_position(&self) -> &[u8] {
        let first = self.batches.first().map(|(_, batch)| batch);
        first
            .or(self.accepted_position.as_ref())
            .map_or(&[], |position| position)
    }

    /// Returns true if the period with this number has led to this state.
    pub(crate) fn has_period(&self, id: u64) -> bool {
        self.periods.iter().any(|period| period.id == id)
    }
}

/// The read progress of a file in one state: the times of the first lines of two batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Progress {
    pub(crate) delivered_ns: i64,
    pub(crate) announced_ns: i64,
}

/// The parts of a state to encode.
pub(crate) struct StateRef<'a, B> {
    /// False while inherited batches are being repeated.
    pub(crate) is_settled: bool,
    pub(crate) periods: &'a [OwnershipPeriod],
    pub(crate) accepted_position: &'a [u8],
    pub(crate) accepted_ns: i64,
    pub(crate) batches: B,
    pub(crate) lineage: &'a Lineage,
}

impl<'a, B: ExactSizeIterator<Item = (i64, &'a [u8])>> StateRef<'a, B> {
    pub(crate) fn encode(self) -> Bytes {
        let labels = self
            .lineage
            .labels
            .iter()
            .map(|(_, labels)| 10 + labels.as_ref().packed().len());
        let lists =
            self.periods.len() * 16 + self.batches.len() * 71 + self.lineage.former_keys.len() * 8;
        let mut out = BytesMut::with_capacity(
            40 + self.accepted_position.len() + lists + labels.sum::<usize>(),
        );
        out.put_slice(&[VERSION, u8::from(self.is_settled)]);
        put_periods(&mut out, self.periods);
        out.put_i64_le(self.accepted_ns);
        put_bytes(&mut out, self.accepted_position);
        out.put_u16_le(self.batches.len() as u16);
        for (base_ns, batch) in self.batches {
            out.put_i64_le(base_ns);
            put_bytes(&mut out, batch);
        }
        self.lineage.encode(&mut out);
        out.freeze()
    }
}

impl Lineage {
    /// Returns the lineage of a key that has no earlier one.
    pub(crate) fn new(key: u64, source: u64, labels: Option<Labels>) -> Self {
        let labels = labels.filter(|labels| labels.as_ref().packed().len() <= LABELS_BYTES_MAX);
        let labels = labels
            .map(|labels| (i64::MAX, labels))
            .into_iter()
            .collect();
        Lineage {
            key,
            source,
            delivered_ns: i64::MIN,
            former_keys: Vec::new(),
            labels,
        }
    }

    /// Makes a new lineage continue that of the state with which its period begins.
    pub(super) fn inherit(&mut self, state: &State) {
        let Some(earlier) = &state.lineage else {
            return;
        };
        self.delivered_ns = earlier.delivered_ns;
        self.former_keys = earlier
            .former_keys
            .iter()
            .copied()
            .chain([earlier.key])
            .collect();
        self.former_keys.retain(|former| *former != self.key);
        self.former_keys
            .drain(..self.former_keys.len().saturating_sub(FORMER_KEYS_MAX));
        // A repeated batch keeps its labels, because Loki recognizes a line only within its stream.
        let mut labels: Vec<(i64, Labels)> = Vec::new();
        for (base_ns, _) in &state.batches {
            let Some((_, own)) = earlier
                .labels
                .iter()
                .find(|(until_ns, _)| base_ns <= until_ns)
            else {
                break;
            };
            match labels.last_mut() {
                Some((until_ns, last)) if last == own => *until_ns = *base_ns,
                _ => labels.push((*base_ns, own.clone())),
            }
        }
        labels.pop_if(|(_, last)| Some(&*last) == self.current_labels());
        labels.truncate(LABEL_SETS_MAX - 1);
        self.labels.splice(0..0, labels);
    }

    /// Returns the labels of new batches.
    pub(crate) fn current_labels(&self) -> Option<&Labels> {
        self.labels
            .last()
            .filter(|(until_ns, _)| *until_ns == i64::MAX)
            .map(|(_, labels)| labels)
    }

    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.key);
        out.put_u64_le(self.source);
        out.put_i64_le(self.delivered_ns);
        out.put_u8(self.former_keys.len() as u8);
        self.former_keys.iter().for_each(|key| out.put_u64_le(*key));
        out.put_u8(self.labels.len() as u8);
        for (until_ns, labels) in &self.labels {
            out.put_i64_le(*until_ns);
            out.put_u16_le(labels.as_ref().iter_bytes().count() as u16);
            for text in labels.as_ref().iter_bytes().flat_map(<[&[u8]; 2]>::from) {
                out.put_u16_le(text.len() as u16);
                out.put_slice(text);
            }
        }
    }

    fn decode(mut bytes: Bytes) -> Option<Self> {
        let key = bytes.try_get_u64_le().ok()?;
        let source = bytes.try_get_u64_le().ok()?;
        let delivered_ns = bytes.try_get_i64_le().ok()?;
        let count = bytes.try_get_u8().ok()?;
        let former_keys = (0..count)
            .map(|_| bytes.try_get_u64_le().ok())
            .collect::<Option<_>>()?;
        let mut labels = Vec::new();
        for _ in 0..bytes.try_get_u8().ok()? {
            let until_ns = bytes.try_get_i64_le().ok()?;
            let mut pairs = Vec::new();
            for _ in 0..bytes.try_get_u16_le().ok()? {
                pairs.push((take_text(&mut bytes)?, take_text(&mut bytes)?));
            }
            labels.push((until_ns, Labels::new(pairs)));
        }
        Some(Lineage {
            key,
            source,
            delivered_ns,
            former_keys,
            labels,
        })
    }
}

pub(super) fn put_periods(out: &mut BytesMut, periods: &[OwnershipPeriod]) {
    out.put_u8(periods.len() as u8);
    for period in periods {
        out.put_u64_le(period.id);
        out.put_i64_le(period.from_ns);
    }
}

pub(super) fn take_periods(bytes: &mut impl Buf) -> Option<Vec<OwnershipPeriod>> {
    let count = bytes.try_get_u8().ok()?;
    let one = |_| {
        Some(OwnershipPeriod {
            id: bytes.try_get_u64_le().ok()?,
            from_ns: bytes.try_get_i64_le().ok()?,
        })
    };
    (0..count).map(one).collect()
}

fn put_bytes(out: &mut BytesMut, bytes: &[u8]) {
    // A position has 62 bytes.
    let bytes = &bytes[..bytes.len().min(usize::from(u8::MAX))];
    out.put_u8(bytes.len() as u8);
    out.put_slice(bytes);
}

fn take_bytes(bytes: &mut Bytes) -> Option<Bytes> {
    let len = usize::from(bytes.try_get_u8().ok()?);
    (len <= bytes.len()).then(|| bytes.split_to(len))
}

fn take_text(bytes: &mut Bytes) -> Option<String> {
    let len = usize::from(bytes.try_get_u16_le().ok()?);
    let text = (len <= bytes.len()).then(|| bytes.split_to(len))?;
    String::from_utf8(text.to_vec()).ok()
}
