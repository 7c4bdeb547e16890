//! Adds up data points of histograms, for `aggregate_on_attributes`.

use crate::fields::{delimited, fixed_list, read_double, read_integer, varint_field, varint_list};
use crate::message::Message;
use crate::value::Value;
use alloy_formats::proto::otlp::{buckets, data_point, exponential_point, histogram_point};
use alloy_formats::wire::Field;

/// The most buckets that one point adds to one side of an exponential histogram. SDKs use 160.
const BUCKETS_MAX: i64 = 1 << 12;

/// Returns the bounds of a point. Only points with equal bounds can be added up.
pub(crate) fn bounds(point: &Message<'_>) -> Vec<i64> {
    numbers(point, histogram_point::EXPLICIT_BOUNDS, fixed_numbers)
}

/// Returns the scale and the zero threshold of a point. Only points in which they are equal can be added up.
pub(crate) fn resolution(point: &Message<'_>) -> Vec<i64> {
    [exponential_point::SCALE, exponential_point::ZERO_THRESHOLD]
        .map(|number| integer(point, number))
        .into()
}

/// Adds a point with explicit bounds to another.
pub(crate) fn add<'b>(total: &mut Message<'b>, point: &mut Message<'b>) {
    use histogram_point::{BUCKET_COUNTS, EXEMPLARS, MAX, MIN};
    add_summary(total, point, [MIN, MAX, EXEMPLARS]);
    let mut counts = numbers(total, BUCKET_COUNTS, fixed_numbers);
    add_counts(
        &mut counts,
        0,
        &numbers(point, BUCKET_COUNTS, fixed_numbers),
    );
    let packed: Vec<u8> = counts
        .iter()
        .flat_map(|count| count.to_le_bytes())
        .collect();
    total.set_all(BUCKET_COUNTS, vec![delimited(BUCKET_COUNTS, &packed)]);
}

/// Adds a point of an exponential histogram to another. Returns false, and changes nothing, if their buckets are too far
/// apart.
pub(crate) fn add_exponential<'b>(total: &mut Message<'b>, point: &mut Message<'b>) -> bool {
    use exponential_point::{EXEMPLARS, MAX, MIN, NEGATIVE, POSITIVE, ZERO_COUNT};
    let sides = [POSITIVE, NEGATIVE].map(|side| {
        let mut parts = vec![
            total.look(side, offset_and_counts),
            point.look(side, offset_and_counts),
        ];
        parts.retain(|(_, counts)| !counts.is_empty());
        (side, parts)
    });
    let is_far = |parts: &[(i64, Vec<i64>)]| matches!(parts, [(own, _), (other, more)] if (own - other).abs() + more.len() as i64 > BUCKETS_MAX);
    if sides.iter().any(|(_, parts)| is_far(parts)) {
        return false;
    }
    for (side, parts) in sides {
        let Some(first) = parts.iter().map(|(offset, _)| *offset).min() else {
            continue;
        };
        let mut counts = Vec::new();
        parts
            .iter()
            .for_each(|(offset, more)| add_counts(&mut counts, (offset - first) as usize, more));
        let mut packed = Vec::new();
        counts
            .iter()
            .for_each(|count| alloy_formats::put_varint(&mut packed, *count as u64));
        let side = total.inner(side);
        side.set(
            buckets::OFFSET,
            varint_field(buckets::OFFSET, alloy_formats::zigzag(first)),
        );
        side.set_all(
            buckets::BUCKET_COUNTS,
            vec![delimited(buckets::BUCKET_COUNTS, &packed)],
        );
    }
    add_summary(total, point, [MIN, MAX, EXEMPLARS]);
    total.set_fixed64(
        ZERO_COUNT,
        integer(total, ZERO_COUNT).wrapping_add(integer(point, ZERO_COUNT)) as u64,
    );
    true
}

/// Adds the fields that both kinds of histograms have.
fn add_summary<'b>(
    total: &mut Message<'b>,
    point: &mut Message<'b>,
    [min, max, exemplars]: [u64; 3],
) {
    let count = integer(total, data_point::COUNT).wrapping_add(integer(point, data_point::COUNT));
    total.set_fixed64(data_point::COUNT, count as u64);
    let sum: fn(f64, f64) -> f64 = |one, other| one + other;
    for (number, combine) in [(data_point::SUM, sum), (min, f64::min), (max, f64::max)] {
        let values = [&*total, &*point].map(|message| match message.read(number, read_double) {
            Some(Value::Double(value)) => Some(value),
            _ => None,
        });
        if let Some(value) = values.into_iter().flatten().reduce(combine) {
            total.set_fixed64(number, value.to_bits());
        }
    }
    if point.has(exemplars) {
        let mut all = total.take(exemplars);
        all.extend(point.take(exemplars).iter().map(Message::new_copy));
        total.put(exemplars, all);
    }
}

fn add_counts(total: &mut Vec<i64>, from: usize, counts: &[i64]) {
    total.resize(total.len().max(from + counts.len()), 0);
    total[from..]
        .iter_mut()
        .zip(counts)
        .for_each(|(total, count)| *total = total.wrapping_add(*count));
}

fn offset_and_counts(side: &Message<'_>) -> (i64, Vec<i64>) {
    let zigzag = i64::from(integer(side, buckets::OFFSET) as u32);
    (
        zigzag >> 1 ^ -(zigzag & 1),
        numbers(side, buckets::BUCKET_COUNTS, varint_list),
    )
}

fn integer(message: &Message<'_>, number: u64) -> i64 {
    if let Some(Value::Int(value)) = message.read(number, read_integer) {
        value
    } else {
        0
    }
}

/// Returns the numbers of a repeated field, whether it is packed or not.
fn numbers(message: &Message<'_>, number: u64, read: fn(Field<'_>) -> Value<'_>) -> Vec<i64> {
    let values = message
        .read_all(number, read)
        .into_iter()
        .flat_map(|value| match value {
            Value::List(list) => list,
            single => vec![single],
        });
    values
        .filter_map(|value| {
            if let Value::Int(value) = value {
                Some(value)
            } else {
                None
            }
        })
        .collect()
}

fn fixed_numbers(field: Field<'_>) -> Value<'_> {
    fixed_list(field, |bits| Value::Int(bits as i64))
}
