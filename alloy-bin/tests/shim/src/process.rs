//! [`Process`]: the state of the simulated process, and the passing of the turn between its threads and the simulation.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io::BufReader;
use std::net::Ipv4Addr;
use std::os::fd::RawFd;
use std::sync::{LazyLock, Mutex, MutexGuard};

use crate::clock::{self, Ns};
use crate::kernel::{self, Control};
use crate::random::Random;
use crate::sockets::Sockets;
use crate::threads::{ThreadId, Threads, Wait};
use crate::unsynced::Unsynced;
use crate::wire::{self, Report, Step};

pub(crate) struct Process {
    pub(crate) threads: Threads,
    /// The threads by their handles in libc.
    pub(crate) handles: BTreeMap<libc::pthread_t, ThreadId>,
    pub(crate) sockets: Sockets,
    /// The original of each duplicated descriptor. tokio adds sockets to a duplicate of the epoll instance that it waits for.
    pub(crate) originals: BTreeMap<RawFd, RawFd>,
    pub(crate) unsynced: Unsynced,
    pub(crate) random: Random,
    pub(crate) members: Vec<Ipv4Addr>,
    pub(crate) sync_ms: u64,
    pub(crate) is_disk_full: bool,
    pub(crate) are_segments_full: bool,
    pub(crate) is_disk_hanging: bool,
    signal: i32,
    steps: BufReader<Control>,
}

static PROCESS: LazyLock<Mutex<Process>> = LazyLock::new(|| Mutex::new(Process::new()));

thread_local! {
    static CURRENT: Cell<ThreadId> = const { Cell::new(0) };
}

/// Returns the state. Only the running thread asks for it, so the lock is always free.
pub(crate) fn process() -> MutexGuard<'static, Process> {
    PROCESS.try_lock().unwrap_or_else(|_| std::process::abort())
}

/// Lets other threads and the simulation run until the event or the deadline has come. Returns false at the deadline.
pub(crate) fn wait(event: Wait, deadline: Option<Ns>) -> bool {
    let me = CURRENT.get();
    process().threads.suspend(me, event, deadline);
    let next = next_thread();
    if next != me {
        let (mine, theirs) = {
            let threads = &process().threads;
            (threads.turn(me), threads.turn(next))
        };
        kernel::unpark(theirs);
        kernel::park(mine);
    }
    !process().threads.has_timed_out(me)
}

pub(crate) fn enter_thread(id: ThreadId) {
    CURRENT.set(id);
}

/// Gives the turn away for good.
pub(crate) fn leave_thread() {
    process().threads.remove(CURRENT.get());
    let next = next_thread();
    let turn = process().threads.turn(next);
    kernel::unpark(turn);
}

fn next_thread() -> ThreadId {
    loop {
        if let Some(next) = process().poll_thread() {
            return next;
        }
        let signal = {
            let mut process = process();
            let deadline = process.threads.next_deadline().unwrap_or(Ns::MAX);
            process.report(Some(clock::simulated_ms(deadline)));
            process.receive_step();
            std::mem::take(&mut process.signal)
        };
        // The handler writes to a pipe, which needs the state.
        if signal != 0 {
            kernel::raise(signal);
        }
    }
}

impl Process {
    fn new() -> Self {
        let mut random = Random::new(variable(wire::SEED));
        let mut process = Process {
            threads: Threads::new(Random::new(random.next())),
            handles: BTreeMap::new(),
            sockets: Sockets::new(variable(wire::ADDRESS), random.next()),
            originals: BTreeMap::new(),
            unsynced: Unsynced::default(),
            random,
            members: Vec::new(),
            sync_ms: 0,
            is_disk_full: false,
            are_segments_full: false,
            is_disk_hanging: false,
            signal: 0,
            steps: BufReader::new(Control),
        };
        process.receive_step();
        process
    }

    pub(crate) fn report(&mut self, deadline_ms: Option<u64>) {
        let report = Report {
            deadline_ms,
            packets: self.sockets.take_packets(),
        };
        if report.write(Control).is_err() {
            kernel::exit();
        }
    }

    fn receive_step(&mut self) {
        let Ok(step) = Step::read(&mut self.steps) else {
            kernel::exit();
        };
        clock::set(step.now_ms, step.clock_offset_ms);
        if step.loses_power {
            self.unsynced.take_back();
            kernel::exit();
        }
        self.members = step.members;
        self.sync_ms = step.sync_ms;
        self.is_disk_full = step.is_disk_full;
        self.are_segments_full = step.are_segments_full;
        self.is_disk_hanging = step.is_disk_hanging;
        self.signal = step.signal;
        for packet in step.packets {
            self.sockets.handle_packet(packet);
        }
    }

    fn poll_thread(&mut self) -> Option<ThreadId> {
        self.threads.expire(clock::now());
        if let Some(next) = self.threads.take_ready() {
            return Some(next);
        }
        // The kernel has the events of wakers, signals and watched files.
        let epolls = self.threads.epolls();
        let readable = kernel::readable(&epolls);
        for epoll in epolls {
            if readable.contains(&epoll) || self.sockets.has_events(epoll) {
                self.threads.wake(Wait::Epoll(epoll), 1);
            }
        }
        self.threads.take_ready()
    }
}

fn variable<T: std::str::FromStr>(name: &str) -> T {
    let value = std::env::var(name).ok().and_then(|text| text.parse().ok());
    value.unwrap_or_else(|| std::process::abort())
}
