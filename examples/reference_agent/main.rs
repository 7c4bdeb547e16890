//! A whole agent on the two libraries. Its members share HTTP targets and log files, and deliver their lines to an HTTP
//! endpoint: in the order of each source, and also if a member dies with its disk while the endpoint is away.
//!
//! ```text
//! reference_agent NAME LISTEN JOIN[,JOIN] FOLDER SOURCES ENDPOINT
//! ```
//!
//! `SOURCES` is a file with one URL or path in each line, the same on all members. The endpoint gets requests with lines
//! `SOURCE POSITION TEXT`. The position is the time of a scrape, or the end of a line in its file. After a crash the last
//! lines can come twice, with the same position. `alloy-bin/tests/system/reference_agent.py` has the drill.

use std::error::Error;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use alloy_cluster::delivery::{KeyResult, Reply};
use alloy_cluster::{Key, Outgoing, Output, Pipeline, StableKey, StopSignal};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::timeout;

const USAGE: &str = "usage: reference_agent NAME LISTEN JOIN[,JOIN] FOLDER SOURCES ENDPOINT";
const SCRAPE_INTERVAL_MS: u64 = 1000;
/// The wait at the end of a file, and after a failure.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The longest answer of a target. A longer one is refused.
const ANSWER_BYTES_MAX: u64 = 1 << 20;
/// The most bytes of a file in one record. A longer line is cut into several.
const BLOCK_BYTES: u64 = 256 << 10;

/// A place from which lines come.
#[derive(Clone)]
enum Source {
    Target(Url),
    File(PathBuf),
}

/// A URL with the scheme `http`.
#[derive(Clone)]
struct Url {
    text: String,
    host: String,
    path: String,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [name, listen, join, folder, sources, endpoint] = &arguments[..] else {
        return Err(USAGE.into());
    };
    let sources = read_sources(sources)?;
    let endpoint = Url::parse(endpoint).ok_or("the endpoint must begin with http://")?;

    // A scrape cannot be repeated, so the pipeline replays nothing, and keeps a copy of its backlog on another member.
    let pipeline = Pipeline::builder("sources", folder)
        .with_node(name.as_str(), listen.parse()?)
        .with_join(join.split(','))
        .with_copies()
        .build(sources)
        .await?;
    tokio::spawn(
        pipeline
            .cluster()
            .for_each_event(|event| eprintln!("{event:?}")),
    );

    let mut terminate = signal(SignalKind::terminate())?;
    let until = async {
        tokio::select! {
            _ = tokio::signal::ctrl_c() => {}
            _ = terminate.recv() => {}
        }
    };
    let sink = |records| deliver(&endpoint, records);
    let ending = pipeline.run(collect, sink, until).await?;
    eprintln!("{ending:?}");
    Ok(())
}

/// Reads the list of sources. The key of a source is a hash of its line, so all members agree on it.
fn read_sources(path: &str) -> Result<Vec<(Key, Source)>, String> {
    let list =
        std::fs::read_to_string(path).map_err(|error| format!("cannot read {path}: {error}"))?;
    let mut sources = Vec::new();
    for line in list.trim_start_matches('\u{feff}').lines().map(str::trim) {
        let source = match Url::parse(line) {
            _ if line.is_empty() || line.starts_with('#') => continue,
            Some(url) => Source::Target(url),
            None if line.contains("://") => {
                return Err(format!("{path}: {line}: only http:// is known"));
            }
            None => Source::File(line.into()),
        };
        sources.push((Key::of(line), source));
    }
    Ok(sources)
}

/// The job of one source. It runs on one member at a time, and continues from the progress of the last owner.
async fn collect(source: Source, output: Output, stop: StopSignal) {
    let progress = output
        .progress()
        .and_then(|bytes| bytes.first_chunk().copied());
    let position = progress.map_or(0, u64::from_le_bytes);
    match source {
        Source::Target(url) => scrape(&url, position, &output, &stop).await,
        Source::File(path) => tail(&path, position, &output, &stop).await,
    }
}

/// Scrapes a target once in each slot after `last_ms`. The slots belong to the target, so every owner has the same ones.
async fn scrape(url: &Url, mut last_ms: u64, output: &Output, stop: &StopSignal) {
    let offset_ms = output.key() % SCRAPE_INTERVAL_MS;
    loop {
        let current_ms = now_ms() - (now_ms() - offset_ms) % SCRAPE_INTERVAL_MS;
        let slot_ms = current_ms.max(last_ms + SCRAPE_INTERVAL_MS);
        let wait = Duration::from_millis(slot_ms.saturating_sub(now_ms()));
        if stop.is_requested_within(wait).await {
            return;
        }
        last_ms = slot_ms;
        // After a stall another member may have this slot.
        if !output.state().may_act() {
            continue;
        }
        let request = url.request("GET", b"");
        let page = match timeout(Duration::from_millis(SCRAPE_INTERVAL_MS), request).await {
            Ok(Ok((200, page))) => page,
            failure => {
                eprintln!("{}: {failure:?}", url.text);
                continue;
            }
        };
        let mut record = String::new();
        for line in page
            .lines()
            .filter(|line| !line.is_empty() && !line.starts_with('#'))
        {
            record += &format!("{} {slot_ms} {line}\n", url.text);
        }
        append(output, record, slot_ms).await;
    }
}

/// Follows a file from `offset` on.
async fn tail(path: &Path, mut offset: u64, output: &Output, stop: &StopSignal) {
    let mut wait = Duration::ZERO;
    while !stop.is_requested_within(wait).await {
        wait = POLL_INTERVAL;
        let file = path.to_owned();
        let read = tokio::task::spawn_blocking(move || read_lines(&file, offset));
        match read.await.expect("reading does not panic") {
            Ok((record, end)) => {
                if !record.is_empty() && append(output, record, end).await {
                    offset = end;
                    wait = Duration::ZERO;
                }
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => eprintln!("{}: {error}", path.display()),
        }
    }
}

/// Returns the next whole lines as a record, and the offset after them. A file that has shrunk is read from its beginning.
fn read_lines(path: &Path, offset: u64) -> io::Result<(String, u64)> {
    let mut file = File::open(path)?;
    let mut end = if file.metadata()?.len() < offset {
        0
    } else {
        offset
    };
    file.seek(SeekFrom::Start(end))?;
    let mut block = Vec::new();
    file.take(BLOCK_BYTES).read_to_end(&mut block)?;
    let mut record = String::new();
    for line in block.split_inclusive(|byte| *byte == b'\n') {
        if line.ends_with(b"\n") || line.len() as u64 == BLOCK_BYTES {
            end += line.len() as u64;
            let text = String::from_utf8_lossy(line);
            let text = text.trim_end_matches(['\r', '\n']);
            record += &format!("{} {end} {text}\n", path.display());
        }
    }
    Ok((record, end))
}

/// Appends a record together with the position that follows it. Returns false if the log has not taken it.
async fn append(output: &Output, record: String, position: u64) -> bool {
    let progress = position.to_le_bytes().to_vec();
    let appended = output.append(vec![record.into()], progress).await;
    appended.inspect_err(|error| eprintln!("{error}")).is_ok()
}

/// Sends records to the endpoint.
async fn deliver(endpoint: &Url, records: Vec<Outgoing>) -> Reply {
    let mut body = Vec::new();
    for record in &records {
        body.extend_from_slice(&record.bytes);
    }
    match endpoint.request("POST", &body).await {
        Ok((200..300, _)) => KeyResult::Stored.into(),
        Ok((400, reason)) => {
            eprintln!("{} records are refused: {reason}", records.len());
            KeyResult::Refused.into()
        }
        failure => {
            eprintln!("{}: {failure:?}", endpoint.text);
            KeyResult::Retry.into()
        }
    }
}

impl Url {
    fn parse(text: &str) -> Option<Url> {
        let rest = text.strip_prefix("http://")?;
        let (host, path) = rest.split_once('/').unwrap_or((rest, ""));
        let has_port = host
            .rsplit_once(':')
            .is_some_and(|(_, port)| !port.ends_with(']'));
        Some(Url {
            text: text.to_owned(),
            host: if has_port {
                host.to_owned()
            } else {
                format!("{host}:80")
            },
            path: format!("/{path}"),
        })
    }

    /// Returns the status and the body of the answer. With HTTP/1.0 the end of the connection is the end of the body. A
    /// real agent would use an HTTP library.
    async fn request(&self, method: &str, body: &[u8]) -> io::Result<(u16, String)> {
        let Url { host, path, .. } = self;
        let length = body.len();
        let head =
            format!("{method} {path} HTTP/1.0\r\nHost: {host}\r\nContent-Length: {length}\r\n\r\n");
        let mut stream = TcpStream::connect(host).await?;
        stream.write_all(&[head.as_bytes(), body].concat()).await?;
        let mut answer = Vec::new();
        stream
            .take(ANSWER_BYTES_MAX)
            .read_to_end(&mut answer)
            .await?;
        if answer.len() as u64 == ANSWER_BYTES_MAX {
            return Err(io::Error::other("the answer is longer than 1 MiB"));
        }
        let answer = String::from_utf8_lossy(&answer);
        let parsed = answer.split_once("\r\n\r\n").and_then(|(head, body)| {
            let status = head.split(' ').nth(1)?.parse().ok()?;
            Some((status, body.to_owned()))
        });
        parsed.ok_or_else(|| io::Error::other("the answer is not HTTP"))
    }
}

fn now_ms() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}
