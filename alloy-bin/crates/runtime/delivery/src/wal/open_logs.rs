//! The logs that are open in this process.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use super::endpoint_log::EndpointLog;
use crate::cluster::logs::Logs;

/// The longest wait for the tasks of a stopped component to drop its log. They need a few turns of the scheduler.
const CLOSE_PATIENCE: Duration = Duration::from_secs(2);

static OPEN: Mutex<Vec<(PathBuf, Weak<EndpointLog>)>> = Mutex::new(Vec::new());
static ENDPOINTS: Mutex<Vec<Weak<Logs>>> = Mutex::new(Vec::new());

/// Registers the log of an endpoint. The log counts as open as long as its `EndpointLog` exists.
pub(crate) fn note(directory: &Path, endpoint_log: Weak<EndpointLog>) {
    let mut open = lock();
    open.retain(|(_, endpoint_log)| endpoint_log.strong_count() > 0);
    open.push((directory.to_owned(), endpoint_log));
}

/// Registers an endpoint that has opened all its logs.
pub(crate) fn note_endpoint(logs: &Arc<Logs>) {
    let mut all = ENDPOINTS.lock().unwrap_or_else(PoisonError::into_inner);
    all.retain(|logs| logs.strong_count() > 0);
    all.push(Arc::downgrade(logs));
}

/// Returns the logs of all endpoints.
pub(crate) fn all() -> Vec<Arc<Logs>> {
    let all = ENDPOINTS.lock().unwrap_or_else(PoisonError::into_inner);
    all.iter().filter_map(Weak::upgrade).collect()
}

/// True if an endpoint has this log open.
pub(crate) fn is_open(directory: &Path) -> bool {
    lock()
        .iter()
        .any(|(open, endpoint_log)| open == directory && endpoint_log.strong_count() > 0)
}

/// Waits a moment until no endpoint has this log open. Returns false if one still has. Blocks.
pub(crate) fn wait_until_closed(directory: &Path) -> bool {
    let deadline = Instant::now() + CLOSE_PATIENCE;
    while is_open(directory) && Instant::now() < deadline {
        std::thread::sleep(CLOSE_PATIENCE / 400);
    }
    !is_open(directory)
}

/// True if a log of the same component is open.
pub(crate) fn is_sibling_open(directory: &Path) -> bool {
    lock().iter().any(|(open, endpoint_log)| {
        open.parent() == directory.parent() && endpoint_log.strong_count() > 0
    })
}

/// Returns false if a log of this process would probably refuse data: it is full, or its disk cannot be written.
pub fn logs_have_room() -> bool {
    let open: Vec<_> = lock()
        .iter()
        .filter_map(|(_, endpoint_log)| endpoint_log.upgrade())
        .collect();
    open.iter()
        .all(|endpoint_log| endpoint_log.is_optional() || endpoint_log.has_room())
}

fn lock() -> MutexGuard<'static, Vec<(PathBuf, Weak<EndpointLog>)>> {
    OPEN.lock().unwrap_or_else(PoisonError::into_inner)
}
