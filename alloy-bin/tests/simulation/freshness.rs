//! The property that data stays fresh while its own path is healthy. The path of a target or a file is the member that works on
//! it, and that member's way to the store.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use alloy_cluster::Key;

use crate::evidence::Stream;
use crate::promise::checker::Verdict;
use crate::promise::history::{Ms, SLOT_MS, TARGETS};
use crate::promise::run::Hit;
use crate::promise::schedule::{FAULTS_BEGIN, Kind, Schedule};
use crate::promise::times::{
    ABSENCE_MS, DETECTION_MS, ISOLATION_MS, RELIEF_MS, TAKEOVER_MS, UNLISTED_MS,
};
use crate::world::{Host, World};

/// The highest age of a source's newest stored item at which it is fresh.
pub(crate) const FRESH_MS: Ms = SLOT_MS + TAKEOVER_MS;
/// The time in which a member whose storage does not work gives up its shared work.
const STORAGE_MS: Ms = 15_000;
/// The time in which the sender tries whether a rate limit has ended: 200 requests of 300 ms, one after the other.
const NEXT_TRY_MS: Ms = 60_000;

/// A target or a file, with the times at which its items were stored and those at which they were made.
struct Source {
    stream: Stream,
    key: Key,
    /// The machine of a local file.
    host: Option<Host>,
    stored: Vec<(Ms, Ms)>,
}

/// Returns the time in which other members take over from one that has this fault. `None`: the fault may delay nothing.
pub(crate) fn relief_ms(kind: Kind) -> Option<Ms> {
    match kind {
        Kind::NoEndpoint | Kind::FailingGateway | Kind::SlowSender => Some(RELIEF_MS),
        Kind::FullDisk | Kind::FullVolume | Kind::HangingDisk | Kind::SlowDisk => Some(STORAGE_MS),
        Kind::Unlisted | Kind::NoScraper | Kind::NoSharedFiles => Some(UNLISTED_MS),
        Kind::Kill | Kind::Stall | Kind::CutOff => Some(DETECTION_MS + ISOLATION_MS),
        _ => None,
    }
}

/// Looks at each source once in a second. The total `Late` counts a stale source once in each slot, also with an excuse.
pub(crate) fn check(world: &World, schedule: &Schedule, verdict: &mut Verdict) {
    for source in sources(world) {
        let excuses = source.excuses(world, schedule);
        let mut is_reported = false;
        for at in (FAULTS_BEGIN..schedule.sources_end).step_by(1000) {
            let stored = source.stored.iter().filter(|(stored, _)| *stored <= at);
            let newest = stored.map(|(_, made)| *made).max().unwrap_or(0);
            if at <= newest + FRESH_MS {
                continue;
            }
            let Source { stream, key, .. } = source;
            let count = at.is_multiple_of(SLOT_MS).into();
            verdict.totals.add(&format!("{stream:?} Late"), count, 0);
            if !is_reported && !excuses.iter().any(|times| times.contains(&at)) {
                is_reported = true;
                verdict.violations.push(format!(
                    "{stream:?} Stale: at {at}, key {key} has nothing after {newest}"
                ));
            }
        }
    }
}

fn sources(world: &World) -> Vec<Source> {
    let mut all = BTreeMap::new();
    for key in 0..TARGETS {
        all.insert((Stream::Samples, key), (None, Vec::new()));
    }
    for (step, sample) in &world.evidence.stored {
        let is_scrape = sample.series.name == "up" && sample.value() == Some(1);
        let key = sample.series.target.filter(|_| is_scrape);
        if let Some((_, stored)) = key.and_then(|key| all.get_mut(&(Stream::Samples, key))) {
            stored.push((step.at, sample.time_ms as Ms));
        }
    }
    for stream in [Stream::SharedLines, Stream::LocalLines] {
        let runs = world.evidence.runs.get(&stream).into_iter();
        for (item, life) in runs.flat_map(|run| &run.history.items) {
            let (host, stored) = all.entry((stream, item.key)).or_default();
            *host = world.files.host_of(item.key);
            let first = life.stored.first();
            stored.extend(first.map(|step| (step.at, life.accepted[0].at)));
        }
    }
    let source = |((stream, key), (host, stored))| Source {
        stream,
        key,
        host,
        stored,
    };
    all.into_iter().map(source).collect()
}

impl Source {
    /// Returns the times in which the source's path is not healthy, or in which it catches up after that.
    fn excuses(&self, world: &World, schedule: &Schedule) -> Vec<RangeInclusive<Ms>> {
        let mut excuses = Vec::new();
        for fault in &schedule.faults {
            let is_own_tenant = fault.kind == Kind::FailingTenant && self.key == 0;
            if fault.kind == Kind::Outage || is_own_tenant {
                excuses.push(fault.at..=fault.end() + RELIEF_MS);
            }
            if fault.kind == Kind::RateLimit {
                excuses.push(fault.at..=fault.end() + NEXT_TRY_MS + RELIEF_MS);
            }
        }
        let hits = &world.evidence.runs[&Stream::Samples].hits;
        let hits = Vec::from_iter(hits.iter().filter(|hit| self.can_suffer(hit.fault.kind)));
        for (index, hit) in hits.iter().enumerate() {
            let (at, end) = (hit.fault.at, hit.fault.end());
            let relief_ms = relief_ms(hit.fault.kind).unwrap();
            let so_far = hits[..=index].iter().filter(|one| at < one.fault.end());
            let hosts = Vec::from_iter(so_far.map(|one| one.hosts[0]));
            let is_stuck = self.host.is_some() || !may_move(hit, hosts.len(), schedule.members);
            let until = match is_stuck {
                true => end + RELIEF_MS,
                false
                    if self.stream == Stream::SharedLines
                        && leaves_one_alone(hit, hosts.len(), schedule.members) =>
                {
                    end.min(at + relief_ms + ABSENCE_MS).max(at + relief_ms) + FRESH_MS
                }
                false => at + relief_ms + FRESH_MS,
            };
            if hosts.len() == schedule.members || self.has_been_on(&hosts, world, until) {
                excuses.push(at..=until);
            }
        }
        excuses
    }

    fn can_suffer(&self, kind: Kind) -> bool {
        match kind {
            Kind::Unlisted | Kind::NoScraper => self.stream == Stream::Samples,
            Kind::NoSharedFiles => self.stream == Stream::SharedLines,
            _ => relief_ms(kind).is_some(),
        }
    }

    /// Returns true if one of these members has worked on the source. The simulation does not see who reads a shared file.
    fn has_been_on(&self, hosts: &[Host], world: &World, until: Ms) -> bool {
        let mut scrapes = world.evidence.scrapes.iter();
        match self.stream {
            Stream::Samples => scrapes.any(|scrape| {
                let is_settled = (FAULTS_BEGIN - SLOT_MS..=until).contains(&scrape.step.at);
                is_settled && scrape.item.key == self.key && hosts.contains(&scrape.host)
            }),
            _ => self.host.is_none_or(|host| hosts.contains(&host)),
        }
    }
}

/// Returns false if the work has to stay, or has nowhere to go, once so many members have a fault.
fn may_move(hit: &Hit, count: usize, members: usize) -> bool {
    match hit.fault.kind {
        // A target that most members do not discover is deleted. Requests that fail on most members may fail for their data.
        Kind::Unlisted | Kind::FailingGateway => 2 * count < members,
        _ => count < members,
    }
}

/// Returns true if one member is left, after several have fallen silent. It cannot tell that from a split, in which the lines of
/// shared files would be stored twice, so it waits for them.
fn leaves_one_alone(hit: &Hit, count: usize, members: usize) -> bool {
    use Kind::{CutOff, HangingDisk, Kill, Stall};
    matches!(hit.fault.kind, Kill | Stall | CutOff | HangingDisk)
        && count > 1
        && count + 1 == members
}
