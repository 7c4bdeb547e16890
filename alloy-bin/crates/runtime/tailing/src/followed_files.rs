//! Follows log files and forwards their lines, each once. The members of the cluster share the files. Components
//! that read files are built on this.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use tokio::sync::watch;
use tokio::task::{JoinError, JoinHandle, JoinSet};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::components::Component;
use crate::legacy::Offsets;
use crate::pool::{READERS_MAX, Report};
use crate::predecessors::Predecessors;
use crate::{Begin, Bookmark, Bookmarks, Boot, Event, Journal, Metrics, Pool, Position, Recovery};
use alloy_component::files::{FolderWatches, Scope};
use alloy_component::{Context, Fanout, Health, LogsReceiver};
use alloy_formats::telemetry::{Collect, Labels, LogBatch, Page};
use alloy_ownership::{Inherited, Origin, Ownership, Sharing, Turn};
use alloy_system::{finished, join, now_ns, now_s};

mod arguments;
mod lingering;
mod relabelled;
mod renamed;
mod saving;
mod targets;
mod tries;
mod turns;

use targets::{Known, Named};

pub use arguments::{
    Arguments, Decompression, FileMatch, FileWatch, NewFiles, OnPositionsFileError,
};

use relabelled::Relabelled;
use tries::Tries;
use turns::Turns;

/// The interval at which changed bookmarks are saved. A power loss costs at most the lines that
/// were read since the last save.
const SAVE_EVERY: Duration = Duration::from_secs(1);
/// The longest time for which a stop reads on. Running scrapes get the same time.
const LAST_READ_MAX: Duration = Duration::from_secs(1);

/// The files of a component.
pub struct FollowedFiles {
    base: Base,
    ownership: Ownership,
    arguments: watch::Sender<Arc<Arguments>>,
}

/// The data that stays the same for the whole life of the component.
#[derive(Clone)]
struct Base {
    id: Arc<str>,
    storage: PathBuf,
    /// The current boot: a journal is valid only in the boot in which it was written.
    boot: Option<Boot>,
    /// The positions up to which another program has read, if this component runs for the first
    /// time.
    legacy: Arc<Offsets>,
    component: Arc<Component>,
    watches: Arc<FolderWatches>,
    health: Health,
    metrics: Arc<Metrics>,
}

impl FollowedFiles {
    /// Prepares to follow files. Fails if the positions of another program cannot be read.
    pub fn new(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let Context {
            id,
            storage,
            ownership,
            health,
            removal,
            ..
        } = context;
        let legacy = Arc::new(targets::legacy(&id, &arguments, &storage)?);
        let base = Base {
            component: Arc::new(Component::new(&id, &storage, removal, ownership.shared())),
            watches: ownership.shared(),
            id,
            storage,
            boot: Boot::current(),
            legacy,
            health,
            metrics: Arc::default(),
        };
        Ok(FollowedFiles {
            base,
            ownership,
            arguments: watch::Sender::new(Arc::new(arguments)),
        })
    }

    /// Follows the files until `stop`.
    pub async fn run(&self, stop: CancellationToken) {
        while !stop.is_cancelled() {
            let sharing = self.arguments.borrow().sharing;
            let shard = self
                .ownership
                .shard_of_logs(&self.base.id, sharing, &self.base.storage);
            // This call returns early if the files are to be shared in another way, because the
            // keys then need another shard.
            drive(self.base.clone(), self.arguments.subscribe(), shard, &stop).await;
        }
    }

    /// Takes new arguments.
    pub fn update(&self, arguments: Arguments) {
        self.arguments.send_replace(Arc::new(arguments));
    }

    /// Writes the metrics.
    pub fn collect(&self, page: &mut Page) {
        self.base.metrics.collect(page);
    }
}

/// Follows the files of this member until `stop`, or until the files are to be shared in another
/// way.
async fn drive(
    base: Base,
    mut arguments: watch::Receiver<Arc<Arguments>>,
    mut turns: impl Turns,
    stop: &CancellationToken,
) {
    let component = Arc::clone(&base.component);
    let _running = component.run();
    let sharing = turns
        .keeper()
        .map_or(Sharing::Alone, |_| Sharing::Clustered);
    let Some(mut predecessors) = renamed::predecessors(&base, sharing, stop).await else {
        return turns.close().await;
    };
    let first = arguments.borrow_and_update().clone();
    let (folder, boot) = (base.storage.clone(), base.boot.clone());
    let recovery = finished(
        alloy_system::spawn_blocking(move || Recovery::open(&folder, boot.as_ref())).await,
    );
    turns.restore(&recovery.bookmarks, &mut predecessors);
    let mut driver = Driver::new(base, first, recovery, predecessors, &turns).await;
    driver.tell_files(&turns);
    component.settle();
    let mut save_at = Instant::now() + SAVE_EVERY;
    let mut looked_at = Instant::now();
    loop {
        tokio::select! {
            () = stop.cancelled() => break,
            changed = arguments.changed() => {
                let new = arguments.borrow_and_update().clone();
                let old = &driver.arguments;
                let is_read_anew = old.pool_options().reading != new.pool_options().reading;
                if changed.is_err() || new.sharing != old.sharing || is_read_anew {
                    break;
                }
                driver.set_arguments(new).await;
                driver.tell_files(&turns);
            }
            () = targets::look_again(&driver.arguments, looked_at, driver.known.hints()) => {
                looked_at = Instant::now();
                if driver.look(Scope::All).await {
                    driver.find_relabelled();
                    driver.tell_files(&turns);
                }
            }
            turn = turns.next() => driver.handle_turn(turn, &turns),
            report = driver.pool.next_report() => driver.handle_reports(report, &turns),
            Some(flushed) = driver.flushing.join_next() => driver.handle_flushed(flushed, &turns),
            readable = join(&mut driver.tries.task) => driver.handle_tried(readable, &turns),
            result = join(&mut driver.save) => driver.handle_saved(result),
            () = tokio::time::sleep_until(save_at) => {
                driver.start_save();
                driver.mark_shared_predecessors();
                driver.tell_health();
                driver.pool.check_given_up();
                let lent = turns.report_unreadable(driver.pool.unreadable().collect());
                if driver.is_in_cluster {
                    driver.try_files(lent);
                }
                save_at = Instant::now() + SAVE_EVERY;
            }
        }
    }
    // While the receivers refuse lines, a last read would only delay the stop.
    let has_room = driver.base.metrics.files_waiting.load(Relaxed) == 0;
    if stop.is_cancelled() && !component.is_removed() && has_room {
        _ = tokio::time::timeout(LAST_READ_MAX, driver.read_last_lines(&turns)).await;
    }
    driver.stop(turns).await;
}

struct Driver {
    base: Base,
    arguments: Arc<Arguments>,
    fanout: Fanout<LogBatch>,
    targets: BTreeMap<u64, Named>,
    /// The files that existed when the driver was created.
    first: BTreeSet<u64>,
    known: Known,
    /// The paths of the files in the pool, including those that are no longer targets.
    followed: BTreeMap<u64, Arc<str>>,
    /// True if the positions belong to a cluster. The shard then finds those of files whose labels have changed.
    is_in_cluster: bool,
    relabelled: Relabelled,
    predecessors: Predecessors,
    /// The paths whose positions were taken from predecessors.
    inherited: BTreeSet<Arc<str>>,
    /// The folders of the predecessors that are marked after the next save.
    replaced: BTreeSet<PathBuf>,
    /// The folders of the predecessors with shared files that are marked once their states are saved here.
    replaced_shared: Arc<std::sync::Mutex<Vec<PathBuf>>>,
    tries: Tries,
    bookmarks: Bookmarks,
    /// True if there were bookmarks, but they cannot be read.
    are_bookmarks_lost: bool,
    journal: Option<Arc<Journal>>,
    pool: Pool,
    save: Option<JoinHandle<io::Result<Vec<u64>>>>,
    /// The reason why the last save failed.
    save_error: Option<String>,
    /// Files that the pool has left since the last save: their last position is only in the
    /// journal.
    left: BTreeSet<u64>,
    /// Files whose last position is part of the current save, unless they were followed again since
    /// then.
    saving: BTreeSet<u64>,
    /// Files that the pool has left, with their positions, while their last lines are being sent.
    flushing: JoinSet<(u64, Option<Position>)>,
}

impl Driver {
    async fn new(
        base: Base,
        arguments: Arc<Arguments>,
        recovery: Recovery,
        predecessors: Predecessors,
        turns: &impl Turns,
    ) -> Self {
        let keeper = turns.keeper();
        let Recovery {
            mut bookmarks,
            lost,
            journal,
        } = recovery;
        bookmarks.set_shared(keeper.is_some());
        if lost.is_some() {
            base.metrics.bookmark_errors.fetch_add(1, Relaxed);
        }
        let journal = journal.unwrap_or_else(|error| {
            base.metrics.bookmark_errors.fetch_add(1, Relaxed);
            tracing::error!(component_id = %base.id, %error, "cannot open the journal of positions; after a crash, lines would be sent again");
            None
        });
        if bookmarks.recovered().len() > 0 {
            tracing::info!(component_id = %base.id, files = bookmarks.recovered().len(),
                "the agent had ended without saving its positions, and continues from their journal");
        }
        let fanout = Fanout::new(arguments.forward_to.clone());
        let journal = journal.map(Arc::new);
        let (id, metrics) = (base.id.clone(), base.metrics.clone());
        let mut known = Known::default();
        let targets = known
            .sources(&base, &arguments, &BTreeMap::new(), Scope::All)
            .await
            .unwrap_or_default();
        let mut driver = Driver {
            pool: Pool::new(
                id,
                arguments.pool_options(),
                fanout.clone(),
                metrics,
                journal.clone(),
            ),
            first: targets.keys().copied().collect(),
            targets,
            known,
            base,
            arguments,
            fanout,
            followed: BTreeMap::new(),
            is_in_cluster: keeper.is_some(),
            relabelled: Relabelled::default(),
            predecessors,
            inherited: BTreeSet::new(),
            replaced: BTreeSet::new(),
            replaced_shared: Arc::default(),
            tries: Tries::default(),
            bookmarks,
            are_bookmarks_lost: lost.is_some(),
            save_error: None,
            journal,
            save: None,
            left: BTreeSet::new(),
            saving: BTreeSet::new(),
            flushing: JoinSet::new(),
        };
        if let Some(keeper) = keeper {
            let readers = turns.readers(driver.pool.answerer());
            driver.pool.set_keeper(keeper, readers);
        }
        driver.take_over_positions();
        let keys: Vec<u64> = driver.targets.keys().copied().collect();
        driver.inherit_positions(&keys);
        driver.remember_positions(&keys);
        driver.tell_earlier_run();
        driver
    }

    /// Tells the pool which other files the earlier run has read, and until when.
    fn tell_earlier_run(&self) {
        for (key, bookmark) in self.bookmarks.iter() {
            if !self.targets.contains_key(&key)
                && let Some(position) = self.bookmarks.find(key, &bookmark.path)
            {
                self.pool.remember_former(bookmark.path.clone(), position);
            }
        }
        // A file that was created while the agent was down is new, too.
        let now = SystemTime::now();
        let followed_s = self
            .bookmarks
            .iter()
            .map(|(_, bookmark)| bookmark.followed_s)
            .max();
        let ended = followed_s.and_then(|followed_s| {
            SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(followed_s.saturating_add(1)))
        });
        self.pool
            .set_new_since(ended.map_or(now, |ended| ended.min(now)));
    }

    async fn set_arguments(&mut self, arguments: Arc<Arguments>) {
        let old = std::mem::replace(&mut self.arguments, arguments);
        let new = &*self.arguments;
        let is_same_receiver = |(a, b): (&LogsReceiver, &LogsReceiver)| Arc::ptr_eq(a, b);
        let are_same_receivers = old.forward_to.len() == new.forward_to.len()
            && old
                .forward_to
                .iter()
                .zip(&new.forward_to)
                .all(is_same_receiver);
        if !are_same_receivers || old.file_watch != new.file_watch {
            self.fanout = Fanout::new(new.forward_to.clone());
            self.pool
                .reconfigure(new.pool_options(), self.fanout.clone());
        }
        self.look(Scope::New).await;
        self.find_relabelled();
    }

    /// Updates the targets. Returns true if they have changed.
    async fn look(&mut self, scope: Scope) -> bool {
        let (base, arguments) = (&self.base, &self.arguments);
        let sources = self.known.sources(base, arguments, &self.targets, scope);
        let Some(sources) = sources.await else {
            return false;
        };
        let added = targets::replace(&mut self.targets, sources);
        self.inherit_positions(&added);
        self.remember_positions(&added);
        true
    }

    fn handle_turn(&mut self, turn: Turn, turns: &impl Turns) {
        let Some(turn) = self.hold_back(turn, turns) else {
            return;
        };
        match turn {
            Turn::Start { key, state, origin } => self.start(key, state, origin, turns),
            Turn::Stop { key } if self.targets.contains_key(&key) => self.pool.stop(key),
            // The file is no longer a target, but the lines that were written until now are still
            // delivered.
            Turn::Stop { key } => self.pool.finish(key),
            Turn::Try { key } => self.try_files(vec![key]),
        }
    }

    fn start(&mut self, key: u64, state: Option<Bytes>, origin: Origin, turns: &impl Turns) {
        let Some(Named { source, path }) = self.targets.get(&key).cloned() else {
            // The file was removed from the targets after the turn was created.
            return turns.stopped(key, state);
        };
        let inherited = state.as_ref().map(Inherited::decode).unwrap_or_default();
        let mut repeats: Vec<Position> = inherited
            .batches
            .iter()
            .filter_map(|batch| Position::decode(batch))
            .collect();
        let custody = inherited.custody.as_deref().and_then(Position::decode);
        let first = if repeats.is_empty() {
            custody
        } else {
            Some(repeats.remove(0))
        };
        if !inherited.batches.is_empty() && origin != Origin::Replica {
            // The previous owner still has its log, so lines that cannot be repeated need not be read again.
            repeats.extend(custody.map(|custody| Position {
                intent: None,
                ..custody
            }));
        }
        let Some(begin) = self.begin(key, &path, &source.labels, first) else {
            return turns.stopped(key, None);
        };
        let is_new = !self.followed.contains_key(&key);
        let lingering = is_new.then(|| self.saved_lingering(key, &path, begin));
        if let (None, Begin::At(position)) = (self.followed.insert(key, path), begin) {
            // The position is saved although the file may have no new lines.
            self.note(key, position);
        }
        let from_ns = match begin {
            Begin::At(position) => position.last_ns,
            Begin::Beginning | Begin::Byte(_) => i64::MIN,
            Begin::End => now_ns(),
        };
        let period = turns.begin(key, state.as_ref(), from_ns);
        self.pool.start(
            key,
            source,
            begin,
            repeats,
            period.as_ref().map(|period| period.id),
        );
        self.pool
            .resume_lingering(key, lingering.unwrap_or_default());
        self.pool.set_earlier_labels(
            key,
            period
                .map(|period| period.earlier_labels)
                .unwrap_or_default(),
        );
    }

    /// Returns the place where reading a file begins, or `None` if the file is not to be read. The
    /// position that the cluster knows has priority, even if this node had read further before its
    /// restart: the node drops the lines after that position from its logs if they are not sent
    /// yet.
    fn begin(
        &self,
        key: u64,
        path: &str,
        labels: &Labels,
        inherited: Option<Position>,
    ) -> Option<Begin> {
        let legacy = self
            .base
            .legacy
            .find(path, labels)
            .filter(|_| self.bookmarks.is_new());
        match inherited.or_else(|| self.bookmarks.find(key, path)) {
            Some(position) => Some(Begin::At(position)),
            None if self.are_bookmarks_lost => match self.arguments.on_positions_file_error {
                OnPositionsFileError::RestartFromBeginning => Some(Begin::Beginning),
                OnPositionsFileError::RestartFromEnd => Some(Begin::End),
                OnPositionsFileError::Skip => None,
            },
            None if legacy.is_some() => legacy.map(Begin::Byte),
            None if self.arguments.tail_from_end && !self.is_new_file(key) => Some(Begin::End),
            None => Some(Begin::Beginning),
        }
    }

    /// Returns true if the file has appeared later, and is read from its beginning for that reason.
    fn is_new_file(&self, key: u64) -> bool {
        let is_later = !self.bookmarks.is_new() || !self.first.contains(&key);
        self.arguments.new_files == NewFiles::FromBeginning && is_later
    }

    /// Handles a report and those that wait behind it. Readers report in groups, and a round of the loop costs more than
    /// a report.
    fn handle_reports(&mut self, first: Report, turns: &impl Turns) {
        self.handle_report(first, turns);
        for _ in 0..READERS_MAX {
            let Some(report) = self.pool.poll_report() else {
                return;
            };
            self.handle_report(report, turns);
        }
    }

    fn handle_report(&mut self, report: Report, turns: &impl Turns) {
        match report {
            Report::Event(event) => self.handle_event(event, turns),
            Report::Lingering {
                key,
                slot,
                position,
            } => self.note_lingering(key, slot, position),
        }
    }

    fn handle_event(&mut self, event: Event, turns: &impl Turns) {
        match event {
            Event::Progress {
                key,
                position,
                sequence,
            } => {
                self.note(key, position);
                turns.progress(key, position, sequence);
            }
            Event::Stopped { key, position } => {
                if let Some(position) = position {
                    self.note(key, position);
                }
                let path = self.followed.remove(&key);
                if let Some(path) = &path {
                    self.leave_lingering(key, path);
                }
                let waited = path.map(|path| self.relabelled.handle_stopped(key, &path, position));
                self.left.insert(key);
                let (fanout, sharing) = (self.fanout.clone(), self.arguments.sharing);
                self.flushing.spawn(alloy_system::inherit(async move {
                    if sharing == Sharing::Clustered {
                        // The next owner sends all lines again that are not delivered by then.
                        fanout.flush().await;
                    }
                    (key, position)
                }));
                waited
                    .into_iter()
                    .flatten()
                    .for_each(|turn| self.handle_turn(turn, turns));
            }
        }
    }

    fn handle_flushed(
        &mut self,
        flushed: Result<(u64, Option<Position>), JoinError>,
        turns: &impl Turns,
    ) {
        let (key, position) = finished(flushed);
        turns.stopped(key, position.map(|position| position.encode()));
    }

    fn note(&mut self, key: u64, position: Position) {
        if let Some(path) = self.followed.get(&key).cloned() {
            self.bookmarks.set(
                key,
                Bookmark {
                    path,
                    position,
                    followed_s: now_s(),
                },
            );
        }
    }

    /// Reads what was written since the last check. The files may be deleted with the agent's pod.
    async fn read_last_lines(&mut self, turns: &impl Turns) {
        let now = Instant::now();
        self.pool.begin_last_read(now);
        while !self.pool.is_caught_up(now) {
            if let Some(report) = self.pool.work().await {
                self.handle_report(report, turns);
            }
        }
    }

    /// Finishes the work in progress and saves the positions.
    async fn stop(mut self, turns: impl Turns) {
        // Targets that still wait are not started any more.
        self.relabelled = Relabelled::default();
        self.pool.stop_all();
        while !self.pool.is_empty() {
            let report = self.pool.next_report().await;
            self.handle_report(report, &turns);
        }
        while let Some(flushed) = self.flushing.join_next().await {
            let (key, position) = finished(flushed);
            turns.stopped_for_good(key, position.map(|position| position.encode()));
        }
        tokio::join!(self.save_last(), turns.close());
        self.mark_shared_predecessors();
    }
}

#[cfg(test)]
mod tests;
