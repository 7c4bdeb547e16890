//! One request on a TCP connection. Integers are little-endian.
//!
//! ```text
//! request: "ALK1", kind (1), name (8), bytes (8)     answer (1)
//! after "yes" to Put or Take, in TLS: the parcel, and from its receiver DONE (1)
//! ```
//!
//! TLS keeps listeners out. It proves no identity: each side knows the other by its address.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConnection, ServerConfig, ServerConnection, StreamOwned};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;

use alloy_http::{ClientParts, Credentials, HttpClientOptions, TlsOptions};
use alloy_system::{finished, spawn_blocking};

/// The longest wait for a connection, a request or a lookup in DNS. A lost packet is sent again after a second.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// The longest pause in a parcel, which includes the sync at its end.
const STREAM_TIMEOUT: Duration = Duration::from_secs(30);
const MAGIC: u32 = u32::from_le_bytes(*b"ALK1");
/// The confirmation that a parcel is on the disk.
pub(super) const DONE: u8 = 1;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// Asks whether the agent would keep a parcel.
    Offer = 1,
    Put = 2,
    Take = 3,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Request {
    pub(super) kind: Kind,
    pub(super) name: u64,
    /// The size of the parcel, except for `Take`.
    pub(super) bytes: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Answer {
    No = 0,
    Yes = 1,
    /// The agent has the parcel, and cannot give it now.
    Later = 2,
}

/// An encrypted connection that blocks.
pub(super) trait Stream: io::Read + io::Write {}
impl<T: io::Read + io::Write> Stream for T {}

/// Sends a request from the address at which this agent listens, because the peer knows it by that one. Returns the answer and
/// the connection.
pub(super) async fn ask(
    own: IpAddr,
    peer: SocketAddr,
    request: Request,
) -> anyhow::Result<(Answer, TcpStream)> {
    let socket = match peer {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    if own.is_ipv4() == peer.is_ipv4() {
        socket.bind((own, 0).into())?;
    }
    let mut stream = timeout(ANSWER_TIMEOUT, socket.connect(peer)).await??;
    let mut bytes = MAGIC.to_le_bytes().to_vec();
    bytes.push(request.kind as u8);
    bytes.extend(request.name.to_le_bytes());
    bytes.extend(request.bytes.to_le_bytes());
    stream.write_all(&bytes).await?;
    // The other agent may look up this one first.
    let answer = match timeout(2 * ANSWER_TIMEOUT, stream.read_u8()).await?? {
        1 => Answer::Yes,
        2 => Answer::Later,
        _ => Answer::No,
    };
    Ok((answer, stream))
}

pub(super) async fn read_request(stream: &mut TcpStream) -> anyhow::Result<Request> {
    let reading = async {
        let kind = match (stream.read_u32_le().await?, stream.read_u8().await?) {
            (MAGIC, 1) => Kind::Offer,
            (MAGIC, 2) => Kind::Put,
            (MAGIC, 3) => Kind::Take,
            _ => bail!("this is no request of an agent"),
        };
        let (name, bytes) = (stream.read_u64_le().await?, stream.read_u64_le().await?);
        Ok(Request { kind, name, bytes })
    };
    timeout(ANSWER_TIMEOUT, reading).await?
}

/// Runs blocking work with the encrypted connection of the agent that has asked.
pub(super) async fn as_client<T: Send + 'static>(
    stream: TcpStream,
    work: impl FnOnce(&mut dyn Stream) -> anyhow::Result<T> + Send + 'static,
) -> anyhow::Result<T> {
    let tls = TlsOptions {
        insecure_skip_verify: true,
        ..TlsOptions::default()
    };
    let options = HttpClientOptions::new(Credentials::None, tls, None);
    let (config, _) = ClientParts::new(&options).tls().await?;
    let connection = ClientConnection::new(config, stream.peer_addr()?.ip().into())?;
    let mut stream = StreamOwned::new(connection, blocking(stream)?);
    finished(spawn_blocking(move || work(&mut stream)).await)
}

/// Does the same as [`as_client`] for the agent that has answered.
pub(super) async fn as_server(
    stream: TcpStream,
    work: impl FnOnce(&mut dyn Stream) -> anyhow::Result<()> + Send + 'static,
) -> anyhow::Result<()> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let pair = Ed25519KeyPair::generate()
        .ok()
        .context("cannot make a key")?;
    let der = pair.to_pkcs8().ok().context("cannot encode a key")?;
    let der = PrivatePkcs8KeyDer::from(der.as_ref().to_vec());
    let key = provider.key_provider.load_private_key(der.into())?;
    // The client reads no certificate, so the public key stands in for one.
    let own = CertifiedKey::new(vec![pair.public_key().as_ref().to_vec().into()], key);
    let config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(own)));
    let mut stream = StreamOwned::new(ServerConnection::new(Arc::new(config))?, blocking(stream)?);
    finished(spawn_blocking(move || work(&mut stream)).await)
}

/// Ends a parcel, and waits until the other side has it on its disk.
pub(super) fn confirmed(stream: &mut dyn Stream) -> io::Result<()> {
    stream.flush()?;
    stream.read_exact(&mut [0])
}

fn blocking(stream: TcpStream) -> io::Result<std::net::TcpStream> {
    let stream = stream.into_std()?;
    stream.set_nonblocking(false)?;
    stream.set_read_timeout(Some(STREAM_TIMEOUT))?;
    stream.set_write_timeout(Some(STREAM_TIMEOUT))?;
    Ok(stream)
}
