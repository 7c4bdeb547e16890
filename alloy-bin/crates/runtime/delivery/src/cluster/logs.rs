//! The logs of one endpoint: its own, those that it has adopted from members that are gone, and the copies that it holds
//! for members that are behind.
//!
//! The others are folders `adopted/NAME` and `copies/NAME` inside the endpoint's own log, and count towards its limit. An
//! adopted log is sent beside the own log, and is removed when it is delivered.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use alloy_wal::Position;
use anyhow::Context as _;
use tokio::sync::watch;
use tokio::time::Instant;

use super::link::Link;
use super::record_batch::RecordBatch;
use crate::sending::sender::Sender;
use crate::wal::endpoint_log::{EndpointLog, WINDOW};
use crate::wal::unowned::SET_ASIDE;
use crate::{LogLimits, LogState, Options, Outbox};
use alloy_cluster::delivery::{Copied, CopyName, CopySize, LogName};
use alloy_ownership::{BacklogStatus, Destination, lock};

/// The names of the folders with the adopted logs and with the copies.
pub(crate) const ADOPTED: &str = "adopted";
const COPIES: &str = "copies";
/// The extension of a log that is being removed.
const DELIVERED: &str = "delivered";
/// The memory for the requests of an adopted log.
const IN_FLIGHT_BYTES: usize = 4 << 20;
/// The longest time that a request from an adopted log waits to fill up. Newer data waits for it.
const DEADLINE: Duration = Duration::from_millis(100);
/// The interval at which a copy is synced. Its original is on another disk.
const COPY_SYNC_INTERVAL: Duration = Duration::from_secs(5);

/// The size of the segments of a copy that has only a few small records.
const SMALL_SEGMENT_BYTES: u64 = 256 << 10;

/// The logs of one endpoint.
pub(crate) struct Logs {
    pub(crate) own: Arc<Sender>,
    /// Not set for an agent that has neither a cluster nor logs of other members.
    pub(crate) link: OnceLock<Link>,
    /// The members that are gone and have left records.
    pub(crate) gone: watch::Sender<Vec<BacklogStatus>>,
    /// True once the dispatcher has run and ended.
    pub(super) has_run: AtomicBool,
    /// Set if the WAL of a removed component is about to replace these logs, with its endpoint if that still runs.
    pub(crate) former: OnceLock<Option<Outbox>>,
    adopted: Mutex<BTreeMap<CopyName, Arc<Sender>>>,
    copies: Mutex<BTreeMap<CopyName, Arc<EndpointLog>>>,
}

impl Drop for Logs {
    /// A component can be removed before it has run, as when a starting member may not run its files. It has then reported no
    /// backlog, and the other members would wait for that report after each interruption.
    fn drop(&mut self) {
        let has_runtime = tokio::runtime::Handle::try_current().is_ok();
        let has_never_run = !*self.has_run.get_mut();
        if let Some(Link::Cluster(destination)) = self.link.get()
            && has_never_run
            && has_runtime
        {
            match self.former.get() {
                Some(_) => destination.discard(),
                None => self.withdraw(destination),
            }
        }
    }
}

impl Logs {
    /// Opens the logs of other members that are in the folder of `own`.
    pub(crate) fn open(own: Sender) -> anyhow::Result<Self> {
        let mut adopted = BTreeMap::new();
        for name in list(&own.options.directory.join(ADOPTED))? {
            adopted.insert(name, open_adopted(&own, name, SMALL_SEGMENT_BYTES)?);
        }
        let mut copies = BTreeMap::new();
        for name in list(&own.options.directory.join(COPIES))? {
            copies.insert(name, open_copy(&own, name, SMALL_SEGMENT_BYTES)?);
        }
        Ok(Logs {
            own: Arc::new(own),
            link: OnceLock::new(),
            gone: watch::Sender::default(),
            has_run: AtomicBool::new(false),
            former: OnceLock::new(),
            adopted: Mutex::new(adopted),
            copies: Mutex::new(copies),
        })
    }

    /// Returns true if the own log has no records, and there are no logs of other members.
    pub(crate) fn is_empty(&self) -> bool {
        let has_other_logs = !lock(&self.adopted).is_empty() || !lock(&self.copies).is_empty();
        self.own.endpoint_log.is_empty() && !has_other_logs
    }

    /// Ends the wait of the other members for these logs. They go on waiting a while for records, which a reload may still open.
    pub(super) fn withdraw(&self, destination: &Destination) {
        if self.is_empty() {
            destination.withdraw_empty();
        } else {
            destination.withdraw_later();
        }
    }

    /// Returns the logs that are sent, beginning with the endpoint's own.
    pub(crate) fn all(&self) -> Vec<Arc<Sender>> {
        let adopted = lock(&self.adopted);
        std::iter::once(&self.own)
            .chain(adopted.values())
            .cloned()
            .collect()
    }

    pub(super) fn find(&self, name: LogName) -> Option<Arc<Sender>> {
        match name {
            LogName::Own => Some(self.own.clone()),
            LogName::Adopted(name) => lock(&self.adopted).get(&name).cloned(),
        }
    }

    pub(crate) fn adopted(&self) -> Vec<(CopyName, Arc<Sender>)> {
        lock(&self.adopted).clone().into_iter().collect()
    }

    pub(crate) fn copies(&self) -> Vec<(CopyName, CopySize)> {
        let copies = lock(&self.copies);
        let sizes = copies
            .iter()
            .map(|(name, log)| (*name, log.for_dispatcher().size()));
        sizes.collect()
    }

    /// Returns the sums of the logs that are sent.
    pub(crate) fn state(&self) -> LogState {
        let mut sum = self.own.endpoint_log.state();
        for log in lock(&self.adopted).values() {
            let state = log.endpoint_log.state();
            sum.lag_records += state.lag_records;
            sum.lag_bytes += state.lag_bytes;
            sum.lag = sum.lag.max(state.lag);
            sum.disk_bytes += state.disk_bytes;
            sum.segments += state.segments;
        }
        sum
    }

    /// Returns the age of the oldest record that is neither delivered nor known to other members as a backlog.
    pub(crate) fn uncopied_age(&self) -> Duration {
        let since_ms = self
            .link
            .get()
            .and_then(|link| link.lock().uncopied_since_ms());
        let now_ms = self.own.endpoint_log.stamp_ms();
        // Both stamps are rounded down.
        Duration::from_millis(since_ms.map_or(0, |since_ms| now_ms.saturating_sub(since_ms) + 1))
    }

    /// Returns the reason why the own log may take no more, if that is the space of the adopted logs, or of the data
    /// that is set aside.
    pub(crate) fn lack_of_room(&self) -> Option<String> {
        let aside_bytes = self.own.set_aside().state().lag_bytes;
        if aside_bytes > 0 {
            let state = self.state();
            let bytes = state.lag_bytes + aside_bytes;
            if bytes > state.limit_bytes {
                return Some(format!(
                    "the WAL and the data that is set aside take {bytes} bytes"
                ));
            }
        }
        if lock(&self.adopted).is_empty() {
            return None;
        }
        let state = self.state();
        (state.disk_bytes > state.limit_bytes).then(|| {
            format!(
                "the WAL and those of members that have left take {} bytes",
                state.disk_bytes
            )
        })
    }

    /// Sends all logs without waiting for requests to fill up, until they are delivered or `patience` is over.
    pub(crate) async fn flush(&self, patience: Duration) {
        let deadline = Instant::now() + patience;
        // Requests of adopted logs hardly wait, so it is enough to hurry the own log first.
        for log in self.all() {
            log.flush(deadline.saturating_duration_since(Instant::now()))
                .await;
        }
    }

    /// Closes all logs after their tasks have ended.
    pub(crate) async fn close(&self) {
        let copies = std::mem::take(&mut *lock(&self.copies));
        for copy in copies.into_values() {
            copy.close().await;
        }
        for (name, log) in self.adopted() {
            log.endpoint_log.close().await;
            if log.endpoint_log.is_empty() && !matches!(self.link.get(), Some(Link::Cluster(_))) {
                self.remove_adopted(name).await;
            }
        }
        self.close_set_aside().await;
        self.own.endpoint_log.close().await;
    }

    /// Closes the log of the data that is set aside, and removes it if it is empty.
    async fn close_set_aside(&self) {
        let set_aside = self.own.set_aside();
        let Some(log) = set_aside.log() else { return };
        log.close().await;
        if log.is_empty() {
            self.remove_folder(set_aside.options.directory.clone())
                .await;
        }
    }

    /// Adds records to a copy, which is created if it is missing.
    pub(super) async fn store(
        &self,
        name: CopyName,
        records: Vec<Copied>,
        delivered: Vec<Range<Position>>,
    ) -> anyhow::Result<CopySize> {
        let mut entries = Vec::with_capacity(records.len());
        for record in records {
            let Copied::Record { stamp_ms, bytes } = record else {
                entries.push(None);
                continue;
            };
            let batch = RecordBatch::decode(bytes).context("it cannot read the records")?;
            // The owner's dispatcher may have corrected the stamp that is in the batch.
            let record = batch.records_for(self.own.tenant()).pop();
            entries.push(record.map(|(_, piece)| (stamp_ms, piece)));
        }
        let bytes = entries
            .iter()
            .flatten()
            .map(|(_, piece)| piece.body.len() as u64)
            .sum();
        let copy = self.copy_for(name, bytes).await?;
        copy.accept_copied(&entries).await?;
        for range in delivered {
            copy.acknowledge_in_window(range);
        }
        copy.note().await;
        Ok(copy.for_dispatcher().size())
    }

    /// Returns a copy that can take so many bytes. One that outgrows its small segments is opened again with usual ones.
    async fn copy_for(&self, name: CopyName, bytes: u64) -> anyhow::Result<Arc<EndpointLog>> {
        let known = lock(&self.copies).get(&name).cloned();
        let is_small = bytes < SMALL_SEGMENT_BYTES / 4
            && known.as_ref().is_none_or(|copy| copy.state().segments < 4);
        let usual_bytes = self.own.options.log.segment_bytes;
        if let Some(copy) = known {
            if is_small || copy.batch_bytes == self.own.endpoint_log.batch_bytes {
                return Ok(copy);
            }
            lock(&self.copies).remove(&name);
            copy.close().await;
        }
        let own = self.own.clone();
        let segment_bytes = if is_small {
            SMALL_SEGMENT_BYTES
        } else {
            usual_bytes
        };
        let copy = blocking(move || open_copy(&own, name, segment_bytes)).await?;
        lock(&self.copies).insert(name, copy.clone());
        Ok(copy)
    }

    /// Makes a copy an adopted log, durably.
    pub(super) async fn adopt(&self, name: CopyName) -> anyhow::Result<Arc<Sender>> {
        let copy = lock(&self.copies).remove(&name);
        let copy = copy.context("the copy of the backlog is not open")?;
        // This syncs the records. After a failure the next start finds the copy again.
        copy.close().await;
        let watermarks = copy.for_dispatcher().wal.watermarks();
        anyhow::ensure!(
            watermarks.durable == watermarks.written,
            "the disk does not sync"
        );
        drop(copy);
        let directory = self.own.options.directory.clone();
        blocking(move || move_to_adopted(&directory, name)).await?;
        self.open_adopted(name, SMALL_SEGMENT_BYTES).await
    }

    /// Moves a closed log on this file system to the adopted ones. No dispatcher may run meanwhile.
    pub(crate) async fn adopt_folder(&self, folder: PathBuf) -> anyhow::Result<()> {
        let name = CopyName::without_original(alloy_formats::telemetry::random());
        let to = path_of(&self.own, ADOPTED, name);
        blocking(move || {
            std::fs::create_dir_all(to.parent().unwrap_or(&to))?;
            std::fs::rename(folder, to)
        })
        .await?;
        let segment_bytes = self.own.options.log.segment_bytes;
        self.open_adopted(name, segment_bytes).await.map(drop)
    }

    /// Opens an adopted log, which is created if it is missing.
    pub(super) async fn open_adopted(
        &self,
        name: CopyName,
        segment_bytes: u64,
    ) -> anyhow::Result<Arc<Sender>> {
        let own = self.own.clone();
        let log = blocking(move || open_adopted(&own, name, segment_bytes)).await?;
        lock(&self.adopted).insert(name, log.clone());
        Ok(log)
    }

    pub(super) async fn remove_copy(&self, name: CopyName) {
        let copy = lock(&self.copies).remove(&name);
        if let Some(copy) = copy {
            copy.close().await;
        }
        self.remove(COPIES, name).await;
    }

    pub(super) async fn remove_adopted(&self, name: CopyName) {
        let log = lock(&self.adopted).remove(&name);
        if let Some(log) = log {
            log.endpoint_log.close().await;
        }
        self.remove(ADOPTED, name).await;
    }

    async fn remove(&self, folder: &str, name: CopyName) {
        self.remove_folder(path_of(&self.own, folder, name)).await;
    }

    async fn remove_folder(&self, directory: PathBuf) {
        let own = self.own.options.directory.clone();
        match blocking(move || remove(&directory, &own)).await {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                tracing::warn!(endpoint = self.own.name(), %error, "cannot remove a delivered WAL; the next start tries again");
            }
            _ => {}
        }
    }
}

fn path_of(own: &Sender, folder: &str, name: CopyName) -> PathBuf {
    own.options.directory.join(folder).join(name.to_string())
}

/// Returns the logs in a folder, and removes the remains of others.
fn list(folder: &Path) -> anyhow::Result<Vec<CopyName>> {
    let mut names = Vec::new();
    if !folder.exists() {
        return Ok(names);
    }
    let of = || format!("cannot look for WALs in {}", folder.display());
    for entry in std::fs::read_dir(folder).with_context(of)? {
        let path = entry.with_context(of)?.path();
        if path
            .extension()
            .is_some_and(|extension| extension == DELIVERED)
        {
            std::fs::remove_dir_all(&path).with_context(of)?;
        } else if path.is_dir() {
            let name = path
                .file_name()
                .and_then(|name| CopyName::parse(name.to_str()?));
            names.extend(name);
        }
    }
    Ok(names)
}

/// Returns the options of a log of another member.
fn options_in(
    own: &Sender,
    folder: &str,
    name: CopyName,
    sync_interval: Duration,
    segment_bytes: u64,
) -> Options {
    let mut options = Options {
        directory: path_of(own, folder, name),
        ..Options::clone(&own.options)
    };
    options.log = LogLimits {
        max_bytes: Some(own.endpoint_log.state().limit_bytes),
        sync_interval,
        segment_bytes: segment_bytes.min(options.log.segment_bytes),
        ..options.log
    };
    options.batching.in_flight_bytes = options.batching.in_flight_bytes.min(IN_FLIGHT_BYTES);
    options.batching.deadline = options.batching.deadline.min(DEADLINE);
    options
}

fn open_adopted(own: &Sender, name: CopyName, segment_bytes: u64) -> anyhow::Result<Arc<Sender>> {
    let options = options_in(own, ADOPTED, name, Duration::ZERO, segment_bytes);
    let log = EndpointLog::open_inner(&options, &own.endpoint_log, own.segments(), WINDOW)?;
    Ok(Arc::new(own.adopted(log, options)))
}

fn open_copy(own: &Sender, name: CopyName, segment_bytes: u64) -> anyhow::Result<Arc<EndpointLog>> {
    let options = options_in(own, COPIES, name, COPY_SYNC_INTERVAL, segment_bytes);
    EndpointLog::open_inner(&options, &own.endpoint_log, own.segments(), WINDOW).map(Arc::new)
}

fn move_to_adopted(directory: &Path, name: CopyName) -> io::Result<()> {
    let adopted = directory.join(ADOPTED);
    let copies = directory.join(COPIES);
    std::fs::create_dir_all(&adopted)?;
    std::fs::rename(
        copies.join(name.to_string()),
        adopted.join(name.to_string()),
    )?;
    for folder in [&adopted, &copies, directory] {
        std::fs::File::open(folder)?.sync_all()?;
    }
    Ok(())
}

/// Removes a log. It is renamed first, so that a crash leaves no part of it that would be opened. The segments that it
/// has set aside as damaged were never sent, so they move to the folder of the `own` log.
fn remove(directory: &Path, own: &Path) -> io::Result<()> {
    let log_name = directory.file_name().unwrap_or_default().display();
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        let file_name = entry.file_name().display().to_string();
        if file_name.ends_with(SET_ASIDE) {
            std::fs::rename(entry.path(), own.join(format!("{log_name}.{file_name}")))?;
        }
    }
    let delivered = directory.with_extension(DELIVERED);
    if delivered.exists() {
        std::fs::remove_dir_all(&delivered)?;
    }
    std::fs::rename(directory, &delivered)?;
    std::fs::remove_dir_all(delivered)
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    alloy_system::finished(alloy_system::spawn_blocking(work).await)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_damaged_segments_of_a_removed_log_are_kept() {
        let own = tempfile::tempdir().unwrap();
        let directory = own.path().join(ADOPTED).join("a");
        std::fs::create_dir_all(&directory).unwrap();
        std::fs::write(directory.join("1.wal.damaged"), "unsent").unwrap();
        std::fs::write(directory.join("2.wal"), "sent").unwrap();
        remove(&directory, own.path()).unwrap();
        let kept = std::fs::read_to_string(own.path().join("a.1.wal.damaged"));
        assert_eq!(kept.unwrap(), "unsent");
        let adopted = std::fs::read_dir(own.path().join(ADOPTED)).unwrap();
        assert_eq!(adopted.count(), 0);
    }
}
