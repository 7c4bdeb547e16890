//! [`Reader`]: the loop of a consumer. It keeps the place, hands out batches, acknowledges them, and
//! waits for more.

use std::future::poll_fn;
use std::ops::Range;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use crate::wakers::block_on;
use crate::{ConsumerId, Gap, Item, Log, Position, Read, Record, Result, Start, Wal, Watermarks};

/// Reads a log for one consumer, in batches.
///
/// A reader begins at the first record that its consumer has not acknowledged. It may hand out
/// several batches before the first one is acknowledged, in any order, up to
/// [`Options::window`](crate::Options::window) positions ahead. It holds no records: dropping it
/// loses nothing, and a new reader of the same name begins again at the first record that is not
/// acknowledged.
///
/// ```
/// use std::sync::Arc;
/// use alloy_wal::{Log, Options, Reader, Start, Wal};
///
/// # fn main() -> alloy_wal::Result<()> {
/// # let directory = tempfile::tempdir().expect("a temporary directory");
/// let log = Arc::new(Log::open(directory.path(), Options::default())?);
/// let mut reader = Reader::new(log.clone(), "sender", Start::Oldest)?;
/// log.append(&[b"one", b"two"], 0)?;
/// log.write()?; // Readers see written records only.
///
/// while let Some(batch) = reader.next_batch()? {
///     for record in batch.records() {
///         println!("{}: {} bytes", record.position, record.payload.len());
///     }
///     reader.acknowledge(&batch)?;
/// }
/// // Then wait: `reader.changed().await` in a task, `reader.wait_changed(timeout)` in a thread.
/// log.close()
/// # }
/// ```
#[derive(Debug)]
pub struct Reader<W = Arc<Log>> {
    log: W,
    consumer: ConsumerId,
    limit: Read,
    next: Position,
    /// Records below this may have been acknowledged before the reader comes to them.
    revisited: Position,
}

impl<W: Wal> Reader<W> {
    /// Finds the consumer of that name, or creates it at `start`, and begins at its first record
    /// that is not acknowledged. A consumer should have one reader at a time.
    ///
    /// # Errors
    /// The errors of [`Wal::consumer`].
    pub fn new(log: W, consumer: &str, start: Start) -> Result<Reader<W>> {
        let consumer = log.consumer(consumer, start)?;
        let mut reader = Reader {
            log,
            consumer,
            limit: Read::default(),
            next: 0,
            revisited: 0,
        };
        reader.rewind()?;
        reader.revisited = reader.log.watermarks().written;
        Ok(reader)
    }

    /// Sets the limits of a batch. Default: 256 items and 1 MiB.
    #[must_use]
    pub fn with_limit(mut self, limit: Read) -> Reader<W> {
        self.limit = limit;
        self
    }

    /// Returns the next batch, or `None` if there is nothing written beyond the last one. The call
    /// may read from the disk.
    ///
    /// # Errors
    /// The errors of [`Wal::read`]. The reader stays where it is.
    pub fn next_batch(&mut self) -> Result<Option<Batch>> {
        loop {
            let mut items = self.log.read(self.next, self.limit)?;
            let Some(last) = items.last() else {
                return Ok(None);
            };
            let positions = self.next..last.next();
            if positions.start < self.revisited {
                let mut failed = Ok(());
                items.retain(|item| match self.is_wanted(item) {
                    Ok(is_wanted) => is_wanted,
                    Err(error) => {
                        failed = Err(error);
                        false
                    }
                });
                failed?;
            }
            self.next = positions.end;
            if !items.is_empty() {
                return Ok(Some(Batch { positions, items }));
            }
        }
    }

    /// Returns false for a record that the consumer has already acknowledged, out of order.
    fn is_wanted(&self, item: &Item) -> Result<bool> {
        let Item::Record(record) = item else {
            return Ok(true);
        };
        Ok(self
            .log
            .next_unacknowledged(self.consumer, record.position)?
            == record.position)
    }

    /// Acknowledges the batch, and notes it on disk: it survives the death of the process, and a
    /// power loss once [`release`](Wal::release) or [`save_cursors`](Wal::save_cursors) has
    /// returned. Call `release` now and then, so that the log frees its files.
    ///
    /// # Errors
    /// [`Error::Window`](crate::Error::Window) if older batches are missing: acknowledge them first.
    /// After an error of the storage the batch is acknowledged, but may be delivered again after a
    /// restart.
    pub fn acknowledge(&self, batch: &Batch) -> Result<()> {
        self.log
            .acknowledge(self.consumer, batch.positions.clone())?;
        self.log.note_cursors()
    }

    /// Goes back to the first record that is not acknowledged, to deliver again what has failed.
    ///
    /// # Errors
    /// [`Error::UnknownConsumer`](crate::Error::UnknownConsumer) if the consumer was removed.
    pub fn rewind(&mut self) -> Result<()> {
        self.revisited = self.revisited.max(self.next);
        self.next = self.log.next_unacknowledged(self.consumer, 0)?;
        Ok(())
    }

    /// Waits until there is something to read. It works with any async runtime. It also returns when
    /// the log has failed or is closed; then [`next_batch`](Reader::next_batch) returns the error.
    pub async fn changed(&self) {
        let mut seen = self.log.watermarks();
        let wait = poll_fn(|context| self.poll_changed(context, &mut seen));
        wait.await;
    }

    fn poll_changed(&self, context: &mut Context<'_>, seen: &mut Watermarks) -> Poll<()> {
        while seen.written <= self.next {
            match self.log.poll_watermarks(context, seen) {
                // Ready without a change: the log has failed or is closed.
                Poll::Ready(now) if now == *seen => return Poll::Ready(()),
                Poll::Ready(now) => *seen = now,
                Poll::Pending => return Poll::Pending,
            }
        }
        Poll::Ready(())
    }

    /// Waits like [`changed`](Reader::changed), in a thread that may block. Returns false if there
    /// is nothing to read after `timeout`.
    pub fn wait_changed(&mut self, timeout: Duration) -> bool {
        block_on(self.changed(), timeout).is_some()
    }

    /// Returns the position at which the next batch begins.
    pub fn position(&self) -> Position {
        self.next
    }

    /// Returns the consumer's handle, for [`cursor`](Wal::cursor), or to acknowledge single records
    /// with [`Wal::acknowledge`].
    pub fn consumer(&self) -> ConsumerId {
        self.consumer
    }
}

/// Consecutive positions of a log, with what is there.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Batch {
    /// The positions that [`Reader::acknowledge`] acknowledges. Records among them that were
    /// acknowledged before are not in `items`.
    pub positions: Range<Position>,
    /// Records and gaps, in order. There is at least one.
    pub items: Vec<Item>,
}

impl Batch {
    /// Returns the records.
    pub fn records(&self) -> impl Iterator<Item = &Record> {
        self.items.iter().filter_map(|item| match item {
            Item::Record(record) => Some(record),
            Item::Gap(_) => None,
        })
    }

    /// Returns the positions whose records are lost, with the reasons.
    pub fn gaps(&self) -> impl Iterator<Item = &Gap> {
        self.items.iter().filter_map(|item| match item {
            Item::Gap(gap) => Some(gap),
            Item::Record(_) => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;
    use crate::{Error, MemoryLog, Options};

    fn log(records: u64) -> Arc<MemoryLog> {
        let log = MemoryLog::new(Options::default()).expect("valid options");
        append(&log, records);
        Arc::new(log)
    }

    fn append(log: &MemoryLog, records: u64) {
        for _ in 0..records {
            log.append(&[b"x"], 0).expect("room");
        }
        log.write().expect("memory");
    }

    fn positions<W: Wal>(reader: &mut Reader<W>) -> Vec<Position> {
        let batch = reader.next_batch().expect("readable");
        batch
            .iter()
            .flat_map(Batch::records)
            .map(|record| record.position)
            .collect()
    }

    #[test]
    fn a_reader_hands_out_each_record_once_and_a_new_one_what_is_not_acknowledged() {
        let log = log(10);
        let limit = Read {
            items: 4,
            ..Read::default()
        };
        let mut reader = Reader::new(log.clone(), "c", Start::Oldest)
            .expect("new")
            .with_limit(limit);
        let first = reader.next_batch().expect("readable").expect("a batch");
        let second = reader.next_batch().expect("readable").expect("a batch");
        assert_eq!(
            (first.positions.clone(), second.positions.clone()),
            (0..4, 4..8)
        );
        assert_eq!(positions(&mut reader), [8, 9]);
        assert_eq!(reader.next_batch().expect("readable"), None);

        reader.acknowledge(&second).expect("in the window");
        let mut again = Reader::new(log.clone(), "c", Start::Oldest)
            .expect("known")
            .with_limit(limit);
        assert_eq!(positions(&mut again), [0, 1, 2, 3]);
        assert_eq!(
            positions(&mut again),
            [8, 9],
            "what was acknowledged out of order is skipped"
        );
        again.rewind().expect("known");
        again.acknowledge(&first).expect("in the window");
        assert_eq!(again.position(), 0);
        assert_eq!(positions(&mut again), [8, 9]);
        assert_eq!(log.cursor(again.consumer()).expect("known").acknowledged, 8);
    }

    #[test]
    fn a_waiting_thread_is_woken_by_a_write_and_by_nothing_else() {
        let log = log(0);
        let mut reader = Reader::new(log.clone(), "c", Start::Oldest).expect("new");
        log.append(&[b"staged"], 0).expect("room");
        assert!(
            !reader.wait_changed(Duration::from_millis(20)),
            "what is staged cannot be read"
        );
        let writer = thread::spawn({
            let log = log.clone();
            move || {
                thread::sleep(Duration::from_millis(20));
                append(&log, 1);
            }
        });
        assert!(reader.wait_changed(Duration::MAX));
        assert_eq!(positions(&mut reader), [0, 1]);
        writer.join().expect("it does not panic");
    }

    #[test]
    fn waiting_in_vain_leaves_one_waker() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let log = Arc::new(Log::open(directory.path(), Options::default()).expect("opens"));
        let mut reader = Reader::new(log.clone(), "c", Start::Oldest).expect("new");
        for _ in 0..5 {
            assert!(!reader.wait_changed(Duration::ZERO));
        }
        assert_eq!(log.lock().wakers.take().len(), 1);
    }

    #[test]
    fn closing_wakes_a_reader_and_gives_the_directory_back() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let log = Arc::new(Log::open(directory.path(), Options::default()).expect("opens"));
        let mut reader = Reader::new(log.clone(), "c", Start::Oldest).expect("new");
        let waiting = thread::spawn(move || {
            let woken = reader.wait_changed(Duration::MAX);
            (woken, reader.next_batch())
        });
        while !log.lock().wakers.waits_for_append() {
            thread::yield_now();
        }
        log.append(&[b"staged, and kept"], 0).expect("room");
        log.close().expect("the disk works");
        let (woken, next) = waiting.join().expect("it does not panic");
        // It may see the last record before the log is closed.
        assert!(woken && next.map_or_else(|error| error.is_failed(), |batch| batch.is_some()));

        assert!(matches!(log.append(&[b"late"], 0), Err(Error::Closed)));
        assert!(matches!(log.read(0, Read::default()), Err(Error::Closed)));
        assert!(matches!(log.note_cursors(), Err(Error::Closed)));
        assert!(matches!(log.release(0), Err(Error::Closed)));
        log.close().expect("closing twice is fine");

        let next = Log::open(directory.path(), Options::default()).expect("the directory is free");
        assert_eq!(next.recovery().scanned_bytes, 0);
        assert_eq!(next.recovery().positions, 0..1);
    }
}
