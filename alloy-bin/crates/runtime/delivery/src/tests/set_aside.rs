//! Tests of series and tenants that keep failing while the endpoint takes others.

use std::ops::Range;

use alloy_system::{Account, Flow};

use super::store::{Store, page};
use super::*;
use crate::internal::{SetAsideFolder, SetAsideRequest};

const METRICS: [&str; 4] = ["up", "a", "b", "c"];

/// An outbox of remote write. Each scrape has twelve series, of which the store does not take one.
struct Setup {
    world: World,
    store: Store,
    account: Account,
    outbox: Outbox,
}

impl Setup {
    async fn new(prepare: impl FnOnce(&mut Options)) -> Self {
        let mut world = World::new().await;
        world.policy = Policy::default().with_series().with_tenants();
        world.options.batching.max_items = 1000;
        world.options.batching.deadline = Duration::ZERO;
        prepare(&mut world.options);
        let store = Store::of(&mut world).await;
        store.check_order();
        store.refuse(|sample| {
            (sample.metric == "b" && sample.index == 1).then_some((500, "no way"))
        });
        let account = Account::new("test".into(), Flow::Stores);
        let outbox = account.scope(world.open()).await;
        Setup {
            world,
            store,
            account,
            outbox,
        }
    }

    fn send(&self) -> Sending {
        self.account.enter(|| send(&self.outbox))
    }

    async fn scrape(&self, times: Range<i64>) {
        let pieces = Vec::from_iter(times.map(|time| page(7, time, &METRICS, 3)));
        self.outbox.accept(&pieces).await.unwrap();
    }

    /// Waits until the endpoint's own log is empty, and this number of items is set aside.
    async fn has_aside(&self, items: u64) {
        eventually(&format!("{items} items are set aside"), async || {
            let is_empty = self.outbox.log().lag_records == 0;
            (is_empty && self.outbox.sender.set_aside().items() == items).then_some(())
        })
        .await;
    }

    fn request(&self, request: SetAsideRequest) {
        let folder = SetAsideFolder::of_log(&self.world.options.directory);
        folder.request(request).unwrap();
    }

    fn lost(&self, reason: &str) -> u64 {
        let all = self.account.discarded().into_iter();
        let chosen = all.filter(|discarded| discarded.reason.name == reason);
        chosen.map(|discarded| discarded.items).sum()
    }

    fn problem(&self) -> Option<String> {
        let mut problems = self.account.problems().into_iter();
        let found = problems.find(|problem| problem.title == "Data set aside");
        found.map(|problem| problem.detail)
    }
}

#[tokio::test]
async fn a_failing_series_waits_in_order_through_a_restart_and_stops_no_other() {
    let mut setup = Setup::new(|_| ()).await;
    let sending = setup.send();
    setup.scrape(0..5).await;
    setup.has_aside(5).await;
    let problem = eventually("it is named", async || setup.problem()).await;
    assert!(
        problem.contains("500 Internal Server Error: no way"),
        "{problem}"
    );
    assert!(problem.contains(r#"index="1""#), "{problem}");
    assert!(!setup.outbox.sender.endpoint_status().is_away());
    sending.crash().await;
    drop(setup.outbox);

    setup.outbox = setup.account.scope(setup.world.open()).await;
    let sending = setup.send();
    setup.scrape(5..50).await;
    setup.has_aside(50).await;
    assert_eq!(setup.store.stored().len(), 11 * 50);
    setup.store.refuse(|_| None);
    setup.scrape(50..60).await;
    setup.has_aside(0).await;
    eventually("it is over", async || {
        setup.problem().is_none().then_some(())
    })
    .await;
    sending.stop().await;
    assert_eq!(setup.store.stored().len(), 12 * 60);
    setup.store.assert_order();
    assert_eq!(setup.account.balance().waiting, 0);
    assert!(
        !SetAsideFolder::of_log(&setup.world.options.directory)
            .path()
            .exists()
    );
}

#[tokio::test]
async fn a_series_that_is_taken_again_does_not_wait_for_one_that_is_not() {
    let setup = Setup::new(|_| ()).await;
    setup
        .store
        .refuse(|sample| (sample.metric == "b").then_some((503, "")));
    let sending = setup.send();
    setup.scrape(0..20).await;
    setup.has_aside(3 * 20).await;
    let rule = |sample: &store::Sample| sample.metric == "b" && sample.index == 0;
    setup
        .store
        .refuse(move |sample| rule(sample).then_some((503, "")));
    setup.has_aside(20).await;
    sending.stop().await;
    assert_eq!(setup.store.stored().len(), 11 * 20);
}

#[tokio::test]
async fn a_failing_metric_with_many_series_is_set_aside_as_one() {
    let setup = Setup::new(|_| ()).await;
    setup
        .store
        .refuse(|sample| (sample.metric == "b").then_some((500, "")));
    let sending = setup.send();
    let pieces = [0, 1].map(|time| page(7, time, &METRICS, 120));
    setup.outbox.accept(&pieces).await.unwrap();
    setup.has_aside(2 * 120).await;
    assert_eq!(setup.outbox.sender.set_aside().keys().len(), 1);
    // One of its series stays bad.
    let rule = |sample: &store::Sample| sample.metric == "b" && sample.index == 3;
    setup
        .store
        .refuse(move |sample| rule(sample).then_some((500, "")));
    setup.has_aside(2).await;
    sending.stop().await;
    assert_eq!(setup.store.stored().len(), 2 * 479);
    setup.store.assert_order();
}

#[tokio::test]
async fn bad_series_that_come_again_and_again_cost_only_the_first_back_offs() {
    let setup = Setup::new(|options| {
        (options.retry.min_backoff, options.retry.max_backoff) = (Duration::from_secs(1), LONG);
    })
    .await;
    setup.store.refuse(|sample| {
        (sample.metric == "b" && sample.index as i64 == 50 + sample.time).then_some((500, ""))
    });
    let sending = setup.send();
    // With whole back-offs, each of these scrapes would take ten seconds.
    for time in 0..10 {
        let piece = page(7, time, &METRICS, 200);
        setup.outbox.accept(&[piece]).await.unwrap();
    }
    setup.store.has(10 * 790).await;
    sending.crash().await;
}

#[tokio::test]
async fn a_bad_series_stops_no_other_after_an_outage_in_which_each_has_failed_alone() {
    let setup = Setup::new(|options| options.retry.max_backoff = Duration::from_millis(2)).await;
    setup.store.fail(|_| true);
    let sending = setup.send();
    setup.scrape(0..5).await;
    setup.store.gets(150).await;
    assert_eq!(setup.outbox.sender.set_aside().items(), 0);
    setup.store.fail(|_| false);
    setup.store.has(5 * 11).await;
    sending.crash().await;
}

#[tokio::test]
async fn commands_skip_the_first_item_or_drop_all_and_are_counted() {
    let setup = Setup::new(|_| ()).await;
    let sending = setup.send();
    setup.scrape(0..5).await;
    setup.has_aside(5).await;
    setup.request(SetAsideRequest::Skip);
    setup.has_aside(4).await;
    assert_eq!(setup.lost("other"), 1);
    setup.request(SetAsideRequest::Drop);
    setup.has_aside(0).await;
    assert_eq!(setup.lost("dropped_by_command"), 4);
    sending.stop().await;
    assert_eq!(setup.account.balance().waiting, 0);
}

#[tokio::test]
async fn the_age_limit_drops_what_is_set_aside_and_counts_it() {
    let max_age = Some(Duration::from_millis(1500));
    let setup = Setup::new(|options| options.log.max_age = max_age).await;
    let sending = setup.send();
    setup.scrape(0..5).await;
    eventually("they are too old", async || {
        (setup.lost("too_old") == 5).then_some(())
    })
    .await;
    setup.has_aside(0).await;
    sending.stop().await;
}

#[tokio::test]
async fn a_series_that_outgrows_the_log_loses_its_oldest_data_and_stops_no_other() {
    let setup = Setup::new(|options| {
        (options.log.segment_bytes, options.log.max_bytes) = (64 << 10, Some(640 << 10));
    })
    .await;
    setup
        .store
        .refuse(|sample| (sample.lane == 8).then_some((500, "")));
    let sending = setup.send();
    for time in 0..200 {
        let filler = large_record(time).body;
        let mut batch = SampleBatch::new(8);
        batch.push([("__name__", "bad"), ("lane", "8")], time, 1.0);
        // The field is unknown to the store, and makes the sample large.
        let mut plain = alloy_formats::decompress(&piece(&batch, time).body).unwrap();
        plain.extend([0x7a, 0x80, 0x20]);
        plain.extend(&filler[..4096]);
        let body = compress(&plain).into();
        let pieces = [
            Piece {
                body,
                ..piece(&batch, time)
            },
            page(7, time, &["a"], 1),
        ];
        bounded(setup.outbox.accept_all(&pieces, true))
            .await
            .unwrap();
    }
    setup.store.has(200).await;
    let set_aside = setup.outbox.sender.set_aside();
    eventually("it takes half of the log", async || {
        (set_aside.items() <= 80).then_some(())
    })
    .await;
    setup.store.refuse(|_| None);
    setup.has_aside(0).await;
    sending.stop().await;
    let stored = setup.store.stored().into_iter();
    let times = Vec::from_iter(
        stored
            .filter(|sample| sample.lane == 8)
            .map(|sample| sample.time),
    );
    let lost = setup.lost("set_aside_full") as i64;
    assert!((120..=140).contains(&lost), "{lost}");
    assert_eq!(times, Vec::from_iter(lost..200));
}

#[tokio::test]
async fn a_tenant_that_fails_alone_is_set_aside_and_loses_nothing() {
    for status in [403, 429, 503] {
        let setup = Setup::new(|options| options.tenant_patience = Duration::ZERO).await;
        setup
            .store
            .refuse(move |sample| (sample.tenant == "a").then_some((status, "")));
        let sending = setup.send();
        let of_tenant = |time| Piece {
            tenant: Some("a".into()),
            ..page(7, time, &METRICS, 3)
        };
        setup.outbox.accept(&[0, 1].map(of_tenant)).await.unwrap();
        setup.store.gets(10).await;
        assert_eq!(setup.outbox.log().lag_records, 2, "this may be an outage");
        setup.scrape(0..1).await;
        setup.has_aside(24).await;
        setup.outbox.accept(&[of_tenant(2)]).await.unwrap();
        setup.has_aside(36).await;
        setup.store.refuse(|_| None);
        setup.has_aside(0).await;
        sending.stop().await;
        assert_eq!(setup.store.stored().len(), 48, "{status}");
        setup.store.assert_order();
    }
}

#[tokio::test]
async fn the_queues_of_a_member_that_leaves_go_back_into_its_log() {
    let setup = Setup::new(|_| ()).await;
    let sending = setup.send();
    setup.scrape(0..5).await;
    setup.has_aside(5).await;
    setup.outbox.sender.set_aside().dissolve().await;
    assert_eq!(setup.outbox.log().lag_records, 5);
    assert_eq!(setup.outbox.undelivered_records(), 5);
    setup.store.refuse(|_| None);
    setup.has_aside(0).await;
    sending.stop().await;
    assert_eq!(count(&setup.outbox.figures().sent_items), 60);
    setup.store.assert_order();
}
