//! Links that lead to a node of another installation.

use alloy_cluster::{Cluster, ClusterConfig, LinkListen, Membership, Node, bind};
use bytes::Bytes;
use tokio::net::TcpListener;
use tokio::time::timeout;

use super::{PATIENCE, any_port, until};

async fn start(installation: &str, name: &str, join: Vec<String>) -> Cluster {
    let config = ClusterConfig {
        join,
        ..ClusterConfig::new("loopback", Node::new(name, any_port()))
    };
    let (cluster, mut driver) = bind(config, any_port(), LinkListen::Shared)
        .await
        .expect("loopback binds");
    driver.set_installation(installation);
    tokio::spawn(driver.run());
    cluster
}

/// Returns a node, and the listener for its links. The test decides who gets them.
async fn start_with_listener(installation: &str, name: &str) -> (Cluster, TcpListener) {
    loop {
        let cluster = start(installation, name, Vec::new()).await;
        // Another program may have the TCP port with this number.
        if let Ok(listener) = TcpListener::bind(cluster.node().address).await {
            return (cluster, listener);
        }
    }
}

#[tokio::test]
async fn a_link_is_refused_by_another_installation_and_taken_by_its_own() {
    let (member, listener) = start_with_listener("ours", "member").await;
    let sender = start("ours", "sender", vec![member.node().address.to_string()]).await;
    let stranger = start("theirs", "member", Vec::new()).await;
    until(&sender, "sees two", |view| view.members().len() == 2).await;
    let send = async {
        loop {
            sender.send(member.me(), "words", Bytes::from_static(b"ours"));
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    };
    let mut received = member.incoming().expect("taken once");
    let mut leaked = stranger.incoming().expect("taken once");
    let pass_links = async {
        // The sender connects again only if the stranger has closed the first link.
        stranger
            .accept(listener.accept().await.expect("a link").0)
            .await;
        loop {
            member
                .accept(listener.accept().await.expect("a link").0)
                .await;
        }
    };
    tokio::select! {
        biased;
        message = leaked.recv() => panic!("the stranger has received {message:?}"),
        message = timeout(PATIENCE, received.recv()) => {
            assert_eq!(message.expect("in time").expect("it runs").channel, "words");
        }
        () = send => {}
        () = pass_links => {}
    }
}
