//! Workers on loopback: functions start, stop, panic and move, and their states move with them.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, UNIX_EPOCH};

use alloy_cluster::handovers::Origin;
use alloy_cluster::{
    Cluster, ClusterConfig, Departure, Error, Key, KeyState, LinkListen, Node, StopSignal, Worker,
    WorkerHandle, bind,
};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::members::wait_until;

const KEYS: u64 = 60;

async fn join(name: &str, others: &[&Cluster]) -> Cluster {
    let anywhere: SocketAddr = ([127, 0, 0, 1], 0).into();
    let started_ms = UNIX_EPOCH.elapsed().expect("after 1970").as_millis() as u64;
    let node = Node {
        name: name.into(),
        address: anywhere,
        incarnation: started_ms,
    };
    let mut config = ClusterConfig::new("workers", node);
    config.join = others
        .iter()
        .map(|other| other.node().address.to_string())
        .collect();
    let (cluster, driver) = bind(config, anywhere, LinkListen::Own)
        .await
        .expect("free ports");
    tokio::spawn(driver.run());
    cluster
}

/// The member on which each key runs, and the last number of each key.
#[derive(Clone, Default)]
struct Book {
    running: Arc<Mutex<HashMap<Key, u32>>>,
    numbers: Arc<Mutex<HashMap<Key, u64>>>,
    faults: Arc<Mutex<Vec<String>>>,
}

/// Counts, and compares what it was given with what the last owner has saved.
async fn count(key: Key, state: KeyState, stop: StopSignal, book: Book) {
    let mut number = state.bytes().map_or(0, |bytes| {
        u64::from_le_bytes(bytes[..].try_into().expect("8"))
    });
    let last = book
        .numbers
        .lock()
        .expect("no panic")
        .get(&key)
        .copied()
        .unwrap_or(0);
    *book
        .running
        .lock()
        .expect("no panic")
        .entry(key)
        .or_default() += 1;
    if book.running.lock().expect("no panic")[&key] != 1 || number != last {
        let fault = format!(
            "key {key} starts at {number}, not {last}: {:?}",
            state.origin()
        );
        book.faults.lock().expect("no panic").push(fault);
    }
    while !stop.is_requested_within(Duration::from_millis(20)).await {
        number += 1;
        book.numbers.lock().expect("no panic").insert(key, number);
        state.save(number.to_le_bytes().to_vec()).expect("short");
    }
    *book
        .running
        .lock()
        .expect("no panic")
        .entry(key)
        .or_default() -= 1;
}

struct Running {
    handle: WorkerHandle,
    leave: oneshot::Sender<()>,
    task: JoinHandle<Result<Departure, Error>>,
}

impl Running {
    fn start(cluster: Cluster, book: &Book) -> Running {
        let (leave, until) = oneshot::channel();
        let book = book.clone();
        let work = move |key, state, stop| count(key, state, stop, book.clone());
        let worker = Worker::new(cluster, "count", 0..KEYS);
        Running {
            handle: worker.handle(),
            leave,
            task: tokio::spawn(worker.run(work, until)),
        }
    }

    async fn leave(self) -> Departure {
        self.leave.send(()).expect("it runs");
        self.task
            .await
            .expect("no panic")
            .expect("its options are valid")
    }
}

/// Waits until each key runs once, and each of these workers has some.
async fn wait_until_shared(workers: &[&Running], book: &Book) {
    wait_until("the workers share all keys", || {
        let running = book.running.lock().expect("no panic").clone();
        (0..KEYS).all(|key| running.get(&key) == Some(&1))
            && workers
                .iter()
                .all(|worker| worker.handle.stats().acting > 0)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_move_with_their_last_state_when_workers_come_and_leave() {
    let book = Book::default();
    let one = join("one", &[]).await;
    let a = Running::start(one.clone(), &book);
    wait_until("each key has a state", || {
        book.numbers.lock().expect("no panic").len() == KEYS as usize
    })
    .await;
    let b = Running::start(join("two", &[&one]).await, &book);
    let c = Running::start(join("three", &[&one]).await, &book);
    wait_until_shared(&[&a, &b, &c], &book).await;
    assert_eq!(b.leave().await, Departure::HandedOver);
    wait_until_shared(&[&a, &c], &book).await;

    // The last two leave together: nobody takes their keys, and neither waits for the other.
    let started = Instant::now();
    let (a, c) = tokio::join!(a.leave(), c.leave());
    assert!(
        started.elapsed() < Duration::from_secs(5),
        "{:?}",
        started.elapsed()
    );
    assert!([a, c].contains(&Departure::Alone), "{a:?} {c:?}");
    assert!(
        book.running
            .lock()
            .expect("no panic")
            .values()
            .all(|count| *count == 0)
    );
    assert_eq!(*book.faults.lock().expect("no panic"), [""; 0]);
}

#[tokio::test]
async fn a_function_that_panics_starts_again_and_one_that_returns_does_not() {
    static STARTS: [AtomicU32; 2] = [AtomicU32::new(0), AtomicU32::new(0)];
    let late = Arc::new(Mutex::new(None));
    let kept = late.clone();
    let work = move |key: Key, state: KeyState, stop: StopSignal| {
        let kept = kept.clone();
        async move {
            let start = STARTS[key as usize].fetch_add(1, Ordering::Relaxed);
            match (key, start) {
                (0, 0) => {
                    assert_eq!((state.bytes(), state.origin()), (None, &Origin::Fresh));
                    state.save(&b"seen"[..]).expect("short");
                    panic!("this test wants it");
                }
                (0, _) => {
                    assert_eq!(state.bytes().map(|bytes| &bytes[..]), Some(&b"seen"[..]));
                    assert!(state.save(vec![0; 100_000]).is_err());
                    stop.requested().await;
                }
                _ => *kept.lock().expect("no panic") = Some((state, stop)),
            }
        }
    };
    let cluster = join("alone", &[]).await;
    let worker = Worker::new(cluster.clone(), "w", 0..2);
    let handle = worker.handle();
    let (leave, until) = oneshot::channel::<()>();
    let running = tokio::spawn(worker.run(work, until));
    let restarted = async {
        while STARTS[0].load(Ordering::Relaxed) < 2 {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(Duration::from_secs(20), restarted)
        .await
        .expect("it starts again");
    assert_eq!(STARTS[1].load(Ordering::Relaxed), 1);
    assert_eq!(
        handle.stats().acting,
        2,
        "a function that has returned keeps its key here"
    );

    handle.set_keys([0]);
    while handle.stats().acting > 1 {
        sleep(Duration::from_millis(10)).await;
    }
    let (state, stop) = late
        .lock()
        .expect("no panic")
        .take()
        .expect("it has returned");
    state.save(&b"too late"[..]).expect("short");
    timeout(Duration::from_secs(20), stop.requested())
        .await
        .expect("it is told to stop");
    drop(leave);
    assert_eq!(
        running.await.expect("no panic").expect("valid"),
        Departure::Alone
    );

    let again = Worker::new(cluster, "w", 0..2)
        .run(|_, _, _| async {}, async {})
        .await;
    assert!(matches!(again, Err(Error::IncomingTaken)), "{again:?}");
}
