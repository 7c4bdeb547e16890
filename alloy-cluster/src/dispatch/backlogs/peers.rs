//! Which members have this node's last report, and when it is sent again. At most one report is on its way to a member.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::membership::{Node, NodeName, View};
use crate::timeouts::RETRY_INTERVAL;

/// The most bytes of reports per second, to all members together. Five members with 10,000 keys each then report
/// every 160 ms.
const BYTES_PER_SECOND: f64 = 4e6;
/// The shortest time between two changed reports. After a split, two backlogs of a key take turns at this pace.
const PAUSE_MIN: Duration = Duration::from_millis(25);
/// The longest absence from the view after which a member's last answer still counts. The member has not noticed such an
/// absence, so it does not answer again.
const SHORT_ABSENCE: Duration = Duration::from_secs(2);

/// The other members that are admitted.
pub(super) struct Peers {
    by_name: BTreeMap<NodeName, Peer>,
    /// The members that have just vanished from the view, with the time of that.
    vanished: BTreeMap<NodeName, (Peer, Instant)>,
    /// The earliest time for a changed report.
    pub(super) next_report: Instant,
}

struct Peer {
    incarnation: u64,
    /// The sequence number of the last report that the member has received.
    received: u64,
    send_at: Option<Instant>,
    unanswered: u32,
    answer: Answer,
}

/// The information that a member has given about itself.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Answer {
    Nothing,
    Backlog,
    NoDestination,
}

impl Peers {
    pub(super) fn new(now: Instant) -> Self {
        Peers {
            by_name: BTreeMap::new(),
            vanished: BTreeMap::new(),
            next_report: now,
        }
    }

    /// Returns true if a member that has not told its backlog yet is missing in the view.
    pub(super) fn has_lost_unknown(&self, view: &View) -> bool {
        self.by_name
            .iter()
            .any(|(name, peer)| peer.answer == Answer::Nothing && view.member(name).is_none())
    }

    /// Follows the view. A new or restarted member gets a report at once.
    pub(super) fn follow(&mut self, now: Instant, view: &View, me: &NodeName) {
        self.vanished.retain(|_, (_, at)| now < *at + SHORT_ABSENCE);
        for (name, peer) in std::mem::take(&mut self.by_name) {
            let incarnation = view.member(&name).map(|member| member.node.incarnation);
            if incarnation == Some(peer.incarnation) {
                self.by_name.insert(name, peer);
            } else if peer.answer == Answer::Backlog {
                self.vanished.insert(name, (peer, now));
            }
        }
        for node in view.members().iter().map(|member| &member.node) {
            if node.name != *me && view.is_admitted(&node.name) {
                self.peer(now, node);
            }
        }
    }

    /// Sends the report with this sequence number by `due` to the members that lack it.
    pub(super) fn schedule(&mut self, sequence: u64, due: Instant) {
        for peer in self.by_name.values_mut() {
            if peer.received < sequence
                && peer.unanswered == 0
                && peer.answer != Answer::NoDestination
            {
                peer.send_at = Some(peer.send_at.map_or(due, |at| at.min(due)));
            }
        }
    }

    /// Forgets the reports that are on their way or were refused, so that the next one goes to all without a pause.
    pub(super) fn forget_attempts(&mut self) {
        for peer in self.by_name.values_mut() {
            peer.unanswered = 0;
            if peer.answer == Answer::NoDestination {
                peer.answer = Answer::Nothing;
            }
        }
    }

    /// Returns the members to which the report has to be sent.
    pub(super) fn take_due(&mut self, now: Instant) -> Vec<NodeName> {
        let mut due = Vec::new();
        for (name, peer) in &mut self.by_name {
            if peer.send_at.is_some_and(|at| at <= now) {
                peer.send_at = Some(now + RETRY_INTERVAL * (1 << peer.unanswered.min(3)));
                peer.unanswered += 1;
                due.push(name.clone());
            }
        }
        due
    }

    /// Notes that reports of this total size were sent.
    pub(super) fn handle_sent(&mut self, now: Instant, bytes: usize) {
        self.next_report =
            now + PAUSE_MIN.max(Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND));
    }

    /// Notes that a member has the report `received`, while `sequence` is the newest.
    pub(super) fn handle_received(&mut self, from: &NodeName, received: u64, sequence: u64) {
        let Some(peer) = self.by_name.get_mut(from) else {
            return;
        };
        peer.received = peer.received.max(received);
        peer.unanswered = 0;
        peer.send_at = (peer.received < sequence).then_some(self.next_report);
    }

    /// Notes a report of a member. A member that has ignored this node's reports so far gets one at once.
    /// Returns true in that case.
    pub(super) fn handle_report(&mut self, now: Instant, from: &Node, has_backlog: bool) -> bool {
        // The view may not show yet that the member understands reports.
        let peer = self.peer(now, from);
        if peer.answer == Answer::NoDestination {
            (peer.answer, peer.received) = (Answer::Nothing, 0);
        }
        let lacks_report = peer.received == 0 || peer.unanswered > 1;
        if lacks_report {
            peer.send_at = Some(now);
        }
        if has_backlog {
            peer.answer = Answer::Backlog;
        }
        lacks_report
    }

    pub(super) fn handle_no_destination(&mut self, from: &NodeName) {
        // A member keeps a destination until it restarts, so this answer may be late.
        if let Some(peer) = self
            .by_name
            .get_mut(from)
            .filter(|peer| peer.answer == Answer::Nothing)
        {
            (peer.answer, peer.send_at, peer.unanswered) = (Answer::NoDestination, None, 0);
        }
    }

    /// Returns true if all members that need it have the report with this sequence number.
    pub(super) fn have_received(&self, sequence: u64) -> bool {
        self.by_name
            .values()
            .all(|peer| peer.received >= sequence || peer.answer == Answer::NoDestination)
    }

    /// Returns true if each member has told its backlog, or that it has no such destination.
    pub(super) fn have_answered(&self) -> bool {
        self.by_name
            .values()
            .all(|peer| peer.answer != Answer::Nothing)
    }

    pub(super) fn has_destination(&self, name: &NodeName) -> bool {
        self.by_name
            .get(name)
            .is_some_and(|peer| peer.answer == Answer::Backlog)
    }

    /// Returns true if a report to the member had to be repeated, and still has no answer.
    #[cfg_attr(not(feature = "wal"), allow(dead_code))]
    pub(super) fn is_silent(&self, name: &NodeName) -> bool {
        let peer = self.by_name.get(name);
        peer.is_some_and(|peer| peer.unanswered > 1)
    }

    /// Returns true if the member has confirmed a report since it has come into the view.
    #[cfg_attr(not(feature = "wal"), allow(dead_code))]
    pub(super) fn has_confirmed(&self, name: &NodeName) -> bool {
        self.by_name.get(name).is_some_and(|peer| peer.received > 0)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.by_name.values().filter_map(|peer| peer.send_at).min()
    }

    fn peer(&mut self, now: Instant, node: &Node) -> &mut Peer {
        let answer = match self.vanished.remove(&node.name) {
            Some((peer, _)) if peer.incarnation == node.incarnation => peer.answer,
            _ => Answer::Nothing,
        };
        self.by_name.entry(node.name.clone()).or_insert(Peer {
            incarnation: node.incarnation,
            received: 0,
            send_at: Some(now),
            unanswered: 0,
            answer,
        })
    }
}
