//! The members that can write series for each other, as this member knows them. Without I/O.
//!
//! Each member tells each other member its status, and gets that member's status as the reply:
//!
//! ```text
//! status: number (8 bytes), destination (8), ability (1)
//! ```

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};

/// The time after a change in which members may disagree about the owners.
const SETTLING: Duration = Duration::from_secs(5);
/// The time for which a member whose receivers have refused samples leaves its series to others.
const REFUSING: Duration = Duration::from_secs(30);
/// A pause between two ticks after which other members may have taken this one for dead.
const STALL: Duration = Duration::from_millis(1500);

/// The number of the next status. It belongs to the process, so that it also grows when a component is built again.
static NEXT_NUMBER: AtomicU64 = AtomicU64::new(0);

/// Tells whether a member can write. The members with the best ability own the series.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Ability {
    /// The component has stopped.
    Stopped,
    /// The receivers have refused samples lately.
    Refusing,
    Writing,
}

/// The status that a member sends to the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Status {
    /// The sequence number. A status replaces those of the same process with a lower number.
    pub(super) number: u64,
    /// A hash of all settings that determine the series and their endpoints.
    pub(super) destination: u64,
    pub(super) ability: Ability,
}

/// Another member.
struct Peer {
    incarnation: u64,
    /// `None` if the member has not answered yet, or does not have the component.
    status: Option<Status>,
    /// The number of this member's status that the peer has got.
    notified: Option<u64>,
    is_being_notified: bool,
}

/// This member and the others.
pub(super) struct Writers {
    me: String,
    own: Status,
    peers: HashMap<String, Peer>,
    /// True if a member has not passed the check at the join yet, so its destination is not known.
    has_unknown_member: bool,
    refused: Option<Instant>,
    ticked: Instant,
    /// The time of the last change that may have moved series, and the number of such changes.
    changed: Instant,
    changes: u64,
}

impl Status {
    fn new(destination: u64, ability: Ability) -> Self {
        Status {
            number: NEXT_NUMBER.fetch_add(1, Ordering::Relaxed),
            destination,
            ability,
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        [
            &self.number.to_le_bytes()[..],
            &self.destination.to_le_bytes(),
            &[self.ability as u8],
        ]
        .concat()
    }

    /// Reads a status from the start of the bytes.
    pub(super) fn decode(bytes: &mut Bytes) -> Option<Self> {
        let (number, destination) = (bytes.try_get_u64_le().ok()?, bytes.try_get_u64_le().ok()?);
        let abilities = [Ability::Stopped, Ability::Refusing, Ability::Writing];
        Some(Status {
            number,
            destination,
            ability: *abilities.get(usize::from(bytes.try_get_u8().ok()?))?,
        })
    }
}

impl Writers {
    pub(super) fn new(me: String, destination: u64, now: Instant) -> Self {
        Writers {
            me,
            own: Status::new(destination, Ability::Writing),
            peers: HashMap::new(),
            has_unknown_member: false,
            refused: None,
            ticked: now,
            changed: now,
            changes: 0,
        }
    }

    pub(super) fn own(&self) -> Status {
        self.own
    }

    /// Returns a number that grows whenever series may have moved.
    pub(super) fn changes(&self) -> u64 {
        self.changes
    }

    /// Sets the other members that are admitted, with their incarnations, and the number of all other members.
    pub(super) fn set_members(&mut self, members: &[(&str, u64)], all: usize, now: Instant) {
        let mut before = std::mem::take(&mut self.peers);
        for (name, incarnation) in members.iter().copied() {
            let known = before
                .remove(name)
                .filter(|peer| peer.incarnation == incarnation);
            let new = Peer {
                incarnation,
                status: None,
                notified: None,
                is_being_notified: false,
            };
            self.peers.insert(name.to_owned(), known.unwrap_or(new));
        }
        self.has_unknown_member = all > members.len();
        self.note_change(now);
    }

    /// Sets the destination of this member.
    pub(super) fn set_destination(&mut self, destination: u64, now: Instant) {
        self.set_own(destination, self.own.ability, now);
    }

    /// Handles that the receivers of this member have refused samples.
    pub(super) fn handle_refusal(&mut self, now: Instant) {
        self.refused = Some(now);
        self.set_own(
            self.own.destination,
            self.own.ability.min(Ability::Refusing),
            now,
        );
    }

    /// Handles that the component has stopped.
    pub(super) fn handle_stop(&mut self, now: Instant) {
        self.set_own(self.own.destination, Ability::Stopped, now);
    }

    /// Handles the passing of time. It has to be called at least once a second. After a stall, it returns the time until which
    /// other members may write the same points as this one, because they have got no answer.
    pub(super) fn handle_tick(&mut self, now: Instant) -> Option<Instant> {
        let was_stalled = now.saturating_duration_since(self.ticked) > STALL;
        if was_stalled {
            self.note_change(now);
        }
        self.ticked = now;
        if self.own.ability == Ability::Refusing
            && self.refused.is_some_and(|since| since + REFUSING <= now)
        {
            self.set_own(self.own.destination, Ability::Writing, now);
        }
        was_stalled.then_some(now + SETTLING)
    }

    /// Handles the status of another member. One that is not in the view yet is asked when it gets there.
    pub(super) fn handle_status(&mut self, name: &str, status: Status, now: Instant) {
        let Some(peer) = self.peers.get_mut(name) else {
            return;
        };
        if peer.status.is_none_or(|known| known.number < status.number) {
            peer.status = Some(status);
            self.note_change(now);
        }
    }

    /// Handles that a member has not taken data: its status may have changed.
    pub(super) fn ask_again(&mut self, name: &str) {
        if let Some(peer) = self.peers.get_mut(name) {
            peer.notified = None;
        }
    }

    /// Handles that a member does not have the component. It tells its status when it gets one.
    pub(super) fn forget_status(&mut self, name: &str, now: Instant) {
        if self
            .peers
            .get_mut(name)
            .and_then(|peer| peer.status.take())
            .is_some()
        {
            self.ask_again(name);
            self.note_change(now);
        }
    }

    /// Returns the members that have to be told this member's status, with their incarnations. Each attempt ends with
    /// [`Writers::handle_notified`].
    pub(super) fn poll_unnotified(&mut self) -> Vec<(String, u64)> {
        let mut unnotified = Vec::new();
        for (name, peer) in &mut self.peers {
            if peer.notified != Some(self.own.number) && !peer.is_being_notified {
                peer.is_being_notified = true;
                unnotified.push((name.clone(), peer.incarnation));
            }
        }
        unnotified
    }

    /// Ends an attempt to tell a member the status with this number; `None` means that it has failed. Returns false if
    /// the member has restarted or left in the meantime.
    pub(super) fn handle_notified(
        &mut self,
        name: &str,
        incarnation: u64,
        number: Option<u64>,
    ) -> bool {
        let Some(peer) = self
            .peers
            .get_mut(name)
            .filter(|peer| peer.incarnation == incarnation)
        else {
            return false;
        };
        (peer.notified, peer.is_being_notified) = (number, false);
        true
    }

    /// Returns the members that share the series: those with this member's destination and the best ability.
    pub(super) fn owners(&self) -> Vec<&str> {
        let peers = self
            .peers
            .iter()
            .filter_map(|(name, peer)| Some((name.as_str(), peer.status?)));
        let all = peers.chain([(self.me.as_str(), self.own)]);
        let alike: Vec<_> = all
            .filter(|(_, status)| status.destination == self.own.destination)
            .collect();
        let best = alike.iter().map(|(_, status)| status.ability).max();
        alike
            .into_iter()
            .filter(|(_, status)| Some(status.ability) == best)
            .map(|(name, _)| name)
            .collect()
    }

    /// Returns the other members that have the component, with their incarnations.
    pub(super) fn with_component(&self) -> Vec<(String, u64)> {
        let peers = self.peers.iter().filter(|(_, peer)| peer.status.is_some());
        peers
            .map(|(name, peer)| (name.clone(), peer.incarnation))
            .collect()
    }

    /// Returns the incarnation of another member, unless it is gone or its component has stopped.
    pub(super) fn running_incarnation(&self, name: &str) -> Option<u64> {
        let peer = self.peers.get(name)?;
        (peer.status?.ability != Ability::Stopped).then_some(peer.incarnation)
    }

    /// Returns the number of members with another destination.
    pub(super) fn different(&self) -> usize {
        let statuses = self.peers.values().filter_map(|peer| peer.status);
        statuses
            .filter(|status| status.destination != self.own.destination)
            .count()
    }

    /// Returns true if members may still disagree about the owners.
    pub(super) fn is_settling(&self, now: Instant) -> bool {
        now < self.changed + SETTLING
    }

    /// Returns the time from which no other member writes the series of this one, or `None` if one may do so at any time. Two
    /// destinations may lead to the same series, for example while a new relabelling rule is rolled out.
    pub(super) fn sole_since(&self) -> Option<Instant> {
        (!self.has_unknown_member && self.different() == 0).then_some(self.changed + SETTLING)
    }

    fn set_own(&mut self, destination: u64, ability: Ability, now: Instant) {
        if (destination, ability) != (self.own.destination, self.own.ability) {
            self.own = Status::new(destination, ability);
            self.note_change(now);
        }
    }

    fn note_change(&mut self, now: Instant) {
        self.changed = now;
        self.changes += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn owners(writers: &Writers) -> String {
        let mut owners = writers.owners();
        owners.sort_unstable();
        owners.join(" ")
    }

    #[test]
    fn members_with_the_same_destination_and_the_best_ability_share_the_resources() {
        let now = Instant::now();
        let mut writers = Writers::new("me".to_owned(), 7, now);
        writers.set_members(&[("alike", 1), ("different", 1), ("silent", 1)], 3, now);
        let before = Status::new(7, Ability::Writing);
        writers.handle_status("alike", before, now);
        writers.handle_status("different", Status::new(8, Ability::Writing), now);
        assert_eq!(owners(&writers), "alike me");
        writers.handle_refusal(now);
        assert_eq!(owners(&writers), "alike");
        writers.handle_status("alike", Status::new(7, Ability::Refusing), now);
        writers.handle_status("alike", before, now);
        assert_eq!(owners(&writers), "alike me", "a fault of all moves nothing");
        writers.handle_tick(now + REFUSING);
        assert_eq!(owners(&writers), "me");
    }

    #[test]
    fn a_member_is_told_once_and_again_after_a_change_or_its_restart() {
        let now = Instant::now();
        let mut writers = Writers::new("me".to_owned(), 7, now);
        writers.set_members(&[("other", 1)], 1, now);
        assert_eq!(
            (
                writers.poll_unnotified().len(),
                writers.poll_unnotified().len()
            ),
            (1, 0)
        );
        assert!(writers.handle_notified("other", 1, Some(writers.own().number)));
        assert_eq!(writers.poll_unnotified(), []);
        writers.set_destination(8, now);
        assert_eq!(writers.poll_unnotified().len(), 1);
        writers.set_members(&[("other", 2)], 1, now);
        assert!(!writers.handle_notified("other", 1, Some(writers.own().number)));
        assert_eq!(writers.poll_unnotified(), [("other".to_owned(), 2)]);
    }

    #[test]
    fn others_may_write_after_a_stall_and_while_their_version_or_destination_differs() {
        let start = Instant::now();
        let mut writers = Writers::new("me".to_owned(), 7, start);
        assert_eq!(writers.handle_tick(start + STALL), None);
        assert_eq!(writers.sole_since(), Some(start + SETTLING));
        let now = start + 3 * STALL;
        assert_eq!(writers.handle_tick(now), Some(now + SETTLING));
        assert_eq!(writers.sole_since(), Some(now + SETTLING));
        writers.set_members(&[], 1, now);
        assert_eq!(writers.sole_since(), None);
        writers.set_members(&[("other", 1)], 1, now);
        assert_eq!(writers.sole_since(), Some(now + SETTLING));
        writers.handle_status("other", Status::new(8, Ability::Writing), now);
        assert_eq!(writers.sole_since(), None);
    }
}
