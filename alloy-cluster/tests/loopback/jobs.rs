//! Jobs that hang, block, panic or need time to stop, and the items that jobs get.

use std::future::pending;
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use alloy_cluster::jobs::WorkerReportKind;
use alloy_cluster::{Departure, HandoverOptions, Key, StableKey, Worker};

use crate::members::{Counts, KEYS, Member, Running, keys, lock, wait_until, wait_until_shared};

const SHORT: Duration = Duration::from_millis(300);

/// Runs a worker whose jobs save a state, and then never return.
fn run_hanging(worker: Worker, counts: &Counts) -> Running {
    let counts = counts.clone();
    Running::start(worker, move |_, state, _| {
        counts.begin(&state);
        pending()
    })
}

fn is_abort(kind: &WorkerReportKind) -> bool {
    matches!(kind, WorkerReportKind::JobAborted { .. })
}

#[tokio::test]
async fn a_hanging_job_is_aborted_before_its_next_owner_starts_and_its_key_can_come_back() {
    let worker = |member: &Member| {
        let options = HandoverOptions {
            claim_patience: Duration::from_secs(8),
            ..HandoverOptions::default()
        };
        member.worker("w").with_options(options)
    };
    let (counts, a) = (Counts::default(), Member::start("a", &[]).await);
    let hanging = run_hanging(worker(&a), &counts);
    wait_until_shared(&[&hanging]).await;
    let other = counts.run(worker(&Member::start("b", &[&a]).await));
    wait_until_shared(&[&hanging, &other]).await;
    let moved = other.jobs();
    assert_eq!(hanging.handle.job_stats().aborted, moved as u64);
    wait_until("each abort is reported", || a.reports(is_abort) == moved).await;
    assert_eq!(other.end().await.unwrap(), Departure::HandedOver);
    wait_until_shared(&[&hanging]).await;
    counts.assert_exact();
}

#[tokio::test]
async fn a_member_with_hanging_jobs_departs_at_its_deadline_and_hands_over_their_last_states() {
    let (counts, a) = (Counts::default(), Member::start("a", &[]).await);
    let stays = counts.run(a.worker("w"));
    let hanging = run_hanging(
        Member::start("b", &[&a])
            .await
            .worker("w")
            .with_patience(SHORT),
        &counts,
    );
    wait_until_shared(&[&stays, &hanging]).await;
    let had = hanging.jobs();
    let departure = hanging.end().await.unwrap();
    assert!(
        matches!(departure, Departure::Unfinished { keys, .. } if keys == had),
        "{departure:?}"
    );
    wait_until_shared(&[&stays]).await;
    counts.assert_exact();
}

#[tokio::test]
async fn the_last_member_waits_for_its_jobs_as_long_as_its_patience_and_no_longer() {
    let counts = Counts::default();
    let worker = Member::start("a", &[])
        .await
        .worker("w")
        .with_patience(Duration::MAX);
    let slow = counts.run_slowly(worker.with_stop_patience(SHORT), Duration::from_secs(6));
    wait_until_shared(&[&slow]).await;
    assert_eq!(slow.end().await.unwrap(), Departure::Alone);
    assert!(
        keys().all(|key| counts.last(key) == Some(2)),
        "each job has saved its last state"
    );

    let hanging = run_hanging(
        Member::start("a", &[])
            .await
            .worker("w")
            .with_patience(SHORT),
        &Counts::default(),
    );
    wait_until_shared(&[&hanging]).await;
    assert!(matches!(
        hanging.end().await,
        Ok(Departure::Unfinished { keys: KEYS, .. })
    ));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_job_that_blocks_its_thread_loses_its_key_and_cannot_save() {
    let a = Member::start("a", &[]).await;
    let (release, released) = mpsc::channel::<()>();
    let (released, may_act) = (Mutex::new(released), Arc::new(Mutex::new(Vec::new())));
    let seen = may_act.clone();
    let worker = Worker::new(a.cluster.clone(), "w", [1]).with_stop_patience(SHORT);
    let running = Running::start(worker, move |_, state, _| {
        lock(&seen).push(state.may_act());
        tokio::task::block_in_place(|| lock(&released).recv().ok());
        state.save(&b"late"[..]).unwrap();
        lock(&seen).push(state.may_act());
        async {}
    });
    wait_until("the job blocks", || lock(&may_act).len() == 1).await;
    running.handle.set_keys([]);
    wait_until("it is reported", || {
        a.reports(|kind| matches!(kind, WorkerReportKind::JobBlocks { .. })) == 1
    })
    .await;
    wait_until("its key has stopped", || {
        running.handle.stats().stopping == 0
    })
    .await;
    drop(release);
    wait_until("the job has ended", || lock(&may_act).len() == 2).await;
    assert_eq!(
        (&lock(&may_act)[..], running.handle.state(1)),
        (&[true, false][..], None)
    );
}

#[tokio::test]
async fn each_panic_is_counted_and_the_first_is_reported() {
    let a = Member::start("a", &[]).await;
    let running = Running::start(
        Worker::new(a.cluster.clone(), "w", [1, 2]),
        |key, _, _| async move {
            assert!(key != 1, "no luck with {key}");
        },
    );
    wait_until("the job has panicked twice", || {
        running.handle.job_stats().panicked >= 2
    })
    .await;
    let is_panic = |kind: &WorkerReportKind| matches!(kind, WorkerReportKind::JobPanicked { key: 1, message, .. } if message == "no luck with 1");
    assert_eq!((a.reports(is_panic), a.reports(|_| true)), (1, 1));
    assert_eq!(
        (running.jobs(), running.handle.job_stats().finished),
        (1, 1)
    );
}

#[tokio::test]
async fn jobs_get_their_items_and_start_again_when_those_change() {
    #[derive(Clone, Debug, PartialEq)]
    struct Feed(&'static str, u32);
    let items = |feeds: Vec<Feed>| feeds.into_iter().map(|feed| (Key::of(feed.0), feed));
    let (counts, starts) = (Counts::default(), Arc::new(Mutex::new(Vec::new())));
    let (checked, seen) = (counts.clone(), starts.clone());
    let cluster = Member::start("a", &[]).await.cluster;
    let worker = Worker::with_items(
        cluster,
        "w",
        items(vec![Feed("same", 1), Feed("changed", 1), Feed("gone", 1)]),
    );
    let running = Running::start(worker, move |feed, state, stop| {
        checked.begin(&state);
        lock(&seen).push(feed);
        async move { stop.requested().await }
    });
    wait_until("all have started", || lock(&starts).len() == 3).await;
    lock(&starts).clear();
    running.handle.set_items(items(vec![
        Feed("same", 1),
        Feed("changed", 2),
        Feed("new", 1),
    ]));
    wait_until("two have started, and one has stopped", || {
        lock(&starts).len() == 2 && running.jobs() == 3
    })
    .await;
    assert_eq!(
        running.handle.item(Key::of("changed")),
        Some(Feed("changed", 2))
    );
    assert_eq!(running.handle.item(Key::of("gone")), None);
    assert_eq!(running.end().await.unwrap(), Departure::Alone);
    lock(&starts).sort_by_key(|feed| feed.0);
    assert_eq!(*lock(&starts), [Feed("changed", 2), Feed("new", 1)]);
    counts.assert_exact();
}
