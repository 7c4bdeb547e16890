//! The program in the guide of 0.1.0.

use alloy_cluster::{
    ClusterConfig, LinkListen, Membership, Node, Phase, Rendezvous, Sharder, bind,
};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), alloy_cluster::Error> {
    // A name is unique, and the same after a restart; the larger incarnation of a name wins.
    let node = Node {
        name: "worker-0".into(),
        address: ([127, 0, 0, 1], 0).into(),
        incarnation: 1,
    };
    let mut config = ClusterConfig::new("my-service", node);
    config.join = vec![]; // addresses or names of others
    let listen: std::net::SocketAddr = ([127, 0, 0, 1], 0).into();
    let (cluster, driver) = bind(config, listen, LinkListen::Own).await?;
    let running = tokio::spawn(driver.run());

    // Until a member is active it owns nothing: say so when you are ready to work.
    cluster.set_phase(Phase::Active).await;
    let view = cluster.view();
    let mine = |key: u64| {
        Rendezvous
            .owner(key, &view)
            .is_some_and(|index| view.members()[index].node.name == *cluster.me())
    };
    assert!((0..100).all(mine)); // nobody else is there

    cluster.leave().await;
    running.await.ok();
    Ok(())
}

#[test]
fn it_runs() {
    main().expect("it ends well");
}
