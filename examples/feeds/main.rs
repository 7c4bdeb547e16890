//! Processes share feeds, keep their entries in a log, and print them. `alloy-bin/tests/system/libraries.py` has the drills.
use std::{net::SocketAddr, sync::Arc, thread, time::Duration, time::UNIX_EPOCH};

use alloy_cluster::*;
use alloy_wal::{Appender, Log, Options, Reader, Start};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::signal::unix::{SignalKind, signal};

async fn fetch(url: &str, number: u64) -> Option<Vec<u8>> {
    let mut stream = tokio::net::TcpStream::connect(url.split('/').next()?)
        .await
        .ok()?;
    stream
        .write_all(format!("{url} {number}\n").as_bytes())
        .await
        .ok()?;
    let mut entry = Vec::new();
    (stream.read_to_end(&mut entry).await.ok()? > 0).then_some(entry) // No timeout: this can hang.
}

async fn poll(url: String, state: KeyState, stop: StopSignal, wal: Appender) {
    let mut next = state
        .bytes()
        .and_then(|bytes| bytes.first_chunk().copied())
        .map_or(0, u64::from_le_bytes);
    while !stop.is_requested_within(Duration::from_millis(200)).await {
        let Some(entry) = fetch(&url, next).await else {
            continue;
        };
        let now_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
        if !state.may_act() {
            continue; // Another member may have the feed by now.
        }
        if let Err(error) = wal.append(&[&entry], now_ms).await {
            eprintln!("{error}");
            continue;
        }
        next += 1; // The feed advances only when its entry is durable.
        state
            .save(next.to_le_bytes().to_vec())
            .expect("eight bytes are short enough");
    }
}

/// Prints the entries until the log is closed. Reading may wait for the disk, so it has a thread.
fn deliver(mut reader: Reader) {
    loop {
        match print_batch(&mut reader) {
            Ok(()) => {}
            Err(error) if error.is_failed() => return,
            Err(error) => {
                eprintln!("{error}");
                thread::sleep(Duration::from_millis(200));
            }
        }
    }
}

fn print_batch(reader: &mut Reader) -> alloy_wal::Result<()> {
    reader.wait_changed(Duration::MAX);
    let Some(batch) = reader.next_batch()? else {
        return Ok(());
    };
    for gap in batch.gaps() {
        eprintln!("entries are lost: {gap:?}");
    }
    for record in batch.records() {
        println!("{}", String::from_utf8_lossy(&record.payload));
    }
    reader.acknowledge(&batch)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let ([name, listen, join, folder], urls) = arguments
        .split_first_chunk()
        .ok_or("usage: feeds NAME LISTEN JOIN[,JOIN] FOLDER HOST:PORT/FEED...")?;
    let options = Options {
        max_bytes: 1 << 20,
        ..Options::default()
    };
    let log = Arc::new(Log::open(format!("{folder}/log"), options)?);
    let reader = Reader::new(log.clone(), "output", Start::Oldest)?;
    thread::spawn(|| deliver(reader));
    let (wal, writer) = Appender::new(log.clone());
    thread::spawn(|| writer.run());

    let listen: SocketAddr = listen.parse()?;
    let mut config = ClusterConfig::new("feeds", Node::new(name.as_str(), listen));
    config.join = join.split(',').map(str::to_owned).collect();
    let (cluster, driver) = bind(config, listen, LinkListen::Own).await?;
    tokio::spawn(driver.run());
    tokio::spawn(cluster.for_each_event(|event| eprintln!("{event:?}")));

    let mut terminate = signal(SignalKind::terminate())?;
    let until = async {
        tokio::select! {
            _ = tokio::signal::ctrl_c() => {}
            _ = terminate.recv() => {}
        }
    };
    let feeds = urls.iter().map(|url| (Key::of(url), url.clone()));
    let worker = Worker::with_items(cluster, "feeds", feeds)
        .with_store(StateFolder::open(folder)?)
        .with_stop_patience(Duration::from_secs(3));
    let work = move |url, state, stop| poll(url, state, stop, wal.clone());
    eprintln!("{:?}", worker.run(work, until).await?);
    log.drained().await?;
    Ok(log.close()?)
}
