//! Reads the log from the first record that is not acknowledged, and fills the lanes of each tenant.

mod failing_tenants;

use std::collections::{HashMap, HashSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use alloy_wal::{Item, Position, Record};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::routes::Tenant;
use super::sender::Sender;
use super::tenant_lanes::{Room, TenantLanes};
use crate::Piece;
use alloy_cluster::delivery::{Admission, Order};
use alloy_cluster::timeouts::IDLE_INTERVAL;

/// The wait for more records after the first one, if requests wait much longer than this to fill up. Each look into
/// the log wakes a thread, which costs as much as reading a small record.
const GATHERING: Duration = Duration::from_millis(100);
/// A shorter wait while much is written, because the log keeps only some of the newest records in memory.
const SHORT_GATHERING: Duration = Duration::from_millis(20);
/// Number of bytes between two waits from which the next one is shorter.
const MANY_BYTES: usize = 256 << 10;

/// The interval at which held and deferred records are checked again.
const HELD_INTERVAL: Duration = Duration::from_millis(25);
/// The longest wait for memory if a log has only one tenant at the moment. A deferred record has to be read twice.
const ROOM_PATIENCE: Duration = Duration::from_secs(1);
/// The most tenants with undelivered records in memory. The log is not read past a record of a further one.
const TENANTS_MAX: usize = 1024;
/// The interval at which the lanes of tenants without records are removed.
const SWEEP_INTERVAL: Duration = Duration::from_secs(600);

/// Reads the log into the lanes. Waits while too much data is being sent.
pub(crate) struct Reader {
    log: Arc<Sender>,
    tasks: Arc<Mutex<JoinSet<()>>>,
    room: Room,
    tenants: HashMap<Tenant, TenantLanes>,
    swept: Instant,
    /// True if a record for which there is no memory may be deferred, so that the log is read past it.
    may_defer: bool,
    /// True if a tenant may have deferred records.
    has_deferred: bool,
    /// The bytes that were read since the last wait for more.
    gathered: usize,
    /// True if the tenants have to be checked even if no further record comes.
    is_watching: bool,
    /// The oldest undelivered record with its tenant, as far as it was looked up.
    oldest: Option<(Position, Tenant)>,
}

impl Reader {
    /// Creates a reader that adds the tasks of the lanes to `tasks`.
    pub(crate) fn new(log: Arc<Sender>, tasks: Arc<Mutex<JoinSet<()>>>) -> Self {
        let room = Room::shared(&log);
        let swept = Instant::now();
        Reader {
            log,
            tasks,
            room,
            tenants: HashMap::new(),
            swept,
            may_defer: false,
            has_deferred: false,
            gathered: 0,
            is_watching: false,
            oldest: None,
        }
    }

    /// Reads forever.
    pub(crate) async fn run(mut self) {
        let log = self.log.clone();
        let Sender {
            endpoint_log,
            delivery,
            ..
        } = &*log;
        let first_records = self.read_first_records().await;
        // Deferred records are sent in the order of the log, which is not that of the first ones.
        self.may_defer = delivery.options.policy.has_tenants;
        let mut next: Position = 0;
        let mut checked = Instant::now();
        let mut tenants_checked = checked;
        let has_tenants = delivery.options.policy.has_tenants && !delivery.is_aside;
        loop {
            if has_tenants && tenants_checked.elapsed() >= IDLE_INTERVAL {
                tenants_checked = Instant::now();
                self.check_failing_tenants(next).await;
            }
            if checked.elapsed() >= HELD_INTERVAL {
                checked = Instant::now();
                self.read_released().await;
                self.read_deferred().await;
            }
            next = endpoint_log.next_to_send(next);
            if !endpoint_log.is_in_window(next) {
                tokio::time::sleep(HELD_INTERVAL).await;
                continue;
            }
            let stored = endpoint_log.account.stored();
            let items = endpoint_log.read(next).await;
            if items.is_empty() {
                if next >= endpoint_log.written_end()
                    && !self.has_deferred
                    && !delivery.gate.is_holding()
                {
                    endpoint_log.caught_up(stored);
                }
                self.wait_for(next).await;
            }
            for item in items {
                let end = item.next();
                if !endpoint_log.is_in_window(end - 1) && endpoint_log.next_to_send(0) < next {
                    tokio::time::sleep(HELD_INTERVAL).await;
                    break;
                }
                match item {
                    Item::Record(record) if endpoint_log.is_delivered(record.position) => {}
                    Item::Record(record) if endpoint_log.is_abandoned(record.position) => {
                        endpoint_log.acknowledge(record.position)
                    }
                    Item::Record(record) if first_records.contains(&record.position) => {}
                    Item::Record(record) => self.handle_new(record).await,
                    Item::Gap(gap) => endpoint_log.lost(gap),
                }
                next = end;
                self.is_watching = has_tenants;
            }
        }
    }

    /// Reads the records that are set aside and have to be sent before earlier ones. Returns their positions.
    async fn read_first_records(&mut self) -> HashSet<Position> {
        let log = self.log.clone();
        let mut read = HashSet::new();
        if !log.delivery.is_aside {
            return read;
        }
        for &position in &log.set_aside().first_records {
            if !log.endpoint_log.is_delivered(position)
                && let Ok(record) = log.endpoint_log.record(position).await
            {
                self.push(record, Order::Next).await;
                read.insert(position);
            }
        }
        read
    }

    /// Waits until the log has a record at this position, or until held records have to be checked.
    async fn wait_for(&mut self, position: Position) {
        let written = self.log.endpoint_log.written_behind(position);
        // Errors mean that the time is over.
        if self.has_deferred || self.log.delivery.gate.is_holding() {
            let _ = tokio::time::timeout(HELD_INTERVAL, written).await;
            return;
        }
        if !self.is_watching {
            written.await;
        } else if tokio::time::timeout(IDLE_INTERVAL, written).await.is_err() {
            return;
        }
        let gathering = if std::mem::take(&mut self.gathered) < MANY_BYTES {
            GATHERING
        } else {
            SHORT_GATHERING
        };
        let gathering = gathering.min(self.log.options.batching.deadline / 10);
        if gathering >= SHORT_GATHERING {
            let _ = tokio::time::timeout(gathering, self.log.hurry.notified()).await;
        }
    }

    /// Handles a record that is read for the first time.
    async fn handle_new(&mut self, record: Record) {
        self.log.endpoint_log.found(&record);
        if let Some(files) = &self.log.delivery.files
            && let Some((
                Piece {
                    origin: Some(origin),
                    tenant,
                    ..
                },
                _,
            )) = Piece::decode(&record.payload)
        {
            files.read(record.position, origin, tenant);
        }
        match self.log.delivery.gate.admit(&record) {
            Admission::Send => self.push(record, Order::Next).await,
            Admission::Hold => {}
            Admission::HandedOver => self.log.release(&record),
        }
    }

    /// Reads the held records that may be sent now. They do not wait for requests to fill up, because other members may
    /// be waiting for them in turn.
    async fn read_released(&mut self) {
        let endpoint_log = self.log.endpoint_log.clone();
        let released = self.log.delivery.gate.release();
        let mut positions = released.as_slice();
        while let Some((first, _)) = positions.first() {
            for item in endpoint_log.read(*first).await {
                let wanted = positions.split_off(
                    ..positions.partition_point(|(position, _)| *position < item.next()),
                );
                match (item, wanted) {
                    // A limit may have dropped them in the meantime.
                    (_, Some(wanted))
                        if wanted
                            .iter()
                            .all(|(position, _)| endpoint_log.is_delivered(*position)) => {}
                    (Item::Record(record), Some([(_, Order::Duplicate)])) => {
                        self.log.release(&record)
                    }
                    (Item::Record(record), Some([(_, Order::Late)])) => {
                        self.push(record, Order::Late).await
                    }
                    (Item::Record(record), _) => self.push(record, Order::Next).await,
                    (Item::Gap(gap), _) => endpoint_log.lost(gap),
                }
            }
        }
        if !released.is_empty() {
            self.tenants.values().for_each(TenantLanes::hurry);
        }
    }

    /// Puts a record into its lane, or defers it if its tenant has no room for it.
    async fn push(&mut self, record: Record, order: Order) {
        let (position, stamp_ms) = (record.position, record.stamp_ms);
        let Some(piece) = self.log.piece(&record).await else {
            return;
        };
        drop(record);
        self.gathered += piece.body.len();
        if !self.tenants.contains_key(&piece.tenant) {
            self.add_tenant(piece.tenant.clone()).await;
        }
        let is_alone = self.tenants.len() == 1;
        let tenant = self.tenants.get_mut(&piece.tenant).expect("it is added");
        if order == Order::Late {
            tenant.late.insert(position);
        }
        let need = tenant.need(position, stamp_ms, &piece);
        let room = match tenant.deferred.is_empty().then(|| tenant.try_room(need)) {
            Some(None) if !self.may_defer => Some(tenant.room(need).await),
            Some(None) if is_alone => {
                let retried = || {
                    self.log
                        .endpoint_log
                        .metrics()
                        .retried_items
                        .load(Ordering::Relaxed)
                };
                let before = retried();
                let room = tokio::time::timeout(ROOM_PATIENCE, tenant.room(need))
                    .await
                    .ok();
                // A tenant at its rate limit makes progress, but must not hide another one in the log.
                room.filter(|_| retried() == before)
            }
            room => room.flatten(),
        };
        match room {
            Some(room) => tenant.push(position, stamp_ms, piece, room),
            None => {
                tenant.deferred.insert(position, need);
                self.has_deferred = true;
            }
        }
    }

    async fn add_tenant(&mut self, tenant: Tenant) {
        while self.tenants.len() >= TENANTS_MAX || self.swept.elapsed() >= SWEEP_INTERVAL {
            self.swept = Instant::now();
            self.tenants.retain(|_, lanes| !lanes.is_idle());
            if self.tenants.len() >= TENANTS_MAX {
                self.tenants.values().for_each(TenantLanes::hurry);
                self.read_deferred().await;
                tokio::time::sleep(HELD_INTERVAL).await;
            }
        }
        self.tenants.insert(
            tenant.clone(),
            TenantLanes::new(
                self.log.clone(),
                tenant,
                self.tasks.clone(),
                self.room.clone(),
            ),
        );
    }

    /// Reads the deferred records for which there is room now.
    async fn read_deferred(&mut self) {
        if !self.has_deferred {
            return;
        }
        let endpoint_log = &self.log.endpoint_log;
        for tenant in self.tenants.values_mut() {
            'tenant: while let Some((&first, &need)) = tenant.deferred.first_key_value() {
                // A limit may have dropped it in the meantime.
                if endpoint_log.is_delivered(first) {
                    tenant.deferred.remove(&first);
                    tenant.late.remove(&first);
                    continue;
                }
                if tenant.waits_for_older(need) {
                    break;
                }
                if tenant.try_room(need).is_none() {
                    tenant.hurry();
                    break;
                }
                for item in endpoint_log.read(first).await {
                    match item {
                        Item::Record(record) => {
                            let Some(need) = tenant.deferred.get(&record.position) else {
                                continue;
                            };
                            let Some(room) = tenant.try_room(*need) else {
                                continue 'tenant;
                            };
                            if let Some(piece) = self.log.piece(&record).await {
                                tenant.push(record.position, record.stamp_ms, piece, room);
                            }
                        }
                        Item::Gap(gap) if gap.positions.contains(&first) => endpoint_log.lost(gap),
                        Item::Gap(_) => continue 'tenant,
                    }
                }
            }
        }
        self.has_deferred = self
            .tenants
            .values()
            .any(|tenant| !tenant.deferred.is_empty());
    }
}
