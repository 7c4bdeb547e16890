//! Tests of a worker whose surroundings fail: its driver is gone, or its folder is damaged.

use std::fs;
use std::future::pending;
use std::net::SocketAddr;
use std::time::Duration;

use alloy_cluster::handovers::Version;
use alloy_cluster::jobs::{SavedState, StateFile, StateStore, WorkerReportKind};
use alloy_cluster::network::Driver;
use alloy_cluster::{
    Cluster, ClusterConfig, ClusterEvent, Error, KeyState, LinkListen, Node, StateFolder,
    StopSignal, Worker, bind,
};
use tokio::sync::mpsc;
use tokio::time::timeout;

/// The time after which a test that waits in vain fails.
const PATIENCE: Duration = Duration::from_secs(60);

async fn node() -> (Cluster, Driver) {
    let listen: SocketAddr = ([127, 0, 0, 1], 0).into();
    let config = ClusterConfig::new("test", Node::new("a", listen));
    bind(config, listen, LinkListen::Own)
        .await
        .expect("a free port")
}

#[tokio::test]
async fn a_worker_whose_driver_was_dropped_returns_an_error() {
    let (cluster, _) = node().await;
    let running = Worker::new(cluster, "w", 0..10).run(|_, _, _| async {}, pending::<()>());
    let result = timeout(PATIENCE, running).await.expect("it ends");
    assert!(matches!(result, Err(Error::DriverGone)), "{result:?}");
}

#[tokio::test]
async fn a_worker_whose_driver_dies_stops_its_jobs_and_saves_their_states() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let (cluster, driver) = node().await;
    let driver = tokio::spawn(driver.run()).abort_handle();
    let work = move |_, state: KeyState, _: StopSignal| {
        state.save("last").expect("it is short");
        driver.abort();
        pending()
    };
    let store = StateFolder::open(folder.path()).expect("opens");
    let running = Worker::new(cluster, "w", 0..1)
        .with_store(store)
        .run(work, pending::<()>());
    let result = timeout(PATIENCE, running).await.expect("it ends");
    assert!(matches!(result, Err(Error::DriverGone)), "{result:?}");
    let states = StateFile::new(folder.path()).load().expect("readable");
    assert_eq!(states.last().expect("it is saved").2, "last");
}

#[tokio::test]
async fn a_flipped_bit_in_the_folder_costs_one_state_and_is_reported() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let open = || StateFolder::open(folder.path()).expect("opens");
    let version = Version {
        term: 1,
        sequence: 1,
    };
    let states: Vec<SavedState> = (0..20).map(|key| (key, version, "state".into())).collect();
    open().save(&states, &[]).expect("writable");
    let path = folder.path().join("states.log");
    let mut bytes = fs::read(&path).expect("readable");
    bytes[40] ^= 1;
    fs::write(&path, bytes).expect("writable");

    let (cluster, driver) = node().await;
    tokio::spawn(driver.run());
    let mut events = cluster.events().expect("not taken");
    let (started, mut starts) = mpsc::unbounded_channel();
    let work = move |_, state: KeyState, _: StopSignal| {
        started
            .send(state.bytes().is_some())
            .expect("the test listens");
        async {}
    };
    tokio::spawn(
        Worker::new(cluster, "w", 0..20)
            .with_store(open())
            .run(work, pending::<()>()),
    );
    let mut with_state = 0;
    for _ in 0..20 {
        let start = timeout(PATIENCE, starts.recv())
            .await
            .expect("each key starts");
        with_state += usize::from(start == Some(true));
    }
    assert_eq!(with_state, 19);
    let is_damage = |event| matches!(event, ClusterEvent::Worker(report) if matches!(report.kind, WorkerReportKind::StoreDamaged { .. }));
    assert!(std::iter::from_fn(|| events.try_recv().ok()).any(is_damage));
}
