//! The gRPC client. It makes unary calls: one message is sent, and one comes back.
//!
//! A request goes through an [`HttpClient`](crate::HttpClient) that speaks HTTP/2, and [`Reply::read`] reads its
//! response. [`call`] does both on a connection that the caller has opened.
//!
//! Source: <https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md>.

use std::time::Duration;

use anyhow::{Context, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Request, Response, Version, header, response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use percent_encoding::percent_decode_str;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::JoinSet;

use super::client::UsedCredentials;

/// The status code for credentials that are refused.
const UNAUTHENTICATED: u32 = 16;
/// The prefix of a message: one byte that marks compression, and four with the length.
const PREFIX_BYTES: usize = 5;

/// Returns a request with an uncompressed message. The URL ends with `/SERVICE/METHOD`.
pub fn request(url: &str, message: &[u8]) -> anyhow::Result<Request<Bytes>> {
    let length = u32::try_from(message.len()).context("the message is too long for gRPC")?;
    let body = [&[0][..], &length.to_be_bytes(), message].concat();
    let mut request = Request::post(url).body(Bytes::from(body))?;
    prepare(&mut request, None);
    Ok(request)
}

/// Sets the version and the headers of a `POST` request whose body is a message with its prefix. `encoding` names
/// the compression of the message.
pub fn prepare(request: &mut Request<Bytes>, encoding: Option<&'static str>) {
    *request.version_mut() = Version::HTTP_2;
    let headers = request.headers_mut();
    if let Some(encoding) = encoding {
        headers.insert("grpc-encoding", HeaderValue::from_static(encoding));
    }
    headers.insert(
        header::CONTENT_TYPE,
        HeaderValue::from_static("application/grpc"),
    );
    headers.insert(header::TE, HeaderValue::from_static("trailers"));
}

/// Tells the server after which time the client gives up, so that it stops its work too.
pub fn set_timeout(request: &mut Request<Bytes>, timeout: Duration) {
    // The number has at most eight digits.
    const NUMBER_MAX: u128 = 99_999_999;
    let text = match timeout.as_millis() {
        millis @ ..=NUMBER_MAX => format!("{}m", millis.max(1)),
        millis => format!("{}S", (millis / 1000).min(NUMBER_MAX)),
    };
    if let Ok(value) = HeaderValue::from_bytes(text.as_bytes()) {
        request.headers_mut().insert("grpc-timeout", value);
    }
}

/// Makes one call on a new connection, and closes it. There is no timeout. Fails if the HTTP status is not a success,
/// or if the reply has more than `bytes_max` bytes.
pub async fn call(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    request: Request<Bytes>,
    bytes_max: usize,
) -> anyhow::Result<Reply> {
    let mut builder = http2::Builder::new(TokioExecutor::new());
    let (mut sender, connection) = builder
        .timer(TokioTimer::new())
        .handshake(TokioIo::new(stream))
        .await?;
    // The set ends the task of the connection when it is dropped.
    let mut tasks = JoinSet::new();
    tasks.spawn(alloy_system::inherit(connection));
    let response = sender
        .send_request(request.map(Full::new))
        .await
        .context("no answer")?;
    ensure!(
        response.status().is_success(),
        "the server answers with the HTTP status {}",
        response.status()
    );
    Reply::read(response, bytes_max).await
}

/// The whole response to a call. It may come from a proxy that knows nothing of gRPC.
#[derive(Debug)]
pub struct Reply {
    head: response::Parts,
    body: Bytes,
    trailers: HeaderMap,
}

/// The treatment of the bytes of a body that exceed the limit.
#[derive(PartialEq)]
enum Excess {
    Fails,
    IsSkipped,
}

impl Reply {
    /// Reads a response up to its trailers. Fails if its body has more than `bytes_max` bytes.
    pub async fn read(response: Response<Incoming>, bytes_max: usize) -> anyhow::Result<Reply> {
        Reply::collect(response, bytes_max, Excess::Fails).await
    }

    /// Reads a response up to its trailers, and keeps the first `bytes_max` bytes of its body.
    pub async fn read_beginning(
        response: Response<Incoming>,
        bytes_max: usize,
    ) -> anyhow::Result<Reply> {
        Reply::collect(response, bytes_max, Excess::IsSkipped).await
    }

    async fn collect(
        response: Response<Incoming>,
        bytes_max: usize,
        excess: Excess,
    ) -> anyhow::Result<Reply> {
        let (mut head, mut frames) = response.into_parts();
        let mut body = Vec::new();
        let mut trailers = HeaderMap::new();
        while let Some(frame) = frames.frame().await {
            match frame?.into_data() {
                Ok(data) => {
                    let room = bytes_max - body.len();
                    let is_allowed = data.len() <= room || excess == Excess::IsSkipped;
                    ensure!(is_allowed, "length limit exceeded");
                    body.extend_from_slice(&data[..data.len().min(room)]);
                }
                Err(frame) => trailers.extend(frame.into_trailers().unwrap_or_default()),
            }
        }
        let credentials = head.extensions.remove::<UsedCredentials>();
        let reply = Reply {
            head,
            body: body.into(),
            trailers,
        };
        if let Some(credentials) = credentials.filter(|_| reply.code() == Some(UNAUTHENTICATED)) {
            credentials.refused().await;
        }
        Ok(reply)
    }

    /// Returns the HTTP status and the headers.
    pub fn head(&self) -> &response::Parts {
        &self.head
    }

    /// Returns the body as it was received.
    pub fn body(&self) -> &[u8] {
        &self.body
    }

    /// Returns the message without its prefix, if there is one. Requests accept no compression, so it is plain.
    pub fn message(&self) -> Option<&[u8]> {
        self.body.get(PREFIX_BYTES..)
    }

    /// Returns the gRPC status code, which is 0 for success. `None`: the response is not one of gRPC.
    pub fn code(&self) -> Option<u32> {
        self.field("grpc-status")?.parse().ok()
    }

    /// Returns the description of the status, or an empty string.
    pub fn description(&self) -> String {
        percent_decode_str(self.field("grpc-message").unwrap_or_default())
            .decode_utf8_lossy()
            .into_owned()
    }

    /// Returns the details of the status: an encoded `google.rpc.Status`.
    pub fn details(&self) -> Option<Vec<u8>> {
        let text = self.field("grpc-status-details-bin")?;
        STANDARD_NO_PAD
            .decode(text)
            .or_else(|_| STANDARD.decode(text))
            .ok()
    }

    /// Returns a trailer. A response without a message has its trailers in the head.
    fn field(&self, name: &str) -> Option<&str> {
        self.trailers
            .get(name)
            .or_else(|| self.head.headers.get(name))?
            .to_str()
            .ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Calls a server in memory that checks the request, and answers with this head. If there is a body, the status 0
    /// follows it.
    async fn call_server(head: response::Builder, body: &'static [u8]) -> anyhow::Result<Reply> {
        let (client, server) = tokio::io::duplex(4096);
        let answer = async |request: Request<h2::RecvStream>,
                            mut respond: h2::server::SendResponse<Bytes>| {
            assert_eq!(
                (request.method().as_str(), request.uri().path()),
                ("POST", "/a.B/C")
            );
            assert_eq!(request.headers()["content-type"], "application/grpc");
            assert_eq!(request.headers()["te"], "trailers");
            assert_eq!(
                request.into_body().data().await.unwrap().unwrap(),
                &b"\0\0\0\0\x04ping"[..]
            );
            let mut stream = respond
                .send_response(head.body(()).unwrap(), body.is_empty())
                .unwrap();
            if !body.is_empty() {
                stream.send_data(Bytes::from_static(body), false).unwrap();
                let status = (
                    header::HeaderName::from_static("grpc-status"),
                    HeaderValue::from(0),
                );
                stream
                    .send_trailers(HeaderMap::from_iter([status]))
                    .unwrap();
            }
        };
        let serve = async {
            let mut connection = h2::server::handshake(server).await.unwrap();
            let (request, respond) = connection.accept().await.unwrap().unwrap();
            tokio::join!(answer(request, respond), connection.accept());
        };
        tokio::join!(
            call(client, request("http://server/a.B/C", b"ping").unwrap(), 9),
            serve
        )
        .0
    }

    #[tokio::test]
    async fn a_reply_has_its_message_and_the_status_of_its_trailers() {
        let reply = call_server(Response::builder(), b"\0\0\0\0\x04pong")
            .await
            .unwrap();
        assert_eq!(
            (reply.code(), reply.message()),
            (Some(0), Some(&b"pong"[..]))
        );
    }

    #[tokio::test]
    async fn a_reply_without_a_message_has_its_status_in_the_head() {
        for details in ["CA4", "CA4="] {
            let head = Response::builder()
                .header("grpc-status", "14")
                .header("grpc-message", "100%25 full")
                .header("grpc-status-details-bin", details);
            let reply = call_server(head, b"").await.unwrap();
            assert_eq!((reply.code(), reply.message()), (Some(14), None));
            assert_eq!(
                (reply.description().as_str(), reply.details()),
                ("100% full", Some(vec![8, 14]))
            );
        }
        assert_eq!(
            call_server(Response::builder(), b"").await.unwrap().code(),
            None
        );
    }

    #[test]
    fn a_timeout_has_at_most_eight_digits() {
        for (millis, expected) in [(0, "1m"), (5000, "5000m"), (100_000_000, "100000S")] {
            let mut request = Request::new(Bytes::new());
            set_timeout(&mut request, Duration::from_millis(millis));
            assert_eq!(request.headers()["grpc-timeout"], expected);
        }
    }

    #[tokio::test]
    async fn a_long_reply_and_an_http_error_are_refused() {
        let error = call_server(Response::builder(), b"\0\0\0\0\x05pongs")
            .await
            .unwrap_err();
        assert_eq!(error.to_string(), "length limit exceeded");
        let error = call_server(Response::builder().status(502), b"")
            .await
            .unwrap_err();
        assert_eq!(
            error.to_string(),
            "the server answers with the HTTP status 502 Bad Gateway"
        );
    }
}
