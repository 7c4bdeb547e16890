//! [`Output`]: the argument with which a job of a pipeline appends its records.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};

use super::driver::Command;
use crate::{Key, KeyState, STATE_BYTES_MAX};

/// The way from a job to the log. It is cheap to clone.
#[derive(Debug, Clone)]
pub struct Output {
    state: Arc<KeyState>,
    commands: mpsc::Sender<Command>,
}

/// The reason why records were not appended. The progress has not changed either.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AppendError {
    /// Another member may have the key, because this one was stalled or cut off. The job is told to stop.
    #[error("another member may own the key now")]
    NotOwner,
    /// The progress is longer than [`STATE_BYTES_MAX`].
    #[error("the progress has {0} bytes, and may have {STATE_BYTES_MAX}")]
    ProgressTooLong(usize),
    /// The log is full or cannot be written. Try again later: if this lasts, the key moves to another member.
    #[error(transparent)]
    Log(#[from] alloy_wal::Error),
}

impl Output {
    pub(super) fn new(state: KeyState, commands: mpsc::Sender<Command>) -> Self {
        let state = Arc::new(state);
        Output { state, commands }
    }

    /// Returns the job's key.
    pub fn key(&self) -> Key {
        self.state.key()
    }

    /// Returns the progress with which the job has started, or `None` if the key is new.
    pub fn progress(&self) -> Option<&Bytes> {
        self.state.bytes()
    }

    /// Returns the state of the key, for its origin and its costs.
    pub fn state(&self) -> &KeyState {
        &self.state
    }

    /// Appends records, all or none, together with the progress that follows them.
    ///
    /// # Errors
    /// See [`AppendError`].
    pub async fn append(
        &self,
        records: Vec<Bytes>,
        progress: impl Into<Bytes>,
    ) -> Result<(), AppendError> {
        let progress = progress.into();
        if progress.len() > STATE_BYTES_MAX {
            return Err(AppendError::ProgressTooLong(progress.len()));
        }
        let (reply, result) = oneshot::channel();
        let append = Command::Append {
            state: self.state.clone(),
            records,
            progress,
            reply,
        };
        // Errors mean that the pipeline has ended.
        let _ = self.commands.send(append).await;
        result.await.unwrap_or(Err(AppendError::NotOwner))
    }

    /// Waits until the next owner may start.
    pub(super) async fn finish(self) {
        let (reply, stopped) = oneshot::channel();
        // Errors mean that the pipeline has ended.
        let _ = self.commands.send(Command::Stop(self.key(), reply)).await;
        let _ = stopped.await;
    }
}
