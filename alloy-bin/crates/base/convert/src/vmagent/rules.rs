//! The rules of vmagent that Prometheus lacks. Each becomes one or more rules of Prometheus.

use super::selector::{self, Matcher};
use crate::Format;
use crate::findings::Level;
use crate::output::{Block, Expression};
use crate::rules::{action, setting, sources};
use crate::value::Value;

/// The label that is `1` if the condition of a rule holds. All temporary labels begin with this name.
const HOLDS: &str = "__tmp_if";
/// The label with the result of a rule that has a condition.
const RESULT: &str = "__tmp_if_result";

/// Reports a rule that no rules of Prometheus can replace, and returns true for it.
pub(crate) fn is_refused(rule: Value<'_>) -> bool {
    let text_of = |key| setting(rule, key).and_then(Value::text).unwrap_or_default();
    let (action, has_condition) = (action(rule), !conditions(rule).is_empty());
    let is_vmagent = rule.context.options.format == Format::Vmagent;
    let what = match action.as_str() {
        "graphite" | "replace_all" | "labelmap_all" | "keep_if_contains" | "drop_if_contains" => {
            "this action"
        }
        "drop_if_equal" if sources(rule).len() > 2 => "this action with more than two labels",
        "replace" if is_vmagent && text_of("replacement").contains("{{") => {
            "{{label}} in a replacement"
        }
        "replace" if !text_of("target_label").contains('$') => return false,
        "keep" | "drop" | "keep_metrics" | "drop_metrics" => return false,
        _ if has_condition => "this rule with \"if\"",
        _ => return false,
    };
    let hint = "write the rule with source_labels, regex and the actions of Prometheus";
    rule.refuse(&format!("{what} cannot be converted"), hint);
    true
}

/// Returns the selectors in `if`, of which one must match.
pub(crate) fn conditions(rule: Value<'_>) -> Vec<Value<'_>> {
    match rule.section().take("if") {
        Some(list) if list.is_list() => list.items(),
        other => other.into_iter().collect(),
    }
}

/// Returns the rules that do what `rule` does. `block` has its arguments as they are written.
pub(crate) fn translate(rule: Value<'_>, mut block: Block) -> Vec<Block> {
    let mut action = action(rule);
    if let "keep_if_equal" | "drop_if_equal" = action.as_str() {
        return comparisons(rule, &block, &action.replace("_if_", ""));
    }
    if let "keep_metrics" | "drop_metrics" = action.as_str() {
        action.truncate("keep".len());
        block.set("action", Expression::text(&action));
        if block.argument("regex").is_some() || conditions(rule).is_empty() {
            block.set("source_labels", Expression::texts(&["__name__"]));
        }
    }
    let mut alternatives = Vec::new();
    for condition in conditions(rule) {
        match condition.text().and_then(selector::parse) {
            Some(parsed) => alternatives.extend(parsed),
            None => condition.expected("a series selector such as {job=\"a\"}"),
        }
    }
    if alternatives.is_empty() {
        return vec![block];
    }
    with_condition(rule, block, &action, &alternatives)
}

fn comparisons(rule: Value<'_>, block: &Block, action: &str) -> Vec<Block> {
    let labels = sources(rule);
    let [first, others @ ..] = &labels[..] else {
        rule.report(Level::Fatal, "this action needs source_labels", "");
        return Vec::new();
    };
    if others.is_empty() {
        rule.report(Level::Fatal, "this action needs two source_labels", "");
    }
    let compare =
        |other: &&str| test(block, action, &[first]).with("target_label", Expression::text(other));
    others.iter().map(compare).collect()
}

fn with_condition(
    rule: Value<'_>,
    mut block: Block,
    action: &str,
    alternatives: &[Vec<Matcher>],
) -> Vec<Block> {
    let text = |text: &str| rule.string_of(text).unwrap_or(Expression::text(""));
    let has_test = block
        .argument("source_labels")
        .or(block.argument("regex"))
        .is_some();
    if let ([only], false, "keep" | "drop") = (alternatives, has_test, action)
        && let [matcher] = &only[..]
    {
        let keeps = (action == "keep") == matcher.must_match;
        let filter = test(
            &block,
            if keeps { "keep" } else { "drop" },
            &[&matcher.label],
        );
        return vec![filter.with("regex", text(&matcher.regex))];
    }
    let empty = block.sibling();
    let when = |action, labels: &[&str], regex: &str| {
        test(&empty, action, labels).with("regex", text(regex))
    };
    let mark = |labels: &[&str], regex: &str, target: &str| {
        let marker = when("replace", labels, regex).with("target_label", text(target));
        marker.with("replacement", text("1"))
    };
    let mut blocks = Vec::new();
    for matchers in alternatives {
        let (mut marks, mut wanted) = (Vec::new(), Vec::new());
        for matcher in matchers {
            let name = format!("{HOLDS}_{}", blocks.len());
            blocks.push(mark(&[&matcher.label], &matcher.regex, &name));
            marks.push(name);
            wanted.push(if matcher.must_match { "1" } else { "" });
        }
        let marks: Vec<&str> = marks.iter().map(String::as_str).collect();
        blocks.push(mark(&marks, &wanted.join(";"), HOLDS));
    }
    blocks[0] = blocks[0]
        .clone()
        .explained("The rules up to labeldrop stand for one rule of vmagent with `if`.");
    match action {
        "keep" | "drop" if !has_test => blocks.push(when(action, &[HOLDS], "1")),
        "keep" => blocks.extend([when(action, &[HOLDS], "1"), block]),
        _ => {
            // The sign tells an empty result from an expression that does not match.
            let replacement = setting(rule, "replacement").and_then(Value::text);
            let mut last = when(action, &[HOLDS, RESULT], "1;=(.*)");
            if let Some(target) = block.argument("target_label") {
                last.set("target_label", target.clone());
            }
            block.set("action", text("replace"));
            block.set("target_label", text(RESULT));
            block.set(
                "replacement",
                text(&format!("={}", replacement.unwrap_or("$1"))),
            );
            blocks.extend([block, last]);
        }
    }
    let cleanup = empty.sibling().with("action", text("labeldrop"));
    blocks.push(cleanup.with("regex", text(&format!("{HOLDS}.*"))));
    blocks
}

/// Returns a rule that reads these labels, with the name and the place of another one.
fn test(other: &Block, action: &str, labels: &[&str]) -> Block {
    let block = other.sibling().with("action", Expression::text(action));
    block.with("source_labels", Expression::texts(labels))
}
