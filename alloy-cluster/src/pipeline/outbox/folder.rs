//! [`LogFolder`]: the place in which an [`Outbox`](super::Outbox) keeps its logs, and [`Directory`], which is one on a disk.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use alloy_wal::{Log, Options, Wal};

use crate::dispatch::dispatcher::CopyName;
use crate::handover::store::file::{create_folder, replace};

const STATE: &str = "state";
/// The name of a log that is being deleted.
const REMOVED: &str = "removed";

/// The role of a log in its folder.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    /// The member's own log.
    Own,
    /// A log of a member that has left or died.
    Adopted(CopyName),
    /// The copy of a living member's log.
    Copy(CopyName),
}

/// The logs of one member for one destination, and a small state. All calls may wait for the disk.
///
/// # Contract
/// 1. `list` returns the logs that were opened and not removed, also by earlier processes.
/// 2. A log has a [window](Options::window) of at least the default size, and its first record has position 0.
/// 3. When `adopt` or `save` returns `Ok`, its effect survives a power loss. After a crash each has happened whole or not
///    at all.
pub trait LogFolder: Send + 'static {
    /// Returns the space that a new log takes.
    fn segment_bytes(&self) -> u64;

    /// Returns the [window](Options::window) of the logs. Other keys get at most so many records ahead of one that fails.
    fn window(&self) -> u64 {
        Options::default().window
    }

    /// Returns the adopted logs and the copies.
    fn list(&mut self) -> io::Result<Vec<Place>>;

    /// Opens a log, and creates it if it is missing.
    fn open(&mut self, place: Place) -> io::Result<Arc<dyn Wal>>;

    /// Makes a copy, which is closed, an adopted log.
    fn adopt(&mut self, copy: CopyName) -> io::Result<()>;

    /// Deletes a log, which is closed.
    fn remove(&mut self, place: Place) -> io::Result<()>;

    /// Returns the state, or `None` if none was saved.
    fn load(&mut self) -> io::Result<Option<Vec<u8>>>;

    /// Replaces the state.
    fn save(&mut self, state: &[u8]) -> io::Result<()>;
}

/// Opens the log in a folder.
type Opener = dyn Fn(&Path, Options) -> alloy_wal::Result<Arc<dyn Wal>> + Send + Sync;

/// A [`LogFolder`] on a disk: the file `state`, and the folders `own`, `adopted-NAME` and `copy-NAME`.
#[derive(Clone)]
pub struct Directory {
    path: PathBuf,
    pub(crate) options: Options,
    opener: Arc<Opener>,
}

impl std::fmt::Debug for Directory {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Directory({:?})", self.path)
    }
}

impl Directory {
    /// Uses this folder, which is created when a log is opened. [`Options::max_bytes`] limits the own log. Logs of other
    /// members are taken only while all together stay below it.
    pub fn new(path: impl Into<PathBuf>, options: Options) -> Self {
        Directory {
            path: path.into(),
            options,
            opener: Arc::new(|path, options| Ok(Arc::new(Log::open(path, options)?))),
        }
    }

    /// Opens each log with this function, as [`with_wal`](crate::delivery::PipelineBuilder::with_wal) of a pipeline does.
    #[must_use]
    pub fn with_wal<W: Wal>(
        mut self,
        open: impl Fn(&Path, Options) -> alloy_wal::Result<W> + Send + Sync + 'static,
    ) -> Self {
        self.opener = Arc::new(move |path, options| Ok(Arc::new(open(path, options)?)));
        self
    }

    fn path_of(&self, place: Place) -> PathBuf {
        self.path.join(match place {
            Place::Own => "own".to_owned(),
            Place::Adopted(name) => format!("adopted-{name}"),
            Place::Copy(name) => format!("copy-{name}"),
        })
    }
}

impl LogFolder for Directory {
    fn window(&self) -> u64 {
        self.options.window
    }

    fn segment_bytes(&self) -> u64 {
        self.options.segment_bytes.min(self.options.max_bytes / 8)
    }

    fn list(&mut self) -> io::Result<Vec<Place>> {
        let mut places = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            let name = entry?.file_name();
            match name.to_str().and_then(|name| name.split_once('-')) {
                Some(("adopted", name)) => places.extend(CopyName::parse(name).map(Place::Adopted)),
                Some(("copy", name)) => places.extend(CopyName::parse(name).map(Place::Copy)),
                _ => {}
            }
        }
        Ok(places)
    }

    fn open(&mut self, place: Place) -> io::Result<Arc<dyn Wal>> {
        create_folder(&self.path)?;
        let mut options = self.options.clone();
        if place != Place::Own {
            options.spares = 0;
        }
        let path = self.path_of(place);
        let log = (self.opener)(&path, options)
            .map_err(|error| io::Error::other(format!("{}: {error}", path.display())))?;
        // A log without files makes no folder, which its adoption and its removal need.
        create_folder(&path)?;
        Ok(log)
    }

    fn adopt(&mut self, copy: CopyName) -> io::Result<()> {
        let adopted = self.path_of(Place::Adopted(copy));
        fs::rename(self.path_of(Place::Copy(copy)), adopted)?;
        // Saving the state syncs the folder.
        let state = self.load()?;
        self.save(&state.unwrap_or_default())
    }

    fn remove(&mut self, place: Place) -> io::Result<()> {
        // The log is renamed first, so that a crash leaves no part of it that would be opened.
        let removed = self.path.join(REMOVED);
        if removed.exists() {
            fs::remove_dir_all(&removed)?;
        }
        fs::rename(self.path_of(place), &removed)?;
        fs::remove_dir_all(removed)
    }

    fn load(&mut self) -> io::Result<Option<Vec<u8>>> {
        match fs::read(self.path.join(STATE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            read => Ok(Some(read?).filter(|state| !state.is_empty())),
        }
    }

    fn save(&mut self, state: &[u8]) -> io::Result<()> {
        replace(&self.path.join(STATE), |file| file.write_all(state))
    }
}
