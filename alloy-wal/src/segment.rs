//! A segment: its file name, its header block, and its state in the running log.
//!
//! The header block holds the same header twice, at 0 and at 2,048, each with its own checksum, so
//! that a flipped bit there does no harm:
//! ```text
//!  0  magic "ALLOYWAL"      8  version u32, 1 or 2  12  bytes of the header block u32
//! 16  id of the log u64    24  segment number u64   32  first position u64
//! 40  stamp of the first record, ms u64             48  bytes of the file u64
//! 56  salt u64             64  durable watermark when it was created u64
//! 72  summary of the previous segment, or zeros     136  zeros
//! 2044  crc32 of the 2,044 bytes before
//! ```
//!
//! A summary is the bytes 8 to 72 of a header. The cursors hold that of the newest segment. So each
//! header also exists in another file, and the loss of its block costs no record.
//!
//! Version 2 has the same format as version 1. It only keeps away earlier versions of this crate, and so
//! of the program that uses it ([`Log::refuse_version_1`](crate::Log::refuse_version_1)).

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::sync::{Mutex, MutexGuard, PoisonError};

use crate::frame::{self, Header, Kind};
use crate::handle::Handle;
use crate::storage::SegmentFile;
use crate::{Error, Position, Result};

/// The size of the first block of a segment: one page, so that appending never rewrites it.
pub(crate) const HEADER_BLOCK: u64 = 4096;
/// The newest format version that this program can read.
pub(crate) const VERSION: u32 = 2;
/// An upper limit for positions and segment numbers on disk, so that sums of them cannot overflow.
/// At a billion records a second it is reached after 146 years.
pub(crate) const NUMBER_LIMIT: u64 = 1 << 62;
const MAGIC: &[u8; 8] = b"ALLOYWAL";
const COPY_BYTES: usize = HEADER_BLOCK as usize / 2;
const CRC_AT: usize = COPY_BYTES - 4;
const SUMMARY_BYTES: usize = 64;
const OWN_AT: usize = MAGIC.len();
const PREVIOUS_AT: usize = OWN_AT + SUMMARY_BYTES;
const EXTENSION: &str = ".wal";
/// The distance in bytes between two entries of a segment's index. At most this many bytes are read
/// unnecessarily to find a position.
pub(crate) const INDEX_STEP: u64 = 64 << 10;
/// The difference of stamps for which a read adds an index entry, and the size of an index from which it adds none.
const STAMP_STEP_MS: u64 = 1000;
const STAMP_ENTRIES_MAX: usize = 1024;

/// Locks the mutex, also after a panic in another thread: every value behind a lock of this crate
/// is valid between statements.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the file name of a segment.
pub(crate) fn file_name(number: u64) -> String {
    format!("{number:020}{EXTENSION}")
}

/// Returns the number in a segment's file name.
pub(crate) fn file_number(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(EXTENSION)?;
    let number = digits
        .parse()
        .ok()
        .filter(|&number| number < NUMBER_LIMIT)?;
    (digits.len() == 20 && digits.bytes().all(|byte| byte.is_ascii_digit())).then_some(number)
}

/// The contents of a segment's header block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SegmentHeader {
    pub(crate) version: u32,
    pub(crate) log_id: u64,
    pub(crate) number: u64,
    pub(crate) base: Position,
    pub(crate) created_ms: u64,
    pub(crate) file_bytes: u64,
    pub(crate) salt: u64,
    pub(crate) durable: Position,
    /// The summary of the segment before this one.
    pub(crate) previous: Option<Summary>,
}

/// The fields of a header as they are stored, in their own segment and in one other file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Summary(pub(crate) [u8; SUMMARY_BYTES]);

impl Summary {
    /// Reads the summary at the start of `bytes`. Returns `None` if there are only zeros.
    pub(crate) fn read(bytes: &[u8]) -> Option<Summary> {
        let bytes = *bytes.first_chunk()?;
        (bytes != [0; SUMMARY_BYTES]).then_some(Summary(bytes))
    }

    /// Returns the header, without the summary of its predecessor, if its fields are in range.
    pub(crate) fn header(&self) -> Option<SegmentHeader> {
        let u64_at =
            |at: usize| u64::from(u32_at(&self.0, at)) | u64::from(u32_at(&self.0, at + 4)) << 32;
        let header = SegmentHeader {
            version: u32_at(&self.0, 0),
            log_id: u64_at(8),
            number: u64_at(16),
            base: u64_at(24),
            created_ms: u64_at(32),
            file_bytes: u64_at(40),
            salt: u64_at(48),
            durable: u64_at(56),
            previous: None,
        };
        let largest = header.number.max(header.base).max(header.durable);
        (header.version <= VERSION && largest < NUMBER_LIMIT).then_some(header)
    }
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
}

impl SegmentHeader {
    pub(crate) fn summary(&self) -> Summary {
        let mut bytes = [0; SUMMARY_BYTES];
        bytes[..4].copy_from_slice(&self.version.to_le_bytes());
        bytes[4..8].copy_from_slice(&(HEADER_BLOCK as u32).to_le_bytes());
        let fields = [
            self.log_id,
            self.number,
            self.base,
            self.created_ms,
            self.file_bytes,
            self.salt,
            self.durable,
        ];
        for (place, field) in bytes[8..].as_chunks_mut::<8>().0.iter_mut().zip(fields) {
            place.copy_from_slice(&field.to_le_bytes());
        }
        Summary(bytes)
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut copy = vec![0; COPY_BYTES];
        copy[..OWN_AT].copy_from_slice(MAGIC);
        copy[OWN_AT..PREVIOUS_AT].copy_from_slice(&self.summary().0);
        if let Some(previous) = self.previous {
            copy[PREVIOUS_AT..][..SUMMARY_BYTES].copy_from_slice(&previous.0);
        }
        let crc = crc32fast::hash(&copy[..CRC_AT]);
        copy[CRC_AT..].copy_from_slice(&crc.to_le_bytes());
        copy.repeat(2)
    }

    /// Reads the first intact copy. Returns `Ok(None)` if there is none.
    ///
    /// # Errors
    /// [`Error::NewerVersion`]. It is returned before any field is read that a newer version may
    /// have moved.
    pub(crate) fn decode(block: &[u8], name: &str) -> Result<Option<SegmentHeader>> {
        for copy in block.as_chunks::<COPY_BYTES>().0.iter().take(2) {
            if &copy[..OWN_AT] != MAGIC || u32_at(copy, CRC_AT) != crc32fast::hash(&copy[..CRC_AT])
            {
                continue;
            }
            let version = u32_at(copy, OWN_AT);
            if version > VERSION {
                return Err(Error::NewerVersion {
                    name: name.into(),
                    found: version,
                    supported: VERSION,
                });
            }
            if let Some(header) = Summary::read(&copy[OWN_AT..]).and_then(|own| own.header()) {
                let previous = Summary::read(&copy[PREVIOUS_AT..]);
                return Ok(Some(SegmentHeader { previous, ..header }));
            }
        }
        Ok(None)
    }
}

/// The filled part of a segment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Extent {
    /// The end of the positions.
    pub(crate) end: Position,
    /// The end of the frames, in bytes from the start of the file.
    pub(crate) bytes: u64,
}

/// The location of a record, used to find positions.
#[derive(Debug, Clone, Copy)]
pub(crate) struct IndexEntry {
    pub(crate) position: Position,
    pub(crate) offset: u64,
    pub(crate) stamp_ms: u64,
}

/// Returns the number of entries at or before the position.
fn place_in(index: &[IndexEntry], position: Position) -> usize {
    match index.last() {
        // A writer, and a reader that is the first one here, need no search.
        Some(last) if last.position <= position => index.len(),
        _ => index.partition_point(|known| known.position <= position),
    }
}

/// A segment of the running log.
pub(crate) struct Segment {
    pub(crate) header: SegmentHeader,
    pub(crate) name: String,
    pub(crate) file: Handle,
    /// The size of the file on disk.
    file_bytes: AtomicU64,
    extent: Mutex<Extent>,
    /// A sparse, sorted index: at most one entry per `INDEX_STEP` bytes, and those of [`Segment::note_read`].
    index: Mutex<Vec<IndexEntry>>,
    /// The gaps that have been counted, as start -> end. They do not touch each other.
    damage_counted: Mutex<BTreeMap<Position, Position>>,
}

impl Segment {
    pub(crate) fn new(
        header: SegmentHeader,
        file: Box<dyn SegmentFile>,
        file_bytes: u64,
        extent: Extent,
    ) -> Segment {
        let start = IndexEntry {
            position: header.base,
            offset: HEADER_BLOCK,
            stamp_ms: header.created_ms,
        };
        Segment {
            name: file_name(header.number),
            header,
            file: Handle::new(file),
            file_bytes: AtomicU64::new(file_bytes),
            extent: Mutex::new(extent),
            index: Mutex::new(vec![start]),
            damage_counted: Mutex::new(BTreeMap::new()),
        }
    }

    pub(crate) fn base(&self) -> Position {
        self.header.base
    }

    /// Returns the size of the file on disk.
    pub(crate) fn file_bytes(&self) -> u64 {
        self.file_bytes.load(Ordering::Relaxed)
    }

    /// Frees the space after the last frame, durably. No other thread may write.
    pub(crate) fn shorten(&self) -> Result<()> {
        let bytes = self.extent().bytes;
        self.file
            .truncate(bytes)
            .map_err(|error| Error::io("shorten", &self.name, error))?;
        self.file_bytes.store(bytes, Ordering::Relaxed);
        self.file
            .sync()
            .map_err(|error| Error::io("sync", &self.name, error))
    }

    pub(crate) fn extent(&self) -> Extent {
        *lock(&self.extent)
    }

    pub(crate) fn set_extent(&self, extent: Extent) {
        *lock(&self.extent) = extent;
    }

    /// Returns the last known record at or before `position`.
    pub(crate) fn find(&self, position: Position) -> IndexEntry {
        let index = lock(&self.index);
        let after = index.partition_point(|entry| entry.position <= position);
        index[after.saturating_sub(1)]
    }

    /// Returns the first known record after `position`.
    pub(crate) fn find_after(&self, position: Position) -> Option<IndexEntry> {
        let index = lock(&self.index);
        let after = index.partition_point(|entry| entry.position <= position);
        index.get(after).copied()
    }

    /// Adds the location of a record to the index, if the index has no entry near it.
    pub(crate) fn note(&self, entry: IndexEntry) {
        let mut index = lock(&self.index);
        let after = place_in(&index, entry.position);
        let far = |known: &IndexEntry| known.offset.abs_diff(entry.offset) >= INDEX_STEP;
        if after
            .checked_sub(1)
            .is_none_or(|before| far(&index[before]))
            && index.get(after).is_none_or(far)
        {
            index.insert(after, entry);
        }
    }

    /// Adds the record at which a read begins, if the entry before it is much older. The index gives a cursor its age, and
    /// `INDEX_STEP` bytes of a quiet log can cover hours.
    pub(crate) fn note_read(&self, entry: IndexEntry) {
        let mut index = lock(&self.index);
        let after = place_in(&index, entry.position);
        let is_much_older = |known: &IndexEntry| {
            known.position < entry.position
                && entry.stamp_ms.saturating_sub(known.stamp_ms) >= STAMP_STEP_MS
        };
        if index.len() < STAMP_ENTRIES_MAX && index[..after].last().is_some_and(is_much_older) {
            index.insert(after, entry);
        }
    }

    /// Returns the number of damaged positions that were not counted before.
    pub(crate) fn count_damage(&self, positions: &std::ops::Range<Position>) -> u64 {
        let mut counted = lock(&self.damage_counted);
        let (mut start, mut end) = (positions.start, positions.end);
        let mut known = 0;
        while let Some((&other_start, &other_end)) = counted.range(..=end).next_back()
            && other_end >= start
        {
            counted.remove(&other_start);
            known += other_end - other_start;
            start = start.min(other_start);
            end = end.max(other_end);
        }
        counted.insert(start, end);
        end - start - known
    }

    /// Returns the stamp of a record with this delta.
    pub(crate) fn stamp(&self, delta_ms: i32) -> u64 {
        self.header
            .created_ms
            .wrapping_add_signed(i64::from(delta_ms))
    }

    /// Returns true if 32 bits can hold the distance of the stamp from the segment's first one: 24
    /// days either way.
    pub(crate) fn can_stamp(&self, stamp_ms: u64) -> bool {
        i32::try_from(stamp_ms.wrapping_sub(self.header.created_ms).cast_signed()).is_ok()
    }

    /// Returns true if the segment can hold every stamp between the two. Deltas wrap around, so the
    /// two must not be far apart either.
    pub(crate) fn can_stamp_all(&self, [least, most]: [u64; 2]) -> bool {
        most.saturating_sub(least) <= i32::MAX as u64
            && self.can_stamp(least)
            && self.can_stamp(most)
    }

    /// Returns the delta for a stamp. NOTE: a delta that does not fit is clamped. The log opens a
    /// new segment before that happens, except when records are rewritten after a failure.
    pub(crate) fn delta(&self, stamp_ms: u64) -> i32 {
        let delta = i32::try_from(stamp_ms.wrapping_sub(self.header.created_ms).cast_signed());
        let farthest = if stamp_ms > self.header.created_ms {
            i32::MAX
        } else {
            i32::MIN
        };
        delta.unwrap_or(farthest)
    }

    /// Fills in the mark at the beginning of a write.
    pub(crate) fn seal_mark(
        &self,
        mark: &mut [u8],
        offset: u64,
        next: Position,
        durable: Position,
    ) {
        mark[frame::FRAME_HEADER..].copy_from_slice(&durable.to_le_bytes());
        let ordinal = self.ordinal(next);
        let header = Header {
            kind: Kind::Mark,
            length: 8,
            ordinal,
            delta_ms: 0,
        };
        frame::seal(mark, self.header.salt, offset, header);
    }

    /// Returns the ordinal of a position of this segment. Segments are smaller than 4 GiB, so it
    /// fits.
    pub(crate) fn ordinal(&self, position: Position) -> u32 {
        (position - self.header.base) as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: SegmentHeader = SegmentHeader {
        version: 1,
        log_id: 1,
        number: 2,
        base: 3,
        created_ms: 4,
        file_bytes: 65_536,
        salt: 6,
        durable: 7,
        previous: Some(Summary([8; SUMMARY_BYTES])),
    };

    #[test]
    fn a_header_survives_a_flipped_bit_anywhere() {
        let block = HEADER.encode();
        assert_eq!(block.len() as u64, HEADER_BLOCK);
        for bit in 0..block.len() * 8 {
            let mut bad = block.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(
                SegmentHeader::decode(&bad, "x").expect("same version"),
                Some(HEADER)
            );
        }
    }

    #[test]
    fn a_newer_version_is_refused_by_name() {
        let mut block = HEADER.encode();
        block[8] = 9;
        let crc = crc32fast::hash(&block[..CRC_AT]);
        block[CRC_AT..COPY_BYTES].copy_from_slice(&crc.to_le_bytes());
        let error = SegmentHeader::decode(&block, "x").expect_err("version 9");
        assert!(matches!(
            error,
            Error::NewerVersion {
                found: 9,
                supported: 2,
                ..
            }
        ));
    }

    #[test]
    fn file_names_are_numbers_of_twenty_digits() {
        assert_eq!(file_name(42), "00000000000000000042.wal");
        let check =
            |name: &str, number: Option<u64>| assert_eq!(file_number(name), number, "{name}");
        check("00000000000000000042.wal", Some(42));
        check("42.wal", None);
        check("+0000000000000000042.wal", None);
        check("99999999999999999999.wal", None);
        check("18446744073709551615.wal", None);
        check("00000000000000000042", None);
    }
}
