//! The calls that differ between operating systems. Linux has all of them. Other Unix systems reserve no space, and
//! Windows also sets no access rights and syncs no directory.

#[cfg(unix)]
pub(crate) use unix::*;
#[cfg(windows)]
pub(crate) use windows::*;

use std::fs::File;
use std::io;

/// Reserves space without writing it. Returns false if the file system cannot do that.
#[cfg(any(target_os = "linux", target_os = "android"))]
pub(crate) fn allocate(file: &File, bytes: u64) -> io::Result<bool> {
    use rustix::fs::{FallocateFlags, fallocate};
    match fallocate(file, FallocateFlags::empty(), 0, bytes) {
        Ok(()) => Ok(true),
        Err(rustix::io::Errno::OPNOTSUPP | rustix::io::Errno::NOSYS) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Returns false, so that the caller writes zeros.
#[cfg(not(any(target_os = "linux", target_os = "android")))]
pub(crate) fn allocate(_file: &File, _bytes: u64) -> io::Result<bool> {
    Ok(false)
}

#[cfg(unix)]
mod unix {
    use std::fs::{DirBuilder, File, OpenOptions};
    use std::io;
    use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
    use std::path::Path;

    use rustix::io::Errno;

    use crate::Access;

    pub(crate) fn create_directory(path: &Path, access: Access) -> io::Result<()> {
        let mode = match access {
            Access::Owner => 0o700,
            Access::Umask => 0o777,
        };
        DirBuilder::new().recursive(true).mode(mode).create(path)
    }

    pub(crate) fn open_directory(path: &Path) -> io::Result<File> {
        File::open(path)
    }

    pub(crate) fn sync_directory(directory: &File) -> io::Result<()> {
        directory.sync_all()
    }

    /// Returns options that give a new file these rights.
    pub(crate) fn file_options(access: Access) -> OpenOptions {
        let mut options = OpenOptions::new();
        options.mode(match access {
            Access::Owner => 0o600,
            Access::Umask => 0o666,
        });
        options
    }

    pub(crate) fn read_at(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        file.read_at(buffer, offset)
    }

    pub(crate) fn write_all_at(file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
        file.write_all_at(bytes, offset)
    }

    pub(crate) fn is_out_of_handles(error: &io::Error) -> bool {
        matches!(
            Errno::from_io_error(error),
            Some(Errno::NFILE | Errno::MFILE)
        )
    }
}

#[cfg(windows)]
mod windows {
    use std::fs::{File, OpenOptions};
    use std::io;
    use std::os::windows::fs::{FileExt, OpenOptionsExt};
    use std::path::Path;

    use crate::Access;

    /// The flag of `CreateFileW` that opens a directory.
    const FILE_FLAG_BACKUP_SEMANTICS: u32 = 0x0200_0000;
    const ERROR_TOO_MANY_OPEN_FILES: i32 = 4;

    pub(crate) fn create_directory(path: &Path, _access: Access) -> io::Result<()> {
        std::fs::create_dir_all(path)
    }

    pub(crate) fn open_directory(path: &Path) -> io::Result<File> {
        OpenOptions::new()
            .access_mode(0)
            .custom_flags(FILE_FLAG_BACKUP_SEMANTICS)
            .open(path)
    }

    /// Does nothing: Windows documents no call that makes the names in a directory durable.
    pub(crate) fn sync_directory(_directory: &File) -> io::Result<()> {
        Ok(())
    }

    /// Returns plain options: a new file inherits the rights of its directory.
    pub(crate) fn file_options(_access: Access) -> OpenOptions {
        OpenOptions::new()
    }

    pub(crate) fn read_at(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        file.seek_read(buffer, offset)
    }

    pub(crate) fn write_all_at(file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut written = 0;
        while written < bytes.len() {
            match file.seek_write(&bytes[written..], offset + written as u64) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => written += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    pub(crate) fn is_out_of_handles(error: &io::Error) -> bool {
        error.raw_os_error() == Some(ERROR_TOO_MANY_OPEN_FILES)
    }
}
