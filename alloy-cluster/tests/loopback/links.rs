//! The TCP links of a node that the others have declared down.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use alloy_cluster::testing::Udp;
use alloy_cluster::{Cluster, ClusterConfig, Membership, Node, Transport, bind_with};
use bytes::Bytes;
use tokio::net::{TcpListener, TcpStream};

use super::any_port;
use super::members::{lock, wait_until};

/// A transport that drops all packets that it should send, while the flag is set.
struct Lossy(Udp, Arc<AtomicBool>);

#[async_trait::async_trait]
impl Transport for Lossy {
    fn local_address(&self) -> SocketAddr {
        self.0.local_address()
    }

    async fn send(&self, to: SocketAddr, packet: &[u8]) -> io::Result<()> {
        match self.1.load(Ordering::Relaxed) {
            true => Ok(()),
            false => self.0.send(to, packet).await,
        }
    }

    async fn receive(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.0.receive(buffer).await
    }
}

struct Peer {
    cluster: Cluster,
    drops_packets: Arc<AtomicBool>,
    /// A second handle of each incoming link. The sender therefore never sees its end, as when the network loses that.
    links: Arc<Mutex<Vec<std::net::TcpStream>>>,
}

impl Peer {
    async fn start(name: &str, join: &[&Peer]) -> Peer {
        let (listener, udp) = loop {
            let listener = TcpListener::bind(any_port()).await.expect("loopback binds");
            // A port that is free for TCP may be used for UDP.
            if let Ok(udp) = Udp::bind(listener.local_addr().expect("bound")).await {
                break (listener, udp);
            }
        };
        let addresses = join.iter().map(|other| other.cluster.node().address);
        let config = ClusterConfig {
            join: addresses.map(|address| address.to_string()).collect(),
            ..ClusterConfig::new("links", Node::new(name, udp.local_address()))
        };
        let drops_packets = Arc::new(AtomicBool::new(false));
        let transport = Box::new(Lossy(udp, drops_packets.clone()));
        let (cluster, driver) = bind_with(config, transport).expect("the names are short");
        tokio::spawn(driver.run());
        let links = Arc::new(Mutex::new(Vec::new()));
        let (accepting, kept) = (cluster.clone(), links.clone());
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let stream = stream.into_std().expect("a socket");
                lock(&kept).push(stream.try_clone().expect("a second handle"));
                let stream = TcpStream::from_std(stream).expect("a socket");
                accepting.accept(stream).await;
            }
        });
        Peer {
            cluster,
            drops_packets,
            links,
        }
    }

    fn members(&self) -> usize {
        self.cluster.view().members().len()
    }
}

#[tokio::test]
async fn only_a_node_that_was_declared_down_opens_new_links() {
    let b = Peer::start("b", &[]).await;
    let (a, c) = (Peer::start("a", &[&b]).await, Peer::start("c", &[&b]).await);
    let mut incoming = b.cluster.incoming().expect("taken once");
    let mut reaches_b = async |sender: &Peer, text: &'static str| {
        wait_until(text, || {
            let payload = Bytes::from_static(text.as_bytes());
            sender.cluster.send(b.cluster.me(), "test", payload);
            std::iter::from_fn(|| incoming.try_recv().ok()).any(|one| one.payload == text)
        })
        .await;
    };
    wait_until("all meet", || [&a, &b, &c].map(Peer::members) == [3; 3]).await;
    reaches_b(&a, "a reaches b").await;
    reaches_b(&c, "c reaches b").await;
    let links_before = lock(&b.links).len();

    // The node still hears the others, so it does not count as cut off.
    a.drops_packets.store(true, Ordering::Relaxed);
    wait_until("b declares a down", || b.members() == 2).await;
    a.drops_packets.store(false, Ordering::Relaxed);
    reaches_b(&a, "a reaches b again").await;
    reaches_b(&c, "c still reaches b").await;
    assert_eq!(lock(&b.links).len(), links_before + 1);
}
