//! Tests that a read at any position returns what a read from the beginning finds there.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::Path;

use crate::common::Random;
use alloy_wal::conformance::read_all;
use alloy_wal::{Item, Log, Options, Position, Read, Start, Wal};

const RECORDS: u64 = 3000;

fn options() -> Options {
    Options {
        segment_bytes: 1 << 20,
        cache_bytes: 0,
        ..Options::default()
    }
}

/// Writes records whose lengths mislead an estimate: runs of tiny and of long ones, and a few that are longer than a window.
fn fill(directory: &Path, random: &mut Random) -> Log {
    let log = Log::open(directory, options()).expect("opens");
    log.consumer("keeper", Start::Oldest).expect("created");
    let mut length_max = 1;
    for position in 0..RECORDS {
        if random.below(200) == 0 {
            length_max = 1 << random.below(13);
        }
        let length = match random.below(300) {
            0 => 100_000,
            _ => random.below(length_max),
        };
        let payload = vec![position as u8; length as usize];
        log.append(&[&payload], position).expect("has room");
        if random.below(20) == 0 {
            log.write().expect("writes");
        }
    }
    log.sync().expect("syncs");
    log
}

fn damage(directory: &Path, random: &mut Random) {
    for entry in fs::read_dir(directory).expect("readable") {
        let path = entry.expect("readable").path();
        if path.extension().is_some_and(|extension| extension == "wal") {
            let file = OpenOptions::new().write(true).open(path).expect("opens");
            for _ in 0..5 {
                let zeros = vec![0; 1 << random.below(15)];
                file.write_all_at(&zeros, 4096 + random.below(1_000_000))
                    .expect("writes");
            }
        }
    }
}

fn has(item: &Item, position: Position) -> bool {
    match item {
        Item::Record(record) => record.position == position,
        Item::Gap(gap) => gap.positions.contains(&position),
    }
}

/// Compares reads at random positions with `all`.
fn check(log: &Log, all: &[Item], random: &mut Random) {
    for _ in 0..400 {
        let from = random.below(RECORDS);
        let limit = Read {
            items: 1 << random.below(3),
            ..Read::default()
        };
        let items = log.read(from, limit).expect("reads");
        assert!(has(&items[0], from), "at {from}");
        let expected = all.iter().skip_while(|item| !has(item, from));
        for (item, expected) in items.iter().zip(expected) {
            match (item, expected) {
                (Item::Gap(gap), Item::Gap(whole)) => {
                    assert!(gap.positions.end <= whole.positions.end, "at {from}");
                }
                _ => assert!(item == expected, "at {from}"),
            }
        }
    }
}

#[test]
fn reads_at_random_positions_agree_with_a_read_of_all() {
    for seed in 0..4 {
        println!("seed {seed}");
        let (directory, mut random) = (tempfile::tempdir().expect("a folder"), Random(seed));
        let open = || Log::open(directory.path(), options()).expect("opens");
        let log = fill(directory.path(), &mut random);
        let all = read_all(&log, 0).expect("reads");
        assert_eq!(all.len() as u64, RECORDS);
        check(&log, &all, &mut random);
        log.close().expect("closes");
        // A log that was just opened has no index.
        check(&open(), &all, &mut random);
        damage(directory.path(), &mut random);
        let all = read_all(&open(), 0).expect("reads");
        assert!(all.iter().any(|item| matches!(item, Item::Gap(_))));
        check(&open(), &all, &mut random);
    }
}
