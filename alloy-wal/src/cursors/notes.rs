//! The file `NOTES` when a log is opened: the notes of the last process are applied once, and the
//! file exists before it is needed.

use super::{Condition, Contents, CursorFile, NOTES, NOTES_PLACE, Place, Saved, offset};
use crate::storage::Storage;
use crate::{Error, Position, Result};

impl CursorFile {
    /// Prepares the file of notes for a log that has just been recovered. It writes these cursors
    /// durably into both slots of the last process's file, which needs no space, or creates a new
    /// file. Returns `None` if there is no space for one yet.
    pub(crate) fn begin_notes(
        storage: &dyn Storage,
        last: Option<Contents>,
        saved: &Saved,
    ) -> Result<Option<CursorFile>> {
        if let Some(contents) = last {
            if let Some(file) = CursorFile::overwrite_notes(contents, saved) {
                return Ok(Some(file));
            }
            remove_notes(storage)?;
        }
        // Sync the new file this once, so that it and its space survive a power loss. If the file
        // cannot be created, more records are delivered again after a kill, and the first call that
        // notes cursors tries again.
        let durable = Place {
            synced: true,
            ..NOTES_PLACE
        };
        let created = CursorFile::create_at(durable, storage, saved.clone()).ok();
        Ok(created.map(|file| CursorFile {
            place: NOTES_PLACE,
            ..file
        }))
    }

    fn overwrite_notes(contents: Contents, saved: &Saved) -> Option<CursorFile> {
        let Contents {
            file,
            bytes,
            newest,
        } = contents;
        let (last, slot_bytes) =
            newest.filter(|(_, slot_bytes)| bytes == 2 * u64::from(*slot_bytes))?;
        let mut saved = Saved {
            generation: last.generation,
            ..saved.clone()
        };
        for _ in 0..2 {
            saved.generation += 1;
            let slot = saved.encode(slot_bytes);
            let fits = slot.len() <= slot_bytes as usize;
            fits.then(|| {
                file.write_at(&slot, offset(saved.generation, slot_bytes))
                    .ok()
            })??;
        }
        file.sync().ok()?;
        let (generation, condition) = (saved.generation, Condition::Sound);
        Some(CursorFile {
            place: NOTES_PLACE,
            file,
            slot_bytes,
            generation,
            condition,
            is_name_pending: false,
            last_save: None,
        })
    }
}

/// Removes the notes durably. If an earlier call removed the file but could not sync the directory,
/// this call syncs it.
pub(crate) fn remove_notes(storage: &dyn Storage) -> Result<()> {
    match storage.remove(NOTES) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            return Err(Error::io("remove", NOTES, error));
        }
        _ => {}
    }
    storage
        .sync_directory()
        .map_err(|error| Error::io("sync", storage.location(), error))
}

impl Saved {
    /// Adds the notes about consumers that exist here, up to the end of the log (`end`). Returns
    /// false if nothing changed.
    pub(crate) fn add_notes(&mut self, notes: &Saved, end: Position) -> bool {
        if notes.log_id != self.log_id {
            return false;
        }
        let before = self.clone();
        self.dropped_below = self.dropped_below.max(notes.dropped_below.min(end));
        self.released = self.released.max(notes.released);
        for state in &mut self.consumers {
            let Some(noted) = notes
                .consumers
                .iter()
                .find(|noted| noted.name == state.name)
            else {
                continue;
            };
            state.dropped = state.dropped.max(noted.dropped);
            let first = (state.acknowledged, noted.acknowledged);
            for (start, stop) in
                std::iter::once(first).chain(noted.ahead.iter().map(|(&a, &b)| (a, b)))
            {
                state.acknowledge(start..stop.min(end));
            }
            state.saved = state.acknowledged;
        }
        *self != before
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::super::tests::saved;
    use super::*;
    use crate::consumer::ConsumerState;

    #[test]
    fn notes_move_cursors_forward_and_not_beyond_the_log() {
        let check = |acknowledged: Position,
                     ahead: Range<Position>,
                     end,
                     expected: (Position, Option<Position>)| {
            let mut cursors = saved();
            let mut notes = saved();
            notes.consumers[0].acknowledge(0..acknowledged);
            notes.consumers[0].acknowledge(ahead);
            notes.consumers.push(ConsumerState {
                name: "removed".into(),
                ..Default::default()
            });
            let added = cursors.add_notes(&notes, end);
            let first = &cursors.consumers[0];
            assert_eq!(
                (
                    first.acknowledged,
                    first.ahead.last_key_value().map(|(_, &end)| end)
                ),
                expected
            );
            assert_eq!((added, cursors.consumers.len()), (cursors != saved(), 2));
        };
        check(5, 7..9, 10, (5, Some(9)));
        check(6, 7..9, 10, (6, Some(9)));
        check(7, 7..9, 10, (9, None));
        check(20, 7..9, 10, (10, None));
        check(5, 12..20, 15, (5, Some(15)));
        check(3, 3..3, 10, (5, Some(9)));
        let mut other = saved();
        let notes = Saved {
            log_id: 8,
            ..saved()
        };
        assert!(!other.add_notes(&notes, 100));
    }
}
