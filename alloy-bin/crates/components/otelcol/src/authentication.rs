//! Shared code of the components `otelcol.auth.*`. They export a handler, and a new one when their
//! arguments change.

use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use crate::otlp::Handler;
use alloy_component::{Component, Context, ExportType, Exports};
use alloy_config::{Capsule, Decode};

/// The arguments of an authentication component, from which its handler is created.
pub trait Credentials: Decode + PartialEq + Send + Sync + 'static {
    /// The component's name.
    const NAME: &'static str;

    /// Creates the handler. The error is a human-readable reason.
    fn handler(&self) -> Result<Handler, String>;
}

/// An authentication component.
pub struct Authentication<C> {
    now: Mutex<C>,
    exports: Exports,
}

fn publish(credentials: &impl Credentials, exports: &Exports) -> anyhow::Result<()> {
    let handler = credentials.handler().map_err(anyhow::Error::msg)?;
    exports.set("handler", Capsule::new(Arc::new(handler)).into());
    Ok(())
}

#[async_trait]
impl<C: Credentials> Component for Authentication<C> {
    const NAME: &str = C::NAME;
    const EXPORTS: &'static [ExportType] = &[("handler", Handler::placeholder)];
    /// IMPORTANT: a new exporter has to be built with the new handler. With the old one, it would get the backlog of
    /// a removed exporter for another tenant.
    const EXPORTS_DATA: bool = true;
    type Arguments = C;

    fn build(arguments: C, context: Context) -> anyhow::Result<Self> {
        publish(&arguments, &context.exports)?;
        Ok(Authentication {
            now: Mutex::new(arguments),
            exports: context.exports,
        })
    }

    async fn run(&self, stop: CancellationToken) {
        stop.cancelled().await;
    }

    fn update(&self, arguments: C) -> anyhow::Result<()> {
        let mut now = self.now.lock().unwrap_or_else(PoisonError::into_inner);
        // Components that use the handler are rebuilt when it changes, so it is replaced only if
        // the arguments differ.
        if *now != arguments {
            publish(&arguments, &self.exports)?;
            *now = arguments;
        }
        Ok(())
    }
}
