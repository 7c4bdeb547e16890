//! The position up to which a container's log was read. No I/O.
//!
//! The engine finds a place in a log by time only, and several pieces can have the same timestamp.
//! So a position names the last piece that was read: its timestamp, and the number of pieces with
//! this timestamp up to it. Reading continues some time before it, and skips what was already read.

use serde::{Deserialize, Serialize};

use super::containers::Streams;

/// The time before the last piece at which reading starts. The pieces of stdout and stderr are
/// stamped separately, so they may be slightly out of order.
const MARGIN_NS: i64 = 1_000_000_000;

/// The position after the last piece that was read. The default is the beginning of the log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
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
    /// Returns the position just before a second. Grafana Alloy saves whole seconds, and reads the last one again.
    pub(super) fn before_second(time_s: i64) -> Self {
        let before_ns = time_s.saturating_mul(1_000_000_000).saturating_sub(1);
        Position {
            last_ns: before_ns,
            max_ns: before_ns,
            from_ns: before_ns,
            ..Position::default()
        }
    }

    /// Returns the start time for the engine, in seconds since the Unix epoch. All engines accept
    /// whole seconds.
    pub(super) fn since(&self) -> i64 {
        (self.from_ns.min(self.last_ns) - MARGIN_NS)
            .div_euclid(1_000_000_000)
            .max(0)
    }
}

/// The state of a container in the component's file.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Saved {
    #[serde(flatten)]
    pub(super) position: Position,
    /// The labels of the lines, while the container is a target. If it ends while the agent is away, discovery does not
    /// name it again, and the rest of its log is read with these.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) labels: Option<Streams>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_is_read_with_and_without_labels() {
        let old = r#"{"last_ns":1700000000000000001,"nth":1,"max_ns":2,"from_ns":3}"#;
        let mut saved: Saved = serde_json::from_str(old).unwrap();
        assert_eq!(
            (saved.position.last_ns, &saved.labels),
            (1_700_000_000_000_000_001, &None)
        );
        saved.labels = Some(super::super::containers::tests::streams("a", "b"));
        let new = serde_json::to_string(&saved).unwrap();
        assert_eq!(serde_json::from_str::<Saved>(&new).unwrap(), saved);
        assert_eq!(
            serde_json::from_str::<Position>(&new).unwrap(),
            saved.position
        );
    }

    #[test]
    fn reading_starts_before_the_last_piece_and_before_an_unfinished_line() {
        let check = |last_ns: i64, from_ns: i64, expected: i64| {
            let position = Position {
                last_ns,
                nth: 1,
                max_ns: last_ns,
                from_ns,
                end: None,
            };
            assert_eq!(position.since(), expected);
        };
        check(100_900_000_000, 100_900_000_000, 99);
        check(100_000_000_000, 50_000_000_000, 49);
        check(5, 5, 0);
    }
}
