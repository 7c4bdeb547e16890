//! Delivers a batch: retries it, and begins a search if the endpoint does not take it. `delivery/attempt.rs` sends one
//! request, and counts the result.

mod attempt;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::backoff::{Tries, Turns, at_least_retry_after, short_pause};
use super::client::Client;
use super::lane::{Lane, Pending};
use super::pause::Pause;
use super::routes::RouteName;
use super::search::{Search, TRIES_BEFORE_SPLIT};
pub(crate) use super::sent::{Closing, Failure, Refused, Sent};
use crate::cluster::file_order::FileOrder;
use crate::cluster::gate::Gate;
use crate::cluster::oldest_first::OldestFirst;
use crate::refusals::answer::Obstacle;
use crate::settings::options::Options;
use crate::settings::policy::Protocol;
use crate::wal::endpoint_log::{EndpointLog, now_ms};
use crate::wal::set_aside::{Key, Level};
use crate::{Clear, Piece, Policy, Rejection};
use alloy_system::Reason;
use alloy_system::internal::SENT_ELSEWHERE;

/// The most requests of a log at the same time, for each lane that is configured. Tenants have their own lanes.
const REQUESTS_PER_LANE: usize = 8;
/// The back-off after which a rate limit is expected to let a request pass, unless that is too large for it.
const RATE_LIMIT_WAIT: Duration = Duration::from_secs(5);
/// The most bytes that a queue reads at a time.
const QUEUE_BYTES_MAX: usize = 1 << 20;

/// The state that all lanes of one log share, or that of one queue that is set aside.
pub(crate) struct Delivery {
    pub(crate) endpoint_log: Arc<EndpointLog>,
    pub(crate) client: Arc<Client>,
    pub(crate) options: Arc<Options>,
    pub(crate) policy: Policy,
    pub(crate) gate: Gate,
    pub(crate) oldest_first: OldestFirst,
    /// The records of shared files, if the log can have some.
    pub(crate) files: Option<FileOrder>,
    /// Cancelled when nothing more may be sent: tasks that wait for another try then end.
    pub(crate) closing: Pause,
    pub(crate) protocol: Protocol,
    /// The queue, if the records are set aside.
    queue: Option<Key>,
    requests: Semaphore,
}

impl Delivery {
    pub(crate) fn new(
        endpoint_log: Arc<EndpointLog>,
        client: Arc<Client>,
        options: Arc<Options>,
        policy: Policy,
    ) -> Self {
        Delivery {
            files: options
                .clearance
                .clone()
                .map(|clearance| FileOrder::new(clearance, endpoint_log.clone())),
            requests: Semaphore::new(options.batching.lanes.max(1) * REQUESTS_PER_LANE),
            protocol: Protocol::of(&policy, options.endpoint.dialect),
            queue: None,
            endpoint_log,
            client,
            options,
            policy,
            gate: Gate::default(),
            oldest_first: OldestFirst::default(),
            closing: Pause::default(),
        }
    }

    /// Creates the delivery of a queue that is set aside. It ends with this one.
    pub(crate) fn of_queue(&self, key: Key) -> Self {
        let log = self.client.set_aside.log().expect("a queue has records");
        let Delivery {
            client, options, ..
        } = self;
        Delivery {
            files: None,
            closing: self.closing.child(),
            queue: Some(key),
            ..Delivery::new(log.clone(), client.clone(), options.clone(), self.policy)
        }
    }

    pub(crate) fn level(&self) -> Level {
        self.queue.map_or(Level::Lane, Key::level)
    }

    /// Sends the oldest records of a lane until each is taken, given up or set aside, or has gone back to the lane.
    pub(crate) async fn deliver(
        &self,
        lane: &Lane,
        mut batch: Vec<Pending>,
        tries: &mut Tries,
    ) -> Result<(), Closing> {
        let mut failures = 0;
        let answer = loop {
            self.prepare(&mut batch, lane, tries).await?;
            if batch.iter().all(Pending::is_sent) {
                self.all_done(&batch);
                return Ok(());
            }
            let count = items(&batch) as usize;
            let is_suspected = |pending: &Pending| {
                let source = self.protocol.source(&pending.piece);
                lane.quarantine().has(source)
                    || self.client.set_aside.may_hold(self.level(), source)
            };
            if count > self.client.size.items_max() || batch.iter().any(is_suspected) {
                break None;
            }
            match self.send(&batch).await? {
                Sent::Taken => {
                    self.note_success(&batch[0].piece, count, failures);
                    self.reset(tries, &batch[0].piece);
                    self.all_done(&batch);
                    self.endpoint_log.note().await;
                    return Ok(());
                }
                Sent::Failed(failure)
                    if failures + 1
                        < self.tries_before_split(
                            &batch[0].piece,
                            &failure,
                            self.first_tries(&failure),
                        )
                        || !failure.may_be_size() =>
                {
                    failures += u32::from(failure.may_be_size());
                    self.back_off(tries, &failure);
                }
                answer => break Some(answer),
            }
        };
        // The box keeps the future of a lane small.
        Box::pin(Search::run(self, lane, tries, batch, answer, failures)).await
    }

    /// Sets the wait before the next try, and logs the failure from time to time.
    pub(crate) fn back_off(&self, tries: &mut Tries, failure: &Failure) {
        let is_by_chance = self.client.routes.tries_before_split(failure.route.clone()) > 1;
        if failure.may_be_content() && !is_by_chance && tries.pause_on_credit() {
            return;
        }
        tries.back_off(failure.after);
        let failures = tries.failures();
        if failures.is_power_of_two() && self.queue.is_none() {
            tracing::warn!(
                problem = false,
                endpoint = self.options.endpoint.name,
                tenant = failure.route.0.as_deref(),
                reason = failure.obstacle.lasting(),
                why = failure.why,
                failures,
                "endpoint does not take data; it stays in the WAL and is tried again"
            );
        }
    }

    /// Ends the back-off of the lane that has this piece.
    pub(crate) fn reset(&self, tries: &mut Tries, piece: &Piece) {
        let failures = tries.failures();
        if failures > 0 && self.queue.is_none() {
            let endpoint = self.options.endpoint.name.as_str();
            tracing::info!(endpoint, failures, "endpoint takes data again");
        }
        tries.reset();
        self.turns(piece).reset();
    }

    /// Ends the back-off and the outage, because the items that have failed are no longer in the lane.
    pub(crate) fn recover(&self, tries: &mut Tries, piece: &Piece) {
        if self.queue.is_none() {
            self.client.endpoint_status.takes();
        }
        self.reset(tries, piece);
    }

    /// Waits until the lane that has this piece may retry.
    pub(crate) async fn wait(&self, tries: &mut Tries, piece: &Piece) -> Result<(), Closing> {
        let turns = self.turns(piece);
        let waited = self.closing.run_until_cancelled(tries.wait(&turns)).await;
        waited.ok_or(Closing)
    }

    /// Waits for a moment after a failure, or for as long as the endpoint demands.
    pub(crate) async fn pause(&self, failure: &Failure) -> Result<(), Closing> {
        let pause = short_pause(self.options.retry);
        let pause = tokio::time::sleep(at_least_retry_after(pause, failure.after));
        self.closing.run_until_cancelled(pause).await.ok_or(Closing)
    }

    fn turns(&self, piece: &Piece) -> Arc<Turns> {
        let [of_series, of_others] = &self.client.queue_turns;
        match self.level() {
            // A lane can get another backend while it waits, so it must not wait behind the lanes of one that is gone.
            Level::Lane if self.options.endpoint.backends.is_some() => Arc::default(),
            Level::Lane => self.client.routes.turns(self.route(piece)),
            Level::Series => of_series.clone(),
            _ => of_others.clone(),
        }
    }

    /// Learns from a request with this piece and this number of items, which was taken after these failures.
    pub(crate) fn note_success(&self, piece: &Piece, items: usize, failures: u32) {
        self.client.size.taken(items);
        self.client.routes.taken_after(self.route(piece), failures);
    }

    /// Returns the least failures after which a whole batch is split. Small parts would pass a rate limit all the time, so
    /// the back-off first has to grow until the limit lets a whole request pass.
    pub(crate) fn first_tries(&self, failure: &Failure) -> u32 {
        if failure.obstacle != Obstacle::TooManyRequests {
            return TRIES_BEFORE_SPLIT;
        }
        let retry = self.options.retry;
        let growth = retry.max_backoff.min(RATE_LIMIT_WAIT).as_millis()
            / retry.min_backoff.as_millis().max(1);
        (growth.max(1).ilog2() + 2).max(TRIES_BEFORE_SPLIT)
    }

    /// Returns the failures after which a request with this piece is split. They are more if requests fail by chance,
    /// unless each try takes as long as the timeout.
    pub(crate) fn tries_before_split(&self, piece: &Piece, failure: &Failure, least: u32) -> u32 {
        if failure.obstacle == Obstacle::TimedOut {
            return least;
        }
        let routes = &self.client.routes;
        routes.tries_before_split(self.route(piece)).max(least)
    }

    /// Returns true if a request was taken that began after this time, and went where this piece goes.
    pub(crate) fn has_taken_since(&self, piece: &Piece, time: Instant) -> bool {
        self.client.routes.has_taken_since(self.route(piece), time)
    }

    pub(crate) fn tenant_fails_alone(&self, piece: &Piece) -> bool {
        let patience = self.options.tenant_patience;
        self.client.routes.fails_alone(&self.route(piece), patience)
    }

    fn route(&self, piece: &Piece) -> RouteName {
        let backends = self.options.endpoint.backends.as_ref();
        let backend = backends.and_then(|backends| backends.url(piece.lane));
        (piece.tenant.clone(), backend)
    }

    /// Returns true once after a command has asked to give up the items that block the queue.
    pub(crate) fn take_request_to_skip(&self) -> bool {
        let set_aside = &self.client.set_aside;
        self.queue
            .is_some_and(|key| set_aside.take_request_to_skip(key))
    }

    /// Puts the next records of the queue into its lane, until they have these bytes.
    pub(crate) async fn read_queue(&self, lane: &Lane, bytes: usize) {
        let Some(key) = self.queue else { return };
        for (position, piece) in self
            .client
            .set_aside
            .read(key, bytes.min(QUEUE_BYTES_MAX))
            .await
        {
            lane.push(Pending::new(position, piece));
        }
    }

    /// Removes the next records from the lane, as far as they may be sent.
    pub(crate) async fn later_records(&self, lane: &Lane) -> Vec<Pending> {
        if lane.is_empty() {
            self.read_queue(lane, QUEUE_BYTES_MAX).await;
        }
        let mut records = lane.take_batch(self);
        let count = records.iter().take_while(|one| self.may_send(one)).count();
        lane.put_back(records.split_off(count));
        records
    }

    fn all_done(&self, batch: &[Pending]) {
        if self.files.is_some() {
            return batch.iter().for_each(|pending| self.done(pending));
        }
        let positions = batch.iter().filter_map(|pending| pending.position);
        self.endpoint_log
            .acknowledge_ranges(positions.map(|position| position..position + 1));
    }

    /// Acknowledges the record, or a part of it: there is nothing more to do for it.
    pub(crate) fn done(&self, pending: &Pending) {
        if let Some(position) = pending.position {
            self.acknowledge(position, &pending.piece);
        }
    }

    /// Acknowledges a record whose items another member sends.
    pub(crate) fn leave_to_other(&self, position: Option<u64>, piece: &Piece) {
        self.endpoint_log
            .account
            .discard(&SENT_ELSEWHERE, piece.items.into(), "");
        if let Some(position) = position {
            self.acknowledge(position, piece);
        }
    }

    /// Acknowledges a whole record.
    fn acknowledge(&self, position: u64, piece: &Piece) {
        match (&self.files, &piece.origin) {
            (Some(files), Some(origin)) => files.acknowledge(position, origin),
            _ => self.endpoint_log.acknowledge(position),
        }
    }

    /// Decides whether this node may send the piece. `None`: the answer is not known yet.
    pub(crate) fn try_clear(&self, piece: &Piece) -> Option<Clear> {
        match (&self.files, &piece.origin) {
            (Some(files), Some(origin)) => files.clearance.try_clear(origin),
            _ => Some(Clear::Send),
        }
    }

    /// Returns true if the record is within the limits, and this node is known to be the one that sends it.
    pub(crate) fn may_send(&self, pending: &Pending) -> bool {
        !self.is_expired(&pending.piece)
            && self.reason_to_drop(pending).is_none()
            && self.try_clear(&pending.piece) == Some(Clear::Send)
    }

    fn reason_to_drop(&self, pending: &Pending) -> Option<&'static Reason> {
        let position = self.queue.and(pending.position)?;
        self.client.set_aside.reason_to_drop(position)
    }

    fn is_expired(&self, piece: &Piece) -> bool {
        // Records without items, such as metadata, have no age.
        let Some(limit) = self.options.retry.age_limit.filter(|_| piece.items > 0) else {
            return false;
        };
        let limit_ms = i64::try_from(limit.as_millis()).unwrap_or(i64::MAX);
        piece.newest_ms < (now_ms() as i64).saturating_sub(limit_ms)
    }

    /// Waits until the next try, and removes the records that may not be sent at that moment: those that are too old, and
    /// those whose file has another owner.
    async fn prepare(
        &self,
        batch: &mut Vec<Pending>,
        lane: &Lane,
        tries: &mut Tries,
    ) -> Result<(), Closing> {
        if tries.is_waiting() {
            self.wait(tries, &batch[0].piece).await?;
        }
        if let Some(files) = &self.files {
            let cleared = lane.clear(std::mem::take(batch), files, self);
            *batch = self
                .closing
                .run_until_cancelled(cleared)
                .await
                .ok_or(Closing)?;
        }
        for pending in batch.extract_if(.., |pending| self.is_expired(&pending.piece)) {
            self.endpoint_log.expired(pending.piece.items.into());
            self.done(&pending);
        }
        batch.retain(|pending| {
            let Some(reason) = self.reason_to_drop(pending) else {
                return true;
            };
            let account = &self.endpoint_log.account;
            let items = pending.piece.items.into();
            self.endpoint_log
                .metrics()
                .rejected(items, Rejection::Other);
            account.discard(reason, items, "it will not be delivered");
            self.done(pending);
            false
        });
        Ok(())
    }
}

fn items(batch: &[Pending]) -> u64 {
    batch
        .iter()
        .map(|pending| u64::from(pending.piece.items))
        .sum()
}
