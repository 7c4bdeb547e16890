//! [`Reducer`]: the place at which sums and budgets change the samples of a target, before any receiver gets them.
//!
//! IMPORTANT: all batches of a target pass its reducer, also those with only staleness markers. A marker of a series that
//! was never sent would create that series at the endpoint.

use std::time::Duration;

use alloy_formats::ByHash;
use alloy_formats::telemetry::SampleBatch;

use super::policy::MetadataAudience;
use super::target_labels::TargetLabels;

/// The rules of one component, with the state that its targets share.
pub trait Reducer: Send + Sync {
    /// Begins to follow a target. This replaces an earlier run with the same key.
    fn start(&self, start: Start<'_>) -> Box<dyn TargetReducer>;

    /// Returns true if a rule adds up values, so that it needs the types of metrics and their last values.
    fn has_sums(&self) -> bool;

    /// Returns true if groups have a budget, which only holds while each of them is on one member.
    fn has_budget(&self) -> bool;

    /// Returns a sample of each series that the rules would send for a page, without any budget. `own` are the fingerprints of
    /// series such as `up`.
    fn preview(&self, page: &SampleBatch, own: &[u64]) -> SampleBatch;
}

/// The state of a [`Reducer`] for one target. Dropping it ends the target's part in sums and budgets.
pub trait TargetReducer: Send + Sync {
    /// Returns an error if there is no memory for so many further series.
    fn check_room(&self, series: usize) -> anyhow::Result<()>;

    /// Returns the samples that are passed on. The batch consists of groups of series.
    fn reduce(&mut self, batch: &SampleBatch, result: ScrapeResult<'_>) -> SampleBatch;

    /// Forgets the last values, because another member may have added the increases since.
    fn forget_values(&mut self);

    /// Returns the bytes for [`Start::state`].
    fn state(&self, detail: StateDetail) -> Vec<u8>;

    /// Returns a number that changes when the state without values does.
    fn revision(&self) -> u64;
}

/// A target that begins a run.
pub struct Start<'a> {
    /// The key of the target.
    pub key: u64,
    /// The labels that its samples get.
    pub labels: &'a TargetLabels,
    /// The time between two of its scrapes.
    pub interval: Duration,
    /// The fingerprints of the series that the agent writes itself, such as `up`.
    pub own: Vec<u64>,
    /// The receivers that get the metadata of pages.
    pub audience: MetadataAudience,
    /// The series of the target's last page, as far as they are known. Their values have no meaning.
    pub series: SampleBatch,
    /// The state of the last run, if that had a reducer.
    pub state: Option<Vec<u8>>,
    /// The source of these two.
    pub arrival: Arrival,
}

/// The way in which a target has come to a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Arrival {
    /// No member has a state of the target.
    New,
    /// The last run was on this member, with other settings.
    Restarted,
    /// The last owner has stopped in order, and no other has scraped the target since.
    Handed,
    /// Another member may have scraped the target after its state was made.
    Doubtful,
    /// The state is the copy of a member that is gone.
    Orphaned,
}

/// The origin of a batch.
#[derive(Debug, Clone, Copy)]
pub struct ScrapeResult<'a> {
    /// The time of samples that have none of their own.
    pub time_ms: i64,
    /// The reason for the batch.
    pub kind: BatchKind,
    /// The times at which the page says that its new series were created, by their fingerprints.
    pub created_ms: &'a ByHash<i64>,
}

/// The reason for a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BatchKind {
    /// The target has answered with a page.
    Page,
    /// The series end only because there was no page.
    Failure,
    /// The series end because the target is removed.
    Removal,
}

/// The content of a state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StateDetail {
    /// The state says which series are sent.
    Series,
    /// The state also has their last values. Only the one next run may get it.
    Values,
}
