//! The logs that are open in this process.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError, Weak};

use super::custody::Custody;

static OPEN: Mutex<Vec<(PathBuf, Weak<Custody>)>> = Mutex::new(Vec::new());

/// Registers the log of an endpoint. The log counts as open as long as its `Custody` exists.
pub(super) fn note(directory: &Path, custody: Weak<Custody>) {
    let mut open = lock();
    open.retain(|(_, custody)| custody.strong_count() > 0);
    open.push((directory.to_owned(), custody));
}

/// True if an endpoint has this log open.
pub(super) fn is_open(directory: &Path) -> bool {
    lock().iter().any(|(open, custody)| open == directory && custody.strong_count() > 0)
}

/// True if a log of the same component is open.
pub(super) fn is_sibling_open(directory: &Path) -> bool {
    lock().iter().any(|(open, custody)| open.parent() == directory.parent() && custody.strong_count() > 0)
}

/// Returns false if a log of this process would probably refuse data: it is full, or its disk cannot be written.
pub fn logs_have_room() -> bool {
    let open: Vec<_> = lock().iter().filter_map(|(_, custody)| custody.upgrade()).collect();
    open.iter().all(|custody| custody.has_room())
}

fn lock() -> MutexGuard<'static, Vec<(PathBuf, Weak<Custody>)>> {
    OPEN.lock().unwrap_or_else(PoisonError::into_inner)
}
