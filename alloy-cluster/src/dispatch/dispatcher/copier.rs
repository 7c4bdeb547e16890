//! [`Copier`]: keeps a copy of one log on another member, and learns which records that member has adopted.
//!
//! IMPORTANT: The owner forgets records only after their holder has adopted them, and a holder never deletes what it has
//! adopted. So any order of events can repeat records, but cannot lose them.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use alloy_wal::Position;

use super::context::Context;
use super::stream::{Broken, Purpose, Stream};
use super::types::{Copied, HandedOver, LogName, OpenLog, RecordHead, Scope};
use super::wire::Message;
use crate::dispatch::backlogs::sender_state::{CopyId, CopyOutcome};
use crate::membership::NodeName;
use crate::timeouts::MEMBER_TIMEOUT;

/// The time after which a member that leaves asks a member again that has refused its log.
const REFUSAL_MEMORY_LEAVING: Duration = Duration::from_millis(500);
/// The time for which a member that has refused a copy is not asked again. A leaving member cannot wait that long.
const REFUSAL_MEMORY: Duration = Duration::from_secs(15);
/// The most copies of one log that are remembered. If an older one is adopted, its records are sent twice.
const MADE_MAX: usize = 16;

/// The copies of one log.
#[derive(Default)]
pub(super) struct Copier {
    stream: Option<Stream>,
    made: VecDeque<Made>,
    /// The time of each member's last refusal.
    refusals: BTreeMap<NodeName, Instant>,
    last_refusal: Option<String>,
    /// The end of the wait for the outcome of an earlier process's copy.
    earlier_until: Option<Instant>,
    /// True if `made` has changed since it was saved.
    is_changed: bool,
}

/// A copy that another member may have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Made {
    pub(super) id: CopyId,
    pub(super) holder: NodeName,
    pub(super) scope: Scope,
    /// The end of the log when the copy was cancelled, or when the next process opened it. After a power failure the copy
    /// can be longer, and later records have the same positions.
    pub(super) limit: Option<Position>,
    pub(super) stage: Stage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// This process has made the copy, and has not heard of an adoption.
    Current,
    /// An earlier process has made the copy, and may have acted on its adoption.
    Earlier,
    /// The copy is adopted. The flag is true once the caller was asked to acknowledge its records.
    Adopted(HandedOver, bool),
}

/// The need for a copy.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Need {
    None,
    /// The log is behind.
    Backup,
    /// This member cannot deliver, so one that can has to.
    Relief,
    /// This member leaves.
    Adopter,
}

impl Made {
    fn is_undecided(&self, context: &Context) -> bool {
        self.stage == Stage::Earlier && context.backlogs.outcome(self.id).is_none()
    }
}

impl Copier {
    /// Creates the copier of a log whose copies an earlier process has saved.
    pub(super) fn restored(made: VecDeque<Made>) -> Self {
        Copier {
            made,
            ..Copier::default()
        }
    }

    pub(super) fn made(&self) -> &VecDeque<Made> {
        &self.made
    }

    pub(super) fn stream(&self) -> Option<&Stream> {
        self.stream.as_ref()
    }

    pub(super) fn last_refusal(&self) -> Option<&str> {
        self.last_refusal.as_deref()
    }

    /// Returns true if the copies have to be saved, and forgets that.
    pub(super) fn take_change(&mut self) -> bool {
        std::mem::take(&mut self.is_changed)
    }

    /// Notes that the log is open, after a start or after it was closed.
    pub(super) fn handle_opened(&mut self, context: &mut Context, log: &OpenLog) {
        if let Some(stream) = &mut self.stream {
            stream.forget_read(context.now);
            if stream.copied_end() > log.end() {
                // This is another log than before.
                self.cancel(context);
                self.made.clear();
            }
        }
        for made in &mut self.made {
            if made.stage == Stage::Earlier {
                made.limit = Some(made.limit.unwrap_or(u64::MAX).min(log.end()));
                self.is_changed = true;
            } else if let Stage::Adopted(_, is_released) = &mut made.stage {
                *is_released = false;
            }
        }
    }

    /// Returns true if a member may be about to adopt a copy that an earlier process has made.
    pub(super) fn awaits_outcome(&self, context: &Context) -> bool {
        self.made.iter().any(|made| made.is_undecided(context))
    }

    /// Returns true if another member sends this record.
    pub(super) fn is_handed_over(&self, head: &RecordHead) -> bool {
        self.made
            .iter()
            .any(|made| matches!(made.stage, Stage::Adopted(records, _) if records.covers(head)))
    }

    /// Returns true if adopted records have to be acknowledged.
    pub(super) fn has_release(&self) -> bool {
        let mut made = self.made.iter();
        made.any(|made| matches!(made.stage, Stage::Adopted(_, false)))
    }

    /// Returns adopted records that have to be acknowledged.
    pub(super) fn take_release(&mut self) -> Option<HandedOver> {
        self.made.iter_mut().find_map(|made| match &mut made.stage {
            Stage::Adopted(records, is_released) if !*is_released => {
                *is_released = true;
                Some(*records)
            }
            _ => None,
        })
    }

    /// Acts on the outcomes of the copies. `is_informed` is true if this member has heard all that it can hear.
    pub(super) fn follow_outcomes(
        &mut self,
        context: &mut Context,
        log: &OpenLog,
        is_informed: bool,
    ) {
        let now = context.now;
        if let Some(stream) = &self.stream
            && context.backlogs.outcome(stream.id()).is_some()
        {
            self.stream = None;
        }
        if is_informed && self.earlier_until.is_none() {
            self.earlier_until = Some(now + MEMBER_TIMEOUT);
            self.inquire(context);
        }
        let has_waited = self.earlier_until.is_some_and(|until| now >= until);
        let delivered = log.next_undelivered(0);
        let backlogs = &mut context.backlogs;
        let before = self.made.len();
        self.made.retain_mut(|made| {
            let is_holder_gone = context.view.member(&made.holder).is_none();
            match (made.stage, backlogs.outcome(made.id)) {
                (Stage::Current | Stage::Earlier, Some(CopyOutcome::Adopted { end })) => {
                    // IMPORTANT: From now on the cursor also passes the records of this copy that are not delivered.
                    if made.stage == Stage::Current {
                        backlogs.publish_delivered(now, made.id, delivered);
                    }
                    let records = HandedOver {
                        end: end.min(made.limit.unwrap_or(end)),
                        scope: made.scope,
                    };
                    made.stage = Stage::Adopted(records, delivered >= records.end);
                }
                // The holder may be out of reach, and adopt the copy although it is cancelled.
                (Stage::Current, Some(CopyOutcome::Cancelled)) => {
                    let end = *made.limit.get_or_insert(log.end());
                    if delivered >= end {
                        backlogs.publish_delivered(now, made.id, delivered);
                        return false;
                    }
                }
                (Stage::Earlier, None) if is_informed && (has_waited || is_holder_gone) => {
                    backlogs.publish(now, made.id, CopyOutcome::Cancelled);
                }
                _ => {}
            }
            // A copy is forgotten when no start can find its records undelivered.
            let end = match made.stage {
                Stage::Adopted(records, _) => Some(records.end),
                Stage::Earlier if backlogs.outcome(made.id).is_some() => made.limit,
                _ => None,
            };
            end.is_none_or(|end| log.cursor().saved < end)
        });
        self.is_changed |= self.made.len() < before;
    }

    /// Returns true if a stream gives the log away, or has to. The log is paused for that.
    pub(super) fn is_giving(&self, need: Need) -> bool {
        let has_begun = self.stream.as_ref().is_some_and(Stream::has_begun);
        let is_given = self.stream.as_ref().is_some_and(Stream::is_given);
        // A member that leaves sends nothing more. One that needs relief goes on until a holder has records, because it may
        // find none. A request to adopt cannot be taken back, even if the need has ended.
        need == Need::Adopter || need == Need::Relief && has_begun || is_given
    }

    /// Begins, advances or ends the stream. `is_paused` is true if no request has records of the log.
    pub(super) fn advance(
        &mut self,
        context: &mut Context,
        (name, log): (LogName, &OpenLog),
        need: Need,
        is_paused: bool,
    ) {
        if !self.is_stream_fit(context, need) {
            self.cancel(context);
        }
        self.forget_outdated_refusals(context);
        if self.stream.is_none() && need != Need::None && !log.is_empty() {
            self.begin(context, need);
        }
        let purpose = match need {
            Need::None => Purpose::None,
            Need::Relief | Need::Adopter if is_paused && self.is_giving(need) => Purpose::Give,
            _ => Purpose::Keep,
        };
        let Some(stream) = &mut self.stream else {
            return;
        };
        if purpose == Purpose::None && !stream.has_begun() {
            self.forget_stream();
        } else if let Err(Broken(reason)) = stream.advance(context, name, log, purpose) {
            let id = stream.id();
            self.handle_refused(context, id, reason);
        }
    }

    pub(super) fn handle_read(
        &mut self,
        context: &mut Context,
        log: &OpenLog,
        from: Position,
        records: Vec<Copied>,
    ) {
        if let Some(stream) = &mut self.stream {
            stream.handle_read(context, log, from, records);
        }
    }

    pub(super) fn handle_stored(&mut self, now: Instant, log: &OpenLog, id: CopyId, sequence: u64) {
        let Some(stream) = self.stream.as_mut().filter(|stream| stream.id() == id) else {
            return;
        };
        self.last_refusal = None;
        if stream.handle_stored(now, log, sequence) {
            self.forget_stream();
        }
    }

    pub(super) fn handle_refused(&mut self, context: &mut Context, id: CopyId, reason: &str) {
        let Some(stream) = self.stream.as_ref().filter(|stream| stream.id() == id) else {
            return;
        };
        let holder = stream.holder().name.clone();
        self.last_refusal = Some(format!("{holder}: {reason}"));
        self.refusals.insert(holder, context.now);
        self.cancel(context);
    }

    /// Ends the stream, and tells all members that its copy is not needed.
    pub(super) fn cancel(&mut self, context: &mut Context) {
        match &self.stream {
            Some(stream) if stream.has_begun() => {
                let now = context.now;
                let id = stream.id();
                context.backlogs.publish(now, id, CopyOutcome::Cancelled);
                self.stream = None;
            }
            _ => self.forget_stream(),
        }
    }

    /// Asks the holders for the outcomes of an earlier process's copies. A disk that was full can list a copy that was
    /// deleted long ago, and that no report names. A holder that has failed to adopt learns that the original is back.
    fn inquire(&self, context: &mut Context) {
        for made in &self.made {
            if made.stage == Stage::Earlier {
                context.send(&made.holder, &Message::Inquiry { id: made.id });
            }
        }
    }

    /// Ends a stream of which no member has records.
    fn forget_stream(&mut self) {
        if let Some(stream) = self.stream.take() {
            self.made.retain(|made| made.id != stream.id());
            self.is_changed = true;
        }
    }

    /// Forgets the refusals of members that have withdrawn. One that takes part again has opened its logs anew.
    fn forget_outdated_refusals(&mut self, context: &Context) {
        let backlogs = &context.backlogs;
        self.refusals
            .retain(|name, _| !backlogs.has_withdrawn(name));
    }

    fn is_stream_fit(&mut self, context: &Context, need: Need) -> bool {
        let Some(stream) = &mut self.stream else {
            return true;
        };
        let holder = stream.holder();
        if !context.is_present(holder) {
            return false;
        }
        // A second member would deliver the same records.
        if stream.is_given() {
            return true;
        }
        // A log that gets no further records sends no batches, so no timeout would show that its holder has withdrawn.
        if context.is_leaving(&holder.name) || !context.takes_part(&holder.name) {
            return false;
        }
        match need {
            Need::None | Need::Backup => true,
            Need::Relief => context.is_able(&holder.name),
            Need::Adopter if !stream.widen() => false,
            Need::Adopter => {
                if let Some(made) = self.made.back_mut() {
                    self.is_changed |= std::mem::replace(&mut made.scope, Scope::All) != Scope::All;
                }
                true
            }
        }
    }

    fn begin(&mut self, context: &mut Context, need: Need) {
        let (memory, scope) = match need {
            Need::Adopter => (REFUSAL_MEMORY_LEAVING, Scope::All),
            _ => (REFUSAL_MEMORY, Scope::Unique),
        };
        self.refusals.retain(|_, at| context.now < *at + memory);
        let mut holders = context.possible_holders();
        holders.retain(|node| !self.refusals.contains_key(&node.name));
        if need == Need::Relief {
            holders.retain(|node| context.is_able(&node.name));
        }
        let backlogs = &context.backlogs;
        holders.retain(|node| {
            backlogs.has_confirmed(&node.name) || backlogs.is_heard(context.now, &node.name)
        });
        let Some(holder) = holders.first().copied().cloned() else {
            return;
        };
        // A member that returns may have adopted these records, or may still have their originals. If it adopted a new copy
        // before both know that, the backlog would grow with each failure of the link.
        if !backlogs.has_confirmed(&holder.name) {
            return;
        }
        let stream = Stream::new(context, holder, scope);
        if self.made.len() == MADE_MAX {
            self.made.pop_front();
        }
        self.made.push_back(Made {
            id: stream.id(),
            holder: stream.holder().name.clone(),
            scope,
            limit: None,
            stage: Stage::Current,
        });
        self.is_changed = true;
        self.stream = Some(stream);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;

    use super::*;
    use crate::dispatch::backlogs::Backlog;
    use crate::dispatch::backlogs::sender_state::SenderState;
    use crate::dispatch::dispatcher::copies::{Copies, Room};
    use crate::dispatch::dispatcher::types::DeliveryOptions;
    use crate::dispatch::dispatcher::wire::{Intent, RecordBatch};
    use crate::membership::{Member, Node, View};
    use crate::timeouts::{ANSWER_TIMEOUT, RETRY_INTERVAL};

    /// Returns the members "a", "b" and "c", which have just come into each other's views.
    fn meeting() -> [Context; 3] {
        let (now, names) = (Instant::now(), ["a", "b", "c"]);
        let members = names.map(|name| Member::new(Node::new(name, ([10, 0, 0, 1], 1).into())));
        let view = Arc::new(View::new(1, members.into()).with_unknown(|_| false));
        names.map(|name| {
            let mut context = Context::new(now, name.into(), DeliveryOptions::default(), 0);
            context.view = view.clone();
            context.backlogs.set_view(now, view.clone());
            context.backlogs.set_own(now, Backlog::default());
            context.backlogs.set_sender_state(now, able(now));
            context
        })
    }

    fn able(now: Instant) -> SenderState {
        SenderState {
            stamp_ms: 0,
            read_at: now,
            is_able: true,
            has_given_up: false,
            is_only_probing: false,
            successes: 0,
            is_superseded: false,
            logs: Vec::new(),
            pace: None,
        }
    }

    /// Returns the messages that are due for one member, and drops the others.
    fn sent(from: &mut Context, to: &Context) -> Vec<Bytes> {
        from.backlogs.handle_timeout(from.now);
        let messages = std::iter::from_fn(|| from.backlogs.poll_message());
        let messages = messages.filter(|(name, _)| *name == to.me);
        messages.map(|(_, message)| message).collect()
    }

    fn pass(from: &mut Context, to: &mut Context) {
        for message in sent(from, to) {
            to.backlogs.handle_message(to.now, &from.me, &message);
        }
    }

    fn holder(context: &mut Context) -> Option<NodeName> {
        let mut copier = Copier::default();
        copier.begin(context, Need::Backup);
        copier.stream.map(|stream| stream.holder().name.clone())
    }

    #[test]
    fn a_member_gets_a_copy_only_after_both_have_told_their_adoptions() {
        let [mut a, mut b, _] = meeting();
        pass(&mut b, &mut a);
        assert_eq!(holder(&mut a), None);

        let adopted = CopyOutcome::Adopted { end: 5 };
        b.backlogs.publish(b.now, 1, adopted);
        a.backlogs.publish(a.now, 2, adopted);
        // The first report of "a" and its confirmation are lost.
        sent(&mut a, &b);
        a.backlogs.report_to_all(a.now);
        pass(&mut a, &mut b);
        assert_eq!(b.backlogs.outcome(2), Some(adopted));
        for message in sent(&mut b, &a) {
            assert_eq!(holder(&mut a), None);
            a.backlogs.handle_message(a.now, &b.me, &message);
        }
        assert_eq!(a.backlogs.outcome(1), Some(adopted));
        assert_eq!(holder(&mut a), Some(b.me));
    }

    #[test]
    fn a_holder_loses_its_copy_if_it_withdraws_but_not_if_it_is_silent() {
        let [mut a, mut b, _] = meeting();
        pass(&mut a, &mut b);
        pass(&mut b, &mut a);
        let mut copier = Copier::default();
        copier.begin(&mut a, Need::Backup);

        a.now += ANSWER_TIMEOUT + RETRY_INTERVAL;
        a.backlogs.handle_timeout(a.now);
        assert!(copier.stream.is_some() && copier.is_stream_fit(&a, Need::Backup));

        b.now = a.now;
        b.backlogs.withdraw(b.now);
        pass(&mut b, &mut a);
        assert!(!copier.is_stream_fit(&a, Need::Backup));
    }

    #[test]
    fn a_refusal_counts_until_the_member_has_withdrawn() {
        let [mut a, mut b, _] = meeting();
        pass(&mut a, &mut b);
        pass(&mut b, &mut a);
        let mut copier = Copier::default();
        copier.begin(&mut a, Need::Backup);
        let id = copier.stream.as_ref().unwrap().id();
        copier.handle_refused(&mut a, id, "it hands over its own backlog");
        let mut is_asked_after_report = |b: &mut Context| {
            a.now += Duration::from_secs(1);
            b.now = a.now;
            pass(&mut a, b);
            b.backlogs.report_to_all(b.now);
            pass(b, &mut a);
            copier.forget_outdated_refusals(&a);
            copier.begin(&mut a, Need::Backup);
            copier.stream.is_some()
        };
        assert!(!is_asked_after_report(&mut b));

        b.backlogs.withdraw(b.now);
        assert!(!is_asked_after_report(&mut b));
        b.backlogs.set_sender_state(b.now, able(b.now));
        assert!(is_asked_after_report(&mut b));
    }

    #[test]
    fn a_suspended_member_refuses_a_copy_only_if_the_owner_has_another_choice() {
        let [mut a, mut b, mut c] = meeting();
        let owner = a.view.member(&a.me).unwrap().node.clone();
        let is_refused = |b: &mut Context, intent| {
            let room = Room {
                logs: 1,
                used_bytes: 0,
                limit_bytes: 1000,
                segment_bytes: 0,
                is_writable: true,
                is_handing_over: true,
            };
            let batch = RecordBatch {
                id: 1,
                sequence: 1,
                intent,
                first: 0,
                from: 0,
                backlog_bytes: 0,
                delivered: Vec::new(),
                records: vec![Copied::Gone],
            };
            let mut copies = Copies::default();
            copies.handle_batch(b, room, owner.clone(), batch);
            assert!(!copies.contains(1));
            b.messages.pop_front().is_some()
        };
        pass(&mut a, &mut b);
        assert!(!is_refused(&mut b, Intent::Keep));
        assert!(is_refused(&mut b, Intent::Adopt));
        pass(&mut c, &mut b);
        assert!(is_refused(&mut b, Intent::Keep));
    }

    #[test]
    fn the_next_member_gets_the_copy_if_the_best_one_stays_silent() {
        let [mut a, mut b, mut c] = meeting();
        pass(&mut b, &mut a);
        pass(&mut a, &mut c);
        pass(&mut c, &mut a);
        assert_eq!(holder(&mut a), None);

        a.now += ANSWER_TIMEOUT + RETRY_INTERVAL;
        a.backlogs.handle_timeout(a.now);
        assert_eq!(holder(&mut a), Some(c.me));
    }
}
