//! Sends a batch as one request, counts the result, and begins a search if the endpoint does not take it.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::backoff::Tries;
use super::client::{Client, Outcome, Rejected};
use super::lane::{Lane, Pending};
use super::pause::Pause;
use super::request::{self, Request};
use super::request_size::RequestSize;
pub(crate) use super::sent::{Closing, Failure, Refused, Sent};
use crate::cluster::file_order::FileOrder;
use crate::cluster::gate::Gate;
use crate::metrics::add;
use crate::refusals::answer::Obstacle;
use crate::refusals::search::Search;
use crate::refusals::store::Entry;
use crate::refusals::tenants::Route;
use crate::settings::options::{Form, Options};
use crate::settings::policy::Protocol;
use crate::wal::account::SENT_ELSEWHERE;
use crate::wal::endpoint_log::{EndpointLog, now_ms};
use crate::{Clear, Piece, Policy, Rejection, RetryLimit};
use alloy_formats::compress;

/// The most requests of a log at the same time, for each lane that is configured. Tenants have their own lanes.
const REQUESTS_PER_LANE: usize = 8;
/// The interval at which a search checks whether its back-off may end early.
const NEWS_INTERVAL: Duration = Duration::from_millis(100);

/// The state that all lanes of one log share.
pub(crate) struct Delivery {
    pub(crate) endpoint_log: Arc<EndpointLog>,
    pub(crate) client: Arc<Client>,
    pub(crate) options: Arc<Options>,
    pub(crate) policy: Policy,
    pub(crate) gate: Gate,
    /// The records of shared files, if the log can have some.
    pub(crate) files: Option<FileOrder>,
    /// Cancelled when nothing more may be sent: tasks that wait for another try then end.
    pub(crate) closing: Pause,
    pub(crate) protocol: Protocol,
    pub(crate) size: RequestSize,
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
            size: RequestSize::default(),
            endpoint_log,
            client,
            options,
            policy,
            gate: Gate::default(),
            closing: Pause::default(),
        }
    }

    /// Sends the oldest records of a lane until each is taken or given up, or has gone back to the lane.
    pub(crate) async fn deliver(
        &self,
        lane: &Lane,
        mut batch: Vec<Pending>,
        tries: &mut Tries,
    ) -> Result<(), Closing> {
        let answer = loop {
            self.prepare(&mut batch, lane, tries).await?;
            if batch.iter().all(Pending::is_sent) {
                self.all_done(&batch);
                return Ok(());
            }
            let count = items(&batch) as usize;
            let is_suspected =
                |pending: &Pending| lane.quarantine().has(self.protocol.source(&pending.piece));
            if count > self.size.items_max() || batch.iter().any(is_suspected) {
                break None;
            }
            let is_first_try = tries.failures() == 0 && !self.size.is_on_trial(count);
            match self.send(&batch).await? {
                Sent::Taken { .. } => {
                    self.size.taken(count);
                    self.reset(tries, tries.failures());
                    self.all_done(&batch);
                    self.endpoint_log.note().await;
                    return Ok(());
                }
                // Most failures pass by themselves.
                Sent::Failed(failure) if is_first_try || !failure.may_be_size() => {
                    self.back_off(tries, &failure);
                }
                answer => break Some(answer),
            }
        };
        // The box keeps the future of a lane small.
        Box::pin(Search::run(self, lane, tries, batch, answer)).await
    }

    /// Sets the wait before the next try, and logs the failure from time to time.
    pub(crate) fn back_off(&self, tries: &mut Tries, failure: &Failure) {
        tries.back_off(failure.after);
        let failures = tries.failures();
        if failures.is_power_of_two() {
            tracing::warn!(
                problem = false,
                endpoint = self.options.endpoint.name,
                tenant = failure.tenant.as_deref(),
                reason = failure.obstacle.lasting(),
                why = failure.why,
                failures,
                "endpoint does not take data; it stays in the WAL and is tried again"
            );
        }
    }

    /// Ends the back-off after a request is settled. `failures` is the number of its own tries that had failed, if it
    /// is taken.
    pub(crate) fn reset(&self, tries: &mut Tries, failures: u32) {
        if failures > 0 {
            self.client.tenants.recovers();
        }
        if failures > 0 && tries.failures() > 0 {
            let endpoint = self.options.endpoint.name.as_str();
            tracing::info!(
                endpoint,
                failures = tries.failures(),
                "endpoint takes data again"
            );
        }
        tries.reset();
    }

    /// Waits for this time, or until `has_news` returns true.
    pub(crate) async fn sleep(
        &self,
        time: Duration,
        has_news: impl Fn() -> bool,
    ) -> Result<(), Closing> {
        let news = async {
            tokio::time::sleep(NEWS_INTERVAL).await;
            while !has_news() {
                tokio::time::sleep(NEWS_INTERVAL).await;
            }
        };
        let waiting = tokio::time::timeout(time, news);
        let waited = self.closing.run_until_cancelled(waiting).await;
        waited.map(drop).ok_or(Closing)
    }

    /// Returns true if an item may be given up for this failure while the endpoint takes others.
    pub(crate) fn may_blame_item(&self, failure: &Failure) -> bool {
        failure.may_be_content() && self.policy.retry_limit != RetryLimit::Never
    }

    /// Returns true if a request was stored that began after this time, and went where this piece goes.
    pub(crate) fn has_taken_since(&self, piece: &Piece, time: Instant) -> bool {
        self.client
            .tenants
            .has_taken_since(&self.route(piece), time)
    }

    fn route(&self, piece: &Piece) -> Route {
        let backends = self.options.endpoint.backends.as_ref();
        let backend = backends.and_then(|backends| backends.url(piece.lane));
        (piece.tenant.clone(), backend)
    }

    /// Counts and keeps the items that the endpoint has refused for good. The caller acknowledges them.
    pub(crate) async fn give_up(&self, batch: &[Pending], refused: &Refused) {
        let written = refused.written.min(items(batch));
        self.endpoint_log.sent(written);
        self.reject(batch, items(batch) - written, refused.reason, &refused.why)
            .await;
    }

    /// Counts this number of the items as refused, and puts the batch into the store.
    async fn reject(&self, batch: &[Pending], refused: u64, reason: Rejection, why: &str) {
        match batch[0].piece.tenant.as_deref() {
            Some(tenant) => {
                self.endpoint_log
                    .rejected(refused, reason, &format!("{why} (tenant {tenant})"))
            }
            None => self.endpoint_log.rejected(refused, reason, why),
        }
        if refused == items(batch) {
            let bytes = bytes(batch, &self.options.batching.form) as u64;
            add(&self.endpoint_log.metrics().rejected_bytes, bytes);
        }
        if refused > 0 {
            let with_items = batch.iter().filter(|pending| pending.piece.items > 0);
            let entry = Entry {
                time_ms: now_ms(),
                protocol: self.protocol,
                reason,
                why: why.to_owned(),
                is_stored_in_part: refused < items(batch),
                pieces: with_items.map(|pending| pending.piece.clone()).collect(),
            };
            self.client.store.keep(entry).await;
        }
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

    /// Returns true if the piece is young enough, and this node is known to be the one that sends it.
    pub(crate) fn may_send(&self, piece: &Piece) -> bool {
        !self.is_expired(piece) && self.try_clear(piece) == Some(Clear::Send)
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
        let wait = tries.take_wait();
        if !wait.is_zero() {
            self.closing
                .run_until_cancelled(tokio::time::sleep(wait))
                .await
                .ok_or(Closing)?;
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
        Ok(())
    }

    /// Sends the requests at the same time, each of them once. Returns the results in their order.
    pub(crate) async fn send_all(&self, requests: Vec<Vec<Pending>>) -> Result<Vec<Sent>, Closing> {
        let begin = |batch| (Box::pin(self.send(batch)), None);
        let mut sending: Vec<(Pin<Box<_>>, Option<_>)> =
            requests.iter().map(Vec::as_slice).map(begin).collect();
        std::future::poll_fn(|context| {
            for (future, result) in sending.iter_mut().filter(|(_, result)| result.is_none()) {
                if let Poll::Ready(sent) = future.as_mut().poll(context) {
                    *result = Some(sent);
                }
            }
            match sending.iter().all(|(_, result)| result.is_some()) {
                true => Poll::Ready(()),
                false => Poll::Pending,
            }
        })
        .await;
        sending.into_iter().flat_map(|(_, result)| result).collect()
    }

    /// Sends the records as one request, once. A failure is reported.
    async fn send(&self, batch: &[Pending]) -> Result<Sent, Closing> {
        let failure = match self.probe(batch).await? {
            Sent::Failed(failure) => failure,
            sent => return Ok(sent),
        };
        let status = &self.client.endpoint_status;
        status.refuses(failure.obstacle, &failure.why);
        add(&self.endpoint_log.metrics().retried_items, items(batch));
        if self.refuses_tenant_alone(batch, failure.obstacle).await {
            return Ok(Sent::Refused(Refused::new(failure.why, Rejection::Tenant)));
        }
        Ok(Sent::Failed(failure))
    }

    /// Sends the records as one request, once, and counts them if they are taken. The caller acknowledges them.
    pub(crate) async fn probe(&self, batch: &[Pending]) -> Result<Sent, Closing> {
        // True if the endpoint has refused this request in the newer form, and its answer did not
        // show that it knows the form.
        let mut suspects_newer = false;
        loop {
            let takes_newer = !suspects_newer && self.takes_newer();
            let request = match request::join(batch, takes_newer, &self.options.batching.form) {
                Ok(request) => request,
                Err(error) => {
                    let why = format!("records cannot be joined: {error}");
                    return Ok(Sent::Refused(Refused::new(why, Rejection::Invalid)));
                }
            };
            let began = Instant::now();
            match self.post(&request, &batch[0].piece).await? {
                Outcome::Taken { written, rejected } => {
                    if suspects_newer {
                        self.refuses_newer(
                            "it has refused a request that it takes in the older form",
                        );
                    }
                    // A backend that finds no valid item in a request answers without its storage.
                    let is_stored = rejected.is_none() || request.items > 1;
                    if is_stored {
                        self.client
                            .tenants
                            .takes(self.route(&batch[0].piece), began);
                    }
                    self.taken(batch, &request, written, rejected).await;
                    return Ok(Sent::Taken { is_stored });
                }
                // Receivers of the older protocol may answer 400 to a request that they cannot
                // read. Receivers of the newer protocol report how much they have written.
                Outcome::Never {
                    reason: Rejection::Invalid,
                    written: None,
                    ..
                }
                | Outcome::Later {
                    obstacle: Obstacle::Format,
                    ..
                } if request.newer.is_some() => suspects_newer = true,
                Outcome::Never {
                    why,
                    reason,
                    written,
                } => {
                    return Ok(Sent::Refused(Refused {
                        why,
                        reason,
                        written: written.unwrap_or(0),
                    }));
                }
                Outcome::NotUnderstood { why } => self.refuses_newer(&why),
                Outcome::Later {
                    obstacle,
                    why,
                    after,
                } => {
                    return Ok(Sent::Failed(Failure {
                        obstacle,
                        why,
                        after,
                        tenant: batch[0].piece.tenant.clone(),
                    }));
                }
            }
        }
    }

    /// Sends a request that begins with this piece.
    async fn post(&self, request: &Request, piece: &Piece) -> Result<Outcome, Closing> {
        self.gate.wait_after_stall().await;
        let _permit = self
            .closing
            .run_until_cancelled(self.requests.acquire())
            .await
            .ok_or(Closing)?;
        self.endpoint_log.noted().await;
        let metrics = self.endpoint_log.metrics();
        let began = Instant::now();
        let post = self.client.post(
            request.body.clone(),
            request.newer.as_ref(),
            piece.tenant.as_deref(),
            piece.lane,
        );
        let outcome = post.await;
        metrics.request_seconds.observe(began.elapsed());
        let by_result = &self.endpoint_log.request_seconds;
        match &outcome {
            Outcome::Taken { .. } => by_result.taken.observe(began.elapsed()),
            _ => by_result.failed.observe(began.elapsed()),
        }
        add(&metrics.requests, 1);
        Ok(outcome)
    }

    /// True if the endpoint has refused the tenant of the batch for a long time, and takes data of other tenants. An empty
    /// request for another tenant tests the latter. For the endpoint's own tenant, and if the obstacle may end by
    /// itself, this is true only while the tenant's records are about to stop the others.
    async fn refuses_tenant_alone(&self, batch: &[Pending], obstacle: Obstacle) -> bool {
        let tenant = &batch[0].piece.tenant;
        let now = Instant::now();
        let since = self.client.tenants.refuses(tenant, now);
        if now.duration_since(since) < self.options.tenant_patience {
            return false;
        }
        let other = match self.client.tenants.last_taken() {
            last if tenant.is_some() && obstacle.lasting().is_some() => {
                last.and_then(|(other, _)| other)
            }
            Some((other, began)) if began > since && self.is_in_the_way() => other,
            _ => return false,
        };
        let answer = self
            .client
            .post(compress(b"").into(), None, other.as_deref(), 0)
            .await;
        matches!(answer, Outcome::Taken { .. } | Outcome::Never { .. })
    }

    /// True if later records will soon be refused or not be sent, because the log cannot free or acknowledge them.
    fn is_in_the_way(&self) -> bool {
        let state = self.endpoint_log.state();
        let end = self.endpoint_log.written_end();
        let behind = end.saturating_sub(self.endpoint_log.next_to_send(0));
        behind > alloy_wal::Options::default().window / 2
            || state.disk_bytes > state.limit_bytes / 4 * 3
            || self.endpoint_log.refusal().borrow().is_some()
    }

    /// Counts the records of a request that the endpoint has stored, wholly or in part.
    async fn taken(
        &self,
        batch: &[Pending],
        request: &Request,
        written: Option<u64>,
        rejected: Option<Rejected>,
    ) {
        self.client.endpoint_status.takes();
        let metrics = self.endpoint_log.metrics();
        let bytes = request.body.len() as u64;
        add(&metrics.sent_bytes, bytes);
        metrics.request_bytes.observe(Duration::from_secs(bytes));
        let unsupported = items(batch).saturating_sub(request.items);
        if unsupported > 0 {
            let why = "the older protocol cannot hold it";
            self.reject(batch, unsupported, Rejection::Unsupported, why)
                .await;
        }
        let items = request.items;
        let (refused, uncertain) = match (written, &rejected) {
            (Some(written), _) => (items.saturating_sub(written), 0),
            (None, Some(rejected)) => rejected.count.among(items),
            (None, None) => (0, 0),
        };
        add(&self.client.uncertain_items, uncertain);
        let refusal = match rejected {
            Some(Rejected { reason, why, .. }) if uncertain > 0 => {
                Some((reason, format!("{why} (perhaps {uncertain} more items)")))
            }
            Some(Rejected { reason, why, .. }) => Some((reason, why)),
            None if refused > 0 => {
                let why = "it has written fewer items than it got";
                Some((Rejection::Other, why.to_owned()))
            }
            None => None,
        };
        if let Some((reason, why)) = refusal {
            self.reject(batch, refused, reason, &why).await;
        }
        self.endpoint_log.sent(items - refused);
        let now_ms = now_ms() as i64;
        for pending in batch.iter().filter(|pending| !pending.is_sent()) {
            metrics
                .newest_sent_ms
                .fetch_max(pending.piece.newest_ms, Ordering::Relaxed);
            let late_ms = now_ms.saturating_sub(pending.piece.newest_ms);
            metrics.latency_seconds.observe(Duration::from_millis(
                late_ms.try_into().unwrap_or_default(),
            ));
        }
    }

    fn takes_newer(&self) -> bool {
        self.options.endpoint.newer_headers.is_some()
            && !self
                .endpoint_log
                .metrics()
                .newer_refused
                .load(Ordering::Relaxed)
    }

    fn refuses_newer(&self, why: &str) {
        if !self
            .endpoint_log
            .metrics()
            .newer_refused
            .swap(true, Ordering::Relaxed)
        {
            tracing::warn!(
                problem = false,
                endpoint = self.options.endpoint.name,
                why,
                "endpoint does not take the newer protocol; it gets the older one until the agent is restarted"
            );
        }
    }
}

fn items(batch: &[Pending]) -> u64 {
    batch
        .iter()
        .map(|pending| u64::from(pending.piece.items))
        .sum()
}

fn bytes(batch: &[Pending], form: &Form) -> usize {
    batch
        .iter()
        .map(|pending| (form.weigh)(&pending.piece.body))
        .sum()
}
