//! A durable queue for async code: the log knows no runtime, and works with any. Producers wait for room and for
//! durability, the consumer has several records in flight and acknowledges them as they finish, in any order.
//!
//! `cargo run -p alloy-wal --example durable_queue_tokio`

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use alloy_wal::{Appender, Log, Options, Policy, Position, Read, Reader, Result, Start, Wal};
use tokio::task::{JoinSet, block_in_place, spawn_blocking};

const RECORDS: u64 = 200;
const IN_FLIGHT: usize = 8;

/// The state that all tasks share.
#[derive(Clone)]
struct Queue {
    log: Arc<Log>,
    appender: Appender,
}

impl Queue {
    /// Returns when the record is durable. Those who wait at the same time share one sync.
    async fn push(&self, record: Vec<u8>) -> Result<Position> {
        loop {
            match self.appender.append(&[&record], now_ms()).await {
                // The consumer is behind. The next attempt frees what it has acknowledged by then.
                Err(error) if error.is_full() => {
                    tokio::time::sleep(Duration::from_millis(50)).await
                }
                appended => return Ok(appended?.start),
            }
        }
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    let directory =
        std::env::temp_dir().join(format!("durable_queue_tokio-{}", std::process::id()));
    let options = Options {
        policy: Policy::Refuse,
        ..Options::default()
    };
    let log = Arc::new(Log::open(&directory, options)?);
    let (appender, writer) = Appender::new(log.clone());
    std::thread::spawn(|| writer.run());
    let queue = Queue { log, appender };
    let limit = Read {
        items: IN_FLIGHT,
        ..Read::default()
    };
    let mut reader = Reader::new(queue.log.clone(), "worker", Start::Oldest)?.with_limit(limit);

    let mut producers = JoinSet::new();
    for producer in 0..4 {
        let queue = queue.clone();
        producers.spawn(async move {
            for number in 0..RECORDS / 4 {
                queue
                    .push(format!("job {number} of producer {producer}").into_bytes())
                    .await?;
            }
            Ok::<_, alloy_wal::Error>(())
        });
    }

    while reader.position() < RECORDS {
        // Reading may wait for the disk, if this consumer is far behind.
        let Some(batch) = block_in_place(|| reader.next_batch())? else {
            reader.changed().await;
            continue;
        };
        let mut jobs = JoinSet::new();
        for record in batch.records() {
            let (log, consumer, position) = (queue.log.clone(), reader.consumer(), record.position);
            jobs.spawn(async move {
                // The work. Jobs finish out of order; a crash before the acknowledgement is saved repeats the job.
                tokio::time::sleep(Duration::from_micros(position % 7 * 100)).await;
                log.acknowledge(consumer, position..position + 1)
            });
        }
        while let Some(job) = jobs.join_next().await {
            job.expect("no job panics")?;
        }
        block_in_place(|| reader.acknowledge(&batch))?; // Gaps, too; and it is noted on disk.
    }
    while let Some(producer) = producers.join_next().await {
        producer.expect("no producer panics")?;
    }

    let log = queue.log.clone();
    spawn_blocking(move || log.release(now_ms()))
        .await
        .expect("release does not panic")?;
    println!(
        "{} jobs done, {:?}",
        RECORDS,
        queue.log.cursor(reader.consumer())?
    );
    println!("{} syncs made them durable", queue.log.stats().syncs);
    // Only this example's own files are in it. That they could not be removed harms nobody.
    let _ = std::fs::remove_dir_all(&directory);
    Ok(())
}

fn now_ms() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_millis() as u64)
}
