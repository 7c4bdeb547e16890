//! Clocks, sleep and random numbers.

use std::ffi::{c_int, c_uint, c_void};

use libc::{clockid_t, timespec};

use crate::clock::{self, Ns};
use crate::process::{process, wait};
use crate::threads::Wait;

const SECOND: Ns = 1_000_000_000;

pub(super) fn nanoseconds(time: &timespec) -> Ns {
    let whole = (time.tv_sec as Ns).saturating_mul(SECOND);
    whole.saturating_add(time.tv_nsec as Ns)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: clockid_t, time: *mut timespec) -> c_int {
    let now = clock::read(clock);
    unsafe {
        (*time).tv_sec = (now / SECOND) as _;
        (*time).tv_nsec = (now % SECOND) as _;
    }
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn nanosleep(time: *const timespec, left: *mut timespec) -> c_int {
    unsafe { clock_nanosleep(libc::CLOCK_MONOTONIC, 0, time, left) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_nanosleep(
    _clock: clockid_t,
    flags: c_int,
    time: *const timespec,
    _left: *mut timespec,
) -> c_int {
    let since = match flags {
        libc::TIMER_ABSTIME => 0,
        _ => clock::now(),
    };
    let deadline = since.saturating_add(nanoseconds(unsafe { &*time }));
    wait(Wait::Deadline, Some(deadline));
    0
}

#[unsafe(no_mangle)]
pub(super) unsafe extern "C" fn getrandom(buffer: *mut c_void, bytes: usize, _: c_uint) -> isize {
    if bytes > 0 {
        let buffer = unsafe { std::slice::from_raw_parts_mut(buffer.cast(), bytes) };
        process().random.fill(buffer);
    }
    bytes as isize
}
