//! Tests of stores and watchers with an API server that follows a script.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use serde::Deserialize;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;
use alloy_testing::Scripted;

pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Debug, PartialEq, Deserialize)]
pub(crate) struct Thing {
    metadata: Meta,
    #[serde(default)]
    size: u32,
}

impl Object for Thing {
    const GROUP: &'static str = "/api/v1";
    const PLURAL: &'static str = "things";

    fn meta(&mut self) -> &mut Meta {
        &mut self.metadata
    }
}

pub(crate) fn thing(name: &str, version: u32, size: u32) -> String {
    format!(
        r#"{{"metadata": {{"name": "{name}", "namespace": "n", "resourceVersion": "{version}"}}, "size": {size}, "more": [1]}}"#
    )
}

pub(crate) fn list(version: u32, token: &str, things: &[String]) -> String {
    let things = things.join(",");
    format!(
        r#"{{"metadata": {{"resourceVersion": "{version}", "continue": "{token}"}}, "items": [{things}]}}"#
    )
}

pub(crate) fn event(kind: &str, object: &str) -> String {
    format!("{{\"type\": \"{kind}\", \"object\": {object}}}\n")
}

pub(crate) async fn api(
    lines: impl IntoIterator<Item = (&'static str, u16, String)>,
) -> (Arc<Api>, Scripted) {
    let server = Scripted::start(lines).await.unwrap();
    (Api::shared(&Access::at(&server.url())).unwrap(), server)
}

/// Waits until the store contains exactly these objects, by name and size.
async fn wait_for(api: &Api, store: &Store<Thing>, expected: &[(&str, u32)]) {
    let mut changes = api.changes();
    let found = || -> Vec<(String, u32)> {
        store
            .all()
            .iter()
            .map(|(key, thing)| (key.to_string(), thing.size))
            .collect()
    };
    let expected: Vec<(String, u32)> = expected
        .iter()
        .map(|(name, size)| (format!("n/{name}"), *size))
        .collect();
    let wait = async {
        while !store.is_complete() || found() != expected {
            changes.changed().await.unwrap();
        }
    };
    let is_done = tokio::time::timeout(PATIENCE, wait).await.is_ok();
    assert!(
        is_done,
        "waited in vain for {expected:?}: {:?} {:?}",
        found(),
        store.trouble()
    );
}

#[tokio::test]
async fn a_refusal_is_an_answer_and_an_outage_is_none() {
    let refusals = [400, 401, 403, 404].map(|code| (code, true));
    let outages = [408, 410, 429, 500, 503].map(|code| (code, false));
    for (code, is_answer) in refusals.into_iter().chain(outages) {
        let (api, _server) = api([("/api/v1/things?", code, String::new())]).await;
        let store = api.store::<Thing>(Selection::default());
        alloy_testing::wait::until_async("the list fails", [], || store.trouble().is_some()).await;
        assert_eq!(store.has_answered(), is_answer, "{code}");
        assert!(!store.is_complete(), "{code}");
    }
}

#[tokio::test]
async fn a_missing_definition_of_a_resource_is_named() {
    let (api, _server) = api([("/apis/a/v1/b", 404, "404 page not found".to_owned())]).await;
    let problem = api.get::<u32>("/apis/a/v1/b").await.unwrap_err();
    assert!(
        problem
            .to_string()
            .ends_with("its CustomResourceDefinition")
    );
}

#[tokio::test]
async fn a_watch_goes_on_where_it_was_and_lists_anew_when_that_is_forgotten() {
    let bookmark =
        r#"{"kind": "Thing", "metadata": {"resourceVersion": "9", "creationTimestamp": null}}"#;
    let gone = r#"{"kind": "Status", "code": 410, "message": "too old"}"#;
    let first = event("MODIFIED", &thing("a", 7, 2)) + &event("BOOKMARK", bookmark);
    let second = event("DELETED", &thing("b", 10, 1)) + &event("ADDED", &thing("c", 11, 1));
    let lines = [
        (
            "/api/v1/things?limit=1",
            200,
            list(5, "x", &[thing("a", 1, 1)]),
        ),
        // This server has no cache, so it respects the limit.
        (
            "/api/v1/things?limit=500&resourceVersion=0",
            200,
            list(5, "x&y", &[thing("a", 1, 1)]),
        ),
        (
            "/api/v1/things?limit=500&continue=x%26y",
            200,
            list(5, "", &[thing("b", 2, 1)]),
        ),
        (
            "watch=true&allowWatchBookmarks=true&resourceVersion=5&",
            200,
            first,
        ),
        ("&resourceVersion=9&", 200, second),
        // The error comes first as a status code, and then as an event in the stream.
        ("&resourceVersion=11&", 410, gone.to_owned()),
        (
            "?limit=500&resourceVersion=11&resourceVersionMatch=NotOlderThan",
            200,
            list(20, "", &[thing("c", 11, 1), thing("d", 15, 1)]),
        ),
        ("&resourceVersion=20&", 200, event("ERROR", gone)),
        (
            "?resourceVersion=20&resourceVersionMatch=NotOlderThan",
            200,
            list(30, "", &[thing("d", 15, 1), thing("e", 28, 1)]),
        ),
        ("&resourceVersion=30&", 500, "trouble".to_owned()),
        (
            "&resourceVersion=30&",
            200,
            event("ADDED", &thing("f", 31, 1)),
        ),
    ];
    let (api, server) = api(lines).await;
    let store = api.store::<Thing>(Selection::default());
    wait_for(&api, &store, &[("d", 1), ("e", 1), ("f", 1)]).await;
    let Tally {
        added,
        updated,
        deleted,
    } = store.tally();
    let tally = [added, updated, deleted].map(|count| count.load(Relaxed));
    assert_eq!(tally, [6, 1, 3], "a b c d e f came, a changed, a b c went");
    assert_eq!(store.trouble(), None);
    assert_eq!(server.mistakes(), [""; 0]);
}

#[tokio::test]
async fn a_busy_server_is_asked_again_when_it_says_so() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let server = tokio::spawn(async move {
        let heads = [
            "429 Too Many Requests\r\nretry-after: 1",
            "200 OK",
            "503 Busy\r\nretry-after: 3600",
        ];
        for head in heads {
            let (mut stream, _) = listener.accept().await.unwrap();
            let answer =
                format!("HTTP/1.1 {head}\r\nconnection: close\r\ncontent-length: 1\r\n\r\n7");
            assert!(stream.read(&mut [0; 4096]).await.unwrap() > 0);
            stream.write_all(answer.as_bytes()).await.unwrap();
        }
    });
    let api = Api::shared(&Access::at(&url)).unwrap();
    let begun = std::time::Instant::now();
    assert_eq!(api.get::<u32>("/").await.unwrap(), 7);
    assert!(
        begun.elapsed() >= Duration::from_secs(1),
        "{:?}",
        begun.elapsed()
    );
    // A pause of an hour is too long, so the caller gets the error.
    assert_eq!(api.get::<u32>("/").await.unwrap_err().code(), Some(503));
    server.await.unwrap();
}

#[tokio::test]
async fn what_nobody_needs_is_no_change() {
    let selection = Selection {
        namespace: "n".into(),
        labels: "a in (b)".into(),
        fields: "x=y".into(),
    };
    let changes = event("MODIFIED", &thing("a", 6, 1)) + &event("ADDED", &thing("b", 7, 1));
    let lines = [
        // Lists with a field selector are answered from the server's cache.
        (
            "/namespaces/n/things?labelSelector=a%20in%20%28b%29&fieldSelector=x%3Dy&resourceVersion=0",
            200,
            list(5, "", &[thing("a", 1, 1)]),
        ),
        (
            "fieldSelector=x%3Dy&watch=true&allowWatchBookmarks=true&resourceVersion=5&",
            200,
            changes,
        ),
    ];
    let (api, server) = api(lines).await;
    let store = api.store::<Thing>(selection.clone());
    wait_for(&api, &store, &[("a", 1)]).await;
    let before = store.get("n/a").unwrap();
    wait_for(&api, &store, &[("a", 1), ("b", 1)]).await;
    assert!(Arc::ptr_eq(&before, &store.get("n/a").unwrap()));
    assert_eq!(store.generation(), 2);
    assert_eq!(server.mistakes(), [""; 0]);
    // Components with the same selection share the watch.
    assert!(Arc::ptr_eq(&store, &api.store::<Thing>(selection)));
    assert!(!Arc::ptr_eq(
        &store,
        &api.store::<Thing>(Selection::default())
    ));
    assert!(Arc::ptr_eq(
        &api,
        &Api::shared(&Access::at(&server.url())).unwrap()
    ));
}

#[tokio::test]
async fn the_pauses_grow_while_each_watch_ends_with_an_error() {
    for code in [410, 429] {
        let error = event("ERROR", &format!(r#"{{"code": {code}, "message": "no"}}"#));
        let (list, watch) = (
            ("things?", 200, list(1, "", &[])),
            ("watch=true", 200, error),
        );
        let script = match code {
            410 => vec![
                list.clone(),
                watch.clone(),
                list.clone(),
                watch.clone(),
                list,
                watch,
            ],
            _ => vec![list, watch.clone(), watch.clone(), watch],
        };
        let (api, _server) = api(script).await;
        let mut watcher = Watcher::<Thing>::new(api, Selection::default(), None);
        let (started, mut watches) = (std::time::Instant::now(), 0);
        while watches < 3 {
            watches += usize::from(matches!(watcher.next().await, Change::Reached(_)));
        }
        // The shortest pauses are none and 500 ms after 410, and 250 and 500 ms after other errors.
        let least = Duration::from_millis(if code == 410 { 500 } else { 750 });
        assert!(
            started.elapsed() >= least,
            "{code}: {:?}",
            started.elapsed()
        );
    }
}
