//! The data source name, in the syntax of Go's driver for MySQL:
//! `[USER[:PASSWORD]@][NETWORK[(ADDRESS)]]/[DATABASE][?PARAMETER=VALUE&...]`.

use std::time::Duration;

use alloy_config::Secret;
use alloy_go_compat::duration::parse_duration;
use url::form_urlencoded;

const PORT: u16 = 3306;
const SHAPE: &str = "write it as user:password@tcp(host:3306)/";

/// Parameters of Go's driver that do not change what is collected.
const WITHOUT_EFFECT: &str = "allowAllFiles allowNativePasswords checkConnLiveness clientFoundRows collation \
     columnsWithAlias connectionAttributes interpolateParams loc maxAllowedPacket multiStatements parseTime \
     rejectReadOnly timeTruncate tinyInt1IsBool writeTimeout";

/// A parsed data source name.
#[derive(Debug, Default, PartialEq)]
pub(super) struct DataSource {
    pub(super) user: String,
    pub(super) password: Secret,
    pub(super) address: Address,
    pub(super) database: String,
    pub(super) tls: Tls,
    /// True if the connection may be plain when the server has no TLS.
    pub(super) may_be_plain: bool,
    /// The time limit for a connection.
    pub(super) timeout: Option<Duration>,
    /// The time limit for a query.
    pub(super) read_timeout: Option<Duration>,
    pub(super) cleartext_passwords: bool,
    pub(super) old_passwords: bool,
    pub(super) is_compressed: bool,
    /// The system variables that are set for the connection, with their values in SQL.
    pub(super) variables: Vec<(String, String)>,
    /// True if the address has no brackets, which Alloy refuses.
    pub(super) has_bare_address: bool,
}

/// The place where a server listens.
#[derive(Debug, PartialEq)]
pub(super) enum Address {
    Tcp(String, u16),
    Unix(String),
}

impl Default for Address {
    fn default() -> Self {
        Address::Tcp("127.0.0.1".to_owned(), PORT)
    }
}

/// The encryption of a connection.
#[derive(Debug, Default, PartialEq, Clone, Copy)]
pub(super) enum Tls {
    #[default]
    Off,
    /// The server's certificate is not checked.
    Unverified,
    Verified,
}

impl DataSource {
    /// Parses a data source name. Errors never quote the text, because a password that is not escaped
    /// may stand anywhere in it.
    pub(super) fn parse(text: &str) -> Result<DataSource, String> {
        // A password may contain slashes.
        let (server, rest) = text
            .rsplit_once('/')
            .ok_or_else(|| format!("has no slash; {SHAPE}"))?;
        let (account, place) = server.rsplit_once('@').unwrap_or(("", server));
        let (user, password) = account.split_once(':').unwrap_or((account, ""));
        let (database, parameters) = rest.split_once('?').unwrap_or((rest, ""));
        let mut source = DataSource {
            user: user.to_owned(),
            password: Secret::new(password),
            database: unescaped(database),
            ..DataSource::default()
        };
        source.read_place(place)?;
        for (name, value) in form_urlencoded::parse(parameters.as_bytes()) {
            source.read_parameter(&name, &value)?;
        }
        Ok(source)
    }

    /// Returns the label `instance`, which is the same as in Alloy.
    pub(super) fn instance(&self) -> String {
        let database = &self.database;
        match &self.address {
            Address::Tcp(host, port) if host.contains(':') => {
                format!("tcp([{host}]:{port})/{database}")
            }
            Address::Tcp(host, port) => format!("tcp({host}:{port})/{database}"),
            Address::Unix(path) => format!("unix({path})/{database}"),
        }
    }

    fn read_place(&mut self, place: &str) -> Result<(), String> {
        let (network, address) = match place.split_once('(') {
            Some((network, address)) => {
                let address = address.strip_suffix(')');
                (
                    network,
                    address.ok_or_else(|| {
                        format!("has an address without a closing bracket; {SHAPE}")
                    })?,
                )
            }
            None => (place, ""),
        };
        self.address = match (network, address) {
            ("" | "tcp", "") => Address::default(),
            ("" | "tcp", address) => tcp(address)?,
            ("unix", "") => Address::Unix("/tmp/mysql.sock".to_owned()),
            ("unix", path) => Address::Unix(path.to_owned()),
            // `host:3306` has one meaning only.
            (address, "") if address.contains(':') => {
                self.has_bare_address = true;
                tcp(address)?
            }
            _ => return Err(format!("has a network other than tcp and unix; {SHAPE}")),
        };
        Ok(())
    }

    fn read_parameter(&mut self, name: &str, value: &str) -> Result<(), String> {
        let boolean = || match value {
            "1" | "true" | "TRUE" | "True" => Ok(true),
            "0" | "false" | "FALSE" | "False" => Ok(false),
            _ => Err(format!(
                "has the parameter {name}, which must be true or false"
            )),
        };
        let duration = || {
            let duration =
                parse_duration(value).map(|limit| Some(limit).filter(|limit| !limit.is_zero()));
            duration.ok_or_else(|| {
                format!("has the parameter {name}, which must be a duration such as 5s")
            })
        };
        match name {
            "tls" => match value {
                "skip-verify" => self.tls = Tls::Unverified,
                "preferred" => (self.tls, self.may_be_plain) = (Tls::Unverified, true),
                _ => {
                    let is_on = boolean().map_err(
                        |_| "has the parameter tls, which must be true, false, skip-verify or preferred",
                    )?;
                    self.tls = if is_on { Tls::Verified } else { Tls::Off };
                }
            },
            "allowFallbackToPlaintext" => self.may_be_plain = boolean()?,
            "allowCleartextPasswords" => self.cleartext_passwords = boolean()?,
            "allowOldPasswords" => self.old_passwords = boolean()?,
            "compress" => self.is_compressed = boolean()?,
            "timeout" => self.timeout = duration()?,
            "readTimeout" => self.read_timeout = duration()?,
            "charset" if !value.split(',').any(|name| name.starts_with("utf8")) => {
                return Err(
                    "has the parameter charset, which must be utf8mb4: metrics are in UTF-8"
                        .to_owned(),
                );
            }
            "serverPubKey" => {
                return Err(
                    "has the parameter serverPubKey, which only programs in Go can use".to_owned(),
                );
            }
            "charset" => {}
            _ if WITHOUT_EFFECT
                .split_ascii_whitespace()
                .any(|known| known == name) => {}
            _ if !name.is_empty()
                && name
                    .bytes()
                    .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') =>
            {
                self.variables.push((name.to_owned(), value.to_owned()));
            }
            _ => {
                return Err(
                    "has a parameter whose name is not that of a system variable".to_owned(),
                );
            }
        }
        Ok(())
    }
}

/// Reads `HOST`, `HOST:PORT`, `[IPV6]` and `[IPV6]:PORT`.
fn tcp(address: &str) -> Result<Address, String> {
    let (host, port) = match address
        .strip_prefix('[')
        .and_then(|rest| rest.split_once(']'))
    {
        Some((host, port)) => (host, port.strip_prefix(':')),
        None => address
            .rsplit_once(':')
            .map_or((address, None), |(host, port)| (host, Some(port))),
    };
    let port = match port {
        Some(port) => port
            .parse()
            .map_err(|_| format!("has a port that is not a number; {SHAPE}"))?,
        None => PORT,
    };
    // Go's driver takes an empty host for this machine.
    let host = if host.is_empty() { "localhost" } else { host };
    Ok(Address::Tcp(host.to_owned(), port))
}

/// Decodes `%2F` and the like. A plus sign stays.
fn unescaped(text: &str) -> String {
    let text = text.replace('+', "%2B").replace('&', "%26");
    form_urlencoded::parse(text.as_bytes())
        .next()
        .map(|(name, _)| name.into_owned())
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_read_as_by_gos_driver() {
        let check = |text: &str, user: &str, password: &str, instance: &str| {
            let source = DataSource::parse(text).unwrap_or_else(|error| panic!("{text}: {error}"));
            assert_eq!(
                (source.user.as_str(), source.password.expose()),
                (user, password),
                "{text}"
            );
            assert_eq!(source.instance(), instance, "{text}");
        };
        check("root@(server-a:3306)/", "root", "", "tcp(server-a:3306)/");
        check(
            "root:secret@tcp(db:3307)/shop?tls=true",
            "root",
            "secret",
            "tcp(db:3307)/shop",
        );
        check("u:p:a/s@s(@tcp(db)/", "u", "p:a/s@s(", "tcp(db:3306)/");
        check("(db:3306)/", "", "", "tcp(db:3306)/");
        check("/", "", "", "tcp(127.0.0.1:3306)/");
        check("u@/d%2Fb", "u", "", "tcp(127.0.0.1:3306)/d/b");
        check(
            "u@unix(/run/mysqld/mysqld.sock)/",
            "u",
            "",
            "unix(/run/mysqld/mysqld.sock)/",
        );
        check("u@tcp([::1]:3306)/", "u", "", "tcp([::1]:3306)/");
        check("u@tcp([::1])/", "u", "", "tcp([::1]:3306)/");
        check(
            "root:password@database.dev.svc:3306/",
            "root",
            "password",
            "tcp(database.dev.svc:3306)/",
        );
    }

    #[test]
    fn parameters_have_their_effect() {
        let parse =
            |text: &str| DataSource::parse(text).unwrap_or_else(|error| panic!("{text}: {error}"));
        let source =
            parse("/?tls=preferred&timeout=5s&readTimeout=1m&parseTime=true&charset=utf8mb4,utf8");
        assert_eq!((source.tls, source.may_be_plain), (Tls::Unverified, true));
        assert_eq!(source.timeout, Some(Duration::from_secs(5)));
        assert_eq!(source.read_timeout, Some(Duration::from_secs(60)));
        assert!(source.variables.is_empty());
        let source = parse("/?tls=false&sql_mode=%27ANSI%27&timeout=0");
        assert_eq!((source.tls, source.timeout), (Tls::Off, None));
        assert_eq!(
            source.variables,
            [("sql_mode".to_owned(), "'ANSI'".to_owned())]
        );
        assert_eq!(parse("/?tls=true").tls, Tls::Verified);
    }

    #[test]
    fn mistakes_are_explained_without_the_password() {
        let check = |text: &str, expected: &str| {
            let error = DataSource::parse(text).expect_err(text);
            assert!(error.contains(expected), "{text}: {error}");
            assert!(!error.contains("s3cret"), "{text}: {error}");
        };
        check("root:s3cret@tcp(db:3306)", "has no slash");
        check("root:s3cret@tcp(db:3306/", "closing bracket");
        check("root:s3cret@tcp(db:port)/", "port");
        check("root:s3cret/", "port");
        check("root:s3cret@udp(db:3306)/", "tcp and unix");
        check("root:s3cret@/?tls=custom", "skip-verify");
        check("root:s3cret@/?timeout=5", "timeout");
        check("root:s3cret@/?charset=latin1", "utf8mb4");
        check("root:s3cret@/?a b=1", "system variable");
    }
}
