//! Reads the files of one process. A file that cannot be read leaves its values out, and is noted.

use std::io::Read;
use std::ops::AddAssign;

use procfs::process::{Io, LimitValue, Process, Stat, Status, Task};
use procfs::{FromRead, ProcError, ProcResult};

/// The counters of a process or a thread.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct Counts {
    /// The processor's ticks in user mode and in the kernel.
    pub(super) ticks: [u64; 2],
    /// The bytes that were read and written.
    pub(super) bytes: [u64; 2],
    /// The major and the minor page faults.
    pub(super) faults: [u64; 2],
    /// The voluntary and the other switches of context.
    pub(super) switches: [u64; 2],
}

/// The present state of a process.
pub(super) struct Reading {
    /// The counters, including those of threads that have ended. Only threads have switches.
    pub(super) counts: Counts,
    /// The bytes that are resident, virtual, swapped, proportionally resident, and proportionally swapped.
    pub(super) memory: [u64; 5],
    pub(super) open_files: u64,
    pub(super) open_files_max: Option<u64>,
    pub(super) threads: Vec<Thread>,
}

pub(super) struct Thread {
    /// The number and the time of the start.
    pub(super) id: (i32, u64),
    pub(super) name: String,
    pub(super) state: char,
    /// The function of the kernel in which the thread waits, or an empty text.
    pub(super) channel: String,
    pub(super) counts: Counts,
}

/// The files that could not be read although their processes exist.
#[derive(Default)]
pub(super) struct Gaps {
    pub(super) count: u64,
    pub(super) last: Option<ProcError>,
}

/// The file `wchan`.
struct Channel(String);
/// The file `cmdline`. The crate's reader refuses arguments that are not UTF-8.
struct Command(Vec<String>);

impl Gaps {
    pub(super) fn note<T>(&mut self, read: ProcResult<T>) -> Option<T> {
        match read {
            Ok(value) => return Some(value),
            // The process has ended, or is a thread of the kernel that lacks the file.
            Err(ProcError::NotFound(_)) => {}
            Err(ProcError::Io(error, _))
                if error.raw_os_error() == Some(rustix::io::Errno::SRCH.raw_os_error()) => {}
            Err(error) => (self.count, self.last) = (self.count + 1, Some(error)),
        }
        None
    }
}

impl Counts {
    fn of(stat: &Stat, io: Option<Io>, status: Option<&Status>) -> Self {
        let switches = |status: &Status| {
            [
                status.voluntary_ctxt_switches,
                status.nonvoluntary_ctxt_switches,
            ]
            .map(Option::unwrap_or_default)
        };
        Counts {
            ticks: [stat.utime, stat.stime],
            bytes: io.map_or([0; 2], |io| [io.read_bytes, io.write_bytes]),
            faults: [stat.majflt, stat.minflt],
            switches: status.map_or([0; 2], switches),
        }
    }

    /// Takes a new reading, and returns the increase. A value that could not be read stays.
    pub(super) fn advance(&mut self, new: Counts) -> Counts {
        let before = *self;
        *self = before.combine(new, u64::max);
        self.combine(before, u64::saturating_sub)
    }

    fn combine(self, other: Counts, with: fn(u64, u64) -> u64) -> Counts {
        let pair =
            |one: [u64; 2], other: [u64; 2]| [with(one[0], other[0]), with(one[1], other[1])];
        Counts {
            ticks: pair(self.ticks, other.ticks),
            bytes: pair(self.bytes, other.bytes),
            faults: pair(self.faults, other.faults),
            switches: pair(self.switches, other.switches),
        }
    }
}

impl AddAssign for Counts {
    fn add_assign(&mut self, other: Counts) {
        *self = self.combine(other, u64::saturating_add);
    }
}

impl Reading {
    pub(super) fn of(process: &Process, stat: &Stat, reads_maps: bool, gaps: &mut Gaps) -> Self {
        let (io, status) = (gaps.note(process.io()), gaps.note(process.status()));
        let swapped = status.as_ref().and_then(|status| status.vmswap);
        let maps = (reads_maps && stat.vsize > 0).then(|| gaps.note(process.smaps_rollup()));
        let maps = maps
            .flatten()
            .and_then(|maps| maps.memory_map_rollup.into_iter().next());
        let shared = |name| {
            maps.as_ref()
                .and_then(|maps| maps.extension.map.get(name).copied())
        };
        let threads = if stat.num_threads > 1 {
            let tasks = gaps.note(process.tasks()).into_iter().flatten().flatten();
            tasks.filter_map(|task| Thread::read(&task, gaps)).collect()
        } else {
            let counts = Counts::of(stat, io, status.as_ref());
            vec![Thread::new(stat, process.read("wchan"), counts)]
        };
        let limits = gaps.note(process.limits());
        Reading {
            counts: Counts::of(stat, io, None),
            memory: [
                stat.rss * procfs::page_size(),
                stat.vsize,
                swapped.unwrap_or_default() * 1024,
                shared("Pss").unwrap_or_default(),
                shared("SwapPss").unwrap_or_default(),
            ],
            open_files: open_files(process, gaps),
            open_files_max: match limits.map(|limits| limits.max_open_files.soft_limit) {
                Some(LimitValue::Value(limit)) => Some(limit),
                _ => None,
            },
            threads,
        }
    }
}

impl Thread {
    fn read(task: &Task, gaps: &mut Gaps) -> Option<Self> {
        let (stat, status) = (gaps.note(task.stat())?, gaps.note(task.status()));
        // The same failure is noted for the process.
        let counts = Counts::of(&stat, task.io().ok(), status.as_ref());
        Some(Thread::new(&stat, task.read("wchan"), counts))
    }

    fn new(stat: &Stat, channel: ProcResult<Channel>, counts: Counts) -> Self {
        let channel = channel.ok().map(|Channel(name)| name);
        Thread {
            id: (stat.pid, stat.starttime),
            name: stat.comm.clone(),
            state: stat.state,
            channel: channel.filter(|name| name != "0").unwrap_or_default(),
            counts,
        }
    }
}

/// Returns the arguments of a process, beginning with its program.
pub(super) fn command(process: &Process) -> ProcResult<Vec<String>> {
    process.read("cmdline").map(|Command(words)| words)
}

fn open_files(process: &Process, gaps: &mut Gaps) -> u64 {
    // NOTE: before Linux 6.2, `fd_count` also counts the entries `.` and `..`.
    let folder = gaps.note(process.open_relative("fd"));
    let count = |folder: std::fs::File| match folder.metadata().ok()?.len() {
        0 => Some(rustix::fs::Dir::new(folder).ok()?.count().saturating_sub(2) as u64),
        count => Some(count),
    };
    folder.and_then(count).unwrap_or_default()
}

fn text_of(mut file: impl Read) -> ProcResult<String> {
    let mut bytes = Vec::with_capacity(128);
    file.read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

impl FromRead for Channel {
    fn from_read<R: Read>(file: R) -> ProcResult<Self> {
        text_of(file).map(Channel)
    }
}

impl FromRead for Command {
    fn from_read<R: Read>(file: R) -> ProcResult<Self> {
        let text = text_of(file)?;
        let words = text.trim_end_matches('\0').split_terminator('\0');
        Ok(Command(words.map(str::to_owned).collect()))
    }
}
