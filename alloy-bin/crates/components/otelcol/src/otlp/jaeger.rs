//! Spans of Jaeger over HTTP: a POST request with Thrift, which is answered with 202.

use bytes::Bytes;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use hyper::body::Incoming;

use super::http::compression;
use super::ingest::Ingest;
use super::reply::Reply;
use super::settings::HttpSettings;
use super::zipkin::{respond, take};
use alloy_otlp::jaeger_thrift_to_otlp;

/// The content types of Thrift in the encoding binary.
const THRIFT: [&str; 2] = ["application/x-thrift", "application/vnd.apache.thrift.binary"];

/// Receives the spans of a request.
pub(super) async fn receive(
    settings: &HttpSettings,
    ingest: &Ingest,
    request: Request<Incoming>,
) -> Response<Reply> {
    let (head, body) = request.into_parts();
    if head.uri.path() != "/api/traces" {
        return respond(StatusCode::NOT_FOUND, "spans of Jaeger are sent to /api/traces");
    }
    if head.method != Method::POST {
        let mut response =
            respond(StatusCode::METHOD_NOT_ALLOWED, "405 method not allowed, supported: [POST]");
        response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("POST"));
        return response;
    }
    if settings.auth.as_ref().is_some_and(|auth| !auth.allows(&head.headers)) {
        return respond(StatusCode::UNAUTHORIZED, "the credentials are missing or wrong");
    }
    let content_type = head.headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let content_type = content_type.unwrap_or_default().split(';').next().unwrap_or_default().trim();
    if !THRIFT.iter().any(|known| content_type.eq_ignore_ascii_case(known)) {
        let text = format!("the content type is {content_type:?}; supported: {}", THRIFT.join(", "));
        return respond(StatusCode::UNSUPPORTED_MEDIA_TYPE, &text);
    }
    let compression = match compression(settings, &head.headers) {
        Ok(compression) => compression,
        Err(text) => return respond(StatusCode::UNSUPPORTED_MEDIA_TYPE, &text),
    };
    let read = |plain: Bytes| jaeger_thrift_to_otlp(&plain).map_err(|error| error.to_string());
    take(settings, ingest, &head, body, compression, read).await
}
