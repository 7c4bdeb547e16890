//! The connection of one scrape to one database, and its queries.
//!
//! Each query has a `statement_timeout`, so the server ends it in time even if the agent is gone. The setting is local to the
//! query's transaction, because a pooler gives the server's connection to other clients afterwards.

use std::pin::pin;
use std::time::Duration;

use alloy_http::{ClientParts, Credentials, HttpClientOptions};
use anyhow::{Context as _, anyhow};
use futures_util::TryStreamExt as _;
use tokio::time::timeout_at;
use tokio_postgres::config::SslMode;
use tokio_postgres::tls::MakeTlsConnect;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, SimpleQueryMessage, SimpleQueryRow};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::data_source::DataSource;
use super::tls::accept_any_name;
use crate::database::Deadline;
use crate::database::link::{Address, Link, Meter};

/// The time after the end of a scrape in which a connection may say goodbye.
const CLOSE_MAX: Duration = Duration::from_secs(1);

/// A server, and the settings of TLS for it.
pub(super) struct Server {
    pub(super) source: DataSource,
    tls: ClientParts,
}

/// The queries of one scrape in one database. After a query that was given up, the next one gets a new connection.
pub(super) struct Session<'a> {
    pub(super) server: &'a Server,
    /// The database, unless it is that of the data source name.
    pub(super) database: Option<&'a str>,
    deadline: Deadline,
    idle: Option<Connection>,
}

struct Connection {
    client: Client,
    meter: Meter,
}

/// The version of a server.
#[derive(Default)]
pub(super) struct Version {
    pub(super) text: String,
    /// The version as a number, such as 150004 for 15.4.
    pub(super) number: u32,
}

impl Server {
    pub(super) fn new(source: DataSource) -> Self {
        let options = HttpClientOptions::new(Credentials::None, source.tls.clone(), None);
        let tls = ClientParts::new(&options);
        Server { source, tls }
    }

    async fn connect(
        &self,
        database: Option<&str>,
        scrape: Deadline,
    ) -> anyhow::Result<Connection> {
        let mut config = self.source.config.clone();
        if let Some(database) = database {
            config.dbname(database);
        }
        let (tls, authorities) = self.tls.tls().await?;
        let mut tls = (*tls).clone();
        if self.source.accepts_any_name && config.get_ssl_mode() != SslMode::Disable {
            accept_any_name(&mut tls, &authorities)?;
        }
        let host = match &self.source.address {
            Address::Tcp(host, _) => host,
            Address::Unix(_) => "localhost",
        };
        let tls = MakeTlsConnect::<Link>::make_tls_connect(&mut MakeRustlsConnect::new(tls), host)?;
        let (link, meter) = Link::open(&self.source.address).await?;
        let (client, driver) = config.connect_raw(link, tls).await.map_err(explained)?;
        // The driver says goodbye when the client is dropped. Its errors reach the queries.
        alloy_system::spawn(timeout_at(scrape.end + CLOSE_MAX, driver));
        Ok(Connection { client, meter })
    }
}

impl<'a> Session<'a> {
    pub(super) fn new(server: &'a Server, database: Option<&'a str>, deadline: Deadline) -> Self {
        Session {
            server,
            database,
            deadline,
            idle: None,
        }
    }

    pub(super) async fn version(&mut self) -> anyhow::Result<Version> {
        let mut version = Version::default();
        let query = "SELECT version(), current_setting('server_version_num')";
        let reading = self.each_row(query, |row| {
            version.text = row.try_get(0)?.unwrap_or_default().to_owned();
            let number = row.try_get(1)?.and_then(|text| text.parse().ok());
            version.number = number.context("the server's version is no number")?;
            Ok(())
        });
        reading.await?;
        Ok(version)
    }

    /// Sends a query, and calls `take` with each row of the answer.
    pub(super) async fn each_row(
        &mut self,
        query: &str,
        mut take: impl FnMut(&SimpleQueryRow) -> anyhow::Result<()> + Send,
    ) -> anyhow::Result<()> {
        let connection = self.connection().await?;
        let deadline = self.deadline.of_step();
        let reading = async {
            let query = format!("{} {query}", preamble(deadline));
            let answer = connection.client.simple_query_raw(&query).await;
            let mut messages = pin!(answer.map_err(explained)?);
            while let Some(message) = messages.try_next().await.map_err(explained)? {
                connection.meter.handle_message();
                if let SimpleQueryMessage::Row(row) = message {
                    take(&row)?;
                }
            }
            Ok(())
        };
        let outcome = deadline.run(reading).await;
        connection.meter.check()?;
        self.keep(connection, outcome)
    }

    /// Returns the types of a query's columns, which its rows do not tell.
    pub(super) async fn types(&mut self, query: &str) -> anyhow::Result<Vec<Type>> {
        let connection = self.connection().await?;
        let (deadline, client) = (self.deadline.of_step(), &connection.client);
        let describing = async {
            let begin = format!("BEGIN; {}", preamble(deadline));
            client.batch_execute(&begin).await.map_err(explained)?;
            // The statement is closed inside the transaction, while a pooler still has the same connection.
            let types = client.prepare(query).await.map(|statement| {
                let columns = statement.columns().iter();
                columns.map(|column| column.type_().clone()).collect()
            });
            client.batch_execute("ROLLBACK").await.map_err(explained)?;
            types.map_err(explained)
        };
        let outcome = deadline.run(describing).await;
        self.keep(connection, outcome)
    }

    async fn connection(&mut self) -> anyhow::Result<Connection> {
        if let Some(idle) = self.idle.take().filter(|idle| !idle.client.is_closed()) {
            return Ok(idle);
        }
        let step = self.deadline.of_step();
        let stated = self.server.source.connect_timeout;
        let deadline = stated.map_or(step, |stated| Deadline::after(stated.min(step.time)));
        let connecting = Box::pin(self.server.connect(self.database, self.deadline));
        deadline.run(connecting).await
    }

    /// Keeps a connection for the next query, unless the answer to this one is still on its way.
    fn keep<T>(&mut self, connection: Connection, outcome: anyhow::Result<T>) -> anyhow::Result<T> {
        if outcome
            .as_ref()
            .err()
            .is_none_or(|error| error.is::<Refusal>())
        {
            self.idle = Some(connection);
        }
        outcome
    }
}

impl Version {
    /// Returns the version with three parts, such as `15.4.0`.
    pub(super) fn short(&self) -> String {
        format!("{}.{}.0", self.number / 10_000, self.number % 10_000)
    }
}

/// The message with which a server has ended a query.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Refusal(String);

/// Returns the statements that come before a query. The server gives up a little before the agent, and says why.
fn preamble(deadline: Deadline) -> String {
    let milliseconds = (deadline.time.as_millis() * 9 / 10).max(1);
    format!("SET LOCAL statement_timeout = {milliseconds}; SET LOCAL datestyle = ISO;")
}

/// Returns the cause of an error, with the way out if it does not say it.
fn explained(error: tokio_postgres::Error) -> anyhow::Error {
    if let Some(refusal) = error.as_db_error() {
        return Refusal(refusal.message().to_owned()).into();
    }
    let error = anyhow::Error::from(error);
    // The crate has no other way to tell this cause.
    if error.root_cause().to_string() == "server does not support TLS" {
        return anyhow!("the server has no TLS; add sslmode=disable to the data source name");
    }
    error
}
