//! The data of an endpoint that waits apart from the rest: series, streams and tenants that keep failing, and refused
//! data that is sent again. Each has a queue. All queues share one log in the folder `set-aside` of the endpoint's log.
//!
//! A record is one of `record.rs`, whose body begins with the key of its queue:
//!
//! ```text
//! | level u8 | hash u64, little-endian | body ...
//! ```
//! IMPORTANT: the hashes of series and streams are stored, so they must stay the same in later versions.
//!
//! | file | content |
//! | --- | --- |
//! | `set_aside/limits.rs` | the records that are dropped |
//! | `set_aside/names.rs` | the names of the queues |
//! | `set_aside/requests.rs` | the files with which a command asks the agent |

mod limits;
mod names;
mod requests;

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use alloy_wal::{Item, Position, Record};
use bytes::{Buf as _, BufMut as _, Bytes};
use tokio::sync::{Mutex as AsyncMutex, Notify};
use twox_hash::XxHash3_64;

use self::limits::Limits;
#[doc(hidden)]
pub use self::requests::{SetAsideFolder, SetAsideRequest};
use super::endpoint_log::{EndpointLog, first_group, now_ms};
use crate::settings::policy::Protocol;
use crate::{Error, LogLimits, LogState, Options, Piece, Policy};
use alloy_system::Reason;

/// The most queues of an endpoint, each with a task. If more series fail, everything waits.
const QUEUES_MAX: usize = 1000;

/// The reach of a queue. Items move only to a queue of a later level, which keeps their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Level {
    /// The items are not set aside.
    Lane = 0,
    Tenant = 1,
    /// A metric of one target or service, or the spans of a service.
    Kind = 2,
    /// A series, stream or trace.
    Series = 3,
    /// Refused data that is sent again. No other data waits behind it.
    Resent = 4,
}

/// The name of a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Key(Level, u64);

/// The queues of one endpoint.
pub(crate) struct SetAside {
    own: Arc<EndpointLog>,
    options: Options,
    policy: Policy,
    /// The log is created for the first record.
    log: OnceLock<Arc<EndpointLog>>,
    /// Locked from the write of records until they are in their queues.
    appending: AsyncMutex<()>,
    state: Mutex<State>,
    /// Notified when a queue has got records.
    pub(crate) changed: Notify,
}

#[derive(Default)]
struct State {
    queues: HashMap<Key, Queue>,
    limits: Limits,
    /// True after the records have gone back into the endpoint's own log.
    is_closed: bool,
}

#[derive(Default)]
struct Queue {
    /// The position and the number of items of each record.
    records: VecDeque<(Position, u32)>,
    /// The task of the queue has read the records before this position.
    read_end: Position,
    /// The target of the samples, or 0. `None`: there are several.
    source: Option<u64>,
    name: String,
    /// The endpoint's last answer.
    why: String,
    is_to_skip: bool,
}

impl Key {
    pub(crate) fn new(level: Level, scope: u64, hash: u64) -> Self {
        Key(level, scope.wrapping_add(hash))
    }

    pub(crate) fn level(self) -> Level {
        self.0
    }

    fn wrap(self, piece: Piece) -> Piece {
        let mut body = vec![self.0 as u8];
        body.put_u64_le(self.1);
        body.extend_from_slice(&piece.body);
        Piece {
            body: body.into(),
            // No other member sends these lines any more.
            origin: None,
            ..piece
        }
    }

    fn unwrap_record(record: &Bytes) -> Option<(Key, Piece)> {
        let (mut piece, _) = Piece::decode(record)?;
        let number = piece.body.try_get_u8().ok()?;
        let levels = [Level::Tenant, Level::Kind, Level::Series, Level::Resent];
        let level = levels.into_iter().find(|level| *level as u8 == number)?;
        Some((Key(level, piece.body.try_get_u64_le().ok()?), piece))
    }
}

impl SetAside {
    /// Finds the queues that an earlier run has left.
    pub(crate) fn open(
        own: Arc<EndpointLog>,
        options: &Options,
        policy: Policy,
    ) -> anyhow::Result<Self> {
        let set_aside = SetAside {
            own,
            options: options.clone(),
            policy,
            log: OnceLock::new(),
            appending: AsyncMutex::default(),
            state: Mutex::default(),
            changed: Notify::new(),
        };
        if set_aside.folder().path().exists() {
            let log = set_aside.open_log()?;
            let mut next = log.next_to_send(0);
            while next < log.written_end() {
                for item in log.read_now(next)? {
                    next = item.next();
                    match item {
                        Item::Record(record) if log.is_delivered(record.position) => {}
                        Item::Record(record) => set_aside.found(&log, &record),
                        Item::Gap(gap) => log.lost(gap),
                    }
                }
            }
        }
        Ok(set_aside)
    }

    pub(crate) fn folder(&self) -> SetAsideFolder {
        SetAsideFolder::of_log(&self.options.directory)
    }

    pub(crate) fn log(&self) -> Option<&Arc<EndpointLog>> {
        self.log.get()
    }

    pub(crate) fn state(&self) -> LogState {
        self.log().map(|log| log.state()).unwrap_or_default()
    }

    /// Returns the hash of a piece's tenant and backend. Items of different scopes never share a queue.
    pub(crate) fn scope(&self, piece: &Piece) -> u64 {
        let has_backends = self.options.endpoint.backends.is_some();
        let tenant = piece.tenant.as_deref().unwrap_or_default();
        XxHash3_64::oneshot_with_seed(if has_backends { piece.lane } else { 0 }, tenant.as_bytes())
    }

    /// Returns the queues behind which the items of this level have to wait.
    pub(crate) fn keys_below(&self, level: Level) -> HashSet<Key> {
        let state = self.lock();
        let keys = state.below(level).map(|(key, _)| *key);
        keys.collect()
    }

    /// Returns true if an item of this source may have to wait behind such a queue.
    pub(crate) fn may_hold(&self, level: Level, source: u64) -> bool {
        let state = self.lock();
        let mut sources = state.below(level).map(|(_, queue)| queue.source);
        sources.any(|known| known.is_none_or(|known| known == source))
    }

    /// Creates a queue for data that has got this answer. Returns false if there may be no further one.
    pub(crate) fn admit(&self, key: Key, why: &str) -> bool {
        let mut state = self.lock();
        let has_room = state.queues.len() < QUEUES_MAX || state.queues.contains_key(&key);
        let is_admitted = has_room && !state.is_closed;
        if is_admitted {
            state.queues.entry(key).or_default().why = why.to_owned();
        }
        is_admitted
    }

    /// Stores the pieces durably, and removes them from the list. After an error it has those that are not stored. `from`
    /// is the log whose account has their items, unless they are new.
    pub(crate) async fn append(
        self: &Arc<Self>,
        pieces: &mut Vec<(Key, Piece)>,
        from: Option<&EndpointLog>,
    ) -> anyhow::Result<()> {
        let _appending = self.appending.lock().await;
        anyhow::ensure!(!self.is_closed(), "the agent stops");
        let log = match self.log() {
            Some(log) => log.clone(),
            None => {
                let this = self.clone();
                alloy_system::spawn_blocking(move || this.open_log()).await??
            }
        };
        let written = self.write(&log, pieces, from).await;
        self.changed.notify_one();
        log.durable().await;
        Ok(written?)
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.lock().is_closed
    }

    /// Returns the queues that have records.
    pub(crate) fn keys(&self) -> Vec<Key> {
        let state = self.lock();
        let queues = state.queues.iter();
        let filled = queues.filter(|(_, queue)| !queue.records.is_empty() && !state.is_closed);
        filled.map(|(key, _)| *key).collect()
    }

    /// Lets [`SetAside::read`] begin with the first undelivered record of a queue again.
    pub(crate) fn rewind(&self, key: Key) {
        self.with_queue(key, |queue| queue.read_end = 0);
    }

    /// Returns the next records of a queue, until they have these bytes.
    pub(crate) async fn read(&self, key: Key, bytes_max: usize) -> Vec<(Position, Piece)> {
        let mut pieces = Vec::new();
        let mut bytes = 0;
        while bytes < bytes_max
            && let Some(log) = self.log()
            && let Some((position, items)) = self.with_queue(key, Queue::next).flatten()
        {
            let record = log.payload(position).await.ok();
            match record.as_ref().and_then(Key::unwrap_record) {
                _ if log.is_delivered(position) => {}
                Some((_, mut piece)) => {
                    // A slice would keep a whole buffer of the log in memory.
                    piece.body = Bytes::copy_from_slice(&piece.body);
                    bytes += (self.options.batching.form.weigh)(&piece.body);
                    pieces.push((position, piece));
                }
                None => log.undecodable(position, items.into(), "a record is damaged; dropped"),
            }
        }
        pieces
    }

    /// Forgets the delivered records of a queue, and the queue if these were all. Returns true if it is gone.
    pub(crate) fn prune(&self, key: Key) -> bool {
        let mut state = self.lock();
        let (Some(queue), Some(log)) = (state.queues.get_mut(&key), self.log()) else {
            return true;
        };
        let is_delivered = |(position, _): &mut (Position, u32)| log.is_delivered(*position);
        while queue.records.pop_front_if(is_delivered).is_some() {}
        queue.records.is_empty() && state.queues.remove(&key).is_some()
    }

    pub(crate) fn set_name(&self, key: Key, name: &str) {
        self.with_queue(key, |queue| name.clone_into(&mut queue.name));
    }

    pub(crate) fn set_answer(&self, key: Key, why: &str) {
        self.with_queue(key, |queue| why.clone_into(&mut queue.why));
    }

    /// Returns the last answer and the name of each queue that has failed, sorted.
    pub(crate) fn failing(&self) -> Vec<(String, String)> {
        let state = self.lock();
        let queues = state.queues.values();
        let failing = queues.filter(|queue| !queue.why.is_empty() && !queue.name.is_empty());
        let mut all = Vec::from_iter(failing.map(|queue| (queue.why.clone(), queue.name.clone())));
        all.sort_unstable();
        all
    }

    /// Returns the number of items that wait.
    pub(crate) fn items(&self) -> u64 {
        self.log().map_or(0, |log| log.account.unsettled())
    }

    /// Returns true once after a command has asked to give up the items that block the queue.
    pub(crate) fn take_request_to_skip(&self, key: Key) -> bool {
        self.with_queue(key, |queue| std::mem::take(&mut queue.is_to_skip)) == Some(true)
    }

    /// Returns the reason why the record at this position is dropped, if it is.
    pub(crate) fn reason_to_drop(&self, position: Position) -> Option<&'static Reason> {
        self.lock().limits.reason_to_drop(position)
    }

    /// Applies the limits of size and age, and the requests of commands. Returns true if there was a request.
    pub(crate) async fn maintain(&self) -> bool {
        let Some(log) = self.log() else { return false };
        let folder = self.folder();
        let request = alloy_system::spawn_blocking(move || folder.take_request()).await;
        let request = request.ok().flatten();
        let limit_bytes = self.own.state().limit_bytes;
        let State { queues, limits, .. } = &mut *self.lock();
        limits.apply(log.next_to_send(0), limit_bytes, self.options.log.max_age);
        match request {
            Some(SetAsideRequest::Drop) => limits.drop_all(),
            Some(SetAsideRequest::Skip) => {
                let failing = queues.values_mut().filter(|queue| !queue.why.is_empty());
                failing.for_each(|queue| queue.is_to_skip = true);
            }
            None => {}
        }
        request.is_some()
    }

    /// Returns true if the queues take less than half of their space.
    pub(crate) fn has_spare_room(&self) -> bool {
        let limit_bytes = self.own.state().limit_bytes;
        self.lock().limits.has_spare_room(limit_bytes)
    }

    /// Moves the records back into the endpoint's own log, as far as that has room, so that another member can adopt
    /// them. Nothing is set aside afterwards.
    pub(crate) async fn dissolve(&self) {
        let _appending = self.appending.lock().await;
        let mut keys = self.keys();
        self.lock().is_closed = true;
        let Some(log) = self.log() else { return };
        // A queue of a later level has the older items of a series.
        keys.sort_unstable_by(|one, other| other.cmp(one));
        for key in keys {
            self.rewind(key);
            while let Some((position, piece)) = self.read(key, 1).await.pop() {
                let Ok((end, round)) = self.own.append(std::slice::from_ref(&piece)) else {
                    return;
                };
                if self.own.written(end, &round).await.is_err() {
                    return;
                }
                log.account.move_to(&self.own.account, piece.items.into());
                log.acknowledge(position);
            }
        }
    }

    fn open_log(&self) -> anyhow::Result<Arc<EndpointLog>> {
        let mut options = self.options.clone();
        options.directory = self.folder().path().to_owned();
        options.batching.form.with_points = None;
        options.log = LogLimits {
            // `limits.rs` keeps the log much smaller, and a refusal would stop a lane.
            max_bytes: Some(self.own.state().limit_bytes.saturating_mul(2)),
            // A lane waits for each sync.
            sync_interval: Duration::ZERO,
            max_age: None,
            ..options.log
        };
        let segments = self.policy.segments;
        let log = EndpointLog::open_inner(&options, &self.own, segments, limits::WINDOW)?;
        Ok(self.log.get_or_init(|| Arc::new(log)).clone())
    }

    async fn write(
        &self,
        log: &EndpointLog,
        pieces: &mut Vec<(Key, Piece)>,
        from: Option<&EndpointLog>,
    ) -> Result<(), Error> {
        let mut wrapped = Vec::from_iter(pieces.iter().map(|(key, piece)| key.wrap(piece.clone())));
        while !wrapped.is_empty() {
            let count = first_group(&wrapped, self.options.log.batch_bytes());
            let (end, round) = log.append(&wrapped[..count])?;
            log.written(end, &round).await?;
            wrapped.drain(..count);
            for (position, (key, piece)) in (end - count as u64..).zip(pieces.drain(..count)) {
                match from {
                    Some(from) => from.account.move_to(&log.account, piece.items.into()),
                    None => log.count_accepted(piece.items.into()),
                }
                self.push(key, &piece, position, now_ms());
            }
        }
        Ok(())
    }

    fn found(&self, log: &EndpointLog, record: &Record) {
        log.found(record);
        match Key::unwrap_record(&record.payload) {
            Some((key, piece)) => self.push(key, &piece, record.position, record.stamp_ms),
            None => log.undecodable(record.position, 1, "a record is damaged; dropped"),
        }
    }

    fn push(&self, key: Key, piece: &Piece, position: Position, stamp_ms: u64) {
        let source = Protocol::of(&self.policy, self.options.endpoint.dialect).source(piece);
        let mut state = self.lock();
        state.limits.add(position, stamp_ms, piece.body.len());
        let queue = state.queues.entry(key).or_default();
        let is_only_source = queue.records.is_empty() || queue.source == Some(source);
        queue.source = (is_only_source && key.0 != Level::Tenant).then_some(source);
        queue.records.push_back((position, piece.items));
    }

    fn with_queue<T>(&self, key: Key, work: impl FnOnce(&mut Queue) -> T) -> Option<T> {
        self.lock().queues.get_mut(&key).map(work)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn below(&self, level: Level) -> impl Iterator<Item = (&Key, &Queue)> {
        let is_below = move |key: &Key| level < key.0 && key.0 != Level::Resent && !self.is_closed;
        self.queues.iter().filter(move |(key, _)| is_below(key))
    }
}

impl Queue {
    /// Returns the first record that the task has not read, which then counts as read.
    fn next(&mut self) -> Option<(Position, u32)> {
        let is_read = |(position, _): &(Position, u32)| *position < self.read_end;
        let record = *self.records.get(self.records.partition_point(is_read))?;
        self.read_end = record.0 + 1;
        Some(record)
    }
}
