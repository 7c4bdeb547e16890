//! Tests of the store of refused data.

use alloy_system::{Account, Flow, Problem};

use super::store::{Store, page};
use super::*;
use crate::{Entry, RefusedFolder, Selection};

fn entries(folder: &RefusedFolder) -> Vec<Entry> {
    let numbers = folder.numbers().unwrap().into_iter();
    numbers
        .flat_map(|number| folder.read(number).unwrap())
        .collect()
}

#[tokio::test]
async fn refused_items_are_kept_with_the_answer_and_sent_again_after_a_restart() {
    let mut world = World::new().await;
    let store = Store::of(&mut world).await;
    let folder = RefusedFolder::of_log(&world.options.directory);
    store.refuse(|sample| match (sample.time, sample.index) {
        (1, 0) => Some((400, "no such tenant")),
        (1, 1) => Some((413, "")),
        (2, 0) => Some((400, "(err-mimir-label-invalid)")),
        _ => None,
    });
    let outbox = world.open().await;
    let sending = send(&outbox);
    for time in [1, 2] {
        outbox.accept(&[page(7, time, &["a"], 4)]).await.unwrap();
        bounded(outbox.flush(LONG)).await;
    }
    sending.stop().await;
    drop(outbox);
    let summary = |entry: &Entry| (entry.reason, entry.items(), entry.is_stored_in_part);
    let kept = || Vec::from_iter(entries(&folder).iter().map(summary));
    let others = [
        (Rejection::TooLarge, 1, false),
        (Rejection::Invalid, 4, true),
    ];
    assert_eq!(
        kept(),
        [(Rejection::Invalid, 1, false), others[0], others[1]]
    );
    assert_eq!(
        entries(&folder)[0].why,
        "status 400 Bad Request: no such tenant"
    );

    store.refuse(|_| None);
    let selection = Selection {
        reason: Some(Rejection::Invalid),
        has_stored_in_part: false,
    };
    folder.request(selection).unwrap();
    let outbox = world.open().await;
    let sending = send(&outbox);
    let is_done = async || folder.requested().unwrap().is_none().then_some(());
    eventually("the request is done", is_done).await;
    store.has(3).await;
    sending.stop().await;
    let stored = Vec::from_iter(store.stored().iter().map(|sample| sample.index));
    assert_eq!((stored, kept()), (vec![2, 3, 0], others.to_vec()));
}

#[tokio::test]
async fn data_that_is_sent_again_delays_no_fresh_data() {
    let mut world = World::new().await;
    world.options.batching.deadline = Duration::ZERO;
    let store = Store::of(&mut world).await;
    store.refuse(|_| Some((400, "")));
    let outbox = world.open().await;
    let sending = send(&outbox);
    accept(&outbox, 0..3).await;
    bounded(outbox.flush(LONG)).await;
    store.refuse(|sample| (sample.time < 3).then_some((503, "")));
    let requests = store.requests();
    let selection = Selection {
        reason: None,
        has_stored_in_part: false,
    };
    let folder = RefusedFolder::of_log(&world.options.directory);
    folder.request(selection).unwrap();
    store.gets(requests + 10).await;
    accept(&outbox, 3..6).await;
    store.has(3).await;
    store.refuse(|_| None);
    store.has(6).await;
    sending.stop().await;
    let times = Vec::from_iter(store.stored().iter().map(|sample| sample.time));
    assert_eq!(times, [3, 4, 5, 0, 1, 2]);
}

#[tokio::test]
async fn the_store_is_bounded_and_gives_its_space_to_the_log() {
    let mut world = World::new().await;
    world.options.batching.max_items = 1;
    (world.options.log.segment_bytes, world.options.log.max_bytes) = (64 << 10, Some(2 << 20));
    world.receiver.answer(Answer::Refuse(400));
    let folder = RefusedFolder::of_log(&world.options.directory);
    let account = Account::new("test".into(), Flow::Stores);
    let outbox = account.scope(world.open()).await;
    let sending = account.enter(|| send(&outbox));
    outbox
        .accept(&Vec::from_iter((0..40).map(large_record)))
        .await
        .unwrap();
    wait_for_count(&outbox, |metrics| &metrics.rejected_items, 40).await;
    bounded(outbox.flush(LONG)).await;
    let pieces = Vec::from_iter(entries(&folder).into_iter().flat_map(|entry| entry.pieces));
    let bytes: usize = pieces.iter().map(|piece| piece.body.len()).sum();
    assert!((64 << 10..=128 << 10).contains(&bytes), "{bytes}");
    assert_eq!(pieces.last().unwrap().newest_ms, 39, "the oldest went");
    let says_so = |problem: &Problem| problem.detail.contains("they were the oldest");
    assert!(account.problems().iter().any(says_so));

    world.receiver.down().await;
    // The log has room again when the segments of the refused records are removed.
    let is_empty = async || {
        while outbox.accept(&[large_record(40)]).await.is_ok() {}
        entries(&folder).is_empty().then_some(())
    };
    eventually("the store is empty", is_empty).await;
    sending.crash().await;
}

#[tokio::test]
async fn a_file_is_read_up_to_its_damage_and_a_broken_store_stops_nothing() {
    let mut world = World::new().await;
    world.options.batching.max_items = 1;
    world.receiver.answer(Answer::Refuse(400));
    let folder = RefusedFolder::of_log(&world.options.directory);
    let outbox = world.open().await;
    let sending = send(&outbox);
    accept(&outbox, 0..2).await;
    bounded(outbox.flush(LONG)).await;
    let file = folder.path().join("0000000000.data");
    let whole = std::fs::read(&file).unwrap();
    let first_bytes = 12 + u32::from_le_bytes(whole[..4].try_into().unwrap()) as usize;
    for place in 0..whole.len() {
        let mut changed = whole.clone();
        changed[place] ^= 0x41;
        for damaged in [&whole[..place], &changed] {
            std::fs::write(&file, damaged).unwrap();
            assert_eq!(
                entries(&folder).len(),
                usize::from(place >= first_bytes),
                "{place}"
            );
        }
    }
    std::fs::remove_dir_all(folder.path()).unwrap();
    std::fs::write(folder.path(), "no folder").unwrap();
    accept(&outbox, 2..4).await;
    wait_for_count(&outbox, |metrics| &metrics.rejected_items, 4).await;
    sending.stop().await;
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_full_volume_is_no_lasting_fault_of_the_folder() {
    for is_full in [true, false] {
        let world = World::new().await;
        world.receiver.answer(Answer::Refuse(400));
        let folder = RefusedFolder::of_log(&world.options.directory);
        let account = Account::new("test".into(), Flow::Stores);
        let outbox = account.scope(world.open()).await;
        let sending = account.enter(|| send(&outbox));
        accept(&outbox, 0..1).await;
        bounded(outbox.flush(LONG)).await;
        std::fs::remove_file(folder.path().join("0000000000.data")).unwrap();
        if is_full {
            let next = folder.path().join("0000000001.data");
            std::os::unix::fs::symlink("/dev/full", next).unwrap();
        } else {
            std::fs::remove_dir(folder.path()).unwrap();
            std::fs::write(folder.path(), "").unwrap();
        }
        accept(&outbox, 1..2).await;
        bounded(outbox.flush(LONG)).await;
        let listed = async || {
            let mut problems = account.problems().into_iter();
            problems.find(|problem| problem.title == "Refused data is not kept")
        };
        let problem = eventually("a problem is listed", listed).await;
        let blames_folder = problem.detail.starts_with("cannot use the folder");
        assert_eq!(blames_folder, !is_full, "{problem:?}");
        sending.stop().await;
    }
}
