//! The options of a log: sizes, limits, and the policy when a limit is reached.

use crate::cursors::CURSOR_FILES_BYTES;
use crate::segment::HEADER_BLOCK;
use crate::staging::MARK_BYTES;
use crate::{Error, Result};

/// The default and the minimum of [`Options::segment_bytes`].
const SEGMENT_BYTES_DEFAULT: u64 = 64 << 20;
const SEGMENT_BYTES_MIN: u64 = 16 << 10;
/// The number of segments for records in a log whose segment size follows from its limit. With one
/// spare, a segment is an eighth of the limit: few records wait for it to be freed, and a large batch fits.
const FITTED_SEGMENTS: u64 = 7;

/// The sizes and limits of a log. This is a plain struct: set the fields that differ from
/// [`Options::default`]. It gains no fields; new options are methods of
/// [`LogBuilder`](crate::LogBuilder).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    /// The size of a segment file in bytes, a multiple of 4,096 from 16 KiB to 2 GiB. Space is
    /// freed in whole segments, and a batch must fit into one segment. Default 64 MiB. If `max_bytes`
    /// is too small for that, the log uses about an eighth of `max_bytes` instead.
    pub segment_bytes: u64,
    /// The maximum number of bytes on disk, including spare segments and cursors. It must be at
    /// least `spares + 3` segments and 48 KiB, so 112 KiB with the other defaults. Default 2 GiB.
    pub max_bytes: u64,
    /// The age in milliseconds after which records may be dropped, acknowledged or not, at the next
    /// [`release`](crate::Wal::release). The limit applies to whole segments. Default: no limit.
    pub max_age_ms: Option<u64>,
    /// The policy of `append` when `max_bytes` is reached. Default [`Policy::Refuse`].
    pub policy: Policy,
    /// The maximum payload of one record in bytes. Default 16 MiB; the size of a segment limits it
    /// too.
    pub max_record_bytes: usize,
    /// The maximum number of appended bytes in memory that are not yet written; `append` refuses
    /// more. Default 32 MiB.
    pub max_staged_bytes: usize,
    /// The maximum number of bytes that are written but not synced, at most a segment; beyond it,
    /// `write` syncs too. These bytes are kept in memory, so that they can be written elsewhere if
    /// a sync fails. Default 16 MiB.
    pub max_unsynced_bytes: usize,
    /// The bytes of written records that are kept in memory until all consumers have acknowledged
    /// them, so that a reader that keeps up never reads from the disk. Default 2 MiB: this much
    /// stays in the processor's caches while it is reused. With 8 MiB, syncing after each mebibyte
    /// is 5 % slower. Reading records that are no longer in memory costs a copy out of the page
    /// cache.
    pub cache_bytes: usize,
    /// The number of positions that a consumer may acknowledge ahead of its oldest unacknowledged
    /// record. Default 65,536.
    pub window: u64,
    /// The maximum number of consumers. Default 64.
    pub max_consumers: usize,
    /// The number of segments that [`prepare`](crate::Wal::prepare) creates in advance. Default 1.
    pub spares: usize,
    /// True to read sealed segments through a memory mapping where the storage supports it; false
    /// to copy. Default false: compared with only reading and checking the bytes, copying through a
    /// reused window reaches 0.6 of the speed, and a mapping 0.4. The pages of a mapping must be
    /// populated and locked, so that a device that cannot read causes an error and not a signal. A
    /// mapping is useful for programs that hold many records for a long time and have little memory
    /// besides the page cache. It relies on no other program shortening a segment file meanwhile.
    /// `MappedStorage` maps all segments, and ignores this option.
    pub map: bool,
}

/// The behaviour of `append` when the log has reached [`Options::max_bytes`].
///
/// To wait instead, use `Refuse` and call [`append_blocking`](crate::Wal::append_blocking). In
/// async code, after an error for which [`is_full`](crate::Error::is_full) is true, wait until
/// [`poll_watermarks`](crate::Wal::poll_watermarks) shows a larger `released`, then append again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Policy {
    /// Refuses the batch with [`Error::Full`]. Nothing is lost.
    Refuse,
    /// Drops the oldest segment. Its unacknowledged records are counted for each consumer.
    DropOldest,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            segment_bytes: SEGMENT_BYTES_DEFAULT,
            max_bytes: 2 << 30,
            max_age_ms: None,
            policy: Policy::Refuse,
            max_record_bytes: 16 << 20,
            max_staged_bytes: 32 << 20,
            max_unsynced_bytes: 16 << 20,
            cache_bytes: 2 << 20,
            window: 65_536,
            max_consumers: 64,
            spares: 1,
            map: false,
        }
    }
}

impl Options {
    /// Returns the bytes that a segment has for frames: everything except its header block and the
    /// mark that begins a write.
    pub(crate) fn segment_room(&self) -> u64 {
        self.segment_bytes - HEADER_BLOCK - MARK_BYTES as u64
    }

    /// Returns the limit of bytes that are written but not synced: at most a segment, so that
    /// dropping the oldest segments never waits for a sync.
    pub(crate) fn unsynced_bytes_max(&self) -> u64 {
        (self.max_unsynced_bytes as u64).min(self.segment_bytes)
    }

    /// Returns the bytes that segments may use: the limit without the spares and the cursors.
    pub(crate) fn segments_budget(&self, max_bytes: u64, cursor_bytes: u64) -> u64 {
        (max_bytes - self.spares as u64 * self.segment_bytes)
            .saturating_sub(cursor_bytes.max(CURSOR_FILES_BYTES))
    }

    /// Returns the checked options. The default size of segments shrinks if `max_bytes` requires it.
    pub(crate) fn fitted(mut self) -> Result<Options> {
        if self.segment_bytes == SEGMENT_BYTES_DEFAULT && self.max_bytes < self.least_bytes() {
            let segments = (self.spares as u64).saturating_add(FITTED_SEGMENTS);
            let share = self.max_bytes.saturating_sub(CURSOR_FILES_BYTES) / segments;
            self.segment_bytes = (share / HEADER_BLOCK * HEADER_BLOCK).max(SEGMENT_BYTES_MIN);
        }
        self.check()?;
        Ok(self)
    }

    /// Returns the smallest `max_bytes` that the other options allow.
    fn least_bytes(&self) -> u64 {
        let segments = (self.spares as u64)
            .saturating_add(3)
            .saturating_mul(self.segment_bytes);
        segments.saturating_add(CURSOR_FILES_BYTES)
    }

    pub(crate) fn check(&self) -> Result<()> {
        let invalid = |reason: String| Err(Error::InvalidOptions { reason });
        if !self.segment_bytes.is_multiple_of(HEADER_BLOCK)
            || !(SEGMENT_BYTES_MIN..=2 << 30).contains(&self.segment_bytes)
        {
            return invalid(format!(
                "segment_bytes is {}, must be a multiple of 4096 from 16384 to {}",
                self.segment_bytes,
                2u64 << 30
            ));
        }
        let least = self.least_bytes();
        if self.max_bytes < least {
            return invalid(format!(
                "max_bytes is {}, must be at least {least}: three segments, the spares, and the cursors",
                self.max_bytes
            ));
        }
        if self.window == 0 || !(1..=65_536).contains(&self.max_consumers) {
            return invalid("window must be at least 1, max_consumers from 1 to 65536".into());
        }
        Ok(())
    }
}
