//! Remembers the items that were given up, so that each request does not have to be split again to find their like. A
//! series or stream that is expected to be refused is called a culprit.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use tokio::time::Instant;

use super::items::{Item, Order};

/// The shortest and the longest time until a culprit is tested alone again. In between, the time is as long as it has
/// been refused.
const KNOWN_MIN: Duration = Duration::from_secs(60);
const KNOWN_MAX: Duration = Duration::from_secs(600);
/// The time after which a culprit that is no longer sent is forgotten.
const MEMORY: Duration = Duration::from_secs(1800);
/// The most culprits, kinds and sources of a lane, each with about 100 bytes. Further ones are searched in each request.
const ENTRIES_MAX: usize = 65_536;
/// The number of lines or spans in a row from which their stream or service is a culprit.
const STREAK_OF_CULPRIT: u32 = 64;

/// The knowledge about a series or a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Suspicion {
    /// The endpoint has not refused it.
    None,
    /// The endpoint has refused it only once, or long ago. It has to be tested alone before it is dropped.
    Suspected,
    /// The endpoint has refused it in several requests. It is still sent, but not tested alone.
    Known,
}

/// The refusals of one lane.
#[derive(Debug, Default)]
pub(crate) struct Quarantine {
    sources: HashMap<u64, Refusals>,
    kinds: HashMap<u64, Refusals>,
    culprits: HashMap<u64, Refusals>,
    /// The targets whose last scrape was late as a whole.
    pub(super) overtaken: HashSet<u64>,
    swept: Option<Instant>,
}

/// The items that were given up since one was taken, and the times of the first and the last search that found one.
#[derive(Debug)]
struct Refusals {
    items: u32,
    first: Instant,
    last: Instant,
}

impl Quarantine {
    /// Returns true if the records of this source have to be read before they are sent.
    pub(crate) fn has(&self, source: u64) -> bool {
        self.sources.contains_key(&source) || self.overtaken.contains(&source)
    }

    /// Returns true if a record with these series of this source has to be sent in parts.
    pub(crate) fn has_any(&self, source: u64, series: &[u64]) -> bool {
        let is_culprit = |one| self.culprits.contains_key(one);
        self.overtaken.contains(&source) || self.has(source) && series.iter().any(is_culprit)
    }

    pub(super) fn suspicion(&self, series: u64, now: Instant) -> Suspicion {
        let Some(Refusals { first, last, .. }) = self.culprits.get(&series) else {
            return Suspicion::None;
        };
        let is_recent =
            now.duration_since(*last) < last.duration_since(*first).clamp(KNOWN_MIN, KNOWN_MAX);
        if first < last && is_recent {
            Suspicion::Known
        } else {
            Suspicion::Suspected
        }
    }

    /// Notes that the search that began at this time has given up the item.
    pub(super) fn given_up(&mut self, item: &Item, began: Instant) {
        note(&mut self.sources, item.source, began);
        note(&mut self.kinds, item.kind, began);
        let streak = self.kinds.get(&item.kind).map_or(0, |kind| kind.items);
        if item.order != Order::Loose || streak >= STREAK_OF_CULPRIT {
            note(&mut self.culprits, item.culprit(), began);
        }
    }

    pub(super) fn taken<'i>(&mut self, items: impl Iterator<Item = &'i Item>) {
        for item in items {
            self.kinds.remove(&item.kind);
            self.culprits.remove(&item.culprit());
        }
        if self.kinds.is_empty() && self.culprits.is_empty() {
            self.sources.clear();
        }
    }

    /// Forgets the culprits that are no longer sent, from time to time.
    pub(super) fn sweep(&mut self, now: Instant) {
        if self.swept.is_none_or(|swept| now >= swept + KNOWN_MIN) {
            self.swept = Some(now);
            for all in [&mut self.sources, &mut self.kinds, &mut self.culprits] {
                all.retain(|_, refusals| now.duration_since(refusals.last) < MEMORY);
            }
        }
    }
}

impl Item {
    /// Returns the series of a sample, and the stream or service of another item.
    pub(super) fn culprit(&self) -> u64 {
        match self.order {
            Order::Loose => self.kind,
            _ => self.series,
        }
    }
}

fn note(all: &mut HashMap<u64, Refusals>, key: u64, began: Instant) {
    if all.len() < ENTRIES_MAX || all.contains_key(&key) {
        let refusals = all.entry(key).or_insert(Refusals {
            items: 0,
            first: began,
            last: began,
        });
        refusals.items = refusals.items.saturating_add(1);
        refusals.last = began;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_culprit_is_known_after_two_searches_for_as_long_as_it_was_refused() {
        let (mut quarantine, start) = (Quarantine::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        note(&mut quarantine.culprits, 7, at(0));
        note(&mut quarantine.culprits, 7, at(0));
        assert_eq!(quarantine.suspicion(7, at(1)), Suspicion::Suspected);
        for (refused, until) in [(15, 75), (75, 150), (1000, 1600)] {
            note(&mut quarantine.culprits, 7, at(refused));
            assert_eq!(quarantine.suspicion(7, at(until - 1)), Suspicion::Known);
            assert_eq!(quarantine.suspicion(7, at(until)), Suspicion::Suspected);
        }
        quarantine.sweep(at(2800));
        assert_eq!(quarantine.suspicion(7, at(2800)), Suspicion::None);
    }

    #[test]
    fn the_number_of_culprits_is_limited() {
        let (mut all, now) = (HashMap::new(), Instant::now());
        (0..=ENTRIES_MAX as u64).for_each(|series| note(&mut all, series, now));
        assert_eq!(all.len(), ENTRIES_MAX);
    }
}
