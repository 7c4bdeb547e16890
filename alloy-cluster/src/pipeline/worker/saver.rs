//! [`Saver`]: loads a worker's states from its [`StateStore`], and saves those that change.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::shared::{Shared, lock};
use crate::handover::driver::Group;
use crate::handover::store::{SavedState, StateStore};
use crate::membership::Hint;
use crate::sharding::Key;
use crate::worker_report::WorkerReportKind;

/// The time for which changes are collected before they are saved.
const SAVE_INTERVAL: Duration = Duration::from_millis(250);
/// The interval at which the states that the handover has forgotten are removed from the store.
const REMOVE_INTERVAL: Duration = Duration::from_secs(30);

pub(super) type Store = Arc<Mutex<dyn StateStore>>;

pub(super) struct Saver<'a> {
    shared: &'a Shared,
    store: Store,
    members: Hint,
    /// The keys that have a state in the store.
    stored: BTreeSet<Key>,
    /// The keys whose states in the store may be outdated.
    unsaved: BTreeSet<Key>,
    remove_at: Instant,
    is_failing: bool,
}

impl<'a> Saver<'a> {
    /// Passes the saved states to the handover, which has to [expect](crate::Handover::expect_saved_states) them.
    pub(super) async fn load(shared: &'a Shared, store: Store) -> io::Result<Self> {
        let load = |store: &mut dyn StateStore| Ok((store.load()?, store.damage()));
        let ((members, states), damage) = call(store.clone(), load).await?;
        if let Some(reason) = damage {
            shared.report(WorkerReportKind::StoreDamaged { reason });
        }
        let stored = states.iter().map(|(key, ..)| *key).collect();
        shared.change(|handover, now| {
            handover.expect_members(now, &members);
            handover.restore(now, states);
        });
        let (unsaved, remove_at) = (BTreeSet::new(), Instant::now() + REMOVE_INTERVAL);
        Ok(Saver {
            shared,
            store,
            members,
            stored,
            unsaved,
            remove_at,
            is_failing: false,
        })
    }

    /// Saves states and members until `end` is notified. Returns the result of the last save, which follows that.
    pub(super) async fn run(mut self, end: &Notify) -> io::Result<()> {
        let members = follow_members(self.shared, self.store.clone(), self.members.clone());
        let states = async {
            loop {
                // IMPORTANT: a save is never cancelled, or it could overwrite the states of a later one.
                let is_last = timeout(SAVE_INTERVAL, end.notified()).await.is_ok();
                let result = self.save().await;
                if is_last {
                    return result;
                }
            }
        };
        tokio::select! {
            result = states => result,
            never = members => match never {},
        }
    }

    async fn save(&mut self) -> io::Result<()> {
        let (changed, removed) = self.collect(Instant::now());
        if changed.is_empty() && removed.is_empty() {
            self.unsaved.clear();
            return Ok(());
        }
        self.stored.extend(changed.iter().map(|(key, ..)| *key));
        let saved = call(self.store.clone(), move |store| {
            store.save(&changed, &removed).map(|()| removed)
        })
        .await;
        let was_failing = std::mem::replace(&mut self.is_failing, saved.is_err());
        let removed = saved.inspect_err(|error| {
            lock(&self.shared.stats).saves_failed += 1;
            if !was_failing {
                self.shared.report(WorkerReportKind::StoreFails {
                    reason: error.to_string(),
                });
            }
        })?;
        removed.iter().for_each(|key| _ = self.stored.remove(key));
        self.unsaved.clear();
        if was_failing {
            self.shared.report(WorkerReportKind::StoreRecovered);
        }
        Ok(())
    }

    /// Returns the states to save and the keys to remove.
    fn collect(&mut self, now: Instant) -> (Vec<SavedState>, Vec<Key>) {
        self.shared.with_handover(|handover| {
            self.unsaved
                .extend(std::iter::from_fn(|| handover.poll_changed_state()));
            if now >= self.remove_at {
                self.remove_at = now + REMOVE_INTERVAL;
                self.unsaved.extend(
                    self.stored
                        .iter()
                        .filter(|key| handover.status(**key).is_none()),
                );
            }
            let (mut changed, mut removed) = (Vec::new(), Vec::new());
            for &key in &self.unsaved {
                match handover.state(key) {
                    Some((version, state)) => changed.push((key, version, state)),
                    None if self.stored.contains(&key) && handover.status(key).is_none() => {
                        removed.push(key)
                    }
                    None => {}
                }
            }
            (changed, removed)
        })
    }
}

async fn follow_members(shared: &Shared, store: Store, saved: Hint) -> Infallible {
    let save = |members: Hint| {
        let saving = call(store.clone(), move |store| store.save_members(&members));
        async {
            let Err(error) = saving.await else {
                return true;
            };
            lock(&shared.stats).saves_failed += 1;
            shared.report(WorkerReportKind::MembersNotSaved {
                reason: error.to_string(),
            });
            false
        }
    };
    let awaited = || shared.with_handover(|handover| handover.awaited().cloned().collect());
    saved.follow_keeping(&shared.cluster, awaited, save).await;
    std::future::pending().await
}

/// Calls the store on a thread that may block. A panic of the store is an error.
async fn call<T: Send + 'static>(
    store: Store,
    call: impl FnOnce(&mut dyn StateStore) -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    spawn_blocking(move || call(&mut *lock(&store)))
        .await
        .map_err(io::Error::other)?
}
