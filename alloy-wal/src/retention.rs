//! Retention: the limits by bytes and age, and the release of segments that no consumer needs.
//!
//! Dropping and releasing change only positions in memory, under the log's lock. The files are
//! freed later, by a call that may wait for the disk. The newest segment is kept, because its
//! header holds the end of the log, unless there is no space for another one.

use std::sync::Arc;

use crate::error::Limit;
use crate::log::State;
use crate::segment::{HEADER_BLOCK, Segment};
use crate::{Error, Log, Options, Policy, Position, Result};

/// The predicted layout of the staged batches on disk. It allows a limit to refuse a batch before
/// anything is written.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Plan {
    /// The end of the frames in the last segment.
    offset: u64,
    /// The number of segments to be created.
    segments: u64,
}

impl Plan {
    /// Creates a plan that begins at the end of the active segment, or at the end of a full one if
    /// there is none.
    pub(crate) fn new(offset: Option<u64>, options: &Options) -> Plan {
        Plan {
            offset: offset.unwrap_or(options.segment_bytes),
            segments: 0,
        }
    }

    /// Returns true if the staged batches need a new segment.
    pub(crate) fn opens_segment(self) -> bool {
        self.segments > 0
    }

    /// Returns the plan with one more batch, including its mark.
    pub(crate) fn add(self, batch_bytes: u64, options: &Options) -> Plan {
        if self.offset + batch_bytes <= options.segment_bytes {
            return Plan {
                offset: self.offset + batch_bytes,
                ..self
            };
        }
        Plan {
            offset: HEADER_BLOCK + batch_bytes,
            segments: self.segments + 1,
        }
    }
}

impl Log {
    /// Returns the number of bytes that appends can take before the log reaches [`Options::max_bytes`]. The framing of
    /// records counts too, and a batch that does not fit into the rest of a segment leaves that rest unused.
    pub fn room_bytes(&self) -> u64 {
        let (state, options) = (self.lock(), &self.options);
        let budget =
            options.segments_budget(state.max_bytes, state.cursor_bytes + state.notes_bytes);
        let used = state.segment_bytes() + state.plan.segments * options.segment_bytes;
        let free_segments = budget.saturating_sub(used) / options.segment_bytes;
        free_segments * options.segment_room()
            + options.segment_bytes.saturating_sub(state.plan.offset)
    }
}

impl State {
    /// Checks the limits for a batch that adds `cost` bytes to the staging area. Drops old segments
    /// if the policy allows it.
    pub(crate) fn make_room(&mut self, cost: u64, options: &Options) -> Result<()> {
        let staged = self.staging.bytes() as u64;
        if staged > 0 && staged + cost > options.max_staged_bytes as u64 {
            return Err(Error::Full {
                limit: Limit::Staging,
                bytes: options.max_staged_bytes as u64,
            });
        }
        let plan = self.plan.add(cost, options);
        if plan.segments == self.plan.segments {
            // The batch goes into space that is already reserved.
            self.plan = plan;
            return Ok(());
        }
        let budget = options.segments_budget(self.max_bytes, self.cursor_bytes + self.notes_bytes);
        let needed = plan.segments * options.segment_bytes;
        while self.segment_bytes() + needed > budget {
            // The newest segment stays. Records that are not durable stay too, because they may
            // have to be written again.
            let droppable = self.segments.len() > 1
                && self
                    .segments
                    .front()
                    .is_some_and(|oldest| oldest.extent().end <= self.watermarks.durable);
            if options.policy == Policy::Refuse || !droppable {
                // A single segment that was written under a larger limit may leave no room for another one.
                self.lacks_space |= self.segments.len() == 1;
                return Err(Error::Full {
                    limit: Limit::Disk,
                    bytes: self.max_bytes,
                });
            }
            self.drop_oldest();
        }
        self.plan = plan;
        Ok(())
    }

    /// Calculates the plan again for all staged batches.
    pub(crate) fn plan_anew(&mut self, options: &Options) {
        let start = Plan::new(
            self.active.as_ref().map(|active| active.extent().bytes),
            options,
        );
        self.plan = self
            .staging
            .batch_sizes()
            .fold(start, |plan, size| plan.add(size, options));
    }

    /// Returns the bytes on disk of the segments that hold records.
    pub(crate) fn segment_bytes(&self) -> u64 {
        self.segments
            .iter()
            .map(|segment| segment.file_bytes())
            .sum()
    }

    /// Drops the oldest segment because of a limit, and counts the lost records for each consumer.
    fn drop_oldest(&mut self) {
        let Some(end) = self.free_oldest() else {
            return;
        };
        self.stats.dropped_records += self.consumers.drop_below(end);
        self.dropped_below = end;
    }

    /// Removes the oldest segment from the log; its file is freed later. Returns the new beginning
    /// of the log.
    fn free_oldest(&mut self) -> Option<Position> {
        let oldest = self.segments.pop_front()?;
        let begins = self
            .segments
            .front()
            .map_or(self.watermarks.written, |segment| segment.base());
        self.watermarks.released = begins;
        self.freed.push(oldest);
        Some(begins)
    }

    /// Frees the segments that every consumer has passed. Without a consumer, nothing is freed.
    pub(crate) fn free_passed(&mut self) {
        let Some(lowest) = self.consumers.lowest() else {
            return;
        };
        let lowest = lowest.min(self.watermarks.durable);
        while self.segments.len() > 1
            && self
                .segments
                .get(1)
                .is_some_and(|next| next.base() <= lowest)
        {
            self.free_oldest();
        }
    }

    /// Frees even the only segment, if every consumer has passed it and there is no space for
    /// another one. `CURSORS` then holds the end of the log. Needs the write baton.
    pub(crate) fn free_last(&mut self, options: &Options) {
        let end = self.watermarks.written;
        let is_wanted = !self.lacks_space
            || self.segments.len() != 1
            || self.consumers.lowest().is_none_or(|lowest| lowest < end)
            || self.hint.durable.min(self.watermarks.durable) < end;
        if !is_wanted {
            self.active = None;
            self.free_oldest();
            self.plan_anew(options);
        }
    }

    /// Drops segments whose newest record is too old. The newest record of a segment is not younger
    /// than the first one of the next segment.
    pub(crate) fn drop_aged(&mut self, now_ms: u64, max_age_ms: u64) {
        let oldest_kept = now_ms.saturating_sub(max_age_ms);
        let aged = |next: &Arc<Segment>| next.header.created_ms < oldest_kept;
        while self.segments.len() > 1
            && self.segments.get(1).is_some_and(aged)
            && self
                .segments
                .front()
                .is_some_and(|oldest| oldest.extent().end <= self.watermarks.durable)
        {
            self.drop_oldest();
        }
    }

    /// Returns true if the active segment began so long ago that some of its records would outlive
    /// the age limit by much: by a quarter.
    pub(crate) fn active_is_old(&self, now_ms: u64, max_age_ms: u64) -> bool {
        self.active.as_ref().is_some_and(|active| {
            active.header.created_ms.saturating_add(max_age_ms / 4) < now_ms
                && active.extent().end > active.base()
        })
    }
}
