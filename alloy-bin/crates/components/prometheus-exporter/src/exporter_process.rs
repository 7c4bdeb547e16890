//! The component `prometheus.exporter.process`: metrics of groups of processes, with the names of process-exporter.
//!
//! | file | content |
//! | --- | --- |
//! | `arguments.rs`, `matcher.rs` | the arguments, and the rules that give a process its group |
//! | `tracker.rs` | follows the processes from one scrape to the next |
//! | `reading.rs` | reads one process |
//! | `group.rs` | the sums of a group, and their series |

mod arguments;
mod group;
mod matcher;
mod reading;
mod tracker;

use std::sync::{Arc, Mutex, PoisonError};

use alloy_component::{Component, Context, Current, ExportType};
use alloy_http::InMemoryPage;
use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use self::arguments::Arguments;
use self::tracker::Tracker;
use crate::exporter;

/// The running component.
pub struct ExporterProcess {
    tracker: Arc<Current<Mutex<Tracker>>>,
    _page: InMemoryPage,
}

#[async_trait]
impl Component for ExporterProcess {
    const NAME: &'static str = "prometheus.exporter.process";
    const EXPORTS: &'static [ExportType] = exporter::EXPORTS;
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let tracker = Arc::new(Current::new(Mutex::new(Tracker::new(arguments))));
        let current = tracker.clone();
        let page = move || {
            let tracker = current.get();
            let mut tracker = tracker.lock().unwrap_or_else(PoisonError::into_inner);
            tracker.scrape().render()
        };
        let page = exporter::serve(&context, Self::NAME, "integrations/process", Arc::new(page));
        Ok(ExporterProcess {
            tracker,
            _page: page,
        })
    }

    async fn run(&self, stop: CancellationToken) {
        stop.cancelled().await;
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        self.tracker.set(Mutex::new(Tracker::new(arguments)));
        Ok(())
    }
}

#[cfg(test)]
mod tests;
