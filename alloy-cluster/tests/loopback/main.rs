//! Real nodes over UDP and TCP, in real time. The tests of this file are about membership: nodes
//! find each other, leave, are dropped without notice, and report what blocks them.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use alloy_cluster::handovers::{Activity, Origin};
use alloy_cluster::{
    Cluster, ClusterConfig, ClusterEvent, Event, Handover, HandoverOptions, LinkListen, Membership,
    Node, Phase, Rendezvous, bind,
};
use bytes::Bytes;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio::time::timeout;

mod addresses;
mod balance;
mod contracts;
mod embedding;
mod installations;
mod jobs;
mod links;
mod members;
mod namespaces;
mod owned_keys;
mod pipelines;
mod recipes;
mod reports;
mod several_workers;
mod stores;
mod worker;

const PATIENCE: Duration = Duration::from_secs(20);

fn any_port() -> SocketAddr {
    ([127, 0, 0, 1], 0).into()
}

async fn start(name: &str, join: Vec<String>) -> (Cluster, JoinHandle<()>) {
    start_with(name, join, LinkListen::Own, Duration::ZERO).await
}

/// Starts a node whose clock is ahead. It checks its connections ten times a second.
async fn start_with(
    name: &str,
    join: Vec<String>,
    links: LinkListen,
    clock_ahead: Duration,
) -> (Cluster, JoinHandle<()>) {
    let config = ClusterConfig {
        join,
        ..ClusterConfig::new("loopback", Node::new(name, any_port()))
    };
    let (cluster, mut driver) = bind(config, any_port(), links)
        .await
        .expect("loopback binds");
    driver.set_checks(clock_ahead, Duration::from_millis(100));
    (cluster, tokio::spawn(driver.run()))
}

/// Waits until `is_so` returns true for the view, and returns the time that this took.
async fn until(
    cluster: &Cluster,
    what: &str,
    is_so: impl Fn(&alloy_cluster::View) -> bool,
) -> Duration {
    let started = Instant::now();
    let wait = async {
        let mut view = cluster.view();
        while !is_so(&view) {
            view = cluster.changed(view.epoch()).await;
        }
    };
    timeout(PATIENCE, wait)
        .await
        .unwrap_or_else(|_| panic!("{}: {what}: {:?}", cluster.me(), cluster.view()));
    started.elapsed()
}

#[tokio::test]
async fn three_nodes_meet_talk_and_part() {
    let (a, run_a) = start("a", vec!["no-such-host.invalid".into()]).await;
    let seed = vec![a.node().address.to_string()];
    let (b, run_b) = start("b", seed.clone()).await;
    let (c, run_c) = start("c", seed).await;

    let is_full = |view: &alloy_cluster::View| view.members().len() == 3;
    for cluster in [&a, &b, &c] {
        until(cluster, "sees three", is_full).await;
        cluster.set_phase(Phase::Active).await;
        assert_eq!(
            cluster.view().member(cluster.me()).map(|me| me.phase),
            Some(Phase::Active)
        );
    }
    for cluster in [&a, &b, &c] {
        let all_active =
            |view: &alloy_cluster::View| view.members().iter().all(|m| m.phase == Phase::Active);
        until(cluster, "sees all active", all_active).await;
    }
    assert_eq!(a.view().digest(), c.view().digest());

    let mut incoming = b.incoming().expect("taken once");
    assert!(b.incoming().is_none());
    for number in 0..100_u8 {
        a.send(b.me(), "numbers", Bytes::from(vec![number; 1000]));
    }
    for number in 0..100_u8 {
        let message = timeout(PATIENCE, incoming.recv())
            .await
            .expect("in time")
            .expect("open");
        assert_eq!(
            (message.from.as_str(), message.channel.as_str()),
            ("a", "numbers")
        );
        assert_eq!(message.payload, vec![number; 1000]);
    }

    c.leave().await;
    run_c.await.expect("the driver ends by itself");
    for cluster in [&a, &b] {
        let took = until(cluster, "knows that c left", |view| {
            view.members().len() == 2
        })
        .await;
        assert!(took < Duration::from_millis(600), "{took:?}");
    }
    run_b.abort();
    let took = until(&a, "knows that b died", |view| view.members().len() == 1).await;
    println!("a dropped node was known down after {took:?}");
    assert!(took < Duration::from_secs(5), "{took:?}");
    run_a.abort();
}

#[tokio::test]
async fn links_arrive_through_a_port_shared_with_the_caller() {
    // A port that is free for TCP may be used for UDP.
    let mut tries = 0;
    let (listener, address, (shared, driver)) = loop {
        let listener = TcpListener::bind(any_port()).await.expect("loopback binds");
        let address = listener.local_addr().expect("bound");
        let node = Node {
            name: "shared".into(),
            address,
            incarnation: 1,
        };
        match bind(
            ClusterConfig::new("loopback", node),
            address,
            LinkListen::Shared,
        )
        .await
        {
            Ok(bound) => break (listener, address, bound),
            Err(error) => assert!(tries < 10, "{error}"),
        }
        tries += 1;
    };
    let run = tokio::spawn(driver.run());
    let accepting = shared.clone();
    let server = tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let mut first = [0; 4];
            while stream.peek(&mut first).await.is_ok_and(|len| len < 4) {
                tokio::task::yield_now().await;
            }
            assert_eq!(first, alloy_cluster::network::LINK_MAGIC);
            accepting.accept(stream).await;
        }
    });
    let (other, run_other) = start("other", vec![address.to_string()]).await;
    until(&other, "sees two", |view| view.members().len() == 2).await;
    let mut incoming = shared.incoming().expect("taken once");
    other.send(shared.me(), "greeting", Bytes::from_static(b"hello"));
    let message = timeout(PATIENCE, incoming.recv())
        .await
        .expect("in time")
        .expect("open");
    assert_eq!(message.payload, "hello");
    for task in [run, server, run_other] {
        task.abort();
    }
}

#[tokio::test]
async fn messages_that_were_sent_before_leaving_arrive() {
    let (a, run_a) = start("a", Vec::new()).await;
    let (b, run_b) = start("b", vec![a.node().address.to_string()]).await;
    until(&b, "sees two", |view| view.members().len() == 2).await;
    let mut incoming = a.incoming().expect("taken once");
    // More than fits into the buffers of a connection.
    for number in 0..200_u8 {
        b.send(a.me(), "numbers", Bytes::from(vec![number; 100_000]));
    }
    let left = tokio::spawn(async move { b.leave().await });
    for number in 0..200_u8 {
        let message = timeout(PATIENCE, incoming.recv())
            .await
            .expect("in time")
            .expect("open");
        assert_eq!(message.payload, vec![number; 100_000]);
    }
    left.await.expect("it does not panic");
    run_b.await.expect("the driver ends by itself");
    run_a.abort();
}

/// A member that hands over keys.
struct Owner {
    cluster: Cluster,
    handover: Arc<Mutex<Handover>>,
    /// The origins of the keys that it has started.
    started: Arc<Mutex<Vec<Origin>>>,
    tasks: [JoinHandle<()>; 2],
}

async fn own(name: &str, join: Vec<String>, keys: u64) -> Owner {
    let (cluster, driver) = start(name, join).await;
    let handover = Handover::new(
        name.into(),
        HandoverOptions::default(),
        Arc::new(Rendezvous),
    );
    let handover = Arc::new(Mutex::new(handover));
    let started = Arc::new(Mutex::new(Vec::new()));
    let task = work(cluster.clone(), handover.clone(), started.clone(), keys);
    let tasks = [driver, tokio::spawn(task)];
    cluster.set_phase(Phase::Active).await;
    Owner {
        cluster,
        handover,
        started,
        tasks,
    }
}

/// Starts and stops keys as the handover says.
async fn work(
    cluster: Cluster,
    handover: Arc<Mutex<Handover>>,
    started: Arc<Mutex<Vec<Origin>>>,
    keys: u64,
) {
    let mut incoming = cluster.incoming().expect("taken once");
    let mut view = cluster.view();
    let lock = || handover.lock().expect("no code panics while holding it");
    lock().set_keys(Instant::now(), 0..keys);
    lock().set_view(Instant::now(), view.clone());
    loop {
        let due = lock().poll_deadline().unwrap_or(Instant::now() + PATIENCE);
        tokio::select! {
            next = cluster.changed(view.epoch()) => {
                view = next;
                lock().set_view(Instant::now(), view.clone());
            }
            Some(message) = incoming.recv() => {
                lock().handle_message(Instant::now(), &message.from, &message.payload);
            }
            () = tokio::time::sleep_until(due.into()) => lock().handle_timeout(Instant::now()),
        }
        let mut handover = lock();
        while let Some(event) = handover.poll_event() {
            match event {
                Event::Start { key, origin, .. } => {
                    started
                        .lock()
                        .expect("no code panics while holding it")
                        .push(origin);
                    handover.update_state(Instant::now(), key, Bytes::from_static(b"first"));
                }
                Event::Stop { key } => {
                    handover.handle_stopped(
                        Instant::now(),
                        key,
                        Some(Bytes::from(vec![1; 10_000])),
                    );
                }
            }
        }
        while let Some((to, message)) = handover.poll_message() {
            cluster.send(&to, "keys", message);
        }
    }
}

impl Owner {
    /// Returns true if this member acts on its own keys, and on no others.
    fn is_settled(&self) -> bool {
        let handover = self.handover.lock().expect("not poisoned");
        let mut statuses = handover.statuses();
        statuses.all(
            |status| match status.owner.as_ref() == Some(self.cluster.me()) {
                true => status.activity == Activity::Acting,
                false => status.activity == Activity::Idle,
            },
        )
    }

    async fn drain(&self) {
        self.cluster.set_phase(Phase::Leaving).await;
        let is_drained = || {
            self.handover
                .lock()
                .expect("no code panics while holding it")
                .is_drained()
        };
        let drained = async {
            while !is_drained() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        timeout(PATIENCE, drained)
            .await
            .expect("it is drained in time");
    }
}

/// A member that leaves as soon as it is drained does not overtake the states that it hands over. The last member is
/// drained, too.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_owners_have_the_exact_states_when_the_old_one_has_left() {
    const KEYS: u64 = 500;
    let a = own("a", Vec::new(), KEYS).await;
    let seed = vec![a.cluster.node().address.to_string()];
    let (b, c) = (
        own("b", seed.clone(), KEYS).await,
        own("c", seed, KEYS).await,
    );
    let acting = |owner: &Owner| {
        owner
            .handover
            .lock()
            .expect("no code panics while holding it")
            .acting()
    };
    let settled = async {
        // A key that is still on its way to a member that leaves would come back with its owner's own state.
        while !([&a, &b, &c].into_iter()).all(|one| acting(one) >= 100 && one.is_settled()) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(PATIENCE, settled)
        .await
        .expect("the keys are shared");
    let mut owners = vec![a, b, c];
    while let Some(leaving) = owners.pop() {
        owners
            .iter()
            .for_each(|owner| owner.started.lock().expect("not poisoned").clear());
        leaving.drain().await;
        leaving.cluster.leave().await;
        leaving.tasks[1].abort();
        let total = async {
            while !owners.is_empty() && owners.iter().map(acting).sum::<usize>() < KEYS as usize {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(PATIENCE, total)
            .await
            .expect("the others have all keys");
        for owner in &owners {
            let started = owner.started.lock().expect("not poisoned");
            assert!(!started.is_empty());
            let exact = started
                .iter()
                .filter(|origin| matches!(origin, Origin::Handed { .. }))
                .count();
            assert_eq!(exact, started.len(), "{}", owner.cluster.me());
        }
    }
}

/// Waits until a node reports a problem, and returns its text. `problems` has it, too.
async fn problem(cluster: &Cluster) -> String {
    let mut events = cluster.events().expect("taken once");
    let told = async {
        loop {
            if let Some(ClusterEvent::Problem(problem)) = events.recv().await {
                return problem;
            }
        }
    };
    let problem = timeout(PATIENCE, told)
        .await
        .unwrap_or_else(|_| panic!("{} reports nothing", cluster.me()));
    assert!(
        cluster.problems().contains(&problem),
        "{:?}",
        cluster.problems()
    );
    problem.to_string()
}

/// Each node knows the other by a port that has no UDP. If packets arrived in one direction, the two would meet.
#[tokio::test]
async fn blocked_packets_are_told_on_both_sides() {
    let (a, run_a) = start("a", Vec::new()).await;
    let forwarder = TcpListener::bind(any_port()).await.expect("loopback binds");
    let blocked = forwarder.local_addr().expect("bound");
    let address = a.node().address;
    let forwarding = tokio::spawn(async move {
        while let Ok((mut stream, _)) = forwarder.accept().await {
            let mut onwards = tokio::net::TcpStream::connect(address)
                .await
                .expect("a listens");
            tokio::spawn(
                async move { tokio::io::copy_bidirectional(&mut stream, &mut onwards).await },
            );
        }
    });
    let advertised = TcpListener::bind(any_port()).await.expect("loopback binds");
    let node = Node::new("b", advertised.local_addr().expect("bound"));
    let mut config = ClusterConfig::new("loopback", node);
    config.join = vec![blocked.to_string()];
    let (b, mut driver) = bind(config, any_port(), LinkListen::Own)
        .await
        .expect("loopback binds");
    driver.set_checks(Duration::ZERO, Duration::from_millis(100));
    let run_b = tokio::spawn(driver.run());
    for (cluster, peer) in [
        (&b, blocked.to_string()),
        (&a, format!("b at {}", b.node().address)),
    ] {
        let expected = format!(
            "connections (TCP) with {peer} work, but packets (UDP) do not arrive: allow UDP on the ports of both nodes, in \
             both directions"
        );
        assert_eq!(problem(cluster).await, expected);
    }
    for task in [run_a, run_b, forwarding] {
        task.abort();
    }
}

/// Nobody listens for the streams of the second node.
#[tokio::test]
async fn blocked_streams_are_told_on_both_sides() {
    let (a, run_a) = start("a", Vec::new()).await;
    let seed = vec![a.node().address.to_string()];
    let (b, run_b) = start_with("b", seed, LinkListen::Shared, Duration::ZERO).await;
    for (cluster, peer, reason) in [
        (&a, &b, "Connection refused (os error 111)"),
        (&b, &a, "it cannot connect to this node"),
    ] {
        let expected = format!(
            "packets (UDP) from {} at {} arrive, but connections (TCP) fail ({reason}): allow TCP on the ports of both \
             nodes, in both directions",
            peer.me(),
            peer.node().address
        );
        assert_eq!(problem(cluster).await, expected);
    }
    run_a.abort();
    run_b.abort();
}

#[tokio::test]
async fn a_clock_that_is_off_is_told_on_both_sides() {
    let (a, run_a) = start("a", Vec::new()).await;
    let seed = vec![a.node().address.to_string()];
    let (b, run_b) = start_with("b", seed, LinkListen::Own, Duration::from_secs(600)).await;
    for (cluster, peer, side, ahead_ms) in
        [(&a, &b, "ahead of", 600_000), (&b, &a, "behind", -600_000)]
    {
        let told = problem(cluster).await;
        assert!(
            told.starts_with(&format!(
                "the clock of {} at {} is ",
                peer.me(),
                peer.node().address
            )),
            "{told}"
        );
        let end = format!(" s {side} this node's: synchronize the clocks of both machines");
        assert!(told.ends_with(&end), "{told}");
        assert!(
            (cluster.clock_offset_ms() - ahead_ms).abs() < 500,
            "{}",
            cluster.clock_offset_ms()
        );
    }
    run_a.abort();
    run_b.abort();
}

/// A node with another cluster name is told by the others, whose packets it refuses, too.
#[tokio::test]
async fn another_cluster_name_is_told_on_both_sides() {
    let (a, run_a) = start("a", Vec::new()).await;
    let join = vec![a.node().address.to_string()];
    let config = ClusterConfig {
        join,
        ..ClusterConfig::new("another", Node::new("b", any_port()))
    };
    let (b, driver) = bind(config, any_port(), LinkListen::Own)
        .await
        .expect("loopback binds");
    let run_b = tokio::spawn(driver.run());
    for (cluster, other) in [(&a, &b), (&b, &a)] {
        let mut events = cluster.events().expect("taken once");
        let expected = ClusterEvent::ForeignCluster(other.node().address);
        while timeout(PATIENCE, events.recv())
            .await
            .expect("in time")
            .expect("open")
            != expected
        {}
        let problems: Vec<String> = cluster.problems().iter().map(ToString::to_string).collect();
        let address = other.node().address;
        let expected = format!(
            "{address} belongs to a cluster with another name: use the same name, or do not join this address"
        );
        assert_eq!(problems, [expected]);
    }
    run_a.abort();
    run_b.abort();
}

/// The file is empty at first. The address of the other node is added while this node is running.
#[tokio::test]
async fn a_file_of_addresses_is_read_again() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("members");
    std::fs::write(&path, "# nobody yet\n").expect("written");
    let (one, run_one) = start("one", Vec::new()).await;
    let (other, run_other) = start("other", vec![format!("file+{}", path.display())]).await;
    other.set_phase(Phase::Active).await;
    assert_eq!(
        other.view().members().len(),
        1,
        "an empty file is nobody to wait for"
    );
    std::fs::write(&path, format!("\n{} # one\n", one.node().address)).expect("written");
    until(&other, "has read it again", |view| {
        view.members().len() == 2
    })
    .await;
    run_one.abort();
    run_other.abort();
}

#[tokio::test]
async fn a_file_that_is_damaged_is_told_with_its_line() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("members");
    std::fs::write(&path, "10.0.0.1\nno host\n").expect("written");
    let text = format!("file+{}", path.display());
    let (cluster, run) = start("one", vec![text.clone()]).await;
    let mut events = cluster.events().expect("taken once");
    let told = async {
        loop {
            if let Some(ClusterEvent::JoinFailed { address, reason }) = events.recv().await {
                return (address, reason);
            }
        }
    };
    let (address, reason) = timeout(PATIENCE, told).await.expect("in time");
    assert_eq!(address, text);
    assert_eq!(
        reason,
        "line 2: `no host` is neither an address nor the name of a host"
    );
    run.abort();
}

#[tokio::test]
async fn a_text_that_nobody_can_be_found_by_is_refused() {
    for (text, expected) in [
        (
            "alloy:port",
            "cannot find members by `alloy:port`: `port` is not a port",
        ),
        (
            "srv+alloy",
            "cannot find members by `srv+alloy`: `srv+` is none of dns+, dnssrv+, dnssrvnoa+ and file+",
        ),
    ] {
        let node = Node {
            name: "me".into(),
            address: any_port(),
            incarnation: 1,
        };
        let config = ClusterConfig {
            join: vec![text.into()],
            ..ClusterConfig::new("loopback", node)
        };
        let error = bind(config, any_port(), LinkListen::Own)
            .await
            .expect_err("it is refused");
        assert_eq!(error.to_string(), expected);
    }
}

#[tokio::test]
async fn a_node_that_has_lost_its_name_does_not_report_blocked_packets() {
    let (a, _) = start("a", Vec::new()).await;
    let join = vec![a.node().address.to_string()];
    let (old, _) = start("b", join.clone()).await;
    members::wait_until("the first b has joined", || old.view().members().len() == 2).await;
    // The incarnation is the time in milliseconds.
    tokio::time::sleep(Duration::from_millis(10)).await;
    let _new = start("b", join).await;
    let mut events = old.events().expect("nobody has taken them");
    let name_taken =
        async { while !matches!(events.recv().await, Some(ClusterEvent::NameTaken(_))) {} };
    timeout(PATIENCE, name_taken)
        .await
        .expect("the first b withdraws");
    // It would check its connections many times in this second.
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(old.problems(), []);
}
