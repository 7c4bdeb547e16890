//! [`Sockets`]: UDP and TCP over the packets of the simulation, with edge-triggered events as mio asks for them.
//! No call blocks, and no send buffer is ever full.

use std::collections::{BTreeMap, VecDeque};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::RawFd;

use crate::kernel;
use crate::wire::{Packet, PacketKind};

/// The value of `errno`.
pub(crate) type Errno = i32;

/// The datagrams that a socket keeps for a stalled process. Linux' default buffer holds about as many.
const DATAGRAMS_MAX: usize = 256;
const FIRST_EPHEMERAL_PORT: u16 = 20_000;

pub(crate) struct Sockets {
    address: Ipv4Addr,
    all: BTreeMap<RawFd, Socket>,
    next_port: u16,
    outgoing: Vec<Packet>,
}

#[derive(Default)]
struct Socket {
    role: Role,
    port: u16,
    peer: Option<SocketAddrV4>,
    datagrams: VecDeque<Packet>,
    unaccepted: VecDeque<RawFd>,
    unread: VecDeque<u8>,
    has_received_fin: bool,
    has_sent_fin: bool,
    error: Option<Errno>,
    /// The epoll instance and the token of the socket's events.
    watcher: Option<(RawFd, u64)>,
    has_changed: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Role {
    Udp,
    #[default]
    Unconnected,
    Listening,
    Connecting,
    Connected,
}

impl Sockets {
    pub(crate) fn new(address: Ipv4Addr, random: u64) -> Self {
        Sockets {
            address,
            all: BTreeMap::new(),
            next_port: FIRST_EPHEMERAL_PORT + (random % 40_000) as u16,
            outgoing: Vec::new(),
        }
    }

    pub(crate) fn contains(&self, fd: RawFd) -> bool {
        self.all.contains_key(&fd)
    }

    pub(crate) fn open_udp(&mut self) -> RawFd {
        let fd = self.open_tcp();
        self.socket(fd).role = Role::Udp;
        fd
    }

    pub(crate) fn open_tcp(&mut self) -> RawFd {
        let fd = kernel::placeholder();
        let port = self.next_port;
        self.next_port = port.checked_add(1).unwrap_or(FIRST_EPHEMERAL_PORT);
        let socket = Socket {
            port,
            ..Socket::default()
        };
        self.all.insert(fd, socket);
        fd
    }

    pub(crate) fn bind(&mut self, fd: RawFd, port: u16) -> Result<(), Errno> {
        let rival = match self.socket(fd).role {
            Role::Udp => Role::Udp,
            _ => Role::Listening,
        };
        if self.bound(rival, port).is_some() {
            return Err(libc::EADDRINUSE);
        }
        if port != 0 {
            self.socket(fd).port = port;
        }
        Ok(())
    }

    pub(crate) fn listen(&mut self, fd: RawFd) {
        self.socket(fd).role = Role::Listening;
    }

    pub(crate) fn accept(&mut self, fd: RawFd) -> Result<RawFd, Errno> {
        self.socket(fd).unaccepted.pop_front().ok_or(libc::EAGAIN)
    }

    pub(crate) fn connect(&mut self, fd: RawFd, peer: SocketAddrV4) -> Result<(), Errno> {
        let socket = self.socket(fd);
        socket.peer = Some(peer);
        if socket.role == Role::Udp {
            return Ok(());
        }
        socket.role = Role::Connecting;
        self.emit(fd, peer, PacketKind::Syn, Vec::new());
        Err(libc::EINPROGRESS)
    }

    pub(crate) fn local_address(&self, fd: RawFd) -> SocketAddrV4 {
        SocketAddrV4::new(self.address, self.all[&fd].port)
    }

    pub(crate) fn peer_address(&self, fd: RawFd) -> Result<SocketAddrV4, Errno> {
        let socket = &self.all[&fd];
        let peer = socket.peer.filter(|_| socket.role != Role::Connecting);
        peer.ok_or(libc::ENOTCONN)
    }

    pub(crate) fn error(&self, fd: RawFd) -> Option<Errno> {
        self.all[&fd].error
    }

    pub(crate) fn send(
        &mut self,
        fd: RawFd,
        bytes: &[u8],
        to: Option<SocketAddrV4>,
    ) -> Result<usize, Errno> {
        let socket = self.socket(fd);
        let to = to.or(socket.peer).ok_or(libc::ENOTCONN)?;
        let kind = match (socket.role, socket.error) {
            (_, Some(error)) => return Err(error),
            (Role::Udp, _) => PacketKind::Datagram,
            _ if socket.has_sent_fin => return Err(libc::EPIPE),
            (Role::Connected, _) => PacketKind::Data,
            _ => return Err(libc::EAGAIN),
        };
        self.emit(fd, to, kind, bytes.to_vec());
        Ok(bytes.len())
    }

    /// Returns at most `bytes_max` bytes and their sender. They remain in the socket until [`Sockets::consume`].
    pub(crate) fn peek(
        &self,
        fd: RawFd,
        bytes_max: usize,
    ) -> Result<(Vec<u8>, SocketAddrV4), Errno> {
        let socket = &self.all[&fd];
        if socket.role == Role::Udp {
            let packet = socket.datagrams.front().ok_or(libc::EAGAIN)?;
            let length = packet.bytes.len().min(bytes_max);
            return Ok((packet.bytes[..length].to_vec(), packet.from));
        }
        if socket.unread.is_empty() && !socket.has_received_fin {
            return Err(socket.error.unwrap_or(libc::EAGAIN));
        }
        let bytes = socket.unread.iter().copied().take(bytes_max).collect();
        Ok((bytes, socket.peer.ok_or(libc::ENOTCONN)?))
    }

    pub(crate) fn consume(&mut self, fd: RawFd, bytes: usize) {
        let socket = self.socket(fd);
        if socket.datagrams.pop_front().is_none() {
            socket.unread.drain(..bytes);
        }
    }

    pub(crate) fn shutdown(&mut self, fd: RawFd) {
        let socket = self.socket(fd);
        let is_open = socket.role != Role::Udp && !socket.has_sent_fin && socket.error.is_none();
        if let Some(peer) = socket.peer.filter(|_| is_open) {
            socket.has_sent_fin = true;
            self.emit(fd, peer, PacketKind::Fin, Vec::new());
        }
    }

    pub(crate) fn close(&mut self, fd: RawFd) {
        for waiting in std::mem::take(&mut self.socket(fd).unaccepted) {
            self.close(waiting);
        }
        self.shutdown(fd);
        self.all.remove(&fd);
        kernel::close(fd);
    }

    pub(crate) fn watch(&mut self, fd: RawFd, watcher: Option<(RawFd, u64)>) {
        let socket = self.socket(fd);
        socket.watcher = watcher;
        socket.has_changed = true;
    }

    pub(crate) fn has_events(&self, epoll: RawFd) -> bool {
        self.all.values().any(|socket| socket.has_event(epoll))
    }

    /// Returns the flags and the token of the next event.
    pub(crate) fn poll_event(&mut self, epoll: RawFd) -> Option<(u32, u64)> {
        let socket = self.all.values_mut().find(|one| one.has_event(epoll))?;
        socket.has_changed = false;
        let (_, token) = socket.watcher?;
        Some((socket.readiness(), token))
    }

    pub(crate) fn take_packets(&mut self) -> Vec<Packet> {
        std::mem::take(&mut self.outgoing)
    }

    pub(crate) fn handle_packet(&mut self, packet: Packet) {
        let port = packet.to.port();
        let receiver = match packet.kind {
            PacketKind::Datagram => self.bound(Role::Udp, port),
            PacketKind::Syn => self.bound(Role::Listening, port),
            _ => self.connection(port, packet.from),
        };
        let Some(fd) = receiver else {
            if matches!(packet.kind, PacketKind::Syn | PacketKind::Data) {
                self.outgoing.push(packet.reply(PacketKind::Reset));
            }
            return;
        };
        let socket = self.socket(fd);
        socket.has_changed = true;
        match packet.kind {
            PacketKind::Datagram if socket.datagrams.len() >= DATAGRAMS_MAX => {}
            PacketKind::Datagram => socket.datagrams.push_back(packet),
            PacketKind::Syn => self.handle_syn(fd, &packet),
            PacketKind::SynAck => socket.role = Role::Connected,
            PacketKind::Data => socket.unread.extend(packet.bytes),
            PacketKind::Fin => socket.has_received_fin = true,
            PacketKind::Reset if socket.role == Role::Connecting => {
                socket.error = Some(libc::ECONNREFUSED);
            }
            PacketKind::Reset => socket.error = Some(libc::ECONNRESET),
        }
    }

    fn handle_syn(&mut self, listener: RawFd, packet: &Packet) {
        let fd = kernel::placeholder();
        let socket = Socket {
            role: Role::Connected,
            port: packet.to.port(),
            peer: Some(packet.from),
            ..Socket::default()
        };
        self.all.insert(fd, socket);
        self.socket(listener).unaccepted.push_back(fd);
        self.outgoing.push(packet.reply(PacketKind::SynAck));
    }

    fn bound(&self, role: Role, port: u16) -> Option<RawFd> {
        let mut all = self.all.iter();
        let (fd, _) = all.find(|(_, socket)| socket.role == role && socket.port == port)?;
        Some(*fd)
    }

    fn connection(&self, port: u16, peer: SocketAddrV4) -> Option<RawFd> {
        let mut streams = self.all.iter().filter(|(_, one)| one.role != Role::Udp);
        let (fd, _) = streams.find(|(_, one)| one.port == port && one.peer == Some(peer))?;
        Some(*fd)
    }

    fn emit(&mut self, fd: RawFd, to: SocketAddrV4, kind: PacketKind, bytes: Vec<u8>) {
        self.outgoing.push(Packet {
            from: self.local_address(fd),
            to,
            kind,
            bytes,
        });
    }

    fn socket(&mut self, fd: RawFd) -> &mut Socket {
        self.all
            .get_mut(&fd)
            .expect("the caller has asked `contains`")
    }
}

impl Socket {
    fn has_event(&self, epoll: RawFd) -> bool {
        let is_watched = self.watcher.is_some_and(|(watcher, _)| watcher == epoll);
        self.has_changed && is_watched && self.readiness() != 0
    }

    fn readiness(&self) -> u32 {
        let mut flags = 0;
        if !self.datagrams.is_empty() || !self.unaccepted.is_empty() || !self.unread.is_empty() {
            flags |= libc::EPOLLIN;
        }
        if matches!(self.role, Role::Udp | Role::Connected) {
            flags |= libc::EPOLLOUT;
        }
        if self.has_received_fin {
            flags |= libc::EPOLLIN | libc::EPOLLRDHUP;
        }
        if self.error.is_some() {
            flags |= libc::EPOLLIN | libc::EPOLLOUT | libc::EPOLLERR | libc::EPOLLHUP;
        }
        flags as u32
    }
}
