//! Sends records as one request, once, and counts the result.

use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use tokio::time::Instant;

use super::{Closing, Delivery, Failure, Refused, Sent, items};
use crate::Rejection;
use crate::metrics::add;
use crate::refusals::answer::{Count, Obstacle};
use crate::refusals::known_answers::names_other_replica;
use crate::sending::client::{Posted, Rejected};
use crate::sending::lane::{Lane, Pending};
use crate::sending::request::{self, Request};
use crate::settings::options::Form;
use crate::wal::endpoint_log::now_ms;
use crate::wal::refused::Entry;
use alloy_ownership::lock;

impl Delivery {
    /// Sends the requests at the same time, each of them once. Returns the results in their order.
    pub(crate) async fn send_all(
        &self,
        lane: &Lane,
        requests: Vec<Vec<Pending>>,
    ) -> Result<Vec<Sent>, Closing> {
        let begin = |batch| (Box::pin(self.send(lane, batch)), None);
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

    /// Sends the records as one request, once, and counts the result. The caller acknowledges them.
    pub(crate) async fn send(&self, lane: &Lane, batch: &[Pending]) -> Result<Sent, Closing> {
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
            match self.post(lane, &request, batch).await? {
                Posted::Taken { written, rejected } => {
                    if suspects_newer {
                        self.refuses_newer(
                            "the endpoint has refused a request in the newer protocol, and accepted it in the older one",
                        );
                    }
                    self.client.routes.taken(self.route(&batch[0].piece), began);
                    // Agents without a cluster are replicas on purpose: the elected one sends the same series.
                    let rejected = rejected.filter(|rejected| {
                        self.gate.is_in_cluster() || !names_other_replica(&rejected.why)
                    });
                    self.taken(batch, &request, written, rejected).await;
                    return Ok(Sent::Taken);
                }
                // Receivers of the older protocol may answer 400 to a request that they cannot
                // read. Receivers of the newer protocol report how much they have written.
                Posted::Never {
                    reason: Rejection::Invalid,
                    written: None,
                    ..
                }
                | Posted::Later {
                    obstacle: Obstacle::Format,
                    ..
                } if request.newer.is_some() => suspects_newer = true,
                Posted::Never {
                    why,
                    reason,
                    written,
                } => {
                    // A header that counts all items contradicts the error.
                    let written = written.filter(|written| *written < request.items);
                    return Ok(Sent::Refused(Refused {
                        why,
                        reason,
                        written: written.unwrap_or(0),
                    }));
                }
                Posted::NotUnderstood { why } => self.refuses_newer(&why),
                Posted::Later {
                    obstacle,
                    why,
                    after,
                } => {
                    let failure = Failure {
                        obstacle,
                        why,
                        after,
                        route: self.route(&batch[0].piece),
                    };
                    self.failed(batch, &failure, began);
                    return Ok(Sent::Failed(failure));
                }
            }
        }
    }

    /// Counts and reports a failure.
    fn failed(&self, batch: &[Pending], failure: &Failure, began: Instant) {
        add(&self.endpoint_log.metrics().retried_items, items(batch));
        if failure.may_be_size() {
            self.client.size.failed(items(batch) as usize);
        }
        self.pacing.handle_failure();
        self.status().refuses(failure.obstacle, &failure.why);
        if !self.is_aside {
            self.client.routes.failed(failure.route.clone(), began);
        }
    }

    /// Sends the request that is made of these records.
    async fn post(
        &self,
        lane: &Lane,
        request: &Request,
        batch: &[Pending],
    ) -> Result<Posted, Closing> {
        let piece = &batch[0].piece;
        let turn = async {
            if self.options.policy.has_series {
                self.gate.wait_for_older_logs().await;
            }
            // The box keeps the future of a lane small.
            if self.options.policy.has_samples && !lane.is_late {
                Box::pin(self.pacing.wait(self, batch)).await;
            }
        };
        self.closing
            .run_until_cancelled(turn)
            .await
            .ok_or(Closing)?;
        self.gate.wait_after_stall().await;
        if self.is_aside && self.client.set_aside.is_closed() {
            // The record has gone back into the endpoint's own log.
            return Err(Closing);
        }
        let _permit = self
            .closing
            .run_until_cancelled(self.requests.acquire())
            .await
            .ok_or(Closing)?;
        self.endpoint_log.noted().await;
        let metrics = self.endpoint_log.metrics();
        let _under_way = lane.invariants.begin(batch, self);
        let began = Instant::now();
        let post = self.client.post(
            request.body.clone(),
            request.newer.as_ref(),
            piece.tenant.as_deref(),
            piece.lane,
        );
        let outcome = post.await;
        match &outcome {
            Posted::Taken { .. } => {
                lock(&self.client.extra).note_taken(began.elapsed());
                // A small request says little about the time for a full one.
                if self.share(batch.iter().map(|pending| &pending.piece)) >= 0.5 {
                    lock(&lane.requests.limit).note_taken(Instant::now(), began);
                }
            }
            Posted::Later {
                obstacle: Obstacle::TooManyRequests | Obstacle::TimedOut | Obstacle::GatewayTimeout,
                ..
            }
            | Posted::Never {
                reason: Rejection::TooManyRequests,
                ..
            } => lock(&lane.requests.limit).note_overload(),
            _ => {}
        }
        metrics.request_seconds.observe(began.elapsed());
        let by_result = &self.endpoint_log.request_seconds;
        match &outcome {
            Posted::Taken { .. } => by_result.taken.observe(began.elapsed()),
            _ => by_result.failed.observe(began.elapsed()),
        }
        add(&metrics.requests, 1);
        Ok(outcome)
    }

    /// Counts the records of a request that the endpoint has stored, wholly or in part.
    async fn taken(
        &self,
        batch: &[Pending],
        request: &Request,
        written: Option<u64>,
        rejected: Option<Rejected>,
    ) {
        self.status().takes();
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
            Some(Rejected {
                count: Count::AtLeast(0),
                why,
                ..
            }) => {
                self.client.note_refused_extras(&why);
                None
            }
            Some(Rejected { reason, why, .. }) if uncertain > 0 => {
                Some((reason, format!("{why} (perhaps {uncertain} more items)")))
            }
            Some(Rejected { reason, why, .. }) => Some((reason, why)),
            None if refused > 0 => {
                let why = "the endpoint has written fewer items than it got";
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

    pub(crate) fn takes_newer(&self) -> bool {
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

    /// Counts items that the endpoint has stored, although no answer has said so. The caller acknowledges them.
    pub(crate) fn count_as_stored(&self, batch: &[Pending]) {
        self.endpoint_log.sent(items(batch));
        add(&self.client.uncertain_items, items(batch));
    }

    /// Counts and keeps the items that the endpoint has refused for good. The caller acknowledges them.
    pub(crate) async fn give_up(&self, batch: &[Pending], refused: &Refused) {
        let written = refused.written;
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
}

fn bytes(batch: &[Pending], form: &Form) -> usize {
    batch
        .iter()
        .map(|pending| (form.weigh)(&pending.piece.body))
        .sum()
}
