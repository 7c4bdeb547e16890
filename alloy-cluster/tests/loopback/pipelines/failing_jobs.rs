//! Tests of pipelines with positions whose jobs fail before they append, as when they cannot read their marks.

use std::future::{pending, ready};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use alloy_cluster::delivery::{DeliveryStatus, Inability};
use alloy_cluster::{Key, Output, StopSignal};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::world::{TABLES, World, build, wait_until};

/// The time after which the keys of a member whose jobs fail would have moved.
const MOVE_TIME: Duration = Duration::from_secs(25);

/// A key that belongs to the member "b" beside "a".
const KEY_OF_B: Key = 1;

/// Returns the error of a member's job, if it has one.
type Rule = fn(&str, Key) -> Result<(), String>;

struct Members {
    rule: Arc<Mutex<Rule>>,
    statuses: Vec<watch::Receiver<DeliveryStatus>>,
    _tasks: JoinSet<()>,
    _world: Arc<World>,
}

impl Members {
    async fn start() -> Members {
        let (world, mut tasks) = (World::with_rows(0), JoinSet::new());
        let rule = Arc::new(Mutex::<Rule>::new(|_, _| Ok(())));
        let (mut addresses, mut statuses) = (Vec::new(), Vec::new());
        for name in ["a", "b"] {
            let pipeline = build(world.builder(name).with_join(&addresses).with_positions()).await;
            addresses.push(pipeline.cluster().node().address);
            statuses.push(pipeline.status());
            let rule = rule.clone();
            let job = move |_, output, stop| follow(name, rule.clone(), output, stop);
            let run = pipeline.try_run(job, |_| ready(true), pending::<()>());
            tasks.spawn(async { _ = run.await });
        }
        let members = Members {
            rule,
            statuses,
            _tasks: tasks,
            _world: world,
        };
        wait_until("both deliver", || {
            let [a, b] = members.statuses();
            let are_shared = a.owned_keys > 1 && b.owned_keys > 1;
            are_shared && a.owned_keys + b.owned_keys == TABLES && b.stored_records > 0
        })
        .await;
        members
    }

    fn set_rule(&self, rule: Rule) {
        *self.rule.lock().unwrap() = rule;
    }

    fn statuses(&self) -> [DeliveryStatus; 2] {
        [0, 1].map(|index| self.statuses[index].borrow().clone())
    }

    /// Asserts that no key moves under this rule. Returns the number of failing jobs.
    async fn assert_nothing_moves(&self, rule: Rule) -> u64 {
        let shares = self.statuses().map(|status| (status.owned_keys, None));
        self.set_rule(rule);
        sleep(MOVE_TIME).await;
        let statuses = self.statuses();
        let after = [0, 1].map(|index| (statuses[index].owned_keys, statuses[index].inability));
        assert_eq!(after, shares);
        let longest = statuses.iter().map(|status| status.jobs_failing_for).max();
        assert!(longest > Some(MOVE_TIME / 2), "{longest:?}");
        statuses.iter().map(|status| status.failing_jobs).sum()
    }
}

async fn follow(
    name: &str,
    rule: Arc<Mutex<Rule>>,
    output: Output,
    stop: StopSignal,
) -> Result<(), String> {
    while !stop.is_requested_within(Duration::from_millis(200)).await {
        let rule = *rule.lock().unwrap();
        rule(name, output.key())?;
        let rows = vec![(output.next_sequence(), "row")];
        let appended = output.append_at(rows).await;
        appended.map_err(|error| error.to_string())?;
    }
    Ok(())
}

#[tokio::test]
async fn the_keys_leave_a_member_whose_jobs_all_fail_or_panic() {
    let members = Members::start().await;
    let owned = members.statuses()[0].owned_keys;
    members.set_rule(|name, key| match name {
        "a" if key.is_multiple_of(2) => panic!("connection refused"),
        "a" => Err("connection refused".to_owned()),
        _ => Ok(()),
    });
    wait_until("the status shows it", || {
        let [a, _] = members.statuses();
        a.failing_jobs == owned && a.jobs_failing_for > Duration::from_secs(3)
    })
    .await;
    wait_until("b has all keys", || {
        members.statuses()[1].owned_keys == TABLES
    })
    .await;
    let [a, _] = members.statuses();
    assert_eq!(a.inability, Some(Inability::CannotDeliver));
}

#[tokio::test]
async fn jobs_that_fail_on_all_members_move_nothing_and_recover() {
    let members = Members::start().await;
    let failing = members.assert_nothing_moves(|_, _| Err("the source is down".to_owned()));
    assert_eq!(failing.await, TABLES);
    members.set_rule(|_, _| Ok(()));
    wait_until("no job fails", || {
        let statuses = members.statuses();
        statuses.iter().all(|status| status.failing_jobs == 0)
    })
    .await;
}

#[tokio::test]
async fn one_key_whose_job_fails_moves_nothing() {
    let members = Members::start().await;
    let failing = members.assert_nothing_moves(|_, key| match key {
        0 => Err("no such table".to_owned()),
        _ => Ok(()),
    });
    assert_eq!(failing.await, 1);
}

#[tokio::test]
async fn the_only_key_leaves_a_member_whose_job_fails_for_an_idle_one() {
    let (world, mut tasks) = (World::with_rows(0), JoinSet::new());
    let rule = Arc::new(Mutex::<Rule>::new(|_, _| Ok(())));
    let (mut addresses, mut statuses) = (Vec::new(), Vec::new());
    for name in ["a", "b"] {
        let builder = world.builder(name).with_join(&addresses).with_positions();
        let pipeline = builder.build([(KEY_OF_B, ())]).await.unwrap();
        addresses.push(pipeline.cluster().node().address);
        statuses.push(pipeline.status());
        let rule = rule.clone();
        let job = move |(), output, stop| follow(name, rule.clone(), output, stop);
        let run = pipeline.try_run(job, |_| ready(true), pending::<()>());
        tasks.spawn(async { _ = run.await });
    }
    let stored = |index: usize| statuses[index].borrow().stored_records;
    // The first member has delivered for a moment, which has to be forgotten.
    wait_until("b has delivered for 13 s", || stored(1) > 65).await;
    let (before, began) = (stored(0), Instant::now());
    *rule.lock().unwrap() = |name, _| match name {
        "b" => Err("connection refused".to_owned()),
        _ => Ok(()),
    };
    wait_until("a delivers", || stored(0) > before).await;
    assert!(began.elapsed() < Duration::from_secs(30));
}
