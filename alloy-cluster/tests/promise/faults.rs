//! The beginning and the end of each kind of fault.

use alloy_wal::Crash;

use super::disk::Disk;
use super::schedule::{Fault, Kind};
use super::world::{Event, Hit, Host, World};

impl World {
    pub(crate) fn begin(&mut self, fault: Fault) {
        if fault.kind.is_of_endpoint() {
            self.endpoint_fault = Some(fault.kind);
            self.note_hit(fault, &[]);
            return self.after(fault.lasts, Event::End(fault, Vec::new()));
        }
        let mut running = self.running();
        let first = fault.choice as usize % running.len();
        running.rotate_left(first);
        let host = running[0];
        let mut hosts = match fault.kind {
            Kind::Join | Kind::LoneStart => vec![self.add_machine(None)],
            Kind::KillAll => running.clone(),
            Kind::Split => running[..(running.len() - 1) / 2].to_vec(),
            Kind::OneWayLink => running[..2].to_vec(),
            _ => vec![host],
        };
        if matches!(fault.kind, Kind::CutOff | Kind::Split | Kind::LoneStart) {
            self.split(&hosts);
        }
        if matches!(fault.kind, Kind::Join | Kind::LoneStart) {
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
            Kind::CutOff | Kind::NoEndpoint => machine.reaches_endpoint = false,
            Kind::OneWayLink => _ = self.cuts.insert((hosts[0], hosts[1])),
            Kind::SlowDisk => machine.member.as_mut().unwrap().has_slow_disk = true,
            Kind::FullDisk => machine.disk.set_full(true),
            Kind::WrongClock => {
                machine.clock_offset_ms = [-30_000, 30_000][fault.choice as usize / 16 % 2];
                machine.member.as_mut().unwrap().clock_offset_ms = machine.clock_offset_ms;
            }
            _ => {}
        }
        self.after(fault.lasts, Event::End(fault, hosts));
    }

    pub(crate) fn end(&mut self, fault: Fault, hosts: &[Host]) {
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
            Kind::CutOff | Kind::NoEndpoint | Kind::Split | Kind::LoneStart | Kind::OneWayLink => {
                machine.reaches_endpoint = true;
                self.cuts.clear();
            }
            Kind::SlowDisk => machine.member.as_mut().unwrap().has_slow_disk = false,
            Kind::FullDisk => machine.disk.set_full(false),
            _ => {}
        }
    }

    fn running(&self) -> Vec<Host> {
        let is_running = |host: &Host| {
            let member = self.machines[*host].member.as_ref();
            member.is_some_and(|member| !member.is_leaving())
        };
        (0..self.machines.len()).filter(is_running).collect()
    }

    fn note_hit(&mut self, fault: Fault, hosts: &[Host]) {
        let members = || {
            hosts
                .iter()
                .filter_map(|host| self.machines[*host].member.as_ref())
        };
        let hit = Hit {
            fault,
            processes: members().map(|member| member.parts.process).collect(),
            keys: members().flat_map(|member| member.keys()).collect(),
            newest_process: self.processes,
            has_adopted_logs: members()
                .any(|member| member.parts.outbox.dispatcher().status().adopted_records > 0),
        };
        self.run.hits.push(hit);
    }

    fn split(&mut self, side: &[Host]) {
        for other in (0..self.machines.len()).filter(|other| !side.contains(other)) {
            for host in side {
                self.cuts.extend([(*host, other), (other, *host)]);
            }
        }
    }

    fn leave(&mut self, host: Host, successor: Host, fault: Fault) {
        let machine = &mut self.machines[host];
        machine.successor = Some((successor, fault.end()));
        machine.member.as_mut().unwrap().begin_leaving(self.time);
        self.step(host);
    }
}
