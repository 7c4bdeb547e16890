//! The agent's crates are no API, so they hide no items, and keep nothing for the programs of a release.

use super::report;
use super::text::{File, lines_with, rust_files};

/// The names of modules that say who may use an item instead of its subject.
const NO_SUBJECT: [&str; 2] = ["internal", "released"];

#[test]
fn each_item_of_the_agent_is_in_the_module_of_its_subject() {
    let findings: Vec<String> = rust_files().iter().flat_map(hiding_places).collect();
    report(&findings);
}

#[test]
fn a_hiding_place_is_found() {
    let check = |path: &str, text: &str, expected: usize| {
        let file = File::new(path, text);
        assert_eq!(hiding_places(&file).len(), expected, "{path}: {text}");
    };
    let root = "alloy-bin/crates/runtime/http/src/lib.rs";
    check(root, "#[doc(hidden)]\npub fn send() {}", 1);
    check(root, "pub mod internal {}", 1);
    check(root, "mod released;", 1);
    check(root, "mod internal_labels; // mod internal", 0);
    check("alloy-bin/src/lib.rs", "mod released;", 1);
    check(
        "alloy-wal/src/lib.rs",
        "#[doc(hidden)]\npub fn send() {}",
        0,
    );
}

fn hiding_places(file: &File) -> Vec<String> {
    let mut findings = Vec::new();
    if !file.path.starts_with("alloy-bin/") {
        return findings;
    }
    for line in lines_with(&file.code, "doc(hidden)") {
        findings.push(file.finding(line, "hides an item; make it private, or document it"));
    }
    for name in NO_SUBJECT {
        for line in lines_with(&file.code, &format!("mod {name}")) {
            let what = format!("has a module `{name}`; put each item into that of its subject");
            findings.push(file.finding(line, &what));
        }
    }
    findings
}
