//! Pairs of spans and the metrics that they become.

use std::time::Duration;

use super::*;
use crate::test_tools::{decode, message};
use alloy_formats::telemetry::Signal;
use alloy_otlp_core::print_otlp;

/// Returns a graph whose series lack the attribute for their writer.
fn graph(text: &str) -> Graph {
    graph_with(&format!("{text}\ninclude_collector_instance_id = false"))
}

fn graph_with(text: &str) -> Graph {
    let arguments: Arguments = decode(&format!("{text}\noutput {{ }}").replace("; ", "\n"))
        .unwrap_or_else(|error| panic!("{error}"));
    Graph::new(arguments.settings, "me".to_owned(), 5)
}

/// Returns a message with a span of a service.
fn span(service: &str, fields: &str) -> OtlpBatch {
    let text = format!(
        r#"{{"resourceSpans":[{{"resource":{{"attributes":[{{"key":"service.name","value":{{"stringValue":"{service}"}}}}]}},
           "scopeSpans":[{{"spans":[{{"traceId":"01010101010101010101010101010101","startTimeUnixNano":"0",{fields}}}]}}]}}]}}"#
    );
    message(Signal::Traces, &text)
}

const CALL: &str = r#""spanId":"0a0a0a0a0a0a0a0a","kind":3,"endTimeUnixNano":"3000000000""#;
const ANSWER: &str = r#""spanId":"0b0b0b0b0b0b0b0b","parentSpanId":"0a0a0a0a0a0a0a0a","kind":2,"endTimeUnixNano":"1000000000","status":{"code":2}"#;

/// Returns the texts and numbers of the data points of a metric, without the zeros with which its series begin.
fn values(graph: &Graph, metric: &str) -> Vec<String> {
    let mut all = all_values(graph, metric);
    all.retain(|point| !point.starts_with("0 "));
    all
}

fn all_values(graph: &Graph, metric: &str) -> Vec<String> {
    let Some(batch) = graph.metrics(9) else {
        return Vec::new();
    };
    let printed = print_otlp(&batch);
    let of_metric = printed
        .split("metrics:")
        .find(|text| text.contains(&format!("name: \"{metric}\"")));
    let points = of_metric.unwrap_or_default().split("data_points:").skip(1);
    let shown = ["string_value:", "bool_value:", "as_int:", "sum:"];
    let words = |text: &str| {
        let lines = text
            .lines()
            .map(str::trim)
            .filter(|line| shown.iter().any(|name| line.starts_with(name)));
        let values = lines.map(|line| {
            line.split_once(": ")
                .map_or("", |(_, value)| value)
                .replace("\"\"", "-")
        });
        values
            .map(|value| value.trim_matches('"').to_owned())
            .collect::<Vec<_>>()
            .join(" ")
    };
    let mut points: Vec<String> = points.map(words).collect();
    points.sort();
    points
}

#[test]
fn the_spans_of_both_sides_are_one_request() {
    let mut graph = graph("");
    graph.add(&span("shop", CALL));
    assert_eq!((graph.waiting(), graph.metrics(9).is_none()), (1, true));
    graph.add(&span("stock", ANSWER));
    assert_eq!((graph.waiting(), graph.counts.edges), (0, 1));
    let pair = "shop stock - true";
    assert_eq!(
        values(&graph, "traces_service_graph_request_total"),
        [format!("1 {pair}")]
    );
    assert_eq!(
        values(&graph, "traces_service_graph_request_failed_total"),
        [format!("1 {pair}")]
    );
    assert_eq!(
        values(&graph, "traces_service_graph_request_server"),
        [format!("1 {pair}")]
    );
    assert_eq!(
        values(&graph, "traces_service_graph_request_client"),
        [format!("3 {pair}")]
    );
}

#[test]
fn a_series_has_its_writer_and_begins_with_a_zero() {
    let mut graph = graph_with("");
    graph.add(&span("shop", CALL));
    graph.add(&span("stock", ANSWER));
    let points = |graph: &Graph| all_values(graph, "traces_service_graph_request_total");
    assert_eq!(
        points(&graph),
        ["0 shop stock - true me", "1 shop stock - true me"]
    );
    graph.sent(8);
    assert_eq!(points(&graph), ["1 shop stock - true me"]);
}

#[test]
fn the_requests_of_a_busy_service_wait_for_their_other_side_also_over_a_restart() {
    const REQUESTS: u64 = 5000;
    let of = |number: u64, span: &str| span.replace("0a0a0a0a0a0a0a0a", &format!("{number:016x}"));
    let (mut before, mut after) = (graph(""), graph(""));
    (1..=REQUESTS).for_each(|number| before.add(&span("shop", &of(number, CALL))));
    after.restore(&before.take_waiting()).expect("valid");
    (1..=REQUESTS).for_each(|number| after.add(&span("stock", &of(number, ANSWER))));
    assert_eq!((after.counts.edges, after.waiting()), (REQUESTS, 0));
    assert!(before.take_waiting().is_empty() && after.restore(b"[{").is_err());
}

#[test]
fn databases_and_queues_are_connections_of_their_own() {
    let mut graph = graph("dimensions = [\"zone\"]");
    let pair = |name: &str, value: &str| {
        format!(r#"{{"key":"{name}","value":{{"stringValue":"{value}"}}}}"#)
    };
    graph.add(&span(
        "shop",
        &format!(
            r#"{CALL},"attributes":[{},{}]"#,
            pair("db.name", "orders"),
            pair("zone", "a")
        ),
    ));
    graph.add(&span("shop", &CALL.replace("\"kind\":3", "\"kind\":4")));
    graph.add(&span("mail", &ANSWER.replace("\"kind\":2", "\"kind\":5")));
    let expected = [
        "1 shop mail messaging_system true",
        "1 shop orders database false a",
    ];
    assert_eq!(
        values(&graph, "traces_service_graph_request_total"),
        expected
    );
}

#[test]
fn consumers_are_paired_with_the_producer_of_their_link_in_any_order_and_on_any_member() {
    let producer = span("shop", &CALL.replace("\"kind\":3", "\"kind\":4"));
    let consumer = |service: &str, id: u8| {
        let link = r#""links":[{"traceId":"03030303030303030303030303030303","spanId":"0a0a0a0a0a0a0a0a"}]"#;
        let text = alloy_otlp_core::otlp_to_json(&span(
            service,
            &format!(r#""spanId":"{id:016x}","kind":5,{link}"#),
        ));
        message(
            Signal::Traces,
            &text
                .replace("01010101", "02020202")
                .replace("03030303", "01010101"),
        )
    };
    let (mut owner, mut other) = (graph("store { ttl = \"1ms\" }"), graph(""));
    owner.add(&consumer("early", 1));
    owner.add(&producer);
    owner.add(&consumer("late", 2));
    other.add(&consumer("far", 3));
    assert!(other.has_strays);
    owner
        .adopt(&other.take_moving(&|_| Some(0))[0].content)
        .unwrap();
    std::thread::sleep(Duration::from_millis(2));
    owner.expire();
    let expected =
        ["early", "far", "late"].map(|server| format!("1 shop {server} messaging_system false"));
    assert_eq!(
        values(&owner, "traces_service_graph_request_total"),
        expected
    );
    assert_eq!(
        (owner.counts.expired, owner.waiting(), other.has_strays),
        (0, 0, false)
    );
}

#[test]
fn services_that_send_no_spans_are_named_by_others() {
    let mut graph = graph("virtual_node_extra_label = true; store { ttl = \"1ms\" }");
    let peer = r#""attributes":[{"key":"peer.service","value":{"stringValue":"bank"}}]"#;
    graph.add(&span("shop", &format!("{CALL},{peer}")));
    let root = ANSWER.replace("\"parentSpanId\":\"0a0a0a0a0a0a0a0a\",", "");
    graph.add(&span("front", &root));
    // The caller of this one has sent a span, which is lost.
    graph.add(&span("back", &ANSWER.replace("0a0a", "0c0c")));
    std::thread::sleep(Duration::from_millis(2));
    graph.expire();
    assert_eq!((graph.waiting(), graph.counts.expired), (0, 3));
    let expected = [
        "1 shop bank virtual_node false server",
        "1 user front virtual_node true client",
    ];
    assert_eq!(
        values(&graph, "traces_service_graph_request_total"),
        expected
    );
}

#[test]
fn requests_beyond_the_limit_are_counted() {
    let mut graph = graph("store { max_items = 1 }; exponential_histogram_max_size = 8");
    graph.add(&span("shop", CALL));
    graph.add(&span("shop", &CALL.replace("0a0a", "0c0c")));
    assert_eq!((graph.waiting(), graph.counts.dropped), (1, 1));
    graph.add(&span("stock", ANSWER));
    assert_eq!(
        values(&graph, "traces_service_graph_request_client"),
        ["3 shop stock - true"]
    );
}

#[test]
fn requests_count_in_the_overflow_series_when_the_memory_is_used_up() {
    let mut graph = graph("");
    graph.room =
        crate::spanmetrics::Room::within(alloy_system::memory::StatePool::new(30_000).share());
    for client in 0..20 {
        graph.add(&span(&client.to_string(), CALL));
        graph.add(&span("server", ANSWER));
    }
    assert!(values(&graph, "traces_service_graph_request_total").len() <= 5);
    assert!(print_otlp(&graph.metrics(9).unwrap()).contains("otel.metric.overflow"));
}
