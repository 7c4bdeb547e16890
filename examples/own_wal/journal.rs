//! [`Journal`]: a `Wal` in one file. It also keeps all its records in memory, so it suits small backlogs.
//!
//! Each write appends one entry to the file (`entry.rs`). When most of the file is delivered, or after a failure, the next write
//! replaces it by one entry with all that is left.

use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File};
use std::io::{self, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

use alloy_wal::{
    Consumer, ConsumerId, Cursor, Error, Gap, GapReason, Item, Limit, Options, Policy, Position,
    Read, Record, Result, Start, Stats, Wal, Watermarks,
};

use crate::entry::{self, Place, RECORD_OVERHEAD};

/// A log in the file `journal` of a folder.
pub(crate) struct Journal {
    folder: PathBuf,
    options: Options,
    /// This is locked before the state, and during all I/O. So `append` never waits for the disk.
    file: Mutex<Option<OpenFile>>,
    state: Mutex<State>,
    _lock: File,
}

struct OpenFile {
    file: File,
    bytes: u64,
    is_synced: bool,
}

#[derive(Default)]
struct State {
    marks: Watermarks,
    /// The records from `released` to `staged`, and their size.
    records: VecDeque<Record>,
    bytes: u64,
    dropped_below: Position,
    places: BTreeMap<u32, Place>,
    next_id: u32,
    have_places_changed: bool,
    stats: Stats,
    wakers: Vec<Waker>,
}

/// The failure that the data of a write has to survive.
#[derive(Clone, Copy, PartialEq)]
enum Survive {
    Crash,
    PowerLoss,
}

impl Journal {
    /// Opens the log in a folder, and creates both if they are missing. The log ends before the first entry that is not whole.
    pub(crate) fn open(folder: &Path, options: Options) -> Result<Journal> {
        let failed = |source| io_error("open", folder, source);
        fs::create_dir_all(folder).map_err(failed)?;
        let lock = File::create(folder.join("lock")).map_err(failed)?;
        lock.try_lock().map_err(|error| failed(error.into()))?;
        let content = match fs::read(folder.join("journal")) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            read => read.map_err(failed)?,
        };
        let (mut state, mut rest) = (State::default(), &content[..]);
        while let Some((end, records, places)) = entry::take(&mut rest) {
            state.records.extend(records);
            state.marks.staged = end;
            state.places = (0..).zip(places).collect();
        }
        state.marks.released = state.marks.staged - state.records.len() as u64;
        state.bytes = state.records.iter().map(|one| size(&one.payload)).sum();
        state.next_id = state.places.len() as u32;
        let journal = Journal {
            folder: folder.to_owned(),
            options,
            file: Mutex::new(None),
            state: Mutex::new(state),
            _lock: lock,
        };
        journal.store(Survive::PowerLoss)?;
        Ok(journal)
    }

    /// Writes the new records together with the places of all consumers.
    fn store(&self, survive: Survive) -> Result<Watermarks> {
        let mut file = lock(&self.file);
        let mut state = lock(&self.state);
        let Watermarks {
            released,
            written,
            staged,
            ..
        } = state.marks;
        let first = if file.is_some() { written } else { released };
        let has_news = std::mem::take(&mut state.have_places_changed) || first < staged;
        let records = state.records.range((first - released) as usize..);
        let entry = match has_news || file.is_none() {
            true => entry::encode(staged, records, state.places.values()),
            false => Vec::new(),
        };
        let places = state.places.iter();
        let saved = Vec::from_iter(places.map(|(id, place)| (*id, place.acknowledged)));
        drop(state);

        // After a failure the content of the file is unknown, so `file` stays `None`.
        let stored = match file.take() {
            Some(open) => open.append(&entry, survive),
            None => OpenFile::replace(&self.folder, &entry),
        };
        let open = file.insert(stored.map_err(|source| io_error("write", &self.folder, source))?);
        Ok(self.change(|state| {
            state.marks.written = staged;
            state.stats.writes += 1;
            state.stats.disk_bytes = open.bytes;
            if open.is_synced {
                state.marks.durable = staged;
                state.stats.syncs += 1;
                for (id, position) in saved {
                    state
                        .places
                        .entry(id)
                        .and_modify(|place| place.saved = position);
                }
            }
            state.marks
        }))
    }

    /// Changes the state, and wakes the waiting tasks if the watermarks have moved.
    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = lock(&self.state);
        let before = state.marks;
        let result = change(&mut state);
        if state.marks != before {
            let wakers = std::mem::take(&mut state.wakers);
            drop(state);
            wakers.into_iter().for_each(Waker::wake);
        }
        result
    }
}

impl Wal for Journal {
    fn append(&self, batch: &[&[u8]], stamp_ms: u64) -> Result<Range<Position>> {
        let (max_bytes, limit) = (self.options.max_bytes, self.options.max_record_bytes as u64);
        let bytes: u64 = batch.iter().map(|payload| size(payload)).sum();
        if bytes > max_bytes || batch.iter().any(|payload| payload.len() as u64 > limit) {
            let limit = limit.min(max_bytes);
            return Err(Error::TooLarge { bytes, limit });
        }
        self.change(|state| {
            while state.bytes + bytes > max_bytes {
                if self.options.policy == Policy::Refuse || !state.free_oldest(GapReason::Dropped) {
                    return Err(Error::Full {
                        limit: Limit::Disk,
                        bytes: max_bytes,
                    });
                }
            }
            let first = state.marks.staged;
            for (position, payload) in (first..).zip(batch) {
                state.stats.appended_bytes += payload.len() as u64;
                let payload = payload.to_vec().into();
                state.records.push_back(Record {
                    position,
                    stamp_ms,
                    payload,
                });
            }
            state.bytes += bytes;
            state.marks.staged += batch.len() as u64;
            state.stats.appended_records += batch.len() as u64;
            Ok(first..state.marks.staged)
        })
    }

    fn write(&self) -> Result<Watermarks> {
        self.store(Survive::Crash)
    }

    fn sync(&self) -> Result<Watermarks> {
        self.store(Survive::PowerLoss)
    }

    fn watermarks(&self) -> Watermarks {
        lock(&self.state).marks
    }

    fn poll_watermarks(&self, context: &mut Context<'_>, seen: &Watermarks) -> Poll<Watermarks> {
        let mut state = lock(&self.state);
        if state.marks != *seen {
            return Poll::Ready(state.marks);
        }
        state
            .wakers
            .retain(|known| !known.will_wake(context.waker()));
        state.wakers.push(context.waker().clone());
        Poll::Pending
    }

    fn read(&self, mut from: Position, limit: Read) -> Result<Vec<Item>> {
        let state = lock(&self.state);
        let mut items = Vec::new();
        for (end, reason) in [
            (state.dropped_below, GapReason::Dropped),
            (state.marks.released, GapReason::Released),
        ] {
            if from < end {
                items.push(Item::Gap(Gap {
                    positions: from..end,
                    reason,
                }));
                from = end;
            }
        }
        let mut bytes = 0;
        for record in (from..state.marks.written).filter_map(|position| state.record(position)) {
            bytes += record.payload.len();
            if !items.is_empty() && (items.len() >= limit.items || bytes > limit.bytes) {
                break;
            }
            items.push(Item::Record(record.clone()));
        }
        Ok(items)
    }

    fn consumer(&self, name: &str, start: Start) -> Result<ConsumerId> {
        let mut state = lock(&self.state);
        if let Some((id, _)) = state.places.iter().find(|(_, place)| place.name == name) {
            return Ok(ConsumerId::new(*id));
        }
        if state.places.len() >= self.options.max_consumers {
            let (name, reason) = (name.to_owned(), "there are too many");
            return Err(Error::Consumer { name, reason });
        }
        let acknowledged = match start {
            Start::Oldest => state.marks.released,
            Start::Newest => state.marks.staged,
        };
        let (id, name) = (state.next_id, name.to_owned());
        state.places.insert(
            id,
            Place {
                name,
                acknowledged,
                ..Place::default()
            },
        );
        (state.next_id, state.have_places_changed) = (id + 1, true);
        drop(state);
        self.save_cursors().map(|()| ConsumerId::new(id))
    }

    fn remove_consumer(&self, id: ConsumerId) -> Result<()> {
        let removed = self.change(|state| {
            state.have_places_changed = true;
            state.places.remove(&id.number())
        });
        removed.ok_or(Error::UnknownConsumer)?;
        self.save_cursors()
    }

    fn consumers(&self) -> Vec<Consumer> {
        let state = lock(&self.state);
        let consumer = |(id, place): (&u32, &Place)| Consumer {
            id: ConsumerId::new(*id),
            name: place.name.clone(),
            cursor: state.cursor(place),
        };
        state.places.iter().map(consumer).collect()
    }

    fn cursor(&self, id: ConsumerId) -> Result<Cursor> {
        let state = lock(&self.state);
        Ok(state.cursor(state.place(id)?))
    }

    fn acknowledge(&self, id: ConsumerId, positions: Range<Position>) -> Result<()> {
        let mut state = lock(&self.state);
        let (low, written) = (state.place(id)?.acknowledged, state.marks.written);
        let (position, end) = (
            positions.end.saturating_sub(1),
            low.saturating_add(self.options.window),
        );
        if positions.end > written {
            return Err(Error::NotWritten { position, written });
        }
        if positions.start > low && positions.end > end {
            return Err(Error::Window { position, end });
        }
        state.have_places_changed = true;
        state
            .places
            .entry(id.number())
            .and_modify(|place| place.acknowledge(positions));
        Ok(())
    }

    fn next_unacknowledged(&self, id: ConsumerId, from: Position) -> Result<Position> {
        let state = lock(&self.state);
        let place = state.place(id)?;
        let mut next = from.max(place.acknowledged);
        while place.ahead.contains(&next) {
            next += 1;
        }
        Ok(next)
    }

    fn note_cursors(&self) -> Result<()> {
        self.write().map(drop)
    }

    fn save_cursors(&self) -> Result<()> {
        self.sync().map(drop)
    }

    fn release(&self, now_ms: u64) -> Result<Watermarks> {
        self.save_cursors()?;
        let kept_from_ms = self
            .options
            .max_age_ms
            .map_or(0, |age| now_ms.saturating_sub(age));
        let bytes = self.change(|state| {
            let needed = state
                .places
                .values()
                .map(|place| place.saved)
                .min()
                .unwrap_or(0);
            while state.marks.released < needed && state.free_oldest(GapReason::Released) {}
            let is_old = |record: &Record| record.stamp_ms < kept_from_ms;
            while state.records.front().is_some_and(is_old) && state.free_oldest(GapReason::Dropped)
            {
            }
            state.bytes
        });
        lock(&self.file).take_if(|open| open.bytes > 2 * bytes + self.options.segment_bytes);
        self.sync()
    }

    fn stats(&self) -> Stats {
        let state = lock(&self.state);
        Stats {
            segments: 1,
            limit_bytes: self.options.max_bytes,
            memory_bytes: state.bytes,
            ..state.stats
        }
    }
}

impl State {
    fn record(&self, position: Position) -> Option<&Record> {
        self.records
            .get(position.checked_sub(self.marks.released)? as usize)
    }

    fn place(&self, id: ConsumerId) -> Result<&Place> {
        self.places.get(&id.number()).ok_or(Error::UnknownConsumer)
    }

    fn cursor(&self, place: &Place) -> Cursor {
        let ahead = place.ahead.len() as u64;
        let lag_records = self
            .marks
            .written
            .saturating_sub(place.acknowledged + ahead);
        let oldest = self.record(place.acknowledged).filter(|_| lag_records > 0);
        Cursor {
            acknowledged: place.acknowledged,
            saved: place.saved,
            ahead,
            dropped: place.dropped,
            lag_records,
            lag_bytes: lag_records * (self.bytes / self.records.len().max(1) as u64),
            oldest_stamp_ms: oldest.map(|record| record.stamp_ms),
        }
    }

    /// Removes the oldest record, and counts it for the consumers that still need it. Returns false if it is not durable.
    fn free_oldest(&mut self, reason: GapReason) -> bool {
        let position = self.marks.released;
        let Some(record) = self.records.pop_front_if(|_| position < self.marks.durable) else {
            return false;
        };
        self.bytes -= size(&record.payload);
        self.marks.released += 1;
        if reason == GapReason::Dropped {
            self.dropped_below = position + 1;
        }
        for place in self
            .places
            .values_mut()
            .filter(|place| place.acknowledged == position)
        {
            place.acknowledge(position..position + 1);
            place.dropped += 1;
            self.stats.dropped_records += 1;
            self.have_places_changed = true;
        }
        true
    }
}

impl OpenFile {
    fn append(mut self, entry: &[u8], survive: Survive) -> io::Result<OpenFile> {
        self.file.write_all(entry)?;
        self.bytes += entry.len() as u64;
        self.is_synced &= entry.is_empty();
        if survive == Survive::PowerLoss && !self.is_synced {
            self.file.sync_data()?;
            self.is_synced = true;
        }
        Ok(self)
    }

    /// Replaces the file durably. A crash leaves the old one or the new one.
    fn replace(folder: &Path, entry: &[u8]) -> io::Result<OpenFile> {
        let file = File::create(folder.join("journal.new"))?;
        let open = OpenFile {
            file,
            bytes: 0,
            is_synced: false,
        };
        let open = open.append(entry, Survive::PowerLoss)?;
        fs::rename(folder.join("journal.new"), folder.join("journal"))?;
        File::open(folder)?.sync_all()?;
        Ok(open)
    }
}

fn size(payload: &[u8]) -> u64 {
    RECORD_OVERHEAD + payload.len() as u64
}

fn io_error(operation: &'static str, folder: &Path, source: io::Error) -> Error {
    let name = folder.display().to_string();
    Error::Io {
        operation,
        name,
        source,
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no code panics while holding it")
}
