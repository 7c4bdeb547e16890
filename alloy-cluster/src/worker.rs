//! [`Worker`]: runs an async function for each key that this node owns.
//!
//! - `worker/jobs.rs`: the running functions, and what they are given

mod jobs;

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::time::{sleep, sleep_until, timeout, timeout_at};

use self::jobs::{Jobs, Shared};
pub use self::jobs::{KeyState, StopSignal};
use crate::{
    Cluster, Error, Event, Handover, HandoverOptions, HandoverStats, Incoming, Key, KeyProblem, Membership,
    Phase, Rendezvous, Version, View,
};

/// Time for which an idle worker sleeps if nothing happens.
const IDLE: Duration = Duration::from_secs(3600);
/// Time that functions get to return after they were told to stop, when nobody takes their keys.
const STOP_PATIENCE: Duration = Duration::from_secs(5);
/// Time that the last states get to reach their new owners before this node says goodbye.
const FLUSH_PAUSE: Duration = Duration::from_millis(200);

/// Runs an async function for each key that this node owns, and hands the keys over when owners
/// change.
///
/// All members give the same keys to workers of the same name. Each key then runs on one member at a
/// time, with the exceptions that [`Handover`] lists. Its function gets the key, the
/// [state](KeyState) that the last owner left, and a [signal](StopSignal) to stop. When it is told to
/// stop, it finishes what it does, saves its state and returns; only then the next owner starts.
///
/// - A function that returns by itself is done: it starts again only on another member.
/// - A function that panics is started again after a second, with its last state.
///
/// ```
/// use alloy_cluster::{ClusterConfig, Departure, Key, KeyState, LinkListen, Node, StopSignal, Worker, bind};
/// use std::time::Duration;
///
/// /// Counts for ever, wherever it runs.
/// async fn count(_key: Key, state: KeyState, stop: StopSignal) {
///     let mut number = state.bytes().map_or(0, |bytes| bytes[0]);
///     while !stop.is_requested_within(Duration::from_millis(10)).await {
///         number = number.wrapping_add(1);
///         state.save(vec![number]).expect("one byte is short enough");
///     }
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), alloy_cluster::Error> {
/// # let listen: std::net::SocketAddr = ([127, 0, 0, 1], 0).into();
/// # let node = Node::new("a", listen);
/// # let config = ClusterConfig::new("counters", node);
/// let (cluster, driver) = bind(config, listen, LinkListen::Own).await?;
/// tokio::spawn(driver.run());
/// let until = tokio::time::sleep(Duration::from_millis(100)); // In a service: its signal to stop.
/// let departure = Worker::new(cluster, "counters", 0..100).run(count, until).await?;
/// assert_eq!(departure, Departure::Alone); // Nobody was there to take the keys.
/// # Ok(())
/// # }
/// ```
pub struct Worker {
    cluster: Cluster,
    name: String,
    shared: Arc<Shared>,
    incoming: Option<mpsc::Receiver<Incoming>>,
    patience: Duration,
}

/// Changes and watches a [`Worker`] while it runs. It is cheap to clone.
#[derive(Clone)]
pub struct WorkerHandle {
    shared: Arc<Shared>,
}

/// The way in which a [`Worker`] has left its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Departure {
    /// The other members have all keys, with their states.
    HandedOver,
    /// No other member was there. The states ended with this process, unless the functions have saved
    /// them elsewhere.
    Alone,
    /// The others had not taken all keys when the time was over. They continue with copies.
    #[non_exhaustive]
    Unfinished {
        /// The number of keys that were left.
        keys: usize,
    },
}

impl Worker {
    /// Creates a worker for these keys. The name must be the same on all members; it is the channel
    /// of the worker's messages.
    pub fn new(cluster: Cluster, name: &str, keys: impl IntoIterator<Item = Key>) -> Worker {
        let mut handover =
            Handover::new(cluster.me().clone(), HandoverOptions::default(), Arc::new(Rendezvous));
        handover.set_keys(Instant::now(), keys);
        Worker::with_handover(cluster, name, handover)
    }

    /// Creates a worker with a handover that has its own options, sharder, keys or states.
    pub fn with_handover(cluster: Cluster, name: &str, handover: Handover) -> Worker {
        Worker {
            shared: Arc::new(Shared::new(handover, cluster.clone())),
            cluster,
            name: name.to_owned(),
            incoming: None,
            patience: Duration::from_secs(10),
        }
    }

    /// Sets the queue of messages. Default: [`Cluster::incoming`]. A program with several workers, or
    /// with messages of its own, takes that queue itself and passes each worker the messages whose
    /// channel has the worker's name.
    #[must_use]
    pub fn with_incoming(mut self, incoming: mpsc::Receiver<Incoming>) -> Worker {
        self.incoming = Some(incoming);
        self
    }

    /// Sets the longest time in which the others may take over the keys when this node leaves.
    /// Default 10 s.
    #[must_use]
    pub fn with_patience(mut self, patience: Duration) -> Worker {
        self.patience = patience;
        self
    }

    /// Returns a handle that changes the keys and reads the counters while the worker runs.
    pub fn handle(&self) -> WorkerHandle {
        WorkerHandle { shared: self.shared.clone() }
    }

    /// Makes this node active and runs `work` for each key that it owns, until `until` is ready. Then
    /// hands the keys over and leaves the cluster. The [`Driver`](crate::Driver) has to run
    /// meanwhile.
    ///
    /// The functions run as tasks of this future: dropping it stops them at once, like a crash.
    ///
    /// # Errors
    /// [`Error::IncomingTaken`] and [`Error::Length`], before anything has started.
    pub async fn run<F, W>(self, work: F, until: impl Future) -> Result<Departure, Error>
    where
        F: Fn(Key, KeyState, StopSignal) -> W + Send + Sync + 'static,
        W: Future<Output = ()> + Send + 'static,
    {
        if !(1..=255).contains(&self.name.len()) {
            return Err(Error::Length { field: "a worker's name", bytes: self.name.len(), min: 1, max: 255 });
        }
        let incoming = self.incoming.or_else(|| self.cluster.incoming()).ok_or(Error::IncomingTaken)?;
        let cluster = self.cluster;
        let mut session = Session {
            view: cluster.view(),
            jobs: Jobs::new(work, self.shared.clone()),
            cluster: cluster.clone(),
            name: self.name,
            shared: self.shared,
            incoming,
        };
        session.follow(cluster.view());
        session.carry_out();
        {
            let (mut until, mut activation) = (pin!(until), pin!(cluster.set_phase(Phase::Active)));
            let mut is_active = false;
            loop {
                tokio::select! {
                    _ = &mut until => break,
                    () = &mut activation, if !is_active => is_active = true,
                    () = session.turn() => {}
                }
            }
        }
        Ok(session.depart(self.patience).await)
    }
}

impl WorkerHandle {
    /// Replaces the keys. Functions of removed keys are told to stop, and the states of these keys are
    /// kept for a while.
    pub fn set_keys(&self, keys: impl IntoIterator<Item = Key>) {
        self.shared.change(|handover, now| handover.set_keys(now, keys));
    }

    /// Reports that this node cannot work on any key; see [`Handover::report_failure`].
    pub fn report_failure(&self) {
        self.shared.change(Handover::report_failure);
    }

    /// Reports that this node could work again; see [`Handover::report_success`].
    pub fn report_success(&self) {
        self.shared.change(Handover::report_success);
    }

    /// Returns the newest state of a key with its version, to save it for [`Handover::restore`].
    pub fn state(&self, key: Key) -> Option<(Version, Bytes)> {
        self.shared.look(|handover| handover.state(key))
    }

    /// Returns the keys whose owners do not know them or cannot work; see [`Handover::key_problems`].
    pub fn key_problems(&self) -> Vec<KeyProblem> {
        self.shared.look(Handover::key_problems)
    }

    /// Returns the counters of the worker's handover.
    pub fn stats(&self) -> HandoverStats {
        self.shared.look(|handover| handover.stats(Instant::now()))
    }
}

/// A running worker.
struct Session<F> {
    cluster: Cluster,
    name: String,
    shared: Arc<Shared>,
    incoming: mpsc::Receiver<Incoming>,
    view: Arc<View>,
    jobs: Jobs<F>,
}

impl<F, W> Session<F>
where
    F: Fn(Key, KeyState, StopSignal) -> W + Send + Sync + 'static,
    W: Future<Output = ()> + Send + 'static,
{
    /// Waits for the next thing to happen, and handles it. Cancelling it loses nothing: it waits only
    /// before it takes something.
    async fn turn(&mut self) {
        let due = self.shared.look(Handover::poll_deadline).unwrap_or_else(|| Instant::now() + IDLE);
        tokio::select! {
            view = self.cluster.changed(self.view.epoch()) => self.follow(view),
            Some(message) = self.incoming.recv() => {
                if message.channel == self.name {
                    self.shared.look_at(|handover, now| {
                        handover.handle_message(now, &message.from, &message.payload);
                    });
                }
            }
            Some(ended) = self.jobs.next_ended() => self.jobs.handle_ended(ended),
            () = self.shared.changed() => {}
            () = sleep_until(due.into()) => {
                self.shared.look_at(|handover, now| handover.handle_timeout(now));
            }
        }
        self.carry_out();
    }

    fn follow(&mut self, view: Arc<View>) {
        self.view = view;
        self.shared.look_at(|handover, now| handover.set_view(now, self.view.clone()));
    }

    /// Does what the handover asks for.
    fn carry_out(&mut self) {
        while let Some(event) = self.shared.look_at(|handover, _| handover.poll_event()) {
            match event {
                Event::Start { key, state, origin } => self.jobs.start(key, state, origin),
                Event::Stop { key } => self.jobs.stop(key),
            }
        }
        while let Some((to, message)) = self.shared.look_at(|handover, _| handover.poll_message()) {
            self.cluster.send(&to, &self.name, message);
        }
    }

    /// Hands the keys over, as long as there is somebody to take them, and leaves.
    async fn depart(mut self, patience: Duration) -> Departure {
        self.cluster.set_phase(Phase::Leaving).await;
        self.follow(self.cluster.view());
        self.carry_out();
        let deadline = Instant::now() + patience;
        while !self.is_drained() && self.has_heirs() && Instant::now() < deadline {
            let _turned_or_late = timeout_at(deadline.into(), self.turn()).await;
        }
        let departure = match (self.is_drained(), self.has_heirs()) {
            (true, true) => Departure::HandedOver,
            (_, false) => Departure::Alone,
            (false, true) => Departure::Unfinished { keys: self.shared.look(Handover::acting) },
        };
        self.jobs.stop_all();
        let stopped = async {
            while !self.jobs.is_empty() {
                self.turn().await;
            }
        };
        let _stopped_or_late = timeout(STOP_PATIENCE, stopped).await;
        if departure != Departure::Alone {
            sleep(FLUSH_PAUSE).await;
        }
        self.cluster.leave().await;
        departure
    }

    fn is_drained(&self) -> bool {
        self.shared.look(Handover::is_drained)
    }

    /// Returns true if another member works, or is about to.
    fn has_heirs(&self) -> bool {
        let me = self.cluster.me();
        self.view.members().iter().any(|member| member.node.name != *me && member.phase != Phase::Leaving)
    }
}
