//! [`Sums`]: runs in which the agents send raw series and their sums. The raw samples in the store are the oracle.
//!
//! The number of a target's answer serves as its counter, and its one series `generation` as a gauge of 1.

use std::collections::BTreeMap;

use alloy_cluster::Key;
use md5::{Digest as _, Md5};

use crate::configuration::REFRESH_MS;
use crate::promise::checker::Verdict;
use crate::promise::history::{Ms, SLOT_MS, TARGETS};
use crate::promise::schedule::{FAULTS_BEGIN, Kind, Schedule};
use crate::promise::seeds::Simulation;
use crate::promise::times::DETECTION_MS;
use crate::store::{Sample, Series};
use crate::targets::learn_offsets;
use crate::world::World;

/// The faults after which some targets go on without their last values.
const FAILURES: [Kind; 4] = [Kind::Kill, Kind::LostDisk, Kind::Stall, Kind::CutOff];
/// The longest time for which the parts of a gauge do not add up when targets move in order.
const MOVE_MS: Ms = 1000;
const STEP_MS: Ms = 100;
/// The modulus of the rule that gives each target its service.
const SERVICES: u64 = 6;

pub(crate) struct Sums;

/// The stored samples of each series, in their order.
type Stored<'a> = BTreeMap<&'a Series, Vec<&'a Sample>>;

impl Simulation for Sums {
    fn verdict(&self, schedule: &Schedule) -> Verdict {
        let world = simulate(schedule);
        let mut stored = Stored::new();
        for (_, sample) in &world.evidence.stored {
            stored.entry(&sample.series).or_default().push(sample);
        }
        let failures = schedule
            .faults
            .iter()
            .filter(|fault| FAILURES.contains(&fault.kind));
        let has_failure = failures.count() > 0;
        let mut violations = world.evidence.findings.clone();
        violations.extend(check_counters(&stored, schedule, has_failure));
        violations.extend(check_services(&stored));
        violations.extend(check_gauges(&stored, schedule, has_failure));
        if !has_failure {
            violations.extend(check_parts(&stored, &world));
            violations.extend(check_spacing(&stored));
        }
        let verdict = Verdict {
            violations,
            ..Verdict::default()
        };
        world.save_trace(schedule, &verdict);
        verdict
    }

    fn trace(&self, schedule: &Schedule) {
        print!("{}", simulate(schedule).trace);
    }
}

/// Runs until the targets are removed, and their sums have ended.
fn simulate(schedule: &Schedule) -> World {
    learn_offsets();
    let mut world = World::new(schedule);
    world.configuration.add_sums();
    world.run_until(schedule.sources_end);
    world.has_targets = false;
    world.run_until(schedule.sources_end + 2 * SLOT_MS);
    world.finish();
    world
}

/// Demands that nothing counts twice, and that only a failure loses increases: those of its member in a slot and a half, and
/// until it is noticed.
fn check_counters(stored: &Stored<'_>, schedule: &Schedule, has_failure: bool) -> Option<String> {
    let (raw, summed) = (
        increase(stored, |series| series.name == "answer"),
        increase(stored, |series| series.name == "answer:sum"),
    );
    // Each answer adds 1 to the number of all targets. No member has more than half of them.
    let of_slot = TARGETS * TARGETS / 2;
    let lost_max = u64::from(has_failure) * of_slot * (3 * SLOT_MS / 2 + DETECTION_MS) / SLOT_MS;
    let raw_min = TARGETS * TARGETS * (schedule.sources_end - FAULTS_BEGIN) / SLOT_MS;
    let is_right = raw >= raw_min && summed <= raw && raw - summed <= lost_max;
    (!is_right).then(|| format!("Increases: {summed} in the sums, {raw} in the raw series"))
}

/// Demands that nothing counts twice in any one service. In the total, the losses of the other services could hide that.
fn check_services(stored: &Stored<'_>) -> Vec<String> {
    let mut violations = Vec::new();
    for service in 0..SERVICES {
        let raw = increase(stored, |series| {
            series.name == "answer" && series.target.map(service_of) == Some(service)
        });
        let label = service.to_string();
        let summed = increase(stored, |series| {
            series.name == "answer:sum" && series.part.as_ref().is_some_and(|part| part.0 == label)
        });
        if summed > raw {
            violations.push(format!(
                "CountedTwice: {summed} in the sums of service {service}, {raw} in its raw series"
            ));
        }
    }
    violations
}

/// Returns the result of the configuration's rule `hashmod`.
fn service_of(target: Key) -> u64 {
    let digest: [u8; 16] = Md5::digest(target.to_string()).into();
    u128::from_be_bytes(digest) as u64 % SERVICES
}

/// Demands that the parts of all gauges add up to a total that the raw series have had in the last slot, except for moments.
fn check_gauges(stored: &Stored<'_>, schedule: &Schedule, has_failure: bool) -> Option<String> {
    let failure_ms = u64::from(has_failure) * (SLOT_MS + DETECTION_MS);
    let mut right_at = FAULTS_BEGIN;
    for at in (FAULTS_BEGIN..schedule.sources_end).step_by(STEP_MS as usize) {
        let summed = total(stored, "generation:sum", at);
        // A target's marker has the time of its last slot, but the agent learns of its end from discovery.
        let mut times = (at - SLOT_MS - REFRESH_MS..=at).step_by(STEP_MS as usize);
        if summed > 0 && times.any(|at| total(stored, "generation", at) == summed) {
            right_at = at;
        } else if at - right_at > MOVE_MS + failure_ms {
            return Some(format!(
                "Gauges: {summed} at {at} ms, and wrong since {right_at} ms"
            ));
        }
    }
    None
}

/// Returns the sum of all series of a gauge at some time.
fn total(stored: &Stored<'_>, name: &str, at: Ms) -> u64 {
    let series = stored.iter().filter(|(series, _)| series.name == name);
    let value = |samples: &[&Sample]| {
        samples
            .iter()
            .rfind(|sample| sample.time_ms <= at as i64)?
            .value()
    };
    series.filter_map(|(_, samples)| value(samples)).sum()
}

/// Demands that each service has one part in the end, that each part ends, and that no sample of one is refused.
fn check_parts(stored: &Stored<'_>, world: &World) -> Vec<String> {
    let mut violations = Vec::new();
    let mut parts = BTreeMap::<&str, usize>::new();
    let end_ms = world.evidence.sources_end() as i64;
    for (series, samples) in stored {
        let Some((service, _)) = &series.part else {
            continue;
        };
        if samples.last().is_some_and(|last| last.value().is_some()) {
            violations.push(format!("NoMarker: {series:?}"));
        }
        let last = samples.iter().rfind(|sample| sample.time_ms < end_ms);
        let is_live =
            series.name == "answer:sum" && last.is_some_and(|last| last.value().is_some());
        *parts.entry(service).or_default() += usize::from(is_live);
    }
    if parts.values().filter(|count| **count != 1).count() > 1 {
        violations.push(format!("Parts: {parts:?}"));
    }
    let mut refused = world.evidence.refused.iter();
    let refused = refused.find(|(_, sample)| sample.series.part.is_some());
    violations.extend(refused.map(|refused| format!("Refused: {refused:?}")));
    violations
}

/// Demands that a counter has further samples only where it begins and ends, because they make `rate()` too low.
fn check_spacing(stored: &Stored<'_>) -> Option<String> {
    let mut counters = stored.iter();
    counters.find_map(|(series, samples)| {
        let runs = samples.split(|sample| sample.value().is_none());
        let inner = runs.filter_map(|run| run.get(2..run.len().saturating_sub(1)));
        let mut pairs = inner.flat_map(|run| run.windows(2));
        let close = pairs.find(|pair| pair[1].time_ms - pair[0].time_ms < SLOT_MS as i64 * 9 / 10);
        let close = close.filter(|_| series.name == "answer:sum")?;
        Some(format!("ExtraSample: {close:?}"))
    })
}

/// Returns the increases of the chosen series, as PromQL counts them.
fn increase(stored: &Stored<'_>, is_chosen: impl Fn(&Series) -> bool) -> u64 {
    let mut total = 0;
    for (_, samples) in stored.iter().filter(|(series, _)| is_chosen(series)) {
        let values: Vec<u64> = samples.iter().filter_map(|sample| sample.value()).collect();
        let steps = values.windows(2);
        total += steps
            .map(|pair| pair[1].checked_sub(pair[0]).unwrap_or(pair[1]))
            .sum::<u64>();
    }
    total
}
