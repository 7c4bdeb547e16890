//! [`Handover`]: the functions that the caller uses.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::ability::Failures;
use super::attachments::Attachments;
use super::confirmations::Unconfirmed;
use super::costs::Costs;
use super::eligibility::Eligibility;
use super::entry::{Entry, Held, Role};
use super::key_sets::KeySets;
use super::outbox::Outbox;
use super::pins::Pins;
use super::replicas::Replicas;
use super::rules::{OtherRules, Rules};
use super::saved::Restart;
use super::types::{
    Activity, Event, HandoverOptions, HandoverStats, KeyStatus, STATE_BYTES_MAX, Version,
};
use super::wire::Message;
use super::zones::Zones;
use crate::members::event::ClusterEvent;
use crate::wire::codec::CodecError;
use crate::{Key, NodeName, Phase, Sharder, View};

/// Interval at which the deadlines of claims are checked while there are any. Deadlines are exact to this time.
pub(super) const TICK: Duration = Duration::from_millis(100);
/// Interval at which this node reminds the owner of a key that this node still acts on it.
pub(super) const REMIND_INTERVAL: Duration = Duration::from_secs(2);
/// The number of events for which the queue keeps memory when it is empty.
const EVENTS_KEPT: usize = 64;
/// Interval at which the states of unused keys are checked for removal.
const FORGET_TICK: Duration = Duration::from_secs(30);

/// A handover moves the keys of one group, with their states, between the nodes of a cluster. There is one
/// instance per node and group. All nodes use the same group, sharder and options. The documentation of the
/// module shows the states of a key.
///
/// # Promises
/// 1. While the views agree and messages arrive, no two nodes act on one key.
/// 2. A key that moves between living nodes starts with exactly the state with which its previous owner stopped.
/// 3. After a crash, a key starts with a copy that is at most one replicate interval and one message old.
/// 4. An owner that does not answer causes a delay of at most `claim_timeout`. An owner that answers but does not stop
///    causes a delay of at most `claim_patience`.
/// 5. A key that its owner does not know, or whose owner [cannot work](Handover::report_failure), goes to the next
///    member in rank that knows it and can work.
/// 6. A node that was stalled or cut off claims its keys again [before it acts](Handover::may_act).
/// 7. [Saved states](Handover::expect_saved_states) survive a restart of all members in any order.
/// 8. A key with a [zone](Handover::set_zones) belongs to a member in that zone, if one can work on it.
///
/// During a partition, both sides may act on a key. After it, the owner keeps the newer state.
///
/// A handover needs about 270 bytes plus the state (at most 64 KiB) for each key of the set, and for at most
/// `unknown_keys_max` other keys.
pub struct Handover {
    pub(super) me: NodeName,
    pub(super) options: HandoverOptions,
    pub(super) sharder: Arc<dyn Sharder>,
    pub(super) view: Arc<View>,
    /// The values are boxed: a map is half empty, and there are tens of thousands of large entries.
    pub(super) entries: BTreeMap<Key, Box<Entry>>,
    pub(super) outbox: Outbox,
    pub(super) replicas: Replicas,
    pub(super) events: VecDeque<Event>,
    pub(super) claiming: BTreeSet<Key>,
    pub(super) misplaced: BTreeSet<Key>,
    pub(super) asked: BTreeSet<Key>,
    pub(super) unconfirmed: Unconfirmed,
    pub(super) restart: Restart,
    pub(super) failures: Failures,
    pub(super) key_sets: KeySets,
    pub(super) eligibility: Eligibility,
    /// True if all members that own keys rank by zones and pins.
    pub(super) all_know_placement: bool,
    pub(super) zones: Zones,
    pub(super) pins: Pins,
    pub(super) costs: Costs,
    pub(super) attachments: Attachments,
    pub(super) rules: Rules,
    pub(super) other_rules: OtherRules,
    pub(super) reports: VecDeque<ClusterEvent>,
    pub(super) stats: HandoverStats,
    pub(super) tick_at: Option<Instant>,
    pub(super) remind_at: Option<Instant>,
    /// The time of this node's last interruption, and the time until which it claims no keys after it.
    pub(super) interrupted_at: Option<Instant>,
    pub(super) recovered_at: Option<Instant>,
    pub(super) prefers_handed_states: bool,
    unknown: usize,
    forget_at: Option<Instant>,
}

impl std::fmt::Debug for Handover {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Handover")
            .field("me", &self.me)
            .field("keys", &self.entries.len())
            .finish_non_exhaustive()
    }
}

impl Handover {
    /// Creates a handover without keys and without members.
    pub fn new(me: NodeName, options: HandoverOptions, sharder: Arc<dyn Sharder>) -> Self {
        let rules = Rules::of(&*sharder, &options);
        Handover {
            me,
            options,
            sharder,
            view: Arc::new(View::new(0, Vec::new())),
            entries: BTreeMap::new(),
            outbox: Outbox::default(),
            replicas: Replicas::default(),
            events: VecDeque::new(),
            claiming: BTreeSet::new(),
            misplaced: BTreeSet::new(),
            asked: BTreeSet::new(),
            unconfirmed: Unconfirmed::default(),
            restart: Restart::default(),
            failures: Failures::default(),
            key_sets: KeySets::default(),
            eligibility: Eligibility::default(),
            all_know_placement: false,
            zones: Zones::default(),
            pins: Pins::default(),
            costs: Costs::default(),
            attachments: Attachments::default(),
            rules,
            other_rules: OtherRules::default(),
            reports: VecDeque::new(),
            stats: HandoverStats::default(),
            tick_at: None,
            remind_at: None,
            interrupted_at: None,
            recovered_at: None,
            prefers_handed_states: false,
            unknown: 0,
            forget_at: None,
        }
    }

    /// Makes a key keep the state of the member that acts on it or has just stopped it, whatever its version. This suits
    /// states that only follow the clock, such as the time of the last poll. By default the higher version wins, which
    /// protects a position from a member that had to start without it.
    pub fn prefer_handed_states(&mut self) {
        self.prefers_handed_states = true;
    }

    /// Sets all keys of the group in the whole cluster, as far as this node knows them. Removed keys are stopped,
    /// and their states are kept for `forget_after`.
    pub fn set_keys(&mut self, now: Instant, keys: impl IntoIterator<Item = Key>) {
        let keys: BTreeSet<Key> = keys.into_iter().collect();
        self.follow_keys(now, &keys);
        let gone: Vec<Key> = self
            .entries
            .iter()
            .filter(|(key, entry)| entry.wanted && !keys.contains(key))
            .map(|(key, _)| *key)
            .collect();
        for key in gone {
            self.entry(now, key).wanted = false;
            self.unknown += 1;
            self.place(now, key);
        }
        for key in keys {
            let is_known = self.entries.contains_key(&key);
            let entry = self.entry(now, key);
            if !entry.wanted {
                (entry.wanted, entry.wanted_at) = (true, now);
                self.unknown -= usize::from(is_known);
                self.place(now, key);
            }
        }
        self.digest_zones();
        self.schedule_forgetting(now);
    }

    /// Sets the current view of the cluster.
    pub fn set_view(&mut self, now: Instant, view: Arc<View>) {
        let is_same = view.digest() == self.view.digest();
        let restarted = self.view.members().iter().filter_map(|old| {
            let new = view.member(&old.node.name)?;
            (new.node.incarnation != old.node.incarnation).then(|| old.node.name.clone())
        });
        let restarted: BTreeSet<NodeName> = restarted.collect();
        let before = std::mem::replace(&mut self.view, view);
        let is_interrupted = self.view.interruptions > before.interruptions;
        if is_same && !is_interrupted {
            return;
        }
        let view = self.view.clone();
        self.outbox.retain(|name| view.member(name).is_some());
        self.unconfirmed.follow(&view);
        self.other_rules
            .retain(|name| view.member(name).is_some() && !restarted.contains(name));
        let had_obstacles = self.has_obstacles();
        self.follow_versions();
        let pinned: Vec<Key> = self.pins.keys().collect();
        self.follow_pins(&restarted);
        self.follow_members(now);
        self.review_zones();
        if is_interrupted {
            self.ask_again(now);
        }
        self.follow_restart(now, &before);
        if had_obstacles || !self.zones.by_key.is_empty() {
            self.place_all(now);
        } else {
            self.affected(&before)
                .into_iter()
                .for_each(|key| self.place(now, key));
            self.place_known(now, pinned);
        }
        self.remove_needless_pins(now);
        self.renew_second_copies(now);
        if !restarted.is_empty() {
            self.loans_forgotten(now, &restarted);
            // A successor that restarted has lost its copies.
            let lost = |entry: &Entry| {
                entry
                    .keeper(&self.me)
                    .is_some_and(|name| restarted.contains(name))
            };
            let again: Vec<Key> = self
                .entries
                .iter()
                .filter(|(_, entry)| lost(entry))
                .map(|(key, _)| *key)
                .collect();
            for key in again {
                self.replicas.forget_key(key);
                self.mark_changed(now, key);
            }
        }
    }

    /// Stores the newest state of a key on which this node acts. The successor receives it within one replicate
    /// interval. A state of another key is ignored. A state longer than [`STATE_BYTES_MAX`] is ignored and
    /// counted.
    pub fn update_state(&mut self, now: Instant, key: Key, state: Bytes) {
        if state.len() > STATE_BYTES_MAX {
            self.stats.states_refused += 1;
            return;
        }
        let me = self.me.clone();
        let Some(entry) = self.entries.get_mut(&key) else {
            return;
        };
        if !entry.acts() {
            return;
        }
        entry.write(me, state);
        self.restart.note_change(key);
        self.mark_changed(now, key);
    }

    /// Offers a state from this node's disk, with its version, that was saved before a restart. The state is used
    /// if no newer one is known when the key starts. For a restart of all members, see
    /// [`expect_saved_states`](Handover::expect_saved_states).
    pub fn offer_state(&mut self, now: Instant, key: Key, state: Bytes, version: Version) {
        if self.has_room_for(key) {
            self.keep_saved(now, key, version, state);
        }
    }

    /// Discards the state of a key on which this node does not act.
    pub fn forget_state(&mut self, key: Key) {
        if let Some(entry) = self.entries.get_mut(&key)
            && !entry.acts()
        {
            entry.copy = None;
        }
    }

    /// Confirms that the caller has stopped a key and flushed its data after [`Event::Stop`]. With `None`, the
    /// state of the last update is kept.
    pub fn handle_stopped(&mut self, now: Instant, key: Key, state: Option<Bytes>) {
        self.stopped(
            now,
            key,
            state.filter(|state| state.len() <= STATE_BYTES_MAX),
        );
    }

    /// Processes a message that a peer returned from [`poll_message`](Handover::poll_message). Late, duplicate,
    /// reordered and damaged messages are safe. Messages from nodes that are not in the view are ignored.
    pub fn handle_message(&mut self, now: Instant, from: &NodeName, message: &[u8]) {
        let is_member = *from != self.me && self.view.member(from).is_some();
        let message = if is_member {
            Message::decode(message)
        } else {
            Err(CodecError::Malformed)
        };
        match message {
            Ok(Message::Claim(keys)) => {
                self.tell_expected(from);
                keys.into_iter()
                    .for_each(|key| self.handle_claim(now, from, key));
            }
            Ok(Message::Acting(keys)) => {
                keys.into_iter()
                    .for_each(|key| self.handle_acting(now, from, key));
            }
            Ok(Message::Answer(answers)) => {
                answers
                    .into_iter()
                    .for_each(|answer| self.handle_answer(now, from, answer));
            }
            Ok(Message::Offer(keys)) => keys
                .into_iter()
                .for_each(|key| self.handle_offer(from, key)),
            Ok(Message::Replicate { batch, copies }) => {
                self.handle_copies(now, from, batch, copies)
            }
            Ok(Message::Replicated { batch }) => self.handle_replicated(from, batch),
            Ok(Message::Taken(keys)) => {
                self.handle_taken(from, keys);
                self.send_attachments(now);
            }
            Ok(Message::Pins(terms)) => self.handle_pins(now, from, terms),
            Ok(Message::Attachment { key, bytes }) => self.handle_attachment(from, key, bytes),
            Ok(Message::Rules(rules)) => self.handle_rules(from, rules),
            Ok(Message::Expected(names)) => self.handle_expected(now, from, names),
            Ok(Message::Established) => self.handle_established(now),
            Ok(Message::Summary(summary)) => self.handle_summary(now, from, summary),
            Ok(Message::Buckets { digest, sums }) => self.handle_buckets(from, digest, &sums),
            Ok(Message::Keys(reply)) => self.handle_keys(now, from, reply),
            // A newer member does not rely on the receipt of such a message.
            Err(CodecError::Unknown) => {}
            Err(_) => self.stats.messages_refused += 1,
        }
    }

    /// Does all work that is due at `now`.
    pub fn handle_timeout(&mut self, now: Instant) {
        if self.tick_at.is_some_and(|at| at <= now) {
            self.tick_at = None;
            self.check_claims(now);
            self.hand_over_again(now);
            self.send_attachments(now);
        }
        if self.remind_at.is_some_and(|at| at <= now) {
            self.remind_at = None;
            self.remind_owners(now);
        }
        self.replicate(now);
        self.check_restart(now);
        self.check_recovery(now);
        self.compare_keys(now);
        if self.forget_at.is_some_and(|at| at <= now) {
            self.forget_at = None;
            self.forget(now);
        }
    }

    /// Returns the time at which [`handle_timeout`](Handover::handle_timeout) has to be called next.
    pub fn poll_deadline(&self) -> Option<Instant> {
        let deadlines = [
            self.tick_at,
            self.remind_at,
            self.replicas.flush_at,
            self.forget_at,
        ];
        deadlines
            .into_iter()
            .chain([
                self.restart.deadline(),
                self.recovered_at,
                self.key_sets.round_at,
            ])
            .flatten()
            .min()
    }

    /// Returns the next request to the caller.
    pub fn poll_event(&mut self) -> Option<Event> {
        let event = self.events.pop_front();
        if self.events.is_empty() {
            // All keys start at once, and then hardly any for a long time.
            self.events.shrink_to(EVENTS_KEPT);
        }
        event
    }

    /// Returns the next message to send, with its receiver.
    pub fn poll_message(&mut self) -> Option<(NodeName, Bytes)> {
        if let Some((name, pins)) = self.poll_pins() {
            return Some((name, pins.encode()));
        }
        let mut outbox = std::mem::take(&mut self.outbox);
        let message = outbox.pop(|name| self.rules_for(name));
        self.outbox = outbox;
        message
    }

    /// Returns the next report for logs: another member distributes the keys by other rules.
    pub fn poll_report(&mut self) -> Option<ClusterEvent> {
        self.reports.pop_front()
    }

    /// Returns the status of a key.
    pub fn status(&self, key: Key) -> Option<KeyStatus> {
        self.entries
            .get(&key)
            .map(|entry| self.status_of(key, entry))
    }

    /// Returns the status of every key, in the order of the keys.
    pub fn statuses(&self) -> impl Iterator<Item = KeyStatus> {
        self.entries
            .iter()
            .map(|(key, entry)| self.status_of(*key, entry))
    }

    fn status_of(&self, key: Key, entry: &Entry) -> KeyStatus {
        let activity = match &entry.role {
            Role::Idle => Activity::Idle,
            Role::Claiming(_) => Activity::Claiming,
            Role::Acting => Activity::Acting,
            Role::Stopping { .. } => Activity::Stopping,
        };
        KeyStatus {
            key,
            owner: entry.owner.clone(),
            successor: entry.successor.clone(),
            activity,
            stands_in_for: Self::stands_in_for(&entry.loan, activity),
            since: entry.since,
            misplaced_since: entry.misplaced_since,
            replicated: if entry.acts() {
                self.replicas.acknowledged(key)
            } else {
                None
            },
            waiting_for: match &entry.role {
                Role::Claiming(claim) => claim.waiting.clone(),
                Role::Idle | Role::Acting | Role::Stopping { .. } => Vec::new(),
            },
            version: entry.version(),
        }
    }

    /// Returns the newest known state with its version. Save both on disk, and pass them to
    /// [`restore`](Handover::restore) after a restart.
    pub fn state(&self, key: Key) -> Option<(Version, Bytes)> {
        let held = self.entries.get(&key)?.copy.as_ref()?;
        Some((held.copy.version, held.copy.state.clone()?))
    }

    /// Returns true if the successor has this version of the key's state or a newer one, or `None` if there is no
    /// successor.
    pub fn is_replicated(&self, key: Key, version: Version) -> Option<bool> {
        self.entries.get(&key)?.keeper(&self.me)?;
        Some(
            self.replicas
                .acknowledged(key)
                .is_some_and(|has| has.term == version.term && has >= version),
        )
    }

    /// Returns the number of keys on which this node acts.
    pub fn acting(&self) -> usize {
        self.stats.acting
    }

    /// Returns the counters and the current numbers of keys.
    pub fn stats(&self, now: Instant) -> HandoverStats {
        let is_overdue = |key: &&Key| {
            let since = self.entries[*key].misplaced_since;
            since.is_some_and(|since| now >= since + self.options.unclaimed_after)
        };
        let (lent, borrowed) = self.loans();
        HandoverStats {
            lent,
            borrowed,
            keys: self.entries.len(),
            claiming: self.claiming.len(),
            misplaced: self.misplaced.len(),
            unclaimed: self.misplaced.iter().filter(is_overdue).count(),
            ..self.stats
        }
    }

    /// Returns true if this node acts on no key, stops none and claims none, and the new owners have the states that it
    /// handed over. A leaving node may then exit.
    ///
    /// Without another member that could take over its keys, a leaving node is asked to stop them. So it is drained,
    /// too, after it has stopped.
    pub fn is_drained(&self) -> bool {
        let is_idle =
            self.stats.acting == 0 && self.stats.stopping == 0 && self.claiming.is_empty();
        is_idle && self.unconfirmed.is_empty()
    }

    /// Returns true if this node leaves and no other member owns keys or will own some.
    pub(super) fn is_last(&self) -> bool {
        self.phase() == Phase::Leaving && !self.has_heirs()
    }

    /// Returns the number of keys that a leaving node has not handed over yet.
    #[cfg(feature = "tokio")]
    pub(crate) fn keys_left(&self) -> usize {
        self.stats.acting + self.stats.stopping + self.unconfirmed.len()
    }

    #[cfg(feature = "tokio")]
    pub(crate) fn view_epoch(&self) -> u64 {
        self.view.epoch()
    }

    #[cfg(feature = "tokio")]
    pub(crate) fn claim_patience(&self) -> Duration {
        self.options.claim_patience
    }

    /// Returns the phase of this node in its own view. A retired handover counts as leaving.
    pub(crate) fn phase(&self) -> Phase {
        if self.is_retired() {
            return Phase::Leaving;
        }
        self.view
            .member(&self.me)
            .map_or(Phase::Joining, |member| member.phase)
    }

    /// Returns true if all members that own keys, or have owned some, speak this version of the protocol. The version of
    /// a joining member may still be unknown.
    pub(super) fn do_all_understand(&self, version: u8) -> bool {
        let mut others = self
            .view
            .members()
            .iter()
            .filter(|member| member.node.name != self.me);
        others.all(|member| {
            member.phase == Phase::Joining || self.view.understands(&member.node.name, version)
        })
    }

    pub(super) fn place_all(&mut self, now: Instant) {
        for key in self.entries.keys().copied().collect::<Vec<Key>>() {
            self.place(now, key);
        }
    }

    /// Evaluates those of the keys that this node knows.
    pub(super) fn place_known(&mut self, now: Instant, keys: impl IntoIterator<Item = Key>) {
        for key in keys {
            if self.entries.contains_key(&key) {
                self.place(now, key);
            }
        }
    }

    pub(super) fn entry(&mut self, now: Instant, key: Key) -> &mut Entry {
        self.entries
            .entry(key)
            .or_insert_with(|| Box::new(Entry::new(now)))
    }

    pub(super) fn has_room_for(&self, key: Key) -> bool {
        self.entries.contains_key(&key) || self.unknown < self.options.unknown_keys_max
    }

    /// Stores a state from another source if it is newer than the known one.
    pub(super) fn keep_if_newer(&mut self, now: Instant, key: Key, held: Held) {
        let is_known = self.entries.contains_key(&key);
        let history = self.restart.history;
        let entry = self.entry(now, key);
        if entry.is_outranked_by(&held, history) {
            entry.copy = Some(held);
            self.restart.note_change(key);
        }
        if !is_known {
            self.unknown += 1;
            self.schedule_forgetting(now);
        }
    }

    fn schedule_forgetting(&mut self, now: Instant) {
        if self.unknown > 0 && self.forget_at.is_none() {
            self.forget_at = Some(now + FORGET_TICK);
        }
    }

    fn forget(&mut self, now: Instant) {
        let forget_after = self.options.forget_after;
        self.entries.retain(|_, entry| {
            let is_idle = matches!(entry.role, Role::Idle);
            entry.wanted || !is_idle || now < entry.since + forget_after
        });
        let entries = &self.entries;
        self.replicas.forget_keys(|key| !entries.contains_key(key));
        self.unknown = self.entries.values().filter(|entry| !entry.wanted).count();
        self.remove_needless_pins(now);
        self.schedule_forgetting(now);
    }
}
