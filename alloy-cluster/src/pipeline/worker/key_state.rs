//! [`KeyState`] and [`StopSignal`]: the arguments of a job besides its item.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::sync::watch;
use tokio::time::timeout;

use super::shared::{Shared, lock};
use crate::error::Error;
use crate::handover::driver::Group;
use crate::handover::{Origin, STATE_BYTES_MAX};
use crate::membership::Membership;
use crate::sharding::Key;

/// The state of a key: small bytes that move with it from owner to owner.
///
/// An owner that stops in order hands over exactly the last state. If only this node dies, the next owner has a
/// copy that is at most as old as [`replicate_interval`](crate::HandoverOptions::replicate_interval). To survive
/// the loss of more members, the worker needs a [store](super::Worker::with_store).
pub struct KeyState {
    pub(super) key: Key,
    pub(super) bytes: Option<Bytes>,
    pub(super) origin: Origin,
    pub(super) shared: Arc<Shared>,
    pub(super) signal: StopSignal,
}

impl std::fmt::Debug for KeyState {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("KeyState")
            .field("key", &self.key)
            .field("origin", &self.origin)
            .finish_non_exhaustive()
    }
}

impl KeyState {
    /// Returns the key, by which [reports](crate::jobs::WorkerReport) name the job.
    pub fn key(&self) -> Key {
        self.key
    }

    /// Returns the state with which the function was started: the last one that any owner has saved,
    /// or `None` if there is none.
    pub fn bytes(&self) -> Option<&Bytes> {
        self.bytes.as_ref()
    }

    /// Returns where the state comes from, and so how exact it is.
    pub fn origin(&self) -> &Origin {
        &self.origin
    }

    /// Returns false if this member knows that another one may have taken over the key: after a stall, or when a split of
    /// the network has ended. Check it before each effect that must not happen twice. The function is then told to stop, and
    /// is started again with the newest state.
    ///
    /// During a split, each side runs the key, and this call returns true on both. If only one side may act, also check
    /// [`has_majority`](KeyState::has_majority).
    pub fn may_act(&self) -> bool {
        let lease = self.shared.cluster.lease();
        self.shared.with_handover(|handover| {
            !self.signal.is_over() && handover.may_act(Instant::now(), self.key, &lease)
        })
    }

    /// Returns true if this member is in contact with more than half of a cluster that has `size` members, itself included,
    /// and no living member has left its claim of the key unanswered. Give the largest number of members that can run at the same time.
    ///
    /// Ask before each step. After the key has come to this member, the first call may have to ask the others, and is false
    /// until they have answered. While a member that lives cannot answer, as behind a blocked TCP port, it stays false.
    /// Once it is true, the key stays here until its next owner reaches all members, unless this member leaves or fails.
    ///
    /// A member that is cut off alone notices that within 2.5 [watch intervals](crate::membership::Timing::watch_interval), before the
    /// others take its keys. Several members that are cut off together need as long as the others, so two owners can overlap
    /// for some seconds. Only the destination can rule that out, with a lock or a transaction.
    pub fn has_majority(&self, size: usize) -> bool {
        let cluster = &self.shared.cluster;
        // A member that hears nobody keeps its view for a while.
        let lease = cluster.lease();
        let members = match lease.cut_off_since(Instant::now()) {
            Some(_) => 1,
            None => cluster.view().members().len(),
        };
        members > size / 2
            && self.shared.with_handover(|handover| {
                let has_consent = !self.signal.is_over()
                    && handover.has_consent(Instant::now(), self.key, size, &lease);
                if !has_consent {
                    cluster.workers.wake_driver();
                }
                has_consent
            })
    }

    /// Reports that the key costs `amount` in each `interval`, such as the rows of a poll. If the costs overload a member, a
    /// few of its keys move to others; see [`Handover::set_cost`](crate::Handover::set_cost).
    pub fn set_cost(&self, amount: f64, interval: Duration) {
        self.shared
            .with_handover(|handover| handover.set_cost(self.key, amount, interval));
    }

    /// Counts work without an interval, such as the bytes of a stream, in place of [`set_cost`](KeyState::set_cost).
    pub fn add_cost(&self, amount: f64) {
        self.shared
            .with_handover(|handover| handover.add_cost(self.key, amount));
    }

    /// Saves a new state. It does nothing once the key has moved on.
    ///
    /// The state reaches other members and the store by itself. So save progress only when its results are durable, or a
    /// power loss may keep the progress and lose the results.
    ///
    /// # Errors
    /// [`Error::Length`] if it is longer than [`STATE_BYTES_MAX`]. The last state stays.
    pub fn save(&self, state: impl Into<Bytes>) -> Result<(), Error> {
        self.save_quietly(state.into())?;
        self.note_progress();
        Ok(())
    }

    /// Saves a state that does not show that the job works.
    pub(crate) fn save_quietly(&self, state: Bytes) -> Result<(), Error> {
        if state.len() > STATE_BYTES_MAX {
            let (field, bytes) = ("the state of a key", state.len());
            return Err(Error::Length {
                field,
                bytes,
                min: 0,
                max: STATE_BYTES_MAX,
            });
        }
        self.shared.change_quietly(|handover, now| {
            // Looked at while the handover is locked, as the worker ends functions.
            if !self.signal.is_over() {
                handover.update_state(now, self.key, state);
            }
        });
        Ok(())
    }

    /// Ends the back-off of the job.
    pub(crate) fn note_progress(&self) {
        lock(&self.shared.faults).note_progress(self.key);
    }
}

#[cfg(feature = "wal")]
impl KeyState {
    /// Notes an error for the key's report, unless the key has moved on.
    pub(crate) fn note_error(&self, now: Instant, error: Arc<str>) {
        let mut faults = lock(&self.shared.faults);
        if !self.signal.is_over() {
            faults.note_error(now, self.key, error);
        }
    }

    pub(crate) fn status(&self) -> Option<crate::handover::KeyStatus> {
        self.shared
            .with_handover(|handover| handover.status(self.key))
    }

    /// Returns true once the key has moved on.
    pub(crate) fn is_over(&self) -> bool {
        self.signal.is_over()
    }

    /// Stops the job, and starts it again with its last state.
    pub(crate) fn restart(&self) {
        self.shared
            .change(|handover, now| handover.restart_key(now, self.key));
    }
}

/// Tells a function to stop. It is cheap to clone.
#[derive(Debug, Clone)]
pub struct StopSignal {
    pub(super) receiver: watch::Receiver<bool>,
}

impl StopSignal {
    /// Waits until the function has to stop.
    pub async fn requested(&self) {
        let mut receiver = self.receiver.clone();
        // An error means that the worker is gone.
        let _requested_or_gone = receiver
            .wait_for(|is_requested| *is_requested)
            .await
            .is_ok();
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
