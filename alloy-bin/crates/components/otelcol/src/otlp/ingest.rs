//! The decoding of messages and their delivery to the consumers. The total memory of all requests
//! is limited. A request that would exceed the limit is refused, and its client is asked to retry
//! later.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::Incoming;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::Output;
use alloy_component::ConsumeError;
use alloy_formats::telemetry::{Collect, OtlpBatch, Page, Signal, metrics, write_metrics};
use alloy_formats::{Compression, UnpackError, unpack};
use alloy_otlp_core::{check_otlp, otlp_from_json};
use alloy_server::{BodyError, Reservation, Room, count_refusal};
use hyper::StatusCode;

/// Memory limit for all requests of a receiver, in bytes. It includes the data as received and
/// after decompression. Six of the largest requests that HTTP accepts by default fit into it.
pub(super) const MEMORY_BYTES: usize = 128 << 20;
/// Size from which on messages are decompressed and checked on a thread for blocking work.
const LARGE_BYTES: usize = 256 << 10;
/// Time after which a client may retry if the reason takes a while to change, such as a full log or
/// a component that is starting.
const LATER: Duration = Duration::from_secs(5);
/// Time after which a client may retry if only other requests have to finish first.
const SOON: Duration = Duration::from_secs(1);

/// The part of a receiver between its ports and its consumers.
pub struct Ingest {
    output: Mutex<Output>,
    memory: Room,
    /// Limit for the number of messages that are decompressed at the same time. Their memory is
    /// only known afterwards.
    unpacking: Semaphore,
    /// Cancelled when no new messages are accepted.
    pub(super) draining: CancellationToken,
    metrics: IngestMetrics,
}

metrics! {
    /// The numbers of accepted and refused items by signal and transport, and of requests by result.
    #[derive(Default)]
    pub struct IngestMetrics {
        accepted: [[AtomicU64; 2]; 3],
        refused: [[AtomicU64; 2]; 3],
        /// Requests by what became of them.
        requests: [[AtomicU64; 5]; 2] = counter(
            "alloy_otelcol_receiver_requests_total",
            transport = TRANSPORTS,
            outcome = ["ok", "malformed", "too_large", "full", "unavailable"]
        ),
    }
}

/// The names of the variants of [`Transport`].
const TRANSPORTS: [&str; 2] = ["grpc", "http"];

/// The transport of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Transport {
    Grpc,
    Http,
}

/// The encoding of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Encoding {
    Protobuf,
    Json,
}

/// The reason why a message was refused. Each kind has its own status code in each protocol.
#[derive(Debug)]
pub(super) enum Refusal {
    /// The message cannot be read, so sending it again is useless.
    Malformed(String),
    /// The message is larger than the limit.
    TooLarge(String),
    /// There is no room. The client may retry after this time.
    Full(String, Duration),
    /// A component or the agent is starting or stopping. The client may retry after this time.
    Unavailable(String, Duration),
    /// The client was too slow or gave up.
    TimedOut(String),
}

impl From<BodyError> for Refusal {
    fn from(error: BodyError) -> Self {
        match error {
            BodyError::TooLarge(_) => Refusal::TooLarge(error.to_string()),
            BodyError::NoRoom => Refusal::Full(error.to_string(), SOON),
            _ => Refusal::TimedOut(error.to_string()),
        }
    }
}

impl Ingest {
    /// Creates an ingest that passes messages to `output`.
    pub fn new(output: Output) -> Self {
        Ingest::within(MEMORY_BYTES, output)
    }

    /// Creates an ingest with a different memory limit.
    pub(super) fn within(memory_bytes: usize, output: Output) -> Self {
        let workers = std::thread::available_parallelism().map_or(1, usize::from);
        Ingest {
            output: Mutex::new(output),
            memory: Room::new(memory_bytes),
            unpacking: Semaphore::new(workers),
            draining: CancellationToken::new(),
            metrics: IngestMetrics::default(),
        }
    }

    /// Replaces the consumers.
    pub fn set_output(&self, output: Output) {
        *self.output.lock().unwrap_or_else(PoisonError::into_inner) = output;
    }

    /// Refuses all requests from now on, so that clients use another receiver.
    pub fn drain(&self) {
        self.draining.cancel();
    }

    /// Reads the body of a request.
    pub(super) async fn read(
        &self,
        body: Incoming,
        bytes_max: usize,
        patience: Duration,
    ) -> Result<(Bytes, Reservation), Refusal> {
        let mut room = self.memory.reservation();
        let body = match tokio::time::timeout(patience, room.read(body, bytes_max)).await {
            Ok(body) => body?,
            Err(_) => return Err(Refusal::TimedOut(format!("the request did not come within {patience:?}"))),
        };
        Ok((body, room))
    }

    /// Decompresses a message and checks all of it.
    pub(super) async fn decode(
        &self,
        (signal, encoding): (Signal, Encoding),
        body: Bytes,
        compression: Compression,
        bytes_max: usize,
        room: &mut Reservation,
    ) -> Result<OtlpBatch, Refusal> {
        let read = move |plain| read_otlp(signal, encoding, plain, bytes_max);
        let is_copied = compression != Compression::None || encoding == Encoding::Json;
        self.decode_by(read, is_copied, body, compression, bytes_max, room).await
    }

    /// Decompresses a message and reads it with this function. `is_copied` is true if the result
    /// needs memory of its own.
    #[allow(clippy::too_many_arguments, reason = "what a request consists of")]
    pub(super) async fn decode_by(
        &self,
        read: impl FnOnce(Bytes) -> Result<OtlpBatch, String> + Send + 'static,
        is_copied: bool,
        body: Bytes,
        compression: Compression,
        bytes_max: usize,
        room: &mut Reservation,
    ) -> Result<OtlpBatch, Refusal> {
        let _turn = match is_copied {
            true => Some(self.unpacking.acquire().await.expect("never closed")),
            false => None,
        };
        let before = body.len();
        let read = move || -> Result<OtlpBatch, Refusal> {
            let plain = unpack(body, compression, bytes_max).map_err(|error| match error {
                UnpackError::TooLong(_) => Refusal::TooLarge(error.to_string()),
                _ => Refusal::Malformed(error.to_string()),
            })?;
            read(plain).map_err(Refusal::Malformed)
        };
        let batch = if before < LARGE_BYTES {
            read()?
        } else {
            tokio::task::spawn_blocking(read)
                .await
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic()))?
        };
        if is_copied {
            room.grow_to(before + batch.body.len())?;
        }
        Ok(batch)
    }

    /// Passes the batch to the consumers. `Ok` means that they have accepted it, and contains the
    /// number of items that they dropped, with the reason.
    pub(super) async fn deliver(
        &self,
        batch: &OtlpBatch,
        patience: Duration,
    ) -> Result<(u64, String), Refusal> {
        if self.draining.is_cancelled() {
            return Err(Refusal::Unavailable("the agent is going down".to_owned(), LATER));
        }
        self.pass_on(batch, patience).await
    }

    /// Does the same while the agent is going down, for clients that cannot send again.
    pub(super) async fn pass_on(
        &self,
        batch: &OtlpBatch,
        patience: Duration,
    ) -> Result<(u64, String), Refusal> {
        let output = self.output.lock().unwrap_or_else(PoisonError::into_inner).clone();
        match tokio::time::timeout(patience, output.offer(batch)).await {
            Ok(Ok(())) => {
                let (items, reason) = batch.dropped.so_far();
                // Two consumers may have dropped the same item.
                Ok((items.min(batch.items.into()), reason))
            }
            Ok(Err(full @ ConsumeError::Full { .. })) => Err(Refusal::Full(full.to_string(), LATER)),
            Ok(Err(other)) => Err(Refusal::Unavailable(other.to_string(), LATER)),
            Err(_) => Err(Refusal::Unavailable(format!("no consumer took it within {patience:?}"), SOON)),
        }
    }

    /// Counts the result of a request.
    pub(super) fn count(
        &self,
        transport: Transport,
        signal: Signal,
        items: u32,
        answer: Result<(), &Refusal>,
    ) {
        let kind = match answer {
            Ok(()) => 0,
            Err(Refusal::Malformed(_)) => 1,
            Err(Refusal::TooLarge(_)) => 2,
            Err(Refusal::Full(..)) => 3,
            Err(Refusal::Unavailable(..) | Refusal::TimedOut(_)) => 4,
        };
        match answer {
            Ok(()) => {}
            Err(Refusal::Malformed(why)) => count_refusal(StatusCode::BAD_REQUEST, why),
            Err(Refusal::TooLarge(why)) => count_refusal(StatusCode::PAYLOAD_TOO_LARGE, why),
            Err(Refusal::Full(why, _) | Refusal::Unavailable(why, _) | Refusal::TimedOut(why)) => {
                count_refusal(StatusCode::SERVICE_UNAVAILABLE, why);
            }
        }
        let metrics = &self.metrics;
        metrics.requests[transport as usize][kind].fetch_add(1, Ordering::Relaxed);
        let by_items = if answer.is_ok() { &metrics.accepted } else { &metrics.refused };
        by_items[signal as usize][transport as usize].fetch_add(items.into(), Ordering::Relaxed);
    }

    /// Writes the receiver's metrics.
    pub fn collect(&self, page: &mut Page) {
        self.metrics.collect(page);
        let IngestMetrics { accepted, refused, .. } = &self.metrics;
        for (signal, items) in ["metric_points", "log_records", "spans"].into_iter().enumerate() {
            write_metrics! { page,
                /// Items that are accepted.
                counter(&format!("otelcol_receiver_accepted_{items}_total"), transport = TRANSPORTS) = accepted[signal],
                /// Items that were read and not taken.
                counter(&format!("otelcol_receiver_refused_{items}_total"), transport = TRANSPORTS) = refused[signal],
            }
        }
        write_metrics! { page,
            /// Memory of requests that are not answered yet.
            gauge("alloy_otelcol_receiver_request_bytes") = self.memory.used_bytes(),
        }
    }
}

/// Checks all of a message, and converts JSON to protobuf.
pub(super) fn read_otlp(
    signal: Signal,
    encoding: Encoding,
    plain: Bytes,
    bytes_max: usize,
) -> Result<OtlpBatch, String> {
    match encoding {
        Encoding::Protobuf => check_otlp(signal, plain).map_err(|error| error.to_string()),
        Encoding::Json => otlp_from_json(signal, &plain, bytes_max).map_err(|error| error.to_string()),
    }
}
