//! Follows the processes from one scrape to the next, and adds their increases to their groups.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use alloy_formats::telemetry::Page;
use alloy_system::{Condition, Fault};
use jiff::Timestamp;
use procfs::process::{Process, Stat, all_processes_with_root};
use procfs::{FromReadSI as _, KernelStats, ProcResult};

use super::arguments::Arguments;
use super::group::Group;
use super::matcher::Candidate;
use super::reading::{Counts, Gaps, Reading, command};
use crate::metric::{Metric, counter};

/// The number of groups above which empty ones are removed. A name with `.PID` leaves one for each process.
const GROUPS_MAX: usize = 10_000;

const UNREADABLE: Fault = Fault::error(
    "Source unreadable",
    "the processes cannot be listed",
    "Check `procfs_path`. In a pod, it is the place where the node's /proc is mounted.",
);
const INCOMPLETE: Fault = Fault::warning(
    "Collector fails",
    "some files of processes cannot be read, so their values are left out",
    "Give the agent the capabilities SYS_PTRACE and DAC_READ_SEARCH, or match only the processes of its own user.",
);
const NO_NAME: Fault = Fault::warning(
    "Collector fails",
    "the name of a group cannot be made, so its processes are left out",
    "Correct the template in `name`.",
);

const FAILED: Metric = counter(
    "namedprocess_scrape_errors",
    "The scrapes that could not list the processes.",
);
const UNREAD: Metric = counter(
    "namedprocess_scrape_procread_errors",
    "The processes that could not be read.",
);
const PARTLY_READ: Metric = counter(
    "namedprocess_scrape_partial_errors",
    "The files of processes that could not be read.",
);

pub(super) struct Tracker {
    arguments: Arguments,
    /// The processes of the last scrape by their numbers, unless there has been none.
    known: Option<HashMap<i32, Known>>,
    groups: BTreeMap<Arc<str>, Group>,
    failed: u64,
    unread: Gaps,
    partly_read: Gaps,
    /// The conditions of `UNREADABLE`, `INCOMPLETE` and `NO_NAME`.
    faults: [Condition; 3],
}

/// The counters of threads, by their numbers and the times of their starts.
type ByThread = HashMap<(i32, u64), Counts>;

/// A process of the last scrape.
struct Known {
    /// The time of the start. It tells the process from a later one with the same number.
    started_ticks: u64,
    /// The group is missing if no matcher wants the process.
    group: Option<Arc<str>>,
    /// The last counters of the process and of its threads. They are missing until it has been read.
    counts: Option<(Counts, ByThread)>,
    /// True if the process ran at the first scrape. What it had used before its first reading is no increase.
    is_old: bool,
}

impl Tracker {
    pub(super) fn new(arguments: Arguments) -> Self {
        Tracker {
            arguments,
            known: None,
            groups: BTreeMap::new(),
            failed: 0,
            unread: Gaps::default(),
            partly_read: Gaps::default(),
            faults: Default::default(),
        }
    }

    /// Reads all processes, and returns the series. Blocks.
    pub(super) fn scrape(&mut self) -> Page {
        let mut page = Page::default();
        let failure = self.follow().err();
        if failure.is_none() {
            for (name, group) in &self.groups {
                group.write(name, &self.arguments, &mut page);
            }
        }
        self.failed += u64::from(failure.is_some());
        self.faults[0].set(&UNREADABLE, failure);
        let gap = self.partly_read.last.take().or(self.unread.last.take());
        self.faults[1].set(&INCOMPLETE, gap);
        FAILED.put(&mut page, &[], self.failed as f64);
        UNREAD.put(&mut page, &[], self.unread.count as f64);
        PARTLY_READ.put(&mut page, &[], self.partly_read.count as f64);
        page
    }

    fn follow(&mut self) -> ProcResult<()> {
        let root = &self.arguments.root;
        let boot_s =
            KernelStats::from_file(root.join("stat"), procfs::current_system_info())?.btime;
        let processes = all_processes_with_root(root)?;
        let is_first = self.known.is_none();
        let (mut before, mut known) = (self.known.take().unwrap_or_default(), HashMap::new());
        self.groups.values_mut().for_each(Group::begin_scrape);
        let mut unmatched = Vec::new();
        for process in processes {
            let read = process.and_then(|process| Ok((process.stat()?, process)));
            let Some((stat, process)) = self.unread.note(read) else {
                continue;
            };
            let last = before
                .remove(&stat.pid)
                .filter(|last| last.started_ticks == stat.starttime);
            let is_checked = last
                .as_ref()
                .is_some_and(|last| last.group.is_some() || !self.arguments.rechecks);
            let mut one = last.unwrap_or(Known {
                started_ticks: stat.starttime,
                group: None,
                counts: None,
                is_old: is_first,
            });
            if !is_checked {
                one.group = self.group_of(&process, &stat, boot_s);
                unmatched.extend(one.group.is_none().then_some((
                    stat.starttime,
                    stat.pid,
                    stat.ppid,
                )));
            }
            self.add(&mut one, &process, &stat, boot_s);
            known.insert(stat.pid, one);
        }
        if self.arguments.tracks_children {
            self.add_children(unmatched, &mut known, boot_s);
        }
        self.known = Some(known);
        if self.arguments.removes_empty_groups || self.groups.len() > GROUPS_MAX {
            self.groups.retain(|_, group| !group.is_empty());
        }
        Ok(())
    }

    /// Gives processes the groups of their parents. Each has the time of its start, its number, and that of its parent.
    fn add_children(
        &mut self,
        mut unmatched: Vec<(u64, i32, i32)>,
        known: &mut HashMap<i32, Known>,
        boot_s: u64,
    ) {
        // A parent has started before its children.
        unmatched.sort_unstable();
        for (started_ticks, number, parent) in unmatched {
            let group = known.get(&parent).and_then(|parent| parent.group.clone());
            let Some(child) = known.get_mut(&number).filter(|_| group.is_some()) else {
                continue;
            };
            child.group = group;
            let process = Process::new_with_root(self.arguments.root.join(number.to_string()));
            let read = process.and_then(|process| Ok((process.stat()?, process)));
            match self.unread.note(read) {
                Some((stat, process)) if stat.starttime == started_ticks => {
                    self.add(child, &process, &stat, boot_s)
                }
                _ => {}
            }
        }
    }

    fn group_of(&mut self, process: &Process, stat: &Stat, boot_s: u64) -> Option<Arc<str>> {
        let candidate = Candidate {
            process,
            name: &stat.comm,
            command: self.unread.note(command(process))?,
            started: started(stat, boot_s),
        };
        let mut matchers = self.arguments.matchers.iter();
        let name = matchers.find_map(|matcher| matcher.group_of(&candidate))?;
        let name = name.map_err(|error| self.faults[2].raise(&NO_NAME, error));
        name.ok().map(Arc::from)
    }

    /// Reads a process and adds it to its group, if it has one.
    fn add(&mut self, known: &mut Known, process: &Process, stat: &Stat, boot_s: u64) {
        let Some(name) = &known.group else { return };
        let reading = Reading::of(
            process,
            stat,
            self.arguments.reads_maps,
            &mut self.partly_read,
        );
        let is_baseline = known.is_old && known.counts.is_none();
        let increase = |last: &mut Counts, new| match last.advance(new) {
            _ if is_baseline => Counts::default(),
            increase => increase,
        };
        let (counts, threads) = known.counts.get_or_insert_default();
        let group = self.groups.entry(name.clone()).or_default();
        let started_s = started(stat, boot_s).as_second();
        group.add_process(&reading, started_s, increase(counts, reading.counts));
        let mut before = std::mem::take(threads);
        for thread in &reading.threads {
            let mut last = before.remove(&thread.id).unwrap_or_default();
            group.add_thread(&reading, thread, increase(&mut last, thread.counts));
            threads.insert(thread.id, last);
        }
    }
}

fn started(stat: &Stat, boot_s: u64) -> Timestamp {
    let since_boot_ms = stat.starttime.saturating_mul(1000) / procfs::ticks_per_second();
    let time_ms = boot_s.saturating_mul(1000).saturating_add(since_boot_ms);
    Timestamp::from_millisecond(time_ms as i64).unwrap_or_default()
}
