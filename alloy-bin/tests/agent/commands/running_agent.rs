//! The commands that look at a running agent and its storage, with the names that users have at hand.

use std::io::Read as _;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use alloy_bin::testing::process::{Flags, Process, Start, free_addresses};

use super::*;

/// The time after which a test has hung.
const PATIENCE: Duration = Duration::from_secs(60);

const CONFIG: &str = r#"
discovery.relabel "a" {
	targets = [{__address__ = "NOBODY"}, {__address__ = "unwanted.invalid:80"}]
	rule {
		source_labels = ["__address__"]
		regex         = "unwanted.*"
		action        = "drop"
	}
}
prometheus.scrape "a" {
	targets         = discovery.relabel.a.output
	forward_to      = [prometheus.remote_write.a.receiver]
	scrape_interval = "200ms"
	scrape_timeout  = "200ms"
}
prometheus.remote_write "a" {
	endpoint {
		name = "samples"
		url  = "http://NOBODY/write"
	}
}
loki.source.file "a" {
	targets    = [{__path__ = "FOLDER/app.log", job = "app"}]
	forward_to = [loki.write.a.receiver]
}
loki.write "a" {
	endpoint {
		name = "lines"
		url  = "http://NOBODY/push"
	}
}
otelcol.receiver.otlp "a" {
	grpc {
		endpoint = "GRPC"
	}
	output { }
}
"#;

#[test]
fn wals_targets_and_wrong_senders_are_found() {
    let addresses = free_addresses(3).expect("free ports");
    let (address, nobody, grpc) = (addresses[0], addresses[1].to_string(), addresses[2]);
    let world = World::new(&[("app.log", "order \"7\" taken\n")]);
    let folder = world.0.path();
    let config = CONFIG
        .replace("NOBODY", &nobody)
        .replace("GRPC", &grpc.to_string());
    let config = config.replace("FOLDER", &folder.to_string_lossy());
    std::fs::write(folder.join("config.alloy"), config).expect("writable");
    let flags = Flags {
        config: folder.join("config.alloy"),
        folder: folder.to_owned(),
        name: "one",
        address,
        join: &[],
    };
    let agent =
        Process::start(Start::new(env!("CARGO_BIN_EXE_alloy").into(), &flags)).expect("it starts");
    let until = |line: &str, is_wanted: &dyn Fn(&str) -> bool| {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let (_, out, err) = world.run(line);
            if is_wanted(&out) {
                return out;
            }
            assert!(
                Instant::now() < deadline,
                "alloy {line}:\n{out}{err}\n{}",
                agent.last_words(10)
            );
            std::thread::sleep(Duration::from_millis(100));
        }
    };
    let has = |line: &str, part: &str| until(line, &|out| out.contains(part));

    let explain = format!("cluster explain --url=http://{address}");
    has(
        &format!("{explain} {nobody}"),
        "/metrics of prometheus.scrape.a",
    );
    has(
        &format!("{explain} app.log"),
        "/app.log of loki.source.file.a",
    );
    for name in ["unwanted.invalid:80", "http://unwanted.invalid:80/metrics"] {
        has(
            &format!("{explain} {name}"),
            "does not pass discovery.relabel.a\n  - rule 1 drops it",
        );
    }
    assert_eq!(world.run(&format!("{explain} other.log")).0, 1);

    let stats = has("tools wal stats --json .", "wal/samples");
    let stats: serde_json::Value = serde_json::from_str(&stats).expect("JSON");
    let [lines, samples] =
        [0, 1].map(|index| stats["wals"][index]["directory"].as_str().expect("a WAL"));
    has("tools wal stats .", &format!("{lines}\nlog "));
    assert!(
        world
            .run("tools wal dump .")
            .2
            .contains("there are several WALs")
    );
    has(
        &format!("tools wal dump {lines}"),
        "job=\"app\"} \"order \\\"7\\\" taken\"\n",
    );
    // Later records have only the values for the labels of an earlier one.
    has(
        &format!("tools wal dump --from=2 --limit=1 {samples}"),
        "{__name__=\"up\", instance=",
    );

    let doctor = format!("doctor --url=http://{address}");
    drop(TcpStream::connect(grpc).expect("the port is open"));
    let before = has(&doctor, "1 member");
    assert!(!before.contains("Wrong protocol"), "{before}");
    let mut sender = TcpStream::connect(grpc).expect("the port is open");
    sender.set_read_timeout(Some(PATIENCE)).expect("a socket");
    sender
        .write_all(b"POST /v1/traces HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n")
        .expect("open");
    let _ = sender.read_to_end(&mut Vec::new());
    has(&doctor, "does not speak gRPC");
}
