//! Forwards the lines of requests. If the answer is 204, the receivers have accepted the lines.
//! After any other answer, the sender has to keep them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use axum::Router;
use axum::extract::Request;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::get;

use super::arguments::Arguments;
use super::body::Form;
use super::shape::{Shape, Shaped};
use alloy_component::Fanout;
use alloy_formats::PushedStream;
use alloy_formats::telemetry::{LogBatch, metrics};
use alloy_server::{Intake, Push, PushApi, PushConfig, Refusal, RequestLimits, push_route};
use alloy_system::{Reason, UniqueTimes, discard};

/// The maximum length of a tenant's name, as in Loki.
const TENANT_BYTES_MAX: usize = 150;

metrics! {
    /// The push API of Loki.
    #[derive(Default)]
    pub struct LokiApi {
        times: UniqueTimes,
        /// Lines that were forwarded.
        entries: AtomicU64 = counter("loki_source_api_entries_written"),
        /// Lines that the rules have dropped or left without a label.
        dropped: AtomicU64 = counter("alloy_loki_source_api_dropped_entries_total"),
        /// Bytes of bodies as they came.
        bytes: AtomicU64 = counter("alloy_loki_source_api_received_bytes_total"),
    }
}

/// The settings that result from the arguments.
pub struct Settings {
    next: Fanout<LogBatch>,
    shape: Shape,
}

impl PushApi for LokiApi {
    const NAME: &'static str = "loki.source.api";
    const METRICS_PREFIX: &'static str = "loki_source_api";
    type Arguments = Arguments;
    type Settings = Settings;

    fn configure(arguments: Arguments, _id: &str) -> PushConfig<Settings> {
        let Arguments {
            forward_to,
            listen,
            protection,
            shape,
            bounds,
        } = arguments;
        let limits = RequestLimits::new(bounds.bytes, bounds.read, bounds.write)
            .with_size_argument("max_send_message_size");
        PushConfig::new(
            listen,
            protection,
            limits,
            Settings {
                next: Fanout::new(forward_to),
                shape,
            },
        )
    }

    fn routes() -> Router<Arc<Intake<Self>>> {
        let streams = push_route(|push, request| take(push, request, Form::push));
        let raw = push_route(|push, request| take(push, request, Form::lines));
        Router::new()
            .route("/loki/api/v1/push", streams.clone())
            .route("/api/v1/push", streams)
            .route("/loki/api/v1/raw", raw.clone())
            .route("/api/v1/raw", raw)
            .route("/ready", get(async || "ready"))
    }
}

async fn take(
    push: Arc<Push<LokiApi>>,
    request: Request,
    form: fn(&HeaderMap) -> Result<Form, Refusal>,
) -> Result<StatusCode, Refusal> {
    let (head, body) = request.into_parts();
    let form = form(&head.headers)?;
    let tenant = tenant(&head.headers)?;
    let (push, api) = (&*push, push.api());
    let forward = |streams: Vec<PushedStream>, bytes: usize| async move {
        let Settings { next, shape } = push.settings();
        api.bytes.fetch_add(bytes as u64, Relaxed);
        let first_ns = api
            .times
            .reserve(streams.iter().map(|stream| stream.entries.len()).sum());
        let Shaped {
            batches,
            dropped,
            wrong,
        } = shape.shape(streams, tenant.as_deref(), push.lanes(), first_ns);
        let batches = Vec::from_iter(batches.into_values());
        let describe = |batch: &LogBatch| (batch.lane, batch.len());
        push.forward(next, &batches, describe, &api.entries).await?;
        if dropped > 0 {
            api.dropped.fetch_add(dropped, Relaxed);
            discard(&Reason::filtered("configuration"), dropped, "");
        }
        match wrong {
            None => Ok(StatusCode::NO_CONTENT),
            Some(reason) => Err(Refusal::malformed(format!(
                "streams were left out; the first: {reason}"
            ))),
        }
    };
    push.take(
        body,
        |body, memory| form.read(body, push.limits(), memory),
        forward,
    )
    .await
}

/// Returns the tenant of the request, if it names one. A name that Loki would not accept is an
/// error: otherwise the lines would be stored for another tenant.
fn tenant(headers: &HeaderMap) -> Result<Option<String>, Refusal> {
    let Some(name) = headers.get("x-scope-orgid").filter(|name| !name.is_empty()) else {
        return Ok(None);
    };
    let is_sound = |byte: &u8| byte.is_ascii_alphanumeric() || b"!-_.*'()".contains(byte);
    let text = name
        .to_str()
        .ok()
        .filter(|_| name.as_bytes().iter().all(is_sound));
    let text = text.filter(|text| text.len() <= TENANT_BYTES_MAX && !matches!(*text, "." | ".."));
    let text = text.ok_or_else(|| {
        Refusal::malformed(format!("X-Scope-OrgID {name:?} is no name of one tenant"))
    })?;
    Ok(Some(text.to_owned()))
}
