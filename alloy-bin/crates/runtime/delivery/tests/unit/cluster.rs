//! Tests of outboxes on members of a cluster, which send to one endpoint.

use super::*;
use crate::cluster::link::Link;
use alloy_cluster::delivery::{DeliveryStatus, LogName};
use alloy_formats::telemetry::{pushed_lane, shared_lane};
use alloy_ownership::{ClusterFlags, Destination, Joined, StartOptions};

/// An outbox on a member of a cluster.
struct Member {
    ownership: Ownership,
    options: Options,
    outbox: Outbox,
    /// Ends the membership as a crash would.
    membership: JoinHandle<()>,
}

/// The settings of a member.
#[derive(Clone, Copy)]
struct Setup {
    wait: Duration,
    /// The time for which records wait for a request to fill up.
    deadline: Duration,
    has_copies: bool,
    /// The names of the endpoint. The only one of a component also has the empty name.
    names: &'static [&'static str],
}

const DEFAULT: Setup = Setup {
    wait: LONG,
    deadline: Duration::from_millis(10),
    has_copies: true,
    names: &["a", ""],
};
const NO_COPIES: Setup = Setup {
    has_copies: false,
    ..DEFAULT
};

/// Starts a member with its own folder, which joins the cluster of `other`.
async fn member(world: &World, name: &str, other: Option<&Member>, setup: Setup) -> Member {
    let address = other.map(|other| other.ownership.peers()[0].address.clone());
    member_that_joins(world, name, address, setup).await
}

async fn member_that_joins(
    world: &World,
    name: &str,
    other: Option<String>,
    setup: Setup,
) -> Member {
    let address = ([127, 0, 0, 1], 0).into();
    let flags = ClusterFlags {
        enabled: true,
        node_name: Some(name.to_owned()),
        gossip_listen: Some(address),
        join_addresses: other.into_iter().collect(),
        ..ClusterFlags::default()
    };
    let options = StartOptions {
        backlog_wait: setup.wait,
        has_backlog_copies: setup.has_copies,
        ..StartOptions::new(&flags, name, address)
    };
    let Joined {
        ownership, member, ..
    } = alloy_ownership::start(options).await.unwrap();
    let folder = world.folder.path().join(name);
    let mut options = Options {
        directory: folder.join("log"),
        ..world.options.clone()
    };
    options.batching.deadline = setup.deadline;
    let outbox = Outbox::open(options.clone()).unwrap();
    outbox.join_cluster(&ownership, "sink", setup.names, &folder);
    let membership = tokio::spawn(member.run(CancellationToken::new()));
    ownership.activate().await;
    Member {
        ownership,
        options,
        outbox,
        membership,
    }
}

impl Member {
    /// Accepts records that are later than all records so far.
    async fn accept(&self, lane: u64, numbers: std::ops::Range<i64>) {
        self.accept_metric("test", lane, numbers).await;
    }

    async fn accept_metric(&self, metric: &str, lane: u64, numbers: std::ops::Range<i64>) {
        // Stamps are in milliseconds.
        tokio::time::sleep(Duration::from_millis(2)).await;
        let pieces: Vec<Piece> = numbers.map(|number| record(metric, lane, number)).collect();
        self.outbox.accept(&pieces).await.unwrap();
    }

    /// Accepts records whose stamps cover a minute, so that the others wait for them longer than a test takes.
    async fn accept_long(&self, lane: u64, numbers: std::ops::Range<i64>) {
        let begin_ms = crate::wal::endpoint_log::now_ms() - 60_000;
        let first = [(begin_ms, record("test", lane, numbers.start))];
        self.outbox
            .endpoint_log
            .accept_stamped(&first)
            .await
            .unwrap();
        self.accept(lane, numbers.start + 1..numbers.end).await;
    }

    fn destination(&self) -> &Destination {
        let Some(Link::Cluster(destination)) = self.outbox.logs.link.get() else {
            panic!("the member is in no cluster");
        };
        destination
    }

    /// Tells the other members that this one has no backlog, whatever its log holds.
    fn report_no_backlog(&self) {
        self.destination().change(&mut |dispatcher, now| {
            dispatcher.backlogs_mut().set_own(now, Default::default());
        });
    }

    async fn has_status(&self, what: &str, is_so: impl Fn(&DeliveryStatus) -> bool) {
        eventually(what, async || {
            is_so(&self.destination().dispatcher().status()).then_some(())
        })
        .await;
    }

    async fn is_copied(&self) {
        // The status knows only records that are written.
        bounded(self.outbox.endpoint_log.durable()).await;
        self.has_status("the backlog is copied", |status| {
            status.uncopied_records == 0 && !status.holders.is_empty()
        })
        .await;
    }

    /// Ends the member without a word, and waits until its folder is free.
    async fn crash(self, sending: Sending) {
        self.membership.abort();
        sending.crash().await;
        let directory = self.options.directory.clone();
        drop(self);
        eventually("the log is free", async || {
            (!crate::wal::open_logs::is_open(&directory)).then_some(())
        })
        .await;
    }

    async fn sees_staying(&self, count: usize) {
        let destination = self.destination();
        eventually("they meet", async || {
            (destination.staying_members().len() == count).then_some(())
        })
        .await;
    }

    async fn leave(self, sending: Sending, timeout: Duration) -> Outbox {
        self.ownership
            .begin_leaving(tokio::time::Instant::now() + timeout);
        bounded(sending.stop()).await;
        self.ownership.leave().await;
        self.outbox
    }

    async fn holds(&self, records: u64) {
        self.has_status("records are held", |status| status.held_records == records)
            .await;
    }
}

/// Starts two members while the endpoint is away.
async fn pair(world: &World, setup: Setup) -> ([Member; 2], [Sending; 2]) {
    world.receiver.answer(Answer::Refuse(503));
    let one = member(world, "one", None, setup).await;
    let two = member(world, "two", Some(&one), setup).await;
    let sending = [send(&one.outbox), send(&two.outbox)];
    one.sees_staying(1).await;
    two.sees_staying(1).await;
    ([one, two], sending)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_member_delays_only_its_own_lanes_and_is_reported() {
    let world = World::new().await;
    let ([one, two], [crashing, _sending]) = pair(&world, NO_COPIES).await;
    let (moved, other, not_shared) = (shared_lane(1), shared_lane(2), 3);
    one.accept_long(moved, 0..5).await;
    one.accept(not_shared, 0..5).await;
    bounded(one.outbox.flush(Duration::ZERO)).await;
    crashing.crash().await;
    one.membership.abort();
    for lane in [moved, other, not_shared] {
        two.accept(lane, 5..10).await;
    }
    world.receiver.answer(Answer::Accept);
    world.counts(|counts| counts.samples == 10).await;
    two.holds(5).await;
    let report = "the member one is gone with 10 undelivered records, and newer data";
    eventually("it is reported", async || {
        two.outbox.delay().filter(|text| text.contains(report))
    })
    .await;
    assert!(arrived(&world.receiver, moved).is_empty());

    drop(one);
    let directory = world.folder.path().join("one/log");
    eventually("the log is free", async || {
        (!crate::wal::open_logs::is_open(&directory)).then_some(())
    })
    .await;
    let one = member(&world, "one", Some(&two), NO_COPIES).await;
    let _sending = send(&one.outbox);
    world.counts(|counts| counts.samples == 25).await;
    assert_eq!(arrived(&world.receiver, moved), Vec::from_iter(0..10));
    eventually("the report ends", async || {
        two.outbox.delay().is_none().then_some(())
    })
    .await;
}

/// The first member has twenty times the samples of the second, and the store refuses those that are an hour behind.
#[tokio::test(flavor = "multi_thread")]
async fn after_an_outage_of_hours_a_member_waits_for_another_unless_that_is_stuck() {
    const MINUTE_MS: i64 = 60_000;
    // The minute in which the second member gets its first target, and true if the first one cannot deliver.
    for (first_minute, is_stuck) in [(0, false), (170, false), (0, true)] {
        let mut world = World::new().await;
        world.options.policy = Policy::default().with_series();
        world.options.batching.max_items = 20;
        let store = super::store::Store::of(&mut world).await;
        store.refuse(|_| Some((503, "")));
        store.delay(|_| Duration::from_millis(2));
        let one = member(&world, "one", None, NO_COPIES).await;
        let two = member(&world, "two", Some(&one), NO_COPIES).await;
        let start_ms = crate::wal::endpoint_log::now_ms() as i64 - 180 * MINUTE_MS;
        for (member, key, first, series) in [(&one, 1, 0, 20), (&two, 2, first_minute, 1)] {
            let metric = if key == 1 { "large" } else { "small" };
            let record = |minute| {
                let time = start_ms + minute * MINUTE_MS;
                let page = super::store::page(shared_lane(key), time, &[metric], series);
                (time as u64, page)
            };
            let records = Vec::from_iter((first..180).map(record));
            let log = &member.outbox.endpoint_log;
            log.accept_stamped(&records).await.unwrap();
        }
        let _sending = [send(&one.outbox), send(&two.outbox)];
        let knows_backlog = async || {
            let dispatcher = two.destination().dispatcher();
            let mut others = dispatcher.oldest_of_members(std::time::Instant::now());
            others.next().map(drop)
        };
        eventually("the backlog is reported", knows_backlog).await;
        let mut newest = 0;
        store.refuse(move |sample| {
            if is_stuck && sample.metric == "large" {
                return Some((503, ""));
            }
            newest = sample.time.max(newest);
            (sample.time < newest - 60 * MINUTE_MS).then_some((400, "out of bounds"))
        });
        let large = if is_stuck { 0 } else { 180 * 20 };
        store.has(large + 180 - first_minute as usize).await;
    }
}

/// A record in a lane stops the samples that are 30 minutes ahead of it. One that waits for another member may not do that.
#[tokio::test(flavor = "multi_thread")]
async fn a_key_that_waits_for_another_member_holds_up_no_fresh_data() {
    const LATER_MS: i64 = 90 * 60_000;
    let series = Policy::default().with_series();
    for policy in [series, series.with_tenants()] {
        let mut world = World::new().await;
        world.options.policy = policy;
        let ([one, two], [crashing, _sending]) = pair(&world, NO_COPIES).await;
        let (moved, other, not_shared) = (shared_lane(1), shared_lane(2), 3);
        one.accept_long(moved, 0..5).await;
        bounded(one.outbox.flush(Duration::ZERO)).await;
        one.crash(crashing).await;
        two.accept(moved, 5..10).await;
        two.holds(5).await;
        // Records that were accepted together never wait for each other, so the stamps are later, too.
        let stamp_ms = crate::wal::endpoint_log::now_ms() + 20_000;
        let fresh = [other, not_shared].map(|lane| (stamp_ms, record("test", lane, LATER_MS)));
        let log = &two.outbox.endpoint_log;
        log.accept_stamped(&fresh).await.unwrap();
        // A request of the dead member may still be on its way. It ends with its connection.
        world.receiver.down().await;
        world.receiver.answer(Answer::Accept);
        world.receiver.up().await.unwrap();
        world.counts(|counts| counts.samples == 2).await;
        assert!(arrived(&world.receiver, moved).is_empty());

        two.sees_staying(0).await;
        let one = member(&world, "one", Some(&two), NO_COPIES).await;
        let _sending = send(&one.outbox);
        world.counts(|counts| counts.samples == 12).await;
        assert_eq!(arrived(&world.receiver, moved), Vec::from_iter(0..10));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_reports_the_records_that_it_holds_although_they_are_not_late() {
    let world = World::new().await;
    let ([one, two], [crashing, _sending]) = pair(&world, NO_COPIES).await;
    one.accept_long(shared_lane(1), 0..5).await;
    bounded(one.outbox.flush(Duration::ZERO)).await;
    crashing.crash().await;
    world.receiver.answer(Answer::Accept);
    // With this deadline, no record of the third member is late.
    let three = member(
        &world,
        "three",
        Some(&two),
        Setup {
            deadline: LONG,
            ..NO_COPIES
        },
    )
    .await;
    let _sending = send(&three.outbox);
    three.sees_staying(2).await;
    three.accept(shared_lane(1), 5..10).await;
    three.holds(5).await;
    let destination = two.destination();
    let is_reported = || {
        destination
            .dispatcher()
            .backlogs()
            .statuses()
            .any(|status| status.name.as_str() == "three")
    };
    eventually("the held records are reported", async || {
        is_reported().then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_cut_off_with_a_backlog_does_not_overtake_the_records_that_waited_for_it()
{
    let world = World::new().await;
    let ([one, two], [_sending, crashing]) = pair(&world, NO_COPIES).await;
    one.accept_long(shared_lane(1), 0..5).await;
    bounded(one.outbox.flush(Duration::ZERO)).await;
    // The first member cannot tell this from being cut off, and gets no report of the next records.
    crashing.crash().await;
    two.membership.abort();
    two.accept(shared_lane(1), 5..10).await;
    one.sees_staying(0).await;
    one.accept(shared_lane(1), 10..15).await;

    drop(two);
    let directory = world.folder.path().join("two/log");
    eventually("the log is free", async || {
        (!crate::wal::open_logs::is_open(&directory)).then_some(())
    })
    .await;
    let two = member(&world, "two", Some(&one), NO_COPIES).await;
    let _sending = send(&two.outbox);
    one.holds(5).await;
    two.holds(5).await;
    world.receiver.answer(Answer::Accept);
    world.counts(|counts| counts.samples == 15).await;
    assert_eq!(
        arrived(&world.receiver, shared_lane(1)),
        Vec::from_iter(0..15)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn records_that_were_held_do_not_wait_for_their_request_to_fill_up() {
    let world = World::new().await;
    world.receiver.answer(Answer::Refuse(503));
    let one = member(&world, "one", None, DEFAULT).await;
    let two = member(
        &world,
        "two",
        Some(&one),
        Setup {
            deadline: LONG,
            ..DEFAULT
        },
    )
    .await;
    let _sending = [send(&one.outbox), send(&two.outbox)];
    one.sees_staying(1).await;
    one.accept(shared_lane(1), 0..2).await;
    bounded(one.outbox.flush(Duration::ZERO)).await;
    two.accept(shared_lane(1), 2..3).await;
    two.holds(1).await;
    world.receiver.answer(Answer::Accept);
    world.counts(|counts| counts.samples == 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_wait_for_a_dead_member_ends() {
    let world = World::new().await;
    let ([one, two], [crashing, _sending]) = pair(
        &world,
        Setup {
            wait: Duration::from_secs(1),
            ..NO_COPIES
        },
    )
    .await;
    one.accept_long(shared_lane(1), 0..5).await;
    bounded(one.outbox.flush(Duration::ZERO)).await;
    two.accept(shared_lane(1), 5..10).await;
    two.holds(5).await;
    crashing.crash().await;
    one.membership.abort();
    // A request of the dead member may still be on its way. It ends with its connection.
    world.receiver.down().await;
    world.receiver.answer(Answer::Accept);
    world.receiver.up().await.unwrap();
    world.counts(|counts| counts.samples == 5).await;
    assert_eq!(
        arrived(&world.receiver, shared_lane(1)),
        Vec::from_iter(5..10)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn what_no_member_has_room_for_stays_in_the_log_and_is_reported() {
    let mut world = World::new().await;
    world.options.log.max_bytes = Some(5 << 20);
    let ([one, two], [leaving, _sending]) = pair(&world, DEFAULT).await;
    let mut number = 0;
    while two.outbox.accept(&[large_record(number)]).await.is_ok() {
        number += 1;
    }
    one.accept(shared_lane(1), 0..5).await;
    assert_eq!(
        one.leave(leaving, Duration::ZERO).await.log().lag_records,
        5
    );
    let report = "the member one is gone with 5 undelivered records";
    eventually("it is reported", async || {
        two.outbox.delay().filter(|text| text.contains(report))
    })
    .await;
    assert!(two.outbox.logs.adopted().is_empty());
}

/// After a partition, both sides have scrapes of the same slots.
#[tokio::test]
async fn records_that_another_member_has_sent_cost_no_others() {
    let mut world = World::new().await;
    world.options.batching.max_items = 300;
    // Parts of different series are sent at the same time, so the answer depends on the content of a request.
    let store = store::Store::of(&mut world).await;
    let fresh = shared_lane(299);
    store.refuse(move |sample| (sample.lane != fresh).then_some((400, "out of order sample")));
    let outbox = world.open().await;
    let pieces: Vec<Piece> = (0..300)
        .map(|key| record("test", shared_lane(key), 1))
        .collect();
    outbox.accept(&pieces).await.unwrap();
    let _sending = send(&outbox);
    store.has(1).await;
    wait_for_count(&outbox, |metrics| &metrics.rejected_items, 299).await;
    let lanes: Vec<u64> = store.stored().iter().map(|sample| sample.lane).collect();
    assert_eq!(lanes, [fresh]);
    assert!(store.requests() < 2 * 300, "{} requests", store.requests());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_that_is_behind_stays_in_order_when_its_lane_moves() {
    let mut world = World::new().await;
    let store = store::Store::of(&mut world).await;
    store.refuse(|sample| (sample.tenant == "limited" && sample.time == 0).then_some((429, "")));
    let ([one, two], _sending) = pair(&world, DEFAULT).await;
    let limited = |time| Piece {
        tenant: Some("limited".into()),
        ..record("test", shared_lane(1), time)
    };
    one.outbox.accept(&[limited(0)]).await.unwrap();
    one.accept(shared_lane(1), 0..5).await;
    store.has(5).await;
    bounded(one.outbox.flush(Duration::ZERO)).await;
    two.outbox.accept(&[limited(1)]).await.unwrap();
    two.holds(1).await;
    store.refuse(|_| None);
    store.has(7).await;
    store.assert_order();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_is_removed_when_its_owner_has_caught_up() {
    let world = World::new().await;
    let ([one, two], _sending) = pair(&world, DEFAULT).await;
    one.accept(shared_lane(1), 0..5).await;
    one.is_copied().await;
    assert_eq!(two.outbox.logs.copies().len(), 1);
    assert_eq!(two.outbox.log().lag_records, 0, "a copy is no backlog");
    assert!(
        two.outbox
            .logs
            .link
            .get()
            .unwrap()
            .lock()
            .status()
            .copy_bytes
            < 1 << 20
    );
    world.receiver.answer(Answer::Accept);
    let copies = two.options.directory.join("copies");
    eventually("the copy is removed", async || {
        std::fs::read_dir(&copies)
            .unwrap()
            .next()
            .is_none()
            .then_some(())
    })
    .await;
    assert_eq!(
        arrived(&world.receiver, shared_lane(1)),
        Vec::from_iter(0..5)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_gives_way_to_the_data_of_its_holder() {
    let mut world = World::new().await;
    world.options.log.max_bytes = Some(16 << 20);
    let ([one, two], _sending) = pair(&world, DEFAULT).await;
    one.accept(shared_lane(1), 0..5).await;
    one.is_copied().await;
    let mut number = 0;
    while two.outbox.accept(&[large_record(number)]).await.is_ok() {
        number += 1;
    }
    one.has_status("the backlog has no copy", |status| {
        status.uncopied_records == 5
            && status.lack_of_copy.as_deref() == Some("two: its WAL has no room")
    })
    .await;
    two.has_status("the copy is gone", |status| status.copy_bytes == 0)
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_ends_the_wait_for_a_dead_member() {
    let world = World::new().await;
    let ([one, two], [crashing, _sending]) = pair(&world, NO_COPIES).await;
    one.accept_long(shared_lane(1), 0..5).await;
    bounded(one.outbox.flush(Duration::ZERO)).await;
    assert!(!two.ownership.end_backlog_wait("one"), "it is alive");
    one.crash(crashing).await;
    two.accept(shared_lane(1), 5..10).await;
    two.holds(5).await;
    two.sees_staying(0).await;
    world.receiver.down().await;
    world.receiver.answer(Answer::Accept);
    world.receiver.up().await.unwrap();
    assert!(two.ownership.end_backlog_wait("one"));
    world.counts(|counts| counts.samples == 5).await;
    assert_eq!(
        arrived(&world.receiver, shared_lane(1)),
        Vec::from_iter(5..10)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_endpoint_stays_the_same_destination_with_a_sibling_or_with_another_url() {
    for (names, is_same) in [(&["a"][..], true), (&["b", ""], true), (&["b"], false)] {
        let world = World::new().await;
        world.receiver.answer(Answer::Refuse(503));
        let one = member(&world, "one", None, DEFAULT).await;
        let two = member(&world, "two", Some(&one), Setup { names, ..DEFAULT }).await;
        let [leaving, _sending] = [send(&one.outbox), send(&two.outbox)];
        eventually("they have met", async || {
            (one.ownership.peers().len() == 2
                && two.destination().dispatcher().backlogs().is_ready())
            .then_some(())
        })
        .await;
        one.accept(shared_lane(1), 0..5).await;
        if is_same {
            one.is_copied().await;
        }
        one.leave(leaving, Duration::ZERO).await;
        assert_eq!(
            two.outbox.log().lag_records,
            if is_same { 5 } else { 0 },
            "{names:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_small_copy_grows_with_large_records() {
    let world = World::new().await;
    let ([one, two], [crashing, _sending]) = pair(&world, DEFAULT).await;
    one.accept(shared_lane(1), 0..5).await;
    one.is_copied().await;
    let large = Vec::from_iter((0..3).map(large_record));
    one.outbox.accept_all(&large, false).await.unwrap();
    one.is_copied().await;
    one.crash(crashing).await;
    two.has_status("it is adopted", |status| status.adopted_records == 8)
        .await;
    world.receiver.answer(Answer::Accept);
    let items: u64 = large.iter().map(|piece| u64::from(piece.items)).sum();
    wait_for_count(&two.outbox, |metrics| &metrics.sent_items, 5 + items).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn duplicates_cost_no_request_and_late_scrapes_are_not_searched() {
    for takes_late_data in [false, true] {
        let mut world = World::new().await;
        world.options.policy = Policy::default().with_series();
        world.options.batching.max_items = 100;
        let store = store::Store::of(&mut world).await;
        let one = member(&world, "one", None, DEFAULT).await;
        let two = member(&world, "two", Some(&one), DEFAULT).await;
        // The second member has the same slots and earlier ones, and sends nothing until the first has delivered.
        two.accept_metric("up", shared_lane(1), 1..601).await;
        two.report_no_backlog();
        let _first = send(&one.outbox);
        one.accept_metric("up", shared_lane(1), 301..601).await;
        store.has(300).await;
        store.refuse(|_| Some((503, "")));
        let _second = send(&two.outbox);
        eventually("the records are late", async || {
            two.destination()
                .dispatcher()
                .is_holding(LogName::Own)
                .then_some(())
        })
        .await;
        store.refuse(move |sample| {
            (!takes_late_data && sample.time < 601).then_some((400, "out of order sample"))
        });
        let before = store.requests();
        two.has_status("all is settled", |status| status.backlog_records == 0)
            .await;
        let metrics = two.outbox.figures();
        let counts = [&metrics.sent_items, &metrics.rejected_items]
            .map(|count| count.load(std::sync::atomic::Ordering::Relaxed));
        assert_eq!(counts, if takes_late_data { [300, 0] } else { [0, 300] });
        // A search would take a request for each record.
        assert!(
            takes_late_data || store.requests() <= before + 20,
            "{} requests",
            store.requests() - before
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pushed_series_with_the_timestamps_of_other_series_are_no_duplicates() {
    let mut world = World::new().await;
    world.options.policy = Policy::default().with_series();
    let store = store::Store::of(&mut world).await;
    let one = member(&world, "one", None, DEFAULT).await;
    let two = member(&world, "two", Some(&one), DEFAULT).await;
    let (pushed, scraped) = (pushed_lane(1), shared_lane(2));
    two.accept_metric("calls_of_two", pushed, 1..6).await;
    two.accept_metric("up", scraped, 1..4).await;
    two.report_no_backlog();
    let _first = send(&one.outbox);
    one.accept_metric("calls_of_one", pushed, 1..11).await;
    one.accept_metric("up", scraped, 1..11).await;
    one.outbox.flush(LONG).await;
    store.has(20).await;
    store.refuse(|_| Some((503, "")));
    let _second = send(&two.outbox);
    // The marks of both lanes come in one report.
    eventually("the scrapes are dropped", async || {
        (two.outbox.log().lag_records <= 5).then_some(())
    })
    .await;
    assert_eq!(two.outbox.log().lag_records, 5);
    store.refuse(|_| None);
    store.has(25).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pushed_series_are_delivered_behind_the_mark_that_other_series_have_raised() {
    let mut world = World::new().await;
    world.options.policy = Policy::default().with_series();
    let store = store::Store::of(&mut world).await;
    let one = member(&world, "one", None, DEFAULT).await;
    let two = member(&world, "two", Some(&one), DEFAULT).await;
    // The request has a late scrape, and span metrics that only the second member writes.
    two.accept_metric("up", shared_lane(1), 1..4).await;
    two.accept_metric("calls_of_two", shared_lane(2), 1..6)
        .await;
    two.report_no_backlog();
    let _first = send(&one.outbox);
    one.accept_metric("up", shared_lane(1), 10..11).await;
    one.accept_metric("calls_of_one", shared_lane(2), 10..11)
        .await;
    store.has(2).await;
    store.refuse(|_| Some((503, "")));
    let _second = send(&two.outbox);
    eventually("the records are late", async || {
        let is_holding = two.destination().dispatcher().is_holding(LogName::Own);
        is_holding.then_some(())
    })
    .await;
    store.refuse(|sample| (sample.metric == "up").then_some((400, "out of order sample")));
    two.has_status("all is settled", |status| status.backlog_records == 0)
        .await;
    let metrics = two.outbox.figures();
    let counts = [&metrics.sent_items, &metrics.rejected_items].map(count);
    assert_eq!(counts, [5, 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_starts_alone_holds_no_sample_back() {
    let check = async |refusal: (u16, &'static str)| {
        let mut world = World::new().await;
        let store = store::Store::of(&mut world).await;
        store.refuse(move |sample| (sample.time == 0).then_some(refusal));
        let nobody = alloy_testing::process::free_addresses(1).unwrap()[0].to_string();
        let alone = member_that_joins(&world, "alone", Some(nobody), DEFAULT).await;
        let _sending = send(&alone.outbox);
        alone.accept(shared_lane(1), 0..1).await;
        wait_for_count(&alone.outbox, |metrics| &metrics.rejected_items, 1).await;
        alone.accept(shared_lane(2), 1..6).await;
        wait_for_count(&alone.outbox, |metrics| &metrics.sent_items, 5).await;
    };
    tokio::join!(
        check((400, "out of order sample")),
        check((400, "duplicate sample for timestamp")),
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_drops_of_an_ha_tracker_are_a_loss_only_in_a_cluster() {
    let world = World::new().await;
    world
        .receiver
        .answer(Answer::RefuseSaying(202, "replicas did not match"));
    let one = member(&world, "one", None, DEFAULT).await;
    let _member = send(&one.outbox);
    one.accept(shared_lane(1), 0..5).await;
    wait_for_count(&one.outbox, |metrics| &metrics.rejected_items, 5).await;

    let replica = Outbox::open(world.options.clone()).unwrap();
    let _replica = send(&replica);
    let full_request = Vec::from_iter((0..10).map(|number| record("test", 1, number)));
    replica.accept(&full_request).await.unwrap();
    wait_for_count(&replica, |metrics| &metrics.sent_items, 10).await;
}

/// Only the WAL has a copy.
#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_that_fails_alone_keeps_its_copy_and_survives_its_member() {
    let mut world = World::new().await;
    world.options.policy = world.options.policy.with_tenants();
    let store = store::Store::of(&mut world).await;
    store.refuse(|sample| (sample.tenant == "a").then_some((503, "")));
    let ([one, _two], [crashing, _sending]) = pair(&world, DEFAULT).await;
    let of_tenant = |number| Piece {
        tenant: Some("a".into()),
        ..record("test", 7, number)
    };
    one.outbox.accept(&[0, 1, 2].map(of_tenant)).await.unwrap();
    store.gets(5).await;
    one.accept(8, 0..1).await;
    store.has(1).await;
    store.gets(store.requests() + 10).await;
    assert_eq!(one.outbox.sender.set_aside().items(), 0);
    one.is_copied().await;
    one.crash(crashing).await;
    store.refuse(|_| None);
    let is_stored = async || {
        let of_tenant = store.stored().into_iter().filter(|one| one.tenant == "a");
        (of_tenant.count() == 3).then_some(())
    };
    eventually("the other member sends the copy", is_stored).await;
}

/// The records that wait for the adopted ones are in no lane, and would fill the log.
#[tokio::test(flavor = "multi_thread")]
async fn a_failing_tenant_stops_no_other_on_the_member_that_has_adopted_its_backlog() {
    let mut world = World::new().await;
    world.options.policy = world.options.policy.with_tenants();
    let log = &mut world.options.log;
    (log.segment_bytes, log.max_bytes) = (64 << 10, Some(2 << 20));
    let store = store::Store::of(&mut world).await;
    store.refuse(|sample| (sample.tenant == "a").then_some((503, "")));
    let ([one, two], [leaving, _sending]) = pair(&world, DEFAULT).await;
    let of_tenant = |number| Piece {
        tenant: Some("a".into()),
        ..record("test", shared_lane(1), number)
    };
    one.outbox.accept(&[0, 1, 2].map(of_tenant)).await.unwrap();
    store.gets(5).await;
    one.leave(leaving, PATIENCE).await;
    two.outbox.accept(&[3, 4].map(of_tenant)).await.unwrap();
    two.holds(2).await;
    // These are twice as large as the log.
    for number in 0..500 {
        let accept = async || two.outbox.accept(&[large_record(number)]).await.ok();
        eventually("the log has room", accept).await;
    }
    store.has(1000).await;
    assert_eq!(two.outbox.sender.set_aside().items(), 5);
    store.refuse(|_| None);
    store.has(1005).await;
    store.assert_order();
}

#[tokio::test(flavor = "multi_thread")]
async fn data_that_waits_apart_is_no_duplicate_of_the_rest_of_its_scrape_after_a_hand_over() {
    let mut world = World::new().await;
    let store = store::Store::of(&mut world).await;
    store.refuse(|sample| (sample.metric == "bad").then_some((503, "")));
    let ([one, _two], [leaving, _sending]) = pair(&world, DEFAULT).await;
    one.accept(shared_lane(1), 1..10).await;
    store.has(9).await;
    let mut pieces = vec![record("bad", shared_lane(1), 5)];
    let set_aside = one.outbox.sender.set_aside().clone();
    let level = crate::wal::set_aside::Level::Resent;
    set_aside.append(level, &mut pieces, None).await.unwrap();
    let left = one.leave(leaving, PATIENCE).await;
    assert_eq!(left.undelivered_records(), 0);
    store.refuse(|_| None);
    store.has(10).await;
}

/// Returns a member whose records wait for a flush, and another member.
async fn pair_before_flush(world: &World) -> ([Member; 2], [Sending; 2]) {
    let setup = Setup {
        deadline: LONG,
        ..DEFAULT
    };
    let one = member(world, "one", None, setup).await;
    let two = member(world, "two", Some(&one), DEFAULT).await;
    let sending = [send(&one.outbox), send(&two.outbox)];
    one.sees_staying(1).await;
    two.sees_staying(1).await;
    one.accept(shared_lane(1), 0..5).await;
    ([one, two], sending)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_flush_of_a_target_that_moves_ends_at_a_failure_and_its_next_samples_wait() {
    let mut world = World::new().await;
    world.options.policy = Policy::default().with_series();
    world.receiver.answer(Answer::Refuse(503));
    let ([one, two], _sending) = pair_before_flush(&world).await;
    bounded(one.outbox.flush(LONG)).await;
    two.accept(shared_lane(1), 5..10).await;
    two.holds(5).await;
    world.receiver.answer(Answer::Accept);
    bounded(one.outbox.flush(Duration::ZERO)).await;
    world.counts(|counts| counts.samples == 10).await;
    assert!(arrived(&world.receiver, shared_lane(1)).is_sorted());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flush_in_a_cluster_waits_for_a_slow_answer_and_for_a_retry_of_other_data() {
    for policy in [Policy::default().with_series(), Policy::default()] {
        let mut world = World::new().await;
        world.options.policy = policy;
        let store = store::Store::of(&mut world).await;
        store.delay(|_| Duration::from_millis(300));
        let mut fails = !policy.has_series;
        store.fail_with(503, move |_| std::mem::take(&mut fails));
        let ([one, _two], _sending) = pair_before_flush(&world).await;
        bounded(one.outbox.flush(LONG)).await;
        assert_eq!(one.outbox.log().lag_records, 0);
    }
}

impl crate::wal::endpoint_log::EndpointLog {
    /// Stores pieces with their stamps, as a copy that is then adopted.
    async fn accept_stamped(&self, pieces: &[(u64, crate::Piece)]) -> Result<(), crate::Error> {
        let entries: Vec<_> = pieces.iter().cloned().map(Some).collect();
        self.accept_copied(&entries).await?;
        self.count_accepted(pieces.iter().map(|(_, piece)| u64::from(piece.items)).sum());
        Ok(())
    }
}
