//! One request of the prober `http`, on a connection of its own.

use std::net::{IpAddr, SocketAddr};
use std::time::Instant;

use alloy_http::{ClientParts, Lenient, addresses, http1_client};
use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, Response, Uri, header};
use http_body_util::{Empty, Full};
use hyper::body::Incoming;
use hyper::client::conn::http2;
use hyper_util::client::proxy::matcher::Intercept;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio_util::task::AbortOnDropHandle;
use url::Url;

use super::connection::{self, Stream, lap};
use super::metrics::{Gauge, ProbeMetrics};

pub(super) const DURATION: Gauge = (
    "probe_http_duration_seconds",
    "Seconds that each phase has taken, with those of redirects.",
);

/// A request that is about to be sent.
pub(super) struct Visit {
    pub(super) url: Url,
    /// The address of the server, if it is already known.
    pub(super) address: Option<IpAddr>,
    /// The `Host` header.
    pub(super) host: String,
    /// The name that the server's certificate must have, unless one is configured.
    pub(super) server_name: String,
    pub(super) method: Method,
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
}

/// The answer, whose body is still to be read, and the connection.
pub(super) struct Answer {
    pub(super) response: Response<Incoming>,
    /// The time at which the head of the answer came.
    pub(super) came: Instant,
    /// The certificates and the version of TLS, if the connection is secure.
    pub(super) secure: Option<ProbeMetrics>,
    pub(super) _connection: AbortOnDropHandle<()>,
}

impl Visit {
    /// Connects and sends the request. Each phase that ends is added to the metrics.
    pub(super) async fn send(
        self,
        parts: &ClientParts,
        metrics: &mut ProbeMetrics,
    ) -> anyhow::Result<Answer> {
        let mut begun = Instant::now();
        let is_secure = self.url.scheme() == "https";
        let uri: Uri = self
            .url
            .origin()
            .ascii_serialization()
            .parse()
            .context("the URL")?;
        let proxy = parts.proxy(&uri);
        let (by_host, by_port) = match &proxy {
            Some((proxy, _)) => {
                let port = proxy.uri().port_u16().unwrap_or(80);
                (proxy.uri().host().unwrap_or_default().to_owned(), port)
            }
            None => {
                let port = self.url.port_or_known_default().unwrap_or(80);
                (self.url.host_str().unwrap_or_default().to_owned(), port)
            }
        };
        let known = self
            .address
            .filter(|_| proxy.is_none())
            .map(|ip| vec![SocketAddr::new(ip, 0)]);
        let found = match known {
            Some(known) => known,
            None => {
                let found = addresses(by_host.trim_matches(['[', ']'])).await;
                metrics.phase(DURATION, "resolve", lap(&mut begun));
                found.with_context(|| format!("cannot look up {by_host:?}"))?
            }
        };
        let mut stream: Box<dyn Stream> = Box::new(connect(&found, by_port).await?);
        if let Some((proxy, headers)) = &proxy
            && is_secure
        {
            stream = tunnel(stream, &self.authority(), proxy, headers).await?;
        }
        metrics.phase(DURATION, "connect", lap(&mut begun));
        let (mut is_http2, mut secure) = (false, None);
        if is_secure {
            let protocols: &[&[u8]] = if parts.uses_http2() {
                &[b"h2", b"http/1.1"]
            } else {
                &[]
            };
            let mut shown = ProbeMetrics::default();
            let encrypted =
                connection::tls(stream, parts, &self.server_name, protocols, &mut shown).await?;
            metrics.phase(DURATION, "tls", lap(&mut begun));
            is_http2 = encrypted.get_ref().1.alpn_protocol() == Some(b"h2");
            secure = Some(shown);
            stream = Box::new(encrypted);
            begun = Instant::now();
        }
        let proxy = proxy.filter(|_| !is_secure).map(|(proxy, _)| proxy);
        let request = self.request(is_http2, proxy.as_ref())?;
        let (response, connection) = exchange(stream, request, is_http2).await?;
        metrics.phase(DURATION, "processing", lap(&mut begun));
        Ok(Answer {
            response,
            came: begun,
            secure,
            _connection: connection,
        })
    }

    /// Returns the host and port for a proxy. A host that is already looked up is an address, as in
    /// blackbox_exporter.
    fn authority(&self) -> String {
        let port = self.url.port_or_known_default().unwrap_or(80);
        match self.address {
            Some(ip) => SocketAddr::new(ip, port).to_string(),
            None => format!("{}:{port}", self.url.host_str().unwrap_or_default()),
        }
    }

    fn request(
        self,
        is_http2: bool,
        proxy: Option<&Intercept>,
    ) -> anyhow::Result<Request<Full<Bytes>>> {
        let path = match self.url.query() {
            Some(query) => format!("{}?{query}", self.url.path()),
            None => self.url.path().to_owned(),
        };
        let uri = match proxy {
            _ if is_http2 => format!("https://{}{path}", self.host),
            Some(_) => format!("http://{}{path}", self.host),
            None => path,
        };
        let needs_length = self.body.is_empty()
            && [Method::POST, Method::PUT, Method::PATCH].contains(&self.method);
        let mut request = Request::new(Full::new(self.body));
        *request.method_mut() = self.method;
        *request.uri_mut() = uri.parse().context("the URL")?;
        *request.headers_mut() = self.headers;
        if needs_length {
            request
                .headers_mut()
                .insert(header::CONTENT_LENGTH, HeaderValue::from(0));
        }
        if !is_http2 {
            let host = HeaderValue::from_bytes(self.host.as_bytes()).context("the header Host")?;
            request.headers_mut().insert(header::HOST, host);
            request
                .headers_mut()
                .entry(header::CONNECTION)
                .or_insert(HeaderValue::from_static("close"));
        }
        if let Some(password) = proxy.and_then(Intercept::basic_auth) {
            request
                .headers_mut()
                .insert(header::PROXY_AUTHORIZATION, password.clone());
        }
        Ok(request)
    }
}

/// Connects to the first address that answers.
async fn connect(addresses: &[SocketAddr], port: u16) -> anyhow::Result<tokio::net::TcpStream> {
    let mut failed = None;
    for address in addresses {
        match connection::tcp(SocketAddr::new(address.ip(), port), None).await {
            Ok(stream) => return Ok(stream),
            Err(error) => failed = Some(error),
        }
    }
    Err(failed.context("the name has no address")?)
}

/// Sends the request and returns the head of the answer.
async fn exchange(
    stream: Box<dyn Stream>,
    request: Request<Full<Bytes>>,
    is_http2: bool,
) -> anyhow::Result<(Response<Incoming>, AbortOnDropHandle<()>)> {
    let io = TokioIo::new(Lenient::for_requests(stream));
    if is_http2 {
        let mut builder = http2::Builder::new(TokioExecutor::new());
        let (mut sender, connection) = builder.timer(TokioTimer::new()).handshake(io).await?;
        // The reader of the answer gets the connection's errors.
        let connection =
            AbortOnDropHandle::new(alloy_system::spawn(async move { drop(connection.await) }));
        return Ok((
            sender.send_request(request).await.context("no answer")?,
            connection,
        ));
    }
    // Some servers compare the names of headers exactly, and know them only as Go writes them.
    let (mut sender, connection) = http1_client()
        .title_case_headers(true)
        .handshake(io)
        .await?;
    let connection =
        AbortOnDropHandle::new(alloy_system::spawn(async move { drop(connection.await) }));
    Ok((
        sender.send_request(request).await.context("no answer")?,
        connection,
    ))
}

/// Asks a proxy for a tunnel to the server.
async fn tunnel(
    stream: Box<dyn Stream>,
    to: &str,
    proxy: &Intercept,
    headers: &HeaderMap,
) -> anyhow::Result<Box<dyn Stream>> {
    ensure!(
        proxy.uri().scheme_str() == Some("http"),
        "probes use only proxies with http:// here"
    );
    let (mut sender, connection) = http1_client().handshake(TokioIo::new(stream)).await?;
    alloy_system::spawn(async move { drop(connection.with_upgrades().await) });
    let mut request = Request::new(Empty::<Bytes>::new());
    *request.method_mut() = Method::CONNECT;
    *request.uri_mut() = to.parse().context("the server's address")?;
    *request.headers_mut() = headers.clone();
    request
        .headers_mut()
        .insert(header::HOST, HeaderValue::from_bytes(to.as_bytes())?);
    if let Some(password) = proxy.basic_auth() {
        request
            .headers_mut()
            .insert(header::PROXY_AUTHORIZATION, password.clone());
    }
    let response = sender
        .send_request(request)
        .await
        .context("the proxy does not answer")?;
    if !response.status().is_success() {
        bail!("the proxy answers {} to CONNECT", response.status());
    }
    Ok(Box::new(TokioIo::new(
        hyper::upgrade::on(response)
            .await
            .context("the proxy's tunnel")?,
    )))
}
