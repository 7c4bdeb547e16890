//! The sources that read pods miss no run of a container, and repeat none.

use std::sync::{Arc, Mutex};

use alloy_bin::testing::wait::{PATIENCE, until};

use super::engine::{Api, Container, Engine, lock};
use super::{Trial, count};

#[test]
fn a_container_that_waits_is_watched_until_it_starts() {
    let (trial, container) = start(|container| container.is_waiting = true);
    until("the pod is watched", [&trial.agent], || {
        lock(&container).is_watched
    });
    change(&container, |container| {
        container.is_waiting = false;
        container.write("started");
    });
    expect(trial, &container, &["started"]);
}

#[test]
fn a_crash_before_the_container_is_found_is_read() {
    let (trial, container) = start(crash);
    expect(trial, &container, &["crashed", "started"]);
}

#[test]
fn a_crash_that_the_status_does_not_show_yet_is_read() {
    let (trial, container) = start(|container| {
        crash(container);
        container.unreported_restarts = 1;
    });
    trial.wait("the second run", |lines| count(lines, "started") > 0);
    lock(&container).unreported_restarts = 0;
    expect(trial, &container, &["crashed", "started"]);
}

#[test]
fn a_crash_is_read_while_the_container_waits_for_its_first_restart() {
    let (trial, container) = start(|container| {
        container.write("crashed");
        container.is_waiting = true;
    });
    trial.wait("the crash", |lines| count(lines, "crashed") > 0);
    change(&container, |container| {
        container.is_waiting = false;
        container.restart();
    });
    expect(trial, &container, &["crashed"]);
}

#[test]
fn the_end_of_a_run_is_read_although_the_status_is_behind_the_kubelet() {
    let (mut trial, container) = start(|container| container.write("first"));
    trial.wait("the first line", |lines| count(lines, "first") > 0);
    trial.agent.terminate(PATIENCE).expect("it stops");
    change(&container, |container| {
        crash(container);
        container.unreported_restarts = 1;
    });
    trial.agent.start_again().expect("it starts");
    trial.wait("the second run", |lines| count(lines, "started") > 0);
    lock(&container).unreported_restarts = 0;
    expect(trial, &container, &["first", "crashed", "started"]);
}

#[test]
fn quick_restarts_are_read_in_order() {
    let (trial, container) = start(|_| {});
    let runs = ["0", "1", "2", "3", "4", "5"];
    for pair in runs.chunks(2) {
        change(&container, |container| {
            container.write(pair[0]);
            container.restart();
            container.write(pair[1]);
        });
        trial.wait("both runs", |lines| count(lines, pair[1]) > 0);
        lock(&container).restart();
    }
    expect(trial, &container, &runs);
}

#[test]
fn lines_that_are_on_their_way_when_the_pod_is_deleted_arrive() {
    let (trial, container) = start(|container| container.is_delayed = true);
    until("the log is followed", [&trial.agent], || {
        lock(&container).is_followed
    });
    change(&container, |container| {
        container.write("last");
        (container.has_ended, container.is_temporary) = (true, true);
    });
    until("the target is gone", [&trial.agent], || {
        lock(&container).is_missed
    });
    lock(&container).is_delayed = false;
    trial.wait("the last line", |lines| count(lines, "last") > 0);
}

fn crash(container: &mut Container) {
    container.write("crashed");
    container.restart();
    container.write("started");
}

/// Starts an agent that finds the container in this state.
fn start(prepare: impl FnOnce(&mut Container)) -> (Trial, Arc<Mutex<Container>>) {
    let engine = Engine::start(Api::PodLogs);
    let container = engine.container.clone();
    change(&container, prepare);
    (Trial::with_writer(|_| Box::new(engine), "", ""), container)
}

/// Changes the container in one step.
fn change(container: &Mutex<Container>, change: impl FnOnce(&mut Container)) {
    change(&mut lock(container));
}

/// Checks that exactly these lines arrive, and that a restart of the agent repeats none.
fn expect(mut trial: Trial, container: &Mutex<Container>, expected: &[&str]) {
    lock(container).write("before");
    trial.wait("the line before the restart", |lines| {
        count(lines, "before") > 0
    });
    trial.agent.terminate(PATIENCE).expect("it stops");
    lock(container).write("after");
    trial.agent.start_again().expect("it starts");
    trial.wait("the line after the restart", |lines| {
        count(lines, "after") > 0
    });
    let lines = trial.lines();
    let texts: Vec<&str> = lines.iter().map(|one| &*one.line).collect();
    assert_eq!(texts, [expected, &["before", "after"]].concat());
    assert_eq!(trial.loki.counts().repeated_lines, 0);
}
