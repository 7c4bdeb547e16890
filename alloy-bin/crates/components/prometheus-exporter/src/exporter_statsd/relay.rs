//! Sends a copy of all lines to another server, over UDP.

use std::io;
use std::net::UdpSocket;
use std::time::Duration;

use alloy_component::Current;
use alloy_system::{Condition, Fault, Reason, discard};

/// The interval at which the server's name is looked up again, and that after a failure.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

const UNKNOWN: Fault = Fault::warning(
    "Endpoint fails",
    "the address of the relay cannot be used",
    "Check `relay_addr`.",
);
const NOT_RELAYED: Reason = Reason::lost(
    "not_relayed",
    "lines were not sent to the relay",
    "Check that the server at `relay_addr` runs.",
);

pub(super) struct Relay {
    address: String,
    packet_bytes: usize,
    socket: Current<Option<UdpSocket>>,
}

impl Relay {
    pub(super) fn new((address, packet_bytes): (String, usize)) -> Self {
        let socket = Current::new(connect(&address).ok());
        Relay {
            address,
            packet_bytes,
            socket,
        }
    }

    /// Looks up the server again and again.
    pub(super) async fn follow_address(&self) {
        let condition = Condition::default();
        loop {
            let has_socket = self.socket.get().is_some();
            tokio::time::sleep(if has_socket {
                LOOKUP_INTERVAL
            } else {
                RETRY_INTERVAL
            })
            .await;
            let address = self.address.clone();
            let socket = alloy_system::finished(
                alloy_system::spawn_blocking(move || connect(&address)).await,
            );
            condition.set(&UNKNOWN, socket.as_ref().err());
            if let Ok(socket) = socket {
                self.socket.set(Some(socket));
            }
        }
    }

    /// Sends whole lines, without waiting.
    pub(super) fn send(&self, lines: &[u8]) {
        let socket = self.socket.get();
        for packet in packets(lines, self.packet_bytes) {
            let socket = (*socket).as_ref().ok_or(io::ErrorKind::NotConnected.into());
            if let Err(error) = socket.and_then(|socket| socket.send(packet)) {
                let count = packet.trim_ascii_end().split(|byte| *byte == b'\n').count();
                discard(&NOT_RELAYED, count as u64, error);
            }
        }
    }
}

/// Opens a socket to a server. Blocks while its name is looked up.
fn connect(address: &str) -> io::Result<UdpSocket> {
    let socket = alloy_server::sockets::bind_udp(":0")?;
    let host = if address.starts_with(':') {
        "127.0.0.1"
    } else {
        ""
    };
    socket.connect(format!("{host}{address}"))?;
    Ok(socket)
}

/// Cuts lines into packets. A line that is longer than a packet gets its own.
fn packets(mut rest: &[u8], bytes_max: usize) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let mut ends = rest
            .split_inclusive(|byte| *byte == b'\n')
            .scan(0, |end, line| {
                *end += line.len();
                Some(*end)
            });
        let first = ends.next()?;
        let end = ends.take_while(|end| *end <= bytes_max).last();
        rest.split_off(..end.unwrap_or(first))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_line_is_cut() {
        let cut: Vec<_> = packets(b"a\nb\nc\nlonger\nd", 4).collect();
        assert_eq!(cut, [&b"a\nb\n"[..], b"c\n", b"longer\n", b"d"]);
    }
}
