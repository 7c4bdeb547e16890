//! The ports that components open only when they run. The agent is not ready before each has been tried, because senders
//! would be refused.

use std::sync::{LazyLock, Mutex, PoisonError};

use tokio::sync::watch;

/// Has one receiver for each port that has not been tried.
static UNTRIED: LazyLock<watch::Sender<()>> = LazyLock::new(watch::Sender::default);

/// A port that counts as untried until [`Opening::end`] is called, or this value is dropped.
#[doc(hidden)]
pub struct Opening(Mutex<Option<watch::Receiver<()>>>);

#[doc(hidden)]
impl Opening {
    /// Announces a port. Call it when the component is built.
    pub fn begin() -> Self {
        Opening(Mutex::new(Some(UNTRIED.subscribe())))
    }

    /// Notes that the port is open, or that an attempt has failed. The component's health reports the failure.
    pub fn end(&self) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take();
    }
}

/// Waits until each announced port has been tried.
#[doc(hidden)]
pub async fn ports_tried() {
    UNTRIED.closed().await;
}
