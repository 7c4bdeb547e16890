//! Tests of a backlog of hours: no lane runs so far ahead of another that the store refuses samples as too old.

use super::store::{Store, page};
use super::*;

const MINUTE_MS: i64 = 60_000;

/// Two lanes whose requests have 20 samples, and wait long to fill up.
async fn start(policy: Policy) -> (World, Store, Outbox) {
    let mut world = World::new().await;
    world.options.policy = policy;
    (
        world.options.batching.lanes,
        world.options.batching.max_items,
    ) = (2, 20);
    let store = Store::of(&mut world).await;
    let outbox = world.open().await;
    (world, store, outbox)
}

/// Accepts the pieces as if this many minutes had passed since the start.
async fn accept_at(outbox: &Outbox, minute: i64, pieces: &[Piece]) {
    let lead_ms = (minute * MINUTE_MS) as u64;
    outbox.endpoint_log.set_stamp_lead(lead_ms);
    outbox.accept(pieces).await.unwrap();
}

#[tokio::test]
async fn a_small_target_does_not_run_ahead_of_a_large_one() {
    let series = Policy::default().with_series();
    for policy in [series, series.with_tenants(), series.with_requests_max(8)] {
        let (_world, store, outbox) = start(policy).await;
        let mut newest = 0;
        store.refuse(move |sample| {
            newest = sample.time.max(newest);
            (sample.time < newest - 60 * MINUTE_MS).then_some((400, "out of bounds"))
        });
        store.delay(|_| Duration::from_millis(2));
        for minute in 0..180 {
            let time = minute * MINUTE_MS;
            let pieces = [page(0, time, &["large"], 20), page(1, time, &["small"], 1)];
            accept_at(&outbox, minute, &pieces).await;
        }
        let sending = send(&outbox);
        bounded(outbox.flush(LONG)).await;
        sending.stop().await;
        assert_eq!((store.stored().len(), store.failures()), (180 * 21, 0));
    }
}

#[tokio::test]
async fn the_oldest_samples_do_not_wait_for_their_request_to_fill_up() {
    let (_world, store, outbox) = start(Policy::default().with_series()).await;
    accept_at(&outbox, 0, &[page(1, 0, &["small"], 1)]).await;
    accept_at(&outbox, 90, &[page(0, 90 * MINUTE_MS, &["large"], 20)]).await;
    let sending = send(&outbox);
    store.has(21).await;
    sending.stop().await;
    assert_eq!(store.stored()[0].metric, "small");
}

#[tokio::test]
async fn a_failing_record_holds_up_only_samples_of_its_tenant_that_are_far_ahead_in_a_backlog() {
    let series = Policy::default().with_series().with_tenants();
    // The minutes of the later record's stamp and sample, its tenant, and true if it is sent.
    let cases = [
        (series, 90, 90, None, false),
        (series, 29, 29, None, true),
        (series, 0, 90, None, true),
        (series, 90, 90, Some("other"), true),
        (Policy::default(), 90, 90, None, true),
    ];
    for (policy, stamp, minute, tenant, is_sent) in cases {
        let (_world, store, outbox) = start(policy).await;
        store.refuse(|sample| (sample.lane == 1).then_some((503, "")));
        accept_at(&outbox, 0, &[page(1, 0, &["a"], 20)]).await;
        let later = Piece {
            tenant: tenant.map(Into::into),
            ..page(0, minute * MINUTE_MS, &["a"], 20)
        };
        accept_at(&outbox, stamp, &[later]).await;
        let sending = send(&outbox);
        if is_sent {
            store.has(20).await;
        } else {
            store.gets(20).await;
            assert_eq!(store.stored(), []);
        }
        store.refuse(|_| None);
        store.has(40).await;
        sending.stop().await;
    }
}
