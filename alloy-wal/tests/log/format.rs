//! Tests of the format on disk, version 1: directories written by earlier versions of this crate
//! stay readable.
//!
//! `tests/fixtures/v1` is from before the first release. `fixtures` has what that release has written:
//! a log that was closed, one whose process died, and one that had dropped records. Later releases add
//! folders; nothing in them is ever written again.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use alloy_wal::conformance::{append, payload, read_all, small_options};
use alloy_wal::{Error, Item, Log, Options, Policy, Position, Result, Start, Wal};
use tempfile::TempDir;

fn fixture() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/v1")
}

/// Creates the fixture. A new version of the format gets its own fixture; this one is never written
/// again.
#[expect(dead_code, reason = "it shows what the fixture contains")]
fn write_the_fixture() -> Result<()> {
    let log = Log::open(fixture(), small_options())?;
    let first = log.consumer("first", Start::Oldest)?;
    log.consumer("second", Start::Oldest)?;
    append(&log, 30)?;
    log.write()?;
    let batch: Vec<Vec<u8>> = (30..33).map(payload).collect();
    let batch: Vec<&[u8]> = batch.iter().map(Vec::as_slice).collect();
    log.append(&batch, 1030)?;
    log.write()?;
    append(&log, 7)?;
    log.write()?;
    log.acknowledge(first, 0..3)?;
    log.acknowledge(first, 5..7)?;
    log.close()
}

/// Returns a copy of the fixture that a test may open.
fn copy() -> TempDir {
    copy_of(&fixture())
}

fn copy_of(fixture: &Path) -> TempDir {
    let directory = tempfile::tempdir().expect("a temporary directory");
    for entry in fs::read_dir(fixture).expect("the fixture") {
        let path = entry.expect("readable").path();
        let name = path.file_name().expect("a file");
        fs::copy(&path, directory.path().join(name)).expect("copied");
    }
    directory
}

#[test]
fn version_1_is_read() {
    let directory = copy();
    let log = Log::open(directory.path(), small_options()).expect("opens");
    assert_eq!(log.recovery().positions, 0..40);
    assert!(log.recovery().damaged.is_empty() && !log.recovery().cursors_lost);
    let items = read_all(&log, 0).expect("readable");
    assert_eq!(items.len(), 40);
    for (position, item) in (0..).zip(items) {
        let Item::Record(record) = item else {
            panic!("{item:?}")
        };
        assert_eq!(record.position, position);
        assert_eq!(record.payload, payload(position));
        let stamp_ms = if (30..33).contains(&position) {
            1030
        } else {
            1000 + position
        };
        assert_eq!(record.stamp_ms, stamp_ms);
    }
    let names: Vec<String> = log
        .consumers()
        .into_iter()
        .map(|consumer| consumer.name)
        .collect();
    assert_eq!(names, ["first", "second"]);
    let first = log.consumer("first", Start::Newest).expect("known");
    let cursor = log.cursor(first).expect("known");
    assert_eq!((cursor.acknowledged, cursor.ahead), (3, 2));
    assert_eq!(log.next_unacknowledged(first, 5).expect("known"), 7);
}

#[test]
fn version_1_is_written_on() {
    let directory = copy();
    for end in [45, 50] {
        let log = Log::open(directory.path(), small_options()).expect("opens");
        append(&log, 5).expect("room");
        log.close().expect("the disk works");
        let log = Log::open(directory.path(), small_options()).expect("opens");
        assert_eq!(read_all(&log, 0).expect("readable").len(), end);
    }
}

/// Opens a log that the first release has written, with the options that it had, and checks every record.
fn check_released(
    name: &str,
    positions: Range<Position>,
    acknowledged: Position,
) -> (TempDir, Log) {
    let directory = copy_of(
        &Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("fixtures/0.1.0")
            .join(name),
    );
    let log = Log::open(directory.path(), released_options()).expect("opens");
    let recovery = log.recovery();
    assert_eq!(recovery.positions, positions, "{name}");
    assert!(
        recovery.damaged.is_empty() && !recovery.cursors_lost,
        "{name}: {recovery:?}"
    );
    assert_eq!(recovery.foreign_files, [""; 0], "{name}");
    let items = read_all(&log, positions.start).expect("readable");
    assert_eq!(
        items.len() as u64,
        positions.end - positions.start,
        "{name}"
    );
    for (position, item) in positions.clone().zip(items) {
        let Item::Record(record) = item else {
            panic!("{name}: {item:?}")
        };
        assert_eq!(
            (record.position, &record.payload[..]),
            (position, &released_payload(position)[..])
        );
        // A batch has the stamp of its first record, and at most three records.
        let delta_ms = 1_700_000_000_000 + position - record.stamp_ms;
        assert!(delta_ms < 3, "{name}: {record:?}");
    }
    assert_eq!(
        log.consumers()[0].cursor.acknowledged,
        acknowledged,
        "{name}"
    );
    (directory, log)
}

fn released_options() -> Options {
    Options {
        segment_bytes: 16 << 10,
        max_bytes: 112 << 10,
        policy: Policy::DropOldest,
        ..Options::default()
    }
}

fn released_payload(position: Position) -> Vec<u8> {
    format!("record {position} ")
        .repeat(position as usize % 20 + 1)
        .into_bytes()
}

#[test]
fn logs_of_release_0_1_0_are_read_and_continued() {
    let (closed, log) = check_released("closed", 0..250, 250);
    let cursors: Vec<_> = log
        .consumers()
        .into_iter()
        .map(|consumer| (consumer.name, consumer.cursor))
        .collect();
    let progress = |index: usize| {
        let (name, cursor) = &cursors[index];
        (name.as_str(), cursor.acknowledged, cursor.ahead)
    };
    assert_eq!(
        [0, 1, 2].map(progress),
        [("done", 250, 0), ("behind", 100, 10), ("late", 250, 0)]
    );
    log.append(&[&released_payload(250)], 0).expect("room");
    log.close().expect("the disk works");
    let log = Log::open(closed.path(), released_options()).expect("opens");
    assert_eq!(read_all(&log, 0).expect("readable").len(), 251);

    let (_killed, log) = check_released("killed", 0..90, 70);
    assert_eq!(
        log.consumers()[0].cursor.saved,
        70,
        "a noted cursor is saved at the next start"
    );

    let (_dropped, log) = check_released("dropped", 677..900, 677);
    assert_eq!(log.consumers()[0].cursor.dropped, 667);
}

#[test]
fn a_newer_version_is_refused_and_left_as_it_is() {
    let directory = copy();
    let path = directory.path().join("00000000000000000001.wal");
    let mut bytes = fs::read(&path).expect("readable");
    for copy in [0, 2048] {
        bytes[copy + 8] = 3;
        let crc = crc32fast::hash(&bytes[copy..copy + 2044]);
        bytes[copy + 2044..copy + 2048].copy_from_slice(&crc.to_le_bytes());
    }
    fs::write(&path, &bytes).expect("writable");
    let error = Log::open(directory.path(), small_options())
        .map(drop)
        .expect_err("newer");
    assert!(
        matches!(
            error,
            Error::NewerVersion {
                found: 3,
                supported: 2,
                ..
            }
        ),
        "{error}"
    );
    assert_eq!(fs::read(&path).expect("readable"), bytes);
}

/// An earlier version reads the version of a segment before anything else, and refuses what it does not know.
#[test]
fn segments_that_version_1_must_refuse_have_version_2() {
    let directory = copy();
    let versions = || {
        let names = fs::read_dir(directory.path())
            .expect("readable")
            .map(|entry| entry.expect("readable").path());
        let mut segments: Vec<_> = names
            .filter(|path| path.extension().is_some_and(|end| end == "wal"))
            .collect();
        segments.sort();
        segments
            .iter()
            .map(|path| fs::read(path).expect("readable")[8])
            .collect::<Vec<_>>()
    };
    assert_eq!(versions(), [1, 1]);
    let log = Log::open(directory.path(), small_options()).expect("opens");
    log.refuse_version_1();
    append(&log, 5).expect("room");
    log.close().expect("the disk works");
    assert_eq!(versions(), [1, 1, 2]);
    let log = Log::open(directory.path(), small_options()).expect("opens");
    assert_eq!(read_all(&log, 0).expect("readable").len(), 45);
}
