//! Encodes a log batch as a piece of a Loki push request.
//!
//! Specification: `logproto` in <https://github.com/grafana/loki/blob/main/pkg/push/push.proto>.
//! The hash is left out, because the server computes it.

use super::protobuf::{
    bytes_field_len, integer_field_len, put_bytes, put_integer, put_message, put_varint, varint_len,
};
use crate::proto::loki::{entry_adapter, label_pair_adapter, push_request, stream_adapter};
use crate::proto::timestamp;
use crate::protobuf::tag::{delimited, varint};
use crate::telemetry::{Labels, LogBatch, LogEntry, LogStream};

const REQUEST_STREAMS: u8 = delimited(push_request::STREAMS);
const STREAM_LABELS: u8 = delimited(stream_adapter::LABELS);
const STREAM_ENTRIES: u8 = delimited(stream_adapter::ENTRIES);
const ENTRY_TIMESTAMP: u8 = delimited(entry_adapter::TIMESTAMP);
const ENTRY_LINE: u8 = delimited(entry_adapter::LINE);
const ENTRY_METADATA: u8 = delimited(entry_adapter::STRUCTURED_METADATA);
const PAIR_NAME: u8 = delimited(label_pair_adapter::NAME);
const PAIR_VALUE: u8 = delimited(label_pair_adapter::VALUE);
const TIMESTAMP_SECONDS: u8 = varint(timestamp::SECONDS);
const TIMESTAMP_NANOS: u8 = varint(timestamp::NANOS);

const NANOSECONDS: i64 = 1_000_000_000;

/// The headers of a push request whose body is one raw snappy block.
pub const LOKI_PUSH_HEADERS: [(&str, &str); 1] = [("content-type", "application/x-protobuf")];

/// Encodes log batches for one endpoint.
#[derive(Debug, Clone)]
pub struct LokiPushEncoder {
    /// The external labels, sorted by name.
    external: Vec<(String, String)>,
}

impl LokiPushEncoder {
    /// Returns an encoder that adds these labels to each stream, unless the stream has a label with
    /// the same name. Labels that begin with `__` are internal to the agent and are not sent.
    pub fn new(external_labels: &Labels) -> Self {
        let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
        LokiPushEncoder {
            external: external_labels.iter().filter(is_sent).map(owned).collect(),
        }
    }

    /// Splits the batch into batches whose encoded size is at most `bytes_max`. A line that is
    /// longer gets a batch of its own. The lines of a stream stay in order.
    ///
    /// Labels that fill half of a batch are repeated only after as many bytes of lines, so such batches are larger.
    pub fn cut(&self, batch: &LogBatch, bytes_max: usize) -> Vec<LogBatch> {
        let external: usize = self
            .external
            .iter()
            .map(|(name, value)| label_len(name, value))
            .sum();
        let (mut batches, mut streams, mut bytes) = (Vec::new(), Vec::<LogStream>::new(), 0);
        for stream in &batch.streams {
            let labels = stream
                .labels
                .iter()
                .map(|(name, value)| label_len(name, value))
                .sum::<usize>();
            let head = external + labels + 16;
            let (mut is_open, mut lines) = (false, 0);
            for entry in &stream.entries {
                let entry_bytes = entry_len(entry) + 6;
                let wanted = entry_bytes + if is_open { 0 } else { head };
                let is_mostly_labels = is_open && head > bytes_max / 2 && lines < head;
                if bytes > 0 && bytes + wanted > bytes_max && !is_mostly_labels {
                    batches.push(batch.with_streams(std::mem::take(&mut streams)));
                    (bytes, is_open, lines) = (0, false, 0);
                }
                if !is_open {
                    streams.push(LogStream {
                        labels: stream.labels.clone(),
                        entries: Vec::new(),
                    });
                    bytes += head;
                    is_open = true;
                }
                bytes += entry_bytes;
                lines += entry_bytes;
                streams
                    .last_mut()
                    .expect("opened above")
                    .entries
                    .push(entry.clone());
            }
        }
        if !streams.is_empty() {
            batches.push(batch.with_streams(streams));
        }
        batches
    }

    /// Appends the batch to `piece`, with its streams and their entries in order. Streams without
    /// entries are left out.
    ///
    /// Label names are written unchanged. The server refuses the whole request because of one
    /// invalid name (not `[a-zA-Z_][a-zA-Z0-9_]*`), so the code that creates labels must create
    /// valid ones.
    pub fn encode(&self, batch: &LogBatch, piece: &mut Vec<u8>) {
        for stream in batch
            .streams
            .iter()
            .filter(|stream| !stream.entries.is_empty())
        {
            put_message(piece, REQUEST_STREAMS, expected_len(stream), |out| {
                self.put_stream(out, stream)
            });
        }
    }

    fn put_stream(&self, out: &mut Vec<u8>, stream: &LogStream) {
        // The length of most label sets needs two bytes.
        put_message(out, STREAM_LABELS, 128, |out| {
            self.put_labels(out, &stream.labels)
        });
        for entry in &stream.entries {
            put_entry(out, entry);
        }
    }

    /// Writes `{a="b", c="d"}` by merging two sorted lists. If both have a label, the stream's own
    /// value is used.
    fn put_labels(&self, out: &mut Vec<u8>, labels: &Labels) {
        let mut external = self.external.iter().peekable();
        let mut before = b"{".as_slice();
        let mut put = |out: &mut Vec<u8>, name: &str, value: &str| {
            out.extend_from_slice(before);
            before = b", ";
            out.extend_from_slice(name.as_bytes());
            out.push(b'=');
            put_quoted(out, value);
        };
        for (name, value) in labels.iter().filter(is_sent) {
            while let Some((name, value)) = external.next_if(|(other, _)| other.as_str() < name) {
                put(out, name, value);
            }
            external.next_if(|(other, _)| other == name);
            put(out, name, value);
        }
        for (name, value) in external {
            put(out, name, value);
        }
        if before == b"{" {
            out.push(b'{');
        }
        out.push(b'}');
    }
}

/// Returns false for labels that begin with `__`: they are internal to the agent, as in Alloy.
fn is_sent((name, _): &(&str, &str)) -> bool {
    !name.starts_with("__")
}

/// Returns the length of a label in Loki's text form, if no character has to be escaped.
fn label_len(name: &str, value: &str) -> usize {
    name.len() + value.len() + 5
}

/// Estimates the length of the stream's message, to guess how many bytes the length prefix needs.
fn expected_len(stream: &LogStream) -> usize {
    let lines: usize = stream
        .entries
        .iter()
        .map(|entry| entry_len(entry) + 3)
        .sum();
    let labels: usize = stream
        .labels
        .iter()
        .map(|(name, value)| label_len(name, value))
        .sum();
    lines + labels
}

fn put_entry(out: &mut Vec<u8>, entry: &LogEntry) {
    out.push(STREAM_ENTRIES);
    put_varint(out, entry_len(entry) as u64);
    let (seconds, nanos) = split(entry.timestamp_ns);
    out.push(ENTRY_TIMESTAMP);
    put_varint(out, timestamp_len(entry.timestamp_ns) as u64);
    put_integer(out, TIMESTAMP_SECONDS, seconds);
    put_integer(out, TIMESTAMP_NANOS, nanos);
    put_bytes(out, ENTRY_LINE, &entry.line);
    for (name, value) in entry.metadata.iter().flat_map(Labels::iter) {
        out.push(ENTRY_METADATA);
        put_varint(out, pair_len(name, value) as u64);
        put_bytes(out, PAIR_NAME, name.as_bytes());
        put_bytes(out, PAIR_VALUE, value.as_bytes());
    }
}

fn pair_len(name: &str, value: &str) -> usize {
    bytes_field_len(name.len()) + bytes_field_len(value.len())
}

fn entry_len(entry: &LogEntry) -> usize {
    let timestamp = timestamp_len(entry.timestamp_ns);
    let pairs = entry.metadata.iter().flat_map(Labels::iter);
    let metadata: usize = pairs
        .map(|(name, value)| bytes_field_len(pair_len(name, value)))
        .sum();
    1 + varint_len(timestamp as u64) + timestamp + bytes_field_len(entry.line.len()) + metadata
}

fn timestamp_len(timestamp_ns: i64) -> usize {
    let (seconds, nanos) = split(timestamp_ns);
    integer_field_len(seconds) + integer_field_len(nanos)
}

/// Returns seconds and nanoseconds. The nanoseconds are never negative, even before 1970.
fn split(timestamp_ns: i64) -> (i64, i64) {
    (
        timestamp_ns.div_euclid(NANOSECONDS),
        timestamp_ns.rem_euclid(NANOSECONDS),
    )
}

/// Quotes a value like Go's `strconv.Quote`, as far as the server's parser can see a difference.
///
/// NOTE: U+FFFD is escaped, although Go does not escape it: the parser takes an unescaped one for
/// invalid UTF-8 and refuses the request.
fn put_quoted(out: &mut Vec<u8>, value: &str) {
    alloy_go_compat::quote::put_quoted(out, value, |c| c.is_control() || c == '\u{fffd}');
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::prelude::*;
    use prost::Message as _;

    use super::*;
    use alloy_testing::messages::PushRequest;

    type Decoded = Vec<(String, Vec<(i64, i32, String)>)>;

    fn decode(piece: &[u8]) -> Decoded {
        let request = PushRequest::decode(piece).unwrap();
        let entry = |entry: alloy_testing::messages::EntryAdapter| {
            let timestamp = entry.timestamp.unwrap();
            (timestamp.seconds, timestamp.nanos, entry.line)
        };
        let streams = request.streams.into_iter();
        streams
            .map(|stream| {
                (
                    stream.labels,
                    stream.entries.into_iter().map(entry).collect(),
                )
            })
            .collect()
    }

    fn encode(external: &[(&str, &str)], streams: Vec<LogStream>) -> Vec<u8> {
        let mut piece = Vec::new();
        let encoder = LokiPushEncoder::new(&Labels::new(external.iter().copied()));
        encoder.encode(
            &LogBatch {
                streams,
                ..LogBatch::default()
            },
            &mut piece,
        );
        piece
    }

    fn stream(labels: &[(&str, &str)], lines: &[(i64, &str)]) -> LogStream {
        let entries = lines
            .iter()
            .map(|(timestamp_ns, line)| {
                LogEntry::new(*timestamp_ns, Bytes::copy_from_slice(line.as_bytes()))
            })
            .collect();
        LogStream {
            labels: Labels::new(labels.iter().copied()),
            entries,
        }
    }

    #[test]
    fn the_bytes_are_those_of_the_specification() {
        let piece = encode(&[], vec![stream(&[("a", "b")], &[(1_000_000_002, "hi")])]);
        assert_eq!(
            piece,
            b"\x0a\x15\x0a\x07{a=\"b\"}\x12\x0a\x0a\x04\x08\x01\x10\x02\x12\x02hi"
        );
    }

    #[test]
    fn labels_are_written_in_lokis_form() {
        let check = |external: &[(&str, &str)], labels: &[(&str, &str)], expected: &str| {
            assert_eq!(
                decode(&encode(external, vec![stream(labels, &[(1, "x")])]))[0].0,
                expected
            );
        };
        check(&[], &[], "{}");
        check(&[], &[("a", "b"), ("c", "d")], r#"{a="b", c="d"}"#);
        check(
            &[("b", "2")],
            &[("a", "1"), ("c", "3")],
            r#"{a="1", b="2", c="3"}"#,
        );
        check(
            &[("a", "x"), ("z", "y")],
            &[("a", "1")],
            r#"{a="1", z="y"}"#,
        );
        check(&[("z", "y")], &[], r#"{z="y"}"#);
        check(&[], &[("__tenant_id__", "t"), ("a", "b")], r#"{a="b"}"#);
        check(
            &[("__x", "1"), ("z", "2")],
            &[("__tmp_first", "web"), ("_a", "b")],
            r#"{_a="b", z="2"}"#,
        );
        check(&[], &[("p", "C:\\x\n\"q\"\t")], r#"{p="C:\\x\n\"q\"\t"}"#);
        check(
            &[],
            &[("p", "\x01\x7f\u{85}\u{fffd}é😀")],
            r#"{p="\x01\x7f\u0085\ufffdé😀"}"#,
        );
    }

    #[test]
    fn timestamps_before_1970_keep_positive_nanoseconds() {
        let times = [
            (0, (0, 0)),
            (-1, (-1, 999_999_999)),
            (i64::MAX, (9_223_372_036, 854_775_807)),
        ];
        for (timestamp_ns, (seconds, nanos)) in times {
            let decoded = decode(&encode(
                &[],
                vec![stream(&[("a", "b")], &[(timestamp_ns, "")])],
            ));
            assert_eq!(decoded[0].1, [(seconds, nanos, String::new())]);
        }
    }

    #[test]
    fn what_is_said_of_a_line_goes_with_it() {
        let mut stream = stream(&[("a", "b")], &[(1, "first"), (2, "second")]);
        let long = "v".repeat(200);
        stream.entries[1].metadata = Some(Labels::new([("trace_id", "0af7"), ("note", &long)]));
        let request = PushRequest::decode(encode(&[], vec![stream]).as_slice()).unwrap();
        let pairs = |entry: usize| -> Vec<(String, String)> {
            let pairs = request.streams[0].entries[entry].structured_metadata.iter();
            pairs
                .map(|pair| (pair.name.clone(), pair.value.clone()))
                .collect()
        };
        assert_eq!(pairs(0), []);
        assert_eq!(
            pairs(1),
            [
                ("note".to_owned(), long),
                ("trace_id".to_owned(), "0af7".to_owned())
            ]
        );
    }

    /// The batches are a push of 8 MB, and lines of one stream that are longer than a part may be.
    #[test]
    fn long_labels_are_not_repeated_for_each_line() {
        let labels = Labels::new([("a", "b".repeat(2000))]);
        let streams = vec![LogStream {
            labels,
            entries: vec![LogEntry::new(1, "line"); 1000],
        }];
        let parts = LokiPushEncoder::new(&Labels::new([("c", "d")])).cut(
            &LogBatch {
                streams,
                ..LogBatch::default()
            },
            1000,
        );
        assert!(
            parts.len() < 20 && parts.iter().map(LogBatch::len).sum::<usize>() == 1000,
            "{}",
            parts.len()
        );
    }

    #[test]
    fn a_large_batch_is_cut_into_parts_that_are_no_longer_than_asked_for() {
        let check = |streams: Vec<LogStream>, bytes_max: usize| {
            let encoder = LokiPushEncoder::new(&Labels::new([("external", "label")]));
            let batch = LogBatch {
                streams,
                lane: 7,
                ..LogBatch::default()
            };
            let mut whole = Vec::new();
            for part in encoder.cut(&batch, bytes_max) {
                let mut plain = Vec::new();
                encoder.encode(&part, &mut plain);
                assert!(
                    plain.len() <= bytes_max || part.len() == 1,
                    "{} bytes",
                    plain.len()
                );
                assert_eq!(part.lane, 7);
                whole.push(decode(&plain));
            }
            let lines = |requests: Vec<Decoded>| -> Vec<(String, (i64, i32, String))> {
                let streams = requests.into_iter().flatten();
                streams
                    .flat_map(|(labels, lines)| {
                        lines.into_iter().map(move |line| (labels.clone(), line))
                    })
                    .collect()
            };
            let mut plain = Vec::new();
            encoder.encode(&batch, &mut plain);
            let parts = whole.len();
            assert_eq!(lines(whole), lines(vec![decode(&plain)]));
            parts
        };
        let long = "x".repeat(1000);
        let lines: Vec<(i64, &str)> = (0..8000).map(|number| (number, long.as_str())).collect();
        let large = vec![
            stream(&[("a", "1")], &lines),
            stream(&[("a", "2")], &[(1, "short")]),
        ];
        assert_eq!(check(large, 1 << 20), 8);
        assert_eq!(check(vec![stream(&[("a", "1")], &lines[..3])], 100), 3);
        let many = (0..1000)
            .map(|number| stream(&[("a", &number.to_string())], &[(1, "x"), (2, "y")]))
            .collect();
        assert!(check(many, 1000) > 50);
        assert_eq!(check(vec![stream(&[("a", "1")], &[])], 100), 0);
    }

    #[test]
    fn a_stream_without_lines_is_left_out() {
        assert_eq!(encode(&[("a", "b")], vec![stream(&[("c", "d")], &[])]), b"");
    }

    proptest! {
        #[test]
        fn concatenated_pieces_decode_to_all_their_lines(
            batches in prop::collection::vec(prop::collection::vec((any::<i64>(), ".{0,300}"), 1..20), 0..5)
        ) {
            let mut body = Vec::new();
            let mut expected = Decoded::new();
            for lines in batches {
                let borrowed: Vec<_> = lines.iter().map(|(at, line)| (*at, line.as_str())).collect();
                body.extend(encode(&[], vec![stream(&[("a", "b")], &borrowed)]));
                let entry = |(at, line): (i64, String)| {
                    let (seconds, nanos) = split(at);
                    (seconds, nanos as i32, line)
                };
                expected.push((r#"{a="b"}"#.to_owned(), lines.into_iter().map(entry).collect()));
            }
            prop_assert_eq!(decode(&body), expected);
        }
    }
}
