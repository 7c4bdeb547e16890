//! Tests of one container's log with an API server that follows a script.

use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

use self::Answer::{BrokenOff, Failed, Whole};
use super::*;
use alloy_component::Target;
use alloy_component::readers::Reader;
use alloy_testing::{LogSink, Scripted};

const PATIENCE: Duration = Duration::from_secs(60);

type Following = (
    CancellationToken,
    mpsc::Receiver<(u64, Event<Position>)>,
    Arc<LogSink>,
    tokio::task::JoinHandle<Option<Position>>,
);

/// Returns the container `c` of the pod `p`, with its key.
fn container(url: &str) -> (u64, Container) {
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
        targets: [target.into()].iter().collect(),
        forward_to: Vec::new(),
        access: Access::at(url),
        sharing: Sharing::Alone,
        keeps_discovered_labels: false,
        since_ns: None,
    };
    let mut containers = Containers::new("id".into());
    let key = containers.update(&arguments).pop_first().unwrap();
    (key, containers.container(key).unwrap())
}

/// Follows that container at this API server.
fn follow(url: &str, position: Option<Position>) -> Following {
    let (key, container) = container(url);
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
    let all = lines(&[(1, 5), (2, 6), (3, 6), (4, 6), (5, 7)]);
    let (url, server) = serve(vec![
        (path, Whole(pod(0))),
        (
            "/log?container=c&timestamps=true&follow=true",
            Whole(lines(&[(1, 5), (2, 6), (3, 6)])),
        ),
        ("previous=true", Failed(400)),
        (path, Whole(pod(0))),
        (
            since,
            Whole(lines(&[(1, 5), (2, 6), (3, 6), (4, 6)]) + "the kubelet cannot go on"),
        ),
        // The container has written another line and was restarted.
        (path, Whole(pod(1))),
        ("previous=true&sinceTime=", Whole(all.clone())),
        ("previous=true&sinceTime=", Whole(all.clone())),
        ("follow=true&sinceTime=", Whole(lines(&[(6, 8)]))),
        ("previous=true&sinceTime=", Whole(all)),
        (path, Whole(pod(1))),
        (since, Failed(503)),
        (path, Whole(pod(1))),
        (since, Whole(lines(&[(6, 8), (7, 9)]))),
    ])
    .await;
    let (stop, mut heard, receiver, follower) = follow(&url, None);
    let taken = receiver.lines(7).await;
    let expected: Vec<String> = (1..=7).map(|number| format!("line {number}")).collect();
    assert_eq!(taken, expected);
    check_requests(server).await;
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

enum Answer {
    Whole(String),
    BrokenOff(String),
    Failed(u16),
}

/// The task of a server, which returns the requests that it did not expect.
type Server = tokio::task::JoinHandle<Vec<String>>;

/// Accepts a connection, and returns the first line of its request.
async fn accept(listener: &TcpListener) -> (String, BufReader<TcpStream>) {
    let mut stream = BufReader::new(listener.accept().await.unwrap().0);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head).await.unwrap_or(0) > 0 {}
    (head.lines().next().unwrap_or_default().to_owned(), stream)
}

async fn send(stream: &mut BufReader<TcpStream>, answer: Answer) {
    let (status, text, end) = match answer {
        Whole(text) => (200, text, "0\r\n\r\n"),
        BrokenOff(text) => (200, text, ""),
        Failed(status) => (status, "later".to_owned(), "0\r\n\r\n"),
    };
    let head =
        format!("HTTP/1.1 {status} -\r\nconnection: close\r\ntransfer-encoding: chunked\r\n\r\n");
    let answer = format!("{head}{:x}\r\n{text}\r\n{end}", text.len());
    stream.write_all(answer.as_bytes()).await.unwrap();
}

/// Starts an API server that expects requests with these parts, and answers each over its own connection. It never answers
/// a watch, because the number of watches depends on the clock.
async fn serve(exchanges: Vec<(&'static str, Answer)>) -> (String, Server) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let task = tokio::spawn(async move {
        let (mut mistakes, mut watches) = (Vec::new(), Vec::new());
        for (expected, answer) in exchanges {
            let (mut asked, mut stream) = accept(&listener).await;
            while asked.is_empty() || asked.contains("watch=true") {
                watches.push(stream);
                (asked, stream) = accept(&listener).await;
            }
            if !asked.contains(expected) {
                mistakes.push(format!("{asked} instead of {expected}"));
            }
            send(&mut stream, answer).await;
            stream.shutdown().await.unwrap();
        }
        // The connections stay open, so that the follower sees no failure after the script.
        tokio::spawn(async move {
            let _open = (watches, listener);
            std::future::pending::<()>().await;
        });
        mistakes
    });
    (url, task)
}

/// Waits until all requests have come, and checks that they were the expected ones.
async fn check_requests(server: Server) {
    let ended = tokio::time::timeout(PATIENCE, server).await;
    assert_eq!(ended.expect("all was asked for").unwrap(), [""; 0]);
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
    let (url, server) = serve(vec![
        (path, Whole(pod(0))),
        ("follow=true", BrokenOff(first)),
        ("previous=true", Failed(400)),
        // The container has crashed. The rest of its log is requested until it was read completely.
        (path, Whole(finished(1))),
        (
            "previous=true&sinceTime=",
            BrokenOff(second + "2023-11-14T22:13:20.00"),
        ),
        (path, Whole(finished(1))),
        // The response of the kubelet was interrupted, but the API server ends its own response
        // normally.
        ("previous=true&sinceTime=", Whole(all.clone())),
        ("previous=true&sinceTime=", Whole(all.clone())),
        (
            "follow=true&sinceTime=",
            BrokenOff(next[..next.len() / 2].to_owned()),
        ),
        ("previous=true&sinceTime=", Whole(all)),
        (path, Whole(finished(1))),
        ("follow=true&sinceTime=", Whole(next.clone())),
        ("follow=true&sinceTime=", Whole(next)),
    ])
    .await;
    let (stop, _heard, receiver, follower) = follow(&url, None);
    let taken = receiver.lines(6).await;
    let expected: Vec<String> = (1..=6).map(|number| format!("line {number}")).collect();
    assert_eq!(taken, expected);
    check_requests(server).await;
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

#[tokio::test]
async fn an_event_of_the_pod_ends_the_wait_and_so_does_a_poll_without_the_right_to_watch() {
    for may_watch in [true, false] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (api, (_, container)) = (Api::shared(&Access::at(&url)).unwrap(), container(&url));
        let server = async {
            let (asked, mut watch) = accept(&listener).await;
            assert!(
                asked.contains("/namespaces/n/pods?fieldSelector=metadata.name%3Dp&watch=true"),
                "{asked}"
            );
            // Half of an event keeps the watch open.
            let answer = if may_watch {
                BrokenOff("{".to_owned())
            } else {
                Failed(403)
            };
            send(&mut watch, answer).await;
            send(&mut accept(&listener).await.1, Whole(pod(0))).await;
            if may_watch {
                watch.write_all(b"2\r\n}\n\r\n").await.unwrap();
            }
            send(&mut accept(&listener).await.1, Whole(pod(1))).await;
        };
        let status = status::Status {
            restarts: 0,
            stage: status::Stage::Started,
        };
        let begins = Semaphore::new(1);
        let both = async { tokio::join!(server, status.changed(&container, &api, &begins)) };
        tokio::time::timeout(PATIENCE, both)
            .await
            .expect("the change is noticed");
    }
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
