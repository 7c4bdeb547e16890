//! Every writer with a WAL delivers its backlog under a new name, and no other URL or tenant gets it.
#![cfg(all(feature = "otelcol", feature = "pyroscope"))]

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use alloy_bin::testing::process::{Flags, Process, Start, free_addresses};
use alloy_bin::testing::wait::until;

/// The writers. `HEADERS` stands for the tenant, the other capital words for addresses, and `; ` ends a line.
#[rustfmt::skip]
const WRITERS: [(&str, &str); 6] = [
    ("prometheus.remote_write", r#"endpoint {; url = "http://SAMPLES/api/v1/metrics/write"; HEADERS; }"#),
    ("loki.write", r#"endpoint {; url = "http://LINES/loki/api/v1/push"; HEADERS; }"#),
    ("pyroscope.write", r#"endpoint {; url = "http://PROFILES"; HEADERS; }"#),
    ("otelcol.exporter.otlphttp", r#"client {; endpoint = "http://OTLP"; HEADERS; }"#),
    ("otelcol.exporter.otlp", r#"client {; endpoint = "GRPC"; HEADERS; tls { insecure = true }; }"#),
    ("otelcol.exporter.loadbalancing", r#"resolver {; static { hostnames = ["GRPC"] }; }; protocol {; otlp {; client {; HEADERS; tls { insecure = true }; }; }; }"#),
];
const PLACES: [&str; 6] = ["SAMPLES", "LINES", "PROFILES", "OTLP", "GRPC", "INGEST"];

/// The sources that fill the writers with the label `old`.
const SOURCES: &str = r#"
prometheus.exporter.self "all" { }
prometheus.scrape "all" {; targets = prometheus.exporter.self.all.targets; scrape_interval = "1s"; scrape_timeout = "1s"; forward_to = [prometheus.remote_write.old.receiver]; }
loki.source.file "all" {; targets = [{"__path__" = "FILE"}]; forward_to = [loki.write.old.receiver, otelcol.receiver.loki.all.receiver]; }
otelcol.receiver.loki "all" {; output {; logs = [otelcol.exporter.otlphttp.old.input, otelcol.exporter.otlp.old.input, otelcol.exporter.loadbalancing.old.input]; }; }
pyroscope.receive_http "all" {; http { INGEST_PORT }; forward_to = [pyroscope.write.old.receiver]; }
"#;

/// The agent that takes the data of all writers.
const STORE: &str = r#"
prometheus.receive_http "all" {; http { SAMPLES_PORT }; forward_to = []; }
loki.source.api "all" {; http { LINES_PORT }; forward_to = []; }
pyroscope.receive_http "all" {; http { PROFILES_PORT }; forward_to = []; }
otelcol.receiver.otlp "all" {; http { endpoint = "OTLP" }; grpc { endpoint = "GRPC" }; output { }; }
"#;

struct World {
    folder: tempfile::TempDir,
    /// The addresses of `PLACES`, and as many on which nobody listens.
    addresses: Vec<SocketAddr>,
}

impl World {
    fn new() -> Self {
        World {
            folder: tempfile::tempdir().expect("a folder"),
            addresses: free_addresses(2 * PLACES.len()).expect("free ports"),
        }
    }

    /// Returns an agent whose writers all have a backlog, and its numbers of items.
    fn with_backlogs() -> (World, Process, [f64; 6]) {
        let world = World::new();
        let file = world.folder.path().join("app.txt");
        fs::write(&file, "one\ntwo\n").expect("a writable folder");
        let sources = SOURCES.replace("FILE", &file.display().to_string());
        world.configure("agent", &(sources + &writers("old", "a")), 0);
        let agent = world.start("agent");
        until("it takes a profile", [&agent], || world.push_profile());
        let waiting = || WRITERS.map(|(name, _)| items(&agent, "waiting_items", name, "old"));
        until("all writers have a backlog", [&agent], || {
            !waiting().contains(&0.0)
        });
        let backlogs = waiting();
        (world, agent, backlogs)
    }

    /// Writes a configuration with the addresses from the index `first` on.
    fn configure(&self, name: &str, text: &str, first: usize) {
        let mut text = text.to_owned();
        for (place, address) in PLACES.iter().zip(&self.addresses[first..]) {
            let port = format!(
                "; listen_address = \"127.0.0.1\"; listen_port = {}; ",
                address.port()
            );
            text = text.replace(&format!("{place}_PORT"), &port);
            text = text.replace(place, &address.to_string());
        }
        let file = self.folder.path().join(format!("{name}.alloy"));
        fs::write(file, text.replace("; ", "\n")).expect("a writable folder");
    }

    fn start(&self, name: &str) -> Process {
        let flags = Flags {
            config: self.folder.path().join(format!("{name}.alloy")),
            folder: self.folder.path().to_owned(),
            name,
            address: free_addresses(1).expect("a free port")[0],
            join: &[],
        };
        let start = Start::new(env!("CARGO_BIN_EXE_alloy").into(), &flags);
        let agent = Process::start(start).expect("it starts");
        until("it is ready", [&agent], || agent.is_ready());
        agent
    }

    fn push_profile(&self) -> bool {
        let request = "POST /ingest?name=app HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Length: 6\r\n\r\na;b 1\n";
        let mut answer = String::new();
        let sent = TcpStream::connect(self.addresses[PLACES.len() - 1]).and_then(|mut stream| {
            stream.write_all(request.as_bytes())?;
            stream.read_to_string(&mut answer)
        });
        sent.is_ok() && answer.starts_with("HTTP/1.1 2")
    }

    /// Ends the outage, and waits until the writers with this label have delivered the backlogs.
    fn expect_delivery(&self, agent: &Process, label: &str, backlogs: [f64; 6]) {
        self.configure("store", STORE, 0);
        let _store = self.start("store");
        for ((name, _), backlog) in WRITERS.into_iter().zip(backlogs) {
            until(&format!("{name} delivers its backlog"), [agent], || {
                items(agent, "delivered_items_total", name, label) >= backlog
            });
            assert!(!self.has_wal(name, "old"), "{name}");
        }
    }

    fn has_wal(&self, name: &str, label: &str) -> bool {
        self.folder
            .path()
            .join(format!("agent/{name}.{label}/wal"))
            .exists()
    }
}

fn writers(label: &str, tenant: &str) -> String {
    let headers = format!(r#"headers = {{"X-Scope-OrgID" = "{tenant}"}}"#);
    let writer = |(name, arguments)| format!("{name} \"{label}\" {{; {arguments}; }}; ");
    WRITERS.map(writer).concat().replace("HEADERS", &headers)
}

/// Waits for the end of a reload. Writers that are removed in an outage take longer than one request waits.
fn reload(agent: &Process) {
    until("it has reloaded", [agent], || {
        agent.get("/-/reload").is_ok()
    });
}

/// Returns a metric of a component's account.
fn items(agent: &Process, metric: &str, name: &str, label: &str) -> f64 {
    let (metric, id) = (
        format!("alloy_component_{metric}{{"),
        format!("\"{name}.{label}\""),
    );
    let page = agent.get("/metrics").unwrap_or_default();
    let line = page
        .lines()
        .find(|line| line.starts_with(&metric) && line.contains(&id));
    let value = line.and_then(|line| line.rsplit(' ').next()?.parse().ok());
    value.unwrap_or(0.0)
}

#[test]
fn every_writer_with_a_wal_is_tried() {
    for entry in alloy_bin::components::registrations() {
        let is_writer =
            entry.name().ends_with("write") || entry.name().starts_with("otelcol.exporter.otlp");
        let is_tried = WRITERS.iter().any(|(name, _)| *name == entry.name());
        assert!(is_tried || !is_writer, "{}", entry.name());
    }
}

#[test]
fn backlog_follows_new_names_in_reloads() {
    let (world, agent, backlogs) = World::with_backlogs();
    for label in ["between", "new"] {
        world.configure("agent", &writers(label, "a"), 0);
        reload(&agent);
    }
    world.expect_delivery(&agent, "new", backlogs);
}

#[test]
fn backlog_follows_a_new_name_after_a_kill_and_passes_over_writers_that_have_run() {
    let (world, mut agent, backlogs) = World::with_backlogs();
    world.configure("agent", &(writers("old", "a") + &writers("beside", "a")), 0);
    reload(&agent);
    for (name, _) in WRITERS {
        let wal = world.folder.path().join(format!("agent/{name}.beside/wal"));
        until("the other writers have run", [&agent], || {
            let mut all = fs::read_dir(&wal).expect("it is open").flatten();
            all.all(|one| one.path().join("destination").exists())
        });
        assert_eq!(items(&agent, "waiting_items", name, "beside"), 0.0);
    }
    agent.kill().expect("a child");
    world.configure("agent", &(writers("new", "a") + &writers("beside", "a")), 0);
    agent.start_again().expect("it starts");
    world.expect_delivery(&agent, "new", backlogs);
}

#[test]
fn other_tenant_or_url_gets_no_backlog() {
    let (world, mut agent, backlogs) = World::with_backlogs();
    for (label, tenant, first) in [("tenant", "b", 0), ("url", "a", PLACES.len())] {
        world.configure("agent", &writers(label, tenant), first);
        reload(&agent);
        for (name, _) in WRITERS {
            assert!(world.has_wal(name, "old"), "{name}, {label}");
            assert_eq!(items(&agent, "waiting_items", name, label), 0.0, "{name}");
        }
    }
    agent.terminate(Duration::from_secs(60)).expect("it ends");
    world.configure("agent", &writers("new", "a"), 0);
    agent.start_again().expect("it starts");
    world.expect_delivery(&agent, "new", backlogs);
}

#[test]
fn tenant_of_an_auth_component_that_keeps_its_name_gets_no_backlog() {
    let name = "otelcol.exporter.otlphttp";
    let config = |label: &str, tenant: &str| {
        let auth = format!(
            r#"otelcol.auth.headers "all" {{; header {{; key = "X-Scope-OrgID"; value = "{tenant}"; }}; }}; "#
        );
        auth + &format!(
            r#"{name} "{label}" {{; client {{; endpoint = "http://OTLP"; auth = otelcol.auth.headers.all.handler; }}; }}; "#
        )
    };
    for (tenant, expected) in [("a", 2.0), ("b", 0.0)] {
        let world = World::new();
        let file = world.folder.path().join("app.txt");
        fs::write(&file, "one\ntwo\n").expect("a writable folder");
        let source = format!(
            r#"loki.source.file "all" {{; targets = [{{"__path__" = {file:?}}}]; forward_to = [otelcol.receiver.loki.all.receiver]; }}
            otelcol.receiver.loki "all" {{; output {{ logs = [{name}.old.input] }}; }}; "#
        );
        world.configure("agent", &(source + &config("old", "a")), 0);
        let agent = world.start("agent");
        until("the exporter has a backlog", [&agent], || {
            items(&agent, "waiting_items", name, "old") == 2.0
        });
        world.configure("agent", &config("new", tenant), 0);
        reload(&agent);
        assert_eq!(world.has_wal(name, "old"), tenant == "b");
        until("the new exporter shows its backlog", [&agent], || {
            items(&agent, "waiting_items", name, "new") == expected
        });
    }
}
