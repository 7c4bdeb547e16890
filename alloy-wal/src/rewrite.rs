//! Recovers from a failed write or sync: all records that are not durable go into a new segment.
//!
//! After a failed sync the operating system may have discarded the bytes and return `Ok` the next
//! time, so the file is never synced again. The records are still in memory. They are written to a
//! new file, which gets the name of a segment only when it is complete and durable. If the process
//! crashes before that, the old files remain valid. After it they are superseded, because the new
//! segment begins at the end of the durable records. If a rewrite fails, the next call that writes
//! or syncs repeats it; until then nothing else is written, so the records stay in memory.

use std::sync::Arc;

use bytes::BytesMut;

use crate::commit::seal_chunk;
use crate::cursors::Hint;
use crate::log::Log;
use crate::recovery::{SEGMENT_NEW, Spare};
use crate::segment::{Extent, HEADER_BLOCK, Segment, SegmentHeader, file_name};
use crate::staging::{Chunk, Part};
use crate::storage::SegmentFile;
use crate::wakers;
use crate::{Error, Result};

impl Log {
    /// Runs the rewrite that an earlier failure has made necessary, if any. Needs the write baton.
    pub(crate) fn rewrite_if_due(&self) -> Result<()> {
        if !self.lock().rewrite_due {
            return Ok(());
        }
        self.rewrite().map_err(|error| {
            self.lock().has_failed_write = true;
            if error.is_directory_lost() {
                self.fail(error)
            } else {
                error
            }
        })
    }

    fn rewrite(&self) -> Result<()> {
        let (parts, header) = {
            let state = self.lock();
            let base = state.watermarks.durable;
            let parts: Vec<Part> = state.recent.unsynced(base).cloned().collect();
            let frames: u64 = parts.iter().map(|part| part.bytes.len() as u64).sum();
            let bytes = (HEADER_BLOCK + frames)
                .next_multiple_of(HEADER_BLOCK)
                .max(self.options.segment_bytes);
            let stamp_ms = parts.first().map_or_else(
                || {
                    state
                        .active
                        .as_ref()
                        .map_or(0, |active| active.header.created_ms)
                },
                |part| part.entries[0].stamp_ms,
            );
            (parts, self.next_header(&state, base, stamp_ms, bytes))
        };
        let fresh = self.write_fresh(header, &parts)?;
        let written = fresh.extent().end;
        let mut state = self.lock();
        state.next_number = fresh.header.number + 1;
        state.lacks_space = false;
        state.has_torn_write = false;
        let mut superseded = Vec::new();
        while state
            .segments
            .back()
            .is_some_and(|newest| newest.base() >= fresh.base())
        {
            superseded.extend(state.segments.pop_back());
        }
        if let Some(poisoned) = state.segments.back() {
            let extent = poisoned.extent();
            poisoned.set_extent(Extent {
                end: extent.end.min(fresh.base()),
                ..extent
            });
        }
        state.freed.append(&mut superseded);
        state.segments.push_back(fresh.clone());
        state.hint = Hint {
            durable: written,
            segment: fresh.header.number,
            offset: fresh.extent().bytes,
        };
        state.active = Some(fresh);
        state.dirty.clear();
        state.names_synced = state.names;
        state.rewrite_due = false;
        state.generation += 1;
        state.stats.storage_failures += 1;
        state.set_durable(written);
        state.close_old_files(&self.storage());
        state.shrink_recent(&self.options);
        let woken = state.wakers.take();
        drop(state);
        wakers::wake(woken);
        Ok(())
    }

    /// Creates a durable segment with these records.
    fn write_fresh(&self, header: SegmentHeader, parts: &[Part]) -> Result<Arc<Segment>> {
        let name = file_name(header.number);
        let Spare {
            name: temporary,
            file,
        } = self.file_for_rewrite(&header)?;
        let start = Extent {
            end: header.base,
            bytes: HEADER_BLOCK,
        };
        let segment = Segment::new(header, file, header.file_bytes, start);
        let filled = self.fill(&segment, parts, &temporary, &name);
        if filled.is_err() {
            // Free the space, whichever name the file has by now. If removing fails too, nothing
            // changes.
            let _ = self
                .storage()
                .remove(&temporary)
                .or_else(|_| self.storage().remove(&name));
        }
        filled?;
        Ok(Arc::new(segment))
    }

    /// Returns a file with this header. It uses a prepared file if that has the right size, so that
    /// a full disk does not prevent the rewrite.
    fn file_for_rewrite(&self, header: &SegmentHeader) -> Result<Spare> {
        let fits = header.file_bytes == self.options.segment_bytes;
        let spare = if fits { self.lock().spares.pop() } else { None };
        let Some(spare) = spare else {
            let created = self.create_segment(SEGMENT_NEW, header);
            self.lock().lacks_space = created.as_ref().is_err_and(Error::is_full);
            return Ok(Spare {
                name: SEGMENT_NEW.to_owned(),
                file: created?,
            });
        };
        spare.file.write_at(&header.encode(), 0).map_err(|error| {
            let _ = self.storage().remove(&spare.name);
            Error::io("write to", &spare.name, error)
        })?;
        Ok(spare)
    }

    fn fill(&self, segment: &Segment, parts: &[Part], temporary: &str, name: &str) -> Result<()> {
        let io = |operation| move |error| Error::io(operation, temporary, error);
        for part in parts {
            let buffer = BytesMut::from(&part.bytes[..]);
            let entries = part.entries.clone();
            let mut chunk = Chunk {
                first: part.first,
                buffer,
                entries,
                stamps: [u64::MAX, 0],
            };
            let offset = segment.extent().bytes;
            seal_chunk(&mut chunk, segment, offset, segment.base());
            segment
                .file
                .write_at(&chunk.buffer, offset)
                .map_err(io("write to"))?;
            segment.set_extent(Extent {
                end: chunk.end(),
                bytes: offset + chunk.buffer.len() as u64,
            });
        }
        segment.file.sync().map_err(io("sync"))?;
        self.storage()
            .rename(temporary, name)
            .map_err(io("rename"))?;
        self.storage()
            .sync_directory()
            .map_err(|error| Error::io("sync", self.storage().location(), error))
    }
}
