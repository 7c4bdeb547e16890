//! The trait [`Consumer`]: how a batch passes from one component to the next.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use crate::SeriesPath;
use alloy_formats::telemetry::{LogBatch, OtlpBatch, ProfileBatch, SampleBatch};
use alloy_system::{Reason, discard};

/// A receiver of batches: the next component, or a component's log.
///
/// # Contract
/// 1. `Ok` means that the batch is accepted: its data is in a log's file, or was [discarded](alloy_system::discard).
/// 2. `Err` means that nothing of the batch was taken; the caller still has the batch and may offer
///    it again.
/// 3. Batches of one lane are taken one after the other: the caller waits for the result of a batch
///    before it offers the next.
/// 4. If the future is dropped before it completes, the batch may or may not have been taken.
/// 5. When `durable` returns, everything that was taken before the call survives a power loss.
///    Cancelling `durable` is safe.
/// 6. A consumer that can be full keeps a reserve for batches that another consumer has taken already; see
///    [`Attempt`](crate::Attempt).
#[async_trait]
pub trait Consumer<B>: Send + Sync + 'static {
    /// Accepts the batch, or returns the reason why not.
    async fn consume(&self, batch: &B) -> Result<(), ConsumeError>;

    /// True if [`Consumer::consume_several`] takes less time than a call of `consume` for each batch, and no rule of the
    /// consumer can filter out a batch.
    fn takes_several(&self) -> bool {
        false
    }

    /// True if [`Consumer::consume_several`] takes the batches as one, so that the contract of `consume` holds for it.
    fn takes_all_or_none(&self) -> bool {
        false
    }

    /// Accepts batches of different lanes. An error stands for all of them. So unless the consumer
    /// [takes all or none](Consumer::takes_all_or_none), their source has to [drop](crate::Attempt::Last) what is refused.
    async fn consume_several(&self, batches: &[B]) -> Result<(), ConsumeError>
    where
        B: Sync,
    {
        let mut result = Ok(());
        for batch in batches {
            result = result.and(self.consume(batch).await);
        }
        result
    }

    /// Waits until everything taken so far is durable. A consumer that only passes batches on waits
    /// for its own receivers.
    async fn durable(&self) {}

    /// True if the consumer may join a line with those that follow. Only then is
    /// [`Consumer::unfinished`] worth calling.
    fn joins(&self) -> bool {
        false
    }

    /// Returns the end of the batch that is better offered later, together with the lines that
    /// follow. `None` means that the whole batch can be taken now.
    ///
    /// A receiver never holds back lines itself, because everything that it has taken is in a log.
    /// So a source that can wait leaves these lines out of the batch. If waiting was of no use, the
    /// source offers the batch as it is: a consumer takes either all of a batch or nothing.
    fn unfinished(&self, _batch: &B) -> Option<Unfinished> {
        None
    }

    /// True if the result for a line depends on earlier lines. Only then is [`Consumer::remember`]
    /// worth calling.
    fn remembers(&self) -> bool {
        false
    }

    /// Looks at lines that were taken before, perhaps by another agent: in the file, they stand
    /// before the first batch that the source offers. This accepts no data.
    fn remember(&self, _earlier: &B) {}

    /// Sends everything taken so far without waiting for a full batch, and waits a short time for
    /// its delivery. A source calls this when its keys move to another member, so that the new
    /// owner's data does not arrive before its own.
    async fn flush(&self) {}

    /// Returns the age of the oldest batch of samples that is neither delivered nor known to other members as a backlog.
    fn uncopied_age(&self) -> Duration {
        Duration::ZERO
    }

    /// Describes where batches end up, and the labels that they get on their way. Members with the
    /// same description write the same series, so one of them can write for the others. The text may
    /// contain secrets. `None` means that it is not known now, because a component is being replaced.
    fn destination(&self) -> Option<String> {
        Some(String::new())
    }

    /// True if the consumer, or one behind it, converts samples according to the types of their metrics.
    fn needs_types(&self) -> bool {
        false
    }

    /// Returns the ways of series to the endpoints of remote write. `None` means that a component is being replaced.
    fn paths(&self) -> Option<Vec<SeriesPath>> {
        Some(Vec::new())
    }
}

/// A receiver of metrics: the value behind `forward_to` and `receiver`.
pub type MetricsReceiver = Arc<dyn Consumer<SampleBatch>>;

/// A receiver of logs: the value behind `forward_to` and `receiver`.
pub type LogsReceiver = Arc<dyn Consumer<LogBatch>>;

/// A receiver of profiles: the value behind `forward_to` and `receiver`.
pub type ProfilesReceiver = Arc<dyn Consumer<ProfileBatch>>;

/// A receiver of OTLP: the value behind `output` and `input`.
pub type OtelConsumer = Arc<dyn Consumer<OtlpBatch>>;

/// [Discards](alloy_system::discard) items of an OTLP message, and reports them to its sender as a partial success.
pub fn discard_otlp(batch: &OtlpBatch, reason: &Reason, items: u64, detail: &str) {
    batch.dropped.note(items, detail);
    discard(reason, items, detail);
}

/// The reason why a batch was not taken.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum ConsumeError {
    /// There is no room now: the log is at its limit, or the disk is full. Nothing was taken; the
    /// caller should wait and offer the batch again.
    #[error("{by} has no room: {reason}")]
    Full {
        /// The component that refused.
        by: String,
        /// The resource that is full.
        reason: String,
    },
    /// The receiving component is stopping or has failed. Nothing was taken; the component may be
    /// back after a reload.
    #[error("{by} takes nothing now: {reason}")]
    Closed {
        /// The component that refused.
        by: String,
        /// The reason.
        reason: String,
    },
}

/// The end of a batch that may belong together with lines that follow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Unfinished {
    /// The index of the first unfinished entry, counted over all streams in their order.
    pub from: usize,
    /// The longest time that waiting for the following lines is useful.
    pub wait: Duration,
}

impl Unfinished {
    /// Combines the answers of two receivers: the smaller index and the longer time.
    pub fn both(one: Option<Self>, other: Option<Self>) -> Option<Self> {
        match (one, other) {
            (Some(one), Some(other)) => Some(Unfinished {
                from: one.from.min(other.from),
                wait: one.wait.max(other.wait),
            }),
            (one, other) => one.or(other),
        }
    }
}
