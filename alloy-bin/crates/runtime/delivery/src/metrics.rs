//! The metrics of an endpoint.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use super::Rejection;
use alloy_formats::telemetry::{Histogram, Page};
use alloy_ownership::lock;

/// The counters of one endpoint. Items are samples or lines.
#[derive(Debug)]
pub struct EndpointMetrics {
    /// Items stored in the log.
    pub accepted_items: AtomicU64,
    /// Items refused because the log had no room.
    pub refused_items: AtomicU64,
    /// Refused items that the source has kept and offers again when there is room: they are not
    /// lost.
    pub offered_again_items: AtomicU64,
    /// Items that the endpoint has acknowledged.
    pub sent_items: AtomicU64,
    /// Bytes of acknowledged requests.
    pub sent_bytes: AtomicU64,
    /// Items sent again after an error that may pass.
    pub retried_items: AtomicU64,
    /// Items that the endpoint refused permanently (4xx).
    pub rejected_items: AtomicU64,
    /// The permanently refused items by reason, in the order of [`Rejection::ALL`].
    pub rejected_by_reason: [AtomicU64; Rejection::ALL.len()],
    /// Items that were not sent because they had become too old.
    pub expired_items: AtomicU64,
    /// Requests answered, timed out or failed.
    pub requests: AtomicU64,
    /// True if the endpoint does not take the newer form. It then gets the older form until the
    /// agent is restarted.
    pub newer_refused: AtomicBool,
    /// Newest timestamp stored in the log, in milliseconds.
    pub newest_accepted_ms: AtomicI64,
    /// Newest timestamp acknowledged, in milliseconds.
    pub newest_sent_ms: AtomicI64,
    /// Duration of a request.
    pub request_seconds: Histogram,
    /// Size of an acknowledged request. The histogram is made for seconds: a byte counts as one.
    pub request_bytes: Histogram,
    /// Time from the newest timestamp in a record until the endpoint has acknowledged it.
    pub latency_seconds: Histogram,
    /// Bytes of records that the endpoint refused permanently, before compression.
    pub rejected_bytes: AtomicU64,
}

/// The bounds of the histogram of request sizes, from 1 KiB to 16 MiB.
const REQUEST_BYTES: &[f64] = &[
    1024.0,
    4096.0,
    16_384.0,
    65_536.0,
    262_144.0,
    1_048_576.0,
    4_194_304.0,
    16_777_216.0,
];
/// The bounds of the histogram of latencies, from half a second to an hour.
const LATENCIES: &[f64] = &[0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 300.0, 900.0, 3600.0];

impl Default for EndpointMetrics {
    fn default() -> Self {
        EndpointMetrics {
            accepted_items: AtomicU64::new(0),
            refused_items: AtomicU64::new(0),
            offered_again_items: AtomicU64::new(0),
            sent_items: AtomicU64::new(0),
            sent_bytes: AtomicU64::new(0),
            retried_items: AtomicU64::new(0),
            rejected_items: AtomicU64::new(0),
            rejected_by_reason: Default::default(),
            expired_items: AtomicU64::new(0),
            requests: AtomicU64::new(0),
            newer_refused: AtomicBool::new(false),
            newest_accepted_ms: AtomicI64::new(i64::MIN),
            newest_sent_ms: AtomicI64::new(i64::MIN),
            request_seconds: Histogram::new(Histogram::SECONDS),
            request_bytes: Histogram::new(REQUEST_BYTES),
            latency_seconds: Histogram::new(LATENCIES),
            rejected_bytes: AtomicU64::new(0),
        }
    }
}

impl EndpointMetrics {
    /// Number of items that were returned to their source, or lost, because the log had no room.
    pub fn not_taken_items(&self) -> u64 {
        let offered_again = self.offered_again_items.load(Ordering::Relaxed);
        self.refused_items
            .load(Ordering::Relaxed)
            .saturating_sub(offered_again)
    }

    /// Counts items that the endpoint has permanently refused: they will never be delivered.
    pub fn rejected(&self, items: u64, reason: Rejection) {
        add(&self.rejected_items, items);
        add(&self.rejected_by_reason[reason as usize], items);
    }

    /// Writes the number of refused items for each reason that has occurred.
    pub(crate) fn collect_rejected(&self, page: &mut Page, name: &str, labels: &[(&str, &str)]) {
        for (reason, count) in Rejection::ALL.iter().zip(&self.rejected_by_reason) {
            let count = count.load(Ordering::Relaxed);
            if count > 0 || *reason == Rejection::OutOfOrder {
                let labels: Vec<_> = labels
                    .iter()
                    .copied()
                    .chain([("reason", reason.name())])
                    .collect();
                page.counter(
                    name,
                    "Refused by the endpoint for good, by reason.",
                    &labels,
                    count,
                );
            }
        }
    }
}

/// The durations of requests, by their result.
#[derive(Debug, Default)]
pub(crate) struct RequestSeconds {
    pub(crate) taken: Histogram,
    pub(crate) failed: Histogram,
}

impl crate::Outbox {
    /// Returns the durations of the requests that the endpoint took and of the others, each with a value for the
    /// label `status_code` that Alloy's dashboards understand.
    pub fn request_seconds(&self) -> [(&'static str, &Histogram); 2] {
        let seconds = &self.endpoint_log.request_seconds;
        [("2xx", &seconds.taken), ("error", &seconds.failed)]
    }

    /// Returns the number of requests that are in flight beyond one for each lane, and the usual time for a request.
    pub fn extra_requests(&self) -> (usize, Duration) {
        let extra = lock(&self.sender.delivery.client.extra);
        (extra.running(), extra.round_trip)
    }
}

/// Adds to a counter.
pub(super) fn add(counter: &AtomicU64, amount: u64) {
    counter.fetch_add(amount, Ordering::Relaxed);
}
