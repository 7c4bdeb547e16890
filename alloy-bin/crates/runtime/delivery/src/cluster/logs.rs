//! The logs of one endpoint: its own, and those that it has adopted from members that have left.
//!
//! An adopted log is a folder `adopted/ID` inside the endpoint's own log. It is sent beside the own log, counts towards
//! the same limit, and is removed when it is delivered.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use async_trait::async_trait;
use bytes::Bytes;
use tokio::sync::Mutex as AsyncMutex;
use tokio::time::Instant;

use super::order::Order;
use super::parcel::Parcel;
use crate::sending::sender::{Sender, Sending};
use crate::wal::endpoint_log::EndpointLog;
use crate::{LogLimits, LogState, Options};
use alloy_ownership::Recipient;

/// The name of the folder with the adopted logs.
const ADOPTED: &str = "adopted";
/// The extension of an adopted log that is being removed.
const DELIVERED: &str = "delivered";
/// The most adopted logs of an endpoint. Each has a thread, at least one segment, and 4 MiB in flight.
const ADOPTED_MAX: usize = 32;
const IN_FLIGHT_BYTES: usize = 4 << 20;
/// The longest time that a request from an adopted log waits to fill up. Newer data waits for it.
const DEADLINE: Duration = Duration::from_millis(100);
/// The interval at which delivered logs are removed.
const REMOVE_INTERVAL: Duration = Duration::from_secs(1);
/// The longest wait for the disk to sync adopted records.
const SYNC_PATIENCE: Duration = Duration::from_secs(5);

/// The logs of one endpoint.
pub(crate) struct Logs {
    pub(crate) own: Arc<Sender>,
    adopted: Mutex<Vec<Arc<Sender>>>,
    pub(crate) order: Order,
    /// The tasks that send the logs, or `None` while no log can be adopted. Locked while a log is adopted or removed.
    sending: AsyncMutex<Option<Vec<Sending>>>,
}

impl Logs {
    /// Opens the logs that `own` has adopted before.
    pub(crate) fn open(own: Sender) -> anyhow::Result<Self> {
        let folder = own.options.directory.join(ADOPTED);
        let mut adopted = Vec::new();
        if folder.exists() {
            let of = || format!("cannot look for logs in {}", folder.display());
            for entry in std::fs::read_dir(&folder).with_context(of)? {
                let path = entry.with_context(of)?.path();
                if path
                    .extension()
                    .is_some_and(|extension| extension == DELIVERED)
                {
                    std::fs::remove_dir_all(&path).with_context(of)?;
                } else if path.is_dir() {
                    adopted.push(open_adopted(&own, path)?);
                    own.gate.expect_other_logs();
                }
            }
        }
        let own = Arc::new(own);
        let adopted = Mutex::new(adopted);
        Ok(Logs {
            own,
            adopted,
            order: Order::default(),
            sending: AsyncMutex::default(),
        })
    }

    /// Returns all logs, beginning with the endpoint's own.
    pub(crate) fn all(&self) -> Vec<Arc<Sender>> {
        std::iter::once(&self.own)
            .chain(self.adopted().iter())
            .cloned()
            .collect()
    }

    pub(crate) fn has_adopted(&self) -> bool {
        !self.adopted().is_empty()
    }

    /// Returns the sums of all logs.
    pub(crate) fn state(&self) -> LogState {
        let mut sum = self.own.endpoint_log.state();
        for log in self.adopted().iter() {
            let state = log.endpoint_log.state();
            sum.lag_records += state.lag_records;
            sum.lag_bytes += state.lag_bytes;
            sum.lag = sum.lag.max(state.lag);
            sum.disk_bytes += state.disk_bytes;
            sum.segments += state.segments;
        }
        sum
    }

    /// Returns the reason why the own log may take no more, if that is the space of the adopted logs.
    pub(crate) fn lack_of_room(&self) -> Option<String> {
        let state = self.has_adopted().then(|| self.state())?;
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

    /// Starts to send the adopted logs, and to adopt further ones.
    pub(crate) async fn start(&self) {
        let mut sending = self.sending.lock().await;
        *sending = Some(self.adopted().iter().map(Sender::start).collect());
    }

    /// Adopts no more logs. Returns the tasks that send the adopted ones.
    pub(crate) async fn stop_adopting(&self) -> Vec<Sending> {
        self.sending.lock().await.take().unwrap_or_default()
    }

    /// Removes the adopted logs that are delivered, until `stop` ends.
    pub(crate) async fn remove_delivered_until(&self, stop: impl Future<Output = ()>) {
        let mut stop = std::pin::pin!(stop);
        while self.has_adopted() || self.order.destination.get().is_some() {
            if tokio::time::timeout(REMOVE_INTERVAL, &mut stop)
                .await
                .is_ok()
            {
                return;
            }
            let mut sending = self.sending.lock().await;
            let Some(sending) = &mut *sending else {
                continue;
            };
            while let Some(index) = sending
                .iter()
                .position(|sending| sending.log.endpoint_log.is_empty())
            {
                let log = sending.swap_remove(index).finish(Instant::now()).await;
                self.close_adopted(log).await;
            }
        }
        stop.await;
    }

    /// Closes all logs after their tasks have ended.
    pub(crate) async fn close(&self) {
        for log in self.all().into_iter().skip(1) {
            self.close_adopted(log).await;
        }
        self.own.endpoint_log.close().await;
    }

    /// Closes an adopted log, and removes it if it is delivered.
    async fn close_adopted(&self, log: Arc<Sender>) {
        log.endpoint_log.close().await;
        if !log.endpoint_log.is_empty() {
            return;
        }
        self.adopted().retain(|other| !Arc::ptr_eq(other, &log));
        let directory = log.options.directory.clone();
        tracing::debug!(endpoint = log.name(), log = %directory.display(), "an adopted log is finished");
        if let Err(error) = blocking(move || remove(&directory)).await {
            tracing::warn!(endpoint = log.name(), %error, "cannot remove a delivered WAL; the next start tries again");
        }
    }

    /// Stores the records of a leaving member. When this returns, they are synced, and newer records of their lanes
    /// wait for them on all members.
    async fn adopt(&self, parcel: Parcel) -> anyhow::Result<()> {
        let mut sending = self.sending.lock().await;
        let sending = sending.as_mut().context("its component is not running")?;
        let directory = self
            .own
            .options
            .directory
            .join(ADOPTED)
            .join(format!("{:016x}", parcel.log));
        let known = sending
            .iter()
            .map(|sending| &sending.log)
            .find(|log| log.options.directory == directory);
        let known = known.cloned();
        self.check_room(&parcel, known.is_none())?;
        let log = match known {
            Some(log) => log,
            None => {
                let own = self.own.clone();
                let log = blocking(move || open_adopted(&own, directory)).await?;
                log.gate
                    .set_destination(self.order.destination.get().cloned());
                self.adopted().push(log.clone());
                sending.push(log.start());
                tracing::info!(
                    endpoint = log.name(),
                    member = parcel.from,
                    "adopting the WAL of a member that leaves"
                );
                log
            }
        };
        log.endpoint_log
            .accept_stamped(&parcel.records_for(self.own.tenant()))
            .await?;
        tokio::time::timeout(SYNC_PATIENCE, log.endpoint_log.durable())
            .await
            .context("its disk does not sync")?;
        self.order.announce().await;
        Ok(())
    }

    fn check_room(&self, parcel: &Parcel, is_new: bool) -> anyhow::Result<()> {
        if let Some(trouble) = self.own.endpoint_log.disk_trouble().borrow().as_ref() {
            anyhow::bail!("its WAL cannot be written: {trouble}");
        }
        ensure!(
            !is_new || self.adopted().len() < ADOPTED_MAX,
            "it has adopted {ADOPTED_MAX} logs already"
        );
        let LogState {
            disk_bytes,
            limit_bytes,
            ..
        } = self.state();
        let needed = parcel.bytes()
            + if is_new {
                self.own.options.log.segment_bytes
            } else {
                0
            };
        // A tenth stays for the member's own data.
        ensure!(
            disk_bytes + needed <= limit_bytes / 10 * 9,
            "its WAL has no room"
        );
        Ok(())
    }

    fn adopted(&self) -> MutexGuard<'_, Vec<Arc<Sender>>> {
        self.adopted
            .lock()
            .expect("no code panics while holding it")
    }
}

#[async_trait]
impl Recipient for Logs {
    async fn receive(&self, content: Bytes) -> Result<(), String> {
        let parcel = Parcel::decode(content).ok_or("it cannot read the records")?;
        self.adopt(parcel)
            .await
            .map_err(|error| format!("{error:#}"))
    }
}

fn open_adopted(own: &Sender, directory: PathBuf) -> anyhow::Result<Arc<Sender>> {
    let mut options = Options {
        directory,
        ..Options::clone(&own.options)
    };
    // The leaving member waits for each sync.
    let max_bytes = Some(own.endpoint_log.state().limit_bytes);
    options.log = LogLimits {
        max_bytes,
        sync_interval: Duration::ZERO,
        ..options.log
    };
    options.batching.in_flight_bytes = options.batching.in_flight_bytes.min(IN_FLIGHT_BYTES);
    options.batching.deadline = options.batching.deadline.min(DEADLINE);
    let log = own.adopted(
        EndpointLog::open_adopted(&options, &own.endpoint_log, own.segments())?,
        options,
    );
    log.gate.expect_other_logs();
    Ok(Arc::new(log))
}

/// Removes an adopted log, and the folder of all of them if it was the last. The log is renamed first, so that a crash
/// leaves no part of it that would be opened.
fn remove(directory: &Path) -> std::io::Result<()> {
    let delivered = directory.with_extension(DELIVERED);
    std::fs::rename(directory, &delivered)?;
    std::fs::remove_dir_all(delivered)?;
    // This fails if there are other logs.
    let _ = directory.parent().map(std::fs::remove_dir);
    Ok(())
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let done = alloy_system::spawn_blocking(work).await;
    done.unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic()))
}
