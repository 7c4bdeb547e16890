//! Brings the traces of the log back after a restart, within the limit for all traces.
//!
//! The log may hold more than that: the limit may have been higher, and the marks of decided traces follow their spans.
//! So the records from the first one without room on stay unread until the component runs and can pass traces on.

use std::collections::VecDeque;
use std::time::Instant;

use super::records;
use alloy_delivery::{Piece, StoredRecord};
use alloy_ottl::Report;
use alloy_system::{Reason, discard};
use alloy_traces::{LaterMarks, Record, TailSampler};

const UNREAD: Reason = Reason::lost(
    "not_read_again",
    "spans in the WAL were not read again after a restart",
    "Check the disk of --storage.path, and let the component finish its start before you remove it.",
);

/// The records with spans that are not read yet.
#[derive(Default)]
pub(super) struct Replay {
    /// The records in their order, each with the number of its spans.
    unread: VecDeque<(Record, u32)>,
    marks: LaterMarks,
}

impl Replay {
    /// Handles a record while the log is opened.
    pub(super) fn found(&mut self, sampler: &mut TailSampler, now: Instant, found: StoredRecord) {
        let StoredRecord { piece, end, hold } = found;
        if records::has_marks(&piece) {
            sampler.replay_marks(&piece.body);
            if let Some(first_end) = self.next_end() {
                self.marks.add(&piece.body, first_end);
            }
        } else if !self.unread.is_empty() || !sampler.fits(piece.body.len()) {
            self.unread.push_back((Record { end, hold }, piece.items));
        } else if let Some((spans, since)) = records::spans(&piece, now) {
            sampler.replay(now, since, &spans, &Record { end, hold });
        }
    }

    /// Returns the end of the first record that is not read yet.
    pub(super) fn next_end(&self) -> Option<u64> {
        self.unread.front().map(|(record, _)| record.end)
    }

    /// Handles the record with this end when it is read again. Returns false if sampled traces take up the room for it.
    pub(super) fn read(
        &mut self,
        sampler: &mut TailSampler,
        now: Instant,
        (end, piece): &(u64, Option<Piece>),
        report: &mut Report<'_>,
    ) -> bool {
        if let Some((record, _)) = self.unread.front().filter(|(record, _)| record.end == *end)
            && let Some(piece) = piece
        {
            if !sampler.make_room(now, piece.body.len(), report) {
                return false;
            }
            if let Some((spans, since)) = records::spans(piece, now) {
                sampler.replay_later(now, since, &spans, record, &self.marks);
                self.unread.pop_front();
            }
        }
        self.give_up(*end, "the WAL cannot be read");
        true
    }

    /// Discards the unread records up to this end.
    pub(super) fn give_up(&mut self, end: u64, why: &str) {
        let lost = self.unread.partition_point(|(record, _)| record.end <= end);
        let spans: u64 = self
            .unread
            .drain(..lost)
            .map(|(_, spans)| u64::from(spans))
            .sum();
        if spans > 0 {
            discard(&UNREAD, spans, why);
        }
        if self.unread.is_empty() {
            *self = Replay::default();
        }
    }
}
