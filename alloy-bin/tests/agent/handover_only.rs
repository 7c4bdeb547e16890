//! `--cluster.handover-address`: agents take over each other's undelivered data, and share only pushes and the targets of sums.
#![cfg(feature = "otelcol")]

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use alloy_bin::testing::process::{Flags, Process, Start, free_addresses};
use alloy_bin::testing::wait::until;
use alloy_bin::testing::{Answer, Receiver, Targets};

/// The time after which a test has hung.
const PATIENCE: Duration = Duration::from_secs(60);

/// Starts an agent. `own` are the addresses of its HTTP server and of its handover, and `; ` ends a line.
fn start(folder: &Path, name: &str, text: &str, own: &[SocketAddr], first: SocketAddr) -> Process {
    let config = folder.join(format!("{name}.alloy"));
    std::fs::write(&config, text.replace("; ", "\n")).expect("a writable folder");
    let flags = Flags {
        config,
        folder: folder.to_owned(),
        name,
        address: own[0],
        join: &[],
    };
    let mut start = Start::new(env!("CARGO_BIN_EXE_alloy").into(), &flags);
    start.arguments.extend([
        "--storage.ephemeral".into(),
        format!("--cluster.handover-address={first}").into(),
        format!("--cluster.listen-addr={}", own[1]).into(),
        format!("--cluster.node-name={name}").into(),
    ]);
    let agent = Process::start(start).expect("it starts");
    until("it is ready", [&agent], || agent.is_ready());
    agent
}

fn wait_for_two_members(agent: &Process) {
    until("they meet", [agent], || {
        let page = agent.get("/metrics").expect("it answers");
        page.lines().any(|line| {
            line.starts_with("cluster_node_peers{") && line.ends_with("\"participant\"} 2")
        })
    });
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
    assert!(answer.contains(" 200 "), "{answer}");
}

#[test]
fn each_agent_scrapes_all_targets_in_spite_of_a_clustering_block() {
    check_scrapes(
        "clustering {; enabled = true; fallback = true; }",
        "NAME",
        24,
    );
}

#[test]
#[cfg(feature = "sums")]
fn the_agents_share_the_targets_that_they_add_up_unless_that_is_turned_off() {
    let sum = "aggregate {; match = \"up\"; without = [\"instance\"]; }";
    check_scrapes(sum, "all", 12);
    check_scrapes(
        &format!("{sum}; clustering {{; enabled = true; }}"),
        "all",
        12,
    );
    check_scrapes(
        &format!("{sum}; clustering {{; enabled = false; }}"),
        "NAME",
        24,
    );
}

#[test]
#[cfg(feature = "sums")]
fn agents_with_their_names_in_an_external_label_each_add_up_all_targets() {
    check_scrapes(
        "aggregate {; match = \"up\"; without = [\"instance\"]; }",
        "NAME",
        24,
    );
}

/// Lets two agents scrape 12 targets with these arguments and this external label, and checks the number of targets that they
/// have together. `NAME` stands for the agent's name.
fn check_scrapes(arguments: &str, label: &str, expected: u32) {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let targets = runtime
        .block_on(Targets::start(12, 1))
        .expect("a free port");
    let store = runtime.block_on(Receiver::start()).expect("a free port");
    let text = format!(
        "prometheus.scrape \"all\" {{; targets = {}; forward_to = [prometheus.remote_write.a.receiver]; \
         scrape_interval = \"1s\"; scrape_timeout = \"1s\"; {arguments}; }}; \
         prometheus.remote_write \"a\" {{; external_labels = {{agent = {label:?}}}; endpoint {{; url = {:?}; }}; }}; ",
        targets.to_configuration(),
        store.write_url()
    );
    let (folder, addresses) = (
        tempfile::tempdir().expect("a temporary folder"),
        free_addresses(4).expect("free ports"),
    );
    let agents = [("one", &addresses[..2]), ("two", &addresses[2..])].map(|(name, own)| {
        start(
            folder.path(),
            name,
            &text.replace("NAME", name),
            own,
            addresses[1],
        )
    });
    agents.iter().for_each(wait_for_two_members);
    let before = targets.scrape_counts();
    until("the targets are scraped for a while", &agents, || {
        targets
            .scrape_counts()
            .iter()
            .zip(&before)
            .all(|(now, before)| *now >= before + 4)
    });
    let owned = |agent: &Process| -> u32 {
        let page = agent.get("/metrics").expect("it answers");
        let mut lines = page.lines();
        let line = lines.find(|line| line.starts_with("prometheus_scrape_targets_gauge{"));
        let (_, count) = line
            .and_then(|line| line.rsplit_once(' '))
            .expect("a gauge");
        count.parse().expect("a number")
    };
    until("the agents have their targets", &agents, || {
        agents.iter().map(owned).sum::<u32>() == expected
    });
    for agent in &agents {
        let problems = agent.get("/api/v0/cluster/problems").expect("it answers");
        assert!(
            !problems.contains("Scraped by several members"),
            "{problems}"
        );
    }
}

#[test]
fn a_successor_delivers_the_backlog_with_the_totals_of_its_predecessor() {
    let (folder, addresses) = (
        tempfile::tempdir().expect("a temporary folder"),
        free_addresses(8).expect("free ports"),
    );
    let text = |input: SocketAddr| {
        format!(
            "otelcol.receiver.otlp \"a\" {{; http {{; endpoint = \"{input}\"; }}; output {{; \
             traces = [otelcol.exporter.otlphttp.a.input, otelcol.connector.spanmetrics.a.input]; }}; }}; \
             otelcol.connector.spanmetrics \"a\" {{; histogram {{; explicit {{ }}; }}; metrics_flush_interval = \"1s\"; \
             output {{; metrics = [otelcol.exporter.otlphttp.a.input]; }}; }}; \
             otelcol.exporter.otlphttp \"a\" {{; client {{; endpoint = \"http://{}\"; }}; \
             retry_on_failure {{; initial_interval = \"200ms\"; max_interval = \"1s\"; }}; }}; ",
            addresses[6]
        )
    };
    let mut old = start(
        folder.path(),
        "old",
        &text(addresses[4]),
        &addresses[..2],
        addresses[1],
    );
    let span = r#"{"traceId":"0102030405060708090a0b0c0d0e0f10","spanId":"0102030405060708","name":"checkout"}"#;
    let service = r#"{"attributes":[{"key":"service.name","value":{"stringValue":"shop"}}]}"#;
    post(
        addresses[4],
        "/v1/traces",
        &format!(
            r#"{{"resourceSpans":[{{"resource":{service},"scopeSpans":[{{"spans":[{span}]}}]}}]}}"#
        ),
    );
    let new = start(
        folder.path(),
        "new",
        &text(addresses[5]),
        &addresses[2..4],
        addresses[1],
    );
    wait_for_two_members(&old);
    assert!(old.terminate(PATIENCE).expect("it ends").success());
    std::fs::remove_dir_all(folder.path().join("old")).expect("its volume");

    let (config, stored) = (
        folder.path().join("store.alloy"),
        folder.path().join("stored.json"),
    );
    let text = format!(
        "otelcol.receiver.otlp \"a\" {{; http {{; endpoint = \"{}\"; }}; output {{; traces = [otelcol.exporter.file.a.input]; \
         metrics = [otelcol.exporter.file.a.input]; }}; }}; otelcol.exporter.file \"a\" {{; path = {stored:?}; }}; ",
        addresses[6]
    );
    std::fs::write(&config, text.replace("; ", "\n")).expect("a writable folder");
    let flags = Flags {
        config,
        folder: folder.path().to_owned(),
        name: "store",
        address: addresses[7],
        join: &[],
    };
    let store =
        Process::start(Start::new(env!("CARGO_BIN_EXE_alloy").into(), &flags)).expect("it starts");
    let read = || std::fs::read_to_string(&stored).unwrap_or_default();
    until("the span and its metrics arrive", [&new, &store], || {
        read().contains("resourceSpans") && read().contains("resourceMetrics")
    });
    assert!(
        read().contains("old/otelcol.connector.spanmetrics.a"),
        "{}",
        read()
    );
}

/// The series move to a second pod and back, so the first pod's log has both their oldest and their newest samples.
#[test]
fn backlogs_that_are_handed_over_twice_are_delivered_in_order() {
    const SERIES: u64 = 16;
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let store = runtime.block_on(Receiver::start()).expect("a free port");
    store.answer(Answer::Refuse(503));
    let (folder, addresses) = (
        tempfile::tempdir().expect("a temporary folder"),
        free_addresses(9).expect("free ports"),
    );
    let pod = |number: usize| {
        let own = &addresses[3 * number..];
        let text = format!(
            "otelcol.receiver.otlp \"a\" {{; http {{; endpoint = \"{}\"; }}; output {{; metrics = [otelcol.exporter.prometheus.a.input]; }}; }}; \
             otelcol.exporter.prometheus \"a\" {{; forward_to = [prometheus.remote_write.a.receiver]; }}; \
             prometheus.remote_write \"a\" {{; endpoint {{; url = {:?}; }}; }}; ",
            own[2],
            store.write_url()
        );
        let name = format!("pod-{number}");
        start(folder.path(), &name, &text, own, addresses[1])
    };
    let mut rounds = 0;
    let mut push = || {
        rounds += 1;
        let point = format!(r#"{{"timeUnixNano":"17000000{rounds:02}000000000","asInt":1}}"#);
        let metric = format!(r#"{{"name":"m","gauge":{{"dataPoints":[{point}]}}}}"#);
        let resources = (0..SERIES).map(|number| {
            let name = format!(r#"{{"key":"service.name","value":{{"stringValue":"{number}"}}}}"#);
            format!(
                r#"{{"resource":{{"attributes":[{name}]}},"scopeMetrics":[{{"metrics":[{metric}]}}]}}"#
            )
        });
        let resources = Vec::from_iter(resources).join(",");
        let body = format!(r#"{{"resourceMetrics":[{resources}]}}"#);
        post(addresses[2], "/v1/metrics", &body);
        // The rounds get different stamps.
        std::thread::sleep(Duration::from_millis(200));
    };

    let mut first = pod(0);
    push();
    let mut second = pod(1);
    wait_for_two_members(&first);
    until("the second pod has samples", [&first, &second], || {
        push();
        let page = second.get("/metrics").expect("it answers");
        let mut lines = page.lines();
        lines.any(|line| line.starts_with("alloy_wal_lag_records{") && !line.ends_with(" 0"))
    });
    assert!(second.terminate(PATIENCE).expect("it ends").success());
    push();
    let third = pod(2);
    wait_for_two_members(&first);
    assert!(first.terminate(PATIENCE).expect("it ends").success());

    store.answer(Answer::Accept);
    until("all samples arrive", [&third], || {
        store.counts().samples >= rounds * SERIES
    });
    assert_eq!(store.counts().out_of_order_samples, 0);
}
