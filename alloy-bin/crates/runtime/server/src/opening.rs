//! The ports that components open only when they run. The agent is not ready before each has been tried, because senders
//! would be refused.

use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use alloy_component::Health;

/// The wait before a port is opened again: it doubles from the first to the last of these values.
const RETRY: std::ops::Range<Duration> = Duration::from_millis(250)..Duration::from_secs(15);

/// Has one receiver for each port that has not been tried.
static UNTRIED: LazyLock<watch::Sender<()>> = LazyLock::new(watch::Sender::default);

/// A port that counts as untried until [`Opening::end`] is called, or this value is dropped.
pub struct Opening(Mutex<Option<watch::Receiver<()>>>);

impl Opening {
    /// Opens the port of a component, which is given by its ID and the address. Another component may use the port until
    /// it has stopped, so this retries until the port is free. Returns `None` after `stop`.
    pub async fn until_open<T, F: Future<Output = std::io::Result<T>>>(
        &self,
        (id, address): (&str, &str),
        health: &Health,
        stop: &CancellationToken,
        open: impl Fn() -> F,
    ) -> Option<T> {
        let mut wait = RETRY.start;
        while !stop.is_cancelled() {
            let opened = open().await;
            self.end();
            match opened {
                Ok(socket) => {
                    health.ok();
                    return Some(socket);
                }
                Err(error) => {
                    health.unhealthy(format!("cannot listen on {address}: {error}"));
                    tracing::warn!(component_id = id, %address, %error, "cannot listen, trying again");
                }
            }
            let _ = tokio::time::timeout(wait, stop.cancelled()).await;
            wait = (wait * 2).min(RETRY.end);
        }
        None
    }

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
pub async fn ports_tried() {
    UNTRIED.closed().await;
}
