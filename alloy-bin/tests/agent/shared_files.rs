//! Positions in shared files belong to the cluster: real agents are restarted together, get new labels one after the
//! other, get new names, or lack a mount. Each line has to be stored once, with one time and one label set.

mod new_names;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use alloy_bin::testing::logs::LogWriter;
use alloy_bin::testing::process::{Flags, Process, Start, free_addresses};
use alloy_bin::testing::{Answer, Receiver};

const NAMES: [&str; 3] = ["anna", "bert", "carl"];
const FILES: usize = 24;
/// The time after which a test has hung.
const PATIENCE: Duration = Duration::from_secs(120);

struct Cluster {
    agents: Vec<Process>,
    receiver: Receiver,
    files: Vec<LogWriter>,
    folder: tempfile::TempDir,
}

impl Cluster {
    /// Starts the members. Each sees the files through a link in its working directory, as through a mount.
    async fn start() -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        fs::create_dir(folder.path().join("logs")).expect("a writable folder");
        let create = |index| {
            LogWriter::create(folder.path().join(format!("logs/{index}.log")))
                .expect("a writable folder")
        };
        let files = (0..FILES).map(create).collect();
        let mut cluster = Cluster {
            agents: Vec::new(),
            receiver: Receiver::start().await.expect("a free port"),
            files,
            folder,
        };
        let addresses = free_addresses(NAMES.len()).expect("free ports");
        for (index, name) in NAMES.into_iter().enumerate() {
            let home = cluster.path(index, "home");
            fs::create_dir(&home).expect("a writable folder");
            cluster.mount(index);
            cluster.configure(index, "a");
            let (config, folder) = (
                cluster.path(index, "alloy"),
                cluster.folder.path().to_owned(),
            );
            let flags = Flags {
                config,
                folder,
                name,
                address: addresses[index],
                join: &addresses,
            };
            let mut start = Start::new("env".into(), &flags);
            let before: [OsString; 3] =
                ["-C".into(), home.into(), env!("CARGO_BIN_EXE_alloy").into()];
            start.arguments.splice(0..0, before);
            cluster
                .agents
                .push(Process::start(start).expect("it starts"));
        }
        cluster
            .until("all members read their shares", Cluster::is_shared)
            .await;
        // With `tail_from_end`, a file is read from the moment at which it is open.
        cluster
            .until("all files are open", |cluster| {
                cluster.positions() >= 2 * FILES
            })
            .await;
        cluster.write_and_check().await;
        cluster
    }

    fn path(&self, member: usize, extension: &str) -> PathBuf {
        self.folder
            .path()
            .join(NAMES[member])
            .with_extension(extension)
    }

    fn storage(&self, member: usize) -> PathBuf {
        self.path(member, "").join("loki.source.file.all")
    }

    fn mount(&self, member: usize) {
        std::os::unix::fs::symlink("../logs", self.path(member, "home").join("logs"))
            .expect("a writable folder");
    }

    fn configure(&self, member: usize, job: &str) {
        let target = |index| format!(r#"{{ "__path__" = "logs/{index}.log", "job" = "{job}" }}"#);
        let text = format!(
            r#"loki.source.file "all" {{
                targets       = [{}]
                forward_to    = [loki.write.all.receiver]
                tail_from_end = true
                clustering {{
                    enabled = true
                }}
            }}
            loki.write "all" {{
                endpoint {{
                    url                = "{}"
                    batch_wait         = "100ms"
                    min_backoff_period = "50ms"
                    max_backoff_period = "200ms"
                }}
            }}"#,
            (0..FILES).map(target).collect::<Vec<_>>().join(", "),
            self.receiver.push_url()
        );
        fs::write(self.path(member, "alloy"), text).expect("a writable folder");
    }

    /// Changes a text in the configuration of a member.
    fn edit(&self, member: usize, change: impl Fn(String) -> String) {
        let text = fs::read_to_string(self.path(member, "alloy")).expect("a readable file");
        fs::write(self.path(member, "alloy"), change(text)).expect("a writable folder");
    }

    /// Returns the sum of a metric over its labels on one member.
    fn metric(&self, member: usize, name: &str) -> usize {
        let page = self.agents[member].get("/metrics").unwrap_or_default();
        let values = page
            .lines()
            .filter(|line| line.starts_with(name))
            .filter_map(|line| line.rsplit(' ').next());
        values
            .filter_map(|value| value.parse::<f64>().ok())
            .sum::<f64>() as usize
    }

    fn files_of(&self, member: usize) -> usize {
        self.metric(member, "loki_source_file_files_active_total")
    }

    fn is_shared(&self) -> bool {
        let shares = [0, 1, 2].map(|member| self.files_of(member));
        !shares.contains(&0) && shares.iter().sum::<usize>() == FILES
    }

    /// Returns the number of files of which each member has saved a state, added up.
    fn positions(&self) -> usize {
        let count = |member| {
            let saved = fs::read(self.storage(member).join("states.log")).unwrap_or_default();
            let saved = String::from_utf8_lossy(&saved);
            (0..FILES)
                .filter(|index| saved.contains(&format!("logs/{index}.log")))
                .count()
        };
        (0..NAMES.len()).map(count).sum()
    }

    fn write(&mut self) {
        for file in &mut self.files {
            file.write_lines(1).expect("a writable folder");
        }
    }

    async fn until(&self, what: &str, is_so: impl Fn(&Self) -> bool) {
        let deadline = Instant::now() + PATIENCE;
        while !is_so(self) {
            assert!(
                Instant::now() < deadline,
                "not in time: {what}:\n{}",
                self.last_words()
            );
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Does the same as `until` while the files grow.
    async fn write_until(&mut self, what: &str, is_so: impl Fn(&Self) -> bool) {
        let deadline = Instant::now() + PATIENCE;
        while !is_so(self) {
            assert!(
                Instant::now() < deadline,
                "not in time: {what}:\n{}",
                self.last_words()
            );
            self.write();
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Returns the streams and times with which each line is stored.
    fn stored(&self) -> BTreeMap<String, BTreeSet<(String, i64)>> {
        let mut stored: BTreeMap<String, BTreeSet<_>> = BTreeMap::new();
        self.receiver.inspect(|recorded| {
            for (labels, stream) in &recorded.streams {
                for line in &stream.arrivals {
                    stored
                        .entry(line.line.to_string())
                        .or_default()
                        .insert((labels.clone(), line.timestamp_ns));
                }
            }
        });
        stored
    }

    /// Writes a line to each file, waits until all lines are stored, and checks that none is stored twice.
    async fn write_and_check(&mut self) {
        self.write();
        let written = self.files.iter().map(LogWriter::written).sum::<u64>() as usize;
        self.until("no line is lost", |cluster| {
            cluster.stored().len() == written
        })
        .await;
        let stored = self.stored();
        let twice: Vec<_> = stored
            .iter()
            .filter(|(_, copies)| copies.len() > 1)
            .take(5)
            .collect();
        assert!(
            twice.is_empty(),
            "stored twice: {twice:?}\n{}",
            self.last_words()
        );
    }

    /// Stops all members, which sends what their logs still have, and checks the lines again.
    async fn end(mut self) {
        self.write_and_check().await;
        self.stop_all().await;
        assert!(
            self.stored().values().all(|copies| copies.len() == 1),
            "{}",
            self.last_words()
        );
    }

    async fn stop_all(&mut self) {
        self.agents
            .iter_mut()
            .for_each(|agent| agent.ask_to_end().expect("a child"));
        let deadline = Instant::now() + PATIENCE;
        while self
            .agents
            .iter_mut()
            .any(|agent| agent.is_running().expect("a child"))
        {
            assert!(
                Instant::now() < deadline,
                "they do not end:\n{}",
                self.last_words()
            );
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Starts the members in that order, each when the one before it is ready.
    async fn start_again(&mut self, order: [usize; 3]) {
        for member in order {
            self.agents[member].start_again().expect("it starts");
            self.write_until("it is ready", |cluster| cluster.agents[member].is_ready())
                .await;
        }
    }

    fn last_words(&self) -> String {
        self.agents
            .iter()
            .map(|agent| agent.last_words(12))
            .collect::<Vec<_>>()
            .join("\n---\n")
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long drill in real time"]
async fn the_bookmarks_of_a_release_without_states_are_used_even_with_new_labels() {
    let mut cluster = Cluster::start().await;
    // After a rollback, the states are outdated and the bookmarks lack the mark of a run with states.
    let states =
        [0, 1, 2].map(|member| fs::read(cluster.storage(member).join("states.log")).unwrap());
    cluster.write_and_check().await;
    cluster.stop_all().await;
    for (member, states) in states.into_iter().enumerate() {
        let bookmarks = cluster.storage(member).join("bookmarks.json");
        let text = fs::read_to_string(&bookmarks).unwrap();
        assert!(text.contains("\"shared\": true,"), "{text}");
        fs::write(&bookmarks, text.replace("\"shared\": true,", "")).unwrap();
        fs::write(cluster.storage(member).join("states.log"), states).unwrap();
        cluster.configure(member, "b");
    }
    cluster.write();
    cluster.start_again([1, 2, 0]).await;
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long drill in real time"]
async fn new_labels_that_reach_one_member_after_the_other_lose_and_repeat_no_line() {
    let mut cluster = Cluster::start().await;
    // The second change brings the first labels back, while the endpoint stores lines without saying so.
    for (job, answer) in [("b", Answer::Accept), ("a", Answer::AcceptButSay(503))] {
        cluster.receiver.answer(answer);
        for member in 0..NAMES.len() {
            cluster.configure(member, job);
            cluster.agents[member].hang_up().unwrap();
            let next = Instant::now() + Duration::from_secs(2);
            cluster
                .write_until("it is the turn of the next member", |_| {
                    Instant::now() > next
                })
                .await;
        }
        cluster
            .write_until("all members read their shares", Cluster::is_shared)
            .await;
        cluster.receiver.answer(Answer::Accept);
        cluster.write_and_check().await;
        cluster.write_and_check().await;
        let stored = cluster.stored();
        for file in &cluster.files {
            let (labels, _) = stored[&file.line(file.written() - 1)].first().unwrap();
            assert!(labels.contains(&format!("job=\"{job}\"")), "{labels}");
        }
    }
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn files_that_only_their_owner_cannot_read_are_read_by_others_until_it_can() {
    let mut cluster = Cluster::start().await;
    cluster.agents[0].terminate(PATIENCE).unwrap();
    fs::remove_file(cluster.path(0, "home").join("logs")).unwrap();
    cluster.agents[0].start_again().unwrap();
    let has_failed =
        |cluster: &Cluster| cluster.metric(0, "loki_source_file_read_errors_total") > 0;
    cluster
        .write_until("the member gets its files and cannot read them", has_failed)
        .await;
    cluster.write_and_check().await;
    cluster.mount(0);
    cluster
        .write_until("the member has its files back", Cluster::is_shared)
        .await;
    cluster.end().await;
}
