//! Reads the request bodies in a log for tools. The log is not changed, and an agent may use it meanwhile.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use alloy_wal::{Inspection, Item, Position, SegmentState};
use bytes::Bytes;

use super::record::{Refers, body_and_points};
use crate::{Piece, WithPoints};

/// The most bytes of records that are kept because later ones may refer to them. The bases of a million series take
/// about 30 MiB, and the records between them at most sixteen times as much.
const BASES_BYTES_MAX: usize = 1 << 30;

/// Calls `visit` with the body of each record, oldest first. Returns the number of records that cannot be read, because
/// they are damaged or their base is not in the log any more.
pub fn read_bodies(
    log: &Inspection,
    with_points: WithPoints,
    mut visit: impl FnMut(&[u8]),
) -> anyhow::Result<u64> {
    let mut bases = BTreeMap::<Position, Bytes>::new();
    let mut bases_bytes = 0;
    let mut unreadable = 0;
    let mut read = |item: Item| {
        let record = match item {
            Item::Record(record) => record,
            Item::Gap(gap) => return unreadable += gap.positions.end - gap.positions.start,
        };
        match Piece::decode(&record.payload) {
            Some((piece, Refers::Nothing | Refers::CopyOf(_))) => visit(&piece.body),
            Some((piece, Refers::Floor(floor))) => {
                visit(&piece.body);
                while let Some(oldest) = bases.first_entry()
                    && (*oldest.key() < floor || bases_bytes > BASES_BYTES_MAX)
                {
                    bases_bytes -= oldest.remove().len();
                }
                bases_bytes += record.payload.len();
                // A slice would keep the whole segment in memory.
                bases.insert(record.position, Bytes::copy_from_slice(&record.payload));
            }
            Some((_, Refers::Base(base))) => {
                let parts = bases
                    .get(&base)
                    .and_then(|base| body_and_points(base, &record.payload));
                match parts.and_then(|(body, points)| with_points(&body, &points)) {
                    Some(body) => visit(&body),
                    None => unreadable += 1,
                }
            }
            None => unreadable += 1,
        }
    };
    for segment in log
        .segments
        .iter()
        .filter(|segment| segment.state == SegmentState::Good)
    {
        log.read(segment, &mut |item| {
            read(item);
            ControlFlow::Continue(())
        })?;
    }
    Ok(unreadable)
}
