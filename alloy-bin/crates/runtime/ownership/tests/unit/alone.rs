//! A member with a new volume waits for the members to whom its join addresses may lead.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::{LOOPBACK, PATIENCE, flags};
use crate::{ClusterFlags, Joined, OwnPositions, Sharing, StartOptions, Turn, start};

use alloy_formats::telemetry::Labels;

#[tokio::test]
async fn targets_wait_for_the_isolation_time_and_files_until_nobody_is_expected() {
    let (stop, folder) = (CancellationToken::new(), tempfile::tempdir().unwrap());
    // The file is missing, so the lookup fails.
    let addresses = folder.path().join("addresses");
    let flags = ClusterFlags {
        enabled: true,
        gossip_listen: Some(LOOPBACK.into()),
        join_addresses: vec![format!("file+{}", addresses.display())],
        ..flags()
    };
    let began = Instant::now();
    let options = StartOptions {
        is_newcomer: true,
        ..StartOptions::new(&flags, "host", LOOPBACK.into())
    };
    let Joined {
        ownership, member, ..
    } = start(options).await.unwrap();
    tokio::spawn(member.run(stop.clone()));
    let targets = ownership.shard("targets", Sharing::Clustered);
    targets.set_keys(vec![(1, "target")]);
    let mut files = ownership.shard_of_logs("files", Sharing::Clustered, folder.path());
    files.restore(OwnPositions::default);
    let path: Arc<str> = "/a.log".into();
    files.set_files([(2, &path, &Labels::new([("job", "a")]))].into_iter());

    ownership.activate().await;
    let isolation = flags.timing.timing().isolation_patience;
    assert!(began.elapsed() + Duration::from_secs(1) >= isolation);
    let turn = timeout(PATIENCE, targets.next()).await;
    assert!(matches!(turn, Ok(Turn::Start { .. })));
    // The default wait of the library is 10 s.
    let (ready, turn) = tokio::join!(
        timeout(Duration::from_secs(12), ownership.wait_while_alone()),
        timeout(Duration::from_secs(12), files.next()),
    );
    assert!(ready.is_err() && turn.is_err());

    std::fs::write(&addresses, &ownership.peers()[0].address).unwrap();
    let ready = timeout(PATIENCE, ownership.wait_while_alone()).await;
    let turn = timeout(PATIENCE, files.next()).await;
    assert!(ready.is_ok() && matches!(turn, Ok(Turn::Start { .. })));
    stop.cancel();
}
