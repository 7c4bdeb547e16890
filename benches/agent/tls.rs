//! TLS in front of a server of the benchmark, with a certificate that signs itself.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_rustls::rustls::{ServerConfig, crypto};

/// A port on all loopback addresses. Dropping it closes the port and its connections.
pub(crate) struct TlsPort {
    pub(crate) port: u16,
    _task: JoinSet<()>,
}

impl TlsPort {
    pub(crate) fn in_front_of(server: SocketAddr) -> anyhow::Result<TlsPort> {
        let made = rcgen::generate_simple_self_signed(["bench".to_owned()])?;
        let key = PrivateKeyDer::Pkcs8(made.signing_key.serialize_der().into());
        let config =
            ServerConfig::builder_with_provider(Arc::new(crypto::aws_lc_rs::default_provider()))
                .with_safe_default_protocol_versions()?
                .with_no_client_auth()
                .with_single_cert(vec![made.cert.der().clone()], key)?;
        let (acceptor, socket) = (TlsAcceptor::from(Arc::new(config)), TcpSocket::new_v4()?);
        socket.bind_device(Some(b"lo"))?;
        socket.bind((Ipv4Addr::UNSPECIFIED, 0).into())?;
        let listener = socket.listen(1024)?;
        let (port, mut task) = (listener.local_addr()?.port(), JoinSet::new());
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                connections.spawn(relay(acceptor.clone(), client, server));
            }
        });
        Ok(TlsPort { port, _task: task })
    }
}

async fn relay(
    acceptor: TlsAcceptor,
    client: TcpStream,
    server: SocketAddr,
) -> std::io::Result<(u64, u64)> {
    /// Two records of TLS.
    const BUFFER_BYTES: usize = 32 << 10;
    let mut server = TcpStream::connect(server).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let mut client = acceptor.accept(client).await?;
    tokio::io::copy_bidirectional_with_sizes(&mut client, &mut server, BUFFER_BYTES, BUFFER_BYTES)
        .await
}
