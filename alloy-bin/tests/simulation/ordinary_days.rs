//! [`OrdinaryDays`]: runs that have none of the budgets. Planned changes and outages cost nothing. A kill, a lost disk or a
//! hanging disk comes alone, and costs the items that its section of `docs/concepts/what-can-be-lost.md` names.

use std::collections::BTreeSet;

use crate::clients::{error_span, push_time};
use crate::configuration::DECISION_WAIT_MS;
use crate::costs::{self, items, pushed};
use crate::evidence::{Evidence, Stream};
use crate::limits::STUCK_MS;
use crate::markers::UNMARKED;
use crate::promise::budgets::table::DEATH;
use crate::promise::budgets::{Budget, Harm, Rules};
use crate::promise::checker::Verdict;
use crate::promise::history::{Item, Ms, Step, TARGETS};
use crate::promise::run::{Hit, LOOK_MS, Run, Wait};
use crate::promise::schedule::{Kind, Schedule};
use crate::promise::seeds::Simulation;
use crate::promise::times::{DETECTION_MS, LAST_MS};
use crate::{Agents, judge, simulate};

const DEATHS: [Kind; 2] = [Kind::Kill, Kind::LostDisk];

pub(crate) struct OrdinaryDays;

impl Simulation for OrdinaryDays {
    fn verdict(&self, schedule: &Schedule) -> Verdict {
        let mut world = simulate(schedule);
        remove_excuses(&mut world.evidence, schedule);
        let mut verdict = judge(&world.evidence, rules);
        check_single_scrapes(&world.evidence, &mut verdict);
        check_no_reported_loss(&world.evidence, &mut verdict);
        check_parallel_requests(&world.evidence, schedule, &mut verdict);
        world.save_trace(schedule, &verdict);
        verdict
    }

    fn trace(&self, schedule: &Schedule) {
        Agents.trace(schedule);
    }
}

/// Ordinary days on which each series that ends also has its marker, as long as another member has a copy of the series.
pub(crate) struct RareDays;

impl Simulation for RareDays {
    fn verdict(&self, schedule: &Schedule) -> Verdict {
        let mut verdict = OrdinaryDays.verdict(schedule);
        let mut counts = verdict.totals.counts();
        let unmarked = counts.find(|(name, _)| *name == UNMARKED);
        let count = unmarked.map_or(0, |(_, count)| count);
        drop(counts);
        if count > 0 && schedule.members > 1 {
            let violation = format!("NoMarker: {count} series have ended without one");
            verdict.violations.push(violation);
        }
        verdict
    }

    fn trace(&self, schedule: &Schedule) {
        Agents.trace(schedule);
    }
}

/// Removes the observations for which the checker would accept a delay, a repeat or a missing marker.
fn remove_excuses(evidence: &mut Evidence, schedule: &Schedule) {
    evidence.findings.append(&mut evidence.excused_exits);
    for run in evidence.runs.values_mut() {
        // The observer counts an exit near another fault as a kill, which the schedule does not have.
        run.hits.retain(|hit| schedule.faults.contains(&hit.fault));
        run.waits = hangs(run).flat_map(paused_keys).collect();
        if deaths(run).chain(hangs(run)).next().is_none() {
            run.unanswered.clear();
        }
    }
}

fn rules(stream: Stream) -> Rules {
    let budgets: fn(&Run) -> Vec<Budget> = match stream {
        Stream::Samples | Stream::Mirror => of_samples,
        Stream::SharedLines | Stream::MirroredLines => |_| Vec::new(),
        Stream::LocalLines => of_local_lines,
        Stream::Spans => of_spans,
        Stream::Deltas => of_deltas,
    };
    Rules {
        budgets,
        ..costs::rules(stream)
    }
}

/// A death loses and repeats only the member's last scrapes, and misses no slot. A pause misses all but the latest.
fn of_samples(run: &Run) -> Vec<Budget> {
    let mut budgets = Vec::new();
    for hit in deaths(run) {
        for harm in [Harm::Lost, Harm::Doubled] {
            budgets.push(Budget::new(hit.cause(DEATH), harm, last_accepted(hit, run)));
        }
    }
    for hit in hangs(run) {
        let mut slots = Vec::new();
        for &key in hit.keys.range(..TARGETS) {
            let number = |at| Item::latest(key, at).unwrap().number;
            let passed = number(hit.fault.at) + 1..number(end_of_pause(hit));
            slots.extend(passed.map(|number| Item { key, number }));
        }
        let cause = hit.cause("A member's work pauses");
        budgets.push(Budget::new(cause, Harm::Missed, slots));
    }
    budgets
}

fn of_local_lines(run: &Run) -> Vec<Budget> {
    let mut budgets = Vec::new();
    for hit in deaths(run).filter(|hit| hit.fault.kind == Kind::LostDisk) {
        let cause = hit.cause("Lines of files: a local file goes with the volume");
        budgets.push(Budget::new(cause, Harm::Lost, last_accepted(hit, run)));
    }
    budgets
}

/// A death costs spans of the traces that wait for their decision. The span with the error is lost only with a volume.
fn of_spans(run: &Run) -> Vec<Budget> {
    let mut budgets = Vec::new();
    for hit in deaths(run) {
        let at = hit.fault.at;
        let open = items(run, |item| {
            let is_safe = hit.fault.kind == Kind::Kill && error_span(item.number) == Some(item.key);
            (at - DECISION_WAIT_MS..=at).contains(&push_time(item.number)) && !is_safe
        });
        let cause = hit.cause("A member fails while it samples traces");
        budgets.push(Budget::new(cause, Harm::Lost, open));
        let sent = items(run, |item| {
            let mut stored = run.history.items[&item].stored.iter();
            stored.any(|step| is_among_last(step, hit))
        });
        budgets.push(Budget::new(hit.cause(DEATH), Harm::Doubled, sent));
    }
    budgets
}

/// The observer does not see which member adds the deltas up, so each death counts as that member's.
fn of_deltas(run: &Run) -> Vec<Budget> {
    let mut budgets = Vec::new();
    for hit in deaths(run) {
        for harm in [Harm::Lost, Harm::Doubled] {
            let last = pushed(run, hit.fault.at - LAST_MS..=hit.fault.at);
            budgets.push(Budget::new(hit.cause(DEATH), harm, last));
        }
    }
    budgets
}

/// Demands that no slot is scraped twice, except around a failure. The receiver would hide that, because it refuses one of the two.
fn check_single_scrapes(evidence: &Evidence, verdict: &mut Verdict) {
    let run = &evidence.runs[&Stream::Samples];
    let mut repeatable = BTreeSet::new();
    for hit in deaths(run) {
        repeatable.extend(last_accepted(hit, run));
    }
    for (item, life) in &run.history.items {
        if life.accepted.len() > 1 && !repeatable.contains(item) {
            let violation = format!("ScrapedTwice: {item:?}, {life:?}");
            verdict.violations.push(violation);
        }
    }
}

/// Demands that no member counts a loss, unless one has failed. The receiver can refuse the repeat of a scrape then.
fn check_no_reported_loss(evidence: &Evidence, verdict: &mut Verdict) {
    let run = &evidence.runs[&Stream::Samples];
    if deaths(run).chain(hangs(run)).next().is_some() {
        return;
    }
    for (process, losses) in &evidence.reports {
        if losses.counts.values().any(|count| *count > 0) {
            let violation = format!("Reported: process {process} counts {losses:?}");
            verdict.violations.push(violation);
        }
    }
}

/// Demands that a day with a distant store has had parallel requests, or it would not test them.
fn check_parallel_requests(evidence: &Evidence, schedule: &Schedule, verdict: &mut Verdict) {
    let mut faults = schedule.faults.iter();
    if faults.any(|fault| fault.kind == Kind::DistantStore) && evidence.parallel_requests == 0 {
        let violation = "Serial: no target has had two requests at a time".to_owned();
        verdict.violations.push(violation);
    }
    let totals = &mut verdict.totals;
    totals.add("parallel requests", evidence.parallel_requests, 0);
}

fn deaths(run: &Run) -> impl Iterator<Item = &Hit> {
    let hits = run.hits.iter();
    hits.filter(|hit| DEATHS.contains(&hit.fault.kind))
}

fn hangs(run: &Run) -> impl Iterator<Item = &Hit> {
    let hits = run.hits.iter();
    hits.filter(|hit| hit.fault.kind == Kind::HangingDisk)
}

/// Returns the moments at which the keys of a member with a hanging disk have no working owner.
fn paused_keys(hit: &Hit) -> Vec<Wait> {
    let mut waits = Vec::new();
    for at in (hit.fault.at..end_of_pause(hit)).step_by(LOOK_MS as usize) {
        waits.extend(hit.keys.iter().map(|&key| Wait { key, at }));
    }
    waits
}

/// Returns the time by which a member with a hanging disk works again, or the others have its keys.
fn end_of_pause(hit: &Hit) -> Ms {
    hit.fault.end().min(hit.fault.at + STUCK_MS + DETECTION_MS)
}

/// Returns the items that a member has accepted in the last seconds before its death.
fn last_accepted(hit: &Hit, run: &Run) -> Vec<Item> {
    items(run, |item| {
        let mut accepted = run.history.items[&item].accepted.iter();
        accepted.any(|step| is_among_last(step, hit))
    })
}

fn is_among_last(step: &Step, hit: &Hit) -> bool {
    hit.processes.contains(&step.by) && (hit.fault.at - LAST_MS..=hit.fault.at).contains(&step.at)
}
