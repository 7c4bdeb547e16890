//! Finds requests by pairs of spans, and makes metrics of them.

use std::time::{Duration, Instant};

use super::edges::{Edge, Edges, Key, Pairing, SPAN_ID_BYTES};
use super::settings::Settings;
use crate::spanmetrics::{
    ArrivalTime, LONG_KEYS_BYTES_MAX, Owned, Room, Series, SeriesSize, Start, Table, excess,
};
use alloy_formats::proto::otlp::span_kind::{CLIENT, CONSUMER, PRODUCER, SERVER};
use alloy_formats::proto::otlp::status_code::ERROR;
use alloy_formats::telemetry::{OtlpBatch, metrics};
use alloy_otlp_core::{
    AnyValue, Attributes, MetricKind, NewMetric, NewResource, NewScope, OtlpItem, ResourceItems,
    Scalar, new_otlp_metrics,
};
use alloy_system::{Reason, discard};

const STORE_FULL: Reason = Reason::lost(
    "store_full",
    "spans are missing in the service graph, because too many requests wait for their other side",
    "Raise `max_items` in the block `store`, or the memory limit (--memory.budget).",
);

/// The connection of a producer and a consumer.
const MESSAGING: &str = "messaging_system";
/// The time after which a series without requests is forgotten.
const SERIES_AGE_MAX: Duration = Duration::from_secs(15 * 60);
/// The largest number of pairs of services, with their dimensions.
const SERIES_MAX: usize = 100_000;
/// The memory of a pair, in histograms: it has two, and a counter or two.
const SERIES_PER_PAIR: usize = 3;

/// The usual size of the key of a series.
const KEY_BYTES: usize = 128;

/// The requests between services.
pub(crate) struct Graph {
    pub(super) settings: Settings,
    /// The value of `collector.instance.id`, if the series have it.
    instance: Option<String>,
    since_ns: u64,
    /// The time of the last message, or of the start.
    sent_ns: u64,
    pub(super) edges: Edges,
    /// True if a consumer waits for a producer in another trace, which another member may own.
    pub(crate) has_strays: bool,
    totals: Table,
    failed: Table,
    of_servers: Table,
    of_clients: Table,
    pub(crate) room: Room,
    pub(crate) counts: GraphMetrics,
}

metrics! {
    /// The numbers of requests that were found, that have expired, and of spans that were dropped.
    #[derive(Debug, Default, Clone, Copy)]
    pub(crate) struct GraphMetrics {
        /// Requests that were found.
        pub(crate) edges: u64 = counter("otelcol_connector_servicegraph_total_edges_total"),
        /// Requests without a span of the other side.
        pub(crate) expired: u64 = counter("otelcol_connector_servicegraph_expired_edges_total"),
        /// Spans that were left out because too many requests waited.
        pub(crate) dropped: u64 = counter("otelcol_connector_servicegraph_dropped_spans_total"),
    }
}

impl Graph {
    pub(crate) fn new(settings: Settings, instance: String, since_ns: u64) -> Self {
        let table = Table::default;
        let (edges, counts) = (Edges::default(), GraphMetrics::default());
        let (totals, failed, of_servers, of_clients) = (table(), table(), table(), table());
        Graph {
            instance: settings.has_instance.then_some(instance),
            settings,
            since_ns,
            sent_ns: since_ns,
            edges,
            has_strays: false,
            totals,
            failed,
            of_servers,
            of_clients,
            room: Room::default(),
            counts,
        }
    }

    /// Returns the number of requests that wait for their other side.
    pub(crate) fn waiting(&self) -> usize {
        self.edges.len()
    }

    /// Adds the spans of a message.
    pub(crate) fn add(&mut self, batch: &OtlpBatch) {
        let (now, dropped) = (Instant::now(), self.counts.dropped);
        for spans in ResourceItems::of(batch) {
            if let Some(service) = spans.resource.text("service.name") {
                spans.for_each(&mut |span| self.add_span(span, &service, now));
            }
        }
        if self.counts.dropped > dropped {
            discard(&STORE_FULL, self.counts.dropped - dropped, "");
        }
    }

    fn add_span(&mut self, span: &OtlpItem<'_, '_>, service: &str, now: Instant) {
        let kind = span.span_kind();
        let is_client = matches!(kind, CLIENT | PRODUCER);
        if !is_client && !matches!(kind, SERVER | CONSUMER) {
            return;
        }
        if kind == CONSUMER && span.span_links().next().is_some() {
            for (trace, producer) in span
                .span_links()
                .filter(|(_, id)| id.len() == SPAN_ID_BYTES)
            {
                self.has_strays |= trace != span.trace_id();
                let key = (trace.to_vec(), [producer, span.span_id()].concat());
                self.add_side(key, span, service, now);
            }
            return;
        }
        let id = if is_client {
            span.span_id()
        } else {
            span.parent_span_id()
        };
        let has_id = id.iter().any(|byte| *byte != 0);
        let key = (
            span.trace_id().to_vec(),
            if has_id { id.to_vec() } else { Vec::new() },
        );
        self.add_side(key, span, service, now);
    }

    /// Adds a span to the request with this key.
    fn add_side(&mut self, key: Key, span: &OtlpItem<'_, '_>, service: &str, now: Instant) {
        let (kind, settings) = (span.span_kind(), &self.settings);
        let is_client = matches!(kind, CLIENT | PRODUCER);
        let (start_ns, end_ns) = span.span_times();
        let duration = end_ns.saturating_sub(start_ns) as f64 / 1e9;
        let producer = self.edges.linked_producer(&key);
        let outcome = self.edges.update(key, settings.edges_max, now, |edge| {
            producer
                .into_iter()
                .for_each(|producer| edge.join(producer));
            edge.connection = if matches!(kind, PRODUCER | CONSUMER) {
                MESSAGING
            } else {
                ""
            };
            edge.has_failed |= span.span_status().0 == ERROR;
            let side = if is_client { "client" } else { "server" };
            for name in &settings.dimensions {
                if let Some(value) = first(&[name], &[span.resource, &span.attributes]) {
                    let name = format!("{side}_{name}");
                    edge.dimensions.retain(|(known, _)| *known != name);
                    edge.dimensions.push((name, value));
                }
            }
            if !is_client {
                (edge.server, edge.server_duration) = (service.to_owned(), duration);
                return;
            }
            (edge.client, edge.client_duration) = (service.to_owned(), duration);
            edge.peer = first(&settings.peer_attributes, &[&span.attributes]);
            // A database sends no spans, so the client's span is all that there is.
            if let Some(name) = first(
                &settings.database_attributes,
                &[span.resource, &span.attributes],
            ) {
                (edge.server, edge.server_duration, edge.connection) = (name, duration, "database");
            }
        });
        self.settle(outcome, now);
    }

    /// Counts a request that is complete.
    pub(super) fn settle(&mut self, outcome: Pairing, now: Instant) {
        match outcome {
            Pairing::Complete(edge) => {
                self.counts.edges += 1;
                self.count(&edge, now);
            }
            Pairing::Waiting => {}
            Pairing::Dropped => self.counts.dropped += 1,
        }
    }

    /// Gives up waiting for the other side of old requests. The service on that side is one that sends no
    /// spans.
    pub(crate) fn expire(&mut self) {
        let now = Instant::now();
        while let Some((key, mut edge)) = self.edges.expire(self.settings.edge_age_max, now) {
            // A producer that has come after its consumer expires later.
            if let Some(producer) = self.edges.linked_producer(&key) {
                edge.join(producer);
                self.settle(Pairing::Complete(edge), now);
                continue;
            }
            self.counts.expired += u64::from(!edge.is_linked);
            // A message may wait in its queue for long, so a missing side says nothing about that service.
            if self.settings.peer_attributes.is_empty() || edge.connection == MESSAGING {
                continue;
            }
            edge.connection = "virtual_node";
            let side = if edge.server.is_empty() {
                "server"
            } else {
                "client"
            };
            if self.settings.marks_virtual_nodes {
                edge.virtual_node = side;
            }
            if side == "server" {
                edge.server = edge.peer.take().unwrap_or_else(|| "unknown".to_owned());
            } else if key.1.is_empty() {
                "user".clone_into(&mut edge.client);
            } else {
                // The client has sent a span that has not arrived.
                continue;
            }
            self.count(&edge, now);
        }
    }

    /// Forgets series without requests.
    pub(crate) fn clean(&mut self) {
        let now = Instant::now();
        self.tables()
            .into_iter()
            .for_each(|table| table.forget(SERIES_AGE_MAX, now));
        self.room
            .set(SERIES_PER_PAIR * self.series_size().of_all(&self.totals));
    }

    /// Handles that the totals were sent.
    pub(crate) fn sent(&mut self, time_ns: u64) {
        self.sent_ns = time_ns;
        self.tables().into_iter().for_each(Table::sent);
        self.room.report();
    }

    fn series_size(&self) -> SeriesSize {
        SeriesSize::new(&self.settings.buckets, 0)
    }

    fn tables(&mut self) -> [&mut Table; 4] {
        [
            &mut self.totals,
            &mut self.failed,
            &mut self.of_servers,
            &mut self.of_clients,
        ]
    }

    fn count(&mut self, edge: &Edge, now: Instant) {
        let now = ArrivalTime {
            unix_ns: self.since_ns,
            instant: now,
        };
        let marks = self.settings.marks_virtual_nodes;
        let mut key = Vec::with_capacity(KEY_BYTES);
        for_each_attribute(edge, marks, |name, value| {
            let text = match value {
                Scalar::Text(text) => text,
                Scalar::Bool(true) => "true",
                _ => "false",
            };
            for part in [name, text] {
                key.extend_from_slice(part.as_bytes());
                key.push(0);
            }
        });
        let attributes = || {
            let mut all = Owned::new();
            for_each_attribute(edge, marks, |name, value| {
                all.push((name.to_owned(), AnyValue::of(value)))
            });
            all
        };
        let bytes = SERIES_PER_PAIR * self.series_size().of_one(key.len());
        let instance = self.instance.as_deref();
        let may_grow = self.totals.len() < SERIES_MAX
            && (excess(&key) == 0
                || self.totals.long_bytes() + excess(&key) <= LONG_KEYS_BYTES_MAX);
        let has_room = || may_grow && self.room.admit(bytes);
        let (total, fits) = self
            .totals
            .series(&key, has_room, now, instance, attributes);
        total.count += 1;
        if edge.has_failed {
            let (failed, _) = self.failed.series(&key, || fits, now, instance, attributes);
            failed.count += 1;
        }
        for (table, duration) in [
            (&mut self.of_servers, edge.server_duration),
            (&mut self.of_clients, edge.client_duration),
        ] {
            let (series, _) = table.series(&key, || fits, now, instance, attributes);
            series.observe(duration, 1, &self.settings.buckets);
        }
    }

    /// Returns a message with all totals, or `None` if there are none.
    pub(crate) fn metrics(&self, time_ns: u64) -> Option<OtlpBatch> {
        let buckets = &self.settings.buckets;
        let count = |series: &Series| Some(series.total());
        let duration = |series: &Series| Some(series.histogram.as_ref()?.value(buckets));
        let sum = MetricKind::Sum {
            is_monotonic: true,
            is_delta: false,
        };
        let start = Start::ZeroAfter(self.sent_ns);
        let since = |_: &Vec<u8>, since_ns| since_ns;
        let metric = |name, points| NewMetric {
            name,
            description: "",
            unit: "",
            metadata: Vec::new(),
            kind: sum,
            points,
        };
        let histogram = |name, points| NewMetric {
            unit: "s",
            kind: buckets.kind(false),
            ..metric(name, points)
        };
        let metrics = [
            metric(
                "traces_service_graph_request_total",
                self.totals.points(time_ns, start, since, count),
            ),
            metric(
                "traces_service_graph_request_failed_total",
                self.failed.points(time_ns, start, since, count),
            ),
            histogram(
                "traces_service_graph_request_server",
                self.of_servers.points(time_ns, start, since, duration),
            ),
            histogram(
                "traces_service_graph_request_client",
                self.of_clients.points(time_ns, start, since, duration),
            ),
        ];
        let metrics = metrics
            .into_iter()
            .filter(|metric| !metric.points.is_empty());
        let metrics: Vec<NewMetric<'_>> = metrics.collect();
        let is_empty = metrics.is_empty();
        let scope = NewScope {
            name: "traces_service_graph",
            metrics,
            ..NewScope::default()
        };
        (!is_empty).then(|| {
            new_otlp_metrics(&[NewResource {
                attributes: Vec::new(),
                scopes: vec![scope],
            }])
        })
    }
}

/// Returns the value of the first attribute that exists. The order of the names counts more than that of
/// the sources.
fn first(names: &[impl AsRef<str>], sources: &[&Attributes<'_>]) -> Option<String> {
    let of = |name: &str| sources.iter().find_map(|source| source.text(name));
    names
        .iter()
        .find_map(|name| of(name.as_ref()))
        .map(std::borrow::Cow::into_owned)
}

/// Calls `each` with the attributes of a request's series, which are texts and truth values.
fn for_each_attribute(
    edge: &Edge,
    marks_virtual_nodes: bool,
    mut each: impl FnMut(&str, Scalar<'_>),
) {
    each("client", Scalar::Text(&edge.client));
    each("server", Scalar::Text(&edge.server));
    each("connection_type", Scalar::Text(edge.connection));
    each("failed", Scalar::Bool(edge.has_failed));
    for (name, value) in &edge.dimensions {
        each(name, Scalar::Text(value));
    }
    if marks_virtual_nodes {
        each("virtual_node", Scalar::Text(edge.virtual_node));
    }
}
