//! The position up to which a container's log was read. No I/O.
//!
//! The engine finds a place in a log by time only, and several pieces can have the same timestamp.
//! So a position names the last piece that was read: its timestamp, and the number of pieces with
//! this timestamp up to it. Reading continues some time before it, and skips what was already read.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

/// The time before the last piece at which reading starts. The pieces of stdout and stderr are
/// stamped separately, so they may be slightly out of order.
const MARGIN_NS: i64 = 1_000_000_000;

/// The number of recent timestamps that are remembered to count equal ones.
const TIMES: usize = 64;

/// The position after the last piece that was read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Position {
    /// The timestamp of the last piece, in nanoseconds since the Unix epoch.
    pub(super) last_ns: i64,
    /// The number of pieces with this timestamp that were read.
    pub(super) nth: u32,
    /// The latest timestamp of all pieces.
    pub(super) max_ns: i64,
    /// The timestamp of the first piece that is needed: a line may have begun before the last
    /// piece, and continue after it.
    pub(super) from_ns: i64,
    /// The length of the last piece, if the container had ended there. Lines without a line break
    /// were then delivered as they were, and what follows is a new line.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) end: Option<usize>,
}

impl Position {
    /// Returns the start time for the engine, in seconds since the Unix epoch. All engines accept
    /// whole seconds.
    pub(super) fn since(&self) -> i64 {
        (self.from_ns.min(self.last_ns) - MARGIN_NS).div_euclid(1_000_000_000).max(0)
    }
}

/// Counts the pieces with equal timestamps.
#[derive(Debug, Default)]
pub(super) struct Times(VecDeque<(i64, u32)>);

impl Times {
    /// Returns the number of pieces with this timestamp, including the new one.
    pub(super) fn count(&mut self, time_ns: i64) -> u32 {
        if let Some((_, count)) = self.0.iter_mut().rev().find(|(time, _)| *time == time_ns) {
            *count += 1;
            return *count;
        }
        if self.0.len() == TIMES {
            self.0.pop_front();
        }
        self.0.push_back((time_ns, 1));
        1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_times_are_counted_also_when_others_lie_between() {
        let mut times = Times::default();
        let counts: Vec<u32> = [5, 6, 6, 5, 7, 6].into_iter().map(|time| times.count(time)).collect();
        assert_eq!(counts, [1, 1, 2, 2, 1, 3]);
        (100..100 + TIMES as i64).for_each(|time| assert_eq!(times.count(time), 1));
        assert_eq!(times.count(5), 1);
    }

    #[test]
    fn reading_starts_before_the_last_piece_and_before_an_unfinished_line() {
        let check = |last_ns: i64, from_ns: i64, expected: i64| {
            let position = Position { last_ns, nth: 1, max_ns: last_ns, from_ns, end: None };
            assert_eq!(position.since(), expected);
        };
        check(100_900_000_000, 100_900_000_000, 99);
        check(100_000_000_000, 50_000_000_000, 49);
        check(5, 5, 0);
    }
}
