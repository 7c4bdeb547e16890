//! [`World`]: the members, the network between them and the endpoint, in one thread and in virtual time.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Instant;

use alloy_cluster::delivery::{DeliveryOptions, Request};
use alloy_cluster::{Key, NodeName};
use alloy_wal::Crash;
use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::disk::Disk;
use super::history::{Item, Ms, Process, ROW_MS, SLOT_MS, Step, TARGETS};
use super::jobs::NewJobs;
use super::member::{Channel, Member, Time};
use super::run::{Host, LOOK_MS, Run, SLOW_ANSWER_MS, SLOW_SENDER_MS};
use super::schedule::{ANSWER_MS, END, Fault, Kind, SOURCES_END, Schedule};

pub(crate) struct Machine {
    pub(crate) name: NodeName,
    pub(crate) address: SocketAddr,
    pub(crate) zone: &'static str,
    pub(crate) disk: Disk,
    pub(crate) member: Option<Box<Member>>,
    pub(crate) clock_offset_ms: i64,
    /// The events that wait while the process is stalled.
    pub(crate) stalled: Option<Vec<Event>>,
    /// The machine that starts when this one's process has left, and the time before which it does not.
    pub(crate) successor: Option<(Host, Ms)>,
    wake_at: Ms,
    rejoin_at: Ms,
}

pub(crate) enum Event {
    Begin(Fault),
    End(Fault, Vec<Host>),
    Start(Host),
    Wake(Host),
    Look,
    Packet {
        to: Host,
        from: SocketAddr,
        bytes: Bytes,
    },
    Message {
        to: Host,
        process: Process,
        from: NodeName,
        channel: Channel,
        bytes: Bytes,
    },
    Request {
        from: Host,
        process: Process,
        request: Request,
    },
    Answer {
        to: Host,
        process: Process,
        id: u64,
        is_taken: bool,
    },
}

pub(crate) struct World {
    pub(crate) time: Time,
    pub(crate) machines: Vec<Machine>,
    /// The current faults of members, with their machines.
    pub(crate) faults: Vec<(Fault, Vec<Host>)>,
    pub(crate) endpoint_fault: Option<Kind>,
    pub(crate) run: Run,
    random: StdRng,
    events: BTreeMap<(Ms, u64), Event>,
    sequence: u64,
    pub(crate) processes: usize,
    options: DeliveryOptions,
    timeout_ms: Ms,
    new_jobs: NewJobs,
}

/// Returns the time of a key's first item.
pub(crate) fn offset_ms(key: Key) -> Ms {
    key * 277 % if key < TARGETS { SLOT_MS } else { ROW_MS }
}

impl World {
    pub(crate) fn simulate(schedule: &Schedule, new_jobs: NewJobs) -> Run {
        let mut world = World::new(schedule, new_jobs);
        world.run_until(END);
        // The wait for a member that is gone can outlast the schedule. The rule for delays judges its length.
        let longest_wait_ms = world.options.backlog_wait.as_millis() as Ms;
        for end in (END..END + longest_wait_ms).step_by(20_000) {
            if !world.waits_for_absent_member() {
                break;
            }
            world.run_until(end + 20_000);
        }
        if world.time.ms > END {
            // Copies are deleted a few seconds after the last record.
            world.run_until(world.time.ms + 20_000);
        }
        world.finish()
    }

    /// Simulates a schedule, and prints the state of each member every second.
    pub(crate) fn trace(schedule: &Schedule, new_jobs: NewJobs) {
        let mut world = World::new(schedule, new_jobs);
        for end in (0..END).step_by(1000) {
            world.run_until(end);
            world.print_members(end);
        }
    }

    fn new(schedule: &Schedule, new_jobs: NewJobs) -> World {
        assert_eq!(
            schedule.sources_end, SOURCES_END,
            "only schedules of whole agents can end early"
        );
        let mut options = DeliveryOptions::default();
        options.copies = schedule.has_copies;
        let mut world = World {
            time: Time {
                start: Instant::now(),
                ms: 0,
            },
            machines: Vec::new(),
            faults: Vec::new(),
            endpoint_fault: None,
            run: Run::default(),
            random: StdRng::seed_from_u64(schedule.seed),
            events: BTreeMap::new(),
            sequence: 0,
            processes: 0,
            options,
            timeout_ms: schedule.timeout_ms,
            new_jobs,
        };
        for _ in 0..schedule.members {
            let host = world.add_machine(None);
            let delay = world.random.random_range(0..500);
            world.after(delay, Event::Start(host));
        }
        world.after(0, Event::Look);
        world.run.history.markers = schedule.markers();
        world.run.history.sources_end = SOURCES_END;
        for fault in &schedule.faults {
            world.after(fault.at, Event::Begin(*fault));
        }
        world
    }

    fn run_until(&mut self, end: Ms) {
        while let Some(next) = self.events.first_entry()
            && next.key().0 < end
        {
            let ((at, _), event) = next.remove_entry();
            self.time.ms = at;
            self.handle(event);
        }
    }

    /// Adds a machine with a new name and an empty disk. It can take the address of another one.
    pub(crate) fn add_machine(&mut self, address_of: Option<Host>) -> Host {
        let host = self.machines.len();
        let address = SocketAddr::from(([10, 0, 0, host as u8 + 1], 7946));
        self.machines.push(Machine {
            name: format!("m{host}").into(),
            address: address_of.map_or(address, |other| self.machines[other].address),
            zone: ["x", "y", "z"][host % 3],
            disk: Disk::new(self.random.random_range(0..1 << 60)),
            member: None,
            clock_offset_ms: 0,
            stalled: None,
            successor: None,
            wake_at: 0,
            rejoin_at: 0,
        });
        host
    }

    pub(crate) fn after(&mut self, delay: Ms, event: Event) {
        self.sequence += 1;
        self.events
            .insert((self.time.ms + delay, self.sequence), event);
    }

    /// Ends a process at once.
    pub(crate) fn crash(&mut self, host: Host, crash: Crash) {
        let machine = &mut self.machines[host];
        machine.stalled = None;
        if let Some(member) = machine.member.take() {
            if matches!(crash, Crash::Process) {
                member.save_states();
            }
            machine.disk.crash(crash);
            self.run.history.reported_lost += member.parts.outbox.lost_records();
        }
    }

    pub(crate) fn handle(&mut self, event: Event) {
        let time = self.time;
        let host = match event {
            Event::Begin(fault) => return self.begin(fault),
            Event::End(fault, hosts) => return self.end(fault, &hosts),
            Event::Start(host) => return self.start(host),
            Event::Look => {
                self.look();
                return self.after(LOOK_MS, Event::Look);
            }
            Event::Request {
                from,
                process,
                request,
            } => return self.serve(from, process, &request),
            Event::Wake(host) if self.machines[host].wake_at != time.ms => return,
            Event::Wake(to)
            | Event::Packet { to, .. }
            | Event::Message { to, .. }
            | Event::Answer { to, .. } => to,
        };
        let machine = &mut self.machines[host];
        if let Some(waiting) = &mut machine.stalled {
            return waiting.push(event);
        }
        let Some(member) = &mut machine.member else {
            return;
        };
        match event {
            Event::Packet { from, bytes, .. } => {
                let needs_step = member.handle_packet(time, from, &bytes);
                if !needs_step {
                    return self.send_output(host);
                }
            }
            Event::Message {
                process,
                from,
                channel,
                bytes,
                ..
            } if process == member.parts.process => {
                member.handle_message(time, &from, channel, bytes);
            }
            Event::Answer {
                process,
                id,
                is_taken,
                ..
            } if process == member.parts.process => {
                member.handle_answer(time, id, is_taken);
            }
            _ => {}
        }
        self.step(host);
    }

    /// Lets a process do what is due.
    pub(crate) fn step(&mut self, host: Host) {
        let time = self.time;
        self.rejoin(host);
        let Some(member) = &mut self.machines[host].member else {
            return;
        };
        member.step(time);
        if !member.needs_turn(time) {
            return self.send_output(host);
        }
        member.take_turn(time, &mut self.run.history);
        let process = member.parts.process;
        let requests: Vec<Request> = std::iter::from_fn(|| member.poll_request(time)).collect();
        let may_exit = member.may_exit(time);
        if may_exit {
            member.parts.swim.handle_leave(time.now());
        }
        self.note_starts(host);
        self.note_adoption(host);
        for request in requests {
            self.after(
                2,
                Event::Request {
                    from: host,
                    process,
                    request,
                },
            );
        }
        self.send_output(host);
        if may_exit {
            self.note_exit(host);
            self.crash(host, Crash::Process);
            if let Some((successor, at)) = self.machines[host].successor.take() {
                self.after(at.saturating_sub(time.ms), Event::Start(successor));
            }
        }
    }

    fn start(&mut self, host: Host) {
        self.processes += 1;
        let machine = &mut self.machines[host];
        let (options, seed) = (self.options.clone(), self.random.random());
        let jobs = (self.new_jobs)(self.time, self.processes);
        let member = Member::start(self.time, self.processes, machine, options, seed, jobs);
        machine.member = Some(Box::new(member));
        machine.rejoin_at = 0;
        self.step(host);
    }

    /// Gives a process the addresses of all others now and then, as a name in DNS would.
    fn rejoin(&mut self, host: Host) {
        if self.time.ms < self.machines[host].rejoin_at {
            return;
        }
        let running = self
            .machines
            .iter()
            .filter(|machine| machine.member.is_some());
        let addresses: Vec<SocketAddr> = running.map(|machine| machine.address).collect();
        let machine = &mut self.machines[host];
        if let Some(member) = &mut machine.member {
            member.parts.swim.handle_join(self.time.now(), &addresses);
            let is_alone = member.parts.swim.view().members().len() == 1;
            machine.rejoin_at = self.time.ms + if is_alone { 1000 } else { 5000 };
        }
    }

    fn send_output(&mut self, host: Host) {
        let Some(mut member) = self.machines[host].member.take() else {
            return;
        };
        while let Some((address, bytes)) = member.parts.swim.poll_packet() {
            let is_lost = self.random.random_range(0..200) == 0;
            if let Some(to) = self
                .host_at(address)
                .filter(|to| !is_lost && !self.is_cut(host, *to))
            {
                let from = member.node.address;
                let delay = self.random.random_range(1..5);
                self.after(delay, Event::Packet { to, from, bytes });
            }
        }
        while let Some((channel, (name, bytes))) = member.poll_message() {
            let to = member
                .parts
                .swim
                .view()
                .address(&name)
                .and_then(|address| self.host_at(address));
            // A stream needs both directions, and is refused by a process with another name.
            if let Some(to) = to
                && !self.is_cut(host, to)
                && !self.is_cut(to, host)
                && let Some(receiver) = self.machines[to]
                    .member
                    .as_ref()
                    .filter(|other| other.node.name == name)
            {
                let (process, from) = (receiver.parts.process, member.node.name.clone());
                for delay in self.message_delays() {
                    let (from, bytes) = (from.clone(), bytes.clone());
                    self.after(
                        delay,
                        Event::Message {
                            to,
                            process,
                            from,
                            channel,
                            bytes,
                        },
                    );
                }
            }
        }
        let deadline = member.deadline(self.time);
        let machine = &mut self.machines[host];
        machine.member = Some(member);
        if machine.wake_at <= self.time.ms || deadline < machine.wake_at {
            machine.wake_at = deadline;
            self.after(deadline - self.time.ms, Event::Wake(host));
        }
    }

    fn host_at(&self, address: SocketAddr) -> Option<Host> {
        let mut machines = self.machines.iter();
        machines.position(|machine| machine.address == address && machine.member.is_some())
    }

    /// Lets the endpoint answer a request.
    fn serve(&mut self, to: Host, process: Process, request: &Request) {
        let is_reached = !self.has_fault(to, &[Kind::CutOff, Kind::NoEndpoint]);
        let is_stored = match self.endpoint_fault {
            Some(Kind::Outage) => false,
            Some(Kind::FlakyEndpoint) => is_reached && self.random.random_bool(0.5),
            _ => is_reached,
        };
        let is_answer_lost =
            self.endpoint_fault == Some(Kind::LostAnswers) && self.random.random_bool(0.2);
        let step = Step {
            at: self.time.ms,
            by: process,
        };
        let mut stored = Vec::new();
        for record in request.records.iter().filter(|_| is_stored) {
            self.run.history.receive(record, step);
            stored.push(Item::decode(record.key, &record.bytes));
        }
        let delay = if self.has_fault(to, &[Kind::SlowSender]) {
            SLOW_SENDER_MS
        } else if self.endpoint_fault == Some(Kind::SlowEndpoint) {
            SLOW_ANSWER_MS
        } else if is_reached || request.records.is_empty() {
            ANSWER_MS
        } else {
            self.timeout_ms
        };
        // A member gives up the request of a slow sender when its log has to pause.
        if is_answer_lost || delay == SLOW_SENDER_MS {
            self.run.unanswered.extend(stored);
        }
        let answer = Event::Answer {
            to,
            process,
            id: request.id,
            is_taken: is_stored && !is_answer_lost,
        };
        self.after(delay, answer);
    }

    /// Returns the times after which a message arrives.
    fn message_delays(&mut self) -> Vec<Ms> {
        if self
            .faults
            .iter()
            .all(|(fault, _)| fault.kind != Kind::LateMessages)
        {
            return vec![3];
        }
        let mut delays = vec![self.random.random_range(3..1000)];
        if self.random.random_bool(0.3) {
            delays.push(self.random.random_range(3..3000));
        }
        delays
    }

    fn print_members(&self, at: Ms) {
        for member in self
            .machines
            .iter()
            .filter_map(|machine| machine.member.as_ref())
        {
            let dispatcher = member.parts.outbox.dispatcher();
            let status = dispatcher.status();
            println!(
                "{at} {} (process {}): sees {}, keys {:?}, progress [{}], ready {}, {} records, {} held, {} adopted, {} uncopied, holders {:?}, unable {:?}, others {:?}",
                member.node.name,
                member.parts.process,
                member.parts.swim.view().members().len(),
                member.keys(),
                member.describe_jobs(),
                dispatcher.backlogs().is_ready(),
                status.backlog_records,
                status.held_records,
                status.adopted_records,
                status.uncopied_records,
                status.holders,
                status.inability,
                Vec::from_iter(status.backlogs.iter().map(|other| (
                    other.name.as_str(),
                    other.records,
                    other.is_awaited
                )))
            );
        }
    }

    fn waits_for_absent_member(&self) -> bool {
        let mut members = self.machines.iter().flat_map(|machine| &machine.member);
        members.any(|member| {
            let mut others = member.parts.outbox.dispatcher().backlogs().statuses();
            others.any(|other| other.is_gone && other.is_awaited)
        })
    }

    fn finish(mut self) -> Run {
        for machine in &self.machines {
            let Some(member) = &machine.member else {
                continue;
            };
            self.run.history.reported_lost += member.parts.outbox.lost_records();
            let dispatcher = member.parts.outbox.dispatcher();
            if !dispatcher.is_empty() || machine.disk.foreign_logs() > 0 {
                let status = dispatcher.status();
                self.run.leftovers.push(format!(
                    "Left: {} still has records or copies: {status:?}",
                    machine.name
                ));
            }
        }
        self.run
    }
}
