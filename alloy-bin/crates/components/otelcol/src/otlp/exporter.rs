//! Shared code of the OTLP exporters: a log for each signal, and the requests from it.

mod lanes;

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use async_trait::async_trait;
use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Request, Uri};

use super::{ClientBlock, Common};
use crate::screening::Screening;
use crate::tenants::TenantHeaders;
use alloy_component::{ConsumeError, Consumer, Context, ExportType, discard_otlp, export};
use alloy_delivery::{
    self, Backends, Batching, Dialect, Endpoint, Form, Group, OnTooManyRequests, Options, Outbox,
    Piece, Retry, Sink,
};
use alloy_formats::telemetry::{OtlpBatch, Page, Signal, write_metrics};
use alloy_otlp_core::{
    Packing, first_resource, join_equal_resources, join_packed, otlp_part, packed_as_json,
    packed_plain_bytes, split_packed,
};
use alloy_system::Reason;

const OVERSIZED: Reason = Reason::lost(
    "larger_than_segment",
    "dropped an item that is too large",
    "Raise `segment_bytes` in the block `wal`, or send smaller items.",
);

const BAD_TENANT: Reason = Reason::lost(
    "invalid_tenant",
    "dropped items whose tenant is blank or too long, or has a control character",
    "Correct the header in the client. A tenant's name has at most 150 bytes.",
);

/// The functions that turn a request of each signal into JSON. The WAL has protobuf whatever the encoding is.
const AS_JSON: [fn(&mut Request<Bytes>); 3] = [
    |request| as_json(request, Signal::ALL[0]),
    |request| as_json(request, Signal::ALL[1]),
    |request| as_json(request, Signal::ALL[2]),
];

/// Largest size of an uncompressed request. By default, receivers accept 4 MiB over gRPC.
const REQUEST_BYTES: usize = 3 << 20;

/// Size from which on messages are compressed on a thread for blocking work.
const LARGE_BYTES: usize = 256 << 10;
/// Upper limit for the bytes that the log adds to a piece.
const RECORD_BYTES: usize = 1 << 10;

/// Splits a message into parts, each with its lane.
pub(crate) type Split = fn(&OtlpBatch) -> Vec<(u64, OtlpBatch)>;

/// The destination of an exporter's data.
pub struct Destination<'a> {
    /// The `client` block.
    pub client: &'a ClientBlock,
    /// The URL for each signal, in the order of [`Signal::ALL`].
    pub urls: [Uri; 3],
    /// The protocol, which is HTTP or gRPC.
    pub dialect: Dialect,
    /// The timeout of one request.
    pub timeout: Duration,
    /// The endpoints, if there are several.
    pub balance: Option<Balance>,
    /// True if requests are sent as JSON.
    pub is_json: bool,
}

/// How data is distributed over several endpoints.
#[derive(Clone)]
pub struct Balance {
    /// The endpoints of each signal, in the order of [`Signal::ALL`].
    pub backends: [Arc<dyn Backends>; 3],
    /// The number of lanes, each of which leads to one endpoint.
    pub lanes: usize,
    /// Splits a message by lanes.
    pub split: Split,
}

/// The logs of an exporter, and the tasks that send data from them.
pub struct Exporter {
    id: Arc<str>,
    packing: Packing,
    max_items: u32,
    /// The largest piece that the log accepts, in bytes.
    piece_bytes_max: usize,
    split: Option<Split>,
    /// The number of requests in flight.
    queues: usize,
    /// The header of the clients' requests that names the tenant of a message.
    tenant_source: Option<String>,
    all: Group<Signal>,
}

impl Exporter {
    /// Opens the logs.
    pub fn open(
        common: &Common,
        destination: &Destination<'_>,
        id: Arc<str>,
        storage: &Path,
    ) -> anyhow::Result<Self> {
        let client = destination.client;
        let is_grpc = destination.dialect == Dialect::OtlpGrpc;
        let http = client.http(is_grpc);
        let headers = client.header_map().map_err(anyhow::Error::msg)?;
        let balance = destination.balance.as_ref();
        let lanes = balance.map_or(common.queue.lanes, |balance| balance.lanes);
        let open = |signal: Signal| {
            let url = &destination.urls[signal as usize];
            let endpoint = Endpoint {
                name: format!("{id}/{}", signal.name()),
                url: url.clone(),
                headers: headers.clone(),
                newer_headers: None,
                http: client.signed(http.clone(), url)?,
                timeout: destination.timeout,
                dialect: destination.dialect,
                takes_spans: signal == Signal::Traces,
                tenant_header: client.tenant().map(|tenant| tenant.name.clone()),
                unpack: destination.is_json.then_some(AS_JSON[signal as usize]),
                backends: balance.map(|balance| balance.backends[signal as usize].clone()),
            };
            let retry = Retry {
                min_backoff: common.retry.initial,
                max_backoff: common.retry.max,
                on_too_many_requests: OnTooManyRequests::Retry,
                age_limit: None,
            };
            let batching = Batching {
                lanes,
                max_items: common.queue.batch.max_items,
                max_bytes: REQUEST_BYTES,
                in_flight_bytes: (2 * REQUEST_BYTES).saturating_mul(common.queue.lanes),
                deadline: common.queue.batch.deadline,
                form: Form {
                    splice: join_packed,
                    split: split_packed,
                    newer: None,
                    with_points: None,
                    weigh: packed_plain_bytes,
                },
            };
            let directory = storage.join("wal").join(signal.name());
            let log = common.wal.limits;
            let mut policy = common.retry.policy.with_segments(&common.wal);
            // Spans have no order, so those of one service can use all requests.
            if signal == Signal::Traces && balance.is_none() {
                policy = policy.with_requests_max(lanes);
            }
            if signal == Signal::Metrics && balance.is_none() {
                policy = policy.with_samples();
            }
            if client.tenant().is_some() {
                policy = policy.with_tenants();
            }
            let options = Options {
                directory,
                endpoint,
                retry,
                policy,
                batching,
                log,
                tenant_patience: Options::TENANT_PATIENCE,
                clearance: None,
            };
            Ok((Outbox::open(options)?, signal))
        };
        let all = Signal::ALL
            .into_iter()
            .map(open)
            .collect::<anyhow::Result<_>>()?;
        let packing = client.packing(is_grpc);
        let piece_bytes_max = (common.wal.limits.segment_bytes / 2) as usize - RECORD_BYTES;
        let max_items = common.queue.batch.max_items as u32;
        let split = balance.map(|balance| balance.split);
        let all = Group::new(all, Vec::new()).when_full(common.when_full());
        Ok(Exporter {
            id,
            packing,
            max_items,
            piece_bytes_max,
            split,
            queues: lanes,
            tenant_source: client.tenant().map(|tenant| tenant.source.clone()),
            all,
        })
    }

    /// Opens the logs of a component.
    pub(crate) fn open_in(
        common: &Common,
        destination: &Destination<'_>,
        context: &Context,
    ) -> anyhow::Result<Self> {
        Ok(
            Exporter::open(common, destination, context.id.clone(), &context.storage)?
                .in_context(context),
        )
    }

    /// Reports problems to the health of the component, and connects the logs to those of the other members of a cluster.
    pub(crate) fn in_context(self, context: &Context) -> Self {
        if let Some(name) = &self.tenant_source {
            context.ownership.shared::<TenantHeaders>().add(name);
        }
        Exporter {
            all: self.all.in_context(context),
            ..self
        }
    }

    async fn pieces(&self, batch: &OtlpBatch) -> Vec<Piece> {
        let (packing, split, queues) = (self.packing, self.split, self.queues);
        let limit = PieceLimit {
            items: self.max_items,
            packed_bytes: self.piece_bytes_max,
        };
        let all = move |batch: &OtlpBatch| {
            let batch = &join_equal_resources(batch);
            let parts = split.map_or_else(|| lanes::split(batch, queues), |split| split(batch));
            let pieces = |(lane, part)| pieces(&part, lane, packing, limit);
            parts.into_iter().flat_map(pieces).collect()
        };
        if batch.body.len() < LARGE_BYTES {
            return all(batch);
        }
        let batch = batch.clone();
        tokio::task::spawn_blocking(move || all(&batch))
            .await
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic()))
    }

    /// Writes the exporter's metrics, with the names that Alloy uses if it has the same metric.
    pub fn collect(&self, page: &mut Page) {
        Sink::collect(self, page);
    }
}

/// The largest piece that the user's settings and the log allow.
#[derive(Clone, Copy)]
struct PieceLimit {
    items: u32,
    packed_bytes: usize,
}

/// Compresses the batch in parts that are small enough for every receiver, and for the log.
fn pieces(batch: &OtlpBatch, lane: u64, packing: Packing, limit: PieceLimit) -> Vec<Piece> {
    let mut pieces = Vec::new();
    let mut rest = vec![batch.clone()];
    while let Some(part) = rest.pop() {
        let is_single = part.items <= 1;
        if is_single
            || part.items <= limit.items
                && (part.body.len() <= REQUEST_BYTES || is_mostly_shared(&part))
        {
            let body = packing.pack(part.signal, &part.body);
            if is_single || body.len() <= limit.packed_bytes {
                pieces.push(Piece {
                    lane,
                    items: part.items,
                    newest_ms: now_ms(),
                    tenant: None,
                    origin: None,
                    series: None,
                    body,
                });
                continue;
            }
        }
        let half = part.items / 2;
        rest.push(otlp_part(&part, half, part.items));
        rest.push(otlp_part(&part, 0, half));
    }
    pieces
}

/// Returns true if both halves of a message would be nearly as large as the message, because each repeats its resource.
fn is_mostly_shared(part: &OtlpBatch) -> bool {
    let (half, nearly_all) = (part.items / 2, part.body.len() - part.body.len() / 16);
    let is_large = |from, to| otlp_part(part, from, to).body.len() > nearly_all;
    first_resource(part).len() > part.body.len() / 2
        && is_large(0, half)
        && is_large(half, part.items)
}

fn as_json(request: &mut Request<Bytes>, signal: Signal) {
    if let Some(body) = packed_as_json(request.body(), signal) {
        *request.body_mut() = body;
        request
            .headers_mut()
            .insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    }
}

fn now_ms() -> i64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_millis() as i64)
}

impl Sink for Exporter {
    const EXPORT: ExportType = ("input", export::otel_consumer);
    type Batch = OtlpBatch;
    type Endpoint = Signal;

    fn endpoints(&self) -> &Group<Signal> {
        &self.all
    }

    async fn store(&self, batch: &OtlpBatch) -> Result<(), ConsumeError> {
        let screening = Screening::of(batch);
        let batch = screening.sound();
        if batch.items == 0 {
            return screening.finish(Ok(()));
        }
        let source = self.tenant_source.as_deref().zip(batch.headers.as_ref());
        let tenant = source.and_then(|(name, headers)| headers.find(name));
        if tenant.is_some_and(|tenant| Piece::tenant_header(tenant).is_none()) {
            discard_otlp(
                batch,
                &BAD_TENANT,
                batch.items.into(),
                "a header cannot carry the name of its tenant",
            );
            return screening.finish(Ok(()));
        }
        let tenant: Option<Arc<str>> = tenant.map(Arc::from);
        let mut pieces = self.pieces(batch).await;
        pieces
            .iter_mut()
            .for_each(|piece| piece.tenant.clone_from(&tenant));
        pieces.retain(|piece| {
            let fits = piece.body.len() <= self.piece_bytes_max;
            if !fits {
                let why = "it is larger than half a segment of the exporter's WAL";
                discard_otlp(batch, &OVERSIZED, piece.items.into(), why);
            }
            fits
        });
        let taken = self
            .all
            .store(&self.id, |log| {
                if Signal::ALL[log] == batch.signal {
                    &pieces
                } else {
                    &[]
                }
            })
            .await;
        screening.finish(taken)
    }

    fn collect(&self, page: &mut Page) {
        for (outbox, signal) in self.all.iter() {
            let items = ["metric_points", "log_records", "spans"][*signal as usize];
            let labels = [("signal", signal.name()), ("url", outbox.url())];
            outbox.collect_as(page, &labels, "alloy_otelcol_exporter_rejected_items_total", |page, metrics| {
                write_metrics! { page,
                    /// Items that the endpoint has acknowledged.
                    counter(&format!("otelcol_exporter_sent_{items}_total")) = metrics.sent_items,
                    /// Items that the endpoint refused for good.
                    counter(&format!("otelcol_exporter_send_failed_{items}_total")) = metrics.rejected_items,
                    /// Items refused because the WAL had no room.
                    counter(&format!("otelcol_exporter_enqueue_failed_{items}_total")) = metrics.not_taken_items(),
                    /// Items written to the WAL.
                    counter("alloy_otelcol_exporter_accepted_items_total") = metrics.accepted_items,
                    /// Items sent again after an error that may pass.
                    counter("alloy_otelcol_exporter_retried_items_total") = metrics.retried_items,
                    /// Bytes of acknowledged requests.
                    counter("alloy_otelcol_exporter_sent_bytes_total") = metrics.sent_bytes,
                    /// Requests answered, timed out or failed.
                    counter("alloy_otelcol_exporter_requests_total") = metrics.requests,
                    /// Time of one request.
                    histogram("alloy_otelcol_exporter_request_seconds") = metrics.request_seconds,
                }
            });
        }
    }
}

#[async_trait]
impl Consumer<OtlpBatch> for Exporter {
    async fn consume(&self, batch: &OtlpBatch) -> Result<(), ConsumeError> {
        self.store(batch).await
    }

    async fn durable(&self) {
        self.all.durable().await;
    }

    async fn flush(&self) {
        self.all.flush().await;
    }
}

#[cfg(test)]
mod tests {
    use alloy_formats::put_bytes;

    use super::*;

    #[test]
    fn a_large_resource_is_not_repeated_for_each_item() {
        let field = |tag: u8, content: &[u8]| {
            let mut out = Vec::new();
            put_bytes(&mut out, tag, content);
            out
        };
        let resource = field(0x0a, &field(0x0a, &field(0x0a, &vec![b'a'; REQUEST_BYTES])));
        let body = field(
            0x0a,
            &[resource, field(0x12, &b"\x12\x00".repeat(50))].concat(),
        );
        let batch = OtlpBatch::new(Signal::Logs, body.into(), 50);
        assert_eq!(
            pieces(
                &batch,
                0,
                Packing::None,
                PieceLimit {
                    items: 100,
                    packed_bytes: usize::MAX
                }
            )
            .len(),
            1
        );
    }
}
