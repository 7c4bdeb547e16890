//! Tests of the lists of a watcher: their requests, their pauses, and large replies.

use std::io::Write;

use flate2::{Compression, write::GzEncoder};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;
use crate::Access;
use crate::tests::{PATIENCE, Thing, api, event, list, thing};

const GZIP: &str = "200 OK\r\ncontent-encoding: gzip";

#[tokio::test]
async fn a_large_compressed_list_is_handed_out_before_it_has_ended() {
    let (listener, mut watcher) = listen(None).await;
    let (has_page, wait_for_page) = tokio::sync::oneshot::channel();
    let server = async {
        let (request, mut stream) = answer(&listener, GZIP).await;
        assert!(request.contains("accept-encoding: gzip"), "{request}");
        let body = gzip(&list(9, "", &things(20_000)));
        let (most, rest) = body.split_at(body.len() - 1000);
        stream.write_all(most).await.unwrap();
        wait_for_page.await.unwrap();
        stream.write_all(rest).await.unwrap();
    };
    let client = async {
        let (mut versions, mut change) = (Vec::new(), watcher.next().await);
        has_page.send(()).unwrap();
        while let Change::Page {
            is_first,
            items,
            complete,
        } = change
        {
            assert_eq!(is_first, versions.is_empty());
            assert!(items.len() <= 500, "{}", items.len());
            versions.extend(items.iter().map(|item| item.1.parse::<u32>().unwrap()));
            if complete.is_some() {
                break;
            }
            // The watcher lets other tasks run, and loses nothing if it is cancelled there.
            tokio::select! {
                biased;
                _ = watcher.next() => panic!("two pages came without a break"),
                () = std::future::ready(()) => {}
            }
            change = watcher.next().await;
        }
        assert!(versions.into_iter().eq(0..20_000));
        assert_eq!(watcher.version(), Some("9"));
    };
    both(server, client).await;
}

#[tokio::test]
async fn a_damaged_reply_is_not_complete_and_pages_follow() {
    let text = list(9, "", &things(600));
    let mut without_checksum = gzip(&text);
    without_checksum.truncate(without_checksum.len() - 8);
    for body in [without_checksum, gzip(&text[..text.len() - 2])] {
        let (listener, mut watcher) = listen(None).await;
        let server = async {
            reply(&listener, "?limit=1 ", GZIP, &gzip(&list(9, "x", &[]))).await;
            reply(&listener, "resourceVersion=0 ", GZIP, &body).await;
            reply(&listener, "?limit=500 ", GZIP, &gzip(&list(10, "", &[]))).await;
        };
        let listed = both(server, next_list(&mut watcher)).await;
        assert_eq!(listed, (0, "10".into()));
    }
}

#[tokio::test]
async fn a_version_that_the_server_lacks_is_given_up_but_an_outage_keeps_it() {
    let not_older = "resourceVersion=70&resourceVersionMatch=NotOlderThan ";
    let check = async |status: &str, next: &str| {
        let (listener, mut watcher) = listen(Some("70".into())).await;
        let server = async {
            reply(&listener, "watch=true", "410 Gone", b"").await;
            reply(&listener, not_older, status, b"").await;
            reply(&listener, next, GZIP, &gzip(&list(80, "", &things(2)))).await;
        };
        let listed = both(server, next_list(&mut watcher)).await;
        assert_eq!(listed, (2, "80".into()));
        assert_eq!(watcher.backoff.failures, 2, "a list resets no back-off");
    };
    tokio::join!(
        check("504 Timeout\r\nretry-after: 1", "?limit=500 "),
        check("410 Gone", "?limit=500 "),
        check("503 Away", not_older),
        check("403 Forbidden", not_older),
    );
}

#[tokio::test]
async fn a_restored_etcd_is_noticed_after_an_outage_or_a_silent_watch() {
    for fault in ["closed", "502 Bad Gateway", "silent"] {
        let (listener, mut watcher) = listen(Some("9000".into())).await;
        let mut kept = None;
        let server = async {
            match fault {
                "closed" => drop(listener.accept().await.unwrap()),
                "silent" => kept = Some(answer(&listener, "200 OK").await),
                status => reply(&listener, "watch=true", status, b"").await,
            }
        };
        both(server, watcher.next()).await;
        if kept.is_some() {
            tokio::time::pause();
            assert!(watcher.step().await.unwrap().is_none());
            tokio::time::resume();
        }
        let server = async {
            reply(&listener, "=9000&resourceVersionMatch", "504 Timeout", b"").await;
            reply(
                &listener,
                "?limit=500 ",
                GZIP,
                &gzip(&list(100, "", &things(5))),
            )
            .await;
        };
        let listed = both(server, next_list(&mut watcher)).await;
        assert_eq!(listed, (5, "100".into()), "{fault}");
    }
}

#[tokio::test]
async fn a_list_skips_an_invalid_event_and_keeps_the_changes_before_it() {
    let events = event("ADDED", &thing("a", 6, 1)) + &event("ADDED", "7");
    let (api, server) = api([
        ("?limit=1", 200, list(5, "x", &things(1))),
        ("?limit=500&resourceVersion=0", 200, list(5, "", &things(2))),
        ("watch=true", 200, events),
        ("?resourceVersion=6&", 200, list(7, "", &things(3))),
    ])
    .await;
    let mut watcher = Watcher::new(api, Selection::default(), None);
    assert_eq!(next_list(&mut watcher).await, (2, "5".into()));
    assert_eq!(next_list(&mut watcher).await, (3, "7".into()));
    assert_eq!(server.mistakes(), [""; 0]);
}

#[tokio::test]
async fn first_lists_are_spread_in_proportion_to_their_size() {
    for (objects, span_s) in [(10_000, 3), (50_000, 15), (u64::MAX, 30)] {
        let count =
            format!(r#"{{"metadata": {{"continue": "x", "remainingItemCount": {objects}}}}}"#);
        let (api, _server) = api(vec![("?limit=1", 200, count); AGENTS]).await;
        let mut pauses = Vec::new();
        for _ in 0..AGENTS {
            let mut watcher = Watcher::new(api.clone(), Selection::default(), None);
            while !matches!(watcher.state, State::List(ListRequest::Cached)) {
                assert!(watcher.step().await.unwrap().is_none());
            }
            pauses.push(pause(&watcher));
        }
        assert_spread(&pauses, Duration::from_secs(span_s));
    }
}

#[tokio::test]
async fn lists_are_spread_when_long_watches_expire_together() {
    let gone = event("ERROR", r#"{"code": 410}"#);
    let mut pauses = Vec::new();
    for _ in 0..AGENTS {
        let (api, _server) = api([("watch=true", 200, gone.clone())]).await;
        let mut watcher = Watcher::new(api, Selection::default(), Some("1".into()));
        watcher.next().await;
        watcher.objects = 50_000;
        // The end of a long watch resets the back-off, which must not remove the pause.
        if let State::Watching { since, .. } = &mut watcher.state {
            *since -= STABLE_WATCH;
        }
        while watcher.version().is_some() {
            let change = tokio::time::timeout(Duration::from_millis(1), watcher.next()).await;
            assert!(change.is_err(), "{change:?}");
        }
        pauses.push(pause(&watcher));
    }
    assert_spread(&pauses, Duration::from_secs(15));
}

#[tokio::test(start_paused = true)]
async fn a_watcher_tries_again_within_15_seconds() {
    let (_listener, mut watcher) = listen(None).await;
    watcher.backoff.reset();
    for _ in 0..AGENTS {
        watcher.backoff.fail();
        assert!(pause(&watcher) < Duration::from_secs(15));
    }
}

/// So many pauses all fall into one half of their span once in 2^39 runs.
const AGENTS: usize = 40;

fn assert_spread(pauses: &[Duration], span: Duration) {
    assert!(pauses.iter().all(|pause| *pause <= span), "{pauses:?}");
    let early = pauses.iter().filter(|pause| **pause < span / 2).count();
    assert!((1..pauses.len()).contains(&early), "{pauses:?}");
}

fn pause(watcher: &Watcher<Thing>) -> Duration {
    watcher
        .backoff
        .until
        .unwrap()
        .duration_since(Instant::now())
}

/// Returns the number of objects in the next complete list, and its version.
async fn next_list(watcher: &mut Watcher<Thing>) -> (usize, Box<str>) {
    let mut count = 0;
    loop {
        let change = tokio::time::timeout(PATIENCE, watcher.next()).await;
        if let Change::Page {
            is_first,
            items,
            complete,
        } = change.unwrap()
        {
            count = items.len() + if is_first { 0 } else { count };
            if let Some(version) = complete {
                return (count, version);
            }
        }
    }
}

/// Runs a server and its client, and returns the result of the client.
async fn both<T>(server: impl Future<Output = ()>, client: impl Future<Output = T>) -> T {
    let both = async { tokio::join!(server, client).1 };
    tokio::time::timeout(PATIENCE, both).await.unwrap()
}

async fn listen(version: Option<Box<str>>) -> (TcpListener, Watcher<Thing>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let api = Api::shared(&Access::at(&url)).unwrap();
    (listener, Watcher::new(api, Selection::default(), version))
}

/// Sends the head of a reply to the next request. Returns the request and its connection.
async fn answer(listener: &TcpListener, head: &str) -> (String, TcpStream) {
    let (mut stream, _) = listener.accept().await.unwrap();
    let mut request = String::new();
    while !request.ends_with("\r\n\r\n") {
        request.push(stream.read_u8().await.unwrap().into());
    }
    let head = format!("HTTP/1.1 {head}\r\nconnection: close\r\n\r\n");
    stream.write_all(head.as_bytes()).await.unwrap();
    (request, stream)
}

async fn reply(listener: &TcpListener, expected: &str, head: &str, body: &[u8]) {
    let (request, mut stream) = answer(listener, head).await;
    assert!(request.contains(expected), "{request} lacks {expected}");
    stream.write_all(body).await.unwrap();
}

fn things(count: u32) -> Vec<String> {
    (0..count).map(|n| thing(&n.to_string(), n, 1)).collect()
}

fn gzip(text: &str) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(text.as_bytes()).unwrap();
    encoder.finish().unwrap()
}
