//! Finds an endpoint's rate limit from its answers of 429. Refusals that recur beside extra requests show a limit, which is
//! the rate at which the endpoint has taken requests between them. A single refusal, or a short time of them, shows none.

use std::time::Duration;

use tokio::time::Instant;

use super::slow_start::PAUSE;

/// Refusals recur if there is one for this number of taken requests, apart from those of one round trip.
const TAKEN_PER_REFUSAL: usize = 16;
/// The rounds of refusals in a row that show a limit for the first time. Two can be chance.
const ROUNDS_MIN: usize = 3;
/// The number of taken requests after a try that was not refused, for each request that fits. The limit may have ended, and a low one
/// would otherwise slow the sender down for minutes.
const TAKEN_PER_FURTHER_TRY: u64 = 32;
/// The most requests between two of these tries.
const TAKEN_PER_TRY_MAX: u64 = 200;
/// The share of the limit that is used. The rest lets the endpoint's allowance for bursts recover.
const USED_SHARE: f64 = 0.95;

/// The knowledge about the rate limit of one tenant.
#[derive(Default)]
pub(super) struct RateLimit {
    last: Option<Round>,
    /// The requests at a time that fit into the limit, and the total of taken requests at which one more is tried.
    fitting: Option<(usize, u64)>,
}

/// A request that has got 429, and the state of its tenant at the answer.
pub(super) struct Refusal {
    pub(super) began: Instant,
    pub(super) had_extra: bool,
    pub(super) running: usize,
    pub(super) taken_total: u64,
    pub(super) round_trip: Duration,
}

/// The refusals of requests that were under way together, and of their retries.
struct Round {
    at: Instant,
    taken_total: u64,
    refusals: usize,
    /// The number of rounds that have recurred, including this one and the first.
    in_a_row: usize,
}

impl RateLimit {
    /// Returns the most requests at a time.
    pub(super) fn allowed(&self, taken_total: u64) -> usize {
        self.fitting.map_or(usize::MAX, |(fitting, first_try)| {
            let Some(tried) = taken_total.checked_sub(first_try) else {
                return fitting;
            };
            let per_try = TAKEN_PER_TRY_MAX.min(TAKEN_PER_FURTHER_TRY * fitting as u64);
            fitting + 1 + (tried / per_try) as usize
        })
    }

    pub(super) fn note_refusal(&mut self, refusal: &Refusal) {
        let mut in_a_row = 1;
        if let Some(last) = &mut self.last {
            let taken = (refusal.taken_total - last.taken_total) as usize;
            if taken > TAKEN_PER_REFUSAL * last.refusals + refusal.running {
                // A limit refuses nothing that fits into it, and keeps refusing what does not.
                self.fitting
                    .take_if(|(fitting, _)| refusal.running <= *fitting || last.in_a_row == 1);
            } else if refusal.had_extra && refusal.began >= last.at {
                in_a_row += last.in_a_row;
                if in_a_row >= ROUNDS_MIN || self.fitting.is_some() {
                    let round_trips = last.at.elapsed().div_duration_f64(refusal.round_trip);
                    let fitting = (USED_SHARE * taken as f64 / round_trips) as usize;
                    let fitting = fitting.max(1);
                    let in_pause = fitting as f64 * PAUSE.div_duration_f64(refusal.round_trip);
                    self.fitting = Some((fitting, refusal.taken_total + in_pause as u64));
                }
            } else {
                last.refusals += 1;
                return;
            }
        }
        self.last = Some(Round {
            at: Instant::now(),
            taken_total: refusal.taken_total,
            refusals: 1,
            in_a_row,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_limit_is_tried_again_after_the_requests_of_a_minute() {
        for (round_trip_ms, first_try) in [(100, 600), (2000, 30)] {
            let (mut limit, round_trip) =
                (RateLimit::default(), Duration::from_millis(round_trip_ms));
            for taken_total in [0, 2, 4] {
                let began = Instant::now();
                tokio::time::advance(2 * round_trip).await;
                limit.note_refusal(&Refusal {
                    began,
                    had_extra: true,
                    running: 2,
                    taken_total,
                    round_trip,
                });
            }
            assert_eq!([3, 4].map(|taken| limit.allowed(taken + first_try)), [1, 2]);
        }
    }
}
