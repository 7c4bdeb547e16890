//! Sends a batch in parts, until only the items are left that the endpoint does not take. A part that is refused is
//! halved at once, and so is one that may be too large. Any other part that fails is retried, and the later ones wait
//! behind it. Until a part has failed, those that cannot make each other late are sent at the same time, the others in their order.
//!
//! | file | content |
//! | --- | --- |
//! | `search/items.rs` | the items of records, in one form for all protocols |
//! | `search/giving_up.rs` | failures that count as refusals, at a retry limit or by a command |
//! | `search/overtaken.rs` | samples that are late because the endpoint has newer ones |
//! | `search/quarantine.rs` | the series and kinds of items that were refused |

mod giving_up;
mod items;
mod overtaken;
mod quarantine;

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};

use tokio::time::Instant;

use self::items::{Item, Items, Order};
pub(crate) use self::quarantine::Quarantine;
use self::quarantine::Suspicion;
use super::backoff::Tries;
use super::delivery::{Closing, Delivery, Failure, Refused, Sent};
use super::lane::{Lane, Pending};
use crate::Rejection;
use crate::refusals::rejection::NO_HISTOGRAMS;
use alloy_formats::telemetry::is_shared_lane;

/// The most requests of one search at the same time.
const REQUESTS_MAX: usize = 8;
/// The most requests for the known culprits of a batch. A metric that has one for itself is no longer dropped from the
/// moment at which the endpoint takes it.
const CULPRIT_REQUESTS: usize = 4;
/// A part is split by the first of these in which its items differ.
const SPLIT_KEYS: [fn(&Item) -> u64; 4] = [
    |item| item.moment.into(),
    |item| item.source,
    |item| item.kind,
    |item| item.series,
];

/// The delivery of one batch in parts.
pub(crate) struct Search<'a> {
    delivery: &'a Delivery,
    lane: &'a Lane,
    tries: &'a mut Tries,
    items: Items<'a>,
    began: Instant,
    parts: VecDeque<Part>,
    splits: Vec<Split>,
    /// True if a part has failed. The rest is then sent one by one.
    has_failed: bool,
    /// The items of the requests that have failed, and that the endpoint may have stored. The last one is the latest.
    unanswered: Vec<Vec<usize>>,
    /// True if the last failure would count as a refusal if the endpoint took other data.
    needs_test: bool,
    /// The place of the item with which the endpoint is tested next.
    next_test: usize,
    /// True if an item has been given up for its failures, which shows that they are no chance.
    has_failing_item: bool,
}

#[derive(Default)]
struct Part {
    ids: Vec<usize>,
    group: Group,
    /// The index of the split that has made the part.
    split: Option<usize>,
    /// The failures of the part, if it is a half of one whose failure has counted as a refusal.
    failures: Option<u8>,
}

/// A request that was split. If all its parts are taken, its size may have been the reason.
struct Split {
    cause: Cause,
    parts_left: usize,
    largest_items: usize,
}

/// The answer after which a request was split.
#[derive(Clone, Copy, PartialEq)]
enum Cause {
    TooLarge,
    Other,
}

/// The items that are sent together from the start.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Group {
    /// The items of a target that is behind another member, or whose last scrape was late as a whole.
    Overtaken(u64),
    #[default]
    Ordinary,
    /// Ordinary items of which it is known that their scrapes are not late as a whole.
    NotOvertaken,
    /// The items of a target after its late scrapes. The endpoint has taken the `up` of the first scrape, which it also does
    /// if another member has delivered that slot.
    AfterLate {
        taken_up: usize,
    },
    Suspected,
    /// Known culprits, with the number of their request. They are not searched.
    Known(usize),
    /// Known culprits that are most of their source, with their time: the next scrape may be good.
    KnownAt(u64, i64),
}

impl<'a> Search<'a> {
    pub(crate) fn new(
        delivery: &'a Delivery,
        lane: &'a Lane,
        tries: &'a mut Tries,
        batch: Vec<Pending>,
    ) -> Self {
        let mut items = Items::new(delivery);
        for pending in batch {
            items.add(pending);
        }
        Search {
            delivery,
            lane,
            tries,
            items,
            began: Instant::now(),
            parts: VecDeque::new(),
            splits: Vec::new(),
            has_failed: false,
            unanswered: Vec::new(),
            needs_test: false,
            next_test: 0,
            has_failing_item: false,
        }
    }

    /// Notes that the endpoint may have stored the whole batch, although the request has failed.
    pub(crate) fn note_unanswered_batch(&mut self) {
        self.unanswered.push(self.items.unsettled().collect());
    }

    /// Sends the batch. `answer` is the last result of sending it whole. The records that are left go back to the lane.
    pub(crate) async fn run(mut self, answer: Option<Sent>) -> Result<(), Closing> {
        let sent = self.send_batch(answer).await;
        let rest = self.items.into_rest().await;
        sent?;
        self.lane.put_back(rest);
        self.lane.hurry();
        Ok(())
    }

    async fn send_batch(&mut self, answer: Option<Sent>) -> Result<(), Closing> {
        self.items.settle(&[]).await;
        self.sort_out();
        match answer {
            Some(answer) if self.parts.len() == 1 => {
                let whole = self.parts.pop_front().expect("there is one");
                self.handle(whole, answer).await?;
            }
            Some(Sent::Failed(failure)) => self.delivery.back_off(self.tries, &failure),
            _ => {}
        }
        self.send_parts().await
    }

    /// Makes the first parts, so that the other items do not wait for culprits.
    fn sort_out(&mut self) {
        let mut quarantine = self.lane.quarantine();
        quarantine.sweep(self.began);
        let suspicion = |item: &Item| quarantine.suspicion(item.culprit(), self.began);
        let mut known_lead: HashMap<u64, isize> = HashMap::new();
        for item in &self.items.all {
            let is_known = suspicion(item) == Suspicion::Known;
            *known_lead.entry(item.source).or_default() += if is_known { 1 } else { -1 };
        }
        let mut ranks = HashMap::new();
        let mut groups: BTreeMap<Group, Vec<usize>> = BTreeMap::new();
        for (id, item) in self.items.all.iter().enumerate() {
            let group = match suspicion(item) {
                _ if quarantine.overtaken.contains(&item.source) => Group::Overtaken(item.source),
                // A point that may be good must not come after later ones.
                Suspicion::Suspected if item.order != Order::Resource => Group::Suspected,
                Suspicion::None | Suspicion::Suspected => Group::Ordinary,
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

    /// Sends until no part is left, or until a record has to leave the lane unsent.
    async fn send_parts(&mut self) -> Result<(), Closing> {
        while self.has_next_part() {
            if std::mem::take(&mut self.needs_test) {
                self.test_endpoint().await?;
                continue;
            }
            if self.tries.is_waiting() {
                self.items.shrink();
                let first = self
                    .items
                    .record(self.items.unsettled().next().unwrap_or(0));
                self.delivery.wait(self.tries, first).await?;
                let may_send = |id| self.delivery.may_send(self.items.record(id));
                if self.delivery.is_to_set_aside(first) || !self.items.unsettled().all(may_send) {
                    break;
                }
            }
            self.send_next().await?;
        }
        Ok(())
    }

    /// Removes the settled items from the first part. Returns false if no part is left.
    fn has_next_part(&mut self) -> bool {
        while let Some(part) = self.parts.front_mut() {
            part.ids.retain(|id| !self.items.all[*id].is_settled);
            if !part.ids.is_empty() {
                return true;
            }
            self.parts.pop_front();
        }
        false
    }

    /// Sends the next parts once.
    async fn send_next(&mut self) -> Result<(), Closing> {
        if let Some(part) = self.parts.pop_front_if(|part| part.is_overtaken()) {
            return self.skip_late(part).await;
        }
        let parts = self.next_parts();
        let requests = parts.iter().map(|part| self.items.request(&part.ids));
        let answers = self
            .delivery
            .send_all(self.lane, requests.collect())
            .await?;
        for (part, answer) in parts.into_iter().zip(answers).rev() {
            self.handle(part, answer).await?;
        }
        Ok(())
    }

    /// Removes and returns the first parts, as far as they can be sent at the same time.
    fn next_parts(&mut self) -> Vec<Part> {
        let items_max = self.delivery.client.size.items_max();
        let mut parts: Vec<Part> = Vec::new();
        let mut series = HashSet::new();
        let mut moments = HashSet::new();
        let count = if self.has_failed { 1 } else { REQUESTS_MAX };
        while parts.len() < count && self.has_next_part() {
            let all = &self.items.all;
            let items = || self.parts[0].ids.iter().map(|id| &all[*id]);
            moments.extend(items().map(|item| item.moment));
            let has_common_series = items().any(|item| series.contains(&item.series));
            let must_wait = has_common_series || moments.len() > 1 || self.parts[0].is_overtaken();
            if must_wait && !parts.is_empty() {
                break;
            }
            let mut part = self.parts.pop_front().expect("there is a next one");
            if part.ids.len() > items_max {
                let rest = part.ids.split_off(items_max);
                self.parts.push_front(Part::new(rest, part.group));
                parts.push(Part::new(part.ids, part.group));
                break;
            }
            series.extend(part.ids.iter().map(|id| all[*id].series));
            parts.push(part);
        }
        parts
    }

    async fn handle(&mut self, part: Part, answer: Sent) -> Result<(), Closing> {
        match answer {
            Sent::Taken => self.handle_taken(part).await,
            Sent::Refused(refused) => self.handle_refused(part, &refused).await?,
            Sent::Failed(failure) => self.handle_failed(part, &failure).await,
        }
        Ok(())
    }

    async fn handle_taken(&mut self, part: Part) {
        self.taken(&part.ids).await;
        let size = &self.delivery.client.size;
        size.taken(part.ids.len());
        let Some(split) = part.split.map(|index| &mut self.splits[index]) else {
            return;
        };
        split.parts_left -= 1;
        match (split.parts_left, split.cause) {
            (0, Cause::TooLarge) => size.shrink_to(split.largest_items),
            (0, _) => size.suspect(split.largest_items),
            _ => {}
        }
    }

    async fn handle_failed(&mut self, part: Part, failure: &Failure) {
        self.has_failed = true;
        if failure.may_be_size() && self.unanswered.last() != Some(&part.ids) {
            self.unanswered.push(part.ids.clone());
        }
        let first = self.items.record(part.ids[0]);
        if self.delivery.is_forced(self.tries, first, failure) {
            return self.give_up_by_force(&part, failure).await;
        }
        if self.counts_as_refusal(&part, failure) {
            return self.refuse(part, failure).await;
        }
        self.needs_test = self.delivery.is_to_give_up(self.tries, failure);
        if part.ids.len() > 1 && self.delivery.is_to_halve(self.tries, failure) {
            self.split(&part, in_order(&part.ids), Cause::Other);
        } else {
            self.parts.push_front(part);
        }
        self.delivery.back_off(self.tries, failure);
    }

    async fn handle_refused(&mut self, part: Part, refused: &Refused) -> Result<(), Closing> {
        let is_too_large = refused.reason == Rejection::TooLarge && part.ids.len() > 1;
        let late_scrapes = self.scrapes_behind_marks(&part.ids, refused);
        let histograms = self.refused_histograms(&part.ids, refused);
        if !histograms.is_empty() {
            self.give_up(&histograms, refused).await;
            self.parts.push_front(Part::new(part.ids, part.group));
        } else if !late_scrapes.is_empty() {
            self.give_up(&late_scrapes, refused).await;
            // The other items go back to the lane, which sends them together.
            self.parts.clear();
        } else if part.is_known() && self.may_have_other_slots(&part, refused) {
            let halves = self.divide_by(&part.ids, |item| item.time_ms as u64);
            self.split(&part, halves.unwrap_or_default(), Cause::Other);
        } else if !refused.is_worth_splitting() || part.is_known() && !is_too_large {
            self.give_up(&part.ids, refused).await;
        } else if part.ids.len() == 1 {
            self.give_up_culprit(part.ids[0], refused).await;
        } else if is_too_large {
            self.split(&part, in_order(&part.ids), Cause::TooLarge);
        } else if let Some(rest) = self.skip_duplicate(&part, refused).await? {
            self.parts.push_front(Part::new(part.ids, rest));
        } else if self.may_be_repeated(&part.ids, refused) {
            self.skip_stored().await?;
            self.parts.push_front(Part::new(part.ids, part.group));
        } else if part.group == Group::Ordinary && self.may_be_overtaken(&part.ids, refused) {
            self.skip_late(part).await?;
        } else {
            self.split(&part, self.halves(&part.ids), Cause::Other);
        }
        Ok(())
    }

    /// Returns the native histograms among the items if the endpoint says that it takes none, so that nobody has to search for each.
    fn refused_histograms(&self, ids: &[usize], refused: &Refused) -> Vec<usize> {
        let takes_none = refused.written == 0 && refused.why.contains(NO_HISTOGRAMS);
        let is_refused = |id: &usize| takes_none && self.items.all[*id].is_histogram;
        ids.iter().copied().filter(is_refused).collect()
    }

    /// Returns true if the part may be refused for one slot that another member has scraped, too, and has other slots.
    fn may_have_other_slots(&self, part: &Part, refused: &Refused) -> bool {
        let items = || part.ids.iter().map(|id| &self.items.all[*id]);
        let first_ms = items().next().map(|item| item.time_ms);
        refused.reason == Rejection::Duplicate
            && items().any(|item| is_shared_lane(item.source))
            && items().any(|item| Some(item.time_ms) != first_ms)
    }

    async fn skip_late(&mut self, part: Part) -> Result<(), Closing> {
        let rest = self.give_up_late_scrapes(&part.ids).await?;
        self.parts.push_front(Part::new(part.ids, rest));
        Ok(())
    }

    /// Sends these parts of a part next.
    fn split(&mut self, whole: &Part, parts: Vec<Vec<usize>>, cause: Cause) {
        self.splits.push(Split {
            cause,
            parts_left: parts.len(),
            largest_items: parts.iter().map(Vec::len).max().unwrap_or(1),
        });
        for ids in parts.into_iter().rev() {
            self.parts.push_front(Part {
                split: Some(self.splits.len() - 1),
                ..Part::new(ids, whole.group)
            });
        }
    }

    /// Halves the items so that those of one moment, source, kind or series stay together, as far as possible.
    fn halves(&self, ids: &[usize]) -> Vec<Vec<usize>> {
        let halves = SPLIT_KEYS.iter().find_map(|key| self.divide_by(ids, *key));
        halves.unwrap_or_else(|| in_order(ids))
    }

    /// Gives each half an equal share of the keys. The halves keep the order, in which bad items are often neighbours.
    /// Returns `None` if there is only one key.
    fn divide_by(&self, ids: &[usize], key: fn(&Item) -> u64) -> Option<Vec<Vec<usize>>> {
        let key = |id: &usize| key(&self.items.all[*id]);
        let mut ranks = HashMap::new();
        for id in ids {
            let next = ranks.len();
            ranks.entry(key(id)).or_insert(next);
        }
        let (first, second) = ids.iter().partition(|id| ranks[&key(id)] < ranks.len() / 2);
        (ranks.len() > 1).then(|| vec![first, second])
    }

    /// Notes that the endpoint has taken or refused these items, which ends the back-off.
    async fn settle(&mut self, ids: &[usize]) {
        self.items.settle(ids).await;
        self.delivery.reset(self.tries, &self.items.record(0).piece);
    }

    async fn taken(&mut self, ids: &[usize]) {
        let items = ids.iter().map(|id| &self.items.all[*id]);
        self.lane.quarantine().taken(items);
        self.settle(ids).await;
    }

    async fn give_up(&mut self, ids: &[usize], refused: &Refused) {
        let request = self.items.request(ids);
        self.delivery.give_up(&request, refused).await;
        self.settle(ids).await;
    }

    async fn give_up_culprit(&mut self, id: usize, refused: &Refused) {
        let item = &self.items.all[id];
        // A point of OTLP can be late because of another series. Metadata has no items, and says nothing about samples.
        let may_be_good = item.order == Order::Resource && refused.reason == Rejection::OutOfOrder;
        if !may_be_good && self.items.record(id).piece.items > 0 {
            self.lane.quarantine().given_up(item, self.began);
        }
        self.give_up(&[id], refused).await;
    }
}

/// Halves two or more items so that the second half has the later ones.
fn in_order(ids: &[usize]) -> Vec<Vec<usize>> {
    let (first, second) = ids.split_at(ids.len() / 2);
    vec![first.to_vec(), second.to_vec()]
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
