//! The position up to which a container's log was read. No I/O.
//!
//! The API accepts a start time in whole seconds, but lines have timestamps in nanoseconds.
//! Therefore reading continues at the start of a second, and the lines that were already read are
//! skipped. The last of them is identified by its timestamp and by the number of lines with the
//! same timestamp.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use serde::{Deserialize, Serialize};

/// The position after the last line that was read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(super) struct Position {
    /// The timestamp of the last line, in nanoseconds since the Unix epoch.
    pub(super) last_ns: i64,
    /// The number of consecutive lines with this timestamp that were read.
    pub(super) nth: u32,
    /// The latest timestamp of all lines. Lines of stdout and stderr may be slightly out of order.
    pub(super) max_ns: i64,
    /// The number of restarts of the container before the line was written.
    pub(super) restarts: u32,
}

/// The first byte of an encoded position.
const VERSION: u8 = 1;
/// The number of restarts in a position that is only a time.
const UNKNOWN_RESTARTS: u32 = u32::MAX;

impl Position {
    /// Returns the position after all lines until this time.
    pub(super) fn at(time_ns: i64) -> Self {
        Position {
            last_ns: time_ns,
            nth: 1,
            max_ns: time_ns,
            restarts: UNKNOWN_RESTARTS,
        }
    }

    /// Returns the number of restarts, unless the position is only a time.
    pub(super) fn known_restarts(&self) -> Option<u32> {
        Some(self.restarts).filter(|restarts| *restarts != UNKNOWN_RESTARTS)
    }

    /// Returns true if a log whose first line has this time may belong to a later run than the position. A log that repeats
    /// a line belongs to the same run. If no line was read, only the very first run is known to be unread.
    pub(super) fn may_have_gap_until(&self, first_ns: i64) -> bool {
        if self.nth == 0 {
            self.restarts == 0
        } else {
            first_ns > self.max_ns
        }
    }

    /// Moves the position after another line.
    pub(super) fn take(&mut self, time_ns: i64) {
        self.nth = if time_ns == self.last_ns {
            self.nth + 1
        } else {
            1
        };
        self.last_ns = time_ns;
        self.max_ns = self.max_ns.max(time_ns);
    }

    /// Returns the second at which reading has to start.
    pub(super) fn since(&self) -> String {
        let second = jiff::Timestamp::from_second(self.last_ns.div_euclid(1_000_000_000));
        second.map(|second| second.to_string()).unwrap_or_default()
    }

    /// Encodes the position for other nodes. `lines` is the number of lines in the batch that
    /// begins there.
    pub(super) fn encode(&self, lines: u32) -> Bytes {
        let mut out = BytesMut::with_capacity(29);
        out.put_u8(VERSION);
        out.put_i64_le(self.last_ns);
        out.put_u32_le(self.nth);
        out.put_i64_le(self.max_ns);
        out.put_u32_le(self.restarts);
        out.put_u32_le(lines);
        out.freeze()
    }

    /// Decodes the result of [`Position::encode`].
    pub(super) fn decode(mut bytes: &[u8]) -> Option<(Self, u32)> {
        if bytes.try_get_u8().ok()? != VERSION {
            return None;
        }
        let position = Position {
            last_ns: bytes.try_get_i64_le().ok()?,
            nth: bytes.try_get_u32_le().ok()?,
            max_ns: bytes.try_get_i64_le().ok()?,
            restarts: bytes.try_get_u32_le().ok()?,
        };
        Some((position, bytes.try_get_u32_le().ok()?))
    }
}

/// Skips the lines at the start of a stream that were already read.
#[derive(Debug)]
pub(super) struct Skip {
    until: Option<Position>,
    /// The number of lines so far with the timestamp of the last line that was read.
    seen: u32,
}

impl Skip {
    pub(super) fn until(position: Position) -> Self {
        // If no line was read before, there is nothing to skip.
        Skip {
            until: Some(position).filter(|position| position.nth > 0),
            seen: 0,
        }
    }

    /// Returns true if the line was already read.
    pub(super) fn skips(&mut self, time_ns: i64) -> bool {
        let Some(until) = self.until else {
            return false;
        };
        if time_ns > until.max_ns {
            // The last line that was read no longer exists, because the log was rotated.
            self.until = None;
            return false;
        }
        self.seen += u32::from(time_ns == until.last_ns);
        if self.seen >= until.nth {
            self.until = None;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads the lines `taken`, then continues with the lines `there`, and checks which of them are
    /// new.
    fn check(taken: &[i64], there: &[i64], new: &[i64]) {
        let mut position = Position::default();
        taken.iter().for_each(|time| position.take(*time));
        let mut skip = Skip::until(position);
        let found: Vec<i64> = there
            .iter()
            .copied()
            .filter(|time| !skip.skips(*time))
            .collect();
        assert_eq!(found, new, "{taken:?} {there:?}");
    }

    #[test]
    fn reading_on_takes_each_line_once() {
        check(&[], &[5, 6], &[5, 6]);
        check(&[5, 6], &[5, 6, 7], &[7]);
        // Several lines have the same timestamp.
        check(&[5, 6, 6], &[5, 6, 6, 6, 6, 7], &[6, 6, 7]);
        check(&[6], &[6, 6], &[6]);
        // The lines are out of order, but the last one is still found.
        check(&[5, 8, 6], &[5, 8, 6, 7, 9], &[7, 9]);
        // The last line was removed by log rotation.
        check(&[5, 6], &[7, 8], &[7, 8]);
        check(&[5, 6, 6], &[6, 7], &[7]);
        // There are no new lines.
        check(&[5, 6], &[5, 6], &[]);
    }

    #[test]
    fn a_position_says_its_second_and_survives_the_way() {
        let mut position = Position {
            restarts: 3,
            ..Position::default()
        };
        position.take(1_700_000_000_999_999_999);
        assert_eq!(position.since(), "2023-11-14T22:13:20Z");
        assert_eq!(Position::decode(&position.encode(7)), Some((position, 7)));
        assert_eq!(Position::decode(&[]), None);
        assert_eq!(Position::decode(&[2; 29]), None);
    }
}
