//! An agent of one's own: three or more processes share 200 jobs, poll each of them every two seconds, keep the results in
//! a log on disk, and deliver them to a sink. Members may die, restart and leave meanwhile (`drills.rs` counts what that
//! costs).
//!
//! `cargo run -p examples --no-default-features --example polling_agent -- NAME LISTEN JOIN[,JOIN] DIRECTORY SINK`

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use alloy_cluster::{ClusterConfig, Key, KeyState, LinkListen, Node, StopSignal, Worker, bind};
use alloy_wal::{Appender, Batch, Log, Options, Reader, Start, Wal};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::block_in_place;
use tokio::time::{sleep, timeout};

#[cfg(test)]
mod drills;

const JOBS: u64 = 200;
const SLOT_MS: u64 = 2000;
/// A new owner polls for so many slots that it finds missed.
const SLOTS_MADE_UP: u64 = 5;
const RETRY_PAUSE: Duration = Duration::from_millis(50);

fn now_ms() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}

/// Polls a job once in every slot. Its state is the first slot that is not polled yet.
async fn poll(job: Key, state: KeyState, stop: StopSignal, wal: Appender) {
    let shift = job * SLOT_MS / JOBS; // So that the jobs do not all have the same moment.
    let current = || (now_ms() - shift) / SLOT_MS;
    let next = state
        .bytes()
        .and_then(|bytes| bytes.as_ref().try_into().ok())
        .map(u64::from_le_bytes);
    let mut slot = next.unwrap_or_else(|| current() + 1);
    loop {
        slot = slot.max(current().saturating_sub(SLOTS_MADE_UP));
        let pause = (slot * SLOT_MS + shift).saturating_sub(now_ms());
        if stop.is_requested_within(Duration::from_millis(pause)).await {
            return;
        }
        let result = format!("{job} {slot} {} {}", std::process::id(), now_ms());
        if let Err(error) = wal.append(&[result.as_bytes()], now_ms()).await {
            eprintln!("{error}"); // The sink is behind, or the disk fails.
            sleep(RETRY_PAUSE).await;
            continue;
        }
        slot += 1; // The job advances only when its result is durable.
        state
            .save(slot.to_le_bytes().to_vec())
            .expect("eight bytes are short enough");
    }
}

/// Sends a batch, a line for each record. The sink answers `ok` when it has taken all of them.
async fn deliver(sink: &str, batch: &Batch) -> io::Result<()> {
    let mut lines = Vec::new();
    for record in batch.records() {
        lines.extend_from_slice(&record.payload);
        lines.push(b'\n');
    }
    let mut stream = TcpStream::connect(sink).await?;
    stream.write_all(&lines).await?;
    stream.shutdown().await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    if answer == "ok" {
        Ok(())
    } else {
        Err(io::Error::other("refused"))
    }
}

/// Delivers what is in the log, until the log is closed. The calls that may wait for the disk give
/// their thread's other tasks away first.
async fn deliver_all(log: Arc<Log>, sink: String) -> alloy_wal::Result<()> {
    let mut reader = block_in_place(|| Reader::new(log.clone(), "sink", Start::Oldest))?;
    let mut released = Instant::now();
    loop {
        while let Some(batch) = block_in_place(|| reader.next_batch())? {
            for gap in batch.gaps() {
                eprintln!("results are lost: {gap:?}");
            }
            while deliver(&sink, &batch).await.is_err() {
                sleep(RETRY_PAUSE).await;
            }
            block_in_place(|| reader.acknowledge(&batch))?;
        }
        if released.elapsed() > Duration::from_secs(10) {
            block_in_place(|| log.release(now_ms()))?;
            released = Instant::now();
        }
        reader.changed().await;
    }
}

async fn run(arguments: &[String]) -> Result<(), Box<dyn std::error::Error>> {
    let [name, listen, join, directory, sink] = arguments else {
        return Err("usage: polling_agent NAME LISTEN JOIN[,JOIN] DIRECTORY SINK".into());
    };
    let log = Arc::new(Log::open(directory, Options::default())?);
    let delivery = tokio::spawn(deliver_all(log.clone(), sink.clone()));

    let listen: SocketAddr = listen.parse()?;
    let node = Node::new(name.as_str(), listen);
    let mut config = ClusterConfig::new("polls", node);
    config.join = join.split(',').map(str::to_owned).collect();
    let (cluster, driver) = bind(config, listen, LinkListen::Own).await?;
    tokio::spawn(driver.run());

    let mut terminate = signal(SignalKind::terminate())?;
    let (wal, writer) = Appender::new(log.clone());
    std::thread::spawn(|| writer.run());
    let work = move |job, state, stop| poll(job, state, stop, wal.clone());
    let departure = Worker::new(cluster, "polls", 0..JOBS)
        .run(work, terminate.recv())
        .await?;
    println!("{name} has left: {departure:?}");

    log.close()?; // What is not delivered is delivered after the next start.
    let _closed_or_busy = timeout(Duration::from_secs(1), delivery).await;
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    run(&std::env::args().skip(1).collect::<Vec<_>>()).await
}
