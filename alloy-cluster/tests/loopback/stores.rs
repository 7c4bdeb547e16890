//! Workers with a store: their states survive the end of several members and of all, and a store that fails.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use alloy_cluster::jobs::{SavedState, StateFile, StateStore, WorkerReportKind};
use alloy_cluster::membership::{Hint, Timing};
use alloy_cluster::{Departure, Error, Key, StateFolder};

use crate::members::{Counts, Member, Running, keys, wait_until, wait_until_shared};

fn run(member: &Member, folder: &Path, counts: &Counts) -> Running {
    let store =
        StateFolder::open(folder.join(member.cluster.node().name.as_str())).expect("it opens");
    counts.run(member.worker("w").with_store(store))
}

/// Returns true if the folder has the last state of each key.
fn has_last_states(folder: &Path, counts: &Counts) -> bool {
    let saved = StateFile::new(folder).load().expect("it is readable");
    let last = |key| {
        saved
            .iter()
            .rfind(|state| state.0 == key)
            .map(|state| state.2[0])
    };
    keys().all(|key| last(key).is_some() && last(key) == counts.last(key))
}

#[tokio::test]
async fn after_a_restart_of_all_the_keys_wait_for_the_member_with_the_newest_states() {
    let (folder, counts) = (tempfile::tempdir().unwrap(), Counts::default());
    let a = Member::start("a", &[]).await;
    let first = run(&a, folder.path(), &counts);
    let second = run(&Member::start("b", &[&a]).await, folder.path(), &counts);
    wait_until_shared(&[&first, &second]).await;
    wait_until("a has saved the members", || {
        folder.path().join("a/members").exists()
    })
    .await;
    assert_eq!(first.end().await.unwrap(), Departure::HandedOver);
    wait_until_shared(&[&second]).await;
    assert_eq!(second.end().await.unwrap(), Departure::Alone);

    let a = Member::start("a", &[]).await;
    let first = run(&a, folder.path(), &counts);
    let waits_for_b = |kind: &WorkerReportKind| matches!(kind, WorkerReportKind::WaitsForMembers { names, .. } if *names == ["b".into()]);
    wait_until("a waits for b", || a.reports(waits_for_b) == 1).await;
    assert_eq!(first.jobs(), 0);
    let second = run(&Member::start("b", &[&a]).await, folder.path(), &counts);
    wait_until_shared(&[&first, &second]).await;
    counts.assert_exact();
}

#[tokio::test]
async fn the_last_of_three_members_has_all_states_when_two_crash() {
    let (folder, counts) = (tempfile::tempdir().unwrap(), Counts::default());
    let timing = Timing {
        suspicion: Duration::from_secs(4),
        isolation_patience: Duration::ZERO,
        ..Timing::lan()
    };
    let a = Member::with_timing("a", &[], timing.clone()).await;
    let b = Member::with_timing("b", &[&a], timing.clone()).await;
    let c = Member::with_timing("c", &[&a], timing).await;
    let [stays, second, third] = [&a, &b, &c].map(|member| run(member, folder.path(), &counts));
    wait_until_shared(&[&stays, &second, &third]).await;
    wait_until("a has saved all states", || {
        has_last_states(&folder.path().join("a"), &counts)
    })
    .await;
    for (member, worker) in [(b, second), (c, third)] {
        member.driver.abort();
        worker.task.abort();
    }
    wait_until_shared(&[&stays]).await;
    counts.assert_exact();
}

/// A folder on a disk that can be full.
struct Failing {
    folder: StateFolder,
    is_full: Arc<AtomicBool>,
}

impl Failing {
    fn check(&self) -> io::Result<()> {
        if self.is_full.load(Ordering::Relaxed) {
            Err(io::ErrorKind::StorageFull.into())
        } else {
            Ok(())
        }
    }
}

impl StateStore for Failing {
    fn load(&mut self) -> io::Result<(Hint, Vec<SavedState>)> {
        self.check().and_then(|()| self.folder.load())
    }

    fn save(&mut self, changed: &[SavedState], removed: &[Key]) -> io::Result<()> {
        self.check()
            .and_then(|()| self.folder.save(changed, removed))
    }

    fn save_members(&mut self, members: &Hint) -> io::Result<()> {
        self.check()
            .and_then(|()| self.folder.save_members(members))
    }
}

#[tokio::test]
async fn a_failing_store_is_reported_catches_up_and_is_an_error_at_the_start_and_the_end() {
    let (folder, counts, is_full) = (
        tempfile::tempdir().unwrap(),
        Counts::default(),
        Arc::new(AtomicBool::new(false)),
    );
    let store = || Failing {
        folder: StateFolder::open(folder.path()).unwrap(),
        is_full: is_full.clone(),
    };
    let a = Member::start("a", &[]).await;
    let running = counts.run(a.worker("w").with_store(store()));
    wait_until("the states are saved", || {
        has_last_states(folder.path(), &counts)
    })
    .await;

    is_full.store(true, Ordering::Relaxed);
    running.handle.set_keys([]);
    wait_until("saves have failed", || {
        running.handle.job_stats().saves_failed >= 2
    })
    .await;
    assert_eq!(
        a.reports(|kind| matches!(kind, WorkerReportKind::StoreFails { .. })),
        1
    );
    assert!(!has_last_states(folder.path(), &counts));
    is_full.store(false, Ordering::Relaxed);
    wait_until("the store has recovered", || {
        a.reports(|kind| *kind == WorkerReportKind::StoreRecovered) == 1
    })
    .await;
    assert!(has_last_states(folder.path(), &counts));

    is_full.store(true, Ordering::Relaxed);
    running.handle.set_keys(keys());
    wait_until_shared(&[&running]).await;
    assert!(matches!(running.end().await, Err(Error::Store { .. })));
    let unreadable = counts.run(
        Member::start("a", &[])
            .await
            .worker("w")
            .with_store(store()),
    );
    assert!(matches!(unreadable.end().await, Err(Error::Store { .. })));
    counts.assert_exact();
}
