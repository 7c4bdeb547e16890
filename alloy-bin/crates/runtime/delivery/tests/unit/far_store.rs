//! Tests of a backlog for a store that is far away: a lane sends several requests at a time, and no sample overtakes another.

use alloy_formats::telemetry::shared_lane;
use alloy_testing::Random;

use super::store::{Store, page};
use super::*;

const REQUESTS_MAX: usize = 12;
const ROUND_TRIP: Duration = Duration::from_millis(30);

/// One lane whose requests have four samples, and a store that refuses late ones.
async fn start() -> (World, Store) {
    let mut world = World::new().await;
    world.options.policy = Policy::default()
        .with_series()
        .with_requests_max(REQUESTS_MAX);
    world.options.batching.deadline = Duration::ZERO;
    world.options.batching.max_items = 4;
    let store = Store::of(&mut world).await;
    store.check_order();
    store.delay(|_| ROUND_TRIP);
    (world, store)
}

/// Returns the records of one scrape. Each has the two series of one of these metrics.
fn scrape(lane: u64, time: i64, metrics: impl Iterator<Item = u64>) -> Vec<Piece> {
    let record = |metric| page(lane, time, &[&format!("m{metric}")], 2);
    metrics.map(record).collect()
}

/// Makes the accepted records so old that they count as waiting for the limit.
fn age(outbox: &Outbox) {
    outbox.endpoint_log.set_stamp_lead(60_000);
}

async fn deliver(outbox: &Outbox) {
    age(outbox);
    let sending = send(outbox);
    bounded(outbox.endpoint_log.delivered()).await;
    sending.stop().await;
}

#[tokio::test]
async fn one_large_target_and_many_small_ones_use_all_requests_and_no_more() {
    for (targets, records) in [(1, 300), (100, 3)] {
        let (mut world, store) = start().await;
        world.options.batching.lanes = 2;
        let outbox = world.open().await;
        for time in 0..3 {
            for target in 0..targets {
                let pieces = scrape(target, time, 0..records);
                outbox.accept(&pieces).await.unwrap();
            }
        }
        deliver(&outbox).await;
        store.assert_order();
        assert_eq!((store.stored().len(), store.failures()), (1800, 0));
        assert_eq!(store.most_at_a_time(), REQUESTS_MAX, "{targets} targets");
        assert_eq!(outbox.extra_requests().0, 0);
    }
}

#[tokio::test]
async fn each_series_keeps_its_order_across_failures_and_restarts() {
    for seed in 1..=3 {
        let mut random = Random::new(seed);
        let (world, store) = start().await;
        let mut chance = Random::new(seed + 100);
        store.delay(move |_| chance.millis(1..60));
        let mut chance = Random::new(seed + 200);
        store.fail(move |_| chance.below(60) == 0);
        let (mut outbox, mut samples) = (world.open().await, 0);
        // With the first seed, the allowed requests would carry three scrapes.
        for time in 0..150 / seed as i64 {
            for (lane, records) in [(shared_lane(1), 5 * seed), (2, 2 * seed), (3, 1)] {
                // The series come and go, and change their places.
                let first = random.below(records);
                let metrics = (0..records).map(|metric| (first + metric) % records);
                let pieces = scrape(lane, time, metrics.filter(|_| random.below(8) > 0));
                samples += 2 * pieces.len();
                outbox.accept(&pieces).await.unwrap();
            }
        }
        for _ in 0..3 {
            age(&outbox);
            let sending = send(&outbox);
            store.has(store.stored().len() + samples / 6).await;
            sending.crash().await;
            drop(outbox);
            store.is_idle().await;
            outbox = world.open().await;
        }
        deliver(&outbox).await;
        store.assert_order();
        assert_eq!(store.stored().len(), samples, "seed {seed}");
        assert!(store.most_at_a_time() > 3, "seed {seed}");
    }
}

#[tokio::test]
async fn only_the_records_of_a_shared_target_are_acknowledged_in_their_order() {
    for (lane, left) in [(shared_lane(1), 100), (1, 2)] {
        let mut attempts = 0;
        while !passes_a_hanging_request(lane, left).await {
            attempts += 1;
            assert!(attempts < 20, "the machine is too slow for extra requests");
        }
    }
}

/// Sends 200 records, of which two hang, and waits until `left` are not acknowledged. Returns false if the sender has gone back to
/// one request at a time, as it does when it lacks CPU.
async fn passes_a_hanging_request(lane: u64, left: u64) -> bool {
    let (mut world, store) = start().await;
    world.options.endpoint.timeout = LONG;
    store.delay(|samples| match samples[0].metric.as_str() {
        "m100" => LONG,
        _ => ROUND_TRIP,
    });
    let outbox = world.open().await;
    outbox.accept(&scrape(lane, 0, 0..200)).await.unwrap();
    age(&outbox);
    let sending = send(&outbox);
    let has_passed = eventually("only the hanging request is left", async || {
        let sent = count(&outbox.figures().sent_items);
        (sent >= 200 && outbox.extra_requests().0 == 0).then_some(sent == 396)
    })
    .await;
    if has_passed {
        eventually("the rest is acknowledged", async || {
            (outbox.log().lag_records == left).then_some(())
        })
        .await;
    }
    sending.crash().await;
    has_passed
}

#[tokio::test]
async fn a_store_that_refuses_every_second_request_with_429_gets_one_at_a_time() {
    let (world, store) = start().await;
    let mut requests = 0;
    store.fail_with(429, move |_| {
        requests += 1;
        requests % 2 == 1
    });
    let outbox = world.open().await;
    outbox.accept(&scrape(1, 0, 0..60)).await.unwrap();
    deliver(&outbox).await;
    assert_eq!((store.stored().len(), store.most_at_a_time()), (120, 1));
}

/// Delivers five scrapes of 60 requests, and returns the most requests at a time during the last two.
async fn most_at_the_end(outbox: &Outbox, store: &Store) -> usize {
    for time in 0..5 {
        outbox.accept(&scrape(1, time, 0..120)).await.unwrap();
    }
    age(outbox);
    let sending = send(outbox);
    store.has(3 * 240).await;
    store.forget_most_at_a_time();
    store.has(5 * 239).await;
    sending.crash().await;
    store.assert_order();
    store.most_at_a_time()
}

#[tokio::test]
async fn a_few_failures_do_not_end_the_parallel_requests() {
    // With one 429 in 40 requests, the limit rises too slowly for this short run. `random_stores.rs` tests such rates.
    for (status, period) in [(503, 20), (429, 100)] {
        let (world, store) = start().await;
        // A busy machine cannot begin all requests within a shorter round trip.
        store.delay(|_| 4 * ROUND_TRIP);
        let mut requests = 0;
        store.fail_with(status, move |_| {
            requests += 1;
            requests % period == 1
        });
        let most = most_at_the_end(&world.open().await, &store).await;
        assert!(most >= 8, "{status}: {most}");
    }
}

#[tokio::test]
async fn other_requests_pass_the_back_off_of_a_single_failure_but_not_that_of_a_rate_limit() {
    for (status, passes) in [(503, true), (429, false)] {
        let (mut world, store) = start().await;
        let retry = &mut world.options.retry;
        (retry.min_backoff, retry.max_backoff) = (LONG, LONG);
        store.refuse(move |sample| (sample.metric == "m100").then_some((status, "")));
        let outbox = world.open().await;
        outbox.accept(&scrape(1, 0, 0..200)).await.unwrap();
        age(&outbox);
        let sending = send(&outbox);
        if passes {
            store.has(396).await;
        } else {
            eventually("the lane waits", async || outbox.delay()).await;
            store.is_idle().await;
            assert!(
                store.requests() <= 51 + REQUESTS_MAX,
                "{}",
                store.requests()
            );
        }
        assert_eq!(store.failures(), 1);
        sending.crash().await;
    }
}

#[tokio::test]
async fn an_outage_amid_parallel_requests_is_retried_one_request_at_a_time() {
    let (world, store) = start().await;
    let mut requests = 0;
    store.fail(move |_| {
        requests += 1;
        requests > 50
    });
    let outbox = world.open().await;
    outbox.accept(&scrape(1, 0, 0..300)).await.unwrap();
    age(&outbox);
    let sending = send(&outbox);
    store.gets(50 + REQUESTS_MAX + 3).await;
    store.forget_most_at_a_time();
    store.gets(store.requests() + 10).await;
    assert_eq!(store.most_at_a_time(), 1);
    sending.crash().await;
}

#[tokio::test]
async fn a_refused_series_does_not_end_the_parallel_requests_of_its_target() {
    let (world, store) = start().await;
    store.refuse(|sample| {
        (sample.metric == "m9" && sample.index == 1).then_some((400, "invalid series"))
    });
    let most = most_at_the_end(&world.open().await, &store).await;
    assert!(most >= 8, "{most}");
}

#[tokio::test]
async fn the_failures_of_another_tenant_do_not_end_the_parallel_requests() {
    let (mut world, store) = start().await;
    world.options.policy = world.options.policy.with_tenants();
    store.refuse(|sample| (sample.tenant == "a").then_some((429, "")));
    let outbox = world.open().await;
    let other = Piece {
        tenant: Some("a".into()),
        ..page(2, 0, &["m"], 2)
    };
    outbox.accept(&[other]).await.unwrap();
    let most = most_at_the_end(&outbox, &store).await;
    assert!(most >= 8, "{most}");
}

#[tokio::test]
async fn a_store_that_works_on_one_request_after_the_other_is_not_crowded() {
    let (world, store) = start().await;
    let mut free = Instant::now();
    store.delay(move |_| {
        free = free.max(Instant::now()) + ROUND_TRIP;
        free - Instant::now()
    });
    let outbox = world.open().await;
    outbox.accept(&scrape(1, 0, 0..200)).await.unwrap();
    deliver(&outbox).await;
    // A busy machine lengthens the shortest round trip.
    assert!(store.most_at_a_time() <= 6, "{}", store.most_at_a_time());
}

#[tokio::test]
async fn a_refusal_among_parallel_requests_costs_only_the_bad_series() {
    let (world, store) = start().await;
    store.refuse(|sample| {
        (sample.metric == "m120" && sample.index == 1).then_some((400, "invalid series"))
    });
    let outbox = world.open().await;
    outbox.accept(&scrape(1, 0, 0..150)).await.unwrap();
    deliver(&outbox).await;
    assert!(store.most_at_a_time() > 3);
    let metrics = outbox.figures();
    let counts = [&metrics.sent_items, &metrics.rejected_items].map(count);
    assert_eq!((store.stored().len(), counts), (299, [299, 1]));
}

#[tokio::test]
async fn a_stop_in_a_backlog_waits_for_the_requests_that_are_under_way() {
    let (world, store) = start().await;
    store.delay(|_| 10 * ROUND_TRIP);
    let outbox = world.open().await;
    // This takes longer than any wait of a stop.
    for time in 0..10 {
        outbox.accept(&scrape(1, time, 0..200)).await.unwrap();
    }
    age(&outbox);
    let stop = CancellationToken::new();
    stop.cancel();
    outbox.run(stop, || Duration::from_secs(5)).await;
    store.is_idle().await;
    let acknowledged = outbox.figures().sent_items.load(Ordering::Relaxed);
    assert!(store.most_at_a_time() > 2 && acknowledged < 4000);
    assert_eq!(store.stored().len() as u64, acknowledged);
}
