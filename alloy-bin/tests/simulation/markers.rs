//! Checks the staleness markers and `up`: a series that ends has a marker, and one that goes on has none.

use std::collections::BTreeSet;

use alloy_cluster::Key;

use crate::configuration::REFRESH_MS;
use crate::evidence::{Evidence, Scrape, Stream};
use crate::promise::checker::Verdict;
use crate::promise::history::{Ms, SLOT_MS, Step, TARGETS};
use crate::promise::run::{Hit, Run};
use crate::promise::schedule::{FAULTS_BEGIN, Kind};
use crate::promise::times::{LAST_MS, TAKEOVER_MS};
use crate::targets::{generation, removal};

/// The name of the total that counts the series that have ended without a marker while their target went on.
pub(crate) const UNMARKED: &str = "series without a marker";

pub(crate) fn check(evidence: &Evidence, verdict: &mut Verdict) {
    let run = &evidence.runs[&Stream::Samples];
    // An endpoint with an out-of-order window would store the refused samples, too.
    for (step, sample) in evidence.stored.iter().chain(&evidence.refused) {
        let is_down = sample.series.name == "up" && sample.value() == Some(0);
        if is_down && !may_be_down(run, sample.time_ms) {
            verdict
                .violations
                .push(format!("FalseDown: {sample:?} in {step:?}"));
        }
    }
    for key in 0..TARGETS {
        check_up(evidence, key, verdict);
        check_generations(evidence, key, verdict);
    }
}

fn check_up(evidence: &Evidence, key: Key, verdict: &mut Verdict) {
    let run = &evidence.runs[&Stream::Samples];
    let removed = run.history.marker(key).map(removal);
    let mut is_ended = false;
    for (step, sample) in &evidence.stored {
        if sample.series.name != "up" || sample.series.target != Some(key) {
            continue;
        }
        is_ended = sample.value().is_none();
        let is_early = removed.is_none_or(|at| step.at < at);
        if is_ended
            && is_early
            && !is_dropped_by_two(run, sample.time_ms)
            && !is_dropped_alone(evidence, *step, sample.time_ms)
        {
            verdict
                .violations
                .push(format!("FalseMarker: {sample:?} in {step:?}"));
        }
    }
    if let Some(at) = removed {
        let last_scrape = evidence
            .scrapes
            .iter()
            .rfind(|scrape| scrape.item.key == key);
        let until = last_scrape.map_or(at, |scrape| scrape.step.at.max(at)) + SLOT_MS + TAKEOVER_MS;
        let is_excused = is_disturbed(run, key, at - SLOT_MS, until);
        verdict.totals.add(
            "ends without a marker",
            (!is_ended).into(),
            is_excused.into(),
        );
        if !is_ended && !is_excused {
            verdict
                .violations
                .push(format!("NoEnd: target {key}, removed at {at}"));
        }
    }
}

fn check_generations(evidence: &Evidence, key: Key, verdict: &mut Verdict) {
    let run = &evidence.runs[&Stream::Samples];
    let mut marked = BTreeSet::new();
    let mut scrapes: Vec<Scrape> = Vec::new();
    for (_, sample) in evidence
        .stored
        .iter()
        .filter(|(_, sample)| sample.series.target == Some(key))
    {
        match (sample.series.name.as_str(), sample.value()) {
            ("generation", None) => marked.extend(sample.series.number),
            ("answer", Some(number)) => scrapes.push(evidence.scrapes[number as usize]),
            _ => {}
        }
    }
    for pair in scrapes.windows(2) {
        let (last, next) = (pair[0], pair[1]);
        let ended = generation(last.item);
        let is_judged = (FAULTS_BEGIN..evidence.sources_end()).contains(&next.step.at);
        if ended == generation(next.item) || !is_judged {
            continue;
        }
        let is_lost = !marked.contains(&ended);
        // A marker is part of the next scrape, whose loss has its own budget.
        let mut between = run.history.items.range(last.item..next.item.max(last.item));
        let has_lost_scrape = between.any(|(_, life)| life.stored.is_empty());
        // The series of a target are in memory. As in Prometheus, a restart forgets them if no other member takes them.
        let is_forgotten =
            last.step.by != next.step.by && evidence.last_members.contains(&last.step.by);
        let is_excused =
            has_lost_scrape || is_forgotten || is_disturbed(run, key, last.step.at, next.step.at);
        verdict
            .totals
            .add(UNMARKED, is_lost.into(), is_excused.into());
        if is_lost && !is_excused {
            verdict.violations.push(format!(
                "NoMarker: generation {ended} between {last:?} and {next:?}"
            ));
        }
    }
}

/// Returns true if the owner of a target has failed in this time, or another member has while faults overlap. The next owner
/// may not know the newest series then.
fn is_disturbed(run: &Run, key: Key, from: Ms, until: Ms) -> bool {
    run.hits.iter().any(|hit| {
        let is_near = hit.fault.at <= until + LAST_MS && from <= hit.fault.end() + TAKEOVER_MS;
        let is_involved =
            hit.keys.contains(&key) || hit.fault.kind.is_partition() || hit.overlaps(run);
        let is_unlisted = hit.fault.kind == Kind::Unlisted && hit.overlaps(run);
        is_near && is_involved && (hit.is_failure() || is_unlisted)
    })
}

/// Returns true if a marker with this time is from a discovery that has lost its targets together with that of another member.
/// No agent can tell that from a removal, and Prometheus ends the series when its only discovery does so.
fn is_dropped_by_two(run: &Run, time_ms: i64) -> bool {
    let unlisted = || {
        let hits = run.hits.iter();
        hits.filter(|hit| hit.fault.kind == Kind::Unlisted)
    };
    let noticed_end = |hit: &Hit| hit.fault.end() + REFRESH_MS;
    unlisted().any(|hit| {
        let times = hit.fault.at.saturating_sub(SLOT_MS) as i64..=noticed_end(hit) as i64;
        let agrees = |other: &Hit| {
            other.hosts != hit.hosts
                && other.fault.at <= noticed_end(hit)
                && hit.fault.at <= noticed_end(other)
        };
        times.contains(&time_ms) && unlisted().any(agrees)
    })
}

/// Returns true if a marker with this time is from a member that has lost its targets, and had no other discovery to compare
/// with before the marker was stored.
fn is_dropped_alone(evidence: &Evidence, stored: Step, time_ms: i64) -> bool {
    let hits = evidence.runs[&Stream::Samples].hits.iter();
    let mut own =
        hits.filter(|hit| hit.fault.kind == Kind::Unlisted && hit.processes.contains(&stored.by));
    own.any(|Hit { fault, .. }| {
        let times = fault.at.saturating_sub(SLOT_MS) as i64..=fault.end() as i64;
        let is_before = |lone: &Step| {
            lone.by == stored.by && (fault.at..=fault.end().min(stored.at)).contains(&lone.at)
        };
        times.contains(&time_ms) && evidence.lone_drops.iter().any(is_before)
    })
}

/// A member that is cut off for a minute from the only other one, or that never heard one, takes its targets for down.
fn may_be_down(run: &Run, time_ms: i64) -> bool {
    run.hits.iter().any(|hit| {
        let is_near =
            (hit.fault.at as i64 - 35_000..=hit.fault.end() as i64 + 35_000).contains(&time_ms);
        hit.fault.kind == Kind::CutOff && is_near && hit.overlaps(run)
    })
}
