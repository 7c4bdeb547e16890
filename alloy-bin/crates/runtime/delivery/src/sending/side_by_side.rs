//! Sends the next requests of a lane that is behind at the same time. A series is in only one of the records that are
//! under way, so no sample can overtake another, and any of these requests can be repeated. Spans have no order.
//!
//! A request that fails by chance is repeated beside the others. After any other request that is not taken, no further
//! one begins. The rest goes back to the lane, which retries or splits that request alone, and then goes on side by side.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::task::{Id, JoinSet};
use tokio::time::Instant;

use super::backoff::Tries;
use super::delivery::{Closing, Delivery, Failure, Sent};
use super::invariants::check_acknowledged;
use super::lane::{Lane, Pending};
use super::sender::Sender;
use crate::refusals::answer::Obstacle;
use alloy_formats::telemetry::is_shared_lane;
use alloy_formats::{SeriesKey, SeriesList};
use alloy_ownership::lock;

/// A lane is behind if its full requests would take this long one by one. Less is not worth reading their series.
const BEHIND: Duration = Duration::from_millis(500);
/// The most failures in a row that may be chance, of one request or of all. If one request in five fails, one in 600 gets past that.
const FAILURES_BY_CHANCE: u32 = 3;

/// The requests of one lane that are under way together. The sender's memory limit bounds their records.
#[derive(Default)]
struct SideBySide {
    /// The records that are not acknowledged, in their order, each with its series and the task of its request.
    records: Vec<(Pending, Vec<u64>, Id)>,
    /// The series of all these records.
    series: HashSet<u64>,
    tasks: JoinSet<Result<Sent, Closing>>,
    /// The permissions of the tenant and of the endpoint for each task but one.
    extra: Vec<[Arc<()>; 2]>,
    /// The tasks that repeat a request, each with the failures of that request.
    repeats: HashMap<Id, u32>,
}

/// Sends as long as the lane has requests that can overlap. The lane must have no other request.
pub(super) async fn send_backlog(sender: &Arc<Sender>, lane: &Arc<Lane>, tries: &mut Tries) {
    let delivery = &sender.delivery;
    let round_trip = lock(&delivery.client.extra).round_trip;
    let has_failed = tries.is_waiting() || tries.failures() > 0;
    if lane.is_late || has_failed || round_trip * lane.full_requests(delivery) < BEHIND {
        return;
    }
    let mut requests = SideBySide::default();
    let (mut is_well, mut failures) = (true, 0);
    loop {
        while is_well && requests.begin(sender, lane).is_some() {}
        // At a slow endpoint, the next request fills long before an answer comes.
        let lacks_records = is_well && lane.full_requests(delivery) == 0;
        // A task that has panicked has made the component fail.
        let ended = tokio::select! {
            biased;
            ended = requests.tasks.join_next_with_id() => ended,
            () = lane.changed(), if lacks_records => continue,
        };
        let is_taken = matches!(ended, Some(Ok((_, Ok(Sent::Taken)))));
        failures = if is_taken { 0 } else { failures + 1 };
        if let Some(Ok((task, Ok(Sent::Failed(failure))))) = &ended
            && is_well
            && failures <= FAILURES_BY_CHANCE
            && requests.may_repeat(*task, failure)
        {
            requests.repeat(*task, sender, lane);
            continue;
        }
        requests.extra.pop();
        match ended {
            Some(Ok((task, Ok(Sent::Taken)))) => {
                requests.acknowledge(task, delivery);
                delivery.endpoint_log.note().await;
                continue;
            }
            Some(Ok((_, Ok(Sent::Failed(failure))))) if !tries.is_waiting() => {
                delivery.back_off(tries, &failure)
            }
            Some(_) => {}
            None => break,
        }
        is_well = false;
    }
    lane.put_back(Vec::from_iter(
        requests.records.into_iter().map(|record| record.0),
    ));
}

impl SideBySide {
    /// Begins the next full request of the lane. `None`: there is none, or it has to wait.
    fn begin(&mut self, sender: &Arc<Sender>, lane: &Arc<Lane>) -> Option<()> {
        let delivery = &sender.delivery;
        let permit =
            lock(&delivery.client.extra).try_take(delivery.options.policy.requests_max?)?;
        // The first request needs no permission, but without a second one its series would be read in vain.
        if lane.full_requests(delivery) == 0 || !lane.may_add_request(delivery) {
            return None;
        }
        let batch = lane.take_batch(delivery);
        let began = Instant::now();
        let series = self.add_series(&batch, lane, delivery);
        lock(&delivery.client.extra).note_reading(began.elapsed());
        let Some(series) = series else {
            lane.put_back(batch);
            return None;
        };
        let oldest = self.records.first().map_or(&batch[0], |record| &record.0);
        lane.invariants
            .check_not_overtaken(&batch, oldest, delivery);
        if !self.tasks.is_empty() {
            self.extra.push([lane.requests.count(), permit]);
        }
        let copy = Vec::from_iter(batch.iter().map(|one| one.part(one.content())));
        let task = self.start_task(sender, lane, copy, Duration::ZERO);
        for (pending, series) in batch.into_iter().zip(series) {
            self.records.push((pending, series, task));
        }
        Some(())
    }

    /// Returns true if the failure may be chance, and the endpoint has not asked for fewer requests.
    fn may_repeat(&self, task: Id, failure: &Failure) -> bool {
        matches!(failure.obstacle, Obstacle::Unavailable | Obstacle::Outage)
            && failure.after.is_none()
            && !self.tasks.is_empty()
            && self
                .repeats
                .get(&task)
                .is_none_or(|failures| *failures < FAILURES_BY_CHANCE)
    }

    /// Sends the request of a task again, after a back-off.
    fn repeat(&mut self, failed: Id, sender: &Arc<Sender>, lane: &Arc<Lane>) {
        let records = self.records.iter().filter(|(.., task)| *task == failed);
        let copy = Vec::from_iter(records.map(|(one, ..)| one.part(one.content())));
        let (retry, failures) = (
            sender.options.retry,
            self.repeats.remove(&failed).unwrap_or(0),
        );
        let wait = retry.min_backoff.saturating_mul(1 << failures);
        let repeat = self.start_task(sender, lane, copy, wait.min(retry.max_backoff));
        self.repeats.insert(repeat, failures + 1);
        for (.., task) in self.records.iter_mut().filter(|(.., task)| *task == failed) {
            *task = repeat;
        }
    }

    fn start_task(
        &mut self,
        sender: &Arc<Sender>,
        lane: &Arc<Lane>,
        batch: Vec<Pending>,
        wait: Duration,
    ) -> Id {
        let (sender, lane) = (sender.clone(), lane.clone());
        let send = async move {
            let delivery = &sender.delivery;
            if !wait.is_zero() {
                let waited = delivery
                    .closing
                    .run_until_cancelled(tokio::time::sleep(wait));
                waited.await.ok_or(Closing)?;
            }
            let sent = delivery.send(&lane, &batch).await?;
            if matches!(sent, Sent::Taken) {
                lane.invariants.note_taken(&batch, delivery);
            }
            Ok(sent)
        };
        self.tasks.spawn(alloy_system::essential(send)).id()
    }

    /// Adds and returns the series of each record. `None`: one is under way, or the batch needs more than a plain request.
    fn add_series(
        &mut self,
        batch: &[Pending],
        lane: &Lane,
        delivery: &Delivery,
    ) -> Option<Vec<Vec<u64>>> {
        let mut added = HashSet::new();
        let read = |pending: &Pending| {
            if !delivery.may_send(pending) || delivery.client.set_aside.precedes(&pending.piece) {
                return None;
            }
            let mut series = Vec::new();
            if delivery.options.policy.has_series && !pending.is_sent() {
                series.extend(
                    SeriesList::read(&pending.piece.body)?
                        .keys()
                        .map(SeriesKey::labels),
                );
            }
            if lane.quarantine().has_any(pending.piece.lane, &series) {
                return None;
            }
            // The exemplars of a histogram follow it as a series of their own.
            series.dedup();
            let is_new = |one: &u64| !self.series.contains(one) && added.insert(*one);
            series.iter().all(is_new).then_some(series)
        };
        // The series of remote write show which records of a target have refused ones.
        let needs_search = match delivery.options.policy.has_series {
            true => delivery.is_too_large(batch),
            false => delivery.needs_search(batch, lane),
        };
        if needs_search || batch.iter().all(Pending::is_sent) {
            return None;
        }
        let series = batch.iter().map(read).collect::<Option<_>>()?;
        self.series.extend(added);
        Some(series)
    }

    /// Acknowledges the records of a request that the endpoint has taken.
    ///
    /// IMPORTANT: those of a shared target wait for its earlier ones, because members take a delivered slot as proof that
    /// the slots before it are delivered.
    fn acknowledge(&mut self, taken: Id, delivery: &Delivery) {
        self.repeats.remove(&taken);
        let (mut items, mut waiting) = (0, HashSet::new());
        let mut acknowledged = Vec::new();
        self.records.retain_mut(|(pending, series, task)| {
            if *task == taken {
                items += pending.piece.items as usize;
                pending.set_content(None);
            }
            let lane = pending.piece.lane;
            if !pending.is_sent() || waiting.contains(&lane) {
                waiting.extend(is_shared_lane(lane).then_some(lane));
                return true;
            }
            series.iter().for_each(|one| _ = self.series.remove(one));
            delivery.done(pending);
            acknowledged.extend(cfg!(debug_assertions).then_some((lane, pending.number)));
            false
        });
        check_acknowledged(&acknowledged, self.records.iter().map(|record| &record.0));
        delivery.client.size.taken(items);
    }
}
