//! The one task that has the waiting targets of a component. It starts a tick for those that are due, and gets them back
//! afterwards. It never waits for a target or a receiver.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::schedule::{Clocks, past_full_ms};
use super::target::{Before, Ended, NoteSlots, Setup, TakenSlot, Target, Targets};
use super::tick::Tick;
use super::waiting::Waiting;
use alloy_ownership::lock;
use alloy_system::{essential, spawn};

/// The longest time between two readings of the clocks, so that a change of the wall clock is noticed.
const LOOK_AGAIN: Duration = Duration::from_secs(10);
/// The most messages that are handled before the due targets begin.
const MESSAGES_MAX: usize = 256;

/// The handle of the loop, which ends when this is dropped.
pub(crate) struct ScrapeLoop {
    inbox: Arc<Inbox>,
    next_id: AtomicU64,
    task: JoinHandle<()>,
}

/// The place to which ticks bring their results.
pub(crate) struct Inbox {
    /// A run has at most two messages in it: its target, and its stop.
    messages: mpsc::UnboundedSender<Message>,
    note: Box<NoteSlots>,
    /// The series that runs get before their next scrapes, by their ids.
    added_series: Mutex<HashMap<u64, Bytes>>,
}

/// The handle of a target that the loop scrapes.
pub(crate) struct Run {
    id: u64,
    stop: CancellationToken,
    inbox: Arc<Inbox>,
    ended: oneshot::Receiver<Ended>,
}

enum Message {
    /// The targets wait for their next slots.
    Wait(Targets),
    /// The run with this id was stopped.
    Stop(u64),
}

impl ScrapeLoop {
    /// Starts a loop with the current account. `note` gets the slots of each tick.
    pub(crate) fn spawn(note: impl Fn(Vec<TakenSlot<'_>>) + Send + Sync + 'static) -> Self {
        let (messages, received) = mpsc::unbounded_channel();
        let note = Box::new(note);
        let inbox = Arc::new(Inbox {
            messages,
            note,
            added_series: Mutex::default(),
        });
        ScrapeLoop {
            task: spawn(essential(run(received, inbox.clone()))),
            next_id: AtomicU64::new(0),
            inbox,
        }
    }

    /// Begins to scrape a target in its slots.
    pub(crate) fn start(&self, setup: Setup, before: Before) -> Run {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let (stop, (sender, ended)) = (setup.stop.clone(), oneshot::channel());
        self.inbox.put(vec![Target::new(id, setup, before, sender)]);
        Run {
            id,
            stop,
            inbox: self.inbox.clone(),
            ended,
        }
    }
}

impl Drop for ScrapeLoop {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Inbox {
    /// Lets targets wait for their next slots.
    pub(crate) fn put(&self, targets: Targets) {
        if !targets.is_empty() {
            self.send(Message::Wait(targets));
        }
    }

    pub(crate) fn note(&self) -> &NoteSlots {
        &*self.note
    }

    /// Removes and returns the series that were [added](Run::add_series) to a run.
    pub(crate) fn take_series(&self, id: u64) -> Option<Bytes> {
        lock(&self.added_series).remove(&id)
    }

    fn send(&self, message: Message) {
        // An error means that the loop has ended.
        let _ = self.messages.send(message);
    }
}

impl Run {
    /// Adds series that another member has written. They end unless the next page has them. A running scrape goes on.
    pub(crate) fn add_series(&self, handed: Bytes) {
        lock(&self.inbox.added_series).insert(self.id, handed);
    }

    /// Lets no further scrape begin.
    pub(crate) fn stop(&self) {
        self.stop.cancel();
        self.inbox.send(Message::Stop(self.id));
    }

    /// Waits for the final state of a stopped target. There is none if its task has panicked.
    pub(crate) async fn ended(self) -> Option<Ended> {
        let ended = self.ended.await;
        let series = self.inbox.take_series(self.id);
        let mut ended = ended
            .inspect_err(|_| tracing::error!("a target's task has failed"))
            .ok()?;
        if let Some(series) = series {
            ended.add_series(&series);
        }
        Some(ended)
    }
}

async fn run(mut received: mpsc::UnboundedReceiver<Message>, inbox: Arc<Inbox>) {
    let (mut waiting, mut messages) = (Waiting::new(Clocks::read()), Vec::new());
    let mut timer = std::pin::pin!(tokio::time::sleep(LOOK_AGAIN));
    // The time for which the timer is set. Setting it may wake another thread, so it stays while the first time does.
    let mut timer_ms = None;
    loop {
        tokio::select! {
            biased;
            _ = received.recv_many(&mut messages, MESSAGES_MAX) => {}
            () = &mut timer, if timer_ms.is_some() => timer_ms = None,
        }
        let now = Clocks::read();
        if waiting.follow_clock(now) {
            timer_ms = None;
        }
        for message in messages.drain(..) {
            match message {
                Message::Wait(targets) => targets.into_iter().for_each(|one| waiting.add(one, now)),
                Message::Stop(id) => waiting.end(id),
            }
        }
        for tick in Tick::form(waiting.take_due(now)) {
            spawn(essential(tick.run(inbox.clone())));
        }
        if timer_ms != waiting.first_ms() {
            timer_ms = waiting.first_ms();
            let wait = timer_ms.map_or(LOOK_AGAIN, time_until);
            timer.as_mut().reset(Instant::now() + wait.min(LOOK_AGAIN));
        }
    }
}

/// Returns the time until the wall clock shows this millisecond.
fn time_until(wall_ms: i64) -> Duration {
    let left_ms = u64::try_from(wall_ms - super::now_ms()).unwrap_or(0);
    Duration::from_millis(left_ms).saturating_sub(past_full_ms())
}

#[cfg(test)]
impl ScrapeLoop {
    pub(crate) fn inbox(&self) -> Arc<Inbox> {
        self.inbox.clone()
    }
}
