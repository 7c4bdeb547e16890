//! Tests of the retry limit: an item that always fails is given up, and an outage drops nothing.

use alloy_testing::Random;

use super::store::{Store, page};
use super::*;

/// One lane whose requests do not wait.
async fn start(limit: RetryLimit) -> (World, Store, Outbox) {
    start_with(Policy::default().with_limit(limit)).await
}

async fn start_with(policy: Policy) -> (World, Store, Outbox) {
    let mut world = World::new().await;
    world.policy = policy;
    world.options.batching.deadline = Duration::ZERO;
    let store = Store::of(&mut world).await;
    let outbox = world.open().await;
    (world, store, outbox)
}

#[tokio::test]
async fn bad_items_are_given_up_wherever_they_are() {
    let limits = [
        (RetryLimit::Unset, 500),
        (RetryLimit::Unset, 503),
        (RetryLimit::Unset, 429),
        (RetryLimit::Retries(2), 502),
        (RetryLimit::Elapsed(Duration::ZERO), 403),
    ];
    for (limit, status) in limits {
        for bad in [0..1, 4..5, 9..10, 7..13] {
            let (_world, store, outbox) = start(limit).await;
            let is_bad = bad.clone();
            store.refuse(move |sample| {
                is_bad
                    .contains(&(5 * sample.time + sample.index as i64))
                    .then_some((status, ""))
            });
            let pieces: Vec<Piece> = (0..24).map(|time| page(7, time, &["a"], 5)).collect();
            outbox.accept(&pieces).await.unwrap();
            let sending = send(&outbox);
            bounded(outbox.flush(PATIENCE)).await;
            sending.stop().await;
            let (metrics, lost) = (outbox.figures(), (bad.end - bad.start) as u64);
            let counts = (
                store.stored().len() as u64,
                count(&metrics.sent_items),
                count(&metrics.rejected_items),
            );
            assert_eq!(counts, (120 - lost, 120 - lost, lost), "{limit:?} {bad:?}");
            assert_eq!(outbox.log().lag_records, 0);
        }
    }
}

#[tokio::test]
async fn an_outage_drops_nothing_whatever_the_limit_says() {
    for status in [500, 503, 401, 429] {
        let (_world, store, outbox) = start(RetryLimit::Retries(1)).await;
        // The endpoint answers an empty request with success.
        store.refuse(move |_| Some((status, "")));
        accept(&outbox, 0..25).await;
        let sending = send(&outbox);
        store.gets(30).await;
        store.refuse(|_| None);
        bounded(outbox.flush(PATIENCE)).await;
        sending.stop().await;
        assert_eq!(
            (
                store.stored().len(),
                count(&outbox.figures().rejected_items)
            ),
            (25, 0),
            "{status}"
        );
    }
}

#[tokio::test]
async fn an_item_stays_if_the_answer_is_not_about_it_or_there_is_no_limit() {
    let shard = "at least 2 live replicas required";
    let cases = [
        (RetryLimit::Never, 500, ""),
        (RetryLimit::Retries(1), 500, shard),
    ];
    for (limit, status, text) in cases {
        let (_world, store, outbox) = start(limit).await;
        store.refuse(move |sample| (sample.time == 0).then_some((status, text)));
        accept(&outbox, 0..5).await;
        let sending = send(&outbox);
        store.gets(30).await;
        assert_eq!(
            (
                store.stored().len(),
                count(&outbox.figures().rejected_items)
            ),
            (0, 0),
            "{limit:?} {status}"
        );
        sending.crash().await;
    }
}

/// With a fixed number of tries before each probe, the probes could get all requests that the limit lets pass.
#[tokio::test]
async fn a_rate_limit_with_any_period_drops_nothing() {
    for period in 2..16 {
        let (_world, store, outbox) = start(RetryLimit::Unset).await;
        store.take_every(period);
        let pieces: Vec<Piece> = (0..2).map(|time| page(7, time, &["a"], 8)).collect();
        outbox.accept(&pieces).await.unwrap();
        let sending = send(&outbox);
        bounded(outbox.flush(PATIENCE)).await;
        sending.stop().await;
        assert_eq!(store.stored().len(), 16, "{period}");
    }
}

/// A bad item sometimes gets the status of the rate limit. That must not make this status a sign of bad items.
#[tokio::test]
async fn a_rate_limit_drops_no_good_item_after_a_run_of_bad_ones() {
    for seed in 0..8 {
        let (_world, store, outbox) = start_with(Policy::default().with_series()).await;
        let mut random = Random::new(seed);
        let mut tries_of_good_item = 0;
        store.refuse(move |sample| match (sample.metric.as_str(), sample.time) {
            ("a", ..6) => Some((random.pick(&[500, 503]), "")),
            ("a", 6) => {
                tries_of_good_item += 1;
                (tries_of_good_item <= 8).then_some((503, ""))
            }
            _ => None,
        });
        let mut pieces: Vec<Piece> = (0..9).map(|time| page(7, time, &["a"], 1)).collect();
        pieces.extend((0..40).map(|time| page(7, time, &["b"], 1)));
        outbox.accept(&pieces).await.unwrap();
        let sending = send(&outbox);
        bounded(outbox.flush(PATIENCE)).await;
        sending.stop().await;
        assert_eq!(store.stored().len(), 3 + 40, "seed {seed}");
    }
}

/// The endpoint takes one of 8 probes. So 59 failures of an item do not show that it is bad.
#[tokio::test]
async fn an_item_gets_more_tries_if_many_probes_fail_too() {
    let (_world, store, outbox) = start(RetryLimit::Unset).await;
    let (mut tries, mut probes) = (0, 0);
    store.refuse(move |sample| {
        let is_taken = if sample.index == 0 {
            tries += 1;
            tries >= 60
        } else {
            probes += 1;
            tries >= 60 || probes % 8 == 0
        };
        (!is_taken).then_some((503, ""))
    });
    outbox.accept(&[page(7, 0, &["a"], 5)]).await.unwrap();
    let sending = send(&outbox);
    bounded(outbox.flush(PATIENCE)).await;
    sending.stop().await;
    assert_eq!(store.stored().len(), 5);
}

/// The item that was sent ahead is repeated after a crash, because its record was not acknowledged.
#[tokio::test]
async fn a_crash_after_an_item_was_sent_ahead_loses_nothing() {
    let (world, store, outbox) = start(RetryLimit::Retries(1)).await;
    let mut has_taken = false;
    store.refuse(move |sample| match (has_taken, sample.time) {
        (true, _) => Some((429, "")),
        (false, 0) => Some((500, "")),
        (false, _) => {
            has_taken = true;
            None
        }
    });
    accept(&outbox, 0..3).await;
    let sending = send(&outbox);
    store.has(1).await;
    sending.crash().await;
    drop(outbox);
    assert_eq!(world.open().await.log().lag_records, 3);
}
