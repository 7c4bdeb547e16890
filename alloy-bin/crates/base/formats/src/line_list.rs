//! The lines of a Loki push request, for choosing some of them, and for naming each stream once.

use std::collections::HashMap;
use std::ops::Range;

use bytes::Bytes;
use twox_hash::XxHash3_64;

use super::protobuf::{put_bytes, put_message};
use super::snappy::{SpliceError, compress, decompress, join};
use super::split::Part;
use super::stream_sections::join_sections;
use super::wire::{Field, Fields};
use crate::proto::loki::{entry_adapter, push_request, stream_adapter};
use crate::proto::timestamp;
use crate::protobuf::tag::delimited;

/// The lines of a stream are sorted if one is this much older than an earlier one. Loki takes one hour.
pub(super) const DISORDER_MS: i64 = 10 * 60_000;

/// A decompressed push request.
#[derive(Debug)]
pub struct LineList {
    plain: Vec<u8>,
    /// The labels of each stream, once.
    streams: Vec<Vec<u8>>,
    lines: Vec<Line>,
    /// True if the request names a stream several times.
    has_repeats: bool,
}

#[derive(Debug)]
struct Line {
    stream: usize,
    time_ms: i64,
    /// The place of the whole field in the request.
    bytes: Range<usize>,
}

/// Joins compressed push requests to one that names each stream once. Loki reports only the errors of the last
/// occurrence of a stream.
pub fn join_streams(blocks: &[Bytes]) -> Result<Bytes, SpliceError> {
    if let Some(joined) = join_sections(blocks) {
        return Ok(joined);
    }
    let joined = join(blocks)?;
    match LineList::read(&joined) {
        Some(list) if list.has_repeats => Ok(list.part(0..list.lines.len()).body),
        // The endpoint names the fault of a damaged request.
        _ => Ok(joined),
    }
}

impl LineList {
    /// Reads a compressed request. Returns `None` if it is damaged.
    pub fn read(block: &[u8]) -> Option<Self> {
        let plain = decompress(block)?;
        let mut numbers: HashMap<&[u8], usize> = HashMap::new();
        let mut streams = Vec::new();
        let mut lines = Vec::new();
        let mut occurrences = 0;
        for field in Fields::whole(&plain) {
            let content = field?.content()?;
            let labels = inside(content, stream_adapter::LABELS)?;
            let stream = *numbers.entry(labels).or_insert_with(|| {
                streams.push(labels.to_vec());
                streams.len() - 1
            });
            occurrences += 1;
            for field in Fields::whole(content) {
                let field = field?;
                if field.number == stream_adapter::ENTRIES {
                    let start = field.whole.as_ptr().addr() - plain.as_ptr().addr();
                    lines.push(Line {
                        stream,
                        time_ms: time_ms(field.content()?),
                        bytes: start..start + field.whole.len(),
                    });
                }
            }
        }
        Some(LineList {
            has_repeats: occurrences > streams.len(),
            plain,
            streams,
            lines,
        })
    }

    /// Returns a hash of the stream and the time in milliseconds of each line, in the order of the request.
    pub fn keys(&self) -> Vec<(u64, i64)> {
        let hashes = self
            .streams
            .iter()
            .map(|labels| XxHash3_64::oneshot(labels));
        let hashes: Vec<u64> = hashes.collect();
        let key = |line: &Line| (hashes[line.stream], line.time_ms);
        self.lines.iter().map(key).collect()
    }

    /// Makes a request of the lines at these places in [`LineList::keys`]. It names each stream once.
    ///
    /// # Panics
    /// Panics if there is no line at a place.
    pub fn part(&self, places: impl IntoIterator<Item = usize>) -> Part {
        let mut lines: Vec<&Line> = places.into_iter().map(|place| &self.lines[place]).collect();
        lines.sort_by_key(|line| line.stream);
        let mut plain = Vec::new();
        for stream in lines.chunk_by_mut(|one, other| one.stream == other.stream) {
            if is_in_disorder(stream) {
                stream.sort_by_key(|line| line.time_ms);
            }
            let labels = &self.streams[stream[0].stream];
            let bytes = labels.len() + stream.iter().map(|line| line.bytes.len()).sum::<usize>();
            plain.reserve(bytes + 16);
            put_message(&mut plain, delimited(push_request::STREAMS), bytes, |out| {
                put_bytes(out, delimited(stream_adapter::LABELS), labels);
                for line in &*stream {
                    out.extend_from_slice(&self.plain[line.bytes.clone()]);
                }
            });
        }
        Part {
            body: compress(&plain).into(),
            items: lines.len() as u32,
        }
    }
}

fn is_in_disorder(lines: &[&Line]) -> bool {
    let mut newest_ms = i64::MIN;
    lines.iter().any(|line| {
        newest_ms = newest_ms.max(line.time_ms);
        newest_ms.saturating_sub(line.time_ms) > DISORDER_MS
    })
}

/// Returns the time of an entry, rounded down to a second.
pub(super) fn time_ms(entry: &[u8]) -> i64 {
    let time = inside(entry, entry_adapter::TIMESTAMP).unwrap_or_default();
    match Fields::of(time).next() {
        Some(Ok((timestamp::SECONDS, Field::Varint(seconds)))) => {
            (seconds as i64).saturating_mul(1000)
        }
        _ => 0,
    }
}

fn inside(message: &[u8], number: u64) -> Option<&[u8]> {
    let mut fields = Fields::of(message).flatten();
    fields.find(|(found, _)| *found == number)?.1.bytes().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::telemetry::{Labels, LogBatch, LogEntry, LogStream};
    use crate::{LokiPushEncoder, read_loki_push};

    /// Makes a request with one stream, and a line at each of the minutes.
    fn block(name: &str, minutes: &[i64]) -> Bytes {
        let entry = |minute: &i64| LogEntry::new(minute * 60_000_000_000, "x");
        let streams = vec![LogStream {
            labels: Labels::new([("a", name)]),
            entries: minutes.iter().map(entry).collect(),
        }];
        let batch = LogBatch {
            streams,
            ..LogBatch::default()
        };
        let mut plain = Vec::new();
        LokiPushEncoder::new(&Labels::new::<&str, &str>([])).encode(&batch, &mut plain);
        compress(&plain).into()
    }

    fn minutes(block: &[u8]) -> Vec<Vec<i64>> {
        let streams = read_loki_push(&decompress(block).unwrap().into(), 100).unwrap();
        let minute = |entry: &LogEntry| entry.timestamp_ns / 60_000_000_000;
        let lines = streams.iter().map(|stream| &stream.entries);
        lines.map(|all| all.iter().map(minute).collect()).collect()
    }

    #[test]
    fn a_stream_is_named_once_and_sorted_only_if_loki_needs_it() {
        let blocks = [
            block("near", &[2, 3]),
            block("far", &[1, 90]),
            block("near", &[1]),
            block("far", &[2]),
        ];
        let joined = join_streams(&blocks).unwrap();
        assert_eq!(minutes(&joined), [[2, 3, 1], [1, 2, 90]]);
        let part = LineList::read(&joined).unwrap().part([1, 5]);
        assert_eq!(
            (part.items, minutes(&part.body)),
            (2, vec![vec![3], vec![90]])
        );
    }
}
