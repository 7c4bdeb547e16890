//! [`Dispatcher`]: decides which member sends which record, and when. It does no I/O.

mod admission;
#[cfg(feature = "testing")]
mod invariants;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use alloy_wal::Position;
use bytes::Bytes;

use super::context::Context;
use super::copier::{Copier, Need};
use super::copies::{Copies, Room};
use super::health::{Health, Progress};
use super::reports::{Announcement, Reports};
use super::saved::{self, Saver};
use super::sent_log::{SentLog, Situation};
use super::stamps::Stamps;
use super::types::{
    Action, Copied, CopyName, CopySize, DeliveryOptions, DeliveryStatus, Inability, LogName,
    LogSettings, OpenLog, RecordHead,
};
use super::wire::{Message, RecordBatch};
use crate::dispatch::backlogs::Backlogs;
use crate::dispatch::backlogs::sender_state::{CopyId, CopyOutcome, SenderState};
use crate::membership::{Contact, Lease, NodeName, View};
use crate::timeouts::{IDLE_INTERVAL, TICK};

/// The time by which the oldest record may exceed its wait for a request before the log is behind, although no request
/// has failed.
const LAG_MAX: Duration = Duration::from_secs(2);
/// The longest wait for a member to confirm adopted records. One that lacks them overtakes the whole backlog, so TCP gets the
/// time for four retransmissions. A longer wait would leave the keys of a dead member stale for more than 10 s.
const ADOPTION_CONFIRM_TIMEOUT: Duration = Duration::from_secs(3);

/// The decisions about the logs that the members of a cluster have for one destination. There is one instance per member
/// and destination, for the life of the process.
///
/// Inputs and the time go in; [actions](Action) and messages come out. After inputs, call
/// [`advance`](Dispatcher::advance), and again at its [deadline](Dispatcher::poll_deadline).
/// [`Outbox`](crate::pipeline::outbox::Outbox) carries out the actions on logs of its own.
///
/// # Promises
/// 1. A record is not sent while another log is known to have an older one of the same key. The oldest record of a key
///    can always be sent, and other keys do not wait. Records that are older than a delivered one hold up nothing. Nor do
///    records that [stand still](Backlogs) while the destination takes others.
/// 2. From its first failed or overdue request on, a log has a copy on another member, in another zone if there is one.
///    That member delivers the copy when the owner is gone, and an owner that returns does not repeat it.
/// 3. Newer records wait for those of a member that is gone for twice the time that its uncopied records cover, and at
///    most for [`backlog_wait`](DeliveryOptions::backlog_wait).
/// 4. A member that [leaves](Dispatcher::hand_over), or that alone [cannot deliver](Dispatcher::inability), gives its
///    records to another member.
/// 5. In a split, both sides send. A member that starts and finds none of the members that it expects is such a side.
/// 6. Copies are deleted before they take the last tenth of the space for the member's own log.
pub struct Dispatcher {
    context: Context,
    settings: LogSettings,
    /// Empty while the logs are closed.
    logs: BTreeMap<LogName, SentLog>,
    /// The copiers of logs that are not open.
    closed: BTreeMap<LogName, Copier>,
    copies: Copies,
    /// The adoptions that are published when the members know the adopted records.
    adoptions: Vec<Adoption>,
    reports: Reports,
    contact: Contact,
    expects_members: bool,
    /// True if the records that are being sent have to be compared with new reports or logs.
    has_news: bool,
    health: Health,
    stamps: Stamps,
    /// True until the stamps have followed the first reports of the members.
    is_new: bool,
    /// The first position of the own log that was stamped while this member did not hear the others.
    separated_from: Option<Position>,
    saver: Saver,
    is_handing_over: bool,
    #[cfg(feature = "testing")]
    checks: invariants::Checks,
}

/// An adoption that is not published yet.
struct Adoption {
    id: CopyId,
    outcome: CopyOutcome,
    announcement: Announcement,
    /// The end of the wait for members that do not confirm the announcement.
    until: Instant,
}

impl std::fmt::Debug for Dispatcher {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Dispatcher")
            .field("me", &self.context.me)
            .field("logs", &self.logs.keys())
            .finish_non_exhaustive()
    }
}

/// The setup, and the cluster.
impl Dispatcher {
    /// Creates the dispatcher of a member that has just started. The seed has to differ between all processes.
    pub fn new(now: Instant, me: NodeName, options: DeliveryOptions, seed: u64) -> Self {
        Dispatcher {
            context: Context::new(now, me, options, seed),
            settings: LogSettings::new(0),
            logs: BTreeMap::new(),
            closed: BTreeMap::new(),
            copies: Copies::default(),
            adoptions: Vec::new(),
            reports: Reports::default(),
            contact: Contact::Starting,
            expects_members: false,
            has_news: false,
            health: Health::default(),
            stamps: Stamps::new(now),
            is_new: true,
            separated_from: None,
            saver: Saver::default(),
            is_handing_over: false,
            #[cfg(feature = "testing")]
            checks: invariants::Checks::default(),
        }
    }

    /// Creates a dispatcher for a program that is in no cluster. It keeps the order among the logs that were adopted
    /// before.
    pub fn without_cluster(now: Instant) -> Self {
        let options = DeliveryOptions {
            copies: false,
            ..DeliveryOptions::default()
        };
        let mut dispatcher = Dispatcher::new(now, "alone".into(), options, 0);
        dispatcher.context.backlogs.expect_no_members();
        dispatcher
    }

    /// Takes the last state that was [saved](Action::Save) before a restart. Returns false if it is damaged. Records may
    /// then be sent twice, or out of order.
    pub fn restore(&mut self, now: Instant, saved: &[u8]) -> bool {
        let Some((backlogs, copies)) = saved::decode(saved) else {
            return false;
        };
        self.context.backlogs.restore(now, backlogs);
        for (log, made) in copies {
            self.closed.insert(log, Copier::restored(made));
        }
        true
    }

    /// Sets the logs, which are paused, and the copies that are on the disk.
    pub fn open(
        &mut self,
        settings: LogSettings,
        own: OpenLog,
        adopted: Vec<(CopyName, OpenLog)>,
        copies: Vec<(CopyName, CopySize)>,
    ) {
        self.close();
        self.settings = settings;
        self.add_log(LogName::Own, own);
        for (name, log) in adopted {
            self.handle_adopted(name, Some(log));
        }
        self.copies.handle_opened(copies);
        // The destination may have another name now.
        self.context.backlogs.report_to_all(self.context.now);
        self.forget_closed();
    }

    /// Lets go of the logs, and forgets all actions. The other members go on waiting for the last backlog.
    pub fn close(&mut self) {
        for (name, log) in std::mem::take(&mut self.logs) {
            self.closed.insert(name, log.copier);
        }
        self.context.actions.clear();
        self.health.forget_probe();
        self.saver.handle_saved(false);
    }

    /// Tells the other members to wait no longer for the logs, which are closed and will not be opened again.
    pub fn withdraw(&mut self, now: Instant) {
        self.context.now = now;
        if self.logs.is_empty() {
            self.forget_closed();
            self.context.backlogs.withdraw(now);
        }
    }

    /// Sets the current view of the cluster.
    pub fn set_view(&mut self, now: Instant, view: Arc<View>) {
        if !Arc::ptr_eq(&view, &self.context.view) {
            self.context.view = view.clone();
            self.context.backlogs.set_view(now, view);
        }
    }

    /// Sets this member's current lease, and whether it was told of addresses at which other members should be.
    pub fn set_contact(&mut self, now: Instant, lease: &Lease, expects_members: bool) {
        let was_apart = self.contact == Contact::Starting && self.expects_members;
        self.contact = lease.contact(now);
        self.expects_members = expects_members;
        if was_apart && self.contact != Contact::Starting && self.context.backlogs.is_ready() {
            self.context.backlogs.begin_recovery(now);
        }
    }

    /// Sets the time of day, in milliseconds since the Unix epoch.
    pub fn set_wall_clock(&mut self, now: Instant, wall_ms: u64) {
        self.stamps.set_wall_clock(now, wall_ms);
    }

    /// Processes a message that a peer returned from [`poll_message`](Dispatcher::poll_message). Late, duplicate,
    /// reordered and damaged messages are safe.
    pub fn handle_message(&mut self, now: Instant, from: &NodeName, message: Bytes) {
        let context = &mut self.context;
        context.now = now;
        if !Message::is_in(&message) {
            self.has_news = true;
            return context.backlogs.handle_message(now, from, &message);
        }
        match Message::decode(message) {
            Some(Message::Batch(batch)) => self.handle_batch(from, batch),
            Some(Message::Stored { id, sequence }) => {
                for log in self.logs.values_mut() {
                    log.copier.handle_stored(now, &log.log, id, sequence);
                }
            }
            Some(Message::Refused { id, reason }) => {
                for log in self.logs.values_mut() {
                    log.copier.handle_refused(context, id, &reason);
                }
            }
            Some(Message::Inquiry { id }) => {
                if let Some(owner) = context.view.member(from) {
                    self.copies.handle_inquiry(id, owner.node.clone());
                }
                self.cancel_if_unknown(id);
            }
            None => {}
        }
    }

    /// Returns the next message to send, with its receiver.
    pub fn poll_message(&mut self) -> Option<(NodeName, Bytes)> {
        let report = self.context.backlogs.poll_message();
        report.or_else(|| self.context.messages.pop_front())
    }

    /// Returns the next request to the caller.
    pub fn poll_action(&mut self) -> Option<Action> {
        self.context.actions.pop_front()
    }

    /// Returns the time at which [`advance`](Dispatcher::advance) has to be called next.
    pub fn poll_deadline(&self) -> Instant {
        let is_busy = self.logs.values().any(|log| !log.log.is_empty());
        let tick = self.context.now + if is_busy { TICK } else { IDLE_INTERVAL };
        let reports = self.context.backlogs.poll_deadline();
        reports.map_or(tick, |deadline| deadline.min(tick))
    }

    /// Makes all decisions that follow from the inputs so far, and from the time.
    pub fn advance(&mut self, now: Instant) {
        self.context.now = now;
        if !self.logs.is_empty() {
            #[cfg(feature = "testing")]
            let before = self.before_step();
            self.follow_clocks();
            self.follow_own_log();
            self.follow_deliveries();
            let is_ordered = self.settings.is_ordered;
            let is_reported = self
                .reports
                .advance(&mut self.context, &mut self.logs, is_ordered);
            if is_reported && std::mem::take(&mut self.has_news) {
                self.review_admissions();
            }
            self.advance_logs();
            self.advance_copies();
            if is_reported {
                self.report_sender_state();
            }
            self.save();
            #[cfg(feature = "testing")]
            self.check_step(&before);
        }
        self.context.backlogs.handle_timeout(now);
    }

    /// Returns the reports of the other members.
    pub fn backlogs(&self) -> &Backlogs {
        &self.context.backlogs
    }

    /// Returns the reports, for a caller that opens no logs and reports its backlog itself.
    #[doc(hidden)]
    pub fn backlogs_mut(&mut self) -> &mut Backlogs {
        &mut self.context.backlogs
    }

    /// Ends the wait for a member that is gone, on all members. Returns false if nothing waits for it.
    pub fn end_wait(&mut self, now: Instant, member: &NodeName) -> bool {
        self.context.backlogs.end_wait(now, member)
    }
}

/// Appending and sending.
impl Dispatcher {
    /// Returns the stamp for a record that is appended now.
    pub fn stamp(&self, now: Instant) -> u64 {
        self.stamps.stamp(now)
    }

    /// Returns the time by which stamps are ahead of the wall clock, in milliseconds.
    pub fn stamp_lead_ms(&self) -> u64 {
        self.stamps.lead_ms()
    }

    /// Sets the results of the requests so far.
    pub fn set_progress(&mut self, now: Instant, progress: Progress) {
        self.health.set_progress(now, progress);
        let is_delivering = self.health.is_delivering(now);
        self.context.backlogs.set_delivering(now, is_delivering);
    }

    /// Sets whether the destination refuses the tenants of all records that fail, as it would on any member.
    #[doc(hidden)]
    pub fn set_tenants_refused(&mut self, are_refused: bool) {
        self.health.are_tenants_refused = are_refused;
    }

    /// Returns true if the own log has records that are late.
    pub fn is_behind(&self) -> bool {
        self.logs.get(&LogName::Own).is_some_and(SentLog::is_behind)
    }

    /// Returns the position in the own log before which each record survives the loss of this member's disk. If the log
    /// is behind and can have no copy, this is the end of its durable records.
    pub fn safe_end(&self) -> Position {
        match self.logs.get(&LogName::Own) {
            Some(own) if own.is_behind() && own.copier.stream().is_none() => {
                own.safe_end().max(own.log.wal.watermarks().durable)
            }
            own => own.map_or(0, SentLog::safe_end),
        }
    }

    /// Returns a stamp that no record after [`safe_end`](Dispatcher::safe_end) is older than, or `None` if there is no such record.
    pub fn uncopied_since_ms(&self) -> Option<u64> {
        let Some(own) = self.logs.get(&LogName::Own) else {
            return Some(0);
        };
        let oldest_ms = own.log.cursor().oldest_stamp_ms?;
        let copied_ms = own.copier.stream().map_or(0, |stream| stream.copied_ms());
        (self.safe_end() < own.log.end()).then_some(oldest_ms.max(copied_ms))
    }

    /// Returns the other members that answer and have a backlog, each with the stamp of its oldest record.
    pub fn oldest_of_members(&self, now: Instant) -> impl Iterator<Item = (&NodeName, u64)> {
        self.context.backlogs.oldest_of_heard(now)
    }

    /// Tells the other members which records this member has now. A member that gives up a key with undelivered records
    /// waits for [`is_announced`](Dispatcher::is_announced) before it calls
    /// [`Handover::handle_stopped`](crate::Handover::handle_stopped).
    pub fn announce(&mut self) -> Announcement {
        self.logs.values_mut().for_each(SentLog::fall_behind);
        self.reports.announce()
    }

    /// Returns true if the members have confirmed the announcement, or have not done so within a second.
    pub fn is_announced(&self, announcement: Announcement) -> bool {
        self.reports.is_announced(announcement)
    }

    /// Stops sending for good, and gives all records to members that stay.
    pub fn hand_over(&mut self) {
        self.is_handing_over = true;
    }

    /// Takes back [`hand_over`](Dispatcher::hand_over), for a member that stays and opens its logs again.
    #[doc(hidden)]
    pub fn end_hand_over(&mut self) {
        self.is_handing_over = false;
    }

    /// Returns true if a member stays that could take this member's records.
    pub fn has_heirs(&self) -> bool {
        !self.context.possible_holders().is_empty()
    }

    /// Returns true if no log has undelivered records.
    pub fn is_empty(&self) -> bool {
        self.logs.values().all(|log| log.log.is_empty())
    }

    /// Returns the number of undelivered records in all logs.
    pub fn undelivered_records(&self) -> u64 {
        self.logs
            .values()
            .map(|log| log.log.cursor().lag_records)
            .sum()
    }

    /// Returns true if another member holds a copy of a log. After the last record it is deleted within a second.
    pub fn has_copies_elsewhere(&self) -> bool {
        self.logs.values().any(|log| log.copier.stream().is_some())
    }

    /// Returns true if no request has records of any log.
    pub fn is_paused(&self) -> bool {
        self.logs.values().all(SentLog::is_paused)
    }

    /// Returns true if the disk has the state, or has refused it.
    pub fn is_saved(&self) -> bool {
        self.saver.is_done(&self.context)
    }

    /// Returns true if the log is open, and not removed.
    pub fn has_log(&self, name: LogName) -> bool {
        self.logs.contains_key(&name)
    }

    /// Returns the reason why this member should own no keys. Pass it on to
    /// [`Handover::report_failure`](crate::Handover::report_failure) about once a second.
    pub fn inability(&self) -> Option<Inability> {
        self.health.inability()
    }

    /// Returns true if this member [cannot deliver](Inability::CannotDeliver), and the destination takes no empty request either.
    #[doc(hidden)]
    pub fn is_unanswered(&self) -> bool {
        self.health.is_unanswered()
    }

    /// Returns the state of delivery.
    pub fn status(&self) -> DeliveryStatus {
        let mut status = DeliveryStatus {
            copy_bytes: self.copies.disk_bytes(),
            inability: self.inability(),
            backlogs: self.context.backlogs.statuses().collect(),
            ..DeliveryStatus::default()
        };
        let wants_copies = self.context.options.copies || self.is_handing_over;
        for (name, log) in &self.logs {
            let cursor = log.log.cursor();
            let records = cursor.lag_records;
            let age_ms = cursor.oldest_stamp_ms.map_or(0, |oldest| {
                self.stamp(self.context.now).saturating_sub(oldest)
            });
            status.backlog_records += records;
            status.backlog_bytes += cursor.lag_bytes;
            status.backlog_age = status.backlog_age.max(Duration::from_millis(age_ms));
            status.held_records += log.gate.held_records();
            if *name != LogName::Own {
                status.adopted_records += records;
            }
            if !log.is_behind() {
                continue;
            }
            let uncopied = records.min(log.log.end().saturating_sub(log.safe_end()));
            status.uncopied_records += uncopied;
            status.copied_records += records - uncopied;
            match (log.copier.stream(), log.copier.last_refusal()) {
                (_, Some(reason)) => status.lack_of_copy = Some(reason.to_owned()),
                (Some(stream), None) => status.holders.push(stream.holder().name.clone()),
                (None, None) if wants_copies && !self.has_heirs() => {
                    status.lack_of_copy = Some("no other member can take it".to_owned());
                }
                (None, None) => {}
            }
        }
        status.holders.sort_unstable();
        status.holders.dedup();
        status
    }
}

/// The results of actions.
impl Dispatcher {
    /// Ends [`Action::Pause`].
    pub fn handle_paused(&mut self, name: LogName) {
        if let Some(log) = self.logs.get_mut(&name) {
            log.handle_paused(&mut self.context.backlogs.marks);
        }
    }

    /// Ends [`Action::Release`].
    pub fn handle_released(&mut self, name: LogName) {
        self.handle_paused(name);
    }

    /// Ends [`Action::Index`] with the records that were read, and the position after them.
    pub fn handle_indexed(&mut self, name: LogName, heads: &[RecordHead], next: Position) {
        if let Some(log) = self.logs.get_mut(&name) {
            log.handle_indexed(heads, next);
        }
    }

    /// Ends [`Action::Read`] with one entry for each position from `from` on.
    pub fn handle_read(
        &mut self,
        now: Instant,
        name: LogName,
        from: Position,
        records: Vec<Copied>,
    ) {
        self.context.now = now;
        if let Some(log) = self.logs.get_mut(&name) {
            log.handle_read(&mut self.context, from, records);
        }
    }

    /// Ends [`Action::Store`] with the new size of the copy, or with the reason of a failure.
    pub fn handle_stored(&mut self, copy: CopyName, result: Result<CopySize, String>) {
        self.copies
            .handle_stored(&mut self.context, copy.id, result);
    }

    /// Ends [`Action::Adopt`] with the log, which is paused, or with `None` after a failure. This also adds a log that
    /// the caller has got by other means.
    pub fn handle_adopted(&mut self, copy: CopyName, log: Option<OpenLog>) {
        self.copies.handle_adopted(copy.id);
        if self.has_log(LogName::Adopted(copy)) {
            return;
        }
        let Some(log) = log else {
            let now = self.context.now;
            return self
                .context
                .backlogs
                .publish(now, copy.id, CopyOutcome::Cancelled);
        };
        if let Some(first) = copy.first {
            let end = first + log.end();
            self.adoptions.push(Adoption {
                id: copy.id,
                outcome: CopyOutcome::Adopted { end },
                announcement: self.reports.announce(),
                until: self.context.now + ADOPTION_CONFIRM_TIMEOUT,
            });
        }
        self.add_log(LogName::Adopted(copy), log);
    }

    /// Ends [`Action::Probe`]. Every answer counts after which a request would not be repeated.
    pub fn handle_probed(&mut self, now: Instant, is_answered: bool) {
        self.health.handle_probed(now, self.stamp(now), is_answered);
    }

    /// Ends [`Action::Save`].
    pub fn handle_saved(&mut self, is_saved: bool) {
        self.saver.handle_saved(is_saved);
    }
}

impl Dispatcher {
    /// Returns true if this member hears others, or is meant to be alone.
    pub(crate) fn has_contact(&self) -> bool {
        self.contact == Contact::Connected
            || self.contact == Contact::Starting && !self.expects_members
    }

    /// Sets the time for which every job of this member has failed. It counts like the age of an undelivered record.
    #[cfg(feature = "tokio")]
    pub(crate) fn set_jobs_failing_for(&mut self, time: Duration) {
        self.health.jobs_failing_for = time;
    }

    /// Declares that no member sends empty requests, so that a member which is stuck also tries idle ones.
    pub(crate) fn do_without_probes(&mut self) {
        self.health.attempts = Some(Default::default());
    }

    /// Returns true if a copy whose adoption has failed is not needed any more, because its owner is back with the original.
    pub(crate) fn is_reclaimed(&self, copy: CopyName) -> bool {
        self.copies.is_reclaimed(&self.context, copy.id)
    }

    pub(crate) fn view(&self) -> &View {
        &self.context.view
    }

    fn add_log(&mut self, name: LogName, log: OpenLog) {
        let mut copier = self.closed.remove(&name).unwrap_or_default();
        copier.handle_opened(&mut self.context, &log);
        self.logs.insert(name, SentLog::new(name, log, copier));
        self.reports.restart_round();
        self.has_news = true;
    }

    fn forget_closed(&mut self) {
        for mut copier in std::mem::take(&mut self.closed).into_values() {
            copier.cancel(&mut self.context);
        }
    }

    fn handle_batch(&mut self, from: &NodeName, batch: RecordBatch) {
        let Some(from) = self.context.view.member(from).map(|from| from.node.clone()) else {
            return;
        };
        // The owner hears of the adoption in a report.
        let is_adopted =
            |name: &LogName| matches!(name, LogName::Adopted(copy) if copy.id == batch.id);
        if self.logs.keys().any(is_adopted) {
            return;
        }
        // The owner repeats a batch, so one that comes during a reload is not lost.
        if let Some(room) = self.room() {
            self.copies
                .handle_batch(&mut self.context, room, from, batch);
        }
    }

    fn room(&self) -> Option<Room> {
        let own = self.logs.get(&LogName::Own)?;
        let used = self.logs.values().map(|log| log.log.wal.stats().disk_bytes);
        Some(Room {
            logs: self.logs.len(),
            used_bytes: used.sum(),
            limit_bytes: own.log.wal.stats().limit_bytes,
            segment_bytes: self.settings.segment_bytes,
            is_writable: !self.health.progress.is_unwritable,
            is_handing_over: self.is_handing_over,
        })
    }

    /// Keeps this member's stamps comparable with those of all backlogs.
    fn follow_clocks(&mut self) {
        let now = self.context.now;
        let backlogs = &self.context.backlogs;
        let behind = self.logs.values().filter(|log| log.is_behind());
        let newest_ms = behind.map(SentLog::newest_ms).max();
        // IMPORTANT: A step up to the own records must not move them, or the clock would follow them for ever.
        let before_ms = self.stamps.stamp(now).max(newest_ms.unwrap_or(0));
        let own_ms = newest_ms.map_or(0, |_| before_ms);
        let mut latest_ms = backlogs.latest_stamp(now).max(own_ms);
        if self.is_new {
            // The stamps of the members can still be ahead because of a clock that is gone. So are their marks.
            let stamps = backlogs.present().map(|(_, other)| other.stamp_at(now));
            latest_ms = stamps.fold(latest_ms, u64::max);
            self.is_new = !backlogs.is_ready();
        }
        self.stamps.follow(now, latest_ms);
        let step_ms = self.stamps.stamp(now).saturating_sub(before_ms);
        let is_informed = self.context.backlogs.is_ready();
        let Some(own) = self.logs.get_mut(&LogName::Own) else {
            return;
        };
        if matches!(self.contact, Contact::Starting | Contact::CutOff) {
            self.separated_from.get_or_insert(own.log.end());
        } else if is_informed {
            self.separated_from = None;
        }
        // The log is paused while this member is not informed, so its gate keeps no old stamps.
        if let Some(from) = self.separated_from
            && step_ms > 0
            && !is_informed
        {
            own.correct_stamps(from, step_ms);
        }
    }

    /// Finds out whether the own log is behind, and whether its disk hangs.
    fn follow_own_log(&mut self) {
        let now = self.context.now;
        let Some(own) = self.logs.get_mut(&LogName::Own) else {
            return;
        };
        let oldest_ms = own.log.cursor().oldest_stamp_ms;
        let lag_ms = oldest_ms.map_or(0, |oldest| self.stamps.stamp(now).saturating_sub(oldest));
        let is_late = Duration::from_millis(lag_ms) > self.settings.batch_wait + LAG_MAX;
        // Held records are released on all members at once, so each has to know which ones the others hold.
        let is_held = own.gate.is_holding();
        if is_late || is_held || self.health.progress.is_failing || self.is_handing_over {
            own.fall_behind();
        }
        let is_pressed = own.is_nearly_stopped(self.settings.window);
        self.context.backlogs.set_pressed(is_pressed);
        self.health.is_own_log_stopped =
            is_pressed && own.log.cursor().ahead > 0 && own.oldest_sent_ms().is_none();
        self.health
            .watch_syncs(now, &*own.log.wal, self.settings.sync_interval);
    }

    /// Raises the marks, and measures how late this member is.
    fn follow_deliveries(&mut self) {
        let now_ms = self.stamp(self.context.now);
        let due_ms = now_ms.saturating_sub(self.settings.batch_wait.as_millis() as u64);
        let overdue = |stamp_ms| Duration::from_millis(due_ms.saturating_sub(stamp_ms));
        for log in self.logs.values_mut() {
            log.follow_progress(&mut self.context);
            if let Some(stamp_ms) = log.note_delivered(&mut self.context.backlogs.marks) {
                self.health.handle_delivered(now_ms, overdue(stamp_ms));
                // Logs with records of the same keys take turns, and the next turn begins with a report.
                if log.gate.is_holding() && log.gate.sent().next().is_none() {
                    self.reports.hurry();
                }
            }
        }
        // Records that wait for the reports of the members say nothing about the destination.
        let is_ready = self.context.backlogs.is_ready();
        let sent = self.logs.values().filter(|_| is_ready);
        let oldest_ms = sent.filter_map(SentLog::oldest_sent_ms).min();
        let own = self.logs.get(&LogName::Own).filter(|_| is_ready);
        let own_ms = own.and_then(SentLog::oldest_sent_ms);
        self.health.advance(
            &mut self.context,
            oldest_ms.map(overdue).unwrap_or_default(),
            own_ms.map(overdue).unwrap_or_default(),
        );
        self.health.follow_trial(&self.context, &self.logs);
        if self.is_empty() {
            self.context.backlogs.marks.forget_other_runs();
        } else if is_ready
            && oldest_ms.is_none()
            && self
                .context
                .backlogs
                .present()
                .all(|(_, other)| !other.is_able)
            && self.has_heirs()
        {
            // All records wait for members that are late. Those hand over their backlogs only if this one is on time.
            self.health.probe(&mut self.context);
        }
    }

    fn advance_logs(&mut self) {
        let is_informed = self.context.backlogs.is_ready();
        let is_unable = self.health.needs_relief(&self.logs);
        let is_compared = self
            .logs
            .get(&LogName::Own)
            .is_some_and(|own| own.backlog().is_some());
        let situation = Situation {
            may_send: is_informed && is_compared && !self.is_handing_over,
            is_informed,
        };
        let context = &mut self.context;
        let adoptions = &self.adoptions;
        self.logs.retain(|name, log| {
            let need = match self.is_handing_over {
                true if log.log.is_empty() => Need::None,
                true => Need::Adopter,
                false => log.need(context, is_unable),
            };
            log.advance(context, need, situation);
            if log.copier.take_change() {
                self.saver.note_new_copies();
            }
            let LogName::Adopted(copy) = *name else {
                return true;
            };
            let is_finished = log.log.is_empty()
                && !log.is_in_use()
                && adoptions.iter().all(|adoption| adoption.id != copy.id);
            if is_finished {
                context.actions.push_back(Action::RemoveLog(copy));
            }
            !is_finished
        });
    }

    fn advance_copies(&mut self) {
        let is_informed = self.context.backlogs.is_ready();
        if let Some(room) = self.room().filter(|_| !self.copies.is_empty()) {
            // A member that leaves would take the copy with it, so it adopts as long as it can pass the records on.
            let is_staying = !self.context.is_leaving(&self.context.me);
            let can_pass_on = self.has_heirs() && !(self.is_handing_over && self.is_empty());
            let may_adopt = is_informed && (is_staying || can_pass_on);
            self.copies.advance(&mut self.context, room, may_adopt);
        }
        let now = self.context.now;
        let backlogs = &mut self.context.backlogs;
        // The members stop waiting for the former owner when they hear this, so they have to know the records first.
        self.adoptions.retain(|adoption| {
            let is_announced = self.reports.is_announced(adoption.announcement)
                && (backlogs.is_announced() || now >= adoption.until);
            if is_announced {
                backlogs.publish(now, adoption.id, adoption.outcome);
            }
            !is_announced
        });
        for id in backlogs.expected_copies() {
            self.cancel_if_unknown(id);
        }
    }

    /// Tells the members not to wait for a copy that this member is said to hold, but does not have.
    fn cancel_if_unknown(&mut self, id: CopyId) {
        let is_adopted = self.adoptions.iter().any(|adoption| adoption.id == id);
        let is_known = is_adopted || self.copies.contains(id);
        if self.has_log(LogName::Own) && self.context.backlogs.is_ready() && !is_known {
            let now = self.context.now;
            self.context
                .backlogs
                .publish(now, id, CopyOutcome::Cancelled);
        }
    }

    fn report_sender_state(&mut self) {
        let now = self.context.now;
        let sender_state = SenderState {
            stamp_ms: self.stamps.stamp(now),
            read_at: now,
            is_able: self.health.is_able(),
            has_given_up: self.inability().is_some(),
            is_only_probing: self.health.is_only_probing,
            successes: self.health.successes(),
            is_superseded: false,
            pace: Some(self.health.pace(self.stamps.lead_ms())),
            logs: self.logs.values().filter_map(|log| log.span(now)).collect(),
        };
        self.context.backlogs.set_sender_state(now, sender_state);
    }

    fn save(&mut self) {
        let copies = self.logs.iter().flat_map(|(name, log)| {
            let made = log.copier.made().iter();
            made.map(|made| (*name, made))
        });
        self.saver
            .advance(&mut self.context, self.is_handing_over, copies);
    }
}
