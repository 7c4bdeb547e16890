//! Takes spans, decides on traces in time, and passes sampled traces on.
//!
//! Spans are in a log on disk until their traces are decided and, if they are sampled, taken by the next component. So a
//! killed agent loses none of them.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use bytes::Bytes;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::metrics::collect;
use super::replay::Replay;
use super::settings::BYTES_MAX_DEFAULT;
use super::{Settings, records};
use alloy_collector::Output;
use alloy_collector::ottl::Complaints;
use alloy_component::{Attempt, ConsumeError, Consumer, Context, Health, Removal};
use alloy_delivery::{Journal, Staged};
use alloy_formats::telemetry::{OtlpBatch, Page, Signal};
use alloy_ottl::{ErrorMode, Fault, Report};
use alloy_ownership::{Ownership, Sharing};
use alloy_system::memory::StateShare;
use alloy_system::{Reason, discard};
use alloy_traces::{
    Kept, Moving, Owner, Record, Shared, TailSampler, TraceId, WasOwner, read_moved,
};

const DECIDED_EARLY: alloy_system::Fault = alloy_system::Fault::warning(
    "Traces decided early",
    "traces were decided before their time, because there was no room for more",
    "Raise the limit that was reached, or lower `decision_wait`.",
);

/// The interval at which deadlines are checked.
const TICK: Duration = Duration::from_millis(200);
/// The number of decisions for which senders wait at most.
const DECISIONS_AT_ONCE: usize = 64;
/// The time after a start in which traces from the log are not decided. Other members see this one within it, and send
/// the spans and decisions that they have of these traces.
const RETURN_WAIT: Duration = Duration::from_secs(10);
/// A pause between two checks of the deadlines after which other members may have taken this one for dead.
const STALL: Duration = Duration::from_millis(1500);
/// The time after such a pause in which no trace is decided, for the same reason as after a start.
const STALL_WAIT: Duration = Duration::from_secs(5);
/// The wait before refused traces are offered again.
const RETRY_WAIT: Duration = Duration::from_millis(500);
/// The time for which sampled traces wait for the next component before this one is unhealthy.
const WAITING_PATIENCE: Duration = Duration::from_secs(2);
/// The time for which they wait when the component stops. Then they stay in the log for the next start.
const STOP_PATIENCE: Duration = Duration::from_secs(5);
/// The time for which new spans wait while the log is read after a restart. Then they are refused.
const REPLAY_PATIENCE: Duration = Duration::from_secs(3);

/// The traces of a component, and their way in and out.
pub(crate) struct TraceBuffer {
    id: Arc<str>,
    state: Mutex<State>,
    /// The spans of all traces that are not done.
    journal: Journal,
    complaints: Complaints,
    health: Health,
    removal: Removal,
    ownership: Ownership,
    /// Notified when there may be room again.
    room: Notify,
    /// Notified when a sampled trace may be there.
    sampled: Notify,
    /// Cancelled when all records of the log are read.
    replayed: CancellationToken,
}

struct State {
    sampler: TailSampler,
    replay: Replay,
    /// Set if the limit for all traces follows the memory.
    memory: Option<StateShare>,
    /// The numbers of early decisions that were reported.
    reported_early: [u64; 2],
    phase: Phase,
    output: Output,
    blocks: bool,
    drops_pending: bool,
    /// The spans of traces that were not sampled, as far as the account has them.
    counted_spans: u64,
    /// Set while sampled traces are passed on: the beginning of that, and the last refusal.
    waiting: Option<(Instant, Option<ConsumeError>)>,
}

impl State {
    /// Lets the limit for all traces follow the memory that other components leave.
    fn follow_memory(&mut self) {
        if let Some(memory) = &mut self.memory {
            follow_memory(&mut self.sampler, memory);
        }
    }

    /// Lists the problem if traces were decided early since the last call.
    fn report_early_decisions(&mut self) {
        let early = self.sampler.figures().early;
        let before = std::mem::replace(&mut self.reported_early, early);
        let bytes_limit = match self.memory {
            Some(_) => "the memory limit (--memory.budget)",
            None => "maximum_total_size_bytes",
        };
        for (index, limit) in ["num_traces", bytes_limit].into_iter().enumerate() {
            let traces = early[index] - before[index];
            if traces > 0 {
                alloy_system::report(&DECIDED_EARLY, format_args!("{traces} because of {limit}"));
            }
        }
    }

    /// Adds the spans that were left out since the last call to the component's account.
    fn count_left_out_spans(&mut self) {
        let metrics = self.sampler.figures();
        let all = metrics.left_out_spans + metrics.late_spans[1];
        let new = all - std::mem::replace(&mut self.counted_spans, all);
        if new > 0 {
            discard(&Reason::filtered("not_sampled"), new, "");
        }
    }
}

fn follow_memory(sampler: &mut TailSampler, memory: &mut StateShare) {
    let (_, bytes) = sampler.load();
    memory.set(bytes);
    sampler.set_bytes_max(BYTES_MAX_DEFAULT.min(memory.bytes_max()));
}

#[derive(Clone, Copy, PartialEq)]
enum Phase {
    Open,
    /// No more spans are taken. Traces that no other member takes may come back.
    Closing,
    /// No trace comes back, and no more decisions are made.
    Closed,
}

impl TraceBuffer {
    /// Continues with the traces that the log has.
    pub(crate) fn open(
        context: &Context,
        settings: Settings,
        output: Output,
    ) -> anyhow::Result<Self> {
        let Settings {
            limits,
            follows_memory,
            policies,
            blocks,
            drops_pending,
            sharing,
        } = settings;
        let mut sampler = TailSampler::new(limits, policies);
        let mut memory = follows_memory.then(StateShare::default);
        let (now, mut replay) = (Instant::now(), Replay::default());
        let directory = context.storage.join("wal").join("undecided");
        let sharing = context.ownership.sharing_by_default(sharing);
        if sharing == Sharing::Clustered && directory.exists() {
            // All members may have stopped. Then each log can have a part of any trace, and the others may start later.
            sampler.handle_failure(now, Box::new(|_| true));
        }
        let journal = Journal::open(&directory, &context.id, |found| {
            if let Some(memory) = &mut memory {
                follow_memory(&mut sampler, memory);
            }
            replay.found(&mut sampler, now, found);
        })?;
        let replayed = CancellationToken::new();
        if replay.next_end().is_none() {
            replayed.cancel();
        }
        let traces = sampler.replayed(now, RETURN_WAIT);
        if traces > 0 {
            tracing::info!(
                component_id = &*context.id,
                traces,
                "the WAL has traces without a decision"
            );
        }
        Ok(TraceBuffer {
            complaints: Complaints::new(context.id.clone()),
            id: context.id.clone(),
            state: Mutex::new(State {
                sampler,
                replay,
                memory,
                reported_early: [0; 2],
                phase: Phase::Open,
                output,
                blocks,
                drops_pending,
                counted_spans: 0,
                waiting: None,
            }),
            journal,
            health: context.health.clone(),
            removal: context.removal.clone(),
            ownership: context.ownership.clone(),
            room: Notify::new(),
            sampled: Notify::new(),
            replayed,
        })
    }

    /// Applies other arguments. Traces under decision stay.
    pub(crate) fn update(&self, settings: Settings, output: Output) {
        let Settings {
            limits,
            follows_memory,
            policies,
            blocks,
            drops_pending,
            ..
        } = settings;
        let mut state = self.state();
        state.sampler.update(limits, policies);
        state.memory = follows_memory.then(|| state.memory.take().unwrap_or_default());
        (state.output, state.blocks, state.drops_pending) = (output, blocks, drops_pending);
        drop(state);
        self.complaints.clear();
        self.room.notify_waiters();
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Calls a function with the current time, and with a way to report errors of conditions.
    fn with<T>(&self, work: impl FnOnce(&mut State, Instant, &mut Report<'_>) -> T) -> T {
        let mut report = |condition: &str, mode: ErrorMode, fault: &Fault| {
            self.complaints.note(condition, mode, fault)
        };
        let mut state = self.state();
        state.follow_memory();
        let result = work(&mut state, Instant::now(), &mut report);
        drop(state);
        self.sampled.notify_one();
        result
    }

    /// Decides on traces until `stop`. Then hands over the traces of other members, and ends the work on the rest.
    pub(crate) async fn run(&self, shared: Option<&Shared>, stop: &CancellationToken) {
        let finished = CancellationToken::new();
        let deciding = async {
            let following = async {
                if let Some(shared) = shared {
                    shared.follow(stop).await;
                }
            };
            tokio::join!(self.decide(shared, stop), following);
            self.state().phase = Phase::Closing;
            self.room.notify_waiters();
            if let Some(shared) = shared {
                shared.close();
                shared.hand_over().await;
            }
            let decisions = self.finish();
            finished.cancel();
            decisions
        };
        // The log keeps the decisions and the refused traces for the next start, because they are still held when it
        // is closed.
        let (_decisions, refused) = tokio::join!(deciding, self.pass_on(&finished));
        self.tidy();
        self.journal.close().await;
        // No policy samples the undecided traces yet. So they matter only if another member gets their later spans.
        let shared = shared.filter(|shared| shared.may_another_stay());
        let undecided = shared.map_or(0, |_| self.state().sampler.load().0 as u64);
        self.count_left_behind(undecided + u64::from(refused.is_some()));
    }

    /// Adds to the records that the agent's last line counts, which tells users whether they can delete the volume.
    fn count_left_behind(&self, records: u64) {
        if records > 0 && self.ownership.leave_deadline().is_some() {
            self.ownership.finish_logs(std::future::ready(records));
        }
    }

    /// Ends the work on the traces under decision. If the agent may start again, the result holds the record with the
    /// decisions.
    fn finish(&self) -> Option<Staged> {
        let marks = self.with(|state, now, report| {
            state.phase = Phase::Closed;
            if self.removal.has_successor() {
                return state.sampler.sampled_marks();
            }
            if self.removal.is_announced() || state.drops_pending {
                state.sampler.finish(now, state.drops_pending, report);
            } else {
                state.sampler.decide_sampled(now, report);
            }
            if self.removal.is_announced() {
                state.replay.give_up(u64::MAX, "the component was removed");
                Vec::new()
            } else {
                state.sampler.sampled_marks()
            }
        });
        self.mark(&marks)
    }

    /// Reads the records that had no room at the start. Traces are decided early as far as that needs their room.
    async fn finish_replay(&self) {
        let next_end = || self.state().replay.next_end();
        while let Some(end) = next_end() {
            let records = self.journal.read_again(end).unwrap_or_else(|error| {
                tracing::error!(component_id = &*self.id, %error, "cannot read the WAL");
                Vec::new()
            });
            if records.is_empty() {
                self.state().replay.give_up(end, "the WAL cannot be read");
            }
            for record in &records {
                while !self.with(|state, now, report| {
                    state.replay.read(&mut state.sampler, now, record, report)
                }) {
                    self.tidy();
                    let _ = tokio::time::timeout(TICK, self.room.notified()).await;
                }
            }
            self.tidy();
            tokio::task::yield_now().await;
        }
        self.state().sampler.postpone(Instant::now() + RETURN_WAIT);
        self.replayed.cancel();
    }

    /// Waits a while until the log is read. New spans must not come before those in the log.
    async fn wait_for_replay(&self) -> Result<(), ConsumeError> {
        if self.replayed.is_cancelled() {
            return Ok(());
        }
        let waited = tokio::time::timeout(REPLAY_PATIENCE, self.replayed.cancelled()).await;
        waited.map_err(|_| ConsumeError::Full {
            by: self.id.to_string(),
            reason: "it is still reading the traces in its WAL".to_owned(),
        })
    }

    async fn decide(&self, shared: Option<&Shared>, stop: &CancellationToken) {
        if !self.replayed.is_cancelled() {
            stop.run_until_cancelled(self.finish_replay()).await;
        }
        let mut checked = Instant::now();
        while !stop.is_cancelled() {
            let pause = std::mem::replace(&mut checked, Instant::now()).elapsed();
            if shared.is_some() && pause > STALL {
                self.state().sampler.postpone(checked + STALL_WAIT);
            }
            let has_more = self
                .with(|state, now, report| state.sampler.decide(now, DECISIONS_AT_ONCE, report));
            self.room.notify_waiters();
            self.tidy();
            if has_more {
                tokio::task::yield_now().await;
            } else {
                // Stopping does not have to wait for the interval.
                let _ = tokio::time::timeout(TICK, stop.cancelled()).await;
            }
        }
    }

    /// Tells the log which traces are done, and frees its space.
    fn tidy(&self) {
        let marks = self.state().sampler.take_marks();
        self.mark(&marks);
        self.journal.release();
        self.state().count_left_out_spans();
        self.state().report_early_decisions();
        let waiting = self
            .state()
            .waiting
            .clone()
            .filter(|(since, _)| since.elapsed() >= WAITING_PATIENCE);
        match (self.journal.trouble(), waiting) {
            (Some(error), _) => {
                self.health.unhealthy(format!(
                    "the WAL cannot be written, new data is refused: {error}"
                ));
            }
            (None, Some((_, refusal))) => {
                let reason =
                    refusal.map_or("one has not answered".to_owned(), |error| error.to_string());
                self.health.unhealthy(format!(
                    "sampled traces wait for the next components: {reason}"
                ));
            }
            (None, None) => self.health.ok(),
        }
    }

    /// Writes marks to the log. If it does not take them, a killed agent decides again on the traces.
    fn mark(&self, marks: &[u8]) -> Option<Staged> {
        let staged = self.journal.stage(&records::of_marks(marks)?);
        if let Err(error) = &staged {
            tracing::debug!(component_id = &*self.id, %error, "the WAL does not know which traces are done");
        }
        staged.ok()
    }

    /// Waits until spans are in the log's file, and then puts them into the sampler with `add`.
    ///
    /// IMPORTANT: the sampler must not get them earlier. It could pass them on, although the write fails and their
    /// sender keeps them.
    async fn keep(
        &self,
        staged: Staged,
        add: impl FnOnce(&mut TailSampler, Instant, &Record),
    ) -> Result<(), ConsumeError> {
        self.journal
            .written(&staged)
            .await
            .map_err(|error| error.refusal(&self.id))?;
        self.with(|state, now, _| {
            if state.phase == Phase::Closed {
                return Err(self.closed());
            }
            add(
                &mut state.sampler,
                now,
                &Record {
                    end: staged.end,
                    hold: staged.hold,
                },
            );
            Ok(())
        })
    }

    /// Passes sampled traces on until `finished`, and then the rest. If the next components refuse that, the result
    /// holds the records of the refused traces.
    async fn pass_on(&self, finished: &CancellationToken) -> Option<Kept> {
        loop {
            let is_last = finished.is_cancelled();
            let next = self.state().sampler.take_sampled();
            let Some((next, kept)) = next else {
                if is_last {
                    return None;
                }
                tokio::select! {
                    () = self.sampled.notified() => {}
                    () = finished.cancelled() => {}
                }
                continue;
            };
            if !self.deliver(&next, finished).await {
                return Some(kept);
            }
            self.state().sampler.sent(next.body.len());
            // The marks come first: without them, a killed agent would send the traces again.
            self.mark(&kept.marks);
            drop(kept);
            self.room.notify_waiters();
        }
    }

    /// Repeats sampled traces until the next components take them. Returns false if they still refuse them some time
    /// after `finished`.
    async fn deliver(&self, traces: &OtlpBatch, finished: &CancellationToken) -> bool {
        for part in crate::tenants::by_tenant(traces) {
            if !self.deliver_part(&part, finished).await {
                return false;
            }
        }
        true
    }

    async fn deliver_part(&self, traces: &OtlpBatch, finished: &CancellationToken) -> bool {
        let (since, mut finished_at) = (Instant::now(), None);
        self.state().waiting = Some((since, None));
        loop {
            // A reload may have removed the component that refuses.
            let output = self.state().output.clone();
            let Err(error) = output.offer(traces).await else {
                self.state().waiting = None;
                return true;
            };
            self.state().waiting = Some((since, Some(error)));
            if finished.is_cancelled()
                && finished_at.get_or_insert_with(Instant::now).elapsed() >= STOP_PATIENCE
            {
                return false;
            }
            tokio::time::sleep(RETRY_WAIT).await;
        }
    }

    fn closed(&self) -> ConsumeError {
        ConsumeError::Closed {
            by: self.id.to_string(),
            reason: "it is stopping".to_owned(),
        }
    }

    /// Writes the metrics.
    pub(crate) fn collect(&self, page: &mut Page) {
        let state = self.state();
        collect(&state.sampler, page);
        drop(state);
        self.complaints.collect(page);
        self.journal.collect(page);
    }
}

#[async_trait]
impl Consumer<OtlpBatch> for TraceBuffer {
    async fn consume(&self, batch: &OtlpBatch) -> Result<(), ConsumeError> {
        if batch.signal != Signal::Traces {
            let output = self.state().output.clone();
            return output.offer(batch).await;
        }
        self.wait_for_replay().await?;
        let pieces = records::of_spans(batch);
        loop {
            let room = self.room.notified();
            tokio::pin!(room);
            // From now on, no notification is missed.
            room.as_mut().enable();
            let result = self.with(|state, now, report| {
                if state.phase != Phase::Open {
                    return Err(self.closed());
                }
                let bytes = batch.body.len();
                let has_room = match state.blocks {
                    true => state.sampler.has_room(bytes),
                    false => state.sampler.make_room(now, bytes, report),
                };
                if has_room
                    || (Attempt::current() == Attempt::Committed
                        && state.sampler.has_reserve(bytes))
                {
                    return self
                        .journal
                        .stage(&pieces)
                        .map(Some)
                        .map_err(|error| error.refusal(&self.id));
                }
                if !state.blocks {
                    let reason =
                        "sampled traces wait for the next component, and there is no room for more";
                    return Err(ConsumeError::Full {
                        by: self.id.to_string(),
                        reason: reason.to_owned(),
                    });
                }
                Ok(None)
            });
            if let Some(staged) = result? {
                return self
                    .keep(staged, |sampler, now, record| {
                        sampler.add(now, batch, record)
                    })
                    .await;
            }
            room.await;
        }
    }

    async fn durable(&self) {
        self.journal.durable().await;
        let output = self.state().output.clone();
        output.durable().await;
    }
}

#[async_trait]
impl Owner for TraceBuffer {
    fn take_moving(&self, owner: &dyn Fn(TraceId) -> Option<usize>) -> Vec<Moving> {
        self.with(|state, now, _| state.sampler.take_moving(now, owner))
    }

    async fn adopt(&self, content: Bytes) -> Result<(), String> {
        self.wait_for_replay()
            .await
            .map_err(|error| error.to_string())?;
        let entries = read_moved(&content)?;
        let pieces = records::of_entries(&entries);
        if self.state().phase == Phase::Closed {
            return Err(self.closed().to_string());
        }
        let staged = self
            .journal
            .stage(&pieces)
            .map_err(|error| error.to_string())?;
        let kept = self
            .keep(staged, |sampler, now, record| {
                sampler.adopt(now, entries, record)
            })
            .await;
        self.with(|state, now, report| {
            // A leaving member may bring as many traces as there are here.
            if !state.blocks && !state.sampler.fits(0) {
                state.sampler.make_room(now, 0, report);
            }
        });
        kept.map_err(|error| error.to_string())
    }

    fn handle_failure(&self, was_owner: WasOwner) {
        self.with(|state, now, _| state.sampler.handle_failure(now, was_owner));
    }

    fn moved(&self, moving: Moving, is_taken: bool) {
        if is_taken {
            self.mark(&moving.kept.marks);
        } else {
            self.with(|state, now, _| state.sampler.put_back(now, moving));
        }
    }
}
