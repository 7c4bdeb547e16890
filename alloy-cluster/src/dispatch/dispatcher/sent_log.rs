//! [`SentLog`]: one log that this member has to deliver, with its gate, its index and its copy.
//!
//! [`SentLog::advance`] takes a log out of the two upper states, and the caller's answers end the two lower ones:
//! ```text
//!                     may send, and nothing is urgent: `Resume`
//!   new ----> Paused -------------------------------------------> Running
//!             |  ^ ^                                                 |
//!   another   |  | |                                                 |  may not send, or
//!   member has|  | +------------------------------+                  |  something is urgent:
//!   records:  |  |                                |                  |  `Pause`
//!   `Release` |  | `handle_released`              | `handle_paused`  |
//!             v  |                                |                  |
//!           Releasing                          Pausing <-------------+
//! ```
//! A release is urgent, and so is giving the log away. Both need a paused log, because no request may have its records.
//! The dispatcher also pauses a log whose admissions are outdated (`review_admissions`), and the log then resumes.
//!
//! The copy has its own states, in `copier.rs` and `stream.rs`. They act on the log only in these ways:
//!
//! | the copy | the log |
//! | --- | --- |
//! | is kept as a backup | goes on |
//! | is given away, for `Need::Relief` or `Need::Adopter` | stays paused |
//! | is of an earlier process, and has no outcome (`Stage::Earlier`) | stays paused |
//! | is adopted (`Stage::Adopted`) | releases its records, and then goes on |

use std::time::{Duration, Instant};

use alloy_wal::Position;

use super::context::Context;
use super::copier::{Copier, Need};
use super::gate::{Entry, Gate};
use super::index::Index;
use super::stamps::Corrections;
use super::types::{Action, Copied, HandedOver, LogName, OpenLog, RecordHead, Scope};
use crate::dispatch::backlogs::Backlog;
use crate::dispatch::backlogs::marks::Marks;
use crate::dispatch::backlogs::sender_state::LogSpan;
use crate::sharding::Key;

/// The time for which a log keeps its copy after it has caught up, so that a flapping destination does not cause a new
/// one each time.
const COPY_LINGER: Duration = Duration::from_secs(5);

/// A log that is delivered from this member.
pub(super) struct SentLog {
    name: LogName,
    pub(super) log: OpenLog,
    pub(super) gate: Gate,
    pub(super) copier: Copier,
    index: Index,
    /// The position up to which the index has to read for the next report.
    index_until: Position,
    is_indexing: bool,
    corrections: Corrections,
    /// True if the index has stamps from before the last correction.
    is_index_outdated: bool,
    /// The last report of the log.
    backlog: Option<Backlog>,
    /// The log is behind until everything before this position is delivered.
    behind_until: Position,
    was_behind_at: Option<Instant>,
    /// A time after which all undelivered records were appended, if this process knows one.
    appended_after: Option<Instant>,
    /// The next such time, and the end of the log at that time.
    earlier_end: Option<(Instant, Position)>,
    sending: Sending,
    /// The position before which the former owner has delivered the records, as far as that was acted on.
    delivered_end: Position,
    /// The number of acknowledged records of an adopted log, and the time at which it has last changed.
    progress: Option<(u64, Instant)>,
    /// False if the log is adopted, and has made no progress for so long that other logs no longer wait for it.
    pub(super) is_awaited: bool,
}

/// The facts about this member that concern all its logs.
#[derive(Clone, Copy)]
pub(super) struct Situation {
    /// False if no log may be sent.
    pub(super) may_send: bool,
    /// False as long as this member may lack news of the others.
    pub(super) is_informed: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sending {
    Paused,
    /// The log is paused, and the caller acknowledges records that are not sent from here.
    Releasing,
    Running,
    Pausing,
}

impl SentLog {
    pub(super) fn new(name: LogName, log: OpenLog, copier: Copier) -> Self {
        let is_left_over = !log.is_empty() && !copier.made().is_empty();
        SentLog {
            name,
            behind_until: match name {
                LogName::Adopted(_) => Position::MAX,
                LogName::Own if is_left_over => log.end(),
                LogName::Own => 0,
            },
            log,
            gate: Gate::default(),
            copier,
            index: Index::default(),
            index_until: 0,
            is_indexing: false,
            corrections: Corrections::default(),
            is_index_outdated: false,
            backlog: None,
            was_behind_at: None,
            appended_after: None,
            earlier_end: None,
            sending: Sending::Paused,
            delivered_end: 0,
            progress: None,
            is_awaited: true,
        }
    }

    /// Returns true if other members have to know the log's records. A log that keeps up is not reported, so a healthy
    /// cluster exchanges nothing, and a crash in it delays nothing.
    pub(super) fn is_behind(&self) -> bool {
        self.log.next_undelivered(0) < self.behind_until.min(self.log.end())
    }

    /// Counts the log as behind until the records that it has now are delivered.
    pub(super) fn fall_behind(&mut self) {
        self.behind_until = self.behind_until.max(self.log.end());
    }

    pub(super) fn is_paused(&self) -> bool {
        self.sending == Sending::Paused
    }

    /// Returns true if the caller may still be working on the log.
    pub(super) fn is_in_use(&self) -> bool {
        !self.is_paused() || self.is_indexing || self.copier.stream().is_some()
    }

    /// Returns the stamp of the oldest record that does not wait for another log.
    pub(super) fn oldest_sent_ms(&self) -> Option<u64> {
        match self.gate.is_holding() {
            true => self.gate.sent().map(|entry| entry.head.stamp_ms).min(),
            false => self.log.cursor().oldest_stamp_ms,
        }
    }

    /// Raises the marks of the keys whose records were delivered. Returns the newest stamp of these records.
    pub(super) fn note_delivered(&mut self, marks: &mut Marks) -> Option<u64> {
        let mut newest_ms = None;
        self.gate.take_delivered(&self.log, |Entry { head, slot }| {
            newest_ms = newest_ms.max(Some(head.stamp_ms));
            if head.has_mark() {
                let run = marks.raise(
                    head.flow.key,
                    head.stamp_ms,
                    slot.map_or(0, |slot| slot.time),
                );
                if let (Some(slot), LogName::Own) = (slot, self.name) {
                    run.extend(*slot);
                }
            }
        });
        newest_ms
    }

    /// Makes the caller stop sending, and forget what it has read.
    pub(super) fn pause(&mut self, context: &mut Context, is_urgent: bool) {
        if self.sending == Sending::Running {
            self.sending = Sending::Pausing;
            let log = self.name;
            context.actions.push_back(Action::Pause { log, is_urgent });
        }
    }

    pub(super) fn backlog(&self) -> Option<&Backlog> {
        self.backlog.as_ref()
    }

    pub(super) fn rank_ms(&self, head: &RecordHead) -> u64 {
        self.index.rank_ms(head)
    }

    /// Returns true if records of other logs with this key and stamp have to wait for this one.
    pub(super) fn holds_up(&self, key: Key, stamp_ms: u64) -> bool {
        let backlog = self.backlog().filter(|_| self.is_awaited);
        backlog.is_some_and(|backlog| backlog.precedes(key, stamp_ms))
    }

    /// Ends the wait for an adopted log that stands still, by the rule for the backlog of another member.
    pub(super) fn follow_progress(&mut self, context: &mut Context) {
        if self.name == LogName::Own {
            return;
        }
        let (now, cursor) = (context.now, self.log.cursor());
        let acknowledged = cursor.acknowledged + cursor.ahead;
        if self
            .progress
            .take_if(|(before, _)| *before != acknowledged)
            .is_some()
        {
            context.backlogs.note_adopted_progress(now);
        }
        let (_, since) = *self.progress.get_or_insert((acknowledged, now));
        let end = context.backlogs.standstill_end(since);
        self.is_awaited = end.is_none_or(|end| now < end);
    }

    /// Returns true if the caller has read three quarters of a window past the oldest undelivered record.
    pub(super) fn is_nearly_stopped(&self, window: u64) -> bool {
        let read = self.gate.last_read().map_or(0, |head| head.position);
        read.saturating_sub(self.log.next_undelivered(0)) >= window / 4 * 3
    }

    pub(super) fn newest_ms(&self) -> u64 {
        self.index.newest_ms()
    }

    /// Moves the stamps of the records that the log has from this position on.
    pub(super) fn correct_stamps(&mut self, from: Position, step_ms: u64) {
        self.corrections.add(from..self.log.end(), step_ms);
        self.is_index_outdated = true;
    }

    pub(super) fn corrected(&self, head: &RecordHead) -> RecordHead {
        let stamp_ms = self.corrections.apply(head.position, head.stamp_ms);
        RecordHead { stamp_ms, ..*head }
    }

    pub(super) fn handle_read(
        &mut self,
        context: &mut Context,
        from: Position,
        mut records: Vec<Copied>,
    ) {
        for (position, record) in (from..).zip(&mut records) {
            if let Copied::Record { stamp_ms, .. } = record {
                *stamp_ms = self.corrections.apply(position, *stamp_ms);
            }
        }
        self.copier.handle_read(context, &self.log, from, records);
    }

    /// Notes that the next report has to include all records that the log has now.
    pub(super) fn begin_report(&mut self, is_ordered: bool) {
        if self.is_index_outdated && !self.is_indexing {
            self.index = Index::default();
            self.is_index_outdated = false;
        }
        if is_ordered && self.is_behind() {
            self.index_until = self.log.end();
        } else if !self.is_indexing {
            self.index = Index::default();
            self.index_until = 0;
        }
    }

    /// Asks for the records that the next report needs. Returns true if the index has them all.
    pub(super) fn fill_index(&mut self, context: &mut Context) -> bool {
        let from = self.index.next(&self.log);
        if !self.is_indexing && from < self.index_until {
            self.is_indexing = true;
            let log = self.name;
            context.actions.push_back(Action::Index { log, from });
        }
        !self.is_indexing
    }

    pub(super) fn handle_indexed(&mut self, heads: &[RecordHead], next: Position) {
        self.is_indexing = false;
        for head in heads {
            let is_reported = head.is_shared || self.name != LogName::Own;
            if is_reported && !self.log.is_delivered(head.position) {
                self.index.add(&self.corrected(head));
            }
        }
        self.index.advance(next);
    }

    pub(super) fn finish_report(&mut self, marks: &Marks) {
        let backlog = match self.is_behind() {
            true => self.index.backlog(&self.log, &self.gate, marks),
            false => Backlog::default(),
        };
        self.backlog = Some(backlog);
    }

    /// Returns the undelivered part of the log, if the other members have to know it.
    pub(super) fn span(&self, now: Instant) -> Option<LogSpan> {
        let stream = self.copier.stream().filter(|stream| stream.has_begun());
        if !self.is_behind() && stream.is_none() {
            return None;
        }
        let cursor = self.log.cursor();
        let newest_ms = self.index.newest_ms();
        let useful = self.backlog.iter().flat_map(Backlog::keys);
        let oldest_ms = useful
            .map(|(_, stamp_ms)| stamp_ms)
            .min()
            .unwrap_or(newest_ms);
        let copied_ms = stream.map_or(0, |stream| stream.copied_ms());
        // The next owners read these records again, so none is lost with this member.
        let is_replayed = stream.is_none()
            && self
                .copier
                .stream()
                .is_some_and(|stream| stream.has_left_out);
        // A clock that jumps ahead moves the stamps apart, but the records cover no more time than before.
        let age_ms = self.appended_after.map_or(u64::MAX, |after| {
            now.saturating_duration_since(after).as_millis() as u64
        });
        let span_from = |from_ms| newest_ms.saturating_sub(from_ms).min(age_ms);
        Some(LogSpan {
            copy: stream.map(|stream| (stream.id(), stream.holder().name.clone())),
            records: if is_replayed { 0 } else { cursor.lag_records },
            end: self.log.end(),
            span_ms: span_from(oldest_ms),
            uncopied_ms: span_from(oldest_ms.max(copied_ms)),
        })
    }

    /// Returns the position before which each record is delivered, or is on another member, too.
    pub(super) fn safe_end(&self) -> Position {
        let copied_end = self.copier.stream().map_or(0, |stream| stream.copied_end());
        self.log.next_undelivered(copied_end)
    }

    /// Returns the need for a copy, apart from leaving.
    pub(super) fn need(&mut self, context: &Context, is_unable: bool) -> Need {
        let now = context.now;
        if self.is_behind() {
            self.was_behind_at = Some(now);
        }
        // An adopted log gets no further records, so it cannot fall behind again.
        let lingers = self.name == LogName::Own
            && self.copier.stream().is_some()
            && self.was_behind_at.is_some_and(|at| now < at + COPY_LINGER);
        let is_another_able = context.backlogs.present().any(|(_, other)| other.is_able);
        // Giving the log away helps only if it has late records, and if another member can deliver them.
        if is_unable && is_another_able && self.is_behind() {
            Need::Relief
        } else if context.options.copies && (self.is_behind() || lingers) {
            Need::Backup
        } else {
            Need::None
        }
    }

    pub(super) fn handle_paused(&mut self, marks: &mut Marks) {
        self.note_delivered(marks);
        self.sending = Sending::Paused;
        self.gate = Gate::default();
    }

    /// Pauses or resumes the log, and advances its copy.
    pub(super) fn advance(&mut self, context: &mut Context, need: Need, situation: Situation) {
        self.follow_age(context.now);
        self.copier
            .follow_outcomes(context, &self.log, situation.is_informed);
        let delivered_by_owner = self.delivered_by_owner(context);
        // Another member has records of this log: it has adopted a copy, or has delivered the original.
        let has_release = self.copier.has_release() || delivered_by_owner.is_some();
        // In both cases another member takes over records, so a slow request would only repeat them or keep it waiting.
        let is_urgent = has_release || self.copier.is_giving(need);
        let awaits_outcome = self.copier.awaits_outcome(context);
        // An adopted log is removed when it is delivered, and has to be paused for that. The own log gets more records.
        let is_finished = self.name != LogName::Own && self.log.is_empty();
        // The other logs compare their records with this one's report, so it needs a first report. Until the outcome of an
        // earlier process's copy is known, its holder may send the same records.
        let may_send =
            situation.may_send && self.backlog.is_some() && !awaits_outcome && !is_finished;
        let log = self.name;
        match self.sending {
            Sending::Running if is_urgent || !may_send => {
                // A request that has hung since an interruption would hold up the log long after it.
                self.pause(context, is_urgent || !situation.is_informed)
            }
            // A release only acknowledges records, so it need not wait until the log may be sent.
            Sending::Paused if has_release => {
                if let Some(records) = delivered_by_owner.or_else(|| self.copier.take_release()) {
                    self.sending = Sending::Releasing;
                    self.delivered_end =
                        delivered_by_owner.map_or(self.delivered_end, |records| records.end);
                    context.actions.push_back(Action::Release { log, records });
                }
            }
            // A log that is being given away stays paused, or both members would send its records.
            Sending::Paused if may_send && !is_urgent => {
                self.sending = Sending::Running;
                context.actions.push_back(Action::Resume(log));
            }
            _ => {}
        }
        // A new copy would have the records that another member has, too.
        let is_settled = !has_release && self.sending != Sending::Releasing && !awaits_outcome;
        // A stream that exists has to repeat its batches and to time out. A new one needs the reports to choose its holder.
        if self.copier.stream().is_some() || is_settled && context.backlogs.is_ready() {
            let is_paused = self.is_paused();
            self.copier
                .advance(context, (log, &self.log), need, is_paused);
        }
    }

    /// Moves `appended_after` on when the records from before the next time are delivered.
    fn follow_age(&mut self, now: Instant) {
        let (at, end) = *self.earlier_end.get_or_insert((now, self.log.end()));
        if self.log.next_undelivered(0) >= end {
            self.appended_after = Some(at);
            self.earlier_end = Some((now, self.log.end()));
        }
    }

    /// Returns the records of an adopted log that its former owner has delivered, if that is news.
    fn delivered_by_owner(&self, context: &Context) -> Option<HandedOver> {
        let LogName::Adopted(copy) = self.name else {
            return None;
        };
        let end = context
            .backlogs
            .delivered_by_owner(copy.id)
            .saturating_sub(copy.first?);
        // A release that the window has cut short is not repeated, and records that are delivered here need none.
        let is_news = end > self.delivered_end && end > self.log.next_undelivered(0);
        is_news.then_some(HandedOver {
            end,
            scope: Scope::All,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use alloy_wal::{Log, Options, Start, Wal as _};

    use super::*;
    use crate::dispatch::dispatcher::types::Flow;

    /// Returns the span of two records whose stamps are 33 s apart, 3 s after the log was opened with the first ones.
    fn span_ms(records_at_start: u64) -> u64 {
        let (folder, now) = (tempfile::tempdir().unwrap(), Instant::now());
        let wal = Arc::new(Log::open(folder.path(), Options::default()).unwrap());
        let consumer = wal.consumer("sender", Start::Oldest).unwrap();
        let mut log = SentLog::new(LogName::Own, OpenLog { wal, consumer }, Copier::default());
        for (position, stamp_ms) in [(0, 1000), (1, 34_000)] {
            if position == records_at_start {
                log.follow_age(now);
            }
            log.log.wal.append(&[b"record"], stamp_ms).unwrap();
            log.log.wal.write().unwrap();
            let head = RecordHead {
                position,
                stamp_ms,
                flow: Flow { key: 7, part: 0 },
                is_shared: true,
                is_read_again: false,
            };
            log.handle_indexed(&[head], position + 1);
        }
        let now = now + Duration::from_secs(3);
        log.follow_age(now);
        log.fall_behind();
        log.finish_report(&Marks::default());
        log.span(now).unwrap().span_ms
    }

    #[test]
    fn a_jump_of_the_clock_does_not_count_but_the_time_before_a_start_does() {
        assert_eq!(span_ms(0), 3000);
        assert_eq!(span_ms(1), 33_000);
    }
}
