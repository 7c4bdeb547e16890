//! Reads the request bodies in a log for tools. The log is not changed, and an agent may use it meanwhile.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use alloy_wal::{Inspection, Item, Position, Record, SegmentState};
use bytes::Bytes;

use super::record::{Refers, body_and_points};
use crate::{Piece, WithPoints};

/// The most bytes of records that are kept because later ones may refer to them. The bases of a million series take
/// about 30 MiB, and the records between them at most sixteen times as much.
const BASES_BYTES_MAX: usize = 1 << 30;

/// Reads the records of one log, which must be given oldest first.
pub struct PieceReader {
    with_points: WithPoints,
    bases: BTreeMap<Position, Bytes>,
    bases_bytes: usize,
}

impl PieceReader {
    /// Creates a reader for the first record of a log.
    pub fn new(with_points: WithPoints) -> Self {
        PieceReader {
            with_points,
            bases: BTreeMap::new(),
            bases_bytes: 0,
        }
    }

    /// Returns the piece of a record, with its whole body. `None`: it is none, or its base is not in the log any more.
    pub fn read(&mut self, record: &Record) -> Option<Piece> {
        let (mut piece, refers) = Piece::decode(&record.payload)?;
        match refers {
            Refers::Nothing | Refers::CopyOf(_) => {}
            Refers::Floor(floor) => {
                while let Some(oldest) = self.bases.first_entry()
                    && (*oldest.key() < floor || self.bases_bytes > BASES_BYTES_MAX)
                {
                    self.bases_bytes -= oldest.remove().len();
                }
                self.bases_bytes += record.payload.len();
                // A slice would keep the whole segment in memory.
                let base = Bytes::copy_from_slice(&record.payload);
                self.bases.insert(record.position, base);
            }
            Refers::Base(base) => {
                let (body, points) = body_and_points(self.bases.get(&base)?, &record.payload)?;
                piece.body = (self.with_points)(&body, &points)?;
            }
        }
        Some(piece)
    }
}

/// Calls `visit` with the body of each record, oldest first. Returns the number of records that cannot be read, because
/// they are damaged or their base is not in the log any more.
pub fn read_bodies(
    log: &Inspection,
    with_points: WithPoints,
    mut visit: impl FnMut(&[u8]),
) -> anyhow::Result<u64> {
    let mut reader = PieceReader::new(with_points);
    let mut unreadable = 0;
    let mut read = |item: Item| match item {
        Item::Record(record) => match reader.read(&record) {
            Some(piece) => visit(&piece.body),
            None => unreadable += 1,
        },
        Item::Gap(gap) => unreadable += gap.positions.end - gap.positions.start,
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
