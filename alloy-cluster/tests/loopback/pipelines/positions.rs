//! Tests of pipelines with positions, on a table that changes and a destination with a mark for each key.

use std::collections::BTreeMap;
use std::net::UdpSocket;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use alloy_cluster::delivery::{AppendError, DeliveryStatus, Ending, PipelineBuilder};
use alloy_cluster::{Key, Outgoing, Output, Pipeline, StopSignal, WorkerHandle};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::world::wait_until;
use crate::any_port;

const TABLE: Key = 1;

#[derive(Default)]
struct World {
    /// The rows that the source still has, by id.
    rows: Mutex<BTreeMap<u64, String>>,
    last_id: Mutex<u64>,
    deletes: bool,
    is_away: AtomicBool,
    /// The ids of the stored rows. The last one is the mark.
    stored: Mutex<Vec<u64>>,
}

struct Running {
    task: JoinHandle<Ending>,
    stop: oneshot::Sender<()>,
    handle: WorkerHandle<&'static str>,
    status: watch::Receiver<DeliveryStatus>,
}

impl World {
    fn outbox_table() -> Arc<World> {
        Arc::new(World {
            deletes: true,
            ..World::default()
        })
    }

    fn insert(&self, count: u64, bytes: usize) {
        let (mut rows, mut id) = (self.rows.lock().unwrap(), self.last_id.lock().unwrap());
        for _ in 0..count {
            *id += 1;
            rows.insert(*id, format!("{id:bytes$}"));
        }
    }

    fn mark(&self) -> u64 {
        self.stored.lock().unwrap().last().copied().unwrap_or(0)
    }

    fn store(&self, records: Vec<Outgoing>) -> bool {
        if self.is_away.load(SeqCst) {
            return false;
        }
        for record in records {
            if record.position.unwrap() > self.mark() {
                let id = str::from_utf8(&record.bytes).unwrap().trim().parse();
                self.stored.lock().unwrap().push(id.unwrap());
            }
        }
        true
    }

    async fn follow(self: Arc<Self>, output: Output, stop: StopSignal) -> Result<(), AppendError> {
        let mut last = self.mark();
        while !stop.is_requested_within(Duration::from_millis(50)).await {
            let rows = self.rows.lock().unwrap().clone().split_off(&(last + 1));
            last = rows.keys().last().copied().unwrap_or(last);
            output.append_at(Vec::from_iter(rows)).await?;
            if self.deletes {
                output.delivered().await?;
                self.rows.lock().unwrap().retain(|id, _| *id > last);
            }
        }
        Ok(())
    }

    async fn start(self: &Arc<Self>, builder: PipelineBuilder) -> Running {
        let pipeline = builder
            .with_positions()
            .build([(TABLE, "orders")])
            .await
            .unwrap();
        let (handle, status) = (pipeline.handle(), pipeline.status());
        let (source, destination) = (self.clone(), self.clone());
        let job = move |_, output, stop| source.clone().follow(output, stop);
        let sink = move |records| std::future::ready(destination.store(records));
        let (stop, until) = oneshot::channel();
        let task = tokio::spawn(async { pipeline.try_run(job, sink, until).await.unwrap() });
        Running {
            task,
            stop,
            handle,
            status,
        }
    }

    /// Waits for the newest row, and checks that all rows are stored once and in order.
    async fn assert_exact(&self) {
        let last_id = *self.last_id.lock().unwrap();
        wait_until("the newest row arrives", || self.mark() == last_id).await;
        assert!(self.stored.lock().unwrap().iter().copied().eq(1..=last_id));
    }
}

impl Running {
    async fn kill(self) {
        self.task.abort();
        let _cancelled = self.task.await;
    }

    async fn leave(self) -> Ending {
        self.stop.send(()).unwrap();
        self.task.await.unwrap()
    }
}

#[tokio::test]
async fn a_table_that_deletes_loses_no_row_with_the_members_folder() {
    let world = World::outbox_table();
    for _ in 0..3 {
        let folder = tempfile::tempdir().unwrap();
        let member = world
            .start(Pipeline::builder("tables", folder.path()))
            .await;
        world.insert(1500, 8);
        world.assert_exact().await;
        wait_until("the rows are deleted", || {
            world.rows.lock().unwrap().is_empty()
        })
        .await;
        member.kill().await;
    }
}

#[tokio::test]
async fn a_table_deletes_no_row_during_an_outage_and_a_removed_key_counts_them() {
    let (world, folder) = (World::outbox_table(), tempfile::tempdir().unwrap());
    world.is_away.store(true, SeqCst);
    world.insert(800, 8);
    let member = world
        .start(Pipeline::builder("tables", folder.path()))
        .await;
    wait_until("the rows wait", || {
        member.status.borrow().backlog_records == 800
    })
    .await;
    member.handle.set_items([]);
    wait_until("the rows are counted", || {
        let status = member.status.borrow();
        (status.lost_records, status.discarded_records) == (800, 800)
    })
    .await;
    assert_eq!(world.rows.lock().unwrap().len(), 800);
    member.handle.set_items([]);
    assert_eq!(
        (member.handle.item(TABLE), member.handle.last_item(TABLE)),
        (None, Some("orders"))
    );

    world.is_away.store(false, SeqCst);
    member.handle.set_items([(TABLE, "orders")]);
    world.assert_exact().await;
    assert_eq!(member.leave().await.records_lost, 800);
}

#[tokio::test]
async fn the_records_of_a_job_that_starts_again_are_not_lost() {
    let (world, folder) = (World::outbox_table(), tempfile::tempdir().unwrap());
    world.is_away.store(true, SeqCst);
    world.insert(800, 8);
    let member = world
        .start(Pipeline::builder("tables", folder.path()))
        .await;
    wait_until("the rows wait", || {
        member.status.borrow().backlog_records == 800
    })
    .await;
    member.handle.set_items([(TABLE, "renamed")]);
    wait_until("the rows are discarded", || {
        member.status.borrow().discarded_records == 800
    })
    .await;
    world.is_away.store(false, SeqCst);
    world.assert_exact().await;
    assert_eq!(member.leave().await.records_lost, 0);
}

#[tokio::test]
async fn a_history_that_is_larger_than_a_segment_arrives() {
    let (world, folder) = (Arc::new(World::default()), tempfile::tempdir().unwrap());
    world.insert(10_000, 1000);
    let member = world
        .start(Pipeline::builder("tables", folder.path()))
        .await;
    world.assert_exact().await;
    assert_eq!(member.status.borrow().last_error, None);
}

#[tokio::test]
async fn a_member_that_reaches_nobody_starts_its_keys() {
    let (world, folder) = (Arc::new(World::default()), tempfile::tempdir().unwrap());
    let silent = UdpSocket::bind(any_port()).unwrap();
    let builder = Pipeline::builder("tables", folder.path()).with_node("a", any_port());
    let _member = world
        .start(builder.with_join([silent.local_addr().unwrap()]))
        .await;
    world.insert(10, 8);
    let began = Instant::now();
    world.assert_exact().await;
    // A key without a known progress would wait for a minute or longer.
    assert!(began.elapsed() < Duration::from_secs(45));
}

#[tokio::test]
async fn a_failed_append_tells_why_and_shows_in_the_status() {
    let folder = tempfile::tempdir().unwrap();
    let builder = Pipeline::builder("tables", folder.path()).with_positions();
    let pipeline = builder.build([(TABLE, ())]).await.unwrap();
    let mut status = pipeline.status();
    let (started, mut outputs) = tokio::sync::mpsc::unbounded_channel();
    let job = move |(), output, _| {
        started.send(output).unwrap();
        async {}
    };
    let test = async {
        let output: Output = outputs.recv().await.unwrap();
        output
            .append_at(vec![(0, "row"), (7, "row")])
            .await
            .unwrap();
        let error = output.append_at(vec![(7, "row")]).await.unwrap_err();
        assert!(matches!(error, AppendError::OutOfOrder(7)) && !error.is_too_large());
        let error = output
            .append_at(vec![(8, vec![0; 9 << 20])])
            .await
            .unwrap_err();
        assert!(error.is_too_large());
        output.append_at(vec![(8, "row")]).await.unwrap();
        output.delivered().await.unwrap();
        let counted =
            status.wait_for(|status| (status.failed_appends, status.stored_records) == (2, 3));
        let last_error = timeout(crate::PATIENCE, counted)
            .await
            .unwrap()
            .unwrap()
            .last_error
            .clone();
        assert_eq!(last_error, Some(format!("key 1 cannot append: {error}")));
    };
    pipeline.run(job, async |_| true, test).await.unwrap();
}

#[tokio::test]
async fn a_call_with_a_repeated_position_appends_none_of_its_parts() {
    let folder = tempfile::tempdir().unwrap();
    let builder = Pipeline::builder("tables", folder.path()).with_positions();
    let pipeline = builder.build([(TABLE, ())]).await.unwrap();
    let (started, mut outputs) = tokio::sync::mpsc::unbounded_channel();
    let job = move |(), output, _| {
        started.send(output).unwrap();
        std::future::ready(())
    };
    let test = async {
        let output: Output = outputs.recv().await.unwrap();
        let rows = |positions: [u64; 4]| Vec::from(positions.map(|at| (at, vec![0; 40_000])));
        let error = output.append_at(rows([1, 2, 2, 3])).await.unwrap_err();
        assert!(matches!(error, AppendError::OutOfOrder(2)));
        assert_eq!(output.next_sequence(), 0);
        output.append_at(rows([1, 2, 3, 4])).await.unwrap();
    };
    pipeline.run(job, async |_| true, test).await.unwrap();
}

#[tokio::test]
async fn a_pipeline_without_positions_refuses_their_calls() {
    let folder = tempfile::tempdir().unwrap();
    let builder = Pipeline::builder("tables", folder.path()).with_replay();
    let pipeline = builder.build([(TABLE, ())]).await.unwrap();
    let (started, mut outputs) = tokio::sync::mpsc::unbounded_channel();
    let job = move |(), output, _| {
        started.send(output).unwrap();
        async {}
    };
    let test = async {
        let output: Output = outputs.recv().await.unwrap();
        for result in [
            output.append_at(vec![(1, "row")]).await,
            output.delivered().await,
        ] {
            assert!(matches!(result, Err(AppendError::NoPositions)));
        }
    };
    pipeline.run(job, async |_| true, test).await.unwrap();
}

#[tokio::test]
async fn a_pipeline_with_positions_refuses_records_without_one() {
    let folder = tempfile::tempdir().unwrap();
    let builder = Pipeline::builder("tables", folder.path()).with_positions();
    let pipeline = builder.build([(TABLE, ())]).await.unwrap();
    let (started, mut outputs) = tokio::sync::mpsc::unbounded_channel();
    let job = move |(), output, _| {
        started.send(output).unwrap();
        async {}
    };
    let test = async {
        let output: Output = outputs.recv().await.unwrap();
        let result = output.append(vec!["row".into()], "").await;
        assert!(matches!(result, Err(AppendError::PositionsNeeded)));
    };
    pipeline.run(job, async |_| true, test).await.unwrap();
}

#[tokio::test]
async fn a_job_that_returns_an_error_is_reported_and_starts_again() {
    let folder = tempfile::tempdir().unwrap();
    let builder = Pipeline::builder("tables", folder.path()).with_positions();
    let pipeline = builder.build([(TABLE, ())]).await.unwrap();
    let (handle, status, cluster) = (pipeline.handle(), pipeline.status(), pipeline.cluster());
    let job = async |(), output: Output, _| {
        output.append_at(vec![(1, "row")]).await.unwrap();
        sleep(Duration::from_millis(10)).await;
        Err("the table is gone")
    };
    let until = wait_until("the job has failed twice", || {
        handle.job_stats().failed >= 2 && status.borrow().stored_records >= 2
    });
    let mut events = cluster.events().unwrap();
    pipeline.try_run(job, async |_| true, until).await.unwrap();
    let text = "the job of key 1 has failed: the table is gone";
    assert_eq!(status.borrow().last_error.as_deref(), Some(text));
    let reports = std::iter::from_fn(|| events.try_recv().ok()).filter(
        |event| matches!(event, alloy_cluster::ClusterEvent::Worker(report) if report.to_string().ends_with(text)),
    );
    assert_eq!(reports.count(), 1);
}
