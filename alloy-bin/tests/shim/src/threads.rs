//! [`Threads`]: the threads of the process and the events that they wait for. The seed chooses among those that are ready.

use std::collections::BTreeMap;
use std::os::fd::RawFd;
use std::sync::atomic::AtomicU32;

use crate::clock::Ns;
use crate::random::Random;

/// The number of a thread. The main thread has zero.
pub(crate) type ThreadId = usize;

/// The event that a thread waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wait {
    /// The thread is ready to run.
    Turn,
    /// A wake-up of the futex at this address.
    Futex(usize),
    Epoll(RawFd),
    /// The end of a thread.
    End(ThreadId),
    Deadline,
}

struct Thread {
    /// The real futex on which the thread sleeps until its turn.
    turn: &'static AtomicU32,
    /// `None` while the thread runs.
    wait: Option<Wait>,
    deadline: Option<Ns>,
    has_timed_out: bool,
}

pub(crate) struct Threads {
    all: BTreeMap<ThreadId, Thread>,
    next_id: ThreadId,
    random: Random,
}

impl Threads {
    /// Creates the list with the running main thread.
    pub(crate) fn new(random: Random) -> Self {
        let mut threads = Threads {
            all: BTreeMap::new(),
            next_id: 0,
            random,
        };
        threads.add();
        threads.take_ready();
        threads
    }

    /// Adds a thread that is ready.
    pub(crate) fn add(&mut self) -> ThreadId {
        let thread = Thread {
            turn: Box::leak(Box::default()),
            wait: Some(Wait::Turn),
            deadline: None,
            has_timed_out: false,
        };
        let id = self.next_id;
        self.next_id += 1;
        self.all.insert(id, thread);
        id
    }

    pub(crate) fn remove(&mut self, id: ThreadId) {
        self.all.remove(&id);
        self.wake(Wait::End(id), usize::MAX);
    }

    pub(crate) fn contains(&self, id: ThreadId) -> bool {
        self.all.contains_key(&id)
    }

    pub(crate) fn turn(&self, id: ThreadId) -> &'static AtomicU32 {
        self.all[&id].turn
    }

    pub(crate) fn has_timed_out(&self, id: ThreadId) -> bool {
        self.all[&id].has_timed_out
    }

    pub(crate) fn suspend(&mut self, id: ThreadId, wait: Wait, deadline: Option<Ns>) {
        let thread = self.all.get_mut(&id).expect("a running thread is listed");
        thread.wait = Some(wait);
        thread.deadline = deadline;
        thread.has_timed_out = false;
    }

    /// Makes at most `count_max` threads ready that wait for this event. Returns their number.
    pub(crate) fn wake(&mut self, event: Wait, count_max: usize) -> usize {
        let mut count = 0;
        for thread in self.all.values_mut() {
            if thread.wait == Some(event) && count < count_max {
                thread.wait = Some(Wait::Turn);
                thread.deadline = None;
                count += 1;
            }
        }
        count
    }

    /// Makes the threads ready whose deadlines have passed.
    pub(crate) fn expire(&mut self, now: Ns) {
        for thread in self.all.values_mut() {
            if thread
                .deadline
                .take_if(|deadline| *deadline <= now)
                .is_some()
            {
                thread.wait = Some(Wait::Turn);
                thread.has_timed_out = true;
            }
        }
    }

    /// Chooses the next thread that runs.
    pub(crate) fn take_ready(&mut self) -> Option<ThreadId> {
        let is_ready = |thread: &Thread| thread.wait == Some(Wait::Turn);
        let count = self.all.values().filter(|thread| is_ready(thread)).count();
        if count == 0 {
            return None;
        }
        let choice = self.random.next() as usize % count;
        let mut ready = self.all.iter_mut().filter(|(_, thread)| is_ready(thread));
        let (id, thread) = ready.nth(choice)?;
        thread.wait = None;
        Some(*id)
    }

    /// Returns the epoll instances that threads wait for.
    pub(crate) fn epolls(&self) -> Vec<RawFd> {
        let mut epolls = Vec::new();
        for thread in self.all.values() {
            if let Some(Wait::Epoll(epoll)) = thread.wait {
                epolls.push(epoll);
            }
        }
        epolls
    }

    pub(crate) fn next_deadline(&self) -> Option<Ns> {
        self.all.values().filter_map(|thread| thread.deadline).min()
    }
}
