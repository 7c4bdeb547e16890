//! The component `prometheus.exporter.unix`: metrics of the machine, with the same names as in node_exporter.
//!
//! | file | content |
//! | --- | --- |
//! | `arguments.rs` | the arguments |
//! | `collectors.rs` | the list of collectors, and the selection of those that run |
//! | `host.rs` | access to the machine's files, and helpers for tables of metrics |
//! | `system_calls.rs` | the system calls that need unsafe code |
//! | other files | the collectors: each reads files and writes their values to the page |

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Instant;

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use self::arguments::Arguments;
use self::host::{Host, gauge};
use super::exporter;
use alloy_component::{Component, Context, ExportType};
use alloy_formats::telemetry::Page;
use alloy_http::InMemoryPage;
use alloy_system::Fault;

const COLLECTOR_FAILS: Fault = Fault::warning(
    "Collector fails",
    "a collector fails",
    "Give the agent the rights and mounts that it needs, or name it in `disable_collectors`.",
);

mod arguments;
mod collectors;
mod disks;
mod ethtool;
mod filesystem;
mod hardware;
mod host;
mod hwmon;
mod kernel;
mod memory;
mod network;
mod nfs;
mod processes;
mod processors;
mod system_calls;
mod systemd;
mod tcpstat;
mod textfile;
mod xfs;
mod zfs;

/// The running component.
pub struct ExporterUnix {
    host: Arc<RwLock<Arc<Host>>>,
    _page: InMemoryPage,
}

#[async_trait]
impl Component for ExporterUnix {
    const NAME: &'static str = "prometheus.exporter.unix";
    const EXPORTS: &'static [ExportType] = exporter::EXPORTS;
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let host = Arc::new(RwLock::new(Arc::new(Host::new(arguments))));
        let page = {
            let host = host.clone();
            Arc::new(move || {
                let host = host.read().unwrap_or_else(PoisonError::into_inner).clone();
                host.page()
            })
        };
        Ok(ExporterUnix {
            host,
            _page: exporter::serve(&context, Self::NAME, "integrations/unix", page),
        })
    }

    async fn run(&self, stop: CancellationToken) {
        stop.cancelled().await;
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        *self.host.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(Host::new(arguments));
        Ok(())
    }
}

impl Host {
    fn new(arguments: Arguments) -> Self {
        Host {
            arguments,
            spent: BTreeMap::new().into(),
            stuck: Arc::default(),
            failing: Default::default(),
        }
    }

    /// Runs all collectors. If one fails, the samples that it has already written are kept.
    fn page(&self) -> String {
        let duration = gauge(
            "node_scrape_collector_duration_seconds",
            "Seconds that the collector has taken.",
        );
        let success = gauge(
            "node_scrape_collector_success",
            "1 if the collector has worked, 0 if it has failed.",
        );
        let mut page = Page::default();
        for collector in &self.arguments.collectors {
            let begin = Instant::now();
            let outcome = (collector.collect)(self, &mut page);
            let labels = [("collector", collector.name)];
            duration.put(&mut page, &labels, begin.elapsed().as_secs_f64());
            success.put(&mut page, &labels, f64::from(outcome.is_ok()));
            let mut failing = self.failing.lock().unwrap_or_else(PoisonError::into_inner);
            match outcome {
                Ok(()) => drop(failing.remove(collector.name)),
                // The machine does not have this hardware or feature.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => {
                    let condition = failing.entry(collector.name).or_default();
                    condition.raise(
                        &COLLECTOR_FAILS,
                        format_args!("{}: {error}", collector.name),
                    );
                }
            }
        }
        page.render()
    }
}

#[cfg(test)]
mod tests;
