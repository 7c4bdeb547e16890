//! [`Handover`]: the functions that the caller uses. They pass each input to the parts, and act on their decisions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::ability::Ability;
use super::affected::affected;
use super::claims::Claims;
use super::consent::Consents;
use super::costs::Costs;
use super::entry::{Entry, Role};
use super::loans::Loan;
use super::members::Members;
use super::overrides::{Obstacle, PINS_MAX, Terms};
use super::placement::{Moved, Placement, Placer};
use super::rules::Rules;
use super::saved::Restart;
use super::send_queue::SendQueue;
use super::steps::Steps;
use super::table::Table;
use super::transfers::{Attached, Transfers};
use super::types::{
    ATTACHMENT_BYTES_MAX, Activity, Event, HandoverOptions, HandoverStats, KeyProblem, KeyStatus,
    STATE_BYTES_MAX, Version,
};
use super::wire::{Answer, AnswerKind, Message, Summary};
use crate::membership::wire::codec::CodecError;
use crate::membership::{ClusterEvent, Hint, Lease, NodeName, PeerProblem, Phase, View};
use crate::sharding::balance::{KeyCost, Load, Workload};
use crate::sharding::{Key, Sharder};

/// A handover moves the keys of one group, with their states, between the nodes of a cluster. There is one
/// instance per node and group. All nodes use the same group, sharder and options. The page of
/// [the module](crate::handovers) shows the messages and the states of a key.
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
/// A handover needs about 110 bytes plus the state (at most 64 KiB) for each key of the set, and for at most
/// `unknown_keys_max` other keys.
pub struct Handover {
    pub(super) options: HandoverOptions,
    pub(super) members: Members,
    pub(super) restart: Restart,
    pub(super) placer: Placer,
    pub(super) table: Table,
    pub(super) transfers: Transfers,
    pub(super) claims: Claims,
    pub(super) consents: Consents,
    pub(super) steps: Steps,
    pub(super) queue: SendQueue,
    costs: Costs,
    /// The keys that other members have offered, until the caller polls them.
    asked: BTreeSet<Key>,
    messages_refused: u64,
    /// False if the keys start without the saved states of members that are out of reach.
    pub(crate) waits_for_absent: bool,
    #[cfg(feature = "testing")]
    pub(super) checks: super::invariants::Checks,
    /// True if the balancer never splits the keys of an affinity. Otherwise it does so as a last resort.
    #[doc(hidden)]
    pub keeps_affinities: bool,
}

impl std::fmt::Debug for Handover {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Handover")
            .field("me", self.members.me())
            .field("keys", &self.table.stats().keys)
            .finish_non_exhaustive()
    }
}

impl Handover {
    /// Creates a handover without keys and without members.
    pub fn new(me: NodeName, options: HandoverOptions, sharder: Arc<dyn Sharder>) -> Self {
        let members = Members::new(me.clone(), Rules::of(&*sharder, &options));
        Handover {
            placer: Placer::new(&members, sharder),
            table: Table::new(me, &options),
            options,
            members,
            restart: Restart::default(),
            transfers: Transfers::default(),
            claims: Claims::default(),
            consents: Consents::default(),
            steps: Steps::default(),
            queue: SendQueue::default(),
            costs: Costs::default(),
            asked: BTreeSet::new(),
            messages_refused: 0,
            waits_for_absent: true,
            #[cfg(feature = "testing")]
            checks: super::invariants::Checks::default(),
            keeps_affinities: false,
        }
    }

    /// Replaces the sharder, before the first view.
    #[cfg(feature = "tokio")]
    pub(crate) fn set_sharder(&mut self, sharder: Arc<dyn Sharder>) {
        self.members.set_hashes(Rules::of(&*sharder, &self.options));
        self.placer.set_sharder(sharder);
    }

    /// Replaces the options, before the first view.
    #[cfg(feature = "tokio")]
    pub(crate) fn set_options(&mut self, options: HandoverOptions) {
        self.members
            .set_hashes(Rules::of(self.placer.sharder(), &options));
        self.table
            .set_replicate_interval(options.replicate_interval);
        self.options = options;
    }

    #[cfg(feature = "tokio")]
    pub(crate) fn sharder(&self) -> &dyn Sharder {
        self.placer.sharder()
    }

    /// Sets the mode of the pipeline, which the members compare with their rules.
    #[cfg(all(feature = "tokio", feature = "wal"))]
    pub(crate) fn set_mode(&mut self, mode: u8) {
        self.members.set_mode(mode);
    }

    /// Makes a key keep the state of the member that acts on it or has just stopped it, whatever its version. This suits
    /// states that only follow the clock, such as the time of the last poll. By default the higher version wins, which
    /// protects a position from a member that had to start without it.
    pub fn prefer_handed_states(&mut self) {
        self.table.prefer_handed_states();
    }

    /// Makes a key continue from the state of a second owner if that has a later time, as when the sides of a split meet
    /// and the other side's clock is ahead.
    #[doc(hidden)]
    pub fn prefer_later_states(&mut self, time_of: fn(&[u8]) -> Option<i64>) {
        self.table.time_of = time_of;
    }

    /// Sets all keys of the group in the whole cluster, as far as this node knows them. Removed keys are stopped,
    /// and their states are kept for `forget_after`.
    pub fn set_keys(&mut self, now: Instant, keys: impl IntoIterator<Item = Key>) {
        let keys: BTreeSet<Key> = keys.into_iter().collect();
        let removed: Vec<Key> = self
            .table
            .wanted()
            .filter(|key| !keys.contains(key))
            .collect();
        let moved = self.change_set(now, keys, removed);
        self.apply(now, moved);
    }

    /// Removes keys from the set, and then adds keys with their zones. A key that is in the set already only gets the
    /// zone. The time of the call does not grow with the size of the set.
    #[doc(hidden)]
    pub fn update_keys(
        &mut self,
        now: Instant,
        added: &[(Key, Option<Arc<str>>)],
        removed: &[Key],
    ) {
        let without_zones = removed.iter().map(|key| (*key, None));
        let zones = without_zones.chain(added.iter().cloned());
        let rezoned = self.placer.set_zones(zones, &self.table);
        let added = added.iter().map(|(key, _)| *key);
        let moved = self.change_set(now, added, removed.iter().copied());
        self.apply(now, moved);
        self.apply(now, rezoned);
    }

    /// Makes keys with the same affinity stay on one member. Set the affinity of a key before it joins the set, and remove
    /// it afterwards.
    #[doc(hidden)]
    pub fn set_affinities(&mut self, now: Instant, affinities: &[(Key, Option<Key>)]) {
        let moved = self
            .placer
            .set_affinities(affinities, &self.table, &mut self.queue);
        self.apply(now, moved);
    }

    /// Does the same as [`set_affinities`](Handover::set_affinities), and sets the digest of the setting from which zones and
    /// affinities are derived. They count only while all members have the same one, whichever keys these have.
    #[doc(hidden)]
    pub fn set_grouping(&mut self, now: Instant, setting: u64, affinities: &[(Key, Option<Key>)]) {
        let regrouped = self
            .placer
            .set_affinities(affinities, &self.table, &mut self.queue);
        let moved = self.placer.set_setting(setting, &mut self.queue);
        self.apply(now, regrouped);
        self.apply(now, moved);
    }

    /// Changes the set of keys. Returns the keys that have left it, and then those that have joined it.
    fn change_set(
        &mut self,
        now: Instant,
        added: impl IntoIterator<Item = Key>,
        removed: impl IntoIterator<Item = Key>,
    ) -> Moved {
        let mut changed = Vec::new();
        for key in removed {
            if self.table.remove_key(now, key) {
                self.placer.remove_key(key);
                changed.push(key);
            }
        }
        for key in added {
            if self.table.add_key(now, key) {
                self.placer.add_key(now, key);
                changed.push(key);
            }
        }
        self.placer.announce_zones(&mut self.queue);
        Moved::keys(changed)
    }

    /// Replaces the preferred zones of the keys. A key belongs to a member whose [zone](crate::Member::zone) is the same,
    /// as long as one is active and can work on it, and otherwise to any member. Its successor is in another zone.
    ///
    /// All members have to set the same zones. They have no effect while one member has none or others, or does not speak
    /// version 4 of the protocol. Set the zone of a new key first, or use [`set_keys_and_zones`](Handover::set_keys_and_zones).
    pub fn set_zones(&mut self, now: Instant, zones: impl IntoIterator<Item = (Key, Arc<str>)>) {
        self.set_keys_and_zones(now, self.table.keys_with(|entry| entry.wanted), zones);
    }

    /// Does the work of [`set_keys`](Handover::set_keys) and [`set_zones`](Handover::set_zones) in one step.
    pub fn set_keys_and_zones(
        &mut self,
        now: Instant,
        keys: impl IntoIterator<Item = Key>,
        zones: impl IntoIterator<Item = (Key, Arc<str>)>,
    ) {
        let zoned = self.placer.overrides().keys_with(|row| row.zone.is_some());
        let mut all: BTreeMap<_, _> = zoned.into_iter().map(|key| (key, None)).collect();
        let zones = zones.into_iter().filter(|(_, zone)| !zone.is_empty());
        all.extend(zones.map(|(key, zone)| (key, Some(zone))));
        let moved = self.placer.set_zones(all, &self.table);
        self.set_keys(now, keys);
        self.apply(now, moved);
    }

    /// Sets the longest time between the first and the last member removing a key from its set, such as the interval of a
    /// discovery. Default 60 s. If the owner drops a key that other members keep, they take it over 10 s after this time.
    pub fn set_skew(&mut self, skew: Duration) {
        self.placer.set_skew(skew);
    }

    /// Sets whether this node's discovery fails. It then does not stand in for a member that has dropped a key.
    #[doc(hidden)]
    pub fn set_outdated(&mut self, is_outdated: bool) {
        self.placer.key_sets.is_outdated = is_outdated;
    }

    /// Sets the current view of the cluster.
    pub fn set_view(&mut self, now: Instant, view: Arc<View>) {
        let change = self.members.set_view(now, &view);
        let moved = self
            .placer
            .follow_view(now, &self.members, change.as_ref(), &mut self.queue);
        let Some(change) = change else { return };
        self.queue.retain(|name| view.member(name).is_some());
        self.transfers.follow(&view);
        self.consents.clear();
        if view.members().len() < change.before.members().len() {
            self.table.limit_consenting(view.members().len());
        }
        if change.is_interrupted {
            for key in self.table.keys_with(|entry| !entry.is_idle()) {
                self.table.doubt(now, key);
                match self.placer.overrides().loan(key) {
                    Some(Loan::Borrowed(_)) => self.set_loan(now, key, None),
                    _ => self.apply(now, Moved::keys([key])),
                }
            }
        }
        let wait = self.restart.follow_view(now, &change.before, &view);
        self.follow_wait(now, wait);
        let wait = self.restart.review(now, &self.members, &mut self.queue);
        self.follow_wait(now, wait);
        if !moved.is_all {
            self.apply(
                now,
                affected(
                    &self.table,
                    self.placer.sharder(),
                    &change.before,
                    &self.members,
                ),
            );
        }
        self.apply(now, moved);
        self.remove_needless_pins(now);
        // Members that restarted no longer know what they borrowed.
        for key in self.loans(|loan| matches!(loan, Loan::Lent(to) | Loan::Offered(to) if change.restarted.contains(to))) {
            self.set_loan(now, key, None);
        }
        self.table.renew_copies(now, &view, &change.restarted);
    }

    /// Returns true if this node may work on the key at this moment. Check it before a piece of work begins, and again
    /// before its result is written.
    ///
    /// The result is false as soon as the process continues after a stall, even if neither the membership protocol nor
    /// this handover has run since. The key then gets an [`Event::Stop`](super::Event::Stop), and the work in progress has
    /// to be discarded: another member may have done it. The same holds if a newer state of the key has arrived.
    pub fn may_act(&self, now: Instant, key: Key, lease: &Lease) -> bool {
        let is_current =
            !lease.is_expired(now) && lease.interruptions <= self.members.view().interruptions;
        is_current
            && self
                .table
                .get(key)
                .is_some_and(|entry| entry.acts() && !entry.is_in_doubt && entry.incoming.is_none())
    }

    /// Stores the newest state of a key on which this node acts. The successor receives it within one replicate
    /// interval. A state of another key is ignored. A state longer than [`STATE_BYTES_MAX`] is ignored and
    /// counted.
    pub fn update_state(&mut self, now: Instant, key: Key, state: Bytes) {
        self.table.update(now, key, state);
    }

    /// Offers a state from this node's disk, with its version, that was saved before a restart. The state is used
    /// if no newer one is known when the key starts. For a restart of all members, see
    /// [`expect_saved_states`](Handover::expect_saved_states).
    pub fn offer_state(&mut self, now: Instant, key: Key, state: Bytes, version: Version) {
        if self.table.has_room_for(key, self.options.unknown_keys_max) {
            self.keep_saved(now, key, version, state);
        }
    }

    /// Confirms that the caller has stopped a key and flushed its data after [`Event::Stop`]. With `None`, the
    /// state of the last update is kept.
    pub fn handle_stopped(&mut self, now: Instant, key: Key, state: Option<Bytes>) {
        let state = state.filter(|state| state.len() <= STATE_BYTES_MAX);
        self.stopped(now, key, state);
    }

    /// Does the same as [`handle_stopped`](Handover::handle_stopped), with up to [`ATTACHMENT_BYTES_MAX`] further bytes. The
    /// member that has claimed the key starts it with the state followed by the attachment.
    ///
    /// The key starts with the state alone if the attachment is longer or is lost with its connection, if the member does
    /// not speak version 4 of the protocol, or if the key does not move straight to that member.
    pub fn handle_stopped_with_attachment(
        &mut self,
        now: Instant,
        key: Key,
        state: Bytes,
        attachment: Bytes,
    ) {
        let fits = state.len() <= STATE_BYTES_MAX && attachment.len() <= ATTACHMENT_BYTES_MAX;
        if !fits || self.attachment_receiver(key).is_none() {
            return self.handle_stopped(now, key, Some(state));
        }
        self.transfers.attach(Attached {
            key,
            state,
            bytes: attachment,
        });
        self.send_attachments(now);
    }

    /// Announces that the members save the states of this group on their disks. Call it before the first view and the
    /// first message, with the members that this node saw before its restart.
    ///
    /// Until [`restore`](Handover::restore) is called, no key starts and the claims of others have to wait. After
    /// that, no key starts while one of these members, or one that another member expects, is missing: for at most a
    /// minute, and not at all if the cluster kept running while this node was away.
    pub fn expect_saved_states(&mut self, now: Instant, before: &Hint) {
        self.restart = Restart::loading();
        self.table.collect_unsaved();
        self.expect_members(now, before);
    }

    /// Adds members from before the restart, for a caller that reads them together with its states.
    pub(crate) fn expect_members(&mut self, now: Instant, before: &Hint) {
        if !self.waits_for_absent {
            return;
        }
        self.restart.continue_waits(now, before);
        let names = before.members().iter().map(|(name, _)| name.clone());
        if let Some(wait) = self.restart.expect(now, names.collect(), &self.members) {
            self.follow_wait(now, wait);
        }
    }

    /// Passes all states from this node's disk, whoever owns their keys, as [`state`](Handover::state) returned them.
    /// Each key starts with the newest state that any member has. A key that has started without a state is started
    /// again if a saved one turns up.
    pub fn restore(
        &mut self,
        now: Instant,
        states: impl IntoIterator<Item = (Key, Version, Bytes)>,
    ) {
        for (key, version, state) in states {
            self.keep_saved(now, key, version, state);
        }
        let was_loading = self.restart.end_loading();
        self.apply(now, Moved::all_if(was_loading));
    }

    /// Holds back all keys until another member is in the view, at most for `patience`. This is for a node that has
    /// found nobody at its addresses to join: it may be a new member that has started before those with saved states.
    /// The call has an effect only soon after [`expect_saved_states`](Handover::expect_saved_states).
    pub fn wait_if_alone(&mut self, now: Instant, patience: Duration) {
        if self.waits_for_absent {
            self.restart.wait_if_alone(now, patience, &self.members);
        }
    }

    /// Returns the members from before a restart for which the keys of this node wait.
    pub fn awaited(&self) -> impl Iterator<Item = &NodeName> {
        self.restart.awaited(&self.members)
    }

    /// Reports a failure that concerns all keys of this node, such as a full disk. If failures span 3 s and another
    /// member has none, the keys move to the next members in rank. While all members fail, each has its usual keys. For a
    /// single key, see [`report_unable`](Handover::report_unable).
    ///
    /// While [`is_failing`](Handover::is_failing) is true, test the cause about once a second, and report each result
    /// here or to [`report_success`](Handover::report_success).
    pub fn report_failure(&mut self, now: Instant) {
        let moved = self.placer.report_failure(now, &mut self.queue);
        self.apply(now, moved);
    }

    /// Reports that this node could work again. Its keys come back after 10 s without a failure. That time doubles, up
    /// to 5 minutes, whenever they have to move again within 10 minutes.
    pub fn report_success(&mut self, now: Instant) {
        let moved = self.placer.report_success(now, &mut self.queue);
        self.apply(now, moved);
    }

    /// Returns true from a [failure](Handover::report_failure) until this node has recovered.
    pub fn is_failing(&self) -> bool {
        self.placer.is_failing()
    }

    /// Returns true if another member has keys of this group, and no failure.
    #[doc(hidden)]
    pub fn is_another_able(&self) -> bool {
        self.placer.key_sets.best_ability() == Some(Ability::Able)
    }

    /// Returns true if the keys of a member go to others, because it cannot work.
    #[doc(hidden)]
    pub fn is_unable(&self, name: &NodeName) -> bool {
        self.placer.obstacle(name, 0) == Some(Obstacle::Unable)
    }

    /// Hands all keys over like a leaving node, while this node stays active for its other groups. The handover has to
    /// be driven as long as the node is a member, because it tells the others to skip this node.
    pub fn retire(&mut self, now: Instant) {
        if self.placer.ability() != Ability::Retired {
            self.restart.end_loading();
        }
        let moved = self.placer.set_ability(Ability::Retired, &mut self.queue);
        self.apply(now, moved);
    }

    /// Reports that this node acts on a key but cannot work on it. If this node owns the key, the
    /// key is offered to another member, whose name is returned. An `attempt` of 0 selects the next
    /// member in rank, 1 the one after it, and so on. After the last member, the first one follows
    /// again. A borrowed key is given back.
    pub fn report_unable(&mut self, now: Instant, key: Key, attempt: usize) -> Option<NodeName> {
        let me = self.members.me();
        match self.placer.overrides().loan(key) {
            _ if !self.table.is_running(key) => {}
            None | Some(Loan::Offered(_)) if self.table.owner(key) == Some(me) => {
                let mut others = self
                    .placer
                    .first_ranked(key, self.members.view().members().len());
                others.retain(|name| name != me && self.placer.is_eligible(name, key));
                let to = others.get(attempt % others.len().max(1))?;
                self.set_loan(now, key, Some(Loan::Offered(to.clone())));
                self.queue.offer(to, key);
                return Some(to.clone());
            }
            // The key belongs to its owner again. The owner is reminded and then claims it.
            Some(Loan::Borrowed(_)) => self.set_loan(now, key, None),
            _ => {}
        }
        None
    }

    /// Reports that this node can work on a key on which it does not act yet. If the key was
    /// offered to this node, it is borrowed. If this node has lent the key, it is taken back.
    /// Returns true if one of the two happens.
    pub fn report_able(&mut self, now: Instant, key: Key) -> bool {
        let loan = match self.placer.overrides().loan(key) {
            _ if !self.table.is_idle(key) => return false,
            Some(Loan::Asked(from)) => Some(Loan::Borrowed(from.clone())),
            Some(Loan::Lent(_)) => None,
            _ => return false,
        };
        self.set_loan(now, key, loan);
        true
    }

    /// Returns the next key that another member cannot work on. The caller should try it, and call
    /// [`report_able`](Handover::report_able) if it succeeds.
    pub fn poll_asked(&mut self) -> Option<Key> {
        self.asked.pop_first()
    }

    /// Returns the keys of this node on which other members act.
    pub fn lent(&self) -> impl Iterator<Item = Key> {
        self.loans(|loan| matches!(loan, Loan::Lent(_))).into_iter()
    }

    /// Returns the keys whose loans pass the test.
    fn loans(&self, test: impl Fn(&Loan) -> bool) -> Vec<Key> {
        self.placer
            .overrides()
            .keys_with(|row| row.loan.as_deref().is_some_and(&test))
    }

    /// Reports that a key on which this node acts costs `amount` in each `interval`, such as the rows of a poll. The cost
    /// holds until the next report, and is smoothed over about eight. The unit is the caller's choice, and has to be the
    /// same in all groups. Keys without a cost never move to [balance](crate::ownership::Balancer) the load.
    pub fn set_cost(&mut self, key: Key, amount: f64, interval: Duration) {
        if self.table.acts(key) {
            self.costs.of_key(key).set(amount, interval);
        }
    }

    /// Does the same as [`set_cost`](Handover::set_cost) for work without an interval, such as the bytes of a stream. The
    /// cost is the sum of the amounts per second. Use only one of the two functions for a key.
    pub fn add_cost(&mut self, key: Key, amount: f64) {
        if self.table.acts(key) {
            self.costs.of_key(key).add(amount);
        }
    }

    /// Returns the keys of this node that have a cost, with that cost per second.
    pub fn costs(&self) -> impl Iterator<Item = (Key, f64)> {
        self.costs
            .iter()
            .map(|(key, cost)| (key, cost.per_second()))
    }

    /// Processes a message that a peer returned from [`poll_message`](Handover::poll_message). Late, duplicate,
    /// reordered and damaged messages are safe. Messages from nodes that are not in the view are ignored.
    pub fn handle_message(&mut self, now: Instant, from: &NodeName, message: &[u8]) {
        if !self.members.is_other(from) {
            self.messages_refused += 1;
            return;
        }
        match Message::decode(message) {
            Ok(message) => self.dispatch(now, from, message),
            // A newer member does not rely on the receipt of such a message.
            Err(CodecError::Unknown) => {}
            Err(_) => self.messages_refused += 1,
        }
    }

    fn dispatch(&mut self, now: Instant, from: &NodeName, message: Message) {
        match message {
            Message::Claim(keys) => {
                self.members.note_claimant(from);
                self.restart
                    .tell(std::slice::from_ref(from), &self.members, &mut self.queue);
                for key in keys {
                    self.handle_claim(now, from, key);
                }
            }
            Message::Acting(keys) => {
                for key in keys {
                    self.handle_acting(now, from, key);
                }
            }
            Message::Answer(answers) => {
                for answer in answers {
                    self.handle_answer(now, from, answer);
                }
            }
            Message::Offer(keys) => {
                for key in keys {
                    let is_free = matches!(
                        self.placer.overrides().loan(key),
                        None | Some(Loan::Asked(_))
                    );
                    if is_free && self.table.is_idle_for(from, key) {
                        self.set_loan(now, key, Some(Loan::Asked(from.clone())));
                        self.asked.insert(key);
                    }
                }
            }
            Message::Leads(keys) => {
                for (key, size) in keys {
                    self.handle_leads(now, from, key, size);
                }
            }
            Message::CanLead(keys) => {
                for key in keys {
                    self.handle_can_lead(now, from, key);
                }
            }
            Message::Replicate { batch, copies } => self.handle_copies(now, from, batch, copies),
            Message::Replicated { batch } => self.table.handle_replicated(from, batch),
            Message::Taken(keys) => {
                self.transfers.handle_taken(from, keys);
                self.send_attachments(now);
            }
            Message::Pins(terms) => self.handle_pins(now, from, terms),
            Message::Attachment { key, bytes } => {
                if let Some(claim) = self.table.claim_mut(key) {
                    claim.attachment = Some((from.clone(), bytes));
                }
            }
            Message::Rules(rules) => self.members.handle_rules(from, rules, &mut self.queue),
            Message::Expected(mut names) => {
                names.retain(|_| self.waits_for_absent);
                let wait = self.restart.expire(now, &self.members);
                self.follow_wait(now, wait);
                match self.restart.expect(now, names, &self.members) {
                    Some(wait) => self.follow_wait(now, wait),
                    None => self.queue.first(from, Message::Established),
                }
            }
            Message::Established => {
                let wait = self.restart.handle_established();
                self.follow_wait(now, wait);
            }
            Message::Summary(summary) => self.handle_summary(now, from, summary),
            Message::Buckets { digest, sums } => {
                let reply = self.placer.key_sets.reply(digest, &sums, &self.table);
                self.queue.first(from, reply);
            }
            Message::Keys(reply) => {
                let moved = self.placer.handle_keys(now, from, reply, &self.table);
                self.apply(now, moved);
            }
        }
    }

    fn handle_summary(&mut self, now: Instant, from: &NodeName, summary: Summary) {
        self.placer.answer_summary(from, summary, &mut self.queue);
        if self.placer.key_sets.is_new(from) {
            self.meet(from);
        }
        if summary.digest == 0 {
            // The member may lack the group, and then cannot withdraw its pins.
            self.handle_pins(now, from, Terms::new());
        }
        let moved = self.placer.compare_zones(now, from, summary);
        self.apply(now, moved);
        let moved = self
            .placer
            .compare(now, from, summary, &self.table, &mut self.queue);
        self.apply(now, moved);
    }

    fn handle_pins(&mut self, now: Instant, from: &NodeName, terms: Terms) {
        let moved = self.placer.handle_pins(from, terms);
        if !moved.keys.is_empty() {
            self.apply(now, moved);
            self.remove_needless_pins(now);
        }
    }

    /// Removes this node's pins that no longer matter, and evaluates their keys.
    fn remove_needless_pins(&mut self, now: Instant) {
        let moved = self
            .placer
            .remove_needless_pins(&self.table, &mut self.queue);
        self.apply(now, moved);
    }

    /// Returns the reply to a message for a group that does not exist on this node. The sender then knows that this
    /// node has none of the keys, and does not wait for it.
    pub fn reply_without_group(message: &[u8]) -> Option<Bytes> {
        let reply = match Message::decode(message).ok()? {
            Message::Claim(keys) => {
                let answers = keys.into_iter().map(|key| Answer {
                    key,
                    kind: AnswerKind::Idle,
                    copy: None,
                });
                Message::Answer(answers.collect())
            }
            Message::Answer(answers) => {
                Message::Taken(answers.iter().map(|answer| answer.key).collect())
            }
            Message::Summary(Summary {
                is_question: true, ..
            }) => Message::Summary(Summary::default()),
            _ => return None,
        };
        Some(reply.encode())
    }

    /// Does all work that is due at `now`.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.repeat(now);
        self.step(now);
        self.table
            .replicate(now, self.steps.limits, &self.placer, &mut self.queue);
        let is_over = self.restart.end_wait_alone(now);
        self.apply(now, Moved::all_if(is_over));
        let wait = self
            .restart
            .handle_timeout(now, &self.members, &mut self.queue);
        self.follow_wait(now, wait);
        let has_recovered = self.members.end_recovery(now);
        self.apply(now, Moved::all_if(has_recovered));
        self.placer.compare_keys(now, &mut self.queue);
        if self.table.forget(now, self.options.forget_after) {
            self.remove_needless_pins(now);
        }
    }

    /// Returns the time at which [`handle_timeout`](Handover::handle_timeout) has to be called next.
    pub fn poll_deadline(&self) -> Option<Instant> {
        let deadlines = [
            self.step_deadline(),
            self.table.deadline(),
            self.restart.deadline(),
            self.members.recovered_at(),
            self.placer.key_sets.deadline(),
        ];
        deadlines
            .into_iter()
            .chain(self.claims.deadlines())
            .flatten()
            .min()
    }

    /// Returns the next request to the caller.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.table.poll_event()
    }

    /// Returns the next message to send, with its receiver.
    pub fn poll_message(&mut self) -> Option<(NodeName, Bytes)> {
        if let Some(name) = self.queue.pop_pins() {
            return Some((name, Message::Pins(self.placer.own_pins().clone()).encode()));
        }
        self.queue.pop(|name| self.members.rules_for(name))
    }

    /// Returns the next report for logs: another member distributes the keys by other rules.
    pub fn poll_report(&mut self) -> Option<ClusterEvent> {
        self.members.poll_report()
    }

    /// Returns the next key whose [`state`](Handover::state) has changed, by this node or by a copy from another one.
    /// Keys are collected only after [`expect_saved_states`](Handover::expect_saved_states).
    pub fn poll_changed_state(&mut self) -> Option<Key> {
        self.table.poll_unsaved()
    }

    /// Returns the status of a key.
    pub fn status(&self, key: Key) -> Option<KeyStatus> {
        Some(self.status_of(key, self.table.get(key)?))
    }

    /// Returns the status of every key, in the order of the keys.
    pub fn statuses(&self) -> impl Iterator<Item = KeyStatus> {
        self.table
            .iter()
            .map(|(key, entry)| self.status_of(key, entry))
    }

    fn status_of(&self, key: Key, entry: &Entry) -> KeyStatus {
        let (activity, waiting_for) = match &entry.role {
            Role::Idle => (Activity::Idle, Vec::new()),
            Role::Claiming(claim) => (Activity::Claiming, claim.waiting.clone()),
            Role::Acting => (Activity::Acting, Vec::new()),
            Role::Stopping { .. } => (Activity::Stopping, Vec::new()),
        };
        let stands_in_for = match self.placer.overrides().loan(key) {
            Some(Loan::Borrowed(from)) if activity == Activity::Acting => Some(from.clone()),
            _ => None,
        };
        KeyStatus {
            key,
            owner: entry.seats.owner.clone(),
            successor: entry.seats.successor.clone(),
            activity,
            stands_in_for,
            since: entry.since,
            misplaced_since: self.table.misplaced().get(&key).copied(),
            replicated: self
                .table
                .replicas()
                .acknowledged(key)
                .filter(|_| entry.acts()),
            waiting_for,
            version: entry.version(),
        }
    }

    /// Returns the newest known state with its version. Save both on disk, and pass them to
    /// [`restore`](Handover::restore) after a restart.
    pub fn state(&self, key: Key) -> Option<(Version, Bytes)> {
        let copy = self.table.copy(key)?;
        Some((copy.version, copy.state.clone()?))
    }

    /// Returns true if the successor has this version of the key's state or a newer one, or `None` if there is no
    /// successor. A member that lacks the group does not count as one.
    pub fn is_replicated(&self, key: Key, version: Version) -> Option<bool> {
        let keeper = self.table.get(key)?.seats.keeper(self.members.me())?;
        if self.placer.key_sets.lacks_group(keeper) {
            return None;
        }
        let acknowledged = self.table.replicas().acknowledged(key);
        Some(acknowledged.is_some_and(|has| has.term == version.term && has >= version))
    }

    /// Returns the reasons for the owner of a key.
    pub fn placement(&self, key: Key) -> Placement {
        self.placer.placement(key)
    }

    /// Returns the first member in rank for each key under any view, as an index in its members, or `u32::MAX` if none is
    /// active. The result is that of [`Sharder::assign`](crate::Sharder::assign), with the zones and the keys that have moved
    /// to balance the load.
    pub fn owners_under(&self, view: &View, keys: &[Key]) -> Vec<u32> {
        self.placer.owners_under(view, keys)
    }

    /// Returns the number of keys that this node has taken from other members to balance the load.
    pub fn pinned(&self) -> usize {
        self.placer.own_pins().len()
    }

    /// Returns the members that distribute the keys by another sharder or with other options than this node. Then some
    /// keys have no owner, and others have two.
    pub fn problems(&self) -> Vec<PeerProblem> {
        self.members.problems()
    }

    /// Returns the keys on which this node acts because their owner does not know them or cannot work, and the keys of
    /// this node's set for which no member is left.
    pub fn key_problems(&self) -> Vec<KeyProblem> {
        if !self.placer.has_obstacles() {
            return Vec::new();
        }
        self.table
            .wanted()
            .filter_map(|key| self.placer.key_problem(key, &self.table))
            .collect()
    }

    /// Returns the number of keys on which this node acts.
    pub fn acting(&self) -> usize {
        self.table.stats().acting
    }

    /// Returns the counters and the current numbers of keys.
    pub fn stats(&self, now: Instant) -> HandoverStats {
        let misplaced = self.table.misplaced().values().copied();
        HandoverStats {
            lent: self.lent().count(),
            borrowed: self.loans(|loan| matches!(loan, Loan::Borrowed(_))).len(),
            unclaimed: misplaced
                .filter(|since| now >= *since + self.options.unclaimed_after)
                .count(),
            claims_expired: self.claims.expired(),
            messages_refused: self.messages_refused,
            ..self.table.stats()
        }
    }

    /// Returns true if this node acts on no key, stops none and claims none, and the new owners have the states that it
    /// handed over. A leaving node may then exit.
    ///
    /// Without another member that could take over its keys, a leaving node is asked to stop them. So it is drained,
    /// too, after it has stopped.
    pub fn is_drained(&self) -> bool {
        self.keys_left() == 0 && self.table.claiming().is_empty()
    }

    /// Returns the number of keys that a leaving node has not handed over yet.
    pub(crate) fn keys_left(&self) -> usize {
        let stats = self.table.stats();
        stats.acting + stats.stopping + self.transfers.unconfirmed().len()
    }

    /// Returns the phase of this node in its own view. A retired handover counts as leaving.
    pub(crate) fn phase(&self) -> Phase {
        if self.placer.ability() == Ability::Retired {
            return Phase::Leaving;
        }
        self.members
            .view()
            .member(self.members.me())
            .map_or(Phase::Joining, |member| member.phase)
    }

    /// Returns true if another member works on the keys of this group, or is about to, and would take those of this node.
    #[cfg(feature = "tokio")]
    pub(crate) fn has_successors(&self) -> bool {
        self.placer.has_successors()
    }

    #[cfg(feature = "tokio")]
    pub(crate) fn view_epoch(&self) -> u64 {
        self.members.view().epoch()
    }

    #[cfg(feature = "tokio")]
    pub(crate) fn claim_patience(&self) -> Duration {
        self.options.claim_patience
    }

    /// Compares the keys with other members now, for a caller that does so for all its groups in each round. This handover
    /// begins a round by itself only if the caller misses one.
    #[cfg(feature = "tokio")]
    pub(super) fn compare_keys(&mut self, now: Instant) {
        self.placer.key_sets.move_round(now);
        self.placer.compare_keys(now, &mut self.queue);
        self.placer
            .key_sets
            .move_round(now + 2 * crate::timeouts::ROUND_INTERVAL);
    }

    /// Returns the keys of the set.
    #[cfg(feature = "tokio")]
    pub(crate) fn keys(&self) -> Vec<Key> {
        self.table.wanted().collect()
    }

    /// Adds a key to the set. Unlike with [`update_keys`](Handover::update_keys), it keeps its zone.
    #[cfg(feature = "tokio")]
    pub(crate) fn add_key(&mut self, now: Instant, key: Key) {
        let moved = self.change_set(now, [key], []);
        self.apply(now, moved);
    }

    /// Removes a key from the set.
    #[cfg(feature = "tokio")]
    pub(crate) fn remove_key(&mut self, now: Instant, key: Key) {
        let moved = self.change_set(now, [], [key]);
        self.apply(now, moved);
    }

    /// Stops a key on which this node acts. It starts again with its last state if this node still owns it.
    #[cfg(feature = "tokio")]
    pub(crate) fn restart_key(&mut self, now: Instant, key: Key) {
        if self.table.is_running(key) {
            self.table.stop(now, key, None);
        }
    }

    /// Returns true if this node has started the key before its last interruption.
    #[cfg(feature = "testing")]
    pub(crate) fn is_in_doubt(&self, key: Key) -> bool {
        self.table.get(key).is_some_and(|entry| entry.is_in_doubt)
    }

    /// Checks that the parts agree with each other, in time linear in the keys.
    ///
    /// # Panics
    /// Panics with the key and the broken rule if they do not.
    #[doc(hidden)]
    #[cfg(feature = "testing")]
    pub fn check_invariants(&self) {
        super::invariants::check(self);
    }

    fn may_balance(&self) -> bool {
        self.placer.may_pin(self.members.me()) && !self.is_on_hold()
    }
}

impl Workload for Handover {
    fn measure(&mut self, now: Instant) -> Load {
        let me = self.members.me();
        self.costs.measure(now, |key| {
            self.table
                .get(key)
                .is_some_and(|entry| entry.belongs_to(me))
        })
    }

    fn movable(&self) -> Vec<KeyCost> {
        let mut keys = Vec::new();
        if !self.may_balance() {
            return keys;
        }
        let doubtful = if self.placer.has_obstacles() {
            self.members.others()
        } else {
            Vec::new()
        };
        let mut together = BTreeMap::<Key, Vec<KeyCost>>::new();
        for (key, cost) in self.costs.iter() {
            let is_settled =
                self.table.is_running(key) && !self.table.misplaced().contains_key(&key);
            if cost.per_second() > 0.0 && is_settled && self.placer.overrides().loan(key).is_none()
            {
                let mut excluded = doubtful.clone();
                excluded.retain(|name| !self.placer.is_eligible(name, key));
                let one = KeyCost {
                    stays_in_zone: self.placer.is_in_zone(self.members.me(), key),
                    excluded,
                    ..KeyCost::new(key, cost)
                };
                let is_pinned = !self.placer.overrides().pins(key).is_empty();
                match self.placer.affinity_of(key).filter(|_| !is_pinned) {
                    Some(affinity) => together.entry(affinity).or_default().push(one),
                    None => keys.push(one),
                }
            }
        }
        for (affinity, parts) in together {
            let mut whole = KeyCost::joined(affinity, &parts);
            whole
                .parts
                .extend(parts.into_iter().filter(|_| !self.keeps_affinities));
            keys.push(whole);
        }
        keys
    }

    fn take(&mut self, now: Instant, from: &NodeName, keys: &[KeyCost]) -> f64 {
        if !self.may_balance() || self.is_failing() {
            return 0.0;
        }
        let room = PINS_MAX.saturating_sub(self.pinned());
        let mut taken = Vec::new();
        let mut sum = 0.0;
        // Keys that have just come back have no costs yet, so this node only seems to have room.
        let back_for = self.placer.recovered_at().map(|at| now - at);
        let is_measured =
            |offer: &&KeyCost| back_for.is_none_or(|time| time >= offer.time_to_measure());
        for offer in keys.iter().filter(is_measured) {
            let overrides = self.placer.overrides();
            let is_free = |&key: &Key| {
                let leaves_zone = self.placer.is_in_zone(from, key)
                    && !self.placer.is_in_zone(self.members.me(), key);
                // A pin would keep the key apart from the others once its affinity counts.
                let is_agreed = overrides.affinity(key) == self.placer.affinity_of(key);
                let is_idle = self.table.is_idle_for(from, key) && overrides.loan(key).is_none();
                is_idle && is_agreed && !leaves_zone
            };
            let offered = overrides.keys_of(offer.key).chain([offer.key]);
            let free: Vec<Key> = offered.filter(is_free).collect();
            if taken.len() < room && !free.is_empty() {
                for key in &free {
                    *self.costs.of_key(*key) = offer.cost.scaled(1.0 / free.len() as f32);
                }
                sum += offer.per_second();
                taken.push(offer.key);
            }
        }
        let moved = self.placer.pin(taken, &mut self.queue);
        self.apply(now, moved);
        sum
    }
}
