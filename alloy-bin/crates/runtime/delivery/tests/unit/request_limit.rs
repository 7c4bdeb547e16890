//! Tests of the number of requests in virtual time. Each sender is one lane, which follows `side_by_side.rs`.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use alloy_testing::Random;
use tokio::task::JoinSet;

use super::*;

const FAR: Duration = Duration::from_millis(150);
const REQUESTS_MAX: usize = 50;
const RUN: Duration = Duration::from_secs(300);

/// Returns the time for a request that comes at this time of the run, and true if it is taken.
type Answer = Box<dyn FnMut(Duration) -> (Duration, bool) + Send>;

struct Store {
    began: Instant,
    answer: Mutex<Answer>,
    running: AtomicUsize,
    most: AtomicUsize,
    failed: AtomicUsize,
    taken: AtomicUsize,
    status: Status,
    /// The number of requests that arrive together.
    burst: usize,
    /// The highest age of a request that was taken in the second half of the run.
    latest: Mutex<Duration>,
    /// The time in which the first burst was taken.
    first_burst: Mutex<Duration>,
}

/// The answer to a request that is not taken.
#[derive(Clone, Copy, PartialEq)]
enum Status {
    Unavailable,
    TooManyRequests,
    /// The answer is 429 with a `Retry-After` of 2 s.
    RetryAfter,
}

#[derive(Debug)]
struct Outcome {
    /// The age of the oldest record at the end, in seconds.
    lag_s: u64,
    latest: Duration,
    first_burst: Duration,
    most_at_a_time: usize,
    failed: usize,
    taken: usize,
}

/// Runs senders that each get `rate` requests a second, and begin with a backlog of `backlog_s`.
async fn run(
    senders: usize,
    rate: f64,
    backlog_s: u64,
    answer: impl FnMut(Duration) -> (Duration, bool) + Send + 'static,
) -> Outcome {
    run_with(Status::Unavailable, senders, rate, backlog_s, answer).await
}

async fn run_with(
    status: Status,
    senders: usize,
    rate: f64,
    backlog_s: u64,
    answer: impl FnMut(Duration) -> (Duration, bool) + Send + 'static,
) -> Outcome {
    run_in_bursts(status, senders, (rate, 1), backlog_s, answer).await
}

async fn run_in_bursts(
    status: Status,
    senders: usize,
    (rate, burst): (f64, usize),
    backlog_s: u64,
    answer: impl FnMut(Duration) -> (Duration, bool) + Send + 'static,
) -> Outcome {
    let store = Arc::new(Store {
        began: Instant::now(),
        answer: Mutex::new(Box::new(answer)),
        running: 0.into(),
        most: 0.into(),
        failed: 0.into(),
        taken: 0.into(),
        status,
        burst,
        latest: Mutex::default(),
        first_burst: Mutex::default(),
    });
    let backlog = Duration::from_secs(backlog_s);
    let lanes = JoinSet::from_iter((0..senders).map(|_| lane(store.clone(), rate, backlog)));
    Outcome {
        lag_s: lanes.join_all().await.into_iter().max().unwrap().as_secs(),
        latest: *lock(&store.latest),
        first_burst: *lock(&store.first_burst),
        most_at_a_time: store.most.load(Relaxed),
        failed: store.failed.load(Relaxed),
        taken: store.taken.load(Relaxed),
    }
}

async fn lane(store: Arc<Store>, rate: f64, backlog: Duration) -> Duration {
    let limit = RequestLimit::new(Duration::from_secs(10));
    let _busy = limit.busy_lane();
    let stamp =
        |number: usize| Duration::from_secs_f64((number - number % store.burst) as f64 / rate);
    let lag = |number| (backlog + store.began.elapsed()).saturating_sub(stamp(number));
    let (mut read, mut taken, mut is_well) = (0, 0, true);
    let mut was_taken = true;
    let (mut tasks, mut extra) = (JoinSet::new(), Vec::new());
    while store.began.elapsed() < RUN {
        while !lag(read).is_zero() {
            limit.note_record(stamp(read).as_millis() as u64, 1.0);
            read += 1;
        }
        if tasks.is_empty() && taken < read {
            tasks.spawn(request(store.clone(), limit.clone()));
        }
        while is_well
            && taken + tasks.len() < read
            && tasks.len() < REQUESTS_MAX
            && limit.allows_extra(lag(taken))
        {
            extra.push(limit.extra());
            tasks.spawn(request(store.clone(), limit.clone()));
        }
        let Some(is_taken) = tasks.join_next().await.map(Result::unwrap) else {
            tokio::time::sleep(FAR).await;
            continue;
        };
        let is_chance = std::mem::replace(&mut was_taken, is_taken) && !is_taken;
        if is_chance && store.status == Status::Unavailable && is_well && !extra.is_empty() {
            tasks.spawn(request(store.clone(), limit.clone()));
            continue;
        }
        let was_alone = extra.pop().is_none();
        if store.began.elapsed() > RUN / 2 {
            let mut latest = lock(&store.latest);
            *latest = lag(taken).max(*latest);
        }
        if taken < store.burst {
            *lock(&store.first_burst) = store.began.elapsed();
        }
        taken += usize::from(is_taken);
        is_well = is_taken && (is_well || was_alone);
    }
    lag(taken)
}

async fn request(store: Arc<Store>, limit: Arc<RequestLimit>) -> bool {
    let begun = limit.begin();
    let (time, is_taken) = lock(&store.answer)(store.began.elapsed());
    let running = store.running.fetch_add(1, Relaxed) + 1;
    store.most.fetch_max(running, Relaxed);
    tokio::time::sleep(time).await;
    store.running.fetch_sub(1, Relaxed);
    if is_taken {
        store.taken.fetch_add(1, Relaxed);
        limit.note_taken(&begun, 1.0);
    } else {
        store.failed.fetch_add(1, Relaxed);
        match store.status {
            Status::Unavailable => limit.note_failed(),
            Status::TooManyRequests => limit.note_too_many(&begun, None),
            Status::RetryAfter => limit.note_too_many(&begun, Some(Duration::from_secs(2))),
        }
    }
    is_taken
}

/// Returns a store that works on one request after the other.
fn serial(per_second: u32) -> impl FnMut(Duration) -> (Duration, bool) {
    let mut free = Duration::ZERO;
    move |now| {
        free = free.max(now) + Duration::from_secs(1) / per_second;
        (free - now + Duration::from_millis(30), true)
    }
}

/// Returns a store that is 300 ms away, and has a token bucket.
fn limited(per_second: f64, burst: f64) -> impl FnMut(Duration) -> (Duration, bool) {
    let (mut tokens, mut filled) = (burst, Duration::ZERO);
    move |now| {
        let elapsed = now - std::mem::replace(&mut filled, now);
        tokens = burst.min(tokens + per_second * elapsed.as_secs_f64());
        let is_taken = tokens >= 1.0;
        tokens -= f64::from(is_taken);
        (2 * FAR, is_taken)
    }
}

#[tokio::test(start_paused = true)]
async fn a_rate_limit_refuses_few_requests_and_is_used() {
    for (per_second, burst) in [(6.0, 6.0), (6.0, 120.0), (20.0, 20.0), (100.0, 100.0)] {
        let store = limited(per_second, burst);
        let outcome = run_with(Status::TooManyRequests, 1, 2.5 * per_second, 0, store).await;
        let is_used = outcome.taken as f64 > 0.6 * per_second * RUN.as_secs_f64();
        assert!(
            is_used && 50 * outcome.failed < outcome.taken,
            "{per_second}, {burst}: {outcome:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_429_ends_extra_requests_for_a_minute_unless_the_tenant_needs_them() {
    // One request at a time carries 3.3 a second.
    for (rate, burst, backlog_s, needs_extra) in [
        (2.0, 30, 0, false),
        (4.0, 40, 0, true),
        (2.0, 30, 3600, true),
    ] {
        let starts = Arc::new(Mutex::new(Vec::new()));
        let (noted, mut refused) = (starts.clone(), false);
        let store = move |now: Duration| {
            lock(&noted).push(now);
            let is_taken = now < RUN / 5 || std::mem::replace(&mut refused, true);
            (2 * FAR, is_taken)
        };
        run_in_bursts(Status::TooManyRequests, 1, (rate, burst), backlog_s, store).await;
        let overlaps = |seconds: std::ops::Range<u64>| {
            let is_close = |two: &[Duration]| two[1] - two[0] < 2 * FAR;
            let starts = lock(&starts);
            let mut close = starts.windows(2).filter(|two| is_close(two));
            close.any(|two| seconds.contains(&two[0].as_secs()))
        };
        let seen = [10..60, 65..120, 135..200].map(overlaps);
        assert_eq!(seen, [true, needs_extra, true], "{rate}, {backlog_s}");
    }
}

#[tokio::test(start_paused = true)]
async fn frequent_waits_end_extra_requests_but_rare_ones_do_not() {
    for (gap_s, keeps_up) in [(6, false), (30, true)] {
        let mut next = Duration::ZERO;
        let store = move |now| {
            let is_taken = now < next;
            next = if is_taken {
                next
            } else {
                now + Duration::from_secs(gap_s)
            };
            (2 * FAR, is_taken)
        };
        let outcome = run_with(Status::RetryAfter, 1, 8.0, 0, store).await;
        let one_by_one = RUN.div_duration_f64(2 * FAR) as usize;
        let seen = (outcome.lag_s < 10, outcome.taken > one_by_one + 50);
        assert_eq!(seen, (keeps_up, keeps_up), "{gap_s}: {outcome:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_scrape_does_not_run_far_past_an_unknown_rate_limit() {
    let mut limit = limited(10.0, 10.0);
    let store = move |now| (2 * FAR, limit(now).1 || now > RUN / 20);
    let outcome = run_in_bursts(Status::TooManyRequests, 1, (2.0, 40), 0, store).await;
    assert!((1..=5).contains(&outcome.failed), "{outcome:?}");
}

#[tokio::test(start_paused = true)]
async fn a_far_store_that_is_nearly_full_takes_each_scrape_before_the_next() {
    let mut queue = serial(20);
    let store = move |now| (queue(now).0 + 2 * FAR, true);
    let outcome = run_in_bursts(Status::Unavailable, 1, (16.0, 80), 0, store).await;
    assert!(outcome.latest < Duration::from_secs(6), "{outcome:?}");
    // The opposite is a crowded store that has room later, but is further away.
    let mut queue = serial(20);
    let store = move |now| match now < RUN / 3 {
        true => (queue(now).0 + 2 * FAR, true),
        false => (10 * FAR, true),
    };
    let moved = run_in_bursts(Status::Unavailable, 1, (16.0, 80), 0, store).await;
    assert!(moved.lag_s < 6, "{moved:?}");
}

#[tokio::test(start_paused = true)]
async fn a_sender_that_fits_into_a_rate_limit_catches_up() {
    for per_second in [20.0, 100.0] {
        let store = limited(per_second, per_second);
        let outcome = run_with(Status::TooManyRequests, 1, 0.7 * per_second, 30, store).await;
        assert!(outcome.lag_s < 3, "{per_second}: {outcome:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_sender_catches_up_when_a_rate_limit_has_ended() {
    for per_second in [6.0, 20.0] {
        let mut limit = limited(per_second, per_second);
        let store = move |now| (2 * FAR, limit(now).1 || now > RUN / 2);
        let outcome = run_with(Status::TooManyRequests, 1, 2.5 * per_second, 0, store).await;
        assert!(outcome.lag_s < 3, "{per_second}: {outcome:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_429_now_and_then_is_no_rate_limit() {
    for (percent, rate) in [(1, 16.0), (1, 40.0), (2, 16.0), (2, 40.0)] {
        let mut random = Random::new(1);
        let store = move |_| (2 * FAR, random.below(100) >= percent);
        let outcome = run_with(Status::TooManyRequests, 1, rate, 0, store).await;
        assert!(outcome.lag_s < 10, "{percent} % of {rate}: {outcome:?}");
    }
    for ms in [300, 3000] {
        let store = move |now: Duration| (2 * FAR, (now.as_millis() + 15_000) % 30_000 > ms);
        let outcome = run_with(Status::TooManyRequests, 1, 16.0, 0, store).await;
        assert!(outcome.lag_s < 3, "{ms} ms in 30 s: {outcome:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_far_store_is_not_behind_with_a_few_failures() {
    for percent in [0, 5, 10] {
        let mut random = Random::new(1);
        let outcome = run(1, 40.0, 0, move |_| (FAR, random.below(100) >= percent)).await;
        assert!(outcome.lag_s < 3, "{percent} %: {outcome:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_far_store_is_not_behind_if_its_answers_vary_or_become_slower() {
    let mut random = Random::new(1);
    let even = run(1, 40.0, 0, move |_| (random.millis(10..290), true)).await;
    assert!(even.lag_s < 5, "{even:?}");
    let mut random = Random::new(2);
    let rarely_slow = move |_| (FAR * if random.below(20) == 0 { 10 } else { 1 }, true);
    let rarely_slow = run(1, 20.0, 0, rarely_slow).await;
    assert!(rarely_slow.lag_s < 15, "{rarely_slow:?}");
    let mut random = Random::new(3);
    let failing = move |_| (random.millis(10..290), random.below(20) > 0);
    let failing = run(1, 40.0, 0, failing).await;
    assert!(failing.lag_s < 10, "{failing:?}");
    for factor in [1.2, 1.3, 1.4, 1.9, 2.2, 2.6, 6.0] {
        let time = move |now| FAR.mul_f64(if now < RUN / 3 { 1.0 } else { factor });
        let slower = run(1, 30.0, 0, move |now| (time(now), true)).await;
        assert!(slower.lag_s < 5, "{factor}: {slower:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_backlog_is_caught_up_at_a_far_store() {
    for (rate, backlog_s) in [(40.0, 1200), (4.0, 7200)] {
        let outcome = run(1, rate, backlog_s, |_| (FAR, true)).await;
        assert!(outcome.lag_s < 3, "{rate}: {outcome:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn requests_that_gain_nothing_are_not_added() {
    for (senders, rate, per_second) in [(1, 3.0, 5), (1, 10.0, 5), (8, 3.0, 50), (8, 3.0, 100)] {
        let outcome = run(senders, rate, 70, serial(per_second)).await;
        assert!(
            outcome.most_at_a_time <= 4 * senders,
            "{senders} at {per_second}: {outcome:?}"
        );
    }
    // Senders that hardly keep up cannot tell each other's load from distance.
    let outcome = run(8, 3.0, 70, serial(30)).await;
    assert!(
        outcome.most_at_a_time <= 8 * REQUESTS_MAX / 3,
        "{outcome:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_burst_is_sent_at_once_to_a_far_store_but_crowds_no_slow_one() {
    let far = run_in_bursts(Status::Unavailable, 1, (10.0, 150), 0, |_| (FAR, true)).await;
    assert!(far.latest < Duration::from_millis(1500), "{far:?}");
    let slow = run_in_bursts(Status::Unavailable, 1, (10.0, 150), 0, serial(20)).await;
    assert!(slow.most_at_a_time <= 4, "{slow:?}");
    let shared = run_in_bursts(Status::Unavailable, 8, (3.0, 30), 0, serial(50)).await;
    assert!(shared.most_at_a_time <= 4 * 8, "{shared:?}");
    let store = limited(20.0, 20.0);
    let limited = run_in_bursts(Status::TooManyRequests, 1, (10.0, 150), 0, store).await;
    assert!(10 * limited.failed < limited.taken, "{limited:?}");
}

#[tokio::test(start_paused = true)]
async fn a_burst_is_sent_at_once_if_answers_vary_but_not_if_they_also_queue() {
    let times: [fn(&mut Random) -> Duration; 3] = [
        |random| random.millis(50..250),
        |random| random.millis(10..290),
        |random| Duration::from_millis(40 + 220 * random.below(2)),
    ];
    for seed in 0..6 {
        for time in times {
            let mut random = Random::new(seed);
            let store = move |_| (time(&mut random), true);
            let far = run_in_bursts(Status::Unavailable, 1, (10.0, 150), 0, store).await;
            assert!(far.latest < Duration::from_millis(1500), "{seed}: {far:?}");
        }
        let mut random = Random::new(seed);
        let store = move |_| (random.millis(150..900), true);
        let far = run_in_bursts(Status::Unavailable, 1, (4.0, 40), 0, store).await;
        assert!(far.latest < Duration::from_millis(1500), "{seed}: {far:?}");
        // The store begins to queue, and at the end refuses what would wait for long.
        let (mut queue, mut random) = (serial(20), Random::new(seed));
        let store = move |now| match now < RUN / 3 {
            true => (random.millis(10..290), true),
            false => {
                let (time, _) = queue(now);
                (time, now < RUN * 2 / 3 || time < 4 * FAR)
            }
        };
        let changed = run_in_bursts(Status::Unavailable, 1, (10.0, 150), 0, store).await;
        assert_eq!(changed.failed, 0, "{seed}: {changed:?}");
        let (mut queue, mut random) = (serial(20), Random::new(seed));
        let store = move |now| (queue(now).0 + random.millis(0..100), true);
        let slow = run_in_bursts(Status::Unavailable, 1, (10.0, 150), 0, store).await;
        assert!(slow.most_at_a_time <= 10, "{seed}: {slow:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_first_answer_that_is_fast_by_chance_does_not_slow_the_first_burst() {
    // One by one, the burst would take 21 s.
    for seed in 0..6 {
        let mut random = Random::new(seed);
        let store = move |now| {
            (
                if now < 2 * FAR {
                    FAR
                } else {
                    random.millis(150..900)
                },
                true,
            )
        };
        let far = run_in_bursts(Status::Unavailable, 1, (4.0, 40), 0, store).await;
        assert!(far.first_burst < Duration::from_secs(9), "{seed}: {far:?}");
    }
    // The opposite is a crowded store whose answers lose their order.
    let (mut queue, mut random) = (serial(20), Random::new(1));
    let store = move |now| (queue(now).0 * (50 + random.below(100) as u32) / 100, true);
    let crowded = run_in_bursts(Status::Unavailable, 1, (10.0, 150), 0, store).await;
    assert!(crowded.most_at_a_time <= REQUESTS_MAX / 3, "{crowded:?}");
}

#[tokio::test(start_paused = true)]
async fn a_store_that_is_down_or_limits_the_rate_gets_one_request_at_a_time() {
    let one_by_one = RUN.div_duration_f64(FAR) as usize + 1;
    let down = run(1, 40.0, 70, |now| (FAR, now < RUN / 2)).await;
    assert!(down.failed <= one_by_one / 2 + REQUESTS_MAX, "{down:?}");
    let mut next = Duration::ZERO;
    let limited = run(1, 40.0, 70, move |now| {
        let is_taken = now >= next;
        next += Duration::from_millis(if is_taken { 400 } else { 0 });
        (FAR, is_taken)
    });
    assert_eq!(limited.await.most_at_a_time, 1);
}

#[tokio::test(start_paused = true)]
async fn no_request_is_added_to_answers_that_are_nearly_too_late() {
    for (seconds, has_extra) in [(9, true), (10, false)] {
        let outcome = run(1, 1.0, 70, move |_| (Duration::from_secs(seconds), true)).await;
        assert_eq!(outcome.most_at_a_time > 1, has_extra);
    }
}

#[test]
fn only_at_an_endpoint_that_queues_does_a_lane_leave_room_to_older_records() {
    let seconds = Duration::from_secs;
    // The round trip, the running requests, the requests that were taken meanwhile, and the lag of the second lane.
    for case @ (round_trip, running, taken_total, lag_s, has_room) in [
        (2 * FAR, 9, 1, 2, false),
        (2 * FAR, 9, 1, 20, true),
        (2 * FAR, 5, 1, 2, true),
        (2 * FAR, 9, 10, 2, true),
        (FAR, 9, 1, 2, true),
    ] {
        let mut state = State {
            busy_lanes: 2,
            extra: 8,
            round_trip,
            unloaded: FAR,
            ..State::default()
        };
        assert!(!state.has_room(10, seconds(20)));
        (state.extra, state.taken_total) = (running - 2, taken_total);
        assert_eq!(state.has_room(10, seconds(lag_s)), has_room, "{case:?}");
    }
}

#[test]
fn arrivals_follow_the_stamps_of_the_last_minute() {
    let mut arrivals = Arrivals::default();
    (0..=1000).for_each(|tenth| arrivals.add(5000 + 100 * tenth, 0.5));
    assert_eq!(arrivals.per_second(1000).round(), 5.0);
    arrivals.add(0, 0.5);
    assert_eq!(arrivals.per_second(1000).round(), 5.0);
    arrivals.add(500_000, 0.5);
    assert!(arrivals.per_second(1000) < 0.1);
}
