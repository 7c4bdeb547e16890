//! The connection pools: plain or TLS, direct or through a proxy.

use std::cell::Cell;
use std::net::IpAddr;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as Turn, Poll};
use std::time::{Duration, Instant};

use anyhow::Context;
use bytes::Bytes;
use http::uri::Scheme;
use http::{HeaderMap, Request, Response, Uri, header};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::rt::{Read, Write};
use hyper_rustls::{
    DefaultServerNameResolver, FixedServerNameResolver, HttpsConnector, ResolveServerName,
};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::proxy::{SocksV5, Tunnel};
use hyper_util::client::legacy::connect::{Connection, HttpConnector};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::net::UnixStream;
use tower_service::Service;

use super::download::{Answer, Download};
use super::in_memory;
use super::lenient::{HEAD_BYTES_MAX, HEADERS_MAX};
use super::names::Resolver;
use super::options::{ConnectionOptions, ProxyOptions};
use super::repeat::{REPEATS_MAX, Repeat, is_late};
use super::sockets::{CannotConnect, Sockets};
use super::stream::Stream;
use super::tls;
use super::tls_mix_up::{explain_plain_failure, explain_tls_failure, with_plain_names};
use super::watched::Watched;

/// The idle connections that are kept for one host: no more than the repetitions of a request, so that its last one gets a
/// new connection. With HTTP/1.1, a burst of more parallel requests opens the other connections anew.
const IDLE_CONNECTIONS: usize = REPEATS_MAX as usize;
/// The timeout for opening a connection. The timeout of the request itself is usually shorter.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// The HTTP/2 keep-alive interval and timeout, the same as in Prometheus. Without them, a
/// connection that broke silently would be used for one request after the other.
const HTTP2_PING: (Duration, Duration) = (Duration::from_secs(60), Duration::from_secs(15));
/// The keep-alive interval and timeout for responses that last for minutes. HTTP/2 uses them for
/// its pings, and TCP for its probes, of which three may stay unanswered.
const WATCHING_PING: (Duration, Duration) = (Duration::from_secs(15), Duration::from_secs(10));
/// The idle time before a TCP probe of any other connection, and the time between probes, as in Go. A firewall may
/// forget an idle connection sooner than the next scrape comes.
const TCP_PROBES: (Duration, Duration) = (Duration::from_secs(15), Duration::from_secs(15));

type Pool = Client<Connector, Full<Bytes>>;
type Tcp = HttpConnector<Resolver>;

tokio::task_local! {
    /// A connection that the pool takes instead of opening one. The pool has no method to add a connection.
    static OPENED: Cell<Option<Stream>>;
}

/// The connections of a client to all its servers.
pub(super) struct Transport {
    options: ConnectionOptions,
    proxy: Option<Arc<Proxy>>,
    /// The pool for connections without TLS, which loads no certificates.
    plain: Pool,
    /// Opens connections without TLS for requests that only read.
    connector: Connector,
    sockets: Sockets,
    /// The pool for connections with TLS. It is created at the first use, and again when a
    /// certificate file changes; connections of the old pool finish their requests.
    secure: Watched<Secure>,
}

/// The connections with TLS.
struct Secure {
    pool: Pool,
    /// Opens connections for downloads.
    connector: Connector,
    sockets: Sockets,
}

/// The result of [`Transport::download`].
pub(super) enum Begun {
    Answered(Answer),
    /// Nothing was sent, because the request is one for hyper's pool. A connection may have been opened for it.
    ForPool(Option<Stream>),
}

impl Transport {
    pub(super) fn new(options: &ConnectionOptions) -> Self {
        let proxy = Proxy::new(&options.proxy).map(Arc::new);
        let connector = Connector::new(options, None, proxy.clone());
        Transport {
            plain: pool(connector.clone(), options),
            connector,
            sockets: Sockets::default(),
            secure: Watched::new(options.tls.files()),
            options: options.clone(),
            proxy,
        }
    }

    /// Returns true if requests for this URL may use [`Transport::download`].
    pub(super) fn can_download(&self, uri: &Uri) -> bool {
        let options = &self.options;
        let is_proxied = |proxy: &Arc<Proxy>| proxy.intercept(uri).is_some();
        let needs_pool = options.only_http2 || options.is_watching || options.keeps_none;
        !needs_pool && !self.proxy.as_ref().is_some_and(is_proxied)
    }

    /// Sends the bytes of a GET request with HTTP/1.1. Repeats it if a kept connection was closed at that moment.
    pub(super) async fn download(&self, uri: &Uri, request: &[u8]) -> anyhow::Result<Begun> {
        let explain = match uri.scheme() == Some(&Scheme::HTTPS) {
            true => explain_tls_failure,
            false => explain_plain_failure,
        };
        self.begin_download(uri, request).await.map_err(explain)
    }

    async fn begin_download(&self, uri: &Uri, request: &[u8]) -> anyhow::Result<Begun> {
        let server = uri.authority().context("the URL has no host")?;
        let is_secure = uri.scheme() == Some(&Scheme::HTTPS);
        let secure = match is_secure {
            true => Some(Box::pin(self.secure()).await?),
            false => None,
        };
        let (connector, sockets) = match &secure {
            Some(secure) if secure.sockets.is_left_to_pool(server) => {
                return Ok(Begun::ForPool(None));
            }
            Some(secure) => (&secure.connector, &secure.sockets),
            None => (&self.connector, &self.sockets),
        };
        loop {
            let kept = sockets.take(server);
            let is_new = kept.is_none();
            let stream = match kept {
                Some(stream) => stream,
                None => {
                    let opening = connector.clone().call(uri.clone());
                    opening.await.map_err(CannotConnect)?
                }
            };
            if is_new && is_secure && stream.is_http2() {
                sockets.leave_to_pool(server);
                return Ok(Begun::ForPool(Some(stream)));
            }
            let answer = match Download::begin(sockets, server, stream, request).await {
                Err(_) if !is_new => continue,
                answer => answer?,
            };
            if let Answer::Unusual(response) = &answer {
                if !is_new && is_late(response) {
                    continue;
                }
                // The pool follows the redirect, and some servers take only one connection at a time.
                if is_secure && response.status().is_redirection() {
                    sockets.leave_to_pool(server);
                }
            }
            return Ok(Begun::Answered(answer));
        }
    }

    /// Does the same as [`Transport::request`]. If the pool needs a connection, it takes `opened`.
    pub(super) async fn request_with(
        &self,
        opened: Option<Stream>,
        repeat: Repeat,
        make: impl Fn() -> Request<Full<Bytes>>,
    ) -> anyhow::Result<Response<Incoming>> {
        OPENED
            .scope(Cell::new(opened), self.request(repeat, make))
            .await
    }

    /// Sends the request that `make` creates. Repeats it if a kept connection was closed at that moment.
    pub(super) async fn request(
        &self,
        repeat: Repeat,
        make: impl Fn() -> Request<Full<Bytes>>,
    ) -> anyhow::Result<Response<Incoming>> {
        let first = make();
        let uri = first.uri().clone();
        let mut first = Some(first);
        let proxy = self.proxy.as_ref().and_then(|proxy| proxy.intercept(&uri));
        let is_secure = uri.scheme() == Some(&Scheme::HTTPS);
        let is_plain = !is_secure
            && proxy
                .as_ref()
                .is_none_or(|proxy| proxy.uri().scheme() != Some(&Scheme::HTTPS));
        let mut make = || {
            let mut request = first.take().unwrap_or_else(&make);
            if let Some(auth) = proxy
                .as_ref()
                .filter(|_| !is_secure)
                .and_then(Intercept::basic_auth)
            {
                request
                    .headers_mut()
                    .insert(header::PROXY_AUTHORIZATION, auth.clone());
            }
            request
        };
        let explain = |error| match is_plain {
            true => name_proxy(explain_plain_failure(error), proxy.as_ref()),
            false => name_proxy(explain_tls_failure(error), proxy.as_ref()),
        };
        let ConnectionOptions {
            only_http2,
            is_watching,
            ..
        } = self.options;
        if is_plain && repeat == Repeat::Harmless && !only_http2 && !is_watching {
            return self
                .sockets
                .send(uri, make, async |uri| {
                    self.connector.clone().connect(uri).await
                })
                .await
                .map_err(explain);
        }
        let mut repeats = 0;
        loop {
            let request = make();
            let sent;
            let answer = if is_plain {
                sent = Instant::now();
                self.plain.request(request).await
            } else {
                let secure = self.secure().await?;
                sent = Instant::now();
                secure.pool.request(request).await
            };
            match repeat.pause(&answer, sent, repeats) {
                None => return answer.map_err(|error| explain(error.into())),
                Some(Duration::ZERO) => {}
                Some(pause) => tokio::time::sleep(pause).await,
            }
            repeats += 1;
        }
    }

    async fn secure(&self) -> anyhow::Result<Arc<Secure>> {
        let secure = self.secure.current(|files| self.secure_pool(files));
        secure.await.context("tls_config")
    }

    fn secure_pool(&self, files: &[Vec<u8>]) -> anyhow::Result<Secure> {
        let to_proxy = tls::config(&self.options.tls, files)?;
        let mut to_server = to_proxy.clone();
        if self.options.only_http2 {
            to_server.alpn_protocols = vec![b"h2".to_vec()];
        } else if self.options.http2 {
            to_server.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        }
        let names: Arc<dyn ResolveServerName + Send + Sync> = match &self.options.tls.server_name {
            None => Arc::new(DefaultServerNameResolver::default()),
            Some(name) => {
                let parsed = ServerName::try_from(name.clone())
                    .with_context(|| format!("server_name {name:?}"))?;
                Arc::new(FixedServerNameResolver::new(parsed))
            }
        };
        let tls = Tls {
            to_server: Arc::new(to_server),
            to_proxy: Arc::new(to_proxy),
            names,
        };
        let connector = Connector::new(&self.options, Some(Arc::new(tls)), self.proxy.clone());
        Ok(Secure {
            pool: pool(connector.clone(), &self.options),
            connector,
            sockets: Sockets::secure(),
        })
    }
}

/// Adds the proxy to the error of a request, because it may be the proxy that does not answer.
fn name_proxy(error: anyhow::Error, proxy: Option<&Intercept>) -> anyhow::Error {
    match proxy {
        Some(proxy) => error.context(format!("through the proxy {}", proxy.uri())),
        None => error,
    }
}

fn pool(connector: Connector, options: &ConnectionOptions) -> Pool {
    let (after, patience) = options.ping.unwrap_or(if options.is_watching {
        WATCHING_PING
    } else {
        HTTP2_PING
    });
    Client::builder(TokioExecutor::new())
        .timer(TokioTimer::new())
        .pool_timer(TokioTimer::new())
        .pool_max_idle_per_host(if options.keeps_none {
            0
        } else {
            IDLE_CONNECTIONS
        })
        .http1_max_buf_size(HEAD_BYTES_MAX)
        .http2_max_header_list_size(HEAD_BYTES_MAX as u32)
        .http1_max_headers(HEADERS_MAX)
        // Some devices and scripts write headers by hand. Go and curl accept these headers, too.
        .http1_ignore_invalid_headers_in_responses(true)
        .http1_allow_spaces_after_header_name_in_responses(true)
        .http1_allow_obsolete_multiline_headers_in_responses(true)
        .http2_only(options.only_http2)
        .http2_keep_alive_interval(after)
        .http2_keep_alive_timeout(patience)
        .build(connector)
}

fn tcp(options: &ConnectionOptions) -> Tcp {
    let mut tcp = HttpConnector::new_with_resolver(Resolver(options.address));
    tcp.enforce_http(false);
    tcp.set_nodelay(true);
    tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
    let ((idle, interval), probes) = match options.is_watching {
        true => (WATCHING_PING, 3),
        false => (TCP_PROBES, 9),
    };
    tcp.set_keepalive(Some(idle));
    tcp.set_keepalive_interval(Some(interval));
    tcp.set_keepalive_retries(Some(probes));
    tcp
}

/// The rules that decide which requests use a proxy.
pub(super) struct Proxy {
    matcher: Matcher,
    connect_headers: HeaderMap,
    spares_this_machine: bool,
}

impl Proxy {
    /// Returns `None` if no request uses a proxy.
    pub(super) fn new(options: &ProxyOptions) -> Option<Self> {
        let variable = |name: &str| {
            let value = std::env::var(name).or_else(|_| std::env::var(name.to_lowercase()));
            value.unwrap_or_default()
        };
        let (matcher, exceptions) = match &options.url {
            Some(url) => (
                Matcher::builder().all(url.expose()),
                options.no_proxy.clone(),
            ),
            None if options.from_environment => {
                let matcher = Matcher::builder()
                    .all(variable("ALL_PROXY"))
                    .http(variable("HTTP_PROXY"))
                    .https(variable("HTTPS_PROXY"));
                (matcher, variable("NO_PROXY"))
            }
            None => return None,
        };
        let hosts: Vec<&str> = exceptions.split(',').map(str::trim).collect();
        // The matcher applies a star to all names, but not to IP addresses.
        if hosts.contains(&"*") {
            return None;
        }
        // Go reads `*.example.com` as `.example.com`. The matcher would take the star for a letter.
        let hosts = hosts
            .iter()
            .map(|host| host.strip_prefix("*.").unwrap_or(host));
        let matcher = matcher.no(Vec::from_iter(hosts).join(",")).build_lossy();
        // The behaviour of Go: requests to this machine use the proxy only if there are no
        // exceptions at all.
        let spares_this_machine = options.from_environment || !options.no_proxy.is_empty();
        Some(Proxy {
            matcher,
            connect_headers: options.connect_headers.clone(),
            spares_this_machine,
        })
    }

    pub(super) fn intercept(&self, uri: &Uri) -> Option<Intercept> {
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let is_this_machine =
            host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        if in_memory::is_in_memory(uri) || self.spares_this_machine && is_this_machine {
            return None;
        }
        self.matcher.intercept(uri)
    }
}

/// True if a request to this URL does not use a proxy.
#[cfg(test)]
pub(super) fn is_direct(options: &ConnectionOptions, url: &str) -> bool {
    let uri = url.parse().expect("a URL");
    Proxy::new(&options.proxy).is_none_or(|proxy| proxy.intercept(&uri).is_none())
}

/// The settings for connections with TLS.
struct Tls {
    to_server: Arc<ClientConfig>,
    /// The settings for the proxy, always without HTTP/2, because proxies get `CONNECT` requests.
    to_proxy: Arc<ClientConfig>,
    names: Arc<dyn ResolveServerName + Send + Sync>,
}

/// Opens connections for hyper's pool.
#[derive(Clone)]
struct Connector {
    tcp: Tcp,
    tls: Option<Arc<Tls>>,
    proxy: Option<Arc<Proxy>>,
    socket: Option<Arc<Path>>,
}

type BoxError = Box<dyn std::error::Error + Send + Sync>;

impl Connector {
    fn new(options: &ConnectionOptions, tls: Option<Arc<Tls>>, proxy: Option<Arc<Proxy>>) -> Self {
        Connector {
            tcp: tcp(options),
            tls,
            proxy,
            socket: options.socket.as_deref().map(Arc::from),
        }
    }

    async fn connect(mut self, uri: Uri) -> Result<Stream, BoxError> {
        if let Some(socket) = &self.socket {
            return Ok(Stream::new(TokioIo::new(
                UnixStream::connect(socket).await?,
            )));
        }
        if in_memory::is_in_memory(&uri) {
            return Ok(Stream::new(in_memory::connect()?));
        }
        let proxy = self.proxy.clone();
        let Some((intercept, proxy)) =
            proxy.and_then(|proxy| Some((proxy.intercept(&uri)?, proxy)))
        else {
            return self.through(self.tcp.clone(), uri).await;
        };
        let (by, password) = (intercept.uri().clone(), intercept.raw_auth());
        if by
            .scheme_str()
            .is_some_and(|scheme| scheme.starts_with("socks5"))
        {
            let socks = SocksV5::new(by, self.tcp.clone());
            let socks = match password {
                Some((user, password)) => socks.with_auth(user.to_owned(), password.to_owned()),
                None => socks,
            };
            return self.through(socks, uri).await;
        }
        if uri.scheme() == Some(&Scheme::HTTPS) {
            let headers = proxy.connect_headers.clone();
            return match self.to_proxy() {
                Some(to_proxy) if by.scheme() == Some(&Scheme::HTTPS) => {
                    self.through(tunnel(by, to_proxy, headers, &intercept), uri)
                        .await
                }
                _ => {
                    self.through(tunnel(by, self.tcp.clone(), headers, &intercept), uri)
                        .await
                }
            };
        }
        Ok(match self.to_proxy() {
            Some(mut to_proxy) => Stream::proxied(to_proxy.call(by).await?),
            None => Stream::proxied(self.tcp.call(by).await?),
        })
    }

    /// Connects to the server itself through `way`, which may be a direct connection or a proxy.
    async fn through<C>(&self, mut way: C, uri: Uri) -> Result<Stream, BoxError>
    where
        C: Service<Uri> + Send,
        C::Response: Read + Write + Connection + Send + Unpin + 'static,
        C::Future: Send + 'static,
        C::Error: Into<BoxError>,
    {
        match &self.tls {
            Some(tls) if uri.scheme() == Some(&Scheme::HTTPS) => {
                let mut tls =
                    HttpsConnector::new(way, tls.to_server.clone(), true, tls.names.clone());
                Ok(Stream::new(tls.call(uri).await.map_err(with_plain_names)?))
            }
            _ => Ok(Stream::new(way.call(uri).await.map_err(Into::into)?)),
        }
    }

    fn to_proxy(&self) -> Option<HttpsConnector<Tcp>> {
        let config = self.tls.as_ref()?.to_proxy.clone();
        Some(HttpsConnector::new(
            self.tcp.clone(),
            config,
            false,
            Arc::new(DefaultServerNameResolver::default()),
        ))
    }
}

fn tunnel<C>(proxy: Uri, way: C, headers: HeaderMap, intercept: &Intercept) -> Tunnel<C>
where
    Tunnel<C>: Service<Uri>,
{
    let tunnel = Tunnel::new(proxy, way).with_headers(headers);
    match intercept.basic_auth() {
        Some(auth) => tunnel.with_auth(auth.clone()),
        None => tunnel,
    }
}

impl Service<Uri> for Connector {
    type Response = Stream;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Stream, BoxError>> + Send>>;

    fn poll_ready(&mut self, _: &mut Turn<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        match OPENED.try_with(Cell::take) {
            Ok(Some(stream)) => Box::pin(std::future::ready(Ok(stream))),
            _ => Box::pin(self.clone().connect(uri)),
        }
    }
}
