//! [`Pipeline`]: a [`Worker`] whose jobs append records, and a sink that gets them in order.
//!
//! | file in `pipeline/` | content |
//! | --- | --- |
//! | `output.rs` | [`Output`], with which a job appends |
//! | `driver.rs` | the loop that runs the outbox, its syncs and its requests |

mod driver;
mod output;

use std::sync::Arc;
use std::time::{Duration, Instant};

use rand::TryRng;
use rand::rngs::SysRng;
use tokio::sync::{mpsc, watch};

use self::driver::{Command, Driver, Sink};
pub use self::output::{AppendError, Output};
use super::folder::LogFolder;
use super::outbox::Outbox;
use super::record::Outgoing;
use super::types::{DeliveryOptions, DeliveryStatus};
use crate::{Departure, Error, Incoming, Key, Membership, StopSignal, Worker};

/// The suffix of a worker's name that forms the channel of its outbox.
const CHANNEL_SUFFIX: &str = "#backlogs";
/// The most messages for the worker, and the most commands for the outbox, that wait.
const QUEUE_MAX: usize = 1024;

/// Runs a job for each key that this member owns, and gives each key's records to a sink in their order, whichever member
/// has appended them.
///
/// Records wait in a write-ahead log until the sink has taken them. While the sink fails, they have a copy on another
/// member, so they survive the loss of a disk. A member that leaves hands them over. A job appends its progress together
/// with its records, and the next owner gets it only when they are safe: after a crash the last records may come twice, but
/// none is missing. [`Dispatcher`](super::Dispatcher) has the promises.
///
/// ```
/// use alloy_cluster::delivery::{Directory, Outgoing, Output, Pipeline};
/// use alloy_cluster::{ClusterConfig, Key, LinkListen, Node, StopSignal, Worker, bind};
/// use std::time::Duration;
///
/// /// Appends the numbers from 0 on, wherever it runs.
/// async fn count(_key: Key, output: Output, stop: StopSignal) {
///     let progress = output.progress().and_then(|bytes| bytes.first_chunk().copied());
///     let mut next = progress.map_or(0, u64::from_le_bytes);
///     while !stop.is_requested_within(Duration::from_millis(10)).await {
///         let progress = (next + 1).to_le_bytes().to_vec();
///         if output.append(vec![next.to_string().into()], progress).await.is_ok() {
///             next += 1;
///         }
///     }
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), alloy_cluster::Error> {
/// # let listen: std::net::SocketAddr = ([127, 0, 0, 1], 0).into();
/// # let folder = tempfile::tempdir().unwrap();
/// # let (taken, mut first) = tokio::sync::mpsc::unbounded_channel();
/// let (cluster, driver) = bind(ClusterConfig::new("counters", Node::new("a", listen)), listen, LinkListen::Own).await?;
/// tokio::spawn(driver.run());
/// let sink = async |records: Vec<Outgoing>| {
///     records.iter().for_each(|record| println!("{record:?}"));
/// #   records.into_iter().for_each(|record| taken.send(record).unwrap());
///     true // False asks for the same records again.
/// };
/// # let until = async { assert_eq!(first.recv().await.unwrap().bytes, "0") };
/// let logs = Directory::new(folder.path(), alloy_wal::Options::default());
/// let pipeline = Pipeline::new(Worker::new(cluster, "counters", 0..3), logs);
/// let ending = pipeline.run(count, sink, until).await?;
/// assert_eq!(ending.records_left, 0);
/// # Ok(())
/// # }
/// ```
pub struct Pipeline<F, T = Key> {
    worker: Worker<T>,
    folder: F,
    options: DeliveryOptions,
    patience: Duration,
    status: watch::Sender<DeliveryStatus>,
}

impl<F, T> std::fmt::Debug for Pipeline<F, T> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_tuple("Pipeline")
            .field(&self.worker)
            .finish()
    }
}

/// The way in which a [`Pipeline`] has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Ending {
    /// The fate of the keys.
    pub departure: Departure,
    /// The number of records that neither the sink nor another member has taken. They are sent after the next start.
    pub records_left: u64,
    /// The number of records that were found damaged in this run, or that a limit of the log has dropped.
    pub records_lost: u64,
}

impl<F: LogFolder, T: Clone + Send + 'static> Pipeline<F, T> {
    /// Joins a worker with the logs in a folder, such as a [`Directory`](super::Directory). The pipeline takes the member's
    /// queue of messages. If a member has several, give each worker [its own](Worker::with_incoming), with the messages
    /// whose channel begins with its name.
    pub fn new(worker: Worker<T>, folder: F) -> Self {
        Pipeline {
            worker,
            folder,
            options: DeliveryOptions::default(),
            patience: Duration::from_secs(15),
            status: watch::Sender::default(),
        }
    }

    /// Sets the options.
    #[must_use]
    pub fn with_options(self, options: DeliveryOptions) -> Self {
        Pipeline { options, ..self }
    }

    /// Sets the longest time in which the last records are sent or handed over, after the keys are. Default 15 s.
    #[must_use]
    pub fn with_patience(self, patience: Duration) -> Self {
        Pipeline { patience, ..self }
    }

    /// Returns the state of delivery, which is updated once a second.
    pub fn status(&self) -> watch::Receiver<DeliveryStatus> {
        self.status.subscribe()
    }

    /// Runs `job` for each key that this member owns, as [`Worker::run`] does, until `until` is ready. Then hands over
    /// the keys and the records.
    ///
    /// `sink` gets one batch at a time. It returns true if it has taken the records or will never take them, and false to
    /// get them again. After 30 s it is cancelled, which counts as false. An empty batch asks whether the destination
    /// answers.
    ///
    /// # Errors
    /// Those of [`Worker::run`], and [`Error::Logs`] if the folder cannot be opened.
    pub async fn run<J, W, S, A>(self, job: J, sink: S, until: impl Future) -> Result<Ending, Error>
    where
        J: Fn(T, Output, StopSignal) -> W + Send + Sync + 'static,
        W: Future<Output = ()> + Send + 'static,
        S: Fn(Vec<Outgoing>) -> A,
        A: Future<Output = bool>,
    {
        let Pipeline {
            mut worker,
            folder,
            options,
            patience,
            status,
        } = self;
        let handle = worker.handle();
        let (cluster, name) = worker.cluster_and_name();
        let (for_worker, worker_queue) = mpsc::channel(QUEUE_MAX);
        let incoming = worker
            .replace_incoming(worker_queue)
            .ok_or(Error::IncomingTaken)?;
        let me = cluster.me().clone();
        let seed = SysRng.try_next_u64().unwrap_or(cluster.node().incarnation);
        let open = move || Outbox::open(Instant::now(), me, options, seed, folder);
        let outbox = driver::blocking(open).await;
        let outbox = outbox.map_err(|source| Error::Logs { source })?;

        let (commands, queue) = mpsc::channel(QUEUE_MAX);
        let channel = format!("{name}{CHANNEL_SUFFIX}");
        let routing = route(incoming, &channel, for_worker, &commands);
        let report = move |is_failing| match is_failing {
            true => handle.report_failure(),
            false => handle.report_success(),
        };
        let driver = Driver::new(cluster, &channel, queue, status);
        let job = Arc::new(job);
        let job_commands = commands.clone();
        let work = move |item, state, stop| {
            let output = Output::new(state, job_commands.clone());
            let job = job(item, output.clone(), stop);
            async move {
                job.await;
                output.finish().await;
            }
        };
        let mut records = (0, 0);
        let leaving = async { records = driver::leave(&commands, patience).await };
        let departure = tokio::select! {
            departure = worker.run_then(work, until, leaving) => departure?,
            never = driver.run(outbox, Sink(sink), report) => match never {},
            never = routing => match never {},
        };
        Ok(Ending {
            departure,
            records_left: records.0,
            records_lost: records.1,
        })
    }
}

/// Divides the messages of a member between the outbox and the worker.
async fn route(
    mut incoming: mpsc::Receiver<Incoming>,
    channel: &str,
    worker: mpsc::Sender<Incoming>,
    outbox: &mpsc::Sender<Command>,
) -> std::convert::Infallible {
    while let Some(message) = incoming.recv().await {
        // A slow disk must not keep messages from the worker. The outbox repeats those that it needs.
        if message.channel == channel {
            let _ = outbox.try_send(Command::Message(message));
        } else {
            let _ = worker.send(message).await;
        }
    }
    std::future::pending().await
}
