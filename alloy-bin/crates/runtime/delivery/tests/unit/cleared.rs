//! Tests of records whose lines another node may send.

use std::sync::Mutex;

use async_trait::async_trait;

use super::*;
use alloy_formats::telemetry::Origin;

/// Lets each record be sent once. After that, the files with odd keys have another owner.
#[derive(Debug, Default)]
struct MovingFiles {
    cleared: Mutex<Vec<u64>>,
    delivered: Mutex<Vec<u64>>,
    /// The time that the report of a delivery takes, as if the thread had lost its processor.
    delay: Duration,
}

#[async_trait]
impl Clearance for MovingFiles {
    fn accepted(&self, _: &Origin) {}

    fn withdrawn(&self, _: &Origin) {}

    fn waits(&self, _: &Origin) {}

    fn try_clear(&self, origin: &Origin) -> Option<Clear> {
        let mut cleared = self.cleared.lock().unwrap();
        let has_moved = origin.key % 2 == 1 && cleared.contains(&origin.key);
        cleared.push(origin.key);
        Some(if has_moved { Clear::Drop } else { Clear::Send })
    }

    async fn clear(&self, origin: &Origin) -> Clear {
        self.try_clear(origin).unwrap()
    }

    fn delivered(&self, origin: &Origin) {
        std::thread::sleep(self.delay);
        self.delivered.lock().unwrap().push(origin.key);
    }
}

fn of_file(key: u64) -> Piece {
    let (component, batch) = ("files".into(), Bytes::from_static(b"batch"));
    let origin = Some(Origin {
        component,
        key,
        tenure: 1,
        sequence: 0,
        base_ns: 1,
        batch,
    });
    Piece {
        origin,
        ..record("test", 7, key as i64)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flush_ends_only_when_the_deliveries_are_reported() {
    let mut world = World::new().await;
    let files = Arc::new(MovingFiles {
        delay: Duration::from_millis(100),
        ..MovingFiles::default()
    });
    world.options.clearance = Some(files.clone());
    let outbox = world.open().await;
    outbox.accept(&[of_file(2)]).await.unwrap();
    let sending = send(&outbox);
    bounded(outbox.flush(LONG)).await;
    assert_eq!(*files.delivered.lock().unwrap(), [2]);
    sending.stop().await;
}

#[tokio::test]
async fn a_repeated_request_leaves_out_the_files_that_have_moved_since_its_first_try() {
    let mut world = World::new().await;
    world.options.clearance = Some(Arc::new(MovingFiles::default()));
    world.receiver.answer_next([Answer::RefuseFor(429, 0)]);
    let outbox = world.open().await;
    for key in 0..10 {
        outbox.accept(&[of_file(key)]).await.unwrap();
    }
    let sending = send(&outbox);
    world.counts(|counts| counts.samples >= 5).await;
    sending.stop().await;
    assert_eq!(arrived(&world.receiver, 7), [0, 2, 4, 6, 8]);
    assert_eq!(outbox.log().lag_records, 0);
}

#[tokio::test]
async fn lanes_whose_files_have_moved_in_an_outage_delay_no_other_lane() {
    // If each lane used up a turn, they would take more than twice the test's patience.
    const LANES: u64 = 64;
    let mut world = World::new().await;
    world.options.clearance = Some(Arc::new(MovingFiles::default()));
    world.options.batching.lanes = LANES as usize;
    world.options.batching.deadline = Duration::ZERO;
    world.options.retry.min_backoff = Duration::from_secs(1);
    world.options.retry.max_backoff = Duration::from_secs(1);
    world.receiver.down().await;
    let outbox = world.open().await;
    let pieces = Vec::from_iter((0..LANES).map(|lane| Piece {
        lane,
        ..of_file(2 * lane + 1)
    }));
    outbox.accept(&pieces).await.unwrap();
    let sending = send(&outbox);
    bounded(outbox.flush(LONG)).await;
    assert_eq!(outbox.log().lag_records, 0);
    assert_eq!(count(&outbox.figures().retried_items), LANES);
    sending.stop().await;
}
