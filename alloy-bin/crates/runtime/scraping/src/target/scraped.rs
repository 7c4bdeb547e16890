//! Passes the results of scrapes on to their receivers, and notes that their slots are taken.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::target_scraper::ReadPage;
use super::{Cost, Target, Targets};
use crate::fetch::TooLarge;
use crate::known_series::KnownSeries;
use crate::page::{Counts, Found};
use crate::reducer::TargetReducer;
use crate::schedule::Clocks;
use crate::settings::Settings;
use crate::slots::Stamp;
use crate::spec::Spec;
use alloy_component::ConsumeError;
use alloy_formats::telemetry::{SampleBatch, Work};
use alloy_system::memory::Reservation;

/// The result of one slot, for the user interface.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The reason why there was no page.
    pub error: Option<String>,
    /// The duration of the request, including reading the page.
    pub duration: Duration,
    /// The number of samples on the page.
    pub samples: usize,
    /// The number of samples that no rule has dropped on their way, with `up` and the like.
    pub samples_sent: u64,
}

/// Gets the slots of a tick when their samples have been passed on.
pub(crate) type NoteSlots = dyn Fn(Vec<TakenSlot<'_>>) + Send + Sync;

/// A slot whose samples were passed on.
pub(crate) struct TakenSlot<'a> {
    pub(crate) spec: &'a Spec,
    pub(crate) settings: &'a Settings,
    pub(crate) series: &'a KnownSeries,
    pub(crate) reducer: Option<&'a dyn TargetReducer>,
    /// The time that counts as the target's last slot.
    pub(crate) slot_ms: i64,
    pub(crate) outcome: Outcome,
    /// True if the receivers have refused the samples.
    pub(crate) is_refused: bool,
    /// The number of failed scrapes since the last success, without those whose samples were refused.
    pub(crate) failures: u32,
}

/// A slot that has begun.
pub(super) struct Slot {
    pub(super) target: Box<Target>,
    pub(super) slot_ms: i64,
    pub(super) stamp: Stamp,
    pub(super) work: Work,
}

/// The samples of a page, or the reason why there are none.
pub(crate) struct Reply {
    pub(super) page: anyhow::Result<ReadPage>,
    pub(super) counts: Counts,
    /// The time for the request and for reading, without the wait for other scrapes.
    pub(super) duration: Duration,
}

/// A scrape whose result will be written.
pub(crate) struct Scraped {
    slot: Slot,
    /// The samples of the page, until they are in a batch.
    found: Option<Found>,
    /// The value of `scrape_body_size_bytes`.
    body_bytes: f64,
    counts: Counts,
    /// The number of samples in the batch that are from the page.
    samples: usize,
    outcome: Outcome,
    is_refused: bool,
    memory: Option<Reservation>,
}

impl Scraped {
    /// Counts and reports the result.
    pub(super) fn new(mut slot: Slot, reply: Reply) -> Self {
        let Reply {
            page,
            counts,
            duration,
        } = reply;
        slot.target.scraper.note(page.as_ref().err());
        slot.target.scraper.note_left_out(counts);
        slot.target.last_cost = page
            .as_ref()
            .ok()
            .map(|page| Cost::new(duration, page.memory.bytes()));
        let error = page.as_ref().err().map(|error| format!("{error:#}"));
        if let Some(error) = &error {
            slot.work.failed(error);
        }
        let (found, body_bytes, memory) = match page {
            Ok(page) => (Some(page.found), page.bytes as f64, Some(page.memory)),
            // Prometheus marks a page that was too large in the same way.
            Err(error) if error.is::<TooLarge>() => (None, -1.0, None),
            Err(_) => (None, 0.0, None),
        };
        Scraped {
            slot,
            found,
            body_bytes,
            counts,
            samples: 0,
            outcome: Outcome {
                error,
                duration,
                samples: counts.scraped,
                samples_sent: 0,
            },
            is_refused: false,
            memory,
        }
    }

    /// Returns the memory that the samples take.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.memory.as_ref().map_or(0, Reservation::bytes)
    }

    /// Passes on the samples of one scrape. A large page gets a thread for heavy work.
    pub(crate) async fn pass_on_alone(mut self, note: &NoteSlots) -> Targets {
        let memory = self.memory.take();
        let passing = std::pin::pin!(Scraped::pass_on(vec![self], note));
        match &memory {
            Some(memory) => memory.process(passing).await,
            None => passing.await,
        }
    }

    /// Passes on the samples of scrapes that have the same receivers, and returns their targets.
    pub(crate) async fn pass_on(mut all: Vec<Scraped>, note: &NoteSlots) -> Targets {
        let batches: Vec<SampleBatch> = all.iter_mut().map(Scraped::batch).collect();
        let Some(first) = all.first() else {
            return Targets::new();
        };
        let results = first.slot.target.receivers.offer_all(&batches).await;
        for ((scraped, batch), result) in all.iter_mut().zip(batches).zip(results) {
            match result {
                Ok(arrived) => {
                    scraped.outcome.samples_sent = arrived.min(batch.len() as u64);
                    scraped.send_owed_markers(&batch).await;
                }
                Err(error) => scraped.note_refusal(&batch, &error),
            }
        }
        let now = Clocks::read();
        note(all.iter_mut().map(|one| one.finish(now)).collect());
        let mut targets = Targets::with_capacity(all.len());
        targets.extend(all.into_iter().map(|one| one.slot.target));
        targets
    }

    /// Returns the samples of the page, its staleness markers, and series such as `up`.
    fn batch(&mut self) -> SampleBatch {
        let up = if self.found.is_some() { 1.0 } else { 0.0 };
        let own = [self.outcome.duration.as_secs_f64(), up, self.body_bytes];
        let (scraper, time_ms) = (&mut self.slot.target.scraper, self.slot.stamp.time_ms);
        let (batch, samples) = scraper.batch(self.found.take(), time_ms, self.counts, own);
        self.samples = samples;
        batch
    }

    /// Sends the markers of batches that were refused, after the receivers have taken one again.
    async fn send_owed_markers(&mut self, taken: &SampleBatch) {
        let Target {
            scraper, receivers, ..
        } = &mut *self.slot.target;
        if !scraper.series.owes_markers() {
            return;
        }
        let (mut markers, time_ms) = (SampleBatch::new(scraper.lane()), self.slot.stamp.time_ms);
        scraper
            .series
            .add_owed_markers(taken, time_ms, &mut markers);
        // Receivers expect the series of the last page under the target's own key.
        markers.set_source(!scraper.spec.key);
        // The box keeps the future of a tick small.
        if !markers.is_empty() && Box::pin(receivers.offer(&markers)).await.is_err() {
            scraper.series.owe_markers(&markers);
        }
    }

    fn note_refusal(&mut self, batch: &SampleBatch, error: &ConsumeError) {
        let scraper = &mut self.slot.target.scraper;
        scraper.series.owe_markers(batch);
        let refused = &scraper.metrics.refused_samples;
        refused.fetch_add(batch.len() as u64, Ordering::Relaxed);
        tracing::debug!(target = %scraper.spec.name, %error, "samples were refused");
        self.is_refused = true;
        self.outcome
            .error
            .get_or_insert_with(|| format!("the samples were refused: {error}"));
    }

    /// Moves the target on to its next slot.
    fn finish(&mut self, now: Clocks) -> TakenSlot<'_> {
        let Slot {
            target,
            slot_ms,
            stamp,
            work,
        } = &mut self.slot;
        work.set("alloy.samples", self.samples);
        let samples = &target.scraper.metrics.samples;
        samples.fetch_add(self.samples as u64, Ordering::Relaxed);
        target.finish_slot(*slot_ms, *stamp, now);
        if self.outcome.error.is_none() {
            target.failures = 0;
        } else if !self.is_refused {
            target.failures = target.failures.saturating_add(1);
        }
        TakenSlot {
            spec: &target.scraper.spec,
            settings: &target.scraper.settings,
            series: &target.scraper.series,
            reducer: target.scraper.reducer.as_deref(),
            slot_ms: stamp.done_ms,
            outcome: std::mem::take(&mut self.outcome),
            is_refused: self.is_refused,
            failures: target.failures,
        }
    }
}
