//! A member that leaves during an outage hands the log of every kind of endpoint to a member that stays. The last member
//! counts what stays on its volume.
#![cfg(all(feature = "otelcol", feature = "pyroscope"))]

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use alloy_bin::testing::process::{Flags, Process, Start, free_addresses};
use alloy_bin::testing::wait::until;

/// The time after which a test has hung.
const PATIENCE: Duration = Duration::from_secs(60);

/// The components that keep a log for an endpoint, each with its counter of acknowledged items or bytes.
const SINKS: [(&str, &str); 6] = [
    ("loki.write", "loki_write_sent_entries_total"),
    (
        "otelcol.exporter.loadbalancing",
        "otelcol_exporter_sent_spans_total",
    ),
    ("otelcol.exporter.otlp", "otelcol_exporter_sent_spans_total"),
    (
        "otelcol.exporter.otlphttp",
        "otelcol_exporter_sent_log_records_total",
    ),
    (
        "prometheus.remote_write",
        "prometheus_remote_storage_samples_total",
    ),
    ("pyroscope.write", "pyroscope_write_sent_profiles_total"),
];

/// Receives OTLP and profiles, and sends them to all kinds of endpoints. `; ` ends a line.
const MEMBER: &str = r#"
otelcol.receiver.otlp "a" {; http {; endpoint = "127.0.0.1:OTLP_IN"; }; output {
  metrics = [otelcol.exporter.prometheus.a.input]
  logs    = [otelcol.exporter.loki.a.input, otelcol.exporter.otlphttp.a.input]
  traces  = [otelcol.exporter.otlp.a.input, otelcol.exporter.loadbalancing.a.input]
}; }
pyroscope.receive_http "a" {; http {; listen_port = PROFILES_IN; }; forward_to = [pyroscope.write.a.receiver]; }
otelcol.exporter.prometheus "a" {; forward_to = [prometheus.remote_write.a.receiver]; }
otelcol.exporter.loki "a" {; forward_to = [loki.write.a.receiver]; }
prometheus.remote_write "a" {; endpoint {; url = "http://127.0.0.1:SAMPLES/api/v1/metrics/write"; }; }
loki.write "a" {; endpoint {; url = "http://127.0.0.1:LINES/loki/api/v1/push"; max_backoff_period = "1s"; }; }
pyroscope.write "a" {; endpoint {; url = "http://127.0.0.1:PROFILES"; max_backoff_period = "1s"; }; }
otelcol.exporter.otlphttp "a" {; client {; endpoint = "http://127.0.0.1:HTTP"; }; retry_on_failure RETRY; }
otelcol.exporter.otlp "a" {; client {; endpoint = "127.0.0.1:GRPC"; tls {; insecure = true; }; }; retry_on_failure RETRY; }
otelcol.exporter.loadbalancing "a" {
  resolver {; static {; hostnames = ["127.0.0.1:GRPC"]; }; }
  protocol {; otlp {; client {; tls {; insecure = true; }; }; retry RETRY; }; }
}
"#;

/// Takes everything.
const STORE: &str = r#"
prometheus.receive_http "a" {; http {; listen_port = SAMPLES; }; forward_to = []; }
loki.source.api "a" {; http {; listen_port = LINES; }; forward_to = []; }
pyroscope.receive_http "a" {; http {; listen_port = PROFILES; }; forward_to = []; }
otelcol.receiver.otlp "a" {; http {; endpoint = "127.0.0.1:HTTP"; }; grpc {; endpoint = "127.0.0.1:GRPC"; }; output { }; }
"#;

/// The agents' folder and addresses.
struct World {
    folder: tempfile::TempDir,
    members: Vec<SocketAddr>,
    store: Vec<SocketAddr>,
}

impl World {
    /// Starts an agent. `inputs` are the addresses for OTLP and for profiles.
    fn start(&self, name: &str, text: &str, address: SocketAddr, inputs: &[SocketAddr]) -> Process {
        let retry = r#"{; initial_interval = "200ms"; max_interval = "1s"; }"#;
        let mut text = text.replace("RETRY", retry).replace("; ", "\n");
        let ports = ["OTLP_IN", "PROFILES_IN"].iter().zip(inputs);
        for (word, address) in ports.chain(
            ["SAMPLES", "LINES", "PROFILES", "HTTP", "GRPC"]
                .iter()
                .zip(&self.store),
        ) {
            text = text.replace(word, &address.port().to_string());
        }
        let config = self.folder.path().join(format!("{name}.alloy"));
        std::fs::write(&config, text).expect("a writable folder");
        let join = if self.members.contains(&address) {
            &self.members[..]
        } else {
            &[]
        };
        let flags = Flags {
            config,
            folder: self.folder.path().to_owned(),
            name,
            address,
            join,
        };
        let agent = Process::start(Start::new(env!("CARGO_BIN_EXE_alloy").into(), &flags))
            .expect("it starts");
        until("it is ready", [&agent], || agent.is_ready());
        agent
    }
}

/// Returns the sum of the metric's series that have this text in their labels.
fn sum(agent: &Process, metric: &str, label: &str) -> f64 {
    let page = agent.get("/metrics").expect("it answers");
    let lines = page
        .lines()
        .filter(|line| line.starts_with(&format!("{metric}{{")) && line.contains(label));
    lines
        .filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok())
        .sum()
}

fn post(address: SocketAddr, path: &str, body: &str) {
    let mut stream = TcpStream::connect(address).expect("it listens");
    let head = format!(
        "POST {path} HTTP/1.0\r\nContent-Type: application/json\r\nContent-Length: {}",
        body.len()
    );
    write!(stream, "{head}\r\n\r\n{body}").expect("it reads");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("it answers");
    assert!(answer.contains(" 200 "), "{path}: {answer}");
}

fn push_all_signals(inputs: &[SocketAddr]) {
    let point =
        r#"{"name":"m","gauge":{"dataPoints":[{"timeUnixNano":"1700000000000000000","asInt":1}]}}"#;
    let span =
        r#"{"traceId":"0102030405060708090a0b0c0d0e0f10","spanId":"0102030405060708","name":"s"}"#;
    let line = r#"{"body":{"stringValue":"line"}}"#;
    post(
        inputs[0],
        "/v1/metrics",
        &format!(r#"{{"resourceMetrics":[{{"scopeMetrics":[{{"metrics":[{point}]}}]}}]}}"#),
    );
    post(
        inputs[0],
        "/v1/traces",
        &format!(r#"{{"resourceSpans":[{{"scopeSpans":[{{"spans":[{span}]}}]}}]}}"#),
    );
    post(
        inputs[0],
        "/v1/logs",
        &format!(r#"{{"resourceLogs":[{{"scopeLogs":[{{"logRecords":[{line}]}}]}}]}}"#),
    );
    post(inputs[1], "/ingest?name=app", "main;work 1\n");
}

#[test]
fn the_test_has_every_component_with_a_log() {
    let mut documented = BTreeSet::new();
    for page in std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/components"))
        .expect("docs")
    {
        let path = page.expect("readable").path();
        let name = path
            .file_stem()
            .expect("a name")
            .to_string_lossy()
            .into_owned();
        // That component only names the block as an alternative to itself.
        if std::fs::read_to_string(&path).is_ok_and(|text| text.contains("`wal`"))
            && name != "otelcol.storage.file"
        {
            documented.insert(name);
        }
    }
    assert_eq!(Vec::from_iter(documented), SINKS.map(|(name, _)| name));
}

#[test]
#[ignore = "a long drill in real time"]
fn every_kind_of_log_goes_to_a_member_that_stays() {
    let addresses = free_addresses(12).expect("free ports");
    let (members, store) = (addresses[..2].to_vec(), addresses[2..7].to_vec());
    let world = World {
        folder: tempfile::tempdir().expect("a temporary folder"),
        members,
        store,
    };
    let mut one = world.start("one", MEMBER, addresses[0], &addresses[7..9]);
    push_all_signals(&addresses[7..9]);
    let mut two = world.start("two", MEMBER, addresses[1], &addresses[9..11]);
    until("they meet", [&one], || {
        sum(&one, "cluster_node_peers", "participant") == 2.0
    });

    assert!(one.terminate(PATIENCE).expect("it ends").success());
    assert!(
        one.last_words(1).ends_with("msg=stopped"),
        "{}",
        one.last_words(30)
    );
    std::fs::remove_dir_all(world.folder.path().join("one")).expect("its volume");
    for (sink, _) in SINKS {
        assert!(
            sum(&two, "alloy_wal_adopted_records", &format!("\"{sink}.a\"")) > 0.0,
            "{sink}"
        );
    }
    let records = sum(&two, "alloy_wal_adopted_records", "");

    assert!(two.terminate(PATIENCE).expect("it ends").success());
    let counted = two
        .last_words(1)
        .contains(&format!("undelivered_records={records} "));
    assert!(counted, "{records}: {}", two.last_words(30));
    let _store = world.start("store", STORE, addresses[11], &[]);
    two.start_again().expect("it has ended");
    until("it is ready", [&two], || two.is_ready());
    for (sink, sent) in SINKS {
        until(sink, [&two], || {
            sum(&two, sent, &format!("\"{sink}.a\"")) > 0.0
        });
    }
    until("the logs are empty", [&two], || {
        sum(&two, "alloy_wal_lag_records", "") == 0.0
    });
}
