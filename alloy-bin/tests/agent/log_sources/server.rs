//! A small HTTP server with a thread for each request, and the lists and watches of a Kubernetes API.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

/// The server. Dropping it ends the thread that accepts connections.
pub(super) struct Server {
    pub(super) address: SocketAddr,
    alive: Option<Arc<()>>,
}

impl Server {
    /// Starts a server that passes the path of each request to `answer`.
    pub(super) fn start(
        answer: impl Fn(&str, &TcpStream) -> io::Result<()> + Clone + Send + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let (address, alive) = (listener.local_addr().expect("it is bound"), Arc::new(()));
        let weak = Arc::downgrade(&alive);
        std::thread::spawn(move || {
            while let (Ok((stream, _)), 1) = (listener.accept(), weak.strong_count()) {
                let answer = answer.clone();
                std::thread::spawn(move || {
                    let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
                    let path = head.first().and_then(|line| line.split(' ').nth(1));
                    answer(path.unwrap_or_default(), &stream)
                });
            }
        });
        Server {
            address,
            alive: Some(alive),
        }
    }

    /// Returns the block with which a component reaches this server as its Kubernetes API.
    pub(super) fn client(&self) -> String {
        format!("client {{\napi_server = \"http://{}\"\n}}", self.address)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.alive.take();
        let _ = TcpStream::connect(self.address);
    }
}

/// Returns the value of a parameter. Its name includes the `=`.
pub(super) fn parameter<'p>(path: &'p str, name: &str) -> Option<&'p str> {
    path.split(['?', '&'])
        .find_map(|pair| pair.strip_prefix(name))
}

pub(super) fn send_head(mut stream: &TcpStream, status: u16) -> io::Result<()> {
    write!(stream, "HTTP/1.1 {status} -\r\nConnection: close\r\n\r\n")
}

/// Pauses an endless answer for a moment. It fails when the client has gone.
pub(super) fn pause(stream: &TcpStream) -> io::Result<()> {
    use io::ErrorKind::{Interrupted, TimedOut, WouldBlock};
    stream.set_read_timeout(Some(Duration::from_millis(10)))?;
    match stream.peek(&mut [0]) {
        Err(error) if matches!(error.kind(), WouldBlock | TimedOut | Interrupted) => Ok(()),
        _ => Err(io::ErrorKind::BrokenPipe.into()),
    }
}

/// Answers a list or a watch of at most one object. A watch begins with the current state.
pub(super) fn send_list(
    path: &str,
    mut stream: &TcpStream,
    object: impl Fn() -> Option<Value>,
) -> io::Result<()> {
    send_head(stream, 200)?;
    if parameter(path, "watch=").is_none() {
        return stream.write_all(
            json!({"items": Vec::from_iter(object())})
                .to_string()
                .as_bytes(),
        );
    }
    let mut known = None;
    loop {
        let now = object();
        let event = match (&known, &now) {
            _ if known == now => None,
            (_, Some(object)) => Some(json!({"type": "MODIFIED", "object": object})),
            (object, None) => Some(json!({"type": "DELETED", "object": object})),
        };
        if let Some(event) = event {
            stream.write_all(format!("{event}\n").as_bytes())?;
        }
        known = now;
        pause(stream)?;
    }
}
