//! The virtual clocks. They take no lock, because the allocator reads them, too.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI64, AtomicU64};

use crate::wire::EPOCH_MS;

/// Nanoseconds on the monotonic clock.
pub(crate) type Ns = u64;

pub(crate) const MS: Ns = 1_000_000;
/// The monotonic clock begins at one day, so that a program can subtract from it.
const UPTIME_MS: u64 = 86_400_000;
/// Each reading takes this time, so two readings differ, as they do on a real machine.
const READING: Ns = 100;

static NOW: AtomicU64 = AtomicU64::new(UPTIME_MS * MS);
static WALL_OFFSET_MS: AtomicI64 = AtomicI64::new(0);

/// Moves the clocks to this time of the simulation.
pub(crate) fn set(now_ms: u64, wall_offset_ms: i64) {
    NOW.fetch_max((UPTIME_MS + now_ms) * MS, Relaxed);
    WALL_OFFSET_MS.store(wall_offset_ms, Relaxed);
}

pub(crate) fn now() -> Ns {
    NOW.load(Relaxed)
}

/// Returns the time of the simulation at which a deadline has passed.
pub(crate) fn simulated_ms(deadline: Ns) -> u64 {
    deadline.div_ceil(MS) - UPTIME_MS
}

/// Returns the nanoseconds on one of the kernel's clocks.
pub(crate) fn read(clock: libc::clockid_t) -> u64 {
    // The allocator reads the coarse clock at times that depend on the lengths of paths.
    let now = match clock {
        libc::CLOCK_MONOTONIC_COARSE => now(),
        _ => NOW.fetch_add(READING, Relaxed),
    };
    match clock {
        libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE => {
            let ahead_ms =
                (EPOCH_MS - UPTIME_MS).saturating_add_signed(WALL_OFFSET_MS.load(Relaxed));
            now + ahead_ms * MS
        }
        _ => now,
    }
}
