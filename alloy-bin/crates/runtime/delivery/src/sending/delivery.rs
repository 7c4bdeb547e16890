//! Sends one request until the endpoint has taken or refused it, and counts the result.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::backoff::Backoff;
use super::client::{Client, Outcome, Rejected};
use super::lane::{Lane, Pending};
use super::request::{self, Request};
use crate::cluster::file_order::FileOrder;
use crate::metrics::add;
use crate::refusals::answer::Obstacle;
use crate::refusals::success_feed::Subscription;
use crate::refusals::tenants::Tenants;
use crate::settings::options::{Form, Options};
use crate::wal::account::SENT_ELSEWHERE;
use crate::wal::endpoint_log::{EndpointLog, now_ms};
use crate::{Clear, Piece, Policy, Rejection};
use alloy_formats::compress;

/// Number of consecutive failures after which a large request with the answer 429 is sent in
/// halves: it may exceed the endpoint's burst limit, and no wait can change that.
const TRIES_OF_LARGE_REQUEST: u32 = 4;
/// Number of consecutive failures after which a single item of more than [`LARGE_ITEM_BYTES`] with
/// the answer 429 is dropped. With the usual back-off this takes two minutes.
const TRIES_OF_LARGE_ITEM: u32 = 10;
/// Size of an item that may exceed a burst limit. Loki's limit is 6 MiB by default, and is
/// configured in whole MiB.
const LARGE_ITEM_BYTES: usize = 1 << 20;
/// Requests up to this number of bytes fit into any burst limit.
const SMALL_BYTES: usize = 64 << 10;
/// Requests up to this number of items fit into the burst limit of endpoints that count samples.
const SMALL_ITEMS: u64 = 1000;
/// The number of failures from which those of a part of a request are logged. A search causes many that mean nothing.
const QUIET_FAILURES: u32 = 16;
/// The most requests of a log at the same time, for each lane that is configured. Tenants have their own lanes.
const REQUESTS_PER_LANE: usize = 8;

/// The state that all lanes of one log share.
pub(crate) struct Delivery {
    pub(crate) endpoint_log: Arc<EndpointLog>,
    pub(crate) client: Arc<Client>,
    pub(crate) options: Arc<Options>,
    pub(crate) policy: Policy,
    /// The records of shared files, if the log can have some.
    pub(crate) files: Option<FileOrder>,
    /// Cancelled when nothing more may be sent: tasks that wait for another try then end.
    pub(crate) closing: CancellationToken,
    tenants: Tenants,
    requests: Semaphore,
}

/// There is no time for another try. The records stay in the log.
pub(crate) struct Closing;

/// The result of sending a request.
pub(crate) enum Sent {
    /// The records are counted and acknowledged.
    Done,
    /// The endpoint will never take the request.
    Refused(Refused),
    /// The request has reached the retry limit, and its data may be the reason.
    Failing(Refused),
}

/// The reason why the endpoint does not take a request.
pub(crate) struct Refused {
    why: String,
    pub(crate) reason: Rejection,
    /// Number of items that the endpoint has written although it refused the request.
    written: u64,
}

impl Refused {
    fn new(why: String, reason: Rejection) -> Self {
        Refused {
            why,
            reason,
            written: 0,
        }
    }

    /// True if parts of the request may be taken when they are sent alone. This is false if the
    /// endpoint has already written a part.
    pub(crate) fn is_worth_splitting(&self) -> bool {
        self.reason.is_about_content() && self.written == 0
    }
}

/// Tells whether a batch is a whole request or a part of a request that was refused.
#[derive(Clone, Copy)]
pub(crate) enum Extent<'a> {
    /// The oldest records of this lane.
    Whole(&'a Lane),
    Part,
}

/// The failed tries of one request.
pub(crate) struct Tries {
    backoff: Backoff,
    began: Instant,
    /// The wait before the next try.
    wait: Duration,
    repeat: Repeat,
}

/// The failures after which a request is repeated.
#[derive(Clone, Copy, PartialEq)]
enum Repeat {
    UpToLimit,
    /// Only those to which the retry limit does not apply.
    InOutage,
    Never,
}

impl Tries {
    /// Counts the retry limit as reached, for data that has failed before.
    pub(crate) fn beyond_limit(self) -> Self {
        Tries {
            repeat: Repeat::InOutage,
            ..self
        }
    }

    /// Allows only one try.
    pub(crate) fn once(self) -> Self {
        Tries {
            repeat: Repeat::Never,
            ..self
        }
    }

    pub(crate) fn failures(&self) -> u32 {
        self.backoff.failures
    }

    /// Returns the wait before the next try, which the caller then has to observe.
    pub(crate) fn take_wait(&mut self) -> Duration {
        std::mem::take(&mut self.wait)
    }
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
            endpoint_log,
            client,
            options,
            policy,
            closing: CancellationToken::new(),
            tenants: Tenants::default(),
        }
    }

    /// Begins the tries of a new request.
    pub(crate) fn tries(&self) -> Tries {
        let backoff = Backoff::new(self.options.retry, self.policy);
        Tries {
            backoff,
            began: Instant::now(),
            wait: Duration::ZERO,
            repeat: Repeat::UpToLimit,
        }
    }

    /// Subscribes to the successful requests that begin from now on, and that go where this piece goes.
    pub(crate) fn successes(&self, piece: &Piece) -> Subscription {
        self.client
            .successes
            .subscribe(piece.tenant.clone(), self.backend(piece.lane))
    }

    fn backend(&self, lane: u64) -> Option<http::Uri> {
        self.options.endpoint.backends.as_ref()?.url(lane)
    }

    /// Drops the items that the endpoint has refused for good.
    pub(crate) fn give_up(&self, batch: &[Pending], refused: &Refused) {
        let written = refused.written.min(items(batch));
        let items = items(batch) - written;
        let metrics = self.endpoint_log.metrics();
        self.endpoint_log.sent(written);
        self.reject(batch, items, refused.reason, &refused.why);
        if written == 0 {
            add(
                &metrics.rejected_bytes,
                bytes(batch, &self.options.batching.form) as u64,
            );
        }
        self.all_done(batch);
    }

    fn reject(&self, batch: &[Pending], items: u64, reason: Rejection, why: &str) {
        match batch
            .first()
            .and_then(|pending| pending.piece.tenant.as_deref())
        {
            Some(tenant) => {
                self.endpoint_log
                    .rejected(items, reason, &format!("{why} (tenant {tenant})"))
            }
            None => self.endpoint_log.rejected(items, reason, why),
        }
    }

    pub(crate) fn all_done(&self, batch: &[Pending]) {
        batch.iter().for_each(|pending| self.done(pending));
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

    /// Removes the records that are too old to be sent.
    fn expire(&self, batch: &mut Vec<Pending>) {
        let Some(limit) = self.options.retry.age_limit else {
            return;
        };
        let limit_ms = i64::try_from(limit.as_millis()).unwrap_or(i64::MAX);
        let oldest_ms = (now_ms() as i64).saturating_sub(limit_ms);
        batch.retain(|pending| {
            // Records without items, such as metadata, have no age.
            let is_fresh = pending.piece.items == 0 || pending.piece.newest_ms >= oldest_ms;
            if !is_fresh {
                self.endpoint_log.expired(pending.piece.items.into());
                self.done(pending);
            }
            is_fresh
        });
    }

    /// Waits until the next try, and removes the records that may not be sent at that moment: those that are too old, and
    /// in a whole request those whose file has another owner.
    async fn prepare(
        &self,
        batch: &mut Vec<Pending>,
        extent: Extent<'_>,
        tries: &mut Tries,
    ) -> Result<(), Closing> {
        let wait = tries.take_wait();
        if !wait.is_zero() {
            self.closing
                .run_until_cancelled(tokio::time::sleep(wait))
                .await
                .ok_or(Closing)?;
        }
        if let (Extent::Whole(lane), Some(files)) = (extent, &self.files) {
            let cleared = lane.clear(std::mem::take(batch), files, self);
            *batch = self
                .closing
                .run_until_cancelled(cleared)
                .await
                .ok_or(Closing)?;
        }
        self.expire(batch);
        Ok(())
    }

    /// Sends the records as one request until it is taken, is permanently refused, or has reached the retry limit.
    pub(crate) async fn send(
        &self,
        batch: &mut Vec<Pending>,
        extent: Extent<'_>,
        tries: &mut Tries,
    ) -> Result<Sent, Closing> {
        let metrics = self.endpoint_log.metrics();
        let form = &self.options.batching.form;
        let mut ready: Option<(usize, Request)> = None;
        // True if the endpoint has refused this request in the newer form, and its answer did not
        // show that it knows the form.
        let mut suspects_newer = false;
        loop {
            self.prepare(batch, extent, tries).await?;
            if batch.iter().all(Pending::is_sent) {
                self.all_done(batch);
                return Ok(Sent::Done);
            }
            let request = match ready.take() {
                Some((records, request)) if records == batch.len() => request,
                _ => match request::join(
                    batch,
                    !suspects_newer && self.takes_newer(),
                    &self.endpoint_log,
                    form,
                ) {
                    Ok(request) => request,
                    Err(error) => {
                        let why = format!("records cannot be joined: {error}");
                        return Ok(Sent::Refused(Refused::new(why, Rejection::Invalid)));
                    }
                },
            };
            match self.post(&request, batch).await? {
                Outcome::Taken { written, rejected } => {
                    if tries.failures() > 0 && tries.repeat == Repeat::UpToLimit {
                        let endpoint = self.options.endpoint.name.as_str();
                        let failures = tries.failures();
                        tracing::info!(endpoint, failures, "endpoint takes data again");
                    }
                    if suspects_newer {
                        self.refuses_newer(
                            "it has refused a request that it takes in the older form",
                        );
                    }
                    add(&metrics.sent_bytes, request.body.len() as u64);
                    metrics
                        .request_bytes
                        .observe(Duration::from_secs(request.body.len() as u64));
                    self.taken(batch, written, rejected);
                    self.endpoint_log.note().await;
                    return Ok(Sent::Done);
                }
                // Receivers of the older protocol may answer 400 to a request that they cannot
                // read. Receivers of the newer protocol report how much they have written.
                Outcome::Never {
                    reason: Rejection::Invalid,
                    written: None,
                    ..
                } if request.newer.is_some() && !suspects_newer => {
                    suspects_newer = true;
                }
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
                    tries.wait = tries.backoff.next(after);
                    // An endpoint that names a time for the next try finds nothing wrong with the data.
                    let may_be_data =
                        after.is_none() && self.policy.retry_limit.applies_to(obstacle);
                    if let Some(sent) = self.failed(batch, obstacle, why, tries, may_be_data).await
                    {
                        return Ok(sent);
                    }
                    ready = Some((batch.len(), request));
                }
            }
        }
    }

    /// Sends the request of a batch once.
    async fn post(&self, request: &Request, batch: &[Pending]) -> Result<Outcome, Closing> {
        let piece = &batch[0].piece;
        let _permit = self
            .closing
            .run_until_cancelled(self.requests.acquire())
            .await
            .ok_or(Closing)?;
        self.endpoint_log.noted().await;
        let metrics = self.endpoint_log.metrics();
        let began = Instant::now();
        let backend = self.backend(piece.lane);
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
        if let Outcome::Taken { rejected, .. } = &outcome {
            self.client.endpoint_status.takes();
            self.tenants.takes(&piece.tenant, began);
            // A backend that finds no valid item in a request answers without its storage.
            if rejected.is_none() || items(batch) > 1 {
                self.client
                    .successes
                    .publish(piece.tenant.clone(), backend, began);
            }
        }
        Ok(outcome)
    }

    /// Notes a failed try. Returns the result of the request if it is not repeated.
    async fn failed(
        &self,
        batch: &[Pending],
        obstacle: Obstacle,
        why: String,
        tries: &Tries,
        may_be_data: bool,
    ) -> Option<Sent> {
        if tries.repeat == Repeat::Never {
            return Some(Sent::Failing(Refused::new(why, Rejection::Other)));
        }
        self.client.endpoint_status.refuses(obstacle, &why);
        add(&self.endpoint_log.metrics().retried_items, items(batch));
        let failures = tries.failures();
        if failures.is_power_of_two()
            && (tries.repeat == Repeat::UpToLimit || failures >= QUIET_FAILURES)
        {
            tracing::warn!(
                problem = false,
                endpoint = self.options.endpoint.name,
                tenant = batch[0].piece.tenant.as_deref(),
                reason = obstacle.lasting(),
                why,
                failures,
                "endpoint does not take data; it stays in the WAL and is tried again"
            );
        }
        if obstacle == Obstacle::TooManyRequests && self.exceeds_burst(batch, failures) {
            return Some(Sent::Refused(Refused::new(why, Rejection::TooLarge)));
        }
        if self.refuses_tenant_alone(batch, obstacle).await {
            return Some(Sent::Refused(Refused::new(why, Rejection::Tenant)));
        }
        let is_at_limit = tries.repeat == Repeat::InOutage
            || self
                .policy
                .retry_limit
                .is_reached(failures, tries.began.elapsed());
        (may_be_data && is_at_limit).then(|| Sent::Failing(Refused::new(why, Rejection::Other)))
    }

    /// True if the endpoint has refused the tenant of the batch for a long time, and takes data of other tenants. An empty
    /// request for another tenant tests the latter. For the endpoint's own tenant, and if the obstacle may end by
    /// itself, this is true only while the tenant's records are about to stop the others.
    async fn refuses_tenant_alone(&self, batch: &[Pending], obstacle: Obstacle) -> bool {
        let tenant = &batch[0].piece.tenant;
        let now = Instant::now();
        let since = self.tenants.refuses(tenant, now);
        if now.duration_since(since) < self.options.tenant_patience {
            return false;
        }
        let other = match self.tenants.last_taken() {
            last if tenant.is_some() && obstacle.lasting().is_some() => {
                last.and_then(|(other, _)| other)
            }
            Some((other, began)) if began > since && self.is_in_the_way(batch) => other,
            _ => return false,
        };
        let answer = self
            .client
            .post(compress(b"").into(), None, other.as_deref(), 0)
            .await;
        matches!(answer, Outcome::Taken { .. } | Outcome::Never { .. })
    }

    /// True if later records will soon be refused or not be sent, because the log cannot free or acknowledge them.
    fn is_in_the_way(&self, batch: &[Pending]) -> bool {
        let state = self.endpoint_log.state();
        let end = self.endpoint_log.written_end();
        let behind = batch
            .iter()
            .find_map(|pending| pending.position)
            .map_or(0, |first| end.saturating_sub(first));
        behind > alloy_wal::Options::default().window / 2
            || state.disk_bytes > state.limit_bytes / 4 * 3
            || self.endpoint_log.refusal().borrow().is_some()
    }

    /// True if a request that got the answer 429 is probably larger than the endpoint's burst limit.
    fn exceeds_burst(&self, batch: &[Pending], failures: u32) -> bool {
        let bytes = bytes(batch, &self.options.batching.form);
        match items(batch) {
            0 | 1 => failures >= TRIES_OF_LARGE_ITEM && bytes > LARGE_ITEM_BYTES,
            items => {
                failures >= TRIES_OF_LARGE_REQUEST && (items > SMALL_ITEMS || bytes > SMALL_BYTES)
            }
        }
    }

    /// Counts and acknowledges the records of a request that the endpoint has stored, wholly or in part.
    fn taken(&self, batch: &[Pending], written: Option<u64>, rejected: Option<Rejected>) {
        let metrics = self.endpoint_log.metrics();
        let items = items(batch);
        let (refused, uncertain) = match (written, &rejected) {
            (Some(written), _) => (items.saturating_sub(written), 0),
            (None, Some(rejected)) => rejected.count.among(items),
            (None, None) => (0, 0),
        };
        if refused == items && rejected.is_some() {
            add(
                &metrics.rejected_bytes,
                bytes(batch, &self.options.batching.form) as u64,
            );
        }
        add(&self.client.uncertain_items, uncertain);
        match rejected {
            Some(Rejected { reason, why, .. }) if uncertain > 0 => {
                self.reject(
                    batch,
                    refused,
                    reason,
                    &format!("{why} (perhaps {uncertain} more items)"),
                );
            }
            Some(Rejected { reason, why, .. }) => self.reject(batch, refused, reason, &why),
            None if refused > 0 => self.reject(
                batch,
                refused,
                Rejection::Other,
                "it has written fewer items than it got",
            ),
            None => {}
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
        self.all_done(batch);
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

pub(crate) fn items(batch: &[Pending]) -> u64 {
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
