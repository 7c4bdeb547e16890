//! Counts the native histograms with custom buckets that an endpoint does not get, because remote write 1.0 has none.

use alloy_formats::telemetry::{CUSTOM_BUCKETS_SCHEMA, SampleBatch};
use alloy_relabel::Relabeler;
use alloy_system::{Reason, discard};

const NOT_IN_PROTOCOL: Reason = Reason::lost(
    "custom_buckets",
    "histograms with custom buckets are left out: remote write 1.0 cannot carry them",
    "Set `protobuf_message = \"io.prometheus.write.v2.Request\"` if the endpoint takes it, or let the sender keep its classic histograms.",
);

/// Discards those of these histograms that the endpoint's rules keep.
pub(super) fn discard_for(endpoint: &str, batch: &SampleBatch, rules: Option<&Relabeler>) {
    let mut histograms = count(batch);
    if let Some(rules) = rules.filter(|_| histograms > 0) {
        histograms = count(&rules.relabel_once(batch));
    }
    if histograms > 0 {
        discard(
            &NOT_IN_PROTOCOL,
            histograms,
            format_args!("endpoint {endpoint}"),
        );
    }
}

fn count(batch: &SampleBatch) -> u64 {
    let histograms = batch
        .extras()
        .filter_map(|extras| extras.histogram.as_ref());
    histograms
        .filter(|histogram| histogram.schema == CUSTOM_BUCKETS_SCHEMA)
        .count() as u64
}
