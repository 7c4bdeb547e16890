//! A server with the log of one container, as a Docker engine or as the API server of Kubernetes.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use alloy_bin::testing::wait::until;
use alloy_system::now_ns;

use super::writers::{FORWARD, Writer};

const SECOND_NS: i64 = 1_000_000_000;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Api {
    Docker,
    Kubernetes,
}

pub(super) struct Engine {
    api: Api,
    address: SocketAddr,
    container: Arc<Mutex<Container>>,
}

#[derive(Default)]
struct Container {
    /// The pieces of the log: the time, the text, and true for the first piece of a line.
    log: Vec<(i64, Vec<u8>, bool)>,
    has_ended: bool,
    /// True if the container is deleted as soon as it ends.
    is_temporary: bool,
    is_followed: bool,
}

/// Returns a time as engines write it.
pub(super) fn stamp(time_ns: i64) -> String {
    format!(
        "{:.9}",
        jiff::Timestamp::from_nanosecond(time_ns.into()).expect("a time of today")
    )
}

impl Engine {
    pub(super) fn start(api: Api) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let engine = Engine {
            api,
            address: listener.local_addr().expect("it is bound"),
            container: Arc::default(),
        };
        let container = Arc::downgrade(&engine.container);
        std::thread::spawn(move || {
            while let (Ok((stream, _)), Some(container)) = (listener.accept(), container.upgrade())
            {
                std::thread::spawn(move || answer(api, stream, &container));
            }
        });
        engine
    }

    fn container(&self) -> MutexGuard<'_, Container> {
        lock(&self.container)
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        // This ends the answers, and then the thread that accepts connections.
        std::mem::take(&mut self.container)
            .lock()
            .expect("no panic")
            .has_ended = true;
        let _ = TcpStream::connect(self.address);
    }
}

fn lock(container: &Mutex<Container>) -> MutexGuard<'_, Container> {
    container.lock().expect("no thread panics with the lock")
}

fn answer(api: Api, mut stream: TcpStream, container: &Mutex<Container>) -> io::Result<()> {
    let head = BufReader::new(&stream)
        .lines()
        .map_while(Result::ok)
        .take_while(|line| !line.is_empty());
    let head: Vec<String> = head.collect();
    let path = head
        .first()
        .and_then(|line| line.split(' ').nth(1))
        .unwrap_or_default();
    let (has_ended, is_temporary) = Some(lock(container))
        .map(|it| (it.has_ended, it.is_temporary))
        .unwrap_or_default();
    let status = if has_ended && is_temporary { 404 } else { 200 };
    write!(stream, "HTTP/1.1 {status} -\r\nConnection: close\r\n\r\n")?;
    let state = if has_ended {
        ("Failed", "terminated")
    } else {
        ("Running", "running")
    };
    match api {
        _ if status == 404 || path.contains("/containers/json") => write!(stream, "[]"),
        _ if path.contains("/log") => send_log(api, path, stream, container),
        Api::Docker => write!(
            stream,
            r#"{{"State": {{"Running": {}}}, "Config": {{}}}}"#,
            !has_ended
        ),
        Api::Kubernetes => write!(
            stream,
            r#"{{"metadata": {{"uid": "u"}}, "status": {{"phase": "{}", "containerStatuses": [{{"name": "c", "state": {{"{}": {{}}}}}}]}}}}"#,
            state.0, state.1
        ),
    }
}

fn send_log(
    api: Api,
    path: &str,
    mut stream: TcpStream,
    container: &Mutex<Container>,
) -> io::Result<()> {
    let parameter = |name: &str| path.split('&').find_map(|pair| pair.strip_prefix(name));
    let since_s = parameter("since=")
        .and_then(|seconds| seconds.parse().ok())
        .or_else(|| {
            Some(
                parameter("sinceTime=")?
                    .replace("%3A", ":")
                    .parse::<jiff::Timestamp>()
                    .ok()?
                    .as_second(),
            )
        });
    let follows = parameter("follow=").is_some();
    lock(container).is_followed |= follows;
    let mut sent = 0;
    loop {
        let (pieces, has_ended) = {
            let container = lock(container);
            (
                container.log.get(sent..).unwrap_or_default().to_vec(),
                container.has_ended,
            )
        };
        sent += pieces.len();
        for (time_ns, text, is_first) in pieces
            .into_iter()
            .filter(|(time_ns, ..)| Some(time_ns / SECOND_NS) >= since_s)
        {
            let stamped = [stamp(time_ns).as_bytes(), b" ", &text].concat();
            stream.write_all(&match api {
                Api::Docker => [
                    &[1, 0, 0, 0],
                    &(stamped.len() as u32).to_be_bytes(),
                    stamped.as_slice(),
                ]
                .concat(),
                Api::Kubernetes if is_first => stamped,
                Api::Kubernetes => text,
            })?;
        }
        if has_ended || !follows {
            return Ok(());
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}

impl Writer for Engine {
    fn configuration(&self) -> String {
        let (address, has_ended) = (self.address, self.container().has_ended);
        let (name, server, target) = match self.api {
            // Discovery names only containers that run.
            Api::Docker if has_ended => ("docker", format!("host = \"tcp://{address}\""), ""),
            Api::Docker => (
                "docker",
                format!("host = \"tcp://{address}\""),
                r#"{__meta_docker_container_id = "c"}"#,
            ),
            Api::Kubernetes => (
                "kubernetes",
                format!("client {{\napi_server = \"http://{address}\"\n}}"),
                r#"{__pod_namespace__ = "n", __pod_name__ = "p", __pod_container_name__ = "c", __pod_uid__ = "u"}"#,
            ),
        };
        format!("loki.source.{name} \"s\" {{\n{server}\ntargets = [{target}]\n{FORWARD}\n}}")
    }

    fn write(&mut self, lines: &[&[u8]], time_ns: i64) {
        for line in lines {
            let line = [line, b"\n".as_slice()].concat();
            let pieces = line
                .chunks(16 << 10)
                .enumerate()
                .map(|(index, piece)| (time_ns, piece.to_vec(), index == 0));
            self.container().log.extend(pieces);
        }
    }

    fn end_with(&mut self, line: &str) {
        let mut container = self.container();
        container.log.push((now_ns(), line.into(), true));
        container.has_ended = true;
    }

    fn make_temporary(&mut self) {
        until("the log is followed", [], || self.container().is_followed);
        self.container().is_temporary = true;
    }

    fn write_parts(&mut self, parts: &[&[u8]]) {
        let time_ns = now_ns();
        for (index, part) in parts.iter().chain([&b"\n".as_slice()]).enumerate() {
            self.container()
                .log
                .push((time_ns, part.to_vec(), index == 0));
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    fn rotate(&mut self) {
        self.container().log.clear();
    }
}
