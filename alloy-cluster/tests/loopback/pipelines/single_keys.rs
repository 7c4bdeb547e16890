//! Tests of the report on one key, of adding and removing one, and of the pauses of a job that fails.

use std::future::ready;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use alloy_cluster::delivery::{KeyResult, PipelineBuilder};
use alloy_cluster::handovers::Activity;
use alloy_cluster::{Key, Output, Pipeline, StopSignal, Worker};

use super::world::{TABLES, World, build, wait_until};

#[tokio::test]
async fn only_the_key_that_the_sink_fails_has_a_lag_and_an_error() {
    let modes: [fn(PipelineBuilder) -> PipelineBuilder; 2] =
        [|copies| copies, PipelineBuilder::with_replay];
    for choose in modes {
        let world = World::with_rows(10);
        world.set_rule(|_, _, key| match key {
            3 => KeyResult::Retry,
            _ => KeyResult::Stored,
        });
        let pipeline = build(choose(world.builder("a"))).await;
        let handle = pipeline.handle();
        let _member = world.run(pipeline);
        let report = |key| handle.key_report(key).unwrap();
        world.wait_for_rows(4..TABLES).await;
        wait_until("the key lags", || report(3).lag > Duration::from_secs(2)).await;
        assert_eq!(report(3).last_error.unwrap(), "table 3 is locked");
        wait_until("another does not", || report(4).lag.is_zero()).await;
        let healthy = report(4);
        assert_eq!(
            (healthy.owner, healthy.activity, healthy.last_error),
            (Some("a".into()), Activity::Acting, None)
        );
        assert_eq!(handle.key_report(TABLES), None);
        world.set_rule(|_, _, _| KeyResult::Stored);
        wait_until("the key has caught up", || report(3).lag.is_zero()).await;
        assert!(report(3).last_error_at.is_some());
    }
}

#[tokio::test]
async fn one_item_is_added_replaced_and_removed_while_the_others_run_on() {
    let folder = tempfile::tempdir().unwrap();
    let builder = Pipeline::builder("tables", folder.path()).with_positions();
    let pipeline = builder.build([(1, "orders")]).await.unwrap();
    let (handle, log) = (pipeline.handle(), Arc::new(Mutex::new(Vec::new())));
    let jobs_log = log.clone();
    let job = move |table: &'static str, _, stop: StopSignal| {
        let log = jobs_log.clone();
        async move {
            log.lock().unwrap().push(format!("+{table}"));
            stop.requested().await;
            log.lock().unwrap().push(format!("-{table}"));
        }
    };
    let logged = async |text| wait_until(text, || log.lock().unwrap().join(" ") == text).await;
    let test = async {
        logged("+orders").await;
        handle.insert_item(2, "users");
        handle.insert_item(1, "orders");
        logged("+orders +users").await;
        handle.insert_item(2, "people");
        logged("+orders +users -users +people").await;
        handle.remove_key(2);
        logged("+orders +users -users +people -people").await;
        assert_eq!(
            (handle.item(2), handle.last_item(2)),
            (None, Some("people"))
        );
    };
    pipeline.run(job, |_| ready(true), test).await.unwrap();
}

#[tokio::test]
async fn a_worker_gets_and_loses_one_key_and_reports_its_panic() {
    let (cluster, _driver) = crate::start("a", Vec::new()).await;
    let worker = Worker::new(cluster, "keys", [1]);
    let handle = worker.handle();
    let test = async {
        handle.insert_key(2);
        let error = || handle.key_report(2).unwrap().last_error;
        wait_until("it has panicked", || error().is_some()).await;
        assert_eq!(error().unwrap(), "the job has panicked: a bad key");
        handle.remove_key(2);
        wait_until("it has stopped", || error().is_none()).await;
        assert_eq!(handle.stats().acting, 1);
    };
    worker
        .run(async |key, _, _| assert!(key != 2, "a bad key"), test)
        .await
        .unwrap();
}

#[tokio::test]
async fn a_job_that_keeps_failing_backs_off_and_one_that_appends_does_not() {
    type Starts = Arc<Mutex<Vec<Instant>>>;
    const APPENDS: Key = 1;
    let (folder, starts) = (
        tempfile::tempdir().unwrap(),
        [Starts::default(), Starts::default()],
    );
    let builder = Pipeline::builder("tables", folder.path()).with_positions();
    let pipeline = builder.build((0..).zip(starts.clone())).await.unwrap();
    let job = async |starts: Starts, output: Output, _| {
        starts.lock().unwrap().push(Instant::now());
        if output.key() == APPENDS {
            output.append_at(vec![(0, "row")]).await.unwrap();
        }
        Err("too many connections")
    };
    let until = wait_until("both have started four times", || {
        starts
            .iter()
            .all(|starts| starts.lock().unwrap().len() >= 4)
    });
    pipeline.try_run(job, |_| ready(true), until).await.unwrap();
    let [failing, appending] = starts.map(|starts| starts.lock().unwrap().clone());
    assert!(failing[3] - failing[2] >= Duration::from_secs(4));
    assert!(appending[3] - appending[2] < Duration::from_secs(4));
}
