//! Sends a batch in parts, until only the items are left that the endpoint does not take. A part that is refused is
//! halved at once. Parts that cannot make each other late are sent at the same time, the others in their order.
//!
//! | file | content |
//! | --- | --- |
//! | `search/items.rs` | the items of records, in one form for all protocols |
//! | `search/failing.rs` | the parts that fail with an answer that may be retried |
//! | `search/overtaken.rs` | samples that are late because the endpoint has newer ones |
//! | `search/quarantine.rs` | the series and kinds of items that were refused |

mod failing;
mod items;
mod overtaken;
mod quarantine;

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};

use tokio::time::Instant;

use self::failing::{Failing, Round};
use self::items::{Item, Items, Order};
pub(crate) use self::quarantine::Quarantine;
use self::quarantine::Suspicion;
use super::backoff::Tries;
use super::delivery::{Closing, Delivery, Refused, Sent};
use super::lane::{Lane, Pending};
use crate::Rejection;
use alloy_formats::telemetry::is_shared_lane;

/// The least failures after which a request is split. Most failures pass by themselves.
pub(crate) const TRIES_BEFORE_SPLIT: u32 = 3;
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
    failing: Failing,
    /// True if a request has failed in a way that leaves open whether the endpoint has stored it.
    may_be_stored: bool,
}

#[derive(Default)]
struct Part {
    ids: Vec<usize>,
    group: Group,
    /// The index of the split that has made the part.
    split: Option<usize>,
    failures: u32,
}

/// A request that was split. If all its parts are taken, its size may have been the reason.
struct Split {
    cause: Cause,
    time: Instant,
    parts_left: usize,
    largest_items: usize,
}

/// The answer after which a request was split.
#[derive(Clone, Copy, PartialEq)]
enum Cause {
    TooLarge,
    Refusal,
    Failure,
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
    /// Sends the batch. `answer` is the last result of sending it whole, after `failures` earlier ones. The records that
    /// are left go back to the lane.
    pub(crate) async fn run(
        delivery: &'a Delivery,
        lane: &'a Lane,
        tries: &'a mut Tries,
        batch: Vec<Pending>,
        answer: Option<Sent>,
        failures: u32,
    ) -> Result<(), Closing> {
        let mut search = Search {
            delivery,
            lane,
            tries,
            items: Items::new(delivery),
            began: Instant::now(),
            parts: VecDeque::new(),
            splits: Vec::new(),
            failing: Failing::new(delivery, &batch),
            may_be_stored: failures > 0,
        };
        for pending in batch {
            search.items.add(pending);
        }
        search.items.settle(&[]).await;
        search.sort_out();
        match answer {
            Some(answer) if search.parts.len() == 1 => {
                let whole = search.parts.pop_front().expect("there is one");
                search.handle(Part { failures, ..whole }, answer).await?;
            }
            Some(Sent::Failed(failure)) => delivery.back_off(search.tries, &failure),
            _ => {}
        }
        if search.send_parts().await? {
            search.move_aside().await;
        }
        lane.put_back(search.items.into_rest());
        lane.hurry();
        Ok(())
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

    /// Sends until no part is left, or the lane can make full requests again. Returns false if a record has become too
    /// old, or another member may send it now.
    async fn send_parts(&mut self) -> Result<bool, Closing> {
        while self.has_next_part() || self.failing.has_stuck_items() {
            if self.tries.is_waiting() {
                self.items.shrink();
                let piece = &self.items.record(0).piece;
                self.delivery.wait(self.tries, piece).await?;
                let may_send = |id| self.delivery.may_send(self.items.record(id));
                if !self.items.unsettled().all(may_send) {
                    return Ok(false);
                }
            } else if self.has_next_part() {
                self.send_next().await?;
                continue;
            }
            if self.retry_oldest().await? == Round::Recovered {
                break;
            }
        }
        Ok(true)
    }

    /// Sends the next parts once.
    async fn send_next(&mut self) -> Result<(), Closing> {
        if let Some(part) = self.parts.pop_front_if(|part| part.is_overtaken()) {
            return self.skip_late(part).await;
        }
        let parts = self.next_parts();
        let requests = parts.iter().map(|part| self.items.request(&part.ids));
        let answers = self.delivery.send_all(requests.collect()).await?;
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
        let count = if self.failing.is_active() {
            1
        } else {
            REQUESTS_MAX
        };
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
            Sent::Failed(failure) => self.handle_failed(part, &failure).await?,
        }
        Ok(())
    }

    async fn handle_taken(&mut self, part: Part) {
        self.taken(&part.ids).await;
        let piece = &self.items.record(0).piece;
        self.delivery
            .note_success(piece, part.ids.len(), part.failures);
        let size = &self.delivery.client.size;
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

    async fn handle_refused(&mut self, part: Part, refused: &Refused) -> Result<(), Closing> {
        let is_too_large = refused.reason == Rejection::TooLarge && part.ids.len() > 1;
        let late_scrapes = self.scrapes_behind_marks(&part.ids, refused);
        if !late_scrapes.is_empty() {
            self.give_up(&late_scrapes, refused).await;
            // The other items go back to the lane, which sends them together.
            self.parts.clear();
        } else if part.is_known() && self.may_have_other_slots(&part, refused) {
            let halves = self.divide_by(&part.ids, |item| item.time_ms as u64, 2);
            self.split(&part, halves.unwrap_or_default(), Cause::Refusal);
        } else if !refused.is_worth_splitting() || part.is_known() && !is_too_large {
            self.give_up(&part.ids, refused).await;
        } else if part.ids.len() == 1 {
            self.give_up_culprit(part.ids[0], refused).await;
        } else if is_too_large {
            self.split(&part, in_order(&part.ids, 2), Cause::TooLarge);
        } else if part.group == Group::Ordinary
            && let Some(rest) = self.skip_duplicate(&part.ids, refused).await?
        {
            self.parts.push_front(Part::new(part.ids, rest));
        } else if self.may_be_repeated(&part.ids, refused) {
            self.skip_stored(&part.ids).await?;
            self.parts.push_front(Part::new(part.ids, part.group));
        } else if part.group == Group::Ordinary && self.may_be_overtaken(&part.ids, refused) {
            self.skip_late(part).await?;
        } else {
            let halves = self.divide(&part.ids, 2);
            let halves = halves.unwrap_or_else(|| in_order(&part.ids, 2));
            self.split(&part, halves, Cause::Refusal);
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

    async fn skip_late(&mut self, part: Part) -> Result<(), Closing> {
        self.give_up_late_scrapes(&part.ids).await?;
        let rest = Part::new(part.ids, Group::NotOvertaken);
        self.parts.push_front(rest);
        Ok(())
    }

    /// Sends these parts of a part next.
    fn split(&mut self, whole: &Part, parts: Vec<Vec<usize>>, cause: Cause) {
        self.splits.push(Split {
            cause,
            time: Instant::now(),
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

    /// Divides the items into at most `count` parts. Returns `None` if they are all of one series and moment.
    fn divide(&self, ids: &[usize], count: usize) -> Option<Vec<Vec<usize>>> {
        let mut keys = SPLIT_KEYS.iter();
        keys.find_map(|key| self.divide_by(ids, *key, count))
    }

    /// Gives each part an equal share of the keys. The parts keep the order, in which bad items are often neighbours.
    /// Returns `None` if there is only one key.
    fn divide_by(
        &self,
        ids: &[usize],
        key: fn(&Item) -> u64,
        count: usize,
    ) -> Option<Vec<Vec<usize>>> {
        let key = |id: &usize| key(&self.items.all[*id]);
        let mut ranks = HashMap::new();
        for id in ids {
            let next = ranks.len();
            ranks.entry(key(id)).or_insert(next);
        }
        let count = count.min(ranks.len());
        let mut parts = vec![Vec::new(); count];
        for id in ids {
            parts[((ranks[&key(id)] + 1) * count - 1) / ranks.len()].push(*id);
        }
        (count > 1).then_some(parts)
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

/// Divides the items into at most `count` parts, of which each has later items than the one before.
fn in_order(ids: &[usize], count: usize) -> Vec<Vec<usize>> {
    let parts = ids.rchunks(ids.len().div_ceil(count).max(1));
    parts.rev().map(Vec::from).collect()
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
