//! Tests of what is special about mapped segments. The other files run their tests on both storages.
#![cfg(target_os = "linux")]

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use crate::backend::Backend;
use alloy_wal::conformance::{append, assert_genuine, read_all, small_options};
use alloy_wal::{Item, Log, Options, Record, Start, Wal};

/// Returns options with which all durable records are read from the files.
fn options() -> Options {
    Options {
        cache_bytes: 0,
        ..small_options()
    }
}

fn records(log: &Log) -> Vec<Record> {
    let record = |item| match item {
        Item::Record(record) => record,
        Item::Gap(gap) => panic!("{gap:?}"),
    };
    read_all(log, log.watermarks().released)
        .expect("readable")
        .into_iter()
        .map(record)
        .collect()
}

fn first_segment(directory: &Path) -> PathBuf {
    directory.join("00000000000000000001.wal")
}

/// Returns true if the bytes lie in a mapping of a file of the directory.
fn is_mapped(bytes: &[u8], directory: &Path) -> bool {
    let maps = fs::read_to_string("/proc/self/maps").expect("Linux has it");
    let directory = format!("{}/", directory.display());
    maps.lines()
        .filter(|line| line.contains(&directory))
        .any(|line| {
            let mut bounds = line
                .split(['-', ' '])
                .map(|hex| usize::from_str_radix(hex, 16).expect("an address"));
            (bounds.next().expect("a start")..bounds.next().expect("an end"))
                .contains(&bytes.as_ptr().addr())
        })
}

#[test]
fn reading_copies_nothing_from_sealed_segments_or_from_the_active_one() {
    for &backend in Backend::all() {
        let folder = backend.folder();
        let log = backend.open(folder.path(), options()).expect("opens");
        append(&log, 100).expect("room");
        log.sync().expect("the disk works");
        append(&log, 1).expect("room");
        log.write().expect("the disk works");
        assert!(log.stats().segments > 1);
        let mapped = records(&log)
            .iter()
            .filter(|record| is_mapped(&record.payload, folder.path()))
            .count();
        assert_eq!(
            mapped,
            if backend == Backend::Mapped { 100 } else { 0 },
            "only durable records"
        );
    }
}

#[test]
fn each_storage_continues_the_log_of_the_other() {
    let folder = Backend::Mapped.folder();
    for round in 0..6 {
        let log = Backend::all()[round % 2]
            .open(folder.path(), options())
            .expect("opens");
        append(&log, 50).expect("room");
        log.write().expect("the disk works");
        log.prepare().expect("the disk works");
        let records = records(&log);
        assert_eq!(records.len(), 50 * (round + 1));
        records.iter().for_each(assert_genuine);
        if round % 3 == 0 {
            log.close().expect("the disk works");
        }
    }
}

#[test]
fn a_record_keeps_its_bytes_when_its_log_or_a_later_one_frees_the_segment() {
    for next in [None, Some(Backend::Mapped), Some(Backend::Plain)] {
        let folder = Backend::Mapped.folder();
        let mut log = Backend::Mapped
            .open(folder.path(), options())
            .expect("opens");
        append(&log, 100).expect("room");
        log.sync().expect("the disk works");
        let held = records(&log);
        if let Some(backend) = next {
            log.close().expect("the disk works");
            log = backend.open(folder.path(), options()).expect("opens");
        }
        let consumer = log.consumer("c", Start::Oldest).expect("created");
        for _ in 0..5 {
            append(&log, 50).expect("room");
            log.acknowledge(consumer, 0..log.sync().expect("the disk works").durable)
                .expect("written");
            log.release(0).expect("the disk works");
        }
        assert!(log.watermarks().released > 100);
        held.iter().for_each(assert_genuine);
    }
}

#[test]
fn a_write_to_a_segment_that_another_program_has_shortened_is_kept() {
    // With 6,000 bytes, the next record would lie in the rest of the last page.
    for length in [4096, 6000] {
        let folder = Backend::Mapped.folder();
        let log = Backend::Mapped
            .open(folder.path(), options())
            .expect("opens");
        log.append_written(&[&[1; 2000]], 0).expect("room");
        let segment = File::options()
            .write(true)
            .open(first_segment(folder.path()))
            .expect("opens");
        segment.set_len(length).expect("shortened");
        log.append_written(&[b"after"], 0).expect("no signal");
        log.sync().expect("the disk works");
        let items = read_all(&log, 0).expect("no signal");
        assert!(
            matches!(&items[..], [Item::Gap(_), Item::Record(last)] if last.payload == "after"),
            "{items:?}"
        );
    }
}
