//! Separates lines of one stream whose texts have the same time: each later line is moved by a
//! nanosecond. Otherwise Loki would keep only one of several lines with the same time and text.
//!
//! The times are remembered between batches, and across files whose lines belong to the same
//! stream. A batch that is refused releases its times, and gets the same ones when it is offered
//! again. After a restart, and on another node, the lines before the first batch of a file get
//! their times first, so that the batch gets the same times as before.

use std::collections::HashMap;

use foldhash::fast::RandomState;

/// The fingerprint of a stream's labels, and a time in that stream.
type Moment = (u64, i64);

/// The minimum number of moments that are remembered. The maximum is twice as many: 2 MiB.
const MOMENTS_MIN: usize = 1 << 15;

/// The times that lines already have.
#[derive(Default)]
pub(super) struct EqualTimes {
    /// The moments in use, each with the time at which the search for a free one continues.
    recent: HashMap<Moment, i64, RandomState>,
    /// Older moments. They are discarded when `recent` is full.
    older: HashMap<Moment, i64, RandomState>,
}

/// The moments that a batch has changed, with their earlier values.
#[derive(Debug, Default)]
pub(super) struct Changes(Vec<(Moment, Option<i64>)>);

impl EqualTimes {
    /// Takes the first free time of the stream at or after `wanted`.
    pub(super) fn take(&mut self, stream: u64, wanted: i64, changes: &mut Changes) -> i64 {
        let mut free = wanted;
        let first_change = changes.0.len();
        while let Some(next) = self.next((stream, free)).filter(|next| *next > free) {
            changes.0.push(((stream, free), Some(next)));
            free = next;
        }
        changes.0.push(((stream, free), None));
        // The next search that begins at one of these moments finds the next free time at once.
        for (moment, _) in &changes.0[first_change..] {
            self.set(*moment, free.saturating_add(1));
        }
        free
    }

    /// Releases the times that a batch has taken.
    pub(super) fn give_back(&mut self, changes: &Changes) {
        for (moment, before) in changes.0.iter().rev() {
            match before {
                Some(next) => self.set(*moment, *next),
                None => {
                    self.recent.remove(moment);
                    self.older.remove(moment);
                }
            }
        }
    }

    /// Releases this time and the ones after it, up to the first free one.
    pub(super) fn forget(&mut self, stream: u64, time: i64) {
        for time in time..i64::MAX {
            let recent = self.recent.remove(&(stream, time));
            let older = self.older.remove(&(stream, time));
            if recent.or(older).is_none() {
                break;
            }
        }
    }

    fn next(&self, moment: Moment) -> Option<i64> {
        self.recent
            .get(&moment)
            .or_else(|| self.older.get(&moment))
            .copied()
    }

    fn set(&mut self, moment: Moment, next: i64) {
        if self.recent.len() >= MOMENTS_MIN {
            self.older = std::mem::take(&mut self.recent);
        }
        self.recent.insert(moment, next);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take(times: &mut EqualTimes, stream: u64, wanted: &[i64]) -> (Vec<i64>, Changes) {
        let mut changes = Changes::default();
        let taken = wanted
            .iter()
            .map(|time| times.take(stream, *time, &mut changes))
            .collect();
        (taken, changes)
    }

    #[test]
    fn no_two_lines_of_a_stream_have_one_time() {
        let mut times = EqualTimes::default();
        assert_eq!(
            take(&mut times, 1, &[10, 10, 10, 11, 20, 10]).0,
            [10, 11, 12, 13, 20, 14]
        );
        assert_eq!(take(&mut times, 1, &[20, 12, 9]).0, [21, 15, 9]);
        assert_eq!(
            take(&mut times, 2, &[10]).0,
            [10],
            "another stream has its own times"
        );
        assert_eq!(
            take(&mut times, 1, &[i64::MAX, i64::MAX]).0,
            [i64::MAX; 2],
            "there is none behind it"
        );
    }

    #[test]
    fn a_refused_batch_gets_the_same_times_again() {
        let mut times = EqualTimes::default();
        take(&mut times, 1, &[10, 10, 12]);
        let (taken, changes) = take(&mut times, 1, &[10, 10, 11, 30]);
        assert_eq!(taken, [13, 14, 15, 30]);
        times.give_back(&changes);
        assert_eq!(take(&mut times, 1, &[10, 10, 11, 30]).0, taken);
    }

    #[test]
    fn what_is_remembered_has_a_bound_and_the_latest_times_are_kept() {
        let mut times = EqualTimes::default();
        let many = 3 * MOMENTS_MIN as i64;
        for time in 0..many {
            times.take(1, time * 1000, &mut Changes::default());
        }
        assert!(times.recent.len() + times.older.len() <= 2 * MOMENTS_MIN);
        assert_eq!(
            take(&mut times, 1, &[(many - 1) * 1000]).0,
            [(many - 1) * 1000 + 1]
        );
        // One second has more lines than are remembered.
        let all: Vec<i64> = (0..many)
            .map(|_| times.take(2, 5, &mut Changes::default()))
            .collect();
        assert!(all.iter().copied().eq(5..5 + many));
    }
}
