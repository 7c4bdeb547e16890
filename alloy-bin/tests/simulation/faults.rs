//! The beginning and the end of each kind of fault.

use rand::RngExt as _;

use crate::configuration::OWN_FILES;
use crate::promise::history::Ms;
use crate::promise::run::LOOK_MS;
use crate::promise::schedule::{Fault, Kind, ROLLOUTS};
use crate::wire::{Packet, PacketKind, Step};
use crate::world::{Event, Host, World};

const SIGHUP: i32 = 1;
const SIGTERM: i32 = 15;
/// The time in a rolling restart from the signal to a member until its successor may start.
const RESTART_MS: Ms = 1000;

impl World {
    pub(crate) fn begin(&mut self, fault: Fault) {
        let Some(mut hosts) = self.choose_hosts(fault) else {
            return;
        };
        self.trace(format_args!("BEGIN {:?} of {hosts:?}", fault.kind));
        // A member that is hit cannot be asked any more.
        self.note_hit(fault, &hosts);
        if fault.kind == Kind::OldDns {
            self.cached_addresses = self.addresses_in_dns();
        }
        self.faults.push((fault, hosts.clone()));
        match fault.kind {
            kind if ROLLOUTS.contains(&kind) => self.roll_out(fault),
            Kind::DiscoveryAway => self.discovery_away = Some(fault),
            Kind::LongBatchWait => self.configuration.lengthen_batch_wait(),
            Kind::Rotation => self.rotate_files(fault.choice),
            Kind::RollingRestart | Kind::RollingReplacement => {
                let hosts = self.running();
                let lasts = fault.lasts / hosts.len() as Ms;
                self.roll(Fault { lasts, ..fault }, hosts);
            }
            Kind::KillAll => hosts.iter().for_each(|host| self.kill(*host)),
            _ => {
                if let Some(host) = hosts.first_mut() {
                    *host = self.hit(*host, fault);
                }
            }
        }
        self.after(fault.lasts, Event::End(fault, hosts));
    }

    pub(crate) fn end(&mut self, fault: Fault, hosts: &[Host]) {
        self.trace(format_args!("END {:?} of {hosts:?}", fault.kind));
        self.faults.retain(|(other, _)| *other != fault);
        match fault.kind {
            Kind::Kill
            | Kind::PowerFailure
            | Kind::Damage
            | Kind::LostDisk
            | Kind::LostNode
            | Kind::KillAll => {
                for (turn, host) in (0..).zip(hosts) {
                    self.after(turn * (fault.choice % 700), Event::Start(*host));
                }
            }
            Kind::Stall => {
                if let Some(member) = &mut self.machines[hosts[0]].member {
                    member.is_stalled = false;
                }
                self.step(hosts[0]);
            }
            Kind::Newcomer if self.running().contains(&hosts[0]) => {
                let death = Fault {
                    at: fault.end(),
                    lasts: 0,
                    kind: Kind::LostNode,
                    ..fault
                };
                self.note_hit(death, hosts);
                self.cut_power(hosts[0]);
            }
            Kind::Unlisted | Kind::BadTargetFile => self.write_target_files(hosts[0]),
            kind if OWN_FILES.contains(&kind) => self.configure(hosts[0]),
            _ => {}
        }
    }

    /// Handles a process that has ended by itself. Only one that is leaving may do that.
    pub(crate) fn handle_exit(&mut self, host: Host) {
        let member = self.machines[host].member.as_mut().unwrap();
        if !member.agent.has_succeeded() || member.leaving_since.is_none() {
            self.evidence
                .findings
                .push(format!("Exit: m{host} has failed at {}", self.now));
        }
        let process = member.process;
        if self.running().is_empty() {
            self.evidence.last_members.insert(process);
        }
        self.trace(format_args!("m{host} has ended"));
        self.note_exit(host);
        self.kill(host);
        if let Some((successor, at)) = self.machines[host].successor.take() {
            self.after(at.saturating_sub(self.now), Event::Start(successor));
        }
    }

    /// Restarts or replaces the first of these members as soon as all are ready, as Kubernetes does. The next one follows
    /// after the time that `turn` lasts.
    pub(crate) fn roll(&mut self, turn: Fault, mut hosts: Vec<Host>) {
        let running = self.running();
        let choice = running.iter().position(|host| *host == hosts[0]);
        let Some(choice) = choice.filter(|_| self.are_all_ready()) else {
            return self.after(LOOK_MS, Event::Roll(turn, hosts));
        };
        self.begin(Fault {
            at: self.now,
            lasts: RESTART_MS,
            kind: match turn.kind {
                Kind::RollingRestart => Kind::Restart,
                _ => Kind::Replacement,
            },
            choice: choice as u64,
        });
        hosts.remove(0);
        if !hosts.is_empty() {
            self.after(turn.lasts.max(RESTART_MS), Event::Roll(turn, hosts));
        }
    }

    pub(crate) fn configure(&mut self, host: Host) {
        self.machines[host].configure(&self.configuration_of(host), self.now);
        self.signal(host, SIGHUP);
    }

    pub(crate) fn has_fault(&self, host: Host, kinds: &[Kind]) -> bool {
        let mut faults = self.faults.iter();
        faults.any(|(fault, hosts)| kinds.contains(&fault.kind) && hosts.contains(&host))
    }

    pub(crate) fn is_current(&self, kind: Kind) -> bool {
        self.current(kind).is_some()
    }

    pub(crate) fn current(&self, kind: Kind) -> Option<Fault> {
        let mut faults = self.faults.iter().map(|(fault, _)| *fault);
        faults.find(|fault| fault.kind == kind)
    }

    pub(crate) fn running(&self) -> Vec<Host> {
        let mut hosts = Vec::new();
        for (host, machine) in self.machines.iter().enumerate() {
            if machine
                .member
                .as_ref()
                .is_some_and(|member| member.is_running())
            {
                hosts.push(host);
            }
        }
        hosts
    }

    fn are_all_ready(&self) -> bool {
        let mut members = self.machines.iter().flat_map(|machine| &machine.member);
        members.all(|member| member.is_ready && member.is_running())
    }

    /// Returns `None` if too few members run.
    fn choose_hosts(&mut self, fault: Fault) -> Option<Vec<Host>> {
        if fault.kind.is_of_endpoint() || fault.kind.is_change() {
            return Some(Vec::new());
        }
        let hosts = fault.choose_hosts(self.running())?;
        Some(match fault.kind.is_start() {
            true => vec![self.add_machine(None)],
            false => hosts,
        })
    }

    /// Applies a fault to a machine. Returns the machine on which it ends.
    fn hit(&mut self, host: Host, fault: Fault) -> Host {
        match fault.kind {
            kind if kind.is_start() => self.start(host),
            Kind::Kill => self.kill(host),
            Kind::PowerFailure => self.cut_power(host),
            Kind::Damage => {
                self.kill(host);
                self.machines[host].damage(fault.choice);
            }
            Kind::LostDisk => {
                self.kill(host);
                self.machines[host].lose_volume();
                self.remove_local_file(host);
            }
            Kind::LostNode => {
                self.cut_power(host);
                return self.add_machine(Some(host));
            }
            Kind::Restart => self.leave(host, host, fault.end()),
            Kind::Leave => self.leave(host, host, Ms::MAX),
            Kind::Replacement => {
                let successor = self.add_machine(None);
                self.leave(host, successor, fault.end());
            }
            Kind::Stall => self.machines[host].member.as_mut().unwrap().is_stalled = true,
            Kind::WrongClock => self.machines[host].clock_offset_ms = fault.clock_offset_ms(),
            Kind::Unlisted | Kind::BadTargetFile => self.write_target_files(host),
            kind if OWN_FILES.contains(&kind) => self.configure(host),
            _ => {}
        }
        host
    }

    /// Ends a process at once. Its kernel closes its connections.
    fn kill(&mut self, host: Host) {
        let member = self.machines[host].member.take().unwrap();
        for (from, to) in member.connections {
            let sender = Some((host, member.process));
            self.send(sender, Packet::empty(from, to, PacketKind::Fin));
        }
    }

    fn cut_power(&mut self, host: Host) {
        let step = Step {
            loses_power: true,
            ..self.next_step(host)
        };
        let machine = &mut self.machines[host];
        machine.has_power = false;
        machine.member.as_mut().unwrap().agent.step(&step);
        self.kill(host);
        self.drop_flights(host);
    }

    /// Stops a member. Its successor starts after its exit, and not before `start`.
    fn leave(&mut self, host: Host, successor: Host, start: Ms) {
        let machine = &mut self.machines[host];
        machine.successor = Some((successor, start));
        machine.member.as_mut().unwrap().leaving_since = Some(self.now);
        self.signal(host, SIGTERM);
    }

    /// The machines get the new file at different times, as from a ConfigMap.
    fn roll_out(&mut self, fault: Fault) {
        self.configuration.change(fault.kind);
        for host in 0..self.machines.len() {
            let delay = self.random.random_range(0..=fault.lasts);
            self.after(delay, Event::Configure(host));
        }
    }
}
