//! The decoding of messages and their delivery to the consumers, within the agent's memory budget. A request for which
//! there is no room is refused, and its client is asked to retry later.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::Incoming;
use tokio_util::sync::CancellationToken;

use alloy_collector::Output;
use alloy_component::{Attempt, ConsumeError};
use alloy_formats::Compression;
use alloy_formats::telemetry::{Collect, OtlpBatch, Page, Signal, metrics, write_metrics};
use alloy_otlp_core::{Expansion, check_received_otlp, fitting_otlp_parts, otlp_from_json};
use alloy_server::{BodyError, count_refusal, read_body, request_reservation, unpack_body};
use alloy_system::memory::{Budget, Reservation, Shortage};
use hyper::StatusCode;

/// The copies of a message that are reserved while it is read: with repaired texts, or in another encoding.
const READ_COPIES: usize = 3;
/// The limit for what the items of a message share, counted once for each item: 8,192 items with a resource of 32 KiB. This
/// limits the work of the components that copy a resource into each item.
const REPEATED_BYTES_MAX: usize = 256 << 20;
/// The most memory for such copies at once, unless a quarter of the budget is less.
const SHARED_BYTES_MAX: usize = 256 << 20;
/// Time after which a client may retry if the reason takes a while to change, such as a full log or
/// a component that is starting.
const LATER: Duration = Duration::from_secs(5);
/// Time after which a client may retry if only other requests have to finish first.
const SOON: Duration = Duration::from_secs(1);

/// The part of a receiver between its ports and its consumers.
pub(crate) struct Ingest {
    output: Mutex<Output>,
    budget: Arc<Budget>,
    /// The part of the budget that the requests of this receiver hold.
    reserved_bytes: Arc<AtomicUsize>,
    /// Cancelled when no new messages are accepted.
    pub(super) draining: CancellationToken,
    metrics: IngestMetrics,
}

metrics! {
    /// The numbers of accepted and refused items by signal and transport, and of requests by result.
    #[derive(Default)]
    pub(crate) struct IngestMetrics {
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
            BodyError::Memory(shortage) => shortage.into(),
            BodyError::Malformed(reason) => Refusal::Malformed(reason),
            _ => Refusal::TimedOut(error.to_string()),
        }
    }
}

impl From<Shortage> for Refusal {
    fn from(shortage: Shortage) -> Self {
        match shortage {
            Shortage::TooLarge(_) => Refusal::TooLarge(shortage.to_string()),
            _ => Refusal::Full(shortage.to_string(), SOON),
        }
    }
}

impl Refusal {
    /// Refuses a message that a decoder cannot read.
    pub(super) fn malformed(error: impl ToString) -> Self {
        Refusal::Malformed(error.to_string())
    }
}

impl Ingest {
    /// Creates an ingest that passes messages to `output`.
    pub(crate) fn new(output: Output) -> Self {
        Ingest::within(Budget::shared().clone(), output)
    }

    /// Creates an ingest with a different budget.
    pub(super) fn within(budget: Arc<Budget>, output: Output) -> Self {
        Ingest {
            output: Mutex::new(output),
            budget,
            reserved_bytes: Arc::default(),
            draining: CancellationToken::new(),
            metrics: IngestMetrics::default(),
        }
    }

    /// Replaces the consumers.
    pub(crate) fn set_output(&self, output: Output) {
        *self.output.lock().unwrap_or_else(PoisonError::into_inner) = output;
    }

    /// Refuses all requests from now on, so that clients use another receiver.
    pub(crate) fn drain(&self) {
        self.draining.cancel();
    }

    /// Returns an empty reservation for a message of at most `bytes_max` bytes.
    pub(super) fn reservation(&self, bytes_max: usize) -> Reservation {
        request_reservation(&self.budget, bytes_max).counted_in(self.reserved_bytes.clone())
    }

    /// Reads the body of a request.
    pub(super) async fn read(
        &self,
        body: Incoming,
        bytes_max: usize,
        patience: Duration,
    ) -> Result<(Bytes, Reservation), Refusal> {
        let mut memory = self.reservation(bytes_max);
        match tokio::time::timeout(patience, read_body(body, bytes_max, &mut memory)).await {
            Ok(body) => Ok((body?, memory)),
            Err(_) => Err(Refusal::TimedOut(format!(
                "the request did not come within {patience:?}"
            ))),
        }
    }

    /// Decompresses a message, reads it with `read`, and reserves what the consumers need for it. `read` reserves what it
    /// needs beyond three copies of the message.
    pub(super) async fn decode(
        &self,
        read: impl Fn(Bytes, &mut Reservation) -> Result<OtlpBatch, Refusal>,
        body: Bytes,
        compression: Compression,
        bytes_max: usize,
        memory: &mut Reservation,
    ) -> Result<OtlpBatch, Refusal> {
        let decode = move |memory: &mut Reservation| {
            let plain = unpack_body(body.clone(), compression, bytes_max, memory)?;
            memory.add(plain.len() * READ_COPIES)?;
            let batch = read(plain, memory)?;
            // Only the body and the batch are left.
            let needed = self.memory_for(&batch)?;
            memory.resize(needed.saturating_add(body.len() + batch.body.len()))?;
            Ok(batch)
        };
        memory.decode(decode).await
    }

    /// Returns the memory that the consumers may need for a message.
    fn memory_for(&self, batch: &OtlpBatch) -> Result<usize, Refusal> {
        let expansion = Expansion::of(batch.signal, &batch.body, usize::MAX);
        if expansion.repeated_bytes > REPEATED_BYTES_MAX {
            return Err(Refusal::TooLarge(format!(
                "the attributes that the items share have more than {REPEATED_BYTES_MAX} bytes, counted once for each item; send less at once"
            )));
        }
        Ok(expansion.own_bytes + expansion.shared_bytes().min(self.shared_bytes_max()))
    }

    fn shared_bytes_max(&self) -> usize {
        SHARED_BYTES_MAX.min(self.budget.bytes() / 4)
    }

    /// Passes a message on: in parts, if there is too little memory to copy what its items share into each of them.
    async fn offer(&self, output: &Output, batch: &OtlpBatch) -> Result<(), ConsumeError> {
        let fits = |part: &OtlpBatch| {
            Expansion::of(part.signal, &part.body, usize::MAX).shared_bytes()
                <= self.shared_bytes_max()
        };
        let next = output.of(batch.signal);
        if Attempt::current() == Attempt::Last {
            let mut result = Ok(());
            for part in fitting_otlp_parts(batch, fits) {
                result = result.and(next.hand_on(&part).await);
            }
            return result;
        }
        for (index, part) in fitting_otlp_parts(batch, fits).enumerate() {
            // After a refusal of a later part, the sender would repeat the first one, too.
            match index {
                0 => next.hand_on(&part).await?,
                _ => next.complete(&part).await?,
            }
        }
        Ok(())
    }

    /// Passes the batch to the consumers. `Ok` means that they have accepted it, and contains the
    /// number of items that they dropped, with the reason.
    pub(super) async fn deliver(
        &self,
        batch: &OtlpBatch,
        patience: Duration,
    ) -> Result<(u64, String), Refusal> {
        if self.draining.is_cancelled() {
            return Err(Refusal::Unavailable(
                "the receiver restarts or stops".to_owned(),
                LATER,
            ));
        }
        self.pass_on(batch, patience).await
    }

    /// Does the same while the receiver stops, for clients that cannot send again.
    pub(super) async fn pass_on(
        &self,
        batch: &OtlpBatch,
        patience: Duration,
    ) -> Result<(u64, String), Refusal> {
        let output = self
            .output
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        match tokio::time::timeout(patience, self.offer(&output, batch)).await {
            Ok(Ok(())) => {
                let (items, reason) = batch.dropped.so_far();
                // Two consumers may have dropped the same item.
                Ok((items.min(batch.items.into()), reason))
            }
            Ok(Err(full @ ConsumeError::Full { .. })) => {
                Err(Refusal::Full(full.to_string(), LATER))
            }
            Ok(Err(other)) => Err(Refusal::Unavailable(other.to_string(), LATER)),
            Err(_) => Err(Refusal::Unavailable(
                format!("no consumer took it within {patience:?}"),
                SOON,
            )),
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
            // A reload that changes a port asks the clients to come again, which is no problem.
            Err(Refusal::Unavailable(..)) if self.draining.is_cancelled() => {}
            Err(Refusal::Malformed(why)) => count_refusal(StatusCode::BAD_REQUEST, why),
            Err(Refusal::TooLarge(why)) => count_refusal(StatusCode::PAYLOAD_TOO_LARGE, why),
            Err(Refusal::Full(why, _) | Refusal::Unavailable(why, _) | Refusal::TimedOut(why)) => {
                count_refusal(StatusCode::SERVICE_UNAVAILABLE, why);
            }
        }
        let metrics = &self.metrics;
        metrics.requests[transport as usize][kind].fetch_add(1, Ordering::Relaxed);
        let by_items = if answer.is_ok() {
            &metrics.accepted
        } else {
            &metrics.refused
        };
        by_items[signal as usize][transport as usize].fetch_add(items.into(), Ordering::Relaxed);
    }

    /// Writes the receiver's metrics.
    pub(crate) fn collect(&self, page: &mut Page) {
        self.metrics.collect(page);
        let IngestMetrics {
            accepted, refused, ..
        } = &self.metrics;
        for (signal, items) in ["metric_points", "log_records", "spans"]
            .into_iter()
            .enumerate()
        {
            write_metrics! { page,
                /// Items that are accepted.
                counter(&format!("otelcol_receiver_accepted_{items}_total"), transport = TRANSPORTS) = accepted[signal],
                /// Items that were read and not taken.
                counter(&format!("otelcol_receiver_refused_{items}_total"), transport = TRANSPORTS) = refused[signal],
            }
        }
        write_metrics! { page,
            /// Memory of requests that are not answered yet.
            gauge("alloy_otelcol_receiver_request_bytes") = self.reserved_bytes.load(Ordering::Relaxed),
        }
    }
}

/// Checks all of a message, and converts JSON to protobuf.
pub(super) fn read_otlp(
    signal: Signal,
    encoding: Encoding,
    plain: Bytes,
    bytes_max: usize,
    memory: &Reservation,
) -> Result<OtlpBatch, Refusal> {
    let memory_max = memory.bytes_max();
    let body = match encoding {
        // A large message that can never fit is not worth its check.
        Encoding::Protobuf
            if !memory.is_light()
                && Expansion::of(signal, &plain, memory_max).own_bytes > memory_max =>
        {
            return Err(Shortage::TooLarge(memory_max).into());
        }
        Encoding::Protobuf => plain,
        Encoding::Json => {
            otlp_from_json(signal, &plain, bytes_max)
                .map_err(Refusal::malformed)?
                .body
        }
    };
    check_received_otlp(signal, body).map_err(Refusal::malformed)
}
