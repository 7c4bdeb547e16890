//! Tests of tenants that keep failing while the endpoint takes others, and of the series that an older release has set aside.

use std::ops::Range;

use alloy_system::{Account, Flow};

use super::store::{Store, page};
use super::*;
use crate::wal::endpoint_log::Segments;
use crate::{SetAsideFolder, SetAsideRequest};

const METRICS: [&str; 4] = ["up", "a", "b", "c"];

/// An outbox of remote write. Each scrape has twelve series, and the store does not take those of the tenant `a`.
struct Setup {
    world: World,
    store: Store,
    account: Account,
    outbox: Outbox,
    /// The number of records of the tenant `filler`.
    filled: AtomicU64,
}

impl Setup {
    async fn new(prepare: impl FnOnce(&mut Options)) -> Self {
        let mut world = World::new().await;
        world.options.policy = Policy::default().with_series().with_tenants();
        world.options.batching.max_items = 1000;
        world.options.batching.deadline = Duration::ZERO;
        let log = &mut world.options.log;
        (log.segment_bytes, log.max_bytes) = (64 << 10, Some(640 << 10));
        prepare(&mut world.options);
        let store = Store::of(&mut world).await;
        store.check_order();
        store.refuse(|sample| (sample.tenant == "a").then_some((500, "no way")));
        let account = Account::new("test".into(), Flow::Stores);
        let outbox = account.scope(world.open()).await;
        Setup {
            world,
            store,
            account,
            outbox,
            filled: 0.into(),
        }
    }

    fn send(&self) -> Sending {
        self.account.enter(|| send(&self.outbox))
    }

    async fn scrape(&self, times: Range<i64>) {
        let pieces = Vec::from_iter(times.map(|time| page(7, time, &METRICS, 3)));
        self.outbox.accept(&pieces).await.unwrap();
    }

    async fn scrape_tenant(&self, times: Range<i64>) {
        let pieces = Vec::from_iter(times.map(|time| of_tenant(page(7, time, &METRICS, 3))));
        self.outbox.accept(&pieces).await.unwrap();
    }

    /// Lets two scrapes of the tenant fail, and then shows that the endpoint takes other data.
    async fn set_tenant_aside(&self) {
        self.scrape_tenant(0..2).await;
        self.store.gets(10).await;
        assert_eq!(self.outbox.log().lag_records, 2, "this may be an outage");
        self.scrape(0..1).await;
        self.fill_until_aside(24).await;
    }

    /// Adds records of a healthy tenant until the failing ones are in their way, and this number of items is set aside.
    async fn fill_until_aside(&self, items: u64) {
        eventually("the records are in the way", async || {
            let log = self.outbox.log();
            if log.lag_bytes <= log.limit_bytes / 3 {
                let piece = Piece {
                    tenant: Some("filler".into()),
                    ..large_record(self.filled.fetch_add(1, Ordering::Relaxed) as i64)
                };
                self.outbox.accept(&[piece]).await.unwrap();
            }
            (self.outbox.sender.set_aside().items() == items).then_some(())
        })
        .await;
        self.has_aside(items).await;
    }

    /// Returns the number of stored samples, without those of the tenant `filler`.
    fn stored(&self) -> usize {
        self.store.stored().len() - 2 * count(&self.filled) as usize
    }

    /// Starts anew with this data set aside. Each piece has its level.
    async fn upgrade(mut self, records: impl IntoIterator<Item = (u8, Piece)>) -> Self {
        drop(self.outbox);
        let options = &self.world.options;
        let folder = SetAsideFolder::of_log(&options.directory);
        let log = EndpointLog::open(folder.path(), "a", &options.log, None, Segments::Plain);
        let log = log.unwrap();
        for (level, piece) in records {
            let body = [&[level][..], b"the hash", &piece.body].concat().into();
            log.accept(&[Piece { body, ..piece }]).await.unwrap();
        }
        log.close().await;
        drop(log);
        self.outbox = self.account.scope(self.world.open()).await;
        self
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

fn of_tenant(piece: Piece) -> Piece {
    Piece {
        tenant: Some("a".into()),
        ..piece
    }
}

#[tokio::test]
async fn a_failing_tenant_waits_in_order_through_a_restart_and_stops_no_other() {
    for status in [403, 429, 503] {
        let mut setup = Setup::new(|_| ()).await;
        let rule =
            move |sample: &store::Sample| (sample.tenant == "a").then_some((status, "no way"));
        setup.store.refuse(rule);
        let sending = setup.send();
        setup.set_tenant_aside().await;
        let problem = eventually("it is reported", async || setup.problem()).await;
        assert!(problem.contains(": no way (tenant a)"), "{problem}");
        sending.crash().await;
        drop(setup.outbox);

        setup.outbox = setup.account.scope(setup.world.open()).await;
        let sending = setup.send();
        setup.scrape_tenant(2..50).await;
        setup.fill_until_aside(12 * 50).await;
        setup.store.refuse(|_| None);
        setup.scrape_tenant(50..60).await;
        setup.has_aside(0).await;
        eventually("it is over", async || {
            setup.problem().is_none().then_some(())
        })
        .await;
        sending.stop().await;
        assert_eq!(setup.stored(), 12 * 61, "{status}");
        setup.store.assert_order();
        assert_eq!(setup.account.balance().waiting, 0);
        let folder = SetAsideFolder::of_log(&setup.world.options.directory);
        assert!(!folder.path().exists());
    }
}

#[tokio::test]
async fn a_failing_tenant_stays_in_the_log_while_it_is_in_the_way_of_no_other() {
    let setup = Setup::new(|_| ()).await;
    let sending = setup.send();
    setup.scrape_tenant(0..2).await;
    setup.store.gets(5).await;
    setup.scrape(0..1).await;
    // These take several checks of the reader.
    setup.store.gets(60).await;
    assert_eq!((setup.outbox.log().lag_records, setup.stored()), (2, 12));
    sending.crash().await;
}

#[tokio::test]
async fn a_tenant_whose_requests_are_taken_slowly_is_not_set_aside_although_it_is_in_the_way() {
    let setup = Setup::new(|options| options.tenant_patience = LONG).await;
    let is_limited = |sample: &super::store::Sample| sample.tenant == "a" && sample.time > 0;
    setup
        .store
        .refuse(move |sample| is_limited(sample).then_some((429, "")));
    let sending = setup.send();
    setup.scrape_tenant(0..1).await;
    setup.store.has(12).await;
    setup.scrape_tenant(1..2).await;
    setup.store.gets(10).await;
    let mut time = 0;
    while setup.outbox.accept(&[large_record(time)]).await.is_ok() {
        time += 1;
    }
    // The reader names the tenant in the same check in which it would set it aside.
    eventually("the tenant is in the way", async || {
        setup.outbox.sender.endpoint_status().first_tenant()
    })
    .await;
    setup.store.gets(setup.store.requests() + 10).await;
    assert_eq!(setup.outbox.sender.set_aside().items(), 0);
    setup.store.refuse(|_| None);
    setup.has_aside(0).await;
    sending.stop().await;
}

#[tokio::test]
async fn nothing_is_set_aside_while_all_tenants_fail() {
    let setup = Setup::new(|_| ()).await;
    let sending = setup.send();
    setup.scrape_tenant(0..2).await;
    setup.store.gets(5).await;
    setup.scrape(0..1).await;
    setup.store.has(12).await;
    setup.store.gets(setup.store.requests() + 5).await;
    setup.store.refuse(|_| Some((503, "")));
    setup.scrape(1..2).await;
    eventually("both tenants fail", async || {
        (setup.outbox.sender.endpoint_status().answers().len() == 2).then_some(())
    })
    .await;
    let mut time = 2;
    while setup.outbox.accept(&[large_record(time)]).await.is_ok() {
        time += 1;
    }
    setup.store.gets(setup.store.requests() + 100).await;
    assert_eq!(setup.outbox.sender.set_aside().items(), 0);
    assert_eq!(setup.outbox.sender.endpoint_status().first_tenant(), None);
    sending.crash().await;
}

#[tokio::test]
async fn a_tenant_that_outgrows_its_queue_is_named_makes_its_source_wait_and_loses_nothing() {
    let setup = Setup::new(|options| options.batching.max_items = 4).await;
    let sending = setup.send();
    setup.set_tenant_aside().await;
    let accept = async |time| setup.outbox.accept(&[of_tenant(large_record(time))]).await;
    let time = std::cell::Cell::new(0);
    let delay = eventually("the others wait", async || {
        time.set(time.get() + i64::from(accept(time.get()).await.is_ok()));
        let delay = setup.outbox.delay()?;
        let is_full = !setup.outbox.sender.set_aside().has_room();
        (is_full && delay.contains("all other tenants wait behind the tenant a;")).then_some(delay)
    })
    .await;
    assert!(delay.contains("skip --force"), "{delay}");
    assert!(setup.outbox.sender.set_aside().state().lag_bytes < 400 << 10);
    setup.store.refuse(|_| None);
    setup.has_aside(0).await;
    eventually("it is over", async || {
        let first = setup.outbox.sender.endpoint_status().first_tenant();
        first.is_none().then_some(())
    })
    .await;
    sending.stop().await;
    assert_eq!(setup.stored() as i64, 36 + 2 * time.get());
    setup.store.assert_order();
}

#[tokio::test]
async fn the_others_pass_the_window_although_the_failing_tenant_is_in_a_long_back_off() {
    let setup = Setup::new(|options| {
        (options.log.segment_bytes, options.log.max_bytes) = (1 << 20, Some(256 << 20));
        options.retry.max_backoff = LONG;
        options.batching.max_items = 10_000;
    })
    .await;
    let sending = setup.send();
    setup.scrape_tenant(0..2).await;
    setup.store.gets(1).await;
    setup.scrape(0..1).await;
    eventually("the back-off is long", async || {
        (setup.store.failures() >= 11).then_some(())
    })
    .await;
    let records = vec![record("test", 8, 0); 1024];
    for _ in 0..65 {
        setup.outbox.accept(&records).await.unwrap();
    }
    setup.has_aside(24).await;
    sending.crash().await;
}

#[tokio::test]
async fn a_command_drops_all_that_is_set_aside_and_counts_it() {
    let setup = Setup::new(|_| ()).await;
    let sending = setup.send();
    setup.set_tenant_aside().await;
    setup.request(SetAsideRequest::Drop);
    setup.has_aside(0).await;
    assert_eq!(setup.lost("dropped_by_command"), 24);
    sending.stop().await;
    assert_eq!(setup.account.balance().waiting, 0);
}

#[tokio::test]
async fn the_data_of_a_member_that_leaves_goes_back_into_its_log() {
    let setup = Setup::new(|_| ()).await;
    let sending = setup.send();
    setup.set_tenant_aside().await;
    setup.outbox.sender.set_aside().dissolve().await;
    assert_eq!(setup.outbox.log().lag_records, 2);
    assert_eq!(setup.outbox.undelivered_records(), 2);
    setup.store.refuse(|_| None);
    setup.has_aside(0).await;
    sending.stop().await;
    assert_eq!(
        count(&setup.outbox.figures().sent_items),
        36 + count(&setup.filled)
    );
    setup.store.assert_order();
}

/// In such a log, the oldest items of a tenant are in a metric's queue, and those of a metric in a series' queue.
#[tokio::test]
async fn the_series_that_0_4_0_has_set_aside_are_delivered_before_their_later_samples() {
    for has_tenants in [false, true] {
        let mut setup = Setup::new(|options| options.batching.lanes = 2).await;
        setup.world.options.policy.has_tenants = has_tenants;
        let levels = [(1, 40..50), (2, 20..40), (3, 0..20)];
        let records = levels
            .into_iter()
            .flat_map(|(level, times)| times.map(move |time| (level, page(7, time, &["b"], 1))));
        let setup = setup.upgrade(records).await;
        assert_eq!(setup.outbox.sender.set_aside().items(), 50);
        let is_old = |sample: &store::Sample| sample.lane == 7 && sample.time < 10;
        setup
            .store
            .refuse(move |sample| is_old(sample).then_some((503, "")));
        setup.scrape(50..60).await;
        let other_lane = [page(8, 0, &["a"], 1)];
        setup.outbox.accept(&other_lane).await.unwrap();
        let sending = setup.send();
        eventually("it is reported", async || setup.problem()).await;
        setup.store.has(1).await;
        assert_eq!(setup.store.stored().len(), 1, "only the other lane goes on");
        setup.store.refuse(|_| None);
        setup.has_aside(0).await;
        sending.stop().await;
        assert_eq!(setup.store.stored().len(), 1 + 50 + 12 * 10);
        setup.store.assert_order();
        assert_eq!(count(&setup.outbox.figures().rejected_items), 0);
    }
}
