//! Reads the state of the kernel's clock. This is the only unsafe code of the crate: neither `rustix` nor `nix`
//! wraps `adjtimex(2)`.
#![allow(unsafe_code)]

use std::io;

use nix::libc;

/// Returns the clock's state, such as `TIME_ERROR`, and its parameters.
pub(super) fn read_clock() -> io::Result<(libc::c_int, libc::timex)> {
    // SAFETY: `timex` consists of integers, for which zero is a valid value.
    let mut clock: libc::timex = unsafe { std::mem::zeroed() };
    // SAFETY: The call needs a valid `timex` that it may write to, and does not keep the pointer. `modes` is zero, so
    // the kernel only reports: the clock is not adjusted even if the agent has the right to do so.
    let state = unsafe { libc::adjtimex(&raw mut clock) };
    if state < 0 {
        Err(io::Error::last_os_error())
    } else {
        Ok((state, clock))
    }
}
