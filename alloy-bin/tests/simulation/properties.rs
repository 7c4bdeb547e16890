//! [`Properties`]: runs that need no budget. They demand three properties:
//!
//! 1. While a fault that all members share lasts, no member has more than 1.5 times its share.
//! 2. Data whose own path is healthy stays fresh (`freshness.rs`).
//! 3. At the end, which is a minute after the last fault, shares, freshness and the problems are as before.
//!
//! In all runs, a new target is scraped by one member, and the store is not crowded. While only the store has faults, it also gets
//! every scrape. A member that alone cannot deliver gives up its targets. A rate limit is used, and refuses few requests.

use std::collections::{BTreeMap, BTreeSet};

use alloy_cluster::Key;

use crate::evidence::{Evidence, Stream};
use crate::freshness::{self, FRESH_MS, relief_ms};
use crate::promise::checker::Verdict;
use crate::promise::history::{Ms, SLOT_MS, Step, TARGETS};
use crate::promise::listed::Listed;
use crate::promise::schedule::{FAULTS_BEGIN, Fault, Kind, Schedule};
use crate::promise::seeds::Simulation;
use crate::promise::times::RELIEF_MS;
use crate::servers::RateLimit;
use crate::targets::{POD_LIFE_MS, learn_offsets};
use crate::world::{Host, World};

/// The faults that can move work, or that have done so by mistake.
const MOVING: [Kind; 16] = [
    Kind::NoEndpoint,
    Kind::FailingGateway,
    Kind::SlowSender,
    Kind::FullDisk,
    Kind::FullVolume,
    Kind::HangingDisk,
    Kind::SlowDisk,
    Kind::SlowSyncs,
    Kind::Unlisted,
    Kind::BadTargetFile,
    Kind::NoScraper,
    Kind::NoSharedFiles,
    Kind::OtherGroups,
    Kind::Kill,
    Kind::Stall,
    Kind::CutOff,
];
/// The faults of a member's way to the store.
const UNDELIVERED: [Kind; 3] = [Kind::NoEndpoint, Kind::FailingGateway, Kind::SlowSender];
/// The longest time for which a request may wait at a store with a limited capacity, as that of another client would.
const WAIT_MS_MAX: Ms = 2000;
/// The time before the end of a run in which no new warning may appear.
const CALM_MS: Ms = 30_000;

/// The name of the total that counts the targets that move while the requests of all members are slow.
pub(crate) const RETURNED: &str = "targets that return from a slow member";

pub(crate) struct Properties;

/// The number of targets that each member has scraped last.
type Shares = BTreeMap<Host, u64>;

impl Simulation for Properties {
    fn verdict(&self, schedule: &Schedule) -> Verdict {
        let world = simulate(schedule);
        let mut verdict = Verdict::default();
        verdict.violations.extend(world.evidence.findings.clone());
        check_shares(&world.evidence, schedule, &mut verdict);
        check_relief(&world.evidence, schedule, &mut verdict);
        count_returned(&world.evidence, schedule, &mut verdict);
        freshness::check(&world, schedule, &mut verdict);
        check_pods(&world.evidence, &mut verdict);
        check_store(&world.evidence, schedule, &mut verdict);
        check_rate_limit(&world.evidence, schedule, &mut verdict);
        world.save_trace(schedule, &verdict);
        verdict
    }

    fn trace(&self, schedule: &Schedule) {
        print!("{}", simulate(schedule).trace);
    }
}

/// Panics unless each fault that can move work hits one member, two of three, all at once, and all one after another.
pub(crate) fn assert_all_spreads(list: &str) {
    let all = Listed::parse_all(list);
    for kind in MOVING {
        let mut spreads = BTreeSet::new();
        for listed in &all {
            let faults = of_kind(&listed.schedule, kind);
            let is_at_once = faults.iter().all(|fault| fault.at == faults[0].at);
            spreads.insert((faults.len(), is_at_once));
        }
        for spread in [(1, true), (2, true), (3, true), (3, false)] {
            assert!(spreads.contains(&spread), "{kind:?} lacks {spread:?}");
        }
    }
}

fn simulate(schedule: &Schedule) -> World {
    learn_offsets();
    let mut world = World::new(schedule);
    // No target ends, so that the shares stay comparable.
    world.evidence.run(Stream::Samples).history.markers.clear();
    world.run_until(schedule.sources_end);
    if !world.is_current(Kind::FailingTenant) {
        world.check_problems();
    }
    let calm = schedule.sources_end - CALM_MS;
    let findings = &mut world.evidence.findings;
    findings.retain(|finding| last_time(finding).is_none_or(|at| at > calm));
    world.finish();
    world
}

/// Returns the time in a problem that tells of a past event, such as missed scrapes. `alloy doctor` lists these for minutes.
fn last_time(finding: &str) -> Option<Ms> {
    let (_, clock) = finding.split_once("last at 2040-01-01T")?;
    let mut seconds = 0;
    for part in clock.get(..8)?.split(':') {
        seconds = seconds * 60 + part.parse::<Ms>().ok()?;
    }
    Some(seconds * 1000)
}

fn check_shares(evidence: &Evidence, schedule: &Schedule, verdict: &mut Verdict) {
    let before = shares(evidence, FAULTS_BEGIN);
    let after = shares(evidence, schedule.sources_end);
    // The balancer can make the shares more even than they were.
    let range = before.values().min()..=before.values().max();
    let is_as_even = after.values().all(|count| range.contains(&Some(count)));
    if !is_as_even || after.values().sum::<u64>() != TARGETS {
        let violation = format!("Shares: {after:?} in the end, but {before:?} before");
        verdict.violations.push(violation);
    }
    let even = TARGETS / schedule.members as u64;
    for at in MOVING
        .into_iter()
        .flat_map(|kind| shared_times(schedule, kind))
    {
        let now = shares(evidence, at);
        // The balancer also counts the targets that come and go, so a member with few of these may have more of the others.
        let pods = pod_owners(evidence, at);
        let even_pods = (pods.len() / schedule.members) as u64;
        let has_too_many = |(host, count): (&Host, &u64)| {
            let share = before.get(host).map_or(even, |count| even.max(*count));
            let own_pods = pods.iter().filter(|owner| *owner == host).count() as u64;
            2 * count > 3 * share && 2 * (count + own_pods) > 3 * (share + even_pods)
        };
        if now.iter().any(has_too_many) {
            let violation = format!("Uneven: {now:?} at {at}, but {before:?} before");
            return verdict.violations.push(violation);
        }
    }
}

/// Returns the moments at which all members have a fault. If it has reached them in turn, the last one has had the time to notice.
fn shared_times(schedule: &Schedule, kind: Kind) -> Vec<Ms> {
    let faults = of_kind(schedule, kind);
    // Each side of a split collects everything.
    if faults.len() < schedule.members || kind == Kind::CutOff {
        return Vec::new();
    }
    let last = faults[faults.len() - 1].at;
    let notice_ms = relief_ms(kind).filter(|_| faults[0].at < last);
    let begin = last + notice_ms.map_or(0, |ms| ms + SLOT_MS);
    // Another fault that hits only some members has to move work.
    let others = schedule.faults.iter().filter(|other| other.kind != kind);
    let others = others.filter(|other| MOVING.contains(&other.kind));
    let ends = faults.iter().map(Fault::end);
    let end = ends.chain(others.map(|other| other.at)).min().unwrap();
    (begin..end).step_by(1000).collect()
}

/// Demands that a member that alone cannot deliver has no targets for a slot. Freshness does not show that, because the others
/// adopt its backlog again and again.
fn check_relief(evidence: &Evidence, schedule: &Schedule, verdict: &mut Verdict) {
    let [hit] = &evidence.runs[&Stream::Samples].hits[..] else {
        return;
    };
    let (fault, due) = (hit.fault, hit.fault.at + RELIEF_MS);
    if !UNDELIVERED.contains(&fault.kind) || fault.end() < due || schedule.members == 1 {
        return;
    }
    let has_targets = |at| shares(evidence, at).contains_key(&hit.hosts[0]);
    if (fault.at..=due).step_by(1000).all(has_targets) {
        let violation = format!("Kept: m{} has targets until {due}", hit.hosts[0]);
        verdict.violations.push(violation);
    }
}

/// Counts the targets that change their owners while the requests of all members are slow.
fn count_returned(evidence: &Evidence, schedule: &Schedule, verdict: &mut Verdict) {
    let faults = of_kind(schedule, Kind::SlowSender);
    if faults.len() < schedule.members {
        return;
    }
    let before = owners(evidence, faults[faults.len() - 1].at);
    let after = owners(evidence, faults.iter().map(Fault::end).min().unwrap());
    let moved = after
        .iter()
        .filter(|(key, host)| before.get(key).is_some_and(|old| old != *host));
    verdict.totals.add(RETURNED, moved.count() as u64, 0);
}

/// Counts the targets of each member in the slot before this time.
fn shares(evidence: &Evidence, at: Ms) -> Shares {
    let mut shares = Shares::new();
    for host in owners(evidence, at).into_values() {
        *shares.entry(host).or_default() += 1;
    }
    shares
}

/// Returns the member that has scraped each target in the slot before this time.
fn owners(evidence: &Evidence, at: Ms) -> BTreeMap<Key, Host> {
    let mut owners = BTreeMap::new();
    for scrape in &evidence.scrapes {
        if (at - SLOT_MS - 500..at).contains(&scrape.step.at) {
            owners.insert(scrape.item.key, scrape.host);
        }
    }
    owners
}

/// Does the same for the targets that come and go.
fn pod_owners(evidence: &Evidence, at: Ms) -> Vec<Host> {
    let owner = |steps: &Vec<Step>| {
        let last = steps
            .iter()
            .rfind(|step| (at - SLOT_MS - 500..at).contains(&step.at))?;
        let mut scrapes = evidence.scrapes.iter();
        Some(scrapes.find(|scrape| scrape.step.by == last.by)?.host)
    };
    evidence.pod_scrapes.values().filter_map(owner).collect()
}

/// Demands that each target that comes and goes is scraped, and no slot by two members.
fn check_pods(evidence: &Evidence, verdict: &mut Verdict) {
    let last = evidence.pod_scrapes.keys().last().copied().unwrap_or(0);
    for (birth, scrapes) in evidence
        .pod_scrapes
        .range(..last.saturating_sub(POD_LIFE_MS))
    {
        let is_missed = scrapes.is_empty();
        let mut pairs = scrapes.windows(2);
        let is_doubled =
            pairs.any(|pair| pair[1].at - pair[0].at < SLOT_MS / 5 && pair[0].by != pair[1].by);
        for (name, is_so) in [("Pods Missed", is_missed), ("Pods Doubled", is_doubled)] {
            verdict.totals.add(name, is_so.into(), 0);
            if is_so {
                let violation = format!("{name}: the target of {birth} has {scrapes:?}");
                verdict.violations.push(violation);
            }
        }
    }
}

fn check_store(evidence: &Evidence, schedule: &Schedule, verdict: &mut Verdict) {
    let wait_ms = evidence.longest_wait_ms;
    if wait_ms > WAIT_MS_MAX {
        let violation = format!("Crowded: a request has waited for {wait_ms} ms at the store");
        verdict.violations.push(violation);
    }
    // A single member keeps its WAL through a kill. Otherwise, the faults of members have budgets for lost scrapes.
    let mut kinds = schedule.faults.iter().map(|fault| fault.kind);
    let may_lose = schedule.members > 1 && kinds.any(|kind| relief_ms(kind).is_some());
    if let Some((step, sample)) = evidence.refused.first().filter(|_| !may_lose) {
        let violation = format!("Refused: {sample:?} in {step:?}");
        verdict.violations.push(violation);
    }
    let has_tenants = !of_kind(schedule, Kind::FailingTenant).is_empty();
    for (item, life) in &evidence.runs[&Stream::Samples].history.items {
        let is_due = life.accepted[0].at + FRESH_MS < schedule.sources_end;
        // A tenant that fails may pay for that.
        if !is_due || !life.stored.is_empty() || has_tenants && item.key == 0 {
            continue;
        }
        verdict.totals.add("Samples Lost", 1, 0);
        if !may_lose {
            verdict.violations.push(format!("Lost: {item:?}, {life:?}"));
        }
    }
}

/// Demands that a store with a rate limit refuses at most one request for ten that it takes, and that 60 % of the limit are used.
fn check_rate_limit(evidence: &Evidence, schedule: &Schedule, verdict: &mut Verdict) {
    let [limit] = of_kind(schedule, Kind::RateLimit)[..] else {
        return;
    };
    let RateLimit { taken, refused, .. } = evidence.rate_limit;
    let allowed = limit.choice * limit.lasts / 1000;
    verdict
        .totals
        .add("requests within the limit", taken, allowed);
    verdict
        .totals
        .add("requests over the limit", refused, taken / 10);
    if refused > taken / 10 {
        let violation =
            format!("OverLimit: the store has refused {refused} requests, and taken {taken}");
        verdict.violations.push(violation);
    }
    if 10 * taken < 6 * allowed {
        let violation = format!("UnusedLimit: the store has got {taken} of {allowed} requests");
        verdict.violations.push(violation);
    }
}

fn of_kind(schedule: &Schedule, kind: Kind) -> Vec<Fault> {
    let faults = schedule.faults.iter().copied();
    faults.filter(|fault| fault.kind == kind).collect()
}

#[test]
#[ignore = "tests the checks of the spreads; .ci/run --full has it"]
fn spreads_of_a_fault_fail_with_planted_harm() {
    let all = Listed::parse_all(include_str!("spreads.txt"));
    let check = |seed, plant: fn(&mut Evidence), expected: &str| {
        let Some(Listed { schedule, .. }) = all.iter().find(|one| one.schedule.seed == seed) else {
            return assert!(std::env::var_os("PROMISE_MATCH").is_some());
        };
        let (mut world, mut verdict) = (simulate(schedule), Verdict::default());
        plant(&mut world.evidence);
        check_shares(&world.evidence, schedule, &mut verdict);
        freshness::check(&world, schedule, &mut verdict);
        let is_found = verdict
            .violations
            .iter()
            .any(|one| one.starts_with(expected));
        assert!(is_found, "{expected} is not among {:?}", verdict.violations);
    };
    let move_all_to_one = |evidence: &mut Evidence| {
        let late = evidence
            .scrapes
            .iter_mut()
            .filter(|one| one.step.at > 35_000);
        late.for_each(|scrape| scrape.host = 0);
    };
    check(950_024, move_all_to_one, "Uneven");
    let wait_for_the_dead = |evidence: &mut Evidence| {
        let lines = evidence.run(Stream::SharedLines).history.items.values_mut();
        for step in lines
            .flat_map(|life| &mut life.stored)
            .filter(|step| step.at > 20_000)
        {
            step.at = step.at.max(116_300);
        }
    };
    check(1561, wait_for_the_dead, "SharedLines Stale");
}
