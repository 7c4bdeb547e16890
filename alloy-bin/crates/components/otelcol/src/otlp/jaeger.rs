//! Spans of Jaeger over HTTP: a POST request with Thrift, which is answered with 202.

use bytes::Bytes;
use http::{Request, Response, StatusCode, header};
use hyper::body::Incoming;

use super::http::{HttpError, TEXT, admit, respond, take};
use super::ingest::{Ingest, Refusal};
use super::reply::Reply;
use super::settings::HttpSettings;
use alloy_formats::protobuf_elements;
use alloy_formats::telemetry::{OtlpBatch, Signal};
use alloy_otlp::{jaeger_protobuf_to_otlp, jaeger_thrift_within};
use alloy_system::memory::Reservation;

/// The memory of a decoded span, tag or log beside its texts.
const ELEMENT_BYTES: usize = 192;
/// The content types of Thrift in the encoding binary.
const THRIFT: [&str; 2] = [
    "application/x-thrift",
    "application/vnd.apache.thrift.binary",
];

/// Receives the spans of a request.
pub(super) async fn receive(
    settings: &HttpSettings,
    ingest: &Ingest,
    request: Request<Incoming>,
) -> Result<Response<Reply>, HttpError> {
    if request.uri().path() != "/api/traces" {
        return Err(HttpError::not_found(
            "spans of Jaeger are sent to /api/traces",
        ));
    }
    admit(settings, &request).await?;
    let content_type = request
        .headers()
        .get(header::CONTENT_TYPE)
        .and_then(|value| value.to_str().ok());
    let content_type = content_type
        .unwrap_or_default()
        .split(';')
        .next()
        .unwrap_or_default()
        .trim();
    if !THRIFT
        .iter()
        .any(|known| content_type.eq_ignore_ascii_case(known))
    {
        let text = format!(
            "the content type is {content_type:?}; supported: {}",
            THRIFT.join(", ")
        );
        return Err(HttpError::unsupported(&text));
    }
    let read = |plain: Bytes, memory: &mut Reservation| {
        // A value has about ten bytes in ordinary spans.
        memory
            .add_enough(20 * plain.len(), |bytes| {
                jaeger_thrift_within(&plain, bytes)
            })?
            .map_err(Refusal::malformed)
    };
    take(settings, ingest, request, Signal::Traces, read).await?;
    Ok(respond(StatusCode::ACCEPTED, "", TEXT))
}

/// Reads the message of a gRPC client.
pub(super) fn read_protobuf(plain: &[u8], memory: &mut Reservation) -> Result<OtlpBatch, Refusal> {
    // The levels are the batch, a span, a log and its tags.
    memory.add(protobuf_elements(plain, 4) * ELEMENT_BYTES)?;
    jaeger_protobuf_to_otlp(plain).map_err(Refusal::malformed)
}
