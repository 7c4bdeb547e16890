//! Delivers a batch: retries it, and begins a search if it has to be sent in parts. `delivery/attempt.rs` sends one
//! request, and counts the result.

mod attempt;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use alloy_wal::Position;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

use super::aside::Skip;
use super::backoff::{Tries, Turns};
use super::client::Client;
use super::endpoint_status::EndpointStatus;
use super::lane::{Lane, Pending};
use super::pause::Pause;
use super::routes::{RouteName, Tenant};
use super::search::Search;
pub(crate) use super::sent::{Closing, Failure, Refused, Sent};
use crate::cluster::file_order::FileOrder;
use crate::cluster::gate::Gate;
use crate::cluster::pacing::Pacing;
use crate::refusals::answer::Obstacle;
use crate::settings::options::Options;
use crate::settings::policy::Protocol;
use crate::wal::endpoint_log::{EndpointLog, now_ms};
use crate::wal::set_aside::Level;
use crate::{Clear, Piece, Rejection};
use alloy_cluster::timeouts::IDLE_INTERVAL;
use alloy_system::{Reason, SENT_ELSEWHERE};

/// The most requests of a log at the same time for each lane, unless the policy has a limit. Tenants have their own lanes.
const REQUESTS_PER_LANE: usize = 8;
/// The back-off after which a rate limit is expected to let a request pass, unless that is too large for it.
const RATE_LIMIT_WAIT: Duration = Duration::from_secs(5);
/// The time for which a command to skip applies. One that is given in an outage must not act when that ends.
const SKIP_MS: u64 = 10 * 60 * 1000;

const DROPPED: Reason = Reason::lost(
    "dropped_by_command",
    "`alloy tools set-aside drop` has dropped data that was set aside",
    "Drop the failing data with a rule, unless the endpoint takes it now.",
);

/// The state that all lanes of one log share.
pub(crate) struct Delivery {
    pub(crate) endpoint_log: Arc<EndpointLog>,
    pub(crate) client: Arc<Client>,
    pub(crate) options: Arc<Options>,
    pub(crate) gate: Gate,
    pub(crate) pacing: Pacing,
    /// The records of shared files, if the log can have some.
    pub(crate) files: Option<FileOrder>,
    /// Cancelled when nothing more may be sent: tasks that wait for another try then end.
    pub(crate) closing: Pause,
    pub(crate) protocol: Protocol,
    /// True if the log is that of the data that is set aside.
    pub(super) is_aside: bool,
    /// The failing tenants that are in the way of others, each with the position before which its records are set aside.
    pub(super) set_aside_before: watch::Sender<HashMap<Tenant, Position>>,
    requests: Semaphore,
}

impl Delivery {
    pub(crate) fn new(
        endpoint_log: Arc<EndpointLog>,
        client: Arc<Client>,
        options: Arc<Options>,
    ) -> Self {
        let (lanes, policy) = (options.batching.lanes.max(1), options.policy);
        Delivery {
            files: options
                .clearance
                .clone()
                .map(|clearance| FileOrder::new(clearance, endpoint_log.clone())),
            requests: Semaphore::new(policy.requests_max.unwrap_or(lanes * REQUESTS_PER_LANE)),
            protocol: Protocol::of(&policy, options.endpoint.dialect),
            is_aside: false,
            set_aside_before: watch::Sender::default(),
            endpoint_log,
            client,
            options,
            gate: Gate::default(),
            pacing: Pacing::default(),
            closing: Pause::default(),
        }
    }

    /// Sends the oldest records of a lane until each is taken, given up or set aside, or has gone back to the lane.
    pub(crate) async fn deliver(
        &self,
        lane: &Lane,
        mut batch: Vec<Pending>,
        tries: &mut Tries,
    ) -> Result<(), Closing> {
        let mut has_failed = false;
        let answer = loop {
            self.prepare(&mut batch, lane, tries).await?;
            if batch.iter().all(Pending::is_sent) {
                self.all_done(&batch);
                tries.forget_request();
                return Ok(());
            }
            let set_aside = &self.client.set_aside;
            if !self.is_aside && batch.iter().any(|one| set_aside.precedes(&one.piece)) {
                tries.pause(IDLE_INTERVAL);
                continue;
            }
            if self.needs_search(&batch, lane) {
                break None;
            }
            lane.invariants.check_not_overtaken(&batch, &batch[0], self);
            match self.send(lane, &batch).await? {
                Sent::Taken => {
                    self.client.size.taken(items(&batch) as usize);
                    self.reset(tries, &batch[0].piece);
                    self.all_done(&batch);
                    self.endpoint_log.note().await;
                    return Ok(());
                }
                Sent::Failed(failure) if self.is_forced(tries, &batch[0], &failure) => {
                    self.give_up(&batch, &failure.to_refusal()).await;
                    self.all_done(&batch);
                    tries.forget_request();
                    self.endpoint_log.note().await;
                    return Ok(());
                }
                Sent::Failed(failure)
                    if !self.is_to_halve(tries, &failure)
                        && !self.is_to_give_up(tries, &failure) =>
                {
                    has_failed |= failure.may_be_size();
                    self.back_off(tries, &failure);
                }
                answer => break Some(answer),
            }
        };
        let mut search = Search::new(self, lane, tries, batch);
        if has_failed {
            search.note_unanswered_batch();
        }
        // The box keeps the future of a lane small.
        Box::pin(search.run(answer)).await
    }

    /// Returns true if the batch is too large for the endpoint, or may have items that it has refused before.
    pub(super) fn needs_search(&self, batch: &[Pending], lane: &Lane) -> bool {
        let is_suspected =
            |pending: &Pending| lane.quarantine().has(self.protocol.source(&pending.piece));
        self.is_too_large(batch) || batch.iter().any(is_suspected)
    }

    pub(super) fn is_too_large(&self, batch: &[Pending]) -> bool {
        items(batch) as usize > self.client.size.items_max()
    }

    /// Returns the share of a full request that the pieces fill.
    pub(super) fn share<'p>(&self, pieces: impl IntoIterator<Item = &'p Piece>) -> f64 {
        let batching = &self.options.batching;
        let (mut items, mut bytes) = (0, 0);
        for piece in pieces {
            items += piece.items as usize;
            bytes += (batching.form.weigh)(&piece.body);
        }
        let of_bytes = bytes as f64 / batching.max_bytes.max(1) as f64;
        of_bytes.max(items as f64 / self.items_max() as f64)
    }

    /// Returns the number of items in a full request.
    pub(super) fn items_max(&self) -> usize {
        let learned = self.client.size.items_max();
        self.options.batching.max_items.clamp(1, learned)
    }

    /// Sets the wait before the next try, and logs the failure from time to time.
    pub(crate) fn back_off(&self, tries: &mut Tries, failure: &Failure) {
        tries.back_off(failure.after);
        let failures = tries.failures();
        // The answer is a label of a metric, so it must rarely change.
        if failures.is_power_of_two() || tries.listing.is_none() {
            self.status().list(&mut tries.listing, failure);
        }
        if failures.is_power_of_two() && !self.is_aside {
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
        if failures > 0 && !self.is_aside {
            let endpoint = self.options.endpoint.name.as_str();
            tracing::info!(endpoint, failures, "endpoint takes data again");
        }
        tries.reset();
        self.turns(piece).reset();
    }

    /// Waits until the lane that begins with this record may retry, or has to set it aside.
    pub(crate) async fn wait(&self, tries: &mut Tries, first: &Pending) -> Result<(), Closing> {
        let turns = self.turns(&first.piece);
        let mut commands = self.client.skip.subscribe();
        let mut ends = self.set_aside_before.subscribe();
        let is_in_the_way =
            async { while !self.is_to_set_aside(first) && ends.changed().await.is_ok() {} };
        tokio::select! {
            biased;
            waited = self.closing.run_until_cancelled(tries.wait(&turns)) => waited.ok_or(Closing),
            _ = commands.changed() => Ok(()),
            () = is_in_the_way => Ok(()),
        }
    }

    fn turns(&self, piece: &Piece) -> Arc<Turns> {
        // A lane can get another backend while it waits, so it must not wait behind the lanes of one that is gone.
        // Fresh data must not wait behind data that is set aside.
        if self.options.endpoint.backends.is_some() || self.is_aside {
            return Arc::default();
        }
        self.client.routes.turns(self.route(piece))
    }

    /// Returns true if the request that has just failed may be too large.
    pub(crate) fn is_to_halve(&self, tries: &Tries, failure: &Failure) -> bool {
        match failure.obstacle {
            Obstacle::TimedOut => true,
            // Small parts would pass a rate limit all the time, so the back-off first has to grow until the limit lets
            // a whole request pass. An overloaded gateway answers 504 to requests of any size.
            Obstacle::TooManyRequests | Obstacle::GatewayTimeout => {
                let retry = self.options.retry;
                let growth = retry.max_backoff.min(RATE_LIMIT_WAIT).as_millis()
                    / retry.min_backoff.as_millis().max(1);
                tries.failures() > growth.max(2).ilog2()
            }
            _ => false,
        }
    }

    /// Returns true if an item may be the reason for the failure, and a retry limit or a command allows giving it up.
    pub(crate) fn is_to_give_up(&self, tries: &Tries, failure: &Failure) -> bool {
        failure.may_be_content() && (tries.is_at_limit() || self.skip().is_some())
    }

    /// Returns true if `skip --force` gives up the request that begins with this record. The lane's last try must have
    /// failed too, so that a chance failure costs a healthy tenant nothing.
    pub(crate) fn is_forced(&self, tries: &Tries, first: &Pending, failure: &Failure) -> bool {
        let applies = |skip: Skip| skip.is_forced && first.stamp_ms <= skip.time_ms;
        failure.obstacle != Obstacle::Unreachable
            && tries.failures() > 0
            && self.skip().is_some_and(applies)
    }

    /// Returns the last command to skip, until the records that waited at its time are gone.
    pub(crate) fn skip(&self) -> Option<Skip> {
        let skip = (*self.client.skip.borrow())?;
        let oldest_ms = self.endpoint_log.oldest_stamp_ms()?;
        (oldest_ms <= skip.time_ms && now_ms() < skip.time_ms + SKIP_MS).then_some(skip)
    }

    /// Returns true if a request was taken that began after this time, and went where the failed one went.
    pub(crate) fn has_taken_since(&self, failure: &Failure, time: Instant) -> bool {
        let route = failure.route.clone();
        self.client.routes.has_taken_since(route, time)
    }

    /// Removes the next records from the lane, as far as they may be sent.
    pub(crate) fn later_records(&self, lane: &Lane) -> Vec<Pending> {
        let mut records = lane.take_batch(self);
        let count = records.iter().take_while(|one| self.may_send(one)).count();
        lane.put_back(records.split_off(count));
        records
    }

    /// Returns true if the endpoint takes the data of other tenants, while this one's fails or waits behind data that is
    /// set aside.
    pub(super) fn fails_alone(&self, tenant: &Tenant) -> bool {
        let Client {
            set_aside, routes, ..
        } = &*self.client;
        routes.fails_alone(&(tenant.clone(), None))
            || set_aside.has_tenant(tenant) && routes.works()
    }

    /// Returns true if the tenant [fails alone](Delivery::fails_alone), and the endpoint does not merely take its data slowly.
    pub(super) fn is_stuck(&self, tenant: &Tenant) -> bool {
        let Client {
            set_aside, routes, ..
        } = &*self.client;
        routes.is_stuck(&(tenant.clone(), None), self.options.tenant_patience)
            || set_aside.has_tenant(tenant) && routes.works()
    }

    /// Returns true also if no other tenant could be tried. An endpoint whose records name no tenant may have no other.
    pub(super) fn may_fail_alone(&self, tenant: &Tenant) -> bool {
        let is_only_one = || self.client.routes.is_only_failing(&(tenant.clone(), None));
        self.fails_alone(tenant) || tenant.is_some() && is_only_one()
    }

    /// Returns true if the record moves to the data that is set aside, because its tenant is stuck and in the way.
    ///
    /// IMPORTANT: that data has no copy on another member, and newer data on other members does not wait for it.
    pub(crate) fn is_to_set_aside(&self, pending: &Pending) -> bool {
        let tenant = &pending.piece.tenant;
        let end = self.set_aside_before.borrow().get(tenant).copied();
        end.is_some_and(|end| pending.record < end)
            && self.is_stuck(tenant)
            && self.client.set_aside.has_room()
    }

    /// Moves the records to the data that is set aside. After an error the batch has those that are left.
    async fn set_aside(&self, batch: &mut Vec<Pending>) -> Result<(), Closing> {
        // The progress in a shared file passes these lines, so no other member sends them.
        let without_origin = |pending: &Pending| Piece {
            origin: None,
            ..pending.piece.clone()
        };
        let mut pieces = Vec::from_iter(batch.iter().map(without_origin));
        let set_aside = &self.client.set_aside;
        let appended = set_aside.append(Level::Tenant, &mut pieces, Some(&self.endpoint_log));
        if let Err(error) = appended.await {
            tracing::warn!(
                endpoint = self.options.endpoint.name,
                error = format!("{error:#}"),
                "cannot set data aside; the data behind it waits too"
            );
        }
        let moved = Vec::from_iter(batch.drain(..batch.len() - pieces.len()));
        self.all_done(&moved);
        self.endpoint_log.note().await;
        if batch.is_empty() {
            return Ok(());
        }
        // The move has ended the lane's back-off, and would end the next one.
        let back_off = tokio::time::sleep(self.options.retry.max_backoff);
        self.closing
            .run_until_cancelled(back_off)
            .await
            .ok_or(Closing)
    }

    fn status(&self) -> &EndpointStatus {
        match self.is_aside {
            true => &self.client.aside_status,
            false => &self.client.endpoint_status,
        }
    }

    fn route(&self, piece: &Piece) -> RouteName {
        let backends = self.options.endpoint.backends.as_ref();
        let backend = backends.and_then(|backends| backends.url(piece.lane));
        (piece.tenant.clone(), backend)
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
            && !self.is_dropped(pending)
            && self.try_clear(&pending.piece) == Some(Clear::Send)
    }

    fn is_dropped(&self, pending: &Pending) -> bool {
        let is_dropped = |position| self.client.set_aside.is_dropped(position);
        self.is_aside && pending.position.is_some_and(is_dropped)
    }

    fn is_expired(&self, piece: &Piece) -> bool {
        // Records without items, such as metadata, have no age.
        let Some(limit) = self.options.retry.age_limit.filter(|_| piece.items > 0) else {
            return false;
        };
        let limit_ms = i64::try_from(limit.as_millis()).unwrap_or(i64::MAX);
        piece.newest_ms < (now_ms() as i64).saturating_sub(limit_ms)
    }

    /// Waits until the next try, and removes the records that may not be sent at that moment: those that are too old,
    /// dropped or set aside, and those whose file has another owner.
    async fn prepare(
        &self,
        batch: &mut Vec<Pending>,
        lane: &Lane,
        tries: &mut Tries,
    ) -> Result<(), Closing> {
        if tries.is_waiting() {
            self.wait(tries, &batch[0]).await?;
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
        for pending in batch.extract_if(.., |pending| self.is_dropped(pending)) {
            let (log, items) = (&self.endpoint_log, pending.piece.items.into());
            log.metrics().rejected(items, Rejection::Other);
            log.account
                .discard(&DROPPED, items, "it will not be delivered");
            self.done(&pending);
        }
        if batch.first().is_some_and(|one| self.is_to_set_aside(one)) {
            self.set_aside(batch).await?;
        }
        Ok(())
    }
}

fn items(batch: &[Pending]) -> u64 {
    batch
        .iter()
        .map(|pending| u64::from(pending.piece.items))
        .sum()
}
