//! Tests that a prepared request decodes to the same samples as one that was encoded for them.

use proptest::prelude::*;

use super::*;
use crate::compress;
use crate::telemetry::{Labels, Metadata, MetricType, STALE_NAN, SampleBatch};
use crate::{RemoteWrite2Encoder, RemoteWriteEncoder, Sends, pack_points, with_points};

const NOW: i64 = 1_700_000_000_000;

fn bodies(series: &[(String, String)], points: &[(i64, f64)]) -> [Bytes; 2] {
    let mut batch = SampleBatch::new(0);
    for ((name, value), (timestamp_ms, number)) in series.iter().zip(points) {
        let labels = Labels::new([("__name__", name.as_str()), ("b", value.as_str()), ("job", "node")]);
        batch.push(labels.iter(), *timestamp_ms, *number);
    }
    let about = Metadata {
        family: "a".to_owned(),
        help: "Help".repeat(100),
        unit: String::new(),
        metric_type: MetricType::Counter,
    };
    let (mut first, mut second) = (Vec::new(), Vec::new());
    let external = Labels::new([("cluster", "eu")]);
    RemoteWriteEncoder::new(&external).encode(batch.iter(), &mut first);
    RemoteWrite2Encoder::new(&external, Sends::default()).encode(batch.iter(), &[about], &mut second);
    [compress(&first).into(), compress(&second).into()]
}

/// Returns the request as the encoder writes it: the value 0 is left out.
fn usual(body: &[u8], points: &[(i64, f64)]) -> Vec<u8> {
    let body = with_points(body, &pack_points(points)).expect("as many points");
    decompress(&body).expect("a whole block")
}

/// Checks that a request with the first points becomes the one with the second points, whether it is prepared alone or after
/// one with other labels.
fn check(series: &[(String, String)], first: &[(i64, f64)], second: &[(i64, f64)]) {
    let similar = SimilarRequests::default();
    let others: Vec<_> =
        series.iter().map(|(name, value)| (name.clone(), value.replace(['a', 'v'], "w"))).collect();
    for body in bodies(&others, first) {
        similar.prepare(&body).expect("usual series");
    }
    check_with(PreparedRequest::new, series, first, second);
    check_with(|body| similar.prepare(body), series, first, second);
}

fn check_with(
    prepare: impl Fn(&[u8]) -> Option<PreparedRequest>,
    series: &[(String, String)],
    first: &[(i64, f64)],
    second: &[(i64, f64)],
) {
    for (body, expected) in bodies(series, first).iter().zip(bodies(series, second)) {
        let prepared = prepare(body).expect("usual series");
        for (points, expected) in [(first, body), (second, &expected)] {
            let made = prepared.with_points(points).expect("as many points, with usual times");
            assert!(usual(&made, points) == decompress(expected).expect("a whole block"), "{points:?}");
            // Not only the series, but also the values are those of the request.
            let changed: Vec<_> = points.iter().map(|(time, value)| (*time, value + 1.0)).collect();
            let again = prepare(&made).expect("usual series").with_points(&changed);
            assert!(usual(&again.expect("as many"), points) == decompress(expected).expect("a whole block"));
            assert_eq!(points_of(&made), points_of(expected));
        }
    }
}

fn points_of(body: &[u8]) -> Vec<(i64, u64)> {
    let number = series_field(body);
    let plain = decompress(body).expect("a whole block");
    let series =
        Fields::whole(&plain).map(|field| field.expect("whole")).filter(|field| field.number == number);
    let point = |series: &[u8]| {
        let sample = Fields::whole(series)
            .map(|part| part.expect("whole"))
            .find(|part| part.number == time_series::SAMPLES);
        let (mut time, mut value) = (0, 0);
        for (number, field) in Fields::of(sample.expect("a sample").content().expect("a message")).flatten() {
            match number {
                1 => value = field.double().expect("a value").to_bits(),
                _ => time = field.integer().expect("a time") as i64,
            }
        }
        (time, value)
    };
    series.map(|series| point(series.content().expect("a message"))).collect()
}

fn names(count: usize) -> Vec<(String, String)> {
    let name = |number: usize| (format!("metric_{}_total", number / 10), format!("value-{number}"));
    (0..count).map(name).collect()
}

#[test]
fn a_prepared_request_takes_any_values() {
    let values =
        [0.0, -0.0, 1.0, 1.0, 2.0, 3.5, 1e9, 1e9 + 1.0, 1e300, f64::NAN, STALE_NAN, f64::INFINITY, 0.1];
    let with = |times: fn(i64) -> i64, turn: usize| -> Vec<(i64, f64)> {
        let values = values.iter().cycle().skip(turn).take(values.len());
        values.enumerate().map(|(index, value)| (times(index as i64), *value)).collect()
    };
    let series = names(values.len());
    for turn in 0..values.len() {
        check(&series, &with(|_| NOW, 0), &with(|_| NOW + 15_000, turn));
        check(&series, &with(|index| NOW + index / 3, 0), &with(|index| NOW + 15_000 + index / 2, turn));
    }
    check(&series[..1], &[(NOW, 1.0)], &[(NOW + 1, 0.0)]);
}

#[test]
fn what_does_not_fit_is_refused() {
    let [body, _] = bodies(&names(3), &[(NOW, 1.0); 3]);
    let prepared = PreparedRequest::new(&body).expect("usual series");
    assert!(prepared.with_points(&[(NOW, 1.0); 2]).is_none(), "fewer points");
    assert!(prepared.with_points(&[(NOW, 1.0); 4]).is_none(), "more points");
    assert!(prepared.with_points(&[(NOW, 1.0), (NOW, 1.0), (NOW + 1, 1.0)]).is_none(), "another time");
    assert!(prepared.with_points(&[(5, 1.0); 3]).is_none(), "a time long ago");
    assert!(PreparedRequest::new(&bodies(&names(3), &[(0, 1.0); 3])[0]).is_none(), "a time long ago");
    assert!(PreparedRequest::new(&compress(b"")).is_none(), "no series");
    assert!(PreparedRequest::new(b"\x05\x00a").is_none(), "no request");
}

#[test]
fn similar_requests_share_their_memory_until_the_last_is_dropped() {
    let similar = SimilarRequests::default();
    let points = [(NOW, 1.0); 100];
    let of = |instance: &str| {
        let names = names(100).into_iter().map(|(name, value)| (name, format!("{instance}-{value}")));
        bodies(&names.collect::<Vec<_>>(), &points).map(|body| similar.prepare(&body).expect("usual series"))
    };
    let first = of("node-17");
    let common = similar.bytes();
    let second = of("node-28");
    assert_eq!(similar.bytes(), common);
    for (one, other) in first.iter().zip(&second) {
        assert!(Arc::ptr_eq(&one.common, &other.common));
        assert!((1..60).contains(&other.differences.len()), "{} bytes", other.differences.len());
    }
    let longer = of("node-128");
    assert!(similar.bytes() > common);
    drop((longer, first));
    assert_eq!(similar.bytes(), common);
    drop(second);
    assert_eq!(similar.bytes(), 0);
}

#[test]
fn it_is_not_larger_than_what_it_stands_for() {
    let points: Vec<_> = (0..400).map(|number| (NOW, f64::from(number * number % 1000))).collect();
    for body in bodies(&names(400), &points) {
        let made = PreparedRequest::new(&body).and_then(|prepared| prepared.with_points(&points));
        let made = made.expect("usual series").len();
        assert!(made * 100 <= body.len() * 101, "{made} bytes instead of {}", body.len());
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]
    #[test]
    fn any_series_and_points_arrive(
        series in prop::collection::vec(("[a-c]{1,9}", prop_oneof!["[ab]{1,70}", ".{1,9}", Just("x".repeat(300)), Just("\u{10}\u{1}".repeat(9))]), 1..40),
        seed in any::<u64>(),
        has_one_time in any::<bool>(),
    ) {
        let points = |seed: u64| -> Vec<(i64, f64)> {
            let random = |index: u64| (seed ^ index).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 7;
            let point = |index: u64| {
                let number = random(index);
                let value = match number % 4 {
                    0 => f64::from_bits(number << 7),
                    1 => (number >> 45) as f64,
                    _ => (number % 3) as f64,
                };
                (NOW + if has_one_time { seed as i64 & 0xffff } else { index as i64 & 1 | number as i64 & 2 }, value)
            };
            (0..series.len() as u64).map(point).collect()
        };
        check(&series, &points(seed), &points(!seed));
    }

    #[test]
    fn damaged_requests_are_refused_without_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..60)) {
        PreparedRequest::new(&compress(&bytes));
    }
}
