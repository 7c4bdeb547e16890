//! [`Pause`]: the signal that no further request of a log may begin, until the log is sent again.

use std::sync::{Mutex, MutexGuard};

use tokio_util::sync::CancellationToken;

/// A cancellation that can be taken back when the tasks that it has ended are gone.
#[derive(Default)]
pub(crate) struct Pause(Mutex<CancellationToken>);

impl Pause {
    pub(crate) fn cancel(&self) {
        self.lock().cancel();
    }

    pub(crate) fn renew(&self) {
        *self.lock() = CancellationToken::new();
    }

    /// Returns a pause that begins with this one.
    pub(crate) fn child(&self) -> Pause {
        Pause(Mutex::new(self.child_token()))
    }

    pub(crate) fn child_token(&self) -> CancellationToken {
        self.lock().child_token()
    }

    /// Returns the result of the future, or `None` if the pause begins first.
    pub(crate) fn run_until_cancelled<F: Future>(
        &self,
        future: F,
    ) -> impl Future<Output = Option<F::Output>> + use<F> {
        self.lock().clone().run_until_cancelled_owned(future)
    }

    fn lock(&self) -> MutexGuard<'_, CancellationToken> {
        self.0.lock().expect("no code panics while holding it")
    }
}
