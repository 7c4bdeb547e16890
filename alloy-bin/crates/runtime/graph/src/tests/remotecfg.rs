//! Tests of the block `remotecfg` in a running graph, with a server that follows a script.

use std::collections::VecDeque;

use alloy_formats::wire::Fields;
use alloy_formats::{delimited, put_bytes, put_varint};
use axum::Router;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::{StatusCode, header};

use super::*;

/// A server for configurations. It records all requests as text.
#[derive(Clone, Default)]
struct Server(Arc<Mutex<Script>>);

#[derive(Default)]
struct Script {
    text: String,
    is_broken: bool,
    requests: VecDeque<String>,
}

impl Server {
    async fn start(text: &str) -> (Server, String) {
        let server = Server::default();
        server.script(|script| script.text = text.to_owned());
        let routes = Router::new().route(
            "/collector.v1.CollectorService/{method}",
            axum::routing::post(answer),
        );
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let routes = routes.with_state(server.clone());
        tokio::spawn(async move { axum::serve(listener, routes).await });
        (server, url)
    }

    fn script<T>(&self, change: impl FnOnce(&mut Script) -> T) -> T {
        change(&mut self.0.lock().unwrap())
    }

    /// Waits for a request that contains this text.
    async fn wait_for(&self, part: &str) -> String {
        let mut others = Vec::new();
        let request = async {
            loop {
                match self.script(|script| script.requests.pop_front()) {
                    Some(request) if request.contains(part) => return request,
                    Some(request) => others.push(request),
                    None => tokio::task::yield_now().await,
                }
            }
        };
        let request = tokio::time::timeout(Duration::from_secs(20), request).await;
        request.unwrap_or_else(|_| panic!("{part:?} is not in {others:?}"))
    }
}

async fn answer(
    State(server): State<Server>,
    Path(method): Path<String>,
    request: Bytes,
) -> (StatusCode, [(header::HeaderName, &'static str); 1], Vec<u8>) {
    let kind = [(header::CONTENT_TYPE, "application/proto")];
    server.script(|script| {
        script
            .requests
            .push_back(format!("{method} {}", shown(&request)));
        if script.is_broken {
            let error = br#"{"code":"unavailable","message":"no database"}"#.to_vec();
            return (
                StatusCode::SERVICE_UNAVAILABLE,
                [(header::CONTENT_TYPE, "application/json")],
                error,
            );
        }
        let mut answer = Vec::new();
        let hash = format!("h{}", script.text.len());
        if method == "GetConfig" && shown(&request).contains(&format!("3={hash}")) {
            answer.push(3 << 3);
            put_varint(&mut answer, 1);
        } else if method == "GetConfig" {
            put_bytes(&mut answer, delimited(1), script.text.as_bytes());
            put_bytes(&mut answer, delimited(2), hash.as_bytes());
        }
        (StatusCode::OK, kind, answer)
    })
}

/// Returns the fields of a message, and of the messages inside: `1=me 4=[1=zone 2=a]`.
fn shown(message: &[u8]) -> String {
    let field = |field: Result<(u64, alloy_formats::wire::Field<'_>), _>| {
        let (number, value) = field.expect("a valid message");
        match value.integer() {
            Ok(integer) => format!("{number}={integer}"),
            Err(_) => {
                let bytes = value.bytes().expect("text or a message");
                let is_message = matches!(number, 4 | 5);
                let text = || String::from_utf8_lossy(bytes).into_owned();
                format!(
                    "{number}={}",
                    if is_message {
                        format!("[{}]", shown(bytes))
                    } else {
                        text()
                    }
                )
            }
        }
    };
    Fields::of(message).map(field).collect::<Vec<_>>().join(" ")
}

fn configuration(url: &str) -> String {
    format!(
        "test.node \"local\" {{ }}\n\
         remotecfg {{\n\turl = \"{url}\"\n\tid = \"me\"\n\tname = \"mine\"\n\tattributes = {{zone = \"a\"}}\n}}\n"
    )
}

const REMOTE: &str = "test.node \"far\" {\n\tinputs = [1]\n}\n";

#[tokio::test]
async fn the_servers_configuration_runs_beside_the_local_one() {
    let (server, url) = Server::start(REMOTE).await;
    let world = World::run(&configuration(&url), &["local", "remotecfg/far"]).await;
    let request = server.wait_for("RegisterCollector").await;
    assert!(
        request.starts_with("RegisterCollector 1=me 4=[1=collector.os 2=linux]"),
        "{request}"
    );
    assert!(request.ends_with("4=[1=zone 2=a] 3=mine"), "{request}");
    server.wait_for("5=[1=1]").await;

    // A local reload changes nothing there.
    world.events.take();
    let more = format!("{}test.node \"more\" {{ }}", configuration(&url));
    world.reload(&more).await.unwrap();
    assert_eq!(world.events.take(), ["build more []", "run more"]);

    // Without the block, its components end.
    world.reload("test.node \"local\" { }").await.unwrap();
    let lines = world.events.take();
    assert!(
        lines.contains(&"stopped remotecfg/far".to_owned()),
        "{lines:?}"
    );
    server.wait_for("UnregisterCollector 1=me").await;
    world.end().await;
}

#[tokio::test]
async fn a_wrong_configuration_is_refused_and_reported() {
    let (server, url) = Server::start(REMOTE).await;
    let world = World::run(&configuration(&url), &["local", "remotecfg/far"]).await;
    server.wait_for("5=[1=1]").await;
    world.events.take();
    // Other attributes are a reason to ask the server at once.
    let zone = |zone: &str| configuration(&url).replace("\"a\"", &format!("{zone:?}"));
    server.script(|script| script.text = REMOTE.replace("[1]", "[13, 0]"));
    world.reload(&zone("b")).await.unwrap();
    let request = server.wait_for("5=[1=3").await;
    assert!(request.contains("13 is never right"), "{request}");
    let (id, reason) = world.until_unhealthy().await;
    assert_eq!(id, "remotecfg");
    assert!(
        reason.contains("the server's configuration is refused"),
        "{reason}"
    );
    assert_eq!(world.events.take(), Vec::<String>::new());

    server.script(|script| script.text = REMOTE.replace("[1]", "[2]"));
    world.reload(&zone("c")).await.unwrap();
    world.events.wait_for("update remotecfg/far [2]").await;
    server.wait_for("5=[1=1]").await;
    world.end().await;
}

#[tokio::test]
async fn a_start_without_the_server_uses_the_saved_configuration() {
    let (server, url) = Server::start(REMOTE).await;
    let mut world = World::run(&configuration(&url), &["local", "remotecfg/far"]).await;
    server.wait_for("5=[1=1]").await;
    server.script(|script| script.is_broken = true);
    world.stop().await;
    let world = world.start(&["local", "remotecfg/far"]).await;
    let (id, reason) = world.until_unhealthy().await;
    assert_eq!(id, "remotecfg");
    assert!(
        reason.contains("503 Service Unavailable: no database"),
        "{reason}"
    );
    world.end().await;
}

#[tokio::test]
async fn only_the_local_configuration_has_settings() {
    let (server, url) = Server::start("logging { }\nremotecfg { }\nargument \"a\" { }\n").await;
    let world = World::run(&configuration(&url), &["local"]).await;
    let request = server.wait_for("5=[1=3").await;
    assert_eq!(
        request.matches("does not belong here").count(),
        3,
        "{request}"
    );
    world.end().await;

    let wrong = "remotecfg {\n\tpoll_frequency = \"1s\"\n\tattributes = {\"collector.os\" = \"x\"}\n}\nremotecfg { }";
    let error = World::new(wrong).check().unwrap_err();
    assert_eq!(headlines(&error).len(), 3, "{error}");
}
