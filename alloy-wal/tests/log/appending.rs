//! Tests of the async append. They poll its futures by hand, so that they see when a call waits.

use std::io::ErrorKind;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::thread;

use alloy_wal::conformance::{read_all, small_options};
use alloy_wal::{Appender, Crash, Error, FaultyStorage, Log, Operation, Position, Result, Wal};

type Call = Pin<Box<dyn Future<Output = Result<Range<Position>>>>>;

fn open(storage: &FaultyStorage) -> Arc<Log> {
    Arc::new(Log::open_on(Arc::new(storage.clone()), small_options()).expect("opens"))
}

/// Begins an append, and asserts that it waits.
fn begin(appender: &Appender) -> Call {
    let appender = appender.clone();
    let mut call: Call = Box::pin(async move { appender.append(&[b"record"], 0).await });
    let polled = call.as_mut().poll(&mut Context::from_waker(Waker::noop()));
    assert!(matches!(polled, Poll::Pending));
    call
}

#[tokio::test]
async fn waiting_calls_touch_no_disk_share_one_sync_and_survive_a_power_loss() {
    let storage = FaultyStorage::new(1);
    let log = open(&storage);
    let (appender, writer) = Appender::new(log.clone());
    let before = storage.calls();
    let mut calls: Vec<Call> = (0..11).map(|_| begin(&appender)).collect();
    assert_eq!(storage.calls(), before);
    // A call that is cancelled before its turn appends nothing.
    drop(calls.remove(3));
    let writing = thread::spawn(|| writer.run());
    for (position, call) in (0..).zip(calls) {
        assert_eq!(call.await.expect("room"), position..position + 1);
        assert!(log.watermarks().durable > position);
    }
    assert_eq!(log.stats().syncs, 1);
    drop(appender);
    writing.join().expect("it ends with the appender");
    let log = open(&storage.restart(Crash::Power));
    assert_eq!(read_all(&log, 0).expect("readable").len(), 10);
}

#[tokio::test]
async fn an_error_tells_whether_the_batch_is_in_the_log() {
    let storage = FaultyStorage::new(1);
    let log = open(&storage);
    let (appender, writer) = Appender::new(log.clone());
    thread::spawn(|| writer.run());
    storage.set_capacity(Some(0));
    let error = appender.append(&[b"refused"], 0).await.expect_err("full");
    assert!(error.is_full() && log.watermarks().staged == 0, "{error}");

    storage.heal();
    storage.fail_operation(Operation::Sync, ErrorKind::StorageFull, u64::MAX);
    let error = appender.append(&[b"kept"], 0).await.expect_err("no sync");
    assert!(matches!(&error, Error::NotDurable { positions, .. } if *positions == (0..1)));
    assert!(
        !error.is_full(),
        "repeating the call would double the batch"
    );

    storage.heal();
    assert_eq!(appender.append(&[b"next"], 0).await.expect("room"), 1..2);
}

#[tokio::test]
async fn calls_fail_when_the_writer_is_gone() {
    let (appender, writer) = Appender::new(open(&FaultyStorage::new(1)));
    let waiting = begin(&appender);
    drop(writer);
    assert!(matches!(waiting.await, Err(Error::WriterGone)));
    let later = appender.append(&[b"record"], 0).await;
    assert!(matches!(later, Err(Error::WriterGone)));
}
