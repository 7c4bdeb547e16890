//! The beginning and the end of each kind of fault.

use alloy_wal::Crash;

use super::disk::Disk;
use super::run::Host;
use super::schedule::{Fault, Kind};
use super::world::{Event, World};

impl World {
    pub(crate) fn begin(&mut self, fault: Fault) {
        if fault.kind.is_of_endpoint() {
            self.endpoint_fault = Some(fault.kind);
            self.note_hit(fault, &[]);
            return self.after(fault.lasts, Event::End(fault, Vec::new()));
        }
        let Some(mut hosts) = fault.choose_hosts(self.running()) else {
            return;
        };
        let host = hosts[0];
        if fault.kind.is_start() {
            hosts = vec![self.add_machine(None)];
        }
        self.faults.push((fault, hosts.clone()));
        if fault.kind.is_start() {
            self.handle(Event::Start(hosts[0]));
        }
        self.note_hit(fault, &hosts);
        let machine = &mut self.machines[host];
        match fault.kind {
            Kind::Kill | Kind::KillAll => hosts
                .iter()
                .for_each(|host| self.crash(*host, Crash::Process)),
            Kind::PowerFailure => self.crash(host, Crash::Power),
            Kind::Damage => {
                self.crash(host, Crash::Process);
                self.machines[host].disk.damage(fault.choice);
            }
            Kind::LostDisk => {
                self.crash(host, Crash::Process);
                self.machines[host].disk = Disk::new(fault.choice);
            }
            Kind::LostNode => {
                self.crash(host, Crash::Process);
                hosts = vec![self.add_machine(Some(host))];
            }
            Kind::Restart => self.leave(host, host, fault),
            Kind::Replacement => {
                let successor = self.add_machine(None);
                self.leave(host, successor, fault);
            }
            Kind::Stall => machine.stalled = Some(Vec::new()),
            Kind::SmallLog => {
                machine.disk.set_small(true);
                machine.member.as_mut().unwrap().parts.has_large_pushes = true;
            }
            Kind::SlowDisk => machine.member.as_mut().unwrap().has_slow_disk = true,
            Kind::FullDisk => machine.disk.set_full(true),
            Kind::WrongClock => {
                machine.clock_offset_ms = fault.clock_offset_ms();
                machine.member.as_mut().unwrap().clock_offset_ms = machine.clock_offset_ms;
            }
            _ => {}
        }
        self.after(fault.lasts, Event::End(fault, hosts));
    }

    pub(crate) fn end(&mut self, fault: Fault, hosts: &[Host]) {
        self.faults.retain(|(other, _)| *other != fault);
        let Some(&host) = hosts.first() else {
            self.endpoint_fault = None;
            return;
        };
        let machine = &mut self.machines[host];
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
                let waiting = machine.stalled.take().unwrap_or_default();
                self.step(host);
                waiting.into_iter().for_each(|event| self.handle(event));
            }
            Kind::Newcomer if machine.member.is_some() && machine.successor.is_none() => {
                let death = Fault {
                    at: fault.end(),
                    lasts: 0,
                    kind: Kind::LostNode,
                    ..fault
                };
                self.note_hit(death, hosts);
                self.crash(host, Crash::Process);
            }
            Kind::SlowDisk => machine
                .member
                .iter_mut()
                .for_each(|member| member.has_slow_disk = false),
            Kind::SmallLog => {
                machine.disk.set_small(false);
                machine
                    .member
                    .iter_mut()
                    .for_each(|member| member.parts.has_large_pushes = false);
            }
            Kind::FullDisk => machine.disk.set_full(false),
            _ => {}
        }
    }

    /// Returns true if nothing that one machine sends reaches the other.
    pub(crate) fn is_cut(&self, from: Host, to: Host) -> bool {
        let mut faults = self.faults.iter();
        faults.any(|(fault, hosts)| fault.cuts(hosts, [from, to], self.time.ms))
    }

    pub(crate) fn has_fault(&self, host: Host, kinds: &[Kind]) -> bool {
        let mut faults = self.faults.iter();
        faults.any(|(fault, hosts)| kinds.contains(&fault.kind) && hosts.contains(&host))
    }

    pub(crate) fn running(&self) -> Vec<Host> {
        let is_running = |host: &Host| {
            let member = self.machines[*host].member.as_ref();
            member.is_some_and(|member| !member.is_leaving())
                && self.machines[*host].stalled.is_none()
        };
        (0..self.machines.len()).filter(is_running).collect()
    }

    fn leave(&mut self, host: Host, successor: Host, fault: Fault) {
        let machine = &mut self.machines[host];
        machine.successor = Some((successor, fault.end()));
        machine.member.as_mut().unwrap().begin_leaving(self.time);
        self.step(host);
    }
}
