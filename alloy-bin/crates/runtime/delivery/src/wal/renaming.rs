//! Gives the WAL of a removed component to a new one with the same destination, so that a renamed writer delivers its backlog.
//!
//! A WAL that has been sent has the file `destination`, with a hash of its URL, its headers and its credentials. Only a
//! new, empty WAL with the same hash is replaced by it. So the backlog reaches no other server or tenant, and is sent
//! before all newer data.
//!
//! In a reload, the removed component still runs when the new one gets its first data. The new one stores that in the
//! old WAL, until both are closed and the folder can move.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::open_logs;
use super::unowned::{DEPTH_MAX, MARK, content, find_logs};
use crate::Outbox;
use crate::cluster::logs::Logs;
use crate::sending::sender::Sender;

/// The file with the hash of a WAL's destination.
const DESTINATION: &str = "destination";

/// The move of a WAL from a removed component to a new one.
#[derive(Debug)]
pub struct WalMove {
    from: PathBuf,
    to: PathBuf,
    is_in_use: bool,
}

impl WalMove {
    /// Finds the WALs below `storage` that new components continue. `new` has the folders of the components that are built
    /// and have not run, and `configured` those of all components of their configuration. Blocks.
    pub fn plan(storage: &Path, new: &[PathBuf], configured: &[PathBuf]) -> Vec<WalMove> {
        let is_among = |wal: &Path, all: &[PathBuf]| all.iter().any(|one| one == component_of(wal));
        let mut empty = open_logs::all();
        empty.retain(|logs| is_among(&logs.own.options.directory, new) && has_nothing(logs));
        if empty.is_empty() {
            return Vec::new();
        }
        let mut left = Vec::new();
        find_logs(storage, DEPTH_MAX, &mut left);
        left.retain(|wal| !is_among(wal, configured));
        let with_destination = |wal: PathBuf| Some((saved_destination(&wal)?, wal));
        let mut left: Vec<_> = left.into_iter().filter_map(with_destination).collect();
        left.retain(|(hash, _)| empty.iter().any(|logs| destination(&logs.own) == *hash));
        // The WALs that are in use come first, and then those with a backlog.
        left.sort_by_cached_key(|(_, wal)| {
            let is_closed = !open_logs::is_open(wal);
            let is_delivered = is_closed && content(wal).waiting().is_none();
            (is_closed, is_delivered, wal.clone())
        });
        empty.sort_by_key(|logs| logs.own.options.directory.clone());
        let mut moves = Vec::new();
        for (hash, from) in left {
            let is_in_use = open_logs::is_open(&from);
            let fitting = empty.iter().enumerate().filter(|(_, logs)| {
                // At a start all components are new. Those that have run before are not renamed.
                let has_run = || logs.own.options.directory.join(DESTINATION).exists();
                destination(&logs.own) == hash && (is_in_use || !has_run())
            });
            // In a renamed module, the components keep their labels.
            let best = fitting.min_by_key(|(_, logs)| {
                let to = &logs.own.options.directory;
                let has_other_label =
                    component_of(to).file_name() != component_of(&from).file_name();
                (has_other_label, to.file_name() != from.file_name())
            });
            let Some((index, _)) = best else { continue };
            let logs = empty.remove(index);
            if !is_in_use {
                logs.former.get_or_init(|| None);
            }
            moves.push(WalMove {
                from,
                to: logs.own.options.directory.clone(),
                is_in_use,
            });
        }
        moves
    }

    /// Returns the folder of the removed component.
    pub fn old_component(&self) -> &Path {
        component_of(&self.from)
    }

    /// Returns the folder of the new component.
    pub fn new_component(&self) -> &Path {
        component_of(&self.to)
    }

    /// Returns true if the removed component still has the WAL open.
    pub fn is_in_use(&self) -> bool {
        self.is_in_use
    }

    /// Returns true if these moves take all open WALs of the component with this folder.
    pub fn cover(moves: &[WalMove], component: &Path) -> bool {
        let open = open_logs::all();
        let wals = open.iter().map(|logs| &logs.own.options.directory);
        wals.filter(|wal| component_of(wal) == component)
            .all(|wal| moves.iter().any(|one| one.from == *wal))
    }

    /// Makes the new component store its data in the old WAL, until it is dropped.
    pub fn share(&self) {
        let open = open_logs::all();
        let find = |wal: &Path| open.iter().find(|logs| logs.own.options.directory == wal);
        if let (Some(old), Some(new)) = (find(&self.from), find(&self.to)) {
            new.former
                .get_or_init(|| Some(Outbox::of_logs(Arc::clone(old))));
        }
    }

    /// Moves the folder, after both components are dropped. After a failure the WAL stays, and is reported. Blocks.
    pub fn carry_out(&self) {
        let (from, to) = (self.from.display(), self.to.display());
        match self.replace() {
            Ok(()) => {
                tracing::info!(%from, %to, "a new component takes over the WAL of a removed one")
            }
            Err(error) => {
                tracing::warn!(%from, %to, %error, "cannot give the WAL of a removed component to the new one");
            }
        }
    }

    fn replace(&self) -> io::Result<()> {
        if !open_logs::wait_until_closed(&self.from) || !open_logs::wait_until_closed(&self.to) {
            return Err(io::Error::other("a WAL is still in use"));
        }
        if content(&self.to).waiting().is_some() {
            return Err(io::Error::other("the new WAL has data of its own"));
        }
        fs::remove_dir_all(&self.to)?;
        fs::rename(&self.from, &self.to)?;
        // The mark is missing in most cases.
        let _ = fs::remove_file(self.to.join(MARK));
        // IMPORTANT: after a power loss, new records must not be found under the old name.
        let parents = [&self.to, &self.from]
            .into_iter()
            .flat_map(|wal| wal.parent());
        for folder in parents {
            fs::File::open(folder)?.sync_all()?;
        }
        // These calls remove only folders that are empty.
        for folder in self.from.ancestors().skip(1).take(2) {
            let _ = fs::remove_dir(folder);
        }
        Ok(())
    }
}

/// Saves the destination of a WAL that is about to be sent. Blocks.
pub(crate) fn save_destination(sender: &Sender) {
    let (wal, hash) = (&sender.options.directory, destination(sender));
    if saved_destination(wal).as_ref() == Some(&hash) {
        return;
    }
    // The file needs no sync: a damaged one matches no endpoint, and the next start writes it again.
    if let Err(error) = fs::write(wal.join(DESTINATION), hash) {
        // The log reports the faults of the volume.
        tracing::debug!(%error, "cannot save the destination of a WAL");
    }
}

/// Returns the destination with which a WAL was last sent.
pub(crate) fn saved_destination(wal: &Path) -> Option<String> {
    fs::read_to_string(wal.join(DESTINATION)).ok()
}

/// Returns a hash of everything by which a server tells whose data it gets, and of which kind.
pub(crate) fn destination(sender: &Sender) -> String {
    let endpoint = &sender.options.endpoint;
    let kind = (
        endpoint.dialect,
        endpoint.takes_spans,
        sender.delivery.options.policy.has_series,
    );
    let backends = endpoint.backends.as_ref().map(|all| all.source());
    let place = format!("{} {kind:?} {backends:?}", endpoint.url);
    endpoint.http.sender_hash(&place, &endpoint.headers)
}

/// Returns true if a WAL has no records, and no folders with other data.
fn has_nothing(logs: &Logs) -> bool {
    let entries = fs::read_dir(&logs.own.options.directory);
    let has_files = |path: PathBuf| fs::read_dir(path).is_ok_and(|mut all| all.next().is_some());
    logs.is_empty() && entries.is_ok_and(|all| !all.flatten().any(|one| has_files(one.path())))
}

/// Returns the folder of the component that has the WAL `COMPONENT/wal/NAME`.
fn component_of(wal: &Path) -> &Path {
    wal.ancestors().nth(2).unwrap_or(wal)
}
