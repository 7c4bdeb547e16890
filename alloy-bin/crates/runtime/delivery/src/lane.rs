//! The queue of one request in flight: records arrive in order, and leave the queue as one batch
//! for each request.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::{Notify, OwnedSemaphorePermit};
use tokio::time::Instant;

use super::apart::Patience;
use super::delivery::{Delivery, done};
use super::endpoint_log::EndpointLog;
use super::options::Options;
use super::{Clear, Clearance, Piece};

/// A record that is being sent, or a part of one.
pub(super) struct Pending {
    /// The position to acknowledge. Only a whole record or the last part of a record has one.
    pub(super) position: Option<u64>,
    pub(super) piece: Piece,
    /// The time when the record entered the lane.
    pub(super) since: Instant,
    /// The record's share of the sender's memory limit. It is returned when the record is
    /// acknowledged.
    pub(super) _room: Option<OwnedSemaphorePermit>,
}

/// The queue of one lane. The sender's memory limit bounds it; the queue itself has no limit.
#[derive(Default)]
pub(super) struct Lane {
    queue: Mutex<VecDeque<Pending>>,
    changed: Notify,
    pub(super) patience: Patience,
}

impl Lane {
    pub(super) fn push(&self, pending: Pending) {
        self.queue.lock().expect("no code panics while holding it").push_back(pending);
        self.changed.notify_one();
    }

    /// Wakes the lane so that it checks the queue again: a caller waits for a flush, and no request
    /// may wait to fill up.
    pub(super) fn wake(&self) {
        self.changed.notify_one();
    }

    /// Sends the records that arrive until `closing` is cancelled.
    pub(super) async fn run(&self, delivery: &Delivery, hurrying: &AtomicUsize) {
        let Delivery { options, closing, .. } = delivery;
        while let Some(batch) = closing.run_until_cancelled(self.next_batch(options, hurrying)).await {
            delivery.deliver(batch, self).await;
        }
    }

    /// Waits until the first record may be sent. The records after it are sent with it, up to the
    /// first one that may not be sent yet; the rest returns to the queue. Records that another node
    /// sends are acknowledged here. No earlier record of the lane may be undelivered.
    pub(super) async fn clear(
        &self,
        batch: Vec<Pending>,
        clearance: &dyn Clearance,
        endpoint_log: &EndpointLog,
    ) -> Vec<Pending> {
        // All questions are announced at once, so that the answers arrive together.
        let origins = batch.iter().filter_map(|pending| pending.piece.origin.as_ref());
        origins.for_each(|origin| clearance.waits(origin));
        let mut rest = VecDeque::from(batch);
        let mut cleared = Vec::with_capacity(rest.len());
        while let Some(pending) = rest.front() {
            let clear = match &pending.piece.origin {
                None => Some(Clear::Send),
                Some(origin) if cleared.is_empty() => Some(clearance.clear(origin).await),
                Some(origin) => clearance.try_clear(origin),
            };
            let Some(clear) = clear else { break };
            let Some(pending) = rest.pop_front() else { break };
            match clear {
                Clear::Send => cleared.push(pending),
                Clear::Drop => done(&pending, endpoint_log, Some(clearance)),
            }
        }
        let mut queue = self.queue.lock().expect("no code panics while holding it");
        rest.into_iter().rev().for_each(|pending| queue.push_front(pending));
        cleared
    }

    /// Waits until there is a full request, or until the oldest record has waited long enough.
    async fn next_batch(&self, options: &Options, hurrying: &AtomicUsize) -> Vec<Pending> {
        loop {
            let wait = match self.take(options, hurrying.load(Ordering::Relaxed) > 0) {
                Taken::Batch(batch) => return batch,
                Taken::Until(deadline) => deadline,
            };
            match wait {
                Some(deadline) => {
                    let _ = tokio::time::timeout_at(deadline, self.changed.notified()).await;
                }
                None => self.changed.notified().await,
            }
        }
    }

    fn take(&self, options: &Options, hurry: bool) -> Taken {
        let batching = &options.batching;
        let mut queue = self.queue.lock().expect("no code panics while holding it");
        let Some(oldest) = queue.front() else { return Taken::Until(None) };
        let deadline = oldest.since + batching.deadline;
        let (mut count, mut items, mut bytes) = (0, 0, 0);
        for pending in queue.iter() {
            items += pending.piece.items as usize;
            bytes += (batching.form.weigh)(&pending.piece.body);
            let is_anothers = pending.piece.tenant != oldest.piece.tenant;
            if count > 0 && (is_anothers || items > batching.max_items || bytes > batching.max_bytes) {
                return Taken::Batch(queue.drain(..count).collect());
            }
            count += 1;
        }
        let full = items >= batching.max_items || bytes >= batching.max_bytes;
        if full || hurry || Instant::now() >= deadline {
            // This also gives the queue's memory away: after a burst of small records it would be large for ever.
            return Taken::Batch(std::mem::take(&mut *queue).into());
        }
        Taken::Until(Some(deadline))
    }
}

enum Taken {
    Batch(Vec<Pending>),
    Until(Option<Instant>),
}
