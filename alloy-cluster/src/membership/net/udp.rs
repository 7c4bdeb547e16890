//! A [`Transport`] over UDP.

use std::io;
use std::net::SocketAddr;

use async_trait::async_trait;
use tokio::net::UdpSocket;

use crate::membership::net::Transport;

/// A transport that uses one UDP socket.
#[derive(Debug)]
pub struct Udp {
    socket: UdpSocket,
    address: SocketAddr,
}

impl Udp {
    /// Binds the address. Port 0 selects a free port.
    pub async fn bind(address: SocketAddr) -> io::Result<Self> {
        let socket = UdpSocket::bind(address).await?;
        let address = socket.local_addr()?;
        Ok(Udp { socket, address })
    }
}

#[async_trait]
impl Transport for Udp {
    fn local_address(&self) -> SocketAddr {
        self.address
    }

    async fn send(&self, to: SocketAddr, packet: &[u8]) -> io::Result<()> {
        let to = match (self.address, to) {
            (SocketAddr::V6(_), SocketAddr::V4(to)) => (to.ip().to_ipv6_mapped(), to.port()).into(),
            _ => to,
        };
        self.socket.send_to(packet, to).await.map(drop)
    }

    async fn receive(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        let (length, mut from) = self.socket.recv_from(buffer).await?;
        // A socket for both families shows a sender with IPv4 as `::ffff:10.0.0.1`.
        from.set_ip(from.ip().to_canonical());
        Ok((length, from))
    }
}
