//! The arguments of `otelcol.connector.servicegraph`, except for `output`.

use std::time::Duration;

use crate::spanmetrics::{BOUNDS_MS, Buckets};
use crate::summaries::read_has_instance;
use alloy_config::{Body, Decode};

/// SDKs send their spans every 5 s, and spans for a member that has failed wait 4 s for their next owner.
const EDGE_AGE_MAX_DEFAULT: Duration = Duration::from_secs(10);
/// Room for 10,000 requests a second that wait for the whole time.
const EDGES_MAX_DEFAULT: usize = 100_000;

/// The settings of the metrics, and the time for which requests are remembered.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Settings {
    pub(super) buckets: Buckets,
    pub(super) dimensions: Vec<String>,
    /// The largest number of requests of which one side is known.
    pub(super) edges_max: usize,
    pub(super) edge_age_max: Duration,
    pub(super) peer_attributes: Vec<String>,
    pub(super) database_attributes: Vec<String>,
    pub(super) marks_virtual_nodes: bool,
    /// True if the series have `collector.instance.id`.
    pub(super) has_instance: bool,
    /// The interval at which requests without a second side are looked for.
    pub(crate) expiry_interval: Duration,
    /// The interval at which old series are looked for.
    pub(crate) cleaning_interval: Duration,
    /// The interval at which metrics are sent. With zero, they are sent after each message.
    pub(crate) interval: Duration,
}

impl Decode for Settings {
    fn decode(body: &mut Body<'_>) -> Self {
        let default = BOUNDS_MS.map(Duration::from_millis).to_vec();
        let bounds: Vec<Duration> = body.optional("latency_histogram_buckets", default);
        if !bounds.is_sorted_by(|one, other| one < other) {
            body.error_at(
                "latency_histogram_buckets",
                "every duration has to be longer than the one before",
            );
        }
        let most: usize = body.optional("exponential_histogram_max_size", 0);
        if most == 1 || most > 16_384 {
            body.error_at(
                "exponential_histogram_max_size",
                "must be 0, or from 2 to 16384",
            );
        }
        let buckets = match most {
            0 => Buckets::Explicit(bounds.iter().map(Duration::as_secs_f64).collect()),
            most => Buckets::Exponential(most),
        };
        let (edges_max, edge_age_max) = body.block_or_empty("store", |body| {
            let most: usize = body.optional("max_items", EDGES_MAX_DEFAULT);
            let age = positive(body, "ttl", EDGE_AGE_MAX_DEFAULT);
            if most == 0 {
                body.error_at("max_items", "must be above zero");
            }
            (most, age)
        });
        let names = |names: &[&str]| {
            names
                .iter()
                .map(|name| (*name).to_owned())
                .collect::<Vec<String>>()
        };
        let peers = names(&["peer.service", "db.name", "db.system"]);
        Settings {
            buckets,
            dimensions: body.optional("dimensions", Vec::new()),
            edges_max,
            edge_age_max,
            peer_attributes: body.optional("virtual_node_peer_attributes", peers),
            database_attributes: body.optional("database_name_attributes", names(&["db.name"])),
            marks_virtual_nodes: body.optional("virtual_node_extra_label", false),
            has_instance: read_has_instance(body),
            expiry_interval: positive(body, "store_expiration_loop", Duration::from_secs(2)),
            cleaning_interval: positive(body, "cache_loop", Duration::from_secs(60)),
            interval: body.optional("metrics_flush_interval", Duration::from_secs(60)),
        }
    }
}

fn positive(body: &mut Body<'_>, name: &str, default: Duration) -> Duration {
    let time = body.optional(name, default);
    if time.is_zero() {
        body.error_at(name, "must be above zero");
    }
    time
}
