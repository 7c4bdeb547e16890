//! Damages the files of a stopped log, and tells from their bytes alone which records are intact.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use alloy_wal::{FaultyStorage, Storage};

use super::Input;
use super::model::{Serial, payload_at};

/// The bytes of a frame before its payload.
const FRAME_HEADER: usize = 16;
/// The length of each of the two copies of a segment's header.
const HEADER_BYTES: usize = 2048;
/// The fields of a header, and their summary in the header of the next segment.
const OWN_FIELDS: Range<usize> = 8..72;
const PREVIOUS_FIELDS: Range<usize> = 72..136;

pub(super) type Files = BTreeMap<String, Vec<u8>>;

pub(super) fn files(storage: &FaultyStorage) -> Files {
    let with_content = |(name, _): (String, u64)| {
        let content = storage.content(&name).expect("it is listed");
        (name, content)
    };
    storage.files().into_iter().map(with_content).collect()
}

/// Damages one file in a way that the next three bytes of the input choose.
pub(super) fn apply(storage: &FaultyStorage, backup: &Files, input: &mut Input) {
    let (file, kind, place) = (input.byte(), input.byte(), input.byte());
    let files = storage.files();
    let Some((name, _)) = files.get(usize::from(file) % files.len().max(1)) else {
        return;
    };
    let mut content = storage.content(name).expect("it is listed");
    let used = content.iter().rposition(|&byte| byte != 0).unwrap_or(0);
    let at = (used * usize::from(place) / 255 + usize::from(kind >> 3)).min(used);
    let block = |bytes: usize, length: usize| {
        let start = at / bytes * bytes;
        start..length.min(start + bytes)
    };
    let length = content.len();
    match kind % 8 {
        0 => {
            storage.remove(name).expect("the disk works");
            return storage.sync_directory().expect("the disk works");
        }
        1 => content.truncate(at),
        2 => content.fill(0),
        3 => content = backup.get(name).cloned().unwrap_or(content),
        4 => content[block(4096, length)].fill(0),
        5 => content[block(512, length)].fill(place),
        6 => content[..length.min(4096)].fill(0),
        // The lowest bit that is 0 is set, so that later damage cannot undo this one.
        _ => content
            .iter_mut()
            .skip(at)
            .take(1)
            .for_each(|byte| *byte |= byte.wrapping_add(1)),
    }
    storage.put(name, content);
}

/// The effect of damage on a folder.
#[derive(Default)]
pub(super) struct Harm {
    /// The names of the files that have changed.
    pub(super) files: BTreeSet<String>,
    /// The records whose frames have changed.
    pub(super) broken: BTreeSet<Serial>,
    /// The records in segments whose header has changed and has no summary in another segment.
    pub(super) headless: BTreeSet<Serial>,
}

impl Harm {
    pub(super) fn spares_cursors(&self) -> bool {
        !self.files.contains("CURSORS")
    }

    pub(super) fn between(before: &Files, after: &Files) -> Harm {
        let mut harm = Harm::default();
        let is_same = |name: &String| before.get(name) == after.get(name);
        for (name, old) in before.iter().filter(|(name, _)| !is_same(name)) {
            harm.files.insert(name.clone());
            if !name.ends_with(".wal") {
                continue;
            }
            let new = after.get(name).map_or(&[][..], Vec::as_slice);
            let is_kept = |range: Range<usize>| old.get(range.clone()) == new.get(range);
            let own = header(old).map(|header| &header[OWN_FIELDS]);
            let has_summary = after.iter().any(|(other, content)| {
                let summary = header(content).map(|header| &header[PREVIOUS_FIELDS]);
                other.ends_with(".wal") && summary == own
            });
            let has_header = header(new).map(|header| &header[OWN_FIELDS]) == own || has_summary;
            for (serial, frame) in frames(old) {
                if !is_kept(frame) {
                    harm.broken.insert(serial);
                } else if !has_header {
                    harm.headless.insert(serial);
                }
            }
        }
        harm
    }
}

/// Returns the first copy of a segment's header that ends with its checksum.
fn header(content: &[u8]) -> Option<&[u8]> {
    let (copies, _) = content.as_chunks::<HEADER_BYTES>();
    copies
        .iter()
        .map(|copy| copy.as_slice())
        .take(2)
        .find(|copy| {
            let (fields, checksum) = copy.split_at(HEADER_BYTES - 4);
            crc32fast::hash(fields).to_le_bytes() == checksum
        })
}

/// Finds the records in a file by their payloads, and returns the places of their frames.
pub(super) fn frames(content: &[u8]) -> impl Iterator<Item = (Serial, Range<usize>)> {
    (FRAME_HEADER..content.len()).step_by(8).filter_map(|at| {
        let (serial, length) = payload_at(&content[at..])?;
        Some((serial, at - FRAME_HEADER..at + length))
    })
}
