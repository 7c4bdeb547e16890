//! [`Pauses`]: the wait between two looks, which is short after a failure, unless the server asks for more.

use std::time::Duration;

use super::{Looked, Outcome};
use alloy_system::Retry;

/// The pauses of one discovery.
#[derive(Default)]
pub(super) struct Pauses {
    retry: Retry,
    /// The longest pause after the last look, if that has failed.
    longest: Option<Duration>,
}

impl Pauses {
    /// Runs a look, and notes the pause that its servers ask for.
    pub(super) async fn attempt<F: Future + Unpin>(&mut self, look: F) -> F::Output {
        self.retry.attempt(look).await
    }

    pub(super) fn handle_look(&mut self, looked: &Looked) {
        let mut outcomes = looked.values();
        if outcomes.any(|outcome| matches!(outcome, Outcome::Failed(_))) {
            self.longest = Some(self.retry.handle_failure());
        } else {
            *self = Pauses::default();
        }
    }

    /// Waits until the next look is due. `usual` is the discovery's own pause.
    pub(super) async fn wait(&self, usual: impl Future<Output = ()>) {
        match self.longest {
            Some(longest) => _ = tokio::time::timeout(longest, usual).await,
            None => usual.await,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
    use std::sync::{Arc, Mutex};

    use tokio::time::{Instant, sleep};

    use super::super::Listing;
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_failed_look_is_repeated_within_15_seconds() {
        const INTERVAL: Duration = Duration::from_secs(300);
        let (times, count) = (Arc::new(Mutex::new(Vec::new())), AtomicUsize::new(0));
        let noted = times.clone();
        let _listing = Listing::poll(
            || (),
            move || {
                noted.lock().unwrap().push(Instant::now());
                let outcome = match count.fetch_add(1, Relaxed) {
                    0..6 => Outcome::Failed("500".to_owned()),
                    _ => Outcome::Unchanged,
                };
                async { (Looked::from([("a".to_owned(), outcome)]), sleep(INTERVAL)) }
            },
        );
        sleep(INTERVAL + Duration::from_secs(100)).await;
        let times = times.lock().unwrap();
        let pauses = Vec::from_iter(times.windows(2).map(|pair| (pair[1] - pair[0]).as_secs()));
        assert!(
            matches!(pauses[..], [1, 2..4, 4..8, 7..15, 7..15, 7..15, 300]),
            "{pauses:?}"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_server_gets_its_pause_within_the_interval_and_an_hour() {
        for (asked_s, interval_s, expected_s) in
            [(100, 300, 101), (900, 300, 300), (u64::MAX, 9000, 3601)]
        {
            let mut pauses = Pauses::default();
            let look = async { alloy_system::note_asked_pause(Duration::from_secs(asked_s)) };
            pauses.attempt(Box::pin(look)).await;
            pauses.handle_look(&Looked::from([(
                "a".to_owned(),
                Outcome::Failed("429".to_owned()),
            )]));
            let began = Instant::now();
            pauses.wait(sleep(Duration::from_secs(interval_s))).await;
            assert_eq!(began.elapsed().as_secs(), expected_s);
        }
    }
}
