//! The data of an endpoint that waits apart from the rest: tenants that keep failing, refused data that is sent again,
//! and the series and streams that an older release has set aside. It has a log of its own, in the folder `set-aside` of
//! the endpoint's log. `set_aside/requests.rs` has the files with which a command asks the agent.
//!
//! A record is one of `record.rs`, whose body has a prefix. The hash is part of the format, and is not read.
//!
//! ```text
//! | level u8 | hash of the tenant and the backend u64, little-endian | body ...
//! ```

mod requests;

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use alloy_wal::{Item, Position};
use bytes::BufMut as _;
use tokio::sync::Mutex as AsyncMutex;
use twox_hash::XxHash3_64;

pub use self::requests::{SetAsideFolder, SetAsideRequest};
use super::endpoint_log::{EndpointLog, Segments, first_group};
use crate::{Error, LogState, Options, Piece};
use alloy_formats::telemetry::lane_key;
use alloy_ownership::lock;

const PREFIX_BYTES: usize = 9;
/// The most records from the oldest one that waits. The reader needs about 60 bytes of memory for each.
const RECORDS_MAX: u64 = 1 << 20;
/// The window of the log. A tenant may be any number of records ahead of another.
const WINDOW: u64 = u64::MAX / 2;

/// The reason why a record is set aside. Stored records can also have 2 for a metric and 3 for a series or stream. Of the
/// levels 1 to 3, a higher one has the older items of a series.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Level {
    Tenant = 1,
    /// Refused data that is sent again. No data of the endpoint's own log waits behind it.
    Resent = 4,
}

/// A tenant, and the index of one of its lanes.
type LaneName = (Option<Arc<str>>, usize);

/// The data of one endpoint that is set aside.
pub(crate) struct SetAside {
    own: Arc<EndpointLog>,
    /// The options with which the log is opened and sent.
    pub(crate) options: Options,
    segments: Segments,
    /// The log is created for the first record.
    log: OnceLock<Arc<EndpointLog>>,
    /// The records of the levels 3 and 2, in the order in which they are sent. They come before all others.
    pub(crate) first_records: Vec<Position>,
    /// Locked while records are added, or go back into the endpoint's own log.
    appending: AsyncMutex<()>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The record of each lane that is sent last.
    last_records: HashMap<LaneName, Position>,
    /// A command has dropped the records before this position.
    dropped_end: Position,
    /// True after the records have gone back into the endpoint's own log.
    is_closed: bool,
}

impl SetAside {
    /// Finds the records that an earlier run has left.
    pub(crate) fn open(
        own: Arc<EndpointLog>,
        options: &Options,
        segments: Segments,
    ) -> anyhow::Result<Self> {
        let mut options = options.clone();
        options.directory = SetAsideFolder::of_log(&options.directory).path().into();
        options.clearance = None;
        options.batching.form.with_points = None;
        options.batching.deadline = Duration::ZERO;
        options.log.max_bytes = Some(own.state().limit_bytes);
        // A lane waits for each sync.
        options.log.sync_interval = Duration::ZERO;
        let mut set_aside = SetAside {
            own,
            options,
            segments,
            log: OnceLock::new(),
            first_records: Vec::new(),
            appending: AsyncMutex::default(),
            state: Mutex::default(),
        };
        if set_aside.options.directory.exists() {
            set_aside.find_records()?;
        }
        Ok(set_aside)
    }

    /// Returns the endpoint's own log.
    pub(crate) fn own(&self) -> &EndpointLog {
        &self.own
    }

    pub(crate) fn log(&self) -> Option<&Arc<EndpointLog>> {
        self.log.get()
    }

    pub(crate) fn state(&self) -> LogState {
        self.log().map(|log| log.state()).unwrap_or_default()
    }

    /// Returns the number of items that wait.
    pub(crate) fn items(&self) -> u64 {
        self.log().map_or(0, |log| log.account.unsettled())
    }

    /// Returns true if older data of the piece's lane waits here.
    pub(crate) fn precedes(&self, piece: &Piece) -> bool {
        self.has_lane(&self.lane_of(piece))
    }

    /// Returns true if data of any lane of the tenant waits here.
    pub(crate) fn has_tenant(&self, tenant: &Option<Arc<str>>) -> bool {
        let mut lanes = 0..self.options.batching.lanes.max(1);
        self.log().is_some() && lanes.any(|index| self.has_lane(&(tenant.clone(), index)))
    }

    fn has_lane(&self, lane: &LaneName) -> bool {
        let Some(log) = self.log() else { return false };
        let state = lock(&self.state);
        let last = state.last_records.get(lane);
        !state.is_closed && last.is_some_and(|position| !log.is_delivered(*position))
    }

    /// Returns true if the records take less than half of the limit of the endpoint's log.
    pub(crate) fn has_room(&self) -> bool {
        self.log().is_none_or(|log| {
            log.state().lag_bytes < self.own.state().limit_bytes / 2
                && log.written_end() - log.next_to_send(0) < RECORDS_MAX
        })
    }

    /// Stores the pieces durably, and removes them from the list. After an error it has those that are not stored. `from`
    /// is the log whose account has their items, unless they are new.
    pub(crate) async fn append(
        self: &Arc<Self>,
        level: Level,
        pieces: &mut Vec<Piece>,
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
        let written = self.write(&log, level, pieces, from).await;
        log.durable().await;
        Ok(written?)
    }

    pub(crate) fn is_closed(&self) -> bool {
        lock(&self.state).is_closed
    }

    /// Marks all records as dropped. Their lanes count and acknowledge them before the next try.
    pub(crate) fn drop_all(&self) {
        lock(&self.state).dropped_end = self.log().map_or(0, |log| log.written_end());
    }

    pub(crate) fn is_dropped(&self, position: Position) -> bool {
        position < lock(&self.state).dropped_end
    }

    /// Forgets the lanes whose records are delivered.
    pub(crate) fn prune(&self) {
        if let Some(log) = self.log() {
            let last_records = &mut lock(&self.state).last_records;
            last_records.retain(|_, position| !log.is_delivered(*position));
        }
    }

    /// Moves the records back into the endpoint's own log, as far as that has room, so that another member can adopt
    /// them. Nothing is set aside afterwards.
    pub(crate) async fn dissolve(&self) {
        let _appending = self.appending.lock().await;
        lock(&self.state).is_closed = true;
        let Some(log) = self.log() else { return };
        let first_records = self.first_records.iter().copied();
        for position in first_records.chain(log.next_to_send(0)..log.written_end()) {
            if log.is_delivered(position) {
                continue;
            }
            let record = log.payload(position).await.ok();
            let Some((piece, _)) = record.as_ref().and_then(Piece::decode) else {
                continue;
            };
            // IMPORTANT: the rest of its scrape is delivered, so in a shared lane the piece would count as a duplicate.
            let piece = Piece {
                lane: lane_key(piece.lane),
                ..without_prefix(piece)
            };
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

    fn open_log(&self) -> anyhow::Result<Arc<EndpointLog>> {
        let log = EndpointLog::open_inner(&self.options, &self.own, self.segments, WINDOW)?;
        Ok(self.log.get_or_init(|| Arc::new(log)).clone())
    }

    /// Counts the records of the log, and notes their order. The reader reports those that are damaged.
    fn find_records(&mut self) -> anyhow::Result<()> {
        let log = self.open_log()?;
        let mut records = Vec::new();
        let mut next = log.next_to_send(0);
        while next < log.written_end() {
            for item in log.read_now(next)? {
                next = item.next();
                if let Item::Record(record) = item
                    && !log.is_delivered(record.position)
                {
                    log.found(&record);
                    if let Some((piece, _)) = Piece::decode(&record.payload)
                        && let Some(level @ 1..=3) = piece.body.first().copied()
                    {
                        records.push((Reverse(level), record.position, self.lane_of(&piece)));
                    }
                }
            }
        }
        records.sort_unstable();
        for (Reverse(level), position, lane) in records {
            lock(&self.state).last_records.insert(lane, position);
            if level != Level::Tenant as u8 {
                self.first_records.push(position);
            }
        }
        Ok(())
    }

    async fn write(
        &self,
        log: &EndpointLog,
        level: Level,
        pieces: &mut Vec<Piece>,
        from: Option<&EndpointLog>,
    ) -> Result<(), Error> {
        let mut records = Vec::from_iter(pieces.iter().map(|one| self.with_prefix(level, one)));
        while !records.is_empty() {
            let count = first_group(&records, log.batch_bytes);
            let (end, round) = log.append(&records[..count])?;
            log.written(end, &round).await?;
            records.drain(..count);
            for (position, piece) in (end - count as u64..).zip(pieces.drain(..count)) {
                match from {
                    Some(from) => from.account.move_to(&log.account, piece.items.into()),
                    None => log.count_accepted(piece.items.into()),
                }
                if level == Level::Tenant {
                    let last_records = &mut lock(&self.state).last_records;
                    last_records.insert(self.lane_of(&piece), position);
                }
            }
        }
        Ok(())
    }

    fn with_prefix(&self, level: Level, piece: &Piece) -> Piece {
        let has_backends = self.options.endpoint.backends.is_some();
        let seed = if has_backends { piece.lane } else { 0 };
        let tenant = piece.tenant.as_deref().unwrap_or_default();
        let mut body = vec![level as u8];
        body.put_u64_le(XxHash3_64::oneshot_with_seed(seed, tenant.as_bytes()));
        body.extend_from_slice(&piece.body);
        Piece {
            body: body.into(),
            ..piece.clone()
        }
    }

    fn lane_of(&self, piece: &Piece) -> LaneName {
        let index = self.options.batching.index_of(piece.lane);
        (piece.tenant.clone(), index)
    }
}

/// Returns the piece that a record of the log stands for.
pub(crate) fn without_prefix(mut piece: Piece) -> Piece {
    piece.body = piece.body.split_off(PREFIX_BYTES.min(piece.body.len()));
    piece
}
