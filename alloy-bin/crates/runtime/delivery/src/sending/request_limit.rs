//! [`RequestLimit`]: the number of requests that one tenant may have at a time. It is a congestion window, as in TCP.
//!
//! 1. While data waits for the limit, each taken request raises it by a step, which adds up to a quarter in each round trip.
//! 2. The step shrinks as the round trip grows beyond its base, and lowers the limit from 1.75 times the base on, or sooner near the timeout.
//! 3. The base is the shortest round trip, and follows the current one while the limit is at its lowest.
//! 4. A 429 or a timeout takes an eighth off the limit, and the steps begin again from zero.
//! 5. At a distant endpoint, steps are up to four times as large and cuts as much smaller, because each round trip costs more.
//!
//! The constants are chosen with the random stores of `tests/unit/random_stores.rs`.

use std::time::Duration;

use tokio::time::Instant;

/// The limit at first. A request is added only if the limit has room for a whole one.
const FIRST: f64 = 2.0;
/// The limit below which a tenant's own requests cannot be the cause of a long queue.
const LOWEST: f64 = 4.0;
/// The rise of the limit for one answer without a queue.
const STEP: f64 = 0.25;
/// The age from which data waits for the limit. Younger data gains little, and bursts would raise the limit to its maximum.
const LAG_MIN: Duration = Duration::from_secs(2);
/// The delay that a queue may add, as a share of the base.
const QUEUE: f64 = 0.75;
/// The delay that is allowed besides that, in seconds. The answers of a near endpoint vary by many times their base.
const SLACK_S: f64 = 0.1;
/// The share of the time between the base and the timeout that a queue may take. The limit overshoots by a round trip.
const TIMEOUT_SHARE: f64 = 0.25;
/// The fewest answers over which the round trip is averaged. It is at least as many as the limit.
const AVERAGED: f64 = 8.0;
/// The time in which the base follows a longer round trip, in seconds. If it followed at once, senders that share a queue would
/// take each other's delay for distance.
const FOLLOWING_S: f64 = 12.0;
/// The share of the limit that an overload takes off, at the weight 1.
const CUT: f64 = 0.12;
/// The number of answers after an overload from which the steps are whole again. A rate limit then refuses about one request
/// in 15, and a sender still keeps up if one in 50 is refused by chance.
const RECOVERY: f64 = 200.0;
/// The base from which the weight of an answer grows in proportion, in seconds.
const ANSWER_S: f64 = 0.5;
/// The weight with which the limit doubles in each round trip.
const WEIGHT_MAX: f64 = 4.0;

/// The limit of one tenant in one log.
pub(crate) struct RequestLimit {
    limit: f64,
    limit_max: f64,
    timeout_s: f64,
    /// The moving average of the time for a full request, and its value without a queue, in seconds.
    round_trip_s: f64,
    base_s: f64,
    /// The number of full requests that were taken.
    taken: f64,
    /// The weight of the answers since the last overload.
    since_overload: f64,
    /// The last time at which the limit was not at its lowest. Earlier requests may have waited behind the tenant's own ones.
    high_at: Option<Instant>,
    /// The last time at which data has waited for the limit. A lane with one request asks just before that begins.
    waited_at: Option<Instant>,
}

impl RequestLimit {
    pub(super) fn new(requests_max: usize, timeout: Duration) -> Self {
        RequestLimit {
            limit: FIRST,
            limit_max: requests_max.max(1) as f64,
            timeout_s: timeout.as_secs_f64(),
            round_trip_s: 0.0,
            base_s: 0.0,
            taken: 0.0,
            since_overload: RECOVERY,
            high_at: None,
            waited_at: None,
        }
    }

    /// Returns true if a request for data of this age may begin beside the running ones.
    pub(super) fn allows(&mut self, now: Instant, running: usize, lag: Duration) -> bool {
        let has_room = running < self.limit as usize;
        if !has_room && lag >= LAG_MIN {
            self.waited_at = Some(now);
        }
        has_room
    }

    /// Notes that the endpoint has taken a full request.
    pub(super) fn note_taken(&mut self, now: Instant, began: Instant) {
        self.measure(now, began);
        let weight = self.weight();
        self.since_overload += weight;
        let room = self.room(self.round_trip_s);
        if room < 0.0 {
            self.set(self.limit + (STEP * room).max(-1.0));
        } else if self.waited_at.is_some_and(|at| at + (now - began) >= began) {
            // The average shows a growing queue late. One slow answer may be chance, so it only holds the limit back.
            let room = self.room((now - began).as_secs_f64()).clamp(0.0, room);
            let recovered = (self.since_overload / RECOVERY).min(1.0);
            self.set(self.limit + STEP * room * recovered * weight);
        }
    }

    /// Notes that the endpoint has answered 429, or too late. Other failures say nothing about the number of requests.
    pub(super) fn note_overload(&mut self) {
        self.since_overload = 0.0;
        self.set(self.limit * (1.0 - CUT / self.weight()));
    }

    /// Updates the round trip and its base.
    fn measure(&mut self, now: Instant, began: Instant) {
        let elapsed_s = (now - began).as_secs_f64();
        self.taken += 1.0;
        let answers = AVERAGED.max(self.limit).min(self.taken);
        self.round_trip_s += (elapsed_s - self.round_trip_s) / answers;
        if self.limit >= LOWEST {
            self.high_at = Some(now);
        }
        if self.round_trip_s < self.base_s || self.taken <= FIRST {
            self.base_s = self.round_trip_s;
        } else if self.high_at < Some(began) {
            self.base_s += (elapsed_s - self.base_s) * (elapsed_s / FOLLOWING_S).min(1.0);
        }
    }

    /// Returns 1 for a round trip without a queue, 0 for one with the longest queue that is allowed, and less for a longer one.
    fn room(&self, round_trip_s: f64) -> f64 {
        let before_timeout_s = TIMEOUT_SHARE * (self.timeout_s - self.base_s).max(0.0);
        let allowed_s = (QUEUE * self.base_s).min(before_timeout_s) + SLACK_S;
        1.0 - (round_trip_s - self.base_s) / allowed_s
    }

    /// Returns the factor by which the distance of the endpoint changes steps and cuts.
    fn weight(&self) -> f64 {
        (self.base_s / ANSWER_S).clamp(1.0, WEIGHT_MAX)
    }

    fn set(&mut self, limit: f64) {
        self.limit = limit.clamp(1.0, self.limit_max);
    }
}

#[cfg(test)]
#[path = "../../tests/unit/random_stores.rs"]
mod tests;
