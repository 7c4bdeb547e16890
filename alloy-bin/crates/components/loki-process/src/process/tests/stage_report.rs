//! Every stage either reports that it finds nothing, or is known to look for nothing.

use std::collections::BTreeSet;

use super::*;
use alloy_formats::telemetry::{Labels, LogEntry};
use alloy_system::{Account, Flow, Severity};

/// Stages before the one under test. They extract `level` and `at`, and succeed on all lines.
const BEFORE: &str =
    r#"stage.regex {;expression = "^(?:level=(?P<level>\\w+) )?(?:at=(?P<at>\\d+))?";}"#;
const CRI: &str = "2025-01-01T00:00:00Z stdout F a";
const DOCKER: &str = r#"{"log":"a\n","stream":"stdout","time":"2025-01-01T00:00:00Z"}"#;
const USUAL: &str = "level=info at=1700000000 hello";

/// Each stage with arguments that find something in the line, and a replacement in its arguments or in the line after
/// which they do not.
#[rustfmt::skip]
const SEARCHING: [(&str, &str, &str, [&str; 2]); 25] = [
    ("cri", "", CRI, ["stdout", "out"]),
    ("docker", "", DOCKER, ["\"log\"", "\"text\""]),
    ("drop", r#"expression = "hel+o""#, USUAL, ["hel+o", "bye"]),
    ("drop", r#"source = "level";value = "info""#, USUAL, ["\"level\"", "\"levl\""]),
    ("json", r#"expressions = {log = ""}"#, DOCKER, ["{\"log", "log"]),
    ("label_drop", r#"values = ["job"]"#, USUAL, ["job", "jbo"]),
    ("label_keep", r#"values = ["job"]"#, USUAL, ["job", "jbo"]),
    ("labels", r#"values = {job = "", l = "level"}"#, USUAL, ["\"level\"", "\"levl\""]),
    ("logfmt", r#"mapping = {l = "level"}"#, USUAL, ["\"level\"", "\"levl\""]),
    ("match", r#"selector = "{job=\"app\"}";action = "drop""#, USUAL, ["app", "api"]),
    ("match", r#"selector = "{job=\"app\"}";stage.decolorize { }"#, USUAL, ["app", "api"]),
    ("metrics", r#"metric.counter {;name = "a";source = "level";action = "inc";}"#, USUAL, ["\"level\"", "\"levl\""]),
    ("multiline", r#"firstline = "^level""#, USUAL, ["^level", "^time"]),
    ("output", r#"source = "level""#, USUAL, ["\"level\"", "\"levl\""]),
    ("pack", r#"labels = ["job"]"#, USUAL, ["job", "jbo"]),
    ("pattern", r#"pattern = "<a> at=<b>""#, USUAL, ["at=<", "to=<"]),
    ("regex", r#"expression = "(?P<a>hel+o)""#, USUAL, ["hel+o", "bye"]),
    ("replace", r#"expression = "(hel+o)";replace = "a""#, USUAL, ["hel+o", "bye"]),
    ("split_json", "", "[1]", ["[", "("]),
    ("structured_metadata", r#"values = {l = "level"}"#, USUAL, ["\"level\"", "\"levl\""]),
    ("structured_metadata", r#"regex = "^lev""#, USUAL, ["^lev", "^no"]),
    ("structured_metadata_drop", r#"values = ["trace"]"#, USUAL, ["trace", "span"]),
    ("template", r#"source = "a";template = "{{ if .level }}a{{ end }}""#, USUAL, [".level", ".levl"]),
    ("tenant", r#"source = "level""#, USUAL, ["\"level\"", "\"levl\""]),
    ("timestamp", r#"source = "at";format = "Unix""#, USUAL, ["\"at\"", "\"time\""]),
];

/// Stages that have nothing to do for usual lines, or that act on all.
const QUIET: [(&str, &str); 9] = [
    ("decolorize", ""),
    ("drop", r#"older_than = "1h""#),
    ("drop", r#"longer_than = "1KiB""#),
    ("limit", "rate = 1000;burst = 1000;drop = true"),
    ("luhn", ""),
    ("sampling", "rate = 0.5"),
    ("static_labels", r#"values = {a = "b"}"#),
    ("tenant", r#"value = "a""#),
    ("truncate", r#"rule {;limit = "1KiB";}"#),
];

/// A component with one stage after [`BEFORE`].
struct World {
    receiver: Receiver,
    account: Account,
}

impl World {
    fn new(stage: &str, inside: &str) -> Self {
        World {
            receiver: Receiver::new(settings(stage, inside)),
            account: Account::new("loki.process.a".into(), Flow::Filters),
        }
    }

    /// Sends the line so many times, and returns the details of the problems.
    async fn send(&self, line: &str, count: usize) -> String {
        let entry = LogEntry {
            timestamp_ns: now_ns(),
            line: line.to_owned().into(),
            metadata: Some(Labels::new([("trace", "1")])),
        };
        let batch = LogBatch {
            streams: vec![LogStream {
                labels: Labels::new([("job", "app")]),
                entries: vec![entry; count],
            }],
            taken_ns: now_ns(),
            ..LogBatch::default()
        };
        let accepted = self.account.scope(self.receiver.consume(&batch)).await;
        accepted.expect("nothing refuses it");
        let mut details = Vec::new();
        for problem in self.account.problems() {
            // The component has no receivers, which is listed too.
            if problem.fate.is_none() {
                assert_eq!(problem.severity, Severity::Notice, "{problem:?}");
                details.push(problem.detail);
            }
        }
        details.join("\n")
    }
}

fn settings(stage: &str, inside: &str) -> ActiveSettings {
    let text = format!("{BEFORE};stage.{stage} {{;{inside};}}").replace(';', "\n");
    ActiveSettings::new(arguments(&text).unwrap_or_else(|error| panic!("{error}")))
}

#[test]
fn every_stage_is_tested() {
    let searching = SEARCHING.iter().map(|(stage, ..)| *stage);
    let tested = searching
        .chain(QUIET.map(|(stage, _)| stage))
        .chain(["geoip"]);
    let tested: BTreeSet<String> = tested.map(|stage| format!("stage.{stage}")).collect();
    assert_eq!(tested, blocks::NAMES.map(str::to_owned).into());
}

#[tokio::test]
async fn a_stage_that_finds_nothing_is_named_and_one_that_finds_something_is_not() {
    for (stage, inside, line, [right, wrong]) in SEARCHING {
        assert_eq!(
            World::new(stage, inside).send(line, 50).await,
            "",
            "{stage}"
        );
        let world = World::new(stage, &inside.replace(right, wrong));
        let line = line.replace(right, wrong);
        assert_eq!(world.send(&line, 19).await, "", "{stage} after few lines");
        let said = world.send(&line, 1).await;
        let is_named =
            said.contains(&format!("stage.{stage}")) && said.contains(": 0 of 20 lines ");
        assert!(is_named && !said.contains(';'), "{stage}: {said}");
    }
}

#[tokio::test]
async fn an_address_that_no_database_has_is_named() {
    let world = World::new("geoip", r#"db = "a";source = "level";db_type = "city""#);
    let said = world.send(USUAL, 20).await;
    assert!(said.contains("stage.geoip: 0 of 20 lines"), "{said}");
}

#[tokio::test]
async fn guards_and_stages_for_all_lines_stay_quiet() {
    for (stage, inside) in QUIET {
        assert_eq!(
            World::new(stage, inside).send(USUAL, 50).await,
            "",
            "{stage}"
        );
    }
}

#[tokio::test]
async fn one_match_ends_the_entry_for_good_and_so_does_a_reload() {
    let rare = r#"expression = "panic""#;
    let world = World::new("drop", rare);
    assert_ne!(world.send(USUAL, 50).await, "");
    world.receiver.now.set(settings("drop", rare));
    assert_eq!(world.send(USUAL, 1).await, "");
    assert_ne!(world.send(USUAL, 50).await, "");
    assert_eq!(world.send("panic", 1).await, "");
    assert_eq!(world.send(USUAL, 5000).await, "");
}

#[tokio::test]
async fn a_stage_that_no_line_reaches_is_not_named() {
    let inside = r#"selector = "{job=\"api\"}";stage.cri { }"#;
    let said = World::new("match", inside).send(USUAL, 50).await;
    assert!(
        said.contains("stage.match") && !said.contains("stage.cri"),
        "{said}"
    );
}

#[tokio::test]
async fn lines_above_a_rate_are_named() {
    let world = World::new("limit", "rate = 0.001;burst = 10;drop = true");
    let said = world.send(USUAL, 60).await;
    assert!(
        said.contains("stage.limit has dropped 50 of 60 lines"),
        "{said}"
    );
}
