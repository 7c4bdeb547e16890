//! Joins several 2.0 requests to one, and converts a 2.0 request to a 1.0 request.

use bytes::Bytes;

use super::symbols::Symbols;
use super::{
    EXEMPLAR_LABELS, METADATA_HELP, METADATA_UNIT, REQUEST_TIMESERIES, SERIES_EXEMPLARS,
    SERIES_LABELS, SERIES_METADATA,
};
use crate::proto::write_v2::{exemplar, request, time_series};
use crate::protobuf::tag::delimited;
use crate::protobuf::{put_bytes, put_integer, put_message, put_varint};
use crate::remote_write::{self, histogram};
use crate::snappy::{compress, decompress, first_byte};
use crate::wire::{Fields, varint};
use crate::{Part, SpliceError};

/// Returns true if a compressed request has version 2.0. Such a request begins with the table of
/// symbols, and 1.0 has no field with that number.
pub fn is_remote_write_2(block: &[u8]) -> bool {
    first_byte(block) == Some(delimited(request::SYMBOLS))
}

/// Joins compressed 2.0 requests to one. References are relative to the table of their own request,
/// so the requests are encoded again, unless there is only one. Strings that several requests share
/// are in the result once.
pub fn join_remote_write_2(blocks: &[Bytes]) -> Result<Bytes, SpliceError> {
    if let [only] = blocks {
        return Ok(only.clone());
    }
    let mut joined = Joined {
        symbols: Symbols::new(),
        series: Vec::new(),
        message: Vec::new(),
        table: Vec::new(),
    };
    for block in blocks {
        decompress(block)
            .and_then(|plain| joined.add(&plain))
            .ok_or(SpliceError::Message)?;
    }
    let mut plain = joined.symbols.into_encoded();
    plain.append(&mut joined.series);
    Ok(compress(&plain).into())
}

struct Joined {
    symbols: Symbols,
    series: Vec<u8>,
    /// The series that is being written, before its length is known.
    message: Vec<u8>,
    /// The reference in the joined request for each reference in the request that is being read.
    table: Vec<u32>,
}

impl Joined {
    fn add(&mut self, plain: &[u8]) -> Option<()> {
        self.table.clear();
        for field in Fields::whole(plain) {
            let field = field?;
            match field.number {
                request::SYMBOLS => self.table.push(self.symbols.reference(field.content()?)),
                request::TIMESERIES => {
                    self.message.clear();
                    put_series(&mut self.message, field.content()?, &self.table)?;
                    put_bytes(&mut self.series, REQUEST_TIMESERIES, &self.message);
                }
                _ => return None,
            }
        }
        Some(())
    }
}

fn put_series(out: &mut Vec<u8>, series: &[u8], table: &[u32]) -> Option<()> {
    for field in Fields::whole(series) {
        let field = field?;
        match field.number {
            time_series::LABELS_REFS => {
                put_references(out, SERIES_LABELS, field.content()?, table)?
            }
            time_series::EXEMPLARS => {
                let mut exemplar = Vec::new();
                for field in Fields::whole(field.content()?) {
                    let field = field?;
                    match field.number {
                        exemplar::LABELS_REFS => {
                            put_references(&mut exemplar, EXEMPLAR_LABELS, field.content()?, table)?
                        }
                        _ => exemplar.extend_from_slice(field.whole),
                    }
                }
                put_bytes(out, SERIES_EXEMPLARS, &exemplar);
            }
            time_series::METADATA => {
                let mut metadata = Vec::new();
                for field in Fields::whole(field.content()?) {
                    let field = field?;
                    let tag = field.whole[0];
                    match tag {
                        METADATA_HELP | METADATA_UNIT => {
                            let reference =
                                *table.get(usize::try_from(field.value.integer().ok()?).ok()?)?;
                            put_integer(&mut metadata, tag, reference.into());
                        }
                        _ => metadata.extend_from_slice(field.whole),
                    }
                }
                put_bytes(out, SERIES_METADATA, &metadata);
            }
            _ => out.extend_from_slice(field.whole),
        }
    }
    Some(())
}

fn put_references(out: &mut Vec<u8>, tag: u8, mut packed: &[u8], table: &[u32]) -> Option<()> {
    let mut is_whole = true;
    put_message(out, tag, packed.len(), |out| {
        while is_whole && !packed.is_empty() {
            match translate(&mut packed, table) {
                Some(reference) => put_varint(out, reference.into()),
                None => is_whole = false,
            }
        }
    });
    is_whole.then_some(())
}

fn translate(packed: &mut &[u8], table: &[u32]) -> Option<u32> {
    table
        .get(usize::try_from(varint(packed).ok()?).ok()?)
        .copied()
}

/// Converts a compressed 2.0 request to 1.0 and counts its samples. Data that 1.0 can't represent
/// is left out: histograms with custom bounds, and the metadata of series, which 1.0 sends
/// separately. Returns `None` if the request does not have version 2.0.
pub fn older_remote_write(block: &[u8]) -> Option<Part> {
    if !is_remote_write_2(block) {
        return None;
    }
    let plain = decompress(block)?;
    let mut symbols = Vec::new();
    let mut items = 0;
    let mut older = Vec::new();
    for field in Fields::whole(&plain) {
        let field = field?;
        match field.number {
            request::SYMBOLS => symbols.push(field.content()?),
            request::TIMESERIES => {
                items += put_older_series(&mut older, field.content()?, &symbols)?;
            }
            _ => return None,
        }
    }
    Some(Part {
        body: compress(&older).into(),
        items,
    })
}

/// Adds a series to a 1.0 request and returns the number of its samples.
fn put_older_series(request: &mut Vec<u8>, series: &[u8], symbols: &[&[u8]]) -> Option<u32> {
    let (mut labels, mut values, mut exemplars) = (Vec::new(), Vec::new(), Vec::new());
    let (mut items, mut has_histograms) = (0, false);
    for field in Fields::whole(series) {
        let field = field?;
        match field.number {
            time_series::LABELS_REFS => put_labels(&mut labels, field.content()?, symbols)?,
            time_series::SAMPLES => {
                items += 1;
                values.extend_from_slice(field.whole);
            }
            time_series::HISTOGRAMS => {
                has_histograms = true;
                if !histogram::has_custom_buckets(field.content()?) {
                    items += 1;
                    put_bytes(
                        &mut values,
                        remote_write::SERIES_HISTOGRAMS,
                        field.content()?,
                    );
                }
            }
            time_series::EXEMPLARS => {
                let mut exemplar = Vec::new();
                for field in Fields::whole(field.content()?) {
                    let field = field?;
                    match field.number {
                        exemplar::LABELS_REFS => {
                            put_labels(&mut exemplar, field.content()?, symbols)?
                        }
                        _ => exemplar.extend_from_slice(field.whole),
                    }
                }
                put_bytes(&mut exemplars, remote_write::SERIES_EXEMPLARS, &exemplar);
            }
            _ => {}
        }
    }
    if items == 0 {
        return Some(0);
    }
    // The exemplars of histograms follow apart. `remote_write.rs` has the reason.
    if !has_histograms {
        values.append(&mut exemplars);
    }
    for fields in [values, exemplars].iter().filter(|one| !one.is_empty()) {
        let series = [labels.as_slice(), fields].concat();
        put_bytes(request, remote_write::REQUEST_TIMESERIES, &series);
    }
    Some(items)
}

fn put_labels(out: &mut Vec<u8>, mut packed: &[u8], symbols: &[&[u8]]) -> Option<()> {
    while !packed.is_empty() {
        let mut text = || {
            symbols
                .get(usize::try_from(varint(&mut packed).ok()?).ok()?)
                .copied()
        };
        remote_write::put_label(out, text()?, text()?);
    }
    Some(())
}
