//! A node gets the address of a member that has died. An address is no identity, so it joins that member's cluster only if it
//! belongs there.

use std::net::SocketAddr;
use std::time::Duration;

use alloy_cluster::membership::Hint;
use alloy_cluster::{Cluster, ClusterConfig, LinkListen, Membership, Node, bind};
use bytes::Bytes;
use tokio::task::JoinHandle;

use super::{any_port, until};

/// Time in which each member has tried to reach a dead one at least twice, by UDP and by TCP.
const TRIES: Duration = Duration::from_secs(12);

fn config(name: &str, address: SocketAddr, join: &[&Cluster]) -> ClusterConfig {
    let join = join.iter().map(|other| other.node().address.to_string());
    ClusterConfig {
        join: join.collect(),
        ..ClusterConfig::new("loopback", Node::new(name, address))
    }
}

async fn start(config: ClusterConfig) -> (Cluster, JoinHandle<()>) {
    let address = config.node.address;
    let bound = bind(config, address, LinkListen::Own).await;
    let (cluster, mut driver) = bound.expect("loopback binds");
    driver.set_checks(Duration::ZERO, Duration::from_millis(500));
    (cluster, tokio::spawn(driver.run()))
}

/// Returns the first member of a cluster, and the address of its second one, `a1`, which has died.
async fn survivor() -> (Cluster, SocketAddr) {
    let (first, _) = start(config("a0", any_port(), &[])).await;
    let (second, running) = start(config("a1", any_port(), &[&first])).await;
    until(&first, "sees two", |view| view.members().len() == 2).await;
    running.abort();
    running.await.expect_err("it is aborted");
    (first, second.node().address)
}

fn addresses(cluster: &Cluster) -> Vec<SocketAddr> {
    let view = cluster.view();
    Vec::from_iter(view.members().iter().map(|member| member.node.address))
}

#[tokio::test]
async fn a_stranger_at_the_address_of_a_dead_member_stays_in_its_own_cluster() {
    let stays_apart = async |names: [&str; 2]| {
        let (neighbour, _) = start(config(names[0], any_port(), &[])).await;
        let (survivor, address) = survivor().await;
        let (heir, _) = start(config(names[1], address, &[&neighbour])).await;
        tokio::time::sleep(TRIES).await;
        assert_eq!(addresses(&survivor), [survivor.node().address], "{names:?}");
        assert_eq!(addresses(&heir), [neighbour.node().address, address]);
        assert_eq!((survivor.problems(), heir.problems()), (vec![], vec![]));
    };
    tokio::join!(stays_apart(["b0", "b1"]), stays_apart(["a0", "a1"]));
}

#[tokio::test]
async fn a_stranger_without_a_cluster_gets_no_message_for_a_dead_member() {
    let (survivor, address) = survivor().await;
    let (heir, _) = start(config("b", address, &[])).await;
    let mut incoming = heir.incoming().expect("taken once");
    assert_eq!(addresses(&survivor).len(), 2, "the death is not known yet");
    survivor.send(&"a1".into(), "backlog", Bytes::from_static(b"ours"));
    let leaked = tokio::time::timeout(TRIES, incoming.recv()).await;
    assert!(leaked.is_err(), "{leaked:?}");
    assert_eq!((addresses(&survivor).len(), addresses(&heir).len()), (1, 1));
}

#[tokio::test]
async fn a_member_that_returns_is_found_although_its_join_addresses_lead_nowhere() {
    for join in [vec![], vec!["127.0.0.1:1".to_owned()]] {
        let (survivor, address) = survivor().await;
        let (returned, _) = start(ClusterConfig {
            join,
            ..config("a1", address, &[])
        })
        .await;
        until(&returned, "is found", |view| view.members().len() == 2).await;
        drop(survivor);
    }
}

#[tokio::test]
async fn a_hint_leads_only_to_the_member_that_it_names() {
    for (name, members) in [("a1", 2), ("b", 1)] {
        let (survivor, address) = survivor().await;
        let hint = Hint::of(&survivor.view(), survivor.me());
        drop(survivor);
        let (heir, _) = start(config(name, address, &[])).await;
        let (_restarted, _) = start(ClusterConfig {
            hint,
            ..config("a0", any_port(), &[])
        })
        .await;
        let met = tokio::time::timeout(Duration::from_secs(3), heir.changed(heir.view().epoch()));
        let _may_stay_alone = met.await;
        assert_eq!(addresses(&heir).len(), members, "{name}");
    }
}
