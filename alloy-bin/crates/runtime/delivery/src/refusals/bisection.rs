//! Delivers a batch. If the endpoint refuses it, or it fails beyond the retry limit, the batch is halved again and
//! again until only the bad items are left. The parts are sent in order.

use std::collections::HashMap;

use tokio::time::Instant;

use super::by_series::SeriesSearch;
use super::probe::Probes;
use super::quarantine::{Culprit, Suspicion};
use crate::Rejection;
use crate::sending::delivery::{Closing, Delivery, Extent, Refused, Sent, Tries, items};
use crate::sending::lane::{Lane, Pending};
use crate::settings::options::Form;
use alloy_formats::SeriesList;

/// The number of times that an item must fail right after the endpoint has taken other data, before it is given up. An
/// endpoint that fails every second request at random does so in one of 256 cases.
const CONFIRMATIONS: u32 = 8;
/// The number of refused items in a batch from which a source without any good item is a culprit.
const SOURCE_ITEMS_MIN: u64 = 64;

/// The history of a part.
#[derive(Clone, Copy, PartialEq)]
enum Stage {
    /// The part is the whole batch.
    Whole,
    /// The part belongs to a request that was refused.
    Refused,
    /// The part is left over from a search by series, where it may have reached the retry limit.
    LeftOver,
    /// The part belongs to a request that has failed while the endpoint took others.
    Failing,
}

/// The delivery of one batch.
pub(crate) struct Bisection<'a> {
    delivery: &'a Delivery,
    lane: &'a Lane,
    began: Instant,
    /// The parts that still have to be sent; the last one is next.
    rest: Vec<(Vec<Pending>, Stage)>,
    may_search_series: bool,
    probes: Probes,
    /// The number of dropped items of each source, or `None` if the endpoint has taken some.
    dropped: HashMap<u64, Option<u64>>,
}

impl<'a> Bisection<'a> {
    /// Sends the records until the endpoint has taken or refused each, or the sender closes.
    pub(crate) async fn deliver(delivery: &'a Delivery, lane: &'a Lane, batch: Vec<Pending>) {
        let mut bisection = Bisection {
            delivery,
            lane,
            began: Instant::now(),
            rest: vec![(batch, Stage::Whole)],
            may_search_series: delivery.policy.has_series,
            probes: Probes::default(),
            dropped: HashMap::new(),
        };
        lane.quarantine().sweep(bisection.began);
        while let Some((part, stage)) = bisection.rest.pop() {
            if bisection.send(part, stage).await.is_err() {
                return;
            }
        }
        for (source, dropped) in bisection.dropped {
            if dropped.is_some_and(|items| items >= SOURCE_ITEMS_MIN) {
                lane.quarantine().refused((source, None), bisection.began);
            }
        }
    }

    async fn send(&mut self, mut part: Vec<Pending>, stage: Stage) -> Result<(), Closing> {
        let has_culprits = part
            .iter()
            .any(|pending| self.lane.quarantine().has(pending.piece.lane));
        if has_culprits && stage != Stage::Failing && self.search_series(&mut part, None).await? {
            return Ok(());
        }
        let extent = if stage == Stage::Whole {
            Extent::Whole(self.lane)
        } else {
            Extent::Part
        };
        let mut tries = match stage {
            Stage::Whole | Stage::Refused => self.delivery.tries(),
            Stage::LeftOver | Stage::Failing => self.delivery.tries().beyond_limit(),
        };
        let sent = match self.delivery.send(&mut part, extent, &mut tries).await? {
            Sent::Failing(_) if stage != Stage::Failing || self.is_last_step(&part) => {
                // The box keeps the future of a lane small.
                Box::pin(self.test(&mut part, extent, &mut tries)).await?
            }
            sent => sent,
        };
        match sent {
            Sent::Done if has_culprits || stage != Stage::Whole => self.note_taken(&part),
            Sent::Done => {}
            Sent::Refused(refused) if !refused.is_worth_splitting() => {
                self.delivery.give_up(&part, &refused)
            }
            Sent::Refused(refused) => {
                if refused.reason == Rejection::TooLarge
                    || !self.search_series(&mut part, Some(&refused)).await?
                {
                    self.halve(part, &refused, Stage::Refused);
                }
            }
            Sent::Failing(refused) => self.halve(part, &refused, Stage::Failing),
        }
        Ok(())
    }

    /// Sends a part of remote write by targets and metrics. Returns false if that is not possible.
    async fn search_series(
        &mut self,
        part: &mut Vec<Pending>,
        refused: Option<&Refused>,
    ) -> Result<bool, Closing> {
        let search = self
            .may_search_series
            .then(|| SeriesSearch::new(self.delivery, self.lane, self.began, part));
        let Some(search) = search.flatten() else {
            return Ok(false);
        };
        let left = Box::pin(search.run(refused)).await?;
        if left.iter().all(Option::is_none) {
            self.delivery.all_done(part);
            return Ok(true);
        }
        for (pending, left) in part.iter_mut().zip(left) {
            pending.set_content(left);
        }
        self.may_search_series = false;
        self.rest.push((std::mem::take(part), Stage::LeftOver));
        Ok(true)
    }

    /// Repeats a part that has reached the retry limit until it no longer fails, or until it has failed again right
    /// after the endpoint took other data. If no other data is being sent, single items are sent ahead.
    async fn test(
        &mut self,
        part: &mut Vec<Pending>,
        extent: Extent<'_>,
        tries: &mut Tries,
    ) -> Result<Sent, Closing> {
        let mut needs_probe = false;
        loop {
            let mut successes = self.delivery.successes(&part[0].piece);
            if needs_probe {
                self.send_probe(part).await?;
            }
            needs_probe = true;
            let next_success = tokio::time::timeout(tries.take_wait(), successes.next());
            let closing = &self.delivery.closing;
            let Some(waited) = closing.run_until_cancelled(next_success).await else {
                return Err(Closing);
            };
            let endpoint_works = waited.is_ok();
            let failures_before = tries.failures();
            for count in 1.. {
                let sent = self.delivery.send(part, extent, tries).await?;
                if !matches!(sent, Sent::Failing(_)) {
                    return Ok(sent);
                }
                // After a failure of another kind, time has passed.
                if !endpoint_works || tries.failures() != failures_before + count {
                    break;
                }
                if count == CONFIRMATIONS || !self.is_last_step(part) {
                    self.delivery.client.endpoint_status.takes();
                    return Ok(sent);
                }
                tries.take_wait();
            }
        }
    }

    /// Sends one item ahead of a failing part. It comes from the part itself, unless the search ends at that part.
    async fn send_probe(&mut self, part: &mut Vec<Pending>) -> Result<(), Closing> {
        let is_last_step = self.is_last_step(part);
        let mut queued = self.lane.take_all();
        let mut earlier: &[Pending] = &[];
        let mut candidates = Vec::new();
        if is_last_step {
            earlier = part.as_slice();
        } else {
            candidates.push(part);
        }
        for (later, _) in self.rest.iter_mut().rev() {
            candidates.push(later);
        }
        candidates.push(&mut queued);
        let sent = self.probes.send(self.delivery, earlier, candidates).await;
        self.lane.put_back(queued);
        sent
    }

    /// Sends the halves of the part next, or drops it if it is not split any further.
    fn halve(&mut self, mut part: Vec<Pending>, refused: &Refused, stage: Stage) {
        let is_last = refused.reason != Rejection::TooLarge && self.is_last_step(&part);
        if !is_last && let Some(right) = split_off(&mut part, &self.delivery.options.batching.form)
        {
            self.rest.extend([(right, stage), (part, stage)]);
            return;
        }
        self.delivery.give_up(&part, refused);
        if self.delivery.policy.has_series {
            if items(&part) == 1
                && let Some(culprits) = self.culprits_in(&part)
            {
                for culprit in culprits {
                    self.lane.quarantine().refused(culprit, self.began);
                }
            }
            return;
        }
        if is_last && items(&part) != 1 {
            return;
        }
        for pending in &part {
            if let Some(dropped) = self.dropped.entry(pending.piece.lane).or_insert(Some(0)) {
                *dropped += u64::from(pending.piece.items);
            }
        }
    }

    /// Returns true if a search ends at this part: it cannot be split, or has no items as metadata, or only known culprits.
    fn is_last_step(&self, part: &[Pending]) -> bool {
        if items(part) == 0 {
            return true;
        }
        let mut unsent = part.iter().filter(|pending| !pending.is_sent());
        let Some(first) = unsent.next() else {
            return false;
        };
        let is_one_record = unsent.next().is_none();
        let split = self.delivery.options.batching.form.split;
        if is_one_record && split(&first.piece.body).is_none() {
            return true;
        }
        if !self.lane.quarantine().has(first.piece.lane) {
            return false;
        }
        if !is_one_record && !self.delivery.policy.has_series {
            return false;
        }
        let Some(culprits) = self.culprits_in(part) else {
            return false;
        };
        culprits.into_iter().all(|culprit| {
            self.lane.quarantine().suspicion(culprit, self.began) == Suspicion::Known
        })
    }

    /// Returns the series of the part, or its sources if it has no series.
    fn culprits_in(&self, part: &[Pending]) -> Option<Vec<Culprit>> {
        let mut all = Vec::new();
        for Pending { piece, .. } in part.iter().filter(|pending| !pending.is_sent()) {
            if self.delivery.policy.has_series {
                all.extend(
                    SeriesList::read(&piece.body)?
                        .keys()
                        .map(|key| (piece.lane, Some(key))),
                );
            } else {
                all.push((piece.lane, None));
            }
        }
        Some(all)
    }

    fn note_taken(&mut self, part: &[Pending]) {
        for pending in part {
            self.dropped.insert(pending.piece.lane, None);
            self.lane.quarantine().forget((pending.piece.lane, None));
        }
    }
}

/// Removes and returns the second half of the part. A record that is split is acknowledged with that half.
fn split_off(part: &mut Vec<Pending>, form: &Form) -> Option<Vec<Pending>> {
    let [only] = part.as_mut_slice() else {
        return (part.len() > 1).then(|| part.split_off(part.len() / 2));
    };
    let [left, right] = (form.split)(&only.piece.body)?;
    let left = only.part(left);
    only.set_content(Some(right));
    Some(std::mem::replace(part, vec![left]))
}
