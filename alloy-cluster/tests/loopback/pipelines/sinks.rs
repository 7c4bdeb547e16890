//! Tests of the requests that a sink gets, and of the effects of its results.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::sync::Mutex;
use std::time::Duration;

use alloy_cluster::delivery::{KeyResult, SinkOptions};
use alloy_cluster::{Key, Outgoing, Output, StopSignal};
use tokio::time::sleep;

use super::world::{TABLES, World, build, wait_until};

fn fails_any_request_with_table_0(_: &str, records: &[Outgoing], _: Key) -> KeyResult {
    match records.iter().any(|record| record.key == 0) {
        true => KeyResult::Retry,
        false => KeyResult::Stored,
    }
}

/// Appends 100 records of 100 bytes, and returns.
async fn append_once(_: Key, output: Output, _: StopSignal) {
    output
        .append(vec![vec![0; 100].into(); 100], "")
        .await
        .unwrap();
}

#[tokio::test]
async fn each_key_is_stored_retried_or_refused_by_its_own_result() {
    let world = World::with_rows(10);
    world.set_rule(|_, _, key| match key {
        0 => KeyResult::Retry,
        1 => KeyResult::Refused,
        _ => KeyResult::Stored,
    });
    let member = world.start(world.builder("a")).await;
    world.wait_for_rows(2..TABLES).await;
    wait_until("table 0 fails, and table 1 is refused", || {
        let status = member.status();
        status.failing_keys == [0] && (status.refused_records, status.backlog_records) == (10, 10)
    })
    .await;
    world.set_rule(|_, _, _| KeyResult::Stored);
    world.wait_for_rows(0..1).await;
    member.leave().await;
    assert!(!world.arrived().contains_key(&1));
    world.assert_exact();
}

#[tokio::test]
async fn a_key_that_fails_whole_requests_stops_no_other() {
    // The other tables get further ahead than the default window of a log.
    let world = World::with_rows(7000);
    world.set_rule(fails_any_request_with_table_0);
    let _member = world.start(world.builder("a")).await;
    world.wait_for_rows(1..TABLES).await;
    world.set_rule(|_, _, _| KeyResult::Stored);
    world.wait_for_rows(0..TABLES).await;
    world.assert_exact();
}

#[tokio::test]
async fn a_replayed_key_that_fails_neither_fills_the_log_nor_keeps_it_full() {
    // The tables take three times the space of the log.
    let world = World::with_rows(6000);
    world.set_rule(fails_any_request_with_table_0);
    let log_options = alloy_wal::Options {
        segment_bytes: 128 << 10,
        max_bytes: 1 << 20,
        ..alloy_wal::Options::default()
    };
    let mut sink_options = SinkOptions::default();
    sink_options.request_records = NonZeroUsize::new(100).unwrap();
    let builder = world
        .builder("a")
        .with_replay()
        .with_log_options(log_options);
    let member = world.run(build(builder).await.with_sink_options(sink_options));
    world.wait_for_rows(1..TABLES).await;
    wait_until("table 0 has one append in the log", || {
        member.status().backlog_records == 500
    })
    .await;
    world.set_rule(|_, _, _| KeyResult::Stored);
    world.wait_for_rows(0..TABLES).await;
    world.assert_exact();
}

#[tokio::test]
async fn requests_run_in_parallel_within_their_limits_and_keep_the_order_of_each_key() {
    #[derive(Default)]
    struct Seen {
        keys_in_flight: BTreeSet<Key>,
        requests: usize,
        most_requests: usize,
        most_records: usize,
        next: BTreeMap<Key, u64>,
    }
    for (request_bytes, records_max) in [(1 << 20, 30), (2050, 20), (1, 1)] {
        let (world, seen) = (World::with_rows(0), Mutex::new(Seen::default()));
        let sink = async |records: Vec<Outgoing>| {
            let keys = BTreeSet::from_iter(records.iter().map(|record| record.key));
            {
                let seen = &mut *seen.lock().unwrap();
                assert!(keys.iter().all(|key| seen.keys_in_flight.insert(*key)));
                seen.requests += 1;
                seen.most_requests = seen.most_requests.max(seen.requests);
                seen.most_records = seen.most_records.max(records.len());
            }
            sleep(Duration::from_millis(2 * records.len() as u64)).await;
            let seen = &mut *seen.lock().unwrap();
            seen.keys_in_flight.retain(|key| !keys.contains(key));
            seen.requests -= 1;
            for record in records {
                let last = seen.next.insert(record.key, record.sequence + 1);
                assert_eq!(last.unwrap_or(0), record.sequence);
            }
            true
        };
        let mut options = SinkOptions::default();
        options.parallel_requests = NonZeroUsize::new(3).unwrap();
        options.request_records = NonZeroUsize::new(30).unwrap();
        options.request_bytes = request_bytes;
        let pipeline = build(world.builder("a")).await.with_sink_options(options);
        let until = wait_until("all is stored", || {
            seen.lock().unwrap().next.values().sum::<u64>() == TABLES * 100
        });
        pipeline.run(append_once, sink, until).await.unwrap();
        let seen = seen.lock().unwrap();
        assert_eq!((seen.most_requests, seen.most_records), (3, records_max));
    }
}

#[tokio::test]
async fn a_request_that_hangs_is_cancelled_and_its_other_keys_go_on() {
    let world = World::with_rows(0);
    let sink = async |records: Vec<Outgoing>| {
        if records.iter().any(|record| record.key == 0) {
            std::future::pending::<()>().await;
        }
        true
    };
    let mut options = SinkOptions::default();
    options.timeout = Duration::from_millis(200);
    let pipeline = build(world.builder("a")).await.with_sink_options(options);
    let status = pipeline.status();
    let until = wait_until("the other keys are stored", || {
        let status = status.borrow();
        status.stored_records == (TABLES - 1) * 100 && status.failing_keys == [0]
    });
    let pipeline = pipeline.with_patience(Duration::ZERO);
    let ending = pipeline.run(append_once, sink, until).await.unwrap();
    assert_eq!(ending.records_left, 100);
    let error = status.borrow().last_error.clone().unwrap();
    assert!(error.contains("has not returned"), "{error}");
}

#[tokio::test]
async fn the_keys_of_a_member_whose_sink_takes_only_empty_requests_move_for_good() {
    let world = World::with_rows(1);
    let members = world.cluster(["a", "b"], |builder| builder).await;
    world.set_rule(|member, _, _| match member {
        "a" => KeyResult::Retry,
        _ => KeyResult::Stored,
    });
    wait_until("b has all keys", || {
        world.add_rows(1);
        members[1].status().owned_keys == TABLES
    })
    .await;
    world.wait_for_rows(0..TABLES).await;
    sleep(Duration::from_secs(3)).await;
    assert!(members[0].status().inability.is_some());
    world.assert_exact();
}

#[tokio::test]
async fn a_record_at_which_the_sink_panics_stops_no_other_key() {
    let world = World::with_rows(0);
    // Key 0 panics in the call, and key 1 in its future.
    let sink = |records: Vec<Outgoing>| {
        assert!(records.iter().all(|record| record.key != 0), "a bad row");
        async move {
            assert!(records.iter().all(|record| record.key != 1), "a bad row");
            true
        }
    };
    let pipeline = build(world.builder("a")).await;
    let status = pipeline.status();
    let until = wait_until("the other keys are stored", || {
        let status = status.borrow();
        status.stored_records == (TABLES - 2) * 100 && status.failing_keys == [0, 1]
    });
    let pipeline = pipeline.with_patience(Duration::ZERO);
    let ending = pipeline.run(append_once, sink, until).await.unwrap();
    assert_eq!(ending.records_left, 200);
    let error = status.borrow().last_error.clone();
    assert_eq!(error.unwrap(), "the sink has panicked: a bad row");
}
