//! Tests of the component with real files in paused time: every line must arrive exactly once.

use std::collections::VecDeque;
use std::fs;
use std::io::Write;
use std::sync::Mutex;
use std::sync::atomic::AtomicBool;

use async_trait::async_trait;
use bytes::Bytes;
use tempfile::TempDir;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use super::*;
use crate::pool::LAST_READ_BYTES_MAX;
use crate::{Encoding, Limits};
use alloy_component::Target;
use alloy_component::{ConsumeError, Consumer, Removal};
use alloy_ownership::{BegunPeriod, Keeper};
use alloy_system::{Account, Flow};
use table::Table;

mod arguments;
mod copies;
mod crashes;
mod lingering;
mod relabelled;
mod renamed;
mod swapped;
mod table;
mod targets;

/// The maximum time to wait for an event. Time is paused, so a long wait costs nothing.
const PATIENCE: Duration = Duration::from_secs(120);

/// A receiver that accepts lines, unless the test makes it refuse them.
#[derive(Default)]
struct Receiver {
    taken: Mutex<Vec<(String, i64, String)>>,
    is_full: AtomicBool,
    refusals: AtomicBool,
    changed: Notify,
    not_durable: AtomicBool,
    /// The accepted batches: the path, the time of the first line, and the number of lines.
    batches: Mutex<Vec<(String, i64, usize)>>,
    /// The number of batches that are still accepted before the agent dies.
    dies: Mutex<Option<(usize, Death)>>,
    is_dead: AtomicBool,
}

/// The moment at which an agent is killed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Death {
    /// The batch is recorded as being in progress, but it is not in the receiver's log yet.
    BeforeTaken,
    /// The batch is in the receiver's log, but the source does not know yet that it was accepted.
    AfterTaken,
}

#[async_trait]
impl Consumer<LogBatch> for Receiver {
    async fn consume(&self, batch: &LogBatch) -> Result<(), ConsumeError> {
        if self.is_full.load(Relaxed) {
            self.refusals.store(true, Relaxed);
            self.changed.notify_waiters();
            return Err(ConsumeError::Full {
                by: "test".to_owned(),
                reason: "told so".to_owned(),
            });
        }
        let death = self.death();
        if death == Some(Death::BeforeTaken) {
            self.die().await;
        }
        for stream in &batch.streams {
            let mut taken = self.taken.lock().unwrap();
            let path = stream.labels.get("filename").unwrap().to_owned();
            let first_ns = stream.entries[0].timestamp_ns;
            self.batches
                .lock()
                .unwrap()
                .push((path, first_ns, stream.entries.len()));
            for entry in &stream.entries {
                let line = String::from_utf8(entry.line.to_vec()).unwrap();
                taken.push((
                    stream.labels.get("filename").unwrap().to_owned(),
                    entry.timestamp_ns,
                    line,
                ));
            }
        }
        if death == Some(Death::AfterTaken) {
            self.die().await;
        }
        self.changed.notify_waiters();
        Ok(())
    }

    async fn durable(&self) {
        if self.not_durable.load(Relaxed) {
            std::future::pending::<()>().await;
        }
    }
}

impl Receiver {
    /// Returns a value if the agent dies now.
    fn death(&self) -> Option<Death> {
        let mut dies = self.dies.lock().unwrap();
        match dies.as_mut() {
            Some((0, _)) => dies.take().map(|(_, death)| death),
            Some((batches, _)) => {
                *batches -= 1;
                None
            }
            None => None,
        }
    }

    async fn die(&self) {
        self.is_dead.store(true, Relaxed);
        self.changed.notify_waiters();
        std::future::pending().await
    }

    async fn wait(&self, is_so: impl Fn(&Receiver) -> bool) {
        let wait = async {
            loop {
                let changed = self.changed.notified();
                if is_so(self) {
                    return;
                }
                changed.await;
            }
        };
        if tokio::time::timeout(PATIENCE, wait).await.is_err() {
            panic!("waited in vain, taken: {:?}", self.lines());
        }
    }

    async fn wait_for(&self, lines: usize) {
        self.wait(|receiver| receiver.taken.lock().unwrap().len() >= lines)
            .await;
    }

    fn lines(&self) -> Vec<String> {
        self.taken
            .lock()
            .unwrap()
            .iter()
            .map(|(_, _, line)| line.clone())
            .collect()
    }

    fn assert_times_grow(&self) {
        let taken = self.taken.lock().unwrap();
        let paths: BTreeSet<&str> = taken.iter().map(|(path, _, _)| path.as_str()).collect();
        for path in paths {
            let times: Vec<i64> = taken
                .iter()
                .filter(|entry| entry.0 == path)
                .map(|entry| entry.1)
                .collect();
            assert!(times.is_sorted_by(|a, b| a < b), "{path}: {times:?}");
        }
    }
}

struct World {
    folder: TempDir,
    receiver: Arc<Receiver>,
    base: Base,
    arguments: watch::Sender<Arc<Arguments>>,
    account: Account,
}

/// A running component.
struct Running {
    stop: CancellationToken,
    task: JoinHandle<()>,
    table: Table,
}

impl Running {
    async fn stop(self) {
        self.stop.cancel();
        tokio::time::timeout(PATIENCE, self.task)
            .await
            .expect("it stops")
            .unwrap();
    }

    /// Kills the component like `kill -9`: nothing is finished, and nothing is saved.
    async fn kill(self) {
        self.task.abort();
        let _ = self.task.await;
    }
}

impl World {
    fn new(files: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let receiver = Arc::new(Receiver::default());
        let base = base(&folder, "one");
        let arguments = watch::Sender::new(Arc::new(Arguments {
            targets: files
                .iter()
                .map(|name| target(&folder, name).into())
                .collect(),
            forward_to: vec![receiver.clone()],
            tail_from_end: false,
            on_positions_file_error: OnPositionsFileError::default(),
            legacy_positions_file: None,
            encoding: Encoding::default(),
            decompression: None,
            file_match: None,
            file_watch: FileWatch::default(),
            sharing: Sharing::Alone,
            limits: Limits::default(),
            new_files: NewFiles::default(),
        }));
        World {
            folder,
            receiver,
            base,
            arguments,
            account: Account::new("loki.source.file.test".into(), Flow::Source),
        }
    }

    /// Creates a world whose component looks for the files of a glob every second.
    fn with_glob(glob: &str) -> Self {
        let world = World::new(&[glob]);
        let file_match = FileMatch {
            sync_period: Duration::from_secs(1),
            ignore_older_than: Duration::ZERO,
        };
        world.change(|arguments| arguments.file_match = Some(file_match));
        world
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn run(&self) -> Running {
        self.run_as(self.base.clone())
    }

    fn run_as(&self, base: Base) -> Running {
        self.run_with(base, Table::default())
    }

    /// Runs the component as the owner of `app.log` from the beginning, with that state.
    fn run_from(&self, base: Base, state: Bytes, origin: Origin) -> Running {
        let (table, key) = (Table::default(), target(&self.folder, "app.log").key());
        table.0.keys.lock().unwrap().insert(key);
        table.give(Turn::Start {
            key,
            state: Some(state),
            origin,
        });
        self.run_with(base, table)
    }

    /// Returns the settings for the time after a power loss, or for another machine.
    fn another_boot(&self) -> Base {
        Base {
            boot: Boot::new("another"),
            ..self.base.clone()
        }
    }

    fn run_with(&self, base: Base, table: Table) -> Running {
        let stop = CancellationToken::new();
        let (token, turns, arguments) = (stop.clone(), table.clone(), self.arguments.subscribe());
        let work = async move { drive(base, arguments, turns, &token).await };
        let task = tokio::spawn(self.account.scope(work));
        Running { stop, task, table }
    }

    fn append(&self, name: &str, text: &str) {
        let path = self.folder.path().join(name);
        let mut file = fs::File::options()
            .append(true)
            .create(true)
            .open(path)
            .unwrap();
        file.write_all(text.as_bytes()).unwrap();
    }

    fn rename(&self, from: &str, to: &str) {
        fs::rename(self.folder.path().join(from), self.folder.path().join(to)).unwrap();
    }

    fn change(&self, change: impl FnOnce(&mut Arguments)) {
        self.arguments
            .send_modify(|arguments| change(Arc::make_mut(arguments)));
    }

    fn assert_lines(&self, expected: impl IntoIterator<Item = u32>) {
        let expected: Vec<String> = expected
            .into_iter()
            .map(|number| number.to_string())
            .collect();
        assert_eq!(self.receiver.lines(), expected);
        self.receiver.assert_times_grow();
    }
}

async fn pass(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}

/// Waits in real time until the clock of the file system has moved.
fn next_tick() {
    std::thread::sleep(Duration::from_millis(25));
}

fn base(folder: &TempDir, node: &str) -> Base {
    let storage = folder.path().join("storage").join(node);
    let (boot, legacy, health, metrics) = (
        Boot::current(),
        Arc::default(),
        Health::default(),
        Arc::default(),
    );
    Base {
        watches: Arc::default(),
        component: Arc::new(Component::new(
            "test",
            &storage,
            Removal::default(),
            Arc::default(),
        )),
        id: "loki.source.file.test".into(),
        storage,
        boot,
        legacy,
        health,
        metrics,
    }
}

fn target(folder: &TempDir, name: &str) -> Target {
    let path = folder.path().join(name).display().to_string();
    let labels = [
        ("__path__", path.as_str()),
        ("job", "test"),
        ("__meta_x", "y"),
    ];
    Target(
        labels
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect(),
    )
}

#[tokio::test(start_paused = true)]
async fn every_line_comes_once_over_rotations_and_restarts() {
    let world = World::new(&["app.log"]);
    world.append("app.log", "1\n2\n");
    let first = world.run();
    world.receiver.wait_for(2).await;
    world.append("app.log", "3\n");
    world.rename("app.log", "app.log.1");
    world.append("app.log", "4\n");
    world.receiver.wait_for(4).await;
    first.stop().await;

    world.append("app.log", "5\n");
    world.rename("app.log.1", "app.log.2");
    world.rename("app.log", "app.log.1");
    world.append("app.log", "6\n");
    let second = world.run();
    world.receiver.wait_for(6).await;
    second.stop().await;
    world.assert_lines(1..=6);
}

#[tokio::test(start_paused = true)]
async fn a_stop_reads_the_last_lines_but_does_not_wait_long_for_room() {
    let world = World::new(&["app.log", "late.log"]);
    world.append("app.log", "1\n");
    let first = world.run();
    world.receiver.wait_for(1).await;
    world.append("app.log", "2\n");
    let begin = tokio::time::Instant::now();
    first.stop().await;
    assert!(begin.elapsed() < LAST_READ_MAX / 10);
    world.assert_lines(1..=2);

    let second = world.run();
    pass(1).await;
    world.append("late.log", "3\n");
    second.stop().await;
    world.assert_lines(1..=3);

    let third = world.run();
    pass(1).await;
    world.receiver.is_full.store(true, Relaxed);
    world.append("late.log", "4\n");
    third.stop().await;
    world.receiver.is_full.store(false, Relaxed);
    let fourth = world.run();
    world.receiver.wait_for(4).await;
    fourth.stop().await;
    world.assert_lines(1..=4);
}

#[tokio::test(start_paused = true)]
async fn a_stop_reads_a_backlog_only_if_its_end_is_within_reach() {
    // A reader takes five turns for these lines.
    let count = 20 << 10;
    let lines: String = (0..count)
        .map(|number| format!("{number:01023}\n"))
        .collect();
    for (file_bytes, is_read) in [
        (LAST_READ_BYTES_MAX, true),
        (2 * LAST_READ_BYTES_MAX, false),
    ] {
        let world = World::new(&["app.log"]);
        world.append("app.log", "");
        let first = world.run();
        pass(1).await;
        world.append("app.log", &lines);
        let file = fs::File::options().write(true).open(world.path("app.log"));
        file.unwrap().set_len(file_bytes).unwrap();
        first.stop().await;
        let taken = || world.receiver.taken.lock().unwrap().len();
        assert_eq!(taken() == count, is_read, "{} lines", taken());

        let second = world.run();
        world.receiver.wait_for(count).await;
        second.stop().await;
        assert_eq!(taken(), count);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stop_has_no_last_read_while_the_receiver_refuses_lines() {
    let world = World::new(&["app.log"]);
    world.receiver.is_full.store(true, Relaxed);
    world.append("app.log", "1\n");
    let running = world.run();
    world
        .receiver
        .wait(|receiver| receiver.refusals.load(Relaxed))
        .await;
    let begin = tokio::time::Instant::now();
    running.stop().await;
    assert!(begin.elapsed() < crate::reader::STOP_GRACE + LAST_READ_MAX / 2);
}

#[tokio::test(start_paused = true)]
async fn a_receiver_without_room_stops_reading_and_loses_nothing() {
    let world = World::new(&["app.log"]);
    world.receiver.is_full.store(true, Relaxed);
    let lines: String = (0..200_000).map(|number| format!("{number}\n")).collect();
    world.append("app.log", &lines);
    let running = world.run();
    world
        .receiver
        .wait(|receiver| receiver.refusals.load(Relaxed))
        .await;
    assert_eq!(world.base.metrics.files()[0].1.read_lines.load(Relaxed), 0);
    assert_eq!(world.base.metrics.files_waiting.load(Relaxed), 1);
    world.receiver.is_full.store(false, Relaxed);
    world.receiver.wait_for(200_000).await;
    running.stop().await;
    assert_eq!(world.base.metrics.files_waiting.load(Relaxed), 0);
    world.assert_lines(0..200_000);
}

#[tokio::test(start_paused = true)]
async fn a_stop_while_the_receiver_refuses_keeps_the_batch_for_the_next_start() {
    let world = World::new(&["app.log"]);
    world.append("app.log", "1\n");
    let first = world.run();
    world.receiver.wait_for(1).await;
    world.receiver.is_full.store(true, Relaxed);
    world.append("app.log", "2\n");
    world
        .receiver
        .wait(|receiver| receiver.refusals.load(Relaxed))
        .await;
    first.stop().await;
    world.receiver.is_full.store(false, Relaxed);
    let second = world.run();
    world.receiver.wait_for(2).await;
    second.stop().await;
    world.assert_lines(1..=2);
}

#[tokio::test(start_paused = true)]
async fn files_move_between_nodes_without_a_gap_or_a_repeat() {
    let world = World::new(&["app.log"]);
    world.append("app.log", "1\n");
    let old = world.run();
    world.receiver.wait_for(1).await;
    let key = target(&world.folder, "app.log").key();
    old.table.give(Turn::Stop { key });
    old.table.wait_for_stopped(key).await;
    world.append("app.log", "2\n");
    let state = old.table.0.states.lock().unwrap()[&key].clone();
    old.stop().await;

    let new = world.run_from(base(&world.folder, "two"), state, Origin::Handed);
    world.receiver.wait_for(2).await;
    new.stop().await;
    world.assert_lines(1..=2);
}

#[tokio::test(start_paused = true)]
async fn a_target_that_goes_is_read_to_its_end() {
    let world = World::new(&["app.log"]);
    world.append("app.log", "1\n");
    let running = world.run();
    world.receiver.wait_for(1).await;
    world.append("app.log", "2\n3");
    fs::remove_file(world.folder.path().join("app.log")).unwrap();
    world.change(|arguments| arguments.targets.clear());
    running
        .table
        .wait_for_stopped(target(&world.folder, "app.log").key())
        .await;
    running.stop().await;
    world.assert_lines(1..=3);
    assert_eq!(world.base.metrics.files_active.load(Relaxed), 0);
}

#[tokio::test(start_paused = true)]
async fn bad_files_hurt_nobody_else() {
    let world = World::new(&["folder", "missing.log", "app.log"]);
    fs::create_dir(world.folder.path().join("folder")).unwrap();
    world.append("app.log", "1\n");
    let running = world.run();
    world.receiver.wait_for(1).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert!(world.base.metrics.read_errors.load(Relaxed) >= 2);
    world.append("missing.log", "2\n");
    world.receiver.wait_for(2).await;
    running.stop().await;
    assert_eq!(world.receiver.lines(), ["1", "2"]);
}

#[tokio::test(start_paused = true)]
async fn lost_bookmarks_begin_where_the_user_says() {
    use OnPositionsFileError::*;
    for (policy, expected) in [
        (RestartFromBeginning, &["1", "2"][..]),
        (RestartFromEnd, &["2"]),
        (Skip, &[]),
    ] {
        let world = World::new(&["app.log"]);
        world.change(|arguments| arguments.on_positions_file_error = policy);
        fs::create_dir_all(&world.base.storage).unwrap();
        fs::write(
            world.base.storage.join("bookmarks.json"),
            "{\"version\": 1, broken",
        )
        .unwrap();
        world.append("app.log", "1\n");
        let running = world.run();
        tokio::time::sleep(Duration::from_secs(5)).await;
        world.append("app.log", "2\n");
        tokio::time::sleep(Duration::from_secs(5)).await;
        running.stop().await;
        assert_eq!(world.receiver.lines(), expected, "{policy:?}");
        assert_eq!(world.base.metrics.bookmark_errors.load(Relaxed), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn other_receivers_get_what_the_old_ones_refused() {
    let world = World::new(&["app.log"]);
    world.receiver.is_full.store(true, Relaxed);
    world.append("app.log", "1\n");
    let running = world.run();
    world
        .receiver
        .wait(|receiver| receiver.refusals.load(Relaxed))
        .await;
    let other = Arc::new(Receiver::default());
    let receiver: LogsReceiver = other.clone();
    world.change(|arguments| arguments.forward_to = vec![receiver]);
    other.wait_for(1).await;
    running.stop().await;
    assert_eq!(other.lines(), ["1"]);
    assert_eq!(world.receiver.lines(), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_thousand_files_share_few_readers() {
    let names: Vec<String> = (0..1000).map(|number| format!("{number}.log")).collect();
    let world = World::new(&names.iter().map(String::as_str).collect::<Vec<_>>());
    for name in &names {
        world.append(name, "a\nb\n");
    }
    let running = world.run();
    world.receiver.wait_for(2000).await;
    running.stop().await;
    assert_eq!(world.receiver.taken.lock().unwrap().len(), 2000);
}
