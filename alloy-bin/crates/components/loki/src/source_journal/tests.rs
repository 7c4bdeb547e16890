//! Tests of the component with real journal files, which `systemd-journal-remote` writes.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::time::{SystemTime, UNIX_EPOCH};

use tempfile::TempDir;
use tokio::sync::Notify;

use super::*;
use alloy_component::{ConsumeError, Consumer};

const WRITER: &str = "/lib/systemd/systemd-journal-remote";
const PATIENCE: Duration = Duration::from_secs(60);

/// A receiver that refuses each batch once and then accepts it.
#[derive(Default)]
struct Receiver {
    taken: Mutex<Vec<(i64, String, String)>>,
    has_refused: Mutex<bool>,
    changed: Notify,
}

#[async_trait]
impl Consumer<LogBatch> for Receiver {
    async fn consume(&self, batch: &LogBatch) -> Result<(), ConsumeError> {
        let has_refused = std::mem::replace(&mut *self.has_refused.lock().unwrap(), true);
        if !has_refused {
            return Err(ConsumeError::Full {
                by: "test".to_owned(),
                reason: "told so".to_owned(),
            });
        }
        *self.has_refused.lock().unwrap() = false;
        for stream in &batch.streams {
            let unit = stream.labels.get("unit").unwrap_or_default().to_owned();
            for entry in &stream.entries {
                let line = String::from_utf8(entry.line.to_vec()).unwrap();
                self.taken
                    .lock()
                    .unwrap()
                    .push((entry.timestamp_ns, unit.clone(), line));
            }
        }
        self.changed.notify_one();
        Ok(())
    }
}

impl Receiver {
    async fn wait_for(&self, count: usize) {
        let wait = async {
            while self.taken.lock().unwrap().len() < count {
                self.changed.notified().await;
            }
        };
        let is_done = tokio::time::timeout(PATIENCE, wait).await.is_ok();
        assert!(is_done, "waited in vain: {:?}", self.taken.lock().unwrap());
    }

    fn lines(&self) -> Vec<String> {
        self.taken
            .lock()
            .unwrap()
            .iter()
            .map(|(_, _, line)| line.clone())
            .collect()
    }
}

struct World {
    folder: TempDir,
    receiver: Arc<Receiver>,
    written: u64,
    begun_us: u64,
}

impl World {
    fn new() -> Self {
        assert!(Path::new(WRITER).exists(), "{WRITER} is not installed");
        let begun_us = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap()
            .as_micros() as u64
            - 60_000_000;
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join("journal")).unwrap();
        World {
            folder,
            receiver: Arc::default(),
            written: 0,
            begun_us,
        }
    }

    /// Writes entries of that unit and continues their numbers.
    fn write(&mut self, unit: &str, count: u64) {
        let file = self.folder.path().join("journal/test.journal");
        let mut text = String::new();
        for number in self.written..self.written + count {
            let time = self.begun_us + number * 1000;
            text += &format!(
                "__REALTIME_TIMESTAMP={time}\n__MONOTONIC_TIMESTAMP={}\n\
                 _BOOT_ID=0123456789abcdef0123456789abcdef\n_SYSTEMD_UNIT={unit}\nPRIORITY=3\nMESSAGE=line {number}\n\n",
                number * 1000 + 1
            );
        }
        self.written += count;
        let mut writer = Command::new(WRITER)
            .args(["--output".into(), file.into_os_string(), "-".into()])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        writer
            .stdin
            .take()
            .unwrap()
            .write_all(text.as_bytes())
            .unwrap();
        assert!(writer.wait().unwrap().success());
    }

    fn component(&self, more: &str) -> SourceJournal {
        let arguments = decode(
            &format!("path = {:?}\n{more}", self.folder.path().join("journal")),
            &self.receiver,
        );
        let base = Base {
            id: "loki.source.journal.test".into(),
            storage: self.folder.path().join("storage"),
            health: Health::default(),
            metrics: Arc::default(),
        };
        SourceJournal {
            base,
            arguments: watch::Sender::new(Arc::new(arguments.unwrap())),
        }
    }

    /// Runs the component until this number of lines has arrived.
    async fn run(&self, more: &str, count: usize) {
        let (component, stop) = (self.component(more), CancellationToken::new());
        let run = component.run(stop.clone());
        let ask = async {
            self.receiver.wait_for(count).await;
            stop.cancel();
        };
        tokio::join!(run, ask);
    }
}

fn decode(body: &str, receiver: &Arc<Receiver>) -> Result<Arguments, String> {
    use alloy_config::syntax::{Sources, ast::Statement, parse};
    use alloy_config::{Capsule, Scope, decode_block};
    let mut sources = Sources::default();
    let text = format!("loki.source.journal \"x\" {{\nforward_to = [sink]\n{body}\n}}\n");
    let id = sources.add("test.alloy", text);
    let (file, _) = parse(&sources, id);
    let Statement::Block(block) = &file.statements[0] else {
        panic!("a block")
    };
    let mut scope = Scope::default();
    let receiver: LogsReceiver = receiver.clone();
    scope.set("sink", receiver.into());
    scope.set("no_rules", Capsule::new(Arc::new(Rules::default())).into());
    decode_block(block, &scope).map_err(|errors| errors.render(&sources))
}

fn rules(text: &str) -> Rules {
    use alloy_config::syntax::{Sources, ast::Statement, parse};
    use alloy_config::{Scope, decode_block};
    struct Block(Rules);
    impl Decode for Block {
        fn decode(body: &mut Body<'_>) -> Self {
            Block(Rules::read(body, "rule"))
        }
    }
    let mut sources = Sources::default();
    let id = sources.add("test.alloy", format!("rules {{\n{text}\n}}\n"));
    let (file, _) = parse(&sources, id);
    let Statement::Block(block) = &file.statements[0] else {
        panic!("a block")
    };
    let decoded = decode_block::<Block>(block, &Scope::default());
    decoded.map_err(|errors| errors.render(&sources)).unwrap().0
}

#[tokio::test]
#[ignore = "needs journalctl and systemd-journal-remote"]
async fn every_entry_is_delivered_once_over_restarts() {
    let mut world = World::new();
    world.write("a.service", 2500);
    world.run("", 2500).await;
    world.write("b.service", 10);
    world.run("", 2510).await;
    let expected: Vec<String> = (0..2510).map(|number| format!("line {number}")).collect();
    assert!(
        world.receiver.lines() == expected,
        "{:?}",
        world.receiver.lines()
    );
    let first_ns = world.receiver.taken.lock().unwrap()[0].0;
    assert_eq!(
        first_ns,
        world.begun_us as i64 * 1000,
        "the entry's own time"
    );
}

#[tokio::test]
#[ignore = "needs journalctl and systemd-journal-remote"]
async fn a_crash_repeats_what_was_not_saved_with_the_same_times() {
    let mut world = World::new();
    world.write("a.service", 500);
    {
        let (component, stop) = (world.component(""), CancellationToken::new());
        tokio::select! {
            () = component.run(stop) => panic!("nobody stops it"),
            () = world.receiver.wait_for(200) => {}
        }
    }
    let before = world.receiver.taken.lock().unwrap().len();
    world.run("", before + 500).await;
    let taken = world.receiver.taken.lock().unwrap();
    let distinct: std::collections::BTreeSet<_> = taken.iter().collect();
    assert_eq!(distinct.len(), 500, "what came twice was the same");
}

#[tokio::test]
#[ignore = "needs journalctl and systemd-journal-remote"]
async fn entries_are_selected_by_matches() {
    let mut world = World::new();
    world.write("a.service", 5);
    world.write("b.service", 5);
    world
        .run("matches = \"_SYSTEMD_UNIT=b.service PRIORITY=3\"", 5)
        .await;
    assert_eq!(
        world.receiver.lines(),
        ["line 5", "line 6", "line 7", "line 8", "line 9"]
    );
}

#[tokio::test]
#[ignore = "needs journalctl and systemd-journal-remote"]
async fn the_entry_after_a_deleted_one_is_not_skipped() {
    let mut world = World::new();
    world.write("a.service", 2);
    world.run("", 2).await;
    std::fs::remove_file(world.folder.path().join("journal/test.journal")).unwrap();
    world.write("a.service", 2);
    world.run("", 4).await;
    assert_eq!(
        world.receiver.lines(),
        ["line 0", "line 1", "line 2", "line 3"]
    );
}

fn batch(shape: &Shape, id: &str, entries: &[Entry]) -> LogBatch {
    let mut queue = LineQueue::new(0);
    entries
        .iter()
        .for_each(|entry| lines::push(shape, id, entry, &mut queue));
    queue.take(&Fanout::new(Vec::new()), Release::All).unwrap()
}

#[test]
fn an_entry_becomes_a_line_with_labels() {
    let entry = Entry(
        [
            ("__REALTIME_TIMESTAMP", "7"),
            ("_SYSTEMD_UNIT", "a.service"),
            ("PRIORITY", "4"),
            ("MESSAGE", "hello"),
        ]
        .map(|(name, value)| (name.to_owned(), value.as_bytes().to_vec()))
        .into(),
    );
    let receiver = Arc::default();
    let arguments = decode(
        "labels = {color = \"red\"}\nrelabel_rules = no_rules",
        &receiver,
    )
    .unwrap();
    let made = batch(&arguments.shape, "id", std::slice::from_ref(&entry));
    assert_eq!(
        made.streams[0].labels,
        alloy_formats::telemetry::Labels::new([("color", "red"), ("job", "id")])
    );
    assert_eq!(
        (
            made.streams[0].entries[0].timestamp_ns,
            &made.streams[0].entries[0].line[..]
        ),
        (7000, &b"hello"[..])
    );
    let arguments = decode("format_as_json = true\nlabels = {job = \"own\"}", &receiver).unwrap();
    let made = batch(&arguments.shape, "id", &[entry]);
    assert_eq!(made.streams[0].labels.get("job"), Some("own"));
    let expected = r#"{"MESSAGE":"hello","PRIORITY":"4","_SYSTEMD_UNIT":"a.service","__REALTIME_TIMESTAMP":"7"}"#;
    assert_eq!(made.streams[0].entries[0].line, expected);
}

#[test]
fn rules_see_every_field_of_an_entry() {
    let entry = |text: &str| {
        let fields = [
            ("__REALTIME_TIMESTAMP", "7"),
            ("PRIORITY", "9"),
            ("MESSAGE", text),
        ];
        Entry(
            fields
                .map(|(name, value)| (name.to_owned(), value.as_bytes().to_vec()))
                .into(),
        )
    };
    let rule =
        |source: &str, more: &str| format!("rule {{\nsource_labels = [\"{source}\"]\n{more}\n}}");
    let drop = rule(
        "__journal_message",
        "regex = \"noise.*\"\naction = \"drop\"",
    );
    let keyword = rule("__journal_priority_keyword", "target_label = \"level\"");
    let rules = rules(&(drop + "\n" + &keyword));
    let shape = lines::Shape {
        is_json: false,
        labels: BTreeMap::new(),
        rules,
    };
    let made = batch(&shape, "id", &[entry("noise of a fan"), entry("signal")]);
    assert_eq!(made.len(), 1);
    assert_eq!(made.streams[0].entries[0].line, "signal");
    assert_eq!(
        made.streams[0].labels.get("level"),
        Some("9"),
        "a priority without a word"
    );
}

#[test]
fn wrong_arguments_are_told() {
    let check = |body: &str, expected: &str| {
        let Err(errors) = decode(body, &Arc::default()) else {
            panic!("{body} is accepted")
        };
        assert!(errors.contains(expected), "{errors}");
    };
    check("matches = \"--file=/etc/shadow\"", "is no FIELD=value");
    check("matches = \"A=1 + B=2\"", "is no FIELD=value");
    check("max_age = \"x\"", "max_age");
    check("legacy_position { }", "missing required attribute \"file\"");
}

#[test]
fn a_cursor_of_another_program_that_cannot_be_read_refuses_the_component() {
    let folder = tempfile::tempdir().unwrap();
    let legacy = LegacyPosition {
        file: folder.path().join("promtail.yml"),
        name: "journal".to_owned(),
    };
    let check = || check_legacy(folder.path(), Some(&legacy)).map_err(|error| error.to_string());
    assert_eq!(check(), Ok(()), "the other program never ran here");
    std::fs::write(&legacy.file, "positions:\n  cursor-journal: s=12;i=3\n").unwrap();
    assert_eq!(check(), Ok(()));
    std::fs::write(&legacy.file, "positions: [").unwrap();
    assert!(
        check()
            .unwrap_err()
            .contains("cannot read the legacy_position")
    );
    let alloys =
        "positions:\n  ? path: cursor-loki.source.journal.a\n    labels: \"\"\n  : s=12;i=9\n";
    std::fs::write(folder.path().join("positions.yml"), alloys).unwrap();
    for legacy in [None, Some(&legacy)] {
        let cursor = inherited_cursor(folder.path(), legacy).unwrap();
        assert_eq!(cursor.as_deref(), Some("s=12;i=9"), "Alloy's cursor wins");
    }
    std::fs::write(folder.path().join("positions.yml"), "positions: [").unwrap();
    assert!(
        check()
            .unwrap_err()
            .contains("cannot read Alloy's position")
    );
    cursor::save(folder.path(), "s=1;i=2").unwrap();
    assert_eq!(check(), Ok(()), "it is not needed any more");
}
