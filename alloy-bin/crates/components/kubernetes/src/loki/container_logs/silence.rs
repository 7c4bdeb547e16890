//! Computes how long a stream may be silent before it is opened again. No I/O.
//!
//! API servers and kubelets before Kubernetes 1.29 may silently stop following a log when its file
//! is rotated. Logs with frequent lines are therefore opened again after a short silence, before
//! their file can be rotated a second time.

use std::time::Duration;

/// The shortest timeout, which also applies to logs with very frequent lines.
const SHORTEST: Duration = Duration::from_secs(10);
/// The longest timeout, which also applies to logs without known pauses.
const LONGEST: Duration = Duration::from_secs(600);
/// A silence counts as long if it exceeds the usual pause between lines by this factor.
const PAUSES: u32 = 3;

/// Statistics about the pauses of one log.
#[derive(Debug, Default)]
pub(super) struct Silence {
    /// The moving average of the pauses.
    mean: Option<Duration>,
    /// The duration of the current silence since the last line, over all streams.
    waited: Duration,
}

impl Silence {
    /// Returns the time to wait for the next line. It doubles with each stream that stays silent,
    /// so a log that has ended causes few requests.
    pub(super) fn patience(&self) -> Duration {
        let usual = self
            .mean
            .map_or(LONGEST, |mean| mean.saturating_mul(PAUSES));
        usual.max(self.waited).clamp(SHORTEST, LONGEST)
    }

    /// Records that a line came after this time.
    pub(super) fn heard(&mut self, after: Duration) {
        let pause = std::mem::take(&mut self.waited).saturating_add(after);
        self.mean = Some(self.mean.map_or(pause, |mean| {
            (mean.saturating_mul(7).saturating_add(pause)) / 8
        }));
    }

    /// Records that no line came within this time.
    pub(super) fn heard_nothing(&mut self, within: Duration) {
        self.waited = self.waited.saturating_add(within);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_more_often_lines_come_the_sooner_a_silent_stream_is_opened_again() {
        let check = |pauses: &[u64], expected: u64| {
            let mut silence = Silence::default();
            pauses
                .iter()
                .for_each(|pause| silence.heard(Duration::from_secs(*pause)));
            assert_eq!(
                silence.patience(),
                Duration::from_secs(expected),
                "{pauses:?}"
            );
        };
        check(&[], 600);
        check(&[0, 0, 0], 10);
        check(&[1, 1, 1], 10);
        check(&[20, 20, 20], 60);
        check(&[100_000], 600);
    }

    #[test]
    fn a_log_that_stays_silent_is_asked_less_and_less_often() {
        let mut silence = Silence::default();
        silence.heard(Duration::from_secs(1));
        let mut asked = Vec::new();
        for _ in 0..9 {
            let patience = silence.patience();
            silence.heard_nothing(patience);
            asked.push(patience.as_secs());
        }
        assert_eq!(asked, [10, 10, 20, 40, 80, 160, 320, 600, 600]);
    }
}
