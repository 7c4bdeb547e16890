//! [`Disk`]: the volume of a simulated member, with the real WAL on faulty storage.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use alloy_cluster::delivery::{CopyName, LogFolder, Place};
use alloy_cluster::jobs::SavedState;
use alloy_cluster::membership::Hint;
use alloy_wal::{Crash, FaultyStorage, Log, Operation, Options, Wal};

const SEGMENT_BYTES: u64 = 16 << 10;
const LOG_BYTES: u64 = 8 << 20;

/// A volume. Clones share it.
#[derive(Clone)]
pub(crate) struct Disk(Arc<Mutex<Content>>);

#[derive(Default)]
pub(crate) struct Content {
    seed: u64,
    logs: BTreeMap<Place, FaultyStorage>,
    state: Option<Vec<u8>>,
    pub(crate) is_full: bool,
    /// True if a copy was adopted since the world last looked.
    pub(crate) has_adopted: bool,
    own: Weak<Log>,
    /// The members and the states of the keys, as the handover had them last.
    pub(crate) key_states: (Hint, Vec<SavedState>),
}

impl Disk {
    pub(crate) fn new(seed: u64) -> Disk {
        let content = Content {
            seed,
            ..Content::default()
        };
        Disk(Arc::new(Mutex::new(content)))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Content> {
        self.0.lock().unwrap()
    }

    /// Ends the process that uses the volume.
    pub(crate) fn crash(&self, crash: Crash) {
        let mut content = self.lock();
        content.is_full = false;
        for storage in content.logs.values_mut() {
            *storage = storage.restart(crash);
        }
    }

    pub(crate) fn set_full(&self, is_full: bool) {
        let mut content = self.lock();
        content.is_full = is_full;
        for storage in content.logs.values() {
            storage.heal();
            if is_full {
                storage.fail_operation(Operation::Write, ErrorKind::StorageFull, u64::MAX);
            }
        }
    }

    pub(crate) fn set_small(&self, is_small: bool) {
        if let Some(log) = self.lock().own.upgrade() {
            log.set_max_bytes(if is_small {
                7 * SEGMENT_BYTES
            } else {
                LOG_BYTES
            })
            .unwrap();
        }
    }

    /// Changes one bit among the first records of a segment.
    pub(crate) fn damage(&self, choice: u64) {
        let content = self.lock();
        let mut segments = Vec::new();
        for storage in content.logs.values() {
            let files = storage.files().into_iter().map(|(name, _)| name);
            segments.extend(
                files
                    .filter(|name| name.ends_with(".wal"))
                    .map(|name| (storage, name)),
            );
        }
        if !segments.is_empty() {
            let (storage, name) = &segments[choice as usize % segments.len()];
            storage.flip_bit(name, 4096 + choice % 2048, (choice % 8) as u8);
        }
    }

    /// Returns the number of logs of other members.
    pub(crate) fn foreign_logs(&self) -> usize {
        self.lock()
            .logs
            .keys()
            .filter(|place| **place != Place::Own)
            .count()
    }
}

impl LogFolder for Disk {
    fn segment_bytes(&self) -> u64 {
        SEGMENT_BYTES
    }

    fn list(&mut self) -> io::Result<Vec<Place>> {
        Ok(self.lock().logs.keys().copied().collect())
    }

    fn open(&mut self, place: Place) -> io::Result<Arc<dyn Wal>> {
        let mut content = self.lock();
        if content.is_full {
            return Err(ErrorKind::StorageFull.into());
        }
        content.seed += 1;
        let new = FaultyStorage::new(content.seed);
        let storage = content.logs.entry(place).or_insert(new).clone();
        let options = Options {
            segment_bytes: SEGMENT_BYTES,
            max_bytes: LOG_BYTES,
            ..Options::default()
        };
        let log = Log::open_on(Arc::new(storage), options).map_err(io::Error::other)?;
        let log = Arc::new(log);
        if place == Place::Own {
            content.own = Arc::downgrade(&log);
        }
        Ok(log)
    }

    fn adopt(&mut self, copy: CopyName) -> io::Result<()> {
        let mut content = self.lock();
        let storage = content
            .logs
            .remove(&Place::Copy(copy))
            .ok_or(ErrorKind::NotFound)?;
        content.logs.insert(Place::Adopted(copy), storage);
        content.has_adopted = true;
        Ok(())
    }

    fn remove(&mut self, place: Place) -> io::Result<()> {
        self.lock().logs.remove(&place);
        Ok(())
    }

    fn load(&mut self) -> io::Result<Option<Vec<u8>>> {
        Ok(self.lock().state.clone())
    }

    fn save(&mut self, state: &[u8]) -> io::Result<()> {
        let mut content = self.lock();
        if content.is_full {
            return Err(ErrorKind::StorageFull.into());
        }
        content.state = Some(state.to_vec());
        Ok(())
    }
}
