//! Encodes native histograms for remote write. Only version 2.0 supports custom bounds.

use crate::proto::write_v1::{bucket_span, histogram};
use crate::protobuf::tag;
use crate::protobuf::tag::{delimited, fixed64, varint};
use crate::protobuf::{put_bytes, put_double, put_integer, put_message, put_varint, zigzag};
use crate::telemetry::{CUSTOM_BUCKETS_SCHEMA, HistogramCounts, NativeHistogram, ResetHint, Span};
use crate::wire::{Fault, Fields, unzigzag};

pub(crate) fn put(out: &mut Vec<u8>, histogram: &NativeHistogram, timestamp_ms: i64) {
    // A count of zero is written, too: the field that is present shows whether the histogram has
    // integer or float counts.
    match &histogram.counts {
        HistogramCounts::Integer {
            count, zero_count, ..
        } => {
            out.push(varint(histogram::COUNT_INT));
            put_varint(out, *count);
            out.push(varint(histogram::ZERO_COUNT_INT));
            put_varint(out, *zero_count);
        }
        HistogramCounts::Float {
            count, zero_count, ..
        } => {
            out.push(fixed64(histogram::COUNT_FLOAT));
            out.extend_from_slice(&count.to_le_bytes());
            out.push(fixed64(histogram::ZERO_COUNT_FLOAT));
            out.extend_from_slice(&zero_count.to_le_bytes());
        }
    }
    put_double(out, fixed64(histogram::SUM), histogram.sum);
    put_integer(
        out,
        varint(histogram::SCHEMA),
        zigzag(histogram.schema.into()) as i64,
    );
    put_double(
        out,
        fixed64(histogram::ZERO_THRESHOLD),
        histogram.zero_threshold,
    );
    put_spans(
        out,
        delimited(histogram::NEGATIVE_SPANS),
        &histogram.negative_spans,
    );
    put_spans(
        out,
        delimited(histogram::POSITIVE_SPANS),
        &histogram.positive_spans,
    );
    match &histogram.counts {
        HistogramCounts::Integer {
            positive, negative, ..
        } => {
            put_integers(out, delimited(histogram::NEGATIVE_DELTAS), negative);
            put_integers(out, delimited(histogram::POSITIVE_DELTAS), positive);
        }
        HistogramCounts::Float {
            positive, negative, ..
        } => {
            put_doubles(out, delimited(histogram::NEGATIVE_COUNTS), negative);
            put_doubles(out, delimited(histogram::POSITIVE_COUNTS), positive);
        }
    }
    put_integer(
        out,
        varint(histogram::RESET_HINT),
        histogram.reset_hint as i64,
    );
    put_integer(out, varint(histogram::TIMESTAMP), timestamp_ms);
    if !histogram.custom_values.is_empty() {
        put_varint(out, tag::of(histogram::CUSTOM_VALUES, tag::LEN));
        put_varint(out, 8 * histogram.custom_values.len() as u64);
        histogram
            .custom_values
            .iter()
            .for_each(|value| out.extend_from_slice(&value.to_le_bytes()));
    }
}

/// Returns true if an encoded histogram has custom bounds.
pub(crate) fn has_custom_buckets(encoded: &[u8]) -> bool {
    let schema = Fields::of(encoded)
        .flatten()
        .find(|(number, _)| *number == histogram::SCHEMA);
    schema.and_then(|(_, field)| field.integer().ok()) == Some(zigzag(CUSTOM_BUCKETS_SCHEMA.into()))
}

/// Reads a histogram and its time in milliseconds. It may be invalid; see
/// [`NativeHistogram::fault`].
pub(crate) fn read(encoded: &[u8]) -> Result<(i64, NativeHistogram), Fault<'_>> {
    let mut histogram = NativeHistogram {
        schema: 0,
        sum: 0.0,
        zero_threshold: 0.0,
        positive_spans: Vec::new(),
        negative_spans: Vec::new(),
        counts: HistogramCounts::Integer {
            count: 0,
            zero_count: 0,
            positive: Vec::new(),
            negative: Vec::new(),
        },
        reset_hint: ResetHint::Unknown,
        custom_values: Vec::new(),
    };
    let (mut timestamp_ms, mut integer, mut float) = (0, (0, 0), None);
    let (mut deltas, mut counts) = ([Vec::new(), Vec::new()], [Vec::new(), Vec::new()]);
    for field in Fields::of(encoded) {
        let (number, field) = field?;
        match number {
            histogram::COUNT_INT => integer.0 = field.integer()?,
            histogram::COUNT_FLOAT => float.get_or_insert((0.0, 0.0)).0 = field.double()?,
            histogram::SUM => histogram.sum = field.double()?,
            histogram::SCHEMA => histogram.schema = signed(field.integer()?)?,
            histogram::ZERO_THRESHOLD => histogram.zero_threshold = field.double()?,
            histogram::ZERO_COUNT_INT => integer.1 = field.integer()?,
            histogram::ZERO_COUNT_FLOAT => float.get_or_insert((0.0, 0.0)).1 = field.double()?,
            histogram::NEGATIVE_SPANS => histogram.negative_spans.push(span(field.bytes()?)?),
            histogram::NEGATIVE_DELTAS => field.signed_integers(&mut deltas[1])?,
            histogram::NEGATIVE_COUNTS => field.doubles(&mut counts[1])?,
            histogram::POSITIVE_SPANS => histogram.positive_spans.push(span(field.bytes()?)?),
            histogram::POSITIVE_DELTAS => field.signed_integers(&mut deltas[0])?,
            histogram::POSITIVE_COUNTS => field.doubles(&mut counts[0])?,
            histogram::RESET_HINT => {
                let hints = [ResetHint::Yes, ResetHint::No, ResetHint::Gauge];
                let hint = field.integer()?;
                histogram.reset_hint = hints
                    .into_iter()
                    .find(|known| *known as u64 == hint)
                    .unwrap_or_default();
            }
            histogram::TIMESTAMP => timestamp_ms = field.integer()? as i64,
            histogram::CUSTOM_VALUES => field.doubles(&mut histogram.custom_values)?,
            _ => {}
        }
    }
    histogram.counts = match float {
        None => {
            let ((count, zero_count), [positive, negative]) = (integer, deltas);
            HistogramCounts::Integer {
                count,
                zero_count,
                positive,
                negative,
            }
        }
        Some((count, zero_count)) => {
            let [positive, negative] = counts;
            HistogramCounts::Float {
                count,
                zero_count,
                positive,
                negative,
            }
        }
    };
    Ok((timestamp_ms, histogram))
}

fn span(encoded: &[u8]) -> Result<Span, Fault<'_>> {
    let mut span = Span {
        offset: 0,
        length: 0,
    };
    for field in Fields::of(encoded) {
        let (number, field) = field?;
        match number {
            bucket_span::OFFSET => span.offset = signed(field.integer()?)?,
            bucket_span::LENGTH => {
                span.length =
                    u32::try_from(field.integer()?).map_err(|_| (encoded, "a length of 32 bits"))?
            }
            _ => {}
        }
    }
    Ok(span)
}

fn signed<'b>(zigzag: u64) -> Result<i32, Fault<'b>> {
    i32::try_from(unzigzag(zigzag)).map_err(|_| (&b""[..], "a number of 32 bits"))
}

fn put_spans(out: &mut Vec<u8>, tag: u8, spans: &[Span]) {
    for span in spans {
        put_message(out, tag, 12, |out| {
            put_integer(
                out,
                varint(bucket_span::OFFSET),
                zigzag(span.offset.into()) as i64,
            );
            put_integer(out, varint(bucket_span::LENGTH), span.length.into());
        });
    }
}

fn put_integers(out: &mut Vec<u8>, tag: u8, values: &[i64]) {
    if !values.is_empty() {
        put_message(out, tag, values.len(), |out| {
            values
                .iter()
                .for_each(|value| put_varint(out, zigzag(*value)))
        });
    }
}

fn put_doubles(out: &mut Vec<u8>, tag: u8, values: &[f64]) {
    if !values.is_empty() {
        let bytes: Vec<u8> = values
            .iter()
            .flat_map(|value| value.to_le_bytes())
            .collect();
        put_bytes(out, tag, &bytes);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use prost::Message as _;

    use super::*;
    use crate::telemetry::{Extras, Labels, ResetHint, SampleBatch};
    use crate::{RemoteWriteEncoder, Sends};
    use alloy_testing::messages::{self, WriteRequest};

    fn encode(histogram: &NativeHistogram, native_histograms: bool) -> Vec<messages::Histogram> {
        let mut batch = SampleBatch::new(0);
        batch.push([("__name__", "h")], -5, histogram.sum);
        batch.add_extras(Extras {
            histogram: Some(histogram.clone()),
            exemplars: Vec::new(),
        });
        let sends = Sends {
            exemplars: true,
            native_histograms,
        };
        let encoder = RemoteWriteEncoder::new(&Labels::new([("a", "1")])).sending(sends);
        let mut piece = Vec::new();
        encoder.encode(batch.iter(), &mut piece);
        let series = WriteRequest::decode(piece.as_slice()).unwrap().timeseries;
        assert!(
            series
                .iter()
                .all(|series| series.samples.is_empty() && series.labels.len() == 2)
        );
        series
            .into_iter()
            .flat_map(|series| series.histograms)
            .collect()
    }

    fn spans() -> impl Strategy<Value = Vec<Span>> {
        let span =
            (any::<i32>(), any::<u32>()).prop_map(|(offset, length)| Span { offset, length });
        prop::collection::vec(span, 0..4)
    }

    fn counts() -> impl Strategy<Value = HistogramCounts> {
        let integers = || prop::collection::vec(any::<i64>(), 0..6);
        let doubles = || prop::collection::vec(-1e300..1e300, 0..6);
        prop_oneof![
            (any::<u64>(), any::<u64>(), integers(), integers()).prop_map(
                |(count, zero_count, positive, negative)| {
                    HistogramCounts::Integer {
                        count,
                        zero_count,
                        positive,
                        negative,
                    }
                }
            ),
            (0.0..1e300, 0.0..1e300, doubles(), doubles()).prop_map(
                |(count, zero_count, positive, negative)| {
                    HistogramCounts::Float {
                        count,
                        zero_count,
                        positive,
                        negative,
                    }
                }
            ),
        ]
    }

    fn read_spans(spans: &[messages::BucketSpan]) -> Vec<Span> {
        spans
            .iter()
            .map(|span| Span {
                offset: span.offset,
                length: span.length,
            })
            .collect()
    }

    proptest! {
        #[test]
        fn every_histogram_arrives_as_it_was(
            schema in -4..=8, sum in -1e300..1e300, zero_threshold in 0.0..1.0, spans in (spans(), spans()), counts in counts(),
            gauge in any::<bool>(),
        ) {
            let reset_hint = if gauge { ResetHint::Gauge } else { ResetHint::Unknown };
            let (positive_spans, negative_spans) = spans;
            let custom_values = Vec::new();
            let sent = NativeHistogram {
                schema, sum, zero_threshold, positive_spans, negative_spans, counts, reset_hint, custom_values,
            };
            prop_assert!(encode(&sent, false).is_empty());
            let all = encode(&sent, true);
            prop_assert_eq!(all.len(), 1);
            let read = &all[0];
            prop_assert_eq!((read.timestamp, read.schema, read.reset_hint), (-5, schema, reset_hint as i32));
            prop_assert_eq!((read.sum, read.zero_threshold), (sum, zero_threshold));
            prop_assert_eq!(&read_spans(&read.positive_spans), &sent.positive_spans);
            prop_assert_eq!(&read_spans(&read.negative_spans), &sent.negative_spans);
            let counts = match (read.count_int, read.zero_count_int, read.count_float, read.zero_count_float) {
                (Some(count), Some(zero_count), None, None) => {
                    let (positive, negative) = (read.positive_deltas.clone(), read.negative_deltas.clone());
                    HistogramCounts::Integer { count, zero_count, positive, negative }
                }
                (None, None, Some(count), Some(zero_count)) => {
                    let (positive, negative) = (read.positive_counts.clone(), read.negative_counts.clone());
                    HistogramCounts::Float { count, zero_count, positive, negative }
                }
                other => panic!("{other:?}"),
            };
            prop_assert_eq!(&counts, &sent.counts);
            let custom = NativeHistogram { schema: CUSTOM_BUCKETS_SCHEMA, ..sent };
            prop_assert!(encode(&custom, true).is_empty());
        }
    }
}
