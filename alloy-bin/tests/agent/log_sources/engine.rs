//! A server with the log of one container, as a Docker engine or as the API server of Kubernetes with its kubelet.

use std::io::{self, Write};
use std::net::TcpStream;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use alloy_bin::testing::wait::until;
use alloy_system::now_ns;
use serde_json::{Value, json};

use super::server::{Server, parameter, pause, send_head, send_list};
use super::writers::{FORWARD, Writer};

const SECOND_NS: i64 = 1_000_000_000;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Api {
    Docker,
    Kubernetes,
    /// The Kubernetes API has a PodLogs resource that selects the pod.
    PodLogs,
}

pub(super) struct Engine {
    api: Api,
    server: Server,
    pub(super) container: Arc<Mutex<Container>>,
}

/// The pieces of a log: the time, the text, and true for the first piece of a line.
type Log = Vec<(i64, Vec<u8>, bool)>;

#[derive(Default)]
pub(super) struct Container {
    log: Log,
    /// The logs of the earlier runs. The kubelet serves only the last one.
    earlier: Vec<Log>,
    /// The number of restarts that the pod's status does not show yet.
    pub(super) unreported_restarts: usize,
    /// True while the container waits for its first or next run.
    pub(super) is_waiting: bool,
    pub(super) has_ended: bool,
    /// True if the container is deleted as soon as it ends.
    pub(super) is_temporary: bool,
    /// True while the answers that follow the log get no lines.
    pub(super) is_delayed: bool,
    pub(super) is_followed: bool,
    /// True if a client has watched this pod alone.
    pub(super) is_watched: bool,
    /// True if a client was told that the container does not exist.
    pub(super) is_missed: bool,
}

impl Container {
    pub(super) fn write(&mut self, line: &str) {
        self.log.push((now_ns(), format!("{line}\n").into(), true));
    }

    pub(super) fn restart(&mut self) {
        self.earlier.push(std::mem::take(&mut self.log));
    }

    fn is_deleted(&self) -> bool {
        self.has_ended && self.is_temporary
    }

    fn pod(&self) -> Value {
        let (phase, state) = match (self.has_ended, self.is_waiting) {
            (true, _) => ("Failed", "terminated"),
            (false, true) => ("Running", "waiting"),
            (false, false) => ("Running", "running"),
        };
        let restarts = self.earlier.len() - self.unreported_restarts;
        let mut status = json!({"name": "c", "restartCount": restarts, "state": {state: {}}});
        if restarts > 0 || self.is_waiting && !self.log.is_empty() {
            status["lastState"] = json!({"terminated": {"exitCode": 1}});
        }
        json!({
            "metadata": {"namespace": "n", "name": "p", "uid": "u"},
            "spec": {"containers": [{"name": "c"}]},
            "status": {"phase": phase, "podIP": "127.0.0.1", "containerStatuses": [status]},
        })
    }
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
        let container = Arc::<Mutex<Container>>::default();
        let shared = container.clone();
        Engine {
            api,
            server: Server::start(move |path, stream| answer(api, path, stream, &shared)),
            container,
        }
    }

    fn container(&self) -> MutexGuard<'_, Container> {
        lock(&self.container)
    }
}

pub(super) fn lock(container: &Mutex<Container>) -> MutexGuard<'_, Container> {
    container.lock().expect("no thread panics with the lock")
}

fn answer(
    api: Api,
    path: &str,
    mut stream: &TcpStream,
    container: &Mutex<Container>,
) -> io::Result<()> {
    match path
        .split('?')
        .next()
        .and_then(|path| path.rsplit('/').next())
    {
        Some("podlogs") => {
            let podlogs = json!({"metadata": {"namespace": "n", "name": "all"}, "spec": {}});
            return send_list(path, stream, || Some(podlogs.clone()));
        }
        Some("namespaces") => {
            return send_list(path, stream, || Some(json!({"metadata": {"name": "n"}})));
        }
        Some("pods") => {
            lock(container).is_watched |= path.contains("metadata.name");
            return send_list(path, stream, || {
                let container = lock(container);
                (!container.is_deleted()).then(|| container.pod())
            });
        }
        _ => {}
    }
    let mut now = lock(container);
    if now.is_deleted() {
        now.is_missed = true;
        send_head(stream, 404)?;
        return write!(stream, "[]");
    }
    if path.contains("/log") {
        drop(now);
        return send_log(api, path, stream, container);
    }
    send_head(stream, 200)?;
    match api {
        _ if path.contains("/containers/json") => write!(stream, "[]"),
        Api::Docker => write!(
            stream,
            r#"{{"State": {{"Running": {}}}, "Config": {{}}}}"#,
            !now.has_ended
        ),
        Api::Kubernetes | Api::PodLogs => stream.write_all(now.pod().to_string().as_bytes()),
    }
}

fn send_log(
    api: Api,
    path: &str,
    mut stream: &TcpStream,
    container: &Mutex<Container>,
) -> io::Result<()> {
    let parameter = |name: &str| parameter(path, name);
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
    let run = {
        let mut container = lock(container);
        container.is_followed |= follows;
        let has_run = !(container.is_waiting && container.log.is_empty());
        let back = usize::from(parameter("previous=").is_some() && !container.is_waiting);
        container
            .earlier
            .len()
            .checked_sub(back)
            .filter(|_| has_run)
    };
    let Some(run) = run else {
        return send_head(stream, 400);
    };
    send_head(stream, 200)?;
    let mut sent = 0;
    loop {
        let (pieces, has_ended) = {
            let container = lock(container);
            let log = container.earlier.get(run).unwrap_or(&container.log);
            let is_over =
                container.has_ended || container.is_waiting || run < container.earlier.len();
            if container.is_delayed && follows {
                (Vec::new(), false)
            } else {
                (log.get(sent..).unwrap_or_default().to_vec(), is_over)
            }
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
                _ if is_first => stamped,
                _ => text,
            })?;
        }
        if has_ended || !follows {
            return Ok(());
        }
        pause(stream)?;
    }
}

impl Writer for Engine {
    fn configuration(&self) -> String {
        let (address, has_ended) = (self.server.address, self.container().has_ended);
        let client = self.server.client();
        let (name, server, target) = match self.api {
            Api::PodLogs => {
                return format!("loki.source.podlogs \"s\" {{\n{client}\n{FORWARD}\n}}");
            }
            // Discovery names only containers that run.
            Api::Docker if has_ended => ("docker", format!("host = \"tcp://{address}\""), ""),
            Api::Docker => (
                "docker",
                format!("host = \"tcp://{address}\""),
                r#"{__meta_docker_container_id = "c"}"#,
            ),
            Api::Kubernetes => (
                "kubernetes",
                client,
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
