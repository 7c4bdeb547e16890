//! Logs that store the series of records from time to time, and in between only their points.

use super::newer::{in_newer, speak_newer};
use super::*;
use alloy_formats::{Changes, decompress, pack_points, raw_samples, with_points};
use alloy_testing::messages::WriteRequest;

/// The series of a page. Their labels take far more room than their points.
const SERIES: usize = 40;

async fn world() -> World {
    let mut world = World::new().await;
    world.options.batching.form.with_points = Some(with_points);
    world.options.batching.max_items = 3 * SERIES;
    world
}

/// A record with one sample for each series of a target.
fn page(lane: u64, number: i64) -> Piece {
    let lane_text = lane.to_string();
    let mut batch = SampleBatch::new(lane);
    for index in 0..SERIES {
        let word = twox_hash::XxHash64::oneshot(lane, &index.to_le_bytes());
        let id = format!("{word:016x}{:016x}", word.rotate_left(7));
        batch.push(
            [
                ("__name__", "test"),
                ("id", id.as_str()),
                ("lane", &lane_text),
            ],
            number,
            number as f64,
        );
    }
    let points: Vec<_> = batch
        .iter()
        .map(|sample| (sample.timestamp_ms, sample.value))
        .collect();
    // The log stores raw samples as differences, and packed ones as they are.
    let packed = if lane.is_multiple_of(2) {
        raw_samples(&points, &Changes::default())
    } else {
        pack_points(&points)
    };
    let series = Series {
        fingerprint: lane.into(),
        points: packed.into(),
    };
    Piece {
        items: SERIES as u32,
        series: Some(series),
        ..piece(&batch, number)
    }
}

/// Checks that each series of the lane has all samples in order, and returns the number of series.
fn check(receiver: &Receiver, lane: u64, numbers: std::ops::Range<i64>) {
    let (lane, expected) = (lane.to_string(), Vec::from_iter(numbers));
    receiver.inspect(|recorded| {
        let mut count = 0;
        for (_, series) in recorded.series_with(&[("__name__", "test"), ("lane", lane.as_str())]) {
            let arrivals = series.arrivals.iter();
            assert_eq!(
                arrivals
                    .map(|arrival| arrival.timestamp_ms)
                    .collect::<Vec<_>>(),
                expected
            );
            assert!(
                series
                    .arrivals
                    .iter()
                    .all(|arrival| arrival.value_bits == (arrival.timestamp_ms as f64).to_bits())
            );
            count += 1;
        }
        assert_eq!(count, SERIES, "series of lane {lane}");
    });
}

#[tokio::test]
async fn a_tool_reads_the_bodies_of_records_that_have_only_points() {
    let world = world().await;
    let outbox = world.open().await;
    let pages: Vec<Piece> = (0..40)
        .map(|number| page(number as u64 % 2, number))
        .collect();
    for page in &pages {
        outbox
            .accept(std::slice::from_ref(page))
            .await
            .expect("there is room");
    }
    assert!(
        outbox.log().lag_bytes < 20 * pages[0].body.len() as u64,
        "most records refer to others"
    );
    let log = alloy_wal::Inspection::open(&world.options.directory).expect("a log");
    let mut bodies = Vec::new();
    let unreadable = crate::read_bodies(&log, with_points, |body| bodies.push(decompress(body)));
    assert_eq!(unreadable.expect("readable"), 0);
    assert_eq!(
        bodies,
        pages
            .iter()
            .map(|page| decompress(&page.body))
            .collect::<Vec<_>>()
    );
}

#[tokio::test]
async fn delivered_records_leave_the_memory_although_their_bases_stay_on_the_disk() {
    let world = world().await;
    let outbox = world.open().await;
    let pages = Vec::from_iter((0..30).map(|number| page(0, number)));
    for page in pages.chunks(1) {
        outbox.accept(page).await.expect("there is room");
    }
    let sending = send(&outbox);
    eventually("the cache is empty", async || {
        let stats = outbox.endpoint_log.for_dispatcher().wal.stats();
        (stats.memory_bytes == 0 && outbox.log().lag_records == 0).then_some(())
    })
    .await;
    sending.stop().await;
    check(&world.receiver, 0, 0..30);
}

/// The endpoint is away, the agent dies and comes back: all that was accepted arrives with its labels, in
/// its order, and once. Most of it was stored without labels.
#[tokio::test]
async fn points_find_their_series_after_a_crash() {
    let mut world = world().await;
    for newer in [false, true] {
        if newer {
            speak_newer(&mut world.options);
        }
        world.options.directory = world.folder.path().join(format!("log-{newer}"));
        let lanes = if newer { 10..12 } else { 0..2 };
        let pages = |number| {
            let pages = lanes.clone().map(move |lane| page(lane, number));
            pages
                .map(|page| if newer { in_newer(page) } else { page })
                .collect::<Vec<_>>()
        };
        world.receiver.answer(Answer::Refuse(500));
        let outbox = world.open().await;
        let sending = send(&outbox);
        for number in 0..100 {
            outbox.accept(&pages(number)).await.expect("there is room");
        }
        let (log, body) = (outbox.log().lag_bytes, pages(0)[0].body.len() as u64);
        assert!(log < 18 * body, "{log} bytes for 200 pages of {body} bytes");
        sending.crash().await;
        drop(outbox);

        let outbox = world.open().await;
        for number in 100..120 {
            outbox.accept(&pages(number)).await.expect("there is room");
        }
        world.receiver.answer(Answer::Accept);
        let before = world.receiver.counts().samples;
        let sending = send(&outbox);
        let counts = world
            .counts(|counts| counts.samples == before + (2 * 120 * SERIES) as u64)
            .await;
        assert_eq!(
            (counts.duplicate_samples, counts.out_of_order_samples),
            (0, 0)
        );
        sending.stop().await;
        lanes.for_each(|lane| check(&world.receiver, lane, 0..120));
        assert_eq!(count(&outbox.figures().rejected_items), 0);
    }
}

/// The log frees its segments although later records refer to earlier ones, and keeps what they need. All
/// that is accepted is several times as large as the log.
#[tokio::test]
async fn a_small_log_goes_on_forever() {
    let mut world = world().await;
    world.options.log.segment_bytes = 16 << 10;
    world.options.log.max_bytes = Some(160 << 10);
    world.options.batching.deadline = Duration::from_millis(1);
    let outbox = world.open().await;
    let sending = send(&outbox);
    for number in 0..1000 {
        let pages: Vec<Piece> = (0..2).map(|lane| page(lane, number)).collect();
        eventually("the log has room", async || {
            outbox.accept(&pages).await.ok()
        })
        .await;
    }
    sending.stop().await;
    (0..2).for_each(|lane| check(&world.receiver, lane, 0..1000));
    let log = outbox.log();
    assert!(
        log.disk_bytes <= 160 << 10 && log.damaged_records + log.dropped_records == 0,
        "{log:?}"
    );
}

/// A log that is full of undelivered data takes new data when the endpoint is back.
#[tokio::test]
async fn a_full_log_with_references_takes_again_when_the_endpoint_is_back() {
    let mut world = world().await;
    world.options.log.segment_bytes = 16 << 10;
    world.options.log.max_bytes = Some(160 << 10);
    world.receiver.answer(Answer::Refuse(500));
    let outbox = world.open().await;
    let sending = send(&outbox);
    let mut next = 0;
    while outbox.accept(&[page(0, next)]).await.is_ok() {
        next += 1;
        assert!(next < 100_000, "the log is never full");
    }
    world.receiver.answer(Answer::Accept);
    for number in next..next + 200 {
        eventually("there is room again", async || {
            outbox.accept(&[page(0, number)]).await.ok()
        })
        .await;
    }
    sending.stop().await;
    check(&world.receiver, 0, 0..next + 200);
}

/// One bit flips in each record in turn, before or after that record is delivered. Then the agent starts again.
#[tokio::test]
async fn a_damaged_record_costs_only_its_own_samples() {
    const PAGES: i64 = 6;
    for (damaged, delivered) in (0..PAGES).flat_map(|damaged| [(damaged, 0), (damaged, 4)]) {
        let mut world = world().await;
        world.options.batching.deadline = Duration::from_millis(1);
        let outbox = world.open().await;
        for number in 0..PAGES {
            outbox
                .accept(&[page(0, number), page(1, number)])
                .await
                .expect("there is room");
        }
        outbox.durable().await;
        let log = outbox.endpoint_log.clone();
        let Some(alloy_wal::Item::Record(record)) =
            log.read(2 * damaged as u64).await.into_iter().next()
        else {
            panic!("a record")
        };
        let payload = record.payload.to_vec();
        drop(record);
        log.acknowledge_all(0..2 * delivered as u64);
        log.close().await;
        drop((log, outbox));
        flip_bit(&world.options.directory, &payload);

        let outbox = world.open().await;
        send(&outbox).stop().await;
        let expected = Vec::from_iter((delivered..PAGES).filter(|number| *number != damaged));
        let arrived = arrived(&world.receiver, 0);
        assert_eq!(
            arrived,
            expected.repeat(SERIES),
            "record {damaged}, {delivered} are delivered"
        );
        check(&world.receiver, 1, delivered..PAGES);
        assert_eq!(count(&outbox.figures().rejected_items), 0);
    }
}

/// Flips a bit of the record with this content.
fn flip_bit(directory: &Path, payload: &[u8]) {
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let mut bytes = std::fs::read(&path).unwrap();
        if let Some(at) = bytes
            .windows(payload.len())
            .take(64 << 10)
            .position(|window| window == payload)
        {
            bytes[at + payload.len() / 2] ^= 1;
            return std::fs::write(path, bytes).unwrap();
        }
    }
    panic!("no file has the record");
}

/// The writer of the old records has given the series another lane, and has not noted where its records end.
#[tokio::test]
async fn records_of_an_earlier_version_are_delivered_before_those_with_other_lanes() {
    let mut world = world().await;
    (
        world.options.batching.lanes,
        world.options.batching.max_items,
    ) = (2, SERIES);
    for (lane, numbers) in [(0, 0..20), (1, 20..30), (1, 30..40)] {
        let outbox = world.open().await;
        for number in numbers {
            outbox
                .accept(&[Piece {
                    lane,
                    ..page(0, number)
                }])
                .await
                .expect("there is room");
        }
        outbox.endpoint_log.close().await;
        if lane == 0 {
            std::fs::remove_file(world.options.directory.join("lanes")).unwrap();
        }
    }
    send(&world.open().await).stop().await;
    check(&world.receiver, 0, 0..40);
}

/// Logs of earlier versions have only complete records. The same log then gets references.
#[tokio::test]
async fn a_log_has_records_of_both_kinds() {
    let mut world = world().await;
    world.receiver.answer(Answer::Refuse(500));
    for (with, numbers) in [(None, 0..10), (Some(with_points as WithPoints), 10..20)] {
        world.options.batching.form.with_points = with;
        let outbox = world.open().await;
        for number in numbers {
            outbox
                .accept(&[page(0, number)])
                .await
                .expect("there is room");
        }
        outbox.durable().await;
    }
    world.receiver.answer(Answer::Accept);
    let outbox = world.open().await;
    let sending = send(&outbox);
    sending.stop().await;
    check(&world.receiver, 0, 0..20);
}

#[test]
fn the_body_for_other_points_is_that_of_the_other_page() {
    let series = page(0, 7).series.expect("it has some");
    let plain = decompress(&with_points(&page(0, 3).body, &series.points).expect("as many"))
        .expect("whole");
    assert_eq!(plain, decompress(&page(0, 7).body).expect("whole"));
    let request = <WriteRequest as prost::Message>::decode(plain.as_slice()).expect("whole");
    assert_eq!(request.timeseries.len(), SERIES);
}
