//! [`Backlogs`]: the backlogs of all members, and how long each is awaited.

#[cfg(feature = "testing")]
mod invariants;
mod ordering;
#[cfg(feature = "wal")]
mod sender_states;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::backlog::Backlog;
use super::cut_off::CutOff;
use super::extension::Extension;
use super::marks::Marks;
use super::peers::Peers;
use super::sender_state::{EndedCopies, SenderState};
use super::wire::{self, Absent, Message, Revision};
use crate::membership::contact::VIEW_RECOVERY;
use crate::membership::{Lease, NodeName, View};
use crate::sharding::Key;
use crate::timeouts::MEMBER_TIMEOUT;

/// The shortest wait for a living member that delivers nothing.
const STANDSTILL_MIN: Duration = Duration::from_secs(60);
/// The wait for records that make no progress, if this node's own data is about to stop behind it. It covers several of the
/// longest back-offs of remote write.
const STANDSTILL_WHEN_PRESSED: Duration = Duration::from_secs(30);
/// The time after its start in which a node that sees no other member sends nothing, because it may still be joining.
const JOIN_PATIENCE: Duration = Duration::from_secs(2);
/// The longest delay of a report in which only the numbers for people have changed.
const COUNTS_INTERVAL: Duration = Duration::from_secs(5);
/// The longest wait that can be configured. It keeps the sums of times from overflowing.
const WAIT_MAX: Duration = Duration::from_secs(30 * 86_400);
/// The time for which an absent member is still listed after the wait for it.
const LISTED_FOR: Duration = Duration::from_secs(3600);
/// The most absent members that are kept. Those without a backlog are forgotten first.
const ABSENT_MAX: usize = 256;
/// The part of a name that leaves room for an incarnation within the 128 bytes of a name.
const SUPERSEDED_NAME_BYTES: usize = 100;

/// The backlogs that the members have for one destination, such as a database that takes the data of a key only in
/// the order of its times. There is one instance per node and destination, for the life of the process.
///
/// The caller reports its own backlog with [`set_own`](Backlogs::set_own) whenever it falls behind, and asks
/// [`may_send`](Backlogs::may_send) for each record. If it has undelivered data of a key that it gives up, it calls
/// [`announce`](Backlogs::announce), and waits for [`is_announced`](Backlogs::is_announced) before it calls
/// [`Handover::handle_stopped`](crate::Handover::handle_stopped).
///
/// # Promises
/// 1. A record is not sent while another member is known to have an older one of the same key. The oldest record of a
///    key can always be sent, and other keys do not wait.
/// 2. A member that is gone is awaited for `wait`, also by members that start later. If it had no backlog, nothing
///    waits.
/// 3. A living member is awaited until the awaited records have made no progress for twice that time, and at least a
///    minute, while the destination took this node's data.
/// 4. A node that was stalled or cut off sends nothing until it has exchanged reports with the members again.
/// 5. A node that is cut off with a backlog holds the later records of these keys, if it is given its
///    [lease](Backlogs::set_lease). The hold ends 2.5 s after it reaches the destination or a member, or after `wait`.
///
/// Members that speak only version 2 of the protocol neither report nor wait.
pub struct Backlogs {
    me: NodeName,
    wait: Duration,
    view: Arc<View>,
    /// `None` until the caller knows it.
    own: Option<Backlog>,
    /// `None` unless this node takes part in copies.
    sender_state: Option<SenderState>,
    outcomes: EndedCopies,
    pub(crate) marks: Marks,
    revision: Revision,
    /// The sequence number at the last call of `announce`.
    announced: u64,
    peers: Peers,
    others: BTreeMap<NodeName, Other>,
    /// Grows with each change that is worth saving.
    changes: u64,
    /// The start of this node, until it knows the backlogs of the members.
    starting_since: Option<Instant>,
    /// Set while this node may lack reports: after an interruption, or when a member is gone before it has reported.
    recovery: Option<Recovery>,
    cut_off: CutOff,
    delivering_since: Option<Instant>,
    /// The last progress of any backlog that records of this node wait for. One backlog can wait for another, so this
    /// renews the wait for all of them.
    awaited_progress_at: Instant,
    /// True if the records that wait are about to stop all others of their log.
    is_pressed: bool,
    outgoing: VecDeque<(NodeName, Bytes)>,
    #[cfg(feature = "testing")]
    checks: invariants::Checks,
}

impl std::fmt::Debug for Backlogs {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Backlogs")
            .field("me", &self.me)
            .finish_non_exhaustive()
    }
}

/// The wait of a node that may have missed reports.
struct Recovery {
    since: Instant,
    /// The sequence number of the report that all members have to confirm. They send their own with the confirmation,
    /// if this node lacks it.
    sequence: u64,
    has_view_recovered: bool,
}

/// The last report of another member.
struct Other {
    revision: Revision,
    backlog: Backlog,
    sender_state: Option<SenderState>,
    presence: Presence,
    is_awaited: bool,
}

#[derive(Clone, Copy)]
enum Presence {
    Present {
        delivered_at: Instant,
    },
    Absent {
        awaited_until: Instant,
        kept_until: Instant,
    },
}

/// Another member that has a backlog.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct BacklogStatus {
    /// The member.
    pub name: NodeName,
    /// The number of its undelivered records.
    pub records: u64,
    /// True if the member is not in the view: its records are on its disk, or lost.
    pub is_gone: bool,
    /// True if newer records of its keys wait for it.
    pub is_awaited: bool,
    /// True if the wait for it is over.
    pub is_overdue: bool,
}

impl Backlogs {
    /// Creates the backlogs of a node that has just started. `wait` is the longest wait for a member that is gone, at
    /// most 30 days.
    pub fn new(now: Instant, me: NodeName, wait: Duration) -> Self {
        Backlogs {
            me,
            wait: wait.min(WAIT_MAX),
            view: Arc::new(View::new(0, Vec::new())),
            own: None,
            sender_state: None,
            outcomes: EndedCopies::default(),
            marks: Marks::default(),
            revision: Revision {
                incarnation: 0,
                sequence: 1,
            },
            announced: 0,
            peers: Peers::new(now),
            others: BTreeMap::new(),
            changes: 0,
            starting_since: Some(now),
            recovery: None,
            cut_off: CutOff::default(),
            delivering_since: None,
            awaited_progress_at: now,
            is_pressed: false,
            outgoing: VecDeque::new(),
            #[cfg(feature = "testing")]
            checks: invariants::Checks::default(),
        }
    }

    /// Returns the answer to a message about a destination that this node does not have, if it needs one.
    pub fn answer_without_destination(message: &[u8]) -> Option<Bytes> {
        let is_report = Extension::is_in(message)
            || matches!(Message::decode(message), Ok(Message::Report { .. }));
        is_report.then(|| Message::NoDestination.encode())
    }

    /// Sets the current view of the cluster.
    pub fn set_view(&mut self, now: Instant, view: Arc<View>) {
        if Arc::ptr_eq(&view, &self.view) {
            return;
        }
        // The others pass on the backlog of a member only when they, too, see that it is gone.
        let may_lack_reports =
            view.interruptions > self.view.interruptions || self.peers.has_lost_unknown(&view);
        self.view = view;
        self.peers.follow(now, &self.view, &self.me);
        if may_lack_reports {
            self.begin_recovery(now);
        }
        if let Some(me) = self.view.member(&self.me)
            && me.node.incarnation != self.revision.incarnation
        {
            self.revision.incarnation = me.node.incarnation;
            self.report_by(now);
        }
        self.review(now);
    }

    /// Sets this node's current lease, which tells whether it is cut off. Call this at least once a second.
    pub fn set_lease(&mut self, now: Instant, lease: &Lease) {
        if let Some(own) = &self.own {
            self.cut_off
                .set_since(now, lease.cut_off_since(now), own, self.wait);
        }
    }

    /// Sets this node's backlog. Until the first call, the members assume the one that it had before its restart.
    pub fn set_own(&mut self, now: Instant, backlog: Backlog) {
        let due = match &self.own {
            Some(own) if *own == backlog || own.is_empty() && backlog.is_empty() => return,
            Some(own) if !self.is_urgent(own, &backlog) => now + COUNTS_INTERVAL,
            _ => self.peers.next_report,
        };
        self.cut_off.handle_own(now, &backlog);
        self.own = Some(backlog);
        self.report_by(due);
    }

    /// Returns true if this node has reported a backlog that is not empty.
    pub fn is_behind(&self) -> bool {
        self.own.as_ref().is_some_and(|own| !own.is_empty())
    }

    /// Sets whether the destination has taken this node's last request.
    pub fn set_delivering(&mut self, now: Instant, is_delivering: bool) {
        self.delivering_since = is_delivering.then(|| self.delivering_since.unwrap_or(now));
    }

    /// Sends this node's backlog without delay to the members that lack it.
    pub fn announce(&mut self, now: Instant) {
        self.announced = self.revision.sequence;
        self.peers.next_report = now;
        self.peers.schedule(self.announced, now);
    }

    /// Returns true if all members have the backlog of the last call of [`announce`](Backlogs::announce).
    pub fn is_announced(&self) -> bool {
        self.peers.have_received(self.announced)
    }

    /// Returns false while a node waits for the reports of the members, for at most 10 s: after its start, and after it
    /// was stalled or cut off.
    pub fn is_ready(&self) -> bool {
        self.starting_since.is_none() && self.recovery.is_none()
    }

    /// Returns true if this node may send its record of the key with this time.
    pub fn may_send(&self, key: Key, time: u64) -> bool {
        let may_send = self.is_ready()
            && !self.cut_off.holds(key, time)
            && !self
                .others
                .values()
                .any(|other| self.holds_up(other, key, time));
        #[cfg(feature = "testing")]
        if !may_send {
            self.check_held(key, time);
        }
        may_send
    }

    /// Returns true if the member is in the view and has this destination, too.
    pub fn has_destination(&self, name: &NodeName) -> bool {
        self.peers.has_destination(name)
    }

    /// Returns the other members that have a backlog. One that is gone is listed until an hour after the wait for it.
    /// An earlier process of a member is listed as `NAME#INCARNATION` while records wait for its copy on a member that is gone.
    pub fn statuses(&self) -> impl Iterator<Item = BacklogStatus> {
        self.others.iter().filter_map(|(name, other)| {
            let is_awaited = self.held_keys(other).next().is_some();
            let records = match (&other.sender_state, other.presence) {
                _ if other.backlog.is_empty() => return None,
                (Some(sender_state), _) if sender_state.is_superseded && !is_awaited => {
                    return None;
                }
                (Some(sender_state), Presence::Absent { .. }) => {
                    let is_present = |name: &NodeName| self.view.member(name).is_some();
                    let left = sender_state.records_left(&self.outcomes, is_present);
                    (left > 0).then_some(left)?
                }
                _ => other.backlog.records,
            };
            Some(BacklogStatus {
                name: name.clone(),
                records,
                is_gone: self.view.member(name).is_none(),
                is_awaited,
                is_overdue: !other.is_awaited,
            })
        })
    }

    /// Processes a message that a peer returned from [`poll_message`](Backlogs::poll_message). Late, duplicate,
    /// reordered and damaged messages are safe. Messages from nodes that are not in the view are ignored.
    pub fn handle_message(&mut self, now: Instant, from: &NodeName, message: &[u8]) {
        let Some(node) = self.view.member(from).map(|member| member.node.clone()) else {
            return;
        };
        let Ok((message, mut extension)) = Extension::split(now, message) else {
            return;
        };
        match Message::decode(message) {
            Ok(Message::Report {
                revision,
                own,
                absent,
            }) if revision.incarnation == node.incarnation => {
                let lacks_report = self.peers.handle_report(now, &node, own.is_some());
                if let Some(backlog) = own {
                    self.keep_own_report(now, from, revision, backlog, extension.own.take());
                }
                self.keep_passed_on(now, absent, extension);
                // IMPORTANT: The member acts on the confirmation, so it needs the news of its absence first.
                if lacks_report {
                    self.handle_timeout(now);
                }
                self.outgoing
                    .push_back((from.clone(), Message::Received(revision).encode()));
            }
            Ok(Message::Received(revision))
                if revision.incarnation == self.revision.incarnation =>
            {
                self.peers
                    .handle_received(from, revision.sequence, self.revision.sequence);
            }
            Ok(Message::NoDestination) => self.peers.handle_no_destination(from),
            // The sender repeats a report until it is received.
            Ok(_) | Err(_) => {}
        }
        self.review(now);
    }

    /// Does all work that is due at `now`.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.review(now);
        self.cut_off.handle_timeout(now);
        let due = self.peers.take_due(now);
        if due.is_empty() {
            return;
        }
        self.outcomes.expire(now);
        let (absent, mut extension) = self.passed_on(now, |other| {
            matches!(other.presence, Presence::Absent { .. })
        });
        extension.own.clone_from(&self.sender_state);
        extension.marks = self.marks_for_others();
        let report = Message::Report {
            revision: self.revision,
            own: self.own.clone(),
            absent,
        }
        .encode();
        let extended = extension.add_to(now, &report);
        self.peers.handle_sent(now, extended.len() * due.len());
        for name in due {
            self.outgoing.push_back((name, extended.clone()));
        }
    }

    /// Returns the time at which [`handle_timeout`](Backlogs::handle_timeout) has to be called next.
    pub fn poll_deadline(&self) -> Option<Instant> {
        let others = self
            .others
            .values()
            .filter_map(|other| match other.presence {
                _ if other.is_awaited && !other.backlog.is_empty() => self.awaited_until(other),
                Presence::Absent { kept_until, .. } => Some(kept_until),
                Presence::Present { .. } => None,
            });
        let recovery = self.recovery.as_ref().map(|recovery| {
            recovery.since
                + if recovery.has_view_recovered {
                    MEMBER_TIMEOUT
                } else {
                    VIEW_RECOVERY
                }
        });
        let own = [
            self.peers.deadline(),
            self.ready_at(),
            recovery,
            self.cut_off.deadline(),
        ];
        others.chain(own.into_iter().flatten()).min()
    }

    /// Returns the next message to send, with its receiver.
    pub fn poll_message(&mut self) -> Option<(NodeName, Bytes)> {
        self.outgoing.pop_front()
    }

    /// Returns a number that changes whenever [`save`](Backlogs::save) should be called again.
    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// Returns the backlogs of the other members. A caller that keeps them on its disk and passes them to
    /// [`restore`](Backlogs::restore) keeps the order over a restart of all members.
    pub fn save(&self, now: Instant) -> Bytes {
        let (mut behind, extension) = self.passed_on(now, |other| !other.backlog.is_empty());
        // The marks are not saved, so a key whose wait they have ended would be awaited again.
        for Absent { name, backlog, .. } in &mut behind {
            let held = self.held_keys(&self.others[name]);
            *backlog = Backlog::new(held, backlog.records, backlog.delivered);
        }
        // An empty report outranks the backlog that a member which has stopped earlier may have saved.
        for (name, other) in &self.others {
            if other.backlog.is_empty() {
                behind.push(self.as_absent(now, name, other));
            }
        }
        wire::seal(&extension.add_to(now, &wire::encode_saved(behind)))
    }

    /// Takes the result of [`save`](Backlogs::save) from before a restart. The time in between does not count as
    /// waiting. A damaged state is ignored.
    pub fn restore(&mut self, now: Instant, saved: &[u8]) {
        if let Some(saved) = wire::unseal(saved)
            && let Ok((report, extension)) = Extension::split(now, saved)
            && let Ok(Message::Report { absent, .. }) = Message::decode(report)
        {
            self.keep_passed_on(now, absent, extension);
        }
        self.review(now);
    }

    /// Exchanges reports with all members before anything more is sent.
    pub(crate) fn begin_recovery(&mut self, now: Instant) {
        self.report_to_all(now);
        self.recovery = Some(Recovery {
            since: now,
            sequence: self.revision.sequence,
            has_view_recovered: false,
        });
    }

    /// Returns the reports of the chosen members, and the outcomes of copies, for other nodes or for the next start.
    fn passed_on(&self, now: Instant, is_chosen: fn(&Other) -> bool) -> (Vec<Absent>, Extension) {
        let mut absent = Vec::new();
        let mut extension = Extension {
            outcomes: self.outcomes.list(now),
            ..Extension::default()
        };
        for (name, other) in self.others.iter().filter(|(_, other)| is_chosen(other)) {
            absent.push(self.as_absent(now, name, other));
            if let Some(sender_state) = &other.sender_state {
                extension.absent.insert(name.clone(), sender_state.clone());
            }
        }
        (absent, extension)
    }

    fn keep_passed_on(&mut self, now: Instant, absent: Vec<Absent>, mut extension: Extension) {
        self.merge_marks(now, extension.marks);
        for (id, ended) in extension.outcomes {
            self.changes += u64::from(self.outcomes.keep(now, id, ended));
        }
        for member in absent {
            let sender_state = extension.absent.remove(&member.name);
            if member.name != self.me {
                self.keep_absent(now, member, sender_state);
            } else if member.revision.incarnation != self.revision.incarnation {
                self.keep_superseded(now, member, sender_state.as_ref());
            }
        }
    }

    /// Keeps the backlog of a member's earlier process under a name of its own, while a copy of it may be adopted. The
    /// later process may have lost its disk.
    fn keep_superseded(
        &mut self,
        now: Instant,
        member: Absent,
        sender_state: Option<&SenderState>,
    ) {
        let Some(sender_state) =
            sender_state.and_then(|sender_state| sender_state.superseded(&self.outcomes))
        else {
            return;
        };
        let earlier = Absent {
            name: superseded_name(&member.name, member.revision),
            kept_for: member.awaited_for,
            ..member
        };
        self.keep_absent(now, earlier, Some(sender_state));
    }

    pub(crate) fn report_to_all(&mut self, now: Instant) {
        self.peers.forget_attempts();
        self.report_by(now);
    }

    fn report_by(&mut self, due: Instant) {
        self.revision.sequence += 1;
        self.peers.schedule(self.revision.sequence, due);
    }

    /// Keeps the backlog that a member has reported itself.
    fn keep_own_report(
        &mut self,
        now: Instant,
        from: &NodeName,
        revision: Revision,
        backlog: Backlog,
        sender_state: Option<SenderState>,
    ) {
        if let Some(earlier) = self.others.get(from)
            && earlier.revision.incarnation != revision.incarnation
        {
            let sender_state = earlier.sender_state.clone();
            self.keep_superseded(
                now,
                self.as_absent(now, from, earlier),
                sender_state.as_ref(),
            );
        }
        let mut presence = Presence::Present { delivered_at: now };
        let before = self.others.get(from);
        if let Some(before) =
            before.filter(|before| before.revision.incarnation == revision.incarnation)
        {
            if before.revision > revision {
                return;
            }
            let mut awaited = self.awaited_keys(&before.backlog).peekable();
            let is_awaited = awaited.peek().is_some();
            let has_progressed = before.backlog.delivered != backlog.delivered
                || awaited.any(|(key, time)| !backlog.precedes(key, time.saturating_add(1)));
            drop(awaited);
            if !has_progressed && !before.backlog.is_empty() {
                presence = before.presence;
            } else if is_awaited {
                self.awaited_progress_at = now;
            }
        }
        if !(backlog.is_empty() && before.is_none_or(|before| before.backlog.is_empty())) {
            self.changes += 1;
        }
        if before.is_none_or(|before| before.backlog.oldest != backlog.oldest)
            && self.has_news_for(&backlog)
        {
            self.report_by(self.peers.next_report);
        }
        self.others.insert(
            from.clone(),
            Other {
                revision,
                backlog,
                sender_state,
                presence,
                is_awaited: true,
            },
        );
    }

    /// Keeps the backlog of a member that is gone for another node, or was saved before a restart.
    fn keep_absent(&mut self, now: Instant, member: Absent, sender_state: Option<SenderState>) {
        let Absent {
            name,
            revision,
            awaited_for,
            kept_for,
            backlog,
        } = member;
        let until = now + awaited_for.min(self.wait);
        match self.others.get_mut(&name) {
            // The sender waits for a backlog of which this node has the later report.
            Some(Other {
                revision: known,
                presence: Presence::Absent { .. },
                ..
            }) if *known > revision && until > now && !backlog.is_empty() => {
                self.report_by(self.peers.next_report);
            }
            Some(known) if known.revision >= revision => {
                if let Presence::Absent { awaited_until, .. } = &mut known.presence
                    && known.revision == revision
                {
                    *awaited_until = until.min(*awaited_until);
                    known.sender_state = known.sender_state.take().or(sender_state);
                }
            }
            // The clock was set back between two starts of the member, or this node's view is about to change.
            Some(Other {
                revision: known,
                presence: Presence::Present { .. },
                ..
            }) if known.incarnation != revision.incarnation => {}
            _ => {
                let kept_until = now + kept_for.min(self.wait + LISTED_FOR);
                let presence = Presence::Absent {
                    awaited_until: until,
                    kept_until,
                };
                self.others.insert(
                    name,
                    Other {
                        revision,
                        backlog,
                        sender_state,
                        presence,
                        is_awaited: true,
                    },
                );
                self.changes += 1;
            }
        }
    }

    fn as_absent(&self, now: Instant, name: &NodeName, other: &Other) -> Absent {
        let (awaited_for, kept_for) = match other.presence {
            Presence::Present { .. } => (self.wait, self.wait + LISTED_FOR),
            Presence::Absent { kept_until, .. } if !other.is_awaited => {
                (Duration::ZERO, kept_until.saturating_duration_since(now))
            }
            Presence::Absent {
                awaited_until,
                kept_until,
            } => (
                awaited_until.saturating_duration_since(now),
                kept_until.saturating_duration_since(now),
            ),
        };
        let backlog = match other.is_awaited {
            true => other.backlog.clone(),
            false => Backlog::new([], other.backlog.records, other.backlog.delivered),
        };
        Absent {
            name: name.clone(),
            revision: other.revision,
            awaited_for,
            kept_for,
            backlog,
        }
    }

    /// Finds the members that have gone or returned, and those that are not awaited any longer.
    fn review(&mut self, now: Instant) {
        let mut others = std::mem::take(&mut self.others);
        let mut has_lost_a_backlog = false;
        for (name, other) in &mut others {
            let incarnation = self.view.member(name).map(|member| member.node.incarnation);
            match (
                other.presence,
                incarnation == Some(other.revision.incarnation),
            ) {
                (Presence::Absent { .. }, true) => {
                    other.presence = Presence::Present { delivered_at: now }
                }
                (Presence::Present { .. }, false) => {
                    let awaited_until = now + self.wait;
                    other.presence = Presence::Absent {
                        awaited_until,
                        kept_until: awaited_until + LISTED_FOR,
                    };
                    has_lost_a_backlog |= !other.backlog.is_empty();
                }
                _ => {}
            }
            let is_awaited = self.awaited_until(other).is_none_or(|until| now < until);
            self.changes += u64::from(is_awaited != other.is_awaited && !other.backlog.is_empty());
            other.is_awaited = is_awaited;
        }
        self.others = others;
        self.forget(now);
        if has_lost_a_backlog {
            // The marks can end the wait for its keys now.
            self.changes += 1;
            // A member that has just started may not have had a report of the one that is gone.
            self.report_by(self.peers.next_report);
        }
        let has_heard_all = !self.peers.is_empty() && self.peers.have_answered();
        if has_heard_all || self.ready_at().is_some_and(|at| at <= now) {
            self.starting_since = None;
        }
        if let Some(recovery) = &mut self.recovery {
            recovery.has_view_recovered = now >= recovery.since + VIEW_RECOVERY;
            let is_informed =
                self.peers.have_answered() && self.peers.have_received(recovery.sequence);
            if recovery.has_view_recovered && is_informed || now >= recovery.since + MEMBER_TIMEOUT
            {
                self.recovery = None;
            }
        }
        #[cfg(feature = "testing")]
        self.check_waits(now);
    }

    fn forget(&mut self, now: Instant) {
        let mut absent = Vec::new();
        for (name, other) in &self.others {
            if let Presence::Absent { kept_until, .. } = other.presence {
                absent.push((
                    kept_until > now,
                    !other.backlog.is_empty(),
                    kept_until,
                    name.clone(),
                ));
            }
        }
        absent.sort_unstable();
        let too_many = absent.len().saturating_sub(ABSENT_MAX);
        for (index, (is_kept, has_backlog, _, name)) in absent.into_iter().enumerate() {
            if !is_kept || index < too_many {
                self.others.remove(&name);
                self.changes += u64::from(has_backlog);
            }
        }
    }

    /// Returns the end of the wait for a member, or `None` if there is none in sight.
    fn awaited_until(&self, other: &Other) -> Option<Instant> {
        let awaited_until = match other.presence {
            Presence::Present { delivered_at } => return self.standstill_end(delivered_at),
            Presence::Absent { awaited_until, .. } => awaited_until,
        };
        // The stored time is that of the longest wait.
        let after = |wait| {
            let shortened = awaited_until.checked_sub(self.wait.saturating_sub(wait));
            shortened.unwrap_or(awaited_until)
        };
        let is_present = |name: &NodeName| self.view.member(name).is_some();
        let sender_state = other.sender_state.as_ref();
        let wait = sender_state.and_then(|state| state.wait(&self.outcomes, is_present));
        let end = wait.map_or(awaited_until, after);
        let standstill_end = self.standstill_end(after(Duration::ZERO));
        Some(standstill_end.map_or(end, |standstill_end| standstill_end.min(end)))
    }

    /// Returns the end of the wait for a backlog that has made no progress since this time, or `None` while the destination
    /// takes nothing from this node either.
    pub(crate) fn standstill_end(&self, since: Instant) -> Option<Instant> {
        let patience = match self.is_pressed {
            true => STANDSTILL_WHEN_PRESSED,
            // The member may itself be waiting for one that is gone, so its time is longer.
            false => STANDSTILL_MIN.max(2 * self.wait),
        };
        let since = since.max(self.awaited_progress_at);
        Some(since.max(self.delivering_since?) + patience)
    }

    /// Returns the time at which a node that is starting goes on without further reports.
    fn ready_at(&self) -> Option<Instant> {
        Some(
            self.starting_since?
                + if self.peers.is_empty() {
                    JOIN_PATIENCE
                } else {
                    MEMBER_TIMEOUT
                },
        )
    }
}

/// Returns the name under which the backlog of a member's earlier process is kept.
fn superseded_name(name: &NodeName, revision: Revision) -> NodeName {
    let name = name.as_str();
    let start = (0..=SUPERSEDED_NAME_BYTES)
        .rev()
        .find_map(|end| name.get(..end));
    format!("{}#{}", start.unwrap_or_default(), revision.incarnation).into()
}
