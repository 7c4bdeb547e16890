//! The options of an HTTP client, as read from the configuration.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue, Uri};

use super::assertion::Assertion;
use super::aws::AwsOptions;
use super::client::parse_url;
use super::credentials::sensitive;
use super::tls;
use alloy_config::{Body, ConversionError, Decode, FromValue, Secret, Value, check_url};

/// The options of an HTTP client, with Alloy's names and defaults.
#[derive(Debug, Clone, PartialEq)]
pub struct HttpClientOptions {
    pub(super) credentials: Credentials,
    pub(super) connection: ConnectionOptions,
    /// The headers of `http_headers`; their values are marked as sensitive.
    pub(super) headers: HeaderMap,
    pub(super) follow_redirects: bool,
    /// The keys and the region if requests are signed for AWS.
    pub(super) aws: Option<Box<AwsOptions>>,
    /// The account in Azure or Google Cloud whose tokens are sent.
    #[cfg(feature = "cloud")]
    pub(super) identity: Option<Box<crate::Identity>>,
}

/// The credentials that the client sends.
#[derive(Debug, Clone, PartialEq)]
pub enum Credentials {
    /// No credentials.
    None,
    /// Basic authentication (RFC 7617).
    Basic {
        /// The user name, which has no colon.
        username: String,
        /// The user's password.
        password: Text,
    },
    /// The header `Authorization: KIND TEXT`.
    Typed {
        /// The type, such as `Bearer`.
        kind: String,
        /// The token.
        text: Text,
    },
    /// OAuth 2 tokens.
    OAuth2(Box<OAuth2Options>),
}

/// An `oauth2` block.
#[derive(Debug, Clone, PartialEq)]
pub struct OAuth2Options {
    pub(super) client_id: String,
    /// The client's secret, or the private key that signs the assertion.
    pub(super) client_secret: Text,
    pub(super) assertion: Option<Assertion>,
    pub(super) scopes: Vec<String>,
    pub(super) token_url: Uri,
    pub(super) endpoint_params: BTreeMap<String, Secret>,
    pub(super) connection: ConnectionOptions,
}

/// The options for connections.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct ConnectionOptions {
    pub(super) tls: TlsOptions,
    pub(super) proxy: ProxyOptions,
    pub(super) http2: bool,
    /// True for gRPC: only HTTP/2 is used, without negotiation if there is no TLS.
    pub(super) only_http2: bool,
    /// True if responses last for minutes, so that the client has to detect broken connections itself.
    pub(super) is_watching: bool,
    /// The Unix socket for all connections; `None` means that the URL names the server.
    pub(super) socket: Option<PathBuf>,
    /// True if requests go in turn to all addresses of the server's name.
    pub(super) round_robin: bool,
    /// The address for all connections; `None` means that the server's name is looked up.
    pub(super) address: Option<IpAddr>,
    /// The silence after which an HTTP/2 connection gets a ping, and the wait for its answer.
    pub(super) ping: Option<(Duration, Duration)>,
    /// True if each request has its own connection.
    pub(super) keeps_none: bool,
}

/// The options for the proxy.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct ProxyOptions {
    /// The proxy's URL, which may contain a password.
    pub(super) url: Option<Secret>,
    pub(super) no_proxy: String,
    pub(super) from_environment: bool,
    /// Headers that are sent only with `CONNECT`.
    pub(super) connect_headers: HeaderMap,
}

/// A `tls_config` block.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct TlsOptions {
    /// The certificate authorities for servers; `None` means those that the system trusts.
    pub ca: Option<Text>,
    /// The client's certificate.
    pub certificate: Option<Text>,
    /// The private key of the client's certificate.
    pub key: Option<Text>,
    /// The name that the server's certificate must have; `None` means the URL's host.
    pub server_name: Option<String>,
    /// True to accept any certificate.
    pub insecure_skip_verify: bool,
    /// The minimum version of TLS.
    pub min_version: MinVersion,
}

/// The minimum version of TLS. rustls supports 1.2 and 1.3.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub enum MinVersion {
    /// TLS 1.2.
    #[default]
    Tls12,
    /// TLS 1.3.
    Tls13,
}

/// A text from the configuration or from a file.
#[derive(Debug, Clone, PartialEq)]
pub enum Text {
    /// The text itself.
    Given(Secret),
    /// The path of a file, which is read again when it changes.
    File(PathBuf),
}

impl Default for HttpClientOptions {
    /// Returns the options for an empty configuration, with HTTP/2 if a server offers it.
    fn default() -> Self {
        HttpClientOptions {
            credentials: Credentials::None,
            connection: ConnectionOptions {
                http2: true,
                ..ConnectionOptions::default()
            },
            headers: HeaderMap::new(),
            follow_redirects: true,
            aws: None,
            #[cfg(feature = "cloud")]
            identity: None,
        }
    }
}

impl HttpClientOptions {
    /// Signs all requests for AWS. The signature replaces other credentials.
    pub fn signed(mut self, options: AwsOptions) -> Self {
        self.aws = Some(Box::new(options));
        self
    }

    /// Returns true if the client sends credentials of its own.
    pub fn has_credentials(&self) -> bool {
        self.credentials != Credentials::None
    }

    /// Sets a header of all requests, unless the value is empty. It follows no redirect to another origin.
    pub fn set_header(&mut self, name: &'static str, value: &str) -> anyhow::Result<()> {
        if !value.is_empty() {
            self.headers.insert(name, sensitive(value)?);
        }
        Ok(())
    }

    /// Accepts any certificate of a server.
    pub fn with_any_certificate(mut self) -> Self {
        self.connection.tls.insecure_skip_verify = true;
        self
    }

    /// Prepares the client for responses that last for minutes: broken connections are detected soon.
    pub fn watching(mut self) -> Self {
        self.connection.is_watching = true;
        self
    }

    /// Sends requests in turn to all addresses of the server's name.
    pub fn with_round_robin(mut self) -> Self {
        self.connection.round_robin = true;
        self
    }

    /// Sends a ping on an HTTP/2 connection that is silent for `after`, and closes it if there is no answer within
    /// `timeout`.
    pub fn with_ping(mut self, after: Duration, timeout: Duration) -> Self {
        self.connection.ping = Some((after, timeout));
        self
    }

    /// Opens a connection for each request.
    pub fn without_kept_connections(mut self) -> Self {
        self.connection.keeps_none = true;
        self
    }

    /// Disables HTTP/2, so that each response has its own connection while it is read.
    pub fn without_http2(mut self) -> Self {
        self.connection.http2 = false;
        self
    }

    /// Returns options for a server that listens on a Unix socket. The host in URLs has no effect.
    pub fn at_socket(path: PathBuf) -> Self {
        let connection = ConnectionOptions {
            socket: Some(path),
            ..ConnectionOptions::default()
        };
        HttpClientOptions {
            connection,
            ..HttpClientOptions::default()
        }
    }
}

/// Decodes a `client` block.
impl Decode for HttpClientOptions {
    fn decode(body: &mut Body<'_>) -> Self {
        HttpClientOptions::read(body, true)
    }
}

impl HttpClientOptions {
    /// Reads the client's options from the arguments of a component. `http2` is the default of `enable_http2`.
    pub fn read(body: &mut Body<'_>, http2: bool) -> Self {
        HttpClientOptions {
            credentials: Credentials::read(body),
            connection: ConnectionOptions {
                http2: body.optional("enable_http2", http2),
                ..ConnectionOptions::read(body)
            },
            headers: headers(body, "http_headers", RESERVED_HEADERS),
            follow_redirects: body.optional("follow_redirects", true),
            aws: None,
            #[cfg(feature = "cloud")]
            identity: None,
        }
    }
}

impl HttpClientOptions {
    /// Creates options with credentials that do not come from the configuration.
    pub fn new(credentials: Credentials, tls: TlsOptions, proxy_url: Option<Secret>) -> Self {
        let proxy = ProxyOptions {
            url: proxy_url,
            ..ProxyOptions::default()
        };
        let connection = ConnectionOptions {
            tls,
            proxy,
            http2: true,
            ..ConnectionOptions::default()
        };
        HttpClientOptions {
            credentials,
            connection,
            ..HttpClientOptions::default()
        }
    }
}

impl HttpClientOptions {
    /// Creates options for OTLP, where credentials are sent as separate headers.
    pub fn otel(tls: TlsOptions, proxy_url: Option<Secret>, is_grpc: bool) -> Self {
        let proxy = ProxyOptions {
            url: proxy_url,
            ..ProxyOptions::default()
        };
        let connection = ConnectionOptions {
            tls,
            proxy,
            http2: true,
            only_http2: is_grpc,
            ..ConnectionOptions::default()
        };
        HttpClientOptions {
            connection,
            ..HttpClientOptions::default()
        }
    }

    /// Adds credentials that the client gets and renews by itself.
    pub fn with_credentials(self, credentials: Credentials) -> Self {
        HttpClientOptions {
            credentials,
            ..self
        }
    }
}

impl OAuth2Options {
    /// Reads the arguments of `otelcol.auth.oauth2`, where the parameters are lists.
    pub fn otel(body: &mut Body<'_>, tls: TlsOptions) -> Self {
        let (client_secret, assertion) = oauth2_proof(body);
        let parameters: BTreeMap<String, Vec<Secret>> =
            body.optional("endpoint_params", BTreeMap::new());
        if parameters.values().any(|values| values.len() != 1) {
            body.error_at(
                "endpoint_params",
                "every parameter must have exactly one value",
            );
        }
        let first =
            |(name, values): (String, Vec<Secret>)| Some((name, values.into_iter().next()?));
        let token_url: String = body.required("token_url");
        OAuth2Options {
            client_id: body.required("client_id"),
            client_secret,
            assertion,
            scopes: body.optional("scopes", Vec::new()),
            token_url: checked_url(body, "token_url", &token_url),
            endpoint_params: parameters.into_iter().filter_map(first).collect(),
            connection: ConnectionOptions {
                tls,
                http2: true,
                ..ConnectionOptions::default()
            },
        }
    }
}

impl ConnectionOptions {
    fn read(body: &mut Body<'_>) -> Self {
        let tls = body.block("tls_config").unwrap_or_default();
        ConnectionOptions {
            tls,
            proxy: ProxyOptions::read(body),
            http2: true,
            ..ConnectionOptions::default()
        }
    }
}

impl Credentials {
    fn read(body: &mut Body<'_>) -> Self {
        let basic = body
            .block("basic_auth")
            .map(|BasicAuth { username, password }| Credentials::Basic { username, password });
        let typed = body
            .block("authorization")
            .map(|Authorization { kind, text }| Credentials::Typed { kind, text });
        let oauth2 = body
            .block("oauth2")
            .map(|options| Credentials::OAuth2(Box::new(options)));
        let bearer = token_or_file(body, "bearer_token", "bearer_token_file").map(|text| {
            Credentials::Typed {
                kind: "Bearer".to_owned(),
                text,
            }
        });
        let mut given = [basic, typed, oauth2, bearer].into_iter().flatten();
        let first = given.next();
        if given.next().is_some() {
            body.error("a client has one kind of credentials: keep only one of basic_auth, authorization, oauth2 and the bearer token");
        }
        first.unwrap_or(Credentials::None)
    }
}

struct BasicAuth {
    username: String,
    password: Text,
}

impl Decode for BasicAuth {
    fn decode(body: &mut Body<'_>) -> Self {
        let username = body.optional("username", String::new());
        if username.contains(':') {
            // Required by RFC 7617, section 2.
            body.error_at(
                "username",
                "the username of basic authentication cannot have a colon",
            );
        }
        BasicAuth {
            username,
            password: text_or_file(body, "password", "password_file").unwrap_or_default(),
        }
    }
}

struct Authorization {
    kind: String,
    text: Text,
}

impl Decode for Authorization {
    fn decode(body: &mut Body<'_>) -> Self {
        let kind = body.optional("type", "Bearer".to_owned());
        let kind = if kind.is_empty() {
            "Bearer".to_owned()
        } else {
            kind
        };
        if sensitive(&kind).is_err() {
            body.error_at("type", "has characters that a header may not have");
        }
        if kind.eq_ignore_ascii_case("basic") {
            body.error_at(
                "type",
                "basic authentication has its own block: write basic_auth",
            );
        }
        Authorization {
            kind,
            text: token_or_file(body, "credentials", "credentials_file").unwrap_or_default(),
        }
    }
}

impl Decode for OAuth2Options {
    fn decode(body: &mut Body<'_>) -> Self {
        let (client_secret, assertion) = oauth2_proof(body);
        let token_url: String = body.required("token_url");
        OAuth2Options {
            client_id: body.required("client_id"),
            client_secret,
            assertion,
            scopes: body.optional("scopes", Vec::new()),
            token_url: checked_url(body, "token_url", &token_url),
            endpoint_params: body.optional("endpoint_params", BTreeMap::new()),
            connection: ConnectionOptions::read(body),
        }
    }
}

/// Reads the secret of an OAuth 2 client, or its key and the assertion that the key signs.
fn oauth2_proof(body: &mut Body<'_>) -> (Text, Option<Assertion>) {
    let secret = text_or_file(body, "client_secret", "client_secret_file");
    let key = text_or_file(
        body,
        "client_certificate_key",
        "client_certificate_key_file",
    );
    let assertion = Assertion::read(body);
    let (text, missing) = match assertion {
        None => (secret, "a secret: add client_secret or client_secret_file"),
        Some(_) => (
            key,
            "a key for this grant_type: add client_certificate_key or client_certificate_key_file",
        ),
    };
    if text.is_none() {
        body.error(format!("OAuth 2 needs {missing}"));
    }
    (text.unwrap_or_default(), assertion)
}

impl ProxyOptions {
    fn read(body: &mut Body<'_>) -> Self {
        let proxy = ProxyOptions {
            url: secret(body, "proxy_url"),
            no_proxy: body.optional("no_proxy", String::new()),
            from_environment: body.optional("proxy_from_environment", false),
            connect_headers: headers(body, "proxy_connect_header", &[]),
        };
        let url = proxy.url.as_ref().map(Secret::expose);
        if let Some(Err(reason)) = url.map(check_url) {
            body.error_at("proxy_url", reason);
        } else if url.is_some_and(|url| !is_proxy(url)) {
            // The message does not show the URL, because it may contain a password.
            body.error_at(
                "proxy_url",
                "is not the URL of a proxy such as \"http://proxy:3128\" (http, https, socks5)",
            );
        }
        if proxy.from_environment && (proxy.url.is_some() || !proxy.no_proxy.is_empty()) {
            body.error(
                "proxy_from_environment takes the proxy and its exceptions from variables: remove it, or proxy_url and no_proxy",
            );
        } else if proxy.url.is_none() && !proxy.no_proxy.is_empty() {
            body.error_at(
                "no_proxy",
                "no_proxy lists exceptions, but there is no proxy: add proxy_url",
            );
        }
        if !proxy.connect_headers.is_empty() && proxy.url.is_none() && !proxy.from_environment {
            let message =
                "there is no proxy for these headers: add proxy_url or proxy_from_environment";
            body.error_at("proxy_connect_header", message);
        }
        proxy
    }
}

fn is_proxy(url: &str) -> bool {
    let url: Option<Uri> = url.parse().ok();
    let scheme = url
        .as_ref()
        .filter(|url| url.authority().is_some())
        .and_then(Uri::scheme_str);
    scheme.is_some_and(|scheme| ["http", "https", "socks5", "socks5h"].contains(&scheme))
}

impl Decode for TlsOptions {
    fn decode(body: &mut Body<'_>) -> Self {
        let tls = TlsOptions {
            ca: text_or_file(body, "ca_pem", "ca_file"),
            certificate: text_or_file(body, "cert_pem", "cert_file"),
            key: text_or_file(body, "key_pem", "key_file"),
            server_name: body
                .optional("server_name", None)
                .filter(|name: &String| !name.is_empty()),
            insecure_skip_verify: body.optional("insecure_skip_verify", false),
            min_version: body.optional("min_version", MinVersion::default()),
        };
        match (&tls.certificate, &tls.key) {
            (Some(_), None) => {
                body.error("the client certificate lacks its key: add key_pem or key_file")
            }
            (None, Some(_)) => {
                body.error("the client key lacks its certificate: add cert_pem or cert_file")
            }
            _ => {}
        }
        for (name, problem) in tls::problems(&tls) {
            body.error_at(name, problem);
        }
        tls
    }
}

impl FromValue for MinVersion {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        let choices = [
            ("TLS12", MinVersion::Tls12),
            ("TLS13", MinVersion::Tls13),
            ("1.2", MinVersion::Tls12),
            ("1.3", MinVersion::Tls13),
            ("TLS 1.2", MinVersion::Tls12),
            ("TLS 1.3", MinVersion::Tls13),
        ];
        let old = matches!(value, Value::String(text) if matches!(&**text, "TLS10" | "TLS11" | "1.0" | "1.1"));
        if old {
            return Err(ConversionError::new(
                "TLS 1.0 and 1.1 are not spoken here; \"TLS12\" and \"TLS13\" are",
            ));
        }
        ConversionError::one_of(value, &choices)
    }
}

impl Default for Text {
    fn default() -> Self {
        Text::Given(Secret::default())
    }
}

/// Returns the text of one of two attributes. An empty attribute counts as not set, as in Alloy.
fn text_or_file(body: &mut Body<'_>, given: &str, file: &str) -> Option<Text> {
    let text = secret(body, given);
    let path: Option<String> = body
        .optional(file, None)
        .filter(|path: &String| !path.is_empty());
    if text.is_some() && path.is_some() {
        body.error_at(file, format!("{given} and {file} are both set: remove one"));
    }
    text.map(Text::Given)
        .or_else(|| path.map(|path| Text::File(path.into())))
}

/// Reads a text that goes into a header as it is.
fn token_or_file(body: &mut Body<'_>, given: &str, file: &str) -> Option<Text> {
    let text = text_or_file(body, given, file);
    if let Some(Text::Given(token)) = &text
        && sensitive(token.expose()).is_err()
    {
        let reason = "has characters that a header may not have, such as a line break";
        body.error_at(given, format!("{reason}; {file} removes one at the end"));
    }
    text
}

fn secret(body: &mut Body<'_>, name: &str) -> Option<Secret> {
    body.optional(name, None)
        .filter(|secret: &Secret| !secret.is_empty())
}

/// Parses a URL, and reports an error if it is invalid; then the returned URL is a placeholder. An
/// empty URL is not reported here, because the attribute is missing or not known yet, and has
/// already been reported.
pub fn checked_url(body: &mut Body<'_>, name: &str, url: &str) -> Uri {
    parse_url(url).unwrap_or_else(|reason| {
        if !url.is_empty() {
            body.error_at(name, reason);
        }
        Uri::default()
    })
}

/// Headers that the protocols set themselves and that cannot be overridden, as in Prometheus.
const RESERVED_HEADERS: &[&str] = &[
    "accept-encoding",
    "authorization",
    "connection",
    "content-encoding",
    "content-length",
    "content-type",
    "host",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "user-agent",
    "www-authenticate",
    "x-prometheus-remote-write-version",
    "x-prometheus-scrape-timeout-seconds",
];

fn headers(body: &mut Body<'_>, attribute: &str, reserved: &[&str]) -> HeaderMap {
    let configured: BTreeMap<String, Vec<Secret>> = body.optional(attribute, BTreeMap::new());
    let mut headers = HeaderMap::new();
    for (name, values) in configured {
        let parsed = match header_name(&name) {
            Ok(parsed) => parsed,
            Err(error) => {
                body.error_at(attribute, error);
                continue;
            }
        };
        if reserved.contains(&parsed.as_str()) {
            body.error_at(
                attribute,
                format!("the agent manages the header {name:?} itself: remove it"),
            );
        }
        for value in values {
            match HeaderValue::from_bytes(value.expose().as_bytes()) {
                Ok(mut value) => {
                    value.set_sensitive(true);
                    headers.append(parsed.clone(), value);
                }
                Err(_) => {
                    let message = format!(
                        "the value of header {name:?} has characters that a header may not have"
                    );
                    body.error_at(attribute, message);
                }
            }
        }
    }
    headers
}

/// Reads the name of a header. The error shows only its first word, because a value may follow, as in `Authorization: Bearer`.
pub fn header_name(text: &str) -> Result<HeaderName, String> {
    text.parse().map_err(|_| {
        let is_in_word = |c: char| c.is_alphanumeric() || "-_".contains(c);
        let end = text.char_indices().find(|(_, c)| !is_in_word(*c));
        match end.map(|(at, c)| text.split_at(at + c.len_utf8())) {
            Some((word, rest)) if !rest.is_empty() => {
                format!("the text that begins with {word:?} is not a header's name")
            }
            _ => format!("{text:?} is not a header's name"),
        }
    })
}
