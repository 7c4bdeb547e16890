//! Relabeling rules, and the labels that they may read or change.

use alloy_go_compat::regex::anchored_go_regex;

use crate::field::Kind::{List, Number, Text, TextOrEmpty};
use crate::field::{Field, block_of, same};
use crate::output::{Block, Expression};
use crate::section::Section;
use crate::value::Value;
use crate::yaml::Place;

const RULE: &[Field] = &[
    same("action", Text),
    same("source_labels", List(&Text)),
    same("separator", TextOrEmpty),
    same("regex", TextOrEmpty),
    same("modulus", Number),
    same("target_label", Text),
    same("replacement", TextOrEmpty),
];

/// A list such as `relabel_configs`.
pub(crate) struct Rules<'a>(Vec<Value<'a>>);

impl<'a> Rules<'a> {
    pub(crate) fn take(section: &mut Section<'a>, key: &'static str) -> Self {
        Rules(section.items(key))
    }

    pub(crate) fn of(list: Value<'a>) -> Self {
        Rules(list.items())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns one block with this name for each rule.
    pub(crate) fn blocks(&self, name: &'static str) -> Vec<Block> {
        let block = |rule: &Value<'_>| block_of(name, *rule, RULE);
        self.0.iter().map(block).collect()
    }

    /// Returns true if the result of a rule may depend on the label.
    pub(crate) fn may_read(&self, label: &str) -> bool {
        self.0.iter().any(|&rule| {
            let is_label = |name: Value<'_>| name.has_variables() || name.text() == Some(label);
            let is_source = rule
                .section()
                .items("source_labels")
                .into_iter()
                .any(is_label);
            is_source
                || match action(rule).as_str() {
                    "keepequal" | "dropequal" => {
                        setting(rule, "target_label").is_some_and(is_label)
                    }
                    "labelmap" => matches(rule, label),
                    _ => false,
                }
        })
    }

    /// Returns true if a rule may set the label.
    pub(crate) fn may_set(&self, label: &str) -> bool {
        self.0.iter().any(|&rule| {
            let key = match action(rule).as_str() {
                "labelmap" => "replacement",
                _ => "target_label",
            };
            setting(rule, key).and_then(Value::text) == Some(label)
        })
    }

    /// Returns the first rule that removes the label by its name.
    pub(crate) fn remover_of(&self, label: &str) -> Option<Value<'a>> {
        let removes = |rule: &Value<'_>| match action(*rule).as_str() {
            "labeldrop" => matches(*rule, label),
            "labelkeep" => !matches(*rule, label),
            _ => false,
        };
        self.0.iter().copied().find(removes)
    }
}

/// Returns a rule that keeps or drops by the value of one label.
pub(crate) fn filter(action: &str, label: &str, regex: Expression, place: Place) -> Block {
    Block::new("rule", place)
        .with("action", Expression::text(action))
        .with("source_labels", Expression::texts(&[label]))
        .with("regex", regex)
}

/// Returns a text as a `replacement` that inserts no groups.
pub(crate) fn escape_replacement(text: &str) -> String {
    text.replace('$', "$$")
}

fn setting<'a>(rule: Value<'a>, key: &'static str) -> Option<Value<'a>> {
    rule.section().take_with_null(key)
}

fn action(rule: Value<'_>) -> String {
    let action = setting(rule, "action").and_then(Value::text);
    action.unwrap_or("replace").to_ascii_lowercase()
}

/// Returns true if the rule's `regex` matches the text. The check of the result reports an invalid one.
fn matches(rule: Value<'_>, text: &str) -> bool {
    let regex = setting(rule, "regex").and_then(Value::text).unwrap_or(".*");
    anchored_go_regex(regex).is_ok_and(|regex| regex.is_match(text))
}
