//! The result of a converter or a processor does not depend on how its items are batched. Behind each one that sends OTLP,
//! a statement copies a value of each item to its resource, as users do. `BATCHING_SEED` sets the seed.

use alloy_component::{
    ConsumeError, Consumer, LogsReceiver, MetricsReceiver, OtelConsumer, ProfilesReceiver, export,
};
use alloy_config::Value;
use alloy_otlp_core::{Attributes, for_each_otlp_item};
use alloy_system::Flow;
use serde_json::json;

use super::*;

const ITEMS: usize = 24;
const LANE: u64 = 7;
const TIME_MS: i64 = 1_700_000_000_000;

/// The components whose job is to combine items.
const GROUPING: [&str; 4] = [
    "otelcol.connector.host_info",
    "otelcol.connector.servicegraph",
    "otelcol.connector.spanmetrics",
    "otelcol.processor.tail_sampling",
];

const RULES: &str = r#"rule {; source_labels = ["app"]; regex = "a0"; action = "drop"; }; rule {; source_labels = ["id"]; target_label = "copy"; }"#;
const ENRICH: &str = r#"targets = [{app = "a1", team = "x"}]; target_match_label = "app"; labels_to_copy = ["team"]"#;
const STAGES: &str = r#"stage.logfmt {; mapping = {n = ""}; }; stage.labels {; values = {n = ""}; }; stage.drop {; expression = "n=1$"; }"#;
const ACTION: &str = r#"action {; key = "copy"; from_attribute = "id"; action = "insert"; }"#;

/// The processors of OTLP, which are tried with each signal.
const PROCESSORS: [(&str, &str); 10] = [
    ("otelcol.processor.attributes", ACTION),
    (
        "otelcol.processor.batch",
        "send_batch_size = 5; send_batch_max_size = 5",
    ),
    (
        "otelcol.processor.filter",
        r#"traces {; span = [`attributes["id"] == "3"`]; }; logs {; log_record = [`attributes["id"] == "3"`]; }"#,
    ),
    ("otelcol.processor.deltatocumulative", ""),
    ("otelcol.processor.groupbyattrs", r#"keys = ["id"]"#),
    ("otelcol.processor.k8sattributes", "passthrough = true"),
    (
        "otelcol.processor.memory_limiter",
        r#"check_interval = "1s"; limit = "1TiB""#,
    ),
    (
        "otelcol.processor.probabilistic_sampler",
        "sampling_percentage = 70",
    ),
    (
        "otelcol.processor.resourcedetection",
        r#"detectors = ["env"]"#,
    ),
    ("otelcol.processor.transform", ""),
];

const OTHERS: [Between; 13] = [
    ("loki.enrich", Kind::Lines, Kind::Lines, ENRICH),
    ("loki.process", Kind::Lines, Kind::Lines, STAGES),
    ("loki.relabel", Kind::Lines, Kind::Lines, RULES),
    ("loki.secretfilter", Kind::Lines, Kind::Lines, ""),
    ("prometheus.enrich", Kind::Samples, Kind::Samples, ENRICH),
    ("prometheus.relabel", Kind::Samples, Kind::Samples, RULES),
    ("pyroscope.enrich", Kind::Profiles, Kind::Profiles, ENRICH),
    ("pyroscope.relabel", Kind::Profiles, Kind::Profiles, RULES),
    (
        "otelcol.connector.spanlogs",
        SPANS,
        RECORDS,
        r#"spans = true; span_attributes = ["id"]; labels = ["id"]"#,
    ),
    ("otelcol.exporter.loki", RECORDS, Kind::Lines, ""),
    (
        "otelcol.exporter.prometheus",
        POINTS,
        Kind::Samples,
        "include_target_info = false",
    ),
    ("otelcol.receiver.loki", Kind::Lines, RECORDS, ""),
    ("otelcol.receiver.prometheus", Kind::Samples, POINTS, ""),
];

const COPY: &str = r#"statements = [`set(resource.attributes["id"], attributes["id"])`]"#;

#[test]
fn every_converter_and_processor_is_tried() {
    let parts = [".processor.", ".connector.", ".relabel", ".enrich"];
    for name in registrations().iter().map(|entry| entry.name()) {
        let is_tried =
            PROCESSORS.iter().any(|one| one.0 == name) || OTHERS.iter().any(|one| one.0 == name);
        let passes_items =
            parts.iter().any(|part| name.contains(part)) && !name.starts_with("discovery.");
        assert!(
            is_tried || !passes_items || GROUPING.contains(&name),
            "{name}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_result_does_not_depend_on_batches() {
    let mut random = Random::from_environment("BATCHING_SEED", 1);
    let mut all = OTHERS.to_vec();
    for (name, arguments) in PROCESSORS {
        let is_built = registrations().iter().any(|entry| entry.name() == name);
        for kind in [SPANS, RECORDS, POINTS].into_iter().filter(|_| is_built) {
            if kind != POINTS || !name.ends_with("sampler") {
                all.push((name, kind, kind, arguments));
            }
        }
    }
    for between in all {
        let items: Vec<Item> = (0..ITEMS).map(|id| (id, random.index(3))).collect();
        let singly = result(between, items.chunks(1).collect()).await;
        assert!(singly.len() >= ITEMS / 4, "{between:?}: {singly:?}");
        // Without its lane, the next owner of a target would not wait for the backlog of an exporter.
        let has_lane = |item: &String| item.ends_with(&format!("{:?})", Some(LANE)));
        assert!(
            between.1 != POINTS || between.2 != POINTS || singly.iter().all(has_lane),
            "{between:?}"
        );
        let cut = items.chunk_by(|_, _| random.below(6) > 0).collect();
        assert_eq!(result(between, cut).await, singly, "{between:?}");
    }
}

/// The number of an item, and that of its application.
type Item = (usize, usize);

/// Returns the items that come out, in a fixed order.
async fn result((name, taken, sent, arguments): Between, batches: Vec<&[Item]>) -> Vec<String> {
    let label = "between";
    let output = match sent {
        Kind::Otlp(signal) => format!(
            "output {{; {} = [otelcol.processor.transform.copy.input]; }}",
            signal.name()
        ),
        _ => format!("forward_to = [test.recorder.a.{}]", argument(sent)),
    };
    let text = format!(
        "test.source \"a\" {{; {} = [{}]; }}; {name} \"{label}\" {{; {arguments}; {output}; }}; \
         otelcol.processor.transform \"copy\" {{; log_statements {{; context = \"log\"; {COPY}; }}; \
         trace_statements {{; context = \"span\"; {COPY}; }}; metric_statements {{; context = \"datapoint\"; {COPY}; }}; \
         output {{; logs = [test.recorder.a.otlp]; traces = [test.recorder.a.otlp]; metrics = [test.recorder.a.otlp]; }}; }}; \
         test.recorder \"a\" {{ }}",
        argument(taken),
        input(name, label, taken)
    );
    let world = World::run(&text).await;
    for batch in batches {
        send(&world.source, taken, batch)
            .await
            .expect("it is taken");
    }
    world.stop.cancel();
    world.running.await.expect("no panic");
    let mut items = std::mem::take(&mut *RECORDED.lock().expect("no panic"));
    items.sort();
    items
}

fn argument(kind: Kind) -> String {
    match kind {
        Kind::Otlp(_) => "otlp".to_owned(),
        _ => format!("{kind:?}").to_lowercase(),
    }
}

async fn send(source: &Source, kind: Kind, items: &[Item]) -> Result<(), ConsumeError> {
    // The series of one instance form one resource, as the specification demands. So each has its own.
    let labels = |(id, app): &Item| {
        let (id, app) = (id.to_string(), format!("a{app}"));
        Labels::new([
            ("__name__", "m"),
            ("app", &app),
            ("id", &id),
            ("instance", &id),
        ])
    };
    match kind {
        Kind::Samples => {
            let mut batch = SampleBatch::new(1);
            for item in items {
                batch.push(labels(item).iter(), TIME_MS, 1.0);
            }
            source.samples.hand_on(&batch).await
        }
        Kind::Lines => {
            let entry = |(id, _): &Item| LogEntry {
                timestamp_ns: (TIME_MS + *id as i64) * 1_000_000,
                line: format!("n={id}").into(),
                metadata: Some(Labels::new([("id", id.to_string())])),
            };
            let stream = |items: &[Item]| LogStream {
                labels: Labels::new([("app", format!("a{}", items[0].1))]),
                entries: items.iter().map(entry).collect(),
            };
            let batch = LogBatch {
                streams: items
                    .chunk_by(|one, next| one.1 == next.1)
                    .map(stream)
                    .collect(),
                lane: 1,
                taken_ns: 1,
                origin: None,
            };
            source.lines.hand_on(&batch).await
        }
        Kind::Profiles => {
            let profile = |item| Profile {
                labels: labels(item),
                taken_ms: TIME_MS,
                content: ProfileContent::Pprof {
                    id: "".into(),
                    data: "p".into(),
                },
            };
            let profiles = items.iter().map(profile).collect();
            source.profiles.hand_on(&ProfileBatch { profiles }).await
        }
        Kind::Otlp(signal) => {
            let mut batch = otlp(signal, items);
            batch.shared_lane = (kind == POINTS).then_some(LANE);
            source.otlp.hand_on(&batch).await
        }
    }
}

/// Returns a message in which each item has a resource of its own. Those of one application are equal.
fn otlp(signal: Signal, items: &[Item]) -> OtlpBatch {
    let pair = |key, value: String| json!([{"key": key, "value": {"stringValue": value}}]);
    let resource = |(id, app): &Item| {
        let (resource, attributes) = (
            json!({"attributes": pair("service.name", format!("a{app}"))}),
            pair("id", id.to_string()),
        );
        let (time, trace) = (
            format!("{TIME_MS}000000"),
            (*id as u128 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835),
        );
        let (trace, span) = (format!("{trace:032x}"), format!("{:016x}", id + 1));
        match signal {
            Signal::Traces => {
                let span = json!({"traceId": trace, "spanId": span, "name": "s", "attributes": attributes});
                json!({"resource": resource, "scopeSpans": [{"spans": [span]}]})
            }
            Signal::Logs => {
                let record =
                    json!({"traceId": trace, "timeUnixNano": time, "attributes": attributes});
                json!({"resource": resource, "scopeLogs": [{"logRecords": [record]}]})
            }
            Signal::Metrics => {
                let point = json!({"timeUnixNano": time, "asInt": 1, "attributes": attributes});
                let metric = json!({"name": "m", "gauge": {"dataPoints": [point]}});
                json!({"resource": resource, "scopeMetrics": [{"metrics": [metric]}]})
            }
        }
    };
    let list = match signal {
        Signal::Traces => "resourceSpans",
        Signal::Logs => "resourceLogs",
        Signal::Metrics => "resourceMetrics",
    };
    let resources: Vec<_> = items.iter().map(resource).collect();
    message(signal, &json!({ list: resources }).to_string())
}

/// The items that the recorder has taken, each with all that it shares with others. Only one test has a recorder.
static RECORDED: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// `test.recorder`: writes down the items of all signals.
pub(super) struct Recorder;

impl Decode for Recorder {
    fn decode(_: &mut Body<'_>) -> Self {
        Recorder
    }
}

#[async_trait]
impl Component for Recorder {
    const NAME: &'static str = "test.recorder";
    const EXPORTS: &'static [ExportType] = &[
        ("samples", export::metrics_receiver),
        ("lines", export::logs_receiver),
        ("profiles", export::profiles_receiver),
        ("otlp", export::otel_consumer),
    ];
    const FLOW: Flow = Flow::Ends;
    type Arguments = Recorder;

    fn build(_: Recorder, context: Context) -> anyhow::Result<Self> {
        let (exports, recorder) = (context.exports, Arc::new(Recorder));
        exports.set("samples", Value::from(recorder.clone() as MetricsReceiver));
        exports.set("lines", Value::from(recorder.clone() as LogsReceiver));
        exports.set(
            "profiles",
            Value::from(recorder.clone() as ProfilesReceiver),
        );
        exports.set("otlp", Value::from(recorder as OtelConsumer));
        Ok(Recorder)
    }

    async fn run(&self, stop: CancellationToken) {
        stop.cancelled().await;
    }

    fn update(&self, _: Recorder) -> anyhow::Result<()> {
        Ok(())
    }
}

fn record(item: impl std::fmt::Debug) {
    RECORDED.lock().expect("no panic").push(format!("{item:?}"));
}

#[async_trait]
impl Consumer<SampleBatch> for Recorder {
    async fn consume(&self, batch: &SampleBatch) -> Result<(), ConsumeError> {
        for sample in batch.iter() {
            record((sample.labels.to_string(), sample.timestamp_ms, sample.value));
        }
        Ok(())
    }
}

#[async_trait]
impl Consumer<LogBatch> for Recorder {
    async fn consume(&self, batch: &LogBatch) -> Result<(), ConsumeError> {
        for stream in &batch.streams {
            for entry in &stream.entries {
                record((&stream.labels, entry));
            }
        }
        Ok(())
    }
}

#[async_trait]
impl Consumer<ProfileBatch> for Recorder {
    async fn consume(&self, batch: &ProfileBatch) -> Result<(), ConsumeError> {
        batch.profiles.iter().for_each(record);
        Ok(())
    }
}

#[async_trait]
impl Consumer<OtlpBatch> for Recorder {
    async fn consume(&self, batch: &OtlpBatch) -> Result<(), ConsumeError> {
        let texts = |all: &Attributes<'_>| {
            Vec::from_iter(
                all.iter()
                    .map(|(name, value)| format!("{name}={}", value.to_text())),
            )
        };
        for_each_otlp_item(batch, |item| {
            record((
                texts(item.resource),
                item.scope_name(),
                item.name(),
                texts(&item.attributes),
                batch.shared_lane,
            ));
        });
        Ok(())
    }
}
