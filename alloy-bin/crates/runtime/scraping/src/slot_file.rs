//! The last slot of each target, on the disk of the agent that scrapes it. After a restart, the
//! agent continues with the next slot.
//!
//! ```text
//! 0          8          16         24
//! +----------+----------+----------+---
//! | key      | slot ms  | checksum | the next target ...
//! +----------+----------+----------+---
//! ```
//! The numbers are little-endian. An entry is overwritten in place by a plain write after each
//! scrape whose samples are stored, and is never synced: it is exact after the death of the
//! process. After power loss an entry may be too old, and its next slot is then taken twice, with
//! the same time. In a cluster the other members know a slot too, and the later one counts.
//!
//! The file's content is in memory too, so the entries of a tick share one write with those between them. Targets get
//! their places in the order of their first scrapes, so those of one tick are usually close to each other.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::ops::RangeInclusive;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};

use alloy_system::storage;
use alloy_system::storage_watch::checked_in;

const ENTRY_BYTES: usize = 24;
/// Maximum number of entries (24 MiB). Further targets wait for their next slot after a restart.
const ENTRIES_MAX: usize = 1 << 20;
/// The longest distance between two entries of one write. So it changes no page of memory that has none of them.
const DISTANCE_MAX: usize = 4096 / ENTRY_BYTES;

/// The file, and the position of each target in it.
#[derive(Debug)]
pub(crate) struct SlotFile {
    file: File,
    folder: PathBuf,
    places: Mutex<Places>,
    slots_of_last_run: HashMap<u64, i64>,
}

#[derive(Debug, Default)]
struct Places {
    of: HashMap<u64, usize>,
    free: Vec<usize>,
    /// The content of the file.
    entries: Vec<[u8; ENTRY_BYTES]>,
}

impl SlotFile {
    /// Opens the file in the folder. If necessary, the folder and the file are created, which needs
    /// no disk space. The places of damaged entries, and of targets that had no slot for
    /// `forget_after_ms`, are used again.
    pub(crate) fn open(folder: &Path, now_ms: i64, forget_after_ms: i64) -> io::Result<Self> {
        std::fs::create_dir_all(folder)?;
        let path = folder.join("slots");
        let bytes = read_intact(&path);
        let file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)?;
        let mut places = Places {
            entries: bytes.as_chunks().0.to_vec(),
            ..Places::default()
        };
        let mut slots_of_last_run = HashMap::new();
        for (place, entry) in bytes.as_chunks::<ENTRY_BYTES>().0.iter().enumerate() {
            let entry = decode(entry).filter(|(_, slot_ms)| now_ms - slot_ms < forget_after_ms);
            // A target that was discarded and came back may have an older entry at another place.
            match entry.filter(|(key, slot_ms)| {
                slots_of_last_run
                    .get(key)
                    .is_none_or(|known| known < slot_ms)
            }) {
                Some((key, slot_ms)) => {
                    slots_of_last_run.insert(key, slot_ms);
                    places.free.extend(places.of.insert(key, place));
                }
                None => places.free.push(place),
            }
        }
        Ok(SlotFile {
            file,
            folder: folder.to_owned(),
            places: Mutex::new(places),
            slots_of_last_run,
        })
    }

    /// The last slot of the target that was taken before the restart.
    pub(crate) fn last_life(&self, key: u64) -> Option<i64> {
        self.slots_of_last_run.get(&key).copied()
    }

    /// Saves that the target's slot is taken.
    #[cfg(test)]
    pub(crate) fn note(&self, key: u64, slot_ms: i64) -> io::Result<()> {
        self.note_all([(key, slot_ms)])
    }

    /// Does the same for several targets.
    pub(crate) fn note_all(&self, slots: impl IntoIterator<Item = (u64, i64)>) -> io::Result<()> {
        // The lock is held during the writes, so that an entry never overtakes a newer one.
        let (mut places, mut changed) = (self.places(), Vec::new());
        for (key, slot_ms) in slots {
            if let Some(place) = places.find_or_add(key) {
                places.entries[place] = encode(key, slot_ms);
                changed.push(place);
            }
        }
        self.write_changed(&places, changed)
    }

    /// Frees the entry of a target that was removed or that another member scrapes now.
    #[cfg(test)]
    pub(crate) fn forget(&self, key: u64) -> io::Result<()> {
        self.forget_all([key])
    }

    /// Does the same for several targets.
    pub(crate) fn forget_all(&self, keys: impl IntoIterator<Item = u64>) -> io::Result<()> {
        let (mut places, mut changed) = (self.places(), Vec::new());
        for key in keys {
            if let Some(place) = places.of.remove(&key) {
                places.free.push(place);
                places.entries[place] = [0; ENTRY_BYTES];
                changed.push(place);
            }
        }
        self.write_changed(&places, changed)
    }

    fn write_changed(&self, places: &Places, mut changed: Vec<usize>) -> io::Result<()> {
        changed.sort_unstable();
        let mut result = Ok(());
        for run in changed.chunk_by(|one, next| next - one <= DISTANCE_MAX) {
            result = result.and(self.write(places, run[0]..=run[run.len() - 1]));
        }
        result
    }

    fn write(&self, places: &Places, range: RangeInclusive<usize>) -> io::Result<()> {
        let offset = (range.start() * ENTRY_BYTES) as u64;
        let bytes = places.entries[range].as_flattened();
        checked_in(&self.folder, "the slots of scrapes", 0, || {
            self.file.write_all_at(bytes, offset)
        })
    }

    fn places(&self) -> MutexGuard<'_, Places> {
        self.places.lock().expect("no code panics while holding it")
    }
}

impl Places {
    fn find_or_add(&mut self, key: u64) -> Option<usize> {
        if let Some(place) = self.of.get(&key) {
            return Some(*place);
        }
        if self.free.is_empty() && self.entries.len() < ENTRIES_MAX {
            self.free.push(self.entries.len());
            self.entries.push([0; ENTRY_BYTES]);
        }
        let place = self.free.pop()?;
        self.of.insert(key, place);
        Some(place)
    }
}

/// Returns the content of the file, with zeros in the place of damaged entries.
fn read_intact(path: &Path) -> Vec<u8> {
    let effect = "some targets may miss or repeat one scrape";
    let read = storage::load(path, effect, Some);
    let mut bytes = read.ok().flatten().unwrap_or_default();
    let mut is_damaged = !bytes.len().is_multiple_of(ENTRY_BYTES);
    bytes.truncate(bytes.len() / ENTRY_BYTES * ENTRY_BYTES);
    for entry in bytes.as_chunks_mut::<ENTRY_BYTES>().0 {
        if *entry != [0; ENTRY_BYTES] && decode(entry).is_none() {
            entry.fill(0);
            is_damaged = true;
        }
    }
    if is_damaged {
        storage::repair(path, &bytes, effect);
    }
    bytes
}

fn encode(key: u64, slot_ms: i64) -> [u8; ENTRY_BYTES] {
    let mut entry = [0; ENTRY_BYTES];
    entry[..8].copy_from_slice(&key.to_le_bytes());
    entry[8..16].copy_from_slice(&slot_ms.to_le_bytes());
    let checksum = twox_hash::XxHash64::oneshot(CHECKSUM_SEED, &entry[..16]);
    entry[16..].copy_from_slice(&checksum.to_le_bytes());
    entry
}

fn decode(entry: &[u8]) -> Option<(u64, i64)> {
    let key = u64::from_le_bytes(entry[..8].try_into().ok()?);
    let slot_ms = i64::from_le_bytes(entry[8..16].try_into().ok()?);
    (encode(key, slot_ms) == entry).then_some((key, slot_ms))
}

/// The seed is not 0, so that an entry of zeros is not valid.
const CHECKSUM_SEED: u64 = 0x510f;

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: i64 = 1_000_000;

    #[test]
    fn a_restart_knows_the_last_slot_of_each_target() {
        let folder = tempfile::tempdir().unwrap();
        let first = SlotFile::open(&folder.path().join("component"), 0, LONG).unwrap();
        assert_eq!(first.last_life(1), None);
        for (key, slot_ms) in [(1, 10), (2, 20), (1, 30), (3, 40)] {
            first.note(key, slot_ms).unwrap();
        }
        first.forget(2).unwrap();
        first.note(4, 50).unwrap();
        drop(first);
        let second = SlotFile::open(&folder.path().join("component"), 100, LONG).unwrap();
        let known = [1, 2, 3, 4].map(|key| second.last_life(key));
        assert_eq!(
            known,
            [Some(30), None, Some(40), Some(50)],
            "4 has the place of 2"
        );
        second.note(3, 60).unwrap();
        let third = SlotFile::open(&folder.path().join("component"), 100, LONG).unwrap();
        assert_eq!(
            [1, 3].map(|key| third.last_life(key)),
            [Some(30), Some(60)],
            "what was not noted again stays"
        );
    }

    #[test]
    fn a_target_that_comes_back_goes_on_at_its_newest_slot() {
        let folder = tempfile::tempdir().unwrap();
        let first = SlotFile::open(folder.path(), 0, LONG).unwrap();
        [(1, 100), (2, 200), (3, 300)]
            .into_iter()
            .for_each(|(key, slot)| first.note(key, slot).unwrap());
        let second = SlotFile::open(folder.path(), LONG + 250, LONG).unwrap();
        assert_eq!(
            [1, 2, 3].map(|key| second.last_life(key)),
            [None, None, Some(300)]
        );
        // Target 1 gets the place that target 2 had, and its own old entry remains.
        second.note(1, LONG + 300).unwrap();
        let third = SlotFile::open(folder.path(), LONG + 350, 2 * LONG).unwrap();
        assert_eq!(
            [1, 2, 3].map(|key| third.last_life(key)),
            [Some(LONG + 300), None, Some(300)]
        );
        third.note(2, LONG + 400).unwrap();
        assert_eq!(
            std::fs::metadata(folder.path().join("slots"))
                .unwrap()
                .len(),
            3 * ENTRY_BYTES as u64
        );
    }

    #[test]
    fn the_slots_of_a_tick_are_written_to_their_own_places() {
        let folder = tempfile::tempdir().unwrap();
        let first = SlotFile::open(folder.path(), 0, LONG).unwrap();
        first.note_all((1..=1000).map(|key| (key, 10))).unwrap();
        first.forget(4).unwrap();
        let tick = [(900, 29), (5, 25), (2, 21), (1, 20), (2, 22)];
        first.note_all(tick).unwrap();
        let second = SlotFile::open(folder.path(), 100, LONG).unwrap();
        assert_eq!(
            [1, 2, 3, 4, 5, 6, 900].map(|key| second.last_life(key)),
            [
                Some(20),
                Some(22),
                Some(10),
                None,
                Some(25),
                Some(10),
                Some(29)
            ]
        );
        // The entries between two new ones are still those of the last run.
        second.note_all([(1, 30), (6, 36)]).unwrap();
        let third = SlotFile::open(folder.path(), 100, LONG).unwrap();
        assert_eq!([5, 6].map(|key| third.last_life(key)), [Some(25), Some(36)]);
    }

    #[test]
    fn targets_that_are_forgotten_together_leave_those_between_them() {
        let folder = tempfile::tempdir().unwrap();
        let first = SlotFile::open(folder.path(), 0, LONG).unwrap();
        first.note_all((1..=1000).map(|key| (key, 10))).unwrap();
        first.forget_all([900, 5, 2, 5, 2000]).unwrap();
        let second = SlotFile::open(folder.path(), 100, LONG).unwrap();
        let forgotten = (1..=1000).filter(|key| second.last_life(*key).is_none());
        assert_eq!(Vec::from_iter(forgotten), [2, 5, 900]);
    }

    #[test]
    fn damage_and_age_cost_only_their_own_entries() {
        let folder = tempfile::tempdir().unwrap();
        let first = SlotFile::open(folder.path(), 0, LONG).unwrap();
        (1..=4).for_each(|key| first.note(key, key as i64 * 100).unwrap());
        let path = folder.path().join("slots");
        let mut bytes = std::fs::read(&path).unwrap();
        bytes[ENTRY_BYTES + 9] ^= 1;
        bytes.truncate(4 * ENTRY_BYTES - 1);
        std::fs::write(&path, bytes).unwrap();
        let second = SlotFile::open(folder.path(), LONG + 200, LONG).unwrap();
        assert_eq!(
            [1, 2, 3, 4].map(|key| second.last_life(key)),
            [None, None, Some(300), None]
        );
    }
}
