//! Follows many files. One sweep looks at all files that are due. Files with new data get one of a limited number of
//! readers, which reads until the end of the file, or until its turn is over. Idle files are watched instead, if their
//! file system reports changes.
//!
//! Limits: at most [`READERS_MAX`] files are read at once, each with one block in memory. So all blocks together are
//! below `READERS_MAX x 256 KiB = 16 MiB`, however many files there are. A block grows only for a longer
//! line, to at most 2 MiB. While the receivers take the lines, `room.rs` has a lower limit.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, SystemTime};

use tokio::sync::mpsc;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::disk;
use super::ledger::{Claims, Former, Ledger};
use super::reader::{Done, EarlierLabels, ReadResult, Reader, Shared};
use super::room::Room;
use super::steps::Steps;
use super::tail::{Begin, CLOSE_AFTER, Reading, SavedLingering, Slot, Tail};
use super::watches::{Watch, Watches};
use super::{Journal, Metrics, Position};
use alloy_component::Fanout;
use alloy_component::files::note_no_instance;
use alloy_formats::telemetry::{Labels, LogBatch};
use alloy_ownership::{Answerer, Keeper, Readers};
use alloy_system::{Condition, Fault, finished, join};
use folders::Folders;
use leaving::Leaving;
use sweep::Swept;

const UNREADABLE: Fault = Fault::error(
    "File unreadable",
    "cannot read file, trying again",
    "Let the agent's user read the file and its folders.",
);
const MISSING: Fault = Fault::notice(
    "File missing",
    "a file is not there",
    "Check the path and the mounts, unless the file comes later.",
);
const MISSING_GLOB: Fault = Fault::warning(
    "File missing",
    "a path looks like a glob, and is taken as the name of one file",
    "Add `file_match { enabled = true }`, or pass the targets through `local.file_match`.",
);

mod folders;
mod leaving;
mod sweep;
#[cfg(test)]
mod tests;

/// The maximum number of files that are read at once.
pub(crate) const READERS_MAX: usize = 64;

/// The maximum time for reading the rest of a file that is no longer a target.
const FINISH_MAX: Duration = Duration::from_secs(30);

/// The longest rest of a file for which the last read of a stop goes on. Its second would not reach the end of a longer one.
pub(crate) const LAST_READ_BYTES_MAX: u64 = 256 << 20;

/// The interval at which a watched file is still checked, because the kernel does not report all changes.
pub(crate) const WATCHED_POLL: Duration = Duration::from_secs(30);

/// The interval at which rotated files that are no longer read are checked for lines.
const GIVEN_UP_POLL: Duration = Duration::from_secs(5);

/// Up to this number of followed files, quiet files stay open, in case they are removed before the rest is read. By
/// default, a process may have 1,024 descriptors.
const QUIET_OPEN_MAX: usize = 256;

/// The settings of a pool.
#[derive(Debug, Clone)]
pub(crate) struct PoolOptions {
    /// The interval at which a file that changes is checked.
    pub(crate) poll_min: Duration,
    /// The longest interval between checks: it doubles up to this value while the file does not change.
    pub(crate) poll_max: Duration,
    /// The delay between finding a file and reading it for the first time.
    pub(crate) initial_delay: Duration,
    /// The settings for reading a file.
    pub(crate) reading: Reading,
}

/// A file to follow.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Source {
    /// The path.
    pub path: Arc<Path>,
    /// The labels of the stream to which its lines belong.
    pub labels: Labels,
}

/// An event that the pool reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Event {
    /// The position of a file has changed: a batch is being offered, or was accepted.
    Progress {
        /// The file's key.
        key: u64,
        /// The position up to which the file is delivered, and the batch in progress.
        position: Position,
        /// The number of the current or next batch.
        sequence: u64,
    },
    /// The file is no longer followed.
    Stopped {
        /// The file's key.
        key: u64,
        /// The position up to which the file was delivered, or `None` if it was never opened.
        position: Option<Position>,
    },
}

/// An event, or one that only this crate needs.
pub(crate) enum Report {
    Event(Event),
    /// A rotated file of the key lingers at this position. `None` means that it is no longer read.
    Lingering {
        key: u64,
        slot: Slot,
        position: Option<Position>,
    },
}

/// Follows many files and delivers their lines.
pub(crate) struct Pool {
    shared: Arc<Shared>,
    /// The files by key. They are boxed, because a map of large values is half empty.
    files: BTreeMap<u64, Box<File>>,
    /// The times at which files are checked next.
    due: BTreeSet<(Instant, u64)>,
    /// `None` if the system has no more watches, so all files are checked regularly.
    watches: Option<Watches>,
    folders: Folders,
    ledger: Arc<Ledger>,
    /// The labels of repeated batches, for the few files whose labels have changed since.
    earlier_labels: BTreeMap<u64, EarlierLabels>,
    /// The settings for reading, which all files share.
    reading: Arc<Reading>,
    /// Files with data to read, first come, first served.
    ready: VecDeque<u64>,
    readers: JoinSet<Option<Done>>,
    sweep: Option<JoinHandle<Swept>>,
    sweep_at: Instant,
    events: mpsc::Receiver<Report>,
    stopped: VecDeque<Event>,
    /// The files that have stayed although they are no targets, because they were rotated, with the time of their last line.
    stayed: BTreeMap<u64, Instant>,
    /// The last check of the files that were given up, and the time at which it began.
    check: Option<(JoinHandle<()>, Instant)>,
    /// True from the beginning of a stop's last read.
    is_last_read: bool,
}

/// There may be tens of thousands of quiet files, so a file has few bytes of its own.
struct File {
    labels: Labels,
    /// The number of the current ownership period, if the file is shared.
    period: Option<u64>,
    /// `None` while a reader uses the tail.
    tail: Option<Tail>,
    is_ready: bool,
    wait: Duration,
    due: Instant,
    watch: Option<Watch>,
    leaving: Leaving,
    /// Stops the reader after the current batch. `None` while there is no reader.
    stop: Option<CancellationToken>,
    /// Raised while the file cannot be read.
    error: Condition,
}

impl Pool {
    /// Creates an empty pool. It works while [`Pool::next_report`] is polled.
    pub(crate) fn new(
        id: Arc<str>,
        options: PoolOptions,
        fanout: Fanout<LogBatch>,
        metrics: Arc<Metrics>,
        journal: Option<Arc<Journal>>,
    ) -> Self {
        // Each reader waits for room in the channel before it continues, so a small capacity is enough.
        let (sender, events) = mpsc::channel(READERS_MAX);
        let is_journal_failure_said = Arc::default();
        let room = Room::for_all_cores();
        let shared = Shared {
            id,
            options,
            fanout,
            metrics,
            journal,
            is_journal_failure_said,
            events: sender,
            steps: Steps::new(room.clone()),
            room,
            keeper: None,
            readers: None,
        };
        Pool {
            reading: Arc::new(shared.options.reading),
            shared: Arc::new(shared),
            files: BTreeMap::new(),
            due: BTreeSet::new(),
            watches: Watches::new().inspect_err(note_no_instance).ok(),
            folders: Folders::default(),
            ledger: Arc::default(),
            earlier_labels: BTreeMap::new(),
            ready: VecDeque::new(),
            readers: JoinSet::new(),
            sweep: None,
            sweep_at: Instant::now(),
            events,
            stopped: VecDeque::new(),
            stayed: BTreeMap::new(),
            check: None,
            is_last_read: false,
        }
    }

    /// Follows a file from `begin` on. After its first batch come `repeats`. Batches have `period` in their origin if
    /// others may have to read them again. A known key keeps its position and gets the new labels.
    pub(crate) fn start(
        &mut self,
        key: u64,
        source: Source,
        begin: Begin,
        repeats: Vec<Position>,
        period: Option<u64>,
    ) {
        if let Some(file) = self.files.get_mut(&key) {
            self.stayed.remove(&key);
            file.leaving = Leaving::No;
            file.labels = source.labels;
            self.make_ready(key);
            return;
        }
        let now = Instant::now();
        let Shared {
            options, metrics, ..
        } = &*self.shared;
        let claims = Claims::new(Arc::clone(&self.ledger), &source.labels, &source.path);
        let (reading, metrics) = (Arc::clone(&self.reading), Arc::clone(metrics));
        let mut tail = Tail::new(begin, reading, now, claims, metrics);
        tail.repeat(repeats);
        let file = File {
            labels: source.labels,
            period,
            tail: Some(tail),
            is_ready: false,
            wait: options.poll_min,
            due: now,
            watch: None,
            leaving: Leaving::No,
            stop: None,
            error: Condition::default(),
        };
        let delay = options.initial_delay;
        self.files.insert(key, Box::new(file));
        if delay.is_zero() {
            self.make_ready(key);
        } else {
            self.look_at(key, now + delay);
        }
    }

    /// Stops following a file after the current batch. [`Event::Stopped`] follows, even for an unknown key.
    pub(crate) fn stop(&mut self, key: u64) {
        let Some(file) = self.files.get_mut(&key) else {
            self.stopped.push_back(Event::Stopped {
                key,
                position: None,
            });
            return;
        };
        file.leaving = Leaving::Now;
        file.stop.iter().for_each(CancellationToken::cancel);
        self.leave(key);
    }

    /// Stops following a file when its rest is read, or if it was rotated from its path, when it is quiet. [`Event::Stopped`] follows.
    pub(crate) fn finish(&mut self, key: u64) {
        match self.files.get_mut(&key) {
            Some(file) => {
                file.leaving = Leaving::WhenRead(Instant::now() + FINISH_MAX);
                self.make_ready(key);
            }
            None => self.stop(key),
        }
    }

    /// Uses these settings and receivers from now on. The new receivers also get batches that the old ones refuse.
    pub(crate) fn reconfigure(&mut self, options: PoolOptions, fanout: Fanout<LogBatch>) {
        self.shared = Arc::new(Shared {
            options,
            fanout,
            ..Shared::clone(&self.shared)
        });
        self.reading = Arc::new(self.shared.options.reading);
        for file in self
            .files
            .values()
            .filter(|file| file.leaving != Leaving::Now)
        {
            file.stop.iter().for_each(CancellationToken::cancel);
        }
    }

    /// Stops following all files, as [`Pool::stop`] does.
    pub(crate) fn stop_all(&mut self) {
        let keys: Vec<u64> = self.files.keys().copied().collect();
        for key in keys {
            self.stop(key);
        }
    }

    /// Returns true if no file is followed any more and all events were returned.
    pub(crate) fn is_empty(&self) -> bool {
        self.files.is_empty() && self.stopped.is_empty() && self.events.is_empty()
    }

    /// Works until there is something to report. Cancelling it is safe.
    pub(crate) async fn next_report(&mut self) -> Report {
        loop {
            if let Some(report) = self.work().await {
                return report;
            }
        }
    }

    /// Works until a reader or a sweep has ended, or there is something to report. Cancelling it is safe.
    pub(crate) async fn work(&mut self) -> Option<Report> {
        self.start_readers();
        // Events of a file come before the event that it has stopped.
        if self.events.is_empty()
            && let Some(event) = self.stopped.pop_front()
        {
            return Some(Report::Event(event));
        }
        let is_sweeping = self.sweep.is_some();
        let next_sweep = self.next_sweep();
        tokio::select! {
            biased;
            // The pool itself holds a sender, so `recv` never returns `None`.
            Some(report) = self.events.recv() => return Some(report),
            Some(done) = self.readers.join_next() => self.handle_done(finished(done)),
            seen = join(&mut self.sweep), if is_sweeping => self.handle_sweep(seen),
            changed = changed(&mut self.watches) => self.handle_changed(changed),
            () = sleep_until(next_sweep), if !is_sweeping => self.start_sweep(),
        }
        None
    }

    /// Returns a report that a reader has sent already.
    pub(crate) fn poll_report(&mut self) -> Option<Report> {
        self.events.try_recv().ok()
    }

    fn look_at(&mut self, key: u64, due: Instant) {
        if let Some(file) = self.files.get_mut(&key) {
            self.due.remove(&(file.due, key));
            file.due = due;
            self.due.insert((due, key));
        }
    }

    fn make_ready(&mut self, key: u64) {
        if let Some(file) = self
            .files
            .get_mut(&key)
            .filter(|file| file.tail.is_some() && !file.is_ready)
        {
            file.is_ready = true;
            self.ready.push_back(key);
        }
    }

    fn start_readers(&mut self) {
        while self.readers.len() < READERS_MAX {
            let Some(key) = self.ready.pop_front() else {
                return self.ready.shrink_to(READERS_MAX);
            };
            let Some(file) = self.files.get_mut(&key) else {
                continue;
            };
            file.is_ready = false;
            let Some(tail) = file.tail.take() else {
                continue;
            };
            let reader = Reader {
                key,
                shared: Arc::clone(&self.shared),
                labels: file.labels.clone(),
                earlier_labels: self.earlier_labels.get(&key).cloned(),
                period: file.period,
                stop: file.stop.insert(CancellationToken::new()).clone(),
                is_finishing: matches!(file.leaving, Leaving::WhenRead(_)),
                is_leaving: file.leaving != Leaving::No,
            };
            self.readers.spawn(alloy_system::inherit(reader.read(tail)));
        }
    }

    fn handle_done(&mut self, done: Option<Done>) {
        let Some(Done {
            key,
            tail,
            outcome,
            was_finishing,
            whereabouts,
        }) = done
        else {
            return;
        };
        let Some(file) = self.files.get_mut(&key) else {
            return;
        };
        let now = Instant::now();
        let goes_on = !self.is_last_read || tail.unread_bytes() <= LAST_READ_BYTES_MAX;
        (file.tail, file.stop) = (Some(tail), None);
        let leaving = self.next_leaving(key, &outcome, was_finishing, whereabouts);
        let Some(file) = self.files.get_mut(&key) else {
            return;
        };
        file.leaving = leaving;
        let PoolOptions {
            poll_min, poll_max, ..
        } = self.shared.options;
        match outcome {
            ReadResult::CaughtUp { has_read } => {
                file.error.clear();
                file.wait = if has_read {
                    poll_min
                } else {
                    (file.wait * 2).clamp(poll_min, poll_max)
                };
                let due = now + file.wait;
                self.look_at(key, due);
                if !has_read || self.has_rested(key, 2 * poll_min) {
                    self.close_if_quiet(key, now, Duration::ZERO);
                }
            }
            ReadResult::More => {
                file.error.clear();
                if goes_on {
                    self.make_ready(key);
                }
            }
            ReadResult::Failed(error) => self.handle_error(key, &error),
        }
        if matches!(leaving, Leaving::WhenRead(_)) {
            self.make_ready(key);
        }
        self.leave(key);
    }

    /// Handles a read error: reports it, and schedules the next attempt.
    fn handle_error(&mut self, key: u64, error: &io::Error) {
        self.shared.metrics.read_errors.fetch_add(1, Relaxed);
        let Some(file) = self.files.get_mut(&key) else {
            return;
        };
        let path = file
            .tail
            .as_ref()
            .map(|tail| tail.path().display().to_string())
            .unwrap_or_default();
        let fault = match error.kind() {
            io::ErrorKind::NotFound if path.contains(['*', '?']) => &MISSING_GLOB,
            io::ErrorKind::NotFound => &MISSING,
            _ => &UNREADABLE,
        };
        file.error.raise(fault, format_args!("{path}: {error}"));
        file.wait =
            (file.wait * 2).clamp(self.shared.options.poll_min, self.shared.options.poll_max);
        let due = Instant::now() + file.wait;
        self.look_at(key, due);
    }

    /// Removes a file that the pool is to stop following, unless a reader still uses it.
    fn leave(&mut self, key: u64) {
        let Some(file) = self.files.get(&key) else {
            return;
        };
        if file.leaving != Leaving::Now || file.tail.is_none() {
            return;
        }
        let Some(file) = self.files.remove(&key) else {
            return;
        };
        self.due.remove(&(file.due, key));
        self.earlier_labels.remove(&key);
        self.stayed.remove(&key);
        if let (Some(watches), Some(watch)) = (&mut self.watches, file.watch) {
            watches.remove(watch, key);
        }
        if let Some(tail) = file.tail {
            self.folders.remove(tail.path(), key);
            self.stopped.push_back(Event::Stopped {
                key,
                position: tail.position(),
            });
        }
    }

    /// Handles changes of watched files. `None` means that any of them may have changed.
    fn handle_changed(&mut self, changed: Option<BTreeSet<u64>>) {
        let watched = || {
            self.files
                .iter()
                .filter(|(_, file)| file.watch.is_some())
                .map(|(key, _)| *key)
        };
        for key in changed.unwrap_or_else(|| watched().collect()) {
            let Some(file) = self.files.get_mut(&key) else {
                continue;
            };
            if let (Some(watches), Some(watch)) = (&mut self.watches, file.watch.take()) {
                watches.remove(watch, key);
            }
            file.wait = self.shared.options.poll_min;
            self.make_ready(key);
        }
    }

    /// Returns true if the file had not changed for that time before it was read to its end. At the start this holds
    /// for most of many files: if all stayed open until the next look, their memory would stay in pieces.
    fn has_rested(&self, key: u64, time: Duration) -> bool {
        self.files
            .get(&key)
            .and_then(|file| file.tail.as_ref())
            .is_some_and(|tail| tail.has_rested(time))
    }

    /// Closes a file that has been quiet for long enough: `crowded` if there are too many files to keep them open.
    fn close_if_quiet(&mut self, key: u64, now: Instant, crowded: Duration) {
        let after = if self.files.len() > QUIET_OPEN_MAX {
            crowded
        } else {
            CLOSE_AFTER
        };
        let file = self
            .files
            .get_mut(&key)
            .filter(|file| file.leaving == Leaving::No);
        if let Some(tail) = file.and_then(|file| file.tail.as_mut()) {
            tail.close_if_quiet(now, after);
        }
    }

    /// Looks for lines in the rotated files that are no longer read, if that is due. Call it once a second.
    pub(crate) fn check_given_up(&mut self) {
        let (now, given_up) = (Instant::now(), self.ledger.given_up());
        let is_due = |(task, began): &(JoinHandle<()>, Instant)| {
            task.is_finished() && (given_up.has_new() || now >= *began + GIVEN_UP_POLL)
        };
        if !given_up.is_empty() && self.check.as_ref().is_none_or(is_due) {
            let ledger = Arc::clone(&self.ledger);
            let task = alloy_system::spawn_blocking(move || ledger.check_given_up());
            self.check = Some((task, now));
        }
    }

    /// Remembers that an earlier instance of the component has read a file of this source up to
    /// `position`. If the file was rotated since then and its new name is also a source, it is not
    /// read again under that name.
    pub(crate) fn remember(&self, source: &Source, position: Position) {
        Claims::new(Arc::clone(&self.ledger), &source.labels, &source.path).remember(position);
    }

    /// Remembers a position of an earlier instance whose path is no source. If the file was renamed since, it continues
    /// there under its new name.
    pub(crate) fn remember_former(&self, path: Arc<str>, position: Position) {
        self.ledger.add_former(Former { path, position });
    }

    /// Makes [`Begin::End`] mean the beginning for files that are created after this time.
    pub(crate) fn set_new_since(&self, time: SystemTime) {
        self.ledger.set_new_since(time);
    }

    /// Continues to read the rotated files of a key that was just started.
    pub(crate) fn resume_lingering(&mut self, key: u64, saved: SavedLingering) {
        if let Some(tail) = self.files.get_mut(&key).and_then(|file| file.tail.as_mut()) {
            tail.resume_lingering(saved);
        }
    }

    /// Makes the readers ask the keeper before they read a batch and before they offer it. They ask the `readers` of
    /// the other members about rotated files.
    pub(crate) fn set_keeper(&mut self, keeper: Keeper, readers: Option<Readers>) {
        self.ledger.set_shared();
        self.shared = Arc::new(Shared {
            keeper: Some(keeper),
            readers: readers.map(Arc::new),
            ..Shared::clone(&self.shared)
        });
    }

    /// Returns the function that answers the questions of other members about rotated files.
    pub(crate) fn answerer(&self) -> Box<Answerer> {
        let ledger = Arc::downgrade(&self.ledger);
        Box::new(move |question| {
            ledger
                .upgrade()
                .map_or_default(|ledger| ledger.answer(question))
        })
    }

    /// Sets the labels of the batches that a file repeats, each with the time of the last batch that has them.
    pub(crate) fn set_earlier_labels(&mut self, key: u64, labels: Vec<(i64, Labels)>) {
        if !labels.is_empty() {
            self.earlier_labels.insert(key, labels.into());
        }
    }

    /// Returns the files whose last read has failed, with the errors.
    pub(crate) fn unreadable(&self) -> impl Iterator<Item = (u64, String)> {
        self.files
            .iter()
            .filter_map(|(key, file)| Some((*key, file.error.detail()?)))
    }
}

async fn changed(watches: &mut Option<Watches>) -> Option<BTreeSet<u64>> {
    match watches {
        Some(watches) => watches.changed().await,
        None => std::future::pending().await,
    }
}

async fn sleep_until(time: Option<Instant>) {
    match time {
        Some(time) => tokio::time::sleep_until(time).await,
        None => std::future::pending().await,
    }
}

impl Source {
    /// Tests whether the file can be read here. Blocks.
    pub(crate) fn try_read(&self) -> io::Result<()> {
        let (file, _) = disk::open(&self.path)?;
        disk::read_range(&file, 0..1).map(drop)
    }
}
