//! Probes and membership of real agents whose only worker waits for a blocked log output.

use std::fs::File;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::{Duration, Instant};

use alloy_bin::testing::process::{Flags, Process, Start, free_addresses};
use alloy_bin::testing::wait::{PATIENCE, until};
use rustix::fs::{CWD, Mode, OFlags};

const CONFIG: &str = r#"
http {
	auth {
		basic {
			username = "user"
			password = "right"
		}
		filter {
			paths = ["/-/support"]
		}
	}
}
"#;

/// Starts an agent with one worker, and a timing that tolerates a loaded machine.
fn start(folder: &Path, name: &str, address: SocketAddr, join: &[SocketAddr]) -> Process {
    let config = folder.join(format!("{name}.alloy"));
    std::fs::write(&config, CONFIG).expect("a writable folder");
    let flags = Flags {
        config,
        folder: folder.to_owned(),
        name,
        address,
        join,
    };
    let mut start = Start::new("env".into(), &flags);
    let program = ["TOKIO_WORKER_THREADS=1", env!("CARGO_BIN_EXE_alloy")];
    start.arguments.splice(..0, program.map(Into::into));
    start.arguments.push("--cluster.timing=wan".into());
    Process::start(start).expect("it starts")
}

fn pipe(path: &Path) -> File {
    rustix::fs::mkfifoat(CWD, path, Mode::RWXU).expect("a writable folder");
    let flags = OFlags::RDWR | OFlags::NONBLOCK | OFlags::CLOEXEC;
    File::from(rustix::fs::open(path, flags, Mode::empty()).expect("it exists"))
}

/// Makes the agent's port log a line.
fn send_wrong_password(address: SocketAddr) {
    let mut stream = TcpStream::connect(address).expect("it listens");
    stream.set_read_timeout(Some(PATIENCE)).expect("not zero");
    let request = b"GET /-/support HTTP/1.0\r\nAuthorization: Basic eDp5\r\n\r\n";
    stream.write_all(request).expect("it reads");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("it answers");
    assert!(answer.starts_with("HTTP/1.0 401"), "{answer}");
}

fn has_participants(agent: &Process, count: usize) -> bool {
    let line = format!("cluster_node_peers{{state=\"participant\"}} {count}\n");
    agent.get("/metrics").is_ok_and(|page| page.contains(&line))
}

#[test]
fn an_agent_with_a_blocked_log_is_alive_at_first_and_then_stuck() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let (folder, addresses) = (folder.path(), free_addresses(3).expect("free ports"));
    let mut logs = ["member.log", "single.log"].map(|name| pipe(&folder.join(name)));
    let other = start(folder, "other", addresses[0], &addresses[..2]);
    let blocked = [
        start(folder, "member", addresses[1], &addresses[..2]),
        start(folder, "single", addresses[2], &[]),
    ];
    let all_work = || blocked.iter().all(Process::is_ready) && has_participants(&other, 2);
    until("all work", [&other], all_work);

    let begin = Instant::now();
    for (agent, log) in blocked.iter().zip(&mut logs) {
        while log.write(b"\n").is_ok() {}
        agent.hang_up().expect("it runs");
    }
    // A silent member would be declared dead after 9 s.
    while begin.elapsed() < Duration::from_secs(12) {
        for (agent, address) in blocked.iter().zip(&addresses[1..]) {
            agent.get("/-/ready").expect("it is ready");
            agent.get("/-/healthy").expect("it is healthy");
            send_wrong_password(*address);
        }
        assert!(has_participants(&other, 2));
        std::thread::sleep(Duration::from_millis(300));
    }

    until("the member is gone", [&other], || {
        has_participants(&other, 1)
    });
    for agent in &blocked {
        for (path, status) in [("/-/ready", "status 503"), ("/-/healthy", "status 500")] {
            let error = agent.get(path).expect_err("it is stuck").to_string();
            assert!(error.contains(status) && error.contains("stuck"), "{error}");
        }
    }
    until("all work again", [&other], || {
        for log in &mut logs {
            let _until_empty = log.read_to_end(&mut Vec::new());
        }
        all_work()
    });
}
