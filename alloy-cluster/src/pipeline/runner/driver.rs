//! [`Driver`]: runs an outbox on the threads for blocking work, and passes on its requests.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, UNIX_EPOCH};

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{sleep, timeout_at};

use super::Mode;
use super::calls::Calls;
use super::failing_jobs::FailingJobs;
use super::output::{AppendError, Job};
use crate::dispatch::dispatcher::DeliveryStatus;
use crate::handover::STATE_BYTES_MAX;
use crate::lock::lock;
use crate::membership::net::{Cluster, Incoming};
use crate::membership::{Membership, NodeName};
use crate::pipeline::outbox::checkpoint::HEADER_BYTES;
use crate::pipeline::outbox::{KeyEvent, KeyResult, Lags, Outbox, Reply, Syncer};
use crate::pipeline::worker::WorkerHandle;
use crate::sharding::Key;
use crate::timeouts::{HEALTH_INTERVAL, NEVER};

/// The interval of syncs.
const SYNC_INTERVAL: Duration = Duration::from_millis(200);
/// The most commands that wait for the outbox. A job has one at a time.
pub(super) const COMMANDS_MAX: usize = 1 << 18;
/// The most commands of one turn. Each reply wakes a job, and the task of the handover has to queue behind these.
const TURN_COMMANDS_MAX: usize = 2048;

/// An input of the outbox. A job that is aborted does not read its reply.
#[derive(Debug)]
pub(super) enum Command {
    /// The reply is false while the progress of the key is unknown.
    Start(Arc<Job>, oneshot::Sender<bool>),
    Append {
        job: Arc<Job>,
        records: Vec<Bytes>,
        positions: Vec<u64>,
        progress: Bytes,
        reply: oneshot::Sender<Result<(), AppendError>>,
    },
    /// The job has ended, with this error. The sender is dropped when the next owner may start.
    Stop(Key, Option<String>, oneshot::Sender<()>),
    Message(Incoming),
    Reply(u64, Reply),
    /// The reply is the last status.
    Leave(Instant, oneshot::Sender<DeliveryStatus>),
}

/// The tasks around an outbox.
pub(super) struct Driver {
    pub(super) cluster: Cluster,
    pub(super) channel: String,
    pub(super) mode: Mode,
    pub(super) commands: mpsc::Receiver<Command>,
    pub(super) messages: mpsc::Receiver<Incoming>,
    pub(super) calls: mpsc::UnboundedSender<Calls>,
    pub(super) replies: mpsc::UnboundedReceiver<Command>,
    pub(super) status: watch::Sender<DeliveryStatus>,
}

/// The outbox, and the jobs that wait for it.
struct Turn {
    outbox: Outbox,
    cluster: Cluster,
    /// The messages to send.
    messages: Vec<(NodeName, Bytes)>,
    lags: Arc<Mutex<Lags>>,
    mode: Mode,
    /// The last job of each key.
    running: BTreeMap<Key, Running>,
    /// The jobs that have ended, until it is known whether their keys were removed.
    ended: Vec<Arc<Job>>,
    /// The number of undelivered records of removed keys.
    removed_records: u64,
    failed_appends: u64,
    failing_jobs: FailingJobs,
    leaving: Option<(Instant, oneshot::Sender<DeliveryStatus>)>,
    has_left: Option<oneshot::Sender<DeliveryStatus>>,
}

struct Running {
    job: Arc<Job>,
    started: Instant,
    saved: Option<Bytes>,
    /// The position of the job's last record.
    position: Option<u64>,
    stopping: Option<oneshot::Sender<()>>,
}

impl Running {
    /// Returns true if the job has ended without a stop, because it has panicked or was aborted.
    fn has_crashed(&self) -> bool {
        self.stopping.is_none() && self.job.state.is_over()
    }
}

impl Driver {
    /// Runs the outbox, and tells the worker once a second whether this member fails.
    pub(super) async fn run<T: Clone>(
        mut self,
        outbox: Outbox,
        worker: WorkerHandle<T>,
    ) -> Infallible {
        let lags = Arc::new(Mutex::new(outbox.new_lags()));
        worker.set_lags(Arc::downgrade(&lags));
        let mut turn = Box::new(Turn {
            mode: self.mode,
            outbox,
            cluster: self.cluster,
            messages: Vec::new(),
            lags,
            running: BTreeMap::new(),
            ended: Vec::new(),
            removed_records: 0,
            failed_appends: 0,
            failing_jobs: FailingJobs::default(),
            leaving: None,
            has_left: None,
        });
        let mut report_at = Instant::now();
        let mut commands = Vec::new();
        loop {
            let calls;
            (calls, turn) = blocking(move || (turn.take(commands), turn)).await;
            // The receiver lives as long as this loop.
            let _ = self.calls.send(calls);
            // NOTE: A task that a blocking thread wakes waits behind all jobs, and the node's task must not.
            for (to, message) in turn.messages.drain(..) {
                turn.cluster.send(&to, &self.channel, message);
            }
            // The pipeline can end with this reply, so it follows the last messages.
            if let Some(reply) = turn.has_left.take() {
                let _ = reply.send(turn.status());
            }
            for job in turn.ended.drain(..) {
                if worker.item(job.state.key()).is_none() {
                    let undelivered = job.undelivered.borrow();
                    turn.removed_records += undelivered.end - undelivered.start;
                }
            }
            if Instant::now() >= report_at {
                report_at = Instant::now() + HEALTH_INTERVAL;
                match turn.outbox.is_failing() {
                    true => worker.report_failure(),
                    false => worker.report_success(),
                }
                turn.forget_aborted_jobs();
                turn.free_full_log();
                turn.note_write_error();
                lock(&turn.lags).forget_delivered();
                let owned = worker.stats().acting;
                turn.report_failing_jobs(&worker, owned);
                let mut status = turn.status();
                status.owned_keys = owned as u64;
                #[cfg(feature = "tracing")]
                if status.last_error != self.status.borrow().last_error {
                    tracing::warn!(error = status.last_error, "the pipeline has an error");
                }
                self.status.send_replace(status);
            }
            commands = Vec::new();
            let next = async {
                tokio::select! {
                    Some(reply) = self.replies.recv() => commands.push(reply),
                    Some(message) = self.messages.recv() => commands.push(Command::Message(message)),
                    _ = self.commands.recv_many(&mut commands, TURN_COMMANDS_MAX) => {}
                }
            };
            let _due = timeout_at(turn.outbox.dispatcher().poll_deadline().into(), next).await;
            while let Ok(reply) = self.replies.try_recv() {
                commands.push(reply);
            }
        }
    }
}

impl Turn {
    /// Gives the outbox its inputs, and passes on its output.
    fn take(&mut self, commands: Vec<Command>) -> Calls {
        let now = Instant::now();
        let dispatcher = self.outbox.dispatcher_mut();
        dispatcher.set_view(now, self.cluster.view());
        dispatcher.set_contact(now, &self.cluster.lease(), self.cluster.expects_members());
        dispatcher.set_wall_clock(now, wall_ms());
        for command in commands {
            self.handle(now, command);
        }
        self.outbox.advance(now);
        while let Some(event) = self.outbox.poll_event() {
            match event {
                KeyEvent::Progress(key, state) => self.save(key, state),
                KeyEvent::Stopped(key) => self
                    .ended
                    .extend(self.running.remove(&key).map(|running| running.job)),
            }
        }
        while let Some(key) = self.outbox.poll_rewind() {
            self.restart(key);
        }
        while let Some(message) = self.outbox.dispatcher_mut().poll_message() {
            self.messages.push(message);
        }
        let outbox = &self.outbox;
        if let Some((_, reply)) = self
            .leaving
            .take_if(|(deadline, _)| outbox.has_left() || now >= *deadline)
        {
            // A disk that fails now has been reported before, and the next start finds what it has kept.
            let _ = outbox.syncer().sync(wall_ms());
            self.has_left = Some(reply);
        }
        Calls {
            new: std::iter::from_fn(|| self.outbox.poll_request(now)).collect(),
            wanted: self.outbox.requests_in_flight(),
        }
    }

    fn handle(&mut self, now: Instant, command: Command) {
        match command {
            Command::Start(job, reply) => _ = reply.send(self.start(now, job)),
            Command::Append {
                job,
                records,
                positions,
                progress,
                reply,
            } => {
                let appended = self.append(now, &job, &records, &positions, progress);
                if let Err(error) = &appended
                    && !matches!(error, AppendError::NotOwner)
                {
                    self.failed_appends += 1;
                    job.state.note_error(now, error.to_string().into());
                    self.outbox
                        .set_error(format!("key {} cannot append: {error}", job.state.key()));
                }
                let _ = reply.send(appended);
            }
            Command::Stop(key, error, reply) => {
                if let Some(error) = error {
                    if let Some(running) = self.running.get(&key) {
                        self.failing_jobs.handle_failed(now, key, running.started);
                    }
                    self.outbox
                        .set_error(format!("the job of key {key} has failed: {error}"));
                }
                if let Some(running) = self.running.get_mut(&key) {
                    running.stopping = Some(reply);
                    self.outbox.stop_key(now, key);
                }
            }
            Command::Message(Incoming { from, payload, .. }) => {
                let dispatcher = self.outbox.dispatcher_mut();
                dispatcher.handle_message(now, &from, payload);
            }
            Command::Reply(id, reply) => {
                self.note_errors(now, id, &reply);
                self.outbox.handle_reply(now, id, reply);
            }
            Command::Leave(deadline, reply) => {
                self.outbox.leave(now);
                self.leaving = Some((deadline, reply));
            }
        }
    }

    /// Notes the error of each key whose records the sink has not stored.
    fn note_errors(&self, now: Instant, id: u64, reply: &Reply) {
        let error: Option<Arc<str>> = reply.error.as_deref().map(Arc::from);
        for (key, result) in self.outbox.unstored_keys(id, reply) {
            let error = error.clone().unwrap_or_else(|| match result {
                KeyResult::Refused => "the sink has refused records".into(),
                _ => "the sink has asked for a retry".into(),
            });
            if let Some(running) = self.running.get(&key) {
                running.job.state.note_error(now, error);
            }
        }
    }

    /// Notes a log that cannot be written as the error of each key that has undelivered records.
    fn note_write_error(&self) {
        let Some(error) = self.outbox.write_error().map(Arc::<str>::from) else {
            return;
        };
        for Running { job, .. } in self.running.values() {
            if !job.undelivered.borrow().is_empty() {
                job.state.note_error(Instant::now(), error.clone());
            }
        }
    }

    /// Makes a job the one that appends for its key. Returns false if its progress is unknown.
    fn start(&mut self, now: Instant, job: Arc<Job>) -> bool {
        let key = job.state.key();
        let running = Running {
            job: job.clone(),
            started: now,
            saved: None,
            position: None,
            stopping: None,
        };
        if let Some(last) = self.running.insert(key, running)
            && last.has_crashed()
        {
            self.failing_jobs.handle_failed(now, key, last.started);
        }
        self.failing_jobs.handle_started(now, key);
        if job.state.bytes().is_none() && !self.mode.starts_unknown_keys && !job.has_positions {
            let status = job.state.status();
            if !status.is_some_and(|status| self.outbox.is_key_new(now, &status)) {
                return false;
            }
        }
        self.outbox
            .start_key(now, key, job.checkpoint.clone(), self.mode.recovery);
        job.follow(&self.outbox);
        true
    }

    fn append(
        &mut self,
        now: Instant,
        job: &Arc<Job>,
        records: &[Bytes],
        positions: &[u64],
        progress: Bytes,
    ) -> Result<(), AppendError> {
        let state_bytes = progress.len() + HEADER_BYTES;
        if state_bytes > STATE_BYTES_MAX {
            return Err(AppendError::ProgressTooLong(state_bytes));
        }
        let key = job.state.key();
        // IMPORTANT: A clone of an output can outlive its job, and its records would take the numbers of the next one's.
        let running = self
            .running
            .get_mut(&key)
            .filter(|last| {
                Arc::ptr_eq(&last.job, job) && last.stopping.is_none() && job.state.may_act()
            })
            .ok_or(AppendError::NotOwner)?;
        let mut last = running.position;
        for &position in positions {
            if !job.has_positions {
                return Err(AppendError::NoPositions);
            }
            if last.replace(position) >= Some(position) {
                return Err(AppendError::OutOfOrder(position));
            }
        }
        self.outbox
            .append_at(now, key, records, positions, Some(progress))?;
        running.position = last;
        self.failing_jobs.handle_appended(key);
        job.state.note_progress();
        if !records.is_empty() {
            lock(&self.lags).handle_appended(now, key);
        }
        job.follow(&self.outbox);
        Ok(())
    }

    fn save(&mut self, key: Key, state: Bytes) {
        let Some(Running { job, saved, .. }) = self.running.get_mut(&key) else {
            return;
        };
        job.follow(&self.outbox);
        // A job that polls an idle source appends the same progress again and again.
        if saved.as_ref() != Some(&state) {
            *saved = Some(state.clone());
            job.state
                .save_quietly(state)
                .expect("its length is checked");
        }
    }

    fn restart(&self, key: Key) {
        if let Some(running) = self.running.get(&key) {
            running.job.state.restart();
        }
    }

    /// Drops the records of failing keys that keep a full log from being freed, if their jobs can read them again.
    fn free_full_log(&self) {
        if self.mode.replays() {
            for key in self.outbox.keys_that_pin_the_log() {
                self.restart(key);
            }
        }
    }

    fn forget_aborted_jobs(&mut self) {
        self.running.retain(|key, running| {
            let is_over = running.job.state.is_over();
            if running.has_crashed() {
                self.failing_jobs
                    .handle_failed(Instant::now(), *key, running.started);
            }
            if is_over {
                self.outbox.forget_key(*key);
                self.ended.push(running.job.clone());
            }
            !is_over
        });
    }

    /// Tells the dispatcher for how long all jobs have failed. It compares that with the deliveries of the other members.
    fn report_failing_jobs<T>(&mut self, worker: &WorkerHandle<T>, owned: usize) {
        self.failing_jobs
            .expire(Instant::now(), |key| worker.is_acting(key));
        let dispatcher = self.outbox.dispatcher_mut();
        dispatcher.set_jobs_failing_for(self.failing_jobs.all_for(owned));
    }

    fn status(&self) -> DeliveryStatus {
        let mut status = self.outbox.status();
        status.failing_jobs = self.failing_jobs.len() as u64;
        status.jobs_failing_for = self.failing_jobs.longest();
        status.failed_appends = self.failed_appends;
        if self.mode.replays() {
            // The jobs read all other records again.
            status.lost_records = self.removed_records;
            status.missing_records = 0;
        }
        status
    }
}

/// Sends or hands over the last records. Returns the last status.
pub(super) async fn leave(commands: &mpsc::Sender<Command>, patience: Duration) -> DeliveryStatus {
    let (reply, records) = oneshot::channel();
    let deadline = Instant::now() + patience.min(NEVER);
    let _ = commands.send(Command::Leave(deadline, reply)).await;
    records
        .await
        .expect("the driver runs as long as the worker")
}

pub(super) async fn keep_syncing(syncer: Syncer) -> Infallible {
    loop {
        sleep(SYNC_INTERVAL).await;
        let syncer = syncer.clone();
        // The outbox notices a disk that fails or is slow, and the next sync tries again.
        let _ = blocking(move || syncer.sync(wall_ms())).await;
    }
}

pub(super) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => result,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime ends.
        Err(_) => std::future::pending().await,
    }
}

fn wall_ms() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}
