//! Tests of whole messages.

use bytes::Bytes;

use super::{execute, message, span, texts, without};
use crate::{Context, ErrorMode, Statements, transform};
use alloy_formats::telemetry::Signal;
use alloy_otlp_core::{check_otlp, join_otlp, otlp_from_json, print_otlp};

#[test]
fn a_message_without_a_change_is_the_same_bytes() {
    let batch = message(Signal::Traces, &span(""));
    for statements in [
        &[r#"set(attributes["a"], "b")"#][..],
        &[
            r#"set(name, "x") where name == "y""#,
            r#"delete_key(attributes, "none")"#,
        ],
        &[
            "truncate_all(attributes, 100)",
            "limit(attributes, 10, [])",
            r#"set(attributes["a"], attributes["none"])"#,
        ],
    ] {
        let (same, faults) = execute(&batch, Context::Span, statements);
        assert!(
            std::ptr::eq(same.body.as_ptr(), batch.body.as_ptr()),
            "{statements:?}"
        );
        assert!(faults.is_empty(), "{faults:?}");
    }
}

#[test]
fn what_a_statement_does_not_change_keeps_its_bytes() {
    // A field that no version of OTLP has yet, in a span and in one of its attributes.
    let mut plain = message(Signal::Traces, &span(""));
    let unknown = [0xfa, 0x3f, 3, b'n', b'e', b'w'];
    let mut pair = vec![0x0a, 1, b'u', 0x12, 3, 0x0a, 1, b'v'];
    pair.extend(unknown);
    let mut new_span = vec![0x4a, pair.len() as u8];
    new_span.extend(&pair);
    new_span.extend(unknown);
    let wrap =
        |number: u8, inner: &[u8]| [&[number << 3 | 2, inner.len() as u8][..], inner].concat();
    let request = wrap(1, &wrap(2, &wrap(2, &new_span)));
    plain.body = [&plain.body[..], &request].concat().into();
    let batch = check_otlp(Signal::Traces, plain.body).expect("unknown fields are skipped");
    let (changed, _) = execute(
        &batch,
        Context::Span,
        &[r#"set(attributes["added"], 1)"#, r#"set(name, "n")"#],
    );
    let count = |body: &Bytes| {
        body.windows(unknown.len())
            .filter(|part| *part == unknown)
            .count()
    };
    assert_eq!(
        (count(&batch.body), count(&changed.body), changed.items),
        (2, 2, 2)
    );
}

#[test]
fn statements_reach_the_contexts_around_theirs() {
    let event = r#""events":[{"name":"e","timeUnixNano":"5"}],"#;
    let batch = message(Signal::Traces, &[span(event), span("")].join(","));
    let statements = [
        r#"set(attributes["from"], Concat([resource.attributes["pod"], scope.name, span.attributes["a"]], "/"))"#,
        r#"set(resource.attributes["seen"], name)"#,
        r#"set(span.attributes["seen"], time_unix_nano)"#,
    ];
    let (changed, faults) = execute(&batch, Context::SpanEvent, &statements);
    let printed = print_otlp(&changed);
    assert!(faults.is_empty(), "{faults:?}");
    assert_eq!(
        (
            printed.matches("\"p/lib/b\"").count(),
            printed.matches("\"seen\"").count()
        ),
        (1, 2),
        "{printed}"
    );
}

#[test]
fn a_refused_value_leaves_the_field_as_it_was() {
    let batch = message(Signal::Traces, &span(r#""name":"n","#));
    let deep = format!(
        "set(attributes[\"deep\"], {}1{})",
        "[".repeat(30),
        "]".repeat(30)
    );
    for (statement, fault) in [
        ("set(name, 5)", "expected a string, got an int"),
        ("set(kind, \"x\")", "expected an int, got a string"),
        ("set(attributes, 5)", "expected a map, got an int"),
        (
            "set(attributes[\"t\"], start_time)",
            "a time cannot be stored here; convert it",
        ),
        (
            "set(trace_id.string, \"abc\")",
            "\"abc\" has not 32 hexadecimal digits",
        ),
        ("append(attributes[\"m\"], 1)", "expected a list, got a map"),
        (
            &deep,
            "lists and maps can be nested 18 levels deep, not deeper",
        ),
    ] {
        let (same, faults) = execute(&batch, Context::Span, &[statement]);
        assert_eq!(faults, [fault], "{statement}");
        assert_eq!(print_otlp(&same), print_otlp(&batch), "{statement}");
    }
}

#[test]
fn the_error_mode_decides_what_an_error_costs() {
    let batch = message(Signal::Traces, &span(""));
    let statements = texts(&["set(name, 5)", "set(name, \"after\")"]);
    for (mode, is_after) in [
        (ErrorMode::Ignore, true),
        (ErrorMode::Silent, true),
        (ErrorMode::Propagate, false),
    ] {
        let group =
            Statements::compile(Signal::Traces, Some(Context::Span), &statements, &[], mode)
                .unwrap();
        let mut told = Vec::new();
        let result = transform(&batch, &[group], &mut |text, mode, _| {
            told.push((text.to_owned(), mode))
        });
        assert_eq!(told, [(statements[0].clone(), mode)]);
        assert_eq!(
            result.is_ok_and(|changed| print_otlp(&changed).contains("after")),
            is_after,
            "{mode:?}"
        );
    }
}

const METRICS: &str = r#"
    {"name":"g","gauge":{"dataPoints":[{"asDouble":1.5,"attributes":[{"key":"c","value":{"stringValue":"0"}}]},{"asInt":"2"}]}},
    {"name":"s","sum":{"aggregationTemporality":2,"isMonotonic":true,"dataPoints":[{"asInt":"3"}]}},
    {"name":"h","histogram":{"aggregationTemporality":1,"dataPoints":[{"count":"3","sum":4.5,"bucketCounts":["1","2"],"explicitBounds":[1]}]}}"#;

#[test]
fn items_without_which_a_message_is_empty_go_with_it() {
    let batch = message(Signal::Metrics, METRICS);
    assert_eq!(batch.items, 4);
    for (context, condition, left) in [
        (None, r#"metric.name == "g""#, 2),
        (None, "datapoint.value_int == 2", 3),
        (None, "metric.name == \"s\" and datapoint.value_int == 3", 3),
        (Some(Context::Metric), "HasAttrOnDatapoint(\"c\", \"0\")", 2),
        (
            Some(Context::Metric),
            "type == METRIC_DATA_TYPE_HISTOGRAM",
            3,
        ),
        (Some(Context::Resource), r#"attributes["pod"] == "p""#, 0),
        (Some(Context::Metric), "true", 0),
    ] {
        let rest = without(&batch, context, &[condition]);
        assert_eq!(rest.items, left, "{condition}");
        assert_eq!(rest.body.is_empty(), left == 0, "{condition}");
    }
    let rest = print_otlp(&without(
        &batch,
        None,
        &["metric.name == \"s\" and datapoint.value_int == 3"],
    ));
    assert!(
        !rest.contains("\"s\""),
        "a metric without data points is left out: {rest}"
    );
}

#[test]
fn a_condition_on_the_resource_is_asked_again_for_the_next_one() {
    let spans = ["x", "y"]
        .map(|name| span(&format!(r#""name":"{name}","#)))
        .join(",");
    let (first, second) = (
        message(Signal::Traces, &spans),
        message(Signal::Traces, &spans),
    );
    let (second, _) = execute(
        &second,
        Context::Resource,
        &[r#"set(attributes["pod"], "q")"#, r#"set(schema_url, "s")"#],
    );
    let batch = join_otlp(&[first.clone(), second, first]).expect("three messages");
    let pod = r#"resource.attributes["pod"] == "p""#;
    let not_pod = format!("not ({pod} or resource.schema_url == \"\")");
    for (conditions, left) in [
        (&[pod][..], 2),
        (&[&not_pod], 4),
        (&[pod, r#"name == "x""#], 1),
        (&[r#"name == "x""#, pod], 1),
        (&[r#"name == "x" and resource.attributes["pod"] == "p""#], 4),
        (&[pod, &not_pod], 0),
    ] {
        let rest = without(&batch, Some(Context::Span), conditions);
        let printed = print_otlp(&rest);
        assert_eq!(
            (rest.items, printed.matches("trace_id").count()),
            (left, left as usize),
            "{conditions:?}"
        );
        assert_eq!(
            check_otlp(Signal::Traces, rest.body).map(|rest| rest.items),
            Ok(left),
            "{conditions:?}"
        );
    }
}

#[test]
fn a_span_stays_without_its_events() {
    let events = r#""events":[{"name":"e"},{"name":"f"}],"#;
    let batch = message(Signal::Traces, &[span(events), span("")].join(","));
    for (condition, names) in [
        (
            r#"name == "e" and span.attributes["n"] == 5 and scope.name == "lib""#,
            &["f"][..],
        ),
        (r#"name == "e" or name == "f""#, &[]),
        (r#"name == "g""#, &["e", "f"]),
    ] {
        let rest = without(&batch, Some(Context::SpanEvent), &[condition]);
        let printed = print_otlp(&rest);
        let kept = ["e", "f"]
            .into_iter()
            .filter(|name| printed.contains(&format!("name: \"{name}\"")));
        assert_eq!(
            (rest.items, kept.collect::<Vec<_>>()),
            (2, names.to_vec()),
            "{condition}: {printed}"
        );
        assert_eq!(
            rest.body.as_ptr() == batch.body.as_ptr(),
            names.len() == 2,
            "{condition}"
        );
    }
}

#[test]
fn metrics_are_converted_and_created() {
    let batch = message(Signal::Metrics, METRICS);
    let statements = [
        r#"convert_gauge_to_sum("delta", true) where name == "g""#,
        r#"convert_sum_to_gauge() where name == "s""#,
        r#"extract_count_metric(true) where name == "h""#,
        r#"copy_metric(name="copied") where name == "h""#,
    ];
    let (changed, faults) = execute(&batch, Context::Metric, &statements);
    let printed = print_otlp(&changed);
    assert!(faults.is_empty(), "{faults:?}");
    for name in ["g", "s", "h", "h_count", "copied"] {
        assert_eq!(
            printed.matches(&format!("name: \"{name}\"")).count(),
            1,
            "{name}: {printed}"
        );
    }
    assert_eq!(
        (
            changed.items,
            printed.matches("gauge").count(),
            printed.matches(" sum:\n").count()
        ),
        (6, 1, 2),
        "{printed}"
    );
}

#[test]
fn a_data_point_of_a_summary_becomes_a_metric() {
    let summary = r#"{"name":"s","unit":"s","summary":{"dataPoints":[{"count":"3","sum":4.5},{"count":"5","sum":1}]}}"#;
    let batch = message(Signal::Metrics, summary);
    let statement = r#"convert_summary_count_val_to_sum("delta", true) where sum > 2.0"#;
    for (context, items) in [(Context::DataPoint, 3), (Context::Metric, 4)] {
        let statement = if context == Context::Metric {
            statement.split(" where").next().unwrap()
        } else {
            statement
        };
        let (changed, faults) = execute(&batch, context, &[statement]);
        let printed = print_otlp(&changed);
        assert!(faults.is_empty(), "{faults:?}");
        assert_eq!(
            (changed.items, printed.matches("name: \"s_count\"").count()),
            (items, 1),
            "{printed}"
        );
    }
}

#[test]
fn what_statements_have_made_is_there_for_those_that_follow() {
    let batch = message(Signal::Metrics, METRICS);
    let group = |context, statement: &str| {
        Statements::compile(
            Signal::Metrics,
            Some(context),
            &texts(&[statement]),
            &[],
            ErrorMode::Ignore,
        )
        .unwrap()
    };
    let groups = [
        group(
            Context::Metric,
            r#"extract_count_metric(true) where name == "h""#,
        ),
        group(
            Context::DataPoint,
            r#"set(attributes["old"], value_int) where metric.name == "h_count""#,
        ),
        group(
            Context::DataPoint,
            r#"set(attributes["new"], Concat([attributes["old"], "x"], ""))"#,
        ),
        group(
            Context::Metric,
            r#"copy_metric(name="last") where name == "h_count""#,
        ),
    ];
    let changed = transform(&batch, &groups, &mut |text, _, fault| {
        panic!("{text}: {fault}")
    })
    .unwrap();
    let printed = print_otlp(&changed);
    assert_eq!(
        (changed.items, printed.matches("\"3x\"").count()),
        (6, 2),
        "{printed}"
    );

    let batch = message(Signal::Traces, &span(r#""events":[{"name":"e"}],"#));
    let group = |context, statement: &str| {
        Statements::compile(
            Signal::Traces,
            Some(context),
            &texts(&[statement]),
            &[],
            ErrorMode::Ignore,
        )
        .unwrap()
    };
    let groups = [
        group(Context::Span, "set(events, events)"),
        group(Context::SpanEvent, "set(name, \"renamed\")"),
    ];
    let changed = transform(&batch, &groups, &mut |text, _, fault| {
        panic!("{text}: {fault}")
    })
    .unwrap();
    assert!(print_otlp(&changed).contains("renamed"));
}

#[test]
fn copies_of_copies_have_an_end() {
    let batch = message(
        Signal::Metrics,
        r#"{"name":"g","gauge":{"dataPoints":[{"asInt":"2"}]}}"#,
    );
    let (changed, faults) = execute(&batch, Context::Metric, &["copy_metric()"]);
    assert_eq!(changed.items, 10_001);
    assert!(faults[0].contains("10,000 metrics"), "{faults:?}");
}

#[test]
fn log_records_get_what_their_bodies_say() {
    let records = r#"{"body":{"stringValue":"{\"level\":\"warn\",\"n\":{\"k\":1}}"},"severityNumber":5},{"body":{"stringValue":"plain"}}"#;
    let batch = message(Signal::Logs, records);
    let statements = [
        r#"merge_maps(cache, ParseJSON(body), "upsert") where IsMatch(body, "^\\{")"#,
        r#"set(attributes["level"], cache["level"])"#,
        r#"set(attributes["k"], cache["n"]["k"])"#,
        r#"set(severity_number, SEVERITY_NUMBER_WARN) where attributes["level"] == "warn""#,
    ];
    let (changed, faults) = execute(&batch, Context::Log, &statements);
    let printed = print_otlp(&changed);
    assert!(faults.is_empty(), "{faults:?}");
    assert_eq!(
        printed.matches("\"warn\"").count(),
        1,
        "the cache belongs to one record: {printed}"
    );
    assert!(
        printed.contains("severity_number: WARN") && printed.contains("double_value: 1"),
        "{printed}"
    );
}

#[test]
fn an_empty_message_stays_one() {
    for signal in Signal::ALL {
        let batch = otlp_from_json(signal, b"{}", 100).expect("valid");
        for context in Context::of(signal) {
            assert_eq!(
                execute(&batch, *context, &["set(resource.schema_url, \"x\")"])
                    .0
                    .items,
                0
            );
        }
    }
}

#[test]
fn histograms_with_the_same_buckets_are_added_up() {
    let check = |kind: &str, points: &[&str], expected: &[&str]| {
        let metric = |points: &[&str], attributes: &str| {
            let points: Vec<String> = points
                .iter()
                .map(|point| format!("{{{attributes}{point}}}"))
                .collect();
            message(
                Signal::Metrics,
                &format!(
                    r#"{{"name":"h","{kind}":{{"dataPoints":[{}]}}}}"#,
                    points.join(",")
                ),
            )
        };
        let batch = metric(
            points,
            r#""attributes":[{"key":"user","value":{"intValue":1}}],"#,
        );
        let (joined, faults) = execute(
            &batch,
            Context::Metric,
            &[r#"aggregate_on_attributes("sum", [])"#],
        );
        let json = |batch| {
            serde_json::from_str::<serde_json::Value>(&alloy_otlp_core::otlp_to_json(batch))
                .unwrap()
        };
        let expected = metric(expected, "");
        assert_eq!((json(&joined), faults), (json(&expected), Vec::new()));
    };
    let other_bounds = r#""count":1,"bucketCounts":[1,0],"explicitBounds":[2]"#;
    check(
        "histogram",
        &[
            r#""count":3,"sum":6,"min":1,"bucketCounts":[1,2],"explicitBounds":[1]"#,
            other_bounds,
            r#""count":4,"sum":1,"min":0.5,"bucketCounts":[4,0],"explicitBounds":[1],"exemplars":[{"asInt":1}]"#,
        ],
        &[
            r#""count":7,"sum":7,"min":0.5,"bucketCounts":[5,2],"explicitBounds":[1],"exemplars":[{"asInt":1}]"#,
            other_bounds,
        ],
    );
    check(
        "exponentialHistogram",
        &[
            r#""count":4,"scale":2,"zeroCount":1,"positive":{"offset":1,"bucketCounts":[1,2]}"#,
            r#""count":9,"scale":2,"zeroCount":2,"positive":{"offset":-1,"bucketCounts":[3,0,4]}"#,
        ],
        &[
            r#""count":13,"scale":2,"zeroCount":3,"positive":{"offset":-1,"bucketCounts":[3,0,5,2]}"#,
        ],
    );
}
