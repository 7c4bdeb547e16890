//! Keeps the bases that a sender has read while it is behind. Many records refer to each of them, and preparing a base for each
//! record would double the CPU time of sending a backlog.

use std::collections::BTreeMap;
use std::sync::Arc;

use alloy_formats::{PreparedRequest, unpack_difference};
use alloy_wal::Position;
use bytes::Bytes;

use crate::wal::record::body_and_reference;

/// Maximum size of all prepared bases: one or two million series. Further ones are prepared for each record.
const BYTES_MAX: usize = 64 << 20;

/// The prepared bases of one log, by their positions.
#[derive(Default)]
pub(crate) struct PreparedBases {
    all: BTreeMap<Position, Arc<PreparedBase>>,
    bytes: usize,
}

/// The series of a base, and its values.
pub(crate) struct PreparedBase {
    request: PreparedRequest,
    reference: Vec<u8>,
}

impl PreparedBases {
    pub(crate) fn get(&self, position: Position) -> Option<Arc<PreparedBase>> {
        self.all.get(&position).cloned()
    }

    /// Keeps the base if there is room.
    pub(crate) fn keep(&mut self, position: Position, base: Arc<PreparedBase>) {
        if self.bytes + base.bytes() <= BYTES_MAX {
            self.all.entry(position).or_insert_with(|| {
                self.bytes += base.bytes();
                base
            });
        }
    }

    /// Forgets the bases to which no further record refers.
    pub(crate) fn forget_below(&mut self, floor: Position) {
        while let Some(oldest) = self
            .all
            .first_entry()
            .filter(|oldest| *oldest.key() < floor)
        {
            self.bytes -= oldest.remove().bytes();
        }
    }
}

impl PreparedBase {
    /// Prepares the record of a base or of its copy. `None`: it is damaged.
    pub(crate) fn new(record: &Bytes) -> Option<Self> {
        let (body, mut reference) = body_and_reference(record)?;
        reference.shrink_to_fit();
        Some(PreparedBase {
            request: PreparedRequest::new(&body)?,
            reference,
        })
    }

    /// Returns the body and the points of a record with this difference. `None`: it does not fit the base.
    pub(crate) fn body_and_points(&self, difference: &[u8]) -> Option<(Bytes, Bytes)> {
        let points = unpack_difference(&self.reference, difference)?;
        Some((self.request.with_samples(&points)?, points.into()))
    }

    fn bytes(&self) -> usize {
        self.request.bytes() + self.reference.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bases_are_kept_within_the_limit_until_the_floor_passes_them() {
        // The request has one series with an empty sample.
        let request = PreparedRequest::new(&alloy_formats::compress(b"\x0a\x02\x12\0")).unwrap();
        let base = Arc::new(PreparedBase {
            request,
            reference: vec![0; BYTES_MAX / 3],
        });
        let mut bases = PreparedBases::default();
        let kept = |bases: &PreparedBases| [1, 2, 3].map(|position| bases.get(position).is_some());
        [1, 1, 2, 3]
            .into_iter()
            .for_each(|position| bases.keep(position, base.clone()));
        assert_eq!(kept(&bases), [true, true, false]);
        bases.forget_below(2);
        bases.keep(3, base);
        assert_eq!(kept(&bases), [false, true, true]);
    }
}
