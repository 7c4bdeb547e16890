//! Tests of the queue with a receiver that joins lines.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use super::*;
use crate::{ConsumeError, Consumer, Unfinished};

/// Joins each line that begins with a space with the one before it.
struct Joins;

#[async_trait]
impl Consumer<LogBatch> for Joins {
    async fn consume(&self, _: &LogBatch) -> Result<(), ConsumeError> {
        Ok(())
    }

    fn joins(&self) -> bool {
        true
    }

    fn unfinished(&self, batch: &LogBatch) -> Option<Unfinished> {
        let entries: Vec<&LogEntry> = batch
            .streams
            .iter()
            .flat_map(|stream| &stream.entries)
            .collect();
        let from = entries
            .iter()
            .rposition(|entry| !entry.line.starts_with(b" "))?;
        let from = match Question::current() {
            Question::LastLine => entries.len() - 1,
            _ => from,
        };
        Some(Unfinished {
            from,
            wait: Duration::from_secs(3),
        })
    }
}

fn push(queue: &mut LineQueue<i64>, stream: &str, text: &'static str, at: i64) {
    queue.push(&Labels::new([("stream", stream)]), at, text.into());
    queue.mark(at);
}

fn take(queue: &mut LineQueue<i64>, release: Release) -> Vec<String> {
    let fanout = Fanout::new(vec![Arc::new(Joins) as Arc<dyn Consumer<LogBatch>>]);
    let streams = queue
        .take(&fanout, release)
        .into_iter()
        .flat_map(|batch| batch.streams);
    let entries = streams.flat_map(|stream| stream.entries);
    entries
        .map(|entry| String::from_utf8(entry.line.to_vec()).unwrap())
        .collect()
}

#[tokio::test(start_paused = true)]
async fn lines_wait_for_those_that_continue_them() {
    let queue = &mut LineQueue::new(1);
    push(queue, "a", "one", 1);
    push(queue, "a", "two", 2);
    assert_eq!(take(queue, Release::Finished), ["one"]);
    assert_eq!(queue.position(), Some(&1));
    tokio::time::advance(Duration::from_secs(2)).await;
    push(queue, "a", " more", 3);
    assert_eq!(take(queue, Release::Finished), [""; 0]);
    assert_eq!(
        queue.deadline(),
        Some(Instant::now() + Duration::from_secs(3)),
        "the wait counts from the last line"
    );
    push(queue, "a", "three", 4);
    assert_eq!(take(queue, Release::Finished), ["two", " more"]);
    tokio::time::advance(Duration::from_secs(3)).await;
    assert_eq!(
        take(queue, Release::Finished),
        ["three"],
        "nothing has followed"
    );
    push(queue, "a", "four", 5);
    assert_eq!(take(queue, Release::All), ["four"], "nothing will follow");
    assert_eq!(
        (queue.position(), queue.deadline(), queue.len()),
        (Some(&5), None, 0)
    );
}

#[test]
fn each_stream_waits_alone_and_the_position_waits_for_all() {
    let queue = &mut LineQueue::new(1);
    push(queue, "out", "out", 1);
    push(queue, "err", "err", 2);
    push(queue, "out", " more", 3);
    push(queue, "out", "out too", 4);
    assert_eq!(take(queue, Release::Finished), ["out", " more"]);
    assert_eq!(queue.position(), Some(&1));
    push(queue, "err", "err too", 5);
    assert_eq!(take(queue, Release::Finished), ["err"]);
    assert_eq!(queue.position(), Some(&3));
    assert_eq!(take(queue, Release::All), ["out too", "err too"]);
}

#[test]
fn lines_that_wait_have_limits() {
    let queue = &mut LineQueue::new(1);
    (0..HELD_STREAMS_MAX).for_each(|stream| push(queue, &stream.to_string(), "first", 1));
    assert_eq!(take(queue, Release::Finished).len(), 0);
    push(queue, "one more", "first", 1);
    assert_eq!(take(queue, Release::Finished).len(), HELD_STREAMS_MAX + 1);
    push(queue, "a", "first", 1);
    (0..HELD_LINES_MAX).for_each(|_| push(queue, "a", " more", 1));
    assert_eq!(take(queue, Release::Finished).len(), HELD_LINES_MAX + 1);
}

#[test]
fn a_batch_has_text_separate_times_and_the_time_of_reading() {
    let (mut queue, labels) = (LineQueue::<()>::new(7), Labels::new([("a", "b")]));
    let before_ns = alloy_system::now_ns();
    queue.skip(5);
    queue.push(&labels, 5, Bytes::from_static(b"caf\xe9"));
    queue.push(&labels, 5, Bytes::from_static(b"caf\xe9"));
    let batch = queue
        .take(&Fanout::new(Vec::new()), Release::Finished)
        .unwrap();
    assert_eq!(
        batch.streams[0].entries,
        [6, 7].map(|time| LogEntry::new(time, "caf\u{fffd}"))
    );
    assert!(batch.taken_ns >= before_ns && batch.lane == 7);
}
