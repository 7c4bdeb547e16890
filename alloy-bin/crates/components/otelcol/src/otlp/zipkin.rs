//! Spans of Zipkin over HTTP: a POST request with JSON or protobuf, which is answered with 202.

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use hyper::body::Incoming;

use super::http::{HttpError, TEXT, admit, content_type, respond, take};
use super::ingest::{Encoding, Ingest, Refusal};
use super::reply::Reply;
use super::settings::HttpSettings;
use alloy_formats::telemetry::Signal;
use alloy_formats::{json_elements, protobuf_elements};
use alloy_otlp::{ZipkinError, zipkin_json_to_otlp, zipkin_protobuf_to_otlp};
use alloy_system::memory::Reservation;

/// The memory of a decoded field, tag or annotation beside its texts. A span of four fields may have a resource of its own,
/// which takes more than a KiB.
const ELEMENT_BYTES: usize = 320;

/// Receives the spans of a request. Like the Collector, it does not look at the path, except that
/// clients of version 1 get an error that helps.
pub(super) async fn receive(
    settings: &HttpSettings,
    ingest: &Ingest,
    request: Request<Incoming>,
    reads_tags: bool,
) -> Result<Response<Reply>, HttpError> {
    admit(settings, &request).await?;
    if request.uri().path().contains("/api/v1/") {
        let text =
            "version 1 of Zipkin's API is not supported; let the client send to /api/v2/spans";
        return Err(HttpError::not_found(text));
    }
    let is_protobuf = content_type(request.headers()) == Some(Encoding::Protobuf);
    let bytes_max = settings.body_bytes_max;
    let read = move |plain: Bytes, memory: &mut Reservation| {
        let elements = if is_protobuf {
            protobuf_elements(&plain, 2)
        } else {
            json_elements(&plain)
        };
        memory.add(elements * ELEMENT_BYTES)?;
        let read = if is_protobuf {
            zipkin_protobuf_to_otlp
        } else {
            zipkin_json_to_otlp
        };
        read(&plain, reads_tags, bytes_max).map_err(|error| match error {
            ZipkinError::TooLarge(_) => Refusal::TooLarge(error.to_string()),
            _ => Refusal::malformed(error),
        })
    };
    take(settings, ingest, request, Signal::Traces, read).await?;
    Ok(respond(StatusCode::ACCEPTED, "", TEXT))
}
