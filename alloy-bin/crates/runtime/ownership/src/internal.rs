//! Items for the agent's other crates. They are no API, and may change in any version.

pub(crate) mod announcement;
mod finished_work;
mod handover_only;
mod key_changes;
pub(crate) mod placement;
mod rollout;
pub(crate) mod survey;

use std::sync::{Mutex, MutexGuard};

pub use alloy_cluster::{delivery, timeouts};
pub use announcement::{Stage, Status};
pub use finished_work::FinishedWork;
pub use handover_only::{is_handover_only, set_handover_only};
pub use key_changes::KeyChanges;
pub use placement::Placement;
pub use rollout::{Beginning, Rollout, Verdict};
pub use survey::{KeyCount, Preview};

/// Locks a mutex.
///
/// # Panics
/// A thread has panicked while it held the lock.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no code panics while holding it")
}
