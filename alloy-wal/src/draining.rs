//! Waits until all consumers have acknowledged the records of a log.

use std::future::poll_fn;
use std::task::{Context, Poll};
use std::time::Duration;

use crate::log::{Log, State};
use crate::sync::MutexGuard;
use crate::wakers::{self, block_on};
use crate::{Position, Result, Wal};

impl Log {
    /// Waits until every consumer has acknowledged all records that were appended before the call, or
    /// has lost them to a limit. If there are records and no consumer, it waits for one. It works
    /// with any async runtime.
    ///
    /// Consumers see only written records, so the call first writes those that are staged. Only then
    /// does it wait for the disk.
    ///
    /// # Errors
    /// The errors of [`write`](Wal::write), also if the log fails or is closed during the wait.
    pub async fn drained(&self) -> Result<()> {
        let end = self.watermarks().staged;
        self.write_up_to(end)?;
        poll_fn(|context| self.poll_drained(context, end)).await
    }

    /// Waits like [`drained`](Log::drained), in a thread that may block. Returns false if records are
    /// left after `timeout`.
    ///
    /// # Errors
    /// The errors of [`drained`](Log::drained).
    pub fn wait_drained(&self, timeout: Duration) -> Result<bool> {
        Ok(block_on(self.drained(), timeout).transpose()?.is_some())
    }

    fn poll_drained(&self, context: &Context<'_>, end: Position) -> Poll<Result<()>> {
        let mut state = self.lock();
        let passed = state
            .consumers
            .lowest()
            .unwrap_or(state.watermarks.released);
        // Records that were withdrawn meanwhile are not written.
        if passed >= end.min(state.watermarks.written) {
            return Poll::Ready(Ok(()));
        }
        state.check()?;
        // Limits that drop records, a failure and closing wake those that wait for the watermarks.
        state.wakers.register(context);
        state.drain_wakers.register(context);
        Poll::Pending
    }
}

/// Unlocks the state after a consumer has changed, and wakes the callers of [`Log::drained`].
pub(crate) fn wake_draining(mut state: MutexGuard<'_, State>) {
    let woken = state.drain_wakers.take();
    drop(state);
    wakers::wake(woken);
}
