//! [`Output`]: the argument with which a job of a pipeline appends its records.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot, watch};

use super::driver::Command;
use crate::handover::STATE_BYTES_MAX;
use crate::pipeline::outbox::{Checkpoint, Outbox};
use crate::pipeline::worker::{KeyState, StopSignal};
use crate::sharding::Key;
use crate::timeouts::FLUSH_TIMEOUT;

/// The interval at which a job asks again whether its key's progress is known.
const START_INTERVAL: Duration = Duration::from_secs(1);
/// The size of the appends into which `append_at` splits its records, and the bytes that a record takes in the log besides its content.
const PART_BYTES: usize = 64 << 10;
const OVERHEAD_BYTES: usize = 56;

/// The way from a job to the log. It is cheap to clone.
#[derive(Debug, Clone)]
pub struct Output {
    job: Arc<Job>,
    stop: StopSignal,
    commands: mpsc::Sender<Command>,
    /// The number of undelivered records from which a source that is replayed waits.
    undelivered_max: u64,
}

/// One start of a job, as its output and the driver share it.
#[derive(Debug)]
pub(super) struct Job {
    pub(super) state: KeyState,
    pub(super) has_positions: bool,
    /// The state with which the job has started.
    pub(super) checkpoint: Checkpoint,
    /// The sequences of the records that the next start would read again. The range ends at the next record.
    pub(super) undelivered: watch::Sender<Range<u64>>,
}

/// The reason why records were not appended. The progress has not changed either. [`Output::append_at`] may have appended its
/// first records, unless their positions are the reason.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AppendError {
    /// Another member may have the key, because this one was stalled or cut off, or gives it up. The job is told to stop.
    #[error("another member may own the key now")]
    NotOwner,
    /// The progress is longer than [`STATE_BYTES_MAX`], with the 33 bytes in which a pipeline numbers its records.
    #[error("the progress has {0} bytes, and may have {STATE_BYTES_MAX}")]
    ProgressTooLong(usize),
    /// A position is not above the one before it, so a sink's mark would drop its record. Read the source in the order of its
    /// positions.
    #[error("the position {0} is not above the one before it")]
    OutOfOrder(u64),
    /// The call needs [`with_positions`](super::PipelineBuilder::with_positions).
    #[error("the pipeline has no positions: build it with with_positions")]
    NoPositions,
    /// The pipeline has positions, so its sink needs one for each record. Call [`Output::append_at`].
    #[error("the pipeline has positions: append its records with append_at")]
    PositionsNeeded,
    /// The records are [too large](AppendError::is_too_large). Or the log is full or cannot be written: then try again later,
    /// and if this lasts, the key moves to another member.
    #[error(transparent)]
    Log(#[from] alloy_wal::Error),
}

impl AppendError {
    /// Returns true if the same call can never succeed, because the records or the progress are too large. One
    /// [`append`](Output::append), or one record of [`append_at`](Output::append_at), has to fit into a
    /// [segment](super::PipelineBuilder::with_log_options) of the log.
    pub fn is_too_large(&self) -> bool {
        matches!(
            self,
            AppendError::ProgressTooLong(_) | AppendError::Log(alloy_wal::Error::TooLarge { .. })
        )
    }
}

impl Job {
    /// Updates the undelivered records. Those of a key that has stopped stay as they are.
    pub(super) fn follow(&self, outbox: &Outbox) {
        if let Some(undelivered) = outbox.undelivered(self.state.key()) {
            self.undelivered.send_replace(undelivered);
        }
    }
}

impl Output {
    /// Returns the job's key.
    pub fn key(&self) -> Key {
        self.job.state.key()
    }

    /// Returns the progress with which the job has started, or `None` if the key is new. A job with positions has no use
    /// for it.
    pub fn progress(&self) -> Option<&Bytes> {
        self.job.checkpoint.progress.as_ref()
    }

    /// Returns the [sequence](crate::delivery::Outgoing::sequence) of the next record that this job appends. A source that
    /// can skip so many records needs no other progress.
    pub fn next_sequence(&self) -> u64 {
        self.job.undelivered.borrow().end
    }

    /// Returns the state of the key, for its origin and its costs. Only the pipeline may save it.
    pub fn state(&self) -> &KeyState {
        &self.job.state
    }

    /// Appends records with their [positions](crate::delivery::Outgoing::position) in the source, which have to rise. If the
    /// sink skips records by their positions, a record must have the same position whenever it is read. There
    /// may be any number of records. The call waits as [`append`](Output::append) does.
    ///
    /// # Errors
    /// See [`AppendError`]. If a position does not rise, nothing is appended. After another error, the first records may be. Return the error from the job, so that it
    /// [starts again](super::Pipeline::try_run) at the position that the sink has.
    pub async fn append_at(
        &self,
        records: Vec<(u64, impl Into<Bytes>)>,
    ) -> Result<(), AppendError> {
        let records: Vec<(u64, Bytes)> = records
            .into_iter()
            .map(|(at, record)| (at, record.into()))
            .collect();
        // IMPORTANT: If a part were appended first, the sink's mark could pass a record that is never sent.
        if let Some(pair) = records.windows(2).find(|pair| pair[0].0 >= pair[1].0) {
            let positions = pair.iter().map(|(position, _)| *position).collect();
            // The outbox refuses this pair, and counts that.
            return self
                .append_part(vec![Bytes::new(); 2], positions, Bytes::new())
                .await;
        }
        let largest = records
            .iter()
            .map(|(_, record)| record.len())
            .max()
            .unwrap_or(0);
        for part in records.chunks(PART_BYTES.div_ceil(largest + OVERHEAD_BYTES)) {
            let (positions, records) = part.iter().cloned().unzip();
            self.append_part(records, positions, Bytes::new()).await?;
        }
        Ok(())
    }

    /// Waits until the sink has stored or [refused](crate::delivery::KeyResult::Refused) all records that this job has appended
    /// so far. Then the source may delete them. A record that the sink has refused is then gone for good.
    ///
    /// # Errors
    /// [`AppendError::NotOwner`] if they are undelivered 2 s after the job was told to stop, and [`AppendError::NoPositions`].
    pub async fn delivered(&self) -> Result<(), AppendError> {
        if !self.job.has_positions {
            return Err(AppendError::NoPositions);
        }
        let end = self.next_sequence();
        let mut undelivered = self.job.undelivered.subscribe();
        let too_late = async {
            self.stop.requested().await;
            tokio::time::sleep(FLUSH_TIMEOUT).await;
        };
        tokio::select! {
            Ok(_) = undelivered.wait_for(|range| range.start >= end) => Ok(()),
            () = too_late => Err(AppendError::NotOwner),
        }
    }

    /// Appends records, all or none, together with the progress that follows them.
    ///
    /// With [replay](super::PipelineBuilder::with_replay), the call waits while the key has undelivered records for two
    /// requests, unless the job has to stop.
    ///
    /// # Errors
    /// See [`AppendError`].
    pub async fn append(
        &self,
        records: Vec<Bytes>,
        progress: impl Into<Bytes>,
    ) -> Result<(), AppendError> {
        if self.job.has_positions {
            return Err(AppendError::PositionsNeeded);
        }
        self.append_part(records, Vec::new(), progress.into()).await
    }

    async fn append_part(
        &self,
        records: Vec<Bytes>,
        positions: Vec<u64>,
        progress: Bytes,
    ) -> Result<(), AppendError> {
        let mut undelivered = self.job.undelivered.subscribe();
        tokio::select! {
            _ = undelivered.wait_for(|range| range.end - range.start < self.undelivered_max) => {}
            () = self.stop.requested() => {}
        }
        let append = |reply| Command::Append {
            job: self.job.clone(),
            records,
            positions,
            progress,
            reply,
        };
        self.ask(append).await.unwrap_or(Err(AppendError::NotOwner))
    }

    pub(super) fn new(
        state: KeyState,
        stop: StopSignal,
        commands: mpsc::Sender<Command>,
        undelivered_max: u64,
        has_positions: bool,
    ) -> Self {
        let job = Job {
            has_positions,
            checkpoint: state.bytes().map(Checkpoint::decode).unwrap_or_default(),
            state,
            undelivered: watch::Sender::new(0..0),
        };
        Output {
            job: Arc::new(job),
            stop,
            commands,
            undelivered_max,
        }
    }

    /// Waits until the progress of the key is known. Returns false if the job has to stop before.
    pub(super) async fn start(&self) -> bool {
        let start = |reply| Command::Start(self.job.clone(), reply);
        while self.ask(start).await != Some(true) {
            if self.stop.is_requested_within(START_INTERVAL).await {
                return false;
            }
        }
        true
    }

    /// Waits until the next owner may start.
    pub(super) async fn finish(self, error: Option<String>) {
        self.ask(|reply| Command::Stop(self.key(), error, reply))
            .await;
    }

    /// Returns the reply to a command, or `None` if the pipeline has ended.
    async fn ask<R>(&self, command: impl FnOnce(oneshot::Sender<R>) -> Command) -> Option<R> {
        let (sender, reply) = oneshot::channel();
        self.commands.send(command(sender)).await.ok()?;
        reply.await.ok()
    }
}
