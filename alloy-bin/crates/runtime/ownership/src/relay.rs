//! Passes data to the members that own it, and waits until they have taken it. This is a remote call with
//! at-most-once semantics: the sender repeats, and the recipient takes each ID once.
//!
//! ```text
//! request: 4, id (8 bytes), deadline (8), content    answer: 1 taken, id, reply
//!          0, id, content (only received)                    2 refused, id, reason
//!                                                            3 unknown, id
//!                                                            5 expired, id, time (8)
//! ```
//!
//! Requests use the links between the members. A link can lose a message, so a request is sent again until
//! there is an answer or the member is gone. The recipient remembers the IDs of the latest requests, and takes none twice.
//!
//! A member that counts as gone may only be stalled or cut off, and find the request later, when the sender has given
//! the data to another member. So a request has a deadline, and the sender does not give up before it. The deadline is
//! a time on the recipient's clock, which the sender knows from the answer "expired".

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use alloy_cluster::network::Incoming;
use alloy_cluster::{NodeName, Rendezvous, Sharder, View};
use async_trait::async_trait;
use bytes::{Buf, Bytes};
use tokio::sync::Semaphore;

use crate::lock::lock;
use crate::member::local::LocalMember;
use crate::member::questions::Questions;
use crate::seen::{Outcome, Request, Seen};
use alloy_formats::telemetry::random;

/// The suffix of a component's name that forms the channel for such data.
pub(super) const RELAY: &str = "#relay";
/// The largest content of a request, in bytes. A message between members has at most 32 MiB.
pub const REQUEST_BYTES_MAX: usize = 30 << 20;
/// The largest size of all requests that wait for an answer, in KiB. The queue of a link has 64 MiB, and messages about
/// ownership need room in it.
const SENT_KIB_MAX: usize = 32 << 10;
/// The time after which a member is asked again for an answer. It doubles from the first value to the last. A member
/// cannot answer until the sender is in its view.
const REPEAT_INTERVAL: std::ops::Range<Duration> =
    Duration::from_millis(250)..Duration::from_secs(2);
/// The largest number of bytes in requests that a recipient works on at the same time. More are refused, and come
/// again.
const WORKING_BYTES_MAX: usize = 128 << 20;
/// The time for which a member without the component is left out.
const LEFT_OUT: Duration = Duration::from_secs(30);
/// The time in which a request must reach its recipient. It doubles from the first value to the last while the request
/// expires on its way, as on a slow link.
const VALIDITY: std::ops::Range<Duration> = Duration::from_secs(1)..Duration::from_secs(16);
/// The time for which a reading of another member's clock is used.
const CLOCK_AGE_MAX: Duration = Duration::from_secs(60);
/// The largest drift between two clocks in that time: each is adjusted by at most 500 ppm.
const CLOCK_DRIFT_MAX: Duration = Duration::from_millis(60);
/// The number of answers that wait for the sender of a request. If one is dropped, the next repetition brings it again.
const ANSWERS_MAX: usize = 8;

/// The previous release sends this kind to a member whose attributes it does not have yet.
const REQUEST_WITHOUT_DEADLINE: u8 = 0;
const TAKEN: u8 = 1;
const REFUSED: u8 = 2;
const UNKNOWN: u8 = 3;
const REQUEST: u8 = 4;
const EXPIRED: u8 = 5;

/// Takes data that another member has sent.
#[async_trait]
pub trait Recipient: Send + Sync + 'static {
    /// Accepts the data, or returns the reason why not.
    async fn receive(&self, content: Bytes) -> Result<(), String>;

    /// Does the same, and returns a reply of a few bytes for [`Relay::ask`].
    async fn receive_and_reply(&self, content: Bytes) -> Result<Bytes, String> {
        self.receive(content).await.map(|()| Bytes::new())
    }
}

/// The reason why a member has not taken a request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Undelivered {
    /// The member has refused it. It may take it later.
    #[error("{0}")]
    Refused(String),
    /// The member has no such component. It is left out for a while.
    #[error("the member has no such component")]
    Unknown,
    /// The member has left the cluster, or has died. It may have taken the request before, but will not begin to take it
    /// later.
    #[error("the member is gone")]
    Gone,
}

/// The state of one component's relay.
struct Core {
    channel: String,
    recipient: Weak<dyn Recipient>,
    account: alloy_system::Account,
    requests: Questions<Answer>,
    clock: Clock,
    /// The clocks of other members. Each is behind by the time that its reading took to get here.
    clocks: Mutex<HashMap<NodeName, Clock>>,
    /// Members without the component, and the time until which they are left out.
    left_out: Mutex<HashMap<NodeName, Instant>>,
    seen: Mutex<Seen>,
    working_bytes: AtomicUsize,
}

/// A reading of a clock in milliseconds, and the moment of the reading.
#[derive(Clone, Copy)]
struct Clock {
    reading_ms: u64,
    read_at: Instant,
}

/// The answer to one copy of a request.
enum Answer {
    Final(Result<Bytes, Undelivered>),
    Expired,
}

/// Sends the data of one component to the members that own it. Cheap to clone.
#[derive(Clone)]
pub struct Relay {
    member: Arc<LocalMember>,
    room: Arc<Semaphore>,
    core: Arc<Core>,
}

/// The owners of keys in one view.
pub struct Route {
    view: Arc<View>,
    left_out: HashSet<usize>,
    me: Option<usize>,
}

/// The relays of all components of a member.
pub(crate) struct Relays {
    member: Arc<LocalMember>,
    by_component: Mutex<BTreeMap<Arc<str>, Arc<Core>>>,
    /// Limits the data that other members have not taken yet.
    room: Arc<Semaphore>,
}

impl Relays {
    pub(crate) fn new(member: Arc<LocalMember>) -> Self {
        Relays {
            member,
            by_component: Mutex::default(),
            room: Arc::new(Semaphore::new(SENT_KIB_MAX)),
        }
    }

    /// See [`Ownership::relay`](crate::Ownership::relay).
    pub(crate) fn relay(&self, component: &str, recipient: Weak<dyn Recipient>) -> Relay {
        let core = Arc::new(Core {
            channel: format!("{component}{RELAY}"),
            recipient,
            account: alloy_system::Account::current(),
            requests: Questions::new(),
            // The clock starts at a random time, so deadlines for an earlier process mean nothing here.
            clock: Clock {
                reading_ms: random() >> 2,
                read_at: Instant::now(),
            },
            clocks: Mutex::default(),
            left_out: Mutex::default(),
            seen: Mutex::default(),
            working_bytes: AtomicUsize::new(0),
        });
        lock(&self.by_component).insert(component.into(), core.clone());
        Relay {
            member: self.member.clone(),
            room: self.room.clone(),
            core,
        }
    }

    /// Handles a request or an answer of another member.
    pub(super) fn deliver_relayed(&self, component: &str, message: &Incoming) {
        let mut content = message.payload.clone();
        let (Ok(kind), Ok(id)) = (content.try_get_u8(), content.try_get_u64_le()) else {
            return;
        };
        let core = lock(&self.by_component).get(component).cloned();
        let answer = match kind {
            REQUEST_WITHOUT_DEADLINE => return self.take(core, message, id, None, content),
            REQUEST => {
                let Ok(deadline_ms) = content.try_get_u64_le() else {
                    return;
                };
                return self.take(core, message, id, Some(deadline_ms), content);
            }
            EXPIRED => {
                let (Some(core), Ok(reading_ms)) = (&core, content.try_get_u64_le()) else {
                    return;
                };
                let mut clocks = lock(&core.clocks);
                clocks.retain(|_, clock| clock.read_at.elapsed() < CLOCK_AGE_MAX);
                clocks.insert(
                    message.from.clone(),
                    Clock {
                        reading_ms,
                        read_at: Instant::now(),
                    },
                );
                Answer::Expired
            }
            TAKEN => Answer::Final(Ok(content)),
            UNKNOWN => Answer::Final(Err(Undelivered::Unknown)),
            _ => Answer::Final(Err(Undelivered::Refused(
                String::from_utf8_lossy(&content).into_owned(),
            ))),
        };
        if let Some(core) = core {
            core.requests.handle_answer(id, answer);
        }
    }

    fn take(
        &self,
        core: Option<Arc<Core>>,
        message: &Incoming,
        id: u64,
        deadline_ms: Option<u64>,
        content: Bytes,
    ) {
        let to = message.from.clone();
        let channel = message.channel.clone();
        let Some((core, recipient)) =
            core.and_then(|core| Some((core.clone(), core.recipient.upgrade()?)))
        else {
            return self.member.send(&to, &channel, encode(UNKNOWN, id, &[]));
        };
        let request = Request::new(to.as_str(), id);
        let known = lock(&core.seen).outcome(request);
        match known {
            Some(Outcome::Ended(result)) => {
                return self.member.send(&to, &channel, encode_result(id, &result));
            }
            // The answer follows when the request is taken.
            Some(Outcome::Running) => return,
            None => {}
        }
        let now_ms = core.clock.after(Duration::ZERO);
        let valid = now_ms..=core.clock.after(2 * VALIDITY.end);
        if deadline_ms.is_some_and(|deadline_ms| !valid.contains(&deadline_ms)) {
            return self
                .member
                .send(&to, &channel, encode(EXPIRED, id, &now_ms.to_le_bytes()));
        }
        lock(&core.seen).begin(request);
        let bytes = content.len();
        let has_room =
            core.working_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes <= WORKING_BYTES_MAX;
        let member = self.member.clone();
        let account = core.account.clone();
        alloy_system::spawn(account.scope(async move {
            let result = match has_room {
                true => recipient.receive_and_reply(content).await,
                false => Err("too many requests of other members are under way".to_owned()),
            };
            core.working_bytes.fetch_sub(bytes, Ordering::Relaxed);
            let answer = encode_result(id, &result);
            // A refusal is final, too: the sender gives the data to another member, while a copy may be on its way.
            lock(&core.seen).end(request, result);
            member.send(&to, &channel, answer);
        }));
    }
}

impl Clock {
    /// Returns what the clock will show after this time.
    fn after(&self, time: Duration) -> u64 {
        self.reading_ms
            .saturating_add((self.read_at.elapsed() + time).as_millis() as u64)
    }
}

impl Relay {
    /// Returns the owners of keys in the current view.
    pub fn route(&self) -> Route {
        let membership = self.member.membership();
        let view = membership.view();
        let now = Instant::now();
        let mut left_out = lock(&self.core.left_out);
        left_out.retain(|_, until| *until > now);
        let left_out = left_out
            .keys()
            .filter_map(|name| view.index_of(name))
            .collect();
        let me = view.index_of(membership.me());
        Route { view, left_out, me }
    }

    /// Sends data to a member, and waits until it has taken it. The content has at most
    /// [`REQUEST_BYTES_MAX`] bytes.
    pub async fn send(&self, to: &str, content: &[u8]) -> Result<(), Undelivered> {
        self.ask(to, content).await.map(drop)
    }

    /// Does the same as [`Relay::send`], and returns the result of [`Recipient::receive_and_reply`].
    pub async fn ask(&self, to: &str, content: &[u8]) -> Result<Bytes, Undelivered> {
        let Some(peers) = self.member.network() else {
            return Err(Undelivered::Gone);
        };
        let to = NodeName::from(to);
        let kib = content.len().div_ceil(1 << 10).min(SENT_KIB_MAX) as u32;
        let _room = self.room.acquire_many(kib).await.expect("never closed");
        let mut question = self.core.requests.open(ANSWERS_MAX);
        let id = question.id;
        let mut validity = VALIDITY.start;
        let mut interval = REPEAT_INTERVAL.start;
        // The time until which the member may take a copy that was sent.
        let mut expiry = None;
        // A silent member gets no new copy, because its deadline would delay the data for the next owner.
        let mut needs_copy = true;
        loop {
            let view = self.member.view();
            let answer = if view.index_of(&to).is_some() {
                let request = if let Some(clock) = self.clock_of(&to).filter(|_| needs_copy) {
                    needs_copy = false;
                    let request = encode_request(id, clock.after(validity), content);
                    expiry = Some(Instant::now() + validity + CLOCK_DRIFT_MAX);
                    request
                } else {
                    // A member that has the request answers as it did. Any other says "expired", with its time.
                    encode_request(id, 0, &[])
                };
                peers.cluster.send(&to, &self.core.channel, request);
                tokio::select! {
                    biased;
                    answer = question.answers.recv() => answer,
                    () = tokio::time::sleep(interval) => None,
                    () = self.is_gone(&to) => None,
                }
            } else if let Some(expiry) = expiry.filter(|expiry| *expiry > Instant::now()) {
                tokio::time::timeout_at(expiry.into(), question.answers.recv())
                    .await
                    .unwrap_or_default()
            } else {
                return Err(Undelivered::Gone);
            };
            match answer {
                Some(Answer::Final(result)) => {
                    if result == Err(Undelivered::Unknown) {
                        lock(&self.core.left_out).insert(to, Instant::now() + LEFT_OUT);
                    }
                    return result;
                }
                Some(Answer::Expired) => {
                    needs_copy = true;
                    if expiry.is_some() {
                        validity = (2 * validity).min(VALIDITY.end);
                    }
                }
                None => interval = (2 * interval).min(REPEAT_INTERVAL.end),
            }
        }
    }

    /// Waits until the view has another number than `epoch`.
    pub async fn changed(&self, epoch: u64) {
        self.member.membership().changed(epoch).await;
    }

    fn clock_of(&self, member: &NodeName) -> Option<Clock> {
        lock(&self.core.clocks)
            .get(member)
            .copied()
            .filter(|clock| clock.read_at.elapsed() < CLOCK_AGE_MAX)
    }

    /// Waits until the member is no longer in the view.
    async fn is_gone(&self, name: &NodeName) {
        self.member
            .until(|view| view.index_of(name).is_none())
            .await;
    }
}

impl Route {
    /// Returns the number of the view, which is higher after each change.
    pub fn epoch(&self) -> u64 {
        self.view.epoch()
    }

    /// Returns the index of the member that owns the key, or `None` if it is this member. If no member is active,
    /// each works on the data that it gets.
    pub fn owner(&self, key: u64) -> Option<usize> {
        let sharder = Rendezvous;
        let owner = if self.left_out.is_empty() {
            sharder.owner(key, &self.view)
        } else {
            let mut rank = Vec::new();
            sharder.rank(key, &self.view, self.view.members().len(), &mut rank);
            rank.into_iter()
                .find(|index| !self.left_out.contains(index))
        };
        owner.filter(|index| Some(*index) != self.me)
    }

    /// Returns the name of a member.
    pub fn name(&self, index: usize) -> &str {
        self.view.members()[index].node.name.as_str()
    }

    /// Returns the names and incarnations of the other members.
    pub fn others(&self) -> impl Iterator<Item = (&str, u64)> {
        let others = self
            .view
            .members()
            .iter()
            .enumerate()
            .filter(|(index, _)| Some(*index) != self.me);
        others.map(|(_, member)| (member.node.name.as_str(), member.node.incarnation))
    }

    /// Returns true if the member has passed the check at the join.
    pub fn is_admitted(&self, member: &str) -> bool {
        self.view.is_admitted(&NodeName::from(member))
    }

    /// Returns true if the same members own the same keys.
    pub fn is_same(&self, other: &Route) -> bool {
        self.epoch() == other.epoch() && self.left_out == other.left_out
    }

    pub(crate) fn without(mut self, is_unable: impl Fn(&NodeName) -> bool) -> Route {
        let members = self.view.members();
        self.left_out
            .extend((0..members.len()).filter(|index| is_unable(&members[*index].node.name)));
        self
    }

    /// Returns the route in which exactly those active members own keys whose names are accepted.
    pub fn among(mut self, accepts: impl Fn(&str) -> bool) -> Route {
        self.left_out = (0..self.view.members().len())
            .filter(|index| !accepts(self.name(*index)))
            .collect();
        self
    }
}

fn encode(kind: u8, id: u64, content: &[u8]) -> Bytes {
    [&[kind][..], &id.to_le_bytes(), content].concat().into()
}

fn encode_result(id: u64, result: &Result<Bytes, String>) -> Bytes {
    match result {
        Ok(reply) => encode(TAKEN, id, reply),
        Err(reason) => encode(REFUSED, id, reason.as_bytes()),
    }
}

fn encode_request(id: u64, deadline_ms: u64, content: &[u8]) -> Bytes {
    [
        &[REQUEST][..],
        &id.to_le_bytes(),
        &deadline_ms.to_le_bytes(),
        content,
    ]
    .concat()
    .into()
}
