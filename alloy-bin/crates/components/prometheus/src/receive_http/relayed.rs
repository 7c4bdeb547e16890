//! The format of samples between members. Only remote write 2.0 has every kind of histogram, and only 1.0 has metadata
//! without samples.
//!
//! ```text
//! batch:   lane (8 bytes), samples (2.0), exemplars without samples (2.0), metadata (1.0)
//! section: length (8 bytes), request of remote write without compression
//! ```

use bytes::Buf as _;

use super::intake::read_within;
use alloy_formats::telemetry::{Labels, SampleBatch, pushed_lane};
use alloy_formats::{
    RemoteWrite2Encoder, RemoteWriteEncoder, RemoteWriteVersion, Sends, read_remote_write,
};
use alloy_system::memory::Reservation;

const CUT_OFF: &str = "the samples of another member end too early";

/// Appends a batch to a request.
pub(super) fn encode(batch: &SampleBatch, request: &mut Vec<u8>) {
    let sends = Sends {
        exemplars: true,
        native_histograms: true,
    };
    let encoder = RemoteWrite2Encoder::new(&Labels::new::<&str, &str>([]), sends);
    let mut sections = [const { Vec::new() }; 3];
    encoder.encode(batch.iter(), &[], &mut sections[0]);
    encoder.encode_exemplars(batch.late_exemplars(), &mut sections[1]);
    RemoteWriteEncoder::encode_metadata(batch.metadata(), &mut sections[2]);
    request.extend(batch.lane().to_le_bytes());
    for section in sections {
        request.extend((section.len() as u64).to_le_bytes());
        request.extend(section);
    }
}

/// Reads the batches of a request, and adds their memory to the reservation.
pub(super) fn decode(
    mut request: &[u8],
    memory: &mut Reservation,
) -> Result<Vec<SampleBatch>, String> {
    let mut batches = Vec::new();
    while !request.is_empty() {
        let lane = pushed_lane(request.try_get_u64_le().map_err(|_| CUT_OFF)?);
        let mut next = |version| section(&mut request, version, lane, memory);
        let mut batch = next(RemoteWriteVersion::Second)?;
        for (series, exemplars) in next(RemoteWriteVersion::Second)?.late_exemplars() {
            batch.add_late_exemplars(series.clone(), exemplars.clone());
        }
        for metadata in next(RemoteWriteVersion::First)?.metadata() {
            batch.add_metadata(metadata.clone());
        }
        batches.push(batch);
    }
    Ok(batches)
}

fn section(
    request: &mut &[u8],
    version: RemoteWriteVersion,
    lane: u64,
    memory: &mut Reservation,
) -> Result<SampleBatch, String> {
    let length = request.try_get_u64_le().map_err(|_| CUT_OFF)?;
    let plain = request.split_off(..length as usize).ok_or(CUT_OFF)?;
    let read = |bytes_max| read_remote_write(plain, version, true, &[lane], bytes_max);
    let written =
        read_within(memory, plain.len(), read).map_err(|_| "there is no memory for the samples")?;
    let mut written = written.map_err(|error| error.to_string())?;
    match written.fault {
        Some(fault) => Err(fault),
        None => Ok(written
            .batches
            .pop()
            .unwrap_or_else(|| SampleBatch::new(lane))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloy_formats::telemetry::{
        CUSTOM_BUCKETS_SCHEMA, Exemplar, Extras, HistogramCounts, Metadata, MetricType,
        NativeHistogram, ResetHint, STALE_NAN, Span,
    };
    use alloy_system::memory::Budget;

    fn batch(key: u64) -> SampleBatch {
        let mut batch = SampleBatch::new(pushed_lane(key));
        let exemplars = vec![Exemplar {
            labels: Labels::new([("trace_id", "1")]),
            value: 0.5,
            timestamp_ms: Some(3),
        }];
        batch.push([("__name__", "a"), ("ä", "\n")], -1, 1.5);
        batch.push([("__name__", "a"), ("ä", "\n")], 5, STALE_NAN);
        batch.push([("__name__", "h")], 4, 2.0);
        batch.add_extras(Extras {
            histogram: Some(NativeHistogram {
                schema: CUSTOM_BUCKETS_SCHEMA,
                sum: 2.0,
                zero_threshold: 0.0,
                positive_spans: vec![Span {
                    offset: 0,
                    length: 2,
                }],
                negative_spans: Vec::new(),
                counts: HistogramCounts::Integer {
                    count: 3,
                    zero_count: 0,
                    positive: vec![1, 1],
                    negative: Vec::new(),
                },
                reset_hint: ResetHint::Gauge,
                custom_values: vec![1.0],
            }),
            exemplars: exemplars.clone(),
        });
        batch.add_late_exemplars(Labels::new([("__name__", "h")]), exemplars);
        batch.add_metadata(Metadata {
            family: "without_samples".to_owned(),
            help: "Help.".to_owned(),
            unit: "seconds".to_owned(),
            metric_type: MetricType::Counter,
            is_internal: false,
        });
        batch
    }

    #[test]
    fn every_part_of_a_batch_arrives_and_a_request_that_is_cut_off_is_refused() {
        let (batches, mut request) = ([batch(1), batch(2)], Vec::new());
        encode(&batches[0], &mut request);
        let first_bytes = request.len();
        encode(&batches[1], &mut request);
        let read = |request, budget| decode(request, &mut Budget::new(budget).reservation());
        let decoded = read(&request, 1 << 30).expect("valid");
        assert_eq!(format!("{decoded:?}"), format!("{batches:?}"));
        assert_eq!(
            decoded[0].iter().nth(1).unwrap().value.to_bits(),
            STALE_NAN.to_bits()
        );
        assert!((1..first_bytes).all(|bytes| read(&request[..bytes], 1 << 30).is_err()));
        assert!(read(&request, 100).is_err(), "there is no memory");
    }
}
