//! [`Rollouts`]: a staged rollout of one change, whose file reaches the members at different times, beside at most one fault.
//! New labels move the slots of all targets, so these runs have their own rules instead of the budgets.

use std::collections::BTreeSet;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::evidence::Stream;
use crate::promise::checker::Verdict;
use crate::promise::history::{Ms, SLOT_MS, TARGETS};
use crate::promise::run::Hit;
use crate::promise::schedule::{FAULTS_BEGIN, Fault, Kind, ROLLOUTS, Schedule};
use crate::promise::seeds::Simulation;
use crate::targets::learn_offsets;
use crate::world::{Host, World};

/// The time after the last file and the last fault at which all members run one version.
const AGREEMENT_MS: Ms = 120_000;
/// The time after that in which a trial ends, and a revert takes effect.
const DECISION_MS: Ms = 70_000;
const REVERT_MS: Ms = 5000;
/// The hash of no text, which a member shows while it runs no version.
const NO_VERSION: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
/// The faults beside a rollout.
const FAULTS: [Kind; 7] = [
    Kind::Outage,
    Kind::Kill,
    Kind::LostDisk,
    Kind::Join,
    Kind::Replacement,
    Kind::Stall,
    Kind::Split,
];

pub(crate) struct Rollouts;

/// The seed's remainder chooses the change. Four of sixteen seeds have no fault, and the agents only scrape.
pub(crate) fn schedule(seed: u64) -> Schedule {
    let mut random = StdRng::seed_from_u64(seed);
    let change = Fault {
        at: FAULTS_BEGIN + random.random_range(0..10_000),
        lasts: random.random_range(0..60_000),
        kind: ROLLOUTS[seed as usize % ROLLOUTS.len()],
        choice: 0,
    };
    let fault = Fault {
        at: change.at + random.random_range(0..change.lasts + 90_000),
        lasts: random.random_range(5000..30_000),
        kind: FAULTS[random.random_range(0..FAULTS.len())],
        choice: random.random_range(0..1 << 20),
    };
    Schedule {
        faults: if seed % 16 < 4 {
            vec![change]
        } else {
            vec![change, fault]
        },
        ..Schedule::parse(&format!("seed {}, 3 members", 4 * seed)).unwrap()
    }
}

impl Simulation for Rollouts {
    fn verdict(&self, schedule: &Schedule) -> Verdict {
        let world = simulate(schedule);
        let mut verdict = Verdict {
            violations: world.evidence.findings.clone(),
            ..Verdict::default()
        };
        if !has(schedule, Kind::BadRollout) {
            check_scrapes(&world, &mut verdict);
        }
        world.save_trace(schedule, &verdict);
        verdict
    }

    fn trace(&self, schedule: &Schedule) {
        print!("{}", simulate(schedule).trace);
    }
}

fn simulate(schedule: &Schedule) -> World {
    learn_offsets();
    let mut world = World::new(schedule);
    let first = world.configuration.clone();
    let calm = schedule
        .faults
        .iter()
        .map(Fault::end)
        .max()
        .unwrap_or(FAULTS_BEGIN);
    world.run_until(calm + AGREEMENT_MS);
    let mut versions = world.versions();
    if has(schedule, Kind::BadRollout) {
        versions.remove(NO_VERSION);
    }
    if versions.len() != 1 {
        world.evidence.findings.push(format!(
            "Versions: the members run {versions:?} at {}",
            world.now
        ));
    }
    world.run_until(calm + AGREEMENT_MS + DECISION_MS);
    match has(schedule, Kind::BadRollout) {
        true => world.expect_refusal(&first.version()),
        false => world.expect_version("Refused", &world.configuration.version()),
    }
    world.configuration = first;
    world
        .running()
        .into_iter()
        .for_each(|host| world.configure(host));
    world.run_until(world.now + REVERT_MS);
    world.expect_version("Revert", &world.configuration.version());
    world.run_until(world.now + 3 * SLOT_MS);
    world.finish();
    world
}

impl World {
    /// Returns the hashes of the configurations that the members run.
    pub(crate) fn versions(&mut self) -> BTreeSet<String> {
        let hosts = self.running().into_iter();
        hosts.map(|host| self.version_of(host)).collect()
    }

    fn version_of(&mut self, host: Host) -> String {
        let page = self.ask(host, "/metrics").unwrap();
        let line = page
            .lines()
            .find(|line| line.starts_with("alloy_config_hash{"));
        line.unwrap().split('"').nth(1).unwrap().to_owned()
    }

    /// Demands that the ready members run the first version, and the others none.
    fn expect_refusal(&mut self, first: &str) {
        for host in self.running() {
            let is_ready = self.ask(host, "/-/ready").is_some();
            let version = self.version_of(host);
            if version != if is_ready { first } else { NO_VERSION } {
                let finding = format!("Accepted: m{host} runs {version}, ready: {is_ready}");
                self.evidence.findings.push(finding);
            }
        }
    }

    pub(crate) fn expect_version(&mut self, violation: &str, expected: &str) {
        let versions = self.versions();
        if versions.iter().any(|version| version != expected) {
            let at = self.now;
            self.evidence.findings.push(format!(
                "{violation}: the members run {versions:?} at {at}, not {expected}"
            ));
        }
    }
}

/// A good change and its revert lose no scrape, and take none twice. New labels can move a slot by up to one interval, each time.
fn check_scrapes(world: &World, verdict: &mut Verdict) {
    let evidence = &world.evidence;
    let run = &evidence.runs[&Stream::Samples];
    if run.hits.iter().any(Hit::is_failure) {
        return;
    }
    let stored: BTreeSet<u64> = evidence
        .stored
        .iter()
        .filter(|(_, sample)| sample.series.name == "answer")
        .filter_map(|(_, sample)| sample.value())
        .collect();
    let times = FAULTS_BEGIN..world.now - SLOT_MS;
    let due = (times.end - times.start) / SLOT_MS;
    for key in (0..TARGETS).filter(|key| run.history.marker(*key).is_none()) {
        let mut count = 0;
        for (number, scrape) in (0..).zip(&evidence.scrapes) {
            if scrape.item.key != key || !times.contains(&scrape.step.at) {
                continue;
            }
            count += 1;
            if !stored.contains(&number) {
                verdict.violations.push(format!("Lost: {scrape:?}"));
            }
        }
        verdict.totals.add("scrapes", count, due);
        // `due` is rounded down.
        if !(due - 1..=due + 2).contains(&count) {
            verdict.violations.push(format!(
                "Count: target {key} has {count} scrapes instead of {due}"
            ));
        }
    }
}

fn has(schedule: &Schedule, kind: Kind) -> bool {
    schedule.faults.iter().any(|fault| fault.kind == kind)
}
