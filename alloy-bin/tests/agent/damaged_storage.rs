//! Each file of a real storage folder is damaged in each way. The agent starts, delivers old and new data, reports the
//! file at most once, and keeps it.
//!
//! The folders inside the storage folder do not depend on each other, so one start tries one file of each.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use alloy_bin::testing::Receiver;
use alloy_bin::testing::logs::LogWriter;
use alloy_bin::testing::process::{Flags, Process, Start, free_addresses};
use alloy_bin::testing::wait::until_async;
use tempfile::TempDir;

const CONFIG: &str = r#"
remotecfg { url = "http://ENDPOINT/none" }
import.git "module" {
  repository = "FOLDER/repository"
  path       = "module.alloy"
}
prometheus.scrape "own" {
  targets         = [{ __address__ = "AGENT", __metrics_path__ = "/none" }]
  scrape_interval = "200ms"
  scrape_timeout  = "200ms"
  forward_to      = [prometheus.remote_write.store.receiver]
}
prometheus.remote_write "store" {
  endpoint { url = "WRITE_URL" }
  wal { segment_bytes = "1MiB" }
}
loki.source.file "own" {
  targets    = [{ __path__ = "FOLDER/own.log" }, { __path__ = "FOLDER/a.log" }, { __path__ = "FOLDER/b.log" }]
  forward_to = [loki.write.store.receiver]
}
loki.source.file "shared" {
  targets    = [{ __path__ = "FOLDER/shared.log" }]
  forward_to = [loki.write.store.receiver]
  clustering { enabled = true }
}
loki.source.journal "system" {
  path       = "FOLDER/repository"
  forward_to = []
}
loki.source.docker "none" {
  host       = "unix://FOLDER/none.sock"
  targets    = []
  forward_to = []
}
loki.write "store" {
  endpoint { url = "PUSH_URL" }
  wal { segment_bytes = "1MiB" }
}
"#;

/// Files that only a loss, another member, a journal or a container would make the agent write.
const PLANTED: [(&str, &str); 4] = [
    ("losses.json", "[]"),
    ("cluster-members", "ALCH\x01\0\0\0\0"),
    ("loki.source.journal.system/cursor", "s=1;i=2\n"),
    ("loki.source.docker.none/positions.json", "{}"),
];
/// The ends of the names of files that hold no data, or whose damage the WAL reports in its own words.
const UNREPORTED: [&str; 8] = [
    "destination",
    ".lock",
    ".reserve",
    "LOCK",
    "CURSORS",
    "NOTES",
    ".wal",
    ".new",
];
/// The files of a checkout that are damaged. The repository has them too, so none is kept.
const IN_CHECKOUT: [&str; 4] = ["module.alloy", ".git/HEAD", ".git/index", ".git/config"];
const REPORT: &str = "a file in the storage folder is damaged";

/// The content of each file, by its path.
type Files = BTreeMap<PathBuf, Vec<u8>>;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Damage {
    Overwritten,
    Deleted,
    Cut,
    Zeroed,
    BlockZeroed,
    BitChanged,
    OlderCopy,
}

impl Damage {
    const ALL: [Damage; 7] = [
        Damage::Overwritten,
        Damage::Deleted,
        Damage::Cut,
        Damage::Zeroed,
        Damage::BlockZeroed,
        Damage::BitChanged,
        Damage::OlderCopy,
    ];

    /// Returns the damaged content, or `None` for no file.
    fn apply(self, intact: &[u8], older: Option<&Vec<u8>>) -> Option<Vec<u8>> {
        let mut bytes = intact.to_vec();
        // The rest of a preallocated file is unused.
        let used = bytes.iter().rposition(|byte| *byte != 0);
        let middle = used.map_or(0, |last| last / 2);
        match self {
            Damage::Overwritten => bytes.fill(0xa5),
            Damage::Deleted => return None,
            Damage::Cut => bytes.truncate(middle),
            Damage::Zeroed => bytes.fill(0),
            Damage::BlockZeroed => bytes[..middle].fill(0),
            Damage::BitChanged if bytes.is_empty() => {}
            Damage::BitChanged => bytes[middle] ^= 1,
            Damage::OlderCopy => return older.cloned(),
        }
        Some(bytes)
    }
}

#[test]
fn after_any_damage_to_any_file_the_agent_starts_and_delivers() {
    // An agent mostly waits, so several run at the same time.
    std::thread::scope(|threads| {
        for damages in Damage::ALL.chunks(2) {
            threads.spawn(|| check_each_file(damages));
        }
    });
}

#[tokio::main]
async fn check_each_file(damages: &[Damage]) {
    let mut world = World::new().await;
    world.receiver.down().await;
    let older = world.collect_backlog().await;
    let intact = world.collect_backlog().await;
    world.receiver.up().await.expect("its port is reserved");
    for &damage in damages {
        for paths in rounds(&intact) {
            let mut files = intact.clone();
            for path in &paths {
                match damage.apply(&intact[path], older.get(path)) {
                    Some(bytes) => files.insert(path.clone(), bytes),
                    None => files.remove(path),
                };
            }
            world.restore(&files);
            world.check(damage, &paths, &files).await;
        }
    }
}

/// Returns all files, so that each round has at most one of each folder.
fn rounds(files: &Files) -> Vec<Vec<PathBuf>> {
    let mut counts: BTreeMap<&Path, usize> = BTreeMap::new();
    let mut rounds: Vec<Vec<PathBuf>> = Vec::new();
    for path in files.keys() {
        let folder = match is_in_checkout(path) {
            false => path.parent().expect("a folder"),
            true if IN_CHECKOUT.iter().any(|name| path.ends_with(name)) => Path::new("checkout"),
            true => continue,
        };
        let count = counts.entry(folder).or_default();
        if *count == rounds.len() {
            rounds.push(Vec::new());
        }
        rounds[*count].push(path.clone());
        *count += 1;
    }
    rounds
}

fn is_in_checkout(path: &Path) -> bool {
    path.to_string_lossy().contains("/import.git.")
}

/// An agent's folder, its log files and its endpoint.
struct World {
    folder: TempDir,
    storage: PathBuf,
    start: Start,
    receiver: Receiver,
    logs: [LogWriter; 2],
}

impl World {
    async fn new() -> World {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let receiver = Receiver::start().await.expect("a free port");
        let addresses = free_addresses(1).expect("a free port");
        let flags = Flags {
            config: folder.path().join("config.alloy"),
            folder: folder.path().to_owned(),
            name: "agent",
            address: addresses[0],
            join: &addresses,
        };
        let config = CONFIG
            .replace("ENDPOINT", &receiver.address().to_string())
            .replace("AGENT", &addresses[0].to_string())
            .replace("WRITE_URL", &receiver.write_url())
            .replace("PUSH_URL", &receiver.push_url())
            .replace("FOLDER", &folder.path().to_string_lossy());
        write(&flags.config, config.as_bytes());
        create_repository(&folder.path().join("repository"));
        let storage = folder.path().join(flags.name);
        for (name, text) in PLANTED {
            write(&storage.join(name), text.as_bytes());
        }
        // With quiet files beside it, the new position of one file is appended as a change.
        for name in ["a.log", "b.log"] {
            write(&folder.path().join(name), b"quiet\n");
        }
        let create = |name| LogWriter::create(folder.path().join(name)).expect("writable");
        World {
            logs: ["own.log", "shared.log"].map(create),
            start: Start::new(env!("CARGO_BIN_EXE_alloy").into(), &flags),
            folder,
            storage,
            receiver,
        }
    }

    fn start_agent(&mut self) -> Process {
        write(&self.start.log, b"");
        for log in &mut self.logs {
            log.write_lines(3).expect("writable");
        }
        Process::start(self.start.clone()).expect("it starts")
    }

    /// Runs the agent until it has written each kind of file, and kills it.
    async fn collect_backlog(&mut self) -> Files {
        let changes = self.storage.join("loki.source.file.own/bookmarks.changes");
        let expected = [
            changes.clone(),
            self.storage.join("loki.source.file.shared/bookmarks.json"),
            self.storage.join("loki.source.file.shared/states.log"),
            self.storage.join("prometheus.scrape.own/slots"),
            self.storage.join("alloy_seed.json"),
        ];
        let _ = fs::remove_file(changes);
        let has_data = |path: &PathBuf| fs::metadata(path).is_ok_and(|file| file.len() > 0);
        let mut agent = self.start_agent();
        until_async("each kind of file is written", [&agent], || {
            self.logs[0].write_lines(1).expect("writable");
            expected.iter().all(has_data)
        })
        .await;
        agent.kill().expect("it runs");
        read_all(&self.storage)
    }

    fn restore(&self, files: &Files) {
        fs::remove_dir_all(&self.storage).expect("removable");
        for (path, bytes) in files {
            write(path, bytes);
            // Git needs this folder, although it is empty.
            if path.ends_with(".git/config") {
                fs::create_dir_all(path.with_file_name("refs")).expect("writable");
            }
        }
    }

    async fn check(&mut self, damage: Damage, paths: &[PathBuf], files: &Files) {
        let case = format!("{damage:?}: {paths:?}");
        self.receiver.clear();
        let written = self.logs.each_ref().map(LogWriter::written);
        let mut agent = self.start_agent();
        // Lines that were only in a damaged segment are lost.
        let is_segment = |path: &PathBuf| {
            let path = path.to_string_lossy();
            path.contains("/loki.write.") && path.ends_with(".wal")
        };
        let first = match paths.iter().any(is_segment) {
            true => written,
            false => [0, 0],
        };
        let started_ms = alloy_system::now_ns() / 1_000_000;
        until_async(&format!("data arrives; {case}"), [&agent], || {
            self.has_lines_from(first) && self.has_sample_after(started_ms) && agent.is_ready()
        })
        .await;
        for path in paths {
            if damage == Damage::Overwritten && is_reported(path) {
                let what = format!("{} is reported", path.display());
                until_async(&what, [&agent], || self.reports(Some(path)) > 0).await;
            }
        }
        for path in paths.iter().filter(|path| !is_in_checkout(path)) {
            let reports = self.reports(Some(path));
            assert!(reports <= 1, "{case}\n{}", agent.last_words(100));
            let bytes = files.get(path).filter(|_| reports == 1);
            if let Some(bytes) = bytes.filter(|bytes| bytes.iter().any(|byte| *byte != 0)) {
                let what = format!("{} is kept; {damage:?}", path.display());
                until_async(&what, [&agent], || is_kept(path, bytes)).await;
            }
        }
        agent.kill().expect("it runs");
        let known = paths.iter().filter(|path| !is_in_checkout(path));
        let reports: usize = known.map(|path| self.reports(Some(path))).sum();
        let of_module = self.said().matches("the module is fetched again").count();
        assert_eq!(
            self.reports(None),
            reports + of_module,
            "an intact file is reported; {case}\n{}",
            self.said()
        );
    }

    fn has_lines_from(&self, first: [u64; 2]) -> bool {
        self.receiver.inspect(|recorded| {
            let arrivals = recorded.streams.values().flat_map(|one| &one.arrivals);
            let lines: BTreeSet<&str> = arrivals.map(|arrival| &*arrival.line).collect();
            self.logs.iter().zip(first).all(|(log, first)| {
                (first..log.written()).all(|number| lines.contains(log.line(number).as_str()))
            })
        })
    }

    fn has_sample_after(&self, time_ms: i64) -> bool {
        self.receiver.inspect(|recorded| {
            let mut samples = recorded.series.values().flat_map(|one| &one.arrivals);
            samples.any(|sample| sample.timestamp_ms > time_ms)
        })
    }

    /// Counts the reports about one file, or about all.
    fn reports(&self, path: Option<&PathBuf>) -> usize {
        let field = path.map_or_else(String::new, |path| format!("file={} ", path.display()));
        let is_report = |line: &&str| line.contains(REPORT) && line.contains(&field);
        self.said().lines().filter(is_report).count()
    }

    fn said(&self) -> String {
        fs::read_to_string(self.folder.path().join("agent.log")).expect("a text")
    }
}

fn is_reported(path: &Path) -> bool {
    let path = path.to_string_lossy();
    let is_unreported = UNREPORTED.iter().any(|end| path.ends_with(end));
    !is_unreported && !path.contains("/spare-") && !path.contains("/.git/")
}

fn is_kept(path: &Path, bytes: &[u8]) -> bool {
    let entries = fs::read_dir(path.parent().expect("a folder")).expect("readable");
    entries.flatten().any(|entry| {
        entry.file_name().to_string_lossy().ends_with(".damaged")
            && fs::read(entry.path()).is_ok_and(|kept| kept == bytes)
    })
}

fn create_repository(folder: &Path) {
    write(&folder.join("module.alloy"), b"declare \"nothing\" { }\n");
    let commit = "-c user.name=test -c user.email=test@example.com commit --quiet -m module";
    for command in ["init --quiet --initial-branch=main", "add .", commit] {
        let mut git = Command::new("git");
        git.current_dir(folder).args(command.split(' '));
        assert!(git.status().expect("git runs").success(), "{command}");
    }
}

fn read_all(folder: &Path) -> Files {
    let mut files = Files::new();
    for entry in fs::read_dir(folder).expect("readable") {
        let path = entry.expect("readable").path();
        if path.is_dir() {
            files.extend(read_all(&path));
        } else {
            let bytes = fs::read(&path).expect("readable");
            files.insert(path, bytes);
        }
    }
    files
}

fn write(path: &Path, bytes: &[u8]) {
    fs::create_dir_all(path.parent().expect("a folder")).expect("writable");
    fs::write(path, bytes).expect("writable");
}
