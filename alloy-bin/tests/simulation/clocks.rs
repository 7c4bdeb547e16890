//! The scrapes that a wrong clock costs when it meets a failure.
//!
//! A new owner keeps its timestamps after those of the last one. It cannot do that for samples that it has not heard of,
//! because their member has died or is split off. If that member's clock was ahead, the receiver refuses the new ones.

use std::collections::BTreeMap;

use crate::evidence::{Evidence, Scrape, Stream};
use crate::promise::history::{Item, Ms, SLOT_MS};
use crate::promise::run::{Run, Wait};
use crate::promise::times::TAKEOVER_MS;

/// The largest difference between two clocks: one is 30 s ahead, and the other 30 s behind.
const DIFFERENCE_MS_MAX: Ms = 60_000;

/// Notes the scrapes whose times the samples of another member's earlier scrape have passed.
pub(crate) fn note_passed_scrapes(evidence: &mut Evidence) {
    for stream in [Stream::Samples, Stream::Mirror] {
        if !evidence.has(stream) {
            continue;
        }
        let mut passed = evidence.scrapes.clone();
        passed.retain(|scrape| is_passed(evidence, stream, scrape));
        let covered = covered_slots(evidence, stream);
        let run = evidence.run(stream);
        run.waits.extend(covered);
        for Scrape { item, step, .. } in passed {
            run.passed_by_clocks.push(item);
            run.waits.push(Wait {
                key: item.key,
                at: step.at,
            });
        }
    }
}

/// Returns the slots that were not scraped because a sample from a clock that is ahead has their time. The series has no gap.
fn covered_slots(evidence: &Evidence, stream: Stream) -> Vec<Wait> {
    let mut last = BTreeMap::new();
    let mut covered = Vec::new();
    for (_, scrape, time_ms) in evidence
        .stored_scrapes
        .iter()
        .filter(|(of, ..)| *of == stream)
    {
        let key = scrape.item.key;
        if let Some((number, before_ms)) = last.insert(key, (scrape.item.number, *time_ms))
            && time_ms - before_ms <= SLOT_MS as i64
        {
            let between = (number + 1..scrape.item.number).map(|number| Item { key, number });
            covered.extend(between.map(|item| Wait {
                key,
                at: item.due(),
            }));
        }
    }
    covered
}

fn is_passed(evidence: &Evidence, stream: Stream, scrape: &Scrape) -> bool {
    let own_ms = scrape.item.due() as i64 + scrape.clock_offset_ms;
    let mut stored = evidence.stored_scrapes.iter();
    follows_failure(&evidence.runs[&stream], scrape.step.at)
        && stored.any(|(of, other, time_ms)| {
            // With equal clocks, the second scrape of a slot has a time within that slot.
            let slots = u64::from(other.item == scrape.item);
            (*of, other.item.key) == (stream, scrape.item.key)
                && other.step.by != scrape.step.by
                && other.item <= scrape.item
                && *time_ms >= own_ms + (slots * SLOT_MS) as i64
        })
}

/// Returns true if the owner of a target may not know its last samples at this time. The sides of a split tell them to each
/// other when they meet.
fn follows_failure(run: &Run, at: Ms) -> bool {
    run.hits.iter().filter(|hit| hit.is_failure()).any(|hit| {
        let is_told = hit.fault.kind.is_partition() && !hit.overlaps(run);
        let unknown_ms = if is_told { 0 } else { DIFFERENCE_MS_MAX };
        (hit.fault.at..=hit.fault.end() + TAKEOVER_MS + unknown_ms).contains(&(at + SLOT_MS))
    })
}
