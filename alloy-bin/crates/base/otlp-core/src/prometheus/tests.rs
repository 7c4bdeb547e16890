//! Tests of the translation, with a table of cases and by comparison with Prometheus' own
//! translator.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::{check_otlp, otlp_from_json};
use alloy_formats::telemetry::{HistogramCounts, Signal, Span};

mod writers;

const OPTIONS: PrometheusOptions = PrometheusOptions {
    target_info: false,
    scope_info: false,
    scope_labels: false,
    suffixes: true,
    resource_labels: false,
    keep_identifying: false,
    custom_buckets: false,
};

/// Returns a message with one resource that has these metrics.
fn message(metrics: &str) -> Bytes {
    let text = format!(
        r#"{{"resourceMetrics":[{{"resource":{{"attributes":[{{"key":"service.name","value":{{"stringValue":"shop"}}}}]}},
           "scopeMetrics":[{{"scope":{{"name":"lib"}},"metrics":[{metrics}]}}]}}]}}"#
    );
    otlp_from_json(Signal::Metrics, text.as_bytes(), 1 << 20)
        .unwrap_or_else(|error| panic!("{error}: {text}"))
        .body
}

fn translate(body: &Bytes, options: PrometheusOptions, deltas: &Deltas) -> Translated {
    let mut all =
        Resource::all(body).map(|resource| resource.translate(options, deltas, Instant::now()));
    let one = all.next().expect("a resource");
    assert!(all.next().is_none());
    one
}

/// Returns each sample as text, without the label `job`.
fn lines(translated: &Translated) -> Vec<String> {
    let line = |sample: alloy_formats::telemetry::Sample<'_>| {
        let labels: Vec<_> = sample
            .labels
            .iter()
            .filter(|(name, _)| !["job", "__name__"].contains(name))
            .map(|(name, value)| format!("{name}={value}"))
            .collect();
        let name = sample
            .labels
            .get("__name__")
            .expect("every series has a name");
        format!(
            "{name}{{{}}} {} {}",
            labels.join(","),
            sample.value,
            sample.timestamp_ms
        )
    };
    translated.samples.iter().map(line).collect()
}

/// Checks the samples that the metrics become, and the reason for dropped points.
fn check(metrics: &str, expected: &[&str], reason: &str) {
    let translated = translate(&message(metrics), OPTIONS, &Deltas::default());
    assert_eq!(
        (lines(&translated), translated.reason),
        (expected.iter().map(|it| (*it).to_owned()).collect(), reason),
        "{metrics}"
    );
}

#[test]
fn numbers_become_gauges_and_counters() {
    let point = r#"{"timeUnixNano":"1999999","asInt":"3"}"#;
    check(
        &format!(r#"{{"name":"g","unit":"1","gauge":{{"dataPoints":[{point}]}}}}"#),
        &["g_ratio{} 3 1"],
        "",
    );
    let sum = |more: &str| {
        format!(r#"{{"name":"s","unit":"By","sum":{{{more}"dataPoints":[{point}]}}}}"#)
    };
    check(
        &sum(r#""aggregationTemporality":2,"isMonotonic":true,"#),
        &["s_bytes_total{} 3 1"],
        "",
    );
    check(
        &sum(r#""aggregationTemporality":2,"#),
        &["s_bytes{} 3 1"],
        "",
    );
    check(
        &sum(r#""aggregationTemporality":1,"#),
        &[],
        "deltas of a sum that may fall can't be added up: nobody knows where it began",
    );
    check(&sum(""), &[], "a metric has no temporality");
    check(
        r#"{"name":"g","gauge":{"dataPoints":[{"asInt":"3"}]}}"#,
        &[],
        "a point has no time",
    );
    check(
        r#"{"name":"g","gauge":{"dataPoints":[{"timeUnixNano":"1000000"}]}}"#,
        &[],
        "a point has no value",
    );
    check(
        r#"{"name":"日本","gauge":{"dataPoints":[{"timeUnixNano":"1000000","asInt":1}]}}"#,
        &[],
        "nothing is left of a metric's name",
    );
    let stale = r#"{"name":"g","gauge":{"dataPoints":[{"timeUnixNano":"1000000","flags":1}]}}"#;
    let translated = translate(&message(stale), OPTIONS, &Deltas::default());
    let bits: Vec<u64> = translated
        .samples
        .iter()
        .map(|sample| sample.value.to_bits())
        .collect();
    assert_eq!(bits, [STALE_NAN.to_bits()]);
}

#[test]
fn buckets_are_counted_up_and_those_that_fit_no_bounds_are_refused() {
    let histogram = |inside: &str| {
        format!(
            r#"{{"name":"h","histogram":{{"aggregationTemporality":2,"dataPoints":[{{"timeUnixNano":"1000000",{inside}}}]}}}}"#
        )
    };
    check(
        &histogram(
            r#""count":"6","sum":3.25,"bucketCounts":["1","2","3"],"explicitBounds":[0.5,10]"#,
        ),
        &[
            "h_sum{} 3.25 1",
            "h_count{} 6 1",
            "h_bucket{le=0.5} 1 1",
            "h_bucket{le=10} 3 1",
            "h_bucket{le=+Inf} 6 1",
        ],
        "",
    );
    check(
        &histogram(r#""count":"6""#),
        &["h_count{} 6 1", "h_bucket{le=+Inf} 6 1"],
        "",
    );
    let unfit = "the buckets of a histogram are not one more than its bounds";
    check(
        &histogram(r#""count":"6","bucketCounts":["1","2","3"],"explicitBounds":[0.5]"#),
        &[],
        unfit,
    );
    let falling = "the bounds of a histogram do not grow";
    check(
        &histogram(r#""count":"6","bucketCounts":["1","2","3"],"explicitBounds":[2,1]"#),
        &[],
        falling,
    );
    check(
        &histogram(r#""count":"6","bucketCounts":["1","2"],"explicitBounds":["NaN"]"#),
        &[],
        falling,
    );
    check(
        r#"{"name":"q","summary":{"dataPoints":[{"timeUnixNano":"1000000","count":1,"sum":2,"quantileValues":[{"quantile":0.99,"value":2}]}]}}"#,
        &["q_sum{} 2 1", "q_count{} 1 1", "q{quantile=0.99} 2 1"],
        "",
    );
}

#[test]
fn exponential_histograms_that_prometheus_would_refuse_are_told() {
    let check_one = |inside: &str, reason: &str| {
        let text = format!(
            r#"{{"name":"e","exponentialHistogram":{{"aggregationTemporality":2,"dataPoints":[{{"timeUnixNano":"1000000",{inside}}}]}}}}"#
        );
        let translated = translate(&message(&text), OPTIONS, &Deltas::default());
        assert_eq!(
            (translated.reason, translated.dropped),
            (reason, u64::from(!reason.is_empty())),
            "{inside}"
        );
        translated
            .samples
            .iter()
            .find_map(|sample| sample.histogram().cloned())
    };
    let buckets =
        r#""count":"4","zeroCount":"1","positive":{"offset":-1,"bucketCounts":["1","0","2"]}"#;
    let fine = check_one(&format!(r#""scale":9,"zeroThreshold":0.25,{buckets}"#), "")
        .expect("a histogram");
    assert_eq!((fine.schema, fine.zero_threshold), (8, 0.25));
    // At scale 9 the buckets are -1, 0 and 1; at scale 8 they are -1, 0 and 0. Prometheus' indexes
    // are one higher.
    assert_eq!(
        fine.positive_spans,
        [Span {
            offset: 0,
            length: 2
        }]
    );
    assert!(matches!(fine.counts, HistogramCounts::Integer { positive, .. } if positive == [1, 1]));
    check_one(
        &format!(r#""scale":-5,{buckets}"#),
        "the scale of an exponential histogram is below -4",
    );
    let count = "the count of an exponential histogram is not that of its buckets";
    check_one(
        r#""count":"5","zeroCount":"1","positive":{"bucketCounts":["1"]}"#,
        count,
    );
    check_one(
        r#""count":"5","sum":"NaN","zeroCount":"1","positive":{"bucketCounts":["1"]}"#,
        "",
    );
    check_one(
        r#""count":"1","sum":"NaN","zeroCount":"1","positive":{"bucketCounts":["1"]}"#,
        count,
    );
    let far = "a bucket of an exponential histogram is too far out";
    check_one(
        r#""count":"1","positive":{"offset":2147483647,"bucketCounts":["1"]}"#,
        far,
    );
    check_one(
        r#""scale":2147483647,"count":"1","positive":{"offset":-2147483648,"bucketCounts":["1"]}"#,
        "",
    );
}

#[test]
fn attributes_that_become_one_label_are_joined() {
    let attribute = |key: &str, value: &str| format!(r#"{{"key":"{key}","value":{value}}}"#);
    let all = [
        attribute("b.c", r#"{"stringValue":"2"}"#),
        attribute("b-c", r#"{"intValue":"1"}"#),
        attribute("job", r#"{"stringValue":"mine"}"#),
        attribute("__name__", r#"{"stringValue":"mine"}"#),
        attribute("", r#"{"boolValue":true}"#),
        attribute("__", r#"{"doubleValue":1}"#),
        attribute("empty", r#"{"stringValue":""}"#),
        attribute("7", r#"{"doubleValue":1e-7}"#),
        attribute(
            "list",
            r#"{"arrayValue":{"values":[{"doubleValue":2},{"doubleValue":"NaN"},{"bytesValue":"AAEC"}]}}"#,
        ),
    ];
    let text = format!(
        r#"{{"name":"g","gauge":{{"dataPoints":[{{"timeUnixNano":"1000000","asInt":1,"attributes":[{}]}}]}}}}"#,
        all.join(",")
    );
    check(
        &text,
        &[r#"g{b_c=1;2,key_=true,key_7=1e-7,key__=1,list=[2,"NaN","AAEC"]} 1 1"#],
        "",
    );
}

/// The labels of a point have the order of those of the point before if the attributes have the same keys.
#[test]
fn each_point_has_its_own_labels() {
    let points = [
        (r#"[["b","1"],["a.x","2"]]"#, "a_x=2,b=1"),
        (r#"[["b","3"],["a.x","4"]]"#, "a_x=4,b=3"),
        (r#"[["b",""],["a.x","5"]]"#, "a_x=5"),
        (r#"[["b","6"]]"#, "b=6"),
        (r#"[]"#, ""),
        (r#"[["b","7"],["a.x","8"],["a-x","9"]]"#, "a_x=9;8,b=7"),
        (r#"[["b","1"],["a.x","2"],["a-x",""]]"#, "a_x=2,b=1"),
        (r#"[["a.x","1"],["b","2"]]"#, "a_x=1,b=2"),
    ];
    let point = |(attributes, _): &(&str, &str)| {
        let pairs: Vec<[String; 2]> = serde_json::from_str(attributes).expect("pairs");
        let all: Vec<_> = pairs
            .iter()
            .map(|[key, value]| json!({"key": key, "value": {"stringValue": value}}))
            .collect();
        json!({"timeUnixNano": "1000000", "asInt": 1, "attributes": all})
    };
    let metric =
        json!({"name": "g", "gauge": {"dataPoints": points.iter().map(point).collect::<Vec<_>>()}});
    let expected = points.map(|(_, labels)| format!("g{{{labels}}} 1 1"));
    check(
        &metric.to_string(),
        &expected.each_ref().map(String::as_str),
        "",
    );
}

/// The precedence is the same as in Alloy.
#[test]
fn an_attribute_goes_before_job_and_one_of_the_resource_before_that_of_the_point() {
    let text = |key: &str, value: &str| {
        format!(r#"{{"key":"{key}","value":{{"stringValue":"{value}"}}}}"#)
    };
    let resource = [
        text("service.name", "shop"),
        text("service.instance.id", "1"),
        text("k.a", "resource"),
    ]
    .join(",");
    let point = [
        text("job", "mine"),
        text("instance", ""),
        text("k-a", "point"),
        text("b", "point"),
    ]
    .join(",");
    let body = format!(
        r#"{{"resourceMetrics":[{{"resource":{{"attributes":[{resource}]}},"scopeMetrics":[{{"metrics":[{{"name":"g","gauge":{{
            "dataPoints":[{{"timeUnixNano":"1000000","asInt":1,"attributes":[{point}]}}]}}}}]}}]}}]}}"#
    );
    let body = crate::otlp_from_json(Signal::Metrics, body.as_bytes(), 1 << 20)
        .expect("a message")
        .body;
    let labels = |resource_labels: bool| {
        let options = PrometheusOptions {
            resource_labels,
            ..OPTIONS
        };
        let translated = translate(&body, options, &Deltas::default());
        let sample = translated.samples.iter().next().expect("a sample");
        ["job", "instance", "k_a", "b"]
            .map(|name| sample.labels.get(name).unwrap_or_default().to_owned())
    };
    assert_eq!(labels(false), ["mine", "1", "point", "point"]);
    assert_eq!(labels(true), ["mine", "1", "resource", "point"]);
}

#[test]
fn a_point_does_not_become_any_size() {
    let bounds: Vec<String> = (0..2000).map(|bound| bound.to_string()).collect();
    let long = "x".repeat(100_000);
    let text = format!(
        r#"{{"name":"h","histogram":{{"aggregationTemporality":2,"dataPoints":[{{"timeUnixNano":"1000000","count":"1",
           "attributes":[{{"key":"a","value":{{"stringValue":"{long}"}}}}],"bucketCounts":[{}0],"explicitBounds":[{}]}}]}}}}"#,
        "0,".repeat(2000),
        bounds.join(",")
    );
    check(
        &text,
        &[],
        "the message becomes too many series with too long labels: send smaller ones",
    );
}

/// Returns a message with one delta of each kind, which adds one observation at this second.
fn delta(second: u64, scale: i64, bound: f64) -> Bytes {
    let time = format!(r#""timeUnixNano":"{second}000000000""#);
    message(&format!(
        r#"{{"name":"s","sum":{{"aggregationTemporality":1,"isMonotonic":true,"dataPoints":[{{{time},"asInt":"1"}}]}}}},
           {{"name":"h","histogram":{{"aggregationTemporality":1,"dataPoints":[{{{time},"count":1,"sum":2,"bucketCounts":[1,0],"explicitBounds":[{bound}]}}]}}}},
           {{"name":"e","exponentialHistogram":{{"aggregationTemporality":1,"dataPoints":[{{{time},"count":2,"sum":3,"scale":{scale},
             "positive":{{"offset":{second},"bucketCounts":[1]}},"negative":{{"offset":0,"bucketCounts":[1]}}}}]}}}}"#
    ))
}

/// Returns the samples at whole seconds. The zeros with which totals begin are a millisecond earlier.
fn totals(translated: &Translated) -> impl Iterator<Item = alloy_formats::telemetry::Sample<'_>> {
    let all = translated.samples.iter();
    all.filter(|sample| sample.timestamp_ms % 1000 == 0)
}

#[test]
fn deltas_are_added_up_once_however_often_they_are_sent() {
    let mut deltas = Deltas::default();
    let mut send = |second: u64, scale: i64, is_taken: bool| {
        let translated = translate(&delta(second, scale, 5.0), OPTIONS, &deltas);
        let values: Vec<f64> = totals(&translated).map(|sample| sample.value).collect();
        let native = totals(&translated)
            .find_map(|sample| sample.histogram().cloned())
            .map(|native| {
                (
                    native.schema,
                    native
                        .positive_spans
                        .iter()
                        .map(|span| (span.offset, span.length))
                        .collect::<Vec<_>>(),
                )
            });
        if is_taken {
            deltas.commit(translated.additions);
        }
        (values, native, translated.reason)
    };
    assert_eq!(
        send(1, 1, true),
        (
            vec![1.0, 2.0, 1.0, 1.0, 1.0, 3.0],
            Some((1, vec![(2, 1)])),
            ""
        )
    );
    // The message is refused and sent again; then it is accepted, and sent again because the answer
    // was lost.
    let second = (
        vec![2.0, 4.0, 2.0, 2.0, 2.0, 6.0],
        Some((1, vec![(2, 2)])),
        "",
    );
    assert_eq!(send(2, 1, false), second);
    assert_eq!(send(2, 1, true), second);
    assert_eq!(send(2, 1, true), second);
    // From here on the resolution is lower: buckets 1, 2 and 3 become 0, 1 and 3, the last of which
    // already has the low resolution.
    let third = (
        vec![3.0, 6.0, 3.0, 3.0, 3.0, 9.0],
        Some((0, vec![(1, 4)])),
        "",
    );
    assert_eq!(send(3, 0, true), third);
    assert_eq!(
        send(1, 1, true),
        (vec![], None, "a delta is older than the one before it")
    );
    // This bucket is too far from the others, so the stream starts again.
    let (values, native, _) = send(4_000_000, -4, true);
    assert_eq!((values[5], native), (3.0, Some((-4, vec![(4_000_001, 1)]))));
}

#[test]
fn streams_of_deltas_end_begin_anew_and_are_forgotten() {
    let (mut deltas, begin) = (Deltas::default(), Instant::now());
    let value = |deltas: &mut Deltas, second: u64, bound: f64| {
        let translated = translate(&delta(second, 0, bound), OPTIONS, deltas);
        let values: Vec<f64> = totals(&translated).map(|sample| sample.value).collect();
        deltas.commit(translated.additions);
        (values[0], values[2])
    };
    assert_eq!(value(&mut deltas, 1, 5.0), (1.0, 1.0));
    assert_eq!(value(&mut deltas, 2, 5.0), (2.0, 2.0));
    // Different bounds make different series.
    assert_eq!(value(&mut deltas, 3, 6.0), (3.0, 1.0));
    let end = r#"{"name":"s","sum":{"aggregationTemporality":1,"isMonotonic":true,"dataPoints":[{"timeUnixNano":"4000000000","flags":1}]}}"#;
    let ended = translate(&message(end), OPTIONS, &deltas);
    assert_eq!(
        ended
            .samples
            .iter()
            .next()
            .map(|sample| sample.value.to_bits()),
        Some(STALE_NAN.to_bits())
    );
    deltas.commit(ended.additions);
    assert_eq!((deltas.len(), value(&mut deltas, 5, 6.0)), (2, (1.0, 2.0)));
    deltas.forget(begin, Duration::from_secs(60));
    assert_eq!(deltas.len(), 3);
    deltas.forget(begin + Duration::from_secs(120), Duration::from_secs(60));
    assert!(deltas.is_empty());
    assert_eq!(value(&mut deltas, 6, 6.0), (1.0, 1.0));
}

proptest! {
    #[test]
    fn whatever_is_taken_can_be_translated_and_added_up(flips: Vec<(usize, u8)>, second in 1..9_u64, scale in -6..12_i64) {
        let mut deltas = Deltas::default();
        for message in [delta(second, scale, 5.0), delta(second + 1, scale - 1, 5.0)] {
            let mut body = message.to_vec();
            for (at, to) in &flips[..flips.len().min(4)] {
                let at = at % body.len();
                body[at] = *to;
            }
            let Ok(batch) = check_otlp(Signal::Metrics, body.into()) else { continue };
            for resource in Resource::all(&batch.body) {
                let translated = resource.translate(OPTIONS, &deltas, Instant::now());
                let mut histograms = translated.samples.iter().filter_map(|sample| sample.histogram());
                prop_assert!(histograms.all(|histogram| histogram.fault().is_none()));
                deltas.commit(translated.additions);
            }
        }
    }
}

fn bits(value: f64) -> String {
    format!("{:x}", value.to_bits())
}

fn of_histogram(histogram: &NativeHistogram) -> Value {
    let HistogramCounts::Integer {
        count,
        zero_count,
        positive,
        negative,
    } = &histogram.counts
    else {
        panic!("whole counts")
    };
    let buckets = |spans: &[Span], differences: &[i64]| {
        let (mut index, mut count, mut differences) = (0, 0, differences.iter());
        let mut all = Vec::new();
        for span in spans {
            index += i64::from(span.offset);
            for _ in 0..span.length {
                count += differences.next().expect("as many as the spans say");
                all.extend((count != 0).then(|| json!([index, count])));
                index += 1;
            }
        }
        all
    };
    json!([
        histogram.schema,
        bits(histogram.zero_threshold),
        zero_count,
        count,
        buckets(&histogram.positive_spans, positive),
        buckets(&histogram.negative_spans, negative)
    ])
}

fn of_sample(sample: alloy_formats::telemetry::Sample<'_>) -> Value {
    let labels = |labels: alloy_formats::telemetry::LabelsRef<'_>| {
        Value::Object(
            labels
                .iter()
                .map(|(name, value)| (name.to_owned(), json!(value)))
                .collect(),
        )
    };
    let mut object = json!({"labels": labels(sample.labels), "time": sample.timestamp_ms, "value": bits(sample.value)});
    if let Some(histogram) = sample.histogram() {
        object["histogram"] = of_histogram(histogram);
    }
    let exemplars: &[Exemplar] = sample.extras.map_or(&[], |extras| &extras.exemplars);
    if !exemplars.is_empty() {
        let one = |exemplar: &Exemplar| {
            json!([
                labels(exemplar.labels.as_ref()),
                bits(exemplar.value),
                exemplar.timestamp_ms
            ])
        };
        object["exemplars"] = exemplars.iter().map(one).collect();
    }
    object
}

/// The messages are random and were translated by Prometheus 3.12's own translator: see
/// `fixtures/otlp_to_prometheus/generate.go`. `ALLOY_TEST_OTLP_CASES` can name a file with more of
/// them.
///
/// The cases leave out everything in which this translation differs on purpose:
/// - An attribute whose name has no valid character left is kept under another name.
/// - With a scale above 8, the bucket after empty ones keeps its correct index; Prometheus puts it one lower.
/// - A point without time or value is refused, and so is a histogram whose counts do not match its bounds.
/// - `zero_threshold` is used, and gauges have no exemplars.
/// - `target_info` is written once for each message.
/// - As in Alloy, only the name and the version of a scope become labels.
/// - An attribute has precedence over `job` and `instance`, and a resource's attribute over a point's.
#[test]
fn the_same_is_made_of_a_message_as_by_prometheus() {
    let more = std::env::var("ALLOY_TEST_OTLP_CASES")
        .map(|path| std::fs::read_to_string(path).expect("it is there"));
    let cases = more.unwrap_or_else(|_| {
        include_str!("../../fixtures/otlp_to_prometheus/expected.jsonl").to_owned()
    });
    let mut samples = 0;
    for (index, case) in cases.lines().enumerate() {
        let case: Value = serde_json::from_str(case).expect("a case");
        let option = |index: usize| case["options"][index].as_bool().expect("true or false");
        let options = PrometheusOptions {
            target_info: option(0),
            scope_info: false,
            scope_labels: option(1),
            suffixes: option(2),
            resource_labels: option(3),
            keep_identifying: option(4),
            custom_buckets: false,
        };
        let body = STANDARD
            .decode(case["message"].as_str().expect("base64"))
            .expect("base64");
        let batch = check_otlp(Signal::Metrics, body.into()).expect("a message");
        let (mut got, mut families) = (Vec::new(), serde_json::Map::new());
        for resource in Resource::all(&batch.body) {
            let translated = resource.translate(options, &Deltas::default(), Instant::now());
            assert_eq!(
                (translated.dropped, translated.reason),
                (0, ""),
                "case {index}"
            );
            got.extend(translated.samples.iter().map(of_sample));
            for Metadata {
                family,
                help,
                unit,
                metric_type,
                ..
            } in translated.samples.metadata()
            {
                let kind = format!("{metric_type:?}").to_lowercase();
                families.insert(family.clone(), json!([kind, unit, help]));
            }
        }
        let text = |all: &[Value]| {
            let mut all: Vec<_> = all.iter().map(Value::to_string).collect();
            all.sort();
            all
        };
        let mut expected = case["samples"].as_array().expect("a list").clone();
        for sample in &mut expected {
            let is_kept = |name: &str| {
                matches!(
                    name.strip_prefix("otel_scope_"),
                    None | Some("name" | "version")
                )
            };
            let labels = sample["labels"].as_object_mut().expect("labels");
            labels.retain(|name, _| is_kept(name));
        }
        let expected = text(&expected);
        samples += expected.len();
        pretty(index, &text(&got), &expected);
        assert_eq!(Value::Object(families), case["families"], "case {index}");
    }
    assert!(samples > 300, "{samples}");
}

/// Returns only the lines that differ, which are easier to read than two long lists.
fn pretty(index: usize, got: &[String], expected: &[String]) {
    let only = |these: &[String], those: &[String]| {
        these
            .iter()
            .filter(|line| !those.contains(line))
            .cloned()
            .collect::<Vec<_>>()
            .join("\n")
    };
    assert!(
        got == expected,
        "case {index}\nonly here:\n{}\nonly there:\n{}",
        only(got, expected),
        only(expected, got)
    );
}
