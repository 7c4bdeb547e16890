//! The sums of a group of processes, and their series.

use std::collections::BTreeMap;

use alloy_formats::telemetry::Page;

use super::arguments::Arguments;
use super::reading::{Counts, Reading, Thread};
use crate::metric::{Metric, counter, gauge};

const PROCESSES: Metric = gauge(
    "namedprocess_namegroup_num_procs",
    "The processes in the group.",
);
const THREADS: Metric = gauge(
    "namedprocess_namegroup_num_threads",
    "The threads in the group.",
);
const STATES: Metric = gauge(
    "namedprocess_namegroup_states",
    "The threads in each state.",
);
const CHANNELS: Metric = gauge(
    "namedprocess_namegroup_threads_wchan",
    "The threads that wait in a function of the kernel.",
);
const MEMORY: Metric = gauge(
    "namedprocess_namegroup_memory_bytes",
    "The memory of the group.",
);
const OPEN_FILES: Metric = gauge(
    "namedprocess_namegroup_open_filedesc",
    "The open files of the group.",
);
const WORST_RATIO: Metric = gauge(
    "namedprocess_namegroup_worst_fd_ratio",
    "The largest part of its limit of open files that a process uses.",
);
const OLDEST: Metric = gauge(
    "namedprocess_namegroup_oldest_start_time_seconds",
    "The start of the oldest process, as Unix time.",
);
const READ: Metric = counter(
    "namedprocess_namegroup_read_bytes_total",
    "The bytes that were read from disks.",
);
const WRITTEN: Metric = counter(
    "namedprocess_namegroup_write_bytes_total",
    "The bytes that were written to disks.",
);
const NAMED_THREADS: Metric = gauge(
    "namedprocess_namegroup_thread_count",
    "The threads with this name.",
);
const THREAD_BYTES: Metric = counter(
    "namedprocess_namegroup_thread_io_bytes_total",
    "The bytes that were read from and written to disks.",
);

/// The processor time, the major and the minor page faults, and the switches: of groups, and of their threads.
const OF_GROUP: [Metric; 4] = [
    counter(
        "namedprocess_namegroup_cpu_seconds_total",
        "The processor time.",
    ),
    counter(
        "namedprocess_namegroup_major_page_faults_total",
        "The page faults that needed a disk.",
    ),
    counter(
        "namedprocess_namegroup_minor_page_faults_total",
        "The page faults that needed no disk.",
    ),
    counter(
        "namedprocess_namegroup_context_switches_total",
        "The switches of context.",
    ),
];
const OF_THREADS: [Metric; 4] = [
    counter(
        "namedprocess_namegroup_thread_cpu_seconds_total",
        "The processor time.",
    ),
    counter(
        "namedprocess_namegroup_thread_major_page_faults_total",
        "The page faults that needed a disk.",
    ),
    counter(
        "namedprocess_namegroup_thread_minor_page_faults_total",
        "The page faults that needed no disk.",
    ),
    counter(
        "namedprocess_namegroup_thread_context_switches_total",
        "The switches of context.",
    ),
];

const KINDS_OF_MEMORY: [&str; 5] = [
    "resident",
    "virtual",
    "swapped",
    "proportionalResident",
    "proportionalSwapped",
];
/// The letters of the kernel's states, and their labels. The last label stands for all other letters.
const LETTERS: &str = "RSDZ";
const STATE_NAMES: [&str; 5] = ["Running", "Sleeping", "Waiting", "Zombie", "Other"];
/// The start that process-exporter shows for a group without processes: the year 1.
const NEVER_S: i64 = -62_135_596_800;

/// The processes with one name. Its counters keep what ended processes have added.
#[derive(Default)]
pub(super) struct Group {
    counts: Counts,
    /// The number and the counters of the threads with each name, in processes that have several.
    threads: BTreeMap<String, (u64, Counts)>,
    present: Present,
}

/// The sums of the current scrape.
#[derive(Default)]
struct Present {
    processes: u64,
    memory: [u64; 5],
    open_files: u64,
    worst_ratio: f64,
    oldest_s: Option<i64>,
    states: [u64; 5],
    channels: BTreeMap<String, u64>,
}

impl Group {
    pub(super) fn begin_scrape(&mut self) {
        self.present = Present::default();
        self.threads
            .retain(|_, (count, _)| std::mem::take(count) > 0);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.present.processes == 0
    }

    pub(super) fn add_process(&mut self, reading: &Reading, started_s: i64, increase: Counts) {
        self.counts += increase;
        let present = &mut self.present;
        present.processes += 1;
        for (sum, bytes) in present.memory.iter_mut().zip(reading.memory) {
            *sum = sum.saturating_add(bytes);
        }
        present.open_files += reading.open_files;
        if let Some(limit @ 1..) = reading.open_files_max {
            present.worst_ratio = present
                .worst_ratio
                .max(reading.open_files as f64 / limit as f64);
        }
        present.oldest_s = Some(
            present
                .oldest_s
                .map_or(started_s, |oldest| oldest.min(started_s)),
        );
    }

    /// Adds a thread of the process with this reading.
    pub(super) fn add_thread(&mut self, reading: &Reading, thread: &Thread, increase: Counts) {
        self.counts += Counts {
            switches: increase.switches,
            ..Counts::default()
        };
        self.present.states[LETTERS.find(thread.state).unwrap_or(LETTERS.len())] += 1;
        if !thread.channel.is_empty() {
            *self
                .present
                .channels
                .entry(thread.channel.clone())
                .or_default() += 1;
        }
        if reading.threads.len() > 1 {
            let (count, counts) = self.threads.entry(thread.name.clone()).or_default();
            *count += 1;
            *counts += increase;
        }
    }

    pub(super) fn write(&self, name: &str, arguments: &Arguments, page: &mut Page) {
        let (group, present) = (("groupname", name), &self.present);
        for (metric, value) in [
            (PROCESSES, present.processes as f64),
            (THREADS, present.states.iter().sum::<u64>() as f64),
            (OPEN_FILES, present.open_files as f64),
            (WORST_RATIO, present.worst_ratio),
            (OLDEST, present.oldest_s.unwrap_or(NEVER_S) as f64),
            (READ, self.counts.bytes[0] as f64),
            (WRITTEN, self.counts.bytes[1] as f64),
        ] {
            metric.put(page, &[group], value);
        }
        let kinds = &KINDS_OF_MEMORY[..if arguments.reads_maps { 5 } else { 3 }];
        for (kind, bytes) in kinds.iter().zip(present.memory) {
            MEMORY.put(page, &[group, ("memtype", kind)], bytes as f64);
        }
        for (state, count) in STATE_NAMES.into_iter().zip(present.states) {
            STATES.put(page, &[group, ("state", state)], count as f64);
        }
        for (channel, count) in &present.channels {
            CHANNELS.put(page, &[group, ("wchan", channel)], *count as f64);
        }
        write_counts(page, OF_GROUP, &[group], self.counts);
        let threads = self.threads.iter().filter(|(_, (count, _))| *count > 0);
        for (thread, (count, counts)) in threads.filter(|_| arguments.shows_threads) {
            let thread = ("threadname", thread.as_str());
            NAMED_THREADS.put(page, &[group, thread], *count as f64);
            for (mode, bytes) in ["read", "write"].into_iter().zip(counts.bytes) {
                THREAD_BYTES.put(page, &[group, thread, ("iomode", mode)], bytes as f64);
            }
            write_counts(page, OF_THREADS, &[group, thread], *counts);
        }
    }
}

fn write_counts(
    page: &mut Page,
    [time, major, minor, switches]: [Metric; 4],
    labels: &[(&str, &str)],
    counts: Counts,
) {
    for (mode, ticks) in ["user", "system"].into_iter().zip(counts.ticks) {
        let seconds = ticks as f64 / procfs::ticks_per_second() as f64;
        time.put(page, &[labels, &[("mode", mode)]].concat(), seconds);
    }
    major.put(page, labels, counts.faults[0] as f64);
    minor.put(page, labels, counts.faults[1] as f64);
    for (kind, count) in ["voluntary", "nonvoluntary"]
        .into_iter()
        .zip(counts.switches)
    {
        switches.put(
            page,
            &[labels, &[("ctxswitchtype", kind)]].concat(),
            count as f64,
        );
    }
}
