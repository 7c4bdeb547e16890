//! The members of a new cluster wait for each other, and those of a running cluster do not.

use super::pauses::{KEYS, Working, eventually, shared};
use super::*;

async fn one_of_three(name: &str, flags: ClusterFlags) -> Working {
    Working::start_as_one_of(3, name, flags).await
}

#[tokio::test]
async fn no_member_of_a_new_cluster_ever_starts_more_than_its_share() {
    let one = one_of_three("one", flags()).await;
    let two = one_of_three("two", joining(&one.ownership)).await;
    let slow = one_of_three("slow", joining(&one.ownership)).await;
    eventually("all are present", || one.ownership.peers().len() == 3).await;
    one.ownership.activate().await;
    two.ownership.activate().await;
    assert_eq!((one.starts(), two.starts()), (0, 0));
    eventually("the wait is shown", || {
        matches!(one.ownership.standing(), Some(Standing::TooFew(2, 3)))
    })
    .await;
    slow.ownership.activate().await;
    shared(&[&one, &two, &slow]).await;
    assert_eq!(one.starts() + two.starts() + slow.starts(), KEYS);
}

#[tokio::test]
async fn a_new_cluster_begins_without_a_member_that_never_comes() {
    let one = one_of_three("one", flags()).await;
    let impatient = ClusterFlags {
        wait_timeout: Duration::from_secs(1),
        ..joining(&one.ownership)
    };
    let two = one_of_three("two", impatient).await;
    one.ownership.activate().await;
    two.ownership.activate().await;
    shared(&[&one, &two]).await;
    assert_eq!(one.starts() + two.starts(), KEYS);
}

#[tokio::test]
async fn a_member_that_has_seen_a_running_cluster_does_not_wait() {
    let old = Working::start("old", flags()).await;
    old.ownership.activate().await;
    let survivor = one_of_three("survivor", joining(&old.ownership)).await;
    let new = one_of_three("new", joining(&old.ownership)).await;
    new.ownership.activate().await;
    shared(&[&old, &new]).await;
    eventually("it sees both", || survivor.ownership.peers().len() == 3).await;
    for member in [old, new] {
        member.ownership.leave().await;
    }
    eventually("it is alone", || survivor.ownership.peers().len() == 1).await;
    survivor.ownership.activate().await;
    shared(&[&survivor]).await;
}
