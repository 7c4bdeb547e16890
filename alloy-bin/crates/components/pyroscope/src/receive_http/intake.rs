//! Forwards the profiles of requests. After status 200 the receivers have accepted them; after a 5xx
//! the sender has to keep them.

use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderName, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use bytes::Bytes;
use flate2::read::MultiGzDecoder;
use tokio::time::timeout;

use super::ingest;
use super::push::{self, Series};
use crate::request::{INGEST, PROTOBUF, PUSH};
use alloy_component::{Current, Fanout, Health};
use alloy_formats::telemetry::{Labels, Page, Profile, ProfileBatch, ProfileContent};
use alloy_scraping::now_ms;
use alloy_server::{Refusal, RequestFigures, Room, receive};

/// The maximum size of a body, before and after decompression. Pyroscope takes profiles of 4 MiB
/// unless its limits are raised.
const BODY_BYTES_MAX: usize = 64 << 20;
const JSON: &str = "application/json";

/// The part of the component that handles requests.
pub(super) struct Intake {
    now: Current<Now>,
    health: Health,
    reading: Room,
    requests: RequestFigures,
    profiles: AtomicU64,
}

/// The settings that result from the arguments.
pub(super) struct Now {
    pub(super) next: Fanout<ProfileBatch>,
    pub(super) read: Duration,
    pub(super) write: Duration,
}

impl Intake {
    pub(super) fn new(health: Health, now: Now) -> Self {
        Intake {
            now: Current::new(now),
            health,
            // A body exists twice while it is decompressed.
            reading: Room::new(4 * BODY_BYTES_MAX),
            requests: RequestFigures::default(),
            profiles: AtomicU64::new(0),
        }
    }

    /// Sets the settings for the next requests.
    pub(super) fn set(&self, now: Now) {
        self.now.set(now);
    }

    pub(super) fn collect(&self, page: &mut Page) {
        self.requests.collect(page, "pyroscope_receive_http");
        let help = "Profiles that the receivers have accepted.";
        page.counter("pyroscope_forwarded_entries_total", help, &[], self.profiles.load(Relaxed));
    }

    /// Receives a body, and forwards the profiles that `read` finds in it.
    async fn take(
        &self,
        request: Request,
        read: impl FnOnce(Bytes) -> Result<Vec<Profile>, String> + Send,
    ) -> Result<(), Refusal> {
        let now = self.now.get();
        let (head, body) = request.into_parts();
        let (body, _room) = receive(&head.headers, body, &self.reading, BODY_BYTES_MAX, now.read).await?;
        let body = plain(&head.headers, body).await?;
        let profiles = read(body).map_err(|reason| Refusal::new(StatusCode::BAD_REQUEST, reason))?;
        let batch = ProfileBatch { profiles };
        if batch.profiles.is_empty() {
            return Ok(());
        }
        let late = |_| Refusal::later("the receivers did not take it in time (server_write_timeout)");
        if let Err(error) = timeout(now.write, now.next.hand_on(&batch)).await.map_err(late)? {
            self.health.unhealthy(error.to_string());
            return Err(Refusal::later(error.to_string()));
        }
        self.health.ok();
        self.profiles.fetch_add(batch.profiles.len() as u64, Relaxed);
        Ok(())
    }

    async fn push(&self, request: Request) -> Response {
        let content_type = text(request.headers(), header::CONTENT_TYPE);
        let content_type = content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
        let form: fn(&Bytes) -> Result<Vec<Series>, String> = match content_type.as_str() {
            PROTOBUF => push::from_protobuf,
            JSON => |body| push::from_json(body),
            _ => {
                let reason =
                    format!("Content-Type {content_type:?} is not supported; use {PROTOBUF} or {JSON}");
                return refused(&Refusal::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, reason));
            }
        };
        match self.take(request, |body| Ok(profiles(form(&body)?))).await {
            // An empty `PushResponse`.
            Ok(()) if content_type == JSON => ([(header::CONTENT_TYPE, JSON)], "{}").into_response(),
            Ok(()) => [(header::CONTENT_TYPE, PROTOBUF)].into_response(),
            Err(refusal) => refused(&refusal),
        }
    }

    async fn ingest(&self, request: Request) -> Response {
        let query = request.uri().query().unwrap_or_default().to_owned();
        let content_type = text(request.headers(), header::CONTENT_TYPE);
        let read = |body| {
            let (labels, query) = ingest::read(&query)?;
            let content =
                ProfileContent::Ingest { query: query.into(), content_type: content_type.into(), body };
            Ok(vec![Profile { labels: with_service_name(labels), taken_ms: now_ms(), content }])
        };
        match self.take(request, read).await {
            Ok(()) => StatusCode::OK.into_response(),
            Err(refusal) => refusal.into_response(),
        }
    }
}

fn profiles(series: Vec<Series>) -> Vec<Profile> {
    let taken_ms = now_ms();
    let all = series.into_iter().flat_map(|series| {
        let contents: Vec<ProfileContent> = series.contents().collect();
        let labels = with_service_name(series.labels);
        contents.into_iter().map(move |content| Profile { labels: labels.clone(), taken_ms, content })
    });
    all.collect()
}

/// Adds the label `service_name`, or `app_name` if there is a service name. As in Alloy, its value
/// is that of `__name__`.
fn with_service_name(mut labels: Vec<(String, String)>) -> Labels {
    let value = |name: &str| labels.iter().find(|(known, _)| known == name).map(|(_, value)| value.clone());
    let name = value("__name__").unwrap_or_default();
    let added = if value("service_name").is_none() { "service_name" } else { "app_name" };
    labels.push((added.to_owned(), name));
    Labels::new(labels)
}

/// Decompresses a body, if it has a `Content-Encoding`.
async fn plain(headers: &HeaderMap, body: Bytes) -> Result<Bytes, Refusal> {
    let encoding = text(headers, header::CONTENT_ENCODING).to_ascii_lowercase();
    if matches!(encoding.as_str(), "" | "identity") {
        return Ok(body);
    }
    if encoding != "gzip" {
        let reason = format!("Content-Encoding {encoding:?} is not supported; use gzip");
        return Err(Refusal::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, reason));
    }
    // A large body takes a large part of a second, so this runs on a blocking thread.
    let unpack = move || {
        let mut plain = Vec::new();
        let read = MultiGzDecoder::new(&body[..]).take(BODY_BYTES_MAX as u64 + 1).read_to_end(&mut plain);
        read.map(|_| plain)
    };
    match tokio::task::spawn_blocking(unpack).await.expect("reading does not panic") {
        Ok(plain) if plain.len() <= BODY_BYTES_MAX => Ok(plain.into()),
        Ok(_) => {
            let reason = format!("the request has more than {BODY_BYTES_MAX} bytes");
            Err(Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, reason))
        }
        Err(error) => {
            Err(Refusal::new(StatusCode::BAD_REQUEST, format!("the body is damaged gzip: {error}")))
        }
    }
}

fn text(headers: &HeaderMap, name: HeaderName) -> String {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default().to_owned()
}

/// Returns an error of the Connect protocol. Its clients decide by the code whether they retry.
fn refused(refusal: &Refusal) -> Response {
    let code = match refusal.status() {
        StatusCode::SERVICE_UNAVAILABLE => "unavailable",
        StatusCode::PAYLOAD_TOO_LARGE => "resource_exhausted",
        StatusCode::UNSUPPORTED_MEDIA_TYPE => "unimplemented",
        _ => "invalid_argument",
    };
    let error = serde_json::json!({ "code": code, "message": refusal.reason() });
    tracing::debug!(code, reason = refusal.reason(), "a push was refused");
    (refusal.status(), [(header::CONTENT_TYPE, JSON)], error.to_string()).into_response()
}

/// Returns the routes of the APIs.
pub(super) fn router(intake: Arc<Intake>) -> Router {
    Router::new().route(PUSH, post(push_route)).route(INGEST, post(ingest_route)).with_state(intake)
}

async fn push_route(State(intake): State<Arc<Intake>>, request: Request) -> Response {
    intake.requests.measure(intake.push(request)).await
}

async fn ingest_route(State(intake): State<Arc<Intake>>, request: Request) -> Response {
    intake.requests.measure(intake.ingest(request)).await
}
