//! Follows the log of one container. Reading continues at the same line after restarts of the
//! container, the engine or the agent.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use http::Response;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use serde::Deserialize;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::batches::Batches;
use super::containers::Streams;
use super::lines::Lines;
use super::position::Position;
use alloy_component::readers::Reader;
use alloy_docker_client::{Engine, Problem};
use alloy_http::escape;

/// The timeout for the head of an answer, and for the state of a container.
const PATIENCE: Duration = Duration::from_secs(30);
/// The time for which a request for a log counts as one of those that the engine has to begin.
const TURN: Duration = Duration::from_secs(1);
/// The pause before the engine is asked again: it doubles from the first to the last of these
/// values. Alloy asks every 5 seconds.
const PAUSE: std::ops::Range<Duration> = Duration::from_millis(250)..Duration::from_secs(5);

/// The state of following one container.
pub(super) struct Follower {
    pub(super) reader: Reader<Position>,
    pub(super) engine: Arc<Engine>,
    pub(super) id: String,
    pub(super) name: String,
    pub(super) labels: watch::Receiver<Streams>,
    /// A limit for the number of requests at the same time, to protect the engine.
    pub(super) requests: Arc<Semaphore>,
    /// Cancelled when the container is no longer among the targets.
    pub(super) gone: CancellationToken,
    /// A log that stays silent for this time is opened again.
    pub(super) silence: Duration,
    pub(super) position: Option<Position>,
    /// True if this process has delivered lines of the container.
    pub(super) has_delivered: bool,
    /// The start of the container's last run, if its log was read to the end.
    pub(super) read_run: Option<String>,
}

/// A container as the engine describes it.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Inspected {
    state: State,
    config: Config,
}

#[derive(Deserialize, PartialEq)]
#[serde(rename_all = "PascalCase")]
struct State {
    running: bool,
    #[serde(default)]
    started_at: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Config {
    #[serde(default)]
    tty: bool,
}

/// The reason why reading has ended.
#[derive(Debug, PartialEq)]
enum End {
    /// There may be more lines later.
    Later,
    /// The log was read to its end.
    Finished,
    Stopped,
}

impl Follower {
    /// Follows the log until the follower is stopped. Returns the last position.
    pub(super) async fn run(mut self) -> Option<Position> {
        let mut pause = PAUSE.start;
        loop {
            let before = self.position;
            let end = self.look().await;
            if self.position != before {
                pause = PAUSE.start;
            }
            match end {
                Ok(End::Stopped) => break,
                Ok(End::Finished) if self.gone.is_cancelled() => break,
                Ok(End::Finished | End::Later) => self.reader.tell(None).await,
                // The container was removed, and its target will disappear soon.
                Err(problem) if problem.code() == Some(404) => {
                    self.reader.tell(None).await;
                    if self.gone.is_cancelled() {
                        break;
                    }
                }
                // Only another driver could help, and that needs another container.
                Err(problem) if problem.code() == Some(501) => {
                    tracing::warn!(component_id = %self.reader.component, container = self.name, %problem, "the container's log driver cannot be read: use json-file, local or journald");
                    self.reader.tell(None).await;
                    tokio::select! {
                        () = self.reader.stop.cancelled() => {}
                        () = self.gone.cancelled() => {}
                    }
                    break;
                }
                Err(problem) => self.reader.tell(Some(problem.to_string())).await,
            }
            tokio::select! {
                () = self.reader.stop.cancelled() => break,
                () = tokio::time::sleep(pause) => {}
            }
            pause = (pause * 2).min(PAUSE.end);
        }
        self.position
    }

    /// Reads what there is to read. Returns when the stream of the engine has ended.
    async fn look(&mut self) -> Result<End, Problem> {
        let Some(container) = self.reader.unless_stopped(self.inspect()).await else {
            return Ok(End::Stopped);
        };
        let Inspected { state, config } = container?;
        if state.running {
            self.read_run = None;
            if self.gone.is_cancelled() {
                return Ok(End::Stopped);
            }
            let (end, _) = self.read(config.tty, true).await?;
            return Ok(if end == End::Stopped { end } else { End::Later });
        }
        if self.read_run.as_ref() == Some(&state.started_at) {
            return Ok(End::Finished);
        }
        // The log is complete only if an answer has nothing new: an answer can be broken off.
        loop {
            let before = self.position;
            let (end, lines) = self.read(config.tty, false).await?;
            if end != End::Finished {
                return Ok(end);
            }
            if self.position != before {
                continue;
            }
            // A container that was started again may continue its last line.
            let Some(now) = self.reader.unless_stopped(self.inspect()).await else { return Ok(End::Stopped) };
            if now?.state != state {
                return Ok(End::Later);
            }
            return Ok(if self.finish(lines).await {
                self.read_run = Some(state.started_at);
                End::Finished
            } else {
                End::Stopped
            });
        }
    }

    async fn inspect(&self) -> Result<Inspected, Problem> {
        let _turn = self.requests.acquire().await;
        self.engine.get(&format!("/containers/{}/json", escape(&self.id)), PATIENCE).await
    }

    /// Requests the log. Returns `None` if a log that is followed stays silent: Podman answers only
    /// when there is a line.
    async fn open(&self, follows: bool) -> Result<Option<Response<Incoming>>, Problem> {
        let id = escape(&self.id);
        let mut path = format!("/containers/{id}/logs?stdout=1&stderr=1&timestamps=1");
        if follows {
            path.push_str("&follow=1");
        }
        if let Some(position) = self.position {
            path.push_str(&format!("&since={}", position.since()));
        }
        let mut request = Box::pin(self.engine.request(&path));
        let turn = self.requests.acquire().await;
        if let Ok(response) = timeout(TURN, &mut request).await {
            return response.map(Some);
        }
        drop(turn);
        self.reader.tell(None).await;
        let patience = if follows { self.silence } else { PATIENCE };
        match timeout(patience, request).await {
            Ok(response) => response.map(Some),
            Err(_) if follows => Ok(None),
            Err(_) => Err(self.engine.too_late(patience)),
        }
    }

    /// Reads the log from the last position on, until the stream ends.
    async fn read(&mut self, has_terminal: bool, follows: bool) -> Result<(End, Lines), Problem> {
        let mut lines = Lines::new(self.position, has_terminal);
        let opened = tokio::select! {
            () = self.reader.stop.cancelled() => return Ok((End::Stopped, lines)),
            () = self.gone.cancelled(), if follows => return Ok((End::Later, lines)),
            opened = self.open(follows) => opened?,
        };
        let Some(response) = opened else { return Ok((End::Later, lines)) };
        lines.joins_all = response.headers().contains_key("libpod-api-version");
        let mut stream = Stream::new(response.into_body());
        self.reader.tell(None).await;
        let mut batches = Batches::new(!self.has_delivered && self.reader.fanout.remembers());
        loop {
            let taken = take(&mut stream, &mut lines, &mut batches).await;
            self.reader.figures.unreadable.fetch_add(std::mem::take(&mut lines.unreadable), Relaxed);
            let was_full = batches.is_full();
            let has_ended = !was_full && !follows && stream.end == Some(End::Finished);
            if !self.deliver(&mut batches, has_ended).await {
                return Ok((End::Stopped, lines));
            }
            taken?;
            if was_full {
                continue;
            }
            if let Some(end) = stream.end.take() {
                // Lines that wait for others are read again.
                return Ok((end, lines));
            }
            let patience = batches.patience(Instant::now()).unwrap_or(self.silence);
            tokio::select! {
                () = self.reader.stop.cancelled() => return Ok((End::Stopped, lines)),
                () = self.gone.cancelled(), if follows => return Ok((End::Later, lines)),
                () = stream.wait() => {}
                // A stream that stays silent may be broken.
                () = tokio::time::sleep(patience) => if batches.is_empty() {
                    return Ok((End::Later, lines));
                }
            }
        }
    }

    /// Delivers the lines without a line break at the end of a log.
    async fn finish(&mut self, mut lines: Lines) -> bool {
        let mut batches = Batches::default();
        lines.finish().into_iter().for_each(|line| batches.add(line));
        self.deliver(&mut batches, true).await
    }

    /// Delivers the lines that do not wait for others. Returns false if the follower was stopped
    /// before the receivers accepted them.
    async fn deliver(&mut self, batches: &mut Batches, has_ended: bool) -> bool {
        let labels = self.labels.borrow().clone();
        while let Some(offer) = batches.offer(&self.reader.fanout, &labels, self.reader.key, has_ended) {
            if let Some(earlier) = batches.earlier(&labels, self.reader.key) {
                self.reader.fanout.remember(&earlier);
            }
            if !offer.batch.is_empty() {
                if !self.reader.deliver(&offer.batch).await {
                    return false;
                }
                self.has_delivered = true;
            }
            batches.handle_delivered(offer.lines);
            if let Some(position) = offer.behind {
                self.position = Some(position);
                self.reader.progress(position).await;
            }
        }
        true
    }
}

/// The body of an answer.
struct Stream {
    body: Incoming,
    /// The part that was received last.
    received: Bytes,
    /// Set when the stream has ended.
    end: Option<End>,
}

impl Stream {
    fn new(body: Incoming) -> Self {
        Stream { body, received: Bytes::new(), end: None }
    }

    /// Waits until there is something in `received`, or the stream has ended. This function is
    /// cancel-safe.
    async fn wait(&mut self) {
        while self.received.is_empty() && self.end.is_none() {
            match self.body.frame().await {
                Some(Ok(frame)) => self.received = frame.into_data().unwrap_or_default(),
                Some(Err(error)) => {
                    tracing::debug!(%error, "the stream has broken off, it is opened again");
                    self.end = Some(End::Later);
                }
                None => self.end = Some(End::Finished),
            }
        }
    }
}

/// Takes the lines that are here already, until the batch is full.
async fn take(stream: &mut Stream, lines: &mut Lines, batches: &mut Batches) -> Result<(), Problem> {
    while !batches.is_full() || !lines.is_between() {
        if let Some(line) = lines.next()? {
            batches.add(line);
            continue;
        }
        // A timeout of zero returns what is ready.
        let _ = timeout(Duration::ZERO, stream.wait()).await;
        if stream.received.is_empty() {
            break;
        }
        let now_ns = i64::try_from(jiff::Timestamp::now().as_nanosecond()).unwrap_or(i64::MAX);
        lines.push(&std::mem::take(&mut stream.received), now_ns);
    }
    Ok(())
}

#[cfg(test)]
mod tests;
