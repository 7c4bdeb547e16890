//! Answers a scrape: connects, runs the collectors one after the other, and logs changes of their state.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use alloy_formats::telemetry::Page;
use alloy_http::PageRequest;
use anyhow::anyhow;
use tokio::time::{Instant, timeout_at};

use super::arguments::{Arguments, Options};
use super::collectors::Collector;
use super::server::Connector;
use crate::metric::{Metric, gauge};
use alloy_system::{Condition, Fault};

const SERVER_FAILS: Fault = Fault::error(
    "Source unreadable",
    "the MySQL server cannot be read",
    "Check the address and the credentials in `data_source_name`.",
);
const COLLECTOR_FAILS: Fault = Fault::warning(
    "Collector fails",
    "a collector fails",
    "Grant the user the privilege, or disable the collector.",
);

/// The header with the scrape's timeout in seconds, and the timeout without it.
const TIMEOUT_HEADER: &str = "x-prometheus-scrape-timeout-seconds";
const TIMEOUT: Duration = Duration::from_secs(10);
/// The time for the page to reach the scraper, as in mysqld_exporter.
const TIMEOUT_OFFSET: Duration = Duration::from_millis(250);

const UP: Metric = gauge("mysql_up", "Whether the server answers.");
const SUCCESS: Metric = gauge(
    "mysql_exporter_collector_success",
    "Whether the collector succeeded.",
);
const DURATION: Metric = gauge(
    "mysql_exporter_collector_duration_seconds",
    "The time of the collector, or of the connection.",
);

/// The part of the component that is replaced by new arguments.
pub(super) struct Scraper {
    connector: Connector,
    /// The server for the log: `tcp(HOST:PORT)/DATABASE`.
    server: String,
    collectors: Vec<&'static Collector>,
    options: Options,
    /// The collectors that have failed in the last scrape; `connection` for the server as a whole.
    failing: Mutex<BTreeMap<&'static str, Condition>>,
}

impl Scraper {
    pub(super) fn new(arguments: Arguments) -> anyhow::Result<Self> {
        Ok(Scraper {
            connector: Connector::new(&arguments.source, &arguments.variables)?,
            server: arguments.source.instance(),
            collectors: arguments.collectors,
            options: arguments.options,
            failing: Mutex::default(),
        })
    }

    /// Returns the page. It is ready before the scrape's timeout, whatever the server does.
    pub(super) async fn page(&self, request: &PageRequest) -> String {
        let begun = Instant::now();
        let limit = limit(request);
        let end = begun + limit;
        let late = || anyhow!("no answer within {limit:?}");
        let mut page = Page::default();

        let connection = timeout_at(end, self.connector.connect())
            .await
            .unwrap_or_else(|_| Err(late()));
        UP.put(&mut page, &[], f64::from(connection.is_ok()));
        let connection = connection.map_err(|error| self.tell("connection", Err(error)));
        let Ok(mut server) = connection else {
            return page.render();
        };
        self.tell("connection", Ok(()));
        DURATION.put(
            &mut page,
            &[("collector", "connection")],
            begun.elapsed().as_secs_f64(),
        );

        for collector in &self.collectors {
            if !collector.fits(&server) {
                continue;
            }
            let begun = Instant::now();
            let work = collector.collect(&mut server, &self.options, &mut page);
            let outcome = timeout_at(end, work).await.unwrap_or_else(|_| Err(late()));
            let label = format!("collect.{}", collector.name);
            let labels = [("collector", label.as_str())];
            SUCCESS.put(&mut page, &labels, f64::from(outcome.is_ok()));
            DURATION.put(&mut page, &labels, begun.elapsed().as_secs_f64());
            self.tell(collector.name, outcome);
        }
        // The goodbye does not delay the page.
        alloy_system::spawn(server.close());
        page.render()
    }

    /// Reports a collector as long as it fails, and logs when it has recovered.
    fn tell(&self, collector: &'static str, outcome: anyhow::Result<()>) {
        let mut failing = self.failing.lock().unwrap_or_else(PoisonError::into_inner);
        let server = self.server.as_str();
        match (collector, outcome) {
            (_, Err(error)) => {
                let fault = if collector == "connection" {
                    &SERVER_FAILS
                } else {
                    &COLLECTOR_FAILS
                };
                failing
                    .entry(collector)
                    .or_default()
                    .raise(fault, format_args!("{server}, {collector}: {error:#}"));
            }
            ("connection", Ok(())) if failing.remove(collector).is_some() => {
                tracing::info!(server, "the MySQL server can be read again");
            }
            (_, Ok(())) if failing.remove(collector).is_some() => {
                tracing::info!(server, collector, "a collector succeeds again");
            }
            (_, Ok(())) => {}
        }
    }
}

/// Returns the page of a scrape that has ended by a bug.
pub(super) fn down() -> String {
    let mut page = Page::default();
    UP.put(&mut page, &[], 0.0);
    page.render()
}

/// Returns the time for a scrape.
fn limit(request: &PageRequest) -> Duration {
    let header = request
        .headers
        .get(TIMEOUT_HEADER)
        .and_then(|header| header.to_str().ok());
    let timeout =
        header.and_then(|seconds| Duration::try_from_secs_f64(seconds.parse().ok()?).ok());
    let timeout = timeout
        .filter(|timeout| !timeout.is_zero())
        .unwrap_or(TIMEOUT);
    // An offset that leaves no time does not count.
    timeout
        .checked_sub(TIMEOUT_OFFSET)
        .filter(|rest| !rest.is_zero())
        .unwrap_or(timeout)
}
