//! The CPU time of each way to call a log, ours beside others'. Each round measures all logs, one after the other.
//!
//! Opening an empty log is not measured, so both logs that can fill their files in advance do that.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use alloy_wal::{Item, Log, Options, Read, Wal};
use commitlog::message::MessageSet;
use rustix::time::{ClockId, clock_gettime};

const ROUNDS: usize = 9;
const RANDOM_READS: u64 = 50_000;
const SMALL: &[&[u8]] = &[&[0x5a; 256]];
const BATCH: &[&[u8]] = &[[0x5a; 1024].as_slice(); 64];

/// Appends a batch, and syncs it if the work says so.
type Append = Box<dyn Fn(&[&[u8]]) + Sync>;

/// Reads and checks the record at a position. Returns its length.
type ReadOne = Box<dyn Fn(u64) -> usize>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Synced,
    Unsynced,
    /// The batches are written before the clock runs. Then the log is opened, and all records are read and checked.
    Reopened,
    /// Like `Reopened`, but single records are read at random positions.
    Random,
}

struct Work {
    name: &'static str,
    mode: Mode,
    batch: &'static [&'static [u8]],
    batches: usize,
    threads: usize,
}

struct Contender {
    name: &'static str,
    modes: &'static [Mode],
    open: fn(&Path, Mode) -> Append,
    /// Returns the number of records.
    read: fn(&Path) -> usize,
    /// Opens the log for reads of single records.
    open_random: Option<fn(&Path) -> ReadOne>,
}

/// Prints the median CPU time of each log, and the median ratio of ours to the best rival. The plain file is no rival: it
/// has no checksums. Only the rows with this text in their names are measured.
pub fn run(directory: &Path, part_of_name: &str) {
    use Mode::{Random, Reopened, Synced, Unsynced};
    let contender = |name, modes, open, read, open_random| Contender {
        name,
        modes,
        open,
        read,
        open_random,
    };
    let contenders = [
        contender(
            "alloy-wal",
            &[Synced, Unsynced, Reopened, Random][..],
            alloy as fn(&Path, Mode) -> Append,
            read_alloy as fn(&Path) -> usize,
            Some(random_alloy as fn(&Path) -> ReadOne),
        ),
        contender("okaywal", &[Synced, Reopened], okaywal, read_okaywal, None),
        contender(
            "commitlog",
            &[Unsynced, Reopened, Random],
            commitlog,
            read_commitlog,
            Some(random_commitlog),
        ),
        contender("a plain file", &[Synced, Unsynced], plain, |_| 0, None),
    ];
    let work = |name, mode, batch, batches, threads| Work {
        name,
        mode,
        batch,
        batches,
        threads,
    };
    let names = contenders.each_ref().map(|contender| contender.name);
    println!("| CPU ms | {} | ratio |", names.join(" | "));
    println!("| --- |{}", " --- |".repeat(names.len() + 1));
    for work in [
        work("400 records of 256 B, each synced", Synced, SMALL, 400, 1),
        work("1,200 such records from 8 threads", Synced, SMALL, 1200, 8),
        work("300 synced batches of 64 KiB", Synced, BATCH, 300, 1),
        work(
            "100,000 single records of 256 B without sync",
            Unsynced,
            SMALL,
            100_000,
            1,
        ),
        work(
            "1,500 batches of 64 KiB without sync",
            Unsynced,
            BATCH,
            1500,
            1,
        ),
        work("reopen and read 96 MiB", Reopened, BATCH, 1536, 1),
        work("50,000 random reads of 1 KiB", Random, BATCH, 1536, 1),
        work("the same with 16 B to 2 KiB", Random, uneven_batch(), 24, 1),
    ] {
        if !work.name.contains(part_of_name) {
            continue;
        }
        let round = |_| {
            contenders
                .each_ref()
                .map(|contender| measure(contender, &work, directory))
        };
        let rounds: Vec<[f64; 4]> = (0..ROUNDS).map(round).collect();
        let cells = [0, 1, 2, 3].map(|index| match median(&rounds, |round| round[index]) {
            f64::INFINITY => "-".to_owned(),
            ms => format!("{ms:.0}"),
        });
        let ratio = median(&rounds, |round| round[0] / round[1].min(round[2]));
        println!("| {} | {} | {ratio:.2} |", work.name, cells.join(" | "));
    }
}

/// Returns the CPU time in milliseconds. It is infinite for a log that cannot do the work.
fn measure(contender: &Contender, work: &Work, directory: &Path) -> f64 {
    if !contender.modes.contains(&work.mode) {
        return f64::INFINITY;
    }
    let own = tempfile::tempdir_in(directory).expect("a writable directory");
    let append = (contender.open)(own.path(), work.mode);
    let mut began = cpu_ms();
    std::thread::scope(|scope| {
        for _ in 0..work.threads {
            scope.spawn(|| (0..work.batches / work.threads).for_each(|_| append(work.batch)));
        }
    });
    if work.mode == Mode::Reopened {
        drop(append);
        began = cpu_ms();
        assert_eq!(
            (contender.read)(own.path()),
            work.batches * work.batch.len()
        );
    } else if let (Mode::Random, Some(open)) = (work.mode, contender.open_random) {
        drop(append);
        let read = open(own.path());
        began = cpu_ms();
        for seed in 0..RANDOM_READS {
            let position = mix(seed) % (work.batches * work.batch.len()) as u64;
            let record = work.batch[position as usize % work.batch.len()];
            assert_eq!(read(position), record.len());
        }
    }
    cpu_ms() - began
}

/// Returns 4,096 records of random lengths, 4 MiB together.
fn uneven_batch() -> &'static [&'static [u8]] {
    static BYTES: [u8; 2048] = [0x5a; 2048];
    let record = |seed| &BYTES[..16 + mix(seed) as usize % 2032];
    (0..4096).map(record).collect::<Vec<_>>().leak()
}

/// Returns the number that splitmix64 makes of a seed.
fn mix(seed: u64) -> u64 {
    let mut mixed = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

fn cpu_ms() -> f64 {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    time.tv_sec as f64 * 1e3 + time.tv_nsec as f64 / 1e6
}

fn median(rounds: &[[f64; 4]], value: impl Fn(&[f64; 4]) -> f64) -> f64 {
    let mut values: Vec<f64> = rounds.iter().map(value).collect();
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// Closes the log when it is dropped.
struct Closing(Log);

impl Drop for Closing {
    fn drop(&mut self) {
        self.0.close().expect("closes");
    }
}

fn alloy(directory: &Path, mode: Mode) -> Append {
    let log = Closing(Log::open(directory, Options::default()).expect("opens"));
    if mode == Mode::Synced {
        log.0.prepare().expect("space on the disk");
    }
    Box::new(move |batch| {
        let Closing(log) = &log;
        log.append_written(batch, 0).expect("written");
        if mode == Mode::Synced {
            log.sync().expect("synced");
        }
    })
}

fn read_alloy(directory: &Path) -> usize {
    let log = Log::open(directory, Options::default()).expect("opens");
    let mut next = 0;
    while let Some(Item::Record(last)) = log.read(next, Read::default()).expect("readable").last() {
        next = last.position + 1;
    }
    next as usize
}

fn random_alloy(directory: &Path) -> ReadOne {
    let log = Log::open(directory, Options::default()).expect("opens");
    let one = Read { items: 1, bytes: 0 };
    Box::new(
        move |position| match &log.read(position, one).expect("readable")[..] {
            [Item::Record(record)] => record.payload.len(),
            other => panic!("{other:?} is not one record"),
        },
    )
}

/// Counts the records that okaywal recovers.
#[derive(Debug)]
struct Count(Arc<AtomicUsize>);

impl okaywal::LogManager for Count {
    fn recover(&mut self, entry: &mut okaywal::Entry<'_>) -> io::Result<()> {
        let chunks = entry.read_all_chunks()?.unwrap_or_default();
        self.0.fetch_add(chunks.len(), Ordering::Relaxed);
        Ok(())
    }

    fn checkpoint_to(
        &mut self,
        _last: okaywal::EntryId,
        _entries: &mut okaywal::SegmentReader,
        _log: &okaywal::WriteAheadLog,
    ) -> io::Result<()> {
        Ok(())
    }
}

fn open_okaywal(directory: &Path, records: Arc<AtomicUsize>) -> okaywal::WriteAheadLog {
    okaywal::Configuration::default_for(directory)
        .preallocate_bytes(64 << 20)
        .buffer_bytes(256 << 10)
        .checkpoint_after_bytes(u64::MAX)
        .open(Count(records))
        .expect("opens")
}

fn okaywal(directory: &Path, _: Mode) -> Append {
    let log = open_okaywal(directory, Arc::default());
    Box::new(move |batch| {
        let mut entry = log.begin_entry().expect("begun");
        for record in batch {
            entry.write_chunk(record).expect("written");
        }
        entry.commit().expect("synced");
    })
}

fn read_okaywal(directory: &Path) -> usize {
    let records = Arc::<AtomicUsize>::default();
    open_okaywal(directory, records.clone());
    records.load(Ordering::Relaxed)
}

fn open_commitlog(directory: &Path) -> commitlog::CommitLog {
    let mut options = commitlog::LogOptions::new(directory);
    options.segment_max_bytes(64 << 20);
    options.message_max_bytes(16 << 20);
    commitlog::CommitLog::new(options).expect("opens")
}

fn commitlog(directory: &Path, _: Mode) -> Append {
    let log = Mutex::new(open_commitlog(directory));
    Box::new(move |batch| {
        let mut messages: commitlog::message::MessageBuf = batch.iter().collect();
        let mut log = log.lock().expect("no writer panics");
        log.append(&mut messages).expect("written");
    })
}

fn read_commitlog(directory: &Path) -> usize {
    let log = open_commitlog(directory);
    let mut next = 0;
    while next < log.next_offset() {
        let limit = commitlog::ReadLimit::max_bytes(1 << 20);
        let messages = log.read(next, limit).expect("readable");
        messages.verify_hashes().expect("intact");
        next += messages.len() as u64;
    }
    next as usize
}

fn random_commitlog(directory: &Path) -> ReadOne {
    let log = open_commitlog(directory);
    Box::new(move |position| {
        // The limit has room for the largest record with its header.
        let limit = commitlog::ReadLimit::max_bytes(2100);
        let messages = log.read(position, limit).expect("readable");
        let message = messages.iter().next().expect("a record");
        assert!(message.verify_hash());
        message.payload().len()
    })
}

fn plain(directory: &Path, mode: Mode) -> Append {
    let file = File::create(directory.join("plain")).expect("created");
    Box::new(move |batch| {
        (&file).write_all(&batch.concat()).expect("written");
        if mode == Mode::Synced {
            file.sync_data().expect("synced");
        }
    })
}
