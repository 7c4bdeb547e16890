//! The memory budget, on which all receivers and scrapes draw as they read, decompress and expand data.
//!
//! A request reserves memory before it uses it, and never for bytes that have not arrived. It has to leave as much free as it
//! holds, up to a sixteenth of the budget, so large requests cannot lock small ones out. The largest takes seven eighths, so
//! that it fits beside some small ones.

mod limit;
mod state;
#[cfg(test)]
mod tests;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::Duration;

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{Notify, Semaphore};
use tokio::time::{Instant, timeout_at};

pub use limit::limit_bytes;
pub use state::{StatePool, StateShare};

/// The largest default budget. Data in flight needs no more, however large the machine is.
const DEFAULT_BYTES_MAX: u64 = 1 << 30;
/// The most memory of a request that is light work. This much takes some milliseconds.
const LIGHT_BYTES: usize = 4 << 20;
/// The part of the budget for each thread with heavy work. Such a thread needs memory that nobody reserves, such as the
/// parsed form of one line.
const BYTES_PER_HEAVY_THREAD: usize = 128 << 20;
/// The longest time that a request waits for memory. The wait has to end, because those that wait hold memory, too.
const PATIENCE: Duration = Duration::from_secs(3);

static SHARED: OnceLock<Arc<Budget>> = OnceLock::new();

/// The reason why memory was not reserved.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Shortage {
    /// The data needs more than this number of bytes, which is the most that it can ever get.
    #[error(
        "the data needs more than {0} bytes of memory when it is decoded; send less at once (--memory.budget)"
    )]
    TooLarge(usize),
    /// Others hold the memory, so a later attempt may succeed.
    #[error("too much data is under way, and the memory for it is used up (--memory.budget)")]
    Full,
}

/// A limit for the memory of all data in flight.
#[derive(Debug)]
pub struct Budget {
    bytes: usize,
    used: AtomicUsize,
    freed: Notify,
    /// The number of the runtime's threads that are doing light work.
    busy_workers: AtomicUsize,
    /// The turns for work beside the runtime. Light work has its own, so it never waits for heavy work.
    light_threads: Semaphore,
    heavy_threads: Semaphore,
}

impl Budget {
    /// Creates a budget of this number of bytes.
    pub fn new(bytes: usize) -> Arc<Budget> {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Arc::new(Budget {
            bytes,
            used: AtomicUsize::new(0),
            freed: Notify::new(),
            busy_workers: AtomicUsize::new(0),
            light_threads: Semaphore::new(cores),
            heavy_threads: Semaphore::new((bytes / BYTES_PER_HEAVY_THREAD).clamp(1, cores)),
        })
    }

    /// Returns the budget of the process: by default half of [`limit_bytes`], and at most 1 GiB.
    pub fn shared() -> &'static Arc<Budget> {
        SHARED.get_or_init(|| Budget::new((limit_bytes() / 2).min(DEFAULT_BYTES_MAX) as usize))
    }

    /// Sets the size of the budget of the process, and with it the limit for the state of components. This has no effect
    /// after their first use.
    pub fn set_shared(bytes: usize) {
        state::StatePool::follow_budget(bytes);
        SHARED.get_or_init(|| Budget::new(bytes));
    }

    /// Returns the size in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the number of bytes that are reserved.
    pub fn used_bytes(&self) -> usize {
        self.used.load(Relaxed)
    }

    /// Returns an empty reservation.
    pub fn reservation(self: &Arc<Self>) -> Reservation {
        Reservation {
            budget: self.clone(),
            gauge: None,
            bytes_max: self.bytes - self.bytes / 8,
            light_bytes: LIGHT_BYTES,
            light: Place::SpareWorker,
            patience: PATIENCE,
            needed: 0,
            held: 0,
            lacking: None,
            must_stay_light: false,
        }
    }

    /// Runs work that computes, so that handovers and other requests go on meanwhile.
    ///
    /// IMPORTANT: `work` must not call this function again, or it waits for itself.
    async fn run<T>(&self, place: Place, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        if place == Place::Worker
            || Handle::current().runtime_flavor() != RuntimeFlavor::MultiThread
        {
            return work.await;
        }
        let workers = Handle::current().metrics().num_workers();
        let threads = if place == Place::Heavy {
            &self.heavy_threads
        } else {
            &self.light_threads
        };
        loop {
            // A worker or a turn is held for one poll, so work that waits for a disk or a lock keeps nobody else waiting.
            let worker = (place == Place::SpareWorker)
                .then(|| BusyWorker::take(&self.busy_workers, workers))
                .flatten();
            let turn = match worker {
                Some(_) => None,
                None => Some(threads.acquire().await.expect("never closed")),
            };
            let once = poll_fn(|context| match turn {
                Some(_) => Poll::Ready(tokio::task::block_in_place(|| work.as_mut().poll(context))),
                None => Poll::Ready(work.as_mut().poll(context)),
            });
            if let Poll::Ready(result) = once.await {
                return result;
            }
            drop((worker, turn));
            // The work has registered the waker of this task.
            let mut is_woken = false;
            poll_fn(|_| {
                if std::mem::replace(&mut is_woken, true) {
                    Poll::Ready(())
                } else {
                    Poll::Pending
                }
            })
            .await;
        }
    }
}

/// The thread on which work runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Place {
    /// The current thread of the runtime.
    Worker,
    /// The current thread if another worker stays free, and otherwise a thread that the runtime has given up.
    SpareWorker,
    /// A thread that the runtime has given up.
    Heavy,
}

/// Counts a thread of the runtime as busy until it is dropped.
struct BusyWorker<'b>(&'b AtomicUsize);

impl<'b> BusyWorker<'b> {
    /// Returns `None` if no other one of the `workers` would stay free.
    fn take(busy: &'b AtomicUsize, workers: usize) -> Option<Self> {
        busy.try_update(Relaxed, Relaxed, |busy| {
            (busy + 1 < workers).then_some(busy + 1)
        })
        .ok()?;
        Some(BusyWorker(busy))
    }
}

impl Drop for BusyWorker<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

/// One request's part of a [`Budget`], which is released when the value is dropped.
#[derive(Debug)]
pub struct Reservation {
    budget: Arc<Budget>,
    gauge: Option<Arc<AtomicUsize>>,
    bytes_max: usize,
    light_bytes: usize,
    /// The place of light work.
    light: Place,
    patience: Duration,
    /// The bytes that were asked for.
    needed: usize,
    /// The bytes that are taken from the budget. They exceed `needed` only while decoding is repeated.
    held: usize,
    /// The size that was last refused with [`Shortage::Full`].
    lacking: Option<usize>,
    must_stay_light: bool,
}

impl Reservation {
    /// Lowers the size to which the reservation can grow.
    pub fn at_most(mut self, bytes_max: usize) -> Self {
        self.bytes_max = self.bytes_max.min(bytes_max);
        self
    }

    /// Sets the longest time that the reservation waits for memory.
    pub fn with_patience(mut self, patience: Duration) -> Self {
        self.patience = patience;
        self
    }

    /// Lets the current thread of the runtime handle data up to this size. This is for work whose pace the agent sets itself.
    pub fn light_up_to(mut self, bytes: usize) -> Self {
        (self.light_bytes, self.light) = (bytes, Place::Worker);
        self
    }

    /// Makes the data heavy work, whatever its size. Inside [`Reservation::decode`], the next addition moves the work.
    pub fn make_heavy(&mut self) {
        self.light_bytes = 0;
    }

    /// Makes an empty reservation keep its bytes in `gauge`, too.
    pub fn counted_in(mut self, gauge: Arc<AtomicUsize>) -> Self {
        self.gauge = Some(gauge);
        self
    }

    /// Returns the size in bytes.
    pub fn bytes(&self) -> usize {
        self.needed
    }

    /// Returns the size to which the reservation can grow.
    pub fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Returns true if the data is so small that it is light work.
    pub fn is_light(&self) -> bool {
        self.light_bytes > 0 && self.needed <= self.light_bytes
    }

    /// Grows by this number of bytes, if there is room now.
    pub fn add(&mut self, bytes: usize) -> Result<(), Shortage> {
        self.resize(self.needed.saturating_add(bytes))
    }

    /// Changes the size, if there is room now.
    pub fn resize(&mut self, bytes: usize) -> Result<(), Shortage> {
        if bytes > self.bytes_max {
            return Err(Shortage::TooLarge(self.bytes_max));
        }
        if bytes < self.needed {
            self.release_above(bytes);
        } else if self.must_stay_light && bytes > self.light_bytes || !self.hold(bytes) {
            self.lacking = Some(bytes);
            return Err(Shortage::Full);
        }
        self.needed = bytes;
        Ok(())
    }

    /// Changes the size, and waits a while for room.
    pub async fn resize_soon(&mut self, bytes: usize) -> Result<(), Shortage> {
        match self.resize(bytes) {
            Err(Shortage::Full) => {
                let waited = timeout_at(Instant::now() + self.patience, self.wait_for(bytes)).await;
                waited.map_err(|_| Shortage::Full)
            }
            result => result,
        }
    }

    /// Grows to this size as soon as there is room, which may be never.
    async fn wait_for(&mut self, bytes: usize) {
        let budget = self.budget.clone();
        loop {
            let freed = budget.freed.notified();
            if self.resize(bytes).is_ok() {
                return;
            }
            freed.await;
        }
    }

    /// Runs `decode`, which adds to the reservation before it allocates, and fails if that is refused.
    ///
    /// `decode` is called again if it turns out to be heavy work, and when the memory that it lacked has become free. So it
    /// should have no effects before its last addition.
    pub async fn decode<T, E>(
        &mut self,
        mut decode: impl FnMut(&mut Self) -> Result<T, E>,
    ) -> Result<T, E> {
        let (before, mut deadline) = (self.needed, None);
        let mut is_light = self.is_light();
        loop {
            (self.lacking, self.must_stay_light) = (None, is_light);
            let (budget, place) = (
                self.budget.clone(),
                if is_light { self.light } else { Place::Heavy },
            );
            let result = budget.run(place, async { decode(self) }).await;
            self.must_stay_light = false;
            let Some(lacking) = self.lacking.filter(|_| result.is_err()) else {
                self.release_above(self.needed);
                return result;
            };
            self.release_above(before);
            self.needed = before;
            if is_light && lacking > self.light_bytes {
                is_light = false;
                continue;
            }
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + self.patience);
            if Instant::now() >= deadline
                || timeout_at(deadline, self.wait_for(lacking)).await.is_err()
            {
                return result;
            }
            self.needed = before;
        }
    }

    /// Finds the memory for a decoder that stops at a limit. `decode` gets the bytes that were added, from `guess` on and four
    /// times as many each time, and returns `None` if they are not enough.
    pub fn add_enough<T>(
        &mut self,
        guess: usize,
        mut decode: impl FnMut(usize) -> Option<T>,
    ) -> Result<T, Shortage> {
        let before = self.needed;
        let most = self.bytes_max - before;
        let mut bytes = guess.max(1).min(most);
        loop {
            self.resize(before + bytes)?;
            match decode(bytes) {
                Some(decoded) => return Ok(decoded),
                None if bytes == most => return Err(Shortage::TooLarge(self.bytes_max)),
                None => bytes = bytes.saturating_mul(4).min(most),
            }
        }
    }

    /// Runs the work that passes the data on, without keeping other tasks waiting.
    pub async fn process<T>(&self, work: impl Future<Output = T>) -> T {
        self.budget
            .run(
                if self.is_light() {
                    self.light
                } else {
                    Place::Heavy
                },
                work,
            )
            .await
    }

    /// Takes what is missing to this size from the budget. Returns false if there is no room.
    fn hold(&mut self, bytes: usize) -> bool {
        let Some(more) = bytes.checked_sub(self.held).filter(|more| *more > 0) else {
            return true;
        };
        let most = self.budget.bytes - bytes.min(self.budget.bytes / 16);
        let add = |used: usize| used.checked_add(more).filter(|used| *used <= most);
        if self.budget.used.try_update(Relaxed, Relaxed, add).is_err() {
            return false;
        }
        self.held = bytes;
        if let Some(gauge) = &self.gauge {
            gauge.fetch_add(more, Relaxed);
        }
        true
    }

    fn release_above(&mut self, bytes: usize) {
        let Some(less) = self.held.checked_sub(bytes).filter(|less| *less > 0) else {
            return;
        };
        self.held = bytes;
        if let Some(gauge) = &self.gauge {
            gauge.fetch_sub(less, Relaxed);
        }
        self.budget.used.fetch_sub(less, Relaxed);
        self.budget.freed.notify_waiters();
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.release_above(0);
    }
}
