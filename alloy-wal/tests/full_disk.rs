//! Tests on a real file system that is full: a tmpfs of four megabytes, mounted by the test.
//! They need the right to mount; `faults.rs` has the same tests on a disk in memory.

#[path = "common/backend.rs"]
mod backend;

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};

use alloy_wal::conformance::{append, payload, read_all};
use alloy_wal::{Error, Item, Log, MappedStorage, Options, Start, Wal};
use backend::Backend;

/// Runs one test at a time. When another test starts a program, the new process holds all open
/// files of this process for a moment, and freed space stays occupied until then.
static ALONE: Mutex<()> = Mutex::new(());

/// A mounted file system. It is unmounted on drop.
struct Mounted(
    tempfile::TempDir,
    #[expect(dead_code)] MutexGuard<'static, ()>,
);

impl Mounted {
    fn new(bytes: u64) -> Mounted {
        Mounted::of_type("tmpfs", bytes)
    }

    fn of_type(name: &str, bytes: u64) -> Mounted {
        let alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
        let directory = tempfile::tempdir().expect("a temporary directory");
        let options = format!("size={bytes}");
        let arguments = ["-t", name, "-o", &options, name];
        let output = Command::new("mount")
            .args(arguments)
            .arg(directory.path())
            .output()
            .expect("there is mount");
        assert!(output.status.success(), "cannot mount a {name}: {output:?}");
        Mounted(directory, alone)
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        // If this fails, the file system stays mounted after the test. There is nobody to report it
        // to.
        let _ = Command::new("umount").arg(self.0.path()).status();
    }
}

fn options() -> Options {
    Options {
        segment_bytes: 256 << 10,
        max_bytes: 64 << 20,
        spares: 0,
        ..Options::default()
    }
}

/// Asserts that all records from `released` to `written` are there and have the right content.
fn check(log: &Log, released: u64, written: u64) {
    let items = read_all(log, released).expect("readable");
    assert_eq!(items.len() as u64, written - released);
    for item in items {
        let Item::Record(record) = item else {
            panic!("{item:?}")
        };
        assert_eq!(record.payload, payload(record.position));
    }
}

fn fill(log: &Log) -> u64 {
    loop {
        append(log, 50).expect("room in memory");
        // Write without a sync: freeing must not depend on a successful sync.
        match log.write() {
            Ok(_) => {}
            Err(error) => {
                assert!(error.is_full(), "{error}");
                return log.watermarks().written;
            }
        }
    }
}

/// Simulates another program that writes to the file system until it has no free byte.
fn take_the_rest(path: &Path) {
    let mut file = File::options()
        .create(true)
        .append(true)
        .open(path)
        .expect("a name needs no space");
    while file.write_all(&[1; 4096]).is_ok() {}
}

fn run(backend: Backend, directory: &Path) {
    let log = backend.open(directory, options()).expect("opens");
    let consumer = log.consumer("c", Start::Oldest).expect("created");
    let written = fill(&log);
    assert!(written > 1000, "{written}");
    check(&log, 0, written);
    take_the_rest(&directory.join("others"));

    // Freeing segments needs no space, and the refused records are written afterwards.
    let half = written / 2;
    let mut low = 0;
    while low < half {
        let end = half.min(low + 50_000);
        log.acknowledge(consumer, low..end).expect("in the window");
        low = end;
    }
    let released = log.release(0).expect("no space is needed").released;
    assert!(released > 0);
    let now = log.sync().expect("there is space again");
    assert_eq!(now.durable, now.staged);
    check(&log, released, now.written);

    // The log fills up again, ends without closing, and opens on the full disk.
    fill(&log);
    take_the_rest(&directory.join("others"));
    let now = log.watermarks();
    drop(log);
    let log = backend
        .open(directory, options())
        .expect("opening needs no space");
    assert!(log.watermarks().written >= now.written);
    check(&log, log.watermarks().released, log.watermarks().written);

    // All records are delivered, and the log needs none of the space that other files occupy.
    let consumer = log.consumer("c", Start::Oldest).expect("known");
    let end = log.watermarks().written;
    while log.cursor(consumer).expect("known").acknowledged < end {
        let low = log.cursor(consumer).expect("known").acknowledged;
        log.acknowledge(consumer, low..end.min(low + 50_000))
            .expect("in the window");
    }
    log.note_cursors().expect("no space is needed");
    log.release(0).expect("no space is needed");
    append(&log, 1000).expect("room in memory");
    log.sync().expect("there is space again");
}

#[test]
#[ignore = "needs root, to mount a file system"]
fn a_read_only_file_system_is_an_error_that_says_so() {
    let mounted = Mounted::new(4 << 20);
    let log = Log::open(mounted.0.path(), options()).expect("opens");
    append(&log, 10).expect("room");
    log.close().expect("the disk works");
    let remounted = Command::new("mount")
        .args(["-o", "remount,ro"])
        .arg(mounted.0.path())
        .status();
    assert!(remounted.expect("there is mount").success());
    let error = Log::open(mounted.0.path(), options())
        .map(drop)
        .expect_err("read-only");
    assert!(
        error.to_string().contains("LOCK") && error.to_string().contains("Read-only file system"),
        "{error}"
    );
    // An inspection needs no right to write.
    let inspection = alloy_wal::Inspection::open(mounted.0.path()).expect("readable");
    assert_eq!(inspection.segments.len(), 1);
}

#[test]
#[ignore = "needs root, to mount a file system"]
fn a_full_file_system_refuses_without_a_signal_and_without_losing_anything() {
    for &backend in Backend::all() {
        let mounted = Mounted::new(4 << 20);
        run(backend, mounted.0.path());
    }
}

/// A backup program may restore a prepared segment as a sparse file.
#[test]
#[ignore = "needs root, to mount a file system"]
fn a_segment_without_its_space_is_an_error_and_no_signal() {
    for &backend in Backend::all() {
        let mounted = Mounted::new(4 << 20);
        let options = Options {
            spares: 1,
            ..options()
        };
        let spare = File::create(mounted.0.path().join("spare-1")).expect("created");
        spare
            .set_len(options.segment_bytes)
            .expect("a hole needs no space");
        let log = backend.open(mounted.0.path(), options).expect("opens");
        let others = mounted.0.path().join("others");
        take_the_rest(&others);
        let error = log
            .append_written(&[&[7; 50_000]], 0)
            .expect_err("no page has space");
        assert!(error.is_full(), "{backend:?}: {error}");
        std::fs::remove_file(others).expect("removable");
        append(&log, 100).expect("room");
        check(&log, 0, log.sync().expect("there is space again").durable);
    }
}

#[test]
#[ignore = "needs root, to mount a file system"]
fn mapping_is_refused_on_a_file_system_that_promises_no_space() {
    let mounted = Mounted::of_type("ramfs", 4 << 20);
    let error = MappedStorage::open(mounted.0.path())
        .map(drop)
        .expect_err("ramfs reserves nothing");
    assert!(
        matches!(error, Error::CannotMap { .. }) && error.to_string().contains("ext4"),
        "{error}"
    );
    Log::open(mounted.0.path(), options()).expect("the other storage works");
}
