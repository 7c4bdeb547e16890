//! Passes each resource to the member that owns it, so that its series have one writer, whichever members its metrics
//! reach. The reply has the number of dropped points (8 bytes) and the reason, or nothing.

use std::sync::Arc;
use std::time::Instant;

use async_trait::async_trait;
use bytes::{Buf, Bytes};

use super::Bridge;
use alloy_component::{ConsumeError, Consumer, LocalWriter, OneWriter, Share};
use alloy_formats::telemetry::{OtlpBatch, Page, Signal, write_metrics};
use alloy_otlp_core::{PrometheusOptions, check_otlp, group_otlp_metrics};
use alloy_ownership::Route;

/// Takes metrics, and passes them to the owners of their resources.
pub(super) struct Shared(pub(super) Arc<OneWriter<Bridge>>);

impl Shared {
    /// Writes the metrics of the component.
    pub(super) fn collect(&self, page: &mut Page) {
        let counts = self.0.counts();
        write_metrics! { page,
            /// Data points that went to the member that owns their resource, or came from another member.
            counter("alloy_otelcol_exporter_prometheus_shared_points_total", way = ["sent", "received"]) = counts.items,
            /// Members that share the resources with this one, and members whose labels or endpoints differ.
            gauge("alloy_otelcol_exporter_prometheus_members", kind = ["sharing", "different"]) = counts.members,
        }
    }
}

#[async_trait]
impl Consumer<OtlpBatch> for Shared {
    async fn consume(&self, batch: &OtlpBatch) -> Result<(), ConsumeError> {
        match batch.signal {
            Signal::Metrics => self.0.pass_on(batch).await,
            _ => self.0.local().consume(batch).await,
        }
    }

    async fn durable(&self) {
        self.0.local().durable().await;
    }

    async fn flush(&self) {
        self.0.local().flush().await;
    }
}

#[async_trait]
impl LocalWriter for Bridge {
    type Data = OtlpBatch;

    fn destination(&self) -> Option<u64> {
        let now = self.now();
        let PrometheusOptions {
            scope_labels,
            suffixes,
            resource_labels,
            custom_buckets,
            ..
        } = now.options;
        let buckets = if custom_buckets { " custom" } else { "" };
        let text = format!(
            "{scope_labels} {suffixes} {resource_labels}{buckets} {}",
            now.next.destination()?
        );
        Some(twox_hash::XxHash3_64::oneshot(text.as_bytes()))
    }

    fn items(metrics: &OtlpBatch) -> u64 {
        metrics.items.into()
    }

    fn split(metrics: &OtlpBatch, route: &Route) -> Vec<(Option<usize>, OtlpBatch)> {
        group_otlp_metrics(metrics, |resource| route.owner(resource.lane))
    }

    fn encode(metrics: &OtlpBatch, request: &mut Vec<u8>) {
        request.extend_from_slice(&metrics.body);
    }

    fn decode(&self, content: Bytes) -> Result<OtlpBatch, String> {
        check_otlp(Signal::Metrics, content).map_err(|error| error.to_string())
    }

    async fn write(&self, metrics: &OtlpBatch, share: Share) -> Result<(), ConsumeError> {
        self.convert(metrics, Some(share)).await
    }

    fn reply(metrics: &OtlpBatch) -> Bytes {
        match metrics.dropped.so_far() {
            (0, _) => Bytes::new(),
            (dropped, reason) => [&dropped.to_le_bytes()[..], reason.as_bytes()]
                .concat()
                .into(),
        }
    }

    fn handle_reply(metrics: &OtlpBatch, mut reply: Bytes) {
        if let Ok(dropped @ 1..) = reply.try_get_u64_le() {
            metrics
                .dropped
                .note(dropped, &String::from_utf8_lossy(&reply));
        }
    }

    fn handle_stall(&self, until: Instant) {
        self.change_deltas(|deltas| deltas.expect_copies_until(until));
    }

    async fn flush_receivers(&self) {
        self.flush().await;
    }
}
