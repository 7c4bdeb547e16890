//! Compares the losses that each process reports with the real ones.

use std::collections::BTreeSet;

use crate::evidence::{Evidence, Losses, Stream};
use crate::promise::checker::Verdict;
use crate::promise::history::Process;
use crate::promise::schedule::Kind;
use crate::promise::times::LAST_MS;

/// A scrape has two samples of the page and five about itself. It can also have a marker and the invalid series.
const SCRAPE_SAMPLES_MAX: u64 = 10;
const STORE: &str = "prometheus.remote_write.store";
const MIRROR: &str = "prometheus.remote_write.mirror";

pub(crate) fn check(evidence: &Evidence, verdict: &mut Verdict) {
    let mut reported = 0;
    for (process, losses) in &evidence.reports {
        for ((component, reason), count) in losses.counts.iter().filter(|(_, count)| **count > 0) {
            if !is_possible(evidence, component, reason) {
                verdict.violations.push(format!(
                    "FalseReport: process {process} has lost {count} items of {component} as {reason}"
                ));
            }
        }
        let late = late_samples(losses);
        let least = refused_for_good(evidence, *process, losses);
        let all: u64 = losses
            .counts
            .iter()
            .filter(|((component, _), _)| component == STORE)
            .map(|(_, count)| count)
            .sum();
        if all < least {
            verdict.violations.push(format!(
                "Unreported: process {process} reports {losses:?} instead of {least} samples"
            ));
        }
        reported += late;
    }
    let most = samples_not_stored(evidence);
    verdict
        .totals
        .add("samples reported as late", reported, most);
    if reported > most {
        verdict.violations.push(format!(
            "FalseReport: {reported} samples are reported as late, but at most {most} are"
        ));
    }
}

/// Returns true if the faults of the run can cause a loss for this reason.
fn is_possible(evidence: &Evidence, component: &str, reason: &str) -> bool {
    let hits = &evidence.runs[&Stream::Samples].hits;
    let has = |kind| hits.iter().any(|hit| hit.fault.kind == kind);
    let is_of_samples = component == STORE || component == MIRROR;
    match reason {
        "out_of_order" | "duplicate" => is_of_samples,
        "invalid" | "other" => {
            is_of_samples
                && evidence
                    .refused
                    .iter()
                    .any(|(_, sample)| sample.series.name == "invalid")
        }
        "log_full" => is_of_samples && has(Kind::FullDisk),
        _ => has(Kind::Damage),
    }
}

fn late_samples(losses: &Losses) -> u64 {
    let of = |reason: &str| {
        losses
            .counts
            .get(&(STORE.to_owned(), reason.to_owned()))
            .copied()
    };
    of("out_of_order").unwrap_or(0) + of("duplicate").unwrap_or(0)
}

/// Returns the number of samples that the endpoint has refused to this process and never got, in slots that it lacks. The
/// process has heard the answer and had the time to search, unless a fault has hit it.
fn refused_for_good(evidence: &Evidence, process: Process, losses: &Losses) -> u64 {
    let run = &evidence.runs[&Stream::Samples];
    let mut scrapes = BTreeSet::new();
    let mut samples = BTreeSet::new();
    for (step, sample) in evidence
        .refused
        .iter()
        .filter(|(step, _)| step.by == process)
    {
        let is_disturbed = run.hits.iter().any(|hit| {
            let concerns_it = hit.fault.kind.is_of_endpoint() || hit.processes.contains(&process);
            concerns_it && hit.fault.at <= step.at + LAST_MS && step.at <= hit.last_effect()
        });
        let is_unheard = evidence.given_up.contains(&(process, step.at));
        if is_disturbed || is_unheard || losses.at <= step.at + LAST_MS {
            continue;
        }
        samples.insert((&sample.series, sample.time_ms));
        if let Some(number) = sample.value().filter(|_| sample.series.name == "answer") {
            let item = evidence.scrapes[number as usize].item;
            let life = run.history.items.get(&item);
            // A scrape counts as a duplicate if another member has stored the same time.
            let is_time_taken = run.passed_by_clocks.contains(&item);
            if life.is_some_and(|life| life.stored.is_empty()) && !is_time_taken {
                scrapes.insert((sample.series.target, sample.time_ms));
            }
        }
    }
    for (_, sample) in &evidence.stored {
        samples.remove(&(&sample.series, sample.time_ms));
    }
    samples.retain(|(series, time_ms)| scrapes.contains(&(series.target, *time_ms)));
    samples.len() as u64
}

/// Returns an upper bound of the samples that are lost as late: those of the scrapes that are not stored, and those that the
/// endpoint has refused.
fn samples_not_stored(evidence: &Evidence) -> u64 {
    let mut numbers: BTreeSet<u64> = (0..evidence.scrapes.len() as u64).collect();
    for (_, sample) in evidence
        .stored
        .iter()
        .filter(|(_, sample)| sample.series.name == "answer")
    {
        sample.value().map(|number| numbers.remove(&number));
    }
    let refused = evidence
        .refused
        .iter()
        .filter(|(_, sample)| sample.series.name != "invalid");
    let scrapes: BTreeSet<_> = refused
        .map(|(step, sample)| (step.by, sample.series.target, sample.time_ms))
        .collect();
    (numbers.len() + scrapes.len()) as u64 * SCRAPE_SAMPLES_MAX
}
