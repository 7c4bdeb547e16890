//! Compares mapped segments with `pwrite` and `pread`. The two take turns in every round, and CPU time is measured
//! beside elapsed time, because a busy machine changes it less.

use std::hint::black_box;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use alloy_wal::{Fill, Log, MappedStorage, Options, Read, Reader, Start, Wal};
use rustix::time::{ClockId, clock_gettime};
use tempfile::TempDir;

use super::replay::forget;
use super::table::quantile;

const STAMP_MS: u64 = 1_700_000_000_000;
/// The size of the agent's segments.
const SEGMENT_BYTES: usize = 16 << 20;
/// The size of the log that is read.
const READ_BYTES: usize = 256 << 20;

/// A way to write. Each call appends a batch and writes it.
struct Writing {
    name: &'static str,
    record_bytes: usize,
    batch_records: usize,
    batches_per_sync: usize,
    round_bytes: usize,
}

const WRITINGS: [Writing; 4] = [
    Writing {
        name: "write 4 KiB, sync per 2 MiB",
        record_bytes: 4 << 10,
        batch_records: 1,
        batches_per_sync: 512,
        round_bytes: 2 * SEGMENT_BYTES,
    },
    Writing {
        name: "write 256 KiB, sync per 8 MiB",
        record_bytes: 1 << 10,
        batch_records: 256,
        batches_per_sync: 32,
        round_bytes: 2 * SEGMENT_BYTES,
    },
    Writing {
        name: "write and sync 1 MiB",
        record_bytes: 1 << 10,
        batch_records: 1024,
        batches_per_sync: 1,
        round_bytes: 2 * SEGMENT_BYTES,
    },
    Writing {
        name: "write and sync 8 KiB",
        record_bytes: 128,
        batch_records: 64,
        batches_per_sync: 1,
        round_bytes: 2 << 20,
    },
];

/// The cost of one payload byte: elapsed seconds, CPU seconds, and bytes for the device.
type Cost = [f64; 3];

/// Prints the table.
pub(super) fn compare(rounds: usize, directory: &Path) {
    if let Err(error) = MappedStorage::open(folder(directory).path()) {
        return println!("\nMapped segments are not measured: {error}");
    }
    println!(
        "\n### System calls / mapped segments: medians, and the ratio of the times (least to most)\n"
    );
    println!(
        "| | elapsed, ms per GiB | ratio | CPU, ms per GiB | ratio | bytes to the device per byte |"
    );
    println!("| --- | --- | --- | --- | --- | --- |");
    for writing in &WRITINGS {
        let folders = [folder(directory), folder(directory)];
        let logs = [0, 1].map(|storage| open(storage, folders[storage].path()));
        print(
            writing.name,
            &alternate(rounds, |storage| write(&logs[storage], writing)),
        );
    }
    let folder = folder(directory);
    let log = open(0, folder.path());
    for _ in 0..READ_BYTES >> 20 {
        log.append_written(&[&[0x5a; 1 << 10][..]; 1024], STAMP_MS)
            .expect("room");
    }
    log.close().expect("a disk that syncs");
    print(
        "read from the page cache",
        &alternate(rounds, |storage| read(&open(storage, folder.path()))),
    );
    let cold = alternate(rounds, |storage| {
        let log = open(storage, folder.path());
        forget(folder.path());
        read(&log)
    });
    print("read from the device", &cold);
}

fn folder(directory: &Path) -> TempDir {
    tempfile::tempdir_in(directory).expect("a writable directory")
}

/// Opens a log with system calls (storage 0) or with mapped segments (1).
fn open(storage: usize, directory: &Path) -> Arc<Log> {
    let options = Options {
        segment_bytes: SEGMENT_BYTES as u64,
        spares: 3,
        ..Options::default()
    };
    let opened = match storage {
        0 => Log::open(directory, options),
        _ => MappedStorage::open(directory)
            .and_then(|mapped| Log::open_on(Arc::new(mapped), options)),
    };
    Arc::new(opened.expect("opens"))
}

/// Returns the costs of both storages in each round. Each is the first in every second round, and two
/// rounds warm up.
fn alternate(rounds: usize, mut run: impl FnMut(usize) -> Cost) -> Vec<[Cost; 2]> {
    let mut all = Vec::new();
    for round in 0..rounds + 2 {
        let mut costs = [Cost::default(); 2];
        for storage in [round % 2, (round + 1) % 2] {
            costs[storage] = run(storage);
        }
        all.push(costs);
    }
    all.split_off(2)
}

/// Writes one round into prepared segments, and frees them for the next one.
fn write(log: &Log, writing: &Writing) -> Cost {
    let consumer = log.consumer("bench", Start::Oldest).expect("created");
    log.prepare_with(Fill::Reserve).expect("space on the disk");
    let record = vec![0x5a; writing.record_bytes];
    let batch = vec![&record[..]; writing.batch_records];
    let cost = measure(|| {
        for number in 1..=writing.round_bytes / (record.len() * batch.len()) {
            log.append_written(&batch, STAMP_MS).expect("room");
            if number % writing.batches_per_sync == 0 {
                log.sync().expect("a disk that syncs");
            }
        }
        writing.round_bytes
    });
    log.acknowledge(consumer, 0..log.watermarks().written)
        .expect("written");
    log.release(STAMP_MS).expect("a disk that syncs");
    cost
}

fn read(log: &Arc<Log>) -> Cost {
    let reader = Reader::new(log.clone(), "bench", Start::Oldest).expect("created");
    let mut reader = reader.with_limit(Read {
        items: 4096,
        bytes: 1 << 20,
    });
    measure(|| {
        let mut bytes = 0;
        while let Some(batch) = reader.next_batch().expect("a disk that reads") {
            bytes += batch
                .records()
                .map(|record| black_box(&record.payload).len())
                .sum::<usize>();
        }
        assert_eq!(bytes, READ_BYTES);
        bytes
    })
}

/// Measures work that returns its number of payload bytes.
fn measure(work: impl FnOnce() -> usize) -> Cost {
    let start = Instant::now();
    let counters = || {
        let cpu = clock_gettime(ClockId::ThreadCPUTime);
        [
            start.elapsed().as_secs_f64(),
            cpu.tv_sec as f64 + cpu.tv_nsec as f64 / 1e9,
            dirtied_bytes(),
        ]
    };
    let before = counters();
    let bytes = work() as f64;
    let after = counters();
    [0, 1, 2].map(|index| (after[index] - before[index]) / bytes)
}

/// Returns the bytes of the page cache that this process has made dirty, or 0 if the system does not count them.
fn dirtied_bytes() -> f64 {
    let counters = std::fs::read_to_string("/proc/self/io").unwrap_or_default();
    counters
        .lines()
        .find_map(|line| line.strip_prefix("write_bytes: ")?.parse().ok())
        .unwrap_or(0.0)
}

fn print(name: &str, rounds: &[[Cost; 2]]) {
    let median = |storage: usize, index: usize| {
        quantile(
            rounds.iter().map(|costs| costs[storage][index]).collect(),
            0.5,
        )
        .unwrap_or_default()
    };
    let time = |index: usize| {
        let [plain, mapped] =
            [0, 1].map(|storage| median(storage, index) * 1e3 * f64::from(1 << 30));
        let ratios: Vec<f64> = rounds
            .iter()
            .map(|[plain, mapped]| mapped[index] / plain[index])
            .collect();
        let [ratio, least, most] =
            [0.5, 0.0, 1.0].map(|at| quantile(ratios.clone(), at).unwrap_or_default());
        format!("{plain:.0} / {mapped:.0} | {ratio:.2} ({least:.2}–{most:.2})")
    };
    println!(
        "| {name} | {} | {} | {:.1} / {:.1} |",
        time(0),
        time(1),
        median(0, 2),
        median(1, 2)
    );
}
