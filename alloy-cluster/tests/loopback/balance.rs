//! Workers whose keys have costs and zones.

use std::time::Duration;

use alloy_cluster::{Key, KeyState, StopSignal};

use crate::members::{KEYS, Member, Running, keys, wait_until, wait_until_shared};

const INTERVAL: Duration = Duration::from_millis(100);

#[tokio::test]
async fn a_key_runs_in_its_zone() {
    let first = Member::in_zone("first", &[], "a").await;
    let second = Member::in_zone("second", &[&first], "b").await;
    let run = |member: &Member| {
        let worker = member
            .worker("zoned")
            .with_zones(keys().map(|key| (key, if key < 2 { "a" } else { "b" })));
        Running::start(worker, |_, _, stop| async move { stop.requested().await })
    };
    let (first, second) = (run(&first), run(&second));
    wait_until("the keys are in their zones", || {
        (first.jobs(), second.jobs()) == (2, KEYS - 2)
    })
    .await;
    assert_eq!(second.handle.placement(0).zone.as_deref(), Some("a"));
}

/// The first moves come 30 s after the start.
#[tokio::test]
async fn the_costs_of_all_workers_are_balanced_together() {
    async fn heavy(key: Key, state: KeyState, stop: StopSignal) {
        while !stop.is_requested_within(INTERVAL).await {
            state.set_cost(if key == 0 { 40.0 } else { 0.0 }, INTERVAL);
        }
    }
    async fn light(_: Key, state: KeyState, stop: StopSignal) {
        while !stop.is_requested_within(INTERVAL).await {
            state.set_cost(2.0, INTERVAL);
        }
    }
    let first = Member::start("first", &[]).await;
    let second = Member::start("second", &[&first]).await;
    let [a, b] = [&first, &second].map(|member| Running::start(member.worker("heavy"), heavy));
    let [c, d] = [&first, &second].map(|member| Running::start(member.worker("light"), light));
    wait_until_shared(&[&a, &b]).await;
    let is_even = || {
        let loads = a.handle.loads();
        let total: f64 = loads.iter().map(|load| load.per_second).sum();
        (total - 880.0).abs() < 1.0
            && loads.len() == 2
            && loads.iter().all(|load| load.relative <= 1.10)
    };
    wait_until("the load is even", is_even).await;
    wait_until_shared(&[&c, &d]).await;
    assert!(c.jobs().min(d.jobs()) <= 4);
    assert!(keys().any(|key| c.handle.placement(key).moved_from.is_some()));
}
