//! [`Query`]: one query that is repeated at most once in an interval.
//!
//! The query blocks until its result changes if the client has a connection to spare. Otherwise the server answers at once.
//! Either way a change is seen within the interval. The page "Blocking Queries" of Consul's API has the rules.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::settings::Settings;
use crate::client::Client;
use crate::path::with_query;
use crate::reply::Reply;
use alloy_system::Retry;

/// The longest time that the server holds a query, as in Prometheus.
const WAIT_MAX: Duration = Duration::from_secs(120);
/// The number of intervals for which the server holds a query. A server that hangs is noticed after them.
const WAIT_INTERVALS: u32 = 4;

/// A query that runs until it is dropped.
pub(super) struct Query {
    unread: Arc<Unread>,
    failure: Option<String>,
    _task: AbortOnDropHandle<()>,
}

/// The newest result, if it is an error or differs from the one before.
type Unread = Mutex<Option<anyhow::Result<Reply>>>;

impl Query {
    /// Starts the query. It notifies `news` of each new result.
    pub(super) fn start(settings: &Settings, path: String, news: &Arc<Notify>) -> Self {
        let unread: Arc<Unread> = Arc::default();
        let task = Task {
            client: settings.client.clone(),
            interval: settings.interval,
            path,
            unread: unread.clone(),
            news: news.clone(),
        };
        let task = alloy_system::spawn(alloy_system::essential(task.run()));
        Query {
            unread,
            failure: None,
            _task: AbortOnDropHandle::new(task),
        }
    }

    /// Reads a new reply, if there is one.
    pub(super) fn take<T>(&mut self, read: impl FnOnce(&Reply) -> anyhow::Result<T>) -> Option<T> {
        let reply = lock(&self.unread).take()?;
        let result = reply.and_then(|reply| read(&reply));
        self.failure = result.as_ref().err().map(|error| format!("{error:#}"));
        result.ok()
    }

    /// Returns the reason why the last result that was taken was of no use.
    pub(super) fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }
}

struct Task {
    client: Client,
    interval: Duration,
    path: String,
    unread: Arc<Unread>,
    news: Arc<Notify>,
}

impl Task {
    async fn run(self) {
        let (mut index, mut last_hash, mut retry) = (0, None, Retry::default());
        loop {
            let started = Instant::now();
            let result = self.ask(index).await;
            let reply = result.as_ref().ok();
            let body = reply.and_then(|reply| reply.body().ok());
            // The index does not tell whether the content is new: it stays when the rights of the token change.
            let hash = body.map(|body| twox_hash::XxHash64::oneshot(0, body));
            let given = reply.and_then(|reply| reply.header("x-consul-index").parse().ok());
            // An index goes back when a snapshot is restored. Then the next query must not block.
            index = given
                .filter(|given| hash.is_some() && *given >= index)
                .unwrap_or(0);
            if hash.is_none() || hash != last_hash {
                *lock(&self.unread) = Some(result);
                self.news.notify_one();
            } else {
                drop(result);
            }
            last_hash = hash;
            let pause = match hash {
                Some(_) => {
                    retry.handle_success();
                    self.interval.saturating_sub(started.elapsed())
                }
                None => self.interval.min(retry.handle_failure()),
            };
            tokio::time::sleep(pause).await;
        }
    }

    async fn ask(&self, index: u64) -> anyhow::Result<Reply> {
        if index > 0 {
            let wait = self.interval.saturating_mul(WAIT_INTERVALS).min(WAIT_MAX);
            let (index, wait_ms) = (index.to_string(), format!("{}ms", wait.as_millis()));
            let path = with_query(&self.path, &[("index", &index), ("wait", &wait_ms)]);
            // The server adds up to a sixteenth. The box keeps thousands of waiting tasks small.
            if let Some(result) = Box::pin(self.client.block(&path, wait + wait / 16)).await {
                return result;
            }
        }
        self.client.get(&self.path).await
    }
}

fn lock(unread: &Unread) -> MutexGuard<'_, Option<anyhow::Result<Reply>>> {
    unread.lock().unwrap_or_else(PoisonError::into_inner)
}
