//! The collector for the states of TCP sockets. It asks the kernel by `sock_diag(7)`, which is much faster than
//! `/proc/net/tcp` with many sockets.

use std::io;

use rustix::net::{
    AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink, recv, send, socket_with,
};

use super::host::{Host, gauge, malformed};
use alloy_formats::telemetry::Page;

/// The kernel's states, from the number 1 on.
#[rustfmt::skip]
const STATES: [&str; 11] = [
    "established", "syn_sent", "syn_recv", "fin_wait1", "fin_wait2", "time_wait", "close", "close_wait", "last_ack",
    "listen", "closing",
];

/// The size of `nlmsghdr`, and of a request with its `inet_diag_req_v2`.
const HEADER_BYTES: usize = 16;
const REQUEST_BYTES: usize = HEADER_BYTES + 56;
/// The kernel fills at most 32 KiB at a time.
const ANSWER_BYTES: usize = 32 << 10;

/// The types of messages.
const ERROR: u16 = 2;
const DONE: u16 = 3;
const SOCK_DIAG_BY_FAMILY: u16 = 20;
/// `NLM_F_REQUEST | NLM_F_DUMP`
const DUMP: u16 = 0x301;
const TCP: u8 = 6;

#[derive(Default)]
struct Sockets {
    by_state: [u64; STATES.len()],
    received_bytes: u64,
    unsent_bytes: u64,
}

pub(super) fn tcpstat(host: &Host, page: &mut Page) -> io::Result<()> {
    let mut sockets = Sockets::default();
    sockets.add_family(AddressFamily::INET)?;
    if host.proc("net/tcp6").exists() {
        sockets.add_family(AddressFamily::INET6)?;
    }
    let metric = gauge(
        "node_tcp_connection_states",
        "TCP sockets in each state, and the bytes in their queues.",
    );
    let states = STATES.into_iter().zip(sockets.by_state);
    let queues = [
        ("rx_queued_bytes", sockets.received_bytes),
        ("tx_queued_bytes", sockets.unsent_bytes),
    ];
    for (state, count) in states.filter(|(_, count)| *count > 0).chain(queues) {
        metric.put(page, &[("state", state)], count as f64);
    }
    Ok(())
}

impl Sockets {
    fn add_family(&mut self, family: AddressFamily) -> io::Result<()> {
        let protocol = Some(netlink::SOCK_DIAG);
        let socket = socket_with(
            AddressFamily::NETLINK,
            SocketType::DGRAM,
            SocketFlags::CLOEXEC,
            protocol,
        )?;
        let mut request = Vec::with_capacity(REQUEST_BYTES);
        request.extend((REQUEST_BYTES as u32).to_ne_bytes());
        request.extend(SOCK_DIAG_BY_FAMILY.to_ne_bytes());
        request.extend(DUMP.to_ne_bytes());
        request.resize(HEADER_BYTES, 0);
        request.extend([family.as_raw() as u8, TCP, 0, 0]);
        // One bit for each state.
        request.extend(0xfff_u32.to_ne_bytes());
        request.resize(REQUEST_BYTES, 0);
        send(&socket, &request, SendFlags::empty())?;
        let mut answer = vec![0; ANSWER_BYTES];
        loop {
            let (length, _) = recv(&socket, &mut answer[..], RecvFlags::empty())?;
            let mut rest = &answer[..length];
            while !rest.is_empty() {
                let length = u32::from_ne_bytes(bytes_at(rest, 0)?) as usize;
                let body = rest.get(HEADER_BYTES..length).ok_or_else(cut_off)?;
                if let ERROR | DONE = u16::from_ne_bytes(bytes_at(rest, 4)?) {
                    return match bytes_at(body, 0).map_or(0, i32::from_ne_bytes) {
                        0 => Ok(()),
                        code => Err(io::Error::from_raw_os_error(-code)),
                    };
                }
                self.add(body)?;
                rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
            }
        }
    }

    /// Counts the socket of an `inet_diag_msg`.
    fn add(&mut self, message: &[u8]) -> io::Result<()> {
        let [state] = bytes_at(message, 1)?;
        if let Some(count) = self.by_state.get_mut(usize::from(state).wrapping_sub(1)) {
            *count += 1;
        }
        self.received_bytes += u64::from(u32::from_ne_bytes(bytes_at(message, 56)?));
        self.unsent_bytes += u64::from(u32::from_ne_bytes(bytes_at(message, 60)?));
        Ok(())
    }
}

fn bytes_at<const N: usize>(bytes: &[u8], at: usize) -> io::Result<[u8; N]> {
    let found = bytes.get(at..).and_then(<[u8]>::first_chunk);
    found.copied().ok_or_else(cut_off)
}

fn cut_off() -> io::Error {
    malformed("the end of a netlink message")
}
