//! The README's leader, while a member takes no TCP connections, and after a death.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use alloy_cluster::{Key, KeyState, LinkListen, StopSignal, Worker, WorkerHandle};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::pipelines::world::wait_until;
use crate::start_with;

const MEMBERS: usize = 3;
const KEYS: Key = 12;

/// The members that have led each key.
type Leaders = Arc<Mutex<BTreeMap<Key, BTreeSet<&'static str>>>>;

tokio::task_local! {
    static JOB: (Leaders, Key, &'static str);
}

/// Notes the step of work that the page prints.
macro_rules! println {
    ($text:literal) => {
        JOB.with(|(leaders, key, name)| {
            leaders
                .lock()
                .unwrap()
                .entry(*key)
                .or_default()
                .insert(*name)
        })
    };
}

// The page begins here.

async fn lead(_key: u64, state: KeyState, stop: StopSignal) {
    while !stop.is_requested_within(Duration::from_millis(100)).await {
        if state.may_act() && state.has_majority(MEMBERS) {
            println!("this member leads"); // One step of your work.
        }
    }
}

// The page ends here.

struct Member {
    handle: WorkerHandle,
    tasks: [JoinHandle<()>; 2],
}

/// Starts three members, each when the one before it runs keys.
async fn start(leaders: &Leaders, first_links: LinkListen) -> Vec<Member> {
    let (mut members, mut join) = (Vec::new(), Vec::new());
    for (name, links) in [
        ("a", first_links),
        ("b", LinkListen::Own),
        ("c", LinkListen::Own),
    ] {
        let (cluster, driver) = start_with(name, join.clone(), links, Duration::ZERO).await;
        join.push(cluster.node().address.to_string());
        let worker = Worker::new(cluster, "leader", 0..KEYS);
        let (handle, leaders) = (worker.handle(), leaders.clone());
        let job =
            move |key, state, stop| JOB.scope((leaders.clone(), key, name), lead(key, state, stop));
        let task = tokio::spawn(async { _ = worker.run(job, pending::<()>()).await });
        wait_until("it runs keys", || handle.stats().acting > 0).await;
        members.push(Member {
            handle,
            tasks: [driver, task],
        });
    }
    members
}

#[tokio::test]
async fn no_key_has_two_leaders_while_a_member_takes_no_tcp() {
    let leaders = Leaders::default();
    // Nobody passes streams to a member with `Shared`.
    let members = start(&leaders, LinkListen::Shared).await;
    sleep(Duration::from_secs(2)).await;
    let acting = members.iter().map(|member| member.handle.stats().acting);
    assert!(acting.sum::<usize>() > KEYS as usize, "no key runs twice");
    let leaders = leaders.lock().unwrap();
    assert!(
        leaders.values().all(|names| names.len() <= 1),
        "{leaders:?}"
    );
}

#[tokio::test]
async fn each_key_has_one_leader_also_after_a_death() {
    let leaders = Leaders::default();
    let members = start(&leaders, LinkListen::Own).await;
    let have_one_each = |living: &[&str]| {
        let leaders = std::mem::take(&mut *leaders.lock().unwrap());
        let names = BTreeSet::from_iter(leaders.values().flatten());
        let are_single = leaders.values().all(|names| names.len() == 1);
        leaders.len() == KEYS as usize && are_single && names.into_iter().eq(living)
    };
    wait_until("all lead", || have_one_each(&["a", "b", "c"])).await;
    members[0].tasks.iter().for_each(JoinHandle::abort);
    wait_until("the others lead", || have_one_each(&["b", "c"])).await;
}
