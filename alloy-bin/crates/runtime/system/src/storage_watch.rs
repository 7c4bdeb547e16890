//! Tells whether the volume of `--storage.path` works. All calls on which collecting depends pass through this module.
//!
//! Slow is not broken: a call gets its time for each of its syncs. A fault ends only on a fact: the call has returned, or a
//! test file was written.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use crate::account::lock;
use crate::storage::PROBE;
use crate::{Condition, Fault, spawn_blocking};

/// The time after which a write or one sync hangs. A slow sync takes up to 6 s.
const HANGS_AFTER: Duration = Duration::from_secs(7);
/// The time after which work that waits for a call will not be handed over. The other members need 3 s more to notice a silence.
const BLOCKS_AFTER: Duration = Duration::from_secs(11);
/// The time without a look at the calls which shows that the whole process was stalled. The thread of the membership looks
/// at least once a second, and never waits for the volume.
const STALL_MIN: Duration = Duration::from_secs(3);
/// The time after a stall in which the threads of finished calls get their turn.
const RETURN_TIME: Duration = Duration::from_millis(500);
/// The size of the test file. It finds a quota that the free space does not show.
const TEST_BYTES: usize = 1 << 20;

const BROKEN: Fault = Fault::error(
    "Storage does not work",
    "a call to the volume of --storage.path hangs or fails",
    "Repair the volume, or make room on it. Members with working volumes, if there are any, do the shared work that needs it until then.",
);

static CALLS: Calls = Calls::new();

/// Runs a call to the volume, which may hang. `what` names the data for users.
pub fn timed<T>(what: &'static str, call: impl FnOnce() -> T) -> T {
    let _running = CALLS.begin(what, Instant::now(), None);
    call()
}

/// Runs a call with any number of syncs like [`timed`]. Its time begins again whenever the counter of the syncs grows.
pub fn timed_by_sync<T>(what: &'static str, syncs: Arc<AtomicU64>, call: impl FnOnce() -> T) -> T {
    let _running = CALLS.begin(what, Instant::now(), Some(syncs));
    call()
}

/// Runs a write to the volume like [`timed`], and notes its failure.
pub fn checked<T>(what: &'static str, write: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    timed(what, write).inspect_err(|error| note_failure(what, error))
}

/// Runs a write in the folder of a component, with at most this number of syncs. Its failure concerns only the work that
/// needs the folder, and lasts until a file can be created there.
pub fn checked_in<T>(
    folder: &Path,
    what: &'static str,
    syncs_max: u32,
    write: impl FnOnce() -> io::Result<T>,
) -> io::Result<T> {
    let last_sync_at = Instant::now() + HANGS_AFTER * syncs_max.saturating_sub(1);
    let _running = CALLS.begin(what, last_sync_at, None);
    write().inspect_err(|error| CALLS.fail(what, Some(folder), error, 0))
}

/// Notes that a write has failed which all work needs.
pub fn note_failure(what: &str, error: &io::Error) {
    CALLS.fail(what, None, error, 0);
}

/// Notes that the volume has no room for a file of this size, which all work needs. That lasts until so many bytes or a
/// twentieth of the volume are free.
pub fn note_full(what: &str, needed_bytes: u64) {
    CALLS.fail(what, None, &io::ErrorKind::StorageFull.into(), needed_bytes);
}

/// Begins to watch the volume with this folder. Until then there is no fault.
pub fn start(folder: PathBuf) {
    CALLS.watched.get_or_init(|| (folder, Condition::default()));
}

/// Returns the reason why the volume does not work. This never waits for the volume.
pub fn fault() -> Option<String> {
    CALLS.fault()
}

/// Lists the fault as a problem, and tests the volume after a failure. Call it every second.
pub fn look() {
    let Some((volume, condition)) = CALLS.watched.get() else {
        return;
    };
    condition.set(&BROKEN, fault().as_ref());
    if !lock(&CALLS.failures).is_empty() && !CALLS.is_testing.swap(true, Ordering::Relaxed) {
        spawn_blocking(|| CALLS.test(volume));
    }
}

/// Returns true if a fault stops the work that needs the WALs, and this folder if there is one.
pub fn is_broken_for(folder: Option<&Path>) -> bool {
    CALLS.is_broken_for(folder)
}

/// Returns true if a call to the volume has not returned in time.
pub fn hangs() -> bool {
    CALLS.older_than(HANGS_AFTER).is_some()
}

/// Returns true while the time for an orderly handover is about to begin or is running out, because a call does not return.
pub fn is_urgent() -> bool {
    let soon = HANGS_AFTER - Duration::from_secs(1);
    CALLS.older_than(soon).is_some() && CALLS.older_than(BLOCKS_AFTER).is_none()
}

/// Sets whether this agent has work that another one could take. It is kept current, because a call can block all tasks.
pub fn set_replaceable(is_replaceable: bool) {
    CALLS
        .is_replaceable
        .store(is_replaceable, Ordering::Relaxed);
}

/// Returns true if a call has hung for so long that others should take this agent's work without a handover.
pub fn is_in_the_way() -> bool {
    // NOTE: the look comes first, because it also shows that the process runs.
    let is_blocking = CALLS.older_than(BLOCKS_AFTER).is_some();
    is_blocking && CALLS.watched.get().is_some() && CALLS.is_replaceable.load(Ordering::Relaxed)
}

/// The calls of a process.
struct Calls {
    /// The running calls by their numbers. A thread has at most one.
    running: Mutex<BTreeMap<u64, Call>>,
    next_call: AtomicU64,
    looks: Mutex<Looks>,
    /// The last failure in each component's folder, until a test has succeeded. `None` stands for the whole volume.
    failures: Mutex<BTreeMap<Option<PathBuf>, Failure>>,
    is_testing: AtomicBool,
    is_replaceable: AtomicBool,
    /// The folder, and the entry in the list of problems.
    watched: OnceLock<(PathBuf, Condition)>,
}

/// The times at which the running calls were looked at.
struct Looks {
    last: Option<Instant>,
    /// The looks before and after the last stall of the process.
    stall: Option<Range<Instant>>,
}

struct Call {
    what: &'static str,
    /// The time from which the call has to return within `HANGS_AFTER`.
    since: Instant,
    /// The counter of its syncs, and the value that it had at that time.
    syncs: Option<(Arc<AtomicU64>, u64)>,
}

#[derive(Clone, PartialEq)]
struct Failure {
    at: Instant,
    text: String,
    /// The free space without which the write would fail again.
    needed_bytes: u64,
}

/// A call that ends when this is dropped.
struct Running<'a>(&'a Calls, u64);

impl Calls {
    const fn new() -> Self {
        Calls {
            running: Mutex::new(BTreeMap::new()),
            next_call: AtomicU64::new(0),
            looks: Mutex::new(Looks {
                last: None,
                stall: None,
            }),
            failures: Mutex::new(BTreeMap::new()),
            is_testing: AtomicBool::new(false),
            is_replaceable: AtomicBool::new(false),
            watched: OnceLock::new(),
        }
    }

    fn begin(
        &self,
        what: &'static str,
        since: Instant,
        syncs: Option<Arc<AtomicU64>>,
    ) -> Running<'_> {
        let syncs = syncs.map(|counter| {
            let count = counter.load(Ordering::Relaxed);
            (counter, count)
        });
        let number = self.next_call.fetch_add(1, Ordering::Relaxed);
        lock(&self.running).insert(number, Call { what, since, syncs });
        Running(self, number)
    }

    fn fault(&self) -> Option<String> {
        self.watched.get()?;
        match self.older_than(HANGS_AFTER) {
            Some(what) => Some(format!("a call for {what} does not return")),
            None => Some(lock(&self.failures).values().next()?.text.clone()),
        }
    }

    fn is_broken_for(&self, folder: Option<&Path>) -> bool {
        let is_needed = |failed: &Option<PathBuf>| failed.is_none() || failed.as_deref() == folder;
        self.watched.get().is_some()
            && (self.older_than(HANGS_AFTER).is_some()
                || lock(&self.failures).keys().any(is_needed))
    }

    fn older_than(&self, age: Duration) -> Option<&'static str> {
        let mut running = lock(&self.running);
        let now = lock(&self.looks).judged_time(Instant::now());
        running.values_mut().for_each(Call::follow_syncs);
        let oldest = running.values().min_by_key(|call| call.since)?;
        (now.saturating_duration_since(oldest.since) >= age).then_some(oldest.what)
    }

    fn fail(&self, what: &str, folder: Option<&Path>, error: &io::Error, needed_bytes: u64) {
        let mut failures = lock(&self.failures);
        let folder = folder.map(Path::to_owned);
        let needed_before = failures.get(&folder).map_or(0, |last| last.needed_bytes);
        let failure = Failure {
            at: Instant::now(),
            text: format!("cannot write {what}: {error}"),
            needed_bytes: needed_bytes.max(needed_before),
        };
        failures.insert(folder, failure);
    }

    /// Forgets each failure whose folder works, unless another call has failed there meanwhile. Blocks.
    fn test(&self, volume: &Path) {
        let failures = lock(&self.failures).clone();
        for (failed, failure) in failures {
            let _running = self.begin("a test file", Instant::now(), None);
            // The folder of a removed component may be gone.
            let folder = failed.as_deref().filter(|failed| failed.exists());
            let folder = folder.unwrap_or(volume);
            if has_room(folder, failure.needed_bytes) && write_test_file(folder).is_ok() {
                lock(&self.failures).retain(|place, last| *place != failed || *last != failure);
            }
        }
        self.is_testing.store(false, Ordering::Relaxed);
    }
}

impl Looks {
    /// Notes a look, and returns the time up to which the calls have had a chance to return.
    fn judged_time(&mut self, now: Instant) -> Instant {
        if let Some(last) = self.last.replace(now)
            && now - last >= STALL_MIN
        {
            self.stall = Some(last..now);
        }
        match &self.stall {
            Some(stall) if now < stall.end + RETURN_TIME => stall.start,
            _ => now,
        }
    }
}

impl Call {
    fn follow_syncs(&mut self) {
        if let Some((counter, seen)) = &mut self.syncs {
            let count = counter.load(Ordering::Relaxed);
            if std::mem::replace(seen, count) != count {
                self.since = Instant::now();
            }
        }
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        lock(&self.0.running).remove(&self.1);
    }
}

fn has_room(folder: &Path, needed_bytes: u64) -> bool {
    needed_bytes == 0
        || rustix::fs::statvfs(folder).is_ok_and(|volume| {
            volume.f_bavail.saturating_mul(volume.f_frsize) >= needed_bytes
                || volume.f_bavail >= volume.f_blocks / 20
        })
}

fn write_test_file(folder: &Path) -> io::Result<()> {
    let path = folder.join(PROBE);
    let written = File::create(&path).and_then(|mut file| {
        file.write_all(&vec![0; TEST_BYTES])?;
        file.sync_data()
    });
    written.and(fs::remove_file(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn watched() -> Calls {
        let calls = Calls::new();
        calls.watched.get_or_init(Default::default);
        calls
    }

    #[test]
    fn a_call_is_a_fault_from_its_seventh_second_until_it_returns() {
        let calls = watched();
        let check = |seconds, expected| {
            let _quick = calls.begin("slots", Instant::now(), None);
            let began = Instant::now() - Duration::from_secs(seconds);
            let _slow = calls.begin("the WAL", began, None);
            assert_eq!(calls.fault().as_deref(), expected, "{seconds} s");
        };
        check(6, None);
        check(7, Some("a call for the WAL does not return"));
        assert_eq!(calls.fault(), None);
    }

    #[test]
    fn a_call_gets_a_moment_to_return_after_a_stall_of_the_process() {
        let hangs = |call_s, looks_s: &[u64]| {
            let ago = |seconds| Instant::now() - Duration::from_secs(seconds);
            let calls = watched();
            for look_s in looks_s {
                lock(&calls.looks).judged_time(ago(*look_s));
            }
            let _running = calls.begin("the WAL", ago(call_s), None);
            calls.fault().is_some()
        };
        assert!(!hangs(12, &[13]), "the call began just before the stall");
        assert!(!hangs(13, &[12]), "a look has seen it before the stall");
        assert!(hangs(13, &[12, 1]), "it has not returned since the stall");
        assert!(hangs(20, &[12]), "it hung before the stall");
        assert!(hangs(7, &[0]), "there was no stall");
    }

    #[test]
    fn a_long_call_is_no_fault_while_its_syncs_return() {
        let (calls, syncs) = (watched(), Arc::new(AtomicU64::new(3)));
        let began = Instant::now() - Duration::from_secs(12);
        let _slow = calls.begin("the WAL", began, Some(syncs.clone()));
        assert!(calls.is_broken_for(None));
        syncs.fetch_add(1, Ordering::Relaxed);
        assert!(!calls.is_broken_for(None));
        let _of_another_log = calls.begin("the WAL", began, Some(Arc::default()));
        assert!(calls.is_broken_for(None));
    }

    #[test]
    fn a_failure_in_a_folder_stops_only_the_work_that_needs_it() {
        let (calls, error) = (watched(), io::Error::other("broken"));
        let folders = [Some(Path::new("/v/a")), Some(Path::new("/v/b")), None];
        let broken = || folders.map(|folder| calls.is_broken_for(folder));
        calls.fail("positions", Some(Path::new("/v/a/")), &error, 0);
        assert_eq!(broken(), [true, false, false]);
        calls.fail("the WAL", None, &error, 0);
        calls.fail("positions", folders[1], &error, 0);
        assert_eq!(broken(), [true; 3]);
    }

    #[test]
    fn a_failure_lasts_until_a_test_file_is_written() {
        let volume = tempfile::tempdir().unwrap();
        let folder = volume.path().join("missing");
        let calls = watched();
        calls.fail("positions", None, &io::Error::other("broken"), 0);
        calls.test(&folder);
        assert_eq!(calls.fault().unwrap(), "cannot write positions: broken");
        fs::create_dir(&folder).unwrap();
        calls.test(&folder);
        assert_eq!(calls.fault(), None);
        assert_eq!(fs::read_dir(folder).unwrap().count(), 0);
    }

    #[test]
    fn a_failure_in_one_folder_lasts_while_the_rest_of_the_volume_works() {
        let volume = tempfile::tempdir().unwrap();
        // Not even root can create a file below a file.
        let folder = volume.path().join("component");
        fs::write(&folder, "").unwrap();
        let calls = watched();
        calls.fail("positions", Some(&folder), &io::Error::other("broken"), 0);
        calls.test(volume.path());
        assert!(calls.fault().is_some());
        fs::remove_file(&folder).unwrap();
        calls.test(volume.path());
        assert_eq!(calls.fault(), None);
    }
}
