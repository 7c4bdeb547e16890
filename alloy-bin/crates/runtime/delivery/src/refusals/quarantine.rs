//! Remembers the series and sources whose data an endpoint has refused, so that each request does not have to be split
//! again to find them. Each of them is called a culprit.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::Instant;

use alloy_formats::SeriesKey;

/// The shortest and the longest time until a culprit is tested alone again. In between, the time is as long as it has
/// been refused.
const KNOWN_MIN: Duration = Duration::from_secs(60);
const KNOWN_MAX: Duration = Duration::from_secs(600);
/// The time after which a culprit that is no longer sent is forgotten.
const MEMORY: Duration = Duration::from_secs(1800);
/// The most culprits of a lane, each with about 100 bytes. Further ones are searched in each request.
const CULPRITS_MAX: usize = 65_536;

/// A series of a target, or with `None` all data of a source.
pub(crate) type Culprit = (u64, Option<SeriesKey>);

/// The knowledge about a series or a source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Suspicion {
    /// The endpoint has not refused it.
    None,
    /// The endpoint has refused it only once, or long ago. It has to be tested alone before it is dropped.
    Suspected,
    /// The endpoint has refused it in several requests. It is still sent, but not tested alone.
    Known,
}

/// The culprits of one lane, by the lane keys of their records.
#[derive(Debug, Default)]
pub(crate) struct Quarantine {
    sources: HashMap<u64, HashMap<Option<SeriesKey>, Refusals>>,
    count: usize,
    swept: Option<Instant>,
}

/// The times of the first and the last search that have found a culprit.
#[derive(Debug)]
struct Refusals {
    first: Instant,
    last: Instant,
}

impl Quarantine {
    /// Returns true if the source or one of its series is a culprit.
    pub(crate) fn has(&self, source: u64) -> bool {
        self.sources.contains_key(&source)
    }

    pub(crate) fn suspicion(&self, (source, series): Culprit, now: Instant) -> Suspicion {
        let Some(Refusals { first, last }) =
            self.sources.get(&source).and_then(|all| all.get(&series))
        else {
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

    /// Notes that the search that began at this time has found the culprit.
    pub(crate) fn refused(&mut self, (source, series): Culprit, began: Instant) {
        if let Some(refusals) = self
            .sources
            .get_mut(&source)
            .and_then(|all| all.get_mut(&series))
        {
            refusals.last = began;
        } else if self.count < CULPRITS_MAX {
            self.sources.entry(source).or_default().insert(
                series,
                Refusals {
                    first: began,
                    last: began,
                },
            );
            self.count += 1;
        }
    }

    pub(crate) fn forget(&mut self, (source, series): Culprit) {
        let Some(all) = self.sources.get_mut(&source) else {
            return;
        };
        self.count -= usize::from(all.remove(&series).is_some());
        if all.is_empty() {
            self.sources.remove(&source);
        }
    }

    /// Forgets the culprits that are no longer sent, from time to time.
    pub(crate) fn sweep(&mut self, now: Instant) {
        if self
            .swept
            .is_some_and(|swept| now.duration_since(swept) < KNOWN_MIN)
        {
            return;
        }
        self.swept = Some(now);
        self.sources.retain(|_, all| {
            all.retain(|_, refusals| now.duration_since(refusals.last) < MEMORY);
            !all.is_empty()
        });
        self.count = self.sources.values().map(HashMap::len).sum();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_culprit_is_known_after_two_searches_for_as_long_as_it_was_refused() {
        let (mut quarantine, start, culprit) = (Quarantine::default(), Instant::now(), (7, None));
        let at = |seconds| start + Duration::from_secs(seconds);
        quarantine.refused(culprit, at(0));
        quarantine.refused(culprit, at(0));
        assert_eq!(quarantine.suspicion(culprit, at(1)), Suspicion::Suspected);
        for (refused, known_until) in [(15, 75), (75, 150), (1000, 1600)] {
            quarantine.refused(culprit, at(refused));
            assert_eq!(
                quarantine.suspicion(culprit, at(known_until - 1)),
                Suspicion::Known
            );
            assert_eq!(
                quarantine.suspicion(culprit, at(known_until)),
                Suspicion::Suspected
            );
        }
        quarantine.sweep(at(2800));
        assert_eq!(quarantine.suspicion(culprit, at(2800)), Suspicion::None);
    }

    #[test]
    fn the_number_of_culprits_is_limited() {
        let (mut quarantine, now) = (Quarantine::default(), Instant::now());
        let last = CULPRITS_MAX as u64;
        (0..=last).for_each(|source| quarantine.refused((source, None), now));
        assert!(quarantine.has(last - 1) && !quarantine.has(last));
        quarantine.forget((0, None));
        quarantine.refused((last, None), now);
        assert!(quarantine.has(last) && !quarantine.has(0));
    }
}
