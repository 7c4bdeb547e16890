//! Spans of Zipkin over HTTP: a POST request with JSON or protobuf, which is answered with 202.

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use hyper::body::Incoming;

use super::http::{compression, content_type};
use super::ingest::{Encoding, Ingest, Refusal, Transport};
use super::listener::client_of;
use super::reply::Reply;
use super::settings::HttpSettings;
use alloy_formats::Compression;
use alloy_formats::telemetry::{OtlpBatch, Signal};
use alloy_otlp::{zipkin_json_to_otlp, zipkin_protobuf_to_otlp};

/// Receives the spans of a request. Like the Collector, it does not look at the path, except that
/// clients of version 1 get an error that helps.
pub(super) async fn receive(
    settings: &HttpSettings,
    ingest: &Ingest,
    request: Request<Incoming>,
    reads_tags: bool,
) -> Response<Reply> {
    let (head, body) = request.into_parts();
    if head.method != Method::POST {
        let mut response =
            respond(StatusCode::METHOD_NOT_ALLOWED, "405 method not allowed, supported: [POST]");
        response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("POST"));
        return response;
    }
    if settings.auth.as_ref().is_some_and(|auth| !auth.allows(&head.headers)) {
        return respond(StatusCode::UNAUTHORIZED, "the credentials are missing or wrong");
    }
    if head.uri.path().contains("/api/v1/") {
        let text = "version 1 of Zipkin's API is not supported; let the client send to /api/v2/spans";
        return respond(StatusCode::NOT_FOUND, text);
    }
    let compression = match compression(settings, &head.headers) {
        Ok(compression) => compression,
        Err(text) => return respond(StatusCode::UNSUPPORTED_MEDIA_TYPE, &text),
    };
    let is_protobuf = content_type(&head.headers) == Some(Encoding::Protobuf);
    let bytes_max = settings.body_bytes_max;
    let read = move |plain: Bytes| {
        let read = if is_protobuf { zipkin_protobuf_to_otlp } else { zipkin_json_to_otlp };
        read(&plain, reads_tags, bytes_max).map_err(|error| error.to_string())
    };
    take(settings, ingest, &head, body, compression, read).await
}

/// Reads spans in a foreign format, and passes them on.
pub(super) async fn take(
    settings: &HttpSettings,
    ingest: &Ingest,
    head: &Parts,
    body: Incoming,
    compression: Compression,
    read: impl FnOnce(Bytes) -> Result<OtlpBatch, String> + Send + 'static,
) -> Response<Reply> {
    let bytes_max = settings.body_bytes_max;
    let mut items = 0;
    let result = async {
        let (body, mut room) = ingest.read(body, bytes_max, settings.read_timeout).await?;
        let mut batch = ingest.decode_by(read, true, body, compression, bytes_max, &mut room).await?;
        (items, batch.client) = (batch.items, client_of(&head.extensions));
        ingest.deliver(&batch, settings.write_timeout).await
    };
    let result = result.await;
    ingest.count(Transport::Http, Signal::Traces, items, result.as_ref().map(drop));
    let (code, why, after) = match result {
        Ok(_) => (StatusCode::ACCEPTED, String::new(), None),
        Err(Refusal::Malformed(why)) => (StatusCode::BAD_REQUEST, why, None),
        Err(Refusal::TooLarge(why)) => (StatusCode::PAYLOAD_TOO_LARGE, why, None),
        Err(Refusal::Full(why, after)) => (StatusCode::TOO_MANY_REQUESTS, why, Some(after)),
        Err(Refusal::Unavailable(why, after)) => (StatusCode::SERVICE_UNAVAILABLE, why, Some(after)),
        Err(Refusal::TimedOut(why)) => (StatusCode::SERVICE_UNAVAILABLE, why, None),
    };
    let mut response = respond(code, &why);
    if let Some(after) = after {
        response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from(after.as_secs().max(1)));
    }
    response
}

pub(super) fn respond(code: StatusCode, text: &str) -> Response<Reply> {
    let mut response = Response::new(Reply::of(text.to_owned()));
    *response.status_mut() = code;
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}
