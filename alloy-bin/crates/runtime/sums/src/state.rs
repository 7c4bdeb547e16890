//! [`State`]: what the next run of a target needs to go on with its sums and its budget.
//!
//! ```text
//! version u8 = 1 | has dropped u8 | time i64 | length u32 | part | series ...
//! series:  fingerprint u64 | flags u8 | time i64 and a value, if the flags say so
//! flags:   1 sent, 2 its sums are sent, 4 increases, 8 values, 16 native histogram, 32 a number follows, 64 buckets follow
//! buckets: schema i32 | zero threshold, zero count, sum f64 | for each side: count u32 | (index i32 | count f64) ...
//! ```
//! Numbers are little-endian. IMPORTANT: members with different versions read each other's states, and files have them.

use bytes::{Buf as _, BufMut as _};

use crate::buckets::{Buckets, Side};
use crate::kinds::{Addition, Kind};
use alloy_formats::ByHash;

const VERSION: u8 = 1;
const SENT: u8 = 1;
const SUMS_SENT: u8 = 2;
const INCREASES: u8 = 4;
const VALUES: u8 = 8;
const NATIVE: u8 = 16;
const HAS_NUMBER: u8 = 32;
const HAS_BUCKETS: u8 = 64;

/// The state of one target.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct State {
    /// The name of the part to which the last run has added.
    pub(crate) part: String,
    pub(crate) time_ms: i64,
    /// True if the budget had no room for some series.
    pub(crate) has_dropped: bool,
    /// The series by their fingerprints. One that is not listed is not sent.
    pub(crate) series: ByHash<SeriesState>,
}

/// The state of one raw series.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct SeriesState {
    /// True if the series has room in the budget.
    pub(crate) is_sent: bool,
    pub(crate) are_sums_sent: bool,
    /// `None`: the series is not added up.
    pub(crate) kind: Option<Kind>,
    pub(crate) last: Option<(i64, Last)>,
}

/// The last value of a series.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Last {
    Number(f64),
    Histogram(Box<Buckets>),
}

impl State {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION, u8::from(self.has_dropped)];
        out.put_i64_le(self.time_ms);
        out.put_u32_le(self.part.len() as u32);
        out.put_slice(self.part.as_bytes());
        for (fingerprint, series) in &self.series {
            out.put_u64_le(*fingerprint);
            series.encode(&mut out);
        }
        out
    }

    /// Returns `None` if the bytes are damaged, or of a later version.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let ([VERSION, has_dropped], mut rest) = bytes.split_first_chunk()? else {
            return None;
        };
        let time_ms = rest.try_get_i64_le().ok()?;
        let length = rest.try_get_u32_le().ok()? as usize;
        let part = String::from_utf8(rest.split_off(..length)?.to_vec()).ok()?;
        let mut series = ByHash::default();
        while !rest.is_empty() {
            series.insert(rest.try_get_u64_le().ok()?, SeriesState::decode(&mut rest)?);
        }
        Some(State {
            part,
            time_ms,
            has_dropped: *has_dropped == 1,
            series,
        })
    }

    /// Returns the time after which nobody has counted increases. Only a state with values is known to be the last one.
    pub(crate) fn uncounted_since_ms(&self) -> Option<i64> {
        let has_values = self.series.values().any(|series| series.last.is_some());
        has_values.then_some(self.time_ms)
    }

    pub(crate) fn forget_values(&mut self) {
        self.series
            .values_mut()
            .for_each(|series| series.last = None);
    }
}

impl SeriesState {
    /// Returns true if the next run would do the same without this.
    pub(crate) fn is_needless(&self) -> bool {
        !self.is_sent && !self.are_sums_sent && self.last.is_none()
    }

    fn encode(&self, out: &mut Vec<u8>) {
        let addition = self.kind.map(|kind| kind.addition);
        let flags = [
            (SENT, self.is_sent),
            (SUMS_SENT, self.are_sums_sent),
            (INCREASES, addition == Some(Addition::Increases)),
            (
                VALUES,
                addition.is_some_and(|one| one != Addition::Increases),
            ),
            (
                NATIVE,
                self.kind.is_some_and(|kind| kind.is_native_histogram),
            ),
            (HAS_NUMBER, matches!(self.last, Some((_, Last::Number(_))))),
            (
                HAS_BUCKETS,
                matches!(self.last, Some((_, Last::Histogram(_)))),
            ),
        ];
        out.put_u8(
            flags
                .iter()
                .filter(|(_, is_set)| *is_set)
                .map(|(flag, _)| flag)
                .sum(),
        );
        let Some((time_ms, last)) = &self.last else {
            return;
        };
        out.put_i64_le(*time_ms);
        match last {
            Last::Number(number) => out.put_f64_le(*number),
            Last::Histogram(buckets) => encode_buckets(buckets, out),
        }
    }

    fn decode(rest: &mut &[u8]) -> Option<Self> {
        let flags = rest.try_get_u8().ok()?;
        let has = |flag: u8| flags & flag != 0;
        let kind = (has(INCREASES) || has(VALUES)).then_some(Kind {
            addition: if has(VALUES) {
                Addition::Values
            } else {
                Addition::Increases
            },
            is_native_histogram: has(NATIVE),
        });
        let mut last = None;
        if has(HAS_NUMBER) || has(HAS_BUCKETS) {
            let time_ms = rest.try_get_i64_le().ok()?;
            let value = if has(HAS_NUMBER) {
                Last::Number(rest.try_get_f64_le().ok()?)
            } else {
                Last::Histogram(Box::new(decode_buckets(rest)?))
            };
            last = Some((time_ms, value));
        }
        Some(SeriesState {
            is_sent: has(SENT),
            are_sums_sent: has(SUMS_SENT),
            kind,
            last,
        })
    }
}

fn encode_buckets(buckets: &Buckets, out: &mut Vec<u8>) {
    out.put_i32_le(buckets.schema);
    for number in [buckets.zero_threshold, buckets.zero_count, buckets.sum] {
        out.put_f64_le(number);
    }
    for side in &buckets.sides {
        out.put_u32_le(side.len() as u32);
        for (index, count) in side {
            out.put_i32_le(*index);
            out.put_f64_le(*count);
        }
    }
}

fn decode_buckets(rest: &mut &[u8]) -> Option<Buckets> {
    Some(Buckets {
        schema: rest
            .try_get_i32_le()
            .ok()
            .filter(|schema| (-4..=8).contains(schema))?,
        zero_threshold: rest.try_get_f64_le().ok()?,
        zero_count: rest.try_get_f64_le().ok()?,
        sum: rest.try_get_f64_le().ok()?,
        sides: [decode_side(rest)?, decode_side(rest)?],
    })
}

fn decode_side(rest: &mut &[u8]) -> Option<Side> {
    let mut side = Side::new();
    for _ in 0..rest.try_get_u32_le().ok()? {
        let index = rest
            .try_get_i32_le()
            .ok()
            .filter(|index| index.unsigned_abs() <= 1 << 20)?;
        side.push((index, rest.try_get_f64_le().ok()?));
    }
    Some(side)
}
