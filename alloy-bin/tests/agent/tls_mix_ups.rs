//! If only one side of a connection uses TLS, both sides say so: every kind of listener, and every kind of client.
#![cfg(all(feature = "otelcol", feature = "pyroscope", feature = "syslog"))]

use std::collections::BTreeSet;
use std::io::Write as _;
use std::net::{SocketAddr, TcpStream};

use alloy_bin::testing::process::{Flags, Process, Start, free_addresses};
use alloy_bin::testing::wait::until;
use serde_json::Value;

/// The listeners. `TLS` stands for the block with the certificate, and `; ` ends a line.
#[rustfmt::skip]
const LISTENERS: [(&str, &str, &str); 8] = [
    ("loki.source.api", "a", "http {; listen_address = \"127.0.0.1\"; listen_port = PORT; TLS; }; forward_to = []"),
    ("otelcol.receiver.otlp", "grpc", "grpc {; endpoint = \"ADDRESS\"; TLS; }; output { }"),
    ("otelcol.receiver.otlp", "http", "http {; endpoint = \"ADDRESS\"; TLS; }; output { }"),
    ("prometheus.receive_http", "a", "http {; listen_address = \"127.0.0.1\"; listen_port = PORT; TLS; }; forward_to = []"),
    ("pyroscope.receive_http", "a", "http {; listen_address = \"127.0.0.1\"; listen_port = PORT; TLS; }; forward_to = []"),
    ("otelcol.receiver.zipkin", "a", "endpoint = \"ADDRESS\"; TLS; output { }"),
    ("otelcol.receiver.jaeger", "a", "protocols {; thrift_http {; endpoint = \"ADDRESS\"; TLS; }; }; output { }"),
    ("loki.source.syslog", "a", "listener {; address = \"ADDRESS\"; TLS; }; forward_to = []"),
];

/// The clients that send or fetch, each with the index of its listener. `URL` has the scheme of the test.
#[rustfmt::skip]
const CLIENTS: [(&str, usize, &str); 7] = [
    ("loki.write", 0, "endpoint {; url = \"URL/loki/api/v1/push\"; TRUST; }"),
    // On a busy machine, the reset of the connection can overtake the alert. So this client tries often.
    ("otelcol.exporter.otlp", 1, "client {; endpoint = \"URL\"; tls {; SKIP; }; }; retry_on_failure {; initial_interval = \"100ms\"; max_interval = \"100ms\"; }"),
    ("otelcol.exporter.otlphttp", 2, "client {; endpoint = \"URL\"; tls {; SKIP; }; }"),
    ("prometheus.remote_write", 3, "endpoint {; url = \"URL/api/v1/metrics/write\"; TRUST; }"),
    ("prometheus.scrape", 4, "targets = [{__address__ = \"ADDRESS\"}]; scheme = \"SCHEME\"; TRUST; EVERY_SECOND; forward_to = []"),
    ("discovery.http", 5, "url = \"URL/targets\"; refresh_interval = \"1s\"; TRUST"),
    ("prometheus.scrape", 6, "targets = [{__address__ = \"ADDRESS\"}]; scheme = \"SCHEME\"; TRUST; EVERY_SECOND; forward_to = []"),
];

/// Data for all clients that send.
const SOURCES: &str = r#"
logging {; write_to = [loki.write.c0.receiver]; }
prometheus.exporter.self "a" { }
prometheus.scrape "own" {; targets = prometheus.exporter.self.a.targets; EVERY_SECOND
  forward_to = [prometheus.remote_write.c3.receiver, otelcol.receiver.prometheus.a.receiver]; }
otelcol.receiver.prometheus "a" {; output {; metrics = [otelcol.exporter.otlp.c1.input, otelcol.exporter.otlphttp.c2.input]; }; }
"#;

/// The protocol of one side.
#[derive(Clone, Copy, PartialEq)]
enum Side {
    Plain,
    Tls,
}

/// An agent whose clients connect to its own listeners.
struct World {
    agent: Process,
    listeners: Vec<SocketAddr>,
    _folder: tempfile::TempDir,
}

impl World {
    fn start(clients: Side, listeners: Side) -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let mut addresses = free_addresses(LISTENERS.len() + 1).expect("free ports");
        let address = addresses.pop().expect("one more");
        let mut text =
            listeners_of(listeners, &addresses) + &clients_of(clients, &addresses) + SOURCES;
        text = text.replace(
            "EVERY_SECOND",
            r#"scrape_interval = "2s"; scrape_timeout = "2s""#,
        );
        let config = folder.path().join("config.alloy");
        std::fs::write(&config, text.replace("; ", "\n")).expect("a writable folder");
        let flags = Flags {
            config,
            folder: folder.path().to_owned(),
            name: "one",
            address,
            join: &[],
        };
        let agent = Process::start(Start::new(env!("CARGO_BIN_EXE_alloy").into(), &flags))
            .expect("it starts");
        // These checks of the ports must not count as a mix-up.
        until("it listens", [&agent], || {
            agent.is_ready() && addresses.iter().all(|one| TcpStream::connect(one).is_ok())
        });
        World {
            agent,
            listeners: addresses,
            _folder: folder,
        }
    }

    /// Sends these bytes to the listener for syslog, for which the agent has no client.
    fn send_to_syslog(&self, bytes: &[u8]) {
        let mut stream = TcpStream::connect(self.listeners[7]).expect("it listens");
        stream.write_all(bytes).expect("it reads");
    }

    /// Returns the components whose problems or targets name a mix-up.
    fn named(&self) -> BTreeSet<String> {
        let mut named = BTreeSet::new();
        for (path, list) in [
            ("/api/v0/problems", "problems"),
            ("/api/v0/cluster/ownership?failing=true", "keys"),
        ] {
            let answer: Value = self
                .agent
                .get(path)
                .expect("it answers")
                .parse()
                .expect("JSON");
            for entry in answer[list].as_array().expect("a list") {
                if entry.to_string().contains("TLS mix-up") {
                    named.extend(entry["component"].as_str().map(str::to_owned));
                }
            }
        }
        named
    }

    fn expect_all_named(&self) {
        let listeners = LISTENERS.map(|(name, label, _)| format!("{name}.{label}"));
        let clients = CLIENTS.map(|(name, index, _)| format!("{name}.c{index}"));
        for id in listeners.iter().chain(&clients) {
            until(&format!("{id} names the mix-up"), [&self.agent], || {
                self.named().contains(id)
            });
        }
    }
}

fn listeners_of(side: Side, addresses: &[SocketAddr]) -> String {
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
    let pair = format!(
        "cert_pem = {:?}; key_pem = {:?}",
        made.cert.pem(),
        made.signing_key.serialize_pem()
    );
    let mut text = String::new();
    for ((name, label, inside), address) in LISTENERS.iter().zip(addresses) {
        let tls = match side {
            Side::Plain => String::new(),
            Side::Tls if *name == "loki.source.syslog" => format!("tls_config {{; {pair}; }}"),
            Side::Tls => format!("tls {{; {pair}; }}"),
        };
        let inside = inside
            .replace("PORT", &address.port().to_string())
            .replace("ADDRESS", &address.to_string());
        text += &format!("{name} {label:?} {{; {}; }}\n", inside.replace("TLS", &tls));
    }
    text
}

fn clients_of(side: Side, addresses: &[SocketAddr]) -> String {
    let (scheme, skip) = match side {
        Side::Plain => ("http", ""),
        Side::Tls => ("https", "insecure_skip_verify = true"),
    };
    let mut text = String::new();
    for (name, index, inside) in CLIENTS {
        text += &format!("{name} \"c{index}\" {{; {inside}; }}\n")
            .replace("URL", "SCHEME://ADDRESS")
            .replace("ADDRESS", &addresses[index].to_string())
            .replace("SCHEME", scheme)
            .replace("TRUST", "tls_config {; SKIP; }")
            .replace("SKIP", skip);
    }
    text
}

#[test]
fn plain_text_on_ports_with_tls_is_named() {
    let world = World::start(Side::Plain, Side::Tls);
    world.send_to_syslog(b"<13>1 - host app - - - hello\n");
    world.expect_all_named();
}

#[test]
fn tls_on_plain_ports_is_named() {
    let world = World::start(Side::Tls, Side::Plain);
    // These are the first bytes of a ClientHello.
    world.send_to_syslog(&[22, 3, 1, 0, 200, 1, 0, 0, 196, 3, 3]);
    world.expect_all_named();
}

#[test]
fn sides_that_agree_and_checks_of_a_port_are_no_mix_up() {
    for side in [Side::Plain, Side::Tls] {
        let world = World::start(side, side);
        until("all senders have delivered", [&world.agent], || {
            let answer = world
                .agent
                .get("/api/v0/cluster/problems")
                .expect("it answers");
            !answer.contains("\"delivered\":0") && answer.contains("\"delivered\":")
        });
        assert_eq!(world.named(), BTreeSet::new());
    }
}
