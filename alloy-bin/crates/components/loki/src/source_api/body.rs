//! Converts the body of a request to streams. The decompressed size is limited, whatever length the
//! body claims to have.

use axum::http::{HeaderMap, StatusCode, header};
use bytes::Bytes;

use alloy_formats::telemetry::LogEntry;
use alloy_formats::{
    Compression, LokiRequestError, PushedStream, decompressed_len, read_loki_json, read_loki_push,
};
use alloy_server::{Refusal, RequestLimits};

/// The maximum ratio between the decompressed and the compressed size of deflate.
const DEFLATE_RATIO_MAX: usize = 1032;
/// The minimum number of bytes in the body for each line; it limits the number of lines. A line
/// needs about 60 bytes of memory besides its text. A line with a time takes at least 16 bytes of
/// the body.
const BYTES_PER_LINE_MIN: usize = 8;
/// The number of lines that is always allowed, however small the body is.
const LINES_MIN: usize = 1000;

/// The format of a body.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Form {
    packing: Compression,
    content: Content,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Content {
    /// The data is compressed as one block of snappy.
    Protobuf,
    Json,
    Lines,
}

impl Form {
    /// Returns the format of a push request, according to its headers.
    pub(super) fn push(headers: &HeaderMap) -> Result<Form, Refusal> {
        let content_type = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let essence = content_type.unwrap_or_default().split(';').next().unwrap_or_default().trim();
        let is_json = essence.eq_ignore_ascii_case("application/json");
        Form::of(headers, if is_json { Content::Json } else { Content::Protobuf })
    }

    /// Returns the format of a request with plain lines, according to its headers.
    pub(super) fn lines(headers: &HeaderMap) -> Result<Form, Refusal> {
        Form::of(headers, Content::Lines)
    }

    fn of(headers: &HeaderMap, content: Content) -> Result<Form, Refusal> {
        let packing =
            match headers.get(header::CONTENT_ENCODING).map_or(b"".as_slice(), |name| name.as_bytes()) {
                // Protobuf is always compressed with snappy, even if the header does not mention
                // it, as in Loki.
                b"" | b"snappy" | b"identity" => Compression::None,
                b"gzip" => Compression::Gzip,
                b"deflate" => Compression::Deflate,
                other => {
                    let other = String::from_utf8_lossy(other);
                    let reason =
                        format!("Content-Encoding {other:?} is not supported; use snappy, gzip or deflate");
                    return Err(Refusal::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, reason));
                }
            };
        Ok(Form { packing, content })
    }

    /// Returns the number of bytes that reading this body may need, as far as this can be known in
    /// advance.
    pub(super) fn cost(self, body: &[u8], bytes_max: usize) -> usize {
        let unpacked = match (self.packing, self.content) {
            (Compression::None, Content::Protobuf) => decompressed_len(body).unwrap_or_default(),
            (Compression::None, _) => body.len(),
            // The decompressed data is again compressed, with snappy.
            (_, Content::Protobuf) => bytes_max,
            _ => body.len().saturating_mul(DEFLATE_RATIO_MAX),
        };
        let unpacked = unpacked.min(bytes_max);
        // There may be a line in every two bytes, and each one needs additional memory.
        if self.content == Content::Lines { unpacked.saturating_mul(BYTES_PER_LINE_MIN) } else { unpacked }
    }

    /// Decompresses and reads the body.
    pub(super) fn read(self, body: Bytes, limits: &RequestLimits) -> Result<Vec<PushedStream>, Refusal> {
        let body = limits.unpack(body, self.packing)?;
        let lines_max = |body: &Bytes| (body.len() / BYTES_PER_LINE_MIN).max(LINES_MIN);
        match self.content {
            Content::Protobuf => {
                let body = limits.unpack_snappy(&body)?;
                read_loki_push(&body, lines_max(&body)).map_err(refused)
            }
            Content::Json => read_loki_json(&body, lines_max(&body)).map_err(refused),
            Content::Lines => Ok(vec![PushedStream { labels: Ok(Vec::new()), entries: lines(&body) }]),
        }
    }
}

fn refused(error: LokiRequestError) -> Refusal {
    let status = match error {
        LokiRequestError::TooMany(_) => StatusCode::PAYLOAD_TOO_LARGE,
        _ => StatusCode::BAD_REQUEST,
    };
    Refusal::new(status, error.to_string())
}

/// Returns the lines that are not empty, without their line ends.
fn lines(body: &Bytes) -> Vec<LogEntry> {
    let ends = |line: &[u8]| line.len() - line.iter().rev().take_while(|byte| **byte == b'\r').count();
    let lines = body.split(|byte| *byte == b'\n').map(|line| &line[..ends(line)]);
    let entry = |line| match String::from_utf8_lossy(line) {
        std::borrow::Cow::Borrowed(line) => LogEntry::new(0, body.slice_ref(line.as_bytes())),
        std::borrow::Cow::Owned(line) => LogEntry::new(0, line),
    };
    lines.filter(|line| !line.is_empty()).map(entry).collect()
}
