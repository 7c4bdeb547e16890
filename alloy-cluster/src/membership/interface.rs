//! The trait [`Membership`], and [`Solo`], a cluster with one member.

use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Poll, Waker};

use async_trait::async_trait;

use super::swim::check_metadata;
use crate::error::Error;
use crate::membership::{Member, NodeName, Phase, View};

/// The living members of the cluster, as seen from this node.
///
/// # Contract
/// 1. `view` always contains this node, until `leave` has returned.
/// 2. `view` never waits. Its epoch never decreases, and two views with the same epoch are equal.
/// 3. `changed(seen)` returns as soon as the epoch differs from `seen`. It may skip epochs. Cancelling it is safe.
/// 4. `set_phase` returns once this node's own view has the phase. The other members learn it by gossip.
/// 5. `set_metadata` returns once this node's own view has the metadata. More than 512 bytes are an error and change
///    nothing.
/// 6. When `leave` returns, the other members have been notified, as far as the network allows.
#[async_trait]
pub trait Membership: Send + Sync + 'static {
    /// Returns this node's name.
    fn me(&self) -> &NodeName;

    /// Returns the current members.
    fn view(&self) -> Arc<View>;

    /// Waits until the epoch differs from `seen`, and returns the new view.
    async fn changed(&self, seen: u64) -> Arc<View>;

    /// Announces a new phase of this node to the cluster.
    async fn set_phase(&self, phase: Phase);

    /// Announces new metadata of this node to the cluster. Ownership does not depend on metadata.
    async fn set_metadata(&self, metadata: &[u8]) -> Result<(), Error>;

    /// Announces that this node leaves the cluster, and waits until the announcement is sent.
    async fn leave(&self);
}

/// A cluster with one member. It uses no network, and this node owns all keys once it is active.
pub struct Solo {
    name: NodeName,
    state: Mutex<SoloState>,
}

impl std::fmt::Debug for Solo {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Solo")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

struct SoloState {
    view: Arc<View>,
    /// The tasks that wait in `changed`. The list is emptied at each change, and each task
    /// registers only once (`will_wake`). The list is therefore limited by the number of waiting
    /// tasks times their polls between two changes.
    wakers: Vec<Waker>,
}

impl Solo {
    /// Creates a cluster that has only this member.
    pub fn new(me: Member) -> Self {
        let name = me.node.name.clone();
        let view = Arc::new(View::new(1, vec![me]));
        Solo {
            name,
            state: Mutex::new(SoloState {
                view,
                wakers: Vec::new(),
            }),
        }
    }

    fn state(&self) -> MutexGuard<'_, SoloState> {
        self.state.lock().expect("no code panics while holding it")
    }

    fn change(&self, change: impl Fn(&mut Member)) {
        self.replace(|members| {
            let mut members = members.to_vec();
            members.iter_mut().for_each(change);
            members
        });
    }

    pub(super) fn replace(&self, next: impl FnOnce(&[Member]) -> Vec<Member>) {
        let mut state = self.state();
        let members = next(state.view.members());
        if state.view.members() == members {
            return;
        }
        state.view = Arc::new(View::new(state.view.epoch() + 1, members));
        for waker in state.wakers.drain(..) {
            waker.wake();
        }
    }
}

#[async_trait]
impl Membership for Solo {
    fn me(&self) -> &NodeName {
        &self.name
    }

    fn view(&self) -> Arc<View> {
        self.state().view.clone()
    }

    async fn changed(&self, seen: u64) -> Arc<View> {
        let wait = pin!(std::future::poll_fn(|context| {
            let mut state = self.state();
            if state.view.epoch() != seen {
                return Poll::Ready(state.view.clone());
            }
            if !state
                .wakers
                .iter()
                .any(|waker| waker.will_wake(context.waker()))
            {
                state.wakers.push(context.waker().clone());
            }
            Poll::Pending
        }));
        wait.await
    }

    async fn set_phase(&self, phase: Phase) {
        self.change(|me| me.phase = phase);
    }

    async fn set_metadata(&self, metadata: &[u8]) -> Result<(), Error> {
        check_metadata(metadata)?;
        self.change(|me| me.metadata = metadata.into());
        Ok(())
    }

    async fn leave(&self) {
        self.replace(|_| Vec::new());
    }
}
