//! Recognizes positions in a log whose clock was set back.

/// The most by which lines of stdout and stderr are out of order, and by which clocks of two machines usually differ.
const MARGIN_NS: i64 = 1_000_000_000;

/// Returns true if the clock of a log may have been set back, so that new lines are older than lines that were read.
/// `last_ns` is the time of the last line that was read, and `max_ns` the latest time of all.
pub fn is_set_back(last_ns: i64, max_ns: i64, now_ns: i64) -> bool {
    max_ns.saturating_sub(last_ns.min(now_ns)) > MARGIN_NS
}
