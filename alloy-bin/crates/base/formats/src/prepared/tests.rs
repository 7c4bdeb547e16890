//! Tests that a prepared request decodes to the same series and samples as one that was encoded for them.

use alloy_testing::messages::{WriteRequest, WriteRequest2};
use proptest::prelude::*;
use prost::Message as _;

use super::*;
use crate::telemetry::{Exemplar, Extras, Labels, Metadata, MetricType, STALE_NAN, SampleBatch};
use crate::{
    Changes, RemoteWrite2Encoder, RemoteWriteEncoder, Sends, compress, is_remote_write_2,
    pack_samples,
};

const NOW: i64 = 1_700_000_000_000;

/// A series with its sample and its exemplars.
#[derive(Debug, Clone)]
struct Series {
    labels: Labels,
    point: (i64, f64),
    exemplars: Vec<Exemplar>,
}

/// Returns the requests of both versions.
fn bodies(series: &[Series]) -> [Vec<u8>; 2] {
    let mut batch = SampleBatch::new(0);
    for Series {
        labels,
        point,
        exemplars,
    } in series
    {
        batch.push(labels.iter(), point.0, point.1);
        if !exemplars.is_empty() {
            batch.add_extras(Extras {
                histogram: None,
                exemplars: exemplars.clone(),
            });
        }
    }
    let (family, help) = ("a".to_owned(), "Help".repeat(100));
    let about = Metadata {
        family,
        help,
        unit: String::new(),
        metric_type: MetricType::Counter,
        is_internal: false,
    };
    let (mut first, mut second, none) = (Vec::new(), Vec::new(), Labels::new::<&str, &str>([]));
    RemoteWriteEncoder::new(&none).encode(batch.iter(), &mut first);
    RemoteWrite2Encoder::new(&none, Sends::default()).encode(batch.iter(), &[about], &mut second);
    [compress(&first), compress(&second)]
}

/// Returns what an endpoint learns from a body: the series, the bits of their values, and their help texts.
fn content(body: &[u8]) -> (String, Vec<u64>, Vec<Option<String>>) {
    let (plain, mut helps) = (decompress(body).expect("a whole block"), Vec::new());
    let request = if is_remote_write_2(body) {
        let request = WriteRequest2::decode(plain.as_slice()).expect("a request");
        let abouts = request
            .timeseries
            .iter()
            .map(|series| series.metadata.as_ref());
        helps.extend(abouts.map(|about| Some(request.symbols[about?.help_ref as usize].clone())));
        request.resolved().expect("valid references")
    } else {
        WriteRequest::decode(plain.as_slice()).expect("a request")
    };
    let values = request
        .timeseries
        .iter()
        .flat_map(|series| &series.samples)
        .map(|sample| sample.value.to_bits());
    (format!("{request:?}"), values.collect(), helps)
}

/// Checks that the request of `first` becomes that of `second`, which lacks the series at the places `ended`.
fn check(first: &[Series], second: &[Series], ended: &[u32]) {
    let points: Vec<_> = second.iter().map(|series| series.point).collect();
    let extras = second
        .iter()
        .enumerate()
        .filter(|(_, series)| !series.exemplars.is_empty());
    let extras = extras
        .map(|(index, series)| (index, None, series.exemplars.as_slice()))
        .collect();
    let packed = pack_samples(&points, &Changes { ended, extras });
    for (body, expected) in bodies(first).iter().zip(bodies(second)) {
        let made = PreparedRequest::new(body).and_then(|prepared| prepared.with_samples(&packed));
        let made = made.expect("the samples fit");
        assert_eq!(content(&made), content(&expected));
        // A sender prepares such a request again when it is the base of another record.
        let again = crate::with_points(&made, &packed).expect("the samples fit");
        assert_eq!(content(&again), content(&expected));
    }
}

fn page(instance: &str, count: usize, point: impl Fn(usize) -> (i64, f64)) -> Vec<Series> {
    let series = |number: usize| {
        let (name, id) = (
            format!("metric_{}_total", number % 50),
            format!("{:x>90}", number / 50),
        );
        let labels = Labels::new([
            ("__name__", name.as_str()),
            ("id", &id),
            ("instance", instance),
            ("pod", &id[80..]),
        ]);
        Series {
            labels,
            point: point(number),
            exemplars: Vec::new(),
        }
    };
    (0..count).map(series).collect()
}

#[test]
fn a_prepared_request_takes_any_values_and_times() {
    let values = [
        0.0,
        -0.0,
        1.0,
        1.0,
        2.0,
        3.5,
        1e9,
        1e9 + 1.0,
        1e300,
        f64::NAN,
        STALE_NAN,
        f64::INFINITY,
        0.1,
    ];
    let times = [
        NOW,
        NOW,
        NOW + 1,
        0,
        NOW + 1,
        -5,
        i64::MAX,
        1 << 35,
        (1 << 35) - 1,
        1 << 42,
        NOW,
    ];
    let first = page("a", 120, |_| (NOW, 1.0));
    for turn in 0..values.len() {
        let value = |number: usize| values[(number + turn) % values.len()];
        check(
            &first,
            &page("a", 120, |number| (NOW + 15_000, value(number))),
            &[],
        );
        check(
            &first,
            &page("a", 120, |number| {
                (times[number % times.len()], value(number))
            }),
            &[],
        );
    }
}

#[test]
fn labels_are_copied_from_any_distance_and_have_any_length() {
    let series = |(number, bytes): (usize, usize)| Series {
        labels: Labels::new([
            ("__name__", format!("m{}", number % 2)),
            ("v", "ab"[number % 2..][..1].repeat(bytes)),
        ]),
        point: (NOW, number as f64),
        exemplars: Vec::new(),
    };
    let lengths = [
        50, 51, 52, 53, 250, 260, 2100, 70_000, 50, 51, 3, 70_000, 300_000,
    ];
    let all: Vec<_> = lengths.into_iter().enumerate().map(series).collect();
    check(&all, &all, &[]);
}

#[test]
fn a_request_can_have_more_parts_than_short_numbers_can_count() {
    let series = |n: usize| Series {
        labels: Labels::new([("n", n.to_string())]),
        point: (NOW, n as f64),
        exemplars: Vec::new(),
    };
    let all: Vec<_> = (0..33_000).chain([7, 32_999]).map(series).collect();
    let [body, _] = bodies(&all);
    let prepared = PreparedRequest::new(&body).expect("usual series");
    assert!(matches!(
        prepared.common.parts.numbers,
        parts::Numbers::Long(_)
    ));
    let points: Vec<_> = all.iter().map(|series| series.point).collect();
    assert!(content(&prepared.with_points(&points).expect("as many points")) == content(&body));
}

#[test]
fn each_sample_of_a_series_is_replaced() {
    let (mut plain, first) = (Vec::new(), page("a", 1, |_| (NOW, 1.0)));
    let mut request =
        WriteRequest::decode(decompress(&bodies(&first)[0]).unwrap().as_slice()).unwrap();
    request.timeseries[0].samples = vec![request.timeseries[0].samples[0].clone(); 2];
    request.encode(&mut plain).unwrap();
    let made = PreparedRequest::new(&compress(&plain))
        .unwrap()
        .with_points(&[(NOW, 1.0); 2])
        .unwrap();
    assert_eq!(
        content(&made),
        content(&bodies(&[first.clone(), first].concat())[0])
    );
}

#[test]
fn what_does_not_fit_is_refused() {
    let [body, _] = bodies(&page("a", 3, |_| (NOW, 1.0)));
    let prepared = PreparedRequest::new(&body).expect("usual series");
    assert!(
        prepared.with_points(&[(NOW, 1.0); 2]).is_none(),
        "fewer points"
    );
    assert!(
        prepared.with_points(&[(NOW, 1.0); 4]).is_none(),
        "more points"
    );
    for ended in [&[3][..], &[0, 0]] {
        let packed = pack_samples(
            &[(NOW, 1.0); 2],
            &Changes {
                ended,
                extras: Vec::new(),
            },
        );
        assert!(
            prepared.with_samples(&packed).is_none(),
            "{ended:?} have ended"
        );
    }
    assert!(PreparedRequest::new(&compress(b"")).is_none(), "no series");
    assert!(PreparedRequest::new(b"\x05\x00a").is_none(), "no request");
}

#[test]
fn similar_requests_share_their_memory_until_the_last_is_dropped() {
    let similar = SimilarRequests::default();
    let of = |instance: &str, count: usize| {
        bodies(&page(instance, count, |_| (NOW, 1.0))).map(|body| {
            let prepared = similar
                .prepare_plain(&decompress(&body).unwrap())
                .expect("usual series");
            assert_eq!(
                content(&prepared.with_points(&vec![(NOW, 1.0); count]).unwrap()),
                content(&body)
            );
            prepared
        })
    };
    let first = of("node-17", 200);
    let common = similar.bytes();
    let second = of("node-128", 200);
    assert_eq!(similar.bytes(), common);
    assert!(
        second[0].bytes() < 200 && common > 5000,
        "{} bytes",
        second[0].bytes()
    );
    let longer = of("node-17", 201);
    assert!(similar.bytes() > common);
    drop((longer, first));
    assert_eq!(similar.bytes(), common);
    drop(second);
    assert_eq!(similar.bytes(), 0);
}

#[test]
fn a_request_is_at_most_a_quarter_larger_than_a_usual_encoder_makes_it() {
    let series = page("a", 400, |number| (NOW, (number * number % 1000) as f64));
    let points: Vec<_> = series.iter().map(|series| series.point).collect();
    for body in bodies(&series) {
        let made = PreparedRequest::new(&body).and_then(|prepared| prepared.with_points(&points));
        let made = made.expect("usual series").len();
        assert!(
            made * 4 <= body.len() * 5,
            "{made} bytes instead of {}",
            body.len()
        );
    }
}

fn any_labels() -> impl Strategy<Value = Labels> {
    let value =
        prop_oneof![4 => "[ab]", 1 => "[ab]{1,70}", 1 => ".{1,9}", 1 => Just("x".repeat(300))];
    prop::collection::btree_map(
        prop_oneof![Just("__name__".to_owned()), "[b-d]"],
        value,
        0..5,
    )
    .prop_map(Labels::new)
}

fn any_sample() -> impl Strategy<Value = ((i64, f64), Vec<Exemplar>)> {
    let time = prop_oneof![8 => Just(NOW), 2 => Just(NOW + 300), 1 => any::<i64>()];
    let value = prop_oneof![
        any::<f64>(),
        (0..3).prop_map(f64::from),
        any::<i32>().prop_map(f64::from)
    ];
    let exemplar = "[ab]{1,3}".prop_map(|id| Exemplar {
        labels: Labels::new([("id", id)]),
        value: 0.5,
        timestamp_ms: None,
    });
    (
        (time, value),
        prop_oneof![3 => Just(Vec::new()), 1 => prop::collection::vec(exemplar, 1..3)],
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]
    #[test]
    fn any_series_and_samples_arrive(
        all in prop::collection::vec((any_labels(), any_sample(), prop::option::weighted(0.8, any_sample())), 1..40),
    ) {
        let series = |labels: &Labels, (point, exemplars)| Series { labels: labels.clone(), point, exemplars };
        let first: Vec<_> = all.iter().map(|(labels, first, _)| series(labels, first.clone())).collect();
        let second: Vec<_> = all.iter().filter_map(|(labels, _, second)| Some(series(labels, second.clone()?))).collect();
        let ended: Vec<u32> = (0..all.len() as u32).rev().filter(|place| all[*place as usize].2.is_none()).collect();
        prop_assume!(!second.is_empty());
        check(&first, &second, &ended);
    }

    #[test]
    fn damaged_requests_are_refused_without_a_panic(bytes in prop::collection::vec(0u8..20, 0..60)) {
        if let Some(prepared) = PreparedRequest::new(&compress(&bytes)) {
            prepared.with_points(&[(NOW, 1.0)]);
        }
    }
}

#[test]
fn every_writer_of_1_0_puts_the_exemplars_of_a_histogram_behind_it() {
    use crate::telemetry::{HistogramCounts, NativeHistogram, ResetHint};

    let histogram = NativeHistogram {
        counts: HistogramCounts::Integer {
            count: 2,
            zero_count: 2,
            positive: Vec::new(),
            negative: Vec::new(),
        },
        sum: 0.0,
        schema: 0,
        zero_threshold: 0.1,
        positive_spans: Vec::new(),
        negative_spans: Vec::new(),
        reset_hint: ResetHint::Unknown,
        custom_values: Vec::new(),
    };
    let exemplars = [NOW - 2, NOW - 1].map(|time_ms| Exemplar {
        labels: Labels::new([("trace_id", "7")]),
        value: 0.5,
        timestamp_ms: Some(time_ms),
    });
    let (series, counts) = (page("a", 3, |_| (NOW, 0.0)), [2, 0, 1]);
    let mut batch = SampleBatch::new(0);
    for (series, count) in series.iter().zip(counts) {
        batch.push(series.labels.iter(), NOW, 0.0);
        batch.add_extras(Extras {
            histogram: Some(histogram.clone()),
            exemplars: exemplars[..count].to_vec(),
        });
    }
    let sends = Sends {
        exemplars: true,
        native_histograms: true,
    };
    let (mut first, mut second, none) = (Vec::new(), Vec::new(), Labels::new::<&str, &str>([]));
    let encoder = RemoteWriteEncoder::new(&none).sending(sends);
    assert_eq!(encoder.encode(batch.iter(), &mut first), 3);
    let written = WriteRequest::decode(first.as_slice()).unwrap().timeseries;
    let shape = written
        .iter()
        .map(|one| (one.histograms.len(), one.exemplars.len()));
    assert_eq!(
        Vec::from_iter(shape),
        [(1, 0), (0, 2), (1, 0), (1, 0), (0, 1)]
    );
    assert_eq!(written[0].labels, written[1].labels);
    assert_eq!(written[3].labels, written[4].labels);

    let expected = content(&compress(&first));
    RemoteWrite2Encoder::new(&none, sends).encode(batch.iter(), &[], &mut second);
    let older = crate::older_remote_write(&compress(&second)).unwrap();
    assert_eq!((&content(&older.body), older.items), (&expected, 3));

    let extras = (0..3).map(|index| (index, Some(&histogram), &exemplars[..counts[index]]));
    let (ended, extras) = (&[], extras.collect());
    let packed = pack_samples(&[(NOW, 0.0); 3], &Changes { ended, extras });
    let prepared = PreparedRequest::new(&bodies(&series)[0]).unwrap();
    let made = prepared.with_samples(&packed).unwrap();
    assert_eq!(content(&made), expected);
    assert_eq!(
        content(&crate::with_points(&made, &packed).unwrap()),
        expected
    );
}
