//! The messages between an agent and the simulation. Each is sent with its length in four bytes.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddrV4};

use bytes::{Buf, BufMut};

/// The variables that tell a process its seed, its address and the file with its boot ID.
pub(crate) const SEED: &str = "SIMULATION_SEED";
pub(crate) const ADDRESS: &str = "SIMULATION_ADDRESS";
pub(crate) const BOOT_ID_FILE: &str = "SIMULATION_BOOT_ID_FILE";
/// The name that has the addresses of all running members.
pub(crate) const MEMBERS_NAME: &str = "members.test";
/// The Unix time at which each simulation begins, in the year 2040.
pub(crate) const EPOCH_MS: u64 = 2_208_988_800_000;
/// No program can set a file's time of birth. So the simulation adds this century to it, and sets the sum as the time of
/// the last access, which the kernel leaves alone while it is in the future.
pub(crate) const BIRTH_SHIFT_S: u64 = 100 * 365 * 86_400;

/// A datagram, or a segment of a TCP connection. Segments arrive in order and are never lost.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Packet {
    pub(crate) from: SocketAddrV4,
    pub(crate) to: SocketAddrV4,
    pub(crate) kind: PacketKind,
    pub(crate) bytes: Vec<u8>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum PacketKind {
    Datagram,
    Syn,
    SynAck,
    Data,
    Fin,
    Reset,
}

/// The order to do all work that is due.
#[derive(Debug, Default)]
pub(crate) struct Step {
    pub(crate) now_ms: u64,
    pub(crate) clock_offset_ms: i64,
    /// The time that each sync takes.
    pub(crate) sync_ms: u64,
    /// True if no file can grow.
    pub(crate) is_disk_full: bool,
    /// True if the segments of a WAL take no further record.
    pub(crate) are_segments_full: bool,
    /// True if writes and syncs do not return.
    pub(crate) is_disk_hanging: bool,
    /// True if the process takes back its unsynced writes and ends.
    pub(crate) loses_power: bool,
    /// The number of a signal that the process gets, or zero.
    pub(crate) signal: i32,
    /// The addresses behind [`MEMBERS_NAME`].
    pub(crate) members: Vec<Ipv4Addr>,
    pub(crate) packets: Vec<Packet>,
}

/// The answer to a step.
#[derive(Debug)]
pub(crate) struct Report {
    /// The time of the next timer. `None` means that the process exits.
    pub(crate) deadline_ms: Option<u64>,
    pub(crate) packets: Vec<Packet>,
}

impl Packet {
    pub(crate) fn empty(from: SocketAddrV4, to: SocketAddrV4, kind: PacketKind) -> Packet {
        Packet {
            from,
            to,
            kind,
            bytes: Vec::new(),
        }
    }

    pub(crate) fn reply(&self, kind: PacketKind) -> Packet {
        Packet::empty(self.to, self.from, kind)
    }
}

impl Step {
    pub(crate) fn write(&self, stream: impl Write) -> io::Result<()> {
        let mut message = vec![0; 4];
        message.put_u64(self.now_ms);
        message.put_i64(self.clock_offset_ms);
        message.put_u64(self.sync_ms);
        message.put_u8(self.is_disk_full.into());
        message.put_u8(self.are_segments_full.into());
        message.put_u8(self.is_disk_hanging.into());
        message.put_u8(self.loses_power.into());
        message.put_i32(self.signal);
        message.put_u8(self.members.len() as u8);
        for address in &self.members {
            message.put_u32(address.to_bits());
        }
        write_with_packets(stream, message, &self.packets)
    }

    pub(crate) fn read(stream: impl Read) -> io::Result<Step> {
        let message = read_message(stream)?;
        let mut rest = &message[..];
        Ok(Step {
            now_ms: rest.get_u64(),
            clock_offset_ms: rest.get_i64(),
            sync_ms: rest.get_u64(),
            is_disk_full: rest.get_u8() == 1,
            are_segments_full: rest.get_u8() == 1,
            is_disk_hanging: rest.get_u8() == 1,
            loses_power: rest.get_u8() == 1,
            signal: rest.get_i32(),
            members: (0..rest.get_u8()).map(|_| rest.get_u32().into()).collect(),
            packets: read_packets(rest),
        })
    }
}

impl Report {
    pub(crate) fn write(&self, stream: impl Write) -> io::Result<()> {
        let mut message = vec![0; 4];
        message.put_u8(self.deadline_ms.is_some().into());
        message.put_u64(self.deadline_ms.unwrap_or(0));
        write_with_packets(stream, message, &self.packets)
    }

    pub(crate) fn read(stream: impl Read) -> io::Result<Report> {
        let message = read_message(stream)?;
        let mut rest = &message[..];
        let goes_on = rest.get_u8() == 1;
        Ok(Report {
            deadline_ms: goes_on.then_some(rest.get_u64()),
            packets: read_packets(rest),
        })
    }
}

fn write_with_packets(
    mut stream: impl Write,
    mut message: Vec<u8>,
    packets: &[Packet],
) -> io::Result<()> {
    for packet in packets {
        for address in [packet.from, packet.to] {
            message.put_u32(address.ip().to_bits());
            message.put_u16(address.port());
        }
        message.put_u8(packet.kind as u8);
        message.put_u32(packet.bytes.len() as u32);
        message.put_slice(&packet.bytes);
    }
    let length = message.len() as u32 - 4;
    message[..4].copy_from_slice(&length.to_be_bytes());
    stream.write_all(&message)
}

fn read_message(mut stream: impl Read) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut message = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut message)?;
    Ok(message)
}

fn read_packets(mut rest: &[u8]) -> Vec<Packet> {
    use PacketKind::{Data, Datagram, Fin, Reset, Syn, SynAck};
    let mut packets = Vec::new();
    while !rest.is_empty() {
        let from = SocketAddrV4::new(rest.get_u32().into(), rest.get_u16());
        let to = SocketAddrV4::new(rest.get_u32().into(), rest.get_u16());
        let kind = [Datagram, Syn, SynAck, Data, Fin, Reset][usize::from(rest.get_u8())];
        let length = rest.get_u32() as usize;
        let bytes = rest[..length].to_vec();
        rest.advance(length);
        packets.push(Packet {
            from,
            to,
            kind,
            bytes,
        });
    }
    packets
}
