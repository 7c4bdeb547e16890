//! The jobs of a [`Worker`](super::Worker), by key: their tasks, their deadlines, and their restarts after a panic or an error.
//!
//! ```text
//!            stop              the deadline           the task ends, or a second has passed
//!   running ------> stopping ---------------> aborted --------------------------------------> handle_stopped
//!                      +------------------- the function returns ---------------------------->
//! ```

use std::any::Any;
use std::collections::{BTreeSet, HashMap};
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::sync::watch;
use tokio::task::{AbortHandle, Id, JoinError, JoinSet};

use super::key_state::{KeyState, StopSignal};
use super::shared::{Shared, lock};
use crate::handover::Origin;
use crate::handover::driver::Group;
use crate::sharding::Key;
use crate::worker_report::WorkerReportKind;

/// The shortest time between two reports of panics or errors of one key.
const FAULT_REPORT_INTERVAL: Duration = Duration::from_secs(60);
/// Time that the task of an aborted job gets to end. It ends at its next `await`, unless it blocks its thread.
const ABORT_PATIENCE: Duration = Duration::from_secs(1);

/// Makes the future of a job: it looks up the item of the key, and calls the caller's function.
pub(super) type Work = dyn Fn(KeyState, StopSignal) -> Pin<Box<dyn Future<Output = Result<(), String>> + Send>>
    + Send
    + Sync;

/// The end of a job's task.
type Ended = Result<(Id, Result<(), String>), JoinError>;

/// The job of one key.
struct Job {
    stop: watch::Sender<bool>,
    /// `None` once the function has returned.
    task: Option<AbortHandle>,
    /// True if the handover waits for the job.
    is_awaited: bool,
    is_aborted: bool,
    /// The time at which the function is called.
    starts_at: Instant,
    deadline: Option<Instant>,
    fault_reported_at: Option<Instant>,
}

/// The jobs of all keys of this node.
pub(super) struct Jobs {
    work: Arc<Work>,
    shared: Arc<Shared>,
    /// The time that a job gets to return after the handover has stopped its key.
    patience: Duration,
    jobs: HashMap<Key, Job>,
    tasks: JoinSet<Result<(), String>>,
    /// The keys of the running tasks.
    keys: HashMap<Id, Key>,
    deadlines: BTreeSet<(Instant, Key)>,
    /// True once all jobs were told to stop. No job starts after that.
    is_ending: bool,
}

impl Jobs {
    pub(super) fn new(work: Arc<Work>, shared: Arc<Shared>, patience: Duration) -> Jobs {
        Jobs {
            work,
            shared,
            patience,
            jobs: HashMap::new(),
            tasks: JoinSet::new(),
            keys: HashMap::new(),
            deadlines: BTreeSet::new(),
            is_ending: false,
        }
    }

    pub(super) fn start(&mut self, key: Key, state: Option<Bytes>, origin: Origin) {
        if !self.is_ending {
            let job = self.spawn(Duration::ZERO, key, state, origin);
            self.jobs.insert(key, job);
        }
    }

    /// Tells the job to stop, for the handover.
    pub(super) fn stop(&mut self, now: Instant, key: Key) {
        let Some(job) = self.jobs.get_mut(&key).filter(|job| job.task.is_some()) else {
            return self.finish(key);
        };
        job.is_awaited = true;
        job.stop.send_replace(true);
        if !job.is_aborted {
            self.set_deadline(key, Some(now + self.patience));
        }
    }

    /// Tells all jobs to stop.
    pub(super) fn stop_all(&mut self) {
        if !std::mem::replace(&mut self.is_ending, true) {
            self.jobs
                .values()
                .for_each(|job| _ = job.stop.send_replace(true));
        }
    }

    pub(super) fn abort_all(&mut self, now: Instant) {
        self.stop_all();
        for key in self.keys.values().copied().collect::<Vec<Key>>() {
            self.abort(now, key);
        }
    }

    /// Returns the number of jobs that have not returned.
    pub(super) fn running(&self) -> usize {
        self.keys.len()
    }

    pub(super) fn poll_deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// Aborts the jobs whose time is over, and gives up those that do not end even then.
    pub(super) fn handle_timeout(&mut self, now: Instant) {
        while let Some(&(deadline, key)) = self.deadlines.first()
            && deadline <= now
        {
            let job = &self.jobs[&key];
            if job.task.as_ref().is_some_and(AbortHandle::is_finished) {
                // The task has ended in time, but many others are ahead of it in the queue.
                self.handle_returned(key);
            } else if job.is_aborted {
                self.shared.report(WorkerReportKind::JobBlocks { key });
                self.handle_returned(key);
            } else {
                self.abort(now, key);
            }
        }
    }

    /// Waits for a task that ends. Returns `None` at once if there is none.
    pub(super) async fn next_ended(&mut self) -> Option<Ended> {
        self.tasks.join_next_with_id().await
    }

    /// Handles a task that has ended, and all others that have. The runtime lets a worker await only some of them in a turn.
    pub(super) fn handle_ended(&mut self, now: Instant, first: Ended) {
        self.end_task(now, first);
        while let Some(ended) = self.tasks.try_join_next_with_id() {
            self.end_task(now, ended);
        }
    }

    fn end_task(&mut self, now: Instant, ended: Ended) {
        let id = ended.as_ref().map_or_else(JoinError::id, |(id, _)| *id);
        let Some(&key) = self.keys.get(&id) else {
            return;
        };
        let fault = match ended {
            Ok((_, result)) => result.err().map(|message| {
                lock(&self.shared.stats).failed += 1;
                lock(&self.shared.faults).note_error(now, key, message.as_str().into());
                WorkerReportKind::JobFailed { key, message }
            }),
            Err(error) => error.try_into_panic().ok().map(|panic| {
                lock(&self.shared.stats).panicked += 1;
                let message = panic_message(&*panic).to_owned();
                let error = format!("the job has panicked: {message}");
                lock(&self.shared.faults).note_error(now, key, error.into());
                WorkerReportKind::JobPanicked { key, message }
            }),
        };
        let Some(fault) = fault else {
            return self.handle_returned(key);
        };
        self.report(now, key, fault);
        self.handle_returned(key);
        if self.jobs.get(&key).is_some_and(|job| !*job.stop.borrow()) {
            let state = self
                .shared
                .with_handover(|handover| handover.state(key))
                .map(|(_, state)| state);
            let origin = if state.is_some() {
                Origin::Restored
            } else {
                Origin::Fresh
            };
            let fault_reported_at = self.jobs[&key].fault_reported_at;
            let ran_for = now.saturating_duration_since(self.jobs[&key].starts_at);
            let pause = lock(&self.shared.faults).back_off(key, ran_for);
            let job = Job {
                fault_reported_at,
                ..self.spawn(pause, key, state, origin)
            };
            self.jobs.insert(key, job);
        }
    }

    /// Updates the numbers of jobs in the worker's counters.
    pub(super) fn publish(&self) {
        let mut stats = lock(&self.shared.stats);
        (stats.running, stats.finished) = (self.running(), self.jobs.len() - self.running());
    }

    fn spawn(&mut self, pause: Duration, key: Key, bytes: Option<Bytes>, origin: Origin) -> Job {
        let (stop, receiver) = watch::channel(false);
        let signal = StopSignal { receiver };
        let state = KeyState {
            key,
            bytes,
            origin,
            shared: self.shared.clone(),
            signal: signal.clone(),
        };
        let work = self.work.clone();
        let task = self.tasks.spawn(async move {
            if pause.is_zero() || !signal.is_requested_within(pause).await {
                work(state, signal).await?;
            }
            Ok(())
        });
        self.keys.insert(task.id(), key);
        Job {
            stop,
            task: Some(task),
            is_awaited: false,
            is_aborted: false,
            starts_at: Instant::now() + pause,
            deadline: None,
            fault_reported_at: None,
        }
    }

    fn abort(&mut self, now: Instant, key: Key) {
        let Some(job) = self.jobs.get_mut(&key).filter(|job| !job.is_aborted) else {
            return;
        };
        job.is_aborted = true;
        job.task.iter().for_each(AbortHandle::abort);
        self.set_deadline(key, Some(now + ABORT_PATIENCE));
        lock(&self.shared.stats).aborted += 1;
        self.shared.report(WorkerReportKind::JobAborted { key });
    }

    fn report(&mut self, now: Instant, key: Key, fault: WorkerReportKind) {
        let Some(job) = self.jobs.get_mut(&key) else {
            return;
        };
        if job
            .fault_reported_at
            .is_none_or(|at| now >= at + FAULT_REPORT_INTERVAL)
        {
            job.fault_reported_at = Some(now);
            self.shared.report(fault);
        }
    }

    /// Stops waiting for the task of a job.
    fn handle_returned(&mut self, key: Key) {
        self.set_deadline(key, None);
        let Some(job) = self.jobs.get_mut(&key) else {
            return;
        };
        if let Some(task) = job.task.take() {
            self.keys.remove(&task.id());
        }
        if job.is_awaited || job.is_aborted {
            self.finish(key);
        }
    }

    fn set_deadline(&mut self, key: Key, deadline: Option<Instant>) {
        let Some(job) = self.jobs.get_mut(&key) else {
            return;
        };
        if let Some(before) = std::mem::replace(&mut job.deadline, deadline) {
            self.deadlines.remove(&(before, key));
        }
        self.deadlines
            .extend(deadline.map(|deadline| (deadline, key)));
    }

    /// Tells the handover that the job has stopped. Its last state is the one that it has saved.
    fn finish(&mut self, key: Key) {
        let job = self.jobs.remove(&key);
        self.shared.change_quietly(|handover, now| {
            // IMPORTANT: the job is dropped under the lock, so that it cannot save a state after this one.
            drop(job);
            lock(&self.shared.faults).forget(key);
            handover.handle_stopped(now, key, None);
        });
    }
}

impl Drop for Jobs {
    fn drop(&mut self) {
        let mut stats = lock(&self.shared.stats);
        (stats.running, stats.finished) = (0, 0);
    }
}

pub(crate) fn panic_message(panic: &dyn Any) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
    text.unwrap_or("no message")
}
