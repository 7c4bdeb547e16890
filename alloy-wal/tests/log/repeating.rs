//! Tests that a caller can repeat `append_written` after any error, and that no record is doubled or lost.

use std::io::ErrorKind;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};

use crate::common::{Random, assert_records};
use alloy_wal::conformance::{append, read_all, small_options};
use alloy_wal::{Crash, Error, FaultyStorage, Item, Log, Operation, Options, Reader, Start, Wal};

fn open(storage: &FaultyStorage, options: Options) -> Arc<Log> {
    Arc::new(Log::open_on(Arc::new(storage.clone()), options).expect("opens"))
}

/// Returns a record of 500 bytes that begins with the number.
fn record(number: u64) -> Vec<u8> {
    let mut record = number.to_le_bytes().to_vec();
    record.resize(500, 0);
    record
}

fn numbers(items: &[Item]) -> Vec<u64> {
    let number = |item: &Item| match item {
        Item::Record(record) => {
            u64::from_le_bytes(*record.payload.first_chunk().expect("a number"))
        }
        Item::Gap(gap) => panic!("{gap:?}"),
    };
    items.iter().map(number).collect()
}

#[test]
fn a_batch_that_is_repeated_after_any_failure_is_in_the_log_once() {
    let mut errors = 0;
    for seed in 0..60 {
        println!("seed {seed}");
        let (storage, mut random) = (FaultyStorage::new(seed), Random(seed));
        let log = open(&storage, small_options());
        for number in (0..200).step_by(2) {
            let kind = [ErrorKind::StorageFull, ErrorKind::Other][random.below(2) as usize];
            let operation = [
                Operation::Write,
                Operation::Create,
                Operation::Sync,
                Operation::Name,
            ];
            if random.below(20) == 0 {
                storage.fail_operation(operation[random.below(4) as usize], kind, random.below(8));
            }
            while log
                .append_written(&[&record(number), &record(number + 1)], 0)
                .is_err()
            {
                assert_eq!(log.watermarks().staged, number);
                errors += 1;
                if random.below(4) == 0 {
                    storage.heal();
                }
            }
            assert_eq!(log.watermarks().written, number + 2);
        }
        assert_eq!(log.stats().appended_records, 200);
        let log = open(&storage.restart(Crash::Process), small_options());
        assert_eq!(
            numbers(&read_all(&*log, 0).expect("readable")),
            Vec::from_iter(0..200)
        );
    }
    assert!(errors > 100, "{errors}");
}

#[test]
fn a_full_log_or_disk_needs_only_a_consumer_that_acknowledges() {
    // The first disk has space for one segment and the cursors.
    for capacity in [Some(50 << 10), Some(100 << 10), None] {
        let storage = FaultyStorage::new(1);
        let log = open(&storage, small_options());
        storage.set_capacity(capacity);
        let mut reader = Reader::new(log.clone(), "c", Start::Oldest).expect("created");
        let mut delivered = Vec::new();
        let mut deliver = || {
            while let Some(batch) = reader.next_batch().expect("readable") {
                delivered.extend(numbers(&batch.items));
                reader.acknowledge(&batch).expect("in the window");
            }
        };
        let mut refusals = 0;
        for number in 0..1000 {
            if let Err(error) = log.append_written(&[&record(number)], 0) {
                assert!(error.is_full(), "{error}");
                assert!(
                    log.append_written(&[&record(number)], 0).is_err(),
                    "nothing is acknowledged"
                );
                refusals += 1;
                deliver();
                log.append_written(&[&record(number)], 0)
                    .expect("the call frees space");
            }
        }
        deliver();
        assert!(refusals > 1, "{capacity:?}");
        assert_eq!(delivered, Vec::from_iter(0..1000), "{capacity:?}");
    }
}

/// Appends one record when it is woken, as another thread could at this moment.
struct Intruder(Arc<Log>);

impl Wake for Intruder {
    fn wake(self: Arc<Self>) {
        self.0.append(&[&record(1)], 0).expect("room");
    }
}

#[test]
fn a_batch_that_another_append_follows_is_reported_as_staged() {
    let storage = FaultyStorage::new(1);
    let log = open(&storage, small_options());
    let waker = Waker::from(Arc::new(Intruder(log.clone())));
    assert!(
        log.poll_watermarks(&mut Context::from_waker(&waker), &log.watermarks())
            .is_pending()
    );
    storage.set_capacity(Some(0));
    let error = log
        .append_written(&[&record(0)], 0)
        .expect_err("the disk is full");
    assert!(
        matches!(&error, Error::StillStaged { positions, .. } if *positions == (0..1)),
        "{error}"
    );
    assert!(
        !error.is_full(),
        "a caller that repeats after `is_full` would double the batch"
    );
    storage.heal();
    log.write().expect("the disk works");
    assert_eq!(numbers(&read_all(&*log, 0).expect("readable")), [0, 1]);
}

#[test]
fn a_failure_leaves_the_records_of_other_callers_staged() {
    let storage = FaultyStorage::new(1);
    let log = open(&storage, small_options());
    append(&*log, 3).expect("room");
    storage.set_capacity(Some(0));
    assert!(
        log.append_written(&[b"refused"], 0)
            .expect_err("the disk is full")
            .is_full()
    );
    storage.heal();
    append(&*log, 1).expect("room");
    log.write().expect("the disk works");
    assert_records(&read_all(&*log, 0).expect("readable"), 0..4);
}
