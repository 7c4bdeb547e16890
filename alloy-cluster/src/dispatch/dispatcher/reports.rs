//! [`Reports`]: the rounds in which a member reads its logs and tells the others what they have.

use std::collections::BTreeMap;
use std::time::Instant;

use super::context::Context;
use super::sent_log::SentLog;
use super::types::LogName;
use crate::dispatch::backlogs::Backlog;
use crate::timeouts::{CONFIRM_TIMEOUT, TICK};

/// A request that all members learn which records this member has. See [`Dispatcher::announce`](super::machine::Dispatcher::announce).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Announcement(u64);

/// The progress of reports.
#[derive(Default)]
pub(super) struct Reports {
    asked: Announcement,
    confirmed: Announcement,
    /// The last announcement before the round that is running.
    round: Option<Announcement>,
    /// The announcement that the members have to confirm, and the end of the wait for them.
    unconfirmed: Option<(Announcement, Instant)>,
    next_round: Option<Instant>,
}

impl Reports {
    pub(super) fn announce(&mut self) -> Announcement {
        self.asked.0 += 1;
        self.asked
    }

    pub(super) fn is_announced(&self, announcement: Announcement) -> bool {
        self.confirmed >= announcement
    }

    /// Returns the end of the wait for the members' confirmation, while it lasts.
    #[cfg(feature = "testing")]
    pub(super) fn awaited_until(&self) -> Option<Instant> {
        self.unconfirmed.map(|(_, until)| until)
    }

    /// Lets the next round begin without a pause.
    pub(super) fn hurry(&mut self) {
        self.next_round = None;
    }

    /// Abandons the running round, which does not know a new log.
    pub(super) fn restart_round(&mut self) {
        self.round = None;
        self.next_round = None;
    }

    /// Begins, continues or ends a round. Returns true if the member's backlog was set.
    pub(super) fn advance(
        &mut self,
        context: &mut Context,
        logs: &mut BTreeMap<LogName, SentLog>,
        is_ordered: bool,
    ) -> bool {
        let now = context.now;
        self.confirm(context);
        let is_asked = self.asked > self.confirmed && self.unconfirmed.is_none();
        if self.round.is_none() && (is_asked || self.next_round.is_none_or(|next| now >= next)) {
            self.round = Some(self.asked);
            logs.values_mut()
                .for_each(|log| log.begin_report(is_ordered));
        }
        let Some(round) = self.round else {
            return false;
        };
        let mut is_complete = true;
        for log in logs.values_mut() {
            is_complete &= log.fill_index(context);
        }
        if !is_complete {
            return false;
        }
        self.round = None;
        self.next_round = Some(now + TICK);
        for log in logs.values_mut() {
            log.finish_report(&context.backlogs.marks);
        }
        context.backlogs.set_own(now, sum(logs));
        if round > self.confirmed && self.unconfirmed.is_none() {
            context.backlogs.announce(now);
            self.unconfirmed = Some((round, now + CONFIRM_TIMEOUT));
            self.confirm(context);
        }
        true
    }

    fn confirm(&mut self, context: &Context) {
        if let Some((announcement, until)) = self.unconfirmed
            && (context.backlogs.is_announced() || context.now >= until)
        {
            self.confirmed = announcement;
            self.unconfirmed = None;
        }
    }
}

/// Returns the backlog of all logs together.
fn sum(logs: &BTreeMap<LogName, SentLog>) -> Backlog {
    let backlogs = || logs.values().filter_map(SentLog::backlog);
    let records = backlogs().map(Backlog::records).sum();
    if records == 0 {
        return Backlog::default();
    }
    // A member that delivers only newer records of another log brings no wait nearer to its end.
    let cursors = logs.values().map(|log| log.log.cursor());
    let oldest = cursors.filter_map(|cursor| Some((cursor.oldest_stamp_ms?, cursor.acknowledged)));
    let delivered = oldest
        .min()
        .map_or(0, |(stamp_ms, position)| stamp_ms + position);
    Backlog::new(backlogs().flat_map(Backlog::keys), records, delivered)
}
