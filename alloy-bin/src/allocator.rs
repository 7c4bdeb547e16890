//! The allocator jemalloc and its settings.

use std::ffi::{CStr, c_char, c_int, c_void};
use std::ptr::null_mut;
use std::time::Duration;

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// jemalloc's settings: two arenas instead of four for each core, threads that keep few freed buffers and none above 32 KiB,
/// no padding of large buffers, and memory that is given back after five seconds, or at once from 4 MiB on. Each request needs
/// several buffers of 8 to 32 KiB; without the threads' caches for them, small pages take 4 to 8 % more CPU time. A batch of OTLP needs
/// several of 1 to 3 MiB; if these were given back at once, their page faults would add half to its CPU time.
///
/// A thread trims its cache after each 2 KiB that it allocates, at most every 10 ms. The threads of pools allocate little, so with
/// the default of 64 KiB they would keep the buffers of a burst: a third of the memory of a small member.
///
/// [`keep_small`] stands in for a thread of jemalloc's own, because with one, buffers above 8 MiB are kept for that
/// time, too: a page at the limit of its size then costs 660 MiB instead of less than 600. `_RJEM_MALLOC_CONF` in the
/// environment changes the settings at the start.
// SAFETY: jemalloc reads this symbol as `const char *`. A reference to an array is a pointer to its first
// byte, and the text ends with a zero. jemalloc's own definition is weak, so that this one replaces it.
#[allow(unsafe_code)]
#[unsafe(export_name = "_rjem_malloc_conf")]
#[used]
static SETTINGS: &[u8; 192] = b"narenas:2,\
    tcache_max:32768,tcache_ncached_max:1-256:40|257-1024:16|1025-32768:4,tcache_gc_incr_bytes:2048,\
    cache_oblivious:false,dirty_decay_ms:5000,muzzy_decay_ms:0,oversize_threshold:4194304\0";

/// The interval at which freed memory is looked for.
const LOOK_INTERVAL: Duration = Duration::from_secs(2);

/// The command that empties the cache of the calling thread.
const FLUSH_CACHE: &CStr = c"thread.tcache.flush";
/// The command that gives the memory back that was freed longer ago than the settings say. 4096 stands for all arenas.
const DECAY: &CStr = c"arena.4096.decay";

/// Starts a thread that gives freed memory back to the system. jemalloc itself does this only while memory is
/// allocated, so an agent that has little to do would keep what it needed before, some 10 MiB.
pub(crate) fn keep_small() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    configure_glibc();
    alloy_component::release_cache_after_long_work(|| _ = command(FLUSH_CACHE));
    let look = || loop {
        std::thread::sleep(LOOK_INTERVAL);
        command(DECAY);
        #[cfg(all(target_os = "linux", target_env = "gnu"))]
        trim_glibc();
    };
    // Without the thread, the agent only needs more memory.
    let _ = std::thread::Builder::new()
        .name("memory".to_owned())
        .spawn(look);
}

/// Makes glibc give freed memory back from 1 MiB on, and use one arena. Only C libraries such as zstd allocate there. By
/// default each thread gets an arena, which keeps as much as its largest buffer has had.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[allow(unsafe_code)]
fn configure_glibc() {
    const M_TRIM_THRESHOLD: c_int = -1;
    const M_MMAP_THRESHOLD: c_int = -3;
    const M_ARENA_MAX: c_int = -8;
    unsafe extern "C" {
        fn mallopt(parameter: c_int, value: c_int) -> c_int;
    }
    for (parameter, value) in [
        (M_TRIM_THRESHOLD, 1 << 20),
        (M_MMAP_THRESHOLD, 1 << 20),
        (M_ARENA_MAX, 1),
    ] {
        // SAFETY: this is the signature in glibc's manual, and the function refuses invalid numbers. It must not run beside
        // other threads, and `main` calls it before it starts any.
        unsafe { mallopt(parameter, value) };
    }
}

/// Gives the free pages of glibc's arena back, also those below a buffer that is in use.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[allow(unsafe_code)]
fn trim_glibc() {
    unsafe extern "C" {
        fn malloc_trim(kept_bytes: usize) -> c_int;
    }
    // SAFETY: this is the signature in glibc's manual. The function locks the arena, and changes only free memory.
    unsafe { malloc_trim(0) };
}

/// Runs a command of jemalloc that neither takes nor returns a value. Returns false if jemalloc refuses it, which costs only memory.
#[allow(unsafe_code)]
fn command(name: &CStr) -> bool {
    unsafe extern "C" {
        fn _rjem_mallctl(
            name: *const c_char,
            old: *mut c_void,
            old_length: *mut usize,
            new: *mut c_void,
            new_length: usize,
        ) -> c_int;
    }
    // SAFETY: this is the signature of `mallctl` in jemalloc's manual, which allows null pointers for commands
    // that neither return nor take a value. The name ends with a zero. Any thread may call it.
    unsafe { _rjem_mallctl(name.as_ptr(), null_mut(), null_mut(), null_mut(), 0) == 0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jemalloc_accepts_the_commands() {
        let names = [FLUSH_CACHE, DECAY, c"thread.tcache.unknown"];
        assert_eq!(names.map(command), [true, true, false]);
    }
}
