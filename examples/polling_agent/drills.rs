//! Three agents are killed, started again, told to leave, and told to stop all at once, while a sink refuses half of what
//! they send. Then every poll is accounted for.

use std::collections::{BTreeMap, HashSet};
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Child, Command};
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use alloy_wal::{GapReason, Item, Log, Options, Read, Start, Wal};
use rustix::process::{Pid, Signal, kill_process};

/// The variable that has the arguments of an agent: this program runs itself.
const ARGUMENTS: &str = "POLLING_AGENT";
const NAMES: [&str; 3] = ["a", "b", "c"];

/// The lines that the sink has taken.
type Taken = Arc<Mutex<HashSet<String>>>;

/// Refuses every second request. Of the others it takes every fourth one without an answer, as if the connection had
/// failed too late.
fn start_sink() -> (SocketAddr, Taken) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("bound");
    let taken = Taken::default();
    let all = taken.clone();
    thread::spawn(move || {
        for (number, stream) in listener.incoming().enumerate() {
            let (Ok(mut stream), mut text) = (stream, String::new()) else {
                continue;
            };
            if stream.read_to_string(&mut text).is_err() || number % 2 == 1 {
                continue;
            }
            all.lock()
                .expect("nobody panics")
                .extend(text.lines().map(str::to_owned));
            if number % 8 != 0 {
                let _gone = stream.write_all(b"ok");
            }
        }
    });
    (address, taken)
}

struct Cluster<'a> {
    directory: &'a Path,
    addresses: [SocketAddr; 3],
    sink: SocketAddr,
}

impl Cluster<'_> {
    fn start(&self, index: usize) -> Child {
        let join = self.addresses.map(|address| address.to_string()).join(",");
        let directory = self.directory.join(NAMES[index]);
        let arguments = format!(
            "{} {} {join} {} {}",
            NAMES[index],
            self.addresses[index],
            directory.display(),
            self.sink
        );
        Command::new(std::env::current_exe().expect("this program"))
            .args(["--exact", "drills::agent", "--ignored", "--nocapture"])
            .env(ARGUMENTS, arguments)
            .spawn()
            .expect("it starts")
    }
}

#[test]
#[ignore = "a process of the other test"]
fn agent() {
    let arguments = std::env::var(ARGUMENTS).expect("the other test starts this one");
    let arguments: Vec<String> = arguments.split(' ').map(str::to_owned).collect();
    let runtime = tokio::runtime::Runtime::new().expect("threads");
    runtime
        .block_on(super::run(&arguments))
        .expect("it runs and leaves");
}

/// Returns an address that no other test uses: each process has its own loopback address.
fn free_address() -> SocketAddr {
    static NEXT_PORT: AtomicU16 = AtomicU16::new(14_000);
    // Process IDs have at most 22 bits.
    let [_, high, middle, low] = std::process::id().to_be_bytes();
    let port = NEXT_PORT.fetch_add(1, Ordering::Relaxed);
    ([127, 64 + high, middle, low], port).into()
}

fn terminate(agent: &Child) {
    let pid = Pid::from_raw(agent.id().cast_signed()).expect("a process");
    kill_process(pid, Signal::TERM).expect("it runs");
}

/// Waits until the agent has ended, and returns how long that took.
fn wait_for_end(mut agent: Child) -> Duration {
    let started = Instant::now();
    assert!(agent.wait().expect("our process").success());
    started.elapsed()
}

/// The polls, counted by their result.
#[derive(Debug, Default)]
struct Account {
    polls: usize,
    missed: u64,
    twice: usize,
    /// Those of `twice` that no crash explains.
    twice_without_crash: usize,
    lost: usize,
}

/// Compares what the sink has with the logs of the agents.
fn account(directory: &Path, taken: &HashSet<String>, killed: u32) -> Account {
    let mut account = Account::default();
    let mut polls = taken.clone();
    for name in NAMES {
        let log = Log::open(directory.join(name), Options::default()).expect("the agent has ended");
        let sink = log.consumer("sink", Start::Oldest).expect("known");
        let mut next = 0;
        loop {
            let items = log.read(next, Read::default()).expect("readable");
            let Some(last) = items.last() else { break };
            next = last.next();
            for item in items {
                let record = match item {
                    Item::Record(record) => record,
                    // The sink has them: the log releases only what is acknowledged.
                    Item::Gap(gap) if gap.reason == GapReason::Released => continue,
                    Item::Gap(gap) => panic!("{gap:?}"),
                };
                let line = String::from_utf8(record.payload.to_vec()).expect("text");
                let is_delivered = log
                    .next_unacknowledged(sink, record.position)
                    .expect("known")
                    > record.position;
                account.lost += usize::from(is_delivered && !taken.contains(&line));
                polls.insert(line);
            }
        }
    }
    account.polls = polls.len();
    let mut jobs: BTreeMap<u64, BTreeMap<u64, Vec<u32>>> = BTreeMap::new();
    for line in &polls {
        let numbers: Vec<u64> = line
            .split(' ')
            .map(|word| word.parse().expect("a number"))
            .collect();
        let slots = jobs.entry(numbers[0]).or_default();
        slots.entry(numbers[1]).or_default().push(numbers[2] as u32);
    }
    assert_eq!(jobs.len() as u64, super::JOBS);
    for slots in jobs.values() {
        let (first, last) = (
            slots.keys().next().expect("polled"),
            slots.keys().last().expect("polled"),
        );
        account.missed += last - first + 1 - slots.len() as u64;
        for pids in slots.values().filter(|pids| pids.len() > 1) {
            account.twice += pids.len() - 1;
            account.twice_without_crash += usize::from(!pids.contains(&killed));
        }
    }
    account
}

#[test]
fn jobs_survive_a_kill_a_restart_a_leave_and_the_end() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (sink, taken) = start_sink();
    let cluster = Cluster {
        directory: directory.path(),
        addresses: [(); 3].map(|()| free_address()),
        sink,
    };
    let pause = |seconds| thread::sleep(Duration::from_secs(seconds));

    let [a, b, mut c] = [0, 1, 2].map(|index| cluster.start(index));
    pause(10);
    let killed = c.id();
    c.kill().expect("it runs");
    c.wait().expect("our process");
    pause(8);
    let c = cluster.start(2);
    pause(6);
    terminate(&b);
    println!("b has left after {:?}", wait_for_end(b));
    pause(4);
    let b = cluster.start(1);
    pause(8);
    [&a, &b, &c].into_iter().for_each(terminate);
    let longest = [a, b, c].map(wait_for_end).into_iter().max();
    println!("all have ended after {longest:?}");

    let account = account(
        directory.path(),
        &taken.lock().expect("nobody panics"),
        killed,
    );
    println!("{account:?}");
    assert!(account.polls > 3000, "{account:?}");
    assert_eq!(
        (account.missed, account.twice_without_crash, account.lost),
        (0, 0, 0),
        "{account:?}"
    );
    // What the killed agent did in the last replicate interval, and what was on its way.
    assert!(account.twice < 40, "{account:?}");
}
