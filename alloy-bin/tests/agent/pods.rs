//! Tests of an agent in a pod. Its volume is deleted with it or is a part of a disk, it gets the address of another
//! installation's member, or a newer agent takes its name.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};

use alloy_bin::testing::process::{Flags, Process, Start, free_addresses};
use alloy_bin::testing::wait::{PATIENCE, until};

const EPHEMERAL: &str = "--storage.ephemeral";

/// Passes lines from the port IN to the port OUT. After one failure, it waits for longer than any test.
const GATEWAY: &str = r#"
loki.source.api "a" {; http {; listen_port = IN; }; forward_to = [loki.write.a.receiver]; }
loki.write "a" {; endpoint {
  url = "http://127.0.0.1:OUT/loki/api/v1/push"; min_backoff_period = "1h"; max_backoff_period = "1h"
}; }
"#;

/// Takes lines on the port OUT, and logs them.
const STORE: &str = r#"
loki.source.api "a" {; http {; listen_port = OUT; }; forward_to = [loki.echo.a.receiver]; }
loki.echo "a" { }
"#;

/// A started agent, with its folder and its ports.
struct Pod {
    agent: Process,
    address: SocketAddr,
    input: SocketAddr,
    _folder: tempfile::TempDir,
}

impl Pod {
    fn start(config: &str, output: SocketAddr, more: &[&str]) -> Pod {
        let (address, input) = (free_address(), free_address());
        let folder = tempfile::tempdir().expect("a temporary folder");
        let text = config
            .replace("; ", "\n")
            .replace("IN", &input.port().to_string())
            .replace("OUT", &output.port().to_string());
        let flags = Flags {
            config: folder.path().join("config.alloy"),
            folder: folder.path().to_owned(),
            name: "pod",
            address,
            join: &[],
        };
        std::fs::write(&flags.config, text).expect("a writable folder");
        let mut start = Start::new(env!("CARGO_BIN_EXE_alloy").into(), &flags);
        start.arguments.extend(more.iter().map(Into::into));
        let agent = Process::start(start).expect("it starts");
        until("it is ready", [&agent], || agent.is_ready());
        Pod {
            agent,
            address,
            input,
            _folder: folder,
        }
    }

    /// Starts a gateway that is a member of a cluster.
    fn member(name: &str, join: Option<&Pod>, output: SocketAddr, more: &[&str]) -> Pod {
        let name = format!("--cluster.node-name={name}");
        let join = join.map_or(String::new(), |pod| pod.address.to_string());
        let join = format!("--cluster.join-addresses={join}");
        let flags = [
            "--cluster.enabled",
            "--cluster.timing=patient",
            &name,
            &join,
        ];
        Pod::start(GATEWAY, output, &[&flags, more].concat())
    }

    /// Pushes a line, and waits until its delivery has failed.
    fn push_during_outage(&self) {
        let body =
            r#"{"streams":[{"stream":{"a":"b"},"values":[["1700000000000000000","precious"]]}]}"#;
        let head = "POST /loki/api/v1/push HTTP/1.0\r\nContent-Type: application/json";
        until("it listens", [&self.agent], || {
            TcpStream::connect(self.input).is_ok()
        });
        let mut stream = TcpStream::connect(self.input).expect("it listens");
        write!(
            stream,
            "{head}\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        )
        .expect("it reads");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).expect("it answers");
        assert!(answer.contains(" 204 "), "{answer}");
        self.wait_for_log("endpoint does not take data");
    }

    fn wait_for_log(&self, text: &str) {
        until(text, [&self.agent], || {
            self.agent.last_words(usize::MAX).contains(text)
        });
    }

    /// Waits for the end of the process, and returns its last line.
    fn last_line(&mut self) -> String {
        until("it ends", [], || !self.agent.is_running().expect("a child"));
        self.agent.last_words(1)
    }

    fn has_members(&self, count: usize) -> bool {
        let page = self.agent.get("/metrics").expect("it answers");
        page.lines().any(|line| {
            line.starts_with("cluster_node_peers{")
                && line.contains("participant")
                && line.ends_with(&format!(" {count}"))
        })
    }
}

fn free_address() -> SocketAddr {
    free_addresses(1).expect("a free port")[0]
}

#[test]
fn an_agent_on_an_ephemeral_volume_outlasts_an_outage_and_its_own_back_off() {
    let output = free_address();
    let flags = [EPHEMERAL, "--cluster.leave-timeout=10m"];
    let mut pods = [
        Pod::start(GATEWAY, output, &flags),
        Pod::member("last", None, output, &flags),
    ];
    for pod in &mut pods {
        pod.push_during_outage();
        pod.agent.ask_to_end().expect("it runs");
    }
    let store = Pod::start(STORE, output, &[]);
    for pod in &mut pods {
        let line = pod.last_line();
        assert!(
            line.ends_with("msg=stopped"),
            "{}",
            pod.agent.last_words(30)
        );
    }
    until("both lines arrive", [&store.agent], || {
        store
            .agent
            .last_words(usize::MAX)
            .matches("precious")
            .count()
            == 2
    });
}

#[test]
fn a_member_on_an_ephemeral_volume_does_not_wait_if_another_stays() {
    let output = free_address();
    let flags = [EPHEMERAL, "--cluster.leave-timeout=10m"];
    let mut old = Pod::member("old", None, output, &flags);
    old.push_during_outage();
    let new = Pod::member("new", Some(&old), output, &flags);
    until("they meet", [&old.agent], || old.has_members(2));
    old.agent.ask_to_end().expect("it runs");
    let line = old.last_line();
    assert!(
        line.ends_with("msg=stopped"),
        "{}",
        old.agent.last_words(30)
    );
    new.wait_for_log("adopted the WAL of another member");
}

#[test]
fn the_last_line_tells_what_becomes_of_undelivered_data() {
    let check = |flag: &str, expected: &str| {
        let mut pod = Pod::start(
            GATEWAY,
            free_address(),
            &[flag, "--cluster.leave-timeout=1s"],
        );
        pod.push_during_outage();
        assert!(pod.agent.terminate(PATIENCE).expect("it ends").success());
        let line = pod.agent.last_words(1);
        assert!(line.contains(expected), "{line}");
    };
    check(EPHEMERAL, "is lost when the volume is deleted");
    check("--storage.ephemeral=false", "stays on the volume");
}

#[test]
fn a_share_refers_to_the_smaller_of_volume_and_file_system() {
    let budget = |volume: &str| {
        let pod = Pod::start("", free_address(), &["--storage.max-size=50%", volume]);
        let log = pod.agent.last_words(usize::MAX);
        let line = log.lines().find(|line| line.contains("--storage.max-size"));
        let (_, bytes) = line
            .and_then(|line| line.split_once("bytes="))
            .expect("it is logged");
        bytes.parse::<u64>().expect("a number")
    };
    assert_eq!(budget("--storage.volume-size=100MiB"), 50 << 20);
    assert!(budget("--storage.volume-size=1000000GiB") < 400_000 << 30);
}

#[test]
fn only_agents_of_another_installation_are_refused() {
    let output = free_address();
    let ours = Pod::member("a", None, output, &["--cluster.installation=ours"]);
    let theirs = Pod::member("a", Some(&ours), output, &["--cluster.installation=theirs"]);
    ours.wait_for_log("packets of another cluster are refused");
    assert!(ours.has_members(1) && theirs.has_members(1));
    let _updated = Pod::member("b", Some(&ours), output, &["--cluster.installation=ours"]);
    let _older = Pod::member("c", Some(&ours), output, &[]);
    until("they meet", [&ours.agent], || ours.has_members(3));
}

#[test]
#[ignore = "a long drill in real time"]
fn a_withdrawn_agent_exits_and_works_again_after_a_restart() {
    let output = free_address();
    let seed = Pod::member("seed", None, output, &[]);
    let mut older = Pod::member("twin", Some(&seed), output, &[]);
    let newer = Pod::member("twin", Some(&seed), output, &[]);
    older.wait_for_log("has withdrawn");
    drop(newer);
    let line = older.last_line();
    assert!(line.contains("give each agent its own name"), "{line}");
    older.agent.start_again().expect("it has ended");
    until("it is a member", [&older.agent], || {
        older.agent.is_ready() && older.has_members(2)
    });
}

#[cfg(feature = "encryption")]
mod keys {
    use std::path::Path;

    use super::*;

    impl Pod {
        fn with_keys(name: &str, join: Option<&Pod>, file: &Path) -> Pod {
            let file = format!("--cluster.optional-keys-file={}", file.display());
            Pod::member(name, join, free_address(), &[&file])
        }

        /// Returns whether `alloy doctor` succeeds, and what it prints.
        fn doctor(&self) -> (bool, String) {
            let output = std::process::Command::new(env!("CARGO_BIN_EXE_alloy"))
                .args(["doctor", &format!("--url=http://{}", self.address)])
                .output()
                .expect("it starts");
            let text = String::from_utf8_lossy(&output.stdout).into_owned();
            (output.status.success(), text)
        }

        fn wait_for_entry(&self, text: &str) {
            until(text, [&self.agent], || self.doctor().1.contains(text));
        }
    }

    fn write_key(file: &Path) {
        let new = file.with_extension("new");
        std::fs::write(&new, format!("1 {}", "ab".repeat(32))).expect("a writable folder");
        std::fs::rename(new, file).expect("a writable folder");
    }

    #[test]
    fn a_stranger_is_a_notice_for_the_cluster_and_an_error_for_itself() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let [file, missing] = ["keys", "missing"].map(|name| folder.path().join(name));
        write_key(&file);
        let member = Pod::with_keys("a", None, &file);
        let stranger = Pod::with_keys("b", Some(&member), &missing);
        member.wait_for_entry("notice: Stranger refused");
        stranger.wait_for_entry("error: Another cluster key");
        let (is_well, text) = member.doctor();
        assert!(is_well, "{text}");
        assert!(!stranger.doctor().1.contains("key lost"));

        write_key(&missing);
        until("they meet", [&stranger.agent], || member.has_members(2));
    }

    #[test]
    fn a_missing_optional_file_leaves_another_file_in_use() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let [file, missing] = ["keys", "missing"].map(|name| folder.path().join(name));
        write_key(&file);
        let member = Pod::with_keys("a", None, &file);
        let with_both_flags = |name, required: &Path| {
            let required = format!("--cluster.keys-file={}", required.display());
            let optional = format!("--cluster.optional-keys-file={}", missing.display());
            Pod::member(name, Some(&member), free_address(), &[&required, &optional])
        };
        let (keyed, keyless) = (with_both_flags("b", &file), with_both_flags("c", &missing));
        until("they meet", [&keyed.agent], || member.has_members(2));
        keyless.wait_for_entry("error: Another cluster key");
    }

    #[test]
    fn a_lost_key_is_an_error_until_it_is_back_also_after_a_restart() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let file = folder.path().join("keys");
        let mut pod = Pod::with_keys("a", None, &file);
        let (is_well, text) = pod.doctor();
        assert!(is_well, "{text}");
        write_key(&file);
        pod.wait_for_log("keys have changed");
        std::fs::remove_file(&file).expect("it is there");
        pod.wait_for_entry("keeps the key until it stops");
        pod.agent.terminate(PATIENCE).expect("it ends");
        pod.agent.start_again().expect("it starts");
        pod.wait_for_entry("runs without a key");
        assert!(pod.doctor().1.contains("error: Cluster key lost"));
        write_key(&file);
        until("the key is back", [&pod.agent], || pod.doctor().0);
    }
}
