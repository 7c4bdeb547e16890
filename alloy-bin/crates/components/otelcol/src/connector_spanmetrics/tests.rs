//! Spans and the metrics that they become.

use super::*;
use crate::test_tools::{decode, message};
use alloy_formats::telemetry::Signal;
use alloy_otlp_core::print_otlp;

const SPANS: &str = r#"{"resourceSpans":[
  {"resource":{"attributes":[{"key":"service.name","value":{"stringValue":"shop"}},{"key":"region","value":{"stringValue":"eu"}}]},"scopeSpans":[{"spans":[
    {"traceId":"01010101010101010101010101010101","spanId":"0202020202020202","name":"buy","kind":2,"startTimeUnixNano":"1000000","endTimeUnixNano":"4000000",
     "events":[{"name":"exception","attributes":[{"key":"exception.type","value":{"stringValue":"Sad"}}]}]},
    {"name":"buy","kind":2,"startTimeUnixNano":"5000000","endTimeUnixNano":"4000000"},
    {"name":"sell","kind":3,"startTimeUnixNano":"0","endTimeUnixNano":"20000000000","status":{"code":2},"traceState":"ot=th:c"}]}]},
  {"scopeSpans":[{"spans":[{"name":"nobody's"}]}]}]}"#;

/// Returns the totals of the spans above, with these arguments and without the attribute for their writer.
fn totals(text: &str) -> Totals {
    totals_with(&format!("{text}\ninclude_collector_instance_id = false"))
}

fn totals_with(text: &str) -> Totals {
    let arguments: Arguments = decode(&format!("{text}\noutput {{ }}").replace("; ", "\n"))
        .unwrap_or_else(|error| panic!("{error}"));
    let mut totals = Totals::new(arguments.settings, "me".to_owned(), 5);
    totals.add(&message(Signal::Traces, SPANS), 7);
    totals
}

/// Returns the data points of a metric of all resources, each as its attributes and its values, sorted.
fn points(batch: &OtlpBatch, metric: &str) -> Vec<String> {
    let printed = print_otlp(batch);
    let name = format!("name: \"{metric}\"");
    let of_metric = printed
        .split("metrics:")
        .skip(1)
        .filter(|text| text.contains(&name));
    let points = of_metric.flat_map(|text| text.split("data_points:").skip(1));
    let words = |text: &str| {
        let lines = text.lines().map(str::trim).filter(|line| {
            let names = [
                "key:",
                "string_value:",
                "as_int:",
                "count:",
                "sum:",
                "bucket_counts:",
                "start_time_unix_nano:",
                "trace_id:",
            ];
            names.iter().any(|name| line.starts_with(name))
        });
        let values = lines.map(|line| {
            line.split_once(": ")
                .map_or("", |(_, value)| value.trim_matches('"'))
        });
        values.collect::<Vec<_>>().join(" ")
    };
    let mut points: Vec<String> = points.map(words).collect();
    points.sort();
    points
}

const EXPLICIT: &str = "histogram {; explicit { buckets = [\"2ms\", \"10s\"] }; }; ";

#[test]
fn spans_are_counted_and_measured_by_service_name_kind_and_status() {
    let mut totals = totals(EXPLICIT);
    let first = totals.metrics(9_000_000).unwrap();
    // Its zero comes right after the start, so `irate` has the whole interval.
    assert!(print_otlp(&first).contains(" time_unix_nano: 1000005\n"));
    // A new total begins with zero, because Prometheus sees only changes.
    let buy =
        "service.name shop span.name buy span.kind SPAN_KIND_SERVER status.code STATUS_CODE_UNSET";
    let sell =
        "service.name shop span.name sell span.kind SPAN_KIND_CLIENT status.code STATUS_CODE_ERROR";
    assert_eq!(
        points(&first, "traces.span.metrics.calls"),
        [
            format!("7 0 {buy}"),
            format!("7 0 {sell}"),
            format!("7 2 {buy}"),
            format!("7 4 {sell}")
        ]
    );
    // The sampled span stands for four.
    let durations = [
        format!("7 0 0 0 0 {buy}"),
        format!("7 0 0 0 0 {sell}"),
        format!("7 2 3 1 1 0 {buy}"),
        format!("7 4 80000 0 0 4 {sell}"),
    ];
    assert_eq!(points(&first, "traces.span.metrics.duration"), durations);
    totals.sent(9);
    totals.add(&message(Signal::Traces, SPANS), 10);
    let second = totals.metrics(11).unwrap();
    assert_eq!(
        points(&second, "traces.span.metrics.calls"),
        [format!("7 4 {buy}"), format!("7 8 {sell}")]
    );
    assert!(print_otlp(&second).contains("\"region\""));
}

#[test]
fn deltas_begin_where_the_last_one_has_ended() {
    let mut totals = totals(&format!(
        "{EXPLICIT}aggregation_temporality = \"DELTA\"; namespace = \"\""
    ));
    let calls = |totals: &Totals, time_ns| points(&totals.metrics(time_ns).unwrap(), "calls");
    assert!(calls(&totals, 9)[0].starts_with("7 2 "));
    totals.sent(9);
    assert!(totals.metrics(10).is_none());
    totals.add(&message(Signal::Traces, SPANS), 12);
    assert!(calls(&totals, 13)[0].starts_with("9 2 "));
}

#[test]
fn dimensions_events_and_exemplars_are_added() {
    let totals = totals(
        "histogram {; unit = \"s\"; exponential { }; dimension {; name = \"only.here\"; default = \"x\"; }; }; \
         dimension {; glob = \"reg*\"; }; exclude_dimensions = [\"span.kind\", \"status.code\"]; \
         exemplars { enabled = true }; events {; enabled = true; dimension {; name = \"exception.type\"; }; }",
    );
    let metrics = totals.metrics(9_000_000).unwrap();
    let points = |metrics, name| {
        let mut points = points(metrics, name);
        points.retain(|point| !point.starts_with("7 0 "));
        points
    };
    let calls = points(&metrics, "traces.span.metrics.calls");
    let id = "01010101010101010101010101010101";
    assert_eq!(
        calls[0],
        format!("7 2 service.name shop span.name buy region eu {id}")
    );
    let durations = points(&metrics, "traces.span.metrics.duration");
    assert!(
        durations[0].contains("region eu only.here x"),
        "{durations:?}"
    );
    let events = points(&metrics, "traces.span.metrics.events");
    assert_eq!(
        events,
        [format!(
            "7 1 service.name shop span.name buy region eu exception.type Sad {id}"
        )]
    );
}

#[test]
fn series_beyond_the_limit_share_one() {
    let mut totals = totals(&format!("{EXPLICIT}aggregation_cardinality_limit = 1"));
    totals.sent(8);
    let calls = points(&totals.metrics(9).unwrap(), "traces.span.metrics.calls");
    assert_eq!(
        (calls.len(), &*calls[1]),
        (2, "7 4 otel.metric.overflow"),
        "{calls:?}"
    );
}

#[test]
fn resources_beyond_the_limit_share_one() {
    let mut totals = totals(EXPLICIT);
    let resource = |number: u32| {
        format!(
            r#"{{"resource":{{"attributes":[{{"key":"service.name","value":{{"stringValue":"s{number}"}}}}]}},"scopeSpans":[{{"spans":[{{}}]}}]}}"#
        )
    };
    let many: Vec<String> = (0..2000).map(resource).collect();
    totals.add(
        &message(
            Signal::Traces,
            &format!(r#"{{"resourceSpans":[{}]}}"#, many.join(",")),
        ),
        7,
    );
    assert!(totals.len() < 1010, "{}", totals.len());
    let printed = print_otlp(&totals.metrics(9).unwrap());
    assert!(
        printed.contains("otel.metric.overflow"),
        "they are counted together"
    );
}

#[test]
fn a_sampled_span_cannot_stand_for_more_than_there_are_numbers() {
    let mut totals = totals(EXPLICIT);
    let span = r#"{"resourceSpans":[{"resource":{"attributes":[{"key":"service.name","value":{"stringValue":"rare"}}]},
        "scopeSpans":[{"spans":[{"traceState":"ot=th:ffffffffffffff"}]}]}]}"#;
    (0..300).for_each(|_| totals.add(&message(Signal::Traces, span), 7));
    totals.sent(8);
    let calls = points(&totals.metrics(9).unwrap(), "traces.span.metrics.calls");
    assert!(
        calls
            .iter()
            .any(|point| point.starts_with(&format!("7 {} ", i64::MAX))),
        "{calls:?}"
    );
}

#[test]
fn wrong_arguments_say_what_to_do() {
    let check = |text: &str, expected: &str| {
        let text = format!("{text}\noutput {{ }}").replace("; ", "\n");
        let error = decode::<Arguments>(&text).err().unwrap_or_default();
        assert!(error.contains(expected), "{text}: {error}");
    };
    check("", "missing required block \"histogram\"");
    check(
        "histogram { }",
        "either a block \"explicit\" or a block \"exponential\"",
    );
    check(
        "histogram {; explicit { buckets = [\"2s\", \"1s\"] }; }",
        "longer than the one before",
    );
    check(
        &format!("{EXPLICIT}dimension {{; name = \"span.kind\"; }}"),
        "\"span.kind\" already",
    );
    check(
        &format!("{EXPLICIT}dimension {{; glob = \"span.*\"; }}"),
        "which is a dimension already",
    );
    check(
        &format!("{EXPLICIT}events {{ enabled = true }}"),
        "at least one block \"dimension\"",
    );
}

#[test]
fn series_with_long_names_have_a_limit_in_bytes() {
    let mut totals = totals(EXPLICIT);
    for number in 0..200 {
        let spans = SPANS.replace("\"sell\"", &format!("\"{number}{}\"", "a".repeat(100_000)));
        totals.add(&message(Signal::Traces, &spans), 8);
        totals.sent(8);
    }
    assert!((80..100).contains(&totals.len()), "{} series", totals.len());
}

#[test]
fn series_have_their_writer_unless_it_is_left_out() {
    for (more, expected) in [
        ("", true),
        ("include_collector_instance_id = false", false),
        ("exclude_dimensions = [\"collector.instance.id\"]", false),
    ] {
        let metrics = totals_with(&format!("{EXPLICIT}{more}"))
            .metrics(9)
            .unwrap();
        let calls = points(&metrics, "traces.span.metrics.calls");
        let has_writer = calls
            .iter()
            .map(|point| point.ends_with("collector.instance.id me"));
        assert_eq!(Vec::from_iter(has_writer), [expected; 4], "{calls:?}");
    }
}

#[test]
fn spans_count_in_the_overflow_series_when_the_memory_is_used_up() {
    let pool = alloy_system::memory::StatePool::new(100_000);
    let mut totals = totals("histogram {; explicit { }; }");
    totals.room = crate::spanmetrics::Room::within(pool.share());
    totals.sent(8);
    let spans: Vec<String> = (0..300)
        .map(|name| format!(r#"{{"name":"{name}"}},"#))
        .collect();
    let many = message(
        Signal::Traces,
        &SPANS.replace(r#""spans":["#, &format!(r#""spans":[{}"#, spans.concat())),
    );
    let account = alloy_system::Account::new("a".into(), Flow::Converts);
    for time_ns in [9, 10] {
        account.enter(|| totals.add(&many, time_ns));
        totals.sent(time_ns);
        assert!((20..60).contains(&totals.len()), "{}", totals.len());
        assert!((80_000..=100_000).contains(&pool.used_bytes()));
    }
    assert!(print_otlp(&totals.metrics(11).unwrap()).contains("otel.metric.overflow"));
    assert_eq!(account.problems().len(), 1);
}
