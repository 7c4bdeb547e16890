//! [`Pipeline`]: a [`Worker`] whose jobs append records, and a sink that gets them in order.
//!
//! | file in `runner/` | content |
//! | --- | --- |
//! | `builder.rs` | [`PipelineBuilder`] |
//! | `calls.rs` | the calls of the sink |
//! | `output.rs` | [`Output`], with which a job appends |
//! | `driver.rs` | the loop that runs the outbox and its syncs |
//! | `failing_jobs.rs` | the keys whose jobs keep failing |

mod builder;
mod calls;
mod driver;
mod failing_jobs;
mod output;

use std::fmt::Display;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use rand::TryRng;
use rand::rngs::SysRng;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

pub use self::builder::PipelineBuilder;
use self::driver::{COMMANDS_MAX, Driver};
pub use self::output::{AppendError, Output};
use super::outbox::{Directory, Outbox, Outgoing, Recovery, Reply, SinkOptions};
use super::worker::{
    BACKLOGS, Departure, StopSignal, Worker, WorkerHandle, with_text, without_error,
};
use crate::dispatch::dispatcher::{DeliveryOptions, DeliveryStatus};
use crate::error::Error;
use crate::membership::Membership;
use crate::membership::net::Cluster;
use crate::sharding::Key;
use crate::timeouts::TICK;

/// The longest wait for the driver after the node has left its cluster.
const GOODBYE_PATIENCE: Duration = Duration::from_secs(10);
/// The most messages that wait for the outbox.
const QUEUE_MAX: usize = 1024;

/// Runs a job for each key that this member owns, and gives each key's records to a sink in their order, whichever member
/// has appended them.
///
/// Begin with [`Pipeline::builder`]. Records wait in a write-ahead log until the sink has taken them, and a job appends them
/// with their positions in the source, or together with its progress.
///
/// | event | with [copies](PipelineBuilder::with_copies) | with [positions](PipelineBuilder::with_positions) or [replay](PipelineBuilder::with_replay) |
/// | --- | --- | --- |
/// | members join, leave or restart | nothing is lost or repeated | the same |
/// | a member dies, also with its disk | another member delivers its copy of the backlog. The job repeats its last second | the job goes on after the last delivered record |
/// | a backlog is lost together with its copy | its records are [reported](DeliveryStatus::missing_records) | nothing is lost |
/// | the network is split | both sides run the job, and records can come twice or [late](DeliveryStatus::late_records) | records can come twice |
///
/// A sink with transactions stores each record exactly once if it skips the [positions](Outgoing::position) up to the highest
/// one that it has. The [crate's pipeline](crate#a-pipeline) has positions. Records without them are told apart by their
/// [epoch](Outgoing::epoch) and [sequence](Outgoing::sequence).
///
/// ```
/// use alloy_cluster::{Key, Outgoing, Output, Pipeline, StableKey, StopSignal};
/// use std::time::Duration;
///
/// /// Appends the numbers from 0 on, wherever it runs.
/// async fn count(name: &str, output: Output, stop: StopSignal) {
///     while !stop.is_requested_within(Duration::from_millis(10)).await {
///         let record = format!("{name} {}", output.next_sequence());
///         if let Err(error) = output.append(vec![record.into()], "").await {
///             eprintln!("{name}: {error}");
///         }
///     }
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), alloy_cluster::Error> {
/// # let folder = tempfile::tempdir().unwrap();
/// # let (taken, mut first) = tokio::sync::mpsc::unbounded_channel();
/// let sink = async |records: Vec<Outgoing>| {
///     records.iter().for_each(|record| println!("{record:?}"));
/// #   records.into_iter().for_each(|record| taken.send(record).unwrap());
///     true // False or an error asks for the same records again.
/// };
/// # let until = async { assert_eq!(first.recv().await.unwrap().sequence, 0) };
/// let counters = ["red", "green"].map(|name| (Key::of(name), name));
/// let pipeline = Pipeline::builder("counters", folder.path()).with_replay().build(counters).await?;
/// let ending = pipeline.run(count, sink, until).await?;
/// assert_eq!(ending.records_left, 0);
/// # Ok(())
/// # }
/// ```
pub struct Pipeline<T = Key> {
    /// The driver of the node, if the builder has bound it. The lock only lets threads share a pipeline.
    node: Mutex<Option<Box<crate::membership::net::Driver>>>,
    mode: Mode,
    sink_options: SinkOptions,
    worker: Worker<T>,
    folder: Directory,
    options: DeliveryOptions,
    patience: Duration,
    status: watch::Sender<DeliveryStatus>,
}

/// The way in which the jobs of a pipeline find their places in their sources.
#[derive(Debug, Clone, Copy)]
struct Mode {
    recovery: Recovery,
    starts_unknown_keys: bool,
}

impl Mode {
    fn replays(self) -> bool {
        self.recovery != Recovery::Copy
    }
}

impl<T> std::fmt::Debug for Pipeline<T> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Pipeline({:?})", self.worker)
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
    /// The number of records that were found damaged in this run, that a limit of the log has dropped, that were
    /// [undelivered at the removal of their key](DeliveryStatus::lost_records), or that are
    /// [gone with other members](DeliveryStatus::missing_records).
    pub records_lost: u64,
}

impl<T: Clone + Send + 'static> Pipeline<T> {
    /// Changes the settings of the worker that runs the jobs, such as the [zones](Worker::with_zones) of its keys or its
    /// [store](Worker::with_store). `change` has to return the worker that it gets.
    #[must_use]
    pub fn with_worker(self, change: impl FnOnce(Worker<T>) -> Worker<T>) -> Self {
        let worker = change(self.worker);
        Pipeline { worker, ..self }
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

    /// Sets the size and the number of the requests to the sink.
    #[must_use]
    pub fn with_sink_options(self, sink_options: SinkOptions) -> Self {
        Pipeline {
            sink_options,
            ..self
        }
    }

    /// Returns a handle that changes the items while the pipeline runs.
    pub fn handle(&self) -> WorkerHandle<T> {
        self.worker.handle()
    }

    /// Returns the node, for its events, its view of the members, and [further pipelines](PipelineBuilder::with_cluster). If
    /// this pipeline has bound the node, its [`run`](Pipeline::run) returns only when those have ended, too.
    pub fn cluster(&self) -> Cluster {
        self.worker.cluster_and_name().0
    }

    /// Returns the state of delivery, which is updated once a second.
    pub fn status(&self) -> watch::Receiver<DeliveryStatus> {
        self.status.subscribe()
    }

    /// Runs `job` for each key that this member owns, as [`Worker::run`] does, until `until` is ready. Then hands over
    /// the keys and the records.
    ///
    /// `sink` gets the records of [several requests](SinkOptions) at the same time, but those of one key only after the
    /// earlier ones. It returns a [`Reply`], a `Result` or a `bool`, and a panic is a retry. It must not block its thread.
    /// A key that keeps failing is retried apart from the others. With copies, they go on until it has
    /// 262,144 records or the log is full.
    ///
    /// # Errors
    /// Those of [`Worker::run`], and [`Error::Logs`] if the folder cannot be opened.
    pub async fn run<J, W, S, A>(self, job: J, sink: S, until: impl Future) -> Result<Ending, Error>
    where
        J: Fn(T, Output, StopSignal) -> W + Send + Sync + 'static,
        W: Future<Output = ()> + Send + 'static,
        S: Fn(Vec<Outgoing>) -> A,
        A: Future<Output: Into<Reply>>,
    {
        self.try_run(
            move |item, output, stop| without_error(job(item, output, stop)),
            sink,
            until,
        )
        .await
    }

    /// Runs jobs that return a `Result`, as [`run`](Pipeline::run) does. After an error, a job starts again once its
    /// records are delivered or given up, after the [pause of a worker](Worker). The error shows in [`DeliveryStatus::last_error`] and in the node's events, unless
    /// the job was told to stop. If all jobs of this member keep failing, its keys move to members that show no fault.
    ///
    /// # Errors
    /// Those of [`run`](Pipeline::run).
    pub async fn try_run<W, E: Display + 'static, A: Future<Output: Into<Reply>>>(
        self,
        job: impl Fn(T, Output, StopSignal) -> W + Send + Sync + 'static,
        sink: impl Fn(Vec<Outgoing>) -> A,
        until: impl Future,
    ) -> Result<Ending, Error>
    where
        W: Future<Output = Result<(), E>> + Send + 'static,
    {
        let Pipeline {
            worker,
            mode,
            sink_options,
            ..
        } = self;
        let handle = worker.handle();
        let (cluster, name) = worker.cluster_and_name();
        let (for_outbox, messages) = mpsc::channel(QUEUE_MAX);
        worker.route_backlogs_to(for_outbox);
        let me = cluster.me().clone();
        let seed = SysRng.try_next_u64().unwrap_or(cluster.node().incarnation);
        let open = move || Outbox::open(Instant::now(), me, self.options, seed, self.folder);
        let outbox = driver::blocking(open).await;
        let mut outbox = outbox.map_err(|source| Error::Logs { source })?;
        outbox.set_sink_options(sink_options);
        outbox.turn_off_probes();
        // The node has a task of its own, so that it answers while the sink computes. It ends with this future.
        let mut tasks = JoinSet::new();
        if let Some(node) = self.node.into_inner().expect("it is never locked") {
            tasks.spawn(node.run());
        }

        let (commands, queue) = mpsc::channel(COMMANDS_MAX);
        let (calls, new_calls) = mpsc::unbounded_channel();
        let (new_replies, replies) = mpsc::unbounded_channel();
        let syncer = outbox.syncer();
        let driver = Driver {
            cluster: cluster.clone(),
            channel: format!("{name}{BACKLOGS}"),
            mode,
            commands: queue,
            messages,
            calls,
            replies,
            status: self.status,
        };
        let job = Arc::new(job);
        let job_commands = commands.clone();
        let undelivered_max = (sink_options.request_records.get() as u64).saturating_mul(2);
        let has_positions = mode.recovery == Recovery::Positions;
        let work = move |item, state, stop: StopSignal| {
            let output = Output::new(
                state,
                stop.clone(),
                job_commands.clone(),
                undelivered_max,
                has_positions,
            );
            let job = job.clone();
            async move {
                let mut error = None;
                if output.start().await {
                    error = with_text(job(item, output.clone(), stop.clone()))
                        .await
                        .err();
                    error.take_if(|_| stop.is_requested());
                    if error.is_none() && mode.replays() {
                        // The records of a job that has returned are sent only as long as its key is here.
                        stop.requested().await;
                    }
                }
                output.finish(error.clone()).await;
                error.map_or(Ok(()), Err)
            }
        };
        let mut last = DeliveryStatus::default();
        let leaving = async { last = driver::leave(&commands, self.patience).await };
        let departure = tokio::select! {
            departure = worker.run_then(work, until, leaving) => departure?,
            never = driver.run(outbox, handle.clone()) => match never {},
            never = handle.follow_list() => match never {},
            never = driver::keep_syncing(syncer) => match never {},
            never = calls::run(sink, sink_options.timeout, new_calls, new_replies) => match never {},
        };
        if !tasks.is_empty() {
            end_node(&cluster).await;
        }
        Ok(Ending {
            departure,
            records_left: last.backlog_records,
            records_lost: last.lost_records + last.missing_records,
        })
    }
}

/// Waits for the other pipelines and workers of a node, and then until it has left its cluster.
async fn end_node(cluster: &Cluster) {
    while !cluster.workers.is_empty() {
        sleep(TICK).await;
    }
    // The last worker leaves the cluster, unless it was dropped.
    let _left_or_late = timeout(GOODBYE_PATIENCE, cluster.driver_gone()).await;
}
