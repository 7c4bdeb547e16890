//! Statements that are refused, with the place and the reason.

use proptest::prelude::*;

use super::texts;
use crate::{Conditions, Context, ErrorMode, Statements};
use alloy_formats::telemetry::Signal;

fn refused(context: Option<Context>, statement: &str) -> String {
    let all = Statements::compile(
        Signal::Traces,
        context,
        &texts(&[statement]),
        &[],
        ErrorMode::Ignore,
    );
    match all {
        Ok(group) => format!("it is valid in {}", group.context().name()),
        Err(refused) => refused
            .iter()
            .map(|refused| refused.problem.to_string())
            .collect::<Vec<_>>()
            .join("; "),
    }
}

#[test]
fn errors_say_where_and_what() {
    for (statement, expected) in [
        (
            "",
            "column 1: expected a function, such as set(...), got the end",
        ),
        (
            "name",
            "column 1: a statement begins with a function, such as set(...)",
        ),
        (
            "IsMatch(name, \"a\")",
            "column 1: IsMatch only returns a value; a statement begins with a function that changes data",
        ),
        (
            "set(name, \"a\"",
            "column 14: expected `,` or `)`, got the end",
        ),
        (
            "set(name, 'a')",
            "column 11: unexpected character '\\'': strings stand in double quotes",
        ),
        (
            "set(name, \"\\d\")",
            "column 12: a string has no escape \\d; a backslash is written as \\\\",
        ),
        (
            "set(name, \"a\") if true",
            "column 16: expected `where` or the end of the statement, got `if`",
        ),
        (
            "set(name, \"a\") where name = \"b\"",
            "column 27: `=` compares nothing; write `==`",
        ),
        (
            "set(name, \"a\") where name",
            "column 26: expected a comparison, such as `== true`, got the end",
        ),
        (
            "set(nme, \"a\")",
            "column 5: span has no field nme; it has attributes, name, kind, ",
        ),
        (
            "set(status, 1)",
            "column 5: span has no field status; near it is status.code",
        ),
        (
            "sett(name, \"a\")",
            "column 1: unknown function sett; did you mean set?",
        ),
        (
            "set(name)",
            "column 1: the arguments are set(target, value)",
        ),
        (
            "set(name, 1, 2)",
            "column 14: the arguments are set(target, value)",
        ),
        ("set(\"a\", name)", "column 5: target must be a path"),
        (
            "set(name, set(name, 1))",
            "column 11: set changes data and returns no value",
        ),
        (
            "set(name, METRIC_DATA_TYPE_SUM)",
            "column 11: METRIC_DATA_TYPE_SUM exists in the context metric, not in span",
        ),
        (
            "set(name, SHA256)",
            "column 11: SHA256 is a function; write SHA256(...)",
        ),
        (
            "set(metric.name, \"a\")",
            "column 5: metric cannot be reached from the context span",
        ),
        ("set(name[\"a\"], 1)", "column 5: name has no keys"),
        (
            "replace_pattern(name, \"(\", \"\")",
            "column 23: \"(\" is not a regular expression: ",
        ),
        (
            "limit(attributes, 1, [\"a\", \"b\"])",
            "column 1: limit: the limit 1 is below the number of priority keys, 2",
        ),
        (
            "set(name, ParseXML(name))",
            "column 11: the function ParseXML is known to the OpenTelemetry Collector but not supported here",
        ),
        (
            "convert_sum_to_gauge()",
            "column 1: convert_sum_to_gauge needs the context metric",
        ),
        (
            "set(attributes[\"a\"], (x) => x)",
            "column 26: lambda expressions are not supported",
        ),
        (
            "set(name, Time(\"1\", \"%Q\"))",
            "column 11: Time: the time format has no %Q",
        ),
        (
            "set(attributes[\"a\"], ExtractPatterns(name, \"a(b)\"))",
            "column 22: ExtractPatterns: the pattern has no group with a name",
        ),
        (
            "set(name, 99999999999999999999)",
            "column 11: the number does not fit into 64 bits",
        ),
    ] {
        let got = refused(Some(Context::Span), statement);
        assert!(
            got.starts_with(expected),
            "{statement}\n got: {got}\nwant: {expected}"
        );
    }
    let deep = format!("set(name, {}1{})", "(".repeat(100), ")".repeat(100));
    assert!(refused(Some(Context::Span), &deep).contains("64 levels"));
    let long = format!("set(attributes[\"a\"], 1{})", "+1".repeat(30_000));
    assert!(refused(Some(Context::Span), &long).contains("256 calculations"));
    assert!(
        refused(
            Some(Context::Span),
            &format!("set(name, \"{}\")", "a".repeat(70_000))
        )
        .contains("64 KiB")
    );
}

/// The table in the documentation is the one that users look at.
#[test]
fn the_page_lists_all_functions() {
    let page = std::fs::read_to_string(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../../../docs/ottl.md"
    ))
    .unwrap();
    let table = page
        .split("## Functions")
        .nth(1)
        .and_then(|rest| rest.split("\n## ").next())
        .unwrap();
    let listed = |column: usize| {
        let cells = table
            .lines()
            .filter_map(|line| line.strip_prefix("| ")?.split('|').nth(column));
        let names = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2).map(str::to_owned));
        names.collect::<std::collections::BTreeSet<String>>()
    };
    let all = |names: &mut dyn Iterator<Item = &str>| names.map(str::to_owned).collect();
    assert_eq!(
        listed(1),
        all(&mut crate::functions::all().map(|function| function.name))
    );
    assert_eq!(listed(2), all(&mut crate::compile::MISSING.into_iter()));
}

#[test]
fn the_context_is_found_by_what_a_statement_names() {
    for (statement, expected) in [
        ("set(span.name, \"a\")", "it is valid in span"),
        (
            "set(resource.attributes[\"a\"], 1)",
            "it is valid in resource",
        ),
        (
            "set(span.name, \"a\") where spanevent.name == \"b\"",
            "it is valid in spanevent",
        ),
        (
            "set(resource.attributes[\"a\"], 1) where IsRootSpan()",
            "it is valid in span",
        ),
        (
            "set(name, \"a\")",
            "column 1: the paths name no context; begin them with one of resource, scope, span, spanevent",
        ),
        (
            "set(log.body, \"a\")",
            "column 1: traces have no log; they have resource, scope, span, spanevent",
        ),
        (
            "set(span.name, name)",
            "column 16: without a context, a path begins with one of span, scope, resource",
        ),
    ] {
        assert_eq!(refused(None, statement), expected, "{statement}");
    }
    let conditions = texts(&[
        "span.name == \"a\"",
        "resource.attributes[\"a\"] == 1",
        "span.kind == 1",
    ]);
    let groups = Conditions::compile(Signal::Traces, None, &conditions, ErrorMode::Ignore).unwrap();
    assert_eq!(groups.len(), 2, "each condition has its context");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    /// Whatever is written, the answer is a program or an error inside of the text.
    #[test]
    fn every_text_is_compiled_or_refused(
        parts in prop::collection::vec(
            prop::sample::select(vec![
                "set", "(", ")", "attributes", "[", "]", "\"a\"", ",", " ", "where", "name", "==", "nil", "not ",
                "and ", "{", "}", ":", "1", ".5", "0x0", "-", "Concat", "resource", ".", "IsMatch", "\\", "é", "\"",
            ]),
            0..24,
        )
    ) {
        let text = parts.concat();
        for context in [None, Some(Context::Span)] {
            let all = Statements::compile(Signal::Traces, context, std::slice::from_ref(&text), &[], ErrorMode::Ignore);
            if let Err(refused) = all {
                prop_assert!(refused.iter().all(|refused| refused.problem.at <= text.len()), "{text}: {refused:?}");
            }
        }
    }
}
