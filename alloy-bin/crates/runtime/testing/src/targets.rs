//! One server that plays many scrape targets, counts their scrapes and fails as the test scripts
//! it.

use std::convert::Infallible;
use std::fmt::Write as _;
use std::io::{self, Write as _};
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use http::{HeaderValue, Request, Response, header};
use http_body_util::BodyExt as _;
use hyper::body::{Frame, Incoming};

use super::now_unix_ms;
use super::server::{Body, Handler, HangUp, Server, answer};
use alloy_component::Target;

/// The way in which a target answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Behaviour {
    /// The page in the text format 0.0.4.
    #[default]
    Text,
    /// The page in the OpenMetrics format 1.0.
    OpenMetrics,
    /// The page in the text format 0.0.4, always compressed with gzip, even if the client does not
    /// ask for it.
    Gzip,
    /// The page after this time.
    Slow(Duration),
    /// An answer with this status.
    Status(u16),
    /// Bytes that are not a valid page, with the content type of a page.
    Garbage,
    /// A page of several gigabytes.
    Endless,
    /// The given number of bytes of a page, and then nothing more.
    Stall(usize),
    /// The target never answers.
    Hang,
    /// The target closes the connection without an answer.
    HangUp,
    /// The target closes the connection only if the header `x-agent` has this name, as if the
    /// network between that agent and the target was broken.
    HangUpOn(&'static str),
}

/// One scrape of one target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Scrape {
    /// The time when the request arrived, in milliseconds since the Unix epoch.
    pub arrived_unix_ms: i64,
    /// The address of the client.
    pub peer: SocketAddr,
}

/// Many scrape targets on one loopback port, with the paths `/t/0/metrics`, `/t/1/metrics` and so
/// on. Dropping the value closes the port.
///
/// The page of target 17 at its fifth scrape, with one gauge:
/// ```text
/// # TYPE test_scrapes_total counter
/// test_scrapes_total{target="17"} 5
/// # TYPE test_gauge gauge
/// test_gauge{target="17",index="0"} 0
/// ```
#[derive(Debug)]
pub struct Targets {
    server: Server<Pages>,
    pages: Arc<Pages>,
}

#[derive(Debug)]
struct Pages {
    gauges: usize,
    targets: Mutex<Vec<State>>,
}

#[derive(Debug, Default)]
struct State {
    behaviour: Behaviour,
    scrapes: Vec<Scrape>,
}

impl Targets {
    /// Starts `targets` targets on a free port, each with `gauges` gauges on its page.
    pub async fn start(targets: usize, gauges: usize) -> io::Result<Targets> {
        Targets::start_at(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)), targets, gauges).await
    }

    /// Starts `targets` targets on this address, each with `gauges` gauges on its page.
    pub async fn start_at(
        address: SocketAddr,
        targets: usize,
        gauges: usize,
    ) -> io::Result<Targets> {
        let states = (0..targets).map(|_| State::default()).collect();
        let pages = Arc::new(Pages {
            gauges,
            targets: Mutex::new(states),
        });
        let server = Server::start(address, Arc::clone(&pages)).await?;
        Ok(Targets { server, pages })
    }

    /// The address of all targets, also while they are down.
    pub fn address(&self) -> SocketAddr {
        self.server.address()
    }

    /// Number of targets.
    pub fn len(&self) -> usize {
        self.pages.lock().len()
    }

    /// True if there are no targets.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The target as discovery would return it. The label `instance` distinguishes it from the
    /// others on this port.
    pub fn target(&self, index: usize) -> Target {
        let pairs = [
            ("__address__", self.address().to_string()),
            ("__metrics_path__", path(index)),
            ("instance", format!("target-{index}")),
        ];
        Target(
            pairs
                .into_iter()
                .map(|(name, value)| (name.to_owned(), value))
                .collect(),
        )
    }

    /// All targets as a list in the agent's configuration language, for `targets = ...`.
    pub fn to_configuration(&self) -> String {
        let mut list = String::from("[\n");
        for index in 0..self.len() {
            list.push_str("\t{");
            for (name, value) in &self.target(index).0 {
                write!(list, "{name:?} = {value:?}, ").expect("a String takes every write");
            }
            list.push_str("},\n");
        }
        list.push(']');
        list
    }

    /// Sets the way in which the target answers from now on.
    ///
    /// # Panics
    /// Panics if the target does not exist.
    pub fn behave(&self, index: usize, behaviour: Behaviour) {
        self.pages.lock()[index].behaviour = behaviour;
    }

    /// The scrapes of the target so far, whatever the answer was, the oldest first.
    ///
    /// # Panics
    /// Panics if the target does not exist.
    pub fn scrapes(&self, index: usize) -> Vec<Scrape> {
        self.pages.lock()[index].scrapes.clone()
    }

    /// Number of scrapes of each target so far.
    pub fn scrape_counts(&self) -> Vec<usize> {
        self.pages
            .lock()
            .iter()
            .map(|state| state.scrapes.len())
            .collect()
    }

    /// Closes the port and all connections.
    pub async fn down(&self) {
        self.server.down().await;
    }

    /// Listens again on the same port.
    pub async fn up(&self) -> io::Result<()> {
        self.server.up().await
    }
}

impl Pages {
    fn lock(&self) -> MutexGuard<'_, Vec<State>> {
        self.targets
            .lock()
            .expect("who holds the lock panics only for an index that does not exist")
    }

    fn page(&self, index: usize, scrape_number: usize) -> String {
        let mut page = String::with_capacity(80 * (self.gauges + 2));
        write!(
            page,
            "# TYPE test_scrapes_total counter\ntest_scrapes_total{{target=\"{index}\"}} {scrape_number}\n\
             # TYPE test_gauge gauge\n"
        )
        .expect("a String takes every write");
        for gauge in 0..self.gauges {
            writeln!(
                page,
                "test_gauge{{target=\"{index}\",index=\"{gauge}\"}} {gauge}"
            )
            .expect("a String takes every write");
        }
        page
    }
}

impl Handler for Pages {
    async fn handle(
        &self,
        peer: SocketAddr,
        request: Request<Incoming>,
    ) -> Result<Response<Body>, HangUp> {
        let Some(index) = index_of(request.uri().path()) else {
            return Ok(answer(404, "there is no such target"));
        };
        let (behaviour, scrape_number) = {
            let mut targets = self.lock();
            let Some(state) = targets.get_mut(index) else {
                return Ok(answer(404, "there is no such target"));
            };
            state.scrapes.push(Scrape {
                arrived_unix_ms: now_unix_ms(),
                peer,
            });
            (state.behaviour, state.scrapes.len())
        };
        let page = || self.page(index, scrape_number);
        match behaviour {
            Behaviour::Text => Ok(text(page())),
            Behaviour::OpenMetrics => Ok(open_metrics(page())),
            Behaviour::Gzip => Ok(gzip(page())),
            Behaviour::Slow(delay) => {
                tokio::time::sleep(delay).await;
                Ok(text(page()))
            }
            Behaviour::Status(status) => Ok(answer(status, "failed by the script")),
            Behaviour::Garbage => Ok(text(
                b"test_scrapes_total{{{ \xff\xfe\0 = \"\n<html>".as_slice(),
            )),
            Behaviour::Endless => Ok(text("").map(|_| Endless::new().boxed())),
            Behaviour::Stall(bytes) => {
                let first = Bytes::from(b"test_endless 1\n".repeat(bytes / 15 + 1)).slice(..bytes);
                Ok(text("").map(|_| Stalled(Some(first)).boxed()))
            }
            Behaviour::Hang => std::future::pending().await,
            Behaviour::HangUp => Err(HangUp),
            Behaviour::HangUpOn(agent)
                if request
                    .headers()
                    .get("x-agent")
                    .is_some_and(|name| name == agent) =>
            {
                Err(HangUp)
            }
            Behaviour::HangUpOn(_) => Ok(text(page())),
        }
    }
}

fn path(index: usize) -> String {
    format!("/t/{index}/metrics")
}

fn index_of(path: &str) -> Option<usize> {
    path.strip_prefix("/t/")?
        .strip_suffix("/metrics")?
        .parse()
        .ok()
}

fn with_type(page: impl Into<Bytes>, content_type: &'static str) -> Response<Body> {
    let mut response = answer(200, page);
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

fn text(page: impl Into<Bytes>) -> Response<Body> {
    with_type(page, "text/plain; version=0.0.4; charset=utf-8")
}

/// In OpenMetrics, the family name of a counter has no suffix.
fn open_metrics(page: String) -> Response<Body> {
    let page = page.replace("# TYPE test_scrapes_total ", "# TYPE test_scrapes ") + "# EOF\n";
    with_type(
        page,
        "application/openmetrics-text; version=1.0.0; charset=utf-8",
    )
}

fn gzip(page: String) -> Response<Body> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    let compressed = encoder
        .write_all(page.as_bytes())
        .and_then(|()| encoder.finish());
    let mut response = text(compressed.expect("a Vec takes every write"));
    response
        .headers_mut()
        .insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    response
}

/// A valid page that continues until the client stops reading.
struct Endless {
    chunk: Bytes,
    chunks_left: u32,
}

impl Endless {
    fn new() -> Self {
        const CHUNK_BYTES: usize = 64 * 1024;
        /// Number of chunks in the body (8 GiB): more than any client should read, but not
        /// infinite.
        const CHUNKS: u32 = 128 * 1024;
        let line = b"test_endless 1\n";
        Endless {
            chunk: line.repeat(CHUNK_BYTES / line.len()).into(),
            chunks_left: CHUNKS,
        }
    }
}

impl hyper::body::Body for Endless {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let Some(left) = self.chunks_left.checked_sub(1) else {
            return Poll::Ready(None);
        };
        self.chunks_left = left;
        Poll::Ready(Some(Ok(Frame::data(self.chunk.clone()))))
    }
}

/// The beginning of a page, after which the connection hangs.
struct Stalled(Option<Bytes>);

impl hyper::body::Body for Stalled {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.0.take().map_or(Poll::Pending, |first| {
            Poll::Ready(Some(Ok(Frame::data(first))))
        })
    }
}

#[cfg(test)]
mod tests;
