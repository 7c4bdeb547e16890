//! Every receiver of the registry draws on the memory budget: for what has arrived, and for what that becomes.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};

use alloy_bin::components::registrations;
use alloy_bin::testing::process::{Flags, Process, Start, free_addresses};
use alloy_bin::testing::wait::{PATIENCE, until};
use alloy_formats::compress;

const BUDGET_BYTES: usize = 16 << 20;
const HTTP: &str = "http {\nlisten_address = \"127.0.0.1\"\nlisten_port = PORT\n}\nforward_to = []";

/// A receiver, and requests for it.
struct Receiver {
    arguments: &'static str,
    /// The path and the content type. Without a path, the receiver takes a stream.
    route: (&'static str, &'static str),
    /// Returns a body with this number of empty items.
    body: fn(usize) -> Vec<u8>,
}

fn receiver(name: &str) -> Receiver {
    const PROTOBUF: &str = "application/x-protobuf";
    const JSON: &str = "application/json";
    let (arguments, route, body): (_, _, fn(usize) -> Vec<u8>) = match name {
        "faro.receiver" => (
            "server {\nlisten_port = PORT\nrate_limiting {\nenabled = false\n}\n}\noutput { }",
            ("/collect", JSON),
            |items| format!("{{\"logs\":[{}]}}", vec!["{}"; items].join(",")).into_bytes(),
        ),
        "loki.source.api" => (HTTP, ("/loki/api/v1/push", PROTOBUF), |items| {
            compress(&b"\x0a\x09\x0a\x07{a=\"b\"}".repeat(items))
        }),
        "prometheus.receive_http" => (HTTP, ("/api/v1/metrics/write", PROTOBUF), |items| {
            compress(&b"\x0a\x11\x0a\x0d\x0a\x08__name__\x12\x01a\x12\x00".repeat(items))
        }),
        "pyroscope.receive_http" => (
            HTTP,
            ("/push.v1.PusherService/Push", "application/proto"),
            |items| b"\x0a\x00".repeat(items),
        ),
        "otelcol.receiver.otlp" => (
            "http {\nendpoint = \"127.0.0.1:PORT\"\n}\noutput { }",
            ("/v1/logs", PROTOBUF),
            |items| b"\x0a\x00".repeat(items),
        ),
        "otelcol.receiver.zipkin" => (
            "endpoint = \"127.0.0.1:PORT\"\noutput { }",
            ("/api/v2/spans", JSON),
            |items| {
                format!(
                    "[{}]",
                    vec![r#"{"traceId":"1","id":"1"}"#; items / 4].join(",")
                )
                .into_bytes()
            },
        ),
        "otelcol.receiver.jaeger" => (
            "protocols {\nthrift_http {\nendpoint = \"127.0.0.1:PORT\"\n}\n}\noutput { }",
            ("/api/traces", "application/x-thrift"),
            // No spans, and a process with empty tags.
            |items| {
                [
                    b"\x0f\0\x02\x0c\0\0\0\0\x0c\0\x01\x0f\0\x02\x0c",
                    &(items as u32).to_be_bytes()[..],
                    &vec![0; items + 2],
                ]
                .concat()
            },
        ),
        "loki.source.syslog" => (
            "listener {\naddress = \"127.0.0.1:PORT\"\n}\nforward_to = []",
            ("", ""),
            |_| Vec::new(),
        ),
        "otelcol.receiver.tcplog" => (
            "listen_address = \"127.0.0.1:PORT\"\noutput { }",
            ("", ""),
            |_| Vec::new(),
        ),
        _ => panic!("this test lacks the receiver {name}"),
    };
    Receiver {
        arguments,
        route,
        body,
    }
}

/// Sends a request without its last `missing` bytes.
fn begin(address: SocketAddr, receiver: &Receiver, body: &[u8], missing: usize) -> TcpStream {
    let ((path, content_type), length) = (receiver.route, body.len() + missing);
    let head = format!(
        "POST {path} HTTP/1.0\r\ncontent-type: {content_type}\r\ncontent-length: {length}\r\n\r\n"
    );
    let mut stream = TcpStream::connect(address).expect("it listens");
    stream.set_read_timeout(Some(PATIENCE)).expect("a time");
    stream
        .write_all(&[head.as_bytes(), body].concat())
        .expect("it reads");
    stream
}

fn answer(mut stream: TcpStream) -> String {
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).expect("it answers");
    String::from_utf8_lossy(&answer)
        .split_once(' ')
        .expect("a status")
        .1
        .to_owned()
}

fn used_bytes(agent: &Process) -> usize {
    let page = agent.get("/metrics").expect("it answers");
    let used = page
        .lines()
        .find_map(|line| line.strip_prefix("alloy_memory_budget_used_bytes "));
    used.expect("the metric").parse().expect("a number")
}

#[test]
fn every_receiver_draws_on_the_memory_budget() {
    let receives = |name: &&str| {
        name.contains("receive") || ["loki.source.api", "loki.source.syslog"].contains(name)
    };
    // These have no port.
    let inner = [
        "otelcol.receiver.filelog",
        "otelcol.receiver.loki",
        "otelcol.receiver.prometheus",
    ];
    let names = registrations()
        .into_iter()
        .map(|registration| registration.name());
    let names: Vec<&str> = names
        .filter(|name| receives(name) && !inner.contains(name))
        .collect();
    let addresses = free_addresses(names.len() + 1).expect("free ports");
    let all: Vec<_> = names
        .iter()
        .zip(&addresses[1..])
        .map(|(name, address)| (*name, *address, receiver(name)))
        .collect();
    let folder = tempfile::tempdir().expect("a temporary folder");
    let config = folder.path().join("config.alloy");
    let block = |(name, address, receiver): &(&str, SocketAddr, Receiver)| {
        format!(
            "{name} \"a\" {{\n{}\n}}\n",
            receiver
                .arguments
                .replace("PORT", &address.port().to_string())
        )
    };
    std::fs::write(&config, all.iter().map(block).collect::<String>()).expect("writable");
    let flags = Flags {
        config,
        folder: folder.path().to_owned(),
        name: "one",
        address: addresses[0],
        join: &[],
    };
    let mut start = Start::new(env!("CARGO_BIN_EXE_alloy").into(), &flags);
    start
        .arguments
        .push(format!("--memory.budget={}MiB", BUDGET_BYTES >> 20).into());
    let agent = Process::start(start).expect("it starts");
    until("it listens", [&agent], || {
        agent.is_ready()
            && addresses
                .iter()
                .all(|address| TcpStream::connect(address).is_ok())
    });
    let holds = |name: &str, bytes: usize| {
        until(
            &format!("{name}: {bytes} bytes are reserved"),
            [&agent],
            || used_bytes(&agent) == bytes,
        )
    };

    let (pushed, streamed): (Vec<_>, Vec<_>) = all
        .iter()
        .partition(|(.., receiver)| !receiver.route.0.is_empty());
    for (name, address, _) in streamed {
        let mut stream = TcpStream::connect(address).expect("it listens");
        stream
            .write_all(format!("2000 <13>{}", "a".repeat(996)).as_bytes())
            .expect("it reads");
        until(
            &format!("{name} reserves a part of a message"),
            [&agent],
            || used_bytes(&agent) >= 1000,
        );
        drop(stream);
        holds(name, 0);
    }
    for (name, address, receiver) in &pushed {
        let stalled: Vec<_> = (0..8)
            .map(|_| begin(*address, receiver, &[0; 100], 4 << 20))
            .collect();
        holds(name, 800);
        let said = answer(begin(*address, receiver, &(receiver.body)(10), 0));
        assert!(said.starts_with("20"), "{name}: {said}");
        drop(stalled);
        holds(name, 0);
        let said = answer(begin(*address, receiver, &(receiver.body)(200_000), 0));
        assert!(
            said.starts_with("413") && said.contains("--memory.budget"),
            "{name}: {said}"
        );
        holds(name, 0);
    }

    // One receiver's sender takes nearly all, so large requests to all receivers must wait, and small ones need not.
    let (name, address, receiver) = pushed
        .iter()
        .find(|(name, ..)| *name == "loki.source.api")
        .expect("it is in every build");
    let held_bytes = BUDGET_BYTES / 16 * 13;
    let _stalled = begin(*address, receiver, &vec![0; held_bytes], 1);
    holds(name, held_bytes);
    let ask = |items| {
        pushed.iter().map(move |(name, address, receiver)| {
            (name, begin(*address, receiver, &(receiver.body)(items), 0))
        })
    };
    for (name, stream) in ask(15_000).collect::<Vec<_>>() {
        let said = answer(stream);
        assert!(
            (said.starts_with("503") || said.starts_with("429"))
                && said.contains("--memory.budget"),
            "{name}: {said}"
        );
    }
    ask(10).for_each(|(name, stream)| assert!(answer(stream).starts_with("20"), "{name}"));
}
