//! [`KeptWals`]: the part of the endpoints in `--cluster.handover-name`, with which agents keep each other's WALs.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::cluster::dispatching::Dispatching;
use crate::cluster::logs::{ADOPTED, Logs};
use crate::wal::renaming::{destination, saved_destination};
use crate::wal::unowned::{DEPTH_MAX, content, find_logs};
use alloy_ownership::lock;
use alloy_system::{finished, spawn_blocking};

/// The folder of another agent's WAL, and the way to tell whether it is adopted.
type Offer = (PathBuf, oneshot::Sender<anyhow::Result<()>>);

/// The endpoints of an agent, as far as they concern kept WALs. The agent has one (`Ownership::shared`).
#[derive(Default)]
pub struct KeptWals {
    /// The running endpoints, by the folders of their WALs.
    endpoints: Mutex<BTreeMap<PathBuf, mpsc::Sender<Offer>>>,
    has_keeper: AtomicBool,
}

impl KeptWals {
    /// Notes that another agent will keep the WALs, so the endpoints need not send until the deadline.
    pub fn found_keeper(&self) {
        self.has_keeper.store(true, Ordering::Relaxed);
    }

    /// Moves each WAL below `folder`, which was the storage of another agent, to the endpoint with the same place below
    /// `storage` and the same destination. Returns the WALs with undelivered data that are left, each with the reason.
    pub async fn adopt(&self, folder: &Path, storage: &Path) -> Vec<String> {
        let top = folder.to_owned();
        let wals = spawn_blocking(move || {
            let mut wals = Vec::new();
            find_logs(&top, DEPTH_MAX, &mut wals);
            wals.retain(|wal| content(wal).waiting().is_some());
            wals
        });
        let mut left = Vec::new();
        for wal in finished(wals.await) {
            let place = wal.strip_prefix(folder).unwrap_or(&wal).to_owned();
            let endpoint = lock(&self.endpoints).get(&storage.join(&place)).cloned();
            let (answer, answered) = oneshot::channel();
            let adopted = async move {
                endpoint?.send((wal, answer)).await.ok()?;
                answered.await.ok()
            };
            match adopted.await {
                Some(Ok(())) => {}
                Some(Err(error)) => left.push(format!("{}: {error:#}", place.display())),
                None => left.push(format!("{}: no such endpoint runs", place.display())),
            }
        }
        left
    }

    pub(crate) fn has_keeper(&self) -> bool {
        self.has_keeper.load(Ordering::Relaxed)
    }

    /// Sends the logs of an endpoint until `stop` is cancelled, and adopts those that are offered meanwhile.
    pub(crate) async fn send_until(
        &self,
        stop: &CancellationToken,
        logs: &Arc<Logs>,
    ) -> Dispatching {
        let (sender, mut offers) = mpsc::channel(1);
        lock(&self.endpoints).retain(|_, endpoint| !endpoint.is_closed());
        lock(&self.endpoints).insert(logs.own.options.directory.clone(), sender);
        loop {
            let mut dispatching = Dispatching::start(logs.clone());
            let mut offer = None;
            let waiting = async {
                tokio::select! {
                    biased;
                    () = stop.cancelled() => {}
                    Some(next) = offers.recv() => offer = Some(next),
                }
            };
            dispatching.run_until(Box::pin(waiting)).await;
            let Some((wal, answer)) = offer else {
                return dispatching;
            };
            let deadline = Instant::now() + logs.own.endpoint_status().answer_patience();
            dispatching.finish(deadline).await;
            // The caller is gone only if the agent stops.
            let _ = answer.send(adopt(logs, wal).await);
        }
    }
}

/// Adopts a WAL, and first those inside it: the ones that it has adopted, and the data that it has set aside.
async fn adopt(logs: &Logs, wal: PathBuf) -> anyhow::Result<()> {
    let folder = wal.clone();
    let saved = finished(spawn_blocking(move || saved_destination(&folder)).await);
    anyhow::ensure!(
        saved == Some(destination(&logs.own)),
        "the endpoint here has another URL, tenant, header or credential"
    );
    let set_aside = logs.own.set_aside().options.directory.file_name();
    let set_aside = set_aside.map(|name| wal.join(name));
    let folders = spawn_blocking(move || {
        let adopted = fs::read_dir(wal.join(ADOPTED))
            .into_iter()
            .flatten()
            .flatten();
        let mut folders: Vec<_> = adopted.map(|entry| entry.path()).chain(set_aside).collect();
        folders.retain(|folder| folder.is_dir());
        folders.push(wal);
        folders
    });
    for folder in finished(folders.await) {
        logs.adopt_folder(folder).await?;
    }
    Ok(())
}
