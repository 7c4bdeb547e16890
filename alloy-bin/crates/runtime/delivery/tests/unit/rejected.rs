//! Data that is not delivered is counted by its reason, and does not delay other data.

use alloy_system::{Account, Flow};

use super::*;
use crate::wal::account::TOO_OLD;

fn by_reason(outbox: &Outbox, reason: Rejection) -> u64 {
    count(&outbox.figures().rejected_by_reason[reason as usize])
}

#[tokio::test]
async fn what_came_too_late_is_counted_as_out_of_order() {
    let world = World::new().await;
    // The refused requests are the one with ten records, the one with its first five, and those
    // that these five are split into; the other five are taken together.
    world
        .receiver
        .answer_next(vec![Answer::RefuseSaying(400, "out of order sample\n"); 10]);
    let outbox = world.open().await;
    accept(&outbox, 0..20).await;
    let sending = send(&outbox);
    world.counts(|counts| counts.samples == 15).await;
    sending.stop().await;
    assert_eq!(arrived(&world.receiver, 7), Vec::from_iter(5..20));
    assert_eq!(by_reason(&outbox, Rejection::OutOfOrder), 5);
    assert_eq!(count(&outbox.figures().rejected_items), 5);
    let mut page = Page::default();
    outbox
        .figures()
        .collect_rejected(&mut page, "x_total", &[("url", "u")]);
    assert!(
        page.render()
            .contains("x_total{url=\"u\",reason=\"out_of_order\"} 5\n"),
        "{}",
        page.render()
    );
}

/// The endpoint would always answer this way to any request that contains the old sample.
#[tokio::test]
async fn what_prometheus_will_never_take_does_not_stand_in_the_way() {
    let world = World::new().await;
    let old = Answer::RefuseSaying(500, "too old sample\n");
    world.receiver.answer_next(vec![old; 4]);
    let outbox = world.open().await;
    accept(&outbox, 0..20).await;
    let sending = send(&outbox);
    world.counts(|counts| counts.samples == 19).await;
    sending.stop().await;
    assert_eq!(arrived(&world.receiver, 7), Vec::from_iter(1..20));
    assert_eq!(
        (
            by_reason(&outbox, Rejection::OutOfOrder),
            count(&outbox.figures().retried_items)
        ),
        (1, 0)
    );
}

/// Loki has taken the other streams of the request, and would always give this answer, whether 429
/// is retried or not.
#[tokio::test]
async fn a_stream_too_many_does_not_stand_in_the_way() {
    let world = World::new().await;
    let limit = Answer::RefuseSaying(
        429,
        "Maximum active stream limit exceeded when trying to create stream",
    );
    world.receiver.answer_next([limit]);
    let outbox = world.open().await;
    accept(&outbox, 0..20).await;
    let sending = send(&outbox);
    wait_for_count(&outbox, |metrics| &metrics.sent_items, 19).await;
    sending.stop().await;
    assert_eq!(world.receiver.counts().requests, 2);
    assert_eq!(
        (
            by_reason(&outbox, Rejection::StreamLimit),
            count(&outbox.figures().retried_items)
        ),
        (1, 0)
    );
}

/// With an expired token or a missing route, nothing is wrong with the data.
#[tokio::test]
async fn what_is_refused_whatever_it_is_waits_until_the_endpoint_takes_it() {
    for status in [
        301, 401, 402, 403, 404, 405, 407, 408, 410, 415, 425, 451, 501,
    ] {
        let world = World::new().await;
        world.receiver.answer_next(vec![Answer::Refuse(status); 3]);
        let outbox = world.open().await;
        accept(&outbox, 0..10).await;
        let sending = send(&outbox);
        let counts = world.counts(|counts| counts.samples == 10).await;
        sending.stop().await;
        assert_eq!(counts.requests, 3 + 1, "{status}: it is repeated whole");
        assert_eq!(
            arrived(&world.receiver, 7),
            Vec::from_iter(0..10),
            "{status}"
        );
        let metrics = outbox.figures();
        assert_eq!(
            (
                count(&metrics.rejected_items),
                count(&metrics.retried_items)
            ),
            (0, 30),
            "{status}"
        );
    }
}

#[tokio::test]
async fn an_endpoint_that_refuses_the_credentials_is_shown_with_its_words_until_it_takes_data() {
    let world = World::new().await;
    world
        .receiver
        .answer(Answer::RefuseSaying(401, "the token has expired"));
    let outbox = world.open().await;
    let health = alloy_component::Health::default();
    let group = Group::new(vec![(outbox.clone(), ())], Vec::new())
        .of_component(health.clone(), Default::default());
    let stop = CancellationToken::new();
    let running = tokio::spawn({
        let stop = stop.clone();
        async move { group.run(stop).await }
    });
    accept(&outbox, 0..10).await;
    let trouble = eventually("it is unhealthy", async || health.trouble()).await;
    let said = "test: the endpoint refuses the credentials: status 401 Unauthorized: the token has expired";
    assert!(trouble.starts_with(said), "{trouble}");
    let check_metric = |value: u32| {
        let mut page = Page::default();
        outbox.collect(&mut page, &[("url", "u")]);
        let line = format!("alloy_endpoint_refuses{{url=\"u\",reason=\"credentials\"}} {value}\n");
        assert!(page.render().contains(&line), "{}", page.render());
    };
    check_metric(1);
    world.receiver.answer(Answer::Accept);
    eventually("it is healthy again", async || {
        health.trouble().is_none().then_some(())
    })
    .await;
    check_metric(0);
    stop.cancel();
    bounded(running).await.unwrap();
    assert_eq!(arrived(&world.receiver, 7), Vec::from_iter(0..10));
}

/// The status has already told the result; waiting for the rest of the body would send the data
/// again and again.
#[tokio::test]
async fn an_answer_whose_body_never_ends_counts_by_its_status() {
    let mut world = World::new().await;
    world.options.batching.max_items = 1;
    world
        .receiver
        .answer_next([Answer::WithoutEnd(200), Answer::WithoutEnd(400)]);
    let outbox = world.open().await;
    accept(&outbox, 0..3).await;
    let sending = send(&outbox);
    bounded(outbox.flush(LONG)).await;
    sending.stop().await;
    assert_eq!(
        (
            arrived(&world.receiver, 7),
            world.receiver.counts().requests
        ),
        (vec![0, 2], 3)
    );
    assert_eq!(by_reason(&outbox, Rejection::Invalid), 1);
}

/// Receivers list the data that they refuse before they give the reason.
#[tokio::test]
async fn the_reason_is_found_at_the_end_of_a_long_answer() {
    let world = World::new().await;
    let text = format!("{} out of order sample", "series ".repeat(1000));
    world
        .receiver
        .answer_next([Answer::RefuseSaying(400, text.leak())]);
    let outbox = world.open().await;
    accept(&outbox, 0..1).await;
    let sending = send(&outbox);
    bounded(outbox.flush(LONG)).await;
    sending.stop().await;
    assert_eq!(by_reason(&outbox, Rejection::OutOfOrder), 1);
}

/// Data that is larger than half a segment goes into the log in parts: once the first part is
/// stored, the others wait for room.
#[tokio::test]
async fn what_is_taken_in_parts_is_taken_as_a_whole() {
    let mut world = World::new().await;
    world.options.log.segment_bytes = 64 << 10;
    world.options.log.max_bytes = Some(320 << 10);
    world.receiver.answer(Answer::Refuse(503));
    let outbox = world.open().await;
    let sending = send(&outbox);
    let pieces: Vec<Piece> = (0..120).map(large_record).collect();
    let taking = tokio::spawn({
        let outbox = outbox.clone();
        async move { outbox.accept_all(&pieces, false).await }
    });
    let offered_again = || count(&outbox.figures().offered_again_items);
    eventually("the log is full", async || {
        (offered_again() > 0).then_some(())
    })
    .await;
    world.receiver.answer(Answer::Accept);
    bounded(taking).await.unwrap().expect("all of it is taken");
    bounded(outbox.flush(LONG)).await;
    sending.stop().await;
    assert_eq!(arrived(&world.receiver, 7), Vec::from_iter(0..120));
    assert_eq!(outbox.figures().not_taken_items(), 0);
}

/// Loki always answers 429 to a request that is larger than the tenant's burst limit, however long
/// the client waits.
#[tokio::test]
async fn a_request_that_exceeds_the_burst_is_sent_in_parts() {
    let world = World::new().await;
    let limit = Answer::RefuseSaying(429, "Ingestion rate limit exceeded for user a");
    // The whole is refused until the back-off has grown.
    world.receiver.answer_next(vec![limit; 6]);
    let outbox = world.open().await;
    outbox
        .accept(&[bisection::scrape(7, 1, 4000, &[])])
        .await
        .unwrap();
    accept(&outbox, 2..3).await;
    let sending = send(&outbox);
    bounded(outbox.flush(LONG)).await;
    sending.stop().await;
    let counts = world.receiver.counts();
    assert_eq!(
        (
            counts.samples,
            counts.duplicate_samples,
            counts.out_of_order_samples
        ),
        (4001, 0, 0)
    );
    assert_eq!(
        counts.requests,
        6 + 2 + 1,
        "the halves, and what was behind them"
    );
    assert_eq!(count(&outbox.figures().rejected_items), 0);
}

/// The component that replaces this one continues with the log at once.
#[tokio::test]
async fn an_outbox_with_a_successor_does_not_wait_for_an_endpoint_that_is_away() {
    let mut world = World::new().await;
    world.options.retry.min_backoff = LONG;
    world.options.retry.max_backoff = LONG;
    world.receiver.answer(Answer::Refuse(503));
    let outbox = world.open().await;
    accept(&outbox, 0..10).await;
    let stop = CancellationToken::new();
    let running = tokio::spawn({
        let (outbox, stop) = (outbox.clone(), stop.clone());
        async move { outbox.run(stop, || Duration::ZERO).await }
    });
    wait_for_count(&outbox, |metrics| &metrics.retried_items, 10).await;
    let began = Instant::now();
    stop.cancel();
    bounded(running).await.unwrap();
    assert!(
        began.elapsed() < Duration::from_secs(3),
        "{:?}",
        began.elapsed()
    );
    assert_eq!(outbox.log().lag_records, 10);
}

/// The endpoint is down until a record has become too old; the record that is young enough is still
/// delivered.
#[tokio::test]
async fn what_grows_too_old_on_the_way_is_dropped_and_counted() {
    let mut world = World::new().await;
    let limit = Duration::from_millis(500);
    world.options.retry.age_limit = Some(limit);
    world.receiver.answer(Answer::Refuse(503));
    let outbox = world.open().await;
    let now = crate::wal::endpoint_log::now_ms() as i64;
    let young = now + 3_600_000;
    for number in [now - 3_600_000, now, young] {
        outbox.accept(&[record("test", 7, number)]).await.unwrap();
    }
    let sending = send(&outbox);
    let flushing = outbox.flush(PATIENCE);
    let healing = async {
        wait_for_count(&outbox, |metrics| &metrics.expired_items, 2).await;
        world.receiver.answer(Answer::Accept);
    };
    bounded(async { tokio::join!(flushing, healing) }).await;
    sending.stop().await;
    assert_eq!(arrived(&world.receiver, 7), [young]);
    assert!(
        count(&outbox.figures().retried_items) > 0,
        "the second one was tried while it was young"
    );
    assert_eq!(
        (
            count(&outbox.figures().sent_items),
            count(&outbox.figures().rejected_items)
        ),
        (1, 0)
    );
    assert_eq!(outbox.log().lag_records, 0);
}

/// An outbox whose log drops whole segments after 100 ms, and the account of its component.
struct AgingLog {
    world: World,
    outbox: Outbox,
    account: Account,
}

impl AgingLog {
    async fn new() -> Self {
        let mut world = World::new().await;
        world.options.log.max_age = Some(Duration::from_millis(100));
        world.options.batching.deadline = Duration::from_millis(10);
        // Fewer than 300 large records fit into the sender's memory.
        world.options.batching.in_flight_bytes = 1 << 20;
        let account = Account::new("test".into(), Flow::Stores);
        let outbox = account.scope(world.open()).await;
        AgingLog {
            world,
            outbox,
            account,
        }
    }

    fn accepted(&self) -> u64 {
        count(&self.outbox.figures().accepted_items)
    }

    async fn accept(&self, records: u64) {
        for _ in 0..records {
            let record = large_record(self.accepted() as i64);
            self.outbox.accept(&[record]).await.unwrap();
        }
    }

    /// Waits until the log has dropped this many records. Nothing has been delivered so far.
    async fn wait_for_dropped(&self, records: u64) {
        eventually("each record waits or counts as dropped", async || {
            let log = self.outbox.log();
            let is_complete = log.lag_records + log.dropped_records == self.accepted();
            (is_complete && log.dropped_records >= records).then_some(())
        })
        .await;
    }

    /// Checks that exactly the missing samples count as lost. Returns those that have arrived.
    async fn check_losses(&self, sending: Sending) -> Vec<i64> {
        eventually("each item is delivered or counted", async || {
            (self.account.balance().waiting == 0).then_some(())
        })
        .await;
        sending.stop().await;
        let arrived = arrived(&self.world.receiver, 7);
        let missing = self.accepted() - arrived.len() as u64;
        assert!(missing > 0);
        assert_eq!(self.account.count(&TOO_OLD), missing);
        arrived
    }
}

#[tokio::test]
async fn what_is_kept_too_long_leaves_the_log_and_is_counted() {
    let aging = AgingLog::new().await;
    aging.accept(600).await;
    aging.wait_for_dropped(1).await;
    let bytes_max = 4 * aging.world.options.log.segment_bytes;
    eventually("old segments leave the disk", async || {
        (aging.outbox.log().disk_bytes <= bytes_max).then_some(())
    })
    .await;
    let dropped = aging.outbox.log().dropped_records as i64;
    let arrived = aging.check_losses(send(&aging.outbox)).await;
    assert!(
        arrived.iter().all(|number| *number >= dropped),
        "the oldest {dropped} went: {arrived:?}"
    );
}

/// The sender delivers the records that it has in memory, even if the log has dropped them.
#[tokio::test]
async fn what_leaves_the_log_while_it_is_being_sent_does_not_count_as_lost() {
    let aging = AgingLog::new().await;
    aging.world.receiver.answer(Answer::Refuse(503));
    let sending = send(&aging.outbox);
    eventually("the sender has a record", async || {
        aging.accept(1).await;
        (count(&aging.outbox.figures().retried_items) > 0).then_some(())
    })
    .await;
    aging.accept(1200).await;
    // The newest segment, with fewer than 300 records, always stays.
    aging.wait_for_dropped(900).await;
    aging.world.receiver.answer(Answer::Accept);
    let arrived = aging.check_losses(sending).await;
    assert!(!arrived.is_empty());
}
