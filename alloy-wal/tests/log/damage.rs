//! Tests that damage costs exactly the damaged records, and that the log reports their positions.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::backend::{Backend, Folder};
use crate::common::assert_records;
use alloy_wal::conformance::{append, assert_genuine, payload, read_all, small_options};
use alloy_wal::{Gap, GapReason, Item, Log, Options, Position, Reader, Start, Wal};

fn segments(directory: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<PathBuf> = fs::read_dir(directory)
        .expect("readable")
        .map(|entry| entry.expect("readable").path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "wal"))
        .collect();
    paths.sort();
    paths
}

/// Returns the ways to read a segment: each storage, and `Options::map`.
fn readings() -> impl Iterator<Item = (Backend, bool)> {
    Backend::all()
        .iter()
        .map(|&backend| (backend, false))
        .chain([(Backend::Plain, true)])
}

fn options() -> Options {
    Options {
        segment_bytes: 4 << 20,
        cache_bytes: 0,
        max_staged_bytes: 64 << 20,
        ..Options::default()
    }
}

/// Creates a log of `count` records, synced and closed, in a folder that every storage can open.
fn filled(count: u64, options: &Options) -> Folder {
    let directory = Backend::all().last().expect("there is one").folder();
    let log = Log::open(directory.path(), options.clone()).expect("opens");
    log.consumer("keeper", Start::Oldest).expect("created");
    for _ in 0..count / 32 {
        append(&log, 32).expect("room");
        log.sync().expect("the disk works");
    }
    log.close().expect("the disk works");
    directory
}

/// Returns the file and offset at which the payload of a record begins. Finds it by its content.
fn find(directory: &Path, position: Position) -> (PathBuf, u64) {
    let wanted = payload(position);
    for path in segments(directory) {
        let content = fs::read(&path).expect("readable");
        if let Some(at) = content
            .windows(wanted.len())
            .position(|window| window == wanted)
        {
            return (path, at as u64);
        }
    }
    panic!("record {position} is in no segment");
}

fn flip(path: &Path, offset: u64) {
    let file = OpenOptions::new()
        .read(true)
        .write(true)
        .open(path)
        .expect("opens");
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset).expect("readable");
    file.write_all_at(&[byte[0] ^ 4], offset).expect("writable");
}

fn zero_header(path: &Path) {
    let file = OpenOptions::new().write(true).open(path).expect("opens");
    file.write_all_at(&[0; 4096], 0).expect("writable");
}

/// Returns the position at which a segment begins.
fn first_position(path: &Path) -> Position {
    let content = fs::read(path).expect("readable");
    Position::from_le_bytes(content[32..40].try_into().expect("eight bytes"))
}

/// Asserts that all records except the lost ones are there and have the right content.
fn check(log: &Log, count: u64, lost: std::ops::Range<Position>) {
    let items = read_all(log, 0).expect("readable");
    let mut gaps = Vec::new();
    let mut records = 0;
    for item in items {
        match item {
            Item::Record(record) => {
                assert_genuine(&record);
                records += 1;
            }
            Item::Gap(gap) => gaps.push(gap),
        }
    }
    assert_eq!(
        gaps,
        [Gap {
            positions: lost.clone(),
            reason: GapReason::Damaged
        }]
    );
    assert_eq!(records, count - (lost.end - lost.start));
}

#[test]
fn one_flipped_bit_among_8192_records_costs_exactly_one_record() {
    let directory = filled(8192, &options());
    for (backend, map) in readings() {
        // A flipped bit in the length, the ordinal, the checksum or the payload damages only this
        // record.
        for at in [-16, -12, -8, -4, 0, 8] {
            let (path, offset) = find(directory.path(), 4000);
            let hit = offset.checked_add_signed(at).expect("inside of the file");
            flip(&path, hit);
            let log = backend
                .open(directory.path(), Options { map, ..options() })
                .expect("opens");
            assert_eq!(
                log.recovery().damaged,
                [],
                "no need to look at it when opening"
            );
            check(&log, 8192, 4000..4001);
            assert_eq!(log.stats().damaged_records, 1);
            drop(log);
            flip(&path, hit);
        }
    }
}

#[test]
fn a_frame_whose_header_is_all_ones_costs_exactly_one_record() {
    let directory = filled(8192, &options());
    let (path, offset) = find(directory.path(), 4000);
    let file = OpenOptions::new().write(true).open(&path).expect("opens");
    file.write_all_at(&[0xff; 16], offset - 16)
        .expect("writable");
    let log = Log::open(directory.path(), options()).expect("opens");
    check(&log, 8192, 4000..4001);
}

#[test]
fn a_last_file_that_was_cut_short_costs_the_records_that_are_cut_off() {
    let directory = filled(8192, &options());
    let (path, offset) = find(directory.path(), 8190);
    OpenOptions::new()
        .write(true)
        .open(&path)
        .expect("opens")
        .set_len(offset + 4)
        .expect("shortened");
    let log = Log::open(directory.path(), options()).expect("opens");
    assert_eq!(
        log.watermarks().staged,
        8192,
        "they were durable, and their positions are not given again"
    );
    append(&log, 1).expect("room");
    log.sync().expect("the disk works");
    check(&log, 8193, 8190..8192);
}

#[test]
fn a_zeroed_block_costs_the_records_in_it() {
    let directory = filled(8192, &options());
    let (path, offset) = find(directory.path(), 4000);
    let file = OpenOptions::new().write(true).open(&path).expect("opens");
    file.write_all_at(&[0; 4096], offset).expect("writable");
    let after = (4000..).scan(offset, |end, position| {
        let here = *end;
        *end += (16 + payload(position).len() as u64).next_multiple_of(8);
        Some((position, here))
    });
    let last = after
        .take_while(|(_, at)| *at < offset + 4096 + 16)
        .last()
        .expect("one at least")
        .0;
    let log = Log::open(directory.path(), options()).expect("opens");
    check(&log, 8192, 4000..last + 1);
}

#[test]
fn a_flipped_bit_in_a_header_block_costs_nothing() {
    let directory = filled(320, &small_options());
    for path in segments(directory.path()) {
        flip(&path, 57);
    }
    let log = Log::open(directory.path(), small_options()).expect("opens");
    assert_eq!(read_all(&log, 0).expect("readable").len(), 320);
}

#[test]
fn a_missing_segment_is_a_gap_of_its_records() {
    let directory = filled(320, &small_options());
    let paths = segments(directory.path());
    let (start, end) = (first_position(&paths[2]), first_position(&paths[3]));
    fs::remove_file(&paths[2]).expect("removable");
    let log = Log::open(directory.path(), small_options()).expect("opens");
    check(&log, 320, start..end);
}

#[test]
fn a_zeroed_header_block_costs_nothing() {
    let directory = filled(320, &small_options());
    // The header of the last segment comes from the cursors.
    for path in segments(directory.path()) {
        zero_header(&path);
        let log = Log::open(directory.path(), small_options()).expect("opens");
        assert_eq!(log.recovery().restored_segments.len(), 1, "{path:?}");
        assert_records(&read_all(&log, 0).expect("readable"), 0..320);
    }
}

#[test]
fn the_loss_of_the_oldest_segment_is_a_counted_gap_with_and_without_a_consumer() {
    for has_consumer in [true, false] {
        let directory = filled(320, &small_options());
        if !has_consumer {
            let log = Log::open(directory.path(), small_options()).expect("opens");
            log.remove_consumer(log.consumers()[0].id).expect("known");
        }
        let paths = segments(directory.path());
        let lost = 0..first_position(&paths[1]);
        fs::remove_file(&paths[0]).expect("removable");
        let log = Log::open(directory.path(), small_options()).expect("opens");
        assert_eq!(log.stats().damaged_records, lost.end);
        check(&log, 320, lost);
    }
}

#[test]
fn a_long_backlog_has_few_open_files_and_is_delivered_around_a_deleted_segment() {
    for &backend in Backend::all() {
        let directory = backend.folder();
        let options = Options {
            max_bytes: 8 << 20,
            max_record_bytes: 12_000,
            ..small_options()
        };
        let check_open_files = || {
            let Ok(files) = fs::read_dir("/proc/self/fd") else {
                return;
            };
            let targets = files.flatten().flat_map(|file| fs::read_link(file.path()));
            let open = targets.filter(|target| target.starts_with(directory.path()));
            let count = open.count();
            assert!((32..40).contains(&count), "{count} open files");
        };
        let log = backend
            .open(directory.path(), options.clone())
            .expect("opens");
        for _ in 0..60 {
            log.append_written(&[&[7; 10_000]], 0).expect("room");
        }
        check_open_files();
        drop(log);
        let log = Arc::new(backend.open(directory.path(), options).expect("opens"));
        check_open_files();
        fs::remove_file(&segments(directory.path())[3]).expect("removable");
        let mut reader = Reader::new(log.clone(), "sink", Start::Oldest).expect("created");
        let batch = reader.next_batch().expect("readable").expect("a batch");
        let gaps: Vec<_> = batch
            .gaps()
            .map(|gap| (gap.positions.clone(), gap.reason))
            .collect();
        assert_eq!(gaps, [(3..4, GapReason::Damaged)]);
        reader.acknowledge(&batch).expect("in the window");
        log.release(0).expect("the disk works");
        assert_eq!(segments(directory.path()).len(), 1);
        // No file is reused under the records that are still held.
        log.append_written(&[&[8; 10_000]], 0).expect("room");
        let intact = batch
            .records()
            .filter(|record| record.payload == [7; 10_000][..]);
        assert_eq!(intact.count(), 59);
    }
}

#[test]
fn a_segment_whose_header_cannot_be_restored_is_a_gap_and_kept_aside() {
    let directory = filled(320, &small_options());
    let paths = segments(directory.path());
    // The second one has the summary of the first.
    paths[1..3].iter().for_each(|path| zero_header(path));
    let content = fs::read(&paths[1]).expect("readable");
    let log = Log::open(directory.path(), small_options()).expect("opens");
    let [kept] = &log.recovery().unreadable_segments[..] else {
        panic!("{:?}", log.recovery());
    };
    assert!(fs::read(directory.path().join(kept)).expect("kept") == content);
    let items = read_all(&log, 0).expect("readable");
    assert_eq!(
        items
            .iter()
            .filter(|item| matches!(item, Item::Gap(_)))
            .count(),
        1
    );
    drop(log);
    let log = Log::open(directory.path(), small_options()).expect("opens");
    assert_eq!(log.recovery().unreadable_segments.len(), 0, "told once");
}

#[test]
fn a_torn_tail_is_cut_and_never_written_behind() {
    let directory = filled(64, &options());
    let (path, offset) = find(directory.path(), 63);
    let before = segments(directory.path()).len();
    // The saved hint shows that all records were durable. Without it, the damaged last record
    // counts as a torn write.
    fs::remove_file(directory.path().join("CURSORS")).expect("removable");
    flip(&path, offset);
    let log = Log::open(directory.path(), options()).expect("opens");
    assert!(log.recovery().cursors_lost);
    assert_eq!(log.watermarks().staged, 63);
    append(&log, 1).expect("room");
    log.sync().expect("the disk works");
    assert_eq!(segments(directory.path()).len(), before + 1);
    drop(log);
    let log = Log::open(directory.path(), options()).expect("opens");
    assert_eq!(read_all(&log, 0).expect("readable").len(), 64);
}

#[test]
fn rot_of_acknowledged_records_at_the_end_is_told_from_a_torn_write() {
    let directory = filled(64, &options());
    let (path, offset) = find(directory.path(), 63);
    flip(&path, offset);
    let content = fs::read(&path).expect("readable");
    let log = Log::open(directory.path(), options()).expect("opens");
    assert!(
        fs::read(&path).expect("readable") == content,
        "nothing is cut"
    );
    // The record was durable and acknowledged to the caller, so its position is not used again.
    assert_eq!(log.watermarks().staged, 64);
    append(&log, 1).expect("room");
    log.sync().expect("the disk works");
    check(&log, 65, 63..64);
}

#[test]
fn a_file_shortened_while_the_log_is_open_is_a_gap_and_no_signal() {
    for (backend, map) in readings() {
        let directory = filled(320, &small_options());
        let log = backend
            .open(
                directory.path(),
                Options {
                    map,
                    ..small_options()
                },
            )
            .expect("opens");
        let path = segments(directory.path())[1].clone();
        OpenOptions::new()
            .write(true)
            .open(path)
            .expect("opens")
            .set_len(4096)
            .expect("shortened");
        let items = read_all(&log, 0).expect("readable");
        assert_eq!(
            items
                .iter()
                .filter(|item| matches!(item, Item::Gap(_)))
                .count(),
            1
        );
    }
}

#[test]
fn a_file_removed_while_the_log_is_open_stays_readable() {
    let directory = filled(320, &small_options());
    let log = Log::open(directory.path(), small_options()).expect("opens");
    segments(directory.path())
        .iter()
        .for_each(|path| fs::remove_file(path).expect("removable"));
    let items = read_all(&log, 0).expect("readable");
    assert!(items.len() == 320 && items.iter().all(|item| matches!(item, Item::Record(_))));
    append(&log, 1).expect("room");
    log.sync().expect("the disk works");
}

#[test]
fn lost_cursors_deliver_again_and_lose_nothing() {
    let directory = filled(320, &small_options());
    let log = Log::open(directory.path(), small_options()).expect("opens");
    let keeper = log.consumer("keeper", Start::Oldest).expect("known");
    log.acknowledge(keeper, 0..50).expect("written");
    log.close().expect("the disk works");
    let path = directory.path().join("CURSORS");
    let bytes = fs::metadata(&path).expect("there").len();
    fs::write(&path, vec![0xff; bytes as usize]).expect("writable");
    let log = Log::open(directory.path(), small_options()).expect("opens");
    assert!(log.recovery().cursors_lost);
    // The log cannot distinguish this consumer from a new one, so it starts at the oldest record
    // and loses nothing.
    let keeper = log.consumer("keeper", Start::Newest).expect("created");
    assert_eq!(log.cursor(keeper).expect("known").acknowledged, 0);
}

#[test]
fn a_new_consumer_survives_damage_to_either_slot() {
    for slot in [0, 8192] {
        let directory = filled(32, &small_options());
        let log = Log::open(directory.path(), small_options()).expect("opens");
        log.consumer("late", Start::Newest).expect("created");
        append(&log, 5).expect("room");
        log.sync().expect("the disk works");
        drop(log);
        flip(&directory.path().join("CURSORS"), slot + 30);
        let log = Log::open(directory.path(), small_options()).expect("opens");
        let late = log.consumer("late", Start::Newest).expect("known");
        assert_eq!(log.cursor(late).expect("known").lag_records, 5);
    }
}

#[test]
fn records_outlive_their_segment() {
    let directory = filled(320, &small_options());
    let log = Log::open(directory.path(), small_options()).expect("opens");
    let items = read_all(&log, 0).expect("readable");
    let keeper = log.consumer("keeper", Start::Oldest).expect("known");
    for start in (0..320).step_by(64) {
        log.acknowledge(keeper, start..start + 64)
            .expect("in the window");
    }
    log.release(0).expect("the disk works");
    assert!(log.watermarks().released > 0);
    for item in &items {
        let Item::Record(record) = item else {
            panic!("{item:?}")
        };
        assert_genuine(record);
    }
}
