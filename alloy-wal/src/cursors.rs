//! The files `CURSORS` and `NOTES`. `CURSORS` holds the position of every consumer, and the end of
//! the durable log at the time of saving. `NOTES` has the same format, and holds newer positions of
//! the consumers.
//!
//! `CURSORS` is synced. `NOTES` is synced only when the log is opened, so noting costs just one
//! write into the page cache. Noted positions survive the death of the process; after a power loss
//! some or all of them may be missing. IMPORTANT: after a power loss the log may have lost its
//! newest records. It will give their positions to other records, which a note must not call
//! acknowledged. So opening a log cuts the notes at the end of the recovered log, saves them with
//! the cursors, and writes the result durably into both slots of the notes, before any position is
//! assigned. A file of notes is therefore never older than the last opening, nor than the last
//! removal of a consumer.
//!
//! Each file has two slots of equal size, which are overwritten in turn, so that one of them is
//! intact at any moment. The files have their full length from the beginning, so that saving
//! cursors, and with it freeing segments, needs no space. A file is replaced by a new one if names
//! and ranges outgrow the slots, or if a save has failed. If there is no space for a new file, the
//! slot that is not intact is written again.
//!
//! The layout of a slot:
//! ```text
//!  0  magic "ALLOYCUR"    8  version u32    12  crc32 of all but the magic and itself u32
//! 16  length in bytes u32  20 bytes of a slot u32   24  generation u64   32  id of the log u64
//! 40  durable u64          48  its segment u64      56  its offset u64   64  dropped below u64
//! 72  consumers u32        76  for each: name (u8 length, bytes), acknowledged u64, dropped u64,
//!                              ranges ahead (u32 count, then start u64, end u64 each)
//! then, except in files of earlier versions: released u64, summary of the newest segment (64 bytes)
//! ```

mod notes;

use std::collections::BTreeMap;

pub(crate) use self::notes::remove_notes;
use crate::consumer::{ConsumerState, Consumers};
use crate::segment::{NUMBER_LIMIT, Summary};
use crate::storage::{Fill, SegmentFile, Storage};
use crate::{Error, Position, Result};

/// The name of the file of cursors.
pub(crate) const CURSORS: &str = "CURSORS";
/// The name of a replacement for that file until it is complete.
pub(crate) const CURSORS_NEW: &str = "CURSORS.new";
/// The name of the file of notes.
pub(crate) const NOTES: &str = "NOTES";
/// The name of a new file of notes until it is complete.
pub(crate) const NOTES_NEW: &str = "NOTES.new";
/// The newest format version that this program can read, and the one that it writes.
const VERSION: u32 = 1;
const MAGIC: &[u8; 8] = b"ALLOYCUR";
const HEAD_BYTES: usize = 76;
/// The smallest slot size: 64 consumers with short names and some ranges.
const SLOT_BYTES: u32 = 8 << 10;
/// The bytes of both files while their slots have the smallest size, and of one more file while it
/// replaces one of them.
pub(crate) const CURSOR_FILES_BYTES: u64 = 3 * 2 * SLOT_BYTES as u64;
/// The largest slot size: 64 consumers with 16,384 ranges each.
const SLOT_BYTES_MAX: u32 = 32 << 20;

/// The place at which recovery begins to scan: the beginning of a frame that was durable, or the
/// end of the last one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Hint {
    pub(crate) durable: Position,
    pub(crate) segment: u64,
    pub(crate) offset: u64,
}

/// The contents of a slot.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Saved {
    pub(crate) generation: u64,
    pub(crate) log_id: u64,
    pub(crate) hint: Hint,
    pub(crate) dropped_below: Position,
    pub(crate) consumers: Vec<ConsumerState>,
    /// The beginning of the log.
    pub(crate) released: Option<Position>,
    /// The summary of the newest segment. It is stored only together with `released`.
    pub(crate) newest: Option<Summary>,
}

impl Saved {
    fn encode(&self, slot_bytes: u32) -> Vec<u8> {
        let mut bytes = vec![0; HEAD_BYTES];
        bytes[..8].copy_from_slice(MAGIC);
        bytes[8..12].copy_from_slice(&VERSION.to_le_bytes());
        bytes[20..24].copy_from_slice(&slot_bytes.to_le_bytes());
        let fields = [
            self.generation,
            self.log_id,
            self.hint.durable,
            self.hint.segment,
            self.hint.offset,
            self.dropped_below,
        ];
        for (index, field) in fields.iter().enumerate() {
            bytes[24 + index * 8..32 + index * 8].copy_from_slice(&field.to_le_bytes());
        }
        bytes[72..76].copy_from_slice(&(self.consumers.len() as u32).to_le_bytes());
        for consumer in &self.consumers {
            bytes.push(consumer.name.len() as u8);
            bytes.extend_from_slice(consumer.name.as_bytes());
            bytes.extend_from_slice(&consumer.acknowledged.to_le_bytes());
            bytes.extend_from_slice(&consumer.dropped.to_le_bytes());
            bytes.extend_from_slice(&(consumer.ahead.len() as u32).to_le_bytes());
            for (start, end) in &consumer.ahead {
                bytes.extend_from_slice(&start.to_le_bytes());
                bytes.extend_from_slice(&end.to_le_bytes());
            }
        }
        if let Some(released) = self.released {
            bytes.extend_from_slice(&released.to_le_bytes());
            if let Some(newest) = self.newest {
                bytes.extend_from_slice(&newest.0);
            }
        }
        let length = bytes.len() as u32;
        bytes[16..20].copy_from_slice(&length.to_le_bytes());
        let crc = checksum(&bytes);
        bytes[12..16].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Reads a slot. Returns `Ok(None)` if it is not intact. Also returns the size of the file's
    /// slots.
    fn decode(slot: &[u8]) -> Result<Option<(Saved, u32)>> {
        let u32_at = |at: usize| {
            slot.get(at..at + 4).map_or(0, |word| {
                u32::from_le_bytes([word[0], word[1], word[2], word[3]])
            })
        };
        let length = u32_at(16) as usize;
        let Some(whole) = slot.get(..length) else {
            return Ok(None);
        };
        if length < HEAD_BYTES || &whole[..8] != MAGIC || checksum(whole) != u32_at(12) {
            return Ok(None);
        }
        if u32_at(8) > VERSION {
            return Err(Error::NewerVersion {
                name: CURSORS.into(),
                found: u32_at(8),
                supported: VERSION,
            });
        }
        let slot_bytes = u32_at(20);
        Ok(Reader(&whole[24..])
            .saved()
            .map(|saved| (saved, slot_bytes)))
    }
}

/// Returns the checksum of an intact slot: it covers everything except the magic and the checksum.
fn checksum(slot: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&slot[8..12]);
    hasher.update(&slot[16..]);
    hasher.finalize()
}

/// A reader that takes numbers from the front of a slot.
struct Reader<'a>(&'a [u8]);

impl Reader<'_> {
    fn u32(&mut self) -> Option<u32> {
        let (word, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(u32::from_le_bytes(*word))
    }

    fn u64(&mut self) -> Option<u64> {
        let (word, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(u64::from_le_bytes(*word))
    }

    /// Reads a position or a segment number.
    fn number(&mut self) -> Option<u64> {
        self.u64().filter(|&number| number < NUMBER_LIMIT)
    }

    fn name(&mut self) -> Option<String> {
        let (&length, rest) = self.0.split_first()?;
        let (name, rest) = rest.split_at_checked(usize::from(length))?;
        self.0 = rest;
        String::from_utf8(name.to_vec()).ok()
    }

    fn saved(mut self) -> Option<Saved> {
        let (generation, log_id) = (self.u64()?, self.u64()?);
        let hint = Hint {
            durable: self.number()?,
            segment: self.number()?,
            offset: self.number()?,
        };
        let dropped_below = self.number()?;
        let mut consumers = Vec::new();
        for _ in 0..self.u32()? {
            let name = self.name()?;
            let acknowledged = self.number()?;
            let dropped = self.u64()?;
            let mut state = ConsumerState {
                name,
                acknowledged,
                saved: acknowledged,
                dropped,
                ahead: BTreeMap::new(),
            };
            for _ in 0..self.u32()? {
                let (start, end) = (self.number()?, self.number()?);
                state.acknowledge(start..end);
            }
            consumers.push(state);
        }
        let released = self.number();
        Some(Saved {
            generation,
            log_id,
            hint,
            dropped_below,
            consumers,
            released,
            newest: released.and(Summary::read(self.0)),
        })
    }
}

/// An open file with its newest intact slot.
pub(crate) struct Contents {
    file: Box<dyn SegmentFile>,
    bytes: u64,
    /// The newest intact slot, and the size of the file's slots.
    pub(crate) newest: Option<(Saved, u32)>,
}

impl Contents {
    /// Reads a file of cursors. Returns `None` if there is no file.
    pub(crate) fn read(
        storage: &dyn Storage,
        names: &[String],
        name: &str,
    ) -> Result<Option<Contents>> {
        if !names.iter().any(|known| known == name) {
            return Ok(None);
        }
        let io = |error| Error::io("read", name, error);
        let file = storage.open(name).map_err(io)?;
        let bytes = file.bytes().map_err(io)?.min(2 * u64::from(SLOT_BYTES_MAX));
        let mut content = vec![0; bytes as usize];
        let count = file.read_at(&mut content, 0).map_err(io)?;
        content.truncate(count);
        let mut newest: Option<(Saved, u32)> = None;
        for slot in [&content[..], &content[content.len() / 2..]] {
            if let Some((saved, slot_bytes)) = Saved::decode(slot)?
                && newest
                    .as_ref()
                    .is_none_or(|(known, _)| known.generation < saved.generation)
            {
                newest = Some((saved, slot_bytes));
            }
        }
        Ok(Some(Contents {
            file,
            bytes: count as u64,
            newest,
        }))
    }
}

/// The state of the file `CURSORS` in a directory.
pub(crate) enum Found {
    /// There is no file: the log is new, or somebody removed the file.
    Missing,
    /// There is a file, but none of its slots is intact.
    Damaged,
    /// The file has an intact slot.
    Saved(Box<Saved>, CursorFile),
}

/// The names of a file, and whether it is synced.
#[derive(Debug, Clone, Copy)]
struct Place {
    name: &'static str,
    new_name: &'static str,
    synced: bool,
}

const CURSORS_PLACE: Place = Place {
    name: CURSORS,
    new_name: CURSORS_NEW,
    synced: true,
};
const NOTES_PLACE: Place = Place {
    name: NOTES,
    new_name: NOTES_NEW,
    synced: false,
};

/// An open file of cursors or notes. Only one thread writes to it at a time.
pub(crate) struct CursorFile {
    place: Place,
    file: Box<dyn SegmentFile>,
    slot_bytes: u32,
    /// The generation of the last slot that is certainly intact.
    generation: u64,
    condition: Condition,
    /// True from the renaming of a synced file until its directory is synced.
    is_name_pending: bool,
    /// The content of the last save, and whether the save before it had the same.
    last_save: Option<(Vec<u8>, bool)>,
}

/// The known condition of an open file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Condition {
    /// The newest slot is intact.
    Sound,
    /// A write or sync failed: the previous slot is intact, but the newest one may not be. The next
    /// save replaces the file if there is space.
    HalfKnown,
    /// The file must be replaced as a whole.
    Outdated,
}

impl CursorFile {
    /// Reads the newest intact slot of `CURSORS`, and makes sure that it is durable.
    pub(crate) fn find(storage: &dyn Storage, names: &[String]) -> Result<Found> {
        let Some(Contents {
            file,
            bytes: length,
            newest,
        }) = Contents::read(storage, names, CURSORS)?
        else {
            return Ok(Found::Missing);
        };
        let Some((saved, slot_bytes)) = newest else {
            return Ok(Found::Damaged);
        };
        let generation = saved.generation;
        // Write the slot again: the last process may have died before its sync, or after one that
        // failed.
        let bytes = saved.encode(slot_bytes);
        let repeated = file
            .write_at(&bytes, offset(generation, slot_bytes))
            .and_then(|()| file.sync());
        repeated.map_err(|error| Error::io("sync", CURSORS, error))?;
        let is_whole = length == 2 * u64::from(slot_bytes);
        let condition = if is_whole {
            Condition::Sound
        } else {
            Condition::Outdated
        };
        Ok(Found::Saved(
            Box::new(saved),
            CursorFile {
                place: CURSORS_PLACE,
                file,
                slot_bytes,
                generation,
                condition,
                is_name_pending: false,
                last_save: None,
            },
        ))
    }

    /// Creates a new `CURSORS` with this content.
    pub(crate) fn create(storage: &dyn Storage, saved: Saved) -> Result<CursorFile> {
        CursorFile::create_at(CURSORS_PLACE, storage, saved)
    }

    /// Creates a new `NOTES` with this content.
    pub(crate) fn create_notes(storage: &dyn Storage, saved: Saved) -> Result<CursorFile> {
        CursorFile::create_at(NOTES_PLACE, storage, saved)
    }

    /// Creates a file, durably if it must be.
    fn create_at(place: Place, storage: &dyn Storage, saved: Saved) -> Result<CursorFile> {
        let mut file = CursorFile::replace_at(place, storage, saved)?;
        file.sync_name(storage)?;
        Ok(file)
    }

    /// Creates a file, and gives it its final name only when it is complete. After an error, the
    /// old file still has that name.
    fn replace_at(place: Place, storage: &dyn Storage, mut saved: Saved) -> Result<CursorFile> {
        let needed = saved.encode(0).len() as u64;
        let slot_bytes = needed
            .next_power_of_two()
            .clamp(SLOT_BYTES.into(), SLOT_BYTES_MAX.into()) as u32;
        fit(&mut saved, slot_bytes);
        let io = |operation| move |error| Error::io(operation, place.new_name, error);
        let file = storage
            .create(place.new_name, 2 * u64::from(slot_bytes), Fill::Zeros)
            .map_err(io("create"))?;
        let offset = offset(saved.generation, slot_bytes);
        file.write_at(&saved.encode(slot_bytes), offset)
            .map_err(io("write"))?;
        if place.synced {
            file.sync().map_err(io("sync"))?;
        }
        storage
            .rename(place.new_name, place.name)
            .map_err(io("rename"))?;
        Ok(CursorFile {
            place,
            file,
            slot_bytes,
            generation: saved.generation,
            condition: Condition::Sound,
            is_name_pending: place.synced,
            last_save: None,
        })
    }

    fn sync_name(&mut self, storage: &dyn Storage) -> Result<()> {
        if self.is_name_pending {
            let synced = storage.sync_directory();
            synced.map_err(|error| Error::io("sync", storage.location(), error))?;
            self.is_name_pending = false;
        }
        Ok(())
    }

    /// Saves the cursors; in `CURSORS` durably. If this fails, a later crash leaves either the last
    /// successful save or this one.
    pub(crate) fn save(&mut self, storage: &dyn Storage, mut saved: Saved) -> Result<()> {
        self.last_save = None;
        saved.generation = self.generation + 1;
        let mut bytes = saved.encode(self.slot_bytes);
        if self.condition != Condition::Sound || bytes.len() > self.slot_bytes as usize {
            match CursorFile::replace_at(self.place, storage, saved.clone()) {
                Ok(file) => {
                    // IMPORTANT: the old file has lost its name, even if the new name is not durable.
                    *self = file;
                    return self.sync_name(storage);
                }
                // There is no space for a new file, so the cursors go into this one. If necessary,
                // some ranges are left out; their records will be delivered again.
                Err(error) => {
                    fit(&mut saved, self.slot_bytes);
                    bytes = saved.encode(self.slot_bytes);
                    let can_take = self.condition != Condition::Outdated
                        && bytes.len() <= self.slot_bytes as usize;
                    if !error.is_full() || !can_take {
                        return Err(error);
                    }
                }
            }
        }
        let name = self.place.name;
        self.condition = Condition::HalfKnown;
        let offset = offset(saved.generation, self.slot_bytes);
        self.file
            .write_at(&bytes, offset)
            .map_err(|error| Error::io("write", name, error))?;
        if self.place.synced {
            self.file
                .sync()
                .map_err(|error| Error::io("sync", name, error))?;
        }
        // Update the generation only now: a failed save is repeated into the same slot, and the
        // other one stays intact.
        self.generation = saved.generation;
        self.condition = Condition::Sound;
        self.sync_name(storage)
    }

    /// Saves like [`CursorFile::save`], unless both slots are known to have these cursors. So a slot that is damaged
    /// later costs nothing in a log that is idle. Returns true if it has written.
    pub(crate) fn save_changes(&mut self, storage: &dyn Storage, saved: Saved) -> Result<bool> {
        let content = saved.encode(0);
        let same = self.last_save.as_ref().filter(|(last, _)| *last == content);
        if same.is_some_and(|(_, is_in_both)| *is_in_both) {
            return Ok(false);
        }
        let is_in_both = same.is_some();
        self.save(storage, saved)?;
        // Ranges that were left out for lack of space have to be saved later.
        if content.len() <= self.slot_bytes as usize {
            self.last_save = Some((content, is_in_both));
        }
        Ok(true)
    }

    /// Makes the next call of [`CursorFile::save_changes`] write.
    pub(crate) fn forget_last_save(&mut self) {
        self.last_save = None;
    }

    /// Marks the file as outdated, so that the next save creates a new one.
    pub(crate) fn distrust(&mut self) {
        self.condition = Condition::Outdated;
    }

    /// Returns the size of the file on disk.
    pub(crate) fn bytes(&self) -> u64 {
        2 * u64::from(self.slot_bytes)
    }
}

fn offset(generation: u64, slot_bytes: u32) -> u64 {
    (generation % 2) * u64::from(slot_bytes)
}

/// Removes ranges, the last ones first, until the rest fits into a slot.
fn fit(saved: &mut Saved, slot_bytes: u32) {
    while saved.encode(0).len() > slot_bytes as usize {
        let longest = saved
            .consumers
            .iter_mut()
            .max_by_key(|consumer| consumer.ahead.len());
        let Some(consumer) = longest.filter(|consumer| !consumer.ahead.is_empty()) else {
            return;
        };
        let keep = consumer.ahead.len() / 2;
        consumer.ahead = std::mem::take(&mut consumer.ahead)
            .into_iter()
            .take(keep)
            .collect();
    }
}

/// Returns the part of the cursors that may be saved: nothing at or beyond `durable`.
pub(crate) fn durable_part(consumers: &Consumers, durable: Position) -> Vec<ConsumerState> {
    let cut = |(_, state): (_, &ConsumerState)| {
        let mut state = state.clone();
        state.acknowledged = state.acknowledged.min(durable);
        state.ahead.retain(|start, end| {
            *end = (*end).min(durable);
            start < end
        });
        state
    };
    consumers.iter().map(cut).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn saved() -> Saved {
        let mut first = ConsumerState {
            name: "first".into(),
            acknowledged: 5,
            saved: 5,
            ..Default::default()
        };
        first.acknowledge(7..9);
        let second = ConsumerState {
            name: "second".into(),
            dropped: 3,
            ..Default::default()
        };
        let hint = Hint {
            durable: 10,
            segment: 2,
            offset: 4096,
        };
        Saved {
            generation: 1,
            log_id: 9,
            hint,
            dropped_below: 4,
            consumers: vec![first, second],
            released: Some(4),
            newest: Some(Summary([1; 64])),
        }
    }

    #[test]
    fn a_slot_is_read_back_as_it_was_saved() {
        let bytes = saved().encode(SLOT_BYTES);
        assert_eq!(
            Saved::decode(&bytes).expect("same version"),
            Some((saved(), SLOT_BYTES))
        );
    }

    #[test]
    fn a_damaged_slot_is_not_whole() {
        let good = saved().encode(SLOT_BYTES);
        for bit in 0..good.len() * 8 {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(
                Saved::decode(&bad).expect("same version"),
                None,
                "bit {bit}"
            );
        }
        for length in 0..good.len() {
            assert_eq!(
                Saved::decode(&good[..length]).expect("same version"),
                None,
                "{length} bytes"
            );
        }
    }

    #[test]
    fn ranges_give_way_when_there_is_no_room_for_them() {
        let mut full = saved();
        for start in 0..2000 {
            full.consumers[1].acknowledge(start * 2 + 1..start * 2 + 2);
        }
        fit(&mut full, SLOT_BYTES);
        assert!(full.encode(0).len() <= SLOT_BYTES as usize);
        assert_eq!(full.consumers[1].ahead.first_key_value(), Some((&1, &2)));
    }
}
