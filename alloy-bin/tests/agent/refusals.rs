//! Each kind of refusal, for every sink: remote write, Loki, OTLP over HTTP and gRPC, and Pyroscope. One agent has all of
//! them, and each has a backend that reads the names of the items in a request.
#![cfg(all(feature = "otelcol", feature = "pyroscope"))]

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};

use alloy_bin::testing::process::{Flags, Process, Start, free_addresses};
use alloy_bin::testing::wait::until_async;
use alloy_formats::decompress;
use alloy_http::{HttpClient, HttpClientOptions};
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::task::JoinSet;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Sink {
    RemoteWrite,
    Loki,
    OtlpHttp,
    OtlpGrpc,
    Pyroscope,
}

const SINKS: [Sink; 5] = [
    Sink::RemoteWrite,
    Sink::Loki,
    Sink::OtlpHttp,
    Sink::OtlpGrpc,
    Sink::Pyroscope,
];

/// The reaction of a backend to a request.
#[derive(Debug, Clone, Copy)]
enum Behaviour {
    /// The endpoint stores the good items, and says that the others exceed its limit of series.
    AtLimit,
    /// The endpoint stores nothing of a request with a bad item, and gives this status.
    RefusesBad(u16),
    /// The endpoint gives this answer to every request.
    Answers(u16, &'static str),
    /// The endpoint redirects to a page.
    WantsLogin,
}

struct Backend {
    sink: Sink,
    behaviour: Behaviour,
    requests: usize,
    /// The items of all requests, and those that are stored.
    seen: Vec<String>,
    stored: Vec<String>,
}

impl Backend {
    fn answer(&mut self, path: &str, body: &[u8]) -> Response<Full<Bytes>> {
        let response = |status: u16| Response::builder().status(status);
        if path == "/login" {
            return response(200)
                .header("content-type", "text/html")
                .body("Sign in".into())
                .expect("a valid message");
        } else if path == "/token" {
            return response(401)
                .body(r#"{"error": "invalid_client"}"#.into())
                .expect("a valid message");
        }
        let is_snappy = matches!(self.sink, Sink::RemoteWrite | Sink::Loki);
        let plain = if is_snappy {
            decompress(body).expect("snappy")
        } else {
            body.to_vec()
        };
        let text = String::from_utf8_lossy(&plain);
        let items: Vec<String> = text
            .split("item_")
            .skip(1)
            .map(|rest| rest[..7].to_owned())
            .collect();
        let has_bad = !items.iter().all(is_good);
        self.requests += 1;
        self.seen.extend(items.clone());
        let (status, text) = match (self.behaviour, self.sink) {
            (Behaviour::WantsLogin, _) => {
                return response(302)
                    .header("location", "/login")
                    .body("".into())
                    .expect("a valid message");
            }
            (Behaviour::Answers(status, text), _) => (status, text),
            _ if !has_bad => (200, ""),
            (Behaviour::RefusesBad(status), _) => (status, "no"),
            (_, Sink::Loki) => (
                429,
                "maximum active stream limit exceeded when trying to create stream",
            ),
            (_, Sink::Pyroscope) => (429, "Maximum active series limit exceeded (5/5)"),
            (_, Sink::OtlpHttp) => (400, "(err-mimir-max-series-per-user)"),
            _ => (429, "(err-mimir-max-active-series)"),
        };
        if status == 200 || matches!(self.behaviour, Behaviour::AtLimit) {
            self.stored.extend(items.into_iter().filter(is_good));
        }
        if self.sink != Sink::OtlpGrpc {
            return response(status).body(text.into()).expect("a valid message");
        }
        let codes = [(200, 0), (400, 3), (429, 8), (500, 13)];
        let code = codes
            .into_iter()
            .find(|(of, _)| *of == status)
            .expect("a known status")
            .1;
        response(200)
            .header("grpc-status", code)
            .header("grpc-message", text)
            .body("".into())
            .expect("a valid message")
    }
}

fn is_good(item: &impl AsRef<str>) -> bool {
    item.as_ref().starts_with("yes")
}

/// Returns the names of items, which have seven characters.
fn items(numbers: std::ops::Range<usize>, is_bad: impl Fn(usize) -> bool) -> Vec<String> {
    numbers
        .map(|number| format!("{}_{number:03}", if is_bad(number) { "bad" } else { "yes" }))
        .collect()
}

/// An agent with all sinks. The arrays are in the order of [`SINKS`].
struct World {
    agent: Process,
    address: SocketAddr,
    inputs: Vec<SocketAddr>,
    backends: [Arc<Mutex<Backend>>; 5],
    _servers: JoinSet<()>,
    folder: tempfile::TempDir,
}

impl World {
    async fn start(behaviour: Behaviour) -> World {
        World::start_with(behaviour, |_, _| (String::new(), String::new())).await
    }

    /// `credentials` returns a further component and further arguments for a sink with this backend.
    async fn start_with(
        behaviour: Behaviour,
        credentials: fn(Sink, SocketAddr) -> (String, String),
    ) -> World {
        let backend = |sink| Backend {
            sink,
            behaviour,
            requests: 0,
            seen: Vec::new(),
            stored: Vec::new(),
        };
        let backends = SINKS.map(|sink| Arc::new(Mutex::new(backend(sink))));
        let (mut servers, mut config, inputs) = (
            JoinSet::new(),
            String::new(),
            free_addresses(6).expect("free ports"),
        );
        for ((sink, backend), input) in SINKS.into_iter().zip(&backends).zip(&inputs) {
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0")
                .await
                .expect("a free port");
            let address = listener.local_addr().expect("an address");
            let (component, arguments) = credentials(sink, address);
            config += &(component + &pipeline(sink, *input, address, &arguments));
            servers.spawn(serve(listener, backend.clone()));
        }
        let folder = tempfile::tempdir().expect("a temporary folder");
        let path = folder.path().join("config.alloy");
        std::fs::write(&path, config.replace(';', "\n")).expect("a writable folder");
        let flags = Flags {
            config: path,
            folder: folder.path().to_owned(),
            name: "a",
            address: inputs[5],
            join: &[],
        };
        let agent = Process::start(Start::new(env!("CARGO_BIN_EXE_alloy").into(), &flags))
            .expect("it starts");
        until_async("it is ready", [&agent], || agent.is_ready()).await;
        World {
            agent,
            address: inputs[5],
            inputs,
            backends,
            _servers: servers,
            folder,
        }
    }

    /// Gives the items to every sink.
    async fn push(&self, items: &[String]) {
        let client = HttpClient::new(&HttpClientOptions::default());
        for (sink, input) in SINKS.into_iter().zip(&self.inputs) {
            for (path, body) in requests(sink, items) {
                let kind = if sink == Sink::Pyroscope {
                    "text/plain"
                } else {
                    "application/json"
                };
                let request =
                    Request::post(format!("http://{input}{path}")).header("content-type", kind);
                let response = client
                    .send(request.body(body.into()).expect("a valid message"))
                    .await
                    .expect("it answers");
                assert!(
                    response.status().is_success(),
                    "{sink:?}: {}",
                    response.status()
                );
            }
        }
    }

    /// Runs a command of the agent's program, and returns what it prints.
    fn run(&self, arguments: &[&str]) -> String {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_alloy"));
        command.args(arguments);
        let output = tokio::task::block_in_place(|| command.output()).expect("it starts");
        assert!(
            output.status.success() || arguments[0] == "doctor",
            "{output:?}"
        );
        String::from_utf8(output.stdout).expect("text")
    }

    fn backend(&self, sink: Sink) -> MutexGuard<'_, Backend> {
        self.backends[sink as usize]
            .lock()
            .expect("no test panics while holding it")
    }

    fn behave(&self, behaviour: Behaviour) {
        SINKS
            .into_iter()
            .for_each(|sink| self.backend(sink).behaviour = behaviour);
    }

    async fn until(&self, what: &str, holds: impl Fn(Sink) -> bool) {
        for sink in SINKS {
            until_async(&format!("{sink:?}: {what}"), [&self.agent], || holds(sink)).await;
        }
    }

    /// Returns the sum of the sink's metrics whose line has this text.
    fn metric(&self, sink: Sink, text: &str) -> usize {
        let (page, id) = (
            self.agent.get("/metrics").expect("it answers"),
            format!(".{sink:?}\""),
        );
        let lines = page
            .lines()
            .filter(|line| line.contains(text) && line.contains(&id));
        lines
            .map(|line| {
                line.rsplit(' ')
                    .next()
                    .expect("a number")
                    .parse::<usize>()
                    .expect("a number")
            })
            .sum()
    }

    fn rejected(&self, sink: Sink) -> usize {
        self.metric(sink, "_rejected_")
    }

    /// Waits until the logs are empty, and checks that each backend has stored each good item once.
    async fn assert_good_are_stored(&self, items: &[String]) {
        let good: Vec<String> = items.iter().filter(is_good).cloned().collect();
        self.until("the good items are stored", |sink| {
            self.backend(sink).stored.len() >= good.len()
        })
        .await;
        self.until("the log is empty", |sink| {
            self.metric(sink, "alloy_wal_lag_records") == 0
        })
        .await;
        for sink in SINKS {
            let mut stored = self.backend(sink).stored.clone();
            stored.sort();
            assert_eq!(stored, good, "{sink:?}");
        }
    }
}

async fn serve(listener: tokio::net::TcpListener, backend: Arc<Mutex<Backend>>) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        let backend = backend.clone();
        let service = hyper::service::service_fn(move |request: Request<Incoming>| {
            let backend = backend.clone();
            async move {
                let (head, body) = request.into_parts();
                let body = body.collect().await.expect("a whole body").to_bytes();
                Ok::<_, Infallible>(
                    backend
                        .lock()
                        .expect("no test panics while holding it")
                        .answer(head.uri.path(), &body),
                )
            }
        });
        connections.spawn(async move {
            let server = hyper_util::server::conn::auto::Builder::new(TokioExecutor::new());
            // The connection ends with the agent.
            let _ = server.serve_connection(TokioIo::new(stream), service).await;
        });
    }
}

/// Returns the components from a receiver to the sink, with `;` for line breaks. Where the sink has a retry limit, it is low.
fn pipeline(sink: Sink, input: SocketAddr, backend: SocketAddr, more: &str) -> String {
    let endpoint = format!(
        r#"url = "http://{backend}"; min_backoff_period = "1ms"; max_backoff_period = "10ms"; max_backoff_retries = 2; {more}"#
    );
    let otlp = |name: &str| {
        format!(
            r#"otelcol.receiver.otlp "{sink:?}_in" {{ http {{ endpoint = "{input}" }}; output {{ logs = [{name}.{sink:?}.input] }} }}
            {name} "{sink:?}" {{
              client {{ endpoint = "http://{backend}"; compression = "none"; {more} }}
              retry_on_failure {{ initial_interval = "1ms"; max_interval = "10ms"; max_elapsed_time = "20ms" }}
              sending_queue {{ batch {{ flush_timeout = "10ms" }} }}
            }}
            "#
        )
    };
    let listen = format!(
        r#"http {{ listen_address = "127.0.0.1"; listen_port = {} }}"#,
        input.port()
    );
    match sink {
        Sink::RemoteWrite => format!(
            r#"otelcol.receiver.otlp "metrics" {{ http {{ endpoint = "{input}" }}; output {{ metrics = [otelcol.exporter.prometheus.a.input] }} }}
            otelcol.exporter.prometheus "a" {{ forward_to = [prometheus.remote_write.RemoteWrite.receiver] }}
            prometheus.remote_write "RemoteWrite" {{
              endpoint {{
                url = "http://{backend}"; metadata_config {{ send = false }}; {more}
                queue_config {{ batch_send_deadline = "10ms"; min_backoff = "1ms"; max_backoff = "10ms" }}
              }}
            }}
            "#
        ),
        Sink::Loki => format!(
            r#"loki.source.api "a" {{ {listen}; forward_to = [loki.write.Loki.receiver] }}
            loki.write "Loki" {{ endpoint {{ batch_wait = "10ms"; {endpoint} }} }}
            "#
        ),
        Sink::OtlpHttp => otlp("otelcol.exporter.otlphttp"),
        Sink::OtlpGrpc => otlp("otelcol.exporter.otlp"),
        Sink::Pyroscope => format!(
            r#"pyroscope.receive_http "a" {{ {listen}; forward_to = [pyroscope.write.Pyroscope.receiver] }}
            pyroscope.write "Pyroscope" {{ endpoint {{ {endpoint} }} }}
            "#
        ),
    }
}

/// Returns the paths and bodies of requests with the items for the sink's receiver.
fn requests(sink: Sink, items: &[String]) -> Vec<(&'static str, String)> {
    let list =
        |one: &dyn Fn(&String) -> String| items.iter().map(one).collect::<Vec<_>>().join(",");
    let now = std::time::UNIX_EPOCH
        .elapsed()
        .expect("a time after 1970")
        .as_nanos();
    vec![match sink {
        Sink::RemoteWrite => {
            let point = format!(r#"{{"timeUnixNano":"{now}","asDouble":1}}"#);
            let metrics = list(&|item| {
                format!(r#"{{"name":"item_{item}","gauge":{{"dataPoints":[{point}]}}}}"#)
            });
            (
                "/v1/metrics",
                format!(
                    r#"{{"resourceMetrics":[{{"scopeMetrics":[{{"metrics":[{metrics}]}}]}}]}}"#
                ),
            )
        }
        Sink::Loki => {
            let lines = list(&|item| format!(r#"["{now}","item_{item}"]"#));
            (
                "/loki/api/v1/push",
                format!(r#"{{"streams":[{{"stream":{{"job":"a"}},"values":[{lines}]}}]}}"#),
            )
        }
        Sink::OtlpHttp | Sink::OtlpGrpc => {
            let records = list(&|item| format!(r#"{{"body":{{"stringValue":"item_{item}"}}}}"#));
            (
                "/v1/logs",
                format!(r#"{{"resourceLogs":[{{"scopeLogs":[{{"logRecords":[{records}]}}]}}]}}"#),
            )
        }
        Sink::Pyroscope => {
            return items
                .iter()
                .map(|item| ("/ingest?name=a", format!("item_{item} 1")))
                .collect();
        }
    }]
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_is_stored_in_part_is_sent_once_and_counted_as_far_as_is_known() {
    let world = World::start(Behaviour::AtLimit).await;
    let items = items(0..20, |number| number % 4 == 0);
    world.push(&items).await;
    world.assert_good_are_stored(&items).await;
    for sink in SINKS {
        assert_eq!(world.backend(sink).seen.len(), 20, "{sink:?}");
        let lost = world.metric(sink, "fate=\"lost\",reason=\"stream_limit\"");
        assert_eq!(
            world.metric(sink, "reason=\"stream_limit\""),
            2 * lost,
            "the sink's own metric agrees"
        );
        let counts = (lost, world.metric(sink, "uncertain_items"));
        assert_eq!(
            counts,
            if sink == Sink::Pyroscope {
                (5, 0)
            } else {
                (1, 19)
            },
            "{sink:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_of_which_nothing_is_stored_loses_only_its_bad_items() {
    let world = World::start(Behaviour::RefusesBad(400)).await;
    let items = items(0..120, |number| number % 10 != 9);
    world.push(&items).await;
    world.assert_good_are_stored(&items).await;
    assert_eq!(SINKS.map(|sink| world.rejected(sink)), [108; 5]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_item_that_always_fails_is_given_up_only_at_a_configured_limit_or_by_a_command() {
    let world = World::start(Behaviour::RefusesBad(500)).await;
    let items = items(0..12, |number| [0, 3].contains(&number));
    world.push(&items[..1]).await;
    world
        .until("it has failed often", |sink| {
            world.backend(sink).requests > 15
        })
        .await;
    assert_eq!(
        SINKS.map(|sink| world.rejected(sink)),
        [0; 5],
        "this may be an outage"
    );
    world.push(&items[1..]).await;
    // Remote write has no such limit.
    let lost = |sink| if sink == Sink::RemoteWrite { 0 } else { 2 };
    world
        .until("the bad items are given up", |sink| {
            world.rejected(sink) == lost(sink)
        })
        .await;
    let report = world.run(&["doctor", &format!("--url=http://{}", world.address)]);
    assert!(report.contains("status 500"), "{report}");
    let blocked = "alloy_endpoint_blocked_seconds";
    let is_measured = || world.metric(Sink::RemoteWrite, blocked) > 0;
    until_async("the alert has its metric", [&world.agent], is_measured).await;
    let (_, command) = report.split_once("run `alloy tools").expect(&report);
    let (command, _) = command.split_once('`').expect(&report);
    let words = std::iter::once("tools").chain(command.split_whitespace());
    let said = world.run(&Vec::from_iter(words));
    assert!(
        said.contains("skips the failing items at its next retry"),
        "{said}"
    );
    world.assert_good_are_stored(&items).await;
    world
        .until(
            "all bad items are given up, and nothing is blocked",
            |sink| (world.rejected(sink), world.metric(sink, blocked)) == (2, 0),
        )
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outage_a_login_page_and_a_broken_upload_drop_nothing() {
    let world = World::start(Behaviour::WantsLogin).await;
    let items = items(0..5, |_| false);
    world.push(&items).await;
    world
        .until("it is reported", |sink| {
            world.metric(sink, "alloy_endpoint_refuses") == 1
        })
        .await;
    let broken = "cannot read compressed request: unexpected EOF";
    for behaviour in [
        Behaviour::Answers(400, broken),
        Behaviour::Answers(500, "no"),
    ] {
        world.behave(behaviour);
        let before = SINKS.map(|sink| world.backend(sink).requests);
        world
            .until("it has failed often", |sink| {
                world.backend(sink).requests > before[sink as usize] + 20
            })
            .await;
    }
    world.behave(Behaviour::Answers(200, ""));
    world.assert_good_are_stored(&items).await;
    assert_eq!(SINKS.map(|sink| world.rejected(sink)), [0; 5]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_secret_for_the_token_server_is_reported() {
    let world = World::start_with(Behaviour::Answers(200, ""), |sink, backend| {
        let client = format!(
            r#"{{ client_id = "a"; client_secret = "b"; token_url = "http://{backend}/token" }}"#
        );
        match sink {
            Sink::OtlpHttp | Sink::OtlpGrpc => (
                format!("otelcol.auth.oauth2 \"{sink:?}_auth\" {client}\n"),
                format!("auth = otelcol.auth.oauth2.{sink:?}_auth.handler"),
            ),
            _ => (String::new(), format!("oauth2 {client}")),
        }
    })
    .await;
    world.push(&items(0..1, |_| false)).await;
    world
        .until("it is reported", |sink| {
            world.metric(sink, "reason=\"credentials\"") == 1
        })
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_data_is_listed_printed_and_sent_again() {
    let world = World::start(Behaviour::Answers(400, "wrong place")).await;
    let items = items(0..3, |_| false);
    world.push(&items).await;
    let is_given_up =
        |sink| world.rejected(sink) == 3 && world.metric(sink, "alloy_wal_lag_records") == 0;
    world.until("all is given up", is_given_up).await;
    let folder = world.folder.path().to_str().expect("text");
    let tool = |command: &str| world.run(&["tools", "refused", command, folder]);
    let list = tool("list");
    assert_eq!(list.matches("wrong place").count(), SINKS.len(), "{list}");
    let printed = tool("print");
    assert_eq!(
        printed.matches("item_yes_001").count(),
        SINKS.len(),
        "{printed}"
    );

    world.behave(Behaviour::Answers(200, ""));
    let said = tool("resend");
    assert_eq!(said.matches(": 3 items").count(), SINKS.len(), "{said}");
    world.assert_good_are_stored(&items).await;
    until_async("the store is empty", [&world.agent], || {
        tool("list") == "There is no refused data.\n"
    })
    .await;
}
