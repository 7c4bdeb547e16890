//! The metrics of all targets of a component, with the names that Prometheus has for them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use alloy_formats::telemetry::{Collect, Page, metrics, write_metrics};

use super::fetch::TooLarge;
use super::page::PageError;

metrics! {
    /// The metrics of all targets of a component together.
    #[derive(Debug, Default)]
    pub struct ScrapeMetrics {
        /// Pages scraped.
        pub scrapes: AtomicU64 = counter("alloy_scrape_pages_total"),
        /// Scrapes that brought no page.
        pub failures: AtomicU64 = counter("alloy_scrape_failures_total"),
        /// Samples scraped.
        pub samples: AtomicU64 = counter("alloy_scrape_samples_total"),
        /// Samples that a receiver refused because its WAL was full.
        pub refused_samples: AtomicU64 = counter("alloy_scrape_refused_samples_total"),
        /// Samples left out because their timestamps are more than ten minutes ahead.
        pub ahead: AtomicU64 = counter("prometheus_target_scrapes_sample_out_of_bounds_total"),
        /// Samples left out because their series stand on a page more than once.
        pub repeated: AtomicU64 = counter("prometheus_target_scrapes_sample_duplicate_timestamp_total"),
        /// Slots taken late because their owner was gone.
        pub caught_up: AtomicU64 = counter("alloy_scrape_slots_caught_up_total"),
        /// Slots that nobody took.
        pub missed: AtomicU64 = counter("alloy_scrape_slots_missed_total"),
        /// Pages refused because of sample_limit.
        pub over_sample_limit: AtomicU64 = counter("prometheus_target_scrapes_exceeded_sample_limit_total"),
        /// Pages refused because of body_size_limit.
        pub over_body_size_limit: AtomicU64 = counter("prometheus_target_scrapes_exceeded_body_size_limit_total"),
        /// The times between two scrapes of a target, by the configured interval.
        intervals: Mutex<BTreeMap<Duration, Durations>>,
        /// The times that the component has needed to take over new lists of targets.
        syncs: Mutex<Durations>,
    }
}

/// The sum and the number of durations: a summary without quantiles.
#[derive(Debug, Default, Clone, Copy)]
struct Durations {
    sum: Duration,
    count: u64,
}

impl Durations {
    fn add(&mut self, took: Duration) {
        self.sum += took;
        self.count += 1;
    }

    fn collect(&self, page: &mut Page, name: &str, help: &'static str, labels: &[(&str, &str)]) {
        page.sample(
            (name, "_sum"),
            ("summary", help),
            labels,
            self.sum.as_secs_f64(),
        );
        page.sample(
            (name, "_count"),
            ("summary", help),
            labels,
            self.count as f64,
        );
    }
}

impl ScrapeMetrics {
    /// Records the time between two scrapes of a target. `interval` is the configured one.
    pub(crate) fn interval(&self, interval: Duration, took: Duration) {
        let mut intervals = self
            .intervals
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        intervals.entry(interval).or_default().add(took);
    }

    /// Records the time that a new list of targets has taken.
    pub fn sync(&self, took: Duration) {
        self.syncs
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .add(took);
    }

    /// Counts a page that was refused because it exceeds a limit.
    pub(super) fn refused(&self, error: &anyhow::Error) {
        if error
            .chain()
            .any(|cause| matches!(cause.downcast_ref(), Some(PageError::TooMany(_))))
        {
            self.over_sample_limit.fetch_add(1, Ordering::Relaxed);
        } else if error.chain().any(|cause| cause.is::<TooLarge>()) {
            self.over_body_size_limit.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Writes the metrics. `job` is the name of the scrape job.
    pub fn collect(&self, page: &mut Page, job: &str) {
        Collect::collect(self, page);
        write_metrics! { page,
            /// Samples left out because they are older than others of their series: none, the endpoint
            /// decides.
            counter("prometheus_target_scrapes_sample_out_of_order_total") = 0_u64,
        }
        let intervals = self
            .intervals
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        for (interval, durations) in intervals {
            let help = "Time between two scrapes of a target.";
            let labels = [("interval", &*as_go(interval))];
            durations.collect(
                page,
                "prometheus_target_interval_length_seconds",
                help,
                &labels,
            );
        }
        let help = "Time to take over a new list of targets.";
        let syncs = *self.syncs.lock().unwrap_or_else(PoisonError::into_inner);
        syncs.collect(
            page,
            "prometheus_target_sync_length_seconds",
            help,
            &[("scrape_job", job)],
        );
    }
}

/// Returns a duration as Go writes it, and so Prometheus in the label `interval`: `1m0s`.
fn as_go(duration: Duration) -> String {
    let (seconds, millis) = (duration.as_secs(), duration.subsec_millis());
    match (seconds / 3600, seconds / 60 % 60, seconds % 60) {
        (0, 0, 0) => format!("{millis}ms"),
        (0, 0, _) => format!("{}s", duration.as_secs_f64()),
        (0, minutes, seconds) => format!("{minutes}m{seconds}s"),
        (hours, minutes, seconds) => format!("{hours}h{minutes}m{seconds}s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intervals_are_written_as_prometheus_writes_them() {
        for (millis, text) in [
            (500, "500ms"),
            (1500, "1.5s"),
            (15_000, "15s"),
            (60_000, "1m0s"),
            (3_600_000, "1h0m0s"),
        ] {
            assert_eq!(as_go(Duration::from_millis(millis)), text);
        }
    }

    #[test]
    fn the_metrics_of_grafanas_health_check_are_there() {
        let metrics = ScrapeMetrics::default();
        metrics.interval(Duration::from_secs(60), Duration::from_secs(61));
        metrics.sync(Duration::from_millis(500));
        metrics.refused(&anyhow::Error::new(PageError::TooMany(3)).context("outer"));
        metrics.refused(&TooLarge(3).into());
        let mut page = Page::default();
        metrics.collect(&mut page, "prometheus.scrape.a");
        let text = page.render();
        for line in [
            "prometheus_target_interval_length_seconds_sum{interval=\"1m0s\"} 61",
            "prometheus_target_interval_length_seconds_count{interval=\"1m0s\"} 1",
            "prometheus_target_sync_length_seconds_sum{scrape_job=\"prometheus.scrape.a\"} 0.5",
            "prometheus_target_scrapes_exceeded_sample_limit_total 1",
            "prometheus_target_scrapes_exceeded_body_size_limit_total 1",
        ] {
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
    }
}
