//! Separate timestamps for lines that have the same one. Loki keeps only one of several lines with the same time and text.

use std::collections::VecDeque;

/// The number of recent timestamps that are remembered: 4 KiB. Lines with equal times are close to each other.
const TIMES_MAX: usize = 256;
const MILLISECOND_NS: i64 = 1_000_000;

/// Counts equal timestamps. The results depend only on the timestamps, so lines that are read again get the same ones.
#[derive(Debug, Default)]
pub struct EqualTimes {
    /// The recent timestamps with their counts, the most recently used one last.
    recent: VecDeque<(i64, u32)>,
    latest_ns: Option<i64>,
    /// The last argument and result of [`EqualTimes::separate`].
    last: Option<(i64, i64)>,
}

impl EqualTimes {
    /// Returns the number of times that this timestamp has occurred, including now.
    pub fn count(&mut self, time_ns: i64) -> u32 {
        let mut count = 1;
        if self.latest_ns < Some(time_ns) {
            self.latest_ns = Some(time_ns);
        } else if let Some(at) = self.recent.iter().rposition(|(known, _)| *known == time_ns) {
            count = self
                .recent
                .remove(at)
                .map_or(1, |(_, before)| before.saturating_add(1));
        }
        if self.recent.len() == TIMES_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back((time_ns, count));
        count
    }

    /// Returns the timestamp of the next line: one nanosecond later for each earlier line with the same time.
    ///
    /// A precise time that comes again after other times stays as it is. Docker repeats lines when it rotates a file, and
    /// Loki must recognize them.
    pub fn separate(&mut self, time_ns: i64) -> i64 {
        let earlier = if time_ns % MILLISECOND_NS == 0 {
            self.count(time_ns) - 1
        } else {
            0
        };
        let mut free_ns = time_ns.saturating_add(i64::from(earlier));
        if let Some((last_ns, given_ns)) = self.last
            && last_ns <= time_ns
        {
            free_ns = free_ns.max(given_ns.saturating_add(1));
        }
        self.last = Some((time_ns, free_ns));
        free_ns
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_times_are_counted_also_when_others_lie_between() {
        let mut times = EqualTimes::default();
        assert_eq!(
            [5, 6, 6, 5, 7, 6].map(|time| times.count(time)),
            [1, 1, 2, 2, 1, 3]
        );
        (100..100 + TIMES_MAX as i64).for_each(|time| assert_eq!(times.count(time), 1));
        assert_eq!(times.count(5), 1);
    }

    #[test]
    fn no_two_lines_get_one_time() {
        let mut times = EqualTimes::default();
        assert_eq!(
            [10, 10, 10, 11].map(|time| times.separate(time)),
            [10, 11, 12, 13]
        );
        let given = [5_000_000, 2_000_000, 5_000_000, 2_000_000].map(|time| times.separate(time));
        assert_eq!(given, [5_000_000, 2_000_000, 5_000_001, 2_000_001]);
    }

    #[test]
    fn lines_that_a_source_repeats_keep_their_times() {
        let (mut times, repeated) = (EqualTimes::default(), [101, 205, 309, 101, 205, 309]);
        assert_eq!(repeated.map(|time| times.separate(time)), repeated);
    }
}
