//! [`Outcome`]: the figures of one event, and their cells in the table.

use std::fmt;
use std::time::Duration;

use super::bytes;

/// The heads of the columns that an [`Outcome`] displays.
pub(crate) const COLUMNS: &str =
    "keys moved | fewest possible | busiest member |     time |   traffic";

/// The result of one event.
#[derive(Clone, Copy, Default)]
pub(crate) struct Outcome {
    pub(crate) moved: usize,
    /// The sum of [`fewest_moves`] for the steps of the event.
    pub(crate) fewest: f64,
    /// The load of the busiest member, divided by the mean.
    pub(crate) busiest: f64,
    /// The time and the bytes until the last move.
    pub(crate) time: Duration,
    pub(crate) bytes: u64,
    /// True if time and bytes rest on an assumed cost of a handover.
    pub(crate) is_assumed: bool,
}

/// Returns the fewest moves that lead from equal shares to equal shares when the number of members changes.
pub(crate) fn fewest_moves(keys: usize, before: usize, after: usize) -> f64 {
    (keys * before.abs_diff(after)) as f64 / before.max(after) as f64
}

impl Outcome {
    pub(crate) fn moves_ratio(&self) -> f64 {
        self.moved as f64 / self.fewest
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mark = if self.is_assumed { "≈" } else { "" };
        write!(
            f,
            "{:>10} | {:>15.0} | {:>14} | {:>8} | {:>9}",
            self.moved,
            self.fewest,
            format!("{:.0} %", 100.0 * self.busiest),
            format!("{mark}{:.1} s", self.time.as_secs_f64()),
            format!("{mark}{}", bytes(self.bytes))
        )
    }
}
