//! Tests that requests are read as they were written: by the encoders here, and by a protobuf library.

use alloy_testing::messages::{self, Label, TimeSeries, WriteRequest};
use proptest::prelude::*;
use prost::Message as _;

use super::*;
use crate::telemetry::{
    CUSTOM_BUCKETS_SCHEMA, Exemplar, HistogramCounts, Labels, Metadata, MetricType,
    NativeHistogram, ResetHint, STALE_NAN, Span,
};
use crate::{RemoteWrite2Encoder, RemoteWriteEncoder, Sends};

const ALL: Sends = Sends {
    exemplars: true,
    native_histograms: true,
};
const LANES: [u64; 3] = [5, 6, 7];
const ROOM: usize = 1 << 20;

fn encode(batch: &SampleBatch, version: RemoteWriteVersion) -> Vec<u8> {
    let (none, mut plain) = (Labels::new::<&str, &str>([]), Vec::new());
    match version {
        RemoteWriteVersion::First => {
            RemoteWriteEncoder::encode_metadata(batch.metadata(), &mut plain);
            RemoteWriteEncoder::new(&none)
                .sending(ALL)
                .encode(batch.iter(), &mut plain);
        }
        RemoteWriteVersion::Second => {
            RemoteWrite2Encoder::new(&none, ALL).encode(batch.iter(), batch.metadata(), &mut plain);
        }
    }
    plain
}

/// A sample without its place in a batch.
type Seen = (String, i64, u64, Option<Extras>);

fn seen<'a>(batches: impl IntoIterator<Item = &'a SampleBatch>) -> Vec<Seen> {
    let samples = batches
        .into_iter()
        .flat_map(SampleBatch::iter)
        .map(|sample| {
            (
                sample.labels.to_string(),
                sample.timestamp_ms,
                sample.value.to_bits(),
                sample.extras.cloned(),
            )
        });
    let mut samples: Vec<Seen> = samples.collect();
    samples.sort_by(|a, b| (&a.0, a.1).cmp(&(&b.0, b.1)));
    samples
}

fn histogram(schema: i32, counts: HistogramCounts) -> NativeHistogram {
    NativeHistogram {
        schema,
        sum: 7.5,
        zero_threshold: 0.25,
        positive_spans: vec![Span {
            offset: -3,
            length: 2,
        }],
        negative_spans: vec![Span {
            offset: 1,
            length: 1,
        }],
        counts,
        reset_hint: ResetHint::Gauge,
        custom_values: Vec::new(),
    }
}

#[test]
fn what_the_encoders_write_is_read() {
    let exemplar = |timestamp_ms| Exemplar {
        labels: Labels::new([("id", "é")]),
        value: 0.5,
        timestamp_ms,
    };
    let mut batch = SampleBatch::new(0);
    batch.push([("__name__", "a_total"), ("job", "x")], 10, -0.0);
    batch.add_extras(Extras {
        histogram: None,
        exemplars: vec![exemplar(Some(9)), exemplar(Some(10))],
    });
    batch.push([("__name__", "b"), ("job", "x")], -10, STALE_NAN);
    let integer = HistogramCounts::Integer {
        count: 9,
        zero_count: 1,
        positive: vec![4, -1],
        negative: vec![1],
    };
    let float = HistogramCounts::Float {
        count: 1.5,
        zero_count: 0.0,
        positive: vec![0.5, 0.5],
        negative: vec![0.5],
    };
    for (name, counts) in [("h_int", integer), ("h_float", float)] {
        let histogram = histogram(3, counts);
        batch.push([("__name__", name)], 11, histogram.sum);
        batch.add_extras(Extras {
            histogram: Some(histogram),
            exemplars: vec![exemplar(Some(3))],
        });
    }
    let about = Metadata {
        family: "a_total".to_owned(),
        help: "help".to_owned(),
        unit: "s".to_owned(),
        metric_type: MetricType::Counter,
        is_internal: false,
    };
    batch.add_metadata(about.clone());
    for version in [RemoteWriteVersion::First, RemoteWriteVersion::Second] {
        for with_metadata in [false, true] {
            let plain = encode(&batch, version);
            let written = read_remote_write(&plain, version, with_metadata, &LANES, ROOM).unwrap();
            assert_eq!(seen(&written.batches), seen([&batch]), "{version:?}");
            assert_eq!(
                (written.samples, written.histograms, written.exemplars),
                (2, 2, 4)
            );
            assert_eq!((written.lost_exemplars, written.fault), (0, None));
            let metadata: Vec<&Metadata> = written
                .batches
                .iter()
                .flat_map(SampleBatch::metadata)
                .collect();
            assert_eq!(metadata, if with_metadata { vec![&about] } else { vec![] });
        }
    }
}

fn series(labels: &[(&str, &str)], samples: usize, exemplars: usize) -> TimeSeries {
    let label = |(name, value): &(&str, &str)| Label {
        name: (*name).to_owned(),
        value: (*value).to_owned(),
    };
    let exemplar = messages::Exemplar {
        labels: vec![label(&("trace", "1"))],
        value: 1.0,
        timestamp: 5,
    };
    TimeSeries {
        labels: labels.iter().map(label).collect(),
        samples: (0..samples)
            .map(|at| messages::Sample {
                value: 1.0,
                timestamp: at as i64,
            })
            .collect(),
        exemplars: vec![exemplar; exemplars],
        histograms: Vec::new(),
    }
}

fn read(timeseries: Vec<TimeSeries>, bytes_max: usize) -> Result<Written, RemoteWriteError> {
    let plain = WriteRequest {
        timeseries,
        metadata: Vec::new(),
    }
    .encode_to_vec();
    read_remote_write(&plain, RemoteWriteVersion::First, false, &LANES, bytes_max)
}

/// Prometheus sends exemplars as series of their own.
#[test]
fn exemplars_join_the_last_sample_of_their_series_wherever_they_are() {
    let (a, b) = ([("__name__", "a"), ("x", "1")], [("__name__", "b")]);
    let all = vec![
        series(&a, 0, 2),
        series(&a, 3, 0),
        series(&b, 0, 1),
        series(&a, 0, 1),
    ];
    let written = read(all, ROOM).unwrap();
    assert_eq!(
        (written.samples, written.exemplars, written.lost_exemplars),
        (3, 4, 0)
    );
    let late: Vec<_> = written
        .batches
        .iter()
        .flat_map(SampleBatch::late_exemplars)
        .collect();
    assert_eq!(
        (late.len(), late[0].0.get("__name__"), late[0].1.len()),
        (1, Some("b"), 1)
    );
    let counts: Vec<usize> = seen(&written.batches)
        .iter()
        .map(|(.., extras)| extras.as_ref().map_or(0, |e| e.exemplars.len()))
        .collect();
    assert_eq!(counts, [0, 0, 3]);
}

#[test]
fn an_invalid_series_is_named_and_left_out() {
    let good = series(&[("z", "1"), ("__name__", "a"), ("empty", "")], 1, 0);
    let check = |labels: &[(&str, &str)], expected: &str| {
        let written = read(vec![series(labels, 1, 0), good.clone()], ROOM).unwrap();
        assert_eq!(written.fault.as_deref(), Some(expected));
        let labels: Vec<String> = seen(&written.batches)
            .into_iter()
            .map(|(labels, ..)| labels)
            .collect();
        assert_eq!(labels, [r#"{__name__="a", z="1"}"#]);
    };
    check(&[("a", "b")], r#"a series without a name: {a="b"}"#);
    check(
        &[("__name__", "a"), ("b", "1"), ("b", "2")],
        r#"the label "b" is there twice"#,
    );
    check(
        &[("__name__", "a"), ("", "2")],
        r#"a label with the value "2" has no name"#,
    );
    let mut wrong = histogram(
        20,
        HistogramCounts::Integer {
            count: 0,
            zero_count: 0,
            positive: vec![0, 0],
            negative: vec![0],
        },
    );
    let mut batch = SampleBatch::new(0);
    for schema in [20, 8, CUSTOM_BUCKETS_SCHEMA] {
        wrong.schema = schema;
        batch.push([("__name__", "h")], i64::from(schema), wrong.sum);
        batch.add_extras(Extras {
            histogram: Some(wrong.clone()),
            exemplars: Vec::new(),
        });
    }
    let version = RemoteWriteVersion::Second;
    let written =
        read_remote_write(&encode(&batch, version), version, false, &LANES, ROOM).unwrap();
    // Custom buckets have no negative side.
    assert_eq!(written.histograms, 1);
    let fault = "a histogram is left out: its schema is not one from -4 to 8";
    assert_eq!(written.fault.as_deref(), Some(fault));
}

#[test]
fn a_small_request_cannot_become_a_large_batch() {
    let long = "x".repeat(1000);
    let many = series(&[("__name__", &long)], 1000, 0);
    assert_eq!(
        read(vec![many.clone()], 100_000).unwrap_err(),
        RemoteWriteError::TooLarge(100_000)
    );
    assert_eq!(read(vec![many], 2 << 20).unwrap().samples, 1000);
    // One text of 1,000 bytes, to which a thousand labels refer.
    let symbols = [String::new(), long]
        .into_iter()
        .chain((0..1000).map(|number| number.to_string()));
    let labels_refs = (0..1000).flat_map(|number| [number + 2, 1]).collect();
    let series = messages::TimeSeries2 {
        labels_refs,
        ..messages::TimeSeries2::default()
    };
    let plain = messages::WriteRequest2 {
        symbols: symbols.collect(),
        timeseries: vec![series],
    }
    .encode_to_vec();
    let read = read_remote_write(&plain, RemoteWriteVersion::Second, false, &LANES, 100_000);
    assert_eq!(read.unwrap_err(), RemoteWriteError::TooLarge(100_000));
}

#[test]
fn what_is_no_request_is_refused_with_the_reason() {
    let check = |plain: &[u8], version, expected: &str| {
        let error = read_remote_write(plain, version, true, &LANES, ROOM)
            .expect_err(expected)
            .to_string();
        assert_eq!(
            error,
            format!("the request is no protobuf of remote write: expected {expected}")
        );
    };
    check(
        b"\x0a\x05",
        RemoteWriteVersion::First,
        "as many bytes as the length says",
    );
    check(
        b"\x08\x05",
        RemoteWriteVersion::First,
        "bytes behind their length",
    );
    check(
        b"\x2a\x04\x0a\x02\x01\x02",
        RemoteWriteVersion::Second,
        "a symbol for each reference",
    );
    check(
        b"\x22\x00\x2a\x03\x0a\x01\x00",
        RemoteWriteVersion::Second,
        "a value for each name of a label",
    );
}

proptest! {
    #[test]
    fn series_keep_their_lane_and_their_order(
        samples in prop::collection::vec(("[a-e]", "[x-z]{1,3}|.{1,200}", any::<f64>()), 0..50), second in any::<bool>(),
    ) {
        let version = if second { RemoteWriteVersion::Second } else { RemoteWriteVersion::First };
        let mut batch = SampleBatch::new(0);
        for (at, (name, value, number)) in samples.iter().enumerate() {
            batch.push([("__name__", name.as_str()), ("x", value.as_str())], at as i64, *number);
        }
        let mut lanes = HashMap::new();
        for _ in 0..2 {
            let written = read_remote_write(&encode(&batch, version), version, false, &LANES, ROOM).unwrap();
            prop_assert_eq!(seen(&written.batches), seen([&batch]));
            for part in &written.batches {
                prop_assert!(part.iter().map(|sample| sample.timestamp_ms).is_sorted());
                for sample in part.iter() {
                    prop_assert_eq!(*lanes.entry(sample.labels.to_string()).or_insert(part.lane()), part.lane());
                }
            }
        }
    }

    #[test]
    fn a_cut_or_flipped_request_never_panics(at in 0usize..1000, bit in 0u8..8, second in any::<bool>()) {
        let version = if second { RemoteWriteVersion::Second } else { RemoteWriteVersion::First };
        let mut batch = SampleBatch::new(0);
        let counts = HistogramCounts::Integer { count: 9, zero_count: 1, positive: vec![4, -1], negative: vec![1] };
        for name in ["a", "b"] {
            batch.push([("__name__", name), ("x", "y")], 1, 1.0);
            batch.push([("__name__", name)], 1, 1.0);
            batch.add_extras(Extras { histogram: Some(histogram(3, counts.clone())), exemplars: Vec::new() });
        }
        let mut plain = encode(&batch, version);
        let at = at % plain.len();
        let _ = read_remote_write(&plain[..at], version, true, &LANES, ROOM);
        plain[at] ^= 1 << bit;
        let _ = read_remote_write(&plain, version, true, &LANES, ROOM);
    }
}
