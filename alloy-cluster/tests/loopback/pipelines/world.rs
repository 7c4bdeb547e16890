//! [`World`]: tables that grow when a test says so, and a destination that notes all it stores.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use alloy_cluster::delivery::{DeliveryStatus, Ending, KeyResult, PipelineBuilder, Reply};
use alloy_cluster::{Cluster, Key, Outgoing, Output, Pipeline, StopSignal};
use bytes::Bytes;
use tempfile::TempDir;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::any_port;

pub(super) const TABLES: u64 = 12;
const PATIENCE: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Decides about a key, given the member's name and all records of the request.
pub(super) type Rule = fn(&str, &[Outgoing], Key) -> KeyResult;

pub(super) struct World {
    folder: TempDir,
    /// The number of rows in each table.
    rows: AtomicU64,
    rule: Mutex<Rule>,
    pub(super) stored: Mutex<Vec<Outgoing>>,
}

/// A running pipeline. Dropping it is a crash.
pub(super) struct Member {
    pub(super) cluster: Cluster,
    status: watch::Receiver<DeliveryStatus>,
    task: JoinHandle<Ending>,
    stop: Option<oneshot::Sender<()>>,
}

impl World {
    pub(super) fn with_rows(rows: u64) -> Arc<World> {
        Arc::new(World {
            folder: tempfile::tempdir().unwrap(),
            rows: rows.into(),
            rule: Mutex::new(|_, _, _| KeyResult::Stored),
            stored: Mutex::default(),
        })
    }

    pub(super) fn add_rows(&self, rows: u64) {
        self.rows.fetch_add(rows, SeqCst);
    }

    pub(super) fn set_rule(&self, rule: Rule) {
        *self.rule.lock().unwrap() = rule;
    }

    pub(super) fn builder(&self, name: &str) -> PipelineBuilder {
        Pipeline::builder("tables", self.folder.path().join(name))
            .with_node(name, any_port())
            .with_copies()
    }

    pub(super) async fn start(self: &Arc<Self>, builder: PipelineBuilder) -> Member {
        self.run(build(builder).await)
    }

    pub(super) fn run(self: &Arc<Self>, pipeline: Pipeline) -> Member {
        let (cluster, status) = (pipeline.cluster(), pipeline.status());
        let (source, destination, name) = (self.clone(), self.clone(), cluster.node().name.clone());
        let job = move |_, output, stop| source.clone().read(output, stop);
        let sink = move |records| std::future::ready(destination.store(name.as_str(), records));
        let (stop, until) = oneshot::channel();
        let task = tokio::spawn(async { pipeline.run(job, sink, until).await.unwrap() });
        Member {
            cluster,
            status,
            task,
            stop: Some(stop),
        }
    }

    /// Starts members, and waits until they share the tables and have delivered all rows.
    pub(super) async fn cluster<const N: usize>(
        self: &Arc<Self>,
        names: [&str; N],
        choose: fn(PipelineBuilder) -> PipelineBuilder,
    ) -> Vec<Member> {
        let mut members: Vec<Member> = Vec::new();
        for name in names {
            let join = members.iter().map(|member| member.cluster.node().address);
            members.push(self.start(choose(self.builder(name).with_join(join))).await);
        }
        wait_until("the tables are shared", || {
            let owned = members.iter().map(|member| member.status().owned_keys);
            owned.clone().all(|keys| keys > 0) && owned.sum::<u64>() == TABLES
        })
        .await;
        self.wait_for_rows(0..TABLES).await;
        members
    }

    /// Waits until these tables have arrived whole.
    pub(super) async fn wait_for_rows(&self, tables: std::ops::Range<Key>) {
        wait_until("all rows arrive", || {
            let arrived = self.arrived();
            let rows = self.rows.load(SeqCst) as usize;
            let is_whole = |table| arrived.get(&table).is_some_and(|set| set.len() == rows);
            tables.clone().all(is_whole)
        })
        .await;
    }

    /// Returns the rows of each table that have arrived.
    pub(super) fn arrived(&self) -> BTreeMap<Key, BTreeSet<u64>> {
        let mut arrived: BTreeMap<Key, BTreeSet<u64>> = BTreeMap::new();
        for record in self.stored.lock().unwrap().iter() {
            arrived
                .entry(record.key)
                .or_default()
                .insert(row(&record.bytes));
        }
        arrived
    }

    /// Panics unless each table has arrived once, in order, and with its rows as the sequences.
    pub(super) fn assert_exact(&self) {
        let mut next: BTreeMap<Key, u64> = BTreeMap::new();
        for record in self.stored.lock().unwrap().iter() {
            let next = next.entry(record.key).or_default();
            assert_eq!((row(&record.bytes), record.sequence), (*next, *next));
            *next += 1;
        }
    }

    async fn read(self: Arc<Self>, output: Output, stop: StopSignal) {
        let mut next = output.progress().map_or(0, row);
        while !stop.is_requested_within(POLL_INTERVAL).await {
            let end = self.rows.load(SeqCst).min(next + 500);
            if output
                .append((next..end).map(encode).collect(), encode(end))
                .await
                .is_ok()
            {
                next = end;
            }
        }
    }

    /// Stores a request without records, too, as a loop over the records would.
    fn store(&self, member: &str, records: Vec<Outgoing>) -> Reply {
        let rule = *self.rule.lock().unwrap();
        let mut reply = Reply::from(KeyResult::Stored);
        for key in BTreeSet::from_iter(records.iter().map(|record| record.key)) {
            let result = rule(member, &records, key);
            reply = reply.with_key(key, result);
            if result == KeyResult::Stored {
                let of_key = records.iter().filter(|record| record.key == key);
                self.stored.lock().unwrap().extend(of_key.cloned());
            } else {
                reply = reply.with_error(format!("table {key} is locked"));
            }
        }
        reply
    }
}

impl Member {
    pub(super) fn status(&self) -> DeliveryStatus {
        self.status.borrow().clone()
    }

    pub(super) fn begin_leaving(&mut self) {
        self.stop = None;
    }

    pub(super) async fn leave(mut self) -> Ending {
        self.begin_leaving();
        (&mut self.task).await.unwrap()
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.task.abort();
    }
}

pub(super) async fn build(builder: PipelineBuilder) -> Pipeline {
    let tables = (0..TABLES).map(|table| (table, table));
    builder.build(tables).await.unwrap()
}

pub(crate) async fn wait_until(what: &str, is_so: impl Fn() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !is_so() {
        assert!(Instant::now() < deadline, "it is not so that {what}");
        sleep(Duration::from_millis(100)).await;
    }
}

fn encode(row: u64) -> Bytes {
    Bytes::copy_from_slice(&row.to_le_bytes())
}

fn row(bytes: &Bytes) -> u64 {
    u64::from_le_bytes(bytes[..].try_into().unwrap())
}
