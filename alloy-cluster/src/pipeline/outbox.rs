//! [`Outbox`]: a [`Dispatcher`] with logs of its own. It uses the disk, but no network, no clock and no thread.
//!
//! | file in `outbox/` | content |
//! | --- | --- |
//! | `folder.rs`, `logs.rs`, `record.rs` | the logs |
//! | `reader.rs`, `queue.rs`, `requests.rs`, `reply.rs` | the way of the records to the sink |
//! | `key_progress.rs`, `sources.rs`, `checkpoint.rs`, `epochs.rs`, `unknown.rs` | the progress of keys, and the numbers of their records |
//! | `lags.rs` | the age of each key's undelivered records |
//! | `missing.rs`, `departure.rs` | the records that are gone with other members, and the end of an outbox |

pub(crate) mod checkpoint;
mod departure;
mod epochs;
mod folder;
mod key_progress;
#[cfg(feature = "tokio")]
mod lags;
mod logs;
mod missing;
mod queue;
mod reader;
mod record;
mod reply;
mod requests;
mod sources;
mod unknown;

use std::collections::BTreeSet;
use std::io;
use std::time::{Duration, Instant};

use alloy_wal::{Limit, Position};
use bytes::Bytes;

#[cfg_attr(not(feature = "testing"), allow(unreachable_pub))]
pub use self::checkpoint::Checkpoint;
use self::departure::Departure;
pub use self::folder::{Directory, LogFolder, Place};
pub use self::key_progress::KeyEvent;
use self::key_progress::KeyProgress;
#[cfg(feature = "tokio")]
pub(crate) use self::lags::Lags;
use self::logs::Logs;
use self::missing::Missing;
pub use self::record::Outgoing;
use self::record::{Header, Kind};
pub use self::reply::{KeyResult, Reply};
use self::requests::{Parts, Requests};
pub use self::requests::{Request, SinkOptions};
#[cfg_attr(not(feature = "testing"), allow(unreachable_pub))]
pub use self::sources::Recovery;
use self::sources::Sources;
use self::unknown::UnknownKeys;
use crate::dispatch::dispatcher::{
    Action, DeliveryOptions, DeliveryStatus, Dispatcher, LogName, LogSettings, OpenLog, Progress,
};
use crate::handover::KeyStatus;
use crate::membership::NodeName;
use crate::sharding::Key;

/// The interval at which the delivered records of other members are freed.
const FREE_INTERVAL: Duration = Duration::from_secs(10);
/// The time after which a log that has refused records counts as writable, although nothing was delivered.
const REFUSAL_MEMORY: Duration = Duration::from_secs(60);

/// The logs of one member for one destination. Records go in for any key, and come out in the order of each key,
/// whichever member has appended them. The [`Dispatcher`] has the promises.
///
/// [`Pipeline`](super::runner::Pipeline) runs an outbox with tokio. Any other program passes views, leases and messages to the
/// [dispatcher](Outbox::dispatcher_mut), calls [`advance`](Outbox::advance), and sends the
/// [requests](Outbox::poll_request). It also calls its [`Syncer`] several times a second, on another thread.
pub struct Outbox {
    dispatcher: Dispatcher,
    logs: Logs,
    own: OpenLog,
    requests: Requests,
    progress: KeyProgress,
    sources: Sources,
    unknown: UnknownKeys,
    missing: Missing,
    departure: Departure,
    /// The time at which the own log has last refused records, and the position up to which it was free then.
    refusal: Option<(Instant, Position)>,
    /// The failure of the own log, while it cannot write its records.
    unwritable: Option<Unwritable>,
    freed_at: Instant,
    has_probes: bool,
}

/// The time at which writes have begun to fail, and the last error.
struct Unwritable {
    since: Instant,
    lasted: Duration,
    error: alloy_wal::Error,
}

impl std::fmt::Debug for Outbox {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Outbox({:?})", self.dispatcher)
    }
}

/// Makes the records of an outbox durable, and frees those that are delivered.
#[derive(Debug, Clone)]
pub struct Syncer(OpenLog);

impl Syncer {
    /// Syncs once. `wall_ms` is the time of day, for the age limit of the log.
    ///
    /// # Errors
    /// The disk fails. The next call tries again.
    pub fn sync(&self, wall_ms: u64) -> alloy_wal::Result<()> {
        let wal = &self.0.wal;
        let watermarks = wal.watermarks();
        let synced = match watermarks.durable < watermarks.staged {
            true => wal.sync().map(drop),
            false => Ok(()),
        };
        wal.release(wall_ms).and(synced)
    }
}

impl Outbox {
    /// Opens the logs in a folder. The seed has to differ between all processes.
    ///
    /// # Errors
    /// The folder or one of its logs cannot be opened.
    pub fn open(
        now: Instant,
        me: NodeName,
        options: DeliveryOptions,
        seed: u64,
        folder: impl LogFolder,
    ) -> io::Result<Outbox> {
        let mut logs = Logs::new(Box::new(folder));
        let own = logs.open(Place::Own)?;
        let mut dispatcher = Dispatcher::new(now, me, options, seed);
        if let Some(saved) = logs.folder.load()? {
            // Without the state, records are at worst sent twice.
            dispatcher.restore(now, &saved);
        }
        let mut adopted = Vec::new();
        let mut copies = Vec::new();
        for place in logs.folder.list()? {
            match place {
                Place::Own => {}
                Place::Adopted(name) => adopted.push((name, logs.open(place)?)),
                Place::Copy(name) => copies.push((name, logs.open(place)?.size())),
            }
        }
        let mut settings = LogSettings::new(logs.folder.segment_bytes());
        settings.window = logs.folder.window();
        dispatcher.open(settings, own.clone(), adopted, copies);
        let mut requests = Requests::default();
        requests.options = SinkOptions::one_at_a_time();
        Ok(Outbox {
            dispatcher,
            logs,
            own,
            requests,
            sources: Sources::default(),
            unknown: UnknownKeys::default(),
            missing: Missing::default(),
            progress: KeyProgress::default(),
            departure: Departure::Staying,
            refusal: None,
            unwritable: None,
            freed_at: now,
            has_probes: true,
        })
    }

    /// Returns the dispatcher.
    pub fn dispatcher(&self) -> &Dispatcher {
        &self.dispatcher
    }

    /// Returns the dispatcher, for the inputs that concern the cluster and the clock. Its actions are for the outbox.
    pub fn dispatcher_mut(&mut self) -> &mut Dispatcher {
        &mut self.dispatcher
    }

    /// Returns the means to sync the own log.
    pub fn syncer(&self) -> Syncer {
        Syncer(self.own.clone())
    }

    /// Appends records for a key that moves between members, all or none. The `progress` of the key comes back as
    /// [`KeyEvent::Progress`] when these records are delivered or copied.
    ///
    /// # Errors
    /// The log is full or cannot be written. Nothing was appended.
    pub fn append(
        &mut self,
        now: Instant,
        key: Key,
        records: &[Bytes],
        progress: Option<Bytes>,
    ) -> alloy_wal::Result<()> {
        self.append_at(now, key, records, &[], progress)
    }

    /// Appends records for a key that only this member uses, such as a sender that pushes to it.
    ///
    /// # Errors
    /// The log is full or cannot be written. Nothing was appended.
    pub fn append_unshared(
        &mut self,
        now: Instant,
        key: Key,
        records: &[Bytes],
    ) -> alloy_wal::Result<()> {
        self.append_records(now, Header::new(Kind::Unshared, key), records, &[])
            .map(drop)
    }

    /// Ends the work on a key after [`Event::Stop`](crate::Event::Stop). [`KeyEvent::Stopped`] follows within 5 s.
    pub fn stop_key(&mut self, now: Instant, key: Key) {
        self.unknown.remove(key);
        if self.sources.stop(now, key) {
            return;
        }
        let watermarks = self.own.wal.watermarks();
        let end = if self.unwritable.is_some() {
            watermarks.written
        } else {
            watermarks.staged
        };
        self.progress.stop(now, key, end);
    }

    /// Forgets the progress of a key that still waits for its records, because the work on it has ended without a stop.
    pub fn forget_key(&mut self, key: Key) {
        self.progress.forget(key);
        self.sources.forget(key);
        self.unknown.remove(key);
    }

    /// Begins to leave, after all keys have stopped. The records are sent, or given to members that stay.
    pub fn leave(&mut self, now: Instant) {
        if self.departure == Departure::Staying {
            self.departure = Departure::Sending { since: now };
        }
    }

    /// Returns true if no record is left after [`leave`](Outbox::leave), and the other members know that. This may never
    /// happen, so the caller needs a deadline. Records that are left then are sent after the next start.
    pub fn has_left(&self) -> bool {
        self.departure == Departure::Done
    }

    /// Returns the next request about a key.
    pub fn poll_event(&mut self) -> Option<KeyEvent> {
        self.sources
            .events
            .pop_front()
            .or_else(|| self.progress.poll_event())
    }

    /// Returns true if this member should own no keys, because it cannot store or deliver. Pass it on to
    /// [`Handover::report_failure`](crate::Handover::report_failure) or
    /// [`report_success`](crate::Handover::report_success) about once a second.
    pub fn is_failing(&self) -> bool {
        self.unwritable.is_some() || self.refusal.is_some() || self.dispatcher.inability().is_some()
    }

    /// Returns the number of undelivered records that were found damaged, or that a limit has dropped.
    pub fn lost_records(&self) -> u64 {
        self.requests.counts().lost
    }

    /// Returns the state of delivery, without the number of owned keys.
    pub fn status(&self) -> DeliveryStatus {
        let counts = self.requests.counts();
        let mut status = DeliveryStatus {
            stored_records: counts.stored,
            refused_records: counts.refused,
            late_records: counts.late,
            lost_records: counts.lost,
            discarded_records: counts.discarded,
            missing_records: self.missing.records(),
            waiting_keys: self.unknown.len() as u64,
            failing_keys: Vec::from_iter(BTreeSet::from_iter(self.requests.failing_keys())),
            last_error: self.requests.last_error.clone(),
            ..self.dispatcher.status()
        };
        if let Some(unwritable) = &self.unwritable {
            // The log's cursor counts only written records.
            let watermarks = self.own.wal.watermarks();
            status.backlog_records += watermarks.staged - watermarks.written;
            status.backlog_age = status.backlog_age.max(unwritable.lasted);
            status.last_error = self.write_error();
        }
        status
    }

    /// Writes what is appended, and does all work that is due. Call it after inputs, and at the dispatcher's
    /// [deadline](Dispatcher::poll_deadline).
    pub fn advance(&mut self, now: Instant) {
        let watermarks = self.own.wal.watermarks();
        self.write(now);
        self.refusal.take_if(|(at, released)| {
            watermarks.released > *released || now >= *at + REFUSAL_MEMORY
        });
        let progress = Progress {
            is_unwritable: self.unwritable.is_some(),
            ..self.requests.progress()
        };
        self.dispatcher.set_progress(now, progress);
        self.progress.advance(now, &self.own, &mut self.dispatcher);
        let is_in_flight = |key| self.requests.has_key_in_flight(key);
        self.sources
            .advance(now, self.dispatcher.stamp(now), &self.own, is_in_flight);
        self.unknown
            .set_members(now, self.dispatcher.view().members().len());
        self.missing
            .follow(self.dispatcher.backlogs(), self.dispatcher.view());
        if self.departure != Departure::Staying {
            self.departure
                .advance(now, &mut self.dispatcher, progress.is_failing);
        }
        loop {
            self.dispatcher.advance(now);
            let mut has_acted = false;
            while let Some(action) = self.dispatcher.poll_action() {
                has_acted |= self.act(now, action);
            }
            if !has_acted {
                break;
            }
        }
        if now >= self.freed_at + FREE_INTERVAL {
            self.freed_at = now;
            self.logs.free();
            for copy in std::mem::take(&mut self.logs.unadopted) {
                if self.dispatcher.is_reclaimed(copy) {
                    self.logs.remove_unadopted(copy);
                } else {
                    self.act(now, Action::Adopt(copy));
                }
            }
        }
    }

    /// Returns the next request, unless one is in flight. A request that fails is repeated.
    pub fn poll_request(&mut self, now: Instant) -> Option<Request> {
        let (requests, mut parts) = self.split(now);
        requests.poll(&mut parts)
    }

    /// Reports the end of a request. `is_taken` is false if it has to be repeated.
    pub fn handle_answer(&mut self, now: Instant, id: u64, is_taken: bool) {
        self.handle_reply(now, id, is_taken.into());
    }
}

/// The calls with which a pipeline numbers its records and sends several requests. They are no API.
#[doc(hidden)]
impl Outbox {
    /// Sets the size and the number of requests.
    pub fn set_sink_options(&mut self, options: SinkOptions) {
        self.requests.options = options;
    }

    /// Sends no request without records, which a sink would report as stored without asking its destination.
    pub fn turn_off_probes(&mut self) {
        self.has_probes = false;
        self.dispatcher.do_without_probes();
    }

    /// Returns true if a key that has started without a state may be read from its beginning. Ask again
    /// until it may, or until the key stops.
    pub fn is_key_new(&mut self, now: Instant, status: &KeyStatus) -> bool {
        self.unknown
            .set_members(now, self.dispatcher.view().members().len());
        self.unknown
            .is_new(now, status, self.dispatcher.has_contact())
    }

    /// Numbers the records of a key from this checkpoint on. Its states are checkpoints from now on. Returns the new epoch.
    pub fn start_key(
        &mut self,
        now: Instant,
        key: Key,
        checkpoint: Checkpoint,
        recovery: Recovery,
    ) -> u64 {
        self.forget_key(key);
        let stamp_ms = self.dispatcher.stamp(now);
        let offset = epochs::offset(self.dispatcher.backlogs().incarnations_up_to_own());
        self.sources
            .start(key, checkpoint, recovery, stamp_ms, offset);
        self.sources.header(key).epoch
    }

    /// Appends records with their positions in the source. There are none, unless the key runs with [`Recovery::Positions`].
    pub fn append_at(
        &mut self,
        now: Instant,
        key: Key,
        records: &[Bytes],
        positions: &[u64],
        progress: Option<Bytes>,
    ) -> alloy_wal::Result<()> {
        let end = self.append_records(now, self.sources.header(key), records, positions)?;
        if let Some(progress) = self
            .sources
            .handle_appended(key, records.len(), end, progress)
        {
            self.progress.push(end, key, progress);
        }
        Ok(())
    }

    /// Appends the one record of a slot. It is dropped if another member is known to have delivered that slot.
    pub fn append_slot(
        &mut self,
        now: Instant,
        key: Key,
        slot: u64,
        record: Bytes,
    ) -> alloy_wal::Result<()> {
        let header = Header {
            epoch: 1,
            sequence: slot,
            ..Header::new(Kind::Slot, key)
        };
        self.append_records(now, header, &[record], &[]).map(drop)
    }

    /// Returns the next key that has to start again from its state.
    pub fn poll_rewind(&mut self) -> Option<Key> {
        self.sources.rewinds.pop()
    }

    /// Returns the numbers of the requests that are neither answered nor given up.
    pub fn requests_in_flight(&self) -> Vec<u64> {
        self.requests.ids().collect()
    }

    /// Reports the end of a request.
    pub fn handle_reply(&mut self, now: Instant, id: u64, reply: Reply) {
        let (requests, mut parts) = self.split(now);
        requests.handle_reply(&mut parts, id, reply);
    }
}

#[cfg(feature = "tokio")]
impl Outbox {
    /// Returns the sequences of the records that the next start of the key would read again, while it runs.
    pub(super) fn undelivered(&self, key: Key) -> Option<std::ops::Range<u64>> {
        self.sources.undelivered(key)
    }

    pub(super) fn new_lags(&self) -> Lags {
        Lags::new(self.own.clone())
    }

    /// Returns the keys of a request that this reply does not report as stored.
    pub(super) fn unstored_keys(&self, id: u64, reply: &Reply) -> Vec<(Key, KeyResult)> {
        let results = self
            .requests
            .keys_of(id)
            .map(|key| (key, reply.result(key)));
        results
            .filter(|(_, result)| *result != KeyResult::Stored)
            .collect()
    }

    pub(super) fn set_error(&mut self, error: String) {
        self.requests.last_error = Some(error);
    }

    /// Returns the failing keys if the own log is full, and most of its records are delivered but cannot be freed.
    pub(super) fn keys_that_pin_the_log(&self) -> Vec<Key> {
        let cursor = self.own.cursor();
        if self.refusal.is_none() || cursor.ahead <= cursor.lag_records {
            return Vec::new();
        }
        self.requests.failing_keys().collect()
    }
}

impl Outbox {
    /// Returns the reason why the own log cannot write its records, while that lasts.
    pub(super) fn write_error(&self) -> Option<String> {
        let error = &self.unwritable.as_ref()?.error;
        Some(format!("the log cannot be written: {error}"))
    }

    /// Writes the appended records, and notes a failure.
    fn write(&mut self, now: Instant) {
        let watermarks = self.own.wal.watermarks();
        let since = self.unwritable.take().map_or(now, |last| last.since);
        if watermarks.written < watermarks.staged
            && let Err(error) = self.own.wal.write()
        {
            let lasted = now - since;
            self.unwritable = Some(Unwritable {
                since,
                lasted,
                error,
            });
            self.requests.last_error = self.write_error();
        }
    }

    fn split(&mut self, now: Instant) -> (&mut Requests, Parts<'_>) {
        let parts = Parts {
            now,
            logs: &self.logs,
            dispatcher: &mut self.dispatcher,
            sources: &mut self.sources,
        };
        (&mut self.requests, parts)
    }

    fn append_records(
        &mut self,
        now: Instant,
        mut header: Header,
        records: &[Bytes],
        positions: &[u64],
    ) -> alloy_wal::Result<Position> {
        let wal = &self.own.wal;
        if let Some(unwritable) = &self.unwritable {
            return Err(copy_of(&unwritable.error));
        }
        let mut encoded = Vec::with_capacity(records.len());
        for (index, content) in records.iter().enumerate() {
            header.position = positions.get(index).copied();
            encoded.push(header.encode(content));
            header.sequence += 1;
        }
        let batch: Vec<&[u8]> = encoded.iter().map(Vec::as_slice).collect();
        let append = || wal.append(&batch, self.dispatcher.stamp(now));
        let appended = match append() {
            // The jobs of one turn can have more records than the log keeps unwritten.
            Err(alloy_wal::Error::Full {
                limit: Limit::Staging,
                ..
            }) if wal.write().is_ok() => append(),
            appended => appended,
        };
        if appended.as_ref().is_err_and(alloy_wal::Error::is_full) {
            self.refusal = Some((now, wal.watermarks().released));
        }
        Ok(appended?.end)
    }

    /// Carries out an action. Returns false if it has failed and would be asked for again at once.
    fn act(&mut self, now: Instant, action: Action) -> bool {
        let dispatcher = &mut self.dispatcher;
        match action {
            Action::Resume(log) => self.requests.resume(log, &self.logs),
            Action::Pause { log, is_urgent } => self.requests.pause(log, is_urgent, dispatcher),
            Action::Probe => self.requests.wants_probe = self.has_probes,
            Action::Index { log, from } => {
                let read = logs::read_heads(self.logs.sent(log), from);
                let (heads, next) = read.unwrap_or((Vec::new(), from));
                dispatcher.handle_indexed(log, &heads, next);
                return next > from;
            }
            Action::Read { log, from, .. } => {
                dispatcher.handle_read(
                    now,
                    log,
                    from,
                    logs::read_copied(self.logs.sent(log), from),
                );
            }
            Action::Release { log, records } => {
                // The other member has all records but those that are replayed, whose keys start again.
                let end = records.end.min(self.logs.sent(log).end());
                logs::acknowledge_all(self.logs.sent(log), std::iter::once(0..end).collect());
                dispatcher.handle_released(log);
            }
            Action::Store {
                copy,
                records,
                delivered,
            } => {
                let stored = self
                    .logs
                    .store(copy, &records, delivered, dispatcher.stamp(now));
                dispatcher.handle_stored(copy, stored.map_err(|error| error.to_string()));
            }
            Action::Adopt(copy) => dispatcher.handle_adopted(copy, self.logs.adopt(copy)),
            // The next start finds a log that could not be deleted, and tries again.
            Action::RemoveCopy(copy) => _ = self.logs.remove(Place::Copy(copy)),
            Action::RemoveLog(copy) => _ = self.logs.remove(Place::Adopted(copy)),
            Action::Save(state) => dispatcher.handle_saved(self.logs.folder.save(&state).is_ok()),
        }
        true
    }
}

/// Returns the error of a write once more, for an append that is refused because of it.
fn copy_of(error: &alloy_wal::Error) -> alloy_wal::Error {
    let (operation, name, source) = match error {
        alloy_wal::Error::Io {
            operation,
            name,
            source,
        } => (
            *operation,
            name.clone(),
            io::Error::new(source.kind(), source.to_string()),
        ),
        _ => (
            "write",
            "the log".to_owned(),
            io::Error::other(error.to_string()),
        ),
    };
    alloy_wal::Error::Io {
        operation,
        name,
        source,
    }
}

impl From<LogName> for Place {
    fn from(name: LogName) -> Place {
        match name {
            LogName::Own => Place::Own,
            LogName::Adopted(copy) => Place::Adopted(copy),
        }
    }
}
