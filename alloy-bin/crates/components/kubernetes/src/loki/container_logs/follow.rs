//! Follows the log of one container. Reading continues at the same position after restarts of the
//! container, the API server or the kubelet.

use std::collections::VecDeque;
use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

use super::position::{Position, Skip};
use super::silence::Silence;
use super::status::{Stage, Status};
use super::targets::Container;
use alloy_component::log_source::{LineQueue, Release, is_set_back};
use alloy_component::readers::Reader;
use alloy_formats::telemetry::{Labels, Origin};
use alloy_http::escape;
use alloy_kube_client::{Api, Backoff, Lines, Problem};
use alloy_system::{now_ns, with_asked_pause};

/// The time to wait for the last lines of a batch that must be identical to the batch of another
/// node.
const REPEAT_PATIENCE: Duration = Duration::from_secs(2);
/// A stream that has lasted longer than this counts as a success.
const LONG_STREAM: Duration = Duration::from_secs(10);
/// The time for which the log of a deleted pod is still read. Its last lines may be on their way, and cannot be requested
/// again.
const DELETED_PATIENCE: Duration = Duration::from_secs(5);

/// The state of following one container.
pub(super) struct Follower {
    pub(super) reader: Reader<Position>,
    pub(super) api: Arc<Api>,
    pub(super) container: Container,
    pub(super) labels: watch::Receiver<Labels>,
    /// A limit for the number of logs that are opened at the same time, to protect the API server.
    pub(super) begins: Arc<Semaphore>,
    /// The number of the ownership period, if the container is shared.
    pub(super) period: Option<u64>,
    pub(super) position: Option<Position>,
    /// The number of lines in each of the next batches. Another node may already have sent these
    /// batches, so they must come out the same.
    pub(super) repeats: VecDeque<u32>,
    pub(super) sequence: u64,
    pub(super) silence: Silence,
}

/// The log of the container that is read.
#[derive(Clone, Copy, PartialEq)]
enum Which {
    /// The log of the previous instance of the container, which is complete.
    Previous,
    /// The log of the current or last instance, including future lines.
    Current,
}

/// The reason why reading has ended.
#[derive(PartialEq)]
enum End {
    /// There may be more lines later: the container is running, or the stream was interrupted.
    Later,
    /// The log was read to its end.
    Finished,
    /// There is nothing to read until the container has another status than this one.
    Idle(Status),
    Stopped,
}

/// A log whose first line has arrived.
struct Begun {
    lines: Lines,
    /// The time of the first line, unless that is a message of the kubelet.
    first_ns: Option<i64>,
}

/// One response with a log.
struct Response {
    lines: Lines,
    skip: Skip,
    queue: LineQueue<Position>,
    /// The position after the last line in the queue.
    behind: Position,
    /// The labels of the lines in the queue.
    labels: Labels,
}

impl Follower {
    /// Follows the log until the follower is stopped. Returns the last position.
    pub(super) async fn run(mut self) -> Option<Position> {
        let mut backoff = Backoff::default();
        loop {
            let begun = Instant::now();
            let before = self.position;
            let (end, asked) = with_asked_pause(std::pin::pin!(self.look())).await;
            if begun.elapsed() > LONG_STREAM || self.position != before {
                backoff.reset();
            }
            match &end {
                Ok(End::Stopped) => break,
                Ok(End::Finished) => {
                    self.reader.tell(None).await;
                    self.reader.stop.cancelled().await;
                    break;
                }
                Ok(End::Later | End::Idle(_)) => self.reader.tell(None).await,
                // 404: the pod no longer exists, and its target will disappear soon.
                Err(problem) if problem.code() == Some(404) => self.reader.tell(None).await,
                Err(problem) => self.reader.tell(Some(problem.to_string())).await,
            }
            backoff.fail();
            backoff.extend(asked);
            let changed = async {
                match &end {
                    Ok(End::Idle(status)) => {
                        status
                            .changed(&self.container, &self.api, &self.begins)
                            .await
                    }
                    _ => std::future::pending().await,
                }
            };
            tokio::select! {
                () = self.reader.stop.cancelled() => break,
                () = changed => backoff.reset(),
                () = backoff.wait() => {}
            }
        }
        self.position
    }

    async fn look(&mut self) -> Result<End, Problem> {
        let status = Status::of(&self.container, &self.api, &self.begins);
        let Some(status) = self.reader.unless_stopped(status).await.transpose()? else {
            return Ok(End::Stopped);
        };
        match status.stage {
            Stage::Replaced => return Ok(End::Finished),
            Stage::Skipped => return Ok(End::Later),
            Stage::Waiting => return Ok(End::Idle(status)),
            Stage::Started | Stage::Restarting | Stage::Initialized | Stage::Ended => {}
        }
        let end = self.catch_up(status.restarts).await?;
        if end != End::Finished {
            return Ok(end);
        }
        self.position.get_or_insert_default().restarts = status.restarts;
        if status.stage == Stage::Ended {
            return self.read_to_end(Which::Current).await;
        }
        match (self.read(Which::Current).await, status.stage) {
            (Ok(End::Finished), Stage::Initialized) => Ok(End::Later),
            (Ok(End::Finished), _) => Ok(End::Idle(status)),
            // The log of the last run was deleted.
            (Err(problem), Stage::Restarting) if problem.code() == Some(400) => {
                Ok(End::Idle(status))
            }
            (end, _) => end,
        }
    }

    /// Reads the rest of the previous run, unless the position is known to be after it.
    async fn catch_up(&mut self, restarts: u32) -> Result<End, Problem> {
        let known = self.position.and_then(|position| position.known_restarts());
        if restarts <= known.unwrap_or(0) {
            return Ok(End::Finished);
        }
        if let Some(known) = known.filter(|known| known + 1 < restarts) {
            tracing::warn!(component_id = %self.reader.component, container = self.container.title(), restarts = restarts - known,
                "the container was started several times since its log was read, the logs between are gone");
        }
        self.position.get_or_insert_default().restarts = restarts - 1;
        match self.read_to_end(Which::Previous).await {
            // The log was deleted or never existed.
            Err(problem) if problem.code() == Some(400) => Ok(End::Finished),
            end => end,
        }
    }

    /// Reads the log of a container that has ended. The log is complete only if a response contains
    /// nothing new, because the API server ends its response normally even if the response of the
    /// kubelet was interrupted.
    async fn read_to_end(&mut self, which: Which) -> Result<End, Problem> {
        loop {
            let before = self.position;
            let end = self.read(which).await?;
            if end != End::Finished || self.position == before {
                return Ok(end);
            }
        }
    }

    /// Requests the log with these further parameters.
    async fn open(&self, parameters: &str) -> Result<Lines, Problem> {
        let _turn = self.begins.acquire().await;
        let (pod, container) = (self.container.path(), escape(&self.container.name));
        self.api
            .stream(&format!(
                "{pod}/log?container={container}&timestamps=true{parameters}"
            ))
            .await
    }

    /// Requests the log from the position on. Returns `None` if the position is after this log.
    async fn resume(&mut self, which: Which) -> Result<Option<Lines>, Problem> {
        let (parameter, so_far) = match which {
            Which::Previous => ("&previous=true", "&previous=true"),
            Which::Current => ("&follow=true", ""),
        };
        let Some(position) = self.position.filter(|position| position.nth > 0) else {
            return self.open(parameter).await.map(Some);
        };
        if !is_set_back(position.last_ns, position.max_ns, now_ns()) {
            let parameters = format!("{parameter}&sinceTime={}", escape(&position.since()));
            return self.open(&parameters).await.map(Some);
        }
        // Times say nothing about the order of lines. If the last line was rotated away, all that are left are new.
        if !self.has_line(so_far, position.last_ns).await? {
            if which == Which::Previous && self.has_line("", position.last_ns).await? {
                return Ok(None);
            }
            self.position = Some(Position {
                restarts: position.restarts,
                ..Position::default()
            });
        }
        self.open(parameter).await.map(Some)
    }

    /// Returns true if the log with these parameters has a line with this time.
    async fn has_line(&self, parameters: &str, wanted_ns: i64) -> Result<bool, Problem> {
        let mut lines = self.open(parameters).await?;
        while let Some(line) = lines.next().await? {
            if split(&line).is_some_and(|(time_ns, _)| time_ns == wanted_ns) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Reads one log until its stream ends.
    async fn read(&mut self, which: Which) -> Result<End, Problem> {
        let before = self.position;
        let log = match self.begin(which).await? {
            Continue(log) => log,
            Break(end) => return Ok(end),
        };
        // A position that `resume` has cleared cannot tell which lines of the previous run were read.
        let position = before.filter(|_| before == self.position && which == Which::Current);
        if let Some((position, first_ns)) = position.zip(log.first_ns)
            && position.may_have_gap_until(first_ns)
            && let Break(end) = self.read_run_before(first_ns).await
        {
            return Ok(end);
        }
        Ok(self.forward(log.lines).await)
    }

    /// Reads the rest of the previous run, if there is one before this time. The container may have restarted since its
    /// status was written, and the position would then pass the lines of that run for good.
    async fn read_run_before(&mut self, until_ns: i64) -> ControlFlow<End> {
        loop {
            let before = self.position;
            let end = match self.begin(Which::Previous).await {
                Ok(Continue(log)) if log.first_ns.is_some_and(|first_ns| first_ns < until_ns) => {
                    self.forward(log.lines).await
                }
                Ok(Break(end)) => end,
                // Usually there is no previous run, so a failure must not hold up the current one.
                Ok(Continue(_)) | Err(_) => return Continue(()),
            };
            if end != End::Finished {
                return Break(end);
            }
            if self.position == before {
                return Continue(());
            }
        }
    }

    /// Opens a log, and waits for its first line.
    async fn begin(&mut self, which: Which) -> Result<ControlFlow<End, Begun>, Problem> {
        let stop = self.reader.stop.clone();
        let Some(lines) = stop.run_until_cancelled(self.resume(which)).await else {
            return Ok(Break(End::Stopped));
        };
        let Some(mut lines) = lines? else {
            return Ok(Break(End::Finished));
        };
        self.reader.tell(None).await;
        let asked = Instant::now();
        let first = tokio::time::timeout(self.silence.patience(), lines.peek());
        let first = stop.run_until_cancelled(first).await;
        self.silence.heard_nothing(asked.elapsed());
        Ok(match first {
            None => Break(End::Stopped),
            Some(Ok(Ok(Some(first)))) => Continue(Begun {
                lines,
                first_ns: split(&first).map(|(time_ns, _)| time_ns),
            }),
            Some(Ok(Ok(None))) => Break(End::Finished),
            Some(Ok(Err(problem))) => {
                self.note_break(&problem);
                Break(End::Later)
            }
            Some(Err(_)) => Break(End::Later),
        })
    }

    /// Forwards the lines after the position, until their stream ends.
    async fn forward(&mut self, lines: Lines) -> End {
        let (stop, behind) = (self.reader.stop.clone(), self.position.unwrap_or_default());
        let (queue, labels) = (
            LineQueue::new(self.reader.key),
            self.labels.borrow().clone(),
        );
        let mut response = Response {
            lines,
            skip: Skip::until(behind),
            queue,
            behind,
            labels,
        };
        let end = loop {
            let (patience, asked) = (self.silence.patience(), Instant::now());
            let held_until = response.queue.deadline();
            let next = tokio::time::timeout_at(
                held_until.unwrap_or(asked + patience),
                response.lines.next(),
            );
            let mut is_whole = true;
            match stop.run_until_cancelled(next).await {
                None => break End::Stopped,
                Some(Ok(Ok(Some(first)))) => {
                    self.silence.heard(asked.elapsed());
                    if !self.relabel(&mut response).await {
                        return End::Stopped;
                    }
                    is_whole = self.gather(first, &mut response).await;
                }
                Some(Ok(Ok(None))) => break End::Finished,
                Some(Ok(Err(problem))) => {
                    self.note_break(&problem);
                    break End::Later;
                }
                Some(Err(_)) if held_until.is_some() => {}
                Some(Err(_)) => {
                    self.silence.heard_nothing(patience);
                    break End::Later;
                }
            }
            let release = if self.repeats.is_empty() {
                Release::Finished
            } else {
                Release::All
            };
            if !self.deliver(&mut response.queue, release).await {
                return End::Stopped;
            }
            if !is_whole {
                break End::Later;
            }
        };
        // The log of a deleted pod cannot be read again.
        if self.deliver(&mut response.queue, Release::All).await {
            end
        } else {
            End::Stopped
        }
    }

    fn note_break(&self, problem: &Problem) {
        tracing::debug!(component_id = %self.reader.component, container = self.container.title(), error = %problem, "the stream has broken off, it is opened again");
    }

    /// Switches to the current labels. A batch has one stream, so lines with other labels are delivered first. Returns false
    /// if the follower was stopped meanwhile.
    async fn relabel(&mut self, response: &mut Response) -> bool {
        let labels = self.labels.borrow().clone();
        let before = std::mem::replace(&mut response.labels, labels);
        before == response.labels || self.deliver(&mut response.queue, Release::All).await
    }

    /// Adds this line to the queue, together with the lines that are already available. If the batch must be identical to
    /// an earlier one, the function waits until it has the same number of lines. Returns false if the stream has broken off.
    async fn gather(&self, first: Bytes, response: &mut Response) -> bool {
        let Response {
            lines,
            skip,
            queue,
            behind,
            labels,
        } = response;
        let wanted = self.repeats.front().map(|lines| *lines as usize);
        let deadline = Instant::now() + REPEAT_PATIENCE;
        // The receivers have already seen the lines that precede later batches.
        let is_new_to_them = self.sequence == 0 && self.reader.fanout.remembers();
        let mut next = Some(first);
        while let Some(line) = next {
            match split(&line) {
                None => {
                    // This is a message of the kubelet, for example that it can't read the log.
                    self.reader.leave_out(1, &self.container.title());
                    tracing::debug!(component_id = %self.reader.component, container = self.container.title(), line = %String::from_utf8_lossy(&line), "a line without a time");
                }
                Some((time_ns, text)) if !skip.skips(time_ns) => {
                    behind.take(time_ns);
                    queue.push(labels, time_ns, text);
                    queue.mark(*behind);
                }
                Some((time_ns, text)) if is_new_to_them => {
                    queue.push_earlier(labels, time_ns, text)
                }
                Some((time_ns, _)) => queue.skip(time_ns),
            }
            if wanted.map_or(queue.is_full(), |wanted| queue.len() >= wanted) {
                break;
            }
            next = match lines.ready() {
                None if wanted.is_some() && !queue.is_empty() => {
                    match tokio::time::timeout_at(deadline, lines.next()).await {
                        Ok(Ok(next)) => next,
                        Ok(Err(problem)) => {
                            self.note_break(&problem);
                            return false;
                        }
                        Err(_) => None,
                    }
                }
                ready => ready,
            };
        }
        true
    }

    /// Delivers the next batch, if there is one. Returns false if the follower was stopped before the batch was accepted.
    async fn deliver(&mut self, queue: &mut LineQueue<Position>, release: Release) -> bool {
        let Some(mut batch) = queue.take(&self.reader.fanout, release) else {
            return true;
        };
        batch.origin = self.period.map(|period| Origin {
            component: self.reader.component.clone(),
            key: self.reader.key,
            tenure: period,
            sequence: self.sequence,
            base_ns: batch.streams[0].entries[0].timestamp_ns,
            batch: self.position.unwrap_or_default().encode(batch.len() as u32),
        });
        if !self.reader.deliver(&batch).await {
            return false;
        }
        self.repeats.pop_front();
        self.sequence += 1;
        if let Some(behind) = queue.position().copied() {
            self.position = Some(behind);
            self.reader.progress(behind).await;
        }
        true
    }
}

/// Returns true if the API gives this member the pod and the log of a container.
pub(super) async fn can_read(container: &Container, api: &Api, begins: &Semaphore) -> bool {
    let log = format!(
        "{}/log?container={}&tailLines=0",
        container.path(),
        escape(&container.name)
    );
    let has_pod = Status::of(container, api, begins).await.is_ok();
    let _turn = begins.acquire().await;
    has_pod && api.stream(&log).await.is_ok()
}

/// Waits for the last lines of a container that is no target any more, if the reason is that its pod was deleted.
pub(super) async fn linger(container: &Container, api: &Api, begins: &Semaphore) {
    let is_deleted = |status: Result<Status, Problem>| match status {
        Ok(status) => status.stage == Stage::Replaced,
        Err(problem) => problem.code() == Some(404),
    };
    let until = Instant::now() + DELETED_PATIENCE;
    let status = tokio::time::timeout_at(until, Status::of(container, api, begins)).await;
    if status.is_ok_and(is_deleted) {
        tokio::time::sleep_until(until).await;
    }
}

/// Returns the time and the text of a line of the form `2026-01-01T00:00:00.000000001Z the line`.
fn split(line: &Bytes) -> Option<(i64, Bytes)> {
    let end = memchr::memchr(b' ', line).unwrap_or(line.len());
    let time: jiff::Timestamp = std::str::from_utf8(&line[..end]).ok()?.parse().ok()?;
    Some((
        i64::try_from(time.as_nanosecond()).ok()?,
        line.slice((end + 1).min(line.len())..),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_has_a_time_and_a_text() {
        let check = |line: &'static str, expected: Option<(i64, &str)>| {
            let found = split(&Bytes::from_static(line.as_bytes()));
            let found = found.map(|(time, text)| (time, String::from_utf8(text.to_vec()).unwrap()));
            assert_eq!(
                found,
                expected.map(|(time, text)| (time, text.to_owned())),
                "{line}"
            );
        };
        check(
            "2023-11-14T22:13:20.000000001Z a  b",
            Some((1_700_000_000_000_000_001, "a  b")),
        );
        check(
            "2023-11-14T23:13:20.5+01:00 a",
            Some((1_700_000_000_500_000_000, "a")),
        );
        check(
            "2023-11-14T22:13:20Z ",
            Some((1_700_000_000_000_000_000, "")),
        );
        check(
            "2023-11-14T22:13:20Z",
            Some((1_700_000_000_000_000_000, "")),
        );
        check(
            "unable to retrieve container logs for containerd://abc",
            None,
        );
        check("", None);
    }
}
