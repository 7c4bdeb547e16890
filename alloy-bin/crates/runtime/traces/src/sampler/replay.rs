//! The traces that an agent had under decision before its restart, as its log has them.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use super::TailSampler;
use crate::TraceId;
use crate::kept::{Record, read_marks};
use crate::moving::State;
use alloy_formats::telemetry::OtlpBatch;
use alloy_otlp_core::group_otlp;

/// The marks that follow records of the log which had no room at the start.
#[derive(Debug, Default)]
pub struct LaterMarks {
    /// The end of each trace's last record whose spans are done.
    ends: HashMap<TraceId, u64>,
}

impl LaterMarks {
    /// Adds the marks of a record. `first_end` is the end of the first record that had no room.
    pub fn add(&mut self, marks: &[u8], first_end: u64) {
        for (_, id, end) in read_marks(marks).filter(|(.., end)| *end >= first_end) {
            let known = self.ends.entry(id).or_default();
            *known = end.max(*known);
        }
    }
}

impl TailSampler {
    /// Adds the spans of a record. It is called for all records in their order, with [`TailSampler::replay_marks`], and
    /// before anything else is added. `since` is the time when the spans arrived.
    pub fn replay(&mut self, now: Instant, since: Instant, spans: &OtlpBatch, record: &Record) {
        self.log_end = self.log_end.max(record.end);
        for (id, part) in group_otlp(spans, |_, id| TraceId::of(id)) {
            self.keep_part(now, since, id, part, record);
        }
    }

    /// Adds the spans of a record that had no room before [`TailSampler::replayed`], except for those that are done.
    ///
    /// IMPORTANT: these records come in their order, and before any new spans. The mark of a decision covers all records up
    /// to the last one that was added.
    pub fn replay_later(
        &mut self,
        now: Instant,
        since: Instant,
        spans: &OtlpBatch,
        record: &Record,
        marks: &LaterMarks,
    ) {
        self.log_end = self.log_end.max(record.end);
        for (id, part) in group_otlp(spans, |_, id| TraceId::of(id)) {
            if marks.ends.get(&id).is_some_and(|end| record.end <= *end) {
                continue;
            }
            self.not_sampled.remove(id);
            self.add_part(now, since, id, part, record);
            if let Some(trace) = self.undecided.get_mut(&id) {
                trace.may_have_duplicates = true;
            }
        }
    }

    /// Removes the spans that the marks of a record are about, and remembers the decisions.
    pub fn replay_marks(&mut self, marks: &[u8]) {
        for (state, id, end) in read_marks(marks) {
            match state {
                State::Undecided => {}
                State::Sampled => self.sampled.add(id),
                State::NotSampled => self.not_sampled.add(id),
            }
            self.remove_parts(id, |part| part.record.end <= end);
        }
    }

    /// Ends the replay, and returns the number of traces under decision. They are decided after `wait` at the earliest:
    /// until then, other members may send spans and decisions that they have of them.
    pub fn replayed(&mut self, now: Instant, wait: Duration) -> usize {
        let ids: Vec<TraceId> = self.undecided.keys().copied().collect();
        for id in ids {
            if self.sampled.finds(id) {
                self.follow_sampled(id);
            } else if let Some(trace) = self.undecided.get_mut(&id) {
                trace.may_have_duplicates = true;
                // If the trace was not sampled, that was decided without these spans.
                self.not_sampled.remove(id);
            }
        }
        if !self.undecided.is_empty() {
            self.postpone(now + wait);
        }
        self.undecided.len()
    }
}
