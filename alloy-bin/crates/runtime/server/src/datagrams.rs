//! The kernel's buffer of a UDP port. Nothing can hold back a sender of datagrams: those that find no room there are lost.

use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use alloy_system::{Reason, discard};

/// The wanted size of the buffer. The kernel allows up to `net.core.rmem_max`.
const BUFFER_BYTES: usize = 4 << 20;
/// The interval at which the kernel's counter is read.
const WATCH_INTERVAL: Duration = Duration::from_secs(10);

const OVERRUN: Reason = Reason::lost(
    "udp_buffer_full",
    "the kernel has dropped datagrams, because they were not read fast enough",
    "Send over TCP, or raise `net.core.rmem_max`.",
);

/// Gives a port a large buffer, as far as the kernel allows it.
pub fn enlarge_buffer(socket: impl AsFd) {
    let _ = rustix::net::sockopt::set_socket_recv_buffer_size(socket, BUFFER_BYTES);
}

/// Returns the number of datagrams that the kernel has dropped because the buffer of this port was
/// full. The counter is the last column of `/proc/net/udp`.
pub fn dropped(address: SocketAddr) -> u64 {
    let table = if address.is_ipv4() {
        "/proc/self/net/udp"
    } else {
        "/proc/self/net/udp6"
    };
    dropped_in(
        &std::fs::read_to_string(table).unwrap_or_default(),
        address.port(),
    )
}

/// [Discards](discard) the datagrams that the kernel drops at a new port, until `stop` is cancelled.
pub async fn watch(address: Option<SocketAddr>, stop: CancellationToken) {
    let (Some(address), mut counted) = (address, 0) else {
        return;
    };
    while stop
        .run_until_cancelled(tokio::time::sleep(WATCH_INTERVAL))
        .await
        .is_some()
    {
        let now = dropped(address);
        if now > counted {
            discard(&OVERRUN, now - counted, address);
            counted = now;
        }
    }
}

fn dropped_in(table: &str, port: u16) -> u64 {
    let port = format!(":{port:04X}");
    let drops = |line: &str| {
        let mut words = line.split_whitespace();
        words.nth(1).filter(|local| local.ends_with(&port))?;
        words.last()?.parse::<u64>().ok()
    };
    table.lines().filter_map(drops).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernels_counter_of_a_port_is_found() {
        let table = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode ref pointer drops\n\
                     1: 0100007F:05EA 00000000:0000 07 00000000:00000000 00:00000000 00000000     0        0 4 2 0 7\n\
                     2: 00000000:0202 00000000:0000 07 00000000:00000000 00:00000000 00000000     0        0 5 2 0 9\n";
        assert_eq!(
            (
                dropped_in(table, 1514),
                dropped_in(table, 514),
                dropped_in(table, 1)
            ),
            (7, 9, 0)
        );
    }
}
