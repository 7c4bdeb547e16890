//! The memory for the series of a connector, which follows the memory limit.

use super::{Buckets, Table};
use alloy_system::memory::StateShare;
use alloy_system::{Fault, report};

const NO_MEMORY: Fault = Fault::warning(
    "Series counted together",
    "there is no memory for more series, so spans are counted in those with otel.metric.overflow",
    "Remove IDs from the names of spans and from the dimensions, or raise the memory limit (--memory.budget).",
);

/// The memory of a series or a resource without its texts and buckets: in its table, and in the message of an interval.
const SERIES_BYTES: usize = 1536;
/// The forms of its texts: the key, the attributes, the data point, and the message.
const TEXT_COPIES: usize = 4;
/// The memory of a bucket: its count in the table, and its count and bound in the data point and in the message.
const BUCKET_BYTES: usize = 40;
/// The memory of an exemplar in these forms.
const EXEMPLAR_BYTES: usize = 320;
/// The most exemplars that count. Few series reach a higher limit.
const EXEMPLARS_MAX: usize = 5;

/// A connector's share of the memory for state.
#[derive(Default)]
pub(crate) struct Room {
    memory: StateShare,
    /// True if a series was refused since the last report.
    was_short: bool,
}

/// The memory of each series of a table, without its texts.
#[derive(Clone, Copy)]
pub(crate) struct SeriesSize(usize);

impl SeriesSize {
    pub(crate) fn new(buckets: &Buckets, exemplars: usize) -> Self {
        let buckets = match buckets {
            Buckets::None => 0,
            Buckets::Explicit(bounds) => bounds.len() + 1,
            // These have no bounds, and small counts take one byte in a message.
            Buckets::Exponential(most) => most / 2,
        };
        SeriesSize(
            SERIES_BYTES + buckets * BUCKET_BYTES + exemplars.min(EXEMPLARS_MAX) * EXEMPLAR_BYTES,
        )
    }

    /// Returns the memory of a series whose texts have this length.
    pub(crate) fn of_one(self, text_bytes: usize) -> usize {
        self.0 + text_bytes * TEXT_COPIES
    }

    /// Returns the memory of all series of a table.
    pub(crate) fn of_all(self, table: &Table) -> usize {
        table.keys().map(|key| self.of_one(key.len())).sum()
    }
}

impl Room {
    /// Creates a room that draws on this share.
    #[cfg(test)]
    pub(crate) fn within(memory: StateShare) -> Self {
        Room {
            memory,
            was_short: false,
        }
    }

    /// Takes the memory for new series. Returns false if there is none.
    pub(crate) fn admit(&mut self, bytes: usize) -> bool {
        let fits = self.memory.try_add(bytes);
        self.was_short |= !fits;
        fits
    }

    /// Sets the memory of all series, after some were forgotten.
    pub(crate) fn set(&mut self, bytes: usize) {
        self.memory.set(bytes);
    }

    /// Lists the problem if a series was refused since the last call.
    pub(crate) fn report(&mut self) {
        if std::mem::take(&mut self.was_short) {
            report(
                &NO_MEMORY,
                format_args!("the series may take {} bytes", self.memory.bytes_max()),
            );
        }
    }
}
