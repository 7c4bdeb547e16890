//! [`Stream`]: sends the undelivered records of one log to the holder of its copy, one batch at a time.

use std::ops::Range;
use std::time::{Duration, Instant};

use alloy_wal::Position;

use super::context::Context;
use super::types::{Action, Copied, LogName, OpenLog, Scope};
use super::wire::{Intent, Message, POSITIONS_MAX, RecordBatch};
use crate::dispatch::backlogs::sender_state::CopyId;
use crate::membership::Node;
use crate::timeouts::TRANSFER_TIMEOUT;

/// The time after which a holder that confirms nothing is given up. It has to write each batch to its disk.
const HOLDER_PATIENCE: Duration = Duration::from_secs(10);
/// The interval of batches while the copy is complete. A member that dies loses the records of this time.
const BATCH_INTERVAL: Duration = Duration::from_millis(200);
/// The number of positions by which delivery may overtake the copy. A copy that is further behind begins anew.
const OVERTAKEN_MAX: u64 = 1024;
/// The most ranges of delivered records in a batch. They take 64 KiB.
pub(super) const RANGES_MAX: usize = 4096;

/// The owner's side of one copy.
pub(super) struct Stream {
    id: CopyId,
    holder: Node,
    scope: Scope,
    /// The position of the copy's first record, once there is one.
    first: Option<Position>,
    /// The position up to which the holder has the log, and the latest stamp before it.
    copied_end: Position,
    copied_ms: u64,
    pub(super) has_left_out: bool,
    /// The number of records that were delivered when the last batch was made.
    delivered: u64,
    /// The end of the log when the stream began to give it away.
    given_end: Option<Position>,
    sequence: u64,
    step: Step,
}

enum Step {
    Idle { until: Instant },
    Reading { from: Position },
    Sent(Sent),
    Adopting { until: Instant },
}

/// A batch without an answer.
struct Sent {
    batch: RecordBatch,
    /// The size of its message.
    bytes: usize,
    newest_ms: u64,
    resend_at: Instant,
    give_up_at: Instant,
}

/// The purpose of a stream at the moment.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The copy is not needed any more.
    None,
    /// The holder keeps the copy.
    Keep,
    /// The holder takes over the log, which is paused.
    Give,
}

/// The reason why a stream cannot go on.
pub(super) struct Broken(pub(super) &'static str);

impl Stream {
    pub(super) fn new(context: &mut Context, holder: Node, scope: Scope) -> Self {
        Stream {
            id: context.random(),
            holder,
            scope,
            first: None,
            copied_end: 0,
            copied_ms: 0,
            has_left_out: false,
            delivered: 0,
            given_end: None,
            sequence: 0,
            step: Step::Idle { until: context.now },
        }
    }

    pub(super) fn id(&self) -> CopyId {
        self.id
    }

    pub(super) fn holder(&self) -> &Node {
        &self.holder
    }

    /// Returns true if the holder may have records.
    pub(super) fn has_begun(&self) -> bool {
        self.first.is_some()
    }

    /// Returns true if the holder was asked to adopt the copy.
    pub(super) fn is_given(&self) -> bool {
        match &self.step {
            Step::Sent(sent) => sent.batch.intent == Intent::Adopt,
            Step::Adopting { .. } => true,
            Step::Reading { .. } => self.given_end.is_some(),
            Step::Idle { .. } => false,
        }
    }

    pub(super) fn copied_end(&self) -> Position {
        self.copied_end
    }

    pub(super) fn copied_ms(&self) -> u64 {
        self.copied_ms
    }

    /// Makes the copy one of all records. Returns false if it lacks some.
    pub(super) fn widen(&mut self) -> bool {
        self.scope = Scope::All;
        !self.has_left_out
    }

    /// Forgets a read that will not be answered, because the log is closed.
    pub(super) fn forget_read(&mut self, now: Instant) {
        if matches!(self.step, Step::Reading { .. }) {
            self.step = Step::Idle { until: now };
        }
    }

    /// Takes the next step if it is due.
    pub(super) fn advance(
        &mut self,
        context: &mut Context,
        name: LogName,
        log: &OpenLog,
        purpose: Purpose,
    ) -> Result<(), Broken> {
        let now = context.now;
        match &mut self.step {
            Step::Sent(Sent {
                give_up_at: until, ..
            })
            | Step::Adopting { until }
                if now >= *until =>
            {
                return Err(Broken("it does not answer"));
            }
            Step::Sent(sent) if now >= sent.resend_at => {
                sent.resend_at = now + TRANSFER_TIMEOUT;
                // The holder may get no later batch, and would repeat the records that were delivered since the first attempt.
                sent.batch.delivered = delivered_ranges(log);
                context.send(&self.holder.name, &Message::Batch(sent.batch.clone()));
                return Ok(());
            }
            Step::Idle { until } if now >= *until || purpose == Purpose::Give => {}
            _ => return Ok(()),
        }
        self.given_end = (purpose == Purpose::Give).then(|| self.given_end.unwrap_or(log.end()));
        if !self.has_begun() {
            self.copied_end = log.next_undelivered(self.copied_end);
        }
        let is_overtaken = log.next_undelivered(0) > self.copied_end + OVERTAKEN_MAX;
        if purpose == Purpose::None || is_overtaken {
            self.send(context, log, Intent::Remove, Vec::new());
        } else if self.copied_end < log.end() {
            let (from, scope) = (self.copied_end, self.scope);
            self.step = Step::Reading { from };
            let read = Action::Read {
                log: name,
                from,
                scope,
            };
            context.actions.push_back(read);
        } else if purpose == Purpose::Give || delivered_records(log) != self.delivered {
            self.send_records(context, log, Vec::new());
        } else {
            self.rest(now);
        }
        Ok(())
    }

    /// Sends the records that the caller has read, unless they were read for an earlier stream.
    pub(super) fn handle_read(
        &mut self,
        context: &mut Context,
        log: &OpenLog,
        from: Position,
        mut records: Vec<Copied>,
    ) {
        if !matches!(self.step, Step::Reading { from: asked } if asked == from) {
            return;
        }
        if records.is_empty() || self.scope == Scope::All && records.contains(&Copied::LeftOut) {
            // The log cannot be read at the moment, or the scope has widened since the request.
            return self.rest(context.now);
        }
        records.truncate(POSITIONS_MAX);
        self.has_left_out |= records.contains(&Copied::LeftOut);
        if !self.has_begun() {
            let is_record = |copied: &Copied| matches!(copied, Copied::Record { .. });
            let skipped = records.iter().position(is_record).unwrap_or(records.len());
            records.drain(..skipped);
            self.copied_end += skipped as u64;
            if records.is_empty() {
                self.step = Step::Idle { until: context.now };
                return;
            }
            self.first = Some(self.copied_end);
        }
        self.send_records(context, log, records);
    }

    /// Handles the holder's answer. Returns true if the stream has ended.
    pub(super) fn handle_stored(&mut self, now: Instant, log: &OpenLog, sequence: u64) -> bool {
        let Step::Sent(sent) = &self.step else {
            return false;
        };
        if sequence != self.sequence {
            return false;
        }
        let (intent, end) = (sent.batch.intent, sent.batch.end());
        let was_full = sent.bytes > 64 << 10 || end >= self.copied_end + 64;
        self.copied_end = end;
        self.copied_ms = self.copied_ms.max(sent.newest_ms);
        if intent == Intent::Adopt {
            let until = now + HOLDER_PATIENCE;
            self.step = Step::Adopting { until };
        } else if was_full && self.copied_end + 64 < log.end() {
            self.step = Step::Idle { until: now };
        } else {
            self.rest(now);
        }
        intent == Intent::Remove
    }

    fn rest(&mut self, now: Instant) {
        let until = now + BATCH_INTERVAL;
        self.step = Step::Idle { until };
    }

    fn send_records(&mut self, context: &mut Context, log: &OpenLog, records: Vec<Copied>) {
        let end = self.copied_end + records.len() as u64;
        let intent = match self.given_end {
            None => Intent::Keep,
            Some(given_end) if end < given_end => Intent::Give,
            Some(_) => Intent::Adopt,
        };
        self.send(context, log, intent, records);
    }

    fn send(&mut self, context: &mut Context, log: &OpenLog, intent: Intent, records: Vec<Copied>) {
        let now = context.now;
        let Some(first) = self.first else {
            return self.rest(now);
        };
        self.sequence += 1;
        self.delivered = delivered_records(log);
        let mut newest_ms = 0;
        for record in &records {
            if let Copied::Record { stamp_ms, .. } = record {
                newest_ms = newest_ms.max(*stamp_ms);
            }
        }
        let batch = RecordBatch {
            id: self.id,
            sequence: self.sequence,
            intent,
            first,
            from: self.copied_end,
            records,
            backlog_bytes: log.cursor().lag_bytes,
            delivered: delivered_ranges(log),
        };
        #[cfg(feature = "testing")]
        super::copies::invariants::check_batch(&context.me, &batch, log, self.delivered);
        let message = Message::Batch(batch.clone()).encode();
        let bytes = message.len();
        let outgoing = (self.holder.name.clone(), message);
        context.messages.push_back(outgoing);
        self.step = Step::Sent(Sent {
            batch,
            bytes,
            newest_ms,
            resend_at: now + TRANSFER_TIMEOUT,
            give_up_at: now + HOLDER_PATIENCE,
        });
    }
}

fn delivered_records(log: &OpenLog) -> u64 {
    let cursor = log.cursor();
    cursor.acknowledged + cursor.ahead
}

/// Returns the positions that are acknowledged. The window of the log limits the search.
fn delivered_ranges(log: &OpenLog) -> Vec<Range<Position>> {
    let cursor = log.cursor();
    let end = log.end();
    let mut ranges = Vec::new();
    ranges.push(0..cursor.acknowledged);
    let mut missing = cursor.ahead;
    let mut position = cursor.acknowledged;
    while missing > 0 && position < end && ranges.len() < RANGES_MAX {
        let next = log.next_undelivered(position);
        if next > position {
            ranges.push(position..next);
            missing = missing.saturating_sub(next - position);
        }
        position = next + 1;
    }
    ranges
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use alloy_wal::{Log, Options, Start, Wal as _};

    use super::*;
    use crate::dispatch::dispatcher::types::DeliveryOptions;

    #[test]
    fn a_repeated_batch_names_the_records_that_were_delivered_meanwhile_and_no_others() {
        let folder = tempfile::tempdir().unwrap();
        let wal = Arc::new(Log::open(folder.path(), Options::default()).unwrap());
        let consumer = wal.consumer("sender", Start::Oldest).unwrap();
        wal.append_written(&[b"one", b"two"], 0).unwrap();
        let log = OpenLog { wal, consumer };
        let mut context = Context::new(Instant::now(), "a".into(), DeliveryOptions::default(), 0);
        let holder = Node::new("b", ([10, 0, 0, 1], 1).into());
        let mut stream = Stream::new(&mut context, holder, Scope::All);
        let advance = |stream: &mut Stream, context: &mut Context| {
            let result = stream.advance(context, LogName::Own, &log, Purpose::Keep);
            assert!(result.is_ok());
        };
        advance(&mut stream, &mut context);
        let record = Copied::Record {
            stamp_ms: 0,
            bytes: "row".into(),
        };
        stream.handle_read(&mut context, &log, 0, vec![record; 2]);

        log.wal.acknowledge(consumer, 0..1).unwrap();
        context.now += TRANSFER_TIMEOUT;
        advance(&mut stream, &mut context);

        let mut batches = Vec::new();
        for (_, message) in context.messages {
            if let Some(Message::Batch(batch)) = Message::decode(message) {
                let delivered = batch.delivered_in_copy(2).into_iter().flatten();
                batches.push((batch.sequence, batch.end(), Vec::from_iter(delivered)));
            }
        }
        assert_eq!(batches, [(1, 2, vec![]), (1, 2, vec![0])]);
    }
}
