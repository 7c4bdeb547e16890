//! All access to the disk. Every function here may block, so they run on the runtime's blocking
//! threads.

use std::fs::{File, Metadata};
use std::hash::{Hash, Hasher};
use std::io::{self, Read, Seek, SeekFrom};
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::SystemTime;

use bytes::Bytes;
use twox_hash::XxHash64;

use super::Identity;

/// The properties of a file that one look at it shows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Seen {
    pub(super) identity: Identity,
    pub(super) size: u64,
    pub(super) modified: SystemTime,
}

impl Seen {
    /// Returns a hash of the properties. In one of 2^64 cases there is none.
    pub(super) fn digest(&self) -> Option<NonZeroU64> {
        let mut hasher = XxHash64::with_seed(0);
        self.hash(&mut hasher);
        NonZeroU64::new(hasher.finish())
    }
}

/// Looks at a path. Anything but a regular file is an error: reading a pipe or a device would take
/// its data away from other programs, or block forever.
pub(super) fn look(path: &Path) -> io::Result<Seen> {
    before_access();
    seen(&std::fs::metadata(path)?)
}

/// Returns the identity of the file or folder to which a path leads.
pub(super) fn identify(path: &Path) -> io::Result<Identity> {
    before_access();
    Ok(identity(&std::fs::metadata(path)?))
}

/// Looks at an open file.
pub(super) fn look_open(file: &File) -> io::Result<Seen> {
    before_access();
    seen(&file.metadata()?)
}

fn seen(metadata: &Metadata) -> io::Result<Seen> {
    if !metadata.is_file() {
        let kind = if metadata.is_dir() {
            "a directory"
        } else {
            "a pipe, a socket or a device"
        };
        return Err(io::Error::new(
            io::ErrorKind::InvalidInput,
            format!("it is {kind}, not a regular file"),
        ));
    }
    Ok(Seen {
        identity: identity(metadata),
        size: metadata.len(),
        modified: metadata.modified()?,
    })
}

fn identity(metadata: &Metadata) -> Identity {
    Identity {
        device: metadata.dev(),
        inode: metadata.ino(),
    }
}

/// Opens a regular file.
pub(super) fn open(path: &Path) -> io::Result<(File, Seen)> {
    // Opening a pipe blocks until another program writes to it, so the path is checked first.
    look(path)?;
    before_access();
    let file = File::open(path)?;
    let seen = look_open(&file)?;
    Ok((file, seen))
}

/// Reads the range, or less if the file ends earlier.
pub(super) fn read_range(file: &File, range: Range<u64>) -> io::Result<Bytes> {
    before_access();
    let length = range.end - range.start;
    let mut block = Vec::with_capacity(usize::try_from(length).unwrap_or(0));
    let mut file = file;
    file.seek(SeekFrom::Start(range.start))?;
    file.take(length).read_to_end(&mut block)?;
    Ok(Bytes::from(block))
}

/// Returns the offset of the next data of a sparse file at or after `at`, or `None` if there is
/// none. Returns `at` if the file system does not support the question.
pub(super) fn next_data(file: &File, at: u64) -> io::Result<Option<u64>> {
    match rustix::fs::seek(file, rustix::fs::SeekFrom::Data(at)) {
        Ok(data) => Ok(Some(data)),
        Err(rustix::io::Errno::NXIO) => Ok(None),
        Err(rustix::io::Errno::INVAL | rustix::io::Errno::NOTSUP) => Ok(Some(at)),
        Err(error) => Err(error.into()),
    }
}

/// Marks a moment at which another program may change the files. Tests do that here.
pub(super) fn before_access() {
    #[cfg(test)]
    hook::call();
}

/// A function that a test runs before each access of its thread.
#[cfg(test)]
pub(super) mod hook {
    use std::cell::RefCell;

    thread_local! {
        static HOOK: RefCell<Box<dyn Fn()>> = RefCell::new(Box::new(|| ()));
    }

    pub(crate) fn set(hook: impl Fn() + 'static) {
        HOOK.set(Box::new(hook));
    }

    pub(super) fn call() {
        HOOK.with_borrow(|hook| hook());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_regular_files_are_opened() {
        let folder = tempfile::tempdir().unwrap();
        let error = open(folder.path()).unwrap_err();
        assert!(error.to_string().contains("directory"), "{error}");
        let socket = folder.path().join("socket");
        let _listener = std::os::unix::net::UnixListener::bind(&socket).unwrap();
        assert!(
            open(&socket)
                .unwrap_err()
                .to_string()
                .contains("not a regular file")
        );
    }
}
