//! Connections of probes: each probe opens its own, and no session of TLS is resumed.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Instant;

use alloy_http::ClientParts;
use anyhow::Context;
use rustls::client::Resumption;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::certificates;
use super::metrics::ProbeMetrics;

/// A stream of bytes in both directions: TCP, TLS, or a tunnel through a proxy.
pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Opens a TCP connection, from a given address of this machine if there is one.
pub(super) async fn tcp(to: SocketAddr, source: Option<IpAddr>) -> anyhow::Result<TcpStream> {
    let connect = async {
        let socket = if to.is_ipv4() {
            TcpSocket::new_v4()?
        } else {
            TcpSocket::new_v6()?
        };
        if let Some(source) = source {
            socket.bind(SocketAddr::new(source, 0))?;
        }
        let stream = socket.connect(to).await?;
        stream.set_nodelay(true)?;
        std::io::Result::Ok(stream)
    };
    connect
        .await
        .with_context(|| format!("cannot connect to {to}"))
}

/// Begins TLS, and shows the certificates. They must have the configured name, or else `host`.
pub(super) async fn tls<S: Stream>(
    stream: S,
    parts: &ClientParts,
    host: &str,
    protocols: &[&[u8]],
    metrics: &mut ProbeMetrics,
) -> anyhow::Result<TlsStream<S>> {
    let (config, authorities) = parts.tls().await.context("tls_config")?;
    let mut config = rustls::ClientConfig::clone(&config);
    config.resumption = Resumption::disabled();
    config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
    let name = parts
        .server_name()
        .unwrap_or(host)
        .trim_matches(['[', ']'])
        .to_owned();
    let name = ServerName::try_from(name.clone())
        .with_context(|| format!("{name:?} is no server name"))?;
    let stream = TlsConnector::from(Arc::new(config))
        .connect(name, stream)
        .await
        .map_err(|error| alloy_http::explain_tls_failure(error.into()))
        .context("TLS")?;
    certificates::show(stream.get_ref().1, &authorities, parts.verifies(), metrics)?;
    Ok(stream)
}

/// Returns the seconds since `begun`, and begins anew.
pub(super) fn lap(begun: &mut Instant) -> f64 {
    let now = Instant::now();
    let seconds = now.duration_since(*begun).as_secs_f64();
    *begun = now;
    seconds
}
