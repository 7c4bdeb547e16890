//! The facts from which the budgets follow, as far as the agents' HTTP API and the servers show them.
//! The observer's requests take no time, and no fault hinders them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddrV4;

use alloy_cluster::Key;
use serde_json::Value;

use crate::agent::HTTP_PORT;
use crate::configuration::REFRESH_MS;
use crate::evidence::{Losses, Stream};
use crate::http::{self, Message};
use crate::network::OBSERVER;
use crate::promise::history::{KEYS, Ms, Step};
use crate::promise::run::{Adoption, Hit, LOOK_MS, Wait};
use crate::promise::schedule::{END, Fault, Kind};
use crate::promise::times::{ABSENCE_MS, DETECTION_MS, ISOLATION_MS, PAUSE_MS};
use crate::wire::{Packet, PacketKind};
use crate::world::{Host, World};

/// The time after which a member saves for how long it has waited for another one.
const DEPARTURE_MS: Ms = 10_000;

/// The faults under which a member cannot get data to the endpoint.
const DISABLING: [Kind; 6] = [
    Kind::CutOff,
    Kind::NoEndpoint,
    Kind::SlowSender,
    Kind::FullDisk,
    Kind::SlowDisk,
    Kind::Unlisted,
];

impl World {
    /// Returns the body of an answer with the status 200.
    pub(crate) fn ask(&mut self, host: Host, path: &str) -> Option<String> {
        self.machines[host]
            .member
            .as_ref()
            .filter(|member| !member.is_stalled)?;
        self.last_port += 1;
        let client = SocketAddrV4::new(OBSERVER, self.last_port);
        let server = SocketAddrV4::new(self.machines[host].address, HTTP_PORT);
        let request = Packet {
            bytes: http::request("GET", path, ""),
            ..Packet::empty(client, server, PacketKind::Data)
        };
        self.observed.clear();
        self.deliver(
            host,
            vec![Packet::empty(client, server, PacketKind::Syn), request],
        );
        let answer = Message::take(&mut self.observed);
        if answer.is_none() {
            self.deliver(host, vec![Packet::empty(client, server, PacketKind::Reset)]);
        }
        let answer = answer.filter(|answer| answer.subject == "200")?;
        Some(String::from_utf8(answer.body).unwrap())
    }

    pub(crate) fn ask_json(&mut self, host: Host, path: &str) -> Option<Value> {
        Some(serde_json::from_str(&self.ask(host, path)?).unwrap())
    }

    /// Notes a fault that is about to begin, with the work of its members.
    pub(crate) fn note_hit(&mut self, fault: Fault, hosts: &[Host]) {
        if fault.kind.is_change() {
            return;
        }
        hosts.iter().for_each(|host| self.read_losses(*host));
        let keys = self.keys_of(hosts);
        let members = hosts
            .iter()
            .filter_map(|host| self.machines[*host].member.as_ref());
        let processes: BTreeSet<_> = members.map(|member| member.process).collect();
        let mut others = self.running();
        others.retain(|host| !hosts.contains(host));
        let mut unsent = BTreeMap::new();
        for stream in [Stream::Samples, Stream::Mirror] {
            unsent.insert(stream, self.evidence.unsent_targets(stream, &processes));
        }
        let adopted_at = hosts
            .iter()
            .filter_map(|host| self.last_adoption(*host))
            .max();
        for (stream, run) in &mut self.evidence.runs {
            if stream.is_mirror() && fault.kind.is_of_endpoint() {
                continue;
            }
            let pending: BTreeSet<_> = run.history.pending().collect();
            // The API does not tell who holds a copy, or who has adopted which records. So all of that counts as possible.
            let mut backlog_keys = unsent.remove(stream).unwrap_or_default();
            for item in pending.iter().filter(|_| !hosts.is_empty()) {
                let first = run.history.items[item].accepted[0];
                let has_moved = Some(first.at) <= adopted_at
                    || run.hits.iter().any(|hit| {
                        hit.processes.contains(&first.by) && first.at <= hit.fault.end() + PAUSE_MS
                    });
                if processes.contains(&first.by) || has_moved || stream.is_of_shared_files() {
                    backlog_keys.insert(item.key);
                }
            }
            run.hits.push(Hit {
                fault,
                hosts: hosts.to_vec(),
                processes: processes.clone(),
                keys: keys.clone(),
                backlog_keys,
                pending,
                holders: others.iter().copied().collect(),
                lacks_copy: true,
                backlog_records: 0,
                has_inherited: true,
            });
            if !hosts.is_empty() {
                run.adoptions.push(Adoption {
                    at: fault.end() + DETECTION_MS,
                    by: None,
                    keys: None,
                });
                run.adoptions.sort_by_key(|adoption| adoption.at);
            }
        }
    }

    /// Notes that a member has left. If other faults may have kept it from handing everything over, that is a kill.
    pub(crate) fn note_exit(&mut self, host: Host) {
        let machine = &self.machines[host];
        let Some((successor, end)) = machine.successor else {
            return;
        };
        let since = machine
            .member
            .as_ref()
            .and_then(|member| member.leaving_since)
            .unwrap_or(0);
        let hits = &self.evidence.runs[&Stream::Samples].hits;
        let near = hits
            .iter()
            .filter(|hit| !hit.fault.kind.is_of_endpoint() && since <= hit.fault.end() + PAUSE_MS);
        let left = self.data_left_behind(host);
        if near.count() < 2 {
            return self.evidence.findings.extend(left);
        }
        self.evidence.excused_exits.extend(left);
        let fault = Fault {
            at: self.now,
            lasts: end.min(END).saturating_sub(self.now),
            kind: if successor == host {
                Kind::Kill
            } else {
                Kind::LostNode
            },
            choice: 0,
        };
        // The process has ended, so it is asked nothing.
        self.machines[host].member.as_mut().unwrap().is_stalled = true;
        self.note_hit(fault, &[host]);
    }

    /// Adds a key to the work of the members that are hit. The keys that a member takes after it is split off still have
    /// their healthy owners.
    pub(crate) fn note_work(&mut self, host: Host, key: Key) {
        let process = self.machines[host]
            .member
            .as_ref()
            .map(|member| member.process);
        let now = self.now;
        for hit in self
            .hits()
            .filter(|hit| hit.hosts.contains(&host) && now <= hit.last_effect())
        {
            if now <= hit.fault.end() {
                hit.processes.extend(process);
            }
            if !hit.fault.kind.is_partition() || hit.fault.kind == Kind::FlappingLink {
                hit.keys.insert(key);
            }
        }
    }

    /// Adds the targets of a request to the backlog of a slow sender. Their samples can be stored already, if the member has
    /// adopted them, so `note_hit` does not find them.
    pub(crate) fn note_slow_request(&mut self, host: Host, targets: &BTreeSet<Key>) {
        let mut hits = self.evidence.run(Stream::Samples).hits.iter_mut();
        let slow = hits.rfind(|hit| hit.fault.kind == Kind::SlowSender && hit.hosts == [host]);
        slow.unwrap().backlog_keys.extend(targets);
    }

    pub(crate) fn look(&mut self) {
        let is_refused = self.news().any(|line| line.contains("so it is not ready"));
        for host in self.running() {
            // A load balancer sends nothing to a member that is no longer ready, and no program logs there.
            let may_change = is_refused || self.has_fault(host, &[Kind::HangingDisk]);
            if may_change || !self.machines[host].member.as_ref().unwrap().is_ready {
                let is_ready = self.ask(host, "/-/ready").is_some();
                let member = self.machines[host].member.as_mut().unwrap();
                if is_ready && !member.is_ready {
                    let (at, by) = (self.now, member.process);
                    for run in self.evidence.runs.values_mut() {
                        run.readiness.push(Step { at, by });
                    }
                }
                member.is_ready = is_ready;
            }
        }
        if self.now.is_multiple_of(2000) {
            self.note_moved_keys();
        }
        self.note_silent_members();
        self.note_adoptions_without_endpoint();
        self.note_dropped_targets();
        self.note_postponed_drops();
        self.note_lone_drops();
        self.note_hanging_starts();
        self.note_last_slots_in_handovers();
        for host in self.running() {
            self.machines[host].awaited = self.awaited_by(host);
        }
        if self.may_all_wait() {
            let at = self.now;
            for run in self.evidence.runs.values_mut() {
                run.waits.extend((0..KEYS).map(|key| Wait { key, at }));
            }
        }
    }

    pub(crate) fn read_losses(&mut self, host: Host) {
        let Some(page) = self.ask(host, "/metrics") else {
            return;
        };
        let mut losses = Losses {
            at: self.now,
            ..Losses::default()
        };
        for line in page.lines() {
            if line.starts_with("alloy_component_discarded_items_total")
                && label(line, "fate") == "lost"
            {
                let count: u64 = line.rsplit(' ').next().unwrap().parse().unwrap();
                let subject = (label(line, "component_id"), label(line, "reason"));
                *losses.counts.entry(subject).or_default() += count;
            }
        }
        let process = self.machines[host].member.as_ref().unwrap().process;
        self.evidence.reports.insert(process, losses);
    }

    /// Returns a finding if a member has left data on its volume. The copy of its backlog would hide that.
    fn data_left_behind(&self, host: Host) -> Option<String> {
        let mark = format!(" m{host}: ");
        let last = self.trace.lines().rfind(|line| line.contains(&mark));
        let line = last.filter(|line| !line.ends_with("msg=stopped"))?;
        Some(format!("Left: {line}"))
    }

    /// Returns the time at which a machine has last adopted another member's records.
    fn last_adoption(&self, host: Host) -> Option<Ms> {
        let mark = format!(" m{host}: ");
        let mut lines = self.trace.lines();
        let line = lines.rfind(|line| line.contains("adopted the WAL") && line.contains(&mark))?;
        line.split_whitespace().next()?.parse().ok()
    }

    fn hits(&mut self) -> impl Iterator<Item = &mut Hit> {
        self.evidence
            .runs
            .values_mut()
            .flat_map(|run| &mut run.hits)
    }

    /// Overlapping faults move keys to members that are hit.
    fn note_moved_keys(&mut self) {
        let run = &self.evidence.runs[&Stream::Samples];
        let mut current = Vec::new();
        for hit in &run.hits {
            let is_current = self.now <= hit.last_effect() && !hit.hosts.is_empty();
            let has_news = run.hits.iter().any(|other| {
                let changes = [other.fault.at, other.fault.end()];
                other.fault != hit.fault
                    && !other.hosts.is_empty()
                    && changes
                        .iter()
                        .any(|at| (*at..at + ISOLATION_MS).contains(&self.now))
            });
            // Balancing can give a member a target that it drops before the first scrape.
            let is_dropping =
                hit.fault.kind == Kind::Unlisted && self.now <= hit.fault.at + 2 * REFRESH_MS;
            // A member that has waited for a rollout gets its first keys long after its start.
            let is_new = hit.fault.kind == Kind::NoEndpoint
                && hit
                    .readiness(run)
                    .is_some_and(|at| self.now < at + ISOLATION_MS);
            if is_current && (has_news || is_dropping || is_new || hit.fault.kind.is_start()) {
                current.push((hit.fault, hit.hosts.clone()));
            }
        }
        for (fault, hosts) in current {
            let keys = self.keys_by_others(&hosts);
            self.hits()
                .filter(|hit| hit.fault == fault)
                .for_each(|hit| hit.keys.extend(&keys));
        }
    }

    /// Returns the keys that any member counts as those of these machines.
    fn keys_of(&mut self, hosts: &[Host]) -> BTreeSet<Key> {
        let mut keys = self.keys_by_others(hosts);
        for host in hosts {
            keys.extend(self.keys_as_seen_by(*host, hosts));
        }
        keys
    }

    fn keys_by_others(&mut self, hosts: &[Host]) -> BTreeSet<Key> {
        let mut keys = BTreeSet::new();
        for other in self.running() {
            if !hosts.is_empty() && !hosts.contains(&other) {
                keys.extend(self.keys_as_seen_by(other, hosts));
            }
        }
        keys
    }

    fn keys_as_seen_by(&mut self, viewer: Host, hosts: &[Host]) -> Vec<Key> {
        let Some(page) = self.ask_json(viewer, "/api/v0/cluster/ownership") else {
            return Vec::new();
        };
        let mut keys = Vec::new();
        for entry in page["keys"].as_array().unwrap() {
            let is_theirs = hosts
                .iter()
                .any(|host| entry["owner"] == self.machines[*host].name);
            let is_stopping = hosts.contains(&viewer) && entry["here"] == "stopping";
            if is_theirs || is_stopping {
                keys.extend(key_of(entry["name"].as_str().unwrap()));
            }
        }
        keys
    }

    /// Returns true if a member has stopped working on the key, and has not released it yet.
    pub(crate) fn is_stopping(&mut self, key: Key) -> bool {
        let is_it = |entry: &Value| {
            entry["here"] == "stopping" && key_of(entry["name"].as_str().unwrap()) == Some(key)
        };
        (0..self.machines.len()).any(|host| {
            let page = self.ask_json(host, "/api/v0/cluster/ownership");
            page.is_some_and(|page| page["keys"].as_array().unwrap().iter().any(is_it))
        })
    }

    /// Returns true if each member is unable, or has just started and may wait for discovery or for members that are out of reach.
    fn may_all_wait(&self) -> bool {
        self.running().into_iter().all(|host| {
            let machine = &self.machines[host];
            let is_ready = machine.member.as_ref().unwrap().is_ready;
            self.has_fault(host, &DISABLING) || !is_ready || !machine.awaited.is_empty()
        })
    }

    /// Returns the members that one which has just started may wait for. They are out of its reach, and have run shortly before
    /// its start or since, or its last process has ended while it waited for them. The waits of its processes add up to a
    /// minute, without the time in which they are alone or too young to have saved it.
    fn awaited_by(&self, host: Host) -> Vec<(Host, Ms)> {
        let started = self.machines[host].member.as_ref().unwrap().started;
        if self.now > started + ABSENCE_MS + DETECTION_MS {
            return Vec::new();
        }
        let running = self.running();
        let is_in_reach = |other: Host| {
            running.contains(&other) && !self.is_cut(host, other) && !self.is_cut(other, host)
        };
        let has_company = running
            .iter()
            .any(|&other| other != host && is_in_reach(other));
        let is_counted = has_company && self.now > started + DEPARTURE_MS;
        let wait = |other: Host| {
            let mut earlier = self.machines[host].awaited.iter();
            let waited = earlier.find_map(|&(awaited, time)| (awaited == other).then_some(time));
            let last_run = self.machines[other].last_run;
            let is_known = last_run.is_some_and(|at| at + ABSENCE_MS > started)
                || waited.is_some_and(|time| time <= ABSENCE_MS + DETECTION_MS);
            let time = waited.unwrap_or(0) + if is_counted { LOOK_MS } else { 0 };
            (is_known && !is_in_reach(other)).then_some((other, time))
        };
        (0..self.machines.len()).filter_map(wait).collect()
    }
}

/// Finds the number in the name of a target or a shared file.
fn key_of(name: &str) -> Option<Key> {
    name.rsplit('/')
        .next()?
        .trim_end_matches(".log")
        .parse()
        .ok()
}

fn label(line: &str, name: &str) -> String {
    let (_, rest) = line.split_once(&format!("{name}=\"")).unwrap();
    rest.split('"').next().unwrap().to_owned()
}
