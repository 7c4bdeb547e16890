//! Combines list and watch to one endless sequence of changes. If the connection breaks, the watch
//! continues at the same version. The objects are listed again if the server no longer knows that version, was away,
//! or stays silent: after etcd is restored, it accepts a watch from its future and says nothing.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;
use tokio::time::Instant;

use super::api::{Api, Lines, Problem, Status};
use super::list_decoder::{ListMeta, Page};
use super::list_reply::ListReply;
use super::list_request::{ListRequest, Replies, spread};
use super::object::{Object, Selection};
use alloy_system::with_asked_pause;

/// The shortest span over which lists are spread after a watch has failed. The agents of a
/// DaemonSet have few objects each, but there may be thousands of them.
const SPREAD_AGAIN_MIN: Duration = Duration::from_secs(1);
/// The duration of a watch, in seconds. The server ends the watch. The duration is random, so that
/// not all clients return at the same time.
const WATCH_S: std::ops::Range<u64> = 300..600;
/// The time after which a silent watch is given up. Bookmarks come every minute, and the HTTP
/// client detects dead connections.
const SILENCE_MAX: Duration = Duration::from_secs(300);
/// A watch that ends within this time is followed by a pause.
const SHORT_WATCH: Duration = Duration::from_secs(1);
/// After a watch has lasted for this time, the pauses begin anew.
const STABLE_WATCH: Duration = Duration::from_secs(10);
/// The longest pause that a server can ask for. A watch has no interval, so this is the usual one of other discoveries.
const ASKED_MAX: Duration = Duration::from_secs(60);

/// A change of the selected objects. Each object comes with the version at which it changed.
#[derive(Debug)]
pub enum Change<T> {
    /// A page of a list.
    Page {
        /// True for the first page of a list. Objects that are in none of the list's pages no
        /// longer exist.
        is_first: bool,
        /// The objects, each with its version.
        items: Vec<(T, Box<str>)>,
        /// The version of the whole list, which comes with the last page.
        complete: Option<Box<str>>,
    },
    /// An object was added or updated.
    Applied(T, Box<str>),
    /// An object was deleted.
    Deleted(T, Box<str>),
    /// There are no further changes up to this version.
    Reached(Box<str>),
    /// The watch has failed and will be retried.
    Trouble(String),
}

/// A list and watch that returns one change after the other.
pub struct Watcher<T> {
    api: Arc<Api>,
    selection: Selection,
    state: State,
    backoff: Backoff,
    replies: Replies,
    /// The number of objects, as far as it is known. It determines the pause before a list.
    objects: u64,
    /// The number of objects in the pages of the latest list.
    listed: u64,
    /// True if the last request was refused.
    is_refused: bool,
    kind: PhantomData<fn() -> T>,
}

enum State {
    /// The next step is to send this request.
    List(ListRequest),
    /// The next step is to read a page of the reply to this request.
    Listing {
        request: ListRequest,
        reply: Box<ListReply>,
        is_first: bool,
    },
    /// The next step is to start a watch at this version.
    Watch(Box<str>),
    Watching {
        lines: Lines,
        version: Box<str>,
        since: Instant,
    },
}

#[derive(Deserialize)]
#[serde(tag = "type", content = "object", rename_all = "UPPERCASE")]
enum Event<T> {
    Added(T),
    Modified(T),
    Deleted(T),
    Bookmark(Bookmark),
    Error(Status),
}

#[derive(Deserialize)]
struct Bookmark {
    metadata: ListMeta,
}

impl<T: Object> Watcher<T> {
    /// Creates a watcher that lists the objects and then watches them. If a version is given, the
    /// watch starts there, as long as the server knows that version.
    pub fn new(api: Arc<Api>, selection: Selection, version: Option<Box<str>>) -> Self {
        let state = version.map_or(State::List(ListRequest::first(&selection)), State::Watch);
        let replies = if selection.is_narrow() {
            Replies::One
        } else {
            Replies::Several
        };
        Watcher {
            api,
            selection,
            state,
            backoff: Backoff::of_watcher(),
            replies,
            objects: 0,
            listed: 0,
            is_refused: false,
            kind: PhantomData,
        }
    }

    /// Returns the next change. This function is cancel-safe.
    pub async fn next(&mut self) -> Change<T> {
        loop {
            self.backoff.wait().await;
            let watched_since = if let State::Watching { since, .. } = self.state {
                Some(since)
            } else {
                None
            };
            let (step, asked) = with_asked_pause(std::pin::pin!(self.step())).await;
            self.is_refused = step.as_ref().is_err_and(Problem::is_refusal);
            // A list or the start of a watch is no success: a server may grant both, and end each watch at once.
            if watched_since.is_some_and(|since| since.elapsed() >= STABLE_WATCH) {
                self.backoff.reset();
            }
            match step {
                Ok(Some(change)) => return change,
                Ok(None) => {}
                Err(problem) if self.has_expired(&problem) => self.expired(),
                Err(problem) => {
                    self.backoff.fail();
                    self.backoff.extend(asked.min(ASKED_MAX));
                    self.handle(&problem);
                    return Change::Trouble(problem.to_string());
                }
            }
        }
    }

    /// Returns true if the last change was a refusal by the server.
    pub(super) fn is_refused(&self) -> bool {
        self.is_refused
    }

    /// Selects the state in which the watcher continues after a problem.
    fn handle(&mut self, problem: &Problem) {
        match (&self.state, problem.code()) {
            (State::List(request), _) => self.state = State::List(request.after(problem)),
            // The server cuts off a reply that takes too long, and would do so each time. With pages,
            // each request has its own time.
            (State::Listing { .. }, _) => self.list_later(ListRequest::Newest),
            // 504: the version is in the future, for example after a backup was restored. The other
            // codes mean that the request is invalid.
            (_, Some(400..=428 | 504)) => self.list_again(),
            // The server is away, and may return with a restored etcd. Only a list tells.
            (State::Watch(_), None | Some(502 | 503)) => {
                tracing::info!(
                    kind = T::PLURAL,
                    "the API server is unreachable; listing anew when it is back"
                );
                self.list_again();
            }
            // An event is not valid. Every watch from an earlier version would return it again, so
            // only a new list can skip it.
            (State::Watching { .. }, None) => self.list_again(),
            (State::Watching { version, .. }, _) => self.state = State::Watch(version.clone()),
            (State::Watch(_), _) => {}
        }
    }

    async fn step(&mut self) -> Result<Option<Change<T>>, Problem> {
        match &mut self.state {
            State::List(request) => {
                let path = self.selection.path::<T>() + &request.query(self.replies);
                self.state = State::Listing {
                    reply: Box::new(self.api.list(&path).await?),
                    is_first: !matches!(request, ListRequest::Continue(_)),
                    request: request.clone(),
                };
                Ok(None)
            }
            State::Listing { reply, .. } => {
                let page = reply.next().await.map_err(Problem::NoAnswer)?;
                Ok(self.handle_page(page))
            }
            State::Watch(version) => {
                let seconds = WATCH_S.start + random() % (WATCH_S.end - WATCH_S.start);
                let path = self.selection.path::<T>();
                let path = format!(
                    "{path}watch=true&allowWatchBookmarks=true&resourceVersion={version}&timeoutSeconds={seconds}"
                );
                let lines = self.api.watch(&path).await?;
                let version = std::mem::take(version);
                let reached = Change::Reached(version.clone());
                self.state = State::Watching {
                    lines,
                    version,
                    since: Instant::now(),
                };
                Ok(Some(reached))
            }
            State::Watching { lines, .. } => {
                let Ok(line) = tokio::time::timeout(SILENCE_MAX, lines.next()).await else {
                    self.list_again();
                    return Ok(None);
                };
                match line {
                    Ok(Some(line)) => match serde_json::from_slice(&line) {
                        Ok(event) => self.handle_event(event),
                        Err(error) => Err(Problem::NoAnswer(error.into())),
                    },
                    Ok(None) => self.ended(),
                    Err(_broken) => self.ended(),
                }
            }
        }
    }

    /// Handles the end of a watch. The next watch starts at the version that this one has reached.
    fn ended(&mut self) -> Result<Option<Change<T>>, Problem> {
        if let State::Watching { version, since, .. } = &mut self.state {
            if since.elapsed() < SHORT_WATCH {
                self.backoff.fail();
            }
            self.state = State::Watch(std::mem::take(version));
        }
        Ok(None)
    }

    /// Returns true if the problem is that the server no longer knows the version of the watch.
    fn has_expired(&self, problem: &Problem) -> bool {
        problem.code() == Some(410) && self.version().is_some()
    }

    /// Returns the version that the watch has reached, or `None` during a list.
    fn version(&self) -> Option<&str> {
        match &self.state {
            State::Watch(version) | State::Watching { version, .. } => Some(version),
            State::List(_) | State::Listing { .. } => None,
        }
    }

    fn expired(&mut self) {
        tracing::info!(
            kind = T::PLURAL,
            namespace = self.selection.namespace,
            "the resource version has expired at the API server, listing anew"
        );
        self.backoff.fail_after_first();
        self.list_again();
    }

    /// Replaces the watch by a list that contains all changes that were returned.
    fn list_again(&mut self) {
        self.list_later(match self.version() {
            None | Some("") => ListRequest::Newest,
            Some(version) => ListRequest::NotOlderThan(version.into()),
        });
    }

    /// Begins a new list after a random pause, because other agents have the same reason for one.
    fn list_later(&mut self, request: ListRequest) {
        self.state = State::List(request);
        let span = spread(self.objects).max(SPREAD_AGAIN_MIN);
        self.backoff.extend(random_part(span));
    }

    fn handle_page(&mut self, page: Page<T>) -> Option<Change<T>> {
        let State::Listing {
            request, is_first, ..
        } = &mut self.state
        else {
            unreachable!("pages are only read during a list");
        };
        let is_first = std::mem::take(is_first);
        if is_first {
            self.listed = 0;
        }
        self.listed += page.items.len() as u64;
        if let Some(meta) = &page.end {
            self.replies = request.replies(meta).unwrap_or(self.replies);
        }
        let mut complete = None;
        match page.end {
            None => {}
            Some(meta) if meta.r#continue.is_empty() => {
                self.objects = self.listed;
                complete = Some(meta.resource_version.clone());
                self.state = State::Watch(meta.resource_version);
            }
            Some(meta) if *request == ListRequest::Count => {
                self.objects = meta.remaining_item_count.unwrap_or(0);
                self.backoff.extend(random_part(spread(self.objects)));
                self.state = State::List(ListRequest::Cached);
                return None;
            }
            Some(meta) => self.state = State::List(ListRequest::Continue(meta.r#continue)),
        }
        let items = page.items.into_iter().map(versioned).collect();
        Some(Change::Page {
            is_first,
            items,
            complete,
        })
    }

    fn handle_event(&mut self, event: Event<T>) -> Result<Option<Change<T>>, Problem> {
        match event {
            Event::Added(_) => self.objects += 1,
            Event::Deleted(_) => self.objects = self.objects.saturating_sub(1),
            _ => {}
        }
        let change = match event {
            Event::Added(object) | Event::Modified(object) => {
                let (object, version) = versioned(object);
                Change::Applied(object, version)
            }
            Event::Deleted(object) => {
                let (object, version) = versioned(object);
                Change::Deleted(object, version)
            }
            Event::Bookmark(bookmark) => Change::Reached(bookmark.metadata.resource_version),
            Event::Error(Status { code, message }) => {
                return Err(Problem::Status { code, message });
            }
        };
        if let (
            State::Watching { version, .. },
            Change::Applied(_, new) | Change::Deleted(_, new) | Change::Reached(new),
        ) = (&mut self.state, &change)
        {
            version.clone_from(new);
        }
        Ok(Some(change))
    }
}

fn versioned<T: Object>(mut object: T) -> (T, Box<str>) {
    let version = std::mem::take(&mut object.meta().resource_version);
    (object, version)
}

/// Exponential back-off with random variation.
#[derive(Debug, Default)]
pub struct Backoff {
    failures: u32,
    until: Option<Instant>,
    /// The mean of the longest pauses, if it is not the usual one.
    longest: Option<Duration>,
}

impl Backoff {
    const PAUSES: std::ops::Range<Duration> = Duration::from_millis(500)..Duration::from_secs(30);

    /// Returns a back-off whose pauses stay below 15 s, as those of all discoveries.
    fn of_watcher() -> Self {
        Backoff {
            longest: Some(Duration::from_secs(10)),
            ..Backoff::default()
        }
    }

    /// Starts the next, longer pause.
    pub fn fail(&mut self) {
        let pause = Self::PAUSES
            .start
            .saturating_mul(1 << self.failures.min(10))
            .min(self.longest.unwrap_or(Self::PAUSES.end));
        self.failures += 1;
        self.until = Some(Instant::now() + pause / 2 + random_part(pause));
    }

    /// Does the same, but the first failure needs no pause.
    fn fail_after_first(&mut self) {
        if self.failures == 0 {
            self.failures = 1
        } else {
            self.fail()
        }
    }

    /// Makes the current pause longer, or starts one.
    pub fn extend(&mut self, pause: Duration) {
        let now = Instant::now();
        self.until = Some(self.until.map_or(now, |until| until.max(now)) + pause);
    }

    /// Resets the pauses after a success.
    pub fn reset(&mut self) {
        (self.failures, self.until) = (0, None);
    }

    /// Waits until the next attempt is due. This function is cancel-safe.
    pub async fn wait(&self) {
        if let Some(until) = self.until.filter(|until| *until > Instant::now()) {
            tokio::time::sleep_until(until).await;
        }
    }
}

/// Returns a random duration below `span`.
pub(super) fn random_part(span: Duration) -> Duration {
    span.mul_f64((random() % 1000) as f64 / 1000.0)
}

/// Returns a number that is random enough to spread requests: the keys of the standard library's
/// hasher come from the operating system.
fn random() -> u64 {
    RandomState::new().build_hasher().finish()
}

#[cfg(test)]
mod tests;
