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

use std::ops::Range;

use super::Samples;
use crate::proto::{write_v1, write_v2};
use crate::protobuf::tag::delimited;
use crate::protobuf::{put_bytes, put_message, put_varint};
use crate::remote_write::{SERIES_HISTOGRAMS, histogram, put_exemplars};
use crate::telemetry::{Exemplar, NativeHistogram};
use crate::wire::{Fields, delimited_message, pair, varint};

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
        put_ended(packed, self.ended);
        let mut fields = Vec::new();
        for (index, native, exemplars) in &self.extras {
            let time_ms = points[*index].0;
            fields.clear();
            if let Some(native) = native {
                put_message(&mut fields, SERIES_HISTOGRAMS, 128, |out| {
                    histogram::put(out, native, time_ms)
                });
            }
            put_exemplars(&mut fields, exemplars, time_ms);
            put_varint(packed, *index as u64);
            put_varint(packed, fields.len() as u64);
            packed.extend_from_slice(&fields);
        }
    }
}

/// Writes changes whose extras are packed already.
pub(super) fn put(packed: &mut Vec<u8>, ended: &[u32], extras: &[u8]) {
    if !ended.is_empty() || !extras.is_empty() {
        put_ended(packed, ended);
        packed.extend_from_slice(extras);
    }
}

fn put_ended(packed: &mut Vec<u8>, ended: &[u32]) {
    put_varint(packed, ended.len() as u64);
    ended
        .iter()
        .for_each(|place| put_varint(packed, (*place).into()));
}

/// Reads the places of the ended series from the beginning of the changes, so that the extras are left.
pub(super) fn take_ended(changes: &mut &[u8]) -> Option<Vec<u32>> {
    let count = if changes.is_empty() {
        0
    } else {
        varint(changes).ok()?
    };
    (0..count)
        .map(|_| u32::try_from(varint(changes).ok()?).ok())
        .collect()
}

/// The histograms and exemplars of a request, encoded for its version.
#[derive(Default)]
pub(crate) struct AllExtras {
    /// The texts that exemplars add to the table of version 2.0.
    pub(crate) symbols: Vec<u8>,
    next_symbol: u64,
    fields: Vec<u8>,
    /// The samples with extras. Each has its index, a flag that is true for a histogram, and its range in `fields`.
    samples: Vec<(usize, bool, Range<usize>)>,
}

/// The histogram and the exemplars of one sample.
#[derive(Clone, Copy)]
pub(crate) struct Extras<'a> {
    pub(crate) index: usize,
    pub(crate) has_histogram: bool,
    pub(crate) fields: &'a [u8],
}

impl<'a> Extras<'a> {
    /// Removes the exemplars of a histogram from `fields`, and returns them.
    pub(crate) fn take_exemplars_of_histogram(&mut self) -> &'a [u8] {
        let first = Fields::whole(self.fields).next().flatten();
        let Some(histogram) = first.filter(|_| self.has_histogram) else {
            return &[];
        };
        let exemplars = &self.fields[histogram.whole.len()..];
        self.fields = histogram.whole;
        exemplars
    }
}

impl Samples<'_> {
    /// Tells for each series of an earlier request whether it has a sample here. `None`: the request has other series.
    pub(crate) fn staying(&self, series: usize) -> Option<Vec<bool>> {
        let places = self.points.len() + self.ended.len();
        let removed_before = places
            .checked_sub(series)
            .filter(|_| series >= self.points.len())?;
        let mut stays = vec![true; places];
        for place in &self.ended {
            *stays.get_mut(*place as usize).filter(|stays| **stays)? = false;
        }
        if removed_before > 0 {
            let mut was_there = vec![true; places];
            self.ended[..removed_before]
                .iter()
                .for_each(|place| was_there[*place as usize] = false);
            let mut was_there = was_there.into_iter();
            stays.retain(|_| was_there.next() == Some(true));
        }
        Some(stays)
    }

    /// Reads the extras for a request with this number of symbols. Version 1.0 has none.
    pub(crate) fn extras(&self, symbols: u32) -> Option<AllExtras> {
        let mut all = AllExtras {
            next_symbol: symbols.into(),
            ..AllExtras::default()
        };
        let mut rest = self.extras;
        all.fields.reserve(rest.len());
        while !rest.is_empty() {
            let index = usize::try_from(varint(&mut rest).ok()?).ok()?;
            let (fields, start) = (delimited_message(&mut rest).ok()?, all.fields.len());
            if symbols == 0 {
                all.fields.extend_from_slice(fields);
            } else {
                all.convert(fields)?;
            }
            all.samples.push((
                index,
                fields.first() == Some(&SERIES_HISTOGRAMS),
                start..all.fields.len(),
            ));
        }
        Some(all)
    }
}

impl AllExtras {
    pub(crate) fn iter(&self) -> impl Iterator<Item = Extras<'_>> {
        self.samples
            .iter()
            .cloned()
            .map(|(index, has_histogram, fields)| Extras {
                index,
                has_histogram,
                fields: &self.fields[fields],
            })
    }

    /// Adds fields of version 1.0 as those of 2.0.
    fn convert(&mut self, fields: &[u8]) -> Option<()> {
        for field in Fields::whole(fields) {
            let field = field?;
            if field.number == write_v1::time_series::HISTOGRAMS {
                put_bytes(
                    &mut self.fields,
                    delimited(write_v2::time_series::HISTOGRAMS),
                    field.content()?,
                );
            } else {
                let exemplar = self.convert_exemplar(field.content()?)?;
                put_bytes(
                    &mut self.fields,
                    delimited(write_v2::time_series::EXEMPLARS),
                    &exemplar,
                );
            }
        }
        Some(())
    }

    /// Converts an exemplar to version 2.0, in which only the labels differ.
    fn convert_exemplar(&mut self, exemplar: &[u8]) -> Option<Vec<u8>> {
        let (mut references, mut rest) = (Vec::new(), Vec::new());
        for field in Fields::whole(exemplar) {
            let field = field?;
            if field.number != write_v1::exemplar::LABELS {
                rest.extend_from_slice(field.whole);
                continue;
            }
            let (name, value) = pair(field.content()?);
            for text in [name, value] {
                put_bytes(
                    &mut self.symbols,
                    delimited(write_v2::request::SYMBOLS),
                    text,
                );
                put_varint(&mut references, self.next_symbol);
                self.next_symbol += 1;
            }
        }
        let mut converted = Vec::new();
        put_bytes(
            &mut converted,
            delimited(write_v2::exemplar::LABELS_REFS),
            &references,
        );
        converted.append(&mut rest);
        Some(converted)
    }
}
