//! The number of requests that one tenant may have at a time. Each lane may always have one. Beyond that, the limit is
//! the lowest of three numbers: the requests that the tenant needs, twice those that the endpoint takes, and those that fit
//! into the endpoint's rate limit, if it has shown one. `slow_start.rs` limits how fast the number grows.
//!
//! The first two are counted for an *unloaded* round trip, which lacks the delay that extra requests cause. So that delay
//! adds no further ones. A backlog counts only for the *shortest* round trip so far, which also lacks the delay of other senders.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;

use super::rate_limit::{RateLimit, Refusal};
use super::slow_start::SlowStart;
use alloy_ownership::internal::lock;

/// The multiple of the arriving requests that a tenant needs to keep up, because scrapes come in bursts and answers vary.
const HEADROOM: f64 = 2.0;
/// The multiple that applies to the shortest round trip, before the backlog is added.
const HEADROOM_AT_SHORTEST: f64 = 3.0;
/// The multiple for a tenant that needs more requests than the slow start allows. It makes up for the wait after each 429.
const HEADROOM_AFTER_429: f64 = 1.5;
/// The time in which a tenant tries to deliver its backlog, as in Prometheus.
const CATCH_UP: Duration = Duration::from_secs(20);
/// The age from which waiting requests are a backlog, and not one large scrape. It is the default scrape interval.
const BACKLOG_AGE: Duration = Duration::from_secs(60);
/// The age up to which waiting requests are a burst, such as one large scrape. They go as fast as the endpoint takes them
/// without a queue.
const BURST_AGE_MAX: Duration = Duration::from_secs(2);
/// The number of round trips for which waiting requests stay a burst, if that is longer than [`BURST_AGE_MAX`]. The first
/// burst needs about ten, and the measured round trip can be far too short at first.
const BURST_ROUND_TRIPS: u32 = 60;
/// The number of requests that the endpoint has to take in a row before their order counts.
const TAKEN_IN_A_ROW: u64 = 3;
/// The multiple of the taken requests that may be under way. It is the growth in each round trip, and bounds the delay
/// that the requests cause.
const GROWTH: f64 = 2.0;
/// The factor from which two round trips or two rates differ by more than chance. From 4/3 on, one request would not
/// grow to two, so it has to be below that.
const MARGIN: f64 = 1.25;
/// The number of requests over which the round trip is averaged. With 8, its lowest value is only half of the mean.
const AVERAGED: u32 = 32;
/// The number of answers over which an overtaking fades. It has to outlast the slow answers of its own burst.
const OVERTAKING_KEPT: f64 = 128.0;
/// The number of answers for which a confirmed unloaded round trip is not measured again. Each measurement lets all other
/// requests end first, so an endpoint that is nearly full would get too few.
const CONFIRMED_FOR: u64 = 256;
/// Arrivals are counted over one to two of these windows.
const WINDOW_MS: u64 = 30_000;

/// The limit of one tenant in one log.
pub(crate) struct RequestLimit {
    /// The round trip from which no request is added.
    round_trip_max: Duration,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    arrivals: Arrivals,
    /// The lanes that have a request, or wait to repeat one.
    busy_lanes: usize,
    /// The requests of these lanes beyond the first one.
    extra: usize,
    /// The requests that are sent, and have no answer yet.
    under_way: usize,
    /// The numbers of requests and of extra requests that were begun, and of full requests that were taken.
    begun_total: u64,
    extra_total: u64,
    taken_total: u64,
    /// The number of taken requests at the last failure.
    taken_at_failure: u64,
    /// The moving average of the time for a full request. It is zero before the first one.
    round_trip: Duration,
    /// The lowest value of that average since it was last measured anew, and the lowest of all time.
    unloaded: Duration,
    shortest: Duration,
    /// The number of taken requests up to which the unloaded round trip is beyond doubt.
    confirmed_until: u64,
    /// The moving average of the requests that the endpoint takes in the unloaded round trip.
    carried: f64,
    /// The most requests that one has overtaken, with itself. The number fades.
    overtaken: f64,
    /// The highest lag of a lane that has lately found no room, and the number of taken requests up to which that counts.
    waiting: (Duration, u64),
    slow_start: SlowStart,
    rate_limit: RateLimit,
}

/// The full requests that arrive, by the stamps of their records. So a backlog has the rate of its own time.
#[derive(Default)]
struct Arrivals {
    /// The first and the last stamp of the current window.
    began_ms: Option<u64>,
    newest_ms: u64,
    /// The requests of the current window, and of the one before.
    requests: f64,
    before: Option<f64>,
}

/// A busy lane or a request. It counts until this is dropped.
pub(super) struct Place {
    limit: Arc<RequestLimit>,
    count: fn(&mut State) -> &mut usize,
}

/// The state at the beginning of a request.
pub(super) struct Begun {
    at: Instant,
    begun_total: u64,
    taken_total: u64,
    /// The number of extra requests that have ended.
    extra_ended: u64,
    _place: Place,
}

impl RequestLimit {
    pub(super) fn new(round_trip_max: Duration) -> Arc<Self> {
        Arc::new(RequestLimit {
            round_trip_max,
            state: Mutex::default(),
        })
    }

    /// Notes a record that fills this share of a request.
    pub(super) fn note_record(&self, stamp_ms: u64, share: f64) {
        // A request has only whole records.
        let requests = 1.0 / (1.0 / share).floor().max(1.0);
        lock(&self.state).arrivals.add(stamp_ms, requests);
    }

    /// Returns true if a lane whose oldest record has this age may begin a further request.
    pub(super) fn allows_extra(&self, lag: Duration) -> bool {
        let mut state = lock(&self.state);
        let to_keep_up = HEADROOM * state.arriving(state.unloaded);
        let to_catch_up = HEADROOM_AT_SHORTEST + lag.div_duration_f64(CATCH_UP);
        let needed = to_keep_up.max(to_catch_up * state.arriving(state.shortest));
        let mut limit = needed.ceil().min((GROWTH * state.carried).round());
        if lag < BURST_AGE_MAX.max(state.round_trip * BURST_ROUND_TRIPS) {
            limit = limit.max((GROWTH * state.taken_without_queue()).round());
        }
        let limit = state
            .rate_limit
            .allowed(state.taken_total)
            .min(limit as usize);
        state.has_room(limit, lag)
            && (state.extra < state.slow_start.extra_max()
                || state.falls_behind(lag) && state.slow_start.may_be_chance())
            && state.round_trip < self.round_trip_max
            && !state.is_unloaded_in_doubt()
    }

    pub(super) fn busy_lane(self: &Arc<Self>) -> Place {
        self.place(|state| &mut state.busy_lanes)
    }

    pub(super) fn extra(self: &Arc<Self>) -> Place {
        lock(&self.state).extra_total += 1;
        self.place(|state| &mut state.extra)
    }

    pub(super) fn begin(self: &Arc<Self>) -> Begun {
        let place = self.place(|state| &mut state.under_way);
        let mut state = lock(&self.state);
        state.begun_total += 1;
        Begun {
            begun_total: state.begun_total,
            _place: place,
            at: Instant::now(),
            taken_total: state.taken_total,
            extra_ended: state.extra_total - state.extra as u64,
        }
    }

    /// Notes that the endpoint has taken a request that fills this share of a full one.
    pub(super) fn note_taken(&self, begun: &Begun, share: f64) {
        // A small request says little about the time for a full one.
        if share < 0.5 {
            return;
        }
        let elapsed = begun.at.elapsed().max(Duration::from_micros(1));
        let mut state = lock(&self.state);
        let had_no_extra = begun.extra_ended == state.extra_total;
        if state.round_trip.is_zero() {
            (state.round_trip, state.unloaded, state.shortest) = (elapsed, elapsed, elapsed);
        } else if had_no_extra && state.is_unloaded_in_doubt() {
            if elapsed <= state.unloaded.mul_f64(MARGIN) {
                state.confirmed_until = state.taken_total + CONFIRMED_FOR;
            }
            state.unloaded = (state.unloaded + elapsed) / 2;
            state.round_trip = state.unloaded;
        }
        state.round_trip = (state.round_trip * (AVERAGED - 1) + elapsed) / AVERAGED;
        state.unloaded = state.unloaded.min(state.round_trip);
        state.shortest = state.shortest.min(state.round_trip);
        state.taken_total += 1;
        state.slow_start.note_taken();
        let taken = (state.taken_total - begun.taken_total) as f64;
        let carried = taken * state.unloaded.div_duration_f64(elapsed).min(1.0);
        state.note_carried(carried);
        state.note_order(begun, elapsed);
    }

    /// Notes that a request has failed, which has carried nothing.
    pub(super) fn note_failed(&self) {
        lock(&self.state).note_failure();
    }

    /// Notes that the endpoint has answered 429, with this `Retry-After`.
    pub(super) fn note_too_many(&self, begun: &Begun, after: Option<Duration>) {
        let state = &mut *lock(&self.state);
        state.note_failure();
        state.slow_start.note_refusal(begun.at, after);
        let refusal = Refusal {
            began: begun.at,
            had_extra: begun.extra_ended < state.extra_total,
            running: state.running(),
            taken_total: state.taken_total,
            round_trip: state.round_trip,
        };
        state.rate_limit.note_refusal(&refusal);
    }

    fn place(self: &Arc<Self>, count: fn(&mut State) -> &mut usize) -> Place {
        *count(&mut lock(&self.state)) += 1;
        let limit = self.clone();
        Place { limit, count }
    }
}

impl State {
    fn running(&self) -> usize {
        self.busy_lanes + self.extra
    }

    /// Returns true if a lane with this lag may add a request within the limit. A lane replaces its answered requests at once,
    /// and would starve the others. So at an endpoint that queues, it stops at half of the limit while a lane with older
    /// records waits. That half keeps the endpoint busy.
    fn has_room(&mut self, limit: usize, lag: Duration) -> bool {
        let (oldest, until) = self.waiting;
        let is_one_older = self.taken_total < until && oldest > lag;
        if self.running() >= limit {
            if !is_one_older {
                self.waiting = (lag, self.taken_total + limit as u64);
            }
            return false;
        }
        let is_crowded = self.busy_lanes > 1 && self.round_trip > self.unloaded.mul_f64(MARGIN);
        let gives_way = is_crowded && is_one_older && oldest > lag + self.round_trip;
        !gives_way || 2 * self.running() <= limit
    }

    /// Returns the requests that arrive in this time.
    fn arriving(&self, time: Duration) -> f64 {
        self.arrivals.per_second(1000) * time.as_secs_f64()
    }

    /// Returns true if the lanes need extra requests to keep up, and have too few for that.
    fn falls_behind(&self, lag: Duration) -> bool {
        // Over a shorter time, the first scrape would look like a steady stream.
        let arriving = self.arrivals.per_second(WINDOW_MS) * self.round_trip.as_secs_f64();
        (arriving > self.busy_lanes as f64 || lag > BACKLOG_AGE)
            && (self.running() as f64)
                < (HEADROOM_AFTER_429 + lag.div_duration_f64(CATCH_UP)) * arriving
    }

    /// Returns true if the answers have become slower, and the tenant hardly keeps up. Either the endpoint is crowded, or
    /// it is further away now. A request without extra ones beside it tells which.
    fn is_unloaded_in_doubt(&self) -> bool {
        self.taken_total >= self.confirmed_until
            && self.round_trip > self.unloaded.mul_f64(MARGIN)
            && self.carried < MARGIN * self.arriving(self.unloaded)
    }

    /// Returns the number of requests that the endpoint is known to take side by side. A queue makes all answers slower,
    /// and a request cannot overtake those that wait in it. If the answers only vary, their average says little, but their order does.
    fn taken_without_queue(&self) -> f64 {
        let is_as_fast = self.round_trip <= self.shortest.mul_f64(GROWTH);
        let carried = if is_as_fast { self.carried } else { 0.0 };
        carried.max(self.overtaken)
    }

    /// Notes how many earlier requests a taken one has overtaken. A late answer counts for less, because a crowded endpoint
    /// answers in any order too.
    fn note_order(&mut self, begun: &Begun, elapsed: Duration) {
        self.overtaken *= 1.0 - 1.0 / OVERTAKING_KEPT;
        if self.taken_total >= self.taken_at_failure + TAKEN_IN_A_ROW {
            let begun_later = self.begun_total - begun.begun_total;
            let overtaken = self.under_way as f64 - begun_later as f64;
            let weight = (GROWTH * self.unloaded.div_duration_f64(elapsed)).min(1.0);
            self.overtaken = self.overtaken.max(overtaken * weight).max(1.0);
        }
    }

    fn note_failure(&mut self) {
        self.note_carried(0.0);
        self.overtaken *= 0.75;
        self.taken_at_failure = self.taken_total;
    }

    fn note_carried(&mut self, requests: f64) {
        self.carried = (3.0 * self.carried + requests) / 4.0;
    }
}

impl Arrivals {
    fn add(&mut self, stamp_ms: u64, requests: f64) {
        self.newest_ms = self.newest_ms.max(stamp_ms);
        let began_ms = self.began_ms.get_or_insert(stamp_ms);
        let windows = (self.newest_ms - *began_ms) / WINDOW_MS;
        if windows > 0 {
            *began_ms += windows * WINDOW_MS;
            let last = std::mem::take(&mut self.requests);
            self.before = Some(if windows == 1 { last } else { 0.0 });
        }
        self.requests += requests;
    }

    /// Returns the rate over at least `min_ms`.
    fn per_second(&self, min_ms: u64) -> f64 {
        let current_ms = self.newest_ms - self.began_ms.unwrap_or(0);
        let time_ms = current_ms + self.before.map_or(0, |_| WINDOW_MS);
        (self.requests + self.before.unwrap_or(0.0)) * 1000.0 / time_ms.max(min_ms) as f64
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        *(self.count)(&mut lock(&self.limit.state)) -= 1;
    }
}

#[cfg(test)]
#[path = "../../tests/unit/request_limit.rs"]
mod tests;
