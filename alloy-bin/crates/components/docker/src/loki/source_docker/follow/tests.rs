//! Tests of one container's log with an engine that follows a script. `alloy-bin/tests/system/containers.py` has the same
//! with a real engine.

use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::*;
use crate::loki::source_docker::containers::tests::streams;
use crate::loki::source_docker::pieces::tests::frame;
use alloy_component::readers::Event;
use alloy_component::{ConsumeError, Consumer, Fanout, LogsReceiver};
use alloy_docker_client::Access;
use alloy_formats::telemetry::LogBatch;
use alloy_testing::{LogSink, Scripted};

const PATIENCE: Duration = Duration::from_secs(60);

struct Following {
    receiver: Arc<LogSink>,
    events: mpsc::Receiver<(u64, Event<Saved>)>,
    stop: CancellationToken,
    gone: CancellationToken,
    task: tokio::task::JoinHandle<Option<Saved>>,
}

/// Follows the container `c` of this engine.
fn follow(url: &str, position: Option<Position>) -> Following {
    follow_through(url, position, |sink| sink)
}

/// Works like [`follow`], with another receiver in front of the sink.
fn follow_through(
    url: &str,
    position: Option<Position>,
    front: fn(Arc<LogSink>) -> LogsReceiver,
) -> Following {
    let receiver = Arc::new(LogSink::default());
    let (sender, events) = mpsc::channel(100);
    let (stop, gone) = (CancellationToken::new(), CancellationToken::new());
    let reader = Reader {
        key: 1,
        component: "id".into(),
        fanout: Fanout::new(vec![front(receiver.clone())]),
        figures: Arc::default(),
        events: sender,
        stop: stop.clone(),
    };
    let follower = Follower {
        reader,
        engine: Arc::new(Engine::new(
            &Access::parse(url, Default::default()).unwrap(),
        )),
        id: "c".to_owned(),
        name: "web".to_owned(),
        labels: watch::Sender::new(streams("a", "a")).subscribe(),
        requests: Arc::new(Semaphore::new(1)),
        gone: gone.clone(),
        silence: PATIENCE,
        position,
        has_delivered: false,
        read_run: None,
        is_damaged: false,
        unended: None,
    };
    Following {
        receiver,
        events,
        stop,
        gone,
        task: tokio::spawn(follower.run()),
    }
}

fn container(is_running: bool, run: u32) -> String {
    format!(
        r#"{{"State": {{"Running": {is_running}, "StartedAt": "{run}"}}, "Config": {{"Tty": false}}}}"#
    )
}

fn lines(numbers: std::ops::RangeInclusive<u32>) -> String {
    let line = |number| {
        frame(
            1,
            &format!("2023-11-14T22:13:20.{:09}Z line {number}\n", number / 2),
        )
    };
    String::from_utf8(numbers.flat_map(line).collect()).unwrap()
}

#[tokio::test]
async fn a_log_is_read_on_at_the_line_over_restarts_of_container_and_engine() {
    let (inspect, since) = ("/containers/c/json", "&since=1699999999");
    let server = Scripted::start([
        (inspect, 200, container(true, 1)),
        (
            "/logs?stdout=1&stderr=1&timestamps=1&follow=1",
            200,
            lines(1..=3),
        ),
        // The container has ended.
        (inspect, 200, container(false, 1)),
        (since, 200, lines(1..=5)),
        (since, 200, lines(1..=5)),
        (inspect, 200, container(false, 1)),
        // It runs again, and the engine is restarted.
        (inspect, 200, container(true, 2)),
        ("&follow=1&since=1699999999", 200, lines(1..=6)),
        (inspect, 500, r#"{"message": "shutting down"}"#.to_owned()),
        (inspect, 200, container(true, 2)),
        (since, 200, lines(1..=8)),
    ]);
    let server = server.await.unwrap();
    let mut following = follow(&server.url(), None);
    let taken = following.receiver.lines(8).await;
    let expected: Vec<String> = (1..=8).map(|number| format!("line {number}")).collect();
    assert_eq!(taken, expected, "{:?}", server.mistakes());
    assert_eq!(server.mistakes(), [""; 0]);
    following.stop.cancel();
    let position = following.task.await.unwrap().map(|saved| saved.position);
    let last_ns = 1_700_000_000_000_000_004;
    assert_eq!(
        position,
        Some(Position {
            last_ns,
            nth: 1,
            max_ns: last_ns,
            from_ns: last_ns,
            end: None
        })
    );
    let mut troubles = Vec::new();
    while let Ok(event) = following.events.try_recv() {
        if let (_, Event::Trouble(Some(error))) = event {
            troubles.push(error);
        }
    }
    assert_eq!(troubles, ["the engine says 500: shutting down"]);
}

#[tokio::test]
async fn the_rest_of_a_log_is_read_when_its_container_has_ended_and_is_no_target_any_more() {
    let server = Scripted::start([
        ("/containers/c/json", 200, container(false, 1)),
        ("/logs?", 200, lines(1..=3)),
        ("/logs?", 200, lines(1..=3)),
        ("/containers/c/json", 200, container(false, 1)),
    ]);
    let server = server.await.unwrap();
    let last_ns = 1_700_000_000_000_000_000;
    let position = Position {
        last_ns,
        nth: 1,
        max_ns: last_ns,
        from_ns: last_ns,
        end: None,
    };
    let following = follow(&server.url(), Some(position));
    following.gone.cancel();
    timeout(PATIENCE, following.task)
        .await
        .expect("it ends by itself")
        .unwrap();
    assert_eq!(following.receiver.lines(2).await, ["line 2", "line 3"]);
    assert_eq!(following.receiver.earlier(), ["line 1"]);
    assert_eq!(server.mistakes(), [""; 0]);
}

#[tokio::test]
async fn lines_before_an_error_of_the_engine_are_delivered() {
    let stream = lines(1..=2) + &String::from_utf8(frame(3, "Error grabbing logs: EOF\n")).unwrap();
    let server = Scripted::start([("/json", 200, container(true, 1)), ("/logs?", 200, stream)])
        .await
        .unwrap();
    let mut following = follow(&server.url(), None);
    assert_eq!(
        following.receiver.lines(2).await.len(),
        2,
        "{:?}",
        server.mistakes()
    );
    let trouble = loop {
        let event = timeout(PATIENCE, following.events.recv())
            .await
            .expect("an event")
            .expect("it follows");
        if let (_, Event::Trouble(Some(error))) = event {
            break error;
        }
    };
    assert_eq!(
        trouble,
        "the engine cannot read the log: Error grabbing logs: EOF"
    );
    following.stop.cancel();
    following.task.await.unwrap();
}

#[tokio::test]
async fn reading_continues_after_a_damaged_place() {
    let damage = String::from_utf8(frame(3, "Error grabbing logs: invalid character\n")).unwrap();
    let server = Scripted::start([
        ("/json", 200, container(true, 1)),
        ("/logs?", 200, lines(1..=2) + &damage),
        ("/json", 200, container(true, 1)),
        ("&tail=1", 200, lines(5..=5)),
        ("&tail=8", 200, damage.clone()),
        ("&tail=4", 200, damage.clone()),
        ("&tail=2", 200, lines(4..=5)),
        ("&tail=3", 200, damage),
        ("&follow=1&since=1699999999&tail=2", 200, lines(4..=5)),
    ]);
    let server = server.await.unwrap();
    let following = follow(&server.url(), None);
    assert_eq!(
        following.receiver.lines(4).await,
        ["line 1", "line 2", "line 4", "line 5"]
    );
    assert_eq!(server.mistakes(), [""; 0]);
}

/// A receiver that lets the first line wait.
struct Stalling(Arc<LogSink>);

#[async_trait::async_trait]
impl Consumer<LogBatch> for Stalling {
    async fn consume(&self, batch: &LogBatch) -> Result<(), ConsumeError> {
        if batch.streams[0].entries[0].line == "line 1" {
            tokio::time::sleep(STALL + STALL / 10).await;
        }
        self.0.consume(batch).await
    }
}

#[tokio::test]
async fn a_rotated_log_is_requested_again_after_the_receivers_have_stalled() {
    let log = r#""HostConfig": {"LogConfig": {"Type": "json-file", "Config": {"max-file": "5"}}}, "Config""#;
    let inspect = ("/json", 200, container(true, 1).replace("\"Config\"", log));
    let server = Scripted::start([
        inspect.clone(),
        // The first batch has at most 2,000 lines. While it waits, the engine leaves out a file.
        ("/logs?", 200, lines(1..=2100) + &lines(3000..=3001)),
        inspect.clone(),
        inspect,
        ("&since=", 200, lines(1..=3001)),
    ]);
    let server = server.await.unwrap();
    let following = follow_through(&server.url(), None, |sink| Arc::new(Stalling(sink)));
    let expected: Vec<String> = (1..=3001).map(|number| format!("line {number}")).collect();
    assert!(
        following.receiver.lines(3001).await == expected,
        "{:?}",
        server.mistakes()
    );
}
