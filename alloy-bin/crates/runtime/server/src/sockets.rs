//! Opens the sockets of all listeners. As in Go, `:PORT`, `0.0.0.0:PORT` and `[::]:PORT` accept both IPv4 and IPv6,
//! whatever `net.ipv6.bindv6only` says. On a machine without IPv6, the first two accept IPv4.

use std::io;
use std::net::{SocketAddr, TcpListener, ToSocketAddrs, UdpSocket};

use alloy_go_compat::address::wildcard_addresses;
use socket2::{Domain, Socket, Type};

/// The most connections that wait in the kernel until they are accepted.
const BACKLOG: i32 = 1024;

/// Opens a TCP port that does not block. The call itself blocks while a host name is looked up.
pub fn bind_tcp(address: &str) -> io::Result<TcpListener> {
    bind(address, Type::STREAM).map(TcpListener::from)
}

/// Opens a UDP port that does not block. The call itself blocks while a host name is looked up.
pub fn bind_udp(address: &str) -> io::Result<UdpSocket> {
    bind(address, Type::DGRAM).map(UdpSocket::from)
}

/// Opens a TCP port for the runtime of the current task.
pub async fn listen_tcp(address: &str) -> io::Result<tokio::net::TcpListener> {
    let address = address.to_owned();
    tokio::net::TcpListener::from_std(
        tokio::task::spawn_blocking(move || bind_tcp(&address)).await??,
    )
}

/// Opens a UDP port for the runtime of the current task.
pub async fn listen_udp(address: &str) -> io::Result<tokio::net::UdpSocket> {
    let address = address.to_owned();
    tokio::net::UdpSocket::from_std(tokio::task::spawn_blocking(move || bind_udp(&address)).await??)
}

/// Returns the address with which a library that sets no socket options accepts the most clients, if `address` means all
/// addresses of the machine.
pub fn widest_address(address: &str) -> Option<SocketAddr> {
    let [both, only_ipv4] = wildcard_addresses(address)?;
    let probe = Socket::new(Domain::IPV6, Type::DGRAM, None);
    let is_only_ipv6 = probe.and_then(|socket| socket.only_v6());
    Some(if is_only_ipv6.ok() == Some(false) {
        both
    } else {
        only_ipv4
    })
}

/// Binds the first of the addresses behind the text that can be bound. Returns the last error if there is none.
fn bind(address: &str, kind: Type) -> io::Result<Socket> {
    let candidates: Vec<SocketAddr> = match wildcard_addresses(address) {
        Some(both) => both.into(),
        None => address.to_socket_addrs()?.collect(),
    };
    let mut last_error = io::Error::new(io::ErrorKind::InvalidInput, "the name has no address");
    for candidate in candidates {
        match bind_one(candidate, kind) {
            Ok(socket) => return Ok(socket),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

fn bind_one(address: SocketAddr, kind: Type) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), kind, None)?;
    socket.set_nonblocking(true)?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    if kind == Type::STREAM {
        // Otherwise the closed connections of the last run keep the port for a minute.
        socket.set_reuse_address(true)?;
    }
    socket.bind(&address.into())?;
    if kind == Type::STREAM {
        socket.listen(BACKLOG)?;
    }
    Ok(socket)
}
