//! Follows the log of one container. Reading continues at the same line after restarts of the
//! container, the engine or the agent.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use http::Response;
use hyper::body::Incoming;
use serde::Deserialize;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::containers::Streams;
use super::lines::{Line, Lines};
use super::position::{Position, Saved};
use super::repeats::Repeats;
use super::stream::Stream;
use alloy_component::log_source::{LineQueue, Release};
use alloy_component::readers::Reader;
use alloy_docker_client::{Engine, Problem};
use alloy_http::escape;
use alloy_system::{now_ns, with_asked_pause};

/// The timeout for the head of an answer, and for the state of a container.
pub(super) const PATIENCE: Duration = Duration::from_secs(30);
/// The time for which a request for a log counts as one of those that the engine has to begin.
const TURN: Duration = Duration::from_secs(1);
/// The pause before the engine is asked again: it doubles from the first to the last of these
/// values. Alloy asks every 5 seconds.
const PAUSE: std::ops::Range<Duration> = Duration::from_millis(250)..Duration::from_secs(5);
/// The wait for the receivers after which a rotated log is requested again. An answer that is not read continues with the
/// newest file, and leaves out those between.
const STALL: Duration = Duration::from_secs(1);

/// The state of following one container.
pub(super) struct Follower {
    pub(super) reader: Reader<Saved>,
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
    /// True if the engine cannot read past a place in the log.
    pub(super) is_damaged: bool,
    /// The last answer, which may have ended with lines without a line break.
    pub(super) unended: Option<Lines>,
}

/// A container as the engine describes it.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Inspected {
    state: State,
    config: Config,
    #[serde(default)]
    host_config: HostConfig,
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

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct HostConfig {
    log_config: LogConfig,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct LogConfig {
    r#type: String,
    config: Option<BTreeMap<String, String>>,
}

impl Inspected {
    /// Returns true if the engine keeps several files of the log. The driver `local` does so by default.
    fn has_rotated_files(&self) -> bool {
        let log = &self.host_config.log_config;
        let files = log
            .config
            .as_ref()
            .and_then(|options| options.get("max-file"));
        files.map_or(log.r#type == "local", |files| files != "1")
    }
}

/// The reason why reading has ended.
#[derive(Debug, PartialEq)]
pub(super) enum End {
    /// There may be more lines later.
    Later,
    /// The log was read to its end.
    Finished,
    Stopped,
}

impl Follower {
    /// Follows the log until the follower is stopped. Returns the last position.
    pub(super) async fn run(mut self) -> Option<Saved> {
        if !self.gone.is_cancelled() {
            self.save().await;
        }
        let mut pause = PAUSE.start;
        loop {
            let before = self.position;
            let (end, asked) = with_asked_pause(std::pin::pin!(self.look())).await;
            if self.position != before {
                pause = PAUSE.start;
            }
            match end {
                Ok(End::Stopped) => break,
                Ok(End::Finished) if self.gone.is_cancelled() => break,
                Ok(End::Finished | End::Later) => self.reader.tell(None).await,
                // The container was removed, and its target will disappear soon.
                Err(problem) if matches!(problem.code(), Some(404 | 409)) => {
                    if !self.finish().await {
                        break;
                    }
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
                Err(problem) => {
                    self.is_damaged |= matches!(problem, Problem::Log(_));
                    self.reader.tell(Some(problem.to_string())).await;
                }
            }
            tokio::select! {
                () = self.reader.stop.cancelled() => break,
                () = tokio::time::sleep(pause.max(asked)) => {}
            }
            pause = (pause * 2).min(PAUSE.end);
        }
        let is_unfinished = self.reader.stop.is_cancelled();
        let labels = is_unfinished.then(|| self.labels.borrow().clone());
        Some(Saved {
            position: self.position.unwrap_or_default(),
            labels,
        })
    }

    /// Reads what there is to read. Returns when the stream of the engine has ended.
    async fn look(&mut self) -> Result<End, Problem> {
        let Some(container) = self.reader.unless_stopped(self.inspect()).await else {
            return Ok(End::Stopped);
        };
        let Inspected { state, config, .. } = container?;
        if state.running {
            self.read_run = None;
            if self.gone.is_cancelled() {
                return Ok(End::Stopped);
            }
            let end = self.read(config.tty, true).await?;
            return Ok(if end == End::Stopped { end } else { End::Later });
        }
        if self.read_run.as_ref() == Some(&state.started_at) {
            return Ok(End::Finished);
        }
        // The log is complete only if an answer has nothing new: an answer can be broken off.
        loop {
            let before = self.position;
            let end = self.read(config.tty, false).await?;
            if end != End::Finished {
                return Ok(end);
            }
            if self.position != before {
                continue;
            }
            // A container that was started again may continue its last line.
            let Some(now) = self.reader.unless_stopped(self.inspect()).await else {
                return Ok(End::Stopped);
            };
            if now?.state != state {
                return Ok(End::Later);
            }
            return Ok(if self.finish().await {
                self.read_run = Some(state.started_at);
                End::Finished
            } else {
                End::Stopped
            });
        }
    }

    async fn inspect(&self) -> Result<Inspected, Problem> {
        let _turn = self.requests.acquire().await;
        self.engine
            .get(&format!("/containers/{}/json", escape(&self.id)), PATIENCE)
            .await
    }

    /// Returns the container if it is known to run.
    async fn running(&self) -> Option<Inspected> {
        self.reader
            .unless_stopped(self.inspect())
            .await?
            .ok()
            .filter(|container| container.state.running)
    }

    /// Requests the log. Returns `None` if a log that is followed stays silent: Podman answers only
    /// when there is a line.
    pub(super) async fn open(
        &self,
        parameters: &str,
        follows: bool,
    ) -> Result<Option<Response<Incoming>>, Problem> {
        let (id, follow) = (escape(&self.id), if follows { "&follow=1" } else { "" });
        let path =
            format!("/containers/{id}/logs?stdout=1&stderr=1&timestamps=1{follow}{parameters}");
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
    async fn read(&mut self, has_terminal: bool, follows: bool) -> Result<End, Problem> {
        let (stop, gone) = (self.reader.stop.clone(), self.gone.clone());
        let opening = async {
            let parameters = self.resume(has_terminal, follows).await?;
            self.open(&parameters, follows).await
        };
        let opened = tokio::select! {
            () = stop.cancelled() => return Ok(End::Stopped),
            () = gone.cancelled(), if follows => return Ok(End::Later),
            opened = opening => opened?,
        };
        let Some(response) = opened else {
            return Ok(End::Later);
        };
        let mut lines = Lines::new(self.position, has_terminal);
        lines.joins_all = response.headers().contains_key("libpod-api-version");
        lines.repeats = Repeats::of_engine(response.headers());
        self.reader.tell(None).await;
        let (mut stream, mut queue) = (
            Stream::new(response.into_body()),
            LineQueue::new(self.reader.key),
        );
        let before = self.position;
        let Some(end) = self
            .pass_on(&mut stream, &mut lines, &mut queue, follows)
            .await
        else {
            return Ok(End::Stopped);
        };
        // The log of a container that is removed cannot be read again.
        let is_delivered = self.deliver(&mut queue, Release::All).await;
        if lines.has_unended() || self.position != before {
            self.unended = Some(lines).filter(Lines::has_unended);
        }
        if is_delivered { end } else { Ok(End::Stopped) }
    }

    /// Delivers the lines of an answer, except those that wait for others. Returns `None` if the follower was stopped before
    /// the receivers accepted a batch.
    async fn pass_on(
        &mut self,
        stream: &mut Stream,
        lines: &mut Lines,
        queue: &mut LineQueue<Position>,
        mut may_run: bool,
    ) -> Option<Result<End, Problem>> {
        loop {
            let taken = self.take(stream, lines, queue).await;
            self.reader
                .leave_out(std::mem::take(&mut lines.unreadable), &self.name);
            let (was_full, offered) = (queue.is_full(), Instant::now());
            if !self.deliver(queue, Release::Finished).await {
                return None;
            }
            if let Err(problem) = taken {
                return Some(Err(problem));
            }
            if self.reader.stop.is_cancelled() {
                return Some(Ok(End::Stopped));
            }
            if may_run
                && offered.elapsed() > STALL
                && self
                    .running()
                    .await
                    .is_some_and(|container| container.has_rotated_files())
            {
                return Some(Ok(End::Later));
            }
            if was_full {
                continue;
            }
            if let Some(end) = stream.end.take() {
                return Some(Ok(end));
            }
            let deadline = queue
                .deadline()
                .unwrap_or_else(|| Instant::now() + self.silence);
            tokio::select! {
                () = self.reader.stop.cancelled() => {}
                () = self.gone.cancelled(), if may_run => {
                    // The answer may still have the last lines of a container that is removed.
                    if self.running().await.is_some() {
                        return Some(Ok(End::Later));
                    }
                    may_run = false;
                }
                () = stream.wait() => {}
                // A stream that stays silent may be broken.
                () = tokio::time::sleep_until(deadline) => if queue.is_empty() {
                    return Some(Ok(End::Later));
                }
            }
        }
    }

    /// Takes the lines that are here already, until the batch is full.
    async fn take(
        &self,
        stream: &mut Stream,
        lines: &mut Lines,
        queue: &mut LineQueue<Position>,
    ) -> Result<(), Problem> {
        let labels = self.labels.borrow().clone();
        let shows_earlier = !self.has_delivered && self.reader.fanout.remembers();
        while !queue.is_full() || !lines.is_between() {
            if let Some(line) = lines.next()? {
                add(queue, line, &labels, shows_earlier);
                continue;
            }
            // A timeout of zero returns what is ready.
            let _ = timeout(Duration::ZERO, stream.wait()).await;
            if stream.received.is_empty() {
                break;
            }
            lines.push(&std::mem::take(&mut stream.received), now_ns());
        }
        Ok(())
    }

    /// Delivers the lines without a line break at the end of a log.
    async fn finish(&mut self) -> bool {
        let (mut queue, labels) = (
            LineQueue::new(self.reader.key),
            self.labels.borrow().clone(),
        );
        if let Some(position) = self.position {
            // An equal line with the same time may be delivered already.
            (0..position.nth).for_each(|_| queue.skip(position.last_ns));
        }
        for line in self
            .unended
            .take()
            .map(|mut lines| lines.finish())
            .unwrap_or_default()
        {
            add(&mut queue, line, &labels, false);
        }
        self.deliver(&mut queue, Release::All).await
    }

    /// Delivers the next batch, if there is one. Returns false if the follower was stopped before the receivers accepted it.
    async fn deliver(&mut self, queue: &mut LineQueue<Position>, release: Release) -> bool {
        if let Some(batch) = queue.take(&self.reader.fanout, release) {
            if !self.reader.deliver(&batch).await {
                return false;
            }
            self.has_delivered = true;
        }
        if let Some(position) = queue
            .position()
            .copied()
            .filter(|position| self.position != Some(*position))
        {
            self.position = Some(position);
            self.save().await;
        }
        true
    }

    async fn save(&self) {
        let labels = Some(self.labels.borrow().clone());
        self.reader
            .progress(Saved {
                position: self.position.unwrap_or_default(),
                labels,
            })
            .await;
    }
}

/// Adds a line to the queue. Empty lines are left out, as in Alloy, and those that a rule drops.
fn add(queue: &mut LineQueue<Position>, line: Line, labels: &Streams, shows_earlier: bool) {
    let Line {
        source,
        time_ns,
        mut text,
        behind,
        is_new,
    } = line;
    // Terminals add a carriage return.
    text.truncate(text.len() - usize::from(text.ends_with(b"\r")));
    match labels.labels(source).filter(|_| !text.is_empty()) {
        Some(labels) if is_new => queue.push(labels, time_ns, text),
        Some(labels) if shows_earlier => queue.push_earlier(labels, time_ns, text),
        Some(_) => queue.skip(time_ns),
        None if is_new => queue.leave_out(),
        None => {}
    }
    if let Some(behind) = behind.filter(|_| is_new) {
        queue.mark(behind);
    }
}

#[cfg(test)]
mod tests;
