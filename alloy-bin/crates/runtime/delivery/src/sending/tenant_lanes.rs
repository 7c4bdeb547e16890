//! The lanes of one tenant in one log, and the memory for their records. All tenants share the log's memory, and each
//! has a small reserve, so that no tenant can take everything. One that fails alone gets only its reserve.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use alloy_wal::Position;
use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::extra_requests::TenantRequests;
use super::lane::{Lane, Pending};
use super::light_load::due_lane;
use super::routes::Tenant;
use super::sample_times::{Entry, SampleTimes, TOGETHER_MS, Times};
use super::sender::Sender;
use crate::Piece;
use alloy_ownership::lock;

/// Maximum number of records in the shared memory. The log's window is eight times as large.
const IN_FLIGHT_MAX: usize = 8192;
/// The shared memory is this many times as large as the reserve of a tenant: 8 MiB and 256 KiB for Loki.
const RESERVES: usize = 32;

/// An amount of memory for records. A record that is larger takes all of it.
#[derive(Clone)]
pub(crate) struct Room {
    bytes: usize,
    free: Arc<Semaphore>,
}

impl Room {
    /// Creates the memory that the tenants of a log share.
    pub(crate) fn shared(log: &Sender) -> Self {
        Room::new(
            log.options
                .batching
                .in_flight_bytes
                .clamp(IN_FLIGHT_MAX, u32::MAX as usize),
        )
    }

    fn new(bytes: usize) -> Self {
        Room {
            bytes,
            free: Arc::new(Semaphore::new(bytes)),
        }
    }

    async fn take(&self, bytes: usize) -> OwnedSemaphorePermit {
        self.free
            .clone()
            .acquire_many_owned(bytes.min(self.bytes) as u32)
            .await
            .expect("never closed")
    }

    fn try_take(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.free
            .clone()
            .try_acquire_many_owned(bytes.min(self.bytes) as u32)
            .ok()
    }
}

/// The room that a record needs in the lanes.
#[derive(Clone, Copy)]
pub(crate) struct Need {
    bytes: usize,
    /// The times of a record that has to stay near the others in time.
    times: Option<Times>,
}

/// The room that a record has in the lanes, until this is dropped.
pub(super) struct Claim {
    _memory: OwnedSemaphorePermit,
    _time: Option<Entry>,
    _counted: Arc<()>,
}

/// The lanes of one tenant. Their tasks end when this is dropped and they have no request.
pub(crate) struct TenantLanes {
    log: Arc<Sender>,
    tenant: Tenant,
    tasks: Arc<Mutex<JoinSet<()>>>,
    /// Each lane that has got a record. The last lane is for late records.
    lanes: Vec<Option<Arc<Lane>>>,
    /// Each record in a lane has a clone of this. The last record of a lane can be delivered before earlier ones.
    records: Arc<()>,
    ended: CancellationToken,
    requests: Arc<TenantRequests>,
    times: Arc<SampleTimes>,
    shared: Room,
    reserve: Option<Room>,
    /// The records that wait on the disk for room. The window of the log limits their number.
    pub(crate) deferred: BTreeMap<Position, Need>,
    /// The records that are behind the high-water marks of their keys, and are in no lane yet.
    pub(crate) late: BTreeSet<Position>,
}

impl TenantLanes {
    pub(crate) fn new(
        log: Arc<Sender>,
        tenant: Tenant,
        tasks: Arc<Mutex<JoinSet<()>>>,
        shared: Room,
    ) -> Self {
        TenantLanes {
            lanes: vec![None; log.options.batching.lanes.max(1) + 1],
            records: Arc::default(),
            late: BTreeSet::new(),
            ended: log.delivery.closing.child_token(),
            requests: TenantRequests::new(
                log.delivery.options.policy.requests_max.unwrap_or(1),
                log.options.endpoint.timeout,
            ),
            // The stamps of data that is set aside are those of its move.
            times: SampleTimes::new(if log.delivery.is_aside {
                0
            } else {
                TOGETHER_MS
            }),
            reserve: log
                .delivery
                .options
                .policy
                .has_tenants
                .then(|| Room::new(shared.bytes / RESERVES)),
            deferred: BTreeMap::new(),
            log,
            tenant,
            tasks,
            shared,
        }
    }

    pub(crate) fn need(&self, position: Position, stamp_ms: u64, piece: &Piece) -> Need {
        let bytes = (self.log.options.batching.form.weigh)(&piece.body);
        // Metadata has no time, and nothing waits for late records.
        let has_time = self.log.delivery.options.policy.has_samples
            && piece.items > 0
            && !self.late.contains(&position);
        Need {
            bytes: bytes.max(self.shared.bytes / IN_FLIGHT_MAX),
            times: has_time.then_some(Times {
                sample_ms: piece.newest_ms,
                stamp_ms,
            }),
        }
    }

    /// Returns true if the record has to wait for older samples. Their lane then does not wait for its request to fill up.
    pub(crate) fn waits_for_older(&self, need: Need) -> bool {
        let behind = need.times.and_then(|times| self.times.lane_behind(times));
        let lane = behind.and_then(|index| self.lanes[index].as_ref());
        lane.inspect(|lane| lane.hurry()).is_some()
    }

    pub(crate) fn try_room(&self, need: Need) -> Option<OwnedSemaphorePermit> {
        if self.waits_for_older(need) {
            return None;
        }
        let Some(reserve) = &self.reserve else {
            return self.shared.try_take(need.bytes);
        };
        if !self.log.delivery.is_aside && self.log.delivery.fails_alone(&self.tenant) {
            return reserve.try_take(need.bytes);
        }
        let shared = self.shared.try_take(need.bytes);
        shared.or_else(|| reserve.try_take(need.bytes))
    }

    pub(crate) async fn room(&self, need: Need) -> OwnedSemaphorePermit {
        while self.waits_for_older(need) {
            self.times.advanced.notified().await;
        }
        let size = need.bytes;
        let Some(reserve) = &self.reserve else {
            return self.shared.take(size).await;
        };
        tokio::select! {
            room = self.shared.take(size) => room,
            room = reserve.take(size) => room,
        }
    }

    /// Puts a record into its lane.
    pub(crate) fn push(
        &mut self,
        position: Position,
        stamp_ms: u64,
        mut piece: Piece,
        room: OwnedSemaphorePermit,
    ) {
        if !piece.body.is_unique() {
            // The body is a part of a larger buffer, which it would keep until it is delivered. The records
            // of a slow lane come from many such buffers.
            piece.body = Bytes::copy_from_slice(&piece.body);
        }
        if let (Some(clearance), Some(origin)) = (self.log.clearance(), &piece.origin) {
            clearance.waits(origin);
        }
        let delivery = &self.log.delivery;
        let times = self.need(position, stamp_ms, &piece).times;
        times.inspect(|times| delivery.pacing.handle_record(*times));
        let is_late = self.late.remove(&position);
        let index = if is_late {
            self.lanes.len() - 1
        } else {
            self.log.options.batching.index_of(piece.lane)
        };
        self.deferred.remove(&position);
        let lane = self.lanes[index].get_or_insert_with(|| {
            let mut lane = Lane::new(self.requests.clone());
            lane.is_late = is_late;
            let lane = Arc::new(lane);
            let log = self.log.clone();
            let own = lane.clone();
            let ended = self.ended.clone();
            let mut tasks = lock(&self.tasks);
            while tasks.try_join_next().is_some() {}
            tasks.spawn(alloy_system::essential(async move {
                own.run(&log, ended).await
            }));
            lane
        });
        self.log.endpoint_log.account.read(piece.items.into());
        lane.push(Pending {
            is_intact: position >= self.log.first_new.load(Ordering::Relaxed),
            _room: Some(Claim {
                _memory: room,
                _time: times.map(|times| self.times.add(position, times, index)),
                _counted: self.records.clone(),
            }),
            ..Pending::new(position, stamp_ms, piece)
        });
        let deadline = self.log.options.batching.deadline;
        if delivery.options.policy.has_series
            && let Some(lane) = due_lane(&self.lanes, delivery.items_max(), deadline)
        {
            lane.hurry();
        }
    }

    /// Sends the queued records without waiting for requests to fill up.
    pub(crate) fn hurry(&self) {
        self.lanes.iter().flatten().for_each(|lane| lane.hurry());
    }

    /// Returns true if all records are delivered.
    pub(crate) fn is_idle(&self) -> bool {
        self.deferred.is_empty() && Arc::strong_count(&self.records) == 1
    }
}

impl Drop for TenantLanes {
    fn drop(&mut self) {
        self.ended.cancel();
    }
}
