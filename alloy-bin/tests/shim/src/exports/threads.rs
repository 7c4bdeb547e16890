//! The start and the end of threads, and futexes. All locks of Rust wait through `syscall`.

use std::ffi::{c_int, c_long, c_void};
use std::sync::LazyLock;
use std::sync::atomic::AtomicU32;

use libc::{pthread_attr_t, pthread_t, timespec};

use super::time::{getrandom, nanoseconds};
use super::to_libc;
use crate::process::{enter_thread, leave_thread, process, wait};
use crate::sockets::Errno;
use crate::threads::{ThreadId, Wait};
use crate::{clock, kernel};

type Routine = extern "C" fn(*mut c_void) -> *mut c_void;

/// glibc calls the destructors of thread-local keys in at most so many rounds.
const DESTRUCTOR_ROUNDS: usize = 4;

/// The key whose destructor gives the turn away, after those of the program have run.
static LAST_DESTRUCTOR: LazyLock<libc::pthread_key_t> = LazyLock::new(|| {
    let mut key = 0;
    unsafe { libc::pthread_key_create(&raw mut key, Some(end_thread)) };
    key
});

struct Start {
    id: ThreadId,
    turn: &'static AtomicU32,
    routine: Routine,
    argument: *mut c_void,
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pthread_create(
    handle: *mut pthread_t,
    attributes: *const pthread_attr_t,
    routine: Routine,
    argument: *mut c_void,
) -> c_int {
    type Create =
        unsafe extern "C" fn(*mut pthread_t, *const pthread_attr_t, Routine, *mut c_void) -> c_int;
    let mut process = process();
    let id = process.threads.add();
    let start = Box::into_raw(Box::new(Start {
        id,
        turn: process.threads.turn(id),
        routine,
        argument,
    }));
    unsafe {
        let create: Create = std::mem::transmute(kernel::original(c"pthread_create"));
        let error = create(handle, attributes, run_thread, start.cast());
        match error {
            0 => _ = process.handles.insert(*handle, id),
            _ => process.threads.remove(id),
        }
        error
    }
}

extern "C" fn run_thread(start: *mut c_void) -> *mut c_void {
    let start = unsafe { Box::from_raw(start.cast::<Start>()) };
    kernel::park(start.turn);
    enter_thread(start.id);
    await_destructor_round(1);
    (start.routine)(start.argument)
}

fn await_destructor_round(round: usize) {
    unsafe { libc::pthread_setspecific(*LAST_DESTRUCTOR, std::ptr::without_provenance(round)) };
}

extern "C" fn end_thread(round: *mut c_void) {
    match round.addr() {
        DESTRUCTOR_ROUNDS => leave_thread(),
        round => await_destructor_round(round + 1),
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pthread_join(handle: pthread_t, result: *mut *mut c_void) -> c_int {
    type Join = unsafe extern "C" fn(pthread_t, *mut *mut c_void) -> c_int;
    let id = process().handles[&handle];
    while process().threads.contains(id) {
        wait(Wait::End(id), None);
    }
    unsafe {
        let join: Join = std::mem::transmute(kernel::original(c"pthread_join"));
        join(handle, result)
    }
}

#[unsafe(no_mangle)]
extern "C" fn sched_yield() -> c_int {
    wait(Wait::Turn, None);
    0
}

/// On Linux, a variadic function gets its integers in the same registers as this one.
#[unsafe(no_mangle)]
unsafe extern "C" fn syscall(
    number: c_long,
    first: c_long,
    second: c_long,
    third: c_long,
    fourth: c_long,
    fifth: c_long,
    sixth: c_long,
) -> c_long {
    unsafe {
        match number {
            libc::SYS_futex => to_libc(futex(first as _, second as _, third as _, fourth as _)),
            libc::SYS_getrandom => getrandom(first as _, second as _, 0) as c_long,
            _ => kernel::call(number, &[first, second, third, fourth, fifth, sixth]),
        }
    }
}

unsafe fn futex(
    word: *const u32,
    operation: c_int,
    value: u32,
    timeout: *const timespec,
) -> Result<usize, Errno> {
    let event = Wait::Futex(word.addr());
    let since = match operation & !libc::FUTEX_PRIVATE_FLAG {
        libc::FUTEX_WAKE => return Ok(process().threads.wake(event, value as usize)),
        libc::FUTEX_WAIT => clock::now(),
        libc::FUTEX_WAIT_BITSET => 0,
        _ => return Err(libc::ENOSYS),
    };
    if unsafe { word.read_volatile() } != value {
        return Err(libc::EAGAIN);
    }
    let deadline = unsafe { timeout.as_ref() }.map(|time| since.saturating_add(nanoseconds(time)));
    match wait(event, deadline) {
        true => Ok(0),
        false => Err(libc::ETIMEDOUT),
    }
}
