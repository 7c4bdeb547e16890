//! Delivery: the records a second that one member gives to a sink whose requests take 100 ms.
//!
//! Run: `cargo bench -p benches --features pipeline --bench pipeline`. Twelve jobs append records of 100 bytes as fast as the sink takes them.

use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use alloy_cluster::delivery::SinkOptions;
use alloy_cluster::{Key, Outgoing, Output, Pipeline, StopSignal};
use bytes::Bytes;
use tokio::time::sleep;

const KEYS: Key = 12;
const REQUEST_TIME: Duration = Duration::from_millis(100);
/// The most records by which a job is ahead of its share of the stored ones.
const LEAD_MAX: u64 = 2000;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut one_request = SinkOptions::default();
    one_request.parallel_requests = 1.try_into()?;
    one_request.request_records = 256.try_into()?;
    let mut baseline = None;
    for (name, options, replays) in [
        ("one request of 256 records", one_request, false),
        ("the defaults", SinkOptions::default(), false),
        ("the defaults, with replay", SinkOptions::default(), true),
    ] {
        let folder = tempfile::tempdir()?;
        let mut builder = Pipeline::builder("bench", folder.path()).with_copies();
        if replays {
            builder = builder.with_replay();
        }
        let pipeline = builder.build((0..KEYS).map(|key| (key, key))).await?;
        let rate = measure(pipeline.with_sink_options(options)).await?;
        let ratio = rate / *baseline.get_or_insert(rate);
        println!("{name}: {rate:.0} records a second, {ratio:.1} times the first");
    }
    Ok(())
}

async fn measure(pipeline: Pipeline) -> Result<f64, Box<dyn Error>> {
    let stored = Arc::new(AtomicU64::new(0));
    let sink = async |records: Vec<Outgoing>| {
        sleep(REQUEST_TIME).await;
        stored.fetch_add(records.len() as u64, Relaxed);
        true
    };
    let mut rate = 0.0;
    let until = async {
        sleep(Duration::from_secs(2)).await;
        let (began, before) = (Instant::now(), stored.load(Relaxed));
        sleep(Duration::from_secs(10)).await;
        rate = (stored.load(Relaxed) - before) as f64 / began.elapsed().as_secs_f64();
    };
    let seen = stored.clone();
    let job = move |_, output, stop| append(output, stop, seen.clone());
    pipeline
        .with_patience(Duration::ZERO)
        .run(job, sink, until)
        .await?;
    Ok(rate)
}

async fn append(output: Output, stop: StopSignal, stored: Arc<AtomicU64>) {
    let records = vec![Bytes::from_static(&[7; 100]); 250];
    while !stop.is_requested_within(Duration::from_millis(5)).await {
        if output.next_sequence() < stored.load(Relaxed) / KEYS + LEAD_MAX {
            let appended = output.append(records.clone(), "").await;
            appended.expect("the log has room");
        }
    }
}
