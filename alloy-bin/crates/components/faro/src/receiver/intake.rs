//! Takes the requests of web pages. After status 202, the consumers have accepted the lines and the
//! spans. After any other status, the page has to keep them; the SDK tries again after 429 and 503.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use bytes::Bytes;
use subtle::ConstantTimeEq;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::timeout;
use twox_hash::XxHash64;

use super::payload::{Form, Payload};
use super::rate_limit::RateLimit;
use alloy_component::{ConsumeError, Current, Fanout, Health, UniqueTimes};
use alloy_config::Secret;
use alloy_formats::telemetry::{LogBatch, LogStream, OtlpBatch, Page};
use alloy_formats::{Compression, UnpackError, mended_json, unpack};
use alloy_server::{Cors, Refusal, RequestFigures, Room, receive};

/// The longest time for receiving a body.
const READ: Duration = Duration::from_secs(30);
/// The longest time for handing on its content. The SDK waits for an answer for ten seconds.
pub(super) const HAND_ON: Duration = Duration::from_secs(8);
/// The limit for the total size of all bodies that are being received, as a multiple of the largest
/// allowed body.
const LARGEST_BODIES: usize = 2;
/// The largest size of the lines or the spans of one request, as a multiple of the largest body.
const EXPANSION_MAX: usize = 4;
/// The number of bodies that are decompressed and parsed at the same time. One takes up to 20 times
/// the memory of the largest body, if it was made for that.
const PARSED_AT_ONCE: usize = 2;

/// The part of the component that handles requests.
pub(super) struct Intake {
    now: Current<Now>,
    health: Health,
    parsing: Arc<Semaphore>,
    /// Held while lines are handed on, so that they have the order of their times.
    turn: Mutex<()>,
    lane: u64,
    times: UniqueTimes,
    requests: RequestFigures,
    figures: Figures,
}

/// The settings that result from the arguments.
pub(super) struct Settings {
    pub(super) logs: Fanout<LogBatch>,
    pub(super) traces: Fanout<OtlpBatch>,
    pub(super) form: Form,
    pub(super) cors: Option<Cors>,
    pub(super) api_key: Secret,
    pub(super) rate_limit: Option<RateLimit>,
    pub(super) bytes_max: usize,
}

/// The current settings with their memory limits.
struct Now {
    settings: Settings,
    /// The limits for bodies, and for lines and spans that are being handed on. To avoid a
    /// deadlock, requests always acquire `reading` before `handing_on`.
    reading: Room,
    handing_on: Room,
}

impl Now {
    fn new(settings: Settings) -> Self {
        let room = |times: usize| Room::new(settings.bytes_max.saturating_mul(times));
        // A request has lines and spans.
        let (reading, handing_on) = (room(LARGEST_BODIES), room(2 * EXPANSION_MAX));
        Now { settings, reading, handing_on }
    }
}

#[derive(Default)]
struct Figures {
    /// Logs, exceptions, measurements and events that were accepted.
    signals: [AtomicU64; 4],
    /// Refusals of the receivers of logs and of traces.
    errors: [AtomicU64; 2],
    /// Requests that the rate limit has refused and allowed.
    limited: [AtomicU64; 2],
}

/// The content of a request.
struct Content {
    streams: Vec<LogStream>,
    spans: Option<OtlpBatch>,
    counts: [u64; 4],
}

impl Intake {
    pub(super) fn new(id: &str, health: Health, settings: Settings) -> Self {
        Intake {
            now: Current::new(Now::new(settings)),
            health,
            parsing: Arc::new(Semaphore::new(PARSED_AT_ONCE)),
            turn: Mutex::default(),
            lane: XxHash64::oneshot(0, id.as_bytes()),
            times: UniqueTimes::default(),
            requests: RequestFigures::default(),
            figures: Figures::default(),
        }
    }

    /// Sets the settings for the next requests.
    pub(super) fn set(&self, settings: Settings) {
        self.now.set(Now::new(settings));
    }

    pub(super) fn collect(&self, page: &mut Page) {
        self.requests.collect(page, "faro_receiver");
        let Figures { signals, errors, limited } = &self.figures;
        for (name, count) in ["logs", "exceptions", "measurements", "events"].into_iter().zip(signals) {
            let help = "Signals of this kind that were accepted.";
            page.counter(&format!("faro_receiver_{name}_total"), help, &[], count.load(Relaxed));
        }
        for (exporter, count) in ["logs exporter", "traces exporter"].into_iter().zip(errors) {
            let help = "Requests that a receiver has refused.";
            let labels = [("exporter", exporter)];
            page.counter("faro_receiver_exporter_errors_total", help, &labels, count.load(Relaxed));
        }
        let now = self.now.get();
        let maps = &now.settings.form.maps;
        for (status, count) in ["ok", "not_found", "error"].into_iter().zip(&maps.reads) {
            let help = "Searches for source maps.";
            let labels = [("status", status)];
            page.counter("faro_receiver_sourcemap_file_reads_total", help, &labels, count.load(Relaxed));
        }
        page.gauge("faro_receiver_sourcemap_cache_size", "Source maps in memory.", &[], maps.cached() as f64);
        let Some(limit) = &now.settings.rate_limit else { return };
        for (allowed, count) in ["false", "true"].into_iter().zip(limited) {
            let help = "Requests by the decision of the rate limit.";
            let labels = [("allowed", allowed)];
            page.counter("faro_receiver_rate_limiter_requests_total", help, &labels, count.load(Relaxed));
        }
        let help = "Applications with rate limits of their own.";
        page.gauge("faro_receiver_rate_limiter_active_app", help, &[], limit.len() as f64);
    }

    async fn take(self: &Arc<Self>, request: Request) -> Result<(), Refusal> {
        let now = self.now.get();
        let Settings { api_key, rate_limit, bytes_max, .. } = &now.settings;
        let (head, body) = request.into_parts();
        check_key(api_key, &head.headers)?;
        if rate_limit.as_ref().is_some_and(|limit| !limit.rate.is_per_app) {
            self.limit(&now.settings, Default::default())?;
        }
        let compression = compression(&head.headers)?;
        let received = receive(&head.headers, body, &now.reading, *bytes_max, READ).await;
        let (body, read) = received.map_err(|refusal| match refusal.status() {
            StatusCode::PAYLOAD_TOO_LARGE => too_large(*bytes_max),
            StatusCode::SERVICE_UNAVAILABLE => Refusal::later("the body did not come in time"),
            _ => refusal,
        })?;
        let handing_on = async {
            let turn = self.parsing.clone().acquire_owned().await.expect("never closed");
            let (intake, with) = (self.clone(), now.clone());
            // Reading a large body takes a large part of a second, so it runs on a blocking thread. That
            // goes on if the page is closed, and keeps its memory until it has ended.
            let parsing = tokio::task::spawn_blocking(move || {
                let content = intake.content(&with.settings, body, compression);
                drop(read);
                (content, turn)
            });
            let (content, turn) = parsing.await.expect("reading does not panic");
            let content = content?;
            let _room = now.handing_on.take(content.bytes()).await;
            drop(turn);
            self.hand_on(&now.settings, content).await
        };
        let late = |_| Refusal::later("the receivers did not take it in time");
        timeout(HAND_ON, handing_on).await.map_err(late)?
    }

    /// Takes a token of the rate limit.
    fn limit(&self, settings: &Settings, app: [String; 2]) -> Result<(), Refusal> {
        let Some(limit) = &settings.rate_limit else { return Ok(()) };
        let is_allowed = limit.allows(app, Instant::now());
        self.figures.limited[usize::from(is_allowed)].fetch_add(1, Relaxed);
        let refusal = || Refusal::new(StatusCode::TOO_MANY_REQUESTS, "too many requests (rate_limiting)");
        if is_allowed { Ok(()) } else { Err(refusal()) }
    }

    /// Decompresses and converts a body.
    fn content(
        &self,
        settings: &Settings,
        body: Bytes,
        compression: Compression,
    ) -> Result<Content, Refusal> {
        let Settings { form, logs, traces, rate_limit, bytes_max, .. } = settings;
        let body = unpack(body, compression, *bytes_max).map_err(|error| match error {
            UnpackError::TooLong(_) => too_large(*bytes_max),
            _ => Refusal::new(StatusCode::BAD_REQUEST, error.to_string()),
        })?;
        let body = mended_json(&body).map_or(body, Bytes::from);
        let payload = Payload::parse(&body)?;
        if rate_limit.as_ref().is_some_and(|limit| limit.rate.is_per_app) {
            self.limit(settings, [payload.app("name"), payload.app("environment")])?;
        }
        let most = bytes_max.saturating_mul(EXPANSION_MAX);
        Ok(Content {
            counts: payload.counts(),
            streams: if logs.is_empty() { Vec::new() } else { payload.streams(form, most)? },
            spans: if traces.is_empty() { None } else { payload.spans(most)? },
        })
    }

    /// Hands on the spans and then the lines. If the lines are refused, the page sends both again:
    /// a span that arrives twice is still one span, but a line would be two.
    async fn hand_on(&self, settings: &Settings, content: Content) -> Result<(), Refusal> {
        let Content { mut streams, spans, counts } = content;
        if let Some(spans) = &spans {
            settings.traces.hand_on(spans).await.map_err(|error| self.refused(1, &error))?;
        }
        if !streams.is_empty() {
            let _turn = self.turn.lock().await;
            let taken_ns = self.times.reserve(streams.iter().map(|stream| stream.entries.len()).sum());
            let entries = streams.iter_mut().flat_map(|stream| &mut stream.entries);
            entries.zip(taken_ns..).for_each(|(entry, time_ns)| entry.timestamp_ns = time_ns);
            let batch = LogBatch { streams, lane: self.lane, taken_ns, origin: None };
            settings.logs.hand_on(&batch).await.map_err(|error| self.refused(0, &error))?;
        }
        self.health.ok();
        self.figures
            .signals
            .iter()
            .zip(counts)
            .for_each(|(total, count)| _ = total.fetch_add(count, Relaxed));
        Ok(())
    }

    fn refused(&self, by: usize, error: &ConsumeError) -> Refusal {
        self.figures.errors[by].fetch_add(1, Relaxed);
        self.health.unhealthy(error.to_string());
        Refusal::later(error.to_string())
    }
}

impl Content {
    /// Returns the number of bytes in memory.
    fn bytes(&self) -> usize {
        let lines = self.streams.iter().flat_map(|stream| &stream.entries).map(|entry| entry.line.len());
        lines.sum::<usize>() + self.spans.as_ref().map_or(0, |spans| spans.body.len())
    }
}

/// Compares the key of the request. The time does not depend on the position of the first difference.
fn check_key(api_key: &Secret, headers: &HeaderMap) -> Result<(), Refusal> {
    let given = headers.get("x-api-key").map_or(b"".as_slice(), |key| key.as_bytes());
    if api_key.is_empty() || bool::from(given.ct_eq(api_key.expose().as_bytes())) {
        return Ok(());
    }
    Err(Refusal::new(StatusCode::UNAUTHORIZED, "the header X-API-Key is missing or wrong"))
}

fn compression(headers: &HeaderMap) -> Result<Compression, Refusal> {
    match headers.get(header::CONTENT_ENCODING).map_or(b"".as_slice(), |name| name.as_bytes()) {
        b"" | b"identity" => Ok(Compression::None),
        b"gzip" => Ok(Compression::Gzip),
        other => {
            let other = String::from_utf8_lossy(other);
            let reason = format!("Content-Encoding {other:?} is not supported; use gzip");
            Err(Refusal::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, reason))
        }
    }
}

fn too_large(bytes_max: usize) -> Refusal {
    let reason = format!("the request has more than {bytes_max} bytes (max_allowed_payload_size)");
    Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, reason)
}

/// Returns the routes of the component.
pub(super) fn router(intake: Arc<Intake>) -> Router {
    Router::new()
        .route("/collect", post(collect).options(preflight))
        .route("/-/ready", get(async || "ready"))
        .with_state(intake)
}

async fn collect(State(intake): State<Arc<Intake>>, request: Request) -> Response {
    let cors = intake.now.get();
    let cors = cors.settings.cors.as_ref().map(|cors| cors.headers(request.headers(), false));
    let answer = async {
        match intake.take(request).await {
            Ok(()) => (StatusCode::ACCEPTED, "ok").into_response(),
            Err(refusal) => refusal.into_response(),
        }
    };
    let mut response = intake.requests.measure(answer).await;
    response.headers_mut().extend(cors.unwrap_or_default());
    response
}

async fn preflight(State(intake): State<Arc<Intake>>, headers: HeaderMap) -> Response {
    match &intake.now.get().settings.cors {
        Some(cors) => (StatusCode::NO_CONTENT, cors.headers(&headers, true)).into_response(),
        None => (StatusCode::METHOD_NOT_ALLOWED, "cors_allowed_origins is not set\n").into_response(),
    }
}
