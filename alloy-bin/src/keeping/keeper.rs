//! [`Keeper`]: keeps the parcels of other agents in the folder `.kept` of the storage, and gives away this agent's own.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, BufReader};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;

use super::parcel::{self, Contents, copy_exactly};
use super::wire::{self, Answer, Kind, Request, Stream};
use super::{Keeping, RETRY_INTERVAL};
use alloy_delivery::{KeptWals, limit_bytes};
use alloy_ownership::lock;
use alloy_system::{finished, spawn, spawn_blocking};

const KEPT: &str = ".kept";
/// The names in that folder of a parcel that is being received, and of one that is being adopted.
const RECEIVING: &str = "receiving";
const ADOPTING: &str = "adopting";
/// The most requests at a time. Each agent asks only a few others, and only when it starts or stops.
const REQUESTS_MAX: usize = 256;
/// The most of them from one address, so that a stranger cannot keep the agents out. An agent asks once at a time.
const REQUESTS_OF_ADDRESS_MAX: usize = 4;
/// The time from the stop to the search for a keeper. If all agents are stopped together, each has its signal by then, and
/// none relies on another.
const SEARCH_DELAY: Duration = Duration::from_secs(3);

/// A running agent with `--cluster.handover-name`.
pub(crate) struct Keeper {
    keeping: Keeping,
    storage: PathBuf,
    wals: Arc<KeptWals>,
    is_leaving: AtomicBool,
    /// The names of the parcels that are being received, sent or adopted.
    claimed: Mutex<BTreeSet<u64>>,
    /// Locked while a parcel is received, or adopted. Both need room on the volume.
    room: tokio::sync::Mutex<()>,
}

/// The sole right to a parcel.
struct Claim<'a>(&'a Keeper, u64);

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        lock(&self.0.claimed).remove(&self.1);
    }
}

impl Keeper {
    pub(super) fn start(keeping: Keeping, storage: &Path, wals: Arc<KeptWals>) -> Arc<Keeper> {
        let keeper = Arc::new(Keeper {
            keeping,
            storage: storage.to_owned(),
            wals,
            is_leaving: AtomicBool::new(false),
            claimed: Mutex::default(),
            room: tokio::sync::Mutex::default(),
        });
        spawn(keeper.clone().serve());
        keeper
    }

    /// Passes on the parcels of others, runs `finishing`, and gives this agent's data to a keeper if that has left
    /// undelivered records. Returns the number of records that stay on the volume.
    pub(crate) async fn leave(&self, finishing: impl Future<Output = u64>) -> u64 {
        self.is_leaving.store(true, Ordering::Relaxed);
        self.pass_on_parcels().await;
        let records = tokio::select! {
            records = finishing => records,
            records = async { self.find_keeper().await; std::future::pending().await } => records,
        };
        if records == 0 {
            return 0;
        }
        match self.give_own_parcel().await {
            Ok(keeper) => {
                tracing::info!(%keeper, records, "another agent keeps the undelivered data for the next one");
                0
            }
            Err(error) => {
                tracing::warn!(
                    error = format!("{error:#}"),
                    "no other agent keeps the undelivered data"
                );
                records
            }
        }
    }

    /// Gives each parcel to another keeper, or else to the own endpoints.
    async fn pass_on_parcels(&self) {
        drop(self.room.lock().await);
        for name in self.names() {
            let _claim = self.wait_for_claim(name).await;
            let path = self.path_of(name);
            let Ok(bytes) = fs::metadata(&path).map(|found| found.len()) else {
                continue;
            };
            let write =
                move |stream: &mut dyn Stream| copy_exactly(&mut File::open(&path)?, stream, bytes);
            match self.put(name, bytes, write).await {
                Ok(_) => _ = fs::remove_file(self.path_of(name)),
                Err(_) => self.adopt(name).await,
            }
        }
    }

    /// Tells the endpoints when another agent has room for this one's data.
    async fn find_keeper(&self) {
        loop {
            tokio::time::sleep(SEARCH_DELAY).await;
            let Ok(contents) = self.contents().await else {
                continue;
            };
            let request = Request {
                kind: Kind::Offer,
                name: self.keeping.name,
                bytes: contents.bytes(),
            };
            for peer in self.keeping.peers.keepers(request.name).await {
                if let Ok((Answer::Yes, _)) =
                    wire::ask(self.keeping.listen.ip(), peer, request).await
                {
                    return self.wals.found_keeper();
                }
            }
        }
    }

    async fn give_own_parcel(&self) -> anyhow::Result<SocketAddr> {
        let contents = Arc::new(self.contents().await?);
        let sent = contents.clone();
        let write = move |stream: &mut dyn Stream| sent.write(stream);
        let keeper = self.put(self.keeping.name, contents.bytes(), write).await?;
        if let Err(error) = finished(spawn_blocking(move || contents.remove()).await) {
            tracing::warn!(%error, "cannot remove data that another agent keeps; a start on this volume would send it twice");
        }
        Ok(keeper)
    }

    /// Sends a parcel to the first agent that takes it.
    async fn put(
        &self,
        name: u64,
        bytes: u64,
        write: impl Fn(&mut dyn Stream) -> anyhow::Result<()> + Clone + Send + 'static,
    ) -> anyhow::Result<SocketAddr> {
        let request = Request {
            kind: Kind::Put,
            name,
            bytes,
        };
        let mut failure = anyhow::anyhow!(
            "none at --cluster.handover-address runs and has room for {bytes} bytes"
        );
        for peer in self.keeping.peers.keepers(name).await {
            let Ok((Answer::Yes, stream)) =
                wire::ask(self.keeping.listen.ip(), peer, request).await
            else {
                continue;
            };
            let write = write.clone();
            let sending = wire::as_client(stream, move |stream| {
                write(stream)?;
                Ok(wire::confirmed(stream)?)
            });
            match sending.await {
                Ok(()) => return Ok(peer),
                Err(error) => failure = error.context(peer),
            }
        }
        Err(failure)
    }

    async fn contents(&self) -> io::Result<Contents> {
        let storage = self.storage.clone();
        finished(spawn_blocking(move || Contents::list(&storage)).await)
    }
}

/// The parcels of other agents.
impl Keeper {
    async fn serve(self: Arc<Self>) {
        self.names()
            .into_iter()
            .for_each(|name| self.adopt_later(name));
        let address = self.keeping.listen;
        let bound = alloy_server::sockets::bind_tcp(&address.to_string());
        let listener = match bound.and_then(TcpListener::from_std) {
            Ok(listener) => listener,
            Err(error) => {
                return tracing::warn!(%address, %error, "cannot listen, so this agent keeps no data of others");
            }
        };
        let requests = Arc::new(Semaphore::new(REQUESTS_MAX));
        // Each request holds a clone of the entry of its address.
        let mut askers: BTreeMap<IpAddr, Arc<()>> = BTreeMap::new();
        while let Ok(permit) = requests.clone().acquire_owned().await {
            let Ok((stream, peer)) = listener.accept().await else {
                tokio::time::sleep(RETRY_INTERVAL).await;
                continue;
            };
            askers.retain(|_, entry| Arc::strong_count(entry) > 1);
            let entry = askers.entry(peer.ip()).or_default();
            if Arc::strong_count(entry) > REQUESTS_OF_ADDRESS_MAX {
                continue;
            }
            let (keeper, entry) = (self.clone(), entry.clone());
            spawn(async move {
                // The other agent reports the failure.
                if let Err(error) = keeper.handle_request(stream, peer).await {
                    tracing::debug!(%peer, %error, "a request for a handover has failed");
                }
                drop((permit, entry));
            });
        }
    }

    async fn handle_request(
        self: Arc<Self>,
        mut stream: TcpStream,
        peer: SocketAddr,
    ) -> anyhow::Result<()> {
        let Request { kind, name, bytes } = wire::read_request(&mut stream).await?;
        let path = self.path_of(name);
        if kind == Kind::Take {
            if !lock(&self.claimed).contains(&name) && !path.exists() {
                return Ok(stream.write_u8(Answer::No as u8).await?);
            }
            let is_known = self.keeping.peers.has(peer).await;
            let Some(_claim) = self.claim(name).filter(|_| is_known && path.exists()) else {
                return Ok(stream.write_u8(Answer::Later as u8).await?);
            };
            stream.write_u8(Answer::Yes as u8).await?;
            return wire::as_server(stream, move |stream| send(&path, stream)).await;
        }
        let is_known = self.keeping.peers.has(peer).await;
        let _room = self.room.lock().await;
        let is_willing = is_known
            && !self.is_leaving.load(Ordering::Relaxed)
            && !path.exists()
            && self.has_room(bytes).await?;
        let Some(_claim) = self.claim(name).filter(|_| is_willing) else {
            return Ok(stream.write_u8(Answer::No as u8).await?);
        };
        stream.write_u8(Answer::Yes as u8).await?;
        if kind == Kind::Put {
            wire::as_server(stream, move |stream| receive(stream, bytes, &path)).await?;
            tracing::info!(%peer, bytes, "keeping the data of an agent that stops");
            self.adopt_later(name);
        }
        Ok(())
    }

    /// Returns true if a parcel fits into the limit of the WALs beside all that is here. The disk needs room for it twice,
    /// because it may be unpacked.
    async fn has_room(&self, bytes: u64) -> io::Result<bool> {
        let kept = self
            .names()
            .into_iter()
            .flat_map(|name| fs::metadata(self.path_of(name)));
        let kept_bytes: u64 = kept.map(|found| found.len()).sum();
        let used_bytes = kept_bytes + self.contents().await?.bytes();
        let disk = rustix::fs::statvfs(&self.storage)?;
        Ok(bytes <= limit_bytes().saturating_sub(used_bytes)
            && bytes <= disk.f_bavail.saturating_mul(disk.f_frsize) / 2)
    }

    /// Adopts the present parcel with this name if nobody takes it in time.
    fn adopt_later(self: &Arc<Self>, name: u64) {
        let (keeper, path) = (self.clone(), self.path_of(name));
        let written = move || fs::metadata(&path).and_then(|found| found.modified()).ok();
        let present = written();
        spawn(async move {
            tokio::time::sleep(keeper.keeping.wait).await;
            let _claim = keeper.wait_for_claim(name).await;
            if present.is_some() && written() == present {
                keeper.adopt(name).await;
            }
        });
    }

    /// Gives the WALs in a parcel to the own endpoints, and removes the rest. The caller has its claim.
    async fn adopt(&self, name: u64) {
        let _room = self.room.lock().await;
        let (path, folder) = (self.path_of(name), self.storage.join(KEPT).join(ADOPTING));
        let to = folder.clone();
        let unpacking = spawn_blocking(move || {
            parcel::unpack(&mut BufReader::new(File::open(&path)?), &to)?;
            anyhow::Ok(fs::remove_file(path)?)
        });
        let left = match finished(unpacking.await) {
            Ok(()) => self.wals.adopt(&folder, &self.storage).await,
            Err(error) => vec![format!("{error:#}")],
        };
        if left.is_empty() {
            tracing::info!("delivering the data of an agent that has no successor");
        } else {
            tracing::error!(
                reason = left.join("; "),
                "data of an agent that has no successor is lost"
            );
        }
        // The next parcel replaces what is left.
        let _ = tokio::fs::remove_dir_all(folder).await;
    }

    fn claim(&self, name: u64) -> Option<Claim<'_>> {
        let is_free = lock(&self.claimed).insert(name);
        is_free.then(|| Claim(self, name))
    }

    async fn wait_for_claim(&self, name: u64) -> Claim<'_> {
        loop {
            if let Some(claim) = self.claim(name) {
                return claim;
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    fn names(&self) -> Vec<u64> {
        let entries = fs::read_dir(self.storage.join(KEPT))
            .into_iter()
            .flatten()
            .flatten();
        entries
            .filter_map(|entry| u64::from_str_radix(entry.file_name().to_str()?, 16).ok())
            .collect()
    }

    fn path_of(&self, name: u64) -> PathBuf {
        self.storage.join(KEPT).join(format!("{name:016x}"))
    }
}

/// Sends a parcel, and removes it when it has arrived.
fn send(path: &Path, stream: &mut dyn Stream) -> anyhow::Result<()> {
    io::copy(&mut File::open(path)?, stream)?;
    wire::confirmed(stream)?;
    Ok(fs::remove_file(path)?)
}

/// Stores a whole parcel, or nothing.
fn receive(stream: &mut dyn Stream, bytes: u64, path: &Path) -> anyhow::Result<()> {
    let partial = path.with_file_name(RECEIVING);
    fs::create_dir_all(path.parent().unwrap_or(path))?;
    let mut file = File::create(&partial)?;
    let stored = copy_exactly(stream, &mut file, bytes).and_then(|()| {
        file.sync_data()?;
        Ok(fs::rename(&partial, path)?)
    });
    stored.inspect_err(|_| _ = fs::remove_file(&partial))?;
    // The parcel is here, also if the sender does not learn it.
    let _ = stream
        .write_all(&[wire::DONE])
        .and_then(|()| stream.flush());
    Ok(())
}
