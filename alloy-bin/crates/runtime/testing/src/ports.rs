//! Ports that belong to this process until it ends, so that no other test gets one while a server
//! is down or an agent has not started yet.
//!
//! The ports lie below those that the system gives to outgoing connections and to port 0. They are
//! divided into blocks, and a block belongs to the process that listens on its first port.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

const PORTS: Range<u16> = 15_000..32_000;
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
            let address = loopback(port);
            if TcpListener::bind(address).is_ok() && UdpSocket::bind(address).is_ok() {
                return Ok(address);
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

fn loopback(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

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
