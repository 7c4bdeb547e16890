//! Recognizes pages with the series of the page before, which most pages have. Of these only the values are read, and
//! the receivers get them without labels, unless they need them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::known_pages::KnownPage;
use super::page::{AHEAD_MS_MAX, Reading};
use super::policy::TimestampPolicy;
use super::staleness::LastPage;
use alloy_formats::Format;
use alloy_formats::telemetry::{ReadSeries, SampleBatch, SeriesId};

/// The time after which a page is read whole again, because receivers forget the metadata of its families.
const WHOLE_AFTER_MS: i64 = 10 * 60 * 1000;
/// Maximum number of pages that are read whole before the next outline is made.
const WHOLE_PAGES: u32 = 100;
/// An outline is worth its cost if it serves this number of pages.
const WORTH_PAGES: u32 = 4;

/// The series of a target's last page, if the next page may have the same ones.
#[derive(Default)]
pub(super) struct KnownSeries {
    known: Option<LastSeries>,
    /// Number of pages that are read whole before the next outline is made.
    wait: u32,
    /// The value of `wait` after an outline that was not worth its cost.
    next_wait: u32,
}

struct LastSeries {
    page: Arc<KnownPage>,
    series: SeriesId,
    read: ReadSeries,
    /// Set when somebody reads the labels.
    was_read: Arc<AtomicBool>,
    since_ms: i64,
    /// Number of pages that were read with the outline.
    pages: u32,
}

/// The samples of a page with known series.
pub(super) struct Points {
    /// The times and values, in the order of the page.
    pub(super) points: Vec<(i64, f64)>,
    series: SeriesId,
    read: ReadSeries,
}

impl Points {
    /// Returns the batch for the receivers. `points` have been completed by those of the agent's own series.
    pub(super) fn into_batch(self, lane: u64) -> SampleBatch {
        SampleBatch::again(lane, self.series, self.points, self.read)
    }
}

impl KnownSeries {
    /// Returns a value with which every page is read whole.
    #[cfg(test)]
    pub(super) fn off() -> Self {
        KnownSeries { wait: u32::MAX, ..KnownSeries::default() }
    }

    /// Undoes the effect of a test's look at the labels.
    #[cfg(test)]
    pub(super) fn forget_reading(&self) {
        self.known.iter().for_each(|known| known.was_read.store(false, Ordering::Relaxed));
    }

    /// Reads the values of a page if its series are known. `None`: the page has to be read whole.
    pub(super) fn points(&mut self, page: &[u8], reading: Reading<'_>) -> Option<Points> {
        let Reading { time_ms, format, .. } = reading;
        let known = self.known.as_mut().filter(|known| {
            known.page.text.format == format && (0..WHOLE_AFTER_MS).contains(&(time_ms - known.since_ms))
        })?;
        let points = known.page.outline.points(page, |own_ms| sample_time(own_ms, reading))?;
        known.pages += 1;
        Some(Points { points, series: known.series, read: known.read.clone() })
    }

    /// Notes that a page was read whole. `is_same`: it has the series of the page before, each of them once.
    pub(super) fn read_whole(&mut self, is_same: bool) {
        if let Some(known) = self.known.take() {
            let was_worth = known.pages >= WORTH_PAGES;
            self.next_wait = if was_worth { 0 } else { (2 * self.next_wait).clamp(1, WHOLE_PAGES) };
            self.wait = self.next_wait;
        }
        self.wait = if is_same { self.wait.saturating_sub(1) } else { self.wait };
    }

    /// Prepares for pages with the series of `page`, which was read whole. Returns a value for these series, and the page
    /// without its values, which is enough to find them again. `whole` reads the page's samples and adds the agent's own series.
    pub(super) fn begin(
        &mut self,
        page: &Arc<LastPage>,
        reading: Reading<'_>,
        whole: impl Fn(&LastPage) -> SampleBatch + Send + Sync + 'static,
    ) -> Option<(SeriesId, Arc<LastPage>)> {
        if self.wait > 0 || !matches!(page.format, Format::Text(_)) {
            return None;
        }
        let Some(known) = KnownPage::of(page, |own_ms| sample_time(own_ms, reading)) else {
            self.wait = WHOLE_PAGES;
            return None;
        };
        let page = known.text.clone();
        let (series, was_read) = (SeriesId::new(), Arc::new(AtomicBool::new(false)));
        let (kept, note) = (page.clone(), was_read.clone());
        let read: ReadSeries = Arc::new(move || {
            note.store(true, Ordering::Relaxed);
            whole(&page)
        });
        let since_ms = reading.time_ms;
        self.known = Some(LastSeries { page: known, series, read, was_read, since_ms, pages: 0 });
        Some((series, kept))
    }

    /// Looks whether a receiver needed the labels of the last batch: reading them later costs more than at once.
    pub(super) fn taken(&mut self) {
        if !self.known.as_ref().is_some_and(|known| known.was_read.load(Ordering::Relaxed)) {
            return;
        }
        self.next_wait = (2 * self.next_wait).clamp(WORTH_PAGES, WHOLE_PAGES);
        (self.known, self.wait) = (None, self.next_wait);
    }
}

/// Returns the time of a sample whose line has this timestamp. `None`: the timestamp decides whether the sample is taken,
/// or whether its series gets a staleness marker, so the page has to be read whole.
fn sample_time(own_ms: Option<i64>, reading: Reading<'_>) -> Option<i64> {
    let Reading { time_ms, policy, .. } = reading;
    match own_ms.filter(|_| policy.timestamps == TimestampPolicy::Page) {
        Some(own_ms) if own_ms == time_ms || own_ms.saturating_sub(time_ms) > AHEAD_MS_MAX => None,
        own_ms => Some(own_ms.unwrap_or(time_ms)),
    }
}
