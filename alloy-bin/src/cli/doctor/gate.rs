//! The conditions for which `alloy doctor --wait` waits.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Context;
use serde_json::Value;

use super::super::cluster::{items, text};

/// The title of the entry for members with different configurations.
pub(super) const DIFFERENCE: &str = "Configurations differ";

/// The conditions, apart from the absence of problems.
pub(super) struct Gate {
    /// The SHA-256 of each expected file, by its name. Empty if any configuration will do.
    files: BTreeMap<String, String>,
}

impl Gate {
    /// Reads the expected configuration: a file or a folder.
    pub(super) fn new(expected: Option<&Path>) -> anyhow::Result<Self> {
        let Some(path) = expected else {
            return Ok(Gate {
                files: BTreeMap::new(),
            });
        };
        let files = alloy_graph::file_hashes(path)
            .with_context(|| format!("--expect={}", path.display()))?;
        Ok(Gate { files })
    }

    /// Describes the members that have not yet read the expected configuration, or not yet decided about theirs.
    pub(super) fn awaited_configuration(&self, answer: &Value) -> Vec<String> {
        let mut awaited = Vec::new();
        let mut add = |what: &str, is_awaited: &dyn Fn(&Value) -> bool| {
            let names: Vec<&str> = members(answer)
                .filter(|(_, member)| is_awaited(member))
                .map(|(name, _)| name.as_str())
                .collect();
            if !names.is_empty() {
                awaited.push(format!("{what} on {}", names.join(", ")));
            }
        };
        add("the expected configuration", &|member| {
            !self.has_read(member)
        });
        add("the end of the rollout", &|member| {
            member["is_loading"] == true
        });
        add(
            "the comparison with the time before the reload",
            &|member| member["is_comparing"] == true && member["has_refused"] != true,
        );
        if members(answer).next().is_none() {
            awaited.push("an agent of a version that reports its progress".to_owned());
        }
        awaited
    }

    /// True if a member has refused the expected configuration, so that waiting is of no use.
    pub(super) fn is_refused(&self, answer: &Value) -> bool {
        members(answer).any(|(_, member)| member["has_refused"] == true && self.has_read(member))
    }

    /// True if the member has read one of the expected files, and no other text under the name of one.
    fn has_read(&self, member: &Value) -> bool {
        let (mut same, mut other) = (BTreeSet::new(), BTreeSet::new());
        for file in items(member, "files") {
            let (name, hash) = (file[0].as_str().unwrap_or_default(), &file[1]);
            // The copy in a checkout may have another name, and two modules may have the same.
            if self.files.values().any(|expected| hash == expected) {
                same.insert(name);
            } else if self.files.contains_key(name) {
                other.insert(name);
            }
        }
        self.files.is_empty() || !same.is_empty() && other.is_subset(&same)
    }
}

/// Describes the components that have delivered nothing on any member since its start or its last reload.
pub(super) fn awaited_data(answer: &Value) -> Vec<String> {
    let mut sinks = BTreeMap::new();
    for (_, member) in members(answer) {
        for sink in items(member, "sinks") {
            *sinks.entry(text(sink, "component")).or_insert(true) &= sink["is_awaited"] == true;
        }
    }
    sinks.retain(|_, is_awaited| *is_awaited);
    sinks
        .keys()
        .map(|sink| format!("a delivery by {sink}"))
        .collect()
}

/// Returns true if a change has not reached all members. That is only a notice at first, but no end of a deployment.
pub(super) fn is_spreading(answer: &Value) -> bool {
    let mut problems = items(answer, "problems").iter();
    problems.any(|problem| problem["title"] == DIFFERENCE)
}

fn members(answer: &Value) -> impl Iterator<Item = (&String, &Value)> {
    answer["progress"].as_object().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_refusal_counts_only_for_the_expected_files() {
        let files = [
            ("main.alloy", "1"),
            ("module.alloy", "2"),
            ("unused.alloy", "3"),
        ];
        let gate = Gate {
            files: files
                .map(|(name, hash)| (name.to_owned(), hash.to_owned()))
                .into(),
        };
        let answer = |module: &str| {
            let files = json!([
                ["main.alloy", "1"],
                ["module.alloy", module],
                ["elsewhere.alloy", "9"]
            ]);
            json!({ "progress": { "a": { "files": files, "has_refused": true } } })
        };
        assert!(
            gate.is_refused(&answer("2")) && gate.awaited_configuration(&answer("2")).is_empty()
        );
        assert!(!gate.is_refused(&answer("old")));
        assert_eq!(
            gate.awaited_configuration(&answer("old")),
            ["the expected configuration on a"]
        );
    }

    #[test]
    fn one_member_that_delivers_is_enough() {
        let member = |logs: bool| json!({ "sinks": [{ "component": "logs", "is_awaited": logs }, { "component": "metrics", "is_awaited": true }] });
        let answer = json!({ "progress": { "a": member(true), "b": member(false) } });
        assert_eq!(awaited_data(&answer), ["a delivery by metrics"]);
    }
}
