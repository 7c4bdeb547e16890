//! The memory for blocks that are read and not yet accepted, and the threads that read. All readers of a pool share
//! them.

use std::pin::pin;
use std::sync::Arc;
use std::thread::available_parallelism;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The usual size of a block. Its lines, their encoded form and its copy in the receiver's log take about
/// four times as much.
const BLOCK_BYTES: usize = 256 << 10;

/// The time after which a block that no receiver has accepted makes room for others. If a receiver is full,
/// each file is still opened and held, as it may be removed before there is room.
pub(super) const PATIENCE: Duration = Duration::from_millis(250);

/// The maximum number of threads that read at once, not counting those that have done so for longer than
/// [`PATIENCE`]: a file server may not answer. Each thread has a stack and caches, some 100 KiB together.
const THREADS_MAX: usize = 16;

/// Room for a limited number of bytes.
#[derive(Debug, Clone)]
pub(super) struct Room {
    free: Arc<Semaphore>,
    bytes_max: usize,
    threads: Arc<Semaphore>,
}

/// The room of one block, until this is dropped.
#[derive(Debug)]
pub(super) struct Taken {
    _bytes: Option<OwnedSemaphorePermit>,
}

impl Taken {
    /// No room: for a step that reads nothing, or that cannot wait.
    pub(super) const NOTHING: Taken = Taken { _bytes: None };
}

impl Room {
    /// Returns room for eight blocks for each core: most of them wait for a thread, or until they are written.
    /// With half of that, two busy cores took a sixth more time to read ten files.
    pub(super) fn for_all_cores() -> Self {
        Room::new(available_parallelism().map_or(1, usize::from) * 8 * BLOCK_BYTES)
    }

    pub(super) fn new(bytes_max: usize) -> Self {
        let threads = Arc::new(Semaphore::new(THREADS_MAX));
        Room {
            free: Arc::new(Semaphore::new(bytes_max)),
            bytes_max,
            threads,
        }
    }

    /// Runs a task that blocks, once a thread is free for it.
    pub(super) async fn run<T>(&self, task: impl Future<Output = T>) -> T {
        let thread = self.threads.acquire().await;
        let mut task = pin!(task);
        match tokio::time::timeout(PATIENCE, &mut task).await {
            Ok(done) => done,
            Err(_) => {
                drop(thread);
                task.await
            }
        }
    }

    /// Takes room for that many bytes, or returns `None` if there is not enough now.
    pub(super) fn try_take(&self, bytes: u64) -> Option<Taken> {
        let permit = self
            .free
            .clone()
            .try_acquire_many_owned(self.permits(bytes))
            .ok()?;
        Some(Taken {
            _bytes: Some(permit),
        })
    }

    /// Waits until there is room for that many bytes.
    pub(super) async fn take(&self, bytes: u64) -> Taken {
        // The semaphore is never closed.
        Taken {
            _bytes: self
                .free
                .clone()
                .acquire_many_owned(self.permits(bytes))
                .await
                .ok(),
        }
    }

    /// A block that is larger than all the room gets all of it.
    fn permits(&self, bytes: u64) -> u32 {
        let bytes = usize::try_from(bytes)
            .unwrap_or(usize::MAX)
            .min(self.bytes_max);
        u32::try_from(bytes).unwrap_or(u32::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn blocks_share_the_room_and_a_larger_one_gets_all_of_it() {
        let room = Room::new(100);
        let first = room.try_take(60).expect("room");
        let second = room.try_take(40).expect("room");
        assert!(room.try_take(1).is_none());
        assert!(room.try_take(0).is_some());
        drop(first);
        assert!(room.try_take(u64::MAX).is_none());
        drop(second);
        let all = room.take(u64::MAX).await;
        assert!(room.try_take(1).is_none());
        drop(all);
        assert!(room.try_take(100).is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn tasks_that_hang_make_way_for_others() {
        let room = Room::new(1);
        for _ in 0..THREADS_MAX {
            let room = room.clone();
            tokio::spawn(async move { room.run(std::future::pending::<()>()).await });
        }
        tokio::task::yield_now().await;
        let begun = tokio::time::Instant::now();
        room.run(async {}).await;
        assert!(
            (PATIENCE..2 * PATIENCE).contains(&begun.elapsed()),
            "{:?}",
            begun.elapsed()
        );
    }
}
