//! [`Driver`]: runs an outbox on the threads for blocking work, and sends its requests.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{sleep, timeout, timeout_at};

use super::output::AppendError;
use crate::delivery::{DeliveryStatus, KeyEvent, Outbox, Outgoing, Request, Syncer};
use crate::{Cluster, Incoming, Key, KeyState, Membership};

/// The interval of syncs, and that of reports to the worker.
const SYNC_INTERVAL: Duration = Duration::from_millis(200);
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The longest call of a sink.
const SINK_PATIENCE: Duration = Duration::from_secs(30);
/// The most commands in one turn.
const TURN_COMMANDS_MAX: usize = 1024;

/// An input of the outbox.
#[derive(Debug)]
pub(super) enum Command {
    Append {
        state: Arc<KeyState>,
        records: Vec<Bytes>,
        progress: Bytes,
        reply: oneshot::Sender<Result<(), AppendError>>,
    },
    Stop(Key, oneshot::Sender<()>),
    Message(Incoming),
    Answer {
        id: u64,
        is_taken: bool,
    },
    /// The reply has the numbers of records that are left at the deadline, and that were lost.
    Leave(Instant, oneshot::Sender<(u64, u64)>),
}

/// The caller's function for requests.
pub(super) struct Sink<S>(pub(super) S);

/// The tasks around an outbox.
pub(super) struct Driver {
    cluster: Cluster,
    channel: String,
    commands: mpsc::Receiver<Command>,
    status: watch::Sender<DeliveryStatus>,
}

/// The outbox, and the jobs that wait for it.
struct Turn {
    outbox: Outbox,
    cluster: Cluster,
    channel: String,
    /// The last job of each key that has appended.
    states: BTreeMap<Key, Arc<KeyState>>,
    stopping: BTreeMap<Key, oneshot::Sender<()>>,
    leaving: Option<(Instant, oneshot::Sender<(u64, u64)>)>,
}

impl Driver {
    pub(super) fn new(
        cluster: Cluster,
        channel: &str,
        commands: mpsc::Receiver<Command>,
        status: watch::Sender<DeliveryStatus>,
    ) -> Self {
        Driver {
            cluster,
            channel: channel.to_owned(),
            commands,
            status,
        }
    }

    /// Runs the outbox. `report` is told once a second whether this member fails.
    pub(super) async fn run<S, A>(
        self,
        outbox: Outbox,
        sink: Sink<S>,
        report: impl Fn(bool),
    ) -> Infallible
    where
        S: Fn(Vec<Outgoing>) -> A,
        A: Future<Output = bool>,
    {
        let (requests, next_request) = mpsc::unbounded_channel();
        let (answers, answered) = mpsc::unbounded_channel();
        let syncer = outbox.syncer();
        tokio::select! {
            never = self.take_turns(outbox, requests, answered, report) => never,
            never = sink.send_all(next_request, answers) => never,
            never = keep_syncing(syncer) => never,
        }
    }

    async fn take_turns(
        mut self,
        outbox: Outbox,
        requests: mpsc::UnboundedSender<Request>,
        mut answered: mpsc::UnboundedReceiver<Command>,
        report: impl Fn(bool),
    ) -> Infallible {
        let mut turn = Box::new(Turn {
            outbox,
            cluster: self.cluster,
            channel: self.channel,
            states: BTreeMap::new(),
            stopping: BTreeMap::new(),
            leaving: None,
        });
        let mut report_at = Instant::now();
        let mut commands = Vec::new();
        loop {
            let request;
            (request, turn) = blocking(move || (turn.take(commands), turn)).await;
            if let Some(request) = request {
                // The receiver lives as long as this loop.
                let _ = requests.send(request);
            }
            if Instant::now() >= report_at {
                report_at = Instant::now() + REPORT_INTERVAL;
                report(turn.outbox.is_failing());
                self.status.send_replace(turn.outbox.dispatcher().status());
            }
            commands = Vec::new();
            let next = async {
                tokio::select! {
                    answer = answered.recv() => commands.extend(answer),
                    _ = self.commands.recv_many(&mut commands, TURN_COMMANDS_MAX) => {}
                }
            };
            let _due = timeout_at(turn.outbox.dispatcher().poll_deadline().into(), next).await;
        }
    }
}

impl Turn {
    /// Gives the outbox its inputs, and passes on its output. Returns the next request.
    fn take(&mut self, commands: Vec<Command>) -> Option<Request> {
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
                KeyEvent::Progress(key, progress) => {
                    if let Some(state) = self.states.get(&key) {
                        state.save(progress).expect("its length is checked");
                    }
                }
                KeyEvent::Stopped(key) => {
                    self.states.remove(&key);
                    self.stopping.remove(&key);
                }
            }
        }
        while let Some((to, message)) = self.outbox.dispatcher_mut().poll_message() {
            self.cluster.send(&to, &self.channel, message);
        }
        let outbox = &self.outbox;
        if let Some((_, reply)) = self
            .leaving
            .take_if(|(deadline, _)| outbox.has_left() || now >= *deadline)
        {
            // A disk that fails now has been reported before, and the next start finds what it has kept.
            let _ = outbox.syncer().sync(wall_ms());
            let _ = reply.send((
                outbox.dispatcher().undelivered_records(),
                outbox.lost_records(),
            ));
        }
        self.outbox.poll_request(now)
    }

    fn handle(&mut self, now: Instant, command: Command) {
        match command {
            Command::Append {
                state,
                records,
                progress,
                reply,
            } => {
                // The job may have been aborted.
                let _ = reply.send(self.append(now, state, &records, progress));
            }
            Command::Stop(key, reply) => {
                self.outbox.stop_key(now, key);
                self.stopping.insert(key, reply);
            }
            Command::Message(Incoming { from, payload, .. }) => {
                self.outbox
                    .dispatcher_mut()
                    .handle_message(now, &from, payload);
            }
            Command::Answer { id, is_taken } => self.outbox.handle_answer(now, id, is_taken),
            Command::Leave(deadline, reply) => {
                self.outbox.leave(now);
                self.leaving = Some((deadline, reply));
            }
        }
    }

    fn append(
        &mut self,
        now: Instant,
        state: Arc<KeyState>,
        records: &[Bytes],
        progress: Bytes,
    ) -> Result<(), AppendError> {
        if !state.may_act() {
            return Err(AppendError::NotOwner);
        }
        let key = state.key();
        if self
            .states
            .get(&key)
            .is_none_or(|last| !Arc::ptr_eq(last, &state))
        {
            // A job that was aborted may have left progress, which is older than that of this one.
            self.outbox.forget_key(key);
            self.states.insert(key, state);
        }
        Ok(self.outbox.append(now, key, records, Some(progress))?)
    }
}

impl<S: Fn(Vec<Outgoing>) -> A, A: Future<Output = bool>> Sink<S> {
    /// Calls the function for each request. A call is cancelled when the outbox has given it up.
    async fn send_all(
        self,
        mut requests: mpsc::UnboundedReceiver<Request>,
        answers: mpsc::UnboundedSender<Command>,
    ) -> Infallible {
        let mut next = requests.recv().await;
        while let Some(Request { id, records }) = next {
            next = tokio::select! {
                later = requests.recv() => later,
                is_taken = timeout(SINK_PATIENCE, self.0(records)) => {
                    let is_taken = is_taken.unwrap_or(false);
                    let _ = answers.send(Command::Answer { id, is_taken });
                    requests.recv().await
                }
            };
        }
        std::future::pending().await
    }
}

/// Sends or hands over the last records. Returns the numbers of those that are left, and that were lost.
pub(super) async fn leave(commands: &mpsc::Sender<Command>, patience: Duration) -> (u64, u64) {
    let (reply, records) = oneshot::channel();
    let deadline = Instant::now() + patience.min(Duration::from_secs(365 * 86_400));
    let _ = commands.send(Command::Leave(deadline, reply)).await;
    records
        .await
        .expect("the driver runs as long as the worker")
}

async fn keep_syncing(syncer: Syncer) -> Infallible {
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
