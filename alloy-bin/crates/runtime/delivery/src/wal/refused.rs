//! Keeps the data that was given up, with the endpoint's words, in a folder inside that of the log. The store has only
//! the space that the log does not need, and removes its oldest files first.
//!
//! | file | content |
//! | --- | --- |
//! | `refused/entry.rs` | one refusal, and its bytes |
//! | `refused/folder.rs` | the files, which `alloy tools refused` reads too |

mod entry;
mod folder;

use std::collections::VecDeque;
use std::fs::{self, OpenOptions};
use std::io::ErrorKind::{QuotaExceeded, StorageFull};
use std::io::{self, Write as _};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

pub use self::entry::Entry;
pub use self::folder::{RefusedFolder, Selection};
use crate::wal::endpoint_log::EndpointLog;
use crate::wal::set_aside::{Level, SetAside};
use crate::{LogState, Options, Piece};
use alloy_system::{Condition, Fault, report};

/// The interval at which the store looks for requests, and for room.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
const UNWRITABLE: Fault = Fault::warning(
    "Refused data is not kept",
    "cannot use the folder `refused`, which keeps refused data",
    "Let the agent's user read and write the folder.",
);

const EVICTED: Fault = Fault::warning(
    "Refused data is not kept",
    "refused data was removed from the folder `refused`, and can no longer be resent",
    "Correct the cause of the refusals and run `alloy tools refused resend` in time, or give the WAL more space.",
);

/// The store takes at most this part of the log's limit, and at most these bytes.
const PART_OF_LOG: u64 = 16;
const BYTES_MAX: u64 = 256 << 20;
/// The store has about this number of files when it is full. A file is read whole.
const FILES: u64 = 32;
/// The time after its last entry at which a file is removed.
const AGE_MAX: Duration = Duration::from_secs(7 * 24 * 3600);
/// The number of segments that stay free for the log on the volume.
const FREE_SEGMENTS: u64 = 4;

/// The refused data of one endpoint.
pub(crate) struct Store {
    folder: RefusedFolder,
    segment_bytes: u64,
    /// The bytes that the log's limit leaves to the store.
    room_bytes: AtomicU64,
    /// True if the folder is known to have no data, so that there is nothing to check.
    is_empty: AtomicBool,
    /// Only threads that may block take this lock. `None` until the folder is read.
    files: Mutex<Option<Files>>,
    trouble: Condition,
}

#[derive(Default)]
struct Files {
    /// The number and the size of each file, oldest first.
    all: VecDeque<(u64, u64)>,
    /// True if entries may be appended to the last file. One of an earlier run may end in a part of an entry.
    is_open: bool,
    next: u64,
}

impl Store {
    pub(crate) fn new(options: &Options, log: &LogState) -> Self {
        let store = Store {
            folder: RefusedFolder::of_log(&options.directory),
            segment_bytes: options.log.segment_bytes,
            room_bytes: AtomicU64::new(0),
            is_empty: AtomicBool::new(false),
            files: Mutex::default(),
            trouble: Condition::default(),
        };
        store.set_room(log);
        store
    }

    /// Writes the entry if there is room. It is not synced.
    pub(crate) async fn keep(self: &Arc<Self>, entry: Entry) {
        let keep = move |store: &Store, files: &mut Files| {
            let entry = entry.encode();
            match store.append(files, &entry) {
                // This is no fault of the folder, which would be listed until further data is refused.
                Err(error) if matches!(error.kind(), StorageFull | QuotaExceeded) => {
                    *files = store.find_files()?;
                    store.report_eviction(entry.len() as u64, "the volume is full");
                    Ok(())
                }
                result => result,
            }
        };
        self.with_files(keep).await;
    }

    /// Gives space back to the log, and hands entries to `set_aside` when it is asked to send them again. Never returns.
    pub(crate) async fn maintain(self: Arc<Self>, log: Arc<EndpointLog>, set_aside: Arc<SetAside>) {
        loop {
            self.set_room(&log.state());
            if !self.is_empty.load(Relaxed) {
                let check = |store: &Store, files: &mut Files| {
                    store.make_room(files, 0)?;
                    store.folder.requested()
                };
                if let Some(Some(selection)) = self.with_files(check).await {
                    self.resend(selection, &log, &set_aside).await;
                }
            }
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    }

    /// Moves the selected entries into a queue of their own, file by file. The request stays until all are moved.
    async fn resend(
        self: &Arc<Self>,
        selection: Selection,
        log: &EndpointLog,
        set_aside: &Arc<SetAside>,
    ) -> Option<()> {
        let close = |_: &Store, files: &mut Files| {
            // Data that is refused again goes into new files.
            files.is_open = false;
            Ok(Vec::from_iter(files.all.iter().map(|(number, _)| *number)))
        };
        let mut items = 0;
        for number in self.with_files(close).await? {
            let read = move |store: &Store, _: &mut Files| store.folder.read(number);
            let entries = self.with_files(read).await?.into_iter();
            // The segments may have been larger when an entry was written.
            let fits = |piece: &Piece| piece.body.len() as u64 <= self.segment_bytes / 2;
            let is_chosen = |entry: &Entry| selection.has(entry) && entry.pieces.iter().all(fits);
            let (chosen, rest): (Vec<Entry>, _) = entries.partition(is_chosen);
            if chosen.is_empty() {
                continue;
            }
            items += chosen.iter().map(Entry::items).sum::<u64>();
            let pieces = chosen.into_iter().flat_map(|entry| entry.pieces);
            self.hand_over(pieces.collect(), log, set_aside).await;
            self.with_files(move |store, files| store.replace(files, number, &rest))
                .await?;
        }
        tracing::info!(folder = %self.folder.path().display(), items, "refused data is sent again");
        self.with_files(move |store, _| store.folder.end_request(selection))
            .await
    }

    /// Stores the pieces in their queue durably, and waits while that is full.
    async fn hand_over(
        self: &Arc<Self>,
        mut pieces: Vec<Piece>,
        log: &EndpointLog,
        set_aside: &Arc<SetAside>,
    ) {
        while !set_aside.has_room()
            || (set_aside.append(Level::Resent, &mut pieces, None).await).is_err()
        {
            self.set_room(&log.state());
            self.with_files(|store, files| store.make_room(files, 0))
                .await;
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    }

    fn set_room(&self, log: &LogState) {
        let unused = log
            .limit_bytes
            .saturating_sub(log.disk_bytes + self.segment_bytes);
        let room = unused.min(log.limit_bytes / PART_OF_LOG).min(BYTES_MAX);
        self.room_bytes.store(room, Relaxed);
    }

    /// Runs `work` on a thread that may block. An error is reported, and delivery goes on without the store.
    async fn with_files<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Store, &mut Files) -> io::Result<T> + Send + 'static,
    ) -> Option<T> {
        let store = self.clone();
        let working = alloy_system::spawn_blocking(move || {
            let mut known = store.lock();
            let files = known.take().map_or_else(|| store.find_files(), Ok);
            let result = files.and_then(|mut files| {
                let result = work(&store, &mut files)?;
                store.is_empty.store(files.all.is_empty(), Relaxed);
                // After an error the folder is read again.
                *known = Some(files);
                Ok(result)
            });
            let path = store.folder.path().display();
            let error = result
                .as_ref()
                .err()
                .map(|error| format!("{path}: {error}"));
            store.trouble.set(&UNWRITABLE, error);
            result.ok()
        });
        working.await.ok()?
    }

    fn find_files(&self) -> io::Result<Files> {
        let mut files = Files::default();
        for number in self.folder.numbers()? {
            let bytes = fs::metadata(self.folder.file(number))?.len();
            files.all.push_back((number, bytes));
            files.next = number + 1;
        }
        Ok(files)
    }

    fn append(&self, files: &mut Files, entry: &[u8]) -> io::Result<()> {
        let bytes = entry.len() as u64;
        if bytes > self.room_bytes.load(Relaxed) || !self.make_room(files, bytes)? {
            self.report_eviction(bytes, "there is no room for them");
            return Ok(());
        }
        let file_bytes_max = self.room_bytes.load(Relaxed) / FILES;
        let has_room = |(_, used): &mut (u64, u64)| files.is_open && *used < file_bytes_max;
        let (number, used) = files.all.pop_back_if(has_room).unwrap_or((files.next, 0));
        if used == 0 {
            // This fails if the log's folder is gone, which must not be hidden.
            match fs::create_dir(self.folder.path()) {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
                _ => files.next += 1,
            }
        }
        let path = self.folder.file(number);
        let mut file = OpenOptions::new().create(true).append(true).open(path)?;
        file.write_all(entry)?;
        files.all.push_back((number, used + bytes));
        files.is_open = true;
        Ok(())
    }

    /// Removes the files that are too old, and the oldest ones until these further bytes fit. Returns true if they do.
    fn make_room(&self, files: &mut Files, bytes: u64) -> io::Result<bool> {
        let mut used: u64 = files.all.iter().map(|(_, bytes)| bytes).sum();
        let spare =
            (self.folder.free_bytes()? + used).saturating_sub(FREE_SEGMENTS * self.segment_bytes);
        let room = spare.min(self.room_bytes.load(Relaxed));
        while let Some(&(number, file_bytes)) = files.all.front() {
            let path = self.folder.file(number);
            let age = fs::metadata(&path).and_then(|file| file.modified());
            match age.map(|time| time.elapsed().unwrap_or_default() < AGE_MAX) {
                Ok(true) if used + bytes <= room => break,
                Ok(true) => {
                    self.report_eviction(file_bytes, "they were the oldest, and the store is full")
                }
                Ok(false) => self.report_eviction(file_bytes, "they were seven days old"),
                // An operator has removed the file.
                Err(_) => {}
            }
            folder::remove(&path)?;
            files.all.pop_front();
            used -= file_bytes;
        }
        Ok(used + bytes <= room)
    }

    fn report_eviction(&self, bytes: u64, why: &str) {
        let path = self.folder.path().display();
        report(&EVICTED, format_args!("{path}: {bytes} bytes; {why}"));
    }

    /// Replaces the content of a file, unless it has been removed meanwhile.
    fn replace(&self, files: &mut Files, number: u64, entries: &[Entry]) -> io::Result<()> {
        let Some(index) = files.all.iter().position(|file| file.0 == number) else {
            return Ok(());
        };
        let path = self.folder.file(number);
        if entries.is_empty() {
            files.all.remove(index);
            return folder::remove(&path);
        }
        let bytes: Vec<u8> = entries.iter().flat_map(Entry::encode).collect();
        files.all[index].1 = bytes.len() as u64;
        let new = self.folder.path().join("new");
        fs::write(&new, bytes)?;
        fs::rename(new, path)
    }

    fn lock(&self) -> MutexGuard<'_, Option<Files>> {
        self.files.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
