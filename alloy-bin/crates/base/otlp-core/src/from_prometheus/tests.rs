//! The expected messages are those that Alloy's receiver makes of the same scrape.

use super::*;
use crate::{otlp_from_json, print_otlp};
use alloy_formats::telemetry::Signal;
use alloy_formats::telemetry::{
    Exemplar, Extras, HistogramCounts, Labels, Metadata, MetricType, NativeHistogram, ResetHint,
    STALE_NAN, Span,
};

const TARGET: [(&str, &str); 2] = [("instance", "10.0.0.1:9090"), ("job", "shop")];
const RESOURCE: &str = r#"{"key":"service.name","value":{"stringValue":"shop"}},{"key":"net.host.name","value":{"stringValue":"10.0.0.1"}},
  {"key":"server.address","value":{"stringValue":"10.0.0.1"}},{"key":"service.instance.id","value":{"stringValue":"10.0.0.1:9090"}},
  {"key":"net.host.port","value":{"stringValue":"9090"}},{"key":"server.port","value":{"stringValue":"9090"}}"#;

/// A metric's name, its other labels and its value.
type Row<'r> = (&'r str, &'r [(&'r str, &'r str)], f64);

fn batch(metadata: &[(&str, MetricType)], samples: &[Row<'_>]) -> SampleBatch {
    let mut batch = SampleBatch::new(0);
    for (name, labels, value) in samples {
        let labels = Labels::new(
            labels
                .iter()
                .copied()
                .chain(TARGET)
                .chain([("__name__", *name)]),
        );
        batch.push(labels.iter(), 5, *value);
    }
    for (family, metric_type) in metadata {
        let (family, help, unit) = (
            (*family).to_owned(),
            "help".to_owned(),
            "seconds".to_owned(),
        );
        batch.add_metadata(Metadata {
            family,
            help,
            unit,
            metric_type: *metric_type,
            is_internal: false,
        });
    }
    batch
}

fn metric(name: &str, type_name: &str, more: &str) -> String {
    let described = if type_name == "unknown" {
        ""
    } else {
        r#""description":"help","unit":"s","#
    };
    format!(
        r#"{{"name":"{name}",{described}"metadata":[{{"key":"prometheus.type","value":{{"stringValue":"{type_name}"}}}}],{more}}}"#
    )
}

#[track_caller]
fn check(batch: &SampleBatch, resource: &str, scope: &str, metrics: &[String], dropped: u64) {
    let (seen, lost) = prometheus_to_otlp(batch, "v1");
    let text = format!(
        r#"{{"resourceMetrics":[{{"resource":{{"attributes":[{resource}]}},"scopeMetrics":[{{{scope},"metrics":[{}]}}]}}]}}"#,
        metrics.join(",")
    );
    let expected = otlp_from_json(Signal::Metrics, text.as_bytes(), 1 << 20)
        .unwrap_or_else(|error| panic!("{error}: {text}"));
    assert_eq!(lines(&seen), lines(&expected));
    assert_eq!((seen.items, lost), (expected.items, dropped));
}

/// Returns the printed lines, sorted, because the order of fields has no meaning. Repeated numbers are
/// packed in one of the two messages.
fn lines(batch: &OtlpBatch) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for line in print_otlp(batch).lines() {
        let (name, value) = line.split_once(':').unwrap_or((line, ""));
        let is_list = ["bucket_counts", "explicit_bounds"].contains(&name.trim());
        for value in value
            .split(' ')
            .filter(|value| is_list && !value.is_empty())
        {
            lines.push(format!("{name}: {value}"));
        }
        if !is_list {
            lines.push(line.to_owned());
        }
    }
    lines.sort();
    lines
}

const SCOPE_JSON: &str = r#""scope":{"name":"otelcol/prometheusreceiver","version":"v1"}"#;

#[test]
fn types_come_from_the_metadata() {
    let samples: &[Row<'_>] = &[
        ("a_total", &[("x", "1")], 3.0),
        ("b", &[], 2.5),
        ("c", &[], 1.0),
        ("d_bucket", &[("le", "0.5")], 1.0),
        ("d_bucket", &[("le", "+Inf")], 4.0),
        ("d_sum", &[], 7.0),
        ("d_count", &[], 4.0),
        ("e", &[("quantile", "0.5")], 9.0),
        ("e_sum", &[], 10.0),
        ("e_count", &[], 2.0),
        ("f", &[("y", "1")], STALE_NAN),
    ];
    let types = [
        ("a_total", MetricType::Counter),
        ("b", MetricType::Gauge),
        ("d", MetricType::Histogram),
        ("e", MetricType::Summary),
    ];
    let time = r#""timeUnixNano":"5000000""#;
    let metrics = [
        metric(
            "a_total",
            "counter",
            &format!(
                r#""sum":{{"aggregationTemporality":2,"isMonotonic":true,"dataPoints":[{{{time},"asDouble":3,
                "attributes":[{{"key":"x","value":{{"stringValue":"1"}}}}]}}]}}"#
            ),
        ),
        metric(
            "b",
            "gauge",
            &format!(r#""gauge":{{"dataPoints":[{{{time},"asDouble":2.5}}]}}"#),
        ),
        metric(
            "c",
            "unknown",
            &format!(r#""gauge":{{"dataPoints":[{{{time},"asDouble":1}}]}}"#),
        ),
        metric(
            "d",
            "histogram",
            &format!(
                r#""histogram":{{"aggregationTemporality":2,"dataPoints":[{{{time},"count":"4","sum":7,
                "explicitBounds":[0.5],"bucketCounts":["1","3"]}}]}}"#
            ),
        ),
        metric(
            "e",
            "summary",
            &format!(
                r#""summary":{{"dataPoints":[{{{time},"count":"2","sum":10,"quantileValues":[{{"quantile":0.5,"value":9}}]}}]}}"#
            ),
        ),
        metric(
            "f",
            "unknown",
            &format!(
                r#""gauge":{{"dataPoints":[{{{time},"flags":1,"attributes":[{{"key":"y","value":{{"stringValue":"1"}}}}]}}]}}"#
            ),
        ),
    ];
    check(&batch(&types, samples), RESOURCE, SCOPE_JSON, &metrics, 0);
}

#[test]
fn information_metrics_describe_the_resource_and_the_scope() {
    let scope = [("otel_scope_name", "lib"), ("otel_scope_version", "2")];
    let info = [scope[0], scope[1], ("a", "b")];
    let samples: &[Row<'_>] = &[
        ("x", &scope, 1.0),
        ("target_info", &[("region", "eu")], 1.0),
        ("otel_scope_info", &info, 1.0),
    ];
    let resource = format!(r#"{RESOURCE},{{"key":"region","value":{{"stringValue":"eu"}}}}"#);
    let scope = r#""scope":{"name":"lib","version":"2","attributes":[{"key":"a","value":{"stringValue":"b"}}]}"#;
    let point = r#""gauge":{"dataPoints":[{"timeUnixNano":"5000000","asDouble":1}]}"#;
    check(
        &batch(&[], samples),
        &resource,
        scope,
        &[metric("x", "unknown", point)],
        0,
    );
}

#[test]
fn native_histograms_are_exponential_ones() {
    let mut batch = batch(&[("h", MetricType::Histogram)], &[("h", &[], 6.0)]);
    let histogram = NativeHistogram {
        schema: 1,
        sum: 6.0,
        zero_threshold: 0.25,
        positive_spans: vec![
            Span {
                offset: 1,
                length: 2,
            },
            Span {
                offset: 1,
                length: 1,
            },
        ],
        negative_spans: Vec::new(),
        counts: HistogramCounts::Integer {
            count: 8,
            zero_count: 1,
            positive: vec![1, 1, 2],
            negative: Vec::new(),
        },
        reset_hint: ResetHint::Unknown,
        custom_values: Vec::new(),
    };
    let labels = Labels::new([("trace_id", "0A0b"), ("user", "7")]);
    let exemplars = vec![Exemplar {
        labels,
        value: 3.0,
        timestamp_ms: None,
    }];
    batch.add_extras(Extras {
        histogram: Some(histogram),
        exemplars,
    });
    let point = r#""exponentialHistogram":{"aggregationTemporality":2,"dataPoints":[{"timeUnixNano":"5000000","count":"8","sum":6,"scale":1,
        "zeroCount":"1","zeroThreshold":0.25,"positive":{"bucketCounts":["1","2","0","4"]},"exemplars":[{"timeUnixNano":"5000000","asDouble":3,
        "traceId":"00000000000000000000000000000a0b","filteredAttributes":[{"key":"user","value":{"stringValue":"7"}}]}]}]}"#;
    check(
        &batch,
        RESOURCE,
        SCOPE_JSON,
        &[metric("h", "histogram", point)],
        0,
    );
}

/// Returns the JSON of a metric of this kind with points at the time 5.
fn with_points(name: &str, kind: &str, points: &[&str]) -> String {
    let points = points.iter();
    let points = points.map(|one| format!(r#"{{"timeUnixNano":"5000000",{one}}}"#));
    let points = Vec::from_iter(points).join(",");
    let (type_name, more) = match kind {
        "gauge" => ("unknown", ""),
        "sum" => (
            "counter",
            r#""aggregationTemporality":2,"isMonotonic":true,"#,
        ),
        _ => (kind, r#""aggregationTemporality":2,"#),
    };
    let data = format!(r#""{kind}":{{{more}"dataPoints":[{points}]}}"#);
    let described = metric(name, type_name, &data);
    match kind {
        "sum" => described.replace(r#""description":"help","unit":"s","#, ""),
        _ => described,
    }
}

#[test]
fn samples_that_form_no_histogram_or_summary_are_metrics_of_their_own() {
    let samples: &[Row<'_>] = &[
        ("d_bucket", &[("le", "0.5")], 1.0),
        ("d_sum", &[], 3.0),
        ("e", &[("quantile", "2")], 9.0),
        ("e", &[("quantile", "0.5")], 8.0),
        ("", &[], 1.0),
    ];
    let types = [("d", MetricType::Histogram), ("e", MetricType::Summary)];
    let [bucket, wrong, median] = [("le", 0.5, 1), ("quantile", 2.0, 9), ("quantile", 0.5, 8)].map(|(key, bound, value)| {
        format!(r#""asDouble":{value},"attributes":[{{"key":"{key}","value":{{"stringValue":"{bound}"}}}}]"#)
    });
    let metrics = [
        with_points("d_bucket", "sum", &[&bucket]),
        with_points("d_sum", "sum", &[r#""asDouble":3"#]),
        with_points("e", "gauge", &[&wrong, &median]),
    ];
    check(&batch(&types, samples), RESOURCE, SCOPE_JSON, &metrics, 1);
}

#[test]
fn the_buckets_of_a_histogram_add_up_to_its_count() {
    let check = |buckets: &[(&str, f64)], count: Option<f64>, expected: &str| {
        let bounds = Vec::from_iter(buckets.iter().map(|(bound, _)| [("le", *bound)]));
        let buckets = bounds.iter().zip(buckets);
        let buckets = buckets.map(|(labels, (_, value))| ("d_bucket", &labels[..], *value));
        let samples = Vec::from_iter(buckets.chain(count.map(|count| ("d_count", &[][..], count))));
        let batch = batch(&[("d", MetricType::Histogram)], &samples);
        let metrics = [with_points("d", "histogram", &[expected])];
        check(&batch, RESOURCE, SCOPE_JSON, &metrics, 0);
    };
    let of_six = |counts: [u8; 3]| {
        format!(r#""count":"6","explicitBounds":[1,2],"bucketCounts":{counts:?}"#)
    };
    check(&[("1", 5.0), ("2", 3.0)], Some(6.0), &of_six([5, 0, 1]));
    check(&[("1", 5.0), ("2", 9.0)], Some(6.0), &of_six([5, 1, 0]));
    check(&[("1", 0.5), ("2", 2.2)], Some(6.1), &of_six([0, 2, 4]));
    check(
        &[("1", f64::NAN), ("2", 2.0)],
        Some(6.0),
        &of_six([0, 2, 4]),
    );
    let usual = of_six([1, 1, 4]);
    check(&[("2", 2.0), ("1", 1.0), ("+Inf", 6.0)], None, &usual);
    check(&[("1", 1.0), ("1.0", 1.0), ("2", 2.0)], Some(6.0), &usual);
    check(
        &[("1", 1.0), ("2", 2.0), ("3", STALE_NAN)],
        Some(6.0),
        &usual,
    );
    let end = r#""flags":1,"explicitBounds":[1],"bucketCounts":[0,0]"#;
    check(&[("1", STALE_NAN)], Some(STALE_NAN), end);
}

#[test]
fn the_end_of_a_histogram_has_a_sum_so_that_its_series_ends_too() {
    let samples = [
        ("d_bucket", &[("le", "1")][..], STALE_NAN),
        ("d_count", &[], STALE_NAN),
        ("d_sum", &[], STALE_NAN),
    ];
    let batch = batch(&[("d", MetricType::Histogram)], &samples);
    let end = r#""flags":1,"sum":0,"explicitBounds":[1],"bucketCounts":[0,0]"#;
    let metrics = [with_points("d", "histogram", &[end])];
    check(&batch, RESOURCE, SCOPE_JSON, &metrics, 0);
}

#[test]
fn each_time_of_a_series_is_a_point() {
    let mut batch = batch(&[("d", MetricType::Histogram)], &[]);
    for name in ["d_count", "d_sum", "x"] {
        for time_ms in [0, 5, 6, 7] {
            batch.push([("__name__", name)], time_ms, time_ms as f64);
        }
    }
    let (message, dropped) = prometheus_to_otlp(&batch, "v1");
    assert_eq!((message.items, dropped), (6, 3));
    let lines = lines(&message);
    for line in ["count: 5", "count: 6", "count: 7"] {
        assert!(lines.iter().any(|one| one.trim() == line), "{lines:?}");
    }
}

#[test]
fn only_addresses_that_mean_one_machine_are_attributes() {
    let check = |address: &str, host: &str, port: &str, is_one: bool| {
        assert_eq!(host_and_port(address), (host, port));
        assert_eq!(is_discernible(host), is_one, "{host}");
    };
    check("web:80", "web", "80", true);
    check("[::1]:80", "::1", "80", false);
    check("fe80::1", "fe80::1", "", true);
    check("localhost:9090", "localhost", "9090", false);
    check("0.0.0.0:1", "0.0.0.0", "1", false);
    check("alloy", "alloy", "", true);
}
