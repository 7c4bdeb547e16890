//! A queue of records that are sent in order. They leave the queue as one batch for each request.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::backoff::Tries;
use super::delivery::Delivery;
use super::extra_requests::TenantRequests;
use super::invariants::{Invariants, check_order};
use super::passing::{self, PASSING_INTERVAL};
use super::search::Quarantine;
use super::sender::Sender;
use super::side_by_side::send_backlog;
use super::tenant_lanes::Claim;
use crate::cluster::file_order::FileOrder;
use crate::{Clear, Piece};
use alloy_formats::Part;
use alloy_ownership::lock;

/// A record that is being sent, or a part of one.
pub(crate) struct Pending {
    /// The position to acknowledge. Only a whole record or the last part of a record has one.
    pub(crate) position: Option<u64>,
    /// The position of the record, also for a part of it.
    pub(crate) record: u64,
    /// The place of the record among those of its lane, for `invariants.rs`.
    pub(super) number: u64,
    pub(crate) piece: Piece,
    /// The time when the log accepted the record.
    pub(crate) stamp_ms: u64,
    /// The time when the record entered the lane.
    pub(crate) since: Instant,
    /// True if no earlier search can have sent a part of the record.
    pub(crate) is_intact: bool,
    /// The record's room in the lanes of its tenant. It is returned when the record is acknowledged.
    pub(super) _room: Option<Claim>,
}

impl Pending {
    pub(crate) fn new(position: u64, stamp_ms: u64, piece: Piece) -> Self {
        Pending {
            position: Some(position),
            record: position,
            number: 0,
            piece,
            stamp_ms,
            since: Instant::now(),
            is_intact: false,
            _room: None,
        }
    }

    /// Creates a part of this record, which is not acknowledged.
    pub(crate) fn part(&self, Part { body, items }: Part) -> Pending {
        Pending {
            position: None,
            record: self.record,
            number: self.number,
            piece: Piece {
                body,
                items,
                ..self.piece.clone()
            },
            stamp_ms: self.stamp_ms,
            since: self.since,
            is_intact: false,
            _room: None,
        }
    }

    pub(crate) fn content(&self) -> Part {
        Part {
            body: self.piece.body.clone(),
            items: self.piece.items,
        }
    }

    /// Replaces the content by the part of it that is still to be sent.
    pub(crate) fn set_content(&mut self, rest: Option<Part>) {
        (self.piece.body, self.piece.items) =
            rest.map_or((Bytes::new(), 0), |rest| (rest.body, rest.items));
    }

    /// Returns true if all content was sent ahead, and the record only waits to be acknowledged.
    pub(crate) fn is_sent(&self) -> bool {
        self.piece.body.is_empty()
    }
}

/// The queue of one lane of one tenant. The sender's memory limit bounds it; the queue itself has no limit.
pub(crate) struct Lane {
    queue: Mutex<Queue>,
    changed: Notify,
    quarantine: Mutex<Quarantine>,
    pub(super) invariants: Invariants,
    /// The requests of all lanes of the tenant.
    pub(super) requests: Arc<TenantRequests>,
    /// True if all records of the lane are behind the high-water marks of their keys.
    pub(crate) is_late: bool,
}

#[derive(Default)]
struct Queue {
    records: VecDeque<Pending>,
    /// True if the records must not wait for more, because there is no memory for these.
    is_due: bool,
}

impl Lane {
    pub(super) fn new(requests: Arc<TenantRequests>) -> Self {
        Lane {
            queue: Mutex::default(),
            changed: Notify::new(),
            quarantine: Mutex::default(),
            invariants: Invariants::default(),
            requests,
            is_late: false,
        }
    }

    pub(crate) fn push(&self, mut pending: Pending) {
        pending.number = self.invariants.next_number();
        lock(&self.queue).records.push_back(pending);
        self.changed.notify_one();
    }

    /// Sends the queued records without waiting for a request to fill up.
    pub(crate) fn hurry(&self) {
        let mut queue = lock(&self.queue);
        if !queue.is_due && !queue.records.is_empty() {
            queue.is_due = true;
            self.changed.notify_one();
        }
    }

    /// Returns the time at which the first queued record has entered.
    pub(super) fn waiting_since(&self) -> Option<Instant> {
        lock(&self.queue).records.front().map(|first| first.since)
    }

    /// Counts the queued items until there are at least this many.
    pub(super) fn items_up_to(&self, enough: usize) -> usize {
        let mut items = 0;
        for pending in &lock(&self.queue).records {
            items += pending.piece.items as usize;
            if items >= enough {
                break;
            }
        }
        items
    }

    /// Removes the records of the next request without waiting for more. Only the lane's own task may call this.
    pub(crate) fn take_batch(&self, delivery: &Delivery) -> Vec<Pending> {
        match self.take(delivery, true) {
            Taken::Batch(batch) => batch,
            Taken::Until(_) => Vec::new(),
        }
    }

    /// Returns the number of requests that the queued records fill.
    pub(super) fn full_requests(&self, delivery: &Delivery) -> u32 {
        let batching = &delivery.options.batching;
        let (mut items, mut bytes) = (0, 0);
        for pending in &lock(&self.queue).records {
            items += pending.piece.items as usize;
            bytes += (batching.form.weigh)(&pending.piece.body);
        }
        (items / delivery.items_max()).max(bytes / batching.max_bytes.max(1)) as u32
    }

    /// Returns true if the tenant's limit allows a further request for the queued records.
    pub(super) fn may_add_request(&self, delivery: &Delivery) -> bool {
        let now_ms = delivery.endpoint_log.stamp_ms();
        let oldest_ms = lock(&self.queue).records.front().map(|one| one.stamp_ms);
        let lag = Duration::from_millis(now_ms.saturating_sub(oldest_ms.unwrap_or(now_ms)));
        self.requests.allows_extra(lag)
    }

    /// Waits until the queue may have changed. Only the lane's own task may call this.
    pub(super) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Returns records to the front of the queue.
    pub(crate) fn put_back(&self, records: Vec<Pending>) {
        let mut queue = lock(&self.queue);
        check_order(records.iter().chain(queue.records.front()));
        records
            .into_iter()
            .rev()
            .for_each(|pending| queue.records.push_front(pending));
    }

    pub(crate) fn quarantine(&self) -> MutexGuard<'_, Quarantine> {
        lock(&self.quarantine)
    }

    /// Sends the records that arrive until `ended` is cancelled.
    pub(crate) async fn run(self: &Arc<Self>, sender: &Arc<Sender>, ended: CancellationToken) {
        let delivery = &sender.delivery;
        let mut flushes = sender.flushes.subscribe();
        let mut tries = Tries::new(delivery.options.retry, delivery.options.policy);
        while let Some(batch) = ended
            .run_until_cancelled(self.next_batch(delivery, &mut flushes))
            .await
        {
            let _busy = self.requests.count();
            if delivery.deliver(self, batch, &mut tries).await.is_err() {
                return;
            }
            if lock(&self.queue).records.is_empty() {
                tries.pass_unused_turn_on();
            }
            send_backlog(sender, self, &mut tries).await;
        }
    }

    /// Waits until the first record may be sent. The records after it are sent with it, up to the
    /// first one that may not be sent yet; the rest returns to the queue. Records that another node
    /// sends are acknowledged here. No earlier record of the lane may be undelivered.
    ///
    /// The result is empty if other records have passed a first one that waits long.
    pub(crate) async fn clear(
        &self,
        batch: Vec<Pending>,
        files: &FileOrder,
        delivery: &Delivery,
    ) -> Vec<Pending> {
        // All questions are announced at once, so that the answers arrive together.
        let origins = batch
            .iter()
            .filter_map(|pending| pending.piece.origin.as_ref());
        origins.for_each(|origin| files.clearance.waits(origin));
        let mut rest = VecDeque::from(batch);
        let mut cleared = Vec::with_capacity(rest.len());
        while let Some(pending) = rest.front() {
            let clear = match &pending.piece.origin {
                Some(origin) if cleared.is_empty() => {
                    let origin = origin.clone();
                    tokio::select! {
                        biased;
                        clear = files.clear(&origin) => Some(clear),
                        () = self.let_others_pass(&mut rest) => None,
                    }
                }
                _ => delivery.try_clear(&pending.piece),
            };
            let Some(clear) = clear else { break };
            let Some(pending) = rest.pop_front() else {
                break;
            };
            match clear {
                Clear::Send => cleared.push(pending),
                Clear::Drop => delivery.leave_to_other(pending.position, &pending.piece),
            }
        }
        self.put_back(rest.into());
        cleared
    }

    /// Waits until the lane has records that need not wait behind the first one of this batch. Then the batch returns to
    /// the queue, and these records move to its front.
    async fn let_others_pass(&self, batch: &mut VecDeque<Pending>) {
        loop {
            tokio::time::sleep(PASSING_INTERVAL).await;
            let mut queue = lock(&self.queue);
            if passing::reorder(batch, &mut queue.records) {
                queue.is_due = true;
                return;
            }
        }
    }

    /// Waits until there is a full request, or until the oldest record has waited long enough.
    async fn next_batch(
        &self,
        delivery: &Delivery,
        flushes: &mut watch::Receiver<usize>,
    ) -> Vec<Pending> {
        loop {
            let hurry = *flushes.borrow_and_update() > 0 || self.is_late;
            match self.take(delivery, hurry) {
                Taken::Batch(batch) => return batch,
                Taken::Until(None) => self.changed.notified().await,
                Taken::Until(Some(deadline)) => tokio::select! {
                    () = self.changed.notified() => {}
                    Ok(()) = flushes.changed() => {}
                    () = tokio::time::sleep_until(deadline) => {}
                },
            }
        }
    }

    fn take(&self, delivery: &Delivery, hurry: bool) -> Taken {
        let batching = &delivery.options.batching;
        let items_max = delivery.items_max();
        let Queue {
            records: queue,
            is_due,
        } = &mut *lock(&self.queue);
        let Some(oldest) = queue.front() else {
            return Taken::Until(None);
        };
        let deadline = oldest.since + batching.deadline;
        let mut items = 0;
        let mut bytes = 0;
        for (count, pending) in queue.iter().enumerate() {
            items += pending.piece.items as usize;
            bytes += (batching.form.weigh)(&pending.piece.body);
            if count > 0 && (items > items_max || bytes > batching.max_bytes) {
                return Taken::Batch(queue.drain(..count).collect());
            }
        }
        let full = items >= items_max || bytes >= batching.max_bytes;
        if std::mem::take(is_due) || full || hurry || Instant::now() >= deadline {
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
