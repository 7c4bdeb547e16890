//! `faro.receiver`: receives logs, exceptions, measurements, events and traces of web pages.

use std::sync::Arc;

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use self::arguments::{Arguments, Output, Server};
use self::intake::{HAND_ON, Intake, Settings, router};
use self::map_files::MapFiles;
use self::payload::Form;
use self::rate_limit::RateLimit;
use alloy_component::{Component, Context, ExportType, Fanout};
use alloy_formats::telemetry::Page;
use alloy_server::{Cors, Listen, Port, Protection};

mod arguments;
mod fields;
mod intake;
mod map_files;
mod payload;
mod rate_limit;
mod signal;
mod source_map;

/// The headers that the SDK sends, or that Alloy allows.
const HEADERS: [&str; 5] =
    ["Traceparent", "X-API-Key", "X-Faro-Session-Id", "X-Scope-OrgID", "Idempotency-Key"];

/// The `faro.receiver` component.
pub struct Receiver {
    id: Arc<str>,
    port: Port,
    intake: Arc<Intake>,
}

#[async_trait]
impl Component for Receiver {
    const NAME: &'static str = "faro.receiver";
    const EXPORTS: &'static [ExportType] = &[];
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let Context { id, health, .. } = context;
        let (listen, settings) = taken_apart(arguments, &id);
        let intake = Arc::new(Intake::new(&id, health.clone(), settings));
        Ok(Receiver { id: id.clone(), port: Port::new(id, health, listen, Protection::default()), intake })
    }

    async fn run(&self, stop: CancellationToken) {
        self.port.serve(router(self.intake.clone()), stop).await;
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        let (listen, settings) = taken_apart(arguments, &self.id);
        self.port.update(&listen, Protection::default())?;
        self.intake.set(settings);
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        self.intake.collect(page);
    }
}

fn taken_apart(arguments: Arguments, id: &str) -> (Listen, Settings) {
    let Arguments { labels, format, server, locations, output: Output { logs, traces } } = arguments;
    let Server { listen, origins, api_key, bytes_max, rate } = server;
    let settings = Settings {
        logs: Fanout::new(logs),
        traces: Fanout::new(traces),
        form: Form { format, labels, job: id.to_owned(), maps: MapFiles::new(locations) },
        // The SDK reads after which time it may send again.
        cors: (!origins.is_empty()).then(|| Cors::new(origins, &HEADERS, &["Retry-After"])),
        api_key,
        rate_limit: rate.map(RateLimit::new),
        bytes_max,
    };
    (listen, settings)
}

#[cfg(test)]
mod tests;
