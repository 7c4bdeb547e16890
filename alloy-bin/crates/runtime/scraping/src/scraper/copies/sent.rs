//! Decides when a target's series are copied to its successor.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::{COPY_BYTES_MAX, Member};
use crate::known_series::KnownSeries;
use crate::reducer::{StateDetail, TargetReducer};

/// The pause for each series before changed series are copied again: a minute for a page of 1,000. So a target whose
/// series always change costs at most 200 bytes a second.
const PAUSE_PER_SERIES: Duration = Duration::from_millis(60);
/// The time after which any copy is sent again, in case the successor's component has restarted.
const REFRESH_AFTER: Duration = Duration::from_secs(600);

/// The series by the keys of their targets, for each member. Empty series withdraw a copy.
pub(super) type Unsent = HashMap<Member, HashMap<u64, Bytes>>;

/// The copies of the targets that run here.
#[derive(Default)]
pub(super) struct Sent(Mutex<State>);

#[derive(Default)]
struct State {
    last: HashMap<u64, LastCopy>,
    unsent: Unsent,
}

struct LastCopy {
    to: Member,
    revision: u64,
    at: Instant,
}

impl Sent {
    /// Makes a copy of a target's series, if its successor needs one.
    pub(super) fn note(
        &self,
        key: u64,
        to: Member,
        (series, reducer): (&KnownSeries, Option<&dyn TargetReducer>),
        now: Instant,
    ) {
        let revision = series.revision() ^ reducer.map_or(0, TargetReducer::revision);
        let changed_pause = PAUSE_PER_SERIES.saturating_mul(series.lines() as u32);
        let is_current = |last: &LastCopy| {
            let age = now.saturating_duration_since(last.at);
            last.to == to
                && age < REFRESH_AFTER
                && (last.revision == revision || age < changed_pause)
        };
        if self.state().last.get(&key).is_some_and(is_current) {
            return;
        }
        let copy = match reducer.map(|reducer| reducer.state(StateDetail::Series)) {
            // Without the state, the successor would end series that were never sent.
            Some(state) => series
                .copy_with_state(&state, COPY_BYTES_MAX)
                .unwrap_or_default(),
            None => series.copy(COPY_BYTES_MAX),
        };
        // The copy below replaces the withdrawal if the successor is the same.
        self.withdraw(key);
        let mut state = self.state();
        state
            .unsent
            .entry(to.clone())
            .or_default()
            .insert(key, copy.into());
        state.last.insert(
            key,
            LastCopy {
                to,
                revision,
                at: now,
            },
        );
    }

    /// Makes the successor drop its copy of a target.
    pub(super) fn withdraw(&self, key: u64) {
        let mut state = self.state();
        if let Some(last) = state.last.remove(&key) {
            state
                .unsent
                .entry(last.to)
                .or_default()
                .insert(key, Bytes::new());
        }
    }

    /// Returns the copies and withdrawals that have to be sent.
    pub(super) fn take_unsent(&self) -> Unsent {
        std::mem::take(&mut self.state().unsent)
    }

    /// Notes that copies have not arrived. They are made again after the next scrapes.
    pub(super) fn forget<'k>(&self, keys: impl Iterator<Item = &'k u64>) {
        let mut state = self.state();
        for key in keys {
            state.last.remove(key);
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_are_copied_once_for_each_run_of_a_successor_and_withdrawn_from_the_last() {
        let (sent, series, start) = (Sent::default(), KnownSeries::default(), Instant::now());
        let note = |incarnation, seconds| {
            let name = "bert".into();
            sent.note(
                1,
                Member { name, incarnation },
                (&series, None),
                start + Duration::from_secs(seconds),
            );
            let unsent = sent.take_unsent().into_iter();
            let mut all: Vec<_> = unsent
                .map(|(to, copies)| (to.incarnation, !copies[&1].is_empty()))
                .collect();
            all.sort_unstable();
            all
        };
        assert_eq!(note(1, 0), [(1, true)]);
        assert_eq!(note(1, 599), []);
        assert_eq!(note(1, 600), [(1, true)]);
        assert_eq!(note(2, 601), [(1, false), (2, true)]);
    }
}
