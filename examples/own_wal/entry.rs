//! The entries of the journal's file, and the [`Place`] of a consumer. Each number has 64 bits, and is little-endian.
//!
//! ```text
//! entry:    | checksum | length | end position | count | record ... | count | place ... |
//! record:   | stamp | length | payload |
//! place:    | length | name | acknowledged | dropped | count | position ahead ... |
//! ```

use std::collections::BTreeSet;
use std::ops::Range;

use alloy_wal::{Position, Record};

/// The bytes that a record takes besides its payload.
pub(crate) const RECORD_OVERHEAD: u64 = 16;

/// The progress of one consumer.
#[derive(Default)]
pub(crate) struct Place {
    pub(crate) name: String,
    /// All records below this position are acknowledged.
    pub(crate) acknowledged: Position,
    /// The acknowledged positions above that.
    pub(crate) ahead: BTreeSet<Position>,
    pub(crate) saved: Position,
    pub(crate) dropped: u64,
}

impl Place {
    pub(crate) fn acknowledge(&mut self, positions: Range<Position>) {
        self.ahead
            .extend(positions.start.max(self.acknowledged)..positions.end);
        while self.ahead.remove(&self.acknowledged) {
            self.acknowledged += 1;
        }
    }
}

/// Returns the entry for the records before the position `end`, and the places of all consumers.
pub(crate) fn encode<'a>(
    end: Position,
    records: impl ExactSizeIterator<Item = &'a Record>,
    places: impl ExactSizeIterator<Item = &'a Place>,
) -> Vec<u8> {
    let mut body = Vec::new();
    put(&mut body, [end, records.len() as u64]);
    for record in records {
        put(&mut body, [record.stamp_ms, record.payload.len() as u64]);
        body.extend(&record.payload);
    }
    put(&mut body, [places.len() as u64]);
    for place in places {
        put(&mut body, [place.name.len() as u64]);
        body.extend(place.name.bytes());
        put(
            &mut body,
            [place.acknowledged, place.dropped, place.ahead.len() as u64],
        );
        put(&mut body, place.ahead.iter().copied());
    }
    let mut entry = Vec::new();
    put(
        &mut entry,
        [crc32fast::hash(&body).into(), body.len() as u64],
    );
    [entry, body].concat()
}

/// Reads the next entry. Returns `None` at the end of the file, and for an entry that is torn or damaged.
pub(crate) fn take(file: &mut &[u8]) -> Option<(Position, Vec<Record>, Vec<Place>)> {
    let checksum = number(file)?;
    let body = &mut bytes(file).filter(|body| checksum == u64::from(crc32fast::hash(body)))?;
    let (end, mut records, mut places) = (number(body)?, Vec::new(), Vec::new());
    for position in end.checked_sub(number(body)?)?..end {
        let (stamp_ms, payload) = (number(body)?, bytes(body)?.to_vec().into());
        records.push(Record {
            position,
            stamp_ms,
            payload,
        });
    }
    for _ in 0..number(body)? {
        let name = str::from_utf8(bytes(body)?).ok()?.to_owned();
        let (acknowledged, dropped) = (number(body)?, number(body)?);
        let ahead = (0..number(body)?)
            .map(|_| number(body))
            .collect::<Option<_>>()?;
        places.push(Place {
            name,
            acknowledged,
            ahead,
            saved: acknowledged,
            dropped,
        });
    }
    Some((end, records, places))
}

fn put(out: &mut Vec<u8>, numbers: impl IntoIterator<Item = u64>) {
    out.extend(numbers.into_iter().flat_map(u64::to_le_bytes));
}

fn number(input: &mut &[u8]) -> Option<u64> {
    Some(u64::from_le_bytes(input.split_off(..8)?.try_into().ok()?))
}

fn bytes<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = number(input)?.try_into().ok()?;
    input.split_off(..length)
}
