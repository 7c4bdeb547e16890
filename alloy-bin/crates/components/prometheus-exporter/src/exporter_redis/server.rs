//! A connection to a server, and its replies.

use std::collections::BTreeMap;
use std::time::Duration;

use alloy_config::{Secret, decode_text};
use alloy_http::{ClientParts, Credentials, HttpClientOptions};
use anyhow::{Context as _, anyhow, ensure};
use redis::aio::MultiplexedConnection;
use redis::{
    AsyncConnectionConfig, Cmd, FromRedisValue, Pipeline, RedisConnectionInfo, ServerError,
    ToRedisArgs, Value,
};
use rustls::pki_types::ServerName;
use tokio_rustls::TlsConnector;
use tokio_util::task::AbortOnDropHandle;

use super::arguments::{Connection, PasswordFile};
use crate::database::Deadline;
use crate::database::link::{Address, Link, Meter, Stream};
use crate::exporter::read_file;

/// The most masters of a cluster. Redis recommends at most 1,000 nodes.
const MASTERS_MAX: usize = 1000;

/// The settings of the connections to a server.
pub(super) struct Connector {
    connection: Connection,
    tls: ClientParts,
}

/// A connection that is logged in.
pub(super) struct Server {
    connection: MultiplexedConnection,
    meter: Meter,
    /// True from a command until its reply. If the wait was given up, later commands would wait behind that one.
    is_waiting: bool,
    database: u32,
    _driver: AbortOnDropHandle<()>,
}

/// The error with which a server has answered a command.
#[derive(Debug, thiserror::Error)]
#[error("{code} {details}")]
pub(super) struct Refusal {
    code: String,
    details: String,
}

/// The fields of a reply that is a list of names and values.
pub(super) type Fields = BTreeMap<String, Value>;

impl Connector {
    pub(super) fn new(connection: Connection) -> Self {
        let options = HttpClientOptions::new(Credentials::None, connection.tls.clone(), None);
        let tls = ClientParts::new(&options);
        Connector { connection, tls }
    }

    /// Returns the address without its account.
    pub(super) fn shown(&self) -> &str {
        &self.connection.place.shown
    }

    /// Connects to the server, or to another node of its cluster.
    pub(super) async fn connect(&self, node: Option<&Address>) -> anyhow::Result<Server> {
        let opening = self.open(node.unwrap_or(&self.connection.place.address));
        let mut server = match self.connection.timeout {
            Duration::ZERO => opening.await?,
            timeout => Deadline::after(timeout).run(opening).await?,
        };
        let (user, password) = (&self.connection.place.user, self.password().await?);
        // The crate's own login hides the server's reason.
        if !password.is_empty() || !user.is_empty() {
            let user = Some(user).filter(|user| !user.is_empty());
            let login = server.ask::<()>(("AUTH", user, password.expose())).await;
            // A server that lacks the command repeats its arguments.
            login.map_err(|error| match is_unknown(&error) {
                true => anyhow!("the server does not know the command AUTH"),
                false => error,
            })?;
        }
        if self.connection.sets_name {
            // The name only helps to read `CLIENT LIST`.
            let _ = server
                .ask::<()>(&["CLIENT", "SETNAME", "redis_exporter"])
                .await;
        }
        Ok(server)
    }

    /// Connects to all masters of the server's cluster that have slots.
    pub(super) async fn masters(&self, server: &mut Server) -> anyhow::Result<Vec<Server>> {
        let (mut addresses, mut masters) = (Vec::new(), Vec::new());
        // A range is its first slot, its last slot, its master, and its replicas.
        for range in server.ask::<Vec<Vec<Value>>>(&["CLUSTER", "SLOTS"]).await? {
            let master = list(range.get(2));
            let (host, port) = (text(master.first()), number(master.get(1)) as u16);
            let address = match &self.connection.place.address {
                Address::Tcp(own, _) if host.is_empty() => Address::Tcp(own.clone(), port),
                _ => Address::Tcp(host, port),
            };
            if !addresses.contains(&address) {
                ensure!(
                    addresses.len() < MASTERS_MAX,
                    "there are more than {MASTERS_MAX} masters"
                );
                let connection = self.connect(Some(&address)).await;
                masters.push(connection.with_context(|| format!("the master {address}"))?);
                addresses.push(address);
            }
        }
        Ok(masters)
    }

    async fn open(&self, address: &Address) -> anyhow::Result<Server> {
        let (link, meter) = Link::open(address).await?;
        let stream: Box<dyn Stream> = match address {
            Address::Tcp(host, _) if self.connection.place.has_tls => {
                let connector = TlsConnector::from(self.tls.tls().await?.0);
                let name = ServerName::try_from(host.clone())?;
                Box::new(connector.connect(name, link).await?)
            }
            _ => Box::new(link),
        };
        let info = RedisConnectionInfo::default().set_skip_set_lib_name();
        let config = AsyncConnectionConfig::new().set_response_timeout(None);
        let (connection, driver) =
            MultiplexedConnection::new_with_config(&info, stream, config).await?;
        Ok(Server {
            connection,
            meter,
            is_waiting: false,
            database: 0,
            _driver: AbortOnDropHandle::new(alloy_system::spawn(driver)),
        })
    }

    async fn password(&self) -> anyhow::Result<Secret> {
        let place = &self.connection.place;
        let Some(file) = &self.connection.password_file else {
            return Ok(place.password.clone());
        };
        let (PasswordFile::Plain(path) | PasswordFile::Map(path)) = file;
        let (owned, of) = (path.clone(), || {
            format!("the password file {}", path.display())
        });
        let bytes = alloy_system::spawn_blocking(move || read_file(&owned)).await?;
        let bytes = bytes.with_context(of)?;
        let text = decode_text(&bytes)
            .context("it is not text")
            .with_context(of)?;
        if let PasswordFile::Plain(_) = file {
            return Ok(Secret::new(text.trim()));
        }
        // The parser's message could quote a password.
        let map: Option<BTreeMap<String, String>> = serde_json::from_str(&text).ok();
        let mut map = map
            .context("it is no JSON object of addresses and passwords")
            .with_context(of)?;
        let (scheme, rest) = place
            .shown
            .split_once("://")
            .unwrap_or(("redis", &place.shown));
        let at = if place.user.is_empty() { "" } else { "@" };
        let found = map.remove(&format!("{scheme}://{}{at}{rest}", place.user));
        Ok(found.map_or_else(|| place.password.clone(), Secret::new))
    }
}

impl Server {
    /// Sends a command, which is a list of words.
    pub(super) async fn ask<T: FromRedisValue>(
        &mut self,
        words: impl ToRedisArgs,
    ) -> anyhow::Result<T> {
        let mut replies = self.ask_all([command(words)]).await?;
        let reply = accepted(replies.pop().unwrap_or_default())?;
        // The crate's message would quote the reply, which may be the value of a key.
        T::from_redis_value(reply).map_err(|_| anyhow!("the reply has an unexpected form"))
    }

    /// Sends a command whose reply is a text.
    pub(super) async fn text(&mut self, words: impl ToRedisArgs) -> anyhow::Result<String> {
        Ok(text(Some(&self.ask(words).await?)))
    }

    /// Sends commands at once. Each reply may be an error of the server.
    pub(super) async fn ask_all(
        &mut self,
        commands: impl IntoIterator<Item = Cmd>,
    ) -> anyhow::Result<Vec<Value>> {
        let mut pipeline = Pipeline::new();
        for command in commands {
            pipeline.add_command(command);
        }
        if pipeline.is_empty() {
            return Ok(Vec::new());
        }
        self.is_waiting = true;
        let replies = self
            .connection
            .send_packed_commands(&pipeline, 0, pipeline.len())
            .await;
        self.meter.check()?;
        let replies = replies?;
        self.meter.handle_message();
        self.is_waiting = false;
        Ok(replies)
    }

    /// Chooses the database of the following commands. The nodes of a cluster allow only the first one.
    pub(super) async fn select(&mut self, database: u32) -> anyhow::Result<()> {
        if database != self.database {
            self.ask::<()>(("SELECT", database)).await?;
            self.database = database;
        }
        Ok(())
    }

    pub(super) fn is_unusable(&self) -> bool {
        self.is_waiting
    }
}

impl From<ServerError> for Refusal {
    fn from(error: ServerError) -> Self {
        Refusal {
            code: error.code().to_owned(),
            details: error.details().unwrap_or_default().to_owned(),
        }
    }
}

impl Refusal {
    /// Returns true if the command has only found no key of its type on this server.
    pub(super) fn is_missing_key(&self) -> bool {
        matches!(self.code.as_str(), "MOVED" | "ASK" | "WRONGTYPE") || self.details == "no such key"
    }
}

/// Returns true if the server does not have a command.
pub(super) fn is_unknown(error: &anyhow::Error) -> bool {
    let refusal = error.downcast_ref::<Refusal>();
    refusal.is_some_and(|refusal| refusal.details.to_ascii_lowercase().starts_with("unknown"))
}

pub(super) fn command(words: impl ToRedisArgs) -> Cmd {
    let mut command = Cmd::new();
    command.arg(words);
    command
}

/// Returns a reply unless it is an error.
pub(super) fn accepted(reply: Value) -> Result<Value, Refusal> {
    match reply {
        Value::ServerError(error) => Err(error.into()),
        reply => Ok(reply),
    }
}

/// Returns a value as text. It is empty if the value is missing.
pub(super) fn text(value: Option<&Value>) -> String {
    match value {
        Some(Value::BulkString(bytes)) => String::from_utf8_lossy(bytes).into_owned(),
        Some(Value::SimpleString(text)) => text.clone(),
        Some(Value::Int(number)) => number.to_string(),
        _ => String::new(),
    }
}

/// Returns a value as a number. It is 0 if the value is missing.
pub(super) fn number(value: Option<&Value>) -> f64 {
    match value {
        Some(Value::Int(number)) => *number as f64,
        other => text(other).parse().unwrap_or_default(),
    }
}

/// Returns the elements of a value, if it has any.
pub(super) fn list(value: Option<&Value>) -> &[Value] {
    value.and_then(Value::as_sequence).unwrap_or_default()
}
