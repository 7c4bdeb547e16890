//! Converts the body of a request to streams. The decompressed size is limited, whatever length the
//! body claims to have.

use axum::http::{HeaderMap, StatusCode, header};
use bytes::Bytes;

use alloy_formats::telemetry::LogEntry;
use alloy_formats::utf8;
use alloy_formats::{
    Compression, LokiRequestError, PushedStream, json_elements, read_loki_json, read_loki_push,
};
use alloy_server::{Refusal, RequestLimits};
use alloy_system::memory::Reservation;

/// The memory of a stream, a label, a line or a pair of its metadata beside the text, here and in a stage.
const ELEMENT_BYTES: usize = 256;
/// The copies of the lines that consumers make: changed by a stage, and encoded.
const COPIES: usize = 2;
/// The memory for a line that a stage parses, as a multiple of its length. Stages parse one line at a time.
const PARSED_RATIO: usize = 16;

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
        let content_type = headers
            .get(header::CONTENT_TYPE)
            .and_then(|value| value.to_str().ok());
        let essence = content_type
            .unwrap_or_default()
            .split(';')
            .next()
            .unwrap_or_default()
            .trim();
        let is_json = essence.eq_ignore_ascii_case("application/json");
        Form::of(
            headers,
            if is_json {
                Content::Json
            } else {
                Content::Protobuf
            },
        )
    }

    /// Returns the format of a request with plain lines, according to its headers.
    pub(super) fn lines(headers: &HeaderMap) -> Result<Form, Refusal> {
        Form::of(headers, Content::Lines)
    }

    fn of(headers: &HeaderMap, content: Content) -> Result<Form, Refusal> {
        let packing = match headers
            .get(header::CONTENT_ENCODING)
            .map_or(b"".as_slice(), |name| name.as_bytes())
        {
            // Protobuf is always compressed with snappy, even if the header does not mention
            // it, as in Loki.
            b"" | b"snappy" | b"identity" => Compression::None,
            b"gzip" => Compression::Gzip,
            b"deflate" => Compression::Deflate,
            other => {
                let other = String::from_utf8_lossy(other);
                let reason = format!(
                    "Content-Encoding {other:?} is not supported; use snappy, gzip or deflate"
                );
                return Err(Refusal::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, reason));
            }
        };
        Ok(Form { packing, content })
    }

    /// Decompresses and reads the body.
    pub(super) fn read(
        self,
        body: Bytes,
        limits: &RequestLimits,
        memory: &mut Reservation,
    ) -> Result<Vec<PushedStream>, Refusal> {
        let mut body = limits.unpack(body, self.packing, memory)?;
        if self.content == Content::Protobuf {
            body = limits.unpack_snappy(&body, memory)?;
        }
        memory.add(body.len() * COPIES)?;
        let before = memory.bytes();
        let streams = match self.content {
            Content::Protobuf => memory.add_enough(4 * body.len(), |bytes| {
                Some(read_loki_push(&body, bytes / ELEMENT_BYTES))
                    .filter(|read| !matches!(read, Err(LokiRequestError::TooMany(_))))
            })?,
            Content::Json => {
                // A line is a list of two values, and its text is copied.
                memory.add(body.len() + json_elements(&body) * ELEMENT_BYTES / 2)?;
                read_loki_json(&body, usize::MAX)
            }
            Content::Lines => {
                memory.add(memchr::memchr_iter(b'\n', &body).count() * ELEMENT_BYTES)?;
                Ok(vec![PushedStream {
                    labels: Ok(Vec::new()),
                    entries: lines(&body),
                }])
            }
        };
        let streams = streams.map_err(|error| Refusal::malformed(error.to_string()))?;
        let lengths = streams
            .iter()
            .flat_map(|stream| &stream.entries)
            .map(|entry| entry.line.len());
        let parsed = lengths.max().unwrap_or_default() * PARSED_RATIO;
        memory.resize(
            streams
                .iter()
                .map(stream_bytes)
                .fold(before + parsed, usize::saturating_add),
        )?;
        Ok(streams)
    }
}

/// Returns the memory for a stream beside its texts. The labels count for each line, because a stage that sets a label
/// copies them.
fn stream_bytes(stream: &PushedStream) -> usize {
    let labels = stream.labels.as_deref().unwrap_or_default();
    let label_bytes: usize = labels
        .iter()
        .map(|(name, value)| name.len() + value.len())
        .sum();
    let own = (1 + labels.len()) * ELEMENT_BYTES;
    (ELEMENT_BYTES + label_bytes)
        .saturating_mul(stream.entries.len())
        .saturating_add(own)
}

/// Returns the lines that are not empty, without their line ends.
fn lines(body: &Bytes) -> Vec<LogEntry> {
    let ends =
        |line: &[u8]| line.len() - line.iter().rev().take_while(|byte| **byte == b'\r').count();
    let lines = body
        .split(|byte| *byte == b'\n')
        .map(|line| &line[..ends(line)]);
    let entry = |line| match utf8::lossy(line) {
        std::borrow::Cow::Borrowed(line) => LogEntry::new(0, body.slice_ref(line.as_bytes())),
        std::borrow::Cow::Owned(line) => LogEntry::new(0, line),
    };
    lines.filter(|line| !line.is_empty()).map(entry).collect()
}
