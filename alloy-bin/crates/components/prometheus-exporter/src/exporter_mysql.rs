//! The component `prometheus.exporter.mysql`: metrics of a MySQL or MariaDB server, with the names of
//! mysqld_exporter.
//!
//! | file | content |
//! | --- | --- |
//! | `arguments.rs`, `data_source.rs` | the arguments, and the address of the server among them |
//! | `scraper.rs` | answers a scrape |
//! | `server.rs` | a connection, and the rows of its answers |
//! | `collectors.rs` | the list of collectors |
//! | `values.rs` | numbers in the server's texts |
//! | other files | the collectors: each sends queries and writes their answers to the page |

use std::sync::{Arc, PoisonError, RwLock};

use alloy_component::{Component, Context, ExportType};
use alloy_config::Value;
use alloy_http::{InMemoryPage, PageFuture, PageRequest, make_in_memory};
use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use self::arguments::Arguments;
use self::scraper::Scraper;
use super::exporter;

mod arguments;
mod collectors;
mod data_source;
mod global;
mod info_schema;
mod perf_schema;
mod replication;
mod scraper;
mod server;
mod users;
mod values;

/// The running component.
pub struct ExporterMysql {
    context: Context,
    scraper: Arc<RwLock<Arc<Scraper>>>,
    _page: InMemoryPage,
}

#[async_trait]
impl Component for ExporterMysql {
    const NAME: &'static str = "prometheus.exporter.mysql";
    const EXPORTS: &'static [ExportType] = exporter::EXPORTS;
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let instance = arguments.source.instance();
        let scraper = Arc::new(RwLock::new(Arc::new(Scraper::new(arguments)?)));
        let maker = {
            let scraper = scraper.clone();
            Arc::new(move |request: PageRequest| {
                let scraper = scraper
                    .read()
                    .unwrap_or_else(PoisonError::into_inner)
                    .clone();
                // A task ends by itself even if nobody waits for the page any more, so that the connection is
                // always closed.
                let page = alloy_system::spawn(async move { scraper.page(&request).await });
                Box::pin(async move { Ok(page.await.unwrap_or_else(|_| scraper::down())) })
                    as PageFuture
            })
        };
        let page = make_in_memory(&exporter::path(&context.id), maker);
        let component = ExporterMysql {
            context,
            scraper,
            _page: page,
        };
        component.export(&instance);
        Ok(component)
    }

    async fn run(&self, stop: CancellationToken) {
        stop.cancelled().await;
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        let instance = arguments.source.instance();
        let scraper = Arc::new(Scraper::new(arguments)?);
        *self.scraper.write().unwrap_or_else(PoisonError::into_inner) = scraper;
        self.export(&instance);
        Ok(())
    }
}

impl ExporterMysql {
    fn export(&self, instance: &str) {
        let target = exporter::target(&self.context.id, Self::NAME, "integrations/mysql", instance);
        self.context
            .exports
            .set("targets", Value::array([Value::from(&target)]));
    }
}

#[cfg(test)]
mod tests;
