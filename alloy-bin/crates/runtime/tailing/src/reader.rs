//! One turn of a file: reads a block, records it in the journal, delivers it, and repeats this
//! until the end of the file is reached or the turn is over.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::follower::{Chunk, Extent};
use super::journal::path_hash;
use super::pool::{Event, PoolOptions, Report};
use super::put_off::Ask;
use super::room::{self, Room, Taken};
use super::steps::Steps;
use super::tail::{Slot, Step, Tail, Whereabouts};
use super::{Journal, Metrics, Noted, Position};
use alloy_component::Fanout;
use alloy_component::files::path_to_text;
use alloy_formats::telemetry::{Labels, LogBatch, LogEntry, LogStream, Origin};
use alloy_ownership::{Keeper, Readers};
use alloy_system::now_ns;

/// The number of blocks that a reader delivers before it makes room for other files.
const BLOCKS_PER_TURN: usize = 16;

/// The number of steps of a turn that run together with those of other files. The first reads a few new lines, and the
/// second finds the end. A file with further steps has a backlog.
const SHORT_STEPS: usize = 2;

/// The maximum time for which a refused batch may delay a stop. After that the batch stays
/// undelivered and is recorded as being in progress.
pub(crate) const STOP_GRACE: Duration = Duration::from_secs(5);

/// The data that all readers share.
#[derive(Clone)]
pub(super) struct Shared {
    pub(super) id: Arc<str>,
    pub(super) options: PoolOptions,
    pub(super) fanout: Fanout<LogBatch>,
    pub(super) metrics: Arc<Metrics>,
    /// `None` if there is no journal: after a crash, files then continue at their saved bookmarks.
    pub(super) journal: Option<Arc<Journal>>,
    /// True if the log already reports that the journal cannot be written. With a full disk, every
    /// batch would report it.
    pub(super) is_journal_failure_said: Arc<AtomicBool>,
    pub(super) events: mpsc::Sender<Report>,
    /// The memory for blocks that are not accepted yet.
    pub(super) room: Room,
    pub(super) steps: Steps,
    /// `None` unless the members of a cluster share the files.
    pub(super) keeper: Option<Keeper>,
    pub(super) readers: Option<Arc<Readers>>,
}

/// The labels of repeated batches, each with the time of the last batch that has them.
pub(super) type EarlierLabels = Arc<[(i64, Labels)]>;

/// Reads one file for one turn.
pub(super) struct Reader {
    pub(super) key: u64,
    pub(super) shared: Arc<Shared>,
    pub(super) labels: Labels,
    pub(super) earlier_labels: Option<EarlierLabels>,
    pub(super) period: Option<u64>,
    pub(super) stop: CancellationToken,
    pub(super) is_finishing: bool,
    /// True if the path is no longer a target.
    pub(super) is_leaving: bool,
}

/// The result of a reader's turn.
pub(super) struct Done {
    pub(super) key: u64,
    pub(super) tail: Tail,
    pub(super) outcome: ReadResult,
    /// True if the reader had to read the rest of the file.
    pub(super) was_finishing: bool,
    pub(super) whereabouts: Whereabouts,
}

/// The result of an attempt to run a step.
enum Tried {
    Done(io::Result<Step>, Taken),
    /// There is no room for that many bytes.
    NoRoom(u64),
}

pub(super) enum ReadResult {
    CaughtUp { has_read: bool },
    More,
    Failed(io::Error),
}

impl ReadResult {
    /// This member may not read the file now. The pool looks at it again soon, as after new lines.
    const PAUSED: ReadResult = ReadResult::CaughtUp { has_read: true };

    /// Combines the outcomes of two files of one path.
    fn and(self, other: ReadResult) -> ReadResult {
        match (self, other) {
            (ReadResult::More, _) | (_, ReadResult::More) => ReadResult::More,
            (ReadResult::Failed(error), _) | (_, ReadResult::Failed(error)) => {
                ReadResult::Failed(error)
            }
            (ReadResult::CaughtUp { has_read }, ReadResult::CaughtUp { has_read: other }) => {
                ReadResult::CaughtUp {
                    has_read: has_read || other,
                }
            }
        }
    }
}

impl Reader {
    pub(super) async fn read(self, tail: Tail) -> Option<Done> {
        let (key, was_finishing) = (self.key, self.is_finishing);
        let (mut tail, mut outcome) = self.turn(tail).await?;
        self.tell_lingering(&mut tail).await;
        for slot in Slot::all() {
            // After an error it is not known which file is at the path.
            if matches!(outcome, ReadResult::Failed(_)) {
                break;
            }
            let Some(lent) = tail.lend(slot) else {
                continue;
            };
            let (lent, of_lent) = self.turn(lent).await?;
            tail.take_back(slot, lent);
            outcome = outcome.and(of_lent);
        }
        self.tell_lingering(&mut tail).await;
        let mut whereabouts = Whereabouts::Followed;
        if self.is_leaving {
            let work = move || (tail.whereabouts(), tail);
            (whereabouts, tail) = self.shared.steps.alone(work).await?;
        }
        Some(Done {
            key,
            tail,
            outcome,
            was_finishing,
            whereabouts,
        })
    }

    async fn turn(&self, mut tail: Tail) -> Option<(Tail, ReadResult)> {
        let mut has_read = false;
        for number in 0..BLOCKS_PER_TURN {
            if self.stop.is_cancelled() {
                break;
            }
            if !self.may_read() {
                return Some((tail, ReadResult::PAUSED));
            }
            let (returned, step, taken) = self.step(tail, number).await?;
            tail = returned;
            if !matches!(step, Ok(Step::Batch(_))) && tail.poll_beginning() {
                self.tell(&mut tail).await;
            }
            let chunk = match step {
                Ok(Step::Batch(chunk)) => chunk,
                Ok(Step::Idle) if let Some(question) = tail.question() => {
                    drop(taken);
                    if let Some(answers) = self.ask(&question).await {
                        tail.handle_answers(&answers);
                    }
                    continue;
                }
                Ok(Step::Idle) => return Some((tail, ReadResult::CaughtUp { has_read })),
                Err(error) => return Some((tail, ReadResult::Failed(error))),
            };
            has_read = true;
            self.tell(&mut tail).await;
            if !self.may_read() {
                return Some((tail, ReadResult::PAUSED));
            }
            let extent = Extent::from(&chunk);
            if !self.deliver(&tail, chunk, taken).await {
                return Some((tail, ReadResult::More));
            }
            tail.handle_accepted(extent);
            self.tell(&mut tail).await;
        }
        if has_read {
            tail = self.end(tail).await?;
        }
        Some((tail, ReadResult::More))
    }

    /// Returns the answers of the other members to a question, or `None` if the reader has to stop.
    async fn ask(&self, question: &[u8]) -> Option<Vec<bytes::Bytes>> {
        match &self.shared.readers {
            Some(readers) => self.stop.run_until_cancelled(readers.ask(question)).await,
            None => Some(Vec::new()),
        }
    }

    /// Returns false if another member may have taken over the file.
    fn may_read(&self) -> bool {
        self.shared
            .keeper
            .as_ref()
            .is_none_or(|keeper| keeper.may_read(self.key))
    }

    /// Returns the labels of the batch with that time.
    fn labels_at(&self, base_ns: i64) -> &Labels {
        let mut earlier = self.earlier_labels.as_deref().unwrap_or_default().iter();
        earlier
            .find(|(until_ns, _)| base_ns <= *until_ns)
            .map_or(&self.labels, |(_, labels)| labels)
    }

    /// Runs one step of the tail once there is room for its block. Returns `None` if the runtime is shutting
    /// down.
    async fn step(&self, mut tail: Tail, number: usize) -> Option<(Tail, io::Result<Step>, Taken)> {
        let mut taken = None;
        loop {
            let (returned, tried) = self.try_step(tail, number, taken).await?;
            tail = returned;
            match tried {
                Tried::Done(step, taken) => return Some((tail, step, taken)),
                // A reader that has to stop does not wait for the others.
                Tried::NoRoom(bytes) => {
                    taken = Some(tokio::select! {
                        taken = self.shared.room.take(bytes) => taken,
                        () = self.stop.cancelled() => Taken::NOTHING,
                    });
                }
            }
        }
    }

    /// Runs one step of the tail on a blocking thread, unless there is no room for its block.
    async fn try_step(
        &self,
        mut tail: Tail,
        number: usize,
        taken: Option<Taken>,
    ) -> Option<(Tail, Tried)> {
        let (now, is_finishing) = (Instant::now(), self.is_finishing);
        let (key, shared, labels) = (self.key, Arc::clone(&self.shared), self.labels.clone());
        let is_short = number < SHORT_STEPS && taken.is_none();
        let work = move || {
            let next = tail.open(now);
            let taken = match (taken, &next) {
                (Some(taken), _) => taken,
                (None, Ok(0) | Err(_)) => Taken::NOTHING,
                (None, Ok(bytes)) => match shared.room.try_take(*bytes) {
                    Some(taken) => taken,
                    None => return (tail, Tried::NoRoom(*bytes)),
                },
            };
            // Most receivers handle each line separately. For them no batch is created just to ask.
            let unfinished = |chunk: &Chunk| {
                let batch = shared
                    .fanout
                    .joins()
                    .then(|| batch(key, &labels, chunk.clone()))?;
                shared.fanout.unfinished(&batch)
            };
            let ask: Option<Ask<'_>> = if is_finishing {
                None
            } else {
                Some(&unfinished)
            };
            let step = match next.and_then(|_| tail.step(now, now_ns(), ask)) {
                Ok(Step::Idle) if is_finishing => tail.last_step(now_ns()),
                step => step,
            };
            if matches!(step, Ok(Step::Batch(_)))
                && tail.sequence() == 0
                && shared.fanout.remembers()
            {
                // If this fails, some lines may get other times than before, which is no reason to
                // wait.
                if let Ok(Some(earlier)) = tail.read_earlier() {
                    shared.fanout.remember(&batch(key, &labels, earlier));
                }
            }
            // IMPORTANT: the position is recorded before the batch is offered. The entry says that
            // this batch is in progress, and that the previous one was accepted.
            shared.note(key, &tail);
            (tail, Tried::Done(step, taken))
        };
        if is_short {
            return self.shared.steps.together(work).await;
        }
        self.shared.steps.alone(work).await
    }

    /// Records that the last batch of the turn was accepted, because no further step will do this
    /// soon.
    async fn end(&self, tail: Tail) -> Option<Tail> {
        let (key, shared) = (self.key, Arc::clone(&self.shared));
        let work = move || {
            shared.note(key, &tail);
            tail
        };
        self.shared.steps.alone(work).await
    }

    /// Reports the position.
    async fn tell(&self, tail: &mut Tail) {
        // IMPORTANT: the position in a rotated file is reported before the one that has left it.
        self.tell_lingering(tail).await;
        let Some(position) = tail.position() else {
            return;
        };
        let key = self.key;
        let report = match tail.slot() {
            Some(slot) => Report::Lingering {
                key,
                slot,
                position: Some(position),
            },
            None => Report::Event(Event::Progress {
                key,
                position,
                sequence: tail.sequence(),
            }),
        };
        self.send(report).await;
    }

    async fn tell_lingering(&self, tail: &mut Tail) {
        while let Some((slot, position)) = tail.poll_lingering() {
            self.send(Report::Lingering {
                key: self.key,
                slot,
                position,
            })
            .await;
        }
    }

    async fn send(&self, report: Report) {
        // The pool may already be gone, and then nobody needs the progress.
        let _ = self.shared.events.send(report).await;
    }

    /// Offers the chunk until the receivers accept it. Gives up only if the reader has to stop
    /// while the receivers have no room.
    async fn deliver(&self, tail: &Tail, chunk: Chunk, taken: Taken) -> bool {
        if let Some(keeper) = &self.shared.keeper {
            keeper.count_bytes(self.key, chunk.to.saturating_sub(chunk.from));
        }
        let origin = self.origin(tail, &chunk);
        let batch = LogBatch {
            origin,
            ..batch(self.key, self.labels_at(chunk.base_ns), chunk)
        };
        let said = AtomicBool::new(false);
        let refused = |error: &alloy_component::ConsumeError| {
            self.shared.metrics.refused.fetch_add(1, Relaxed);
            self.shared.keeper.iter().for_each(Keeper::report_refusal);
            if !said.swap(true, Relaxed) {
                tracing::warn!(problem = false, component_id = %self.shared.id, path = %tail.path().display(), %error,
                    "reading pauses, because the receiver is full");
            }
        };
        let waiting = Waiting(&self.shared.metrics, AtomicBool::new(false));
        let refused = |error: &alloy_component::ConsumeError| {
            waiting.begin();
            refused(error);
        };
        let give_up = async {
            self.stop.cancelled().await;
            tokio::time::sleep(STOP_GRACE).await;
        };
        let make_room = async {
            tokio::time::sleep(room::PATIENCE).await;
            drop(taken);
            std::future::pending::<()>().await;
        };
        tokio::select! {
            biased;
            () = self.shared.fanout.deliver(&batch, refused) => true,
            () = give_up => false,
            () = make_room => false,
        }
    }

    /// Returns the origin of the batch, if other members may have to read it again.
    fn origin(&self, tail: &Tail, chunk: &Chunk) -> Option<Origin> {
        // Other members do not know the lingering files of this one.
        let period = self.period.filter(|_| tail.slot().is_none())?;
        let position = tail.offered()?;
        Some(Origin {
            component: Arc::clone(&self.shared.id),
            key: self.key,
            tenure: period,
            sequence: tail.sequence(),
            base_ns: chunk.base_ns,
            batch: position.encode(),
        })
    }
}

/// Counts a file as waiting for room until this value is dropped.
struct Waiting<'a>(&'a Metrics, AtomicBool);

impl Waiting<'_> {
    fn begin(&self) {
        if !self.1.swap(true, Relaxed) {
            self.0.files_waiting.fetch_add(1, Relaxed);
        }
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        if *self.1.get_mut() {
            self.0.files_waiting.fetch_sub(1, Relaxed);
        }
    }
}

impl Shared {
    /// Writes the position of the file to the journal. An error here does not stop the delivery:
    /// without the entry, some lines would only be sent again after a crash.
    fn note(&self, key: u64, tail: &Tail) {
        let Some(position) = tail.position().filter(|_| self.journal.is_some()) else {
            return;
        };
        let path = path_to_text(tail.path());
        if let Some(slot) = tail.slot() {
            return self.note_at(slot.key(key), &Slot::path(&path), position);
        }
        // IMPORTANT: the position in a rotated file is written before the one that has left it.
        for (slot, position) in tail.lingering_positions() {
            self.note_at(slot.key(key), &Slot::path(&path), position);
        }
        self.note_at(key, &path, position);
    }

    fn note_at(&self, key: u64, path: &str, position: Position) {
        let Some(journal) = &self.journal else { return };
        let path_hash = path_hash(path);
        if let Err(error) = journal.note(Noted {
            key,
            path_hash,
            position,
        }) {
            self.metrics.bookmark_errors.fetch_add(1, Relaxed);
            if !self.is_journal_failure_said.swap(true, Relaxed) {
                tracing::error!(component_id = %self.id, %error, "cannot write the journal of positions; after a crash, lines would be sent again");
            }
        }
    }
}

/// The most by which the clocks of two members are expected to differ.
const SET_BACK_NS: i64 = 60_000_000_000;

fn batch(key: u64, labels: &Labels, chunk: Chunk) -> LogBatch {
    let entry = |(line, timestamp_ns)| LogEntry::new(timestamp_ns, line);
    let entries = chunk
        .lines
        .into_iter()
        .zip(chunk.base_ns..)
        .map(entry)
        .collect();
    let streams = vec![LogStream {
        labels: labels.clone(),
        entries,
    }];
    // The timestamps of a file never go back. After the clock was set back, they are not the current time.
    let now_ns = now_ns();
    let taken_ns = if chunk.base_ns.saturating_sub(now_ns) > SET_BACK_NS {
        now_ns
    } else {
        chunk.base_ns
    };
    LogBatch {
        streams,
        lane: key,
        taken_ns,
        origin: None,
    }
}
