//! Follows the log of one container. Reading continues at the same position after restarts of the
//! container, the API server or the kubelet.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use serde::Deserialize;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

use super::position::{Position, Skip};
use super::silence::Silence;
use super::targets::Container;
use alloy_component::readers::Reader;
use alloy_formats::telemetry::{Labels, LogBatch, LogEntry, LogStream, Origin};
use alloy_http::escape;
use alloy_kube_client::{Api, Backoff, Lines, Meta, Problem, null_is_empty};

/// The maximum number of lines and bytes in a batch. A batch contains the lines that are available
/// at once.
const BATCH_LINES: usize = 2000;
const BATCH_BYTES: usize = 512 << 10;
/// The maximum number of already delivered lines that are shown again to receivers that depend on
/// earlier lines.
const EARLIER_LINES: usize = 1 << 15;
/// The time to wait for the last lines of a batch that must be identical to the batch of another
/// node.
const REPEAT_PATIENCE: Duration = Duration::from_secs(2);
/// A stream that has lasted longer than this counts as a success.
const LONG_STREAM: Duration = Duration::from_secs(10);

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

/// The data of a pod that the API returns.
#[derive(Deserialize)]
struct Pod {
    metadata: Meta,
    #[serde(default)]
    status: PodStatus,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct PodStatus {
    phase: String,
    #[serde(deserialize_with = "null_is_empty")]
    container_statuses: Vec<Status>,
    #[serde(deserialize_with = "null_is_empty")]
    init_container_statuses: Vec<Status>,
    #[serde(deserialize_with = "null_is_empty")]
    ephemeral_container_statuses: Vec<Status>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct Status {
    name: String,
    restart_count: u32,
    state: State,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct State {
    waiting: Option<serde::de::IgnoredAny>,
    terminated: Option<serde::de::IgnoredAny>,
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
    Stopped,
}

/// Lines that were available at the same time.
struct Gathered {
    entries: Vec<LogEntry>,
    /// Preceding lines that were already delivered, if a receiver has to know them.
    earlier: Vec<LogEntry>,
    /// True if the stream was interrupted after these lines.
    is_broken: bool,
}

impl Follower {
    /// Follows the log until the follower is stopped. Returns the last position.
    pub(super) async fn run(mut self) -> Option<Position> {
        let mut backoff = Backoff::default();
        loop {
            let begun = Instant::now();
            let before = self.position;
            let end = self.look().await;
            if begun.elapsed() > LONG_STREAM || self.position != before {
                backoff.reset();
            }
            match end {
                Ok(End::Stopped) => break,
                Ok(End::Finished) => {
                    self.reader.tell(None).await;
                    self.reader.stop.cancelled().await;
                    break;
                }
                Ok(End::Later) => self.reader.tell(None).await,
                // 404: the pod no longer exists, and its target will disappear soon.
                Err(problem) if problem.code() == Some(404) => self.reader.tell(None).await,
                Err(problem) => self.reader.tell(Some(problem.to_string())).await,
            }
            backoff.fail();
            tokio::select! {
                () = self.reader.stop.cancelled() => break,
                () = backoff.wait() => {}
            }
        }
        self.position
    }

    async fn look(&mut self) -> Result<End, Problem> {
        let Some(pod) = self.reader.unless_stopped(self.pod()).await else { return Ok(End::Stopped) };
        let Pod { metadata, status: pod } = pod?;
        if !self.container.uid.is_empty() && *metadata.uid != *self.container.uid {
            // This is a different pod with the same name.
            return Ok(End::Finished);
        }
        let statuses =
            [pod.container_statuses, pod.init_container_statuses, pod.ephemeral_container_statuses];
        let status = statuses.into_iter().flatten().find(|status| status.name == self.container.name);
        let Some(status) = status.filter(|status| status.state.waiting.is_none() || status.restart_count > 0)
        else {
            return Ok(End::Later);
        };
        if let Some(known) = self.position.map(|position| position.restarts)
            && known < status.restart_count
        {
            if known + 1 < status.restart_count {
                tracing::warn!(component_id = %self.reader.component, container = self.container.title(), restarts = status.restart_count - known,
                    "the container was started several times since its log was read, the logs between are gone");
            }
            match self.read_to_end(Which::Previous).await {
                Ok(End::Finished) => {}
                // The log was deleted or never existed.
                Err(problem) if problem.code() == Some(400) => {}
                other => return other,
            }
        }
        self.position.get_or_insert_default().restarts = status.restart_count;
        if status.state.terminated.is_some() && matches!(&*pod.phase, "Succeeded" | "Failed") {
            return self.read_to_end(Which::Current).await;
        }
        let end = self.read(Which::Current).await?;
        Ok(if end == End::Stopped { End::Stopped } else { End::Later })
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

    async fn pod(&self) -> Result<Pod, Problem> {
        let _turn = self.begins.acquire().await;
        self.api.get(&self.container.path()).await
    }

    async fn open(&self, which: Which) -> Result<Lines, Problem> {
        let _turn = self.begins.acquire().await;
        let which = if which == Which::Previous { "previous=true" } else { "follow=true" };
        let mut path = format!(
            "{}/log?container={}&timestamps=true&{which}",
            self.container.path(),
            escape(&self.container.name)
        );
        if let Some(position) = self.position.filter(|position| position.nth > 0) {
            path.push_str(&format!("&sinceTime={}", escape(&position.since())));
        }
        self.api.stream(&path).await
    }

    /// Reads one log until its stream ends.
    async fn read(&mut self, which: Which) -> Result<End, Problem> {
        let Some(lines) = self.reader.unless_stopped(self.open(which)).await else { return Ok(End::Stopped) };
        let mut lines = lines?;
        self.reader.tell(None).await;
        let mut skip = Skip::until(self.position.unwrap_or_default());
        let mut earlier = Vec::new();
        loop {
            let (patience, asked) = (self.silence.patience(), Instant::now());
            let next = tokio::time::timeout(patience, lines.next());
            let first = match self.reader.unless_stopped(next).await {
                None => return Ok(End::Stopped),
                Some(Ok(Ok(Some(first)))) => first,
                Some(Ok(Ok(None))) => return Ok(End::Finished),
                Some(Ok(Err(problem))) => {
                    self.note_break(&problem);
                    return Ok(End::Later);
                }
                Some(Err(_)) => {
                    self.silence.heard_nothing(patience);
                    return Ok(End::Later);
                }
            };
            self.silence.heard(asked.elapsed());
            let gathered = self.gather(first, &mut lines, &mut skip).await;
            let Gathered { entries, earlier: more, is_broken } = gathered;
            earlier.extend(more);
            earlier.drain(..earlier.len().saturating_sub(EARLIER_LINES));
            if !entries.is_empty() && !earlier.is_empty() {
                self.remember(std::mem::take(&mut earlier));
            }
            if !entries.is_empty() && !self.deliver(entries).await {
                return Ok(End::Stopped);
            }
            if is_broken {
                return Ok(End::Later);
            }
        }
    }

    fn note_break(&self, problem: &Problem) {
        tracing::debug!(component_id = %self.reader.component, container = self.container.title(), error = %problem, "the stream has broken off, it is opened again");
    }

    /// Returns this line together with the lines that are already available. If the batch must be
    /// identical to an earlier one, the function waits until it has the same number of lines.
    async fn gather(&self, first: Bytes, lines: &mut Lines, skip: &mut Skip) -> Gathered {
        let wanted = self.repeats.front().map(|lines| *lines as usize);
        let deadline = Instant::now() + REPEAT_PATIENCE;
        let (mut entries, mut bytes, mut next, mut is_broken) = (Vec::new(), 0, Some(first), false);
        // The receivers have already seen the lines that precede later batches.
        let is_new_to_them = self.sequence == 0 && self.reader.fanout.remembers();
        let mut earlier = Vec::new();
        while let Some(line) = next {
            bytes += line.len();
            match entry(&line) {
                None => {
                    // This is a message of the kubelet, for example that it can't read the log.
                    self.reader.figures.unreadable.fetch_add(1, Relaxed);
                    tracing::debug!(component_id = %self.reader.component, container = self.container.title(), line = %String::from_utf8_lossy(&line), "a line without a time");
                }
                Some(entry) if skip.skips(entry.timestamp_ns) => {
                    earlier.extend(Some(entry).filter(|_| is_new_to_them));
                }
                Some(entry) => entries.push(entry),
            }
            let is_full = match wanted {
                Some(wanted) => entries.len() >= wanted,
                None => entries.len() >= BATCH_LINES || bytes >= BATCH_BYTES,
            };
            if is_full {
                break;
            }
            next = match lines.ready() {
                None if wanted.is_some() && !entries.is_empty() => {
                    match tokio::time::timeout_at(deadline, lines.next()).await {
                        Ok(Ok(next)) => next,
                        Ok(Err(problem)) => {
                            self.note_break(&problem);
                            is_broken = true;
                            None
                        }
                        Err(_) => None,
                    }
                }
                ready => ready,
            };
        }
        Gathered { entries, earlier, is_broken }
    }

    /// Shows the receivers lines that were delivered before the agent was started, or by another
    /// agent.
    fn remember(&self, entries: Vec<LogEntry>) {
        let taken_ns = entries.last().map_or(0, |entry| entry.timestamp_ns);
        let streams = vec![LogStream { labels: self.labels.borrow().clone(), entries }];
        self.reader.fanout.remember(&LogBatch { streams, lane: self.reader.key, taken_ns, origin: None });
    }

    /// Delivers a batch. Returns false if the follower was stopped before the batch was accepted.
    async fn deliver(&mut self, entries: Vec<LogEntry>) -> bool {
        let before = self.position.unwrap_or_default();
        let mut behind = before;
        entries.iter().for_each(|entry| behind.take(entry.timestamp_ns));
        let base_ns = entries.first().map_or(0, |entry| entry.timestamp_ns);
        let count = entries.len();
        let origin = self.period.map(|period| Origin {
            component: self.reader.component.clone(),
            key: self.reader.key,
            tenure: period,
            sequence: self.sequence,
            base_ns,
            batch: before.encode(count as u32),
        });
        let streams = vec![LogStream { labels: self.labels.borrow().clone(), entries }];
        // The time does not come from the clock, because lines that are read again must result in
        // the same batch.
        let batch = LogBatch { streams, lane: self.reader.key, taken_ns: behind.max_ns, origin };
        if !self.reader.deliver(&batch).await {
            return false;
        }
        self.repeats.pop_front();
        self.sequence += 1;
        self.position = Some(behind);
        self.reader.progress(behind).await;
        true
    }
}

/// Returns true if the API gives this member the pod and the log of a container.
pub(super) async fn can_read(api: &Api, container: &Container) -> bool {
    let log = format!("{}/log?container={}&tailLines=0", container.path(), escape(&container.name));
    api.get::<Pod>(&container.path()).await.is_ok() && api.stream(&log).await.is_ok()
}

/// Parses a line of the form `2026-01-01T00:00:00.000000001Z the line`.
fn entry(line: &Bytes) -> Option<LogEntry> {
    let end = memchr::memchr(b' ', line).unwrap_or(line.len());
    let time: jiff::Timestamp = std::str::from_utf8(&line[..end]).ok()?.parse().ok()?;
    let text = line.slice((end + 1).min(line.len())..);
    let text = match std::str::from_utf8(&text) {
        Ok(_) => text,
        Err(_) => String::from_utf8_lossy(&text).into_owned().into(),
    };
    Some(LogEntry::new(i64::try_from(time.as_nanosecond()).ok()?, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_has_a_time_and_a_text() {
        let check = |line: &'static str, expected: Option<(i64, &str)>| {
            let found = entry(&Bytes::from_static(line.as_bytes()));
            let found =
                found.map(|entry| (entry.timestamp_ns, String::from_utf8(entry.line.to_vec()).unwrap()));
            assert_eq!(found, expected.map(|(time, text)| (time, text.to_owned())), "{line}");
        };
        check("2023-11-14T22:13:20.000000001Z a  b", Some((1_700_000_000_000_000_001, "a  b")));
        check("2023-11-14T23:13:20.5+01:00 a", Some((1_700_000_000_500_000_000, "a")));
        check("2023-11-14T22:13:20Z ", Some((1_700_000_000_000_000_000, "")));
        check("2023-11-14T22:13:20Z", Some((1_700_000_000_000_000_000, "")));
        check("unable to retrieve container logs for containerd://abc", None);
        check("", None);
    }
}
