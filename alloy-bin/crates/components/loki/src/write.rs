//! `loki.write`: encodes each batch once, writes it to a log for each endpoint, and sends it from
//! there.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use self::limits::Limits;
use self::pace::Pace;
use self::routes::{Route, Routes};
use alloy_component::{Attempt, ConsumeError, Context, ExportType, export};
use alloy_config::{Body, Decode, default_for_zero};
use alloy_delivery::{
    Batching, EndpointBlock, Form, Group, Options, Piece, Rejection, Retry, RetryLimit, Sink,
    SinkArguments, SinkComponent, WalSettings,
};
use alloy_formats::telemetry::{Labels, LogBatch, LogStream, Page, write_metrics};
use alloy_formats::{
    LOKI_PUSH_HEADERS, LokiPushEncoder, compress_streams, decompressed_len, join_streams, split,
};
use alloy_go_compat::size::ByteSize;
use alloy_system::{Reason, discard};

mod limits;
mod pace;
mod routes;

const BAD_TENANT: Reason = Reason::lost(
    "invalid_tenant",
    "dropped lines whose tenant is no valid name",
    "Correct the stage or the rule that sets the tenant.",
);

/// The arguments of the block.
#[derive(Debug, Clone, PartialEq)]
pub struct Arguments {
    external_labels: BTreeMap<String, String>,
    /// Longer lines are split. Zero means that none is.
    max_line_size: ByteSize,
    endpoints: Vec<EndpointArguments>,
    wal: WalSettings,
}

/// An `endpoint` block.
#[derive(Debug, Clone, PartialEq)]
struct EndpointArguments {
    common: EndpointBlock,
    batch_size: ByteSize,
    batch_wait: Duration,
    retry: Retry,
    retry_limit: RetryLimit,
    tenant_id: Option<String>,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        let streams = "no line is dropped for its stream; limit streams in Loki";
        alloy_config::always(body, "max_streams", 0_i64, streams);
        let max_line_size = body.optional("max_line_size", ByteSize(limits::LINE_BYTES));
        if (1..64).contains(&max_line_size.0) {
            body.error_at(
                "max_line_size",
                "must be at least 64 bytes, or zero for no limit",
            );
        }
        Arguments {
            external_labels: body.optional("external_labels", BTreeMap::new()),
            max_line_size,
            endpoints: EndpointBlock::read_all(body),
            wal: body.block("wal").unwrap_or_default(),
        }
    }
}

impl AsRef<EndpointBlock> for EndpointArguments {
    fn as_ref(&self) -> &EndpointBlock {
        &self.common
    }
}

impl Decode for EndpointArguments {
    fn decode(body: &mut Body<'_>) -> Self {
        alloy_config::ignore_with_warning(
            body,
            &[(
                "queue_config",
                "the queue is the WAL on disk, which max_bytes in the block wal limits",
            )],
        );
        let tenant_id: Option<String> = body.optional("tenant_id", None);
        let is_unfit = |name: &String| http::HeaderValue::from_bytes(name.as_bytes()).is_err();
        if tenant_id.as_ref().is_some_and(is_unfit) {
            body.error_at("tenant_id", "has characters that a header may not have");
        }
        EndpointArguments {
            common: EndpointBlock::read(body, Duration::from_secs(10), true),
            batch_size: default_for_zero(body, "batch_size", ByteSize(1 << 20)),
            batch_wait: body.optional("batch_wait", Duration::from_secs(1)),
            retry: Retry::read(body),
            retry_limit: RetryLimit::read(body),
            tenant_id,
        }
    }
}

/// The maximum number of simultaneous requests for each tenant of an endpoint.
const LANES: usize = 4;
/// The wait before the rest of a batch is offered again to a log that has no room.
const FULL_WAIT: Duration = Duration::from_millis(250);

/// Returns the size by which a request is limited: its uncompressed size, as in Promtail and Alloy.
/// Inside Loki, requests are passed on uncompressed in messages of at most 4 MiB.
fn plain_bytes(body: &Bytes) -> usize {
    decompressed_len(body).unwrap_or(body.len())
}

/// The `loki.write` component.
pub type Write = SinkComponent<Arguments>;

/// The endpoints of the component.
pub struct Endpoints {
    id: Arc<str>,
    encoder: LokiPushEncoder,
    limits: Limits,
    routes: Routes,
    pace: Pace,
    /// The maximum uncompressed size of a record: the smallest `batch_size` of all endpoints,
    /// because they share the records.
    record_bytes: usize,
    /// The endpoints, each with its tenant.
    all: Group<String>,
}

impl EndpointArguments {
    /// Returns the options of the endpoint, and its tenant.
    fn options(&self, wal: &WalSettings, context: &Context) -> anyhow::Result<(Options, String)> {
        let tenant = self.tenant_id.clone().unwrap_or_default();
        let mut fixed = LOKI_PUSH_HEADERS.to_vec();
        if !tenant.is_empty() {
            fixed.push(("x-scope-orgid", &tenant));
        }
        let batching = Batching {
            lanes: LANES,
            max_items: usize::MAX,
            max_bytes: self.batch_size.0 as usize,
            in_flight_bytes: (2 * LANES).saturating_mul(self.batch_size.0 as usize),
            deadline: self.batch_wait,
            form: Form {
                splice: join_streams,
                split,
                newer: None,
                with_points: None,
                weigh: plain_bytes,
            },
        };
        let mut options =
            self.common
                .options(&fixed, self.retry, batching, wal, &context.storage)?;
        let fence = context
            .ownership
            .owner_fence()
            .of_wal(&context.id, &options.directory);
        options.clearance = Some(Arc::new(fence));
        options.policy = options
            .policy
            .with_limit(self.retry_limit)
            .with_tenants()
            .with_lines();
        Ok((options, tenant))
    }
}

impl SinkArguments for Arguments {
    const NAME: &'static str = "loki.write";
    type Sink = Endpoints;

    fn open(&self, context: &Context) -> anyhow::Result<Endpoints> {
        let all = Group::open(&self.endpoints, context, |endpoint| {
            endpoint.options(&self.wal, context)
        })?;
        Ok(self.sink(context.id.clone(), all.when_full(self.wal.when_full)))
    }
}

impl Arguments {
    /// Returns the records that each endpoint's WAL would get for a batch. This is for `alloy test`, and stores nothing.
    pub fn preview(&self, batch: &LogBatch) -> Vec<Piece> {
        let sink = self.sink(Arc::default(), Group::default());
        sink.pieces(&sink.limits.apply(batch)).0
    }

    fn sink(&self, id: Arc<str>, all: Group<String>) -> Endpoints {
        let encoder = LokiPushEncoder::new(&Labels::new(&self.external_labels));
        let sizes = self.endpoints.iter().map(|endpoint| endpoint.batch_size.0);
        let record_bytes = sizes
            .min()
            .unwrap_or(u64::MAX)
            .min(self.wal.record_bytes_max()) as usize;
        let limits = Limits {
            line_bytes: if self.max_line_size.0 == 0 {
                usize::MAX
            } else {
                self.max_line_size.0 as usize
            },
            has_external_labels: !self.external_labels.is_empty(),
        };
        Endpoints {
            id,
            encoder,
            limits,
            routes: Routes::new(Labels::new(&self.external_labels)),
            pace: Pace::default(),
            record_bytes,
            all,
        }
    }
}

impl Sink for Endpoints {
    const EXPORT: ExportType = ("receiver", export::logs_receiver);
    type Batch = LogBatch;
    type Endpoint = String;

    fn endpoints(&self) -> &Group<String> {
        &self.all
    }

    async fn store(&self, batch: &LogBatch) -> Result<(), ConsumeError> {
        let batch = self.limits.apply(batch);
        let streams = || self.routes.shared_streams(&batch);
        let turn = match Attempt::current() {
            // The source cannot wait.
            Attempt::Last => None,
            _ => {
                self.pace
                    .begin(&batch, alloy_system::now_ns(), streams)
                    .await
            }
        };
        let Some(turn) = turn else {
            return self.store_now(&batch).await;
        };
        // Members agree on whole batches of a shared file.
        let steps = match turn.has_company() && batch.origin.is_none() {
            true => pace::steps(&batch),
            false => Vec::new(),
        };
        let (first, later) = steps.split_first().unwrap_or((&*batch, &[]));
        turn.wait_for(first).await;
        self.store_now(first).await?;
        turn.stored(first);
        for step in later {
            turn.wait_for(step).await;
            // The source would repeat the whole batch.
            while let Err(error) = self.store_now(step).await {
                if !matches!(error, ConsumeError::Full { .. }) {
                    return Err(error);
                }
                tokio::time::sleep(FULL_WAIT).await;
            }
            turn.stored(step);
        }
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        for (outbox, tenant) in self.all.iter() {
            let labels = [("host", outbox.name()), ("tenant", tenant.as_str())];
            outbox.collect_as(page, &labels, "alloy_loki_write_rejected_entries_total", |page, metrics| {
                write_metrics! { page,
                    /// Lines that the endpoint has acknowledged.
                    counter("loki_write_sent_entries_total") = metrics.sent_items,
                    /// Bytes of acknowledged requests.
                    counter("loki_write_sent_bytes_total") = metrics.sent_bytes,
                    /// Lines that the endpoint refused for good.
                    counter("loki_write_dropped_entries_total") = metrics.rejected_items,
                    /// Lines sent again after an error that may pass.
                    counter("loki_write_batch_retries_total") = metrics.retried_items,
                    /// Lines written to the WAL.
                    counter("alloy_loki_write_accepted_entries_total") = metrics.accepted_items,
                    /// Bytes of lines that the endpoint refused for good.
                    counter("loki_write_dropped_bytes_total", reason = "ingester_error") = metrics.rejected_bytes,
                    /// Size of one request in bytes.
                    histogram("loki_write_request_size_bytes") = metrics.request_bytes,
                    /// Time from a line's timestamp until the endpoint has acknowledged it.
                    histogram("loki_write_entry_propagation_latency_seconds") = metrics.latency_seconds,
                }
                for (status_code, seconds) in outbox.request_seconds() {
                    write_metrics! { page,
                        /// Time of one request.
                        histogram("loki_write_request_duration_seconds", status_code = status_code) = *seconds,
                    }
                }
            });
        }
    }
}

impl Endpoints {
    async fn store_now(&self, batch: &LogBatch) -> Result<(), ConsumeError> {
        let (pieces, homeless) = self.pieces(batch);
        self.all.store(&self.id, |_| &pieces).await?;
        for (outbox, _) in self.all.iter() {
            outbox.figures().rejected(homeless, Rejection::Invalid);
        }
        if homeless > 0 {
            discard(&BAD_TENANT, homeless, "");
        }
        Ok(())
    }

    /// Returns the pieces of each route, and the number of lines that have to be dropped because a
    /// header cannot contain the name of their tenant.
    fn pieces(&self, batch: &LogBatch) -> (Vec<Piece>, u64) {
        let is_name = |tenant| Piece::tenant_header(tenant).is_some();
        let mut pieces = Vec::new();
        let mut homeless = 0;
        for route in self.routes.of(batch) {
            let part;
            let lines = if route.streams.len() == batch.streams.len() {
                batch
            } else {
                part = batch.with_streams(route.streams.iter().copied().cloned().collect());
                &part
            };
            if route.tenant.is_none_or(is_name) {
                self.add_pieces(lines, &route, &mut pieces);
            } else {
                homeless += lines.len() as u64;
            }
        }
        (pieces, homeless)
    }

    /// Adds the batch as one piece, or as several if one would be larger than a request may be.
    fn add_pieces(&self, batch: &LogBatch, route: &Route<'_>, pieces: &mut Vec<Piece>) {
        if batch.is_empty() {
            return;
        }
        let mut plain = Vec::with_capacity(encoded_len(batch));
        self.encoder.encode(batch, &mut plain);
        // NOTE: the lines of shared files are kept in one piece, because the next owner of the file
        // is informed about whole batches.
        if plain.len() <= self.record_bytes || batch.origin.is_some() {
            return pieces.push(piece(batch, route, &plain));
        }
        for part in self.encoder.cut(batch, self.record_bytes) {
            plain.clear();
            self.encoder.encode(&part, &mut plain);
            pieces.push(piece(&part, route, &plain));
        }
    }
}

/// Estimates the encoded length of a batch whose lines have no metadata. A buffer that grows step by step would
/// become twice as large.
fn encoded_len(batch: &LogBatch) -> usize {
    const LABELS_BYTES: usize = 512;
    const TIME_AND_LENGTHS_BYTES: usize = 24;
    let entry_len = |line: usize| line + TIME_AND_LENGTHS_BYTES;
    let stream_len = |stream: &LogStream| {
        LABELS_BYTES
            + stream
                .entries
                .iter()
                .map(|entry| entry_len(entry.line.len()))
                .sum::<usize>()
    };
    batch.streams.iter().map(stream_len).sum()
}

fn piece(batch: &LogBatch, route: &Route<'_>, plain: &[u8]) -> Piece {
    let times = batch
        .streams
        .iter()
        .flat_map(|stream| &stream.entries)
        .map(|entry| entry.timestamp_ns);
    Piece {
        lane: route.lane,
        items: batch.len() as u32,
        newest_ms: times.max().map_or(i64::MIN, |newest| newest / 1_000_000),
        tenant: route.tenant.map(Into::into),
        origin: batch.origin.clone(),
        series: None,
        body: Bytes::from(compress_streams(plain)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloy_formats::telemetry::{LogEntry, TENANT_LABEL};

    fn stream(tenant: &str, lines: &[&'static str]) -> LogStream {
        let entries = lines
            .iter()
            .map(|line| LogEntry::new(5_000_000, *line))
            .collect();
        LogStream {
            labels: Labels::new([("a", "b"), (TENANT_LABEL, tenant)]),
            entries,
        }
    }

    #[test]
    fn arguments_without_an_effect_say_what_to_do() {
        use alloy_config::syntax::{Sources, ast::Statement, parse};
        use alloy_config::{Scope, check_block};
        let said = |text: &str| {
            let mut sources = Sources::default();
            let id = sources.add("test.alloy", format!("loki.write \"a\" {{\n{text}\n}}\n"));
            let (file, _) = parse(&sources, id);
            let Statement::Block(block) = &file.statements[0] else {
                panic!("a block")
            };
            check_block::<Arguments>(block, &Scope::default()).render(&sources)
        };
        let url = "url = \"http://x/y\"";
        let check = |endpoint: &str, more: &str, expected: &str| {
            let said = said(&format!("endpoint {{\n{url}\n{endpoint}\n}}\n{more}"));
            assert!(
                said.contains(expected) && said.is_empty() == expected.is_empty(),
                "{said}"
            );
        };
        check("", "max_streams = 0", "");
        check("", "max_streams = 5", "limit streams in Loki");
        check("queue_config { }", "", "max_bytes in the block wal");
        check("max_backoff_retries = 3", "", "");
    }

    #[test]
    fn a_request_is_as_large_as_what_loki_makes_of_it() {
        let body = Bytes::from(alloy_formats::compress(&[b'x'; 100_000]));
        assert!(body.len() < 10_000);
        assert_eq!(plain_bytes(&body), 100_000);
    }

    #[test]
    fn each_tenant_has_a_piece_of_its_own_and_a_name_that_is_none_costs_its_lines_alone() {
        let endpoints = Endpoints {
            id: "loki.write.a".into(),
            encoder: LokiPushEncoder::new(&Labels::new::<&str, &str>([])),
            limits: Limits {
                line_bytes: usize::MAX,
                has_external_labels: false,
            },
            routes: Routes::new(Labels::new::<&str, &str>([])),
            pace: Pace::default(),
            record_bytes: 1 << 20,
            all: Group::default(),
        };
        let long = "x".repeat(Piece::TENANT_BYTES_MAX + 1);
        let all = [
            ("", ["1"]),
            ("t", ["2"]),
            ("ü", ["3"]),
            (" ", ["7"]),
            ("t", ["4"]),
            ("line\nend", ["5"]),
            (&long, ["6"]),
        ];
        let streams = all
            .iter()
            .map(|(tenant, lines)| stream(tenant, lines))
            .collect();
        let (pieces, homeless) = endpoints.pieces(&LogBatch {
            streams,
            ..LogBatch::default()
        });
        let seen: Vec<_> = pieces
            .iter()
            .map(|piece| (piece.tenant.as_deref(), piece.items))
            .collect();
        assert_eq!(seen, [(None, 1), (Some("t"), 2), (Some("ü"), 1)]);
        assert_eq!(homeless, 3);
        assert_eq!(pieces[0].newest_ms, 5);
    }
}
