//! Runs computations that can take seconds, such as the first reading of all targets.

use std::sync::OnceLock;

use tokio::runtime::{Handle, RuntimeFlavor};

static RELEASE_CACHE: OnceLock<fn()> = OnceLock::new();

/// Runs `work` while another thread takes over the other tasks of this one.
pub fn long_work<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => {
            let result = tokio::task::block_in_place(work);
            // This thread now joins the idle ones of the pool. In time, each of them would keep the buffers of a worker.
            if let Some(release_cache) = RELEASE_CACHE.get() {
                release_cache();
            }
            result
        }
        _ => work(),
    }
}

/// Sets the function that makes the allocator take back the buffers that it has cached for the calling thread. The first call counts.
pub fn release_cache_after_long_work(release_cache: fn()) {
    RELEASE_CACHE.get_or_init(|| release_cache);
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    thread_local! {
        static RELEASES: Cell<u32> = const { Cell::new(0) };
    }

    #[test]
    fn only_a_thread_that_has_given_its_tasks_away_releases_its_cache() {
        release_cache_after_long_work(|| RELEASES.set(RELEASES.get() + 1));
        let releases = || {
            let before = long_work(|| RELEASES.get());
            RELEASES.get() - before
        };
        assert_eq!(releases(), 0);
        let runtime = tokio::runtime::Builder::new_multi_thread().build().unwrap();
        let task = runtime.spawn(async move { releases() });
        assert_eq!(runtime.block_on(task).unwrap(), 1);
    }
}
