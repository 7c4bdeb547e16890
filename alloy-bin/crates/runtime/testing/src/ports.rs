//! Ports that belong to this process until it ends, so that no other test gets one while a server
//! is down or an agent has not started yet.
//!
//! The ports lie below those that the system gives to outgoing connections and to port 0. They are
//! divided into blocks, and a block belongs to the process that listens on its first port.
//!
//! NOTE: While another thread starts a program, the child has a copy of every socket, so closing a
//! socket does not free its port at once. The check of a port must therefore not occupy it.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use tokio::net::TcpSocket;

/// The range begins above the ports that are recorded in `tests/fixtures/storage`. Tests replace those in the text
/// of a configuration, and agents connect to the ones that remain.
const PORTS: Range<u16> = 18_000..32_000;
/// A process keeps one socket open for this many ports.
const BLOCK_PORTS: u16 = 50;

static RESERVED: Mutex<Reservation> = Mutex::new(Reservation::new());

/// Returns a loopback address whose port is free for TCP and UDP, and that no other caller gets.
pub(crate) fn reserve() -> io::Result<SocketAddr> {
    let mut reserved = RESERVED.lock().unwrap_or_else(PoisonError::into_inner);
    reserved.take()
}

/// The blocks of one process.
struct Reservation {
    /// The listener on the first port of each block.
    locks: Vec<TcpListener>,
    /// The ports of the last block that were not given out yet.
    unused: Range<u16>,
}

impl Reservation {
    const fn new() -> Self {
        Reservation {
            locks: Vec::new(),
            unused: 0..0,
        }
    }

    fn take(&mut self) -> io::Result<SocketAddr> {
        loop {
            let Some(port) = self.unused.next() else {
                self.lock_block()?;
                continue;
            };
            // A program that is no test may have the port.
            if is_free_for_tcp(port)? && is_free_for_udp(port) {
                return Ok(loopback(port));
            }
        }
    }

    fn lock_block(&mut self) -> io::Result<()> {
        let mut first_ports: Vec<u16> = PORTS.step_by(BLOCK_PORTS.into()).collect();
        // The children of a process that has just ended may still use the ports of its blocks.
        let start = std::process::id() as usize % first_ports.len();
        first_ports.rotate_left(start);
        for first in first_ports {
            if let Ok(lock) = TcpListener::bind(loopback(first)) {
                self.locks.push(lock);
                self.unused = first + 1..first + BLOCK_PORTS;
                return Ok(());
            }
        }
        let message = format!("all loopback ports in {PORTS:?} are reserved");
        Err(io::Error::new(io::ErrorKind::AddrInUse, message))
    }
}

/// A socket that allows reuse and never listens does not keep a server from the port.
fn is_free_for_tcp(port: u16) -> io::Result<bool> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    Ok(socket.bind(loopback(port)).is_ok())
}

/// Any UDP socket would occupy the port, so this reads the kernel's tables.
fn is_free_for_udp(port: u16) -> bool {
    let suffix = format!(":{port:04X}");
    ["/proc/net/udp", "/proc/net/udp6"].iter().all(|path| {
        // A kernel without IPv6 has no second table.
        let table = std::fs::read_to_string(path).unwrap_or_default();
        let mut local_addresses = table
            .lines()
            .filter_map(|row| row.split_whitespace().nth(1));
        !local_addresses.any(|address| address.ends_with(&suffix))
    })
}

fn loopback(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::net::UdpSocket;
    use std::process::Command;

    use super::*;
    use crate::receiver::Receiver;

    #[test]
    fn ports_of_other_programs_are_left_out() {
        let mut reservation = Reservation::new();
        let [tcp, udp, free] = [(); 3].map(|()| reservation.take().unwrap());
        let _listener = TcpListener::bind(tcp).unwrap();
        let _socket = UdpSocket::bind(udp).unwrap();
        reservation.unused.start = tcp.port();
        assert_eq!(reservation.take().unwrap(), free);
    }

    #[test]
    fn no_port_of_a_stored_configuration_is_given_out() {
        let fixtures = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../../tests/fixtures/storage"
        );
        let mut ports = HashSet::new();
        for folder in std::fs::read_dir(fixtures).unwrap() {
            let path = folder.unwrap().path().join("config.alloy");
            let text = std::fs::read_to_string(path).unwrap_or_default();
            for rest in text.split("127.0.0.1:").skip(1) {
                let digits = rest.split(|c: char| !c.is_ascii_digit()).next().unwrap();
                ports.insert(digits.parse::<u16>().unwrap());
            }
        }
        assert!(!ports.is_empty());
        assert!(!ports.iter().any(|port| PORTS.contains(port)), "{ports:?}");
    }

    #[tokio::test]
    async fn ports_are_free_while_another_thread_starts_programs() {
        let starter = std::thread::spawn(|| {
            for _ in 0..300 {
                Command::new("true").status().unwrap();
            }
        });
        for _ in 0..500 {
            UdpSocket::bind(reserve().unwrap()).expect("the port is free for UDP");
            let receiver = Receiver::start().await.expect("the port is free for TCP");
            receiver.down().await;
            receiver.up().await.expect("the port is free again");
        }
        starter.join().unwrap();
    }

    #[test]
    fn two_reservations_share_no_port_although_nobody_listens() {
        let mut reservations = [Reservation::new(), Reservation::new()];
        let mut given = HashSet::new();
        for _ in 0..3 * BLOCK_PORTS {
            for reservation in &mut reservations {
                let address = reservation.take().unwrap();
                assert!(given.insert(address), "{address} is given twice");
            }
        }
    }
}
