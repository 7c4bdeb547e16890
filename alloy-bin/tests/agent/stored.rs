//! The storage folders that released agents have left: this version delivers what waits in their logs, and continues
//! where they stopped reading and scraping. `fixtures/storage` has the folders, with their files compressed.

use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, UNIX_EPOCH};

use alloy_bin::testing::process::{free_addresses, get};
use alloy_bin::testing::wait::until_async;
use alloy_bin::testing::{Counts, Receiver, Scripted};
use tempfile::TempDir;

/// The time after which a test has hung.
const PATIENCE: Duration = Duration::from_secs(60);

/// A process that ends with the test, however that ends.
struct Agent(Child);

impl Drop for Agent {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Copies a folder and unpacks the files that end in `.zst`.
fn unpack(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("a writable folder");
    for entry in std::fs::read_dir(from).expect("the fixture") {
        let path = entry.expect("readable").path();
        let target = to.join(path.file_name().expect("a name"));
        if path.is_dir() {
            unpack(&path, &target);
        } else if path.extension().is_some_and(|extension| extension == "zst") {
            let packed = std::fs::File::open(&path).expect("readable");
            let mut file =
                std::fs::File::create(target.with_extension("")).expect("a writable folder");
            zstd::stream::copy_decode(packed, &mut file).expect("it is packed");
        } else {
            std::fs::copy(&path, &target).expect("a writable folder");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_0_1_0_has_stored_is_delivered_and_continued() {
    check_release("0.1.0", 8).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_20f842f_has_stored_is_delivered_and_continued() {
    check_release("20f842f", 8).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_0_2_0_has_stored_is_delivered_and_continued() {
    check_release("0.2.0", 12).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_0_3_0_has_stored_is_delivered_and_continued() {
    check_release("0.3.0", 12).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_0_4_0_has_stored_is_delivered_and_continued() {
    check_release("0.4.0", 8).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_0_5_0_has_stored_is_delivered_and_continued() {
    check_release("0.5.0", 8).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_0_6_0_has_stored_is_delivered_and_continued() {
    check_release("0.6.0", 8).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_series_in_the_file_sums_of_each_release_keep_their_room_in_the_budget() {
    for fixture in ["0.5.0-sums", "0.6.0-sums"] {
        assert_eq!(sent_stock(Stored::unpack(fixture).await).await, "cd");
    }

    // Without the file, the first series of the page get that room.
    let stored = Stored::unpack("0.5.0-sums").await;
    let file = stored.folder.path().join("prometheus.scrape.shop/sums");
    std::fs::remove_file(file).expect("the fixture has it");
    assert_eq!(sent_stock(stored).await, "ab");
}

/// Returns the items whose series `stock` are sent, when the page has two new ones before those that the release has sent.
async fn sent_stock(mut stored: Stored) -> String {
    const PAGE: &str = r#"# TYPE orders_total counter
orders_total{item="a"} 8
orders_total{item="b"} 9
# TYPE stock gauge
stock{item="a"} 1
stock{item="b"} 1
stock{item="c"} 1
stock{item="d"} 1
"#;
    // The file knows a target by its labels, so the address stays, and a proxy serves the page.
    let pages = std::iter::repeat_n(("/metrics", 200, PAGE.to_owned()), 60);
    let proxy = Scripted::start(pages).await.expect("a free port");
    stored.configure("http://127.0.0.1:17779", &proxy.url());
    stored.start(&[]);
    let sent = || -> String {
        stored.receiver.inspect(|recorded| {
            let is_sent = |item: &&str| {
                let labels = [("__name__", "stock"), ("item", *item)];
                recorded.series_with(&labels).next().is_some()
            };
            ["a", "b", "c", "d"].into_iter().filter(is_sent).collect()
        })
    };
    until_async("two series arrive", [], || sent().len() >= 2).await;
    sent()
}

#[tokio::test(flavor = "multi_thread")]
async fn data_that_0_4_0_has_set_aside_arrives_in_order_before_newer_data() {
    const SAMPLES: usize = 15;
    let mut stored = Stored::unpack("0.4.0-set-aside").await;
    stored.append("poison.log", "a new line");
    stored.start(&[]);
    stored.wait_for(|counts| counts.lines >= 14).await;
    assert_eq!(
        stored.lines(),
        Vec::from_iter(stored.read("poison.log").lines())
    );
    let times = || -> Vec<i64> {
        stored.receiver.inspect(|recorded| {
            let series = recorded.series_with(&[("instance", "poison")]);
            let samples = series.flat_map(|(_, series)| &series.arrivals);
            samples.map(|sample| sample.timestamp_ms).collect()
        })
    };
    until_async("a new sample arrives", [], || times().len() > SAMPLES).await;
    assert!(times().is_sorted(), "{:?}", times());
    assert_eq!(stored.old_samples(), SAMPLES);
}

#[tokio::test(flavor = "multi_thread")]
async fn differences_that_0_2_0_has_stored_arrive_with_their_values() {
    const SAMPLES: u64 = 42 * 65;
    let mut stored = Stored::unpack("0.2.0-differences").await;
    stored.start(&[]);
    let counts = stored.wait_for(|counts| counts.samples >= SAMPLES).await;
    assert_eq!((counts.samples, counts.duplicate_samples), (SAMPLES, 0));
    // Each series is its factor times the number of the scrape.
    let values = |factor: u32| {
        let label = factor.to_string();
        stored.receiver.inspect(|recorded| {
            let labels = [("factor", label.as_str())];
            let series = recorded.series_with(&labels);
            let samples = series.flat_map(|(_, series)| &series.arrivals);
            samples.map(|sample| sample.value()).collect::<Vec<f64>>()
        })
    };
    for factor in 0..60 {
        let expected: Vec<f64> = (535..=576)
            .map(|scrape| f64::from(scrape * factor))
            .collect();
        assert_eq!(values(factor), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_of_0_2_0_delivers_its_own_and_its_adopted_wal_and_continues_shared_files() {
    const OWN_SAMPLES: usize = 77 * 6;
    const ADOPTED_SAMPLES: usize = 12 * 6;
    const LINES: u64 = 6 * 21;
    let mut stored = Stored::unpack("0.2.0-member").await;
    for file in 0..6 {
        stored.append(
            &format!("app-{file}.log"),
            &format!("line 21 of file {file}"),
        );
    }
    stored.start(&[
        "--cluster.enabled",
        "--cluster.name=recorded",
        "--cluster.node-name=b",
        "--cluster.backlog-wait=1s",
    ]);
    stored.wait_for(|counts| counts.lines >= LINES).await;
    until_async("the samples of both WALs arrive", [], || {
        stored.old_samples() >= OWN_SAMPLES + ADOPTED_SAMPLES
    })
    .await;
    let counts = stored.receiver.counts();
    assert_eq!(
        (counts.lines, counts.doubled_lines),
        (LINES, 0),
        "{counts:?}"
    );
    assert_eq!(stored.old_samples(), OWN_SAMPLES + ADOPTED_SAMPLES);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_component_with_a_new_name_continues_at_the_positions_of_each_release() {
    for release in [
        "0.1.0", "20f842f", "0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0",
    ] {
        let mut stored = Stored::unpack(release).await;
        let old = stored.read("app.log");
        stored.append("app.log", "line 61 is new");
        stored.configure("loki.source.file \"app\"", "loki.source.file \"shop\"");
        stored.start(&[]);
        until_async("the new line arrives", [], || {
            stored.lines().iter().any(|line| line == "line 61 is new")
        })
        .await;
        assert_eq!(
            stored.lines().join("\n"),
            format!("{old}line 61 is new"),
            "{release}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn files_continue_at_the_changed_bookmarks_of_0_3_0() {
    let mut stored = Stored::unpack("0.3.0-changes").await;
    let mut expected = Vec::new();
    for file in 0..6 {
        let name = format!("app-{file}.log");
        stored.append(&name, &format!("the last line of file {file}"));
        expected.extend(stored.read(&name).lines().map(str::to_owned));
    }
    stored.start(&[]);
    until_async("the last line of each file arrives", [], || {
        let lines = stored.lines();
        let last = lines.iter().filter(|line| line.starts_with("the last"));
        last.count() == 6
    })
    .await;
    let mut lines = stored.lines();
    lines.sort();
    expected.sort();
    assert_eq!(lines, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_a_member_of_0_3_0_holds_is_adopted_and_delivered() {
    check_copy("0.3.0-copies", (27 + 21) * 6).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_a_member_of_0_4_0_holds_is_adopted_and_delivered() {
    check_copy("0.4.0-copies", (35 + 29) * 6).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_a_member_of_0_5_0_holds_is_adopted_and_delivered() {
    check_copy("0.5.0-copies", (35 + 28) * 6).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_a_member_of_0_6_0_holds_is_adopted_and_delivered() {
    check_copy("0.6.0-copies", (40 + 32) * 6).await;
}

/// `samples` is the sum of the member's own WAL and of the copy.
async fn check_copy(fixture: &str, samples: usize) {
    let mut stored = Stored::unpack(fixture).await;
    stored.start(&[
        "--cluster.enabled",
        "--cluster.name=recorded",
        "--cluster.node-name=b",
        "--cluster.backlog-wait=1s",
    ]);
    until_async("the samples of the WAL and of the copy arrive", [], || {
        stored.old_samples() >= samples
    })
    .await;
    assert_eq!(stored.old_samples(), samples);
}

#[tokio::test(flavor = "multi_thread")]
async fn data_that_0_3_0_has_kept_as_refused_is_listed_and_sent_again() {
    let mut stored = Stored::unpack("0.3.0-refused").await;
    let list = stored.refused_tool("list");
    assert!(list.contains("400 Bad Request: wrong place"), "{list}");
    stored.start(&[]);
    until_async("the agent is ready", [], || {
        get(stored.address, "/-/ready").is_ok()
    })
    .await;
    stored.refused_tool("resend");
    stored.wait_for(|counts| counts.lines >= 3).await;
    let mut lines = stored.lines();
    lines.sort();
    assert_eq!(lines, Vec::from_iter(stored.read("app.log").lines()));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_good_configuration_of_0_3_0_runs_instead_of_the_refused_one() {
    let mut stored = Stored::unpack("0.3.0-rollout").await;
    stored.append("app.log", "a new line");
    stored.start(&["--config.staged-rollout"]);
    // Only the last good configuration sends lines.
    stored.wait_for(|counts| counts.lines >= 1).await;
    assert_eq!(stored.lines(), ["a new line"]);
    until_async("the reason of the refusal is known", [], || {
        let problems = get(stored.address, "/api/v0/problems");
        problems.is_ok_and(|problems| problems.contains("had 38 items"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_configuration_that_0_4_0_has_got_from_another_member_does_not_run() {
    let mut stored = Stored::unpack("0.4.0-fetched").await;
    stored.start(&["--config.staged-rollout"]);
    // Only the member's own file sends lines.
    stored.wait_for(|counts| counts.lines >= 1).await;
    let said = stored.read("stderr");
    assert!(!said.contains("is tried here"), "{said}");
}

/// Each sink, with `WAL` in the place of its block `wal`, and `;` for a new line.
const SINKS: &str = r#"
prometheus.remote_write "a" { endpoint { url = "http://ADDRESS/" }; WAL }
loki.write "a" { endpoint { url = "http://ADDRESS/" }; WAL }
pyroscope.write "a" { endpoint { url = "http://ADDRESS/" }; WAL }
otelcol.exporter.otlp "a" { client { endpoint = "ADDRESS" }; WAL }
otelcol.exporter.otlphttp "a" { client { endpoint = "http://ADDRESS" }; WAL }
otelcol.exporter.loadbalancing "a" {
  resolver { static { hostnames = ["ADDRESS"] } }
  protocol { otlp { client { }; WAL } }
}
"#;
/// The number of their logs: each exporter of OTLP has one for each signal.
const SINK_LOGS: usize = 3 + 3 * 3;

#[cfg(target_os = "linux")]
#[test]
fn every_sink_maps_its_segments_if_its_wal_block_says_so() {
    // The folder for temporary files may be on a file system that is refused.
    let folder = tempfile::tempdir_in("/dev/shm").expect("a temporary folder");
    let endpoint = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let sinks = SINKS.replace(
        "ADDRESS",
        &endpoint.local_addr().expect("bound").to_string(),
    );
    let config = sinks
        .replace("WAL", r#"wal { mmap = true; segment_bytes = "1MiB" }"#)
        .replace(';', "\n");
    std::fs::write(folder.path().join("config.alloy"), config).expect("writable");
    let agent = Command::new(env!("CARGO_BIN_EXE_alloy"))
        .args([
            "run",
            "config.alloy",
            "--storage.path=.",
            "--server.http.listen-addr=127.0.0.1:0",
        ])
        .current_dir(folder.path())
        .stdin(Stdio::null())
        .stderr(std::fs::File::create(folder.path().join("stderr")).expect("writable"))
        .spawn();
    let mut agent = Agent(agent.expect("it starts"));
    let started = std::time::Instant::now();
    loop {
        let said = std::fs::read_to_string(folder.path().join("stderr")).expect("a text");
        if said.matches("mmap=true").count() == SINK_LOGS {
            break;
        }
        let is_running = agent.0.try_wait().expect("a child").is_none();
        assert!(
            is_running && !said.contains("mmap=false") && started.elapsed() < PATIENCE,
            "{said}"
        );
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// A copy of a fixture, with a receiver for its samples and lines.
struct Stored {
    agent: Option<Agent>,
    folder: TempDir,
    receiver: Receiver,
    /// The address of the agent's API.
    address: SocketAddr,
    unpacked_ms: i64,
}

impl Stored {
    async fn unpack(name: &str) -> Stored {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/storage");
        unpack(&fixtures.join(name), folder.path());
        let ports = free_addresses(3).expect("free ports");
        let stored = Stored {
            agent: None,
            folder,
            receiver: Receiver::start().await.expect("a free port"),
            address: ports[0],
            unpacked_ms: UNIX_EPOCH.elapsed().expect("a clock").as_millis() as i64,
        };
        // The endpoints have other URLs than before: what waited for the old ones is theirs.
        stored.configure(
            "http://127.0.0.1:17777/api/v1/write",
            &stored.receiver.write_url(),
        );
        stored.configure(
            "http://127.0.0.1:17777/loki/api/v1/push",
            &stored.receiver.push_url(),
        );
        stored.configure("127.0.0.1:17778", &ports[1].to_string());
        stored.configure("127.0.0.1:17780", &ports[2].to_string());
        stored
    }

    fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.folder.path().join(file)).expect("a text")
    }

    fn append(&self, file: &str, line: &str) {
        let text = format!("{}{line}\n", self.read(file));
        std::fs::write(self.folder.path().join(file), text).expect("writable");
    }

    fn configure(&self, old: &str, new: &str) {
        let text = self.read("config.alloy").replace(old, new);
        std::fs::write(self.folder.path().join("config.alloy"), text).expect("writable");
    }

    fn start(&mut self, flags: &[&str]) {
        let log = std::fs::File::create(self.folder.path().join("stderr")).expect("writable");
        let agent = Command::new(env!("CARGO_BIN_EXE_alloy"))
            .args(["run", "config.alloy", "--storage.path=."])
            .arg(format!("--server.http.listen-addr={}", self.address))
            .args(flags)
            .env("PUSH_URL", self.receiver.push_url())
            .current_dir(self.folder.path())
            .stdin(Stdio::null())
            .stderr(log)
            .spawn();
        self.agent = Some(Agent(agent.expect("it starts")));
    }

    async fn wait_for(&self, holds: impl Fn(&Counts) -> bool) -> Counts {
        let counts = self.receiver.wait_for(PATIENCE, holds).await;
        counts.unwrap_or_else(|counts| panic!("{counts:?}\n{}", self.read("stderr")))
    }

    /// Runs a command of `alloy tools refused` on the folder, and returns its output.
    fn refused_tool(&self, command: &str) -> String {
        let mut tool = Command::new(env!("CARGO_BIN_EXE_alloy"));
        tool.args(["tools", "refused", command])
            .arg(self.folder.path());
        let output = tokio::task::block_in_place(|| tool.output()).expect("it starts");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).expect("a text")
    }

    /// Returns the received lines, stream by stream.
    fn lines(&self) -> Vec<String> {
        self.receiver.inspect(|recorded| {
            let streams = recorded.streams.values();
            let arrivals = streams.flat_map(|stream| &stream.arrivals);
            arrivals.map(|arrival| arrival.line.to_string()).collect()
        })
    }

    /// Returns the number of received samples that the released agent has scraped.
    fn old_samples(&self) -> usize {
        self.receiver.inspect(|recorded| {
            let samples = recorded.series.values().flat_map(|series| &series.arrivals);
            samples
                .filter(|sample| sample.timestamp_ms < self.unpacked_ms - 1000)
                .count()
        })
    }
}

async fn check_release(release: &str, old_samples: usize) {
    let mut stored = Stored::unpack(release).await;
    let old = stored.read("app.log");
    stored.append("app.log", "line 61 is new");
    let traces = Scripted::start([("/v1/traces", 200, String::new())])
        .await
        .expect("a free port");
    stored.configure("http://127.0.0.1:17777\"", &format!("{}\"", traces.url()));
    stored.start(&[]);

    let has_all = |counts: &Counts| counts.lines >= 61 && counts.samples > old_samples as u64;
    let counts = stored.wait_for(has_all).await;
    assert_eq!(
        (counts.lines, counts.doubled_lines, counts.duplicate_samples),
        (61, 0, 0),
        "{counts:?}"
    );
    let sent = async {
        let is_sent = |page: String| {
            page.lines().any(|line| {
                line.starts_with("otelcol_exporter_sent_spans_total") && line.ends_with(" 1")
            })
        };
        while !get(stored.address, "/metrics").is_ok_and(is_sent) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(PATIENCE, sent)
        .await
        .unwrap_or_else(|_| panic!("{}", stored.read("stderr")));
    stored.agent = None;

    assert_eq!(stored.lines().join("\n"), format!("{old}line 61 is new"));
    assert_eq!(stored.old_samples(), old_samples);
    assert_eq!(traces.mistakes(), [""; 0]);
}
