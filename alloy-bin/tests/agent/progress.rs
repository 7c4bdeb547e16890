//! Delivery makes progress with every sink, although no answer is known. After an outage, a model receiver has a hidden
//! limit of size, a time for each item, items that it never takes, a rate limit and a rule of order. It signals each
//! with a random status, and the limit of size with one that halves a request. At first it also has a partial outage: a
//! dead shard, random failures, or lost answers.
//!
//! Items that get a refusal are counted. Items that get any other answer wait, with the data behind them, and arrive when
//! the receiver is repaired. `PROGRESS_SEED` chooses other receivers.
#![cfg(all(feature = "otelcol", feature = "pyroscope"))]

use std::collections::{BTreeSet, HashMap};
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use alloy_bin::testing::Random;
use alloy_bin::testing::process::{Flags, Process, Start, free_addresses};
use alloy_bin::testing::wait::{PATIENCE, until_async};
use alloy_formats::decompress;
use alloy_http::{HttpClient, HttpClientOptions};
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::task::JoinSet;

/// An item is a number. Its series is the remainder by `SERIES`, and its time is the quotient.
const SERIES: usize = 12;
const SERVICES: usize = 3;
/// The items that are accepted during the outage. Later ones are all good, and show that the receiver works.
const ITEMS: usize = 30 * SERIES;
const ITEMS_MAX: usize = 26 * 26 * 26;
const TIMEOUT: Duration = Duration::from_secs(2);
/// The statuses, each with a code of gRPC. The first three say that the data is to blame, which no rate limit does.
const STATUSES: [(u16, u32); 10] = [
    (400, 3),
    (413, 11),
    (422, 9),
    (403, 7),
    (404, 5),
    (429, 8),
    (500, 13),
    (502, 2),
    (503, 14),
    (504, 4),
];
/// The statuses after which a request is halved.
const TOO_LARGE: [(u16, u32); 5] = [(400, 3), (413, 11), (422, 9), (429, 8), (504, 4)];
/// The failures of bad items after which the receiver is repaired, unless it refuses them.
const FAILURES_UNTIL_REPAIR: usize = 30;
const OUTAGE: (u16, u32) = (503, 14);
const LOST_ANSWER: (u16, u32) = (504, 4);

#[derive(Debug, Clone, Copy, PartialEq)]
enum Sink {
    RemoteWrite,
    Loki,
    OtlpMetrics,
    OtlpLogs,
    OtlpSpans,
    Pyroscope,
}

const SINKS: [Sink; 6] = [
    Sink::RemoteWrite,
    Sink::Loki,
    Sink::OtlpMetrics,
    Sink::OtlpLogs,
    Sink::OtlpSpans,
    Sink::Pyroscope,
];

/// The hidden rules of a receiver.
#[derive(Debug)]
struct Rules {
    items_max: usize,
    too_large: (u16, u32),
    /// The number of items that take as long as the timeout.
    items_in_time: usize,
    bad: BTreeSet<usize>,
    is_bad: (u16, u32),
    /// The shortest time between requests on average.
    interval: Duration,
    too_often: (u16, u32),
    too_late: (u16, u32),
    partial_outage: PartialOutage,
    /// The number of requests after which the partial outage is over.
    outage_requests: usize,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum PartialOutage {
    /// A third of the series fail.
    DeadShard,
    /// This percentage of the requests fails.
    RandomFailures(u64),
    /// This percentage of the requests is stored, and gets an error.
    LostAnswers(u64),
}

struct Receiver {
    sink: Sink,
    rules: Rules,
    random: Random,
    is_away: bool,
    /// The requests that have failed because of a bad item.
    bad_requests: usize,
    /// The time at which the rate limit has no debt.
    paid_at: Instant,
    newest: HashMap<usize, usize>,
    stored: BTreeSet<usize>,
    requests: usize,
    /// The requests that the partial outage has made fail.
    failed: usize,
}

impl Rules {
    fn new(random: &mut Random, turn: usize) -> Self {
        // Single items of different series, and in half of the cases the whole series 0.
        let mut bad =
            BTreeSet::from_iter((1..4).map(|series| random.index(30) * SERIES + 3 * series));
        if random.below(2) == 0 {
            bad.extend((0..ITEMS).step_by(SERIES));
        }
        Rules {
            items_max: 5 + random.index(100),
            too_large: random.pick(&TOO_LARGE),
            items_in_time: 30 + random.index(100),
            bad,
            is_bad: random.pick(&STATUSES),
            interval: random.millis(1..6),
            too_often: random.pick(&STATUSES[3..]),
            too_late: random.pick(&STATUSES),
            outage_requests: 20 + random.index(130),
            partial_outage: match turn % 3 {
                0 => PartialOutage::DeadShard,
                1 => PartialOutage::RandomFailures(10 + random.below(81)),
                _ => PartialOutage::LostAnswers(10 + random.below(30)),
            },
        }
    }

    fn refuses_bad_items(&self) -> bool {
        STATUSES[..3].contains(&self.is_bad)
    }
}

impl Receiver {
    /// Stores all items or none. Returns `None` if the request takes too long.
    fn answer(&mut self, items: &[usize]) -> Option<(u16, u32)> {
        const BURST: u32 = 5;
        if self.is_away {
            return Some(OUTAGE);
        }
        self.requests += 1;
        let (rules, now) = (&self.rules, Instant::now());
        if self.paid_at > now + BURST * rules.interval {
            return Some(rules.too_often);
        }
        self.paid_at = self.paid_at.max(now) + rules.interval;
        let is_over = self.requests > rules.outage_requests;
        let fails = match rules.partial_outage {
            _ if is_over => false,
            PartialOutage::DeadShard => items.iter().any(|item| item % SERIES % 3 == 1),
            PartialOutage::RandomFailures(percent) => self.random.below(100) < percent,
            PartialOutage::LostAnswers(_) => false,
        };
        if fails {
            self.failed += 1;
            return Some(OUTAGE);
        }
        let is_repaired = !rules.refuses_bad_items() && self.bad_requests >= FAILURES_UNTIL_REPAIR;
        if items.len() > rules.items_max {
            return Some(rules.too_large);
        } else if items.len() > rules.items_in_time {
            return None;
        } else if !is_repaired && items.iter().any(|item| rules.bad.contains(item)) {
            self.bad_requests += 1;
            return Some(rules.is_bad);
        }
        let disorder = match self.sink {
            Sink::RemoteWrite | Sink::OtlpMetrics => 0,
            // This is one hour.
            Sink::Loki => 12,
            _ => ITEMS_MAX,
        };
        let mut newest = self.newest.clone();
        for item in items.iter().filter(|item| !self.stored.contains(item)) {
            let time = newest.entry(item % SERIES).or_default();
            if item / SERIES + disorder < *time {
                return Some(rules.too_late);
            }
            *time = (item / SERIES).max(*time);
        }
        self.newest = newest;
        self.stored.extend(items);
        match rules.partial_outage {
            PartialOutage::LostAnswers(percent) if !is_over && self.random.below(100) < percent => {
                self.failed += 1;
                Some(LOST_ANSWER)
            }
            _ => Some((200, 0)),
        }
    }

    /// Returns the items that have to arrive by now, and have not.
    fn missing(&self) -> Vec<usize> {
        let rules = &self.rules;
        let may_be_missing = |item: usize| rules.refuses_bad_items() && rules.bad.contains(&item);
        let is_missing = |item: &usize| !self.stored.contains(item) && !may_be_missing(*item);
        (0..ITEMS).filter(is_missing).collect()
    }
}

/// Returns the eight bytes that stand for an item in every protocol. They are text, and also a whole number as a double.
fn mark(item: usize) -> String {
    let letter = |digit: usize| char::from(b'a' + (digit % 26) as u8);
    format!(
        "{}{}{}itm0C",
        letter(item / 676),
        letter(item / 26),
        letter(item)
    )
}

fn items_in(plain: &[u8]) -> Vec<usize> {
    let number = |mark: &[u8]| {
        mark[..3]
            .iter()
            .fold(0, |sum, letter| 26 * sum + usize::from(letter - b'a'))
    };
    plain
        .windows(8)
        .filter(|bytes| bytes.ends_with(b"itm0C"))
        .map(number)
        .collect()
}

async fn respond(receiver: &Mutex<Receiver>, request: Request<Incoming>) -> Response<Full<Bytes>> {
    let has_deadline = request
        .headers()
        .get("grpc-timeout")
        .is_some_and(|time| time == "2000m");
    let body = request
        .into_body()
        .collect()
        .await
        .unwrap_or_default()
        .to_bytes();
    let (sink, answer) = {
        let mut receiver = receiver.lock().expect("no test panics while holding it");
        let items = match receiver.sink {
            Sink::RemoteWrite | Sink::Loki => items_in(&decompress(&body).unwrap_or_default()),
            _ => items_in(&body),
        };
        (receiver.sink, receiver.answer(&items))
    };
    let Some((status, code)) = answer else {
        return std::future::pending().await;
    };
    assert_eq!(has_deadline, sink == Sink::OtlpSpans);
    let response = match sink {
        Sink::OtlpSpans => Response::builder().header("grpc-status", code),
        _ => Response::builder().status(status),
    };
    response.body(Full::default()).expect("a valid message")
}

async fn serve(listener: tokio::net::TcpListener, receiver: Arc<Mutex<Receiver>>) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        let receiver = receiver.clone();
        let service = hyper::service::service_fn(move |request| {
            let receiver = receiver.clone();
            async move { Ok::<_, Infallible>(respond(&receiver, request).await) }
        });
        connections.spawn(async move {
            let server = hyper_util::server::conn::auto::Builder::new(TokioExecutor::new());
            // The connection ends with the agent.
            let _ = server.serve_connection(TokioIo::new(stream), service).await;
        });
    }
}

/// Returns the components from an input to the sink, with `;` for line breaks.
fn pipeline(sink: Sink, input: SocketAddr, receiver: SocketAddr) -> String {
    let url = format!(r#"url = "http://{receiver}"; remote_timeout = "{TIMEOUT:?}""#);
    // Pyroscope gets a request for each item, from eight senders that back off separately. Their shortest back-off has
    // to cover eight intervals of the rate limit, or it is the configuration that asks for five tries of each item.
    let backoff = match sink {
        Sink::Pyroscope => r#"min_backoff_period = "50ms"; max_backoff_period = "90ms""#,
        _ => r#"min_backoff_period = "5ms"; max_backoff_period = "20ms""#,
    };
    let endpoint = format!("{url}; {backoff}");
    let listen = format!(
        r#"http {{ listen_address = "127.0.0.1"; listen_port = {} }}"#,
        input.port()
    );
    let otlp_input = |signal: &str, to: &str| {
        format!(
            r#"otelcol.receiver.otlp "{sink:?}_in" {{ http {{ endpoint = "{input}" }}; output {{ {signal} = [{to}.input] }} }};"#
        )
    };
    let otlp = |signal: &str, name: &str| {
        let timeout = format!(r#"timeout = "{TIMEOUT:?}""#);
        let (outer, inner) = if sink == Sink::OtlpSpans {
            (&*timeout, "")
        } else {
            ("", &*timeout)
        };
        otlp_input(signal, &format!("{name}.{sink:?}"))
            + &format!(
                r#"{name} "{sink:?}" {{
                  client {{ endpoint = "http://{receiver}"; compression = "none"; {inner} }}; {outer}
                  retry_on_failure {{ initial_interval = "5ms"; max_interval = "20ms" }}
                  sending_queue {{ batch {{ flush_timeout = "10ms" }} }}
                }};"#
            )
    };
    match sink {
        Sink::RemoteWrite => {
            otlp_input("metrics", "otelcol.exporter.prometheus.a")
                + &format!(
                    r#"otelcol.exporter.prometheus "a" {{ forward_to = [prometheus.remote_write.RemoteWrite.receiver] }}
                    prometheus.remote_write "RemoteWrite" {{
                      endpoint {{
                        {url}; metadata_config {{ send = false }}
                        queue_config {{ batch_send_deadline = "10ms"; min_backoff = "5ms"; max_backoff = "20ms" }}
                      }}
                    }};"#
                )
        }
        Sink::Loki => format!(
            r#"loki.source.api "a" {{ {listen}; use_incoming_timestamp = true; forward_to = [loki.write.Loki.receiver] }}
            loki.write "Loki" {{ endpoint {{ batch_wait = "10ms"; {endpoint} }} }};"#
        ),
        Sink::OtlpMetrics => otlp("metrics", "otelcol.exporter.otlphttp"),
        Sink::OtlpLogs => otlp("logs", "otelcol.exporter.otlphttp"),
        Sink::OtlpSpans => otlp("traces", "otelcol.exporter.otlp"),
        Sink::Pyroscope => format!(
            r#"pyroscope.receive_http "a" {{ {listen}; forward_to = [pyroscope.write.Pyroscope.receiver] }}
            pyroscope.write "Pyroscope" {{ endpoint {{ {endpoint} }} }};"#
        ),
    }
}

/// Returns the paths and bodies of the requests that give the items to the sink's input.
fn requests(sink: Sink, items: &[usize], begin_s: usize) -> Vec<(String, String)> {
    let list = |one: &dyn Fn(usize) -> String| {
        Vec::from_iter(items.iter().map(|item| one(*item))).join(",")
    };
    let resources = |name: &str, scopes: &str, one: &dyn Fn(usize) -> String| {
        let resource = |item: usize| {
            let service = format!(
                r#"{{"key":"service.name","value":{{"stringValue":"s{}"}}}}"#,
                item % SERVICES
            );
            format!(
                r#"{{"resource":{{"attributes":[{service}]}},"{scopes}":[{{{}}}]}}"#,
                one(item)
            )
        };
        format!(r#"{{"{name}":[{}]}}"#, list(&resource))
    };
    let (path, body) = match sink {
        Sink::RemoteWrite | Sink::OtlpMetrics => {
            let metric = |item: usize| {
                let value =
                    f64::from_le_bytes(mark(item).as_bytes().try_into().expect("eight bytes"));
                let point = format!(
                    r#"{{"timeUnixNano":"{}000000000","asDouble":{value}}}"#,
                    begin_s + item / SERIES
                );
                let name = item % SERIES / SERVICES;
                format!(r#""metrics":[{{"name":"m{name}","gauge":{{"dataPoints":[{point}]}}}}]"#)
            };
            (
                "/v1/metrics",
                resources("resourceMetrics", "scopeMetrics", &metric),
            )
        }
        Sink::OtlpLogs => {
            let record = |item| {
                format!(
                    r#""logRecords":[{{"body":{{"stringValue":"{}"}}}}]"#,
                    mark(item)
                )
            };
            ("/v1/logs", resources("resourceLogs", "scopeLogs", &record))
        }
        Sink::OtlpSpans => {
            let span = |item: usize| {
                let ids = format!(r#""traceId":"{0:032x}","spanId":"{0:016x}""#, item + 1);
                format!(r#""spans":[{{{ids},"name":"{}"}}]"#, mark(item))
            };
            (
                "/v1/traces",
                resources("resourceSpans", "scopeSpans", &span),
            )
        }
        Sink::Loki => {
            let stream = |item: usize| {
                let line = format!(
                    r#"["{}000000000","{}"]"#,
                    begin_s + item / SERIES * 300,
                    mark(item)
                );
                format!(
                    r#"{{"stream":{{"job":"j{}"}},"values":[{line}]}}"#,
                    item % SERIES
                )
            };
            (
                "/loki/api/v1/push",
                format!(r#"{{"streams":[{}]}}"#, list(&stream)),
            )
        }
        Sink::Pyroscope => {
            let profile = |item: &usize| {
                (
                    format!("/ingest?name=a{}", item % SERIES),
                    mark(*item) + " 1",
                )
            };
            return items.iter().map(profile).collect();
        }
    };
    vec![(path.to_owned(), body)]
}

/// Returns the number of items that the agent has counted as refused for the sink.
fn rejected(agent: &Process, sink: Sink) -> usize {
    let (page, id) = (
        agent.get("/metrics").expect("it answers"),
        format!(".{sink:?}\""),
    );
    let lines = page
        .lines()
        .filter(|line| line.contains("_rejected_") && line.contains(&id));
    lines
        .filter_map(|line| line.rsplit(' ').next()?.parse::<usize>().ok())
        .sum()
}

async fn check(seed: u64, round: usize) {
    let mut random = Random::new(seed);
    let inputs = free_addresses(SINKS.len() + 1).expect("free ports");
    let (mut servers, mut config, mut receivers) = (JoinSet::new(), String::new(), Vec::new());
    for (sink, input) in SINKS.into_iter().zip(&inputs) {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0")
            .await
            .expect("a free port");
        config += &pipeline(sink, *input, listener.local_addr().expect("an address"));
        let receiver = Arc::new(Mutex::new(Receiver {
            sink,
            rules: Rules::new(&mut random, round + sink as usize),
            random: Random::new(seed),
            bad_requests: 0,
            failed: 0,
            is_away: true,
            paid_at: Instant::now(),
            newest: HashMap::new(),
            stored: BTreeSet::new(),
            requests: 0,
        }));
        servers.spawn(serve(listener, receiver.clone()));
        receivers.push(receiver);
    }
    let folder = tempfile::tempdir().expect("a temporary folder");
    let path = folder.path().join("config.alloy");
    std::fs::write(&path, config.replace(';', "\n")).expect("a writable folder");
    let flags = Flags {
        config: path,
        folder: folder.path().to_owned(),
        name: "a",
        address: inputs[SINKS.len()],
        join: &[],
    };
    let agent =
        Process::start(Start::new(env!("CARGO_BIN_EXE_alloy").into(), &flags)).expect("it starts");
    until_async("it is ready", [&agent], || agent.is_ready()).await;

    let client = HttpClient::new(&HttpClientOptions::default());
    let now_s = std::time::UNIX_EPOCH
        .elapsed()
        .expect("a time after 1970")
        .as_secs() as usize;
    let push = async |sink: Sink, items: &[usize]| {
        let age_s = if sink == Sink::Loki {
            ITEMS_MAX / SERIES * 300
        } else {
            ITEMS_MAX / SERIES
        };
        let kind = if sink == Sink::Pyroscope {
            "text/plain"
        } else {
            "application/json"
        };
        for (path, body) in requests(sink, items, now_s - age_s) {
            let request = Request::post(format!("http://{}{path}", inputs[sink as usize]));
            let request = request.header("content-type", kind).body(body.into());
            let response = client
                .send(request.expect("a valid message"))
                .await
                .expect("it answers");
            assert!(response.status().is_success(), "{sink:?}: {response:?}");
        }
    };
    let receiver = |sink: Sink| {
        receivers[sink as usize]
            .lock()
            .expect("no test panics while holding it")
    };
    for sink in SINKS {
        for items in Vec::from_iter(0..ITEMS).chunks(10 + random.index(100)) {
            push(sink, items).await;
        }
    }
    for sink in SINKS {
        assert_eq!(
            rejected(&agent, sink),
            0,
            "seed {seed}, {sink:?}: an outage drops nothing"
        );
        receiver(sink).is_away = false;
    }

    let (mut open, deadline) = (SINKS.to_vec(), Instant::now() + PATIENCE);
    for first in (ITEMS..ITEMS_MAX - SERIES).step_by(SERIES) {
        for sink in open.clone() {
            push(sink, &Vec::from_iter(first + 1..first + SERIES)).await;
            let is_stored = receiver(sink).missing().is_empty();
            let is_late = Instant::now() > deadline;
            let counted = if is_stored || is_late {
                rejected(&agent, sink)
            } else {
                0
            };
            let receiver = receiver(sink);
            let Receiver {
                rules,
                requests,
                failed,
                ..
            } = &*receiver;
            let state = format!(
                "seed {seed}, {sink:?}, {rules:?}: {counted} counted, {requests} requests, {failed} failed"
            );
            assert!(!is_late, "{state}; missing: {:?}", receiver.missing());
            let refused = if rules.refuses_bad_items() {
                rules.bad.len()
            } else {
                0
            };
            if is_stored && counted >= refused {
                println!("{state}, {first} items");
                assert_eq!(counted, refused, "{state}");
                assert!(
                    requests - failed <= 3 * first + 60 * rules.bad.len(),
                    "{state}"
                );
                open.retain(|other| *other != sink);
            }
        }
        if open.is_empty() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("seed {seed}: {open:?} are not done");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_item_arrives_or_is_counted_whatever_the_answers_are() {
    let mut seeds = Random::from_environment("PROGRESS_SEED", 1);
    for round in 0..3 {
        check(seeds.below(1 << 32), round).await;
    }
}
