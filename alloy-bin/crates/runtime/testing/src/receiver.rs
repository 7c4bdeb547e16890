//! An endpoint for remote-write 1.0 and 2.0 and for Loki push. It records everything and answers as
//! the test scripts it.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, header};
use http_body_util::BodyExt as _;
use hyper::body::{Frame, Incoming};
use prost::Message;
use tokio::sync::watch;

use super::messages::{PushRequest, WriteRequest, WriteRequest2};
use super::recorded::{Counts, Recorded};
use super::server::{Body, Handler, HangUp, Server, answer};

const WRITE_PATH: &str = "/api/v1/write";
const PUSH_PATH: &str = "/loki/api/v1/push";

/// The reaction to a request.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Answer {
    /// Record the request and answer 204.
    #[default]
    Accept,
    /// Wait for this time, then record the request and answer 204. Nothing is recorded if the
    /// client does not wait that long.
    AcceptAfter(Duration),
    /// Record the request and answer with this status, as if the acknowledgement was lost.
    AcceptButSay(u16),
    /// Record the request and close the connection, as if the acknowledgement was lost.
    AcceptButHangUp,
    /// Record the request if the status means success, answer with this status and begin a body
    /// that never ends.
    WithoutEnd(u16),
    /// Record nothing and answer with this status.
    Refuse(u16),
    /// Record nothing and answer with this status and text.
    RefuseSaying(u16, &'static str),
    /// Record nothing and answer with this status and a `Retry-After` in whole seconds.
    RefuseFor(u16, u32),
    /// Read the request, record nothing and never answer.
    Hang,
    /// Close the connection without reading or recording the request.
    HangUp,
}

/// The reaction to remote-write 2.0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Newer {
    /// The endpoint supports version 2.0: it records the valid series and reports their number of
    /// samples.
    #[default]
    Takes,
    /// The endpoint answers 415.
    Refuses,
    /// The endpoint is too old to check the content type: it finds nothing that it knows in the
    /// request and answers 204.
    Ignores,
}

/// A running endpoint on the loopback address. Dropping it closes the port.
#[derive(Debug)]
pub struct Receiver {
    server: Server<Endpoint>,
    endpoint: Arc<Endpoint>,
}

#[derive(Debug)]
struct Endpoint {
    recorded: Mutex<Recorded>,
    script: Mutex<Script>,
    counts: watch::Sender<Counts>,
}

#[derive(Debug, Default)]
struct Script {
    newer: Newer,
    needs_order: bool,
    standing: Answer,
    next: VecDeque<Answer>,
}

impl Receiver {
    /// Starts on a free port and accepts every request.
    pub async fn start() -> io::Result<Receiver> {
        Receiver::start_at(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).await
    }

    /// Starts on this address and accepts every request.
    pub(crate) async fn start_at(address: SocketAddr) -> io::Result<Receiver> {
        let endpoint = Arc::new(Endpoint {
            recorded: Mutex::default(),
            script: Mutex::default(),
            counts: watch::Sender::default(),
        });
        let server = Server::start(address, Arc::clone(&endpoint)).await?;
        Ok(Receiver { server, endpoint })
    }

    /// The address of the endpoint, also while it is down.
    pub fn address(&self) -> SocketAddr {
        self.server.address()
    }

    /// The URL for remote-write requests.
    pub fn write_url(&self) -> String {
        format!("http://{}{WRITE_PATH}", self.address())
    }

    /// The URL for Loki push requests.
    pub fn push_url(&self) -> String {
        format!("http://{}{PUSH_PATH}", self.address())
    }

    /// Sets the default answer. It is used when there are no answers left from
    /// [`Receiver::answer_next`].
    pub fn answer(&self, standing: Answer) {
        lock(&self.endpoint.script).standing = standing;
    }

    /// Adds answers for the next requests, one for each request, after the answers that were added
    /// before.
    pub fn answer_next(&self, answers: impl IntoIterator<Item = Answer>) {
        lock(&self.endpoint.script).next.extend(answers);
    }

    /// Sets the reaction to remote-write 2.0.
    pub fn newer(&self, newer: Newer) {
        lock(&self.endpoint.script).newer = newer;
    }

    /// Refuses a whole request of remote-write 1.0 with 400 if one of its samples is older than the
    /// newest of its series, or has the same time and another value. Prometheus does so by default.
    pub fn refuse_out_of_order(&self) {
        lock(&self.endpoint.script).needs_order = true;
    }

    /// Closes the port and all connections. The recorded data is kept.
    pub async fn down(&self) {
        self.server.down().await;
    }

    /// Listens again on the same port.
    pub async fn up(&self) -> io::Result<()> {
        self.server.up().await
    }

    /// The current counts.
    pub fn counts(&self) -> Counts {
        *self.endpoint.counts.borrow()
    }

    /// Waits until `reached` is true for the counts. `Err` contains the counts at the end of the
    /// time.
    pub async fn wait_for(
        &self,
        within: Duration,
        reached: impl FnMut(&Counts) -> bool,
    ) -> Result<Counts, Counts> {
        let mut counts = self.endpoint.counts.subscribe();
        let outcome = tokio::time::timeout(within, counts.wait_for(reached)).await;
        match outcome {
            Ok(reached) => Ok(
                *reached.expect("the endpoint, and with it the sender, lives as long as `self`")
            ),
            Err(_) => Err(self.counts()),
        }
    }

    /// Passes everything that was received to `look`. Requests wait during this time.
    pub fn inspect<R>(&self, look: impl FnOnce(&Recorded) -> R) -> R {
        look(&lock(&self.endpoint.recorded))
    }

    /// Discards everything that was received, and resets the counts.
    pub fn clear(&self) {
        self.endpoint
            .change(|recorded| *recorded = Recorded::default());
    }
}

impl Endpoint {
    fn change<R>(&self, change: impl FnOnce(&mut Recorded) -> R) -> R {
        let mut recorded = lock(&self.recorded);
        let result = change(&mut recorded);
        self.counts.send_replace(recorded.counts);
        result
    }

    fn next_answer(&self) -> Answer {
        let mut script = lock(&self.script);
        script
            .next
            .pop_front()
            .unwrap_or_else(|| script.standing.clone())
    }

    /// Records the request if it is valid, and returns the answer: `status` for a valid request,
    /// otherwise 400.
    fn record(&self, path: &str, headers: &HeaderMap, body: &Bytes, status: u16) -> Response<Body> {
        let content_type = headers
            .get(header::CONTENT_TYPE)
            .and_then(|value| value.to_str().ok());
        if path == WRITE_PATH
            && content_type.is_some_and(|content_type| content_type.contains("v2.Request"))
        {
            return self.record_newer(headers, body, status);
        }
        let outcome = match path {
            WRITE_PATH => check_write_headers(headers)
                .and_then(|()| decode::<WriteRequest>(body))
                .and_then(|request| self.record_write(request)),
            PUSH_PATH => check_header(headers, "content-type", "application/x-protobuf")
                .and_then(|()| decode::<PushRequest>(body))
                .and_then(|request| self.change(|recorded| recorded.record_push(request))),
            other => Err(format!("there is no endpoint {other}")),
        };
        match outcome {
            Ok(()) => answer(status, ""),
            Err(complaint) => {
                self.change(|recorded| recorded.complain(complaint.clone()));
                answer(400, complaint)
            }
        }
    }
}

impl Endpoint {
    fn record_write(&self, request: WriteRequest) -> Result<(), String> {
        let needs_order = lock(&self.script).needs_order;
        self.change(|recorded| {
            if needs_order {
                recorded.check_order(&request)?;
            }
            recorded.record_write(request)
        })
    }

    fn record_newer(&self, headers: &HeaderMap, body: &Bytes, status: u16) -> Response<Body> {
        match lock(&self.script).newer {
            Newer::Takes => {}
            Newer::Refuses => return answer(415, "io.prometheus.write.v2.Request is not accepted"),
            Newer::Ignores => return answer(status, ""),
        }
        let outcome = check_newer_headers(headers).and_then(|()| decode::<WriteRequest2>(body));
        let (written, outcome) = match outcome {
            Ok(request) => self.change(|recorded| recorded.record_write_2(&request)),
            Err(complaint) => (0, Err(complaint)),
        };
        let mut response = match outcome {
            Ok(()) => answer(status, ""),
            Err(complaint) => {
                self.change(|recorded| recorded.complain(complaint.clone()));
                answer(400, complaint)
            }
        };
        for (name, count) in [("samples", written), ("histograms", 0), ("exemplars", 0)] {
            let name = HeaderName::try_from(format!("x-prometheus-remote-write-{name}-written"));
            response
                .headers_mut()
                .insert(name.expect("a header's name"), HeaderValue::from(count));
        }
        response
    }
}

impl Handler for Endpoint {
    async fn handle(
        &self,
        _peer: SocketAddr,
        request: Request<Incoming>,
    ) -> Result<Response<Body>, HangUp> {
        self.change(|recorded| recorded.counts.requests += 1);
        let script = self.next_answer();
        if script == Answer::HangUp {
            return Err(HangUp);
        }
        let (head, body) = request.into_parts();
        // A client that stops in the middle of a request gets no answer, and only the number of
        // requests shows it.
        let body = body.collect().await.map_err(|_| HangUp)?.to_bytes();
        let record = |status| self.record(head.uri.path(), &head.headers, &body, status);
        match script {
            Answer::Accept => Ok(record(204)),
            Answer::AcceptAfter(delay) => {
                tokio::time::sleep(delay).await;
                Ok(record(204))
            }
            Answer::AcceptButSay(status) => Ok(record(status)),
            Answer::AcceptButHangUp => {
                record(204);
                Err(HangUp)
            }
            Answer::WithoutEnd(status) => {
                let response = if status < 300 {
                    record(status)
                } else {
                    answer(status, "")
                };
                Ok(response.map(|_| Endless.boxed()))
            }
            Answer::Refuse(status) => Ok(answer(status, "refused by the script")),
            Answer::RefuseSaying(status, text) => Ok(answer(status, text)),
            Answer::RefuseFor(status, seconds) => {
                let mut response = answer(status, "refused by the script");
                response
                    .headers_mut()
                    .insert(header::RETRY_AFTER, HeaderValue::from(seconds));
                Ok(response)
            }
            Answer::Hang => std::future::pending().await,
            Answer::HangUp => Err(HangUp),
        }
    }
}

/// A body that never sends any data.
struct Endless;

impl hyper::body::Body for Endless {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        Poll::Pending
    }
}

fn check_write_headers(headers: &HeaderMap) -> Result<(), String> {
    check_header(headers, "content-type", "application/x-protobuf")?;
    check_header(headers, "content-encoding", "snappy")?;
    check_header(headers, "x-prometheus-remote-write-version", "0.1.0")
}

fn check_newer_headers(headers: &HeaderMap) -> Result<(), String> {
    let content_type = "application/x-protobuf;proto=io.prometheus.write.v2.Request";
    check_header(headers, "content-type", content_type)?;
    check_header(headers, "content-encoding", "snappy")?;
    check_header(headers, "x-prometheus-remote-write-version", "2.0.0")
}

fn check_header(headers: &HeaderMap, name: &str, expected: &str) -> Result<(), String> {
    let value = headers
        .get(name)
        .map(HeaderValue::as_bytes)
        .unwrap_or_default();
    if value.eq_ignore_ascii_case(expected.as_bytes()) {
        return Ok(());
    }
    Err(format!(
        "header {name} is {:?} and not {expected:?}",
        String::from_utf8_lossy(value)
    ))
}

fn decode<M: Message + Default>(body: &[u8]) -> Result<M, String> {
    let plain = snap::raw::Decoder::new()
        .decompress_vec(body)
        .map_err(|error| error.to_string())?;
    M::decode(plain.as_slice()).map_err(|error| error.to_string())
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex
        .lock()
        .expect("who holds the lock does not panic, unless a test's own look does")
}

#[cfg(test)]
mod tests;
