//! Reads the ruler's list of groups. Each namespace is read by itself, so an odd rule affects no other one.
//!
//! NOTE: rulers write the list with Go's YAML library. It leaves texts such as `12e4567` without quotes, and writes
//! invalid YAML for a query whose first line is indented or empty.

use std::collections::BTreeMap;

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use alloy_config::from_yaml;

/// The groups by namespace. A group that cannot be read has only its name, so it differs from each wanted one.
pub(super) type Stored = BTreeMap<String, Vec<Json>>;

/// The fields of a group. They have types, so that no text is taken for a number.
#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
struct Group {
    name: String,
    interval: Option<String>,
    evaluation_delay: Option<String>,
    query_offset: Option<String>,
    limit: Option<i64>,
    source_tenants: Vec<String>,
    align_evaluation_time_on_interval: bool,
    rules: Vec<Rule>,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
struct Rule {
    record: Option<String>,
    alert: Option<String>,
    expr: String,
    r#for: Option<String>,
    keep_firing_for: Option<String>,
    labels: Option<BTreeMap<String, String>>,
    annotations: Option<BTreeMap<String, String>>,
}

/// Returns the namespaces for which `is_ours` holds.
pub(super) fn read(text: &str, is_ours: impl Fn(&str) -> bool) -> Result<Stored, String> {
    let mut stored = Stored::new();
    for entry in entries(text) {
        let names = namespaces_of(entry)?;
        if !names.iter().any(|name| is_ours(name)) {
            continue;
        }
        match from_yaml::<BTreeMap<String, Vec<Group>>>(entry) {
            Ok(namespaces) => {
                for (name, groups) in namespaces {
                    stored.insert(name, groups.iter().map(|group| json!(group)).collect());
                }
            }
            Err(reason) => {
                let [name] = <[String; 1]>::try_from(names).map_err(|_| reason)?;
                stored.insert(name, names_of_groups(entry));
            }
        }
    }
    stored.retain(|name, _| is_ours(name));
    Ok(stored)
}

/// Splits a mapping before each line that has a key in its first column. One in braces stays whole.
fn entries(text: &str) -> Vec<&str> {
    if text.trim_start().starts_with('{') {
        return vec![text];
    }
    let (mut starts, mut at) = (Vec::new(), 0);
    for line in text.split_inclusive('\n') {
        let continues = [" ", "\t", "\r", "\n", "#", ": ", "- ", "---"];
        if !continues.iter().any(|start| line.starts_with(start)) {
            starts.push(at);
        }
        at += line.len();
    }
    starts.push(text.len());
    let ranges = starts.windows(2);
    ranges.map(|range| &text[range[0]..range[1]]).collect()
}

/// Returns the keys of an entry. Unless it is in braces, it has one key, and only its first line is read.
fn namespaces_of(entry: &str) -> Result<Vec<String>, String> {
    let keys = match entry.trim_start().starts_with('{') {
        true => entry,
        false => entry.lines().next().unwrap_or_default(),
    };
    // A key of more than 128 characters has a line of its own, and is folded at spaces. None of ours has a space.
    if let Some(long) = keys.strip_prefix("? ") {
        return Ok(from_yaml(long).into_iter().collect());
    }
    match from_yaml::<BTreeMap<String, IgnoredAny>>(keys) {
        Ok(namespaces) => Ok(namespaces.into_keys().collect()),
        Err(reason) => Err(format!("expected groups by namespace: {reason}")),
    }
}

/// Returns the groups of a namespace that is no valid YAML. The name is the first field of each.
fn names_of_groups(entry: &str) -> Vec<Json> {
    let (mut groups, mut column) = (Vec::new(), None);
    for line in entry.lines().skip(1) {
        let item = line.trim_start_matches([' ', ':']);
        let indentation = line.len() - item.len();
        if item.starts_with("- ") && *column.get_or_insert(indentation) == indentation {
            let group = from_yaml::<Group>(&item[2..]);
            groups.extend(group.map(|group| json!({ "name": group.name })));
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::super::groups::comparable;
    use super::*;

    const VALID: &str = "    - name: a\n      interval: 1m\n      rules:\n        - alert: Down\n          expr: |-\n            up\n            == 0\n          labels:\n            commit: 12e4567\n";
    const INVALID: &str = "    - name: b\n      rules:\n        - alert: Down\n          expr: |4\n              up\n            - name: no\n    - name: \"1\"\n      rules: []\n";

    fn ours(text: &str) -> Vec<(String, Vec<Json>)> {
        let stored = read(text, |name| name.starts_with("ours")).unwrap();
        let groups = |groups: Vec<Json>| groups.iter().map(comparable).collect();
        let stored = stored.into_iter();
        stored.map(|(name, all)| (name, groups(all))).collect()
    }

    fn valid(commit: &str) -> Vec<Json> {
        let rule = json!({"alert": "Down", "expr": "up\n== 0", "labels": {"commit": commit}});
        let group = json!({"name": "a", "interval": "60s", "rules": [rule]});
        vec![comparable(&group)]
    }

    #[test]
    fn values_are_texts_whatever_they_look_like() {
        for value in ["12e4567", "1e3", "0x1F", "007", "1_000", "y", "2026-01-01"] {
            let text = format!("ours:\n{}", VALID.replace("12e4567", value));
            assert_eq!(ours(&text), [("ours".to_owned(), valid(value))]);
        }
    }

    #[test]
    fn an_invalid_namespace_hides_no_other_one_and_keeps_the_names_of_its_groups() {
        let text = format!("other:\n{INVALID}ours/a:\n{INVALID}ours/b:\n{VALID}\"1\":\n{VALID}");
        let names = vec![json!({"name": "b"}), json!({"name": "1"})];
        let expected = [("ours/a", names), ("ours/b", valid("12e4567"))];
        assert_eq!(
            ours(&text),
            expected.map(|(name, all)| (name.to_owned(), all))
        );
    }

    #[test]
    fn a_long_namespace_has_a_line_of_its_own() {
        let long = |name: &str, groups: &str| {
            let lines: String = groups
                .lines()
                .map(|line| format!("{}\n", &line[2..]))
                .collect();
            format!("? {name}\n:{}", &lines[1..])
        };
        let text = long("ours/a", INVALID) + &long("ours/b", VALID) + &long("'x\n  y'", VALID);
        let stored = ours(&text);
        assert_eq!((stored.len(), stored[0].1.len()), (2, 2));
        assert_eq!(stored[1], ("ours/b".to_owned(), valid("12e4567")));
    }

    #[test]
    fn json_is_read_and_a_page_of_a_proxy_is_refused() {
        assert_eq!(ours("{}\n"), []);
        assert_eq!(ours(""), []);
        let text = r#"{"other": [], "ours": [{"name": "a"}]}"#;
        assert_eq!(
            ours(text),
            [("ours".to_owned(), vec![json!({"name": "a"})])]
        );
        assert!(read("<html>Sign in</html>", |_| true).is_err());
    }
}
