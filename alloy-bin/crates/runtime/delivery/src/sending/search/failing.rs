//! Handles the parts that fail with an answer that may be retried. No such answer tells a dead shard from a bad item, so
//! the search only lets the other items pass. Each failure is followed by a back-off, which is short while
//! the endpoint takes nearly everything.
//!
//! A part that fails is split, down to a single item. That item is *stuck*: the later ones of its series wait behind it.
//! If it goes on failing while the endpoint takes other data, its series is set aside. Meanwhile the oldest items are
//! retried together, so that the end of an outage, or of bad luck, ends the search.

use std::collections::{BTreeMap, HashSet};

use tokio::time::Instant;

use super::items::{Item, Order};
use super::{Cause, Group, Part, Search, TRIES_BEFORE_SPLIT, in_order};
use crate::sending::delivery::{Closing, Delivery, Failure, Sent};
use crate::sending::lane::Pending;
use crate::wal::set_aside::{Key, Level};

/// The parts into which a failing one is split. Only failures cost a back-off, and one bad series of 2,000 causes four.
const PARTS: usize = 8;
/// The stuck series of one metric or service, of which none is taken, from which its other series wait too.
const STUCK_OF_KIND: usize = 8;
/// The back-offs after each of which both the oldest items and a part are tried. Later that happens after every second.
const EAGER_ROUNDS: u32 = 8;
/// The back-offs during which one failure splits a part. Later it is tried again, which shows whether chance is at work.
const QUICK_ROUNDS: u32 = 24;
/// The most unsettled items of a search that takes in later records. Each takes 48 bytes.
const ITEMS_MAX: usize = 32_768;

/// The failures of one search.
pub(super) struct Failing {
    /// The hash of the batch's tenant and backend.
    scope: u64,
    /// The number of items in the batch, which is a size that a request may have.
    batch_items: usize,
    /// The number of the oldest items that are retried together. It halves while they fail and parts are taken, because
    /// each try of too large a request may take as long as the timeout.
    oldest_items: usize,
    /// The back-offs since a part was first split or stuck.
    rounds: Option<u32>,
    /// The failures of that part.
    first_failures: u32,
    stuck: Vec<Stuck>,
    /// The series and kinds that wait behind a stuck item.
    blocked: HashSet<Key>,
    /// The tenants, kinds and series whose items are set aside at the end of the search.
    aside: HashSet<Key>,
    /// The kinds of which an item was settled after the first failure.
    working: HashSet<Key>,
    /// The items that were settled since the back-off began, and since the last wait.
    settled: usize,
    settled_in_round: usize,
}

/// An item that has failed alone.
struct Stuck {
    id: usize,
    since: Instant,
    failures: u32,
    /// True if later points of its resource may be sent before it.
    may_be_passed: bool,
    /// True if it has failed for longer than the configured retry limit allows.
    is_beyond_limit: bool,
}

/// The result of retrying the oldest items.
#[derive(PartialEq)]
pub(super) enum Round {
    /// The lane can make full requests again.
    Recovered,
    GoesOn,
}

impl Failing {
    pub(super) fn new(delivery: &Delivery, batch: &[Pending]) -> Self {
        let set_aside = &delivery.client.set_aside;
        let sizes = batch.iter().map(|one| one.piece.items.max(1) as usize);
        let batch_items = sizes.sum();
        Failing {
            scope: set_aside.scope(&batch[0].piece),
            batch_items,
            oldest_items: batch_items,
            rounds: None,
            first_failures: 0,
            stuck: Vec::new(),
            blocked: HashSet::new(),
            aside: set_aside.keys_below(delivery.level()),
            working: HashSet::new(),
            settled: 0,
            settled_in_round: 0,
        }
    }

    pub(super) fn is_active(&self) -> bool {
        self.rounds.is_some()
    }

    pub(super) fn has_stuck_items(&self) -> bool {
        !self.stuck.is_empty()
    }

    /// Returns the keys of the item's tenant, kind and series.
    fn keys(&self, item: &Item) -> [Key; 3] {
        [
            Key::new(Level::Tenant, self.scope, 0),
            Key::new(Level::Kind, self.scope, item.kind ^ item.source),
            Key::new(Level::Series, self.scope, item.series),
        ]
    }

    fn queue_of(&self, item: &Item) -> Option<Key> {
        let mut keys = self.keys(item).into_iter();
        keys.find(|key| self.aside.contains(key))
    }

    fn holds(&self, item: &Item) -> bool {
        let is_held = |key: &Key| self.blocked.contains(key) || self.aside.contains(key);
        self.keys(item).iter().any(is_held)
    }
}

impl Search<'_> {
    /// Removes the items that are settled or have to wait from the first part. Returns true if that part may be sent.
    pub(super) fn has_next_part(&mut self) -> bool {
        let all = &self.items.all;
        while let Some(part) = self.parts.front_mut() {
            let is_free = |item: &Item| !item.is_settled && !self.failing.holds(item);
            part.ids.retain(|id| is_free(&all[*id]));
            if let Some(last) = part.ids.last() {
                let may_pass = |stuck: &Stuck| {
                    stuck.may_be_passed || all[stuck.id].moment >= all[*last].moment
                };
                return self.failing.stuck.iter().all(may_pass);
            }
            self.parts.pop_front();
        }
        false
    }

    /// Notes that the endpoint has taken or refused these items. Once requests fail, the back-off begins anew only when
    /// half of the remaining items are settled: beside a dead shard, small requests succeed all the time.
    pub(super) async fn settle(&mut self, ids: &[usize]) {
        self.items.settle(ids).await;
        let failing = &mut self.failing;
        if failing.is_active() {
            let mut series = HashSet::new();
            for item in ids.iter().map(|id| &self.items.all[*id]) {
                let [_, kind, _] = failing.keys(item);
                failing.working.insert(kind);
                series.insert((item.series, item.moment));
            }
            self.tries.earn_credit(series.len());
            failing.settled += ids.len();
            failing.settled_in_round += ids.len();
            if failing.settled < self.items.unsettled().count() {
                return;
            }
        }
        failing.settled = 0;
        self.delivery.reset(self.tries, &self.items.record(0).piece);
    }

    pub(super) async fn handle_failed(
        &mut self,
        mut part: Part,
        failure: &Failure,
    ) -> Result<(), Closing> {
        self.may_be_stored = true;
        part.failures += u32::from(failure.may_be_size());
        let split = part.split.map(|index| &self.splits[index]);
        let whole_failed = split
            .filter(|split| split.cause == Cause::Failure)
            .map(|split| split.time);
        let least = match (whole_failed, self.failing.rounds) {
            (Some(_), Some(..=QUICK_ROUNDS)) => 1,
            (Some(_), _) => 2,
            (None, _) => self.delivery.first_tries(failure),
        };
        let piece = &self.items.record(0).piece;
        if part.failures < self.delivery.tries_before_split(piece, failure, least) {
            self.parts.push_front(part);
            self.delivery.back_off(self.tries, failure);
            return Ok(());
        }
        let is_first = !self.failing.is_active();
        if is_first {
            (self.failing.rounds, self.failing.first_failures) = (Some(0), part.failures);
        }
        if let [id] = part.ids[..] {
            // The item has failed as a part of the whole, too.
            let failures = part.failures + u32::from(whole_failed.is_some());
            self.stick(id, failures, whole_failed.unwrap_or_else(Instant::now));
        } else {
            self.split_failed(&part);
            if is_first {
                // The whole batch has just failed, so its first part may follow as in `retry_oldest`.
                return self.delivery.pause(failure).await;
            }
        }
        self.delivery.back_off(self.tries, failure);
        Ok(())
    }

    fn split_failed(&mut self, part: &Part) {
        let parts = self.divide(&part.ids, PARTS).unwrap_or_else(|| {
            // If the first item of a series fails alone, no other one has to be tried.
            let mut parts = in_order(&part.ids[1..], PARTS);
            parts.insert(0, vec![part.ids[0]]);
            parts
        });
        self.split(part, parts, Cause::Failure);
    }

    /// Makes the later items of the series wait behind one that has failed alone.
    fn stick(&mut self, id: usize, failures: u32, since: Instant) {
        self.failing.stuck.push(Stuck {
            id,
            since,
            failures,
            may_be_passed: false,
            is_beyond_limit: false,
        });
        let failing = &mut self.failing;
        let [_, kind, series] = failing.keys(&self.items.all[id]);
        let is_of_kind = |stuck: &&Stuck| failing.keys(&self.items.all[stuck.id])[1] == kind;
        let is_kind_stuck = failing.stuck.iter().filter(is_of_kind).count() >= STUCK_OF_KIND;
        if is_kind_stuck && !failing.working.contains(&kind) && self.delivery.level() < Level::Kind
        {
            failing.blocked.insert(kind);
        }
        failing.blocked.insert(series);
    }

    /// Retries the oldest items after a back-off, or only the stuck ones if no part is left. A part may follow after a
    /// short pause: it then finds the endpoint as the oldest items did, and does not overtake them at the end of an outage.
    pub(super) async fn retry_oldest(&mut self) -> Result<Round, Closing> {
        let Some(rounds) = &mut self.failing.rounds else {
            return Ok(Round::GoesOn);
        };
        *rounds += 1;
        // More failures than these were probably an outage, which says nothing about chance.
        let failures = self.failing.first_failures + (*rounds).min(TRIES_BEFORE_SPLIT);
        let tries_both = *rounds <= EAGER_ROUNDS || rounds.is_multiple_of(2);
        let is_progressing = std::mem::take(&mut self.failing.settled_in_round) > 0;
        let is_isolated = !self.has_next_part();
        if is_progressing && !tries_both && !is_isolated {
            return Ok(Round::GoesOn);
        }
        let ids = self.oldest_items(is_isolated);
        let passed = self.stuck_beside_successes();
        let failure = match self.delivery.send(&self.items.request(&ids)).await? {
            Sent::Taken => {
                // Once parts are taken, this is no longer the request that has failed.
                let failures = if self.failing.working.is_empty() {
                    failures
                } else {
                    0
                };
                let piece = &self.items.record(0).piece;
                self.delivery.note_success(piece, ids.len(), failures);
                self.failing.rounds = None;
                self.taken(&ids).await;
                return Ok(Round::Recovered);
            }
            // The refused items are found among the parts, or in the next search.
            Sent::Refused(_) if is_isolated => return Ok(Round::Recovered),
            Sent::Refused(_) => return Ok(Round::GoesOn),
            Sent::Failed(failure) => failure,
        };
        if is_progressing && !is_isolated {
            self.failing.oldest_items = ids.len().div_ceil(2);
        }
        if is_isolated && failure.may_be_size() {
            self.decide_about_stuck(&ids, &passed, &failure).await;
        }
        if self.set_tenant_aside(&failure) || is_isolated && !self.failing.has_stuck_items() {
            // The failure was that of items which have left the way.
            self.delivery
                .recover(self.tries, &self.items.record(0).piece);
        } else if tries_both && failure.may_be_size() && self.has_next_part() {
            self.delivery.pause(&failure).await?;
        } else if tries_both && failure.may_be_size() && is_isolated && ids.len() > 1 {
            self.delivery.pause(&failure).await?;
            return self.retry_one().await;
        } else {
            self.delivery.back_off(self.tries, &failure);
        }
        Ok(Round::GoesOn)
    }

    /// Retries the stuck items alone, one in each call. An outage may have made all of them stuck, and only one is bad.
    async fn retry_one(&mut self) -> Result<Round, Closing> {
        let id = self.failing.stuck[0].id;
        self.failing.stuck.rotate_left(1);
        match self.delivery.send(&self.items.request(&[id])).await? {
            Sent::Taken => self.taken(&[id]).await,
            Sent::Refused(refused) => self.give_up_culprit(id, &refused).await,
            Sent::Failed(failure) => {
                self.delivery.back_off(self.tries, &failure);
                return Ok(Round::GoesOn);
            }
        }
        Ok(Round::Recovered)
    }

    fn oldest_items(&self, is_isolated: bool) -> Vec<usize> {
        let failing = &self.failing;
        let mut ids = Vec::new();
        if is_isolated {
            ids.extend(failing.stuck.iter().map(|stuck| stuck.id));
            ids.sort_unstable();
            ids.truncate(failing.batch_items);
        } else {
            let stays = |id: &usize| failing.queue_of(&self.items.all[*id]).is_none();
            ids.extend(
                self.items
                    .unsettled()
                    .filter(stays)
                    .take(failing.oldest_items),
            );
        }
        ids.truncate(self.delivery.client.size.items_max());
        ids
    }

    /// Returns the stuck items since whose failure the endpoint has taken other data.
    fn stuck_beside_successes(&self) -> HashSet<usize> {
        let piece = &self.items.record(0).piece;
        let stuck = self.failing.stuck.iter();
        let passed = stuck.filter(|stuck| self.delivery.has_taken_since(piece, stuck.since));
        passed.map(|stuck| stuck.id).collect()
    }

    /// Handles another failure of the stuck items `tried`. Before it, other data was taken beside those in `passed`.
    async fn decide_about_stuck(
        &mut self,
        tried: &[usize],
        passed: &HashSet<usize>,
        failure: &Failure,
    ) {
        let delivery = self.delivery;
        let limit = delivery.policy.retry_limit;
        let is_skipped = delivery.take_request_to_skip();
        for mut stuck in std::mem::take(&mut self.failing.stuck) {
            stuck.failures += u32::from(tried.binary_search(&stuck.id).is_ok());
            let is_lasting = stuck.failures >= TRIES_BEFORE_SPLIT;
            // After a long `Retry-After`, a later point could meet the end of an outage.
            stuck.may_be_passed = is_lasting && failure.after.is_none();
            stuck.is_beyond_limit =
                failure.may_be_content() && limit.is_reached(stuck.failures, stuck.since.elapsed());
            let fails_alone = is_lasting && passed.contains(&stuck.id);
            let [_, kind, series] = self.failing.keys(&self.items.all[stuck.id]);
            let key = if self.failing.blocked.contains(&kind) {
                kind
            } else {
                series
            };
            if is_skipped || fails_alone && stuck.is_beyond_limit {
                self.give_up(&[stuck.id], &failure.to_refusal()).await;
            } else if !(fails_alone && self.set_aside(key, failure)) {
                self.failing.stuck.push(stuck);
            }
        }
        self.release_later_items().await;
    }

    /// Makes parts of the items that need not wait. If there are none, it takes in later records, which may have some.
    async fn release_later_items(&mut self) {
        let failing = &mut self.failing;
        let mut needed = HashSet::new();
        let mut may_need_more = self.delivery.level() < Level::Series;
        for stuck in &failing.stuck {
            let item = &self.items.all[stuck.id];
            may_need_more |= stuck.is_beyond_limit;
            let [_, kind, series] = failing.keys(item);
            needed.insert(kind);
            // Only a later line can show that the endpoint works, if there is no other stream.
            if !(stuck.is_beyond_limit && item.order == Order::Loose) {
                needed.insert(series);
            }
        }
        failing.blocked.retain(|key| needed.contains(key));
        let mut free = self.free_items();
        if free.is_empty()
            && may_need_more
            && self.failing.has_stuck_items()
            && self.items.unsettled().count() < ITEMS_MAX
        {
            for pending in self.delivery.later_records(self.lane).await {
                self.items.add(pending);
            }
            free = self.free_items();
        }
        let parts = free.chunks(self.failing.batch_items);
        self.parts = parts
            .map(|ids| Part::new(ids.into(), Group::Ordinary))
            .collect();
    }

    fn free_items(&self) -> Vec<usize> {
        let stuck: HashSet<usize> = self.failing.stuck.iter().map(|stuck| stuck.id).collect();
        let is_free = |id: &usize| !stuck.contains(id) && !self.failing.holds(&self.items.all[*id]);
        self.items.unsettled().filter(is_free).collect()
    }

    /// Sets the whole batch aside if its tenant has failed for long, and no other has. Returns true if so.
    fn set_tenant_aside(&mut self, failure: &Failure) -> bool {
        let [tenant, ..] = self.failing.keys(&self.items.all[0]);
        let fails_alone = self
            .delivery
            .tenant_fails_alone(&self.items.record(0).piece);
        let is_set_aside = fails_alone && self.set_aside(tenant, failure);
        if is_set_aside {
            self.failing.stuck.clear();
        }
        is_set_aside
    }

    /// Decides to set the items with this key aside. Returns false if they have to wait where they are.
    fn set_aside(&mut self, key: Key, failure: &Failure) -> bool {
        let level = self.delivery.level();
        // In a queue that is set aside already, the items wait together as long as all of them fail.
        let may_leave = level == Level::Lane || !self.failing.working.is_empty();
        let set_aside = &self.delivery.client.set_aside;
        let is_allowed = may_leave && key.level() > level && set_aside.admit(key, &failure.why);
        if is_allowed {
            self.failing.aside.insert(key);
        }
        is_allowed
    }

    /// Moves the items that are set aside into their queues. After an error they stay, and are tried again.
    pub(super) async fn move_aside(&mut self) {
        let mut queues: BTreeMap<Key, Vec<usize>> = BTreeMap::new();
        for id in self.items.unsettled() {
            if let Some(key) = self.failing.queue_of(&self.items.all[id]) {
                queues.entry(key).or_default().push(id);
            }
        }
        // The items of each piece. Several pieces come of one record only if each is one item.
        let (mut pieces, mut ids_of_pieces) = (Vec::new(), Vec::new());
        for (key, ids) in &queues {
            for ids in self.items.by_record(ids) {
                let request = self.items.request(ids);
                ids_of_pieces.extend(ids.chunks(ids.len() / request.len()));
                pieces.extend(request.into_iter().map(|pending| (*key, pending.piece)));
            }
        }
        if pieces.is_empty() {
            return;
        }
        let Delivery {
            client,
            endpoint_log,
            options,
            ..
        } = self.delivery;
        if let Err(error) = client
            .set_aside
            .append(&mut pieces, Some(endpoint_log))
            .await
        {
            let (endpoint, error) = (&options.endpoint.name, format!("{error:#}"));
            tracing::warn!(
                endpoint,
                error,
                "cannot set data aside; the data behind it waits too"
            );
            self.tries.back_off(None);
        }
        let moved = &ids_of_pieces[..ids_of_pieces.len() - pieces.len()];
        self.items.settle(&moved.concat()).await;
    }
}
