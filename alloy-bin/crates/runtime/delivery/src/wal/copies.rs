//! Finds the copy of a damaged base (`bases.rs`). Records name only the base, and the copy names its base, so this
//! reads the records behind the base.

use std::collections::HashMap;
use std::ops::Range;

use alloy_wal::{Item, Position};

use super::endpoint_log::EndpointLog;
use super::record::{self, COPY_DISTANCE_MAX};

/// Maximum number of copies that are remembered between two searches. One search adds at most `COPY_DISTANCE_MAX`.
const COPIES_MAX: usize = 200_000;

/// The copies in one part of the log. Damage usually hits neighbours, whose copies are neighbours too.
#[derive(Default)]
pub(crate) struct Copies {
    searched: Range<Position>,
    /// The position of each copy, by that of its base.
    found: HashMap<Position, Position>,
}

impl Copies {
    /// Returns the position of a base's copy, which lies before `end`. `None`: the copy is damaged too, or an earlier
    /// version has written the base.
    pub(crate) async fn find(
        &mut self,
        log: &EndpointLog,
        base: Position,
        end: Position,
    ) -> Option<Position> {
        if !self.searched.contains(&base) || self.found.len() > COPIES_MAX {
            *self = Copies {
                searched: base..base + 1,
                found: HashMap::new(),
            };
        }
        let end = end.min(base + 1 + COPY_DISTANCE_MAX);
        while !self.found.contains_key(&base) && self.searched.end < end {
            for item in log.read(self.searched.end).await {
                self.searched.end = item.next();
                if let Item::Record(copy) = item
                    && let Some(base) = record::base_of_copy(&copy.payload, copy.position)
                {
                    self.found.insert(base, copy.position);
                }
            }
        }
        self.found.get(&base).copied()
    }
}
