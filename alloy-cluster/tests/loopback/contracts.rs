//! Every implementation of `Membership`, `Transport` and `StateStore` in this crate fulfils its contract.

use std::net::SocketAddr;
use std::sync::Arc;

use alloy_cluster::membership::Solo;
use alloy_cluster::testing::{Udp, check_membership, check_state_store, check_transport};
use alloy_cluster::{
    ClusterConfig, LinkListen, Member, MemberList, Membership, Node, Phase, StateFolder, bind,
};

fn any_port() -> SocketAddr {
    ([127, 0, 0, 1], 0).into()
}

fn node() -> Node {
    Node {
        name: "me".into(),
        address: any_port(),
        incarnation: 1,
    }
}

#[tokio::test]
async fn solo_keeps_the_contract() {
    let me = Member::new(node());
    let solo = Arc::new(Solo::new(me));
    let waiting = solo.clone();
    let waiter = tokio::spawn(async move { waiting.changed(1).await });
    tokio::task::yield_now().await;
    check_membership(solo).await;
    assert!(
        waiter.await.expect("no panic").epoch() > 1,
        "a change wakes who waits"
    );
}

#[tokio::test]
async fn a_list_that_names_this_member_keeps_the_contract() {
    let list = MemberList::new("me");
    list.set(["me", "other"]);
    list.set_phase(Phase::Joining).await;
    check_membership(Arc::new(list)).await;
}

#[tokio::test]
async fn cluster_keeps_the_contract() {
    let config = ClusterConfig::new("contract", node());
    let (cluster, driver) = bind(config, any_port(), LinkListen::Own)
        .await
        .expect("loopback binds");
    let run = tokio::spawn(driver.run());
    check_membership(Arc::new(cluster.clone())).await;
    run.await.expect("the driver ends after the goodbye");
    cluster.set_phase(Phase::Active).await;
}

#[tokio::test]
async fn udp_keeps_the_contract() {
    let one = Udp::bind(any_port()).await.expect("loopback binds");
    let other = Udp::bind(any_port()).await.expect("loopback binds");
    let nowhere = {
        let gone = Udp::bind(any_port()).await.expect("loopback binds");
        alloy_cluster::Transport::local_address(&gone)
    };
    check_transport(&one, &other, nowhere).await;
}

#[test]
fn a_state_folder_keeps_the_contract() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    check_state_store(|| StateFolder::open(folder.path().join("new")).expect("it opens"));
}

#[tokio::test]
async fn what_does_not_fit_into_a_packet_is_refused() {
    let check = async |change: fn(&mut ClusterConfig), expected: &str| {
        let mut config = ClusterConfig::new("name", node());
        change(&mut config);
        let error = bind(config, any_port(), LinkListen::Own)
            .await
            .expect_err("it is refused");
        assert!(error.to_string().contains(expected), "{error}");
    };
    check(|config| config.name = String::new(), "cluster name").await;
    check(
        |config| config.node.name = "x".repeat(200).as_str().into(),
        "node name",
    )
    .await;
    check(|config| config.zone = "x".repeat(65), "zone").await;
    check(|config| config.version = "x".repeat(33), "version").await;
    check(|config| config.metadata = vec![0; 513], "metadata").await;
    check(|config| config.weight = 0, "weight").await;
}
