//! The component `prometheus.exporter.postgres`: metrics of PostgreSQL servers, with the names of postgres_exporter.
//!
//! | file | content |
//! | --- | --- |
//! | `arguments.rs`, `data_source.rs` | the arguments, and the addresses of the servers among them |
//! | `session.rs`, `tls.rs` | the connection of a scrape to one database, and its queries |
//! | `rows.rs` | turns rows into series |
//! | `collectors.rs` | the built-in queries |
//! | `settings.rs` | the server's settings |
//! | `custom.rs` | the user's file of queries |

mod arguments;
mod collectors;
mod custom;
mod data_source;
mod rows;
mod session;
mod settings;
mod tls;

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Instant;

use alloy_system::Fault;
use postgres_protocol::escape::escape_literal;

use self::arguments::{Arguments, Discovery, Options};
use self::collectors::{Collector, OF_EACH_SERVER};
use self::custom::{CustomQueries, Queries};
use self::session::{Server, Session};
use crate::database::link::Part;
use crate::database::{CONNECTION, Database, Exporter, Scrape};
use crate::metric::{Metric, counter, gauge};

const UP: Metric = gauge("pg_up", "Whether a server answers.");
const SCRAPES: Metric = counter("pg_exporter_scrapes_total", "The number of scrapes.");
const SCRAPE_FAILED: Metric = gauge(
    "pg_exporter_last_scrape_error",
    "Whether a connection, or a query that belongs to no collector, has failed.",
);
const SCRAPE_DURATION: Metric = gauge(
    "pg_exporter_last_scrape_duration_seconds",
    "The time of the scrape.",
);
const SUCCESS: Metric = gauge(
    "pg_scrape_collector_success",
    "Whether the collector succeeded.",
);
const DURATION: Metric = gauge(
    "pg_scrape_collector_duration_seconds",
    "The time of the collector.",
);
const VERSION: Metric = gauge("pg_static", "The version of the server.");

/// The running component.
pub type ExporterPostgres = Exporter<Postgres>;

/// The servers, and the queries that read them.
pub struct Postgres {
    servers: Vec<Server>,
    options: Options,
    custom: Option<CustomQueries>,
    scrapes: AtomicU64,
}

impl Database for Postgres {
    const NAME: &'static str = "prometheus.exporter.postgres";
    const JOB: &'static str = "integrations/postgres";
    const UNREADABLE: Fault = Fault::error(
        "Source unreadable",
        "the PostgreSQL server cannot be read",
        "Check the address, the credentials and `sslmode` in `data_source_names`.",
    );
    type Arguments = Arguments;

    fn new(arguments: Arguments) -> anyhow::Result<Self> {
        Ok(Postgres {
            servers: arguments.sources.into_iter().map(Server::new).collect(),
            options: arguments.options,
            custom: arguments.custom_queries.map(CustomQueries::new),
            scrapes: AtomicU64::new(0),
        })
    }

    fn instance(&self) -> Option<String> {
        match &self.servers[..] {
            [only] => Some(only.source.instance.clone()),
            _ => None,
        }
    }

    async fn read(&self, scrape: &mut Scrape) {
        let begun = Instant::now();
        let queries = match &self.custom {
            Some(custom) => custom.load(scrape).await,
            None => Queries::default(),
        };
        let mut is_up = false;
        for (index, server) in self.servers.iter().enumerate() {
            // These series have no label for their server.
            let collectors = match index {
                0 => &self.options.collectors[..],
                _ => &[],
            };
            is_up |= Box::pin(self.read_server(server, collectors, &queries, scrape)).await;
        }
        let is_collector = |name: &str| self.options.collectors.iter().any(|one| one.name == name);
        let mut failed = scrape.failures.iter();
        let has_failed = failed.any(|((_, name), _)| !is_collector(name));
        let page = &mut scrape.page;
        UP.put(page, &[], f64::from(is_up));
        SCRAPE_FAILED.put(page, &[], f64::from(has_failed));
        SCRAPES.put(page, &[], (self.scrapes.fetch_add(1, Relaxed) + 1) as f64);
        SCRAPE_DURATION.put(page, &[], begun.elapsed().as_secs_f64());
    }
}

impl Postgres {
    /// Returns true if the server has answered.
    async fn read_server(
        &self,
        server: &Server,
        collectors: &[&Collector],
        queries: &Queries,
        scrape: &mut Scrape,
    ) -> bool {
        let label = server.source.server.as_str();
        let mut session = Session::new(server, None, scrape.deadline);
        let Some(version) = scrape.note(label, CONNECTION, session.version().await) else {
            return false;
        };
        if self.options.has_settings {
            let outcome = settings::read(&mut session, label).await;
            add(scrape, label, "settings", outcome);
        }
        if self.options.has_defaults {
            let labels = [
                ("server", label),
                ("short_version", &version.short()),
                ("version", &version.text),
            ];
            VERSION.put(&mut scrape.page, &labels, 1.0);
            let is_replaced = |name: &str| queries.iter().any(|query| query.name == name);
            for view in OF_EACH_SERVER.iter().filter(|one| !is_replaced(one.name)) {
                let outcome = view.read(
                    &mut session,
                    &version,
                    (&self.options, queries),
                    Some(label),
                );
                add(scrape, label, view.name, outcome.await);
            }
        }
        for collector in collectors {
            let begun = Instant::now();
            let outcome = collector.read(&mut session, &version, (&self.options, queries), None);
            let outcome = outcome.await;
            let labels = [("collector", collector.name)];
            SUCCESS.put(&mut scrape.page, &labels, f64::from(outcome.is_ok()));
            DURATION.put(&mut scrape.page, &labels, begun.elapsed().as_secs_f64());
            add(scrape, label, collector.name, outcome);
        }
        let discovery = self.options.discovery.as_ref();
        let databases = match discovery.filter(|_| queries.iter().any(|one| !one.is_for_first)) {
            Some(discovery) => discover(&mut session, discovery, &self.options.denied).await,
            None => Ok(Vec::new()),
        };
        for query in queries.iter() {
            add(scrape, label, &query.name, query.read(&mut session).await);
        }
        drop(session);
        let databases = scrape.note(label, "autodiscovery", databases);
        for database in databases.unwrap_or_default() {
            let mut session = Session::new(server, Some(&database), scrape.deadline);
            let place = format!("{label}/{database}");
            for query in queries.iter().filter(|query| !query.is_for_first) {
                add(scrape, &place, &query.name, query.read(&mut session).await);
            }
        }
        true
    }
}

/// Adds the series of a step to the page, or notes its failure.
fn add(scrape: &mut Scrape, server: &str, step: &str, outcome: anyhow::Result<Part>) {
    if let Some(part) = scrape.note(server, step, outcome) {
        scrape.page.append(part.page);
    }
}

/// Returns the other databases of a server in which custom queries run.
async fn discover(
    session: &mut Session<'_>,
    discovery: &Discovery,
    denied: &[String],
) -> anyhow::Result<Vec<String>> {
    const DATABASES: &str = "SELECT datname FROM pg_database \
        WHERE datallowconn AND NOT datistemplate AND datname <> current_database() ORDER BY 1";
    let (allowed, mut found) = (&discovery.allowed, Vec::new());
    let reading = session.each_row(DATABASES, |row| {
        found.extend(row.get(0).map(str::to_owned));
        Ok(())
    });
    reading.await?;
    found.retain(|name| (allowed.is_empty() || allowed.contains(name)) && !denied.contains(name));
    Ok(found)
}

/// Writes names as an array of SQL.
fn array_of(names: &[String]) -> String {
    let literals: Vec<_> = names.iter().map(|name| escape_literal(name)).collect();
    format!("ARRAY[{}]::text[]", literals.join(", "))
}
