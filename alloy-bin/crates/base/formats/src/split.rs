//! Splits a request into two halves.

use bytes::Bytes;

use super::protobuf::put_bytes;
use super::snappy::{compress, decompress};
use super::wire::Fields;
use crate::proto::write_v1::{time_series, write_request};
use crate::proto::{loki, write_v2};
use crate::protobuf::tag::delimited;

/// A compressed request that is complete by itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Part {
    /// The compressed body.
    pub body: Bytes,
    /// The number of samples or lines.
    pub items: u32,
}

// A Loki push is split like a request of remote write 1.0, whose numbers it has.
const _: () = assert!(
    loki::push_request::STREAMS == write_request::TIMESERIES
        && loki::stream_adapter::LABELS == time_series::LABELS
        && loki::stream_adapter::ENTRIES == time_series::SAMPLES
);

/// Splits a compressed request (remote-write 1.0 or 2.0, or a Loki push) between two series. If
/// there is only one series, 1.0 requests and Loki pushes are split between two of its items. The
/// two halves, sent one after the other, are equivalent to the whole. Returns `None` if there is
/// nothing to split, or if the request is damaged.
pub fn split(block: &[u8]) -> Option<[Part; 2]> {
    let plain = decompress(block)?;
    let (mut shared, mut elements) = (Vec::new(), Vec::new());
    for field in Fields::whole(&plain) {
        let field = field?;
        match field.number {
            write_v2::request::SYMBOLS => shared.extend_from_slice(field.whole),
            _ => elements.push(field),
        }
    }
    if let [only] = elements.as_slice() {
        return (only.number == write_request::TIMESERIES)
            .then(|| split_series(only.content().unwrap_or_default()))
            .flatten();
    }
    let (left, right) = elements.split_at(elements.len() / 2);
    if left.is_empty() {
        return None;
    }
    Some([left, right].map(|half| {
        let mut plain = shared.clone();
        half.iter()
            .for_each(|element| plain.extend_from_slice(element.whole));
        let items = half
            .iter()
            .map(|element| items(element.number, element.content().unwrap_or_default()))
            .sum();
        Part {
            body: compress(&plain).into(),
            items,
        }
    }))
}

/// Splits a series of remote-write 1.0 or a stream. Both halves get its labels; fields that are
/// neither labels nor items go to the first half only.
fn split_series(series: &[u8]) -> Option<[Part; 2]> {
    let (mut labels, mut others, mut items) = (Vec::new(), Vec::new(), Vec::new());
    for field in Fields::whole(series) {
        let field = field?;
        match field.number {
            time_series::LABELS => labels.extend_from_slice(field.whole),
            number if is_item(write_request::TIMESERIES, number) => items.push(field.whole),
            _ => others.extend_from_slice(field.whole),
        }
    }
    let (left, right) = items.split_at(items.len() / 2);
    if left.is_empty() {
        return None;
    }
    Some([(left, others), (right, Vec::new())].map(|(half, others)| {
        let series = [labels.as_slice(), &half.concat(), &others].concat();
        let mut plain = Vec::with_capacity(series.len() + 8);
        put_bytes(&mut plain, delimited(write_request::TIMESERIES), &series);
        Part {
            body: compress(&plain).into(),
            items: half.len() as u32,
        }
    }))
}

/// Counts the samples and histograms of a series, or the lines of a stream.
pub(super) fn items(number: u64, element: &[u8]) -> u32 {
    Fields::of(element)
        .flatten()
        .filter(|(field, _)| is_item(number, *field))
        .count() as u32
}

fn is_item(element: u64, field: u64) -> bool {
    match element {
        write_request::TIMESERIES => {
            matches!(field, time_series::SAMPLES | time_series::HISTOGRAMS)
        }
        write_v2::request::TIMESERIES => {
            matches!(
                field,
                write_v2::time_series::SAMPLES | write_v2::time_series::HISTOGRAMS
            )
        }
        _ => false,
    }
}
