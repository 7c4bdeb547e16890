//! Tests of one container's log with an API server that follows a script.

use std::time::Duration;

use tokio::sync::mpsc;

use super::*;
use alloy_component::readers::Reader;
use alloy_testing::{LogSink, Scripted};

const PATIENCE: Duration = Duration::from_secs(60);

type Following = (
    CancellationToken,
    mpsc::Receiver<(u64, Event<Position>)>,
    Arc<LogSink>,
    tokio::task::JoinHandle<Option<Position>>,
);

/// Follows the container `c` of the pod `p` at this API server.
fn follow(url: &str, position: Option<Position>) -> Following {
    let target = [
        ("__pod_namespace__", "n"),
        ("__pod_name__", "p"),
        ("__pod_container_name__", "c"),
        ("__pod_uid__", "u"),
    ];
    let target = Target(
        target
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect(),
    );
    let arguments = Arguments {
        targets: vec![target],
        forward_to: Vec::new(),
        access: Access::at(url),
        sharing: Sharing::Alone,
        keeps_discovered_labels: false,
        since_ns: None,
    };
    let (key, container) = containers(&arguments, "id").pop_first().unwrap();
    let receiver = Arc::new(LogSink::default());
    let (events, heard) = mpsc::channel(100);
    let stop = CancellationToken::new();
    let reader = Reader {
        key,
        component: "id".into(),
        fanout: Fanout::new(vec![receiver.clone() as LogsReceiver]),
        figures: Arc::default(),
        events,
        stop: stop.clone(),
    };
    let follower = Follower {
        reader,
        api: Api::shared(&Access::at(url)).unwrap(),
        labels: watch::Sender::new(container.labels.clone()).subscribe(),
        container,
        begins: Arc::new(Semaphore::new(1)),
        period: None,
        position,
        repeats: Default::default(),
        sequence: 0,
        silence: Silence::default(),
    };
    (stop, heard, receiver, tokio::spawn(follower.run()))
}

fn pod(restarts: u32) -> String {
    format!(
        r#"{{"metadata": {{"name": "p", "uid": "u"}}, "status": {{"phase": "Running", "containerStatuses": [
            {{"name": "x", "restartCount": 9, "state": {{"waiting": {{}}}}}},
            {{"name": "c", "restartCount": {restarts}, "state": {{"running": {{"startedAt": "t"}}}}}}]}}}}"#
    )
}

fn lines(numbers: &[(u32, u32)]) -> String {
    let line = |(number, at): &(u32, u32)| format!("2023-11-14T22:13:20.{at:09}Z line {number}\n");
    numbers.iter().map(line).collect()
}

#[tokio::test]
async fn a_log_is_read_on_at_the_line_over_ends_of_streams_and_of_containers() {
    let since = "&sinceTime=2023-11-14T22%3A13%3A20Z";
    let path = "/api/v1/namespaces/n/pods/p";
    let server = Scripted::start([
        (path, 200, pod(0)),
        (
            "/log?container=c&timestamps=true&follow=true",
            200,
            lines(&[(1, 5), (2, 6), (3, 6)]),
        ),
        (path, 200, pod(0)),
        (
            since,
            200,
            lines(&[(1, 5), (2, 6), (3, 6), (4, 6)]) + "the kubelet cannot go on",
        ),
        // The container has written another line and was restarted.
        (path, 200, pod(1)),
        (
            "previous=true&sinceTime=",
            200,
            lines(&[(1, 5), (2, 6), (3, 6), (4, 6), (5, 7)]),
        ),
        (
            "previous=true&sinceTime=",
            200,
            lines(&[(1, 5), (2, 6), (3, 6), (4, 6), (5, 7)]),
        ),
        ("follow=true&sinceTime=", 200, lines(&[(6, 8)])),
        (path, 200, pod(1)),
        (since, 503, "later".to_owned()),
        (path, 200, pod(1)),
        (since, 200, lines(&[(6, 8), (7, 9)])),
    ]);
    let server = server.await.unwrap();
    let (stop, mut heard, receiver, follower) = follow(&server.url(), None);
    let taken = receiver.lines(7).await;
    let expected: Vec<String> = (1..=7).map(|number| format!("line {number}")).collect();
    assert_eq!(taken, expected, "{:?}", server.mistakes());
    assert_eq!(server.mistakes(), [""; 0]);
    stop.cancel();
    let position = follower.await.unwrap();
    let last_ns = 1_700_000_000_000_000_009;
    assert_eq!(
        position,
        Some(Position {
            last_ns,
            nth: 1,
            max_ns: last_ns,
            restarts: 1
        })
    );
    let mut troubles = Vec::new();
    while let Ok(event) = heard.try_recv() {
        if let (_, Event::Trouble(Some(error))) = event {
            troubles.push(error);
        }
    }
    assert_eq!(troubles, ["the API server says 503: later"]);
}

/// A part of the expected request, the response, and true if the response is sent completely.
type Exchange = (&'static str, String, bool);

/// Starts an API server that sends these responses, each over its own connection. The task returns
/// the requests that were not expected.
async fn breaking_off(exchanges: Vec<Exchange>) -> (String, tokio::task::JoinHandle<Vec<String>>) {
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let task = tokio::spawn(async move {
        let mut mistakes = Vec::new();
        for (expected, text, is_whole) in exchanges {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            let (mut asked, mut line) = (String::new(), String::new());
            stream.read_line(&mut asked).await.unwrap();
            while line != "\r\n" {
                line.clear();
                stream.read_line(&mut line).await.unwrap();
            }
            if !asked.contains(expected) {
                mistakes.push(format!("{asked} instead of {expected}"));
            }
            let end = if is_whole { "0\r\n\r\n" } else { "" };
            let head = "HTTP/1.1 200 OK\r\nconnection: close\r\ntransfer-encoding: chunked\r\n\r\n";
            let answer = format!("{head}{:x}\r\n{text}\r\n{end}", text.len());
            stream.write_all(answer.as_bytes()).await.unwrap();
            stream.shutdown().await.unwrap();
        }
        mistakes
    });
    (url, task)
}

#[tokio::test]
async fn a_stream_that_breaks_off_is_no_end_of_a_log() {
    let path = "/api/v1/namespaces/n/pods/p";
    let finished = |restarts| {
        pod(restarts)
            .replace("Running", "Succeeded")
            .replace(r#"{"running""#, r#"{"terminated""#)
    };
    let all = lines(&[(1, 5), (2, 6), (3, 7), (4, 8)]);
    let (first, second) = (lines(&[(1, 5), (2, 6)]), lines(&[(1, 5), (2, 6), (3, 7)]));
    let next = lines(&[(5, 9), (6, 10)]);
    let (url, server) = breaking_off(vec![
        (path, pod(0), true),
        ("follow=true", first, false),
        // The container has crashed. The rest of its log is requested until it was read completely.
        (path, finished(1), true),
        (
            "previous=true&sinceTime=",
            second.clone() + "2023-11-14T22:13:20.00",
            false,
        ),
        (path, finished(1), true),
        // The response of the kubelet was interrupted, but the API server ends its own response
        // normally.
        ("previous=true&sinceTime=", all.clone(), true),
        ("previous=true&sinceTime=", all, true),
        (
            "follow=true&sinceTime=",
            next[..next.len() / 2].to_owned(),
            false,
        ),
        (path, finished(1), true),
        ("follow=true&sinceTime=", next.clone(), true),
        ("follow=true&sinceTime=", next, true),
    ])
    .await;
    let (stop, _heard, receiver, follower) = follow(&url, None);
    let taken = receiver.lines(6).await;
    let expected: Vec<String> = (1..=6).map(|number| format!("line {number}")).collect();
    assert_eq!(taken, expected);
    let mistakes = tokio::time::timeout(PATIENCE, server)
        .await
        .expect("all was asked for")
        .unwrap();
    assert_eq!(mistakes, [""; 0]);
    stop.cancel();
    follower.await.unwrap();
}

#[tokio::test]
async fn after_a_restart_receivers_are_shown_the_lines_before_the_first_new_one() {
    let (path, second) = ("/api/v1/namespaces/n/pods/p", 1_700_000_000_000_000_000);
    let server = Scripted::start([
        (path, 200, pod(0)),
        (
            "follow=true&sinceTime=",
            200,
            lines(&[(1, 5), (2, 6), (3, 7)]),
        ),
    ]);
    let server = server.await.unwrap();
    let position = Position {
        last_ns: second + 6,
        nth: 1,
        max_ns: second + 6,
        restarts: 0,
    };
    let (stop, _heard, receiver, follower) = follow(&server.url(), Some(position));
    assert_eq!(
        receiver.lines(1).await,
        ["line 3"],
        "{:?}",
        server.mistakes()
    );
    assert_eq!(receiver.earlier(), ["line 1", "line 2"]);
    stop.cancel();
    follower.await.unwrap();
}

#[test]
fn positions_of_alloy_get_the_keys_of_their_containers() {
    let times = [("shop/web:app:u-1".to_owned(), 17), ("other".to_owned(), 1)];
    let key = targets::key_of(["shop", "web", "app", "u-1"]);
    assert_eq!(
        positions_of_alloy(times.into()),
        [(format!("{key:016x}"), Position::at(17_000))]
    );
}
