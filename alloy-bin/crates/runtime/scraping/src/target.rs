//! The main loop of a target: it takes slot after slot until it is stopped.

pub(crate) mod given_page;
mod preview;

use std::sync::atomic::Ordering;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use anyhow::bail;
use bytes::Bytes;
use tokio_util::sync::CancellationToken;

pub(crate) use self::preview::preview;
use super::body::Body;
use super::fetch::{Fetcher, TooLarge};
use super::known_series::KnownSeries;
use super::metrics::ScrapeMetrics;
use super::page::{Counts, Found, Reading};
use super::schedule::{Clocks, DueSlot, Schedule, Step, now_ms, past_full_ms};
use super::settings::Settings;
use super::shared_target::{Discard, SharedTarget};
use super::slots::{Slots, Stamp};
use super::spec::Spec;
use super::tick::{Tick, Ticks};
use alloy_component::{ConsumeError, Fanout, Fault, Reason, discard, report};
use alloy_formats::telemetry::{SampleBatch, Work, shared_lane};
use alloy_formats::{Format, TextFormat};
use alloy_ownership::Keeper;
use alloy_system::internal::StatePool;
use alloy_system::memory::Reservation;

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
const MISSED: Fault = Fault::warning(
    "Scrapes missed",
    "scrapes were missed",
    "Check whether an agent was down, scrapes take too long, or the machine is overloaded.",
);
const UNSTEADY: Fault = Fault::warning(
    "Target fails repeatedly",
    "a target fails again and again, with successful scrapes in between",
    "Check the target's load. If its scrapes time out, raise `scrape_timeout`.",
);
/// The number of separate failures in 16 scrapes from which a target is unsteady. A restart causes one.
const UNSTEADY_FAILURES: u32 = 3;
const REPEATED: Reason = Reason::lost(
    "series_repeated",
    "samples are left out: their series stand on the page more than once, and the first counts",
    "Correct the exporter, or the rule that removes the label in which the series differ.",
);

/// The longest time that a running scrape continues when its target has to stop. If the scrape is
/// cut off, the next owner repeats it, so this time is short compared to the deadline of the
/// handover.
const STOP_PATIENCE: Duration = Duration::from_secs(1);
/// The time after which a member that may have lost the target looks again.
const DOUBT_PAUSE: Duration = Duration::from_millis(50);
/// Maximum size of a page that is handed over, in compressed form. It is the maximum size of a
/// key's state without the slot. A series takes 5 to 90 bytes.
const SERIES_BYTES_MAX: usize = 60 * 1024;

/// The ticks of all components, because several usually write to the same WAL.
static TICKS: LazyLock<Ticks> = LazyLock::new(Ticks::default);

/// The state of a target before it is started here.
#[derive(Debug, Default)]
pub struct Before {
    /// The last slot that any owner has taken.
    pub done_ms: Option<i64>,
    /// The series of that slot.
    pub series: Series,
}

/// The source of the series of a target's last slot.
#[derive(Debug, Default)]
pub enum Series {
    /// The series are not known, and end without staleness markers.
    #[default]
    Unknown,
    /// The series come from another agent, in the format of [`Ended::series`].
    Handed(Bytes),
    /// The series come from an earlier run with other settings on this agent. This is rare, and
    /// most runs are long.
    Left(Box<Left>),
}

/// The series of a run that has ended.
pub struct Left(KnownSeries);

impl std::fmt::Debug for Left {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Left").finish_non_exhaustive()
    }
}

/// The final state of a target's run.
pub struct Ended {
    /// The last slot that was taken.
    pub last_slot_ms: Option<i64>,
    /// The last slot before the run began. If none was taken, those after it are due.
    pub(crate) slot_before_ms: i64,
    /// The time of the end, between that slot and the next.
    ended_ms: i64,
    /// True if the staleness markers have been sent.
    pub(crate) has_markers: bool,
    scraper: TargetScraper,
}

impl Ended {
    /// The series of the last slot, for the next owner. `None`: the page is too long to be handed
    /// over.
    pub fn series(&self) -> Option<Vec<u8>> {
        self.scraper.series.hand_over(SERIES_BYTES_MAX)
    }

    /// Does the same as [`Ended::series`] for a page that is too long for a key's state, and moves as an attachment.
    pub(crate) fn long_series(&self) -> Option<Vec<u8>> {
        // Two bytes tell the format.
        self.scraper
            .series
            .hand_over(alloy_ownership::ATTACHMENT_BYTES_MAX - 2)
    }

    /// Creates staleness markers for all series of a target that is removed permanently.
    pub fn farewell(&mut self) -> SampleBatch {
        self.scraper.farewell(self.ended_ms)
    }

    /// Returns the lane of the target's labels.
    pub(crate) fn lane(&self) -> u64 {
        self.scraper.spec.labels.lane()
    }

    /// Returns false if this member cannot tell that the series have ended, because it was stalled or is cut off.
    pub(crate) fn may_end_series(&self) -> bool {
        self.scraper
            .shared
            .as_deref()
            .is_none_or(SharedTarget::may_end_series)
    }

    /// Converts the state for the next run on this agent, with other settings.
    pub fn into_before(self) -> Before {
        let Ended {
            last_slot_ms,
            ended_ms,
            mut scraper,
            ..
        } = self;
        scraper
            .series
            .retire(reading(&scraper.spec, &scraper.settings, ended_ms));
        let series = last_slot_ms.map_or(Series::Unknown, |_| {
            Series::Left(Box::new(Left(scraper.series)))
        });
        Before {
            done_ms: last_slot_ms,
            series,
        }
    }

    /// Converts the state for a target with the same labels and another key. It has other slots, and takes those after
    /// the end of this run.
    pub(crate) fn for_successor(self) -> Before {
        Before {
            done_ms: Some(self.ended_ms),
            ..self.into_before()
        }
    }
}

/// The result of one slot, for the user interface.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The reason why there was no page.
    pub error: Option<String>,
    /// The duration of the request, including reading the page.
    pub duration: Duration,
    /// The number of samples on the page.
    pub samples: usize,
}

/// Scrapes the target in its slots until `stop` is cancelled. `taken` is called for each slot that
/// is done here.
pub fn live(
    spec: Arc<Spec>,
    settings: Arc<Settings>,
    shared: (Fetcher, Fanout<SampleBatch>, Arc<ScrapeMetrics>),
    before: Before,
    taken: impl Fn(i64, Outcome) + Send + Sync,
    stop: CancellationToken,
) -> impl Future<Output = Ended> + Send {
    let (fetcher, receivers, metrics) = shared;
    let shared = (fetcher, receivers, metrics, None);
    live_with(
        spec,
        settings,
        shared,
        before,
        move |slot_ms, outcome, _, _| {
            taken(slot_ms, outcome);
            async {}
        },
        stop,
    )
}

/// Does the same as [`live`]. With a [`Keeper`], the members of a cluster share the target. `taken` also gets the error
/// if the receivers have refused the samples, and the target's series. The target continues when its future has ended.
///
/// Tens of thousands of these futures may wait, so all values are made before the first wait: the future would keep
/// the arguments, too.
pub(crate) fn live_with<F: Future<Output = ()> + Send>(
    spec: Arc<Spec>,
    settings: Arc<Settings>,
    shared: (
        Fetcher,
        Fanout<SampleBatch>,
        Arc<ScrapeMetrics>,
        Option<Keeper>,
    ),
    before: Before,
    taken: impl Fn(i64, Outcome, Option<ConsumeError>, &KnownSeries) -> F + Send + Sync,
    stop: CancellationToken,
) -> impl Future<Output = Ended> + Send {
    let (fetcher, receivers, metrics, keeper) = shared;
    let slots = Slots::new(spec.key, settings.interval.as_millis() as i64);
    let Before { done_ms, series } = before;
    let series = match series {
        Series::Unknown => KnownSeries::default(),
        Series::Handed(series) => KnownSeries::inherit(&series),
        Series::Left(left) => left.0,
    };
    let shared = keeper.map(|keeper| Box::new(SharedTarget::new(spec.key, keeper)));
    let mut scraper = TargetScraper {
        series,
        shared,
        ..TargetScraper::new(spec, settings, fetcher, receivers, metrics)
    };
    let began = Clocks::read();
    let slot_before_ms = slots.last(began.wall_ms);
    let mut schedule = Schedule::new(slots, done_ms, began);
    let mut last_slot_ms = done_ms;
    let mut last_time_ms = done_ms;
    let mut earliest_ms = done_ms.map_or(i64::MIN, |done_ms| slots.after(done_ms));
    async move {
        while let Some(DueSlot {
            slot_ms,
            time_ms,
            is_late,
            missed,
        }) = next_due_slot(&mut schedule, &stop).await
        {
            if scraper
                .shared
                .as_ref()
                .is_some_and(|shared| !shared.may_act())
            {
                // The target is about to be stopped.
                let _ = Box::pin(tokio::time::timeout(DOUBT_PAUSE, stop.cancelled())).await;
                continue;
            }
            scraper
                .metrics
                .missed
                .fetch_add(missed as u64, Ordering::Relaxed);
            if missed > 0 {
                report(&MISSED, format_args!("{missed} of {}", scraper.spec.name));
            }
            scraper
                .metrics
                .caught_up
                .fetch_add(u64::from(is_late), Ordering::Relaxed);
            // The future is allocated on the heap while the scrape runs: the state of a request has
            // several KiB, and most targets wait most of the time.
            let noting =
                match Box::pin(scraper.scrape(slots.stamp(time_ms, earliest_ms).time_ms, &stop))
                    .await
                {
                    Ok((outcome, refusal)) => {
                        let Stamp {
                            time_ms,
                            done_ms,
                            next_earliest_ms,
                        } = slots.stamp(time_ms, earliest_ms);
                        if let Some(passed_ms) =
                            last_time_ms.and_then(|last| u64::try_from(time_ms - last).ok())
                        {
                            scraper.metrics.interval(
                                scraper.settings.interval,
                                Duration::from_millis(passed_ms),
                            );
                        }
                        (last_slot_ms, last_time_ms) = (Some(done_ms), Some(time_ms));
                        earliest_ms = next_earliest_ms;
                        taken(done_ms, outcome, refusal, &scraper.series)
                    }
                    Err(Discard::Repeat) => continue,
                    Err(Discard::Skip) => {
                        schedule.done(slots.last(now_ms()).max(slot_ms), Clocks::read());
                        continue;
                    }
                };
            schedule.done(slot_ms, Clocks::read());
            noting.await;
        }
        let ended_ms = match (last_slot_ms, last_time_ms) {
            (Some(slot_ms), Some(time_ms)) => slots.end(slot_ms, now_ms()).max(time_ms + 1),
            _ => now_ms(),
        };
        if scraper
            .shared
            .as_ref()
            .is_some_and(|shared| shared.was_replaced())
        {
            // The last slot can be ahead of this member's clock.
            last_slot_ms = last_slot_ms.max(Some(slots.last(now_ms())));
        }
        Ended {
            last_slot_ms,
            slot_before_ms,
            ended_ms,
            has_markers: false,
            scraper,
        }
    }
}

/// Creates the staleness markers of a shared target that has ended together with its owner. `copy` has its series.
pub(crate) fn farewell_of_copy(
    spec: &Spec,
    settings: &Settings,
    copy: &[u8],
    at_ms: i64,
) -> SampleBatch {
    let mut batch = KnownSeries::inherit(copy).end_all(reading(spec, settings, at_ms));
    batch.set_lane(shared_lane(spec.labels.lane()));
    batch.set_source(spec.key);
    batch
}

/// Waits until a running scrape has to end because its target is stopped.
async fn cut_off(stop: &CancellationToken) {
    stop.cancelled().await;
    tokio::time::sleep(STOP_PATIENCE).await;
}

/// Waits for the next slot. `None`: the target was stopped before it.
async fn next_due_slot(schedule: &mut Schedule, stop: &CancellationToken) -> Option<DueSlot> {
    while !stop.is_cancelled() {
        match schedule.look(Clocks::read()) {
            Step::Take(due) => return Some(due),
            Step::Wait(wait) => {
                // Scrapes that begin in the same millisecond wake the agent once.
                let wait = wait.saturating_sub(past_full_ms());
                let _ = tokio::time::timeout(wait, stop.cancelled()).await;
            }
        }
    }
    None
}

/// Scrapes the target once outside its slots and discards the result. Returns true if this agent
/// can scrape it.
pub async fn can_scrape(spec: Arc<Spec>, settings: Arc<Settings>, fetcher: Fetcher) -> bool {
    let mut scraper = TargetScraper::new(
        spec,
        settings,
        fetcher,
        Fanout::new(Vec::new()),
        Arc::default(),
    );
    Box::pin(scraper.page(now_ms(), &mut Counts::default()))
        .await
        .is_ok()
}

struct TargetScraper {
    spec: Arc<Spec>,
    settings: Arc<Settings>,
    fetcher: Fetcher,
    receivers: Fanout<SampleBatch>,
    metrics: Arc<ScrapeMetrics>,
    series: KnownSeries,
    /// Set if the members of a cluster share the target.
    shared: Option<Box<SharedTarget>>,
    failing: bool,
    /// True if the next scrape takes part in a [`Tick`].
    joins_tick: bool,
    /// One bit for each of the last scrapes, which is set if it failed and the one before did not.
    new_failures: u16,
    /// The size of the last page as it was received.
    received_bytes: u32,
    /// The memory for the samples of the page that was just read. The box keeps a waiting target small.
    memory: Option<Box<Reservation>>,
}

impl TargetScraper {
    fn new(
        spec: Arc<Spec>,
        settings: Arc<Settings>,
        fetcher: Fetcher,
        receivers: Fanout<SampleBatch>,
        metrics: Arc<ScrapeMetrics>,
    ) -> Self {
        TargetScraper {
            spec,
            settings,
            fetcher,
            receivers,
            metrics,
            series: KnownSeries::default(),
            shared: None,
            memory: None,
            failing: false,
            joins_tick: false,
            new_failures: 0,
            received_bytes: 0,
        }
    }

    /// Takes one slot. Series such as `up` are written unless the result is discarded. `time_ms` is the time of all
    /// samples without their own. The result contains the error of receivers that refuse the samples.
    async fn scrape(
        &mut self,
        time_ms: i64,
        stop: &CancellationToken,
    ) -> Result<(Outcome, Option<ConsumeError>), Discard> {
        let started = Instant::now();
        if let Some(shared) = &mut self.shared {
            shared.begin();
        }
        let mut work = Work::begin("scrape");
        work.set("url.full", &self.spec.name);
        let mut counts = Counts::default();
        // IMPORTANT: a stop ends only this part. Once the receivers may have the samples, the slot has to count as taken.
        let checked = tokio::select! {
            checked = self.checked_page(time_ms, started, &mut counts) => checked,
            () = cut_off(stop) => Err(Discard::Repeat),
        };
        let memory = self.memory.take();
        let (scraped, duration) = checked?;
        self.note(scraped.as_ref().err());
        let up = if scraped.is_ok() { 1.0 } else { 0.0 };
        let wrong = scraped.as_ref().err().map(|error| format!("{error:#}"));
        let (scraped, body_bytes) = match scraped {
            Ok((scraped, body_bytes)) => (Some(scraped), body_bytes as f64),
            // Prometheus marks a page that was too large in the same way.
            Err(error) => (None, if error.is::<TooLarge>() { -1.0 } else { 0.0 }),
        };
        if let Some(wrong) = &wrong {
            work.failed(wrong);
        }
        self.note_left_out(counts);
        let pass_on = async {
            let (batch, samples) = self.batch(
                scraped,
                time_ms,
                counts,
                [duration.as_secs_f64(), up, body_bytes],
            );
            let refusal = self.receivers.offer(&batch).await.err();
            match refusal {
                Some(_) => self.series.owe_markers(&batch),
                None => self.send_owed_markers(&batch, time_ms).await,
            }
            (refusal, samples, batch.len())
        };
        let (refusal, samples, offered) = {
            // Each future that takes this one by value would have room for a copy of it.
            let pass_on = std::pin::pin!(pass_on);
            match &memory {
                Some(memory) => memory.process(pass_on).await,
                None => pass_on.await,
            }
        };
        work.set("alloy.samples", samples);
        if let Some(error) = &refusal {
            self.metrics
                .refused_samples
                .fetch_add(offered as u64, Ordering::Relaxed);
            tracing::debug!(target = %self.spec.name, %error, "samples were refused");
        }
        self.metrics
            .samples
            .fetch_add(samples as u64, Ordering::Relaxed);
        let error = wrong.or_else(|| {
            refusal
                .as_ref()
                .map(|error| format!("the samples were refused: {error}"))
        });
        Ok((
            Outcome {
                error,
                duration,
                samples: counts.scraped,
            },
            refusal,
        ))
    }

    /// Sends the markers of batches that were refused, after the receivers have taken one again.
    async fn send_owed_markers(&mut self, taken: &SampleBatch, time_ms: i64) {
        let mut markers = SampleBatch::new(self.lane());
        self.series.add_owed_markers(taken, time_ms, &mut markers);
        // Receivers expect the series of the last page under the target's own key.
        markers.set_source(!self.spec.key);
        if !markers.is_empty() && self.receivers.offer(&markers).await.is_err() {
            self.series.owe_markers(&markers);
        }
    }

    /// Compares the page with the last one. Returns a batch with its samples, the markers and the agent's own series, and
    /// the number of samples that are from the page.
    fn batch(
        &mut self,
        page: Option<Found>,
        time_ms: i64,
        counts: Counts,
        [duration_s, up, body_bytes]: [f64; 3],
    ) -> (SampleBatch, usize) {
        let reading = reading(&self.spec, &self.settings, time_ms);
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
        let mut batch = followed.into_batch(&own, reading);
        batch.set_lane(self.lane());
        batch.set_source(self.spec.key);
        (batch, samples)
    }

    /// Returns the result of [`TargetScraper::page`] and its duration, unless this member must not write it.
    async fn checked_page(
        &mut self,
        time_ms: i64,
        started: Instant,
        counts: &mut Counts,
    ) -> Result<(anyhow::Result<(Found, usize)>, Duration), Discard> {
        let interval = self.settings.interval;
        let tick = self.joins_tick.then(|| TICKS.join(interval));
        let scraped = match self.shared.as_deref().map(SharedTarget::reconnected) {
            Some(reconnected) => tokio::select! {
                scraped = self.page(time_ms, counts) => scraped,
                () = reconnected => return Err(Discard::Skip),
            },
            None => self.page(time_ms, counts).await,
        };
        let duration = started.elapsed();
        self.joins_tick = scraped.is_ok() && Tick::admits(duration, counts.scraped, interval);
        // IMPORTANT: the checks below come after the wait, in which the member may lose the target.
        if let Some(tick) = tick.filter(|_| self.joins_tick) {
            tick.wait_for_others(interval).await;
        }
        match (&mut self.shared, &scraped) {
            (Some(shared), Ok(_)) => shared.check_success(started).await?,
            (Some(shared), Err(_)) if self.failing => shared.check_repeated_failure(started)?,
            (Some(shared), Err(_)) => shared.check_first_failure(started).await?,
            (None, _) => {}
        }
        Ok((scraped, duration))
    }

    /// Returns the lane of the target's batches. A shared lane keeps its order when the target moves.
    fn lane(&self) -> u64 {
        let lane = self.spec.labels.lane();
        if self.shared.is_some() {
            shared_lane(lane)
        } else {
            lane
        }
    }

    /// Returns the samples of the target's page, and the number of bytes of the decompressed page.
    async fn page(&mut self, time_ms: i64, counts: &mut Counts) -> anyhow::Result<(Found, usize)> {
        if let Some(refusal) = &self.settings.refusal {
            bail!("{refusal}");
        }
        let url = self.spec.url.as_ref().map_err(Clone::clone)?;
        let Settings { accept, limits, .. } = &*self.settings;
        let fetched = self
            .fetcher
            .fetch_again(url, accept, limits, self.received_bytes as usize)
            .await?;
        self.received_bytes = u32::try_from(fetched.received_bytes()).unwrap_or(u32::MAX);
        let content_type = fetched.content_type.as_deref();
        let reading = reading(&self.spec, &self.settings, time_ms);
        let read = |page: &mut Body<'_>| {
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
            self.series.check_room(&found, StatePool::shared())?;
            Ok((found, page.page_bytes))
        };
        let (read, memory) = fetched
            .with_page(self.spec.labels.bytes(), self.series.lines(), read)
            .await?;
        self.memory = Some(Box::new(memory));
        Ok(read)
    }

    /// Creates staleness markers for all series that the target had.
    fn farewell(&mut self, at_ms: i64) -> SampleBatch {
        let mut batch = self
            .series
            .end_all(reading(&self.spec, &self.settings, at_ms));
        batch.set_lane(self.lane());
        batch.set_source(self.spec.key);
        batch
    }

    /// Counts the failure, and logs only when a target begins to fail and when it can be scraped
    /// again.
    fn note(&mut self, error: Option<&anyhow::Error>) {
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
    fn note_left_out(&mut self, counts: Counts) {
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

/// The parameters for reading the target's pages. The format is replaced by that of each page.
fn reading<'a>(spec: &'a Spec, settings: &'a Settings, time_ms: i64) -> Reading<'a> {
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

#[cfg(test)]
mod tests;
