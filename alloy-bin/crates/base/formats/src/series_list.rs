//! The series of a remote-write request, for choosing some of them.

use std::ops::Range;

use twox_hash::XxHash64;

use super::protobuf::{put_bytes, put_message};
use super::remote_write::labels_len;
use super::snappy::{compress, decompress};
use super::split::{Part, items};
use super::wire::{Fields, packed_varints, pair};
use crate::proto::write_v1::{label, time_series, write_request};
use crate::proto::write_v2;
use crate::protobuf::tag::delimited;

/// The identity of a series, which is the same in remote write 1.0 and 2.0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct SeriesKey {
    metric: u64,
    labels: u64,
}

impl SeriesKey {
    /// Returns true if the series belongs to the metric with this name.
    pub fn is_of(self, metric: &str) -> bool {
        self.metric == SeriesKey::hash_metric(metric)
    }

    /// Returns a hash of the metric's name.
    pub fn metric(self) -> u64 {
        self.metric
    }

    /// Returns the result of [`SeriesKey::metric`] for the metric with this name.
    pub fn hash_metric(name: &str) -> u64 {
        XxHash64::oneshot(0, name.as_bytes())
    }

    /// Returns a hash of all labels.
    pub fn labels(self) -> u64 {
        self.labels
    }

    /// Makes the key of a series of version 1.0, whose labels are its first fields.
    fn of(series: &[u8]) -> Self {
        let labels = &series[..labels_len(series)];
        let mut pairs = Fields::of(labels)
            .flatten()
            .filter_map(|(_, label)| label.bytes().ok())
            .map(pair);
        let name = pairs
            .find(|(name, _)| *name == b"__name__")
            .map(|(_, value)| value);
        SeriesKey {
            metric: XxHash64::oneshot(0, name.unwrap_or_default()),
            labels: XxHash64::oneshot(0, labels),
        }
    }

    /// Makes the key of a series of version 2.0.
    fn with_symbols(series: &[u8], symbols: &[&[u8]]) -> Option<Self> {
        let is_labels = |(number, _): &(u64, _)| *number == write_v2::time_series::LABELS_REFS;
        let packed = Fields::of(series)
            .flatten()
            .find(is_labels)
            .and_then(|(_, field)| field.bytes().ok());
        let mut texts = packed_varints(packed.unwrap_or_default())
            .map(|reference| symbols.get(usize::try_from(reference.ok()?).ok()?));
        let mut labels = Vec::new();
        while let Some(name) = texts.next() {
            let (name, value) = (name?, texts.next()??);
            put_message(
                &mut labels,
                delimited(time_series::LABELS),
                name.len() + value.len(),
                |out| {
                    put_bytes(out, delimited(label::NAME), name);
                    put_bytes(out, delimited(label::VALUE), value);
                },
            );
        }
        Some(SeriesKey::of(&labels))
    }
}

/// A decompressed request of remote write 1.0 or 2.0 that has only series.
#[derive(Debug)]
pub struct SeriesList {
    plain: Vec<u8>,
    /// The length of the symbols of version 2.0, which come first.
    symbols_bytes: usize,
    series: Vec<Entry>,
}

#[derive(Debug)]
struct Entry {
    key: SeriesKey,
    items: u32,
    has_histogram: bool,
    /// The place of the whole field in the request.
    bytes: Range<usize>,
}

impl SeriesList {
    /// Reads a compressed request. Returns `None` if it is damaged, or has metadata apart from series.
    pub fn read(block: &[u8]) -> Option<Self> {
        let plain = decompress(block)?;
        let (mut symbols, mut symbols_bytes, mut series, mut end) = (Vec::new(), 0, Vec::new(), 0);
        for field in Fields::whole(&plain) {
            let field = field?;
            let (content, bytes) = (field.content()?, end..end + field.whole.len());
            end = bytes.end;
            let key = match field.number {
                write_v2::request::SYMBOLS if series.is_empty() => {
                    symbols.push(content);
                    symbols_bytes = end;
                    continue;
                }
                write_request::TIMESERIES => SeriesKey::of(content),
                write_v2::request::TIMESERIES => SeriesKey::with_symbols(content, &symbols)?,
                _ => return None,
            };
            let rest = &content[labels_len(content)..];
            series.push(Entry {
                key,
                items: items(field.number, rest),
                has_histogram: has_histogram(field.number, rest),
                bytes,
            });
        }
        Some(SeriesList {
            plain,
            symbols_bytes,
            series,
        })
    }

    /// Returns the series in the order of the request. A series can occur several times.
    pub fn keys(&self) -> impl ExactSizeIterator<Item = SeriesKey> {
        self.series.iter().map(|entry| entry.key)
    }

    /// Returns for each of [`SeriesList::keys`] whether it has a native histogram.
    pub fn histograms(&self) -> impl Iterator<Item = bool> {
        self.series.iter().map(|entry| entry.has_histogram)
    }

    /// Makes a request of the series at these places in [`SeriesList::keys`].
    ///
    /// # Panics
    /// Panics if there is no series at a place.
    pub fn part(&self, places: impl IntoIterator<Item = usize>) -> Part {
        let (mut plain, mut items) = (self.plain[..self.symbols_bytes].to_vec(), 0);
        for place in places {
            let entry = &self.series[place];
            plain.extend_from_slice(&self.plain[entry.bytes.clone()]);
            items += entry.items;
        }
        Part {
            body: compress(&plain).into(),
            items,
        }
    }
}

/// Returns true if a series in the field with this number has a native histogram.
fn has_histogram(number: u64, series: &[u8]) -> bool {
    let histograms = match number {
        write_request::TIMESERIES => time_series::HISTOGRAMS,
        _ => write_v2::time_series::HISTOGRAMS,
    };
    Fields::of(series)
        .flatten()
        .any(|(field, _)| field == histograms)
}
