//! Tests of lines that share a lane with those of a shared file that waits for other members.

use async_trait::async_trait;
use tokio::sync::RwLock;

use super::*;
use crate::group::hindrance;
use crate::wal::backlog::Hindrance;
use alloy_formats::telemetry::{LogBatch, LogEntry, LogStream, Origin};
use alloy_formats::{LOKI_PUSH_HEADERS, LokiPushEncoder, join_streams};

/// Knows no answer while a test holds the lock.
#[derive(Debug, Default)]
struct Members(RwLock<()>);

#[async_trait]
impl Clearance for Members {
    fn accepted(&self, _: &Origin) {}

    fn withdrawn(&self, _: &Origin) {}

    fn waits(&self, _: &Origin) {}

    fn try_clear(&self, _: &Origin) -> Option<Clear> {
        self.0.try_read().ok().map(|_| Clear::Send)
    }

    async fn clear(&self, _: &Origin) -> Clear {
        drop(self.0.read().await);
        Clear::Send
    }

    fn delivered(&self, _: &Origin) {}
}

async fn loki(members: &Arc<Members>) -> World {
    let mut world = World::new().await;
    world.options.policy = world.options.policy.with_lines();
    let options = &mut world.options;
    options.clearance = Some(members.clone());
    options.endpoint.url = world.receiver.push_url().parse().unwrap();
    let header = |(name, value)| {
        (
            HeaderName::from_static(name),
            HeaderValue::from_static(value),
        )
    };
    options.endpoint.headers = HeaderMap::from_iter(LOKI_PUSH_HEADERS.map(header));
    options.batching.form.splice = join_streams;
    options.batching.deadline = Duration::from_millis(5);
    world
}

/// Returns a record with the line `number` in each of these streams.
fn lines(streams: &[&str], number: i64) -> Piece {
    let stream = |name: &&str| LogStream {
        labels: Labels::new([("name", *name)]),
        entries: vec![LogEntry::new(number, number.to_string())],
    };
    let batch = LogBatch {
        streams: streams.iter().map(stream).collect(),
        ..LogBatch::default()
    };
    let mut push = Vec::new();
    LokiPushEncoder::new(&Labels::new::<&str, &str>([])).encode(&batch, &mut push);
    Piece {
        items: streams.len() as u32,
        body: compress(&push).into(),
        ..record("test", number as u64, number)
    }
}

fn of_shared_file(piece: Piece) -> Piece {
    let origin = Origin {
        component: "files".into(),
        key: 1,
        tenure: 1,
        sequence: piece.newest_ms as u64,
        base_ns: piece.newest_ms,
        batch: Bytes::from_static(b"batch"),
    };
    Piece {
        origin: Some(origin),
        ..piece
    }
}

/// Returns the numbers that have arrived in each stream, by the streams' names.
fn stored(world: &World) -> Vec<Vec<i64>> {
    world.receiver.inspect(|recorded| {
        let streams = recorded.streams.values();
        streams
            .map(|stream| Vec::from_iter(stream.arrivals.iter().map(|one| one.timestamp_ns)))
            .collect()
    })
}

#[tokio::test]
async fn only_lines_of_other_streams_pass_a_shared_file_that_waits() {
    let members = Arc::new(Members::default());
    let world = loki(&members).await;
    let silence = members.0.write().await;
    let outbox = world.open().await;
    let pieces = [
        of_shared_file(lines(&["a"], 1)),
        lines(&["c"], 2),
        // This record has a stream of the shared file, and the next one has a stream of this record.
        lines(&["a", "b"], 3),
        lines(&["b"], 4),
        of_shared_file(lines(&["a"], 5)),
        lines(&["c"], 6),
    ];
    outbox.accept(&pieces).await.unwrap();
    let sending = send(&outbox);
    world.counts(|counts| counts.lines >= 2).await;
    outbox.accept(&[lines(&["c"], 7)]).await.unwrap();
    world.counts(|counts| counts.lines >= 3).await;
    assert_eq!(stored(&world), [[2, 6, 7]]);
    assert_eq!(hindrance(&outbox), Hindrance::SilentMembers);
    drop(silence);
    world.counts(|counts| counts.lines >= 8).await;
    sending.stop().await;
    assert_eq!(stored(&world), [&[1, 3, 5][..], &[3, 4], &[2, 6, 7]]);
    assert_eq!(outbox.log().lag_records, 0);
}

#[tokio::test]
async fn a_short_wait_of_a_shared_file_costs_no_further_request() {
    let members = Arc::new(Members::default());
    let world = loki(&members).await;
    let silence = members.0.write().await;
    let outbox = world.open().await;
    let pieces = [of_shared_file(lines(&["a"], 1)), lines(&["b"], 2)];
    outbox.accept(&pieces).await.unwrap();
    let sending = send(&outbox);
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert_eq!(hindrance(&outbox), Hindrance::Endpoint);
    drop(silence);
    let counts = world.counts(|counts| counts.lines == 2).await;
    sending.stop().await;
    assert_eq!(counts.requests, 1);
}
