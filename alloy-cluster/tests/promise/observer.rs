//! The facts of a run from which the budgets follow: what a fault has hit, and which keys wait for a member to start.

use std::collections::BTreeSet;

use alloy_cluster::delivery::Inability;
use alloy_cluster::handovers::Activity;
use alloy_cluster::membership::Contact;

use super::history::{Item, KEYS, Ms};
use super::member::Member;
use super::run::{Adoption, Hit, Host, Restart, SLOW_SENDER_MS, Wait};
use super::schedule::{Fault, Kind};
use super::times::{ABSENCE_MS, DETECTION_MS};
use super::world::World;

/// The longest back-off of an outbox.
const BACKOFF_MS: Ms = 2000;

impl World {
    pub(crate) fn note_hit(&mut self, fault: Fault, hosts: &[Host]) {
        let mut hit = Hit {
            fault,
            hosts: hosts.to_vec(),
            processes: BTreeSet::new(),
            keys: BTreeSet::new(),
            backlog_keys: BTreeSet::new(),
            pending: self.run.history.pending().collect(),
            holders: BTreeSet::new(),
            lacks_copy: false,
            backlog_records: 0,
            has_inherited: false,
        };
        self.add_work(&mut hit);
        self.run.hits.push(hit);
    }

    /// Notes that a member has left. If it could not hand everything over in time, that is a kill.
    pub(crate) fn note_exit(&mut self, host: Host) {
        let machine = &self.machines[host];
        let parts = &machine.member.as_ref().unwrap().parts;
        let is_alone = self
            .running()
            .into_iter()
            .all(|other| self.is_cut(host, other));
        if !parts.outbox.has_left() || !parts.handover.is_drained() || is_alone {
            let (successor, end) = machine.successor.unwrap();
            let kind = if successor == host {
                Kind::Kill
            } else {
                Kind::LostNode
            };
            let at = self.time.ms;
            let has_reason = self
                .run
                .hits
                .iter()
                .filter(|hit| !hit.fault.kind.is_of_endpoint() && at <= hit.fault.end() + 30_000)
                .count()
                > 1;
            if has_reason {
                self.note_hit(
                    Fault {
                        at,
                        lasts: end.saturating_sub(at),
                        kind,
                        choice: 0,
                    },
                    &[host],
                );
            }
        }
    }

    pub(crate) fn note_starts(&mut self, host: Host) {
        for first in std::mem::take(&mut self.run.history.starts) {
            let me = self.machines[host].member.as_ref().unwrap();
            let has_state_in_reach = self.members().any(|(other, member)| {
                let is_seen = me.parts.swim.view().member(&member.node.name).is_some();
                is_seen
                    && other != host
                    && !self.is_cut(other, host)
                    && self.machines[other].stalled.is_none()
                    && !self.is_cut(host, other)
                    && member.next_row(first.key) > Some(first.number + 2)
            });
            let step = me.parts.step(self.time);
            self.run.restarts.push(Restart {
                step,
                first,
                has_state_in_reach,
            });
        }
    }

    pub(crate) fn note_adoption(&mut self, host: Host) {
        let machine = &self.machines[host];
        if std::mem::take(&mut machine.disk.lock().has_adopted) {
            let parts = &machine.member.as_ref().unwrap().parts;
            self.run.adoptions.push(Adoption {
                at: self.time.ms,
                by: Some(parts.step(self.time).by),
                keys: Some(parts.outbox.dispatcher().backlog_keys().collect()),
            });
        }
    }

    pub(crate) fn look(&mut self) {
        let now = self.time.ms;
        let mut hits = std::mem::take(&mut self.run.hits);
        for hit in hits.iter_mut().filter(|hit| now <= hit.last_effect()) {
            self.add_work(hit);
        }
        self.run.hits = hits;
        let waits = self.waits();
        self.run.waits.extend(waits);
        self.check_abilities();
    }

    fn members(&self) -> impl Iterator<Item = (Host, &Member)> {
        let machines = self.machines.iter().enumerate();
        machines.filter_map(|(host, machine)| Some((host, machine.member.as_deref()?)))
    }

    /// Adds the present work of the members that are hit. The keys that a member takes after it is split off still have
    /// their healthy owners.
    fn add_work(&self, hit: &mut Hit) {
        let Fault { at, kind, .. } = hit.fault;
        let is_beginning = self.time.ms == at;
        let names: Vec<_> = hit
            .hosts
            .iter()
            .map(|host| &self.machines[*host].name)
            .collect();
        for (host, member) in self.members().filter(|_| !names.is_empty()) {
            if !hit.hosts.contains(&host) {
                for status in member.parts.handover.statuses() {
                    if status
                        .owner
                        .iter()
                        .chain(&status.waiting_for)
                        .any(|name| names.contains(&name))
                    {
                        hit.keys.insert(status.key);
                    }
                }
                continue;
            }
            if is_beginning || self.has_fault(host, &[kind]) {
                hit.processes.insert(member.parts.process);
            }
            if is_beginning || !kind.is_partition() || kind == Kind::FlappingLink {
                hit.keys.extend(member.keys());
                let status = member.parts.outbox.dispatcher().status();
                hit.holders.extend(
                    (0..self.machines.len())
                        .filter(|other| status.holders.contains(&self.machines[*other].name)),
                );
                hit.backlog_records = hit.backlog_records.max(status.backlog_records);
                hit.has_inherited |= status.adopted_records > 0
                    || status.backlog_age.as_millis() > u128::from(self.time.ms - member.started);
                hit.lacks_copy |= status.uncopied_records > 0
                    && (status.holders.is_empty()
                        || status.adopted_records > 0
                        || status.uncopied_records > 4);
                hit.backlog_keys
                    .extend(member.parts.outbox.dispatcher().backlog_keys());
            }
        }
    }

    /// Returns the keys whose only owners wait for saved states, or have found nobody since their start.
    fn waits(&self) -> Vec<Wait> {
        let at = self.time.ms;
        let mut waiting = BTreeSet::new();
        let mut working = BTreeSet::new();
        for (host, member) in self
            .members()
            .filter(|(host, _)| self.machines[*host].stalled.is_none())
        {
            let parts = &member.parts;
            let is_alone = parts.swim.lease().contact(self.time.now()) == Contact::Starting;
            let is_waiting = is_alone || parts.handover.awaited().next().is_some();
            if is_waiting && at <= member.started + ABSENCE_MS + DETECTION_MS {
                waiting.extend(0..KEYS);
            } else if !self.has_fault(host, &[Kind::CutOff]) {
                working.extend(member.keys());
            }
            let statuses = parts.handover.statuses();
            let unknown = statuses.filter(|status| {
                status.activity == Activity::Acting
                    && Item {
                        key: status.key,
                        number: 0,
                    }
                    .is_of_feed()
                    && parts.handover.state(status.key).is_none()
            });
            waiting.extend(unknown.map(|status| status.key));
        }
        if self.running().iter().all(|host| {
            self.has_fault(
                *host,
                &[
                    Kind::CutOff,
                    Kind::NoEndpoint,
                    Kind::SlowSender,
                    Kind::FullDisk,
                    Kind::SmallLog,
                    Kind::SlowDisk,
                ],
            )
        }) {
            waiting.extend(0..KEYS);
            working.clear();
        }
        waiting
            .difference(&working)
            .map(|&key| Wait { key, at })
            .collect()
    }

    /// Returns the time from which others deliver, and a member with this fault may not. If an outage has just ended, the
    /// member may still be in its back-off.
    fn undelivered_since(&self, fault: &Fault) -> Ms {
        let outages = self
            .run
            .hits
            .iter()
            .filter(|hit| hit.fault.kind == Kind::Outage);
        let mut ends = outages.map(|hit| hit.fault.end());
        ends.find(|end| (*end..=end + BACKOFF_MS).contains(&fault.at))
            .unwrap_or(fault.at)
    }

    /// A member must not give up its keys for a fault that all share.
    fn check_abilities(&mut self) {
        let now = self.time.ms;
        let mut broken = Vec::new();
        for (host, member) in self.members() {
            if member.parts.outbox.dispatcher().inability() != Some(Inability::CannotDeliver) {
                continue;
            }
            let has_reason = self.run.hits.iter().any(|Hit { fault, hosts, .. }| {
                matches!(
                    fault.kind,
                    Kind::NoEndpoint | Kind::SlowSender | Kind::CutOff
                ) && hosts.contains(&host)
                    && self.undelivered_since(fault) + SLOW_SENDER_MS / 2 < now
            });
            if !has_reason {
                broken.push(format!(
                    "Unable: {} gives up its keys at {now}",
                    member.node.name
                ));
            }
        }
        self.run.leftovers.extend(broken);
    }
}
