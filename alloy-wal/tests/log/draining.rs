//! Tests of the wait until all consumers have acknowledged everything.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use alloy_wal::conformance::{append, small_options};
use alloy_wal::{
    ConsumerId, Error, FaultyStorage, Log, Options, Policy, Reader, Result, Start, Wal,
};

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

fn open() -> Log {
    let options = Options {
        policy: Policy::DropOldest,
        ..small_options()
    };
    Log::open_on(Arc::new(FaultyStorage::new(1)), options).expect("opens")
}

/// Waits for a log of three records, of which one of two consumers lacks the last. Returns the result
/// after `event`, which gets that consumer and must wake the task.
fn wait_for(event: impl FnOnce(&Log, ConsumerId)) -> Poll<Result<()>> {
    let log = open();
    let [quick, slow] =
        ["quick", "slow"].map(|name| log.consumer(name, Start::Oldest).expect("created"));
    append(&log, 3).expect("room");
    let woken = Arc::new(Woken::default());
    let waker = Waker::from(woken.clone());
    let mut context = Context::from_waker(&waker);
    let mut drained = pin!(log.drained());
    assert!(drained.as_mut().poll(&mut context).is_pending());
    log.acknowledge(quick, 0..3)
        .expect("the wait has written the records");
    log.acknowledge(slow, 0..2).expect("written");
    assert!(drained.as_mut().poll(&mut context).is_pending());
    woken.0.store(false, Ordering::Relaxed);
    event(&log, slow);
    assert!(woken.0.load(Ordering::Relaxed));
    drained.poll(&mut context)
}

#[test]
fn the_wait_ends_when_no_consumer_needs_the_records() {
    let check =
        |event: fn(&Log, ConsumerId)| assert!(matches!(wait_for(event), Poll::Ready(Ok(()))));
    check(|log, slow| log.acknowledge(slow, 2..3).expect("written"));
    check(|log, slow| log.remove_consumer(slow).expect("known"));
    check(|log, _| {
        while log.watermarks().released == 0 {
            append(log, 1).expect("the oldest records are dropped");
            log.sync().expect("the disk works");
        }
    });
}

#[test]
fn closing_ends_the_wait_with_an_error() {
    let result = wait_for(|log, _| log.close().expect("the disk works"));
    assert!(
        matches!(result, Poll::Ready(Err(Error::Closed))),
        "{result:?}"
    );
}

#[test]
fn a_thread_waits_for_a_consumer_that_comes_late() {
    let log = Arc::new(open());
    assert!(
        log.wait_drained(Duration::ZERO).expect("open"),
        "the log is empty"
    );
    append(&*log, 100).expect("room");
    assert!(
        !log.wait_drained(Duration::from_millis(5)).expect("open"),
        "nobody has the records"
    );
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut reader = Reader::new(log.clone(), "c", Start::Oldest).expect("created");
            while let Some(batch) = reader.next_batch().expect("readable") {
                reader.acknowledge(&batch).expect("in the window");
            }
        });
        assert!(log.wait_drained(Duration::MAX).expect("open"));
        assert_eq!(log.consumers()[0].cursor.acknowledged, 100);
    });
}
