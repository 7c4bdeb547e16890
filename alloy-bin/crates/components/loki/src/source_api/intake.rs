//! Forwards the lines of requests. If the answer is 204, the receivers have accepted the lines.
//! After any other answer, the sender has to keep them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use tokio::time::timeout;
use twox_hash::XxHash64;

use super::arguments::Bounds;
use super::body::{Form, too_large};
use super::shape::{Shape, Shaped};
use alloy_component::{Current, Fanout, Health, UniqueTimes};
use alloy_formats::telemetry::{LogBatch, Page};
use alloy_server::{Refusal, RequestFigures, Room, receive};

/// The number of batches that can be forwarded at the same time. A stream always has the same lane,
/// which keeps its lines in order.
const LANES: usize = 8;
/// The limit for the total size of all bodies that are being received, as a multiple of the largest
/// allowed body. The same limit applies to the bodies that are being decompressed.
const LARGEST_BODIES: usize = 2;
/// The maximum length of a tenant's name, as in Loki.
const TENANT_BYTES_MAX: usize = 150;

/// The part of the component that handles requests.
pub(super) struct Intake {
    now: Current<Now>,
    health: Health,
    /// A lock for each lane, which is held while a batch of the lane is forwarded.
    turns: [tokio::sync::Mutex<()>; LANES],
    lanes: [u64; LANES],
    times: UniqueTimes,
    requests: RequestFigures,
    figures: Figures,
}

/// The settings that result from the arguments.
pub(super) struct Now {
    next: Fanout<LogBatch>,
    shape: Shape,
    bounds: Bounds,
    /// The memory limits for received and for decompressed bodies. To avoid a deadlock, requests
    /// always acquire `reading` before `unpacking`.
    reading: Room,
    unpacking: Room,
}

#[derive(Default)]
struct Figures {
    entries: AtomicU64,
    dropped: AtomicU64,
    bytes: AtomicU64,
}

impl Now {
    pub(super) fn new(next: Fanout<LogBatch>, shape: Shape, bounds: Bounds) -> Self {
        let room = || Room::new(bounds.bytes.saturating_mul(LARGEST_BODIES));
        Now { next, shape, bounds, reading: room(), unpacking: room() }
    }
}

impl Intake {
    pub(super) fn new(id: &str, health: Health, now: Now) -> Self {
        let lane = |index| XxHash64::oneshot(index as u64, id.as_bytes());
        Intake {
            now: Current::new(now),
            health,
            turns: std::array::from_fn(|_| tokio::sync::Mutex::default()),
            lanes: std::array::from_fn(lane),
            times: UniqueTimes::default(),
            requests: RequestFigures::default(),
            figures: Figures::default(),
        }
    }

    /// Sets the settings for the next requests.
    pub(super) fn set(&self, now: Now) {
        self.now.set(now);
    }

    pub(super) fn collect(&self, page: &mut Page) {
        self.requests.collect(page, "loki_source_api");
        let Figures { entries, dropped, bytes } = &self.figures;
        for (name, help, value) in [
            ("loki_source_api_entries_written", "Lines that were forwarded.", entries),
            (
                "alloy_loki_source_api_dropped_entries_total",
                "Lines that the rules have dropped or left without a label.",
                dropped,
            ),
            ("alloy_loki_source_api_received_bytes_total", "Bytes of bodies as they came.", bytes),
        ] {
            page.counter(name, help, &[], value.load(Relaxed));
        }
    }

    async fn answer(&self, request: Request, form: impl Fn(&HeaderMap) -> Result<Form, Refusal>) -> Response {
        match self.take(request, form).await {
            Ok(()) => StatusCode::NO_CONTENT.into_response(),
            Err(refusal) => refusal.into_response(),
        }
    }

    async fn take(
        &self,
        request: Request,
        form: impl Fn(&HeaderMap) -> Result<Form, Refusal>,
    ) -> Result<(), Refusal> {
        let now = self.now.get();
        let (head, body) = request.into_parts();
        let form = form(&head.headers)?;
        let tenant = tenant(&head.headers)?;
        let bytes_max = now.bounds.bytes;
        let received = receive(&head.headers, body, &now.reading, bytes_max, now.bounds.read).await;
        let (body, read) = received.map_err(|refusal| match refusal.status() {
            StatusCode::PAYLOAD_TOO_LARGE => too_large(bytes_max),
            _ => refusal,
        })?;
        self.figures.bytes.fetch_add(body.len() as u64, Relaxed);

        let handing_on = async {
            let most = bytes_max.saturating_mul(LARGEST_BODIES);
            let _unpacked = now.unpacking.take(form.cost(&body, bytes_max).min(most)).await;
            // Reading a large body takes a large part of a second, so it runs on a blocking thread.
            let streams = tokio::task::spawn_blocking(move || form.read(body, bytes_max));
            let streams = streams.await.expect("reading does not panic")?;
            drop(read);
            let count = streams.iter().map(|stream| stream.entries.len()).sum();
            let shaped = now.shape.shape(streams, tenant.as_deref(), &self.lanes, self.times.reserve(count));
            self.hand_on(&now, shaped).await
        };
        let late = |_| Refusal::later("the receivers did not take it in time (server_write_timeout)");
        timeout(now.bounds.write, handing_on).await.map_err(late)?
    }

    /// Forwards the batches. If the first one is refused, the request is refused and no line was
    /// accepted. The other batches are offered until they are accepted: if one of them were
    /// refused, the sender would send the first one again.
    async fn hand_on(&self, now: &Now, shaped: Shaped) -> Result<(), Refusal> {
        let Shaped { batches, dropped, wrong } = shaped;
        for (place, (lane, batch)) in batches.iter().enumerate() {
            let _turn = self.turns[*lane].lock().await;
            if place > 0 {
                now.next.deliver(batch, |_| ()).await;
            } else if let Err(error) = now.next.hand_on(batch).await {
                self.health.unhealthy(error.to_string());
                return Err(Refusal::later(error.to_string()));
            }
            self.figures.entries.fetch_add(batch.len() as u64, Relaxed);
        }
        self.health.ok();
        self.figures.dropped.fetch_add(dropped, Relaxed);
        wrong.map_or(Ok(()), |reason| {
            let reason = format!("streams were left out; the first: {reason}");
            Err(Refusal::new(StatusCode::BAD_REQUEST, reason))
        })
    }
}

/// Returns the tenant of the request, if it names one. A name that Loki would not accept is an
/// error: otherwise the lines would be stored for another tenant.
fn tenant(headers: &HeaderMap) -> Result<Option<String>, Refusal> {
    let Some(name) = headers.get("x-scope-orgid").filter(|name| !name.is_empty()) else { return Ok(None) };
    let is_sound = |byte: &u8| byte.is_ascii_alphanumeric() || b"!-_.*'()".contains(byte);
    let text = name.to_str().ok().filter(|_| name.as_bytes().iter().all(is_sound));
    let text = text.filter(|text| text.len() <= TENANT_BYTES_MAX && !matches!(*text, "." | ".."));
    text.map(|text| Some(text.to_owned())).ok_or_else(|| {
        let reason = format!("X-Scope-OrgID {name:?} is no name of one tenant");
        Refusal::new(StatusCode::BAD_REQUEST, reason)
    })
}

/// Returns the routes of the API.
pub(super) fn router(intake: Arc<Intake>) -> Router {
    Router::new()
        .route("/loki/api/v1/push", post(push))
        .route("/api/v1/push", post(push))
        .route("/loki/api/v1/raw", post(raw))
        .route("/api/v1/raw", post(raw))
        .route("/ready", get(async || "ready"))
        .with_state(intake)
}

async fn push(State(intake): State<Arc<Intake>>, request: Request) -> Response {
    intake.requests.measure(intake.answer(request, Form::push)).await
}

async fn raw(State(intake): State<Arc<Intake>>, request: Request) -> Response {
    intake.requests.measure(intake.answer(request, Form::lines)).await
}
