//! Runs computations that can take seconds, such as the first reading of all targets.

use tokio::runtime::{Handle, RuntimeFlavor};

/// Runs `work` while another thread takes over the other tasks of this one.
pub fn long_work<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}
