//! The thread that maintains an endpoint's log: it writes staged records at once, syncs them within
//! the interval, saves the cursor, frees segments and prepares new ones.
//!
//! If the disk is full, read-only or fails for a while, the thread keeps trying and still frees
//! segments, since this may make room. Meanwhile nothing new is staged. Records that were staged
//! and not written are withdrawn, so that their sources learn of it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::Thread;
use std::time::{Duration, Instant};

use alloy_wal::{ConsumerId, Fill, Log, Position, Wal};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::endpoint_log::now_ms;
use alloy_cluster::timeouts::{IDLE_INTERVAL, RETRY_INTERVAL};
use alloy_ownership::lock;
use alloy_system::storage_watch::{note_full, timed_by_sync};

/// The name of the log in reports about the volume.
pub(crate) const WAL: &str = "the WAL";

/// The longest time that staged records wait for a disk that cannot be written. A shorter outage
/// has no effect.
const STAGED_PATIENCE: Duration = Duration::from_secs(2);
/// The interval at which a log is tidied while all its records are delivered. A new record ends the wait.
const REST_INTERVAL: Duration = Duration::from_secs(5);

/// The state that the thread shares with the tasks.
#[derive(Clone)]
pub(crate) struct Flusher {
    stop: Arc<AtomicBool>,
    /// True while the thread syncs or tidies a log whose disk can be written.
    is_syncing: Arc<AtomicBool>,
    /// Locked while records are staged, so that nothing is staged during a withdrawal.
    round: Arc<Mutex<Arc<Round>>>,
    /// The reason why the disk cannot be written.
    trouble: Arc<watch::Sender<Option<String>>>,
    sync_interval: Duration,
    endpoint: Arc<str>,
}

/// The records that are staged between two withdrawals.
#[derive(Default)]
pub(crate) struct Round {
    /// The first withdrawn position, and the reason.
    withdrawn: OnceLock<(Position, String)>,
    ended: CancellationToken,
}

impl Round {
    /// Waits until records of this round are withdrawn.
    pub(crate) async fn ended(&self) {
        self.ended.cancelled().await;
    }

    /// The reason why the records that end at `end` were withdrawn, or `None` if they were not.
    pub(crate) fn refusal(&self, end: Position) -> Option<String> {
        self.withdrawn
            .get()
            .filter(|(from, _)| *from < end)
            .map(|(_, reason)| reason.clone())
    }
}

impl Flusher {
    pub(crate) fn new(endpoint: &str, sync_interval: Duration) -> Self {
        Flusher {
            stop: Arc::default(),
            is_syncing: Arc::default(),
            round: Arc::default(),
            trouble: Arc::default(),
            sync_interval,
            endpoint: endpoint.into(),
        }
    }

    pub(crate) fn endpoint(&self) -> &str {
        &self.endpoint
    }

    /// The reason why the disk cannot be written, or `None` if it can.
    pub(crate) fn trouble(&self) -> Option<String> {
        self.trouble.borrow().clone()
    }

    pub(crate) fn troubles(&self) -> watch::Receiver<Option<String>> {
        self.trouble.subscribe()
    }

    pub(crate) fn is_syncing(&self) -> bool {
        self.is_syncing.load(Ordering::Relaxed)
    }

    /// Tells the thread to end after a last sync. The caller may have to wake the thread.
    pub(crate) fn stop(&self) {
        self.stop.store(true, Ordering::Release);
    }

    /// Stages records with `stage`, which gets the current round. If the disk cannot be written, returns
    /// the reason instead.
    pub(crate) fn stage<T>(
        &self,
        stage: impl FnOnce(&Arc<Round>) -> T,
    ) -> Result<(T, Arc<Round>), String> {
        let round = lock(&self.round);
        match self.trouble() {
            Some(reason) => Err(reason),
            None => Ok((stage(&round), round.clone())),
        }
    }

    /// The main loop of the thread. A task that stages records has to unpark it.
    pub(crate) fn run(&self, log: &Log, consumer: ConsumerId) {
        let waker = Waker::from(Arc::new(Unpark(std::thread::current())));
        let mut context = Context::from_waker(&waker);
        let mut synced = Instant::now();
        let mut tidied = Instant::now();
        let mut failing: Option<Instant> = None;
        loop {
            let stop = self.stop.load(Ordering::Acquire);
            let written_before = log.watermarks().written;
            let mut done = write(log);
            let mut seen = log.watermarks();
            let is_well = done.is_ok() && failing.is_none() && !stop;
            self.is_syncing.store(is_well, Ordering::Relaxed);
            if done.is_ok()
                && seen.durable < seen.written
                && (stop || synced.elapsed() >= self.sync_interval)
            {
                done = timed(log, || log.sync()).map(|watermarks| seen = watermarks);
                synced = Instant::now();
            }
            let mut may_rest = false;
            if stop || done.is_err() || failing.is_some() || tidied.elapsed() >= IDLE_INTERVAL {
                let delivered = log.next_unacknowledged(consumer, 0);
                if let Ok(delivered) = delivered {
                    // The consumer of the bases stays far behind, and would keep the cache full.
                    log.uncache(delivered);
                }
                done = tidy(log, done.is_ok() && failing.is_none(), written_before);
                tidied = Instant::now();
                seen = log.watermarks();
                may_rest = delivered.is_ok_and(|delivered| delivered >= seen.staged);
            }
            self.is_syncing.store(false, Ordering::Relaxed);
            if stop {
                let done = done.and_then(|()| log.finish());
                return self.note(log, done);
            }
            let failed = done.is_err();
            failing = failed.then(|| failing.unwrap_or_else(Instant::now));
            self.note(log, done);
            if failing.is_some_and(|since| since.elapsed() >= STAGED_PATIENCE) {
                self.withdraw(log);
            }
            let wait = match (failed, seen.durable < seen.written) {
                (true, _) => RETRY_INTERVAL,
                (false, true) => self.sync_interval.saturating_sub(synced.elapsed()),
                (false, false) if may_rest => REST_INTERVAL,
                (false, false) => IDLE_INTERVAL.saturating_sub(tidied.elapsed()),
            };
            if failed || log.poll_progress(&mut context, &seen) == Poll::Pending {
                std::thread::park_timeout(wait);
            }
        }
    }

    /// Withdraws the staged records, and notifies the tasks that wait for them.
    fn withdraw(&self, log: &Log) {
        let mut round = lock(&self.round);
        // A log that has failed notifies these tasks itself.
        let Ok(withdrawn) = log.withdraw_staged() else {
            return;
        };
        if withdrawn.is_empty() {
            return;
        }
        let last = std::mem::take(&mut *round);
        let reason = self.trouble().unwrap_or_default();
        last.withdrawn
            .set((withdrawn.start, reason))
            .expect("a round ends once");
        last.ended.cancel();
    }

    /// Remembers that a problem begins or ends, and logs each change once.
    fn note(&self, log: &Log, done: alloy_wal::Result<()>) {
        // Other errors can concern only this log, and end when it can be written again.
        if done.as_ref().is_err_and(alloy_wal::Error::is_full) {
            note_full(WAL, log.options().segment_bytes);
        }
        let now = done.err().map(|error| match &error {
            // The outer error only says that the log has failed; the first error gives the reason.
            alloy_wal::Error::Failed(first) => format!("{error}: {first}"),
            _ => error.to_string(),
        });
        match (self.trouble().is_some(), &now) {
            (false, Some(error)) => {
                tracing::error!(
                    problem = false,
                    endpoint = &*self.endpoint,
                    error,
                    "the WAL cannot be written; new data is refused until it can"
                );
            }
            (true, None) => {
                tracing::info!(endpoint = &*self.endpoint, "the WAL can be written again")
            }
            _ => {}
        }
        self.trouble.send_if_modified(|trouble| {
            let is_news = *trouble != now;
            *trouble = now;
            is_news
        });
    }
}

/// Runs a call of the log under the watch of the volume.
fn timed<T>(log: &Log, call: impl FnOnce() -> T) -> T {
    timed_by_sync(WAL, log.file_sync_counter(), call)
}

/// Writes the staged records.
fn write(log: &Log) -> alloy_wal::Result<()> {
    let seen = log.watermarks();
    if seen.staged > seen.written {
        timed(log, || log.write()).map(drop)
    } else {
        Ok(())
    }
}

/// Saves the cursor, frees delivered segments, writes records that found no room before, and
/// prepares the next segment. `is_well` means that the disk can be written. In that case a spare
/// segment only saves time, so a full disk is no error: the log continues in the space that it has.
/// Otherwise the outage ends when a record after `written_before` is written, or when a spare segment takes data,
/// because nothing may be staged.
///
/// The next segment is prepared when the last one is half full. Until then a delivered segment usually
/// takes its place, and no new file is needed.
fn tidy(log: &Log, is_well: bool, written_before: Position) -> alloy_wal::Result<()> {
    timed(log, || log.release(now_ms()))?;
    if !is_well {
        // A write can succeed while every sync fails, and a release skips cursors that are unchanged.
        timed(log, || log.save_cursors())?;
    }
    write(log)?;
    let is_well = is_well || log.watermarks().written > written_before;
    if is_well && log.segment_room() > log.options().segment_bytes / 2 {
        return Ok(());
    }
    timed(log, || log.prepare_with(Fill::Reserve)).or_else(|error| {
        if is_well && error.is_full() {
            Ok(())
        } else {
            Err(error)
        }
    })
}

/// Wakes a thread in the way an executor wakes a task.
struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}
