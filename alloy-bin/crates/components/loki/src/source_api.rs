//! `loki.source.api`: receives log lines over the same HTTP API as Loki.

use std::sync::Arc;

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use self::arguments::Arguments;
use self::intake::{Intake, Now, router};
use alloy_component::{Component, Context, ExportType, Fanout};
use alloy_formats::telemetry::Page;
use alloy_server::{Listen, Port, Protection};

mod arguments;
mod body;
mod intake;
mod shape;

/// The `loki.source.api` component.
pub struct SourceApi {
    port: Port,
    intake: Arc<Intake>,
}

#[async_trait]
impl Component for SourceApi {
    const NAME: &'static str = "loki.source.api";
    const EXPORTS: &'static [ExportType] = &[];
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let Context { id, health, .. } = context;
        let (listen, protection, now) = taken_apart(arguments)?;
        let intake = Arc::new(Intake::new(&id, health.clone(), now));
        Ok(SourceApi { port: Port::new(id, health, listen, protection), intake })
    }

    async fn run(&self, stop: CancellationToken) {
        self.port.serve(router(self.intake.clone()), stop).await;
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        let (listen, protection, now) = taken_apart(arguments)?;
        self.port.update(&listen, protection)?;
        self.intake.set(now);
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        self.intake.collect(page);
    }
}

fn taken_apart(arguments: Arguments) -> anyhow::Result<(Listen, Protection, Now)> {
    let Arguments { forward_to, listen, protection, shape, bounds } = arguments;
    Ok((listen, Protection::new(protection)?, Now::new(Fanout::new(forward_to), shape, bounds)))
}

#[cfg(test)]
mod tests;
