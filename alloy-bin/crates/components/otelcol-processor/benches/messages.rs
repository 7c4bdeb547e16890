//! A benchmark of the way of a span from a receiver to the log of an exporter: the check of the message,
//! `otelcol.processor.attributes`, `otelcol.processor.filter`, `otelcol.processor.batch` and the compression.
//!
//! Run: `cargo bench -p alloy-processors --bench messages`. One thread; a figure is the median of the
//! rounds' processor time per span, in nanoseconds. The sum of the steps is compared with the compression in the
//! same run, because the speed of machines differs.

use std::hint::black_box;

use alloy_config::{Body, Decode};
use alloy_formats::telemetry::{OtlpBatch, Signal};
use alloy_otlp_core::{Packing, check_otlp, join_otlp, otlp_from_json, otlp_part};
use alloy_ottl::{Conditions, Context, ErrorMode, filter};
use alloy_processors::Process;
use alloy_processors::processor_attributes::ProcessorAttributes;
use alloy_testing::otlp::decode;
use rustix::time::{ClockId, clock_gettime};

/// The agent's allocator: others give large buffers back to the system each time.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

const ROUNDS: usize = 41;
/// The spans of a request, and the requests that a batch is made of.
const SPANS: usize = 500;
const REQUESTS: usize = 5;
/// The largest number of spans that the processor `batch` passes on, by default.
const BATCH_MAX: u32 = 2000;

const ACTIONS: &str = r#"
action {
  key    = "deployment.environment"
  action = "upsert"
  value  = "production"
}
action {
  key    = "http.request.method"
  action = "delete"
}
"#;
const CONDITIONS: [&str; 2] = [
    r#"attributes["url.path"] == "/health""#,
    r#"resource.attributes["k8s.namespace.name"] == "test""#,
];

struct Actions(ProcessorAttributes);

impl Decode for Actions {
    fn decode(body: &mut Body<'_>) -> Self {
        Actions(ProcessorAttributes::decode(body, &[Signal::Traces]))
    }
}

/// Returns a request as an SDK makes it. `more` are further attributes of each span.
fn request(seed: usize, more: &str) -> OtlpBatch {
    let text = |key: &str, value: &str| {
        format!(r#"{{"key":"{key}","value":{{"stringValue":"{value}"}}}}"#)
    };
    let span = |index: usize| {
        let id = (index * 2_654_435_761 + seed) as u64;
        format!(
            r#"{{"traceId":"{id:032x}","spanId":"{id:016x}","name":"GET /api/v1/orders","kind":2,"startTimeUnixNano":"{start}",
            "endTimeUnixNano":"{end}","attributes":[{method},{path}{more}],"status":{{}}}}"#,
            start = 1_790_000_000_000_000_000_u64 + id,
            end = 1_790_000_000_000_900_000_u64 + id,
            method = text("http.request.method", "GET"),
            path = text("url.path", &format!("/api/v1/orders/{}", index % 977)),
        )
    };
    let spans: Vec<String> = (0..SPANS).map(span).collect();
    let resource = [
        text("service.name", "checkout"),
        text("service.instance.id", &format!("checkout-{seed:04}")),
        text("k8s.pod.name", &format!("checkout-7d9c5b6f4-{seed:05}")),
        text("k8s.namespace.name", "shop"),
        text("telemetry.sdk.language", "java"),
    ];
    let json = format!(
        r#"{{"resourceSpans":[{{"resource":{{"attributes":[{}]}},"scopeSpans":[{{"scope":{{"name":"http"}},"spans":[{}]}}]}}]}}"#,
        resource.join(","),
        spans.join(",")
    );
    otlp_from_json(Signal::Traces, json.as_bytes(), 64 << 20).expect("valid")
}

/// The processor time of this thread, in nanoseconds.
fn now() -> i64 {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    time.tv_sec * 1_000_000_000 + time.tv_nsec
}

fn median(mut timings: Vec<f64>) -> f64 {
    timings.sort_by(f64::total_cmp);
    timings[timings.len() / 2]
}

fn main() {
    const STEPS: [&str; 5] = ["check", "attributes", "filter", "batch", "compress"];
    let Actions(attributes) = decode(ACTIONS).unwrap_or_else(|error| panic!("{error}"));
    let conditions = CONDITIONS.map(str::to_owned);
    let conditions = Conditions::compile(
        Signal::Traces,
        Some(Context::Span),
        &conditions,
        ErrorMode::Ignore,
    )
    .expect("valid");
    let more = r#",{"key":"http.response.status_code","value":{"intValue":"200"}},{"key":"server.address","value":{"stringValue":"orders.shop.svc"}},
        {"key":"server.port","value":{"intValue":"8080"}},{"key":"user_agent.original","value":{"stringValue":"okhttp/4.12.0"}},
        {"key":"network.protocol.version","value":{"stringValue":"1.1"}},{"key":"thread.id","value":{"intValue":"41"}},
        {"key":"thread.name","value":{"stringValue":"http-nio-8080-exec-7"}},{"key":"http.route","value":{"stringValue":"/api/v1/orders/{id}"}}"#;
    for (name, more) in [("2 attributes", ""), ("10 attributes", more)] {
        let requests: Vec<OtlpBatch> = (0..REQUESTS).map(|seed| request(seed, more)).collect();
        let bytes = requests
            .iter()
            .map(|request| request.body.len())
            .sum::<usize>();
        let mut timings: [Vec<f64>; STEPS.len()] = Default::default();
        for _ in 0..ROUNDS {
            let mut at = now();
            let mut step = 0;
            let mut done = || {
                let end = now();
                timings[step].push((end - at) as f64 / (SPANS * REQUESTS) as f64);
                (at, step) = (now(), step + 1);
            };
            let check = |request: &OtlpBatch| {
                check_otlp(Signal::Traces, request.body.clone()).expect("valid")
            };
            let checked: Vec<OtlpBatch> = requests.iter().map(check).collect();
            done();
            let edited: Vec<OtlpBatch> = checked
                .iter()
                .map(|batch| attributes.process(batch))
                .collect();
            done();
            let mut report = |_: &str, _, _: &_| panic!("no condition fails");
            let mut keep =
                |batch: &OtlpBatch| filter(batch, &conditions, &mut report).expect("valid");
            let kept: Vec<OtlpBatch> = edited.iter().map(&mut keep).collect();
            done();
            let joined = join_otlp(&kept).expect("several");
            let parts = [
                otlp_part(&joined, 0, BATCH_MAX),
                otlp_part(&joined, BATCH_MAX, joined.items),
            ];
            done();
            let packed = parts.map(|part| Packing::Gzip(1).pack(part.signal, &part.body));
            done();
            black_box(packed);
        }
        let medians = timings.map(median);
        let [work @ .., compression] = medians;
        let timings = STEPS
            .iter()
            .zip(medians)
            .map(|(step, nanos)| format!("{step} {nanos:.0}"));
        println!(
            "spans with {name}, {} bytes: {} ns; all but the compression: {:.2} of it",
            bytes / SPANS / REQUESTS,
            timings.collect::<Vec<_>>().join(", "),
            work.iter().sum::<f64>() / compression
        );
    }
}
