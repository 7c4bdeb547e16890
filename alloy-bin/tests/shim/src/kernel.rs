//! The real system calls. The functions of libc would lead back into this library.

use std::ffi::{CStr, CString, c_int, c_long, c_void};
use std::io;
use std::os::fd::RawFd;
use std::ptr::null_mut;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicPtr, AtomicU32};

/// Makes a system call with up to six arguments of any integer or pointer type.
macro_rules! system_call {
    ($number:expr $(, $argument:expr)*) => {
        $crate::kernel::call($number, &[$($argument as std::ffi::c_long),*])
    };
}
pub(crate) use system_call;

/// The socket to the simulation, which is the standard input.
pub(crate) struct Control;

/// The inode and the size of a regular file.
#[derive(Clone, Copy)]
pub(crate) struct FileFacts {
    pub(crate) inode: u64,
    pub(crate) bytes: u64,
}

/// Returns libc's own function of this name.
pub(crate) fn original(name: &CStr) -> *mut c_void {
    // SAFETY: the name ends with a zero.
    unsafe { libc::dlsym(libc::RTLD_NEXT, name.as_ptr()) }
}

/// Calls libc's `syscall`, which sets `errno`.
///
/// # Safety
/// The arguments must be valid for the system call.
pub(crate) unsafe fn call(number: c_long, arguments: &[c_long]) -> c_long {
    type Syscall = unsafe extern "C" fn(c_long, ...) -> c_long;
    static SYSCALL: AtomicPtr<c_void> = AtomicPtr::new(null_mut());
    if SYSCALL.load(Relaxed).is_null() {
        SYSCALL.store(original(c"syscall"), Relaxed);
    }
    let mut all = [0; 6];
    all[..arguments.len()].copy_from_slice(arguments);
    // SAFETY: this is the signature of `syscall`, and the caller vouches for the arguments.
    unsafe {
        let syscall = std::mem::transmute::<*mut c_void, Syscall>(SYSCALL.load(Relaxed));
        syscall(number, all[0], all[1], all[2], all[3], all[4], all[5])
    }
}

/// Sleeps until another thread calls [`unpark`].
pub(crate) fn park(turn: &AtomicU32) {
    while turn.swap(0, Acquire) == 0 {
        let operation = libc::FUTEX_WAIT | libc::FUTEX_PRIVATE_FLAG;
        // SAFETY: the reference keeps the word alive.
        unsafe { system_call!(libc::SYS_futex, turn.as_ptr(), operation, 0) };
    }
}

pub(crate) fn unpark(turn: &AtomicU32) {
    turn.store(1, Release);
    let operation = libc::FUTEX_WAKE | libc::FUTEX_PRIVATE_FLAG;
    // SAFETY: the reference keeps the word alive.
    unsafe { system_call!(libc::SYS_futex, turn.as_ptr(), operation, 1) };
}

/// Returns those of the descriptors that can be read now.
pub(crate) fn readable(fds: &[RawFd]) -> Vec<RawFd> {
    let mut polls = Vec::new();
    for &fd in fds {
        polls.push(libc::pollfd {
            fd,
            events: libc::POLLIN,
            revents: 0,
        });
    }
    // SAFETY: the length is that of the list.
    unsafe { libc::poll(polls.as_mut_ptr(), polls.len() as libc::nfds_t, 0) };
    polls.retain(|poll| poll.revents != 0);
    polls.iter().map(|poll| poll.fd).collect()
}

/// Runs the handler of a signal in this thread.
pub(crate) fn raise(signal: c_int) {
    // SAFETY: the function takes any number.
    unsafe { libc::raise(signal) };
}

pub(crate) fn exit() -> ! {
    // SAFETY: the function has no precondition.
    unsafe { libc::_exit(1) }
}

/// Opens a descriptor that stands for a simulated socket.
pub(crate) fn placeholder() -> RawFd {
    // SAFETY: the function takes no pointer.
    unsafe { libc::eventfd(0, libc::EFD_CLOEXEC | libc::EFD_NONBLOCK) }
}

pub(crate) fn close(fd: RawFd) {
    // SAFETY: the call takes no pointer.
    unsafe { system_call!(libc::SYS_close, fd) };
}

/// Returns `None` for the standard streams, and for all that is no regular file.
pub(crate) fn file_facts(fd: RawFd) -> Option<FileFacts> {
    // SAFETY: zeros are a valid `stat`, which the function fills.
    let stat = unsafe {
        let mut stat: libc::stat = std::mem::zeroed();
        libc::fstat(fd, &raw mut stat);
        stat
    };
    let is_regular = stat.st_mode & libc::S_IFMT == libc::S_IFREG;
    (is_regular && fd > libc::STDERR_FILENO).then_some(FileFacts {
        inode: stat.st_ino,
        bytes: stat.st_size as u64,
    })
}

/// Returns the offset of the next `write`.
pub(crate) fn write_offset(fd: RawFd, facts: FileFacts) -> u64 {
    // SAFETY: these functions take no pointers.
    unsafe {
        match libc::fcntl(fd, libc::F_GETFL) & libc::O_APPEND {
            0 => libc::lseek(fd, 0, libc::SEEK_CUR) as u64,
            _ => facts.bytes,
        }
    }
}

/// Opens the same file again, for reading and writing.
pub(crate) fn reopen(fd: RawFd) -> RawFd {
    let path = CString::new(format!("/proc/self/fd/{fd}")).expect("a number has no zero byte");
    let flags = libc::O_RDWR | libc::O_CLOEXEC;
    // SAFETY: the path ends with a zero.
    unsafe { system_call!(libc::SYS_openat, libc::AT_FDCWD, path.as_ptr(), flags) as RawFd }
}

pub(crate) fn read_at(fd: RawFd, offset: u64, bytes: usize) -> Vec<u8> {
    let mut content = vec![0_u8; bytes];
    // SAFETY: the buffer has this length.
    let read = unsafe { system_call!(libc::SYS_pread64, fd, content.as_mut_ptr(), bytes, offset) };
    content.truncate(read.max(0) as usize);
    content
}

pub(crate) fn write_at(fd: RawFd, offset: u64, bytes: &[u8]) {
    // SAFETY: the length is that of the buffer.
    unsafe { system_call!(libc::SYS_pwrite64, fd, bytes.as_ptr(), bytes.len(), offset) };
}

pub(crate) fn truncate(fd: RawFd, bytes: u64) {
    // SAFETY: the call takes no pointer.
    unsafe { system_call!(libc::SYS_ftruncate, fd, bytes) };
}

impl io::Read for Control {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        // SAFETY: the length is that of the buffer.
        let read = unsafe { system_call!(libc::SYS_read, 0, buffer.as_mut_ptr(), buffer.len()) };
        usize::try_from(read).map_err(|_| io::Error::last_os_error())
    }
}

impl io::Write for Control {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // SAFETY: the length is that of the buffer.
        let written = unsafe { system_call!(libc::SYS_write, 0, bytes.as_ptr(), bytes.len()) };
        usize::try_from(written).map_err(|_| io::Error::last_os_error())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
