//! Combines list and watch to one endless sequence of changes. If the connection breaks, the watch
//! continues at the same version. If the server no longer knows that version, the objects are
//! listed again.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;
use tokio::time::Instant;

use super::api::{Api, Lines, Problem, Status};
use super::object::{Object, Selection, null_is_empty};

/// The number of objects in a page, which limits the memory that is needed to read a list.
const PAGE: usize = 500;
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
    /// True if a list was completed. Later lists must be newer than that one.
    has_listed: bool,
    /// True if the last request was refused.
    is_refused: bool,
    kind: PhantomData<fn() -> T>,
}

enum State {
    /// The next step is to request a page of a list; the token is that of the previous page.
    List(Option<String>),
    /// The next step is to start a watch at this version.
    Watch(Box<str>),
    Watching {
        lines: Lines,
        version: Box<str>,
        since: Instant,
    },
}

#[derive(Deserialize)]
#[serde(bound = "T: Deserialize<'de>")]
struct List<T> {
    #[serde(default)]
    metadata: ListMeta,
    #[serde(default = "Vec::new", deserialize_with = "null_is_empty")]
    items: Vec<T>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct ListMeta {
    resource_version: Box<str>,
    r#continue: String,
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
        let has_listed = version.is_some();
        let state = version.map_or(State::List(None), State::Watch);
        Watcher {
            api,
            selection,
            state,
            backoff: Backoff::default(),
            has_listed,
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
            let step = self.step().await;
            self.is_refused = step.as_ref().is_err_and(Problem::is_refusal);
            // A list or the start of a watch is no success: a server may grant both, and end each watch at once.
            if watched_since.is_some_and(|since| since.elapsed() >= STABLE_WATCH) {
                self.backoff.reset();
            }
            match step {
                Ok(Some(change)) => return change,
                Ok(None) => {}
                Err(problem) => {
                    self.handle(&problem);
                    self.backoff.fail();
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
        let Some(code) = problem.code() else { return };
        match &self.state {
            State::List(token) => self.state = State::List(token.clone().filter(|_| code != 410)),
            // 410: the server no longer knows the version. 504: the version is in the future, for
            // example after a backup was restored. Other codes in this range mean that the request
            // is invalid.
            _ if matches!(code, 400..=428 | 504) => self.state = State::List(None),
            State::Watching { version, .. } => self.state = State::Watch(version.clone()),
            State::Watch(_) => {}
        }
    }

    async fn step(&mut self) -> Result<Option<Change<T>>, Problem> {
        match &mut self.state {
            State::List(token) => {
                let token = token.clone();
                self.list(token).await.map(Some)
            }
            State::Watch(version) => {
                let seconds = WATCH_S.start + random() % (WATCH_S.end - WATCH_S.start);
                let path = self.selection.path::<T>();
                let path = format!(
                    "{path}watch=true&allowWatchBookmarks=true&resourceVersion={version}&timeoutSeconds={seconds}"
                );
                match self.api.watch(&path).await {
                    Ok(lines) => {
                        let version = std::mem::take(version);
                        let reached = Change::Reached(version.clone());
                        self.state = State::Watching {
                            lines,
                            version,
                            since: Instant::now(),
                        };
                        Ok(Some(reached))
                    }
                    Err(problem) if problem.code() == Some(410) => self.expired(),
                    Err(problem) => Err(problem),
                }
            }
            State::Watching { lines, .. } => {
                let line = tokio::time::timeout(SILENCE_MAX, lines.next())
                    .await
                    .unwrap_or(Ok(None));
                match line {
                    Ok(Some(line)) => match serde_json::from_slice(&line) {
                        Ok(event) => self.handle_event(event),
                        Err(error) => {
                            // Every watch from an earlier version would return this event again, so
                            // only a new list can skip it.
                            self.state = State::List(None);
                            Err(Problem::NoAnswer(error.into()))
                        }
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

    fn expired(&mut self) -> Result<Option<Change<T>>, Problem> {
        tracing::info!(
            kind = T::PLURAL,
            namespace = self.selection.namespace,
            "the API server has forgotten the last version, listing anew"
        );
        self.state = State::List(None);
        self.backoff.fail_after_first();
        Ok(None)
    }

    async fn list(&mut self, token: Option<String>) -> Result<Change<T>, Problem> {
        let mut path = self.selection.path::<T>();
        match &token {
            // The server answers this request from its cache with an index, without asking etcd: a
            // thousand nodes may send it at the same time.
            None if self.selection.is_narrow() && !self.has_listed => {
                path.push_str("resourceVersion=0")
            }
            None => path.push_str(&format!("limit={PAGE}")),
            Some(token) => {
                path.push_str(&format!(
                    "limit={PAGE}&continue={}",
                    alloy_http::escape(token)
                ));
            }
        }
        let list: List<T> = self.api.get(&path).await?;
        let ListMeta {
            resource_version,
            r#continue,
        } = list.metadata;
        let complete = r#continue.is_empty().then_some(resource_version);
        self.state = match &complete {
            Some(version) => State::Watch(version.clone()),
            None => State::List(Some(r#continue)),
        };
        self.has_listed |= complete.is_some();
        let items = list.items.into_iter().map(versioned).collect();
        Ok(Change::Page {
            is_first: token.is_none(),
            items,
            complete,
        })
    }

    fn handle_event(&mut self, event: Event<T>) -> Result<Option<Change<T>>, Problem> {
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
            Event::Error(status) if status.code == 410 => return self.expired(),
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
}

impl Backoff {
    const PAUSES: std::ops::Range<Duration> = Duration::from_millis(500)..Duration::from_secs(30);

    /// Starts the next, longer pause.
    pub fn fail(&mut self) {
        let pause = Self::PAUSES
            .start
            .saturating_mul(1 << self.failures.min(10))
            .min(Self::PAUSES.end);
        self.failures += 1;
        let by_chance = (random() % 1000) as f64 / 1000.0;
        self.until = Some(Instant::now() + pause.mul_f64(0.5 + by_chance));
    }

    /// Does the same, but the first failure needs no pause.
    fn fail_after_first(&mut self) {
        if self.failures == 0 {
            self.failures = 1
        } else {
            self.fail()
        }
    }

    /// Resets the pauses after a success.
    pub fn reset(&mut self) {
        *self = Backoff::default();
    }

    /// Waits until the next attempt is due. This function is cancel-safe.
    pub async fn wait(&self) {
        if let Some(until) = self.until {
            tokio::time::sleep_until(until).await;
        }
    }
}

/// Returns a number that is random enough to spread requests: the keys of the standard library's
/// hasher come from the operating system.
fn random() -> u64 {
    RandomState::new().build_hasher().finish()
}
