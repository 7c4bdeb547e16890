//! The facts behind the limits in `docs/concepts/what-can-be-lost.md` that no fault of a schedule shows by itself.

use std::collections::BTreeSet;

use crate::configuration::REFRESH_MS;
use crate::evidence::Stream;
use crate::files::SHARED_FILES;
use crate::promise::history::{Item, Ms, Step, TARGETS};
use crate::promise::run::{Hit, LOOK_MS, SLOW_SENDER_MS, Wait};
use crate::promise::schedule::{Fault, Kind};
use crate::promise::times::{ABSENCE_MS, UNLISTED_MS};
use crate::targets::removal;
use crate::world::{Host, World};

/// The time after which a member whose disk hangs counts as stalled.
pub(crate) const STUCK_MS: Ms = 11_000;
/// The longest time between two looks of an agent at a file.
const FILE_POLL_MS: Ms = 1000;

impl World {
    /// Returns the lines of the trace since the last look.
    pub(crate) fn news(&self) -> impl Iterator<Item = &str> {
        let time = |line: &str| line.split_whitespace().next()?.parse::<Ms>().ok();
        let lines = self.trace.lines().rev();
        lines.take_while(move |line| time(line).is_none_or(|at| at + LOOK_MS >= self.now))
    }

    /// Notes a stall for a member that has fallen silent because a sync hangs. That counts only beside another fault, which
    /// can keep it from handing its work over in time.
    pub(crate) fn note_silent_members(&mut self) {
        for host in self.running() {
            let down = format!("msg=\"a member is down\" member=m{host} ");
            if self.may_fall_silent(host) && self.news().any(|line| line.contains(&down)) {
                // The member goes on for 1.5 s after it has fallen silent, and the others need a little longer to notice.
                let stall = Fault {
                    at: self.now - 1000,
                    lasts: SLOW_SENDER_MS - STUCK_MS,
                    kind: Kind::Stall,
                    choice: 0,
                };
                self.note_hit(stall, &[host]);
            }
        }
    }

    fn may_fall_silent(&self, host: Host) -> bool {
        let hits = &self.evidence.runs[&Stream::Samples].hits;
        let has = |kind: Kind, times: &dyn Fn(Fault) -> bool| {
            let mut own = hits.iter().filter(|hit| hit.hosts == [host]);
            own.any(|hit| hit.fault.kind == kind && times(hit.fault))
        };
        let hangs =
            |fault: Fault| (fault.at + STUCK_MS..=fault.end() + SLOW_SENDER_MS).contains(&self.now);
        let is_recent = |fault: Fault| self.now <= fault.end() + STUCK_MS;
        let is_hindrance = |hit: &Hit| hit.fault.kind != Kind::SlowDisk && is_recent(hit.fault);
        has(Kind::SlowDisk, &hangs)
            && !has(Kind::Stall, &|stall| self.now <= stall.end())
            && hits.iter().any(is_hindrance)
    }

    /// Adds to the backlog of a member that cannot reach the endpoint what it may just have adopted: the undelivered items of
    /// the processes that other faults have hit.
    pub(crate) fn note_adoptions_without_endpoint(&mut self) {
        for host in self.running() {
            let mark = format!(" m{host}: ");
            let is_adoption = |line: &str| line.contains("adopted the WAL") && line.contains(&mark);
            if !self.has_fault(host, &[Kind::NoEndpoint]) || !self.news().any(is_adoption) {
                continue;
            }
            for run in self.evidence.runs.values_mut() {
                let is_of_hit_process = |item: &Item| {
                    let by = run.history.items[item].accepted[0].by;
                    run.hits.iter().any(|hit| hit.processes.contains(&by))
                };
                let adopted = run.history.pending().filter(is_of_hit_process);
                let keys = BTreeSet::from_iter(adopted.map(|item| item.key));
                let is_own =
                    |hit: &&mut Hit| hit.fault.kind == Kind::NoEndpoint && hit.hosts == [host];
                if let Some(hit) = run.hits.iter_mut().rfind(is_own) {
                    hit.backlog_keys.extend(keys);
                }
            }
        }
    }

    /// Notes the targets that nobody scrapes because one member has dropped them, and all discoveries have failed since. The
    /// others cannot tell that from a removal. That member also stands in for none whose owner has a fault.
    pub(crate) fn note_dropped_targets(&mut self) {
        let (at, hits) = (self.now, &self.evidence.runs[&Stream::Samples].hits);
        let is_current = |hit: &&Hit| at <= hit.fault.end() + REFRESH_MS;
        let Some(away) = self
            .discovery_away
            .filter(|away| at <= away.end() + REFRESH_MS)
        else {
            return;
        };
        let has_dropped = |hit: &&Hit| {
            let times = hit.fault.at..=hit.fault.end() + REFRESH_MS;
            hit.fault.kind == Kind::Unlisted && times.contains(&away.at)
        };
        let Some(dropping) = hits.iter().find(has_dropped) else {
            return;
        };
        let owners = hits.iter().filter(is_current).chain([dropping]);
        let keys = BTreeSet::from_iter(owners.flat_map(|hit| hit.keys.range(..TARGETS).copied()));
        for run in self.evidence.runs.values_mut() {
            run.waits.extend(keys.iter().map(|&key| Wait { key, at }));
        }
    }

    /// Notes the targets that a member drops only when its discovery answers again. The time for their takeover begins then.
    pub(crate) fn note_postponed_drops(&mut self) {
        let Some(away) = self.discovery_away else {
            return;
        };
        let (at, hits) = (self.now, &self.evidence.runs[&Stream::Samples].hits);
        let is_postponed = |hit: &&Hit| {
            let until = (hit.fault.end() + REFRESH_MS).min(away.end() + UNLISTED_MS);
            hit.fault.kind == Kind::Unlisted
                && (away.at..away.end()).contains(&hit.fault.at)
                && (away.end()..=until).contains(&at)
        };
        let dropping = hits.iter().filter(is_postponed);
        let keys = Vec::from_iter(dropping.flat_map(|hit| hit.keys.range(..TARGETS).copied()));
        for run in self.evidence.runs.values_mut() {
            run.waits.extend(keys.iter().map(|&key| Wait { key, at }));
        }
    }

    /// Notes the members that have dropped their targets in a split, and can ask no member that has a discovery.
    pub(crate) fn note_lone_drops(&mut self) {
        let (at, running) = (self.now, self.running());
        let member = |host: Host| self.machines[host].member.as_ref().unwrap();
        let are_apart = |pair: [Host; 2]| {
            let mut faults = self.faults.iter();
            faults.any(|(fault, hosts)| fault.kind == Kind::Split && fault.cuts(hosts, pair, at))
        };
        for &host in &running {
            let can_answer = |&other: &Host| {
                other != host && member(other).is_ready && !are_apart([host, other])
            };
            if self.is_current(Kind::Split)
                && self.has_fault(host, &[Kind::Unlisted])
                && !running.iter().any(can_answer)
            {
                let by = member(host).process;
                self.evidence.lone_drops.push(Step { at, by });
            }
        }
    }

    /// Notes the shared files that wait after a restart of all members, because one of them hangs on its disk as it starts.
    /// The hanging member may have the newest positions.
    pub(crate) fn note_hanging_starts(&mut self) {
        let (at, hits) = (self.now, &self.evidence.runs[&Stream::Samples].hits);
        let is_restart =
            |hit: &Hit| hit.fault.kind == Kind::KillAll && at <= hit.fault.end() + ABSENCE_MS;
        let hangs = |host: Host| {
            let member = self.machines[host].member.as_ref().unwrap();
            !member.is_ready && self.has_fault(host, &[Kind::SlowDisk])
        };
        if hits.iter().any(is_restart) && self.running().into_iter().any(hangs) {
            for run in self.evidence.runs.values_mut() {
                run.waits.extend(SHARED_FILES.map(|key| Wait { key, at }));
            }
        }
    }

    /// Notes the last slot of a target, if its owner has stopped it for a move, and still sends its samples. The next owner
    /// cannot make up for that slot after the target's removal.
    pub(crate) fn note_last_slots_in_handovers(&mut self) {
        let history = &self.evidence.runs[&Stream::Samples].history;
        let mut slots = history.markers.clone();
        slots.retain(|last| {
            (last.due()..removal(*last)).contains(&self.now) && !history.items.contains_key(last)
        });
        slots.retain(|last| self.is_stopping(last.key));
        for run in self.evidence.runs.values_mut() {
            run.due_in_handover.extend(&slots);
        }
    }

    /// Notes the line that `copytruncate` rotates before the agent has to look at its file again, if that file was empty at
    /// all earlier looks. `next` is the next line of the file.
    pub(crate) fn note_truncation(&mut self, next: Item) {
        let (now, run) = (self.now, self.evidence.run(Stream::LocalLines));
        let unseen = run
            .truncated_unseen
            .iter()
            .filter(|one| one.key == next.key);
        let number = unseen.count() as u64;
        let first = Item { number, ..next };
        let written = run.history.items.get(&first).map(|life| life.accepted[0]);
        if written.is_some_and(|step| now <= step.at + FILE_POLL_MS) {
            run.truncated_unseen.push(first);
        }
    }
}
