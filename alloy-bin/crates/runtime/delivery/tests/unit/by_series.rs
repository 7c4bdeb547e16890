//! Tests of an endpoint that stores nothing of a request with a bad series, as Prometheus does.

use super::store::{Sample, Store, page};
use super::*;
use alloy_formats::SeriesList;
use alloy_formats::telemetry::shared_lane;

const LATE: (u16, &str) = (400, "out of order sample");
const DUPLICATE: (u16, &str) = (400, "duplicate sample for timestamp");
const METRICS: [&str; 4] = ["up", "a", "b", "c"];
const REPORT: [&str; 2] = ["up", "scrape_duration_seconds"];

struct Setup {
    store: Store,
    outbox: Outbox,
    _sending: Sending,
    world: World,
}

impl Setup {
    async fn new() -> Self {
        Setup::with_requests_of(10_000).await
    }

    async fn with_requests_of(items: usize) -> Self {
        let mut world = World::new().await;
        world.options.policy = Policy::default().with_series();
        world.options.batching.max_items = items;
        let store = Store::of(&mut world).await;
        let outbox = world.open().await;
        Setup {
            store,
            _sending: send(&outbox),
            outbox,
            world,
        }
    }

    /// Delivers the pieces, and returns the numbers of requests and of stored samples.
    async fn deliver(&self, pieces: &[Piece]) -> (usize, usize) {
        self.deliver_and_leave(pieces, 0).await
    }

    /// Works like `deliver`. `left` is the number of all samples so far that count as sent by another member.
    async fn deliver_and_leave(&self, pieces: &[Piece], left: u64) -> (usize, usize) {
        let before = (self.store.requests(), self.store.stored().len());
        self.outbox.accept(pieces).await.unwrap();
        bounded(self.outbox.flush(LONG)).await;
        let metrics = self.outbox.figures();
        assert_eq!(count(&metrics.sent_items), self.store.stored().len() as u64);
        assert_eq!(
            count(&metrics.sent_items) + count(&metrics.rejected_items) + left,
            count(&metrics.accepted_items)
        );
        (
            self.store.requests() - before.0,
            self.store.stored().len() - before.1,
        )
    }
}

#[tokio::test]
async fn a_bad_metric_is_searched_twice_and_arrives_as_soon_as_it_is_taken() {
    let setup = Setup::new().await;
    let deliver = async |time| setup.deliver(&[page(7, time, &METRICS, 50)]).await;
    setup
        .store
        .refuse(|sample| ["b", "c"].contains(&&*sample.metric).then_some(LATE));
    assert_eq!(
        deliver(1).await,
        (3 + 2 * 99, 100),
        "the halves by metric, and each bad series alone"
    );
    assert_eq!(deliver(2).await, (2 + 2 * 99, 100));
    assert_eq!(
        deliver(3).await,
        (3, 100),
        "the good series, and each bad metric"
    );
    setup
        .store
        .refuse(|sample| (sample.metric == "c").then_some(LATE));
    assert_eq!(deliver(4).await, (3, 150));
    setup.store.refuse(|_| None);
    assert_eq!(deliver(5).await, (2, 200));
    assert_eq!(deliver(6).await, (1, 200));
    setup.store.assert_order();
}

#[tokio::test]
async fn no_good_sample_is_dropped_however_many_are_bad() {
    for (seed, percent) in [(1, 5), (2, 50), (3, 97)] {
        let setup = Setup::new().await;
        let is_bad = move |Sample {
                               metric,
                               lane,
                               index,
                               time,
                               ..
                           }: &Sample| {
            twox_hash::XxHash64::oneshot(seed, format!("{metric} {lane} {index} {time}").as_bytes())
                % 100
                < percent
        };
        let pieces: Vec<Piece> = (1..4)
            .flat_map(|time| [7, 8].map(|lane| page(lane, time, &METRICS, 10)))
            .collect();
        setup
            .store
            .refuse(move |sample| is_bad(sample).then_some(LATE));
        let (_, stored) = setup.deliver(&pieces).await;
        let all = Setup::new().await;
        all.deliver(&pieces).await;
        assert_eq!(
            stored,
            all.store
                .stored()
                .iter()
                .filter(|sample| !is_bad(sample))
                .count(),
            "seed {seed}"
        );
        setup.store.assert_order();
    }
}

#[tokio::test]
async fn a_target_that_was_late_for_a_while_loses_no_later_scrape() {
    let setup = Setup::new().await;
    setup
        .store
        .refuse(|sample| (sample.lane == 8 || sample.time < 4).then_some(LATE));
    let scrapes = |times: &[i64]| -> Vec<Piece> {
        times
            .iter()
            .flat_map(|time| [7, 8].map(|lane| page(lane, *time, &METRICS, 5)))
            .collect()
    };
    setup.deliver(&scrapes(&[1])).await;
    setup.deliver(&scrapes(&[2])).await;
    let (requests, stored) = setup.deliver(&scrapes(&[3, 4, 5])).await;
    assert!(
        requests < 20 && stored == 40,
        "{stored} samples in {requests} requests"
    );
}

#[tokio::test]
async fn slots_that_another_member_has_scraped_too_cost_no_later_sample() {
    let setup = Setup::new().await;
    let scrape = |time| page(shared_lane(7), time, &METRICS, 2);
    setup
        .store
        .refuse(|sample| (sample.metric == "a" && sample.time < 4).then_some(DUPLICATE));
    setup.deliver(&[scrape(1)]).await;
    setup.deliver(&[scrape(2)]).await;
    assert_eq!(setup.deliver(&[3, 4, 5].map(scrape)).await.1, 3 * 8 - 2);
    setup.store.assert_order();
}

#[tokio::test]
async fn a_scrape_that_another_member_has_overtaken_is_not_searched() {
    let setup = Setup::new().await;
    let scrape = |time| {
        [
            page(shared_lane(7), time, &["a", "b"], 200),
            page(shared_lane(7), time, &["up"], 1),
        ]
    };
    setup.store.refuse(|_| Some(LATE));
    let (requests, _) = setup.deliver(&scrape(1)).await;
    assert!(requests < 50, "{requests}");
    // The page has old timestamps, which is not the work of another member.
    setup
        .store
        .refuse(|sample| (sample.metric != "up" && sample.index != 101).then_some(LATE));
    assert_eq!(setup.deliver(&scrape(2)).await.1, 3);
}

/// Returns the scrapes of a shared target with 100 samples and a report.
fn shared_scrapes(times: std::ops::Range<i64>) -> Vec<Piece> {
    let scrape = |time| {
        [
            page(shared_lane(7), time, &["a", "b"], 50),
            page(shared_lane(7), time, &REPORT, 1),
        ]
    };
    times.flat_map(scrape).collect()
}

/// The other side of a split delivers each slot first, with the same `up`.
#[tokio::test]
async fn a_duplicate_slot_after_late_scrapes_is_not_searched() {
    let setup = Setup::new().await;
    let other_has_delivered = |slot| {
        setup.store.refuse(move |sample| match sample.time {
            time if time < slot => Some(LATE),
            time if time == slot && sample.metric != "up" => Some(DUPLICATE),
            _ => None,
        });
    };
    other_has_delivered(2);
    let (requests, stored) = setup.deliver_and_leave(&shared_scrapes(0..3), 101).await;
    assert!(requests < 15 && stored == 1, "{requests}, {stored}");
    other_has_delivered(5);
    let (requests, stored) = setup.deliver_and_leave(&shared_scrapes(3..6), 202).await;
    assert!(requests < 15 && stored == 1, "{requests}, {stored}");
    // The other side no longer reaches the target, and delivers only reports.
    let is_report = |sample: &Sample| REPORT.contains(&&*sample.metric);
    setup
        .store
        .refuse(move |sample| (sample.time == 6 && is_report(sample)).then_some(LATE));
    let page = setup.deliver_and_leave(&shared_scrapes(6..7), 202).await;
    assert_eq!(page.1, 100);
    // The other side has stopped.
    let fresh = setup.deliver_and_leave(&shared_scrapes(7..9), 202).await;
    assert_eq!(fresh.1, 2 * 102);
    let next = setup.deliver_and_leave(&shared_scrapes(9..10), 202).await;
    assert_eq!(next.1, 102);
    setup.store.assert_order();
}

/// The other side could not reach the target in its last slot, so the endpoint has only its report.
#[tokio::test]
async fn a_slot_with_another_up_after_late_scrapes_loses_only_its_report() {
    let setup = Setup::new().await;
    setup.store.refuse(|sample| match sample.time {
        0 | 1 => Some(LATE),
        2 if REPORT.contains(&&*sample.metric) => Some(DUPLICATE),
        _ => None,
    });
    assert_eq!(setup.deliver(&shared_scrapes(0..4)).await.1, 100 + 102);
    setup.store.assert_order();
}

/// One series has a value for its timestamp already, but no other member has scraped the slot.
#[tokio::test]
async fn one_duplicate_sample_after_late_scrapes_costs_no_other_sample() {
    let setup = Setup::new().await;
    setup.store.refuse(|sample| match sample.time {
        0 | 1 => Some(LATE),
        2 if sample.metric == "a" && sample.index == 0 => Some(DUPLICATE),
        _ => None,
    });
    assert_eq!(setup.deliver(&shared_scrapes(0..4)).await.1, 2 * 102 - 1);
    setup.store.assert_order();
}

/// The other side delivers its next slot after the first answer. If it has only the report for that, the page is not late.
#[tokio::test]
async fn a_duplicate_that_becomes_late_is_searched_only_if_its_page_is_not_late() {
    for is_page_late in [true, false] {
        let setup = Setup::new().await;
        let mut first_answer = Some(DUPLICATE);
        setup.store.refuse(move |sample| {
            let is_late = is_page_late || REPORT.contains(&&*sample.metric);
            first_answer.take().or(is_late.then_some(LATE))
        });
        let (requests, stored) = setup.deliver(&shared_scrapes(0..1)).await;
        assert_eq!(stored, if is_page_late { 0 } else { 100 });
        assert!(requests < 20, "{requests} requests");
    }
}

/// A member returns with 24 scrapes of 47 targets, and goes on after a pause.
#[tokio::test]
async fn an_overtaken_backlog_is_given_up_after_one_probe_for_each_scrape_and_kept() {
    let setup = Setup::with_requests_of(2000).await;
    setup
        .store
        .refuse(|sample| (sample.time < 1000).then_some(LATE));
    let mut pieces = Vec::new();
    for time in (0..24).chain(300..303).map(|slot| 5 * slot) {
        for target in (0..47).map(shared_lane) {
            pieces.extend([
                page(target, time, &["a", "b"], 11),
                page(target, time, &REPORT, 1),
            ]);
        }
    }
    let (requests, stored) = setup.deliver(&pieces).await;
    assert_eq!(stored, 3 * 47 * 24);
    // Each late scrape takes one probe. The first one of a target takes four, and has to be found.
    assert!(requests < (24 + 12) * 47, "{requests} requests");
    let folder = crate::RefusedFolder::of_log(&setup.world.options.directory);
    let entries = folder
        .numbers()
        .unwrap()
        .into_iter()
        .flat_map(|number| folder.read(number).unwrap());
    assert_eq!(
        entries.map(|entry| entry.items()).sum::<u64>(),
        24 * 47 * 24
    );
    setup.store.assert_order();
}

/// The late scrapes are a request that is repeated after a crash, or the part of a backlog that is too old.
#[tokio::test]
async fn the_end_of_late_scrapes_without_a_pause_costs_no_valid_sample() {
    for late in [20, 120] {
        let setup = Setup::with_requests_of(200).await;
        let mut has_newer = false;
        setup.store.refuse(move |sample| {
            let is_probe = sample.metric == "scrape_duration_seconds";
            let is_late = sample.time < late || is_probe && has_newer && sample.time < 149;
            has_newer |= is_probe && sample.time == 149;
            is_late.then_some((400, "too old sample"))
        });
        let metrics = ["up", "a", "b", "scrape_duration_seconds"];
        let pieces = Vec::from_iter((0..200).map(|time| page(7, time, &metrics, 1)));
        let (_, stored) = setup.deliver(&pieces).await;
        assert_eq!(stored, 4 * (200 - late as usize), "{late}");
    }
}

#[test]
fn a_series_has_one_key_in_both_versions() {
    let older = page(7, 1, &METRICS, 2);
    let lists = [&older, &newer::in_newer(older.clone())]
        .map(|piece| SeriesList::read(&piece.body).unwrap());
    let keys: Vec<_> = lists[0].keys().collect();
    assert!(keys[0].is_of("up") && keys[0].metric() == keys[4].metric() && keys[0] != keys[4]);
    for list in lists {
        assert_eq!(list.keys().collect::<Vec<_>>(), keys);
        let part = list.part([1, 6]);
        let chosen: Vec<_> = SeriesList::read(&part.body).unwrap().keys().collect();
        assert_eq!((part.items, chosen), (2, vec![keys[1], keys[6]]));
    }
    assert!(
        SeriesList::read(&compress(b"\x1a\x00")).is_none(),
        "metadata"
    );
}
