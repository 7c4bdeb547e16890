//! OTLP over HTTP: a POST request with protobuf or JSON, which is answered in the same format
//! (<https://opentelemetry.io/docs/specs/otlp/#otlphttp>). Zipkin and Jaeger use the same steps.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, header};
use hyper::body::Incoming;
use tokio_util::sync::CancellationToken;

use super::ingest::{Encoding, Ingest, Refusal, Transport, read_otlp};
use super::listener::{Manners, Port, client_of, request_headers};
use super::reply::Reply;
use super::settings::{HttpProtocol, HttpSettings, Keepalive};
use super::{jaeger, zipkin};
use alloy_formats::Compression;
use alloy_formats::telemetry::{OtlpBatch, Signal};
use alloy_otlp_core::{export_response, status};
use alloy_system::memory::Reservation;

const PROTOBUF: &str = "application/x-protobuf";
const JSON: &str = "application/json";
pub(super) const TEXT: &str = "text/plain; charset=utf-8";

impl HttpSettings {
    /// Binds the port.
    pub(crate) fn bind(&self) -> anyhow::Result<Port> {
        let manners = Manners {
            is_grpc: false,
            header_timeout: Some(self.header_timeout),
            keeps_alive: self.keeps_alive,
            streams_max: None,
            keepalive: Keepalive::default(),
        };
        Port::bind(&self.endpoint, self.tls.as_ref(), manners)
    }

    /// Answers the requests to the port until `stop`.
    pub(crate) async fn serve(
        self: Arc<Self>,
        port: &Port,
        ingest: Arc<Ingest>,
        stop: CancellationToken,
    ) {
        let answer = move |request| {
            let (settings, ingest) = (self.clone(), ingest.clone());
            async move { answer(&settings, &ingest, request).await }
        };
        port.serve(answer, stop).await;
    }
}

async fn answer(
    settings: &HttpSettings,
    ingest: &Ingest,
    request: Request<Incoming>,
) -> Response<Reply> {
    let is_preflight = request.method() == Method::OPTIONS
        && request
            .headers()
            .contains_key(header::ACCESS_CONTROL_REQUEST_METHOD);
    let allowed = settings
        .cors
        .as_ref()
        .map(|cors| cors.headers(request.headers(), is_preflight));
    let is_http1 = request.version() < http::Version::HTTP_2;
    let mut response = match &allowed {
        Some(_) if is_preflight => empty(StatusCode::NO_CONTENT),
        _ => respond_to(settings, ingest, request).await,
    };
    response.headers_mut().extend(allowed.unwrap_or_default());
    if ingest.draining.is_cancelled() && is_http1 {
        response
            .headers_mut()
            .insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    response
}

async fn respond_to(
    settings: &HttpSettings,
    ingest: &Ingest,
    request: Request<Incoming>,
) -> Response<Reply> {
    // Requests without a known content type are answered in JSON, because a human may read the
    // answer.
    let encoding = content_type(request.headers()).unwrap_or(Encoding::Json);
    let result = match settings.protocol {
        HttpProtocol::Otlp => receive(settings, ingest, request).await,
        HttpProtocol::Zipkin { reads_tags } => {
            zipkin::receive(settings, ingest, request, reads_tags).await
        }
        HttpProtocol::Jaeger => jaeger::receive(settings, ingest, request).await,
    };
    let HttpError {
        http,
        code,
        why,
        after,
    } = match result {
        Ok(response) => return response,
        Err(error) => error,
    };
    // OTLP has the error as a `google.rpc.Status`.
    let mut response = match (settings.protocol, encoding) {
        (HttpProtocol::Otlp, Encoding::Protobuf) => {
            respond(http, status(code, &why, after), PROTOBUF)
        }
        (HttpProtocol::Otlp, Encoding::Json) => respond(
            http,
            serde_json::json!({ "code": code, "message": why }).to_string(),
            JSON,
        ),
        _ => respond(http, why, TEXT),
    };
    if let Some(after) = after {
        response.headers_mut().insert(
            header::RETRY_AFTER,
            HeaderValue::from(after.as_secs().max(1)),
        );
    }
    if http == StatusCode::METHOD_NOT_ALLOWED {
        response
            .headers_mut()
            .insert(header::ALLOW, HeaderValue::from_static("POST"));
    }
    response
}

/// The answer to a request that is refused.
pub(super) struct HttpError {
    http: StatusCode,
    /// The status code of gRPC.
    code: u32,
    why: String,
    after: Option<Duration>,
}

impl HttpError {
    pub(super) fn not_found(why: &str) -> Self {
        HttpError::new(StatusCode::NOT_FOUND, 5, why)
    }

    pub(super) fn unsupported(why: &str) -> Self {
        HttpError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, 12, why)
    }

    fn new(http: StatusCode, code: u32, why: &str) -> Self {
        HttpError {
            http,
            code,
            why: why.to_owned(),
            after: None,
        }
    }
}

impl From<Refusal> for HttpError {
    fn from(refusal: Refusal) -> Self {
        let (http, code, why, after) = match refusal {
            Refusal::Malformed(why) => (StatusCode::BAD_REQUEST, 3, why, None),
            Refusal::TooLarge(why) => (StatusCode::PAYLOAD_TOO_LARGE, 8, why, None),
            Refusal::Full(why, after) => (StatusCode::TOO_MANY_REQUESTS, 8, why, Some(after)),
            Refusal::Unavailable(why, after) => {
                (StatusCode::SERVICE_UNAVAILABLE, 14, why, Some(after))
            }
            // The status is not 408, because OTLP clients repeat a request only after 429, 502, 503 and
            // 504.
            Refusal::TimedOut(why) => (StatusCode::SERVICE_UNAVAILABLE, 4, why, None),
        };
        HttpError {
            http,
            code,
            why,
            after,
        }
    }
}

async fn receive(
    settings: &HttpSettings,
    ingest: &Ingest,
    request: Request<Incoming>,
) -> Result<Response<Reply>, HttpError> {
    let signal = Signal::ALL
        .into_iter()
        .find(|signal| settings.paths[*signal as usize] == request.uri().path());
    let signal = signal.ok_or_else(|| HttpError::not_found("404 page not found"))?;
    admit(settings, &request).await?;
    let Some(encoding) = content_type(request.headers()) else {
        let text =
            "415 unsupported media type, supported: [application/json, application/x-protobuf]";
        return Err(HttpError::unsupported(text));
    };
    let bytes_max = settings.body_bytes_max;
    let read = move |plain, memory: &mut Reservation| {
        read_otlp(signal, encoding, plain, bytes_max, memory)
    };
    let (rejected, reason) = take(settings, ingest, request, signal, read).await?;
    Ok(taken_but(signal, rejected, &reason, encoding))
}

/// Checks the method and the credentials of a request.
pub(super) async fn admit(
    settings: &HttpSettings,
    request: &Request<Incoming>,
) -> Result<(), HttpError> {
    if request.method() != Method::POST {
        let text = "405 method not allowed, supported: [POST]";
        return Err(HttpError::new(StatusCode::METHOD_NOT_ALLOWED, 12, text));
    }
    if let Some(auth) = &settings.auth
        && !auth.allows(request.headers()).await
    {
        return Err(HttpError::new(
            StatusCode::UNAUTHORIZED,
            16,
            "the credentials are missing or wrong",
        ));
    }
    Ok(())
}

/// Reads a message with `read`, and passes it on. Returns the number of items that the consumers
/// have dropped, with the reason.
pub(super) async fn take(
    settings: &HttpSettings,
    ingest: &Ingest,
    request: Request<Incoming>,
    signal: Signal,
    read: impl Fn(Bytes, &mut Reservation) -> Result<OtlpBatch, Refusal> + Send,
) -> Result<(u64, String), HttpError> {
    let (head, body) = request.into_parts();
    let compression =
        compression(settings, &head.headers).map_err(|text| HttpError::unsupported(&text))?;
    let bytes_max = settings.body_bytes_max;
    let mut items = 0;
    let result = async {
        let (body, mut memory) = ingest.read(body, bytes_max, settings.read_timeout).await?;
        let mut batch = ingest
            .decode(read, body, compression, bytes_max, &mut memory)
            .await?;
        items = batch.items;
        batch.client = client_of(&head.extensions);
        batch.headers = settings
            .keeps_headers
            .then(|| request_headers(&head.headers));
        memory
            .process(ingest.deliver(&batch, settings.write_timeout))
            .await
    };
    let result = result.await;
    ingest.count(Transport::Http, signal, items, result.as_ref().map(drop));
    Ok(result?)
}

/// Returns the compression of the body, or an error that lists the accepted ones.
fn compression(settings: &HttpSettings, headers: &HeaderMap) -> Result<Compression, String> {
    let name = headers
        .get(header::CONTENT_ENCODING)
        .map_or(Ok(""), HeaderValue::to_str)
        .ok();
    let name = name.map(|name| if name == "identity" { "" } else { name });
    let taken = name.filter(|name| settings.compressions.iter().any(|taken| taken == name));
    taken.and_then(Compression::named).ok_or_else(|| {
        format!(
            "unsupported Content-Encoding, supported: {}",
            settings.compressions.join(", ")
        )
    })
}

pub(super) fn content_type(headers: &HeaderMap) -> Option<Encoding> {
    let text = headers.get(header::CONTENT_TYPE)?.to_str().ok()?;
    let kind = text.split(';').next().unwrap_or_default().trim();
    if kind.eq_ignore_ascii_case(PROTOBUF) {
        Some(Encoding::Protobuf)
    } else {
        kind.eq_ignore_ascii_case(JSON).then_some(Encoding::Json)
    }
}

fn taken_but(signal: Signal, rejected: u64, reason: &str, encoding: Encoding) -> Response<Reply> {
    match encoding {
        Encoding::Protobuf => respond(StatusCode::OK, export_response(rejected, reason), PROTOBUF),
        Encoding::Json if rejected == 0 => {
            respond(StatusCode::OK, r#"{"partialSuccess":{}}"#, JSON)
        }
        Encoding::Json => {
            let name =
                ["rejectedDataPoints", "rejectedLogRecords", "rejectedSpans"][signal as usize];
            let partial = serde_json::json!({ name: rejected.to_string(), "errorMessage": reason });
            respond(
                StatusCode::OK,
                serde_json::json!({ "partialSuccess": partial }).to_string(),
                JSON,
            )
        }
    }
}

pub(super) fn respond(
    code: StatusCode,
    body: impl Into<Bytes>,
    kind: &'static str,
) -> Response<Reply> {
    let mut response = Response::new(Reply::of(body));
    *response.status_mut() = code;
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}

fn empty(code: StatusCode) -> Response<Reply> {
    let mut response = Response::new(Reply::of(""));
    *response.status_mut() = code;
    response
}
