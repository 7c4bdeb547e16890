//! The scrapes that a wrong clock costs when it meets a failure.
//!
//! A new owner keeps its timestamps after those of the last one. It cannot do that for samples that it has not heard of,
//! because their member has died or is split off. If that member's clock was ahead, the receiver refuses the new ones.

use std::collections::BTreeMap;

use alloy_cluster::Key;

use crate::evidence::{Evidence, Scrape, Stream};
use crate::promise::history::{Ms, SLOT_MS};
use crate::promise::run::{Run, Wait};
use crate::promise::times::TAKEOVER_MS;

/// The largest difference between two clocks: one is 30 s ahead, and the other 30 s behind.
const DIFFERENCE_MS_MAX: Ms = 60_000;

/// Notes the scrapes whose times the samples of another member's earlier scrape have passed.
pub(crate) fn note_passed_scrapes(evidence: &mut Evidence) {
    let mut stored: BTreeMap<Key, Vec<(Scrape, i64)>> = BTreeMap::new();
    for (_, sample) in &evidence.stored {
        if let ("answer", Some(number)) = (sample.series.name.as_str(), sample.value()) {
            let scrape = evidence.scrapes[number as usize];
            let of_target = stored.entry(scrape.item.key).or_default();
            of_target.push((scrape, sample.time_ms));
        }
    }
    let mut passed = evidence.scrapes.clone();
    passed.retain(|scrape| {
        let own_ms = scrape.item.due() as i64 + scrape.clock_offset_ms;
        let mut others = stored.get(&scrape.item.key).into_iter().flatten();
        follows_failure(&evidence.runs[&Stream::Samples], scrape.step.at)
            && others.any(|(other, time_ms)| {
                // With equal clocks, the second scrape of a slot has a time within that slot.
                let slots = u64::from(other.item == scrape.item);
                other.step.by != scrape.step.by
                    && other.item <= scrape.item
                    && *time_ms >= own_ms + (slots * SLOT_MS) as i64
            })
    });
    for stream in [Stream::Samples, Stream::Mirror] {
        let Some(run) = evidence.runs.get_mut(&stream) else {
            continue;
        };
        for Scrape { item, step, .. } in &passed {
            run.passed_by_clocks.push(*item);
            run.waits.push(Wait {
                key: item.key,
                at: step.at,
            });
        }
    }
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
