//! Sends batches of records until the endpoint has taken or refused each record.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::answer::Obstacle;
use super::apart::Apart;
use super::backoff::Backoff;
use super::client::{Client, Outcome};
use super::endpoint_log::{EndpointLog, now_ms};
use super::lane::{Lane, Pending};
use super::metrics::add;
use super::options::{Form, Options};
use super::request::{self, Request};
use super::tenants::Tenants;
use super::{Clearance, Piece, Rejection};
use alloy_formats::compress;
use alloy_formats::telemetry::is_shared_lane;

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
/// Number of tries of a request that gets [`Obstacle::Unclear`] while the endpoint takes other
/// requests. After them the request is split.
const UNCLEAR_TRIES: u32 = 10;
/// Number of tries of a part of such a request.
const UNCLEAR_TRIES_OF_PART: u32 = 3;

/// The state that all lanes of one endpoint share.
pub(super) struct Delivery {
    pub(super) endpoint_log: Arc<EndpointLog>,
    pub(super) client: Arc<Client>,
    pub(super) options: Arc<Options>,
    pub(super) tenants: Tenants,
    /// Cancelled when nothing more may be sent: tasks that wait for another try then end.
    pub(super) closing: CancellationToken,
}

/// The reason why a request was not delivered.
enum Unsent {
    /// The endpoint will never take the request.
    Refused(Refused),
    /// There is no time for another try. The records of the request stay in the log.
    Closing,
}

/// The reason why the endpoint will never take a request.
struct Refused {
    why: String,
    reason: Rejection,
    /// Number of items that the endpoint has written although it refused the request.
    written: u64,
}

impl Refused {
    /// True if parts of the request may be taken when they are sent alone. This is false if the
    /// endpoint has already written a part.
    fn is_worth_another_try(&self) -> bool {
        self.reason.is_about_content() && self.written == 0
    }
}

/// Tells whether a batch is a whole request or a part of a request that was refused.
#[derive(Clone, Copy)]
enum Extent<'a> {
    /// The oldest records of this lane.
    Whole(&'a Lane),
    Part,
}

impl Delivery {
    /// Sends the records until the endpoint has taken or refused each. A request that is refused
    /// for its content is split, so that a bad series costs only itself.
    pub(super) async fn deliver(&self, mut batch: Vec<Pending>, lane: &Lane) {
        let Err(Unsent::Refused(refused)) = self.send(&mut batch, Extent::Whole(lane)).await else { return };
        if !refused.is_worth_another_try() {
            return self.give_up(&batch, &refused);
        }
        let mut apart = Apart::new(&lane.patience);
        let mut refused = Some((batch, 0, refused));
        loop {
            if let Some((part, kept, refused)) = refused.take() {
                let is_free = match refused.reason {
                    // Halves of a request that is too large are smaller, so splitting ends by itself.
                    Rejection::TooLarge => is_large(&part, &self.options.batching.form),
                    // Another member has sent some of these scrapes. The others must not be dropped with them.
                    Rejection::OutOfOrder | Rejection::Duplicate => {
                        part.len() > 1 && part.iter().any(|pending| is_shared_lane(pending.piece.lane))
                    }
                    _ => false,
                };
                if let Err(part) = apart.refused(part, kept, is_free, &self.options.batching.form) {
                    self.give_up(&part, &refused);
                }
            }
            let Some((mut part, kept)) = apart.next() else { break };
            match self.send(&mut part, Extent::Part).await {
                Ok(()) => apart.taken(),
                Err(Unsent::Refused(why)) if why.is_worth_another_try() => refused = Some((part, kept, why)),
                Err(Unsent::Refused(why)) => self.give_up(&part, &why),
                Err(Unsent::Closing) => return,
            }
        }
        apart.end();
    }

    /// Counts the dropped items, and logs this only from time to time: an endpoint that refuses
    /// everything does so for hours.
    fn give_up(&self, batch: &[Pending], refused: &Refused) {
        let written = refused.written.min(items(batch));
        let items = items(batch) - written;
        let figures = self.endpoint_log.figures();
        add(&figures.sent_items, written);
        figures.rejected(items, refused.reason);
        if written == 0 {
            add(&figures.rejected_bytes, bytes(batch, &self.options.batching.form) as u64);
        }
        if self.endpoint_log.rejection_said.is_due() {
            tracing::warn!(
                endpoint = self.options.endpoint.name,
                items,
                reason = refused.reason.name(),
                why = refused.why,
                rejected_items = figures.rejected_items.load(Ordering::Relaxed),
                "dropped data that the endpoint refused for good"
            );
        }
        self.all_done(batch);
    }

    fn all_done(&self, batch: &[Pending]) {
        batch.iter().for_each(|pending| done(pending, &self.endpoint_log, self.options.clearance.as_deref()));
    }

    /// Removes the records that are too old to be sent.
    fn expire(&self, batch: &mut Vec<Pending>) {
        let Some(limit) = self.options.retry.age_limit else { return };
        let limit_ms = i64::try_from(limit.as_millis()).unwrap_or(i64::MAX);
        let oldest_ms = (now_ms() as i64).saturating_sub(limit_ms);
        batch.retain(|pending| {
            // Records without items, such as metadata, have no age.
            let is_fresh = pending.piece.items == 0 || pending.piece.newest_ms >= oldest_ms;
            if !is_fresh {
                add(&self.endpoint_log.figures().expired_items, pending.piece.items.into());
                done(pending, &self.endpoint_log, self.options.clearance.as_deref());
            }
            is_fresh
        });
    }

    /// Removes the records of a whole request that this node may not send at this moment.
    async fn clear(&self, batch: &mut Vec<Pending>, extent: Extent<'_>) -> Result<(), Unsent> {
        if let (Extent::Whole(lane), Some(clearance)) = (extent, self.options.clearance.as_deref()) {
            let cleared = lane.clear(std::mem::take(batch), clearance, &self.endpoint_log);
            *batch = self.closing.run_until_cancelled(cleared).await.ok_or(Unsent::Closing)?;
        }
        Ok(())
    }

    /// Sends the records as one request until it is taken or permanently refused. Records that
    /// become too old in the meantime are removed, and so are those whose file gets another owner.
    async fn send(&self, batch: &mut Vec<Pending>, extent: Extent<'_>) -> Result<(), Unsent> {
        let (figures, options) = (self.endpoint_log.figures(), &*self.options);
        let sent_items_before = figures.sent_items.load(Ordering::Relaxed);
        let mut backoff = Backoff::new(options.retry);
        let mut ready: Option<(usize, Request)> = None;
        // True if the endpoint has refused this request in the newer form, and its answer did not
        // show that it knows the form.
        let mut suspects_newer = false;
        loop {
            self.clear(batch, extent).await?;
            self.expire(batch);
            if batch.is_empty() {
                return Ok(());
            }
            let request = match ready.take() {
                Some((records, request)) if records == batch.len() => request,
                _ => {
                    let takes_newer = !suspects_newer && self.takes_newer();
                    request::join(batch, takes_newer, figures, &options.batching.form).map_err(|error| {
                        let why = format!("records cannot be joined: {error}");
                        Unsent::Refused(Refused { why, reason: Rejection::Invalid, written: 0 })
                    })?
                }
            };
            let (tenant, lane) = (batch[0].piece.tenant.clone(), batch[0].piece.lane);
            self.endpoint_log.noted().await;
            let started = Instant::now();
            let post =
                self.client.post(request.body.clone(), request.newer.as_ref(), tenant.as_deref(), lane);
            let outcome = post.await;
            figures.request_seconds.observe(started.elapsed());
            add(&figures.requests, 1);
            match outcome {
                Outcome::Taken { written, rejected } => {
                    if backoff.failures > 0 {
                        tracing::info!(
                            endpoint = options.endpoint.name,
                            failures = backoff.failures,
                            "endpoint takes data again"
                        );
                    }
                    if suspects_newer {
                        self.refuses_newer("it has refused a request that it takes in the older form");
                    }
                    self.client.standing.takes();
                    self.tenants.takes(tenant.as_ref());
                    self.taken(batch, written, rejected);
                    add(&figures.sent_bytes, request.body.len() as u64);
                    figures.request_bytes.observe(Duration::from_secs(request.body.len() as u64));
                    self.endpoint_log.note().await;
                    return Ok(());
                }
                // Receivers of the older protocol may answer 400 to a request that they cannot
                // read. Receivers of the newer protocol report how much they have written.
                Outcome::Never { reason: Rejection::Invalid, written: None, .. }
                    if request.newer.is_some() && !suspects_newer =>
                {
                    suspects_newer = true;
                }
                Outcome::Never { why, reason, written } => {
                    let written = written.unwrap_or(0);
                    return Err(Unsent::Refused(Refused { why, reason, written }));
                }
                Outcome::NotUnderstood { why } => self.refuses_newer(&why),
                Outcome::Later { obstacle, why, after } => {
                    self.client.standing.refuses(obstacle, &why);
                    add(&figures.retried_items, items(batch));
                    let failures = backoff.failures + 1;
                    if failures.is_power_of_two() {
                        tracing::warn!(
                            endpoint = options.endpoint.name,
                            reason = obstacle.lasting(),
                            why,
                            failures,
                            "endpoint does not take data; it stays in the log and is tried again"
                        );
                    }
                    let takes_others = figures.sent_items.load(Ordering::Relaxed) > sent_items_before;
                    if let Some(reason) = self.is_in_vain(batch, extent, obstacle, failures, takes_others) {
                        return Err(Unsent::Refused(Refused { why, reason, written: 0 }));
                    }
                    if let Some(tenant) = tenant.filter(|_| obstacle.lasting().is_some())
                        && self.refuses_tenant_alone(&tenant).await
                    {
                        return Err(Unsent::Refused(Refused { why, reason: Rejection::Tenant, written: 0 }));
                    }
                    ready = Some((batch.len(), request));
                    let wait = tokio::time::sleep(backoff.next(after));
                    if self.closing.run_until_cancelled(wait).await.is_none() {
                        return Err(Unsent::Closing);
                    }
                }
            }
        }
    }

    /// True if the endpoint has refused this tenant for a long time, and takes data of other
    /// tenants. An empty request for another tenant tests the latter.
    async fn refuses_tenant_alone(&self, tenant: &Arc<str>) -> bool {
        let now = Instant::now();
        let since = self.tenants.refuses(tenant, now);
        if now.duration_since(since) < self.options.tenant_patience {
            return false;
        }
        let other = self.tenants.last_taken();
        let answer = self.client.post(compress(b"").into(), None, other.as_deref(), 0).await;
        matches!(answer, Outcome::Taken { .. } | Outcome::Never { .. })
    }

    /// Returns a reason to stop repeating a request that was refused many times, if the request
    /// itself is probably the problem and waiting will not help.
    fn is_in_vain(
        &self,
        batch: &[Pending],
        extent: Extent<'_>,
        obstacle: Obstacle,
        failures: u32,
        takes_others: bool,
    ) -> Option<Rejection> {
        let form = &self.options.batching.form;
        match obstacle {
            Obstacle::TooManyRequests if items(batch) > 1 => {
                (failures >= TRIES_OF_LARGE_REQUEST && is_large(batch, form)).then_some(Rejection::TooLarge)
            }
            Obstacle::TooManyRequests => {
                let is_large = bytes(batch, form) > LARGE_ITEM_BYTES;
                (failures >= TRIES_OF_LARGE_ITEM && is_large).then_some(Rejection::TooLarge)
            }
            Obstacle::Unclear => {
                let tries = match extent {
                    Extent::Whole(_) => UNCLEAR_TRIES,
                    Extent::Part => UNCLEAR_TRIES_OF_PART,
                };
                (failures >= tries && takes_others).then_some(Rejection::Other)
            }
            _ => None,
        }
    }

    /// Counts and acknowledges the records that the endpoint has taken. `rejected` is the number of
    /// items that it will never take, with its reason.
    fn taken(&self, batch: &[Pending], written: Option<u64>, rejected: Option<(u64, String)>) {
        let (figures, items) = (self.endpoint_log.figures(), items(batch));
        let partial = rejected.as_ref().map_or(0, |(count, _)| (*count).min(items));
        let written = written.unwrap_or(items - partial).min(items);
        let reason = if partial > 0 { Rejection::Partial } else { Rejection::Other };
        if let Some((_, why)) = &rejected
            && self.endpoint_log.rejection_said.is_due()
        {
            tracing::warn!(
                endpoint = self.options.endpoint.name,
                items = partial,
                why,
                "the endpoint took a part of the data and refused the rest for good"
            );
        }
        add(&figures.sent_items, written);
        figures.rejected(items - written, reason);
        let now_ms = now_ms() as i64;
        for pending in batch {
            figures.newest_sent_ms.fetch_max(pending.piece.newest_ms, Ordering::Relaxed);
            let late_ms = now_ms.saturating_sub(pending.piece.newest_ms);
            figures.latency_seconds.observe(Duration::from_millis(late_ms.try_into().unwrap_or_default()));
        }
        self.all_done(batch);
    }

    fn takes_newer(&self) -> bool {
        self.options.endpoint.newer_headers.is_some()
            && !self.endpoint_log.figures().newer_refused.load(Ordering::Relaxed)
    }

    fn refuses_newer(&self, why: &str) {
        if !self.endpoint_log.figures().newer_refused.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                endpoint = self.options.endpoint.name,
                why,
                "endpoint does not take the newer protocol; it gets the older one until the agent is restarted"
            );
        }
    }
}

/// Acknowledges the record, or a part of it: there is nothing more to do for it.
pub(super) fn done(pending: &Pending, endpoint_log: &EndpointLog, clearance: Option<&dyn Clearance>) {
    if let Some(position) = pending.position {
        acknowledge(position, &pending.piece, endpoint_log, clearance);
    }
}

/// Acknowledges a whole record.
pub(super) fn acknowledge(
    position: u64,
    piece: &Piece,
    endpoint_log: &EndpointLog,
    clearance: Option<&dyn Clearance>,
) {
    endpoint_log.acknowledge(position);
    if let (Some(clearance), Some(origin)) = (clearance, &piece.origin) {
        clearance.delivered(origin);
    }
}

fn items(batch: &[Pending]) -> u64 {
    batch.iter().map(|pending| u64::from(pending.piece.items)).sum()
}

fn bytes(batch: &[Pending], form: &Form) -> usize {
    batch.iter().map(|pending| (form.weigh)(&pending.piece.body)).sum()
}

/// True if a smaller request may be taken where this one is refused.
fn is_large(batch: &[Pending], form: &Form) -> bool {
    items(batch) > SMALL_ITEMS || bytes(batch, form) > SMALL_BYTES
}
