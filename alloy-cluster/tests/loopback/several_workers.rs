//! Several workers on one member: each ends, crashes and starts again without disturbing the others.

use std::time::Duration;

use alloy_cluster::{Departure, Error, Membership, Worker};
use tokio::sync::mpsc;

use crate::members::{Counts, Member, wait_until, wait_until_shared};

const NAMES: [&str; 2] = ["fast", "slow"];

fn with_shared_queue(member: &Member) -> [Worker; 2] {
    NAMES.map(|name| member.worker(name))
}

/// Returns two workers that both get all messages of the member.
fn with_own_queues(member: &Member) -> [Worker; 2] {
    let mut senders = Vec::new();
    let workers = NAMES.map(|name| {
        let (sender, queue) = mpsc::channel(64);
        senders.push(sender);
        member.worker(name).with_incoming(queue)
    });
    let mut incoming = member.cluster.incoming().expect("nobody has taken it");
    tokio::spawn(async move {
        while let Some(message) = incoming.recv().await {
            for sender in &senders {
                sender.send(message.clone()).await.ok();
            }
        }
    });
    workers
}

#[tokio::test]
async fn a_member_leaves_only_after_its_slowest_worker_has_handed_over() {
    for workers in [with_shared_queue, with_own_queues] {
        let a = Member::start("a", &[]).await;
        let b = Member::start("b", &[&a]).await;
        let (fast, slow) = (Counts::default(), Counts::default());
        let ([fast_a, slow_a], [fast_b, slow_b]) = (workers(&a), workers(&b));
        let (fast_a, slow_a) = (fast.run(fast_a), slow.run(slow_a));
        let (fast_b, slow_b) = (
            fast.run(fast_b),
            slow.run_slowly(slow_b, Duration::from_secs(1)),
        );
        wait_until_shared(&[&fast_a, &fast_b]).await;
        wait_until_shared(&[&slow_a, &slow_b]).await;
        let (first, second) = tokio::join!(fast_b.end(), slow_b.end());
        assert_eq!(
            [first.unwrap(), second.unwrap()],
            [Departure::HandedOver; 2]
        );
        wait_until("b has left", || a.cluster.view().members().len() == 1).await;
        wait_until_shared(&[&fast_a]).await;
        wait_until_shared(&[&slow_a]).await;
        fast.assert_exact();
        slow.assert_exact();
    }
}

#[tokio::test]
async fn one_worker_ends_starts_again_and_is_dropped_while_the_other_keeps_its_keys() {
    let a = Member::start("a", &[]).await;
    let b = Member::start("b", &[&a]).await;
    let (moving, steady) = (Counts::default(), Counts::default());
    let (moving_a, moving_b) = (
        moving.run(a.worker("moving")),
        moving.run(b.worker("moving")),
    );
    let (steady_a, steady_b) = (
        steady.run(a.worker("steady")),
        steady.run(b.worker("steady")),
    );
    wait_until_shared(&[&moving_a, &moving_b]).await;
    wait_until_shared(&[&steady_a, &steady_b]).await;
    let steady_stats = || [&steady_a, &steady_b].map(|worker| worker.handle.stats());
    let before = steady_stats();

    assert_eq!(moving_b.end().await.unwrap(), Departure::HandedOver);
    wait_until_shared(&[&moving_a]).await;
    let moving_b = moving.run(b.worker("moving"));
    wait_until_shared(&[&moving_a, &moving_b]).await;
    moving_a.task.abort();
    wait_until_shared(&[&moving_b]).await;
    assert_eq!(
        moving_b.end().await.unwrap(),
        Departure::Alone,
        "a has no such worker any more"
    );
    moving.assert_exact();
    assert_eq!(steady_stats(), before);
    assert_eq!(steady_b.end().await.unwrap(), Departure::HandedOver);
}

#[tokio::test]
async fn the_keys_of_a_dropped_worker_move_although_its_member_lives_on() {
    let a = Member::start("a", &[]).await;
    let b = Member::start("b", &[&a]).await;
    let [stays, dropped] = [&a, &b].map(|member| Counts::default().run(member.worker("w")));
    wait_until_shared(&[&stays, &dropped]).await;
    dropped.task.abort();
    wait_until_shared(&[&stays]).await;
    assert_eq!(a.cluster.view().members().len(), 2);
}

#[tokio::test]
async fn a_second_worker_of_the_same_name_is_refused() {
    let (counts, a) = (Counts::default(), Member::start("a", &[]).await);
    let first = counts.run(a.worker("w"));
    wait_until_shared(&[&first]).await;
    let second = counts.run(a.worker("w")).end().await;
    assert!(
        matches!(second, Err(Error::WorkerExists { .. })),
        "{second:?}"
    );
    assert_eq!(first.end().await.unwrap(), Departure::Alone);
    counts.assert_exact();
}
