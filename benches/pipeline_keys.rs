//! The cost of many keys: three members of a pipeline in one process, each with a runtime of two threads.
//!
//! Run: `cargo bench -p benches --features pipeline --bench pipeline_keys -- KEYS [positions|replay|copies]`. Each key is a table
//! that gets rows of 100 bytes, one at a time. The sink keeps a mark for each key, and takes no time.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use alloy_cluster::delivery::AppendError;
use alloy_cluster::{
    Bytes, ClusterEvent, Key, Outgoing, Output, Pipeline, StopSignal, WorkerHandle,
};
use rustix::time::{ClockId, clock_gettime};
use tokio::runtime::Runtime;
use tokio::sync::watch;

const ROW: Bytes = Bytes::from_static(&[7; 100]);
/// The number of records from which the rate is measured.
const RECORDS: u64 = 500_000;
const PATIENCE: Duration = Duration::from_secs(180);

struct World {
    mode: String,
    /// The number of rows in each table.
    rows: watch::Sender<u64>,
    /// The number of stored rows of each table, and their sum.
    marks: Vec<AtomicU64>,
    stored: AtomicU64,
    /// The number of times that a member has seen another one die.
    deaths: AtomicU64,
}

struct Member {
    runtime: Runtime,
    handle: WorkerHandle,
    address: String,
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1).filter(|text| text != "--bench");
    let keys: u64 = arguments.next().map_or(Ok(10_000), |text| text.parse())?;
    let mode = arguments.next().unwrap_or("positions".to_owned());
    let world = Arc::new(World {
        mode,
        rows: watch::Sender::new(0),
        marks: (0..keys).map(|_| AtomicU64::new(0)).collect(),
        stored: AtomicU64::new(0),
        deaths: AtomicU64::new(0),
    });
    let folder = tempfile::tempdir()?;
    let empty_bytes = resident_bytes()?;
    let mut members = Vec::new();
    measure("the start", || {
        for name in ["a", "b", "c"] {
            members.push(start(&world, name, &members, folder.path())?);
        }
        wait_until(|| are_shared(&members, keys))?;
        world.add_row()
    })?;
    let rounds = RECORDS.div_ceil(keys);
    let (seconds, cpu_seconds) =
        measure("the rows", || (0..rounds).try_for_each(|_| world.add_row()))?;
    let records = (rounds * keys) as f64;
    println!(
        "{:.0} records a second, {:.1} µs of CPU for a record, {} bytes of memory for a key in all members together",
        records / seconds,
        cpu_seconds / records * 1e6,
        (resident_bytes()? - empty_bytes) / keys
    );
    measure("a takeover", || {
        members.remove(0).runtime.shutdown_background();
        world.add_row()
    })?;
    measure("a join", || {
        members.push(start(&world, "d", &members, folder.path())?);
        wait_until(|| are_shared(&members, keys))?;
        world.add_row()
    })?;
    let handles = || members.iter().map(|member| &member.handle);
    let aborted: u64 = handles().map(|handle| handle.job_stats().aborted).sum();
    let expired: u64 = handles().map(|handle| handle.stats().claims_expired).sum();
    // Both survivors have seen the kill.
    let false_deaths = world.deaths.load(Relaxed).saturating_sub(2);
    println!("{aborted} aborted jobs, {expired} expired claims, {false_deaths} false deaths");
    Ok(())
}

/// Returns true if each key runs on its owner, and each of the three members has its share.
fn are_shared(members: &[Member], keys: u64) -> bool {
    let stats = Vec::from_iter(members.iter().map(|member| member.handle.stats()));
    let owned = stats.iter().map(|stats| stats.acting as u64);
    let are_placed = stats.iter().all(|stats| stats.misplaced == 0);
    are_placed && owned.clone().all(|owned| owned > keys / 4) && owned.sum::<u64>() == keys
}

/// Prints and returns the seconds that a step takes, and those of the CPU.
fn measure(
    name: &str,
    step: impl FnOnce() -> Result<(), Box<dyn Error>>,
) -> Result<(f64, f64), Box<dyn Error>> {
    let cpu = || {
        let time = clock_gettime(ClockId::ProcessCPUTime);
        time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
    };
    let (began, cpu_before) = (Instant::now(), cpu());
    step()?;
    let (seconds, cpu_seconds) = (began.elapsed().as_secs_f64(), cpu() - cpu_before);
    println!("{name}: {seconds:.1} s, {cpu_seconds:.2} s of CPU");
    Ok((seconds, cpu_seconds))
}

fn start(
    world: &Arc<World>,
    name: &str,
    others: &[Member],
    folder: &Path,
) -> Result<Member, Box<dyn Error>> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()?;
    let builder = Pipeline::builder("bench", folder.join(name))
        .with_node(name, ([127, 0, 0, 1], 0).into())
        .with_join(others.iter().map(|member| &member.address));
    let builder = match world.mode.as_str() {
        "positions" => builder.with_positions(),
        "replay" => builder.with_replay(),
        "copies" => builder.with_copies(),
        other => return Err(format!("{other} is none of positions, replay and copies").into()),
    };
    let items = (0..world.marks.len() as Key).map(|key| (key, key));
    let pipeline = runtime.block_on(builder.build(items))?;
    let (handle, address) = (
        pipeline.handle(),
        pipeline.cluster().node().address.to_string(),
    );
    let observer = world.clone();
    runtime.spawn(pipeline.cluster().for_each_event(move |event| {
        let is_death = matches!(event, ClusterEvent::MemberDown(_));
        observer.deaths.fetch_add(is_death.into(), Relaxed);
    }));
    let (source, destination) = (world.clone(), world.clone());
    let job = move |_, output, stop| source.clone().follow(output, stop);
    let sink = move |records| std::future::ready(destination.store(records));
    runtime.spawn(pipeline.try_run(job, sink, std::future::pending::<()>()));
    Ok(Member {
        runtime,
        handle,
        address,
    })
}

impl World {
    /// Adds a row to each table, and waits until the sink has them all.
    fn add_row(&self) -> Result<(), Box<dyn Error>> {
        self.rows.send_modify(|rows| *rows += 1);
        let all = *self.rows.borrow() * self.marks.len() as u64;
        wait_until(|| self.stored.load(Relaxed) == all)
    }

    async fn follow(self: Arc<Self>, output: Output, stop: StopSignal) -> Result<(), AppendError> {
        let has_positions = self.mode == "positions";
        let mut next = match has_positions {
            true => self.marks[output.key() as usize].load(Relaxed),
            false => output.next_sequence(),
        };
        let mut rows = self.rows.subscribe();
        loop {
            tokio::select! {
                biased;
                () = stop.requested() => return Ok(()),
                _ = rows.wait_for(|rows| *rows > next) => {}
            }
            match has_positions {
                true => output.append_at(vec![(next, ROW)]).await?,
                false => output.append(vec![ROW], "").await?,
            }
            next += 1;
        }
    }

    fn store(&self, records: Vec<Outgoing>) -> bool {
        for record in records {
            let row = record.position.unwrap_or(record.sequence);
            let is_new = self.marks[record.key as usize].fetch_max(row + 1, Relaxed) <= row;
            self.stored.fetch_add(u64::from(is_new), Relaxed);
        }
        true
    }
}

fn wait_until(is_so: impl Fn() -> bool) -> Result<(), Box<dyn Error>> {
    let deadline = Instant::now() + PATIENCE;
    while !is_so() {
        if Instant::now() > deadline {
            return Err(format!("the members have not caught up within {PATIENCE:?}").into());
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    Ok(())
}

fn resident_bytes() -> Result<u64, Box<dyn Error>> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("RssAnon:"));
    let kib: u64 = line
        .ok_or("no RssAnon")?
        .trim_end_matches("kB")
        .trim()
        .parse()?;
    Ok(kib << 10)
}
