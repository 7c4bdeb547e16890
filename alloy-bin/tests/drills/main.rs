//! Agents under kills, full logs and rotated files for as long as it takes. They count time, so one runs at a time.

mod full_log;
mod kill_loop;
mod kill_under_load;
mod rotations;

use tokio::sync::{Mutex, MutexGuard};

/// Held by a drill from its first line to its last.
async fn alone() -> MutexGuard<'static, ()> {
    static ONE_AT_A_TIME: Mutex<()> = Mutex::const_new(());
    ONE_AT_A_TIME.lock().await
}
