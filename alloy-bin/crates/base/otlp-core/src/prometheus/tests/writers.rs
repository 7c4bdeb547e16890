//! Deltas of one stream that different members add up.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use crate::{Deltas, PrometheusOptions, Resource, Writer, otlp_from_json};
use alloy_formats::telemetry::{HistogramCounts, Signal};

const OPTIONS: PrometheusOptions = PrometheusOptions {
    target_info: false,
    scope_info: false,
    scope_labels: false,
    suffixes: false,
    resource_labels: false,
    keep_identifying: false,
    custom_buckets: false,
};

/// Each kind of metric: its field, the fields of a point that counts three, and the series with that count.
const KINDS: [(&str, &str, &str); 3] = [
    (r#""sum":{"isMonotonic":true,"#, r#""asInt":3"#, "m"),
    (
        r#""histogram":{"#,
        r#""count":3,"sum":1,"explicitBounds":[1],"bucketCounts":[1,2]"#,
        "m_count",
    ),
    (
        r#""exponentialHistogram":{"#,
        r#""count":3,"sum":1,"positive":{"bucketCounts":[1,2]}"#,
        "m",
    ),
];

/// Adds a delta for an interval in seconds, and returns the times and counts of its samples.
fn add(
    deltas: &mut Deltas,
    (metric, point, series): (&str, &str, &str),
    (start, end): (u64, u64),
    (writer, now): (Writer, Instant),
) -> Vec<(i64, u64)> {
    let [start, end] = [start, end].map(|seconds| seconds * 1_000_000_000);
    let text = format!(
        r#"{{"resourceMetrics":[{{"scopeMetrics":[{{"metrics":[{{"name":"m",{metric}"aggregationTemporality":1,
        "dataPoints":[{{"startTimeUnixNano":"{start}","timeUnixNano":"{end}",{point}}}]}}}}]}}]}}]}}"#
    );
    let body = otlp_from_json(Signal::Metrics, text.as_bytes(), 1 << 20)
        .expect("valid")
        .body;
    let translated = Resource::all(&body)
        .next()
        .expect("a resource")
        .translate_as(writer, OPTIONS, deltas, now);
    let mut counts = Vec::new();
    for sample in translated
        .samples
        .iter()
        .filter(|sample| sample.labels.get("__name__") == Some(series))
    {
        let count = match sample.histogram().map(|histogram| &histogram.counts) {
            Some(HistogramCounts::Integer { count, .. }) => *count,
            _ => sample.value as u64,
        };
        counts.push((sample.timestamp_ms, count));
    }
    deltas.commit(translated.additions);
    counts
}

#[test]
fn a_total_starts_at_zero_again_if_another_member_may_have_written_since_its_last_point() {
    let now = Instant::now();
    let (settled, changed) = (
        Writer::SingleSince(now),
        Writer::SingleSince(now + Duration::from_secs(1)),
    );
    for kind in KINDS {
        let mut deltas = Deltas::default();
        for (interval, writer, expected) in [
            ((0, 1), settled, &[(999, 0), (1000, 3)][..]),
            // The client had nothing to report for a while.
            ((5, 6), settled, &[(6000, 6)]),
            // No other point lies between two that touch.
            ((6, 7), changed, &[(7000, 9)]),
            ((7, 8), Writer::OneOfSeveral, &[(8000, 12)]),
            // A repeated message counts once.
            ((7, 8), changed, &[(8000, 12)]),
            ((9, 10), changed, &[(9999, 0), (10_000, 3)]),
            ((0, 11), Writer::OneOfSeveral, &[(10_999, 0), (11_000, 3)]),
        ] {
            assert_eq!(
                add(&mut deltas, kind, interval, (writer, now)),
                expected,
                "{kind:?} {interval:?}"
            );
        }
    }
}

#[test]
fn a_single_agent_writes_a_zero_only_where_a_total_begins() {
    for kind in KINDS {
        let (mut deltas, single) = (Deltas::default(), (Writer::Single, Instant::now()));
        assert_eq!(
            add(&mut deltas, kind, (0, 1), single),
            [(999, 0), (1000, 3)]
        );
        assert_eq!(
            add(&mut deltas, kind, (0, 1), single),
            [(1000, 3)],
            "it is repeated"
        );
        assert_eq!(add(&mut deltas, kind, (5, 6), single), [(6000, 6)]);
        deltas.forget(single.1 + Duration::from_secs(2), Duration::from_secs(1));
        assert_eq!(
            add(&mut deltas, kind, (6, 7), single),
            [(6999, 0), (7000, 3)]
        );
    }
}

#[test]
fn the_zero_of_a_total_with_its_writer_is_at_the_start_of_the_delta_but_after_the_last_run() {
    for kind in KINDS {
        for (interval, zero_ms) in [
            ((110, 120), 110_001),
            ((90, 120), 100_001),
            // This total gets a series of its own.
            ((80, 90), 80_001),
            ((110, 500), 440_001),
            // The start is not known.
            ((0, 120), 119_999),
            ((120, 120), 119_999),
        ] {
            let (mut deltas, single) = (Deltas::default(), (Writer::Single, Instant::now()));
            deltas.label_with("me".to_owned(), 100_000_000_000);
            let expected = [(zero_ms, 0), (interval.1 as i64 * 1000, 3)];
            assert_eq!(add(&mut deltas, kind, interval, single), expected);
        }
    }
}

#[test]
fn a_histogram_with_other_bounds_begins_with_a_zero() {
    let (mut deltas, single) = (Deltas::default(), (Writer::Single, Instant::now()));
    let (metric, point, series) = KINDS[1];
    add(&mut deltas, KINDS[1], (0, 1), single);
    let other = (metric, &*point.replace("[1]", "[2]"), series);
    assert_eq!(
        add(&mut deltas, other, (1, 2), single),
        [(1999, 0), (2000, 3)]
    );
}

/// Adds a point at this second, and returns the values of the writer's label in its samples.
fn writers(
    deltas: &mut Deltas,
    (metric, point): (&str, &str),
    temporality: u8,
    second: u64,
) -> BTreeSet<String> {
    let text = format!(
        r#"{{"resourceMetrics":[{{"scopeMetrics":[{{"metrics":[{{"name":"m",{metric}"aggregationTemporality":{temporality},
        "dataPoints":[{{"timeUnixNano":"{second}000000000",{point}}}]}}}}]}}]}}]}}"#
    );
    let body = otlp_from_json(Signal::Metrics, text.as_bytes(), 1 << 20)
        .expect("valid")
        .body;
    let resource = Resource::all(&body).next().expect("a resource");
    let translated = resource.translate(OPTIONS, deltas, Instant::now());
    deltas.commit(translated.additions);
    let labels = translated
        .samples
        .iter()
        .map(|sample| sample.labels.get("collector_instance_id"));
    labels
        .map(|value| value.unwrap_or("none").to_owned())
        .collect()
}

#[test]
fn totals_have_their_writer_and_never_continue_a_series_with_a_point_of_the_last_run() {
    const DELTA: u8 = 1;
    const CUMULATIVE: u8 = 2;
    let upstream =
        r#""attributes":[{"key":"collector.instance.id","value":{"stringValue":"up"}}],"#;
    for (metric, point, _) in KINDS {
        for (attributes, temporality, first_second, expected) in [
            ("", DELTA, 11, "me"),
            ("", DELTA, 9, "me@10000"),
            (upstream, DELTA, 11, "up;me"),
            ("", CUMULATIVE, 11, "none"),
            (upstream, CUMULATIVE, 11, "up"),
        ] {
            let (mut deltas, point) = (Deltas::default(), format!("{attributes}{point}"));
            deltas.label_with("me".to_owned(), 10_000_000_000);
            for second in [first_second, 12] {
                let found = writers(&mut deltas, (metric, &point), temporality, second);
                assert_eq!(Vec::from_iter(found), [expected], "{metric} at {second}");
            }
        }
        let found = writers(&mut Deltas::default(), (metric, point), DELTA, 11);
        assert_eq!(Vec::from_iter(found), ["none"]);
    }
}

#[test]
fn a_total_starts_at_zero_again_if_another_member_may_have_copied_its_last_point() {
    let (before, settled) = (Instant::now(), Instant::now() + Duration::from_secs(5));
    let writer = Writer::SingleSince(settled);
    for kind in KINDS {
        let mut deltas = Deltas::default();
        add(&mut deltas, kind, (0, 1), (writer, before));
        deltas.expect_copies_until(settled);
        for (interval, now, expected) in [
            // A repeated message counts once.
            ((0, 1), before, &[(1000, 3)][..]),
            ((1, 2), settled, &[(1999, 0), (2000, 3)]),
            ((2, 3), settled, &[(3000, 6)]),
        ] {
            let counts = add(&mut deltas, kind, interval, (writer, now));
            assert_eq!(counts, expected, "{kind:?} {interval:?}");
        }
    }
}
