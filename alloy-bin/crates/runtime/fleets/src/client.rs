//! [`Client`]: requests to an API, with timeouts, rate limits, and a limit of connections.

use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use bytes::Bytes;
use http::{HeaderValue, Method, Request, StatusCode, header};
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use crate::reply::Reply;
use alloy_component::long_work;
use alloy_config::{Body, ShownUrl};
use alloy_formats::{Compression, unpack};
use alloy_http::{HttpClient, HttpClientOptions, checked_url, parse_url, read};
use alloy_system::BoxFuture;

/// The ordinary requests and the blocking queries that are under way to one server. By default, Nomad allows 100
/// connections from one address, and Consul 200. The pool has a few more connections than requests, because one
/// returns to it a moment after its reply.
pub(crate) const REQUESTS_MAX: usize = 12;
const BLOCKING_MAX: usize = 32;
/// The maximum number of pages of one list: half a million instances of GCE.
pub(crate) const PAGES_MAX: usize = 1000;
/// The maximum size of a reply: a service of Consul with 100,000 instances of 2.5 kB.
const REPLY_BYTES_MAX: usize = 256 << 20;
/// The bounds of the timeout of a request, which otherwise is the interval of its component.
const TIMEOUT_MIN: Duration = Duration::from_secs(15);
const TIMEOUT_MAX: Duration = Duration::from_secs(120);
/// The number of times that a request is repeated because of a rate limit.
const REPEATS_MAX: u32 = 3;
/// The longest pause that a server can ask for. Azure counts requests by the hour.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);

/// The client of one API. It is cheap to clone.
#[derive(Clone)]
pub struct Client {
    access: Arc<Access>,
    timeout: Duration,
    server: Arc<OnceLock<Arc<Server>>>,
}

#[derive(PartialEq)]
struct Access {
    /// The URL before the path of a request.
    base: String,
    options: HttpClientOptions,
}

/// The connections, tokens and limits that all clients with the same access share.
struct Server {
    access: Arc<Access>,
    http: HttpClient,
    requests: Semaphore,
    blocking: Semaphore,
    /// The end of the pause that the server has asked for.
    resume_at: Mutex<Instant>,
}

impl Client {
    /// Creates a client for a component that asks at this interval.
    pub(crate) fn new(url: &str, options: HttpClientOptions, interval: Duration) -> Self {
        let base = url.trim_end_matches('/').to_owned();
        Client {
            access: Arc::new(Access { base, options }),
            timeout: interval.clamp(TIMEOUT_MIN, TIMEOUT_MAX),
            server: Arc::default(),
        }
    }

    /// Creates a client for the URL of the argument `name`, and reports if that is not valid.
    pub fn checked(
        body: &mut Body<'_>,
        name: &str,
        url: &str,
        options: HttpClientOptions,
        interval: Duration,
    ) -> Self {
        checked_url(body, name, url);
        if url.is_empty() && body.has(name) {
            body.error_at(name, "must not be empty");
        } else if url.contains(['?', '#']) {
            body.error_at(
                name,
                "must end before \"?\" or \"#\", because paths are added to it",
            );
        }
        Client::new(url, options, interval)
    }

    /// Sends a GET request. The reply may have any status.
    pub fn get<'a>(&'a self, path: &'a str) -> BoxFuture<'a, anyhow::Result<Reply>> {
        self.send(Method::GET, path, Bytes::new())
    }

    /// Sends a request that may be repeated. The reply may have any status.
    pub fn send<'a>(
        &'a self,
        method: Method,
        path: &'a str,
        yaml: Bytes,
    ) -> BoxFuture<'a, anyhow::Result<Reply>> {
        Box::pin(async move {
            let _permit = self.server().requests.acquire().await?;
            self.repeat(method, path, yaml, self.timeout).await
        })
    }

    /// Sends GET requests side by side, and returns the replies in the same order.
    pub(crate) async fn all(&self, paths: &[String]) -> anyhow::Result<Vec<Reply>> {
        let mut tasks = Vec::new();
        for path in paths {
            let (client, path) = (self.clone(), path.clone());
            let task = alloy_system::spawn(async move { client.get(&path).await });
            tasks.push(AbortOnDropHandle::new(task));
        }
        let mut replies = Vec::new();
        for task in tasks {
            replies.push(task.await??);
        }
        Ok(replies)
    }

    /// Sends a query that the server may hold for `wait`. Returns `None` if it holds too many already.
    pub(crate) async fn block(&self, path: &str, wait: Duration) -> Option<anyhow::Result<Reply>> {
        let _permit = self.server().blocking.try_acquire().ok()?;
        Some(
            self.repeat(Method::GET, path, Bytes::new(), wait + self.timeout)
                .await,
        )
    }

    /// Sends a request, and repeats it after the pauses that a rate limit asks for.
    async fn repeat(
        &self,
        method: Method,
        path: &str,
        yaml: Bytes,
        timeout: Duration,
    ) -> anyhow::Result<Reply> {
        let (server, base) = (self.server(), &self.access.base);
        let url = format!("{base}{path}");
        let shown = url.split('?').next().unwrap_or_default();
        let mut request = Request::new(yaml);
        *request.uri_mut() = parse_url(&url).map_err(anyhow::Error::msg)?;
        *request.method_mut() = method;
        let gzip = HeaderValue::from_static("gzip");
        request.headers_mut().insert(header::ACCEPT_ENCODING, gzip);
        if !request.body().is_empty() {
            let kind = HeaderValue::from_static("application/yaml");
            request.headers_mut().insert(header::CONTENT_TYPE, kind);
        }
        let mut repeats = 0;
        loop {
            let pause = server.resume_at().duration_since(Instant::now());
            ensure!(
                pause <= self.timeout,
                "{} has asked for a pause (status 429 or 503), which is not over",
                ShownUrl(base)
            );
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
            let reply = tokio::time::timeout(timeout, server.ask(request.clone(), shown))
                .await
                .unwrap_or_else(|_| Err(anyhow!("no complete answer within {timeout:?}")))
                .with_context(|| format!("cannot ask {shown}"))?;
            let Some(pause) = asked_pause(&reply, repeats) else {
                return Ok(reply);
            };
            server.pause(pause);
            if repeats == REPEATS_MAX {
                return Err(reply.refusal());
            }
            repeats += 1;
        }
    }

    fn server(&self) -> &Server {
        self.server.get_or_init(|| Server::shared(&self.access))
    }
}

impl Server {
    fn shared(access: &Arc<Access>) -> Arc<Server> {
        static SERVERS: Mutex<Vec<Weak<Server>>> = Mutex::new(Vec::new());
        let mut servers = SERVERS.lock().unwrap_or_else(PoisonError::into_inner);
        servers.retain(|server| server.strong_count() > 0);
        let mut known = servers.iter().filter_map(Weak::upgrade);
        if let Some(server) = known.find(|server| server.access == *access) {
            return server;
        }
        let server = Arc::new(Server {
            access: access.clone(),
            http: HttpClient::new(&access.options),
            requests: Semaphore::new(REQUESTS_MAX),
            blocking: Semaphore::new(BLOCKING_MAX),
            resume_at: Mutex::new(Instant::now()),
        });
        servers.push(Arc::downgrade(&server));
        server
    }

    async fn ask(&self, request: Request<Bytes>, shown: &str) -> anyhow::Result<Reply> {
        let mut response = self.http.send(request).await?;
        let (status, headers) = (response.status(), std::mem::take(response.headers_mut()));
        let mut body = read(response, REPLY_BYTES_MAX).await?;
        let encoding = headers.get(header::CONTENT_ENCODING);
        let is_gzip = encoding.is_some_and(|name| name.as_bytes().eq_ignore_ascii_case(b"gzip"));
        if is_gzip && !body.is_empty() {
            body = long_work(|| unpack(body, Compression::Gzip, REPLY_BYTES_MAX))?;
        }
        Ok(Reply::new(shown, status, headers, body))
    }

    fn pause(&self, pause: Duration) {
        let mut resume_at = self.resume_at();
        *resume_at = (Instant::now() + pause).max(*resume_at);
    }

    fn resume_at(&self) -> MutexGuard<'_, Instant> {
        self.resume_at
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the pause that a reply asks for. Without `Retry-After`, it doubles with each repeat.
fn asked_pause(reply: &Reply, repeats: u32) -> Option<Duration> {
    let given = reply.retry_after();
    let pause = match reply.status() {
        _ if reply.is_health_report() => return None,
        StatusCode::TOO_MANY_REQUESTS => given.unwrap_or(Duration::from_secs(1 << repeats)),
        StatusCode::SERVICE_UNAVAILABLE => given?,
        _ => return None,
    };
    Some(pause.clamp(Duration::from_secs(1), RETRY_AFTER_MAX))
}
