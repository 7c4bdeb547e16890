//! A job runner: 10,000 jobs shared by four workers, each job run by one of them at a time, and its progress kept while
//! workers come, leave and die.
//!
//! A job counts; the count is its state. In the end nothing but what a crash may cost is missing.
//!
//! Run: `cargo run --release -p alloy-cluster --example sharded_worker`

use std::collections::HashMap;
use std::net::SocketAddr;
use std::num::NonZeroU8;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use alloy_cluster::{
    ClusterConfig, Departure, Error, Key, KeyRing, KeyState, LinkListen, Node, StopSignal, Worker,
    bind,
};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::sleep;

const JOBS: u64 = 10_000;
const STEP: Duration = Duration::from_millis(200);

/// The count of each job that a worker runs now.
type Running = Arc<Mutex<HashMap<Key, u64>>>;

/// Runs one job as long as this worker owns it.
async fn count(job: Key, state: KeyState, stop: StopSignal, running: Running) {
    let last = state
        .bytes()
        .and_then(|bytes| bytes.as_ref().try_into().ok());
    let mut count = last.map_or(0, u64::from_le_bytes);
    running.lock().expect("nobody panics").insert(job, count);
    while !stop.is_requested_within(STEP).await {
        count += 1;
        running.lock().expect("nobody panics").insert(job, count);
        state
            .save(count.to_le_bytes().to_vec())
            .expect("eight bytes are short enough");
    }
    running.lock().expect("nobody panics").remove(&job);
}

struct Member {
    name: &'static str,
    address: String,
    running: Running,
    leave: oneshot::Sender<()>,
    driver: JoinHandle<()>,
    worker: JoinHandle<Result<Departure, Error>>,
}

async fn start(name: &'static str, join: &[String]) -> Result<Member, Error> {
    let anywhere: SocketAddr = ([127, 0, 0, 1], 0).into();
    let node = Node::new(name, anywhere);
    let mut config = ClusterConfig::new("jobs", node);
    config.join = join.to_vec();
    // A real key is 32 random bytes that all workers are given.
    config.keys = Some(KeyRing::new(
        NonZeroU8::MIN,
        *b"an example's key, known to all!!",
    ));
    let (cluster, driver) = bind(config, anywhere, LinkListen::Own).await?;
    let address = cluster.node().address.to_string();
    let driver = tokio::spawn(driver.run());
    let (running, (leave, until)) = (Running::default(), oneshot::channel());
    let jobs = running.clone();
    let work = move |job, state, stop| count(job, state, stop, jobs.clone());
    let worker = tokio::spawn(Worker::new(cluster, "jobs", 0..JOBS).run(work, until));
    Ok(Member {
        name,
        address,
        running,
        leave,
        driver,
        worker,
    })
}

/// Prints how many jobs each has, and that none runs twice.
fn report(what: &str, members: &[&Member]) {
    let mut all: HashMap<Key, u32> = HashMap::new();
    let mut shares = Vec::new();
    let mut steps = 0;
    for member in members {
        let running = member.running.lock().expect("nobody panics");
        running
            .keys()
            .for_each(|job| *all.entry(*job).or_default() += 1);
        steps += running.values().sum::<u64>();
        shares.push(format!("{} {}", member.name, running.len()));
    }
    let twice = all.values().filter(|count| **count > 1).count();
    println!(
        "{what}: {}; {} jobs run, {twice} of them twice, {steps} steps done",
        shares.join(", "),
        all.len()
    );
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let a = start("a", &[]).await?;
    let seed = [a.address.clone()];
    let (b, c) = (start("b", &seed).await?, start("c", &seed).await?);
    sleep(Duration::from_secs(2)).await;
    report("three workers", &[&a, &b, &c]);

    let d = start("d", &seed).await?;
    sleep(Duration::from_secs(2)).await;
    report("a fourth", &[&a, &b, &c, &d]);

    b.leave.send(()).expect("it runs");
    println!(
        "b has left: {:?}",
        b.worker.await.expect("it does not panic")?
    );
    report("without b", &[&a, &c, &d]);

    c.driver.abort();
    c.worker.abort();
    sleep(Duration::from_secs(4)).await;
    report("c has died", &[&a, &d]);
    Ok(())
}
