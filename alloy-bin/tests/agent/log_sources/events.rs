//! An API server of Kubernetes whose events have the written lines as their messages.

use std::io::{self, Write};
use std::net::TcpStream;
use std::sync::{Arc, Mutex, MutexGuard};

use serde_json::{Value, json};

use super::server::{Server, parameter, pause, send_head};
use super::writers::{FORWARD, Writer};

pub(super) struct Events {
    server: Server,
    /// All events. The version of each is its number, from 1 on.
    events: Arc<Mutex<Vec<Value>>>,
}

impl Events {
    pub(super) fn start() -> Self {
        let events = Arc::<Mutex<Vec<Value>>>::default();
        let shared = events.clone();
        let server = Server::start(move |path, stream| answer(path, stream, &shared));
        Events { server, events }
    }
}

fn lock(events: &Mutex<Vec<Value>>) -> MutexGuard<'_, Vec<Value>> {
    events.lock().expect("no thread panics with the lock")
}

fn answer(path: &str, mut stream: &TcpStream, events: &Mutex<Vec<Value>>) -> io::Result<()> {
    send_head(stream, 200)?;
    let version =
        parameter(path, "resourceVersion=").and_then(|version| version.parse::<usize>().ok());
    let Some(mut sent) = version else {
        let items = lock(events).clone();
        let list =
            json!({"metadata": {"resourceVersion": items.len().to_string()}, "items": items});
        return stream.write_all(list.to_string().as_bytes());
    };
    loop {
        let new = lock(events)[sent..].to_vec();
        sent += new.len();
        for event in new {
            let change = json!({"type": "ADDED", "object": event});
            stream.write_all(format!("{change}\n").as_bytes())?;
        }
        pause(stream)?;
    }
}

impl Writer for Events {
    fn configuration(&self) -> String {
        let client = self.server.client();
        format!("loki.source.kubernetes_events \"s\" {{\n{client}\n{FORWARD}\n}}")
    }

    fn write(&mut self, lines: &[&[u8]], time_ns: i64) {
        // The API has whole seconds, and only UTF-8.
        let time = jiff::Timestamp::from_second(time_ns / 1_000_000_000).expect("a time of today");
        let mut events = lock(&self.events);
        for line in lines {
            let version = (events.len() + 1).to_string();
            events.push(json!({
                "metadata": {"namespace": "n", "name": version, "resourceVersion": version},
                "involvedObject": {"namespace": "n", "name": "p"},
                "lastTimestamp": time.to_string(),
                "message": String::from_utf8_lossy(line),
            }));
        }
    }

    fn written<'l>(&self, line: &'l str) -> &'l str {
        // The pieces of a long line have only one of both ends.
        let rest = line.split_once("msg=\"").map_or(line, |(_, rest)| rest);
        rest.strip_suffix("\" ").unwrap_or(rest)
    }
}
