//! A data source name, in either syntax of libpq: `postgresql://USER:PASSWORD@HOST:PORT/DATABASE?KEY=VALUE`, or
//! `KEY=VALUE KEY='VALUE'`. The parser of tokio-postgres knows neither certificates nor the modes that verify them.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use alloy_http::{Text, TlsOptions};
use percent_encoding::percent_decode_str;
use tokio_postgres::Config;
use tokio_postgres::config::SslMode;
use url::Url;

use crate::database::link::Address;

const SHAPE: &str = "write it as postgresql://user:password@host:5432/database, with the password percent-encoded, or as host=db user=me password='...', with a backslash before each quote and backslash in it";

/// The variables that give the defaults of keys.
const VARIABLES: [(&str, &str); 9] = [
    ("host", "PGHOST"),
    ("port", "PGPORT"),
    ("user", "PGUSER"),
    ("password", "PGPASSWORD"),
    ("dbname", "PGDATABASE"),
    ("sslmode", "PGSSLMODE"),
    ("sslrootcert", "PGSSLROOTCERT"),
    ("sslcert", "PGSSLCERT"),
    ("sslkey", "PGSSLKEY"),
];
/// The settings of the server that a key may set for the connection.
const SETTINGS: [&str; 3] = ["search_path", "lock_timeout", "timezone"];
/// The keys that change no metric. Each query gets its `statement_timeout` from the scrape.
const WITHOUT_EFFECT: [&str; 7] = [
    "binary_parameters",
    "channel_binding",
    "client_encoding",
    "disable_prepared_binary_result",
    "fallback_application_name",
    "sslsni",
    "statement_timeout",
];

type Keys = BTreeMap<String, String>;

/// A parsed data source name.
pub(super) struct DataSource {
    pub(super) address: Address,
    /// The account, the database and the mode of TLS.
    pub(super) config: Config,
    pub(super) tls: TlsOptions,
    /// True if the server's certificate may have any name.
    pub(super) accepts_any_name: bool,
    pub(super) connect_timeout: Option<Duration>,
    /// The labels `server` and `instance`, which are the same as in Alloy.
    pub(super) server: String,
    pub(super) instance: String,
}

impl DataSource {
    /// Parses a data source name. Errors never quote the text, because a password that is not escaped may stand anywhere in it.
    pub(super) fn parse(
        text: &str,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<DataSource, String> {
        let text = text.trim();
        let is_url = text.starts_with("postgres://") || text.starts_with("postgresql://");
        let keys = if is_url { of_url(text) } else { of_pairs(text) };
        let mut keys = keys.ok_or_else(|| format!("cannot be read; {SHAPE}"))?;
        keys.retain(|key, value| !value.is_empty() && !WITHOUT_EFFECT.contains(&key.as_str()));
        let (server, instance) = labels(&keys);
        for (key, name) in VARIABLES {
            if let Some(value) = variable(name).filter(|value| !value.is_empty()) {
                keys.entry(key.to_owned()).or_insert(value);
            }
        }
        let address = address(&mut keys)?;
        let (mode, tls, accepts_any_name) = tls(&mut keys)?;
        let mut config = Config::new();
        // A Unix socket is never encrypted.
        config.ssl_mode(match address {
            Address::Tcp(..) => mode,
            Address::Unix(_) => SslMode::Disable,
        });
        let seconds = keys.remove("connect_timeout").map(|text| text.parse());
        let seconds: Option<u32> = seconds
            .transpose()
            .map_err(|_| "has a connect_timeout that is no number of seconds")?;
        let connect_timeout = seconds.filter(|seconds| *seconds > 0);
        configure(&mut config, keys)?;
        Ok(DataSource {
            address,
            config,
            tls,
            accepts_any_name,
            connect_timeout: connect_timeout.map(|seconds| Duration::from_secs(seconds.into())),
            server,
            instance,
        })
    }
}

fn of_url(text: &str) -> Option<Keys> {
    // A URL may have an account without a host, which the crate `url` refuses.
    const NO_HOST: &str = "no-host.invalid";
    let url = Url::parse(&text.replacen("@/", &format!("@{NO_HOST}/"), 1)).ok()?;
    // These are the marks of a password that has ended the authority.
    if url.path().contains('@') || url.fragment().is_some() {
        return None;
    }
    let host = url.host_str().filter(|host| *host != NO_HOST);
    let parts = [
        ("user", url.username()),
        ("password", url.password().unwrap_or_default()),
        ("host", host.unwrap_or_default().trim_matches(['[', ']'])),
        ("dbname", url.path().trim_start_matches('/')),
    ];
    let mut keys = Keys::new();
    for (key, value) in parts {
        let value = percent_decode_str(value).decode_utf8().ok()?;
        keys.insert(key.to_owned(), value.into_owned());
    }
    keys.extend(url.port().map(|port| ("port".to_owned(), port.to_string())));
    keys.extend(url.query_pairs().into_owned());
    Some(keys)
}

fn of_pairs(mut rest: &str) -> Option<Keys> {
    let mut keys = Keys::new();
    while !rest.is_empty() {
        let (key, after) = rest.split_once('=')?;
        let after = after.trim_start();
        let quoted = after.strip_prefix('\'');
        let (mut characters, mut value) = (quoted.unwrap_or(after).chars(), String::new());
        loop {
            match (characters.next(), quoted) {
                (Some('\\'), _) => value.push(characters.next()?),
                (Some('\''), Some(_)) | (None, None) => break,
                (Some(space), None) if space.is_whitespace() => break,
                (character, _) => value.push(character?),
            }
        }
        keys.insert(key.trim().to_owned(), value);
        rest = characters.as_str().trim_start();
    }
    (!keys.is_empty()).then_some(keys)
}

/// Returns the labels `server` and `instance`.
fn labels(keys: &Keys) -> (String, String) {
    let key = |name: &str| keys.get(name).map(String::as_str);
    let (host, port) = (key("host"), key("port"));
    let server = format!("{}:{}", host.unwrap_or("localhost"), port.unwrap_or("5432"));
    let place = match (host, port) {
        (Some(host), None) => host,
        _ => &server,
    };
    let instance = format!("postgresql://{place}/{}", key("dbname").unwrap_or_default());
    (server, instance)
}

fn address(keys: &mut Keys) -> Result<Address, String> {
    let port = keys.remove("port").map_or(Ok(5432), |port| port.parse());
    let port: u16 = port.map_err(|_| format!("has a port that is no number; {SHAPE}"))?;
    let host = keys
        .remove("host")
        .unwrap_or_else(|| "localhost".to_owned());
    if host.contains(',') {
        return Err("has several hosts; give each one its own element".to_owned());
    }
    Ok(match host.starts_with('/') {
        true => Address::Unix(Path::new(&host).join(format!(".s.PGSQL.{port}"))),
        false => Address::Tcp(host, port),
    })
}

/// Returns the mode, the files, and whether the certificate may have any name.
fn tls(keys: &mut Keys) -> Result<(SslMode, TlsOptions, bool), String> {
    let trusts_system = keys.get("sslrootcert").is_some_and(|ca| ca == "system");
    let mut file = |key| keys.remove(key).map(|path| Text::File(path.into()));
    let mut options = TlsOptions {
        ca: file("sslrootcert").filter(|_| !trusts_system),
        certificate: file("sslcert"),
        key: file("sslkey"),
        ..TlsOptions::default()
    };
    if options.certificate.is_some() != options.key.is_some() {
        return Err("must have both sslcert and sslkey, or neither".to_owned());
    }
    // Go's driver encrypts by default. As in libpq, a file of authorities is checked in each mode.
    let (mode, must_verify, checks_name) = match keys.remove("sslmode").as_deref() {
        Some("disable") => (SslMode::Disable, false, false),
        Some("allow" | "prefer") => (SslMode::Prefer, false, false),
        Some("require") | None => (SslMode::Require, false, false),
        Some("verify-ca") => (SslMode::Require, true, false),
        Some("verify-full") => (SslMode::Require, true, true),
        Some(_) => {
            return Err(
                "has an sslmode other than disable, prefer, require, verify-ca and verify-full"
                    .to_owned(),
            );
        }
    };
    let has_own_authority = options.ca.is_some();
    options.insecure_skip_verify = !must_verify && !has_own_authority && !trusts_system;
    Ok((mode, options, has_own_authority && !checks_name))
}

fn configure(config: &mut Config, mut keys: Keys) -> Result<(), String> {
    let mut options = keys.remove("options").unwrap_or_default();
    config.application_name("alloy");
    for (key, value) in keys {
        match key.as_str() {
            "user" => _ = config.user(value),
            "password" => _ = config.password(value),
            "dbname" => _ = config.dbname(value),
            "application_name" => _ = config.application_name(value),
            _ if SETTINGS.contains(&key.as_str()) => {
                let value = value.replace('\\', r"\\").replace(' ', r"\ ");
                options.push_str(&format!(" -c {key}={value}"));
            }
            _ => return Err("has a key that the manual does not list; a setting of the server goes into the key options".to_owned()),
        }
    }
    if !options.is_empty() {
        config.options(options);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> DataSource {
        let variable = |name: &str| (name == "PGPASSWORD").then(|| "of the variable".to_owned());
        DataSource::parse(text, variable).unwrap_or_else(|error| panic!("{text}: {error}"))
    }

    #[test]
    fn both_syntaxes_give_the_account_and_the_labels_of_alloy() {
        for (text, password, server, instance) in [
            (
                "postgresql://u:p%40%2F@db:5433/shop",
                "p@/",
                "db:5433",
                "db:5433/shop",
            ),
            (
                "postgres://u:p@db/shop?sslmode=disable\n",
                "p",
                "db:5432",
                "db/shop",
            ),
            (
                "postgres://u@[::1]:5/",
                "of the variable",
                "::1:5",
                "::1:5/",
            ),
            (
                "postgres://u:p@/shop?host=/run",
                "p",
                "/run:5432",
                "/run/shop",
            ),
            (
                r"user=u password = 'a \'b' dbname=x",
                "a 'b",
                "localhost:5432",
                "localhost:5432/x",
            ),
        ] {
            let source = parse(text);
            assert_eq!(source.config.get_user(), Some("u"), "{text}");
            assert_eq!(source.config.get_password(), Some(password.as_bytes()));
            assert_eq!(source.server, server);
            assert_eq!(source.instance, format!("postgresql://{instance}"));
        }
        let socket = Address::Unix("/run/.s.PGSQL.5".into());
        assert_eq!(parse("host=/run port=5").address, socket);
    }

    #[test]
    fn a_certificate_is_verified_as_the_mode_says() {
        for (keys, mode, verifies, accepts_any_name) in [
            ("", SslMode::Require, false, false),
            ("sslmode=disable", SslMode::Disable, false, false),
            ("sslmode=prefer", SslMode::Prefer, false, false),
            ("sslrootcert=ca", SslMode::Require, true, true),
            ("sslrootcert=system", SslMode::Require, true, false),
            (
                "sslmode=verify-ca sslrootcert=ca",
                SslMode::Require,
                true,
                true,
            ),
            ("sslmode=verify-ca", SslMode::Require, true, false),
            (
                "sslmode=verify-full sslrootcert=ca",
                SslMode::Require,
                true,
                false,
            ),
        ] {
            let source = parse(&format!("host=db {keys}"));
            assert_eq!(source.config.get_ssl_mode(), mode, "{keys}");
            assert_eq!(!source.tls.insecure_skip_verify, verifies, "{keys}");
            assert_eq!(source.accepts_any_name, accepts_any_name, "{keys}");
        }
    }

    #[test]
    fn mistakes_are_explained_without_the_password() {
        for (text, expected) in [
            ("postgres://u:12/s3cret@db/x", "percent-encoded"),
            ("postgres://u:12#s3cret@db/x", "percent-encoded"),
            ("postgres://u:12?s3cret=a@db/x", "does not list"),
            ("postgres://u:s3cret@db:port/x", "percent-encoded"),
            ("u:s3cret@db/x", "postgresql://"),
            ("password='s3cret", "cannot be read"),
            ("password=a s3cret=b", "does not list"),
            ("password=s3cret sslmode=on", "verify-full"),
            ("password=s3cret host=a,b", "several hosts"),
        ] {
            let error = DataSource::parse(text, |_| None).err().expect(text);
            assert!(error.contains(expected), "{text}: {error}");
            assert!(!error.contains("s3cret"), "{text}: {error}");
        }
    }
}
