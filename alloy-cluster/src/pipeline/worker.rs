//! [`Worker`]: runs an async function for each key that this node owns.
//!
//! | file in `worker/` | content |
//! | --- | --- |
//! | `handle.rs` | [`WorkerHandle`], and the items of the keys |
//! | `key_state.rs` | the state and the stop signal that a job gets |
//! | `session.rs` | the loop of a running worker, and its departure |
//! | `jobs.rs` | the tasks of the jobs, with their deadlines |
//! | `faults.rs` | the last error of each key, and the back-off of its job |
//! | `saver.rs` | the calls of the store |
//! | `shared.rs` | the handover that all these use |
//! | `registry.rs` | the workers of one member, and their driver |

mod faults;
mod handle;
mod jobs;
mod key_state;
mod registry;
mod saver;
mod session;
mod shared;

use std::fmt::Display;
use std::io;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Notify, mpsc};
use tokio::time::timeout;

use self::handle::{Items, Removed};
pub use self::handle::{JobStats, KeyReport, WorkerHandle};
#[cfg(feature = "wal")]
pub(crate) use self::jobs::panic_message;
use self::jobs::{Jobs, Work};
pub use self::key_state::{KeyState, StopSignal};
#[cfg(feature = "wal")]
pub(crate) use self::registry::BACKLOGS;
use self::registry::Registration;
pub(crate) use self::registry::Workers;
use self::saver::{Saver, Store};
use self::session::Session;
use self::shared::Shared;
use crate::error::Error;
use crate::handover::driver::Group;
use crate::handover::store::StateStore;
use crate::handover::{Handover, HandoverOptions};
use crate::membership::net::{Cluster, Incoming};
use crate::membership::{Hint, Membership};
use crate::sharding::{Key, Sharder};
use crate::timeouts::NEVER;

/// The longest time for the last save.
const LAST_SAVE_MAX: Duration = Duration::from_secs(10);

/// Runs an async function, a *job*, for each key that this node owns, and hands the keys over when owners change.
///
/// All members give the same keys to workers of the same name. Each key then runs on one member at a time, with the
/// exceptions that [`Handover`] lists. Its job gets the key or [your item](Worker::with_items), the [state](KeyState) that
/// the last owner left, and a [signal](StopSignal) to stop. When it is told to stop, it finishes what it does, saves its
/// state and returns; only then the next owner starts.
///
/// - A job that returns by itself is done: it starts again only on another member.
/// - A job that panics or [returns an error](Worker::try_run) is started again with its last state, after 1 to 2 s. The
///   pause grows to between 4 and 8 s while the job keeps failing without saving a state.
/// - A job that does not stop [in time](Worker::with_stop_patience) is aborted. The next owner gets its last state.
/// - If jobs report their [costs](KeyState::set_cost), a few keys move so that all members have about the same load.
///
/// Faults are reported as [`ClusterEvent::Worker`](crate::ClusterEvent::Worker), and counted in
/// [`WorkerHandle::job_stats`]. A member may have several workers with different names.
///
/// ```
/// use alloy_cluster::{Cluster, ClusterConfig, Departure, Key, KeyState, Node, StopSignal, Worker};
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
/// let (cluster, driver) = Cluster::builder(config).bind().await?;
/// tokio::spawn(driver.run());
/// let until = tokio::time::sleep(Duration::from_millis(100)); // In a service: its signal to stop.
/// let departure = Worker::new(cluster, "counters", 0..100).run(count, until).await?;
/// assert_eq!(departure, Departure::Alone); // Nobody was there to take the keys.
/// # Ok(())
/// # }
/// ```
pub struct Worker<T = Key> {
    handle: WorkerHandle<T>,
    settings: Settings,
}

impl<T> std::fmt::Debug for Worker<T> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Worker")
            .field("handle", &self.handle)
            .finish_non_exhaustive()
    }
}

/// The part of a worker that does not depend on the type of its items.
struct Settings {
    incoming: Option<mpsc::Receiver<Incoming>>,
    store: Option<Store>,
    patience: Duration,
    stop_patience: Duration,
}

/// The way in which a [`Worker`] has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Departure {
    /// The other members have all keys, with their states.
    HandedOver,
    /// No other member was there, and all jobs have returned. The states are in the worker's
    /// [store](Worker::with_store); without one they have ended.
    Alone,
    /// Jobs had to be aborted, or the others had not taken all keys when the time was over. The keys continue with their
    /// last saved states, or with copies.
    #[non_exhaustive]
    Unfinished {
        /// The number of these keys.
        keys: usize,
    },
}

impl Worker {
    /// Creates a worker for these keys. The name must be the same on all members; it is the channel
    /// of the worker's messages.
    pub fn new(cluster: Cluster, name: &str, keys: impl IntoIterator<Item = Key>) -> Worker {
        let worker = Worker::assemble(cluster, name, Items::Keys(|key| key));
        worker.handle.set_keys(keys);
        worker
    }
}

impl<T: Clone + Send + 'static> Worker<T> {
    /// Creates a worker whose jobs get your own items, such as URLs. Each item comes with its key, which must be the
    /// same on all members: see [`StableKey`](crate::StableKey). Of several items with one key, the last one counts.
    pub fn with_items(
        cluster: Cluster,
        name: &str,
        items: impl IntoIterator<Item = (Key, T)>,
    ) -> Worker<T> {
        let items = Items::Table(items.into_iter().collect(), Removed::default());
        let worker = Worker::assemble(cluster, name, items);
        worker.handle.select_keys();
        worker
    }

    fn assemble(cluster: Cluster, name: &str, items: Items<T>) -> Worker<T> {
        let settings = Settings {
            incoming: None,
            store: None,
            patience: Duration::from_secs(10),
            stop_patience: NEVER,
        };
        Worker {
            handle: WorkerHandle::new(Shared::new(name, cluster), items),
            settings,
        }
    }

    /// Sets the rule that gives each key its owner, the same on all members. Default [`Rendezvous`](crate::Rendezvous).
    #[must_use]
    pub fn with_sharder(self, sharder: impl Sharder) -> Self {
        self.configure(|handover| handover.set_sharder(Arc::new(sharder)))
    }

    /// Sets the times and limits of the handover, the same on all members.
    #[must_use]
    pub fn with_options(self, options: HandoverOptions) -> Self {
        self.configure(|handover| handover.set_options(options))
    }

    /// Sets the longest time between the first and the last member removing a key; see [`Handover::set_skew`].
    #[must_use]
    pub fn with_skew(self, skew: Duration) -> Self {
        self.configure(|handover| handover.set_skew(skew))
    }

    /// Changes the handover before it has its first view.
    pub(crate) fn configure(self, change: impl FnOnce(&mut Handover)) -> Self {
        self.handle.shared.with_handover(change);
        self
    }

    /// Keeps the states in a store, such as a [`StateFolder`](crate::StateFolder), so that they survive a restart of all
    /// members. Give the workers of all members one.
    ///
    /// Three members save each state, every 250 ms and when they end. After a restart of all, the keys wait at most a
    /// minute until the earlier members are back, and start with the newest state that any of them has. While the store
    /// fails, the jobs continue.
    #[must_use]
    pub fn with_store(mut self, store: impl StateStore) -> Self {
        self.settings.store = Some(Arc::new(Mutex::new(store)));
        self
    }

    /// Sets the preferred zones of the keys, the same on all members. A key runs on a member in its
    /// [zone](crate::ClusterConfig::zone) while there is one, and otherwise on any member.
    #[must_use]
    pub fn with_zones<Z: Into<Arc<str>>>(self, zones: impl IntoIterator<Item = (Key, Z)>) -> Self {
        self.handle.set_zones(zones);
        self
    }

    /// Sets the queue of messages. By default the workers of a member share [`Cluster::incoming`]. A program with messages
    /// of its own takes that queue itself, and passes each worker the messages whose channel has the worker's name.
    #[must_use]
    pub fn with_incoming(mut self, incoming: mpsc::Receiver<Incoming>) -> Self {
        self.settings.incoming = Some(incoming);
        self
    }

    /// Sets the longest time for the worker's departure. Jobs that still run then are aborted. Default 10 s.
    ///
    /// A job is told to stop when its key is claimed, or after half of this time. If there is no other member, all jobs
    /// are told at once and get the whole time.
    #[must_use]
    pub fn with_patience(mut self, patience: Duration) -> Self {
        self.settings.patience = patience.min(NEVER);
        self
    }

    /// Sets the time after which a job is aborted if it was told to stop because its key moves, is removed or starts again.
    /// The default and the maximum is nine tenths of [`claim_patience`](HandoverOptions::claim_patience), which is 27 s.
    #[must_use]
    pub fn with_stop_patience(mut self, patience: Duration) -> Self {
        self.settings.stop_patience = patience;
        self
    }

    /// Returns a handle that changes the keys and reads the counters while the worker runs.
    pub fn handle(&self) -> WorkerHandle<T> {
        self.handle.clone()
    }

    /// Makes this node active and runs `work` for each key that it owns, until `until` is ready. Then hands the keys over.
    /// The last worker of a member also leaves the cluster. The [`Driver`](crate::network::Driver) has to run meanwhile.
    ///
    /// The jobs run as tasks of this future: dropping it stops them at once, like a crash, and other members take the keys.
    ///
    /// # Errors
    /// - [`Error::IncomingTaken`], [`Error::WorkerExists`] and [`Error::Length`], before anything has started.
    /// - [`Error::NameTaken`] if a newer process has taken this node's name.
    /// - [`Error::DriverGone`] if the driver was dropped or has ended. The jobs are aborted at once.
    /// - [`Error::Store`] if the store cannot be read, or if the last save fails and the keys were not handed over.
    pub async fn run<F, W>(self, work: F, until: impl Future) -> Result<Departure, Error>
    where
        F: Fn(T, KeyState, StopSignal) -> W + Send + Sync + 'static,
        W: Future<Output = ()> + Send + 'static,
    {
        self.try_run(
            move |item, state, stop| without_error(work(item, state, stop)),
            until,
        )
        .await
    }

    /// Runs jobs that return a `Result`, as [`run`](Worker::run) does. An error is [reported](crate::jobs::WorkerReportKind::JobFailed),
    /// and the job starts again after a pause, with its last state.
    ///
    /// # Errors
    /// Those of [`run`](Worker::run).
    pub async fn try_run<W, E: Display + 'static>(
        self,
        work: impl Fn(T, KeyState, StopSignal) -> W + Send + Sync + 'static,
        until: impl Future,
    ) -> Result<Departure, Error>
    where
        W: Future<Output = Result<(), E>> + Send + 'static,
    {
        self.run_then(
            move |item, state, stop| with_text(work(item, state, stop)),
            until,
            async {},
        )
        .await
    }

    /// Returns the worker's member and its name.
    #[cfg(feature = "wal")]
    pub(crate) fn cluster_and_name(&self) -> (Cluster, String) {
        let shared = &self.handle.shared;
        (shared.cluster.clone(), shared.name.clone())
    }

    /// Passes the messages on the channel of the worker's outbox to this queue.
    #[cfg(feature = "wal")]
    pub(crate) fn route_backlogs_to(&self, queue: mpsc::Sender<Incoming>) {
        self.handle.shared.backlogs.get_or_init(|| queue);
    }

    /// Runs the worker, and awaits `last_work` after the keys are handed over, before the member leaves.
    pub(crate) async fn run_then<F, W>(
        self,
        work: F,
        until: impl Future,
        last_work: impl Future,
    ) -> Result<Departure, Error>
    where
        F: Fn(T, KeyState, StopSignal) -> W + Send + Sync + 'static,
        W: Future<Output = Result<(), String>> + Send + 'static,
    {
        let Worker { handle, settings } = self;
        let shared = handle.shared.clone();
        let work: Arc<Work> = Arc::new(move |state, stop| match handle.item(state.key()) {
            Some(item) => Box::pin(work(item, state, stop)),
            // The item has just been removed, so the handover stops its key.
            None => Box::pin(async { Ok(()) }),
        });
        // The future is boxed, so that it does not enlarge those of the caller.
        Box::pin(run(shared, settings, work, until, last_work)).await
    }
}

pub(crate) async fn without_error(job: impl Future<Output = ()>) -> Result<(), String> {
    job.await;
    Ok(())
}

pub(crate) async fn with_text(
    job: impl Future<Output = Result<(), impl Display>>,
) -> Result<(), String> {
    job.await.map_err(|error| error.to_string())
}

/// Runs the session of a worker beside the driver and the saver, and leaves the cluster if no other worker stays.
async fn run(
    shared: Arc<Shared>,
    settings: Settings,
    work: Arc<Work>,
    until: impl Future,
    last_work: impl Future,
) -> Result<Departure, Error> {
    if !(1..=255).contains(&shared.name.len()) {
        return Err(Error::Length {
            field: "a worker's name",
            bytes: shared.name.len(),
            min: 1,
            max: 255,
        });
    }
    if settings.store.is_some() {
        shared.change(|handover, now| handover.expect_saved_states(now, &Hint::default()));
    }
    let store_error = |source| Error::Store {
        worker: shared.name.clone(),
        source,
    };
    let mut registration = Registration::new(shared.clone(), settings.incoming)?;
    let working = async {
        let saver = match settings.store {
            Some(store) => Some(Saver::load(&shared, store).await?),
            None => None,
        };
        let jobs = Jobs::new(
            work,
            shared.clone(),
            settings.stop_patience.min(stop_patience_max(&shared)),
        );
        let session = async {
            let session = Session::new(&shared, &registration, jobs);
            let departure = session.run(until, settings.patience).await;
            last_work.await;
            departure
        };
        let session = async {
            tokio::select! {
                biased;
                () = shared.cluster.driver_gone() => Err(Error::DriverGone),
                departure = session => Ok(departure),
            }
        };
        io::Result::Ok(save_during(saver, session).await)
    };
    let (departure, saved) = tokio::select! {
        result = working => result.map_err(store_error)?,
        never = registration.drive() => match never {},
    };
    if registration.end() {
        shared.cluster.leave().await;
    }
    if let Some(other) = shared.cluster.namesake() {
        return Err(Error::NameTaken {
            other: other.clone(),
        });
    }
    let departure = departure?;
    match saved {
        Err(source) if departure != Departure::HandedOver => Err(store_error(source)),
        _ => Ok(departure),
    }
}

/// Returns the longest time that a job may take to stop. The next owner starts after `claim_patience` in any case; the
/// last tenth of that is for the abort and the message.
fn stop_patience_max(shared: &Shared) -> Duration {
    shared.with_handover(|handover| handover.claim_patience()) / 10 * 9
}

/// Saves the states while a session runs, and once more after it. Returns the results of the session and of that save.
async fn save_during<T>(
    saver: Option<Saver<'_>>,
    session: impl Future<Output = T>,
) -> (T, io::Result<()>) {
    let Some(saver) = saver else {
        return (session.await, Ok(()));
    };
    let end = Notify::new();
    let mut saving = pin!(saver.run(&end));
    let departure = tokio::select! {
        departure = session => departure,
        _ = &mut saving => unreachable!("the saver runs until it is notified"),
    };
    end.notify_one();
    let saved = timeout(LAST_SAVE_MAX, saving).await;
    (
        departure,
        saved.unwrap_or_else(|elapsed| Err(elapsed.into())),
    )
}
