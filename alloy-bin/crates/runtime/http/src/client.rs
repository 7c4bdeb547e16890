//! The HTTP client: sends requests with headers and authorization, and follows redirects.

use std::sync::Arc;

use anyhow::{Context, bail};
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri, header};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::body::Incoming;

use super::aws::Signer;
use super::credentials::Authorizer;
use super::names::Names;
use super::options::HttpClientOptions;
use super::repeat::Repeat;
use super::round_robin::RoundRobin;
use super::transport::Transport;

/// The most redirects that are followed in a row, as in Go.
const REDIRECTS_MAX: usize = 10;

/// The `User-Agent` of every request.
pub(super) static USER_AGENT: HeaderValue =
    HeaderValue::from_static(concat!("alloy-bin/", env!("CARGO_PKG_VERSION")));

/// An HTTP client with a pool of connections. Cheap to clone.
#[derive(Clone)]
pub struct HttpClient(Arc<Client>);

struct Client {
    transport: Transport,
    round_robin: Option<Box<RoundRobin>>,
    authorizer: Authorizer,
    signer: Option<Signer>,
    headers: HeaderMap,
    follow_redirects: bool,
}

impl HttpClient {
    /// Creates a client. Files are read and connections are opened only when needed.
    pub fn new(options: &HttpClientOptions) -> Self {
        let connection = &options.connection;
        HttpClient(Arc::new(Client {
            transport: Transport::new(connection),
            round_robin: connection
                .round_robin
                .then(|| Box::new(RoundRobin::new(connection, Names::system()))),
            authorizer: Authorizer::new(&options.credentials),
            signer: options.aws.as_ref().map(|aws| Signer::new(aws, &options.connection)),
            headers: options.headers.clone(),
            follow_redirects: options.follow_redirects,
        }))
    }

    /// Returns the region that requests are signed for. It may come from the environment.
    pub async fn aws_region(&self) -> anyhow::Result<String> {
        self.0.signer.as_ref().context("requests are not signed")?.region().await
    }

    /// Sends the request and returns the response's head; the caller still has to read the body.
    /// There is no timeout.
    ///
    /// A request that changes nothing is sent again if its kept connection is closed at that moment.
    ///
    /// Redirects are followed with the same method and body, as RFC 9110 (section 15.4) prefers for
    /// all but 303. So a push to an endpoint that has moved arrives. Configured headers and
    /// credentials are sent only to the first host.
    pub async fn send(&self, request: Request<Bytes>) -> anyhow::Result<Response<Incoming>> {
        let client = &*self.0;
        let (mut parts, body) = request.into_parts();
        parts.headers.entry(header::USER_AGENT).or_insert_with(|| USER_AGENT.clone());
        let first = parts.uri.clone();
        for redirects in 0..=REDIRECTS_MAX {
            let is_trusted = same_host(&first, &parts.uri);
            let credentials = if is_trusted { client.authorizer.value().await? } else { None };
            let mut hop = Request::from_parts(parts.clone(), ());
            if is_trusted {
                hop.headers_mut().extend(client.headers.clone());
                hop.headers_mut().extend(credentials.clone().map(|value| (header::AUTHORIZATION, value)));
            } else {
                remove_credentials(hop.headers_mut());
            }
            let signer = client.signer.as_ref().filter(|_| is_trusted);
            if let Some(signer) = signer {
                signer.sign(&mut hop, &body).await?;
            }
            let (head, ()) = hop.into_parts();
            let make = || Request::from_parts(head.clone(), Full::new(body.clone()));
            let repeat = Repeat::of(&parts.method);
            let balanced = client.round_robin.as_ref().and_then(|all| Some((all, all.name_of(&parts.uri)?)));
            let mut response = match balanced {
                // The box keeps the futures of all other requests small.
                Some((all, name)) => Box::pin(all.request(name, repeat, make)).await?,
                None => client.transport.request(repeat, make).await?,
            };
            if redirects > 0 {
                response.extensions_mut().insert(Redirected);
            }
            if let Some(credentials) = credentials.filter(|_| response.status() == StatusCode::UNAUTHORIZED) {
                client.authorizer.refused(&credentials).await;
            }
            if let Some(signer) = signer.filter(|_| response.status() == StatusCode::FORBIDDEN) {
                signer.refused().await;
            }
            match redirect(&response, &parts.method).filter(|_| client.follow_redirects) {
                None => return Ok(response),
                Some(location) => {
                    parts.uri = resolve(&parts.uri, location).context("a redirect leads nowhere")?
                }
            }
        }
        bail!("stopped after {REDIRECTS_MAX} redirects")
    }
}

/// The mark of a response that comes from another URL than that of the request.
#[derive(Clone)]
struct Redirected;

/// Returns true if the client has followed a redirect to get this response.
pub fn is_redirected(response: &Response<Incoming>) -> bool {
    response.extensions().get::<Redirected>().is_some()
}

/// Removes the headers of a request that another host must not see. The name of the tenant is no credential, and
/// without it data could be stored for another tenant.
fn remove_credentials(headers: &mut HeaderMap) {
    let is_secret = |(name, value): &(&HeaderName, &HeaderValue)| match name.as_str() {
        "authorization" | "cookie" => true,
        "x-scope-orgid" => false,
        _ => value.is_sensitive(),
    };
    let secret: Vec<HeaderName> = headers.iter().filter(is_secret).map(|(name, _)| name.clone()).collect();
    for name in secret {
        headers.remove(name);
    }
}

/// Returns the location of a redirect that may be followed with this method.
fn redirect<'r>(response: &'r Response<Incoming>, method: &Method) -> Option<&'r str> {
    let repeated = matches!(response.status().as_u16(), 301 | 302 | 307 | 308);
    let to_read =
        response.status() == StatusCode::SEE_OTHER && (method == Method::GET || method == Method::HEAD);
    if !repeated && !to_read {
        return None;
    }
    response.headers().get(header::LOCATION)?.to_str().ok()
}

/// Resolves a location relative to the URL of the request. `../` is not resolved: servers that
/// redirect send a complete URL or a complete path.
fn resolve(base: &Uri, location: &str) -> anyhow::Result<Uri> {
    let location = location.split('#').next().unwrap_or_default();
    // The query of a login page often has a whole URL.
    if location.split_once("://").is_some_and(|(scheme, _)| !scheme.contains(['/', '?'])) {
        return parse_url(location).map_err(anyhow::Error::msg);
    }
    let scheme = base.scheme_str().unwrap_or("http");
    let authority = base.authority().map(ToString::to_string).unwrap_or_default();
    let whole = match location.strip_prefix("//") {
        Some(other) => format!("{scheme}://{other}"),
        None if location.starts_with('/') => format!("{scheme}://{authority}{location}"),
        None if location.starts_with('?') => format!("{scheme}://{authority}{}{location}", base.path()),
        None => {
            let folder = base.path().rfind('/').map_or("/", |slash| &base.path()[..=slash]);
            format!("{scheme}://{authority}{folder}{location}")
        }
    };
    parse_url(&whole).map_err(anyhow::Error::msg)
}

/// True if credentials for the first URL may also be sent to the next one: the server is the same,
/// and the connection is at least as secure.
fn same_host(first: &Uri, next: &Uri) -> bool {
    let port = |uri: &Uri| uri.port_u16().unwrap_or(if uri.scheme_str() == Some("https") { 443 } else { 80 });
    let same = first.host() == next.host() && first.scheme() == next.scheme() && port(first) == port(next);
    // Most redirects go from http to https on the same host.
    let safer = first.host() == next.host()
        && first.scheme_str() == Some("http")
        && next.scheme_str() == Some("https");
    same || safer
}

/// Parses the URL of a server: `http` or `https`, with a host. The error is human-readable and
/// contains no secret.
pub fn parse_url(url: &str) -> Result<Uri, String> {
    let parsed: Option<Uri> = url.parse().ok();
    let Some(uri) = parsed.filter(|uri| matches!(uri.scheme_str(), Some("http" | "https"))) else {
        let shown = if url.contains('@') { "it" } else { &format!("{url:?}") };
        if !url.contains("://")
            && format!("http://{url}").parse::<Uri>().is_ok_and(|uri| uri.host().is_some())
        {
            return Err(format!("{shown} has no scheme: write \"http://\" or \"https://\" in front of it"));
        }
        return Err(format!("{shown} is not a URL such as \"https://host:9090/path\""));
    };
    match uri.authority() {
        Some(authority) if authority.as_str().contains('@') => {
            Err("a user and password in a URL would be seen in metrics and logs: put them into basic_auth"
                .to_owned())
        }
        Some(authority) if !authority.host().is_empty() => Ok(uri),
        _ => Err(format!("{url:?} has no host")),
    }
}

/// Reads the body. Fails if it is longer than `bytes_max`.
pub async fn read(response: Response<Incoming>, bytes_max: usize) -> anyhow::Result<Bytes> {
    match Limited::new(response.into_body(), bytes_max).collect().await {
        Ok(body) => Ok(body.to_bytes()),
        Err(error) if error.is::<LengthLimitError>() => bail!("the answer is larger than {bytes_max} bytes"),
        Err(error) => Err(anyhow::Error::from_boxed(error).context("the answer was broken off")),
    }
}

/// Percent-encodes the characters that are not allowed in a query or a form.
pub fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for byte in text.bytes() {
        match byte {
            b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' => escaped.push(byte.into()),
            _ => escaped.push_str(&format!("%{byte:02X}")),
        }
    }
    escaped
}
