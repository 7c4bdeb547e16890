//! The component `prometheus.exporter.mysql`: metrics of a MySQL or MariaDB server, with the names of
//! mysqld_exporter.
//!
//! | file | content |
//! | --- | --- |
//! | `arguments.rs`, `data_source.rs` | the arguments, and the address of the server among them |
//! | `server.rs` | a connection, and the rows of its answers |
//! | `collectors.rs` | the list of collectors |
//! | `values.rs` | numbers in the server's texts |
//! | other files | the collectors: each sends queries and writes their answers to the page |

use std::time::Instant;

use alloy_system::Fault;

use self::arguments::{Arguments, Options};
use self::collectors::Collector;
use self::server::Connector;
use crate::database::{CONNECTION, Database, Exporter, Scrape};
use crate::metric::{Metric, gauge};

mod arguments;
mod collectors;
mod data_source;
mod global;
mod info_schema;
mod perf_schema;
mod replication;
mod server;
mod users;
mod values;

const UP: Metric = gauge("mysql_up", "Whether the server answers.");
const SUCCESS: Metric = gauge(
    "mysql_exporter_collector_success",
    "Whether the collector succeeded.",
);
const DURATION: Metric = gauge(
    "mysql_exporter_collector_duration_seconds",
    "The time of the collector, or of the connection.",
);

/// The running component.
pub type ExporterMysql = Exporter<Mysql>;

/// A server, and the collectors that read it.
pub struct Mysql {
    connector: Connector,
    /// The server for labels and the log: `tcp(HOST:PORT)/DATABASE`.
    server: String,
    collectors: Vec<&'static Collector>,
    options: Options,
}

impl Database for Mysql {
    const NAME: &'static str = "prometheus.exporter.mysql";
    const JOB: &'static str = "integrations/mysql";
    const UNREADABLE: Fault = Fault::error(
        "Source unreadable",
        "the MySQL server cannot be read",
        "Check the address and the credentials in `data_source_name`.",
    );
    type Arguments = Arguments;

    fn new(arguments: Arguments) -> anyhow::Result<Self> {
        Ok(Mysql {
            connector: Connector::new(&arguments.source, &arguments.variables)?,
            server: arguments.source.instance(),
            collectors: arguments.collectors,
            options: arguments.options,
        })
    }

    fn instance(&self) -> Option<String> {
        Some(self.server.clone())
    }

    async fn read(&self, scrape: &mut Scrape) {
        let (begun, deadline) = (Instant::now(), scrape.deadline);
        let connection = deadline.run(self.connector.connect()).await;
        UP.put(&mut scrape.page, &[], f64::from(connection.is_ok()));
        let Some(mut server) = scrape.note(&self.server, CONNECTION, connection) else {
            return;
        };
        let seconds = begun.elapsed().as_secs_f64();
        DURATION.put(&mut scrape.page, &[("collector", CONNECTION)], seconds);
        for collector in &self.collectors {
            if !collector.fits(&server) {
                continue;
            }
            let (begun, page) = (Instant::now(), &mut scrape.page);
            let work = collector.collect(&mut server, &self.options, page);
            let outcome = deadline.run(work).await;
            let label = format!("collect.{}", collector.name);
            let labels = [("collector", label.as_str())];
            SUCCESS.put(page, &labels, f64::from(outcome.is_ok()));
            DURATION.put(page, &labels, begun.elapsed().as_secs_f64());
            scrape.note(&self.server, collector.name, outcome);
        }
        // The goodbye does not delay the page.
        alloy_system::spawn(server.close());
    }
}

#[cfg(test)]
mod tests;
