//! A gateway for several tenants, lines over TCP, and the way back to Grafana Alloy.
#![cfg(feature = "otelcol")]

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use alloy_bin::testing::process::{Flags, Process, Start, free_addresses};
use alloy_bin::testing::wait::{PATIENCE, until};
use axum::http::{HeaderMap, StatusCode};
use serde_json::{Value as Json, json};

const TENANTS: [&str; 3] = ["blue", "green", "nobody"];
/// `; ` ends a line.
const EXPORTER: &str = r#"otelcol.auth.headers "t" {; header {; key = "X-Scope-OrgID"; from_context = "Tenant"; default_value = "nobody"; }; }
    otelcol.exporter.otlphttp "out" {; encoding = "json"; retry_on_failure {; initial_interval = "50ms"; max_interval = "100ms"; }
    client {; endpoint = "http://STORE"; compression = "none"; auth = otelcol.auth.headers.t.handler; }; }; "#;
const GATEWAY: &str = r#"otelcol.receiver.otlp "in" {; http {; endpoint = "PORT"; include_metadata = true; }
    output {; traces = [otelcol.processor.tail_sampling.all.input]; }; }
    otelcol.processor.tail_sampling "all" {; decision_wait = "200ms"; policy {; name = "all"; type = "always_sample"; }
    output {; traces = [otelcol.processor.batch.b.input]; }; }
    otelcol.processor.batch "b" {; metadata_keys = ["tenant"]; output {; traces = [otelcol.exporter.otlphttp.out.input]; }; }; "#;

/// An endpoint for OTLP as JSON.
#[derive(Default)]
struct Store {
    is_down: AtomicBool,
    /// Each span or log record, with the tenant of its request.
    items: Mutex<Vec<(String, Json)>>,
}

impl Store {
    async fn start() -> (Arc<Store>, SocketAddr) {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0")
            .await
            .expect("a free port");
        let (store, address) = (
            Arc::new(Store::default()),
            listener.local_addr().expect("it is bound"),
        );
        let shared = store.clone();
        let answer =
            move |headers: HeaderMap, body: String| async move { shared.take(&headers, &body) };
        tokio::spawn(async { axum::serve(listener, axum::Router::new().fallback(answer)).await });
        (store, address)
    }

    fn take(&self, headers: &HeaderMap, body: &str) -> StatusCode {
        if self.is_down.load(Relaxed) {
            return StatusCode::SERVICE_UNAVAILABLE;
        }
        let mut level = vec![serde_json::from_str(body).unwrap_or(Json::Null)];
        for names in [
            ["resourceSpans", "resourceLogs"],
            ["scopeSpans", "scopeLogs"],
            ["spans", "logRecords"],
        ] {
            let members = |parent: &Json| {
                names
                    .iter()
                    .filter_map(|name| parent[name].as_array().cloned())
                    .flatten()
                    .collect::<Vec<_>>()
            };
            level = level.iter().flat_map(members).collect();
        }
        let tenant = headers
            .get("x-scope-orgid")
            .map_or("", |value| value.to_str().expect("a tenant in ASCII"));
        self.items
            .lock()
            .expect("no panic")
            .extend(level.into_iter().map(|item| (tenant.to_owned(), item)));
        StatusCode::OK
    }

    fn len(&self) -> usize {
        self.items.lock().expect("no panic").len()
    }
}

fn start(folder: &Path, name: &str, config: &str, [address, join]: [&[SocketAddr]; 2]) -> Process {
    let flags = Flags {
        config: folder.join(format!("{name}.alloy")),
        folder: folder.to_owned(),
        name,
        address: address[0],
        join,
    };
    std::fs::write(&flags.config, config.replace("; ", "\n")).expect("a writable folder");
    let agent =
        Process::start(Start::new(env!("CARGO_BIN_EXE_alloy").into(), &flags)).expect("it starts");
    until("the agent is ready", [&agent], || agent.is_ready());
    agent
}

/// Sends 20 spans for each tenant, which are named like it. The tenants use the same traces.
fn send_spans(address: SocketAddr, round: u64) {
    for (number, tenant) in TENANTS.iter().enumerate() {
        let span = |trace| json!({"traceId": format!("{round:016x}{trace:016x}"), "spanId": format!("{:016x}", number + 1), "name": tenant});
        let body = json!({"resourceSpans": [{"scopeSpans": [{"spans": Vec::from_iter((1..=20).map(span))}]}]}).to_string();
        let header = if *tenant == "nobody" {
            "other"
        } else {
            "tenant"
        };
        let (mut stream, mut answer) = (
            TcpStream::connect(address).expect("it listens"),
            String::new(),
        );
        let head = "POST /v1/traces HTTP/1.1\r\nhost: a\r\ncontent-type: application/json\r\nconnection: close";
        write!(
            stream,
            "{head}\r\n{header}: {tenant}\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        )
        .expect("it reads");
        stream.read_to_string(&mut answer).expect("it answers");
        assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_stays_with_its_spans_on_every_way() {
    let ((store, endpoint), folder) = (Store::start().await, tempfile::tempdir().unwrap());
    let addresses = free_addresses(4).unwrap();
    let member = |name: &str, number: usize| {
        let config = [GATEWAY, EXPORTER]
            .concat()
            .replace("STORE", &endpoint.to_string());
        let config = config.replace("PORT", &addresses[2 + number].to_string());
        start(
            folder.path(),
            name,
            &config,
            [&addresses[number..], &addresses[..=number]],
        )
    };
    store.is_down.store(true, Relaxed);
    let mut one = member("one", 0);
    send_spans(addresses[2], 1);
    one.kill().unwrap();
    one.start_again().unwrap();
    let two = member("two", 1);
    let has_met = |agent: &Process| {
        agent
            .get("/metrics")
            .is_ok_and(|page| page.contains("cluster_node_peers{state=\"participant\"} 2"))
    };
    until("the members meet", [&one, &two], || {
        has_met(&one) && has_met(&two) && one.is_ready()
    });
    // Some traces belong to the other member.
    send_spans(addresses[2], 2);
    one.terminate(PATIENCE).unwrap();
    store.is_down.store(false, Relaxed);
    until("the second member delivers all spans", [&one, &two], || {
        store.len() >= 120
    });
    let items = store.items.lock().unwrap();
    assert_eq!(items.len(), 120);
    for (tenant, span) in items.iter() {
        assert_eq!(span["name"], **tenant);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lines_over_tcp_outlast_a_stop() {
    let ((store, endpoint), folder) = (Store::start().await, tempfile::tempdir().unwrap());
    let addresses = free_addresses(2).unwrap();
    let receiver = r#"otelcol.receiver.tcplog "in" {; listen_address = "PORT"; output {; logs = [otelcol.exporter.otlphttp.out.input]; }; }; "#;
    let config = [receiver, EXPORTER]
        .concat()
        .replace("STORE", &endpoint.to_string());
    let mut agent = start(
        folder.path(),
        "one",
        &config.replace("PORT", &addresses[1].to_string()),
        [&addresses, &[]],
    );
    store.is_down.store(true, Relaxed);
    let mut sender = TcpStream::connect(addresses[1]).unwrap();
    sender.write_all(b"same\r\nsame\nno end").unwrap();
    agent.terminate(PATIENCE).unwrap();
    store.is_down.store(false, Relaxed);
    agent.start_again().unwrap();
    until("the lines arrive", [&agent], || store.len() >= 3);
    let items = store.items.lock().unwrap();
    let bodies: Vec<_> = items
        .iter()
        .map(|(_, record)| &record["body"]["stringValue"])
        .collect();
    assert_eq!(bodies, ["same", "same", "no end"]);
    assert_ne!(
        items[0].1["observedTimeUnixNano"],
        items[1].1["observedTimeUnixNano"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn positions_for_alloy_are_written_only_behind_delivered_lines() {
    let ((store, endpoint), folder) = (Store::start().await, tempfile::tempdir().unwrap());
    let file = folder.path().join("it's: \"a\".log");
    std::fs::write(&file, "one\ntwo\n").unwrap();
    let source = r#"loki.source.file "f" {; targets = [{__path__ = FILE, job = "a"}]; forward_to = [otelcol.receiver.loki.l.receiver]; }
        otelcol.receiver.loki "l" {; output {; logs = [otelcol.exporter.otlphttp.out.input]; }; }; "#;
    let config = [source, EXPORTER]
        .concat()
        .replace("STORE", &endpoint.to_string());
    store.is_down.store(true, Relaxed);
    let mut agent = start(
        folder.path(),
        "one",
        &config.replace("FILE", &format!("{file:?}")),
        [&free_addresses(1).unwrap(), &[]],
    );
    let has_read = |page: String| {
        page.lines().any(|line| {
            line.starts_with("loki_source_file_read_lines_total") && line.ends_with(" 2")
        })
    };
    until("the lines are read", [&agent], || {
        agent.get("/metrics").is_ok_and(has_read)
    });
    let (storage, program) = (folder.path().join("one"), env!("CARGO_BIN_EXE_alloy"));
    let check = |code: i32, text: &str| {
        let output = Command::new(program)
            .args(["tools", "positions-for-alloy"])
            .arg(&storage)
            .output()
            .unwrap();
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(
            output.status.code() == Some(code) && said.contains(text),
            "{said}"
        );
    };
    let written =
        || alloy_tailing::legacy_positions(&storage.join("loki.source.file.f/positions.yml")).ok();
    let at = |offset: u64| Some([(file.to_str().unwrap().to_owned(), offset)].into());
    check(1, "stop the agent first");
    agent.terminate(PATIENCE).unwrap();
    check(1, "has data that is not delivered");
    assert_eq!(written(), None);

    store.is_down.store(false, Relaxed);
    agent.start_again().unwrap();
    until("the lines arrive", [&agent], || {
        store.len() == 2 && agent.is_ready()
    });
    agent.terminate(PATIENCE).unwrap();
    std::fs::write(&file, "one\ntwo\nthree\n").unwrap();
    check(0, "wrote the positions of 1 files");
    assert_eq!(written(), at(8));
    std::fs::write(&file, "another file with more bytes\n").unwrap();
    check(1, "is not the file that was read last");
    assert_eq!(written(), at(0));
}
