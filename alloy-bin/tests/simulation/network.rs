//! The way of a packet. A datagram is lost on a link that is cut. TCP keeps the order, and tries again with growing pauses.

use std::collections::VecDeque;
use std::hash::Hash as _;
use std::net::{Ipv4Addr, SocketAddrV4};

use rand::RngExt as _;

use crate::promise::history::{Ms, Process, Step};
use crate::promise::schedule::Kind;
use crate::wire::{Packet, PacketKind};
use crate::world::{Event, Host, World};

/// The addresses of discovery and targets, of the endpoints, of the clients that push, of the observer, and of `alloy doctor`.
pub(crate) const SOURCES: Ipv4Addr = Ipv4Addr::new(10, 0, 1, 1);
pub(crate) const ENDPOINTS: Ipv4Addr = Ipv4Addr::new(10, 0, 1, 2);
pub(crate) const CLIENTS: Ipv4Addr = Ipv4Addr::new(10, 0, 1, 3);
pub(crate) const OBSERVER: Ipv4Addr = Ipv4Addr::new(10, 0, 1, 4);
pub(crate) const DOCTOR: Ipv4Addr = Ipv4Addr::new(10, 0, 1, 5);

/// The first and the longest pause before Linux sends a segment again.
const RETRY_MS_MIN: Ms = 200;
const RETRY_MS_MAX: Ms = 120_000;

/// One direction of a TCP connection.
pub(crate) type Direction = (SocketAddrV4, SocketAddrV4);

/// The segments that are under way in one direction.
pub(crate) struct Flight {
    sender: Option<(Host, Process)>,
    packets: VecDeque<Packet>,
    retry_ms: Ms,
    is_repeated: bool,
}

impl World {
    /// Sends a packet of an agent, or of a server or client if `sender` is `None`.
    pub(crate) fn send(&mut self, sender: Option<(Host, Process)>, packet: Packet) {
        (self.now, packet.from, packet.to, packet.kind).hash(&mut self.digest);
        if *packet.to.ip() == OBSERVER {
            return self.observed.extend(packet.bytes);
        }
        if *packet.to.ip() == DOCTOR {
            return self.diagnosis.extend(packet.bytes);
        }
        if packet.kind == PacketKind::Datagram {
            let is_lost = self.random.random_range(0..200) == 0;
            let ends = sender
                .map(|(host, _)| host)
                .zip(self.host_at(*packet.to.ip()));
            if let Some((from, to)) = ends.filter(|(from, to)| !is_lost && !self.is_cut(*from, *to))
            {
                let delay = self.random.random_range(1..5);
                self.after(delay, Event::Datagram { from, to, packet });
            }
            return;
        }
        let direction = (packet.from, packet.to);
        if let Some(flight) = self.flights.get_mut(&direction) {
            return flight.packets.push_back(packet);
        }
        let is_between_members = sender.is_some() && self.host_at(*packet.to.ip()).is_some();
        let delay = match is_between_members {
            true if self.is_current(Kind::LateMessages) => self.random.random_range(3..1000),
            true => 1,
            // A server sees a request at the time at which it is sent.
            false => Ms::from(sender.is_none()),
        };
        let flight = Flight {
            sender,
            retry_ms: if packet.kind == PacketKind::Syn {
                1000
            } else {
                RETRY_MS_MIN
            },
            packets: [packet].into(),
            is_repeated: false,
        };
        self.flights.insert(direction, flight);
        self.after(delay, Event::Arrival(direction));
    }

    pub(crate) fn handle_arrival(&mut self, direction: Direction) {
        let Some(mut flight) = self.flights.remove(&direction) else {
            return;
        };
        let (from, to) = (*direction.0.ip(), *direction.1.ip());
        let receiver = self.host_at(to);
        let is_open = match (flight.sender, receiver) {
            (Some((one, _)), Some(other)) => !self.is_cut(one, other) && !self.is_cut(other, one),
            (Some((host, _)), None) => self.reaches(host, to),
            (None, Some(host)) => self.reaches(host, from),
            (None, None) => false,
        };
        if !is_open {
            self.after(flight.retry_ms, Event::Arrival(direction));
            flight.retry_ms = RETRY_MS_MAX.min(2 * flight.retry_ms);
            flight.is_repeated = true;
            self.flights.insert(direction, flight);
            return;
        }
        if let Some(host) = receiver {
            return self.deliver(host, flight.packets.into());
        }
        let sender = flight.sender.expect("a flight has an agent at one end");
        let last = flight.packets.back();
        let is_given_up = last.is_some_and(|last| last.kind == PacketKind::Fin);
        // A scrape that the agent has given up is none.
        if to == SOURCES && is_given_up {
            return;
        }
        if to == ENDPOINTS && flight.is_repeated {
            let step = Step {
                at: self.now,
                by: sender.1,
            };
            for run in self.evidence.runs.values_mut() {
                run.retransmissions.push(step);
            }
        }
        if is_given_up {
            self.evidence.given_up.insert((sender.1, self.now));
        }
        for packet in flight.packets {
            match to {
                CLIENTS => self.handle_client_packet(sender.1, packet),
                _ => self.handle_server_packet(sender, packet),
            }
        }
    }

    /// Forgets the segments of a machine that has no power.
    pub(crate) fn drop_flights(&mut self, host: Host) {
        self.flights
            .retain(|_, flight| flight.sender.is_none_or(|(sender, _)| sender != host));
    }

    /// Returns true if nothing that one machine sends reaches the other.
    pub(crate) fn is_cut(&self, from: Host, to: Host) -> bool {
        let mut faults = self.faults.iter();
        faults.any(|(fault, hosts)| fault.cuts(hosts, [from, to], self.now))
    }

    fn reaches(&self, host: Host, address: Ipv4Addr) -> bool {
        match address {
            SOURCES | CLIENTS => !self.has_fault(host, &[Kind::CutOff]),
            ENDPOINTS => !self.has_fault(host, &[Kind::CutOff, Kind::NoEndpoint]),
            _ => false,
        }
    }

    fn host_at(&self, address: Ipv4Addr) -> Option<Host> {
        let mut machines = self.machines.iter();
        machines.position(|machine| machine.address == address && machine.has_power)
    }
}
