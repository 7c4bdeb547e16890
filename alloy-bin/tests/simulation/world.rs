//! [`World`]: the machines, the network and the servers around them. It gives one agent at a time a step in virtual time.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::hash::DefaultHasher;
use std::net::Ipv4Addr;

use alloy_cluster::Key;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tempfile::TempDir;

use crate::clients::{Call, Push};
use crate::configuration::{Configuration, OWN_FILES, Workload};
use crate::evidence::Evidence;
use crate::files::Files;
use crate::machine::Machine;
use crate::network::{Direction, Flight};
use crate::promise::history::{Ms, ROW_MS, TARGETS};
use crate::promise::run::{LOOK_MS, SLOW_SENDER_MS};
use crate::promise::schedule::{Fault, Kind, Schedule};
use crate::servers::Visit;
use crate::store::Store;
use crate::wire::{Packet, PacketKind, Step};

pub(crate) use crate::promise::run::Host;

/// A timer fires up to so much later, together with all that are due by then. That halves the number of steps. The agent
/// counts a scrape as late from 50 ms on.
const TIMER_SLACK_MS: Ms = 40;

/// The times that a slow sync takes. They change every 20 s, and differ between the members.
const SLOW_SYNCS_MS: [Ms; 3] = [6000, 2000, 4000];

pub(crate) enum Event {
    Begin(Fault),
    End(Fault, Vec<Host>),
    Start(Host),
    Wake(Host),
    Look,
    Datagram {
        from: Host,
        to: Host,
        packet: Packet,
    },
    Arrival(Direction),
    /// An endpoint handles a request that has been on its way, or has waited for its turn.
    Visit(Visit),
    /// A server sends a packet that it has held back.
    Answer(Packet),
    /// A machine gets the newest configuration.
    Configure(Host),
    /// A rolling restart goes on with the first of these machines.
    Roll(Fault, Vec<Host>),
    WriteLine(Key),
    Push(Push),
    /// A client gives up the call from this port.
    Timeout(u16),
}

pub(crate) struct World {
    pub(crate) now: Ms,
    pub(crate) machines: Vec<Machine>,
    /// The current faults, with their machines.
    pub(crate) faults: Vec<(Fault, Vec<Host>)>,
    pub(crate) configuration: Configuration,
    /// False if discovery lists no target any more.
    pub(crate) has_targets: bool,
    /// The last failure of all discoveries.
    pub(crate) discovery_away: Option<Fault>,
    /// The answer that DNS repeats while it is outdated.
    pub(crate) cached_addresses: Vec<Ipv4Addr>,
    pub(crate) random: StdRng,
    pub(crate) flights: BTreeMap<Direction, Flight>,
    /// The bytes of incomplete requests to the servers.
    pub(crate) requests: BTreeMap<Direction, Vec<u8>>,
    /// The time at which each connection to a server was opened, until it has had a request.
    pub(crate) opened: BTreeMap<Direction, Ms>,
    /// The requests of clients, by their ports.
    pub(crate) calls: BTreeMap<u16, Call>,
    pub(crate) last_port: u16,
    /// The bytes that agents have sent to the observer.
    pub(crate) observed: Vec<u8>,
    /// The bytes that agents have sent to `alloy doctor`.
    pub(crate) diagnosis: Vec<u8>,
    pub(crate) store: Store,
    pub(crate) mirror: Store,
    /// The time at which a store with a limited capacity has handled all requests that wait.
    pub(crate) store_free_at: Ms,
    pub(crate) files: Files,
    pub(crate) evidence: Evidence,
    /// The hash of the times and addresses of all packets.
    pub(crate) digest: DefaultHasher,
    /// The agents' logs, the faults and the requests, in the order of time.
    pub(crate) trace: String,
    events: BTreeMap<(Ms, u64), Event>,
    sequence: u64,
    processes: usize,
    folder: TempDir,
}

/// Returns the time of a key's first item. The agent chooses those of targets.
pub(crate) fn offset_ms(key: Key) -> Ms {
    match key < TARGETS {
        true => crate::targets::offset_ms(key),
        false => key * 277 % ROW_MS,
    }
}

impl World {
    pub(crate) fn new(schedule: &Schedule) -> World {
        // In memory, a folder lists its files in the same order each time.
        let folder = tempfile::tempdir_in("/dev/shm").unwrap();
        let workload = Workload::of(schedule.seed);
        let mut world = World {
            now: 0,
            machines: Vec::new(),
            faults: Vec::new(),
            configuration: Configuration::new(schedule),
            has_targets: true,
            discovery_away: None,
            cached_addresses: Vec::new(),
            random: StdRng::seed_from_u64(schedule.seed),
            flights: BTreeMap::new(),
            requests: BTreeMap::new(),
            opened: BTreeMap::new(),
            calls: BTreeMap::new(),
            last_port: 0,
            observed: Vec::new(),
            diagnosis: Vec::new(),
            store: Store::default(),
            mirror: Store::default(),
            store_free_at: 0,
            files: Files::new(folder.path()),
            evidence: Evidence::new(workload, schedule),
            digest: DefaultHasher::new(),
            trace: String::new(),
            events: BTreeMap::new(),
            sequence: 0,
            processes: 0,
            folder,
        };
        for _ in 0..schedule.members {
            let host = world.add_machine(None);
            let delay = world.random.random_range(0..500);
            world.after(delay, Event::Start(host));
        }
        world.after(0, Event::Look);
        match workload {
            Workload::Files | Workload::MirroredFiles => world.start_files(),
            Workload::Pushes => world.start_clients(),
            Workload::FilesAndPushes => {
                world.start_files();
                world.start_clients();
            }
            Workload::OnlyScrapes | Workload::Mirror => {}
        }
        for fault in &schedule.faults {
            world.after(fault.at, Event::Begin(*fault));
        }
        world
    }

    pub(crate) fn run_until(&mut self, end: Ms) {
        while let Some(next) = self.events.first_entry()
            && next.key().0 < end
        {
            let ((at, _), event) = next.remove_entry();
            self.now = at;
            self.handle(event);
        }
    }

    pub(crate) fn after(&mut self, delay: Ms, event: Event) {
        self.sequence += 1;
        self.events.insert((self.now + delay, self.sequence), event);
    }

    /// Adds a machine with a new name and an empty volume. It can take the address of another one.
    pub(crate) fn add_machine(&mut self, address_of: Option<Host>) -> Host {
        let host = self.machines.len();
        let address = match address_of {
            Some(other) => self.machines[other].address,
            None => Ipv4Addr::new(10, 0, 0, host as u8 + 1),
        };
        self.machines
            .push(Machine::new(self.folder.path(), host, address));
        host
    }

    pub(crate) fn start(&mut self, host: Host) {
        self.processes += 1;
        self.write_target_files(host);
        let configuration = self.configuration_of(host);
        self.machines[host].start(
            &configuration,
            self.processes,
            self.random.random(),
            self.now,
        );
        let process = self.processes;
        self.trace(format_args!("m{host} starts as process {process}"));
        self.step(host);
    }

    pub(crate) fn configuration_of(&self, host: Host) -> Configuration {
        let mut configuration = self.configuration.clone();
        let kinds = OWN_FILES.into_iter();
        configuration.differences = kinds
            .filter(|kind| self.has_fault(host, &[*kind]))
            .collect();
        configuration
    }

    /// Gives packets to a machine. Its kernel refuses connections while no process runs.
    pub(crate) fn deliver(&mut self, host: Host, packets: Vec<Packet>) {
        if let Some(member) = &mut self.machines[host].member {
            member.inbox.extend(packets);
            return self.step(host);
        }
        for packet in packets {
            if matches!(packet.kind, PacketKind::Syn | PacketKind::Data) {
                self.send(Some((host, 0)), packet.reply(PacketKind::Reset));
            }
        }
    }

    pub(crate) fn signal(&mut self, host: Host, signal: i32) {
        if let Some(member) = &mut self.machines[host].member {
            member.signals.insert(signal);
            self.step(host);
        }
    }

    /// Lets a process do what is due, unless it is stalled.
    pub(crate) fn step(&mut self, host: Host) {
        let mut step = self.next_step(host);
        let machine = &mut self.machines[host];
        let Some(member) = machine.member.as_mut().filter(|member| !member.is_stalled) else {
            return;
        };
        machine.last_run = Some(self.now);
        step.packets = std::mem::take(&mut member.inbox);
        step.signal = member.signals.pop_first().unwrap_or(0);
        let report = member.agent.step(&step);
        for line in member.agent.new_log().lines() {
            writeln!(self.trace, "{:>6} m{host}: {line}", self.now).unwrap();
        }
        let Some(report) = report else {
            return self.handle_exit(host);
        };
        report
            .packets
            .iter()
            .for_each(|packet| member.note_sent(packet));
        let sender = (host, member.process);
        let deadline = match member.signals.is_empty() {
            true => report.deadline_ms.map(|at| at + TIMER_SLACK_MS),
            false => report.deadline_ms.and(Some(self.now)),
        };
        if let Some(at) = deadline.filter(|at| *at != member.wake_at || *at <= self.now) {
            member.wake_at = at;
            self.after(at.saturating_sub(self.now), Event::Wake(host));
        }
        for packet in report.packets {
            self.send(Some(sender), packet);
        }
        if deadline.is_none() {
            self.handle_exit(host);
        }
    }

    pub(crate) fn next_step(&self, host: Host) -> Step {
        let sync_ms = if self.has_fault(host, &[Kind::SlowDisk]) {
            SLOW_SENDER_MS
        } else if self.has_fault(host, &[Kind::SlowSyncs]) {
            SLOW_SYNCS_MS[(self.now as usize / 20_000 + host) % SLOW_SYNCS_MS.len()]
        } else {
            0
        };
        Step {
            now_ms: self.now,
            clock_offset_ms: self.machines[host].clock_offset_ms,
            sync_ms,
            is_disk_full: self.has_fault(host, &[Kind::FullDisk, Kind::FullVolume]),
            are_segments_full: self.has_fault(host, &[Kind::FullDisk]),
            is_disk_hanging: self.has_fault(host, &[Kind::HangingDisk]),
            members: self.addresses_in_dns(),
            ..Step::default()
        }
    }

    /// Returns the addresses to which the join address leads.
    pub(crate) fn addresses_in_dns(&self) -> Vec<Ipv4Addr> {
        if self.is_current(Kind::DnsAway) {
            return Vec::new();
        }
        if self.is_current(Kind::OldDns) {
            return self.cached_addresses.clone();
        }
        let machines = self.machines.iter();
        let running = machines.filter(|machine| machine.member.is_some());
        running.map(|machine| machine.address).collect()
    }

    /// Returns true if a rolling restart has not reached all members yet.
    pub(crate) fn is_rolling(&self) -> bool {
        let mut events = self.events.values();
        events.any(|event| matches!(event, Event::Roll(..)))
    }

    pub(crate) fn trace(&mut self, what: std::fmt::Arguments<'_>) {
        writeln!(self.trace, "{:>6} {what}", self.now).unwrap();
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Begin(fault) => self.begin(fault),
            Event::End(fault, hosts) => self.end(fault, &hosts),
            Event::Start(host) => self.start(host),
            Event::Wake(host) => {
                let member = self.machines[host].member.as_ref();
                if member.is_some_and(|member| member.wake_at <= self.now) {
                    self.step(host);
                }
            }
            Event::Look => {
                self.look();
                self.after(LOOK_MS, Event::Look);
            }
            Event::Datagram { from, to, packet } if !self.is_cut(from, to) => {
                self.deliver(to, vec![packet]);
            }
            Event::Datagram { .. } => {}
            Event::Arrival(direction) => self.handle_arrival(direction),
            Event::Visit(visit) => self.serve_endpoint(&visit),
            Event::Answer(packet) => self.send(None, packet),
            Event::Configure(host) => self.configure(host),
            Event::Roll(fault, hosts) => self.roll(fault, hosts),
            Event::WriteLine(key) => self.write_line(key),
            Event::Push(push) => self.push(push),
            Event::Timeout(port) => self.give_up_call(port),
        }
    }
}
