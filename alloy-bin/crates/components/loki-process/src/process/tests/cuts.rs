//! Sources that read a stream share one queue. What arrives through it and two components does not depend on the
//! moments at which the source takes batches.

use std::time::Duration;

use proptest::prelude::*;

use super::*;
use alloy_component::log_source::{LineQueue, Release};
use alloy_formats::telemetry::Labels;

const UNWRAP: &str = "stage.cri { }\nstage.decolorize { }";
const PARSE: &str = r#"
    stage.multiline {
      firstline = "^S"
      max_lines = 4
    }
    stage.regex { expression = "^S(?P<t>[0-9]+)" }
    stage.logfmt { mapping = { level = "" } }
    stage.timestamp {
      source = "t"
      format = "Unix"
    }
    stage.labels { values = { level = "" } }
    stage.structured_metadata { values = { t = "" } }
    stage.replace {
      expression = "(secret)"
      replace    = "*"
    }
    stage.drop { expression = "noise" }
    stage.sampling { rate = 0.9 }
    stage.tenant { value = "one" }
    stage.pack {
      labels           = ["level"]
      ingest_timestamp = false
    }
"#;

/// These stages join blocks and extract values for the stage under test.
const BEFORE_ONE: &str = r#"
    stage.multiline { firstline = "^S" }
    stage.regex { expression = "^S(?P<t>[0-9]+)(?: level=(?P<level>[a-z]+))?" }
    stage.template {
      source   = "object"
      template = "{\"number\": \"{{ .t }}\", \"card\": \"4111111111111111\"}"
    }
    stage.structured_metadata { values = { t = "" } }
"#;

/// Each stage with arguments that fit the lines. `;` stands for a new line.
const STAGES: [(&str, &str); 27] = [
    ("cri", ""),
    ("decolorize", ""),
    ("docker", ""),
    ("split_json", ""),
    ("drop", r#"expression = "noise""#),
    (
        "json",
        r#"source = "object"; expressions = { level = "number" }"#,
    ),
    ("label_drop", r#"values = ["a"]"#),
    ("label_keep", r#"values = ["stream"]"#),
    ("labels", r#"values = { t = "" }"#),
    ("logfmt", r#"mapping = { level = "" }"#),
    ("luhn", r#"source = "object""#),
    (
        "match",
        r#"selector = "{a=\"b\"} |= \"at a\""; action = "drop""#,
    ),
    (
        "metrics",
        r#"metric.gauge {; name = "t"; action = "set"; }"#,
    ),
    ("multiline", r#"firstline = "^S[12]"; max_lines = 2"#),
    ("output", r#"source = "t""#),
    ("pack", r#"labels = ["t"]; ingest_timestamp = false"#),
    ("pattern", r#"pattern = "S<level> <_>""#),
    ("regex", r#"expression = "at (?P<level>.)""#),
    ("replace", r#"expression = "(secret)"; replace = "*""#),
    ("sampling", "rate = 0.5"),
    ("static_labels", r#"values = { c = "d" }"#),
    ("structured_metadata", r#"values = { level = "" }"#),
    ("structured_metadata_drop", r#"values = ["t"]"#),
    ("template", r#"source = "level"; template = "{{ .Entry }}""#),
    ("tenant", r#"source = "t""#),
    ("timestamp", r#"source = "t"; format = "Unix""#),
    ("truncate", r#"rule {; limit = "8B"; }"#),
];

/// `stage.limit` depends on the time of reading, and `stage.geoip` needs a database.
const LEFT_OUT: [&str; 2] = ["geoip", "limit"];

#[test]
fn the_property_covers_every_stage() {
    let mut names: Vec<&str> = STAGES.iter().map(|(name, _)| *name).collect();
    names.extend(LEFT_OUT);
    names.sort_unstable();
    let names: Vec<String> = names.iter().map(|name| format!("stage.{name}")).collect();
    assert_eq!(names, crate::process::blocks::NAMES);
}

/// Returns a usual pipeline, and one for each stage.
fn pipelines() -> Vec<String> {
    let mut pipelines = vec![PARSE.to_owned()];
    for (name, arguments) in STAGES {
        let arguments = arguments.replace(';', "\n");
        let after = r#"stage.labels { values = { level = "" } }"#;
        pipelines.push(format!(
            "{BEFORE_ONE}stage.{name} {{\n{arguments}\n}}\n{after}"
        ));
    }
    pipelines
}

/// A receiver that keeps each entry as text, with its labels.
#[derive(Default)]
struct Entries(Mutex<Vec<String>>);

#[async_trait]
impl Consumer<LogBatch> for Entries {
    async fn consume(&self, batch: &LogBatch) -> Result<(), ConsumeError> {
        for stream in &batch.streams {
            let text = |entry| format!("{} {entry:?}", stream.labels.as_ref());
            self.0
                .lock()
                .unwrap()
                .extend(stream.entries.iter().map(text));
        }
        Ok(())
    }
}

/// Reads the lines, and takes a batch after each one that is marked. A second passes between two batches.
async fn arrived(stages: &str, lines: &[(String, bool)]) -> Vec<String> {
    let entries = Arc::new(Entries::default());
    let second = Arc::new(receiver(stages, vec![entries.clone() as LogsReceiver]));
    let first = Arc::new(receiver(UNWRAP, vec![second as LogsReceiver]));
    let fanout = Fanout::new(vec![first as LogsReceiver]);
    let (mut queue, labels) = (LineQueue::<()>::new(7), Labels::new([("a", "b")]));
    for (time_ns, (line, ends_read)) in (1..).zip(lines) {
        queue.push(&labels, time_ns, line.clone().into());
        if *ends_read {
            if let Some(batch) = queue.take(&fanout, Release::Finished) {
                fanout.hand_on(&batch).await.unwrap();
            }
            tokio::time::advance(Duration::from_secs(1)).await;
        }
    }
    if let Some(batch) = queue.take(&fanout, Release::All) {
        fanout.hand_on(&batch).await.unwrap();
    }
    let mut entries = entries.0.lock().unwrap().clone();
    entries.sort();
    entries
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn the_same_lines_give_the_same_entries_whenever_the_source_takes_batches(
        random in prop::collection::vec(
            (
                any::<bool>(),
                prop::sample::select(&["S10 level=warn", "S20", "S", " at a", " at b", " secret", "S30 noise"]),
                any::<bool>(),
            ),
            0..30,
        ),
    ) {
        let line = |tag: &str, text: &str| format!("2024-01-01T00:00:00Z stdout {tag} {text}");
        let mut lines = vec![(line("F", "S1"), false)];
        for (has_parts, text, ends_read) in random {
            let (head, tail) = text.split_at(usize::from(has_parts));
            lines.extend(has_parts.then(|| (line("P", head), ends_read)));
            lines.push((line("F", tail), ends_read));
        }
        let at_once: Vec<_> = lines.iter().map(|(line, _)| (line.clone(), false)).collect();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        for stages in pipelines() {
            let in_batches = runtime.block_on(arrived(&stages, &lines));
            let whole = runtime.block_on(arrived(&stages, &at_once));
            prop_assert_eq!(in_batches, whole, "{}", stages);
        }
    }
}
