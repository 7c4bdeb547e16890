//! The prober `icmp`: sends an echo request ("ping") and waits for the reply.
//!
//! Linux has two kinds of sockets for this. Ping sockets need no capability, but the group of the
//! process must be in the sysctl `net.ipv4.ping_group_range`. Raw sockets need `CAP_NET_RAW`.

use std::io::{self, ErrorKind, IoSliceMut};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd;
use std::time::Instant;

use anyhow::{Context, bail};
use nix::errno::Errno;
use nix::sys::socket::{
    self, AddressFamily, ControlMessageOwned, MsgFlags, SockFlag, SockProtocol, SockType,
    SockaddrStorage, sockopt,
};
use rustix::net::sockopt::{Ipv4PathMtuDiscovery, set_ip_mtu_discover};
use tokio::io::Interest;
use tokio::net::UdpSocket;

use super::address::choose;
use super::connection::lap;
use super::metrics::{Gauge, ProbeMetrics};
use super::modules::IcmpProbe;

const DURATION: Gauge = (
    "probe_icmp_duration_seconds",
    "Seconds that each phase of the ping has taken.",
);
const HOP_LIMIT: Gauge = (
    "probe_icmp_reply_hop_limit",
    "Hops that the reply had left.",
);

/// The payload, which some firewalls know.
const PAYLOAD: &[u8] = b"Prometheus Blackbox Exporter";
/// The TTL of a request, unless another is configured.
const TTL: u8 = 64;

pub(super) async fn probe(
    target: &str,
    icmp: &IcmpProbe,
    metrics: &mut ProbeMetrics,
) -> anyhow::Result<()> {
    metrics.phases(DURATION, &["resolve", "setup", "rtt"]);
    let (ip, seconds) = choose(target, icmp.ip(), metrics).await?;
    metrics.phase(DURATION, "resolve", seconds);
    let mut begun = Instant::now();
    let socket = Socket::open(ip, icmp)?;
    let mut data = PAYLOAD.to_vec();
    if let Some(size) = icmp.payload_size.filter(|size| *size > 0) {
        data.resize(usize::from(size), 0);
    }
    let request = Echo {
        id: rand::random(),
        sequence: rand::random(),
        data,
    };
    metrics.phase(DURATION, "setup", lap(&mut begun));
    socket.send(&request.request(ip.is_ipv6())).await?;
    let hop_limit = socket.wait_for(&request).await?;
    metrics.phase(DURATION, "rtt", lap(&mut begun));
    if let Some(hop_limit) = hop_limit {
        metrics.set(HOP_LIMIT, f64::from(hop_limit));
    }
    Ok(())
}

/// An echo request or its reply.
struct Echo {
    id: u16,
    sequence: u16,
    data: Vec<u8>,
}

impl Echo {
    /// Writes the request (RFC 792, RFC 4443). The kernel adds the checksum for IPv6.
    fn request(&self, is_ip6: bool) -> Vec<u8> {
        let (id, sequence) = (self.id.to_be_bytes(), self.sequence.to_be_bytes());
        let kind = if is_ip6 { 128 } else { 8 };
        let mut bytes = [&[kind, 0, 0, 0][..], &id, &sequence, &self.data].concat();
        if !is_ip6 {
            let sum = checksum(&bytes).to_be_bytes();
            bytes[2..4].copy_from_slice(&sum);
        }
        bytes
    }

    /// True if the message is the reply. The kernel replaces the id of a ping socket, and accepts no
    /// other.
    fn is_answered_by(&self, message: &[u8], socket: &Socket) -> bool {
        let kind = if socket.is_ip6 { 129 } else { 0 };
        message.len() == 8 + self.data.len()
            && message[..2] == [kind, 0]
            && (!socket.is_raw || message[4..6] == self.id.to_be_bytes())
            && message[6..8] == self.sequence.to_be_bytes()
            && message[8..] == self.data
    }
}

/// The Internet checksum (RFC 1071).
fn checksum(bytes: &[u8]) -> u16 {
    let word = |pair: &[u8]| u32::from(pair[0]) << 8 | u32::from(pair.get(1).copied().unwrap_or(0));
    let mut sum: u32 = bytes.chunks(2).map(word).sum();
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    !(sum as u16)
}

struct Socket {
    /// Not a socket for UDP, but used like one: it sends and receives whole messages.
    datagrams: UdpSocket,
    is_ip6: bool,
    is_raw: bool,
}

impl Socket {
    fn open(to: IpAddr, icmp: &IcmpProbe) -> anyhow::Result<Self> {
        let is_ip6 = to.is_ipv6();
        let (family, protocol) = match is_ip6 {
            true => (AddressFamily::Inet6, SockProtocol::IcmpV6),
            false => (AddressFamily::Inet, SockProtocol::Icmp),
        };
        let flags = SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC;
        let (fd, is_raw) = match socket::socket(family, SockType::Datagram, flags, protocol) {
            Ok(fd) => (fd, false),
            Err(_) => match socket::socket(family, SockType::Raw, flags, protocol) {
                Ok(fd) => (fd, true),
                Err(Errno::EPERM | Errno::EACCES) => bail!(
                    "the agent may not send echo requests: put its group into the sysctl net.ipv4.ping_group_range, or \
                     give it the capability CAP_NET_RAW"
                ),
                Err(error) => return Err(error).context("cannot open a socket for ICMP"),
            },
        };
        if is_ip6 {
            socket::setsockopt(&fd, sockopt::Ipv6RecvHopLimit, &true)?;
        } else {
            socket::setsockopt(&fd, sockopt::Ipv4RecvTtl, &true)?;
            if icmp.dont_fragment == Some(true) {
                set_ip_mtu_discover(&fd, Ipv4PathMtuDiscovery::DO)?;
            }
        }
        match i32::from(icmp.ttl.unwrap_or(TTL)) {
            // The system's default.
            0 => {}
            ttl if is_ip6 => socket::setsockopt(&fd, sockopt::Ipv6Ttl, &ttl)?,
            ttl => socket::setsockopt(&fd, sockopt::Ipv4Ttl, &ttl)?,
        }
        if let Some(source) = icmp.source_ip_address {
            let source = SockaddrStorage::from(SocketAddr::new(source, 0));
            socket::bind(fd.as_raw_fd(), &source).context("source_ip_address")?;
        }
        // From now on, the kernel passes on only messages of this address.
        socket::connect(
            fd.as_raw_fd(),
            &SockaddrStorage::from(SocketAddr::new(to, 0)),
        )
        .with_context(|| format!("cannot reach {to}"))?;
        Ok(Socket {
            datagrams: UdpSocket::from_std(fd.into())?,
            is_ip6,
            is_raw,
        })
    }

    async fn send(&self, message: &[u8]) -> anyhow::Result<()> {
        match self.datagrams.send(message).await {
            Ok(_) => Ok(()),
            Err(error) if error.raw_os_error() == Some(Errno::EMSGSIZE as i32) => {
                bail!(
                    "the message is larger than a packet on this network, and dont_fragment is set"
                )
            }
            Err(error) => Err(error).context("cannot send"),
        }
    }

    /// Waits for the reply. Returns its hop limit.
    async fn wait_for(&self, request: &Echo) -> anyhow::Result<Option<u8>> {
        let mut buffer = vec![0; usize::from(u16::MAX)];
        loop {
            let receive = || receive(&self.datagrams, &mut buffer);
            let (length, hop_limit) =
                match self.datagrams.async_io(Interest::READABLE, receive).await {
                    Ok(received) => received,
                    Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                    Err(error) => return Err(error).context("no reply"),
                };
            let packet = &buffer[..length];
            // With a raw socket, IPv4's header comes first. Its length is in words of 32 bits.
            let header = match packet.first() {
                Some(first) if self.is_raw && !self.is_ip6 => usize::from(first & 0xf) * 4,
                _ => 0,
            };
            if packet
                .get(header..)
                .is_some_and(|message| request.is_answered_by(message, self))
            {
                return Ok(hop_limit);
            }
        }
    }
}

/// Receives a message, with its hop limit.
fn receive(socket: &UdpSocket, buffer: &mut [u8]) -> io::Result<(usize, Option<u8>)> {
    let mut space = nix::cmsg_space!(i32);
    let mut parts = [IoSliceMut::new(buffer)];
    let message = socket::recvmsg::<SockaddrStorage>(
        socket.as_raw_fd(),
        &mut parts,
        Some(&mut space[..]),
        MsgFlags::empty(),
    )?;
    let limits = message.cmsgs()?.filter_map(|found| match found {
        ControlMessageOwned::Ipv4Ttl(limit) | ControlMessageOwned::Ipv6HopLimit(limit) => {
            u8::try_from(limit).ok()
        }
        _ => None,
    });
    let hop_limit = limits.last();
    Ok((message.bytes, hop_limit))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checksum_makes_the_sum_zero() {
        for data in [b"even".to_vec(), b"odd".to_vec(), vec![0xff; 1001]] {
            let request = Echo {
                id: 0xfffe,
                sequence: 7,
                data,
            }
            .request(false);
            assert_eq!(checksum(&request), 0, "{request:?}");
        }
    }
}
