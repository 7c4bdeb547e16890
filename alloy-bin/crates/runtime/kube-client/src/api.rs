//! Requests to an API server, and the resources that components share for it.

use std::any::{Any, TypeId};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode, Uri, header};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::sync::watch;

use super::access::{Access, ResolvedAccess};
use super::list_reply::ListReply;
use super::object::{Object, Selection};
use super::store::Store;
use super::watcher::random_part;
use alloy_config::with_shown_urls;
use alloy_http::{HttpClient, read};

/// The timeout for the head of a response, for the next bytes of a list, and for [`Api::get`].
pub(super) const PATIENCE: Duration = Duration::from_secs(60);
/// The total time that one request waits because a busy server asks for it. If the server asks for
/// more, the caller gets an error.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(30);
/// The maximum size of a response that is read as a whole.
const WHOLE_BYTES_MAX: usize = 256 << 20;
/// The maximum number of bytes that are read of an error response.
const STATUS_BYTES_MAX: usize = 64 << 10;
/// The maximum length of a line; a longer one ends the stream. An object has at most 1.5 MiB, and
/// the lines of a container are cut before they are passed on.
const LINE_BYTES_MAX: usize = 16 << 20;

/// The connections to one API server.
pub struct Api {
    access: Access,
    server: Uri,
    namespace: Option<String>,
    /// The client for lists and watches. There are few of them, and they share one connection if
    /// the server supports HTTP/2.
    client: HttpClient,
    /// The client for streams whose reader may have to pause. Each stream has its own connection,
    /// so that none blocks another.
    streams: HttpClient,
    stores: Mutex<HashMap<(TypeId, Selection), Weak<dyn Any + Send + Sync>>>,
    changes: watch::Sender<()>,
}

/// The reason why a request has failed.
#[derive(Debug, thiserror::Error)]
pub enum Problem {
    /// The server returned an error. The object may not exist any more, or a watch can't be
    /// continued: 404 and 410 among others.
    #[error("the API server says {code}: {message}")]
    Status {
        /// The HTTP status code.
        code: u16,
        /// The message of the server.
        message: String,
    },
    /// There was no valid response.
    #[error("{0:#}")]
    NoAnswer(anyhow::Error),
}

/// The cause of a [`Problem::NoAnswer`] after a timeout.
#[derive(Debug, thiserror::Error)]
#[error("the API server has not answered within {:?}", PATIENCE)]
struct TooLate;

/// The body of an error response.
#[derive(Debug, Deserialize, Default)]
#[serde(default)]
pub(super) struct Status {
    pub(super) code: u16,
    pub(super) message: String,
}

impl Api {
    /// Returns the instance that all components with the same access share.
    pub fn shared(access: &Access) -> anyhow::Result<Arc<Api>> {
        static APIS: Mutex<Vec<Weak<Api>>> = Mutex::new(Vec::new());
        let mut apis = APIS.lock().unwrap_or_else(PoisonError::into_inner);
        apis.retain(|api| api.strong_count() > 0);
        if let Some(api) = apis
            .iter()
            .filter_map(Weak::upgrade)
            .find(|api| api.access == *access)
        {
            return Ok(api);
        }
        let ResolvedAccess {
            server,
            http,
            namespace,
        } = access.find()?;
        let api = Arc::new(Api {
            access: access.clone(),
            server,
            namespace,
            client: HttpClient::new(&http.clone().watching()),
            streams: HttpClient::new(&http.watching().without_http2()),
            stores: Mutex::default(),
            changes: watch::Sender::new(()),
        });
        apis.push(Arc::downgrade(&api));
        Ok(api)
    }

    /// Returns the namespace in which the agent itself runs, if it is a pod.
    pub fn namespace(&self) -> Option<&str> {
        self.namespace.as_deref()
    }

    /// Returns a store with the selected objects. They are watched as long as somebody holds the
    /// store.
    pub fn store<T: Object>(self: &Arc<Self>, selection: Selection) -> Arc<Store<T>> {
        let mut stores = self.stores();
        stores.retain(|_, store| store.strong_count() > 0);
        let key = (TypeId::of::<T>(), selection.clone());
        let known = stores.get(&key).and_then(Weak::upgrade);
        known
            .and_then(|store| store.downcast().ok())
            .unwrap_or_else(|| {
                let store = Arc::new(Store::<T>::start(self, selection));
                let weak: Weak<Store<T>> = Arc::downgrade(&store);
                stores.insert(key, weak);
                store
            })
    }

    /// Returns a receiver that is notified when an object in one of the stores changes, or the
    /// state of a store.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    /// Notifies the receivers of [`Api::changes`].
    pub fn handle_change(&self) {
        self.changes.send_replace(());
    }

    /// Sends a request and returns the whole response.
    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Problem> {
        let whole = async {
            let response = self.request(&self.client, path, HeaderMap::new()).await?;
            read(response, WHOLE_BYTES_MAX)
                .await
                .map_err(Problem::NoAnswer)
        };
        let body = tokio::time::timeout(PATIENCE, whole)
            .await
            .unwrap_or_else(|_| Err(Problem::too_late()))?;
        serde_json::from_slice(&body).map_err(|error| Problem::NoAnswer(error.into()))
    }

    /// Sends a request for a list, which may come compressed. The reader must not pause for long.
    pub(super) async fn list(&self, path: &str) -> Result<ListReply, Problem> {
        let mut headers = HeaderMap::new();
        headers.insert(header::ACCEPT_ENCODING, HeaderValue::from_static("gzip"));
        tokio::time::timeout(PATIENCE, self.request(&self.client, path, headers))
            .await
            .unwrap_or_else(|_| Err(Problem::too_late()))
            .map(ListReply::new)
    }

    /// Sends a request whose response is read line by line. The reader must not pause for long.
    pub(super) async fn watch(&self, path: &str) -> Result<Lines, Problem> {
        self.lines(&self.client, path).await
    }

    /// Sends a request whose response is read line by line. The reader may pause.
    pub async fn stream(&self, path: &str) -> Result<Lines, Problem> {
        self.lines(&self.streams, path).await
    }

    async fn lines(&self, client: &HttpClient, path: &str) -> Result<Lines, Problem> {
        let response =
            tokio::time::timeout(PATIENCE, self.request(client, path, HeaderMap::new())).await;
        let response = response.unwrap_or_else(|_| Err(Problem::too_late()))?;
        Ok(Lines {
            body: response.into_body(),
            buffer: BytesMut::new(),
            searched: 0,
            is_over: false,
            peeked: None,
        })
    }

    async fn request(
        &self,
        client: &HttpClient,
        path: &str,
        headers: HeaderMap,
    ) -> Result<Response<Incoming>, Problem> {
        let base = self.server.to_string();
        let uri: Uri = format!("{}{path}", base.trim_end_matches('/'))
            .parse()
            .map_err(|error: http::uri::InvalidUri| Problem::NoAnswer(error.into()))?;
        let mut waited = Duration::ZERO;
        loop {
            let mut request = Request::new(Bytes::new());
            *request.uri_mut() = uri.clone();
            *request.headers_mut() = headers.clone();
            request.headers_mut().insert(
                header::ACCEPT,
                HeaderValue::from_static("application/json, */*"),
            );
            let response = client.send(request).await.map_err(Problem::NoAnswer)?;
            if response.status().is_success() {
                return Ok(response);
            }
            let (code, pause) = (
                response.status().as_u16(),
                retry_after(response.status(), response.headers()),
            );
            let body = read(response, STATUS_BYTES_MAX).await.unwrap_or_default();
            if let Some(pause) =
                pause.filter(|pause| waited.saturating_add(*pause) <= RETRY_AFTER_MAX)
            {
                // Agents that were turned away together must not return together.
                let pause = (pause + random_part(pause)).min(RETRY_AFTER_MAX - waited);
                tokio::time::sleep(pause).await;
                waited += pause;
                continue;
            }
            let status: Status = serde_json::from_slice(&body).unwrap_or_default();
            let text = || {
                let text = String::from_utf8_lossy(&body[..body.len().min(200)]);
                with_shown_urls(text.trim()).into_owned()
            };
            let is_unknown_kind =
                code == 404 && path.starts_with("/apis/") && status.message.is_empty();
            let message = if is_unknown_kind {
                "it does not know this kind of resource; install its CustomResourceDefinition"
                    .to_owned()
            } else if status.message.is_empty() {
                text()
            } else {
                status.message
            };
            return Err(Problem::Status { code, message });
        }
    }

    fn stores(&self) -> MutexGuard<'_, HashMap<(TypeId, Selection), Weak<dyn Any + Send + Sync>>> {
        self.stores.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Problem {
    /// Returns the status code, if the server sent one.
    pub fn code(&self) -> Option<u16> {
        match self {
            Problem::Status { code, .. } => Some(*code),
            Problem::NoAnswer(_) => None,
        }
    }

    /// Returns true if the server has refused the request, for example because the agent has no right or a CRD is missing.
    /// Unlike an outage, a refusal does not end by itself.
    pub(super) fn is_refusal(&self) -> bool {
        // 408 and 429 mean that the server is busy, and 410 asks for a new list.
        self.code()
            .is_some_and(|code| matches!(code, 400..500) && !matches!(code, 408 | 410 | 429))
    }

    /// Returns true if the server has not answered in time.
    pub(super) fn is_too_late(&self) -> bool {
        matches!(self, Problem::NoAnswer(error) if error.is::<TooLate>())
    }

    fn too_late() -> Self {
        Problem::NoAnswer(TooLate.into())
    }
}

/// Returns the time for which a busy server asks clients to wait.
fn retry_after(status: StatusCode, headers: &HeaderMap) -> Option<Duration> {
    if status != StatusCode::TOO_MANY_REQUESTS && !status.is_server_error() {
        return None;
    }
    // The server also asks for patience with a version that it may never reach.
    if status == StatusCode::GATEWAY_TIMEOUT {
        return None;
    }
    let pause = alloy_http::retry_after(headers)?;
    // A value of zero would mean a retry without a pause.
    Some(pause.max(Duration::from_secs(1)))
}

/// A response that is read line by line.
pub struct Lines {
    body: Incoming,
    buffer: BytesMut,
    /// The number of bytes at the start of the buffer that contain no line break.
    searched: usize,
    is_over: bool,
    /// The next line, if it has already left the buffer.
    peeked: Option<Bytes>,
}

impl Lines {
    /// Returns the next line without its line break, or `None` after the last line. Text after the
    /// last line break counts as a line if the response was complete. This function is cancel-safe.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Problem> {
        loop {
            if let Some(line) = self.ready() {
                return Ok(Some(line));
            }
            if self.is_over {
                self.searched = 0;
                let rest = self.buffer.split().freeze();
                return Ok((!rest.is_empty()).then_some(rest));
            }
            match self.body.frame().await {
                None => self.is_over = true,
                Some(Ok(frame)) => self
                    .buffer
                    .extend_from_slice(frame.data_ref().unwrap_or(&Bytes::new())),
                Some(Err(error)) => return Err(Problem::NoAnswer(error.into())),
            }
            if self.buffer.len() > LINE_BYTES_MAX {
                return Err(Problem::NoAnswer(anyhow::anyhow!(
                    "a line is longer than {LINE_BYTES_MAX} bytes"
                )));
            }
        }
    }

    /// Works like [`Lines::next`], but the next call returns the line again.
    pub async fn peek(&mut self) -> Result<Option<Bytes>, Problem> {
        self.peeked = self.next().await?;
        Ok(self.peeked.clone())
    }

    /// Returns the next line if it was already received.
    pub fn ready(&mut self) -> Option<Bytes> {
        if self.peeked.is_some() {
            return self.peeked.take();
        }
        let Some(end) = memchr::memchr(b'\n', &self.buffer[self.searched..]) else {
            self.searched = self.buffer.len();
            return None;
        };
        let line = self.buffer.split_to(self.searched + end + 1).freeze();
        self.searched = 0;
        Some(line.slice(..line.len() - 1))
    }
}
