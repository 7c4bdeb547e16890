//! Reads, writes, syncs and the times of files. The files are real; a full, slow or hanging disk is simulated.

use std::ffi::{CStr, CString, c_char, c_int, c_uint, c_void};

use libc::iovec;

use super::network::{is_simulated, recv, send};
use super::to_libc;
use crate::clock::{self, MS};
use crate::kernel::{self, system_call};
use crate::process::{process, wait};
use crate::threads::Wait;
use crate::wire::{BIRTH_SHIFT_S, BOOT_ID_FILE, EPOCH_MS};

/// On Linux, a variadic function gets its integers in the same registers as this one.
#[unsafe(no_mangle)]
unsafe extern "C" fn open64(mut path: *const c_char, flags: c_int, mode: c_uint) -> c_int {
    let replacement;
    if unsafe { CStr::from_ptr(path) } == c"/proc/sys/kernel/random/boot_id" {
        replacement =
            CString::new(std::env::var(BOOT_ID_FILE).unwrap_or_default()).unwrap_or_default();
        path = replacement.as_ptr();
    }
    unsafe { system_call!(libc::SYS_openat, libc::AT_FDCWD, path, flags, mode) as c_int }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn fcntl(fd: c_int, command: c_int, argument: usize) -> c_int {
    let result = unsafe { system_call!(libc::SYS_fcntl, fd, command, argument) as c_int };
    if command == libc::F_DUPFD_CLOEXEC {
        process().originals.insert(result, fd);
    }
    result
}

#[unsafe(no_mangle)]
unsafe extern "C" fn close(fd: c_int) -> c_int {
    process().originals.remove(&fd);
    if !is_simulated(fd) {
        return unsafe { system_call!(libc::SYS_close, fd) as c_int };
    }
    process().sockets.close(fd);
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn read(fd: c_int, buffer: *mut c_void, bytes: usize) -> isize {
    match is_simulated(fd) {
        true => unsafe { recv(fd, buffer.cast(), bytes, 0) },
        false => unsafe { system_call!(libc::SYS_read, fd, buffer, bytes) as isize },
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn write(fd: c_int, data: *const c_void, bytes: usize) -> isize {
    // The message of a panic in this library must not need its state.
    if fd > libc::STDERR_FILENO && is_simulated(fd) {
        return unsafe { send(fd, data.cast(), bytes, 0) };
    }
    if !admit_write(fd, None, bytes, || false) {
        return to_libc(Err(libc::ENOSPC)) as isize;
    }
    unsafe { system_call!(libc::SYS_write, fd, data, bytes) as isize }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn writev(fd: c_int, parts: *const iovec, count: c_int) -> isize {
    let mut data: Vec<u8> = Vec::new();
    for part in unsafe { std::slice::from_raw_parts(parts, count as usize) } {
        data.extend(unsafe {
            std::slice::from_raw_parts(part.iov_base.cast::<u8>(), part.iov_len)
        });
    }
    unsafe { write(fd, data.as_ptr().cast(), data.len()) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pwrite64(fd: c_int, data: *const u8, bytes: usize, offset: u64) -> isize {
    let is_repetition = || {
        let data = unsafe { std::slice::from_raw_parts(data, bytes) };
        data.iter().any(|byte| *byte != 0) && kernel::read_at(fd, offset, bytes) == data
    };
    if !admit_write(fd, Some(offset), bytes, is_repetition) {
        return to_libc(Err(libc::ENOSPC)) as isize;
    }
    unsafe { system_call!(libc::SYS_pwrite64, fd, data, bytes, offset) as isize }
}

/// Returns false if the disk is full, and the write needs room. A full segment of the WAL has room only for its header, and
/// for the records that it has already: a start writes the last ones again.
fn admit_write(
    fd: c_int,
    offset: Option<u64>,
    bytes: usize,
    is_repetition: impl Fn() -> bool,
) -> bool {
    let Some(facts) = kernel::file_facts(fd) else {
        return true;
    };
    wait_while_hanging();
    let mut process = process();
    let offset = offset.unwrap_or_else(|| kernel::write_offset(fd, facts));
    let cannot_grow = process.is_disk_full && offset + bytes as u64 > facts.bytes;
    if cannot_grow || process.are_segments_full && offset > 0 && is_segment(fd) && !is_repetition()
    {
        return false;
    }
    process.unsynced.note_write(fd, facts, offset, bytes);
    true
}

fn wait_while_hanging() {
    while process().is_disk_hanging {
        wait(Wait::Deadline, Some(clock::now() + 100 * MS));
    }
}

fn is_segment(fd: c_int) -> bool {
    let path = std::fs::read_link(format!("/proc/self/fd/{fd}")).unwrap_or_default();
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.ends_with(".wal") || name.starts_with("spare-")
}

#[unsafe(no_mangle)]
extern "C" fn fdatasync(fd: c_int) -> c_int {
    fsync(fd)
}

/// A slow sync ends early when the disk has recovered.
#[unsafe(no_mangle)]
extern "C" fn fsync(fd: c_int) -> c_int {
    let began = clock::now();
    wait_while_hanging();
    while clock::now() < began + process().sync_ms * MS {
        wait(Wait::Deadline, Some(clock::now() + 100 * MS));
    }
    if let Some(facts) = kernel::file_facts(fd) {
        process().unsynced.note_sync(facts.inode, began);
    }
    0
}

/// The simulation sets the times of the files that it writes. All other files get the time at which it begins.
#[unsafe(no_mangle)]
unsafe extern "C" fn statx(
    folder: c_int,
    path: *const c_char,
    flags: c_int,
    mask: c_uint,
    result: *mut libc::statx,
) -> c_int {
    if unsafe { system_call!(libc::SYS_statx, folder, path, flags, mask, result) } != 0 {
        return -1;
    }
    let file = unsafe { &mut *result };
    file.stx_btime = file.stx_atime;
    file.stx_btime.tv_sec -= BIRTH_SHIFT_S as i64;
    let epoch_s = (EPOCH_MS / 1000) as i64;
    if file.stx_btime.tv_sec < epoch_s {
        file.stx_btime.tv_sec = epoch_s;
        file.stx_btime.tv_nsec = 0;
        file.stx_mtime = file.stx_btime;
    }
    file.stx_ctime = file.stx_mtime;
    file.stx_mask |= libc::STATX_BTIME;
    0
}
