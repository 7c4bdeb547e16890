//! The README's ways to share keys and to have one leader, with several members. Each file in `recipes/` runs the text of
//! one recipe, and `tidy` compares that with its page.
#![allow(clippy::unwrap_used)]

mod leader;
mod outbox;
mod pages;

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use alloy_cluster::testing::Udp;
use alloy_cluster::{Cluster, ClusterConfig, KeyState, Node, Transport, Worker, bind_with};
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};

use crate::{any_port, start};

const PATIENCE: Duration = Duration::from_secs(60);

#[test]
fn the_readme_has_three_programs_of_at_most_25_lines() {
    let programs = include_str!("../../README.md").split("```rust\n").skip(1);
    let lines = programs.map(|rest| rest.lines().take_while(|line| *line != "```").count());
    let lines: Vec<usize> = lines.collect();
    assert!(
        lines.len() == 3 && lines.iter().all(|count| *count <= 25),
        "{lines:?}"
    );
}

#[tokio::test]
async fn each_key_belongs_to_one_member_without_a_further_step() {
    let (a, _a_driver) = start("a", Vec::new()).await;
    assert!(a.owns(7).await);
    let (b, _b_driver) = start("b", vec![a.node().address.to_string()]).await;
    let shared = async {
        loop {
            let mut owners = Vec::new();
            for key in 0..100 {
                owners.push([a.owns(key).await, b.owns(key).await]);
            }
            if owners.iter().all(|[a, b]| a != b) && owners.contains(&[false, true]) {
                return assert!(owners.contains(&[true, false]));
            }
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(PATIENCE, shared).await.unwrap();
}

#[tokio::test]
async fn a_leader_that_is_cut_off_may_act_but_has_no_majority() {
    let mut members: Vec<Candidate> = Vec::new();
    for name in ["a", "b", "c"] {
        let join = members.iter().map(|member| member.address.to_string());
        members.push(Candidate::start(name, join.collect()).await);
    }
    let leaders = || Vec::from_iter((0..3).filter(|index| members[*index].leads()));
    let settled = async {
        let mut seen = Vec::new();
        // The key moves while the members meet.
        while seen.len() < 30 {
            seen.push(leaders());
            if seen[0].len() != 1 || seen.last() != seen.first() {
                seen.clear();
            }
            sleep(Duration::from_millis(100)).await;
        }
        seen[0][0]
    };
    let first = timeout(PATIENCE, settled).await.unwrap();
    members[first].is_cut_off.store(true, SeqCst);
    let taken_over = async {
        while leaders().iter().all(|leader| *leader == first) {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(PATIENCE, taken_over).await.unwrap();
    assert!(!members[first].leads());
    assert!(
        members[first]
            .state
            .lock()
            .unwrap()
            .as_ref()
            .unwrap()
            .may_act()
    );
}

struct Candidate {
    address: SocketAddr,
    is_cut_off: Arc<AtomicBool>,
    /// The state of the last job.
    state: Arc<Mutex<Option<KeyState>>>,
}

impl Candidate {
    async fn start(name: &str, join: Vec<String>) -> Candidate {
        let (listener, udp) = loop {
            let listener = TcpListener::bind(any_port()).await.unwrap();
            if let Ok(udp) = Udp::bind(listener.local_addr().unwrap()).await {
                break (listener, udp);
            }
        };
        let candidate = Candidate {
            address: udp.local_address(),
            is_cut_off: Arc::default(),
            state: Arc::default(),
        };
        let mut config = ClusterConfig::new("leaders", Node::new(name, candidate.address));
        config.join = join;
        let cable = Cable(udp, candidate.is_cut_off.clone());
        let (cluster, driver) = bind_with(config, Box::new(cable)).unwrap();
        tokio::spawn(driver.run());
        tokio::spawn(accept(listener, cluster.clone()));
        let last = candidate.state.clone();
        let job = move |_, state, _| {
            *last.lock().unwrap() = Some(state);
            async {}
        };
        tokio::spawn(Worker::new(cluster, "leader", [0]).run(job, std::future::pending::<()>()));
        candidate
    }

    fn leads(&self) -> bool {
        let state = self.state.lock().unwrap();
        state
            .as_ref()
            .is_some_and(|state| state.may_act() && state.has_majority(3))
    }
}

async fn accept(listener: TcpListener, cluster: Cluster) {
    while let Ok((stream, _)) = listener.accept().await {
        cluster.accept(stream).await;
    }
}

/// Drops all datagrams while its flag is set.
struct Cable(Udp, Arc<AtomicBool>);

#[async_trait::async_trait]
impl Transport for Cable {
    fn local_address(&self) -> SocketAddr {
        self.0.local_address()
    }

    async fn send(&self, to: SocketAddr, packet: &[u8]) -> io::Result<()> {
        match self.1.load(SeqCst) {
            true => Ok(()),
            false => self.0.send(to, packet).await,
        }
    }

    async fn receive(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        loop {
            let received = self.0.receive(buffer).await;
            if !self.1.load(SeqCst) {
                return received;
            }
        }
    }
}
