//! The points of a remote-write request: the times and values of its samples, without the labels.
//! The log stores only these for series that an earlier record has.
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

use bytes::Bytes;

pub use self::changes::Changes;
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
        let Some(whole) = whole(value, *scale) else { break };
        if (whole as f64 / scale).to_bits() != value.to_bits() {
            continue;
        }
        let (alone, place) = (zigzag(whole), (place as u8) << 3);
        match self::whole(before, *scale).map(|before| zigzag(whole - before)) {
            Some(difference) if difference < alone => put_number(packed, DIFFERENCE | place, difference),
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
    packed.extend_from_slice(&number.to_le_bytes()[..length]);
}

/// Returns the value times the scale as the nearest whole number; `None` if it is too large. Reader
/// and writer must get the same number, so only operations are used that are exact or rounded alike
/// on every machine.
fn whole(value: f64, scale: f64) -> Option<i64> {
    let scaled = value * scale;
    (scaled.abs() < WHOLE_MAX).then(|| (scaled + 0.5f64.copysign(scaled)) as i64)
}

/// Reads packed points from the beginning of `rest`; `None` if they are damaged.
fn take_points(rest: &mut &[u8]) -> Option<Vec<(i64, f64)>> {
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
    let (mut next, mut value) = (0, 0f64);
    while next < count {
        let (&kind, behind) = rest.split_first()?;
        *rest = behind;
        let mut run = 1;
        if kind & VALUE == 0 {
            run = usize::from(kind) + 1;
        } else {
            value = take_value(kind, value, rest)?;
        }
        points.get_mut(next..next + run)?.iter_mut().for_each(|point| point.1 = value);
        next += run;
    }
    Some(points)
}

fn take_value(kind: u8, before: f64, rest: &mut &[u8]) -> Option<f64> {
    let (bytes, behind) = rest.split_at_checked(usize::from(kind & 7) + 1)?;
    *rest = behind;
    let mut number = [0; 8];
    number[..bytes.len()].copy_from_slice(bytes);
    let number = u64::from_le_bytes(number);
    let Some(scale) = SCALES.get(usize::from(kind >> 3 & 7)) else { return Some(f64::from_bits(number)) };
    let base = if kind & DIFFERENCE == 0 { 0 } else { whole(before, *scale)? };
    Some(base.checked_add(unzigzag(number))? as f64 / scale)
}

/// Returns a compressed request (1.0 or 2.0) with the series of `body`, and with these packed samples instead of its own
/// samples, histograms and exemplars. Returns `None` if one of them is damaged, or if they have different numbers of samples.
pub fn with_points(body: &[u8], mut packed: &[u8]) -> Option<Bytes> {
    let points = take_points(&mut packed)?;
    changes::apply(body, &points, packed)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::telemetry::{Labels, Metadata, MetricType, STALE_NAN, SampleBatch};
    use crate::{RemoteWrite2Encoder, RemoteWriteEncoder, Sends, compress, decompress};

    fn unpack_points(mut packed: &[u8]) -> Option<Vec<(i64, f64)>> {
        take_points(&mut packed).filter(|_| packed.is_empty())
    }

    fn check(points: &[(i64, f64)], most_bytes: usize) {
        let packed = pack_points(points);
        let bits = |points: &[(i64, f64)]| -> Vec<(i64, u64)> {
            points.iter().map(|(time, value)| (*time, value.to_bits())).collect()
        };
        assert_eq!(bits(&unpack_points(&packed).expect("it is whole")), bits(points));
        assert!(packed.len() <= most_bytes, "{} bytes for {points:?}", packed.len());
        for cut in 0..packed.len() {
            assert!(unpack_points(&packed[..cut]).is_none(), "cut at {cut}");
        }
    }

    #[test]
    fn usual_values_are_short_and_every_bit_comes_back() {
        // The number of samples, the time and the length of its run take eight bytes.
        let now = 1_700_000_000_000;
        let check_values = |values: &[f64], most_bytes: usize| {
            check(&values.iter().map(|value| (now, *value)).collect::<Vec<_>>(), 8 + most_bytes);
        };
        check(&[], 1);
        check_values(&[0.0; 128], 3);
        check_values(&[1.0; 200], 6);
        check_values(&[100_000.0, 100_001.0, 100_001.0, 100_007.0], 4 + 2 + 1 + 2);
        check_values(&[0.25, 17.123, -3.5], 2 + 3 + 3);
        check_values(&[1e300, f64::NAN, STALE_NAN, f64::INFINITY, -0.0, 0.1 + 0.2], 6 * 9);
        check(&[(now, 1.0), (now + 3, 1.0), (now + 3, 1.0), (now - 70, 1.0)], 1 + 7 + 2 + 3 + 3);
        check(&[(i64::MIN, 1.0), (i64::MAX, 1.0), (0, 1.0)], 40);
        assert!(
            unpack_points(&[0xff, 0xff, 0xff, 0x7f, 0, 1, 0]).is_none(),
            "more samples than bytes can hold"
        );
    }

    fn batch(points: &[(i64, f64)]) -> SampleBatch {
        let mut batch = SampleBatch::new(0);
        for (number, (timestamp_ms, value)) in points.iter().enumerate() {
            batch.push([("__name__", "a_total"), ("n", &number.to_string())], *timestamp_ms, *value);
        }
        let (family, help, unit) = ("a".to_owned(), "h".to_owned(), String::new());
        batch.add_metadata(Metadata { family, help, unit, metric_type: MetricType::Counter });
        batch
    }

    proptest! {
        #[test]
        fn a_request_with_other_points_is_what_the_encoder_makes_of_them(
            points in prop::collection::vec(((any::<i64>(), any::<f64>()), (0i64..5, prop_oneof![
                any::<f64>(), any::<i32>().prop_map(f64::from), any::<i32>().prop_map(|value| f64::from(value) / 1e3),
            ])), 0..20)
        ) {
            let (first, second): (Vec<_>, Vec<_>) = points.into_iter().unzip();
            let external = Labels::new([("z", "1")]);
            let plain = |version: u8, points: &[(i64, f64)]| {
                let (batch, mut plain) = (batch(points), Vec::new());
                if version == 1 {
                    RemoteWriteEncoder::new(&external).encode(batch.iter(), &mut plain);
                } else {
                    let encoder = RemoteWrite2Encoder::new(&external, Sends::default());
                    encoder.encode(batch.iter(), batch.metadata(), &mut plain);
                }
                plain
            };
            for version in [1, 2] {
                let changed = with_points(&compress(&plain(version, &first)), &pack_points(&second));
                prop_assert_eq!(decompress(&changed.expect("as many")).expect("whole"), plain(version, &second));
            }
            let more = [second.as_slice(), &[(0, 0.0)]].concat();
            prop_assert!(with_points(&compress(&plain(1, &first)), &pack_points(&more)).is_none());
        }

        #[test]
        fn damaged_points_are_refused_without_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..60)) {
            unpack_points(&bytes);
            let (points, mut plain) = ([(1, 1.0); 3], Vec::new());
            RemoteWriteEncoder::new(&Labels::new([("z", "1")])).encode(batch(&points).iter(), &mut plain);
            with_points(&compress(&plain), &[pack_points(&points[..2]), bytes].concat());
        }
    }
}
