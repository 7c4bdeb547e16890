//! A log between plain threads: writers that wait until their records are durable, a consumer that sleeps until there is
//! something to read, and one thread that keeps the house. No async runtime, and no thread that the caller has not started.
//!
//! `cargo run -p alloy-wal --example threads_no_tokio`

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use alloy_wal::{Log, Options, Reader, Result, Start, Wal};

const WRITERS: u64 = 4;
const RECORDS: u64 = 250;

fn main() -> Result<()> {
    let directory = std::env::temp_dir().join(format!("threads_no_tokio-{}", std::process::id()));
    let log = Arc::new(Log::open(&directory, Options::default())?);
    let done = Arc::new(AtomicBool::new(false));

    let keeper = thread::spawn({
        let (log, done) = (log.clone(), done.clone());
        move || keep_house(&log, &done)
    });
    let consumer = thread::spawn({
        let log = log.clone();
        move || consume(log)
    });
    let writers: Vec<_> = (0..WRITERS)
        .map(|writer| {
            let log = log.clone();
            thread::spawn(move || write(&log, writer))
        })
        .collect();

    for writer in writers {
        writer.join().expect("no writer panics")?;
    }
    let bytes = consumer.join().expect("the consumer does not panic")?;
    done.store(true, Ordering::Relaxed);
    keeper.thread().unpark();
    keeper.join().expect("the keeper does not panic")?;

    let stats = log.stats();
    println!(
        "{} records, {bytes} bytes read, {} syncs",
        stats.appended_records, stats.syncs
    );
    // Only this example's own files are in it. That they could not be removed harms nobody.
    let _ = std::fs::remove_dir_all(&directory);
    Ok(())
}

/// Every record is durable before the next one is made. Writers that wait at the same time share one sync.
fn write(log: &Log, writer: u64) -> Result<()> {
    for number in 0..RECORDS {
        let record = format!("record {number} of writer {writer}");
        log.append(&[record.as_bytes()], now_ms())?;
        log.sync()?;
    }
    Ok(())
}

/// Reads everything once, in order, and acknowledges it. While there is nothing, the thread sleeps.
fn consume(log: Arc<Log>) -> Result<usize> {
    let mut reader = Reader::new(log, "consumer", Start::Oldest)?;
    let mut bytes = 0;
    while reader.position() < WRITERS * RECORDS {
        match reader.next_batch()? {
            Some(batch) => {
                bytes += batch
                    .records()
                    .map(|record| record.payload.len())
                    .sum::<usize>();
                reader.acknowledge(&batch)?;
            }
            None => drop(reader.wait_changed(Duration::MAX)),
        }
    }
    Ok(bytes)
}

/// Work that may wait for the disk without delaying others: saving cursors, freeing segments, preparing the next one.
fn keep_house(log: &Log, done: &AtomicBool) -> Result<()> {
    while !done.load(Ordering::Relaxed) {
        log.prepare()?;
        log.release(now_ms())?;
        thread::park_timeout(Duration::from_millis(200));
    }
    log.save_cursors()
}

/// The library reads no clock: the caller says what time it is.
fn now_ms() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_millis() as u64)
}
