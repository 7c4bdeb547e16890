//! The storage folders that released agents have left: this version delivers what waits in their logs, and continues
//! where they stopped reading and scraping. `fixtures/storage` has the folders, with their files compressed.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use alloy_bin::testing::process::{free_addresses, get};
use alloy_bin::testing::{Receiver, Scripted};

/// The time after which a test has hung.
const PATIENCE: Duration = Duration::from_secs(60);
/// The samples that wait in the log.
const OLD_SAMPLES: usize = 8;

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
    check_release("0.1.0").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_20f842f_has_stored_is_delivered_and_continued() {
    check_release("20f842f").await;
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

async fn check_release(release: &str) {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/fixtures/storage")
        .join(release);
    unpack(&fixture, folder.path());
    let log = folder.path().join("app.log");
    let old = std::fs::read_to_string(&log).expect("a text");
    std::fs::write(&log, format!("{old}line 61 is new\n")).expect("writable");

    // The endpoints have other URLs than before: what waited for the old ones is theirs.
    let receiver = Receiver::start().await.expect("a free port");
    let traces = Scripted::start([("/v1/traces", 200, String::new())])
        .await
        .expect("a free port");
    let ports = free_addresses(2).expect("free ports");
    let config = std::fs::read_to_string(folder.path().join("config.alloy")).expect("a text");
    let config = config
        .replace("http://127.0.0.1:17777/api/v1/write", &receiver.write_url())
        .replace(
            "http://127.0.0.1:17777/loki/api/v1/push",
            &receiver.push_url(),
        )
        .replace("http://127.0.0.1:17777", &traces.url())
        .replace("127.0.0.1:17778", &ports[0].to_string());
    std::fs::write(folder.path().join("config.alloy"), config).expect("writable");

    let started = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .expect("a clock")
        .as_millis() as i64;
    let agent = Command::new(env!("CARGO_BIN_EXE_alloy"))
        .args([
            "run",
            "config.alloy",
            "--storage.path=.",
            &format!("--server.http.listen-addr={}", ports[1]),
        ])
        .current_dir(folder.path())
        .stdin(Stdio::null())
        .stderr(std::fs::File::create(folder.path().join("stderr")).expect("writable"))
        .spawn();
    let agent = Agent(agent.expect("it starts"));
    let last_words = || std::fs::read_to_string(folder.path().join("stderr")).unwrap_or_default();
    let has_all = receiver.wait_for(PATIENCE, |counts| {
        counts.lines >= 61 && counts.samples > OLD_SAMPLES as u64
    });
    let counts = has_all
        .await
        .unwrap_or_else(|counts| panic!("{counts:?}\n{}", last_words()));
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
        while !get(ports[1], "/metrics").is_ok_and(is_sent) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(PATIENCE, sent)
        .await
        .unwrap_or_else(|_| panic!("{}", last_words()));
    drop(agent);

    receiver.inspect(|recorded| {
        let lines = recorded
            .streams
            .values()
            .flat_map(|stream| &stream.arrivals);
        let lines: Vec<&str> = lines.map(|arrival| &*arrival.line).collect();
        assert_eq!(lines.join("\n"), format!("{old}line 61 is new"));
        let samples = recorded.series.values().flat_map(|series| &series.arrivals);
        assert_eq!(
            samples
                .filter(|sample| sample.timestamp_ms < started - 1000)
                .count(),
            OLD_SAMPLES
        );
    });
    assert_eq!(traces.mistakes(), [""; 0]);
}
