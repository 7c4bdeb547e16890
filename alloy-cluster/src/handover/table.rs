//! [`Table`]: one versioned state for each key, with this node's role for it. Other files can read an entry, but only the
//! table changes one, so its counters, indexes, replicas and events follow every change.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::entry::{Claim, Entry, Held, Role, SeatsPool, Source};
use super::placement::{Placer, Seats};
use super::replicas::Replicas;
use super::saved::History;
use super::send_queue::SendQueue;
use super::steps::StepLimits;
use super::types::{Event, HandoverOptions, HandoverStats, Origin, STATE_BYTES_MAX, Version};
use super::wire::{Answer, AnswerKind, StateCopy};
use crate::membership::{NodeName, View};
use crate::sharding::Key;

/// The number of events for which the queue keeps memory when it is empty.
const EVENTS_KEPT: usize = 64;
/// Interval at which the states of unused keys are checked for removal.
const FORGET_TICK: Duration = Duration::from_secs(30);

/// The values are boxed: a map is half empty, and there are tens of thousands of large entries.
pub(super) type Entries = BTreeMap<Key, Box<Entry>>;

/// The answer to the question whether all members that could know a state have answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Knowledge {
    Certain,
    Uncertain,
}

pub(super) struct Table {
    me: NodeName,
    entries: Entries,
    seats: SeatsPool,
    claiming: BTreeSet<Key>,
    /// The keys of other members on which this node acts, with the time since which it does.
    misplaced: BTreeMap<Key, Instant>,
    /// The members that claimed keys before they were the owners in this node's view.
    early_claims: BTreeMap<Key, NodeName>,
    /// The number of entries whose keys are not in the set.
    unknown: usize,
    forget_at: Option<Instant>,
    /// The keys whose states the caller has not saved yet. `None` if it saves none.
    unsaved: Option<BTreeSet<Key>>,
    replicas: Replicas,
    events: VecDeque<Event>,
    stats: HandoverStats,
    prefers_handed_states: bool,
    /// Reads the time in a state, if states have one.
    pub(super) time_of: fn(&[u8]) -> Option<i64>,
}

impl Table {
    pub(super) fn new(me: NodeName, options: &HandoverOptions) -> Self {
        Table {
            me,
            entries: Entries::new(),
            seats: SeatsPool::default(),
            claiming: BTreeSet::new(),
            misplaced: BTreeMap::new(),
            early_claims: BTreeMap::new(),
            unknown: 0,
            forget_at: None,
            unsaved: None,
            replicas: Replicas::new(options.replicate_interval),
            events: VecDeque::new(),
            stats: HandoverStats::default(),
            prefers_handed_states: false,
            time_of: |_| None,
        }
    }

    pub(super) fn get(&self, key: Key) -> Option<&Entry> {
        self.entries.get(&key).map(|entry| &**entry)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Key, &Entry)> {
        self.entries.iter().map(|(key, entry)| (*key, &**entry))
    }

    pub(super) fn keys_with(&self, test: impl Fn(&Entry) -> bool) -> Vec<Key> {
        self.iter()
            .filter(|(_, entry)| test(entry))
            .map(|(key, _)| key)
            .collect()
    }

    pub(super) fn wanted(&self) -> impl Iterator<Item = Key> {
        self.wanted_among(|_| true)
    }

    /// Returns the keys of the set that pass the test. The entries of other keys are not read, which spares the cache.
    pub(super) fn wanted_among(&self, test: impl Fn(Key) -> bool) -> impl Iterator<Item = Key> {
        self.iter()
            .filter(move |(key, entry)| test(*key) && entry.wanted)
            .map(|(key, _)| key)
    }

    /// Returns true between the start of the key and the confirmation of its stop.
    pub(super) fn acts(&self, key: Key) -> bool {
        self.get(key).is_some_and(Entry::acts)
    }

    pub(super) fn copy(&self, key: Key) -> Option<&StateCopy> {
        Some(&self.get(key)?.copy.as_ref()?.copy)
    }

    pub(super) fn has_state(&self, key: Key) -> bool {
        self.copy(key).is_some_and(|copy| copy.state.is_some())
    }

    /// Returns true if this node acts on the key and was not asked to stop.
    pub(super) fn is_running(&self, key: Key) -> bool {
        self.get(key)
            .is_some_and(|entry| matches!(entry.role, Role::Acting))
    }

    pub(super) fn is_idle(&self, key: Key) -> bool {
        self.get(key).is_some_and(Entry::is_idle)
    }

    /// Returns true if the key belongs to the member, and this node does nothing for it.
    pub(super) fn is_idle_for(&self, owner: &NodeName, key: Key) -> bool {
        self.get(key)
            .is_some_and(|entry| entry.is_idle() && entry.belongs_to(owner))
    }

    pub(super) fn owner(&self, key: Key) -> Option<&NodeName> {
        self.get(key)?.owner()
    }

    pub(super) fn claiming(&self) -> &BTreeSet<Key> {
        &self.claiming
    }

    pub(super) fn misplaced(&self) -> &BTreeMap<Key, Instant> {
        &self.misplaced
    }

    pub(super) fn replicas(&self) -> &Replicas {
        &self.replicas
    }

    pub(super) fn has_room_for(&self, key: Key, unknown_max: usize) -> bool {
        self.entries.contains_key(&key) || self.unknown < unknown_max
    }

    pub(super) fn stats(&self) -> HandoverStats {
        HandoverStats {
            keys: self.entries.len(),
            claiming: self.claiming.len(),
            misplaced: self.misplaced.len(),
            ..self.stats
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.forget_at
            .into_iter()
            .chain(self.replicas.deadline())
            .min()
    }

    pub(super) fn poll_event(&mut self) -> Option<Event> {
        let event = self.events.pop_front();
        if self.events.is_empty() {
            // All keys start at once, and then hardly any for a long time.
            self.events.shrink_to(EVENTS_KEPT);
        }
        event
    }

    pub(super) fn waiting_events(&self) -> usize {
        self.events.len()
    }

    pub(super) fn poll_unsaved(&mut self) -> Option<Key> {
        self.unsaved.as_mut()?.pop_first()
    }

    pub(super) fn are_states_saved(&self) -> bool {
        self.unsaved.is_some()
    }

    pub(super) fn collect_unsaved(&mut self) {
        self.unsaved = Some(BTreeSet::new());
    }

    /// Sets the interval of copies, before any key has started.
    #[cfg(feature = "tokio")]
    pub(super) fn set_replicate_interval(&mut self, interval: Duration) {
        self.replicas = Replicas::new(interval);
    }

    pub(super) fn prefer_handed_states(&mut self) {
        self.prefers_handed_states = true;
    }

    /// Adds a key to the set. Returns false if it is there already.
    pub(super) fn add_key(&mut self, now: Instant, key: Key) -> bool {
        let entry = self.insert(now, key);
        if entry.wanted {
            return false;
        }
        entry.wanted = true;
        entry.wanted_at = now;
        self.unknown -= 1;
        true
    }

    /// Removes a key from the set, and keeps its state for a while. Returns false if it is not there.
    pub(super) fn remove_key(&mut self, now: Instant, key: Key) -> bool {
        let Some(entry) = self.entries.get_mut(&key).filter(|entry| entry.wanted) else {
            return false;
        };
        entry.wanted = false;
        self.unknown += 1;
        self.schedule_forgetting(now);
        true
    }

    /// Stores the owner and the successor, and returns the previous ones. A new keeper gets the state of an acting key.
    pub(super) fn set_seats(&mut self, now: Instant, key: Key, seats: Seats) -> Seats {
        let entry = known(&mut self.entries, key);
        if entry.seats == seats {
            return seats;
        }
        let before = Seats::clone(&entry.seats);
        entry.has_missed_copies |= before.contains(&self.me) && !seats.contains(&self.me);
        entry.seats = self.seats.share(seats);
        if matches!(entry.role, Role::Acting)
            && entry.seats.keeper(&self.me) != before.keeper(&self.me)
        {
            self.replicas.restart(now, key);
        }
        before
    }

    pub(super) fn set_misplaced(&mut self, key: Key, since: Option<Instant>) {
        if let Some(since) = since {
            self.misplaced.entry(key).or_insert(since);
        } else {
            self.misplaced.remove(&key);
        }
    }

    /// Notes a claim that has to wait: for the stop if the key is the claimant's, and otherwise for a new view.
    pub(super) fn note_claim(&mut self, key: Key, from: &NodeName) {
        let entry = known(&mut self.entries, key);
        let is_theirs = entry.is_due_to(from);
        match &mut entry.role {
            Role::Stopping { claimants } if is_theirs => {
                if !claimants.contains(from) {
                    claimants.push(from.clone());
                }
            }
            _ => _ = self.early_claims.insert(key, from.clone()),
        }
    }

    pub(super) fn take_early_claim(&mut self, key: Key) -> Option<NodeName> {
        self.early_claims.remove(&key)
    }

    pub(super) fn claim_mut(&mut self, key: Key) -> Option<&mut Claim> {
        match &mut self.entries.get_mut(&key)?.role {
            Role::Claiming(claim) => Some(claim),
            _ => None,
        }
    }

    /// Notes that a member is gone that may have a state of the key.
    pub(super) fn note_lost_state(&mut self, key: Key) {
        known(&mut self.entries, key).may_lack_state = true;
    }

    /// Notes that the member that acts on the key sends its copies to this node.
    pub(super) fn note_current_copy(&mut self, key: Key) {
        known(&mut self.entries, key).has_missed_copies = false;
    }

    /// Notes the number of members, this node included, that know that only this node acts on the key.
    pub(super) fn set_consenting(&mut self, key: Key, members: usize) {
        known(&mut self.entries, key).consenting = u16::try_from(members).unwrap_or(u16::MAX);
    }

    /// Notes that the view has shrunk to this size. The members that are gone may start the keys, too.
    pub(super) fn limit_consenting(&mut self, members: usize) {
        let members = u16::try_from(members).unwrap_or(u16::MAX);
        for entry in self.entries.values_mut() {
            entry.consenting = entry.consenting.min(members);
        }
    }

    /// Notes an interruption. The answers to a claim are outdated, and another member may act on a started key.
    pub(super) fn doubt(&mut self, now: Instant, key: Key) {
        let entry = known(&mut self.entries, key);
        if entry.acts() {
            entry.is_in_doubt = true;
        } else {
            self.give_up(now, key);
        }
    }

    /// Begins or replaces the claim of a key. An attachment that has arrived stays.
    pub(super) fn claim(&mut self, now: Instant, key: Key, mut claim: Claim) {
        claim.attachment = self.claim_mut(key).and_then(|old| old.attachment.take());
        self.set_role(now, key, Role::Claiming(Box::new(claim)));
    }

    /// Lets the times of a key's claim begin again, if it has one.
    pub(super) fn renew_claim(&mut self, now: Instant, key: Key, options: &HandoverOptions) {
        let entry = known(&mut self.entries, key);
        if let Role::Claiming(claim) = &mut entry.role {
            claim.deadline = now + options.claim_timeout;
            claim.give_up = now + options.claim_patience;
            entry.since = now;
        }
    }

    /// Ends a claim without starting the key.
    pub(super) fn give_up(&mut self, now: Instant, key: Key) {
        self.set_role(now, key, Role::Idle);
    }

    /// Starts a key with the newest known state, in a new term.
    pub(super) fn start(&mut self, now: Instant, key: Key, knowledge: Knowledge) {
        let attachment = self
            .claim_mut(key)
            .and_then(|claim| claim.attachment.take());
        let entry = known(&mut self.entries, key);
        let may_lack_state = std::mem::take(&mut entry.may_lack_state);
        entry.has_missed_copies = false;
        let mut term = u64::from(knowledge == Knowledge::Certain && !may_lack_state);
        let mut origin = Origin::Fresh;
        let mut state = None;
        if let Some(held) = entry.copy.take() {
            term = match held.copy.state {
                // The next owner of a key without a state is no more certain than the last one.
                None if term == 0 || held.copy.version.term == 0 => 0,
                _ => held.copy.version.term + 1,
            };
            origin = held.origin(&self.me);
            state = held.copy.state;
        }
        let version = Version { term, sequence: 0 };
        entry.copy = Some(Box::new(Held::own(&self.me, version, state.clone())));
        match &origin {
            Origin::Fresh => self.stats.started_fresh += 1,
            Origin::Replica { .. } => self.stats.started_replica += 1,
            Origin::Restored => self.stats.started_restored += 1,
            Origin::Handed { from } => {
                self.stats.started_handed += 1;
                if let Some((sender, rest)) = attachment
                    && sender == *from
                {
                    state = state.map(|state| [state, rest].concat().into());
                }
            }
        }
        self.set_role(now, key, Role::Acting);
        self.note_unsaved(key);
        self.events.push_back(Event::Start { key, state, origin });
        self.replicas.restart(now, key);
    }

    pub(super) fn stop(&mut self, now: Instant, key: Key, claimant: Option<NodeName>) {
        let claimants = claimant.into_iter().collect();
        self.set_role(
            now,
            key,
            Role::Stopping {
                claimants: Box::new(claimants),
            },
        );
        self.events.push_back(Event::Stop { key });
    }

    /// Completes the stop of a key with its last state, or with a newer one from another member.
    pub(super) fn end_stop(
        &mut self,
        now: Instant,
        key: Key,
        state: Option<Bytes>,
        history: History,
    ) {
        let entry = known(&mut self.entries, key);
        if let Some(state) = state {
            entry.write(&self.me, state);
        }
        if let Some(incoming) = entry.incoming.take()
            && entry.is_outranked_by(&incoming, history)
        {
            entry.copy = Some(incoming);
        } else if entry.is_in_doubt
            && let Some(held) = entry.copy.as_mut().filter(|held| held.copy.state.is_some())
        {
            // IMPORTANT: No other member may know of this term. Unless the owner hears of it now, this state outranks
            // all that the owner writes later, and the next claim goes back to it.
            held.source = Source::Saved;
        }
        entry.is_in_doubt = false;
        self.note_unsaved(key);
        self.set_role(now, key, Role::Idle);
    }

    /// Returns false, and counts that, if the state is too long.
    pub(super) fn admits(&mut self, state: &Bytes) -> bool {
        let fits = state.len() <= STATE_BYTES_MAX;
        self.stats.states_refused += u64::from(!fits);
        fits
    }

    pub(super) fn update(&mut self, now: Instant, key: Key, state: Bytes) {
        if self.admits(&state)
            && let Some(entry) = self.entries.get_mut(&key)
            && entry.acts()
        {
            entry.write(&self.me, state);
            // A key that gets a successor is copied anyway.
            let goes_to_joining = self.unsaved.is_some() && self.replicas.has_joining();
            if entry.seats.keeper(&self.me).is_some() || goes_to_joining {
                self.replicas.mark_changed(now, key);
            }
            self.note_unsaved(key);
        }
    }

    /// Stores a state from another source if it is newer than the known one.
    pub(super) fn keep_if_newer(&mut self, now: Instant, key: Key, held: Held, history: History) {
        let entry = self.insert(now, key);
        if entry.is_outranked_by(&held, history) {
            entry.copy = Some(Box::new(held));
            self.note_unsaved(key);
        }
        self.schedule_forgetting(now);
    }

    /// Takes the state in a member's answer. If it is newer than the one with which this node acts, the key stops and
    /// continues from it.
    pub(super) fn accept(
        &mut self,
        now: Instant,
        from: &NodeName,
        answer: Answer,
        history: History,
    ) {
        let Answer { key, kind, copy } = answer;
        let (Some(entry), Some(mut copy)) = (self.entries.get_mut(&key), copy) else {
            return;
        };
        let ends_claim = kind == AnswerKind::Stopped && matches!(entry.role, Role::Claiming(_));
        if ends_claim
            && self.prefers_handed_states
            && copy.state.is_some()
            && let Some(known) = entry.copy.take()
        {
            // The next term has to be higher than that of every known copy.
            copy.version = copy.version.max(known.copy.version);
        }
        let source = match kind {
            AnswerKind::Saved => Source::Saved,
            AnswerKind::Idle | AnswerKind::Stopped if copy.writer == *from => Source::Writer,
            _ => Source::Replica { heard: None },
        };
        if source == Source::Writer
            && let Some(known) = &mut entry.copy
            && known.copy == copy
            && matches!(known.source, Source::Replica { .. })
        {
            // The copy that this node already has turns out to be the final state of its writer.
            known.source = source;
        }
        let time_of = |copy: &StateCopy| (self.time_of)(copy.state.as_ref()?);
        let own = entry.copy.as_ref().map(|own| &own.copy);
        let earlier = own.filter(|own| {
            entry.acts() && time_of(own).is_some_and(|time| Some(time) < time_of(&copy))
        });
        if let Some(earlier) = earlier {
            copy.version.term = copy.version.term.max(earlier.version.term + 1);
        }
        let keeps_own_state = self.prefers_handed_states && earlier.is_none();
        let version = copy.version;
        let held = Held { copy, source };
        if !entry.acts() {
            return self.keep_if_newer(now, key, held, history);
        }
        if !entry.is_outranked_by(&held, history) {
            return;
        }
        if keeps_own_state {
            // This node's state stays, and only has to outrank the other one.
            if let Some(own) = &mut entry.copy {
                own.copy.version = Version {
                    term: version.term + 1,
                    sequence: 0,
                };
            }
            self.stats.conflicts += 1;
            self.replicas.restart(now, key);
        } else if matches!(entry.role, Role::Acting) {
            entry.incoming = Some(Box::new(held));
            self.stats.conflicts += 1;
            self.stop(now, key, None);
        } else if entry
            .incoming
            .as_ref()
            .is_none_or(|known| version > known.copy.version)
        {
            entry.incoming = Some(Box::new(held));
        }
    }

    /// Sends states again after a change of the view. Second copies may belong to other members now, and a keeper that
    /// restarted has lost its copies.
    pub(super) fn renew_copies(
        &mut self,
        now: Instant,
        view: &View,
        restarted: &BTreeSet<NodeName>,
    ) {
        self.replicas.follow_view(view, &self.me);
        if self.unsaved.is_none() && restarted.is_empty() {
            return;
        }
        for (key, entry) in &self.entries {
            if entry
                .seats
                .keeper(&self.me)
                .is_some_and(|name| restarted.contains(name))
            {
                self.replicas.restart(now, *key);
            } else if self.unsaved.is_some() && entry.acts() {
                self.replicas.mark_changed(now, *key);
            }
        }
    }

    pub(super) fn replicate(
        &mut self,
        now: Instant,
        limits: StepLimits,
        placer: &Placer,
        queue: &mut SendQueue,
    ) {
        let Some(due) = self.replicas.take_due(now, limits, &self.me, &self.entries) else {
            return;
        };
        let second_copies = self.unsaved.is_some().then_some(placer);
        self.replicas.send(now, due, &self.me, second_copies, queue);
    }

    pub(super) fn handle_replicated(&mut self, from: &NodeName, batch: u64) {
        self.replicas
            .acknowledge(from, batch, &self.me, &self.entries);
    }

    /// Removes the entries that left the set long ago, if it is time. Returns false if it is not.
    pub(super) fn forget(&mut self, now: Instant, after: Duration) -> bool {
        if self.forget_at.take_if(|at| *at <= now).is_none() {
            return false;
        }
        self.entries.retain(|key, entry| {
            let stays = entry.wanted || !entry.is_idle() || now < entry.since + after;
            if !stays {
                self.replicas.forget_key(*key);
                self.early_claims.remove(key);
                self.unknown -= 1;
            }
            stays
        });
        self.schedule_forgetting(now);
        true
    }

    fn schedule_forgetting(&mut self, now: Instant) {
        if self.unknown > 0 {
            self.forget_at.get_or_insert(now + FORGET_TICK);
        }
    }

    fn insert(&mut self, now: Instant, key: Key) -> &mut Entry {
        self.entries.entry(key).or_insert_with(|| {
            self.unknown += 1;
            Box::new(Entry::new(now))
        })
    }

    fn note_unsaved(&mut self, key: Key) {
        if let Some(unsaved) = &mut self.unsaved {
            unsaved.insert(key);
        }
    }

    /// Changes the role of a key. All changes go through this function, which also updates the counters and
    /// indexes.
    fn set_role(&mut self, now: Instant, key: Key, role: Role) {
        let entry = known(&mut self.entries, key);
        match entry.role {
            Role::Idle => {}
            Role::Claiming(_) => {
                self.claiming.remove(&key);
            }
            Role::Acting => self.stats.acting -= 1,
            Role::Stopping { .. } => self.stats.stopping -= 1,
        }
        match role {
            Role::Idle => {}
            Role::Claiming(_) => {
                self.claiming.insert(key);
            }
            Role::Acting => self.stats.acting += 1,
            Role::Stopping { .. } => self.stats.stopping += 1,
        }
        entry.role = role;
        entry.since = now;
        self.set_misplaced(key, None);
    }

    /// Returns the number of keys outside the set as counted, and whether their removal has a deadline.
    #[cfg(feature = "testing")]
    pub(super) fn unknown(&self) -> (usize, bool) {
        (self.unknown, self.forget_at.is_some())
    }
}

fn known(entries: &mut Entries, key: Key) -> &mut Entry {
    entries.get_mut(&key).expect("only a known key changes")
}
