//! Packs samples as their difference from the values of an earlier request, the *reference*. Most series keep their value,
//! and counters grow by far less than their value.
//!
//! ```text
//! difference: number of samples | times | values | changes
//! values:     00rrrrrr                  r + 1 values that are the same as in the reference
//!             01rrrrrr                  r + 1 values that are the same as the one before them
//!             1dsssbbb | b + 1 bytes    as in `points.rs`; with d = 1, the difference to the reference
//! ```

use super::{Samples, VALUE, changes, pack_points, put_times, put_value, take_times, take_value};
use crate::proto::{write_v1, write_v2};
use crate::protobuf::put_varint;
use crate::remote_write::labels_len;
use crate::wire::Fields;
use crate::{decompress, is_remote_write_2};

/// The mark of a run of values that are the same as the one before them.
const REPEATED: u8 = 0x40;
/// The bits of a run's length, less one.
const RUN_BITS: u8 = 0x3f;

/// Returns the values of these samples as a reference for later ones. A histogram has the value 0. `None`: the samples are not
/// from [`raw_samples`](super::raw_samples).
pub fn reference_samples(raw: &[u8]) -> Option<Vec<u8>> {
    let samples = Samples::read_raw(raw)?;
    let mut points: Vec<_> = samples
        .points
        .iter()
        .map(|(_, value)| (0, *value))
        .collect();
    for extras in samples
        .extras(0)?
        .iter()
        .filter(|extras| extras.has_histogram)
    {
        points.get_mut(extras.index)?.1 = 0.0;
    }
    Some(pack_points(&points))
}

/// Returns the same for the compressed request (1.0 or 2.0) that has these samples. `None`: it is damaged.
pub fn reference_of_request(body: &[u8]) -> Option<Vec<u8>> {
    let (series, histograms) = if is_remote_write_2(body) {
        (
            write_v2::request::TIMESERIES,
            write_v2::time_series::HISTOGRAMS,
        )
    } else {
        (
            write_v1::write_request::TIMESERIES,
            write_v1::time_series::HISTOGRAMS,
        )
    };
    let (plain, mut points) = (decompress(body)?, Vec::new());
    for field in Fields::whole(&plain) {
        let Some(series) = Some(field?).filter(|field| field.number == series) else {
            continue;
        };
        for item in Fields::whole(&series.content()?[labels_len(series.content()?)..]) {
            let item = item?;
            if item.number == write_v1::time_series::SAMPLES {
                let value = Fields::of(item.content()?)
                    .flatten()
                    .find(|(number, _)| *number == write_v1::sample::VALUE);
                points.push((0, value.map_or(Ok(0.0), |(_, value)| value.double()).ok()?));
            } else if item.number == histograms {
                points.push((0, 0.0));
            }
        }
    }
    Some(pack_points(&points))
}

/// Packs the difference of samples from a reference. `None`: they are not from [`raw_samples`](super::raw_samples), or have
/// other series.
pub fn pack_difference(reference: &[u8], raw: &[u8]) -> Option<Vec<u8>> {
    let (reference, samples) = (Samples::unpack(reference)?, Samples::read_raw(raw)?);
    let mut packed = Vec::with_capacity(16 + samples.points.len() * 3 + samples.extras.len());
    put_varint(&mut packed, samples.points.len() as u64);
    put_times(&mut packed, &samples.points);
    // The kind of the run with which `packed` ends.
    let (mut run, mut before) = (None, 0f64);
    for (&(_, value), earlier) in samples.points.iter().zip(values_for(&reference, &samples)?) {
        let is = |other: f64| value.to_bits() == other.to_bits();
        let kind = if is(earlier) {
            Some(0)
        } else {
            is(before).then_some(REPEATED)
        };
        match (kind, packed.last_mut()) {
            (None, _) => put_value(&mut packed, earlier, value),
            (_, Some(last)) if kind == run && *last & RUN_BITS < RUN_BITS => *last += 1,
            (Some(kind), _) => packed.push(kind),
        }
        (run, before) = (kind, value);
    }
    changes::put(&mut packed, &samples.ended, samples.extras);
    Some(packed)
}

/// Returns the packed samples that have this difference from the reference. `None`: one of them is damaged.
pub fn unpack_difference(reference: &[u8], mut difference: &[u8]) -> Option<Vec<u8>> {
    let (reference, points) = (Samples::unpack(reference)?, take_times(&mut difference)?);
    let mut values = difference;
    skip_values(&mut difference, points.len())?;
    let ended = changes::take_ended(&mut difference)?;
    let mut samples = Samples {
        points,
        ended,
        extras: difference,
    };
    let earlier = values_for(&reference, &samples)?;
    // The kind of the current run, and the number of its values that are left.
    let (mut kind, mut left, mut value) = (0, 0, 0f64);
    for (point, earlier) in samples.points.iter_mut().zip(earlier) {
        if left == 0 {
            kind = *values.split_off_first()?;
            left = run_length(kind);
        }
        left -= 1;
        if kind & VALUE != 0 {
            value = take_value(kind, earlier, &mut values)?;
        } else if kind & REPEATED == 0 {
            value = earlier;
        }
        point.1 = value;
    }
    let mut packed = pack_points(&samples.points);
    changes::put(&mut packed, &samples.ended, samples.extras);
    Some(packed)
}

/// Returns the values that the series of these samples have in the reference.
fn values_for<'r>(
    reference: &'r Samples<'_>,
    samples: &Samples<'_>,
) -> Option<impl Iterator<Item = f64> + use<'r>> {
    let points = reference
        .points
        .iter()
        .zip(samples.staying(reference.points.len())?);
    Some(points.filter_map(|((_, value), stays)| stays.then_some(*value)))
}

fn skip_values(rest: &mut &[u8], mut count: usize) -> Option<()> {
    while count > 0 {
        let kind = *rest.split_off_first()?;
        count = count.checked_sub(run_length(kind))?;
        if kind & VALUE != 0 {
            rest.split_off(..usize::from(kind & 7) + 1)?;
        }
    }
    Some(())
}

fn run_length(kind: u8) -> usize {
    if kind & VALUE == 0 {
        usize::from(kind & RUN_BITS) + 1
    } else {
        1
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::telemetry::{Exemplar, Labels, STALE_NAN};
    use crate::{Changes, pack_samples, raw_samples};

    fn at_one_time(values: impl Iterator<Item = f64>) -> Vec<(i64, f64)> {
        values.map(|value| (1_700_000_000_000, value)).collect()
    }

    #[test]
    fn values_that_stay_or_grow_a_little_take_few_bytes() {
        let raw = |value: fn(f64) -> f64| {
            raw_samples(
                &at_one_time((0..640).map(|at| value(f64::from(at) * 1e7))),
                &Changes::default(),
            )
        };
        let reference = reference_samples(&raw(|first| first)).unwrap();
        let bytes = |value| pack_difference(&reference, &raw(value)).unwrap().len();
        // The number of samples and their time take ten bytes.
        assert_eq!(bytes(|first| first), 10 + 10);
        assert_eq!(bytes(|first| first + 100.0), 10 + 2 * 640);
        assert_eq!(bytes(|_| STALE_NAN), 10 + 9 + 10);
    }

    #[test]
    fn only_raw_samples_of_the_same_series_have_a_difference() {
        let points = at_one_time([1.0, 2.0, 3.0].into_iter());
        let raw = |count: usize, ended| {
            raw_samples(
                &points[..count],
                &Changes {
                    ended,
                    extras: Vec::new(),
                },
            )
        };
        let reference = reference_samples(&raw(2, &[1])).unwrap();
        assert!(pack_difference(&reference, &raw(1, &[1, 0])).is_some());
        for other in [raw(3, &[]), raw(3, &[1]), raw(1, &[1, 1]), raw(1, &[1, 3])] {
            assert_eq!(pack_difference(&reference, &other), None);
        }
        assert_eq!(reference_samples(&pack_points(&points)), None);
    }

    proptest! {
        #[test]
        fn samples_come_back_bit_for_bit(
            series in prop::collection::vec((value(), prop::option::of(value()), 0i64..2, 0u8..8), 1..200),
        ) {
            let ended_in = |turn: u8| (0..).zip(&series).filter(move |(_, one)| one.3 == turn).map(|(place, _)| place);
            let ended: Vec<u32> = ended_in(0).chain(ended_in(1)).collect();
            let first = at_one_time(series.iter().filter(|one| one.3 > 0).map(|one| one.0));
            let second: Vec<_> =
                series.iter().filter(|one| one.3 > 1).map(|one| (one.2, one.1.unwrap_or(one.0))).collect();
            let exemplars = [Exemplar { labels: Labels::new([("id", "7")]), value: 0.5, timestamp_ms: None }];
            let extras = Vec::from_iter((0..second.len()).step_by(50).map(|index| (index, None, &exemplars[..])));
            let before = Changes { ended: &ended[..ended_in(0).count()], extras: extras.clone() };
            let reference = reference_samples(&raw_samples(&first, &before)).unwrap();
            let changes = Changes { ended: &ended, extras };
            let difference = pack_difference(&reference, &raw_samples(&second, &changes)).unwrap();
            prop_assert_eq!(unpack_difference(&reference, &difference), Some(pack_samples(&second, &changes)));
        }

        #[test]
        fn damaged_differences_are_refused_without_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..30)) {
            let reference = pack_points(&[(1, 1.0); 3]);
            unpack_difference(&reference, &[&[3, 2, 3], bytes.as_slice()].concat());
            unpack_difference(&bytes, &bytes);
        }
    }

    fn value() -> impl Strategy<Value = f64> {
        let decimal = any::<i32>().prop_map(|value| f64::from(value) / 1e3);
        prop_oneof![
            Just(0.0),
            Just(7.0),
            Just(STALE_NAN),
            any::<f64>(),
            any::<i32>().prop_map(f64::from),
            decimal
        ]
    }
}
