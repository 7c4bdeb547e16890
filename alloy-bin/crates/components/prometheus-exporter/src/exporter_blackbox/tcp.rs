//! The prober `tcp`: connects, and can hold a dialogue of lines.

use alloy_go_compat::address::host_and_port;
use alloy_go_compat::regex::expand;
use alloy_http::{ClientParts, Lenient};
use anyhow::{Context, bail};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

use super::address::choose;
use super::connection::{self, Stream};
use super::metrics::{FAILED_DUE_TO_REGEX, ProbeMetrics};
use super::modules::{Pattern, TcpProbe};

/// The maximum length of a line, the same as in blackbox_exporter.
const LINE_BYTES_MAX: u64 = 64 << 10;

pub(super) async fn probe(
    target: &str,
    tcp: &TcpProbe,
    parts: &ClientParts,
    hostname: Option<&str>,
    metrics: &mut ProbeMetrics,
) -> anyhow::Result<()> {
    metrics.set(FAILED_DUE_TO_REGEX, 0.0);
    let (host, port) = host_and_port(target).context("the target is not HOST:PORT")?;
    let (ip, _) = choose(host, tcp.ip(), metrics).await?;
    let stream = connection::tcp((ip, port).into(), tcp.source_ip_address).await?;
    let host = hostname.unwrap_or(host);
    let mut stream: BufReader<Box<dyn Stream>> = if tcp.tls == Some(true) {
        BufReader::new(Box::new(Lenient::new(
            connection::tls(stream, parts, host, &[], metrics).await?,
        )))
    } else {
        BufReader::new(Box::new(stream))
    };
    for step in tcp.query_response.iter().flatten() {
        let mut send = step
            .send
            .clone()
            .map(String::into_bytes)
            .or_else(|| step.send_binary.clone())
            .unwrap_or_default();
        if let Some(Pattern(expected)) = &step.expect {
            let found = loop {
                let Some(line) = line(&mut stream).await? else {
                    metrics.set(FAILED_DUE_TO_REGEX, 1.0);
                    bail!("no line matches {expected}");
                };
                if let Some(found) = expected.captures(&line) {
                    // Groups can only be named in the parts that are text.
                    let part = |part: std::str::Utf8Chunk<'_>| {
                        [expand(&found, part.valid()).as_bytes(), part.invalid()].concat()
                    };
                    break send.utf8_chunks().flat_map(part).collect();
                }
            };
            metrics.set(FAILED_DUE_TO_REGEX, 0.0);
            send = found;
        }
        if !send.is_empty() {
            send.push(b'\n');
            stream.write_all(&send).await.context("cannot send")?;
            stream.flush().await.context("cannot send")?;
        }
        if step.starttls == Some(true) {
            // Bytes that came too early were not encrypted, so they do not count.
            let encrypted = connection::tls(stream.into_inner(), parts, host, &[], metrics).await?;
            stream = BufReader::new(Box::new(Lenient::new(encrypted)));
        }
    }
    Ok(())
}

/// Reads a line without its end. Returns `None` if there is none.
async fn line(stream: &mut BufReader<Box<dyn Stream>>) -> anyhow::Result<Option<String>> {
    let mut line = Vec::new();
    let read = stream
        .take(LINE_BYTES_MAX)
        .read_until(b'\n', &mut line)
        .await
        .context("cannot read")?;
    if read as u64 == LINE_BYTES_MAX && !line.ends_with(b"\n") {
        bail!("a line is longer than {LINE_BYTES_MAX} bytes");
    }
    let text = String::from_utf8_lossy(&line);
    let text = text.strip_suffix('\n').unwrap_or(&text);
    Ok((read > 0).then(|| text.strip_suffix('\r').unwrap_or(text).to_owned()))
}
