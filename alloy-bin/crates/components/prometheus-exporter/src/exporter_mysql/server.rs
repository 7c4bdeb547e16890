//! A connection to a server, and the rows of its answers.

use std::borrow::Cow;
use std::time::Duration;

use anyhow::{Context, anyhow, bail, ensure};
use mysql_async::prelude::Queryable;
use mysql_async::{
    Compression, Conn, DriverError, Error, IoError, Opts, OptsBuilder, ServerError, SslOpts, Value,
};
use rustls::RootCertStore;
use tokio::time::timeout;

use super::data_source::{Address, DataSource, Tls};

/// The most rows of one answer: a series for each of 500 000 tables takes some 200 MB.
const ROWS_MAX: usize = 500_000;
/// The largest row. Texts of statements and variables have up to 1 MiB.
const ROW_BYTES_MAX: usize = 16 << 20;
/// The time for a goodbye.
const CLOSE_MAX: Duration = Duration::from_secs(1);

/// The options of connections to a server.
pub(super) struct Connector {
    options: Opts,
    /// The options without TLS, if the connection may be plain.
    plain: Option<Opts>,
    timeout: Option<Duration>,
    read_timeout: Option<Duration>,
    /// The statement that prepares a connection; empty for none.
    setup: String,
}

impl Connector {
    /// Prepares connections which set these system variables.
    pub(super) fn new(source: &DataSource, variables: &[(String, String)]) -> anyhow::Result<Self> {
        let builder = OptsBuilder::default()
            // Without this, the library would follow a path that the server names.
            .prefer_socket(false)
            .max_allowed_packet(Some(ROW_BYTES_MAX))
            .wait_timeout(Some(0))
            .user(Some(source.user.as_str()))
            .pass(Some(source.password.expose()))
            .db_name(Some(source.database.as_str()).filter(|name| !name.is_empty()))
            .enable_cleartext_plugin(source.cleartext_passwords)
            .secure_auth(!source.old_passwords)
            .compression(source.is_compressed.then(Compression::default));
        let builder = match &source.address {
            Address::Tcp(host, port) => builder.ip_or_hostname(host.as_str()).tcp_port(*port),
            Address::Unix(path) => builder.socket(Some(path.as_str())),
        };
        let plain = Opts::from(builder.clone());
        // A unix socket is never encrypted.
        let is_plain = source.tls == Tls::Off || matches!(source.address, Address::Unix(_));
        let options = if is_plain {
            plain.clone()
        } else {
            Opts::from(builder.ssl_opts(Some(tls(source.tls)?)))
        };
        let variables: Vec<_> = variables
            .iter()
            .map(|(name, value)| format!("{name} = {value}"))
            .collect();
        let setup = if variables.is_empty() {
            String::new()
        } else {
            format!("SET {}", variables.join(", "))
        };
        Ok(Connector {
            options,
            plain: (source.may_be_plain && !is_plain).then_some(plain),
            timeout: source.timeout,
            read_timeout: source.read_timeout,
            setup,
        })
    }

    /// Connects, logs in and asks for the version.
    pub(super) async fn connect(&self) -> anyhow::Result<Server> {
        let connection = async {
            match (Conn::new(self.options.clone()).await, &self.plain) {
                (Err(Error::Driver(DriverError::NoClientSslFlagFromServer)), Some(plain)) => {
                    Conn::new(plain.clone()).await
                }
                (connection, _) => connection,
            }
        };
        let connection = limited(self.timeout, connection)
            .await?
            .map_err(explained)?;
        let (read_timeout, version) = (self.read_timeout, (0, 0, 0));
        let mut server = Server {
            connection,
            read_timeout,
            is_waiting: false,
            version,
            is_mariadb: false,
        };
        if let Err(error) = server.prepare(&self.setup).await {
            server.close().await;
            return Err(error);
        }
        Ok(server)
    }
}

/// A connection that is logged in.
pub(super) struct Server {
    connection: Conn,
    read_timeout: Option<Duration>,
    /// True from a query until the end of its answer. If the wait was given up, the next answer would be
    /// that of the earlier query.
    is_waiting: bool,
    pub(super) version: (u32, u32, u32),
    pub(super) is_mariadb: bool,
}

impl Server {
    async fn prepare(&mut self, setup: &str) -> anyhow::Result<()> {
        if !setup.is_empty() {
            self.each_row(setup, |_| Ok(()))
                .await
                .with_context(|| setup.to_owned())?;
        }
        let mut text = String::new();
        self.each_row("SELECT @@version", |row| {
            text = row.text(0).into_owned();
            Ok(())
        })
        .await?;
        // `8.0.36-28.1`, `10.11.6-MariaDB-0+deb12u1-log`
        self.is_mariadb = text.to_ascii_lowercase().contains("mariadb");
        let mut numbers = text.split(|c: char| !c.is_ascii_digit()).map(str::parse);
        let mut number = || numbers.next()?.ok();
        let version = (|| Some((number()?, number()?, number()?)))();
        self.version = version
            .with_context(|| format!("the server has the version {text:?}, not a number"))?;
        Ok(())
    }

    /// Sends a query and calls `take` with each row of the answer. After an error of `take`, the other
    /// rows are skipped.
    pub(super) async fn each_row(
        &mut self,
        query: &str,
        mut take: impl FnMut(&Row) -> anyhow::Result<()> + Send,
    ) -> anyhow::Result<()> {
        ensure!(
            !self.is_waiting,
            "the server has not answered an earlier query"
        );
        self.is_waiting = true;
        let mut outcome = Ok(());
        let mut count = 0;
        let rows = async {
            let answer = self.connection.query_iter(query).await?;
            answer
                .for_each_and_drop(|row| {
                    count += 1;
                    if outcome.is_ok() && count <= ROWS_MAX {
                        outcome = take(&Row(row));
                    }
                })
                .await
        };
        let answer = limited(self.read_timeout, rows).await?;
        self.is_waiting = false;
        answer.map_err(explained)?;
        ensure!(
            count <= ROWS_MAX,
            "the answer has {count} rows; the limit is {ROWS_MAX}"
        );
        outcome
    }

    /// Says goodbye. The connection is closed even if the server is silent.
    pub(super) async fn close(self) {
        // NOTE: a connection that is dropped without this waits in a task for the rest of an answer.
        let _ = timeout(CLOSE_MAX, self.connection.disconnect()).await;
    }
}

/// A row of an answer.
pub(super) struct Row(mysql_async::Row);

impl Row {
    /// Returns the value of a column as text. It is empty for NULL.
    pub(super) fn text(&self, column: usize) -> Cow<'_, str> {
        String::from_utf8_lossy(self.bytes(column).unwrap_or_default())
    }

    /// Returns the value of a column as a number. NULL is 0.
    pub(super) fn number(&self, column: usize) -> anyhow::Result<f64> {
        let Some(bytes) = self.bytes(column) else {
            return Ok(0.0);
        };
        let number = std::str::from_utf8(bytes)
            .ok()
            .and_then(|text| text.trim().parse().ok());
        number.with_context(|| {
            let name = self.columns().nth(column).unwrap_or_default();
            format!(
                "the column {name} has {:?}, which is not a number",
                self.text(column)
            )
        })
    }

    /// Returns the names of the columns.
    pub(super) fn columns(&self) -> impl Iterator<Item = Cow<'_, str>> {
        self.0.columns_ref().iter().map(|column| column.name_str())
    }

    /// Returns the value of the column with this name as text, or an empty text.
    pub(super) fn named(&self, name: &str) -> Cow<'_, str> {
        self.columns()
            .position(|column| column == name)
            .map(|column| self.text(column))
            .unwrap_or_default()
    }

    fn bytes(&self, column: usize) -> Option<&[u8]> {
        // Answers to queries without parameters consist of texts.
        match self.0.as_ref(column) {
            Some(Value::Bytes(bytes)) => Some(bytes),
            _ => None,
        }
    }
}

/// Returns true if the server has refused a query, for whatever reason. The connection is still usable.
pub(super) fn is_refusal(error: &anyhow::Error) -> bool {
    error.is::<ServerError>()
}

/// Returns true if the server does not know the syntax of a query.
pub(super) fn is_syntax_error(error: &anyhow::Error) -> bool {
    error
        .downcast_ref::<ServerError>()
        .is_some_and(|error| error.code == 1064)
}

/// Writes a text so that SQL reads the same text, whatever the server's rules for escapes are.
pub(super) fn quoted(text: &str) -> String {
    format!("_utf8mb4 x'{}'", hex::encode(text))
}

async fn limited<T>(limit: Option<Duration>, work: impl Future<Output = T>) -> anyhow::Result<T> {
    match limit {
        Some(limit) => timeout(limit, work)
            .await
            .map_err(|_| anyhow!("no answer within {limit:?}")),
        None => Ok(work.await),
    }
}

/// Returns the reason alone, with the way out if it does not say it. The library's own error repeats the
/// reason at each level.
fn explained(error: Error) -> anyhow::Error {
    let hint = match error {
        Error::Server(reason) => return reason.into(),
        Error::Io(IoError::Io(reason)) => return reason.into(),
        Error::Io(IoError::Tls(reason)) => return reason.into(),
        Error::Driver(DriverError::NoClientSslFlagFromServer) => {
            "the server has no TLS; use tls=preferred or tls=false in data_source_name"
        }
        Error::Driver(DriverError::CleartextPluginDisabled) => {
            "the server wants the password in clear text; use tls=true and allowCleartextPasswords=true in \
             data_source_name"
        }
        Error::Driver(reason) => return reason.into(),
        error => return error.into(),
    };
    anyhow!(hint)
}

fn tls(tls: Tls) -> anyhow::Result<SslOpts> {
    if tls == Tls::Unverified {
        return Ok(SslOpts::default().with_danger_accept_invalid_certs(true));
    }
    // The certificates that the system trusts. The library refuses all if one of them is malformed.
    let found = rustls_native_certs::load_native_certs().certs;
    let usable = found
        .into_iter()
        .filter(|found| RootCertStore::empty().add(found.clone()).is_ok());
    let roots: Vec<_> = usable.map(|found| found.to_vec().into()).collect();
    if roots.is_empty() {
        bail!(
            "this system has no CA certificates; install them, or use tls=skip-verify in data_source_name"
        );
    }
    Ok(SslOpts::default()
        .with_root_certs(roots)
        .with_disable_built_in_roots(true))
}
