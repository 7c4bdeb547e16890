//! The sockets at which lines arrive.

use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::{FileTypeExt as _, PermissionsExt as _};
use std::sync::Arc;
use std::time::Duration;

use alloy_server::sockets::{listen_tcp, listen_udp};
use alloy_server::streams::{Messages, Rest, StreamPort};
use alloy_server::{Opening, datagrams};
use bytes::{Buf as _, BytesMut};
use tokio::net::UnixDatagram;
use tokio_util::sync::CancellationToken;

use super::Intake;
use super::arguments::Sockets;
use super::statistics::{Count, Failure};

/// The largest datagram, and the longest line on a connection.
const LINE_BYTES_MAX: usize = 64 << 10;
/// The most datagrams that are taken before other tasks get their turn.
const DATAGRAMS_AT_ONCE: usize = 256;
/// A connection stays open, because many clients do not notice its end.
const IDLE_TIMEOUT: Duration = Duration::from_secs(365 * 86_400);

pub(super) struct Listeners {
    pub(super) sockets: Sockets,
    /// The agent is not ready until these are open: UDP, TCP and the Unix socket.
    openings: [Option<Opening>; 3],
}

/// The lines of one connection.
struct Connection {
    intake: Arc<Intake>,
    buffer: BytesMut,
    is_counted: bool,
    /// True if the buffer begins inside a line that was too long.
    is_skipping: bool,
}

impl Listeners {
    pub(super) fn new(sockets: Sockets) -> Self {
        let addresses = [&sockets.udp, &sockets.tcp, &sockets.unix];
        let openings = addresses.map(|address| (!address.is_empty()).then(Opening::begin));
        Listeners { sockets, openings }
    }

    pub(super) async fn serve(&self, intake: &Arc<Intake>, stop: &CancellationToken) {
        let relaying = async {
            if let Some(relay) = &intake.relay {
                stop.run_until_cancelled(relay.follow_address()).await;
            }
        };
        tokio::join!(
            self.udp(intake, stop),
            self.tcp(intake, stop),
            self.unix(intake, stop),
            relaying
        );
    }

    async fn udp(&self, intake: &Intake, stop: &CancellationToken) -> Option<()> {
        let (address, opening) = (self.sockets.udp.as_str(), self.openings[0].as_ref()?);
        let socket = opening.until_open((&intake.id, address), &intake.health, stop, || {
            listen_udp(address)
        });
        let socket = socket.await?;
        self.size_buffer(&socket);
        let bound = intake.udp_address.get_or_init(|| socket.local_addr().ok());
        let overruns = datagrams::watch(*bound, stop.clone());
        let receiving = receive(
            intake,
            Count::UdpPackets,
            || socket.readable(),
            |buffer| socket.try_recv(buffer),
        );
        tokio::join!(stop.run_until_cancelled(receiving), overruns).0
    }

    async fn tcp(&self, intake: &Arc<Intake>, stop: &CancellationToken) -> Option<()> {
        let (address, opening) = (self.sockets.tcp.as_str(), self.openings[1].as_ref()?);
        let listener = opening.until_open((&intake.id, address), &intake.health, stop, || {
            listen_tcp(address)
        });
        let (listener, shared) = (listener.await?, intake.clone());
        let open = move |_, _| Connection {
            intake: shared.clone(),
            buffer: BytesMut::new(),
            is_counted: false,
            is_skipping: false,
        };
        let port = StreamPort {
            id: intake.id.clone(),
            tls: None,
            idle_timeout: IDLE_TIMEOUT,
            open: Box::new(open),
        };
        Arc::new(port).serve(listener, stop.clone()).await;
        Some(())
    }

    async fn unix(&self, intake: &Intake, stop: &CancellationToken) -> Option<()> {
        let (path, opening) = (self.sockets.unix.as_str(), self.openings[2].as_ref()?);
        let open = || std::future::ready(bind_unix(path, self.sockets.unix_mode));
        let socket = opening
            .until_open((&intake.id, path), &intake.health, stop, open)
            .await?;
        self.size_buffer(&socket);
        let receiving = receive(
            intake,
            Count::UnixPackets,
            || socket.readable(),
            |buffer| socket.try_recv(buffer),
        );
        stop.run_until_cancelled(receiving).await;
        std::fs::remove_file(path).ok()
    }

    fn size_buffer(&self, socket: impl AsFd) {
        match self.sockets.buffer_bytes {
            0 => datagrams::enlarge_buffer(socket),
            // The kernel lowers a size that it does not allow.
            bytes => _ = rustix::net::sockopt::set_socket_recv_buffer_size(socket, bytes),
        }
    }
}

/// Takes the datagrams of a socket for ever.
async fn receive<F: Future<Output = io::Result<()>>>(
    intake: &Intake,
    packets: Count,
    readable: impl Fn() -> F,
    try_receive: impl Fn(&mut [u8]) -> io::Result<usize>,
) {
    let mut buffer = vec![0; LINE_BYTES_MAX + 1];
    while readable().await.is_ok() {
        let mut registry = intake.registry().await;
        for _ in 0..DATAGRAMS_AT_ONCE {
            let Ok(length) = try_receive(&mut buffer) else {
                break;
            };
            registry.statistics.add(packets, 1);
            match length {
                ..=LINE_BYTES_MAX => intake.take(&mut registry, &buffer[..length]),
                _ => registry.statistics.fail(Failure::TooLong, ""),
            }
        }
    }
}

/// Opens a Unix socket. It replaces the file of one that nobody reads, which a kill leaves.
fn bind_unix(path: &str, mode: u32) -> io::Result<UnixDatagram> {
    let is_socket =
        std::fs::symlink_metadata(path).is_ok_and(|found| found.file_type().is_socket());
    let refusal = UnixDatagram::unbound()?.connect(path).err();
    if is_socket && refusal.is_some_and(|error| error.kind() == io::ErrorKind::ConnectionRefused) {
        std::fs::remove_file(path)?;
    }
    let socket = UnixDatagram::bind(path)?;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode))?;
    Ok(socket)
}

impl Messages for Connection {
    fn buffer(&mut self) -> &mut BytesMut {
        &mut self.buffer
    }

    async fn take(&mut self, rest: Rest) {
        let mut registry = self.intake.registry().await;
        if !std::mem::replace(&mut self.is_counted, true) {
            registry.statistics.add(Count::Connections, 1);
        }
        if self.is_skipping {
            let end = self.buffer.iter().position(|byte| *byte == b'\n');
            self.buffer.advance(end.unwrap_or(self.buffer.len()));
            self.is_skipping = end.is_none();
        }
        let end = match rest {
            Rest::Ended => self.buffer.len(),
            _ => self
                .buffer
                .iter()
                .rposition(|byte| *byte == b'\n')
                .map_or(0, |last| last + 1),
        };
        self.intake.take(&mut registry, &self.buffer.split_to(end));
        if self.buffer.len() > LINE_BYTES_MAX {
            registry.statistics.add(Count::TooLongLines, 1);
            registry.statistics.fail(Failure::TooLong, "");
            (self.buffer, self.is_skipping) = (BytesMut::new(), true);
        }
    }
}
