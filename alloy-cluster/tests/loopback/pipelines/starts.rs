//! Tests of the start of a job: after a restart, on a shared node, and without a known progress.

use std::net::UdpSocket;
use std::time::Duration;

use alloy_cluster::delivery::AppendError;
use alloy_cluster::delivery::PipelineBuilder;
use alloy_cluster::membership::ProblemKind;
use alloy_cluster::{
    Departure, Error, Key, KeyRing, Membership, Outgoing, Output, Pipeline, StopSignal,
};
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::world::{TABLES, World, build, wait_until};

#[tokio::test]
async fn a_restart_with_the_folder_repeats_nothing_and_raises_the_epochs() {
    for replays in [false, true] {
        let world = World::with_rows(0);
        for _ in 0..2 {
            world.add_rows(700);
            let builder = world.builder("a");
            let builder = if replays {
                builder.with_replay()
            } else {
                builder
            };
            let member = world.start(builder).await;
            world.wait_for_rows(0..TABLES).await;
            let ending = member.leave().await;
            assert_eq!((ending.records_left, ending.records_lost), (0, 0));
        }
        world.assert_exact();
        let stored = world.stored.lock().unwrap();
        let (first, second) = stored.split_at(stored.len() / 2);
        let epoch = |record: &Outgoing| record.epoch;
        assert!(first.iter().map(epoch).max() < second.iter().map(epoch).min());
    }
}

#[tokio::test]
async fn two_pipelines_share_a_node_that_outlives_the_one_that_has_bound_it() {
    let (tables, views) = (World::with_rows(10), World::with_rows(20));
    let folder = tempfile::tempdir().unwrap();
    let mut owners = tables.cluster(["a", "b"], |builder| builder).await;
    let mut guests = Vec::new();
    for (name, owner) in ["a", "b"].into_iter().zip(&owners) {
        let builder = Pipeline::builder("views", folder.path().join(name)).with_copies();
        guests.push(
            views
                .start(builder.with_cluster(owner.cluster.clone()))
                .await,
        );
    }
    views.wait_for_rows(0..TABLES).await;

    owners[0].begin_leaving();
    wait_until("b has all tables", || {
        owners[1].status().owned_keys == TABLES
    })
    .await;
    // The first pipeline of a has ended well within this time.
    sleep(Duration::from_secs(3)).await;
    assert!(guests[0].status().owned_keys > 0);
    assert_eq!(
        guests.remove(0).leave().await.departure,
        Departure::HandedOver
    );
    assert_eq!(
        owners.remove(0).leave().await.departure,
        Departure::HandedOver
    );
    for world in [tables, views] {
        world.add_rows(5);
        world.wait_for_rows(0..TABLES).await;
        world.assert_exact();
    }
}

#[tokio::test]
async fn a_folder_in_use_and_a_member_without_a_name_are_refused() {
    let world = World::with_rows(0);
    let _first = build(world.builder("a")).await;
    let error = world.builder("a").build([(0, ())]).await.unwrap_err();
    assert!(matches!(error, Error::Store { .. }), "{error}");

    let folder = tempfile::tempdir().unwrap();
    let nameless = Pipeline::builder("tables", folder.path())
        .with_copies()
        .with_join(["127.0.0.1:1"]);
    let error = nameless.build([(0, ())]).await.unwrap_err();
    assert!(error.to_string().contains("with_node"), "{error}");
}

#[tokio::test]
async fn a_member_that_has_reached_nobody_starts_no_key_until_it_has() {
    let world = World::with_rows(10);
    let silent = UdpSocket::bind("127.0.0.1:0").unwrap();
    let builder = world.builder("a").with_join([silent.local_addr().unwrap()]);
    let a = world.start(builder).await;
    wait_until("all keys wait", || a.status().waiting_keys == TABLES).await;
    // This is longer than the wait after a meeting.
    sleep(Duration::from_secs(12)).await;
    assert_eq!(
        (a.status().waiting_keys, a.status().backlog_records),
        (TABLES, 0)
    );
    assert!(world.arrived().is_empty());

    let builder = world.builder("b").with_join([a.cluster.node().address]);
    let _b = world.start(builder).await;
    world.wait_for_rows(0..TABLES).await;
    world.assert_exact();
    wait_until("no key waits", || a.status().waiting_keys == 0).await;
}

#[tokio::test]
async fn jobs_that_ask_for_it_start_without_a_known_progress() {
    let world = World::with_rows(10);
    let silent = UdpSocket::bind("127.0.0.1:0").unwrap();
    let builder = world.builder("a").with_join([silent.local_addr().unwrap()]);
    let a = world.start(builder.with_unknown_progress()).await;
    wait_until("all rows are read", || {
        let status = a.status();
        status.backlog_records + status.stored_records == TABLES * 10
    })
    .await;
}

#[tokio::test]
async fn an_output_that_outlives_its_job_appends_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let builder = Pipeline::builder("tables", folder.path()).with_replay();
    let pipeline = builder.build([(0 as Key, "old")]).await.unwrap();
    let (handle, mut status) = (pipeline.handle(), pipeline.status());
    let (started, mut outputs) = mpsc::unbounded_channel();
    let job = move |_, output: Output, stop: StopSignal| {
        started.send(output).unwrap();
        async move { stop.requested().await }
    };
    let test = async {
        let old = outputs.recv().await.unwrap();
        old.append(vec!["row".into(); 3], "").await.unwrap();
        // The next job would read undelivered rows again.
        let stored = status.wait_for(|status| status.stored_records == 3);
        stored.await.map(drop).unwrap();
        handle.set_items([(0, "new")]);
        let new = outputs.recv().await.unwrap();
        let appended = old.append(vec!["row".into()], "").await;
        assert!(matches!(appended, Err(AppendError::NotOwner)));
        let appended = new.append(vec!["row".into()], vec![0; 65_536]).await;
        assert!(matches!(appended, Err(AppendError::ProgressTooLong(_))));
        assert_eq!(new.next_sequence(), 3);
    };
    pipeline.run(job, async |_| true, test).await.unwrap();
}

#[tokio::test]
async fn members_with_encryption_meet_only_those_that_have_their_key() {
    fn keys(byte: u8) -> KeyRing {
        KeyRing::new(std::num::NonZeroU8::MIN, [byte; 32])
    }
    let world = World::with_rows(1);
    let members = world
        .cluster(["a", "b"], |builder| builder.with_encryption(keys(1)))
        .await;
    let first = &members[0].cluster;
    let builder = world.builder("c").with_join([first.node().address]);
    let _stranger = world.start(builder.with_encryption(keys(2))).await;
    wait_until("the stranger is refused", || {
        first.refused() != Default::default()
    })
    .await;
    assert_eq!(first.view().members().len(), 2);

    let shared = world.builder("d").with_cluster(first.clone());
    let error = shared.with_encryption(keys(1)).build([(0, ())]).await;
    assert!(matches!(error, Err(Error::EncryptionOfSharedNode)));
}

#[tokio::test]
async fn only_members_with_another_mode_are_a_problem() {
    let world = World::with_rows(10);
    let mut members = world.cluster(["a", "b"], |one| one.with_replay()).await;
    let has_problem = |member: &super::world::Member| {
        let mut problems = member.cluster.problems().into_iter();
        problems.any(|problem| problem.kind == ProblemKind::OtherMode)
    };
    assert!(!members.iter().any(has_problem));
    let join = [members[0].cluster.node().address];
    members.push(world.start(world.builder("c").with_join(join)).await);
    wait_until("both sides name the other mode", || {
        has_problem(&members[2]) && members[..2].iter().any(has_problem)
    })
    .await;
}

#[tokio::test]
async fn only_jobs_that_ask_for_it_do_not_wait_for_the_members_from_before_a_restart() {
    let restart = async |choose: fn(PipelineBuilder) -> PipelineBuilder| {
        let world = World::with_rows(10);
        let members = world.cluster(["a", "b"], choose).await;
        // A member saves the list of the others within seconds.
        sleep(Duration::from_secs(3)).await;
        drop(members);
        sleep(Duration::from_secs(1)).await;
        let silent = UdpSocket::bind("127.0.0.1:0").unwrap();
        let builder = world.builder("a").with_join([silent.local_addr().unwrap()]);
        let a = world.start(choose(builder)).await;
        sleep(Duration::from_secs(8)).await;
        a.status().owned_keys
    };
    let owned = tokio::join!(
        restart(PipelineBuilder::with_unknown_progress),
        restart(|builder| builder)
    );
    assert_eq!(owned, (TABLES, 0));
}
