//! Takes the requests of web pages. After status 202, the consumers have accepted the lines and the
//! spans. After any other status, the page has to keep them; the SDK tries again after 429 and 503.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use bytes::Bytes;
use subtle::ConstantTimeEq;
use tokio::sync::Mutex;

use super::arguments::{Arguments, Output, Server};
use super::map_files::MapFiles;
use super::payload::{Form, Payload};
use super::rate_limit::RateLimit;
use alloy_component::{Branches, ConsumeError, Fanout};
use alloy_config::Secret;
use alloy_formats::telemetry::{LogBatch, LogStream, OtlpBatch, Page, metrics, write_metrics};
use alloy_formats::{Compression, json_elements, mended_json};
use alloy_otlp_core::expanded_otlp_bytes;
use alloy_server::{
    Cors, HttpBlock, Intake, Push, PushApi, PushConfig, Refusal, RequestLimits, push_route,
};
use alloy_system::UniqueTimes;
use alloy_system::memory::Reservation;

/// The longest time for receiving a body.
const READ: Duration = Duration::from_secs(30);
/// The longest time for handing on its content. The SDK waits for an answer for ten seconds.
pub(super) const HAND_ON: Duration = Duration::from_secs(8);
/// The largest size of the lines or the spans of one request, as a multiple of the largest body.
const EXPANSION_MAX: usize = 4;
/// The memory of a parsed JSON value beside its text. An object with one member takes a whole node of a tree.
const ELEMENT_BYTES: usize = 384;
/// The copies of a body: repaired, parsed, and its spans in protobuf.
const COPIES: usize = 4;

metrics! {
    /// The API to which the Faro SDK sends.
    #[derive(Default)]
    pub struct FaroApi {
        /// Held while lines are handed on, so that they have the order of their times.
        turn: Mutex<()>,
        times: UniqueTimes,
        /// Signals of this kind that were accepted.
        logs: AtomicU64 = counter("faro_receiver_logs_total"),
        /// Signals of this kind that were accepted.
        exceptions: AtomicU64 = counter("faro_receiver_exceptions_total"),
        /// Signals of this kind that were accepted.
        measurements: AtomicU64 = counter("faro_receiver_measurements_total"),
        /// Signals of this kind that were accepted.
        events: AtomicU64 = counter("faro_receiver_events_total"),
        /// Requests that a receiver has refused.
        log_errors: AtomicU64 = counter("faro_receiver_exporter_errors_total", exporter = "logs exporter"),
        /// Requests that a receiver has refused.
        trace_errors: AtomicU64 = counter("faro_receiver_exporter_errors_total", exporter = "traces exporter"),
        /// Requests that the rate limit has refused and allowed.
        limited: [AtomicU64; 2],
    }
}

/// The settings that result from the arguments.
pub struct Settings {
    logs: Fanout<LogBatch>,
    traces: Fanout<OtlpBatch>,
    /// The order of the two outputs. The number 0 stands for `traces`.
    signals: Branches,
    form: Form,
    cors: Option<Cors>,
    api_key: Secret,
    rate_limit: Option<RateLimit>,
}

/// The content of a request.
struct Content {
    streams: Vec<LogStream>,
    spans: Option<OtlpBatch>,
    counts: [u64; 4],
}

impl PushApi for FaroApi {
    const NAME: &'static str = "faro.receiver";
    const METRICS_PREFIX: &'static str = "faro_receiver";
    type Arguments = Arguments;
    type Settings = Settings;

    fn configure(arguments: Arguments, id: &str) -> PushConfig<Settings> {
        let Arguments {
            labels,
            format,
            server,
            locations,
            output: Output { logs, traces },
        } = arguments;
        let Server {
            listen,
            origins,
            headers,
            api_key,
            bytes_max,
            rate,
        } = server;
        let settings = Settings {
            logs: Fanout::new(logs),
            traces: Fanout::new(traces),
            signals: Branches::new(2, Duration::ZERO),
            form: Form {
                format,
                labels,
                job: id.to_owned(),
                maps: MapFiles::new(locations),
            },
            // The SDK reads after which time it may send again.
            cors: (!origins.is_empty()).then(|| Cors::new(origins, headers, &["Retry-After"])),
            api_key,
            rate_limit: rate.map(RateLimit::new),
        };
        let limits = RequestLimits::new(bytes_max, READ, HAND_ON)
            .with_size_argument("max_allowed_payload_size");
        PushConfig::new(
            listen,
            HttpBlock::default(),
            limits.with_fixed_timeouts(),
            settings,
        )
    }

    fn routes() -> Router<Arc<Intake<Self>>> {
        Router::new()
            .route("/collect", push_route(answer).options(preflight))
            .route("/-/ready", get(async || "ready"))
    }

    fn collect_settings(&self, settings: &Settings, page: &mut Page) {
        let maps = &settings.form.maps;
        write_metrics! { page,
            /// Searches for source maps.
            counter("faro_receiver_sourcemap_file_reads_total", status = ["ok", "not_found", "error"]) = maps.reads,
            /// Source maps in memory.
            gauge("faro_receiver_sourcemap_cache_size") = maps.cached(),
        }
        let Some(limit) = &settings.rate_limit else {
            return;
        };
        write_metrics! { page,
            /// Requests by the decision of the rate limit.
            counter("faro_receiver_rate_limiter_requests_total", allowed = ["false", "true"]) = self.limited,
            /// Applications with rate limits of their own.
            gauge("faro_receiver_rate_limiter_active_app") = limit.len(),
        }
    }
}

async fn answer(push: Arc<Push<FaroApi>>, request: Request) -> Response {
    let cors = push
        .settings()
        .cors
        .as_ref()
        .map(|cors| cors.headers(request.headers(), false));
    let mut response = Box::pin(take(&push, request))
        .await
        .map(|()| (StatusCode::ACCEPTED, "ok"))
        .into_response();
    response.headers_mut().extend(cors.unwrap_or_default());
    response
}

async fn take(push: &Arc<Push<FaroApi>>, request: Request) -> Result<(), Refusal> {
    let Settings {
        api_key,
        rate_limit,
        ..
    } = push.settings();
    let (head, body) = request.into_parts();
    check_key(api_key, &head.headers)?;
    if let Some(limit) = rate_limit.as_ref().filter(|limit| !limit.rate.is_per_app) {
        take_token(push.api(), limit, Default::default())?;
    }
    let compression = compression(&head.headers)?;
    // The body may be decoded more than once, but takes only one token.
    let mut app_limit = rate_limit.as_ref().filter(|limit| limit.rate.is_per_app);
    let decode = |body, memory: &mut Reservation| {
        let body = push.limits().unpack(body, compression, memory)?;
        memory.add(body.len() * COPIES + json_elements(&body) * ELEMENT_BYTES)?;
        let body = mended_json(&body).map_or(body, Bytes::from);
        let payload = Payload::parse(&body)?;
        if let Some(limit) = app_limit.take() {
            take_token(
                push.api(),
                limit,
                [payload.app("name"), payload.app("environment")],
            )?;
        }
        content(push, &payload, memory)
    };
    Box::pin(push.take(body, decode, |content, _| hand_on(push, content))).await
}

/// Takes a token of the rate limit.
fn take_token(api: &FaroApi, limit: &RateLimit, app: [String; 2]) -> Result<(), Refusal> {
    let is_allowed = limit.allows(app, Instant::now());
    api.limited[usize::from(is_allowed)].fetch_add(1, Relaxed);
    if !is_allowed {
        return Err(Refusal::new(
            StatusCode::TOO_MANY_REQUESTS,
            "too many requests (rate_limiting)",
        ));
    }
    Ok(())
}

/// Converts a payload.
fn content(
    push: &Push<FaroApi>,
    payload: &Payload<'_>,
    memory: &mut Reservation,
) -> Result<Content, Refusal> {
    let Settings {
        form, logs, traces, ..
    } = push.settings();
    let most = push.limits().bytes_max().saturating_mul(EXPANSION_MAX);
    let spans = if traces.is_empty() {
        None
    } else {
        payload.spans(most)?
    };
    memory.add(spans.as_ref().map_or(0, expanded_otlp_bytes))?;
    let streams = if logs.is_empty() {
        Vec::new()
    } else {
        payload.streams(form, most, memory)?
    };
    Ok(Content {
        streams,
        spans,
        counts: payload.counts(),
    })
}

/// Hands on the spans and the lines, or neither: after a refusal, the page sends both again.
async fn hand_on(push: &Push<FaroApi>, content: Content) -> Result<(), Refusal> {
    let Content {
        streams,
        spans,
        counts,
    } = content;
    let (api, settings) = (push.api(), push.settings());
    let (has_both, streams, spans) = (spans.is_some() && !streams.is_empty(), &streams, &spans);
    let take = |signal: usize| async move {
        match spans.as_ref().filter(|_| signal == 0) {
            Some(spans) => settings.traces.hand_on(spans).await.inspect_err(|_| {
                api.trace_errors.fetch_add(1, Relaxed);
            }),
            None => hand_on_lines(push, streams.clone()).await,
        }
    };
    let taken = if has_both {
        settings.signals.hand_on(take).await
    } else {
        take(0).await
    };
    taken.map_err(|error| push.refused(&error))?;
    push.accepted();
    for (total, count) in [&api.logs, &api.exceptions, &api.measurements, &api.events]
        .into_iter()
        .zip(counts)
    {
        total.fetch_add(count, Relaxed);
    }
    Ok(())
}

/// Gives the lines their times, and hands them on.
async fn hand_on_lines(
    push: &Push<FaroApi>,
    mut streams: Vec<LogStream>,
) -> Result<(), ConsumeError> {
    if streams.is_empty() {
        return Ok(());
    }
    let api = push.api();
    let _turn = api.turn.lock().await;
    let taken_ns = api
        .times
        .reserve(streams.iter().map(|stream| stream.entries.len()).sum());
    let entries = streams.iter_mut().flat_map(|stream| &mut stream.entries);
    entries
        .zip(taken_ns..)
        .for_each(|(entry, time_ns)| entry.timestamp_ns = time_ns);
    let batch = LogBatch {
        streams,
        lane: push.lanes()[0],
        taken_ns,
        origin: None,
    };
    push.settings().logs.hand_on(&batch).await.inspect_err(|_| {
        api.log_errors.fetch_add(1, Relaxed);
    })
}

/// Compares the key of the request. The time does not depend on the position of the first difference.
fn check_key(api_key: &Secret, headers: &HeaderMap) -> Result<(), Refusal> {
    let given = headers
        .get("x-api-key")
        .map_or(b"".as_slice(), |key| key.as_bytes());
    if api_key.is_empty() || bool::from(given.ct_eq(api_key.expose().as_bytes())) {
        return Ok(());
    }
    Err(Refusal::new(
        StatusCode::UNAUTHORIZED,
        "the header X-API-Key is missing or wrong",
    ))
}

fn compression(headers: &HeaderMap) -> Result<Compression, Refusal> {
    match headers
        .get(header::CONTENT_ENCODING)
        .map_or(b"".as_slice(), |name| name.as_bytes())
    {
        b"" | b"identity" => Ok(Compression::None),
        b"gzip" => Ok(Compression::Gzip),
        other => {
            let other = String::from_utf8_lossy(other);
            let reason = format!("Content-Encoding {other:?} is not supported; use gzip");
            Err(Refusal::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, reason))
        }
    }
}

async fn preflight(State(intake): State<Arc<Intake<FaroApi>>>, headers: HeaderMap) -> Response {
    match &intake.push().settings().cors {
        Some(cors) => (StatusCode::NO_CONTENT, cors.headers(&headers, true)).into_response(),
        None => (
            StatusCode::METHOD_NOT_ALLOWED,
            "cors_allowed_origins is not set\n",
        )
            .into_response(),
    }
}
