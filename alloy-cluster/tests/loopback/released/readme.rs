//! The program in the README of 0.1.0.

use alloy_cluster::{
    ClusterConfig, LinkListen, Membership, Node, Phase, Rendezvous, Sharder, bind,
};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), alloy_cluster::Error> {
    let node = Node {
        name: "alloy-0".into(),
        address: ([127, 0, 0, 1], 0).into(),
        incarnation: 1,
    };
    let mut config = ClusterConfig::new("telemetry", node);
    config.join = vec![]; // The names or addresses of others.
    let listen: std::net::SocketAddr = ([127, 0, 0, 1], 0).into();
    let (cluster, driver) = bind(config, listen, LinkListen::Own).await?;
    let running = tokio::spawn(driver.run());

    cluster.set_phase(Phase::Active).await;
    let view = cluster.view();
    let owner = Rendezvous
        .owner(42, &view)
        .map(|index| &view.members()[index].node.name);
    assert_eq!(owner, Some(cluster.me()));

    cluster.leave().await;
    running.await.ok();
    Ok(())
}

#[test]
fn it_runs() {
    main().expect("it ends well");
}
