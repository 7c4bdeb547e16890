//! Members, workers and a job for the tests of workers.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use alloy_cluster::jobs::WorkerReportKind;
use alloy_cluster::membership::Timing;
use alloy_cluster::{
    Cluster, ClusterConfig, ClusterEvent, Departure, Error, Key, KeyState, LinkListen, Node,
    StopSignal, Worker, WorkerHandle, bind,
};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

pub(crate) const KEYS: usize = 24;
/// The limit for each wait; a longer wait means that the test hangs.
const PATIENCE: Duration = Duration::from_secs(50);

pub(crate) fn keys() -> std::ops::Range<Key> {
    0..KEYS as Key
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no panic")
}

pub(crate) async fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !condition() {
        assert!(Instant::now() < deadline, "it is not so that {what}");
        sleep(Duration::from_millis(10)).await;
    }
}

pub(crate) struct Member {
    pub(crate) cluster: Cluster,
    pub(crate) driver: JoinHandle<()>,
    pub(crate) events: Arc<Mutex<Vec<ClusterEvent>>>,
}

impl Member {
    /// Starts a member that a busy machine does not get declared down.
    pub(crate) async fn start(name: &str, join: &[&Member]) -> Member {
        Member::with_timing(name, join, Timing::patient()).await
    }

    pub(crate) async fn with_timing(name: &str, join: &[&Member], timing: Timing) -> Member {
        Member::with_config(name, join, timing, "").await
    }

    pub(crate) async fn in_zone(name: &str, join: &[&Member], zone: &str) -> Member {
        Member::with_config(name, join, Timing::patient(), zone).await
    }

    async fn with_config(name: &str, join: &[&Member], timing: Timing, zone: &str) -> Member {
        let anywhere: SocketAddr = ([127, 0, 0, 1], 0).into();
        let join = join
            .iter()
            .map(|other| other.cluster.node().address.to_string())
            .collect();
        let config = ClusterConfig {
            join,
            timing,
            zone: zone.into(),
            ..ClusterConfig::new("workers", Node::new(name, anywhere))
        };
        let (cluster, driver) = bind(config, anywhere, LinkListen::Own)
            .await
            .expect("free ports");
        let events = Arc::new(Mutex::new(Vec::new()));
        let seen = events.clone();
        tokio::spawn(cluster.for_each_event(move |event| lock(&seen).push(event)));
        Member {
            cluster,
            driver: tokio::spawn(driver.run()),
            events,
        }
    }

    pub(crate) fn worker(&self, name: &str) -> Worker {
        Worker::new(self.cluster.clone(), name, keys())
    }

    /// Returns the number of reports of the member's workers that match.
    pub(crate) fn reports(&self, matches: impl Fn(&WorkerReportKind) -> bool) -> usize {
        let is_match = |event: &&ClusterEvent| matches!(event, ClusterEvent::Worker(report) if matches(&report.kind));
        lock(&self.events).iter().filter(is_match).count()
    }
}

pub(crate) struct Running<T = Key> {
    pub(crate) handle: WorkerHandle<T>,
    pub(crate) task: JoinHandle<Result<Departure, Error>>,
    stop: oneshot::Sender<()>,
}

impl<T: Clone + Send + 'static> Running<T> {
    pub(crate) fn start<W: Future<Output = ()> + Send + 'static>(
        worker: Worker<T>,
        work: impl Fn(T, KeyState, StopSignal) -> W + Send + Sync + 'static,
    ) -> Self {
        let (stop, until) = oneshot::channel();
        Running {
            handle: worker.handle(),
            task: tokio::spawn(worker.run(work, until)),
            stop,
        }
    }

    pub(crate) fn jobs(&self) -> usize {
        self.handle.job_stats().running
    }

    /// Tells the worker to stop, and waits for its result.
    pub(crate) async fn end(self) -> Result<Departure, Error> {
        drop(self.stop);
        timeout(PATIENCE, self.task)
            .await
            .expect("it ends")
            .expect("no panic")
    }
}

/// Waits until each of the workers has keys, and all keys run.
pub(crate) async fn wait_until_shared(workers: &[&Running]) {
    let is_settled = |worker: &&Running| {
        let stats = worker.handle.stats();
        stats.acting > 0
            && stats.acting == worker.jobs()
            && stats.misplaced + stats.claiming + stats.stopping == 0
    };
    let jobs = || workers.iter().map(|worker| worker.jobs()).sum::<usize>();
    wait_until("the workers share the keys", || {
        workers.iter().all(is_settled) && jobs() == KEYS
    })
    .await;
}

/// Jobs that count their starts and stops in their states, and note each start that is not exact.
#[derive(Clone, Default)]
pub(crate) struct Counts {
    last: Arc<Mutex<BTreeMap<Key, u8>>>,
    faults: Arc<Mutex<Vec<String>>>,
}

impl Counts {
    /// Runs a worker whose jobs stop at once.
    pub(crate) fn run(&self, worker: Worker) -> Running {
        self.run_slowly(worker, Duration::ZERO)
    }

    /// Runs a worker whose jobs need the time `flush` to stop.
    pub(crate) fn run_slowly(&self, worker: Worker, flush: Duration) -> Running {
        let counts = self.clone();
        Running::start(worker, move |_, state, stop| {
            let counts = counts.clone();
            async move {
                let count = counts.begin(&state);
                stop.requested().await;
                sleep(flush).await;
                counts.save(&state, count + 1);
            }
        })
    }

    /// Checks the state with which a job starts, and saves the next one.
    pub(crate) fn begin(&self, state: &KeyState) -> u8 {
        let count = state.bytes().map_or(0, |bytes| bytes[0]);
        let last = lock(&self.last).get(&state.key()).copied().unwrap_or(0);
        if count != last {
            lock(&self.faults).push(format!(
                "key {} starts at {count}, not {last}: {:?}",
                state.key(),
                state.origin()
            ));
        }
        self.save(state, count + 1);
        count + 1
    }

    fn save(&self, state: &KeyState, count: u8) {
        let before = lock(&self.last).insert(state.key(), count).unwrap_or(0);
        if before + 1 != count {
            lock(&self.faults).push(format!("key {} goes from {before} to {count}", state.key()));
        }
        state.save(vec![count]).expect("short");
    }

    pub(crate) fn last(&self, key: Key) -> Option<u8> {
        lock(&self.last).get(&key).copied()
    }

    pub(crate) fn assert_exact(&self) {
        assert_eq!(*lock(&self.faults), [""; 0]);
    }
}
