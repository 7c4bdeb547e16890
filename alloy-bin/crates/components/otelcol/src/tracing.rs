//! `tracing`: sends spans about the agent's own work as OTLP. In Alloy this is a configuration
//! block. Here it is also a component, because it sends data to other components and has to start
//! and stop in the right order with them.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use async_trait::async_trait;
use serde_json::{Value as Json, json};
use tokio_util::sync::CancellationToken;

use alloy_component::{Component, ConsumeError, Context, ExportType, Fanout, OtelConsumer};
use alloy_config::{Body, Decode};
use alloy_formats::telemetry::{
    OtlpBatch, Page, Signal, WorkDone, note_work, random, take_work, write_metrics,
};
use alloy_otlp_core::otlp_from_json;
use alloy_system::{Reason, discard};

const TOO_MANY: Reason = Reason::lost(
    "buffer_full",
    "the agent's own spans come faster than they are sent",
    "Lower `sampling_fraction`.",
);

/// Interval at which spans are sent.
const PACE: Duration = Duration::from_secs(1);
/// Largest number of spans in a message. The spans of one interval take at most 2 MiB.
const BATCH: usize = 512;
/// Largest size of a message. A span has a few hundred bytes, and the longest text in it is a
/// configuration error.
const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// The arguments of `tracing`.
pub struct Arguments {
    fraction: f64,
    write_to: Vec<OtelConsumer>,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        body.unsupported(&["sampler"], "set sampling_fraction");
        let own = "the agent's requests have no headers about its own spans";
        alloy_config::ignore_with_warning(body, &[("send_traceparent", own)]);
        let fraction: f64 = body.optional("sampling_fraction", 0.1);
        if !(0.0..=1.0).contains(&fraction) {
            body.error_at("sampling_fraction", "a fraction is from 0 to 1".to_owned());
        }
        Arguments {
            fraction,
            write_to: body.optional("write_to", Vec::new()),
        }
    }
}

/// The component `tracing`.
pub struct Tracing {
    node: String,
    now: Mutex<(f64, Fanout<OtlpBatch>)>,
    spans: AtomicU64,
    dropped: AtomicU64,
}

impl Tracing {
    /// Sends the spans that were recorded since the last call.
    async fn send(&self) {
        let (done, left_out) = take_work();
        self.spans
            .fetch_add(done.len() as u64 + left_out, Ordering::Relaxed);
        if left_out > 0 {
            self.dropped.fetch_add(left_out, Ordering::Relaxed);
            discard(&TOO_MANY, left_out, "");
        }
        let (_, consumers) = self
            .now
            .lock()
            .expect("no code panics while holding it")
            .clone();
        for done in done.chunks(BATCH) {
            if let Err(error) = self.offer(done, &consumers).await {
                self.dropped.fetch_add(done.len() as u64, Ordering::Relaxed);
                tracing::warn!(%error, spans = done.len(), "own spans were dropped");
            }
        }
    }

    async fn offer(&self, done: &[WorkDone], consumers: &Fanout<OtlpBatch>) -> anyhow::Result<()> {
        let text = message(done, &self.node).to_string();
        let batch = otlp_from_json(Signal::Traces, text.as_bytes(), MESSAGE_BYTES_MAX)?;
        let taken: Result<(), ConsumeError> = consumers.offer(&batch).await;
        Ok(taken?)
    }
}

#[async_trait]
impl Component for Tracing {
    const NAME: &'static str = "tracing";
    const EXPORTS: &'static [ExportType] = &[];
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let now = Mutex::new((arguments.fraction, Fanout::new(arguments.write_to)));
        Ok(Tracing {
            node: context.ownership.me(),
            now,
            spans: AtomicU64::new(0),
            dropped: AtomicU64::new(0),
        })
    }

    async fn run(&self, stop: CancellationToken) {
        loop {
            // The fraction is set again each time, because an update may have changed it.
            note_work(self.now.lock().expect("no code panics while holding it").0);
            tokio::select! {
                () = stop.cancelled() => break,
                () = tokio::time::sleep(PACE) => self.send().await,
            }
        }
        note_work(0.0);
        self.send().await;
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        let now = (arguments.fraction, Fanout::new(arguments.write_to));
        *self.now.lock().expect("no code panics while holding it") = now;
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        write_metrics! { page,
            /// Spans of the agent's own work.
            counter("alloy_tracing_spans_total") = self.spans,
            /// Spans of the agent's own work that nobody has taken.
            counter("alloy_tracing_dropped_spans_total") = self.dropped,
        }
    }
}

/// Returns an `ExportTraceServiceRequest` as JSON.
fn message(done: &[WorkDone], node: &str) -> Json {
    let attribute =
        |(name, value): (&str, &str)| json!({ "key": name, "value": { "stringValue": value } });
    let version = env!("CARGO_PKG_VERSION");
    let resource = [
        ("service.name", "alloy"),
        ("service.version", version),
        ("service.instance.id", node),
    ];
    let span = |done: &WorkDone| {
        let begin = done.began.duration_since(UNIX_EPOCH).unwrap_or_default();
        let attributes = done
            .attributes
            .iter()
            .map(|(name, value)| attribute((name, value)));
        let status = match &done.error {
            Some(why) => json!({ "code": 2, "message": why }),
            None => json!({}),
        };
        json!({
            "traceId": format!("{:016x}{:016x}", random(), random()),
            "spanId": format!("{:016x}", random()),
            "name": done.name,
            // Work with a URL is a request to another program, so its span has the kind "client".
            // All other spans are internal.
            "kind": if done.attributes.iter().any(|(name, _)| *name == "url.full") { 3 } else { 1 },
            "startTimeUnixNano": begin.as_nanos().to_string(),
            "endTimeUnixNano": (begin + done.took).as_nanos().to_string(),
            "attributes": attributes.collect::<Vec<_>>(),
            "status": status,
        })
    };
    json!({ "resourceSpans": [{
        "resource": { "attributes": resource.map(attribute) },
        "scopeSpans": [{ "scope": { "name": "alloy", "version": version }, "spans": done.iter().map(span).collect::<Vec<_>>() }],
    }] })
}
