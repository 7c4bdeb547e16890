//! Processes share feeds, keep their entries in a log, and print them. `alloy-bin/tests/system/libraries.py` has the drills.
use std::{net::SocketAddr, sync::Arc, time::Duration, time::UNIX_EPOCH};

use alloy_cluster::*;
use alloy_wal::{Log, Options, Reader, Start};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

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

async fn poll(url: String, state: KeyState, stop: StopSignal, log: Arc<Log>) {
    let mut next = state
        .bytes()
        .and_then(|bytes| bytes.first_chunk().copied())
        .map_or(0, u64::from_le_bytes);
    while !stop.is_requested_within(Duration::from_millis(200)).await {
        let Some(entry) = fetch(&url, next).await else {
            continue;
        };
        let now_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
        let append = || {
            log.append_written(&[&entry], now_ms)
                .inspect_err(|error| eprintln!("{error}"))
        };
        if state.may_act() && append().is_ok() {
            next += 1; // The feed advances only when the log has its entry.
            state
                .save(next.to_le_bytes().to_vec())
                .expect("eight bytes are short enough");
        }
    }
}

async fn deliver(mut reader: Reader) -> alloy_wal::Result<()> {
    loop {
        reader.changed().await;
        let Some(batch) = reader.next_batch()? else {
            continue;
        };
        batch
            .records()
            .for_each(|record| println!("{}", String::from_utf8_lossy(&record.payload)));
        reader
            .acknowledge(&batch)
            .unwrap_or_else(|error| eprintln!("{error}"));
    }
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
    tokio::spawn(deliver(Reader::new(log.clone(), "output", Start::Oldest)?));
    let listen: SocketAddr = listen.parse()?;
    let mut config = ClusterConfig::new("feeds", Node::new(name.as_str(), listen));
    config.join = join.split(',').map(str::to_owned).collect();
    let (cluster, driver) = bind(config, listen, LinkListen::Own).await?;
    tokio::spawn(driver.run());
    tokio::spawn(cluster.for_each_event(|event| eprintln!("{event:?}")));
    let feeds = urls.iter().map(|url| (Key::of(url), url.clone()));
    let worker = Worker::with_items(cluster, "feeds", feeds).with_store(StateFolder::open(folder)?);
    let (worker, entries) = (
        worker.with_stop_patience(Duration::from_secs(3)),
        log.clone(),
    );
    let work = move |url, state, stop| poll(url, state, stop, entries.clone());
    eprintln!("{:?}", worker.run(work, tokio::signal::ctrl_c()).await?);
    log.drained().await?;
    Ok(log.close()?)
}
