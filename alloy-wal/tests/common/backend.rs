//! The storages that the tests and the fuzz targets run on.
#![allow(dead_code)] // Each program uses a part of it.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use alloy_wal::{FaultyStorage, FileStorage, Log, Options, Result, Storage};

/// The way in which segments are written and read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Backend {
    Plain,
    Mapped,
}

impl Backend {
    /// Returns the backends that this system has.
    pub(crate) fn all() -> &'static [Backend] {
        if cfg!(all(target_os = "linux", not(miri))) {
            &[Backend::Plain, Backend::Mapped]
        } else {
            &[Backend::Plain]
        }
    }

    /// Returns every backend with every number, such as a seed.
    pub(crate) fn each(numbers: Range<u64>) -> impl Iterator<Item = (Backend, u64)> {
        numbers.flat_map(|number| Backend::all().iter().map(move |&backend| (backend, number)))
    }

    pub(crate) fn storage(self, directory: &Path) -> Result<Arc<dyn Storage>> {
        Ok(match self {
            Backend::Plain => Arc::new(FileStorage::open(directory)?),
            Backend::Mapped => Arc::new(alloy_wal::MappedStorage::open(directory)?),
        })
    }

    pub(crate) fn open(self, directory: &Path, options: Options) -> Result<Log> {
        Log::open_on(self.storage(directory)?, options)
    }

    /// Returns an empty folder. One for mapped segments is on a tmpfs, because the folder for temporary
    /// files may be on a file system that is refused.
    pub(crate) fn folder(self) -> Folder {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        let parent = if self == Backend::Mapped {
            "/dev/shm".into()
        } else {
            std::env::temp_dir()
        };
        loop {
            let count = COUNT.fetch_add(1, Ordering::Relaxed);
            let path = parent.join(format!("alloy-wal-{}-{count}", std::process::id()));
            match fs::create_dir(&path) {
                Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {}
                created => {
                    return created
                        .map(|()| Folder(path))
                        .expect("a temporary directory");
                }
            }
        }
    }

    /// Returns a disk with faults, and the folder that it needs as long as it is used.
    pub(crate) fn faulty(self, seed: u64) -> (FaultyStorage, Option<Folder>) {
        if self == Backend::Plain {
            return (FaultyStorage::new(seed), None);
        }
        let folder = self.folder();
        (
            FaultyStorage::backed_by(self.storage(folder.path()).expect("opens"), seed),
            Some(folder),
        )
    }
}

/// A folder that is removed on drop.
pub(crate) struct Folder(PathBuf);

impl Folder {
    pub(crate) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        // A folder that stays harms no test.
        let _ = fs::remove_dir_all(&self.0);
    }
}
