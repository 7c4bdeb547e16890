//! [`Ticks`]: periodic work that many components do at the same moment, so that it wakes the agent once.

use std::time::Duration;

use tokio::time::{Instant, sleep_until};

/// The moment from which the ticks of an agent count.
#[derive(Debug)]
pub struct Ticks(Instant);

impl Default for Ticks {
    fn default() -> Self {
        Ticks(Instant::now())
    }
}

impl Ticks {
    /// Waits for the next multiple of the period, which is at most one period away.
    pub async fn next(&self, period: Duration) {
        let now = Instant::now();
        let past = (now - self.0).as_nanos() % period.as_nanos();
        sleep_until(now + period - Duration::from_nanos(past as u64)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn waits_that_begin_at_different_times_end_together() {
        let (ticks, period) = (Ticks::default(), Duration::from_secs(1));
        for (delay_ms, end_s) in [(0, 1), (300, 2), (999, 3), (1500, 5)] {
            tokio::time::sleep(Duration::from_millis(delay_ms)).await;
            ticks.next(period).await;
            assert_eq!(ticks.0.elapsed(), Duration::from_secs(end_s));
        }
    }
}
