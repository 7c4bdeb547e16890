//! Sends spans to the members that own their traces, so that all spans of a trace meet.
//!
//! A message is taken when the owners of all its traces have taken their parts. If a member dies in the meantime, its
//! part goes to the next owner. A sender that gives up sends all of the message again, so an owner leaves out the spans
//! that it has already taken.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use bytes::Bytes;
use tokio::sync::RwLock;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::repeats::Repeats;
use crate::{Moving, TraceId, WasOwner};
use alloy_component::{Attempt, ConsumeError, Consumer, Context, OtelConsumer};
use alloy_formats::telemetry::{Collect, OtlpBatch, Page, Signal, metrics};
use alloy_otlp_core::{check_otlp, group_otlp, otlp_part};
use alloy_ownership::{
    Ownership, Placement, REQUEST_BYTES_MAX, Recipient, Relay, Route, Sharing, Undelivered,
};

/// The size above which the spans for a member are sent in several requests.
const REQUEST_BYTES: usize = 4 << 20;
/// The first and the longest pause before a part is offered again.
const WAIT: std::ops::Range<Duration> = Duration::from_millis(50)..Duration::from_secs(1);

/// The interval at which traces of other members are looked for, after a change in the cluster.
const TICK: Duration = Duration::from_millis(200);
/// The time after a change in which spans may still arrive for traces that have moved. All members see the change
/// within it.
const MOVING_TIME: Duration = Duration::from_secs(10);
/// The interval at which they are looked for at other times. Each look goes through all that the owner keeps.
const STRAY_INTERVAL: Duration = Duration::from_secs(1);

/// The first byte of a request: its content.
const SPANS: u8 = 0;
const MOVED: u8 = 1;

/// Takes the traces that this member owns.
#[async_trait]
pub trait Owner: Consumer<OtlpBatch> {
    /// Removes and returns what belongs to traces of other members, in messages of about 1 MiB. `owner` returns the
    /// member that owns a trace, or `None` if it is this one.
    fn take_moving(&self, _owner: &dyn Fn(TraceId) -> Option<usize>) -> Vec<Moving> {
        Vec::new()
    }

    /// Returns true if [`Owner::take_moving`] may have something, although the owners have not changed.
    fn has_strays(&self) -> bool {
        false
    }

    /// Takes the content of a message that [`Owner::take_moving`] has returned in another member.
    async fn adopt(&self, _content: Bytes) -> Result<(), String> {
        Err("this component keeps nothing of traces".to_owned())
    }

    /// Ends a move: the other member has taken the content, or it has to come back here.
    fn moved(&self, _moving: Moving, _is_taken: bool) {}

    /// Handles that members have gone without handing over their traces.
    fn handle_failure(&self, _was_owner: WasOwner) {}
}

metrics! {
    /// Counters since the start, in spans.
    #[derive(Debug, Default)]
    struct SharingMetrics {
        /// Spans that other members have taken, because they own the traces.
        sent: AtomicU64 = counter("alloy_otelcol_shared_spans_sent_total"),
        /// Spans that were taken from other members.
        received: AtomicU64 = counter("alloy_otelcol_shared_spans_received_total"),
        /// Spans that were offered again, because a member had no room or died.
        repeated: AtomicU64 = counter("alloy_otelcol_shared_spans_repeated_total"),
        /// Spans that were left out, because they had been taken before.
        recognized: AtomicU64 = counter("alloy_otelcol_shared_spans_duplicate_total"),
    }
}

/// Takes spans and passes them to the owners of their traces. Cheap to clone.
#[derive(Clone)]
pub struct Shared {
    ownership: Ownership,
    relay: Relay,
    here: Arc<Here>,
}

/// The part for requests of other members.
struct Here {
    id: Arc<str>,
    owner: Arc<dyn Owner>,
    /// True if requests of other members are refused.
    is_closed: AtomicBool,
    /// Each request of another member holds this for reading while it is taken.
    receiving: RwLock<()>,
    repeats: Repeats,
    placement: Placement,
    metrics: SharingMetrics,
}

/// Returns the input of a component that needs whole traces. If the members share them, it leads to their owners.
pub fn input(
    context: &Context,
    sharing: Sharing,
    owner: Arc<impl Owner>,
) -> (OtelConsumer, Option<Shared>) {
    if sharing == Sharing::Alone {
        return (owner, None);
    }
    let placement = Placement::new(&context.ownership, &context.id);
    let shared = Shared::new(&context.ownership, context.id.clone(), owner, placement);
    (Arc::new(shared.clone()), Some(shared))
}

impl Shared {
    /// Shares the traces of a component. `owner` takes those of this member.
    fn new(
        ownership: &Ownership,
        id: Arc<str>,
        owner: Arc<dyn Owner>,
        placement: Placement,
    ) -> Self {
        let here = Arc::new(Here {
            id: id.clone(),
            owner,
            is_closed: AtomicBool::new(false),
            receiving: RwLock::default(),
            repeats: Repeats::default(),
            placement,
            metrics: SharingMetrics::default(),
        });
        let recipient = Arc::downgrade(&here);
        Shared {
            ownership: ownership.clone(),
            relay: ownership.relay(&id, recipient),
            here,
        }
    }

    /// Until `stop`: after each change in the cluster, sends what belongs to traces to their new owners.
    pub async fn follow(&self, stop: &CancellationToken) {
        let mut route = self.route();
        // The start is a change, too: the log may have traces of other members.
        let mut until = Instant::now() + MOVING_TIME;
        let mut offered = Instant::now();
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                () = tokio::time::sleep(TICK) => {}
                () = self.relay.changed(route.epoch()) => {}
                () = self.here.placement.turn() => {}
            }
            let before = std::mem::replace(&mut route, self.route());
            if !before.is_same(&route) {
                until = Instant::now() + MOVING_TIME;
                self.report_failures(before, &route);
            }
            let now = Instant::now();
            if now < until || now >= offered + STRAY_INTERVAL && self.here.owner.has_strays() {
                offered = now;
                self.offer_moving(&route).await;
            }
        }
    }

    /// Tells the owner of this member's traces about members that have gone. One that has left normally owns no traces
    /// in the earlier route.
    fn report_failures(&self, before: Route, now: &Route) {
        let present: HashSet<&str> = now.others().map(|(name, _)| name).collect();
        let gone = before.others().filter(|(name, _)| !present.contains(name));
        let gone: HashSet<String> = gone.map(|(name, _)| name.to_owned()).collect();
        if !gone.is_empty() {
            self.here.owner.handle_failure(Box::new(move |id| {
                before
                    .owner(id.key())
                    .is_some_and(|index| gone.contains(before.name(index)))
            }));
        }
    }

    /// Refuses the requests of other members from now on. They send their data to the next owner.
    pub fn close(&self) {
        self.here.is_closed.store(true, Ordering::Relaxed);
    }

    /// Does the same as [`Shared::close`], and waits for the requests that are being taken.
    pub async fn close_and_wait(&self) {
        self.close();
        drop(self.here.receiving.write().await);
    }

    /// Sends what belongs to traces of other members to them. A member that refuses them for some seconds loses its
    /// traces to the next one. What nobody takes in that time stays here.
    pub async fn hand_over(&self) {
        let deadline = Instant::now() + MOVING_TIME / 2;
        while !self.offer_moving(&self.route()).await && Instant::now() < deadline {
            tokio::time::sleep(TICK).await;
        }
        // A member that leaves owns no key, unless all others count as unable. They do for at least 10 s after their disks
        // work again, so they get one offer. Further ones would only delay the stop if the disks are still full.
        let is_leaving = self.ownership.leave_deadline().is_some();
        if is_leaving && self.route().owner(0).is_none() {
            self.offer_moving(&self.relay.route()).await;
        }
    }

    /// Returns true if another member may go on with the traces of this one.
    pub fn may_another_stay(&self) -> bool {
        self.here.placement.may_another_stay()
    }

    fn route(&self) -> Route {
        self.here.placement.route(&self.relay)
    }

    /// Offers the traces of other members once. Returns true if all are taken.
    async fn offer_moving(&self, route: &Route) -> bool {
        let mut are_taken = true;
        let moving = self.here.owner.take_moving(&|id| route.owner(id.key()));
        for moving in moving {
            let member = route.name(moving.member);
            let sent = self
                .relay
                .send(member, &[&[MOVED][..], &moving.content].concat())
                .await;
            if let Err(error) = &sent {
                tracing::debug!(component_id = &*self.here.id, member, %error, "traces stay here for now");
            }
            are_taken &= sent.is_ok();
            self.here.owner.moved(moving, sent.is_ok());
        }
        are_taken
    }

    /// Writes the metrics.
    pub fn collect(&self, page: &mut Page) {
        self.here.metrics.collect(page);
    }

    /// Offers a part to its owner. If it is not taken, it is returned with the reason.
    async fn offer(
        self,
        member: Option<String>,
        part: OtlpBatch,
    ) -> Result<(), (Box<OtlpBatch>, Refusal)> {
        let Some(member) = member else {
            let taken = self.here.take(&part).await;
            return taken.map_err(|error| (Box::new(part), Refusal::Here(error)));
        };
        let request = [&[SPANS][..], &part.body].concat();
        match self.relay.send(&member, &request).await {
            Ok(()) => {
                self.here
                    .metrics
                    .sent
                    .fetch_add(part.items.into(), Ordering::Relaxed);
                Ok(())
            }
            Err(error) => Err((Box::new(part), Refusal::There(member, error))),
        }
    }
}

/// The reason why an owner has not taken a part.
enum Refusal {
    Here(ConsumeError),
    There(String, Undelivered),
}

impl Refusal {
    /// Returns the error for the sender, or `None` if the part has another owner now.
    fn error(self, id: &str) -> Option<ConsumeError> {
        match self {
            Refusal::Here(error) => Some(error),
            Refusal::There(member, Undelivered::Refused(reason)) => Some(ConsumeError::Full {
                by: format!("{id} on {member}"),
                reason,
            }),
            Refusal::There(..) => None,
        }
    }
}

#[async_trait]
impl Consumer<OtlpBatch> for Shared {
    async fn consume(&self, batch: &OtlpBatch) -> Result<(), ConsumeError> {
        if batch.signal != Signal::Traces {
            return self.here.owner.consume(batch).await;
        }
        let mut rest = vec![batch.clone()];
        let (mut is_partly_taken, mut wait) = (false, WAIT.start);
        loop {
            let route = self.route();
            let mut offers = JoinSet::new();
            for (owner, part) in rest.drain(..).flat_map(|part| by_owner(&route, &part)) {
                let member = owner.map(|index| route.name(index).to_owned());
                offers.spawn(alloy_system::inherit(
                    Attempt::current().scope(self.clone().offer(member, part)),
                ));
            }
            let mut refusal = None;
            while let Some(result) = offers.join_next().await {
                match result.unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic())) {
                    Ok(()) => is_partly_taken = true,
                    Err((part, reason)) => {
                        self.here
                            .metrics
                            .repeated
                            .fetch_add(part.items.into(), Ordering::Relaxed);
                        rest.push(*part);
                        refusal = refusal.or(reason.error(&self.here.id));
                    }
                }
            }
            if rest.is_empty() {
                return Ok(());
            }
            // The sender would offer all of the message again. Once a part is taken, the others have to follow.
            if let Some(error) = refusal.filter(|_| !is_partly_taken) {
                return Err(error);
            }
            tokio::time::sleep(wait).await;
            wait = (wait * 2).min(WAIT.end);
        }
    }

    async fn durable(&self) {
        self.here.owner.durable().await;
    }

    async fn flush(&self) {
        self.here.owner.flush().await;
    }
}

/// Splits a message by the owners of its traces. Parts for other members are small enough for a request.
fn by_owner(route: &Route, batch: &OtlpBatch) -> Vec<(Option<usize>, OtlpBatch)> {
    let mut parts = Vec::new();
    for (owner, part) in group_otlp(batch, |_, id| route.owner(TraceId::of(id).key())) {
        let mut rest = vec![part];
        while let Some(part) = rest.pop() {
            if owner.is_some() && part.body.len() > REQUEST_BYTES && part.items > 1 {
                let half = part.items / 2;
                rest.extend([
                    otlp_part(&part, half, part.items),
                    otlp_part(&part, 0, half),
                ]);
            } else {
                // A span that is too large for a request stays here.
                let owner = owner.filter(|_| part.body.len() < REQUEST_BYTES_MAX);
                parts.push((owner, part));
            }
        }
    }
    parts
}

impl Here {
    /// Passes the spans to the owner, except those that it has taken before.
    async fn take(&self, spans: &OtlpBatch) -> Result<(), ConsumeError> {
        let Some((new, claim)) = self.repeats.claim(spans, Instant::now()) else {
            let reason = "the same spans have come before and still wait for room".to_owned();
            return Err(ConsumeError::Full {
                by: self.id.to_string(),
                reason,
            });
        };
        if new.items > 0 {
            let taken = self.owner.consume(&new).await;
            taken.inspect_err(|_| self.placement.report_refusal())?;
        }
        claim.taken();
        self.metrics
            .recognized
            .fetch_add((spans.items - new.items).into(), Ordering::Relaxed);
        Ok(())
    }
}

#[async_trait]
impl Recipient for Here {
    async fn receive(&self, content: Bytes) -> Result<(), String> {
        let _receiving = self.receiving.read().await;
        if self.is_closed.load(Ordering::Relaxed) {
            return Err("the component is stopping".to_owned());
        }
        match content.first() {
            Some(&SPANS) => {
                let spans = check_otlp(Signal::Traces, content.slice(1..))
                    .map_err(|error| error.to_string())?;
                self.take(&spans).await.map_err(|error| error.to_string())?;
                self.metrics
                    .received
                    .fetch_add(spans.items.into(), Ordering::Relaxed);
                Ok(())
            }
            // A disk that hangs would delay the sender's stop.
            Some(&MOVED) if self.placement.is_out_of_order() => {
                Err("its disk does not work".to_owned())
            }
            Some(&MOVED) => {
                let adopted = self.owner.adopt(content.slice(1..)).await;
                adopted.inspect_err(|_| self.placement.report_refusal())
            }
            _ => Err("the request comes from another version".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests;
