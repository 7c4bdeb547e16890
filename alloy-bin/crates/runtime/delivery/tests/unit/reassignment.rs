//! The undelivered data of an endpoint whose URL or name has changed, and of an endpoint that was
//! removed.

use super::*;

fn block(url: &str, name: Option<&str>) -> EndpointBlock {
    EndpointBlock {
        url: url.to_owned(),
        name: name.map(str::to_owned),
        headers: Default::default(),
        timeout: PATIENCE,
        http: Default::default(),
    }
}

/// Opens the outboxes of a component with these endpoints, as a start of the agent or a reload
/// does.
async fn open(world: &World, blocks: &[&EndpointBlock]) -> (Vec<Outbox>, Vec<Unowned>) {
    let storage = world.folder.path().join("component");
    let unowned = eventually("the logs are free", async || {
        EndpointBlock::find_logs(&storage, blocks.iter().copied()).ok()
    })
    .await;
    let outboxes = blocks.iter().map(|block| {
        let Options {
            retry,
            batching,
            log,
            ..
        } = world.options.clone();
        let wal = WalSettings {
            limits: log,
            ..WalSettings::default()
        };
        let options = block.options(&REMOTE_WRITE_HEADERS, retry, batching, &wal, &storage);
        Outbox::open(options.expect("valid")).expect("a log")
    });
    (outboxes.collect(), unowned)
}

/// Leaves these records undelivered in the log of each endpoint.
async fn leave(world: &World, blocks: &[&EndpointBlock], numbers: std::ops::Range<i64>) {
    let (outboxes, _) = open(world, blocks).await;
    for outbox in outboxes {
        accept(&outbox, numbers.clone()).await;
    }
}

#[tokio::test]
async fn what_waits_goes_to_the_endpoint_whose_url_or_name_was_corrected() {
    let world = World::new().await;
    let url = world.receiver.write_url();
    let wrong = format!("{url}?tenant=1");
    let elsewhere = "http://elsewhere.invalid/push";
    let cases = [
        (block(&wrong, None), block(&url, None)),
        (block(elsewhere, None), block(&url, None)),
        (block(elsewhere, Some("a")), block(&url, None)),
        (block(&url, None), block(&url, Some("b"))),
        (block(&url, Some("b")), block(&url, Some("c"))),
    ];
    for (number, (before, after)) in (0..).zip(&cases) {
        let numbers = 10 * number..10 * number + 10;
        leave(&world, &[before], numbers.clone()).await;
        let (outboxes, unowned) = open(&world, &[after]).await;
        assert!(unowned.is_empty(), "{unowned:?}");
        assert_eq!(outboxes[0].log().lag_records, 10, "case {number}");
        let sending = send(&outboxes[0]);
        bounded(outboxes[0].flush(LONG)).await;
        sending.stop().await;
        assert!(
            arrived(&world.receiver, 7).ends_with(&Vec::from_iter(numbers)),
            "case {number}"
        );
    }
}

#[tokio::test]
async fn only_records_keep_a_log_without_an_endpoint_from_counting_as_delivered() {
    use crate::wal::unowned::{Content, content};
    let world = World::new().await;
    let url = world.receiver.write_url();
    let (done, behind) = (block(&url, Some("done")), block(&url, Some("behind")));
    leave(&world, &[&done, &behind], 0..10).await;
    let (outboxes, _) = open(&world, &[&done, &behind]).await;
    let sending = send(&outboxes[0]);
    bounded(outboxes[0].flush(LONG)).await;
    sending.stop().await;
    drop(outboxes);
    let wal = world.folder.path().join("component/wal");
    let log = wal.join("done");
    for name in ["lanes", "a file of a later version"] {
        std::fs::write(log.join(name), "1").expect("writable");
    }
    std::fs::create_dir_all(log.join("adopted")).expect("writable");
    let is_delivered = async || (content(&log) == Content::Delivered).then_some(());
    eventually("the log counts as delivered", is_delivered).await;

    let set_aside = log.join("00000000000000000000.wal.damaged");
    std::fs::write(&set_aside, "records").expect("writable");
    assert!(content(&log).waiting().is_some());
    std::fs::remove_file(set_aside).expect("there");

    std::fs::rename(wal.join("behind"), log.join("adopted/other")).expect("writable");
    let waiting = content(&log).waiting().expect("the inner log has records");
    assert_eq!(Unowned { path: log, waiting }.records(), 10);
}

#[tokio::test]
async fn what_waits_for_an_endpoint_that_is_gone_stays_and_is_reported() {
    let world = World::new().await;
    let url = world.receiver.write_url();
    let (gone, other) = (block("http://gone.invalid/push", None), block(&url, None));
    leave(&world, &[&gone, &other], 0..10).await;
    let (outboxes, unowned) = open(&world, &[&other]).await;
    let [log] = unowned.as_slice() else {
        panic!("one log has no endpoint: {unowned:?}")
    };
    let said = log.to_string();
    assert!(
        said.contains("10 records") && said.contains("set name = \"gone.invalid-"),
        "{said}"
    );

    let logs = UnownedLogs::new(world.folder.path().to_owned());
    let shown = || {
        let mut page = Page::default();
        logs.collect(&mut page);
        page.render()
    };
    logs.look();
    assert!(
        shown().contains("alloy_wal_unowned_logs 0\n"),
        "it may be on its way to another component"
    );
    logs.look();
    assert!(
        shown().contains("alloy_wal_unowned_logs 1\n"),
        "{}",
        shown()
    );
    assert!(
        shown().contains("alloy_wal_unowned_records{log=\"component/wal/gone.invalid-"),
        "{}",
        shown()
    );
    assert_eq!(shown().matches("} 10\n").count(), 1, "{}", shown());
    drop(outboxes);

    // The marked log is not assigned when the other endpoint is corrected, and is used again when
    // an endpoint with its name returns.
    let corrected = block(&format!("{url}?tenant=1"), None);
    let (outboxes, unowned) = open(&world, &[&corrected]).await;
    assert_eq!((outboxes[0].log().lag_records, unowned.len()), (10, 1));
    drop(outboxes);
    let (outboxes, unowned) = open(&world, &[&corrected, &gone]).await;
    assert_eq!((outboxes[1].log().lag_records, unowned.len()), (10, 0));
}

#[tokio::test]
async fn the_log_of_an_endpoint_that_has_everything_is_removed_with_it() {
    let world = World::new().await;
    let url = world.receiver.write_url();
    let (gone, other) = (block(&url, Some("gone")), block(&url, Some("other")));
    let (outboxes, _) = open(&world, &[&gone, &other]).await;
    accept(&outboxes[0], 0..10).await;
    let sending = send(&outboxes[0]);
    bounded(outboxes[0].flush(LONG)).await;
    sending.stop().await;
    drop(outboxes);
    let wal = world.folder.path().join("component/wal");
    assert!(wal.join("gone").exists());
    let (_outboxes, unowned) = open(&world, &[&other]).await;
    assert!(
        unowned.is_empty() && !wal.join("gone").exists(),
        "{unowned:?}"
    );
}

#[tokio::test]
async fn what_cannot_be_read_or_is_no_log_is_left_alone() {
    let world = World::new().await;
    let (gone, other) = (
        block("http://a.invalid", Some("gone")),
        block("http://b.invalid", Some("other")),
    );
    leave(&world, &[&gone, &other], 0..10).await;
    let wal = world.folder.path().join("component/wal");
    std::fs::create_dir(wal.join("notes")).unwrap();
    std::fs::write(wal.join("notes/text"), "somebody's").unwrap();
    for entry in std::fs::read_dir(wal.join("gone")).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|extension| extension == "wal") {
            std::fs::write(path, [7; 5000]).unwrap();
        }
    }
    // This must also hold with a new endpoint that could be mistaken for the successor of a folder
    // that is not a log.
    let (outboxes, unowned) = open(&world, &[&other]).await;
    assert_eq!(unowned.len(), 1, "{unowned:?}");
    drop(outboxes);
    let (_outboxes, unowned) = open(&world, &[&other, &block("http://c.invalid", None)]).await;
    assert_eq!(unowned.len(), 1, "{unowned:?}");
    assert!(wal.join("gone").exists() && wal.join("notes/text").exists());
}
