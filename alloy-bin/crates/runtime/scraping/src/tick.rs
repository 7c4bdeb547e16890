//! Scrapes that begin together pass their samples on together. So a WAL writes once for all of them, and its thread is
//! woken once.
//!
//! Only targets whose last scrape was quick take part. A scrape waits after its page is read, so the wait changes neither
//! its time nor its duration.

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::time::{Instant, timeout_at};
use tokio_util::sync::{CancellationToken, DropGuard};

/// The longest time from the start of a tick until its scrapes continue: half of the longest time between two ticks.
const PATIENCE_MAX: Duration = Duration::from_millis(50);
/// The patience is also at most this part of a target's interval.
const INTERVAL_PART: u32 = 100;
/// The most samples of a page that takes part. A larger one takes longer than the write that it could save.
const SAMPLES_MAX: usize = 5_000;

/// The ticks of all scrapes that share this value.
#[derive(Default)]
pub(super) struct Ticks(Mutex<Weak<Tick>>);

/// Scrapes that have begun together. Each holds it until its page is read.
pub(super) struct Tick {
    begun: Instant,
    /// Cancelled when no scrape holds the tick any more.
    ended: CancellationToken,
    _ending: DropGuard,
}

impl Ticks {
    /// Returns the tick of a scrape that begins now.
    pub(super) fn join(&self, interval: Duration) -> Arc<Tick> {
        let mut newest = self.0.lock().expect("no code panics while holding it");
        let begun = Instant::now();
        let is_open = |tick: &Arc<Tick>| begun < tick.begun + patience(interval);
        newest.upgrade().filter(is_open).unwrap_or_else(|| {
            let ended = CancellationToken::new();
            let tick = Arc::new(Tick {
                begun,
                _ending: ended.clone().drop_guard(),
                ended,
            });
            *newest = Arc::downgrade(&tick);
            tick
        })
    }
}

impl Tick {
    /// Returns true if a target with such a scrape takes part in its next tick.
    pub(super) fn admits(duration: Duration, samples: usize, interval: Duration) -> bool {
        duration < patience(interval) && samples <= SAMPLES_MAX
    }

    /// Waits until the other scrapes of the tick have their pages too, or until the patience is over.
    pub(super) async fn wait_for_others(self: Arc<Self>, interval: Duration) {
        let (ended, deadline) = (self.ended.clone(), self.begun + patience(interval));
        drop(self);
        if Instant::now() < deadline {
            // An error means that the time is over.
            let _ = timeout_at(deadline, ended.cancelled()).await;
        }
    }
}

fn patience(interval: Duration) -> Duration {
    PATIENCE_MAX.min(interval / INTERVAL_PART)
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    /// Runs scrapes that begin and have their pages at these milliseconds, and returns when each continues.
    async fn continuations(interval: Duration, scrapes: &[(u64, u64)]) -> Vec<u128> {
        let (ticks, start) = (Arc::new(Ticks::default()), Instant::now());
        let (mut tasks, mut times) = (Vec::new(), Vec::new());
        for &(begin_ms, read_ms) in scrapes {
            let ticks = ticks.clone();
            tasks.push(tokio::spawn(async move {
                sleep(Duration::from_millis(begin_ms)).await;
                let tick = ticks.join(interval);
                sleep(Duration::from_millis(read_ms - begin_ms)).await;
                tick.wait_for_others(interval).await;
                start.elapsed().as_millis()
            }));
        }
        for task in tasks {
            times.push(task.await.unwrap());
        }
        times
    }

    #[tokio::test(start_paused = true)]
    async fn scrapes_continue_with_the_last_page_of_their_tick() {
        assert_eq!(continuations(MINUTE, &[(0, 3)]).await, [3]);
        let scrapes = [(0, 3), (0, 9), (1, 5), (20, 22)];
        assert_eq!(continuations(MINUTE, &scrapes).await, [9, 9, 9, 22]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_target_that_hangs_holds_only_its_own_tick_and_only_for_the_patience() {
        let scrapes = [(0, 3), (0, 10_000), (0, 70), (100, 103)];
        assert_eq!(continuations(MINUTE, &scrapes).await, [50, 10_000, 70, 103]);
        let second = Duration::from_secs(1);
        assert_eq!(continuations(second, &scrapes).await, [10, 10_000, 70, 103]);
    }

    #[test]
    fn nobody_waits_for_a_target_that_was_slow_or_large() {
        let admits = |ms, samples| Tick::admits(Duration::from_millis(ms), samples, MINUTE);
        assert!(admits(49, 5_000) && !admits(50, 20) && !admits(1, 5_001));
    }
}
