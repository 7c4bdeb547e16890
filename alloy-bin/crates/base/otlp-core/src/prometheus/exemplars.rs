//! Converts the exemplars of a data point.

use super::milliseconds;
use super::series::{Base, labels};
use crate::value::{all, attributes, fields, last};
use alloy_formats::proto::otlp::exemplar;
use alloy_formats::telemetry::{Exemplar, Labels};
use alloy_formats::wire::Field;

/// The limit for an exemplar's label names and values together, as in OpenMetrics.
const EXEMPLAR_CHARACTERS_MAX: usize = 128;

/// Returns the exemplars of a point, sorted by value.
pub(super) fn exemplars(point: &[u8], wanted: u64) -> Vec<Exemplar> {
    let read = |message| {
        let (mut timestamp_ms, mut value) = (None, None);
        for (number, field) in fields(message) {
            match (number, field) {
                (exemplar::TIME_UNIX_NANO, Field::Fixed64(time)) if time > 0 => {
                    timestamp_ms = Some(milliseconds(time))
                }
                (exemplar::AS_DOUBLE, Field::Fixed64(bits)) => value = Some(f64::from_bits(bits)),
                (exemplar::AS_INT, Field::Fixed64(bits)) => value = Some(bits as i64 as f64),
                _ => {}
            }
        }
        let ids = [
            ("trace_id", exemplar::TRACE_ID),
            ("span_id", exemplar::SPAN_ID),
        ]
        .map(|(name, number)| (name, hex::encode(last(message, number))));
        let ids: Vec<_> = ids
            .into_iter()
            .filter(|(_, id)| id.bytes().any(|digit| digit != b'0'))
            .collect();
        let base: Base = ids
            .into_iter()
            .map(|(name, id)| (name.into(), 0, id.into()))
            .collect();
        let with_attributes = labels(&base, attributes(message, exemplar::FILTERED_ATTRIBUTES));
        let pairs = with_attributes
            .iter()
            .map(|(name, value)| name.chars().count() + value.chars().count());
        let fit = pairs.sum::<usize>() <= EXEMPLAR_CHARACTERS_MAX;
        let labels = if fit {
            Labels::new(with_attributes)
        } else {
            Labels::new(labels(&base, std::iter::empty()))
        };
        value.map(|value| Exemplar {
            labels,
            value,
            timestamp_ms,
        })
    };
    let mut exemplars: Vec<Exemplar> = all(point, wanted).filter_map(read).collect();
    exemplars.sort_by(|one, other| one.value.total_cmp(&other.value));
    exemplars
}
