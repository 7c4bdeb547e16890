//! The log of one endpoint, as the tasks of the async runtime use it. No task ever waits for the
//! disk: the thread in `flusher.rs` does. `endpoint_log/accepting.rs` stores records,
//! `endpoint_log/abandoned.rs` has those that were refused while the disk hung,
//! `endpoint_log/losses.rs` counts those that do not arrive, and `endpoint_log/records.rs` makes records of pieces, and pieces of records.

mod abandoned;
mod accepting;
mod losses;
mod records;
mod upgrade;

use std::future::poll_fn;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use alloy_wal::{
    Access, ConsumerId, FileStorage, Item, Log, MappedStorage, Policy, Position, Read, Start,
    Storage, Wal, Watermarks,
};
use anyhow::Context as _;
use tokio::sync::{Mutex as AsyncMutex, watch};
use tokio_util::sync::CancellationToken;

use self::abandoned::Abandoned;
pub(crate) use self::accepting::{WhenHanging, first_group, items};
use super::account::WalAccount;
use super::bases::{self, Bases};
use super::budget;
use super::copies::Copies;
use super::flusher::{Flusher, WAL};
use crate::metrics::{EndpointMetrics, RequestSeconds};
use crate::settings::options::WithPoints;
use crate::{LogLimits, LogState, Options};
use alloy_cluster::delivery::OpenLog;
use alloy_cluster::timeouts::RETRY_INTERVAL;
use alloy_formats::telemetry::{Page, write_metrics};
use alloy_ownership::lock;
use alloy_system::Account;
use alloy_system::storage_watch::{checked, timed};

/// The name of the consumer that stands for the endpoint.
pub(crate) const CONSUMER: &str = "endpoint";
/// The most records by which the delivery of one lane may be ahead of that of another.
pub(crate) const WINDOW: u64 = 65_536;
/// Size of a memory page. A segment consists of whole pages.
const PAGE_BYTES: u64 = 4096;
/// Maximum size of a log if neither its own limit nor a limit for all logs is configured.
pub(super) const MAX_BYTES: u64 = 4 << 30;
/// Maximum number of bytes that are written and not synced. They are kept in memory too, in case
/// the sync fails. Above this limit the log syncs at once, which happens only while a backlog is
/// read.
const UNSYNCED_BYTES: usize = 2 << 20;
/// Maximum number of synced bytes that are kept in memory for the sender, which reads others from the file.
const CACHE_BYTES: usize = 1 << 20;
/// The interval of the checks whether the log is released.
const RELEASE_LOOK: Duration = Duration::from_millis(1);
/// The longest wait for the release of a log that is dropped without `close`. The last sync of a
/// working disk takes less time.
const RELEASE_PATIENCE: Duration = Duration::from_secs(1);

/// The way in which a log writes and reads its segments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Segments {
    Plain,
    Mapped,
}

/// The log of one endpoint.
pub(crate) struct EndpointLog {
    wal: Arc<Log>,
    consumer: ConsumerId,
    /// The records that others refer to, if the log has such records.
    bases: Option<(Bases, WithPoints)>,
    /// The copies of damaged bases.
    copies: AsyncMutex<Copies>,
    /// The records before this position have the lanes of an earlier version (`endpoint_log/upgrade.rs`).
    upgraded_at: Position,
    /// True if data that the log refuses is dropped.
    is_optional: AtomicBool,
    abandoned: Abandoned,
    /// The number of records that limits had dropped before the log was opened.
    dropped_before: u64,
    /// Notifies its receivers of each acknowledgement.
    acknowledged: watch::Sender<()>,
    /// The last note of what is acknowledged, until it is written.
    note: AsyncMutex<Option<tokio::task::JoinHandle<()>>>,
    flusher: Flusher,
    flusher_thread: Mutex<Option<JoinHandle<()>>>,
    /// The handle with which tasks wake the flusher's thread when they have staged records.
    writer: std::thread::Thread,
    /// Locked while another thread writes in place of that one.
    late_write: Arc<AsyncMutex<()>>,
    /// Cancelled when the thread has ended: records that are only staged will then never be
    /// written.
    ended: CancellationToken,
    pub(crate) account: WalAccount,
    /// The records before this position are from an earlier run.
    opened_at: Position,
    /// The position up to which they are in the account.
    found_end: AtomicU64,
    /// The time by which stamps are ahead of the wall clock, because the clock of another member is.
    stamp_lead_ms: AtomicU64,
    /// True if the reader has passed damaged records whose items are not counted as lost yet.
    has_damage: AtomicBool,
    /// The time and the reason of the last refusal, until the log takes data again.
    refusal: watch::Sender<Option<(Instant, String)>>,
    /// The watermarks of the log when it last refused data.
    at_refusal: Mutex<Option<Watermarks>>,
    /// Maximum number of bytes in one batch of the log, which has to fit into a segment.
    pub(crate) batch_bytes: usize,
    metrics: Arc<EndpointMetrics>,
    pub(crate) request_seconds: Arc<RequestSeconds>,
    /// The log's share of the disk space for all logs. This field comes after the log, so that the
    /// log is dropped before its share is given to the other logs. An adopted log has none of its own.
    _share: Option<budget::Share>,
}

impl EndpointLog {
    /// Opens or creates the log in a directory. `name` is the endpoint's name.
    /// With `with_points`, records refer to earlier ones for their series.
    pub(crate) fn open(
        directory: &Path,
        name: &str,
        limits: &LogLimits,
        with_points: Option<WithPoints>,
        segments: Segments,
    ) -> anyhow::Result<Self> {
        let of = || format!("cannot open the WAL {}", directory.display());
        let has_bases = with_points.is_some();
        let log = open_log(directory, limits, has_bases, segments, WINDOW).with_context(of)?;
        log_recovery(&log, name, segments);
        EndpointLog::of(log, directory, name, limits, with_points).with_context(of)
    }

    /// Takes a log that is already open, and starts the thread that maintains it.
    pub(crate) fn of(
        wal: Arc<Log>,
        directory: &Path,
        name: &str,
        limits: &LogLimits,
        with_points: Option<WithPoints>,
    ) -> anyhow::Result<Self> {
        let share = budget::join(&wal, limits)?;
        let mut endpoint_log = EndpointLog::start(wal, directory, name, limits, with_points)?;
        endpoint_log._share = Some(share);
        endpoint_log.upgraded_at = upgrade::position(directory, endpoint_log.written_end());
        Ok(endpoint_log)
    }

    /// Opens or creates a log inside the endpoint's own one, whose counters it has.
    pub(crate) fn open_inner(
        options: &Options,
        own: &EndpointLog,
        segments: Segments,
        window: u64,
    ) -> anyhow::Result<Self> {
        let Options {
            directory,
            endpoint,
            log: limits,
            batching,
            ..
        } = options;
        let of = || format!("cannot open the WAL {}", directory.display());
        let with_points = batching.form.with_points;
        let log = open_log(directory, limits, with_points.is_some(), segments, window)
            .with_context(of)?;
        if !log.recovery().damaged.is_empty() || !log.recovery().unreadable_segments.is_empty() {
            log_recovery(&log, &endpoint.name, segments);
        }
        let mut endpoint_log =
            EndpointLog::start(log, directory, &endpoint.name, limits, with_points)
                .with_context(of)?;
        endpoint_log.metrics = own.metrics.clone();
        endpoint_log.request_seconds = own.request_seconds.clone();
        Ok(endpoint_log)
    }

    fn start(
        wal: Arc<Log>,
        directory: &Path,
        name: &str,
        limits: &LogLimits,
        with_points: Option<WithPoints>,
    ) -> anyhow::Result<Self> {
        let consumer = wal.consumer(CONSUMER, Start::Oldest)?;
        let dropped_before = wal.cursor(consumer)?.dropped;
        let bases = match with_points {
            Some(with_points) => {
                // Earlier agents would drop records that they cannot read. They refuse these segments.
                wal.refuse_version_1();
                alloy_system::storage::raise_format(directory)?;
                Some((
                    Bases::new(wal.consumer(bases::CONSUMER, Start::Oldest)?),
                    with_points,
                ))
            }
            None => None,
        };
        let flusher = Flusher::new(name, limits.sync_interval);
        let thread = std::thread::Builder::new().name("log".to_owned());
        let thread_wal = wal.clone();
        let thread_flusher = flusher.clone();
        let ended = CancellationToken::new();
        let end = ended.clone().drop_guard();
        let account = Account::current();
        let handle = thread.spawn(move || {
            let _end = end;
            account.enter(|| thread_flusher.run(&thread_wal, consumer));
        })?;
        Ok(EndpointLog {
            opened_at: wal.watermarks().written,
            found_end: AtomicU64::new(0),
            stamp_lead_ms: AtomicU64::new(0),
            wal,
            acknowledged: watch::Sender::default(),
            note: AsyncMutex::default(),
            consumer,
            bases,
            copies: AsyncMutex::default(),
            upgraded_at: 0,
            is_optional: AtomicBool::new(false),
            abandoned: Abandoned::default(),
            dropped_before,
            flusher,
            writer: handle.thread().clone(),
            flusher_thread: Mutex::new(Some(handle)),
            late_write: Arc::default(),
            ended,
            account: WalAccount::new(name),
            has_damage: AtomicBool::new(false),
            refusal: watch::Sender::new(None),
            at_refusal: Mutex::default(),
            batch_bytes: limits.batch_bytes(),
            metrics: Arc::default(),
            request_seconds: Arc::default(),
            _share: None,
        })
    }

    /// The reason why the disk cannot be written, or `None` if it can. The receiver is notified of
    /// changes.
    pub(crate) fn disk_trouble(&self) -> watch::Receiver<Option<String>> {
        self.flusher.troubles()
    }

    /// The time and the reason of the last refusal, if the log has refused data lately. The receiver
    /// is notified of the first refusal and of the end.
    pub(crate) fn refusal(&self) -> watch::Receiver<Option<(Instant, String)>> {
        self.refusal.subscribe()
    }

    /// Returns the blocking work that adapts the limits to the free space. `all` includes the adopted logs.
    pub(crate) fn following_disk(&self, all: &LogState) -> impl FnOnce() + use<> {
        let adopted_bytes = all.disk_bytes.saturating_sub(self.wal.stats().disk_bytes);
        let wal = Arc::downgrade(&self.wal);
        move || budget::follow_disk(&wal, adopted_bytes)
    }

    pub(crate) fn metrics(&self) -> &EndpointMetrics {
        &self.metrics
    }

    /// Returns the log for the dispatcher, which has to drop it before the log is closed.
    pub(crate) fn for_dispatcher(&self) -> OpenLog {
        OpenLog {
            wal: self.wal.clone(),
            consumer: self.consumer,
        }
    }

    pub(crate) fn set_stamp_lead(&self, lead_ms: u64) {
        self.stamp_lead_ms.store(lead_ms, Ordering::Relaxed);
    }

    pub(crate) fn stamp_ms(&self) -> u64 {
        now_ms() + self.stamp_lead_ms.load(Ordering::Relaxed)
    }

    /// Waits until all accepted records are synced. If they cannot be synced, because the log has
    /// failed or its last sync before the close failed, this waits forever. A caller that gives up
    /// has no guarantee. Nobody waits for an optional log that cannot be written.
    pub(crate) async fn durable(&self) {
        let mut trouble = self.disk_trouble();
        let is_durable = tokio::select! {
            biased;
            reached = self.reached(self.wal.watermarks().written, |watermarks| watermarks.durable) => reached,
            _ = trouble.wait_for(Option::is_some), if self.is_optional() => false,
        };
        if !is_durable && !self.is_optional() {
            std::future::pending().await
        }
    }

    /// Waits until the endpoint has acknowledged all records that are written now.
    pub(crate) async fn delivered(&self) {
        let end = self.wal.watermarks().written;
        let mut acknowledged = self.acknowledged.subscribe();
        // An error would mean that the sender of this channel is dropped, but `self` owns it.
        let _ = acknowledged.wait_for(|_| self.next_to_send(0) >= end).await;
    }

    /// Waits until there is a written record at `position` or after it.
    pub(crate) async fn written_behind(&self, position: Position) {
        if !self
            .reached(position + 1, |watermarks| watermarks.written)
            .await
        {
            std::future::pending().await
        }
    }

    /// Waits until the watermark reaches the position. Returns false if the log has failed before
    /// that: polling is then always ready, and the watermarks never change again.
    async fn reached(&self, position: Position, watermark: fn(&Watermarks) -> Position) -> bool {
        let mut seen = self.wal.watermarks();
        while watermark(&seen) < position {
            let now = poll_fn(|context| self.wal.poll_progress(context, &seen)).await;
            if now == seen {
                return false;
            }
            seen = now;
        }
        true
    }

    /// The position after the last record that is in the file.
    pub(crate) fn written_end(&self) -> Position {
        self.wal.watermarks().written
    }

    /// The first position, from `position` on, that is not acknowledged.
    pub(crate) fn next_to_send(&self, position: Position) -> Position {
        self.wal
            .next_unacknowledged(self.consumer, position)
            .expect("the consumer lives as long as its log")
    }

    pub(crate) fn is_delivered(&self, position: Position) -> bool {
        self.next_to_send(position) != position
    }

    /// True if all records are acknowledged.
    pub(crate) fn is_empty(&self) -> bool {
        self.next_to_send(0) >= self.written_end()
    }

    /// True if this record may be sent now. The log accepts its acknowledgement only if it is not too far from the
    /// oldest record, and it waits for the records of an earlier version.
    pub(crate) fn is_in_window(&self, position: Position) -> bool {
        let oldest = self.next_to_send(0);
        position < oldest + self.wal.options().window
            && !(oldest < self.upgraded_at && self.upgraded_at <= position)
    }

    /// Acknowledges a record that the endpoint has taken or permanently refused.
    pub(crate) fn acknowledge(&self, position: Position) {
        self.acknowledge_all(position..position + 1);
    }

    /// Saves which records are acknowledged, so that they are not sent again after `kill -9`. This
    /// runs on a thread that may wait for the disk. [`noted`](EndpointLog::noted) waits for it.
    pub(crate) async fn note(&self) {
        let mut note = self.note.lock().await;
        finished(&mut note).await;
        let wal = self.wal.clone();
        let flusher = self.flusher.clone();
        *note = Some(tokio::task::spawn_blocking(move || {
            let note = || wal.note_cursors().map_err(std::io::Error::other);
            if let Err(error) = checked("a cursor", note) {
                // The only cost is a request that is sent again after a kill. Problems of the disk are
                // reported by the thread that writes.
                tracing::debug!(endpoint = flusher.endpoint(), %error, "cannot note what is delivered");
            }
        }));
    }

    /// Waits until the last note is written. No request may be sent before that: a kill would repeat two.
    pub(crate) async fn noted(&self) {
        finished(&mut *self.note.lock().await).await;
    }

    /// Acknowledges records unless they are too far from the oldest one. The reader finds them again.
    pub(crate) fn acknowledge_in_window(&self, positions: Range<Position>) {
        let oldest = self.next_to_send(0);
        if positions.start <= oldest || positions.end <= oldest + self.wal.options().window {
            self.acknowledge_all(positions);
        }
    }

    pub(crate) fn acknowledge_all(&self, positions: Range<Position>) {
        self.acknowledge_ranges(std::iter::once(positions));
    }

    /// Acknowledges the ranges, and then frees their bases and wakes the waiting tasks once.
    pub(crate) fn acknowledge_ranges(&self, ranges: impl Iterator<Item = Range<Position>>) {
        for positions in ranges {
            if let Err(error) = self.wal.acknowledge(self.consumer, positions.clone()) {
                tracing::error!(endpoint = self.flusher.endpoint(), %error, ?positions, "cannot acknowledge; it will be sent again");
            }
        }
        // The bases must not keep the only segment of a full disk.
        if self.wal.lacks_space() {
            self.make_room()
        } else {
            self.release_bases()
        }
        self.acknowledged.send_replace(());
    }

    /// Writes the metrics of `state`, and whether the log's disk can be written.
    pub(crate) fn collect(&self, state: LogState, page: &mut Page, labels: &[(&str, &str)]) {
        state.collect(page, labels);
        page.labelled(labels, |page| {
            write_metrics! { page,
                /// 1: the WAL cannot be written, as its disk is full, read-only or fails, and new data is refused.
                gauge("alloy_wal_unwritable") = self.disk_trouble().borrow().is_some(),
                /// Samples, lines or items that were refused because the WAL had no room.
                counter("alloy_wal_refused_items_total") = self.metrics.refused_items,
                /// Samples, lines or items that an optional endpoint has lost because its WAL had no room.
                counter("alloy_wal_dropped_items_total") =
                    self.is_optional().then(|| self.metrics.refused_items.load(Ordering::Relaxed)),
            }
        });
    }

    pub(crate) fn state(&self) -> LogState {
        let stats = self.wal.stats();
        let cursor = self.wal.cursor(self.consumer).unwrap_or_default();
        let lag = cursor
            .oldest_stamp_ms
            .map_or(0, |stamp| self.stamp_ms().saturating_sub(stamp));
        LogState {
            lag_records: cursor.lag_records,
            lag_bytes: cursor.lag_bytes,
            lag: Duration::from_millis(lag),
            disk_bytes: stats.disk_bytes,
            limit_bytes: stats.limit_bytes,
            segments: stats.segments,
            syncs: stats.syncs,
            storage_failures: stats.storage_failures,
            dropped_records: cursor.dropped.saturating_sub(self.dropped_before),
            damaged_records: stats.damaged_records,
        }
    }

    /// Returns the time at which the oldest undelivered record was accepted.
    pub(crate) fn oldest_stamp_ms(&self) -> Option<u64> {
        self.wal
            .cursor(self.consumer)
            .unwrap_or_default()
            .oldest_stamp_ms
    }

    /// Ends the thread after a last sync. Then waits for the remaining calls into the log, which
    /// belong to lanes that were stopped: the log must be released before it is opened again.
    /// Records that are accepted later are refused.
    pub(crate) async fn close(&self) {
        let handle = lock(&self.flusher_thread).take();
        let Some(handle) = handle else { return };
        self.flusher.stop();
        handle.thread().unpark();
        let _ = tokio::task::spawn_blocking(move || handle.join()).await;
        while Arc::strong_count(&self.wal) > 1 {
            tokio::time::sleep(RELEASE_LOOK).await;
        }
    }

    /// Reads the records from `position` on. Records that are no longer in memory are read by a
    /// thread that may wait for the disk.
    pub(crate) async fn read(&self, position: Position) -> Vec<Item> {
        self.read_up_to(position, Read::default()).await
    }

    async fn read_up_to(&self, position: Position, limit: Read) -> Vec<Item> {
        let result = match self.wal.read_recent(position, limit).transpose() {
            Some(result) => result,
            None => {
                let wal = self.wal.clone();
                let read =
                    tokio::task::spawn_blocking(move || timed(WAL, || wal.read(position, limit)));
                read.await
                    .unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic()))
            }
        };
        match result {
            Ok(items) => items,
            Err(error) => {
                tracing::error!(endpoint = self.flusher.endpoint(), %error, position, "cannot read the WAL; trying again");
                tokio::time::sleep(RETRY_INTERVAL).await;
                Vec::new()
            }
        }
    }

    /// Reads the records from `position` on, and may wait for the disk.
    pub(crate) fn read_now(&self, position: Position) -> alloy_wal::Result<Vec<Item>> {
        self.wal.read(position, Read::default())
    }
}

impl Drop for EndpointLog {
    /// Ends the thread also without an orderly close. This waits for the thread, because the log
    /// must be released before it is opened again. The wait is limited, because this may be a
    /// thread of the async runtime and the disk may hang.
    fn drop(&mut self) {
        self.flusher.stop();
        if let Ok(handle) = self.flusher_thread.lock()
            && let Some(handle) = handle.as_ref()
        {
            handle.thread().unpark();
        }
        let patience = Instant::now() + RELEASE_PATIENCE;
        while Arc::strong_count(&self.wal) > 1 && Instant::now() < patience {
            std::thread::sleep(RELEASE_LOOK);
        }
    }
}

/// Waits until the note is written.
async fn finished(note: &mut Option<tokio::task::JoinHandle<()>>) {
    if let Some(writing) = note {
        // An error means that the runtime ends.
        let _ = writing.await;
        *note = None;
    }
}

/// Opens the folder of a log. After a reload, another thread may still be closing the log of the component's predecessor.
fn lock_folder(directory: &Path) -> alloy_wal::Result<FileStorage> {
    let deadline = Instant::now() + Duration::from_secs(2);
    loop {
        // The agent's umask decides who may read the files, as for everything that the agent stores.
        match FileStorage::open_with(directory, Access::Umask) {
            Err(alloy_wal::Error::Locked { .. }) if Instant::now() < deadline => {
                std::thread::sleep(Duration::from_millis(5));
            }
            result => return result,
        }
    }
}

fn open_log(
    directory: &Path,
    limits: &LogLimits,
    has_bases: bool,
    segments: Segments,
    window: u64,
) -> anyhow::Result<Arc<Log>> {
    let limits = alloy_wal::Options {
        segment_bytes: limits.segment_bytes / PAGE_BYTES * PAGE_BYTES,
        max_bytes: limits
            .max_bytes
            .unwrap_or(MAX_BYTES.max(limits.least_bytes())),
        max_age_ms: limits.max_age.map(|age| age_ms(age, has_bases)),
        policy: Policy::Refuse,
        max_unsynced_bytes: UNSYNCED_BYTES,
        cache_bytes: CACHE_BYTES,
        window,
        ..alloy_wal::Options::default()
    };
    let files = lock_folder(directory)?;
    let storage: Arc<dyn Storage> = match segments {
        Segments::Plain => Arc::new(files),
        Segments::Mapped => Arc::new(MappedStorage::new(files).map_err(|error| {
            anyhow::anyhow!("{error}. Remove mmap from the block wal, or choose another volume")
        })?),
    };
    Ok(Arc::new(Log::open_on(storage, limits)?))
}

fn log_recovery(log: &Log, name: &str, segments: Segments) {
    let recovery = log.recovery();
    tracing::info!(
        endpoint = name,
        mmap = segments == Segments::Mapped,
        records = recovery.positions.end - recovery.positions.start,
        segments = recovery.segments,
        cut_records = recovery.cut_records,
        damaged_records = recovery
            .damaged
            .iter()
            .map(|range| range.end - range.start)
            .sum::<u64>(),
        unreadable_segments = recovery.unreadable_segments.len(),
        cursors_lost = recovery.cursors_lost,
        "opened the WAL"
    );
}

/// The age at which the log drops segments. The bases are older than the records that refer to them.
fn age_ms(age: Duration, has_bases: bool) -> u64 {
    let longer = if has_bases {
        age / bases::AGE_PART as u32
    } else {
        Duration::ZERO
    };
    (age + longer).as_millis() as u64
}

/// The current time in milliseconds since the Unix epoch.
pub(crate) fn now_ms() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |time| time.as_millis() as u64)
}
