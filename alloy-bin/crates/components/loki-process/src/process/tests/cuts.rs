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
async fn arrived(lines: &[(String, bool)]) -> Vec<String> {
    let entries = Arc::new(Entries::default());
    let second = Arc::new(receiver(PARSE, vec![entries.clone() as LogsReceiver]));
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
        prop_assert_eq!(runtime.block_on(arrived(&lines)), runtime.block_on(arrived(&at_once)));
    }
}
