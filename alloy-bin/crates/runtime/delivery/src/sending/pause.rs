//! [`Pause`]: the signal that no further request of a log may begin, until the log is sent again.

use std::sync::Mutex;

use tokio_util::sync::CancellationToken;

use alloy_ownership::lock;

/// A cancellation that can be taken back when the tasks that it has ended are gone.
#[derive(Default)]
pub(crate) struct Pause(Mutex<CancellationToken>);

impl Pause {
    pub(crate) fn cancel(&self) {
        lock(&self.0).cancel();
    }

    pub(crate) fn renew(&self) {
        *lock(&self.0) = CancellationToken::new();
    }

    pub(crate) fn child_token(&self) -> CancellationToken {
        lock(&self.0).child_token()
    }

    /// Returns the result of the future, or `None` if the pause begins first.
    pub(crate) fn run_until_cancelled<F: Future>(
        &self,
        future: F,
    ) -> impl Future<Output = Option<F::Output>> + use<F> {
        lock(&self.0).clone().run_until_cancelled_owned(future)
    }
}
