//! Turns the pages of one target into batches, and reports what is wrong with them.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::page_request::PageRequest;
use crate::body::Body;
use crate::fetch::{Fetched, Fetcher, in_time};
use crate::known_series::KnownSeries;
use crate::metrics::ScrapeMetrics;
use crate::page::{Counts, Found, Reading};
use crate::policy::MetadataAudience;
use crate::reducer::{Arrival, BatchKind, Reducer, ScrapeResult, Start, TargetReducer};
use crate::schedule::now_ms;
use crate::settings::Settings;
use crate::shared_target::SharedTarget;
use crate::spec::Spec;
use alloy_formats::telemetry::{SampleBatch, shared_lane};
use alloy_formats::{ByHash, Format, TextFormat};
use alloy_system::memory::{Reservation, StatePool};
use alloy_system::{Fault, Reason, discard, report};

const AHEAD: Reason = Reason::lost(
    "timestamp_ahead",
    "samples are left out: their timestamps are more than ten minutes ahead",
    "Correct the target's clock, or set `honor_timestamps = false`.",
);
const BEHIND: Fault = Fault::notice(
    "Old timestamps",
    "all timestamps on a target's page are old or frozen, and queries for the present miss samples that are five minutes old",
    "Correct the exporter or its clock, or set `honor_timestamps = false`, unless it reports the past on purpose.",
);
/// The age from which timestamps are listed. Pages from a cache, and from federation, are usually younger.
const BEHIND_MS_MIN: i64 = 75_000;
const UNSTEADY: Fault = Fault::warning(
    "Target fails repeatedly",
    "a target fails again and again, with successful scrapes in between",
    "Check the target's load. If its scrapes time out, raise `scrape_timeout`.",
);
/// The number of separate failures in 16 scrapes from which a target is unsteady. A restart causes one.
const UNSTEADY_FAILURES: u32 = 3;
const REPEATED: Reason = Reason::lost(
    "series_repeated",
    "samples are left out: their series occur more than once in a scrape, and only the first sample is kept",
    "Correct the exporter, or the rule that removes the label in which the series differ.",
);

/// The series of a target, and the settings with which its pages are read.
pub(super) struct TargetScraper {
    pub(super) spec: Arc<Spec>,
    pub(super) settings: Arc<Settings>,
    pub(super) request: Arc<PageRequest>,
    pub(super) metrics: Arc<ScrapeMetrics>,
    pub(super) series: KnownSeries,
    /// Set if the members of a cluster share the target.
    pub(super) shared: Option<Box<SharedTarget>>,
    /// Set if the component has sums or budgets.
    pub(super) reducer: Option<Box<dyn TargetReducer>>,
    /// True if the reducer needs the types of metrics, and their times of creation.
    has_sums: bool,
    /// False if the receivers are known to do without the types of metrics, which saves reading them.
    pub(super) receivers_need_types: bool,
    failing: bool,
    /// One bit for each of the last scrapes, which is set if it failed and the one before did not.
    new_failures: u16,
}

/// A page that was read.
pub(super) struct ReadPage {
    pub(super) found: Found,
    /// The size of the decompressed page.
    pub(super) bytes: usize,
    /// The memory for its samples.
    pub(super) memory: Reservation,
}

impl TargetScraper {
    pub(super) fn new(
        spec: Arc<Spec>,
        settings: Arc<Settings>,
        fetcher: Fetcher,
        metrics: Arc<ScrapeMetrics>,
    ) -> Self {
        TargetScraper {
            request: Arc::new(PageRequest::new(spec.clone(), settings.clone(), fetcher)),
            spec,
            settings,
            metrics,
            series: KnownSeries::default(),
            shared: None,
            reducer: None,
            has_sums: false,
            receivers_need_types: true,
            failing: false,
            new_failures: 0,
        }
    }

    /// Passes all further batches through a reducer. `state` is that of the last run, unless it is in the inherited page.
    pub(super) fn start_reducer(
        &mut self,
        reducer: &dyn Reducer,
        state: Option<Vec<u8>>,
        arrival: Arrival,
    ) {
        let reading = reading(&self.spec, &self.settings, now_ms());
        let (series, handed) = self.series.last_page(reading);
        self.reducer = Some(reducer.start(Start {
            key: self.spec.key,
            labels: &self.spec.labels,
            interval: self.settings.interval,
            own: self.own_fingerprints(),
            audience: self.settings.policy.audience,
            series,
            state: state.or(handed),
            arrival,
        }));
        self.read_types_for(reducer);
    }

    /// Adds series that another member has written. They end unless the next page has them.
    pub(super) fn add_series(&mut self, handed: &[u8]) {
        let reading = reading(&self.spec, &self.settings, now_ms());
        self.series.add(handed, reading);
    }

    /// Makes the batches have the metadata of their pages, if the reducer needs it.
    pub(super) fn read_types_for(&mut self, reducer: &dyn Reducer) {
        self.has_sums = reducer.has_sums();
    }

    pub(super) fn own_fingerprints(&self) -> Vec<u64> {
        let reading = reading(&self.spec, &self.settings, 0);
        reading.fingerprints_of(reading.own)
    }

    /// Returns true if the last scrape that was written has failed.
    pub(super) fn is_failing(&self) -> bool {
        self.failing
    }

    /// Fetches and reads the page once, outside the target's slots.
    pub(super) async fn page(&self, time_ms: i64, counts: &mut Counts) -> anyhow::Result<ReadPage> {
        let limits = &self.settings.limits;
        let fetched = in_time(limits, Duration::ZERO, self.request.send()).await??;
        self.read(&fetched, time_ms, counts).await
    }

    /// Reads a page. This may wait for memory, or for a thread that does heavy work.
    pub(super) async fn read(
        &self,
        fetched: &Fetched,
        time_ms: i64,
        counts: &mut Counts,
    ) -> anyhow::Result<ReadPage> {
        let parse = |page: &mut Body<'_>| self.parse(fetched, page, time_ms, counts);
        let ((found, bytes), memory) = fetched
            .with_page(self.spec.labels.bytes(), self.series.lines(), parse)
            .await?;
        Ok(ReadPage {
            found,
            bytes,
            memory,
        })
    }

    /// Reads a valid page whose samples take at most `bytes_max` of memory, if that is free now.
    pub(super) fn read_small(
        &self,
        fetched: &Fetched,
        time_ms: i64,
        counts: &mut Counts,
        bytes_max: usize,
    ) -> Option<ReadPage> {
        let parse = |page: &mut Body<'_>| self.parse(fetched, page, time_ms, counts);
        let ((found, bytes), memory) =
            fetched.with_small_page(self.spec.labels.bytes(), bytes_max, parse)?;
        Some(ReadPage {
            found,
            bytes,
            memory,
        })
    }

    /// Returns the samples of a page and its size, without changing the known series.
    fn parse(
        &self,
        fetched: &Fetched,
        page: &mut Body<'_>,
        time_ms: i64,
        counts: &mut Counts,
    ) -> anyhow::Result<(Found, usize)> {
        let reading = self.page_reading(time_ms);
        let content_type = fetched.content_type.as_deref();
        let format = Format::from_content_type(content_type, self.settings.fallback);
        let format = format.or_else(|error| {
            // An empty answer needs no content type.
            page.read(&mut |part| Ok(part.bytes.len()))?;
            anyhow::ensure!(page.page_bytes == 0, error);
            Ok(reading.format)
        })?;
        let found = self
            .series
            .read(page, Reading { format, ..reading }, counts)?;
        self.check_room(&found)?;
        Ok((found, page.page_bytes))
    }

    /// Refuses a page with more series than the last one, if there is no memory for them.
    pub(super) fn check_room(&self, found: &Found) -> anyhow::Result<()> {
        self.series.check_room(found, StatePool::shared())?;
        match (
            &self.reducer,
            found.samples.checked_sub(self.series.lines()),
        ) {
            (Some(reducer), Some(added @ 1..)) => reducer.check_room(added),
            _ => Ok(()),
        }
    }

    /// Returns the parameters for reading a page that this target has answered with.
    pub(super) fn page_reading(&self, time_ms: i64) -> Reading<'_> {
        let mut reading = reading(&self.spec, &self.settings, time_ms);
        let is_wanted = match reading.policy.audience {
            MetadataAudience::Nobody => false,
            MetadataAudience::Otlp => self.receivers_need_types,
            MetadataAudience::All => true,
        };
        reading.policy.metadata = is_wanted || self.has_sums;
        reading.policy.creations = self.has_sums;
        reading
    }

    /// Compares the page with the last one. Returns a batch with its samples, the markers and the agent's own series, and
    /// the number of samples that are from the page.
    pub(super) fn batch(
        &mut self,
        mut page: Option<Found>,
        time_ms: i64,
        counts: Counts,
        [duration_s, up, body_bytes]: [f64; 3],
    ) -> (SampleBatch, usize) {
        let reading = reading(&self.spec, &self.settings, time_ms);
        let (kind, created_ms) = match &mut page {
            Some(page) => (BatchKind::Page, std::mem::take(&mut page.created_ms)),
            None => (BatchKind::Failure, ByHash::default()),
        };
        let followed = self.series.follow(page, reading);
        let samples = followed.samples;
        // The order is that of `Settings::own_series`.
        let own = [
            duration_s,
            counts.relabeled as f64,
            counts.scraped as f64,
            followed.added as f64,
            up,
            body_bytes,
            self.settings.policy.sample_limit as f64,
            self.settings.limits.timeout.as_secs_f64(),
        ];
        let batch = followed.into_batch(&own, reading);
        let result = ScrapeResult {
            time_ms,
            kind,
            created_ms: &created_ms,
        };
        (self.finish(batch, result), samples)
    }

    /// Passes a batch through the reducer, and gives it the target's lane.
    fn finish(&mut self, mut batch: SampleBatch, result: ScrapeResult<'_>) -> SampleBatch {
        if let Some(reducer) = &mut self.reducer {
            batch = reducer.reduce(&batch, result);
            if result.kind == BatchKind::Failure
                && self.shared.as_deref().is_some_and(SharedTarget::is_cut_off)
            {
                reducer.forget_values();
            }
        }
        batch.set_lane(self.lane());
        batch.set_source(self.spec.key);
        batch
    }

    /// Returns the lane of the target's batches. A shared lane keeps its order when the target moves.
    pub(super) fn lane(&self) -> u64 {
        let lane = self.spec.labels.lane();
        if self.shared.is_some() {
            shared_lane(lane)
        } else {
            lane
        }
    }

    /// Creates staleness markers for all series that the target had.
    pub(super) fn farewell(&mut self, at_ms: i64) -> SampleBatch {
        let batch = self
            .series
            .end_all(reading(&self.spec, &self.settings, at_ms));
        self.finish(
            batch,
            ScrapeResult {
                time_ms: at_ms,
                kind: BatchKind::Removal,
                created_ms: &ByHash::default(),
            },
        )
    }

    /// Counts the failure, and logs only when a target begins to fail and when it can be scraped
    /// again.
    pub(super) fn note(&mut self, error: Option<&anyhow::Error>) {
        self.new_failures = self.new_failures << 1 | u16::from(error.is_some() && !self.failing);
        match error {
            Some(error) => {
                self.metrics.failures.fetch_add(1, Ordering::Relaxed);
                self.metrics.refused(error);
                if !self.failing {
                    tracing::warn!(problem = false, target = %self.spec.name, error = format!("{error:#}"), "a target cannot be scraped");
                    if self.new_failures.count_ones() >= UNSTEADY_FAILURES {
                        report(&UNSTEADY, format_args!("{}: {error:#}", self.spec.name));
                    }
                }
            }
            None => {
                self.metrics.scrapes.fetch_add(1, Ordering::Relaxed);
                if self.failing {
                    tracing::info!(target = %self.spec.name, "a target can be scraped again");
                }
            }
        }
        self.failing = error.is_some();
    }

    /// Discards the samples that were left out.
    pub(super) fn note_left_out(&mut self, counts: Counts) {
        let Counts {
            ahead, repeated, ..
        } = counts;
        self.metrics
            .ahead
            .fetch_add(ahead as u64, Ordering::Relaxed);
        self.metrics
            .repeated
            .fetch_add(repeated as u64, Ordering::Relaxed);
        for (reason, samples) in [(&AHEAD, ahead), (&REPEATED, repeated)] {
            if samples > 0 {
                discard(reason, samples as u64, &self.spec.name);
            }
        }
        if let Some(age_ms @ BEHIND_MS_MIN..) = counts.least_age_ms {
            let (name, age_s) = (&self.spec.name, age_ms / 1000);
            report(&BEHIND, format_args!("{name}: the newest is {age_s} s old"));
        }
    }
}

/// Scrapes the target once outside its slots and discards the result. Returns true if this agent
/// can scrape it.
pub(crate) async fn can_scrape(spec: Arc<Spec>, settings: Arc<Settings>, fetcher: Fetcher) -> bool {
    let scraper = TargetScraper::new(spec, settings, fetcher, Arc::default());
    Box::pin(scraper.page(now_ms(), &mut Counts::default()))
        .await
        .is_ok()
}

/// Creates the staleness markers of a shared target that has ended together with its owner. `copy` has its series.
pub(crate) fn markers_of_copy(
    spec: Arc<Spec>,
    (settings, fetcher): (Arc<Settings>, Fetcher),
    reducer: Option<&dyn Reducer>,
    copy: &[u8],
    at_ms: i64,
) -> SampleBatch {
    let mut scraper = TargetScraper::new(spec, settings, fetcher, Arc::default());
    scraper.series = KnownSeries::inherit(copy);
    if let Some(reducer) = reducer {
        scraper.start_reducer(reducer, None, Arrival::Orphaned);
    }
    let mut batch = scraper.farewell(at_ms);
    batch.set_lane(shared_lane(batch.lane()));
    batch
}

/// The parameters for reading the target's pages. The format is replaced by that of each page.
pub(super) fn reading<'a>(spec: &'a Spec, settings: &'a Settings, time_ms: i64) -> Reading<'a> {
    Reading {
        target: &spec.labels,
        format: Format::Text(TextFormat::Prometheus),
        policy: settings.policy,
        rules: &settings.rules,
        own: settings.own_series(),
        lane: spec.key,
        time_ms,
    }
}
