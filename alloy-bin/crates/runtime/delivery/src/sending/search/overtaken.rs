//! Gives up the scrapes of a target that are late as a whole, because another member has sent newer ones, or because they
//! are older than the endpoint allows. A few samples are probes for all others, each of which would cost two requests.
//! Probes also recognize a request that is late because it is stored already.

use std::collections::HashSet;

use super::{Group, Part, Search};
use crate::Rejection;
use crate::sending::delivery::{Closing, Refused, Sent};
use crate::settings::policy::Protocol;
use alloy_formats::SeriesKey;
use alloy_formats::telemetry::is_shared_lane;

/// The probes from all over a scrape: beside `up` in the first late scrape, and in a part of a scrape that has no `up`.
const PROBES_BESIDE_UP: usize = 3;
const PROBES_WITHOUT_UP: usize = 16;
/// The metric whose value differs between two scrapes of one slot.
const DURATION: &str = "scrape_duration_seconds";
/// The most targets of a lane that are remembered.
const TARGETS_MAX: usize = 16_384;

impl Search<'_> {
    /// Returns the samples that need no search: those of scrapes behind their targets' high-water marks, if the endpoint
    /// takes no late ones. One with an out-of-order window names their age instead, and may take younger ones.
    ///
    /// A mark says nothing certain about pushed samples, because each message of a resource can have other series.
    pub(super) fn scrapes_behind_marks(&self, ids: &[usize], refused: &Refused) -> Vec<usize> {
        let are_late = self.lane.is_late
            && self.delivery.protocol == Protocol::RemoteWrite
            && refused.reason == Rejection::OutOfOrder
            && !refused.is_about_age();
        if !are_late {
            return Vec::new();
        }
        let all = &self.items.all;
        let own_series = ["up", DURATION].map(SeriesKey::hash_metric);
        let reports = all.iter().filter(|item| own_series.contains(&item.kind));
        let targets: HashSet<u64> = reports.map(|item| item.source).collect();
        let mut scrapes = ids.to_vec();
        scrapes.retain(|id| targets.contains(&all[*id].source));
        scrapes
    }

    pub(super) fn may_be_overtaken(&self, ids: &[usize], refused: &Refused) -> bool {
        let target = self.items.all[ids[0]].source;
        self.delivery.protocol == Protocol::RemoteWrite
            && refused.reason == Rejection::OutOfOrder
            && (is_shared_lane(target) || refused.is_about_age())
            && ids.iter().all(|id| self.items.all[*id].source == target)
    }

    /// Settles the first scrape of a shared target if another member has delivered that slot, as in a split: the endpoint has
    /// another duration, and the same `up`. Returns the group of the rest, or `None` if these items are no such scrapes.
    pub(super) async fn skip_duplicate(
        &mut self,
        part: &Part,
        refused: &Refused,
    ) -> Result<Option<Group>, Closing> {
        let taken_up = match part.group {
            Group::Ordinary => None,
            Group::AfterLate { taken_up } => Some(taken_up),
            _ => return Ok(None),
        };
        let all = &self.items.all;
        let first = all[part.ids[0]];
        let target = first.source;
        let is_one_target =
            is_shared_lane(target) && part.ids.iter().all(|id| all[*id].source == target);
        if refused.reason != Rejection::Duplicate || !is_one_target {
            return Ok(None);
        }
        let mut scrape = Vec::from_iter(part.ids.iter().copied().chain(taken_up));
        scrape.retain(|id| all[*id].time_ms == first.time_ms);
        let Some((up, duration)) = self
            .only_sample(&scrape, "up")
            .zip(self.only_sample(&scrape, DURATION))
        else {
            return Ok(None);
        };
        match self.probe(duration).await?.map(|refusal| refusal.reason) {
            Some(Rejection::Duplicate) => {}
            // The other member has delivered its next slot since the refusal.
            Some(Rejection::OutOfOrder) => return Ok(Some(Group::Overtaken(target))),
            _ => return Ok(Some(Group::NotOvertaken)),
        }
        if !self.items.all[up].is_settled {
            self.probe(up).await?;
        }
        if !self.items.all[up].is_settled {
            return Ok(Some(Group::NotOvertaken));
        }
        scrape.retain(|id| *id != up);
        for pending in self.items.request(&scrape) {
            self.delivery.leave_to_other(None, &pending.piece);
        }
        self.settle(&scrape).await;
        Ok(Some(Group::Ordinary))
    }

    /// Returns true if the items may be late because the endpoint has stored them, and its answer was lost. No other
    /// member writes their series.
    pub(super) fn may_be_repeated(&mut self, ids: &[usize], refused: &Refused) -> bool {
        let is_only_ours = |id: &usize| {
            self.items.record(*id).is_intact && !is_shared_lane(self.items.all[*id].source)
        };
        let has_items = |request: &Vec<usize>| request.binary_search(&ids[0]).is_ok();
        self.unanswered.retain(has_items);
        self.unanswered
            .last()
            .is_some_and(|request| request.iter().all(is_only_ours))
            && self.delivery.protocol == Protocol::RemoteWrite
            && refused.reason == Rejection::OutOfOrder
            && !refused.is_about_age()
    }

    /// Settles the samples of the last unanswered request that have a newer one in it, if probes show that it is stored.
    pub(super) async fn skip_stored(&mut self) -> Result<(), Closing> {
        let request = self.unanswered.pop().unwrap_or_default();
        let all = &self.items.all;
        let mut newer = HashSet::new();
        let mut older = Vec::from_iter(request.iter().copied().rev());
        older.retain(|id| !newer.insert(all[*id].series) && !all[*id].is_settled);
        older.reverse();
        let is_stored = self
            .are_late(&self.probes_for_repeat(&older))
            .await?
            .is_some();
        if is_stored {
            self.delivery.count_as_stored(&self.items.request(&older));
            self.settle(&older).await;
        } else if self.tries.is_waiting() {
            // A probe that has failed is repeated.
            self.unanswered.push(request);
        }
        Ok(())
    }

    /// Returns the first and the last sample of a metric whose times the agent sets itself. Without one, it returns the
    /// first samples of some series, if all are of one source.
    fn probes_for_repeat(&self, ids: &[usize]) -> Vec<usize> {
        let all = &self.items.all;
        let kind = SeriesKey::hash_metric(DURATION);
        let mut reports = ids.iter().copied().filter(|id| all[*id].kind == kind);
        if let Some(first) = reports.next() {
            return [first].into_iter().chain(reports.next_back()).collect();
        }
        let mut series = HashSet::new();
        let mut firsts = ids.to_vec();
        firsts.retain(|id| series.insert(all[*id].series));
        if firsts.len() < PROBES_WITHOUT_UP
            || ids.iter().any(|id| all[*id].source != all[ids[0]].source)
        {
            return Vec::new();
        }
        [0, firsts.len() / 2, firsts.len() - 1]
            .map(|index| firsts[index])
            .into()
    }

    /// Gives up the first scrapes among these items of one target, as far as they are late. Returns the group of the rest.
    pub(super) async fn give_up_late_scrapes(&mut self, ids: &[usize]) -> Result<Group, Closing> {
        let all = &self.items.all;
        let target = all[ids[0]].source;
        let mut ids = ids.to_vec();
        ids.retain(|id| !all[*id].is_settled);
        let scrapes = ids.chunk_by(|one, other| all[*one].time_ms == all[*other].time_ms);
        let mut is_after_late_one = self.lane.quarantine().overtaken.remove(&target);
        for scrape in Vec::from_iter(scrapes) {
            let probes = self.probes_for_scrape(scrape, is_after_late_one);
            let Some(refused) = self.are_late(&probes).await? else {
                return Ok(match self.only_sample(scrape, "up") {
                    Some(up) if is_after_late_one && self.items.all[up].is_settled => {
                        Group::AfterLate { taken_up: up }
                    }
                    _ => Group::NotOvertaken,
                });
            };
            self.give_up(scrape, &refused).await;
            is_after_late_one = true;
        }
        let targets = &mut self.lane.quarantine().overtaken;
        if targets.len() >= TARGETS_MAX {
            targets.clear();
        }
        targets.extend(is_after_late_one.then_some(target));
        Ok(Group::NotOvertaken)
    }

    /// Returns the probes for one scrape. Other series than `up` can be late because a page has old timestamps.
    fn probes_for_scrape(&self, ids: &[usize], is_after_late_one: bool) -> Vec<usize> {
        let up = self.only_sample(ids, "up");
        let count = match up {
            Some(_) if is_after_late_one => 0,
            Some(_) => PROBES_BESIDE_UP,
            None if is_after_late_one && self.lane.is_late => PROBES_BESIDE_UP,
            None => PROBES_WITHOUT_UP,
        };
        let spread = ids
            .iter()
            .step_by(ids.len().div_ceil(count.max(1)))
            .take(count);
        let spread = spread.copied().filter(|id| Some(*id) != up);
        up.into_iter().chain(spread).collect()
    }

    fn only_sample(&self, ids: &[usize], metric: &str) -> Option<usize> {
        let kind = SeriesKey::hash_metric(metric);
        let mut samples = ids.iter().filter(|id| self.items.all[**id].kind == kind);
        samples.next().filter(|_| samples.next().is_none()).copied()
    }

    /// Sends the probes one by one, and returns the last answer if all are late.
    async fn are_late(&mut self, probes: &[usize]) -> Result<Option<Refused>, Closing> {
        let mut last = None;
        for probe in probes {
            last = self
                .probe(*probe)
                .await?
                .filter(|refused| refused.reason == Rejection::OutOfOrder);
            if last.is_none() {
                break;
            }
        }
        Ok(last)
    }

    /// Sends one sample, and returns the answer if that refuses it.
    async fn probe(&mut self, id: usize) -> Result<Option<Refused>, Closing> {
        match self
            .delivery
            .send(self.lane, &self.items.request(&[id]))
            .await?
        {
            Sent::Refused(refused) => return Ok(Some(refused)),
            Sent::Taken => self.taken(&[id]).await,
            Sent::Failed(failure) => self.delivery.back_off(self.tries, &failure),
        }
        Ok(None)
    }
}
