//! The running functions of a [`Worker`](super::Worker), by key, and what each of them is given.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::sync::{Notify, watch};
use tokio::task::{Id, JoinError, JoinSet};
use tokio::time::timeout;

use crate::{Cluster, Error, Handover, Key, Origin, STATE_BYTES_MAX};

/// Time before a function that panicked is started again.
const RESTART_PAUSE: Duration = Duration::from_secs(1);

/// The handover, shared by the worker and the states of its keys.
pub(super) struct Shared {
    handover: Mutex<Handover>,
    cluster: Cluster,
    /// Notified when somebody other than the worker has changed the handover.
    changed: Notify,
}

impl Shared {
    pub(super) fn new(handover: Handover, cluster: Cluster) -> Shared {
        Shared { handover: Mutex::new(handover), cluster, changed: Notify::new() }
    }

    fn lock(&self) -> MutexGuard<'_, Handover> {
        self.handover.lock().expect("no code panics while holding it")
    }

    pub(super) fn look<T>(&self, look: impl FnOnce(&Handover) -> T) -> T {
        look(&self.lock())
    }

    /// Changes the handover for the worker, which looks after the consequences itself.
    pub(super) fn look_at<T>(&self, change: impl FnOnce(&mut Handover, Instant) -> T) -> T {
        change(&mut self.lock(), Instant::now())
    }

    /// Changes the handover, and tells the worker.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut Handover, Instant) -> T) -> T {
        let result = self.look_at(change);
        self.changed.notify_one();
        result
    }

    pub(super) async fn changed(&self) {
        self.changed.notified().await;
    }
}

/// The state of a key: small bytes that move with it from owner to owner.
///
/// A copy is kept on another member. It is at most as old as
/// [`replicate_interval`](crate::HandoverOptions::replicate_interval) if this node dies; an owner that
/// stops in order hands over exactly the last state.
pub struct KeyState {
    key: Key,
    bytes: Option<Bytes>,
    origin: Origin,
    shared: Arc<Shared>,
    signal: StopSignal,
}

impl KeyState {
    /// Returns the state with which the function was started: the last one that any owner has saved,
    /// or `None` if there is none.
    pub fn bytes(&self) -> Option<&Bytes> {
        self.bytes.as_ref()
    }

    /// Returns where the state comes from, and so how exact it is.
    pub fn origin(&self) -> &Origin {
        &self.origin
    }

    /// Returns false if another member may have taken over the key, because this node was stalled or cut off. Check it
    /// before each effect that must not happen twice. The function is then told to stop, and is started again with the
    /// newest state.
    pub fn may_act(&self) -> bool {
        let lease = self.shared.cluster.lease();
        self.shared
            .look(|handover| !self.signal.is_over() && handover.may_act(Instant::now(), self.key, &lease))
    }

    /// Saves a new state. It does nothing once the key has moved on.
    ///
    /// # Errors
    /// [`Error::Length`] if it is longer than [`STATE_BYTES_MAX`]. The last state stays.
    pub fn save(&self, state: impl Into<Bytes>) -> Result<(), Error> {
        let state = state.into();
        if state.len() > STATE_BYTES_MAX {
            let (field, bytes) = ("the state of a key", state.len());
            return Err(Error::Length { field, bytes, min: 0, max: STATE_BYTES_MAX });
        }
        self.shared.change(|handover, now| {
            // Looked at while the handover is locked, as the worker ends functions.
            if !self.signal.is_over() {
                handover.update_state(now, self.key, state);
            }
        });
        Ok(())
    }
}

/// Tells a function to stop. It is cheap to clone.
#[derive(Debug, Clone)]
pub struct StopSignal {
    receiver: watch::Receiver<bool>,
}

impl StopSignal {
    /// Waits until the function has to stop.
    pub async fn requested(&self) {
        let mut receiver = self.receiver.clone();
        // An error means that the worker is gone.
        let _requested_or_gone = receiver.wait_for(|is_requested| *is_requested).await.is_ok();
    }

    /// Waits for `pause`, but no longer than until the function has to stop. Returns true if it has
    /// to.
    pub async fn is_requested_within(&self, pause: Duration) -> bool {
        timeout(pause, self.requested()).await.is_ok()
    }

    /// Returns true if the function has to stop.
    pub fn is_requested(&self) -> bool {
        *self.receiver.borrow() || self.is_over()
    }

    /// Returns true once the key has moved on.
    fn is_over(&self) -> bool {
        self.receiver.has_changed().is_err()
    }
}

/// The function of one key.
struct Job {
    stop: watch::Sender<bool>,
    /// True until the function has returned.
    is_running: bool,
    /// True if the handover waits for the function.
    is_awaited: bool,
}

/// The functions of all keys of this node.
pub(super) struct Jobs<F> {
    work: Arc<F>,
    shared: Arc<Shared>,
    jobs: HashMap<Key, Job>,
    tasks: JoinSet<()>,
    keys: HashMap<Id, Key>,
}

impl<F, W> Jobs<F>
where
    F: Fn(Key, KeyState, StopSignal) -> W + Send + Sync + 'static,
    W: Future<Output = ()> + Send + 'static,
{
    pub(super) fn new(work: F, shared: Arc<Shared>) -> Jobs<F> {
        let (jobs, keys) = (HashMap::new(), HashMap::new());
        Jobs { work: Arc::new(work), shared, jobs, tasks: JoinSet::new(), keys }
    }

    pub(super) fn start(&mut self, key: Key, state: Option<Bytes>, origin: Origin) {
        self.start_after(Duration::ZERO, key, state, origin);
    }

    fn start_after(&mut self, pause: Duration, key: Key, bytes: Option<Bytes>, origin: Origin) {
        let (stop, receiver) = watch::channel(false);
        let signal = StopSignal { receiver };
        let state = KeyState { key, bytes, origin, shared: self.shared.clone(), signal: signal.clone() };
        let work = self.work.clone();
        let task = self.tasks.spawn(async move {
            if pause.is_zero() || !signal.is_requested_within(pause).await {
                work(key, state, signal).await;
            }
        });
        self.keys.insert(task.id(), key);
        self.jobs.insert(key, Job { stop, is_running: true, is_awaited: false });
    }

    /// Tells the function to stop, for the handover.
    pub(super) fn stop(&mut self, key: Key) {
        match self.jobs.get_mut(&key) {
            Some(job) if job.is_running => {
                job.is_awaited = true;
                job.stop.send_replace(true);
            }
            _ => self.finish(key),
        }
    }

    /// Tells all functions to stop.
    pub(super) fn stop_all(&mut self) {
        for job in self.jobs.values() {
            job.stop.send_replace(true);
        }
    }

    /// Returns true if no function is running.
    pub(super) fn is_empty(&self) -> bool {
        self.tasks.is_empty()
    }

    /// Waits for a function that returns or panics. Returns `None` at once if none is running.
    pub(super) async fn next_ended(&mut self) -> Option<Result<(Id, ()), JoinError>> {
        self.tasks.join_next_with_id().await
    }

    pub(super) fn handle_ended(&mut self, ended: Result<(Id, ()), JoinError>) {
        let (id, has_panicked) = match &ended {
            Ok((id, ())) => (*id, false),
            Err(error) => (error.id(), error.is_panic()),
        };
        let Some(key) = self.keys.remove(&id) else { return };
        let Some(job) = self.jobs.get_mut(&key) else { return };
        job.is_running = false;
        if job.is_awaited {
            self.finish(key);
        } else if has_panicked && !*job.stop.borrow() {
            let state = self.shared.look(|handover| handover.state(key)).map(|(_, state)| state);
            let origin = if state.is_some() { Origin::Restored } else { Origin::Fresh };
            self.start_after(RESTART_PAUSE, key, state, origin);
        }
    }

    /// Tells the handover that the function has stopped. Its last state is the one that it has saved.
    fn finish(&mut self, key: Key) {
        let job = self.jobs.remove(&key);
        self.shared.look_at(|handover, now| {
            drop(job);
            handover.handle_stopped(now, key, None);
        });
    }
}
