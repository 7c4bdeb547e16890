//! Workers report members that disagree with them: another sharder, the same name, other keys.

use std::time::Duration;

use alloy_cluster::handovers::KeyProblemKind;
use alloy_cluster::jobs::WorkerReportKind;
use alloy_cluster::membership::ProblemKind;
use alloy_cluster::{ClusterEvent, Error, Ring};

use crate::members::{Counts, KEYS, Member, lock, wait_until, wait_until_shared};

#[tokio::test]
async fn another_sharder_is_an_event_and_a_problem_on_both_members() {
    let a = Member::start("a", &[]).await;
    let b = Member::start("b", &[&a]).await;
    let ring = b.worker("w").with_sharder(Ring::new());
    let _running = [a.worker("w"), ring].map(|worker| Counts::default().run(worker));
    let is_sharder = |event: &ClusterEvent| matches!(event, ClusterEvent::Problem(problem) if problem.kind == ProblemKind::OtherSharder);
    for member in [&a, &b] {
        wait_until("there is an event", || {
            lock(&member.events).iter().any(is_sharder)
        })
        .await;
        assert!(
            member
                .cluster
                .problems()
                .iter()
                .any(|problem| problem.kind == ProblemKind::OtherSharder)
        );
    }
}

#[tokio::test]
async fn a_worker_whose_member_loses_its_name_ends_with_an_error() {
    let (counts, a) = (Counts::default(), Member::start("a", &[]).await);
    let old = Member::start("b", &[&a]).await;
    let (stays, loses) = (counts.run(a.worker("w")), counts.run(old.worker("w")));
    wait_until_shared(&[&stays, &loses]).await;
    let new = Member::start("b", &[&a]).await;
    wait_until("the worker has ended", || loses.task.is_finished()).await;
    let Err(Error::NameTaken { other, .. }) = loses.end().await else {
        panic!("another result")
    };
    assert_eq!(other.address, new.cluster.node().address);
}

#[tokio::test]
async fn keys_that_their_owner_lacks_are_taken_over_and_keys_that_most_have_dropped_are_reported() {
    let a = Member::start("a", &[]).await;
    let counts = Counts::default();
    let knows_all = counts.run(a.worker("w").with_skew(Duration::ZERO));
    let b = counts.run(Member::start("b", &[&a]).await.worker("w"));
    let c = counts.run(Member::start("c", &[&a]).await.worker("w"));
    wait_until_shared(&[&knows_all, &b, &c]).await;
    let dropped = b.jobs() + c.jobs();
    knows_all.handle.set_keys(0..2 * KEYS as u64);
    // A key counts as dropped only if it was there when the members compared their keys. This shows that they have.
    wait_until("all new keys run", || {
        knows_all.jobs() == 2 * KEYS - dropped
    })
    .await;
    [&b, &c]
        .iter()
        .for_each(|worker| worker.handle.set_keys([u64::MAX]));

    let has_report = |wanted| {
        a.reports(|kind| matches!(kind, WorkerReportKind::Keys { kind, count: 1.., .. } if *kind == wanted))
            > 0
    };
    wait_until("dropped keys are counted", || {
        knows_all.handle.job_stats().keys_without_owner == dropped
    })
    .await;
    wait_until("no dropped key runs", || {
        knows_all.jobs() == 2 * KEYS - dropped
    })
    .await;
    wait_until("both are reported", || {
        has_report(KeyProblemKind::NoOwner) && has_report(KeyProblemKind::UnknownToOwner)
    })
    .await;
}
