//! Three members with a sharder of their own, which keeps the tables of a customer together, and with logs that use mmap.
//!
//! Run: `cargo run -p examples --no-default-features --example own_sharder`

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::future::{pending, ready};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use alloy_cluster::delivery::AppendError;
use alloy_cluster::{
    Key, Outgoing, Output, Pipeline, Rank, Rendezvous, Sharder, StableKey, StopSignal, View,
};
use alloy_wal::{Log, MappedStorage, Options};
use tokio::task::JoinSet;
use tokio::time::sleep;

const CUSTOMERS: [&str; 6] = ["ada", "bob", "eve", "joe", "kim", "zoe"];
const TABLES: u8 = 4;

/// Ranks the members by the customer of a key, whose last byte is the table.
struct ByCustomer;

impl Sharder for ByCustomer {
    fn rank(&self, key: Key, view: &View, count: usize, out: &mut Rank) {
        Rendezvous.rank(key >> 8, view, count, out);
    }
}

/// Opens a log through memory mappings, or with system calls on a file system that does not allow them.
fn open_mapped(folder: &Path, options: Options) -> alloy_wal::Result<Log> {
    match MappedStorage::open(folder) {
        Err(alloy_wal::Error::CannotMap { .. }) => Log::open(folder, options),
        storage => Log::open_on(Arc::new(storage?), options),
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let folder = tempfile::tempdir()?;
    let mut tables = BTreeMap::new();
    for customer in CUSTOMERS {
        let key = |table| Key::of(customer) << 8 | Key::from(table);
        tables.extend((0..TABLES).map(|table| (key(table), customer)));
    }
    // The member that has last delivered each table.
    let senders = Arc::new(Mutex::new(BTreeMap::new()));
    let (mut members, mut addresses) = (JoinSet::new(), Vec::new());
    for name in ["one", "two", "three"] {
        let pipeline = Pipeline::builder("tables", folder.path().join(name))
            .with_node(name, "127.0.0.1:0".parse()?)
            .with_join(&addresses)
            .with_positions()
            .with_sharder(ByCustomer)
            .with_wal(open_mapped)
            .build(tables.clone())
            .await?;
        addresses.push(pipeline.cluster().node().address);
        let senders = senders.clone();
        let sink = move |records: Vec<Outgoing>| {
            let sent = records.iter().map(|record| (record.key, name));
            ready(senders.lock().map(|mut all| all.extend(sent)).is_ok())
        };
        members.spawn(pipeline.try_run(follow, sink, pending::<()>()));
    }

    for _ in 0..60 {
        sleep(Duration::from_secs(1)).await;
        let senders = senders.lock().map_err(|_| "a sink has panicked")?;
        let pairs = BTreeSet::from_iter(senders.iter().map(|(key, name)| (*name, tables[key])));
        let busy = BTreeSet::from_iter(senders.values());
        if senders.len() == tables.len() && pairs.len() == CUSTOMERS.len() && busy.len() > 1 {
            for (name, customer) in pairs {
                println!("{name} delivers all tables of {customer}");
            }
            return Ok(());
        }
    }
    Err("the tables of a customer are on several members".into())
}

async fn follow(customer: &str, output: Output, stop: StopSignal) -> Result<(), AppendError> {
    while !stop.is_requested_within(Duration::from_millis(100)).await {
        let id = output.next_sequence();
        output
            .append_at(vec![(id, format!("row {id} of {customer}"))])
            .await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_sharder_keeps_the_contract() {
        alloy_cluster::testing::check_sharder(&super::ByCustomer);
    }

    #[test]
    fn each_customer_is_on_one_member() {
        super::main().expect("it runs");
    }
}
