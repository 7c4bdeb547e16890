//! Sends a batch in parts. A part that the endpoint does not take is halved, whatever the answer is, until only
//! single items are left. If both halves of a part are taken, its size was the reason, and later requests are smaller.
//!
//! Parts without a common series are sent at the same time, the others in their order.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};

use tokio::time::Instant;

use super::items::{Item, Items};
use super::proof::Proof;
use super::quarantine::Suspicion;
use crate::Rejection;
use crate::sending::backoff::Tries;
use crate::sending::delivery::{Closing, Delivery, Failure, Refused, Sent};
use crate::sending::lane::{Lane, Pending};
use alloy_formats::telemetry::is_shared_lane;

/// The most requests of one search at the same time.
const REQUESTS_MAX: usize = 8;
/// The most requests for the known culprits of a batch. A metric that has one for itself is no longer dropped from the
/// moment at which the endpoint takes it.
const CULPRIT_REQUESTS: usize = 4;

/// The delivery of one batch in parts.
pub(crate) struct Search<'a> {
    pub(super) delivery: &'a Delivery,
    pub(super) lane: &'a Lane,
    pub(super) tries: &'a mut Tries,
    pub(super) items: Items<'a>,
    pub(super) proof: Proof,
    began: Instant,
    parts: VecDeque<Part>,
    /// The halvings of which one half is taken.
    half_taken: HashSet<Halving>,
    /// True if the last request has failed. Only one part is sent at a time then.
    is_failing: bool,
}

#[derive(Default)]
struct Part {
    ids: Vec<usize>,
    group: Group,
    half_of: Option<Halving>,
    failures: u32,
}

/// The part that a halving has split: its first item, and the size of its larger half.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Halving {
    first: usize,
    half_items: usize,
}

/// The items that are sent together from the start.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Group {
    /// The items of a target whose last scrape was late as a whole.
    Overtaken(u64),
    #[default]
    Ordinary,
    /// Ordinary items of which it is known that their scrapes are not late as a whole.
    NotOvertaken,
    Suspected,
    /// Known culprits, with the number of their request. They are not searched.
    Known(usize),
    /// Known culprits that are most of their source, with their time: the next scrape may be good.
    KnownAt(u64, i64),
}

impl<'a> Search<'a> {
    /// Sends the batch. `answer` is the result of sending it whole, if that was tried. The records that are left go back to
    /// the lane.
    pub(crate) async fn run(
        delivery: &'a Delivery,
        lane: &'a Lane,
        tries: &'a mut Tries,
        batch: Vec<Pending>,
        answer: Option<Sent>,
    ) -> Result<(), Closing> {
        let mut search = Search {
            delivery,
            lane,
            tries,
            items: Items::new(delivery),
            proof: Proof::default(),
            began: Instant::now(),
            parts: VecDeque::new(),
            half_taken: HashSet::new(),
            is_failing: false,
        };
        for pending in batch {
            search.items.add(pending);
        }
        search.items.settle(&[]).await;
        search.sort_out();
        if let Some(answer) = answer.filter(|_| search.parts.len() == 1)
            && let Some(mut whole) = search.parts.pop_front()
        {
            whole.failures = 1;
            search.handle(whole, answer).await?;
        }
        while search.wait().await? && !search.parts.is_empty() {
            search.send_next().await?;
        }
        lane.put_back(search.items.into_rest());
        lane.hurry();
        Ok(())
    }

    /// Makes the first parts, so that the other items do not wait for culprits.
    fn sort_out(&mut self) {
        let mut quarantine = self.lane.quarantine();
        quarantine.sweep(self.began);
        let suspicion = |item: &Item| quarantine.suspicion(item.series, self.began);
        let mut known_lead: HashMap<u64, isize> = HashMap::new();
        for item in &self.items.all {
            let is_known = suspicion(item) == Suspicion::Known;
            *known_lead.entry(item.source).or_default() += if is_known { 1 } else { -1 };
        }
        let mut ranks = HashMap::new();
        let mut groups: BTreeMap<Group, Vec<usize>> = BTreeMap::new();
        for (id, item) in self.items.all.iter().enumerate() {
            let group = match suspicion(item) {
                _ if quarantine.overtaken.contains(item.source) => Group::Overtaken(item.source),
                Suspicion::None => Group::Ordinary,
                Suspicion::Suspected => Group::Suspected,
                Suspicion::Known if known_lead[&item.source] > 0 => {
                    // The times of records can go back, and their order must stay.
                    let time_ms = self.items.record(id).piece.newest_ms;
                    let newest_ms = ranks.entry((item.source, None)).or_insert(time_ms);
                    *newest_ms = time_ms.max(*newest_ms);
                    Group::KnownAt(item.source, *newest_ms)
                }
                Suspicion::Known => {
                    let next = ranks.len() as i64;
                    let rank = ranks.entry((item.source, Some(item.kind))).or_insert(next);
                    Group::Known(*rank as usize % CULPRIT_REQUESTS)
                }
            };
            groups.entry(group).or_default().push(id);
        }
        let parts = groups.into_iter().map(|(group, ids)| Part::new(ids, group));
        self.parts = parts.collect();
    }

    /// Observes the back-off. Returns false if a record has become too old, or another member may send it now.
    async fn wait(&mut self) -> Result<bool, Closing> {
        let wait = self.tries.take_wait();
        if wait.is_zero() {
            return Ok(true);
        }
        self.items.shrink();
        self.delivery.sleep(wait, || self.has_news()).await?;
        let mut ids = self.parts.iter().flat_map(|part| &part.ids);
        Ok(ids.all(|id| self.delivery.may_send(&self.items.record(*id).piece)))
    }

    /// Sends the next parts once.
    async fn send_next(&mut self) -> Result<(), Closing> {
        if let Some(part) = self.parts.pop_front_if(|part| part.is_overtaken()) {
            return self.skip_late(part).await;
        }
        let parts = self.next_parts();
        let requests = parts.iter().map(|part| self.items.request(&part.ids));
        let answers = self.delivery.send_all(requests.collect()).await?;
        let mut answered: Vec<(Part, Sent)> = parts.into_iter().zip(answers).collect();
        let is_alone = answered.len() == 1;
        self.is_failing = false;
        while let Some((part, answer)) = answered.pop() {
            match answer {
                // The part is sent alone next, so that no probe takes an item of another part whose answer is not handled.
                Sent::Failed(failure) if !is_alone && !self.is_known_failure(&part, &failure) => {
                    if failure.asks_for_pause() {
                        self.delivery.back_off(self.tries, &failure);
                    }
                    self.is_failing = true;
                    self.parts.push_front(part);
                }
                answer => self.handle(part, answer).await?,
            }
        }
        Ok(())
    }

    /// Removes and returns the first parts, as far as they have no series in common and need no probes.
    fn next_parts(&mut self) -> Vec<Part> {
        let all = &self.items.all;
        let items_max = self.delivery.size.items_max();
        let mut parts = Vec::new();
        let mut series = HashSet::new();
        let may_join = |part: &Part, series: &HashSet<u64>| {
            !part.is_overtaken() && part.ids.iter().all(|id| !series.contains(&all[*id].series))
        };
        while parts.len() < if self.is_failing { 1 } else { REQUESTS_MAX }
            && let Some(mut part) = self.parts.pop_front_if(|part| may_join(part, &series))
        {
            part.ids.retain(|id| !all[*id].is_settled);
            if part.ids.len() > items_max {
                let rest = part.ids.split_off(items_max);
                self.parts.push_front(Part::new(rest, part.group));
                parts.push(Part::new(part.ids, part.group));
                break;
            }
            series.extend(part.ids.iter().map(|id| all[*id].series));
            parts.extend((!part.ids.is_empty()).then_some(part));
        }
        parts
    }

    async fn handle(&mut self, part: Part, answer: Sent) -> Result<(), Closing> {
        match answer {
            Sent::Taken { .. } => self.handle_taken(part).await,
            Sent::Refused(refused) => self.handle_refused(part, &refused).await?,
            Sent::Failed(failure) => self.handle_failed(part, failure).await?,
        }
        Ok(())
    }

    async fn handle_taken(&mut self, part: Part) {
        self.taken(&part.ids).await;
        self.delivery.size.taken(part.ids.len());
        self.delivery.reset(self.tries, part.failures);
        if part.failures > 0 && part.ids.len() == 1 {
            // Neither size nor content was the reason, so the lane makes full requests again.
            self.parts.clear();
        } else if let Some(halving) = part.half_of
            && !self.half_taken.insert(halving)
        {
            self.delivery.size.shrink_to(halving.half_items);
        }
    }

    async fn handle_refused(&mut self, part: Part, refused: &Refused) -> Result<(), Closing> {
        let is_too_large = refused.reason == Rejection::TooLarge && part.ids.len() > 1;
        if part.is_known() && self.may_have_other_slots(&part, refused) {
            let halves = self.halves_by(&part.ids, |item| item.time_ms as u64);
            self.halve(part, halves);
        } else if !refused.is_worth_splitting() || part.is_known() && !is_too_large {
            self.give_up(&part.ids, refused).await;
        } else if part.ids.len() == 1 {
            self.give_up_culprit(part.ids[0], refused).await;
        } else if is_too_large {
            self.halve(part, None);
        } else if part.group == Group::Ordinary && self.may_be_overtaken(&part.ids, refused) {
            self.skip_late(part).await?;
        } else {
            let keys: [fn(&Item) -> u64; 3] = [|it| it.source, |it| it.kind, |it| it.series];
            let halves = keys.iter().find_map(|key| self.halves_by(&part.ids, *key));
            self.halve(part, halves);
        }
        Ok(())
    }

    /// Returns true if the part may be refused for one slot that another member has scraped, too, and has other slots.
    fn may_have_other_slots(&self, part: &Part, refused: &Refused) -> bool {
        let items = || part.ids.iter().map(|id| &self.items.all[*id]);
        let first_ms = items().next().map(|item| item.time_ms);
        refused.reason == Rejection::Duplicate
            && items().any(|item| is_shared_lane(item.source))
            && items().any(|item| Some(item.time_ms) != first_ms)
    }

    async fn handle_failed(&mut self, mut part: Part, failure: Failure) -> Result<(), Closing> {
        if self.is_known_failure(&part, &failure) {
            self.give_up(&part.ids, &failure.into_refusal()).await;
            self.delivery.client.endpoint_status.takes();
            return Ok(());
        }
        self.is_failing = true;
        part.failures += 1;
        if part.ids.len() == 1 && self.delivery.may_blame_item(&failure) {
            if self.is_proven(part.ids[0], &failure).await? {
                self.give_up_culprit(part.ids[0], &failure.into_refusal())
                    .await;
                self.delivery.client.endpoint_status.takes();
            } else {
                self.parts.push_front(part);
            }
            return Ok(());
        }
        self.proof = Proof::default();
        // Smaller requests do not help against most rate limits, so each size is tried twice there.
        let is_repeated = failure.asks_for_pause() && part.failures < 2;
        let is_halved = part.ids.len() > 1 && failure.may_be_size() && !is_repeated;
        if !is_halved || failure.asks_for_pause() {
            self.delivery.back_off(self.tries, &failure);
        }
        match is_halved {
            true => self.halve(part, None),
            false => self.parts.push_front(part),
        }
        Ok(())
    }

    /// Returns true if known culprits have failed as they did before.
    fn is_known_failure(&self, part: &Part, failure: &Failure) -> bool {
        part.is_known()
            && self.delivery.may_blame_item(failure)
            && self.lane.quarantine().is_proven(failure.status())
    }

    async fn skip_late(&mut self, part: Part) -> Result<(), Closing> {
        self.give_up_late_scrapes(&part.ids).await?;
        let rest = Part::new(part.ids, Group::NotOvertaken);
        self.parts.push_front(rest);
        Ok(())
    }

    /// Sends these halves next, or the earlier and the later half of the items.
    fn halve(&mut self, mut part: Part, halves: Option<[Vec<usize>; 2]>) {
        let first = part.ids[0];
        let [left, right] = halves.unwrap_or_else(|| {
            let later = part.ids.split_off(part.ids.len() / 2);
            [part.ids, later]
        });
        let half_items = left.len().max(right.len());
        for ids in [right, left] {
            self.parts.push_front(Part {
                half_of: Some(Halving { first, half_items }),
                ..Part::new(ids, part.group)
            });
        }
    }

    /// Puts the first half of the keys into one part and the rest into another. Both keep their order, in which bad items
    /// are often neighbours. Returns `None` if there is only one key.
    fn halves_by(&self, ids: &[usize], key: fn(&Item) -> u64) -> Option<[Vec<usize>; 2]> {
        let key = |id: usize| key(&self.items.all[id]);
        let mut ranks = HashMap::new();
        for id in ids {
            let next = ranks.len();
            ranks.entry(key(*id)).or_insert(next);
        }
        let is_first = |id: &usize| ranks[&key(*id)] < ranks.len() / 2;
        (ranks.len() > 1).then(|| ids.iter().copied().partition(is_first).into())
    }

    /// Sends one item ahead of its part, once.
    pub(super) async fn probe(&mut self, id: usize) -> Result<Sent, Closing> {
        let answer = self.delivery.probe(&self.items.request(&[id])).await?;
        if let Sent::Taken { .. } = answer {
            self.taken(&[id]).await;
        }
        Ok(answer)
    }

    async fn taken(&mut self, ids: &[usize]) {
        let items = ids.iter().map(|id| &self.items.all[*id]);
        self.lane.quarantine().taken(items);
        self.items.settle(ids).await;
    }

    pub(super) async fn give_up(&mut self, ids: &[usize], refused: &Refused) {
        let request = self.items.request(ids);
        self.delivery.give_up(&request, refused).await;
        self.items.settle(ids).await;
        self.delivery.reset(self.tries, 0);
    }

    async fn give_up_culprit(&mut self, id: usize, refused: &Refused) {
        // Metadata has no items, and says nothing about the samples of its lane.
        if self.items.record(id).piece.items > 0 {
            self.lane
                .quarantine()
                .given_up(&self.items.all[id], self.began);
        }
        self.give_up(&[id], refused).await;
    }
}

impl Part {
    fn new(ids: Vec<usize>, group: Group) -> Self {
        Part {
            ids,
            group,
            ..Part::default()
        }
    }

    fn is_overtaken(&self) -> bool {
        matches!(self.group, Group::Overtaken(_))
    }

    fn is_known(&self) -> bool {
        matches!(self.group, Group::Known(_) | Group::KnownAt(..))
    }
}
