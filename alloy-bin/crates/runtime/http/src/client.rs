//! The HTTP client: sends requests with headers and authorization, and follows redirects.

use std::borrow::Cow;
use std::sync::Arc;

use alloy_config::{ShownUrl, check_url};
use alloy_system::BoxFuture;
use anyhow::{Context, bail};
use bytes::Bytes;
use http::uri::Scheme;
use http::{
    HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode, Uri, Version, header,
};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::body::Incoming;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::aws::Signer;
use super::credentials::Authorizer;
use super::download::{Answer, Download};
use super::names::Names;
use super::options::HttpClientOptions;
use super::redirect::{REDIRECTS_MAX, is_same_origin, location, remove_secret_headers, resolve};
use super::repeat::Repeat;
use super::round_robin::RoundRobin;
use super::stream::Stream;
use super::transport::{Begun, Transport};

/// The `User-Agent` of every request.
pub(super) static USER_AGENT: HeaderValue =
    HeaderValue::from_static(concat!("alloy-bin/", env!("CARGO_PKG_VERSION")));

/// The size of a buffer that holds the request of most scrapes.
const REQUEST_BYTES: usize = 640;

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
    /// True if requests need nothing but their headers, and none of these changes how the connection is used.
    has_plain_requests: bool,
}

/// The headers that a caller gives to [`HttpClient::download`].
type Headers = Vec<(HeaderName, HeaderValue)>;

/// The bytes of a GET request without credentials, or nothing if only hyper can send it.
pub struct KeptRequest(Option<Box<[u8]>>);

/// The part of a first request that is done before [`HttpClient::send_and_follow`] is called.
#[derive(Default)]
struct Start {
    /// The response, and the credentials of its request.
    answered: Option<(Response<Incoming>, Option<HeaderValue>)>,
    /// A connection to the server.
    opened: Option<Stream>,
}

impl HttpClient {
    /// Creates a client. Files are read and connections are opened only when needed.
    pub fn new(options: &HttpClientOptions) -> Self {
        let connection = &options.connection;
        let is_for_connection = |name: &HeaderName| {
            matches!(
                name.as_str(),
                "connection" | "content-length" | "transfer-encoding"
            )
        };
        HttpClient(Arc::new(Client {
            has_plain_requests: options.aws.is_none()
                && !connection.round_robin
                && !options.headers.keys().any(is_for_connection),
            transport: Transport::new(connection),
            round_robin: connection
                .round_robin
                .then(|| Box::new(RoundRobin::new(connection, Names::system()))),
            authorizer: Authorizer::new(options),
            signer: options
                .aws
                .as_ref()
                .map(|aws| Signer::new(aws, &options.connection)),
            headers: options.headers.clone(),
            follow_redirects: options.follow_redirects,
        }))
    }

    /// Returns the region that requests are signed for. It may come from the environment.
    pub fn aws_region(&self) -> BoxFuture<'_, anyhow::Result<String>> {
        // Without the box, the caller's crate would compile its own copy of the whole client.
        Box::pin(async {
            let signer = self.0.signer.as_ref();
            signer.context("requests are not signed")?.region().await
        })
    }

    /// Sends the request and returns the response's head; the caller still has to read the body.
    /// There is no timeout.
    ///
    /// A request that changes nothing is sent again if its kept connection is closed at that moment. Any request is sent
    /// again if the server refuses credentials that have just been replaced in their file.
    ///
    /// Redirects are followed with the same method and body, as RFC 9110 (section 15.4) prefers for
    /// all but 303. So a push to an endpoint that has moved arrives. Configured headers and
    /// credentials are sent only to the first origin.
    pub async fn send(&self, request: Request<Bytes>) -> anyhow::Result<Response<Incoming>> {
        self.send_boxed(request, Start::default()).await
    }

    /// Encodes a GET request that will be sent often.
    pub fn keep_request(&self, url: &Uri, headers: &Headers) -> KeptRequest {
        let client = &*self.0;
        let is_plain = client.has_plain_requests && client.transport.can_download(url);
        KeptRequest(is_plain.then(|| client.encode_get(url, headers).into()))
    }

    /// Does the same as [`HttpClient::send`] for a GET request, and takes far less CPU time for usual responses. `kept` is
    /// this client's request for `url` and `headers`.
    pub fn download<'a>(
        &'a self,
        url: &'a Uri,
        headers: &'a (dyn Fn() -> anyhow::Result<Headers> + Sync),
        kept: &'a KeptRequest,
    ) -> BoxFuture<'a, anyhow::Result<Download>> {
        Box::pin(async move {
            let rest = match &kept.0 {
                None => self.download_with_hyper(url, headers()?, Start::default()),
                Some(request) => {
                    let credentials = match self.0.authorizer {
                        Authorizer::None => None,
                        // The box keeps the futures of all other requests small.
                        _ => Box::pin(self.0.authorizer.value()).await?,
                    };
                    let request = with_credentials(request, credentials.as_ref());
                    let begun = self.0.transport.download(url, &request).await?;
                    let mut start = Start::default();
                    match begun {
                        Begun::Answered(Answer::Usual(download)) => return Ok(download),
                        Begun::Answered(Answer::Unusual(response)) => {
                            start.answered = Some((response, credentials));
                        }
                        Begun::ForPool(opened) => start.opened = opened,
                    }
                    self.download_with_hyper(url, headers()?, start)
                }
            };
            rest.await.map(Download::of)
        })
    }

    fn download_with_hyper(
        &self,
        url: &Uri,
        headers: Headers,
        start: Start,
    ) -> BoxFuture<'_, anyhow::Result<Response<Incoming>>> {
        let mut request = Request::new(Bytes::new());
        *request.uri_mut() = url.clone();
        request.headers_mut().extend(headers);
        self.send_boxed(request, start)
    }

    fn send_boxed(
        &self,
        request: Request<Bytes>,
        start: Start,
    ) -> BoxFuture<'_, anyhow::Result<Response<Incoming>>> {
        Box::pin(self.send_and_follow(request, start))
    }

    async fn send_and_follow(
        &self,
        request: Request<Bytes>,
        mut start: Start,
    ) -> anyhow::Result<Response<Incoming>> {
        let client = &*self.0;
        let (mut parts, body) = request.into_parts();
        parts
            .headers
            .entry(header::USER_AGENT)
            .or_insert_with(|| USER_AGENT.clone());
        let first = parts.uri.clone();
        let (mut redirects, mut is_repeated) = (0, false);
        while redirects <= REDIRECTS_MAX {
            let is_trusted = redirects == 0 || is_same_origin(&first, &parts.uri);
            let (answered, credentials) = match start.answered.take() {
                Some((response, credentials)) => (Some(response), credentials),
                None if is_trusted => (None, client.authorizer.value().await?),
                None => (None, None),
            };
            let mut hop = Request::from_parts(parts.clone(), ());
            if is_trusted {
                hop.headers_mut().extend(client.headers.clone());
                hop.headers_mut().extend(
                    credentials
                        .clone()
                        .map(|value| (header::AUTHORIZATION, value)),
                );
            } else {
                remove_secret_headers(hop.headers_mut());
            }
            let signer = client.signer.as_ref().filter(|_| is_trusted);
            if let Some(signer) = signer {
                signer.sign(&mut hop, &body).await?;
            }
            let (head, ()) = hop.into_parts();
            let make = || Request::from_parts(head.clone(), Full::new(body.clone()));
            let repeat = Repeat::of(&parts.method);
            let balanced = client
                .round_robin
                .as_ref()
                .and_then(|all| Some((all, all.name_of(&parts.uri)?)));
            let mut response = match (answered, balanced) {
                (Some(response), _) => response,
                // The box keeps the futures of all other requests small.
                (None, Some((all, name))) => Box::pin(all.request(name, repeat, make)).await?,
                (None, None) => {
                    let opened = start.opened.take();
                    client.transport.request_with(opened, repeat, make).await?
                }
            };
            super::retry_after::note(&response);
            if redirects > 0 {
                response.extensions_mut().insert(Redirected);
            }
            if let Some(value) = credentials {
                let is_refused = matches!(
                    response.status(),
                    StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN
                );
                if is_refused && !is_repeated && client.authorizer.has_replaced(&value).await {
                    is_repeated = true;
                    continue;
                }
                let client = self.clone();
                let used = UsedCredentials { client, value };
                if response.status() == StatusCode::UNAUTHORIZED {
                    used.refused().await;
                } else if parts.version == Version::HTTP_2 {
                    // gRPC refuses credentials at the end of the response.
                    response.extensions_mut().insert(used);
                }
            }
            if let Some(signer) = signer.filter(|_| response.status() == StatusCode::FORBIDDEN) {
                signer.refused().await;
            }
            match location(&response, &parts.method).filter(|_| client.follow_redirects) {
                None => return Ok(response),
                Some(location) => {
                    parts.uri = resolve(&parts.uri, location).context("a redirect leads nowhere")?
                }
            }
            redirects += 1;
        }
        bail!("stopped after {REDIRECTS_MAX} redirects")
    }
}

impl Client {
    /// Returns the bytes of a GET request, with the headers that [`HttpClient::send`] would give it apart from credentials.
    fn encode_get(&self, url: &Uri, headers: &Headers) -> Vec<u8> {
        let mut request = Vec::with_capacity(REQUEST_BYTES);
        let mut add = |parts: &[&[u8]]| {
            for part in parts {
                request.extend_from_slice(part);
            }
        };
        add(&[b"GET ", url.path().as_bytes()]);
        if let Some(query) = url.query() {
            add(&[b"?", query.as_bytes()]);
        }
        add(&[b" HTTP/1.1\r\n"]);
        if !self.headers.contains_key(header::HOST) {
            add(&[b"host: ", url.host().unwrap_or_default().as_bytes()]);
            let default_port = if url.scheme() == Some(&Scheme::HTTPS) {
                443
            } else {
                80
            };
            if let Some(port) = url.port().filter(|port| *port != default_port) {
                add(&[b":", port.as_str().as_bytes()]);
            }
            add(&[b"\r\n"]);
        }
        let user_agent = header::USER_AGENT;
        let has_credentials = !matches!(self.authorizer, Authorizer::None);
        let given = headers.iter().map(|(name, value)| (name, value));
        let all = given
            .chain([(&user_agent, &USER_AGENT)])
            .filter(|(name, _)| !self.headers.contains_key(*name))
            .chain(&self.headers)
            .filter(|(name, _)| !has_credentials || **name != header::AUTHORIZATION);
        for (name, value) in all {
            add(&[name.as_ref(), b": ", value.as_bytes(), b"\r\n"]);
        }
        add(&[b"\r\n"]);
        request
    }
}

/// Adds the `Authorization` header before the empty line that ends a request.
fn with_credentials<'r>(request: &'r [u8], credentials: Option<&HeaderValue>) -> Cow<'r, [u8]> {
    let Some(value) = credentials else {
        return request.into();
    };
    let head = &request[..request.len() - "\r\n".len()];
    let parts = [head, b"authorization: ", value.as_bytes(), b"\r\n\r\n"];
    parts.concat().into()
}

/// The `Authorization` header of a request, and the client that has sent it.
#[derive(Clone)]
pub(super) struct UsedCredentials {
    client: HttpClient,
    value: HeaderValue,
}

impl UsedCredentials {
    /// Reports that the server has refused them, so that a token is renewed.
    pub(super) async fn refused(&self) {
        self.client.0.authorizer.refused(&self.value).await;
    }
}

/// The mark of a response that comes from another URL than that of the request.
#[derive(Clone)]
struct Redirected;

/// Returns true if the client has followed a redirect to get this response.
pub fn is_redirected(response: &Response<Incoming>) -> bool {
    response.extensions().get::<Redirected>().is_some()
}

/// Parses the URL of a server: `http` or `https`, with a host. The error is human-readable and
/// contains no secret.
pub fn parse_url(url: &str) -> Result<Uri, String> {
    check_url(url)?;
    let shown = || format!("{:?}", ShownUrl(url).to_string());
    let parsed: Option<Uri> = url.parse().ok();
    let Some(uri) = parsed.filter(|uri| matches!(uri.scheme_str(), Some("http" | "https"))) else {
        let advice = match url.contains("://") {
            true => "is not a URL such as \"https://host:9090/path\"",
            false => "has no scheme: write \"http://\" or \"https://\" in front of it",
        };
        return Err(format!("{} {advice}", shown()));
    };
    if uri
        .authority()
        .is_some_and(|all| all.as_str().contains('@'))
    {
        return Err(
            "this URL cannot have a user and a password: put them into basic_auth".to_owned(),
        );
    }
    Ok(uri)
}

/// Reads the body. Fails if it is longer than `bytes_max`.
pub async fn read(response: Response<Incoming>, bytes_max: usize) -> anyhow::Result<Bytes> {
    match Limited::new(response.into_body(), bytes_max)
        .collect()
        .await
    {
        Ok(body) => Ok(body.to_bytes()),
        Err(error) if error.is::<LengthLimitError>() => {
            bail!("the answer is larger than {bytes_max} bytes")
        }
        Err(error) => Err(anyhow::Error::from_boxed(error).context("the answer was broken off")),
    }
}

/// Percent-encodes the characters that are not allowed in a query or a form.
pub fn escape(text: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'_')
        .remove(b'.')
        .remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}
