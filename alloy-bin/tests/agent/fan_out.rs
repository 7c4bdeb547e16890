//! A source sends to three sinks, of which one has a small log: `source -> [first, between -> [second, small]]`. Whatever
//! the sinks and the component in between are, all three have exactly the accepted batches, unless the small one is
//! optional.
#![cfg(all(feature = "otelcol", feature = "process", feature = "pyroscope"))]

mod balance;
mod batching;

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use alloy_bin::components::registrations;
use alloy_bin::testing::wait::eventually;
use alloy_bin::testing::{Answer, Random, Receiver};
use alloy_component::{Component, Context, ExportType, Fanout, Registration};
use alloy_config::{Body, Decode};
use alloy_formats::telemetry::{
    Collect as _, Labels, LogBatch, LogEntry, LogStream, OtlpBatch, Page, Profile, ProfileBatch,
    ProfileContent, SampleBatch, Signal,
};
use alloy_graph::{Checked, Graph, Host};
use alloy_ownership::{ClusterFlags, StartOptions};
use alloy_server::Components as _;
use alloy_testing::otlp::message;

/// The number of batches in a test. Together they are twice as large as the small log.
const BATCHES: u64 = 50;

/// The type of the batches.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Kind {
    Samples,
    Lines,
    Profiles,
    Otlp(Signal),
}

const SPANS: Kind = Kind::Otlp(Signal::Traces);
const RECORDS: Kind = Kind::Otlp(Signal::Logs);
const POINTS: Kind = Kind::Otlp(Signal::Metrics);

/// A component with logs: its name, its batches, its arguments, and the counter of the items in its logs.
type Sink = (&'static str, Kind, &'static str, &'static str);

const ENDPOINT: &str = "endpoint {; url = \"http://ADDRESS/\"; }; WAL";
const CLIENT: &str = "client {; endpoint = \"http://ADDRESS\"; compression = \"none\"; }; WAL";
const BALANCER: &str = "resolver {; static {; hostnames = [\"ADDRESS\"]; }; }; protocol {; otlp {; client { }; WAL; }; }";
const OTLP_ITEMS: &str = "alloy_otelcol_exporter_accepted_items_total";
const SINKS: [Sink; 8] = [
    (
        "prometheus.remote_write",
        Kind::Samples,
        ENDPOINT,
        "prometheus_remote_storage_samples_in_total",
    ),
    (
        "loki.write",
        Kind::Lines,
        ENDPOINT,
        "alloy_loki_write_accepted_entries_total",
    ),
    (
        "pyroscope.write",
        Kind::Profiles,
        ENDPOINT,
        "alloy_pyroscope_write_accepted_profiles_total",
    ),
    ("otelcol.exporter.otlphttp", SPANS, CLIENT, OTLP_ITEMS),
    ("otelcol.exporter.otlphttp", RECORDS, CLIENT, OTLP_ITEMS),
    ("otelcol.exporter.otlphttp", POINTS, CLIENT, OTLP_ITEMS),
    ("otelcol.exporter.otlp", SPANS, CLIENT, OTLP_ITEMS),
    (
        "otelcol.exporter.loadbalancing",
        SPANS,
        BALANCER,
        OTLP_ITEMS,
    ),
];

/// A component that passes batches on: its name, the batches that it takes and sends, and its other arguments.
type Between = (&'static str, Kind, Kind, &'static str);

const BETWEEN: [Between; 17] = [
    ("prometheus.relabel", Kind::Samples, Kind::Samples, ""),
    (
        "prometheus.enrich",
        Kind::Samples,
        Kind::Samples,
        "targets = []; target_match_label = \"a\"",
    ),
    ("loki.relabel", Kind::Lines, Kind::Lines, ""),
    (
        "loki.enrich",
        Kind::Lines,
        Kind::Lines,
        "targets = []; target_match_label = \"a\"",
    ),
    (
        "loki.process",
        Kind::Lines,
        Kind::Lines,
        "stage.limit {; rate = 1000; burst = 1000; }",
    ),
    ("pyroscope.relabel", Kind::Profiles, Kind::Profiles, ""),
    ("otelcol.processor.batch", SPANS, SPANS, ""),
    (
        "otelcol.processor.memory_limiter",
        SPANS,
        SPANS,
        "check_interval = \"1s\"; limit = \"1TiB\"",
    ),
    (
        "otelcol.processor.attributes",
        SPANS,
        SPANS,
        "action {; key = \"b\"; action = \"delete\"; }",
    ),
    ("otelcol.processor.transform", SPANS, SPANS, ""),
    ("otelcol.processor.filter", SPANS, SPANS, ""),
    (
        "otelcol.processor.resourcedetection",
        SPANS,
        SPANS,
        "detectors = [\"env\"]",
    ),
    (
        "otelcol.connector.spanlogs",
        SPANS,
        RECORDS,
        "spans = true; span_attributes = [\"a\"]",
    ),
    ("otelcol.exporter.prometheus", POINTS, Kind::Samples, ""),
    ("otelcol.exporter.loki", RECORDS, Kind::Lines, ""),
    ("otelcol.receiver.loki", Kind::Lines, RECORDS, ""),
    ("otelcol.receiver.prometheus", Kind::Samples, POINTS, ""),
];

/// `test.source`: gives the test its receivers.
#[derive(Clone)]
struct Source {
    samples: Fanout<SampleBatch>,
    lines: Fanout<LogBatch>,
    profiles: Fanout<ProfileBatch>,
    otlp: Fanout<OtlpBatch>,
}

/// The sources of all tests, by the folders of their storage.
static SOURCES: LazyLock<Mutex<HashMap<PathBuf, Source>>> = LazyLock::new(Mutex::default);

impl Decode for Source {
    fn decode(body: &mut Body<'_>) -> Self {
        Source {
            samples: Fanout::new(body.optional("samples", Vec::new())),
            lines: Fanout::new(body.optional("lines", Vec::new())),
            profiles: Fanout::new(body.optional("profiles", Vec::new())),
            otlp: Fanout::new(body.optional("otlp", Vec::new())),
        }
    }
}

#[async_trait]
impl Component for Source {
    const NAME: &'static str = "test.source";
    const EXPORTS: &'static [ExportType] = &[];
    type Arguments = Source;

    fn build(source: Source, context: Context) -> anyhow::Result<Self> {
        SOURCES.lock().expect("no panic").insert(
            context.storage.parent().expect("a folder").to_owned(),
            source.clone(),
        );
        Ok(source)
    }

    async fn run(&self, stop: CancellationToken) {
        stop.cancelled().await;
    }

    fn update(&self, _: Source) -> anyhow::Result<()> {
        Ok(())
    }
}

impl Source {
    /// Offers a batch with one item that takes about 120 kB in a log. Returns true if it is accepted.
    async fn send(&self, kind: Kind, number: u64) -> bool {
        static TEXT: LazyLock<String> = LazyLock::new(|| {
            let mut random = Random::new(1);
            (0..140_000)
                .map(|_| char::from(b'0' + random.below(43) as u8))
                .collect()
        });
        let text = TEXT.clone();
        let (labels, time_ms) = (
            Labels::new([("__name__", "m"), ("job", "j")]),
            1_700_000_000_000 + number as i64,
        );
        let attributes =
            format!(r#""attributes":[{{"key":"a","value":{{"stringValue":"{text}"}}}}]"#);
        let taken = match kind {
            Kind::Samples => {
                let mut batch = SampleBatch::new(1);
                batch.push([("__name__", "m"), ("a", text.as_str())], time_ms, 1.0);
                self.samples.hand_on(&batch).await
            }
            Kind::Lines => {
                let entry = LogEntry {
                    timestamp_ns: time_ms * 1_000_000,
                    line: text.into(),
                    metadata: None,
                };
                let streams = vec![LogStream {
                    labels,
                    entries: vec![entry],
                }];
                self.lines
                    .hand_on(&LogBatch {
                        streams,
                        lane: 1,
                        taken_ns: 0,
                        origin: None,
                    })
                    .await
            }
            Kind::Profiles => {
                let content = ProfileContent::Pprof {
                    id: "".into(),
                    data: text.into(),
                };
                let profiles = vec![Profile {
                    labels,
                    taken_ms: time_ms,
                    content,
                }];
                self.profiles.hand_on(&ProfileBatch { profiles }).await
            }
            SPANS => {
                let ids = format!(
                    r#""traceId":"{:032x}","spanId":"{:016x}""#,
                    number + 1,
                    number + 1
                );
                let json = format!(
                    r#"{{"resourceSpans":[{{"scopeSpans":[{{"spans":[{{{ids},{attributes}}}]}}]}}]}}"#
                );
                self.otlp.hand_on(&message(Signal::Traces, &json)).await
            }
            RECORDS => {
                let json = format!(
                    r#"{{"resourceLogs":[{{"scopeLogs":[{{"logRecords":[{{{attributes}}}]}}]}}]}}"#
                );
                self.otlp.hand_on(&message(Signal::Logs, &json)).await
            }
            POINTS => {
                let point =
                    format!(r#"{{"timeUnixNano":"{time_ms}000000","asInt":1,{attributes}}}"#);
                let metric = format!(r#"{{"name":"m","gauge":{{"dataPoints":[{point}]}}}}"#);
                let json = format!(
                    r#"{{"resourceMetrics":[{{"scopeMetrics":[{{"metrics":[{metric}]}}]}}]}}"#
                );
                self.otlp.hand_on(&message(Signal::Metrics, &json)).await
            }
        };
        taken.is_ok()
    }
}

/// The running components. Their endpoint refuses everything.
struct World {
    graph: Arc<Graph>,
    source: Source,
    stop: CancellationToken,
    running: JoinHandle<()>,
    _endpoint: Receiver,
    _folder: tempfile::TempDir,
}

fn sink_for(kind: Kind) -> Sink {
    *SINKS
        .iter()
        .find(|sink| sink.1 == kind)
        .expect("a sink for each kind")
}

fn input(name: &str, label: &str, kind: Kind) -> String {
    format!(
        "{name}.{label}.{}",
        if matches!(kind, Kind::Otlp(_)) {
            "input"
        } else {
            "receiver"
        }
    )
}

impl World {
    /// Starts the components. `small` is the third sink, and `blocks` are its `wal` block and what stands beside it.
    async fn start(between: Option<Between>, small: Sink, blocks: &str) -> World {
        let kind = between.map_or(small.1, |between| between.1);
        let first = if between.is_some() {
            sink_for(kind)
        } else {
            small
        };
        let block = |(name, _, arguments, _): Sink, label: &str, blocks: &str| {
            format!(
                "{name} \"{label}\" {{; {}; }}; ",
                arguments.replace("WAL", blocks)
            )
        };
        let large = "wal {; segment_bytes = \"1MiB\"; }";
        let mut text = block(first, "first", large)
            + &block(small, "second", large)
            + &block(small, "small", blocks);
        let mut rest = format!(
            "{}, {}",
            input(small.0, "second", small.1),
            input(small.0, "small", small.1)
        );
        if let Some((name, _, sent, arguments)) = between {
            let output = match sent {
                Kind::Otlp(signal) => format!("output {{; {} = [{rest}]; }}", signal.name()),
                _ => format!("forward_to = [{rest}]"),
            };
            text += &format!("{name} \"between\" {{; {arguments}; {output}; }}; ");
            rest = input(name, "between", kind);
        }
        let argument = if let Kind::Otlp(_) = kind {
            "otlp".to_owned()
        } else {
            format!("{kind:?}").to_lowercase()
        };
        text += &format!(
            "test.source \"a\" {{; {argument} = [{}, {rest}]; }}; ",
            input(first.0, "first", kind)
        );

        World::run(&text).await
    }

    /// Starts a configuration, in which `ADDRESS` stands for the endpoint.
    async fn run(text: &str) -> World {
        let (endpoint, folder) = (
            Receiver::start().await.expect("a free port"),
            tempfile::tempdir().expect("a folder"),
        );
        endpoint.answer(Answer::Refuse(503));
        let path = folder.path().join("main.alloy");
        std::fs::write(
            &path,
            text.replace("; ", "\n")
                .replace("ADDRESS", &endpoint.address().to_string()),
        )
        .expect("writable");
        let started = alloy_ownership::start(StartOptions::new(
            &ClusterFlags::default(),
            "host",
            ([127, 0, 0, 1], 1).into(),
        ))
        .await;
        let (storage, ownership) = (
            folder.path().to_owned(),
            started.expect("nobody is asked").ownership,
        );
        let all: Vec<_> = registrations()
            .into_iter()
            .chain([
                Registration::of::<Source>(),
                Registration::of::<batching::Recorder>(),
            ])
            .collect();
        let checked = Checked::load(&path, &all, "host").unwrap_or_else(|error| panic!("{error}"));
        let built = checked
            .build(
                Host {
                    storage,
                    ownership,
                    cluster_name: String::new(),
                },
                |_| (),
            )
            .await;
        let (graph, stop) = (
            Arc::new(built.unwrap_or_else(|error| panic!("{error}"))),
            CancellationToken::new(),
        );
        let running = tokio::spawn({
            let (graph, stop) = (graph.clone(), stop.clone());
            async move { graph.run(stop).await }
        });
        let source = SOURCES
            .lock()
            .expect("no panic")
            .remove(folder.path())
            .expect("it is built");
        World {
            graph,
            source,
            stop,
            running,
            _endpoint: endpoint,
            _folder: folder,
        }
    }

    /// Offers each batch once, and returns the number of those that are accepted.
    async fn fill(&self, kind: Kind) -> u64 {
        let mut accepted = 0;
        for number in 0..BATCHES {
            let sent =
                tokio::time::timeout(Duration::from_secs(60), self.source.send(kind, number)).await;
            accepted += u64::from(sent.expect("no batch waits for room"));
        }
        accepted
    }

    /// Returns the sum of a counter of the component with this label.
    fn count(&self, label: &str, counter: &str) -> u64 {
        let mut page = Page::default();
        self.graph.collect(&mut page);
        let (page, id) = (page.render(), format!(".{label}\""));
        let lines = page
            .lines()
            .filter(|line| line.starts_with(counter) && line.contains(&id));
        lines
            .filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok())
            .sum()
    }

    /// Stops the components without waiting for the endpoint.
    async fn end(self) {
        self.stop.cancel();
        self.running.abort();
        let _ = self.running.await;
    }
}

const SMALL: &str = "wal {; segment_bytes = \"1MiB\"; max_bytes = \"5MiB\"; }";

async fn check_all_or_nothing(between: Option<Between>, small: Sink) {
    let world = World::start(between, small, SMALL).await;
    let kind = between.map_or(small.1, |between| between.1);
    let accepted = world.fill(kind).await;
    let counts = [
        ("first", sink_for(kind).3),
        ("second", small.3),
        ("small", small.3),
    ];
    let counts = counts.map(|(label, counter)| world.count(label, counter));
    assert!(
        (5..BATCHES - 5).contains(&accepted),
        "{between:?} {small:?}: {accepted}"
    );
    assert_eq!(counts, [accepted; 3], "{between:?} {small:?}");
    for label in ["first", "second", "small"]
        .into_iter()
        .chain(between.map(|_| "between"))
    {
        let balance = world.balance(label);
        let kept = if label == "between" {
            balance.sent
        } else {
            balance.waiting
        };
        assert_eq!(
            (balance.received, kept, balance.lost),
            (accepted, accepted, 0),
            "{between:?} {small:?} {label}"
        );
    }
    world.end().await;
}

#[tokio::test]
async fn no_sink_takes_a_batch_that_another_one_refuses() {
    for sink in SINKS {
        check_all_or_nothing(None, sink).await;
    }
}

#[tokio::test]
async fn that_holds_through_the_components_in_between() {
    for between in BETWEEN {
        check_all_or_nothing(Some(between), sink_for(between.2)).await;
    }
}

#[tokio::test]
async fn an_optional_sink_drops_and_counts_and_holds_nobody_up() {
    let by_wal = SINKS.map(|sink| (sink, SMALL.replace('}', "when_full = \"drop\"; }")));
    let by_retries = (
        sink_for(SPANS),
        format!("{SMALL}; retry_on_failure {{; enabled = false; }}"),
    );
    for (sink, blocks) in by_wal.into_iter().chain([by_retries]) {
        let world = World::start(None, sink, &blocks).await;
        assert_eq!(world.fill(sink.1).await, BATCHES, "{sink:?}");
        let (stored, dropped) = (
            world.count("small", sink.3),
            world.count("small", "alloy_wal_dropped_items_total"),
        );
        assert!(dropped > 0, "{sink:?}");
        let balance = world.balance("small");
        assert_eq!(
            (balance.received, balance.waiting, balance.lost),
            (BATCHES, stored, dropped),
            "{sink:?}"
        );
        assert_eq!(
            [
                world.count("first", sink.3),
                world.count("second", sink.3),
                stored + dropped
            ],
            [BATCHES; 3]
        );
        world.end().await;
    }
}

#[tokio::test]
async fn tail_sampling_repeats_nothing_and_says_that_its_traces_wait() {
    let policy = "decision_wait = \"10ms\"; policy {; name = \"all\"; type = \"always_sample\"; }";
    let between = ("otelcol.processor.tail_sampling", SPANS, SPANS, policy);
    // The reserve is one segment. It has to hold a whole message of sampled traces, which has up to 1 MiB.
    let small = "wal {; segment_bytes = \"2MiB\"; max_bytes = \"10MiB\"; }";
    let world = World::start(Some(between), sink_for(SPANS), small).await;
    assert_eq!(world.fill(SPANS).await, BATCHES);
    let waits = |(id, reason): &(String, String)| {
        id.ends_with(".between") && reason.contains("small has no room")
    };
    eventually("it is unhealthy", async || {
        world.graph.unhealthy().iter().any(waits).then_some(())
    })
    .await;
    let counts = ["second", "small"].map(|label| world.count(label, OTLP_ITEMS));
    assert!(
        counts[0] == counts[1] && (5..BATCHES).contains(&counts[0]),
        "{counts:?}"
    );
    world.end().await;
}

#[tokio::test]
async fn spans_that_are_not_sampled_count_as_filtered() {
    let policy = "decision_wait = \"10ms\"; policy {; name = \"slow\"; type = \"latency\"; latency {; threshold_ms = 1000; }; }";
    let between = ("otelcol.processor.tail_sampling", SPANS, SPANS, policy);
    let world = World::start(Some(between), sink_for(SPANS), "").await;
    assert!(world.source.send(SPANS, 0).await);
    eventually("the trace is decided", async || {
        (world.count("between", "alloy_component_discarded_items_total") > 0).then_some(())
    })
    .await;
    let balance = world.balance("between");
    assert_eq!((balance.filtered, balance.added), (balance.received, 0));
    world.end().await;
}

#[test]
fn the_table_has_every_component_with_a_wal_block() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("main.alloy");
    for registration in registrations() {
        let name = registration.name();
        std::fs::write(
            &path,
            format!("{name} \"a\" {{\nwal {{\nwhen_full = \"never\"\n}}\n}}\n"),
        )
        .unwrap();
        let error = Checked::load(&path, &registrations(), "host")
            .err()
            .map(|error| error.to_string());
        let has_block = error.is_some_and(|error| error.contains("\"refuse\""));
        // This one has the block inside another.
        assert_eq!(
            has_block || name.ends_with(".loadbalancing"),
            SINKS.iter().any(|sink| sink.0 == name),
            "{name}"
        );
    }
}
