//! [`KeptWals`]: the part of the endpoints in `--cluster.handover-name`, with which agents keep each other's WALs.

use std::collections::BTreeMap;
use std::fs;
use std::hash::Hasher as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::cluster::dispatching::Dispatching;
use crate::cluster::logs::{ADOPTED, Logs};
use crate::wal::unowned::{DEPTH_MAX, content, find_logs};
use alloy_ownership::internal::lock;
use alloy_system::{finished, spawn_blocking};

/// The file in the folder of a WAL that has a hash of its endpoint's URL, tenant and headers.
const DESTINATION: &str = "destination-hash";

/// The folder of another agent's WAL, and the way to tell whether it is adopted.
type Offer = (PathBuf, oneshot::Sender<anyhow::Result<()>>);

/// The endpoints of an agent, as far as they concern kept WALs. The agent has one (`Ownership::shared`).
#[derive(Default)]
pub struct KeptWals {
    /// The running endpoints, by the folders of their WALs.
    endpoints: Mutex<BTreeMap<PathBuf, mpsc::Sender<Offer>>>,
    is_leaving: AtomicBool,
    has_keeper: AtomicBool,
}

impl KeptWals {
    /// Notes that this agent stops, and may give its WALs to another one.
    pub fn begin_leaving(&self) {
        self.is_leaving.store(true, Ordering::Relaxed);
    }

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

    /// Saves the destination in the folder of the WAL, if another agent may get that.
    pub(crate) async fn note_destination(&self, logs: &Logs) {
        if self.is_leaving.load(Ordering::Relaxed) {
            let file = logs.own.options.directory.join(DESTINATION);
            // Without the file, only the successor of this agent sends the WAL.
            let _ = tokio::fs::write(file, destination(logs)).await;
        }
    }
}

/// Adopts a WAL, and first those inside it: the ones that it has adopted, and the data that it has set aside.
async fn adopt(logs: &Logs, wal: PathBuf) -> anyhow::Result<()> {
    let noted = tokio::fs::read_to_string(wal.join(DESTINATION)).await;
    anyhow::ensure!(
        noted.is_ok_and(|noted| noted == destination(logs)),
        "the endpoint here has another URL, tenant or header"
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

fn destination(logs: &Logs) -> String {
    let endpoint = &logs.own.options.endpoint;
    let headers = endpoint.headers.iter();
    // The version of the agent is no part of the destination.
    let headers = headers.filter(|(name, _)| *name != http::header::USER_AGENT);
    let mut parts: Vec<_> = headers
        .map(|(name, value)| [name.as_str().as_bytes(), value.as_bytes()])
        .collect();
    parts.sort_unstable();
    let url = endpoint.url.to_string();
    parts.push([
        url.as_bytes(),
        logs.own.tenant().unwrap_or_default().as_bytes(),
    ]);
    let mut hasher = twox_hash::XxHash64::with_seed(0);
    for part in parts.into_iter().flatten() {
        hasher.write(part);
        hasher.write(b"\n");
    }
    format!("{:016x}\n", hasher.finish())
}
