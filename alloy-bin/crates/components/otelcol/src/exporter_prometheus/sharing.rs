//! Passes each resource to the member that owns it, so that its series have one writer, whichever members its metrics
//! reach.
//!
//! ```text
//! request: 0, status, name of the sender       reply: status
//!          1, destination (8 bytes), metrics          dropped points (8 bytes) and reason, or nothing
//! ```

use std::collections::HashSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use bytes::{Buf, Bytes};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::writers::{Ability, Status, Writers};
use super::{Bridge, Share};
use alloy_component::{ConsumeError, Consumer};
use alloy_formats::telemetry::{OtlpBatch, Page, Signal, write_metrics};
use alloy_otlp_core::{check_otlp, group_otlp_metrics};
use alloy_ownership::{Ownership, REQUEST_BYTES_MAX, Recipient, Relay, Route, Undelivered};

/// The first version of the cluster's protocol in which members share resources.
const SINCE_VERSION: u8 = 3;
/// The interval at which the destination is compared with the last one.
const TICK: Duration = Duration::from_millis(500);
/// The longest time that a sender waits for other members. A dead member is replaced within 4 s with the profile `lan`,
/// and clients wait 10 s by default.
const PATIENCE: Duration = Duration::from_secs(8);
/// The pauses after refusals. In them, the member that has refused tells the others to take its resources. After the
/// last one, the refusal goes to the sender.
const PAUSES_MS: [u64; 4] = [20, 50, 150, 400];

/// The first byte of a request: its content.
const STATUS: u8 = 0;
const METRICS: u8 = 1;
/// The size of a request without its metrics.
const HEAD_BYTES: usize = 9;

/// Takes metrics, and passes them to the owners of their resources.
pub(super) struct Shared {
    id: Arc<str>,
    me: String,
    relay: Relay,
    bridge: Arc<Bridge>,
    state: Mutex<State>,
    /// Notified when other members may have to be told this one's status.
    unnotified: Notify,
    /// Notified when resources may have moved.
    moved: Notify,
    /// Data points that other members have taken, and that were taken from them.
    sent: AtomicU64,
    received: AtomicU64,
}

struct State {
    writers: Writers,
    /// The number of the view that `writers` knows.
    epoch: Option<u64>,
    /// The last plan, with the number of changes of `writers` at that time.
    plan: Option<(u64, Arc<Plan>)>,
}

/// The owners of resources, and the way in which this member writes its own.
struct Plan {
    /// `None` if no other member can be an owner.
    route: Option<Route>,
    share: Share,
}

/// The reason why an owner has not taken a part of a message.
enum Failure {
    Refused(ConsumeError),
    /// The owner is gone, so the part has another one.
    Moved,
    /// The owner has not answered in time.
    Silent(ConsumeError),
}

impl Shared {
    pub(super) fn new(ownership: &Ownership, id: Arc<str>, bridge: Arc<Bridge>) -> Arc<Self> {
        let writers = Writers::new(
            ownership.me(),
            bridge.destination().unwrap_or_default(),
            Instant::now(),
        );
        Arc::new_cyclic(|shared: &Weak<Shared>| Shared {
            relay: ownership.relay(&id, shared.clone()),
            id,
            me: ownership.me(),
            bridge,
            state: Mutex::new(State {
                writers,
                epoch: None,
                plan: None,
            }),
            unnotified: Notify::new(),
            moved: Notify::new(),
            sent: AtomicU64::new(0),
            received: AtomicU64::new(0),
        })
    }

    /// Exchanges statuses with the other members until `stop`. Their requests are refused afterwards.
    pub(super) async fn follow(self: &Arc<Self>, stop: &CancellationToken) {
        let flushing = async {
            loop {
                self.moved.notified().await;
                self.bridge.flush().await;
            }
        };
        tokio::select! {
            () = stop.cancelled() => {}
            () = self.tell_members() => {}
            () = flushing => {}
        }
        self.with(Writers::handle_stop);
    }

    async fn tell_members(self: &Arc<Self>) {
        let mut telling = JoinSet::new();
        loop {
            let epoch = self.relay.route().epoch();
            if let Some(destination) = self.bridge.destination() {
                self.with(|writers, now| writers.set_destination(destination, now));
            }
            for (member, incarnation) in self.with(|writers, _| writers.poll_unnotified()) {
                telling.spawn(alloy_component::inherit(
                    self.clone().tell(member, incarnation),
                ));
            }
            while telling.try_join_next().is_some() {}
            tokio::select! {
                () = tokio::time::sleep(TICK) => {}
                () = self.relay.changed(epoch) => {}
                () = self.unnotified.notified() => {}
            }
        }
    }

    /// Sends this member's status to another one, and notes the status in the reply.
    async fn tell(self: Arc<Self>, member: String, incarnation: u64) {
        let own = self.with(|writers, _| writers.own());
        let reply = self
            .relay
            .ask(
                &member,
                &[&[STATUS], &own.encode()[..], self.me.as_bytes()].concat(),
            )
            .await;
        let is_notified = matches!(reply, Ok(_) | Err(Undelivered::Unknown));
        self.with(|writers, now| {
            if !writers.handle_notified(&member, incarnation, is_notified.then_some(own.number)) {
                return;
            }
            match reply.map(|mut reply| Status::decode(&mut reply)) {
                Ok(Some(status)) => writers.handle_status(&member, status, now),
                Err(Undelivered::Unknown) => writers.forget_status(&member, now),
                Ok(None) | Err(_) => {}
            }
        });
    }

    /// Calls a function with what is known of the members now.
    fn with<T>(&self, work: impl FnOnce(&mut Writers, Instant) -> T) -> T {
        self.with_state(|state, _, now| work(&mut state.writers, now))
    }

    fn with_state<T>(&self, work: impl FnOnce(&mut State, Route, Instant) -> T) -> T {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let (route, now, changes) = (self.relay.route(), Instant::now(), state.writers.changes());
        if state.epoch.replace(route.epoch()) != Some(route.epoch()) {
            let members: Vec<_> = route
                .others()
                .filter(|(name, _)| route.understands(name, SINCE_VERSION))
                .collect();
            state
                .writers
                .set_members(&members, route.others().count(), now);
        }
        if let Some(until) = state.writers.handle_tick(now) {
            self.bridge
                .change_deltas(|deltas| deltas.expect_copies_until(until));
        }
        let result = work(&mut state, route, now);
        if state.writers.changes() != changes {
            self.unnotified.notify_one();
            self.moved.notify_one();
        }
        result
    }

    fn plan(&self) -> Arc<Plan> {
        self.with_state(|State { writers, plan, .. }, route, _| {
            if let Some((_, plan)) = plan
                .as_ref()
                .filter(|(changes, _)| *changes == writers.changes())
            {
                return plan.clone();
            }
            let owners: HashSet<&str> = writers.owners().into_iter().collect();
            let has_others = owners.iter().any(|name| *name != self.me);
            let route = has_others.then(|| route.among(|name| owners.contains(name)));
            let share = Share {
                destination: writers.own().destination,
                writer: writers.writer(),
            };
            plan.insert((writers.changes(), Arc::new(Plan { route, share })))
                .1
                .clone()
        })
    }

    /// Passes the samples to the receivers of this member. If they refuse them, other members take its resources.
    async fn write(&self, metrics: &OtlpBatch, share: Share) -> Result<(), ConsumeError> {
        let written = self.bridge.write(metrics, Some(share)).await;
        if written.is_err() {
            self.with(Writers::handle_refusal);
        } else if self.has_moved(metrics, Instant::now()) {
            // These samples have missed the flush after the move, and the new owner's would overtake them.
            self.moved.notify_one();
        }
        written
    }

    /// Returns true if the owners have just changed, and one of the resources belongs to another member.
    pub(super) fn has_moved(&self, metrics: &OtlpBatch, now: Instant) -> bool {
        self.with(|writers, _| writers.is_settling(now))
            && self
                .plan()
                .split(metrics)
                .iter()
                .any(|(to, _)| to.is_some())
    }

    /// Offers each part to the owners of its resources, and returns what they have not taken.
    async fn offer(
        &self,
        plan: &Plan,
        parts: Vec<OtlpBatch>,
        deadline: Instant,
    ) -> Vec<(OtlpBatch, Failure)> {
        let (mut own, mut failed, mut requests) = (Vec::new(), Vec::new(), JoinSet::new());
        for (member, part) in parts.iter().flat_map(|part| plan.split(part)) {
            let Some(member) = member.map(str::to_owned) else {
                own.push(part);
                continue;
            };
            let request = [
                &[METRICS][..],
                &plan.share.destination.to_le_bytes(),
                &part.body,
            ]
            .concat();
            let relay = self.relay.clone();
            requests.spawn(alloy_component::inherit(async move {
                let reply =
                    tokio::time::timeout_at(deadline.into(), relay.ask(&member, &request)).await;
                (member, part, reply.ok())
            }));
        }
        for part in own {
            if let Err(error) = self.write(&part, plan.share).await {
                failed.push((part, Failure::Refused(error)));
            }
        }
        for (member, part, reply) in requests.join_all().await {
            if let Err(failure) = self.handle_reply(&member, &part, reply) {
                failed.push((part, failure));
            }
        }
        failed
    }

    /// Handles the answer of a member to a part. `None` means that there was none in time.
    fn handle_reply(
        &self,
        member: &str,
        part: &OtlpBatch,
        reply: Option<Result<Bytes, Undelivered>>,
    ) -> Result<(), Failure> {
        match reply {
            Some(Ok(mut reply)) => {
                self.sent.fetch_add(part.items.into(), Ordering::Relaxed);
                if let Ok(dropped @ 1..) = reply.try_get_u64_le() {
                    part.dropped.note(dropped, &String::from_utf8_lossy(&reply));
                }
                Ok(())
            }
            Some(Err(Undelivered::Refused(reason))) => {
                self.with(|writers, _| writers.ask_again(member));
                self.unnotified.notify_one();
                Err(Failure::Refused(ConsumeError::Full {
                    by: format!("{} on {member}", self.id),
                    reason,
                }))
            }
            Some(Err(Undelivered::Unknown)) => {
                self.with(|writers, now| writers.forget_status(member, now));
                Err(Failure::Moved)
            }
            Some(Err(Undelivered::Gone)) => Err(Failure::Moved),
            None => {
                let reason = format!("the member has not answered within {PATIENCE:?}");
                Err(Failure::Silent(ConsumeError::Closed {
                    by: format!("{} on {member}", self.id),
                    reason,
                }))
            }
        }
    }

    /// Takes the metrics that another member has sent, and returns the reply.
    async fn take(&self, mut content: Bytes) -> Result<Bytes, String> {
        let share = self.plan().share;
        if self.with(|writers, _| writers.own().ability) == Ability::Stopped {
            return Err("the component is stopping".to_owned());
        }
        if content.try_get_u64_le().ok() != Some(share.destination) {
            return Err("the member writes other series, or to other endpoints".to_owned());
        }
        let metrics = check_otlp(Signal::Metrics, content).map_err(|error| error.to_string())?;
        self.write(&metrics, share)
            .await
            .map_err(|error| error.to_string())?;
        self.received
            .fetch_add(metrics.items.into(), Ordering::Relaxed);
        let (dropped, reason) = metrics.dropped.so_far();
        if dropped == 0 {
            // The relay remembers thousands of replies, and only an empty one takes no memory.
            return Ok(Bytes::new());
        }
        Ok([&dropped.to_le_bytes()[..], reason.as_bytes()]
            .concat()
            .into())
    }

    /// Writes the metrics of the component.
    pub(super) fn collect(&self, page: &mut Page) {
        let members = self.with(|writers, _| [writers.owners().len(), writers.different()]);
        write_metrics! { page,
            /// Data points that went to the member that owns their resource, or came from another member.
            counter("alloy_otelcol_exporter_prometheus_shared_points_total", way = ["sent", "received"]) =
                [&self.sent, &self.received],
            /// Members that share the resources with this one, and members whose labels or endpoints differ.
            gauge("alloy_otelcol_exporter_prometheus_members", kind = ["sharing", "different"]) = members,
        }
    }
}

impl Plan {
    /// Splits a message by the owners of its resources. `None` stands for this member, which also keeps a part that is
    /// too large for a request.
    fn split(&self, metrics: &OtlpBatch) -> Vec<(Option<&str>, OtlpBatch)> {
        let Some(route) = &self.route else {
            return vec![(None, metrics.clone())];
        };
        let mut parts = Vec::new();
        for (owner, part) in group_otlp_metrics(metrics, |resource| route.owner(resource.lane)) {
            let owner = owner.filter(|_| HEAD_BYTES + part.body.len() <= REQUEST_BYTES_MAX);
            parts.push((owner.map(|index| route.name(index)), part));
        }
        parts
    }
}

#[async_trait]
impl Consumer<OtlpBatch> for Shared {
    /// After an error, some owners may have taken their parts. The repeated message gives them the same samples again.
    async fn consume(&self, batch: &OtlpBatch) -> Result<(), ConsumeError> {
        if batch.signal != Signal::Metrics {
            return self.bridge.consume(batch).await;
        }
        let deadline = Instant::now() + PATIENCE;
        let mut pauses = PAUSES_MS.into_iter().map(Duration::from_millis);
        let mut rest = vec![batch.clone()];
        while !rest.is_empty() {
            let plan = self.plan();
            let mut refusal = None;
            for (part, failure) in self.offer(&plan, std::mem::take(&mut rest), deadline).await {
                match failure {
                    Failure::Silent(error) => return Err(error),
                    Failure::Refused(error) => refusal = Some(error),
                    Failure::Moved => {}
                }
                rest.push(part);
            }
            if let Some(error) = refusal {
                // Without another member, no pause can help.
                let has_others = plan.route.is_some() || self.plan().route.is_some();
                let Some(pause) = pauses.next().filter(|_| has_others) else {
                    return Err(error);
                };
                tokio::time::sleep(pause).await;
            }
        }
        Ok(())
    }

    async fn durable(&self) {
        self.bridge.durable().await;
    }

    async fn flush(&self) {
        self.bridge.flush().await;
    }
}

#[async_trait]
impl Recipient for Shared {
    async fn receive(&self, content: Bytes) -> Result<(), String> {
        self.receive_and_reply(content).await.map(drop)
    }

    async fn receive_and_reply(&self, mut content: Bytes) -> Result<Bytes, String> {
        match content.try_get_u8() {
            Ok(METRICS) => self.take(content).await,
            Ok(STATUS) => {
                let status = Status::decode(&mut content).ok_or("the status cannot be read")?;
                let member = String::from_utf8_lossy(&content);
                let own = self.with(|writers, now| {
                    writers.handle_status(&member, status, now);
                    writers.own()
                });
                Ok(own.encode().into())
            }
            _ => Err("the request comes from another version".to_owned()),
        }
    }
}
