//! Forwards the samples of requests. If the answer is 204, the receivers have accepted the samples.
//! After a 5xx, the sender has to keep them.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use bytes::Bytes;
use tokio::time::timeout;
use twox_hash::XxHash64;

use super::arguments::MESSAGES;
use alloy_component::{Fanout, Health};
use alloy_formats::telemetry::{Page, SampleBatch};
use alloy_formats::{
    RemoteWriteError, RemoteWriteVersion, Written, decompress, decompressed_len, read_remote_write,
};
use alloy_server::{Refusal, RequestFigures, Room, receive};

/// The maximum size of a body, before and after decompression. Prometheus sends requests of less
/// than 1 MiB unless `max_samples_per_send` is raised.
const BODY_BYTES_MAX: usize = 64 << 20;
/// The maximum size of the samples of a request in memory.
const DECODED_BYTES_MAX: usize = 256 << 20;
/// The memory that is reserved to decode a request, as a multiple of its size. Version 2.0 has each
/// text once, however many series have it.
const DECODED_RATIO_MAX: usize = 64;
/// The smallest reservation.
const DECODED_BYTES_MIN: usize = 1 << 20;
/// The number of batches that can be forwarded at the same time. A series always has the same lane,
/// which keeps its samples in order.
const LANES: usize = 8;

/// The part of the component that handles requests.
pub(super) struct Intake {
    now: RwLock<Arc<Now>>,
    health: Health,
    /// A lock for each lane, which is held while a batch of the lane is forwarded.
    turns: [tokio::sync::Mutex<()>; LANES],
    lanes: [u64; LANES],
    /// The memory limits for received and for decoded bodies. To avoid a deadlock, requests always
    /// take `reading` before `decoding`.
    reading: Room,
    decoding: Room,
    requests: RequestFigures,
    bytes: AtomicU64,
    samples: AtomicU64,
    lost_exemplars: AtomicU64,
}

/// The settings that result from the arguments.
pub(super) struct Now {
    pub(super) next: Fanout<SampleBatch>,
    pub(super) read: Duration,
    pub(super) write: Duration,
    pub(super) accepted: Vec<RemoteWriteVersion>,
    pub(super) with_metadata: bool,
}

impl Intake {
    pub(super) fn new(id: &str, health: Health, now: Now) -> Self {
        Intake {
            now: RwLock::new(Arc::new(now)),
            health,
            turns: std::array::from_fn(|_| tokio::sync::Mutex::default()),
            lanes: std::array::from_fn(|index| XxHash64::oneshot(index as u64, id.as_bytes())),
            reading: Room::new(2 * BODY_BYTES_MAX),
            decoding: Room::new(2 * DECODED_BYTES_MAX),
            requests: RequestFigures::default(),
            bytes: AtomicU64::new(0),
            samples: AtomicU64::new(0),
            lost_exemplars: AtomicU64::new(0),
        }
    }

    /// Sets the settings for the next requests.
    pub(super) fn set(&self, now: Now) {
        *self.now.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(now);
    }

    pub(super) fn collect(&self, page: &mut Page) {
        self.requests.collect(page, "prometheus_receive_http");
        for (name, help, value) in [
            (
                "prometheus_forwarded_samples_total",
                "Samples that the receivers have accepted.",
                &self.samples,
            ),
            ("alloy_receive_http_received_bytes_total", "Bytes of bodies as they came.", &self.bytes),
            (
                "alloy_receive_http_lost_exemplars_total",
                "Exemplars that came without a sample of their series, or with too long labels.",
                &self.lost_exemplars,
            ),
        ] {
            page.counter(name, help, &[], value.load(Relaxed));
        }
    }

    async fn take(&self, request: Request) -> Result<Response, Refusal> {
        let now = self.now.read().unwrap_or_else(PoisonError::into_inner).clone();
        let (head, body) = request.into_parts();
        let version = version(&head.headers, &now.accepted)?;
        let (body, reading) = receive(&head.headers, body, &self.reading, BODY_BYTES_MAX, now.read).await?;
        self.bytes.fetch_add(body.len() as u64, Relaxed);
        let forwarding = async {
            let length = decompressed_len(&body).ok_or_else(not_snappy)?;
            if length > BODY_BYTES_MAX {
                return Err(too_large(format!("the request has more than {BODY_BYTES_MAX} bytes")));
            }
            let reserved =
                length.saturating_mul(DECODED_RATIO_MAX).clamp(DECODED_BYTES_MIN, DECODED_BYTES_MAX);
            let _decoding = self.decoding.take(reserved).await;
            let (lanes, with_metadata) = (self.lanes, now.with_metadata);
            // Reading a large body takes a large part of a second, so it runs on a blocking thread.
            let read = move || read(&body, version, with_metadata, &lanes, reserved);
            let written = tokio::task::spawn_blocking(read).await.expect("reading does not panic")?;
            drop(reading);
            self.forward(&now, written, version).await
        };
        let late = |_| Refusal::later("the receivers did not take it in time (server_write_timeout)");
        timeout(now.write, forwarding).await.map_err(late)?
    }

    /// Forwards the batches. If the first one is refused, the request is refused and no sample was
    /// accepted. The other batches are offered until they are accepted: if one of them were refused,
    /// the sender would send the first one again.
    async fn forward(
        &self,
        now: &Now,
        written: Written,
        version: RemoteWriteVersion,
    ) -> Result<Response, Refusal> {
        for (place, batch) in written.batches.iter().enumerate() {
            let lane = self.lanes.iter().position(|lane| *lane == batch.lane()).unwrap_or_default();
            let _turn = self.turns[lane].lock().await;
            if place > 0 {
                now.next.deliver(batch, |_| ()).await;
            } else if let Err(error) = now.next.hand_on(batch).await {
                self.health.unhealthy(error.to_string());
                return Err(Refusal::later(error.to_string()));
            }
            self.samples.fetch_add(batch.len() as u64, Relaxed);
        }
        self.health.ok();
        self.lost_exemplars.fetch_add(written.lost_exemplars, Relaxed);
        let mut response = match &written.fault {
            None => StatusCode::NO_CONTENT.into_response(),
            Some(fault) => {
                let reason = format!("series were left out; the first: {fault}");
                Refusal::new(StatusCode::BAD_REQUEST, reason).into_response()
            }
        };
        if version == RemoteWriteVersion::Second {
            // The specification requires these headers, also after a partial success.
            for (name, count) in [
                ("x-prometheus-remote-write-samples-written", written.samples),
                ("x-prometheus-remote-write-histograms-written", written.histograms),
                ("x-prometheus-remote-write-exemplars-written", written.exemplars),
            ] {
                response.headers_mut().insert(HeaderName::from_static(name), HeaderValue::from(count));
            }
        }
        Ok(response)
    }
}

/// Returns the version of a request according to its headers. Old senders of 1.0 omit them.
fn version(headers: &HeaderMap, accepted: &[RemoteWriteVersion]) -> Result<RemoteWriteVersion, Refusal> {
    let text = |name: HeaderName| headers.get(name).map_or(Ok(""), HeaderValue::to_str).unwrap_or("?");
    let unsupported = |reason: String| Refusal::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, reason);
    let encoding = text(header::CONTENT_ENCODING);
    if !encoding.is_empty() && !encoding.eq_ignore_ascii_case("snappy") {
        return Err(unsupported(format!("Content-Encoding {encoding:?} is not supported; use snappy")));
    }
    let content_type = text(header::CONTENT_TYPE);
    let mut parts = content_type.split(';').map(str::trim);
    let essence = parts.next().unwrap_or_default();
    let message = parts.find_map(|part| part.strip_prefix("proto=")).unwrap_or(MESSAGES[0].0);
    let version = MESSAGES.iter().find(|(name, _)| *name == message).map(|(_, version)| *version);
    let is_protobuf = essence.is_empty() || essence.eq_ignore_ascii_case("application/x-protobuf");
    version.filter(|version| is_protobuf && accepted.contains(version)).ok_or_else(|| {
        let names = MESSAGES.iter().filter(|(_, version)| accepted.contains(version));
        let names: Vec<&str> = names.map(|(name, _)| *name).collect();
        let reason = format!("Content-Type {content_type:?} is not accepted");
        unsupported(format!("{reason}; use application/x-protobuf with {}", names.join(" or ")))
    })
}

fn read(
    body: &Bytes,
    version: RemoteWriteVersion,
    with_metadata: bool,
    lanes: &[u64],
    bytes_max: usize,
) -> Result<Written, Refusal> {
    let plain = decompress(body).ok_or_else(not_snappy)?;
    read_remote_write(&plain, version, with_metadata, lanes, bytes_max).map_err(|error| match error {
        RemoteWriteError::TooLarge(_) => too_large(error.to_string()),
        _ => Refusal::new(StatusCode::BAD_REQUEST, error.to_string()),
    })
}

fn not_snappy() -> Refusal {
    Refusal::new(StatusCode::BAD_REQUEST, "the body is no block of snappy")
}

fn too_large(reason: String) -> Refusal {
    Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, reason)
}

/// Returns the route of the API.
pub(super) fn router(intake: Arc<Intake>) -> Router {
    Router::new().route("/api/v1/metrics/write", post(write)).with_state(intake)
}

async fn write(State(intake): State<Arc<Intake>>, request: Request) -> Response {
    let answer = async { intake.take(request).await.unwrap_or_else(IntoResponse::into_response) };
    intake.requests.measure(answer).await
}
