//! The part of the agent's memory budget that all pages may take while they are being received.
//!
//! A page takes memory from the budget as it grows, never in advance: a target that hangs holds
//! only a small multiple of what it has sent. When the budget is used up, one page at a time may exceed it, and
//! the others wait for their turn or for memory that other pages return. So pages that wait for
//! each other always finish in the end, and the memory is limited to the budget and one page. The
//! page that exceeds the budget may not hang: if it does, its scrape fails.

use std::pin::pin;
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use tokio::sync::{Mutex as AsyncMutex, Notify, OwnedMutexGuard};
use tokio::time::{Instant, timeout_at};

/// The budget for all pages in flight, counted as received: 64 pages of 1 MiB at the same time. Few
/// pages are that large when compressed.
const BUDGET_BYTES: usize = 64 << 20;
/// Memory of each page that does not count for the budget, so that small pages never wait. The
/// connection's own buffer has the same size.
const FREE_BYTES: usize = 16 << 10;
/// The time for which a page over the budget may keep the others waiting without progress.
const PATIENCE: Duration = Duration::from_millis(250);
/// Additional time for each received byte.
const PATIENCE_PER_BYTE: Duration = Duration::from_micros(1);

/// The memory budget for pages.
pub(super) struct Budget {
    free: Mutex<usize>,
    freed: Notify,
    /// The lock that allows one page to exceed the budget.
    turn: Arc<AsyncMutex<()>>,
}

impl Budget {
    pub(super) fn new(bytes: usize) -> Arc<Budget> {
        Arc::new(Budget {
            free: Mutex::new(bytes),
            freed: Notify::new(),
            turn: Arc::default(),
        })
    }

    /// The budget that all targets of the agent share.
    pub(super) fn shared() -> Arc<Budget> {
        static SHARED: LazyLock<Arc<Budget>> = LazyLock::new(|| {
            // The rest of the memory is for what the pages become.
            Budget::new(BUDGET_BYTES.min(alloy_system::memory::Budget::shared().bytes() / 4))
        });
        SHARED.clone()
    }

    fn take(&self, bytes: usize) -> bool {
        let mut free = self.free.lock().expect("no code panics while holding it");
        let left = free.checked_sub(bytes);
        *free = left.unwrap_or(*free);
        left.is_some()
    }

    fn give_back(&self, bytes: usize) {
        *self.free.lock().expect("no code panics while holding it") += bytes;
        self.freed.notify_waiters();
    }
}

/// The memory that one page has taken from the budget, until it is dropped.
pub(super) struct InFlight {
    budget: Arc<Budget>,
    /// Number of bytes of the page in memory.
    bytes: usize,
    /// Number of bytes taken from the budget.
    taken: usize,
    beyond: Option<Beyond>,
}

/// The state of a page that exceeds the budget.
struct Beyond {
    bytes: usize,
    deadline: Instant,
    _turn: OwnedMutexGuard<()>,
}

/// The error for a target that kept the others waiting while memory was short.
#[derive(Debug, thiserror::Error)]
#[error(
    "the scrape was cancelled, because the target sends slowly and memory for responses is short"
)]
pub(super) struct TooSlow;

impl InFlight {
    pub(super) fn new(budget: Arc<Budget>) -> Self {
        InFlight {
            budget,
            bytes: 0,
            taken: 0,
            beyond: None,
        }
    }

    /// Waits until the page may grow by this number of bytes.
    pub(super) async fn grow(&mut self, bytes: usize) {
        let counted =
            (self.bytes + bytes).saturating_sub(FREE_BYTES) - self.bytes.saturating_sub(FREE_BYTES);
        self.bytes += bytes;
        if self.beyond.is_none() {
            self.beyond = self.budget.clone().wait(counted).await;
        }
        match &mut self.beyond {
            None => self.taken += counted,
            Some(beyond) => {
                beyond.bytes += counted;
                beyond.deadline += PATIENCE_PER_BYTE * bytes.try_into().unwrap_or(u32::MAX);
                if self.budget.take(beyond.bytes) {
                    self.taken += beyond.bytes;
                    self.beyond = None;
                }
            }
        }
    }

    /// Waits for the next part of the page. If the page exceeds the budget, the part must arrive
    /// before the deadline.
    pub(super) async fn in_time<T>(&self, part: impl Future<Output = T>) -> Result<T, TooSlow> {
        match &self.beyond {
            Some(beyond) => timeout_at(beyond.deadline, part).await.map_err(|_| TooSlow),
            None => Ok(part.await),
        }
    }
}

impl Budget {
    /// Takes the bytes from the budget and returns `None`, or waits until enough bytes are free.
    /// Returns `Some` if it becomes the page's turn to exceed the budget.
    async fn wait(self: Arc<Self>, bytes: usize) -> Option<Beyond> {
        let mut turn = pin!(self.turn.clone().lock_owned());
        loop {
            let mut freed = pin!(self.freed.notified());
            freed.as_mut().enable();
            if self.take(bytes) {
                return None;
            }
            tokio::select! {
                turn = &mut turn => {
                    return Some(Beyond { bytes: 0, deadline: Instant::now() + PATIENCE, _turn: turn });
                }
                () = freed => {}
            }
        }
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        if self.taken > 0 {
            self.budget.give_back(self.taken);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;
    use std::task::{Context, Waker};

    use super::*;

    /// True if the page can grow immediately.
    fn grows(page: &mut InFlight, bytes: usize) -> bool {
        is_ready(pin!(page.grow(bytes)))
    }

    fn is_ready(growing: Pin<&mut impl Future>) -> bool {
        growing
            .poll(&mut Context::from_waker(Waker::noop()))
            .is_ready()
    }

    fn free(budget: &Budget) -> usize {
        *budget.free.lock().unwrap()
    }

    #[tokio::test]
    async fn a_page_takes_what_it_has_and_gives_it_back() {
        let budget = Budget::new(100);
        let mut page = InFlight::new(budget.clone());
        assert!(
            grows(&mut page, FREE_BYTES) && free(&budget) == 100,
            "small pages are free"
        );
        assert!(grows(&mut page, 60) && free(&budget) == 40);
        let mut other = InFlight::new(budget.clone());
        assert!(grows(&mut other, FREE_BYTES + 40) && free(&budget) == 0);
        drop(page);
        assert_eq!(free(&budget), 60);
        drop(other);
        assert_eq!(free(&budget), 100);
    }

    #[tokio::test]
    async fn one_page_goes_beyond_the_budget_and_the_others_wait_for_it() {
        let budget = Budget::new(100);
        let [mut first, mut second, mut third] = [0; 3].map(|_| InFlight::new(budget.clone()));
        assert!(
            grows(&mut first, FREE_BYTES + 100) && grows(&mut first, 1000),
            "nobody is before it"
        );
        assert!(grows(&mut second, FREE_BYTES) && grows(&mut third, FREE_BYTES));
        {
            let mut growing = pin!(second.grow(50));
            assert!(!is_ready(growing.as_mut()));
            assert!(!grows(&mut third, 1));
            drop(first);
            growing.await;
        }
        assert_eq!(
            free(&budget),
            50,
            "it was within the budget again, and took no turn"
        );
        drop((second, third));
        assert_eq!(free(&budget), 100);
    }

    #[tokio::test]
    async fn who_waits_is_next_when_the_turn_ends_without_a_byte_given_back() {
        let budget = Budget::new(0);
        let [mut first, mut second] = [0; 2].map(|_| InFlight::new(budget.clone()));
        assert!(grows(&mut first, FREE_BYTES + 1));
        let mut growing = pin!(second.grow(FREE_BYTES + 1));
        assert!(!is_ready(growing.as_mut()));
        drop(first);
        growing.await;
        assert_eq!(free(&budget), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn who_has_the_turn_may_not_keep_the_others_waiting() {
        let budget = Budget::new(10);
        let mut page = InFlight::new(budget.clone());
        page.grow(FREE_BYTES + 10).await;
        let started = Instant::now();
        let slow = || tokio::time::sleep(Duration::from_secs(2));
        assert!(
            page.in_time(slow()).await.is_ok(),
            "within the budget it may take its time"
        );
        page.grow(1_000_000).await;
        assert!(page.in_time(slow()).await.is_err());
        assert_eq!(
            started.elapsed(),
            Duration::from_secs(2 + 1) + PATIENCE,
            "one second for a megabyte"
        );
        assert!(
            page.in_time(std::future::ready(())).await.is_ok(),
            "what is there is taken"
        );
    }
}
