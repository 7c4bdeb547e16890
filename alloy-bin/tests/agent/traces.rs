//! Spans through `otelcol.exporter.loadbalancing` to two receivers, and from a client of Jaeger, to `otelcol.exporter.file`;
//! and the WAL of tail sampling at a stop, and after a restart with less memory.
#![cfg(feature = "otelcol")]

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use alloy_bin::testing::process::{Flags, Process, Start, free_addresses};
use alloy_bin::testing::wait::until;

const PATIENCE: Duration = Duration::from_secs(60);
const TRACES: u64 = 100;
const SPANS: usize = 3;

/// A span in Thrift: the binary encoding of a batch with the process `shop` and the span `GET` of trace 1.
const JAEGER: &[u8] = b"\x0c\0\x01\x0b\0\x01\0\0\0\x04shop\0\
    \x0f\0\x02\x0c\0\0\0\x01\x0a\0\x01\0\0\0\0\0\0\0\x01\x0a\0\x03\0\0\0\0\0\0\0\x02\x0b\0\x05\0\0\0\x03GET\0\0";

fn post(address: SocketAddr, path: &str, content_type: &str, body: &[u8]) -> String {
    let mut stream = TcpStream::connect(address).expect("it listens");
    let head = format!(
        "POST {path} HTTP/1.1\r\nhost: a\r\ncontent-type: {content_type}\r\nconnection: close\r\ncontent-length: {}\r\n\r\n",
        body.len()
    );
    stream
        .write_all(&[head.as_bytes(), body].concat())
        .expect("it reads");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("it answers");
    answer.split(' ').nth(1).unwrap_or_default().to_owned()
}

/// Returns the names of the spans in a file, by trace.
fn read(path: &Path) -> BTreeMap<String, BTreeSet<String>> {
    let mut traces: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    // The last line may not be complete yet.
    let text = std::fs::read_to_string(path).unwrap_or_default();
    for line in text
        .lines()
        .filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok())
    {
        let members = |value: &serde_json::Value, name: &str| {
            value[name].as_array().cloned().unwrap_or_default()
        };
        for resource in members(&line, "resourceSpans") {
            for span in members(&resource, "scopeSpans")
                .iter()
                .flat_map(|scope| members(scope, "spans"))
            {
                let text = |name: &str| span[name].as_str().unwrap_or_default().to_owned();
                traces
                    .entry(text("traceId"))
                    .or_default()
                    .insert(text("name"));
            }
        }
    }
    traces
}

#[test]
fn all_spans_of_a_trace_go_to_the_same_endpoint() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let addresses = free_addresses(5).expect("free ports");
    let file = |name: &str| folder.path().join(name);
    let receiver = |name: &str, address: SocketAddr| {
        format!(
            "otelcol.receiver.otlp \"{name}\" {{\ngrpc {{\nendpoint = \"{address}\"\n}}\noutput {{\ntraces = [otelcol.exporter.file.{name}.input]\n}}\n}}\n\
             otelcol.exporter.file \"{name}\" {{\npath = {:?}\n}}\n",
            file(name).display().to_string()
        )
    };
    let text = format!(
        "otelcol.receiver.otlp \"in\" {{\nhttp {{\nendpoint = \"{}\"\n}}\noutput {{\ntraces = [otelcol.exporter.loadbalancing.all.input]\n}}\n}}\n\
         otelcol.exporter.loadbalancing \"all\" {{\nresolver {{\nstatic {{\nhostnames = [\"{}\", \"{}\"]\n}}\n}}\n\
         protocol {{\notlp {{\nclient {{\ntls {{\ninsecure = true\n}}\n}}\nretry {{\ninitial_interval = \"50ms\"\n}}\n}}\n}}\n}}\n\
         otelcol.receiver.jaeger \"in\" {{\nprotocols {{\nthrift_http {{\nendpoint = \"{}\"\n}}\n}}\noutput {{\ntraces = [otelcol.exporter.file.jaeger.input]\n}}\n}}\n\
         otelcol.exporter.file \"jaeger\" {{\npath = {:?}\n}}\n{}{}",
        addresses[1],
        addresses[2],
        addresses[3],
        addresses[4],
        file("jaeger").display().to_string(),
        receiver("one", addresses[2]),
        receiver("two", addresses[3]),
    );
    let config = file("config.alloy");
    std::fs::write(&config, text).expect("a writable folder");
    let flags = Flags {
        config,
        folder: folder.path().to_owned(),
        name: "agent",
        address: addresses[0],
        join: &[],
    };
    let mut agent =
        Process::start(Start::new(env!("CARGO_BIN_EXE_alloy").into(), &flags)).expect("it starts");
    until("it is ready", [&agent], || agent.is_ready());

    for span in 0..SPANS {
        let spans: Vec<String> = (1..=TRACES)
            .map(|trace| {
                format!(
                    r#"{{"traceId":"{trace:032x}","spanId":"{:016x}","name":"{span}"}}"#,
                    span + 1
                )
            })
            .collect();
        let body = format!(
            r#"{{"resourceSpans":[{{"scopeSpans":[{{"spans":[{}]}}]}}]}}"#,
            spans.join(",")
        );
        assert_eq!(
            post(
                addresses[1],
                "/v1/traces",
                "application/json",
                body.as_bytes()
            ),
            "200"
        );
    }
    let spans = |name: &str| read(&file(name)).values().map(BTreeSet::len).sum::<usize>();
    until("all spans", [&agent], || {
        spans("one") + spans("two") == SPANS * TRACES as usize
    });
    let (one, two) = (read(&file("one")), read(&file("two")));
    assert!(
        one.values()
            .chain(two.values())
            .all(|spans| spans.len() == SPANS),
        "a trace is in two places"
    );
    assert!(
        one.len() > 25 && two.len() > 25,
        "{} and {}",
        one.len(),
        two.len()
    );

    assert_eq!(
        post(addresses[4], "/api/traces", "application/x-thrift", JAEGER),
        "202"
    );
    let expected = BTreeMap::from([(format!("{:032x}", 1), BTreeSet::from(["GET".to_owned()]))]);
    assert_eq!(read(&file("jaeger")), expected);
    assert_eq!(
        post(
            addresses[4],
            "/api/traces",
            "application/x-thrift",
            &JAEGER[..50]
        ),
        "400"
    );
    assert_eq!(
        post(addresses[4], "/api/traces", "application/json", b"{}"),
        "415"
    );
    let ended = agent.terminate(PATIENCE).expect("it ends");
    assert!(ended.success(), "{ended}: {}", agent.last_words(20));
}

#[test]
fn a_log_with_more_traces_than_fit_into_memory_is_read_within_the_limit_and_loses_none() {
    const LIMIT_BYTES: f64 = (8 << 20) as f64;
    let folder = tempfile::tempdir().expect("a temporary folder");
    let addresses = free_addresses(2).expect("free ports");
    let (config, file) = (
        folder.path().join("config.alloy"),
        folder.path().join("spans"),
    );
    let start = |limit: &str| {
        let text = format!(
            "otelcol.receiver.otlp \"in\" {{\nhttp {{\nendpoint = \"{}\"\n}}\noutput {{\ntraces = [otelcol.processor.tail_sampling.a.input]\n}}\n}}\n\
             otelcol.processor.tail_sampling \"a\" {{\ndecision_wait = \"1h\"\n{limit}\npolicy {{\nname = \"a\"\ntype = \"always_sample\"\n}}\n\
             output {{\ntraces = [otelcol.exporter.file.a.input]\n}}\n}}\notelcol.exporter.file \"a\" {{\npath = {:?}\n}}\n",
            addresses[1],
            file.display().to_string()
        );
        std::fs::write(&config, text).expect("a writable folder");
        let flags = Flags {
            config: config.clone(),
            folder: folder.path().to_owned(),
            name: "agent",
            address: addresses[0],
            join: &[],
        };
        let mut start = Start::new(env!("CARGO_BIN_EXE_alloy").into(), &flags);
        start.arguments.push("--memory.budget=16MiB".into());
        let agent = Process::start(start).expect("it starts");
        until("it is ready", [&agent], || agent.is_ready());
        agent
    };
    let send = |trace: u64| {
        let name = "a".repeat(200_000);
        let body = format!(
            r#"{{"resourceSpans":[{{"scopeSpans":[{{"spans":[{{"traceId":"{trace:032x}","name":"{name}"}}]}}]}}]}}"#
        );
        post(
            addresses[1],
            "/v1/traces",
            "application/json",
            body.as_bytes(),
        ) == "200"
    };
    let held_bytes = |agent: &Process| -> f64 {
        let page = agent.get("/metrics").expect("it answers");
        let line = page
            .lines()
            .find(|line| line.starts_with("alloy_otelcol_processor_tail_sampling_bytes"));
        line.and_then(|line| line.rsplit(' ').next()?.parse().ok())
            .expect("the metric")
    };
    let mut agent = start("maximum_total_size_bytes = \"1GiB\"");
    assert!((1..=TRACES).all(send));
    assert!(held_bytes(&agent) > 2.0 * LIMIT_BYTES);
    agent.kill().expect("it runs");

    let mut agent = start("");
    until("it takes spans again", [&agent], || {
        assert!(held_bytes(&agent) <= LIMIT_BYTES);
        send(TRACES + 1)
    });
    assert!(held_bytes(&agent) <= LIMIT_BYTES);
    agent.terminate(PATIENCE).expect("it ends");
    let text = std::fs::read_to_string(&file).expect("the file");
    assert_eq!(text.matches("traceId").count() as u64, TRACES + 1);
    assert_eq!(read(&file).len() as u64, TRACES + 1);
}

#[test]
fn the_last_line_counts_undecided_traces_only_if_another_member_stays_without_them() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let addresses = free_addresses(3).expect("free ports");
    let start = |name, address, text: &str| {
        let config = folder.path().join(format!("{name}.alloy"));
        std::fs::write(&config, text.replace("; ", "\n")).expect("a writable folder");
        let flags = Flags {
            config,
            folder: folder.path().to_owned(),
            name,
            address,
            join: &addresses[..1],
        };
        let start = Start::new(env!("CARGO_BIN_EXE_alloy").into(), &flags);
        let agent = Process::start(start).expect("it starts");
        until("it is ready", [&agent], || agent.is_ready());
        agent
    };
    let sampling = format!(
        r#"otelcol.receiver.otlp "in" {{; http {{; endpoint = "{}"; }}; output {{; traces = [otelcol.processor.tail_sampling.a.input]; }}; }}
        otelcol.processor.tail_sampling "a" {{; decision_wait = "1h"; output {{ }}
        policy {{; name = "a"; type = "status_code"; status_code {{; status_codes = ["ERROR"]; }}; }}; }}"#,
        addresses[2]
    );
    let mut agent = start("one", addresses[0], &sampling);
    for trace in 1..=3 {
        let body = format!(
            r#"{{"resourceSpans":[{{"scopeSpans":[{{"spans":[{{"traceId":"{trace:032x}"}}]}}]}}]}}"#
        );
        let status = post(
            addresses[2],
            "/v1/traces",
            "application/json",
            body.as_bytes(),
        );
        assert_eq!(status, "200");
    }
    agent.terminate(PATIENCE).expect("it ends");
    let last = agent.last_words(1);
    assert!(last.ends_with("msg=stopped"), "{last}");

    let mut agent = start("one", addresses[0], &sampling);
    // This member lacks the component, so it cannot take the traces.
    let _other = start("two", addresses[1], "");
    until("they meet", [&agent], || {
        let peers = agent.get("/api/v0/cluster/members");
        peers.is_ok_and(|peers| peers.contains("\"two\""))
    });
    agent.terminate(PATIENCE).expect("it ends");
    let last = agent.last_words(1);
    assert!(last.contains("undelivered_records=3 "), "{last}");
}
