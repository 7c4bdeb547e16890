//! Tests of the positions in shared logs.

use std::sync::Arc;

use tokio_util::sync::CancellationToken;

use super::{LOOPBACK, PATIENCE, clustered, flags, joining};
use crate::{ClusterFlags, Inherited, Joined, OwnPositions, Sharing, StartOptions, Turn, start};
use alloy_formats::telemetry::Labels;

#[tokio::test]
async fn a_member_that_leaves_tells_its_positions_after_its_component_has_ended() {
    let stop = CancellationToken::new();
    let folders = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    // This member never becomes active, so the other one owns the file.
    let flags = ClusterFlags {
        enabled: true,
        gossip_listen: Some(LOOPBACK.into()),
        ..flags()
    };
    let Joined {
        ownership: leaving,
        member,
        ..
    } = start(StartOptions::new(&flags, "host", LOOPBACK.into()))
        .await
        .unwrap();
    tokio::spawn(member.run(stop.clone()));
    let mut ended = leaving.shard_of_logs("files", Sharing::Clustered, folders[0].path());
    let mut positions = OwnPositions::default();
    positions.add_file(1, "/a.log", b"position", 5);
    ended.restore(|| positions);
    leaving.begin_leaving(tokio::time::Instant::now() + 6 * PATIENCE);
    ended.close().await;

    let staying = clustered("staying", joining(&leaving), &stop).await;
    let mut shard = staying.shard_of_logs("files", Sharing::Clustered, folders[1].path());
    shard.restore(OwnPositions::default);
    let path: Arc<str> = "/a.log".into();
    shard.set_files([(2, &path, &Labels::new([("job", "new")]))].into_iter());
    let turn = tokio::time::timeout(3 * PATIENCE, shard.next())
        .await
        .expect("the file starts");
    let Turn::Start {
        key: 2,
        state: Some(state),
        ..
    } = turn
    else {
        panic!("{turn:?}")
    };
    assert_eq!(Inherited::decode(&state).custody, Some("position".into()));
    stop.cancel();
}
