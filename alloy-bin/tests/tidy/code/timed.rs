//! Each component and each stage of `loki.process` has a row in `benches/features.py`, or a note
//! that says why it is not timed there.

use regex::Regex;
use tidy::root;

use super::text::rust_files;
use super::{component_files, report};

const ROWS: &str = "benches/feature";
const STAGES: &str = "alloy-bin/crates/components/loki-process/src/process/blocks.rs";

#[test]
fn each_component_and_stage_has_a_row_in_the_benchmark() {
    let files = rust_files();
    let mut subjects = component_files(&files);
    let blocks = files.iter().find(|file| file.path == STAGES);
    let blocks = blocks.expect("a file lists the stages");
    let stages = stages(&blocks.code);
    assert!(stages.len() > 20, "{STAGES} has only the stages {stages:?}");
    subjects.extend(stages.into_iter().map(|stage| (blocks, stage)));

    let mut rows = Vec::new();
    for entry in std::fs::read_dir(root().join(ROWS)).expect("readable") {
        let path = entry.expect("readable").path();
        if path.extension().is_some_and(|extension| extension == "py") {
            rows.extend(row_names(&std::fs::read_to_string(path).expect("readable")));
        }
    }
    let mut findings = Vec::new();
    for (file, name) in subjects.iter().filter(|(_, name)| !rows.contains(name)) {
        let what = format!("`{name}` has no row in {ROWS}; add one, or a reason in notes.py");
        findings.push(file.finding(1, &what));
    }
    report(&findings);
}

#[test]
fn only_the_first_argument_of_a_call_in_the_list_names_a_row() {
    let check = |text: &str, expected: &[&str]| assert_eq!(row_names(text), expected, "{text}");
    check("\nROWS = [\n    Row(\"a.b\", \"c.d\"),\n]", &["a.b"]);
    check("\nNOTES = [\n    Note(\n        \"a\",\n    ),\n]", &["a"]);
    check("\nROWS = [\n    stage(\"a.b/long\", \"\"),\n]", &["a.b"]);
    check("\nROWS = [\n    # Row(\"a.b\", \"\"),\n]", &[]);
    check("\nROWS = [\n    Row(\n        follow(\"a.b\"),\n]", &[]);
    check("def plain():\n    follow(\"a.b\")\nROWS = [\n]", &[]);
}

/// Returns the names in the list of the supported stages.
fn stages(code: &str) -> Vec<String> {
    let (_, list) = code.split_once("const NAMES").unwrap_or_default();
    let (list, _) = list.split_once("];").unwrap_or_default();
    let names = list.split('"').skip(1).step_by(2);
    names.map(str::to_owned).collect()
}

/// Returns the subjects in the list `ROWS` or `NOTES` of a file, in the layout of `ruff format`.
fn row_names(text: &str) -> Vec<String> {
    let (_, list) = text
        .split_once("\nROWS = [")
        .or_else(|| text.split_once("\nNOTES = ["))
        .unwrap_or_default();
    let call = Regex::new(r#"(?m)^    [\w.]+\(\s*"([\w.]+)["/]"#).expect("valid");
    let calls = call.captures_iter(list);
    calls.map(|call| call[1].to_owned()).collect()
}
