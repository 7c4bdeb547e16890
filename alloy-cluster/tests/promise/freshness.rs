//! The rule for delays: a key whose owner and endpoint are healthy is fresh within one interval and 10 s, unless a backlog
//! of that key is ahead of it which the receiver would still take.

use std::ops::RangeInclusive;

use alloy_cluster::Key;

use super::history::{Item, KEYS, Ms, Step};
use super::run::{Hit, LOOK_MS, Run, SLOW_ANSWER_MS, SLOW_SENDER_MS};
use super::schedule::Kind;
use super::times::{DETECTION_MS, ISOLATION_MS, RELIEF_MS, TAKEOVER_MS, UNLISTED_MS};

/// The longest time from a delivery to the report that its keys have left the backlog.
pub(crate) const REPORT_MS: Ms = 500;

/// The times in which the rule does not hold for each key, in the order of their beginnings.
pub(crate) struct Exceptions(Vec<Vec<RangeInclusive<Ms>>>);

impl Exceptions {
    pub(crate) fn of(run: &Run) -> Self {
        let mut exceptions = Exceptions(vec![Vec::new(); KEYS as usize]);
        for hit in &run.hits {
            let (at, end) = (hit.fault.at, hit.fault.end());
            let keys = hit.keys.iter().chain(&hit.backlog_keys).copied();
            match hit.fault.kind {
                Kind::SlowEndpoint => exceptions.add(0..KEYS, at..=end + SLOW_ANSWER_MS),
                kind if kind.is_of_endpoint() => exceptions.add(0..KEYS, at..=end),
                // The logs of a key take turns, and each turn needs a report.
                Kind::LateMessages if hit.overlaps(run) => {
                    exceptions.add(hit.pending.iter().map(|item| item.key), at..=end)
                }
                Kind::NoEndpoint => {
                    // A member without work sends nothing, so it cannot notice the fault before it is ready.
                    for from in [at].into_iter().chain(hit.readiness(run)) {
                        let until = reconnection(hit, run).min(relief(from, hit, run));
                        exceptions.add(keys.clone(), from..=until);
                    }
                }
                Kind::SlowSender => {
                    exceptions.add(keys, at..=(end + SLOW_SENDER_MS).min(relief(at, hit, run)))
                }
                kind => {
                    if kind == Kind::CutOff {
                        exceptions.add(first_keys(hit, run), end..=reconnection(hit, run));
                    }
                    if let Some(until) = interruption(hit, run) {
                        exceptions.add(keys, at..=until);
                        exceptions.add_backlog(hit, run, until);
                    }
                }
            }
        }
        for wait in &run.waits {
            exceptions.add([wait.key], wait.at..=wait.at + LOOK_MS);
        }
        for times in &mut exceptions.0 {
            times.sort_by_key(|times| *times.start());
        }
        exceptions
    }

    /// Returns the time by which the receiver has to get fresh data of a key that is due.
    pub(crate) fn deadline(&self, key: Key, due: Ms) -> Ms {
        let mut healthy_since = due;
        for times in &self.0[key as usize] {
            if *times.start() <= healthy_since + TAKEOVER_MS {
                healthy_since = healthy_since.max(*times.end());
            }
        }
        healthy_since + TAKEOVER_MS
    }

    fn add(&mut self, keys: impl IntoIterator<Item = Key>, times: RangeInclusive<Ms>) {
        for key in keys.into_iter().filter(|key| *key < KEYS) {
            self.0[key as usize].push(times.clone());
        }
    }

    /// A backlog whose copy is out of reach, too, is awaited for twice the time that it covers, or until its member
    /// and its holders are back.
    fn add_backlog(&mut self, hit: &Hit, run: &Run, noticed: Ms) {
        if !hit.loses_holder(run) && !hit.exposes_backlog(run) {
            return;
        }
        let at = hit.fault.at;
        let backlog = [hit.backlog(run), unreported(hit, run)].concat();
        let shared = backlog.iter().filter(|item| item.key < KEYS);
        let Some(oldest) = shared.map(|item| item.due()).min() else {
            return;
        };
        let until = (noticed + 2000 + 2 * at.saturating_sub(oldest)).min(return_of_all(hit, run));
        self.add(backlog.iter().map(|item| item.key), at..=until);
    }
}

/// Returns the items of the members' backlog that they have delivered just before they were hit. Their last report still has
/// these, so no other member can tell them from the rest.
fn unreported(hit: &Hit, run: &Run) -> Vec<Item> {
    let times = hit.fault.at.saturating_sub(REPORT_MS)..=hit.fault.at;
    let is_last = |step: &Step| hit.processes.contains(&step.by) && times.contains(&step.at);
    let items = run.history.items.iter();
    let stored = items.filter(|(item, life)| {
        hit.backlog_keys.contains(&item.key) && life.stored.iter().any(is_last)
    });
    stored.map(|(item, _)| *item).collect()
}

/// Returns the time by which the members of a backlog and its holders are known to be back with their disks.
fn return_of_all(hit: &Hit, run: &Run) -> Ms {
    let mut back = hit.fault.end();
    for Hit { fault, hosts, .. } in &run.hits {
        let is_involved = |host| hit.hosts.contains(host) || hit.holders.contains(host);
        let is_meanwhile =
            fault.at <= back + DETECTION_MS && hit.fault.at <= fault.end() + DETECTION_MS;
        if !is_meanwhile || !hosts.iter().any(is_involved) {
            continue;
        }
        if matches!(
            fault.kind,
            Kind::LostDisk | Kind::LostNode | Kind::Replacement
        ) {
            return Ms::MAX;
        }
        back = back.max(fault.end());
    }
    back + DETECTION_MS
}

/// Returns the time until which the keys of the members that are hit may have no working owner.
pub(crate) fn interruption(hit: &Hit, run: &Run) -> Option<Ms> {
    let (at, end) = (hit.fault.at, hit.fault.end());
    let overlaps = hit.overlaps(run);
    match hit.fault.kind {
        Kind::Kill
        | Kind::PowerFailure
        | Kind::Damage
        | Kind::LostDisk
        | Kind::LostNode
        | Kind::Stall
        | Kind::CutOff
        | Kind::Split => {
            // The members that are left may hear nobody.
            Some(at + DETECTION_MS + if overlaps { ISOLATION_MS } else { 0 })
        }
        Kind::KillAll => Some(end + TAKEOVER_MS),
        Kind::Unlisted if !overlaps => Some((end + DETECTION_MS).min(at + UNLISTED_MS)),
        Kind::Unlisted => Some(end + DETECTION_MS),
        Kind::FullDisk if !overlaps => Some(end.min(at + TAKEOVER_MS)),
        Kind::FullDisk | Kind::SmallLog | Kind::FlappingLink | Kind::OneWayLink => {
            Some(end + DETECTION_MS)
        }
        _ => None,
    }
}

/// Returns the keys that a member has worked on when its network was back, before it could hear the others. Newer data waits for that.
fn first_keys(hit: &Hit, run: &Run) -> Vec<Key> {
    let times = hit.fault.end()..=hit.fault.end() + REPORT_MS;
    let is_first = |step: &Step| hit.processes.contains(&step.by) && times.contains(&step.at);
    let items = run.history.items.iter();
    let first = items.filter(|(_, life)| life.accepted.iter().any(is_first));
    first.map(|(item, _)| item.key).collect()
}

/// Returns the time at which a request that was under way reaches the endpoint again. TCP doubles its pauses, so that takes at
/// most as long as the fault.
fn reconnection(hit: &Hit, run: &Run) -> Ms {
    let end = hit.fault.end();
    let steps = run.retransmissions.iter();
    let own =
        steps.filter(|step| hit.processes.contains(&step.by) && step.at <= end + hit.fault.lasts);
    own.map(|step| step.at).fold(end, Ms::max)
}

/// Returns the time by which others deliver for a member that cannot. They have to be on time themselves before that.
fn relief(from: Ms, hit: &Hit, run: &Run) -> Ms {
    let mut until = from + RELIEF_MS;
    for Hit { fault, .. } in run.hits.iter().filter(|other| *other != hit) {
        if fault.at <= until {
            until = until.max(fault.end() + RELIEF_MS + TAKEOVER_MS);
        }
    }
    until
}
