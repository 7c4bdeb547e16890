//! The component `prometheus.exporter.statsd`: receives StatsD, and shows its totals with the names of statsd_exporter.
//!
//! | file | content |
//! | --- | --- |
//! | `arguments.rs` | the arguments |
//! | `listeners.rs`, `relay.rs` | the sockets, and the copy of all lines for another server |
//! | `line.rs` | text -> samples |
//! | `mapping.rs` | the file that gives samples their names and labels |
//! | `registry.rs` | the series, and the page |
//! | `value.rs` | the value of one series |
//! | `statistics.rs` | the exporter's own series |

mod arguments;
mod line;
mod listeners;
mod mapping;
mod registry;
mod relay;
mod statistics;
mod value;

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use alloy_component::{Component, Context, Current, ExportType, Health, WriterName};
use alloy_config::Value;
use alloy_http::{InMemoryPage, PageFuture, PageRequest, make_in_memory};
use alloy_system::{Condition, Fault, finished, spawn_blocking};
use async_trait::async_trait;
use http::StatusCode;
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

use self::arguments::{Arguments, Reading};
use self::listeners::Listeners;
use self::registry::{Audience, Registry, Rules};
use self::relay::Relay;
use crate::exporter;

const MAPPINGS_INTERVAL: Duration = Duration::from_secs(5);
const BAD_MAPPINGS: Fault = Fault::warning(
    "Source unreadable",
    "the file of mappings cannot be used, so the last good one stays",
    "Correct the file.",
);

/// The running component.
pub struct ExporterStatsd {
    context: Context,
    listeners: Listeners,
    intake: Arc<Intake>,
    _page: InMemoryPage,
}

/// The part of the component that takes lines.
struct Intake {
    id: Arc<str>,
    health: Health,
    reading: Current<Reading>,
    rules: Current<Arc<Rules>>,
    registry: Mutex<Registry>,
    relay: Option<Relay>,
    udp_address: OnceLock<Option<SocketAddr>>,
    /// Requests through the agent's port take turns, so that they cannot keep lines from the registry.
    outside: Mutex<()>,
}

#[async_trait]
impl Component for ExporterStatsd {
    const NAME: &'static str = "prometheus.exporter.statsd";
    const EXPORTS: &'static [ExportType] = exporter::EXPORTS;
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let rules = arguments.reading.rules(None)?;
        let intake = Arc::new(Intake {
            id: context.id.clone(),
            health: context.health.clone(),
            registry: Mutex::new(Registry::new(rules.clone())),
            rules: Current::new(rules),
            reading: Current::new(arguments.reading),
            relay: arguments.sockets.relay.clone().map(Relay::new),
            udp_address: OnceLock::new(),
            outside: Mutex::default(),
        });
        let shared = intake.clone();
        let maker =
            move |request: PageRequest| -> PageFuture { Box::pin(shared.clone().page(request)) };
        let component = ExporterStatsd {
            _page: make_in_memory(&exporter::path(&context.id), Arc::new(maker)),
            listeners: Listeners::new(arguments.sockets.clone()),
            context,
            intake,
        };
        component.export(arguments.has_writer);
        Ok(component)
    }

    async fn run(&self, stop: CancellationToken) {
        let following = stop.run_until_cancelled(self.intake.follow_mappings());
        tokio::join!(self.listeners.serve(&self.intake, &stop), following);
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        let has_same_sockets = arguments.sockets == self.listeners.sockets;
        anyhow::ensure!(has_same_sockets, "other addresses need other sockets");
        let rules = arguments.reading.rules(Some(self.intake.rules()))?;
        self.intake.reading.set(arguments.reading);
        self.intake.rules.set(rules);
        self.export(arguments.has_writer);
        Ok(())
    }
}

impl ExporterStatsd {
    fn export(&self, has_writer: bool) {
        let Context { id, ownership, .. } = &self.context;
        let mut target = exporter::target(id, Self::NAME, "integrations/statsd", id);
        // Each agent gets a part of the packets. The label also gives each member of a cluster a target of its own.
        if has_writer {
            let writer = format!("{}/{id}", WriterName::of(ownership));
            target.0.insert("collector_instance_id".to_owned(), writer);
        }
        let targets = Value::array([Value::from(&target)]);
        self.context.exports.set("targets", targets);
    }
}

impl Intake {
    fn rules(&self) -> Arc<Rules> {
        Arc::clone(&self.rules.get())
    }

    /// Reads the file of mappings again and again.
    async fn follow_mappings(&self) {
        let condition = Condition::default();
        loop {
            tokio::time::sleep(MAPPINGS_INTERVAL).await;
            let (reading, last) = (self.reading.get(), self.rules());
            let used = reading.clone();
            let rules = finished(spawn_blocking(move || used.rules(Some(last))).await);
            condition.set(
                &BAD_MAPPINGS,
                rules.as_ref().err().map(|error| format!("{error:#}")),
            );
            // A reload may have brought newer rules meanwhile.
            if let Ok(rules) = rules
                && Arc::ptr_eq(&reading, &self.reading.get())
            {
                self.rules.set(rules);
            }
        }
    }

    /// Returns the registry, with the current rules.
    async fn registry(&self) -> tokio::sync::MutexGuard<'_, Registry> {
        let mut registry = self.registry.lock().await;
        registry.set_rules(self.rules());
        registry
    }

    /// Takes whole lines.
    fn take(&self, registry: &mut Registry, lines: &[u8]) {
        if let Some(relay) = &self.relay {
            relay.send(lines);
        }
        registry.handle_lines(lines, Instant::now());
    }

    async fn page(self: Arc<Self>, request: PageRequest) -> Result<String, (StatusCode, String)> {
        let (audience, _turn) = match request.is_from_outside {
            true => (Audience::Outside, Some(self.outside.lock().await)),
            false => (Audience::Agent, None),
        };
        let intake = self.clone();
        let page = spawn_blocking(move || {
            let mut registry = intake.registry.blocking_lock();
            registry.set_rules(intake.rules());
            let mut page = registry.page(audience, Instant::now());
            drop(registry);
            let address = intake.udp_address.get().copied().flatten();
            let dropped = address.map_or(0, alloy_server::datagrams::dropped);
            let help = "The datagrams that the kernel has dropped.";
            page.counter("statsd_exporter_udp_packet_drops_total", help, &[], dropped);
            page.render()
        });
        page.await
            .map_err(|_| (StatusCode::INTERNAL_SERVER_ERROR, String::new()))
    }
}

#[cfg(test)]
mod tests;
