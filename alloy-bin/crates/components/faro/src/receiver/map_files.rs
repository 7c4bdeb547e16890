//! Finds the source map of a minified file in the folders of `location` blocks, and keeps the maps
//! that were used last in memory.

use std::io::{self, ErrorKind, Read as _};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use super::source_map::SourceMap;

/// The size of all maps in memory, above which the ones that were not used for the longest time are
/// removed. A minified file of 1 MB needs about 5 MB.
const CACHE_BYTES: usize = 64 << 20;
/// The most maps in memory. All are looked through for each line of a stack trace.
const CACHE_FILES: usize = 1000;
/// The largest file that is read. The text of all sources may be in it.
const FILE_BYTES_MAX: u64 = 256 << 20;

/// A `location` block.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Location {
    /// The address of the files in the folder.
    pub(super) prefix: String,
    /// The pieces of the folder's path, between which the release stands.
    pub(super) path: Vec<String>,
}

/// The source maps on disk.
#[derive(Debug, Default)]
pub(super) struct MapFiles {
    locations: Vec<Location>,
    /// The file that was used last is at the end.
    cache: Mutex<Vec<Cached>>,
    /// Files that were read, were not there, and could not be read.
    pub(super) reads: [AtomicU64; 3],
}

#[derive(Debug)]
struct Cached {
    path: PathBuf,
    /// The address is part of the names of the source files.
    address: String,
    /// The time and the length of the file: a file that has changed is read again.
    version: (Option<SystemTime>, u64),
    /// The size of the map in memory.
    bytes: usize,
    /// The map, or what is wrong with the file.
    map: Result<Arc<SourceMap>, String>,
}

impl MapFiles {
    pub(super) fn new(locations: Vec<Location>) -> Self {
        MapFiles {
            locations,
            ..MapFiles::default()
        }
    }

    /// Returns the map of the minified file with this address.
    pub(super) fn find(&self, address: &str, release: &str) -> Option<Arc<SourceMap>> {
        let address = address.split('?').next().unwrap_or_default();
        for path in self
            .locations
            .iter()
            .filter_map(|location| location.map_of(address, release))
        {
            let found = self.load(path, address);
            let outcome = match &found {
                Ok(_) => 0,
                Err(error) if error.kind() == ErrorKind::NotFound => 1,
                Err(_) => 2,
            };
            self.reads[outcome].fetch_add(1, Relaxed);
            match found {
                Ok(map) => return Some(map),
                Err(error) => tracing::debug!(address, %error, "no source map"),
            }
        }
        None
    }

    fn load(&self, path: PathBuf, address: &str) -> io::Result<Arc<SourceMap>> {
        let mut file = std::fs::File::open(&path)?;
        let about = file.metadata()?;
        let version = (about.modified().ok(), about.len());
        let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        let known = cache
            .iter()
            .position(|one| one.path == path && one.address == address);
        let known = known
            .map(|place| cache.remove(place))
            .filter(|known| known.version == version);
        let cached = match known {
            Some(known) => known,
            None => {
                if !about.is_file() || about.len() > FILE_BYTES_MAX {
                    return Err(io::Error::new(
                        ErrorKind::InvalidData,
                        "no file, or too large",
                    ));
                }
                let mut json = Vec::new();
                file.by_ref().take(FILE_BYTES_MAX).read_to_end(&mut json)?;
                let map = SourceMap::parse(&json, address).map(Arc::new);
                let bytes = map.as_ref().map_or(0, |map| map.bytes());
                Cached {
                    path,
                    address: address.to_owned(),
                    version,
                    bytes,
                    map,
                }
            }
        };
        let map = cached
            .map
            .clone()
            .map_err(|reason| io::Error::new(ErrorKind::InvalidData, reason));
        cache.push(cached);
        let mut bytes: usize = cache.iter().map(|one| one.bytes).sum();
        while cache.len() > 1 && (bytes > CACHE_BYTES || cache.len() > CACHE_FILES) {
            bytes -= cache.remove(0).bytes;
        }
        map
    }

    /// Returns the number of maps in memory.
    pub(super) fn cached(&self) -> usize {
        self.cache
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .len()
    }
}

impl Location {
    /// Returns the path of the map. Addresses and releases come from browsers, so nothing in them may
    /// lead out of the folder.
    fn map_of(&self, address: &str, release: &str) -> Option<PathBuf> {
        let rest = address.strip_prefix(&self.prefix)?;
        let release = release.replace(['/', '\\'], "");
        let mut path = PathBuf::from(self.path.join(release.trim_start_matches('.')));
        let mut names = rest
            .split(['/', '\\'])
            .filter(|name| !matches!(*name, "" | "." | ".."))
            .peekable();
        names.peek()?;
        if rest.ends_with('/') || rest.contains('\0') || release.contains('\0') {
            return None;
        }
        path.extend(names);
        path.as_mut_os_string().push(".map");
        Some(path)
    }
}
