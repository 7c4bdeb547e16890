//! [`OneWriter`]: passes pushed data to the members that own its series, so that each series has one writer, whichever
//! members its samples reach. `one_writer/writers.rs` has the members that can write for each other, and
//! `retained.rs` and `repeating.rs` the data that must not be lost with an owner.
//!
//! ```text
//! request: 0, status, name of the sender       reply: status
//!          1, destination (8 bytes), data             the component's own, usually nothing
//!          2                                          the age of the oldest data that only this member has, in ms (4 bytes)
//! ```

mod repeating;
mod retained;
mod writers;

use std::collections::HashSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use bytes::{Buf, Bytes};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use self::retained::Retained;
use self::writers::{Ability, Status, Writers};
use crate::ConsumeError;
use alloy_ownership::{Ownership, REQUEST_BYTES_MAX, Recipient, Relay, Route, Undelivered};
use alloy_system::inherit;

/// The interval at which the destination is compared with the last one.
const TICK: Duration = Duration::from_millis(500);
/// The longest time that a sender waits for other members. A dead member is replaced within 4 s with the profile `lan`,
/// and clients wait 10 s by default.
const PATIENCE: Duration = Duration::from_secs(8);
/// The pauses after refusals. In them, the member that has refused tells the others to take its series. After the
/// last one, the refusal goes to the sender.
const PAUSES_MS: [u64; 4] = [20, 50, 150, 400];

/// The first byte of a request: its content.
const STATUS: u8 = 0;
const DATA: u8 = 1;
const AGE: u8 = 2;
/// The bytes of a request before its data.
const DATA_HEAD_BYTES: usize = 9;

/// The part of a component that writes the series of this member, and knows the format of its data.
#[async_trait]
pub trait LocalWriter: Send + Sync + 'static {
    /// A message, or a part of one. It is cheap to clone.
    type Data: Clone + Send + Sync + 'static;

    /// True if data that is written twice changes no value. It is then repeated if its owner dies before it is safe.
    const IS_REPEATABLE: bool = false;

    /// Returns the [`uncopied_age`](crate::Consumer::uncopied_age) of the receivers. Only repeatable data needs it.
    fn uncopied_age(&self) -> Duration {
        Duration::ZERO
    }

    /// Returns a hash of all settings that determine the series and their endpoints, unless a receiver is being replaced.
    fn destination(&self) -> Option<u64>;

    /// Returns the number of points or samples.
    fn items(data: &Self::Data) -> u64;

    /// Splits data by the results of [`Route::owner`] for its series.
    fn split(data: &Self::Data, route: &Route) -> Vec<(Option<usize>, Self::Data)>;

    /// Appends data to a request for another member.
    fn encode(data: &Self::Data, request: &mut Vec<u8>);

    /// Reads what another member has encoded.
    fn decode(&self, content: Bytes) -> Result<Self::Data, String>;

    /// Passes data to the receivers of this member.
    async fn write(&self, data: &Self::Data, share: Share) -> Result<(), ConsumeError>;

    /// Returns the reply for data that was written. The relay remembers thousands, and only an empty one takes no memory.
    fn reply(_data: &Self::Data) -> Bytes {
        Bytes::new()
    }

    /// Handles the reply of the member that has written the data.
    fn handle_reply(_data: &Self::Data, _reply: Bytes) {}

    /// Handles that this member has stalled. Until this time, others may write the same data, because they have got no answer.
    fn handle_stall(&self, _until: Instant) {}

    /// Makes the receivers send what they hold, because series have moved.
    async fn flush_receivers(&self);
}

/// The way in which a member writes its series.
#[derive(Debug, Clone, Copy)]
pub struct Share {
    /// The result of [`LocalWriter::destination`].
    pub destination: u64,
    /// The time from which no other member writes these series. `None` means that one may do so at any time.
    pub sole_since: Option<Instant>,
}

/// The numbers for a component's metrics.
pub struct SharingCounts {
    /// The items that other members have taken, and those that were taken from them.
    pub items: [u64; 2],
    /// The members that share the series, and those whose destination differs.
    pub members: [usize; 2],
}

/// Takes pushed data, and passes it to the owners of its series.
pub struct OneWriter<L> {
    id: Arc<str>,
    me: String,
    relay: Relay,
    local: Arc<L>,
    state: Mutex<State>,
    /// Notified when other members may have to be told this one's status.
    unnotified: Notify,
    /// Notified when series may have moved.
    moved: Notify,
    /// Notified when the first data is retained, and when some becomes an orphan.
    retention_changed: Notify,
    /// Held while orphans are repeated.
    repeating: tokio::sync::Mutex<()>,
    /// Items that other members have taken, and that were taken from them.
    sent: AtomicU64,
    received: AtomicU64,
}

struct State {
    writers: Writers,
    retained: Retained,
    /// The number of the view that `writers` knows.
    epoch: Option<u64>,
    /// The last plan, with the number of changes of `writers` at that time.
    plan: Option<(u64, Arc<Plan>)>,
}

/// The owners of series, and the way in which this member writes its own.
struct Plan {
    /// `None` if no other member can be an owner.
    route: Option<Route>,
    share: Share,
}

/// A message on its way to the owners.
struct Passing<D> {
    /// The parts that no owner has taken yet.
    rest: Vec<D>,
    deadline: Instant,
    pauses_ms: &'static [u64],
}

impl<D> Passing<D> {
    fn new(data: D) -> Self {
        Passing {
            rest: vec![data],
            deadline: Instant::now() + PATIENCE,
            pauses_ms: &PAUSES_MS,
        }
    }
}

/// The reason why an owner has not taken a part of a message.
enum Failure {
    Refused(ConsumeError),
    /// The owner is gone, so the part has another one.
    Moved,
    /// The owner has not answered in time.
    Silent(ConsumeError),
}

impl<L: LocalWriter> OneWriter<L> {
    /// Shares the series of the component with this ID. `local` writes those of this member.
    pub fn new(ownership: &Ownership, id: Arc<str>, local: Arc<L>) -> Arc<Self> {
        let writers = Writers::new(
            ownership.me(),
            local.destination().unwrap_or_default(),
            Instant::now(),
        );
        Arc::new_cyclic(|shared: &Weak<Self>| OneWriter {
            relay: ownership.relay(&id, shared.clone()),
            id,
            me: ownership.me(),
            local,
            state: Mutex::new(State {
                writers,
                retained: Retained::default(),
                epoch: None,
                plan: None,
            }),
            unnotified: Notify::new(),
            moved: Notify::new(),
            retention_changed: Notify::new(),
            repeating: tokio::sync::Mutex::default(),
            sent: AtomicU64::new(0),
            received: AtomicU64::new(0),
        })
    }

    /// Returns the writer of this member's series.
    pub fn local(&self) -> &L {
        &self.local
    }

    /// Returns when the owners have taken all of the data. After an error, some may have taken their parts, and a repeated
    /// message gives them the same samples again.
    pub async fn pass_on(&self, data: &L::Data) -> Result<(), ConsumeError> {
        let mut passing = Passing::new(data.clone());
        while !passing.rest.is_empty() {
            // IMPORTANT: The plan comes first. One without a dead member must not be used before that member's data is repeated.
            let plan = self.plan();
            if L::IS_REPEATABLE && self.first_orphan().is_some() {
                self.repeat_orphans().await?;
            } else {
                self.advance(&mut passing, &plan).await?;
            }
        }
        Ok(())
    }

    /// Offers the rest of a message to its owners once, and pauses after a refusal.
    async fn advance(
        &self,
        passing: &mut Passing<L::Data>,
        plan: &Plan,
    ) -> Result<(), ConsumeError> {
        let (parts, mut refusal) = (std::mem::take(&mut passing.rest), None);
        for (part, failure) in self.offer(plan, parts, passing.deadline).await {
            match failure {
                Failure::Silent(error) => return Err(error),
                Failure::Refused(error) => refusal = Some(error),
                Failure::Moved => {}
            }
            passing.rest.push(part);
        }
        if let Some(error) = refusal {
            // Without another member, no pause can help.
            let has_others = plan.route.is_some() || self.plan().route.is_some();
            let Some(pause_ms) = passing.pauses_ms.split_off_first().filter(|_| has_others) else {
                return Err(error);
            };
            tokio::time::sleep(Duration::from_millis(*pause_ms)).await;
        }
        Ok(())
    }

    /// Returns the numbers for the component's metrics.
    pub fn counts(&self) -> SharingCounts {
        SharingCounts {
            items: [&self.sent, &self.received].map(|count| count.load(Ordering::Relaxed)),
            members: self.with(|writers, _| [writers.owners().len(), writers.different()]),
        }
    }

    /// Exchanges statuses with the other members until `stop`. Their requests are refused afterwards.
    pub async fn follow(self: &Arc<Self>, stop: &CancellationToken) {
        let flushing = async {
            loop {
                self.moved.notified().await;
                self.local.flush_receivers().await;
            }
        };
        tokio::select! {
            () = stop.cancelled() => {}
            () = self.tell_members() => {}
            () = flushing => {}
            () = self.follow_retained() => {}
        }
        self.with(Writers::handle_stop);
        if L::IS_REPEATABLE {
            self.say_goodbye().await;
        }
    }

    async fn tell_members(self: &Arc<Self>) {
        let mut telling = JoinSet::new();
        loop {
            let epoch = self.relay.route().epoch();
            if let Some(destination) = self.local.destination() {
                self.with(|writers, now| writers.set_destination(destination, now));
            }
            for (member, incarnation) in self.with(|writers, _| writers.poll_unnotified()) {
                telling.spawn(inherit(self.clone().tell(member, incarnation)));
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
                .filter(|(name, _)| route.is_admitted(name))
                .collect();
            state
                .writers
                .set_members(&members, route.others().count(), now);
            state.retained.set_members(&members);
            if state.retained.first_orphan().is_some() {
                self.retention_changed.notify_one();
            }
        }
        if let Some(until) = state.writers.handle_tick(now) {
            self.local.handle_stall(until);
        }
        let result = work(&mut state, route, now);
        if state.writers.changes() != changes {
            let State {
                writers, retained, ..
            } = &mut *state;
            for member in retained.poll_members(now) {
                // A member that stops in order delivers its WAL, or hands it over.
                if writers.running_incarnation(&member).is_none() {
                    retained.release(&member, now);
                }
            }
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
                sole_since: writers.sole_since(),
            };
            plan.insert((writers.changes(), Arc::new(Plan { route, share })))
                .1
                .clone()
        })
    }

    /// Passes the samples to the receivers of this member. If they refuse them, other members take its series.
    async fn write(&self, data: &L::Data, share: Share) -> Result<(), ConsumeError> {
        let written = self.local.write(data, share).await;
        if written.is_err() {
            self.with(Writers::handle_refusal);
        } else if self.has_moved(data, Instant::now()) {
            // These samples have missed the flush after the move, and the new owner's would overtake them.
            self.moved.notify_one();
        }
        written
    }

    /// Returns true if the owners have just changed, and one of the series belongs to another member.
    pub fn has_moved(&self, data: &L::Data, now: Instant) -> bool {
        self.with(|writers, _| writers.is_settling(now))
            && self
                .plan()
                .split::<L>(data)
                .iter()
                .any(|(to, _)| to.is_some())
    }

    /// Offers each part to the owners of its series, and returns what they have not taken.
    async fn offer(
        &self,
        plan: &Plan,
        parts: Vec<L::Data>,
        deadline: Instant,
    ) -> Vec<(L::Data, Failure)> {
        let (mut own, mut failed, mut requests) = (Vec::new(), Vec::new(), JoinSet::new());
        for (member, part) in parts.iter().flat_map(|part| plan.split::<L>(part)) {
            let Some(member) = member.map(str::to_owned) else {
                own.push(part);
                continue;
            };
            let mut request = [&[DATA][..], &plan.share.destination.to_le_bytes()].concat();
            L::encode(&part, &mut request);
            if request.len() > REQUEST_BYTES_MAX {
                own.push(part);
                continue;
            }
            let relay = self.relay.clone();
            requests.spawn(inherit(async move {
                let reply =
                    tokio::time::timeout_at(deadline.into(), relay.ask(&member, &request)).await;
                (member, part, request, reply.ok())
            }));
        }
        for part in own {
            if let Err(error) = self.write(&part, plan.share).await {
                failed.push((part, Failure::Refused(error)));
            }
        }
        while let Some(ended) = requests.join_next().await {
            let (member, part, request, reply) = alloy_system::finished(ended);
            match self.handle_reply(&member, &part, reply) {
                Ok(()) if L::IS_REPEATABLE => {
                    self.retain(&member, Bytes::copy_from_slice(&request[DATA_HEAD_BYTES..]));
                }
                Ok(()) => {}
                Err(failure) => failed.push((part, failure)),
            }
        }
        failed
    }

    /// Handles the answer of a member to a part. `None` means that there was none in time.
    fn handle_reply(
        &self,
        member: &str,
        part: &L::Data,
        reply: Option<Result<Bytes, Undelivered>>,
    ) -> Result<(), Failure> {
        match reply {
            Some(Ok(reply)) => {
                self.sent.fetch_add(L::items(part), Ordering::Relaxed);
                L::handle_reply(part, reply);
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

    /// Takes the data that another member has sent, and returns the reply.
    async fn take(&self, mut content: Bytes) -> Result<Bytes, String> {
        let share = self.plan().share;
        if self.with(|writers, _| writers.own().ability) == Ability::Stopped {
            return Err("the component is stopping".to_owned());
        }
        if content.try_get_u64_le().ok() != Some(share.destination) {
            return Err("the member writes other series, or to other endpoints".to_owned());
        }
        let data = self.local.decode(content)?;
        self.write(&data, share)
            .await
            .map_err(|error| error.to_string())?;
        self.received.fetch_add(L::items(&data), Ordering::Relaxed);
        Ok(L::reply(&data))
    }
}

impl Plan {
    /// Splits data by the owners of its series. `None` stands for this member.
    fn split<L: LocalWriter>(&self, data: &L::Data) -> Vec<(Option<&str>, L::Data)> {
        let Some(route) = &self.route else {
            return vec![(None, data.clone())];
        };
        let parts = L::split(data, route).into_iter();
        parts
            .map(|(owner, part)| (owner.map(|index| route.name(index)), part))
            .collect()
    }
}

#[async_trait]
impl<L: LocalWriter> Recipient for OneWriter<L> {
    async fn receive(&self, content: Bytes) -> Result<(), String> {
        self.receive_and_reply(content).await.map(drop)
    }

    async fn receive_and_reply(&self, mut content: Bytes) -> Result<Bytes, String> {
        match content.try_get_u8() {
            Ok(DATA) => self.take(content).await,
            Ok(AGE) => Ok(self.encode_age()),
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
