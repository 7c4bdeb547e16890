//! The state with which a run of a target ends, and with which the next one begins.

use bytes::Bytes;

use super::target_scraper::{TargetScraper, reading};
use crate::known_series::KnownSeries;
use crate::reducer::{StateDetail, TargetReducer};
use crate::shared_target::SharedTarget;
use alloy_formats::telemetry::SampleBatch;

/// Maximum size of a page that is handed over, in compressed form. It is the maximum size of a
/// key's state without the slot. A series takes 5 to 90 bytes.
const SERIES_BYTES_MAX: usize = 60 * 1024;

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
pub struct Left {
    pub(super) series: KnownSeries,
    /// The state of the run's reducer.
    pub(super) state: Option<Vec<u8>>,
    /// The reducer lives until the next one has started, so that no sum lacks the target meanwhile.
    pub(super) reducer: Option<Box<dyn TargetReducer>>,
}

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
    /// The last slot that is not due any more. The clock may have jumped over it.
    pub(super) passed_ms: Option<i64>,
    /// The time of the end, between that slot and the next.
    pub(crate) ended_ms: i64,
    /// True if the staleness markers have been sent.
    pub(crate) has_markers: bool,
    pub(super) scraper: TargetScraper,
}

impl Ended {
    /// The series of the last slot, for the next owner. `None`: the page is too long to be handed
    /// over.
    pub fn series(&self) -> Option<Vec<u8>> {
        self.hand_over(SERIES_BYTES_MAX)
    }

    /// Does the same as [`Ended::series`] for a page that is too long for a key's state, and moves as an attachment.
    pub(crate) fn long_series(&self) -> Option<Vec<u8>> {
        // Two bytes tell the format.
        self.hand_over(alloy_ownership::ATTACHMENT_BYTES_MAX - 2)
    }

    /// Returns a page without series if the last slot had only those of the agent, such as `up`. It tells the next owner that
    /// these have not ended.
    pub(crate) fn empty_page(&self) -> Option<Vec<u8>> {
        let series = &self.scraper.series;
        series.has_only_own().then(|| series.copy(0))
    }

    /// Returns the series of the last slot for another component of this agent, if they have the state of a reducer.
    pub(crate) fn reduced_series(&self) -> Option<Vec<u8>> {
        self.scraper.reducer.as_ref()?;
        self.hand_over(usize::MAX)
    }

    /// Returns the series of the last slot for a later run on this agent, unless they depend on the state of a reducer.
    pub(crate) fn plain_series(&self) -> Option<Bytes> {
        match self.scraper.reducer {
            Some(_) => None,
            None => self.scraper.series.whole_copy().map(Bytes::from),
        }
    }

    fn hand_over(&self, bytes_max: usize) -> Option<Vec<u8>> {
        let TargetScraper {
            series,
            reducer,
            shared,
            ..
        } = &self.scraper;
        let Some(reducer) = reducer else {
            return series.hand_over(bytes_max);
        };
        // IMPORTANT: if another member has scraped the target, the next owner would add its increases a second time.
        let was_replaced = shared.as_deref().is_some_and(SharedTarget::was_replaced);
        let detail = if self.may_end_series() && !was_replaced {
            StateDetail::Values
        } else {
            StateDetail::Series
        };
        let page = series.copy_with_state(&reducer.state(detail), usize::MAX)?;
        (page.len() < bytes_max).then_some(page)
    }

    /// Creates staleness markers for all series of a target that is removed permanently.
    pub(crate) fn farewell(&mut self) -> SampleBatch {
        self.scraper.farewell(self.ended_ms)
    }

    /// See [`Run::add_series`](crate::scrape_loop::Run::add_series).
    pub(crate) fn add_series(&mut self, handed: &[u8]) {
        self.scraper.add_series(handed);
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

    /// Returns the slot after which the next run on this agent goes on.
    pub(crate) fn done_ms(&self) -> Option<i64> {
        self.last_slot_ms.max(self.passed_ms)
    }

    /// Converts the state for the next run on this agent, with other settings.
    pub(crate) fn into_before(self) -> Before {
        let done_ms = self.done_ms();
        let Ended {
            last_slot_ms,
            ended_ms,
            mut scraper,
            ..
        } = self;
        scraper
            .series
            .retire(reading(&scraper.spec, &scraper.settings, ended_ms));
        let series = if last_slot_ms.is_some() || scraper.reducer.is_some() {
            Series::Left(Box::new(Left {
                series: scraper.series,
                state: scraper
                    .reducer
                    .as_ref()
                    .map(|reducer| reducer.state(StateDetail::Values)),
                reducer: scraper.reducer,
            }))
        } else {
            Series::Unknown
        };
        Before { done_ms, series }
    }

    /// Converts the state for a target with the same labels and another key. It has other slots, and takes those after
    /// the end of this run.
    pub(crate) fn for_successor(self) -> Before {
        let done_ms = Some(self.ended_ms).max(self.passed_ms);
        let mut series = self.into_before().series;
        if let Series::Left(left) = &mut series {
            // The successor may belong to another member, and never start here.
            left.reducer = None;
        }
        Before { done_ms, series }
    }
}
