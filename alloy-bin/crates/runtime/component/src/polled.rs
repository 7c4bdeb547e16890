//! The common part of components that export a value from outside, such as the text of a file or of
//! a URL: it reads the value repeatedly and keeps the last good one.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use alloy_config::{Decode, Secret, Value};
use alloy_formats::telemetry::Page;

use super::component::{Component, Context, Exports, Health};
use super::values::ExportType;
use alloy_system::{Retry, now_s};

/// A place from which a value is read.
///
/// # Contract
/// 1. `read` has its own time limit. It may be dropped at any time.
/// 2. A change after the start of a `read` completes the next `changed`, if the source notices
///    changes at all.
#[async_trait]
pub trait Source: Default + Send + Sync + 'static {
    /// The name of the component, such as `remote.http`.
    const NAME: &'static str;
    /// The export that contains the value.
    const EXPORT: ExportType;
    /// The arguments of the block.
    type Arguments: Decode + Send + Sync + 'static;

    /// Returns the time after which the value is read again.
    fn poll_frequency(arguments: &Self::Arguments) -> Duration;

    /// Reads the value.
    async fn read(&self, arguments: &Self::Arguments) -> anyhow::Result<Value>;

    /// Waits until the value may have changed.
    async fn changed(&self, _arguments: &Self::Arguments) {
        std::future::pending().await
    }

    /// Writes the component's own metrics. `read_s` is the Unix time of the last successful read.
    fn collect(&self, _page: &mut Page, _read_s: u64) {}
}

/// The component for a source.
pub struct Polled<S: Source> {
    id: Arc<str>,
    exports: Exports,
    health: Health,
    source: S,
    arguments: watch::Sender<Arc<S::Arguments>>,
    /// The arguments with which the value was read last.
    used: Mutex<Arc<S::Arguments>>,
    read_s: AtomicU64,
}

#[async_trait]
impl<S: Source> Component for Polled<S> {
    const NAME: &str = S::NAME;
    const EXPORTS: &'static [ExportType] = &[S::EXPORT];
    const EXPORTS_DATA: bool = true;
    type Arguments = S::Arguments;

    /// Reads the value for the first time, because other components are created with it. Components
    /// are created on a thread that may block.
    fn build(arguments: S::Arguments, context: Context) -> anyhow::Result<Self> {
        let Context {
            id,
            exports,
            health,
            ..
        } = context;
        let source = S::default();
        let first = tokio::runtime::Handle::current().block_on(source.read(&arguments))?;
        exports.set(S::EXPORT.0, first);
        let arguments = Arc::new(arguments);
        let (used, arguments) = (Mutex::new(arguments.clone()), watch::Sender::new(arguments));
        Ok(Polled {
            id,
            exports,
            health,
            source,
            arguments,
            used,
            read_s: AtomicU64::new(now_s()),
        })
    }

    async fn run(&self, stop: CancellationToken) {
        let _ = stop.run_until_cancelled(self.follow()).await;
    }

    /// The last good value stays until one was read with the new arguments.
    fn update(&self, arguments: S::Arguments) -> anyhow::Result<()> {
        self.arguments.send_replace(Arc::new(arguments));
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        self.source.collect(page, self.read_s.load(Relaxed));
    }
}

impl<S: Source> Polled<S> {
    async fn follow(&self) {
        let mut arguments = self.arguments.subscribe();
        let (mut trouble, mut retry) = (None, Retry::default());
        loop {
            let now = arguments.borrow_and_update().clone();
            let is_used = Arc::ptr_eq(
                &now,
                &self.used.lock().unwrap_or_else(PoisonError::into_inner),
            );
            let mut pause = S::poll_frequency(&now);
            match trouble {
                Some(_) => pause = pause.min(retry.handle_failure()),
                None => retry.handle_success(),
            }
            if is_used {
                tokio::select! {
                    _ = arguments.changed() => continue,
                    () = self.source.changed(&now) => {}
                    () = tokio::time::sleep(pause) => {}
                }
            }
            let result = retry.attempt(self.source.read(&now)).await;
            *self.used.lock().unwrap_or_else(PoisonError::into_inner) = now;
            self.handle(result, &mut trouble);
        }
    }

    /// Exports a new value, or reports why there is none. `before` is the last such reason.
    fn handle(&self, result: anyhow::Result<Value>, before: &mut Option<String>) {
        let component_id = &*self.id;
        match result {
            Ok(value) => {
                self.read_s.store(now_s(), Relaxed);
                self.exports.set(S::EXPORT.0, value);
                self.health.ok();
                if before.take().is_some() {
                    tracing::info!(component_id, "the value can be read again");
                }
            }
            Err(error) => {
                let error = format!("{error:#}");
                self.health
                    .unhealthy(format!("{error}; the last good value is kept"));
                if before.as_ref() != Some(&error) {
                    tracing::error!(
                        component_id,
                        error,
                        "cannot read a value, keeping the last good one"
                    );
                }
                *before = Some(error);
            }
        }
    }
}

/// Returns a text as the value that `is_secret` asks for.
pub fn text_value(text: &str, is_secret: bool) -> Value {
    if is_secret {
        Value::Secret(Secret::new(text))
    } else {
        text.into()
    }
}
