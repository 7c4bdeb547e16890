//! The block `remotecfg`: a configuration that a server gives to this agent, and that runs beside the
//! local one.
//!
//! | file | purpose |
//! | --- | --- |
//! | `arguments.rs` | the arguments of the block, and the agent's ID |
//! | `api.rs` | the requests to the server |
//! | `offer.rs` | a received configuration on its way into the graph, and the graph's answer |
//!
//! The component asks the server and exports what it gets. The graph expands the text below the path
//! `remotecfg`. If that fails, the graph goes on with the text before, and the component tells the server
//! the reason. The last text that was loaded is on disk, for a start without the server.

mod api;
mod arguments;
mod offer;

use std::io::Write;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use async_trait::async_trait;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use alloy_component::{Component, Context, ExportType, Registration, export};
use alloy_formats::telemetry::{Collect, Page, metrics, write_metrics};
use alloy_system::{storage, with_asked_pause};

use self::api::{Answer, Api, LoadResult};
use self::arguments::Arguments;
pub(super) use self::offer::{Offer, Offered, accept};

/// The entry of the component that the block becomes.
pub(super) const REGISTRATION: Registration = Registration::of::<RemoteConfiguration>();

/// The time that a server gets to hear that the agent stops.
const FAREWELL: Duration = Duration::from_secs(1);
/// Requests are moved by up to a tenth of `poll_frequency`, so that agents that were started together do
/// not ask together.
const JITTER: f64 = 0.1;

/// The component of the block.
pub(super) struct RemoteConfiguration {
    context: Context,
    arguments: watch::Sender<Arc<Arguments>>,
    metrics: RemoteMetrics,
}

metrics! {
    #[derive(Default)]
    struct RemoteMetrics {
        /// Times that the agent has tried to get its configuration from the server.
        attempts: AtomicU64 = counter("remotecfg_load_attempts_total"),
        /// Attempts to get and load the configuration that ended with an error.
        failures: AtomicU64 = counter("remotecfg_load_failures_total"),
        /// 1 if the last attempt to load the server's configuration has worked, otherwise 0.
        is_loaded: AtomicBool = gauge("remotecfg_last_load_successful"),
        /// 1 if the server's last answer had no new configuration, otherwise 0.
        is_unchanged: AtomicBool = gauge("remotecfg_last_load_not_modified"),
        /// Timestamp of the last successful answer of the server.
        answered_s: AtomicU64 = gauge("remotecfg_last_load_success_timestamp_seconds"),
        /// The hash of the text that runs.
        hash: Mutex<String>,
    }
}

/// The state of one server, as far as the agent knows it.
#[derive(Default)]
struct ServerState {
    /// The server's own hash of its last answer.
    hash: String,
    /// The last text that the server has sent, whether it was loaded or not.
    received: Option<String>,
    outcome: LoadResult,
    is_registered: bool,
}

#[async_trait]
impl Component for RemoteConfiguration {
    const NAME: &'static str = "remotecfg";
    const EXPORTS: &'static [ExportType] = &[(Offer::EXPORT, export::anything)];
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        // A component that is built again after a failure keeps what runs.
        if Offer::of(&context.exports).is_none() {
            context.exports.set(Offer::EXPORT, Offer::nothing().into());
        }
        let arguments = watch::Sender::new(Arc::new(arguments));
        Ok(RemoteConfiguration {
            context,
            arguments,
            metrics: RemoteMetrics::default(),
        })
    }

    async fn run(&self, stop: CancellationToken) {
        let _ = stop.run_until_cancelled(self.follow()).await;
        let arguments = self.arguments.borrow().clone();
        if let Ok(Some(api)) = Api::new(&arguments, &self.context.storage) {
            let _ = tokio::time::timeout(FAREWELL, api.unregister()).await;
        }
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        self.arguments.send_replace(Arc::new(arguments));
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        self.metrics.collect(page);
        let hash = self
            .metrics
            .hash
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        write_metrics! { page,
            /// Always 1. The label hash identifies the server's configuration that runs.
            gauge("remotecfg_hash", hash = &*hash) = (!hash.is_empty()).then_some(1.0),
        }
    }
}

impl RemoteConfiguration {
    async fn follow(&self) {
        let mut changes = self.arguments.subscribe();
        loop {
            let arguments = changes.borrow_and_update().clone();
            match Api::new(&arguments, &self.context.storage) {
                Ok(Some(api)) => {
                    tokio::select! {
                        () = self.ask_repeatedly(&api, &arguments) => {}
                        _ = changes.changed() => {}
                    }
                    continue;
                }
                // Without a URL, nothing runs beside the local configuration.
                Ok(None) => drop(self.load(String::new()).await),
                Err(error) => self.trouble(&format!("{error:#}")),
            }
            let _ = changes.changed().await;
        }
    }

    async fn ask_repeatedly(&self, api: &Api, arguments: &Arguments) {
        let mut known = ServerState::default();
        let mut may_use_disk = true;
        loop {
            self.metrics.attempts.fetch_add(1, Relaxed);
            let (result, asked) = with_asked_pause(std::pin::pin!(self.ask(api, &mut known))).await;
            match &result {
                Ok(()) => self.context.health.ok(),
                Err(error) => {
                    self.metrics.failures.fetch_add(1, Relaxed);
                    self.trouble(&format!("{error:#}"));
                }
            }
            if result.is_err() && may_use_disk {
                self.load_from_disk(arguments).await;
            }
            may_use_disk = false;
            let spread = 1.0 + JITTER * (f64::from(nanoseconds() % 1000) / 500.0 - 1.0);
            tokio::time::sleep(arguments.poll_frequency.mul_f64(spread).max(asked)).await;
        }
    }

    /// Asks the server once, loads the answer if it is new, and reports the result to the server.
    async fn ask(&self, api: &Api, known: &mut ServerState) -> anyhow::Result<()> {
        if !known.is_registered {
            api.register().await?;
            known.is_registered = true;
        }
        let answer = api.configuration(&known.hash, &known.outcome).await?;
        self.metrics.answered_s.store(now().as_secs(), Relaxed);
        self.metrics
            .is_unchanged
            .store(matches!(answer, Answer::Unchanged), Relaxed);
        if let Answer::Text { text, hash } = answer {
            known.hash = hash;
            if known.received.as_ref() != Some(&text) {
                known.received = Some(text.clone());
                let result = self.load(text.clone()).await;
                self.metrics.is_loaded.store(result.is_ok(), Relaxed);
                known.outcome = LoadResult::of(&result);
                if result.is_ok() {
                    tracing::info!(url = %api.url(), "the configuration of the server is loaded");
                    self.save(text).await;
                }
                // The next request would report the result only after `poll_frequency`.
                let _ = api.configuration(&known.hash, &known.outcome).await;
            }
        }
        known.outcome.as_error()
    }

    /// Gives a text to the graph, and waits until it is loaded or refused.
    async fn load(&self, text: String) -> Result<(), String> {
        let hash = match text.as_str() {
            "" => String::new(),
            text => format!("{:016x}", twox_hash::XxHash64::oneshot(0, text.as_bytes())),
        };
        let result = Offer::make(&self.context.exports, text).await;
        if result.is_ok() {
            *self
                .metrics
                .hash
                .lock()
                .unwrap_or_else(PoisonError::into_inner) = hash;
        }
        result
    }

    async fn load_from_disk(&self, arguments: &Arguments) {
        let path = self.saved(arguments);
        let file = path.clone();
        let effect = "the remote configuration runs only when its server answers";
        let decode = |bytes| {
            String::from_utf8(bytes)
                .ok()
                .filter(|text| !text.contains('\0'))
        };
        let read = alloy_system::spawn_blocking(move || storage::load(&file, effect, decode));
        let Ok(Ok(Some(text))) = read.await else {
            return;
        };
        let path = path.display();
        match self.load(text).await {
            Ok(()) => {
                tracing::warn!(%path, "the last configuration of the server is loaded from disk")
            }
            Err(error) => tracing::error!(%path, error, "the saved configuration cannot be loaded"),
        }
    }

    async fn save(&self, text: String) {
        let path = self.saved(&self.arguments.borrow().clone());
        let write = move || storage::replace(&path, |file| file.write_all(text.as_bytes()));
        if let Ok(Err(error)) = tokio::task::spawn_blocking(write).await {
            tracing::error!(%error, "cannot save the server's configuration for a start without the server");
        }
    }

    /// Returns the file with the last configuration that was loaded. Another server or ID has another.
    fn saved(&self, arguments: &Arguments) -> PathBuf {
        let name = twox_hash::XxHash64::oneshot(0, arguments.server().as_bytes());
        self.context.storage.join(format!("{name:016x}.saved"))
    }

    fn trouble(&self, error: &str) {
        let trouble = format!("{error}; the last good configuration is kept");
        if self.context.health.trouble().as_ref() != Some(&trouble) {
            tracing::error!(
                component_id = "remotecfg",
                error,
                "the last good configuration is kept"
            );
        }
        self.context.health.unhealthy(trouble);
    }
}

fn now() -> Duration {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
}

fn nanoseconds() -> u32 {
    now().subsec_nanos()
}
