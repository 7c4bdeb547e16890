//! Decisions and what they leave in the data. `alloy-bin/tests/system/collector.py` compares them with those of a
//! Collector.

use super::*;
use alloy_config::Decode;
use alloy_testing::otlp::{attributes, decode, message, span};

struct Traces(ProcessorProbabilisticSampler);

impl Decode for Traces {
    fn decode(body: &mut Body<'_>) -> Self {
        Traces(ProcessorProbabilisticSampler::decode(
            body,
            &[Signal::Traces, Signal::Logs],
        ))
    }
}

fn sampler(text: &str) -> ProcessorProbabilisticSampler {
    decode::<Traces>(&text.replace("; ", "\n"))
        .unwrap_or_else(|error| panic!("{error}"))
        .0
}

/// Returns the trace state of the span with this ID after the sampler, or `None` if it is dropped.
fn sampled(
    sampler: &ProcessorProbabilisticSampler,
    id: &str,
    state: &str,
    own: &[(&str, &str)],
) -> Option<String> {
    let own = attributes(own);
    let after = sampler.process(&span(&format!(
        r#""traceId":"{id}","traceState":"{state}","attributes":{own}"#
    )));
    let mut seen = None;
    alloy_otlp_core::for_each_otlp_item(&after, |item| seen = Some(item.trace_state().to_owned()));
    seen
}

const LOW: &str = "0000000000000000ff10000000000000";
const HIGH: &str = "0000000000000000fff0000000000000";

#[test]
fn consistent_modes_compare_the_trace_id_with_the_threshold() {
    let equalizing = sampler(r#"mode = "equalizing"; sampling_percentage = 50"#);
    let check = |id, state, expected: Option<&str>| {
        assert_eq!(
            sampled(&equalizing, id, state, &[]).as_deref(),
            expected,
            "{id} {state}"
        );
    };
    check(HIGH, "", Some("ot=th:8"));
    check(LOW, "", None);
    // A lower probability stays, and a higher one is lowered.
    check(HIGH, "ot=th:c", Some("ot=th:c"));
    check(HIGH, "ot=th:4,x=1", Some("ot=th:8,x=1"));
    // The randomness of the state counts more than the trace ID.
    check(
        LOW,
        "ot=rv:f0000000000000",
        Some("ot=rv:f0000000000000;th:8"),
    );
    // This span should not be here: its threshold is above its randomness.
    check(LOW, "ot=th:8", None);
    check("", "", None);
    let proportional = sampler(r#"mode = "proportional"; sampling_percentage = 50"#);
    assert_eq!(
        sampled(&proportional, HIGH, "ot=th:8", &[]).as_deref(),
        Some("ot=th:c")
    );
}

#[test]
fn spans_that_cannot_be_judged_pass_only_if_the_sampler_fails_open() {
    let text = r#"mode = "equalizing"; sampling_percentage = 50; fail_closed = "#;
    let (open, closed) = (
        sampler(&format!("{text}false")),
        sampler(&format!("{text}true")),
    );
    for (id, state) in [(HIGH, "not valid"), (LOW, "ot=th:8"), ("", "")] {
        assert!(sampled(&open, id, state, &[]).is_some(), "{id} {state}");
        assert_eq!(sampled(&closed, id, state, &[]), None, "{id} {state}");
    }
    assert_eq!(
        sampled(&open, HIGH, "not valid", &[]).as_deref(),
        Some("not valid")
    );
}

#[test]
fn the_priority_of_a_span_counts_more_than_the_decision() {
    let (never, always) = (
        sampler("sampling_percentage = 0"),
        sampler("sampling_percentage = 100"),
    );
    assert_eq!(sampled(&never, HIGH, "", &[]), None);
    assert!(sampled(&always, HIGH, "", &[]).is_some());
    for priority in ["1", "0.5", "\"2\""] {
        assert!(
            sampled(&never, HIGH, "", &[("sampling.priority", priority)]).is_some(),
            "{priority}"
        );
    }
    for priority in ["0", "0.0", "\"0\""] {
        assert_eq!(
            sampled(&always, HIGH, "", &[("sampling.priority", priority)]),
            None,
            "{priority}"
        );
    }
    assert!(sampled(&always, HIGH, "", &[("sampling.priority", "\"x\"")]).is_some());
}

#[test]
fn log_records_are_sampled_by_trace_id_or_attribute() {
    let log = |fields: &str| {
        message(
            Signal::Logs,
            &format!(r#"{{"resourceLogs":[{{"scopeLogs":[{{"logRecords":[{{{fields}}}]}}]}}]}}"#),
        )
    };
    let of_attribute = sampler(
        r#"sampling_percentage = 100; attribute_source = "record"; from_attribute = "id"; sampling_priority = "p""#,
    );
    let check = |own: &[(&str, &str)], items| {
        let after = of_attribute.process(&log(&format!(r#""attributes":{}"#, attributes(own))));
        assert_eq!(after.items, items, "{own:?}");
        after
    };
    let after = check(&[("id", "\"7\"")], 1);
    let mut names = Vec::new();
    alloy_otlp_core::for_each_otlp_item(&after, |item| {
        names.extend(item.attributes.iter().map(|(name, _)| name.to_owned()));
    });
    assert_eq!(names, ["id", RANDOMNESS, THRESHOLD]);
    // Without the attribute there is no randomness, unless the record asks for itself.
    check(&[], 0);
    check(&[("p", "100")], 1);
    // The values of another sampler are not touched, and so there is no decision.
    check(&[("id", "\"7\""), (THRESHOLD, "\"8\"")], 0);
    assert_eq!(
        sampler("sampling_percentage = 100")
            .process(&log(&format!(r#""traceId":"{LOW}""#)))
            .items,
        1
    );
}

#[test]
fn wrong_arguments_say_what_to_do() {
    let check = |text: &str, expected: &str| {
        let error = decode::<Traces>(text).err().unwrap_or_default();
        assert!(error.contains(expected), "{text}: {error}");
    };
    check("sampling_percentage = -1", "above zero");
    check("sampling_precision = 0", "from 1 to 14");
    check(
        "attribute_source = \"body\"",
        "neither \"traceID\" nor \"record\"",
    );
    check("mode = \"tail\"", "expected one of");
}
