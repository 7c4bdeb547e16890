//! Spans of Zipkin's clients, and of OpenTelemetry's exporters for Zipkin.

use super::*;
use alloy_otlp_core::{check_otlp, otlp_from_json, print_otlp};

#[track_caller]
fn check(text: &str, reads_tags: bool, expected: &str) {
    let seen = zipkin_json_to_otlp(text.as_bytes(), reads_tags, 1 << 20).expect("valid");
    let expected = otlp_from_json(Signal::Traces, expected.as_bytes(), 1 << 20).expect("valid");
    assert_eq!(print_otlp(&seen), print_otlp(&expected));
    assert_eq!(
        check_otlp(Signal::Traces, seen.body).expect("sound").items,
        expected.items
    );
}

fn text(name: &str, value: &str) -> String {
    format!(r#"{{"key":"{name}","value":{{"stringValue":"{value}"}}}}"#)
}

#[test]
fn a_span_keeps_everything() {
    let span = r#"[{"traceId":"1f","id":"2","parentId":"3","name":"get /","kind":"CLIENT","timestamp":5,"duration":7,
        "localEndpoint":{"serviceName":"shop","ipv4":"10.0.0.1"},
        "remoteEndpoint":{"serviceName":"db","ipv6":"fd00::1","port":5432},
        "annotations":[{"timestamp":6,"value":"sent"}],
        "tags":{"error":"timeout","host.name":"n1","otel.scope.name":"lib","size":"12","net.peer.port":"1"},"debug":true}]"#;
    let attributes = [
        text("net.host.ip", "10.0.0.1"),
        text("peer.service", "db"),
        text("net.peer.ip", "fd00::1"),
        r#"{"key":"net.peer.port","value":{"intValue":5432}}"#.to_owned(),
        text("error", "timeout"),
        text("size", "12"),
    ];
    let expected = format!(
        r#"{{"resourceSpans":[{{"resource":{{"attributes":[{},{}]}},"scopeSpans":[{{"scope":{{"name":"lib"}},"spans":[{{
            "traceId":"0000000000000000000000000000001f","spanId":"0000000000000002","parentSpanId":"0000000000000003",
            "name":"get /","kind":3,"startTimeUnixNano":"5000","endTimeUnixNano":"12000","status":{{"code":2}},
            "attributes":[{}],"events":[{{"timeUnixNano":"6000","name":"sent"}}]}}]}}]}}]}}"#,
        text("host.name", "n1"),
        text("service.name", "shop"),
        attributes.join(",")
    );
    check(span, false, &expected);
}

#[test]
fn what_opentelemetry_puts_into_tags_comes_back() {
    let span = r#"[{"traceId":"1","id":"2","timestamp":1,
        "annotations":[{"timestamp":1,"value":"retry|{\"n\":2,\"why\":\"a|b\"}|1"},{"timestamp":1,"value":"a|b|c"}],
        "tags":{"span.kind":"internal","w3c.tracestate":"x=1","otel.status_code":"Error","otel.status_description":"no",
            "otlp.link.0":"0000000000000000000000000000000a|000000000000000b|y=2|{\"k\":true}|3"}}]"#;
    let expected = r#"{"resourceSpans":[{"resource":{},"scopeSpans":[{"scope":{},"spans":[{
        "traceId":"00000000000000000000000000000001","spanId":"0000000000000002","traceState":"x=1","kind":1,
        "startTimeUnixNano":"1000","endTimeUnixNano":"1000","status":{"message":"no","code":2},
        "links":[{"traceId":"0000000000000000000000000000000a","spanId":"000000000000000b","traceState":"y=2",
            "attributes":[{"key":"k","value":{"boolValue":true}}],"droppedAttributesCount":3}],
        "events":[{"timeUnixNano":"1000","name":"retry","attributes":[{"key":"n","value":{"intValue":2}},
            {"key":"why","value":{"stringValue":"a|b"}}],"droppedAttributesCount":1},
            {"timeUnixNano":"1000","name":"a|b|c"}]}]}]}]}"#;
    check(span, false, expected);
}

#[test]
fn tags_are_read_if_that_is_wanted() {
    let cases = [
        ("12", r#"{"intValue":12}"#),
        ("-1.50", r#"{"doubleValue":-1.5}"#),
        ("true", r#"{"boolValue":true}"#),
        ("1.", r#"{"stringValue":"1."}"#),
        (
            "99999999999999999999",
            r#"{"stringValue":"99999999999999999999"}"#,
        ),
        ("", r#"{"stringValue":""}"#),
    ];
    for (tag, value) in cases {
        let span = format!(r#"[{{"traceId":"1","id":"2","timestamp":1,"tags":{{"k":"{tag}"}}}}]"#);
        let expected = format!(
            r#"{{"resourceSpans":[{{"resource":{{}},"scopeSpans":[{{"scope":{{}},"spans":[{{
                "traceId":"00000000000000000000000000000001","spanId":"0000000000000002","startTimeUnixNano":"1000",
                "endTimeUnixNano":"1000","attributes":[{{"key":"k","value":{value}}}]}}]}}]}}]}}"#
        );
        check(&span, true, &expected);
    }
}

#[test]
fn protobuf_says_the_same_as_json() {
    let mut list = Vec::new();
    put_message(&mut list, delimited(1), 100, |out| {
        put_bytes(out, delimited(1), &[0, 0, 0, 0, 0, 0, 0, 31]);
        put_bytes(out, delimited(3), &[0, 0, 0, 0, 0, 0, 0, 2]);
        put_integer(out, varint(4), 2);
        put_text(out, delimited(5), "work");
        out.push(fixed64(6));
        out.extend(5_u64.to_le_bytes());
        put_integer(out, varint(7), 7);
        put_message(out, delimited(8), 20, |out| {
            put_text(out, delimited(1), "shop");
            put_bytes(out, delimited(2), &[10, 0, 0, 1]);
            put_integer(out, varint(4), 80);
        });
        put_message(out, delimited(10), 20, |out| {
            out.push(fixed64(1));
            out.extend(6_u64.to_le_bytes());
            put_text(out, delimited(2), "sent");
        });
        put_message(out, delimited(11), 20, |out| {
            put_text(out, delimited(1), "k");
            put_text(out, delimited(2), "v");
        });
    });
    let json = r#"[{"traceId":"000000000000001f","id":"2","kind":"SERVER","name":"work","timestamp":5,"duration":7,
        "localEndpoint":{"serviceName":"shop","ipv4":"10.0.0.1","port":80},"annotations":[{"timestamp":6,"value":"sent"}],
        "tags":{"k":"v"}}]"#;
    let expected = zipkin_json_to_otlp(json.as_bytes(), false, 1 << 20).expect("valid");
    assert_eq!(
        print_otlp(&zipkin_protobuf_to_otlp(&list, false, 1 << 20).expect("valid")),
        print_otlp(&expected)
    );
    assert!(matches!(
        zipkin_protobuf_to_otlp(&list[..list.len() - 1], false, 1 << 20),
        Err(ZipkinError::Protobuf(_))
    ));
}

#[test]
fn errors_say_what_is_wrong() {
    let error = |text: &str| {
        zipkin_json_to_otlp(text.as_bytes(), false, 1 << 20)
            .expect_err("not valid")
            .to_string()
    };
    assert_eq!(
        error(r#"[{"traceId":"1","id":"0","name":"x"}]"#),
        "the span \"x\" has no traceId or no id"
    );
    let wrong_id = error(r#"[{"traceId":"1g","id":"1"}]"#);
    assert!(
        wrong_id.contains("\"1g\" is not an ID of at most 32 hexadecimal digits"),
        "{wrong_id}"
    );
    assert!(error("{}").starts_with("not a list of Zipkin spans, version 2: "));
}

#[test]
fn many_short_spans_do_not_become_a_large_message() {
    // Eight bytes for a span with two short IDs.
    let protobuf = [0x0a, 6, 0x0a, 1, 1, 0x1a, 1, 1].repeat(1000);
    let json = format!("[{}]", vec![r#"{"traceId":"1","id":"1"}"#; 1000].join(","));
    let check = |bytes_max, fits| {
        for read in [
            zipkin_protobuf_to_otlp(&protobuf, false, bytes_max),
            zipkin_json_to_otlp(json.as_bytes(), false, bytes_max),
        ] {
            match read {
                Ok(batch) => assert!(fits && batch.items == 1000, "{} bytes", batch.body.len()),
                Err(error) => assert!(
                    !fits && matches!(error, ZipkinError::TooLarge(_)),
                    "{error}"
                ),
            }
        }
    };
    check(200_000, true);
    check(20_000, false);
}

#[test]
fn details_that_the_collector_takes_refuse_no_request() {
    for detail in [
        &br#""tags":{"title":"sale \ud83c"}"#[..],
        b"\"tags\":{\"city\":\"Orl\xe9ans\"}",
        br#""tags":{"user":null}"#,
        br#""remoteEndpoint":{"ipv4":"","ipv6":null}"#,
        br#""remoteEndpoint":{"ipv4":"::ffff:192.0.2.1"}"#,
        br#""annotations":[{"value":null}]"#,
    ] {
        let text = [br#"[{"traceId":"1","id":"2","#, detail, b"}]"].concat();
        let batch = super::zipkin_json_to_otlp(&text, false, 1 << 20);
        assert_eq!(
            batch.ok().map(|batch| batch.items),
            Some(1),
            "{}",
            detail.escape_ascii()
        );
    }
}
