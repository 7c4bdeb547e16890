//! The differences between the samples of a request and those of an earlier one, apart from times and values.
//!
//! ```text
//! changes: number of ended series | their places | for each sample with extras: its index | length | fields
//! ```
//!
//! All numbers are varints. The fields are the histogram and the exemplars of a series in remote write 1.0.
//!
//! The places of ended series are those in the first request, in the order in which the series ended. So the changes fit
//! every request in between: one with `n` series less than the first lacks the first `n` of the list.

use bytes::Bytes;

use crate::proto::{write_v1, write_v2};
use crate::protobuf::tag::delimited;
use crate::protobuf::{put_bytes, put_message, put_varint};
use crate::remote_write::{
    SERIES_EXEMPLARS, SERIES_HISTOGRAMS, histogram, labels_len, put_exemplar, put_point,
};
use crate::telemetry::{Exemplar, NativeHistogram};
use crate::wire::{Fields, delimited_message, pair, varint};
use crate::{compress, decompress, is_remote_write_2};

/// The differences between the samples of a request and those of the first request with their series.
#[derive(Debug, Default)]
pub struct Changes<'a> {
    /// The places in the first request of the series that have no sample any more. Later requests only add to the end.
    pub ended: &'a [u32],
    /// The samples that are native histograms or have exemplars, by ascending index.
    pub extras: Vec<(usize, Option<&'a NativeHistogram>, &'a [Exemplar])>,
}

impl Changes<'_> {
    pub(super) fn put(&self, packed: &mut Vec<u8>, points: &[(i64, f64)]) {
        if self.ended.is_empty() && self.extras.is_empty() {
            return;
        }
        put_varint(packed, self.ended.len() as u64);
        self.ended.iter().for_each(|place| put_varint(packed, (*place).into()));
        let mut fields = Vec::new();
        for (index, native, exemplars) in &self.extras {
            let time_ms = points[*index].0;
            fields.clear();
            if let Some(native) = native {
                put_message(&mut fields, SERIES_HISTOGRAMS, 128, |out| histogram::put(out, native, time_ms));
            }
            for exemplar in *exemplars {
                put_message(&mut fields, SERIES_EXEMPLARS, 64, |out| put_exemplar(out, exemplar, time_ms));
            }
            put_varint(packed, *index as u64);
            put_varint(packed, fields.len() as u64);
            packed.extend_from_slice(&fields);
        }
    }
}

/// The numbers of the fields in one version of remote write.
struct Layout {
    series: u64,
    histograms: u64,
    exemplars: u64,
}

const FIRST: Layout = Layout {
    series: write_v1::write_request::TIMESERIES,
    histograms: write_v1::time_series::HISTOGRAMS,
    exemplars: write_v1::time_series::EXEMPLARS,
};
const SECOND: Layout = Layout {
    series: write_v2::request::TIMESERIES,
    histograms: write_v2::time_series::HISTOGRAMS,
    exemplars: write_v2::time_series::EXEMPLARS,
};
const _: () = assert!(write_v1::time_series::SAMPLES == write_v2::time_series::SAMPLES);

/// Returns the compressed request with these points and packed changes. `None`: they do not fit it, or it is damaged.
pub(super) fn apply(body: &[u8], points: &[(i64, f64)], mut changes: &[u8]) -> Option<Bytes> {
    let is_second = is_remote_write_2(body);
    let layout = if is_second { SECOND } else { FIRST };
    let plain = decompress(body)?;
    let (mut others, mut series) = (Vec::new(), Vec::with_capacity(points.len()));
    for field in Fields::whole(&plain) {
        let field = field?;
        if field.number == layout.series { series.push(field.content()?) } else { others.push(field.whole) }
    }
    remove_ended(&mut series, points.len(), &mut changes)?;
    let mut writer = Writer {
        layout,
        points: points.iter().enumerate(),
        extras: take_extras(changes)?.into_iter().peekable(),
        symbols: is_second.then(|| NewSymbols { next: others.len() as u64, encoded: Vec::new() }),
    };
    let mut request = Vec::with_capacity(plain.len() + plain.len() / 8 + 2 * changes.len());
    others.iter().for_each(|field| request.extend_from_slice(field));
    let series_at = request.len();
    for series in series {
        let mut is_valid = false;
        put_message(&mut request, delimited(writer.layout.series), series.len(), |out| {
            is_valid = writer.put_series(out, series).is_some();
        });
        is_valid.then_some(())?;
    }
    if let Some(symbols) = writer.symbols {
        request.splice(series_at..series_at, symbols.encoded);
    }
    (writer.points.next().is_none() && writer.extras.next().is_none()).then(|| compress(&request).into())
}

/// Reads the places of the ended series, and removes those that the request still has.
fn remove_ended(series: &mut Vec<&[u8]>, points: usize, changes: &mut &[u8]) -> Option<()> {
    let count = if changes.is_empty() { 0 } else { usize::try_from(varint(changes).ok()?).ok()? };
    if count == 0 || count > changes.len() {
        return (count == 0).then_some(());
    }
    let removed_before = (points + count).checked_sub(series.len())?;
    // For each place of the first request, tells whether the series stays. `None`: this request does not have it.
    let mut stays = vec![Some(true); points + count];
    for number in 0..count {
        let place = usize::try_from(varint(changes).ok()?).ok()?;
        *stays.get_mut(place)? = (number >= removed_before).then_some(false);
    }
    let mut stays = stays.into_iter().flatten();
    series.retain(|_| stays.next() == Some(true));
    Some(())
}

fn take_extras(mut changes: &[u8]) -> Option<Vec<(usize, &[u8])>> {
    let mut extras = Vec::new();
    while !changes.is_empty() {
        let index = usize::try_from(varint(&mut changes).ok()?).ok()?;
        extras.push((index, delimited_message(&mut changes).ok()?));
    }
    Some(extras)
}

/// Writes series with the next points.
struct Writer<'a> {
    layout: Layout,
    points: std::iter::Enumerate<std::slice::Iter<'a, (i64, f64)>>,
    extras: std::iter::Peekable<std::vec::IntoIter<(usize, &'a [u8])>>,
    /// Set in version 2.0.
    symbols: Option<NewSymbols>,
}

/// The texts that exemplars add to the table of a request.
struct NewSymbols {
    next: u64,
    encoded: Vec<u8>,
}

impl Writer<'_> {
    fn put_series(&mut self, out: &mut Vec<u8>, series: &[u8]) -> Option<()> {
        // The fields from `start` to `end` stay as they are.
        let (mut start, mut end) = (0, labels_len(series));
        for field in Fields::whole(&series[end..]) {
            let field = field?;
            let is_item = [write_v1::time_series::SAMPLES, self.layout.histograms].contains(&field.number);
            if is_item || field.number == self.layout.exemplars {
                out.extend_from_slice(&series[start..end]);
                start = end + field.whole.len();
            }
            end += field.whole.len();
            if is_item {
                self.put_item(out)?;
            }
        }
        out.extend_from_slice(&series[start..]);
        Some(())
    }

    /// Writes the next sample or histogram, and its exemplars.
    fn put_item(&mut self, out: &mut Vec<u8>) -> Option<()> {
        let (index, (time_ms, value)) = self.points.next()?;
        let extras = self.extras.next_if(|(other, _)| *other == index).map_or(&[][..], |(_, fields)| fields);
        if extras.first() != Some(&SERIES_HISTOGRAMS) {
            put_point(out, *time_ms, *value);
        }
        let Some(symbols) = &mut self.symbols else {
            out.extend_from_slice(extras);
            return Some(());
        };
        for field in Fields::whole(extras) {
            let field = field?;
            if field.number == FIRST.histograms {
                put_bytes(out, delimited(SECOND.histograms), field.content()?);
            } else {
                put_bytes(out, delimited(SECOND.exemplars), &symbols.convert(field.content()?)?);
            }
        }
        Some(())
    }
}

impl NewSymbols {
    /// Converts an exemplar to version 2.0, in which only the labels differ.
    fn convert(&mut self, exemplar: &[u8]) -> Option<Vec<u8>> {
        let (mut references, mut rest) = (Vec::new(), Vec::new());
        for field in Fields::whole(exemplar) {
            let field = field?;
            if field.number != write_v1::exemplar::LABELS {
                rest.extend_from_slice(field.whole);
                continue;
            }
            let (name, value) = pair(field.content()?);
            for text in [name, value] {
                put_bytes(&mut self.encoded, delimited(write_v2::request::SYMBOLS), text);
                put_varint(&mut references, self.next);
                self.next += 1;
            }
        }
        let mut converted = Vec::new();
        put_bytes(&mut converted, delimited(write_v2::exemplar::LABELS_REFS), &references);
        converted.append(&mut rest);
        Some(converted)
    }
}
