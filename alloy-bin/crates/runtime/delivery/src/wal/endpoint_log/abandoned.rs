//! Records that were refused while their write hung. That write cannot be undone, so the reader skips them.
//!
//! The sender of such samples gives them to another member. That one adds deltas to a total with its own label, so the
//! store would count both.

use std::ops::Range;
use std::sync::{Arc, Mutex};

use alloy_ownership::lock;
use alloy_wal::Position;

use super::EndpointLog;
use crate::wal::flusher::Round;

/// The positions of abandoned records that are not acknowledged yet. There is one entry for each task that waited for
/// the write, because the log takes no further such data until it has returned.
pub(super) type Abandoned = Mutex<Vec<(Range<Position>, Arc<Round>)>>;

impl EndpointLog {
    /// Abandons staged records. Returns false if they are written, because the reader may have them then.
    pub(super) fn abandon(&self, positions: &Range<Position>, round: &Arc<Round>) -> bool {
        // IMPORTANT: the lock comes first. The reader takes it after it has read a record.
        let mut abandoned = lock(&self.abandoned);
        let is_unwritten = self.written_end() < positions.end;
        if is_unwritten {
            abandoned.push((positions.clone(), round.clone()));
        }
        is_unwritten
    }

    /// Returns true if the record at this position must not be sent.
    pub(crate) fn is_abandoned(&self, position: Position) -> bool {
        self.has_abandoned(|positions| positions.contains(&position))
    }

    /// Returns true while the write of an abandoned record has not returned.
    pub(super) fn is_hanging(&self) -> bool {
        self.has_abandoned(|positions| self.written_end() < positions.end)
    }

    fn has_abandoned(&self, matches: impl Fn(&Range<Position>) -> bool) -> bool {
        let mut abandoned = lock(&self.abandoned);
        // After a withdrawal, the positions belong to other records.
        abandoned.retain(|(positions, round)| {
            round.refusal(positions.end).is_none()
                && self.next_to_send(positions.start) < positions.end
        });
        abandoned.iter().any(|(positions, _)| matches(positions))
    }
}
