//! Tests of answers that may be retried: they drop nothing, teach nothing by chance, and are followed by a back-off.

use alloy_testing::Random;

use super::store::{Sample, Store, page};
use super::*;
use crate::{SetAsideFolder, SetAsideRequest};

/// One lane whose requests do not wait. All its items are of one stream, unless the policy has series.
async fn start(policy: Policy) -> (World, Store, Outbox) {
    let mut world = World::new().await;
    world.options.policy = policy;
    world.options.batching.deadline = Duration::ZERO;
    let store = Store::of(&mut world).await;
    let outbox = world.open().await;
    (world, store, outbox)
}

fn limited(limit: RetryLimit) -> Policy {
    Policy::default().with_limit(limit)
}

/// Lanes of remote write with requests of 400 samples.
async fn start_series(prepare: impl FnOnce(&mut Options)) -> (World, Store, Outbox) {
    let mut world = World::new().await;
    world.options.policy = Policy::default().with_series();
    world.options.batching.deadline = Duration::ZERO;
    world.options.batching.max_items = 400;
    prepare(&mut world.options);
    let store = Store::of(&mut world).await;
    let outbox = world.open().await;
    (world, store, outbox)
}

/// Returns scrapes of 100 series.
fn scrapes(lane: u64, times: std::ops::Range<i64>) -> Vec<Piece> {
    let metrics = ["a", "b", "c", "scrape_duration_seconds"];
    times.map(|time| page(lane, time, &metrics, 25)).collect()
}

fn is_on_dead_shard(sample: &Sample) -> bool {
    let series = format!("{} {} {}", sample.metric, sample.index, sample.lane);
    twox_hash::XxHash64::oneshot(0, series.as_bytes()).is_multiple_of(3)
}

#[tokio::test]
async fn bad_items_are_given_up_at_a_configured_limit_wherever_they_are() {
    let limits = [
        (RetryLimit::Retries(2), 502),
        (RetryLimit::Elapsed(Duration::ZERO), 403),
    ];
    for (limit, status) in limits {
        for bad in [0..1, 4..5, 9..10, 7..13] {
            let (_world, store, outbox) = start(limited(limit)).await;
            let is_bad = bad.clone();
            store.refuse(move |sample| {
                is_bad
                    .contains(&(5 * sample.time + sample.index as i64))
                    .then_some((status, ""))
            });
            let pieces: Vec<Piece> = (0..12).map(|time| page(7, time, &["a"], 5)).collect();
            outbox.accept(&pieces).await.unwrap();
            let sending = send(&outbox);
            let lost = (bad.end - bad.start) as u64;
            wait_for_count(&outbox, |metrics| &metrics.rejected_items, lost).await;
            wait_for_count(&outbox, |metrics| &metrics.sent_items, 60 - lost).await;
            sending.stop().await;
            assert_eq!(store.stored().len() as u64, 60 - lost, "{limit:?} {bad:?}");
            assert_eq!(outbox.undelivered_records(), 0);
        }
    }
}

#[tokio::test]
async fn random_failures_at_a_low_limit_give_up_few_items() {
    let mut world = World::new().await;
    world.options.policy = limited(RetryLimit::Retries(2));
    world.options.batching.deadline = Duration::ZERO;
    world.options.batching.max_items = 16;
    world.options.retry.max_backoff = Duration::from_millis(2);
    let store = Store::of(&mut world).await;
    let mut random = Random::new(1);
    store.fail(move |_| random.below(100) < 60);
    let outbox = world.open().await;
    let pieces = Vec::from_iter((0..100).map(|time| page(7, time, &["a"], 16)));
    outbox.accept(&pieces).await.unwrap();
    let sending = send(&outbox);
    bounded(outbox.endpoint_log.delivered()).await;
    sending.stop().await;
    let lost = count(&outbox.figures().rejected_items);
    assert!(lost <= 4, "{lost} of 1600");
    assert_eq!(store.stored().len() as u64, 1600 - lost);
}

fn request(world: &World, request: SetAsideRequest) {
    let folder = SetAsideFolder::of_log(&world.options.directory);
    folder.request(request).unwrap();
}

#[tokio::test]
async fn a_command_skips_the_bad_items_of_a_single_stream_and_ends_the_back_off() {
    for (items, bad) in [(1, 0..1), (25, 0..1), (25, 3..4), (25, 24..25)] {
        let mut world = World::new().await;
        world.options.batching.deadline = Duration::ZERO;
        (
            world.options.retry.min_backoff,
            world.options.retry.max_backoff,
        ) = (LONG, LONG);
        world.options.batching.max_items = 25;
        let store = Store::of(&mut world).await;
        store.refuse(move |sample| bad.contains(&sample.time).then_some((500, "no way")));
        let outbox = world.open().await;
        accept(&outbox, 0..items).await;
        let sending = send(&outbox);
        wait_for_count(&outbox, |metrics| &metrics.retried_items, items as u64).await;
        request(&world, SetAsideRequest::Skip);
        bounded(outbox.endpoint_log.delivered()).await;
        sending.stop().await;
        assert_eq!(store.stored().len() as i64, items - 1);
        store.assert_order();
        let refused = RefusedFolder::of_log(&world.options.directory);
        let [entry] = refused.read(0).unwrap().try_into().unwrap();
        assert!(entry.why.ends_with("no way"), "{entry:?}");
    }
}

#[tokio::test]
async fn a_command_skips_a_bad_series_in_the_whole_backlog_and_not_in_later_data() {
    let (world, store, outbox) = start_series(|_| ()).await;
    store.check_order();
    store.refuse(|sample| (sample.metric == "a" && sample.index == 0).then_some((500, "")));
    outbox.accept(&scrapes(7, 0..40)).await.unwrap();
    let sending = send(&outbox);
    store.gets(10).await;
    request(&world, SetAsideRequest::Skip);
    bounded(outbox.endpoint_log.delivered()).await;
    assert_eq!(store.stored().len(), 40 * 99);
    // Stamps are in milliseconds.
    tokio::time::sleep(Duration::from_millis(2)).await;
    outbox.accept(&scrapes(7, 40..41)).await.unwrap();
    store.gets(store.requests() + 30).await;
    assert_eq!(count(&outbox.figures().rejected_items), 40);
    sending.crash().await;
}

#[tokio::test]
async fn in_an_outage_a_command_skips_nothing_unless_it_is_forced() {
    let (world, store, outbox) = start(Policy::default()).await;
    store.refuse(|_| Some((503, "")));
    accept(&outbox, 0..25).await;
    let sending = send(&outbox);
    request(&world, SetAsideRequest::Skip);
    let folder = SetAsideFolder::of_log(&world.options.directory);
    eventually("the agent has the command", async || {
        (!folder.has_request(SetAsideRequest::Skip)).then_some(())
    })
    .await;
    store.gets(store.requests() + 60).await;
    assert_eq!(count(&outbox.figures().rejected_items), 0);
    request(&world, SetAsideRequest::SkipByForce);
    wait_for_count(&outbox, |metrics| &metrics.rejected_items, 25).await;
    sending.stop().await;
}

#[tokio::test]
async fn a_forced_command_gives_up_whole_requests_after_any_answer_and_no_later_data() {
    let shard = "at least 2 live replicas required";
    for answer in [(429, ""), (401, ""), (500, shard)] {
        let mut world = World::new().await;
        world.options.batching.deadline = Duration::ZERO;
        let retry = &mut world.options.retry;
        (retry.min_backoff, retry.max_backoff) = (LONG, LONG);
        let store = Store::of(&mut world).await;
        store.refuse(move |_| Some(answer));
        let outbox = world.open().await;
        accept(&outbox, 0..100).await;
        let sending = send(&outbox);
        wait_for_count(&outbox, |metrics| &metrics.retried_items, 10).await;
        request(&world, SetAsideRequest::SkipByForce);
        bounded(outbox.endpoint_log.delivered()).await;
        assert_eq!(store.requests(), 1 + 10, "{answer:?}");
        // Stamps are in milliseconds.
        tokio::time::sleep(Duration::from_millis(2)).await;
        accept(&outbox, 100..101).await;
        eventually("it waits", async || outbox.trouble().or(outbox.delay())).await;
        assert_eq!(count(&outbox.figures().rejected_items), 100);
        sending.crash().await;
    }
}

#[tokio::test]
async fn a_forced_command_gives_up_nothing_for_a_single_failure_or_without_a_connection() {
    let (world, store, outbox) = start(Policy::default()).await;
    let mut requests = 0;
    store.fail_with(429, move |_| {
        requests += 1;
        requests % 2 == 0
    });
    store.delay(|_| Duration::from_millis(20));
    accept(&outbox, 0..100).await;
    request(&world, SetAsideRequest::SkipByForce);
    let sending = send(&outbox);
    store.has(100).await;
    assert!(
        !SetAsideFolder::of_log(&world.options.directory).has_request(SetAsideRequest::SkipByForce)
    );
    sending.stop().await;

    let world = World::new().await;
    world.receiver.down().await;
    let outbox = world.open().await;
    accept(&outbox, 0..10).await;
    request(&world, SetAsideRequest::SkipByForce);
    let sending = send(&outbox);
    eventually("it has failed often", async || {
        (count(&outbox.figures().retried_items) >= 200).then_some(())
    })
    .await;
    assert!(outbox.sender.delivery.skip().is_some());
    assert_eq!(count(&outbox.figures().rejected_items), 0);
    sending.crash().await;
}

#[tokio::test]
async fn an_outage_drops_nothing_whatever_the_limit_says() {
    for status in [500, 503, 401, 429] {
        let (_world, store, outbox) = start(limited(RetryLimit::Retries(1))).await;
        store.refuse(move |_| Some((status, "")));
        accept(&outbox, 0..25).await;
        let sending = send(&outbox);
        store.gets(30).await;
        assert_eq!(outbox.log().lag_records, 25, "nothing is set aside");
        store.refuse(|_| None);
        store.has(25).await;
        sending.stop().await;
        assert_eq!(count(&outbox.figures().rejected_items), 0, "{status}");
    }
}

#[tokio::test]
async fn an_item_stays_if_the_answer_is_not_about_it_or_there_is_no_limit() {
    let shard = "at least 2 live replicas required";
    let cases = [
        (RetryLimit::Never, 500, ""),
        (RetryLimit::Unset, 500, ""),
        (RetryLimit::Unset, 503, ""),
        (RetryLimit::Unset, 429, ""),
        (RetryLimit::Retries(1), 429, ""),
        (RetryLimit::Retries(1), 500, shard),
    ];
    for (limit, status, text) in cases {
        let (_world, store, outbox) = start(limited(limit)).await;
        store.refuse(move |sample| (sample.time == 0).then_some((status, text)));
        accept(&outbox, 0..5).await;
        let sending = send(&outbox);
        store.gets(30).await;
        let counts = (
            store.stored().len(),
            count(&outbox.figures().rejected_items),
        );
        assert_eq!(counts, (0, 0), "{limit:?} {status}");
        store.refuse(|_| None);
        store.has(5).await;
        store.assert_order();
        sending.stop().await;
    }
}

#[tokio::test]
async fn a_rate_limit_with_any_period_drops_nothing() {
    for period in 2..16 {
        let (_world, store, outbox) = start(Policy::default()).await;
        store.take_every(period);
        let pieces: Vec<Piece> = (0..2).map(|time| page(7, time, &["a"], 8)).collect();
        outbox.accept(&pieces).await.unwrap();
        let sending = send(&outbox);
        store.has(16).await;
        sending.stop().await;
        store.assert_order();
    }
}

#[tokio::test]
async fn a_dead_shard_loses_nothing_and_each_failure_is_followed_by_a_wait() {
    const BACKOFF: Duration = Duration::from_millis(20);
    let (_world, store, outbox) = start_series(|options| {
        options.batching.lanes = 4;
        options.retry.min_backoff = BACKOFF;
    })
    .await;
    store.check_order();
    store.refuse(|sample| is_on_dead_shard(sample).then_some((503, "")));
    for lane in 0..4 {
        outbox.accept(&scrapes(lane, 0..12)).await.unwrap();
    }
    let began = Instant::now();
    let sending = send(&outbox);
    eventually("it has failed often", async || {
        (store.failures() >= 120).then_some(())
    })
    .await;
    // The lanes share the back-off, which takes 15 ms on average.
    let waits = began.elapsed().as_millis() as usize / 15;
    assert!(store.failures() <= waits + 20, "{waits} waits");
    assert_eq!(store.stored(), [], "nothing overtakes the oldest request");
    store.refuse(|_| None);
    store.has(4 * 1200).await;
    sending.stop().await;
    store.assert_order();
    assert_eq!(count(&outbox.figures().rejected_items), 0);
}

#[tokio::test]
async fn random_failures_do_not_shrink_the_requests() {
    for percent in [10, 30, 50, 90] {
        let (_world, store, outbox) = start_series(|options| {
            options.retry.max_backoff = Duration::from_millis(2);
        })
        .await;
        let mut random = Random::new(percent);
        store.check_order();
        store.fail(move |_| random.below(100) < percent);
        outbox.accept(&scrapes(7, 0..160)).await.unwrap();
        let sending = send(&outbox);
        store.has(16_000).await;
        sending.stop().await;
        store.assert_order();
        let taken = store.requests() - store.failures();
        assert!(taken <= 44, "{percent} %: {taken} instead of 40");
        assert_eq!(count(&outbox.figures().rejected_items), 0);
    }
}

/// Small parts would pass such a limit all the time, and each of them would end the back-off.
#[tokio::test]
async fn a_limit_of_samples_per_second_is_not_answered_with_small_requests() {
    let (_world, store, outbox) = start_series(|_| ()).await;
    let mut allowed = 0;
    store.fail_with(429, move |samples| {
        allowed += 70;
        let fails = samples > allowed;
        allowed -= if fails { 0 } else { samples };
        fails
    });
    outbox.accept(&scrapes(7, 0..160)).await.unwrap();
    let sending = send(&outbox);
    store.has(16_000).await;
    sending.stop().await;
    let taken = store.requests() - store.failures();
    assert!(taken <= 60, "{taken} instead of 40");
}

#[tokio::test]
async fn a_request_that_stays_above_a_rate_limit_is_halved_and_its_size_is_learned() {
    for status in [429, 504] {
        let (_world, store, outbox) = start_series(|_| ()).await;
        store.check_order();
        store.fail_with(status, |samples| samples > 120);
        outbox.accept(&scrapes(7, 0..200)).await.unwrap();
        let sending = send(&outbox);
        store.has(20_000).await;
        sending.stop().await;
        store.assert_order();
        assert!(store.failures() < 60, "{}", store.failures());
        assert!(store.requests() < 300, "{}", store.requests());
    }
}

#[tokio::test]
async fn a_request_that_times_out_is_halved_at_once() {
    for checks_order in [false, true] {
        let (_world, store, outbox) =
            start_series(|options| options.endpoint.timeout = Duration::from_secs(2)).await;
        store.time_out_above(200);
        if checks_order {
            store.check_order();
        }
        let sending = send(&outbox);
        tokio::task::yield_now().await;
        outbox.accept(&scrapes(7, 0..4)).await.unwrap();
        wait_for_count(&outbox, |metrics| &metrics.sent_items, 400).await;
        sending.stop().await;
        let copies = if checks_order { 1 } else { 2 };
        assert_eq!(store.stored().len(), copies * 400);
        assert!(store.requests() <= 6, "{}", store.requests());
    }
}

#[tokio::test]
async fn a_request_whose_answer_is_lost_costs_few_requests_and_is_no_loss() {
    let without_reports = Vec::from_iter((0..4).map(|time| page(7, time, &["a", "b"], 50)));
    for (pieces, lost_answers) in [
        (scrapes(7, 0..4), 1),
        (without_reports, 1),
        (scrapes(7, 0..4), 2),
    ] {
        let (_world, store, outbox) = start_series(|_| ()).await;
        store.check_order();
        store.lose_answers(lost_answers);
        let sending = send(&outbox);
        // Only records that are written while the log is sent are known to be sent for the first time.
        tokio::task::yield_now().await;
        outbox.accept(&pieces).await.unwrap();
        wait_for_count(&outbox, |metrics| &metrics.sent_items, 400).await;
        sending.stop().await;
        assert_eq!(store.stored().len(), 400);
        assert!(store.requests() <= 6, "{}", store.requests());
    }
}

#[tokio::test]
async fn a_late_series_after_a_failure_is_not_taken_for_a_lost_answer() {
    let (_world, store, outbox) = start_series(|_| ()).await;
    let mut is_first = true;
    store.check_order();
    store.fail(move |_| std::mem::take(&mut is_first));
    store.refuse(|sample| (sample.metric == "a").then_some((400, "out of order sample")));
    let sending = send(&outbox);
    tokio::task::yield_now().await;
    outbox.accept(&scrapes(7, 0..4)).await.unwrap();
    wait_for_count(&outbox, |metrics| &metrics.rejected_items, 100).await;
    sending.stop().await;
    assert_eq!(store.stored().len(), 300);
}

#[tokio::test]
async fn a_delay_is_reported_beside_healthy_lanes_and_ends_when_no_record_waits() {
    let (world, store, outbox) = start_series(|options| options.batching.lanes = 2).await;
    store.refuse(|sample| (sample.lane == 7).then_some((500, "no way")));
    outbox.accept(&[record("a", 7, 0)]).await.unwrap();
    let sending = send(&outbox);
    store.gets(3).await;
    outbox.accept(&[record("a", 8, 0)]).await.unwrap();
    wait_for_count(&outbox, |metrics| &metrics.sent_items, 1).await;
    let delay = outbox.delay().unwrap();
    let command = format!("set-aside skip {}`", world.options.directory.display());
    assert!(
        delay.contains("no way") && delay.ends_with(&command),
        "{delay}"
    );
    // No request succeeds after the last failure.
    request(&world, SetAsideRequest::SkipByForce);
    eventually("it ends", async || outbox.delay().is_none().then_some(())).await;
    assert_eq!(outbox.log().lag_records, 0);
    sending.stop().await;
}

#[tokio::test]
async fn a_stop_during_a_search_repeats_only_the_records_of_the_failing_target() {
    let policy = Policy {
        has_series: true,
        ..Policy::default()
    };
    let (world, store, outbox) = start(policy).await;
    store.fail_with(400, |samples| samples > 1);
    store.refuse(|sample| (sample.metric == "failing").then_some((500, "")));
    for (target, metric) in [(7, "failing"), (8, "beside"), (7, "behind")] {
        let scrape = page(target, 1, &[metric], 1);
        outbox.accept(&[scrape]).await.unwrap();
    }
    let stop = CancellationToken::new();
    tokio::join!(outbox.run(stop.clone(), || Duration::ZERO), async {
        wait_for_count(&outbox, |metrics| &metrics.sent_items, 2).await;
        // A kill would leave the search no time for this.
        eventually("the other target's record is acknowledged", async || {
            (outbox.log().lag_records == 2).then_some(())
        })
        .await;
        stop.cancel();
    });
    drop(outbox);

    store.fail(|_| false);
    store.refuse(|_| None);
    let outbox = world.open().await;
    send(&outbox).stop().await;
    let stored = Vec::from_iter(store.stored().into_iter().map(|sample| sample.metric));
    assert_eq!(stored, ["beside", "behind", "failing", "behind"]);
}
