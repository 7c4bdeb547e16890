//! Two pipelines that take their members from a list, and never talk to each other. One dies, and the sink gets each row once.
//!
//! Run: `cargo run -p examples --no-default-features --example member_list`
//!
//! In Kubernetes, each pod watches the EndpointSlices of its Service, and passes the names of the ready pods to `MemberList::set`.

use std::collections::BTreeMap;
use std::error::Error;
use std::future::{pending, ready};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use alloy_cluster::delivery::AppendError;
use alloy_cluster::{Key, MemberList, Outgoing, Output, Pipeline, StableKey, StopSignal};
use tokio::time::sleep;

const TABLES: [&str; 6] = ["carts", "items", "orders", "prices", "stock", "users"];
const ROWS: u64 = 100;

/// The ids of each table's stored rows. The last one is the table's mark.
#[derive(Default)]
struct Database(Mutex<BTreeMap<Key, Vec<u64>>>);

impl Database {
    fn tables(&self) -> MutexGuard<'_, BTreeMap<Key, Vec<u64>>> {
        self.0.lock().expect("no code panics while holding it")
    }

    fn mark(&self, key: Key) -> u64 {
        let last = self.tables().entry(key).or_default().last().copied();
        last.unwrap_or(0)
    }

    /// Skips the rows up to the mark, because a table has two owners while the lists differ.
    fn store(&self, records: Vec<Outgoing>) -> bool {
        let mut tables = self.tables();
        for record in records {
            let ids = tables.entry(record.key).or_default();
            if record.position > ids.last().copied() {
                ids.extend(record.position);
            }
        }
        true
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let (folder, database) = (tempfile::tempdir()?, Arc::new(Database::default()));
    let mut pods = Vec::new();
    for name in ["pod-0", "pod-1"] {
        let list = MemberList::new(name);
        let pipeline = Pipeline::builder("tables", folder.path().join(name))
            .with_members(list.clone())
            .with_positions()
            .build(TABLES.map(|table| (Key::of(table), table)))
            .await?;
        let (marks, target) = (database.clone(), database.clone());
        let job = move |table, output, stop| follow(marks.clone(), table, output, stop);
        let sink = move |records| ready(target.store(records));
        pods.push((
            list,
            tokio::spawn(pipeline.try_run(job, sink, pending::<()>())),
        ));
    }

    println!("pod-0 does not know pod-1 yet, so some tables run twice");
    pods[0].0.set(["pod-0"]);
    pods[1].0.set(["pod-0", "pod-1"]);
    sleep(Duration::from_millis(500)).await;
    println!("the lists agree");
    pods[0].0.set(["pod-0", "pod-1"]);
    sleep(Duration::from_millis(500)).await;
    println!("pod-1 dies, and the list drops it");
    pods[1].1.abort();
    pods[0].0.set(["pod-0"]);

    for _ in 0..60 {
        sleep(Duration::from_secs(1)).await;
        if TABLES
            .iter()
            .all(|table| database.mark(Key::of(table)) == ROWS)
        {
            let is_exact = |ids: &Vec<u64>| ids.iter().copied().eq(1..=ROWS);
            assert!(database.tables().values().all(is_exact));
            println!("each table has its {ROWS} rows once");
            return Ok(());
        }
    }
    Err("some rows have not arrived".into())
}

async fn follow(
    database: Arc<Database>,
    table: &str,
    output: Output,
    stop: StopSignal,
) -> Result<(), AppendError> {
    let mut id = database.mark(output.key());
    while id < ROWS && !stop.is_requested_within(Duration::from_millis(20)).await {
        id += 1;
        output
            .append_at(vec![(id, format!("row {id} of {table}"))])
            .await?;
    }
    Ok(())
}

#[test]
fn each_row_arrives_once() {
    main().expect("it runs");
}
