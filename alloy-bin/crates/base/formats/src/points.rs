//! The points of a remote-write request: the times and values of its samples, without the labels.
//! The WAL stores only these for series that an earlier record has, or their difference from the points of that
//! record (`points/difference.rs`).
//!
//! ```text
//! points: number of samples | times | values | changes, if there are any (`points/changes.rs`)
//! times:  the first time, then the length of each run of equal times and the difference to the next
//! values: 0rrrrrrr                  r + 1 values that are the same as the one before them
//!         1dsssbbb | b + 1 bytes    a value times SCALES[s], as a whole number; with d = 1, the
//!                                   difference to the value before it. s = 7: the bits of the value
//! ```
//!
//! Lengths are varints. Times and whole numbers are signed (`zigzag`). The value before the first one
//! is 0. Most values in metrics are whole numbers or have few decimals, so this takes about a third of
//! eight bytes, and half as long as copying the labels.

mod changes;
mod difference;

use bytes::Bytes;

pub use self::changes::Changes;
pub(crate) use self::changes::Extras;
pub use self::difference::{
    pack_difference, reference_of_request, reference_samples, unpack_difference,
};
use crate::PreparedRequest;
use crate::protobuf::{put_varint, zigzag};
use crate::wire::{unzigzag, varint};

/// The powers of ten that make a whole number of a value with few decimals.
const SCALES: [f64; 7] = [1.0, 1e1, 1e2, 1e3, 1e4, 1e6, 1e9];
/// The place of a scale that stands for the bits of the value.
const BITS: u8 = SCALES.len() as u8;
/// Whole numbers are smaller than this. Up to here, adding a half is exact.
const WHOLE_MAX: f64 = (1u64 << 51) as f64;
/// The mark of a value that differs from the one before it.
const VALUE: u8 = 0x80;
const DIFFERENCE: u8 = 0x40;
/// The longest run of equal values in one byte.
const RUN_MAX: u8 = 0x80;
/// The first of the nine bytes of a value that has all its bits.
const RAW: u8 = VALUE | BITS << 3 | 7;
const RAW_BYTES: usize = 9;

/// The samples of a request, unpacked.
pub(crate) struct Samples<'a> {
    pub(crate) points: Vec<(i64, f64)>,
    /// See [`Changes::ended`].
    pub(crate) ended: Vec<u32>,
    /// The packed histograms and exemplars.
    pub(crate) extras: &'a [u8],
}

/// Packs the points of samples: milliseconds since the Unix epoch, and values.
pub fn pack_points(points: &[(i64, f64)]) -> Vec<u8> {
    let mut packed = Vec::with_capacity(16 + points.len() * 4);
    put_varint(&mut packed, points.len() as u64);
    put_times(&mut packed, points);
    put_values(&mut packed, points);
    packed
}

/// Packs the points of samples, and their differences from the samples of an earlier request.
pub fn pack_samples(points: &[(i64, f64)], changes: &Changes<'_>) -> Vec<u8> {
    let mut packed = pack_points(points);
    changes.put(&mut packed, points);
    packed
}

/// Does the same as [`pack_samples`], but writes all bits of each value. This is faster, and the result is meant for
/// [`pack_difference`].
pub fn raw_samples(points: &[(i64, f64)], changes: &Changes<'_>) -> Vec<u8> {
    let mut packed = Vec::with_capacity(32 + points.len() * RAW_BYTES);
    put_varint(&mut packed, points.len() as u64);
    put_times(&mut packed, points);
    let start = packed.len();
    packed.resize(start + points.len() * RAW_BYTES, RAW);
    for (bytes, (_, value)) in packed[start..]
        .as_chunks_mut::<RAW_BYTES>()
        .0
        .iter_mut()
        .zip(points)
    {
        bytes[1..].copy_from_slice(&value.to_le_bytes());
    }
    changes.put(&mut packed, points);
    packed
}

fn put_times(packed: &mut Vec<u8>, points: &[(i64, f64)]) {
    let mut before = 0i64;
    for run in points.chunk_by(|left, right| left.0 == right.0) {
        put_varint(packed, zigzag(run[0].0.wrapping_sub(before)));
        put_varint(packed, run.len() as u64);
        before = run[0].0;
    }
}

fn put_values(packed: &mut Vec<u8>, points: &[(i64, f64)]) {
    let (mut before, mut run) = (0f64, 0u8);
    for (_, value) in points {
        if value.to_bits() == before.to_bits() {
            run += 1;
            if run == RUN_MAX {
                packed.push(run - 1);
                run = 0;
            }
            continue;
        }
        if run > 0 {
            packed.push(run - 1);
            run = 0;
        }
        put_value(packed, before, *value);
        before = *value;
    }
    if run > 0 {
        packed.push(run - 1);
    }
}

fn put_value(packed: &mut Vec<u8>, before: f64, value: f64) {
    for (place, scale) in SCALES.iter().enumerate() {
        let Some(whole) = whole(value, *scale) else {
            break;
        };
        if (whole as f64 / scale).to_bits() != value.to_bits() {
            continue;
        }
        let (alone, place) = (zigzag(whole), (place as u8) << 3);
        match self::whole(before, *scale).map(|before| zigzag(whole - before)) {
            Some(difference) if difference < alone => {
                put_number(packed, DIFFERENCE | place, difference)
            }
            _ => put_number(packed, place, alone),
        }
        return;
    }
    put_number(packed, BITS << 3, value.to_bits());
}

/// Writes the number without the zero bytes at its end.
fn put_number(packed: &mut Vec<u8>, kind: u8, number: u64) {
    let length = (64 - (number | 1).leading_zeros() as usize).div_ceil(8);
    packed.push(VALUE | kind | (length - 1) as u8);
    // Copying a fixed length is faster.
    packed.extend_from_slice(&number.to_le_bytes());
    packed.truncate(packed.len() - (8 - length));
}

/// Returns the value times the scale as the nearest whole number; `None` if it is too large. Reader
/// and writer must get the same number, so only operations are used that are exact or rounded alike
/// on every machine.
fn whole(value: f64, scale: f64) -> Option<i64> {
    let scaled = value * scale;
    (scaled.abs() < WHOLE_MAX).then(|| (scaled + 0.5f64.copysign(scaled)) as i64)
}

impl<'a> Samples<'a> {
    /// Reads packed samples; `None` if they are damaged.
    pub(crate) fn unpack(packed: &'a [u8]) -> Option<Self> {
        Samples::read(packed, |points, rest| {
            take_raw_values(points, rest).or_else(|| take_values(points, rest))
        })
    }

    /// Reads the result of [`raw_samples`].
    fn read_raw(packed: &'a [u8]) -> Option<Self> {
        Samples::read(packed, take_raw_values)
    }

    fn read(
        mut rest: &'a [u8],
        values: impl Fn(&mut [(i64, f64)], &mut &[u8]) -> Option<()>,
    ) -> Option<Self> {
        let mut points = take_times(&mut rest)?;
        values(&mut points, &mut rest)?;
        Some(Samples {
            points,
            ended: changes::take_ended(&mut rest)?,
            extras: rest,
        })
    }
}

/// Reads the number of samples and their times. Returns points with the value 0.
fn take_times(rest: &mut &[u8]) -> Option<Vec<(i64, f64)>> {
    let count = usize::try_from(varint(rest).ok()?).ok()?;
    // A byte holds at most one run of values, so damaged bytes cannot ask for much memory.
    if count > rest.len().saturating_mul(RUN_MAX.into()) {
        return None;
    }
    let mut points = Vec::with_capacity(count);
    let mut time = 0i64;
    while points.len() < count {
        time = time.wrapping_add(unzigzag(varint(rest).ok()?));
        let run = usize::try_from(varint(rest).ok()?).ok()?;
        if run == 0 || run > count - points.len() {
            return None;
        }
        points.resize(points.len() + run, (time, 0.0));
    }
    Some(points)
}

/// Reads the values if each has all its bits. Otherwise `rest` stays as it is.
fn take_raw_values(points: &mut [(i64, f64)], rest: &mut &[u8]) -> Option<()> {
    let (values, behind) = rest.split_at_checked(points.len() * RAW_BYTES)?;
    for (point, [kind, bits @ ..]) in points.iter_mut().zip(values.as_chunks::<RAW_BYTES>().0) {
        point.1 = (*kind == RAW).then(|| f64::from_le_bytes(*bits))?;
    }
    *rest = behind;
    Some(())
}

fn take_values(points: &mut [(i64, f64)], rest: &mut &[u8]) -> Option<()> {
    let (mut next, mut value) = (0, 0f64);
    while next < points.len() {
        let kind = *rest.split_off_first()?;
        let mut run = 1;
        if kind & VALUE == 0 {
            run = usize::from(kind) + 1;
        } else {
            value = take_value(kind, value, rest)?;
        }
        points
            .get_mut(next..next + run)?
            .iter_mut()
            .for_each(|point| point.1 = value);
        next += run;
    }
    Some(())
}

#[inline]
fn take_value(kind: u8, before: f64, rest: &mut &[u8]) -> Option<f64> {
    let length = usize::from(kind & 7) + 1;
    let number = match rest.first_chunk() {
        Some(bytes) => u64::from_le_bytes(*bytes) & u64::MAX >> (64 - 8 * length),
        None => rest
            .get(..length)?
            .iter()
            .rfold(0, |number, byte| number << 8 | u64::from(*byte)),
    };
    *rest = &rest[length..];
    let Some(scale) = SCALES.get(usize::from(kind >> 3 & 7)) else {
        return Some(f64::from_bits(number));
    };
    let base = if kind & DIFFERENCE == 0 {
        0
    } else {
        whole(before, *scale)?
    };
    Some(base.checked_add(unzigzag(number))? as f64 / scale)
}

/// Returns a compressed request (1.0 or 2.0) with the series of `body`, and with these packed samples instead of its own
/// samples, histograms and exemplars. Returns `None` if one of them is damaged, or if they have different numbers of samples.
pub fn with_points(body: &[u8], packed: &[u8]) -> Option<Bytes> {
    PreparedRequest::new(body)?.with_samples(packed)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::telemetry::{Labels, STALE_NAN, SampleBatch};
    use crate::{RemoteWriteEncoder, compress};

    fn unpack_points(packed: &[u8]) -> Option<Vec<(i64, f64)>> {
        Samples::unpack(packed).map(|samples| samples.points)
    }

    fn check(points: &[(i64, f64)], most_bytes: usize) {
        let packed = pack_points(points);
        let bits = |points: &[(i64, f64)]| -> Vec<(i64, u64)> {
            points
                .iter()
                .map(|(time, value)| (*time, value.to_bits()))
                .collect()
        };
        assert_eq!(
            bits(&unpack_points(&packed).expect("it is whole")),
            bits(points)
        );
        let raw = raw_samples(points, &Changes::default());
        assert_eq!(
            bits(&unpack_points(&raw).expect("it is whole")),
            bits(points)
        );
        assert!(
            packed.len() <= most_bytes,
            "{} bytes for {points:?}",
            packed.len()
        );
        for cut in 0..packed.len() {
            assert!(unpack_points(&packed[..cut]).is_none(), "cut at {cut}");
        }
    }

    #[test]
    fn usual_values_are_short_and_every_bit_comes_back() {
        // The number of samples, the time and the length of its run take eight bytes.
        let now = 1_700_000_000_000;
        let check_values = |values: &[f64], most_bytes: usize| {
            check(
                &values.iter().map(|value| (now, *value)).collect::<Vec<_>>(),
                8 + most_bytes,
            );
        };
        check(&[], 1);
        check_values(&[0.0; 128], 3);
        check_values(&[1.0; 200], 6);
        check_values(&[100_000.0, 100_001.0, 100_001.0, 100_007.0], 4 + 2 + 1 + 2);
        check_values(&[0.25, 17.123, -3.5], 2 + 3 + 3);
        check_values(
            &[1e300, f64::NAN, STALE_NAN, f64::INFINITY, -0.0, 0.1 + 0.2],
            6 * 9,
        );
        check(
            &[(now, 1.0), (now + 3, 1.0), (now + 3, 1.0), (now - 70, 1.0)],
            1 + 7 + 2 + 3 + 3,
        );
        check(&[(i64::MIN, 1.0), (i64::MAX, 1.0), (0, 1.0)], 40);
        assert!(
            unpack_points(&[0xff, 0xff, 0xff, 0x7f, 0, 1, 0]).is_none(),
            "more samples than bytes can hold"
        );
    }

    fn batch(points: &[(i64, f64)]) -> SampleBatch {
        let mut batch = SampleBatch::new(0);
        for (number, (timestamp_ms, value)) in points.iter().enumerate() {
            batch.push(
                [("__name__", "a_total"), ("n", &number.to_string())],
                *timestamp_ms,
                *value,
            );
        }
        batch
    }

    proptest! {
        #[test]
        fn damaged_points_are_refused_without_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..60)) {
            unpack_points(&bytes);
            let (points, mut plain) = ([(1, 1.0); 3], Vec::new());
            RemoteWriteEncoder::new(&Labels::new([("z", "1")])).encode(batch(&points).iter(), &mut plain);
            with_points(&compress(&plain), &[pack_points(&points[..2]), bytes].concat());
        }
    }
}
