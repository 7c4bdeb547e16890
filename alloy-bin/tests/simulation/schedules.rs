//! The schedules of the library's simulation, with the faults and changes that only whole agents can have.

use std::ops::Range;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::promise::history::SLOT_MS;
use crate::promise::listed::Listed;
use crate::promise::schedule::{CHANGES, FAULTS_BEGIN, FAULTS_END, Fault, Kind, Schedule};
use crate::targets::RETRY_MS;

/// Each member costs the same CPU time, and the library's simulation has the large clusters.
const MEMBERS_MAX: usize = 5;

/// Returns a schedule whose faults overlap.
pub(crate) fn harsh(seed: u64) -> Schedule {
    for_agents(Schedule::random(seed))
}

/// Returns a schedule that keeps the faults of members apart, which leaves much smaller budgets.
pub(crate) fn spaced(seed: u64) -> Schedule {
    for_agents(Schedule::spaced(seed))
}

/// The states of a store that can still take all data in time, each with the range of its `choice`.
const STORES: [(Kind, Range<u64>); 4] = [
    (Kind::DistantStore, 20..300),
    (Kind::LimitedStore, 40..200),
    (Kind::RareErrors, 1..6),
    (Kind::FailingTenant, 0..1),
];

/// Returns one of the listed spreads with other times and members, with the seed's workload, and at one of the real stores.
pub(crate) fn spread(seed: u64) -> Schedule {
    let mut random = StdRng::seed_from_u64(seed);
    let mut all = Listed::parse_all(include_str!("spreads.txt"));
    let mut schedule = all.swap_remove(random.random_range(0..all.len())).schedule;
    let later_ms = random.random_range(0..SLOT_MS);
    let longer_ms = random.random_range(0..20_000);
    let first_member = random.random_range(0..schedule.members as u64);
    for fault in &mut schedule.faults {
        fault.at += later_ms;
        if fault.kind != Kind::Restart {
            fault.lasts += longer_ms;
        }
        fault.choice += first_member;
    }
    schedule.seed = seed;
    // A refusal is listed for a minute, and the last one comes when the WAL has not tried its disk again yet.
    schedule.sources_end += later_ms + longer_ms + RETRY_MS;
    let (kind, choices) = STORES[random.random_range(0..STORES.len())].clone();
    let end = schedule.faults.iter().map(Fault::end).max().unwrap();
    let store = Fault {
        at: FAULTS_BEGIN,
        lasts: end - FAULTS_BEGIN,
        kind,
        choice: random.random_range(choices),
    };
    schedule.faults.insert(0, store);
    schedule
}

fn for_agents(mut schedule: Schedule) -> Schedule {
    let mut random = StdRng::seed_from_u64(schedule.seed.rotate_left(32));
    schedule.members = schedule.members.min(MEMBERS_MAX);
    for fault in &mut schedule.faults {
        match fault.kind {
            // The agent's WAL cannot be made smaller while it runs.
            Kind::SmallLog => fault.kind = Kind::Unlisted,
            Kind::Outage if random.random_bool(0.25) => fault.kind = Kind::DeadShard,
            _ => {}
        }
    }
    let mut at = FAULTS_BEGIN + random.random_range(0..40_000);
    while at < FAULTS_END {
        let lasts = random.random_range(0..30_000).min(FAULTS_END - at);
        schedule.faults.push(Fault {
            at,
            lasts,
            kind: CHANGES[random.random_range(0..CHANGES.len())],
            choice: random.random_range(0..1 << 20),
        });
        at += lasts + random.random_range(5000..40_000);
    }
    schedule.faults.sort_by_key(|fault| fault.at);
    schedule
}
