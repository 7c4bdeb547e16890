//! The functions that replace those of libc. Each has the signature and the contract of its original, so its caller vouches
//! for all pointers. That is the reason for every unsafe block in this folder.
//!
//! | file | content |
//! | --- | --- |
//! | `time.rs` | clocks, sleep and random numbers |
//! | `threads.rs` | the start and the end of threads, and futexes |
//! | `network.rs` | sockets, epoll and names |
//! | `files.rs` | reads, writes, syncs and the times of files |
#![allow(clippy::undocumented_unsafe_blocks)]

mod files;
mod network;
mod threads;
mod time;

use std::ffi::c_long;

use crate::process::process;
use crate::sockets::Errno;

#[used]
#[unsafe(link_section = ".init_array")]
static BEFORE_MAIN: extern "C" fn() = start;

/// Waits for the first step, which sets the clock.
extern "C" fn start() {
    drop(process());
    unsafe { libc::atexit(end) };
}

/// Sends the last packets.
extern "C" fn end() {
    process().report(None);
}

/// Converts a result to the convention of libc.
fn to_libc(result: Result<usize, Errno>) -> c_long {
    match result {
        Ok(value) => value as c_long,
        Err(errno) => {
            unsafe { *libc::__errno_location() = errno };
            -1
        }
    }
}
