//! Tests of pipelines that get their members, their sharder or their logs from the program.

use std::future::{pending, ready};
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use alloy_cluster::delivery::{AppendError, PipelineBuilder};
use alloy_cluster::{
    Error, Key, MemberList, Membership, Outgoing, Output, Pipeline, Rank, Rendezvous, Sharder,
    StopSignal, View,
};
use alloy_wal::{FaultyStorage, Log, MemoryLog};

use super::world::{TABLES, World, build, wait_until};
use crate::any_port;

/// Gives all keys to one member.
struct Together;

impl Sharder for Together {
    fn rank(&self, _key: Key, view: &View, count: usize, out: &mut Rank) {
        Rendezvous.rank(0, view, count, out);
    }
}

/// Appends a row, and waits for its delivery, as the recipe for an outbox table does.
async fn drain(_: Key, output: Output, stop: StopSignal) -> Result<(), AppendError> {
    while !stop.is_requested_within(Duration::from_millis(50)).await {
        let row = (output.next_sequence(), "row");
        output.append_at(vec![row]).await?;
        output.delivered().await?;
    }
    Ok(())
}

#[tokio::test]
async fn the_builder_uses_the_sharder_and_the_logs_that_it_gets() {
    let (world, opened) = (World::with_rows(10), Arc::new(AtomicUsize::new(0)));
    let builder = |name| {
        let opened = opened.clone();
        let builder = world.builder(name).with_replay().with_sharder(Together);
        builder.with_wal(move |_, options| {
            opened.fetch_add(1, SeqCst);
            MemoryLog::new(options)
        })
    };
    let a = world.start(builder("a")).await;
    let b = builder("b").with_join([a.cluster.node().address]);
    let b = world.start(b).await;
    wait_until("one of two members has all tables", || {
        let shares = [a.status().owned_keys, b.status().owned_keys];
        let view = a.cluster.view();
        let are_active = |key| Rendezvous.owner(key, &view) == Some(1);
        (0..TABLES).any(are_active) && [[TABLES, 0], [0, TABLES]].contains(&shares)
    })
    .await;
    world.add_rows(10);
    world.wait_for_rows(0..TABLES).await;
    world.assert_exact();
    assert_eq!(opened.load(SeqCst), 2);
    assert_eq!(a.status().owned_keys.min(b.status().owned_keys), 0);
}

#[tokio::test]
async fn the_keys_follow_a_list_of_members() {
    let (folder, list) = (tempfile::tempdir().unwrap(), MemberList::new("a"));
    let builder = Pipeline::builder("tables", folder.path()).with_positions();
    let pipeline = build(builder.with_members(list.clone())).await;
    let (handle, status) = (pipeline.handle(), pipeline.status());
    let stored = Arc::new(Mutex::new(Vec::new()));
    let sink = stored.clone();
    let sink = move |records: Vec<Outgoing>| {
        sink.lock()
            .unwrap()
            .extend(records.iter().map(|record| record.key));
        ready(true)
    };
    tokio::spawn(pipeline.try_run(drain, sink, pending::<()>()));
    let wait_for_share = async |keys: Key| {
        let view = list.view();
        let owner = |key| {
            Some(
                view.members()[Rendezvous.owner(key, &view)?]
                    .node
                    .name
                    .clone(),
            )
        };
        let mine = Vec::from_iter((0..keys).filter(|key| owner(*key) == Some("a".into())));
        wait_until("the jobs follow", || {
            handle.job_stats().running == mine.len()
        })
        .await;
        stored.lock().unwrap().clear();
        wait_until("each job delivers", || {
            mine.iter().all(|key| stored.lock().unwrap().contains(key))
        })
        .await;
        assert!(stored.lock().unwrap().iter().all(|key| mine.contains(key)));
        for key in 0..keys {
            assert_eq!(handle.key_report(key).unwrap().owner, owner(key));
        }
        mine.len() as Key
    };
    assert_eq!(wait_for_share(TABLES).await, 0);
    list.set(["a"]);
    assert_eq!(wait_for_share(TABLES).await, TABLES);
    list.set(["a", "b"]);
    assert!((1..TABLES).contains(&wait_for_share(TABLES).await));
    handle.set_keys(0..20);
    (20..30).for_each(|key| handle.insert_key(key));
    wait_for_share(30).await;
    list.set(["a"]);
    assert_eq!(wait_for_share(30).await, 30);
    assert_eq!(status.borrow().lost_records, 0);
}

#[tokio::test]
async fn a_missing_mode_and_a_list_that_is_not_safe_are_refused_before_a_file_is_made() {
    let folder = tempfile::tempdir().unwrap();
    let builder = || Pipeline::builder("tables", folder.path().join("data"));
    let error = async |builder: PipelineBuilder| builder.build([(0, ())]).await.unwrap_err();
    assert!(matches!(error(builder()).await, Error::NoMode));
    let listed = || builder().with_members(MemberList::new("a"));
    for (builder, advice) in [
        (listed().with_copies(), "needs with_positions"),
        (listed().with_replay(), "needs with_positions"),
        (
            listed().with_positions().with_node("a", any_port()),
            "leave out",
        ),
    ] {
        assert!(error(builder).await.to_string().contains(advice));
    }
    assert!(!folder.path().join("data").exists());
}

#[tokio::test]
async fn a_full_volume_shows_with_its_cause_until_it_has_room_again() {
    let (folder, volume) = (
        tempfile::tempdir().unwrap(),
        Arc::new(FaultyStorage::new(1)),
    );
    volume.set_capacity(Some(1 << 20));
    let storage = volume.clone();
    let builder = Pipeline::builder("tables", folder.path()).with_positions();
    let builder = builder.with_wal(move |_, options| Log::open_on(storage.clone(), options));
    let pipeline = builder.build([(1, 1)]).await.unwrap();
    let (handle, status) = (pipeline.handle(), pipeline.status());
    tokio::spawn(pipeline.try_run(drain, |_| ready(true), pending::<()>()));
    let names_cause = |error: Option<String>| {
        let cause = std::io::Error::from(std::io::ErrorKind::StorageFull).to_string();
        error.is_some_and(|error| error.contains(&cause))
    };
    wait_until("the backlog ages", || {
        status.borrow().backlog_age > Duration::from_secs(2)
    })
    .await;
    let full = status.borrow().clone();
    assert_eq!((full.backlog_records, full.stored_records), (1, 0));
    assert!(names_cause(full.last_error.clone()), "{full:?}");
    assert!(names_cause(handle.key_report(1).unwrap().last_error));

    // The append of another key gets the same cause.
    handle.insert_key(2);
    wait_until("its job fails", || status.borrow().failing_jobs == 1).await;
    assert!(names_cause(handle.key_report(2).unwrap().last_error));

    volume.set_capacity(None);
    wait_until("the alert ends", || {
        let status = status.borrow();
        status.stored_records > 0 && status.backlog_age < Duration::from_secs(1)
    })
    .await;
}
