//! The locking of a mutex that no panic can poison.

use std::sync::{Mutex, MutexGuard};

/// Locks a mutex.
///
/// # Panics
/// A thread has panicked while it held the lock.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no code panics while holding it")
}
