//! The schedules of the library's simulation, with the faults and changes that only whole agents can have.

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::promise::schedule::{CHANGES, FAULTS_BEGIN, FAULTS_END, Fault, Kind, Schedule};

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
