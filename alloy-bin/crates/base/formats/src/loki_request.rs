//! Parser for received Loki push requests in protobuf. `loki_push.rs` writes them.

use std::borrow::Cow;

use bytes::Bytes;

use super::loki_labels::read_labels;
use super::wire::{Field, Fields};
use crate::proto::loki::{entry_adapter, label_pair_adapter, push_request, stream_adapter};
use crate::proto::timestamp;
use crate::telemetry::{Labels, LogEntry};
use crate::utf8;

/// A stream of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PushedStream {
    /// The labels, or a description of the error in them. An error here does not affect the other
    /// streams.
    pub labels: Result<Vec<(String, String)>, String>,
    /// The lines in the order of the request. A missing timestamp is 0.
    pub entries: Vec<LogEntry>,
}

/// The reason why a whole request is unusable.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LokiRequestError {
    /// The body is not a push request in protobuf.
    #[error("the request is no protobuf of a push: {0}")]
    Protobuf(&'static str),
    /// The body is not a push request in JSON.
    #[error("the request is no JSON of a push: {0}")]
    Json(serde_json::Error),
    /// The decoded request would take too much memory, however small it is on the wire. The sender
    /// has to send smaller requests.
    #[error("more than {0} streams, lines and metadata in one request")]
    TooMany(usize),
}

/// The number of elements that a request may still contain. The smallest element has two bytes on
/// the wire and takes 50 times as much memory.
pub(super) struct Room {
    left: usize,
    most: usize,
}

impl Room {
    pub(super) fn new(most: usize) -> Self {
        Room { left: most, most }
    }

    pub(super) fn take(&mut self) -> Result<(), LokiRequestError> {
        self.take_many(1)
    }

    fn take_many(&mut self, count: usize) -> Result<(), LokiRequestError> {
        self.left = self
            .left
            .checked_sub(count)
            .ok_or(LokiRequestError::TooMany(self.most))?;
        Ok(())
    }
}

/// Reads a protobuf request with at most `most` streams, labels, lines and metadata pairs in total.
/// Lines are slices of the body.
pub fn read_loki_push(body: &Bytes, most: usize) -> Result<Vec<PushedStream>, LokiRequestError> {
    let mut reader = Reader {
        body,
        room: Room::new(most),
    };
    let mut streams = Vec::new();
    for field in fields(body) {
        let (number, field) = field?;
        if number == push_request::STREAMS {
            reader.room.take()?;
            streams.push(reader.stream(message(field, "a stream is a message")?)?);
        }
    }
    Ok(streams)
}

struct Reader<'b> {
    body: &'b Bytes,
    room: Room,
}

impl<'b> Reader<'b> {
    fn stream(&mut self, stream: &'b [u8]) -> Result<PushedStream, LokiRequestError> {
        let (mut labels, mut entries) = ("".into(), Vec::new());
        for field in fields(stream) {
            let (number, field) = field?;
            match number {
                stream_adapter::LABELS => labels = text(field, "labels are a text")?,
                stream_adapter::ENTRIES => {
                    self.room.take()?;
                    entries.push(self.entry(message(field, "an entry is a message")?)?);
                }
                _ => {}
            }
        }
        // The first label belongs to the stream, and each further one follows a comma.
        self.room
            .take_many(memchr::memchr_iter(b',', labels.as_bytes()).count())?;
        Ok(PushedStream {
            labels: read_labels(&labels),
            entries,
        })
    }

    fn entry(&mut self, entry: &'b [u8]) -> Result<LogEntry, LokiRequestError> {
        let (mut timestamp_ns, mut line, mut metadata) = (0, Bytes::new(), Vec::new());
        for field in fields(entry) {
            let (number, field) = field?;
            match number {
                entry_adapter::TIMESTAMP => {
                    timestamp_ns = timestamp(message(field, "a timestamp is a message")?)?
                }
                entry_adapter::LINE => {
                    line = match text(field, "a line is a text")? {
                        Cow::Borrowed(line) => self.body.slice_ref(line.as_bytes()),
                        Cow::Owned(line) => line.into(),
                    }
                }
                entry_adapter::STRUCTURED_METADATA => {
                    self.room.take()?;
                    metadata.push(pair(message(field, "metadata are messages")?)?);
                }
                _ => {}
            }
        }
        Ok(LogEntry {
            timestamp_ns,
            line,
            metadata: set(metadata),
        })
    }
}

/// Returns the pairs as a label set, or `None` if the set is empty.
pub(super) fn set<N: AsRef<str>, V: AsRef<str>>(pairs: Vec<(N, V)>) -> Option<Labels> {
    let labels = (!pairs.is_empty()).then(|| Labels::new(pairs));
    labels.filter(|labels| labels.iter().next().is_some())
}

fn pair(pair: &[u8]) -> Result<(Cow<'_, str>, Cow<'_, str>), LokiRequestError> {
    let (mut name, mut value) = ("".into(), "".into());
    for field in fields(pair) {
        let (number, field) = field?;
        match number {
            label_pair_adapter::NAME => name = text(field, "the name of metadata is a text")?,
            label_pair_adapter::VALUE => value = text(field, "the value of metadata is a text")?,
            _ => {}
        }
    }
    if name.is_empty() {
        return Err(LokiRequestError::Protobuf("metadata without a name"));
    }
    Ok((name, value))
}

fn timestamp(timestamp: &[u8]) -> Result<i64, LokiRequestError> {
    let (mut seconds, mut nanos) = (0, 0);
    for field in fields(timestamp) {
        let (number, field) = field?;
        let value = match number {
            timestamp::SECONDS => &mut seconds,
            timestamp::NANOS => &mut nanos,
            _ => continue,
        };
        let integer = field
            .integer()
            .map_err(|_| LokiRequestError::Protobuf("a timestamp has whole numbers"))?;
        *value = i128::from(integer as i64);
    }
    let is_sound = (0..1_000_000_000).contains(&nanos);
    let all = i64::try_from(seconds * 1_000_000_000 + nanos)
        .ok()
        .filter(|_| is_sound);
    all.ok_or(LokiRequestError::Protobuf(
        "a timestamp is outside of the years 1678 to 2262",
    ))
}

fn fields(message: &[u8]) -> impl Iterator<Item = Result<(u64, Field<'_>), LokiRequestError>> {
    const DAMAGED: LokiRequestError = LokiRequestError::Protobuf("a field is cut off or damaged");
    Fields::of(message).map(|field| field.map_err(|_| DAMAGED))
}

fn message<'b>(field: Field<'b>, what: &'static str) -> Result<&'b [u8], LokiRequestError> {
    field.bytes().map_err(|_| LokiRequestError::Protobuf(what))
}

/// Reads a string. Go does not check that strings are UTF-8, so senders may send invalid ones:
/// invalid bytes become U+FFFD.
fn text<'b>(field: Field<'b>, what: &'static str) -> Result<Cow<'b, str>, LokiRequestError> {
    message(field, what).map(utf8::lossy)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::LokiPushEncoder;
    use crate::telemetry::{LogBatch, LogStream};

    fn encode(streams: Vec<LogStream>) -> Bytes {
        let mut piece = Vec::new();
        LokiPushEncoder::new(&Labels::new::<&str, &str>([])).encode(
            &LogBatch {
                streams,
                ..LogBatch::default()
            },
            &mut piece,
        );
        piece.into()
    }

    /// Returns labels, some of which begin with `__` and are not sent.
    fn pairs() -> impl Strategy<Value = Labels> {
        prop::collection::vec(("_?[a-zA-Z][a-zA-Z0-9_]{0,8}", "(?s).{0,20}"), 0..4)
            .prop_map(Labels::new)
    }

    fn entries() -> impl Strategy<Value = LogEntry> {
        (any::<i64>(), "(?s).{0,200}", pairs()).prop_map(|(timestamp_ns, line, metadata)| {
            LogEntry {
                metadata: Some(metadata).filter(|pairs| pairs.iter().next().is_some()),
                ..LogEntry::new(timestamp_ns, line)
            }
        })
    }

    proptest! {
        #[test]
        fn what_was_written_is_read(
            streams in prop::collection::vec((pairs(), prop::collection::vec(entries(), 1..10)), 0..5)
        ) {
            let written: Vec<LogStream> =
                streams.into_iter().map(|(labels, entries)| LogStream { labels, entries }).collect();
            let read = read_loki_push(&encode(written.clone()), 1000).expect("it was written here");
            prop_assert_eq!(read.len(), written.len());
            for (read, written) in read.into_iter().zip(written) {
                // Labels that begin with `__` are not sent.
                let sent = written.labels.iter().filter(|(name, _)| !name.starts_with("__"));
                prop_assert_eq!(Labels::new(read.labels.expect("valid")), Labels::new(sent));
                prop_assert_eq!(read.entries, written.entries);
            }
        }

        #[test]
        fn a_cut_or_flipped_request_never_panics(at in 0usize..1000, bit in 0u8..8) {
            let mut entry = LogEntry::new(1, "a line");
            entry.metadata = Some(Labels::new([("a", "b")]));
            let stream = LogStream { labels: Labels::new([("a", "b")]), entries: vec![entry; 3] };
            let mut body = encode(vec![stream; 2]).to_vec();
            let at = at % body.len();
            let _ = read_loki_push(&Bytes::copy_from_slice(&body[..at]), 1000);
            body[at] ^= 1 << bit;
            let _ = read_loki_push(&body.into(), 1000);
        }
    }

    #[test]
    fn what_is_no_push_is_refused_with_the_reason() {
        let check = |body: &'static [u8], expected: &str| {
            let error = read_loki_push(&Bytes::from_static(body), 3)
                .expect_err(expected)
                .to_string();
            assert!(error.contains(expected), "{error}");
        };
        check(b"\x0a\x05", "a field is cut off or damaged");
        check(b"\x08\x05", "a stream is a message");
        check(b"\x0a\x02\x10\x05", "an entry is a message");
        check(
            b"\x0a\x06\x12\x04\x0a\x02\x0a\x00",
            "a timestamp has whole numbers",
        );
        check(
            b"\x0a\x0f\x12\x0d\x0a\x0b\x10\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
            "outside of the years",
        );
        check(b"\x0a\x04\x12\x02\x1a\x00", "metadata without a name");
        check(
            b"\x0a\x08\x12\x00\x12\x00\x12\x00\x12\x00",
            "more than 3 streams, lines and metadata",
        );
        check(
            b"\x0a\x00\x0a\x00\x0a\x00\x0a\x00",
            "more than 3 streams, lines and metadata",
        );
    }

    #[test]
    fn one_stream_with_wrong_labels_leaves_the_others_and_a_broken_text_is_mended() {
        let body = b"\x0a\x05\x0a\x03{a}\x0a\x0f\x0a\x07{a=\"b\"}\x12\x04\x12\x02\xffx";
        let streams = read_loki_push(&Bytes::from_static(body), 10).expect("sound");
        assert!(
            streams[0]
                .labels
                .clone()
                .expect_err("no labels")
                .contains("a = is expected")
        );
        assert_eq!(
            streams[1].labels,
            Ok(vec![("a".to_owned(), "b".to_owned())])
        );
        assert_eq!(streams[1].entries, [LogEntry::new(0, "\u{fffd}x")]);
    }
}
